/* SPDX-License-Identifier: Apache-2.0 */
#include "io/mirror.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mutant.h"
#include "io/by_path.h"
#include "io/full_io.h"

enum { MIRROR_COPIES = 2 };

#define MIRROR_NEW_SUFFIX ".new"

static void mirror_path(const struct io_mirror *mirror,
                        int copy,
                        const char *suffix,
                        char path[PATH_BYTES_MAX])
{
    (void)snprintf(path, PATH_BYTES_MAX, "%s/%s%s%s", mirror->dir, mirror->name,
                   copy == 0 ? "" : IO_MIRROR_SUFFIX, suffix);
}

bool io_mirror_owns(const char *name, const char *entry)
{
    if (strncmp(entry, name, strlen(name)) != 0) {
        return false;
    }
    const char *suffix = entry + strlen(name);
    if (strncmp(suffix, IO_MIRROR_SUFFIX, strlen(IO_MIRROR_SUFFIX)) == 0) {
        suffix += strlen(IO_MIRROR_SUFFIX);
    }
    return suffix[0] == '\0' || strcmp(suffix, MIRROR_NEW_SUFFIX) == 0;
}

/* -- Writing -- */

/* Preallocate @bytes for @file. On failure the file keeps its previous space (TWIN-3). */
static int mirror_reserve(struct io *io, struct io_file *file, int64_t bytes)
{
    int64_t before = 0;
    int error = io_bytes(io, file, &before);
    if (error != 0 || before >= bytes) {
        return error;
    }
    error = io_allocate(io, file, bytes);
    if (error != 0 && error != EOPNOTSUPP) {
        /* Release the partial allocation. */
        IGNORE_ERROR(io_truncate(io, file, before), "the first error is returned");
        return error;
    }
    return 0;
}

static int mirror_fill(struct io *io, struct io_file *file, struct bytes data)
{
    TRY_ERRNO(io_write_whole(io, file, data, 0, false));
    /* The space reserved for the file may be longer than its new contents. */
    TRY_ERRNO(io_truncate(io, file, (int64_t)data.count));
    return io_sync(io, file);
}

