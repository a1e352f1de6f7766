/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/time_search.h"

#include "kv/replay.h"
#include "partition/log/reader.h"
#include "partition/shard/shard.h"

enum {
    /* Bytes read from a segment by one scan. The record being searched for is almost always in the
     * first batch. */
    SCAN_BYTES = 64 * 1024,
    /* Maximum number of retries when the segment being searched is deleted or rewritten. */
    RETRIES_MAX = 8,
    /* A search for an end stops after this many scans, so that other searches get their turn. */
    END_SCANS_MAX = 256,
};

static void skip_to(struct time_search *search, int64_t offset)
{
    search->offset = MAX(offset, search->offset);
}

void time_search_begin(struct time_search *search,
                       struct io *io,
                       struct partition *partition,
                       int64_t timestamp_ms)
{
    struct segment_view view;

    *search = (struct time_search){.found_ms = -1,
                                   .partition = partition,
                                   .io = io,
                                   .wanted_ms = timestamp_ms};
    if (partition_check(partition, &search->error) != PYR_OK) {
        return;
    }
    if (segment_log_view_time(partition->segments, timestamp_ms, &view, nullptr) == PYR_OK) {
        search->offset = view.info.identity.offset_base;
        segment_log_view_release(partition->segments, &view);
    } else {
        search->offset = partition->offset_written;
    }
}

void time_search_want_from(struct time_search *search, struct record_offset start)
{
    search->record_start = start;
}

void time_search_want_batches(struct time_search *search,
                              struct bytes batches,
                              int64_t internal_count)
{
    search->batches = batches;
    search->internal_count = internal_count;
    search->offset = 0;
}

void time_search_want_end(struct time_search *search, struct time_minimums *minimums, int32_t epoch)
{
    int64_t start = search->partition->offset_start;

    skip_to(search, start);
    /* Also start again once half of the covered records are deleted, to keep the ranges short. */
    if (minimums->width == 0 || minimums->epoch != epoch || search->offset < minimums->scan_first ||
        start - minimums->scan_first > minimums->scan_end - start) {
        minimums->epoch = epoch;
        minimums->scan_first = minimums->scan_end = search->offset;
        minimums->width = 0;
    }
    search->minimums = minimums;
    search->offset = minimums->scan_end;
    search->offset_goal = search->partition->offset_committed;
}

static void add_minimum(struct time_minimums *minimums, int64_t offset, int64_t timestamp_ms)
{
    int64_t *min_ms = minimums->min_ms;

    minimums->base = minimums->width > 0 ? minimums->base : offset;
    int64_t distance = MAX(offset - minimums->base, 0);
    while (distance / TIME_RANGES >= minimums->width) { /* Merge neighboring ranges. */
        size_t kept = minimums->width > 0 ? TIME_RANGES / 2 : 0;
        for (size_t index = 0; index < TIME_RANGES; index++) {
            min_ms[index] =
                index < kept ? MIN(min_ms[2 * index], min_ms[2 * index + 1]) : INT64_MAX;
        }
        minimums->width = MAX(2 * minimums->width, 1);
    }
    min_ms += distance / MAX(minimums->width, 1);
    *min_ms = MIN(*min_ms, timestamp_ms);
}

static int64_t find_end(const struct time_search *search)
{
    const struct time_minimums *minimums = search->minimums;
    int64_t end = partition_record_bounds(search->partition).committed.value;
    int64_t count = TIME_RANGES;

    while (count > 0 && minimums->min_ms[count - 1] > search->wanted_ms) {
        count--;
    }
    return minimums->width > 0 ? MIN(end, minimums->base + count * minimums->width) : end;
}

