/* SPDX-License-Identifier: Apache-2.0 */
/*
 * struct wal and the functions that the files in src/wal share. Private to this module.
 *
 * A flush is one disk write of a group of WAL entries. Unfinished flushes form a list in WAL order:
 *
 *   order_first                                                        order_last
 *     IN_FLIGHT -> WRITTEN -> IN_FLIGHT -> QUEUED -> QUEUED -> GATHERING
 *         |                                   ^
 *         +- retired from the front, in       +- queue_first
 *            order, once it is WRITTEN
 *
 * Threads: used only by the thread that owns the WAL.
 */
#pragma once

#include "io/full_io.h"
#include "wal/checkpoint.h"
#include "wal/files.h"
#include "wal/replay.h"
#include "wal/summary.h"

enum wal_flush_state {
    WAL_FLUSH_STATE_FREE,
    /* This WAL write is still collecting entries in memory; its position is already assigned. */
    WAL_FLUSH_STATE_GATHERING,
    WAL_FLUSH_STATE_QUEUED,    /* Accepts no more entries, and is ready to be written. */
    WAL_FLUSH_STATE_IN_FLIGHT, /* The buffer is pinned. */
    WAL_FLUSH_STATE_OPEN,      /* Being filled through the page cache; see buffered_append.c. */
    WAL_FLUSH_STATE_WRITTEN, /* The write is complete; earlier WAL writes may still be in flight. */
    WAL_FLUSH_STATE_STAGING, /* Not a flush: the buffer holds blocks for segments (bypass.c). */
};

/* A write of the blocks that an indirect entry refers to, and then the sync of their file. */
struct wal_block_write {
    struct io_transfer transfer;
    struct wal_flush *staging; /* The buffer that holds the blocks until they are written. */
};

/* A WAL flush (one group-commit write) and its buffer. */
struct wal_flush {
    enum wal_flush_state state;
    uint8_t *data;
    uint32_t capacity;
    struct wal *wal;
    struct wal_flush *next; /* Next WAL write in log order, or next in the free list. */
    struct wal_file *file;
    struct wal_flush_header header;
    uint64_t seed; /* Checksum seed for the entries of this WAL write. */
    /* Bytes used by the header and the entries, including any entries that are copied from the
     * previous WAL write for redundancy. */
    uint32_t used;
    uint32_t entry_count; /* Repeats included. */
    /* Number of entries that record a truncation, a log reset or the epoch (Raft's currentTerm).
     * The next WAL write repeats these entries for redundancy. */
    uint32_t state_count;
    uint32_t state_bytes; /* The size of those entries. */
    uint32_t written;     /* For buffered appends: bytes already in the page cache. */
    bool needs_durable;   /* An entry in this WAL write must reach stable storage. */
    bool is_due;          /* Submit this WAL write as soon as possible. */
    uint64_t deadline_ns; /* Submit by this time. */
    uint64_t start_ns;    /* Submission time, if latency is measured. */
    /* When the write of the flush, or before that of its first blocks, started; 0 until then. */
    uint64_t first_write_ns;
    struct io_transfer transfer;
    struct wal_block_write bypass[WAL_BYPASS_WRITES_MAX];
    int64_t bypass_position; /* Where the batches of the last indirect entry start. */
    uint32_t bypass_count;
    /* The block writes or syncs in flight. Once the flush is closed, 0 means that its blocks are
     * durable. A staging buffer counts the writes from its memory. */
    uint32_t bypass_running;
    uint32_t bypass_bytes; /* The size of the blocks. */
};

/* A copy of a WAL entry that records a log's truncation, reset or new epoch (Raft's currentTerm).
 * The copy goes into the next WAL write, so that a repair can recover the entry if the original is
 * damaged. */
struct wal_repeat {
    struct wal_entry entry;
    uint8_t payload[WAL_STATE_PAYLOAD_BYTES_MAX];
};

/* A WAL entry's priority, which sets how many spare WAL files must remain after it is written. */
enum wal_class {
    WAL_CLASS_DATA,  /* Leaves two. */
    WAL_CLASS_STATE, /* Leaves one. */
    /* The entry that records a checkpoint may use the last spare WAL file, since a checkpoint frees
     * files. */
    WAL_CLASS_MARK,
};

/* State for syncing, one by one, the WAL files that have non-durable writes. */
struct wal_sync {
    bool is_running;
    struct io_op op;
    uint64_t upto;         /* WAL position that will be durable once the files are synced. */
    struct wal_file *file; /* The file being synced. */
    uint64_t start_ns;     /* When the sync of the first file was submitted. */
};

/* The length to which WAL files may grow, and that above which they shrink. */
struct wal_file_limit {
    uint64_t bytes;
    uint64_t oversize_bytes;
};

