/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/offline/offline.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/grow.h"
#include "io/mirror.h"
#include "partition/cleanup/trash.h"
#include "partition/datadir/wal_dir.h"
#include "partition/recovery/recovery.h"
#include "partition/shard/inline_log.h"
#include "segment/log.h"

/* -- The table of logs -- */

struct offline_log *offline_log_find(const struct offline *offline,
                                     const char *name,
                                     const struct log_id *id)
{
    ASSERT(name != nullptr || id != nullptr);

    for (size_t index = 0; index < offline->log_count; index++) {
        struct offline_log *log = &offline->logs[index];
        bool is_it = name ? strcmp(log->name, name) == 0 : log_id_equal(&log->id, id);
        if (is_it) {
            return log;
        }
    }
    return nullptr;
}

static void log_free(struct offline_log *log)
{
    io_free(log->io, log->bases);
    io_free(log->io, log->versions.data);
    io_free(log->io, log->epochs);
    io_free(log->io, log->batches);
    io_free(log->io, log->copied_batches.data);
}

static struct offline_log *log_add(struct offline *offline, const struct offline_log *log)
{
    if (!IO_RESERVE(offline->io, &offline->logs, &offline->log_capacity, offline->log_count + 1)) {
        return nullptr;
    }
    struct offline_log *added = &offline->logs[offline->log_count++];
    *added = *log;
    added->io = offline->io;
    added->keeps_batches = offline->keeps_batches ||
                           (offline->live_name && strcmp(offline->live_name, log->name) == 0);
    added->epoch = -1;
    return added;
}

/* -- Log directories -- */

static enum pyr_err log_count_segments(struct offline *offline,
                                       struct offline_log *log,
                                       const char *path,
                                       struct pyr_error *reterr)
{
    struct io_entries entries;
    TRY(io_dir_list(offline->io, path, &entries, reterr));
    log->bases = io_alloc(offline->io, (entries.count + 1) * sizeof *log->bases, alignof(int64_t));
    if (!log->bases) {
        io_entries_free(offline->io, &entries);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing the segments");
    }
    int error = 0;
    for (size_t index = 0; index < entries.count && error != ENOMEM; index++) {
        int64_t base =
            segment_name_base(entries.rows[index].name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE);
        if (base < 0) {
            continue;
        }
        char file[PATH_BYTES_MAX];
        struct io_stat stat;
        segment_log_path(file, path, base);
        error = io_stat(offline->io, file, &stat);
        if (error == 0) {
            ASSERT(stat.bytes >= 0);
            log->bases[log->segments++] = base; /* Entries are sorted by name. */
            log->bytes += (uint64_t)stat.bytes;
        }
    }
    io_entries_free(offline->io, &entries);
    /* After any other error, the segment counts as missing. */
    return err_check_errno(reterr, error == ENOMEM ? error : 0, "list the segments in '%s'", path);
}

/* Load deleted.state, the file that saves a log's state when the log is deleted, from the log
 * directory @path. A log that was restored keeps this file until the next checkpoint. */
static enum pyr_err load_state_file(struct offline *offline,
                                    struct offline_log *log,
                                    const char *path,
                                    struct pyr_error *reterr)
{
    struct bytes_mut body = {nullptr, 0};
    struct log_state state;
    ASSERT(log->has_dir);

    enum pyr_err err = deleted_state_read(offline->io, path, &log->id, &body, &state, reterr);
    if (err != PYR_OK) {
        return err_is_shortage(err) ? err : PYR_OK;
    }
    if (log->is_deleted) {
        memcpy(log->name_deleted, state.name, sizeof log->name_deleted);
    }
    err = offline_log_init(log, &state, reterr);
    io_free(offline->io, body.data);
    return err;
}

/* Add the directory @name if it contains a log. */
static enum pyr_err add_log_dir(struct offline *offline, const char *name, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct segment_metadata metadata;
    dir_path(&offline->dir, name, path);
    enum pyr_err err = segment_log_identify(offline->io, path, &metadata, reterr);
    if (err != PYR_OK) {
        /* Skip an unidentifiable directory; `pyralog log verify` reports it. */
        return err_is_shortage(err) ? err : PYR_OK;
    }
    char name_before[LOG_NAME_BYTES_MAX];
    struct log_id id;
    struct offline_log log = {.id = metadata.log,
                              .has_dir = true,
                              .is_deleted = deleted_name_parse(name, name_before, &id)};
    if (strlen(name) >= sizeof log.name) {
        return PYR_OK;
    }
    (void)snprintf(log.name, sizeof log.name, "%s", name);
    struct offline_log *added = log_add(offline, &log);
    if (!added) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing the logs");
    }
    TRY(load_state_file(offline, added, path, reterr));
    return log_count_segments(offline, added, path, reterr);
}

