/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A deleted log is kept for a grace period on the expiry clock. The time of its deletion is saved
 * in the progress file (progress_file.h).
 */
#include "partition/cleanup/trash.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "config/config_limits.h"
#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "partition/shard/internal.h"
#include "segment/state_file.h"
#include "segment/writer.h"

#define DELETED_SUFFIX "-deleted"

enum {
    ID_DIGITS = 2 * LOG_ID_BYTES,
    SUFFIX_BYTES = sizeof DELETED_SUFFIX - 1,
    /* Length of what follows the log name in a deleted log's directory name. */
    TAIL_BYTES = 1 + ID_DIGITS + SUFFIX_BYTES,
    TRASH_CRC_BYTES = 4,
    /* The length to which a log's name is cut if the directory name of the deleted log would be too
     * long otherwise. */
    SHORT_NAME_BYTES = 200,
    KEY_DIGITS = 8,
};

/* Max size of deleted.state, the file from which a deleted log can be restored. It must fit the
 * largest leader epoch table, the log's last disk block, and a replica's uncommitted batches. */
#define STATE_FILE_BYTES_MAX ((int64_t)(4 * MIB + UNCOMMITTED_BYTES_MAX + BATCH_BYTES_MAX))

/* -- Names -- */

void deleted_name_format(const char *name, const struct log_id *id, char *ret_name)
{
    static_assert(SHORT_NAME_BYTES + 1 + KEY_DIGITS + TAIL_BYTES < DELETED_NAME_BYTES_MAX,
                  "a shortened directory name fits");
    ASSERT(name[0] != '\0');

    char digits[ID_DIGITS + 1];
    dir_id_format(id->value, digits);
    if (strlen(name) + TAIL_BYTES < DELETED_NAME_BYTES_MAX) {
        (void)snprintf(ret_name, DELETED_NAME_BYTES_MAX, "%s.%s" DELETED_SUFFIX, name, digits);
        return;
    }
    (void)snprintf(ret_name, DELETED_NAME_BYTES_MAX, "%.*s~%08" PRIx32 ".%s" DELETED_SUFFIX,
                   SHORT_NAME_BYTES, name, dir_shard_key(name), digits);
}

/* Return the hash of the log name @name, which selects the log's shard. Deleting a log renames its
 * directory and may truncate a long name; the original hash is then stored after a '~'. */
static uint32_t key_of(const char *name)
{
    const char *cut = strchr(name, '~');
    return cut ? (uint32_t)strtoul(cut + 1, nullptr, 16) : dir_shard_key(name);
}

bool deleted_id_parse(const char *text, struct log_id *ret_id)
{
    static_assert(LOG_ID_BYTES == DIR_STORAGE_ID_BYTES, "both ids have the same digits");
    return dir_id_parse(text, ret_id->value);
}

bool deleted_name_parse(const char *entry, char *ret_name, struct log_id *ret_id)
{
    size_t bytes = strlen(entry);
    if (bytes <= TAIL_BYTES || bytes - TAIL_BYTES >= LOG_NAME_BYTES_MAX ||
        strcmp(entry + bytes - SUFFIX_BYTES, DELETED_SUFFIX) != 0) {
        return false;
    }
    const char *dot = entry + bytes - TAIL_BYTES;
    char digits[ID_DIGITS + 1] = {0};
    struct log_id id;
    memcpy(digits, dot + 1, ID_DIGITS);
    if (*dot != '.' || !deleted_id_parse(digits, &id)) {
        return false;
    }
    memcpy(ret_name, entry, bytes - TAIL_BYTES);
    ret_name[bytes - TAIL_BYTES] = '\0';
    *ret_id = id;
    return true;
}

/* -- deleted.state -- */

struct bytes_mut deleted_state_encode(const struct partition *partition)
{
    ASSERT(partition->checkpoint.target == partition->offset_end);

