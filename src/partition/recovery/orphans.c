/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles orphans: log directories that the checkpoint does not list.
 *
 * Creating a log writes its directory and metadata, then a WAL entry, and later a checkpoint entry.
 * A crash in between leaves an orphan, which is handled as follows:
 *
 *   has no file yet         the crash came before its metadata was in place: removed
 *   has deleted.state       it was being restored (partition/delete.c): opened from that file
 *   has no segments         it is new, or entirely in the WAL: opened empty
 *   appears in the WAL      opened at its first entry and rebuilt by replay
 *   may be in a WAL hole    opened, and rebuilt from its segments (holes.h)
 *   anything else           moved to quarantine, never removed (FLD-3)
 */
#include <stdio.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "partition/cleanup/trash.h"
#include "partition/recovery/load.h"
#include "partition/recovery/recovery.h"

static bool name_is_reserved(const char *name)
{
    return strcmp(name, "wal") == 0 || strcmp(name, DIR_QUARANTINE_NAME) == 0;
}

static bool is_missing_or_invalid(enum pyr_err err)
{
    return err == PYR_ERR_NOT_FOUND || err == PYR_ERR_CORRUPT || err == PYR_ERR_FOREIGN;
}

enum pyr_err dir_has_segments(struct io *io,
                              const char *path,
                              bool *ret_has,
                              struct pyr_error *reterr)
{
    struct io_entries entries;
    TRY(io_dir_list(io, path, &entries, reterr));
    bool has = false;
    for (size_t index = 0; index < entries.count; index++) {
        int64_t base = 0;
        enum segment_kind kind = SEGMENT_KIND_LOG;
        enum segment_suffix suffix = SEGMENT_SUFFIX_NONE;
        if (segment_name_parse(entries.rows[index].name, &base, &kind, &suffix)) {
            has = true;
        }
    }
    io_entries_free(io, &entries);
    *ret_has = has;
    return PYR_OK;
}

/* Check whether the log directory @path has a valid deleted.state file, in which a deleted log's
 * state is saved so that the log can be restored. */
static enum pyr_err dir_has_state(struct io *io,
                                  const char *path,
                                  const struct log_id *id,
                                  bool *ret_has,
                                  struct pyr_error *reterr)
{
    struct bytes_mut body = {nullptr, 0};
    struct log_state state;
    enum pyr_err err = deleted_state_read(io, path, id, &body, &state, reterr);
    io_free(io, body.data);
    *ret_has = err == PYR_OK;
    return is_missing_or_invalid(err) ? PYR_OK : err;
}

/* Remove the directory @path of the log @name if it has nothing but an unfinished metadata file. */
static enum pyr_err remove_if_unfinished(struct io *io,
                                         const char *name,
                                         const char *path,
                                         bool *ret_is_removed,
                                         struct pyr_error *reterr)
{
    static const char unfinished[] = SEGMENT_METADATA_FILE_NAME SEGMENT_NEW_SUFFIX;
    struct io_entries entries;

    TRY(io_dir_list(io, path, &entries, reterr));
    bool is_empty = entries.count == 0;
    bool has_only_unfinished = entries.count == 1 && strcmp(entries.rows[0].name, unfinished) == 0;
    io_entries_free(io, &entries);
    if (!dir_is_log_name(name) || (!is_empty && !has_only_unfinished)) {
        return PYR_OK; /* FLD-3 */
    }
    if (has_only_unfinished) {
        char file[PATH_BYTES_MAX];
        segment_path_join(file, path, unfinished);
        TRY(err_check_errno(reterr, io_remove(io, file), "cannot remove '%s'", file));
    }
    TRY(err_check_errno(reterr, io_remove(io, path), "cannot remove '%s'", path));
    *ret_is_removed = true;
    return PYR_OK;
}

/* Inspect a log directory that the checkpoint does not list, and return whether to open it now.
 * Runs on the thread pool. Returns true only for an empty log: opening a log can truncate its
 * segments, which must not happen if the directory is a user's backup copy. */
