/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that every node knows the leader and the in-sync replicas of every partition, in a cluster
 * with more nodes than replicas.
 *
 * Covers node/peer/leaders.c, node/peer/in_sync.c and metadata/view.c,
 * node/shard/metadata_view.c.
 * The nodes learn all this from partition/replica/status.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "metadata/view_publisher.h"
#include "node/controller/metadata_manager.h"
#include "node/peer/leaders.h"
#include "sim/cluster/client.h"

enum { NODES = 5, PARTITIONS = 10, ALL_IN_SYNC = 7 };

static void check_views(struct cluster_sim *cluster)
{
    const char *reason = cluster_sim_views_differ(cluster);
    CHECK_TEXT(reason ? reason : "", "");
}

static struct cluster_sim *start_cluster(uint32_t partitions)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.name = ask_text(ASK_TOPIC),
                                                       .partition_count = partitions,
                                                       .timeout_ms = 5000}};
    CHECK_INT(ask_topic_change(cluster, NODES, &message), PYR_OK);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    check_views(cluster);
    return cluster;
}

/* Return partition 0 as the last shard of node @number sees it. */
static const struct view_partition *partition_at(struct cluster_sim *cluster, int32_t number)
{
    uint32_t last = cluster_sim_shard_count(cluster, number) - 1;
    const struct metadata_view *view = service_metadata(cluster_sim_broker(cluster, number, last));
    const struct view_partition *partition =
        view_partition(view_topic_by_name(view, ask_text(ASK_TOPIC)), 0);
    CHECK(partition);
    return partition;
}

static struct view_leader leader_at(struct cluster_sim *cluster, int32_t number)
{
    return view_leader(partition_at(cluster, number));
}

/* The nodes by their role in partition 0, numbered from 0. */
struct roles {
    struct log_id log;
    int32_t leader;
    int32_t followers[2];
    int32_t observer; /* Has no replica. */
};

static struct roles roles_of(struct cluster_sim *cluster)
{
    const struct view_partition *partition = partition_at(cluster, 0);
    struct roles roles = {.log = partition->log, .leader = view_leader(partition).node.value - 1};
    uint32_t replicas = 0;
    for (int index = 0, count = 0; index < partition->replica_count; index++) {
        int32_t number = partition->replicas[index].value - 1;
        replicas |= 1U << number;
        if (number != roles.leader) {
            roles.followers[count++] = number;
        }
    }
    roles.observer = __builtin_ctz(~replicas);
    return roles;
}

static void transfer(struct cluster_sim *cluster, const struct roles *roles)
{
    struct wire_message request = {
        .kind = WIRE_LEADER_MOVE,
        .shard = ASK_SHARD,
        .as.leader_move = {.log = roles->log, .node = {roles->followers[0] + 1}}};
    struct wire_message response;
    CHECK(cluster_sim_request(cluster, roles->leader, &request, NS_PER_S, &response));
}

/* LTB-1: the news does not wait for a heartbeat, which takes 100 ms here. */
TEST(leaders, are_known_everywhere_right_after_an_election)
{
    struct cluster_sim *cluster = start_cluster(PARTITIONS);
    const struct roles roles = roles_of(cluster);
    int32_t epoch = leader_at(cluster, roles.observer).epoch;

    transfer(cluster, &roles);
    cluster_sim_run(cluster, 20 * NS_PER_MS);

    CHECK_INT(leader_at(cluster, roles.observer).node.value, roles.followers[0] + 1);
    CHECK(leader_at(cluster, roles.observer).epoch > epoch);
    check_views(cluster);
    cluster_sim_destroy(cluster);
}

