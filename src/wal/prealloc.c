/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Paces the preallocation of spare WAL files.
 *
 * A new WAL file, unlike a recycled one, must be filled with zeros before use. Writing them all at
 * once would stall appends, because the next fsync waits for every zero in the disk's write cache.
 * A spare is therefore filled gradually, 1.5 times as fast as appends fill the active file:
 *
 *      active   |#########.....................|      written
 *      spare    |0000000000000.................|      zero-filled
 *
 * When the spare is ahead of that target, each chunk waits for the disk scheduler. A file
 * is filled at full speed if an append is waiting for it, or if it will be one of the empty files
 * that the WAL keeps in reserve for entries other than appends, such as truncations (WAL-8).
 *
 * Lack of space, memory or file descriptors is retried; any other error fails the WAL.
 *
 * Threads: the WAL's owner; a background job owns wal->prepare while is_preparing is set.
 * Reference: docs/internals/write-path.md.
 */
#include "base/assert.h"
#include "base/time_units.h"
#include "wal/internal.h"

/* Delay before retrying a failed file creation. */
#define PREPARE_RETRY_NS (100 * NS_PER_MS)

/* Empty WAL files to keep ready: one spare, plus those reserved for entries other than appends. */
enum { FILES_READY_WANTED = 1 + WAL_FILES_RESERVED };

/* Return how many bytes of the new WAL file should be zero-filled by now. */
static int64_t fill_target(const struct wal *wal)
{
    ASSERT(!wal->is_preparing);
    ASSERT(wal->counters.waits_spare >= wal->waits_spare_before);

    bool is_urgent = wal->counters.waits_spare > wal->waits_spare_before ||
                     wal_files_count(&wal->files, WAL_FILE_READY) < WAL_FILES_RESERVED;
    uint64_t used = (uint64_t)wal_file_position_of(&wal->identity, wal->link.position);
    return (int64_t)(is_urgent ? wal->identity.file_bytes
                               : align_down(used + used / 2, BLOCK_BYTES));
}

/* Count the file that has just been created in `run`, before anything is written to it. Otherwise
 * its deletion would look like the end of the WAL. */
static void count_new_file(struct wal *wal)
{
    struct wal_prepare *prepare = &wal->prepare;

    if (!prepare->is_replacing) {
        wal->run_file.files++;
    }
    enum pyr_err err = wal_run_write(prepare->io, prepare->dir, &prepare->header.identity,
                                     &wal->run_file, &prepare->reason);
    /* Appends may be waiting for the file. The next file, or the next start, corrects the count. */
    bool may_skip = err == PYR_ERR_DISK_FULL || err_is_shortage(err);
    if (err != PYR_OK && !may_skip) {
        prepare->err = err;
        io_close(prepare->io, prepare->file);
        prepare->file = NULL;
    }
}

static void prepare_run(struct io_job *job)
{
    struct wal_prepare *prepare = job->ctx;

    wal_prepare_run(prepare);
    if (prepare->err == PYR_OK && !prepare->is_recycling && !wal_prepare_is_partial(prepare)) {
        count_new_file(container_of(prepare, struct wal, prepare));
    }
}

