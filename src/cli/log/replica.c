/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/log/replica - opening a data folder: its marker, and which logs it has.
 */
#include "cli/log/replica.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "segment/format.h"

enum {
    LOGS_MIN = 16,
    DECIMAL = 10,
    NUMBER_MAX = 1 << 30, /* Of what a marker counts. */
};

/* -- Files -- */

enum pyr_err replica_map(const struct replica *replica,
                         const char *name,
                         struct replica_file *ret_file,
                         struct pyr_error *reterr)
{
    struct replica_file file = {.data = NULL};
    struct io_file *handle = NULL;
    int64_t bytes = 0;
    ASSERT(name != NULL);

    int written = snprintf(file.path, sizeof file.path, "%s/%s", replica->path, name);
    if (written < 0 || (size_t)written >= sizeof file.path) {
        return err_set(reterr, PYR_ERR_INVALID, "the path of '%s' is too long", name);
    }
    int error = io_open(replica->io, file.path, IO_OPEN_READ, &handle);
    if (error == 0) {
        error = io_bytes(replica->io, handle, &bytes);
    }
    if (error == 0 && bytes > 0) {
        error = io_map(replica->io, handle, (size_t)bytes, &file.data);
    }
    io_close(replica->io, handle);
    if (error != 0) {
        return err_set_errno(reterr, error, "read '%s'", file.path);
    }
    file.count = (size_t)bytes;
    *ret_file = file;
    return PYR_OK;
}

void replica_unmap(const struct replica *replica, struct replica_file *file)
{
    if (file->data) {
        ASSERT(file->count > 0);
        io_unmap(replica->io, file->data, file->count);
    }
    file->data = NULL;
    file->count = 0;
}

/* -- Texts -- */

/* Find what stands behind the word @key, at the beginning of a line of @text. */
static struct bytes line_find(struct bytes text, const char *key)
{
    size_t key_bytes = strlen(key);
    ASSERT(key_bytes > 0);

    for (size_t at = 0; at + key_bytes < text.count; at++) {
        bool is_begin = at == 0 || text.data[at - 1] == '\n';
        if (is_begin && memcmp(text.data + at, key, key_bytes) == 0) {
            const uint8_t *from = text.data + at + key_bytes;
            const uint8_t *end = memchr(from, '\n', text.count - at - key_bytes);
            return (struct bytes){from, end ? (size_t)(end - from) : 0};
        }
    }
    return (struct bytes){NULL, 0};
}

/* Read the decimal number that @text is; -1 if it is none. */
static int64_t number_get(struct bytes text)
{
    int64_t number = 0;
    ASSERT(text.data != NULL || text.count == 0);
    for (size_t index = 0; index < text.count; index++) {
        uint8_t digit = (uint8_t)(text.data[index] - '0');
        if (digit >= DECIMAL || number > NUMBER_MAX) {
            return -1;
        }
        number = number * DECIMAL + digit;
    }
    return text.count > 0 ? number : -1;
}

static int digit_get(uint8_t sign)
{
    static const char digits[] = "0123456789abcdef";
    const char *at = sign ? strchr(digits, sign) : NULL;
    ASSERT(!at || at < digits + 16);
    return at ? (int)(at - digits) : -1;
}

/* Read the 32 hexadecimal digits of @text; false if it is anything else. */
static bool id_get(struct bytes text, uint8_t *ret_id)
{
    uint8_t id[LOG_ID_BYTES];
    if (text.count != 2 * sizeof id) {
        return false;
    }
    for (size_t index = 0; index < sizeof id; index++) {
        int high = digit_get(text.data[2 * index]);
        int low = digit_get(text.data[2 * index + 1]);
        if (high < 0 || low < 0) {
            return false;
        }
        id[index] = (uint8_t)(high << 4 | low);
    }
    memcpy(ret_id, id, sizeof id);
    return true;
}

/* -- The store -- */

static enum pyr_err marker_read(struct replica *replica, struct pyr_error *reterr)
{
    struct replica_file file = {.data = NULL};
    enum pyr_err err = replica_map(replica, "pyralog.store", &file, reterr);
    if (err == PYR_ERR_NOT_FOUND) {
        return err_set(reterr, err, "'%s' is no store: it has no 'pyralog.store'", replica->path);
    }
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(file.path[0] != '\0');
    struct bytes text = {file.data, file.count};
    int64_t format = number_get(line_find(text, "pyralog-store "));
    int64_t shards = number_get(line_find(text, "shards "));
    int64_t journals = number_get(line_find(text, "journals "));
    if (format > 1) {
        err = err_set(reterr, PYR_ERR_VERSION, "'%s' is of format %d, this program knows 1",
                      file.path, (int)format);
    } else if (format < 0 || shards < 1 || shards > FOLDER_SHARDS_MAX || journals < 0 ||
               !id_get(line_find(text, "storage "), replica->storage_id)) {
        err = err_set(reterr, PYR_ERR_CORRUPT, "'%s' makes no sense", file.path);
    }
    replica->shards = (uint32_t)shards;
    replica->journals = (uint32_t)journals;
    replica_unmap(replica, &file);
    return err;
}

