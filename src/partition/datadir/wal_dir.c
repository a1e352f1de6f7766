/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/datadir/wal_dir.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "io/by_path.h"
#include "io/dir_guard.h"
#include "io/mirror.h"
#include "partition/datadir/ballast.h"

#define WAL_DIR_FORMAT_VERSION 1

/* No error in this file is PYR_ERR_CORRUPT, after which an operator is told to replace the data
 * directory. */

/* -- The marker file -- */

struct wal_marker {
    uint8_t storage_id[DIR_STORAGE_ID_BYTES];
    uint8_t wal_id[DIR_STORAGE_ID_BYTES];
    uint32_t counter;
    uint32_t data_path_crc; /* Tells the data directory of the last start from a copy of it. */
};

static uint32_t data_path_crc(const struct dir *dir)
{
    char path[PATH_BYTES_MAX];

    io_path_make_absolute(dir->path, path);
    return checksum_crc32c(0, bytes_of_text(path));
}

/* The numbers have a fixed width, so that the file can be overwritten on a full disk (TWIN-4). */
static enum pyr_err write_wal_marker(const struct dir *dir,
                                     const struct wal_dir *wal_dir,
                                     uint32_t counter,
                                     struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = dir->io,
                                     .dir = wal_dir->path,
                                     .name = WAL_DIR_MARKER_NAME,
                                     .reserves_space = true,
                                     .may_overwrite = true};
    char storage_id[DIR_ID_DIGITS + 1];
    char wal_id[DIR_ID_DIGITS + 1];
    char text[DIR_MARKER_BYTES_MAX];

    dir_id_format(dir->storage_id, storage_id);
    dir_id_format(wal_dir->id, wal_id);
    (void)snprintf(text, sizeof text,
                   "pyralog-waldir %d\nstorage %s\nwal-id %s\nwal-counter %010" PRIu32
                   "\ndata-path-crc %010" PRIu32 "\n",
                   WAL_DIR_FORMAT_VERSION, storage_id, wal_id, counter, data_path_crc(dir));
    return io_mirror_write(&mirror, marker_add_checksum(text), reterr);
}

/* Parse the copy of the marker file at @path into @ctx, which is a struct wal_marker. */
static enum pyr_err parse_wal_marker(void *ctx,
                                     struct bytes data,
                                     const char *path,
                                     struct pyr_error *reterr)
{
    ASSERT(data.count < DIR_MARKER_BYTES_MAX);

    struct wal_marker *marker = ctx;
    char text[DIR_MARKER_BYTES_MAX] = {0};
    memcpy(text, data.data, data.count);
    char *cursor = text;
    uint32_t version = 0;
    bool is_intact = marker_checksum_matches(text, data.count) &&
                     marker_number_parse(marker_line_value(&cursor, "pyralog-waldir"), &version);
    if (is_intact && version != WAL_DIR_FORMAT_VERSION) {
        return err_set(reterr, PYR_ERR_VERSION, "'%s' was written by a newer version of Pyralog",
                       path);
    }
    bool is_good =
        is_intact && dir_id_parse(marker_line_value(&cursor, "storage"), marker->storage_id) &&
        dir_id_parse(marker_line_value(&cursor, "wal-id"), marker->wal_id) &&
        marker_number_parse(marker_line_value(&cursor, "wal-counter"), &marker->counter) &&
        marker_number_parse(marker_line_value(&cursor, "data-path-crc"), &marker->data_path_crc);
    if (!is_good) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "marker file '%s' is damaged and has no intact copy", path);
    }
    return PYR_OK;
}

/* A bad copy is not repaired here, because each start rewrites both. */
static enum pyr_err read_wal_marker(struct io *io,
                                    const char *path,
                                    struct wal_marker *ret_marker,
                                    struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = io,
                                     .dir = path,
                                     .name = WAL_DIR_MARKER_NAME,
                                     .is_read_only = true,
                                     .bytes_max = DIR_MARKER_BYTES_MAX - 1,
                                     .check = parse_wal_marker,
                                     .ctx = ret_marker};
    struct io_mirror_contents contents;

    TRY(io_mirror_read(&mirror, &contents, reterr));
    io_free(io, contents.data.data);
    return PYR_OK;
}

static bool is_of_store(const struct wal_marker *marker, const struct dir *dir)
{
    return memcmp(marker->storage_id, dir->storage_id, sizeof marker->storage_id) == 0;
}

static bool has_current_id(const struct wal_marker *marker, const struct dir *dir)
{
    return memcmp(marker->wal_id, dir->wal_dir.id, sizeof marker->wal_id) == 0;
}

