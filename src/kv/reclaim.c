/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/reclaim.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "io/grow.h"
#include "io/system.h"

/* Allocations are 16-byte aligned, so the low bits of a pointer that awaits freeing are tags. */
enum {
    PAGED_TAG = 1, /* The allocation must be freed with kv_pages_free. */
    HELD_TAG = 2,  /* It has also been passed to kv_pages_hold. */
    RETIRED_TAGS = PAGED_TAG | HELD_TAG,
};

/* The bit that marks a hazard pointer as the address of a struct kv_hazard_list. */
enum { LIST_TAG = 2 };

/* The results of a batched lookup. */
struct kv_hazard_list {
    /* The list that this one has replaced. The writer may still be reading it, so it is kept. */
    struct kv_hazard_list *smaller;
    size_t capacity;
    bool is_too_small; /* For the current read, because a larger list could not be allocated. */
    _Atomic size_t count;
    _Atomic uintptr_t results[];
};

/* The writer's copy of the hazard pointers of all readers. */
struct hazard_set {
    uintptr_t *addresses;
    size_t count;
    size_t capacity;
};

static_assert(sizeof(struct kv_reader_slot) == KV_CACHE_LINE, "a slot must be one cache line");

void kv_epochs_init(struct kv_epochs *epochs, struct kv_pool *pool, struct kv_pages *pages)
{
    epochs->pages = pages;
    epochs->retired = (struct kv_queue){.pool = pool};
    atomic_init(&epochs->now, 1);
}

void kv_epochs_deinit(struct kv_epochs *epochs)
{
    for (uint32_t index = 0; index < KV_READERS_MAX; index++) {
        while (epochs->lists[index]) {
            struct kv_hazard_list *list = epochs->lists[index];
            epochs->lists[index] = list->smaller;
            io_free(epochs->retired.pool->io, list);
        }
    }
}

/* -- Readers -- */

static void raise_slots_used(struct kv_epochs *epochs, uint32_t count)
{
    uint32_t used = atomic_load(&epochs->slots_used);
    while (used < count && !atomic_compare_exchange_weak(&epochs->slots_used, &used, count)) {
    }
}

