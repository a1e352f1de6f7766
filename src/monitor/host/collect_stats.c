/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collects a shard's statistics. Uses only values that are cheap to read, because it runs several
 * times a second for up to thousands of partitions.
 */
#include "partition/collect_stats.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/time_units.h"
#include "monitor/host/feature.h"
#include "monitor/host/status.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/heartbeat.h"
#include "node/replica/leadership.h"
#include "partition/cleanup/cleanup.h"
#include "partition/replica/transactions.h"
#include "stats/metrics.h"

/* -- Partitions -- */

static const char *role_name(const struct reported_replica *replica)
{
    if (replica->role == REPORTED_STOPPED) {
        return "failed";
    }
    bool is_learner = replica->role == REPORTED_FOLLOWER && replica->is_learner;
    return is_learner ? "learner" : reported_role_names[replica->role];
}

/* Note in @replica whether @hosted has failed, or leads without serving, and why. */
static void collect_error(const struct hosted_partition *hosted, struct reported_replica *replica)
{
    struct pyr_error error;

    if (replica_health(hosted->replica, &error) != PYR_OK) {
        /* The consensus core stops for two reasons. After any other failure, it keeps its role. */
        if (replica->role == REPORTED_STOPPED) {
            replica->cause =
                error.code == PYR_ERR_CORRUPT ? CAUSE_ROLLED_BACK : CAUSE_LEADER_LACKS_DATA;
        }
        replica->role = REPORTED_STOPPED;
        replica->is_leader = false;
    } else if (replica->is_leader && (replica_check_serving(hosted->replica, &error) != PYR_OK ||
                                      hosted_check_attached(hosted, &error) != PYR_OK)) {
        replica->is_refusing = true;
    } else {
        return;
    }
    string_copy(bytes_of_text(error.message), replica->error, sizeof replica->error);
}

/* Return whether @hosted is a learner that will become a voter. */
static bool is_joining(const struct hosted_partition *hosted)
{
    /* If the cluster has more nodes than the metadata log has voters, some of that log's
     * replicas stay learners permanently. */
    bool may_learn = hosted_is_metadata(hosted) &&
                     hosted->broker->node->identity->node_count > METADATA_VOTERS_MAX;
    return !may_learn && !replica_status(hosted->replica).is_voter;
}

/* Note in @replica the quorums of @hosted, if they are not yet those of its topic. */
static void collect_old_quorums(const struct hosted_partition *hosted,
                                struct reported_replica *replica)
{
    const struct quorum_half *now = replica_quorums(hosted->replica);
    const struct quorum_rules *wanted = &hosted->reassignment.wanted.rules;
    bool is_same =
        now->voter_count == wanted->voter_count && now->write_quorum == wanted->write_quorum;

    if (hosted->reassignment.has_target && !hosted_is_metadata(hosted) && !is_same) {
        replica->old_voter_count = (uint32_t)now->voter_count;
        replica->old_write_quorum = (uint32_t)now->write_quorum;
        replica->old_read_quorum = (uint32_t)now->read_quorum;
    }
}

struct reported_replica hosted_collect_replica(const struct hosted_partition *hosted)
{
    static_assert((int)CONSENSUS_LEADER == REPORTED_LEADER &&
                      (int)CONSENSUS_STOPPED == REPORTED_STOPPED,
                  "both enums list the same roles");
    const struct replica_status status = replica_status(hosted->replica);
    const struct replica_elections elections = replica_elections(hosted->replica);
    const struct open_transactions open = replica_open_transactions(hosted->replica);
    struct reported_replica replica = {
        .role = (enum reported_role)status.role,
        .is_leader = status.role == CONSENSUS_LEADER,
        .may_lack_data = status.role == CONSENSUS_STOPPED || elections.may_lack_data,
        .epoch = MAX(status.epoch, 0),
        .leader = hosted_leader(hosted),
        .since_ms = (hosted->broker->now_ns - hosted->leader_ns) / NS_PER_MS,
        .txn_age_ms = (uint64_t)MAX(open.age_ms, 0),
        .txn_producer = open.producer_id,
        .txn_offset = open.first.record.value,
        .failed_elections = elections.failures,
        .is_written = status.end > 0,
        .is_learner = !status.is_voter,
        .is_joining = is_joining(hosted),
        .is_changing = status.voters->half_count > 1,
        .awaits_new_disks = hosted_awaits_new_disks(hosted),
        .is_recovering = elections.is_recovering,
        .is_damaged = replica_is_damaged(hosted->replica),
        .is_unconfirmed = hosted_is_unconfirmed(hosted)};
    uint32_t unheard = elections.unresponsive;
    uint32_t awaited = unheard != 0 ? unheard : elections.awaited;
    if (awaited != 0) {
        replica.awaited = status.voters->members[__builtin_ctz(awaited)].node;
    }
    if (elections.uncounted != 0) {
        uint32_t absent = elections.uncounted & ~hosted_live_voters(hosted);
        uint32_t excluded = absent != 0 ? absent : elections.uncounted;
        replica.excluded = status.voters->members[__builtin_ctz(excluded)].node;
    }
    collect_old_quorums(hosted, &replica);
    collect_error(hosted, &replica);
    replica.role_name = role_name(&replica);
    partition_collect_log(hosted->partition, &replica);
    replica.start = hosted_bounds(hosted).start.value;
    features_describe(hosted, &replica);
    return replica;
}

