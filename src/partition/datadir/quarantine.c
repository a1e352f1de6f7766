/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/datadir/quarantine - what must not stay in a data folder is moved, and never removed.
 *
 *     <data>/odd                       -->  <data>/quarantine/odd.0
 *     <data>/{pyralog.store,wal,...}   -->  <data>/quarantine/store.0/
 *
 * Nothing is overwritten: the number is the first that is free. A store that was set aside is one
 * like any other, and the offline tools read it where it lies.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "partition/datadir/datadir.h"

enum { QUARANTINE_TRIES = 10000 };

/* Write a path in quarantine/ that begins with @name, and is free, to @ret_path. */
static enum pyr_err place_find(struct folder *folder,
                               const char *name,
                               char *ret_path,
                               struct pyr_error *reterr)
{
    ASSERT(folder->lock);
    ASSERT(name);

    char to[PATH_BYTES_MAX];
    folder_path(folder, FOLDER_QUARANTINE_NAME, to);
    int error = io_make_folder(folder->io, to);
    if (error != 0 && error != EEXIST) {
        return err_set_errno(reterr, error, "make folder '%s'", to);
    }
    struct io_stat stat;
    for (int number = 0; number < QUARANTINE_TRIES; number++) {
        (void)snprintf(ret_path, PATH_BYTES_MAX, "%s/%s.%d", to, name, number);
        if (io_stat(folder->io, ret_path, &stat) == ENOENT) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_IO, "no free name for '%s' in '%s'", name, to);
}

/* Make durable what was moved from @folder into the folder at @path. */
static int moves_sync(struct folder *folder, const char *path)
{
    ASSERT(folder->lock);
    ASSERT(path);

    int error = io_sync_folder(folder->io, path);
    return error != 0 ? error : io_sync_folder(folder->io, folder->path);
}

enum pyr_err folder_quarantine(struct folder *folder, const char *name, struct pyr_error *reterr)
{
    ASSERT(folder->lock);
    ASSERT(folder->shards <= FOLDER_SHARDS_MAX);

    char from[PATH_BYTES_MAX];
    char to[PATH_BYTES_MAX];
    char kept[PATH_BYTES_MAX];
    folder_path(folder, name, from);
    folder_path(folder, FOLDER_QUARANTINE_NAME, to);
    enum pyr_err err = place_find(folder, name, kept, reterr);
    if (err != PYR_OK) {
        return err;
    }
    int error = io_rename(folder->io, from, kept);
    if (error == 0) {
        error = moves_sync(folder, to);
    }
    if (error != 0) {
        return err_set_errno(reterr, error, "move '%s' to '%s'", from, kept);
    }
    folder->quarantined++;
    return PYR_OK;
}

/* Move the entry @name of @folder into the folder at @path. */
static int entry_move(struct folder *folder, const char *name, const char *path)
{
    char from[PATH_BYTES_MAX];
    char to[PATH_BYTES_MAX];
    ASSERT(folder->lock);
    ASSERT(strcmp(name, FOLDER_LOCK_NAME) != 0);

    folder_path(folder, name, from);
    int bytes = snprintf(to, sizeof to, "%s/%s", path, name);
    return bytes < (int)sizeof to ? io_rename(folder->io, from, to) : ENAMETOOLONG;
}

/* Move the store into the new folder at @path. Its marker goes first: a folder without one is not
 * opened, unless it is empty, and this one has quarantine/ (FLD-5). */
static int store_move(struct folder *folder, const char *path)
{
    char quarantine[PATH_BYTES_MAX];
    struct io_entries entries = {0};
    ASSERT(folder->lock);
    ASSERT(path);

    folder_path(folder, FOLDER_QUARANTINE_NAME, quarantine);
    int error = io_make_folder(folder->io, path);
    error = error != 0 ? error : moves_sync(folder, quarantine);
    error = error != 0 ? error : entry_move(folder, FOLDER_MARKER_NAME, path);
    error = error != 0 ? error : moves_sync(folder, path);
    error = error != 0 ? error : io_list(folder->io, folder->path, &entries);
    if (error != 0) {
        return error;
    }
    for (size_t index = 0; index < entries.count && error == 0; index++) {
        const char *name = entries.rows[index].name;
        bool stays =
            strcmp(name, FOLDER_LOCK_NAME) == 0 || strcmp(name, FOLDER_QUARANTINE_NAME) == 0;
        error = stays ? 0 : entry_move(folder, name, path);
    }
    io_entries_free(folder->io, &entries);
    return error != 0 ? error : moves_sync(folder, path);
}

enum pyr_err folder_set_aside(struct folder *folder, char *ret_path, struct pyr_error *reterr)
{
    ASSERT(folder->lock);
    ASSERT(ret_path);

    enum pyr_err err = place_find(folder, "store", ret_path, reterr);
    if (err != PYR_OK) {
        return err;
    }
    int error = store_move(folder, ret_path);
    if (error != 0) {
        return err_set_errno(reterr, error, "move the store '%s' to '%s'", folder->path, ret_path);
    }
    folder->quarantined++;
    return folder_begin(folder, folder->shards, reterr);
}
