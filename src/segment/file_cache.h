/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reference-counted handles to open segment files, and an LRU cache of them.
 *
 * A handle holds a segment's .log file, its .digest file (hashes that verify the batches), and
 * optionally a memory mapping. It is immutable, so any thread with a reference can keep reading
 * while the segment is deleted or replaced.
 *
 * The logs of one shard share a cache, which only the shard's thread uses. Opening a file blocks,
 * so after a miss another thread opens the handle, and it is added to the cache afterward.
 *
 * If the process runs out of file descriptors, the cache gives up half of its handles, and grows
 * again step by step.
 *
 * Invariants:
 *   SEG-5  The cache of open segment files never exceeds its capacity, and never keeps a file of a
 *          deleted segment open.
 */
#pragma once

#include <stdatomic.h>

#include "base/limits.h"
#include "base/list.h"
#include "io/io.h"
#include "segment/segment.h"

/* The open files of a segment. */
struct segment_handle {
    atomic_uint references;
    struct io *io;
    struct io_file *log;
    struct io_file *digest;
    const uint8_t *log_map; /* NULL unless mapped. */
    size_t log_map_bytes;
    bool is_writable;
    /* The active segment's .log, opened for direct I/O by an append job, or NULL. Only the shard's
     * thread uses this field (bypass.h). */
    struct io_file *direct;
    struct chunk_notes *_Atomic notes;       /* NULL until drop_behind.c needs them. */
    struct resident_index *_Atomic resident; /* NULL until resident_index.c loads it. */
    _Atomic uint64_t search_count;           /* The searches of the index file until then. */
};

/* A cache of open segment files, and a pool of buffers for direct I/O. */
struct file_cache {
    struct io *io;
    uint32_t handles_max;     /* Each handle uses up to three file descriptors. */
    uint32_t handles_allowed; /* The current capacity, which is lower after a shortage. */
    uint32_t handle_count;
    uint64_t shortages_seen;      /* See io_file_shortages(). */
    struct list lru;              /* Segments with a cached handle, least recently used first. */
    uint32_t direct_batch_bytes;  /* An append whose first batch is this large uses direct I/O. */
    uint32_t direct_buffer_bytes; /* Maximum size of a direct write. */
    int64_t allocate_bytes_max;   /* Maximum space that a segment preallocates at a time. */
    uint8_t *buffers[SEGMENT_DIRECT_BUFFERS_MAX]; /* Free direct I/O buffers. */
    uint32_t buffer_count;
    uint64_t lent_count; /* The buffers of direct_buffer_bytes that are in use. */
    uint64_t lent_max;   /* Further buffers are only as large as their appends. */
    bool checks_files;   /* Appends and syncs look for deleted files (segment/file_check.h). */
    bool has_old_clocks; /* Version 0.3.0 or earlier may have written some of the segments. */
};

struct segment_handle_options {
    const char *dir;
    int64_t offset_base;
    bool is_writable;
    bool use_mmap;
};

/** Set up @files for at most @handles_max handles. */
void file_cache_init(struct file_cache *files, struct io *io, uint32_t handles_max);

/** Free the buffers of @files. All logs that used it must be closed. */
void file_cache_deinit(struct file_cache *files);

/** Open a segment's files; release them with segment_handle_release. Blocks; any thread.
 * PYR_ERR_NOT_FOUND means that the segment was deleted meanwhile and must be looked up again. */
enum pyr_err segment_handle_open(struct io *io,
                                 const struct segment_handle_options *options,
                                 struct segment_handle **ret_handle,
                                 struct pyr_error *reterr);

/** Return a direct I/O buffer for an append of @append_bytes, which may take several writes. The
 * buffer is empty if memory runs out. Release it with file_cache_release_buffer. */
struct bytes_mut file_cache_acquire_buffer(struct file_cache *files, size_t append_bytes);

/** Release @buffer, which may be empty. */
void file_cache_release_buffer(struct file_cache *files, struct bytes_mut buffer);

/** Free the direct I/O buffers that are not in use. */
void file_cache_free_buffers(struct file_cache *files);

/** Add a reference to @handle. Thread-safe. */
void segment_handle_acquire(struct segment_handle *handle);

/** Drop a reference to @handle (may be NULL). The last one closes the files, which may block.
 * Thread-safe. */
void segment_handle_release(struct segment_handle *handle);

/** Return a new reference to the cached handle of @segment. Returns NULL if no handle is cached, if
 * the handle maps fewer than @map_bytes bytes, or if @is_writable is set and the handle is
 * read-only. */
struct segment_handle *file_cache_get(struct file_cache *files,
                                      struct segment *segment,
                                      uint32_t map_bytes,
                                      bool is_writable);

/** Cache @handle for @segment, evicting the oldest if full. The cache takes its own reference. */
void file_cache_put(struct file_cache *files,
                    struct segment *segment,
                    struct segment_handle *handle);

/** Halve the number of cached handles and the capacity, if any thread has found no free file
 * descriptor since the last call. */
void file_cache_shrink_if_needed(struct file_cache *files);

/** Double the capacity, up to `handles_max`. */
void file_cache_regrow(struct file_cache *files);

/** Evict the handle of @segment, if cached. */
void file_cache_evict(struct file_cache *files, struct segment *segment);