bool time_search_next(struct time_search *search)
{
    struct partition *partition = search->partition;
    struct cache_cursor cursor = {0};

    partition_view_release(partition, &search->view);
    if (search->is_found || search->error.code != PYR_OK) {
        return false;
    }
    if (search->batches.data) {
        return search->scans++ == 0;
    }
    skip_to(search, partition->offset_start);
    bool is_covered = search->offset >= search->offset_goal;
    if (search->minimums && (is_covered || ++search->scans > END_SCANS_MAX)) {
        search->minimums->scan_end = search->offset;
        search->offset = is_covered ? find_end(search) : INT64_MAX;
        return false;
    }
    if (search->offset >= partition->offset_committed) {
        search->offset = partition_record_bounds(partition).committed.value;
        return false;
    }
    search->record_start = record_offset_max(search->record_start, partition->record_start);
    search->internal_count =
        search->offset - partition_record_offset(partition, search->offset).value;
    return partition_view_acquire(partition, search->offset, &cursor, &search->view,
                                  &search->error) == PYR_OK;
}

/* Look in @batch, which is exactly one batch, for the first record at or after the wanted
 * timestamp. */
static enum pyr_err scan_records(struct time_search *search, struct bytes batch)
{
    struct kv_replay replay;
    struct record_view record;
    int64_t offset_end = 0;

    kv_replay_begin(&replay, search->io, batch, search->offset);
    while (!search->is_found && kv_replay_next(&replay, &record)) {
        int64_t offset = record.offset - search->internal_count;
        if (search->minimums) {
            add_minimum(search->minimums, offset, record.timestamp);
        } else if (record.timestamp >= search->wanted_ms && offset >= search->record_start.value) {
            search->is_found = true;
            search->offset = offset;
            search->found_ms = record.timestamp;
        }
    }
    return kv_replay_end(&replay, &offset_end, &search->error);
}

/* Look in @batches for the first record at or after the wanted timestamp. The batches end at
 * @offset_next. */
static void scan_batches(struct time_search *search, struct bytes batches, int64_t offset_next)
{
    struct batch_header header;

    while (batches.count > 0) {
        if (batch_header_read(batches, &header, &search->error) != PYR_OK) {
            return;
        }
        const struct bytes batch = {batches.data, header.bytes};
        if ((search->minimums || header.max_timestamp >= search->wanted_ms) &&
            (scan_records(search, batch) != PYR_OK || search->is_found)) {
            return;
        }
        search->internal_count += batch_internal_count(batch.data);
        batches = bytes_after(batches, batch.count);
    }
    /* Always advance, so that the search ends whatever the log contains. */
    skip_to(search, offset_next > search->offset ? offset_next : search->offset + 1);
}

static void scan_segment(struct time_search *search)
{
    struct segment_view *view = &search->view.segment;
    struct log_reader reader = {.buffer_bytes_min = SCAN_BYTES + BLOCK_BYTES};
    struct pyr_error error;
    int64_t offset = 0;

    enum pyr_err err = search->minimums
                           ? PYR_OK
                           : segment_view_find_time(view, search->wanted_ms, &offset, &error);
    if (err == PYR_ERR_OUT_OF_RANGE) { /* No batch of this segment is new enough. */
        scan_batches(search, (struct bytes){0}, view->info.end.offset);
        return;
    }
    skip_to(search, offset);
    if (err == PYR_OK && search->offset < search->view.offset_end) {
        const struct segment_read want = {.offset = search->offset,
                                          .offset_end = search->view.offset_end,
                                          .bytes_max = SCAN_BYTES};
        err = log_reader_read(&reader, view, want, &error);
    }
    if (err == PYR_OK) {
        search->internal_count = reader.run.internal_count;
        scan_batches(search, reader.run.data, reader.run.offset_next);
    } else if (err != PYR_ERR_NOT_FOUND || ++search->retries > RETRIES_MAX) {
        search->error = error;
    }
    log_reader_deinit(&reader);
}

void time_search_scan(struct time_search *search)
{
    if (search->batches.data) {
        scan_batches(search, search->batches, 0);
    } else if (search->view.kind == PARTITION_VIEW_CACHE) {
        scan_batches(search, search->view.data, search->view.offset_next);
    } else {
        scan_segment(search);
    }
}
