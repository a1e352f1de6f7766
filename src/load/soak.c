/* SPDX-License-Identifier: Apache-2.0 */
#include "load/soak.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/time_units.h"

enum { PAUSE_US = 100000, TIMEOUT_MS = 2000, QUARTER_SAMPLES_MIN = 2 };

/* A smaller increase is noise, whatever its percentage. */
#define GROWTH_BYTES_MIN (UINT64_C(16) << 20)
#define DRIFT_NS_MIN     UINT64_C(100000)

static void sample_memory(struct soak *soak, size_t slot)
{
    uint64_t bytes[TARGET_WATCHED_MAX] = {0};
    soak->scan.target->ops->memory(soak->scan.target, soak->nodes, bytes);
    for (size_t node = 0; node < TARGET_WATCHED_MAX; node++) {
        soak->memory[node][slot] = bytes[node];
    }
    soak->sample_count = slot + 1;
}

static void *soak_main(void *arg)
{
    struct soak *soak = arg;
    struct load_stats *stats = soak->stats;
    uint64_t interval_ns = (uint64_t)soak->options.duration_ns / SOAK_SAMPLES_MAX + 1;
    uint64_t begin_ns = stats->start_ns + (uint64_t)soak->options.warmup_ns;
    for (int64_t turn = 0; atomic_load(&stats->writers_left) > 0; turn++) {
        uint64_t now_ns = load_now_ns();
        size_t slot = now_ns < begin_ns ? 0 : (now_ns - begin_ns) / interval_ns;
        if (slot >= soak->sample_count && slot < SOAK_SAMPLES_MAX) {
            sample_memory(soak, slot);
        }
        /* Other errors, such as a timeout during an election, are retried in the next round. */
        struct pyr_error error;
        uint32_t partition = (uint32_t)(turn % soak->options.partitions);
        if (verify_log(&soak->scan, partition, &error) == PYR_ERR_CORRUPT) {
            load_stats_fail(stats, &error);
        }
        if (atomic_load(&stats->must_stop) || !verify_has_passed(&soak->verify)) {
            atomic_store(&stats->must_stop, true);
            break;
        }
        (void)usleep((useconds_t)(PAUSE_US / soak->options.partitions));
    }
    return nullptr;
}

enum pyr_err soak_start(struct soak *soak,
                        const struct load_options *options,
                        struct load_stats *stats,
                        struct load_target *target,
                        struct pyr_error *reterr)
{
    /* A cluster gets a second client with a short timeout, so that the thread can stop promptly. */
    soak->options = *options;
    soak->options.timeout_ns = TIMEOUT_MS * NS_PER_MS;
    soak->options.threads = 1;
    if (options->cluster) {
        TRY(target_open(&soak->options, &target, reterr));
    }
    soak->stats = stats;
    soak->scan =
        (struct verify_scan){.options = options,
                             .target = target,
                             .acks = &soak->acks,
                             .signal_fd = -1,
                             .report = &soak->verify,
                             .is_running = true,
                             .positions = calloc((size_t)options->partitions, sizeof(int64_t))};
    if (soak->scan.positions && pthread_create(&soak->thread, nullptr, soak_main, soak) == 0) {
        return PYR_OK;
    }
    if (options->cluster) {
        target->ops->close(target);
    }
    return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for the thread of the soak test");
}

static int values_compare(const void *left, const void *right)
{
    uint64_t one = *(const uint64_t *)left;
    uint64_t other = *(const uint64_t *)right;
    return (one > other) - (one < other);
}

/* Sort @values, and return the median of those that are not 0, or 0 if there are too few. */
static uint64_t median_of(uint64_t *values, size_t count)
{
    size_t zeros = 0;
    qsort(values, count, sizeof *values, values_compare);
    while (zeros < count && values[zeros] == 0) {
        zeros++;
    }
    return count - zeros < QUARTER_SAMPLES_MIN ? 0 : values[(zeros + count - 1) / 2];
}

/* Add @trend, computed from the evenly spaced @values. */
static void trend_add(struct soak *soak, struct soak_trend trend, uint64_t *values, size_t count)
{
    trend.late = median_of(values + count - count / 4, count / 4);
    trend.early = trend.late > 0 ? median_of(values + count / 4, count / 4) : 0;
    trend.has_failed =
        trend.early > 0 && trend.late > trend.early * (100 + trend.percent_max) / 100 &&
        trend.late > trend.early + (trend.is_memory ? GROWTH_BYTES_MIN : DRIFT_NS_MIN);
    soak->trends[soak->trend_count++] = trend;
}

void soak_finish(struct soak *soak, const struct load_totals *appends)
{
    (void)pthread_join(soak->thread, nullptr);
    if (soak->options.cluster) {
        soak->scan.target->ops->close(soak->scan.target);
    }
    if (load_now_ns() - appends->begin_ns + NS_PER_S < (uint64_t)soak->options.soak_after_ns) {
        return; /* The run ended early. */
    }
    size_t count = appends->sample_count;
    for (size_t index = 0; index < count; index++) {
        soak->latencies[0][index] = appends->samples[index].p50_ns;
        soak->latencies[1][index] = appends->samples[index].p99_ns;
    }
    trend_add(soak, (struct soak_trend){.name = "p50 latency", .percent_max = 50},
              soak->latencies[0], count);
    trend_add(soak, (struct soak_trend){.name = "p99 latency", .percent_max = 100},
              soak->latencies[1], count);
    for (size_t node = 0; node == 0 || (node < TARGET_WATCHED_MAX && soak->nodes[node]); node++) {
        struct soak_trend trend = {.name = "memory", .is_memory = true, .percent_max = 10};
        if (soak->nodes[node]) {
            (void)snprintf(trend.name, sizeof trend.name, "memory of node %d", soak->nodes[node]);
        }
        trend_add(soak, trend, soak->memory[node], soak->sample_count);
    }
}

void soak_destroy(struct soak *soak)
{
    if (soak) {
        acks_deinit(&soak->acks);
        free(soak->scan.positions);
        free(soak);
    }
}

const char *soak_verdict(const struct soak *soak)
{
    const char *verdict = soak->trend_count > 0 ? "passed" : "too short to tell";
    for (size_t index = 0; index < soak->trend_count; index++) {
        if (soak->trends[index].has_failed) {
            return "failed";
        }
        verdict = soak->trends[index].early > 0 ? verdict : "inconclusive";
    }
    return verdict;
}