static int mirror_write_new(const struct io_mirror *mirror, const char *path, struct bytes data)
{
    struct io *io = mirror->io;
    struct io_file *file = nullptr;
    TRY_ERRNO(io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
    int error = mirror->reserves_space ? mirror_reserve(io, file, (int64_t)data.count) : 0;
    if (error != 0) {
        io_close(io, file);
        return error;
    }
    error = mirror_fill(io, file, data);
    io_close(io, file);
    if (error != 0) {
        /* Remove the file: a failed fsync may drop dirty pages, so retrying it is not safe. */
        IGNORE_ERROR(io_remove(io, path), "the first error is returned");
    }
    return error;
}

/* Replace the copies from @first to @last with @data. */
static enum pyr_err mirror_replace(const struct io_mirror *mirror,
                                   int first,
                                   int last,
                                   struct bytes data,
                                   struct pyr_error *reterr)
{
    struct io *io = mirror->io;
    char path_new[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];

    for (int copy = first; copy <= last; copy++) {
        mirror_path(mirror, copy, MIRROR_NEW_SUFFIX, path_new);
        int error = mirror_write_new(mirror, path_new, data);
        TRY(err_check_errno(reterr, error, "write '%s'", path_new));
    }
    for (int copy = first; copy <= last; copy++) {
        mirror_path(mirror, copy, MIRROR_NEW_SUFFIX, path_new);
        mirror_path(mirror, copy, "", path);
        TRY(err_check_errno(reterr, io_rename(io, path_new, path), "rename '%s'", path_new));
    }
    if (MUTANT(no_dir_sync)) {
        return PYR_OK;
    }
    /* If this fails, the renames may or may not be durable, so a retry is unsafe. */
    TRY(io_dir_commit(io, mirror->dir, reterr)); /* TWIN-1 */
    for (int copy = first; copy <= last && mirror->reserves_space; copy++) {
        struct io_file *file = nullptr;
        mirror_path(mirror, copy, MIRROR_NEW_SUFFIX, path_new);
        if (io_open(io, path_new, IO_OPEN_WRITE | IO_OPEN_CREATE, &file) == 0) {
            (void)mirror_reserve(io, file, (int64_t)data.count); /* TWIN-3 */
            io_close(io, file);
        }
    }
    return PYR_OK;
}

/* Return whether both copies exist, are identical, and have @bytes. */
static bool mirror_copies_match(const struct io_mirror *mirror, size_t bytes)
{
    struct bytes_mut copies[MIRROR_COPIES] = {0};
    bool is_match = true;

    for (int copy = 0; copy < MIRROR_COPIES && is_match; copy++) {
        char path[PATH_BYTES_MAX];
        mirror_path(mirror, copy, "", path);
        int error = io_path_load(mirror->io, path, (int64_t)bytes, &copies[copy]);
        is_match = error == 0 && copies[copy].count == bytes;
    }
    is_match = is_match && memcmp(copies[0].data, copies[1].data, bytes) == 0;
    io_free(mirror->io, copies[0].data);
    io_free(mirror->io, copies[1].data);
    return is_match;
}

/* Overwrite both copies with @data in place, one after the other. */
static enum pyr_err mirror_overwrite(const struct io_mirror *mirror,
                                     struct bytes data,
                                     struct pyr_error *reterr)
{
    for (int copy = 0; copy < MIRROR_COPIES; copy++) {
        char path[PATH_BYTES_MAX];
        struct io_file *file = nullptr;
        mirror_path(mirror, copy, "", path);
        int error = io_open(mirror->io, path, IO_OPEN_WRITE, &file);
        if (error == 0) {
            error = mirror_fill(mirror->io, file, data);
            io_close(mirror->io, file);
        }
        TRY(err_check_errno(reterr, error, "overwrite '%s'", path));
    }
    return PYR_OK;
}

enum pyr_err io_mirror_write(const struct io_mirror *mirror,
                             struct bytes data,
                             struct pyr_error *reterr)
{
    ASSERT(!mirror->may_overwrite || (data.count > 0 && data.count <= BLOCK_BYTES));

    enum pyr_err err = mirror_replace(mirror, 0, MIRROR_COPIES - 1, data, reterr);

    /* If the copies differ, only one of them may be intact, and a crash must not damage it. */
    if (err == PYR_ERR_DISK_FULL && mirror->may_overwrite &&
        mirror_copies_match(mirror, data.count)) {
        return mirror_overwrite(mirror, data, reterr); /* TWIN-4 */
    }
    return err;
}

/* -- Reading -- */

/* Rewrite the bad @copy with @data. On a full disk, remove it, because it may be outdated. */
static enum pyr_err mirror_repair(const struct io_mirror *mirror,
                                  int copy,
                                  struct bytes data,
                                  struct pyr_error *reterr)
{
    enum pyr_err err = mirror_replace(mirror, copy, copy, data, reterr);
    if (err != PYR_ERR_DISK_FULL) {
        return err;
    }
    char path[PATH_BYTES_MAX];
    mirror_path(mirror, copy, "", path);
    int error = io_remove(mirror->io, path);
    TRY(err_check_errno(reterr, error == ENOENT ? 0 : error, "remove '%s'", path));
    return io_dir_commit(mirror->io, mirror->dir, reterr);
}

/* Return whether a read failed with @error because of the state of that one file. */
static bool mirror_is_damage(int error)
{
    return error == ENOENT || error == EFBIG || io_error_is_damage(error);
}

/* Find the first intact one of @copies, for which io_path_load() returned @errors. */
static enum pyr_err mirror_choose(const struct io_mirror *mirror,
                                  const struct bytes_mut *copies,
                                  const int *errors,
                                  int *ret_copy,
                                  struct pyr_error *reterr)
{
    enum pyr_err first = PYR_OK;
    char path[PATH_BYTES_MAX];

    for (int copy = 0; copy < MIRROR_COPIES; copy++) {
        mirror_path(mirror, copy, "", path);
        if (errors[copy] != 0 && !mirror_is_damage(errors[copy])) {
            return err_set_errno(reterr, errors[copy], "read '%s'", path);
        }
    }
    for (int copy = 0; copy < MIRROR_COPIES; copy++) {
        if (errors[copy] == ENOENT) {
            continue;
        }
        struct pyr_error error;
        enum pyr_err err;
        mirror_path(mirror, copy, "", path);
        if (errors[copy] == EFBIG) {
            err = err_set(&error, PYR_ERR_CORRUPT, "'%s' is corrupt: it is too long", path);
        } else if (errors[copy] != 0) {
            err = err_set_errno(&error, errors[copy], "read '%s'", path);
        } else {
            const struct bytes data = {copies[copy].data, copies[copy].count};
            err = mirror->check(mirror->ctx, data, path, &error);
        }
        if (err == PYR_OK) {
            *ret_copy = copy;
            return PYR_OK;
        }
        if (first == PYR_OK) {
            first = err_set(reterr, err, "%s", error.message);
        }
    }
    if (first != PYR_OK) {
        return first;
    }
    return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s/%s' is missing", mirror->dir, mirror->name);
}

enum pyr_err io_mirror_read(const struct io_mirror *mirror,
                            struct io_mirror_contents *ret_contents,
                            struct pyr_error *reterr)
{
    struct bytes_mut copies[MIRROR_COPIES] = {0};
    int errors[MIRROR_COPIES];
    for (int copy = 0; copy < MIRROR_COPIES; copy++) {
        char path[PATH_BYTES_MAX];
        mirror_path(mirror, copy, "", path);
        errors[copy] = io_path_load(mirror->io, path, mirror->bytes_max, &copies[copy]);
    }
    int good = 0;
    enum pyr_err err = mirror_choose(mirror, copies, errors, &good, reterr);
    int other = 1 - good;
    const struct bytes data = {copies[good].data, copies[good].count};
    bool is_same = err == PYR_OK && errors[other] == 0 &&
                   bytes_equal(data, (struct bytes){copies[other].data, copies[other].count});
    io_free(mirror->io, copies[other].data);
    if (err == PYR_OK && !is_same && !mirror->is_read_only) {
        err = mirror_repair(mirror, other, data, reterr);
    }
    if (err != PYR_OK) {
        io_free(mirror->io, copies[good].data);
        return err;
    }
    *ret_contents = (struct io_mirror_contents){.data = copies[good], .had_bad_copy = !is_same};
    return PYR_OK;
}
