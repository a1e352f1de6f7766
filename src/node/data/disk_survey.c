/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/disk_survey.h"

#include "base/checksum.h"
#include "metadata/topics.h"
#include "node/internal.h"
#include "node/service/settings.h"
#include "partition/replica/log_start.h"
#include "partition/replica/tier.h"

/* The choices of limits.disk_policy. */
enum { DISK_POLICY_REFUSE, DISK_POLICY_DELETE_OLDEST };

int64_t disk_horizon_interval_ms(enum disk_horizon horizon)
{
    return horizon == HORIZON_HOUR ? MS_PER_S * 64 : MS_PER_S * 3600 * 3;
}

bool disk_policy_deletes(struct broker_shard *broker)
{
    return service_setting(broker, CLUSTER_CONFIG_DISK_POLICY) == DISK_POLICY_DELETE_OLDEST;
}

bool disk_policy_covers(const struct hosted_partition *hosted)
{
    const struct partition_options *options = replica_status(hosted->replica).options;
    bool is_state = own_topic_by_log_name(hosted->name) != OWN_TOPIC_NONE || options->is_compacted;
    /* Never delete the records of a tiered log or of a log that is being migrated from another
     * cluster. Their log start offset is set by tiered storage or by the source cluster. */
    bool is_managed = options->is_tiered || hosted->limits.is_migrating;

    return !is_state && !is_managed && disk_policy_deletes(hosted->broker);
}

static struct survey_part *survey_part_of(const struct broker_shard *broker, uint32_t index)
{
    return &broker->node->disk->monitor.parts[index];
}

static struct trimmable_log *allocate_logs(struct io *io, size_t count)
{
    return io_alloc_raw(io, (count + 1) * sizeof(struct trimmable_log),
                        alignof(struct trimmable_log));
}

static struct trimmable_log describe_trimmable(const struct hosted_partition *hosted,
                                               const struct segment_extent *extent)
{
    const char *dash = strrchr(hosted->name, '-');
    ASSERT(dash);
    const struct bytes topic = {(const uint8_t *)hosted->name, (size_t)(dash - hosted->name)};
    const struct digest_entry *end = &extent->oldest_end;

    return (struct trimmable_log){
        .id = hosted->id,
        .topic = checksum_crc32c(0, topic),
        .bytes = extent->bytes,
        .oldest_bytes = extent->oldest_bytes,
        .oldest_ms = end->clock_ms > 0 ? end->clock_ms : end->timestamp_max,
        .end = end->offset,
        .record_end = digest_entry_record_offset(end),
    };
}

static int64_t limited_setting(uint64_t value)
{
    return (int64_t)MIN(value, INT64_MAX / 2);
}

/* Add to @survey, the totals of the node's disk usage, how much the log of @hosted can still grow.
 * Do nothing if neither retention nor deletion at low disk space limits its growth. @log holds the
 * log's current size and age. */
static void survey_growth(const struct hosted_partition *hosted,
                          struct bounded_log log,
                          struct disk_survey *survey)
{
    const struct partition_options *options = replica_status(hosted->replica).options;
    bool gives_way = options->is_tiered || disk_policy_covers(hosted);

    log.bytes_max = limited_setting(options->retention_bytes);
    if (options->retention_ms > 0) {
        /* A segment is deleted only when its newest record has expired, so records can outlive the
         * retention time by the time that a segment spans. */
        log.age_ms_max =
            limited_setting(options->retention_ms) + limited_setting(options->segment_age_ms);
    }
    if (gives_way && log.bytes_max == 0) {
        log.bytes_max =
            log.amounts[DISK_BYTES_USED] + disk_space_free_bytes(hosted->broker->node->disk);
    }
    if (log.bytes_max == 0 && log.age_ms_max == 0) {
        return;
    }
    for (enum disk_resource resource = 0; resource < DISK_RESOURCES; resource++) {
        survey->bounded[resource] += log.amounts[resource];
    }
    for (enum disk_horizon horizon = 0; horizon < HORIZONS; horizon++) {
        struct disk_headroom *headroom = &survey->headroom[horizon];
        int64_t bytes_before = headroom->amounts[DISK_BYTES_USED];
        disk_headroom_add(headroom, &log, disk_horizon_interval_ms(horizon));
        if (gives_way) {
            /* The node deletes this log's local segments when disk space runs low, so the log
             * cannot fill the disk. Do not count its growth in bytes, but only in inodes. */
            headroom->amounts[DISK_BYTES_USED] = bytes_before;
        }
    }
}

static void survey_log(const struct hosted_partition *hosted,
                       struct disk_survey *survey,
                       struct trimmable_log *logs)
{
    const struct replica *replica = hosted->replica;
    const struct replica_storage storage = replica_storage(replica);
    /* When space is low, the oldest segments are deleted in groups of at least this size. Deleting
     * tiny segments one by one would not keep up with the producers. */
    int64_t step_bytes =
        MIN((int64_t)storage.segment_bytes / 32, hosted->broker->node->disk->reserve_bytes / 2);
    const struct segment_extent extent = replica_extent(replica, step_bytes);
    int64_t bytes = (int64_t)(storage.segment_bytes + storage.unflushed_bytes);

