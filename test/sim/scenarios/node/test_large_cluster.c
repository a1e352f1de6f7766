/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests clusters with more nodes than the metadata log has members, so that most nodes follow that
 * log as observers (partition/replica/observers.c), and most pairs of shards share no partition.
 *
 * PYRALOG_SIM_NODES varies the first test.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "metadata/view_publisher.h"
#include "node/controller/metadata_manager.h"
#include "sim/cluster/client.h"

enum { NODES = 50, SOME_NODES = METADATA_MEMBERS_MAX + 4, SETTLE_SECONDS_MAX = 60 };

struct large {
    struct cluster_sim *cluster;
    int32_t nodes;
    uint8_t topic_count;
};

static uint64_t number_from(const char *variable, uint64_t fallback)
{
    const char *text = getenv(variable);
    return text ? strtoull(text, nullptr, 10) : fallback;
}

static struct large large_start(int32_t nodes, uint64_t seed)
{
    struct cluster_sim_options options = {.nodes = nodes,
                                          .seed = seed,
                                          .link_ns = NS_PER_MS / 5,
                                          .grace_ns = NS_PER_S,
                                          .metadata_segment_bytes = 16 * KIB,
                                          .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr};
    for (int32_t number = 0; number < nodes; number++) {
        options.shards[number] = 1 + (uint32_t)number % 3;
    }
    struct large large = {.cluster = cluster_sim_create(&options), .nodes = nodes};
    cluster_sim_start_nodes(large.cluster, nodes);
    cluster_sim_run(large.cluster, 3 * NS_PER_S);
    return large;
}

static void create_topic(struct large *large, uint32_t partitions)
{
    char name[16];
    (void)snprintf(name, sizeof name, "topic%d", large->topic_count++);
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{0, large->topic_count}},
                                                      .name = ask_text(name),
                                                      .partition_count = partitions,
                                                      .timeout_ms = 5000}};
    CHECK_INT(ask_topic_change(large->cluster, large->nodes, &create), PYR_OK);
}

static void decommission(const struct large *large, int32_t number)
{
    struct wire_message leave = {.kind = WIRE_NODE_LEAVE,
                                 .as.node_leave = {.node = {number + 1}, .timeout_ms = 2000}};
    CHECK_INT(ask_topic_change(large->cluster, large->nodes, &leave), PYR_OK);
}

static void isolate(const struct large *large, int32_t number, bool is_cut)
{
    for (int32_t other = 0; other < large->nodes; other++) {
        cluster_sim_cut(large->cluster, number, other, is_cut);
    }
}

static const struct metadata_view *view_of(const struct large *large, int32_t number)
{
    return service_metadata(cluster_sim_broker(large->cluster, number, 0));
}

static const struct replica *metadata_log_of(const struct large *large, int32_t number)
{
    return cluster_sim_broker(large->cluster, number, 0)->manager->log->replica;
}

/* Return why the running nodes do not agree on the metadata, the live nodes and a leader for every
 * partition, or NULL. The last node must be up. */
static const char *find_disagreement(const struct large *large)
{
    const struct metadata_view *last = view_of(large, large->nodes - 1);
    for (int32_t number = 0; number < large->nodes; number++) {
        bool is_up = cluster_sim_is_up(large->cluster, number);
        if (is_up && view_of(large, number)->applied_end != last->applied_end) {
            return "the nodes have applied different metadata";
        }
        if (view_node_is_alive(last, (struct node_id){number + 1}) != is_up) {
            return "the last node is wrong about which nodes are up";
        }
    }
    bool has_leaders = true;
    for (uint32_t topic = 0; topic < last->topic_count; topic++) {
        for (int32_t number = 0; number < last->topics[topic]->topic.partition_count; number++) {
            has_leaders &= view_leader(view_partition(last->topics[topic], number)).node.value != 0;
        }
    }
    return has_leaders ? cluster_sim_views_differ(large->cluster) : "a partition has no leader";
}

static void settle(const struct large *large)
{
    for (int32_t second = 0; second < SETTLE_SECONDS_MAX && find_disagreement(large); second++) {
        cluster_sim_run(large->cluster, NS_PER_S);
    }
    const char *reason = find_disagreement(large);
    CHECK_TEXT(reason ? reason : "", "");
}

