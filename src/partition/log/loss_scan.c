/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/loss_scan.h"

#include "partition/log/internal.h"
#include "partition/log/wal_cursor.h"

enum { SCAN_READ_BYTES = 256 * KIB };

/* -- Scanning -- */

/* Return the copy of the batch at @offset from the WAL (a segment_source_fn). The shard goes on
 * writing to its WAL, and may even recycle the files. That is harmless, because a batch is restored
 * to a segment only if it matches the hashes in the segment's index (SEG-15). */
static struct bytes find_in_wal(void *ctx, int64_t offset)
{
    return wal_cursor_find(ctx, offset);
}

/* The temporary state of one call of loss_scan_run(). It is separate from struct loss_scan so that
 * scans hold no buffers between calls, because many of them may be waiting. */
struct scan_job {
    struct loss_scan *scan;
    struct wal_cursor cursor;
    struct bytes_mut buffer;
    uint64_t bytes;
};

/* Advance the scan over the intact batches at its current offset. */
static enum pyr_err pass_batches(struct scan_job *job, struct pyr_error *reterr)
{
    struct loss_scan *scan = job->scan;
    const struct segment_read want = {.offset = scan->offset,
                                      .offset_end = INT64_MAX,
                                      .bytes_max = SCAN_READ_BYTES};
    struct segment_run run = {0};

    TRY(segment_view_read_into(&scan->view, want, &job->buffer, &run, reterr));
    segment_handle_release(run.handle);
    scan->offset = run.offset_next;
    job->bytes += run.data.count;
    return PYR_OK;
}

/* Handle the damaged batches at the scan's current offset: restore them from the WAL if possible,
 * and otherwise count them as lost and skip them. */
static enum pyr_err pass_gap(struct scan_job *job, struct pyr_error *reterr)
{
    struct loss_scan *scan = job->scan;
    struct segment_gap gap;

    TRY(segment_gap_find(&scan->view, scan->offset, &gap, reterr));
    scan->is_damaged = true;
    if (gap.offset_end > scan->wal_offset) {
        enum pyr_err err =
            segment_gap_restore(&scan->view, &gap, find_in_wal, &job->cursor, reterr);
        if (err_is_shortage(job->cursor.error.code)) {
            return err_set(reterr, job->cursor.error.code, "%s", job->cursor.error.message);
        }
        if (err == PYR_OK) {
            err = pass_batches(job, reterr);
        }
        if (err == PYR_OK || err_is_shortage(err)) {
            return err;
        }
        scan->wal_offset = job->cursor.is_at_end ? INT64_MAX : job->cursor.append.offset;
    }
    scan->has_gaps = true;
    segment_loss_add(&scan->found, &gap, scan->start);
    segment_loss_add_range(&scan->ranges, &gap, scan->start);
    scan->offset = gap.offset_end;
    job->bytes += gap.position_end - gap.position;
    return PYR_OK;
}

enum pyr_err loss_scan_run(struct loss_scan *scan, uint64_t bytes, struct pyr_error *reterr)
{
    struct scan_job job = {
        .scan = scan,
        .cursor = {.dir = scan->dir, .shard = scan->shard, .log = scan->view.info.identity.log}};
    enum pyr_err err = PYR_OK;
    ASSERT(scan->view.segment);

    while (err == PYR_OK && job.bytes < bytes && !loss_scan_is_done(scan)) {
        err = pass_batches(&job, reterr);
        if (err == PYR_ERR_CORRUPT) {
            err = pass_gap(&job, reterr);
        }
    }
    wal_cursor_close(&job.cursor);
    io_free(scan->view.io, job.buffer.data);
    return err;
}

enum pyr_err loss_scan_begin(struct partition *partition,
                             int64_t offset,
                             struct loss_scan *scan,
                             struct pyr_error *reterr)
{
    const struct shard *shard = partition->shard;
    struct segment_view view;

    TRY(segment_log_view_retained(partition->segments, offset, &view, reterr));
    if (partition->works[WORK_APPEND] ||
        segment_log_close_at(partition->segments, view.info.identity.offset_base) == 0) {
        segment_log_view_release(partition->segments, &view);
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being written", partition->name);
    }
    *scan = (struct loss_scan){.view = view,
                               .dir = shard->dir,
                               .shard = shard->options.index,
                               .start = partition->record_start,
                               .offset = view.info.identity.offset_base,
                               .offset_end = view.info.end.offset};
    return PYR_OK;
}

void loss_scan_end(struct partition *partition, struct loss_scan *scan)
{
    if (scan->view.segment) {
        segment_log_view_release(partition->segments, &scan->view);
        scan->view.segment = nullptr;
    }
}

/* -- Rewriting -- */

enum pyr_err loss_check_fill(const struct partition *partition,
                             int64_t offset,
                             struct pyr_error *reterr)
{
    /* After segments are copied from a peer, `cleaned.end` can be one past their first offset even
     * if compaction never ran (see compaction_marks_accept). The `+ 1` below keeps such a segment
     * from counting as compacted. */
    int64_t base =
        MAX(segment_log_segment_of(partition->segments, offset), partition->offset_start);
    if (base + 1 >= partition->cleaned.end) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_UNSUPPORTED,
                   "the damaged part of log '%s' has been compacted, so records from a backup "
                   "could bring back deleted keys; restore the whole backup instead, or accept "
                   "the loss",
                   partition->name);
}

bool loss_prepare_drop(struct partition *partition, int64_t end)
{
    struct shard *shard = partition->shard;

    if (partition->checkpoint.durable.segment >= end) {
        return true;
    }
    bool is_followed =
        partition->offset_committed > end || segment_log_end(partition->segments).segment >= end;
    if (!is_followed) {
        flush_roll_now(partition);
    } else if (shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        shard_checkpoint_request(shard);
    }
    return false;
}
