/* SPDX-License-Identifier: Apache-2.0 */
#include "base/varint.h"

#include "base/assert.h"

enum { GROUP_BITS = 7, GROUP_MASK = 0x7F, MORE_FOLLOWS = 0x80 };

size_t varint_put(uint8_t *data, int64_t value)
{
    uint64_t zigzag = ((uint64_t)value << 1) ^ (uint64_t)(value >> 63);
    size_t count = 0;
    for (; zigzag > GROUP_MASK; zigzag >>= GROUP_BITS) {
        data[count++] = (uint8_t)(zigzag | MORE_FOLLOWS);
    }
    data[count++] = (uint8_t)zigzag;

    ASSERT(count == varint_bytes(value)); /* VAR-1 */
    return count;
}

/* Decode a varint of at most @bytes_max bytes. If it has that full length, a final byte above
 * @last_max would overflow and is invalid. Return the bytes consumed, or 0 if invalid. */
static size_t get_zigzag(struct bytes data,
                         size_t bytes_max,
                         uint8_t last_max,
                         uint64_t *ret_zigzag)
{
    uint64_t zigzag = 0;
    size_t count_max = MIN(data.count, bytes_max); /* VAR-2 */
    size_t index = 0;
    while (index < count_max && data.data[index] >= MORE_FOLLOWS) {
        zigzag |= (uint64_t)(data.data[index] & GROUP_MASK) << (GROUP_BITS * index);
        index++;
    }
    if (index == count_max || (index + 1 == bytes_max && data.data[index] > last_max)) {
        return 0;
    }
    *ret_zigzag = zigzag | (uint64_t)data.data[index] << (GROUP_BITS * index);
    return index + 1;
}

size_t varint_get64_slow(struct bytes data, int64_t *ret_value)
{
    /* Nine bytes carry 63 bits, so the tenth byte may hold only one bit. */
    uint64_t zigzag = 0;
    size_t count = get_zigzag(data, VARINT64_BYTES_MAX, 1, &zigzag);
    if (count > 0) {
        *ret_value = (int64_t)((zigzag >> 1) ^ (UINT64_C(0) - (zigzag & 1U)));
    }
    return count;
}

size_t varint_get32_slow(struct bytes data, int32_t *ret_value)
{
    /* Four bytes carry 28 bits, so the fifth byte may hold only four bits. */
    uint64_t zigzag = 0;
    size_t count = get_zigzag(data, VARINT32_BYTES_MAX, 0x0F, &zigzag);
    if (count > 0) {
        uint32_t narrow = (uint32_t)zigzag;
        *ret_value = (int32_t)((narrow >> 1) ^ (0U - (narrow & 1U)));
    }
    return count;
}
