/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Monitors disk usage over time. Shard 0 adds up the sizes of the logs (disk_survey.h), and warns
 * if bytes or inodes are going to run out (disk_forecast.h). If limits.disk_policy allows it, shard
 * 0 also starts the deletion of old records (disk_trim.h).
 *
 * The last week's usage samples are kept in the file `disk-history`, so that forecasts also work on
 * a node that is restarted every day. Losing the file only delays a warning.
 */
#pragma once

#include "node/data/disk_trim.h"

/* The longest time until a full disk that a forecast reports: 30 days. A disk that is not filling
 * up reports this value. */
#define DISK_TIME_LEFT_NS_MAX UINT64_C(2592000000000000)

struct disk_outlook {
    /* Estimated time until the disk is full; at most DISK_TIME_LEFT_NS_MAX. */
    uint64_t time_left_ns;
    bool is_running_out; /* The operator should be warned. */
};

/* The state of a node's disk usage forecasts. Only shard 0 uses it, except that each shard reports
 * its own disk usage in its element of `parts`. */
struct disk_monitor {
    struct survey_part parts[STORE_SHARDS_MAX];
    bool is_surveying;
    uint64_t survey_ns; /* When the last survey started; 0 if one is due at once. */
    int64_t trimmable_bytes;
    uint64_t low_since_ns; /* Since when disk space has been low, or 0. */
    struct disk_trimmer trimmer;

    struct disk_history histories[HORIZONS];
    struct disk_outlook forecasts[DISK_RESOURCES];
    /* When a warning was last logged for each resource, or 0. */
    uint64_t warned_ns[DISK_RESOURCES];

    /* The background job that writes the last week's usage samples to a file. The samples must not
     * change while it runs. */
    struct io_job job;
    bool is_saving;
};

/** Load the history of the disk usage from its file. Call only on shard 0. Blocks. */
void disk_monitor_open(struct broker_shard *broker);

/** Start a survey of the logs' sizes every ten seconds, or more often while old records must be
 * deleted. Once the survey has finished, update the forecasts, warn, and delete old records if
 * necessary. Call only on shard 0. */
void disk_monitor_step(struct broker_shard *broker);

/** Return how long it will take until the node refuses produces for lack of disk space, and whether
 * the operator should be warned. Call only on shard 0. */
struct disk_outlook disk_monitor_outlook(struct broker_shard *broker);
