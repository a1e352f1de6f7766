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

ASSERT_STATIC(offsetof(struct wire_produce_response, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_fetch_response, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_find_offset_response, error) == 0,
              "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_metadata_response, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_producer_id_response, error) == 0,
              "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_log_response, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_topic_response, error) == 0, "error must be the first field");
ASSERT_STATIC(offsetof(struct wire_node_status_response, error) == 0,
              "error must be the first field");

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

static enum stats_request request_category(enum wire_kind kind)
{
    switch ((uint32_t)kind) {
    case WIRE_PRODUCE:
        return STATS_REQUEST_PRODUCE;
    case WIRE_FETCH:
        return STATS_REQUEST_FETCH;
    case WIRE_METADATA:
    case WIRE_FIND_OFFSET:
    case WIRE_PRODUCER_ID:
    case WIRE_NODE_STATUS:
        return STATS_REQUEST_META;
    default:
        return STATS_REQUEST_ADMIN;
    }
}

void broker_count_response(struct broker_shard *broker,
                           const struct request *request,
                           const struct wire_message *response)
{
    /* The error code is the first field of every response. */
    enum pyr_err err = response->as.outcome.error;
    struct stats_response count = {.is_failed = err != PYR_OK,
                                   .latency_ns = io_now_mono_ns(broker->io) - request->since_ns};
    ASSERT((int)response->kind == (int)request->kind + 1);

    if (!broker->counters) {
        return;
    }
    if (request->kind == WIRE_PRODUCE && err == PYR_OK) {
        const struct wire_produce_response *body = &response->as.produce_response;
        count.records =
            body->offset_end > body->offset ? (uint64_t)(body->offset_end - body->offset) : 0;
        count.bytes = request->as.produce.batch.count;
    }
    if (request->kind == WIRE_FETCH) {
        count.bytes = response->payload.count;
    }
    stats_count(broker->counters, request_category(request->kind), &count);
}
