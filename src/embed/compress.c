/* SPDX-License-Identifier: Apache-2.0 */
#include "embed/compress.h"

#include "base/assert.h"
#include "io/io.h"
#include "record/compress.h"
#include "stats/snapshot.h"

/* Size of the compression buffer. A larger batch is left uncompressed; only a single large append
 * can produce one. */
#define SCRATCH_BYTES ((size_t)(1 << 20))

enum pyr_err compressor_init(struct compressor *compressor,
                             struct io *io,
                             bool is_auto,
                             struct stats_compression *totals,
                             struct pyr_error *reterr)
{
    *compressor = (struct compressor){.io = io, .adaptive.is_auto = is_auto, .totals = totals};
    compressor->workspace.count = adaptive_workspace_bytes(&compressor->adaptive);
    compressor->workspace.data =
        io_alloc(io, compressor->workspace.count, COMPRESS_WORKSPACE_ALIGNMENT);
    compressor->scratch.count = SCRATCH_BYTES;
    compressor->scratch.data =
        io_alloc(io, compressor->scratch.count, COMPRESS_WORKSPACE_ALIGNMENT);
    if (!compressor->workspace.data || !compressor->scratch.data) {
        compressor_deinit(compressor);
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "out of memory while allocating compression buffers");
    }
    return PYR_OK;
}

void compressor_deinit(struct compressor *compressor)
{
    if (compressor->io) {
        io_free(compressor->io, compressor->workspace.data);
        io_free(compressor->io, compressor->scratch.data);
    }
    *compressor = (struct compressor){0};
}

/* Compress the records of @builder into the scratch buffer. Returns the size of the compressed
 * batch, or 0 if the batch should stay uncompressed. */
static size_t try_compress(struct compressor *compressor, const struct builder *builder)
{
    struct bytes records = builder_records(builder);
    if (!compressor->io || !adaptive_should_try(&compressor->adaptive, records.count)) {
        return 0;
    }
    size_t capacity = adaptive_output_limit(records.count);
    if (capacity > compressor->scratch.count - BATCH_HEADER_BYTES) {
        return 0;
    }
    struct bytes_mut out = {compressor->scratch.data + BATCH_HEADER_BYTES, capacity};
    uint64_t begin_ns = io_now_mono_ns(compressor->io);
    size_t compressed_bytes =
        adaptive_compress(&compressor->adaptive, records, compressor->workspace, out);
    uint64_t duration_ns = io_now_mono_ns(compressor->io) - begin_ns;
    bool is_kept = adaptive_record_attempt(&compressor->adaptive, records.count, compressed_bytes,
                                           duration_ns);
    compressor->totals->input_bytes += records.count;
    compressor->totals->output_bytes += is_kept ? compressed_bytes : records.count;
    compressor->totals->duration_ns += duration_ns;
    return is_kept ? BATCH_HEADER_BYTES + compressed_bytes : 0;
}

size_t compressor_seal(struct compressor *compressor, struct builder *builder, bool is_continued)
{
    ASSERT(builder->record_count > 0);

    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    if (is_continued) {
        stamp.base_sequence = BATCH_SEQUENCE_CONTINUED;
    }
    size_t compressed_bytes = try_compress(compressor, builder);
    if (compressed_bytes == 0) {
        return builder_seal(builder, &stamp).count;
    }
    ASSERT(compressed_bytes < builder_bytes(builder));
    struct bytes_mut batch = {compressor->scratch.data, compressed_bytes};
    builder_seal_compressed(builder, &stamp, compressor->adaptive.codec, batch);
    memcpy(builder->data, batch.data, compressed_bytes);
    return compressed_bytes;
}
