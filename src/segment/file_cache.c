/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/file_cache.h"

#include <errno.h>

#include "base/assert.h"

/* -- Handles -- */

static enum pyr_err open_one(struct io *io,
                             const struct segment_handle_options *options,
                             enum segment_kind kind,
                             struct io_file **ret_file,
                             struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    segment_path(path, options->dir, options->offset_base, kind, SEGMENT_SUFFIX_NONE);
    uint32_t flags = IO_OPEN_READ | (options->is_writable ? (uint32_t)IO_OPEN_WRITE : 0);
    int errnum = io_open(io, path, flags, ret_file);
    if (errnum == ENOENT) {
        return err_set(reterr, PYR_ERR_NOT_FOUND, "'%s' does not exist", path);
    }
    return err_check_errno(reterr, errnum, "open '%s'", path);
}

static enum pyr_err map_log(struct segment_handle *handle, struct pyr_error *reterr)
{
    int64_t bytes = 0;
    int errnum = io_bytes(handle->io, handle->log, &bytes);
    if (errnum == 0 && bytes > 0) {
        errnum = io_map(handle->io, handle->log, (size_t)bytes, &handle->log_map);
    }
    TRY(err_check_errno(reterr, errnum, "map a segment"));
    handle->log_map_bytes = (size_t)bytes;
    ASSERT(handle->log_map || bytes == 0);
    return PYR_OK;
}

static enum pyr_err open_files(struct segment_handle *handle,
                               const struct segment_handle_options *options,
                               struct pyr_error *reterr)
{
    TRY(open_one(handle->io, options, SEGMENT_KIND_LOG, &handle->log, reterr));
    TRY(open_one(handle->io, options, SEGMENT_KIND_DIGEST, &handle->digest, reterr));
    if (options->use_mmap) {
        TRY(map_log(handle, reterr));
    }
    return PYR_OK;
}

enum pyr_err segment_handle_open(struct io *io,
                                 const struct segment_handle_options *options,
                                 struct segment_handle **ret_handle,
                                 struct pyr_error *reterr)
{
    ASSERT(!options->is_writable || !options->use_mmap);

    struct segment_handle *handle = io_alloc(io, sizeof *handle, alignof(struct segment_handle));
    if (!handle) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a segment's handle");
    }
    handle->io = io;
    handle->is_writable = options->is_writable;
    atomic_init(&handle->references, 1);

    enum pyr_err err = open_files(handle, options, reterr);
    if (err != PYR_OK) {
        segment_handle_release(handle);
        return err;
    }
    *ret_handle = handle;
    return PYR_OK;
}

void segment_handle_acquire(struct segment_handle *handle)
{
    unsigned before = atomic_fetch_add_explicit(&handle->references, 1, memory_order_relaxed);
    ASSERT(before > 0);
}

void segment_handle_release(struct segment_handle *handle)
{
    if (!handle) {
        return;
    }
    unsigned before = atomic_fetch_sub_explicit(&handle->references, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before > 1) {
        return;
    }
    if (handle->log_map) {
        io_unmap(handle->io, handle->log_map, handle->log_map_bytes);
    }
    io_close(handle->io, handle->direct);
    io_close(handle->io, handle->digest);
    io_close(handle->io, handle->log);
    io_free(handle->io, handle->notes);
    io_free(handle->io, handle->resident);
    io_free(handle->io, handle);
}

/* -- The cache -- */

void file_cache_init(struct file_cache *files, struct io *io, uint32_t handles_max)
{
    ASSERT(handles_max > 0);
    *files = (struct file_cache){
        .io = io,
        .handles_max = handles_max,
        .handles_allowed = handles_max,
        .shortages_seen = io_file_shortages(io),
        .allocate_bytes_max = SEGMENT_ALLOCATE_BYTES_MAX,
        .direct_batch_bytes = SEGMENT_DIRECT_BATCH_BYTES,
        .direct_buffer_bytes = SEGMENT_DIRECT_BUFFER_BYTES,
        .lent_max = UINT64_MAX,
    };
}

void file_cache_deinit(struct file_cache *files)
{
    ASSERT(files->handle_count == 0);
    ASSERT(list_is_empty(&files->lru));

    file_cache_free_buffers(files);
}

void file_cache_free_buffers(struct file_cache *files)
{
    while (files->buffer_count > 0) {
        io_free(files->io, files->buffers[--files->buffer_count]);
    }
}

