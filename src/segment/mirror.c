/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/mirror.h"

#include <inttypes.h>

#include "base/assert.h"
#include "io/full_io.h"
#include "segment/internal.h"
#include "segment/remove.h"

/* -- State -- */

void segment_mirror_resume(struct segment_log *log)
{
    ASSERT(log->running_jobs == 0);

    log->mirror.is_on = true;
}

void segment_mirror_set(struct segment_log *log, bool is_wanted)
{
    struct segment_mirror *mirror = &log->mirror;
    bool is_new = is_wanted && !mirror->is_wanted;

    mirror->is_decided = true;
    mirror->is_wanted = is_wanted;
    mirror->has_new_copies |= !is_wanted;
    if (is_new) {
        segment_mirror_request_check(log, 0, INT64_MAX);
    }
}

bool segment_mirror_is_wanted(const struct segment_log *log)
{
    return log->mirror.is_wanted;
}

void segment_mirror_request_check(struct segment_log *log, int64_t offset, int64_t offset_end)
{
    struct segment_mirror *mirror = &log->mirror;
    bool is_pending = mirror->check_offset < mirror->check_end;
    ASSERT(offset >= 0 && offset < offset_end);

    mirror->check_offset = is_pending ? MIN(offset, mirror->check_offset) : offset;
    mirror->check_end = is_pending ? MAX(offset_end, mirror->check_end) : offset_end;
}

/* -- Writing -- */

int segment_mirror_open_copy(struct io *io,
                             const char *dir,
                             int64_t offset_base,
                             struct io_file **ret_file)
{
    char path[PATH_BYTES_MAX];

    segment_path(path, dir, offset_base, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_COPY);
    return io_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, ret_file);
}

/* A fault of the copy alone must not fail the log (SEG-6), because a check can replace the copy. */
static bool mirror_may_retry(int errnum)
{
    enum pyr_err err = err_from_errno(errnum);

    return err == PYR_ERR_DISK_FULL || err_is_shortage(err);
}

enum pyr_err segment_mirror_append(struct segment_append *job, int64_t position)
{
    int64_t base = job->info.identity.offset_base;
    struct io_file *file = nullptr;
    int64_t bytes = 0;
    ASSERT(job->is_mirrored);
    ASSERT(position >= 0 && position <= job->info.end.position);

    int errnum = segment_mirror_open_copy(job->io, job->dir, base, &file);
    if (errnum == 0) {
        errnum = io_bytes(job->io, file, &bytes);
    }
    job->needs_mirror_check |= errnum == 0 && bytes < position;
    for (const struct bytes *part = job->parts; errnum == 0 && position < job->info.end.position;
         part++) {
        ASSERT(part < job->parts + job->part_count);
        const struct bytes taken = {part->data,
                                    MIN(part->count, (size_t)(job->info.end.position - position))};
        errnum = io_write_whole(job->io, file, taken, position, false);
        position += (int64_t)taken.count;
    }
    io_close(job->io, file);
    if (mirror_may_retry(errnum)) {
        return err_set_errno(&job->error, errnum, "write '%s/%020" PRId64 ".log.copy'", job->dir,
                             base);
    }
    job->needs_mirror_check |= errnum != 0;
    return PYR_OK;
}

enum pyr_err segment_mirror_sync(struct segment_sync *job, const struct segment_info *info)
{
    int64_t base = info->identity.offset_base;
    struct io_file *file = nullptr;
    int64_t bytes = 0;
    ASSERT(job->is_mirrored);

    int errnum = segment_mirror_open_copy(job->io, job->dir, base, &file);
    if (mirror_may_retry(errnum)) {
        return err_set_errno(&job->error, errnum, "open '%s/%020" PRId64 ".log.copy'", job->dir,
                             base);
    }
    bool is_synced = errnum == 0 && io_bytes(job->io, file, &bytes) == 0 &&
                     bytes >= info->end.position && io_sync(job->io, file) == 0;
    io_close(job->io, file);
    if (!is_synced) { /* After a failed fsync, reads may still return the data that was dropped. */
        IGNORE_ERROR(segment_copies_remove(job->io, job->dir, base, SEGMENT_SUFFIX_COPY, nullptr),
                     "the check of the mirror follows");
        job->needs_mirror_check = true;
    }
    return PYR_OK;
}
