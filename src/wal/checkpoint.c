/* SPDX-License-Identifier: Apache-2.0 */
/*
 * States of a checkpoint. A background job writes the `checkpoint` file. Then a mark, an entry that
 * holds the checkpoint's number, is appended to the WAL:
 *
 *               begin            job done         mark appended         mark durable
 *   NONE -----------> WRITING ------------> MARKING ----------> MARKED ------------> NONE
 *     ^                  |
 *     +------------------+  out of space or memory: the old checkpoint remains
 */
#include "wal/checkpoint.h"

#include "base/assert.h"
#include "base/endian.h"
#include "wal/internal.h"

enum { RESUME_POINTS_PER_FILE = 64 };

void wal_checkpoint_encode(const struct wal_checkpoint *checkpoint,
                           uint8_t data[WAL_CHECKPOINT_HEADER_BYTES])
{
    ASSERT(checkpoint->file_bytes >= (uint64_t)WAL_FILE_BYTES_MIN);
    ASSERT(checkpoint->resume.position % BLOCK_BYTES == 0);

    put_le64(data, checkpoint->number);
    put_le64(data + 8, checkpoint->file_bytes);
    put_le64(data + 16, checkpoint->durable_upto);
    put_le64(data + 24, checkpoint->resume.position);
    put_le64(data + 32, checkpoint->resume.run);
    put_le64(data + 40, checkpoint->resume.sequence);
    put_le64(data + 48, checkpoint->resume.checksum);
    put_le32(data + 56, checkpoint->resume.used);
    put_le32(data + 60, checkpoint->final_run);
}

bool wal_checkpoint_decode(struct bytes body, struct wal_checkpoint *ret_checkpoint)
{
    ASSERT(body.data || body.count == 0);

    if (body.count < WAL_CHECKPOINT_HEADER_BYTES) {
        return false;
    }
    const uint8_t *data = body.data;
    struct wal_checkpoint checkpoint = {
        .number = get_le64(data),
        .file_bytes = get_le64(data + 8),
        .durable_upto = get_le64(data + 16),
        .resume.position = get_le64(data + 24),
        .resume.run = get_le64(data + 32),
        .resume.sequence = get_le64(data + 40),
        .resume.checksum = get_le64(data + 48),
        .resume.used = get_le32(data + 56),
        .final_run = get_le32(data + 60),
        .body = {data + WAL_CHECKPOINT_HEADER_BYTES, body.count - WAL_CHECKPOINT_HEADER_BYTES},
    };
    bool is_file_bytes_valid = checkpoint.file_bytes >= (uint64_t)WAL_FILE_BYTES_MIN &&
                               checkpoint.file_bytes <= (uint64_t)WAL_FILE_BYTES_MAX &&
                               checkpoint.file_bytes % BLOCK_BYTES == 0;
    if (!is_file_bytes_valid) {
        return false;
    }
    uint64_t in_file = checkpoint.resume.position % checkpoint.file_bytes;
    bool is_position_valid = checkpoint.resume.position >= checkpoint.file_bytes &&
                             in_file % BLOCK_BYTES == 0 &&
                             in_file >= (uint64_t)WAL_FILE_DATA_POSITION;
    if (!is_position_valid) {
        return false;
    }
    *ret_checkpoint = checkpoint;
    return true;
}

/* -- The checkpoint and run files -- */

/* Encode one copy of the checkpoint file. The caller must free it with io_free(). */
static enum pyr_err build_image(struct io *io,
                                const struct wal_identity *identity,
                                const struct wal_checkpoint *checkpoint,
                                struct bytes_mut *ret_image,
                                struct pyr_error *reterr)
{
    size_t body_bytes = WAL_CHECKPOINT_HEADER_BYTES + checkpoint->body.count;
    struct bytes_mut image = {.count = (size_t)wal_dual_file_image_bytes(body_bytes)};
    image.data = io_alloc(io, image.count, BLOCK_BYTES);
    if (!image.data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a WAL checkpoint of %zu bytes",
                       body_bytes);
    }
    uint8_t *body = image.data + WAL_DUAL_FILE_HEADER_BYTES;
    wal_checkpoint_encode(checkpoint, body);
    if (checkpoint->body.count > 0) {
        memcpy(body + WAL_CHECKPOINT_HEADER_BYTES, checkpoint->body.data, checkpoint->body.count);
    }
    wal_dual_file_seal(image, WAL_DUAL_FILE_CHECKPOINT, identity, body_bytes);
    *ret_image = image;
    return PYR_OK;
}

