/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates, opens and releases the logs of a shard.
 *
 * Creation is crash-safe at every step (see partition/recovery/orphans.c): the directory and
 * metadata are written first, then a WAL entry with the log id and epoch. Each open of an
 * unreplicated log increments its epoch, so a batch appended after a crash never has the same (log
 * id, epoch, offset) as a torn one. A replicated log gets its epochs from leader elections.
 */
#include <stdio.h>

#include "base/assert.h"
#include "partition/cleanup/internal.h"
#include "partition/lifecycle.h"
#include "partition/log/internal.h"
#include "partition/recovery/load.h"

/* A valid name is a Kafka topic name followed by "-<partition>". */
static bool name_is_good(const char *name)
{
    size_t bytes = strlen(name);
    if (bytes < 3 || bytes >= LOG_NAME_BYTES_MAX) {
        return false;
    }
    const char *dash = strrchr(name, '-');
    if (!dash || dash == name || dash[1] == '\0') {
        return false;
    }
    for (const char *at = dash + 1; *at; at++) {
        if (*at < '0' || *at > '9') {
            return false;
        }
    }
    for (const char *at = name; at < dash; at++) {
        bool is_letter = (*at >= 'a' && *at <= 'z') || (*at >= 'A' && *at <= 'Z');
        bool is_other = (*at >= '0' && *at <= '9') || *at == '.' || *at == '_' || *at == '-';
        if (!is_letter && !is_other) {
            return false;
        }
    }
    return name[0] != '.';
}

/* Return the checkpoint entry of a new, empty log. */
static struct log_state log_state_of(struct shard *shard,
                                     const char *name,
                                     const struct partition_options *options)
{
    struct log_state state = {.epoch_last = -1, .is_replicated = options->is_replicated};
    if (options->is_replicated) {
        state.id = options->id;
        state.stay = options->stay;
    } else {
        uint64_t random[2] = {io_random_seed(shard->io), io_random_seed(shard->io)};
        memcpy(state.id.value, random, sizeof state.id.value);
    }
    (void)snprintf(state.name, sizeof state.name, "%s", name);
    return state;
}

/* Create the directory of a new log. Safe on any thread (PAR-7). */
static enum pyr_err log_make_folder(const struct shard *shard,
                                    const struct log_state *state,
                                    struct pyr_error *reterr)
{
    ASSERT(state->offset_end == 0);

    char path[PATH_BYTES_MAX];
    folder_path(shard->folder, state->name, path);
    const struct segment_metadata metadata = {.log = state->id,
                                              .topic = state->id,
                                              .stay = state->stay};
    enum pyr_err err = segment_log_create(shard->io, path, &metadata, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "create log '%s'", state->name);
        return err;
    }
    int error = io_sync_folder(shard->io, shard->folder->path);
    if (error != 0) {
        return err_set_errno(reterr, error, "create log '%s': sync directory '%s'", state->name,
                             shard->folder->path);
    }
    return PYR_OK;
}

/* Remove the metadata file of a new log that failed to open, so that creation can be retried. */
static void log_unmake(struct shard *shard, const char *name)
{
    char folder[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    ASSERT(name[0] != 0);

    folder_path(shard->folder, name, folder);
    if (segment_path_join(path, folder, SEGMENT_METADATA_FILE_NAME)) {
        (void)!io_remove(shard->io, path); /* On failure, the retry reports that the log exists. */
    }
}

static enum pyr_err log_make(struct shard *shard,
                             const char *name,
                             const struct partition_options *options,
                             struct partition **ret_partition,
                             struct pyr_error *reterr)
{
    const struct log_state state = log_state_of(shard, name, options);
    enum pyr_err err = log_make_folder(shard, &state, reterr);
    bool is_own = err != PYR_ERR_EXISTS;
    if (err == PYR_OK) {
        struct shard_report report = {0};
        err = opening_add(shard, &state, &report, ret_partition, reterr);
    }
    if (err != PYR_OK && is_own && !logs_named(shard, name)) {
        log_unmake(shard, name);
    }
    return err;
}

/* Runs on the thread pool; see struct opening. */
static bool making_look(struct opening *opening)
{
    ASSERT(opening->err == PYR_OK);
    ASSERT(!opening->partition);

    opening->err = log_make_folder(opening->shard, &opening->state, &opening->error);
    /* Non-NULL means that this job created the directory. */
    opening->ctx = opening->err == PYR_ERR_EXISTS ? NULL : opening;
    return opening->err == PYR_OK;
}

enum pyr_err shard_making_begin(struct shard *shard,
                                const char *name,
                                const struct partition_options *options,
                                struct opening **ret_making,
                                struct pyr_error *reterr)
{
    ASSERT(!logs_named(shard, name));

    enum pyr_err err = shard_health(shard, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (!name_is_good(name)) {
        return err_set(reterr, PYR_ERR_INVALID, "invalid log name '%s'", name);
    }
    struct opening *making = io_alloc(shard->io, sizeof *making, _Alignof(struct opening));
    if (!making) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "create log '%s'", name);
    }
    *making = (struct opening){.shard = shard,
                               .state = log_state_of(shard, name, options),
                               .look = making_look};
    opening_start(making);
    *ret_making = making;
    return PYR_OK;
}

