/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles orphans: log directories that the checkpoint does not list.
 *
 * Creating a log writes its directory and metadata, then a WAL entry, and later a checkpoint entry.
 * A crash in between leaves an orphan, which is handled as follows:
 *
 *   has deleted.state       it was being restored (partition/delete.c): opened from that file
 *   has no segments         it is new, or entirely in the WAL: opened empty
 *   appears in the WAL      opened at its first entry and rebuilt by replay
 *   anything else           moved to quarantine, never removed (FLD-3)
 */
#include <stdio.h>

#include "base/assert.h"
#include "partition/cleanup/trash.h"
#include "partition/recovery/load.h"
#include "partition/recovery/recovery.h"

static bool name_is_reserved(const char *name)
{
    return strcmp(name, "wal") == 0 || strcmp(name, FOLDER_QUARANTINE_NAME) == 0;
}

/* Return whether the directory entry @name maps to this shard. */
static bool name_is_ours(const struct shard *shard, const char *name)
{
    return folder_shard_of(name, shard->folder->shards) == shard->options.index;
}

static enum pyr_err folder_has_segments(struct io *io,
                                        const char *path,
                                        bool *ret_has,
                                        struct pyr_error *reterr)
{
    struct io_entries entries;
    int error = io_list(io, path, &entries);
    if (error != 0) {
        return err_set_errno(reterr, error, "list directory '%s'", path);
    }
    bool has = false;
    for (size_t index = 0; index < entries.count; index++) {
        int64_t base = 0;
        enum segment_kind kind = SEGMENT_KIND_LOG;
        enum segment_suffix suffix = SEGMENT_SUFFIX_NONE;
        has |= segment_name_parse(entries.rows[index].name, &base, &kind, &suffix);
    }
    io_entries_free(io, &entries);
    *ret_has = has;
    return PYR_OK;
}

/* Check whether the directory @path has a valid deleted.state, as a restored log does. */
static enum pyr_err folder_has_state(struct io *io,
                                     const char *path,
                                     const struct log_id *id,
                                     bool *ret_has,
                                     struct pyr_error *reterr)
{
    struct bytes_mut body = {NULL, 0};
    struct log_state state;
    enum pyr_err err = deleted_state_get(io, path, id, &body, &state, reterr);
    io_free(io, body.data);
    bool has_none = err == PYR_ERR_NOT_FOUND || err == PYR_ERR_CORRUPT || err == PYR_ERR_FOREIGN;
    if (err != PYR_OK && !has_none) {
        return err;
    }
    *ret_has = !has_none;
    return PYR_OK;
}

/* Inspect an orphan on the thread pool and return whether to open it. Only an empty log is opened
 * here, because opening truncates segments and the directory might be a user's backup copy. */
static bool stranger_look(struct opening *opening)
{
    struct shard_stranger *stranger = opening->ctx;
    ASSERT(!stranger->is_known);

    struct io *io = opening->shard->io;
    struct pyr_error *error = &opening->error;
    char path[PATH_BYTES_MAX];
    folder_path(opening->shard->folder, stranger->name, path);
    struct segment_metadata metadata;
    enum pyr_err err = segment_log_identify(io, path, &metadata, error);
    if (err == PYR_ERR_NOT_FOUND || err == PYR_ERR_CORRUPT || err == PYR_ERR_FOREIGN) {
        stranger->is_nothing = true;
        return false;
    }
    if (err == PYR_OK) {
        stranger->id = metadata.log;
        err = folder_has_state(io, path, &metadata.log, &stranger->has_state, error);
    }
    if (err == PYR_OK) {
        err = folder_has_segments(io, path, &stranger->has_segments, error);
    }
    opening->err = err;
    opening->state = (struct log_state){.id = stranger->id, .epoch_last = -1};
    memcpy(opening->state.name, stranger->name, sizeof opening->state.name);
    return err == PYR_OK && !stranger->has_state && !stranger->has_segments;
}

/* Quarantine or add an inspected orphan. One with deleted.state is handled afterward, and one with
 * segments during WAL replay. */
static enum pyr_err stranger_take(struct openings *openings,
                                  struct opening *opening,
                                  struct pyr_error *reterr)
{
    struct shard_stranger *stranger = opening->ctx;
    struct shard *shard = opening->shard;
    ASSERT(!stranger->is_known);
    ASSERT(opening->err == PYR_OK);
    struct partition *partition = opening->partition;
    bool is_copy = partition && logs_find(shard, &stranger->id); /* PAR-6 */
    stranger->is_known = stranger->is_nothing || partition;
    if (stranger->is_nothing || is_copy) {
        openings->report->quarantined++;
        return folder_quarantine(shard->folder, stranger->name, reterr);
    }
    return partition ? opening_take(opening, openings->report, reterr) : PYR_OK;
}

/* Open @stranger from its deleted.state, or quarantine it if it duplicates another log. */
static enum pyr_err stranger_restore(struct shard *shard,
                                     struct shard_stranger *stranger,
                                     struct shard_report *report,
                                     struct pyr_error *reterr)
{
    ASSERT(stranger->has_state);
    ASSERT(!stranger->is_known);

