/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends batches to the log, and preallocates the next segment file.
 *
 * An append writes to a single segment, rolling first if the active one is full or too old, and
 * stops before a batch that does not fit or a clock record that makes the segment too old.
 *
 * Rolling renames the preallocated file and needs no fsync;
 * the next sync trims and seals the previous segment. An append without batches only rolls.
 *
 * The index entries are written before their batches. Neither is durable until the next sync, so a
 * crash could keep one without the other in any order, and recovery checks the entries.
 */
#include "base/assert.h"
#include "record/batch.h"
#include "segment/file_check.h"
#include "segment/internal.h"
#include "segment/mirror.h"
#include "segment/writer.h"

/* -- Plan -- */

static bool must_roll(const struct segment_log *log,
                      const struct segment *last,
                      int64_t clock_ms,
                      bool is_idle)
{
    if (!last || last->state != SEGMENT_STATE_OPEN) {
        return true;
    }
    bool is_empty = last->info.end.position == 0;
    bool is_old = log->age_max_ms > 0 && clock_ms - last->info.start.clock_ms >= log->age_max_ms;
    bool is_due = is_old || last->info.end.position >= log->bytes_max || log->bypass.is_closing;
    return !is_empty && (is_due || is_idle) && !segment_bypass_is_pinned(log); /* SEG-18 */
}

/* Use direct I/O if the first batch is large and the log is not memory-mapped. */
static bool is_direct(const struct segment_log *log, const struct bytes *parts, size_t part_count)
{
    ASSERT(parts || part_count == 0);
    ASSERT(log->files->direct_buffer_bytes % BLOCK_BYTES == 0);

    struct segment_batch batch;
    return !log->use_mmap && part_count > 0 &&
           !segment_batch_peek(parts[0].data, (int64_t)parts[0].count, &batch) &&
           batch.bytes >= log->files->direct_batch_bytes;
}

static size_t bytes_of_parts(const struct bytes *parts, size_t part_count)
{
    size_t bytes = 0;

    for (size_t index = 0; index < part_count; index++) {
        bytes += parts[index].count;
    }
    return bytes;
}

enum pyr_err segment_append_plan(struct segment_log *log,
                                 struct segment_append *job,
                                 const struct bytes *parts,
                                 size_t part_count,
                                 int64_t clock_ms,
                                 struct pyr_error *reterr)
{
    ASSERT(parts || part_count == 0);

    TRY(segment_log_check(log, reterr));
    TRY(segment_job_check(log, SEGMENT_JOB_APPEND, reterr));
    enum pyr_err err = segment_log_reserve(log, 1);
    if (err == PYR_OK) {
        err = segment_log_reserve_epochs(log, SEGMENT_APPEND_EPOCHS_MAX);
    }
    if (err != PYR_OK) {
        return err_set(reterr, err, "cannot grow the segment or epoch table of '%s'", log->dir);
    }

    struct segment *last = segment_log_last(log);
    *job = (struct segment_append){
        .io = log->io,
        .dir = log->dir,
        .parts = parts,
        .part_count = part_count,
        .clock_ms = clock_ms,
        .bytes_max = log->bytes_max,
        .age_max_ms = log->age_max_ms,
        .allocate_bytes_max = log->files->allocate_bytes_max,
        .has_prepared = log->has_prepared,
        .checks_files = log->files->checks_files,
        .is_mirrored = log->mirror.is_on,
        .data = {.follows_buffered = log->was_buffered},
    };
    if (segment_bypass_plan(log, job) != PYR_OK) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory appending to '%s'", log->dir);
    }
    if (must_roll(log, last, clock_ms, part_count == 0)) {
        struct digest_entry end = segment_log_end_entry(log);
        job->info = segment_info_after(&log->log, &end, clock_ms);
        job->new_segment = segment_create(log->io, &job->info, SEGMENT_STATE_OPEN);
        if (!job->new_segment) {
            io_free(log->io, job->skips);
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a segment");
        }
    } else {
        job->info = last->info;
        job->tails = last->tails;
        job->handle = file_cache_get(log->files, last, 0, true);
    }
    ASSERT(job->info.end.offset == segment_log_end_entry(log).offset);
    if (is_direct(log, parts, part_count) || (job->expects_bypass && !log->use_mmap)) {
        /* If no direct I/O buffer is available (NULL), the append uses buffered I/O. */
        job->buffer = file_cache_acquire_buffer(log->files, bytes_of_parts(parts, part_count));
    }
    log->bypass.is_append_compatible = job->expects_bypass && job->buffer.data && !job->new_segment;
    segment_job_begin(log, SEGMENT_JOB_APPEND);
    return PYR_OK;
}

