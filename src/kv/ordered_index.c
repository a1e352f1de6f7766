/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/ordered_index.h"

#include "base/assert.h"
#include "base/mutant.h"

enum {
    ROWS = 62, /* Slots per B-tree node, chosen so that a leaf is 512 bytes. */
    LEVELS_MAX = KV_ORDER_LEVELS_MAX,
    /* A leaf with at most SPARSE_ROWS entries is merged, if the result has at most MERGED_ROWS. */
    SPARSE_ROWS = ROWS / 3,
    MERGED_ROWS = ROWS * 3 / 4,
    PREFETCH_ROWS = 8, /* Number of entries that a scan prefetches. */
};

/* The key that separates a child from the previous child. */
struct separator {
    uint32_t bytes;
    uint8_t data[];
};

struct kv_order_node {
    uint32_t count;
    uint16_t level;          /* 0 for a leaf. */
    atomic_bool is_obsolete; /* The node has been replaced by a copy. */
    uint32_t live; /* Number of non-NULL elements of `rows`. Only the writer thread uses it. */
    _Atomic(void *) rows[ROWS];
    /* Inner nodes only: the lower key bound of each child except the first. */
    struct separator *separators[];
};

static_assert(offsetof(struct kv_order_node, separators) == 512,
              "a leaf must be exactly 512 bytes");

/* The B-tree nodes from the root to a leaf, and the index followed in each. */
struct path {
    struct kv_order_node *nodes[LEVELS_MAX];
    uint32_t rows[LEVELS_MAX];
    uint32_t depth;
};

static void *row_of(const struct kv_order_node *node, uint32_t row)
{
    ASSERT(row < node->count);
    return atomic_load_explicit(&node->rows[row], memory_order_acquire);
}

/* -- Search -- */

static uint32_t child_of(const struct kv_order_node *node, struct bytes key)
{
    ASSERT(node->level > 0);
    uint32_t first = 0;
    uint32_t end = node->count;
    while (end - first > 1) {
        uint32_t middle = first + (end - first) / 2;
        const struct separator *separator = node->separators[middle];
        bool is_at_or_after =
            kv_compare((struct bytes){separator->data, separator->bytes}, key) <= 0;
        first = is_at_or_after ? middle : first;
        end = is_at_or_after ? end : middle;
    }
    return first;
}

/* Return the index of the first entry in @leaf whose key is >= @key (> @key if @is_after), or
 * leaf->count if there is none. The binary search skips NULL entries. */
static uint32_t lower_bound(const struct kv_order_node *leaf, struct bytes key, bool is_after)
{
    ASSERT(leaf->level == 0);
    uint32_t first = 0;
    uint32_t end = leaf->count;
    while (first < end) {
        uint32_t middle = first + (end - first) / 2;
        uint32_t at = middle;
        const struct kv_entry *entry = row_of(leaf, at);
        while (!entry && at > first) {
            entry = row_of(leaf, --at);
        }
        int order = entry ? kv_compare(kv_entry_key(entry), key) : -1;
        bool is_before = order < 0 || (is_after && order == 0);
        first = is_before ? middle + 1 : first;
        end = is_before ? end : at;
    }
    return first;
}

static void descend(const struct kv_order *order, struct bytes key, struct path *ret_path)
{
    struct kv_order_node *node = atomic_load_explicit(&order->root, memory_order_acquire);
    ASSERT(node->level < LEVELS_MAX);
    ret_path->depth = 0;
    while (node->level > 0) {
        uint32_t row = child_of(node, key);
        ret_path->nodes[ret_path->depth] = node;
        ret_path->rows[ret_path->depth++] = row;
        node = row_of(node, row);
    }
    ret_path->nodes[ret_path->depth] = node;
    ret_path->rows[ret_path->depth++] = 0;
}

/* Move @path to the adjacent leaf. Returns false if there is none. */
static bool move_to_adjacent_leaf(struct path *path, bool is_backward)
{
    ASSERT(path->depth > 0);
    uint32_t at = path->depth - 1;
    bool is_end = true;
    while (is_end && at > 0) {
        at--;
        is_end = is_backward ? path->rows[at] == 0 : path->rows[at] + 1 == path->nodes[at]->count;
    }
    if (is_end) {
        return false;
    }
    path->rows[at] = is_backward ? path->rows[at] - 1 : path->rows[at] + 1;
    for (; at + 1 < path->depth; at++) {
        struct kv_order_node *node = row_of(path->nodes[at], path->rows[at]);
        path->nodes[at + 1] = node;
        path->rows[at + 1] = is_backward && node->count > 0 ? node->count - 1 : 0;
    }
    return true;
}