static bool orphan_inspect(struct log_load *load)
{
    struct shard_orphan *orphan = load->ctx;
    ASSERT(!orphan->is_known);

    struct io *io = load->shard->io;
    struct pyr_error *error = &load->error;
    char path[PATH_BYTES_MAX];
    dir_path(load->shard->dir, orphan->name, path);
    struct segment_metadata metadata;
    enum pyr_err err = segment_log_identify(io, path, &metadata, error);
    if (is_missing_or_invalid(err)) {
        bool is_removed = false;
        load->err = remove_if_unfinished(io, orphan->name, path, &is_removed, error);
        orphan->is_known = is_removed;
        orphan->is_invalid = !is_removed;
        return false;
    }
    if (err == PYR_OK) {
        orphan->id = metadata.log;
        err = dir_has_state(io, path, &metadata.log, &orphan->has_state, error);
    }
    if (err == PYR_OK) {
        err = dir_has_segments(io, path, &orphan->has_segments, error);
    }
    load->err = err;
    load->state = (struct log_state){.id = orphan->id, .epoch_last = -1};
    memcpy(load->state.name, orphan->name, sizeof load->state.name);
    return err == PYR_OK && !orphan->has_state && !orphan->has_segments;
}

/* Handle a log directory that the checkpoint does not list, after orphan_inspect(). Quarantine it
 * if it is invalid or has another log's id, and add it to the shard if it is empty. Later steps of
 * recovery handle all other cases. */
static enum pyr_err orphan_on_loaded(struct log_load *load,
                                     struct shard_report *report,
                                     struct pyr_error *reterr)
{
    struct shard_orphan *orphan = load->ctx;
    struct shard *shard = load->shard;
    if (orphan->is_known) {
        return PYR_OK; /* The directory was removed. */
    }
    struct partition *partition = load->partition;
    bool is_copy = partition && logs_find(shard, &orphan->id); /* PAR-6 */
    orphan->is_known = orphan->is_invalid || partition;
    if (orphan->is_invalid || is_copy) {
        report->quarantined++;
        return dir_quarantine(shard->dir, orphan->name, reterr);
    }
    if (partition) {
        TRY(log_load_add_to_shard(load, report, reterr));
    }
    return PYR_OK;
}

/* Open @orphan, a log that was being restored after a deletion, from the state saved in its
 * deleted.state file. If another log has the same id, move @orphan to the quarantine directory
 * instead. */
static enum pyr_err orphan_restore(struct shard *shard,
                                   struct shard_orphan *orphan,
                                   struct shard_report *report,
                                   struct pyr_error *reterr)
{
    ASSERT(!orphan->is_known);

    orphan->is_known = true;
    if (logs_find(shard, &orphan->id)) { /* PAR-6 */
        report->quarantined++;
        return dir_quarantine(shard->dir, orphan->name, reterr);
    }
    char path[PATH_BYTES_MAX];
    dir_path(shard->dir, orphan->name, path);
    struct bytes_mut body = {nullptr, 0};
    struct log_state state;
    struct partition *partition = nullptr;
    TRY(deleted_state_read(shard->io, path, &orphan->id, &body, &state, reterr));
    memcpy(state.name, orphan->name, sizeof state.name);
    enum pyr_err err = log_load_now(shard, &state, report, &partition, reterr);
    io_free(shard->io, body.data);
    if (err == PYR_OK) {
        partition->checkpoint.has_state_file = true;
    }
    return err;
}

static bool orphan_start(struct log_loader *loader, const char *name)
{
    ASSERT(loader->shard->orphans.rows);
    ASSERT(strlen(name) < LOG_NAME_BYTES_MAX); /* A directory entry's name always fits. */

    struct log_load *load = log_loader_next(loader);
    if (!load) {
        return false;
    }
    struct shard_orphans *orphans = &loader->shard->orphans;
    struct shard_orphan *orphan = &orphans->rows[orphans->count++];
    *orphan = (struct shard_orphan){.is_known = false};
    (void)snprintf(orphan->name, sizeof orphan->name, "%s", name);
    load->ctx = orphan;
    load->prepare = orphan_inspect;
    log_loader_submit(loader);
    return true;
}

