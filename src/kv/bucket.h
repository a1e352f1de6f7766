/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory layout and lookup path of the hash index (see kv/hash_index.h).
 *
 * The lookup is inline because a CPU executes about 250 instructions ahead: while one lookup waits
 * for memory, the next can start if it is within that window. One or two extra function calls halve
 * the throughput.
 *
 * The index is split into subtables of 1024 buckets. Bits of the key's 64-bit hash select the
 * subtable and the bucket, and form a tag that rules out most of the bucket's seven slots:
 *
 *     | subtable: top 1 to 16 bits | ... | tag: 7 bits | bucket: 10 bits |
 *
 * A slot is one 64-bit word. Besides the entry's address, it stores the top 16 bits of the hash, so
 * that a subtable can be split without reading its entries, and the probe distance from the key's
 * home bucket:
 *
 *     | top 16 bits of the hash | entry address (16-byte aligned) | probe distance |
 *       16                        44                                4
 *
 * There is a single writer, and readers use only atomic loads.
 */
#pragma once

#include "kv/entry.h"
#include "kv/slab.h"

#define KV_BUCKET_SLOTS 7
#define KV_BUCKETS      1024
#define KV_BUCKET_BITS  10
/* The top byte of a bucket's `tags` counts the keys that overflowed into later buckets. */
#define KV_OVERFLOW_SHIFT 56
#define KV_HASH_SHIFT     48 /* User-space addresses fit in 48 bits. */

/* Maximum distance, in buckets, between an entry and the bucket that its key hashes to. */
#define KV_PROBE_MAX 15

#define KV_EACH_BYTE    UINT64_C(0x0101010101010101)
#define KV_TAGS_HIGH    UINT64_C(0x0080808080808080)
#define KV_TAG_OCCUPIED UINT64_C(0x80)
#define KV_TAG_BITS     UINT64_C(0x7f)
#define KV_PROBE_MASK   UINT64_C(15)
#define KV_HASH_MASK    (~UINT64_C(0) << KV_HASH_SHIFT)
#define KV_ADDRESS_MASK (~KV_HASH_MASK & ~KV_PROBE_MASK)

struct kv_bucket {
    /* One byte of hash bits per slot (0 if empty), then the number of keys that overflowed to later
     * buckets. */
    _Atomic uint64_t tags;
    _Atomic uint64_t slots[KV_BUCKET_SLOTS];
};

/* Maps the top `depth` bits of a hash to a subtable. A subtable with a smaller local depth appears
 * several times. */
struct kv_directory {
    /* `hash >> shift` is the index into `subtables`. Equals 64 - log2(count), but at most 63. */
    uint32_t shift;
    uint32_t count; /* 1 << depth. */
    _Atomic(struct kv_bucket *) subtables[];
    /* `subtables` is followed by as many struct subtable_state, which only the writer uses. */
};

/* Managed by kv/hash_index.c. All fields except count are private. */
struct kv_index {
    _Atomic(struct kv_directory *) directory;
    struct kv_pool *pool;
    struct kv_epochs *epochs;
    _Atomic uint64_t count; /* Number of keys. */
};

/** Return the entry stored in the occupied slot @slot. */
static inline struct kv_entry *kv_slot_entry(uint64_t slot)
{
    union {
        uint64_t in;
        struct kv_entry *out;
    } both = {.in = slot & KV_ADDRESS_MASK};

    return both.out;
}

/** Return the one-byte fingerprint of @hash that a bucket stores for each entry. It is never 0. */
static inline uint64_t kv_tag_of(uint64_t hash)
{
    return KV_TAG_OCCUPIED | ((hash >> KV_BUCKET_BITS) & KV_TAG_BITS);
}

/** @tags packs one-byte hash fingerprints. Return a mask with the high bit set in each byte that
 * equals the fingerprint of @hash. False positives are possible: a byte that follows a match may
 * also be flagged if it differs from the fingerprint only in its lowest bit. */
static inline uint64_t kv_tags_match(uint64_t tags, uint64_t hash)
{
    uint64_t differs = tags ^ (kv_tag_of(hash) * KV_EACH_BYTE);
    return (differs - KV_EACH_BYTE) & ~differs & KV_TAGS_HIGH;
}

/** Return the index of the first matching slot in @matches, a nonzero mask from kv_tags_match. */
static inline uint32_t kv_first_match(uint64_t matches)
{
    return (uint32_t)__builtin_ctzll(matches) / 8;
}

/** Return the subtable that @hash belongs to. */
static inline struct kv_bucket *kv_subtable_of(const struct kv_index *index, uint64_t hash)
{
    const struct kv_directory *directory =
        atomic_load_explicit(&index->directory, memory_order_acquire);
    return atomic_load_explicit(&directory->subtables[hash >> directory->shift],
                                memory_order_acquire);
}

/** Return the newest entry for @key, whose hash is @hash, or NULL. Any thread may call this while
 * protected by epoch-based reclamation (kv/reclaim.h). */
struct kv_entry *kv_index_search(const struct kv_index *index, uint64_t hash, struct bytes key);

/** Return the first entry in the home bucket of @hash whose tag matches, or NULL, and prefetch its
 * value. That is usually the entry of @key. If it is not, only kv_index_search can tell whether the
 * key exists. */
static inline struct kv_entry *kv_index_first_candidate(const struct kv_index *index,
                                                        uint64_t hash,
                                                        struct bytes key)
{
    const struct kv_bucket *bucket = &kv_subtable_of(index, hash)[hash % KV_BUCKETS];
    uint64_t matches =
        kv_tags_match(atomic_load_explicit(&bucket->tags, memory_order_acquire), hash);
    if (matches == 0) {
        return nullptr;
    }
    const _Atomic uint64_t *slot = bucket->slots + kv_first_match(matches);
    struct kv_entry *entry = kv_slot_entry(atomic_load_explicit(slot, memory_order_acquire));
    /* The writer fills a slot before it sets the tag, and never clears a slot, so the entry is not
     * NULL. Telling the compiler so removes a NULL check from the inlined caller. */
    if (!entry) {
        unreachable();
    }
    /* Half of all values start in the cache line after the entry's header. Using the length of @key
     * gives the value's address without waiting for that header. */
    __builtin_prefetch(entry->data + key.count);
    return entry;
}

/** Return the same as kv_index_search, trying the first candidate without a function call. */
static inline struct kv_entry *kv_index_find(const struct kv_index *index,
                                             uint64_t hash,
                                             struct bytes key)
{
    struct kv_entry *entry =
        kv_is_short(key) ? kv_index_first_candidate(index, hash, key) : nullptr;
    bool is_found = entry && entry->key_bytes == key.count && kv_entry_short_key_equals(entry, key);
    return is_found ? entry : kv_index_search(index, hash, key);
}

/** Prefetch the home bucket of @hash. */
static inline void kv_index_prefetch(const struct kv_index *index, uint64_t hash)
{
    __builtin_prefetch(&kv_subtable_of(index, hash)[hash % KV_BUCKETS]);
}
