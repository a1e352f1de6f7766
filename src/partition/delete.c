/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes and restores logs. In both cases a durable directory rename is the commit point.
 *
 *   delete:   flush and sync -> write deleted.state -> rename -> remove from the shard
 *   restore:  read deleted.state -> rename -> open the log as at startup
 *
 * The file deleted.state holds the state needed to reopen the log. After a crash before a delete's
 * rename, the log still exists and that file is ignored. After the rename, the directory's name
 * contains the log id (trash.h), so recovery knows to skip that log's WAL and checkpoint entries.
 * A crash just after a restore's rename leaves a log that the shard's checkpoint does not list yet.
 * Recovery opens such a log from deleted.state (orphans.c), so that file is kept until a checkpoint
 * lists the log.
 *
 * Uncommitted batches of a replicated log are in no segment (PAR-9). They are saved in
 * deleted.state, because other replicas may have committed them based on this replica's
 * acknowledgement.
 *
 * The file operations run in a task (io/turn.h), and the caller retries until it has finished.
 * Checkpoints continue meanwhile. They still list a log that is being deleted, and omit one that is
 * being restored, so a crash leads to one of the cases above.
 *
 * A deleted partition stays in memory until its handle is released; calls on the handle fail.
 */
#include <errno.h>
#include <stdio.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/turn.h"
#include "partition/cleanup/internal.h"
#include "partition/cleanup/progress_file.h"
#include "partition/cleanup/trash.h"
#include "partition/lifecycle.h"
#include "partition/log/internal.h"
#include "partition/recovery/load.h"
#include "partition/recovery/recovery.h"
#include "segment/state_file.h"

/* A deletion or a restore in progress. It renames a log's directory to the name of a deleted log
 * (`trash_path`), or back. */
struct log_move {
    struct io_task task;
    struct log_move *next;
    struct shard *shard;
    char name[LOG_NAME_BYTES_MAX];
    struct log_id id;
    char path[PATH_BYTES_MAX];
    char trash_path[PATH_BYTES_MAX];
    struct bytes_mut state;     /* The contents of deleted.state. */
    bool removes_progress_file; /* Remove the shard's progress file before the rename (NTE-1). */
    bool has_removed_progress_file;
    bool has_failed_sync;
    const struct partition *log; /* The log to delete. */
    bool is_inline;              /* That log has no directory yet. */
    struct deleted *deleted;     /* The log to restore; NULL for a deletion. */
    struct log_load load;
};

static struct log_move *move_find(struct shard *shard, const char *name)
{
    struct log_move *move = shard->moves;
    while (move && strcmp(move->name, name) != 0) {
        move = move->next;
    }
    return move;
}

static void move_done(struct io_task *task)
{
    struct log_move *move = task->job.ctx;
    if (move->has_removed_progress_file) {
        progress_file_on_removed(move->shard);
    }
    if (move->has_failed_sync) { /* The state on disk is unknown, as after any failed fsync. */
        shard_fail(move->shard, &task->error);
    }
}

/* Allocate the state for deleting or restoring the log @name, and add it to shard->moves. Returns
 * NULL if out of memory. */
static struct log_move *move_create(struct shard *shard, const char *name, const struct log_id *id)
{
    struct log_move *move = io_alloc(shard->io, sizeof *move, alignof(struct log_move));
    if (!move) {
        return nullptr;
    }
    char trash_name[DELETED_NAME_BYTES_MAX];
    deleted_name_format(name, id, trash_name);
    dir_path(shard->dir, trash_name, move->trash_path);
    dir_path(shard->dir, name, move->path);
    (void)snprintf(move->name, sizeof move->name, "%s", name);
    move->id = *id;
    move->task = (struct io_task){.job = {.ctx = move, .is_bulk = true}, .done = move_done};
    move->shard = shard;
    move->load.shard = shard;
    move->next = shard->moves;
    shard->moves = move;
    return move;
}

static void move_destroy(struct log_move *move)
{
    struct shard *shard = move->shard;
    struct log_move **link = &shard->moves;
    while (*link != move) {
        link = &(*link)->next;
    }
    *link = move->next;
    log_load_deinit(&move->load);
    io_free(shard->io, move->state.data);
    io_free(shard->io, move);
}

void shard_moves_stop(struct shard *shard)
{
    while (shard->moves) {
        io_task_wait(&shard->moves->task);
        move_destroy(shard->moves);
    }
}

/* Check that a log may be deleted or restored now. Returns PYR_ERR_BUSY while the shard is writing
 * a checkpoint or its progress file, because both list its logs. */
