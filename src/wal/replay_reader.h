/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A buffered reader with read-ahead, for WAL replay.
 *
 * The WAL files are a sequence of flushes; a flush is a header and the entries written with it.
 * A window of a few MiB moves forward over the files. While the caller parses one buffer, a job
 * reads the next piece into the other. The unconsumed end of the previous piece is copied into
 * headroom in front of the new one. The buffers use huge pages, which the device fills twice as
 * fast.
 *
 *      file       ....[ flush ][ flush ][ flush ][ fl|ush ]..........
 *      buffer 0        |<-------- held ------------->|
 *      buffer 1                          [ free |kept|<-- read ahead -->|
 *
 * The WAL is normally written and read with O_DIRECT. Data that happens to be in the page cache is
 * read from there, which is much faster. But the cache can differ from the device:
 *
 *   - After a failed sync, buffered appends remain cached as clean pages that the device never
 *     received. They would disappear at the next power loss.
 *   - Some file systems keep a stale cached page after a direct write.
 *
 * So a cached flush may be missing from the device if it was a buffered write, and may only look
 * corrupt if it fails validation. In either case the caller calls wal_window_bypass_cache() and
 * rereads the flush from the device (REPL-4).
 *
 * Invariants:
 *   WIN-1  While a read-ahead job runs, nothing else touches the WAL range that it reads, its
 *          buffer or its file descriptor.
 *
 * Threads: the caller's; blocks. Memory: two buffers, enlarged for a long flush.
 */
#pragma once

#include "wal/files.h"

/* Size of one read during WAL replay, or an eighth of the WAL file size if that is less. */
#define WAL_WINDOW_BYTES (4 << 20)

/* One read of a WAL file. */
struct wal_piece {
    const struct wal_file *file;
    struct io *io;
    struct io_file *device;
    struct io_file *view; /* The file opened for buffered I/O; NULL forces a direct read. */
    const uint8_t *map;
    int64_t position;
    struct bytes_mut span;
    int error;      /* Result: 0 or an errno value. */
    bool is_cached; /* Result: the data came from the page cache. */
    struct io_job job;
    bool is_running;
};

struct wal_window {
    const struct wal_files *files; /* Borrowed. */
    struct io_loop *loop;          /* Runs read-ahead jobs; NULL disables read-ahead. */
    size_t piece_bytes;            /* Size of one read. */
    /* Space reserved at the start of each buffer for bytes left over from the previous read. */
    size_t headroom_bytes;
    uint8_t *buffers[2];
    size_t bytes_max[2];
    uint32_t turn; /* Which of the two read buffers is in use. */
    /* The current contents: `count` bytes of `file` from `position`. */
    const uint8_t *data;
    const struct wal_file *file;
    int64_t position;
    size_t count;
    bool is_cached;      /* Some of the buffered data came from the page cache. */
    bool bypasses_cache; /* Read from the device only, never from the page cache. */
    uint64_t bytes_read;
    /* Read-ahead: the next piece of the file, in the second buffer. */
    bool has_ahead;
    struct wal_piece ahead;
    /* The WAL file that `view` refers to. `view` is a second descriptor, without O_DIRECT. */
    const struct wal_file *view_file;
    struct io_file *view; /* NULL if unavailable. */
    const uint8_t *map;   /* Used only for mincore, never read. */
};

/** Initialize @window, an empty read buffer for the WAL files @files. If @loop is not NULL,
 * background jobs on that event loop read ahead. */
void wal_window_init(struct wal_window *window,
                     const struct wal_files *files,
                     struct io_loop *loop);

/** Free the buffers. Accepts a zeroed @window. */
void wal_window_deinit(struct wal_window *window);

/** Point *@ret_data at @bytes of @file at @position, reading whatever is not buffered yet. The data
 * is valid until the next call. A block that is unreadable or cut off reads as zeros, and marks the
 * file as damaged. Errors: PYR_ERR_NO_MEMORY, PYR_ERR_IO. Blocks. */
enum pyr_err wal_window_read(struct wal_window *window,
                             const struct wal_file *file,
                             int64_t position,
                             size_t bytes,
                             const uint8_t **ret_data,
                             struct pyr_error *reterr);

/** Discard the buffered data, and bypass the page cache until wal_window_allow_cache(). */
void wal_window_bypass_cache(struct wal_window *window);

/** Undo wal_window_bypass_cache(), so that @window reads through the page cache again. */
void wal_window_allow_cache(struct wal_window *window);
