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
 * A deleted partition stays in memory until its handle is released; calls on the handle fail.
 */
#include <errno.h>
#include <stdio.h>

#include "base/assert.h"
#include "partition/cleanup/hints.h"
#include "partition/cleanup/internal.h"
#include "partition/cleanup/trash.h"
#include "partition/lifecycle.h"
#include "partition/log/internal.h"
#include "partition/recovery/load.h"
#include "partition/recovery/recovery.h"

/* -- Delete -- */

/* Start flushing @partition. Return PYR_ERR_BUSY until it is synced and has no I/O in flight. */
static enum pyr_err delete_quiesce(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(partition->is_deleting);
    ASSERT(!partition->is_deleted);

    struct shard *shard = partition->shard;
    enum pyr_err err = shard_health(shard, reterr);
    if (err != PYR_OK) {
        return err;
    }
    bool is_synced = partition->offset_durable == partition->offset_end &&
                     partition->offset_synced == flush_end(partition) &&
                     partition->pending_count == 0;
    if (!is_synced) {
        err = shard_space(shard, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    bool is_busy = cache_is_reserved(&partition->cached) || !is_synced || partition->wants_dir ||
                   shard->checkpoint_state != SHARD_CHECKPOINT_IDLE ||
                   !segment_log_is_idle(partition->segments);
    for (size_t kind = 0; kind < WORK_KINDS; kind++) {
        is_busy |= partition->works[kind];
    }
    if (!is_synced && !cache_is_reserved(&partition->cached) &&
        shard->checkpoint_state == SHARD_CHECKPOINT_IDLE) {
        shard_sync_start(shard);
        shard_checkpoint_request(shard);
    }
    return is_busy ? err_set(reterr, PYR_ERR_BUSY, "log '%s' has I/O in progress; retry",
                             partition->name)
                   : PYR_OK;
}

/* Rename @from to @to durably. */
static enum pyr_err rename_log(struct shard *shard,
                               const char *from,
                               const char *to,
                               struct pyr_error *reterr)
{
    char path_from[PATH_BYTES_MAX];
    char path_to[PATH_BYTES_MAX];
    dir_path(shard->dir, from, path_from);
    dir_path(shard->dir, to, path_to);
    int error = io_rename(shard->io, path_from, path_to);
    if (error != 0) {
        return err_set_errno(reterr, error, "rename '%s' to '%s'", path_from, path_to);
    }
    error = io_sync_dir(shard->io, shard->dir->path);
    if (error == 0) {
        return PYR_OK;
    }
    /* The state on disk is now unknown, so the shard fails, as after any failed fsync. */
    enum pyr_err err = err_set_errno(reterr, error, "cannot sync directory '%s'", shard->dir->path);
    struct pyr_error reason = {.code = err};
    (void)snprintf(reason.message, sizeof reason.message, "cannot sync directory '%s'",
                   shard->dir->path);
    shard_fail(shard, &reason);
    return err;
}

/* Remove @partition from the shard. An open handle keeps it allocated. */
static void delete_unlink(struct shard *shard, struct partition *partition)
{
    ASSERT(!partition->is_dirty);
    ASSERT(shard->checkpoint_state == SHARD_CHECKPOINT_IDLE);

    scrub_skip_log(partition);
    compaction_stop(partition);
    logs_remove(shard, partition);
    partition->is_deleted = true;
    segment_log_detach(partition->segments);
    if (partition->is_open) {
        partition->next = shard->deleted_held;
        shard->deleted_held = partition;
    } else {
        log_unload(shard, partition);
    }
    shard->progress++;
}

static enum pyr_err delete_now(struct partition *partition, struct pyr_error *reterr)
{
    ASSERT(partition->offset_synced == flush_end(partition));
    ASSERT(partition->offset_durable == partition->offset_end);

    struct shard *shard = partition->shard;
    char path[PATH_BYTES_MAX];
    char name[DELETED_NAME_BYTES_MAX];
    deleted_name_format(partition->name, &partition->id, name);
    dir_path(shard->dir, partition->name, path);
    partition->checkpoint_number = partition->entry_number;
    partition->checkpoint_target = partition->offset_end;
    enum pyr_err err =
        shard->hints.may_list_live_logs ? hints_remove(shard, reterr) : PYR_OK; /* NTE-1 */
    if (err == PYR_OK && partition->is_inline) {
        err = inline_create_dir(partition, reterr);
    }
    if (err == PYR_OK) {
        err = deleted_state_write(partition, path, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    struct deleted *deleted = deleted_add(shard, partition->name, &partition->id);
    if (!deleted) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "delete log '%s'", partition->name);
    }
    ASSERT(deleted->assignment_epoch == 0);
    deleted->assignment_epoch = partition->assignment_epoch;
    err = rename_log(shard, partition->name, name, reterr);
    if (err != PYR_OK) {
        deleted_remove(shard, deleted);
        return err;
    }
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
    enum pyr_err err = delete_quiesce(partition, reterr);
    if (err == PYR_OK) {
        err = delete_now(partition, reterr);
    }
    if (err != PYR_OK && err != PYR_ERR_BUSY) {
        /* The delete failed, so the log stays. The attempt may already have saved the log's state
         * in a deleted.state file, for a later restore. Make the next checkpoint remove that
         * file. */
        partition->has_state_file = true;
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
    struct deleted *found = NULL;
    uint32_t count = 0;
    for (struct deleted *at = shard->deleted; at; at = at->next) {
        bool is_match = strcmp(at->name, name) == 0 && (!id || log_id_equal(&at->id, id));
        found = is_match ? at : found;
        count += is_match;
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
    if (state->cached.count == 0 || !shard->dirty_first || bytes <= shard->cache.bytes_max / 2) {
        return true;
    }
    shard_flush_request(shard);
    return false;
}

/* Rename the directory of @deleted back and open the log from @state. */
static enum pyr_err restore_now(struct shard *shard,
                                const struct deleted *deleted,
                                const struct log_state *state,
                                struct pyr_error *reterr)
{
    ASSERT(shard->checkpoint_state == SHARD_CHECKPOINT_IDLE);
    ASSERT(log_id_equal(&deleted->id, &state->id));

    char name[DELETED_NAME_BYTES_MAX];
    deleted_name_format(deleted->name, &deleted->id, name);
    enum pyr_err err = rename_log(shard, name, deleted->name, reterr);
    if (err != PYR_OK) {
        return err;
    }
    struct shard_report report = {0};
    struct partition *partition = NULL;
    err = log_load_now(shard, state, &report, &partition, reterr);
    recovery_add_cache_headroom(shard);
    if (err != PYR_OK) {
        /* The restored log cannot be loaded, which would make the next startup fail. Rename its
         * directory back, so that the log counts as deleted again. */
        enum pyr_err back = rename_log(shard, deleted->name, name, NULL);
        return back == PYR_OK ? err : back;
    }
    partition->has_state_file = true;
    lost_tail_finish(partition); /* A deleted log has no WAL entries to replay. */
    return PYR_OK;
}

enum pyr_err shard_partition_restore(struct shard *shard,
                                     const char *name,
                                     const struct log_id *id,
                                     struct pyr_error *reterr)
{
    struct deleted *deleted = NULL;
    enum pyr_err err = shard_health(shard, reterr);
    if (err == PYR_OK) {
        err = restore_find(shard, name, id, &deleted, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(deleted);
    char path[PATH_BYTES_MAX];
    struct io_stat stat;
    dir_path(shard->dir, name, path);
    if (logs_find_by_name(shard, name) || io_stat(shard->io, path, &stat) != ENOENT) {
        return err_set(reterr, PYR_ERR_EXISTS, "another log named '%s' already exists", name);
    }
    if (shard->checkpoint_state != SHARD_CHECKPOINT_IDLE) {
        return err_set(reterr, PYR_ERR_BUSY, "a checkpoint is in progress; retry");
    }
    char dir[DELETED_NAME_BYTES_MAX];
    struct bytes_mut body = {NULL, 0};
    struct log_state state;
    deleted_name_format(name, &deleted->id, dir);
    dir_path(shard->dir, dir, path);
    err = hints_remove(shard, reterr); /* NTE-1 */
    if (err == PYR_OK) {
        err = deleted_state_read(shard->io, path, &deleted->id, &body, &state, reterr);
    }
    if (err == PYR_OK) {
        err =
            restore_has_space(shard, &state)
                ? restore_now(shard, deleted, &state, reterr)
                : err_set(reterr, PYR_ERR_BUSY, "the write cache is full of unflushed data; retry");
    }
    io_free(shard->io, body.data);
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

void shard_deleted_expire(struct shard *shard, const struct log_id *id, uint32_t assignment_epoch)
{
    struct deleted *deleted = shard->deleted;
    while (deleted && !log_id_equal(&deleted->id, id)) {
        deleted = deleted->next;
    }
    if (deleted && deleted->assignment_epoch <= assignment_epoch) {
        deleted->is_expired = true;
    }
}
