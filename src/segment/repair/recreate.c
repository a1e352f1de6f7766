/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/recreate.h"

#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "segment/file_check.h"
#include "segment/internal.h"
#include "segment/mirror.h"
#include "segment/rebuild_index.h"
#include "segment/repair/reconstruct.h"
#include "segment/repair/salvage.h"
#include "segment/tail.h"

/* -- Plan -- */

bool segment_recreate_take_request(struct file_cache *files)
{
    bool is_requested = files->has_lost_files;

    files->has_lost_files = false;
    return is_requested;
}

/* Return the next segment of the pass, or NULL. */
static struct segment *next_to_recreate(const struct segment_log *log)
{
    for (size_t index = 0; index < log->count; index++) {
        struct segment *segment = log->rows[index];
        if (segment->info.identity.offset_base >= log->recreation.offset) {
            return segment;
        }
    }
    return nullptr;
}

static bool plan_next_segment(struct segment_log *log, struct segment_recreate *job)
{
    struct segment *segment = next_to_recreate(log);
    if (!segment) {
        log->recreation.is_due = false;
        return false;
    }
    job->epochs = segment_log_copy_epochs(log);
    if (!job->epochs) {
        return false;
    }
    job->epoch_count = log->epoch_count;
    job->segment = segment;
    job->info = segment->info;
    job->tails = segment->tails;
    job->handle = segment->handle;
    if (job->handle) {
        segment_handle_acquire(job->handle);
    }
    if (segment->state == SEGMENT_STATE_OPEN) {
        job->pinned_end = log->bypass.pinned_end;
    }
    return true;
}

bool segment_recreate_plan(struct segment_log *log, struct segment_recreate *job)
{
    if (!segment_job_may_start(log, SEGMENT_JOB_RECREATE) || !segment_recreate_is_due(log)) {
        return false;
    }
    if (log->recreation.has_dir && !plan_next_segment(log, job)) {
        return false;
    }
    job->io = log->io;
    job->dir = log->dir;
    job->is_only_copy = log->is_only_copy;
    segment_job_begin(log, SEGMENT_JOB_RECREATE);
    return true;
}

/* -- Run -- */

static enum pyr_err recreate_dir(struct segment_recreate *job)
{
    enum pyr_err err = segment_log_create(job->io, job->dir, &job->metadata, &job->error);
    if (err != PYR_OK && err != PYR_ERR_EXISTS) {
        return err;
    }
    return io_dir_sync_parent(job->io, job->dir, &job->error);
}

static bool lacks_file(const struct segment_recreate *job,
                       enum segment_kind kind,
                       enum segment_suffix suffix)
{
    char path[PATH_BYTES_MAX];

    segment_path(path, job->dir, job->info.identity.offset_base, kind, suffix);
    return io_path_is_short(job->io, path, segment_required_bytes(&job->info, kind, 0));
}

/* Return whether the .log lacks more than the last block that is in memory. */
static bool lacks_batches(const struct segment_recreate *job)
{
    int64_t bytes = job->info.end.position;
    char path[PATH_BYTES_MAX];

    if (job->tails) {
        bytes -= bytes % BLOCK_BYTES;
    }
    segment_log_path(path, job->dir, job->info.identity.offset_base);
    return bytes > 0 && io_path_is_short(job->io, path, bytes);
}

/* If the file @kind was deleted, copy it back from its descriptor @file. */
static enum pyr_err copy_back(struct segment_recreate *job,
                              enum segment_kind kind,
                              struct io_file *file)
{
    int64_t base = job->info.identity.offset_base;
    char path[PATH_BYTES_MAX];
    char path_new[PATH_BYTES_MAX];

    segment_path(path, job->dir, base, kind, SEGMENT_SUFFIX_NONE);
    segment_path(path_new, job->dir, base, kind, SEGMENT_SUFFIX_COPY_NEW);
    if (!io_path_is_short(job->io, path, 0)) {
        return PYR_OK;
    }
    int errnum = segment_salvage_copy(
        job->io, file, segment_required_bytes(&job->info, kind, job->pinned_end), path_new);
    if (errnum == 0) {
        errnum = io_rename(job->io, path_new, path);
    }
    /* The file may have been deleted to free space, and no checkpoint completes while it waits. */
    if (err_from_errno(errnum) == PYR_ERR_DISK_FULL) {
        return PYR_OK;
    }
    return err_check_errno(&job->error, errnum, "cannot copy back the deleted '%s'", path);
}

/* Give the file @kind its length again, and its last block if that is in memory. */
static enum pyr_err fill_up(struct segment_recreate *job, enum segment_kind kind)
{
    int64_t bytes = segment_required_bytes(&job->info, kind, job->pinned_end);
    struct io_file *file = nullptr;
    char path[PATH_BYTES_MAX];