    struct io *io = partition->shard->io;
    struct log_state state;
    checkpoint_entry_fill(partition, &state);
    size_t bytes = checkpoint_header_bytes() + checkpoint_entry_bytes(&state);
    uint8_t *data = io_alloc(io, bytes + TRASH_CRC_BYTES, 1);
    if (!data) {
        return (struct bytes_mut){0};
    }
    checkpoint_header_encode(data, 1);
    size_t used = checkpoint_header_bytes() +
                  checkpoint_entry_write(partition, &state, data + checkpoint_header_bytes());
    ASSERT(used == bytes);
    put_le32(data + bytes, checksum_crc32c(0, (struct bytes){data, bytes}));
    return (struct bytes_mut){data, bytes + TRASH_CRC_BYTES};
}

static enum pyr_err state_decode(struct bytes body,
                                 const struct log_id *id,
                                 struct log_state *ret_state)
{
    ASSERT(body.count > TRASH_CRC_BYTES); /* state_file_read() has verified the checksum. */

    const struct bytes rows = {body.data, body.count - TRASH_CRC_BYTES};
    uint32_t count = 0;
    size_t position = checkpoint_header_bytes();
    TRY(checkpoint_header_decode(rows, &count, nullptr));
    if (count != 1) {
        return PYR_ERR_CORRUPT;
    }
    TRY(checkpoint_entry_decode(rows, &position, ret_state, nullptr));
    return log_id_equal(&ret_state->id, id) ? PYR_OK : PYR_ERR_FOREIGN;
}

enum pyr_err deleted_state_read(struct io *io,
                                const char *path,
                                const struct log_id *id,
                                struct bytes_mut *ret_body,
                                struct log_state *ret_state,
                                struct pyr_error *reterr)
{
    struct bytes_mut body = {nullptr, 0};
    TRY(state_file_read(io, path, DELETED_STATE_FILE_NAME, STATE_FILE_BYTES_MAX, &body, reterr));
    enum pyr_err err = state_decode((struct bytes){body.data, body.count}, id, ret_state);
    if (err != PYR_OK) {
        io_free(io, body.data);
        return err_set(reterr, err, "'%s/" DELETED_STATE_FILE_NAME "': %s", path, err_text(err));
    }
    *ret_body = body;
    return PYR_OK;
}

/* -- The list -- */

struct deleted *deleted_add(struct shard *shard, const char *name, const struct log_id *id)
{
    ASSERT(strlen(name) < LOG_NAME_BYTES_MAX);

    struct deleted *deleted = io_alloc(shard->io, sizeof *deleted, alignof(struct deleted));
    if (!deleted) {
        return nullptr;
    }
    deleted->id = *id;
    (void)snprintf(deleted->name, sizeof deleted->name, "%s", name);
    deleted->since_ms = expiry_clock_now_ms(shard->io);
    shard->progress_file.is_stale = true;
    deleted->checkpoint = shard->checkpoint.count + 1;
    /* All WAL entries of the deleted log precede this position. */
    deleted->position = shard->position_end;
    deleted->next = shard->deleted;
    shard->deleted = deleted;
    shard->deleted_count++;
    shard->deleted_soonest = nullptr;
    return deleted;
}

void deleted_remove(struct shard *shard, struct deleted *deleted)
{
    ASSERT(shard->deleted_count > 0);
    ASSERT(!deleted->is_removing);

    struct deleted **link = &shard->deleted;
    while (*link != deleted) {
        ASSERT(*link);
        link = &(*link)->next;
    }
    *link = deleted->next;
    shard->deleted_count--;
    shard->deleted_soonest = nullptr;
    io_free(shard->io, deleted);
}

void deleted_restart_grace(struct shard *shard)
{
    for (struct deleted *at = shard->deleted; at; at = at->next) {
        at->since_ms = expiry_clock_now_ms(shard->io);
    }
}

bool deleted_set_time(struct shard *shard, const struct log_id *id, int64_t since_ms)
{
    bool is_deleted = false;
    for (struct deleted *at = shard->deleted; at; at = at->next) {
        if (log_id_equal(&at->id, id)) {
            at->since_ms = since_ms;
            shard->deleted_soonest = nullptr;
            is_deleted = true;
        }
    }
    return is_deleted;
}

