/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/reading - reads of a resident's segments, so that no shard waits for a disk.
 *
 *      reading_start --+--> in memory, and little: segment_view_read, done() before it returns
 *                      +--> job: segment_view_read, or a search by time --> done(), on the loop
 *
 * A batch that is larger than the buffer is read again into one that holds it. Segments that were
 * removed or rewritten meanwhile are PYR_ERR_BUSY: ask the log again where the offset is.
 *
 * Threads: the station's owner; the job's part on the pool.   Memory: a buffer a reading.
 */
#ifndef NODE_READING_H
#define NODE_READING_H

#include "node/internal.h"
#include "segment/read.h"

struct reading {
    struct io_job job;
    struct resident *resident;
    void (*done)(struct reading *reading); /* The reading is freed behind it. */
    void *ctx;
    struct segment_view view;
    int64_t offset;     /* From here on, */
    int64_t offset_end; /* up to here, */
    size_t bytes_max;   /* and no more than this. */
    int64_t timestamp_ms;
    bool is_search; /* Find the first batch that is not older than timestamp_ms. */

    /* What came of it. */
    enum pyr_err err;
    struct pyr_error error;
    struct bytes_mut buffer;
    struct segment_run run;
    int64_t offset_found;
};

/** Start @wanted, of which resident, done, ctx, view (taken over) and what is wanted are set; it is
 * copied. done() may be called before this returns. After an error the view was released. */
MUST_CHECK enum pyr_err reading_start(const struct reading *wanted, struct pyr_error *reterr);

#endif /* NODE_READING_H */