    segment_path(path, job->dir, job->info.identity.offset_base, kind, SEGMENT_SUFFIX_NONE);
    if (!io_path_is_short(job->io, path, bytes)) {
        return PYR_OK;
    }
    struct bytes tail = {0};
    if (job->tails) {
        tail = segment_tail_of(job->tails, &job->info, kind);
    }
    int errnum = io_open(job->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
    if (errnum == 0 && tail.count > 0) {
        int64_t position = segment_file_bytes(&job->info, kind) - (int64_t)tail.count;
        errnum = io_write_whole(job->io, file, tail, position, false);
    }
    if (errnum == 0) {
        errnum = io_truncate(job->io, file, bytes);
    }
    if (errnum == 0 && io_sync(job->io, file) != 0) {
        errnum = EIO; /* A failed fsync is permanent, whatever its errno. */
    }
    io_close(job->io, file);
    return err_check_errno(&job->error, errnum, "cannot lengthen '%s'", path);
}

static enum pyr_err recreate_as_lost(struct segment_recreate *job)
{
    if (job->info.end.offset > job->checkpoint_end) {
        return err_set(&job->error, PYR_ERR_IO,
                       "the files of segment %020" PRId64 " in '%s' were deleted or truncated; "
                       "start the node again, which restores its newest records from the WAL",
                       job->info.identity.offset_base, job->dir);
    }
    const struct segment_outline outline =
        segment_outline_of(job->io, job->dir, &job->info, job->epochs, job->epoch_count);

    return segment_reconstruct_lost(&outline, &job->info, &job->error);
}

static enum pyr_err recreate_segment(struct segment_recreate *job)
{
    if (segment_check_files(job->io, job->dir, &job->info, job->pinned_end, nullptr) == PYR_OK) {
        return PYR_OK;
    }
    job->has_changed = true;
    if (job->handle) {
        TRY(copy_back(job, SEGMENT_KIND_DIGEST, job->handle->digest));
        TRY(copy_back(job, SEGMENT_KIND_LOG, job->handle->log));
    }
    bool lacks_digest = lacks_file(job, SEGMENT_KIND_DIGEST, SEGMENT_SUFFIX_NONE);
    bool has_copy = !job->is_only_copy || !lacks_file(job, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_COPY);

    job->lacks_batches = lacks_batches(job);
    if (job->lacks_batches && lacks_digest && !has_copy) {
        return recreate_as_lost(job);
    }
    TRY(fill_up(job, SEGMENT_KIND_DIGEST));
    TRY(fill_up(job, SEGMENT_KIND_LOG));
    IGNORE_ERROR(
        segment_rebuild_index(job->io, job->dir, &job->info, false, &(uint32_t){0}, nullptr),
        "reads do not use Kafka's indexes, so they can wait for the next check");
    return io_dir_commit(job->io, job->dir, &job->error);
}

void segment_recreate_run(struct segment_recreate *job)
{
    job->err = job->segment ? recreate_segment(job) : recreate_dir(job);
}

/* -- Apply -- */

/* Make @segment the lost segment that its metadata now describes. */
static void seal_lost_segment(struct segment_log *log, struct segment *segment)
{
    if (segment->state == SEGMENT_STATE_OPEN) {
        segment_bypass_clear(log);
    }
    segment->state = SEGMENT_STATE_SEALED; /* Even if the original was compacted. */
    segment_log_set_tails(log, segment, nullptr);
    if (log->synced.segment == segment->info.identity.offset_base) {
        log->synced = segment_end_of(&segment->info);
    }
}

static void adopt_recreated(struct segment_log *log, const struct segment_recreate *job)
{
    int64_t base = job->info.identity.offset_base;

    segment_log_on_new_files(log, job->segment, &job->info);
    if (job->pinned_end > 0) {
        log->bypass.is_lost = true;
    }
    if (segment_is_lost(&job->info)) {
        seal_lost_segment(log, job->segment);
    }
    segment_mirror_request_check(log, base, base + 1);
}

enum pyr_err segment_recreate_apply(struct segment_log *log,
                                    struct segment_recreate *job,
                                    struct pyr_error *reterr)
{
    struct segment_recreation *pass = &log->recreation;

    segment_job_end(log, SEGMENT_JOB_RECREATE);
    io_free(log->io, job->epochs);
    segment_handle_release(job->handle);
    pass->has_changed |= job->has_changed;
    if (job->err == PYR_ERR_NOT_FOUND && job->segment) {
        pass->has_dir = false; /* A recursive deletion has now removed the directory too. */
        pass->offset = 0;
        return PYR_ERR_BUSY;
    }
    if (job->err != PYR_OK) {
        log->has_failed |= job->err != PYR_ERR_DISK_FULL && !err_is_shortage(job->err);
        segment_copy_error(reterr, &job->error);
        return job->err;
    }
    if (!job->segment) {
        pass->has_dir = true;
        pass->is_due = log->count > 0;
        log->epochs_dirty = true;
        return PYR_OK;
    }
    if (pass->has_changed) {
        adopt_recreated(log, job);
    }
    pass->has_changed = false;
    pass->offset = job->info.identity.offset_base + 1;
    pass->is_due = next_to_recreate(log) != nullptr;
    return PYR_OK;
}
