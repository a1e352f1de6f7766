/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdlib.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/rates.h"
#include "base/assert.h"
#include "base/json.h"
#include "base/time_units.h"
#include "cli/cluster/top.h"

/* Per-second rates and latencies of one node. */
struct node_rates {
    uint64_t records;
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint64_t append_p50_ns;
    uint64_t append_p99_ns;
    uint64_t flush_p99_ns;
};

static uint64_t per_second(uint64_t before, uint64_t now, uint64_t span_ns)
{
    ASSERT(span_ns > 0);
    return (uint64_t)((double)counter_delta(before, now) * NS_PER_S / (double)span_ns);
}

static struct node_rates node_rates_of(const struct diagnosis *top, const struct view_node *node)
{
    const struct view_node *before = view_same_node(top->before, node);
    struct node_rates rates = {.records = 0};
    if (!node->is_up || !before || !before->is_up || node->status.now_ns <= before->status.now_ns) {
        return rates;
    }
    uint64_t span_ns = node->status.now_ns - before->status.now_ns;
    const struct stats_requests *then = &before->counters.requests[STATS_REQUEST_PRODUCE];
    const struct stats_requests *now = &node->counters.requests[STATS_REQUEST_PRODUCE];
    rates.records = per_second(then->records, now->records, span_ns);
    rates.bytes_in = per_second(then->bytes, now->bytes, span_ns);
    rates.bytes_out = per_second(before->counters.requests[STATS_REQUEST_FETCH].bytes,
                                 node->counters.requests[STATS_REQUEST_FETCH].bytes, span_ns);
    (void)histogram_delta(&then->latency_ns, &now->latency_ns, 50, &rates.append_p50_ns);
    (void)histogram_delta(&then->latency_ns, &now->latency_ns, 99, &rates.append_p99_ns);
    (void)histogram_delta(&before->counters.flush_ns, &node->counters.flush_ns, 99,
                          &rates.flush_p99_ns);
    return rates;
}

struct partition_rates {
    const struct snapshot_partition *partition;
    uint64_t records; /* Per second. */
    int64_t end;
    int64_t max_lag; /* Largest lag of any replica; -1 if unknown. */
};

static struct partition_rates partition_rates_of(const struct diagnosis *top,
                                                 const struct snapshot_partition *partition)
{
    const struct snapshot_partition *then = view_find_partition(top->before, partition->name);
    const struct view_replica *leader = view_find_leader(partition);
    const struct view_replica *leader_then = then ? view_find_leader(then) : nullptr;
    struct partition_rates rates = {.partition = partition,
                                    .end = leader ? leader->status.end : -1};
    uint64_t span_ns = top->now->time_ns - top->before->time_ns;
    if (leader && leader_then && leader->status.end > leader_then->status.end) {
        rates.records =
            per_second((uint64_t)leader_then->status.end, (uint64_t)leader->status.end, span_ns);
    }
    struct tally tally = {.partitions = 0};
    tally_add(&tally, partition);
    rates.max_lag = tally.max_lag;
    return rates;
}

/* Order by throughput, then by lag, both descending. Ties keep their original order. */
static int compare_rates(const void *left, const void *right)
{
    const struct partition_rates *one = left;
    const struct partition_rates *other = right;
    if (one->records != other->records) {
        return one->records > other->records ? -1 : 1;
    }
    if (one->max_lag != other->max_lag) {
        return one->max_lag > other->max_lag ? -1 : 1;
    }
    return one->partition < other->partition ? -1 : one->partition > other->partition;
}

/* Append the cluster totals, and a warning line if a node is down or a partition has no leader. */
static void put_totals(const struct diagnosis *top, FILE *out)
{
    const struct view *view = top->now;
    uint32_t up = 0;
    uint32_t leaderless = 0;
    struct node_rates all = {.records = 0};
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct node_rates rates = node_rates_of(top, &view->nodes[index]);
        up += view->nodes[index].is_up;
        all.records += rates.records;
        all.bytes_in += rates.bytes_in;
        all.bytes_out += rates.bytes_out;
    }
    for (uint32_t index = 0; index <= view->partition_count; index++) {
        leaderless += view->partitions[index].leader.value == 0;
    }
    uint32_t topics = 0;
    uint32_t partitions = 0;
    for (uint32_t index = 0; index < view->response->topic_count; index++) {
        const struct wire_topic *topic = &view->response->topics[index];
        if (view_lists(view, topic)) {
            topics++;
            partitions += topic->partition_count;
        }
    }
    (void)fprintf(
        out, "%s records/s in, %s/s in, %s/s out; topics: %" PRIu32 ", partitions: %" PRIu32 "\n",
        format_count(all.records).text, format_bytes(all.bytes_in).text,
        format_bytes(all.bytes_out).text, topics, partitions);
    if (up < view->response->node_count || leaderless > 0) {
        (void)fprintf(out, "! %" PRIu32 " of %s up, %s without a leader: run pyralog why\n", up,
                      plural(view->response->node_count, "node").text,
                      plural(leaderless, "partition").text);
    }
}

/* Return @value, or -1 for "unknown" if @node is down. */
static int64_t if_up(const struct view_node *node, uint64_t value)
{
    return node->is_up ? (int64_t)value : -1;
}

