/* SPDX-License-Identifier: Apache-2.0 */
/*
 * wal/prealloc - files that are ready before the journal comes to them.
 *
 * Part of the path:  wal_pump -> [spares] -> a job -> wal/files
 *
 * A file is recycled by two small writes. But until a journal has all its files, each is filled
 * with zeros first, on the device that appends wait for; and a device with a write cache lets the
 * next durable write wait for all the zeros that it has taken. So the spare is not filled at once,
 * but in step with the file that it will follow, half as fast again:
 *
 *      active   |#########.....................|      written
 *      spare    |0000000000000.................|      owed
 *
 * While nothing is owed, one piece is written after each rest. Files of the reserve (WAL-8), and
 * one that somebody waits for, are filled at once.
 *
 * Failure modes: no room, no memory -> tried again later;  any other error -> wal_fail
 *
 * Threads: the journal's owner; the job's thread has wal->prepare while is_preparing.
 * Reference: docs/internals/decisions/0013-wal-preallocation-is-paced.md.
 */
#include "base/assert.h"
#include "base/time_units.h"
#include "wal/internal.h"

/* A file that could not be made is tried again after this. */
#define PREPARE_RETRY_NS (100 * NS_PER_MS)

/* Between two pieces of zeros that are not owed: a file of 64 MiB in two seconds. */
#define PREPARE_REST_NS (4 * NS_PER_MS)

/* Ready files that are wanted: one spare, and those in reserve. */
enum { FILES_READY_WANTED = 1 + WAL_FILES_RESERVED };

/* Return how far the file that is being made should be filled by now. */
static int64_t zeros_owed(const struct wal *wal)
{
    ASSERT(!wal->is_preparing);
    ASSERT(wal->counters.waits_spare >= wal->waits_spare_before);

    bool is_urgent = wal->counters.waits_spare > wal->waits_spare_before ||
                     wal_files_count(&wal->files, WAL_FILE_READY) < WAL_FILES_RESERVED;
    uint64_t used = (uint64_t)wal_file_position_of(&wal->identity, wal->link.position);
    return (int64_t)(is_urgent ? wal->identity.file_bytes
                               : align_down(used + used / 2, BLOCK_BYTES));
}

static void prepare_run(struct io_job *job)
{
    struct wal_prepare *prepare = job->ctx;
    ASSERT(prepare->zeros);
    ASSERT(prepare->block);

    wal_prepare_run(prepare);
}

static void prepare_done(struct io_job *job)
{
    struct wal_prepare *prepare = job->ctx;
    struct wal *wal = container_of(prepare, struct wal, prepare);
    ASSERT(wal->files.count <= wal->files.rows_max);
    ASSERT(wal->is_preparing);

    wal->is_preparing = false;
    if (wal_prepare_is_halfway(prepare)) {
        wal_growth_start(wal); /* Take turns, or a busy spare would starve growth. */
        if (wal->state == WAL_STATE_OPEN) {
            io_timer_start(wal->loop, &wal->retry_timer, io_now_mono_ns(wal->io) + PREPARE_REST_NS);
        }
        wal_pump(wal);
        return;
    }
    enum pyr_err err = prepare->err;
    wal_prepare_end(&wal->files, prepare);
    wal->is_disk_full = err == PYR_ERR_DISK_FULL;
    if (err == PYR_OK) {
        wal->counters.files_recycled += prepare->is_recycling ? 1 : 0;
        wal->counters.files_made += prepare->is_recycling ? 0 : 1;
        wal->is_prepare_due = true;
        bool is_reserve_back = wal_files_count(&wal->files, WAL_FILE_READY) >= WAL_FILES_RESERVED;
        wal->is_reserve_taken = wal->is_reserve_taken && !is_reserve_back;
    } else if (err == PYR_ERR_DISK_FULL || err == PYR_ERR_NO_MEMORY) {
        wal->counters.disk_full += err == PYR_ERR_DISK_FULL ? 1 : 0;
        if (wal->state == WAL_STATE_OPEN) {
            io_timer_start(wal->loop, &wal->retry_timer,
                           io_now_mono_ns(wal->io) + PREPARE_RETRY_NS);
        }
    } else {
        wal_fail(wal, &prepare->reason); /* A file that may be half made is not built upon. */
    }
    wal_pump(wal);
}

/* Return whether a job should run now: for the file that is begun, or for the next. */
static bool prepare_choose(struct wal *wal)
{
    ASSERT(!wal->is_preparing);
    ASSERT(wal->state == WAL_STATE_OPEN);

    bool is_due = wal->is_prepare_due;
    wal->is_prepare_due = false;
    if (wal_prepare_is_halfway(&wal->prepare)) {
        return is_due || zeros_owed(wal) > wal->prepare.zeros_done;
    }
    wal->waits_spare_before = wal->counters.waits_spare;
    return is_due && wal_files_count(&wal->files, WAL_FILE_READY) < FILES_READY_WANTED &&
           wal_prepare_begin(&wal->files, wal_new_file_bytes(wal), &wal->prepare);
}

void wal_spares_start(struct wal *wal)
{
    ASSERT(wal->active);

    if (wal->is_preparing || wal->state != WAL_STATE_OPEN || !prepare_choose(wal)) {
        return;
    }
    io_timer_stop(wal->loop, &wal->retry_timer);
    int64_t bytes = (int64_t)wal->prepare.header.bytes;
    int64_t owed = zeros_owed(wal);
    int64_t end = wal->prepare.zeros_done + (int64_t)wal_zero_bytes(&wal->identity);
    end = owed > end ? owed : end;
    wal->prepare.zeros_end = end < bytes ? end : bytes;
    ASSERT(wal->prepare.header.generation > wal->active->generation);
    wal->prepare.zeros = wal->zeros;
    wal->prepare.block = wal->zeros + wal_zero_bytes(&wal->identity);
    wal->is_preparing = true;
    wal->prepare_job =
        (struct io_job){.run = prepare_run, .done = prepare_done, .ctx = &wal->prepare};
    io_job_start(wal->loop, &wal->prepare_job);
}

void wal_spares_fire(struct io_timer *timer)
{
    struct wal *wal = timer->ctx;
    ASSERT(wal->state == WAL_STATE_OPEN);
    ASSERT(timer == &wal->retry_timer);

    wal->is_prepare_due = true;
    wal_pump(wal);
}
