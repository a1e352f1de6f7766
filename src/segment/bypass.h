/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks the blocks of the active segment that were written ahead of the log end.
 *
 * Large batches bypass the WAL: their whole disk blocks are written straight to the position that
 * they will have in the segment (partition/log/bypass.h). The batches are later appended like any
 * others, and the append skips those blocks. Until then, the blocks are the only copy on disk, so
 * the segment is pinned: it is neither rolled nor trimmed.
 *
 * Invariants:
 *   SEG-18  An append never rewrites a block that bypassed the WAL, and no such block is cut off
 *           the file, until the truncation of its batch is durable.
 */
#pragma once

#include "segment/log.h"

/* Consecutive batches that follow the log end, possibly after other batches. */
struct bypass_run {
    int64_t position; /* Where the first batch will be in the active segment. */
    size_t bytes;
    int64_t offset_end;
    int64_t clock_ms; /* The newest time that will have been recorded before the run. */
};

/** Return the bytes of a run at @position that precede its first whole block. */
static inline size_t segment_bypass_head(int64_t position)
{
    return (size_t)(align_up((uint64_t)position, BLOCK_BYTES) - (uint64_t)position);
}

/** Return the size of the whole blocks of a run of @bytes at @position. */
static inline size_t segment_bypass_blocks(int64_t position, size_t bytes)
{
    size_t head = segment_bypass_head(position);
    return bytes > head ? (size_t)align_down(bytes - head, BLOCK_BYTES) : 0;
}

/** Have the next append allocate space and open the file, so that later runs can be written. */
void segment_bypass_expect(struct segment_log *log);

/** Return the active segment for a direct write of the blocks of @run. Returns NULL if the run must
 * go through the WAL. The caller owns the file, and calls segment_bypass_add() if it writes. */
struct io_file *segment_bypass_open(struct segment_log *log, const struct bypass_run *run);

/** Reserve memory for segment_bypass_add(). segment_bypass_open() does this too. */
enum pyr_err segment_bypass_reserve(struct segment_log *log);

/** Return how many bytes of the previous run share a block with a run at @position, if the caller
 * may write that block too; otherwise 0. The caller must then not append the previous run until its
 * write has completed. */
size_t segment_bypass_lead(const struct segment_log *log, int64_t position);

/** Return whether the newest run ends @bytes after the log end, and could share its last block. */
bool segment_bypass_ends_after(const struct segment_log *log, size_t bytes);

/** Record that the whole blocks of the @bytes at @position are in the file, or will be before the
 * caller appends them. */
void segment_bypass_add(struct segment_log *log, int64_t position, size_t bytes);

/** Forget the blocks of truncated batches, which start at @position. Returns whether there were
 * any. If so, the segment stays pinned and takes no new runs until segment_bypass_settle(). */
bool segment_bypass_truncate(struct segment_log *log, int64_t position);

/** Release the blocks of truncated batches, because the truncation is durable. */
void segment_bypass_settle(struct segment_log *log);

/** Return the bytes that the active segment can still take, or 0 if there is none. */
int64_t segment_bypass_space(const struct segment_log *log);
