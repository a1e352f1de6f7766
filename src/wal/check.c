/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the WAL files that something else has deleted, replaced or truncated, and takes them out of
 * use. Writes to such a file still succeed, but replay would not find them.
 *
 * A lost file gets no further flushes. Once a checkpoint has freed it, a new file is created in its
 * slot. A spare file is freed at once.
 *
 * The check uses the background job of prealloc.c and grow.c, so no file is added or grows while it
 * runs.
 */
#include <stdio.h>

#include "io/by_path.h"
#include "wal/internal.h"

/* Create the directory @path if it is gone. After a failure, creating a file reports the error. */
static void recreate_dir(struct io *io, const char *path)
{
    if (io_create_dir(io, path) == 0) {
        IGNORE_ERROR(io_dir_sync_parent(io, path, nullptr),
                     "creating a file reports a bad directory");
    }
}

/* Recreate the WAL's directory @dir, and the one that holds the WALs of all shards. */
static void recreate_dirs(struct io *io, const char *dir)
{
    const char *slash = strrchr(dir, '/');
    char parent[PATH_BYTES_MAX];

    if (slash && slash > dir) {
        (void)snprintf(parent, sizeof parent, "%.*s", (int)(slash - dir), dir);
        recreate_dir(io, parent);
    }
    recreate_dir(io, dir);
}

static void check_run(struct io_job *job)
{
    struct wal *wal = job->ctx;
    bool has_lost_any = false;
    /* If the checkpoint's directory is gone, all files count as lost, even if they are elsewhere.
     * Their replacement writes `checkpoint` and `run` again. */
    bool has_lost_checkpoint = io_path_is_short(wal->io, wal->checkpoint_dir, 0);

    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        char path[PATH_BYTES_MAX];
        wal_files_path(&wal->files, file->slot, path);
        file->has_failed_check = has_lost_checkpoint ||
                                 io_path_is_short(wal->io, path, (int64_t)file->bytes) ||
                                 io_path_is_replaced(wal->io, path, file->file);
        has_lost_any |= file->has_failed_check;
    }
    if (has_lost_any) {
        recreate_dirs(wal->io, wal->dir);
    }
    if (has_lost_checkpoint) {
        recreate_dirs(wal->io, wal->checkpoint_dir);
    }
}

static void mark_lost(struct wal *wal, struct wal_file *file)
{
    file->is_lost = true;
    if (file->state == WAL_FILE_READY) {
        file->state = WAL_FILE_FREE;
    }
    wal->is_prepare_due = true;
    wal->unreported_lost_count++;
}

static void check_done(struct io_job *job)
{
    struct wal *wal = job->ctx;

    wal->is_preparing = false;
    for (uint32_t index = 0; index < wal->files.count; index++) {
        struct wal_file *file = &wal->files.rows[index];
        if (file->has_failed_check && !file->is_lost && wal->state == WAL_STATE_OPEN) {
            mark_lost(wal, file);
        }
    }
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
    wal->is_check_due = true;
    wal_check_start(wal);
}

bool wal_needs_lost_file(const struct wal *wal)
{
    for (uint32_t index = 0; index < wal->files.count; index++) {
        const struct wal_file *file = &wal->files.rows[index];
        if (file->is_lost && file->state == WAL_FILE_USED) {
            return true;
        }
    }
    return false;
}

uint32_t wal_take_lost_count(struct wal *wal)
{
    uint32_t count = wal->unreported_lost_count;

    wal->unreported_lost_count = 0;
    return count;
}
