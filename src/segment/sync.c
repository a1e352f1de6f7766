/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes written segment data durable.
 *
 * A sync first finalizes the segments that have rolled, oldest first. For the active segment, it
 * backs up the last, partly filled block against torn writes (segment/tail.h), and syncs the .log
 * and its checksummed index (.digest). Last, it writes the leader epoch file and syncs the
 * directory. The log's synced offset advances only if every step succeeds. The epoch file and the
 * active segment's .index and .timeindex are not synced, because recovery rebuilds them.
 *
 * A failed fsync is permanent: the kernel may have dropped the dirty pages, and a retry would not
 * report it.
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "segment/file_check.h"
#include "segment/internal.h"
#include "segment/mirror.h"
#include "segment/tail.h"
#include "segment/writer.h"

/* -- Plan -- */

/* Copy the epoch table if the epoch file is out of date. */
static enum pyr_err copy_epochs(struct segment_log *log, struct segment_sync *job)
{
    if (!log->epochs_dirty) {
        return PYR_OK;
    }
    job->epochs = segment_log_copy_epochs(log);
    if (!job->epochs) {
        return PYR_ERR_NO_MEMORY;
    }
    job->epoch_count = log->epoch_count;
    return PYR_OK;
}

static void select_segments(struct segment_log *log, struct segment_sync *job)
{
    for (size_t index = 0; index < log->count; index++) {
        struct segment *segment = log->rows[index];
        bool is_full = segment->state == SEGMENT_STATE_FULL;
        if (!is_full && segment->state != SEGMENT_STATE_OPEN) {
            continue;
        }
        ASSERT(is_full || index + 1 == log->count);
        if (job->count == SEGMENT_SYNC_SEGMENTS_MAX) {
            return;
        }
        job->handles[job->count] = file_cache_get(log->files, segment, 0, true);
        job->infos[job->count] = segment->info;
        job->count++;
        if (is_full) {
            job->full_tails[job->full_count++] = segment->tails;
        }
        const struct bytes tail = segment_tail_of(segment->tails, &segment->info, SEGMENT_KIND_LOG);
        if (tail.count > 0) {
            memcpy(job->tail, tail.data, tail.count);
        }
        job->end = segment_end_of(&segment->info);
    }
}

enum pyr_err segment_sync_plan(struct segment_log *log,
                               struct segment_sync *job,
                               struct pyr_error *reterr)
{
    TRY(segment_log_check(log, reterr));
    TRY(segment_job_check(log, SEGMENT_JOB_SYNC, reterr));
    *job = (struct segment_sync){
        .io = log->io,
        .dir = log->dir,
        .syncs_dir = log->dir_dirty,
        .checks_files = log->files->checks_files,
        .is_mirrored = log->mirror.is_on,
        .tail_sequence = ++log->tail_sequence,
        .end = segment_log_end(log),
    };
    enum pyr_err err = copy_epochs(log, job);
    if (err != PYR_OK) {
        return err_set(reterr, err, "out of memory syncing '%s'", log->dir);
    }
    select_segments(log, job);
    ASSERT(job->end.offset >= log->synced.offset); /* SEG-8 */
    segment_job_begin(log, SEGMENT_JOB_SYNC);
    log->dir_dirty = false;
    log->epochs_dirty = false;
    return PYR_OK;
}

/* -- Run -- */

static enum pyr_err seal(struct segment_sync *job, uint32_t index)
{
    struct segment_writer writer = {0};
    struct segment_handle *handle = job->handles[index];
    TRY(segment_writer_open(&writer, job->io, job->dir, SEGMENT_SUFFIX_NONE, &job->infos[index],
                            &job->error));
    ASSERT(handle->is_writable);
    writer.tails = segment_tails_unpack(job->io, job->full_tails[index], &job->infos[index]);
    if (!writer.tails) {
        segment_writer_close(&writer);
        return err_set(&job->error, PYR_ERR_NO_MEMORY, "out of memory syncing '%s'", job->dir);
    }
    segment_writer_set_file(&writer, SEGMENT_KIND_LOG, handle->log);
    segment_writer_set_file(&writer, SEGMENT_KIND_DIGEST, handle->digest);
    enum pyr_err err = segment_writer_seal(&writer, &job->error);
    if (err == PYR_OK) {
        err = segment_writer_sync(&writer, &job->error);
    }
    job->has_rewritten |= writer.has_rewritten;
    io_free(job->io, writer.tails);
    segment_writer_close(&writer);
    return err;
}

/* Seal a full segment, or back up the last block of the active one. */
static enum pyr_err start_one(struct segment_sync *job, uint32_t index)
{
    struct segment_handle_options options = {
        .dir = job->dir,
        .offset_base = job->infos[index].identity.offset_base,
        .is_writable = true,
    };
    if (job->checks_files && !MUTANT(sync_ignores_deleted_file)) { /* SEG-22 */
        TRY(segment_check_files(job->io, job->dir, &job->infos[index], 0, &job->error));
    }
    if (job->is_mirrored) {
        TRY(segment_mirror_sync(job, &job->infos[index]));
    }
    if (!job->handles[index]) {
        TRY(segment_handle_open(job->io, &options, &job->handles[index], &job->error));
    }
    if (index < job->full_count) {
        return seal(job, index);
    }
    return segment_tail_save(job->io, job->handles[index], &job->infos[index], job->tail,
                             job->tail_sequence, &job->error);
}

