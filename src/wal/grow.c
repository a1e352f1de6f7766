/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Grows WAL files with the load, so that a lightly used store takes little disk space.
 *
 * Files are created short. A background job extends them with zeros ahead of the write position, so
 * that WAL writes never change a file's length. The zeroed space is as large as all data written to
 * the WAL so far, up to one and a half files:
 *
 *      active file   |########0000000000000000000000|    # written   0 preallocated
 *      next file     |00000000000000000000000.......|    . not allocated yet
 *
 * The zeros then mostly go to a later file. That matters, because each sync of a file that is
 * growing also has to write the file system's metadata.
 *
 * The job makes the new length durable and records it in both copies of the file's header before
 * any write may use the new space. WAL positions do not depend on how far a file has grown.
 *
 * Each write of zeros is a job of its own and waits for the disk scheduler, until appends have used
 * up half of the zeroed space. If an entry does not fit, its file grows at once, and only by as
 * much as the entry needs.
 *
 * Zeros cost as much as the flush that overwrites them, and save it one update of the metadata. So
 * the space for large flushes is only allocated, and only a little ahead, in case the load falls.
 *
 * On a disk with little free space, files stay short, and the WAL moves to the next one earlier. As
 * the disk fills, or an embedded store's load falls, the same job shrinks the files: it first
 * records the new length in the header.
 *
 * A job that fails for lack of space or memory is retried, and one that misses its file starts a
 * check (check.c). Any other error fails the WAL.
 * Reference: docs/internals/write-path.md.
 */
#include "base/time_units.h"
#include "wal/internal.h"

#define RETRY_NS UINT64_C(100000000)

/* A job that is not paced extends a WAL file by at most what the device writes in this time. That
 * limits how long it competes with appends. */
#define STEP_MS 64

/* As the limit on the zeros that a job writes: the new space needs none. */
#define ZEROS_NONE UINT64_MAX

/* Return the lower of two limits, of which 0 stands for none. */
static uint64_t lower_limit(uint64_t first, uint64_t second)
{
    return first == 0 || (second > 0 && second < first) ? second : first;
}

static void apply_limits(struct wal *wal)
{
    struct wal_growth *growth = &wal->growth;
    uint64_t limit_bytes = lower_limit(growth->by_load.bytes, growth->by_space.bytes);
    uint64_t oversize_bytes =
        lower_limit(growth->by_load.oversize_bytes, growth->by_space.oversize_bytes);
    ASSERT(limit_bytes % WAL_GROWTH_UNIT_BYTES == 0);

    growth->limit_bytes = limit_bytes < wal->identity.file_bytes ? limit_bytes : 0;
    if (oversize_bytes != growth->oversize_bytes && oversize_bytes < wal->identity.file_bytes) {
        growth->is_shrink_due = true;
    }
    growth->oversize_bytes = oversize_bytes;
}

void wal_limit_files(struct wal *wal, uint64_t limit_bytes, uint64_t oversize_bytes)
{
    wal->growth.by_load = (struct wal_file_limit){limit_bytes, oversize_bytes};
    apply_limits(wal);
}

void wal_set_free_space(struct wal *wal, uint64_t bytes)
{
    uint64_t initial = wal->options.file_bytes_initial;
    uint64_t share = align_down(bytes / WAL_SMALL_FILE_SHARE, WAL_GROWTH_UNIT_BYTES);
    uint64_t limit = MAX(bytes / WAL_FILE_SHARE, MIN(share, WAL_FILE_BYTES_SMALL));

    limit = limit > initial ? align_down(limit, WAL_GROWTH_UNIT_BYTES) : initial;
    wal->growth.by_space = (struct wal_file_limit){limit, MAX(2 * share, initial)};
    apply_limits(wal);
}

bool wal_needs_checkpoint_to_shrink(const struct wal *wal)
{
    const struct wal_growth *growth = &wal->growth;

    for (uint32_t index = 0; growth->limit_bytes > 0 && index < wal->files.count; index++) {
        const struct wal_file *file = &wal->files.rows[index];
        uint64_t kept_bytes = file->bytes;
        if (file == wal->active) {
            kept_bytes = (uint64_t)wal_file_position_of(&wal->identity, wal->link.position);
        }
        if (file->state == WAL_FILE_USED && kept_bytes > growth->oversize_bytes) {
            return true;
        }
    }
    return false;
}

bool wal_is_shrinking(const struct wal *wal)
{
    /* The flag stays set until no further file can shrink. */
    return wal->growth.is_shrink_due && wal->is_preparing;
}