struct kv_reader_slot *kv_epochs_register(struct kv_epochs *epochs)
{
    for (uint32_t index = 0; index < KV_READERS_MAX; index++) {
        struct kv_reader_slot *slot = &epochs->slots[index];
        uint64_t epoch = atomic_load_explicit(&slot->epoch, memory_order_relaxed);
        bool is_free = epoch == 0 || epoch == KV_EPOCH_UNUSED; /* A new slot is zeroed. */
        if (is_free && atomic_compare_exchange_strong(&slot->epoch, &epoch, KV_EPOCH_IDLE)) {
            raise_slots_used(epochs, index + 1);
            return slot;
        }
    }
    return nullptr;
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

void kv_epochs_keep_results(const struct kv_epochs *epochs, struct kv_reader_slot *slot)
{
    uint64_t epoch = kv_epochs_read_begin(epochs, slot);
    atomic_store_explicit(&slot->epoch, epoch | KV_EPOCH_KEPT, memory_order_release);
}

static struct kv_hazard_list **list_of(const struct kv_epochs *epochs,
                                       const struct kv_reader_slot *slot)
{
    return bytes_unconst(&epochs->lists[slot - epochs->slots]);
}

uint64_t kv_epochs_list_begin(const struct kv_epochs *epochs,
                              struct kv_reader_slot *slot,
                              size_t count)
{
    uint64_t epoch = kv_epochs_read_begin(epochs, slot);
    struct kv_hazard_list *list = *list_of(epochs, slot);
    if (!list || list->capacity < count) {
        size_t bytes = sizeof *list + (2 * count * sizeof list->results[0]);
        struct kv_hazard_list *larger =
            io_alloc(epochs->retired.pool->io, bytes, alignof(struct kv_hazard_list));
        if (larger) {
            larger->smaller = list;
            larger->capacity = 2 * count;
            list = larger;
            *list_of(epochs, slot) = list;
        }
    }
    if (list) {
        list->is_too_small = list->capacity < count;
        atomic_store_explicit(&list->count, 0, memory_order_release);
    }
    return epoch;
}

void kv_epochs_list_add(const struct kv_epochs *epochs,
                        const struct kv_reader_slot *slot,
                        const struct kv_entry *const *results,
                        size_t count)
{
    struct kv_hazard_list *list = *list_of(epochs, slot);
    if (!list || list->is_too_small) {
        return;
    }
    size_t first = atomic_load_explicit(&list->count, memory_order_relaxed);
    ASSERT(first + count <= list->capacity);
    for (size_t index = 0; index < count; index++) {
        atomic_store_explicit(&list->results[first + index], (uintptr_t)results[index],
                              memory_order_release);
    }
    atomic_store_explicit(&list->count, first + count, memory_order_release);
}

void kv_epochs_list_end(const struct kv_epochs *epochs, struct kv_reader_slot *slot, uint64_t epoch)
{
    const struct kv_hazard_list *list = *list_of(epochs, slot);
    if (list &&
        !list->is_too_small) { /* Otherwise the reader's older epoch protects the results. */
        kv_epochs_read_end(slot, epoch, (const uint8_t *)list + LIST_TAG);
    }
}

/* -- The writer -- */

bool kv_epochs_reserve(struct kv_epochs *epochs, uint32_t count)
{
    epochs->reserved = count;
    return kv_queue_reserve(&epochs->retired, count);
}

void kv_epochs_retire(struct kv_epochs *epochs, void *memory, size_t bytes)
{
    uint64_t now = kv_epochs_now(epochs);
    kv_queue_push(&epochs->retired, memory, (int64_t)now);
    epochs->retired_bytes += sizeof(struct kv_queue_item) + bytes;
}

void kv_epochs_retire_paged(struct kv_epochs *epochs, struct kv_entry *entry, size_t bytes)
{
    kv_epochs_retire(epochs, (uint8_t *)entry + PAGED_TAG, bytes);
}

static void free_retired(struct kv_epochs *epochs, uint8_t *memory)
{
    uintptr_t tags = (uintptr_t)memory & RETIRED_TAGS;
    if (tags & PAGED_TAG) {
        kv_pages_free(epochs->pages, (void *)(memory - tags), tags & HELD_TAG);
    } else {
        kv_pool_free(epochs->retired.pool, memory);
    }
}

/* Retire @memory again, because a hazard pointer protects it. Returns false if out of memory. */
static bool retire_again(struct kv_epochs *epochs, uint8_t *memory)
{
    if (!kv_queue_reserve(&epochs->retired, epochs->reserved + 1)) {
        return false;
    }
    if (((uintptr_t)memory & RETIRED_TAGS) == PAGED_TAG) {
        kv_pages_hold(epochs->pages, (void *)(memory - PAGED_TAG));
        memory += HELD_TAG;
    }
    kv_queue_push(&epochs->retired, memory, (int64_t)kv_epochs_now(epochs));
    return true;
}

/* Return the epoch from which @slot protects all retired memory. */
static uint64_t protected_epoch(const struct kv_reader_slot *slot)
{
    uint64_t epoch = atomic_load_explicit(&slot->epoch, memory_order_seq_cst);
    return epoch < KV_EPOCH_IDLE ? epoch & ~KV_EPOCH_KEPT : epoch;
}

/* Return the oldest reclamation epoch that any reader is still in. */
static uint64_t oldest_reader_epoch(const struct kv_epochs *epochs)
{
    uint64_t oldest = kv_epochs_now(epochs);
    for (uint32_t index = 0; index < epochs->slots_used; index++) {
        uint64_t epoch = protected_epoch(&epochs->slots[index]);
        oldest = MIN(epoch, oldest);
    }
    return oldest;
}

static int compare_addresses(const void *left, const void *right)
{
    uintptr_t first = *(const uintptr_t *)left;
    uintptr_t second = *(const uintptr_t *)right;
    return (first > second) - (first < second);
}

static bool is_hazard(const struct hazard_set *set, const void *memory)
{
    uintptr_t address = (uintptr_t)memory & ~(uintptr_t)RETIRED_TAGS;
    return set->count > 0 && !MUTANT(kv_ignores_hazards) &&
           bsearch(&address, set->addresses, set->count, sizeof address, compare_addresses);
}

/* Free the memory that was retired before the epoch @oldest. What is in @hazards is retired again,
 * in the current epoch. */
static void free_before(struct kv_epochs *epochs, uint64_t oldest, const struct hazard_set *hazards)
{
    const struct kv_queue_item *item = kv_queue_first(&epochs->retired);
    while (item && (uint64_t)item->number < oldest) { /* KV-6 */
        void *memory = item->pointer;
        if (!is_hazard(hazards, memory)) {
            free_retired(epochs, memory);
        } else if (!retire_again(epochs, memory)) {
            break;
        }
        kv_queue_pop(&epochs->retired);
        item = kv_queue_first(&epochs->retired);
    }
    epochs->retired_before = epochs->retired.count;
}

/* Add the hazard pointers of @slot to @set. Returns false if they do not cover all that its reader
 * references, or if out of memory. */
static bool copy_hazards(const struct kv_epochs *epochs,
                         const struct kv_reader_slot *slot,
                         struct hazard_set *set)
{
    uint64_t epoch = atomic_load_explicit(&slot->epoch, memory_order_acquire);
    uintptr_t hazard = atomic_load_explicit(&slot->hazard, memory_order_acquire);
    if (hazard == KV_HAZARD_READING || epoch >= kv_epochs_now(epochs)) {
        return false;
    }
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): a hazard pointer is a tagged address. */
    const struct kv_hazard_list *list = hazard & LIST_TAG ? (void *)(hazard - LIST_TAG) : nullptr;
    size_t count = list ? atomic_load_explicit(&list->count, memory_order_acquire) : 1;
    if (!IO_RESERVE(epochs->retired.pool->io, &set->addresses, &set->capacity,
                    set->count + count)) {
        return false;
    }
    for (size_t index = 0; index < count; index++) {
        set->addresses[set->count++] =
            list ? atomic_load_explicit(&list->results[index], memory_order_acquire) : hazard;
    }
    /* A read that has overwritten the list is either in progress, or has published a new epoch. */
    return atomic_load_explicit(&slot->hazard, memory_order_acquire) == hazard &&
           atomic_load_explicit(&slot->epoch, memory_order_acquire) == epoch;
}