/* Take the lock, if the folder has one: a copy of a store may come without. */
static enum pyr_err lock_take(struct replica *replica, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;
    int64_t holder = 0;
    ASSERT(replica->lock == NULL);
    int written = snprintf(path, sizeof path, "%s/lock", replica->path);
    if (written < 0 || (size_t)written >= sizeof path) {
        return err_set(reterr, PYR_ERR_INVALID, "the path '%s' is too long", replica->path);
    }
    if (io_stat(replica->io, path, &stat) != 0) {
        return PYR_OK;
    }
    int error = io_lock(replica->io, path, &holder, &replica->lock);
    if (error == EWOULDBLOCK) {
        return err_set(reterr, PYR_ERR_LOCKED, "folder '%s' is open in process %lld", replica->path,
                       (long long)holder);
    }
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "lock '%s'", path);
}

/* Take the folder @name if a log lives there; a deleted one does not. */
static enum pyr_err log_take(struct replica *replica, const char *name, struct pyr_error *reterr)
{
    struct replica_log log = {.offset_start = 0};
    struct replica_file file = {.data = NULL};
    char path[PATH_BYTES_MAX];
    ASSERT(name[0] != '\0');
    static const char deleted[] = "-deleted";
    size_t bytes = strlen(name);
    bool is_deleted =
        bytes >= sizeof deleted && strcmp(name + bytes + 1 - sizeof deleted, deleted) == 0;
    bool is_log = bytes < sizeof log.name && !is_deleted;
    (void)snprintf(path, sizeof path, "%s/%s", name, SEGMENT_METADATA_FILE_NAME);
    if (!is_log || replica_map(replica, path, &file, NULL) != PYR_OK) {
        return PYR_OK;
    }
    is_log = id_get(line_find((struct bytes){file.data, file.count}, "log_id: "), log.id.value);
    replica_unmap(replica, &file);
    if (!is_log) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s/%s' names no log", replica->path, path);
    }
    if (replica->log_count == replica->log_room) {
        size_t room = replica->log_room * 2 + LOGS_MIN;
        struct replica_log *logs = realloc(replica->logs, room * sizeof *logs);
        if (!logs) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for the table of logs");
        }
        replica->logs = logs;
        replica->log_room = room;
    }
    (void)snprintf(log.name, sizeof log.name, "%s", name);
    replica->logs[replica->log_count++] = log;
    return PYR_OK;
}

static enum pyr_err logs_find(struct replica *replica, struct pyr_error *reterr)
{
    struct io_entries entries;
    enum pyr_err err = PYR_OK;
    int error = io_list(replica->io, replica->path, &entries);
    if (error != 0) {
        return err_set_errno(reterr, error, "list '%s'", replica->path);
    }
    ASSERT(entries.rows != NULL || entries.count == 0);
    for (size_t index = 0; index < entries.count && err == PYR_OK; index++) {
        if (entries.rows[index].kind == IO_KIND_FOLDER) {
            err = log_take(replica, entries.rows[index].name, reterr);
        }
    }
    io_entries_free(replica->io, &entries);
    return err;
}

static int by_id(const void *left, const void *right)
{
    const struct replica_log *one = left;
    const struct replica_log *two = right;
    ASSERT(one != NULL);
    return memcmp(one->id.value, two->id.value, LOG_ID_BYTES);
}

static int by_name(const void *left, const void *right)
{
    const struct replica_log *one = left;
    const struct replica_log *two = right;
    ASSERT(one != NULL);
    return strcmp(one->name, two->name);
}

enum pyr_err replica_open(struct io *io,
                          const char *path,
                          struct replica *ret_replica,
                          struct pyr_error *reterr)
{
    struct replica *replica = ret_replica;
    *replica = (struct replica){.io = io, .path = path};
    ASSERT(path != NULL);

    enum pyr_err err = marker_read(replica, reterr);
    if (err == PYR_OK) {
        err = lock_take(replica, reterr);
    }
    if (err == PYR_OK) {
        err = logs_find(replica, reterr);
    }
    if (err == PYR_OK && replica->log_count > 0) {
        qsort(replica->logs, replica->log_count, sizeof *replica->logs, by_id);
        err = replica_journals_read(replica, reterr);
        qsort(replica->logs, replica->log_count, sizeof *replica->logs, by_name);
    }
    return err;
}

void replica_close(struct replica *replica)
{
    for (size_t index = 0; index < replica->log_count; index++) {
        free(replica->logs[index].rows);
    }
    for (size_t index = 0; index < replica->file_count; index++) {
        ASSERT(replica->files != NULL);
        replica_unmap(replica, &replica->files[index]);
    }
    free(replica->logs);
    free(replica->files);
    if (replica->lock) {
        io_close(replica->io, replica->lock);
    }
    *replica = (struct replica){.io = NULL};
}
