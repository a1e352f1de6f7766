/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether the next batch of a stream is worth trying to compress.
 *
 * Incompressible data wastes CPU, and a stream that did not compress a moment ago probably will not
 * now. A compressed batch is kept only if it saves at least 1/8. After k consecutive failures, only
 * one batch in 2^k is tried, down to one in 64; a success resets k to 0. Batches under 1 KiB are
 * never compressed, because the frame overhead would cancel the gain.
 *
 * The codec is LZ4, unless the stream chooses automatically. It then compresses one batch in 32,
 * and the first one after a failure, with both LZ4 and zstd, and uses the winner until the next
 * comparison. Only sizes are compared, so the same data always gives the same choice.
 *
 * Not thread-safe.
 *
 * Invariants:
 *   REC-7  A batch is stored compressed only if that saves at least 1/8 of its size. If the data
 *          keeps failing to compress, compression is tried less often, but always on at least one
 *          batch in 64.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "record/batch.h"

enum {
    ADAPTIVE_BYTES_MIN = 1024,
    ADAPTIVE_SAVING_DIVISOR = 8, /* Compression must save at least 1/8. */
    ADAPTIVE_BACKOFF_MAX = 6,    /* At maximum backoff, try to compress one batch in 2^6 = 64. */
    ADAPTIVE_COMPARE_BATCHES = 32,
};

/* The names of the values of enum pyr_compression. */
extern const char *const adaptive_setting_names[PYR_COMPRESSION_AUTO + 1];

/* Counters for metrics. */
struct adaptive_counters {
    uint64_t batches;  /* Batches considered. */
    uint64_t tried;    /* Batches that compression was tried on. */
    uint64_t kept;     /* Batches stored compressed. */
    uint64_t bytes_in; /* Uncompressed size of the tried batches. */
    /* Stored size of the batches that compression was tried on, whether or not it was kept. */
    uint64_t bytes_out;
    uint64_t duration_ns; /* Time spent compressing. */
};

/* Adaptive compression state for one stream of batches. Zero it to initialize. */
struct adaptive {
    unsigned backoff;       /* Consecutive failures (k). */
    unsigned skip_left;     /* Batches to leave uncompressed before trying again. */
    bool is_auto;           /* Set by the caller, to choose between LZ4 and zstd. */
    unsigned compare_left;  /* Batches to compress before the codecs are compared again. */
    enum batch_codec codec; /* The codec that adaptive_compress used last. */
    struct adaptive_counters counters;
};

/** Return whether to try compressing the next batch, whose records take @bytes. Call this once per
 * batch. */
bool adaptive_should_try(struct adaptive *adaptive, size_t bytes);

/** Return the largest compressed size worth keeping for @bytes of input. Use it as the output
 * capacity of adaptive_compress, which then stops early. */
size_t adaptive_output_limit(size_t bytes);

/** Return the workspace size that adaptive_compress needs. */
size_t adaptive_workspace_bytes(const struct adaptive *adaptive);

/** Choose adaptive->codec, and compress @records with it into @out. Returns the size, or 0 if it
 * does not fit. */
size_t adaptive_compress(struct adaptive *adaptive,
                         struct bytes records,
                         struct bytes_mut workspace,
                         struct bytes_mut out);

/**
 * Record the result of a compression attempt, and return whether to keep the compressed batch.
 *
 * @compressed_bytes is 0 if the output exceeded adaptive_output_limit(). @duration_ns is the time
 * that the attempt took.
 */
bool adaptive_record_attempt(struct adaptive *adaptive,
                             size_t bytes,
                             size_t compressed_bytes,
                             uint64_t duration_ns);
