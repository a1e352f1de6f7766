/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Entry points that involve every layer of src/partition: opening, stepping and closing a shard,
 * and creating, opening, deleting and restoring its logs. See README.md for the layers.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef PARTITION_LIFECYCLE_H
#define PARTITION_LIFECYCLE_H

#include "partition/cleanup/cleanup.h"
#include "partition/log/partition.h"
#include "partition/shard/shard.h"

struct deleted;
struct opening;
struct wal;

/** Add what opening one more shard found, @report, to @sum; a zeroed @sum is not clean. */
void shard_report_add(struct shard_report *sum, const struct shard_report *report);

/**
 * Open shard options->index of the folder: recover its logs and begin to take appends.
 *
 * Gives: shard_close. Blocks. PYR_ERR_CORRUPT if acknowledged bytes cannot be read: nothing was
 * changed.
 */
MUST_CHECK enum pyr_err shard_open(struct io_loop *loop,
                                   const struct shard_options *options,
                                   struct shard **ret_shard,
                                   struct shard_report *ret_report,
                                   struct pyr_error *reterr);

/** Stop and free @shard (NULL does nothing), writing and syncing what is in memory unless it has
 * failed. Blocks. */
void shard_close(struct shard *shard);

/**
 * Return the log called @name, with @options from now on; make it if it is missing.
 *
 * It stays the shard's. PYR_ERR_LOCKED if it is held, PYR_ERR_INVALID for a bad name. Blocks when
 * it makes one.
 */
MUST_CHECK enum pyr_err shard_partition_open(struct shard *shard,
                                             const char *name,
                                             const struct partition_options *options,
                                             struct partition **ret_partition,
                                             struct pyr_error *reterr);

/**
 * Begin to make the log called @name, which @shard does not have, on the pool: a shard that makes
 * thousands goes on meanwhile. Nobody else makes a log of that name until it is over.
 *
 * Gives: shard_making_end, before the shard is closed. Errors as shard_partition_open.
 */
MUST_CHECK enum pyr_err shard_making_begin(struct shard *shard,
                                           const char *name,
                                           const struct partition_options *options,
                                           struct opening **ret_making,
                                           struct pyr_error *reterr);

/** Return whether @making is over: a dispatch of the shard's loop tells it. */
bool shard_making_is_done(const struct opening *making);

/** Take the log of @making, which is done, into the shard, where shard_partition_open finds it, and
 * free @making. Errors as shard_partition_open. */
MUST_CHECK enum pyr_err shard_making_end(struct opening *making, struct pyr_error *reterr);

/** Return the log called @name, open or not; NULL: there is none. Borrows. */
const struct partition *shard_partition_find(struct shard *shard, const char *name);

/** Let go of @partition; it can be opened again. */
void shard_partition_release(struct partition *partition);

/**
 * Delete the log called @name: rename its folder, durably, and let go of it. Who has it open gets
 * PYR_ERR_NOT_FOUND from then on. Its bytes go after the grace time; see partition/cleanup/trash.h.
 *
 * PYR_ERR_BUSY: turn the wheel and call again; until then the log takes no appends and no reads.
 * PYR_ERR_NOT_FOUND; after errors but BUSY nothing has changed.
 * Blocks.
 */
MUST_CHECK enum pyr_err shard_partition_delete(struct shard *shard,
                                               const char *name,
                                               struct pyr_error *reterr);

/**
 * Undo the deletion of the log that was called @name; of that with @id, or, if @id is NULL, of the
 * only one.
 *
 * PYR_ERR_EXISTS: the name has been taken again. PYR_ERR_NOT_FOUND, PYR_ERR_CONDITION (there are
 * several), PYR_ERR_BUSY (turn the wheel and call again). Blocks.
 */
MUST_CHECK enum pyr_err shard_partition_restore(struct shard *shard,
                                                const char *name,
                                                const struct log_id *id,
                                                struct pyr_error *reterr);

/** Return the first of them, see partition/cleanup/trash.h; its `next` leads to the others. Borrows, until the next
 * step. NULL: there is none. */
const struct deleted *shard_deleted_first(const struct shard *shard);

/** Let the folder of the deleted log with @id go without waiting for the end of its grace, if it is
 * of a stay (base/node_id.h) up to @stay. */
void shard_deleted_expire(struct shard *shard, const struct log_id *id, uint32_t stay);

/** Fold in what happened since the last call, and start what is due. After every io_loop_dispatch.
 */
void shard_step(struct shard *shard);

/** Let @partition, which is open, go by the sizes, ages, retention and compaction of @options from
 * now on, and if it is a replica by their policy; the rest of them stays as it was opened. */
void partition_adjust(struct partition *partition, const struct partition_options *options);

/**
 * Open the journal of shard options->index in the set @journals; make it if it is missing and
 * @may_create says so. Gives: wal_destroy. Blocks. Errors as wal_open.
 */
MUST_CHECK enum pyr_err shard_journal_open(struct io_loop *loop,
                                           const struct shard_options *given,
                                           uint32_t journals,
                                           bool may_create,
                                           struct wal **ret_wal,
                                           struct pyr_error *reterr);

/**
 * Bring all that @shard has to synced segments and into a checkpoint. Blocks, and drives the loop.
 *
 * Nothing is appended meanwhile. On an error (PYR_ERR_DISK_FULL, PYR_ERR_FAILED, PYR_ERR_NO_MEMORY)
 * nothing is lost: it is in the journal still.
 */
MUST_CHECK enum pyr_err shard_save(struct shard *shard, struct pyr_error *reterr);

#endif /* PARTITION_LIFECYCLE_H */