/* LTB-2: without a quorum, the promised epochs may rise, but the reported epoch stays. */
TEST(leaders, disappear_with_their_node_and_keep_their_epoch)
{
    struct cluster_sim *cluster = start_cluster(PARTITIONS);
    const struct roles roles = roles_of(cluster);
    int32_t epoch = leader_at(cluster, roles.observer).epoch;

    cluster_sim_crash(cluster, roles.leader);
    cluster_sim_crash(cluster, roles.followers[0]);
    cluster_sim_run(cluster, 8 * NS_PER_S);

    CHECK_INT(leader_at(cluster, roles.observer).node.value, 0);
    CHECK_INT(leader_at(cluster, roles.observer).epoch, epoch);
    check_views(cluster);
    cluster_sim_start(cluster, roles.leader);
    cluster_sim_start(cluster, roles.followers[0]);
    cluster_sim_run(cluster, 8 * NS_PER_S);
    check_views(cluster);
    cluster_sim_destroy(cluster);
}

/* LTB-1: the link is down too briefly for either node to suspect the other. */
TEST(leaders, are_learned_after_a_lost_message)
{
    struct cluster_sim *cluster = start_cluster(PARTITIONS);
    const struct roles roles = roles_of(cluster);

    cluster_sim_cut(cluster, roles.observer, roles.followers[0], true);
    transfer(cluster, &roles);
    cluster_sim_run(cluster, 50 * NS_PER_MS);
    CHECK_INT(leader_at(cluster, roles.observer).node.value, 0);
    cluster_sim_cut(cluster, roles.observer, roles.followers[0], false);
    cluster_sim_run(cluster, 3 * NS_PER_S);

    check_views(cluster);
    cluster_sim_destroy(cluster);
}

/* Report that node @number has become, or is no longer, the leader of the made-up log @index. */
static struct log_id report_made_up(struct cluster_sim *cluster,
                                    int32_t number,
                                    int32_t index,
                                    int32_t round,
                                    bool is_leading)
{
    const struct leader_report report = {.log = cluster_log_id(&(struct topic_id){{1}}, index),
                                         .epoch = epoch_of(round, (struct node_id){number + 1}),
                                         .is_leading = is_leading};
    leaders_on_report(cluster_sim_broker(cluster, number, 0), &report);
    return report.log;
}

TEST(leaders, are_listed_in_pages_for_a_restarted_node)
{
    enum { LOGS = 3 * WIRE_LEADERS_MAX + 1 };
    struct cluster_sim *cluster = start_cluster(PARTITIONS);
    cluster_sim_crash(cluster, 4);
    for (int32_t index = 0; index < LOGS; index++) {
        (void)report_made_up(cluster, 0, index, 1, true);
    }

    cluster_sim_start(cluster, 4);
    cluster_sim_run(cluster, 200 * NS_PER_MS);

    for (int32_t index = 0; index < LOGS; index++) {
        const struct log_id log = cluster_log_id(&(struct topic_id){{1}}, index);
        CHECK(leaders_find(cluster_sim_broker(cluster, 4, 0), &log).is_leading);
    }
    cluster_sim_destroy(cluster);
}

/* LTB-2: the lower epoch may be that of a deposed leader, so it is believed only if it lasts. */
TEST(leaders, with_a_lower_epoch_are_believed_only_later)
{
    struct cluster_sim *cluster = start_cluster(PARTITIONS);
    struct broker_shard *observer = cluster_sim_broker(cluster, 2, 0);
    cluster_sim_cut(cluster, 0, 1, true);
    const struct log_id log = report_made_up(cluster, 0, 0, 9, true);
    (void)report_made_up(cluster, 0, 0, 9, false);
    cluster_sim_run(cluster, 100 * NS_PER_MS);

    (void)report_made_up(cluster, 1, 0, 2, true);
    cluster_sim_run(cluster, 3 * NS_PER_S);
    CHECK_INT(epoch_round(leaders_find(observer, &log).epoch), 9);
    cluster_sim_run(cluster, 5 * NS_PER_S);

    CHECK_INT(epoch_round(leaders_find(observer, &log).epoch), 2);
    CHECK(leaders_find(observer, &log).is_leading);
    cluster_sim_destroy(cluster);
}

