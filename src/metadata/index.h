/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Secondary indexes over the metadata records.
 *
 * All indexes share one ordered map, and the first byte of a key selects the index. Each entry
 * derives from a single record, so entries can be added and removed with their records in any
 * order. The exception is index g, which counts the partitions of each copyset (a set of nodes that
 * together hold all replicas of a partition).
 *
 *     prefix  rest of the key               value            purpose
 *     n       name                          topic id         active topics by name
 *     d       name, 0, restorable, time, id -                deleted and purged topics by name
 *     w       state, time, topic id         -                deleted and purged topics by age
 *     h       node, topic id, partition     -                partitions hosted by a node
 *     g       count, nodes ascending        partition count  copysets
 *     r       time, request id              -                requests by age
 *
 * Threads: only the thread that owns the in-memory metadata.   Memory: allocated by the map.
 */
#pragma once

#include "kv/skiplist.h"
#include "metadata/records.h"

enum index_prefix {
    INDEX_NAME = 'n',
    INDEX_DELETED = 'd',
    INDEX_INACTIVE = 'w',
    INDEX_HOSTED = 'h',
    INDEX_COPYSET = 'g',
    INDEX_REQUEST = 'r',
};

/* The longest key: a prefix, a name with its NUL, a flag, a time and an id. */
#define INDEX_KEY_BYTES_MAX (1 + TOPIC_NAME_BYTES_MAX + 1 + 1 + 8 + TOPIC_ID_BYTES)

/* A key under construction. */
struct index_key {
    size_t count;
    uint8_t data[INDEX_KEY_BYTES_MAX];
};

/** Start a key with the prefix @prefix. */
struct index_key index_key(enum index_prefix prefix);

/** Append @count bytes of @data to @key. */
void index_key_add(struct index_key *key, const void *data, size_t count);

/** Append @value to @key as a big-endian number of @count bytes (1, 2, 4 or 8). */
void index_key_add_number(struct index_key *key, uint64_t value, size_t count);

/** Return the bytes of @key. The result points into @key. */
struct bytes index_key_bytes(const struct index_key *key);

/** Return the key of the active topic @name. */
struct index_key index_name_key(const char *name);

/** Return the key that orders @request by its age. */
struct index_key index_request_key(const struct cluster_request *request);

/** Add the index entries for @record to @index. Fails like kv_map_put. */
enum pyr_err index_put(struct kv_map *index,
                       const struct metadata_record *record,
                       struct pyr_error *reterr);

/** Remove the index entries for @record from @index. */
void index_delete(struct kv_map *index, const struct metadata_record *record);
