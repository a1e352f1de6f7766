/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/disk_forecast.h"

#include "base/checksum.h"
#include "base/endian.h"
#include "base/macros.h"
#include "base/time_units.h"

enum { HISTORY_VERSION = 1, HISTORY_HEADER_BYTES = 12, BURST_INTERVALS = 2, RECENT_INTERVALS = 16 };

#define YEAR_MS (MS_PER_S * 3600 * 24 * 365)

void disk_headroom_add(struct disk_headroom *headroom,
                       const struct bounded_log *log,
                       int64_t interval_ms)
{
    int64_t bytes = log->amounts[DISK_BYTES_USED];
    /* Estimate the log's growth rate from its size and age. Count it as at least as old as the
     * shortest history that gives a forecast, so that a young log's rate is not overestimated. */
    int64_t age_ms = MAX(log->age_ms, FORECAST_INTERVALS_MIN * interval_ms);
    int64_t duration_ms = FORECAST_HORIZON_INTERVALS * interval_ms;
    if (log->age_ms_max > 0) {
        duration_ms = MIN(duration_ms, log->age_ms_max - log->age_ms);
    }
    double factor = (double)duration_ms / (double)age_ms;
    if (log->bytes_max > 0 && bytes > 0) {
        factor = MIN(factor, (double)(log->bytes_max - bytes) / (double)bytes);
    }
    if (factor <= 0 || bytes == 0) {
        return;
    }
    for (enum disk_resource resource = 0; resource < DISK_RESOURCES; resource++) {
        headroom->amounts[resource] += (int64_t)(factor * (double)log->amounts[resource]);
    }
    headroom->duration_ms = MAX(headroom->duration_ms, duration_ms);
}

bool disk_history_add(struct disk_history *history,
                      int64_t interval_ms,
                      const struct disk_sample *sample)
{
    struct disk_sample *samples = history->samples;

    while (history->count > 0 && samples[history->count - 1].time_ms > sample->time_ms) {
        history->count--;
    }
    if (history->count > 0 && sample->time_ms - samples[history->count - 1].time_ms < interval_ms) {
        return false;
    }
    if (history->count == FORECAST_SAMPLES_MAX) {
        history->count--;
        memmove(samples, samples + 1, history->count * sizeof *samples);
    }
    samples[history->count++] = *sample;
    return true;
}

/* The usage of one resource over time: its value at each sample of a history, followed by the
 * current value. */
struct usage_series {
    uint32_t count;
    int64_t times_ms[FORECAST_SAMPLES_MAX + 1];
    int64_t values[FORECAST_SAMPLES_MAX + 1];
};

static void usage_append(struct usage_series *series, int64_t time_ms, int64_t value)
{
    series->times_ms[series->count] = time_ms;
    series->values[series->count++] = value;
}

/* Return the growth of @series per millisecond over the last @interval_count sampling intervals.
 * The short period with the most growth is left out, so that a single burst does not count. The
 * result is 0 if usage has fallen. */
static double rate_over(const struct usage_series *series, int64_t interval_ms, int interval_count)
{
    const int64_t *times_ms = series->times_ms;
    uint32_t last = series->count - 1;
    uint32_t first = last;
    while (first > 0 && times_ms[last] - times_ms[first] < interval_count * interval_ms) {
        first--;
    }
    int64_t span_ms = times_ms[last] - times_ms[first];
    if (span_ms < FORECAST_INTERVALS_MIN * interval_ms) {
        return 0;
    }
    int64_t burst_ms = BURST_INTERVALS * interval_ms;
    int64_t burst = 0;
    for (uint32_t start = first; start < last; start++) {
        uint32_t end = start + 1;
        /* Find the end of a time window of length burst_ms that begins at sample `start`. The
         * window's first sampling interval does not count toward its length, because the node may
         * have been down for part of that interval. */
        while (end < last && times_ms[end + 1] - times_ms[start + 1] < burst_ms) {
            end++;
        }
        burst = MAX(burst, series->values[end] - series->values[start]);
    }
    int64_t growth = series->values[last] - series->values[first] - burst;
    return growth > 0 ? (double)growth / (double)(span_ms - burst_ms) : 0;
}

