/* SPDX-License-Identifier: Apache-2.0 */
#include "record/compress.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/limits.h"
#include "record/codec_table.h"

/* Return the functions of @codec, or NULL if it is BATCH_CODEC_NONE, unknown or not built in. */
static const struct codec_ops *find_codec(enum batch_codec codec)
{
    static const struct codec_ops *const codecs[] = {
        [BATCH_CODEC_GZIP] = &codec_ops_gzip,
        [BATCH_CODEC_SNAPPY] = &codec_ops_snappy,
        [BATCH_CODEC_LZ4] = &codec_ops_lz4,
        [BATCH_CODEC_ZSTD] = &codec_ops_zstd,
    };
    const struct codec_ops *ops = codec <= BATCH_CODEC_ZSTD ? codecs[codec] : nullptr;
    return ops && ops->decompress ? ops : nullptr;
}

static enum pyr_err unsupported(enum batch_codec codec, struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_UNSUPPORTED, "compression codec %d (%s) is not built in",
                   (int)codec, batch_codec_name(codec));
}

bool compress_is_built_in(enum batch_codec codec)
{
    return codec == BATCH_CODEC_NONE || find_codec(codec);
}

size_t compress_decode_workspace_bytes(enum batch_codec codec)
{
    const struct codec_ops *ops = find_codec(codec);
    size_t bytes = ops && ops->workspace_bytes ? ops->workspace_bytes() : 0;
    ASSERT((int64_t)bytes <= MIB); /* Workspaces are expected to be small. */
    return bytes;
}

enum pyr_err compress_decoded_bytes_max(enum batch_codec codec,
                                        struct bytes compressed,
                                        size_t *ret_bytes,
                                        struct pyr_error *reterr)
{
    ASSERT(compressed.data || compressed.count == 0);

    const struct codec_ops *ops = find_codec(codec);
    if (!ops) {
        return unsupported(codec, reterr);
    }
    uint64_t bytes = 0;
    bool is_exact = false;
    TRY(ops->bytes_max(compressed, &bytes, &is_exact, reterr));
    if (bytes > BATCH_DECOMPRESSED_BYTES_MAX) {
        if (is_exact) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "%s data declares a decompressed size of %" PRIu64
                           " bytes, but the limit is %" PRId64,
                           batch_codec_name(codec), bytes, (int64_t)BATCH_DECOMPRESSED_BYTES_MAX);
        }
        bytes = BATCH_DECOMPRESSED_BYTES_MAX;
    }
    *ret_bytes = bytes > 0 ? (size_t)bytes : 1;
    return PYR_OK;
}

enum pyr_err compress_decode(enum batch_codec codec,
                             struct bytes compressed,
                             struct bytes_mut workspace,
                             struct bytes_mut out,
                             size_t *ret_bytes,
                             struct pyr_error *reterr)
{
    ASSERT(compressed.data || compressed.count == 0);
    ASSERT(out.count > 0);
    ASSERT((uintptr_t)workspace.data % COMPRESS_WORKSPACE_ALIGNMENT == 0);
    ASSERT(workspace.count >= compress_decode_workspace_bytes(codec));

    const struct codec_ops *ops = find_codec(codec);
    if (!ops) {
        return unsupported(codec, reterr);
    }
    size_t bytes = 0;
    TRY_WRAP(ops->decompress(compressed, workspace, out, &bytes, reterr), reterr, "decompress %s",
             batch_codec_name(codec));
    ASSERT(bytes <= out.count); /* REC-6 */
    *ret_bytes = bytes;
    return PYR_OK;
}

size_t compress_copy_workspace_bytes(enum batch_codec codec)
{
    const struct codec_ops *ops = find_codec(codec);
    return ops ? ops->encode_workspace_bytes() : 0;
}

size_t compress_copy_batch(enum batch_codec codec,
                           struct bytes batch,
                           struct bytes_mut workspace,
                           struct bytes_mut out)
{
    ASSERT(out.count >= batch.count);

    struct batch_header header;
    if (batch_header_read(batch, &header, nullptr) != PYR_OK || batch_is_control(&header) ||
        batch_codec(&header) != BATCH_CODEC_NONE || header.bytes == BATCH_HEADER_BYTES) {
        return 0;
    }
    struct bytes records = batch_records(batch, &header);
    size_t bytes =
        compress_records(codec, records, workspace,
                         (struct bytes_mut){out.data + BATCH_HEADER_BYTES, records.count - 1});
    if (bytes == 0) {
        return 0;
    }
    header.attributes |= (uint16_t)codec;
    batch_seal((struct bytes_mut){out.data, BATCH_HEADER_BYTES + bytes}, &header);
    return BATCH_HEADER_BYTES + bytes;
}

size_t compress_records(enum batch_codec codec,
                        struct bytes records,
                        struct bytes_mut workspace,
                        struct bytes_mut out)
{
    const struct codec_ops *ops = find_codec(codec);
    ASSERT(ops);
    ASSERT(workspace.count >= ops->encode_workspace_bytes());
    return ops->compress(records, workspace, out);
}
