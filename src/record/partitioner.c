/* SPDX-License-Identifier: Apache-2.0 */
/*
 * References: A. Appleby's MurmurHash2; org.apache.kafka.common.utils.Utils.murmur2.
 */
#include "record/partitioner.h"

#include <zlib.h>

#include "base/assert.h"
#include "base/endian.h"

#define MURMUR_SEED   UINT32_C(0x9747b28c)
#define MURMUR_FACTOR UINT32_C(0x5bd1e995)

enum { WORD_BYTES = 4, WORD_SHIFT = 24, END_SHIFT_FIRST = 13, END_SHIFT_SECOND = 15 };

const char *const partitioner_names[PARTITIONER_COUNT] = {"tagged", "murmur2", "crc32"};

uint32_t partitioner_murmur2(struct bytes key)
{
    ASSERT(key.data || key.count == 0);
    ASSERT(key.count <= INT32_MAX);

    uint32_t hash = MURMUR_SEED ^ (uint32_t)key.count;
    const uint8_t *at = key.data;
    size_t rest = key.count;
    for (; rest >= WORD_BYTES; rest -= WORD_BYTES, at += WORD_BYTES) {
        uint32_t word = get_le32(at) * MURMUR_FACTOR;
        word = (word ^ word >> WORD_SHIFT) * MURMUR_FACTOR;
        hash = hash * MURMUR_FACTOR ^ word;
    }
    if (rest > 0) {
        /* Load the remaining bytes in little-endian order. */
        uint32_t tail = 0;
        for (size_t index = rest; index > 0; index--) {
            tail = tail << 8 | at[index - 1];
        }
        hash = (hash ^ tail) * MURMUR_FACTOR;
    }
    hash = (hash ^ hash >> END_SHIFT_FIRST) * MURMUR_FACTOR;
    return hash ^ hash >> END_SHIFT_SECOND;
}

int32_t partitioner_partition(struct bytes key, int32_t partition_count)
{
    ASSERT(partition_count >= 1);

    return (int32_t)(partitioner_murmur2(key) & INT32_MAX) % partition_count;
}

struct bytes partitioner_tag(struct bytes key)
{
    const uint8_t *open = key.count > 0 ? memchr(key.data, '{', key.count) : nullptr;
    const uint8_t *close =
        open ? memchr(open, '}', key.count - (size_t)(open - key.data)) : nullptr;
    return close && close > open + 1 ? (struct bytes){open + 1, (size_t)(close - open - 1)} : key;
}

int32_t partitioner_table_partition(enum table_partitioner partitioner,
                                    struct bytes key,
                                    int32_t partition_count)
{
    if (partitioner == PARTITIONER_CRC32) {
        return (int32_t)(crc32_z(0, key.data, key.count) % (uint32_t)partition_count);
    }
    return partitioner_partition(partitioner == PARTITIONER_TAGGED ? partitioner_tag(key) : key,
                                 partition_count);
}
