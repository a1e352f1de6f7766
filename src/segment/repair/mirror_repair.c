/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/mirror_repair.h"

#include <inttypes.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "segment/file_check.h"
#include "segment/internal.h"
#include "segment/rebuild_index.h"
#include "segment/remove.h"
#include "segment/repair/mirror_file.h"
#include "segment/repair/reconstruct.h"

/* -- Startup -- */

/* A crash can tear the last block of both copies of @log. If the second one is damaged, write the
 * checkpoint's block into it. Fails only in a shortage, because the first copy may be intact. */
static enum pyr_err mirror_restore_tail(struct mirror_startup *startup,
                                        const struct mirror_file *log,
                                        struct pyr_error *reterr)
{
    struct io_file *file = nullptr;

    enum pyr_err err = mirror_file_verify(log, SEGMENT_SUFFIX_COPY, reterr);
    if (err != PYR_ERR_CORRUPT) {
        return err_is_shortage(err) ? err : PYR_OK;
    }
    int errnum = segment_mirror_open_copy(startup->io, startup->dir, startup->end.segment, &file);
    if (errnum == 0) {
        errnum = io_write_whole(startup->io, file, startup->tail,
                                startup->end.bytes - (int64_t)startup->tail.count, false);
    }
    io_close(startup->io, file);
    err = err_check_errno(reterr, errnum, "write '%s/%020" PRId64 ".log.copy'", startup->dir,
                          startup->end.segment);
    if (err == PYR_OK) {
        err = mirror_file_verify(log, SEGMENT_SUFFIX_COPY, reterr);
    }
    startup->has_repaired |= err == PYR_OK;
    return err_is_shortage(err) ? err : PYR_OK;
}

/* Restore the .digest from its copy, if that describes the batches in the .log (SEG-20). */
static enum pyr_err mirror_restore_digest(struct mirror_startup *startup,
                                          struct segment_info *info,
                                          struct pyr_error *reterr)
{
    const struct mirror_file log = {startup->io, startup->dir, info, SEGMENT_KIND_LOG};
    const struct mirror_file digest = {startup->io, startup->dir, info, SEGMENT_KIND_DIGEST};

    TRY(mirror_file_describe(&digest, SEGMENT_SUFFIX_COPY, false, info, reterr));
    TRY(mirror_file_verify(&log, SEGMENT_SUFFIX_NONE, reterr));
    TRY(mirror_file_replace(&digest, SEGMENT_SUFFIX_COPY, SEGMENT_SUFFIX_NONE, reterr));
    startup->has_repaired = true;
    return PYR_OK;
}

/* If the .digest that @info describes is from before a rewrite, and its copy is not, restore it. */
static enum pyr_err mirror_update_digest(struct mirror_startup *startup,
                                         struct segment_info *info,
                                         struct pyr_error *reterr)
{
    struct segment_info copy = {.identity = info->identity};
    const struct mirror_file digest = {startup->io, startup->dir, &copy, SEGMENT_KIND_DIGEST};

    enum pyr_err err = mirror_file_describe(&digest, SEGMENT_SUFFIX_COPY, false, &copy, reterr);
    if (err == PYR_OK && copy.generation > info->generation) {
        err = mirror_restore_digest(startup, &copy, reterr);
        if (err == PYR_OK) {
            *info = copy;
        }
    }
    return err == PYR_ERR_CORRUPT ? PYR_OK : err;
}

/* Handle a segment without a usable .digest. If its @log is damaged too, and the second copy has
 * more intact batches, the second copies become the first (SEG-20). */
static enum pyr_err mirror_promote_copies(struct mirror_startup *startup,
                                          const struct mirror_file *log,
                                          struct pyr_error *reterr)
{
    int64_t base = log->info->identity.offset_base;
    int64_t first_bytes = 0;
    int64_t second_bytes = 0;

    /* A crash may have interrupted the deletion or the creation of any other segment. */
    bool is_needed =
        base >= startup->first_segment && MAX(base, startup->offset_start) < startup->end.offset;
    if (!is_needed) {
        return PYR_OK;
    }
    enum pyr_err err = mirror_file_scan(log, SEGMENT_SUFFIX_NONE, &first_bytes, reterr);
    if (err != PYR_ERR_CORRUPT) {
        return err;
    }
    err = mirror_file_scan(log, SEGMENT_SUFFIX_COPY, &second_bytes, reterr);
    TRY(err == PYR_ERR_CORRUPT ? PYR_OK : err);
    bool has_more = second_bytes > first_bytes;
    bool has_all_synced = base == startup->end.segment && first_bytes >= startup->end.bytes;
    if (!has_more || has_all_synced) {
        return PYR_OK;
    }
    TRY(segment_set_aside(startup->io, startup->dir, base, reterr));
    startup->has_repaired = true;
    return segment_files_rename(startup->io, startup->dir, base, SEGMENT_SUFFIX_COPY,
                                SEGMENT_SUFFIX_NONE, reterr);
}

