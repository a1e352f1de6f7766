/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/salvage.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "segment/format.h"
#include "segment/remove.h"

enum { SALVAGE_CHUNK_BYTES = 64 * BLOCK_BYTES };

struct salvage {
    struct io *io;
    const char *dir;
    uint8_t *chunk;
    int shortage; /* The errno value of a call that lacked memory or descriptors, or 0. */
    /* The results of the last salvage_read_file(). */
    int64_t file_bytes;
    int64_t bad_bytes;
};

/* Return whether a call that has returned @errnum succeeded, and record a shortage. */
static bool salvage_check(struct salvage *salvage, int errnum)
{
    if (err_is_shortage(err_from_errno(errnum))) {
        salvage->shortage = errnum;
    }
    return errnum == 0;
}

/* Read the first @count bytes of the chunk at @position, with zeros for its unreadable blocks. */
static int salvage_read_chunk(struct salvage *salvage,
                              struct io_file *file,
                              int64_t position,
                              size_t count)
{
    const struct bytes_mut whole = {salvage->chunk, (size_t)align_up(count, BLOCK_BYTES)};
    size_t got = 0;
    ASSERT(position >= 0 && position % BLOCK_BYTES == 0); /* For direct I/O. */
    ASSERT(count > 0 && count <= SALVAGE_CHUNK_BYTES);

    int errnum = io_read_whole(salvage->io, file, whole, position, &got);
    if (!io_error_is_damage(errnum)) {
        return errnum;
    }
    struct io_salvage found;
    TRY_ERRNO(io_read_around_damage(file, whole, position, UINT32_MAX, &found));
    salvage->bad_bytes += (int64_t)found.bad_count * BLOCK_BYTES;
    return 0;
}

/* Read @file, and write it to @copy unless that is NULL. */
static int salvage_read_open_file(struct salvage *salvage,
                                  struct io_file *file,
                                  struct io_file *copy)
{
    salvage->bad_bytes = 0;
    TRY_ERRNO(io_bytes(salvage->io, file, &salvage->file_bytes));
    int64_t end = salvage->file_bytes;

    for (int64_t at = 0; at < end; at += SALVAGE_CHUNK_BYTES) {
        size_t count = (size_t)MIN(end - at, SALVAGE_CHUNK_BYTES);
        TRY_ERRNO(salvage_read_chunk(salvage, file, at, count));
        if (copy) {
            TRY_ERRNO(io_write_whole(salvage->io, copy, (struct bytes){salvage->chunk, count}, at,
                                     false));
        }
    }
    return 0;
}

/* Read all of the file @name, and write it to @copy unless that is NULL. Direct I/O keeps a bad
 * sector from failing the reads of the blocks that share its page. */
static int salvage_read_file(struct salvage *salvage, const char *name, struct io_file *copy)
{
    struct io *io = salvage->io;
    struct io_file *file = nullptr;
    char path[PATH_BYTES_MAX];

    if (!segment_path_try_join(path, salvage->dir, name)) {
        return ENAMETOOLONG;
    }
    int errnum = io_open(io, path, IO_OPEN_READ | IO_OPEN_DIRECT, &file);
    TRY_ERRNO(errnum == EINVAL ? io_open(io, path, IO_OPEN_READ, &file) : errnum);
    errnum = salvage_read_open_file(salvage, file, copy);
    io_close(io, file);
    return errnum;
}

/* Return whether the file that was read last looks like one on a device that has failed. */
static bool salvage_read_nothing(const struct salvage *salvage)
{
    return salvage->file_bytes > BLOCK_BYTES && salvage->bad_bytes >= salvage->file_bytes;
}

static bool is_sealed_log(const struct io_entry *entry, int64_t active_base)
{
    int64_t base = 0;
    enum segment_kind kind;
    enum segment_suffix suffix;

    return segment_name_parse(entry->name, &base, &kind, &suffix) &&
           suffix == SEGMENT_SUFFIX_NONE && kind == SEGMENT_KIND_LOG && base != active_base;
}

static bool is_always_read_by_recovery(const struct io_entry *entry, int64_t active_base)
{
    int64_t base = 0;
    enum segment_kind kind;
    enum segment_suffix suffix;

    if (!segment_name_parse(entry->name, &base, &kind, &suffix)) {
        return entry->kind == IO_KIND_FILE && strcmp(entry->name, SEGMENT_PREPARED_FILE_NAME) != 0;
    }
    return suffix == SEGMENT_SUFFIX_NONE && !is_sealed_log(entry, active_base);
}

