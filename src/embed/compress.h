/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adaptive compression of an embedded log's batches.
 *
 * When a batch is sealed, its records are compressed into a scratch buffer. If that saves
 * at least 1/8, the compressed batch replaces the original in the write cache. Compression backs
 * off for data that does not shrink (record/adaptive_compress.h).
 *
 * The buffers are allocated only for logs that enable compression, and are guarded by the store
 * lock.
 */
#pragma once

#include "base/err.h"
#include "record/adaptive_compress.h"
#include "record/builder.h"

struct io;
struct stats_compression;

/* Compression buffers and state of one log. A zeroed struct disables compression. */
struct compressor {
    struct io *io;
    struct bytes_mut workspace;
    struct bytes_mut scratch; /* Receives the compressed batch. */
    struct adaptive adaptive;
    struct stats_compression *totals; /* Shared by all logs of the store. */
};

/** Enable compression and allocate its buffers. The caller must free them with compressor_deinit.
 * Can fail with PYR_ERR_NO_MEMORY. */
enum pyr_err compressor_init(struct compressor *compressor,
                             struct io *io,
                             bool is_auto,
                             struct stats_compression *totals,
                             struct pyr_error *reterr);

/** Free the buffers of @compressor. Safe on a zeroed struct. */
void compressor_deinit(struct compressor *compressor);

/** Finish the batch in @builder, in place: compress it if worthwhile, and write its header and
 * checksum. @is_continued is as for batch_is_continued. Return its size. */
size_t compressor_seal(struct compressor *compressor, struct builder *builder, bool is_continued);
