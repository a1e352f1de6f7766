/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/repair/fill_file.h"

#include <errno.h>
#include <inttypes.h>

#include "base/assert.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "record/batch.h"
#include "segment/chain.h"
#include "segment/internal.h"

enum { FILL_READ_BYTES = 256 * KIB };

enum pyr_err fill_file_write(struct io *io,
                             const char *dir,
                             int64_t position,
                             struct bytes batches,
                             struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_file *file = nullptr;
    ASSERT(position >= 0);

    segment_path_join(path, dir, SEGMENT_FILL_FILE_NAME);
    int errnum = io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
    if (errnum == 0) {
        errnum = io_write_whole(io, file, batches, position, false);
    }
    io_close(io, file);
    if (errnum != 0) {
        fill_file_remove(io, dir); /* The disk may be full. */
    }
    return err_check_errno(reterr, errnum, "write '%s'", path);
}

/* Return the size of the intact batches at the start of @data. */
static size_t verified_prefix_bytes(struct bytes data)
{
    struct batch_header header;
    size_t bytes = 0;

    while (batch_read_verified(bytes_after(data, bytes), &header, nullptr) == PYR_OK) {
        bytes += header.bytes;
    }
    return bytes;
}

enum pyr_err fill_file_read(struct io *io,
                            const char *dir,
                            int64_t position,
                            int64_t position_end,
                            struct bytes_mut *ret_batches,
                            struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    uint8_t header[BATCH_HEADER_BYTES] = {0};
    struct segment_batch first;
    size_t count = 0;
    ASSERT(position >= 0 && position < position_end);

    segment_path_join(path, dir, SEGMENT_FILL_FILE_NAME);
    int errnum =
        io_path_read(io, path, (struct bytes_mut){header, sizeof header}, position, &count);
    TRY(err_check_errno(reterr, errnum, "read '%s'", path));
    size_t bytes = (size_t)MIN(position_end - position, FILL_READ_BYTES);
    if (segment_batch_peek(header, position_end - position, &first) == nullptr) {
        bytes = MAX(first.bytes, bytes);
    }

    uint8_t *data = io_alloc_raw(io, bytes, 1);
    errnum =
        data ? io_path_read(io, path, (struct bytes_mut){data, bytes}, position, &count) : ENOMEM;
    if (errnum != 0) {
        io_free(io, data);
        return err_set_errno(reterr, errnum, "read '%s'", path);
    }
    count = verified_prefix_bytes((struct bytes){data, count});
    if (count == 0) {
        io_free(io, data);
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "'%s' is damaged at position %" PRId64 "; run 'pyralog backup fill' again",
                       path, position);
    }
    ASSERT((int64_t)count <= position_end - position);
    *ret_batches = (struct bytes_mut){data, count};
    return PYR_OK;
}

void fill_file_remove(struct io *io, const char *dir)
{
    char path[PATH_BYTES_MAX];

    segment_path_join(path, dir, SEGMENT_FILL_FILE_NAME);
    IGNORE_ERROR(io_remove(io, path), "recovery removes the file");
}