static enum pyr_err check_can_move(const struct shard *shard, struct pyr_error *reterr)
{
    TRY(shard_health(shard, reterr));
    if (shard->checkpoint.state != SHARD_CHECKPOINT_IDLE || shard->progress_file.is_running) {
        return err_set(reterr, PYR_ERR_BUSY, "a checkpoint is in progress; retry");
    }
    return PYR_OK;
}

static enum pyr_err move_remove_progress_file(struct log_move *move, struct pyr_error *reterr)
{
    if (move->removes_progress_file) {
        TRY(progress_file_remove(move->shard, reterr));
        move->has_removed_progress_file = true;
    }
    return PYR_OK;
}

/* Rename @from to @to durably. */
static enum pyr_err move_rename(struct log_move *move,
                                const char *from,
                                const char *to,
                                struct pyr_error *reterr)
{
    const struct shard *shard = move->shard;
    int error = io_rename(shard->io, from, to);
    TRY(err_check_errno(reterr, error, "rename '%s' to '%s'", from, to));
    enum pyr_err err = io_dir_commit(shard->io, shard->dir->path, reterr);
    move->has_failed_sync = err != PYR_OK;
    return err;
}

/* -- Delete -- */

/* Start flushing @partition. Return PYR_ERR_BUSY until it is synced and has no I/O in flight. */
static enum pyr_err delete_quiesce(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(!partition->is_deleted);

    struct shard *shard = partition->shard;
    TRY(shard_health(shard, reterr));
    bool is_synced = partition->offset_durable == partition->offset_end &&
                     partition->offset_synced == flush_end(partition) &&
                     partition->pending_count == 0;
    if (!is_synced) {
        TRY(shard_space(shard, reterr));
    }
    bool is_busy = cache_is_reserved(&partition->cached) || !is_synced || partition->wants_dir ||
                   shard->progress_file.is_running ||
                   shard->checkpoint.state != SHARD_CHECKPOINT_IDLE ||
                   !segment_log_is_idle(partition->segments);
    for (size_t kind = 0; kind < WORK_KINDS; kind++) {
        if (partition->works[kind]) {
            is_busy = true;
        }
    }
    if (!is_synced && !cache_is_reserved(&partition->cached) &&
        shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
        shard_sync_start(shard);
        shard_checkpoint_request(shard);
    }
    if (is_busy) {
        shard_hurry(shard);
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' has I/O in progress; retry",
                       partition->name);
    }
    return PYR_OK;
}

/* Remove @partition from the shard. An open handle keeps it allocated. */
static void delete_unlink(struct shard *shard, struct partition *partition)
{
    ASSERT(!list_is_linked(&partition->flush.link));
    ASSERT(shard->checkpoint.state == SHARD_CHECKPOINT_IDLE);

    scrub_skip_log(partition);
    retention_skip_log(partition);
    deleted_files_skip_log(partition);
    logs_remove(shard, partition);
    partition->is_deleted = true;
    segment_log_detach(partition->segments);
    if (partition->is_open) {
        list_push_front(&shard->deleted_held, &partition->held_link);
    } else {
        log_unload(shard, partition);
    }
    shard->progress++;
}

static enum pyr_err delete_run(struct io_task *task, struct pyr_error *reterr)
{
    struct log_move *move = task->job.ctx;
    TRY(move_remove_progress_file(move, reterr));
    /* DEL-1 needs a directory, even if someone has already removed it. */
    if (move->is_inline || io_stat(move->shard->io, move->path, &(struct io_stat){0}) == ENOENT) {
        TRY(inline_create_dir(move->log, reterr));
    }
    TRY(state_file_write(move->shard->io, move->path, DELETED_STATE_FILE_NAME,
                         (struct bytes){move->state.data, move->state.count}, reterr));
    return move_rename(move, move->path, move->trash_path, reterr);
}

static enum pyr_err delete_start(struct partition *partition, struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    TRY(delete_quiesce(partition, reterr));
    compaction_stop(partition);
    if (list_is_linked(&partition->commit_link)) {
        /* Cancel the pending WAL entry that would record the log's commit offset. The log's final
         * state is about to be saved in the file deleted.state, and no WAL entry of the log may
         * come after that. */
        list_remove(&partition->commit_link);
    }
    checkpoint_cover(partition);
    struct bytes_mut state = deleted_state_encode(partition);
    struct log_move *move =
        state.data ? move_create(shard, partition->name, &partition->id) : nullptr;
    if (!move) {
        io_free(shard->io, state.data);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for " DELETED_STATE_FILE_NAME);
    }
    move->state = state;
    move->removes_progress_file =
        shard->progress_file.may_exist && shard->progress_file.may_list_live_logs;
    move->log = partition;
    move->is_inline = partition->is_inline;
    move->task.run = delete_run;
    io_task_start(shard->loop, &move->task);
    return PYR_OK;
}

