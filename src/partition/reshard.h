/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes the number of shards of a data directory at startup. The same steps move the WAL's files
 * to another place (datadir/wal_dir.h).
 *
 * Each shard has its own WAL. A log's shard is derived from its name and the shard count
 * (datadir.h), so a new count moves most logs to another WAL. WAL records cannot be moved. But once
 * a log is fully synced to its segments, the WAL holds only the log's entry in the checkpoint (a
 * summary of its state), and that entry can go into any WAL.
 *
 *   1. Recover each old shard, checkpoint it, and collect its checkpoint entries.
 *   2. Remove the leftovers of any earlier attempt.
 *   3. Create the new generation of WALs beside the old, each with its checkpoint.
 *   4. Store the new shard count and WAL generation in the file pyralog.store, with one rename.
 *   5. Remove the old WALs.
 *
 * A crash or error before step 4 leaves the old layout intact. After step 4 the new layout applies,
 * and the next startup finishes step 5. If step 4 fails, either count may be on disk, so both
 * generations are kept.
 *
 * Invariants:
 *   RSH-1  when the number of shards changes, all the new WAL directories are durable before the
 *          data directory's marker file (pyralog.store) is updated to point to them
 *   RSH-2  changing the shard count deletes only WAL files. It never deletes the current WALs,
 *          which are the ones named in the data directory's marker file on disk
 *   RSH-3  a log's name determines its shard, and the log's checkpoint entry is always stored with
 *          the WAL of that shard
 *
 * Threads: the opening thread, which must be the only one running the event loop. Memory: the
 * checkpoint entries of all logs, plus one shard at a time. See docs/reference/formats/datadir.md.
 */
#pragma once

#include "partition/lifecycle.h"

/**
 * Redistribute the logs in the data directory options->dir over @shards shards, and move the WAL if
 * dir_open() has prepared that. If @shards is 0, the count stays. Blocks.
 *
 * No shard may be open. @options are as for shard_open(), but the shard index is ignored. Recovery
 * results are added to @report, except the log and segment counts, which the next shard_open()
 * reports. Returns PYR_ERR_INVALID if @shards exceeds DIR_SHARDS_MAX, PYR_ERR_TOO_LARGE if a shard
 * would have too many logs, or an error of shard_open().
 */
enum pyr_err reshard_run(struct io_loop *loop,
                         const struct shard_options *options,
                         uint32_t shards,
                         struct shard_report *report,
                         struct pyr_error *reterr);

/** Remove WALs left over from an earlier reshard, on a best-effort basis. Call only after all
 * current WALs have been opened. Blocks. */
void reshard_remove_old_wals(struct dir *dir);
