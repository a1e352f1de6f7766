/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file pyralog.store marks a directory as a data directory. It is plain text, so that a person
 * can read it. Its lines are, in order: the format version, the directory's unique id, the shard
 * count, the WAL generation (each shard's WAL is in wal/<generation>.<shard>), the state (`new`
 * until the WALs exist, then `ready`), the Pyralog version that created the directory, and a CRC32C
 * of the lines above. A store with a WAL directory has three more lines before that checksum. See
 * marker_print().
 */
#include "partition/datadir/datadir.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "io/by_path.h"
#include "io/dir_guard.h"
#include "io/expiry_clock.h"
#include "io/full_io.h"
#include "io/mirror.h"
#include "partition/datadir/wal_dir.h"

/* Only a store with a WAL directory has the newer format, which version 0.4.0 refuses. */
#define FORMAT_VERSION         2
#define FORMAT_VERSION_WAL_DIR 3

#define STATE_NEW   "new"
#define STATE_READY "ready"

void dir_path(const struct dir *dir, const char *name, char *ret_path)
{
    int written = snprintf(ret_path, PATH_BYTES_MAX, "%s/%s", dir->path, name);
    ASSERT(written > 0);
    ASSERT(written < PATH_BYTES_MAX);
}

void dir_wal_path(const struct dir *dir, uint32_t wal_generation, uint32_t index, char *ret_path)
{
    ASSERT(index < DIR_SHARDS_MAX);
    ASSERT(wal_generation > 0);

    char name[64];
    (void)snprintf(name, sizeof name, "wal/%" PRIu32 ".%" PRIu32, wal_generation, index);
    dir_path(dir, name, ret_path);
}

void dir_wal_files_path(const struct dir *dir,
                        uint32_t wal_generation,
                        uint32_t index,
                        char *ret_path)
{
    bool is_in_new_place = dir->is_moving_wal && wal_generation > dir->wal_generation;
    const char *root = is_in_new_place ? dir->other_wal_dir.path : dir->wal_dir.path;

    if (root[0] == '\0') {
        dir_wal_path(dir, wal_generation, index, ret_path);
        return;
    }
    (void)snprintf(ret_path, PATH_BYTES_MAX, "%s/%" PRIu32 ".%" PRIu32, root, wal_generation,
                   index);
}

bool dir_is_log_name(const char *name)
{
    static const char legal[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    size_t bytes = strlen(name);
    const char *dash = strrchr(name, '-');
    if (bytes >= LOG_NAME_BYTES_MAX || strspn(name, legal) != bytes || !dash || dash == name) {
        return false;
    }
    if (dash[1] == '\0' || strspn(dash + 1, "0123456789") != strlen(dash + 1)) {
        return false;
    }
    return dash - name > 2 || strspn(name, ".") != (size_t)(dash - name); /* Not "." or "..". */
}

enum own_topic dir_own_topic(const struct dir *dir, const char *name)
{
    return dir->is_node ? own_topic_by_log_name(name) : OWN_TOPIC_NONE;
}

uint32_t dir_shard_key(const char *name)
{
    const char *dash = strrchr(name, '-');
    if (!dash || dash[1] == '\0') {
        return 0;
    }
    uint32_t partition = 0;
    for (const char *at = dash + 1; *at; at++) {
        if (*at < '0' || *at > '9') {
            return 0;
        }
        partition = partition * 10 + (uint32_t)(*at - '0'); /* Overflow is harmless. */
    }
    struct bytes topic = {(const uint8_t *)name, (size_t)(dash - name)};
    /* The metadata log is always on shard 0, because a node reads it before any other log. */
    bool is_metadata = own_topic_by_name(topic) == OWN_TOPIC_METADATA;
    return (is_metadata ? 0 : checksum_crc32c(0, topic)) + partition;
}

uint32_t dir_shard_of(const char *name, uint32_t shards)
{
    ASSERT(shards > 0);

    return dir_shard_key(name) % shards;
}

static struct bytes marker_print(const struct dir *dir, char *text)
{
    char id[2 * DIR_STORAGE_ID_BYTES + 1];
    dir_id_format(dir->storage_id, id);
    int version = dir_has_wal_dir(dir) ? FORMAT_VERSION_WAL_DIR : FORMAT_VERSION;
    int written = snprintf(text, DIR_MARKER_BYTES_MAX,
                           "pyralog-store %d\nstorage %s\nshards %" PRIu32
                           "\nwal-generation %" PRIu32 "\nstate %s\ncreated-by %s\n",
                           version, id, dir->shards, dir->wal_generation,
                           dir->is_new ? STATE_NEW : STATE_READY, dir->created_by);
    ASSERT(written > 0);
    if (dir_has_wal_dir(dir)) {
        /* The counter has a fixed width, so that a start can overwrite the file (TWIN-4). */
        dir_id_format(dir->wal_dir.id, id);
        (void)snprintf(text + written, DIR_MARKER_BYTES_MAX - (size_t)written,
                       "wal-dir %s\nwal-id %s\nwal-counter %010" PRIu32 "\n", dir->wal_dir.path, id,
                       dir->wal_dir.counter);
    }
    return marker_add_checksum(text);
}

enum pyr_err dir_write_marker(const struct dir *dir, struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = dir->io,
                                     .dir = dir->path,
                                     .name = DIR_MARKER_NAME,
                                     .may_overwrite = dir_has_wal_dir(dir)};
    char text[DIR_MARKER_BYTES_MAX];

    return io_mirror_write(&mirror, marker_print(dir, text), reterr);
}

