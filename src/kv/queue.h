/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FIFO queue of pointers, each tagged with a non-decreasing number. A key-value table uses one such
 * queue for keys whose old values will be dropped (tagged by table version), and another for memory
 * to free once no reader can see it (tagged by epoch, as in epoch-based reclamation).
 *
 * Callers reserve capacity with kv_queue_reserve before starting a change that cannot be undone, so
 * that a push never fails. Items are stored in 4 KiB blocks from a kv_pool allocator. Empty blocks
 * are freed, except for the last one. Not thread-safe.
 */
#pragma once

#include "kv/slab.h"

struct kv_queue_block;

struct kv_queue_item {
    void *pointer;
    int64_t number;
};

/* To initialize, zero the struct and set `pool`. All other fields except count are private. */
struct kv_queue {
    struct kv_pool *pool;
    struct kv_queue_block *first;
    struct kv_queue_block *last; /* Block for the next push. Spare blocks are linked after it. */
    struct kv_queue_block *end;  /* Last block, including spares. */
    uint64_t count;
    uint64_t space; /* Number of items that can be pushed without allocating. */
};

/** Reserve capacity for @count more items. Returns false if out of memory. */
bool kv_queue_reserve(struct kv_queue *queue, uint32_t count);

/** Free the reserved capacity, except for one block. */
void kv_queue_trim(struct kv_queue *queue);

/** Append an item. @number must not be less than the last item's, and capacity must have been
 * reserved. */
void kv_queue_push(struct kv_queue *queue, void *pointer, int64_t number);

/** Return the first item, or NULL. It is valid until the next pop. */
const struct kv_queue_item *kv_queue_first(const struct kv_queue *queue);

/** Remove the first item. The queue must not be empty. */
void kv_queue_pop(struct kv_queue *queue);

/** Return the last item, or NULL. It is valid until the next pop. */
const struct kv_queue_item *kv_queue_last(const struct kv_queue *queue);

/** Remove the last item. The queue must not be empty. */
void kv_queue_pop_last(struct kv_queue *queue);

/** Move the blocks of @queue out of draining chunks (kv/slab.h), as far as memory allows. */
void kv_queue_defragment(struct kv_queue *queue);
