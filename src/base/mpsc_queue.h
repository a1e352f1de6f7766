/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bounded multi-producer, single-consumer queue, based on Vyukov's bounded queue.
 *
 * Each cell has a sequence number:
 *
 *   sequence == position              free for the producer that claims this position
 *   sequence == position + 1          filled, ready for the consumer
 *   sequence == position + capacity   free for the next lap
 *
 * Invariants:
 *   RNG-1  Every pushed item is popped exactly once, in FIFO order per producer.
 *   RNG-3  The queue never holds more than its capacity.
 */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

/* Cache line size, to avoid false sharing. */
#define MPSC_CACHE_LINE_BYTES 64

struct mpsc_cell {
    _Atomic uint64_t sequence;
    void *item;
};

/* A multi-producer, single-consumer queue. Fields are private. */
struct mpsc_queue {
    alignas(MPSC_CACHE_LINE_BYTES) _Atomic uint64_t tail; /* The next position to fill. */
    alignas(MPSC_CACHE_LINE_BYTES) uint64_t head; /* The next position to pop; consumer only. */
    struct mpsc_cell *cells;
    uint64_t cell_mask;
};

/** Initialize an empty queue. @cell_count must be a power of two, and @cells must outlive the
 * queue. */
void mpsc_init(struct mpsc_queue *mpsc_queue, struct mpsc_cell *cells, size_t cell_count);

/** Enqueue the non-NULL @item from any thread, without blocking. Returns false if the queue is
 * full. */
bool mpsc_push(struct mpsc_queue *mpsc_queue, void *item);

/** Dequeue an item, or return NULL if the queue is empty. Consumer only. */
void *mpsc_pop(struct mpsc_queue *mpsc_queue);