static uint8_t *acquire_full_buffer(struct file_cache *files)
{
    if (files->buffer_count > 0) {
        return files->buffers[--files->buffer_count];
    }
    /* Backed by a huge page, the buffer is physically contiguous, so a write needs one DMA transfer
     * segment instead of hundreds. */
    size_t bytes = files->direct_buffer_bytes;
    if (bytes < IO_LARGE_PAGE_BYTES / 2) {
        return io_alloc_raw(files->io, bytes, BLOCK_BYTES);
    }
    return io_alloc_raw(files->io, (size_t)align_up(bytes, IO_LARGE_PAGE_BYTES),
                        IO_LARGE_PAGE_BYTES);
}

struct bytes_mut file_cache_acquire_buffer(struct file_cache *files, size_t append_bytes)
{
    size_t bytes = files->direct_buffer_bytes;
    uint8_t *data = nullptr;

    if (files->buffer_count > 0 || files->lent_count < files->lent_max) {
        data = acquire_full_buffer(files);
    } else {
        /* Many logs may flush at once. Their records are in the write cache, which therefore also
         * bounds these buffers. A write starts with the segment's last block. */
        bytes = MIN(bytes, (size_t)align_up(append_bytes, BLOCK_BYTES) + (2 * (size_t)BLOCK_BYTES));
        data = io_alloc_raw(files->io, bytes, BLOCK_BYTES);
    }
    if (!data) {
        return (struct bytes_mut){0};
    }
    if (bytes == files->direct_buffer_bytes) {
        files->lent_count++;
    }
    return (struct bytes_mut){data, bytes};
}

void file_cache_release_buffer(struct file_cache *files, struct bytes_mut buffer)
{
    if (buffer.count == files->direct_buffer_bytes) {
        ASSERT(files->lent_count > 0);
        files->lent_count--;
        if (files->buffer_count < MIN(files->lent_max, SEGMENT_DIRECT_BUFFERS_MAX)) {
            files->buffers[files->buffer_count++] = buffer.data;
            return;
        }
    }
    io_free(files->io, buffer.data);
}

struct segment_handle *file_cache_get(struct file_cache *files,
                                      struct segment *segment,
                                      uint32_t map_bytes,
                                      bool is_writable)
{
    ASSERT(segment->state != SEGMENT_STATE_DELETED);

    struct segment_handle *handle = segment->handle;
    if (!handle || handle->log_map_bytes < map_bytes || (is_writable && !handle->is_writable)) {
        return nullptr;
    }
    if (handle->log_map && handle->log_map_bytes < segment->info.end.position) {
        /* The segment has grown past its cached mapping, so treat this as a cache miss. */
        return nullptr;
    }
    list_remove(&segment->lru_link);
    list_push_back(&files->lru, &segment->lru_link);
    segment_handle_acquire(handle);
    return handle;
}

static void evict_down_to(struct file_cache *files, uint32_t count)
{
    while (files->handle_count > count) {
        file_cache_evict(files, container_of(list_first(&files->lru), struct segment, lru_link));
    }
}

void file_cache_shrink_if_needed(struct file_cache *files)
{
    uint64_t shortages = io_file_shortages(files->io);

    if (shortages != files->shortages_seen) {
        files->shortages_seen = shortages;
        evict_down_to(files, files->handle_count / 2);
        files->handles_allowed = MAX(files->handle_count, 1);
    }
}

void file_cache_regrow(struct file_cache *files)
{
    files->handles_allowed +=
        MIN(files->handles_allowed, files->handles_max - files->handles_allowed);
}

void file_cache_put(struct file_cache *files,
                    struct segment *segment,
                    struct segment_handle *handle)
{
    ASSERT(files->handle_count <= files->handles_max);
    ASSERT(segment->state != SEGMENT_STATE_DELETED); /* SEG-5 */
    if (segment->handle == handle) {
        return;
    }
    file_cache_evict(files, segment);
    evict_down_to(files, files->handles_allowed - 1);
    segment_handle_acquire(handle);
    segment->handle = handle;
    list_push_back(&files->lru, &segment->lru_link);
    files->handle_count++;
    ASSERT(files->handle_count <= files->handles_max); /* SEG-5 */
}

void file_cache_evict(struct file_cache *files, struct segment *segment)
{
    ASSERT(!segment->handle || files->handle_count > 0);

    struct segment_handle *handle = segment->handle;
    if (!handle) {
        return;
    }
    list_remove(&segment->lru_link);
    files->handle_count--;
    segment->handle = nullptr;
    segment_handle_release(handle);
}
