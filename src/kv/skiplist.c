/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/skiplist.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "kv/entry.h"

/* One entry. The links are followed by the key and then the value. */
struct kv_node {
    int64_t version;
    uint32_t key_bytes;
    uint32_t value_bytes;
    uint32_t levels; /* Number of links. */
    struct kv_node *next[];
};

/* The predecessor of a key on each level; NULL stands for the list head. */
struct predecessors {
    struct kv_node *before[KV_LEVELS_MAX];
};

static uint64_t node_bytes(uint32_t levels, size_t key_bytes, size_t value_bytes)
{
    return sizeof(struct kv_node) + (levels * sizeof(struct kv_node *)) + key_bytes + value_bytes;
}

static uint8_t *node_data(const struct kv_node *node)
{
    return (uint8_t *)bytes_unconst(&node->next[node->levels]);
}

static struct bytes node_key(const struct kv_node *node)
{
    return (struct bytes){.data = node_data(node), .count = node->key_bytes};
}

/* Return the node height for @key. Each level has a quarter of the nodes of the level below. */
static uint32_t levels_of(const struct kv_map *map, struct bytes key)
{
    uint64_t hash = checksum_hash64(map->seed, key);
    uint32_t levels = 1;
    while (levels < KV_LEVELS_MAX && (hash & 3) == 0) {
        hash >>= 2;
        levels++;
    }
    return levels;
}

static struct kv_node *next_of(const struct kv_map *map, const struct kv_node *node, uint32_t level)
{
    ASSERT(!node || level < node->levels);
    return node ? node->next[level] : map->first[level];
}

static void set_next(struct kv_map *map, struct kv_node *node, uint32_t level, struct kv_node *next)
{
    if (node) {
        ASSERT(level < node->levels);
        node->next[level] = next;
    } else {
        map->first[level] = next;
    }
}

/* Return the first node whose key is >= @key, or NULL, and store its predecessors in @ret_path. */
static struct kv_node *find(const struct kv_map *map,
                            struct bytes key,
                            struct predecessors *ret_path)
{
    struct kv_node *node = nullptr;
    for (uint32_t level = KV_LEVELS_MAX; level-- > 0;) {
        struct kv_node *next = next_of(map, node, level);
        while (next && kv_compare(node_key(next), key) < 0) { /* KV-1 */
            node = next;
            next = next_of(map, node, level);
        }
        ret_path->before[level] = node;
    }
    return next_of(map, node, 0);
}

static bool is_at(const struct kv_node *node, struct bytes key)
{
    return node && kv_compare(node_key(node), key) == 0;
}

/* Unlink and free @node, whose predecessors are @path. */
static void unlink_node(struct kv_map *map, const struct predecessors *path, struct kv_node *node)
{
    for (uint32_t level = 0; level < node->levels; level++) {
        ASSERT(next_of(map, path->before[level], level) == node);
        set_next(map, path->before[level], level, node->next[level]);
    }
    uint64_t bytes = node_bytes(node->levels, node->key_bytes, node->value_bytes);
    ASSERT(map->bytes >= bytes); /* KV-3 */
    ASSERT(map->count > 0);
    map->bytes -= bytes;
    map->count--;
    io_free(map->io, node);
}

void kv_map_init(struct kv_map *map, struct io *io, uint64_t seed, uint64_t bytes_max)
{
    *map = (struct kv_map){.io = io, .seed = seed, .bytes_max = bytes_max};
}

void kv_map_clear(struct kv_map *map)
{
    struct kv_node *node = map->first[0];
    while (node) {
        struct kv_node *next = node->next[0];
        io_free(map->io, node);
        node = next;
    }
    kv_map_init(map, map->io, map->seed, map->bytes_max);
}

static struct kv_node *make_node(const struct kv_map *map,
                                 struct bytes key,
                                 struct bytes value,
                                 int64_t version)
{
    uint32_t levels = levels_of(map, key);
    struct kv_node *node =
        io_alloc(map->io, node_bytes(levels, key.count, value.count), alignof(struct kv_node));
    if (!node) {
        return nullptr;
    }
    node->version = version;
    node->key_bytes = (uint32_t)key.count;
    node->value_bytes = (uint32_t)value.count;
    node->levels = levels;
    if (key.count > 0) {
        memcpy(node_data(node), key.data, key.count);
    }
    if (value.count > 0) {
        memcpy(node_data(node) + key.count, value.data, value.count);
    }
    return node;
}