static void prepare_done(struct io_job *job)
{
    struct wal_prepare *prepare = job->ctx;
    struct wal *wal = container_of(prepare, struct wal, prepare);
    ASSERT(wal->is_preparing);

    wal->is_preparing = false;
    if (wal_prepare_is_partial(prepare)) {
        /* Between the writes that zero-fill a new WAL file, extend the active file if needed. Both
         * tasks share one background job, so the extension would otherwise starve. */
        wal_growth_start(wal);
        uint64_t now_ns = io_now_mono_ns(wal->io);
        if (wal->prepare_slot_ns <=
            now_ns) { /* A chunk that could not wait leaves its slot to the next. */
            wal->prepare_slot_ns = disk_scheduler_reserve(
                wal->options.scheduler, wal_zero_bytes(&wal->identity), 0, now_ns);
        }
        if (wal->state == WAL_STATE_OPEN) {
            io_timer_start(wal->loop, &wal->retry_timer, wal->prepare_slot_ns);
        }
        wal_poll(wal);
        return;
    }
    enum pyr_err err = prepare->err;
    wal_prepare_end(&wal->files, prepare);
    wal->is_disk_full = err == PYR_ERR_DISK_FULL;
    if (err == PYR_OK) {
        wal->counters.files_started++;
        wal->counters.files_recycled += prepare->is_recycling ? 1 : 0;
        wal->counters.files_created += prepare->is_recycling ? 0 : 1;
        wal->is_prepare_due = true;
        bool is_reserve_back = wal_files_count(&wal->files, WAL_FILE_READY) >= WAL_FILES_RESERVED;
        wal->is_reserve_taken = wal->is_reserve_taken && !is_reserve_back;
    } else if (err == PYR_ERR_DISK_FULL || err_is_shortage(err)) {
        wal->counters.disk_full += err == PYR_ERR_DISK_FULL ? 1 : 0;
        if (wal->state == WAL_STATE_OPEN) {
            io_timer_start(wal->loop, &wal->retry_timer,
                           io_now_mono_ns(wal->io) + PREPARE_RETRY_NS);
        }
    } else {
        wal_fail(wal, &prepare->reason); /* The file's state is unknown. */
    }
    wal_poll(wal);
}

/* A lost file is replaced even if there are enough spares, or the next start would miss it. */
static bool has_free_lost_file(const struct wal_files *files)
{
    for (uint32_t index = 0; index < files->count; index++) {
        if (files->rows[index].is_lost && files->rows[index].state == WAL_FILE_FREE) {
            return true;
        }
    }
    return false;
}

/* Return whether a job should run now, to continue zero-filling a new WAL file or to start
 * preparing the next one. */
static bool prepare_choose(struct wal *wal)
{
    bool is_due = wal->is_prepare_due;
    wal->is_prepare_due = false;
    if (wal_prepare_is_partial(&wal->prepare)) {
        return is_due || fill_target(wal) > wal->prepare.zeros_done;
    }
    wal->waits_spare_before = wal->counters.waits_spare;
    if (!is_due) {
        return false;
    }
    bool lacks_spare = wal_files_count(&wal->files, WAL_FILE_READY) < FILES_READY_WANTED;
    return (lacks_spare || has_free_lost_file(&wal->files)) &&
           wal_prepare_begin(&wal->files, wal_new_file_bytes(wal), &wal->prepare);
}

void wal_prealloc_start(struct wal *wal)
{
    if (wal->is_preparing || wal->state != WAL_STATE_OPEN || !prepare_choose(wal)) {
        return;
    }
    io_timer_stop(wal->loop, &wal->retry_timer);
    int64_t bytes = (int64_t)wal->prepare.header.bytes;
    int64_t target = fill_target(wal);
    int64_t end = wal->prepare.zeros_done + (int64_t)wal_zero_bytes(&wal->identity);
    end = MAX(target, end);
    wal->prepare.zeros_end = MIN(end, bytes);
    ASSERT(wal->prepare.header.generation > wal->active->generation);
    wal->prepare.zeros = wal->zeros;
    wal->prepare.block = wal->zeros + wal_zero_bytes(&wal->identity);
    wal->prepare.may_wait = true;
    wal->is_preparing = true;
    wal->prepare_job = (struct io_job){.run = prepare_run,
                                       .done = prepare_done,
                                       .ctx = &wal->prepare,
                                       .is_urgent = true};
    io_job_start(wal->loop, &wal->prepare_job);
}

void wal_prealloc_on_timer(struct io_timer *timer)
{
    struct wal *wal = timer->ctx;
    ASSERT(wal->state == WAL_STATE_OPEN);

    wal->is_prepare_due = true;
    wal_poll(wal);
}
