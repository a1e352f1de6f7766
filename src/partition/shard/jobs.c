/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/shard/jobs.h"

#include <errno.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "partition/shard/internal.h"

/* Read the synced bytes of the segment's last, partly filled disk block. The checkpoint keeps a
 * copy of them. */
static void work_tail_read(struct work *work)
{
    const struct segment_sync *sync = &work->as.sync;
    char path[PATH_BYTES_MAX];
    int64_t position = (int64_t)align_down(sync->end.bytes, BLOCK_BYTES);
    work->tail_bytes = sync->end.bytes - (uint32_t)position;
    work->tail_error = 0;
    work->is_tail_unreadable = false;
    if (sync->err != PYR_OK || work->tail_bytes == 0) {
        return;
    }
    /* Take the segment's last block from memory instead of reading it back. This log keeps two
     * local copies of each segment, so one unreadable file must not fail the sync. */
    if (sync->is_mirrored && sync->count > 0) {
        memcpy(work->tail, sync->tail, work->tail_bytes);
        return;
    }
    segment_log_path(path, sync->dir, sync->end.segment);
    size_t count = 0;
    struct bytes_mut span = {work->tail, work->tail_bytes};
    work->tail_error = io_path_read(sync->io, path, span, position, &count);
    if (io_error_is_damage(work->tail_error) && sync->count > 0) {
        memcpy(work->tail, sync->tail, work->tail_bytes);
        work->is_tail_unreadable = true;
        work->tail_error = 0;
    } else if (work->tail_error == 0 && count != work->tail_bytes) {
        work->tail_error = sync->checks_files ? ENOENT : EIO;
    }
    enum pyr_err err = err_from_errno(work->tail_error);
    if (err == PYR_ERR_DISK_FULL || err == PYR_ERR_NOT_FOUND || err_is_shortage(err)) {
        /* Treat the sync as not done, so that it can be retried. */
        work->as.sync.err =
            err_set_errno(&work->as.sync.error, work->tail_error, "read back '%s'", path);
    }
}

static enum segment_step work_step(struct work *work, bool may_block)
{
    if (work->kind == WORK_APPEND) {
        return segment_append_step(&work->as.append, &work->transfer, may_block);
    }
    enum segment_step step = segment_sync_step(&work->as.sync, &work->transfer, may_block);
    if (step == SEGMENT_STEP_DONE) {
        work_tail_read(work);
    }
    return step;
}

static uint64_t work_step_bytes(const struct work *work)
{
    return work->is_paced ? PACED_STEP_BYTES : HURRIED_STEP_BYTES;
}

/* Run a background job, or its next step, on the thread pool. The job touches only its own struct
 * work. */
static void work_run(struct io_job *job)
{
    struct work *work = job->ctx;
    work->step = SEGMENT_STEP_DONE;
    switch (work->kind) {
    case WORK_APPEND:
    case WORK_SYNC:
        work->step = work_step(work, true);
        return;
    case WORK_PREPARE:
        segment_prepare_run(&work->as.prepare);
        return;
    case WORK_REMOVE:
        if (segment_removal_step(&work->as.removal, work->removal_bytes)) {
            work->step = SEGMENT_STEP_BLOCK;
        }
        return;
    case WORK_COMPACT:
        segment_compact_run(work->as.compact, work->compaction_bytes);
        return;
    case WORK_SCRUB:
        segment_scrub_run(work->as.scrub);
        return;
    case WORK_CLEAR:
    case WORK_PROGRESS_FILE:
    case WORK_CLOCK_FILE:
    case WORK_CREATE:
    case WORK_LIST:
        work->run(work);
        return;
    case WORK_KINDS:
        break;
    }
    ASSERT(false);
}

static void work_transfer_complete(struct io_transfer *transfer);