uint64_t wal_new_file_bytes(const struct wal *wal)
{
    return MIN(wal->options.file_bytes_initial, wal->identity.file_bytes);
}

uint64_t wal_growth_bytes_max(const struct wal *wal)
{
    return wal->growth.limit_bytes > 0 ? wal->growth.limit_bytes : wal->identity.file_bytes;
}

struct wal_file *wal_growth_awaited_file(const struct wal *wal)
{
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        bool can_take_entries = file == wal->active || file->state == WAL_FILE_READY;
        if (can_take_entries && file->bytes < file->bytes_wanted) {
            return file;
        }
    }
    return nullptr;
}

static bool are_flushes_large(const struct wal *wal)
{
    return wal->average_flush_bytes >= WAL_UNZEROED_FLUSH_BYTES;
}

/* Return the file to extend ahead of the write position, or NULL. Also set the length that the file
 * needs, and the backlog for the disk scheduler. */
static struct wal_file *choose_file(const struct wal *wal,
                                    uint64_t *ret_bytes,
                                    uint32_t *ret_backlog)
{
    uint64_t most = wal_growth_bytes_max(wal);
    /* WAL positions start at one file's size, so the difference is the total written so far. */
    uint64_t ahead = MIN(wal->link.position - wal->identity.file_bytes, most + most / 2);
    if (are_flushes_large(wal)) {
        ahead = MIN(ahead, WAL_UNZEROED_AHEAD_BYTES);
    }
    uint64_t needed = 2 * WAL_GROWTH_HEADROOM_BYTES;
    uint64_t end =
        (uint64_t)wal_file_position_of(&wal->identity, wal->link.position) + MAX(ahead, needed);

    struct wal_file *file = wal->active;
    while (file && file->bytes >= most && end > file->bytes) {
        end -= file->bytes;
        file = wal_files_after(&wal->files, file->generation);
    }
    if (!file || file->bytes >= MIN(end, most)) {
        return nullptr;
    }
    *ret_bytes = MIN(end, most);
    *ret_backlog = backlog_of(end - file->bytes, MAX(ahead, needed) - MAX(ahead / 2, needed));
    return file;
}

/* Return whether a paced write of zeros may start now. If not, start slot_timer. */
static bool has_slot(struct wal *wal, uint32_t backlog, uint64_t now_ns)
{
    struct wal_growth *growth = &wal->growth;

    if (growth->slot_ns == 0) {
        growth->slot_ns = disk_scheduler_reserve(wal->options.scheduler,
                                                 wal_zero_bytes(&wal->identity), backlog, now_ns);
    }
    if (growth->slot_ns > now_ns) {
        io_timer_start(wal->loop, &growth->slot_timer, growth->slot_ns);
        return false;
    }
    return true;
}

static void set_file_bytes(struct wal *wal, struct wal_file *file, uint64_t bytes)
{
    wal->files.short_count -= file->bytes < wal->identity.file_bytes ? 1 : 0;
    wal->files.short_count += bytes < wal->identity.file_bytes ? 1 : 0;
    file->bytes = bytes;
    file->bytes_zeroed = 0;
}

static void step_run(struct io_job *job)
{
    struct wal *wal = job->ctx;
    wal_prepare_resize(&wal->growth.step);
}

static void on_step_failure(struct wal *wal)
{
    struct wal_growth *growth = &wal->growth;
    enum pyr_err err = growth->step.err;

    if (err == PYR_ERR_NOT_FOUND) {
        wal->is_check_due = true;
    } else if (err != PYR_ERR_DISK_FULL && !err_is_shortage(err)) {
        wal_fail(wal, &growth->step.reason);
    } else if (wal->state == WAL_STATE_OPEN) {
        io_timer_start(wal->loop, &growth->retry_timer, io_now_mono_ns(wal->io) + RETRY_NS);
    }
}

static void step_done(struct io_job *job)
{
    struct wal *wal = job->ctx;
    struct wal_growth *growth = &wal->growth;
    const struct wal_prepare *step = &growth->step;
    enum pyr_err err = step->err;

    wal->is_preparing = false;
    growth->is_disk_full = err == PYR_ERR_DISK_FULL;
    wal->counters.disk_full += growth->is_disk_full ? 1 : 0;
    if (err == PYR_OK && step->zeros_end < (int64_t)step->header.bytes) {
        growth->file->bytes_zeroed = (uint64_t)step->zeros_end;
    } else if (err == PYR_OK) {
        set_file_bytes(wal, growth->file, step->header.bytes);
        wal->counters.growth_steps++;
    } else {
        set_file_bytes(wal, growth->file, (uint64_t)step->old_bytes);
        on_step_failure(wal);
    }
    wal_poll(wal);
}