/* Return how long the follower @peer, which lacks committed records, has been behind. The leader
 * checks that once a second. A shorter lag is the time that the follower takes to acknowledge. */
static uint64_t lag_ns(const struct hosted_partition *hosted, int32_t peer)
{
    uint32_t checks = hosted->in_sync.lagging_checks[peer];
    return checks > 0 ? checks * NS_PER_S : replica_peer(hosted->replica, peer).ack_latency_ns;
}

static void collect_followers(const struct hosted_partition *hosted,
                              struct stats_partition *row,
                              struct stats_summary *summary)
{
    const struct replica_status status = replica_status(hosted->replica);

    for (int32_t index = 0; index < status.peer_count && row->follower_count < QUORUM_MEMBERS_MAX;
         index++) {
        const struct replica_peer follower = replica_peer(hosted->replica, index);
        if (follower.is_self) {
            continue;
        }
        struct node_id node = follower.id->node;
        const struct peer *peer = broker_find_peer(hosted->broker, node);
        int64_t match = follower.match;
        int64_t end = match > 0 ? partition_record_offset(hosted->partition, match).value : 0;
        uint64_t behind_ns = match < status.committed ? lag_ns(hosted, index) : 0;
        row->followers[row->follower_count++] = (struct stats_follower){
            .node = (uint32_t)node.value,
            .is_live = peer && peer_is_alive(peer),
            .is_learner = !follower.is_voter,
            .end = end,
            .lag = row->replica.committed > end ? row->replica.committed - end : 0,
            .lag_ns = behind_ns};
        summary->replication_lag_ns = MAX(behind_ns, summary->replication_lag_ns);
    }
}

static void collect_partition(const struct hosted_partition *hosted, struct stats_rows *rows)
{
    const struct leader_report *report = &hosted->in_sync.report;
    struct stats_partition *row = partition_collect_stats(hosted->partition, rows);
    if (!row) {
        return;
    }
    row->replica = hosted_collect_replica(hosted);
    if (row->replica.is_leader) {
        /* There is no report for the metadata log, or from a leader that was only just elected. */
        row->in_sync =
            report->is_leading ? report->in_sync_count : (uint32_t)hosted_live_voter_count(hosted);
        row->replicas = (uint32_t)replica_status(hosted->replica).voters->member_count;
        collect_followers(hosted, row, &rows->summary);
        rows->summary.txn_oldest_ns =
            MAX(row->replica.txn_age_ms * NS_PER_MS, rows->summary.txn_oldest_ns);
    }
    features_report(hosted, &rows->summary);
    rows->summary.leaders += row->replica.is_leader;
    rows->summary.failed += row->replica.role == REPORTED_STOPPED;
    rows->summary.under_replicated += row->in_sync < row->replicas;
}

static void collect_offline(const struct metadata_view *view, struct stats_summary *summary)
{
    summary->cluster_partitions = view->partition_count;
    for (uint32_t index = 0; index < view->topic_count; index++) {
        const struct view_topic *topic = view->topics[index];
        for (int32_t number = 0; number < topic->topic.partition_count; number++) {
            summary->offline += view_leader(&topic->partitions[number]).node.value == 0;
        }
    }
}

/* -- The cluster -- */

struct reported_peer broker_collect_link(const struct broker_shard *broker, const struct peer *peer)
{
    bool was_heard = peer->heard_ns > 0 && peer->heard_ns < broker->now_ns;
    return (struct reported_peer){.node = peer->member.node,
                                  .is_live = peer_is_alive(peer),
                                  .silent_ms =
                                      was_heard ? (broker->now_ns - peer->heard_ns) / NS_PER_MS : 0,
                                  .round_trip_ns = peer->round_trip_ns};
}

/* A node that has loaded its replicas is ready while it has metadata to give to clients, unless it
 * is cut off from most nodes and knows no partition with a leader. Nothing else may make it
 * unready: a cause such as an election or full disks would take all nodes out of service at once,
 * although they still serve reads. */
