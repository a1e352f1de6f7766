/* SPDX-License-Identifier: Apache-2.0 */
#include "stats/metrics.h"

#include <inttypes.h>
#include <string.h>

#include "base/time_units.h"
#include "io/object_store.h"

const char *const reported_role_names[] = {"follower", "candidate", "leader", "stopped"};

/* clang-format off */

#define STORAGE(value)                                                                    \
    _Generic((value), uint64_t: METRIC_U64, int64_t: METRIC_I64, uint32_t: METRIC_U32,    \
             int32_t: METRIC_U32, struct node_id: METRIC_U32, /* Never negative. */       \
             bool: METRIC_BOOL, char *: METRIC_CHARS, const char *: METRIC_STRING,        \
             struct histogram: METRIC_HISTOGRAM, struct usage_timing: METRIC_TIMING)

#define MEMBER(member) \
    .offset = offsetof(ROW, member), sizeof(((ROW *)0)->member), STORAGE(((ROW *)0)->member)
#define FIELD(member, key, ...) {MEMBER(member), .wire_key = (key), .help = __VA_ARGS__},

/* A member of the struct ROW that nodes and embedded stores both have, or only nodes. */
#define BOTH(member) MEMBER(member), false
#define NODE(member) MEMBER(member), true

static const struct metric info_table[] = {
    {"pyralog_info", .storage = METRIC_BOOL, .help = "Always 1. An embedded store reports node 0."},
    {0},
};

#define ROW struct stats_node
static const struct metric node_table[] = {
    {nullptr, "node", NODE(node), "Node id."},
    {nullptr, "cluster", NODE(cluster), "Cluster name."},
    {nullptr, "version", NODE(version), "Version of Pyralog."},
    {nullptr, "pid", NODE(process.pid), "Process id."},
    {nullptr, "time_ms", NODE(time_ms), "Wall-clock time."},
    {"pyralog_uptime_seconds", "uptime_ms", BOTH(uptime_ns),
     "Time since the node started or the store was opened."},
    {"pyralog_healthy", "is_healthy", NODE(is_healthy), "1 if /health returns 200."},
    {"pyralog_ready", "is_ready", NODE(is_ready), "1 if the node is ready to serve clients."},
    {nullptr, "wal_dir", NODE(wal_dir),
     "The directory of the WAL's files; empty if they are in the data directory."},
    {nullptr, "unready", NODE(unready_reason), "Why the node is not ready."},
    {nullptr, "client_address", NODE(client_address), "Address for native clients."},
    {"pyralog_clients", "clients", NODE(clients), "Open client connections."},
    {"pyralog_network_received_bytes_total", "bytes_received", NODE(bytes_received),
     "Bytes received from clients and other nodes."},
    {"pyralog_network_sent_bytes_total", "bytes_sent", NODE(bytes_sent),
     "Bytes sent to clients and other nodes."},
    {"pyralog_quota_throttled_seconds_total", nullptr, NODE(throttled_ns),
     "Pauses that quotas have imposed, summed over all connections."},
    {"pyralog_oauth_keys_missing", nullptr, NODE(lacks_oauth_keys),
     "1 if auth.oauth.jwks_url is set, but the node has not loaded any keys."},
    {"pyralog_remote_failures_total", nullptr, NODE(store_failures),
     "Requests to the object store that failed."},
    {"pyralog_tls_enabled", nullptr, NODE(has_tls), "1 if a listener of the node uses TLS."},
    {"pyralog_tls_certificate_expiry_seconds", nullptr, NODE(tls_expiry_ns),
     "Time until the node's certificate, or one of its issuers, expires. 0 without TLS."},
    {"pyralog_cpu_seconds_total", "cpu_ms", BOTH(process.cpu_ns),
     "User and system CPU time of the process."},
    {"pyralog_cpu_system_seconds_total", nullptr, BOTH(process.cpu_system_ns),
     "CPU time that the process has spent in the kernel."},
    {"pyralog_profiling_hertz", nullptr, NODE(profiling_hz),
     "Current sampling rate of continuous profiling, or 0 if it is off."},
    {"pyralog_resident_bytes", "memory_bytes", BOTH(process.resident_bytes),
     "Resident memory of the process."},
    {"pyralog_disk_total_bytes", "disk_total_bytes", BOTH(process.disk_total_bytes),
     "Size of the file system that holds the data directory."},
    {"pyralog_disk_used_bytes", "disk_used_bytes", BOTH(process.disk_used_bytes),
     "Space used on the file system that holds the data directory."},
    {"pyralog_disk_free_bytes", "disk_free_bytes", BOTH(process.disk_free_bytes),
     "Space available on the file system that holds the data directory."},
    {0},
};
#undef ROW