enum pyr_err wal_checkpoint_write(struct io *io,
                                  const char *dir,
                                  const struct wal_identity *identity,
                                  const struct wal_checkpoint *checkpoint,
                                  struct pyr_error *reterr)
{
    struct bytes_mut image = {0};
    TRY(build_image(io, identity, checkpoint, &image, reterr));
    enum pyr_err err = wal_dual_file_write(io, dir, WAL_DUAL_FILE_CHECKPOINT,
                                           (struct bytes){image.data, image.count}, reterr);
    io_free(io, image.data);
    return err;
}

enum pyr_err wal_checkpoint_read(struct io *io,
                                 const char *dir,
                                 const struct wal_identity *identity,
                                 struct wal_checkpoint *ret_checkpoint,
                                 struct wal_dual_file *ret_file,
                                 struct pyr_error *reterr)
{
    struct wal_dual_file loaded = {0};
    TRY(wal_dual_file_read(io, dir, WAL_DUAL_FILE_CHECKPOINT, identity, &loaded, reterr));
    if (!wal_checkpoint_decode(loaded.body, ret_checkpoint)) {
        wal_dual_file_free(io, &loaded);
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/checkpoint' is corrupt: invalid file size or resume position", dir);
    }
    *ret_file = loaded;
    return PYR_OK;
}

enum pyr_err wal_run_write(struct io *io,
                           const char *dir,
                           const struct wal_identity *identity,
                           const struct wal_run *run,
                           struct pyr_error *reterr)
{
    struct bytes_mut image = {.count = (size_t)wal_dual_file_image_bytes(WAL_RUN_BYTES)};
    image.data = io_alloc(io, image.count, BLOCK_BYTES);
    if (!image.data) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory writing '%s/run'", dir);
    }
    put_le64(image.data + WAL_DUAL_FILE_HEADER_BYTES, run->run);
    put_le64(image.data + WAL_DUAL_FILE_HEADER_BYTES + 8, run->random);
    put_le64(image.data + WAL_DUAL_FILE_HEADER_BYTES + 16, run->files);
    wal_dual_file_seal(image, WAL_DUAL_FILE_RUN, identity, WAL_RUN_BYTES);
    enum pyr_err err = wal_dual_file_write(io, dir, WAL_DUAL_FILE_RUN,
                                           (struct bytes){image.data, image.count}, reterr);
    io_free(io, image.data);
    return err;
}

enum pyr_err wal_run_read(struct io *io,
                          const char *dir,
                          const struct wal_identity *identity,
                          struct wal_run *ret_run,
                          struct pyr_error *reterr)
{
    struct wal_dual_file loaded = {0};
    TRY(wal_dual_file_read(io, dir, WAL_DUAL_FILE_RUN, identity, &loaded, reterr));
    if (loaded.body.count != WAL_RUN_BYTES) {
        wal_dual_file_free(io, &loaded);
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s/run' is corrupt: its body has the wrong length", dir);
    }
    *ret_run = (struct wal_run){
        .run = get_le64(loaded.body.data),
        .random = get_le64(loaded.body.data + 8),
        .files = get_le64(loaded.body.data + 16),
    };
    wal_dual_file_free(io, &loaded);
    return PYR_OK;
}

/* -- Resume points -- */

void wal_resume_point_add(struct wal *wal, const struct wal_link *link)
{
    ASSERT(link->position % BLOCK_BYTES == 0);

    uint64_t step = wal->identity.file_bytes / RESUME_POINTS_PER_FILE;
    if (wal->resume_point_count > 0) {
        const struct wal_link *last = &wal->resume_points[wal->resume_point_count - 1];
        ASSERT(link->position >= last->position);
        bool is_same_file = wal_generation_of(&wal->identity, link->position) ==
                            wal_generation_of(&wal->identity, last->position);
        if (is_same_file && link->position - last->position < step) {
            return;
        }
    }
    /* The array has space for the points of all files, and a checkpoint drops those of the files
     * that it frees. */
    ASSERT(wal->resume_point_count < wal->resume_points_max);
    wal->resume_points[wal->resume_point_count++] = *link;
}