/* Inspect those @entries that may be log directories missing from the checkpoint. */
static enum pyr_err orphans_inspect(struct shard *shard,
                                    const struct io_entries *entries,
                                    struct shard_report *report,
                                    struct pyr_error *reterr)
{
    size_t bytes = (entries->count + 1) * sizeof *shard->orphans.rows;
    shard->orphans.rows = io_alloc(shard->io, bytes, alignof(struct shard_orphan));
    if (!shard->orphans.rows) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing '%s'", shard->dir->path);
    }
    struct log_loader loader = {.shard = shard, .report = report, .on_loaded = orphan_on_loaded};
    TRY(log_loader_init(&loader, reterr));
    for (size_t index = 0; index < entries->count; index++) {
        const struct io_entry *entry = &entries->rows[index];
        char name[LOG_NAME_BYTES_MAX];
        struct log_id id;
        bool is_candidate = entry->kind == IO_KIND_DIR && !name_is_reserved(entry->name) &&
                            !deleted_name_parse(entry->name, name, &id) &&
                            dir_shard_of(entry->name, shard->dir->shards) == shard->options.index &&
                            !logs_find_by_name(shard, entry->name);
        if (is_candidate && !orphan_start(&loader, entry->name)) {
            break;
        }
    }
    return log_loader_finish(&loader, reterr);
}

enum pyr_err orphans_find(struct shard *shard,
                          struct shard_report *report,
                          struct pyr_error *reterr)
{
    ASSERT(!shard->orphans.rows);

    struct io_entries entries;
    TRY(io_dir_list(shard->io, shard->dir->path, &entries, reterr));
    enum pyr_err err = orphans_inspect(shard, &entries, report, reterr);
    io_entries_free(shard->io, &entries);
    TRY(err);
    for (size_t index = 0; index < shard->orphans.count; index++) {
        struct shard_orphan *orphan = &shard->orphans.rows[index];
        if (orphan->has_state) {
            TRY(orphan_restore(shard, orphan, report, reterr));
        }
    }
    return PYR_OK;
}

enum pyr_err orphans_add(struct shard *shard,
                         struct shard_orphan *orphan,
                         struct shard_report *report,
                         struct partition **ret_partition,
                         struct pyr_error *reterr)
{
    ASSERT(!orphan->is_known);
    ASSERT(!orphan->has_state);

    struct log_state state = {.id = orphan->id, .epoch_last = -1};
    memcpy(state.name, orphan->name, sizeof state.name);
    orphan->is_known = true;
    return log_load_now(shard, &state, report, ret_partition, reterr);
}

enum pyr_err orphans_add_rest(struct shard *shard,
                              struct shard_report *report,
                              struct pyr_error *reterr)
{
    for (size_t index = 0; index < shard->orphans.count; index++) {
        struct shard_orphan *orphan = &shard->orphans.rows[index];
        if (!orphan->is_known && !logs_find(shard, &orphan->id) &&
            !deleted_has(shard, &orphan->id)) {
            TRY(orphans_add(shard, orphan, report, nullptr, reterr));
        }
    }
    return PYR_OK;
}

enum pyr_err orphans_quarantine_rest(struct shard *shard,
                                     struct shard_report *report,
                                     struct pyr_error *reterr)
{
    ASSERT(shard->orphans.rows);

    for (size_t index = 0; index < shard->orphans.count; index++) {
        struct shard_orphan *orphan = &shard->orphans.rows[index];
        if (orphan->is_known) {
            continue;
        }
        ASSERT(orphan->has_segments);
        ASSERT(!orphan->has_state);
        report->quarantined++;
        TRY(dir_quarantine(shard->dir, orphan->name, reterr)); /* FLD-3 */
    }
    return PYR_OK;
}
