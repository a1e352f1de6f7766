/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads one log of an embedded store that another process may be writing to. The reader takes no
 * lock and writes nothing, so the writer never notices it.
 *
 * A batch moves from the WAL to a segment, and never back. So the reader first copies the log's
 * batches from the WAL, and then opens all segments. It returns what the segments have, and then
 * the rest of the copy:
 *
 *     copy of the WAL                   | batch | batch | batch | batch |
 *     segments          | batch | batch | batch | batch |
 *
 * The open files keep their contents when compaction replaces them.
 *
 * Invariants:
 *   OFF-2  A live log is a prefix of the log, as compacted at one moment. It has every batch that
 *          had reached the kernel when it was opened.
 *
 * Threads: one; blocks.
 */
#pragma once

#include "partition/offline/offline.h"

struct live_segment {
    int64_t offset_base;
    int64_t bytes;
    struct io_file *file;
};

/* The caller may read the fields before `segments`. */
struct live_log {
    struct offline offline;
    const struct offline_log *log;
    char dir[PATH_BYTES_MAX];
    int64_t offset; /* The end of the batches that have been returned. */

    struct live_segment *segments;
    size_t segment_count;
    size_t segment_next;
    int64_t position; /* Of the next batch in the segment `segment_next`. */
    uint8_t *buffer;
    size_t buffer_capacity;
};

/**
 * Open the log @name of the store at @path into the zeroed @live, and start the expiry clock of @io
 * as the store does. The caller must call live_log_close(), even after an error.
 *
 * Errors: PYR_ERR_NOT_FOUND if there is no such store or log; PYR_ERR_CORRUPT; PYR_ERR_BUSY if the
 * files do not stop changing.
 */
enum pyr_err live_log_open(struct live_log *live,
                           struct io *io,
                           const char *path,
                           const char *name,
                           struct pyr_error *reterr);

/** Return the next verified batches, which are valid until the next call, or none at the end of
 * the log. They may start below the log start offset, or repeat earlier ones. */
enum pyr_err live_log_next(struct live_log *live,
                           struct bytes *ret_batches,
                           struct pyr_error *reterr);

/** Close @live and zero it. */
void live_log_close(struct live_log *live);
