/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The progress file: optional state that a shard keeps across restarts.
 *
 * A deleted log can be restored during a grace period. The file records how much of each grace
 * period has elapsed, and the position of the scrub (the background scan for corruption). If the
 * file is missing, damaged or of another version, grace periods and the scrub start over. It is
 * written at most once a minute, and again on close.
 *
 * Grace periods count monotonic time while the store is open. Wall time is not used, because a
 * clock set forward would end a grace period early and destroy data. Monotonic time can only err on
 * the late side.
 *
 * A log that is deleted, restored and deleted again must start a full new grace period. So the
 * progress file is removed durably before a restore. An operator who restores a log by hand skips that
 * step, so the file is also removed before a deletion if it may still list a live log. Changing the
 * shard count creates new WAL directories; the file is kept in the shard's WAL directory so that a
 * file from before such a change is never read.
 *
 * Invariants:
 *   NTE-1  the progress file records how long ago each deleted log was deleted, and never overstates
 *          that time
 *
 * Threads: the shard's thread; write_file runs on the thread pool.
 */
#ifndef CLEANUP_PROGRESS_FILE_H
#define CLEANUP_PROGRESS_FILE_H

#include "base/limits.h"
#include "base/log_id.h"
#include "io/io.h"

struct shard;

#define PROGRESS_FILE_NAME "notes"
#define PROGRESS_FILE_NEW_NAME \
    "notes.new" /* Temporary name of the file while it is being written. */

/** Load the state that progress_file_save() stored for @shard: how far the background scrub has come, and
 * how long each deleted log has been waiting for its files to be removed. Call after the shard has
 * built its list of deleted logs. A missing or unreadable progress file is ignored. Blocks. */
void progress_file_load(struct shard *shard);

/** Start saving two things, if they have changed and a save is due: how far the background scrub
 * has come, and how long each deleted log has been waiting for its files to be removed. */
void shard_progress_file_step(struct shard *shard);

/** At close, save the progress file and wait for the write. The file records how far the background
 * scan for corruption has come, and how long ago each deleted log was deleted. Errors are
 * ignored. */
void progress_file_save(struct shard *shard);

/**
 * Durably remove the progress file, which records how long ago each deleted log was deleted. Call
 * before restoring a log, and before deleting a log that the file may still list from an earlier
 * deletion. Otherwise the old entry could get the log's data removed too early (NTE-1). Blocks.
 *
 * Any thread may call this, but not while the file is being written.
 */
MUST_CHECK enum pyr_err progress_file_remove(const struct shard *shard, struct pyr_error *reterr);

/** Record that progress_file_remove() has succeeded. */
void progress_file_on_removed(struct shard *shard);

#endif /* CLEANUP_PROGRESS_FILE_H */