#define ROW struct stats_counters
const struct metric metric_cluster_table[] = {
    {"pyralog_disk_time_left_seconds", nullptr, NODE(disk_time_left_ns),
     "Time until the node refuses produces, forecast from the use of its disk in the last week. "
     "At most 30 days."},
    {"pyralog_disk_trimmable_bytes", nullptr, NODE(disk_trimmable_bytes),
     "Disk space that limits.disk_policy allows the node to free by deleting old records."},
    {"pyralog_disk_low", nullptr, NODE(is_disk_low),
     "1 if the node's disk is full, or is forecast to be within a week."},
    {"pyralog_cluster_nodes", nullptr, NODE(cluster.nodes), "Nodes in the cluster."},
    {"pyralog_cluster_live_nodes", "live_nodes", NODE(cluster.live_nodes),
     "Nodes that this node has recently heard from, including itself."},
    {"pyralog_controller", "controller", NODE(cluster.controller),
     "Node id of the controller, or 0 if this node knows no live controller."},
    {"pyralog_cluster_partitions", nullptr, NODE(summary.cluster_partitions),
     "Partitions in the whole cluster."},
    {"pyralog_offline_partitions", "offline_partitions", NODE(summary.offline),
     "Partitions in the whole cluster for which this node knows no leader."},
    {0},
};

/* NODE_STATUS has these values in its object "requests". */
#define PRODUCE(member) .section = SECTION_NONE, NODE(requests[STATS_REQUEST_PRODUCE].member)
#define FETCH(member) .section = SECTION_NONE, NODE(requests[STATS_REQUEST_FETCH].member)
#define TABLE(member) .section = SECTION_NONE, NODE(requests[STATS_REQUEST_KV].member)

const struct metric metric_shard_table[] = {
    {"pyralog_writes_total", nullptr, PRODUCE(done_count),
     "Produce requests that were acknowledged."},
    {"pyralog_write_errors_total", nullptr, PRODUCE(failed_count), "Produce requests that failed."},
    {"pyralog_written_records_total", nullptr, PRODUCE(records), "Records that were acknowledged."},
    {"pyralog_written_bytes_total", nullptr, PRODUCE(bytes),
     "Bytes of acknowledged batches, as the producers sent them."},
    {"pyralog_write_duration_seconds", nullptr, PRODUCE(latency_ns), "Produce request latency."},
    {"pyralog_reads_total", nullptr, FETCH(done_count), "Fetch requests served."},
    {"pyralog_read_errors_total", nullptr, FETCH(failed_count), "Fetch requests that failed."},
    {"pyralog_read_bytes_total", nullptr, FETCH(bytes), "Bytes returned by fetches."},
    {"pyralog_read_duration_seconds", nullptr, FETCH(latency_ns),
     "Fetch request latency, excluding the wait for new records."},
    {"pyralog_table_reads_total", nullptr, TABLE(done_count),
     "Requests that read a served table: gets, scan pages and statistics."},
    {"pyralog_table_read_errors_total", nullptr, TABLE(failed_count),
     "Reads of served tables that failed."},
    {"pyralog_table_read_duration_seconds", nullptr, TABLE(latency_ns),
     "Latency of reads of served tables."},
    {"wal_append_duration_seconds", "append_us", BOTH(append_ns),
     "Time from an append until it is durable."},
    {"wal_fsync_duration_seconds", "flush_us", BOTH(flush_ns),
     "Duration of one WAL write and fsync.", .section = SECTION_WAL, .wire_key = "flush_ns"},
    {"pyralog_compression_input_bytes_total", nullptr, BOTH(compression.input_bytes),
     "Bytes that the node or store tried to compress. Excludes compression by producers."},
    {"pyralog_compression_output_bytes_total", nullptr, BOTH(compression.output_bytes),
     "Bytes stored after compression. The compression ratio is input bytes divided by this."},
    {"pyralog_compression_seconds_total", nullptr, BOTH(compression.duration_ns),
     "Time spent compressing batches."},
#define WAL_METRIC(member, name, key, ...)     {name, key, BOTH(wal.member), __VA_ARGS__},
#define STORAGE_METRIC(member, name, key, ...) {name, key, BOTH(storage.member), __VA_ARGS__},
#define NODE_METRIC(member, name, key, ...)    {name, key, NODE(member), __VA_ARGS__},
#define SUMMARY_METRIC(member, scope, name, key, ...) \
    {name, key, scope(summary.member), __VA_ARGS__},
#include "stats/metrics.def"
    {0},
};
#undef ROW

