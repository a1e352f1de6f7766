/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "cli/cluster/rates.h"
#include "cli/cluster/top.h"
#include "cli/common/format.h"
#include "cli/common/json.h"

enum { LINE_BYTES = 512, ROWS_MIN = 8 };

/* -- Rates -- */

/* Per-second rates and latencies of one node. */
struct node_pace {
    uint64_t records;
    uint64_t bytes_in;
    uint64_t bytes_out;
    uint64_t append_ns;      /* p50. */
    uint64_t append_most_ns; /* p99. */
    uint64_t flush_most_ns;
};

static uint64_t a_second(uint64_t before, uint64_t now, uint64_t span_ns)
{
    ASSERT(span_ns > 0);
    return (uint64_t)((double)count_between(before, now) * NS_PER_S / (double)span_ns);
}

static struct node_pace node_pace_of(const struct top *top, const struct view_node *node)
{
    const struct view_node *before = node_again(top->before, node);
    struct node_pace pace = {.records = 0};
    if (!node->is_up || !before || !before->is_up || node->work.now_ns <= before->work.now_ns) {
        return pace;
    }
    const struct view_work *then = &before->work;
    const struct view_work *now = &node->work;
    uint64_t span_ns = now->now_ns - then->now_ns;
    pace.records = a_second(then->records_in, now->records_in, span_ns);
    pace.bytes_in = a_second(then->bytes_in, now->bytes_in, span_ns);
    pace.bytes_out = a_second(then->bytes_out, now->bytes_out, span_ns);
    (void)times_between(&then->produce_ns, &now->produce_ns, 50, &pace.append_ns);
    (void)times_between(&then->produce_ns, &now->produce_ns, 99, &pace.append_most_ns);
    (void)times_between(&then->flush_ns, &now->flush_ns, 99, &pace.flush_most_ns);
    return pace;
}

struct partition_pace {
    const struct view_partition *partition;
    uint64_t records; /* Per second. */
    int64_t end;
    int64_t behind; /* Largest lag of any replica. */
};

static struct partition_pace partition_pace_of(const struct top *top,
                                               const struct view_partition *partition)
{
    const struct view_partition *then = view_partition(top->before, partition->name);
    const struct view_replica *leader = view_leader(partition);
    const struct view_replica *leader_then = then ? view_leader(then) : NULL;
    struct partition_pace pace = {.partition = partition, .end = leader ? leader->end : -1};
    uint64_t span_ns = top->now->time_ns - top->before->time_ns;
    if (leader && leader_then && leader->end > leader_then->end) {
        pace.records = a_second((uint64_t)leader_then->end, (uint64_t)leader->end, span_ns);
    }
    for (uint32_t index = 0; index < partition->row->replica_count; index++) {
        int64_t lag = view_lag(partition, &partition->replicas[index]);
        pace.behind = lag > pace.behind ? lag : pace.behind;
    }
    return pace;
}

/* Order by throughput, then by lag, both descending, then by position. */
static int paces_compare(const void *left, const void *right)
{
    const struct partition_pace *one = left;
    const struct partition_pace *other = right;
    if (one->records != other->records) {
        return one->records > other->records ? -1 : 1;
    }
    if (one->behind != other->behind) {
        return one->behind > other->behind ? -1 : 1;
    }
    return one->partition < other->partition ? -1 : one->partition > other->partition;
}

/* -- The frame -- */

/* Format @ns, or "-" if there were no samples. */
static struct show show_time_taken(uint64_t ns)
{
    static const struct show none = {"-"};
    ASSERT(none.text[0] == '-');
    return ns > 0 ? show_duration(ns) : none;
}

struct sheet {
    struct text *text;
    struct terminal_extent extent;
    int rows; /* Rows used so far. */
};

/* Append a line truncated to the frame width, unless the frame is full. */
static void __attribute__((format(printf, 2, 3)))
put_line(struct sheet *sheet, const char *format, ...)
{
    char line[LINE_BYTES];
    va_list arguments;
    if (sheet->rows >= sheet->extent.rows) {
        return;
    }
    va_start(arguments, format);
    (void)vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    text_format(sheet->text, "%s%.*s", sheet->rows > 0 ? "\n" : "", sheet->extent.columns, line);
    sheet->rows++;
}

/* Append the cluster totals, and a warning line if a node is down or a partition has no leader. */
static void put_whole(const struct top *top, struct sheet *sheet)
{
    const struct view *view = top->now;
    uint32_t up = 0;
    uint32_t leaderless = 0;
    struct node_pace all = {.records = 0};
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct node_pace pace = node_pace_of(top, &view->nodes[index]);
        up += view->nodes[index].is_up;
        all.records += pace.records;
        all.bytes_in += pace.bytes_in;
        all.bytes_out += pace.bytes_out;
    }
    for (uint32_t index = 0; index <= view->partition_count; index++) {
        leaderless += view->partitions[index].leader.value == 0;
    }
    uint32_t topics = 0;
    uint32_t partitions = 0;
    for (uint32_t index = 0; index < view->answer->topic_count; index++) {
        const struct wire_topic *topic = &view->answer->topics[index];
        if (view_lists(view, topic)) {
            topics++;
            partitions += topic->partition_count;
        }
    }
    put_line(sheet, "%s records/s in, %s/s in, %s/s out; topics: %" PRIu32 ", partitions: %" PRIu32,
             show_count(all.records).text, show_bytes(all.bytes_in).text,
             show_bytes(all.bytes_out).text, topics, partitions);
    if (up < view->answer->node_count || leaderless > 0) {
        put_line(sheet, "! %" PRIu32 " of %s up, %s without a leader: run pyralog why", up,
                 plural(view->answer->node_count, "node").text,
                 plural(leaderless, "partition").text);
    }
}

