/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a node running after some of its files were deleted or truncated from outside. For each log
 * that has noticed such a loss, a background job recreates the files (segment/repair/recreate.h).
 * The WAL's files are checked periodically.
 */
#include "partition/cleanup/cleanup.h"
#include "partition/cleanup/internal.h"
#include "partition/replica/replica.h"

static void recreate_run(struct work *work)
{
    segment_recreate_run(&work->as.recreate);
}

static void recreate_apply(struct shard *shard, struct work *work)
{
    struct partition *partition = work->partition;
    struct segment_recreate *job = &work->as.recreate;
    struct pyr_error error;

    enum pyr_err err = segment_recreate_apply(partition->segments, job, &error);
    if (err == PYR_ERR_BUSY || !flush_check_result(partition, err, &error)) {
        return;
    }
    int64_t base = job->info.identity.offset_base;
    if (segment_is_lost(&job->info)) {
        flush_on_lost_segment(partition, base);
    }
    if (job->lacks_batches) {
        partition_report_damage(partition, base);
    } else if (job->has_changed) {
        partition->has_restored_file = true;
    }
    if (job->has_changed) {
        partition->has_recreated_files = true;
    }
    if (job->has_changed && job->pinned_end > 0) {
        /* Batches that bypassed the WAL were in the lost file, and may now exist only in the
         * cache. */
        shard_checkpoint_request(shard);
    }
    if (!job->segment) {
        partition->wants_snapshot_check = true;
    }
    /* Retention could not delete expired segments while this job ran, so make it look for them
     * again. */
    partition->has_removal = true;
    shard->retention.has_removals = true;
    shard->progress++;
    shard_wake_replica(partition);
}

static void recreate_start(struct partition *partition)
{
    const struct checkpoint_marks *durable = &partition->checkpoint.durable;
    struct work *work = shard_work_free(partition->shard);
    if (!work) {
        return;
    }
    work->as.recreate = (struct segment_recreate){
        .metadata = {partition->id, partition->id, partition->assignment_epoch},
        .checkpoint_end = MAX(durable->end, durable->segment)};
    if (segment_recreate_plan(partition->segments, &work->as.recreate)) {
        work_assign(work, WORK_RECREATE, partition);
        work->run = recreate_run;
        work->apply = recreate_apply;
        work_start(work, partition->shard);
    }
}

/* Check that nobody has deleted the WAL's files. This runs at most once per WAL_CHECK_NS, and only
 * after new writes. On an idle shard, the background scan for corruption (the scrub) does the check
 * instead. */
static void check_written_wal(struct shard *shard)
{
    struct shard_wal_check *check = &shard->wal_check;
    if (!shard->dir->is_node || check->position == shard->position_end) {
        return;
    }
    uint64_t now_ns = io_now_mono_ns(shard->io);
    if (now_ns >= check->next_ns) {
        check->next_ns = now_ns + WAL_CHECK_NS;
        check->position = shard->position_end;
        wal_check_files(shard->wal);
    }
}

uint32_t shard_take_lost_wal_count(struct shard *shard)
{
    return wal_take_lost_count(shard->wal);
}

void shard_lost_files_step(struct shard *shard)
{
    check_written_wal(shard);
    if (segment_recreate_take_request(&shard->files)) {
        shard->is_recreating = true;
    }
    if (!shard->is_recreating || shard->failure.code != PYR_OK ||
        flush_is_paused(shard, io_now_mono_ns(shard->io))) {
        return;
    }
    shard->is_recreating = false;
    for (struct partition *at = shard->partitions; at; at = at->next) {
        if (segment_recreate_is_due(at->segments)) {
            recreate_start(at);
            shard->is_recreating = true;
        }
    }
}