static double sustained_rate(const struct usage_series *series, int64_t interval_ms)
{
    double recent = rate_over(series, interval_ms, RECENT_INTERVALS);
    double overall = rate_over(series, interval_ms, FORECAST_HORIZON_INTERVALS);

    return MAX(recent, overall);
}

int64_t disk_forecast_ms(const struct disk_history *history,
                         int64_t interval_ms,
                         const struct disk_sample *now,
                         const struct disk_headroom *headroom,
                         enum disk_resource resource,
                         int64_t available)
{
    if (available <= 0) {
        return 0;
    }
    struct usage_series all = {0};
    struct usage_series unbounded = {0};
    for (uint32_t index = 0; index <= history->count; index++) {
        const struct disk_sample *sample = index < history->count ? &history->samples[index] : now;
        usage_append(&all, sample->time_ms, sample->used[resource]);
        usage_append(&unbounded, sample->time_ms,
                     sample->used[resource] - sample->bounded[resource]);
    }
    double lasting_rate = sustained_rate(&unbounded, interval_ms);
    double rate = sustained_rate(&all, interval_ms);
    rate = MAX(rate, lasting_rate);
    double bounded_growth = (rate - lasting_rate) * (double)headroom->duration_ms;
    bounded_growth = MIN(bounded_growth, (double)headroom->amounts[resource]);

    /* Logs with a retention limit stop growing at some point. `remainder` is the space that will
     * still be free after their growth. */
    double remainder = (double)available - bounded_growth;
    if (rate <= 0 || (remainder > 0 && lasting_rate <= 0)) {
        return INT64_MAX;
    }
    double left_ms = (double)available / rate;
    if (remainder > 0) {
        left_ms = MAX(left_ms, remainder / lasting_rate);
    }
    return left_ms < (double)YEAR_MS ? (int64_t)left_ms : INT64_MAX;
}

/* -- The file; see docs/reference/formats/datadir.md -- */

static uint32_t history_checksum(const uint8_t *data)
{
    return checksum_crc32c(0, (struct bytes){data + 4, FORECAST_FILE_BYTES - 4});
}

void disk_history_encode(const struct disk_history *history, uint8_t *ret_data)
{
    memset(ret_data, 0, FORECAST_FILE_BYTES);
    put_le32(ret_data + 4, HISTORY_VERSION);
    put_le32(ret_data + 8, history->count);
    uint8_t *at = ret_data + HISTORY_HEADER_BYTES;
    for (uint32_t index = 0; index < history->count; index++) {
        const struct disk_sample *sample = &history->samples[index];
        put_le64(at, (uint64_t)sample->time_ms);
        at += 8;
        for (enum disk_resource resource = 0; resource < DISK_RESOURCES; resource++) {
            put_le64(at, (uint64_t)sample->used[resource]);
            put_le64(at + 8, (uint64_t)sample->bounded[resource]);
            at += 16;
        }
    }
    put_le32(ret_data, history_checksum(ret_data));
}

/* Read a number from the history file, and clamp it so that no calculation overflows. */
static int64_t history_number(const uint8_t *at)
{
    int64_t number = (int64_t)get_le64(at);

    number = MIN(number, INT64_MAX / 16);
    return MAX(number, INT64_MIN / 16);
}

struct disk_history disk_history_decode(struct bytes data)
{
    struct disk_history history = {0};
    const uint8_t *at = data.data;
    bool is_intact = data.count == FORECAST_FILE_BYTES && get_le32(at) == history_checksum(at);
    if (!is_intact || get_le32(at + 4) != HISTORY_VERSION ||
        get_le32(at + 8) > FORECAST_SAMPLES_MAX) {
        return history;
    }
    history.count = get_le32(at + 8);
    at += HISTORY_HEADER_BYTES;
    for (uint32_t index = 0; index < history.count; index++) {
        struct disk_sample *sample = &history.samples[index];
        sample->time_ms = history_number(at);
        at += 8;
        for (enum disk_resource resource = 0; resource < DISK_RESOURCES; resource++) {
            sample->used[resource] = history_number(at);
            sample->bounded[resource] = history_number(at + 8);
            at += 16;
        }
    }
    return history;
}