    survey->log_bytes += extent.bytes + (int64_t)storage.unflushed_bytes;
    int64_t snapshot_bytes = features_snapshot_space_bytes(hosted);
    survey->snapshot_bytes = MAX(survey->snapshot_bytes, snapshot_bytes);
    if (disk_policy_covers(hosted)) {
        survey->trimmable_bytes += extent.closed_bytes;
        if (logs) {
            logs[survey->log_count++] = describe_trimmable(hosted, &extent);
        }
    }
    if (replica_status(replica).options->is_tiered) {
        /* For a tiered log, leave out the data that is not yet uploaded to the object store. Local
         * retention cannot delete that data, so nothing limits its growth. */
        const struct log_suffix backlog =
            replica_suffix(replica, replica_uploaded_end(replica).value);
        bytes -= MIN(bytes, (int64_t)backlog.bytes);
        survey->uploaded_bytes += bytes;
    }
    const struct bounded_log log = {.amounts = {bytes, extent.count * SEGMENT_KIND_COUNT},
                                    .age_ms = replica_extent_age_ms(replica, &extent)};
    survey_growth(hosted, log, survey);
}

void disk_survey_start(struct broker_shard *broker, bool lists_logs)
{
    for (uint32_t index = 0; index < broker->node->dir->shards; index++) {
        struct survey_part *part = survey_part_of(broker, index);
        ASSERT(!part->is_wanted);
        part->survey = (struct disk_survey){.is_listed = lists_logs};
        part->is_wanted = true;
    }
}

void disk_survey_step(struct broker_shard *broker)
{
    struct survey_part *part = survey_part_of(broker, broker->index);
    if (!part->is_wanted) {
        return;
    }
    struct trimmable_log *logs = nullptr;
    if (part->survey.is_listed) {
        logs = allocate_logs(broker->io, broker->hosted_count);
    }
    for (const struct hosted_partition *at = broker->all; at; at = at->all_next) {
        if (at->replica) {
            survey_log(at, &part->survey, logs);
        }
    }
    part->survey.is_changing = shard_partitions_deleted(broker->shard) > 0 ||
                               shard_partitions(broker->shard) > broker->hosted_count;
    part->logs = logs;
    part->is_wanted = false;
}

static void survey_merge(struct disk_survey *sum, const struct disk_survey *part)
{
    sum->log_bytes += part->log_bytes;
    sum->trimmable_bytes += part->trimmable_bytes;
    sum->uploaded_bytes += part->uploaded_bytes;
    sum->snapshot_bytes = MAX(sum->snapshot_bytes, part->snapshot_bytes);
    if (part->is_changing) {
        sum->is_changing = true;
    }
    if (part->is_listed) {
        sum->is_listed = true;
    }
    sum->log_count += part->log_count;
    for (enum disk_resource resource = 0; resource < DISK_RESOURCES; resource++) {
        sum->bounded[resource] += part->bounded[resource];
    }
    for (enum disk_horizon horizon = 0; horizon < HORIZONS; horizon++) {
        struct disk_headroom *headroom = &sum->headroom[horizon];
        headroom->duration_ms = MAX(headroom->duration_ms, part->headroom[horizon].duration_ms);
        for (enum disk_resource resource = 0; resource < DISK_RESOURCES; resource++) {
            headroom->amounts[resource] += part->headroom[horizon].amounts[resource];
        }
    }
}

/* Concatenate the shards' lists of logs whose records may be deleted, and free those lists. Return
 * NULL if any list is missing. */
static struct trimmable_log *join_logs(struct broker_shard *broker, uint32_t total_count)
{
    struct trimmable_log *all = allocate_logs(broker->io, total_count);
    uint32_t count = 0;

    for (uint32_t index = 0; index < broker->node->dir->shards; index++) {
        struct survey_part *part = survey_part_of(broker, index);
        struct trimmable_log *logs = atomic_exchange(&part->logs, nullptr);
        if (all && logs) {
            memcpy(all + count, logs, part->survey.log_count * sizeof *logs);
            count += part->survey.log_count;
        } else {
            io_free(broker->io, all);
            all = nullptr;
        }
        io_free(broker->io, logs);
    }
    return all;
}

bool disk_survey_finish(struct broker_shard *broker,
                        struct disk_survey *ret_survey,
                        struct trimmable_log **ret_logs)
{
    struct disk_survey sum = {0};

    for (uint32_t index = 0; index < broker->node->dir->shards; index++) {
        const struct survey_part *part = survey_part_of(broker, index);
        if (part->is_wanted) {
            return false;
        }
        survey_merge(&sum, &part->survey);
    }
    *ret_logs = sum.is_listed ? join_logs(broker, sum.log_count) : nullptr;
    *ret_survey = sum;
    return true;
}

void disk_survey_close(struct broker_shard *broker)
{
    io_free(broker->io, atomic_exchange(&survey_part_of(broker, broker->index)->logs, nullptr));
}
