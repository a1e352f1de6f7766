/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/state_file.h"

#include <errno.h>
#include <stdio.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"
#include "io/mirror.h"
#include "segment/format.h"

static const char *const state_file_suffixes[] = {"", IO_MIRROR_SUFFIX};

static enum pyr_err state_file_check(void *,
                                     struct bytes data,
                                     const char *path,
                                     struct pyr_error *reterr)
{
    if (data.count > sizeof(uint32_t)) {
        const struct bytes checked = {data.data, data.count - sizeof(uint32_t)};
        if (get_le32(data.data + checked.count) == checksum_crc32c(0, checked)) {
            return PYR_OK;
        }
    }
    return err_set(reterr, PYR_ERR_CORRUPT, "'%s' is damaged, and has no intact copy", path);
}

enum pyr_err state_file_write(struct io *io,
                              const char *dir,
                              const char *name,
                              struct bytes data,
                              struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = io, .dir = dir, .name = name};

    return io_mirror_write(&mirror, data, reterr);
}

enum pyr_err state_file_read(struct io *io,
                             const char *dir,
                             const char *name,
                             int64_t bytes_max,
                             struct bytes_mut *ret_data,
                             struct pyr_error *reterr)
{
    const struct io_mirror mirror = {.io = io,
                                     .dir = dir,
                                     .name = name,
                                     .is_read_only = true,
                                     .bytes_max = bytes_max,
                                     .check = state_file_check};
    struct io_mirror_contents contents;

    TRY(io_mirror_read(&mirror, &contents, reterr));
    *ret_data = contents.data;
    return PYR_OK;
}

enum state_file_status state_file_repair(struct io *io, const char *dir, const char *name)
{
    const struct io_mirror mirror = {.io = io,
                                     .dir = dir,
                                     .name = name,
                                     .bytes_max = INT32_MAX,
                                     .check = state_file_check};
    struct io_mirror_contents contents;
    bool was_interrupted = false;

    for (size_t index = 0; index < COUNT_OF(state_file_suffixes); index++) {
        char path[PATH_BYTES_MAX];
        struct io_stat stat;
        (void)snprintf(path, sizeof path, "%s/%s%s" SEGMENT_NEW_SUFFIX, dir, name,
                       state_file_suffixes[index]);
        was_interrupted |= io_stat(io, path, &stat) == 0;
    }
    if (io_mirror_read(&mirror, &contents, nullptr) != PYR_OK) {
        return STATE_FILE_UNREADABLE;
    }
    io_free(io, contents.data.data);
    return contents.had_bad_copy && !was_interrupted ? STATE_FILE_REPAIRED : STATE_FILE_INTACT;
}

enum pyr_err state_file_remove(struct io *io,
                               const char *dir,
                               const char *name,
                               struct pyr_error *reterr)
{
    for (size_t index = 0; index < COUNT_OF(state_file_suffixes); index++) {
        char path[PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "%s/%s%s", dir, name, state_file_suffixes[index]);
        int errnum = io_remove(io, path);
        TRY(err_check_errno(reterr, errnum == ENOENT ? 0 : errnum, "cannot remove '%s'", path));
    }
    return PYR_OK;
}
