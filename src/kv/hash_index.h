/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A hash index that maps a key to its newest entry. A lookup takes no lock and two cache misses.
 *
 * The index uses extendible hashing. The top bits of the hash select a subtable, and the low bits
 * select the key's home bucket in it. A bucket is one cache line: seven slots, and a word with one
 * tag byte per slot, so that all tags are compared at once. A slot holds the entry's address and
 * the top 16 bits of the hash, so a lookup rarely reads an entry that does not match.
 *
 *     directory   | subtable | subtable | ...                 indexed by the top bits
 *     subtable    | bucket | bucket | ... (1024)              indexed by the low bits
 *     bucket      | 7 tags, overflow count | slot 0 | ... | slot 6 |
 *
 * If the home bucket is full, an insert probes linearly and increments the overflow count of each
 * bucket that it skips. A lookup stops at the first bucket whose overflow count is zero. When a
 * probe gets too long, that one subtable is split in two by the next hash bit. A split copies about
 * 5,000 slots regardless of the table's size, and reads no entries. The halves are merged again
 * once most of their keys are gone.
 *
 * There is one writer, and any number of readers, each registered with kv/reclaim.h. An entry
 * stays in its slot until it is removed or its subtable is replaced, and the old subtable stays
 * intact for readers that are still in it.
 *
 * Iteration is ordered by the top hash bits and the home bucket, which never change for a key, so
 * it tolerates splits and merges between steps.
 *
 * Invariants:
 *   KV-7  A lookup finds any key that exists for the whole lookup, regardless of concurrent writes.
 *   KV-8  A key occupies at most one slot in the hash index's current subtables.
 *   KV-13  An iteration returns exactly once each key that exists for the whole iteration.
 *
 * References: R. Fagin et al., "Extendible hashing", 1979; N. Bronson and X. Shi, "Open-sourcing
 * F14", 2019 (overflow counts).
 */
#pragma once

#include "kv/bucket.h"
#include "kv/reclaim.h"

/* Maximum number of entries returned by one iterator step. */
#define KV_ITER_STEP_MAX ((size_t)(KV_PROBE_MAX + 1) * KV_BUCKET_SLOTS)

/* Exclusive upper bound of the hash prefixes that select a subtable. */
#define KV_HASH_PREFIX_END (UINT32_C(1) << KV_INDEX_DEPTH_MAX)

/* An iterator over all keys. Zero it to start. To visit only one bucket's keys in a range of hash
 * prefixes, set the four numbers instead, and stop when `home` changes. */
struct kv_index_iter {
    /* The iterator visits keys in ranges of hash prefixes. This is the start of the current
     * range. */
    uint32_t first;
    /* Exclusive end of the range of hash prefixes (the top bits of a key's hash) being visited. */
    uint32_t end;
    /* Lowest hash prefix (the top bits of a key's hash) still to be visited in the current bucket.
     * The bucket's keys with a lower prefix have already been returned. */
    uint32_t at;
    uint32_t home; /* Index of the hash bucket whose keys the iterator is returning. */
    bool is_done;
};

/** Initialize an empty @index. The index allocates from @pool, and its memory is freed when the
 * pool is. @pool and @epochs must outlive the index. Returns false if out of memory. */
bool kv_index_init(struct kv_index *index, struct kv_pool *pool, struct kv_epochs *epochs);

/** Insert @entry, whose key must not be in the index. Returns false, with no change, if out of
 * memory. Queues up to 2 * KV_INDEX_DEPTH_MAX allocations for deferred freeing. Writer only. */
bool kv_index_add(struct kv_index *index, uint64_t hash, struct kv_entry *entry);

/** Replace the entry @from with @to, which has the same key. Writer only. */
void kv_index_replace(struct kv_index *index,
                      uint64_t hash,
                      const struct kv_entry *from,
                      struct kv_entry *to);

/** Remove @entry. Queues up to two allocations for deferred freeing. Writer only. */
void kv_index_remove(struct kv_index *index, uint64_t hash, const struct kv_entry *entry);

/**
 * Store the newest entries of the next few keys in @ret_entries (capacity KV_ITER_STEP_MAX), and
 * return how many there are, which may be 0. Sets `is_done` in @iter after the last step.
 *
 * Call this from the writer, or from a reader protected by epoch-based reclamation (kv/reclaim.h).
 * Concurrent writes are allowed (KV-13). Keys are returned in order of their hash prefix, so
 * inserting them into another index with the same seed has good locality.
 */
size_t kv_index_iter_next(const struct kv_index *index,
                          struct kv_index_iter *iter,
                          struct kv_entry **ret_entries);

/** If @iter has just entered a subtable, move it and the directory out of draining chunks
 * (kv/slab.h), as far as memory allows. Writer only. */
void kv_index_defragment(struct kv_index *index, const struct kv_index_iter *iter);