/* -- Run -- */

/* Create the files of a new segment, overwriting leftovers of a failed append. */
static enum pyr_err create_segment_files(struct segment_append *job)
{
    ASSERT(job->info.end.position == 0);

    char prepared[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct io_file *file = nullptr;
    segment_log_path(path, job->dir, job->info.identity.offset_base);
    segment_path_join(prepared, job->dir, SEGMENT_PREPARED_FILE_NAME);
    if (job->has_prepared && job->part_count == 0 && io_remove(job->io, prepared) == 0) {
        job->took_prepared = true; /* The log is idle, and may not need that space for long. */
    }
    bool is_prepared =
        job->has_prepared && !job->took_prepared && io_rename(job->io, prepared, path) == 0;
    if (is_prepared) {
        job->took_prepared = true;
    }
    int errnum = io_open(job->io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
    TRY(err_check_errno(&job->error, errnum, "open '%s'", path));
    if (is_prepared) {
        errnum = io_bytes(job->io, file, &job->info.bytes_allocated);
    } else {
        errnum = io_truncate(job->io, file, 0);
    }
    io_close(job->io, file);
    TRY(err_check_errno(&job->error, errnum, "truncate '%s'", path));
    struct segment_writer index_writer = {0};
    TRY(segment_writer_open(&index_writer, job->io, job->dir, SEGMENT_SUFFIX_NONE, &job->info,
                            &job->error));
    enum pyr_err err = segment_writer_create_files(&index_writer, &job->error);
    segment_writer_close(&index_writer);
    return err;
}

/* Return whether @batch must go into the next segment. */
static bool is_past_segment(const struct segment_append *job, const struct segment_batch *batch)
{
    if (job->info.end.position == 0) {
        return false;
    }
    return (int64_t)job->info.end.position + batch->bytes > job->bytes_max ||
           batch->offset_end - 1 - job->info.identity.offset_base > INT32_MAX;
}

/* Return whether the atomic append at the start of @part, whose first batch is @batch, must go into
 * the next segment. */
static bool is_append_past_segment(const struct segment_append *job,
                                   struct bytes part,
                                   struct segment_batch batch)
{
    if (job->keeps_appends_whole) {
        struct bytes append = batches_first_append(part);
        batch.bytes = (uint32_t)append.count;
        batch.offset_end = batches_offset_end(append);
    }
    return is_past_segment(job, &batch) && job->info.end.position >= job->pinned_end;
}

/* Record a new epoch if @batch starts one. Returns false if the job's epoch array is full. */
static bool record_epoch(struct segment_append *job, const struct segment_batch *batch)
{
    ASSERT(job->epoch_count <= SEGMENT_APPEND_EPOCHS_MAX);

    if (batch->epoch == job->info.end.epoch) {
        return true;
    }
    if (job->epoch_count == SEGMENT_APPEND_EPOCHS_MAX) {
        return false;
    }
    job->epochs[job->epoch_count++] =
        (struct segment_epoch){.epoch = batch->epoch,
                               .offset_start = batch->offset_base,
                               .internal_count = job->info.end.internal_count};
    return true;
}

/* Return whether a clock record with @clock_ms must start the next append, which then rolls. */
static bool is_past_age(const struct segment_append *job, int64_t clock_ms)
{
    return clock_ms > job->clock_ms && job->bytes_taken > 0 && job->age_max_ms > 0 &&
           clock_ms - job->info.start.clock_ms >= job->age_max_ms;
}

/* Index the batches in @part, unless the append must stop before one of them. */
static enum pyr_err add_part(struct segment_append *job,
                             struct segment_writer *writer,
                             struct bytes part)
{
    bool is_in_append = false;
    while (part.count > 0) {
        struct segment_batch batch;
        const char *why = segment_batch_peek(part.data, (int64_t)part.count, &batch);
        if (why) {
            return err_set(&job->error, PYR_ERR_INVALID, "append to '%s': %s", job->dir, why);
        }
        job->is_full = !is_in_append && is_append_past_segment(job, part, batch);
        int64_t clock_ms = segment_clock_after(part, job->clock_ms);
        if (job->is_full || is_past_age(job, clock_ms) || !record_epoch(job, &batch)) {
            job->is_cut_short = true;
            return PYR_OK;
        }
        job->clock_ms = clock_ms;
        enum pyr_err err =
            segment_writer_add(writer, part, job->clock_ms, &batch, &why, &job->error);
        if (why) {
            return err_set(&job->error, PYR_ERR_INVALID, "append to '%s': %s", job->dir, why);
        }
        TRY(err);
        job->bytes_taken += batch.bytes;
        if (job->keeps_appends_whole) {
            const struct batch_header header = batch_header_of(part);
            is_in_append = batch_is_continued(&header);
        }
        part = bytes_after(part, batch.bytes);
    }
    return PYR_OK;
}

/* Open the .log for direct I/O, or return NULL if that is not possible. */
static struct io_file *open_direct(struct segment_append *job)
{
    char path[PATH_BYTES_MAX];
    struct io_file *file = nullptr;
    if (!job->buffer.data) {
        return nullptr;
    }
    segment_log_path(path, job->dir, job->info.identity.offset_base);
    int errnum = io_open(job->io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_DIRECT, &file);
    return errnum == 0 ? file : nullptr;
}

static enum pyr_err add_parts(struct segment_append *job, struct segment_writer *writer)
{
    for (size_t index = 0; index < job->part_count && !job->is_cut_short; index++) {
        TRY(add_part(job, writer, job->parts[index]));
    }
    return segment_writer_flush(writer, &job->error);
}

/* Select the batches that fit in the segment, allocate their space and index them. */
static enum pyr_err index_parts(struct segment_append *job, struct segment_tails *tails)
{
    ASSERT(job->handle->is_writable);

    struct segment_writer writer = {0};
    TRY(segment_writer_open(&writer, job->io, job->dir, SEGMENT_SUFFIX_NONE, &job->info,
                            &job->error));
    writer.allocates = true;
    writer.allocate_bytes_max = job->allocate_bytes_max;
    writer.allocates_early = job->expects_bypass;
    writer.bytes_max = job->bytes_max;
    writer.tails = tails;
    segment_writer_set_file(&writer, SEGMENT_KIND_LOG, job->handle->log);
    segment_writer_set_file(&writer, SEGMENT_KIND_DIGEST, job->handle->digest);
    enum pyr_err err = add_parts(job, &writer);
    job->has_rewritten = writer.has_rewritten;
    segment_writer_close(&writer);
    return err;
}

/* Add the selected batches to @tails, and keep the result for the segment. */
static enum pyr_err keep_tails(struct segment_append *job, struct segment_tails *tails)
{
    int64_t end = job->info.end.position;
    int64_t position = end - (int64_t)job->bytes_taken;

    for (const struct bytes *part = job->parts; position < end; part++) {
        const struct bytes taken = {part->data, MIN(part->count, (size_t)(end - position))};
        segment_tails_extend(tails, SEGMENT_KIND_LOG, position, taken);
        position += (int64_t)taken.count;
    }
    job->tails_next = segment_tails_pack(job->io, tails, &job->info);
    if (!job->tails_next) {
        return err_set(&job->error, PYR_ERR_NO_MEMORY, "out of memory appending to '%s'", job->dir);
    }
    return PYR_OK;
}

static enum pyr_err index_with_tails(struct segment_append *job)
{
    struct segment_tails *tails = segment_tails_unpack(job->io, job->tails, &job->info);
    if (!tails) {
        return err_set(&job->error, PYR_ERR_NO_MEMORY, "out of memory appending to '%s'", job->dir);
    }
    enum pyr_err err = index_parts(job, tails);
    if (err == PYR_OK) {
        err = keep_tails(job, tails);
    }
    io_free(job->io, tails);
    return err;
}

static enum pyr_err start(struct segment_append *job)
{
    struct segment_handle_options options = {
        .dir = job->dir,
        .offset_base = job->info.identity.offset_base,
        .is_writable = true,
    };
    ASSERT(!job->new_segment || !job->handle);

    job->offset_end = job->info.end.offset;
    if (job->new_segment) {
        TRY(create_segment_files(job));
    } else if (job->checks_files) {
        TRY(segment_check_files(job->io, job->dir, &job->info, job->pinned_end, &job->error));
    }
    if (!job->handle) {
        TRY(segment_handle_open(job->io, &options, &job->handle, &job->error));
    }
    const struct bytes tail = segment_tail_of(job->tails, &job->info, SEGMENT_KIND_LOG);
    TRY(index_with_tails(job));
    int64_t position = job->info.end.position - (int64_t)job->bytes_taken;
    if (job->is_mirrored) {
        TRY(segment_mirror_append(job, position));
    }
    job->offset_end = job->info.end.offset;
    job->direct = open_direct(job);
    job->data = (struct data_writer){
        .io = job->io,
        .file = job->handle->log,
        .direct = job->direct,
        .buffer = job->buffer,
        .is_padded = job->expects_bypass,
        .follows_buffered = job->data.follows_buffered && !job->new_segment,
        .step_bytes = job->data.step_bytes,
        .parts = job->parts,
        .position = position,
        .end = job->info.end.position,
        .skips = job->skips,
        .skip_count = job->skip_count,
        .tail = tail.data,
        .tail_end = position,
    };
    return PYR_OK;
}

enum segment_step segment_append_step(struct segment_append *job,
                                      struct io_transfer *transfer,
                                      bool may_block)
{
    if (!job->is_started) {
        ASSERT(may_block);
        job->is_started = true;
        job->err = start(job);
    }
    if (job->err != PYR_OK) {
        return SEGMENT_STEP_DONE;
    }
    enum segment_step step = data_writer_step(&job->data, transfer, may_block);
    job->has_rewritten |= job->data.has_rewritten;
    if (job->data.error != 0) {
        job->err = err_set_errno(&job->error, job->data.error, "write '%s/%020lld.log'", job->dir,
                                 (long long)job->info.identity.offset_base);
    }
    return step;
}

void segment_append_run(struct segment_append *job)
{
    struct io_transfer transfer = {0};
    while (segment_append_step(job, &transfer, true) == SEGMENT_STEP_IO) {
        io_transfer_run(&transfer);
    }
}

/* -- Apply -- */

static void apply_result(struct segment_log *log, struct segment_append *job)
{
    ASSERT(job->handle);
    ASSERT(!job->new_segment || log->count < log->capacity);

    if (job->new_segment) {
        struct segment *last = segment_log_last(log);
        if (last && last->state == SEGMENT_STATE_OPEN) {
            segment_state_set(last, SEGMENT_STATE_FULL);
        }
        if (last && last->handle) {
            io_close(log->io, last->handle->direct);
            last->handle->direct = nullptr;
        }
        segment_bypass_clear(log);
        segment_log_push(log, job->new_segment);
        log->dir_dirty = true;
        job->new_segment = nullptr;
    }
    struct segment *open = segment_log_last(log);
    ASSERT(open && open->state == SEGMENT_STATE_OPEN);
    ASSERT(job->info.end.offset >= open->info.end.offset);
    open->info = job->info;
    segment_log_set_tails(log, open, job->tails_next);
    log->indexes_dirty = true;
    log->was_buffered = !job->data.direct;
    segment_bypass_advance(log, open->info.end.position);
    for (uint32_t index = 0; index < job->epoch_count; index++) {
        segment_log_add_epoch(log, job->epochs[index]);
        log->epochs_dirty = true;
    }
    if (job->is_full) {
        segment_state_set(open, SEGMENT_STATE_FULL);
    }
    if (job->direct && !job->handle->direct) {
        job->handle->direct = io_share(job->direct);
    }
    file_cache_put(log->files, open, job->handle);
}

enum pyr_err segment_append_apply(struct segment_log *log,
                                  struct segment_append *job,
                                  struct pyr_error *reterr)
{
    ASSERT(job->dir == log->dir);

    segment_job_end(log, SEGMENT_JOB_APPEND);
    if (job->took_prepared) { /* Otherwise, a file may have been prepared during the append. */
        log->has_prepared = false;
    }
    if (job->needs_mirror_check) {
        segment_mirror_request_check(log, job->info.identity.offset_base, INT64_MAX);
    }
    if (job->err == PYR_OK) {
        apply_result(log, job);
    } else {
        segment_log_record_error(log, job->err); /* SEG-6 */
        job->bytes_taken = 0;
        job->offset_end = segment_log_end_entry(log).offset;
        segment_destroy(log->io, job->new_segment);
        job->new_segment = nullptr;
        io_free(log->io, job->tails_next);
        segment_copy_error(reterr, &job->error);
    }
    job->tails_next = nullptr;
    io_close(log->io, job->direct);
    job->direct = nullptr;
    file_cache_release_buffer(log->files, job->buffer);
    job->buffer = (struct bytes_mut){.data = nullptr};
    io_free(log->io, job->skips);
    job->skips = nullptr;
    segment_handle_release(job->handle);
    job->handle = nullptr;
    return job->err;
}

/* -- Preallocation -- */

bool segment_prepare_plan(struct segment_log *log, struct segment_prepare *job)
{
    ASSERT(log->bytes_max > 0);
    ASSERT(!segment_job_is_running(log, SEGMENT_JOB_PREPARE) || !log->has_prepared);

    const struct segment *last = segment_log_last(log);
    int64_t step = log->files->allocate_bytes_max;
    bool is_due = step > 0 && last && last->state == SEGMENT_STATE_OPEN &&
                  (int64_t)last->info.end.position > log->bytes_max / 2;
    if (!is_due || log->has_prepared || log->has_failed ||
        !segment_job_may_start(log, SEGMENT_JOB_PREPARE)) {
        return false;
    }
    *job = (struct segment_prepare){
        .io = log->io,
        .dir = log->dir,
        .bytes = MIN(step, log->bytes_max),
    };
    segment_job_begin(log, SEGMENT_JOB_PREPARE);
    return true;
}

void segment_prepare_run(struct segment_prepare *job)
{
    ASSERT(job->bytes <= SEGMENT_ALLOCATE_BYTES_MAX);

    char path[PATH_BYTES_MAX];
    struct io_file *file = nullptr;
    segment_path_join(path, job->dir, SEGMENT_PREPARED_FILE_NAME);
    job->error = io_open(job->io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
    if (job->error != 0) {
        return;
    }
    job->error = io_truncate(job->io, file, 0);
    if (job->error == 0) {
        job->error = io_allocate(job->io, file, job->bytes);
    }
    io_close(job->io, file);
}

void segment_prepare_apply(struct segment_log *log, struct segment_prepare *job)
{
    ASSERT(job->dir == log->dir);
    ASSERT(!log->has_prepared);
    segment_job_end(log, SEGMENT_JOB_PREPARE);
    log->has_prepared = job->error == 0;
}
