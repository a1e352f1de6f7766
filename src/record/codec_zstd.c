/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The zstd codec.
 *
 * A frame is decompressed in one call, with the output buffer as its window, so a frame that
 * declares a huge window costs no extra memory. The decoder state lives in the caller's workspace,
 * using zstd's static API, which the shared library has exported since 1.4 and which the build
 * checks for. Frames from before zstd 0.8 are rejected, because their decoders use the heap.
 */
#define ZSTD_STATIC_LINKING_ONLY
#include <zstd.h>
#include <zstd_errors.h>

#include "base/assert.h"
#include "base/endian.h"
#include "record/codec_table.h"

/* The fastest regular level, because a node compresses on the thread that serves requests. */
enum { COMPRESSION_LEVEL = 1 };

static enum pyr_err corrupt(struct pyr_error *reterr, const char *reason)
{
    return err_set(reterr, PYR_ERR_CORRUPT, "%s", reason);
}

/* Check that the input is exactly one frame. */
static enum pyr_err frame_check(struct bytes compressed, struct pyr_error *reterr)
{
    if (compressed.count < sizeof(uint32_t) || get_le32(compressed.data) != ZSTD_MAGICNUMBER) {
        return corrupt(reterr, "not a zstd frame");
    }
    size_t frame_bytes = ZSTD_findFrameCompressedSize(compressed.data, compressed.count);
    if (ZSTD_isError(frame_bytes)) {
        return corrupt(reterr, ZSTD_getErrorName(frame_bytes));
    }
    if (frame_bytes != compressed.count) {
        return corrupt(reterr, "trailing bytes after the frame");
    }
    return PYR_OK;
}

static enum pyr_err zstd_bytes_max(struct bytes compressed,
                                   uint64_t *ret_bytes,
                                   bool *ret_is_exact,
                                   struct pyr_error *reterr)
{
    TRY(frame_check(compressed, reterr));
    unsigned long long bytes = ZSTD_getFrameContentSize(compressed.data, compressed.count);
    if (bytes == ZSTD_CONTENTSIZE_ERROR) {
        return corrupt(reterr, "not a zstd frame");
    }
    *ret_is_exact = bytes != ZSTD_CONTENTSIZE_UNKNOWN;
    if (!*ret_is_exact) {
        bytes = ZSTD_decompressBound(compressed.data, compressed.count);
    }
    *ret_bytes = bytes;
    return PYR_OK;
}

static enum pyr_err zstd_decompress(struct bytes compressed,
                                    struct bytes_mut workspace,
                                    struct bytes_mut out,
                                    size_t *ret_bytes,
                                    struct pyr_error *reterr)
{
    TRY(frame_check(compressed, reterr));
    ASSERT(out.data);
    ZSTD_DCtx *decoder = ZSTD_initStaticDCtx(workspace.data, workspace.count);
    ASSERT(decoder);
    size_t bytes =
        ZSTD_decompressDCtx(decoder, out.data, out.count, compressed.data, compressed.count);
    if (!ZSTD_isError(bytes)) {
        *ret_bytes = bytes;
        return PYR_OK;
    }
    if (ZSTD_getErrorCode(bytes) == ZSTD_error_dstSize_tooSmall) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "decompressed size exceeds %zu bytes", out.count);
    }
    return corrupt(reterr, ZSTD_getErrorName(bytes));
}

static size_t zstd_encode_workspace_bytes(void)
{
    return ZSTD_estimateCCtxSize(COMPRESSION_LEVEL);
}

static size_t zstd_compress(struct bytes records, struct bytes_mut workspace, struct bytes_mut out)
{
    ZSTD_CCtx *encoder = ZSTD_initStaticCCtx(workspace.data, workspace.count);
    ASSERT(encoder);
    size_t bytes = ZSTD_compressCCtx(encoder, out.data, out.count, records.data, records.count,
                                     COMPRESSION_LEVEL);
    return ZSTD_isError(bytes) ? 0 : bytes;
}

const struct codec_ops codec_ops_zstd = {
    .workspace_bytes = ZSTD_estimateDCtxSize,
    .bytes_max = zstd_bytes_max,
    .decompress = zstd_decompress,
    .encode_workspace_bytes = zstd_encode_workspace_bytes,
    .compress = zstd_compress,
};
