/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/hash_index - the point index: from a key to its newest entry, in two waits for memory.
 *
 * Part of the path:  table -> [index] -> entry
 *
 * A key's hash chooses a part of the index by its first bits and a bucket there by its last. A
 * bucket is a line of the processor's cache: seven places for entries, and a word with a tag byte
 * of each, all compared at once. A place holds the entry's address and, in the 16 bits that
 * addresses leave, the hash's first bits, so that hardly any entry is touched in vain.
 *
 *     directory   | part | part | part | part | ...        by the first bits of the hash
 *     part        | bucket | bucket | ... 1024             by its last bits
 *     bucket      | tags 0 to 6, passed by | place 0 | ... | place 6 |
 *
 * A key that finds its bucket full goes into the next one with room, and each bucket on its way
 * counts it as passed by: a search ends at the first bucket that nobody passed. If it would have to
 * go too far, its part alone is divided into two, of which each key takes one by its next bit.
 * That moves some 5,000 places, whatever the size of the table, and looks at no entry.
 *
 * Readers take no lock. An entry stays in its place until it is gone or its part is divided, and a
 * part that was divided stays as it was for who is in it. So a key that is there is always found.
 *
 * A walk over all keys goes by what never changes while a key is there: the first bits of its hash
 * and its own bucket. Where its entry stands may change between two steps, since parts divide.
 *
 * Invariants:
 *   KV-7  A key that is there throughout a search is found by it, whatever the writer does
 *         meanwhile.
 *   KV-8  A key stands in one place of the current parts at most.
 *   KV-13  A walk meets each key that is there from its first step to its last, and meets it once.
 *
 * Threads: one writer; any reader with a seat (kv/reclaim).   Memory: parts are units of the pool.
 * Reference: R. Fagin et al., "Extendible hashing", 1979; N. Bronson, X. Shi, "Open-sourcing F14",
 * 2019, for the counts of keys that passed by.
 */
#ifndef KV_HASH_INDEX_H
#define KV_HASH_INDEX_H

#include "kv/bucket.h"
#include "kv/reclaim.h"

/* The most entries that one step of a walk gives. */
#define KV_WALK_MAX ((size_t)(KV_WAY_MAX + 1) * KV_PLACES)

/* The end of the hashes' first bits, which divide parts. */
#define KV_WALK_END (UINT32_C(1) << KV_INDEX_DEPTH_MAX)

/* A place in a walk over all keys; zeroed it is at the beginning. All but `is_over` is private. */
struct kv_walk {
    uint32_t first; /* The hashes that begin with these bits, */
    uint32_t end;   /* up to these, are gone through together: mostly those of one part. */
    uint32_t at;    /* Those before it have been asked for `home`. */
    uint32_t home;  /* The bucket whose own keys come next. */
    bool is_over;
};

/** Set up @index, empty. Keeps @pool, whose end is the index's too, and @epochs. False: there is no
 * memory. */
bool kv_index_init(struct kv_index *index, struct kv_pool *pool, struct kv_epochs *epochs);

/** Add @entry, whose key is not there. False: there is no memory for it, and nothing has changed.
 * The writer's. */
bool kv_index_add(struct kv_index *index, uint64_t hash, struct kv_entry *entry);

/** Put @to in the place of @from, of the same key. The writer's. */
void kv_index_replace(struct kv_index *index,
                      uint64_t hash,
                      const struct kv_entry *from,
                      struct kv_entry *to);

/** Take @entry out. The writer's. */
void kv_index_remove(struct kv_index *index, uint64_t hash, const struct kv_entry *entry);

/**
 * Put the newest entries of the next few keys into @ret_entries, which has KV_WALK_MAX places, and
 * return how many there are, perhaps none; @walk says when it is over.
 *
 * By the writer, or within a look. A key that is there all the while comes once, whatever the
 * writer does between two steps and during them (KV-13). Keys come in the order of their hashes'
 * first bits, so that who puts them into another index with the same seed finds its memory at hand.
 */
size_t kv_index_walk(const struct kv_index *index,
                     struct kv_walk *walk,
                     struct kv_entry **ret_entries);

#endif /* KV_HASH_INDEX_H */
