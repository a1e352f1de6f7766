/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/collect_stats.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "partition/log/offsets.h"
#include "partition/shard/internal.h"

void shard_collect_stats(const struct shard *shard,
                         struct wal_counters *ret_wal,
                         struct shard_counters *ret_storage)
{
    wal_counters(shard->wal, ret_wal);
    *ret_storage = shard->counters;

    /* These gauges are read from the shard's state. */
    ret_storage->waiting_ns = shard_waiting_ns(shard);
    ret_storage->full_ns =
        shard->is_disk_full ? io_now_mono_ns(shard->io) - shard->disk_full_ns : 0;
    ret_storage->cache_bytes = shard->cache.bytes;
    ret_storage->cache_unflushed_bytes = shard->cache.bytes_unwritten;
    ret_storage->cache_bytes_max = shard->options.cache_bytes_max;
    ret_storage->replicas = shard->partition_count;
    if (shard->options.index == 0) {
        ret_storage->quarantined = shard->dir->quarantined_before + shard->dir->quarantined;
    }
}

void partition_collect_log(const struct partition *partition, struct reported_replica *replica)
{
    const struct record_bounds bounds = partition_record_bounds(partition);
    replica->start = bounds.start.value;
    replica->committed = bounds.committed.value;
    replica->end = bounds.end.value;
    replica->quarantined = partition->quarantined;
    replica->bytes = segment_log_bytes(partition->segments) + partition->cached.bytes_unwritten;
}

struct stats_partition *partition_collect_stats(const struct partition *partition,
                                                struct stats_rows *rows)
{
    const char *dash = strrchr(partition->name, '-'); /* The name is <topic>-<partition>. */
    struct stats_partition *row = stats_add_partition(partition->shard->io, rows);
    if (!row) {
        return nullptr;
    }
    ASSERT(dash);
    size_t count = (size_t)(dash - partition->name);
    memcpy(row->topic, partition->name, MIN(count, sizeof row->topic - 1));
    row->number = (uint32_t)strtoul(dash + 1, nullptr, 10);

    const struct segment_end written = segment_log_end(partition->segments); /* PAR-9 */
    row->digest_offset = written.offset;
    row->digest = written.digest;
    rows->summary.log_bytes += segment_log_bytes(partition->segments);
    rows->summary.segments += segment_log_segments(partition->segments);
    if (partition->segment_memory.mode != ROLL_AS_CONFIGURED) {
        rows->summary.deferred_rolls++;
    }
    return row;
}

void shard_collect_logs(const struct shard *shard, struct stats_rows *rows)
{
    for (const struct partition *log = shard->partitions; log; log = log->next) {
        struct stats_partition *row =
            log->is_deleting ? nullptr : partition_collect_stats(log, rows);
        if (row) {
            partition_collect_log(log, &row->replica);
            row->replica.is_leader = true;
        }
    }
}
