/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects the statistics of the storage engine, which nodes and embedded stores have in common.
 * The functions read only values in memory, and run on the thread that drives the shard.
 */
#pragma once

#include "partition/shard/shard.h"
#include "stats/snapshot.h"

/** Read the counters of the WAL of @shard, and those of its write cache and background jobs. */
void shard_collect_stats(const struct shard *shard,
                         struct wal_counters *ret_wal,
                         struct shard_counters *ret_storage);

/** Set the offsets and sizes in @replica to those of @partition. */
void partition_collect_log(const struct partition *partition, struct reported_replica *replica);

/** Add a row with the name and the running hash (digest) of @partition to @rows, and add the log's
 * size to rows->summary. Return the new row, or NULL if out of memory. */
struct stats_partition *partition_collect_stats(const struct partition *partition,
                                                struct stats_rows *rows);

/** Call partition_collect_stats() for every log of @shard, which belongs to an application that
 * embeds the storage engine as a library. */
void shard_collect_logs(const struct shard *shard, struct stats_rows *rows);
