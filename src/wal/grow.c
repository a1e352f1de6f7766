/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Grows the first files of a new WAL, so that a lightly used store takes little disk space.
 *
 * Until the WAL has filled its first file, new files are created short. A background job extends
 * them with zeros ahead of the write position, so that WAL writes never change a file's length.
 * The zeroed space is as large as all data written to the WAL so far, up to half a file:
 *
 *      active file   |########00000000..............|    # written   0 preallocated
 *      next file     |00............................|    . not allocated yet
 *
 * The job makes the new length durable and records it in both copies of the file's header before
 * any write may use the new space. WAL positions do not depend on how far a file has grown.
 *
 * The jobs are small and wait for the disk scheduler, until appends have used up half of the zeroed
 * space or an entry might not fit in the rest.
 *
 * On a disk with little free space, files stay short, and the WAL moves to the next one earlier. As
 * the disk fills, the same job shrinks the files: it first records the new length in the header.
 *
 * A job that fails for lack of space or memory is retried, and one that misses its file starts a
 * check (check.c). Any other error fails the WAL.
 * Reference: docs/internals/write-path.md.
 */
#include "wal/internal.h"

#define RETRY_NS UINT64_C(100000000)

/* Maximum bytes by which one job extends a WAL file. This limits how long the job competes with
 * appends for the device. */
#define STEP_BYTES_MAX (8 * MIB)
/* The same, while the disk scheduler paces the jobs. */
#define STEP_BYTES_PACED (4 * WAL_GROWTH_UNIT_BYTES)

void wal_set_free_space(struct wal *wal, uint64_t bytes)
{
    struct wal_growth *growth = &wal->growth;
    uint64_t initial = wal->options.file_bytes_initial;
    uint64_t share = align_down(bytes / WAL_SMALL_FILE_SHARE, WAL_GROWTH_UNIT_BYTES);
    uint64_t limit = MAX(bytes / WAL_FILE_SHARE, MIN(share, WAL_FILE_BYTES_SMALL));
    uint64_t oversize = 2 * MAX(share, initial);

    limit = limit > initial ? align_down(limit, WAL_GROWTH_UNIT_BYTES) : initial;
    growth->limit_bytes = limit < wal->identity.file_bytes ? limit : 0;
    if (oversize != growth->oversize_bytes && oversize < wal->identity.file_bytes) {
        growth->is_shrink_due = true;
    }
    growth->oversize_bytes = oversize;
}

uint64_t wal_new_file_bytes(const struct wal *wal)
{
    uint64_t full =
        wal->growth.limit_bytes > 0 ? wal->growth.limit_bytes : wal->identity.file_bytes;
    bool is_in_first_file = !wal->active || wal->active->generation == 1;
    return is_in_first_file ? MIN(wal->options.file_bytes_initial, full) : full;
}

/* Preallocate twice the size of the largest waiting WAL entry. If the entry does not fit in the
 * current file, the rest of that file is wasted and the entry needs space in the next. */
static uint64_t needed_bytes(const struct wal *wal)
{
    return 2 * (wal->growth.entry_bytes_max + WAL_GROWTH_HEADROOM_BYTES);
}

uint64_t wal_growth_bytes_max(const struct wal *wal)
{
    uint64_t limit = wal->growth.limit_bytes;
    if (limit == 0) {
        return wal->identity.file_bytes;
    }
    uint64_t needed = align_up(needed_bytes(wal), WAL_GROWTH_UNIT_BYTES);
    return MIN(MAX(limit, needed), wal->identity.file_bytes);
}

/* Return the file to extend and set the length that it needs and the backlog, or return NULL. */
static struct wal_file *choose_file(const struct wal *wal,
                                    uint64_t *ret_bytes,
                                    uint32_t *ret_backlog)
{
    uint64_t most = wal_growth_bytes_max(wal);
    /* WAL positions start at one file's size, so the difference is the total written so far. */
    uint64_t ahead = MIN(wal->link.position - wal->identity.file_bytes, most / 2);
    uint64_t needed = needed_bytes(wal);
    uint64_t end =
        (uint64_t)wal_file_position_of(&wal->identity, wal->link.position) + MAX(ahead, needed);

    struct wal_file *file = wal->active;
    if (file->is_lost) {
        end = WAL_FILE_DATA_POSITION + MAX(ahead, needed);
        file = wal_files_after(&wal->files, file->generation);
    } else if (file->bytes >= most && end > file->bytes) {
        end -= file->bytes;
        file = wal_files_after(&wal->files, file->generation);
    }
    if (!file || file->bytes >= MIN(end, most)) {
        return NULL;
    }
    *ret_bytes = MIN(end, most);
    *ret_backlog = backlog_of(end - file->bytes, MAX(ahead, needed) - MAX(ahead / 2, needed));
    return file;
}