#define ROW struct stats_requests
const struct metric metric_request_table[] = {
    {nullptr, "done", NODE(done_count), "Requests that succeeded.", .wire_key = "done"},
    {nullptr, "failed", NODE(failed_count), "Requests that failed.", .wire_key = "failed"},
    {nullptr, "records", NODE(records), "Records written.", .wire_key = "records"},
    {nullptr, "bytes", NODE(bytes), "Bytes written or returned.", .wire_key = "bytes"},
    {nullptr, "latency_us", NODE(latency_ns), "Latency of the requests that succeeded.",
     .wire_key = "latency_ns"},
    {0},
};
#undef ROW

#define ROW struct stats_peer
static const struct metric peer_table[] = {
    {nullptr, "address", NODE(address), "Address of the peer."},
    {nullptr, "is_up", NODE(is_up), "The connection to the peer is open."},
    {"pyralog_peer_up", "is_live", NODE(is_live), "1 if the peer responds to heartbeats."},
    {"pyralog_peer_round_trip_seconds", "round_trip_us", NODE(round_trip_ns),
     "Round-trip time of the last timed heartbeat to the peer."},
    {"pyralog_peer_connects_total", "connects", NODE(connects), "Connections opened to the peer."},
    {"pyralog_peer_sent_bytes_total", "bytes_sent", NODE(bytes_sent), "Bytes sent to the peer."},
    {"pyralog_peer_queued_bytes", "bytes_queued", NODE(bytes_queued),
     "Bytes waiting to be sent to the peer."},
    {nullptr, "frames_sent", NODE(frames_sent), "Frames sent to the peer."},
    {nullptr, "frames_lost", NODE(frames_lost), "Frames dropped when a connection closed."},
    {0},
};
#undef ROW

struct topic_row {
    uint64_t bytes;
    uint64_t leader_bytes;
    int64_t records;
};

#define ROW struct topic_row
static const struct metric topic_table[] = {
    {"pyralog_topic_bytes", "bytes", BOTH(bytes), "Bytes stored in the topic's local replicas."},
    {"pyralog_topic_leader_bytes", "leader_bytes", NODE(leader_bytes),
     "Bytes stored in the topic's partitions that this node leads."},
    {"pyralog_topic_records", "records", BOTH(records),
     "High watermark minus log start offset, over the topic's partitions that this node leads."},
    {0},
};
#undef ROW

#define ROW struct stats_group
static const struct metric group_table[] = {
    {"pyralog_group_lag_records", "lag_records", NODE(lag),
     "High watermark minus the group's committed offset, summed over the topic's partitions. "
     "For a share group, its unfinished records."},
    {"pyralog_group_lag_max_records", "lag_max_records", NODE(lag_max),
     "Highest lag of the consumer group in any partition of the topic."},
    {"pyralog_group_lag_seconds", "lag_ms", NODE(lag_ns),
     "Age of the oldest record of the topic that the consumer group has not read."},
    {"pyralog_group_stuck_seconds", "stuck_ms", NODE(stuck_ns),
     "Time for which the group's consumers have not moved an offset although a record waits. It is "
     "0 until the group counts as stuck, which takes at least two minutes."},
    {"pyralog_group_members", "members", NODE(members), "Members of the consumer group."},
    {"pyralog_group_type", "type", NODE(type),
     "Type of the group: 0 for classic, 1 for consumer (KIP-848), 2 for share."},
    {0},
};

