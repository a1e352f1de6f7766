/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The LZ4 frame format, implemented on top of liblz4's block API.
 *
 * liblz4's frame API allocates on the heap. A frame is little more than a list of blocks, so this
 * file parses it directly and needs no memory besides the input and output.
 *
 *   FLG bit   7-6 version 01 | 5 independent | 4 block checksums | 3 content size |
 *             2 content checksum | 1 reserved 0 | 0 dictionary
 *   BD        bits 6-4: 4, 5, 6, 7 for blocks of up to 64 KiB, 256 KiB, 1 MiB, 4 MiB
 *
 * The decoder also accepts linked blocks, which Kafka's Java client rejects. Blocks are
 * decompressed contiguously, so the previous 64 KiB are always available.
 */
#include <lz4.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"
#include "record/codec_table.h"
#include "record/compress.h"

#define LZ4_MAGIC UINT32_C(0x184D2204)

/* Flag in a block's length prefix: the block is stored uncompressed. */
#define LZ4_STORED UINT32_C(0x80000000)

enum {
    FLG_VERSION_MASK = 0xc0,
    FLG_VERSION = 0x40,
    FLG_INDEPENDENT = 0x20,
    FLG_BLOCK_CHECKSUM = 0x10,
    FLG_CONTENT_BYTES = 0x08,
    FLG_CONTENT_CHECKSUM = 0x04,
    FLG_UNSUPPORTED_MASK = 0x03, /* The reserved bit and the dictionary bit are not supported. */

    BD_RESERVED_MASK = 0x8f,
    BD_SHIFT = 4,
    BD_MIN = 4, /* Block size code for 64 KiB; each higher code multiplies the size by four. */

    MAGIC_BYTES = 4,
    FLG_POSITION = 4,
    BD_POSITION = 5,
    CONTENT_POSITION = 6,
    HEADER_BYTES_MIN = 7,
    HEADER_BYTES_MAX = 15,
    BLOCK_PREFIX_BYTES = 4,
    CHECKSUM_BYTES = 4,
    WINDOW_BYTES = 64 * 1024,
    COMPRESS_BLOCK_BYTES = 64 * 1024,
    EXPANSION_MAX = 255, /* Maximum compression ratio of an LZ4 block. */
};

struct frame {
    struct bytes compressed;
    size_t position; /* Position of the next block in the input. */
    uint8_t flags;
    size_t block_bytes_max;
    uint64_t content_bytes; /* Valid only if FLG_CONTENT_BYTES is set. */
};

/* One block of a frame. */
struct block {
    struct bytes data;
    bool is_stored;
    bool is_end; /* This is the end mark, not a data block. */
};

static enum pyr_err corrupt(struct pyr_error *reterr, const char *reason)
{
    return err_set(reterr, PYR_ERR_CORRUPT, "%s", reason);
}

/* Return the header checksum byte for the frame descriptor @data. */
static uint8_t header_checksum(const uint8_t *data, size_t count)
{
    ASSERT(count >= HEADER_BYTES_MIN - MAGIC_BYTES - 1);
    ASSERT(count <= HEADER_BYTES_MAX - MAGIC_BYTES - 1);
    return (uint8_t)(checksum_xxh32((struct bytes){.data = data, .count = count}) >> 8);
}