bool dir_id_parse(const char *text, uint8_t *ret_id)
{
    if (!text || strlen(text) != DIR_ID_DIGITS ||
        strspn(text, "0123456789abcdef") != DIR_ID_DIGITS) {
        return false;
    }
    for (size_t index = 0; index < DIR_ID_DIGITS / 2; index++) {
        const char digits[] = {text[2 * index], text[2 * index + 1], '\0'};
        ret_id[index] = (uint8_t)strtoul(digits, nullptr, 16);
    }
    return true;
}

void dir_id_format(const uint8_t *id, char *ret_text)
{
    for (size_t index = 0; index < DIR_ID_DIGITS / 2; index++) {
        (void)snprintf(ret_text + 2 * index, 3, "%02x", id[index]);
    }
}

static bool state_parse(const char *text, bool *ret_is_new)
{
    if (!text) {
        return false;
    }
    *ret_is_new = strcmp(text, STATE_NEW) == 0;
    return *ret_is_new || strcmp(text, STATE_READY) == 0;
}

/* Parse the lines at *@cursor that only FORMAT_VERSION_WAL_DIR has. */
static bool parse_wal_dir_lines(char **cursor, struct wal_dir *ret_wal_dir)
{
    const char *path = marker_line_value(cursor, "wal-dir");
    if (!path || path[0] != '/' || strlen(path) >= sizeof ret_wal_dir->path) {
        return false;
    }
    memcpy(ret_wal_dir->path, path, strlen(path) + 1);
    return dir_id_parse(marker_line_value(cursor, "wal-id"), ret_wal_dir->id) &&
           marker_number_parse(marker_line_value(cursor, "wal-counter"), &ret_wal_dir->counter);
}

/* Parse the copy of the marker file at @path into @ctx, which is a struct dir. */
static enum pyr_err marker_parse(void *ctx,
                                 struct bytes data,
                                 const char *path,
                                 struct pyr_error *reterr)
{
    ASSERT(data.count < DIR_MARKER_BYTES_MAX);

    struct dir *dir = ctx;
    char text[DIR_MARKER_BYTES_MAX] = {0};
    memcpy(text, data.data, data.count);
    bool is_intact = marker_checksum_matches(text, data.count);
    char *cursor = text;
    uint32_t version = 0;
    uint32_t shards = 0;
    bool has_version = marker_number_parse(marker_line_value(&cursor, "pyralog-store"), &version);
    if (has_version && version > FORMAT_VERSION_WAL_DIR) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "directory '%s' has format %" PRIu32
                       ", but this program supports only up to %d; use a newer version",
                       dir->path, version, FORMAT_VERSION_WAL_DIR);
    }
    if (has_version && is_intact && version < FORMAT_VERSION) {
        return err_set(reterr, PYR_ERR_VERSION,
                       "directory '%s' has format %" PRIu32
                       ", which this program no longer reads; copy the records out with the "
                       "version of Pyralog that wrote them",
                       dir->path, version);
    }
    bool is_good =
        is_intact && has_version &&
        dir_id_parse(marker_line_value(&cursor, "storage"), dir->storage_id) &&
        marker_number_parse(marker_line_value(&cursor, "shards"), &shards) &&
        marker_number_parse(marker_line_value(&cursor, "wal-generation"), &dir->wal_generation) &&
        state_parse(marker_line_value(&cursor, "state"), &dir->is_new);
    const char *created_by = marker_line_value(&cursor, "created-by");
    dir->wal_dir = (struct wal_dir){0};
    if (is_good && version == FORMAT_VERSION_WAL_DIR) {
        is_good = parse_wal_dir_lines(&cursor, &dir->wal_dir);
    }
    if (!is_good || shards == 0) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "marker file '%s' is damaged and has no intact copy; restore it from a "
                       "backup of this directory",
                       path);
    }
    if (shards > DIR_SHARDS_MAX) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "directory '%s' has %" PRIu32 " shards; this program opens at most %d",
                       dir->path, shards, DIR_SHARDS_MAX);
    }
    (void)snprintf(dir->created_by, sizeof dir->created_by, "%s", created_by ? created_by : "");
    dir->shards = shards;
    return PYR_OK;
}