static const struct metric forwarder_table[] = {
    {"pyralog_forwarder_running", nullptr, NODE(members), "1 if the forwarder is running, or 0."},
    {"pyralog_forwarder_stopped_partitions", nullptr, NODE(forwarder.stopped_count),
     "Partitions of the topic whose next record the forwarder cannot deliver."},
    {"pyralog_forwarder_loss_timestamp_seconds", nullptr, NODE(forwarder.loss_ns),
     "When the forwarder last found that records of any topic were deleted before it had sent "
     "them, or 0. Take the maximum over all topics."},
    {0},
};
#undef ROW

#define ROW struct reported_replica
const struct metric metric_replica_table[] = {
#define REPLICA_FIELD(type, ...) FIELD(__VA_ARGS__, .merge = MERGE_LAST)
#include "stats/metrics.def"
    {0},
};
#undef ROW

#define ROW struct reported_peer
const struct metric metric_link_table[] = {
#define LINK_FIELD(type, ...) FIELD(__VA_ARGS__)
#include "stats/metrics.def"
    {0},
};
#undef ROW

#define ROW struct reported_problem
const struct metric metric_problem_table[] = {
#define PROBLEM_FIELD(type, ...) FIELD(__VA_ARGS__)
#include "stats/metrics.def"
    {0},
};
#undef ROW

#define ROW struct reported_shard
const struct metric metric_header_table[] = {
#define HEADER_FIELD(type, ...) FIELD(__VA_ARGS__, .merge = MERGE_MAX)
#include "stats/metrics.def"
    {0},
};
#undef ROW

#define ROW struct stats_partition
static const struct metric leader_table[] = {
    {"isr_count", nullptr, NODE(in_sync),
     "In-sync replicas of the partition, including the leader."},
    {"pyralog_partition_replicas", nullptr, NODE(replicas), "Voting replicas of the partition."},
    {0},
};
#undef ROW

#define ROW struct stats_follower
const struct metric metric_follower_table[] = {
    {nullptr, "node", NODE(node), "Node id of the follower."},
    {nullptr, "is_live", NODE(is_live), "The follower's node responds to heartbeats."},
    {nullptr, "is_learner", NODE(is_learner), "The follower does not vote."},
    {nullptr, "end", NODE(end), "Log end offset that the follower has acknowledged."},
    {"pyralog_replication_lag_seconds", "lag_ms", NODE(lag_ns),
     "Time since the follower last had all committed records."},
    {"pyralog_replication_lag_records", "lag_records", NODE(lag),
     "Committed records that the follower has not acknowledged."},
    {0},
};
#undef ROW

#define ROW struct budget_totals
static const struct metric budget_table[] = {
    {"pyralog_memory_budget_bytes", "memory_budget_bytes", NODE(bytes_max),
     "The node's memory budget, which limits.memory sets."},
    {"pyralog_memory_used_bytes", "memory_used_bytes", NODE(bytes),
     "Memory that counts toward the budget, including that of libraries and SQL workers."},
    {"pyralog_memory_state_bytes", nullptr, NODE(state_bytes),
     "Memory for state, which stays until it expires or is deleted, such as offsets and tables."},
    {"pyralog_memory_state_free_bytes", nullptr, NODE(state_bytes_free),
     "Memory that is left for more state."},
    {"pyralog_memory_refusals_total", nullptr, NODE(refusals),
     "Times that the node refused or delayed a client's work for lack of memory."},
    {0},
};
#undef ROW

/* A row of one of the arrays in struct usage, with the totals that it does not store. */
struct usage_row {
    uint64_t count;
    uint64_t bytes;
    struct usage_ops ops;
    struct usage_memory memory;
    struct usage_waits waits;
    struct usage_lookups cache;
};

#define ROW struct usage_row
static const struct metric io_table[] = {
    {"pyralog_io_operations_total", nullptr, BOTH(count), "File operations."},
    {"pyralog_io_bytes_total", nullptr, BOTH(ops.bytes), "Bytes moved by file operations."},
    {"pyralog_io_errors_total", nullptr, BOTH(ops.errors), "File operations that failed."},
    {"pyralog_io_duration_seconds", nullptr, BOTH(ops.latency), "Latency of file operations."},
    {0},
};