/* State for extending WAL files that are not yet full size (grow.c). It uses the same background
 * job as file creation (prealloc.c). */
struct wal_growth {
    /* The limits that the load and the free space have set, or zeros. The lower ones apply. */
    struct wal_file_limit by_load;
    struct wal_file_limit by_space;
    struct wal_prepare step;
    struct wal_file *file;   /* The WAL file that is being resized. */
    uint64_t limit_bytes;    /* Files grow to this length; 0 if they may reach their full size. */
    uint64_t oversize_bytes; /* Longer files shrink to `limit_bytes`. */
    bool is_shrink_due;      /* There may be such a file. */
    bool is_disk_full;       /* The last attempt to extend a file failed for lack of space. */
    struct io_timer retry_timer; /* Delays the next attempt to extend a WAL file after a failure. */
    uint64_t slot_ns;            /* The reserved slot of the disk scheduler, or 0. */
    struct io_timer slot_timer;
};

enum wal_checkpoint_state {
    WAL_CHECKPOINT_NONE,
    WAL_CHECKPOINT_WRITING, /* A job is writing the checkpoint file. */
    /* The checkpoint file is durable, but the WAL entry that records it is not appended yet. */
    WAL_CHECKPOINT_MARKING,
    WAL_CHECKPOINT_MARKED, /* The checkpoint's WAL entry is appended but not yet durable. */
};

struct wal {
    /* Configuration. */
    struct io_loop *loop;
    struct io *io;
    char dir[PATH_BYTES_MAX];
    char checkpoint_dir[PATH_BYTES_MAX];
    struct wal_options options; /* With defaults filled in. */
    struct wal_identity identity;

    /* State. */
    enum wal_state state;
    struct pyr_error reason; /* Why the WAL failed. */
    struct wal_counters counters;
    bool may_compress; /* See wal_allow_compression(). */

    /* Files. */
    struct wal_files files;
    struct wal_file *active; /* The WAL file that receives the next write, if that write fits. */
    uint64_t run;
    /* The WAL has started to use the spare files that it reserves for metadata, such as truncations
     * and checkpoints. Appends of records wait until that reserve is refilled. */
    bool is_reserve_taken;
    bool is_prepare_due; /* Another spare WAL file may need to be created or recycled. */
    bool is_disk_full;   /* The last file creation failed for lack of space. */
    bool is_preparing;
    bool is_watched;       /* The owner calls wal_check_files(), and handles an abandoned WAL. */
    bool is_check_due;     /* See wal_check_files(). */
    bool has_failed_check; /* Result of the job that checks the files. */
    bool is_abandoned;     /* See wal_abandon(). */
    struct io_job prepare_job;
    struct wal_prepare prepare;
    struct wal_run run_file; /* The contents of `run`. The job that creates a file updates them. */
    /* wal_zero_bytes() of zeros for filling new files, then one block for file headers. */
    uint8_t *zeros;
    struct wal_growth growth;

    /* Opening. */
    struct wal_dual_file checkpoint_file; /* The loaded checkpoint file. */
    struct bytes body;            /* The body of the checkpoint file, which is opaque to the WAL. */
    uint64_t replay_durable_upto; /* How far the WAL was durable, according to the checkpoint. */
    bool is_checkpoint_final;     /* See `is_final` in struct wal_replay_options. */
    bool has_lost_run;            /* Neither copy of the `run` file is intact. */
    struct wal_replay replay;

    /* Flushes. */
    /* Where the WAL ends, not counting the group-commit write that is still collecting entries. */
    struct wal_link link;
    uint64_t entries_end; /* WAL position after the last entry. */
    struct wal_flush *flushes;
    /* Number of WAL write buffers: the configured number, plus one for oversized entries. */
    uint32_t flush_count;
    /* One allocation for all WAL write buffers except the one for oversized entries. */
    uint8_t *gather_memory;
    uint8_t *large_memory; /* NULL until an entry needs it. */
    struct wal_flush *free_first;
    struct wal_flush *large; /* The WAL write buffer for oversized entries; NULL while in use. */
    struct wal_flush *order_first;
    struct wal_flush *order_last;
    struct wal_flush *queue_first;
    struct wal_flush *gathering;
    /* The range of the WAL that is currently reserved for buffered appends, or NULL. Each such
     * append writes its entry into the range through the page cache. */
    struct wal_flush *open;
    /* Size of the WAL range reserved for appends that go through the page cache; doubles with each
     * new range. */
    uint32_t extent_bytes;
    /* The WAL position just past the last write that is closed to new entries. */
    uint64_t tail_end;
    uint32_t average_flush_bytes; /* A moving average. */
    uint32_t in_flight;
    uint32_t bypass_running;   /* The sum over all flushes. */
    struct wal_flush *staging; /* The buffer that takes the next blocks, or NULL. */
    uint32_t staging_count;    /* The buffers that hold blocks. */
    uint64_t released_count;   /* See wal_released_buffers(). */
    /* True if the most recently closed WAL write has no new entries. It may hold repeated ones. */
    bool is_last_empty;
    bool has_written; /* This run of the process has closed a WAL write. */
    /* Copies of the entries that change a log's state, such as truncations. The next WAL write
     * repeats them for redundancy. Holds two lists of WAL_STATE_ENTRIES_MAX entries, used
     * alternately. */
    struct wal_repeat *repeats;
    /* For redundancy, each WAL write repeats the previous write's truncations, epoch changes and
     * log resets. `repeats` holds two lists of such entries: one from the previous write and one
     * from the current write. This is the index (0 or 1) of the current write's list. */
    uint32_t repeat_list;
    /* Number of truncations, epoch changes and log resets in the previous WAL write. The next write
     * repeats them for redundancy. */
    uint32_t repeat_count;
    struct wal_summary *summary;
    uint64_t measured_ns; /* When the last flush that measured the device completed. */

