/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks for the files of a running node that something else has deleted.
 *
 * A deleted sealed segment is damage at its offsets (segment/file_check.h). To find it without a
 * reader, the shard lists the directory of each log that has sealed segments, one log at a time.
 * That costs a few system calls per log, however many segments it has.
 *
 * A deleted WAL file stops the node. Its entries are still in memory, so all shards first stop
 * taking appends, and write a final checkpoint. The next start then needs no WAL file.
 *
 * There is no timer, because a node steps each shard at least once a second.
 */
#include <errno.h>

#include "partition/cleanup/internal.h"
#include "segment/file_check.h"

/* -- Segments -- */

static void list_run(struct work *work)
{
    struct dir_listing *listing = &work->as.listing;

    listing->errnum = io_list(listing->io, listing->path, &listing->entries);
}

static void list_apply(struct shard *shard, struct work *work)
{
    struct dir_listing *listing = &work->as.listing;

    /* A deleted directory counts as empty. After other errors, the next pass tries again. */
    if (listing->errnum == 0 || listing->errnum == ENOENT) {
        segment_check_listing(work->partition->segments, &listing->entries);
    }
    io_entries_free(shard->io, &listing->entries);
    deleted_files_skip_log(work->partition);
}

void deleted_files_skip_log(const struct partition *partition)
{
    struct shard_file_watch *watch = &partition->shard->file_watch;

    if (watch->list_next == partition) {
        watch->list_next = partition->next;
    }
}

static void list_next_log(struct shard *shard, uint64_t now_ns)
{
    struct shard_file_watch *watch = &shard->file_watch;

    if (!watch->list_next && now_ns >= watch->list_next_ns) {
        watch->list_next = shard->partitions;
        watch->list_next_ns = now_ns + SEGMENT_LIST_NS;
    }
    struct partition *partition = watch->list_next;
    while (partition && (partition->is_deleting || !segment_log_has_sealed(partition->segments))) {
        partition = partition->next;
    }
    watch->list_next = partition;
    struct work *work = partition ? shard_work_free(shard) : nullptr;
    if (!work || partition->works[WORK_LIST]) {
        return;
    }
    work->as.listing = (struct dir_listing){.io = shard->io};
    dir_path(shard->dir, partition->name, work->as.listing.path);
    work_assign(work, WORK_LIST, partition);
    work->run = list_run;
    work->apply = list_apply;
    work_start(work, shard);
}

/* -- The WAL -- */

/* Check the WAL's files at most once per WAL_CHECK_NS, and only after new writes. On an idle shard,
 * the scrub does the check instead. */
static void check_written_wal(struct shard *shard, uint64_t now_ns)
{
    struct shard_file_watch *watch = &shard->file_watch;

    if (watch->wal_position != shard->position_end && now_ns >= watch->wal_next_ns) {
        watch->wal_next_ns = now_ns + WAL_CHECK_NS;
        watch->wal_position = shard->position_end;
        wal_check_files(shard->wal);
    }
}

static void begin_stop(struct shard *shard, uint64_t now_ns)
{
    struct shard_file_watch *watch = &shard->file_watch;
    /* A checkpoint that has already begun may lack the last appends. */
    bool has_earlier = shard->checkpoint.state != SHARD_CHECKPOINT_IDLE;

    watch->stop_ns = now_ns + WAL_LOST_STOP_NS;
    watch->final_count = shard->checkpoint.count + (has_earlier ? 2 : 1);
    wal_abandon(shard->wal);
    wal_set_final_position(shard->wal, MAX(shard->position_end, 1));
    shard_sync_start(shard);
}

/* Write a final checkpoint, and fail the shard once all shards have one. */
static void stop_without_wal(struct shard *shard, uint64_t now_ns)
{
    struct shard_file_watch *watch = &shard->file_watch;
    struct dir *dir = shard->dir;
    struct pyr_error error;

    if (watch->stop_ns == 0) {
        begin_stop(shard, now_ns);
    }
    if (watch->final_count > 0 && shard->checkpoint.count >= watch->final_count) {
        watch->final_count = 0;
        atomic_fetch_add(&dir->saved_shard_count, 1);
    }
    if (watch->final_count > 0 && shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        shard_checkpoint_request(shard);
    }
    bool is_saved = atomic_load(&dir->saved_shard_count) == dir->shards;
    if (!is_saved && now_ns < watch->stop_ns) {
        return;
    }
    err_fill(&error, PYR_ERR_IO,
             "a WAL file in '%.150s' was deleted, replaced or truncated while in use. The node %s. "
             "Make sure that no other program changes that directory, and start the node again",
             dir_has_wal_dir(dir) ? dir->wal_dir.path : dir->path,
             is_saved ? "has saved all records in a checkpoint"
                      : "could not write a checkpoint, so 'pyralog why' may report a loss");
    shard_fail(shard, &error);
}

void shard_deleted_files_step(struct shard *shard)
{
    if (!shard->dir->is_node || shard->is_stopping || shard->failure.code != PYR_OK) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    if (wal_is_abandoned(shard->wal)) {
        atomic_store(&shard->dir->has_lost_wal, true);
    }
    if (atomic_load(&shard->dir->has_lost_wal)) {
        stop_without_wal(shard, now_ns);
        return;
    }
    check_written_wal(shard, now_ns);
    list_next_log(shard, now_ns);
}