static const struct metric store_table[] = {
    {"pyralog_remote_requests_total", nullptr, NODE(count), "Requests to the object store."},
    {"pyralog_remote_transferred_bytes_total", nullptr, NODE(bytes),
     "Bytes uploaded to or downloaded from the object store."},
    {0},
};

static const struct metric memory_table[] = {
    {"pyralog_memory_bytes", nullptr, BOTH(bytes), "Memory that the subsystem holds."},
    {"pyralog_memory_peak_bytes", nullptr, BOTH(memory.peak_bytes),
     "Most memory that the subsystem has held."},
    {"pyralog_memory_allocated_bytes_total", nullptr, BOTH(memory.allocated_bytes),
     "Bytes that the subsystem has allocated, including those freed since."},
    {"pyralog_memory_growth_bytes_per_second", nullptr, BOTH(memory.growth_bytes_per_second),
     "Steady growth of the subsystem's memory over the last 20 minutes, or 0."},
    {0},
};

static const struct metric charge_table[] = {
    {"pyralog_memory_charged_bytes", nullptr, NODE(bytes),
     "Memory that all accounts together hold for this use."},
    {0},
};

static const struct metric wait_table[] = {
    {"pyralog_wait_acquisitions_total", nullptr, BOTH(waits.acquisitions),
     "Acquisitions of the lock, or items that passed through the queue."},
    {"pyralog_waits_total", nullptr, BOTH(count),
     "Contended acquisitions of the lock, or items whose time in the queue was measured."},
    {"pyralog_wait_seconds_total", nullptr, BOTH(waits.wait.total_ns),
     "Time spent waiting for the lock or in the queue."},
    {0},
};

static const struct metric cache_table[] = {
    {"pyralog_cache_hits_total", nullptr, BOTH(cache.lookups[USAGE_OUTCOME_HIT]), "Cache hits."},
    {"pyralog_cache_evictions_total", nullptr, BOTH(cache.evictions), "Cache evictions."},
    {0},
};

static const struct metric miss_table[] = {
    {"pyralog_cache_misses_total", nullptr, BOTH(count), "Cache misses."},
    {0},
};
#undef ROW

/* clang-format on */

/* -- The rows of each family -- */

/* Returned by value, so that number(...).text can be an argument. */
struct number {
    char text[24];
};

static struct number number(uint64_t value)
{
    struct number result;
    (void)snprintf(result.text, sizeof result.text, "%" PRIu64, value);
    return result;
}

static void visit(struct metric_walk *walk,
                  const void *row,
                  const char *first,
                  const char *second,
                  const char *third)
{
    const struct bytes labels[] = {bytes_of_text(first), bytes_of_text(second),
                                   bytes_of_text(third)};
    walk->visit(walk, row, labels);
}

static void each_info(struct metric_walk *walk)
{
    const struct stats_node *node = &walk->report->node;
    bool is_present = true;
    visit(walk, &is_present, number(node->node).text, node->version, node->cluster);
}

static void each_node(struct metric_walk *walk)
{
    visit(walk, &walk->report->node, "", "", "");
}

static void each_cluster(struct metric_walk *walk)
{
    visit(walk, walk->report->shards[0].counters, "", "", "");
}

static void each_shard(struct metric_walk *walk)
{
    for (size_t shard = 0; shard < walk->report->shard_count; shard++) {
        visit(walk, walk->report->shards[shard].counters, number(shard).text, "", "");
    }
}

static void each_request(struct metric_walk *walk)
{
    struct stats_requests *all = &walk->requests;
    for (int kind = 0; kind < STATS_REQUEST_COUNT; kind++) {
        memset(all, 0, sizeof *all);
        for (size_t shard = 0; shard < walk->report->shard_count; shard++) {
            const struct stats_requests *one =
                &walk->report->shards[shard].counters->requests[kind];
            all->done_count += one->done_count;
            all->failed_count += one->failed_count;
            all->records += one->records;
            all->bytes += one->bytes;
            histogram_merge(&all->latency_ns, &one->latency_ns);
        }
        visit(walk, all, stats_request_name((enum stats_request)kind), "", "");
    }
}