    /* Positions. */
    uint64_t written_position;
    uint64_t durable_position;
    uint64_t sync_start_ns;  /* See wal_take_sync_start_ns(). */
    uint64_t durable_wanted; /* A caller is waiting for this position to be durable. */
    /* WAL position after the last write that still needs a sync; 0 if there is none. */
    uint64_t unsynced_end;
    struct wal_sync sync;

    /* Timers. */
    struct io_timer gather_timer;
    struct io_timer idle_timer;
    struct io_timer retry_timer;
    /* When gather_timer submits the buffered entries, or IO_TIME_NEVER if it is not running. */
    uint64_t gather_timer_ns;
    bool is_idle_timed;
    uint64_t idle_position; /* The durable position when the WAL became idle. */
    uint64_t idle_from_ns;  /* When the WAL became idle. */
    /* The last pause before an append was longer than options.idle_ns, but shorter than
     * WAL_TRICKLE_NS. Shorter pauses do not count. */
    bool is_trickling;
    /* When the next flush is due at the latest, to prove that the last one was durable. It is
     * IO_TIME_NEVER if no caller waited for the last one. */
    uint64_t proof_due_ns;
    /* Equals `entries_end` if only commit offsets, whose loss does no harm, follow the last flush
     * that needs a proof. */
    uint64_t optional_end;
    bool is_clean_written; /* The last WAL write, which marks a clean shutdown, has been started. */

    /* Checkpoint. */
    struct wal_checkpoint_work checkpoint;
    uint64_t final_position; /* See wal_set_final_position(); 0 if there is none. */
    struct wal_link resume;  /* Where replay would begin. */
    struct wal_link *resume_points;
    uint32_t resume_point_count;
    uint32_t resume_points_max;
};

/* -- wal.c -- */

/** Advance checkpoints, flushes, syncs, preallocation and shutdown as far as possible. */
void wal_poll(struct wal *wal);

/** Put the WAL into the FAILED state with @error, unless it has already failed (WAL-4). */
void wal_fail(struct wal *wal, const struct pyr_error *error);

/** Change to @state, asserting that the transition is allowed. */
void wal_state_set(struct wal *wal, enum wal_state state);

/** Set up the timers of a zeroed @wal. */
void wal_timers_init(struct wal *wal);

/* -- flush.c -- */

/** Take a free buffer that holds @bytes. Errors: PYR_ERR_BUSY and PYR_ERR_NO_MEMORY. */
enum pyr_err wal_buffer_take(struct wal *wal,
                             uint64_t bytes,
                             struct wal_flush **ret_buffer,
                             struct pyr_error *reterr);

/** Give back @flush, which wal_buffer_take() has returned. */
void wal_buffer_release(struct wal *wal, struct wal_flush *flush);

/** Return PYR_ERR_BUSY, because no buffer is free. */
enum pyr_err wal_report_no_buffer(struct wal *wal, struct pyr_error *reterr);

/** Copy @entry into the WAL write that is collecting entries, starting one if needed. Errors are
 * those of wal_append(). */
enum pyr_err wal_flush_append(struct wal *wal,
                              const struct wal_entry *entry,
                              enum wal_class class,
                              uint64_t *ret_position,
                              struct pyr_error *reterr);

/** Stop adding entries to the current WAL write: fill in its header and queue it for submission. */
void wal_flush_close(struct wal *wal);

/** Queue a WAL write with @flags and no new entries. Return false if there is no space or buffer
 * for it. */
bool wal_flush_empty(struct wal *wal, uint16_t flags);

