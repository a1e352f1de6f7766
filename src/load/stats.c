/* SPDX-License-Identifier: Apache-2.0 */
#include "load/stats.h"

#include <errno.h>
#include <sys/mman.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/system.h"

uint64_t load_now_ns(void)
{
    return kernel_now_mono_ns(nullptr);
}

/* -- Shared memory -- */

static size_t stats_bytes(uint32_t lane_count)
{
    return sizeof(struct load_stats) + lane_count * sizeof(struct load_lane);
}

/* Acquire @lock. If its holder was killed, only that holder's last operation is lost. */
static void lock_acquire(pthread_mutex_t *lock)
{
    int error = pthread_mutex_lock(lock);
    if (error == EOWNERDEAD) {
        error = pthread_mutex_consistent(lock);
    }
    ASSERT(error == 0);
}

static void lock_release(pthread_mutex_t *lock)
{
    int error = pthread_mutex_unlock(lock);
    ASSERT(error == 0);
}

static void locks_init(struct load_stats *stats)
{
    pthread_mutexattr_t kind;
    int error = pthread_mutexattr_init(&kind);
    error |= pthread_mutexattr_setpshared(&kind, PTHREAD_PROCESS_SHARED);
    error |= pthread_mutexattr_setrobust(&kind, PTHREAD_MUTEX_ROBUST);
    error |= pthread_mutex_init(&stats->error_lock, &kind);
    for (uint32_t index = 0; index < stats->lane_count && !error; index++) {
        error = pthread_mutex_init(&stats->lanes[index].lock, &kind);
    }
    ASSERT(error == 0);
    (void)pthread_mutexattr_destroy(&kind);
}

enum pyr_err load_stats_create(const struct load_options *options,
                               struct load_stats **ret_stats,
                               struct pyr_error *reterr)
{
    uint32_t writers = load_writer_count(options);
    uint32_t lane_count = writers + load_reader_count(options);

    void *memory = mmap(nullptr, stats_bytes(lane_count), PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) {
        return err_set_errno(reterr, errno, "cannot allocate statistics for %u threads",
                             lane_count);
    }
    struct load_stats *stats = memory;
    stats->lane_count = lane_count;
    atomic_init(&stats->writers_left, (int)writers);
    for (uint32_t index = 0; index < lane_count; index++) {
        stats->lanes[index].role = index < writers ? LANE_ROLE_WRITER : LANE_ROLE_READER;
    }
    locks_init(stats);
    *ret_stats = stats;
    return PYR_OK;
}

void load_stats_destroy(struct load_stats *stats)
{
    if (!stats) {
        return;
    }
    int result = munmap(stats, stats_bytes(stats->lane_count));
    ASSERT(result == 0);
}

/* -- Writing -- */

void load_stats_record(struct load_lane *lane,
                       uint64_t records,
                       uint64_t bytes,
                       uint64_t begin_ns,
                       uint64_t end_ns)
{
    lock_acquire(&lane->lock);
    lane->records += records;
    lane->bytes += bytes;
    lane->end_ns = end_ns;
    histogram_record(&lane->latency, end_ns > begin_ns ? end_ns - begin_ns : 0, 1);
    lock_release(&lane->lock);
}

void load_stats_record_all(struct load_lane *lane,
                           const uint64_t *latencies_ns,
                           size_t count,
                           uint64_t end_ns)
{
    lock_acquire(&lane->lock);
    lane->records += count;
    lane->end_ns = end_ns;
    for (size_t index = 0; index < count; index++) {
        histogram_record(&lane->latency, latencies_ns[index], 1);
    }
    lock_release(&lane->lock);
}

void load_stats_fail(struct load_stats *stats, const struct pyr_error *error)
{
    ASSERT(error->code != PYR_OK);

    lock_acquire(&stats->error_lock);
    if (!stats->has_failed) {
        stats->error = *error;
        stats->has_failed = true;
    }
    lock_release(&stats->error_lock);
    atomic_store(&stats->must_stop, true);
}

bool load_stats_failure(struct load_stats *stats, struct pyr_error *ret_error)
{
    lock_acquire(&stats->error_lock);
    bool has_failed = stats->has_failed;
    if (has_failed) {
        *ret_error = stats->error;
    }
    lock_release(&stats->error_lock);
    return has_failed;
}

/* -- Aggregation -- */

/* Merge adjacent samples. Percentiles cannot be merged exactly: p50 becomes the mean weighted by
 * records, and p99 becomes the higher value, which is an upper bound. */
static void merge_samples(struct load_totals *tally)
{
    ASSERT(tally->sample_count == LOAD_SAMPLES_MAX);

    tally->sample_count /= 2;
    for (uint64_t index = 0; index < tally->sample_count; index++) {
        const struct load_sample *first = &tally->samples[2 * index];
        const struct load_sample *second = first + 1;
        double records = (double)(first->records + second->records);
        double medians = (double)first->p50_ns * (double)first->records +
                         (double)second->p50_ns * (double)second->records;
        tally->samples[index] = (struct load_sample){
            .end_ns = second->end_ns,
            .duration_ns = first->duration_ns + second->duration_ns,
            .records = first->records + second->records,
            .bytes = first->bytes + second->bytes,
            .p50_ns = records > 0 ? (uint64_t)(medians / records) : 0,
            .p99_ns = MAX(first->p99_ns, second->p99_ns),
            .max_ns = MAX(first->max_ns, second->max_ns),
        };
    }
    tally->sample_seconds = 2 * (tally->sample_seconds > 0 ? tally->sample_seconds : 1);
}

