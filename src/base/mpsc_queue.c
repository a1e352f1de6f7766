/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mpsc_queue.h"

#include "base/assert.h"

void ring_init(struct ring *ring, struct ring_cell *cells, size_t cell_count)
{
    ASSERT(cell_count >= 2);
    ASSERT((cell_count & (cell_count - 1)) == 0);

    for (size_t index = 0; index < cell_count; index++) {
        atomic_init(&cells[index].turn, index);
        cells[index].item = NULL;
    }
    atomic_init(&ring->tail, 0);
    atomic_init(&ring->is_armed, false);
    ring->head = 0;
    ring->cells = cells;
    ring->cell_mask = cell_count - 1;
}

bool ring_push(struct ring *ring, void *item, bool *ret_must_wake)
{
    /* Retry if another producer claimed the position first or the loaded value was stale. */
    uint64_t position = atomic_load_explicit(&ring->tail, memory_order_relaxed);
    struct ring_cell *cell = &ring->cells[position & ring->cell_mask];
    for (bool is_taken = false; !is_taken;) {
        uint64_t turn = atomic_load_explicit(&cell->turn, memory_order_acquire);
        int64_t ahead = (int64_t)(turn - position);
        if (ahead < 0) {
            return false; /* RNG-3: full; the cell holds an item from the previous lap. */
        }
        if (ahead > 0) {
            position = atomic_load_explicit(&ring->tail, memory_order_relaxed);
        } else {
            is_taken = atomic_compare_exchange_weak_explicit(
                &ring->tail, &position, position + 1, memory_order_relaxed, memory_order_relaxed);
        }
        if (!is_taken) {
            cell = &ring->cells[position & ring->cell_mask];
        }
    }

    cell->item = item;
    /* Sequentially consistent; pairs with ring_arm(). */
    atomic_store(&cell->turn, position + 1);
    *ret_must_wake = atomic_load(&ring->is_armed) && atomic_exchange(&ring->is_armed, false);
    return true;
}

void *ring_pop(struct ring *ring)
{
    struct ring_cell *cell = &ring->cells[ring->head & ring->cell_mask];
    uint64_t turn = atomic_load_explicit(&cell->turn, memory_order_acquire);
    if (turn != ring->head + 1) {
        ASSERT(turn == ring->head); /* RNG-1: only the consumer empties cells. */
        return NULL;
    }

    void *item = cell->item;
    ASSERT(item);
    cell->item = NULL;
    atomic_store_explicit(&cell->turn, ring->head + ring->cell_mask + 1, memory_order_release);
    ring->head++;
    return item;
}

bool ring_arm(struct ring *ring)
{
    /* Sequentially consistent; pairs with ring_push(). */
    atomic_store(&ring->is_armed, true);
    const struct ring_cell *cell = &ring->cells[ring->head & ring->cell_mask];
    bool is_empty = atomic_load(&cell->turn) == ring->head;
    if (!is_empty) {
        ring_disarm(ring);
    }
    return is_empty;
}

void ring_disarm(struct ring *ring)
{
    atomic_store_explicit(&ring->is_armed, false, memory_order_relaxed);
}
