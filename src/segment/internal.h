/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internals of struct segment_log, private to this module. Use only on the log owner's thread.
 */
#pragma once

#include "segment/jobs.h"
#include "segment/log.h"

/* The blocks of the active segment that bypassed the WAL; see segment/bypass.h. */
struct segment_bypass {
    struct write_skip *ranges; /* Ascending. Each belongs to batches that are not yet appended. */
    size_t count;
    size_t capacity;
    uint32_t pinned_end; /* The end of those blocks, or of truncated ones; 0 if there are none. */
    uint32_t run_end; /* The end of the newest run; 0 once an append has reached its last block. */
    bool is_wanted;   /* A batch has tried to bypass the WAL since the last append began. */
    bool is_append_compatible; /* The running append neither rolls nor dirties the page cache. */
    bool is_unknown;           /* Recovery has not yet found the blocks; see `keeps_tail`. */
    bool is_closing;           /* Roll as soon as the segment is no longer pinned. */
};

/* The second copies of the segments; see segment/mirror.h. */
struct segment_mirror {
    bool is_on;      /* Jobs write both copies. Changes only while no job is running. */
    bool is_decided; /* segment_mirror_set() has been called. */
    bool is_wanted;
    bool has_new_copies;  /* Until the requested check ends, a bad second copy is not damage. */
    int64_t check_offset; /* The segments from here up to `check_end` await a check. */
    int64_t check_end;
};

/* The current versions of the rewritten segments; see segment/versions.h. */
struct segment_versions {
    struct segment_version_row *rows; /* In no order. */
    size_t count;
    size_t capacity;
    uint32_t generation; /* The highest one that the log has used. */
};

struct segment_log {
    struct io *io;
    struct file_cache *files;
    char *dir;
    struct log_id log;
    int64_t bytes_max; /* Maximum segment size. */
    int64_t age_max_ms;
    bool use_mmap;
    bool is_only_copy;
    const struct segment_guard *guard;

    struct segment **rows; /* Segments in offset order (SEG-7). */
    size_t count;
    size_t capacity;
    uint64_t tail_bytes;       /* The sum of the segments' `tail_bytes`. */
    uint64_t serial_last;      /* Last serial number given to a segment. */
    uint64_t rewritten_serial; /* Last one given to a segment in the compacted format, or 0. */
    /* Where the log ends while it has no segments: the end offset, the leader epoch at that offset,
     * and the running hash of all batches before that offset. */
    struct digest_entry first;
    int64_t offset_start;
    int64_t cleaned_end; /* See segment_log_cleaned_end. */
    struct segment_end synced;
    /* Sequence number of the newest saved copy of the log's last, partly filled disk block. */
    uint32_t tail_sequence;

    struct segment_bypass bypass;
    struct segment_mirror mirror;
    struct segment_versions versions;

    struct segment_epoch *epochs;
    size_t epoch_count;
    size_t epoch_capacity;
    size_t epochs_max;

    /* Segments past the log end that recovery renamed to *.deleted. Unlinking them is left to the
     * next removal job, to keep startup fast. */
    int64_t retired[SEGMENT_REMOVE_MAX];
    uint32_t retired_count;
    bool has_deleted_state; /* The next removal job also unlinks the file deleted.state. */

    /* Segments left over from before the log was emptied to continue at a later offset. They are
     * deleted once the log start offset reaches pre_reset_end. */
    int64_t *pre_reset;
    size_t pre_reset_count;
    size_t pre_reset_capacity;
    int64_t pre_reset_end;

    bool epochs_dirty;  /* The epoch file is out of date. */
    bool indexes_dirty; /* The active segment's .index and .timeindex may lack their last blocks. */
    bool dir_dirty;     /* The directory needs an fsync. */
    bool has_prepared;  /* A preallocated file for the next segment (next.prepared) exists. */
    bool was_buffered;  /* The last append did not use direct I/O. */
    bool has_failed;    /* SEG-6. */

    uint32_t running_jobs; /* Owner: jobs.c. One bit for each enum segment_job. */
};

/** Return the last segment, or NULL. */
struct segment *segment_log_last(const struct segment_log *log);

/** Return the log's end offset, the running hash of all its batches, and its last leader epoch. */
struct digest_entry segment_log_end_entry(const struct segment_log *log);

