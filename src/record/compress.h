/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compression and decompression of the records in a batch.
 *
 * All records of a batch are compressed together. Producers and embedded logs use zstd, or LZ4 as
 * one frame of independent 64 KiB blocks that declares its content size. (Kafka's Java client
 * rejects linked blocks, which are LZ4's default.) A node can also compress with gzip, snappy or
 * zstd, for topics that ask for it. Batches that arrive compressed are stored and served unchanged.
 * Snappy and zstd are build options.
 *
 *   LZ4 frame   magic 4 | FLG | BD | content size 8 | HC | block | block | ... | 0 0 0 0
 *   block       length 4 (bit 31: stored uncompressed) | data
 *
 * Only liblz4 and the snappy compressor use the heap, during a call. The caller provides the output
 * buffer and a workspace, which can serve one call at a time. The input must be exactly one frame;
 * trailing bytes are rejected, as in librdkafka. To stop decompression bombs, both the declared and
 * the actual size are checked.
 *
 * Errors, after which the contents of the output buffer are undefined:
 *   PYR_ERR_CORRUPT      The input is corrupt or truncated, or has trailing bytes.
 *   PYR_ERR_TOO_LARGE    The output exceeds the buffer or the size limit.
 *   PYR_ERR_UNSUPPORTED  The codec is not built in.
 *   PYR_ERR_NO_MEMORY    liblz4 could not allocate its state.
 *
 * Invariants:
 *   REC-6  For any input, decompression writes only inside the given buffers, and succeeds only if
 *          it consumes the whole input.
 *
 * References: docs/reference/formats/batch.md; LZ4 frame format 1.6.
 */
#pragma once

#include <stddef.h>

#include "base/bytes.h"
#include "base/err.h"
#include "record/batch.h"

/* Required alignment of a workspace; the same as malloc's. */
#define COMPRESS_WORKSPACE_ALIGNMENT 16

/** Return whether this build can decompress @codec. */
bool compress_is_built_in(enum batch_codec codec);

/** Return the workspace size that compress_records needs for LZ4. */
size_t compress_encode_workspace_bytes(void);

/** Return the workspace size that compress_decode needs for @codec. The size may be 0. */
size_t compress_decode_workspace_bytes(enum batch_codec codec);

/**
 * Compute an upper bound of the decompressed size of @compressed, without decompressing it.
 *
 * The bound is exact if the format declares the size (always for gzip and snappy, and usually for
 * the others). It is between 1 and BATCH_DECOMPRESSED_BYTES_MAX. Returns PYR_ERR_TOO_LARGE if the
 * declared size exceeds that limit.
 */
enum pyr_err compress_decoded_bytes_max(enum batch_codec codec,
                                        struct bytes compressed,
                                        size_t *ret_bytes,
                                        struct pyr_error *reterr);

/**
 * Decompress @compressed with @codec, which must not be BATCH_CODEC_NONE, into @out, and store the
 * resulting size in @ret_bytes.
 *
 * @workspace must hold compress_decode_workspace_bytes(). @out must not be empty or overlap the
 * input.
 */
enum pyr_err compress_decode(enum batch_codec codec,
                             struct bytes compressed,
                             struct bytes_mut workspace,
                             struct bytes_mut out,
                             size_t *ret_bytes,
                             struct pyr_error *reterr);

/** Return the workspace size that compress_copy_batch needs for @codec, or 0 if @codec is
 * BATCH_CODEC_NONE or is not built in. */
size_t compress_copy_workspace_bytes(enum batch_codec codec);

/**
 * Write a copy of the verified @batch to @out, with its records compressed by @codec, which must be
 * built in. @out must be as large as @batch.
 *
 * Returns the size of the copy, or 0 if @batch is already compressed or would not get smaller.
 */
size_t compress_copy_batch(enum batch_codec codec,
                           struct bytes batch,
                           struct bytes_mut workspace,
                           struct bytes_mut out);

/** Compress @records with the built-in @codec into @out. @workspace must hold
 * compress_copy_workspace_bytes(). Returns the size, or 0 if it does not fit. */
size_t compress_records(enum batch_codec codec,
                        struct bytes records,
                        struct bytes_mut workspace,
                        struct bytes_mut out);