static enum pyr_err frame_open(struct bytes compressed,
                               struct frame *ret_frame,
                               struct pyr_error *reterr)
{
    if (compressed.count < HEADER_BYTES_MIN || get_le32(compressed.data) != LZ4_MAGIC) {
        return corrupt(reterr, "not an LZ4 frame");
    }
    uint8_t flags = compressed.data[FLG_POSITION];
    uint8_t descriptor = compressed.data[BD_POSITION];
    if ((flags & FLG_VERSION_MASK) != FLG_VERSION || (flags & FLG_UNSUPPORTED_MASK) ||
        (descriptor & BD_RESERVED_MASK) || descriptor >> BD_SHIFT < BD_MIN) {
        return corrupt(reterr, "unsupported frame version or flags");
    }
    size_t header_bytes = flags & FLG_CONTENT_BYTES ? HEADER_BYTES_MAX : HEADER_BYTES_MIN;
    if (compressed.count < header_bytes) {
        return corrupt(reterr, "frame header is truncated");
    }
    const uint8_t *described = compressed.data + FLG_POSITION;
    size_t described_bytes = header_bytes - MAGIC_BYTES - 1;
    if (compressed.data[header_bytes - 1] != header_checksum(described, described_bytes)) {
        return corrupt(reterr, "frame header checksum mismatch");
    }
    ASSERT(header_bytes <= compressed.count);
    *ret_frame = (struct frame){
        .compressed = compressed,
        .position = header_bytes,
        .flags = flags,
        .block_bytes_max = (size_t)WINDOW_BYTES << 2 * ((descriptor >> BD_SHIFT) - BD_MIN),
        .content_bytes =
            flags & FLG_CONTENT_BYTES ? get_le64(compressed.data + CONTENT_POSITION) : 0,
    };
    return PYR_OK;
}

/* Parse the next block or the end mark. */
static enum pyr_err frame_next(struct frame *frame,
                               struct block *ret_block,
                               struct pyr_error *reterr)
{
    ASSERT(frame->position <= frame->compressed.count);

    size_t rest = frame->compressed.count - frame->position;
    if (rest < BLOCK_PREFIX_BYTES) {
        return corrupt(reterr, "frame is truncated between blocks");
    }
    const uint8_t *at = frame->compressed.data + frame->position;
    uint32_t prefix = get_le32(at);
    if (prefix == 0) {
        frame->position += BLOCK_PREFIX_BYTES;
        *ret_block = (struct block){.is_end = true};
        return PYR_OK;
    }
    size_t count = prefix & ~LZ4_STORED;
    size_t trailer = frame->flags & FLG_BLOCK_CHECKSUM ? CHECKSUM_BYTES : 0;
    if (count > frame->block_bytes_max || count + trailer > rest - BLOCK_PREFIX_BYTES) {
        return corrupt(reterr, "block exceeds the maximum block size or the end of the frame");
    }
    struct bytes data = {.data = at + BLOCK_PREFIX_BYTES, .count = count};
    if (trailer > 0 && get_le32(data.data + count) != checksum_xxh32(data)) {
        return corrupt(reterr, "block checksum mismatch");
    }
    frame->position += BLOCK_PREFIX_BYTES + count + trailer;
    ASSERT(frame->position <= frame->compressed.count);
    *ret_block = (struct block){.data = data, .is_stored = (prefix & LZ4_STORED) != 0};
    return PYR_OK;
}

/* Verify the optional content checksum and size, and that no bytes follow the frame. */
static enum pyr_err frame_close(const struct frame *frame,
                                struct bytes content,
                                struct pyr_error *reterr)
{
    ASSERT(frame->position <= frame->compressed.count);
    ASSERT(content.data);
    size_t rest = frame->compressed.count - frame->position;
    size_t trailer = frame->flags & FLG_CONTENT_CHECKSUM ? CHECKSUM_BYTES : 0;
    if (rest < trailer) {
        return corrupt(reterr, "content checksum is truncated");
    }
    if (rest > trailer) {
        return corrupt(reterr, "trailing bytes after the frame");
    }
    const uint8_t *check = frame->compressed.data + frame->position;
    if (trailer > 0 && get_le32(check) != checksum_xxh32(content)) {
        return corrupt(reterr, "content checksum mismatch");
    }
    if ((frame->flags & FLG_CONTENT_BYTES) && frame->content_bytes != content.count) {
        return corrupt(reterr, "content is shorter than declared");
    }
    return PYR_OK;
}

