/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/reclaim.h"

#include "base/assert.h"
#include "base/mutant.h"

/* Allocations are 16-byte aligned, so the low bit of a pointer that awaits freeing is used as a
 * tag. If the bit is set, the allocation must be freed with kv_pages_free. */
enum { PAGED_TAG = 1 };

void kv_epochs_init(struct kv_epochs *epochs, struct kv_pool *pool, struct kv_pages *pages)
{
    epochs->pages = pages;
    epochs->retired = (struct kv_queue){.pool = pool};
    atomic_init(&epochs->now, 1);
}

struct kv_reader_slot *kv_epochs_register(struct kv_epochs *epochs)
{
    for (uint32_t index = 0; index < KV_READERS_MAX; index++) {
        struct kv_reader_slot *slot = &epochs->slots[index];
        uint64_t epoch = atomic_load_explicit(&slot->epoch, memory_order_relaxed);
        if (index == epochs->slots_used || epoch == KV_EPOCH_UNUSED) {
            epochs->slots_used += index == epochs->slots_used;
            atomic_store_explicit(&slot->epoch, KV_EPOCH_IDLE, memory_order_release);
            return slot;
        }
    }
    return NULL;
}

void kv_epochs_unregister(struct kv_epochs *epochs, struct kv_reader_slot *slot)
{
    ASSERT(slot >= epochs->slots);
    ASSERT(slot < epochs->slots + epochs->slots_used);
    atomic_store_explicit(&slot->epoch, KV_EPOCH_UNUSED, memory_order_release);
}

uint64_t kv_epochs_activate(const struct kv_epochs *epochs, struct kv_reader_slot *slot)
{
    uint64_t epoch = atomic_load_explicit(&epochs->now, memory_order_seq_cst);
    for (;;) {
        ASSERT(epoch < KV_EPOCH_IDLE);
        atomic_store_explicit(&slot->epoch, epoch, memory_order_seq_cst);
        uint64_t now = atomic_load_explicit(&epochs->now, memory_order_seq_cst);
        /* KV-6: the reclamation epoch has not changed, so the writer will see that this reader is
         * active before it frees memory unlinked in that epoch. */
        if (now == epoch) {
            return epoch;
        }
        epoch = now;
    }
}

bool kv_epochs_reserve(struct kv_epochs *epochs, uint32_t count)
{
    return kv_queue_reserve(&epochs->retired, count);
}

void kv_epochs_retire(struct kv_epochs *epochs, void *memory, size_t bytes)
{
    uint64_t now = atomic_load_explicit(&epochs->now, memory_order_relaxed);
    kv_queue_push(&epochs->retired, memory, (int64_t)now);
    epochs->retired_bytes += bytes;
}

void kv_epochs_retire_paged(struct kv_epochs *epochs, struct kv_entry *entry, size_t bytes)
{
    kv_epochs_retire(epochs, (uint8_t *)entry + PAGED_TAG, bytes);
}

static void free_retired(struct kv_epochs *epochs, uint8_t *memory)
{
    if ((uintptr_t)memory % 2 == PAGED_TAG) {
        kv_pages_free(epochs->pages, (void *)(memory - PAGED_TAG));
    } else {
        kv_pool_free(epochs->retired.pool, memory);
    }
}

/* Return the oldest reclamation epoch that any reader is still in. */
static uint64_t oldest_reader_epoch(const struct kv_epochs *epochs)
{
    uint64_t held = atomic_load_explicit(&epochs->now, memory_order_relaxed);
    for (uint32_t index = 0; index < epochs->slots_used; index++) {
        uint64_t epoch = atomic_load_explicit(&epochs->slots[index].epoch, memory_order_seq_cst);
        held = MIN(epoch, held);
    }
    return held;
}

void kv_epochs_collect(struct kv_epochs *epochs, bool is_forced)
{
    uint64_t count = epochs->retired.count;
    if (!is_forced && count < epochs->retired_before + KV_RETIRED_ROUND &&
        epochs->retired_bytes < KV_RETIRED_BYTES) {
        return;
    }
    (void)atomic_fetch_add_explicit(&epochs->now, 1, memory_order_seq_cst);
    uint64_t held = MUTANT(kv_forgets_readers) ? KV_EPOCH_IDLE : oldest_reader_epoch(epochs);
    const struct kv_queue_item *item = kv_queue_first(&epochs->retired);
    while (item && (uint64_t)item->number < held) { /* KV-6 */
        void *memory = item->pointer;
        kv_queue_pop(&epochs->retired);
        free_retired(epochs, memory);
        item = kv_queue_first(&epochs->retired);
    }
    epochs->retired_before = epochs->retired.count;
    epochs->retired_bytes = 0;
}
