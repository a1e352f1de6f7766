/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/loss_scan.h"

#include "partition/log/internal.h"
#include "wal/inspect.h"

enum { SCAN_READ_BYTES = 256 * KIB };

/* -- Reading one log's batches from the WAL -- */

/* The shard goes on writing to its WAL, and may even recycle the files. That is harmless, because a
 * segment takes back only batches that reproduce its hashes (SEG-15). */
struct wal_cursor {
    const struct loss_scan *scan;
    struct wal_inspect *inspect; /* NULL until the first batch is needed. */
    uint64_t run;                /* The highest run number of the flushes so far. */
    bool is_in_flush;
    bool is_at_end;
    struct wal_entry append; /* The log's append at which the cursor stands; zeroed at first. */
    struct pyr_error error;  /* Why the cursor has ended early. */
};

/* Return the next entry of any log in @ret_entry, or false at the end. */
static bool read_next_entry(struct wal_cursor *cursor, struct wal_inspect_entry *ret_entry)
{
    while (!cursor->is_in_flush || !wal_inspect_entry(cursor->inspect, ret_entry)) {
        const struct wal_flush_header *header = NULL;
        if (wal_inspect_next_lost(cursor->inspect, &header, &cursor->error) != PYR_OK || !header) {
            return false;
        }
        /* A flush of an earlier run is left over from a torn write. */
        cursor->is_in_flush = header->run >= cursor->run;
        cursor->run = MAX(header->run, cursor->run);
    }
    return true;
}

/* A segment_source_fn. */
static struct bytes find_in_wal(void *ctx, int64_t offset)
{
    struct wal_cursor *cursor = ctx;
    const struct segment_view *view = &cursor->scan->view;

    if (!cursor->inspect && !cursor->is_at_end) {
        cursor->is_at_end = wal_inspect_open(view->io, cursor->scan->wal_dir, NULL, NULL,
                                             &cursor->inspect, &cursor->error) != PYR_OK;
        if (cursor->inspect) {
            wal_inspect_rewind(cursor->inspect);
        }
    }
    while (!cursor->is_at_end &&
           (cursor->append.kind != WAL_ENTRY_APPEND || cursor->append.offset < offset)) {
        struct wal_inspect_entry next;
        if (!read_next_entry(cursor, &next)) {
            cursor->is_at_end = true;
        } else if (log_id_equal(&next.entry.log, &view->info.identity.log)) {
            cursor->append = next.entry;
        }
    }
    bool is_found = !cursor->is_at_end && cursor->append.offset == offset;
    return is_found ? cursor->append.parts[0] : (struct bytes){0};
}

/* -- Scanning -- */

/* What loss_scan_run() needs while it runs. Many scans can wait for their next job, so they hold no
 * buffers meanwhile. */
struct scan_job {
    struct loss_scan *scan;
    struct wal_cursor cursor;
    struct bytes_mut buffer;
    uint64_t bytes;
};

/* Advance over the intact batches that come next. */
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

/* Restore the gap that comes next, or else count it. */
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
        if (err_is_shortage(err)) {
            return err;
        }
        if (err == PYR_OK && pass_batches(job, NULL) == PYR_OK) {
            return PYR_OK;
        }
        scan->wal_offset = job->cursor.is_at_end ? INT64_MAX : job->cursor.append.offset;
    }
    segment_loss_add(&scan->found, &gap, scan->start);
    segment_loss_add_range(&scan->ranges, &gap, scan->start);
    scan->offset = gap.offset_end;
    job->bytes += gap.position_end - gap.position;
    return PYR_OK;
}

enum pyr_err loss_scan_run(struct loss_scan *scan, uint64_t bytes, struct pyr_error *reterr)
{
    struct scan_job job = {.scan = scan, .cursor.scan = scan};
    enum pyr_err err = PYR_OK;
    ASSERT(scan->view.segment);

    while (err == PYR_OK && job.bytes < bytes && !loss_scan_is_done(scan)) {
        err = pass_batches(&job, reterr);
        if (err == PYR_ERR_CORRUPT) {
            err = pass_gap(&job, reterr);
        }
    }
    wal_inspect_close(job.cursor.inspect);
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
    if (partition->works[WORK_APPEND] || segment_recreate_is_due(partition->segments) ||
        segment_log_close_at(partition->segments, view.info.identity.offset_base) == 0) {
        segment_log_view_release(partition->segments, &view);
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being written", partition->name);
    }
    *scan = (struct loss_scan){.view = view,
                               .start = partition->record_start,
                               .offset = view.info.identity.offset_base,
                               .offset_end = view.info.end.offset};
    dir_wal_path(shard->dir, shard->dir->wal_generation, shard->options.index, scan->wal_dir);
    return PYR_OK;
}

void loss_scan_end(struct partition *partition, struct loss_scan *scan)
{
    if (scan->view.segment) {
        segment_log_view_release(partition->segments, &scan->view);
        scan->view.segment = NULL;
    }
}

/* -- Rewriting -- */

enum pyr_err loss_check_fill(const struct partition *partition,
                             int64_t offset,
                             struct pyr_error *reterr)
{
    /* Copied segments count as compacted through their first offset, even if compaction never ran
     * (compaction_marks_accept). */
    int64_t base =
        MAX(segment_log_segment_of(partition->segments, offset), partition->offset_start);
    if (base + 1 < partition->cleaned.end) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "the damaged part of log '%s' has been compacted, so records from a backup "
                       "could bring back deleted keys; restore the whole backup instead, or accept "
                       "the loss",
                       partition->name);
    }
    return PYR_OK;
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
