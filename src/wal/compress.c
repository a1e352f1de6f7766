/* SPDX-License-Identifier: Apache-2.0 */
#include "wal/compress.h"

#include <lz4.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/limits.h"

enum {
    PREFIX_BYTES = 4,
    /* A smaller batch rarely saves a block, and repeats too little of itself. */
    COMPRESSED_BYTES_MIN = 512,
    /* A large batch is compressed only if this much of its start shrinks. That makes random and
     * already compressed records nearly free. */
    SAMPLE_BYTES = 2048,
    SAVED_SHARE_MIN = 8, /* Compression must save at least 1/SAVED_SHARE_MIN. */
};

/* Return the size of @data as an LZ4 block at @out, or 0 if too little would be saved. */
static size_t compress_block(struct bytes data, uint8_t *out)
{
    size_t bytes_max = data.count - data.count / SAVED_SHARE_MIN;

    return (size_t)LZ4_compress_default((const char *)data.data, (char *)out, (int)data.count,
                                        (int)bytes_max);
}

size_t wal_compress(struct bytes batch, struct bytes_mut out)
{
    ASSERT(out.count >= batch.count);

    if (batch.count < COMPRESSED_BYTES_MIN || batch.count > BATCH_BYTES_MAX) {
        return 0;
    }
    bool is_large = batch.count > 2 * (size_t)SAMPLE_BYTES;
    if (is_large && compress_block((struct bytes){batch.data, SAMPLE_BYTES}, out.data) == 0) {
        return 0;
    }
    size_t block_bytes = compress_block(batch, out.data + PREFIX_BYTES);
    put_le32(out.data, (uint32_t)batch.count);
    return block_bytes > 0 ? PREFIX_BYTES + block_bytes : 0;
}

size_t wal_expanded_bytes(struct bytes payload)
{
    size_t bytes = payload.count > PREFIX_BYTES ? get_le32(payload.data) : 0;

    return bytes > payload.count && bytes <= BATCH_BYTES_MAX ? bytes : 0;
}

bool wal_expand(struct bytes payload, struct bytes_mut out)
{
    ASSERT(out.count > 0 && out.count == wal_expanded_bytes(payload));

    const struct bytes block = bytes_after(payload, PREFIX_BYTES);
    int bytes = LZ4_decompress_safe((const char *)block.data, (char *)out.data, (int)block.count,
                                    (int)out.count);
    return bytes == (int)out.count;
}