/* Return the last point at or below @position from which WAL replay can start (CHK-1, CHK-2). */
static struct wal_link find_resume_point(const struct wal *wal, uint64_t position)
{
    ASSERT(wal->resume.position <= wal->link.position);

    if (position >= wal->entries_end && !wal->gathering && !wal->open) {
        return wal->link;
    }
    struct wal_link found = wal->resume;
    for (uint32_t index = 0; index < wal->resume_point_count; index++) {
        const struct wal_link *point = &wal->resume_points[index];
        if (point->position <= position && point->position > found.position) {
            found = *point;
        }
    }
    ASSERT(found.position >= wal->resume.position); /* CHK-2 */
    return found;
}

static void trim_resume_points(struct wal *wal, uint64_t position)
{
    uint32_t kept = 0;
    for (uint32_t index = 0; index < wal->resume_point_count; index++) {
        if (wal->resume_points[index].position >= position) {
            wal->resume_points[kept++] = wal->resume_points[index];
        }
    }
    wal->resume_point_count = kept;
}

/* -- Running a checkpoint -- */

static void work_run(struct io_job *job)
{
    struct wal_checkpoint_work *work = job->ctx;
    ASSERT(work->state == WAL_CHECKPOINT_WRITING);

    work->err =
        wal_dual_file_write(work->io, work->dir, WAL_DUAL_FILE_CHECKPOINT,
                            (struct bytes){work->image.data, work->image.count}, &work->reason);
}

static void work_done(struct io_job *job)
{
    struct wal_checkpoint_work *work = job->ctx;
    struct wal *wal = container_of(work, struct wal, checkpoint);
    ASSERT(work->state == WAL_CHECKPOINT_WRITING);

    io_free(work->io, work->image.data);
    work->image = (struct bytes_mut){0};
    if (work->err == PYR_OK) {
        work->state = WAL_CHECKPOINT_MARKING;
        work->number++;
        wal->counters.checkpoints++;
    } else {
        work->state = WAL_CHECKPOINT_NONE;
        bool can_wait = work->err == PYR_ERR_DISK_FULL || err_is_shortage(work->err);
        if (work->err == PYR_ERR_NOT_FOUND && wal->is_watched) {
            wal->is_check_due = true; /* The check restores the directory for another attempt. */
        } else if (!can_wait) {
            wal_fail(wal, &work->reason); /* WAL-4: a failed sync is never retried. */
        }
    }
    wal_poll(wal);
}

enum pyr_err wal_checkpoint_check_bytes(struct bytes body, struct pyr_error *reterr)
{
    if (body.count > (size_t)WAL_CHECKPOINT_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "WAL checkpoint of %zu bytes exceeds the size limit", body.count);
    }
    return PYR_OK;
}

static enum pyr_err begin_check(const struct wal *wal, struct bytes body, struct pyr_error *reterr)
{
    if (wal->state == WAL_STATE_FAILED) {
        return err_set(reterr, PYR_ERR_FAILED, "the WAL has failed: %s", wal->reason.message);
    }
    if (wal->state != WAL_STATE_OPEN) {
        return err_set(reterr, PYR_ERR_CLOSED, "cannot checkpoint: the WAL in '%s' is closing",
                       wal->dir);
    }
    if (wal->checkpoint.state != WAL_CHECKPOINT_NONE) {
        return err_set(reterr, PYR_ERR_BUSY, "a WAL checkpoint is in progress; retry later");
    }
    if (wal->is_abandoned && wal->is_preparing) { /* check.c may be restoring the directory. */
        return err_set(reterr, PYR_ERR_BUSY, "the WAL's files are being checked; retry later");
    }
    return wal_checkpoint_check_bytes(body, reterr);
}

