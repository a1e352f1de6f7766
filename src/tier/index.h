/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index format and the object keys of tiered storage.
 *
 * The uploaded part of a partition is a tree: manifest -> pages -> object indexes -> blocks of
 * batches. The first three have the same format, a list of entries that each summarize a child and
 * hold its checksum. One descent therefore finds an offset, a timestamp or a leader epoch.
 *
 * All functions are pure, and treat encoded input as untrusted. See docs/reference/formats/tier.md.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/log_id.h"
#include "record/tier_mark.h"

#define TIER_OWNER_KEY "owner/%08x"

enum {
    TIER_BLOCK = 0,  /* The level of a block's entry. */
    TIER_OBJECT = 1, /* The level of an object's entry. Higher levels are pages. */
    TIER_FANOUT = 64,
    TIER_MANIFEST_BYTES_MAX = 65536,
    TIER_ABORTED_BYTES = 32, /* An aborted transaction in the tail of an object's index. */
};

struct tier_entry {
    uint32_t level;
    struct tier_stamp stamp; /* With `key_end`, this gives the key. A block has its object's key. */
    int64_t key_end;
    uint32_t position, bytes; /* The range to read: a block's batches, or the child index. */
    uint32_t crc;             /* Of a block, or of a child index without its last four bytes. */
    int64_t first, end;       /* Record offsets. Entries are contiguous, and none is empty. */
    int64_t internal_count;   /* Raw offset minus record offset at the start of a block. */
    int64_t timestamp_max;    /* Internal batches do not count. */
    int64_t clock_ms;         /* Retention counts from this time. It never decreases. */
    int64_t bytes_end;        /* The size of all batches ever uploaded, up to `end`. */
    int32_t epoch_before;     /* Of the record before `first`, or -1. */
    int32_t epoch;            /* Of the last record. A block has only one epoch. */
};

struct tier_index {
    struct log_id log;
    struct tier_stamp stamp;
    uint32_t phase, count;
    int64_t start, end;
    struct bytes entries;
    struct bytes tail; /* A manifest's topic settings, or an object's aborted transactions. */
};

enum tier_field { TIER_BY_OFFSET, TIER_BY_TIME, TIER_BY_EPOCH, TIER_BY_CLOCK, TIER_BY_BYTES };

/* Selects the first entry of `level` that ends after the offset `from`, and whose `field` exceeds
 * `above`. TIER_BY_OFFSET ignores `above`. */
struct tier_query {
    enum tier_field field;
    int64_t from, above;
    uint32_t level;
};

enum tier_key_kind { TIER_KEY_OTHER, TIER_KEY_MANIFEST, TIER_KEY_DATA };

/* The parts of a key. With TIER_KEY_OTHER, they are all zero. */
struct tier_key {
    enum tier_key_kind kind;
    struct log_id log;
    struct tier_stamp stamp;
    int64_t end; /* With TIER_KEY_DATA: where the records of the object or page end. */
};

/** Return the encoded size of an index with @count entries. */
size_t tier_index_bytes(uint32_t count, size_t tail_bytes);

/** Write @index, with @entries in place of index->entries, to the start of @out. */
void tier_index_encode(const struct tier_index *index,
                       const struct tier_entry *entries,
                       struct bytes_mut out);

/** Verify that @data is exactly one index of @log. *@ret_index points into @data. Fails with
 * PYR_ERR_CORRUPT, or with PYR_ERR_VERSION if the format is newer. */
enum pyr_err tier_index_decode(struct bytes data,
                               const struct log_id *log,
                               struct tier_index *ret_index);

/** Return the entry @number of a decoded @index. */
struct tier_entry tier_index_entry(const struct tier_index *index, uint32_t number);

/** Find the first entry of @index that matches @query, whatever its level. */
bool tier_index_find(const struct tier_index *index,
                     struct tier_query query,
                     struct tier_entry *ret_entry);

/** Return whether the decoded @index is the one that @parent describes. */
bool tier_index_is_child(const struct tier_index *index, const struct tier_entry *parent);

/** Return whether @data consists of whole batches within the offsets of @block. This does not
 * verify checksums. */
bool tier_block_is_valid(struct bytes data, const struct tier_entry *block);

/** Return the parent of @entries, whose index is @encoded at @position of the key with @stamp. */
struct tier_entry tier_entry_parent(const struct tier_entry *entries,
                                    uint32_t count,
                                    struct tier_stamp stamp,
                                    uint32_t position,
                                    struct bytes encoded);

/** Write the prefix of the manifests (@kind 'm') or the data ('d') of @log, or of its whole topic
 * (0). It ends in a slash. Like all keys, @ret_key has OBJECT_KEY_BYTES. */
void tier_key_prefix(char *ret_key, const struct log_id *log, char kind);

/** Write the key of a manifest. */
void tier_key_manifest(char *ret_key, const struct log_id *log, struct tier_stamp stamp);

/** Write the key of an object or page whose records end at the offset @end. */
void tier_key_data(char *ret_key, const struct log_id *log, int64_t end, struct tier_stamp stamp);

/** Parse @key, which may be any text. */
struct tier_key tier_key_parse(const char *key);

/** Write the key which says that the owner with @generation is purging the topic of @log. */
void tier_deleted_key(char *ret_key, const struct log_id *log, uint32_t generation);

/** Return the generation that @key, which is below owner/, claims, or 0 if it is not a claim. */
uint32_t tier_owner_generation(const char *key);
