/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/bucket - how the point index lies in memory, and the way through it.
 *
 * Part of the path:  table -> index -> [bucket] -> entry
 *
 * Here and not in kv/hash_index since it is compiled into its callers: a processor looks some 250
 * instructions ahead, and while one search waits for memory it goes on with the next if that is
 * within sight. A call or two more on the way cost nothing by themselves, and half of the speed.
 *
 * A search goes by its key's hash of 64 bits:
 *
 *     | part: the first 1 to 16 | ... | tag: 7 | bucket: 10 |
 *
 * A place is a word. It holds the 16 bits that the directory goes by, so that a part can be divided
 * without a look at its entries, and how far behind its own bucket the entry stands:
 *
 *     | first 16 bits of the hash | address of the entry, a multiple of 16 | how far |
 *       16                          44                                       4
 *
 * Threads: written by one; all reads are of atomic words.
 */
#ifndef KV_BUCKET_H
#define KV_BUCKET_H

#include "kv/entry.h"
#include "kv/slab.h"

#define KV_PLACES       7
#define KV_BUCKETS      1024
#define KV_BUCKET_BITS  10
#define KV_PASSED_SHIFT 56 /* The last byte of the tags counts who passed by. */
#define KV_HASH_SHIFT   48 /* Addresses of programs have no more bits. */

/* An entry stands at most so many buckets behind its own. */
#define KV_WAY_MAX 15

#define KV_EACH_BYTE    UINT64_C(0x0101010101010101)
#define KV_TAGS_HIGH    UINT64_C(0x0080808080808080)
#define KV_TAG_IS_THERE UINT64_C(0x80)
#define KV_TAG_BITS     UINT64_C(0x7f)
#define KV_WAY_MASK     UINT64_C(15)
#define KV_HASH_MASK    (~UINT64_C(0) << KV_HASH_SHIFT)
#define KV_ADDRESS_MASK (~KV_HASH_MASK & ~KV_WAY_MASK)

struct kv_bucket {
    _Atomic uint64_t tags; /* A byte for each place, 0: it is empty; and the count. */
    _Atomic uint64_t places[KV_PLACES];
};

/* The parts by the first `depth` bits of the hash. One that is less deep stands there repeatedly.
 */
struct kv_directory {
    uint32_t shift; /* 64 - depth: from 63 on downwards. */
    uint32_t count; /* 1 << depth. */
    _Atomic(struct kv_bucket *) parts[];
    /* Behind them a byte for each: how many bits its keys have in common. The writer's. */
};

/* Kept by kv/hash_index; fields are private but for count. */
struct kv_index {
    _Atomic(struct kv_directory *) directory;
    struct kv_pool *pool;
    struct kv_epochs *epochs;
    uint64_t count; /* Keys. The writer's. */
};

/** Return the entry that @place, which is not empty, holds. */
static inline struct kv_entry *kv_place_entry(uint64_t place)
{
    union {
        uint64_t in;
        struct kv_entry *out;
    } both = {.in = place & KV_ADDRESS_MASK};

    return both.out;
}

/** Begin to fetch where the value of @entry begins if it is of @key. Half of all entries have that
 * in the line behind their head, and who reads it would wait for the head first, to learn where it
 * is. */
static inline void kv_prefetch_value(const struct kv_entry *entry, struct bytes key)
{
    __builtin_prefetch(entry->data + key.count);
}

/** Return the tag of @hash, which is never 0. */
static inline uint64_t kv_tag_of(uint64_t hash)
{
    return KV_TAG_IS_THERE | ((hash >> KV_BUCKET_BITS) & KV_TAG_BITS);
}

/** Return a word with the highest bit of each byte set whose tag in @tags is that of @hash. Behind
 * one that is, one may be set whose tag differs in its last bit. */
static inline uint64_t kv_tags_match(uint64_t tags, uint64_t hash)
{
    uint64_t differs = tags ^ (kv_tag_of(hash) * KV_EACH_BYTE);
    return (differs - KV_EACH_BYTE) & ~differs & KV_TAGS_HIGH;
}

/** Return the number of the first place in @matches, which is not 0. */
static inline uint32_t kv_first_match(uint64_t matches)
{
    return (uint32_t)__builtin_ctzll(matches) / 8;
}

/** Return the part that @hash belongs to. */
static inline struct kv_bucket *kv_part_of(const struct kv_index *index, uint64_t hash)
{
    const struct kv_directory *directory =
        atomic_load_explicit(&index->directory, memory_order_acquire);
    return atomic_load_explicit(&directory->parts[hash >> directory->shift], memory_order_acquire);
}

/** Return the newest entry of @key, whose hash is @hash, or NULL. Any thread, in a look of its
 * seat. */
struct kv_entry *kv_index_search(const struct kv_index *index, uint64_t hash, struct bytes key);

/** Return the entry of @key, which is short, if it stands in the first place that its hash fits, as
 * most do. Else as kv_index_search, which has to be asked then. */
static inline struct kv_entry *kv_index_glance(const struct kv_index *index,
                                               uint64_t hash,
                                               struct bytes key)
{
    const struct kv_bucket *bucket = &kv_part_of(index, hash)[hash % KV_BUCKETS];
    uint64_t matches =
        kv_tags_match(atomic_load_explicit(&bucket->tags, memory_order_acquire), hash);
    if (matches == 0) {
        return NULL;
    }
    uint64_t place =
        atomic_load_explicit(&bucket->places[kv_first_match(matches)], memory_order_acquire);
    struct kv_entry *entry = kv_place_entry(place);
    kv_prefetch_value(entry, key);
    return (place ^ hash) >> KV_HASH_SHIFT == 0 && kv_entry_is_short(entry, key) ? entry : NULL;
}

/** Return what kv_index_search does, by the shorter way where that leads there. */
static inline struct kv_entry *kv_index_find(const struct kv_index *index,
                                             uint64_t hash,
                                             struct bytes key)
{
    struct kv_entry *entry = kv_is_short(key) ? kv_index_glance(index, hash, key) : NULL;
    return entry ? entry : kv_index_search(index, hash, key);
}

/** Begin to fetch what kv_index_find reads first for @hash. */
static inline void kv_index_prefetch(const struct kv_index *index, uint64_t hash)
{
    __builtin_prefetch(&kv_part_of(index, hash)[hash % KV_BUCKETS]);
}

/** Begin to fetch the entry that kv_index_find will look at for @key, whose hash is @hash, if there
 * may be one. */
static inline void kv_index_prefetch_entry(const struct kv_index *index,
                                           uint64_t hash,
                                           struct bytes key)
{
    const struct kv_bucket *bucket = &kv_part_of(index, hash)[hash % KV_BUCKETS];
    uint64_t tags = atomic_load_explicit(&bucket->tags, memory_order_acquire);
    uint64_t matches = kv_tags_match(tags, hash);
    if (matches != 0) {
        uint64_t place =
            atomic_load_explicit(&bucket->places[kv_first_match(matches)], memory_order_relaxed);
        __builtin_prefetch(kv_place_entry(place));
        kv_prefetch_value(kv_place_entry(place), key);
    }
}

#endif /* KV_BUCKET_H */
