/* SPDX-License-Identifier: Apache-2.0 */
#include "stats/history.h"

#include <math.h>

#include "base/assert.h"
#include "base/time_units.h"

#define NODE_FIELD(member)    offsetof(struct stats_node, member), true
#define SHARD(member)         offsetof(struct stats_counters, member), false
#define PRODUCE_FIELD(member) SHARD(requests[STATS_REQUEST_PRODUCE].member)
#define FETCH_FIELD(member)   SHARD(requests[STATS_REQUEST_FETCH].member)

enum column_kind {
    COLUMN_SUM, /* The sum over the shards. */
    COLUMN_MAX,
    COLUMN_RATE,  /* The growth of the sum per second. */
    COLUMN_SHARE, /* The growth of the sum per nanosecond. */
    /* Percentiles of the histogram. The three columns of one histogram are adjacent. */
    COLUMN_P50,
    COLUMN_P99,
    COLUMN_P999,
};

static const struct column {
    const char *key;
    size_t offset; /* Where the uint64_t or histogram is in its struct. */
    bool is_of_node;
    enum column_kind kind;
} columns[] = {
    {"writes_per_s", PRODUCE_FIELD(done_count), COLUMN_RATE},
    {"write_errors_per_s", PRODUCE_FIELD(failed_count), COLUMN_RATE},
    {"written_records_per_s", PRODUCE_FIELD(records), COLUMN_RATE},
    {"written_bytes_per_s", PRODUCE_FIELD(bytes), COLUMN_RATE},
    {"reads_per_s", FETCH_FIELD(done_count), COLUMN_RATE},
    {"read_bytes_per_s", FETCH_FIELD(bytes), COLUMN_RATE},
    {"network_received_bytes_per_s", NODE_FIELD(bytes_received), COLUMN_RATE},
    {"network_sent_bytes_per_s", NODE_FIELD(bytes_sent), COLUMN_RATE},
    {"write_p50_ns", PRODUCE_FIELD(latency_ns), COLUMN_P50},
    {"write_p99_ns", PRODUCE_FIELD(latency_ns), COLUMN_P99},
    {"write_p999_ns", PRODUCE_FIELD(latency_ns), COLUMN_P999},
    {"read_p50_ns", FETCH_FIELD(latency_ns), COLUMN_P50},
    {"read_p99_ns", FETCH_FIELD(latency_ns), COLUMN_P99},
    {"read_p999_ns", FETCH_FIELD(latency_ns), COLUMN_P999},
    {"fsync_p50_ns", SHARD(flush_ns), COLUMN_P50},
    {"fsync_p99_ns", SHARD(flush_ns), COLUMN_P99},
    {"fsync_p999_ns", SHARD(flush_ns), COLUMN_P999},
    {"group_lag_records", SHARD(summary.group_lag), COLUMN_SUM},
    {"replication_lag_ns", SHARD(summary.replication_lag_ns), COLUMN_MAX},
    {"under_replicated_partitions", SHARD(summary.under_replicated), COLUMN_SUM},
    {"offline_partitions", SHARD(summary.offline), COLUMN_SUM},
    {"cpu_cores", NODE_FIELD(process.cpu_ns), COLUMN_SHARE},
    {"memory_bytes", NODE_FIELD(process.resident_bytes), COLUMN_SUM},
    {"disk_free_bytes", NODE_FIELD(process.disk_free_bytes), COLUMN_SUM},
};

static_assert(COUNT_OF(columns) == HISTORY_COLUMNS, "a sample holds every column");

static const void *value_of(const struct stats_report *report,
                            const struct column *column,
                            size_t shard)
{
    const void *counters = report->shards[shard].counters;
    return (const char *)(column->is_of_node ? &report->node : counters) + column->offset;
}

static uint64_t total_of(const struct stats_report *report, const struct column *column)
{
    uint64_t sum = 0;
    uint64_t max = 0;
    for (size_t shard = 0; shard < (column->is_of_node ? 1 : report->shard_count); shard++) {
        uint64_t value = *(const uint64_t *)value_of(report, column, shard);
        sum += value;
        max = MAX(value, max);
    }
    return column->kind == COLUMN_MAX ? max : sum;
}

/* Set @step to the latencies that are not yet in @before, and add them to @before. */
static void measure_step(const struct stats_report *report,
                         const struct column *column,
                         struct histogram *before,
                         struct histogram *step)
{
    histogram_clear(step);
    for (size_t shard = 0; shard < report->shard_count; shard++) {
        histogram_merge(step, value_of(report, column, shard));
    }
    step->count -= before->count;
    before->count += step->count;
    for (size_t bucket = 0; step->count > 0 && bucket < HISTOGRAM_BUCKETS; bucket++) {
        step->buckets[bucket] -= before->buckets[bucket];
        before->buckets[bucket] += step->buckets[bucket];
    }
}

void history_add(struct history *history, const struct stats_report *report)
{
    static const double percents[] = {50, 99, 99.9};
    int64_t time_ms =
        (report->node.time_ms + HISTORY_STEP_MS / 2) / HISTORY_STEP_MS * HISTORY_STEP_MS;
    size_t last = (history->count + HISTORY_SAMPLES_MAX - 1) % HISTORY_SAMPLES_MAX;
    if (time_ms == history->samples[last].time_ms || report->node.uptime_ns <= history->uptime_ns) {
        return;
    }
    struct history_sample *sample = &history->samples[history->count++ % HISTORY_SAMPLES_MAX];
    struct histogram *before = history->latencies;
    double step_ns = (double)(report->node.uptime_ns - history->uptime_ns);
    history->uptime_ns = report->node.uptime_ns;
    sample->time_ms = time_ms;
    for (size_t index = 0; index < HISTORY_COLUMNS; index++) {
        const struct column *column = &columns[index];
        double *value = &sample->values[index];
        if (column->kind == COLUMN_P50) {
            measure_step(report, column, before++, &history->step);
        }
        if (column->kind >= COLUMN_P50) {
            uint64_t ns = histogram_percentile(&history->step, percents[column->kind - COLUMN_P50]);
            *value = history->step.count > 0 ? (double)ns : (double)NAN;
        } else if (column->kind >= COLUMN_RATE) {
            uint64_t growth = total_of(report, column) - history->totals[index];
            history->totals[index] += growth;
            *value =
                (double)growth / step_ns * (column->kind == COLUMN_RATE ? (double)NS_PER_S : 1);
        } else {
            *value = (double)total_of(report, column);
        }
    }
}

void history_write(const struct history *history,
                   int64_t since_ms,
                   struct json *json,
                   const char *name)
{
    uint64_t first =
        history->count > HISTORY_SAMPLES_MAX ? history->count - HISTORY_SAMPLES_MAX : 0;
    json_begin_array(json, name);
    for (uint64_t number = first; number < history->count; number++) {
        const struct history_sample *sample = &history->samples[number % HISTORY_SAMPLES_MAX];
        if (sample->time_ms <= since_ms) {
            continue;
        }
        json_begin_object(json, nullptr);
        json_put_int(json, "time_ms", sample->time_ms);
        for (size_t index = 0; index < HISTORY_COLUMNS; index++) {
            double value = sample->values[index];
            json_put_double(json, columns[index].key, value, value < 100 ? 3 : 0);
        }
        json_end(json);
    }
    json_end(json);
}