/* Returns PYR_ERR_CORRUPT if the segment at @offset_base has damage that no copy can repair. */
static enum pyr_err mirror_restore_segment(struct mirror_startup *startup,
                                           int64_t offset_base,
                                           struct pyr_error *reterr)
{
    struct segment_info info = {.identity = {startup->log, offset_base}, .entry_count = 1};
    const struct mirror_file log = {startup->io, startup->dir, &info, SEGMENT_KIND_LOG};
    const struct mirror_file digest = {startup->io, startup->dir, &info, SEGMENT_KIND_DIGEST};
    bool is_last = offset_base == startup->end.segment;
    ASSERT(offset_base >= 0 && offset_base <= startup->end.segment);

    enum pyr_err err = mirror_file_describe(&digest, SEGMENT_SUFFIX_NONE, is_last, &info, reterr);
    if (err == PYR_ERR_CORRUPT) {
        err = mirror_restore_digest(startup, &info, reterr);
        return err == PYR_ERR_CORRUPT ? mirror_promote_copies(startup, &log, reterr) : err;
    }
    TRY(err);
    TRY(mirror_update_digest(startup, &info, reterr));
    bool is_active = is_last && !info.is_cleaned;
    if (is_active) {
        info.end.position = startup->end.bytes;
        info.end.digest = startup->end.digest;
    }
    /* A crash may have interrupted the creation or the deletion of such a segment. */
    if (is_active ? info.end.position == 0 : info.end.offset <= startup->offset_start) {
        return PYR_OK;
    }
    if (is_active) {
        TRY(mirror_restore_tail(startup, &log, reterr));
    }
    err = mirror_file_verify(&log, SEGMENT_SUFFIX_NONE, reterr);
    if (err != PYR_ERR_CORRUPT) {
        return err;
    }
    TRY(mirror_file_replace(&log, SEGMENT_SUFFIX_COPY, SEGMENT_SUFFIX_NONE, reterr));
    startup->has_repaired = true;
    return PYR_OK;
}

enum pyr_err segment_mirror_restore(struct mirror_startup *startup, struct pyr_error *reterr)
{
    struct io_entries entries = {0};

    TRY(io_dir_list(startup->io, startup->dir, &entries, reterr));
    enum pyr_err err =
        segment_finish_swaps(startup->io, startup->dir, &startup->log, &entries, reterr);
    io_entries_free(startup->io, &entries);
    if (err != PYR_OK && err != PYR_ERR_CORRUPT) {
        return err;
    }
    TRY(io_dir_list(startup->io, startup->dir, &entries, reterr));
    err = PYR_OK;
    for (size_t index = 0; index < entries.count && err == PYR_OK; index++) {
        int64_t base =
            segment_name_base(entries.rows[index].name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_COPY);
        startup->has_copies |= base >= 0;
        if (base >= 0 && base <= startup->end.segment) {
            err = mirror_restore_segment(startup, base, reterr);
        }
        if (err == PYR_ERR_CORRUPT) {
            err = PYR_OK; /* Opening the log handles the damage that no copy can repair. */
        }
    }
    io_entries_free(startup->io, &entries);
    TRY(err);
    return startup->has_repaired ? io_dir_sync(startup->io, startup->dir, reterr) : PYR_OK;
}

/* -- The job -- */

static bool mirror_has_unwanted_copies(const struct segment_mirror *mirror)
{
    return mirror->is_decided && mirror->is_on && !mirror->is_wanted;
}

bool segment_mirror_is_due(const struct segment_log *log)
{
    const struct segment_mirror *mirror = &log->mirror;

    return segment_job_is_running(log, SEGMENT_JOB_CHECK) ||
           mirror->check_offset < mirror->check_end || mirror_has_unwanted_copies(mirror);
}

