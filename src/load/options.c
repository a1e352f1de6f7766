/* SPDX-License-Identifier: Apache-2.0 */
#include "load/options.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "cli/common/connect.h"
#include "load/kv_mix.h"
#include "load/record.h"
#include "load/tune_search.h"
#include "record/adaptive_compress.h"

enum {
    THREADS_MAX = 1024,
    PARTITIONS_MAX = 100000,
    BATCH_MAX = 1 << 20,
    READ_BATCH = 1000,
    DEMO_THREADS = 16,
    SYNC_INTERVAL_MS = 5,
    WORSE_MAX = 1000, /* Percent. */
    TABLE_KEYS = 1000000,
    TUNE_TABLE_KEYS = 10000, /* Every run fills a new table. */
    SOAK_RETENTION_BYTES = 256 << 20,
};

/* 31 years. */
#define DURATION_MAX_NS INT64_C(1000000000000000000)
#define DURATION_NS     (INT64_C(10000) * NS_PER_MS)
#define SUITE_RUN_NS    (INT64_C(5000) * NS_PER_MS)
#define TUNE_RUN_NS     (INT64_C(2000) * NS_PER_MS)
#define TIMEOUT_MAX_NS  (INT64_C(3600000) * NS_PER_MS)

/* "produce" and "consume" are aliases of the first two modes. */
static const char *const mode_names[] = {"append", "read", "mixed", "produce", "consume"};
static const char *const table_names[] = {"none", "a", "b", "c", "d", "e", "f", "mixed"};
static const char *const goal_names[] = {"none", "latency", "throughput"};
static const char *const order_names[] = {"sequential", "random"};
static const char *const backend_names[] = {"auto", "posix", "uring"};
static const char *const acks_names[] = {"all", "leader", "none"};
static const char *const level_names[] = {"leader", "local", "quorum"};

#define FIELD(name) .field = offsetof(struct load_options, name)

