/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Controls and reports for retention, compaction and scrubbing.
 *
 * Threads: only the thread that owns the shard.
 */
#ifndef CLEANUP_CLEANUP_H
#define CLEANUP_CLEANUP_H

#include "partition/shard/shard.h"

/** Fill @ret_report with what the scrub did. */
void shard_scrub_report(const struct shard *shard, struct shard_scrub_report *ret_report);

/**
 * Make @offset the log's first: nothing below is read any more, and whole segments below it are
 * removed once a checkpoint says so. PYR_ERR_OUT_OF_RANGE past the commit point.
 */
MUST_CHECK enum pyr_err partition_delete_before(struct partition *partition,
                                                int64_t offset,
                                                struct pyr_error *reterr);

/** Say that nobody needs the records of the compacted @partition below @offset that only say that a
 * key is deleted. They go once older records of their keys are gone. */
void partition_purge_below(struct partition *partition, int64_t offset);

/** Say that nobody needs the records of the compacted @partition below @offset that have no key.
 * They go with the next compactions until the partition is closed. */
void partition_drop_keyless(struct partition *partition, int64_t offset);

/** Return what a reader that begins at @offset brings to partition_purge_check. */
uint64_t partition_purge_round(const struct partition *partition, int64_t offset);

/**
 * Return whether a reader that began in @round has missed no deletion when it goes on at @offset.
 *
 * PYR_ERR_OUT_OF_RANGE: it may have read records of keys that were deleted since, and nothing from
 * @offset on would say so. It has to begin anew, at the log's start (CMP-1).
 */
MUST_CHECK enum pyr_err partition_purge_check(const struct partition *partition,
                                              uint64_t round,
                                              int64_t offset,
                                              struct pyr_error *reterr);

#endif /* CLEANUP_CLEANUP_H */
