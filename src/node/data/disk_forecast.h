/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Predicts when a resource of the disk, its bytes or its inodes, runs out. It performs no I/O.
 *
 * A history holds samples of the use at a fixed interval. With an interval of three hours, it
 * predicts nothing during its first day, and then takes the growth of the last two days or of the
 * last week, whichever is faster. The steepest six hours are left out, so a single burst predicts
 * nothing. A shorter interval scales all these times down.
 *
 * The logs that have a retention limit are expected to grow only until it applies. Everything else,
 * including the files of other programs, is expected to keep growing.
 */
#pragma once

#include "base/bytes.h"

enum disk_resource { DISK_BYTES_USED, DISK_INODES_USED, DISK_RESOURCES };

enum {
    /* Minimum length of a history, in sampling intervals, for which a forecast is made. */
    FORECAST_INTERVALS_MIN = 8,
    /* Number of sampling intervals that a forecast looks back, and that it warns ahead. */
    FORECAST_HORIZON_INTERVALS = 56,
    FORECAST_SAMPLES_MAX = FORECAST_HORIZON_INTERVALS + 1,
    FORECAST_FILE_BYTES = 12 + (FORECAST_SAMPLES_MAX * (8 + (16 * DISK_RESOURCES))),
};

struct disk_sample {
    int64_t time_ms; /* When the sample was taken, on the expiry clock, which includes downtime. */
    int64_t used[DISK_RESOURCES];
    int64_t bounded[DISK_RESOURCES]; /* The part of `used` that retention limits. */
};

struct disk_history {
    uint32_t count;
    struct disk_sample samples[FORECAST_SAMPLES_MAX]; /* The samples, oldest first. */
};

/* Upper bounds on the future growth of the logs that retention limits. */
struct disk_headroom {
    int64_t amounts[DISK_RESOURCES];
    int64_t duration_ms;
};

/* The size and the retention limits of one log. A limit of 0 means no limit. */
struct bounded_log {
    int64_t amounts[DISK_RESOURCES];
    int64_t age_ms;
    int64_t bytes_max;
    int64_t age_ms_max;
};

/** Add to @headroom what @log can grow within the horizon of a history with @interval_ms. */
void disk_headroom_add(struct disk_headroom *headroom,
                       const struct bounded_log *log,
                       int64_t interval_ms);

/** Append @sample and return true, unless the newest sample is less than @interval_ms older.
 * Later samples, from a run whose clock was ahead, are dropped. */
bool disk_history_add(struct disk_history *history,
                      int64_t interval_ms,
                      const struct disk_sample *sample);

/** Return the time from @now until the use of @resource has grown by @available, or INT64_MAX. */
int64_t disk_forecast_ms(const struct disk_history *history,
                         int64_t interval_ms,
                         const struct disk_sample *now,
                         const struct disk_headroom *headroom,
                         enum disk_resource resource,
                         int64_t available);

/** Write @history to the FORECAST_FILE_BYTES at @ret_data. */
void disk_history_encode(const struct disk_history *history, uint8_t *ret_data);

/** Return the history in the untrusted @data, or an empty one if that is damaged. */
struct disk_history disk_history_decode(struct bytes data);
