/* SPDX-License-Identifier: Apache-2.0 */
#include "group/pending.h"

#include "base/assert.h"
#include "base/endian.h"

enum { ID_BYTES = sizeof(int64_t) };

/* A record's key between two copies of its producer id, which gives its keys in both maps. */
struct map_keys {
    uint8_t data[ID_BYTES + PENDING_KEY_BYTES_MAX + ID_BYTES];
    struct bytes by_key;
    struct bytes by_producer;
    struct bytes producer;
};

static void make_keys(struct map_keys *keys, int64_t producer_id, struct bytes key)
{
    ASSERT(key.count <= PENDING_KEY_BYTES_MAX);
    put_be64(keys->data, (uint64_t)producer_id);
    memcpy(keys->data + ID_BYTES, key.data, key.count);
    put_be64(keys->data + ID_BYTES + key.count, (uint64_t)producer_id);
    keys->by_key = (struct bytes){keys->data + ID_BYTES, key.count + ID_BYTES};
    keys->by_producer = (struct bytes){keys->data, ID_BYTES + key.count};
    keys->producer = (struct bytes){keys->data, ID_BYTES};
}

static struct pending_offset record_of(const struct pending_offsets *pending,
                                       const struct kv_view *view)
{
    struct bytes key = {view->key.data, view->key.count - ID_BYTES};
    int64_t producer_id = (int64_t)get_be64(key.data + key.count);
    struct map_keys keys;
    struct kv_view listed = {0};

    make_keys(&keys, producer_id, key);
    (void)kv_map_get(&pending->by_producer, keys.by_producer, &listed);
    return (struct pending_offset){producer_id, view->version, key, view->value,
                                   (uint64_t)listed.version};
}

size_t pending_offset_bytes(size_t key_bytes, size_t value_bytes)
{
    /* The record is in two maps, and may be the only one of its producer. */
    return (3 * (KV_MAP_ENTRY_BYTES + ID_BYTES)) + (2 * key_bytes) + value_bytes;
}

int64_t pending_offsets_count(const struct pending_offsets *pending, int64_t producer_id)
{
    struct map_keys keys;
    struct kv_view view;

    make_keys(&keys, producer_id, bytes_of_text(""));
    return kv_map_get(&pending->by_producer, keys.producer, &view) ? view.version : 0;
}

enum pyr_err pending_offsets_put(struct pending_offsets *pending,
                                 const struct pending_offset *record,
                                 struct pyr_error *reterr)
{
    struct map_keys keys;

    make_keys(&keys, record->producer_id, record->key);
    TRY(kv_map_put(&pending->by_producer, keys.by_producer, (struct bytes){0},
                   (int64_t)record->owner, reterr));
    TRY(kv_map_put(&pending->by_producer, keys.producer, (struct bytes){0},
                   pending_offsets_count(pending, record->producer_id) + 1, reterr));
    return kv_map_put(&pending->by_key, keys.by_key, record->value, record->position, reterr);
}

void pending_offsets_remove(struct pending_offsets *pending, const struct pending_offset *record)
{
    struct map_keys keys;
    int64_t count = pending_offsets_count(pending, record->producer_id) - 1;

    make_keys(&keys, record->producer_id, record->key);
    (void)kv_map_delete(&pending->by_key, keys.by_key);
    (void)kv_map_delete(&pending->by_producer, keys.by_producer);
    if (count == 0) {
        (void)kv_map_delete(&pending->by_producer, keys.producer);
        return;
    }
    enum pyr_err err =
        kv_map_put(&pending->by_producer, keys.producer, (struct bytes){0}, count, nullptr);
    ASSERT(err == PYR_OK); /* The value keeps its size. */
}

bool pending_offsets_next(const struct pending_offsets *pending,
                          struct bytes prefix,
                          struct pending_offset *record)
{
    struct map_keys keys;
    struct kv_view view;

    if (pending->by_key.count == 0) {
        return false;
    }
    make_keys(&keys, record->producer_id, record->key);
    struct bytes after = record->producer_id < 0 ? record->key : keys.by_key;
    if (!kv_map_after(&pending->by_key, after, &view)) {
        return false;
    }
    *record = record_of(pending, &view);
    return kv_has_prefix(record->key, prefix);
}

bool pending_offsets_find(const struct pending_offsets *pending, struct pending_offset *record)
{
    struct map_keys keys;
    struct kv_view view;

    make_keys(&keys, record->producer_id, record->key);
    if (!kv_map_get(&pending->by_key, keys.by_key, &view)) {
        return false;
    }
    *record = record_of(pending, &view);
    return true;
}

bool pending_offsets_first(const struct pending_offsets *pending,
                           int64_t producer_id,
                           struct pending_offset *ret_record)
{
    struct map_keys keys;
    struct kv_view view;

    make_keys(&keys, producer_id, bytes_of_text(""));
    if (!kv_map_after(&pending->by_producer, keys.producer, &view) ||
        !kv_has_prefix(view.key, keys.producer)) {
        return false;
    }
    *ret_record =
        (struct pending_offset){.producer_id = producer_id, .key = bytes_after(view.key, ID_BYTES)};
    return pending_offsets_find(pending, ret_record);
}
