/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gzip codec. Compression uses ISA-L, which is several times faster than zlib.
 *
 * A single gzip member is decompressed in one call. zlib's state and window are bump-allocated from
 * the caller's workspace.
 */
#include <isa-l/igzip_lib.h>

#define ZLIB_CONST
#include <zlib.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/limits.h"
#include "record/codec_table.h"
#include "record/compress.h"

enum {
    /* The maximum window of 15 bits. Adding 16 makes zlib accept only the gzip format. */
    WINDOW_BITS = 15 + 16,

    /* zlib 1.2 needs about 7 KiB of state and a 32 KiB window; this is twice that. */
    WORKSPACE_BYTES = 80 * 1024,

    MEMBER_BYTES_MIN = 18,
    TRAILER_BYTES_AT_END = 4, /* The gzip trailer ends with the uncompressed size, modulo 2^32. */
};

static_assert(BATCH_DECOMPRESSED_BYTES_MAX <= UINT32_MAX,
              "the size limit must fit in the gzip trailer's 32-bit field");

static void *workspace_alloc(void *opaque, unsigned count, unsigned bytes_each)
{
    struct bytes_mut *left = opaque;
    uint64_t bytes = align_up((uint64_t)count * bytes_each, COMPRESS_WORKSPACE_ALIGNMENT);
    if (bytes > left->count) {
        return nullptr;
    }
    void *memory = left->data;
    left->data += bytes;
    left->count -= (size_t)bytes;
    return memory;
}

static void workspace_free(void *, void *)
{
}

static size_t gzip_workspace_bytes(void)
{
    return WORKSPACE_BYTES;
}

static enum pyr_err gzip_bytes_max(struct bytes compressed,
                                   uint64_t *ret_bytes,
                                   bool *ret_is_exact,
                                   struct pyr_error *reterr)
{
    if (compressed.count < MEMBER_BYTES_MIN) {
        return err_set(reterr, PYR_ERR_CORRUPT, "gzip data is truncated after %zu bytes",
                       compressed.count);
    }
    *ret_bytes = get_le32(compressed.data + compressed.count - TRAILER_BYTES_AT_END);
    *ret_is_exact = true;
    return PYR_OK;
}

static enum pyr_err gzip_decompress(struct bytes compressed,
                                    struct bytes_mut workspace,
                                    struct bytes_mut out,
                                    size_t *ret_bytes,
                                    struct pyr_error *reterr)
{
    ASSERT(compressed.count <= UINT32_MAX);
    ASSERT(out.count <= UINT32_MAX);

    struct bytes_mut left = workspace;
    z_stream stream = {
        .next_in = compressed.data,
        .avail_in = (unsigned)compressed.count,
        .next_out = out.data,
        .avail_out = (unsigned)out.count,
        .zalloc = workspace_alloc,
        .zfree = workspace_free,
        .opaque = &left,
    };
    int status = inflateInit2(&stream, WINDOW_BITS);
    if (status != Z_OK) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "cannot initialize zlib: status %d", status);
    }
    status = inflate(&stream, Z_FINISH);
    unsigned left_in = stream.avail_in;
    size_t bytes = out.count - stream.avail_out;
    (void)inflateEnd(&stream); /* Frees nothing, because the caller owns the workspace. */

    if (status == Z_STREAM_END && left_in == 0) {
        *ret_bytes = bytes;
        return PYR_OK;
    }
    if (status == Z_STREAM_END) {
        return err_set(reterr, PYR_ERR_CORRUPT, "%u trailing bytes after the compressed data",
                       left_in);
    }
    if (status == Z_BUF_ERROR && bytes == out.count && left_in > 0) {
        return err_set(reterr, PYR_ERR_TOO_LARGE, "decompressed size exceeds %zu bytes", out.count);
    }
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "data is corrupt or truncated after %zu bytes of output", bytes);
}

static size_t gzip_encode_workspace_bytes(void)
{
    return sizeof(struct isal_zstream) + ISAL_DEF_LVL1_DEFAULT;
}

static size_t gzip_compress(struct bytes records, struct bytes_mut workspace, struct bytes_mut out)
{
    struct isal_zstream *stream = (void *)workspace.data;
    isal_deflate_stateless_init(stream);
    stream->gzip_flag = IGZIP_GZIP;
    stream->end_of_stream = 1;
    stream->level = 1;
    stream->level_buf = workspace.data + sizeof *stream;
    stream->level_buf_size = ISAL_DEF_LVL1_DEFAULT;
    stream->next_in = bytes_unconst(records.data);
    stream->avail_in = (uint32_t)records.count;
    stream->next_out = out.data;
    stream->avail_out = (uint32_t)out.count;
    return isal_deflate_stateless(stream) == COMP_OK ? stream->total_out : 0;
}

const struct codec_ops codec_ops_gzip = {
    .workspace_bytes = gzip_workspace_bytes,
    .bytes_max = gzip_bytes_max,
    .decompress = gzip_decompress,
    .encode_workspace_bytes = gzip_encode_workspace_bytes,
    .compress = gzip_compress,
};