/* Start a job that changes the length of @file to @bytes. If that takes more than @zero_bytes_max
 * of zeros, the job only writes that many, and a later one continues. With ZEROS_NONE, the job only
 * allocates the space, if the file system can do that. */
static void start_step(struct wal *wal,
                       struct wal_file *file,
                       uint64_t bytes,
                       uint64_t zero_bytes_max)
{
    struct wal_growth *growth = &wal->growth;
    uint64_t zeros_start = MIN(MAX(file->bytes, file->bytes_zeroed), bytes);

    io_timer_stop(wal->loop, &growth->slot_timer);
    growth->slot_ns = 0;
    growth->file = file;
    growth->step = (struct wal_prepare){
        .io = wal->io,
        .header = {wal->identity, file->slot, file->generation, bytes},
        .is_direct = wal->files.is_direct,
        .dir = wal->dir,
        .zeros = wal->zeros,
        .block = wal->zeros + wal_zero_bytes(&wal->identity),
        .old_bytes = (int64_t)file->bytes,
        .zeros_start = (int64_t)zeros_start,
        .zeros_end = (int64_t)(zeros_start + MIN(zero_bytes_max, bytes - zeros_start)),
        .may_skip_zeros = zero_bytes_max == ZEROS_NONE,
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
    bytes = MAX(bytes, file->bytes_wanted);
    return is_unused || has_unused_end ? bytes : file->bytes;
}

/* Start shrinking a file that is too long, and return whether there is one. */
static bool start_shrinking(struct wal *wal)
{
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        uint64_t bytes = shrunk_bytes(wal, file);
        if (file->bytes > wal->growth.oversize_bytes && bytes < file->bytes) {
            start_step(wal, file, bytes, 0);
            /* From now on, no flush may use the part that the job cuts off. */
            set_file_bytes(wal, file, bytes);
            return true;
        }
    }
    return false;
}

/* Extend @file toward the length @bytes without waiting for the disk scheduler. The length is
 * rounded up to save steps, but not beyond @bytes_max. */
static void start_unpaced_step(struct wal *wal,
                               struct wal_file *file,
                               uint64_t bytes,
                               uint64_t bytes_max)
{
    uint64_t unit = wal->options.file_bytes_initial;
    uint64_t step_max = disk_scheduler_bytes_per_s(wal->options.scheduler) * STEP_MS / MS_PER_S;
    uint64_t step = (MIN(bytes - file->bytes, step_max) + unit - 1) / unit * unit;

    start_step(wal, file, MIN(file->bytes + step, bytes_max), step);
}

void wal_growth_start(struct wal *wal)
{
    struct wal_growth *growth = &wal->growth;
    if (wal->is_preparing || wal->state != WAL_STATE_OPEN || wal->is_abandoned ||
        growth->retry_timer.is_started) {
        return;
    }
    if (growth->is_shrink_due && start_shrinking(wal)) {
        return;
    }
    growth->is_shrink_due = false;
    if (wal->files.short_count == 0) {
        return;
    }
    uint64_t most = wal_growth_bytes_max(wal);
    struct wal_file *file = wal_growth_awaited_file(wal);
    if (file &&
        (are_flushes_large(wal) || file->bytes_wanted - file->bytes > WAL_UNZEROED_BYTES_MIN)) {
        start_step(wal, file, file->bytes_wanted, ZEROS_NONE);
        return;
    }
    if (file) {
        start_unpaced_step(wal, file, file->bytes_wanted, MAX(most, file->bytes_wanted));
        return;
    }
    if (wal->files.is_low_space) {
        return;
    }
    uint64_t bytes = 0;
    uint32_t backlog = 0;
    file = choose_file(wal, &bytes, &backlog);
    if (!file) {
        growth->is_disk_full = false;
        return;
    }
    uint64_t now_ns = io_now_mono_ns(wal->io);
    uint64_t unit = wal->options.file_bytes_initial;

    if (are_flushes_large(wal) && !growth->is_disk_full) {
        start_step(wal, file, MIN(file->bytes + WAL_UNZEROED_AHEAD_BYTES, most), ZEROS_NONE);
    } else if (growth->is_disk_full ||
               !disk_scheduler_is_pacing(wal->options.scheduler, backlog, now_ns)) {
        start_unpaced_step(wal, file, bytes, most);
    } else if (has_slot(wal, backlog, now_ns)) {
        start_step(wal, file, MIN(file->bytes + unit, most), wal_zero_bytes(&wal->identity));
    }
}

void wal_growth_retry(struct io_timer *timer)
{
    wal_poll(timer->ctx);
}
