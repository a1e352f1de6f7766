/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The snappy codec. It decompresses both formats that Kafka clients produce:
 *
 *   librdkafka  one raw block
 *   Java        82 'S' 'N' 'A' 'P' 'P' 'Y' 00 | version 4 | compatible 4 | (bytes 4 | raw block)*
 *
 * The formats cannot be confused, because a raw block that started with the Java magic would be
 * invalid: it would copy from output that does not exist yet. Each block declares its uncompressed
 * size, which is checked against the output buffer before anything is written. libsnappy allocates
 * memory only to compress.
 */
#include <snappy-c.h>

#include "base/assert.h"
#include "base/endian.h"
#include "record/codec_table.h"

static const uint8_t java_magic[] = {0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0};

enum {
    JAVA_HEADER_BYTES = 16,
    JAVA_PREFIX_BYTES = 4,
    JAVA_BLOCK_BYTES = 32 * 1024, /* The Java client's block size. */
};

/* An iterator over the raw blocks of the input. */
struct blocks {
    struct bytes rest;
    bool is_java;
};

static struct blocks blocks_of(struct bytes compressed)
{
    struct blocks blocks = {.rest = compressed};
    if (compressed.count >= JAVA_HEADER_BYTES &&
        memcmp(compressed.data, java_magic, sizeof java_magic) == 0) {
        blocks.is_java = true;
        blocks.rest = bytes_after(compressed, JAVA_HEADER_BYTES);
    }
    return blocks;
}

/* Return the next raw block and its declared uncompressed size. */
static enum pyr_err blocks_next(struct blocks *blocks,
                                struct bytes *ret_block,
                                size_t *ret_uncompressed_bytes,
                                struct pyr_error *reterr)
{
    ASSERT(blocks->rest.count > 0);
    struct bytes block = blocks->rest;
    if (blocks->is_java) {
        if (block.count < JAVA_PREFIX_BYTES) {
            return err_set(reterr, PYR_ERR_CORRUPT, "data is truncated between blocks");
        }
        size_t count = get_be32(block.data);
        if (count > block.count - JAVA_PREFIX_BYTES) {
            return err_set(reterr, PYR_ERR_CORRUPT, "block extends past the end of the input");
        }
        block = (struct bytes){.data = block.data + JAVA_PREFIX_BYTES, .count = count};
    }
    size_t uncompressed_bytes = 0;
    if (snappy_uncompressed_length((const char *)block.data, block.count, &uncompressed_bytes) !=
        SNAPPY_OK) {
        return err_set(reterr, PYR_ERR_CORRUPT, "block has no valid size prefix");
    }
    blocks->rest =
        bytes_after(blocks->rest, (size_t)(block.data + block.count - blocks->rest.data));
    *ret_block = block;
    *ret_uncompressed_bytes = uncompressed_bytes;
    return PYR_OK;
}

static enum pyr_err snappy_bytes_max(struct bytes compressed,
                                     uint64_t *ret_bytes,
                                     bool *ret_is_exact,
                                     struct pyr_error *reterr)
{
    struct blocks blocks = blocks_of(compressed);
    uint64_t bytes = 0;
    if (compressed.count == 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "input is empty");
    }
    /* Terminates because each iteration consumes at least one input byte. */
    while (blocks.rest.count > 0) {
        struct bytes block = {.data = nullptr};
        size_t uncompressed_bytes = 0;
        TRY(blocks_next(&blocks, &block, &uncompressed_bytes, reterr));
        bytes += uncompressed_bytes;
    }
    *ret_bytes = bytes;
    *ret_is_exact = true;
    return PYR_OK;
}

static enum pyr_err snappy_decompress(struct bytes compressed,
                                      struct bytes_mut,
                                      struct bytes_mut out,
                                      size_t *ret_bytes,
                                      struct pyr_error *reterr)
{
    ASSERT(out.data);
    if (compressed.count == 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "input is empty");
    }
    struct blocks blocks = blocks_of(compressed);
    size_t used = 0;
    while (blocks.rest.count > 0) {
        struct bytes block = {.data = nullptr};
        size_t bytes = 0;
        TRY(blocks_next(&blocks, &block, &bytes, reterr));
        if (bytes > out.count - used) {
            return err_set(reterr, PYR_ERR_TOO_LARGE, "declared size exceeds %zu bytes", out.count);
        }
        if (snappy_uncompress((const char *)block.data, block.count, (char *)out.data + used,
                              &bytes) != SNAPPY_OK) {
            return err_set(reterr, PYR_ERR_CORRUPT, "block is corrupt");
        }
        used += bytes;
        ASSERT(used <= out.count); /* REC-6 */
    }
    *ret_bytes = used;
    return PYR_OK;
}

static size_t snappy_encode_workspace_bytes(void)
{
    return snappy_max_compressed_length(JAVA_BLOCK_BYTES);
}

/* Compress @records in the snappy-java stream format. Each block passes through @workspace, because
 * libsnappy requires an output buffer of the worst-case size. */
static size_t java_compress(struct bytes records, struct bytes_mut workspace, struct bytes_mut out)
{
    if (out.count < JAVA_HEADER_BYTES) {
        return 0;
    }
    memcpy(out.data, java_magic, sizeof java_magic);
    put_be32(out.data + sizeof java_magic, 1);
    put_be32(out.data + sizeof java_magic + sizeof(uint32_t), 1);
    size_t used = JAVA_HEADER_BYTES;
    for (size_t at = 0; at < records.count; at += JAVA_BLOCK_BYTES) {
        size_t count = MIN(records.count - at, JAVA_BLOCK_BYTES);
        size_t bytes = workspace.count;
        if (snappy_compress((const char *)records.data + at, count, (char *)workspace.data,
                            &bytes) != SNAPPY_OK ||
            JAVA_PREFIX_BYTES + bytes > out.count - used) {
            return 0;
        }
        put_be32(out.data + used, (uint32_t)bytes);
        memcpy(out.data + used + JAVA_PREFIX_BYTES, workspace.data, bytes);
        used += JAVA_PREFIX_BYTES + bytes;
    }
    return used;
}

const struct codec_ops codec_ops_snappy = {
    .bytes_max = snappy_bytes_max,
    .decompress = snappy_decompress,
    .encode_workspace_bytes = snappy_encode_workspace_bytes,
    .compress = java_compress,
};