static const struct args_option load_option_table[] = {
    {"embedded", "DIR", nullptr, "use an embedded store in this directory, creating it if needed",
     ARGS_TEXT, FIELD(dir)},
    {"cluster", "ADDRESS", nullptr,
     "use a cluster, given as comma-separated host:port addresses; the topic is created if needed",
     ARGS_TEXT, FIELD(cluster)},
    {"demo", nullptr, nullptr,
     "append to a temporary log for 10 s, kill -9 the writer, recover, and verify that no "
     "acknowledged record was lost",
     ARGS_FLAG, FIELD(is_demo)},
    {"suite", nullptr, nullptr,
     "run five standard write and read workloads for --duration each (5s if omitted), and show "
     "their figures beside reference figures from other hardware",
     ARGS_FLAG, FIELD(is_suite)},
    {"mode", "MODE", "append",
     "append (or produce), read (or consume), or mixed, in which some threads append (--threads) "
     "while others read the new records (--readers)",
     ARGS_CHOICE, FIELD(mode), NAMES(mode_names), .heading = "Workload:"},
    {"size", "SIZES", "100B",
     "value size, at least 32B: fixed (100B), a range (100B..4KiB), or weighted (100B:90,64KiB:10)",
     ARGS_TEXT, FIELD(sizes_text)},
    {"batch", "RECORDS", nullptr,
     "records per append or read; latency is measured per batch (default: 1, or 1000 for "
     "sequential reads)",
     ARGS_NUMBER, FIELD(batch), .range = {1, BATCH_MAX}},
    {"threads", "N", nullptr,
     "number of threads that append or read (default: 1, or 16 with --demo)", ARGS_NUMBER,
     FIELD(threads), .range = {1, THREADS_MAX}},
    {"readers", "N", "1", "number of reader threads in mixed mode", ARGS_NUMBER, FIELD(readers),
     .range = {1, THREADS_MAX}},
    {"async", "N", "0", "appends in flight per thread; 0 waits for each acknowledgement",
     ARGS_NUMBER, FIELD(async_max), .range = {0, 65536}},
    {"rate", "RECORDS", nullptr,
     "total records per second; latency is measured from each append's scheduled time (default: "
     "unlimited)",
     ARGS_NUMBER, FIELD(rate), .range = {1, 1000000000}},
    {"duration", "TIME", nullptr,
     "length of the run, excluding the warm-up (default: 10s; unlimited with --count; one pass for "
     "sequential reads)",
     ARGS_DURATION, FIELD(duration_ns), .range = {1, DURATION_MAX_NS}},
    {"count", "RECORDS", nullptr, "stop after this many records in total", ARGS_NUMBER,
     FIELD(count), .range = {1, INT64_MAX}},
    {"warmup", "TIME", "0s", "run for this long before measuring", ARGS_DURATION, FIELD(warmup_ns),
     .range = {0, DURATION_MAX_NS}},
    {"order", "ORDER", "sequential", "read order: sequential or random", ARGS_CHOICE, FIELD(order),
     NAMES(order_names)},
    {"keys", "N", "0", "give each record one of N keys; 0 writes records without keys", ARGS_NUMBER,
     FIELD(keys), .range = {0, UINT32_MAX}},
    {"partitions", "N", nullptr,
     "number of partitions, which each thread uses in turn (default: 1, or all partitions of an "
     "existing topic)",
     ARGS_NUMBER, FIELD(partitions), .range = {1, PARTITIONS_MAX}},
    {"topic", "NAME", "load", "name of the topic", ARGS_TEXT, FIELD(topic)},
    {"sync", "POLICY", nullptr,
     "sync policy: always (fsync before acknowledging), batch:5ms (fsync within that time), os "
     "(write to the kernel within 1 ms), or os-now (write to the kernel before acknowledging) "
     "(default: the policy of the topic or the cluster; always with --embedded)",
     ARGS_TEXT, FIELD(sync_text)},
    {"compression", "NAME", "none",
     "batch compression: none, lz4, or auto, which chooses LZ4 or zstd from the data; "
     "a batch is compressed only if that saves at least an eighth",
     ARGS_CHOICE, FIELD(compression), NAMES(adaptive_setting_names)},
    {"seed", "N", "1", "random seed for keys, sizes, values and read offsets", ARGS_NUMBER,
     FIELD(seed), .range = {0, INT64_MAX}},
    {"acks", "ACKS", "all",
     "acknowledgement to wait for: all (the write quorum), leader (in the leader's memory), or "
     "none",
     ARGS_CHOICE, FIELD(acks), NAMES(acks_names), .heading = "With --cluster:"},
    {"level", "LEVEL", "leader",
     "read level: leader (committed records), quorum (confirmed by a read quorum), or local (any "
     "replica; may lag)",
     ARGS_CHOICE, FIELD(level), NAMES(level_names)},
    PROFILE_ROWS,
    {"timeout", "TIME", "30s", "fail if an append takes longer than this", ARGS_DURATION,
     FIELD(timeout_ns), .range = {NS_PER_MS, TIMEOUT_MAX_NS}},
    {"table", "MIX", "none",
     "run a YCSB workload on a table of --keys keys (1000000 if omitted): a (50% reads, 50% "
     "writes), "
     "b (95% reads), c (only reads), d (95% reads, mostly of new keys), e (95% scans), f (50% "
     "reads, 50% transactions), or mixed (50% reads, 25% writes, 25% scans)",
     ARGS_CHOICE, FIELD(table), NAMES(table_names), .heading = "Table workloads:"},
    {"skew", "NAME", "zipf", "key distribution: zipf (a few hot keys) or uniform", ARGS_CHOICE,
     FIELD(skew), NAMES(load_skew_names)},
    {"preset", "FILE", nullptr,
     "with --embedded, read store and table options from a file such as configs/tables/cache.json",
     ARGS_TEXT, FIELD(preset)},
    {"backend", "NAME", "auto", "I/O backend: auto, posix or uring", ARGS_CHOICE, FIELD(backend),
     NAMES(backend_names), .heading = "With --embedded or --demo:"},
    {"segment-bytes", "BYTES", nullptr,
     "size of a segment file (default: a quarter of --retention-size, or 1 GiB)", ARGS_BYTES,
     FIELD(segment_bytes), .range = {1, INT64_MAX}},
    {"wal-file-bytes", "BYTES", nullptr, "size of a WAL file (default: 64 MiB)", ARGS_BYTES,
     FIELD(wal_file_bytes), .range = {WAL_FILE_BYTES_MIN, WAL_FILE_BYTES_MAX}},
    {"wal-files", "N", nullptr, "maximum number of WAL files (default: 16)", ARGS_NUMBER,
     FIELD(wal_files), .range = {WAL_FILES_MIN, WAL_FILES_MAX}},
    {"shards", "N", "0",
     "number of shards, each with its own WAL; a different number reshards the store first; 0 "
     "keeps the current number",
     ARGS_NUMBER, FIELD(shards), .range = {0, STORE_SHARDS_MAX}},
    {"cache-bytes", "BYTES", nullptr, "size of the write cache (default: 256 MiB)", ARGS_BYTES,
     FIELD(cache_bytes), .range = {1, INT64_MAX}},
    {"no-cache", nullptr, nullptr,
     "disable the write cache and write each append to its segment immediately", ARGS_FLAG,
     FIELD(without_cache)},
    {"mmap", nullptr, nullptr, "read segments through memory mappings", ARGS_FLAG, FIELD(use_mmap)},
    {"verify", nullptr, nullptr,
     "afterward, read all records and check that none is missing, duplicated, reordered or corrupt",
     ARGS_FLAG, FIELD(must_verify), .heading = "Verification:"},
    {"soak-after", "TIME", "5m",
     "with --verify, a --duration of at least this is a soak test: it verifies during the run, and "
     "reports memory growth and latency drift",
     ARGS_DURATION, FIELD(soak_after_ns), .range = {NS_PER_S, DURATION_MAX_NS}},
    {"retention-size", "BYTES", nullptr,
     "delete the oldest records of a partition above this size (default: unlimited, or 256 MiB in "
     "a soak test)",
     ARGS_BYTES, FIELD(retention_bytes), .range = {1 << 20, INT64_C(8) << 30}},
    {"ack-file", "FILE", nullptr, "append a line to FILE (or a pipe) for each acknowledged append",
     ARGS_TEXT, FIELD(ack_file)},
    {"verify-against", "FILE", nullptr,
     "generate no load; verify the log against a file written by --ack-file", ARGS_TEXT,
     FIELD(verify_against)},
    {"tune", "GOAL", "none",
     "find node settings that improve the workload's latency (p99) or throughput, in runs of "
     "--duration (2s if omitted) on temporary nodes",
     ARGS_CHOICE, FIELD(tune), NAMES(goal_names), .heading = "Tuning:"},
    {"config", "FILE", nullptr, "node configuration to start from", ARGS_TEXT, FIELD(config)},
    {"output", "FILE", "tuned.json", "new file for the configuration", ARGS_TEXT, FIELD(output)},
    {"scratch", "DIR", nullptr, "directory on the disk to measure (default: the current directory)",
     ARGS_TEXT, FIELD(scratch)},
    {"time-limit", "TIME", "10m", "finish tuning within this time", ARGS_DURATION,
     FIELD(time_limit_ns), .range = {NS_PER_S, 100 * TIMEOUT_MAX_NS}},
    {"only", "TEXT", nullptr, "try only the settings whose key contains TEXT", ARGS_TEXT,
     FIELD(only)},
    {"allow-data-loss", nullptr, nullptr,
     "also try settings with which a crash can lose more acknowledged records", ARGS_FLAG,
     FIELD(may_weaken)},
    {"report", "FILE", nullptr,
     "also write the results to FILE: .html (with plots), .json, or .csv (one row per second); can "
     "be repeated",
     ARGS_LIST, FIELD(reports), .heading = "Results:"},
    {"json", nullptr, nullptr, "print the results as one JSON object", ARGS_FLAG, FIELD(is_json)},
    {"quiet", nullptr, nullptr, "do not show the progress line", ARGS_FLAG, FIELD(is_quiet)},
    {"compare", nullptr, nullptr, "generate no load; compare two saved JSON results", ARGS_FLAG,
     FIELD(is_compare)},
    {"baseline", "FILE", nullptr, "compare this run with a saved JSON result", ARGS_TEXT,
     FIELD(baseline)},
    {"fail-over", "PERCENT", nullptr,
     "with --compare or --baseline: exit with status 4 if throughput, p50 or p99 regressed by more "
     "than this, such as 10%",
     ARGS_TEXT, FIELD(fail_over)},
};

