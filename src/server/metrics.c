/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renders /metrics. Prometheus requires all samples of a metric to be adjacent, so the outer loops
 * iterate over metrics. Shards are exposed as labels.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "server/endpoints.h"

/* Upper bounds of the buckets, in nanoseconds: 50 us to 10 s. */
static const uint64_t bounds_ns[] = {
    50000,    100000,   250000,    500000,    1000000,   2500000,    5000000,    10000000,
    25000000, 50000000, 100000000, 250000000, 500000000, 1000000000, 2500000000, 10000000000,
};

/* A per-shard metric. */
struct shard_metric {
    const char *name;
    const char *type;
    const char *help;
    size_t offset; /* Offset of the metric's value in struct stats_counters. */
};

#define WAL(field)     offsetof(struct stats_counters, wal.field)
#define PRODUCE(field) offsetof(struct stats_counters, requests[STATS_REQUEST_PRODUCE].field)
#define FETCH(field)   offsetof(struct stats_counters, requests[STATS_REQUEST_FETCH].field)
#define NUMBER(field)  offsetof(struct stats_counters, field)

static const struct shard_metric shard_metrics[] = {
    {"wal_append_total", "counter", "Batches made durable in the WAL.", WAL(append_count)},
    {"wal_append_bytes_total", "counter", "Bytes of batches made durable in the WAL.",
     WAL(append_bytes)},
    {"wal_flush_total", "counter", "WAL flushes (write and fsync).", WAL(flush_count)},
    {"wal_flush_bytes_total", "counter", "Bytes written by WAL flushes.", WAL(flush_bytes)},
    {"wal_segment_rotations_total", "counter", "WAL files started.", WAL(roll_count)},
    {"wal_active_segment_bytes", "gauge", "Size of the active WAL file.", WAL(active_bytes)},
    {"pyralog_writes_total", "counter", "Produce requests that were acknowledged.",
     PRODUCE(done_count)},
    {"pyralog_write_errors_total", "counter", "Produce requests that failed.",
     PRODUCE(failed_count)},
    {"pyralog_written_records_total", "counter", "Records that were acknowledged.",
     PRODUCE(records)},
    {"pyralog_written_bytes_total", "counter", "Bytes of acknowledged records.", PRODUCE(bytes)},
    {"pyralog_reads_total", "counter", "Fetch requests served.", FETCH(done_count)},
    {"pyralog_read_bytes_total", "counter", "Bytes returned by fetches.", FETCH(bytes)},
    {"pyralog_elections_total", "counter", "Leader elections started by local replicas.",
     NUMBER(elections_started)},
    {"pyralog_elections_won_total", "counter", "Leader elections won by local replicas.",
     NUMBER(elections_won)},
    {"pyralog_repairs_total", "counter",
     "Corrupt log ranges repaired from other replicas; indicates a failing disk.", NUMBER(repairs)},
    {"pyralog_quarantine_files", "gauge",
     "Unexpected files that the node has set aside in its quarantine directory.",
     NUMBER(quarantined)},
    {"pyralog_mailbox_messages_total", "counter",
     "Frames and inter-shard messages received by the shard.", NUMBER(messages_received)},
    {"pyralog_mailbox_refused_total", "counter",
     "Messages to a shard (worker thread) that were rejected because its queue was full.",
     NUMBER(messages_rejected)},
    {"pyralog_cache_bytes", "gauge", "Bytes in the write cache.", NUMBER(cache_bytes)},
    {"pyralog_compaction_backlog_bytes", "gauge",
     "Bytes in closed segments of compacted partitions that have not been compacted yet.",
     NUMBER(compaction_backlog_bytes)},
    {"pyralog_compaction_processed_bytes_total", "counter",
     "Bytes that compaction has read, plus those that it has decompressed.",
     NUMBER(compaction_work_bytes)},
    {"pyralog_compaction_removed_bytes_total", "counter",
     "Bytes of disk space that compaction has freed.", NUMBER(compaction_removed_bytes)},
    {"pyralog_compaction_errors_total", "counter",
     "Compactions that failed. The server log has the reason.", NUMBER(compaction_errors)},
};

/* Per-shard histograms. */
static const struct shard_metric shard_times[] = {
    {"wal_append_duration_seconds", "histogram", "Time from an append until it is durable.",
     WAL(append_ns)},
    {"wal_fsync_duration_seconds", "histogram", "Duration of one WAL write and fsync.",
     WAL(flush_ns)},
    {"pyralog_write_duration_seconds", "histogram", "Produce request latency.",
     PRODUCE(latency_ns)},
    {"pyralog_read_duration_seconds", "histogram",
     "Fetch request latency, excluding the wait for new records.", FETCH(latency_ns)},
};

