/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests stats/metrics.c, stats/report.c and stats/history.c with made-up statistics.
 * test/cluster/test_metrics.py checks that a real node's values are true.
 */
#include <cjson/cJSON.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "stats/history.h"

/* A node with two shards. */
struct report_case {
    struct stats_report report;
    struct stats_snapshot snapshots[2];
    struct stats_counters counters[2];
    struct stats_rows rows[2];
    struct history history;
    char *text;
    size_t text_bytes;
};

static struct report_case *begin(void)
{
    struct report_case *c = calloc(1, sizeof *c);
    assert_non_null(c);
    c->report = (struct stats_report){.node = {.cluster = "",
                                               .version = "",
                                               .client_address = "",
                                               .wal_dir = "",
                                               .unready_reason = ""},
                                      .shards = c->snapshots,
                                      .shard_count = 2,
                                      .partitions_max = STATS_LISTED_PARTITIONS_MAX};
    for (size_t shard = 0; shard < 2; shard++) {
        c->snapshots[shard] = (struct stats_snapshot){&c->counters[shard], &c->rows[shard]};
    }
    const struct io_options options = {.backend = IO_BACKEND_POSIX};
    assert_int_equal(io_create(&options, &c->report.io, nullptr), PYR_OK);
    return c;
}

static void end(struct report_case *c)
{
    stats_rows_deinit(c->report.io, &c->rows[0]);
    stats_rows_deinit(c->report.io, &c->rows[1]);
    io_destroy(c->report.io);
    free(c->text);
    free(c);
}

/* Return a stream that replaces c->text. */
static FILE *open_text(struct report_case *c)
{
    free(c->text);
    FILE *out = open_memstream(&c->text, &c->text_bytes);
    assert_non_null(out);
    return out;
}

static const char *metrics_of(struct report_case *c)
{
    FILE *out = open_text(c);
    CHECK_INT(stats_write_metrics(&c->report, out, nullptr), PYR_OK);
    CHECK_INT(fclose(out), 0);
    return c->text;
}

static size_t count_of(const char *text, const char *part)
{
    size_t count = 0;
    for (const char *at = strstr(text, part); at; at = strstr(at + 1, part)) {
        count++;
    }
    return count;
}

static struct stats_partition *add_leader(struct report_case *c, const char *topic, uint32_t number)
{
    struct stats_partition *row = stats_add_partition(c->report.io, &c->rows[number % 2]);
    assert_non_null(row);
    *row = (struct stats_partition){.number = number,
                                    .replica.role_name = "leader",
                                    .replica.is_leader = true,
                                    .replicas = 3,
                                    .in_sync = 3,
                                    .replica.start = 2,
                                    .replica.committed = 9,
                                    .replica.bytes = 100};
    (void)snprintf(row->topic, sizeof row->topic, "%s", topic);
    return row;
}

TEST(report, sums_topics_over_shards)
{
    struct report_case *c = begin();
    (void)add_leader(c, "a", 0);
    (void)add_leader(c, "b", 0);
    (void)add_leader(c, "a", 1);
    struct stats_partition *follower = add_leader(c, "a", 2);
    follower->replica.is_leader = false;
    follower->in_sync = follower->replicas = 0;

    const char *text = metrics_of(c);

    CHECK(strstr(text,
                 "\npyralog_topic_bytes{topic=\"a\"} 300\npyralog_topic_bytes{topic=\"b\"} 100\n"));
    CHECK(strstr(text, "\npyralog_topic_leader_bytes{topic=\"a\"} 200\n"));
    CHECK(strstr(text, "\npyralog_topic_records{topic=\"a\"} 14\n"));
    CHECK_INT(count_of(text, "\nisr_count{"), 3);
    end(c);
}

