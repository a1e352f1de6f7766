/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Epoch-based memory reclamation for a table's lock-free readers. These epochs are unrelated to
 * leader epochs.
 *
 * When the single writer unlinks an entry or index node, it cannot reuse the memory while a reader
 * may still reference it. The writer therefore retires the memory, tagged with the current epoch,
 * and advances the epoch from time to time. Each reader publishes the epoch of its latest read
 * section in its own slot. Memory retired in epoch E is freed once every active reader has
 * published an epoch later than E.
 *
 *     writer   unlinks X, retires it in epoch 7 | epoch 8 ...
 *     reader   reads X in epoch 7 ..............| reads again in 8, which releases X
 *                                                 slot = 8, so X can be freed
 *
 * A reader keeps references only to what its last call returned. Each call is one read section:
 * load the epoch (kv_epochs_read_begin), do the lookup, and only then publish the epoch
 * (kv_epochs_read_end), which releases the previous result. This loads one shared word, and stores
 * only to the reader's own slot. Only a reader that was idle needs a seq_cst store, because the
 * writer must see that it is active before it reads anything.
 *
 * Why this is safe: a reader that loaded epoch E sees everything the writer did before E began
 * (release/acquire), so it cannot reach memory retired before E. Memory retired in E or later is
 * kept while the reader's slot holds E or less. A slot that is updated late only delays freeing.
 * When an idle reader becomes active, both sides store and then load with seq_cst, so either the
 * writer sees the slot, or the reader sees the new epoch and retries.
 *
 * A reader that stops calling would keep its epoch, and with it all memory that is retired later.
 * Between calls, a reader therefore also publishes its results as hazard pointers. If a reader's
 * epoch stalls, the writer frees everything but those results. The reader needs no memory barrier
 * for this, because the writer makes the kernel run one on all threads. After that barrier, either
 * the writer sees that the reader is in a read section, or the reader's next section sees all that
 * the writer has unlinked.
 *
 * A slot is used by one thread at a time, and has its own cache line.
 *
 * Invariants:
 *   KV-6  Memory that has been removed from a table is freed only when no reader references it or
 *         can still reach it.
 *   KV-19  Between calls, a reader keeps only the results of its last call from being freed,
 *          unless it has called kv_epochs_keep_results.
 *
 * References: K. Fraser, "Practical lock-freedom", 2004, section 5.2.3; M. Michael, "Hazard
 * pointers", 2004.
 */
#pragma once

#include <stdatomic.h>

#include "io/usage.h"
#include "kv/cache_pages.h"
#include "kv/kv_limits.h"
#include "kv/queue.h"

#define KV_CACHE_LINE 64

/* Each reader publishes the epoch of its last lookup in its struct kv_reader_slot (epoch-based
 * memory reclamation). These two values mean that there is no such epoch. */
#define KV_EPOCH_UNUSED UINT64_MAX /* The slot is unused. */
#define KV_EPOCH_IDLE   (UINT64_MAX - 1)

/* A flag in the epoch of a slot; see kv_epochs_keep_results. */
#define KV_EPOCH_KEPT (UINT64_C(1) << 62)

/* The hazard pointer of a reader that is in a read section. Only its epoch protects it. */
#define KV_HAZARD_READING ((uintptr_t)1)

struct kv_hazard_list;

struct kv_reader_slot {
    /* Reclamation epoch of the reader's last lookup, or KV_EPOCH_UNUSED or KV_EPOCH_IDLE. */
    alignas(KV_CACHE_LINE) _Atomic uint64_t epoch;
    /* The address of the reader's last result (0 for none), the tagged address of a list of
     * results, or KV_HAZARD_READING. */
    _Atomic uintptr_t hazard;
    /* A snapshot reader sees only writes below this log offset; see kv/table.h. */
    _Atomic int64_t limit;
    uint64_t skips_left; /* How many more invisible keys scans may skip; see kv_table_seek. */
    /* Cache lookups by outcome. They are not reset when a new reader reuses this struct. */
    _Atomic uint64_t lookups[USAGE_OUTCOME_EXPIRED + 1];
};

