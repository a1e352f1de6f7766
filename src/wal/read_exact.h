/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A blocking read that treats a short result as an error.
 */
#ifndef WAL_READ_EXACT_H
#define WAL_READ_EXACT_H

#include <errno.h>

#include "io/full_io.h"

/** Fill @span from @position of @file. Return 0 or an errno value; EIO if the file ends early. */
MUST_CHECK static inline int wal_read_exact(struct io *io,
                                            struct io_file *file,
                                            struct bytes_mut span,
                                            int64_t position)
{
    size_t count = 0;
    int error = io_read_whole(io, file, span, position, &count);
    return error == 0 && count < span.count ? EIO : error;
}

#endif /* WAL_READ_EXACT_H */