/* KV-19: free what only the epochs of readers that are between calls protect. The current epoch
 * must have just begun. */
static void free_past_stalled_readers(struct kv_epochs *epochs)
{
    epochs->stalled_bytes = 0;
    atomic_store_explicit(&epochs->awaits_reader, false, memory_order_relaxed);
    if (epochs->retired.count == 0 || !kernel_barrier_all_threads()) {
        return;
    }
    struct hazard_set hazards = {.count = 0};
    bool is_kept = false;
    uint64_t oldest = kv_epochs_now(epochs);
    for (uint32_t index = 0; index < epochs->slots_used; index++) {
        const struct kv_reader_slot *slot = &epochs->slots[index];
        uint64_t epoch = protected_epoch(slot);
        if (epoch < oldest && !copy_hazards(epochs, slot, &hazards)) {
            oldest = epoch;
            is_kept =
                atomic_load_explicit(&slot->epoch, memory_order_relaxed) == (epoch | KV_EPOCH_KEPT);
        }
    }
    if (hazards.count > 0) {
        qsort(hazards.addresses, hazards.count, sizeof *hazards.addresses, compare_addresses);
    }
    free_before(epochs, oldest, &hazards);
    epochs->hazard_count = hazards.count;
    atomic_store_explicit(&epochs->awaits_reader,
                          !is_kept && !kv_epochs_is_freed(epochs, kv_epochs_now(epochs) - 1),
                          memory_order_relaxed);
    io_free(epochs->retired.pool->io, hazards.addresses);
}

void kv_epochs_collect(struct kv_epochs *epochs, bool is_forced)
{
    uint64_t count = epochs->retired.count;
    if (!is_forced && count < epochs->retired_before + KV_RETIRED_ROUND &&
        epochs->retired_bytes < KV_RETIRED_BYTES) {
        return;
    }
    (void)atomic_fetch_add_explicit(&epochs->now, 1, memory_order_seq_cst);
    uint64_t oldest = MUTANT(kv_forgets_readers) ? KV_EPOCH_IDLE : oldest_reader_epoch(epochs);
    free_before(epochs, oldest, &(struct hazard_set){.count = 0});

    bool is_stalled = oldest == epochs->oldest;
    epochs->stalled_bytes = is_stalled ? epochs->stalled_bytes + epochs->retired_bytes : 0;
    epochs->oldest = oldest;
    epochs->retired_bytes = 0;
    /* Sorting many hazard pointers takes long, so it must free as much more. */
    if (epochs->stalled_bytes >= KV_STALLED_BYTES + (epochs->hazard_count * KV_CACHE_LINE)) {
        free_past_stalled_readers(epochs);
    }
}

void kv_epochs_collect_all(struct kv_epochs *epochs)
{
    kv_epochs_collect(epochs, true);
    free_past_stalled_readers(epochs);
}

bool kv_epochs_is_freed(const struct kv_epochs *epochs, uint64_t epoch)
{
    const struct kv_queue_item *item = kv_queue_first(&epochs->retired);
    return !item || (uint64_t)item->number > epoch;
}
