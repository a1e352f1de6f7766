/* SPDX-License-Identifier: Apache-2.0 */
#include "io/by_path.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/full_io.h"
#include "io/ops.h"

int io_path_read(struct io *io,
                 const char *path,
                 struct bytes_mut span,
                 int64_t position,
                 size_t *ret_count)
{
    struct io_file *file = nullptr;
    TRY_ERRNO(io_open(io, path, IO_OPEN_READ, &file));
    int error = io_read_whole(io, file, span, position, ret_count);
    io_close(io, file);
    return error;
}

static int load(struct io *io, struct io_file *file, int64_t bytes_max, struct bytes_mut *data)
{
    int64_t bytes = 0;
    TRY_ERRNO(io_bytes(io, file, &bytes));
    if (bytes > bytes_max) {
        return EFBIG;
    }
    *data = (struct bytes_mut){io_alloc(io, (size_t)bytes + 1, 1), (size_t)bytes};
    if (!data->data) {
        return ENOMEM;
    }
    return io_read_whole(io, file, *data, 0, &data->count);
}

int io_path_load(struct io *io, const char *path, int64_t bytes_max, struct bytes_mut *ret_data)
{
    struct io_file *file = nullptr;
    struct bytes_mut data = {0};
    TRY_ERRNO(io_open(io, path, IO_OPEN_READ, &file));
    int error = load(io, file, bytes_max, &data);
    io_close(io, file);
    if (error != 0) {
        io_free(io, data.data);
        return error;
    }
    *ret_data = data;
    return 0;
}

static int overwrite(struct io *io, struct io_file *file, struct bytes data, bool syncs)
{
    TRY_ERRNO(io_truncate(io, file, 0));
    TRY_ERRNO(io_write_whole(io, file, data, 0, false));
    if (syncs) {
        TRY_ERRNO(io_sync(io, file));
    }
    return 0;
}

enum pyr_err io_path_replace(struct io *io,
                             const char *path,
                             const char *path_new,
                             struct bytes data,
                             bool syncs,
                             struct pyr_error *reterr)
{
    struct io_file *file = nullptr;
    int error = io_open(io, path_new, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
    TRY(err_check_errno(reterr, error, "create '%s'", path_new));
    error = overwrite(io, file, data, syncs);
    io_close(io, file);
    TRY(err_check_errno(reterr, error, "write '%s'", path_new));
    return err_check_errno(reterr, io_rename(io, path_new, path), "rename '%s'", path_new);
}

bool io_path_is_short(struct io *io, const char *path, int64_t bytes)
{
    struct io_stat stat;

    int errnum = io_stat(io, path, &stat);
    return errnum == ENOENT || (errnum == 0 && stat.bytes < bytes);
}

bool io_path_is_replaced(struct io *io, const char *path, struct io_file *file)
{
    return io->ops->look_up(io, path, file) == ESTALE;
}

void io_path_make_absolute(const char *path, char *ret_path)
{
    size_t bytes = strlen(path) + 1;
    char *end = ret_path;
    ASSERT(bytes < PATH_BYTES_MAX);

    if (path[0] != '/' && getcwd(ret_path, PATH_BYTES_MAX - bytes)) {
        end = stpcpy(ret_path + strlen(ret_path), "/");
    }
    memcpy(end, path, bytes);
}

enum pyr_err io_dir_list(struct io *io,
                         const char *dir,
                         struct io_entries *ret_entries,
                         struct pyr_error *reterr)
{
    return err_check_errno(reterr, io_list(io, dir, ret_entries), "list directory '%s'", dir);
}

size_t io_dir_count(struct io *io, const char *dir)
{
    struct io_entries entries = {0};
    if (io_list(io, dir, &entries) != 0) {
        return 0;
    }
    size_t count = entries.count;
    io_entries_free(io, &entries);
    return count;
}

enum { WALK_DEPTH_MAX = 4 };

/* The state of io_dir_bytes(): a stack of the directories that it is in. */
struct dir_walk {
    char path[PATH_BYTES_MAX];
    int64_t bytes;
    size_t depth;