const struct args_command load_command = {
    .words = "pyralog-load",
    .summary = "benchmark and verify a cluster or an embedded log",
    .usage =
        LINES("pyralog-load --embedded=DIR [--mode=append|read|mixed] [options]",
              "pyralog-load --cluster=ADDRESS [--mode=append|read|mixed] [options]",
              "pyralog-load --embedded=DIR|--cluster=ADDRESS --table=MIX [options]",
              "pyralog-load --embedded=DIR|--cluster=ADDRESS --suite [options]",
              "pyralog-load --embedded=DIR|--cluster=ADDRESS --verify-against=FILE",
              "pyralog-load --compare A.json B.json [--fail-over=PERCENT] [--report=FILE.html]",
              "pyralog-load --tune=latency|throughput [--config=FILE] [options]",
              "pyralog-load --demo [options]"),
    .about = LINES(
        "Latency is the time from an append (with --batch, a batch) to its acknowledgement.",
        "Mixed mode also reports end-to-end latency, from the append to a reader. Write sizes as",
        "100B, 64KiB or 1MiB, and times as 500us, 5ms, 10s or 1m."),
    OPTIONS(load_option_table, struct load_options),
    .operand = "A.json",
    .is_operand_optional = true,
    .operands_max = 2,
    .examples = LINES(
        "pyralog-load --cluster=127.0.0.1:9192 --suite",
        "pyralog-load --cluster=127.0.0.1:9192 --threads=64 --verify --report=load.html",
        "pyralog-load --cluster=127.0.0.1:9192 --rate=10000 --report=old.json",
        "pyralog-load --cluster=127.0.0.1:9192 --rate=10000 --baseline=old.json --fail-over=10%",
        "pyralog-load --embedded=/tmp/log --threads=64 --size=100B..4KiB --duration=10s",
        "pyralog-load --embedded=/tmp/log --mode=read --json",
        "pyralog-load --embedded=/tmp/table --table=b --threads=2 --sync=os",
        "pyralog-load --cluster=127.0.0.1:9192 --topic=ycsb --table=a --threads=64"),
    .statuses = LINES("0  success",
                      "1  the run failed or was interrupted",
                      "2  invalid arguments",
                      "3  corrupt data, or the verification failed",
                      "4  performance regressed by more than the percentage given in --fail-over",
                      "5  the soak test found memory growth or latency drift"),
};

