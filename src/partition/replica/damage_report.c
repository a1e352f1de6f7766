/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes the reports that a log is damaged or has been repaired, and passes them on to the
 * checkpoint, the counters, the node and the peers.
 *
 * From when a scan confirms damage until all of it is repaired, the replica tells its peers so once
 * per election timeout. The node keeps the leadership away from such a replica
 * (node/replica/leadership.h).
 */
#include "partition/log/internal.h"
#include "partition/replica/peer_read.h"
#include "partition/replica/repair_internal.h"

static void notify_peers(struct replica *replica)
{
    const struct consensus *consensus = &replica->consensus;

    for (int32_t peer = 0; peer < consensus->peer_count; peer++) {
        repair_send_request(replica, consensus_peer(consensus, peer),
                            (struct consensus_repair){.subject = REPAIR_SUBJECT_NOTICE});
    }
}

/* -- Damage -- */

void partition_report_damage(struct partition *partition, int64_t offset)
{
    struct replica *replica = partition->replica;
    ASSERT(offset >= 0);
    ASSERT(offset <= partition->offset_end);

    if (replica && !segment_damage_has_gaps(partition->segments, offset)) {
        damage_queue_add(replica, offset);
        replica_schedule(replica);
    }
}

void partition_report_scrub_damage(struct partition *partition, int64_t segment, int64_t offset)
{
    if (partition->damage_segment < 0) {
        partition->damage_segment = segment;
        partition->damage_offset = offset;
    }
    if (offset >= 0) {
        partition_report_damage(partition, offset);
    }
}

void partition_clear_scrub_damage(struct partition *partition)
{
    partition->damage_segment = -1;
    partition->damage_offset = -1;
    partition->is_damage_saved = false;
}

void partition_check_read(struct partition *partition, struct log_read *read)
{
    bool is_corrupt = segment_error_is_damage(read->err);
    if ((!is_corrupt && read->err != PYR_ERR_IO) || segment_view_is_stale(&read->view)) {
        return;
    }
    /* If the read could not even open the segment, report the segment's base offset instead. */
    int64_t base = read->view.info.identity.offset_base;
    int64_t offset = read->reader.run.offset_next;
    if (is_corrupt) {
        read->err = err_recode(&read->error, PYR_ERR_CORRUPT);
    }
    partition_report_damage(partition, MAX(offset, base));
}

/* Request a checkpoint that records the damage at @offset, so that it survives a restart. */
static void remember_damage(struct partition *partition, int64_t offset)
{
    if (partition->damage_offset != offset || !partition->is_damage_saved) {
        partition->damage_offset = offset;
        partition->is_damage_saved = true;
        shard_checkpoint_request(partition->shard);
    }
}

/* -- Repairs -- */

void repair_record_failure(struct replica *replica)
{
    remember_damage(replica->partition, replica->damage);
    replica->repair_ns = replica_now_ns(replica) + REPAIR_RETRY_NS;
    replica->counts.repairs_failed++;
    if (replica->options.changed) {
        replica->options.changed(replica->options.ctx);
    }
}

void repair_record_success(struct replica *replica)
{
    struct partition *partition = replica->partition;

    replica->counts.repairs++;
    partition->shard->repairs++;
    replica->repair_ns = 0; /* Clear the retry delay, which applies only after a failed repair. */
    /* Retry loading the producer state, which the damage may have blocked. */
    replica->state_retry_ns = 0;
    cleaned_on_repair(partition);
    if (!replica->damage_queue.has_marks) {
        partition_clear_scrub_damage(partition);
    }
    if (replica->options.changed) {
        replica->options.changed(replica->options.ctx);
    }
}

void repair_on_install(struct replica *replica, int64_t offset_end)
{
    ASSERT(!replica->repair);

    if (replica->damage < 0 || replica->damage >= offset_end) {
        return;
    }
    repair_on_rewrite(replica);
}

void repair_on_rewrite(struct replica *replica)
{
    ASSERT(!replica->repair);

    damage_queue_next(replica);
    repair_record_success(replica);
}

void repair_on_intact_segment(struct replica *replica,
                              const struct segment_info *info,
                              bool was_repaired)
{
    struct partition *partition = replica->partition;
    struct segment_damage *marks =
        segment_damage_at(partition->segments, info->identity.offset_base);
    ASSERT(!replica->repair);

    /* Intact files may still hold lost batches, so only a scan can end the damage. */
    if (marks && marks->has_gaps && was_repaired) {
        marks->needs_check = true;
        damage_queue_next(replica);
    }
    if (replica->damage < 0) {
        partition_clear_scrub_damage(partition);
    }
    if (was_repaired) {
        replica->state_retry_ns = 0;
        cleaned_on_repair(partition);
    }
}

/* -- Stepping -- */

/* Handle the bad sectors and restored files that background jobs have reported for the log. */
static void take_flush_signals(struct replica *replica)
{
    struct partition *partition = replica->partition;

    if (partition->has_unreadable_tail) {
        partition->has_unreadable_tail = false;
        partition_report_damage(partition, MAX(partition->offset_synced - 1, 0));
    }
    if (partition->has_rewritten_block || partition->has_restored_file) {
        partition->has_rewritten_block = false;
        partition->has_restored_file = false;
        partition->shard->repairs++;
        replica->counts.repairs++;
        if (replica->options.changed) {
            replica->options.changed(replica->options.ctx);
        }
    }
}

void damage_report_step(struct replica *replica)
{
    take_flush_signals(replica);
    if (replica->damage_notice_ns > 0 && replica_now_ns(replica) >= replica->damage_notice_ns) {
        replica->damage_notice_ns = replica_now_ns(replica) + replica->consensus.timeout_ns;
        notify_peers(replica);
    }
}