/* -- The current WAL directory -- */

/* Check that dir->wal_dir.path leads to the WAL directory of the last start (FLD-7). */
static enum pyr_err check_current(struct dir *dir,
                                  struct wal_marker *ret_marker,
                                  struct pyr_error *reterr)
{
    const char *path = dir->wal_dir.path;
    uint64_t counter = dir->wal_dir.counter;

    enum pyr_err err = read_wal_marker(dir->io, path, ret_marker, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(
            reterr, PYR_ERR_NOT_FOUND,
            "WAL directory '%.120s' is missing or empty: it has no file " WAL_DIR_MARKER_NAME,
            path);
    }
    TRY(err);
    if (!is_of_store(ret_marker, dir)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "WAL directory '%.120s' belongs to another data directory", path);
    }
    if (!has_current_id(ret_marker, dir)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "WAL directory '%.120s' or the data directory is stale: the WAL has been "
                       "moved or replaced since",
                       path);
    }
    if ((uint64_t)ret_marker->counter + 1 < counter) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "WAL directory '%.120s' is stale: it is from before the node's last start",
                       path);
    }
    if (ret_marker->counter > counter + 1) {
        dir->is_older_than_wal = true;
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "the data directory is stale: it is from before the last start with WAL "
                       "directory '%.120s'",
                       path);
    }
    return PYR_OK;
}

/* A device that the kernel has made read-only cannot be locked, but its WAL can still be read. */
static enum pyr_err lock_wal_dir(struct dir *dir,
                                 struct io_loop *loop,
                                 bool is_read_only,
                                 struct pyr_error *reterr)
{
    struct pyr_error error;

    enum pyr_err err = marked_dir_lock(loop, dir->wal_dir.path, &dir->wal_dir.lock, &error);
    bool is_unwritable = err != PYR_OK && err != PYR_ERR_LOCKED && !err_is_shortage(err);
    if (err == PYR_OK || (is_unwritable && is_read_only)) {
        return PYR_OK;
    }
    return err_set(reterr, err, "%.300s%s", error.message,
                   is_unwritable ? ". If that device is failing, copy the WAL directory to another "
                                   "one, and set storage.wal.dir to the copy"
                                 : "");
}

static enum pyr_err lock_current(struct dir *dir,
                                 struct io_loop *loop,
                                 bool is_read_only,
                                 struct wal_marker *ret_marker,
                                 struct pyr_error *reterr)
{
    struct pyr_error error;

    /* The first check keeps the lock file out of a wrong directory. The second is needed because a
     * process with a copy of the data directory may have held the lock. */
    enum pyr_err err = check_current(dir, ret_marker, &error);
    if (err == PYR_OK) {
        TRY(lock_wal_dir(dir, loop, is_read_only, reterr));
        err = check_current(dir, ret_marker, &error);
    }
    if (err == PYR_OK) {
        return PYR_OK;
    }
    if (err == PYR_ERR_VERSION || err_is_shortage(err)) {
        return err_set(reterr, err, "%s", error.message);
    }
    if (dir->is_older_than_wal) {
        return err_set(reterr, err,
                       "%.220s. Mount the current one. To go on with this one, and lose every "
                       "later record, run 'pyralog log "
                       "repair --accept-loss %.120s' (see docs/guides/recovery.md)",
                       error.message, dir->path);
    }
    return err_set(reterr, err,
                   "%.220s. Mount the right devices. If the WAL is gone for good, run 'pyralog log "
                   "repair --accept-loss %.120s' (see docs/guides/recovery.md)",
                   error.message, dir->path);
}

enum pyr_err wal_dir_start(struct dir *dir, struct pyr_error *reterr)
{
    struct wal_dir *wal_dir = &dir->wal_dir;
    if (!dir_has_wal_dir(dir)) {
        return PYR_OK;
    }
    TRY(write_wal_marker(dir, wal_dir, wal_dir->counter + 1, reterr));
    wal_dir->counter += 2;
    enum pyr_err err = dir_write_marker(dir, reterr);
    if (err == PYR_ERR_DISK_FULL) {
        /* The copies could not be overwritten in place, as on a copy-on-write file system. */
        ballast_resize(dir, 0);
        err = dir_write_marker(dir, reterr);
    }
    TRY(err);
    TRY(write_wal_marker(dir, wal_dir, wal_dir->counter, reterr));
    io_guard_start(IO_GUARD_WAL, wal_dir->path, WAL_DIR_MARKER_NAME, DIR_LOCK_NAME, wal_dir->lock);
    return PYR_OK;
}

/* -- Claiming a new place -- */

