/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of a table's definition: its indexes and the partitioner.
 */
#ifndef PYRALOG_TABLE_H
#define PYRALOG_TABLE_H

#include <pyralog/base.h>

/* The type of field that a secondary index is built on. */
enum pyr_kv_index_kind {
    PYR_KV_INDEX_TEXT = 0,   /* A string in a JSON value. The first 1024 bytes are indexed. */
    PYR_KV_INDEX_NUMBER = 1, /* A number in a JSON value, compared as an exact decimal. */
    PYR_KV_INDEX_BYTES = 2,  /* A fixed byte range of the value. */
};

/* The definition of a secondary index. Values in which the field is missing or has another type are
 * not indexed. */
struct pyr_kv_index {
    const char *name;
    enum pyr_kv_index_kind kind;
    const char *field; /* JSON field, such as "city", or "address.city" for a nested one. */
    size_t first;      /* PYR_KV_INDEX_BYTES: offset of the indexed bytes within the value. */
    size_t bytes;      /* PYR_KV_INDEX_BYTES: number of indexed bytes, 1 to 1024. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[2];
};

/* How a table maps keys to partitions. Producers that write to the table must do the same. */
enum pyr_table_partitioner {
    /* Like PYR_TABLE_MURMUR2, but if a key contains a {tag}, only the tag is hashed. Keys with the
     * same tag therefore share a partition, and can be written atomically. */
    PYR_TABLE_TAGGED = 0,
    PYR_TABLE_MURMUR2 = 1, /* The murmur2 hash of the key, as in Kafka's Java producer. */
    PYR_TABLE_CRC32 = 2,   /* The CRC-32 of the key, as in librdkafka and kcat. */
};

#endif /* PYRALOG_TABLE_H */
