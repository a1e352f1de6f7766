/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the metrics and the slow log of a store. Covers partition/collect_stats.c and io/process.c.
 */
#include <sys/statvfs.h>

#include "embed_case.h"

/* Return the value of @series in the metrics @text, or -1 if it is missing. */
static double value_of(const char *text, const char *series)
{
    char line[128];
    int bytes = snprintf(line, sizeof line, "\n%s ", series);
    const char *found = strstr(text, line);
    return found ? strtod(found + bytes, nullptr) : -1;
}

TEST(embed_metrics, describe_the_store)
{
    char record[4000] = "";
    struct pyr_store_options store_options;
    struct pyr_log_options options;
    struct pyr_store *store = nullptr;
    struct pyr_log *log = nullptr;
    struct pyr_error error = {0};
    struct pyr_log_stats stat;
    struct statvfs disk;
    char *text = nullptr;
    size_t bytes = 0;
    const char *dir = embed_path(case_dir(), "data");
    memset(record, 'a', sizeof record - 1);
    embed_store_options(&store_options);
    embed_log_options(&options, PYR_SYNC_ALWAYS);
    options.compression = PYR_COMPRESSION_LZ4;
    CHECK_OK(pyr_store_open(dir, &store_options, &store, &error), error);
    CHECK_OK(pyr_store_open_log(store, "my-topic", 12, &options, &log, &error), error);
    for (int count = 0; count < 7; count++) {
        (void)embed_append(log, record);
    }

    FILE *out = open_memstream(&text, &bytes);
    CHECK_OK(pyr_store_write_metrics(store, out, &error), error);

    pyr_log_stat(log, &stat);
    CHECK_INT(statvfs(dir, &disk), 0);
    CHECK_INT(
        value_of(text, "pyralog_partition_commit_offset{topic=\"my-topic\",partition=\"12\"}"), 7);
    CHECK_INT(value_of(text, "pyralog_topic_records{topic=\"my-topic\"}"), 7);
    CHECK_INT(value_of(text, "wal_append_duration_seconds_count{shard=\"0\"}"), 7);
    CHECK(stat.compress_input_bytes >= 7 * strlen(record));
    CHECK_INT(value_of(text, "pyralog_compression_input_bytes_total{shard=\"0\"}"),
              stat.compress_input_bytes);
    CHECK_INT(value_of(text, "pyralog_compression_output_bytes_total{shard=\"0\"}"),
              stat.compress_output_bytes);
    CHECK_INT(value_of(text, "pyralog_disk_total_bytes"), disk.f_blocks * disk.f_frsize);
    CHECK(value_of(text, "pyralog_cpu_seconds_total") > 0);
    CHECK(value_of(text, "pyralog_resident_bytes") > 0);
    CHECK(value_of(text, "pyralog_ready") < 0);
    CHECK_INT(fclose(out), 0);
    free(text);

    out = fopen("/dev/full", "we");
    assert_non_null(out);
    CHECK_INT(pyr_store_write_metrics(store, out, nullptr), PYR_ERR_IO);
    (void)fclose(out);
    CHECK_CLOSE(log);
    CHECK_CLOSE(store);
}

/* Return the slow log of @store. The caller must free it. */
static char *slow_log_of(struct pyr_store *store)
{
    struct pyr_error error = {0};
    char *text = nullptr;
    size_t bytes = 0;
    FILE *out = open_memstream(&text, &bytes);
    CHECK_OK(pyr_store_write_slow_log(store, out, &error), error);
    CHECK_INT(fclose(out), 0);
    return text;
}

TEST(embed_metrics, slow_log_lists_appends_above_the_threshold)
{
    static char value[4 << 20];
    const struct pyr_record record = {.value = value, .value_bytes = sizeof value};
    for (uint32_t threshold_ms = 0; threshold_ms < 2; threshold_ms++) {
        struct pyr_store_options options = {0};
        struct pyr_store *store = nullptr;
        struct pyr_log *log = nullptr;
        struct pyr_error error = {0};
        options.slow_request_ms = threshold_ms > 0 ? (int32_t)threshold_ms : PYR_OFF;
        CHECK_OK(pyr_store_open(embed_path(case_dir(), "slow"), &options, &store, &error), error);
        CHECK_OK(pyr_store_open_log(store, "orders", 3, nullptr, &log, &error), error);
        bool is_listed = false;
        for (int tries = 0; tries < (threshold_ms > 0 ? 200 : 3) && !is_listed; tries++) {
            CHECK_OK(pyr_log_append(log, &record, nullptr, &error), error);
            char *text = slow_log_of(store);
            is_listed = strstr(text, "\"operation\":\"append\",\"partition\":\"orders-3\"") &&
                        strstr(text, "fsync");
            free(text);
        }
        CHECK_INT(is_listed, threshold_ms > 0);
        CHECK_CLOSE(log);
        CHECK_CLOSE(store);
    }
}