static_assert(COUNT_OF(mode_names) == LOAD_MODE_COUNT + 2, "one name per mode, and two aliases");
static_assert(COUNT_OF(order_names) == LOAD_ORDER_RANDOM + 1, "one name per read order");

const char *load_mode_name(const struct load_options *options)
{
    ASSERT(options->mode < LOAD_MODE_COUNT);
    return options->table > 0 ? "table" : mode_names[options->mode];
}

/* Parse --sync: always, batch, batch:TIME, os or os-now. */
static enum pyr_err parse_sync(struct load_options *options, struct pyr_error *reterr)
{
    const char *text = options->sync_text ? options->sync_text : "always";

    options->sync_interval_ms = SYNC_INTERVAL_MS;
    if (strcmp(text, "always") == 0) {
        options->sync = PYR_SYNC_ALWAYS;
        return PYR_OK;
    }
    if (strcmp(text, "os") == 0 || strcmp(text, "os-now") == 0) {
        options->sync = PYR_SYNC_OS;
        options->write_through = text[2] != '\0';
        return PYR_OK;
    }
    if (strncmp(text, "batch", 5) != 0 || (text[5] != '\0' && text[5] != ':')) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--sync: invalid policy '%s'; use always, batch:TIME, os or os-now", text);
    }
    options->sync = PYR_SYNC_BATCH;
    if (text[5] == '\0') {
        return PYR_OK;
    }
    int64_t interval_ns = 0;
    const struct parse_range range = {NS_PER_MS, INT64_C(3600000) * NS_PER_MS};
    TRY_WRAP(parse_duration_ns(text + 6, range, &interval_ns, reterr), reterr, "--sync: batch");
    options->sync_interval_ms = (uint32_t)(interval_ns / NS_PER_MS);
    options->has_sync_interval = true;
    return PYR_OK;
}

/* Return whether @options include one that applies only to an embedded store. */
static bool has_storage_options(const struct load_options *options)
{
    int64_t sizes = options->segment_bytes | options->wal_file_bytes | options->wal_files |
                    options->shards | options->cache_bytes;
    return options->dir || options->is_demo || options->backend != 0 || options->without_cache ||
           options->use_mmap || sizes > 0;
}

/* Check that exactly one of --cluster, --embedded and --demo is given, and that the other options
 * are valid with it. */
