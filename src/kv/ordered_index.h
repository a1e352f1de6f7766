/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copy-on-write B+ tree over a table's entries, for range scans.
 *
 * Leaves hold entries in key order. Inner nodes hold children, and the shortest separator key
 * between each child and the previous one.
 *
 *                         |        | m    |
 *                         /               \
 *              |      | c   | fo  |     |      | t    |
 *              /       |      |          |        \
 *         a  ab  b   c  f   fog  k      m  p  s    t  x
 *
 * There is one writer, and readers take no locks (kv/reclaim.h). A node is an array of rows, each
 * of which points to an entry or a child. Rows are never shifted within a node. Instead, an
 * insert copies the node, publishes the copy with a single store, and marks the old node as
 * obsolete and retires it. Only a row's pointer changes in place: to a newer version of the key, or
 * to NULL (a hole) when the key is removed. Removal therefore needs no memory. Holes disappear with
 * the next copy. A leaf with many holes is merged with a neighbor, or removed if it has no entries.
 *
 * A cursor is a row in a leaf. It advances by one row while the leaf is current, and otherwise
 * seeks again by key. A scan thus returns each key that exists throughout, once and in order,
 * regardless of concurrent writes.
 *
 * Nodes and separators come from the table's memory pool, and take about 12 bytes per key.
 *
 * Invariants:
 *   KV-11  In a table's ordered index (a B+ tree), entries are in ascending memcmp order of their
 *          keys, both within each leaf and across leaves.
 *   KV-12  A call that advances a cursor never skips a key that is in the table throughout that
 *          call.
 *
 * For the locking that this design avoids, see P. Lehman and S. Yao, "Efficient locking for
 * concurrent operations on B-trees", 1981.
 */
#pragma once

#include "kv/entry.h"
#include "kv/reclaim.h"

struct kv_order_node;

/* Fields are private. */
struct kv_order {
    _Atomic(struct kv_order_node *) root;
    struct kv_pool *pool;
    struct kv_epochs *epochs;
    void *position; /* The key at which kv_order_defragment continues, or NULL for the start. */
};

/* A position in the ordered index. */
struct kv_cursor {
    const struct kv_order_node *leaf;
    uint32_t row;
    const struct kv_entry *entry; /* An entry of the key; NULL past either end. */
};

/* Which entry a seek finds, relative to the search key. */
enum kv_seek_mode {
    KV_SEEK_AT_OR_AFTER,
    KV_SEEK_AFTER,
    KV_SEEK_BEFORE,
};

/** Initialize the empty ordered index @order. The index allocates from @pool, and its memory is
 * freed when the pool is. @pool and @epochs must outlive the index. Returns false if out of
 * memory. */
bool kv_order_init(struct kv_order *order, struct kv_pool *pool, struct kv_epochs *epochs);

/** Insert @entry, whose key must not be in the index. Returns false, with no change, if out of
 * memory. Queues up to KV_ORDER_RETIRED_MAX allocations for deferred freeing. Writer only. */
bool kv_order_add(struct kv_order *order, struct kv_entry *entry);

/* An entry that is being sorted. */
struct kv_order_row {
    uint64_t
        prefix; /* Eight bytes of the key, which the sort compares without reading the entry. */
    struct kv_entry *entry;
};

/** Fill the empty index @order, which has no readers, with the @count sorted @rows. Returns false
 * if out of memory, and the index then stays empty. */
bool kv_order_build(struct kv_order *order, const struct kv_order_row *rows, size_t count);

/** Replace the entry @from with @to, which has the same key. Writer only. */
void kv_order_replace(struct kv_order *order, const struct kv_entry *from, struct kv_entry *to);

/** Remove @entry. Queues up to KV_ORDER_RETIRED_MAX allocations for deferred freeing. Writer
 * only. */
void kv_order_remove(struct kv_order *order, const struct kv_entry *entry);

/** Move the next leaf, and the nodes above it, out of draining chunks (kv/slab.h). Returns false
 * after the last leaf, or if out of memory; the next call then starts over. Writer only. */
bool kv_order_defragment(struct kv_order *order);

/** Position @ret_cursor at the entry nearest to @key in the direction that @mode selects. Any
 * thread may call this inside an epoch-based reclamation read section (kv/reclaim.h). */
void kv_order_seek(const struct kv_order *order,
                   struct bytes key,
                   enum kv_seek_mode mode,
                   struct kv_cursor *ret_cursor);

/** Position @ret_cursor at the last entry. Otherwise like kv_order_seek. */
void kv_order_last(const struct kv_order *order, struct kv_cursor *ret_cursor);

/** Move @cursor to the next entry, or to the previous one if @is_backward. The caller must be
 * inside a read protected by epoch-based reclamation (kv/reclaim.h), and the cursor's entry must
 * still be protected from being freed. */
void kv_order_step(const struct kv_order *order, struct kv_cursor *cursor, bool is_backward);

/** Estimate how many of the @total entries of @order have keys in [@first, @end). An empty @end is
 * unbounded. Any thread may call this inside a read section. */
uint64_t kv_order_estimate(const struct kv_order *order,
                           uint64_t total,
                           struct bytes first,
                           struct bytes end);
