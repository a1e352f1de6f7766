/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the first record at or after a timestamp.
 *
 * The segment index narrows the search to one batch. The records of that batch, and any data that
 * is still only in the write cache, are scanned linearly.
 */
#include "base/assert.h"
#include "embed/log.h"
#include "segment/read.h"

/* Find the offset at which to start scanning for @timestamp_ms: the first matching batch in the
 * segments, or else the first offset not yet flushed to a segment. */
static enum pyr_err find_scan_start(struct pyr_log *log,
                                    int64_t timestamp_ms,
                                    int64_t *ret_offset,
                                    struct pyr_error *reterr)
{
    struct pyr_store *store = log->store;
    struct partition *partition = log->partition;
    struct segment_view view;
    store_lock(store);
    int64_t offset = partition->offset_written;
    enum pyr_err err = partition_check(partition, reterr);
    if (err != PYR_OK) {
        store_unlock(store);
        return err;
    }
    err = segment_log_view_time(partition->segments, timestamp_ms, &view, reterr);
    store_unlock(store);
    if (err == PYR_OK) {
        err = segment_view_find_time(&view, timestamp_ms, &offset, reterr);
        store_lock(store);
        segment_log_view_release(partition->segments, &view);
        store_unlock(store);
    }
    if (err == PYR_OK || err == PYR_ERR_NOT_FOUND || err == PYR_ERR_OUT_OF_RANGE) {
        *ret_offset = offset;
        return PYR_OK;
    }
    return err;
}

/* Advance @reader to the first record at or after @timestamp_ms. If there is none, *@ret_offset is
 * the end of the log. */
static enum pyr_err scan_to_timestamp(struct pyr_reader *reader,
                                      int64_t timestamp_ms,
                                      int64_t *ret_offset,
                                      struct pyr_error *reterr)
{
    struct pyr_record record = {.timestamp_ms = INT64_MIN};
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && record.timestamp_ms < timestamp_ms) {
        err = pyr_reader_next(reader, 0, &record, reterr);
    }
    *ret_offset = err == PYR_OK ? record.offset : pyr_reader_position(reader).offset;
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
}

enum pyr_err pyr_log_find_time(struct pyr_log *log,
                               int64_t timestamp_ms,
                               struct pyr_position *ret_position,
                               struct pyr_error *reterr)
{
    struct pyr_store *store = log->store;
    struct pyr_reader *reader = NULL;
    int64_t offset = 0;
    enum pyr_err err = store_check_fork(store, reterr);
    if (err == PYR_OK) {
        err = find_scan_start(log, timestamp_ms, &offset, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    store_lock(store);
    int64_t first = log->partition->offset_start;
    int64_t end = log->partition->offset_committed;
    store_unlock(store);
    offset = offset < first ? first : offset > end ? end : offset;
    err = pyr_reader_open(log, offset, &reader, reterr);
    if (err != PYR_OK) {
        return err;
    }
    err = scan_to_timestamp(reader, timestamp_ms, &offset, reterr);
    pyr_reader_close(reader);
    if (err != PYR_OK) {
        return err;
    }
    store_lock(store);
    ASSERT(offset <= log->partition->offset_committed);
    *ret_position =
        (struct pyr_position){.segment = segment_log_segment_of(log->partition->segments, offset),
                              .offset = offset};
    store_unlock(store);
    return PYR_OK;
}
