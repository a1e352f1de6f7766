/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/reclaim.h"

#include "base/assert.h"
#include "base/mutant.h"

/* Allocations are 16-byte aligned, so the low bit of a retired pointer marks cache page entries. */
enum { OF_PAGES = 1 };

void kv_epochs_init(struct kv_epochs *epochs, struct kv_pool *pool, struct kv_pages *pages)
{
    epochs->pages = pages;
    epochs->retired = (struct kv_queue){.pool = pool};
    atomic_init(&epochs->now, 1);
}

struct kv_seat *kv_epochs_join(struct kv_epochs *epochs)
{
    ASSERT(epochs->seats_used <= KV_READERS_MAX);
    for (uint32_t index = 0; index < KV_READERS_MAX; index++) {
        struct kv_seat *seat = &epochs->seats[index];
        uint64_t epoch = atomic_load_explicit(&seat->epoch, memory_order_relaxed);
        if (index == epochs->seats_used || epoch == KV_EPOCH_NOBODY) {
            epochs->seats_used += index == epochs->seats_used;
            atomic_store_explicit(&seat->epoch, KV_EPOCH_RESTS, memory_order_release);
            return seat;
        }
    }
    return NULL;
}

void kv_epochs_leave(struct kv_epochs *epochs, struct kv_seat *seat)
{
    ASSERT(seat >= epochs->seats);
    ASSERT(seat < epochs->seats + epochs->seats_used);
    atomic_store_explicit(&seat->epoch, KV_EPOCH_NOBODY, memory_order_release);
}

uint64_t kv_epochs_wake(const struct kv_epochs *epochs, struct kv_seat *seat)
{
    uint64_t epoch = atomic_load_explicit(&epochs->now, memory_order_seq_cst);
    for (;;) {
        ASSERT(epoch < KV_EPOCH_RESTS);
        atomic_store_explicit(&seat->epoch, epoch, memory_order_seq_cst);
        uint64_t now = atomic_load_explicit(&epochs->now, memory_order_seq_cst);
        if (now == epoch) { /* KV-6: the writer will see the slot before it collects this epoch. */
            return epoch;
        }
        epoch = now;
    }
}

bool kv_epochs_reserve(struct kv_epochs *epochs, uint32_t count)
{
    return kv_queue_reserve(&epochs->retired, count);
}

void kv_epochs_retire(struct kv_epochs *epochs, void *place, size_t bytes)
{
    uint64_t now = atomic_load_explicit(&epochs->now, memory_order_relaxed);
    kv_queue_push(&epochs->retired, place, (int64_t)now);
    epochs->retired_bytes += bytes;
}

void kv_epochs_retire_paged(struct kv_epochs *epochs, struct kv_entry *entry, size_t bytes)
{
    kv_epochs_retire(epochs, (uint8_t *)entry + OF_PAGES, bytes);
}

static void give(struct kv_epochs *epochs, uint8_t *place)
{
    if ((uintptr_t)place % 2 == OF_PAGES) {
        kv_pages_give(epochs->pages, (void *)(place - OF_PAGES));
    } else {
        kv_pool_give(epochs->retired.pool, place);
    }
}

/* Return the oldest epoch that any reader may still reference. */
static uint64_t epoch_held(const struct kv_epochs *epochs)
{
    uint64_t held = atomic_load_explicit(&epochs->now, memory_order_relaxed);
    for (uint32_t index = 0; index < epochs->seats_used; index++) {
        uint64_t epoch = atomic_load_explicit(&epochs->seats[index].epoch, memory_order_seq_cst);
        held = epoch < held ? epoch : held;
    }
    return held;
}

void kv_epochs_turn(struct kv_epochs *epochs, bool is_urgent)
{
    uint64_t count = epochs->retired.count;
    if (!is_urgent && count < epochs->retired_before + KV_RETIRED_ROUND &&
        epochs->retired_bytes < KV_RETIRED_BYTES) {
        return;
    }
    (void)atomic_fetch_add_explicit(&epochs->now, 1, memory_order_seq_cst);
    uint64_t held = MUTANT(kv_forgets_readers) ? KV_EPOCH_RESTS : epoch_held(epochs);
    const struct kv_queued *row = kv_queue_first(&epochs->retired);
    while (row && (uint64_t)row->number < held) { /* KV-6 */
        void *place = row->what;
        kv_queue_pop(&epochs->retired);
        give(epochs, place);
        row = kv_queue_first(&epochs->retired);
    }
    epochs->retired_before = epochs->retired.count;
    epochs->retired_bytes = 0;
}