static void put_nodes(const struct top *top, struct sheet *sheet)
{
    const struct view *view = top->now;
    put_line(sheet, "%s", "");
    put_line(sheet, "%4s %-5s %5s %10s %9s %9s %8s %8s %9s %5s", "NODE", "STATE", "LEADS",
             "RECORDS/S", "IN/S", "OUT/S", "P50", "P99", "FSYNC P99", "CACHE");
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        const struct node_pace pace = node_pace_of(top, node);
        uint64_t cache_max = node->cache_bytes_max > 0 ? node->cache_bytes_max : 1;
        if (!node->is_up) {
            put_line(sheet, "%4" PRId32 " down    %s", node->row->node.value, node->trouble);
            continue;
        }
        put_line(sheet, "%4" PRId32 " %-5s %5" PRIu32 " %10s %9s %9s %8s %8s %9s %4" PRIu64 "%%",
                 node->row->node.value, node->is_stopping ? "stop" : "up", node->leads,
                 show_count(pace.records).text, show_bytes(pace.bytes_in).text,
                 show_bytes(pace.bytes_out).text, show_time_taken(pace.append_ns).text,
                 show_time_taken(pace.append_most_ns).text,
                 show_time_taken(pace.flush_most_ns).text, node->cache_bytes * 100 / cache_max);
    }
}

static void put_partitions(const struct top *top, struct sheet *sheet)
{
    const struct view *view = top->now;
    struct partition_pace *paces = calloc((size_t)view->partition_count + 1, sizeof *paces);
    ASSERT(paces != NULL);
    for (uint32_t index = 0; index < view->partition_count; index++) {
        paces[index] = partition_pace_of(top, &view->partitions[index]);
    }
    qsort(paces, view->partition_count, sizeof *paces, paces_compare);
    put_line(sheet, "%s", "");
    put_line(sheet, "%-32s %6s %11s %15s %11s", "PARTITION", "LEADER", "RECORDS/S", "END OFFSET",
             "MAX LAG");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct partition_pace *pace = &paces[index];
        char leader[12] = "none";
        if (!view_lists(view, pace->partition->topic)) {
            continue;
        }
        if (pace->partition->leader.value > 0) {
            (void)snprintf(leader, sizeof leader, "%" PRId32, pace->partition->leader.value);
        }
        put_line(sheet, "%-32s %6s %11s %15s %11s", pace->partition->name, leader,
                 show_count(pace->records).text,
                 pace->end < 0 ? "-" : show_count((uint64_t)pace->end).text,
                 show_count((uint64_t)pace->behind).text);
    }
    free(paces);
}

void top_put_frame(const struct top *top, struct terminal_extent extent, struct text *text)
{
    struct sheet sheet = {.text = text, .extent = extent};
    ASSERT(top->before != top->now);
    put_whole(top, &sheet);
    put_nodes(top, &sheet);
    put_partitions(top, &sheet);
}

/* -- JSON -- */

void top_print_json(const struct top *top)
{
    const struct view *view = top->now;
    ASSERT(top->before != top->now);
    (void)printf("{\"span_ms\":%" PRIu64 ",\"nodes\":[",
                 (view->time_ns - top->before->time_ns) / 1000000);
    for (uint32_t index = 0; index < view->answer->node_count; index++) {
        const struct view_node *node = &view->nodes[index];
        const struct node_pace pace = node_pace_of(top, node);
        (void)printf(
            "%s{\"node\":%" PRId32 ",\"is_up\":%s,\"leads\":%" PRIu32 ",\"records_per_s\":%" PRIu64
            ",\"bytes_in_per_s\":%" PRIu64 ",\"bytes_out_per_s\":%" PRIu64
            ",\"append_ns_p50\":%" PRIu64 ",\"append_ns_p99\":%" PRIu64 ",\"flush_ns_p99\":%" PRIu64
            ",\"cache_bytes\":%" PRIu64 ",\"cache_bytes_max\":%" PRIu64 "}",
            index > 0 ? "," : "", node->row->node.value, node->is_up ? "true" : "false",
            node->leads, pace.records, pace.bytes_in, pace.bytes_out, pace.append_ns,
            pace.append_most_ns, pace.flush_most_ns, node->cache_bytes, node->cache_bytes_max);
    }
    const char *comma = "";
    (void)printf("],\"partitions\":[");
    for (uint32_t index = 0; index < view->partition_count; index++) {
        const struct partition_pace pace = partition_pace_of(top, &view->partitions[index]);
        if (!view_lists(view, pace.partition->topic)) {
            continue;
        }
        (void)printf("%s{", comma);
        comma = ",";
        json_field(false, "log", pace.partition->name);
        (void)printf(",\"leader\":%" PRId32 ",\"records_per_s\":%" PRIu64 ",\"end\":%" PRId64
                     ",\"lag\":%" PRId64 "}",
                     pace.partition->leader.value, pace.records, pace.end, pace.behind);
    }
    (void)printf("]}\n");
}