/* Return the cost of the next step of @work, for the disk scheduler. */
static uint64_t step_cost_bytes(const struct work *work, bool is_first)
{
    const struct io_transfer *transfer = &work->transfer;
    if (work->step == SEGMENT_STEP_IO && transfer->kind == IO_OP_SYNC) {
        return FSYNC_COST_BYTES;
    }
    if (work->step == SEGMENT_STEP_IO) {
        bool is_buffered =
            transfer->kind == IO_OP_WRITE && transfer->file != work->as.append.direct;
        /* Charge for at most step_bytes. A request to write back a file range may cover more, but
         * earlier steps have usually written the start of that range already. */
        size_t step_bytes = work->as.append.data.step_bytes;
        size_t bytes = step_bytes > 0 ? MIN(transfer->count, step_bytes) : transfer->count;
        return is_buffered ? 0 : bytes;
    }
    if (work->kind == WORK_SYNC && is_first) {
        return (uint64_t)work->as.sync.full_count * SEGMENT_KIND_COUNT * FSYNC_COST_BYTES;
    }
    if (work->kind == WORK_REMOVE) {
        return work->as.removal.shrinking ? PACED_STEP_BYTES / 2 : FSYNC_COST_BYTES;
    }
    bool is_freeing = (work->kind == WORK_CLEAR && !is_first) ||
                      (work->kind == WORK_COMPACT && segment_compact_is_freeing(work->as.compact));
    if (is_freeing) {
        return PACED_STEP_BYTES / 2;
    }
    /* The next step's size is unknown, so use that of the previous step. */
    if (work->kind == WORK_COMPACT) {
        return MIN(work->partition->compaction.step_bytes, PACED_STEP_BYTES) / 2;
    }
    if (work->kind == WORK_SCRUB) {
        return work->as.scrub->bytes_max;
    }
    static const uint64_t costs[WORK_KINDS] = {[WORK_APPEND] = FSYNC_COST_BYTES / 4,
                                               [WORK_PREPARE] = FSYNC_COST_BYTES / 4,
                                               [WORK_CLEAR] = FSYNC_COST_BYTES,
                                               [WORK_CREATE] = 3 * FSYNC_COST_BYTES};
    return is_first ? costs[work->kind] : 0;
}

/* Return whether the latency of appends matters less than finishing the background work. */
static bool is_urgent(const struct shard *shard)
{
    return shard->is_stopping || shard->is_disk_full || shard->is_space_low;
}

/* Return how far behind the flushes, checkpoints and compactions of @shard are, from 0 to
 * BACKLOG_FULL. This speeds up all jobs, because a job that the disk scheduler delays holds a slot
 * that a more urgent job may need. */
static uint32_t shared_backlog(const struct shard *shard, uint64_t now_ns)
{
    if (now_ns < shard->hurry_until_ns || is_urgent(shard)) {
        return BACKLOG_FULL;
    }
    uint32_t flush = flush_backlog(shard, now_ns);
    uint32_t checkpoint = checkpoint_backlog(shard, now_ns);
    uint32_t backlog = MAX(flush, checkpoint);

    /* Compaction's backlog also speeds up a running checkpoint, because a compaction may have to
     * wait for that checkpoint. */
    if (shard->cleaner.running > 0 || shard->checkpoint.state != SHARD_CHECKPOINT_IDLE) {
        backlog = MAX(backlog, shard->cleaner.backlog);
    }
    return backlog;
}

/* Return how far behind the job @work is, regardless of the shard's other jobs, from 0 to
 * BACKLOG_FULL. */
static uint32_t own_backlog(const struct work *work, uint64_t now_ns)
{
    const struct shard *shard = work->shard;
    const struct partition *log = work->partition;

    if (log && (!log->options.is_cached || log->is_deleting || log->is_compaction_paused)) {
        return BACKLOG_FULL;
    }
    /* Do not throttle the jobs of a follower that is catching up, because its leader already
     * throttles what it sends (throttle.h). */
    if (log && log->offset_end < log->offset_awaited) {
        return BACKLOG_FULL;
    }
    /* Run at full speed, because a client's write cannot be acknowledged until this flush is
     * done. */
    if (log && flush_acknowledgeable_end(log) < log->offset_committed) {
        return BACKLOG_FULL;
    }
    if (log && work->kind == WORK_COMPACT) {
        return disk_scheduler_backlog_by_age(&shard->dir->scheduler,
                                             now_ns - log->compaction.start_ns, COMPACT_SPREAD_NS);
    }
    if (work->kind == WORK_REMOVE) {
        return backlog_of(now_ns - shard->retention.removal_start_ns, REMOVAL_SPREAD_NS);
    }
    if (work->kind == WORK_CLEAR) {
        return backlog_of(now_ns - shard->deleted_pass_ns, REMOVAL_SPREAD_NS);
    }
    return 0;
}

static uint32_t work_backlog(const struct work *work, uint64_t now_ns)
{
    uint32_t own = own_backlog(work, now_ns);
    uint32_t shared = shared_backlog(work->shard, now_ns);

    return MAX(own, shared);
}

static void step_start(struct io_timer *timer)
{
    struct work *work = timer->ctx;
    if (work->step == SEGMENT_STEP_IO) {
        work->transfer.is_background = true;
        work->transfer.complete = work_transfer_complete;
        work->transfer.ctx = work;
        work->start_ns = io_now_mono_ns(work->shard->io);
        io_transfer_start(work->shard->loop, &work->transfer);
    } else {
        work->removal_bytes = is_urgent(work->shard) ? INT64_MAX : (int64_t)work_step_bytes(work);
        io_job_start(work->shard->loop, &work->job);
    }
}