/* Return by how much to extend a file that lacks @missing_bytes, or 0 to wait for slot_timer. */
static uint64_t schedule_step(struct wal *wal, uint64_t missing_bytes, uint32_t backlog)
{
    struct wal_growth *growth = &wal->growth;
    struct disk_scheduler *scheduler = wal->options.scheduler;
    uint64_t now_ns = io_now_mono_ns(wal->io);
    uint64_t unit = wal->options.file_bytes_initial;
    uint64_t bytes = (MIN(missing_bytes, STEP_BYTES_MAX) + unit - 1) / unit * unit;

    io_timer_stop(wal->loop, &growth->slot_timer);
    if (!growth->is_disk_full && disk_scheduler_is_pacing(scheduler, backlog, now_ns)) {
        bytes = MIN(bytes, STEP_BYTES_PACED);
        if (growth->slot_ns == 0) {
            growth->slot_ns = disk_scheduler_reserve(scheduler, bytes, backlog, now_ns);
        }
        if (growth->slot_ns > now_ns) {
            io_timer_start(wal->loop, &growth->slot_timer, growth->slot_ns);
            return 0;
        }
    }
    growth->slot_ns = 0;
    return bytes;
}

static void set_file_bytes(struct wal *wal, struct wal_file *file, uint64_t bytes)
{
    wal->files.short_count -= file->bytes < wal->identity.file_bytes ? 1 : 0;
    wal->files.short_count += bytes < wal->identity.file_bytes ? 1 : 0;
    file->bytes = bytes;
}

static void step_run(struct io_job *job)
{
    struct wal *wal = job->ctx;
    wal_prepare_resize(&wal->growth.step);
}

static void step_done(struct io_job *job)
{
    struct wal *wal = job->ctx;
    struct wal_growth *growth = &wal->growth;
    enum pyr_err err = growth->step.err;

    wal->is_preparing = false;
    growth->is_disk_full = err == PYR_ERR_DISK_FULL;
    wal->counters.disk_full += growth->is_disk_full ? 1 : 0;
    set_file_bytes(wal, growth->file,
                   err == PYR_OK ? growth->step.header.bytes : growth->old_bytes);
    if (err == PYR_OK) {
        wal->counters.growth_steps++;
    } else if (err == PYR_ERR_NOT_FOUND) {
        wal->is_check_due = true;
    } else if (err != PYR_ERR_DISK_FULL && !err_is_shortage(err)) {
        wal_fail(wal, &growth->step.reason);
    } else if (wal->state == WAL_STATE_OPEN) {
        io_timer_start(wal->loop, &growth->retry_timer, io_now_mono_ns(wal->io) + RETRY_NS);
    }
    wal_poll(wal);
}

/* Start the job that changes the length of @file to @bytes. */
static void start_step(struct wal *wal, struct wal_file *file, uint64_t bytes)
{
    struct wal_growth *growth = &wal->growth;

    growth->file = file;
    growth->old_bytes = file->bytes;
    growth->step = (struct wal_prepare){
        .io = wal->io,
        .header = {wal->identity, file->slot, file->generation, bytes},
        .is_direct = wal->files.is_direct,
        .dir = wal->dir,
        .zeros = wal->zeros,
        .block = wal->zeros + wal_zero_bytes(&wal->identity),
        .zeros_done = (int64_t)file->bytes,
    };
    /* Growing a WAL file and recycling one use the same job, prepare_job, so they never run at
     * once. No file can therefore be recycled while its headers are being updated with its new
     * size. */
    wal->is_preparing = true;
    wal->prepare_job =
        (struct io_job){.run = step_run, .done = step_done, .ctx = wal, .is_urgent = true};
    io_job_start(wal->loop, &wal->prepare_job);
}

/* Return the length to which @file may shrink now. */
static uint64_t shrunk_bytes(const struct wal *wal, const struct wal_file *file)
{
    bool is_unused = file->state == WAL_FILE_FREE || file->state == WAL_FILE_READY;
    bool has_unused_end = file == wal->active && !wal->gathering && !wal->open;
    uint64_t bytes = wal_growth_bytes_max(wal);

    if (has_unused_end) {
        uint64_t used = (uint64_t)wal_file_position_of(&wal->identity, wal->link.position);
        bytes = align_up(used + bytes, WAL_GROWTH_UNIT_BYTES);
    }
    return (is_unused || has_unused_end) && !file->is_lost ? bytes : file->bytes;
}

/* Start shrinking a file that is too long for the free space, and return whether there is one. */
static bool start_shrinking(struct wal *wal)
{
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        uint64_t bytes = shrunk_bytes(wal, file);
        if (file->bytes > wal->growth.oversize_bytes && bytes < file->bytes) {
            start_step(wal, file, bytes);
            /* From now on, no flush may use the part that the job cuts off. */
            set_file_bytes(wal, file, bytes);
            return true;
        }
    }
    return false;
}

void wal_growth_start(struct wal *wal)
{
    struct wal_growth *growth = &wal->growth;
    if (wal->is_preparing || wal->state != WAL_STATE_OPEN || growth->retry_timer.is_started) {
        return;
    }
    if (growth->is_shrink_due && start_shrinking(wal)) {
        return;
    }
    growth->is_shrink_due = false;
    if (wal->files.short_count == 0 || wal->files.is_low_space) {
        return;
    }
    uint64_t bytes = 0;
    uint32_t backlog = 0;
    struct wal_file *file = choose_file(wal, &bytes, &backlog);
    if (!file) {
        growth->is_disk_full = false;
        return;
    }
    uint64_t step = schedule_step(wal, bytes - file->bytes, backlog);
    if (step == 0) {
        return;
    }
    start_step(wal, file, MIN(file->bytes + step, wal_growth_bytes_max(wal)));
}

void wal_growth_retry(struct io_timer *timer)
{
    wal_poll(timer->ctx);
}