bool dir_predates_expiry_clock(const struct dir *dir)
{
    return dir->created_by[0] != '\0' && strverscmp(dir->created_by, "0.4.0") < 0;
}

static enum pyr_err read_marker_file(struct dir *dir, bool is_read_only, struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = dir->io,
                                     .dir = dir->path,
                                     .name = DIR_MARKER_NAME,
                                     .is_read_only = is_read_only,
                                     .bytes_max = DIR_MARKER_BYTES_MAX - 1,
                                     .check = marker_parse,
                                     .ctx = dir};
    struct io_mirror_contents contents;
    TRY(io_mirror_read(&mirror, &contents, reterr));
    io_free(dir->io, contents.data.data);
    /* The process that wrote the file just read may have been killed before it synced the
     * directory, so sync the directory now (FLD-4). */
    return io_dir_sync(dir->io, dir->path, reterr);
}

/* Initialize @dir, which is locked and has no marker file yet, with a random id. */
static enum pyr_err init_store(struct dir *dir,
                               const struct dir_options *options,
                               struct pyr_error *reterr)
{
    if (options->wal_path && options->wal_path[0] != '\0') {
        TRY(wal_dir_check_new(dir, options->wal_path, reterr));
    }
    uint64_t seeds[2] = {io_random_seed(dir->io), io_random_seed(dir->io)};
    memcpy(dir->storage_id, seeds, sizeof dir->storage_id);
    dir->shards = options->shards > 0 ? options->shards : 1;
    dir->wal_generation = 1;
    dir->is_new = true;
    (void)snprintf(dir->created_by, sizeof dir->created_by, "%s", PYR_VERSION);

    return dir_write_marker(dir, reterr);
}

/* Create wal/. The marker file, which identifies the data directory as a Pyralog store, must be
 * written first. */
static enum pyr_err create_wal_dir(struct dir *dir, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    dir_path(dir, "wal", path);
    int error = io_create_dir(dir->io, path);
    TRY(err_check_errno(reterr, error == EEXIST ? 0 : error, "create directory '%s'", path));
    return io_dir_sync(dir->io, dir->path, reterr);
}

static enum pyr_err open_locked(struct dir *dir,
                                struct io_loop *loop,
                                const struct dir_options *options,
                                struct pyr_error *reterr)
{
    /* Another process may have created the store while this one waited for the lock. */
    enum dir_content content = CONTENT_FOREIGN;
    TRY(marked_dir_read_content(dir->io, dir->path, DIR_MARKER_NAME, &content, reterr));
    if (content == CONTENT_MARKED) {
        TRY(read_marker_file(dir, options->is_read_only, reterr));
    } else {
        TRY(init_store(dir, options, reterr));
    }
    TRY(wal_dir_open(dir, loop, options, reterr));
    if (dir->is_new) {
        TRY(create_wal_dir(dir, reterr));
    }
    return expiry_clock_load(dir->io, dir->path, options->is_read_only, reterr);
}

/* Fail if the directory belongs to a node whose formats are too old (FLD-6). Every version of
 * pyralog.node has its version number at the same position, and ends with a checksum. A damaged
 * file is not an error here, so that offline tools still work; the node reports it later. */
static enum pyr_err check_node_version(const struct dir *dir, struct pyr_error *reterr)
{
    enum { VERSION_POSITION = 4, VERSION_END = 6, CHECKSUM_BYTES = 4 };

    char path[PATH_BYTES_MAX];
    uint8_t data[DIR_NODE_BYTES_MAX];
    size_t bytes = 0;

