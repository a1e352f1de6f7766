/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps spare WAL files ready, by recycling a free file or creating a new one.
 *
 * A new file is short, so creating it delays appends only briefly. grow.c extends it once the write
 * position comes near.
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

/* Count the file that has just been created in `run`, before anything is written to it. Otherwise
 * its deletion would look like the end of the WAL. */
static void count_new_file(struct wal *wal)
{
    struct wal_prepare *prepare = &wal->prepare;

    wal->run_file.files++;
    enum pyr_err err = wal_run_write(prepare->io, wal->checkpoint_dir, &prepare->header.identity,
                                     &wal->run_file, &prepare->reason);
    /* Appends may be waiting for the file. The next file, or the next start, corrects the count. */
    bool may_skip = err == PYR_ERR_DISK_FULL || err_is_shortage(err);
    if (err != PYR_OK && !may_skip) {
        prepare->err = err;
        io_close(prepare->io, prepare->file);
        prepare->file = nullptr;
    }
}

static void prepare_run(struct io_job *job)
{
    struct wal_prepare *prepare = job->ctx;

    wal_prepare_run(prepare);
    if (prepare->err == PYR_OK && !prepare->is_recycling) {
        count_new_file(container_of(prepare, struct wal, prepare));
    }
}

static void prepare_done(struct io_job *job)
{
    struct wal_prepare *prepare = job->ctx;
    struct wal *wal = container_of(prepare, struct wal, prepare);
    ASSERT(wal->is_preparing);

    wal->is_preparing = false;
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

void wal_prealloc_start(struct wal *wal)
{
    if (wal->is_preparing || wal->state != WAL_STATE_OPEN || !wal->is_prepare_due) {
        return;
    }
    wal->is_prepare_due = false;
    if (wal->is_abandoned || wal_files_count(&wal->files, WAL_FILE_READY) >= FILES_READY_WANTED) {
        return;
    }
    if (!wal_prepare_begin(&wal->files, wal_new_file_bytes(wal), &wal->prepare)) {
        return;
    }
    ASSERT(wal->prepare.header.generation > wal->active->generation);

    io_timer_stop(wal->loop, &wal->retry_timer);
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