/* Set how many bytes each of the next steps of a flush or a compaction may write or read at
 * once. */
static void set_step_bytes(struct work *work)
{
    uint64_t write_bytes = disk_scheduler_step_bytes(&work->shard->dir->scheduler);

    if (work->kind == WORK_APPEND) {
        work->as.append.data.step_bytes = work->is_paced ? write_bytes : 0;
    }
    work->compaction_bytes =
        work->is_paced ? MIN(2 * write_bytes, PACED_STEP_BYTES) : HURRIED_STEP_BYTES;
}

/* Start @step of @work as soon as the disk scheduler allows it. */
static void step_schedule(struct work *work, enum segment_step step, bool is_first)
{
    ASSERT(work->state == WORK_STATE_RUNNING);

    if (step == SEGMENT_STEP_DONE) {
        work->state = WORK_STATE_FINISHED;
        return;
    }
    struct shard *shard = work->shard;
    work->step = step;
    work->timer = (struct io_timer){.fire = step_start, .ctx = work};
    uint64_t now_ns = io_now_mono_ns(shard->io);
    struct disk_scheduler *scheduler = &shard->dir->scheduler;
    uint32_t backlog = work_backlog(work, now_ns);
    work->is_paced = disk_scheduler_is_pacing(scheduler, backlog, now_ns);
    work->cost_bytes = step_cost_bytes(work, is_first);
    set_step_bytes(work);
    uint64_t start_ns = disk_scheduler_reserve(scheduler, work->cost_bytes, backlog, now_ns);
    if (start_ns > now_ns) {
        io_timer_start(shard->loop, &work->timer, start_ns);
    } else {
        step_start(&work->timer);
    }
}

void shard_hurry(struct shard *shard)
{
    shard->hurry_until_ns = io_now_mono_ns(shard->io) + DISK_WAIT_NS_MAX;
}

void shard_hurry_works(struct shard *shard)
{
    uint64_t now_ns = 0;
    bool is_full = false;

    for (struct work *work = shard->works; work < shard->works + SHARD_JOBS_MAX; work++) {
        if (!work->timer.is_started) {
            continue;
        }
        if (now_ns == 0) {
            now_ns = io_now_mono_ns(shard->io);
            is_full = shared_backlog(shard, now_ns) == BACKLOG_FULL;
        }
        if (is_full || own_backlog(work, now_ns) == BACKLOG_FULL) {
            io_timer_stop(shard->loop, &work->timer);
            disk_scheduler_reset(&shard->dir->scheduler);
            step_start(&work->timer);
        }
    }
}

static void work_transfer_complete(struct io_transfer *transfer)
{
    struct work *work = transfer->ctx; /* work_step() below reuses @transfer. */
    struct shard *shard = work->shard;

    if (work->kind == WORK_APPEND && work->is_paced && transfer->error == 0) {
        disk_scheduler_on_write(&shard->dir->scheduler, work->cost_bytes,
                                io_now_mono_ns(shard->io) - work->start_ns);
    }
    step_schedule(work, work_step(work, false), false);
}

static void work_done(struct io_job *job)
{
    struct work *work = job->ctx;
    step_schedule(work, work->step, false);
}

void work_assign(struct work *work, enum work_kind kind, struct partition *partition)
{
    work->kind = kind;
    work->apply = nullptr;
    work->partition = partition;
    if (partition) {
        partition->works[kind] = true;
    }
}

void work_release(struct work *work)
{
    work->state = WORK_STATE_FREE;
    if (work->partition) {
        work->partition->works[work->kind] = false;
    }
}

void work_start(struct work *work, struct shard *shard)
{
    ASSERT(work->state != WORK_STATE_RUNNING);

    work->state = WORK_STATE_RUNNING;
    work->job = (struct io_job){.run = work_run, .done = work_done, .ctx = work};
    work->transfer.error = 0;
    work->job.is_bulk = work->kind == WORK_COMPACT;
    work->job.is_removal = work->kind == WORK_REMOVE || work->kind == WORK_CLEAR;
    work->shard = shard;
    step_schedule(work, SEGMENT_STEP_BLOCK, true);
}

void work_run_now(struct work *work)
{
    ASSERT(work->state != WORK_STATE_RUNNING);

    work->job = (struct io_job){.run = work_run, .done = work_done, .ctx = work};
    work->transfer.error = 0;
    work->is_paced = false;
    work->removal_bytes = INT64_MAX;
    work->compaction_bytes = HURRIED_STEP_BYTES;
    do {
        work_run(&work->job);
        if (work->step == SEGMENT_STEP_IO) {
            io_transfer_run(&work->transfer);
        }
    } while (work->step != SEGMENT_STEP_DONE);
    work->state = WORK_STATE_FINISHED;
}