static enum pyr_err delete_step(struct partition *partition, struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    if (!move_find(shard, partition->name)) {
        TRY(delete_start(partition, reterr));
    }
    struct log_move *move = move_find(shard, partition->name);
    enum pyr_err err = io_task_result(&move->task, reterr);
    if (err != PYR_OK) {
        if (!move->task.is_running) {
            move_destroy(move);
        }
        return err;
    }
    /* The directory has been renamed, so the deletion can no longer fail. It can only be
     * delayed. */
    bool can_finish = check_can_move(shard, nullptr) == PYR_OK;
    struct deleted *deleted =
        can_finish ? deleted_add(shard, partition->name, &partition->id) : nullptr;
    if (!deleted) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being deleted; retry", partition->name);
    }
    deleted->assignment_epoch = partition->assignment_epoch;
    move_destroy(move);
    delete_unlink(shard, partition); /* DEL-1 */
    /* DEL-2: the next checkpoint omits the deleted log and releases its WAL entries. */
    shard_checkpoint_request(shard);
    return PYR_OK;
}

enum pyr_err shard_partition_delete(struct shard *shard, const char *name, struct pyr_error *reterr)
{
    struct partition *partition = logs_find_by_name(shard, name);
    if (!partition) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no log '%s'", name);
    }
    if (partition->replica) { /* Refuse: replication could still change the log. */
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' has a running replica; stop it first", name);
    }
    partition->is_deleting = true;
    enum pyr_err err = delete_step(partition, reterr);
    if (err != PYR_OK && err != PYR_ERR_BUSY) {
        partition->checkpoint.has_state_file = true;
        partition->is_deleting = false;
        err_wrap(reterr, "delete log '%s'", name);
    }
    return err;
}

/* -- Restore -- */

/* Find the deleted log @name with @id. If @id is NULL, the name must be unambiguous. */
static enum pyr_err restore_find(struct shard *shard,
                                 const char *name,
                                 const struct log_id *id,
                                 struct deleted **ret_deleted,
                                 struct pyr_error *reterr)
{
    struct deleted *found = nullptr;
    uint32_t count = 0;
    for (struct deleted *at = shard->deleted; at; at = at->next) {
        bool is_match = strcmp(at->name, name) == 0 && (!id || log_id_equal(&at->id, id));
        if (is_match) {
            found = at;
            count++;
        }
    }
    if (count == 0 || found->is_removing || found->is_expired) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "there is no deleted log '%s'%s", name,
                       count > 0 ? " any more: its grace period has expired" : "");
    }
    if (count > 1) {
        return err_set(reterr, PYR_ERR_CONDITION,
                       "%u deleted logs are named '%s': specify the log id", count, name);
    }
    *ret_deleted = found;
    return PYR_OK;
}

/* Return whether the uncommitted batches in @state may be loaded into the cache now; if not,
 * request a flush to make space. If nothing can be flushed, return true and let the cache grow.
 * Waiting for commits to free space could deadlock, because the other replicas may be waiting for
 * space too. */
static bool restore_has_space(struct shard *shard, const struct log_state *state)
{
    ASSERT(shard->cache.bytes_unwritten <= shard->cache.bytes);
    ASSERT(state->cached.count == 0 || state->is_replicated);

    uint64_t bytes = shard->cache.bytes_unwritten + state->cached.count;
    if (state->cached.count == 0 || !dirty_first(shard) || bytes <= shard->cache.bytes_max / 2) {
        return true;
    }
    shard_flush_request(shard);
    return false;
}

/* Undo the restore of a deleted log that could not be loaded, because it would make the next
 * startup fail. Rename its directory back to the name of a deleted log, and return the error from
 * loading it. */
static enum pyr_err restore_undo(struct io_task *task, struct pyr_error *reterr)
{
    struct log_move *move = task->job.ctx;
    *reterr = move->load.error;
    TRY(move_rename(move, move->path, move->trash_path, reterr));
    return move->load.err;
}