void deleted_set_restoring(struct shard *shard, struct deleted *deleted, bool is_restoring)
{
    deleted->is_restoring = is_restoring;
    shard->deleted_soonest = nullptr;
}

void deleted_set_expired(struct shard *shard, struct deleted *deleted)
{
    deleted->is_expired = true;
    shard->deleted_soonest = nullptr;
}

/* Return the earliest time (by io/expiry_clock.h) at which the files of @deleted may be removed. */
static int64_t deleted_due_ms(const struct shard *shard, const struct deleted *deleted)
{
    if (deleted->is_expired) {
        return deleted->retry_ms;
    }
    int64_t grace_ms = (int64_t)(shard->options.delete_grace_ns / NS_PER_MS);
    return MAX(deleted->since_ms + grace_ms, deleted->retry_ms);
}

void deleted_free(struct shard *shard)
{
    io_timer_stop(shard->loop, &shard->deleted_timer);
    while (shard->deleted) {
        deleted_remove(shard, shard->deleted);
    }
}

bool deleted_has(const struct shard *shard, const struct log_id *id)
{
    for (const struct deleted *at = shard->deleted; at; at = at->next) {
        if (log_id_equal(&at->id, id)) {
            return true;
        }
    }
    return false;
}

/* A deleted log's directory name may hold only a shortened log name. Replace that @name with the
 * full name from the file deleted.state. If the file is missing or does not match, @name is
 * unchanged and the log cannot be restored. A read error that may be transient fails the
 * startup. */
static enum pyr_err name_complete(struct shard *shard,
                                  const char *entry,
                                  const char *path,
                                  const struct log_id *id,
                                  char *name,
                                  struct pyr_error *reterr)
{
    struct bytes_mut body = {nullptr, 0};
    struct log_state state = {0};
    char again[DELETED_NAME_BYTES_MAX];
    enum pyr_err err = deleted_state_read(shard->io, path, id, &body, &state, reterr);
    if (err == PYR_OK) {
        deleted_name_format(state.name, id, again);
        if (strcmp(again, entry) == 0) {
            memcpy(name, state.name, sizeof state.name);
        }
    }
    io_free(shard->io, body.data);
    return err_is_shortage(err) || err == PYR_ERR_IO ? err : PYR_OK;
}

/* Remove the file or empty directory @name in @path, if it exists. */
static enum pyr_err remove_entry(struct io *io,
                                 const char *path,
                                 const char *name,
                                 struct pyr_error *reterr)
{
    char file[PATH_BYTES_MAX];
    segment_path_join(file, path, name);
    int error = io_remove(io, file);
    return err_check_errno(reterr, error == ENOENT ? 0 : error, "cannot remove '%s'", path);
}

/* Rebuild the damaged file partition.metadata in the deleted log's directory @path from the file
 * deleted.state there, provided that it belongs to the replicated log @id. Fails only in a
 * shortage. */
static enum pyr_err deleted_repair_metadata(struct io *io,
                                            const char *path,
                                            const struct log_id *id,
                                            struct pyr_error *reterr)
{
    struct bytes_mut body = {nullptr, 0};
    struct log_state state = {0};

    enum pyr_err err = deleted_state_read(io, path, id, &body, &state, reterr);
    io_free(io, body.data);
    if (err != PYR_OK || !state.has_assignment_epoch) {
        return err_is_shortage(err) ? err : PYR_OK;
    }
    err = segment_log_identify(io, path, &(struct segment_metadata){0}, reterr);
    if (err_is_shortage(err)) {
        return err;
    }
    if (err == PYR_ERR_IO) {
        IGNORE_ERROR(remove_entry(io, path, SEGMENT_METADATA_FILE_NAME, nullptr),
                     "the repair below reports a file that stays");
    }
    const struct segment_metadata metadata = {*id, *id, state.assignment_epoch};
    return segment_log_repair_metadata(io, path, &metadata, &(bool){false}, reterr);
}

/* Register the directory @entry as belonging to the deleted log @name. The directory must be empty,
 * or its metadata file must contain the log id @id. If neither holds, move the directory to
 * quarantine/ instead. */
