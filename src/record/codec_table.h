/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface that each decompression codec implements. Used only by compress.c.
 *
 * A codec that is excluded from the build is replaced by a stub file with NULL functions, which
 * avoids #ifdefs.
 */
#ifndef RECORD_CODEC_TABLE_H
#define RECORD_CODEC_TABLE_H

#include <stddef.h>

#include "base/bytes.h"
#include "base/err.h"

/* The functions of one codec. All are NULL if it is not built in. */
struct codec_row {
    /** Return the workspace size that decompression needs. */
    size_t (*workspace_bytes)(void);

    /** Compute the decompressed size, or an upper bound of it; @ret_is_exact says which. The caller
     * checks it against the limit. */
    enum pyr_err (*bytes_max)(struct bytes packed,
                              uint64_t *ret_bytes,
                              bool *ret_is_exact,
                              struct pyr_error *reterr);

    /** Decompress; see compress_unpack. */
    enum pyr_err (*unpack)(struct bytes packed,
                           struct bytes_mut workspace,
                           struct bytes_mut out,
                           size_t *ret_bytes,
                           struct pyr_error *reterr);
};

extern const struct codec_row codec_row_gzip;
extern const struct codec_row codec_row_snappy;
extern const struct codec_row codec_row_lz4;
extern const struct codec_row codec_row_zstd;

#endif /* RECORD_CODEC_TABLE_H */
