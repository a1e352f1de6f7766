/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Enlarges arrays and buffers from io_alloc(). Each call returns false, and changes nothing, if
 * memory runs out. New memory is zeroed, and is charged to the calling file's subsystem.
 */
#pragma once

#include "io/io.h"

/* Move the first @used elements of the array *@rows, which may be NULL, to a new one of @count. */
#define IO_RESIZE(io, rows, used, count) \
    io_resize_for(io, rows, sizeof(typeof(**(rows))), used, count, __FILE__)

/* Make the array *@rows hold at least @count elements. If *@capacity grows, it at least doubles. */
#define IO_RESERVE(io, rows, capacity, count) \
    io_reserve_for(io, rows, sizeof(typeof(**(rows))), capacity, count, __FILE__)

/* Make the struct bytes_mut *@buffer hold at least @bytes. Its contents may be discarded. */
#define IO_ENSURE(io, buffer, bytes, alignment) \
    io_ensure_for(io, buffer, bytes, alignment, __FILE__)

/** Implement IO_RESIZE. @rows points to the array's pointer. */
[[nodiscard]] bool io_resize_for(struct io *io,
                                 void *rows,
                                 size_t row_bytes,
                                 size_t used,
                                 size_t count,
                                 const char *file);

/** Implement IO_RESERVE. */
[[nodiscard]] bool io_reserve_for(struct io *io,
                                  void *rows,
                                  size_t row_bytes,
                                  size_t *capacity,
                                  size_t count,
                                  const char *file);

/** Implement IO_ENSURE. */
[[nodiscard]] bool io_ensure_for(struct io *io,
                                 struct bytes_mut *buffer,
                                 size_t bytes,
                                 size_t alignment,
                                 const char *file);
