/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/ordered_index - the ordered index: the same entries by their keys' bytes, for ranges.
 *
 * Part of the path:  table -> [order] -> entry, and the next, and the one before
 *
 * A tree of wide nodes: leaves hold entries in order, the nodes above them children, with the
 * shortest key that parts each from the one before it.
 *
 *                         |        | m    |
 *                         /               \
 *              |      | c   | fo  |     |      | t    |
 *              /       |      |          |        \
 *         a  ab  b   c  f   fog  k      m  p  s    t  x
 *
 * Readers take no lock. A node's rows never move: what would move them makes a copy, with the
 * change, and one store puts it into sight in the place of the old one, which is marked as such and
 * retired. Only what a row points to changes in place: the newer version of a key, and nothing,
 * once it is gone. So taking out needs no memory; the hole goes with the next copy, and a leaf that
 * has only holes goes from its parent.
 *
 * A cursor is a place in a leaf. While the leaf is the current one, a step is a row; else the place
 * is looked for anew by the key. So a scan sees every key that is there all the while, once and in
 * order, whatever is put and deleted meanwhile.
 *
 * Invariants:
 *   KV-11  Entries ascend by their key's bytes, as in a map (KV-1), in each leaf and from leaf to
 *          leaf.
 *   KV-12  A step from a key leads to the nearest one that is there throughout the call, or to one
 *          between them.
 *
 * Threads: one writer; any reader with a seat (kv/reclaim).   Memory: nodes and parting keys from the
 * pool, some 12 bytes a key.
 * Reference: P. Lehman, S. Yao, "Efficient locking for concurrent operations on B-trees", 1981, for
 * what it avoids.
 */
#ifndef KV_ORDERED_INDEX_H
#define KV_ORDERED_INDEX_H

#include "kv/entry.h"
#include "kv/reclaim.h"

struct kv_order_node;

/* Fields are private. */
struct kv_order {
    _Atomic(struct kv_order_node *) root;
    struct kv_pool *pool;
    struct kv_epochs *epochs;
};

/* A place in the order. */
struct kv_cursor {
    const struct kv_order_node *leaf;
    uint32_t row;
    const struct kv_entry *entry; /* The key's newest there; NULL: past either end. */
};

/* Which entry is looked for, seen from a key. */
enum kv_side {
    KV_SIDE_AT_OR_AFTER,
    KV_SIDE_AFTER,
    KV_SIDE_BEFORE,
};

/** Set up @order, empty. Keeps @pool, whose end is the order's too, and @epochs. False: there is no
 * memory. */
bool kv_order_init(struct kv_order *order, struct kv_pool *pool, struct kv_epochs *epochs);

/** Add @entry, whose key is not there. False: there is no memory, and nothing has changed. Retires
 * up to KV_ORDER_RETIRED_MAX pieces. The writer's. */
bool kv_order_add(struct kv_order *order, struct kv_entry *entry);

/** Put @to in the place of @from, of the same key. The writer's. */
void kv_order_replace(struct kv_order *order, const struct kv_entry *from, struct kv_entry *to);

/** Take @entry out. Retires up to KV_ORDER_RETIRED_MAX pieces. The writer's. */
void kv_order_remove(struct kv_order *order, const struct kv_entry *entry);

/** Put the entry on @side of @key into @ret_cursor. Any thread, in a look of its seat. */
void kv_order_seek(const struct kv_order *order,
                   struct bytes key,
                   enum kv_side side,
                   struct kv_cursor *ret_cursor);

/** Put the last entry into @ret_cursor. As kv_order_seek. */
void kv_order_last(const struct kv_order *order, struct kv_cursor *ret_cursor);

/** Move @cursor, whose entry its seat still holds, to the entry behind it or, if @is_back, to that
 * before it. In a new look. */
void kv_order_step(const struct kv_order *order, struct kv_cursor *cursor, bool is_back);

#endif /* KV_ORDERED_INDEX_H */
