/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Offline verification of a log directory that is not in use.
 *
 * It uses the normal read path, modifies nothing, and reports every problem. For an open log, see
 * scrub.h.
 */
#pragma once

#include "segment/log.h"

/* One problem found. */
struct segment_finding {
    /* Recovery may fix it: only an index is affected, or segments were being replaced. */
    bool is_recoverable;
    int64_t segment; /* Base offset, or -1 for the directory as a whole. */
    char text[256];  /* File, position, offset and description. */
};

/* Result of offline verification. */
struct segment_verify_result {
    struct segment_metadata metadata;
    uint64_t segments;
    uint64_t cleaned; /* Compacted segments. */
    uint64_t batches;
    uint64_t records;
    uint64_t bytes;
    uint64_t bytes_trailing; /* Bytes after the last valid batch of the last segment. */
    int64_t offset_start;    /* Base of the first segment. */
    int64_t offset_end;      /* Offset at which the log ends. */
    uint64_t digest;         /* Digest at offset_end. */
    uint64_t unknown;        /* Unrecognized files. */
    bool is_interrupted; /* A crash interrupted an install or the swap of a compacted segment. */
    uint64_t finding_count;
    struct segment_finding findings[SEGMENT_FINDINGS_MAX]; /* The first problems found. */
};

/**
 * Verify the log in @dir: its metadata, batches and indexes, and the stored running hash of its
 * batches. This call blocks.
 *
 * Corruption is reported in @ret_result; the call itself fails only if it cannot read
 * (PYR_ERR_NOT_FOUND, PYR_ERR_IO, PYR_ERR_NO_MEMORY). The offsets in @expected give the range
 * that must exist, or are negative if unknown. Segments outside that range are ignored, because
 * recovery deletes them.
 */
enum pyr_err segment_verify_dir(struct io *io,
                                const char *dir,
                                const struct recovery_point *expected,
                                struct segment_verify_result *ret_result,
                                struct pyr_error *reterr);