/** Return the index of the first segment that ends past @offset; the count if none does. */
size_t segment_log_index_of(const struct segment_log *log, int64_t offset);

/** Reserve capacity for @count more segments. */
enum pyr_err segment_log_reserve(struct segment_log *log, size_t count);

/** Reserve capacity for @count more epochs. */
enum pyr_err segment_log_reserve_epochs(struct segment_log *log, size_t count);

/** Append @segment to the list, which takes ownership. Capacity must be reserved. */
void segment_log_push(struct segment_log *log, struct segment *segment);

/** Replace the last blocks of @segment with @tails, which match its metadata or are NULL. The
 * segment takes ownership. */
void segment_log_set_tails(struct segment_log *log, struct segment *segment, uint8_t *tails);

/** Return whether @segment is complete and synced. */
static inline bool segment_is_sealed(const struct segment *segment)
{
    return segment->state != SEGMENT_STATE_OPEN && segment->state != SEGMENT_STATE_FULL;
}

/** Note that the files of @segment were replaced with those that @info describes. */
void segment_log_on_new_files(struct segment_log *log,
                              struct segment *segment,
                              const struct segment_info *info);

/** Return a copy of the epoch table, which the caller must free, or NULL if out of memory. */
struct segment_epoch *segment_log_copy_epochs(const struct segment_log *log);

/** Remove the segments at indexes [@first, @end), mark them deleted and free those that no reader
 * holds. */
void segment_log_drop(struct segment_log *log, size_t first, size_t end);

/** Replace the segments [@first, @end) with @segment, which covers the same offsets. Takes
 * ownership. Capacity for its version must be reserved (versions.h). */
void segment_log_replace(struct segment_log *log,
                         size_t first,
                         size_t end,
                         struct segment *segment);

struct segment_removal;

/** Plan the removal of the old segments that remain after the log was emptied and restarted at a
 * later offset (a reset). Returns false if there are none, or if the start offset of @log has not
 * yet been advanced past them. */
bool segment_pre_reset_removal_plan(struct segment_log *log, struct segment_removal *job);

/** Fill @ret_view with a snapshot of @segment that another thread can read. */
void segment_log_take_view(struct segment_log *log,
                           struct segment *segment,
                           struct segment_view *ret_view);

/** Add @row to the epoch table, which must have the capacity. Forget the oldest epoch if the table
 * would exceed its limit. */
void segment_log_add_epoch(struct segment_log *log, struct segment_epoch row);

/** Trim the front of the epoch table to the new log start @offset. */
void segment_log_trim_epochs(struct segment_log *log, int64_t offset);

/** Return the end position of the segment described by @info. The result's `digest` is a running
 * hash of the batches as they were appended, even if the segment has been compacted since. */
struct segment_end segment_end_of(const struct segment_info *info);

/** Free @log and its segments. No reader may still hold a reference (segment_view) to a segment. */
void segment_log_free(struct segment_log *log);

/** Return an error if the log has failed (SEG-6), else PYR_OK. */
enum pyr_err segment_log_check(const struct segment_log *log, struct pyr_error *reterr);

/** Mark the log as failed (SEG-6), unless @err is PYR_OK, PYR_ERR_DISK_FULL, PYR_ERR_NO_MEMORY or
 * PYR_ERR_INVALID. On a node, PYR_ERR_NOT_FOUND has the files recreated instead. */
void segment_log_record_error(struct segment_log *log, enum pyr_err err);

/** Return whether the active segment must not be rolled (SEG-18). */
bool segment_bypass_is_pinned(const struct segment_log *log);

/** Tell the append @job about the blocks that bypassed the WAL. Fails only if out of memory. */
enum pyr_err segment_bypass_plan(struct segment_log *log, struct segment_append *job);

/** Forget the blocks that bypassed the WAL and end at or before the segment's new end @position. */
void segment_bypass_advance(struct segment_log *log, uint32_t position);

/** Forget all blocks that bypassed the WAL, because their segment is no longer the active one. */
void segment_bypass_clear(struct segment_log *log);

/** Copy the error of a job to the caller's @reterr (may be NULL). */
static inline void segment_copy_error(struct pyr_error *reterr, const struct pyr_error *error)
{
    if (reterr) {
        *reterr = *error;
    }
}