static enum pyr_err deleted_register(struct shard *shard,
                                     const char *entry,
                                     char *name,
                                     const struct log_id *id,
                                     struct shard_report *report,
                                     struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct segment_metadata metadata = {0};
    struct io_entries entries;
    dir_path(shard->dir, entry, path);
    enum pyr_err err = segment_log_identify(shard->io, path, &metadata, reterr);
    if (!err_is_shortage(err) && (err != PYR_OK || !log_id_equal(&metadata.log, id))) {
        TRY(deleted_repair_metadata(shard->io, path, id, reterr));
        err = segment_log_identify(shard->io, path, &metadata, reterr);
    }
    bool is_match = err == PYR_OK && log_id_equal(&metadata.log, id);
    if (err == PYR_ERR_NOT_FOUND) {
        TRY(io_dir_list(shard->io, path, &entries, reterr));
        is_match = entries.count == 0;
        io_entries_free(shard->io, &entries);
    }
    if (is_match && strchr(name, '~')) {
        TRY(name_complete(shard, entry, path, id, name, reterr));
    }
    if (is_match) {
        struct deleted *deleted = deleted_add(shard, name, id);
        if (!deleted) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory listing the deleted logs");
        }
        deleted->assignment_epoch = metadata.assignment_epoch;
        return PYR_OK;
    }
    bool is_unrecognized = err == PYR_OK || err == PYR_ERR_NOT_FOUND || err == PYR_ERR_CORRUPT ||
                           err == PYR_ERR_FOREIGN;
    if (!is_unrecognized) {
        return err;
    }
    report->quarantined++;
    return dir_quarantine(shard->dir, entry, reterr); /* FLD-3 */
}

enum pyr_err deleted_find(struct shard *shard,
                          struct shard_report *report,
                          struct pyr_error *reterr)
{
    ASSERT(!shard->deleted);

    struct io_entries entries;
    TRY(io_dir_list(shard->io, shard->dir->path, &entries, reterr));
    enum pyr_err err = PYR_OK;
    for (size_t index = 0; err == PYR_OK && index < entries.count; index++) {
        const struct io_entry *entry = &entries.rows[index];
        char name[LOG_NAME_BYTES_MAX];
        struct log_id id;
        bool is_ours = entry->kind == IO_KIND_DIR && deleted_name_parse(entry->name, name, &id) &&
                       key_of(name) % shard->dir->shards == shard->options.index;
        if (is_ours) {
            err = deleted_register(shard, entry->name, name, &id, report, reterr);
        }
    }
    io_entries_free(shard->io, &entries);
    return err;
}

/* -- Removal -- */

/* Remove the regular files in @path. */
static int remove_files(struct io *io, const char *path)
{
    struct io_entries entries;
    TRY_ERRNO(io_list(io, path, &entries));
    int error = 0;
    for (size_t index = 0; index < entries.count && error == 0; index++) {
        const struct io_entry *entry = &entries.rows[index];
        char file[PATH_BYTES_MAX];
        if (entry->kind != IO_KIND_FILE) {
            continue;
        }
        error = segment_path_try_join(file, path, entry->name) ? io_remove(io, file) : ENAMETOOLONG;
    }
    io_entries_free(io, &entries);
    return error;
}

/* Begin to remove a deleted log's directory: remove deleted.state, so that the log can no longer be
 * restored, then remove the quarantine subdirectory, and list the remaining files. */
static enum pyr_err clear_begin(struct deleted_clear *clear, struct pyr_error *reterr)
{
    char inner[PATH_BYTES_MAX];

    TRY(state_file_remove(clear->io, clear->path, DELETED_STATE_FILE_NAME, reterr));
    TRY(io_dir_sync(clear->io, clear->path, reterr));
    segment_path_join(inner, clear->path, SEGMENT_QUARANTINE_NAME);
    int error = remove_files(clear->io, inner);
    TRY(err_check_errno(reterr, error == ENOENT ? 0 : error, "cannot empty '%s'", inner));
    TRY(remove_entry(clear->io, clear->path, SEGMENT_QUARANTINE_NAME, reterr));
    return io_dir_list(clear->io, clear->path, &clear->entries, reterr);
}

