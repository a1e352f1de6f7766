/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The offset records that open transactions have written to one partition of `__offsets`, indexed
 * by key and by producer. Only a producer's latest record for a key is kept. No key may be a prefix
 * of another.
 */
#pragma once

#include "kv/skiplist.h"

enum { PENDING_KEY_BYTES_MAX = 288 };

struct pending_offsets {
    struct kv_map by_key; /* key, producer id -> value */
    /* producer id, key -> nothing; the version is the record's owner. The version of the entry that
     * has only a producer id is the number of that producer's records. */
    struct kv_map by_producer;
};

/* The key and the value of a returned record are valid until it is removed. */
struct pending_offset {
    int64_t producer_id;
    int64_t position; /* The record's offset in `__offsets`. */
    struct bytes key;
    struct bytes value;
    uint64_t owner;
};

/** Return the memory that a record takes at most. */
size_t pending_offset_bytes(size_t key_bytes, size_t value_bytes);

/** Add @record, which must be new. After PYR_ERR_NO_MEMORY, it is missing from `by_key`, and the
 * caller must clear both maps. */
enum pyr_err pending_offsets_put(struct pending_offsets *pending,
                                 const struct pending_offset *record,
                                 struct pyr_error *reterr);

/** Remove @record, which must exist. */
void pending_offsets_remove(struct pending_offsets *pending, const struct pending_offset *record);

/** Advance @record to the next one by key and producer, and return whether its key starts with
 * @prefix. To start, set the key to @prefix and the producer id to -1. */
bool pending_offsets_next(const struct pending_offsets *pending,
                          struct bytes prefix,
                          struct pending_offset *record);

/** Look up the record with the key and the producer id of @record, and fill in the rest. */
bool pending_offsets_find(const struct pending_offsets *pending, struct pending_offset *record);

/** Find a record of @producer_id, and return whether there is one. */
bool pending_offsets_first(const struct pending_offsets *pending,
                           int64_t producer_id,
                           struct pending_offset *ret_record);

/** Return the number of records of @producer_id. */
int64_t pending_offsets_count(const struct pending_offsets *pending, int64_t producer_id);