/* Position @cursor at the first non-NULL entry of @leaf, searching from index @row in the direction
 * given by @is_backward. Returns false if there is none. */
static bool seek_in_leaf(const struct kv_order_node *leaf,
                         uint32_t row,
                         bool is_backward,
                         struct kv_cursor *cursor)
{
    ASSERT(leaf->level == 0);
    /* Going backward, row wraps around below 0 and ends the loop. */
    for (; row < leaf->count; row = is_backward ? row - 1 : row + 1) {
        const struct kv_entry *entry = row_of(leaf, row);
        if (entry) {
            *cursor = (struct kv_cursor){.leaf = leaf, .row = row, .entry = entry};
            return true;
        }
    }
    return false;
}

static void prefetch_rows(const struct kv_order_node *leaf, uint32_t row, bool is_backward)
{
    for (uint32_t ahead = 0; ahead < PREFETCH_ROWS && row < leaf->count; ahead++) {
        __builtin_prefetch(row_of(leaf, row));
        row = is_backward ? row - 1 : row + 1;
    }
}

/* Point @ret_cursor at the first entry found by scanning the B-tree. The scan starts at index @row
 * of the leaf at the end of @path, and continues into adjacent leaves if needed. */
static void seek_from_path(struct path *path,
                           uint32_t row,
                           bool is_backward,
                           struct kv_cursor *ret_cursor)
{
    const struct kv_order_node *leaf = path->nodes[path->depth - 1];
    *ret_cursor = (struct kv_cursor){.leaf = leaf};
    prefetch_rows(leaf, row, is_backward);
    while (!seek_in_leaf(leaf, row, is_backward, ret_cursor) &&
           move_to_adjacent_leaf(path, is_backward)) {
        leaf = path->nodes[path->depth - 1];
        row = path->rows[path->depth - 1];
        prefetch_rows(leaf, row, is_backward);
    }
}

void kv_order_seek(const struct kv_order *order,
                   struct bytes key,
                   enum kv_seek_mode mode,
                   struct kv_cursor *ret_cursor)
{
    struct path path;
    descend(order, key, &path);
    uint32_t row = lower_bound(path.nodes[path.depth - 1], key, mode == KV_SEEK_AFTER);
    bool is_backward = mode == KV_SEEK_BEFORE;
    seek_from_path(&path, is_backward ? row - 1 : row, is_backward, ret_cursor);
}

void kv_order_last(const struct kv_order *order, struct kv_cursor *ret_cursor)
{
    struct path path = {.depth = 0};
    struct kv_order_node *node = atomic_load_explicit(&order->root, memory_order_acquire);
    ASSERT(node->level < LEVELS_MAX);
    for (; node->level > 0; node = row_of(node, node->count - 1)) {
        path.nodes[path.depth] = node;
        path.rows[path.depth++] = node->count - 1;
    }
    path.nodes[path.depth++] = node;
    seek_from_path(&path, node->count - 1, true, ret_cursor);
}

void kv_order_step(const struct kv_order *order, struct kv_cursor *cursor, bool is_backward)
{
    ASSERT(cursor->entry);
    const struct kv_order_node *leaf = cursor->leaf;
    if (!atomic_load_explicit(&leaf->is_obsolete, memory_order_acquire) ||
        MUTANT(kv_steps_in_old_leaf)) { /* KV-12 */
        uint32_t ahead = is_backward ? cursor->row - PREFETCH_ROWS : cursor->row + PREFETCH_ROWS;
        if (ahead < leaf->count) {
            __builtin_prefetch(row_of(leaf, ahead));
        }
        if (seek_in_leaf(leaf, is_backward ? cursor->row - 1 : cursor->row + 1, is_backward,
                         cursor)) {
            return;
        }
    }
    kv_order_seek(order, kv_entry_key(cursor->entry), is_backward ? KV_SEEK_BEFORE : KV_SEEK_AFTER,
                  cursor);
}

/* Return the number of entries below @key, or of all entries if @key is NULL, assuming that the
 * nodes beside the search path have @fanout rows each. */