/* Return whether @path, or a directory above it, is a data directory. */
static bool is_in_store(struct io *io, const char *path)
{
    char marker[PATH_BYTES_MAX];
    struct io_stat stat;

    for (size_t bytes = strlen(path); bytes > 0; bytes--) {
        if (path[bytes] != '/' && path[bytes] != '\0') {
            continue;
        }
        (void)snprintf(marker, sizeof marker, "%.*s/" DIR_MARKER_NAME, (int)bytes, path);
        if (io_stat(io, marker, &stat) == 0) {
            return true;
        }
    }
    return false;
}

static enum pyr_err check_wal_path(struct io *io, const char *path, struct pyr_error *reterr)
{
    if (path[0] != '/' || strlen(path) >= WAL_DIR_PATH_BYTES_MAX || strchr(path, '\n')) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "storage.wal.dir: '%s' must be an absolute path of less than %d bytes, on one line",
            path, WAL_DIR_PATH_BYTES_MAX);
    }
    if (is_in_store(io, path)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "storage.wal.dir: '%s' is in a data directory; choose a directory outside of it", path);
    }
    return PYR_OK;
}

/* Check that @dir may claim the existing directory @path (FLD-8). */
static enum pyr_err check_unused(const struct dir *dir, const char *path, struct pyr_error *reterr)
{
    enum dir_content content = CONTENT_FOREIGN;
    struct wal_marker marker;

    TRY(marked_dir_read_content(dir->io, path, WAL_DIR_MARKER_NAME, &content, reterr));
    if (content == CONTENT_EMPTY) {
        return PYR_OK;
    }
    if (content == CONTENT_FOREIGN) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "storage.wal.dir: '%s' is not empty; give the WAL an empty directory", path);
    }
    TRY(read_wal_marker(dir->io, path, &marker, reterr));
    if (!is_of_store(&marker, dir)) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "storage.wal.dir: '%.120s' belongs to another data directory than '%.120s'. "
                       "Mount the right devices, and give each node its own WAL directory. If that "
                       "data directory is gone for good, empty the WAL directory",
                       path, dir->path);
    }
    if (marker.counter > 0) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "storage.wal.dir: '%.120s' holds a WAL of this node that data directory "
                       "'%.120s' does not use, so one of them is stale. If the data directory is "
                       "the current one, empty the WAL directory",
                       path, dir->path);
    }
    return PYR_OK;
}

enum pyr_err wal_dir_check_new(const struct dir *dir, const char *path, struct pyr_error *reterr)
{
    struct io_stat stat;

    TRY(check_wal_path(dir->io, path, reterr));
    if (io_stat(dir->io, path, &stat) == ENOENT) {
        return PYR_OK;
    }
    return check_unused(dir, path, reterr);
}

/* Make options->wal_path the place for the next generation of WALs. */
static enum pyr_err claim_wal_dir(struct dir *dir,
                                  struct io_loop *loop,
                                  const struct dir_options *options,
                                  struct pyr_error *reterr)
{
    struct wal_dir *next = &dir->other_wal_dir;
    const char *path = options->wal_path;

    TRY_WRAP(marked_dir_check(dir->io, path, options->must_exist, reterr), reterr,
             "storage.wal.dir");
    TRY(check_unused(dir, path, reterr));
    TRY(marked_dir_lock(loop, path, &next->lock, reterr));
    TRY(check_unused(dir, path, reterr)); /* Another process may have held the lock. */

    const uint64_t seeds[2] = {io_random_seed(dir->io), io_random_seed(dir->io)};
    memcpy(next->id, seeds, sizeof next->id);
    (void)snprintf(next->path, sizeof next->path, "%s", path);
    return write_wal_marker(dir, next, 0, reterr);
}

/* -- Opening and closing -- */

/* Find out whether @path is where the WAL of @dir is. An operator may have copied the WAL
 * directory, or mounted it elsewhere. Fails only in a shortage. */
static enum pyr_err check_place(const struct dir *dir,
                                const char *path,
                                bool *ret_is_current,
                                struct pyr_error *reterr)
{
    struct wal_marker marker;

    *ret_is_current = strcmp(path, dir->wal_dir.path) == 0;
    if (*ret_is_current || !dir_has_wal_dir(dir) || path[0] == '\0') {
        return PYR_OK;
    }
    enum pyr_err err = read_wal_marker(dir->io, path, &marker, reterr);
    *ret_is_current = err == PYR_OK && has_current_id(&marker, dir);
    return err_is_shortage(err) ? err : PYR_OK;
}