/* Fields are private. */
struct kv_epochs {
    /* The current reclamation epoch, starting at 1. */
    alignas(KV_CACHE_LINE) _Atomic uint64_t now;
    alignas(KV_CACHE_LINE) struct kv_queue retired;
    /* Allocator that cache entries return to once no reader can see them. */
    struct kv_pages *pages;
    /* Objects still waiting to be freed after the last reclamation pass. */
    uint64_t retired_before;
    uint64_t retired_bytes;    /* Bytes queued for freeing since the last reclamation pass. */
    uint64_t oldest;           /* The oldest epoch of a reader at the last reclamation pass. */
    uint64_t stalled_bytes;    /* Bytes queued for freeing since `oldest` last advanced. */
    uint64_t hazard_count;     /* Hazard pointers of the readers that last stalled. */
    atomic_bool awaits_reader; /* The last stalled reader was in a read section. */
    uint32_t reserved;         /* The count of the last kv_epochs_reserve. */
    /* Readers write the remaining fields. Slots from this index on have never been used. */
    alignas(KV_CACHE_LINE) _Atomic uint32_t slots_used;
    _Atomic uint32_t pinned; /* Number of slots with a limit. */
    struct kv_reader_slot slots[KV_READERS_MAX];
    struct kv_hazard_list *lists[KV_READERS_MAX]; /* Each belongs to the reader of that slot. */
};

/** Initialize the epoch-based reclamation state @epochs, which must be zeroed. @pool and @pages
 * must outlive it. */
void kv_epochs_init(struct kv_epochs *epochs, struct kv_pool *pool, struct kv_pages *pages);

/** Free the memory of @epochs that did not come from its pool. */
void kv_epochs_deinit(struct kv_epochs *epochs);

/** Register a reader for epoch-based reclamation. Return the slot in which it will publish its
 * epoch, or NULL if all slots are in use. Free the slot with kv_epochs_unregister. Thread-safe. */
struct kv_reader_slot *kv_epochs_register(struct kv_epochs *epochs);

/** Unregister a reader, so that it no longer keeps unlinked memory from being freed.
 * Thread-safe. */
void kv_epochs_unregister(struct kv_epochs *epochs, struct kv_reader_slot *slot);

/** Mark an idle reader as active by storing the current memory reclamation epoch in @slot, its
 * per-reader state. Return that epoch. */
uint64_t kv_epochs_activate(const struct kv_epochs *epochs, struct kv_reader_slot *slot);

/** Publish that the reader of @slot is in a read section. */
static inline void kv_epochs_set_reading(struct kv_reader_slot *slot)
{
    atomic_store_explicit(&slot->hazard, KV_HAZARD_READING, memory_order_release);
    atomic_signal_fence(memory_order_seq_cst); /* The writer supplies the CPU's barrier. */
}

/** Publish that the reader of @slot has left its read section, and references only @result, which
 * may be NULL. */
static inline void kv_epochs_set_result(struct kv_reader_slot *slot, const void *result)
{
    atomic_store_explicit(&slot->hazard, (uintptr_t)result, memory_order_release);
}

/** Begin a read under epoch-based reclamation, and return the epoch to pass to kv_epochs_read_end.
 * Entries from the reader's previous read stay valid until kv_epochs_read_end. */
static inline uint64_t kv_epochs_read_begin(const struct kv_epochs *epochs,
                                            struct kv_reader_slot *slot)
{
    kv_epochs_set_reading(slot);
    if (atomic_load_explicit(&slot->epoch, memory_order_relaxed) == KV_EPOCH_IDLE) {
        return kv_epochs_activate(epochs, slot);
    }
    return atomic_load_explicit(&epochs->now, memory_order_acquire);
}

