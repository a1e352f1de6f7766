/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates, opens and releases the logs of a shard.
 *
 * Creation is crash-safe at every step (see partition/recovery/orphans.c): the directory and
 * metadata are written first, then a WAL entry with the log id and epoch. Each open of an
 * unreplicated log increments its epoch, so a batch appended after a crash never has the same (log
 * id, epoch, offset) as a torn one. A replicated log gets its epochs from leader elections.
 */
#include <errno.h>
#include <stdio.h>

#include "base/assert.h"
#include "partition/cleanup/internal.h"
#include "partition/lifecycle.h"
#include "partition/log/internal.h"
#include "partition/recovery/load.h"

/* Maximum concurrent creations of directories, so that other jobs can use the thread pool too. */
enum { CREATIONS_MAX = 2 };

/* Return the checkpoint entry of a new, empty log. */
static struct log_state log_state_of(struct shard *shard,
                                     const char *name,
                                     const struct partition_options *options)
{
    struct log_state state = {.epoch_last = -1,
                              .is_replicated = options->is_replicated,
                              .is_inline = inline_is_allowed(shard, name, options)};
    if (options->is_replicated) {
        state.id = options->id;
        state.assignment_epoch = options->assignment_epoch;
    } else {
        uint64_t random[2] = {io_random_seed(shard->io), io_random_seed(shard->io)};
        memcpy(state.id.value, random, sizeof state.id.value);
    }
    (void)snprintf(state.name, sizeof state.name, "%s", name);
    return state;
}

/* Remove the metadata file of a new log that failed to open, so that creation can be retried. */
static void log_undo_create(struct shard *shard, const char *name)
{
    char dir[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];

    dir_path(shard->dir, name, dir);
    segment_path_join(path, dir, SEGMENT_METADATA_FILE_NAME);
    IGNORE_ERROR(io_remove(shard->io, path),
                 "another attempt to create the log reports that it exists");
}

static bool dir_is_absent(const struct shard *shard, const char *name)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;
    dir_path(shard->dir, name, path);
    return io_stat(shard->io, path, &stat) == ENOENT;
}

static enum pyr_err log_create(struct shard *shard,
                               const char *name,
                               const struct partition_options *options,
                               struct partition **ret_partition,
                               struct pyr_error *reterr)
{
    struct log_state state = log_state_of(shard, name, options);
    if (state.is_inline && !dir_is_absent(shard, name)) {
        state.is_inline = false;
    }
    enum pyr_err err = PYR_OK;
    if (!state.is_inline) {
        err = log_create_dir(shard, &state, false, reterr);
    }
    bool is_own = err != PYR_ERR_EXISTS;
    if (err == PYR_OK) {
        struct shard_report report = {0};
        err = log_load_now(shard, &state, &report, ret_partition, reterr);
    }
    if (err != PYR_OK && is_own) {
        log_undo_create(shard, name);
    }
    return err;
}

/* Create the new log's directory on the thread pool. This is the `prepare` callback of struct
 * log_load. */
static bool create_log_job(struct log_load *opening)
{
    opening->err = log_create_dir(opening->shard, &opening->state, false, &opening->error);
    opening->undo = opening->err == PYR_ERR_EXISTS ? nullptr : log_undo_create;
    return opening->err == PYR_OK;
}

static bool create_inline_log_job(struct log_load *opening)
{
    opening->state.is_inline = dir_is_absent(opening->shard, opening->state.name);
    return opening->state.is_inline || create_log_job(opening);
}

enum pyr_err shard_create_log_start(struct shard *shard,
                                    const char *name,
                                    const struct partition_options *options,
                                    struct log_load **ret_creation,
                                    struct pyr_error *reterr)
{
    ASSERT(!logs_find_by_name(shard, name));

    TRY(shard_health(shard, reterr));
    if (!dir_is_log_name(name)) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid log name '%s'", name);
    }
    const struct log_state state = log_state_of(shard, name, options);
    if (!state.is_inline && shard->creating_count == CREATIONS_MAX) {
        return err_set(reterr, PYR_ERR_BUSY, "other logs are being created; retry");
    }
    struct log_load *creation = io_alloc(shard->io, sizeof *creation, alignof(struct log_load));
    if (!creation) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating log '%s'", name);
    }
    *creation = (struct log_load){.shard = shard, .state = state, .prepare = create_log_job};
    if (state.is_inline) {
        creation->prepare = create_inline_log_job;
        /* A new log without a directory keeps its batches in the write cache, so the number of such
         * logs is limited. Count this one now, before its creation finishes. */
        shard->creating_inline_count++;
    } else {
        shard->creating_count++;
    }
    log_load_start(creation);
    *ret_creation = creation;
    return PYR_OK;
}

bool shard_create_log_is_done(const struct log_load *creation)
{
    return !creation->is_running;
}

enum pyr_err shard_create_log_finish(struct log_load *creation, struct pyr_error *reterr)
{
    ASSERT(!creation->is_running);

    struct shard *shard = creation->shard;
    struct shard_report report = {0};
    enum pyr_err err = creation->err;
    if (err == PYR_OK) {
        err = log_load_add_to_shard(creation, &report, reterr);
    } else if (reterr) {
        *reterr = creation->error;
    }
    if (creation->prepare == create_inline_log_job) {
        shard->creating_inline_count--;
    } else {
        shard->creating_count--;
    }
    log_load_deinit(creation);
    io_free(shard->io, creation);
    return err;
}

