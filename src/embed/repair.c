/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repairs the damaged segments of an embedded log, on the caller's thread. The steps are those of a
 * node's sole replica; see partition/log/loss_scan.h.
 */
#include <inttypes.h>
#include <string.h>

#include "base/reserved.h"
#include "embed/log.h"
#include "io/grow.h"
#include "partition/log/loss_scan.h"
#include "partition/log/partition.h"
#include "partition/replica/replica.h"

struct repair {
    struct pyr_log *log;
    struct pyr_repair_options options;
    struct pyr_log *backup; /* The copy of `log`; NULL until it is needed. */
    struct pyr_repair result;

    /* The current segment. */
    struct loss_scan scan;
    uint8_t *copies; /* Its damaged batches that the backup has. */
    size_t copies_bytes;
    size_t copies_capacity;
    int64_t copied_count; /* How many damaged records those are. */
};

/* Let the shard of @log work for a moment. The caller holds the store lock. */
static enum pyr_err let_shard_work(struct pyr_log *log, struct pyr_error *reterr)
{
    struct shard *shard = log->partition->shard;

    shard_hurry(shard);
    store_wait_for_space(log->store, shard);
    TRY(partition_check(log->partition, reterr));
    return shard_space(shard, reterr);
}

/* -- Finding the damage -- */

static enum pyr_err begin_scan(struct pyr_log *log,
                               int64_t offset,
                               struct loss_scan *scan,
                               struct pyr_error *reterr)
{
    enum pyr_err err = partition_check(log->partition, reterr);

    while (err == PYR_OK) {
        err = loss_scan_begin(log->partition, offset, scan, reterr);
        if (err != PYR_ERR_BUSY) {
            break;
        }
        err = let_shard_work(log, reterr);
    }
    return err;
}

/* Scan the segment that has @offset from there on, but not beyond @offset_end. */
static enum pyr_err scan_segment(struct pyr_log *log,
                                 int64_t offset,
                                 int64_t offset_end,
                                 struct loss_scan *scan,
                                 struct pyr_error *reterr)
{
    store_lock(log->store);
    enum pyr_err err = begin_scan(log, offset, scan, reterr);
    store_unlock(log->store);
    TRY(err);

    scan->offset = MAX(scan->offset, offset);
    scan->offset_end = MIN(scan->offset_end, offset_end);
    err = loss_scan_run(scan, UINT64_MAX, reterr);

    store_lock(log->store);
    loss_scan_end(log->partition, scan);
    store_unlock(log->store);
    return err;
}

enum pyr_err log_restore_gap(struct pyr_log *log, int64_t offset, struct pyr_error *reterr)
{
    struct loss_scan scan;

    if (scan_segment(log, offset, offset + 1, &scan, nullptr) != PYR_OK) {
        return PYR_ERR_CORRUPT;
    }
    if (scan.found.record_count == 0) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_CORRUPT,
                   "the records at offsets %" PRId64 " to %" PRId64 " of log '%s' are damaged; "
                   "call pyr_log_repair, or run 'pyralog log repair'",
                   scan.found.first.value, scan.found.end.value - 1, log->partition->name);
}

/* -- Reading the backup -- */

/* Keep those of @batches that have records in @range. */
static enum pyr_err keep_copies(struct repair *repair,
                                struct bytes batches,
                                struct segment_loss_range range,
                                struct pyr_error *reterr)
{
    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        int64_t first = MAX(iter.header.base_offset, range.first.value);
        int64_t end = MIN(batch_offset_end(&iter.header), range.end.value);
        if (first >= end || iter.header.record_count == 0) {
            continue;
        }
        if (!IO_RESERVE(repair->log->store->io, &repair->copies, &repair->copies_capacity,
                        repair->copies_bytes + iter.data.count)) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while reading the backup");
        }
        memcpy(repair->copies + repair->copies_bytes, iter.data.data, iter.data.count);
        repair->copies_bytes += iter.data.count;
        repair->copied_count += end - first;
    }
    return PYR_OK;
}

static enum pyr_err copy_range(struct repair *repair,
                               struct segment_loss_range range,
                               struct pyr_error *reterr)
{
    struct pyr_log_stats stat;
    struct pyr_reader *reader = nullptr;

    pyr_log_stat(repair->backup, &stat);
    int64_t first = MAX(range.first.value, stat.offset_first);
    int64_t end = MIN(range.end.value, stat.offset_committed);
    if (first >= end) {
        return PYR_OK;
    }
    enum pyr_err err = pyr_reader_open(repair->backup, first, &reader, reterr);
    while (err == PYR_OK && pyr_reader_position(reader).offset < end) {
        const void *data = nullptr;
        size_t bytes = 0;
        err = pyr_reader_next_bytes(reader, 0, &data, &bytes, reterr);
        if (err == PYR_OK) {
            err = keep_copies(repair, (struct bytes){data, bytes}, range, reterr);
        }
    }
    pyr_reader_close(reader);
    return err;
}

static enum pyr_err read_backup(struct repair *repair, struct pyr_error *reterr)
{
    const struct segment_loss_ranges *ranges = &repair->scan.ranges;
    struct pyr_log *log = repair->log;