enum pyr_err wal_checkpoint_begin(struct wal *wal,
                                  struct bytes body,
                                  uint64_t position,
                                  struct pyr_error *reterr)
{
    TRY(begin_check(wal, body, reterr));
    struct wal_checkpoint_work *work = &wal->checkpoint;
    bool is_final = wal->final_position > 0 && position >= wal->final_position;
    struct wal_checkpoint checkpoint = {
        .number = work->number + 1, /* CHK-2 */
        .file_bytes = wal->identity.file_bytes,
        .durable_upto = wal->durable_position,
        .resume = find_resume_point(wal, position),
        .final_run = is_final ? (uint32_t)wal->run : 0,
        .body = body,
    };
    ASSERT(checkpoint.resume.position <= position || position >= wal->entries_end ||
           checkpoint.resume.position == wal->resume.position); /* CHK-1 */
    TRY(build_image(wal->io, &wal->identity, &checkpoint, &work->image, reterr));
    work->io = wal->io;
    work->dir = wal->checkpoint_dir;
    work->resume = checkpoint.resume;
    work->state = WAL_CHECKPOINT_WRITING;
    work->err = PYR_OK;
    work->job = (struct io_job){.run = work_run, .done = work_done, .ctx = work};
    io_job_start(wal->loop, &work->job);
    return PYR_OK;
}

/* Append the WAL entry that records the checkpoint; on failure, the next wal_poll() retries. A
 * stopping WAL neither creates nor grows files, so it gives up once no write or job is left. The
 * checkpoint is then valid, but no WAL files are freed. */
static void mark_append(struct wal *wal)
{
    struct wal_checkpoint_work *work = &wal->checkpoint;
    uint8_t payload[WAL_MARK_BYTES];
    wal_mark_encode(&(struct wal_mark){work->number, work->resume.position}, payload);
    struct wal_entry entry = {
        .kind = WAL_ENTRY_CHECKPOINT,
        .parts[0] = {payload, sizeof payload},
    };
    enum pyr_err err = wal_flush_append(wal, &entry, WAL_CLASS_MARK, &work->mark_end, nullptr);
    if (err == PYR_OK) {
        wal->gathering->needs_durable = true;
        wal->gathering->is_due = true;
        work->state = WAL_CHECKPOINT_MARKED;
    } else if (wal->state == WAL_STATE_STOPPING && !wal->order_first && !wal->is_preparing) {
        work->state = WAL_CHECKPOINT_NONE;
    }
}

/* Free the WAL files that the checkpoint covers, now that the WAL entry recording the checkpoint is
 * durable (WAL-5). */
static void files_free(struct wal *wal)
{
    ASSERT(wal->durable_position >= wal->checkpoint.mark_end);

    uint64_t generation = wal_generation_of(&wal->identity, wal->checkpoint.resume.position);
    ASSERT(wal->active->generation >= generation);

    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        file->bytes_wanted = 0; /* An entry that still waits asks again. */
        if (file->state == WAL_FILE_USED && file->generation < generation) {
            /* The WAL becomes durable in order, and the entry that records the checkpoint is
             * already durable in a later file. So this file has been synced (WAL-5). */
            ASSERT(!file->is_unsynced); /* WAL-5 */
            file->state = WAL_FILE_FREE;
        }
    }
    wal->resume = wal->checkpoint.resume;
    trim_resume_points(wal, wal->resume.position);
    wal_summary_trim(wal->summary, wal->resume.sequence + 1);
    wal->is_prepare_due = true;
    wal->growth.is_shrink_due = wal->growth.limit_bytes > 0;
}

void wal_checkpoint_advance(struct wal *wal)
{
    struct wal_checkpoint_work *work = &wal->checkpoint;
    if (work->state == WAL_CHECKPOINT_MARKING) {
        mark_append(wal);
    }
    if (work->state == WAL_CHECKPOINT_MARKED && wal->durable_position >= work->mark_end) {
        work->state = WAL_CHECKPOINT_NONE;
        files_free(wal);
    }
}

void wal_set_final_position(struct wal *wal, uint64_t position)
{
    wal->final_position = position;
}

bool wal_checkpoint_is_running(const struct wal *wal)
{
    return wal->checkpoint.state != WAL_CHECKPOINT_NONE;
}

enum pyr_err wal_checkpoint_result(const struct wal *wal, struct pyr_error *reterr)
{
    const struct wal_checkpoint_work *work = &wal->checkpoint;
    if (work->state == WAL_CHECKPOINT_WRITING) {
        return err_set(reterr, PYR_ERR_BUSY, "a WAL checkpoint is in progress; retry later");
    }
    ASSERT(!work->image.data);
    return work->err == PYR_OK ? PYR_OK : err_set(reterr, work->err, "%s", work->reason.message);
}