/** Return whether a reader has already published the current memory reclamation epoch in @slot, its
 * per-reader state. If so, nothing that it could reach in its last read has been freed. */
static inline bool kv_epochs_is_current(const struct kv_epochs *epochs,
                                        const struct kv_reader_slot *slot)
{
    return atomic_load_explicit(&epochs->now, memory_order_acquire) ==
           atomic_load_explicit(&slot->epoch, memory_order_relaxed);
}

/** End a read under epoch-based reclamation that began in @epoch. Its @result, which may be NULL,
 * stays valid, but the results of this reader's earlier reads may now be freed. */
static inline void kv_epochs_read_end(struct kv_reader_slot *slot,
                                      uint64_t epoch,
                                      const void *result)
{
    /* With KV_EPOCH_KEPT, the slot's epoch is never the lower one. */
    if (atomic_load_explicit(&slot->epoch, memory_order_relaxed) < epoch) {
        atomic_store_explicit(&slot->epoch, epoch, memory_order_release);
    }
    kv_epochs_set_result(slot, result);
}

/** Like kv_epochs_read_begin, for a read with up to @count results. */
uint64_t kv_epochs_list_begin(const struct kv_epochs *epochs,
                              struct kv_reader_slot *slot,
                              size_t count);

/** Add @count @results, which may be NULL, to the read that kv_epochs_list_begin has begun. */
void kv_epochs_list_add(const struct kv_epochs *epochs,
                        const struct kv_reader_slot *slot,
                        const struct kv_entry *const *results,
                        size_t count);

/** Like kv_epochs_read_end, for the read that kv_epochs_list_begin has begun. */
void kv_epochs_list_end(const struct kv_epochs *epochs,
                        struct kv_reader_slot *slot,
                        uint64_t epoch);

/** Keep all that the table's readers can reach from now on valid, until @slot is set idle. */
void kv_epochs_keep_results(const struct kv_epochs *epochs, struct kv_reader_slot *slot);

/** Mark the reader's @slot as idle: it references no entries, so it does not delay freeing
 * memory. */
static inline void kv_epochs_set_idle(struct kv_reader_slot *slot)
{
    atomic_store_explicit(&slot->epoch, KV_EPOCH_IDLE, memory_order_release);
}

/** Reserve space to queue @count allocations for deferred freeing. Returns false if out of memory.
 * Writer only. */
bool kv_epochs_reserve(struct kv_epochs *epochs, uint32_t count);

/** Free @memory, which is no longer reachable from the table, once no reader references it. @bytes
 * is its approximate size. Call kv_epochs_reserve() first. Only for the writer thread. */
void kv_epochs_retire(struct kv_epochs *epochs, void *memory, size_t bytes);

/** Free @entry once no reader references it. Use this instead of kv_epochs_retire if @entry came
 * from the page allocator in kv/cache_pages.h, which serves tables that evict keys when full. */
void kv_epochs_retire_paged(struct kv_epochs *epochs, struct kv_entry *entry, size_t bytes);

/** Advance the reclamation epoch and free the unlinked memory that no reader references. Without
 * @is_forced, does so only once enough has accumulated. Writer only. */
void kv_epochs_collect(struct kv_epochs *epochs, bool is_forced);

/** Like a forced kv_epochs_collect, but do not wait for a reader's epoch to stall before freeing
 * the memory that its hazard pointers do not protect. This may interrupt other threads. */
void kv_epochs_collect_all(struct kv_epochs *epochs);

/** Return the current reclamation epoch. Writer only. */
static inline uint64_t kv_epochs_now(const struct kv_epochs *epochs)
{
    return atomic_load_explicit(&epochs->now, memory_order_relaxed);
}

/** Return whether all memory that was retired up to @epoch has been freed, except for the results
 * that hazard pointers protect. Writer only. */
bool kv_epochs_is_freed(const struct kv_epochs *epochs, uint64_t epoch);