/** Stop adding entries to the current write buffer, if any, and start a new one with space for an
 * entry of @entry_bytes. If @extent_bytes is nonzero, reserve that many bytes of the WAL file for
 * the new buffer, or the rest of the file if less remains. Errors as for wal_append(). */
enum pyr_err wal_flush_begin(struct wal *wal,
                             uint64_t entry_bytes,
                             uint32_t extent_bytes,
                             enum wal_class class,
                             struct wal_flush **ret_flush,
                             struct pyr_error *reterr);

/** Release the oldest WAL flushes (group-commit writes) that have completed, and advance the
 * written and durable positions. */
void wal_flush_retire(struct wal *wal);

/** Submit the queued WAL writes to the disk, keeping at most `depth` in flight. Also submit the
 * write that is still collecting entries, if it is due. */
void wal_flush_submit(struct wal *wal);

/** Fail the WAL because the operation @what on @file returned the errno value @error. */
void wal_flush_fail(struct wal *wal, const struct wal_file *file, const char *what, int error);

/* -- bypass.c -- */

/** Make sure that a staging buffer has space for @bytes. The caller then calls wal_bypass_start()
 * or wal_bypass_cancel(). Errors are those of wal_buffer_take(). */
enum pyr_err wal_bypass_reserve(struct wal *wal, uint64_t bytes, struct pyr_error *reterr);

/** Undo wal_bypass_reserve(), if it was called. */
void wal_bypass_cancel(struct wal *wal);

/** Copy @blocks into the reserved space, and start writing them for @flush. */
void wal_bypass_start(struct wal *wal, struct wal_flush *flush, const struct wal_blocks *blocks);

/** Start syncing the files that the blocks of @flush were written to, unless @flush still gathers
 * entries or one of those writes is in flight. */
void wal_bypass_sync(struct wal *wal, struct wal_flush *flush);

/** Close the files that the blocks of @flush were written to. */
void wal_bypass_release(struct wal *wal, struct wal_flush *flush);

/** Return the size of the blocks that one flush may refer to. */
uint64_t wal_bypass_group_bytes(const struct wal *wal);

/* -- sync.c -- */

/** Start syncing the WAL files that have unsynced writes, if needed and not already under way. */
void wal_flush_sync(struct wal *wal);

/* -- buffered_append.c -- */

/** Write @entry to the page cache. WAL entries are written in groups; @entry joins the open group
 * or starts a new one. Errors as for wal_append(); a write error fails the WAL. May block. */
enum pyr_err wal_buffered_append(struct wal *wal,
                                 const struct wal_entry *entry,
                                 uint64_t *ret_position,
                                 struct pyr_error *reterr);

/** Close the group of WAL entries that wal_buffered_append has been writing to the page cache, so
 * that the next entry starts a new group. */
void wal_buffered_close(struct wal *wal);

/** Advance the WAL's written position past the entries appended through the page cache so far, if
 * all earlier writes are complete. */
void wal_buffered_advance(struct wal *wal);

/* -- checkpoint.c -- */

/** Record @link as a point at which WAL replay can start, unless it is too close to the previous
 * such point. */
void wal_resume_point_add(struct wal *wal, const struct wal_link *link);

/** Advance the running checkpoint: append the WAL entry that records it, or free old WAL files once
 * that entry is durable (WAL-5). */
void wal_checkpoint_advance(struct wal *wal);

/* -- check.c -- */

/** Start the check of the files, if it is due and no other file job is running. */
void wal_check_start(struct wal *wal);

/* -- prealloc.c -- */

/** Continue preallocating the spare WAL file that is in progress, or start a new one if too few
 * spare files are ready. */
void wal_prealloc_start(struct wal *wal);

/** Return the length to which WAL files may grow now. */
uint64_t wal_growth_bytes_max(const struct wal *wal);

/** Try again to create a WAL file after a failure. This is the callback of retry_timer. */
void wal_prealloc_on_timer(struct io_timer *timer);

/* -- grow.c -- */

/* Space that data appends must leave free in a WAL file that is still growing. It is reserved for
 * control entries, such as truncations and checkpoints, and for WAL writes that have only a
 * header. */
#define WAL_GROWTH_HEADROOM_BYTES (32 * KIB)

/** Return the length for a file that is created now. */
uint64_t wal_new_file_bytes(const struct wal *wal);

/** Return a file that is too short for a waiting entry, or NULL. */
struct wal_file *wal_growth_awaited_file(const struct wal *wal);

/** Start extending the WAL file if too little space lies ahead of the write position and no other
 * file job is running. */
void wal_growth_start(struct wal *wal);

/** Callback of growth.retry_timer and growth.slot_timer. */
void wal_growth_retry(struct io_timer *timer);

/** Allocate an I/O buffer, in huge pages if it is large enough. */
uint8_t *wal_alloc_io_buffer(struct wal *wal, size_t bytes);