static enum pyr_err scan_log_dirs(struct offline *offline, struct pyr_error *reterr)
{
    struct io_entries entries;
    TRY(io_dir_list(offline->io, offline->dir.path, &entries, reterr));
    enum pyr_err err = PYR_OK;
    for (size_t index = 0; index < entries.count && err == PYR_OK; index++) {
        const struct io_entry *entry = &entries.rows[index];
        bool is_log = entry->kind == IO_KIND_DIR && strcmp(entry->name, "wal") != 0 &&
                      strcmp(entry->name, DIR_QUARANTINE_NAME) != 0;
        if (is_log) {
            err = add_log_dir(offline, entry->name, reterr);
        }
    }
    io_entries_free(offline->io, &entries);
    char path[PATH_BYTES_MAX];
    dir_path(&offline->dir, DIR_QUARANTINE_NAME, path);
    offline->quarantined = io_dir_count(offline->io, path);
    return err;
}

/* -- Checkpoint and WAL -- */

/* Load @state, one log's entry in the checkpoint of @shard. */
static enum pyr_err load_checkpoint_row(struct offline *offline,
                                        uint32_t shard,
                                        const struct log_state *state,
                                        struct pyr_error *reterr)
{
    struct offline_log *log = offline_log_find(offline, nullptr, &state->id);
    if (log && log->is_deleted) {
        return PYR_OK; /* DEL-1 */
    }
    if (!log) {
        struct offline_log fresh = {.id = state->id};
        (void)snprintf(fresh.name, sizeof fresh.name, "%s", state->name);
        log = log_add(offline, &fresh);
    }
    if (!log) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing the logs");
    }
    if (strcmp(log->name, state->name) != 0) {
        memcpy(log->name_wanted, state->name, sizeof log->name_wanted);
    }
    log->is_misplaced = dir_shard_of(state->name, offline->dir.shards) != shard; /* RSH-3 */
    log->shard = shard;
    return offline_log_init(log, state, reterr);
}

static enum pyr_err load_checkpoint_rows(struct offline *offline,
                                         uint32_t shard,
                                         struct bytes body,
                                         struct pyr_error *reterr)
{
    uint32_t count = 0;
    size_t position = checkpoint_header_bytes();
    if (body.count == 0) {
        return PYR_OK;
    }
    TRY(checkpoint_header_decode(body, &count, reterr));
    for (uint32_t index = 0; index < count; index++) {
        struct log_state state;
        TRY(checkpoint_entry_decode(body, &position, &state, reterr));
        TRY(load_checkpoint_row(offline, shard, &state, reterr));
    }
    return PYR_OK;
}

enum pyr_err offline_wal_open(const struct offline *offline,
                              uint32_t index,
                              struct wal_inspect **ret_inspect,
                              struct pyr_error *reterr)
{
    ASSERT(index < offline->dir.shards);
    return wal_inspect_open(offline->io, offline->wals[index].dir,
                            offline->wals[index].checkpoint_dir, recovery_verify, ret_inspect,
                            reterr);
}

/* Apply the entries of the current WAL flush (one group-commit write). */
static enum pyr_err apply_flush(struct offline *offline,
                                uint32_t index,
                                const struct wal_flush_header *header,
                                struct pyr_error *reterr)
{
    struct offline_wal *wal = &offline->wals[index];
    struct wal_inspect_entry entry;
    wal->flushes++;
    wal->was_clean = (header->flags & WAL_FLUSH_CLEAN) != 0;
    while (wal_inspect_entry(wal->inspect, &entry)) {
        wal->entries++;
        struct offline_log *log = offline_log_find(offline, nullptr, &entry.entry.log);
        struct log_state state;
        if (!log && inline_entry_decode(&entry.entry, &state)) {
            TRY(load_checkpoint_row(offline, index, &state, reterr));
            log = offline_log_find(offline, nullptr, &state.id);
        }
        if (log && !log->is_deleted && !entry.is_repeat) { /* DEL-1 */
            log->shard = index;
            TRY(offline_log_apply(offline, log, header->sequence, &entry, reterr));
        }
    }
    return PYR_OK;
}

/* Set the paths of the WAL of shard @index. If its files cannot be used, look for them beside the
 * checkpoint. They then count as missing, and the checkpoint is still read. */
