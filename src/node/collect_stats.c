/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects a shard's replica and peer statistics. Uses only values that are cheap to read, because
 * it runs several times a second for up to thousands of partitions.
 */
#include <inttypes.h>
#include <string.h>

#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "partition/cleanup/cleanup.h"
#include "segment/log.h"

static enum stats_role role_of(const struct consensus *consensus)
{
    switch (consensus->role) {
    case CONSENSUS_LEADER:
        return STATS_ROLE_LEADER;
    case CONSENSUS_CANDIDATE:
        return STATS_ROLE_CANDIDATE;
    case CONSENSUS_STOPPED:
        return STATS_ROLE_FAILED;
    case CONSENSUS_FOLLOWER:
        break;
    }
    return consensus->number == QUORUM_NO_MEMBER ? STATS_ROLE_LEARNER : STATS_ROLE_FOLLOWER;
}

static uint64_t silence_ns(const struct broker_shard *broker, const struct peer *peer)
{
    uint64_t heard_ns = peer ? peer->heard_ns : 0;
    return broker->now_ns > heard_ns ? broker->now_ns - heard_ns : 0;
}

static void followers_fill(const struct hosted_partition *hosted, struct stats_partition *row)
{
    struct broker_shard *broker = hosted->broker;
    const struct consensus *consensus = replica_consensus(hosted->replica);

    for (int32_t peer_index = 0;
         peer_index < consensus->peer_count && row->follower_count < QUORUM_MEMBERS_MAX;
         peer_index++) {
        struct node_id node = consensus_peer(consensus, peer_index)->node;
        const struct peer *peer = broker_find_peer(broker, node);
        if (peer_index == consensus->peer) {
            continue;
        }
        int64_t match = consensus->matches[peer_index];
        bool is_behind = match < consensus->committed;
        row->followers[row->follower_count++] = (struct stats_follower){
            .node = (uint32_t)node.value,
            .is_live = peer && peer_is_alive(peer),
            .is_learner = peer_index >= consensus->set.member_count,
            .end = match > 0 ? partition_record_offset(hosted->partition, match) : 0,
            .lag_ns = is_behind ? silence_ns(broker, peer) + 1 : 0,
        };
    }
}

/* Parse "<topic>-<partition>" into @row. */
static void name_fill(const char *name, struct stats_partition *row)
{
    const char *dash = strrchr(name, '-');
    ASSERT(dash && dash > name);

    size_t count = (size_t)(dash - name);
    count = count < sizeof row->topic ? count : sizeof row->topic - 1;
    memcpy(row->topic, name, count);
    for (const char *digit = dash + 1; *digit >= '0' && *digit <= '9'; digit++) {
        row->number = row->number * 10 + (uint32_t)(*digit - '0');
    }
}

static void collect_partition_stats(const struct hosted_partition *hosted,
                                    struct stats_partition *row)
{
    const struct partition *partition = hosted->partition;
    const struct consensus *consensus = replica_consensus(hosted->replica);

    name_fill(partition->name, row);
    row->role = role_of(consensus);
    row->epoch = consensus->promised_epoch > 0 ? consensus->promised_epoch : 0;
    row->leader = (uint32_t)hosted_leader(hosted).value;
    struct record_bounds bounds = partition_record_bounds(partition);
    row->start = bounds.start;
    row->commit = bounds.committed;
    row->end = bounds.end;
    row->quarantined = partition->quarantined;
    row->bytes = segment_log_bytes(partition->segments);
    row->is_recovering = consensus->is_checking_rollback || consensus->role == CONSENSUS_STOPPED ||
                         consensus_is_recovering(consensus) ||
                         quorum_position_compare(consensus->previous_log_end,
                                                 epochs_position(&consensus->epochs)) > 0;
    const struct segment_end written = segment_log_end(partition->segments); /* PAR-9 */
    row->has_digest = written.offset > 0;
    row->digest_offset = written.offset;
    row->digest = written.digest;
    if (consensus->role == CONSENSUS_LEADER) {
        followers_fill(hosted, row);
    }
}

static void collect_wal_stats(const struct broker_shard *broker)
{
    struct shard_counters counters;
    struct stats_wal *wal = &broker->counters->wal;
    shard_count(broker->shard, &counters);

    wal->append_count = counters.appends;
    wal->append_bytes = counters.append_bytes;
    wal->flush_count = counters.flushes;
    wal->flush_bytes = counters.flush_bytes;
    wal->roll_count = counters.wal_files;
    wal->active_bytes = counters.wal_bytes;
    broker->counters->cache_bytes = counters.cache_bytes;
    broker->counters->quarantined =
        broker->index == 0 ? broker->node->dir->quarantined_before + broker->node->dir->quarantined
                           : 0;
}

static void collect_compaction_stats(struct broker_shard *broker)
{
    const struct shard_compaction_report *report = shard_compaction_report(broker->shard);
    if (report->errors > broker->counters->compaction_errors) {
        broker_log(broker, "compaction_error", "compaction failed and will be retried: %s",
                   report->error.message);
    }
    broker->counters->compaction_backlog_bytes = report->backlog_bytes;
    broker->counters->compaction_work_bytes = report->work_bytes;
    broker->counters->compaction_removed_bytes = report->removed_bytes;
    broker->counters->compaction_errors = report->errors;
}

void broker_collect_stats(struct broker_shard *broker, struct stats_slot *slot)
{
    if (broker->counters) {
        collect_wal_stats(broker);
        collect_compaction_stats(broker);
    }

    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        struct stats_partition *row = stats_add_partition(slot);
        if (row) {
            collect_partition_stats(one, row);
        }
    }
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        struct stats_peer *link = stats_add_peer(slot);
        if (link) {
            *link = (struct stats_peer){.node = (uint32_t)peer->member.node.value,
                                        .is_live = peer_is_alive(peer),
                                        .silent_ns = silence_ns(broker, peer),
                                        .round_trip_ns = peer->round_trip_ns};
        }
    }
    if (broker->manager && broker->node->identity->state != IDENTITY_FORMED) {
        const struct pyr_error pending = bootstrap_pending_error(broker);
        stats_set_unready(slot, pending.message);
    }
}

void broker_count_op(struct broker_shard *broker, const struct op *op)
{
    const struct produce_op *produce = (const struct produce_op *)op;
    const struct fetch_op *fetch = (const struct fetch_op *)op;
    struct stats_response count = {.is_failed = status_error(op->status) != PYR_OK};
    enum stats_request category = STATS_REQUEST_ADMIN;

    /* Do not count canceled fetches that returned nothing. One Kafka request can start a fetch on
     * each of many partitions, and cancel all but one. */
    if (!broker->counters || (op->kind == OP_FETCH && op->is_canceled && fetch->bytes == 0)) {
        return;
    }
    if (op->kind == OP_PRODUCE) {
        category = STATS_REQUEST_PRODUCE;
        bool has_offsets = !count.is_failed && produce->offset_end > produce->offset;
        count.records = has_offsets ? (uint64_t)(produce->offset_end - produce->offset) : 0;
        count.bytes = count.is_failed ? 0 : produce->batch.count;
    } else if (op->kind == OP_FETCH) {
        category = STATS_REQUEST_FETCH;
        count.bytes = fetch->bytes;
    } else if (op_rules_of(op)->is_read || op->kind == OP_PRODUCER_ID) {
        category = STATS_REQUEST_META;
    }
    count.latency_ns = broker->now_ns - op->since_ns;
    stats_count(broker->counters, category, &count);
}