/* Decompress @block into @out at position @used. Returns the decompressed size, or -1 on error. */
static int block_decompress(const struct frame *frame,
                            const struct block *block,
                            struct bytes_mut out,
                            size_t used)
{
    ASSERT(used <= out.count);
    ASSERT(!block->is_end);
    ASSERT(block->data.count <= frame->block_bytes_max);
    size_t capacity = out.count - used;
    if (capacity > frame->block_bytes_max) {
        capacity = frame->block_bytes_max;
    }
    if (block->is_stored) {
        if (block->data.count > capacity) {
            return -1;
        }
        memcpy(out.data + used, block->data.data, block->data.count);
        return (int)block->data.count;
    }
    const char *source = (const char *)block->data.data;
    char *target = (char *)out.data + used;
    if (frame->flags & FLG_INDEPENDENT) {
        return LZ4_decompress_safe(source, target, (int)block->data.count, (int)capacity);
    }
    size_t window = MIN(used, WINDOW_BYTES);
    return LZ4_decompress_safe_usingDict(source, target, (int)block->data.count, (int)capacity,
                                         target - window, (int)window);
}

static size_t lz4_workspace_bytes(void)
{
    return 0;
}

static enum pyr_err lz4_bytes_max(struct bytes compressed,
                                  uint64_t *ret_bytes,
                                  bool *ret_is_exact,
                                  struct pyr_error *reterr)
{
    struct frame frame = {.position = 0};
    TRY(frame_open(compressed, &frame, reterr));
    if (frame.flags & FLG_CONTENT_BYTES) {
        *ret_bytes = frame.content_bytes;
        *ret_is_exact = true;
        return PYR_OK;
    }
    uint64_t bytes = 0;
    struct block block = {.is_end = false};
    enum pyr_err err = PYR_OK;
    for (err = frame_next(&frame, &block, reterr); err == PYR_OK && !block.is_end;
         err = frame_next(&frame, &block, reterr)) {
        uint64_t most = (uint64_t)block.data.count * (block.is_stored ? 1 : EXPANSION_MAX);
        bytes += MIN(most, frame.block_bytes_max);
    }
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(frame.position <= compressed.count);
    *ret_bytes = bytes;
    *ret_is_exact = false;
    return PYR_OK;
}

static enum pyr_err lz4_decompress(struct bytes compressed,
                                   struct bytes_mut workspace,
                                   struct bytes_mut out,
                                   size_t *ret_bytes,
                                   struct pyr_error *reterr)
{
    (void)workspace;
    ASSERT(out.data);
    struct frame frame = {.position = 0};
    TRY(frame_open(compressed, &frame, reterr));
    bool is_declared = (frame.flags & FLG_CONTENT_BYTES) != 0;
    if (is_declared) {
        if (frame.content_bytes > out.count) {
            return err_set(reterr, PYR_ERR_TOO_LARGE, "declared size exceeds %zu bytes", out.count);
        }
        out.count = (size_t)frame.content_bytes;
    }
    size_t used = 0;
    struct block block = {.is_end = false};
    /* Terminates because each iteration consumes at least four input bytes. */
    enum pyr_err err = PYR_OK;
    for (err = frame_next(&frame, &block, reterr); err == PYR_OK && !block.is_end;
         err = frame_next(&frame, &block, reterr)) {
        bool is_output_short = out.count - used < frame.block_bytes_max;
        int bytes = block_decompress(&frame, &block, out, used);
        if (bytes < 0 && is_output_short && !is_declared) {
            return err_set(reterr, PYR_ERR_TOO_LARGE, "decompressed size exceeds %zu bytes",
                           out.count);
        }
        if (bytes < 0) {
            return corrupt(reterr, "block is corrupt");
        }
        used += (size_t)bytes;
        ASSERT(used <= out.count); /* REC-6 */
    }
    if (err != PYR_OK) {
        return err;
    }
    TRY(frame_close(&frame, (struct bytes){.data = out.data, .count = used}, reterr));
    *ret_bytes = used;
    return PYR_OK;
}

static size_t lz4_compress(struct bytes records, struct bytes_mut workspace, struct bytes_mut out)
{
    size_t bytes = 0;
    return compress_encode(records, workspace, out, &bytes, NULL) == PYR_OK ? bytes : 0;
}

const struct codec_ops codec_ops_lz4 = {
    .workspace_bytes = lz4_workspace_bytes,
    .bytes_max = lz4_bytes_max,
    .decompress = lz4_decompress,
    .encode_workspace_bytes = compress_encode_workspace_bytes,
    .compress = lz4_compress,
};