    stranger->is_known = true;
    if (logs_find(shard, &stranger->id)) { /* PAR-6 */
        report->quarantined++;
        return folder_quarantine(shard->folder, stranger->name, reterr);
    }
    char path[PATH_BYTES_MAX];
    folder_path(shard->folder, stranger->name, path);
    struct bytes_mut body = {NULL, 0};
    struct log_state state;
    struct partition *partition = NULL;
    enum pyr_err err = deleted_state_get(shard->io, path, &stranger->id, &body, &state, reterr);
    if (err != PYR_OK) {
        return err;
    }
    memcpy(state.name, stranger->name, sizeof state.name);
    err = opening_add(shard, &state, report, &partition, reterr);
    io_free(shard->io, body.data);
    if (err == PYR_OK) {
        partition->has_state_file = true;
    }
    return err;
}

static bool stranger_start(struct openings *openings, const char *name)
{
    ASSERT(openings->shard->strangers.rows);
    ASSERT(strlen(name) < LOG_NAME_BYTES_MAX); /* File names are always shorter. */

    struct opening *opening = openings_next(openings);
    if (!opening) {
        return false;
    }
    struct shard_strangers *strangers = &openings->shard->strangers;
    struct shard_stranger *stranger = &strangers->rows[strangers->count++];
    *stranger = (struct shard_stranger){.is_known = false};
    (void)snprintf(stranger->name, sizeof stranger->name, "%s", name);
    opening->ctx = stranger;
    opening->look = stranger_look;
    openings_start(openings);
    return true;
}

/* Start inspecting the entries that may be orphans. */
static void strangers_start(struct openings *openings, const struct io_entries *entries)
{
    ASSERT(openings->shard->strangers.rows);

    struct shard *shard = openings->shard;
    bool goes_on = true;
    for (size_t index = 0; goes_on && index < entries->count; index++) {
        const struct io_entry *entry = &entries->rows[index];
        char name[LOG_NAME_BYTES_MAX];
        struct log_id id;
        bool is_candidate = entry->kind == IO_KIND_FOLDER && !name_is_reserved(entry->name) &&
                            !deleted_name_get(entry->name, name, &id) &&
                            name_is_ours(shard, entry->name) && !logs_named(shard, entry->name);
        if (is_candidate) {
            goes_on = stranger_start(openings, entry->name);
        }
    }
}

enum pyr_err strangers_find(struct shard *shard,
                            struct shard_report *report,
                            struct pyr_error *reterr)
{
    ASSERT(!shard->strangers.rows);

    struct io_entries entries;
    int error = io_list(shard->io, shard->folder->path, &entries);
    if (error != 0) {
        return err_set_errno(reterr, error, "list directory '%s'", shard->folder->path);
    }
    enum pyr_err err = PYR_OK;
    size_t bytes = (entries.count + 1) * sizeof *shard->strangers.rows;
    shard->strangers.rows = io_alloc(shard->io, bytes, _Alignof(struct shard_stranger));
    if (!shard->strangers.rows) {
        err = err_set(reterr, PYR_ERR_NO_MEMORY, "list directory '%s'", shard->folder->path);
    }
    struct openings openings = {.shard = shard, .report = report, .take = stranger_take};
    if (err == PYR_OK) {
        err = openings_begin(&openings, reterr);
    }
    if (err == PYR_OK) {
        strangers_start(&openings, &entries);
        err = openings_end(&openings, reterr);
    }
    for (size_t index = 0; err == PYR_OK && index < shard->strangers.count; index++) {
        struct shard_stranger *stranger = &shard->strangers.rows[index];
        if (stranger->has_state && !stranger->is_known) {
            err = stranger_restore(shard, stranger, report, reterr);
        }
    }
    io_entries_free(shard->io, &entries);
    return err;
}

enum pyr_err strangers_add(struct shard *shard,
                           struct shard_stranger *stranger,
                           struct shard_report *report,
                           struct partition **ret_partition,
                           struct pyr_error *reterr)
{
    ASSERT(!stranger->is_known);
    ASSERT(!stranger->has_state);

    struct log_state state = {.id = stranger->id, .epoch_last = -1};
    memcpy(state.name, stranger->name, sizeof state.name);
    stranger->is_known = true;
    return opening_add(shard, &state, report, ret_partition, reterr);
}

enum pyr_err strangers_settle(struct shard *shard,
                              struct shard_report *report,
                              struct pyr_error *reterr)
{
    ASSERT(shard->strangers.rows);

    for (size_t index = 0; index < shard->strangers.count; index++) {
        struct shard_stranger *stranger = &shard->strangers.rows[index];
        if (stranger->is_known) {
            continue;
        }
        ASSERT(stranger->has_segments);
        ASSERT(!stranger->has_state);
        report->quarantined++;
        enum pyr_err err = folder_quarantine(shard->folder, stranger->name, reterr); /* FLD-3 */
        if (err != PYR_OK) {
            return err;
        }
    }
    return PYR_OK;
}
