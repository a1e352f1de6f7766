/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks how far a log is compacted. cleanup/compaction.c decides when to compact it further.
 */
#include "partition/log/internal.h"
#include "partition/log/loss_scan.h"

void partition_purge_markers_below(struct partition *partition, int64_t offset)
{
    ASSERT(offset <= partition->offset_committed);

    partition->cleaned.purge_wanted = MAX(offset, partition->cleaned.purge_wanted);
}

void partition_purge_below(struct partition *partition, int64_t offset)
{
    partition_purge_markers_below(partition, offset);
    partition->cleaned.tombstone_purge_wanted =
        MAX(offset, partition->cleaned.tombstone_purge_wanted);
}

void partition_drop_keyless(struct partition *partition, int64_t offset)
{
    ASSERT(offset <= partition->offset_committed);

    if (offset > partition->cleaned.keyless_end) {
        partition->shard->needs_check = true;
        partition->cleaned.keyless_end = offset;
    }
}

void cleaned_on_start(struct partition *partition, int64_t limit, enum pyr_err err, bool has_work)
{
    if (err == PYR_OK) {
        partition->cleaned.keyless_done = MIN(limit, partition->cleaned.keyless_end);
        partition->cleaned.purged_to = partition->checkpoint.durable.purge;
        partition->cleaned.tombstones_purged_to = partition->checkpoint.durable.tombstone_purge;
    }
    if (has_work) {
        partition->cleaned.thinned_to = MAX(limit, partition->cleaned.thinned_to);
    }
}

void cleaned_on_end(struct partition *partition,
                    const struct segment_compact_report *report,
                    enum pyr_err err)
{
    if (err == PYR_OK) {
        partition->cleaned.end = MAX(report->offset_end, partition->cleaned.end);
    } else {
        partition->cleaned.failed_ms = partition_now_ms(partition);
    }
}

void loss_request_drop(struct partition *partition, struct loss_drop *drop)
{
    partition->cleaned.drop = drop;
    partition->shard->needs_check = true;
}

void loss_on_drop(struct partition *partition,
                  const struct segment_compact_report *report,
                  const struct pyr_error *error)
{
    struct loss_drop *drop = partition->cleaned.drop;
    if (!drop) {
        return;
    }
    drop->is_done = true;
    drop->report = *report;
    if (error) {
        drop->error = *error;
    }
    partition->cleaned.drop = nullptr;
    shard_wake_replica(partition);
}

void cleaned_on_repair(struct partition *partition)
{
    partition->cleaned.failed_ms = 0;
    partition->shard->needs_check = true;
}

void cleaned_on_reset(struct partition *partition)
{
    partition->cleaned.keyless_end = 0;
    partition->cleaned.keyless_done = 0;
}

void cleaned_on_install(struct partition *partition,
                        int64_t cleaned_to,
                        int64_t purged_to,
                        int64_t tombstones_purged_to)
{
    partition->cleaned.end = cleaned_to;
    partition->cleaned.purge_wanted = purged_to;
    partition->cleaned.purged_to = purged_to;
    partition->cleaned.tombstone_purge_wanted = tombstones_purged_to;
    partition->cleaned.tombstones_purged_to = tombstones_purged_to;
}
