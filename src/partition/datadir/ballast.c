/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/datadir/ballast.h"

#include "io/by_path.h"

#define BALLAST_NAME "ballast"

int64_t ballast_bytes(const struct dir *dir)
{
    char path[PATH_BYTES_MAX];
    struct io_stat stat;
    dir_path(dir, BALLAST_NAME, path);
    return io_stat(dir->io, path, &stat) == 0 ? stat.bytes : 0;
}

void ballast_resize(const struct dir *dir, int64_t bytes)
{
    char path[PATH_BYTES_MAX];
    struct io_file *file = nullptr;
    dir_path(dir, BALLAST_NAME, path);
    if (io_open(dir->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file) != 0) {
        return;
    }
    if (bytes > ballast_bytes(dir)) {
        IGNORE_ERROR(io_allocate(dir->io, file, bytes),
                     "the ballast takes only the space that is free");
    } else if (io_truncate(dir->io, file, bytes) == 0) {
        /* ext4 reuses freed blocks only after a sync. */
        IGNORE_ERROR(io_sync(dir->io, file), "the space then becomes free with the next sync");
    }
    io_close(dir->io, file);
}