static enum pyr_err prepare_move(struct dir *dir,
                                 struct io_loop *loop,
                                 const struct dir_options *options,
                                 struct pyr_error *reterr)
{
    if (dir_has_wal_dir(dir)) {
        struct wal_marker marker;
        TRY_WRAP(lock_current(dir, loop, false, &marker, reterr), reterr,
                 "storage.wal.dir has changed, but the WAL cannot be moved");
        /* A node that runs on a copy of a data directory must not take the original's WAL away. */
        if (marker.data_path_crc != data_path_crc(dir)) {
            return err_set(reterr, PYR_ERR_FOREIGN,
                           "storage.wal.dir and node.data_dir have both changed. If the data "
                           "directory was moved, start once with storage.wal.dir=%s. If it is a "
                           "copy, copy that directory too, and set storage.wal.dir to the copy",
                           dir->wal_dir.path);
        }
    }
    if (options->wal_path[0] != '\0') {
        TRY(claim_wal_dir(dir, loop, options, reterr));
    }
    dir->is_moving_wal = true;
    return PYR_OK;
}

enum pyr_err wal_dir_open(struct dir *dir,
                          struct io_loop *loop,
                          const struct dir_options *options,
                          struct pyr_error *reterr)
{
    const char *path = options->wal_path;
    struct wal_marker marker;

    if (!path && !dir_has_wal_dir(dir)) {
        return PYR_OK;
    }
    if (options->is_read_only) {
        IGNORE_ERROR(lock_current(dir, loop, true, &marker, &dir->wal_dir_error),
                     "the directory keeps the error");
        return PYR_OK;
    }
    if (!path) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "directory '%.120s' belongs to a node that keeps its WAL in '%s', which an "
                       "embedded store does not support",
                       dir->path, dir->wal_dir.path);
    }
    if (path[0] != '\0') {
        TRY(check_wal_path(dir->io, path, reterr));
    }
    bool is_current = false;
    TRY(check_place(dir, path, &is_current, reterr));
    if (!is_current) {
        TRY(prepare_move(dir, loop, options, reterr));
    } else if (dir_has_wal_dir(dir)) {
        (void)snprintf(dir->wal_dir.path, sizeof dir->wal_dir.path, "%s", path);
        TRY(lock_current(dir, loop, false, &marker, reterr));
    }
    return wal_dir_start(dir, reterr);
}

void wal_dir_close(struct io *io, struct wal_dir *wal_dir)
{
    if (wal_dir->lock) {
        io_guard_stop(wal_dir->lock);
        io_close(io, wal_dir->lock);
    }
    wal_dir->lock = nullptr;
}

static void remove_marker_and_lock(struct io *io, const char *old_path)
{
    struct io_entries entries;
    char path[PATH_BYTES_MAX];

    if (io_list(io, old_path, &entries) != 0) {
        return;
    }
    for (size_t index = 0; index < entries.count; index++) {
        const char *entry = entries.rows[index].name;
        if (io_mirror_owns(WAL_DIR_MARKER_NAME, entry) || strcmp(entry, DIR_LOCK_NAME) == 0) {
            (void)snprintf(path, sizeof path, "%s/%s", old_path, entry);
            IGNORE_ERROR(io_remove(io, path), "nothing refers to the old directory");
        }
    }
    io_entries_free(io, &entries);
    IGNORE_ERROR(io_sync_dir(io, old_path), "nothing refers to the old directory");
}

void wal_dir_release_old(struct dir *dir)
{
    struct wal_dir *old = &dir->other_wal_dir;

    if (!old->lock) {
        return;
    }
    io_guard_stop(old->lock);
    remove_marker_and_lock(dir->io, old->path);
    wal_dir_close(dir->io, old);
    *old = (struct wal_dir){0};
}

enum pyr_err wal_dir_check_examined(const struct dir *dir, struct pyr_error *reterr)
{
    enum pyr_err problem = dir->wal_dir_error.code;

    if (problem == PYR_ERR_LOCKED) {
        return err_set(reterr, problem,
                       "%.300s; a copy of a data directory uses the original's WAL, so stop the "
                       "original's node first",
                       dir->wal_dir_error.message);
    }
    if (problem == PYR_ERR_VERSION || err_is_shortage(problem)) {
        return err_set(reterr, problem, "%s", dir->wal_dir_error.message);
    }
    return PYR_OK;
}

enum pyr_err wal_dir_give_up(struct dir *dir, struct pyr_error *reterr)
{
    ASSERT(dir->wal_dir_error.code != PYR_OK);

    TRY(wal_dir_check_examined(dir, reterr));
    wal_dir_close(dir->io, &dir->wal_dir);
    dir->wal_dir = (struct wal_dir){0};
    return dir_write_marker(dir, reterr);
}
