/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/json.h"
#include "admin/rates.h"
#include "base/assert.h"
#include "base/time_units.h"
#include "cli/cluster/top.h"
#include "cli/common/json.h"

enum { LINE_BYTES = 512, ROWS_MIN = 8 };

/* -- Rates -- */

/* Per-second rates and latencies of one node. */
struct node_rates {
    uint64_t records;
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint64_t append_p50_ns; /* p50. */
    uint64_t append_p99_ns; /* p99. */
    uint64_t flush_p99_ns;
};

static uint64_t per_second(uint64_t before, uint64_t now, uint64_t span_ns)
{
    ASSERT(span_ns > 0);
    return (uint64_t)((double)counter_delta(before, now) * NS_PER_S / (double)span_ns);
}

static struct node_rates node_rates_of(const struct top *top, const struct view_node *node)
{
    const struct view_node *before = view_same_node(top->before, node);
    struct node_rates rates = {.records = 0};
    if (!node->is_up || !before || !before->is_up || node->work.now_ns <= before->work.now_ns) {
        return rates;
    }
    const struct view_counters *then = &before->work;
    const struct view_counters *now = &node->work;
    uint64_t span_ns = now->now_ns - then->now_ns;
    rates.records = per_second(then->records_in, now->records_in, span_ns);
    rates.bytes_in = per_second(then->bytes_in, now->bytes_in, span_ns);
    rates.bytes_out = per_second(then->bytes_out, now->bytes_out, span_ns);
    (void)histogram_delta(&then->produce_ns, &now->produce_ns, 50, &rates.append_p50_ns);
    (void)histogram_delta(&then->produce_ns, &now->produce_ns, 99, &rates.append_p99_ns);
    (void)histogram_delta(&then->flush_ns, &now->flush_ns, 99, &rates.flush_p99_ns);
    return rates;
}

struct partition_rates {
    const struct view_partition *partition;
    uint64_t records; /* Per second. */
    int64_t end;
    int64_t max_lag; /* Largest lag of any replica; -1 if unknown. */
};

static struct partition_rates partition_rates_of(const struct top *top,
                                                 const struct view_partition *partition)
{
    const struct view_partition *then = view_partition(top->before, partition->name);
    const struct view_replica *leader = view_find_leader(partition);
    const struct view_replica *leader_then = then ? view_find_leader(then) : NULL;
    struct partition_rates rates = {.partition = partition, .end = leader ? leader->end : -1};
    uint64_t span_ns = top->now->time_ns - top->before->time_ns;
    if (leader && leader_then && leader->end > leader_then->end) {
        rates.records = per_second((uint64_t)leader_then->end, (uint64_t)leader->end, span_ns);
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

/* -- The frame -- */

/* Format @ns, or "-" if there were no samples. */
static struct formatted show_time_taken(uint64_t ns)
{
    static const struct formatted none = {"-"};
    return ns > 0 ? format_duration(ns) : none;
}

struct screen {
    struct strbuf *text;
    struct terminal_extent extent;
    int rows; /* Rows used so far. */
};

/* Append a line truncated to the frame width, unless the frame is full. */
static void __attribute__((format(printf, 2, 3)))
put_line(struct screen *screen, const char *format, ...)
{
    char line[LINE_BYTES];
    va_list arguments;
    if (screen->rows >= screen->extent.rows) {
        return;
    }
    va_start(arguments, format);
    (void)vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    strbuf_format(screen->text, "%s%.*s", screen->rows > 0 ? "\n" : "", screen->extent.columns,
                  line);
    screen->rows++;
}

/* Append the cluster totals, and a warning line if a node is down or a partition has no leader. */
static void put_totals(const struct top *top, struct screen *screen)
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
    put_line(screen,
             "%s records/s in, %s/s in, %s/s out; topics: %" PRIu32 ", partitions: %" PRIu32,
             format_count(all.records).text, format_bytes(all.bytes_in).text,
             format_bytes(all.bytes_out).text, topics, partitions);
    if (up < view->response->node_count || leaderless > 0) {
        put_line(screen, "! %" PRIu32 " of %s up, %s without a leader: run pyralog why", up,
                 plural(view->response->node_count, "node").text,
                 plural(leaderless, "partition").text);
    }
}

static void put_nodes(const struct top *top, struct screen *screen)
{
    const struct view *view = top->now;
    put_line(screen, "%s", "");
    put_line(screen, "%4s %-5s %5s %10s %9s %9s %8s %8s %9s %5s", "NODE", "STATE", "LEADS",
             "RECORDS/S", "IN/S", "OUT/S", "P50", "P99", "FSYNC P99", "CACHE");
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        const struct node_rates rates = node_rates_of(top, node);
        uint64_t cache_max = node->cache_bytes_max > 0 ? node->cache_bytes_max : 1;
        if (!node->is_up) {
            put_line(screen, "%4" PRId32 " down    %s", node->row->node.value, node->trouble);
            continue;
        }
        put_line(screen, "%4" PRId32 " %-5s %5" PRIu32 " %10s %9s %9s %8s %8s %9s %4" PRIu64 "%%",
                 node->row->node.value, node->is_stopping ? "stop" : "up", node->leads,
                 format_count(rates.records).text, format_bytes(rates.bytes_in).text,
                 format_bytes(rates.bytes_out).text, show_time_taken(rates.append_p50_ns).text,
                 show_time_taken(rates.append_p99_ns).text,
                 show_time_taken(rates.flush_p99_ns).text, node->cache_bytes * 100 / cache_max);
    }
}