static enum pyr_err restore_run(struct io_task *task, struct pyr_error *reterr)
{
    struct log_move *move = task->job.ctx;
    struct io *io = move->shard->io;
    struct io_stat stat;
    if (io_stat(io, move->path, &stat) != ENOENT) {
        return err_set(reterr, PYR_ERR_EXISTS, "'%s' already exists", move->path);
    }
    TRY(move_remove_progress_file(move, reterr));
    TRY(deleted_state_read(io, move->trash_path, &move->id, &move->state, &move->load.state,
                           reterr));
    TRY(move_rename(move, move->trash_path, move->path, reterr));
    log_load_run(&move->load);
    if (move->load.err != PYR_OK) {
        return restore_undo(task, reterr);
    }
    return PYR_OK;
}

static enum pyr_err restore_start(struct shard *shard,
                                  const char *name,
                                  const struct log_id *id,
                                  struct pyr_error *reterr)
{
    struct deleted *deleted = nullptr;
    TRY(shard_health(shard, reterr));
    TRY(restore_find(shard, name, id, &deleted, reterr));
    ASSERT(deleted);
    if (logs_find_by_name(shard, name)) {
        return err_set(reterr, PYR_ERR_EXISTS, "another log named '%s' already exists", name);
    }
    TRY(check_can_move(shard, reterr));
    struct log_move *move = move_create(shard, name, &deleted->id);
    if (!move) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory restoring log '%s'", name);
    }
    deleted_set_restoring(shard, deleted, true);
    move->deleted = deleted;
    move->removes_progress_file = shard->progress_file.may_exist;
    move->task.run = restore_run;
    io_task_start(shard->loop, &move->task);
    return PYR_OK;
}

/* Add the log that @move has loaded to the shard, or else start moving it back to the trash. */
static void restore_add(struct log_move *move)
{
    struct log_load *load = &move->load;
    struct partition *partition = load->partition;
    load->err = log_load_add_to_shard(load, &(struct shard_report){0}, &load->error);
    recovery_add_cache_headroom(move->shard);
    if (load->err == PYR_OK) {
        partition->checkpoint.has_state_file = true;
        return;
    }
    log_load_deinit(load);
    move->task.run = restore_undo;
    io_task_start(move->shard->loop, &move->task);
}

enum pyr_err shard_partition_restore(struct shard *shard,
                                     const char *name,
                                     const struct log_id *id,
                                     struct pyr_error *reterr)
{
    struct log_move *move = move_find(shard, name);
    if (!move || !move->deleted) {
        TRY(restore_start(shard, name, id, reterr));
    }
    move = move_find(shard, name);
    if (io_task_result(&move->task, nullptr) == PYR_OK) {
        TRY(check_can_move(shard, reterr));
        if (!restore_has_space(shard, &move->load.state)) {
            return err_set(reterr, PYR_ERR_BUSY,
                           "the write cache is full of unflushed data; retry");
        }
        restore_add(move);
    }
    enum pyr_err err = io_task_result(&move->task, reterr);
    if (move->task.is_running) {
        return err;
    }
    struct deleted *deleted = move->deleted;
    deleted_set_restoring(shard, deleted, false);
    move_destroy(move);
    if (err != PYR_OK) {
        err_wrap(reterr, "restore log '%s'", name);
        return err;
    }
    deleted_remove(shard, deleted);
    shard_checkpoint_request(shard);
    shard->progress++;
    return PYR_OK;
}

const struct deleted *shard_deleted_first(const struct shard *shard)
{
    ASSERT(!shard->deleted == (shard->deleted_count == 0));

    return shard->deleted;
}

/* Return the deleted log @id if its assignment epoch is at most @assignment_epoch, or NULL. */
static struct deleted *find_deleted_until(struct shard *shard,
                                          const struct log_id *id,
                                          uint32_t assignment_epoch)
{
    struct deleted *deleted = shard->deleted;
    while (deleted && !log_id_equal(&deleted->id, id)) {
        deleted = deleted->next;
    }
    return deleted && deleted->assignment_epoch <= assignment_epoch ? deleted : nullptr;
}

void shard_deleted_expire(struct shard *shard, const struct log_id *id, uint32_t assignment_epoch)
{
    struct deleted *deleted = find_deleted_until(shard, id, assignment_epoch);
    if (deleted) {
        deleted_set_expired(shard, deleted);
    }
}

bool shard_deleted_quarantine(struct shard *shard,
                              const struct log_id *id,
                              uint32_t assignment_epoch)
{
    struct deleted *deleted = find_deleted_until(shard, id, assignment_epoch);
    if (!deleted || deleted->is_removing || deleted->keeps_records) {
        return false;
    }
    deleted->keeps_records = true;
    return true;
}
