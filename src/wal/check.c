/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out whether something else has deleted, replaced or truncated a WAL file. Writes to such a
 * file still succeed, but replay would not find them.
 *
 * The WAL is then abandoned: it takes no further entries, and its files stay as they are. The owner
 * can still write a final checkpoint, which makes the files unnecessary.
 *
 * The check uses the background job of prealloc.c and grow.c, so no file is added or grows while it
 * runs.
 */
#include <stdio.h>

#include "io/by_path.h"
#include "wal/internal.h"

/* Create the directory @path if it is gone. */
static void restore_dir(struct io *io, const char *path)
{
    if (io_create_dir(io, path) == 0) {
        IGNORE_ERROR(io_dir_sync_parent(io, path, nullptr),
                     "the checkpoint reports a bad directory");
    }
}

/* The checkpoint's directory may have been deleted too. Restore it, and the file `run`, without
 * which no checkpoint counts as final. */
static void restore_checkpoint_dir(struct wal *wal)
{
    const char *dir = wal->checkpoint_dir;
    const char *slash = strrchr(dir, '/');
    char parent[PATH_BYTES_MAX];

    if (slash && slash > dir) {
        (void)snprintf(parent, sizeof parent, "%.*s", (int)(slash - dir), dir);
        restore_dir(wal->io, parent);
    }
    restore_dir(wal->io, dir);
    IGNORE_ERROR(wal_run_write(wal->io, dir, &wal->identity, &wal->run_file, nullptr),
                 "the next start then reports a possible loss");
}

static void check_run(struct io_job *job)
{
    struct wal *wal = job->ctx;

    wal->has_failed_check = io_path_is_short(wal->io, wal->checkpoint_dir, 0);
    for (uint32_t index = 0; index < wal->files.count; index++) {
        const struct wal_file *file = &wal->files.rows[index];
        char path[PATH_BYTES_MAX];
        wal_files_path(&wal->files, file->slot, path);
        wal->has_failed_check |= io_path_is_short(wal->io, path, (int64_t)file->bytes) ||
                                 io_path_is_replaced(wal->io, path, file->file);
    }
    if (wal->has_failed_check) {
        restore_checkpoint_dir(wal);
    }
}

static void check_done(struct io_job *job)
{
    struct wal *wal = job->ctx;

    wal->is_preparing = false;
    wal->is_abandoned |= wal->has_failed_check;
    wal_poll(wal);
}

void wal_check_start(struct wal *wal)
{
    if (!wal->is_check_due || wal->is_preparing || wal->state != WAL_STATE_OPEN) {
        return;
    }
    wal->is_check_due = false;
    wal->is_preparing = true;
    wal->prepare_job =
        (struct io_job){.run = check_run, .done = check_done, .ctx = wal, .is_urgent = true};
    io_job_start(wal->loop, &wal->prepare_job);
}

void wal_check_files(struct wal *wal)
{
    wal->is_watched = true;
    wal->is_check_due = true;
    wal_check_start(wal);
}

void wal_abandon(struct wal *wal)
{
    if (!wal->is_abandoned) {
        wal->is_abandoned = true;
        wal_check_files(wal);
    }
}

bool wal_is_abandoned(const struct wal *wal)
{
    return wal->is_abandoned;
}