/* Write the epoch file and fsync the directory, if needed. */
static enum pyr_err sync_epochs_and_dir(struct segment_sync *job)
{
    if (job->epochs) {
        TRY(segment_epochs_write(job->io, job->dir, job->epochs, job->epoch_count, &job->error));
    }
    if (!job->syncs_dir || MUTANT(no_dir_sync)) {
        return PYR_OK;
    }
    /* The job holds many files, so it must not wait for a descriptor. It is retried (IO-11). */
    int errnum = io_sync_dir(job->io, job->dir);
    enum pyr_err err = err_check_errno(&job->error, errnum, "cannot sync directory '%s'", job->dir);
    bool has_failed_fsync = err != PYR_OK && err != PYR_ERR_NOT_FOUND && !io_lacks_files(errnum);
    return has_failed_fsync ? err_recode(&job->error, PYR_ERR_IO) : err;
}

enum segment_step segment_sync_step(struct segment_sync *job,
                                    struct io_transfer *transfer,
                                    bool may_block)
{
    ASSERT(job->full_count <= job->count);
    ASSERT(job->count <= SEGMENT_SYNC_SEGMENTS_MAX);
    ASSERT(job->is_started || may_block);

    for (uint32_t index = 0; !job->is_started && index < job->count && job->err == PYR_OK;
         index++) {
        job->err = start_one(job, index);
    }
    job->is_started = true;
    if (transfer->error != 0) {
        err_fill_errno(&job->error, transfer->error, "cannot sync segment %020lld of '%s'",
                       (long long)job->infos[job->full_count].identity.offset_base, job->dir);
        job->err = err_recode(&job->error, PYR_ERR_IO);
    }
    if (job->err == PYR_OK && job->full_count < job->count && job->fsync_count < 2) {
        const struct segment_handle *active = job->handles[job->full_count];
        struct io_file *file = job->fsync_count++ == 0 ? active->log : active->digest;
        *transfer = (struct io_transfer){.kind = IO_OP_SYNC, .file = file};
        return SEGMENT_STEP_IO;
    }
    if (!may_block) {
        return SEGMENT_STEP_BLOCK;
    }
    if (job->err == PYR_OK) {
        job->err = sync_epochs_and_dir(job);
    }
    return SEGMENT_STEP_DONE;
}

void segment_sync_run(struct segment_sync *job)
{
    struct io_transfer transfer = {0};
    while (segment_sync_step(job, &transfer, true) == SEGMENT_STEP_IO) {
        io_transfer_run(&transfer);
    }
}

/* -- Apply -- */

static void mark_sealed(struct segment_log *log, struct segment_sync *job)
{
    for (uint32_t index = 0; index < job->count; index++) {
        size_t row = segment_log_index_of(log, job->infos[index].identity.offset_base);
        if (row == log->count) {
            continue; /* The segment is still empty. */
        }
        struct segment *segment = log->rows[row];
        ASSERT(segment->info.identity.offset_base == job->infos[index].identity.offset_base);
        if (index < job->full_count) {
            ASSERT(segment->state == SEGMENT_STATE_FULL);
            segment->info = job->infos[index];
            segment_log_set_tails(log, segment, nullptr);
            segment_state_set(segment, SEGMENT_STATE_SEALED);
        }
        ASSERT(job->handles[index]);
        file_cache_put(log->files, segment, job->handles[index]);
    }
}

enum pyr_err segment_sync_apply(struct segment_log *log,
                                struct segment_sync *job,
                                struct pyr_error *reterr)
{
    ASSERT(job->dir == log->dir);

    segment_job_end(log, SEGMENT_JOB_SYNC);
    if (job->needs_mirror_check) {
        segment_mirror_request_check(log, job->infos[0].identity.offset_base, INT64_MAX);
    }
    if (job->err == PYR_OK) {
        ASSERT(job->checks_files == log->files->checks_files); /* SEG-22 */
        mark_sealed(log, job);
        ASSERT(job->end.offset >= log->synced.offset);
        log->synced = job->end;
        ASSERT(log->synced.offset <= segment_log_end_entry(log).offset); /* SEG-8 */
    } else {
        segment_log_record_error(log, job->err); /* SEG-6 */
        log->dir_dirty = log->dir_dirty || job->syncs_dir;
        log->epochs_dirty = log->epochs_dirty || job->epochs;
        segment_copy_error(reterr, &job->error);
    }
    for (uint32_t index = 0; index < job->count; index++) {
        segment_handle_release(job->handles[index]);
        job->handles[index] = nullptr;
    }
    io_free(log->io, job->epochs);
    job->epochs = nullptr;
    return job->err;
}
