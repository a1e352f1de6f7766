/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/replica/mirror.h"

#include "base/time_units.h"
#include "partition/replica/internal.h"
#include "segment/mirror.h"
#include "segment/repair/mirror_repair.h"

#define MIRROR_PAUSE_NS (20 * NS_PER_MS) /* Lets the log's other jobs run between two checks. */
#define MIRROR_RETRY_NS (10 * NS_PER_S)
#define MIRROR_CHECKPOINT_NS (500 * NS_PER_MS) /* How often a check looks for its checkpoint. */

struct mirror_check {
    struct io_job job;
    struct replica *replica;
    struct segment_mirror_job files;
};

static void mirror_check_run(struct io_job *job)
{
    struct mirror_check *check = job->ctx;
    segment_mirror_run(&check->files);
}

/* Act on the deleted or truncated files that the job @files has found. It has ended with @err. */
static void on_missing_files(struct replica *replica,
                             const struct segment_mirror_job *files,
                             enum pyr_err err)
{
    struct partition *partition = replica->partition;
    int64_t base = files->info.identity.offset_base;

    if (files->needs_recovery) {
        flush_fail_for_missing_file(partition, &files->error);
    }
    if (err == PYR_ERR_BUSY) {
        shard_checkpoint_request(partition->shard);
        replica->mirror.next_ns = replica_now_ns(replica) + MIRROR_CHECKPOINT_NS;
    }
    if (files->has_lost_batches && segment_is_lost(&files->info)) {
        flush_on_lost_segment(partition, base);
    }
    if (files->has_lost_batches && !files->is_intact) {
        partition_report_damage(partition, base);
    }
}

static void mirror_check_done(struct io_job *job)
{
    struct mirror_check *check = job->ctx;
    struct replica *replica = check->replica;
    struct partition *partition = replica->partition;
    struct replica_mirror *mirror = &replica->mirror;
    const struct segment_mirror_job *files = &check->files;
    struct pyr_error error;

    enum pyr_err err = segment_mirror_apply(partition->segments, &check->files, &error);
    bool has_failed = err != PYR_OK;
    mirror->next_ns = replica_now_ns(replica) + (has_failed ? MIRROR_RETRY_NS : MIRROR_PAUSE_NS);
    shard_report_job(partition->shard, partition, "checking segment files",
                     has_failed ? error.message : nullptr);
    on_missing_files(replica, files, err);
    if (files->has_repaired) {
        partition->has_restored_file = true;
    }
    if (files->has_replaced_files) {
        replica->repair_ns = 0;
    }
    if (files->is_intact) {
        repair_on_intact_segment(replica, &files->info, files->has_repaired);
    }
    if (replica->damage < 0) {
        mirror->has_checked_damage = false;
    }
    /* Old segments could not be removed while this job ran, so look for them again. */
    partition->has_removal = true;
    partition->shard->retention.has_removals = true;
    mirror->check = nullptr;
    io_free(partition->shard->io, check);
    replica->reads--;
    replica_schedule(replica);
}

void mirror_step(struct replica *replica)
{
    struct partition *partition = replica->partition;
    struct replica_mirror *mirror = &replica->mirror;

    if (partition->holds_node_state && !replica->is_config_unknown) {
        segment_mirror_set(partition->segments, replica->consensus.set.member_count == 1);
    }
    if (replica_now_ns(replica) < mirror_due_ns(replica)) {
        return;
    }
    mirror->next_ns = replica_now_ns(replica) + MIRROR_PAUSE_NS;
    if (replica->repair || loss_uses_files(replica) || replica->install || partition->is_deleting) {
        return;
    }
    struct mirror_check *check =
        io_alloc(partition->shard->io, sizeof *check, alignof(struct mirror_check));
    if (!check || !segment_mirror_plan(partition->segments, &check->files)) {
        io_free(partition->shard->io, check);
        return;
    }
    const struct checkpoint_marks *durable = &partition->checkpoint.durable;
    check->files.checkpoint_end = MAX(durable->end, durable->segment);
    check->replica = replica;
    check->job = (struct io_job){.run = mirror_check_run, .done = mirror_check_done, .ctx = check};
    mirror->check = check;
    replica->reads++;
    io_job_start(partition->shard->loop, &check->job);
}

uint64_t mirror_due_ns(const struct replica *replica)
{
    bool is_due = !replica->mirror.check && segment_mirror_is_due(replica->partition->segments);

    return is_due ? replica->mirror.next_ns : UINT64_MAX;
}

bool mirror_is_checking(const struct replica *replica)
{
    return replica->mirror.check ||
           mirror_due_ns(replica) <= replica_now_ns(replica) + MIRROR_PAUSE_NS;
}

bool mirror_delays_repair(struct replica *replica)
{
    struct segment_log *segments = replica->partition->segments;
    struct replica_mirror *mirror = &replica->mirror;

    if (mirror->check) {
        return true;
    }
    if (!segment_mirror_is_wanted(segments) || replica->is_config_unknown) {
        return false;
    }
    if (!mirror->has_checked_damage) {
        mirror->has_checked_damage = true;
        segment_mirror_request_check(segments, replica->damage, replica->damage + 1);
    }
    mirror->has_checked_damage = segment_mirror_is_due(segments);
    return mirror->has_checked_damage;
}
