/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The LZ4 codec, on liblz4's frame API.
 *
 * liblz4 takes its state from the heap for the duration of a call. The decoder reserves two blocks
 * of the size that the frame declares: 64 KiB each for Kafka's clients, and at most 4 MiB.
 *
 * The decoder also accepts linked blocks, which Kafka's Java client rejects.
 */
#include <lz4frame.h>

#include "base/assert.h"
#include "base/endian.h"
#include "record/codec_table.h"
#include "record/compress.h"

/* Flag in a block's length prefix: the block is stored uncompressed. */
#define LZ4_STORED UINT32_C(0x80000000)

enum {
    FLG_POSITION = 4,
    FLG_CONTENT_BYTES = 0x08,
    FLG_DICTIONARY = 0x01,
    BLOCK_BYTES_MIN = 64 * 1024, /* Each higher block size code multiplies this by four. */
    EXPANSION_MAX = 255,         /* Maximum compression ratio of an LZ4 block. */
};

struct frame {
    LZ4F_dctx *decoder;
    LZ4F_frameInfo_t info;
    bool is_declared;    /* info.contentSize is valid. liblz4 takes a declared 0 for "unknown". */
    struct bytes blocks; /* The input after the frame header. */
};

static enum pyr_err check_result(size_t result, struct pyr_error *reterr)
{
    if (!LZ4F_isError(result)) {
        return PYR_OK;
    }
    /* liblz4's stable API identifies errors only by name. */
    const char *name = LZ4F_getErrorName(result);
    return err_set(reterr, strstr(name, "allocation") ? PYR_ERR_NO_MEMORY : PYR_ERR_CORRUPT,
                   "cannot decode the LZ4 frame: %s", name);
}

/* Read the frame header. The caller must free frame->decoder, even after an error. */
static enum pyr_err frame_open(struct frame *frame,
                               struct bytes compressed,
                               struct pyr_error *reterr)
{
    size_t bytes = compressed.count;
    if (bytes < LZ4F_HEADER_SIZE_MIN || get_le32(compressed.data) != LZ4F_MAGICNUMBER ||
        (compressed.data[FLG_POSITION] & FLG_DICTIONARY)) {
        return err_set(reterr, PYR_ERR_CORRUPT, "not an LZ4 frame, or one that needs a dictionary");
    }
    TRY(check_result(LZ4F_createDecompressionContext(&frame->decoder, LZ4F_VERSION), reterr));
    TRY(check_result(LZ4F_getFrameInfo(frame->decoder, &frame->info, compressed.data, &bytes),
                     reterr));
    frame->is_declared = (compressed.data[FLG_POSITION] & FLG_CONTENT_BYTES) != 0;
    frame->blocks = (struct bytes){compressed.data + bytes, compressed.count - bytes};
    return PYR_OK;
}

/* Bound the content size by the lengths of the blocks. liblz4 has no function for this. */
static uint64_t frame_bound(const struct frame *frame)
{
    ASSERT(frame->info.blockSizeID >= LZ4F_max64KB); /* liblz4 rejects lower codes. */

    uint64_t block_bytes_max = (uint64_t)BLOCK_BYTES_MIN
                               << 2 * (frame->info.blockSizeID - LZ4F_max64KB);
    size_t checksum_bytes = frame->info.blockChecksumFlag ? LZ4F_BLOCK_CHECKSUM_SIZE : 0;
    uint64_t bound = 0;
    for (size_t at = 0; at + LZ4F_BLOCK_HEADER_SIZE <= frame->blocks.count;) {
        uint32_t prefix = get_le32(frame->blocks.data + at);
        uint64_t bytes = prefix & ~LZ4_STORED;
        at += LZ4F_BLOCK_HEADER_SIZE + bytes + checksum_bytes;
        if (prefix == 0 || at > frame->blocks.count) {
            break;
        }
        bound += prefix & LZ4_STORED ? bytes : MIN(bytes * EXPANSION_MAX, block_bytes_max);
    }
    return bound;
}