static uint64_t messages_per_second(const struct large *large)
{
    uint64_t before = cluster_sim_costs(large->cluster).messages;
    cluster_sim_run(large->cluster, 2 * NS_PER_S);
    return (cluster_sim_costs(large->cluster).messages - before) / 2;
}

/* Node @victim fails in one of five ways, and returns after a topic was created and a record was
 * appended. */
static void fail_node(struct large *large, int32_t victim, uint64_t kind, const struct log_id *log)
{
    struct cluster_sim *cluster = large->cluster;

    enum { CRASH, DISK_LOSS, STOP, PAUSE, ISOLATION };

    if (kind == PAUSE) {
        cluster_sim_pause(cluster, victim, true);
        cluster_sim_run(cluster, 2 * NS_PER_S);
        cluster_sim_pause(cluster, victim, false);
    } else if (kind == STOP) {
        cluster_sim_stop(cluster, victim);
    } else if (kind != ISOLATION) {
        cluster_sim_crash(cluster, victim);
    }
    isolate(large, victim, kind == ISOLATION);
    cluster_sim_run(cluster, 2 * NS_PER_S);
    create_topic(large, 4);
    CHECK(ask_append(cluster, large->nodes, log, "x") >= 0);
    while (kind == STOP && cluster_sim_is_up(cluster, victim)) {
        cluster_sim_run(cluster, NS_PER_S);
    }
    if (kind == DISK_LOSS) {
        cluster_sim_disk_replace(cluster, victim);
    }
    if (kind <= STOP) {
        cluster_sim_start(cluster, victim);
    }
    isolate(large, victim, false);
}