static double rank_of(const struct kv_order *order, const struct bytes *key, uint32_t fanout)
{
    const struct kv_order_node *node = atomic_load_explicit(&order->root, memory_order_acquire);
    double rank = 0;
    while (node->level > 0) {
        uint32_t row = key ? child_of(node, *key) : node->count - 1;
        rank = (rank + row) * fanout;
        node = row_of(node, row);
    }
    return rank + (key ? lower_bound(node, *key, false) : node->count);
}

uint64_t kv_order_estimate(const struct kv_order *order,
                           uint64_t total,
                           struct bytes first,
                           struct bytes end)
{
    /* How full the nodes are depends on the order of the inserts, so infer it from the total. */
    uint32_t fanout = 1;
    while (fanout < ROWS && rank_of(order, nullptr, fanout) < (double)total) {
        fanout++;
    }
    double all = rank_of(order, nullptr, fanout);
    double count =
        (end.count > 0 ? rank_of(order, &end, fanout) : all) - rank_of(order, &first, fanout);
    return count <= 0 ? 0 : count < all ? (uint64_t)(count / all * (double)total) : total;
}

/* -- Insertion -- */

/* State of a copy-on-write update of the B-tree. It lists the allocations to free if the update
 * fails. It also holds the replacement for the current node: a copy, plus a right sibling if the
 * node was split. */
struct update {
    struct kv_order *order;
    void *allocated[3 * LEVELS_MAX];
    uint32_t allocated_count;
    bool use_reserve;
    bool has_failed;
    struct kv_order_node *first;
    /* The second half of a node that was split; NULL if there was no split. */
    struct kv_order_node *second;
    struct separator *separator; /* After a split, the key that separates the two nodes. */
};

/* The contents of a B-tree node being built. It has space for one extra entry or child pointer, so
 * that a node can overflow before it is split. */
struct content {
    uint32_t count;
    uint16_t level;
    void *rows[ROWS + 1];
    struct separator *separators[ROWS + 1];
};

static void *update_alloc(struct update *update, size_t bytes)
{
    ASSERT(update->allocated_count < 3 * LEVELS_MAX);
    if (update->has_failed) {
        return nullptr;
    }
    void *allocated = kv_pool_alloc(update->order->pool, bytes, update->use_reserve);
    update->has_failed = !allocated;
    update->allocated[update->allocated_count++] = allocated;
    return allocated;
}

static size_t order_node_bytes(uint16_t level)
{
    return sizeof(struct kv_order_node) + (level > 0 ? ROWS * sizeof(struct separator *) : 0);
}

static struct kv_order_node *make_order_node(struct update *update,
                                             const struct content *content,
                                             uint32_t first,
                                             uint32_t end)
{
    ASSERT(end - first <= ROWS);
    struct kv_order_node *node = update_alloc(update, order_node_bytes(content->level));
    if (!node) {
        return nullptr;
    }
    node->count = end - first;
    node->live = end - first;
    node->level = content->level;
    atomic_init(&node->is_obsolete, false);
    for (uint32_t row = 0; row < node->count; row++) {
        atomic_init(&node->rows[row], content->rows[first + row]);
        if (content->level > 0) {
            node->separators[row] = row > 0 ? content->separators[first + row] : nullptr;
        }
    }
    return node;
}

/* Allocate the shortest key that is > @left and <= @right. */
static struct separator *make_separator(struct update *update,
                                        struct bytes left,
                                        struct bytes right)
{
    ASSERT(kv_compare(left, right) < 0); /* KV-11 */
    uint32_t bytes = 0;
    while (bytes < left.count && left.data[bytes] == right.data[bytes]) {
        bytes++;
    }
    if (!MUTANT(kv_separator_too_short)) {
        bytes++;
    }
    struct separator *separator = update_alloc(update, sizeof *separator + bytes);
    if (separator) {
        separator->bytes = bytes;
        memcpy(separator->data, right.data, bytes);
    }
    return separator;
}

/* Build a B-tree node from @content, or two nodes if it does not fit. @row is the index of the
 * newly inserted item. If that item is the last one, the first node stays full, so that ascending
 * inserts produce full leaves. */
static void build_or_split(struct update *update, const struct content *content, uint32_t row)
{
    update->second = nullptr;
    if (content->count <= ROWS) {
        update->first = make_order_node(update, content, 0, content->count);
        return;
    }
    uint32_t half = row == ROWS ? ROWS : content->count / 2;
    if (content->level > 0) {
        update->separator = content->separators[half];
    } else {
        update->separator = make_separator(update, kv_entry_key(content->rows[half - 1]),
                                           kv_entry_key(content->rows[half]));
    }
    update->first = make_order_node(update, content, 0, half);
    update->second = make_order_node(update, content, half, content->count);
}