/* Remove about @step_bytes of the files in clear->entries, but keep partition.metadata. A large
 * file is shrunk over several calls. Return 0 or an errno value. */
static int clear_files(struct deleted_clear *clear, int64_t step_bytes)
{
    if (clear->shrinking) {
        io_shrink(clear->io, &clear->shrinking, step_bytes);
        return 0;
    }
    for (int64_t left = step_bytes; left > 0 && clear->entry_next < clear->entries.count;) {
        const struct io_entry *entry = &clear->entries.rows[clear->entry_next++];
        char path[PATH_BYTES_MAX];
        struct io_stat stat;
        if (entry->kind != IO_KIND_FILE || strcmp(entry->name, SEGMENT_METADATA_FILE_NAME) == 0) {
            continue;
        }
        if (!segment_path_try_join(path, clear->path, entry->name)) {
            return ENAMETOOLONG;
        }
        if (io_stat(clear->io, path, &stat) == 0) {
            left -= stat.bytes;
        }
        clear->shrinking = left < 0 ? io_open_to_shrink(clear->io, path, step_bytes) : nullptr;
        TRY_ERRNO(io_remove(clear->io, path));
    }
    return 0;
}

static bool clear_has_files(const struct deleted_clear *clear)
{
    return clear->shrinking || clear->entry_next < clear->entries.count;
}

/* Return whether the directory no longer exists. An earlier attempt may have failed only in its
 * last sync, or an operator may have removed it. */
static bool clear_is_gone(const struct deleted_clear *clear)
{
    return io_stat(clear->io, clear->path, &(struct io_stat){0}) == ENOENT;
}

/* Remove about @step_bytes more of a deleted log's directory. The files go in an order that is safe
 * if a crash interrupts the removal. */
static enum pyr_err clear_step(struct deleted_clear *clear,
                               int64_t step_bytes,
                               struct pyr_error *reterr)
{
    const char *path = clear->path;

    if (!clear->is_listed) {
        if (clear_is_gone(clear)) {
            return io_dir_sync(clear->io, clear->parent->path, reterr);
        }
        TRY(clear_begin(clear, reterr));
        clear->is_listed = true;
    }
    TRY(err_check_errno(reterr, clear_files(clear, step_bytes), "cannot remove '%s'", path));
    if (clear_has_files(clear)) {
        return PYR_OK;
    }
    TRY(io_dir_sync(clear->io, path, reterr));
    TRY(remove_entry(clear->io, path, SEGMENT_METADATA_FILE_NAME, reterr));
    TRY(err_check_errno(reterr, io_remove(clear->io, path), "cannot remove '%s'", path));
    return io_dir_sync(clear->io, clear->parent->path, reterr);
}

static void trash_remove_run(struct work *work)
{
    struct deleted_clear *clear = &work->as.clear;
    clear->error.code = clear_step(clear, work->removal_bytes, &clear->error);
    if (clear->error.code == PYR_OK && clear_has_files(clear)) {
        work->step = SEGMENT_STEP_BLOCK;
        return;
    }
    io_close(clear->io, clear->shrinking);
    io_entries_free(clear->io, &clear->entries);
}

/* Move a deleted log to quarantine/, unless it is known to be empty. */
static void trash_quarantine_run(struct work *work)
{
    struct deleted_clear *clear = &work->as.clear;
    const struct deleted *deleted = clear->deleted;
    struct bytes_mut body = {nullptr, 0};
    struct log_state state = {0};
    char name[DELETED_NAME_BYTES_MAX];

    enum pyr_err err =
        deleted_state_read(clear->io, clear->path, &deleted->id, &body, &state, nullptr);
    io_free(clear->io, body.data);
    if (clear->is_listed || clear_is_gone(clear) || (err == PYR_OK && state.offset_end == 0)) {
        trash_remove_run(work);
        return;
    }
    deleted_name_format(deleted->name, &deleted->id, name);
    clear->error.code = dir_quarantine(clear->parent, name, &clear->error);
}

