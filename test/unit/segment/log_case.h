/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fixture for segment tests: a log whose records verify themselves.
 *
 * Each value is derived from its offset and epoch, so a reader can detect a wrong record without a
 * reference list, even after crashes.
 */
#pragma once

#include "segment/log.h"
#include "segment/read.h"
#include "segment/remove.h"

/* One log under test. */
struct log_case {
    struct io *io;
    const char *dir;
    struct file_cache files;
    struct segment_log_options options;
    struct segment_log *log;
    struct segment_report report;      /* From the last open. */
    struct pyr_error error;            /* From the last failed call. */
    struct segment_end recovery_point; /* Recovery point: the result of the last sync. */
    int64_t start;                     /* Log start offset for the next open. */
    bool may_repair;
    bool is_only_copy;
    int32_t epoch;
    int64_t clock_ms;
    int64_t timestamp_ms;       /* Timestamp of the next batch. */
    uint32_t records_per_batch; /* 0 means 3. */
    uint32_t value_bytes;       /* Padding added to each value. */
    const char *key;            /* Key of every record, or NULL. */
};

/** Create a log in @dir with segments of @segment_bytes, without opening it. */
void log_case_init(struct log_case *subject, struct io *io, const char *dir, int64_t segment_bytes);

/** Open the log at the saved recovery point. */
enum pyr_err log_case_open(struct log_case *subject);

/** Close the log if it is open. */
void log_case_close(struct log_case *subject);

/** Append @batches batches, using as many jobs as needed. */
enum pyr_err log_case_append(struct log_case *subject, uint32_t batches);

/** Append @batch, after giving it the log end offset and the current epoch. */
enum pyr_err log_case_append_batch(struct log_case *subject, struct bytes_mut batch);

/** Sync the log and save the new recovery point. */
enum pyr_err log_case_sync(struct log_case *subject);

/** Return the log end offset. */
int64_t log_case_end(const struct log_case *subject);

/** Read and verify all records from @offset, @bytes_max at a time. Return their number, or -1 with
 * subject->error set. */
int64_t log_case_read(struct log_case *subject, int64_t offset, size_t bytes_max);

/** Verify the first batch in @data. Return the number of its records in [@offset, @offset_end), and
 * its size in *@ret_bytes. */
int64_t log_case_check(struct bytes data, int64_t offset, int64_t offset_end, size_t *ret_bytes);

/** Build a batch at @offset in @memory, as log_case_append does. */
struct bytes log_case_batch(struct log_case *subject, struct bytes_mut memory, int64_t offset);

/** Return the path of a segment's file, in one of a few rotating buffers. */
const char *log_case_path(struct log_case *subject, int64_t base, enum segment_kind kind);

/** Read a whole file, or return NULL if it is missing. The caller must free() the result. */
uint8_t *log_case_load(struct io *io, const char *path, size_t *ret_count);

/** Write @data at @position of the file @path, creating it if needed. Empty @data truncates the
 * file there. */
void log_case_poke(struct io *io, const char *path, int64_t position, struct bytes data);
