/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests node/data/disk_forecast.c with the hourly use of a disk of 1,000 units.
 */
#include "base/macros.h"
#include "lib/case.h"
#include "node/data/disk_forecast.h"

#define HOUR_MS     INT64_C(3600000)
#define DAY_MS      (24 * HOUR_MS)
#define INTERVAL_MS (3 * HOUR_MS)
#define TODAY_MS    INT64_C(1800000000000)

enum { CAPACITY = 1000 };

/* Return the forecast at @hour, for @unbounded units besides @log. The node restarts every hour. */
static int64_t observe(struct disk_history *history,
                       int64_t hour,
                       int64_t unbounded,
                       struct bounded_log log)
{
    uint8_t data[FORECAST_FILE_BYTES];
    disk_history_encode(history, data);
    *history = disk_history_decode((struct bytes){data, sizeof data});

    const struct disk_sample now = {.time_ms = TODAY_MS + (hour * HOUR_MS),
                                    .used = {unbounded + log.amounts[0]},
                                    .bounded = {log.amounts[0]}};
    struct disk_headroom headroom = {0};
    disk_headroom_add(&headroom, &log, INTERVAL_MS);
    (void)disk_history_add(history, INTERVAL_MS, &now);
    return disk_forecast_ms(history, INTERVAL_MS, &now, &headroom, DISK_BYTES_USED,
                            CAPACITY - now.used[0]);
}

TEST(disk_forecast, follows_steady_growth)
{
    struct disk_history history = {0};
    for (int64_t hour = 0; hour < CAPACITY; hour++) {
        int64_t left_ms = observe(&history, hour, hour, (struct bounded_log){0});
        int64_t true_ms = (CAPACITY - hour) * HOUR_MS;
        if (hour < 24) {
            CHECK_INT(left_ms, INT64_MAX);
        } else {
            CHECK(left_ms > true_ms - 1000 && left_ms < true_ms + (true_ms / 8));
        }
    }
}

TEST(disk_forecast, counts_nights_and_weekends_switched_off)
{
    struct disk_history history = {0};
    int64_t warned_hour = 0;
    int64_t hour = 0;
    for (int64_t used = 0; used < CAPACITY; hour++) {
        if (hour % 24 >= 8 || hour / 24 % 7 >= 5) {
            continue;
        }
        used += 5;
        if (observe(&history, hour, used, (struct bounded_log){0}) < 7 * DAY_MS &&
            warned_hour == 0) {
            warned_hour = hour;
        }
    }
    CHECK((hour - warned_hour) / 24 >= 4 && (hour - warned_hour) / 24 <= 10);
}

TEST(disk_forecast, ignores_a_burst)
{
    for (int64_t start = 1; start < 60; start++) {
        struct disk_history history = {0};
        for (int64_t hour = 0; hour < 240; hour++) {
            int64_t burst_hours = MAX(hour + 1 - start, 0);
            int64_t used = 300 * MIN(burst_hours, 3);
            CHECK_INT(observe(&history, hour, used, (struct bounded_log){0}), INT64_MAX);
        }
    }
}

/* Return the first hour with a warning, or 0, for a @log that would fill the disk in 250 hours. */
static int64_t first_warning(struct bounded_log log)
{
    struct disk_history history = {0};
    for (int64_t hour = 1; hour < 500; hour++) {
        bool is_level =
            hour > 1 && (log.amounts[0] == log.bytes_max || log.age_ms == log.age_ms_max);
        if (!is_level) {
            log.amounts[0] += 4;
            log.age_ms += HOUR_MS;
        }
        if (observe(&history, hour, 0, log) < 7 * DAY_MS) {
            return hour;
        }
    }
    return 0;
}

TEST(disk_forecast, warns_only_of_retention_that_does_not_fit)
{
    CHECK_INT(first_warning((struct bounded_log){.bytes_max = 960}), 0);
    CHECK_INT(first_warning((struct bounded_log){.age_ms_max = 240 * HOUR_MS}), 0);
    CHECK_INT(first_warning((struct bounded_log){.bytes_max = 1040}) / 24, 3);
    CHECK_INT(first_warning((struct bounded_log){.age_ms_max = 260 * HOUR_MS}) / 24, 3);
}

TEST(disk_history, survives_a_wrong_clock_and_a_damaged_file)
{
    struct disk_history history = {0};
    CHECK(disk_history_add(&history, INTERVAL_MS, &(struct disk_sample){.time_ms = 2 * TODAY_MS}));
    CHECK(disk_history_add(&history, INTERVAL_MS, &(struct disk_sample){.time_ms = TODAY_MS}));
    CHECK_INT(history.count, 1);

    uint8_t data[FORECAST_FILE_BYTES];
    disk_history_encode(&history, data);
    CHECK_INT(disk_history_decode((struct bytes){data, 100}).count, 0);
    data[30] ^= 1;
    CHECK_INT(disk_history_decode((struct bytes){data, sizeof data}).count, 0);
}
