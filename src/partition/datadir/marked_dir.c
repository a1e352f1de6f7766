/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/datadir/marked_dir.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/limits.h"
#include "io/by_path.h"
#include "io/mirror.h"

#define LOCK_WAIT_NS  UINT64_C(1000000000)
#define LOCK_RETRY_NS UINT64_C(20000000)

/* -- The directory -- */

enum pyr_err marked_dir_read_content(struct io *io,
                                     const char *path,
                                     const char *marker_name,
                                     enum dir_content *ret_content,
                                     struct pyr_error *reterr)
{
    char copy_name[PATH_BYTES_MAX];
    (void)snprintf(copy_name, sizeof copy_name, "%s" IO_MIRROR_SUFFIX, marker_name);
    struct io_entries entries;
    TRY(io_dir_list(io, path, &entries, reterr));

    enum dir_content content = CONTENT_EMPTY;
    for (size_t index = 0; index < entries.count; index++) {
        const char *entry = entries.rows[index].name;
        if (strcmp(entry, marker_name) == 0 || strcmp(entry, copy_name) == 0) {
            content = CONTENT_MARKED;
            break;
        }
        if (strcmp(entry, DIR_LOCK_NAME) != 0 && !io_mirror_owns(marker_name, entry)) {
            content = CONTENT_FOREIGN;
        }
    }
    io_entries_free(io, &entries);
    *ret_content = content;
    return PYR_OK;
}

/* Create the directory and sync its parent; otherwise a power failure could lose the whole
 * store. */
static enum pyr_err dir_create(struct io *io, const char *path, struct pyr_error *reterr)
{
    int error = io_create_dir(io, path);
    if (error == EACCES) {
        return err_set(reterr, err_from_errno(error),
                       "cannot create '%s': permission denied for user %u; create the directory "
                       "and give it to that user",
                       path, io_user_id());
    }
    TRY(err_check_errno(reterr, error, "create directory '%s'", path));
    return io_dir_sync_parent(io, path, reterr);
}

enum pyr_err marked_dir_check(struct io *io,
                              const char *path,
                              bool must_exist,
                              struct pyr_error *reterr)
{
    struct io_stat stat;
    int error = io_stat(io, path, &stat);
    if (error == ENOENT && must_exist) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "no directory at '%s'", path);
    }
    if (error == ENOENT) {
        return dir_create(io, path, reterr);
    }
    TRY(err_check_errno(reterr, error, "stat '%s'", path));
    if (stat.kind != IO_KIND_DIR) {
        return err_set(reterr, PYR_ERR_INVALID, "'%s' is not a directory", path);
    }
    if (!stat.is_own) {
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "directory '%s' belongs to another user; run as that user, or give it to "
                       "this one: chown -R %u %s",
                       path, io_user_id(), path);
    }
    return PYR_OK;
}

enum pyr_err marked_dir_lock(struct io_loop *loop,
                             const char *path,
                             struct io_file **ret_lock,
                             struct pyr_error *reterr)
{
    struct io *io = io_loop_io(loop);
    char lock_path[PATH_BYTES_MAX];
    (void)snprintf(lock_path, sizeof lock_path, "%s/" DIR_LOCK_NAME, path);
    uint64_t deadline_ns = io_now_mono_ns(io) + LOCK_WAIT_NS;
    int64_t holder = 0;
    int error = io_lock(io, lock_path, &holder, ret_lock);
    while (error == EWOULDBLOCK && io_now_mono_ns(io) < deadline_ns) {
        io_loop_wait(loop, io_now_mono_ns(io) + LOCK_RETRY_NS);
        error = io_lock(io, lock_path, &holder, ret_lock);
    }
    if (error == EWOULDBLOCK && holder == 0) {
        return err_set(reterr, PYR_ERR_LOCKED, "directory '%s' is open in another process", path);
    }
    if (error == EWOULDBLOCK) {
        return err_set(reterr, PYR_ERR_LOCKED, "directory '%s' is open in process %" PRId64, path,
                       holder);
    }
    return err_check_errno(reterr, error, "lock '%s'", lock_path);
}

/* -- The text of a marker file -- */

const char *marker_line_value(char **cursor, const char *key)
{
    size_t key_bytes = strlen(key);
    char *line = *cursor;
    if (strncmp(line, key, key_bytes) != 0 || line[key_bytes] != ' ') {
        return nullptr;
    }
    char *end = strchr(line, '\n');
    if (!end) {
        return nullptr;
    }
    *end = '\0';
    *cursor = end + 1;
    return line + key_bytes + 1;
}

bool marker_number_parse(const char *text, uint32_t *ret_number)
{
    if (!text || text[0] < '0' || text[0] > '9') {
        return false;
    }
    char *end = nullptr;
    unsigned long long number = strtoull(text, &end, 10);
    *ret_number = (uint32_t)number;
    return *end == '\0' && number <= UINT32_MAX;
}

bool marker_checksum_matches(const char *text, size_t bytes)
{
    const char *check = strstr(text, "\ncheck ");
    if (!check || strlen(text) != bytes) {
        return false;
    }
    size_t covered = (size_t)(check + 1 - text);
    uint32_t crc = checksum_crc32c(0, (struct bytes){(const uint8_t *)text, covered});
    char expected[32];
    (void)snprintf(expected, sizeof expected, "check %08x\n", crc);
    return strcmp(text + covered, expected) == 0;
}

struct bytes marker_add_checksum(char *text)
{
    size_t bytes = strlen(text);
    uint32_t crc = checksum_crc32c(0, (struct bytes){(const uint8_t *)text, bytes});
    int check = snprintf(text + bytes, DIR_MARKER_BYTES_MAX - bytes, "check %08x\n", crc);
    ASSERT(check > 0);
    ASSERT(bytes + (size_t)check < DIR_MARKER_BYTES_MAX);
    return (struct bytes){(const uint8_t *)text, bytes + (size_t)check};
}