/* Copy the non-NULL entry pointers of @leaf to @content, inserting @entry before position @row.
 * Returns the index of @entry in @content. */
static uint32_t leaf_content(const struct kv_order_node *leaf,
                             uint32_t row,
                             struct kv_entry *entry,
                             struct content *content)
{
    ASSERT(row <= leaf->count);
    uint32_t at = 0;
    content->count = 0;
    content->level = 0;
    for (uint32_t from = 0; from <= leaf->count; from++) {
        if (from == row) {
            at = content->count;
            content->rows[content->count++] = entry;
        }
        void *existing = from < leaf->count ? row_of(leaf, from) : nullptr;
        if (existing) {
            content->rows[content->count++] = existing;
        }
    }
    return at;
}

/* Copy the child pointers and separator keys of the inner B-tree node @node into @content. The
 * child at index @row has been split, so replace it with the two halves in @update. */
static void node_content(const struct kv_order_node *node,
                         uint32_t row,
                         const struct update *update,
                         struct content *content)
{
    ASSERT(row < node->count);
    content->count = 0;
    content->level = node->level;
    for (uint32_t from = 0; from < node->count; from++) {
        content->separators[content->count] = node->separators[from];
        content->rows[content->count++] = from == row ? update->first : row_of(node, from);
        if (from == row) {
            content->separators[content->count] = update->separator;
            content->rows[content->count++] = update->second;
        }
    }
}

/* Free @node, which has been replaced, once no reader can reference it. */
static void retire_node(struct kv_order *order, struct kv_order_node *node)
{
    atomic_store_explicit(&node->is_obsolete, true, memory_order_release);
    kv_epochs_retire(order->epochs, node, sizeof *node);
}

/* Replace the node at @depth of @path with @node, and retire the nodes of @path from there on. */
static void install(struct kv_order *order,
                    const struct path *path,
                    uint32_t depth,
                    struct kv_order_node *node)
{
    ASSERT(depth < path->depth);
    if (depth == 0) {
        atomic_store_explicit(&order->root, node, memory_order_release);
    } else {
        atomic_store_explicit(&path->nodes[depth - 1]->rows[path->rows[depth - 1]], node,
                              memory_order_release);
    }
    for (uint32_t at = depth; at < path->depth; at++) {
        retire_node(order, path->nodes[at]);
    }
}

bool kv_order_add(struct kv_order *order, struct kv_entry *entry)
{
    struct path path;
    struct content content;
    struct update update = {.order = order};
    descend(order, kv_entry_key(entry), &path);
    uint32_t depth = path.depth - 1;
    uint32_t row = lower_bound(path.nodes[depth], kv_entry_key(entry), false);
    row = leaf_content(path.nodes[depth], row, entry, &content);
    build_or_split(&update, &content, row);
    while (update.second && depth > 0 && !update.has_failed) {
        depth--;
        node_content(path.nodes[depth], path.rows[depth], &update, &content);
        build_or_split(&update, &content, path.rows[depth] + 1);
    }
    if (update.second && !update.has_failed && content.level + 1 < LEVELS_MAX) {
        content = (struct content){.count = 2, .level = (uint16_t)(content.level + 1)};
        content.rows[0] = update.first;
        content.rows[1] = update.second;
        content.separators[1] = update.separator;
        update.first = make_order_node(&update, &content, 0, 2);
        update.second = nullptr;
    }
    if (update.has_failed || update.second) {
        for (uint32_t index = 0; index < update.allocated_count; index++) {
            kv_pool_free(order->pool, update.allocated[index]);
        }
        return false;
    }
    install(order, &path, depth, update.first);
    return true;
}

/* -- In-place updates -- */

bool kv_order_init(struct kv_order *order, struct kv_pool *pool, struct kv_epochs *epochs)
{
    *order = (struct kv_order){.pool = pool, .epochs = epochs};
    struct update update = {.order = order};
    const struct content content = {.count = 0};
    atomic_init(&order->root, make_order_node(&update, &content, 0, 0));
    return !update.has_failed;
}

