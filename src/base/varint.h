/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Zigzag-encoded variable-length integers (LEB128), as in Kafka records.
 *
 * One- and two-byte values are decoded inline. Truncated or overflowing input is rejected.
 * Non-minimal encodings (80 00 for 0) are accepted, as in Kafka, but never written.
 *
 * Invariants:
 *   VAR-1  Decoding an encoded value returns that value and consumes exactly the bytes written.
 *   VAR-2  Decoding never reads past the end of its input.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

/* Maximum encoded sizes, at seven bits per byte. */
#define VARINT32_BYTES_MAX 5
#define VARINT64_BYTES_MAX 10

/** Return how many bytes varint_put() writes for @value. */
static inline size_t varint_bytes(int64_t value)
{
    uint64_t zigzag = ((uint64_t)value << 1) ^ (uint64_t)(value >> 63);
    unsigned bits = 64U - (unsigned)__builtin_clzll(zigzag | 1U);
    return (bits + 6U) / 7U;
}

/** Encode @value into @data, which must hold varint_bytes(@value) bytes. Returns the bytes
 * written. */
size_t varint_put(uint8_t *data, int64_t value);

/** Decode a value of any length; the slow path of varint_get64(). */
size_t varint_get64_slow(struct bytes data, int64_t *ret_value);

/** Decode a value of any length; the slow path of varint_get32(). */
size_t varint_get32_slow(struct bytes data, int32_t *ret_value);

/** Decode a 64-bit value from @data. Returns the bytes consumed, or 0, leaving @ret_value
 * unchanged, if the input is truncated or overflows. */
static inline size_t varint_get64(struct bytes data, int64_t *ret_value)
{
    if (data.count >= 1 && data.data[0] < 0x80) {
        uint32_t zigzag = data.data[0];
        *ret_value = (int32_t)((zigzag >> 1) ^ (0U - (zigzag & 1U)));
        return 1;
    }
    if (data.count >= 2 && data.data[1] < 0x80) {
        uint32_t zigzag = (data.data[0] & 0x7FU) | ((uint32_t)data.data[1] << 7);
        *ret_value = (int32_t)((zigzag >> 1) ^ (0U - (zigzag & 1U)));
        return 2;
    }
    return varint_get64_slow(data, ret_value);
}

/** Decode a 32-bit value, like varint_get64(). */
static inline size_t varint_get32(struct bytes data, int32_t *ret_value)
{
    if (data.count >= 1 && data.data[0] < 0x80) {
        uint32_t zigzag = data.data[0];
        *ret_value = (int32_t)((zigzag >> 1) ^ (0U - (zigzag & 1U)));
        return 1;
    }
    if (data.count >= 2 && data.data[1] < 0x80) {
        uint32_t zigzag = (data.data[0] & 0x7FU) | ((uint32_t)data.data[1] << 7);
        *ret_value = (int32_t)((zigzag >> 1) ^ (0U - (zigzag & 1U)));
        return 2;
    }
    return varint_get32_slow(data, ret_value);
}
