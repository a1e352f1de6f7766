/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hints file: optional state that a shard keeps across restarts.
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
 * A log that is deleted, restored and deleted again starts a new grace period under the same log
 * id, and must not inherit the old elapsed time. So the file is removed durably before a restore,
 * and before a deletion if it may list a log that was restored by hand. It is stored in the WAL
 * directory, which gets a new name when the shard count changes, so a stale file cannot reappear.
 *
 * Invariants:
 *   NTE-1  the hints file records how long ago each deleted log was deleted, and never overstates
 *          that time
 *
 * Threads: the shard's thread; hints_write_file runs on the thread pool.
 */
#ifndef CLEANUP_HINTS_H
#define CLEANUP_HINTS_H

#include "base/limits.h"
#include "base/log_id.h"
#include "io/io.h"

struct shard;

#define HINTS_FILE_NAME     "notes"
#define HINTS_NEW_FILE_NAME "notes.new" /* Temporary name of the file while it is being written. */

/** Load the scrub position and the deleted logs' elapsed grace periods from the hints file of
 * @shard. Call after the deleted logs have been found. A missing or unreadable file is ignored.
 * Blocks. */
void hints_load(struct shard *shard);

/** Start saving two things, if they have changed and a save is due: how far the background scrub
 * has come, and how long each deleted log has been waiting for its files to be removed. */
void shard_hints_step(struct shard *shard);

/** At close, synchronously save the hints file: the scrub position, and how much of each deleted
 * log's grace period has elapsed. Errors are ignored. */
void hints_save(struct shard *shard);

/**
 * Durably remove the hints file, which records how long ago each deleted log was deleted. Call
 * before restoring a log, and before deleting a log that the file may still list from an earlier
 * deletion. Otherwise the old entry could get the log's data removed too early (NTE-1). Blocks.
 *
 * Returns PYR_ERR_BUSY while the file is being written.
 */
MUST_CHECK enum pyr_err hints_remove(struct shard *shard, struct pyr_error *reterr);

#endif /* CLEANUP_HINTS_H */