SLOW_TEST(large_cluster, has_leaders_before_and_after_faults)
{
    const int32_t nodes = (int32_t)number_from("PYRALOG_SIM_NODES", NODES);
    const uint64_t seed = case_seed(1);
    const uint64_t rounds = case_scale(2);
    struct prng prng = prng_of(seed, 0);
    struct large large = large_start(nodes, seed);
    struct log_id log;
    int32_t leader = 0;
    char values[256];

    create_topic(&large, (uint32_t)nodes / 2);
    CHECK_INT(ask_create(large.cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    settle(&large);
    CHECK_INT(view_of(&large, nodes - 1)->node_count, nodes);
    CHECK(ask_producer_id(large.cluster, nodes - 1) >= 0);

    /* The victims are the controller, the last node and the leader of ASK_TOPIC, in turn. */
    for (uint64_t round = 0; round < rounds; round++) {
        CHECK(ask_partition(large.cluster, nodes - 1, ASK_TOPIC, &log, &leader));
        const int32_t victims[] = {view_of(&large, 0)->controller.value - 1, nodes - 1, leader};
        fail_node(&large, victims[round % 3], prng_below(&prng, 5), &log);
        cluster_sim_run(large.cluster, NS_PER_S);
        settle(&large);
    }

    CHECK_INT(view_of(&large, nodes - 1)->topic_count, large.topic_count + 1);
    CHECK(ask_partition(large.cluster, nodes - 1, ASK_TOPIC, &log, &leader));
    ask_read(large.cluster, leader, &log, values);
    CHECK(strlen(values) >= rounds); /* An append that timed out may have been applied twice. */
    cluster_sim_destroy(large.cluster);
}

SLOW_TEST(large_cluster, observer_catches_up_from_segments_and_snapshots)
{
    struct large large = large_start(SOME_NODES, 2);
    const int32_t observer = SOME_NODES - 1;
    create_topic(&large, 1);
    settle(&large);

    /* The observer misses so many changes that the controller compacts them. */
    cluster_sim_crash(large.cluster, observer);
    cluster_sim_run(large.cluster, 2 * NS_PER_S);
    for (uint8_t round = 1; round <= 50; round++) {
        CHECK_INT(ask_create(large.cluster, observer, ASK_TOPIC, (uint8_t)(2 * round)), PYR_OK);
        CHECK_INT(ask_delete_or_restore(large.cluster, observer, WIRE_TOPIC_DELETE, ASK_TOPIC,
                                        (uint8_t)(2 * round + 1)),
                  PYR_OK);
    }
    cluster_sim_run(large.cluster, 10 * NS_PER_S);
    /* After a restart, no member of the log has its batches in the cache. */
    for (int32_t number = 0; number < METADATA_VOTERS_MAX; number++) {
        cluster_sim_crash(large.cluster, number);
        cluster_sim_start(large.cluster, number);
    }
    create_topic(&large, 1);
    cluster_sim_start(large.cluster, observer);

    settle(&large);
    CHECK_INT(replica_consensus(metadata_log_of(&large, observer))->peer, QUORUM_NO_MEMBER);
    CHECK(replica_counts(metadata_log_of(&large, observer))->installs > 0);
    CHECK_INT(view_of(&large, observer)->topic_count, 2);
    cluster_sim_destroy(large.cluster);
}

TEST(large_cluster, observer_follows_a_controller_that_it_has_never_heard_of)
{
    enum { COUNT = METADATA_MEMBERS_MAX + METADATA_VOTERS_MAX + 1 };
    struct large large = large_start(COUNT, 3);
    create_topic(&large, 1);
    settle(&large);
    cluster_sim_crash(large.cluster, COUNT - 1);

    /* All members of the metadata log leave, so five observers become its voters. */
    for (int32_t number = 0; number < METADATA_MEMBERS_MAX; number++) {
        decommission(&large, number);
    }
    cluster_sim_run(large.cluster, 12 * NS_PER_S);
    for (int32_t number = 0; number < METADATA_MEMBERS_MAX - 1; number++) {
        cluster_sim_crash(large.cluster, number);
    }
    create_topic(&large, 1);
    cluster_sim_start(large.cluster, COUNT - 1);

    settle(&large);
    CHECK(view_of(&large, COUNT - 1)->controller.value > METADATA_MEMBERS_MAX);
    CHECK_INT(view_of(&large, COUNT - 1)->topic_count, 2);
    cluster_sim_destroy(large.cluster);
}

/* Their own logs still list these nodes as members, but the controller's log does not. */
TEST(large_cluster, members_that_were_removed_while_cut_off_become_observers)
{
    static const int32_t removed[] = {2, METADATA_VOTERS_MAX}; /* A voter and a learner. */
    struct large large = large_start(SOME_NODES, 5);
    create_topic(&large, 1);
    for (size_t index = 0; index < 2; index++) {
        isolate(&large, removed[index], true);
    }
    for (size_t index = 0; index < 2; index++) {
        decommission(&large, removed[index]);
    }
    cluster_sim_run(large.cluster, 3 * NS_PER_S);

    for (size_t index = 0; index < 2; index++) {
        isolate(&large, removed[index], false);
    }

    settle(&large);
    for (size_t index = 0; index < 2; index++) {
        CHECK_INT(replica_consensus(metadata_log_of(&large, removed[index]))->peer,
                  QUORUM_NO_MEMBER);
    }
    cluster_sim_destroy(large.cluster);
}

/* The new disk must become a learner first, although the metadata log has no free slot for one. */
TEST(large_cluster, voter_with_a_new_disk_votes_again)
{
    struct large large = large_start(METADATA_MEMBERS_MAX, 6);
    create_topic(&large, 1);
    cluster_sim_crash(large.cluster, 1);
    cluster_sim_disk_replace(large.cluster, 1);
    cluster_sim_start(large.cluster, 1);
    cluster_sim_run(large.cluster, 10 * NS_PER_S);

    CHECK(replica_consensus(metadata_log_of(&large, 1))->number != QUORUM_NO_MEMBER);
    settle(&large);
    cluster_sim_destroy(large.cluster);
}

SLOW_TEST(large_cluster, heartbeats_stop_when_nothing_is_shared)
{
    struct large large = large_start(SOME_NODES, 4);
    CHECK_INT(ask_create(large.cluster, SOME_NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(large.cluster, 6 * NS_PER_S);
    uint64_t before = messages_per_second(&large);

    create_topic(&large, 80);
    settle(&large);
    CHECK(messages_per_second(&large) > before + before / 5);
    CHECK_INT(ask_delete_or_restore(large.cluster, SOME_NODES, WIRE_TOPIC_DELETE, "topic0", 2),
              PYR_OK);
    cluster_sim_run(large.cluster, 10 * NS_PER_S);

    CHECK(messages_per_second(&large) < before + before / 10);
    /* Without heartbeats, the nodes still notice when one of them fails or returns. */
    cluster_sim_crash(large.cluster, SOME_NODES - 2);
    settle(&large);
    cluster_sim_start(large.cluster, SOME_NODES - 2);
    settle(&large);
    cluster_sim_destroy(large.cluster);
}