static enum pyr_err check_target(const struct load_options *options, struct pyr_error *reterr)
{
    if (options->is_demo && options->dir) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--demo uses its own temporary directory; remove --embedded");
    }
    bool is_other = options->verify_against || options->ack_file || options->count > 0 ||
                    options->mode != LOAD_MODE_APPEND;
    if (options->is_demo && is_other) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "--demo cannot be combined with --mode, --count, --ack-file or --verify-against");
    }
    if (!options->is_demo && !options->dir && !options->cluster) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "no target given: use --cluster=ADDRESS, --embedded=DIR or --demo (see "
                       "pyralog-load --help)");
    }
    if (options->cluster && has_storage_options(options)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--cluster cannot be combined with --embedded, --demo or storage options "
                       "such as --backend; those are set in the nodes' configuration");
    }
    if (options->cluster && options->sync_text && strncmp(options->sync_text, "os", 2) == 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--sync: a topic in a cluster supports only always or batch:TIME");
    }
    if (!options->cluster && (options->acks != 0 || options->level != 0)) {
        return err_set(reterr, PYR_ERR_INVALID, "--acks and --level need --cluster");
    }
    return PYR_OK;
}

/* Return whether @options include one that shapes the load on a log. */
static bool has_log_options(const struct load_options *options)
{
    return options->mode != LOAD_MODE_APPEND || options->order != LOAD_ORDER_SEQUENTIAL ||
           options->batch > 0 || options->async_max > 0 || options->rate > 0 ||
           options->count > 0 || options->warmup_ns > 0;
}

static bool has_verify_options(const struct load_options *options)
{
    return options->must_verify || options->ack_file || options->verify_against;
}

static enum pyr_err check_suite(const struct load_options *options, struct pyr_error *reterr)
{
    bool has_other_task = options->table > 0 || options->tune || options->is_demo ||
                          options->baseline || has_verify_options(options);
    if (options->is_suite && (has_other_task || has_log_options(options) || options->threads > 0)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--suite chooses its own workloads; it accepts --duration, --size, --keys, "
                       "--partitions, --topic, --sync, --compression, --report, --json and the "
                       "options of the target");
    }
    return PYR_OK;
}

static enum pyr_err check_table_options(const struct load_options *options,
                                        struct pyr_error *reterr)
{
    if (options->table == 0 && options->preset) {
        return err_set(reterr, PYR_ERR_INVALID, "--preset requires --table");
    }
    bool suits_only_logs =
        has_log_options(options) || has_verify_options(options) || options->acks != PYR_ACKS_ALL;
    bool is_served = options->cluster || options->tune;
    bool suits_target =
        is_served ? !options->preset && options->compression == 0 && options->retention_bytes == 0
                  : options->dir && options->partitions == 0;
    if (options->table > 0 && (!suits_target || suits_only_logs)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--table accepts only --keys, --skew, --size, --threads, --duration, "
                       "--topic, --seed, --sync and the options for results; "
                       "with --embedded also --preset and storage options; with --cluster or "
                       "--tune also --partitions, --level and --timeout");
    }
    return PYR_OK;
}

static enum pyr_err check_tune(const struct load_options *options, struct pyr_error *reterr)
{
    if (options->cluster || has_storage_options(options) || options->sync_text) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--tune starts its own nodes from --config; remove --cluster, --embedded, "
                       "--demo, --sync and storage options");
    }
    if (options->mode == LOAD_MODE_READ || options->is_json || options->baseline ||
        options->ack_file || options->verify_against) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--tune cannot be combined with --mode=read, --json, --baseline, "
                       "--ack-file or --verify-against");
    }
    if (options->tune == LOAD_GOAL_THROUGHPUT && options->rate > 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--rate fixes the throughput; remove it, or use --tune=latency");
    }
    if (options->only && !tune_has_key(options->only)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "--only: no tuned key contains '%s'; try sync, cache, wal, shards or backend",
            options->only);
    }
    return PYR_OK;
}