static void each_peer(struct metric_walk *walk)
{
    const struct stats_node *node = &walk->report->node;
    const struct stats_cluster *cluster = &walk->report->shards[0].counters->cluster;
    for (size_t index = 0; index < node->peer_count; index++) {
        struct stats_peer peer = node->peers[index];
        uint32_t link = stats_find_link(cluster, (struct node_id){(int32_t)peer.node});
        if (link < cluster->link_count) {
            peer.is_live = peer.is_up && cluster->links[link].is_live;
            peer.round_trip_ns = cluster->links[link].round_trip_ns;
        }
        visit(walk, &peer, number(peer.node).text, "", "");
    }
}

static void each_topic(struct metric_walk *walk)
{
    struct topic_row topic = {0};
    for (size_t index = 0; index < walk->partition_count; index++) {
        const struct stats_partition *row = walk->partitions[index];
        topic.bytes += row->replica.bytes;
        topic.leader_bytes += row->replica.is_leader ? row->replica.bytes : 0;
        topic.records += row->replica.is_leader ? row->replica.committed - row->replica.start : 0;
        if (index + 1 == walk->partition_count ||
            strcmp(row->topic, walk->partitions[index + 1]->topic) != 0) {
            visit(walk, &topic, row->topic, "", "");
            topic = (struct topic_row){0};
        }
    }
}

static void visit_group(struct metric_walk *walk, const struct stats_group *row)
{
    const struct bytes labels[] = {{row->name, row->name_bytes}, bytes_of_text(row->topic)};

    if (walk->family->metrics != forwarder_table || row->forwarder.is_present) {
        walk->visit(walk, row, labels);
    }
}

static void each_group(struct metric_walk *walk)
{
    for (size_t shard = 0; shard < walk->report->shard_count; shard++) {
        const struct stats_rows *rows = walk->report->shards[shard].rows;
        for (size_t index = 0; index < rows->group_count; index++) {
            visit_group(walk, &rows->groups[index]);
        }
    }
}

static void visit_partition(struct metric_walk *walk, const struct stats_partition *row)
{
    if (walk->family->metrics == metric_follower_table) {
        for (uint32_t index = 0; index < row->follower_count; index++) {
            const struct stats_follower *one = &row->followers[index];
            visit(walk, one, row->topic, number(row->number).text, number(one->node).text);
        }
    } else if (walk->family->metrics != leader_table || row->in_sync > 0) {
        visit(walk, row, row->topic, number(row->number).text, "");
    }
}

/* Visit the partitions that are listed; see stats_report.partitions_max. */
static void each_listed(struct metric_walk *walk)
{
    size_t left = walk->report->partitions_max;
    bool lists_all = walk->partition_count <= left;
    for (size_t index = 0; index < walk->partition_count && left > 0; index++) {
        const struct stats_partition *row = walk->partitions[index];
        if (lists_all || row->replica.role == REPORTED_STOPPED || row->in_sync < row->replicas) {
            visit_partition(walk, row);
            left--;
        }
    }
}

static void each_io(struct metric_walk *walk)
{
    for (size_t index = 0; index < (size_t)USAGE_FILE_COUNT * USAGE_OP_COUNT; index++) {
        size_t file = index / USAGE_OP_COUNT;
        size_t op = index % USAGE_OP_COUNT;
        struct usage_row row = {.ops = walk->usage.files[file][op]};
        row.count = usage_timing_count(&row.ops.latency);
        if (row.count > 0 || row.ops.errors > 0) {
            visit(walk, &row, usage_file_name(file), usage_op_name(op), "");
        }
    }
}

static void each_verb(struct metric_walk *walk)
{
    static const char *const names[OBJECT_VERB_COUNT] = {"get", "put", "delete", "list"};
    const struct object_store *store = walk->report->node.store;
    for (size_t verb = 0; verb < OBJECT_VERB_COUNT; verb++) {
        const struct usage_row row = {.count = store ? store->requests[verb] : 0,
                                      .bytes = store ? store->bytes[verb] : 0};
        visit(walk, &row, names[verb], "", "");
    }
}

static void each_subsystem(struct metric_walk *walk)
{
    for (size_t subsystem = 0; subsystem < MEMORY_PART_COUNT; subsystem++) {
        struct usage_row row = {.memory = walk->usage.memory[subsystem]};
        row.bytes = row.memory.allocated_bytes - row.memory.freed_bytes;
        visit(walk, &row, memory_part_name(subsystem), "", "");
    }
}