static void locate_wal(struct offline *offline, uint32_t index)
{
    const struct dir *dir = &offline->dir;
    struct offline_wal *wal = &offline->wals[index];

    dir_wal_path(dir, dir->wal_generation, index, wal->checkpoint_dir);
    dir_wal_files_path(dir, dir->wal_generation, index, wal->dir);
    if (dir->wal_dir_error.code != PYR_OK || io_path_is_short(offline->io, wal->dir, 0)) {
        memcpy(wal->dir, wal->checkpoint_dir, sizeof wal->dir);
    }
}

/* Read the WAL of shard @index to its end. */
static enum pyr_err read_shard_wal(struct offline *offline,
                                   uint32_t index,
                                   struct pyr_error *reterr)
{
    struct offline_wal *wal = &offline->wals[index];
    locate_wal(offline, index);
    struct pyr_error error;
    enum pyr_err err = offline_wal_open(offline, index, &wal->inspect, &error);
    /* A corrupt WAL is not an error, because the segments can be read without it. */
    if (err == PYR_ERR_CORRUPT) {
        wal->end.is_corrupt = true;
        memcpy(wal->end.reason, error.message, sizeof wal->end.reason);
        return PYR_OK;
    }
    if (err != PYR_OK) {
        return err_set(reterr, err, "%s", error.message);
    }
    wal_inspect_reject(wal->inspect, wal->missing.sequence, wal->missing.reason);
    wal_inspect_info(wal->inspect, &wal->info);
    if (wal->info.shard != index ||
        memcmp(wal->info.storage_id, offline->dir.storage_id, WAL_STORAGE_ID_BYTES) != 0) {
        return err_set(reterr, PYR_ERR_FOREIGN, "'%s' belongs to another data directory or shard",
                       wal->dir);
    }
    TRY(load_checkpoint_rows(offline, index, wal->info.checkpoint_body, reterr));
    const struct wal_flush_header *header = nullptr;
    err = wal_inspect_flush(wal->inspect, &header, reterr);
    while (err == PYR_OK && header) {
        TRY(apply_flush(offline, index, header, reterr));
        err = wal_inspect_flush(wal->inspect, &header, reterr);
    }
    if (err != PYR_OK && err != PYR_ERR_CORRUPT) {
        return err;
    }
    /* A corrupt WAL does not fail this call; the corruption is recorded in wal->end. */
    wal_inspect_end(wal->inspect, &wal->end);
    if (offline->dir.wal_dir_error.code != PYR_OK) {
        wal->end.is_corrupt = true;
        memcpy(wal->end.reason, offline->dir.wal_dir_error.message, sizeof wal->end.reason);
    }
    return PYR_OK;
}

static int compare_log_entries(const void *left, const void *right)
{
    const struct offline_log *one = left;
    const struct offline_log *two = right;
    return strcmp(one->name, two->name);
}

/* Close the WALs and forget the logs. */
static void offline_clear(struct offline *offline)
{
    for (uint32_t index = 0; index < offline->wal_count; index++) {
        wal_inspect_close(offline->wals[index].inspect);
        offline->wals[index] = (struct offline_wal){.missing = offline->wals[index].missing};
    }
    for (size_t index = 0; index < offline->log_count; index++) {
        log_free(&offline->logs[index]);
    }
    offline->log_count = 0;
    offline->quarantined = 0;
}

/* Find batches that were written directly to a segment instead of the WAL, and are missing there.
 * For each WAL, record the first write (flush) that refers to such a batch. Return whether any was
 * found. */
static bool find_missing_batches(struct offline *offline)
{
    bool is_found = false;
    for (size_t index = 0; index < offline->log_count; index++) {
        const struct offline_log *log = &offline->logs[index];
        struct offline_missing *missing = &offline->wals[log->shard].missing;
        bool is_earliest = missing->sequence == 0 || log->missing_sequence < missing->sequence;
        if (log->missing_sequence != 0 && is_earliest) {
            is_found = true;
            missing->sequence = log->missing_sequence;
            (void)snprintf(missing->reason, sizeof missing->reason,
                           "'%s/%s/%020" PRId64 ".log': the batch at offset %" PRId64
                           " is damaged, and the WAL holds only a reference to it",
                           offline->dir.path, log->name, log->missing_segment,
                           offline_record_offset(log, log->offset_end));
        }
    }
    return is_found;
}

/* Read the log directories, checkpoints and WALs. If a batch that was written directly to a segment
 * is missing, the WAL write that refers to it counts as damaged. That is known only at the end,
 * because a later entry may truncate the batch, so the WALs are then read again. */
