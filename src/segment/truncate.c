/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Truncates the log to an offset. The caller has already recorded the truncation in the WAL.
 *
 * Segments are deleted newest first, so a crash always leaves a prefix of the log. The segment that
 * contains the offset is then truncated, synced and reopened. A segment that ends exactly at the
 * offset is left unchanged.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "base/mutant.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"
#include "segment/remove.h"
#include "segment/tail.h"
#include "segment/writer.h"

/* -- Plan -- */

static enum pyr_err can_truncate(const struct segment_log *log,
                                 int64_t offset,
                                 size_t first,
                                 struct pyr_error *reterr)
{
    ASSERT(first <= log->count);
    ASSERT(!log->has_failed);

    bool is_busy = log->is_appending || log->is_syncing || log->is_preparing ||
                   log->is_truncating || log->is_removing || log->is_compacting;
    if (is_busy) {
        return err_set(reterr, PYR_ERR_BUSY, "another operation on '%s' is in progress", log->dir);
    }
    if (offset < log->offset_start || offset > segment_log_end_entry(log).offset) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE, "offset %" PRId64 " is not in '%s'", offset,
                       log->dir);
    }
    for (size_t index = first; index < log->count; index++) {
        const struct segment *segment = log->rows[index];
        if (segment->views_unopened > 0) { /* SEG-3 */
            return err_set(reterr, PYR_ERR_BUSY, "'%s' is being read", log->dir);
        }
        if (segment->state == SEGMENT_STATE_CLEANED) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "cannot truncate at offset %" PRId64
                           " of '%s': it is in a compacted segment",
                           offset, log->dir);
        }
    }
    return PYR_OK;
}

static enum pyr_err copy_tables(struct segment_log *log,
                                struct segment_truncate *job,
                                size_t first_deleted)
{
    ASSERT(first_deleted <= log->count);
    ASSERT(!job->bases);
    ASSERT(!job->epochs);
    ASSERT(job->epoch_count == 0);

    job->base_count = log->count - first_deleted;
    job->bases = io_alloc(log->io, (job->base_count + 1) * sizeof *job->bases, sizeof(int64_t));
    job->epochs = io_alloc(log->io, (log->epoch_count + 1) * sizeof *job->epochs,
                           _Alignof(struct segment_epoch));
    if (!job->bases || !job->epochs) {
        io_free(log->io, job->bases);
        io_free(log->io, job->epochs);
        return PYR_ERR_NO_MEMORY;
    }
    for (size_t index = 0; index < job->base_count; index++) {
        job->bases[index] = log->rows[log->count - 1 - index]->info.identity.offset_base;
    }
    for (size_t index = 0; index < log->epoch_count; index++) {
        if (log->epochs[index].offset_start < job->offset) {
            job->epochs[job->epoch_count++] = log->epochs[index];
        }
    }
    return PYR_OK;
}

enum pyr_err segment_truncate_plan(struct segment_log *log,
                                   struct segment_truncate *job,
                                   int64_t offset,
                                   struct pyr_error *reterr)
{
    size_t first = segment_log_index_of(log, offset);
    TRY(segment_log_check(log, reterr));
    TRY(can_truncate(log, offset, first, reterr));
    *job = (struct segment_truncate){.io = log->io,
                                     .dir = log->dir,
                                     .offset = offset,
                                     .tail_sequence = ++log->tail_sequence};
    size_t first_deleted = first;
    if (first < log->count && log->rows[first]->info.identity.offset_base < offset) {
        job->has_partial_segment = true;
        job->info = log->rows[first]->info;
        first_deleted = first + 1;
    }
    enum pyr_err err = copy_tables(log, job, first_deleted);
    if (err != PYR_OK) {
        return err_set(reterr, err, "no memory to truncate '%s'", log->dir);
    }
    log->is_truncating = true;
    return PYR_OK;
}

/* -- Run -- */

/* Find the truncation position and truncate the indexes there, leaving the .log unchanged. */
static enum pyr_err truncate_indexes(struct segment_truncate *job)
{
    ASSERT(job->has_partial_segment);
    ASSERT(job->offset > job->info.identity.offset_base);
    ASSERT(!job->info.is_cleaned);

    struct segment_info *info = &job->info;
    struct segment_rebuild rebuild = {
        .io = job->io,
        .dir = job->dir,
        .info = {.identity = info->identity,
                 .start = info->start,
                 .end = info->start,
                 .history_digest = info->start.digest,
                 .entry_count = 1,
                 .time_last = -1},
        .offset_trusted = job->offset,
        .offset_end = job->offset,
    };
    TRY(segment_rebuild(&rebuild, &job->error));
    ASSERT(rebuild.info.end.offset == job->offset);
    job->info = rebuild.info;
    job->info.bytes_allocated = job->info.end.position;
    return PYR_OK;
}

/* Save a copy of the segment's partial last block, which the next append will overwrite. */
static enum pyr_err save_tail(struct segment_truncate *job)
{
    ASSERT(job->has_partial_segment);
    ASSERT(job->info.end.offset == job->offset);

