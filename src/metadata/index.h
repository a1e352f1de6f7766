/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/index - the rows that let a question about the metadata be answered by looking at a
 * range.
 *
 * Part of the path:  meta: a fact is set or taken back -> [index] -> meta's answers
 *
 * One map for all, told apart by the first byte of the key. A row follows from one fact alone (but
 * for groups, which count), so that it is made and unmade with it, in any order.
 *
 *   letter  key behind it                       value
 *   n       name                                topic id: the one that is alive
 *   d       name, 0, since, topic id            -    deleted topics, to be found by name
 *   w       state, since, topic id              -    deleted and gone ones, by time
 *   h       node, topic id, number              -    what a node holds, or did and may be needed
 *   g       how many, nodes ascending           how many partitions they hold together
 *   r       time, request id                    -    requests, the oldest first
 *
 * Threads: the fold's owner.   Memory: the map's.
 */
#ifndef METADATA_INDEX_H
#define METADATA_INDEX_H

#include "kv/skiplist.h"
#include "metadata/records.h"

enum index_letter {
    INDEX_NAME = 'n',
    INDEX_DELETED = 'd',
    INDEX_WAITING = 'w',
    INDEX_HELD = 'h',
    INDEX_GROUP = 'g',
    INDEX_REQUEST = 'r',
};

/* The letter, a name with its zero, a time, an id. */
#define INDEX_KEY_BYTES_MAX (1 + TOPIC_NAME_BYTES_MAX + 1 + 8 + TOPIC_ID_BYTES)

/* A key being made. */
struct index_key {
    size_t count;
    uint8_t data[INDEX_KEY_BYTES_MAX];
};

/** Begin a key of @letter. */
struct index_key index_key(enum index_letter letter);

/** Put @count bytes of @data behind @key. */
void index_key_add(struct index_key *key, const void *data, size_t count);

/** Put @value behind @key, in @count bytes, big-endian: 1, 2, 4 or 8. */
void index_key_add_number(struct index_key *key, uint64_t value, size_t count);

/** Return the bytes of @key. Borrows. */
struct bytes index_key_bytes(const struct index_key *key);

/** Return the key under which those who hold @partition are counted. */
struct index_key index_group_key(const struct cluster_partition *partition);

/** Put the rows of @fact into @index. Errors as kv_map_put. */
MUST_CHECK enum pyr_err index_put(struct kv_map *index,
                                  const struct cluster_fact *fact,
                                  struct pyr_error *reterr);

/** Take the rows of @fact out of @index. */
void index_delete(struct kv_map *index, const struct cluster_fact *fact);

#endif /* METADATA_INDEX_H */
