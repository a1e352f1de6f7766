/* SPDX-License-Identifier: Apache-2.0 */
/*
 * In-memory layout of one version of one key.
 *
 *   | version | value_bytes | key_bytes, flags | key | value | uses | pad | older | expiry | offset
 *     8         4             4                                1            8       8        8
 *
 * `uses`, `older`, `expiry` and `offset` are present only if their flag is set.
 *
 * An entry is immutable except for two fields, each written once: the version is set when the log
 * assigns an offset, and the link to the older version is cleared when no reader can need it. A
 * reader therefore needs no lock, and epoch-based reclamation (kv/reclaim.h) keeps the entry from
 * being freed while in use. If the table is a cache, readers also increment `uses`, an access
 * counter that guides eviction.
 *
 * The fields that a lookup compares come first, so that they usually share a cache line with the
 * start of the value. Optional fields come last.
 */
#pragma once

#include <stdatomic.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/endian.h"

/* The version (log offset) of an entry whose record is not appended yet. It is above every version
 * that readers can see. */
#define KV_VERSION_NONE INT64_MAX

#define KV_KEY_BYTES_MASK UINT32_C(0xffffff)

/* A medium key is hashed and compared inline, in steps of two words. */
#define KV_KEY_STEP_BYTES       (2 * sizeof(uint64_t))
#define KV_MEDIUM_KEY_BYTES_MAX (4 * KV_KEY_STEP_BYTES)

struct kv_entry {
    _Atomic int64_t version; /* Offset of the record or commit marker that wrote this entry. */
    uint32_t value_bytes;

    union {
        uint32_t bits; /* All of the following bit fields. */

        struct {
            uint32_t key_bytes  : 24;
            uint32_t is_deleted : 1; /* The entry is a tombstone. */
            uint32_t has_older  : 1; /* Has a link to the key's previous version. */
            uint32_t has_expiry : 1; /* Has an expiry time. */
            uint32_t has_uses   : 1; /* Has an access counter for eviction (see kv/cache.c). */
            uint32_t is_on_disk : 1; /* Holds a summary in place of the value; see kv/values.h. */
            uint32_t has_offset : 1; /* Was written by a commit marker; see kv/pending.h. */
        };
    };

    uint8_t data[];
};

static_assert(sizeof(struct kv_entry) == 16, "the entry header must be 16 bytes");

/** Return a view of the key of @entry. */
static inline struct bytes kv_entry_key(const struct kv_entry *entry)
{
    return (struct bytes){.data = entry->data, .count = entry->key_bytes};
}

/** Return the size of the value of @entry, even if the value is on disk. */
static inline size_t kv_entry_value_bytes(const struct kv_entry *entry)
{
    return entry->is_on_disk ? get_le32(entry->data + entry->key_bytes) : entry->value_bytes;
}

/** Return a view of the value of @entry, or of its summary if the value is on disk. */
static inline struct bytes kv_entry_value(const struct kv_entry *entry)
{
    return (struct bytes){.data = entry->data + entry->key_bytes, .count = entry->value_bytes};
}

/** Return the position in `data` at which the optional fields of @entry start. They follow the key,
 * the value and, if the table is a cache, a one-byte access counter. */
static inline size_t kv_entry_tail(const struct kv_entry *entry)
{
    size_t bytes = (size_t)entry->key_bytes + entry->value_bytes + entry->has_uses;
    return (size_t)align_up(bytes, sizeof(uint64_t));
}

/** Return the total size of @entry. */
static inline size_t kv_entry_bytes(const struct kv_entry *entry)
{
    return sizeof *entry + kv_entry_tail(entry) + (entry->has_older ? sizeof(void *) : 0) +
           (entry->has_expiry ? sizeof(int64_t) : 0) + (entry->has_offset ? sizeof(int64_t) : 0);
}

/** Return whether @entry is in a page (kv/cache_pages.h) rather than in the table's pool. */
static inline bool kv_entry_is_paged(const struct kv_entry *entry)
{
    return entry->has_uses && !entry->is_on_disk;
}

/** Return the address of the use count of @entry, which guides eviction. Its table must be in cache
 * mode. */
static inline _Atomic(uint8_t) *kv_entry_uses(const struct kv_entry *entry)
{
    ASSERT(entry->has_uses);
    uint8_t *data = bytes_unconst(entry->data);
    return (void *)(data + entry->key_bytes + entry->value_bytes);
}

/** Return the address of the link to the previous version, or NULL if @entry has no such link. */
static inline _Atomic(struct kv_entry *) *kv_entry_older_link(struct kv_entry *entry)
{
    size_t at = kv_entry_tail(entry);
    return entry->has_older ? (void *)(entry->data + at) : nullptr;
}

