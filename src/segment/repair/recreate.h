/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates the files of an open log again, after something else has deleted or truncated them.
 *
 * If a file is missing or short (segment/file_check.h), the log's writes wait for a pass of jobs.
 * The first job creates the directory, and each further one handles a segment:
 *
 *   - A deleted file that is still open is copied back from its descriptor, and nothing is lost.
 *   - Any other file is filled up with zeros. That is ordinary damage, which is repaired from a
 *     replica, from the second copy, from the WAL or from the segment's other files.
 *   - If the only copy of a segment lacks both its .log and its .digest, it becomes a lost segment
 *     (reconstruct.h). But if it has batches past the checkpoint, the job fails instead: without
 *     the index, only recovery can take them from the WAL.
 *
 * Only a node does this; see `recreates_files` in struct file_cache.
 */
#pragma once

#include "segment/file_check.h"

/* One job of the pass. Callers set the inputs, and may read only the results. */
struct segment_recreate {
    struct segment_metadata metadata; /* Input: the contents of partition.metadata. */
    int64_t checkpoint_end;           /* Input: recovery would replay the WAL from this offset. */

    struct io *io;
    const char *dir;         /* Owned by the log. */
    struct segment *segment; /* NULL for the directory. Only the log's owner may use it. */
    struct segment_info info;
    struct segment_handle *handle; /* The segment's open files, or NULL. */
    const uint8_t *tails;          /* The segment's last blocks; NULL if it is sealed. */
    uint32_t pinned_end;           /* The end of the blocks that have bypassed the WAL, or 0. */
    bool is_only_copy;
    struct segment_epoch *epochs; /* Owned: a copy of the log's epochs. */
    size_t epoch_count;
    enum pyr_err err;
    struct pyr_error error;
    bool has_changed;   /* Result: files were missing or short. */
    bool lacks_batches; /* Result: the .log of the segment `info` has zeros in place of batches. */
};

/** Return whether any log that uses @files has requested a pass since the last call. */
bool segment_recreate_take_request(struct file_cache *files);

/** Prepare @job, which has its inputs and is otherwise zeroed. Returns false if the pass is over,
 * another job of @log is running, or memory is short. */
bool segment_recreate_plan(struct segment_log *log, struct segment_recreate *job);

/** Run @job. Blocks; any thread. */
void segment_recreate_run(struct segment_recreate *job);

/** Apply the result of @job. After PYR_ERR_BUSY or a lack of space, memory or descriptors, the next
 * job repeats the work. Other errors are permanent (SEG-6). */
enum pyr_err segment_recreate_apply(struct segment_log *log,
                                    struct segment_recreate *job,
                                    struct pyr_error *reterr);