static void collect_cluster(struct broker_shard *broker, struct stats_counters *counters)
{
    struct stats_cluster *cluster = &counters->cluster;
    bool knows_leader = counters->summary.offline < counters->summary.cluster_partitions;
    const struct metadata_view *view = service_metadata(broker);
    bool has_controller = view_node_is_alive(view, view->controller);
    cluster->nodes = broker->node->identity->node_count;
    cluster->live_nodes = 1;
    cluster->controller = has_controller ? (uint32_t)view->controller.value : 0;
    cluster->link_count = broker->peer_count;
    cluster->unready_reason[0] = '\0';
    for (uint32_t index = 0; index < broker->peer_count; index++) {
        const struct peer *peer = &broker->peers[index];
        cluster->links[index] = broker_collect_link(broker, peer);
        cluster->live_nodes += view_node_is_alive(view, peer->member.node);
    }
    if (broker->node->identity->state != IDENTITY_FORMED) {
        const struct pyr_error pending = bootstrap_pending_error(broker);
        string_copy(bytes_of_text(pending.message), cluster->unready_reason,
                    sizeof cluster->unready_reason);
    } else if (!has_controller && !knows_leader && cluster->live_nodes * 2 <= cluster->nodes) {
        (void)snprintf(cluster->unready_reason, sizeof cluster->unready_reason,
                       "cannot reach a majority: %" PRIu32 " of %" PRIu32
                       " nodes are up, and there is no controller",
                       cluster->live_nodes, cluster->nodes);
    } else if (broker->manager && node_list_awaits_nodes(broker->manager) &&
               view->node_count < cluster->live_nodes) {
        /* Clients would take a new cluster for smaller than it is. */
        (void)snprintf(cluster->unready_reason, sizeof cluster->unready_reason,
                       "the cluster is starting: its metadata lists %" PRIu32 " of %" PRIu32
                       " nodes so far",
                       view->node_count, cluster->nodes);
    } else if (!view_is_ready(view)) {
        string_copy(bytes_of_text(view->not_ready), cluster->unready_reason,
                    sizeof cluster->unready_reason);
    }
}

void broker_collect_counters(struct broker_shard *broker)
{
    struct stats_counters *counters = broker->counters;
    uint64_t errors_before = counters->storage.compaction_errors;
    shard_collect_stats(broker->shard, &counters->wal, &counters->storage);
    if (counters->storage.compaction_errors > errors_before) {
        broker_log_failure(broker, "compaction_error", "compaction failed and will be retried: %s",
                           shard_compaction_error(broker->shard));
    }
    if (broker->index == 0) {
        int64_t free_bytes = disk_space_free_bytes(broker->node->disk);
        counters->disk_free_bytes = (uint64_t)free_bytes;
        counters->disk_spare_bytes =
            (uint64_t)MAX(free_bytes - disk_space_low_bytes(broker->node->disk), 1);
        counters->disk_policy_deletes = disk_policy_deletes(broker);
        counters->storage.full_ns = disk_space_full_ns(broker);
        counters->disk_trimmable_bytes = (uint64_t)broker->node->disk->monitor.trimmable_bytes;
        const struct disk_outlook outlook = disk_monitor_outlook(broker);
        counters->disk_time_left_ns = outlook.time_left_ns;
        counters->is_disk_low = outlook.is_running_out;
    }
    counters->replicas_loading = replica_manager_loading_count(broker);
    counters->requests_running = broker->service.running_count;
    counters->fetch_sessions = broker->service.fetch_sessions.session_count;
    counters->fetch_session_partitions = broker->service.fetch_sessions.partition_count;
    counters->fetch_sessions_evicted = broker->service.fetch_sessions.evicted_count;
    counters->fetch_sessions_refused = broker->service.fetch_sessions.refused_count;
    counters->request_problems = health_problem_count(broker, true);
    counters->background_problems = health_problem_count(broker, false);
    if (broker->manager) {
        collect_cluster(broker, counters);
    }
}

static void warn_of_shortages(struct broker_shard *broker, const struct stats_summary *summary)
{
    char text[160];

    if (summary->omitted > 0) {
        (void)snprintf(text, sizeof text,
                       "Shard %" PRIu32 " has no memory for %" PRIu64
                       " of its rows. It omits groups without members first.",
                       broker->index, summary->omitted);
        health_warn(broker, "metrics_incomplete", text, broker->now_ns);
    }
    if (summary->deferred_rolls > 0) {
        (void)snprintf(text, sizeof text,
                       "On shard %" PRIu32 ", the owners of %" PRIu64
                       " replicas have no memory for more segments, so retention deletes later.",
                       broker->index, summary->deferred_rolls);
        health_warn(broker, "rolls_deferred", text, broker->now_ns);
    }
}

void broker_collect_stats(struct broker_shard *broker, struct stats_slot *slot)
{
    broker_collect_counters(broker);
    warn_of_shortages(broker, &stats_counters(slot)->summary);
    struct stats_rows *rows = stats_draft_rows(slot, broker->now_ns);
    if (!rows || !features_report_shard(broker, rows)) {
        return;
    }
    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        collect_partition(one, rows);
    }
    if (broker->manager) {
        collect_offline(service_metadata(broker), &rows->summary);
    }
    stats_publish_rows(slot, broker->now_ns);
}
