/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kv/entry - one version of one key, as it lies in memory.
 *
 *     | version | value_bytes | key_bytes, flags | key | value | uses | ... | older | end |
 *       8         4             4                                1      8-aligned, each if it has
 * one
 *
 * An entry never changes but in two fields, once each: it gets its version when the log has given
 * it an offset, and loses what is older when nobody can ask for that any more. So who has found one
 * can read it without a lock for as long as it is held (kv/reclaim). In a cache, readers also count
 * there how often they have asked for it.
 *
 * What a search compares is in front and close together, so that it mostly lies in one line of the
 * processor's cache, with the value's beginning behind it. What most entries do not have, or nobody
 * asks for, comes last.
 */
#ifndef KV_ENTRY_H
#define KV_ENTRY_H

#include <stdatomic.h>

#include "base/assert.h"
#include "base/bytes.h"

/* The version of an entry that is in no log yet: above all that a reader may see. */
#define KV_VERSION_NONE INT64_MAX

#define KV_KEY_BYTES_MASK UINT32_C(0xffffff)

struct kv_entry {
    _Atomic int64_t version; /* The offset of the record that wrote it. */
    uint32_t value_bytes;
    uint32_t key_bytes  : 24;
    uint32_t is_deleted : 1; /* It says that the key is gone. */
    uint32_t has_older  : 1; /* Its key had an entry when it came. */
    uint32_t has_end    : 1; /* It is over at some time. */
    uint32_t has_uses   : 1; /* It is in a cache. */
    uint8_t data[];
};

ASSERT_STATIC(sizeof(struct kv_entry) == 16, "what an entry takes beside key and value");

/** Return the key of @entry, where it lies. */
static inline struct bytes kv_entry_key(const struct kv_entry *entry)
{
    return (struct bytes){.data = entry->data, .count = entry->key_bytes};
}

/** Return the value of @entry, where it lies. */
static inline struct bytes kv_entry_value(const struct kv_entry *entry)
{
    return (struct bytes){.data = entry->data + entry->key_bytes, .count = entry->value_bytes};
}

/** Return where in its data @entry has what comes behind key, value and uses. */
static inline size_t kv_entry_tail(const struct kv_entry *entry)
{
    size_t bytes = (size_t)entry->key_bytes + entry->value_bytes + entry->has_uses;
    return (size_t)align_up(bytes, sizeof(uint64_t));
}

/** Return how many bytes @entry has, all told. */
static inline size_t kv_entry_bytes(const struct kv_entry *entry)
{
    return sizeof *entry + kv_entry_tail(entry) + (entry->has_older ? sizeof(void *) : 0) +
           (entry->has_end ? sizeof(int64_t) : 0);
}

/** Return where readers count how often they have asked for @entry, which is in a cache. */
static inline _Atomic(uint8_t) *kv_entry_uses(const struct kv_entry *entry)
{
    ASSERT(entry->has_uses);
    uint8_t *data = bytes_unconst(entry->data);
    return (void *)(data + entry->key_bytes + entry->value_bytes);
}

/** Return where the version before @entry stands, or NULL if there was none. */
static inline _Atomic(struct kv_entry *) *kv_entry_older(struct kv_entry *entry)
{
    size_t at = kv_entry_tail(entry);
    return entry->has_older ? (void *)(entry->data + at) : NULL;
}

/** Return the time at which @entry ends, in milliseconds of the wall clock; it has one. */
static inline int64_t kv_entry_end_ms(const struct kv_entry *entry)
{
    ASSERT(entry->has_end);
    size_t at = kv_entry_tail(entry);
    int64_t end_ms = 0;
    memcpy(&end_ms, entry->data + at + (entry->has_older ? sizeof(void *) : 0), sizeof end_ms);
    return end_ms;
}

/** Return the version before @entry, or NULL if there is none, or none any more. */
static inline struct kv_entry *kv_entry_before(const struct kv_entry *entry)
{
    _Atomic(struct kv_entry *) *older = kv_entry_older(bytes_unconst(entry));
    return older ? atomic_load_explicit(older, memory_order_acquire) : NULL;
}

/** Return the version of @entry, or KV_VERSION_NONE. */
static inline int64_t kv_entry_version(const struct kv_entry *entry)
{
    return atomic_load_explicit(&entry->version, memory_order_acquire);
}

/** Return the 8 bytes at @data as a number, in the machine's order. */
static inline uint64_t kv_load64(const uint8_t *data)
{
    uint64_t word = 0;
    memcpy(&word, data, sizeof word);
    return word;
}

/** Return whether @key has 8 to 16 bytes, as most keys: two words, which may overlap. */
static inline bool kv_is_short(struct bytes key)
{
    return key.count - sizeof(uint64_t) <= sizeof(uint64_t);
}

/** Return whether @entry is of @key, which is short. */
static inline bool kv_entry_is_short(const struct kv_entry *entry, struct bytes key)
{
    size_t last = key.count - sizeof(uint64_t);
    return entry->key_bytes == key.count &&
           ((kv_load64(entry->data) ^ kv_load64(key.data)) |
            (kv_load64(entry->data + last) ^ kv_load64(key.data + last))) == 0;
}

/** Return whether @entry is of @key. */
static inline bool kv_entry_is(const struct kv_entry *entry, struct bytes key)
{
    return entry->key_bytes == key.count &&
           (key.count == 0 || memcmp(entry->data, key.data, key.count) == 0);
}

/** Return below 0, 0 or above 0 as key @left stands before, at or behind @right: by their bytes,
 * the shorter of two that are alike first. */
static inline int kv_compare(struct bytes left, struct bytes right)
{
    size_t shared = left.count < right.count ? left.count : right.count;
    int order = shared == 0 ? 0 : memcmp(left.data, right.data, shared);
    return order != 0 ? order : (left.count > right.count) - (left.count < right.count);
}

#endif /* KV_ENTRY_H */
