/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inspects and trims the part of a file that the kernel's page cache holds. Both calls are blocking
 * (io/io.h), and neither changes what a read returns.
 */
#pragma once

#include "io/io.h"

/** Return whether all @count bytes at @position of @file are known to be cached. Unlike
 * io_read_resident(), this starts no read-ahead. */
bool io_is_cached(struct io *io, struct io_file *file, int64_t position, size_t count);

/** Ask the kernel to free the cached pages in a range of @file. Dirty and mapped pages stay. */
void io_drop_cached(struct io *io, struct io_file *file, int64_t position, size_t count);