/** Return the expiry time of @entry, on the expiry clock. The entry must have one. */
static inline int64_t kv_entry_expiry_ms(const struct kv_entry *entry)
{
    ASSERT(entry->has_expiry);
    size_t at = kv_entry_tail(entry);
    int64_t expiry_ms = 0;
    memcpy(&expiry_ms, entry->data + at + (entry->has_older ? sizeof(void *) : 0),
           sizeof expiry_ms);
    return expiry_ms;
}

/** Return the previous version of @entry, or NULL if there was none or it has been pruned. */
static inline struct kv_entry *kv_entry_previous(const struct kv_entry *entry)
{
    _Atomic(struct kv_entry *) *older = kv_entry_older_link(bytes_unconst(entry));
    return older ? atomic_load_explicit(older, memory_order_acquire) : nullptr;
}

/** Return the version (log offset) of @entry, or KV_VERSION_NONE if its record is not appended
 * yet. */
static inline int64_t kv_entry_version(const struct kv_entry *entry)
{
    return atomic_load_explicit(&entry->version, memory_order_acquire);
}

/** Return the 8 bytes at @data as an integer in host byte order. */
static inline uint64_t kv_load64(const uint8_t *data)
{
    uint64_t word = 0;
    memcpy(&word, data, sizeof word);
    return word;
}

/** Return the offset of the record that holds the value of @entry, which clients know as the key's
 * version. It is below kv_entry_version if the record is part of a Kafka transaction. */
static inline int64_t kv_entry_offset(const struct kv_entry *entry)
{
    if (!entry->has_offset) {
        return kv_entry_version(entry);
    }
    return (int64_t)kv_load64((const uint8_t *)entry + kv_entry_bytes(entry) - sizeof(int64_t));
}

/** Return whether @key is short: 8 to 16 bytes. A short key can be read with two 64-bit loads,
 * which may overlap. */
static inline bool kv_is_short(struct bytes key)
{
    return key.count - sizeof(uint64_t) <= sizeof(uint64_t);
}

/** Return whether the key of @entry, which is as long as the short @key, equals it. */
static inline bool kv_entry_short_key_equals(const struct kv_entry *entry, struct bytes key)
{
    size_t last = key.count - sizeof(uint64_t);
    return kv_load64(entry->data) == kv_load64(key.data) &&
           kv_load64(entry->data + last) == kv_load64(key.data + last);
}

/** Return whether @key is medium: 17 to 64 bytes. */
static inline bool kv_is_medium(struct bytes key)
{
    return key.count > KV_KEY_STEP_BYTES && key.count <= KV_MEDIUM_KEY_BYTES_MAX;
}

/** Return whether the key of @entry equals @key in the KV_KEY_STEP_BYTES from position @at on. */
static inline bool kv_entry_step_equals(const struct kv_entry *entry, struct bytes key, size_t at)
{
    return kv_load64(entry->data + at) == kv_load64(key.data + at) &&
           kv_load64(entry->data + at + sizeof(uint64_t)) ==
               kv_load64(key.data + at + sizeof(uint64_t));
}

/** Return whether the key of @entry, which is as long as the medium @key, equals it. */
static inline bool kv_entry_medium_key_equals(const struct kv_entry *entry, struct bytes key)
{
    if (!kv_entry_step_equals(entry, key, 0) ||
        !kv_entry_step_equals(entry, key, key.count - KV_KEY_STEP_BYTES)) {
        return false;
    }
    return key.count <= 2 * KV_KEY_STEP_BYTES ||
           (kv_entry_step_equals(entry, key, KV_KEY_STEP_BYTES) &&
            kv_entry_step_equals(entry, key, key.count - (2 * KV_KEY_STEP_BYTES)));
}

/** Return whether @entry has a key of @key_bytes, holds a value, and has no expiry time to
 * check and no access counter to update. One comparison tests all of this. */
static inline bool kv_entry_is_plain(const struct kv_entry *entry, size_t key_bytes)
{
    /* The order of bit fields depends on the CPU. The compiler reduces these to two constants. */
    static const struct kv_entry mask = {.key_bytes = KV_KEY_BYTES_MASK,
                                         .is_deleted = 1,
                                         .has_expiry = 1,
                                         .has_uses = 1,
                                         .is_on_disk = 1};
    static const struct kv_entry one = {.key_bytes = 1};
    return (entry->bits & mask.bits) == key_bytes * one.bits;
}

/** Return whether @entry has the key @key. */
static inline bool kv_entry_has_key(const struct kv_entry *entry, struct bytes key)
{
    return entry->key_bytes == key.count &&
           (key.count == 0 || memcmp(entry->data, key.data, key.count) == 0);
}

/** Compare two keys bytewise, like memcmp. A key sorts before any longer key that it is a prefix
 * of. */
static inline int kv_compare(struct bytes left, struct bytes right)
{
    size_t shared = left.count < right.count ? left.count : right.count;
    int order = shared == 0 ? 0 : memcmp(left.data, right.data, shared);
    return order != 0 ? order : (left.count > right.count) - (left.count < right.count);
}
