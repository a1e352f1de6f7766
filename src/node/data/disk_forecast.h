/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Predicts when a disk will run out of bytes or of inodes. It performs no I/O.
 *
 * A history holds samples of the disk usage at a fixed interval. With an interval of three hours,
 * there is no forecast during the first day. After that, the forecast assumes the growth rate of
 * the last two days or of the last week, whichever is higher. The six hours with the most growth
 * are left out, so that a single burst causes no warning. A shorter interval scales all these times
 * down.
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
    /* A forecast uses the samples of this many past sampling intervals. It warns if the disk will
     * be full within the same number of future intervals. */
    FORECAST_HORIZON_INTERVALS = 56,
    FORECAST_SAMPLES_MAX = FORECAST_HORIZON_INTERVALS + 1,
    FORECAST_FILE_BYTES = 12 + (FORECAST_SAMPLES_MAX * (8 + (16 * DISK_RESOURCES))),
};

struct disk_sample {
    /* When the sample was taken. The time is that of the clock used for retention
     * (io/expiry_clock.h), which also counts the time when the node was down. */
    int64_t time_ms;
    int64_t used[DISK_RESOURCES];
    /* The part of `used` that belongs to logs with a retention limit. */
    int64_t bounded[DISK_RESOURCES];
};

struct disk_history {
    uint32_t count;
    struct disk_sample samples[FORECAST_SAMPLES_MAX]; /* The samples, oldest first. */
};

/* Upper bounds on how much more the logs that have a retention limit can grow. */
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

/** Add to @headroom how much @log can still grow before retention limits it. Consider only growth
 * within the period that the forecast covers, which is a fixed number of sampling intervals of
 * @interval_ms. */
void disk_headroom_add(struct disk_headroom *headroom,
                       const struct bounded_log *log,
                       int64_t interval_ms);

/** Append @sample to @history and return true, unless less than @interval_ms has passed since the
 * newest sample. Samples that are dated later than @sample, because the clock was ahead in an
 * earlier run, are dropped first. */
bool disk_history_add(struct disk_history *history,
                      int64_t interval_ms,
                      const struct disk_sample *sample);

/** Predict how long it will take until the usage of @resource has grown by @available, starting
 * from the current sample @now. @headroom limits the growth of logs with retention. Return
 * INT64_MAX if that takes more than a year. */
int64_t disk_forecast_ms(const struct disk_history *history,
                         int64_t interval_ms,
                         const struct disk_sample *now,
                         const struct disk_headroom *headroom,
                         enum disk_resource resource,
                         int64_t available);

/** Encode @history into @ret_data, which has space for FORECAST_FILE_BYTES. */
void disk_history_encode(const struct disk_history *history, uint8_t *ret_data);

/** Return the history in the untrusted @data, or an empty one if that is damaged. */
struct disk_history disk_history_decode(struct bytes data);
