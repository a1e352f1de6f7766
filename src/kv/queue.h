/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/queue - first in, first out: pointers with a number each, ascending.
 *
 * Part of the path:  table, epochs -> [queue]: what is to be looked at again later
 *
 * Room is made before it is needed, so that adding cannot fail in the middle of a change: a call
 * that cannot be undone begins with kv_queue_reserve. Rows stand in blocks, which go back to the
 * pool as they empty; the last one is kept.
 *
 * Threads: one owner.   Memory: blocks of 4 KiB from the pool.
 */
#ifndef KV_QUEUE_H
#define KV_QUEUE_H

#include "kv/slab.h"

struct kv_queue_block;

struct kv_queued {
    void *what;
    int64_t number;
};

/* Where a row stands. */
struct kv_queue_place {
    const struct kv_queue_block *block;
    uint32_t row;
};

/* Zeroed but for pool it is empty. Fields are private but for count. */
struct kv_queue {
    struct kv_pool *pool;
    struct kv_queue_block *first;
    struct kv_queue_block *last; /* Where the next row goes; spare blocks are linked behind it. */
    struct kv_queue_block *end;  /* The last of these. */
    uint64_t count;
    uint64_t room; /* Rows that can be added. */
};

/** Make sure that @count rows can be added. False: there is no memory. */
bool kv_queue_reserve(struct kv_queue *queue, uint32_t count);

/** Add @what with @number, not below the last one's. There is room for it. */
void kv_queue_push(struct kv_queue *queue, void *what, int64_t number);

/** Return the first row, or NULL. It lives until the next pop. */
const struct kv_queued *kv_queue_first(const struct kv_queue *queue);

/** Take the first row off. There is one. */
void kv_queue_pop(struct kv_queue *queue);

/** Return the last row and note its place in @ret_place, or NULL. It lives until the next pop. */
const struct kv_queued *kv_queue_last(const struct kv_queue *queue,
                                      struct kv_queue_place *ret_place);

/** Move @place to the row before and return that, or NULL if it was the first. */
const struct kv_queued *kv_queue_back(struct kv_queue_place *place);

#endif /* KV_QUEUE_H */