size_t compress_encode_workspace_bytes(void)
{
    int bytes = LZ4_sizeofState();
    ASSERT(bytes > 0);
    return (size_t)bytes;
}

size_t compress_encoded_bytes_max(size_t bytes)
{
    /* The worst case is the input size plus headers: incompressible blocks are stored as is. */
    ASSERT((int64_t)bytes <= BATCH_DECOMPRESSED_BYTES_MAX);
    size_t blocks = (bytes + COMPRESS_BLOCK_BYTES - 1) / COMPRESS_BLOCK_BYTES;
    return HEADER_BYTES_MAX + bytes + (blocks + 1) * BLOCK_PREFIX_BYTES;
}

/* Write @data to @out as one block with its length prefix. Returns the size, or 0 if it does not
 * fit. */
static size_t block_compress(struct bytes data, struct bytes_mut workspace, struct bytes_mut out)
{
    ASSERT(data.count > 0);
    ASSERT(data.count <= COMPRESS_BLOCK_BYTES);

    if (out.count <= BLOCK_PREFIX_BYTES) {
        return 0;
    }
    size_t capacity = out.count - BLOCK_PREFIX_BYTES;
    char *target = (char *)out.data + BLOCK_PREFIX_BYTES;
    int compressed =
        LZ4_compress_fast_extState(workspace.data, (const char *)data.data, target, (int)data.count,
                                   (int)(capacity < data.count ? capacity : data.count - 1), 1);
    ASSERT(compressed < (int)data.count);
    if (compressed > 0) {
        put_le32(out.data, (uint32_t)compressed);
        return BLOCK_PREFIX_BYTES + (size_t)compressed;
    }
    if (capacity < data.count) {
        return 0;
    }
    put_le32(out.data, (uint32_t)data.count | LZ4_STORED);
    memcpy(target, data.data, data.count);
    return BLOCK_PREFIX_BYTES + data.count;
}

enum pyr_err compress_encode(struct bytes records,
                             struct bytes_mut workspace,
                             struct bytes_mut out,
                             size_t *ret_bytes,
                             struct pyr_error *reterr)
{
    ASSERT(records.data);
    ASSERT((int64_t)records.count <= BATCH_DECOMPRESSED_BYTES_MAX);
    ASSERT(workspace.count >= compress_encode_workspace_bytes());
    ASSERT((uintptr_t)workspace.data % COMPRESS_WORKSPACE_ALIGNMENT == 0);

    if (out.count < HEADER_BYTES_MAX + BLOCK_PREFIX_BYTES) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "output buffer is too small for an LZ4 frame");
    }
    put_le32(out.data, LZ4_MAGIC);
    out.data[FLG_POSITION] = FLG_VERSION | FLG_INDEPENDENT | FLG_CONTENT_BYTES;
    out.data[BD_POSITION] = BD_MIN << BD_SHIFT;
    put_le64(out.data + CONTENT_POSITION, records.count);
    out.data[HEADER_BYTES_MAX - 1] =
        header_checksum(out.data + FLG_POSITION, HEADER_BYTES_MAX - MAGIC_BYTES - 1);

    size_t used = HEADER_BYTES_MAX;
    size_t out_end = out.count - BLOCK_PREFIX_BYTES; /* Reserve space for the end mark. */
    for (size_t position = 0; position < records.count; position += COMPRESS_BLOCK_BYTES) {
        size_t rest = records.count - position;
        struct bytes data = {.data = records.data + position,
                             .count = MIN(rest, COMPRESS_BLOCK_BYTES)};
        size_t bytes = block_compress(
            data, workspace, (struct bytes_mut){.data = out.data + used, .count = out_end - used});
        if (bytes == 0) {
            return err_set(reterr, PYR_ERR_TOO_LARGE, "compressed data does not fit in %zu bytes",
                           out.count);
        }
        used += bytes;
    }
    put_le32(out.data + used, 0);
    used += BLOCK_PREFIX_BYTES;
    ASSERT(used <= out.count);
    ASSERT(used <= compress_encoded_bytes_max(records.count));
    *ret_bytes = used;
    return PYR_OK;
}