/* Increment the epoch and record it in the WAL before any append uses it. */
static enum pyr_err log_begin_epoch(struct partition *partition, struct pyr_error *reterr)
{
    struct shard *shard = partition->shard;
    int32_t round = partition->epoch / EPOCH_NODES;
    if (round >= EPOCH_ROUNDS_MAX) {
        return err_set(reterr, PYR_ERR_FAILED, "log '%s' has used all its epochs", partition->name);
    }
    int32_t epoch = (round + 1) * EPOCH_NODES + EPOCH_NODE_EMBEDDED;
    struct wal_entry entry = {.kind = WAL_ENTRY_PROMISE, .epoch = epoch};
    struct wal_need need = {.kind = WAL_NEED_DURABLE_NOW};
    TRY(partition_wal_append(partition, &entry, need, reterr));
    wal_kick(shard->wal);
    return PYR_OK;
}

/* Check that @options match the existing log: whether it is replicated and, if so, its log id. */
static enum pyr_err options_check(struct partition *partition,
                                  const struct partition_options *options,
                                  struct pyr_error *reterr)
{
    /* A crash during creation can leave an empty log not yet marked as replicated; mark it now. */
    bool is_empty = partition->entry_number == 0 && partition->offset_end == 0;
    if (options->is_replicated && is_empty) {
        partition->is_replicated = true;
    }
    if (partition->is_replicated != options->is_replicated) {
        return err_set(reterr, PYR_ERR_INVALID, "log '%s' %s", partition->name,
                       partition->is_replicated
                           ? "is a replica and cannot be opened as an unreplicated log"
                           : "was created unreplicated and cannot be opened as a replica");
    }
    if (!options->is_replicated) {
        return PYR_OK;
    }
    if (!log_id_equal(&partition->id, &options->id)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "the local replica '%s' belongs to another log (log id mismatch)",
                       partition->name);
    }
    /* Under sync policy `os` nothing requests an fsync, so a replicated log could never commit. */
    if (options->policy == PARTITION_POLICY_OS) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s': sync policy 'os' is not supported for replicated logs, which "
                       "commit only after fsync",
                       partition->name);
    }
    if (!options->is_cached) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s' is replicated, so the write cache must be enabled for it",
                       partition->name);
    }
    return PYR_OK;
}

static void apply_roll_options(struct partition *partition)
{
    const struct partition_options *options = &partition->options;
    const struct roll_limits limits = {
        .bytes = retention_limit(options->segment_bytes),
        .age_ms = retention_limit(options->segment_age_ms),
        .deferred_bytes = retention_limit(MAX(options->segment_bytes, SEGMENT_BYTES_DEFAULT))};

    segment_memory_set_limits(partition, limits);
    segment_memory_update(partition);
}

enum pyr_err shard_partition_open(struct shard *shard,
                                  const char *name,
                                  const struct partition_options *options,
                                  struct partition **ret_partition,
                                  struct pyr_error *reterr)
{
    TRY(shard_health(shard, reterr));
    if (!dir_is_log_name(name)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid log name '%s': use a-z, A-Z, digits, '.', '_' and '-', followed by "
                       "'-' and a number",
                       name);
    }
    struct partition *partition = logs_find_by_name(shard, name);
    if (partition && partition->is_deleting) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being deleted", name);
    }
    if (partition && partition->is_open) {
        return err_set(reterr, PYR_ERR_LOCKED, "log '%s' is open already", name);
    }
    if (!partition) {
        TRY(log_create(shard, name, options, &partition, reterr));
    }
    TRY(options_check(partition, options, reterr));
    if (options->is_replicated) {
        TRY(promise_write_initial(partition, reterr));
    } else {
        TRY(log_begin_epoch(partition, reterr));
    }
    partition->options = *options;
    apply_roll_options(partition);
    clock_start(partition);
    partition->is_open = true;
    shard_check_soon(shard); /* The new options may make maintenance due. */
    *ret_partition = partition;
    return PYR_OK;
}

void partition_update_options(struct partition *partition, const struct partition_options *options)
{
    ASSERT(partition->is_replicated == options->is_replicated);

    /* A replicated log can safely switch to another sync policy, because every policy that is
     * allowed for replicated logs calls fsync. */
    if (partition->is_replicated) {
        ASSERT(options->policy != PARTITION_POLICY_OS);
        partition->options.policy = options->policy;
        partition->options.interval_ns = options->interval_ns;
        partition->options.has_long_interval = options->has_long_interval;
        partition->options.compression = options->compression;
    }
    partition->options.is_compacted = options->is_compacted;
    partition->options.compaction = options->compaction;
    partition->options.segment_bytes = options->segment_bytes;
    partition->options.segment_age_ms = options->segment_age_ms;
    partition->options.retention_ms = options->retention_ms;
    partition->options.retention_bytes = options->retention_bytes;
    partition->options.is_tiered = options->is_tiered;
    partition->options.local_retention_ms = options->local_retention_ms;
    partition->options.local_retention_bytes = options->local_retention_bytes;
    partition->options.account = options->account;
    apply_roll_options(partition);
    shard_check_soon(partition->shard);
}

const struct partition *shard_partition_find(struct shard *shard, const char *name)
{
    return logs_find_by_name(shard, name);
}

void shard_partition_release(struct partition *partition)
{
    ASSERT(partition->is_open);
    partition->is_open = false;
    if (partition->is_deleted) {
        list_remove(&partition->held_link);
        log_unload(partition->shard, partition);
    }
}

bool partition_protect_metadata(struct partition *partition)
{
    bool was_repaired = partition->is_metadata_repaired;
    partition->is_metadata_repaired = false;
    if (!partition->is_inline && partition->entry_checkpointed == 0) {
        shard_checkpoint_request(partition->shard);
    }
    return was_repaired;
}