    store_lock(log->store);
    enum pyr_err refusal = loss_check_fill(log->partition, ranges->rows[0].first.value, reterr);
    store_unlock(log->store);
    if (refusal != PYR_OK) {
        return repair->options.accept_loss ? PYR_OK : refusal;
    }

    if (!repair->backup) {
        TRY(log_open_backup(log, repair->options.backup, &repair->backup, reterr));
    }
    for (uint32_t index = 0; index < ranges->count; index++) {
        TRY_WRAP(copy_range(repair, ranges->rows[index], reterr), reterr, "read the backup");
    }
    return PYR_OK;
}

/* -- Rewriting -- */

/* Run @drop for the segment that ends at @end. The caller holds the store lock. */
static enum pyr_err run_drop(struct pyr_log *log,
                             int64_t end,
                             struct loss_drop *drop,
                             struct pyr_error *reterr)
{
    struct partition *partition = log->partition;
    enum pyr_err err = PYR_OK;

    TRY(partition_check(partition, reterr));
    while (!loss_prepare_drop(partition, end)) {
        TRY(let_shard_work(log, reterr));
    }
    loss_request_drop(partition, drop);
    /* Retention may delete the segment meanwhile. */
    while (err == PYR_OK && !drop->is_done && partition->offset_start < end) {
        err = let_shard_work(log, reterr);
    }
    loss_request_drop(partition, nullptr);
    TRY(err);
    return drop->error.code == PYR_OK
               ? PYR_OK
               : err_set(reterr, drop->error.code, "%s", drop->error.message);
}

static void add_to_result(struct pyr_repair *result, const struct segment_compact_report *report)
{
    result->records_filled += report->filled_count;
    if (report->lost.record_count == 0) {
        return;
    }
    if (result->records_lost == 0) {
        result->offset_first = report->lost.first.value;
    }
    result->offset_end = report->lost.end.value;
    result->records_lost += report->lost.record_count;
}

/* Remove the gaps that the scan of @repair has found. */
static enum pyr_err repair_segment(struct repair *repair, struct pyr_error *reterr)
{
    const struct segment_loss *found = &repair->scan.found;
    struct pyr_store *store = repair->log->store;

    repair->copies_bytes = 0;
    repair->copied_count = 0;
    if (repair->options.backup) {
        TRY(read_backup(repair, reterr));
    }
    if (repair->copied_count < found->record_count && !repair->options.accept_loss) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "there is no copy of %" PRId64 " of the damaged records at offsets %" PRId64
                       " to %" PRId64 "; name a backup that has them, or accept the loss",
                       found->record_count - repair->copied_count, found->first.value,
                       found->end.value - 1);
    }
    struct loss_drop drop = {.permission = {.offset = found->first.value,
                                            .start = repair->scan.start,
                                            .accepted = *found,
                                            .copies = {repair->copies, repair->copies_bytes}}};
    if (!repair->options.accept_loss) {
        drop.permission.accepted.record_count = 0;
    }

    store_lock(store);
    enum pyr_err err = run_drop(repair->log, repair->scan.offset_end, &drop, reterr);
    store_ensure_driver(store);
    store_unlock(store);
    if (err == PYR_OK) {
        add_to_result(&repair->result, &drop.report);
    }
    return err;
}

static enum pyr_err repair_segments(struct repair *repair, struct pyr_error *reterr)
{
    struct pyr_log_stats stat;

    pyr_log_stat(repair->log, &stat);
    for (int64_t offset = stat.offset_first; offset < stat.offset_committed;) {
        enum pyr_err err = scan_segment(repair->log, offset, INT64_MAX, &repair->scan, reterr);
        if (err == PYR_ERR_OUT_OF_RANGE) {
            /* Retention has passed the offset, or the rest of the log is not in a segment yet. */
            pyr_log_stat(repair->log, &stat);
            offset = stat.offset_first > offset ? stat.offset_first : INT64_MAX;
            continue;
        }
        TRY(err);
        if (repair->scan.found.record_count > 0) {
            TRY(repair_segment(repair, reterr));
        }
        offset = repair->scan.offset_end;
    }
    return PYR_OK;
}

enum pyr_err pyr_log_repair(struct pyr_log *log,
                            const struct pyr_repair_options *options,
                            struct pyr_repair *ret_repair,
                            struct pyr_error *reterr)
{
    struct repair repair = {.log = log};
    TRY(store_check_fork(log->store, reterr));
    if (options) {
        TRY(RESERVED_CHECK(options, reterr));
        repair.options = *options;
    }

    store_lock(log->store);
    bool is_in_use = log->is_table || log->is_repairing;
    log->is_repairing |= !is_in_use;
    store_unlock(log->store);
    if (is_in_use) {
        return err_set(reterr, PYR_ERR_LOCKED,
                       "cannot repair log '%s' while it is open as a table, or being repaired",
                       log->partition->name);
    }

    enum pyr_err err = repair_segments(&repair, reterr);
    IGNORE_ERROR(log_close(repair.backup, nullptr), "the backup was only read");
    io_free(log->store->io, repair.copies);

    store_lock(log->store);
    log->is_repairing = false;
    if (err == PYR_OK) {
        partition_clear_scrub_damage(log->partition);
    }
    store_unlock(log->store);

    if (ret_repair) {
        *ret_repair = repair.result;
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "repair log '%s'", log->partition->name);
    }
    return err;
}
