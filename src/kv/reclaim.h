/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/reclaim - when may memory that readers without locks could still see be used again?
 *
 * Part of the path:  reader -> [epoch] <- the writer of a table -> pool
 *
 * One writer takes things out of sight (it replaces an entry, a part of the index) and may not
 * reuse their memory while a reader is still looking at them. Time is cut into epochs, which the
 * writer counts. Each reader has a seat with the epoch of its last look; what was retired in an
 * epoch is free once every reader has looked later than that.
 *
 *     writer   take X out of sight, retire it in 7 | 8 | 9 ...
 *     reader   ... looks in 7, holds X ............| looks again, in 8: X is out of its hands
 *                                                    seat = 8: nobody can hold X any more
 *
 * A reader holds what its last call gave it, and nothing longer. So a call is: read the epoch
 * (kv_epochs_look), look for the new thing, and only then say that the old is let go
 * (kv_epochs_hold). While the epoch stands still, which is most of the time, that reads one shared
 * word and writes nothing. Only who comes from a rest pays for an ordered store: the writer must
 * see that it is there before it sees anything itself.
 *
 * Why it holds: a reader that has read epoch E sees all that the writer did before E began
 * (release, acquire), so nothing that was retired before E can come into its hands. What is retired
 * in E or later is kept as long as its seat says E or less. A seat that changes late says less than
 * it could, never more. For a reader that comes from a rest, both sides store first and then read
 * what the other stored, in one order for all (seq_cst): either the writer sees the seat taken, or
 * the reader sees the next epoch and takes the seat anew.
 *
 * Invariants:
 *   KV-6  What is retired goes back to the pool only when no reader holds it or can come to it.
 *
 * Threads: one writer; a seat belongs to one thread at a time. Readers write nothing but their own
 * seat, each in a line of the processor's cache of its own.   Memory: the seats, by the owner.
 * Reference: K. Fraser, "Practical lock-freedom", 2004, section 5.2.3.
 */
#ifndef KV_RECLAIM_H
#define KV_RECLAIM_H

#include <stdatomic.h>

#include "kv/cache_pages.h"
#include "kv/queue.h"

#define KV_CACHE_LINE 64

/* What a seat says. */
#define KV_EPOCH_NOBODY UINT64_MAX /* It is free. */
#define KV_EPOCH_RESTS  (UINT64_MAX - 1)

struct kv_seat {
    _Alignas(KV_CACHE_LINE) _Atomic uint64_t epoch; /* Of the last look, or one of the above. */
    int64_t limit; /* The table's: what it is pinned to, see kv/table. */
    /* In a cache: how often a key was asked for that was there, or was not; of all who sat here. */
    _Atomic uint64_t hits;
    _Atomic uint64_t misses;
};

/* Fields are private. */
struct kv_epochs {
    _Alignas(KV_CACHE_LINE) _Atomic uint64_t now; /* From 1. Read by all, seldom written. */
    _Alignas(KV_CACHE_LINE) struct kv_queue retired;
    struct kv_pages *pages;  /* Where entries of a cache lie. */
    uint64_t retired_before; /* How many pieces were there at the last look through. */
    uint64_t retired_bytes;  /* What came since then. */
    uint32_t seats_used;     /* Seats from here on were never taken. */
    struct kv_seat seats[KV_READERS_MAX];
};

/** Set up @epochs, whose memory is zeroed, with no reader. Keeps @pool and @pages. */
void kv_epochs_init(struct kv_epochs *epochs, struct kv_pool *pool, struct kv_pages *pages);

/** Take a seat for a reader, at rest, or return NULL: all are taken. Gives: kv_epochs_leave. The
 * writer's lock is held. */
struct kv_seat *kv_epochs_join(struct kv_epochs *epochs);

/** Give @seat back. Its reader holds nothing any more. The writer's lock is held. */
void kv_epochs_leave(struct kv_epochs *epochs, struct kv_seat *seat);

/** Take @seat, which rests, into the current epoch, and return that. */
uint64_t kv_epochs_wake(const struct kv_epochs *epochs, struct kv_seat *seat);

/** Begin a look: return the epoch for kv_epochs_hold. What @seat holds stays until then. */
static inline uint64_t kv_epochs_look(const struct kv_epochs *epochs, struct kv_seat *seat)
{
    if (atomic_load_explicit(&seat->epoch, memory_order_relaxed) == KV_EPOCH_RESTS) {
        return kv_epochs_wake(epochs, seat);
    }
    return atomic_load_explicit(&epochs->now, memory_order_acquire);
}

/** Return whether @seat looked last in the current epoch: then the next look changes nothing. */
static inline bool kv_epochs_is_held(const struct kv_epochs *epochs, const struct kv_seat *seat)
{
    return atomic_load_explicit(&epochs->now, memory_order_acquire) ==
           atomic_load_explicit(&seat->epoch, memory_order_relaxed);
}

/** End a look that began in @epoch: from now on @seat holds only what was found in it. */
static inline void kv_epochs_hold(struct kv_seat *seat, uint64_t epoch)
{
    if (atomic_load_explicit(&seat->epoch, memory_order_relaxed) != epoch) {
        atomic_store_explicit(&seat->epoch, epoch, memory_order_release);
    }
}

/** Let @seat rest: it holds nothing, and keeps nothing from being freed. */
static inline void kv_epochs_rest(struct kv_seat *seat)
{
    atomic_store_explicit(&seat->epoch, KV_EPOCH_RESTS, memory_order_release);
}

/** Make sure that @count things can be retired. False: there is no memory. The writer's. */
bool kv_epochs_reserve(struct kv_epochs *epochs, uint32_t count);

/** Free @place, of some @bytes, which is out of sight, once no reader holds it. Takes it; it was
 * reserved for. The writer's. */
void kv_epochs_retire(struct kv_epochs *epochs, void *place, size_t bytes);

/** As kv_epochs_retire, for an entry that lies in the pages of a cache. */
void kv_epochs_retire_paged(struct kv_epochs *epochs, struct kv_entry *entry, size_t bytes);

/** Begin an epoch and free what can be, if enough was retired since the last time, or if
 * @is_urgent. The writer's. */
void kv_epochs_turn(struct kv_epochs *epochs, bool is_urgent);

#endif /* KV_RECLAIM_H */