/* Produce for @seconds, and return the in-sync replicas that were in sync all the time. */
static uint32_t produce_for(struct cluster_sim *cluster, const struct roles *roles, int seconds)
{
    uint32_t in_sync = ALL_IN_SYNC;
    for (int turn = 0; turn < 10 * seconds; turn++) {
        CHECK_INT(ask_produce(cluster, roles->leader, &roles->log, "x").error, PYR_OK);
        cluster_sim_run(cluster, 100 * NS_PER_MS);
        in_sync &= leader_at(cluster, roles->observer).in_sync;
    }
    return in_sync;
}

TEST(leaders, keep_a_slow_follower_in_sync_but_not_a_stuck_one)
{
    struct cluster_sim *cluster = start_cluster(1);
    const struct roles roles = roles_of(cluster);

    cluster_sim_slow_disk(cluster, roles.followers[0], 200 * NS_PER_MS);
    CHECK_INT(produce_for(cluster, &roles, 15), ALL_IN_SYNC);
    cluster_sim_slow_disk(cluster, roles.followers[0], 3600 * NS_PER_S);
    CHECK_INT(produce_for(cluster, &roles, 5), ALL_IN_SYNC);
    CHECK_INT(__builtin_popcount(produce_for(cluster, &roles, 10)), 2);

    cluster_sim_crash(cluster, roles.followers[0]);
    cluster_sim_start(cluster, roles.followers[0]);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    check_views(cluster);
    cluster_sim_destroy(cluster);
}

/* VIW-1, VIW-2. The sanitizers report a view that is freed too early. */
TEST(views, show_a_change_by_the_time_of_its_response_and_share_other_topics)
{
    struct cluster_sim *cluster = start_cluster(PARTITIONS);
    int32_t controller = service_metadata(cluster_sim_broker(cluster, 0, 0))->controller.value - 1;
    struct broker_shard *broker = cluster_sim_broker(cluster, controller, 0);
    const struct view_partition *before = partition_at(cluster, controller);

    CHECK_INT(ask_create(cluster, NODES, "later", 1), PYR_OK);
    CHECK(view_topic_by_name(service_metadata(broker), ask_text("later")));
    CHECK(!view_topic_by_name(service_metadata(broker), ask_text("late")));
    CHECK_INT(ask_delete_or_restore(cluster, NODES, WIRE_TOPIC_DELETE, "later", 2), PYR_OK);
    CHECK(!view_topic_by_name(service_metadata(broker), ask_text("later")));

    CHECK(partition_at(cluster, controller) == before);
    cluster_sim_run(cluster, NS_PER_S);
    CHECK(!broker->node->views->retired);
    cluster_sim_destroy(cluster);
}

/* The replicas of a new partition open up to a heartbeat apart. If that decided the first election,
 * the leadership would move again 30 seconds later, and a group's coordinator with it. */
TEST(leaders, of_new_partitions_are_the_preferred_ones)
{
    enum { COUNT = 30 };

    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct cluster_sim *cluster = cluster_sim_bootstrap(3, seed);
        cluster_sim_slow_disk(cluster, (int32_t)(seed % 3), 20 * NS_PER_MS);
        struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                       .as.topic_create = {.name = ask_text(ASK_TOPIC),
                                                           .partition_count = COUNT,
                                                           .timeout_ms = 5000}};
        CHECK_INT(ask_topic_change(cluster, 3, &message), PYR_OK);
        cluster_sim_run(cluster, 8 * NS_PER_S);
        const struct metadata_view *view = service_metadata(cluster_sim_broker(cluster, 0, 0));
        int32_t preferred_count = 0;
        for (int32_t number = 0; number < COUNT; number++) {
            const struct view_partition *partition =
                view_partition(view_topic_by_name(view, ask_text(ASK_TOPIC)), number);
            ASSERT(partition);
            preferred_count += node_id_equal(view_leader(partition).node, partition->replicas[0]);
        }
        CHECK_INT(preferred_count, COUNT);
        cluster_sim_destroy(cluster);
    }
}