/* Make @job check the next segment that awaits it. Returns false if there is none, or no memory. */
static bool mirror_plan_check(struct segment_log *log, struct segment_mirror_job *job)
{
    struct segment_mirror *mirror = &log->mirror;

    /* An empty segment has nothing to check, even if it is the first one. */
    if (log->count > 0) {
        mirror->check_offset = MAX(mirror->check_offset, log->rows[0]->info.identity.offset_base);
    }
    size_t index = segment_log_index_of(log, mirror->check_offset);
    if (index == log->count) {
        mirror->check_end = 0;
        mirror->has_new_copies &= !mirror->is_wanted;
        return false;
    }
    job->epochs = segment_log_copy_epochs(log);
    if (!job->epochs) {
        return false;
    }
    job->epoch_count = log->epoch_count;
    const struct segment *segment = log->rows[index];
    job->info = segment->info;
    job->is_sealed = segment_is_sealed(segment);
    mirror->check_offset = segment->info.end.offset;
    return true;
}

bool segment_mirror_plan(struct segment_log *log, struct segment_mirror_job *job)
{
    struct segment_mirror *mirror = &log->mirror;
    if (!segment_job_may_start(log, SEGMENT_JOB_CHECK) || log->has_failed ||
        !segment_mirror_is_due(log)) {
        return false;
    }
    /* A log without segments has no copies to remove, and may not even have a directory. */
    mirror->is_on &= log->count > 0;
    mirror->is_on |= mirror->is_wanted;
    *job = (struct segment_mirror_job){.io = log->io,
                                       .dir = log->dir,
                                       .removes_copies = mirror_has_unwanted_copies(mirror),
                                       .is_mirrored = mirror->is_wanted,
                                       .is_copy_new = mirror->has_new_copies};
    if (!job->removes_copies && !mirror_plan_check(log, job)) {
        return false;
    }
    segment_job_begin(log, SEGMENT_JOB_CHECK);
    return true;
}

/* Verify both copies of the file @kind, and restore one that is damaged. Clears job->is_intact if
 * both are. */
static enum pyr_err mirror_check_pair(struct segment_mirror_job *job, enum segment_kind kind)
{
    const struct mirror_file file = {job->io, job->dir, &job->info, kind};
    ASSERT(job->is_mirrored);
    ASSERT(kind == SEGMENT_KIND_LOG || job->info.is_cleaned);

    enum pyr_err first = mirror_file_verify(&file, SEGMENT_SUFFIX_NONE, &job->error);
    TRY(first == PYR_ERR_CORRUPT ? PYR_OK : first);
    enum pyr_err second = mirror_file_verify(&file, SEGMENT_SUFFIX_COPY, &job->error);
    TRY(second == PYR_ERR_CORRUPT ? PYR_OK : second);
    if (first == second) {
        job->is_intact = first == PYR_OK;
        return PYR_OK;
    }
    if (first == PYR_OK) {
        TRY(mirror_file_replace(&file, SEGMENT_SUFFIX_NONE, SEGMENT_SUFFIX_COPY, &job->error));
        job->has_repaired |= !job->is_copy_new;
    } else {
        ASSERT(second == PYR_OK); /* SEG-20 */
        job->has_replaced_files = true;
        TRY(mirror_file_replace(&file, SEGMENT_SUFFIX_COPY, SEGMENT_SUFFIX_NONE, &job->error));
        job->has_repaired = true;
    }
    enum pyr_err err = io_dir_commit(job->io, job->dir, &job->error);
    job->has_failed_sync = err != PYR_OK;
    return err;
}

/* Create or lengthen the file @kind, with zeros in place of what it lacks. */
static enum pyr_err fill_with_zeros(struct segment_mirror_job *job, enum segment_kind kind)
{
    struct io_file *file = nullptr;
    char path[PATH_BYTES_MAX];

    segment_path(path, job->dir, job->info.identity.offset_base, kind, SEGMENT_SUFFIX_NONE);
    int errnum = io_open(job->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
    if (errnum == 0) {
        errnum = io_truncate(job->io, file, segment_required_bytes(&job->info, kind));
    }
    io_close(job->io, file);
    return err_check_errno(&job->error, errnum, "cannot replace the deleted or short '%s'", path);
}

/* Remove the index files, because their bad sectors could fail a rebuild. */
static void mirror_remove_indexes(struct segment_mirror_job *job)
{
    for (enum segment_kind kind = SEGMENT_KIND_INDEX; kind < SEGMENT_KIND_COUNT; kind++) {
        char path[PATH_BYTES_MAX];
        segment_path(path, job->dir, job->info.identity.offset_base, kind, SEGMENT_SUFFIX_NONE);
        IGNORE_ERROR(io_remove(job->io, path), "the rebuild reports a file that it cannot use");
    }
}

/* Rebuild the damaged .digest from the .log, which has been verified. */
static enum pyr_err mirror_rebuild_digest(struct segment_mirror_job *job)
{
    const struct segment_info *info = &job->info;
    const struct mirror_file digest = {job->io, job->dir, info, SEGMENT_KIND_DIGEST};
    ASSERT(job->is_intact); /* SEG-20: the .log has been verified. */
    ASSERT(info->end.offset > info->identity.offset_base);