/* Replace @entry with @to in its B-tree leaf, and return the path to that leaf. */
static struct path set_row(struct kv_order *order,
                           const struct kv_entry *entry,
                           struct kv_entry *to)
{
    struct path path;
    descend(order, kv_entry_key(entry), &path);
    struct kv_order_node *leaf = path.nodes[path.depth - 1];
    /* Compare pointers. A binary search by key would take a CPU cache miss for each entry. */
    uint32_t row = 0;
    while (row_of(leaf, row) != entry) {
        row++;
    }
    atomic_store_explicit(&leaf->rows[row], to, memory_order_release);
    return path;
}

void kv_order_replace(struct kv_order *order, const struct kv_entry *from, struct kv_entry *to)
{
    (void)set_row(order, from, to);
}

/* Replace the inner node at @depth of @path with a copy that lacks its child at @row. If @merged is
 * not NULL, it replaces the child before that one. Returns false if out of memory. */
static bool remove_child(struct kv_order *order,
                         const struct path *path,
                         uint32_t depth,
                         uint32_t row,
                         struct kv_order_node *merged)
{
    const struct kv_order_node *node = path->nodes[depth];
    struct content content = {.level = node->level};
    for (uint32_t from = 0; from < node->count; from++) {
        content.rows[content.count] = merged && from + 1 == row ? merged : row_of(node, from);
        content.separators[content.count] = node->separators[from];
        if (from != row) {
            content.count++;
        }
    }
    struct update update = {.order = order, .use_reserve = true};
    struct kv_order_node *copy = make_order_node(&update, &content, 0, content.count);
    if (!copy) {
        return false;
    }
    install(order, path, depth, copy);
    struct separator *separator = node->separators[row > 0 ? row : 1]; /* Row 0 has none. */
    kv_epochs_retire(order->epochs, separator, separator->bytes);
    return true;
}

/* Remove the leaf at the end of @path, whose entries are all deleted. If out of memory, the leaf
 * stays in the tree. */
static void drop_leaf(struct kv_order *order, const struct path *path)
{
    ASSERT(path->nodes[path->depth - 1]->live == 0);
    uint32_t depth = path->depth - 1;
    while (depth > 0 && path->nodes[depth - 1]->count == 1) {
        depth--; /* The parent has no other child, so remove it too. */
    }
    if (depth == 0) {
        return; /* The tree is empty. */
    }
    (void)remove_child(order, path, depth - 1, path->rows[depth - 1], nullptr);
}

/* Merge the leaves at @row - 1 and @row of the last inner node of @path, of which one is the leaf
 * of @path. Returns false if they have too many entries, or if out of memory. */
static bool merge_leaves(struct kv_order *order, const struct path *path, uint32_t row)
{
    uint32_t depth = path->depth - 2;
    const struct kv_order_node *parent = path->nodes[depth];
    if (row == 0 || row == parent->count) {
        return false;
    }
    struct kv_order_node *leaves[2] = {row_of(parent, row - 1), row_of(parent, row)};
    if (leaves[0]->live + leaves[1]->live > MERGED_ROWS) {
        return false;
    }
    struct content content = {.level = 0};
    for (size_t side = 0; side < 2; side++) {
        for (uint32_t from = 0; from < leaves[side]->count; from++) {
            content.rows[content.count] = row_of(leaves[side], from);
            content.count += content.rows[content.count] != nullptr;
        }
    }
    struct update update = {.order = order, .use_reserve = true};
    struct kv_order_node *merged = make_order_node(&update, &content, 0, content.count);
    if (!merged || !remove_child(order, path, depth, row, merged)) {
        kv_pool_free(order->pool, merged);
        return false;
    }
    retire_node(order, leaves[0] == path->nodes[depth + 1] ? leaves[1] : leaves[0]);
    return true;
}

void kv_order_remove(struct kv_order *order, const struct kv_entry *entry)
{
    struct path path = set_row(order, entry, nullptr);
    struct kv_order_node *leaf = path.nodes[path.depth - 1];
    ASSERT(leaf->live > 0);
    leaf->live--;
    if (leaf->live > SPARSE_ROWS || path.depth == 1 || MUTANT(kv_keeps_empty_leaves)) {
        return;
    }
    uint32_t row = path.rows[path.depth - 2];
    if (leaf->live == 0) {
        drop_leaf(order, &path);
    } else if (!merge_leaves(order, &path, row)) {
        (void)merge_leaves(order, &path, row + 1);
    }
}

/* -- Defragmentation -- */

