/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/disk_monitor.h"

#include <inttypes.h>
#include <stdio.h>

#include "io/by_path.h"
#include "io/expiry_clock.h"
#include "node/internal.h"

#define HISTORY_NAME "disk-history"

#define SURVEY_INTERVAL_NS   (10 * NS_PER_S)
#define TRIM_INTERVAL_NS     (50 * NS_PER_MS)
#define WARN_INTERVAL_NS_MIN (300 * NS_PER_S)
/* No disk usage samples are stored for this long after the node starts. By then it has opened its
 * replicas, and knows how long it was down. */
#define STARTUP_NS (600 * NS_PER_S)

/* The number of free inodes at which a disk counts as full. With fewer, rolling segments and taking
 * snapshots may fail at any time. */
enum { INODES_RESERVED = 256 };

/* -- The history file -- */

void disk_monitor_open(struct broker_shard *broker)
{
    struct disk_monitor *monitor = &broker->node->disk->monitor;
    struct disk_history *history = &monitor->histories[HORIZON_WEEK];
    char path[PATH_BYTES_MAX];
    uint8_t data[FORECAST_FILE_BYTES] = {0};
    size_t bytes = 0;

    dir_path(broker->node->dir, HISTORY_NAME, path);
    if (io_path_read(broker->io, path, (struct bytes_mut){data, sizeof data}, 0, &bytes) == 0) {
        *history = disk_history_decode((struct bytes){data, bytes});
    }
    monitor->survey_ns = io_now_mono_ns(broker->io);
    monitor->forecasts[DISK_BYTES_USED].time_left_ns = DISK_TIME_LEFT_NS_MAX;
}

/* Write the week's history of the disk usage to its file, on the job pool. A failure is ignored,
 * because the next save includes the same samples. */
static void save_history_run(struct io_job *job)
{
    const struct broker_node *node = ((const struct broker_shard *)job->ctx)->node;
    char path[PATH_BYTES_MAX];
    char path_new[PATH_BYTES_MAX];
    uint8_t data[FORECAST_FILE_BYTES];

    dir_path(node->dir, HISTORY_NAME, path);
    dir_path(node->dir, HISTORY_NAME ".new", path_new);
    disk_history_encode(&node->disk->monitor.histories[HORIZON_WEEK], data);
    if (io_path_replace(node->dir->io, path, path_new, (struct bytes){data, sizeof data}, true,
                        nullptr) == PYR_OK) {
        IGNORE_ERROR(io_sync_dir(node->dir->io, node->dir->path),
                     "after a crash, the older history is good enough");
    }
}

static void save_history_done(struct io_job *job)
{
    const struct broker_shard *broker = job->ctx;

    broker->node->disk->monitor.is_saving = false;
}

/* -- Forecasts -- */

/* Return the current use of the disk, and add it to the history for @horizon if a sampling interval
 * has passed since the last sample. */
static struct disk_sample take_sample(struct broker_shard *broker,
                                      const struct disk_survey *survey,
                                      enum disk_horizon horizon)
{
    struct disk_space *space = broker->node->disk;
    struct disk_monitor *monitor = &space->monitor;
    struct disk_history *history = &monitor->histories[horizon];
    struct disk_sample sample = {.time_ms = expiry_clock_now_ms(broker->io)};
    sample.used[DISK_BYTES_USED] = (int64_t)space->total_bytes - disk_space_free_bytes(space);
    sample.used[DISK_INODES_USED] = space->total_inodes - space->free_inodes;
    memcpy(sample.bounded, survey->bounded, sizeof sample.bounded);

    bool is_stored = horizon == HORIZON_WEEK;
    bool is_starting = broker->now_ns - broker->node->start_ns < STARTUP_NS;
    if (is_stored && (is_starting || monitor->is_saving)) {
        return sample;
    }
    bool is_added = disk_history_add(history, disk_horizon_interval_ms(horizon), &sample);
    if (is_stored && is_added) {
        monitor->is_saving = true;
        monitor->job =
            (struct io_job){.run = save_history_run, .done = save_history_done, .ctx = broker};
        io_job_start(broker->loop, &monitor->job);
    }
    return sample;
}

/* Predict when the disk will run out of @resource. @samples holds the current usage, once for each
 * horizon (an hour and a week). */