TEST(report, lists_only_unhealthy_partitions_among_10000)
{
    struct report_case *c = begin();
    for (uint32_t number = 0; number < 10000; number++) {
        add_leader(c, "big", number)->in_sync = number == 7777 ? 1 : 3;
    }

    const char *text = metrics_of(c);

    CHECK(strstr(text, "\nisr_count{topic=\"big\",partition=\"7777\"} 1\n"));
    CHECK_INT(count_of(text, "\nisr_count{"), 1);
    CHECK(strstr(text, "\npyralog_topic_bytes{topic=\"big\"} 1000000\n"));
    CHECK(c->text_bytes < 64 * KIB);
    for (size_t index = 0; index < c->rows[0].partition_count; index++) {
        c->rows[0].partitions[index].in_sync = 2;
    }
    CHECK_INT(count_of(metrics_of(c), "\nisr_count{"), STATS_LISTED_PARTITIONS_MAX);
    end(c);
}

/* One group with a hostile name must not make Prometheus reject the whole scrape. */
TEST(report, escapes_group_names)
{
    struct report_case *c = begin();
    static const char name[] = "a\"\\\n\0\xff";
    struct stats_group row = {.topic = "t", .name_bytes = sizeof name - 1, .lag = 5};
    memcpy(row.name, name, sizeof name);
    c->rows[1].group_bytes_max = MIB;
    stats_add_group(c->report.io, &c->rows[1], &row);

    CHECK(strstr(metrics_of(c), "lag_records{group=\"a\\\"\\\\%0A%00%FF\",topic=\"t\"} 5\n"));

    FILE *out = open_text(c);
    CHECK_INT(stats_write_status(&c->report, out, nullptr), PYR_OK);
    CHECK_INT(fclose(out), 0);
    cJSON *status = cJSON_Parse(c->text);
    const cJSON *group = cJSON_GetArrayItem(cJSON_GetObjectItem(status, "groups"), 0);
    CHECK_TEXT(cJSON_GetStringValue(cJSON_GetObjectItem(group, "group")), "a\"\\%0A%00%FF");
    cJSON_Delete(status);
    end(c);
}

/* Let one step pass, and sample it a little late. */
static void step(struct report_case *c)
{
    c->report.node.uptime_ns += HISTORY_STEP_MS * NS_PER_MS;
    c->report.node.time_ms = (int64_t)(c->report.node.uptime_ns / NS_PER_MS) + 7;
    history_add(&c->history, &c->report);
}

static const char *history_of(struct report_case *c, int64_t since_ms)
{
    FILE *out = open_text(c);
    struct json json = json_to_file(out);
    history_write(&c->history, since_ms, &json, nullptr);
    CHECK_INT(fclose(out), 0);
    return c->text;
}

TEST(history, describes_each_step_alone)
{
    struct report_case *c = begin();
    for (int count = 0; count < 1000; count++) {
        stats_count(&c->counters[0], STATS_REQUEST_PRODUCE,
                    &(struct stats_response){.bytes = 1, .latency_ns = 900000});
    }
    step(c);
    for (size_t shard = 0; shard < 2; shard++) {
        stats_count(&c->counters[shard], STATS_REQUEST_PRODUCE,
                    &(struct stats_response){.bytes = 3000, .latency_ns = 200});
        c->counters[shard].summary.group_lag = 300;
        c->counters[shard].summary.replication_lag_ns = 400 + shard;
    }
    c->report.node.process.cpu_ns = NS_PER_S;
    step(c);

    const char *text = history_of(c, 2000);

    CHECK_INT(count_of(text, "time_ms"), 1);
    CHECK(strstr(text, "[{\"time_ms\":4000,\"writes_per_s\":1.000,"));
    CHECK(strstr(text, "\"written_bytes_per_s\":3000,"));
    CHECK(strstr(text, "\"write_p999_ns\":200,\"read_p50_ns\":null,"));
    CHECK(strstr(text, "\"group_lag_records\":600,\"replication_lag_ns\":401,"));
    CHECK(strstr(text, "\"cpu_cores\":0.500,"));
    end(c);
}

TEST(history, keeps_the_last_15_minutes)
{
    struct report_case *c = begin();
    for (int count = 0; count < 16 * 60 * 1000 / HISTORY_STEP_MS; count++) {
        step(c);
    }

    cJSON *samples = cJSON_Parse(history_of(c, 0));

    CHECK_INT(cJSON_GetArraySize(samples), 450);
    CHECK_INT(cJSON_GetNumberValue(cJSON_GetObjectItem(samples->child, "time_ms")), 62000);
    cJSON_Delete(samples);
    end(c);
}