enum pyr_err kv_map_put(struct kv_map *map,
                        struct bytes key,
                        struct bytes value,
                        int64_t version,
                        struct pyr_error *reterr)
{
    ASSERT(value.data || value.count == 0);

    if (key.count > KV_KEY_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "key of %zu bytes exceeds the limit of %zu bytes",
                       key.count, KV_KEY_BYTES_MAX);
    }
    if (value.count > (size_t)BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "value of %zu bytes exceeds the maximum record size", value.count);
    }
    struct predecessors path;
    struct kv_node *old = find(map, key, &path);
    bool exists = is_at(old, key);
    if (exists && old->value_bytes == value.count) {
        old->version = version;
        if (value.count > 0) {
            memmove(node_data(old) + old->key_bytes, value.data, value.count);
        }
        return PYR_OK;
    }

    uint64_t bytes = node_bytes(levels_of(map, key), key.count, value.count);
    uint64_t freed = exists ? node_bytes(old->levels, old->key_bytes, old->value_bytes) : 0;
    if (map->bytes - freed + bytes > map->bytes_max) { /* KV-3 */
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "map is full: its memory limit is %" PRIu64 " bytes", map->bytes_max);
    }
    struct kv_node *node = make_node(map, key, value, version);
    if (!node) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory while allocating a map entry of %" PRIu64 " bytes", bytes);
    }
    if (exists) {
        unlink_node(map, &path, old);
    }
    for (uint32_t level = 0; level < node->levels; level++) {
        node->next[level] = next_of(map, path.before[level], level);
        set_next(map, path.before[level], level, node);
    }
    map->bytes += bytes;
    map->count++;
    ASSERT(map->bytes <= map->bytes_max); /* KV-3 */
    return PYR_OK;
}

bool kv_map_delete(struct kv_map *map, struct bytes key)
{
    struct predecessors path;
    struct kv_node *node = find(map, key, &path);
    if (!is_at(node, key)) {
        return false;
    }
    unlink_node(map, &path, node);
    return true;
}

static bool fill_view(const struct kv_node *node, struct kv_view *ret_view)
{
    if (!node) {
        return false;
    }
    *ret_view = (struct kv_view){
        .key = node_key(node),
        .value = {.data = node_data(node) + node->key_bytes, .count = node->value_bytes},
        .version = node->version,
        .node = node,
    };
    return true;
}

bool kv_map_get(const struct kv_map *map, struct bytes key, struct kv_view *ret_view)
{
    struct predecessors path;
    struct kv_node *node = find(map, key, &path);
    return is_at(node, key) && fill_view(node, ret_view);
}

bool kv_map_seek(const struct kv_map *map, struct bytes key, struct kv_view *ret_view)
{
    struct predecessors path;
    return fill_view(find(map, key, &path), ret_view);
}

bool kv_map_after(const struct kv_map *map, struct bytes key, struct kv_view *ret_view)
{
    struct predecessors path;
    struct kv_node *node = find(map, key, &path);
    return fill_view(is_at(node, key) ? node->next[0] : node, ret_view);
}

bool kv_map_before(const struct kv_map *map, struct bytes key, struct kv_view *ret_view)
{
    struct predecessors path;
    (void)find(map, key, &path); /* Only the predecessor is needed. */
    return fill_view(path.before[0], ret_view);
}

bool kv_map_last(const struct kv_map *map, struct kv_view *ret_view)
{
    const struct kv_node *node = nullptr;
    for (uint32_t level = KV_LEVELS_MAX; level-- > 0;) {
        const struct kv_node *next = next_of(map, node, level);
        while (next) {
            node = next;
            next = next_of(map, node, level);
        }
    }
    return fill_view(node, ret_view);
}

bool kv_map_next(const struct kv_map *map, struct kv_view *view)
{
    ASSERT(map->count > 0);
    ASSERT(view->node);
    return fill_view(view->node->next[0], view);
}

bool kv_has_prefix(struct bytes key, struct bytes prefix)
{
    return key.count >= prefix.count &&
           (prefix.count == 0 || memcmp(key.data, prefix.data, prefix.count) == 0);
}
