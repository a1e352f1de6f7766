/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Maps a record key to a partition, in the same way as Kafka's default partitioner.
 *
 * Clients in any language must agree on a key's partition, so this follows the Java client: murmur2
 * of the key, with the sign bit cleared, modulo the number of partitions. The producer distributes
 * records without a key itself.
 *
 * Invariants:
 *   REC-8  A key maps to the same partition as in Kafka's Java client.
 */
#pragma once
#include <stdint.h>

#include "base/bytes.h"

/** Return the 32-bit murmur2 hash of @key, with Kafka's seed. */
uint32_t partitioner_murmur2(struct bytes key);

/** Return the partition for @key. @partition_count must be at least 1. */
int32_t partitioner_partition(struct bytes key, int32_t partition_count);

/* How a table maps keys to partitions. Producers that write to the table must do the same. */
enum table_partitioner {
    /* Like PARTITIONER_MURMUR2, but if a key contains a {tag}, only the tag is hashed. Keys with
     * the same tag therefore share a partition, and can be written atomically. */
    PARTITIONER_TAGGED = 0,
    PARTITIONER_MURMUR2 = 1, /* The murmur2 hash of the key, as in Kafka's Java producer. */
    PARTITIONER_CRC32 = 2,   /* The CRC-32 of the key, as in librdkafka and kcat. */
};

/* The names of the table partitioners, indexed by enum table_partitioner. */
#define PARTITIONER_COUNT 3
extern const char *const partitioner_names[PARTITIONER_COUNT];

/** Return the name of the untrusted @partitioner, or "unknown". */
static inline const char *partitioner_name(uint32_t partitioner)
{
    return partitioner < PARTITIONER_COUNT ? partitioner_names[partitioner] : "unknown";
}

/** Return the tag of @key, or the whole key if it has none. */
struct bytes partitioner_tag(struct bytes key);

/** Return the partition for @key in a table that uses @partitioner. A key's tag is the text between
 * its first '{' and the next '}', if that is not empty, as in Redis Cluster. */
int32_t partitioner_table_partition(enum table_partitioner partitioner,
                                    struct bytes key,
                                    int32_t partition_count);