static enum pyr_err frame_decode(const struct frame *frame,
                                 struct bytes_mut out,
                                 size_t *ret_bytes,
                                 struct pyr_error *reterr)
{
    const LZ4F_decompressOptions_t options = {.stableDst = 1};
    size_t taken = frame->blocks.count;
    size_t bytes = frame->is_declared ? frame->info.contentSize : out.count;
    if (bytes > out.count) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "declared size exceeds %zu bytes", out.count);
    }
    size_t missing =
        LZ4F_decompress(frame->decoder, out.data, &bytes, frame->blocks.data, &taken, &options);
    TRY(check_result(missing, reterr));
    if (missing > 0 && taken < frame->blocks.count && !frame->is_declared) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "decompressed size exceeds %zu bytes", out.count);
    }
    if (missing > 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "the frame is truncated, or longer than declared");
    }
    if (taken < frame->blocks.count) {
        return err_set(reterr, PYR_ERR_CORRUPT, "trailing bytes after the frame");
    }
    *ret_bytes = bytes;
    return PYR_OK;
}

static enum pyr_err lz4_bytes_max(struct bytes compressed,
                                  uint64_t *ret_bytes,
                                  bool *ret_is_exact,
                                  struct pyr_error *reterr)
{
    struct frame frame = {0};
    enum pyr_err err = frame_open(&frame, compressed, reterr);
    (void)LZ4F_freeDecompressionContext(frame.decoder);
    TRY(err);
    *ret_bytes = frame.is_declared ? frame.info.contentSize : frame_bound(&frame);
    *ret_is_exact = frame.is_declared;
    return PYR_OK;
}

static enum pyr_err lz4_decompress(struct bytes compressed,
                                   struct bytes_mut,
                                   struct bytes_mut out,
                                   size_t *ret_bytes,
                                   struct pyr_error *reterr)
{
    struct frame frame = {0};
    enum pyr_err err = frame_open(&frame, compressed, reterr);
    if (err == PYR_OK) {
        err = frame_decode(&frame, out, ret_bytes, reterr);
    }
    (void)LZ4F_freeDecompressionContext(frame.decoder);
    return err;
}

size_t compress_encode_workspace_bytes(void)
{
    return align_up(LZ4F_compressFrameBound(BLOCK_BYTES_MIN, nullptr),
                    COMPRESS_WORKSPACE_ALIGNMENT);
}

/* Move the @bytes that liblz4 wrote to @workspace into *@out, and advance *@out. Returns false if
 * @bytes is an error code or does not fit. */
static bool copy_output(size_t bytes, struct bytes_mut workspace, struct bytes_mut *out)
{
    if (LZ4F_isError(bytes) || bytes > out->count) {
        return false;
    }
    memcpy(out->data, workspace.data, bytes);
    *out = (struct bytes_mut){out->data + bytes, out->count - bytes};
    return true;
}

/* liblz4 insists on space for the worst case, which @out lacks, so each block goes through
 * @workspace. */
static size_t lz4_compress(struct bytes records, struct bytes_mut workspace, struct bytes_mut out)
{
    const LZ4F_preferences_t preferences = {
        .frameInfo = {.blockMode = LZ4F_blockIndependent, .contentSize = records.count},
        .autoFlush = 1,
    };
    struct bytes_mut left = out;
    LZ4F_cctx *encoder = nullptr;
    if (LZ4F_isError(LZ4F_createCompressionContext(&encoder, LZ4F_VERSION))) {
        return 0;
    }
    size_t bytes = LZ4F_compressBegin(encoder, workspace.data, workspace.count, &preferences);
    bool fits = copy_output(bytes, workspace, &left);
    for (size_t at = 0; fits && at < records.count; at += BLOCK_BYTES_MIN) {
        bytes = LZ4F_compressUpdate(encoder, workspace.data, workspace.count, records.data + at,
                                    MIN(records.count - at, BLOCK_BYTES_MIN), nullptr);
        fits = copy_output(bytes, workspace, &left);
    }
    if (fits) {
        bytes = LZ4F_compressEnd(encoder, workspace.data, workspace.count, nullptr);
        fits = copy_output(bytes, workspace, &left);
    }
    (void)LZ4F_freeCompressionContext(encoder);
    return fits ? out.count - left.count : 0;
}

const struct codec_ops codec_ops_lz4 = {
    .bytes_max = lz4_bytes_max,
    .decompress = lz4_decompress,
    .encode_workspace_bytes = compress_encode_workspace_bytes,
    .compress = lz4_compress,
};