static void put_partitions(const struct top *top, struct screen *screen)
{
    const struct view *view = top->now;
    struct partition_rates *all_rates =
        calloc((size_t)view->partition_count + 1, sizeof *all_rates);
    ASSERT(all_rates != NULL);
    for (uint32_t index = 0; index < view->partition_count; index++) {
        all_rates[index] = partition_rates_of(top, &view->partitions[index]);
    }
    qsort(all_rates, view->partition_count, sizeof *all_rates, compare_rates);
    put_line(screen, "%s", "");
    put_line(screen, "%-32s %6s %11s %15s %11s", "PARTITION", "LEADER", "RECORDS/S", "END OFFSET",
             "MAX LAG");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct partition_rates *rates = &all_rates[index];
        char leader[12] = "none";
        if (!view_lists(view, rates->partition->topic)) {
            continue;
        }
        if (rates->partition->leader.value > 0) {
            (void)snprintf(leader, sizeof leader, "%" PRId32, rates->partition->leader.value);
        }
        put_line(screen, "%-32s %6s %11s %15s %11s", rates->partition->name, leader,
                 rates->end < 0 ? "-" : format_count(rates->records).text,
                 rates->end < 0 ? "-" : format_count((uint64_t)rates->end).text,
                 rates->max_lag < 0 ? "-" : format_count((uint64_t)rates->max_lag).text);
    }
    free(all_rates);
}

void top_put_frame(const struct top *top, struct terminal_extent extent, struct strbuf *text)
{
    struct screen screen = {.text = text, .extent = extent};
    put_totals(top, &screen);
    put_nodes(top, &screen);
    put_partitions(top, &screen);
}

/* -- JSON -- */

void top_print_json(const struct top *top)
{
    const struct view *view = top->now;
    (void)printf("{\"span_ms\":%" PRIu64 ",\"nodes\":[",
                 (view->time_ns - top->before->time_ns) / 1000000);
    for (uint32_t index = 0; index < view->response->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        const struct node_rates rates = node_rates_of(top, node);
        (void)printf("%s{\"node\":%" PRId32 ",\"is_up\":%s,\"leads\":%" PRIu32,
                     index > 0 ? "," : "", node->row->node.value, node->is_up ? "true" : "false",
                     node->leads);
        json_number_or_null(stdout, "records_per_s", node->is_up, rates.records);
        json_number_or_null(stdout, "bytes_in_per_s", node->is_up, rates.bytes_in);
        json_number_or_null(stdout, "bytes_out_per_s", node->is_up, rates.bytes_out);
        json_number_or_null(stdout, "append_ns_p50", rates.append_p50_ns > 0, rates.append_p50_ns);
        json_number_or_null(stdout, "append_ns_p99", rates.append_p99_ns > 0, rates.append_p99_ns);
        json_number_or_null(stdout, "flush_ns_p99", rates.flush_p99_ns > 0, rates.flush_p99_ns);
        json_number_or_null(stdout, "cache_bytes", node->is_up, node->cache_bytes);
        json_number_or_null(stdout, "cache_bytes_max", node->is_up, node->cache_bytes_max);
        (void)printf("}");
    }
    const char *comma = "";
    (void)printf("],\"partitions\":[");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct partition_rates rates = partition_rates_of(top, &view->partitions[index]);
        if (!view_lists(view, rates.partition->topic)) {
            continue;
        }
        (void)printf("%s{", comma);
        comma = ",";
        json_field(false, "log", rates.partition->name);
        (void)printf(",\"leader\":%" PRId32 ",\"end\":%" PRId64, rates.partition->leader.value,
                     rates.end);
        json_number_or_null(stdout, "records_per_s", rates.end >= 0, rates.records);
        json_number_or_null(stdout, "lag", rates.max_lag >= 0, (uint64_t)rates.max_lag);
        (void)printf("}");
    }
    (void)printf("]}\n");
}