/* -- Partitions -- */

static int64_t epoch_of(const struct stats_partition *row)
{
    return row->epoch;
}

/* Return the number of in-sync replicas, or 0 on a follower. */
static int64_t in_sync_count(const struct stats_partition *row)
{
    int64_t count = row->role == STATS_ROLE_LEADER ? 1 : 0;
    ASSERT(row->follower_count <= QUORUM_MEMBERS_MAX);
    for (uint32_t index = 0; index < row->follower_count; index++) {
        const struct stats_follower *follower = &row->followers[index];
        count += follower->is_live && !follower->is_learner && follower->lag_ns == 0 ? 1 : 0;
    }
    return count;
}

static int64_t is_leader(const struct stats_partition *row)
{
    return row->role == STATS_ROLE_LEADER ? 1 : 0;
}

static int64_t start_of(const struct stats_partition *row)
{
    return row->start;
}

static int64_t commit_of(const struct stats_partition *row)
{
    return row->commit;
}

static int64_t end_of(const struct stats_partition *row)
{
    return row->end;
}

static int64_t quarantined_of(const struct stats_partition *row)
{
    ASSERT(row->quarantined <= INT64_MAX);
    return (int64_t)row->quarantined;
}

static const struct {
    const char *name;
    const char *help;
    int64_t (*value)(const struct stats_partition *row);
} partition_metrics[] = {
    {"epoch_number", "Current leader epoch of the partition.", epoch_of},
    {"isr_count", "In-sync replicas, including the leader; 0 on followers.", in_sync_count},
    {"pyralog_partition_is_leader", "1 if this node is the partition's leader.", is_leader},
    {"pyralog_partition_start_offset", "Log start offset.", start_of},
    {"pyralog_partition_commit_offset", "High watermark: consumers see records below this offset.",
     commit_of},
    {"pyralog_partition_end_offset", "Log end offset.", end_of},
    {"pyralog_partition_quarantine_files",
     "Quarantined files of the partition: truncated records or unexpected files.", quarantined_of},
};

/* -- Writing -- */