/* Finish the current sample of @tally, unless it is empty. */
static void sample_close(struct load_totals *tally)
{
    struct load_sample *sample = &tally->current;
    const struct histogram *latency = &tally->current_latency;
    ASSERT(tally->sample_count < LOAD_SAMPLES_MAX);
    if (tally->current_seconds == 0) {
        return;
    }
    sample->p50_ns = histogram_percentile(latency, 50);
    sample->p99_ns = histogram_percentile(latency, 99);
    sample->max_ns = latency->max;
    tally->samples[tally->sample_count++] = *sample;
    *sample = (struct load_sample){.end_ns = 0};
    histogram_clear(&tally->current_latency);
    tally->current_seconds = 0;
    if (tally->sample_count == LOAD_SAMPLES_MAX) {
        merge_samples(tally);
    }
}

/* End the current one-second measurement interval of @tally at @now_ns. */
static void second_close(struct load_totals *tally, uint64_t now_ns)
{
    ASSERT(now_ns >= tally->second_begin_ns);

    const struct histogram *latency = &tally->second_latency;
    tally->latest = tally_current_second(tally, now_ns);
    tally->current.end_ns = tally->latest.end_ns;
    tally->current.duration_ns += tally->latest.duration_ns;
    tally->current.records += tally->latest.records;
    tally->current.bytes += tally->latest.bytes;
    tally->current_seconds++;
    histogram_merge(&tally->current_latency, latency);
    histogram_merge(&tally->latency, latency);
    tally->records += tally->second_records;
    tally->bytes += tally->second_bytes;
    tally->second_begin_ns = now_ns;
    tally->second_records = 0;
    tally->second_bytes = 0;
    histogram_clear(&tally->second_latency);
    if (tally->current_seconds >= tally->sample_seconds) {
        sample_close(tally);
    }
}

/* Move the measurements of @lane to @tally. */
static void lane_collect(struct load_lane *lane, struct load_totals *tally)
{
    lock_acquire(&lane->lock);
    tally->second_records += lane->records;
    tally->second_bytes += lane->bytes;
    tally->end_ns = MAX(lane->end_ns, tally->end_ns);
    if (lane->latency.count > 0) {
        histogram_merge(&tally->second_latency, &lane->latency);
        histogram_clear(&lane->latency);
    }
    lane->records = 0;
    lane->bytes = 0;
    lock_release(&lane->lock);
}

/* Start the measurement period of @tally. If @has_warmup, it starts at @now_ns and the warm-up
 * measurements are discarded. Otherwise it starts at @start_ns. */
static void tally_begin(struct load_totals *tally,
                        uint64_t start_ns,
                        bool has_warmup,
                        uint64_t now_ns)
{
    ASSERT(tally->sample_count == 0);

    tally->begin_ns = has_warmup ? now_ns : start_ns;
    tally->second_begin_ns = tally->begin_ns;
    if (has_warmup) {
        tally->second_records = 0;
        tally->second_bytes = 0;
        histogram_clear(&tally->second_latency);
    }
}

void load_stats_collect(struct load_stats *stats,
                        struct load_result *result,
                        uint64_t now_ns,
                        uint64_t warm_until_ns)
{
    for (uint32_t index = 0; index < stats->lane_count; index++) {
        struct load_lane *lane = &stats->lanes[index];
        lane_collect(lane, &result->tallies[lane->role]);
    }
    bool becomes_warm = !result->is_warm && now_ns >= warm_until_ns;
    for (int role = 0; role < LANE_ROLE_COUNT; role++) {
        struct load_totals *tally = &result->tallies[role];
        if (!result->is_warm) {
            tally_begin(tally, stats->start_ns, warm_until_ns > stats->start_ns, now_ns);
        }
        if (now_ns >= tally->second_begin_ns + NS_PER_S) {
            second_close(tally, now_ns);
        }
    }
    result->is_warm |= becomes_warm;
}

void load_stats_finish(struct load_stats *stats, struct load_result *result)
{
    for (uint32_t index = 0; index < stats->lane_count; index++) {
        struct load_lane *lane = &stats->lanes[index];
        lane_collect(lane, &result->tallies[lane->role]);
    }
    for (int role = 0; role < LANE_ROLE_COUNT; role++) {
        struct load_totals *tally = &result->tallies[role];
        if (tally->begin_ns == 0) {
            /* The run ended before the first collection. */
            tally->begin_ns = stats->start_ns;
            tally->second_begin_ns = stats->start_ns;
        }
        if (tally->second_records > 0) {
            bool is_later = tally->end_ns > tally->second_begin_ns;
            second_close(tally, is_later ? tally->end_ns : tally->second_begin_ns + 1);
        }
        sample_close(tally);
    }
}

/* -- Reading the totals -- */

struct load_sample tally_current_second(const struct load_totals *tally, uint64_t now_ns)
{
    return (struct load_sample){
        .end_ns = now_ns - tally->begin_ns,
        .duration_ns = now_ns - tally->second_begin_ns,
        .records = tally->second_records,
        .bytes = tally->second_bytes,
        .p50_ns = histogram_percentile(&tally->second_latency, 50),
        .p99_ns = histogram_percentile(&tally->second_latency, 99),
        .max_ns = tally->second_latency.max,
    };
}

double tally_rate(const struct load_totals *tally, uint64_t count)
{
    double seconds = tally_seconds(tally);
    return seconds > 0 ? (double)count / seconds : 0;
}

double tally_seconds(const struct load_totals *tally)
{
    if (tally->end_ns <= tally->begin_ns) {
        return 0;
    }
    return (double)(tally->end_ns - tally->begin_ns) / (double)NS_PER_S;
}
