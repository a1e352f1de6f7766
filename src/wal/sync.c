/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs fsync for plain WAL writes, that is, those made without RWF_DSYNC.
 *
 * A durable (RWF_DSYNC) write does not make earlier writes durable. After a plain write, the
 * durable position therefore advances only with an fsync. For three writes F1 to F3:
 *
 *   WAL order    F1 plain     F2 durable     F3 durable            unsynced_end = end of F1
 *                written      written        written               written_position = end of F3
 *                                                                  durable_position = start of F1
 *   after syncing every file with plain writes                     durable_position = end of F3
 *
 * If another plain write completes while the files are being synced, the durable position advances
 * only to the value that unsynced_end had when the syncing began.
 *
 * A sync error fails the WAL and is never retried (WAL-4).
 */
#include "base/assert.h"
#include "base/mutant.h"
#include "wal/internal.h"

/* Return the oldest WAL file that the running sync has yet to fsync, or NULL. */
static struct wal_file *sync_next(struct wal *wal)
{
    ASSERT(!wal->open || wal->open->written <= wal->open->used);

    struct wal_file *found = nullptr;
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        bool is_lower = file->is_sync_due && (!found || file->generation < found->generation);
        found = is_lower ? file : found;
    }
    return found;
}

/* Finish a round of file syncs: everything written below wal->sync.upto is now durable. */
static void sync_end(struct wal *wal)
{
    ASSERT(wal->sync.is_running);
    ASSERT(wal->sync.upto <= wal->written_position);

    wal->sync.is_running = false;
    uint64_t position = wal->sync.upto;
    if (wal->unsynced_end == wal->sync.upto) {
        wal->unsynced_end = 0;
        /* All writes since this sync began were synchronous, so they are durable too. */
        position = wal->written_position;
    }
    wal->durable_position = MAX(position, wal->durable_position); /* WAL-1 */
}

static void sync_complete(struct io_op *op);

static void sync_start(struct wal *wal, struct wal_file *file)
{
    ASSERT(file->file);
    ASSERT(wal->sync.is_running);

    file->is_sync_due = false;
    wal->sync.file = file;
    wal->sync.op = (struct io_op){
        .kind = IO_OP_SYNC,
        .file = file->file,
        .complete = sync_complete,
        .ctx = wal,
    };
    wal->counters.syncs++;
    io_submit(wal->loop, &wal->sync.op);
}

static void sync_complete(struct io_op *op)
{
    struct wal *wal = op->ctx;
    ASSERT(wal->sync.is_running);

    if (wal->state == WAL_STATE_FAILED) {
        wal->sync.is_running = false;
        return; /* WAL-4 */
    }
    if (op->error != 0 && MUTANT(retry_failed_sync)) {
        sync_start(wal, wal->sync.file);
        return;
    }
    if (op->error != 0) {
        wal->sync.is_running = false;
        wal_flush_fail(wal, wal->sync.file, "sync", op->error);
        return;
    }
    struct wal_file *next = sync_next(wal);
    if (next) {
        sync_start(wal, next);
        return;
    }
    sync_end(wal);
    wal_poll(wal);
}

void wal_flush_sync(struct wal *wal)
{
    ASSERT(wal->unsynced_end <= wal->written_position);

    bool is_wanted = wal->unsynced_end > wal->durable_position &&
                     wal->durable_wanted > wal->durable_position && !wal->sync.is_running;
    if (!is_wanted) {
        return;
    }
    if (wal->open) {
        /* WAL-2: later appends must not share a block with the synced data. */
        wal_buffered_close(wal);
    }
    /* These fsyncs cover only the WAL writes up to the first one that is still in flight. */
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        file->is_sync_due = file->is_unsynced;
        file->is_unsynced = false;
    }
    struct wal_file *first = sync_next(wal);
    ASSERT(first);
    wal->sync.is_running = true;
    wal->sync.upto = wal->unsynced_end;
    wal->sync.start_ns = io_now_mono_ns(wal->io);
    sync_start(wal, first);
}
