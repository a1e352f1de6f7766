/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/collect_stats.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "partition/cleanup/cleanup.h"
#include "partition/log/offsets.h"
#include "partition/shard/internal.h"

void shard_collect_stats(const struct shard *shard, struct stats_counters *counters)
{
    const struct shard_compaction_report *compaction = shard_compaction_report(shard);
    const struct dir *dir = shard->dir;
    struct shard_scrub_report scrub;
    struct shard_counters storage;
    shard_scrub_report(shard, &scrub);
    shard_count(shard, &storage);

    counters->wal.append_count = storage.appends;
    counters->wal.append_bytes = storage.append_bytes;
    counters->wal.flush_count = storage.flushes;
    counters->wal.flush_bytes = storage.flush_bytes;
    counters->wal.bypassed_bytes = storage.bypassed_bytes;
    counters->wal.roll_count = storage.wal_files;
    counters->wal.active_bytes = storage.wal_bytes;
    counters->wal.waiting_ns = storage.waiting_ns;
    counters->wal.full_ns = storage.full_ns;
    counters->cache_bytes = storage.cache_bytes;
    counters->cache_unflushed_bytes = storage.cache_bytes_unwritten;
    counters->cache_bytes_max = shard->options.cache_bytes_max;
    counters->compaction_backlog_bytes = compaction->backlog_bytes;
    counters->compaction_work_bytes = compaction->work_bytes;
    counters->compaction_removed_bytes = compaction->removed_bytes;
    counters->retention_delayed_count = shard_retention_delayed_count(shard);
    counters->compaction_errors = compaction->errors;
    counters->scrub_bytes = scrub.bytes;
    counters->scrub_corruptions = scrub.damages;
    counters->replicas = shard->partition_count;
    counters->quarantined =
        shard->options.index == 0 ? dir->quarantined_before + dir->quarantined : 0;
}

struct stats_partition *partition_collect_stats(const struct partition *partition,
                                                struct stats_rows *rows)
{
    const char *dash = strrchr(partition->name, '-'); /* The name is <topic>-<partition>. */
    struct stats_partition *row = stats_add_partition(partition->shard->io, rows);
    if (!row) {
        return NULL;
    }
    ASSERT(dash);
    size_t count = (size_t)(dash - partition->name);
    memcpy(row->topic, partition->name, count < sizeof row->topic ? count : sizeof row->topic - 1);
    row->number = (uint32_t)strtoul(dash + 1, NULL, 10);

    const struct record_bounds bounds = partition_record_bounds(partition);
    const struct segment_end written = segment_log_end(partition->segments); /* PAR-9 */
    row->start = bounds.start;
    row->commit = bounds.committed;
    row->end = bounds.end;
    row->quarantined = partition->quarantined;
    row->bytes = segment_log_bytes(partition->segments);
    row->digest_offset = written.offset;
    row->digest = written.digest;
    rows->summary.log_bytes += row->bytes;
    rows->summary.segments += segment_log_segments(partition->segments);
    return row;
}

void shard_collect_logs(const struct shard *shard, struct stats_rows *rows)
{
    for (const struct partition *log = shard->partitions; log; log = log->next) {
        struct stats_partition *row = log->is_deleting ? NULL : partition_collect_stats(log, rows);
        if (row) {
            row->is_leader = true;
        }
    }
}