static struct disk_outlook forecast_resource(const struct disk_space *space,
                                             const struct disk_survey *survey,
                                             const struct disk_sample *samples,
                                             enum disk_resource resource)
{
    struct disk_outlook outlook = {.time_left_ns = DISK_TIME_LEFT_NS_MAX};
    int64_t total = (int64_t)space->total_bytes;
    int64_t available = disk_space_free_bytes(space) - space->reserve_bytes +
                        survey->trimmable_bytes + survey->uploaded_bytes;
    if (resource == DISK_INODES_USED) {
        total = space->total_inodes;
        available = space->free_inodes - INODES_RESERVED;
    }
    if (total == 0) {
        return outlook;
    }
    for (enum disk_horizon horizon = 0; horizon < HORIZONS; horizon++) {
        int64_t interval_ms = disk_horizon_interval_ms(horizon);
        int64_t left_ms =
            disk_forecast_ms(&space->monitor.histories[horizon], interval_ms, &samples[horizon],
                             &survey->headroom[horizon], resource, available);
        bool is_near = left_ms < FORECAST_HORIZON_INTERVALS * interval_ms;
        /* The short-term forecast is based on only an hour of samples. Use it only if it predicts a
         * full disk within the next hour, and the disk is already 80% full. It is unreliable
         * further ahead, and rapid growth on a mostly empty disk may just be a bulk import. */
        if (horizon == HORIZON_HOUR && (!is_near || available > total / 5)) {
            continue;
        }
        if ((uint64_t)left_ms < outlook.time_left_ns / NS_PER_MS) {
            outlook.time_left_ns = (uint64_t)left_ms * NS_PER_MS;
        }
        if (is_near) {
            outlook.is_running_out = true;
        }
    }
    return outlook;
}

struct disk_outlook disk_monitor_outlook(struct broker_shard *broker)
{
    const struct disk_monitor *monitor = &broker->node->disk->monitor;
    struct disk_outlook outlook = monitor->forecasts[DISK_BYTES_USED];

    if (disk_space_state(broker, broker->node->self.node) == DISK_FULL) {
        return (struct disk_outlook){.time_left_ns = 0, .is_running_out = true};
    }
    if (monitor->low_since_ns > 0) {
        bool is_freeing = disk_policy_deletes(broker) &&
                          broker->now_ns - monitor->low_since_ns < 2 * DISK_FREEING_NS;
        if (!is_freeing) {
            outlook.is_running_out = true;
        }
    }
    return outlook;
}

/* -- Warnings -- */

struct time_left_text {
    char text[112];
};

static struct time_left_text describe_time_left(uint64_t left_ns)
{
    struct time_left_text when = {"if the use keeps growing"};
    if (left_ns == 0 || left_ns == DISK_TIME_LEFT_NS_MAX) {
        return when;
    }
    uint64_t minutes = (left_ns / (60 * NS_PER_S)) + 1;
    uint64_t hours = minutes / 60;
    struct plural span = plural(minutes, "minute");
    if (hours >= 48) {
        span = plural(hours / 24, "day");
    } else if (hours >= 2) {
        span = plural(hours, "hour");
    }
    (void)snprintf(when.text, sizeof when.text, "in about %s at the current rate", span.text);
    return when;
}

/* Return whether to log a warning about @resource now. The warning repeats more often as @left_ns,
 * the time until the resource runs out, shrinks. */
static bool take_warning_turn(struct broker_shard *broker,
                              enum disk_resource resource,
                              uint64_t left_ns)
{
    uint64_t *warned_ns = &broker->node->disk->monitor.warned_ns[resource];

    if (*warned_ns > 0 && broker->now_ns - *warned_ns < MAX(left_ns / 30, WARN_INTERVAL_NS_MIN)) {
        return false;
    }
    *warned_ns = broker->now_ns;
    return true;
}