static void put_head(const char *name, const char *type, const char *help, struct strbuf *text)
{
    strbuf_format(text, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void put_one(const char *name, const char *help, uint64_t value, struct strbuf *text)
{
    put_head(name, "gauge", help, text);
    strbuf_format(text, "%s %" PRIu64 "\n", name, value);
}

static void put_histogram(const char *name,
                          size_t shard,
                          const struct histogram *times,
                          struct strbuf *text)
{
    struct histogram_bucket bucket = {0};
    size_t cursor = 0;
    uint64_t count = 0;
    bool has_more = histogram_next(times, &cursor, &bucket);
    for (size_t bound = 0; bound < sizeof bounds_ns / sizeof *bounds_ns; bound++) {
        while (has_more && bucket.last <= bounds_ns[bound]) {
            count += bucket.count;
            has_more = histogram_next(times, &cursor, &bucket);
        }
        strbuf_format(text, "%s_bucket{shard=\"%zu\",le=\"%g\"} %" PRIu64 "\n", name, shard,
                      (double)bounds_ns[bound] / NS_PER_S, count);
    }
    strbuf_format(text,
                  "%s_bucket{shard=\"%zu\",le=\"+Inf\"} %" PRIu64 "\n%s_sum{shard=\"%zu\"} %.9g\n"
                  "%s_count{shard=\"%zu\"} %" PRIu64 "\n",
                  name, shard, times->count, name, shard, (double)times->sum / NS_PER_S, name,
                  shard, times->count);
}

static void put_shards(const struct endpoint_snapshot *snapshot, struct strbuf *text)
{
    for (size_t index = 0; index < sizeof shard_metrics / sizeof *shard_metrics; index++) {
        const struct shard_metric *metric = &shard_metrics[index];
        put_head(metric->name, metric->type, metric->help, text);
        for (size_t shard = 0; shard < snapshot->count; shard++) {
            const char *numbers = (const char *)&snapshot->views[shard]->counters;
            uint64_t value = 0;
            memcpy(&value, numbers + metric->offset, sizeof value);
            strbuf_format(text, "%s{shard=\"%zu\"} %" PRIu64 "\n", metric->name, shard, value);
        }
    }
    for (size_t index = 0; index < sizeof shard_times / sizeof *shard_times; index++) {
        const struct shard_metric *metric = &shard_times[index];
        put_head(metric->name, metric->type, metric->help, text);
        for (size_t shard = 0; shard < snapshot->count; shard++) {
            const char *numbers = (const char *)&snapshot->views[shard]->counters;
            put_histogram(metric->name, shard, (const void *)(numbers + metric->offset), text);
        }
    }
}

/* Write the Prometheus labels of the partition @row. Topic names never need escaping. */
static void put_labels(const struct stats_partition *row, struct strbuf *text)
{
    ASSERT(row->topic[TOPIC_NAME_BYTES_MAX] == '\0');
    strbuf_format(text, "{topic=\"%s\",partition=\"%" PRIu32 "\"", row->topic, row->number);
}

static void put_lags(const struct stats_snapshot *view, struct strbuf *text)
{
    for (size_t index = 0; index < view->partition_count; index++) {
        const struct stats_partition *row = &view->partitions[index];
        ASSERT(row->follower_count <= QUORUM_MEMBERS_MAX);
        for (uint32_t number = 0; number < row->follower_count; number++) {
            const struct stats_follower *follower = &row->followers[number];
            strbuf_put(text, "pyralog_replication_lag_seconds");
            put_labels(row, text);
            strbuf_format(text, ",node=\"%" PRIu32 "\"} %.9g\n", follower->node,
                          (double)follower->lag_ns / NS_PER_S);
        }
    }
}

static void put_rows(const struct stats_snapshot *view, size_t index, struct strbuf *text)
{
    ASSERT(index < sizeof partition_metrics / sizeof *partition_metrics);
    for (size_t row = 0; row < view->partition_count; row++) {
        strbuf_put(text, partition_metrics[index].name);
        put_labels(&view->partitions[row], text);
        strbuf_format(text, "} %" PRId64 "\n",
                      partition_metrics[index].value(&view->partitions[row]));
    }
}

static void put_partitions(const struct endpoint_snapshot *snapshot, struct strbuf *text)
{
    for (size_t index = 0; index < sizeof partition_metrics / sizeof *partition_metrics; index++) {
        put_head(partition_metrics[index].name, "gauge", partition_metrics[index].help, text);
        for (size_t shard = 0; shard < snapshot->count; shard++) {
            put_rows(snapshot->views[shard], index, text);
        }
    }
    put_head("pyralog_replication_lag_seconds", "gauge",
             "How long a follower has been lagging, as seen by the leader.", text);
    for (size_t shard = 0; shard < snapshot->count; shard++) {
        put_lags(snapshot->views[shard], text);
    }
}

static void put_peers(const struct server_info *info, struct strbuf *text)
{
    ASSERT(info->peer_count <= CONFIG_NODES_MAX);
    put_head("pyralog_peer_up", "gauge", "1 if the connection to the peer is up.", text);
    for (size_t index = 0; index < info->peer_count; index++) {
        strbuf_format(text, "pyralog_peer_up{node=\"%" PRIu32 "\"} %d\n", info->peers[index].node,
                      info->peers[index].is_up ? 1 : 0);
    }
    put_head("pyralog_peer_sent_bytes_total", "counter", "Bytes sent to the peer.", text);
    for (size_t index = 0; index < info->peer_count; index++) {
        strbuf_format(text, "pyralog_peer_sent_bytes_total{node=\"%" PRIu32 "\"} %" PRIu64 "\n",
                      info->peers[index].node, info->peers[index].bytes_sent);
    }
}

void endpoint_put_metrics(const struct endpoint_snapshot *snapshot,
                          const struct server_info *info,
                          struct strbuf *text)
{
    put_head("pyralog_info", "gauge", "Node id, version and cluster name.", text);
    strbuf_format(text, "pyralog_info{node=\"%" PRIu32 "\",version=\"%s\",cluster=", info->node,
                  info->version);
    strbuf_put_json_string(text, bytes_of_text(info->cluster));
    strbuf_put(text, "} 1\n");
    put_one("pyralog_ready", "1 if the node is ready to serve clients.",
            endpoint_unready_reason(snapshot, info) ? 0 : 1, text);
    put_one("pyralog_uptime_seconds", "Time since the node started.", info->uptime_ms / 1000, text);
    put_one("pyralog_resident_bytes", "Resident memory of the process.", info->memory_bytes, text);
    put_one("pyralog_clients", "Open client connections.", info->clients, text);
    put_peers(info, text);
    put_shards(snapshot, text);
    put_partitions(snapshot, text);
}
