/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The progress file: optional state that a shard keeps across restarts.
 *
 * A deleted log can be restored during a grace period. The file records when each grace
 * period started, and the position of the scrub (the background scan for corruption). If the
 * file is missing, damaged or of another version, grace periods and the scrub start over. It is
 * written at most once a minute, and again on close.
 *
 * A log that is deleted, restored and deleted again must start a full new grace period. So the
 * progress file is removed durably before a restore. An operator who restores a log by hand skips
 * that step, so the file is also removed before a deletion if it may still list a live log.
 * Changing the shard count creates new WAL directories; the file is kept in the shard's WAL
 * directory so that a file from before such a change is never read.
 *
 * Invariants:
 *   NTE-1  the progress file never overstates how long ago a log was deleted
 *
 * Threads: the shard's thread; write_file runs on the thread pool.
 */
#pragma once

#include "base/limits.h"
#include "base/log_id.h"
#include "io/io.h"

struct shard;

#define PROGRESS_FILE_NAME "notes"
#define PROGRESS_FILE_NEW_NAME \
    "notes.new" /* Temporary name of the file while it is being written. */

/** Read the progress file, and restore the scrub position and the grace periods of deleted logs
 * from it. The shard must have listed its deleted logs already. Errors are ignored. Blocks. */
void progress_file_load(struct shard *shard);

/** Start a background job that writes the progress file, if a write is due. */
void shard_progress_file_step(struct shard *shard);

/** Write the progress file when the shard closes. Errors are ignored. Blocks. */
void progress_file_save(struct shard *shard);

/** Durably remove the progress file (NTE-1). Blocks. Any thread may call this, but not while the
 * file is being written. */
enum pyr_err progress_file_remove(const struct shard *shard, struct pyr_error *reterr);

/** Record that progress_file_remove() has succeeded. */
void progress_file_on_removed(struct shard *shard);
