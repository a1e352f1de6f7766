/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bounded multi-producer, single-consumer queue with a wakeup flag, based on Vyukov's bounded
 * queue.
 *
 * Each cell has a sequence number, `turn`:
 *
 *   turn == position              free for the producer that claims this position
 *   turn == position + 1          filled, ready for the consumer
 *   turn == position + capacity   free for the next lap
 *
 * To avoid needless wakeup system calls, the consumer arms the queue and rechecks it before
 * sleeping, and a producer checks the flag after publishing. Both use sequentially consistent
 * operations, so at least one sees the other. The consumer must tolerate spurious wakeups.
 *
 * Invariants:
 *   RNG-1  Every pushed item is popped exactly once, in FIFO order per producer.
 *   RNG-2  After ring_arm() returns true, the next push reports that the consumer must be woken.
 *   RNG-3  The queue never holds more than its capacity.
 */
#ifndef BASE_MPSC_QUEUE_H
#define BASE_MPSC_QUEUE_H

#include <stdalign.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Cache line size, to avoid false sharing. */
#define RING_LINE_BYTES 64

struct ring_cell {
    _Atomic uint64_t turn;
    void *item;
};

/* The queue. Fields are private. */
struct ring {
    alignas(RING_LINE_BYTES) _Atomic uint64_t tail; /* The next position to fill. */
    alignas(RING_LINE_BYTES) _Atomic bool is_armed; /* The consumer is asleep or about to sleep. */
    alignas(RING_LINE_BYTES) uint64_t head;         /* The next position to pop; consumer only. */
    struct ring_cell *cells;
    uint64_t cell_mask;
};

/** Initialize an empty queue. @cell_count must be a power of two, and @cells must outlive the
 * queue. */
void ring_init(struct ring *ring, struct ring_cell *cells, size_t cell_count);

/** Enqueue the non-NULL @item from any thread, without blocking. Returns false if the queue is
 * full. If *@ret_must_wake is set, the caller must wake the consumer. */
bool ring_push(struct ring *ring, void *item, bool *ret_must_wake);

/** Dequeue an item, or return NULL if the queue is empty. Consumer only. */
void *ring_pop(struct ring *ring);

/** Prepare to sleep. Returns false, leaving the queue unarmed, if an item is ready. Consumer
 * only. */
bool ring_arm(struct ring *ring);

/** Mark the consumer as awake. Consumer only. */
void ring_disarm(struct ring *ring);

#endif /* BASE_MPSC_QUEUE_H */
