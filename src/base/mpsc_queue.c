/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mpsc_queue.h"

#include "base/assert.h"

void mpsc_init(struct mpsc_queue *mpsc_queue, struct mpsc_cell *cells, size_t cell_count)
{
    ASSERT(cell_count >= 2);
    ASSERT((cell_count & (cell_count - 1)) == 0);

    for (size_t index = 0; index < cell_count; index++) {
        atomic_init(&cells[index].sequence, index);
        cells[index].item = nullptr;
    }
    atomic_init(&mpsc_queue->tail, 0);
    mpsc_queue->head = 0;
    mpsc_queue->cells = cells;
    mpsc_queue->cell_mask = cell_count - 1;
}

bool mpsc_push(struct mpsc_queue *mpsc_queue, void *item)
{
    /* Retry if another producer claimed the position first or the loaded value was stale. */
    uint64_t position = atomic_load_explicit(&mpsc_queue->tail, memory_order_relaxed);
    struct mpsc_cell *cell = &mpsc_queue->cells[position & mpsc_queue->cell_mask];
    for (bool is_taken = false; !is_taken;) {
        uint64_t sequence = atomic_load_explicit(&cell->sequence, memory_order_acquire);
        int64_t ahead = (int64_t)(sequence - position);
        if (ahead < 0) {
            return false; /* RNG-3: full; the cell holds an item from the previous lap. */
        }
        if (ahead > 0) {
            position = atomic_load_explicit(&mpsc_queue->tail, memory_order_relaxed);
        } else {
            is_taken =
                atomic_compare_exchange_weak_explicit(&mpsc_queue->tail, &position, position + 1,
                                                      memory_order_relaxed, memory_order_relaxed);
        }
        if (!is_taken) {
            cell = &mpsc_queue->cells[position & mpsc_queue->cell_mask];
        }
    }

    cell->item = item;
    atomic_store(&cell->sequence, position + 1);
    return true;
}

void *mpsc_pop(struct mpsc_queue *mpsc_queue)
{
    struct mpsc_cell *cell = &mpsc_queue->cells[mpsc_queue->head & mpsc_queue->cell_mask];
    uint64_t sequence = atomic_load_explicit(&cell->sequence, memory_order_acquire);
    if (sequence != mpsc_queue->head + 1) {
        ASSERT(sequence == mpsc_queue->head); /* RNG-1: only the consumer empties cells. */
        return nullptr;
    }

    void *item = cell->item;
    ASSERT(item);
    cell->item = nullptr;
    atomic_store_explicit(&cell->sequence, mpsc_queue->head + mpsc_queue->cell_mask + 1,
                          memory_order_release);
    mpsc_queue->head++;
    return item;
}