static enum pyr_err offline_read(struct offline *offline, struct pyr_error *reterr)
{
    offline->wals = io_alloc(offline->io, offline->dir.shards * sizeof *offline->wals,
                             alignof(struct offline_wal));
    if (!offline->wals) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while opening the WALs");
    }
    offline->wal_count = offline->dir.is_new ? 0 : offline->dir.shards;
    do {
        offline_clear(offline);
        TRY(scan_log_dirs(offline, reterr));
        for (uint32_t index = 0; index < offline->wal_count; index++) {
            TRY(read_shard_wal(offline, index, reterr));
        }
    } while (find_missing_batches(offline));
    if (offline->log_count > 0) {
        qsort(offline->logs, offline->log_count, sizeof *offline->logs, compare_log_entries);
    }
    return PYR_OK;
}

static bool has_file(const struct offline *offline, const char *name)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;

    dir_path(&offline->dir, name, path);
    return io_stat(offline->io, path, &stat) == 0;
}

static enum pyr_err lock_and_read(struct offline *offline,
                                  const char *path,
                                  struct pyr_error *reterr)
{
    if (!offline->io) {
        TRY(io_create(&(struct io_options){.backend = IO_BACKEND_AUTO}, &offline->io, reterr));
        offline->owns_io = true;
    }
    int error =
        io_loop_create(offline->io, &(struct io_loop_options){.ops_max = 16}, &offline->loop);
    TRY(err_check_errno(reterr, error, "create an event loop"));
    const struct dir_options options = {.path = path,
                                        .must_exist = true,
                                        .is_read_only = true,
                                        .is_unlocked = offline->live_name != nullptr,
                                        .shards = 1};
    TRY(dir_open(offline->loop, &options, &offline->dir, reterr));
    /* The WAL's state is unknown, so nothing may report it as damaged or leave out its records. */
    TRY_WRAP(wal_dir_check_examined(&offline->dir, reterr), reterr,
             "cannot read the WAL of '%.120s'", path);
    offline->dir.is_node =
        has_file(offline, DIR_NODE_NAME) || has_file(offline, DIR_NODE_NAME IO_MIRROR_SUFFIX);
    return offline_read(offline, reterr);
}

/* Open the data directory at @path into @offline, whose option fields the caller must have set. On
 * failure, close @offline. */
static enum pyr_err open_directory(struct offline *offline,
                                   const char *path,
                                   struct pyr_error *reterr)
{
    enum pyr_err err = lock_and_read(offline, path, reterr);
    if (err != PYR_OK) {
        offline_close(offline);
    }
    return err;
}

enum pyr_err offline_open_in(struct io *io,
                             const char *path,
                             struct offline *ret_offline,
                             struct pyr_error *reterr)
{
    *ret_offline = (struct offline){.io = io};
    return open_directory(ret_offline, path, reterr);
}

enum pyr_err offline_open(const char *path, struct offline *ret_offline, struct pyr_error *reterr)
{
    return offline_open_in(nullptr, path, ret_offline, reterr);
}

enum pyr_err offline_open_batches(struct io *io,
                                  const char *path,
                                  struct offline *ret_offline,
                                  struct pyr_error *reterr)
{
    *ret_offline = (struct offline){.io = io, .keeps_batches = true};
    return open_directory(ret_offline, path, reterr);
}

enum pyr_err offline_open_live(struct io *io,
                               const char *path,
                               const char *name,
                               struct offline *ret_offline,
                               struct pyr_error *reterr)
{
    *ret_offline = (struct offline){.io = io, .live_name = name};
    return open_directory(ret_offline, path, reterr);
}

void offline_close(struct offline *offline)
{
    offline_clear(offline);
    if (offline->wals) {
        io_free(offline->io, offline->wals);
    }
    if (offline->logs) {
        io_free(offline->io, offline->logs);
    }
    if (offline->dir.io) {
        dir_close(&offline->dir);
    }
    io_loop_destroy(offline->loop);
    if (offline->owns_io) {
        io_destroy(offline->io);
    }
    *offline = (struct offline){.io = nullptr};
}

enum pyr_err offline_log_verify(const struct offline *offline,
                                const struct offline_log *log,
                                struct segment_verify_result *ret_result,
                                struct pyr_error *reterr)
{
    bool knows_start = log->has_row || log->offset_start > 0;
    const struct recovery_point expected = {.offset_start = knows_start ? log->offset_start : -1,
                                            .offset_end = log->offset_segments,
                                            .has_end_digest = true,
                                            .digest = log->digest,
                                            .versions = {log->versions.data, log->versions.count}};
    char dir[PATH_BYTES_MAX];
    dir_path(&offline->dir, log->name, dir);
    return segment_verify_dir(offline->io, dir, &expected, ret_result, reterr);
}