static void list_nodes(const struct diagnosis *top, FILE *out, struct json *json)
{
    static const struct listing_column columns[] = {
        {"node", "NODE", 4, CELL_NUMBER},
        {"is_up", "STATE", -5, CELL_FLAG},
        {"leads", "LEADS", 5, CELL_NUMBER},
        {"records_per_s", "RECORDS/S", 10, CELL_COUNT},
        {"bytes_in_per_s", "IN/S", 9, CELL_BYTES},
        {"bytes_out_per_s", "OUT/S", 9, CELL_BYTES},
        {"append_ns_p50", "P50", 8, CELL_DURATION},
        {"append_ns_p99", "P99", 8, CELL_DURATION},
        {"flush_ns_p99", "FSYNC P99", 9, CELL_DURATION},
        {"cache_bytes", "CACHE", 5, CELL_BYTES},
        {"cache_bytes_max", nullptr, 0, CELL_BYTES},
        {0},
    };
    const struct listing listing = listing_begin(out, json, "nodes", columns);
    for (uint32_t index = 0; index < top->now->response->node_count; index++) {
        const struct view_node *node = &top->now->nodes[index];
        const struct shard_counters *storage = &node->counters.storage;
        const struct node_rates rates = node_rates_of(top, node);
        if (!json && !node->is_up) {
            (void)fprintf(out, "%4" PRId32 " down    %s\n", node->row->node.value, node->trouble);
            continue;
        }
        char percent[24];
        (void)snprintf(percent, sizeof percent, "%" PRIu64 "%%",
                       storage->cache_unflushed_bytes * 100 / MAX(storage->cache_bytes_max, 1));
        LISTING_ROW(
            &listing, {.number = node->row->node.value},
            {.number = node->is_up, .text = node->status.is_stopping ? "stop" : "up"},
            {.number = node->leads}, {.number = if_up(node, rates.records)},
            {.number = if_up(node, rates.bytes_in)}, {.number = if_up(node, rates.bytes_out)},
            {.number = (int64_t)rates.append_p50_ns}, {.number = (int64_t)rates.append_p99_ns},
            {.number = (int64_t)rates.flush_p99_ns},
            {.number = if_up(node, storage->cache_unflushed_bytes), .text = percent},
            {.number = if_up(node, storage->cache_bytes_max)});
    }
    listing_end(&listing);
}

static void list_memory(const struct diagnosis *top, FILE *out, struct json *json)
{
    static const struct listing_column columns[] = {
        {"node", "NODE", 4, CELL_NUMBER},
        {"bytes", "MEMORY", 10, CELL_BYTES},
        {"bytes_max", "BUDGET", 10, CELL_BYTES},
        {"holder", " LARGEST HOLDER", -24, CELL_TEXT},
        {"holder_bytes", "HOLDS", 10, CELL_BYTES},
        {"holder_use", " MOSTLY FOR", -12, CELL_TEXT},
        {0},
    };
    const struct listing listing = listing_begin(out, json, "memory", columns);
    for (uint32_t index = 0; index < top->now->response->node_count; index++) {
        const struct view_node *node = &top->now->nodes[index];
        const struct reported_shard *status = &node->status;
        if (status->memory_bytes_max == 0) {
            continue; /* The node is down or old, or the user may not describe the cluster. */
        }
        LISTING_ROW(&listing, {.number = node->row->node.value},
                    {.number = (int64_t)status->memory_bytes},
                    {.number = (int64_t)status->memory_bytes_max}, {.text = status->holder},
                    {.number = (int64_t)status->holder_bytes}, {.text = status->holder_use});
    }
    listing_end(&listing);
}

static void list_partitions(const struct diagnosis *top, FILE *out, struct json *json)
{
    static const struct listing_column columns[] = {
        {"log", "PARTITION", -32, CELL_TEXT},
        {"leader", "LEADER", 6, CELL_NUMBER},
        {"records_per_s", "RECORDS/S", 11, CELL_COUNT},
        {"end", "END OFFSET", 15, CELL_OFFSET},
        {"lag", "MAX LAG", 11, CELL_COUNT},
        {0},
    };
    const struct view *view = top->now;
    struct partition_rates *rows = calloc((size_t)view->partition_count + 1, sizeof *rows);
    size_t count = 0;
    ASSERT(rows != nullptr);
    for (uint32_t index = 0; index < view->partition_count; index++) {
        if (view_lists(view, view->partitions[index].topic)) {
            rows[count++] = partition_rates_of(top, &view->partitions[index]);
        }
    }
    if (!json) {
        qsort(rows, count, sizeof *rows, compare_rates);
    }
    const struct listing listing = listing_begin(out, json, "partitions", columns);
    for (const struct partition_rates *row = rows; row < rows + count; row++) {
        int32_t leader = row->partition->leader.value;
        LISTING_ROW(&listing, {.text = row->partition->name},
                    {.number = leader, .text = leader > 0 ? nullptr : "none"},
                    {.number = row->end < 0 ? -1 : (int64_t)row->records}, {.number = row->end},
                    {.number = row->max_lag});
    }
    listing_end(&listing);
    free(rows);
}

void top_print(const struct diagnosis *top, FILE *out)
{
    put_totals(top, out);
    (void)fputc('\n', out);
    list_nodes(top, out, nullptr);
    (void)fputc('\n', out);
    list_memory(top, out, nullptr);
    (void)fputc('\n', out);
    list_partitions(top, out, nullptr);
}

void top_print_json(const struct diagnosis *top)
{
    struct json json = json_start(stdout);
    json_put_uint(&json, "span_ms", (top->now->time_ns - top->before->time_ns) / NS_PER_MS);
    list_nodes(top, stdout, &json);
    list_memory(top, stdout, &json);
    list_partitions(top, stdout, &json);
    json_finish(&json);
}