    dir_path(dir, DIR_NODE_NAME, path);
    int error = io_path_read(dir->io, path, (struct bytes_mut){data, sizeof data}, 0, &bytes);
    if (error != 0 || bytes < VERSION_END + CHECKSUM_BYTES) {
        bool is_damaged = error == ENOENT || io_error_is_damage(error);
        return err_check_errno(reterr, is_damaged ? 0 : error, "read '%s'", path);
    }
    const struct bytes body = {data, bytes - CHECKSUM_BYTES};
    bool is_intact = get_le32(data + body.count) == checksum_crc32c(0, body);
    if (!is_intact || get_le16(data + VERSION_POSITION) >= DIR_NODE_VERSION_MIN) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_VERSION,
                   "data directory '%.100s' has formats that this program no longer reads, and was "
                   "not changed. Run it with the old program, and start a new cluster in empty "
                   "directories. Then run the old 'pyralog backup create --server=OLD DIR' and the "
                   "new 'pyralog backup restore --server=NEW DIR', or the new 'pyralog migrate "
                   "--from=OLD_KAFKA --server=NEW --cutover'. See docs/guides/upgrade.md",
                   dir->path);
}

enum pyr_err dir_open(struct io_loop *loop,
                      const struct dir_options *options,
                      struct dir *ret_dir,
                      struct pyr_error *reterr)
{
    struct dir dir = {.io = io_loop_io(loop)};
    size_t path_bytes = strlen(options->path);
    if (path_bytes == 0 || path_bytes > DIR_PATH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the data directory path has %zu bytes; 1 to %d are allowed", path_bytes,
                       DIR_PATH_BYTES_MAX);
    }
    memcpy(dir.path, options->path, path_bytes + 1);

    TRY(marked_dir_check(dir.io, dir.path, options->must_exist, reterr));
    enum dir_content content = CONTENT_FOREIGN;
    TRY(marked_dir_read_content(dir.io, dir.path, DIR_MARKER_NAME, &content, reterr));
    if (content == CONTENT_FOREIGN && options->must_exist) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "directory '%s' is not a Pyralog store: it has no file pyralog.store",
                       dir.path);
    }
    if (content == CONTENT_FOREIGN) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "directory '%s' is not empty and is not a Pyralog store; choose another. "
                       "If it was one, restore its file pyralog.store, or if its data was deleted, "
                       "empty the directory",
                       dir.path); /* FLD-1 */
    }
    if (content == CONTENT_EMPTY && options->must_exist) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no Pyralog data in '%s'", dir.path);
    }
    if (content == CONTENT_MARKED) {
        TRY(check_node_version(&dir, reterr));
    }
    if (options->is_unlocked) {
        ASSERT(options->is_read_only && options->must_exist);
    } else {
        TRY(marked_dir_lock(loop, dir.path, &dir.lock, reterr)); /* FLD-2 */
    }
    enum pyr_err err = open_locked(&dir, loop, options, reterr);
    if (err != PYR_OK) {
        dir_close(&dir);
        return err;
    }
    if (!options->is_read_only) {
        io_guard_start(IO_GUARD_DATA, dir.path, DIR_MARKER_NAME, DIR_LOCK_NAME, dir.lock);
    }
    char path[PATH_BYTES_MAX];
    dir_path(&dir, DIR_QUARANTINE_NAME, path);
    dir.quarantined_before = io_dir_count(dir.io, path);
    *ret_dir = dir;
    return PYR_OK;
}

enum pyr_err dir_check_embedded(struct io *io, const char *path, struct pyr_error *reterr)
{
    enum dir_content content = CONTENT_FOREIGN;
    char identity[PATH_BYTES_MAX];

    TRY(marked_dir_check(io, path, true, reterr));
    TRY(marked_dir_read_content(io, path, DIR_MARKER_NAME, &content, reterr));
    if (content != CONTENT_MARKED) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s' is not a Pyralog store", path);
    }
    (void)snprintf(identity, sizeof identity, "%s/" DIR_NODE_NAME, path);
    if (!io_path_is_short(io, identity, 0)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "'%s' is the data directory of a node; connect to the node instead", path);
    }
    return PYR_OK;
}

void dir_close(struct dir *dir)
{
    wal_dir_close(dir->io, &dir->other_wal_dir);
    wal_dir_close(dir->io, &dir->wal_dir);
    if (dir->lock) {
        io_guard_stop(dir->lock);
        io_close(dir->io, dir->lock);
    }
    dir->lock = nullptr;
}