    job->has_replaced_files = true;
    if (info->is_cleaned) {
        const struct segment_outline outline =
            segment_outline_of(job->io, job->dir, info, job->epochs, job->epoch_count);
        TRY(segment_reconstruct_index(&outline, &job->info, &job->error));
        job->has_repaired = true;
        return PYR_OK;
    }
    struct segment_rebuild rebuild = {
        .io = job->io,
        .dir = job->dir,
        .info = segment_info_after(&info->identity.log, &info->start, info->start.clock_ms),
        .offset_trusted = info->end.offset,
        .offset_end = info->end.offset,
        .is_sealed = job->is_sealed,
    };
    mirror_remove_indexes(job);
    enum pyr_err err = segment_rebuild(&rebuild, &job->error);
    if (err != PYR_OK) {
        /* A missing or short index would count as deleted, which can stop the node. */
        TRY(fill_with_zeros(job, SEGMENT_KIND_DIGEST));
        return err;
    }
    job->has_repaired = true;
    return mirror_file_verify(&digest, SEGMENT_SUFFIX_NONE, &job->error);
}

/* Rebuild a sealed segment's .index and .timeindex if they are damaged, as the next start would. */
static enum pyr_err mirror_check_indexes(struct segment_mirror_job *job)
{
    uint32_t wrong = 0;
    ASSERT(job->is_sealed);

    enum pyr_err err =
        segment_rebuild_index(job->io, job->dir, &job->info, true, &wrong, &job->error);
    if (wrong == 0 && err != PYR_ERR_IO) {
        return err;
    }
    TRY(segment_rebuild_index(job->io, job->dir, &job->info, false, &wrong, &job->error));
    job->has_repaired = true;
    return PYR_OK;
}

static enum pyr_err mirror_check_copies(struct segment_mirror_job *job)
{
    const struct mirror_file digest = {job->io, job->dir, &job->info, SEGMENT_KIND_DIGEST};

    TRY(mirror_check_pair(job, SEGMENT_KIND_LOG));
    if (!job->is_intact) {
        return PYR_OK;
    }
    if (job->info.is_cleaned) {
        return mirror_check_pair(job, SEGMENT_KIND_DIGEST);
    }
    enum pyr_err err = mirror_file_verify(&digest, SEGMENT_SUFFIX_NONE, &job->error);
    return err == PYR_ERR_CORRUPT ? mirror_rebuild_digest(job) : err;
}

/* Check a segment that has no second copy. The .log is read only if the .digest is damaged. */
static enum pyr_err mirror_check_single(struct segment_mirror_job *job, bool *ret_has_digest)
{
    const struct mirror_file log = {job->io, job->dir, &job->info, SEGMENT_KIND_LOG};
    const struct mirror_file digest = {job->io, job->dir, &job->info, SEGMENT_KIND_DIGEST};

    enum pyr_err err = mirror_file_verify(&digest, SEGMENT_SUFFIX_NONE, &job->error);
    *ret_has_digest = err == PYR_OK;
    if (err != PYR_ERR_CORRUPT) {
        return err;
    }
    err = mirror_file_verify(&log, SEGMENT_SUFFIX_NONE, &job->error);
    if (err != PYR_OK) {
        return err == PYR_ERR_CORRUPT ? PYR_OK : err;
    }
    job->is_intact = true;
    return mirror_rebuild_digest(job);
}

static bool lacks_file(const struct segment_mirror_job *job,
                       enum segment_kind kind,
                       enum segment_suffix suffix)
{
    char path[PATH_BYTES_MAX];

    segment_path(path, job->dir, job->info.identity.offset_base, kind, suffix);
    return io_path_is_short(job->io, path, segment_required_bytes(&job->info, kind));
}

static enum pyr_err replace_with_lost_segment(struct segment_mirror_job *job)
{
    /* Recovery cannot replay the WAL into a lost segment. */
    if (job->info.end.offset > job->checkpoint_end) {
        return err_set(&job->error, PYR_ERR_BUSY,
                       "segment %020" PRId64 " in '%s' was deleted; waiting for a checkpoint",
                       job->info.identity.offset_base, job->dir);
    }
    const struct segment_outline outline =
        segment_outline_of(job->io, job->dir, &job->info, job->epochs, job->epoch_count);