/* Reject options that contradict each other. */
static enum pyr_err check_combinations(const struct load_options *options, struct pyr_error *reterr)
{
    if (!options->tune &&
        (options->config || options->scratch || options->only || options->may_weaken)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--config, --scratch, --only and --allow-data-loss need --tune");
    }
    TRY(options->tune ? check_tune(options, reterr) : check_target(options, reterr));
    TRY(check_table_options(options, reterr));
    TRY(check_suite(options, reterr));
    if (options->verify_against && options->ack_file) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--verify-against does not append; remove --ack-file");
    }
    if (options->mode == LOAD_MODE_READ &&
        (options->ack_file || options->async_max > 0 || options->must_verify)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--mode=read does not append; remove --ack-file, --async and --verify");
    }
    if (options->acks == PYR_ACKS_NONE && (options->ack_file || options->must_verify)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "--acks=none leaves no acknowledgements to verify; remove --ack-file and --verify");
    }
    if ((options->verify_against || options->is_demo) &&
        (options->reports.count > 0 || options->baseline)) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "--report and --baseline cannot be combined with --demo or --verify-against");
    }
    return PYR_OK;
}

/* -- Results -- */

enum load_report_kind load_report_kind(const char *path)
{
    static const char *const endings[] = {".html", ".json", ".csv"};
    size_t bytes = strlen(path);
    for (size_t index = 0; index < COUNT_OF(endings); index++) {
        size_t ending = strlen(endings[index]);
        if (bytes > ending && strcmp(path + bytes - ending, endings[index]) == 0) {
            return (enum load_report_kind)index;
        }
    }
    return LOAD_REPORT_UNKNOWN;
}

/* Parse --fail-over: a number with an optional percent sign. */
static enum pyr_err parse_fail_over(struct load_options *options, struct pyr_error *reterr)
{
    if (!options->fail_over) {
        return PYR_OK;
    }
    char *end = nullptr;
    double percent = strtod(options->fail_over, &end);
    bool is_number = end != options->fail_over && strspn(options->fail_over, "0123456789") > 0;
    end += *end == '%' ? 1 : 0;
    if (!is_number || *end != '\0' || !(percent >= 0 && percent <= (double)WORSE_MAX)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--fail-over: '%s' is not a percentage such as 10%%", options->fail_over);
    }
    if (!options->is_compare && !options->baseline) {
        return err_set(reterr, PYR_ERR_INVALID, "--fail-over needs --baseline or --compare");
    }
    options->worse_max = percent;
    return PYR_OK;
}

/* Validate the report and comparison options. */
static enum pyr_err check_result_options(struct load_options *options,
                                         const struct args_found *found,
                                         struct pyr_error *reterr)
{
    if (!options->is_compare && found->operand_count > 0) {
        return err_set(reterr, PYR_ERR_INVALID, "unexpected argument '%s'", found->operands[0]);
    }
    if (options->is_compare && found->operand_count < 2) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--compare takes two results: pyralog-load --compare A.json B.json");
    }
    if (options->is_compare &&
        (options->dir || options->cluster || options->is_demo || options->baseline ||
         options->is_json || options->tune || options->is_suite)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--compare can be combined only with --fail-over and --report");
    }
    for (size_t index = 0; index < options->reports.count; index++) {
        const char *path = options->reports.texts[index];
        enum load_report_kind kind = load_report_kind(path);
        if (kind == LOAD_REPORT_UNKNOWN) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--report: '%s' must end in .html, .json or .csv", path);
        }
        if ((options->is_compare || options->tune) && kind != LOAD_REPORT_HTML) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "--report: a comparison can be written only as .html");
        }
    }
    options->compared[0] = found->operands[0];
    options->compared[1] = found->operands[1];
    return parse_fail_over(options, reterr);
}

/* Decide whether the run is a soak test, which needs a retention limit. */
static void apply_retention_defaults(struct load_options *options)
{
    options->is_soak = options->must_verify && !options->is_demo && !options->verify_against &&
                       options->duration_ns >= options->soak_after_ns;
    if (options->is_soak && options->retention_bytes == 0) {
        options->retention_bytes = SOAK_RETENTION_BYTES;
    }
}

/* Fill in the defaults that depend on the mode. */
static void apply_defaults(struct load_options *options)
{
    bool is_one_pass = options->mode == LOAD_MODE_READ && options->order == LOAD_ORDER_SEQUENTIAL;
    if (options->table > 0 && options->keys == 0) {
        options->keys = options->tune ? TUNE_TABLE_KEYS : TABLE_KEYS;
    }
    if (options->is_suite) {
        options->batch = LOAD_SUITE_BATCH_MAX; /* For the check of the batch size. */
        options->duration_ns = options->duration_ns > 0 ? options->duration_ns : SUITE_RUN_NS;
    }
    if (options->batch == 0) {
        options->batch = is_one_pass ? READ_BATCH : 1;
    }
    if (options->threads == 0) {
        options->threads = options->is_demo ? DEMO_THREADS : 1;
    }
    if (options->duration_ns == 0 && options->count == 0 && !is_one_pass) {
        options->duration_ns = options->tune ? TUNE_RUN_NS : DURATION_NS;
    }
    apply_retention_defaults(options);
    /* For a cluster, the partition count comes from the topic's metadata later. */
    if (options->partitions == 0 && !options->cluster) {
        options->partitions = 1;
    }
}