static void warn_of_bytes(struct broker_shard *broker)
{
    const struct disk_space *space = broker->node->disk;
    const struct disk_outlook outlook = disk_monitor_outlook(broker);
    bool is_full = outlook.time_left_ns == 0; /* A full disk is logged by disk_space.c. */

    if (outlook.is_running_out && !is_full &&
        take_warning_turn(broker, DISK_BYTES_USED, outlook.time_left_ns)) {
        broker_log_warning(
            broker, "disk_low",
            "%" PRId64
            " MiB of disk space are left, and this node will refuse produces %s; " DISK_ADVICE,
            disk_space_free_bytes(space) / MIB, describe_time_left(outlook.time_left_ns).text);
    }
}

static void warn_of_inodes(struct broker_shard *broker)
{
    const struct disk_space *space = broker->node->disk;
    const struct disk_outlook outlook = space->monitor.forecasts[DISK_INODES_USED];
    if (!outlook.is_running_out) {
        return;
    }
    char text[PYR_ERROR_MESSAGE_MAX];
    (void)snprintf(text, sizeof text, "the file system has %s left, so writes will fail %s",
                   plural((uint64_t)space->free_inodes, "inode").text,
                   describe_time_left(outlook.time_left_ns).text);
    health_warn(broker, "inodes_low", text, broker->now_ns + SURVEY_INTERVAL_NS);
    if (take_warning_turn(broker, DISK_INODES_USED, outlook.time_left_ns)) {
        broker_log_warning(broker, "inodes_low", "%s; see `pyralog why`", text);
    }
}

/* -- Surveys -- */

/* Return how much disk space to keep free, by deleting old records, so that a key-value table can
 * save its snapshot. Return 0 if limits.disk_policy forbids deleting records, or if the snapshot
 * would not fit even after deleting them. */
static int64_t space_for_snapshots(struct broker_shard *broker, const struct disk_survey *survey)
{
    const struct disk_space *space = broker->node->disk;
    int64_t attainable_bytes = disk_space_free_bytes(space) + survey->trimmable_bytes;
    bool can_fit = attainable_bytes >= survey->snapshot_bytes + (3 * space->reserve_bytes / 2);

    return disk_policy_deletes(broker) && can_fit ? survey->snapshot_bytes : 0;
}

static void finish_survey(struct broker_shard *broker)
{
    struct disk_monitor *monitor = &broker->node->disk->monitor;
    struct disk_survey survey;
    struct trimmable_log *logs = nullptr;
    if (!disk_survey_finish(broker, &survey, &logs)) {
        return;
    }
    monitor->is_surveying = false;
    monitor->trimmable_bytes = survey.trimmable_bytes;
    broker->node->disk->snapshot_bytes = space_for_snapshots(broker, &survey);
    if (logs && monitor->low_since_ns > 0) {
        disk_trim(broker, &survey, logs, monitor->low_since_ns);
    }
    io_free(broker->io, logs);

    struct disk_sample samples[HORIZONS];
    for (enum disk_horizon horizon = 0; horizon < HORIZONS; horizon++) {
        samples[horizon] = take_sample(broker, &survey, horizon);
    }
    for (enum disk_resource resource = 0; resource < DISK_RESOURCES; resource++) {
        monitor->forecasts[resource] =
            forecast_resource(broker->node->disk, &survey, samples, resource);
    }
    warn_of_bytes(broker);
    warn_of_inodes(broker);
}

void disk_monitor_step(struct broker_shard *broker)
{
    struct disk_monitor *monitor = &broker->node->disk->monitor;
    bool is_low = disk_space_state(broker, broker->node->self.node) != DISK_OK;
    if (is_low != (monitor->low_since_ns > 0)) {
        monitor->low_since_ns = is_low ? broker->now_ns : 0;
        monitor->survey_ns = 0;
        warn_of_bytes(broker);
    }
    if (monitor->is_surveying) {
        finish_survey(broker);
        return;
    }
    bool must_trim = is_low && disk_policy_deletes(broker);
    uint64_t interval_ns = SURVEY_INTERVAL_NS;
    if (must_trim) {
        interval_ns = monitor->trimmable_bytes > 0 ? TRIM_INTERVAL_NS : NS_PER_S;
    }
    bool is_due = monitor->survey_ns == 0 || broker->now_ns - monitor->survey_ns >= interval_ns;
    if (is_due && monitor->trimmer.call_count == 0) {
        monitor->is_surveying = true;
        monitor->survey_ns = broker->now_ns;
        disk_survey_start(broker, must_trim);
    }
}