/* Write the readable blocks of the file @name to @copy, and sync it. */
static int salvage_write_copy(struct salvage *salvage, const char *name, struct io_file *copy)
{
    TRY_ERRNO(io_truncate(salvage->io, copy, 0));
    TRY_ERRNO(salvage_read_file(salvage, name, copy));
    return salvage_read_nothing(salvage) ? EIO : io_sync(salvage->io, copy);
}

/* The copy is written under the name of a preallocated segment, which recovery deletes. A crash
 * between the two renames leaves the file missing, which recovery also treats as corruption. */
static bool salvage_replace(struct salvage *salvage, const char *name)
{
    struct io *io = salvage->io;
    struct io_file *copy = nullptr;
    char path[PATH_BYTES_MAX];
    char path_new[PATH_BYTES_MAX];
    ASSERT(strcmp(name, SEGMENT_PREPARED_FILE_NAME) != 0); /* The copy would overwrite it. */

    segment_path_join(path, salvage->dir, name);
    segment_path_join(path_new, salvage->dir, SEGMENT_PREPARED_FILE_NAME);
    int errnum = io_open(io, path_new, IO_OPEN_WRITE | IO_OPEN_CREATE, &copy);
    if (errnum == 0) {
        errnum = salvage_write_copy(salvage, name, copy);
    }
    io_close(io, copy);
    if (!salvage_check(salvage, errnum)) {
        IGNORE_ERROR(io_remove(io, path_new), "the first error is reported");
        return false;
    }
    return segment_quarantine(io, salvage->dir, name, nullptr) == PYR_OK &&
           salvage_check(salvage, io_rename(io, path_new, path)) &&
           salvage_check(salvage, io_sync_dir(io, salvage->dir));
}

/* Replace each sealed .log among @entries that has bad sectors. Return whether there was one. */
static bool salvage_sealed_logs(struct salvage *salvage,
                                const struct io_entries *entries,
                                int64_t active_base)
{
    bool is_replaced = false;

    for (size_t index = 0; index < entries->count; index++) {
        const struct io_entry *entry = &entries->rows[index];
        if (is_sealed_log(entry, active_base) &&
            salvage_check(salvage, salvage_read_file(salvage, entry->name, nullptr)) &&
            salvage->bad_bytes > 0) {
            is_replaced |= salvage_replace(salvage, entry->name);
        }
    }
    return is_replaced;
}

/* Find and replace what has kept recovery from reading the log. Return whether there was a file. */
static bool salvage_entries(struct salvage *salvage,
                            const struct io_entries *entries,
                            int64_t active_base)
{
    const char *found = nullptr;

    for (size_t index = 0; index < entries->count; index++) {
        const struct io_entry *entry = &entries->rows[index];
        if (!is_always_read_by_recovery(entry, active_base)) {
            continue;
        }
        if (!salvage_check(salvage, salvage_read_file(salvage, entry->name, nullptr)) ||
            salvage_read_nothing(salvage) || (found && salvage->bad_bytes > 0)) {
            return false;
        }
        if (salvage->bad_bytes > 0) {
            found = entry->name;
        }
    }
    if (found) {
        return salvage_replace(salvage, found);
    }
    return salvage_sealed_logs(salvage, entries, active_base);
}

enum pyr_err segment_salvage(struct io *io,
                             const char *dir,
                             int64_t active_base,
                             bool *ret_is_replaced,
                             struct pyr_error *reterr)
{
    struct salvage salvage = {.io = io,
                              .dir = dir,
                              .chunk = io_alloc(io, SALVAGE_CHUNK_BYTES, BLOCK_BYTES)};
    struct io_entries entries = {0};

    *ret_is_replaced = false;
    if (salvage_check(&salvage, salvage.chunk ? io_list(io, dir, &entries) : ENOMEM)) {
        *ret_is_replaced = salvage_entries(&salvage, &entries, active_base);
        io_entries_free(io, &entries);
    }
    io_free(io, salvage.chunk);
    return err_check_errno(reterr, salvage.shortage, "cannot replace the unreadable files in '%s'",
                           dir);
}