/* --profile can replace --cluster. PYRALOG_PROFILE alone does not put load on a cluster. */
enum pyr_err load_options_resolve(struct load_options *options,
                                  struct profile_storage *storage,
                                  struct pyr_error *reterr)
{
    struct client_profile *profile = &options->profile;
    if (!options->cluster && (!profile->path || profile->path == getenv(PROFILE_VARIABLE))) {
        return PYR_OK;
    }
    profile->addresses = options->cluster;
    enum pyr_err err = connect_resolve(profile, storage, reterr);
    options->cluster = profile->addresses;
    return err;
}

enum pyr_err load_options_validate(struct load_options *options,
                                   const struct args_found *found,
                                   struct pyr_error *reterr)
{
    options->mode %= LOAD_MODE_COUNT; /* Resolve the aliases. */
    TRY(check_result_options(options, found, reterr));
    if (options->is_compare) {
        return PYR_OK;
    }
    TRY(check_combinations(options, reterr));
    TRY(parse_sync(options, reterr));
    const struct parse_range range = {LOAD_RECORD_BYTES_MIN, BATCH_BYTES_MAX};
    TRY_WRAP(load_sizes_parse(options->sizes_text, range, &options->sizes, reterr), reterr,
             "--size");
    options->record_bytes = options->sizes.bytes_max;
    apply_defaults(options);
    /* The batch size check below ignores per-record overhead; the library checks the exact size. */
    bool is_appending = options->mode != LOAD_MODE_READ;
    if (is_appending && options->record_bytes * options->batch > BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "--size times --batch is %" PRId64
                       " bytes, but the maximum batch size is %" PRId64,
                       options->record_bytes * options->batch, (int64_t)BATCH_BYTES_MAX);
    }
    return PYR_OK;
}

struct pyr_store_options load_store_options(const struct load_options *options)
{
    struct pyr_store_options store = {0};

    store.backend = (enum pyr_backend)options->backend;
    store.must_exist = options->mode == LOAD_MODE_READ || options->must_exist;
    store.without_cache = options->without_cache;
    if (options->cache_bytes > 0) {
        store.cache_bytes_max = (uint64_t)options->cache_bytes;
    }
    if (options->wal_file_bytes > 0) {
        store.wal_file_bytes = (uint64_t)options->wal_file_bytes;
    }
    if (options->wal_files > 0) {
        store.wal_files_max = (uint32_t)options->wal_files;
    }
    store.shards = (uint32_t)options->shards;
    return store;
}

struct pyr_log_options load_log_options(const struct load_options *options)
{
    struct pyr_log_options log = {0};

    log.sync = options->sync;
    log.sync_interval_ms = options->sync_interval_ms;
    log.write_through = options->write_through;
    log.retention_bytes = (uint64_t)options->retention_bytes;
    log.use_mmap = options->use_mmap;
    log.compression = (enum pyr_compression)options->compression;
    log.segment_bytes = (uint64_t)options->segment_bytes;
    log.replace_options = options->segment_bytes > 0 || options->retention_bytes > 0;
    return log;
}

uint32_t load_writer_count(const struct load_options *options)
{
    return options->mode == LOAD_MODE_READ ? 0 : (uint32_t)options->threads;
}

uint32_t load_reader_count(const struct load_options *options)
{
    if (options->mode == LOAD_MODE_READ) {
        return (uint32_t)options->threads;
    }
    return options->mode == LOAD_MODE_MIXED ? (uint32_t)options->readers : 0;
}

enum pyr_err load_connect(const struct load_options *options,
                          uint32_t connections,
                          struct pyr_client **ret_client,
                          struct pyr_error *reterr)
{
    const struct pyr_client_options client = {.name = "pyralog-load",
                                              .timeout_ms =
                                                  (uint32_t)(options->timeout_ns / NS_PER_MS),
                                              .connections = connections};
    return connect_open(&options->profile, &client, true, ret_client, reterr);
}