    struct walk_level {
        struct io_entries entries;
        size_t next;
        size_t path_bytes;
    } levels[WALK_DEPTH_MAX];
};

/* Count the file at the path of @walk, or enter the directory. */
static int walk_visit(struct io *io, struct dir_walk *walk, enum io_kind kind)
{
    int error = 0;

    if (kind == IO_KIND_FILE) {
        struct io_stat stat = {0};
        error = io_stat(io, walk->path, &stat);
        walk->bytes += (int64_t)align_up((uint64_t)stat.bytes, BLOCK_BYTES);
    } else if (kind == IO_KIND_DIR && walk->depth < WALK_DEPTH_MAX) {
        struct walk_level level = {.path_bytes = strlen(walk->path)};
        error = io_list(io, walk->path, &level.entries);
        if (error == 0) {
            walk->levels[walk->depth++] = level;
        }
    }
    return error == ENOENT || error == EACCES ? 0 : error;
}

int io_dir_bytes(struct io *io, const char *dir, int64_t *ret_bytes)
{
    struct dir_walk walk = {.bytes = 0};
    (void)snprintf(walk.path, sizeof walk.path, "%s", dir);
    int error = walk_visit(io, &walk, IO_KIND_DIR);

    while (walk.depth > 0) {
        struct walk_level *level = &walk.levels[walk.depth - 1];
        if (error != 0 || level->next == level->entries.count) {
            io_entries_free(io, &level->entries);
            walk.depth--;
            continue;
        }
        const struct io_entry *entry = &level->entries.rows[level->next++];
        size_t bytes_max = sizeof walk.path - level->path_bytes;
        int bytes = snprintf(walk.path + level->path_bytes, bytes_max, "/%s", entry->name);
        if ((size_t)bytes < bytes_max) {
            error = walk_visit(io, &walk, entry->kind);
        }
    }
    if (error == 0) {
        *ret_bytes = walk.bytes;
    }
    return error;
}

enum pyr_err io_dir_sync(struct io *io, const char *dir, struct pyr_error *reterr)
{
    return err_check_errno(reterr, io_sync_dir(io, dir), "cannot sync directory '%s'", dir);
}

enum pyr_err io_dir_commit(struct io *io, const char *dir, struct pyr_error *reterr)
{
    int error = io_sync_dir_waiting(io, dir);
    if (err_check_errno(reterr, error, "cannot sync directory '%s'", dir) != PYR_OK) {
        return err_recode(reterr, PYR_ERR_IO);
    }
    return PYR_OK;
}

enum pyr_err io_dir_sync_parent(struct io *io, const char *path, struct pyr_error *reterr)
{
    char parent[PATH_BYTES_MAX] = ".";
    size_t end = strlen(path);
    while (end > 1 && path[end - 1] == '/') {
        end--;
    }
    const char *slash = memrchr(path, '/', end);
    if (slash) {
        (void)snprintf(parent, sizeof parent, "%.*s", (int)MAX(slash - path, 1), path);
    }
    return io_dir_sync(io, parent, reterr);
}

struct io_file *io_open_to_shrink(struct io *io, const char *path, int64_t step_bytes)
{
    struct io_stat stat;
    struct io_file *file = nullptr;
    if (step_bytes < INT64_MAX && io_stat(io, path, &stat) == 0 && stat.bytes > step_bytes) {
        IGNORE_ERROR(io_open(io, path, IO_OPEN_WRITE, &file), "the file is then freed in one step");
    }
    return file;
}

void io_shrink(struct io *io, struct io_file **file, int64_t step_bytes)
{
    int64_t bytes = 0;
    if (io_bytes(io, *file, &bytes) != 0 || bytes <= step_bytes ||
        !io_is_last_reference(io, *file) ||
        io_truncate(io, *file, (bytes - 1) / step_bytes * step_bytes) != 0) {
        io_close(io, *file);
        *file = nullptr;
    }
}
