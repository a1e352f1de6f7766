/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills partitions with the records of another cluster, at their original offsets.
 *
 * A backup supplies whole batches, and a migration supplies single records, which the importer
 * encodes. Empty batches fill the offsets that the source lacks. The batches of any number of
 * partitions are collected in a window, and appended together.
 *
 * The end of a log is the only record of progress, so recovery from an error is the same as a
 * restart: look up that end. A source then either continues there (import_continue), or supplies
 * the same batches again (import_begin, import_rewind). The importer skips those that the log has,
 * and compares the last one.
 *
 * Invariants:
 *   IMP-1  An imported record has its offset in the source, because every append is conditional on
 *          the log's end. This holds despite retries, failovers and other writers.
 *
 * Threads: one. The functions that return an error may block. Running out of memory ends the
 * process.
 */
#pragma once

#include "client/client.h"
#include "record/builder.h"

/* To start, set `log` and zero the rest. Only the importer changes the other fields. */
struct import_partition {
    struct client_partition *log;
    int64_t end; /* The end offset of the records supplied so far, which may not be appended yet. */
    int64_t found; /* The log's end at the last lookup. */
    /* The offset below which batches are already in the totals, or are not from this importer. */
    int64_t counted_end;
    struct client_stream stream;
};

/* What has been appended, including the empty batches. */
struct import_totals {
    uint64_t records;
    uint64_t bytes;
    /* The time of the latest append plus the client's timeout; 0 before the first append. */
    uint64_t deadline_ns;
};

struct importer;

/** Return an importer into the cluster of @client. It compresses the batches that import_record
 * builds with @codec. The caller must call import_destroy. */
struct importer *import_create(struct client *client, enum batch_codec codec);

/** Free @importer, and drop the batches that it has not sent. */
void import_destroy(struct importer *importer);

/** Return what @importer has appended so far. */
struct import_totals import_totals_of(const struct importer *importer);

/* -- Starting and resuming -- */

/** Let the source of @part continue at @log_end, which the caller has just looked up. */
void import_continue(struct import_partition *part, int64_t log_end);

/** Look up the end of @part, whose source will supply all its batches from offset 0. */
MUST_CHECK enum pyr_err import_begin(struct importer *importer,
                                     struct import_partition *part,
                                     struct pyr_error *reterr);

/** After an error, drop the window and look up the end of @part again. Its source must then repeat
 * what it has supplied since `end` was @offset. */
MUST_CHECK enum pyr_err import_rewind(struct importer *importer,
                                      struct import_partition *part,
                                      int64_t offset,
                                      struct pyr_error *reterr);

/** After an error, drop the window. The partitions that had batches in it must be resumed. Returns
 * the partition whose append has failed, or NULL if the error had another cause. */
struct import_partition *import_discard(struct importer *importer);

/* -- Appending. Any of these may send the window, and return the error of an append. -- */

/** Add a copy of the intact @batch without its producer, after a gap if needed. PYR_ERR_FOREIGN:
 * the log has other records there. */
MUST_CHECK enum pyr_err import_batch(struct importer *importer,
                                     struct import_partition *part,
                                     struct bytes batch,
                                     struct pyr_error *reterr);

struct import_record {
    int64_t offset;
    bool has_append_time; /* The source's broker has set the timestamp. */
    struct record record;
};

/** Add @record, which must not be below the `end` of @part. If no batch can hold it, this succeeds
 * and sets *@ret_is_too_large. */
MUST_CHECK enum pyr_err import_record(struct importer *importer,
                                      struct import_partition *part,
                                      const struct import_record *record,
                                      bool *ret_is_too_large,
                                      struct pyr_error *reterr);

/** Add empty batches up to @offset, unless @part has reached it. */
MUST_CHECK enum pyr_err import_skip_to(struct importer *importer,
                                       struct import_partition *part,
                                       int64_t offset,
                                       struct pyr_error *reterr);

/** Send the window, and wait for its appends. */
MUST_CHECK enum pyr_err import_flush(struct importer *importer, struct pyr_error *reterr);

/** Return PYR_ERR_FOREIGN if the log of @part was longer than all that its source has supplied. */
MUST_CHECK enum pyr_err import_check_end(const struct import_partition *part,
                                         struct pyr_error *reterr);
