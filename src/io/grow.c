/* SPDX-License-Identifier: Apache-2.0 */
#include "io/grow.h"

bool io_resize_for(struct io *io,
                   void *rows,
                   size_t row_bytes,
                   size_t used,
                   size_t count,
                   const char *file)
{
    void *old = nullptr;
    void *grown = io_alloc_for(io, count * row_bytes, alignof(max_align_t), true, file);
    if (!grown) {
        return false;
    }
    memcpy(&old, rows, sizeof old);
    if (old) {
        memcpy(grown, old, used * row_bytes);
    }
    io_free(io, old);
    memcpy(rows, &grown, sizeof grown);
    return true;
}

bool io_reserve_for(struct io *io,
                    void *rows,
                    size_t row_bytes,
                    size_t *capacity,
                    size_t count,
                    const char *file)
{
    if (count <= *capacity) {
        return true;
    }
    size_t wanted = MAX(count, 2 * *capacity);
    if (!io_resize_for(io, rows, row_bytes, *capacity, wanted, file)) {
        return false;
    }
    *capacity = wanted;
    return true;
}

bool io_ensure_for(struct io *io,
                   struct bytes_mut *buffer,
                   size_t bytes,
                   size_t alignment,
                   const char *file)
{
    if (bytes <= buffer->count) {
        return true;
    }
    uint8_t *data = io_alloc_for(io, bytes, alignment, true, file);
    if (!data) {
        return false;
    }
    io_free(io, buffer->data);
    *buffer = (struct bytes_mut){data, bytes};
    return true;
}
