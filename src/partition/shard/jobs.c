/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/shard/jobs.h"

#include <errno.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "partition/shard/partition.h"

/* Read the synced bytes of the segment's last, partly filled disk block. The checkpoint keeps a
 * copy of them. */
static void work_tail_read(struct work *work)
{
    const struct segment_sync *sync = &work->as.sync;
    char path[PATH_BYTES_MAX];
    int64_t position = (int64_t)align_down(sync->end.bytes, BLOCK_BYTES);
    work->tail_bytes = sync->end.bytes - (uint32_t)position;
    work->tail_error = 0;
    if (sync->err != PYR_OK || work->tail_bytes == 0) {
        return;
    }
    segment_log_path(path, sync->dir, sync->end.segment);
    size_t count = 0;
    struct bytes_mut span = {work->tail, work->tail_bytes};
    work->tail_error = io_path_read(sync->io, path, span, position, &count);
    if (work->tail_error == 0 && count != work->tail_bytes) {
        work->tail_error = EIO;
    }
    enum pyr_err err = err_from_errno(work->tail_error);
    if (err == PYR_ERR_DISK_FULL || err == PYR_ERR_NO_MEMORY) {
        /* A transient error: treat the sync as not done, so that it is retried. */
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

/* Run a background job, or its next step, on the thread pool. It touches only its own work. */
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
        segment_removal_run(&work->as.removal);
        if (work->as.removal.err == PYR_OK) {
            segment_removal_run(&work->as.removal); /* The second pass unlinks the files. */
        }
        return;
    case WORK_COMPACT:
        segment_compact_run(work->as.compact, COMPACT_STEP_BYTES);
        return;
    case WORK_SCRUB:
        segment_scrub_run(work->as.scrub);
        return;
    case WORK_CLEAR:
    case WORK_PROGRESS_FILE:
    case WORK_CREATE:
        work->run(work);
        return;
    case WORK_KINDS:
        break;
    }
    ASSERT(false);
}

static void work_transfer_complete(struct io_transfer *transfer);

/* Start what the last step of @work has asked for. */
static void work_continue(struct work *work, enum segment_step step)
{
    ASSERT(work->state == WORK_STATE_RUNNING);

    if (step == SEGMENT_STEP_IO) {
        work->transfer.is_background = true;
        work->transfer.complete = work_transfer_complete;
        work->transfer.ctx = work;
        io_transfer_start(work->job.loop, &work->transfer);
    } else if (step == SEGMENT_STEP_BLOCK) {
        io_job_start(work->job.loop, &work->job);
    } else {
        work->state = WORK_STATE_FINISHED;
    }
}

static void work_transfer_complete(struct io_transfer *transfer)
{
    struct work *work = transfer->ctx; /* The step overwrites the transfer. */
    work_continue(work, work_step(work, false));
}

static void work_done(struct io_job *job)
{
    struct work *work = job->ctx;
    work_continue(work, work->step);
}

void work_assign(struct work *work, enum work_kind kind, struct partition *partition)
{
    work->kind = kind;
    work->apply = NULL;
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

void work_start(struct work *work, struct io_loop *loop)
{
    ASSERT(work->state != WORK_STATE_RUNNING);

    work->state = WORK_STATE_RUNNING;
    work->job = (struct io_job){.run = work_run, .done = work_done, .ctx = work};
    work->transfer.error = 0;
    work->job.is_bulk = work->kind == WORK_COMPACT;
    work->job.is_removal = work->kind == WORK_REMOVE || work->kind == WORK_CLEAR;
    io_job_start(loop, &work->job);
}

void work_run_now(struct work *work)
{
    ASSERT(work->state != WORK_STATE_RUNNING);

    work->job = (struct io_job){.run = work_run, .done = work_done, .ctx = work};
    work->transfer.error = 0;
    work_run(&work->job);
    while (work->step == SEGMENT_STEP_IO) {
        io_transfer_run(&work->transfer);
        work_run(&work->job);
    }
    work->state = WORK_STATE_FINISHED;
}