    struct segment_handle_options options = {
        .dir = job->dir,
        .offset_base = job->info.identity.offset_base,
        .is_writable = true,
    };
    struct segment_handle *handle = NULL;
    enum pyr_err err = segment_handle_open(job->io, &options, &handle, &job->error);
    if (err == PYR_OK) {
        err = segment_tail_save(job->io, handle, &job->info, job->tail_sequence, &job->error);
    }
    segment_handle_release(handle);
    return err;
}

/* Truncate the .log and sync all four files. */
static enum pyr_err truncate_and_sync(struct segment_truncate *job)
{
    ASSERT(job->has_partial_segment);
    ASSERT(job->info.bytes_allocated == job->info.end.position);

    enum pyr_err saved = save_tail(job);
    if (saved != PYR_OK) {
        return saved;
    }
    for (enum segment_kind kind = 0; kind < SEGMENT_KIND_COUNT; kind++) {
        struct io_file *file = NULL;
        enum pyr_err err = segment_file_open(
            job->io, &(struct segment_file_name){job->dir, job->info.identity.offset_base, kind},
            IO_OPEN_READ | IO_OPEN_WRITE, &file, &job->error);
        if (err != PYR_OK || !file) {
            return err != PYR_OK ? err
                                 : err_set(&job->error, PYR_ERR_CORRUPT,
                                           "a segment file disappeared during truncation");
        }
        int errnum =
            kind == SEGMENT_KIND_LOG ? io_truncate(job->io, file, job->info.end.position) : 0;
        if (errnum == 0) {
            errnum = io_sync(job->io, file);
        }
        io_close(job->io, file);
        if (errnum != 0) {
            (void)err_set_errno(&job->error, errnum, "truncate '%s'", job->dir);
            return err_recode(&job->error, PYR_ERR_IO);
        }
    }
    return PYR_OK;
}

void segment_truncate_run(struct segment_truncate *job)
{
    ASSERT(job->epochs);
    ASSERT(job->err == PYR_OK);
    if (job->has_partial_segment) {
        job->err = truncate_indexes(job);
    }
    for (size_t index = 0; index < job->base_count && job->err == PYR_OK; index++) {
        job->err = segment_files_remove(job->io, job->dir, job->bases[index], &job->error);
    }
    if (job->err == PYR_OK && job->has_partial_segment) {
        job->err = truncate_and_sync(job);
    }
    if (job->err == PYR_OK) {
        job->err =
            segment_epochs_write(job->io, job->dir, job->epochs, job->epoch_count, &job->error);
    }
    if (job->err == PYR_OK && !MUTANT(no_dir_sync)) {
        int errnum = io_sync_dir(job->io, job->dir);
        if (errnum != 0) {
            (void)err_set_errno(&job->error, errnum, "cannot sync directory '%s'", job->dir);
            job->err = PYR_ERR_IO;
        }
    }
}

/* -- Apply -- */

static void apply_result(struct segment_log *log, struct segment_truncate *job)
{
    ASSERT(job->err == PYR_OK);
    ASSERT(job->base_count <= log->count);

    if (job->base_count > 0 && job->base_count == log->count) {
        log->first = log->rows[0]->info.start;
    }
    segment_log_drop(log, log->count - job->base_count, log->count);
    struct segment *last = segment_log_last(log);
    if (job->has_partial_segment) {
        ASSERT(last->info.identity.offset_base == job->info.identity.offset_base);
        /* Drop the cached file handle: it may be read-only, or map data past the new end. */
        file_cache_evict(log->files, last);
        last->info = job->info;
        last->serial = ++log->serial_last; /* Invalidate existing cursors. */
        if (last->state != SEGMENT_STATE_OPEN) {
            segment_state_set(last, SEGMENT_STATE_OPEN);
        }
    }
    segment_log_truncate_epochs(log, job->offset);
    log->epochs_dirty = false;
    log->dir_dirty = false;
    if (log->synced.offset > job->offset || job->has_partial_segment) {
        log->synced = segment_log_end(log);
    }
    ASSERT(segment_log_end_entry(log).offset == job->offset);
}

enum pyr_err segment_truncate_apply(struct segment_log *log,
                                    struct segment_truncate *job,
                                    struct pyr_error *reterr)
{
    ASSERT(job->dir == log->dir);
    ASSERT(!log->is_appending);
    ASSERT(!log->is_syncing);
    ASSERT(log->is_truncating);
    log->is_truncating = false;
    if (job->err == PYR_OK) {
        apply_result(log, job);
    } else {
        if (job->err != PYR_ERR_INVALID) {
            log->has_failed = true; /* SEG-6: the files may no longer match the in-memory state. */
        }
        segment_copy_error(reterr, &job->error);
    }
    io_free(log->io, job->bases);
    io_free(log->io, job->epochs);
    job->bases = NULL;
    job->epochs = NULL;
    return job->err;
}