static void each_budget(struct metric_walk *walk)
{
    visit(walk, &walk->budget, "", "", "");
}

static void each_use(struct metric_walk *walk)
{
    for (enum memory_use use = 0; use < MEMORY_USE_COUNT; use++) {
        const struct usage_row row = {.bytes = walk->budget.uses[use]};
        visit(walk, &row, budget_use_name(use), "", "");
    }
}

static void each_site(struct metric_walk *walk)
{
    for (size_t site = 0; site < USAGE_SITE_COUNT; site++) {
        struct usage_row row = {.waits = walk->usage.sites[site]};
        row.count = usage_timing_count(&row.waits.wait);
        visit(walk, &row, usage_site_name(site), "", "");
    }
}

static void each_cache(struct metric_walk *walk)
{
    for (size_t cache = 0; cache < USAGE_CACHE_COUNT; cache++) {
        const struct usage_row row = {.cache = walk->usage.caches[cache]};
        visit(walk, &row, usage_cache_name(cache), "", "");
    }
}

static void each_miss(struct metric_walk *walk)
{
    for (size_t cache = 0; cache < USAGE_CACHE_COUNT; cache++) {
        for (size_t reason = USAGE_OUTCOME_HIT + 1; reason < USAGE_OUTCOME_COUNT; reason++) {
            const struct usage_row row = {.count = walk->usage.caches[cache].lookups[reason]};
            visit(walk, &row, usage_cache_name(cache), usage_outcome_name(reason), "");
        }
    }
}

const struct metric_family metric_families[] = {
    {"Version", {"node", "version", "cluster"}, nullptr, each_info, info_table},
    {"Process", {nullptr}, "", each_node, node_table},
    {"Cluster", {nullptr}, "", each_cluster, metric_cluster_table},
    {"Requests", {"kind"}, "requests", each_request, metric_request_table},
    {"Shards", {"shard"}, "shards", each_shard, metric_shard_table},
    {"File I/O", {"file", "op"}, nullptr, each_io, io_table},
    {"Object store", {"verb"}, nullptr, each_verb, store_table},
    {"Memory", {"subsystem"}, nullptr, each_subsystem, memory_table},
    {"Memory budget", {nullptr}, "", each_budget, budget_table},
    {"Memory by use", {"use"}, nullptr, each_use, charge_table},
    {"Locks and queues", {"site"}, nullptr, each_site, wait_table},
    {"Caches", {"cache"}, nullptr, each_cache, cache_table},
    {"Cache misses", {"cache", "reason"}, nullptr, each_miss, miss_table},
    {"Peers", {"node"}, "peers", each_peer, peer_table},
    {"Topics", {"topic"}, "topics", each_topic, topic_table},
    {"Consumer groups", {"group", "topic"}, "groups", each_group, group_table},
    {"Forwarders", {"group", "topic"}, nullptr, each_group, forwarder_table},
    {"Partitions", {"topic", "partition"}, "partitions", each_listed, metric_replica_table},
    {"Leaders", {"topic", "partition"}, nullptr, each_listed, leader_table},
    {"Followers", {"topic", "partition", "node"}, nullptr, each_listed, metric_follower_table},
    {0},
};

const char *metric_type(const struct metric *metric)
{
    if (metric->storage == METRIC_HISTOGRAM || metric->storage == METRIC_TIMING) {
        return "histogram";
    }
    return strcmp(strrchr(metric->name, '_'), "_total") == 0 ? "counter" : "gauge";
}

const char *metric_wire_key(const struct metric *metric, enum metric_section section)
{
    const char *key = metric->wire_key ? metric->wire_key : metric->name;
    return metric->section == section ? key : nullptr;
}

uint64_t metric_wire_unit(const struct metric *metric)
{
    if (!metric->name || !strstr(metric->name, "_seconds")) {
        return 1;
    }
    return metric->wire_key && strstr(metric->wire_key, "_ms") ? NS_PER_MS : NS_PER_S;
}

uint64_t metric_get(const struct metric *metric, const void *row)
{
    const void *value = (const char *)row + metric->offset;
    if (metric->storage == METRIC_BOOL) {
        return *(const bool *)value;
    }
    return metric->storage == METRIC_U32 ? *(const uint32_t *)value : *(const uint64_t *)value;
}