static void trash_remove_apply(struct shard *shard, struct work *work)
{
    struct deleted *deleted = work->as.clear.deleted;
    ASSERT(deleted->is_removing);

    deleted->is_removing = false;
    if (work->as.clear.error.code == PYR_OK) {
        shard_report_job(shard, nullptr, "removing deleted logs", nullptr);
        deleted_remove(shard, deleted);
        shard->progress++;
        return;
    }
    shard_report_job(shard, nullptr, "removing deleted logs", work->as.clear.error.message);
    /* Retry the removal later; the next startup also retries it. */
    deleted->retry_ms = expiry_clock_now_ms(shard->io) + (int64_t)(TRASH_RETRY_NS / NS_PER_MS);
    shard->deleted_soonest = nullptr;
}

/* Return whether the checkpoint and the WAL no longer mention the log. */
static bool deleted_is_forgotten(struct shard *shard, const struct deleted *deleted)
{
    struct wal_usage usage;
    wal_usage(shard->wal, &usage);
    return shard->checkpoint.count >= deleted->checkpoint &&
           usage.position_oldest >= deleted->position;
}

/* Return the deleted log whose files are being removed, or else the one that is next in line. */
static struct deleted *find_soonest(struct shard *shard)
{
    struct deleted *first = nullptr;
    for (struct deleted *at = shard->deleted; at; at = at->next) {
        if (at->is_removing) {
            return at;
        }
        bool is_sooner = !first || deleted_due_ms(shard, at) < deleted_due_ms(shard, first);
        if (is_sooner && !at->is_restoring) {
            first = at;
        }
    }
    return first;
}

static void trash_remove_start(struct shard *shard, struct deleted *deleted, struct work *work)
{
    ASSERT(!deleted->is_removing);

    char name[DELETED_NAME_BYTES_MAX];
    deleted_name_format(deleted->name, &deleted->id, name);
    ASSERT(deleted_is_forgotten(shard, deleted)); /* DEL-2 */

    work_assign(work, WORK_CLEAR, nullptr);
    work->run = deleted->keeps_records ? trash_quarantine_run : trash_remove_run;
    work->apply = trash_remove_apply;
    work->as.clear =
        (struct deleted_clear){.io = shard->io, .parent = shard->dir, .deleted = deleted};
    dir_path(shard->dir, name, work->as.clear.path);
    if (shard->deleted_pass_ns == 0) {
        shard->deleted_pass_ns = io_now_mono_ns(shard->io);
    }
    deleted->is_removing = true;
    work_start(work, shard);
}

void shard_deleted_step(struct shard *shard)
{
    if (!shard->deleted || shard->is_stopping || shard->failure.code != PYR_OK) {
        shard->deleted_pass_ns = 0;
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    if (!shard->deleted_soonest) {
        shard->deleted_soonest = find_soonest(shard);
    }
    struct deleted *first = shard->deleted_soonest;
    if (!first || first->is_removing) {
        return;
    }
    int64_t wait_ms = deleted_due_ms(shard, first) - expiry_clock_now_ms(shard->io);
    wait_ms = MIN(MAX(wait_ms, 0), (int64_t)(RETENTION_CHECK_MAX_NS / NS_PER_MS));
    uint64_t due_ns = now_ns + (uint64_t)wait_ms * NS_PER_MS;
    bool is_forgotten = now_ns >= due_ns && deleted_is_forgotten(shard, first);
    struct work *work = is_forgotten ? shard_work_free(shard) : nullptr;
    if (work) {
        trash_remove_start(shard, first, work);
        return;
    }
    if (now_ns >= due_ns) {
        if (!is_forgotten && shard->checkpoint.state == SHARD_CHECKPOINT_IDLE) {
            shard_checkpoint_request(shard);
        }
        due_ns = now_ns + TRASH_POLL_NS;
    } else {
        shard->deleted_pass_ns = 0;
    }
    shard_wake_by(shard, &shard->deleted_timer, due_ns);
}
