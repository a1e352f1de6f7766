/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletion, quarantine and replacement of segment files, and retention.
 *
 * A segment's .log file is always deleted before its index files. After a crash in between,
 * recovery just removes the leftover indexes. In the opposite order, it would have to scan the .log
 * file to rebuild them.
 */
#pragma once

#include "segment/log.h"

/** Delete the second copies (mirror.h) of a segment that have @suffix, ignoring missing ones. */
enum pyr_err segment_copies_remove(struct io *io,
                                   const char *dir,
                                   int64_t offset_base,
                                   enum segment_suffix suffix,
                                   struct pyr_error *reterr);

/** Delete the four files of a segment that have @suffix and their copies, ignoring missing ones. */
enum pyr_err segment_files_remove(struct io *io,
                                  const char *dir,
                                  int64_t offset_base,
                                  enum segment_suffix suffix,
                                  struct pyr_error *reterr);

/** Change the suffix of the four files of a segment, the .log first, ignoring missing ones. A
 * segment that becomes *.deleted loses its second copies. */
enum pyr_err segment_files_rename(struct io *io,
                                  const char *dir,
                                  int64_t offset_base,
                                  enum segment_suffix from,
                                  enum segment_suffix to,
                                  struct pyr_error *reterr);

/** Move @name from @dir into its quarantine/ directory, under an unused name. */
enum pyr_err segment_quarantine(struct io *io,
                                const char *dir,
                                const char *name,
                                struct pyr_error *reterr);

/** Durably replace the segments in [@offset_base, @offset_end) with the synced *.cleaned files.
 * After an error, only recovery can finish or undo the swap. The caller therefore lists @dir into
 * @entries first, which can fail for lack of memory or file descriptors. */
enum pyr_err segment_swap(struct io *io,
                          const char *dir,
                          const struct io_entries *entries,
                          int64_t offset_base,
                          int64_t offset_end,
                          struct pyr_error *reterr);

/** Only make the swap at @offset_base irrevocable. segment_finish_swaps() does the rest. */
enum pyr_err segment_swap_begin(struct io *io,
                                const char *dir,
                                int64_t offset_base,
                                struct pyr_error *reterr);

/** Finish the swaps that a crash has interrupted in @dir, whose listing is @entries. */
enum pyr_err segment_finish_swaps(struct io *io,
                                  const char *dir,
                                  const struct log_id *log,
                                  const struct io_entries *entries,
                                  struct pyr_error *reterr);

/* Base offsets of the segments in a directory, ascending. */
struct segment_bases {
    int64_t *rows; /* Free with io_free. */
    size_t count;
};

/** Clean up the directory of @log after a crash: finish replacing segments with their compacted
 * versions, delete temporary files, and move unknown files to the quarantine subdirectory. If
 * @recovery_point->may_repair is set, recreate each missing .log file as an empty file. List the
 * remaining segments in *@ret_bases. */
enum pyr_err segment_dir_cleanup(const struct segment_log *log,
                                 const struct recovery_point *recovery_point,
                                 struct segment_report *report,
                                 struct segment_bases *ret_bases,
                                 struct pyr_error *reterr);

/* -- Retention -- */

/* A background job that deletes segment files. Callers may read only `bytes`. */
struct segment_removal {
    struct io *io;
    const char *dir;
    int64_t bases[SEGMENT_REMOVE_MAX];
    uint32_t count;
    bool is_unlink_phase; /* Second phase: unlink the renamed files. */
    bool has_deleted_state;
    uint32_t unlinked_count;
    struct io_file *shrinking; /* An unlinked .log whose blocks are being freed, or NULL. */
    enum pyr_err err;
    struct pyr_error error;
    uint64_t bytes; /* Result: bytes removed. */
};

/* A retention policy. */
struct segment_retention {
    int64_t clock_ms; /* The log's clock now. */
    /* Delete a segment once its last batch is this old; 0: unlimited. */
    int64_t age_max_ms;
    uint64_t bytes_max;   /* Maximum total size; 0: unlimited. */
    int64_t offset_limit; /* The high watermark, which the log start offset must not pass. */
};

/** Return the new log start offset under @retention. It never decreases, and the last segment is
 * always kept. */
int64_t segment_retention_start(const struct segment_log *log,
                                const struct segment_retention *retention);

/* The segments of a log that end after some offset. */
struct segment_extent {
    int64_t bytes;
    int64_t count;
    int64_t closed_bytes; /* Of those that could be deleted, which the last one cannot. */
    int64_t since_ms;     /* The earliest time on the log's clock; 0 if it has no clock. */
    /* The oldest of the segments that could be deleted: their size, which may be 0, and their
     * end. */
    int64_t oldest_bytes;
    struct digest_entry oldest_end;
};

/** Describe the segments that end after @offset_start. As many count as the oldest as are needed to
 * exceed @oldest_bytes_min. */
struct segment_extent segment_log_extent(const struct segment_log *log,
                                         int64_t offset_start,
                                         int64_t oldest_bytes_min);

/** Return when the oldest segment that ends after @offset_start becomes older than @age_max_ms.
 * Times are on the clock that the log stores for retention (partition/log/clock.c), not the wall
 * clock. Returns INT64_MAX if that segment is the log's last one or has no recorded time. */
int64_t segment_retention_due_ms(const struct segment_log *log,
                                 int64_t offset_start,
                                 int64_t age_max_ms,
                                 int64_t now_ms);

/** Return when the active segment must roll, or INT64_MAX if it is empty or has no age limit. Set
 * *@ret_base to its base offset. The time is comparable to the timestamps that the log records for
 * retention, which can differ from the wall clock. */
int64_t segment_roll_due_ms(const struct segment_log *log, int64_t *ret_base);

/** Prepare @job to remove the segments that lie entirely below the log start offset, and take those
 * segments off the in-memory list now. The start offset must already be durable. If recovery found
 * files already renamed to *.deleted, unlinking those files comes first. Returns false if there is
 * nothing to remove or a conflicting job is running. */
bool segment_removal_plan(struct segment_log *log, struct segment_removal *job);

/** Make the next removal job of @log unlink its obsolete deleted.state file. */
void segment_removal_add_deleted_state(struct segment_log *log);

/** Run one of the two passes of a removal: the first renames the segment files to *.deleted, and
 * the second unlinks them. Blocks; any thread. */
void segment_removal_run(struct segment_removal *job);

/** Run both passes in steps that each free about @step_bytes, because discarding all blocks of a
 * large file at once would stall the disk. Return whether another step is needed. Blocks. */
bool segment_removal_step(struct segment_removal *job, int64_t step_bytes);

/** Record that @job has run. If the process stops before the second pass, recovery unlinks the
 * files at the next startup. */
enum pyr_err segment_removal_apply(struct segment_log *log,
                                   struct segment_removal *job,
                                   struct pyr_error *reterr);