static struct separator *copy_separator(struct kv_order *order, const struct separator *separator)
{
    size_t bytes = sizeof *separator + separator->bytes;
    struct separator *copy = kv_pool_alloc(order->pool, bytes, true);
    if (copy) {
        memcpy(copy, separator, bytes);
    }
    return copy;
}

/* Move the last node of @path, and the separator in the row that @path follows, out of draining
 * chunks. A reader may be using the node, so it is copied even if only the separator moves. */
static void move_last_node(struct kv_order *order, struct path *path)
{
    uint32_t depth = path->depth - 1;
    const struct kv_order_node *node = path->nodes[depth];
    uint32_t row = path->rows[depth];
    struct separator *separator = node->level > 0 ? node->separators[row] : nullptr;
    bool moves_separator = separator && kv_pool_is_draining(order->pool, separator);
    if (!moves_separator && !kv_pool_is_draining(order->pool, node)) {
        return;
    }
    struct kv_order_node *copy = kv_pool_alloc(order->pool, order_node_bytes(node->level), true);
    if (!copy) {
        return;
    }
    memcpy(copy, node, order_node_bytes(node->level));
    struct separator *moved = moves_separator ? copy_separator(order, separator) : nullptr;
    if (moved) {
        copy->separators[row] = moved;
        kv_epochs_retire(order->epochs, separator, separator->bytes);
    }
    install(order, path, depth, copy);
}

bool kv_order_defragment(struct kv_order *order)
{
    struct separator *position = order->position;
    struct path path;
    descend(order, position ? (struct bytes){position->data, position->bytes} : (struct bytes){0},
            &path);
    kv_pool_free(order->pool, position);
    order->position = nullptr;
    if (!kv_epochs_reserve(order->epochs, 2 * LEVELS_MAX)) {
        return false;
    }
    const struct separator *next = nullptr; /* The lower bound of the next leaf. */
    for (; path.depth > 0; path.depth--) {
        const struct kv_order_node *node = path.nodes[path.depth - 1];
        uint32_t row = path.rows[path.depth - 1];
        if (!next && node->level > 0 && row + 1 < node->count) {
            next = node->separators[row + 1];
        }
        move_last_node(order, &path);
    }
    order->position = next ? copy_separator(order, next) : nullptr;
    return order->position != nullptr;
}

/* -- Building -- */

/* Six levels of full nodes hold more keys than the hash index can. The last level holds the
 * root. */
enum { BUILT_LEVELS_MAX = 7 };

/* Turn the contents at @level of @levels into a node, and add that to the level above. A content's
 * first separator is the one that precedes the whole node. */
static bool finish_level(struct kv_order *order, struct content *levels, uint32_t level)
{
    ASSERT(level + 1 < BUILT_LEVELS_MAX);
    struct content *content = &levels[level];
    struct content *parent = &levels[level + 1];
    struct update update = {.order = order};

    content->level = (uint16_t)level;
    parent->rows[parent->count] = make_order_node(&update, content, 0, content->count);
    parent->separators[parent->count++] = content->separators[0];
    content->count = 0;
    return !update.has_failed;
}

bool kv_order_build(struct kv_order *order, const struct kv_order_row *rows, size_t count)
{
    ASSERT(count > 0);
    struct content levels[BUILT_LEVELS_MAX] = {0};
    bool has_memory = true;
    uint32_t top = 1; /* The level whose only row will be the root. */

    for (size_t first = 0; first < count && has_memory; first += ROWS) {
        for (size_t index = first; index < MIN(first + ROWS, count); index++) {
            levels[0].rows[levels[0].count++] = rows[index].entry;
        }
        struct update update = {.order = order};
        if (first > 0) {
            levels[0].separators[0] = make_separator(&update, kv_entry_key(rows[first - 1].entry),
                                                     kv_entry_key(rows[first].entry));
        }
        has_memory = !update.has_failed && finish_level(order, levels, 0);
        for (uint32_t level = 1; has_memory && levels[level].count == ROWS; level++) {
            has_memory = finish_level(order, levels, level);
            top = MAX(top, level + 1);
        }
    }
    for (uint32_t level = 1; has_memory && (level < top || levels[top].count > 1); level++) {
        has_memory = levels[level].count == 0 || finish_level(order, levels, level);
        top = MAX(top, level + 1);
    }
    if (has_memory) {
        kv_pool_free(order->pool, atomic_load_explicit(&order->root, memory_order_relaxed));
        atomic_store_explicit(&order->root, levels[top].rows[0], memory_order_release);
    }
    return has_memory;
}