enum pyr_err dir_check_own(const struct dir *dir, uint64_t age_ns_max, struct pyr_error *reterr)
{
    if (io_guard_is_lost(dir->io, IO_GUARD_DATA, age_ns_max)) {
        return err_set(
            reterr, PYR_ERR_IO,
            "data directory '%.150s' was deleted, emptied, moved, replaced or unmounted while "
            "in use. Put it back or mount it again before the next start. If its data is "
            "gone, start with an empty directory; unless other nodes have the data, then "
            "restore a backup",
            dir->path);
    }
    if (io_guard_is_lost(dir->io, IO_GUARD_WAL, age_ns_max)) {
        return err_set(reterr, PYR_ERR_IO,
                       "WAL directory '%.150s' was deleted, emptied, moved, replaced or unmounted "
                       "while in use. Put it back or mount it again before the next start",
                       dir->wal_dir.path);
    }
    return PYR_OK;
}

enum pyr_err dir_set_ready(struct dir *dir, struct pyr_error *reterr)
{
    if (!dir->is_new) {
        return PYR_OK;
    }
    struct dir changed = *dir;
    changed.is_new = false;
    TRY(dir_write_marker(&changed, reterr));
    dir->is_new = false;
    return PYR_OK;
}

enum pyr_err dir_set_shards(struct dir *dir,
                            uint32_t shards,
                            uint32_t wal_generation,
                            struct pyr_error *reterr)
{
    ASSERT(shards > 0);
    ASSERT(wal_generation > dir->wal_generation || dir->is_new);

    struct dir changed = *dir;
    changed.shards = shards;
    changed.wal_generation = wal_generation;
    if (dir->is_moving_wal && wal_generation > dir->wal_generation) {
        changed.is_moving_wal = false;
        changed.wal_dir = dir->other_wal_dir;
        changed.other_wal_dir = dir->wal_dir;
    }
    TRY(dir_write_marker(&changed, reterr));
    dir->wal_dir = changed.wal_dir;
    dir->other_wal_dir = changed.other_wal_dir;
    dir->is_moving_wal = changed.is_moving_wal;
    dir->shards = shards;
    dir->wal_generation = wal_generation;
    return PYR_OK;
}

/* -- Quarantine -- */

/* Unexpected entries are moved, never removed: <data>/odd becomes <data>/quarantine/odd.0. The
 * suffix is the first unused number. */

enum { QUARANTINE_TRIES = 10000 };

/* Write an unused path in quarantine/ that starts with @name to @ret_path. */
static enum pyr_err find_quarantine_path(struct dir *dir,
                                         const char *name,
                                         char *ret_path,
                                         struct pyr_error *reterr)
{
    char to[PATH_BYTES_MAX];
    dir_path(dir, DIR_QUARANTINE_NAME, to);
    int error = io_create_dir(dir->io, to);
    TRY(err_check_errno(reterr, error == EEXIST ? 0 : error, "create directory '%s'", to));
    struct io_stat stat;
    for (int number = 0; number < QUARANTINE_TRIES; number++) {
        (void)snprintf(ret_path, PATH_BYTES_MAX, "%s/%s.%d", to, name, number);
        if (io_stat(dir->io, ret_path, &stat) == ENOENT) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_IO,
                   "cannot quarantine '%s': too many quarantined copies of it are in '%s'; "
                   "remove some",
                   name, to);
}

/* Sync both directories after moving entries from @dir to @path. */
static enum pyr_err moves_sync(struct dir *dir, const char *path, struct pyr_error *reterr)
{
    TRY(io_dir_sync(dir->io, path, reterr));
    return io_dir_sync(dir->io, dir->path, reterr);
}

enum pyr_err dir_quarantine(struct dir *dir, const char *name, struct pyr_error *reterr)
{
    char from[PATH_BYTES_MAX];
    char to[PATH_BYTES_MAX];
    char kept[PATH_BYTES_MAX];
    dir_path(dir, name, from);
    dir_path(dir, DIR_QUARANTINE_NAME, to);
    TRY(find_quarantine_path(dir, name, kept, reterr));
    TRY(err_check_errno(reterr, io_rename(dir->io, from, kept), "move '%s' to '%s'", from, kept));
    TRY(moves_sync(dir, to, reterr));
    dir->quarantined++;
    return PYR_OK;
}
