/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface that each compression codec implements. Used only by compress.c.
 *
 * A codec that is excluded from the build is replaced by a stub file with NULL functions, which
 * avoids #ifdefs.
 */
#pragma once

#include <stddef.h>

#include "base/bytes.h"
#include "base/err.h"

/* The functions of one codec. All are NULL if it is not built in. */
struct codec_ops {
    /** Return the workspace size that decompression needs. NULL if it needs none. */
    size_t (*workspace_bytes)(void);

    /** Compute the decompressed size, or an upper bound of it; @ret_is_exact says which. The caller
     * checks it against the limit. */
    enum pyr_err (*bytes_max)(struct bytes compressed,
                              uint64_t *ret_bytes,
                              bool *ret_is_exact,
                              struct pyr_error *reterr);

    /** Decompress; see compress_decode. */
    enum pyr_err (*decompress)(struct bytes compressed,
                               struct bytes_mut workspace,
                               struct bytes_mut out,
                               size_t *ret_bytes,
                               struct pyr_error *reterr);

    /** Return the workspace size that compression needs. */
    size_t (*encode_workspace_bytes)(void);

    /** Compress @records into @out. Return the compressed size, or 0 if it does not fit. */
    size_t (*compress)(struct bytes records, struct bytes_mut workspace, struct bytes_mut out);
};

extern const struct codec_ops codec_ops_gzip;
extern const struct codec_ops codec_ops_snappy;
extern const struct codec_ops codec_ops_lz4;
extern const struct codec_ops codec_ops_zstd;