bool shard_making_is_done(const struct opening *making)
{
    ASSERT(making->shard);
    ASSERT(making->look == making_look);

    return !making->is_running;
}

enum pyr_err shard_making_end(struct opening *making, struct pyr_error *reterr)
{
    ASSERT(!making->is_running);
    ASSERT(making->look == making_look);

    struct shard *shard = making->shard;
    struct shard_report report = {0};
    enum pyr_err err = making->err;
    if (err == PYR_OK) {
        err = opening_take(making, &report, reterr);
    } else if (reterr) {
        *reterr = making->error;
    }
    if (making->err != PYR_OK && making->ctx) {
        log_unmake(shard, making->state.name);
    }
    opening_deinit(making);
    io_free(shard->io, making);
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
    struct wal_entry entry = {.kind = WAL_ENTRY_PROMISE,
                              .log = partition->id,
                              .epoch = epoch,
                              .number = partition->entry_number + 1};
    struct wal_need need = {.kind = WAL_NEED_DURABLE_NOW};
    uint64_t position = 0;
    enum pyr_err err = wal_append(shard->wal, &entry, need, &position, reterr);
    if (err != PYR_OK) {
        err_wrap(reterr, "log '%s'", partition->name);
        return err;
    }
    shard->position_end = position;
    partition->entry_number++;
    partition->epoch = epoch;
    wal_kick(shard->wal);
    return PYR_OK;
}

/* Check that @options match the kind and identity of the existing log. */
static enum pyr_err options_check(struct partition *partition,
                                  const struct partition_options *options,
                                  struct pyr_error *reterr)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    /* A crash during creation left the log empty. */
    partition->is_replicated |=
        options->is_replicated && partition->entry_number == 0 && partition->offset_end == 0;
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
    if (options->policy == PARTITION_POLICY_OS) { /* Nothing would ever request an fsync. */
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s': sync policy 'os' is not supported for replicated logs, which "
                       "commit only after fsync",
                       partition->name);
    }
    if (!options->is_cached) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "log '%s': a replicated log requires the write cache", partition->name);
    }
    return PYR_OK;
}

enum pyr_err shard_partition_open(struct shard *shard,
                                  const char *name,
                                  const struct partition_options *options,
                                  struct partition **ret_partition,
                                  struct pyr_error *reterr)
{
    enum pyr_err err = shard_health(shard, reterr);
    if (err != PYR_OK) {
        return err;
    }
    if (!name_is_good(name)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid log name '%s': use a-z, A-Z, digits, '.', '_' and '-', followed by "
                       "'-' and a number",
                       name);
    }
    struct partition *partition = logs_named(shard, name);
    if (partition && partition->is_deleting) {
        return err_set(reterr, PYR_ERR_BUSY, "log '%s' is being deleted", name);
    }
    if (partition && partition->is_held) {
        return err_set(reterr, PYR_ERR_LOCKED, "log '%s' is open already", name);
    }
    if (!partition) {
        err = log_make(shard, name, options, &partition, reterr);
    }
    if (err == PYR_OK) {
        err = options_check(partition, options, reterr);
    }
    if (err == PYR_OK) {
        err = options->is_replicated ? promise_first(partition, reterr)
                                     : log_begin_epoch(partition, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    partition->options = *options;
    segment_log_configure(partition->segments, retention_limit(options->segment_bytes),
                          retention_limit(options->segment_age_ms), options->use_mmap);
    clock_begin(partition, shard->options.accepts_clock_step);
    partition->is_held = true;
    shard_look_soon(shard); /* The new options may make maintenance due. */
    *ret_partition = partition;
    return PYR_OK;
}

void partition_adjust(struct partition *partition, const struct partition_options *options)
{
    ASSERT(partition->segments);
    ASSERT(partition->is_replicated == options->is_replicated);

    if (partition->is_replicated) { /* Every policy allowed here syncs eventually. */
        ASSERT(options->policy != PARTITION_POLICY_OS);
        partition->options.policy = options->policy;
        partition->options.interval_ns = options->interval_ns;
    }
    partition->options.is_compacted = options->is_compacted;
    partition->options.segment_bytes = options->segment_bytes;
    partition->options.segment_age_ms = options->segment_age_ms;
    partition->options.retention_ms = options->retention_ms;
    partition->options.retention_bytes = options->retention_bytes;
    segment_log_configure(partition->segments, retention_limit(options->segment_bytes),
                          retention_limit(options->segment_age_ms), partition->options.use_mmap);
    shard_look_soon(partition->shard);
}

const struct partition *shard_partition_find(struct shard *shard, const char *name)
{
    return logs_named(shard, name);
}

void shard_partition_release(struct partition *partition)
{
    ASSERT(partition->is_held);
    partition->is_held = false;
    if (!partition->is_deleted) {
        return;
    }
    struct partition **link = &partition->shard->deleted_held;
    while (*link != partition) {
        ASSERT(*link);
        link = &(*link)->next;
    }
    *link = partition->next;
    logs_close(partition->shard, partition);
}