    return segment_reconstruct_lost(&outline, &job->info, &job->error);
}

/* Turn deleted or truncated files of the segment into ordinary damage. */
static enum pyr_err replace_missing_files(struct segment_mirror_job *job)
{
    enum pyr_err err = segment_check_files(job->io, job->dir, &job->info, 0, &job->error);
    if (err == PYR_OK) {
        return PYR_OK;
    }
    if (!job->is_sealed || io_path_is_short(job->io, job->dir, 0)) {
        job->needs_recovery = true;
        return err;
    }
    bool lacks_digest = lacks_file(job, SEGMENT_KIND_DIGEST, SEGMENT_SUFFIX_NONE);
    bool has_copy = job->is_mirrored && !lacks_file(job, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_COPY);

    job->has_replaced_files = true;
    job->has_lost_batches = lacks_file(job, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
    if (job->has_lost_batches && lacks_digest && !has_copy) {
        return replace_with_lost_segment(job);
    }
    TRY(lacks_digest ? fill_with_zeros(job, SEGMENT_KIND_DIGEST) : PYR_OK);
    TRY(job->has_lost_batches ? fill_with_zeros(job, SEGMENT_KIND_LOG) : PYR_OK);
    err = io_dir_commit(job->io, job->dir, &job->error);
    job->has_failed_sync = err != PYR_OK;
    return err;
}

static enum pyr_err mirror_check_segment(struct segment_mirror_job *job)
{
    bool has_digest = false;

    TRY(replace_missing_files(job));
    job->is_intact = job->is_mirrored;
    TRY(job->is_mirrored ? mirror_check_copies(job) : mirror_check_single(job, &has_digest));
    if (!job->is_sealed) {
        return PYR_OK;
    }
    return job->is_intact || has_digest ? mirror_check_indexes(job) : PYR_OK;
}

static enum pyr_err mirror_remove_all(struct segment_mirror_job *job)
{
    struct io_entries entries = {0};
    enum pyr_err err = PYR_OK;
    ASSERT(!job->is_mirrored);

    TRY(io_dir_list(job->io, job->dir, &entries, &job->error));
    for (size_t index = 0; index < entries.count && err == PYR_OK; index++) {
        int64_t base =
            segment_name_base(entries.rows[index].name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
        if (base >= 0) {
            err = segment_copies_remove(job->io, job->dir, base, SEGMENT_SUFFIX_COPY, &job->error);
        }
    }
    io_entries_free(job->io, &entries);
    return err;
}

void segment_mirror_run(struct segment_mirror_job *job)
{
    job->err = job->removes_copies ? mirror_remove_all(job) : mirror_check_segment(job);
    job->is_intact &= job->err == PYR_OK;
}

/* Make @segment use the files that @info describes. */
static void mirror_adopt_files(struct segment_log *log,
                               struct segment *segment,
                               const struct segment_info *info)
{
    segment_log_on_new_files(log, segment, info);
    if (!segment_is_lost(info)) {
        return;
    }
    segment->state = SEGMENT_STATE_SEALED; /* Even if the original was compacted. */
    if (log->synced.segment == info->identity.offset_base) {
        log->synced = segment_end_of(info);
    }
}

enum pyr_err segment_mirror_apply(struct segment_log *log,
                                  struct segment_mirror_job *job,
                                  struct pyr_error *reterr)
{
    int64_t base = job->info.identity.offset_base;
    ASSERT(job->dir == log->dir);

    segment_job_end(log, SEGMENT_JOB_CHECK);
    io_free(log->io, job->epochs);
    log->has_failed |= job->has_failed_sync || job->needs_recovery; /* SEG-6 */
    if (job->has_replaced_files) {
        size_t index = segment_log_index_of(log, base);
        ASSERT(index < log->count); /* SEG-23: no other job has removed the segment. */
        mirror_adopt_files(log, log->rows[index], &job->info);
    }
    if (job->err != PYR_OK) {
        segment_mirror_request_check(log, base, base + 1);
        segment_copy_error(reterr, &job->error);
    } else if (job->removes_copies) {
        log->mirror.is_on = false;
    }
    return job->err;
}

/* -- Compaction -- */

enum pyr_err segment_mirror_stage(struct io *io,
                                  const char *dir,
                                  const struct segment_info *info,
                                  struct pyr_error *reterr)
{
    const struct mirror_file log = {io, dir, info, SEGMENT_KIND_LOG};
    const struct mirror_file digest = {io, dir, info, SEGMENT_KIND_DIGEST};
    ASSERT(info->is_cleaned);

    TRY(mirror_file_stage(&log, SEGMENT_SUFFIX_CLEANED, reterr));
    return mirror_file_stage(&digest, SEGMENT_SUFFIX_CLEANED, reterr);
}
