/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills partitions with the records of another cluster, at their original offsets.
 *
 * A backup supplies whole batches, and a migration supplies single records, which the importer
 * encodes. Empty batches fill the offsets that the source lacks. The batches of any number of
 * partitions are collected in a buffer, the window, and are then appended together.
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
    /* Batches below this offset must not be added to the importer's totals, because they were
     * counted before or were appended by someone else. */
    int64_t counted_end;
    struct client_stream stream;
};

/* The totals of what an importer has appended. They include the empty batches with which it fills
 * gaps in the offsets. */
struct import_totals {
    uint64_t records;
    uint64_t bytes;
    /* When a caller should stop retrying for lack of progress: the time of the latest append plus
     * the client's timeout. 0 before the first append. */
    uint64_t deadline_ns;
};

struct importer;

/** Create an importer that appends to the cluster that @client is connected to. Batches that
 * import_record() builds are compressed with @codec. The caller must call import_destroy. */
struct importer *import_create(struct client *client, enum batch_codec codec);

/** Free @importer, and drop the batches that it has not sent. */
void import_destroy(struct importer *importer);

/** Return what @importer has appended so far. */
struct import_totals import_totals_of(const struct importer *importer);

/* -- Starting and resuming -- */

/** Resume the import of @part at @log_end, the partition's end offset, which the caller has just
 * looked up. The caller then supplies only records from that offset on. */
void import_continue(struct import_partition *part, int64_t log_end);

/** Start an import of @part in which the caller supplies all batches from offset 0. Looks up the
 * partition's end offset, so that the batches which it already has are skipped. */
enum pyr_err import_begin(struct importer *importer,
                          struct import_partition *part,
                          struct pyr_error *reterr);

/** After an error, drop the batches that were not sent yet, and look up the end offset of @part
 * again. The caller must then supply the batches from @offset on again. @offset is an earlier value
 * of part->end. */
enum pyr_err import_rewind(struct importer *importer,
                           struct import_partition *part,
                           int64_t offset,
                           struct pyr_error *reterr);

/** After an error, drop the batches that were not sent yet. The caller must resume each partition
 * that had such batches. Returns the partition whose append has failed, or NULL if the error had
 * another cause. */
struct import_partition *import_discard(struct importer *importer);

/* -- Appending. Any of these may send the window, and return the error of an append. -- */

/** Queue a copy of the intact @batch for appending to @part, without its producer id. Offsets that
 * it skips are filled with empty batches. Returns PYR_ERR_FOREIGN if the partition already has
 * other records at those offsets. */
enum pyr_err import_batch(struct importer *importer,
                          struct import_partition *part,
                          struct bytes batch,
                          struct pyr_error *reterr);

struct import_record {
    int64_t offset;
    bool has_append_time; /* The source's broker has set the timestamp. */
    struct record record;
};

/** Queue @record for appending to @part. Its offset must not be below part->end. If the record is
 * too large for any batch, this sets *@ret_is_too_large and returns PYR_OK. */
enum pyr_err import_record(struct importer *importer,
                           struct import_partition *part,
                           const struct import_record *record,
                           bool *ret_is_too_large,
                           struct pyr_error *reterr);

/** Fill the offsets from part->end up to @offset with empty batches. Does nothing if @part has
 * reached @offset. */
enum pyr_err import_skip_to(struct importer *importer,
                            struct import_partition *part,
                            int64_t offset,
                            struct pyr_error *reterr);

/** Append all queued batches, and wait for the results. */
enum pyr_err import_flush(struct importer *importer, struct pyr_error *reterr);

/** Call after supplying all batches of @part. Returns PYR_ERR_FOREIGN if the partition already
 * extended beyond them, which shows that it has records from elsewhere. */
enum pyr_err import_check_end(const struct import_partition *part, struct pyr_error *reterr);

/* -- Single batches -- */

/** Remove the producer id from @batch, as an import does, because this cluster may give the same id
 * to another producer. */
void import_strip_producer(struct bytes_mut batch);

/** Check that @log has @batch, with the same offsets, timestamps and records. Returns
 * PYR_ERR_FOREIGN if it has something else there, or the error of the fetch. */
enum pyr_err import_compare_batch(struct client *client,
                                  struct client_partition *log,
                                  struct bytes batch,
                                  struct pyr_error *reterr);
