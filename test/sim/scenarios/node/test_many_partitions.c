/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the work of a node with many partitions stays proportional to their number when nodes
 * stall, fail and return. Virtual time stands still while a shard runs, so a simulated node is
 * never overloaded. The tests count the work that would overload a real one.
 *
 * Covers partition/replica/timeout_queue.c, partition/replica/scheduler.c and
 * node/peer/heartbeat.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/shard/internal.h"
#include "sim/cluster/client.h"

enum { NODES = 3, PARTITIONS = 1200 };

#define SAMPLE_NS (10 * NS_PER_MS)

/* The replicas of one node, without that of the metadata log. */
struct census {
    uint32_t leaders;
    uint32_t candidates;
    int64_t epoch_sum;
    uint64_t steps;
};

static struct census census_of(struct cluster_sim *cluster, int32_t number)
{
    struct census census = {0};
    const struct hosted_partition *one = cluster_sim_broker(cluster, number, 0)->all;
    for (; one; one = one->all_next) {
        const struct consensus *consensus = replica_consensus(one->replica);
        if (!one->is_internal) {
            census.leaders += consensus->role == CONSENSUS_LEADER;
            census.candidates += consensus->role == CONSENSUS_CANDIDATE;
            census.epoch_sum += consensus->promised_epoch;
            census.steps += replica_counts(one->replica)->steps;
        }
    }
    return census;
}

/* Run for @ns, and check that every partition then has a leader with all running nodes in sync. */
static void settle(struct cluster_sim *cluster, uint64_t ns)
{
    cluster_sim_run(cluster, ns);
    uint32_t leaders = 0;
    for (int32_t number = 0; number < NODES; number++) {
        leaders += cluster_sim_is_up(cluster, number) ? census_of(cluster, number).leaders : 0;
    }
    CHECK_INT(leaders, PARTITIONS);
    const char *reason = cluster_sim_views_differ(cluster);
    CHECK_TEXT(reason ? reason : "", "");
}

/* Run for @ns, and return the number of steps per replica that node @number took. */
static uint64_t steps_during(struct cluster_sim *cluster, int32_t number, uint64_t ns)
{
    uint64_t before = census_of(cluster, number).steps;
    cluster_sim_run(cluster, ns);
    return (census_of(cluster, number).steps - before) / PARTITIONS;
}

static struct cluster_sim *start_cluster(void)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = 1,
                                                .link_ns = NS_PER_MS,
                                                .inline_from = 2,
                                                .cache_bytes = 32 * MIB};
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.name = ask_text(ASK_TOPIC),
                                                      .partition_count = PARTITIONS,
                                                      .timeout_ms = 5000}};
    struct cluster_sim *cluster = cluster_sim_create(&options);
    cluster_sim_start_nodes(cluster, NODES);
    CHECK_INT(ask_topic_change(cluster, NODES, &create), PYR_OK);
    settle(cluster, 15 * NS_PER_S);
    return cluster;
}

/* The stall lasts longer than an election timeout, but not as long as two. */
static void check_leaders_outlast_a_stall(struct cluster_sim *cluster)
{
    const struct census before = census_of(cluster, 0);
    cluster_sim_pause(cluster, 1, true);
    cluster_sim_pause(cluster, 2, true);
    cluster_sim_run(cluster, 1600 * NS_PER_MS);
    CHECK_INT(census_of(cluster, 0).leaders, before.leaders);
    cluster_sim_pause(cluster, 1, false);
    cluster_sim_pause(cluster, 2, false);
    settle(cluster, 5 * NS_PER_S);
}

static void check_elections_take_turns(struct cluster_sim *cluster)
{
    uint32_t peak = 0;
    cluster_sim_slow(cluster, 1, 50 * NS_PER_MS);
    cluster_sim_crash(cluster, 2);
    for (uint64_t ns = 0; ns < 5 * NS_PER_S; ns += SAMPLE_NS) {
        cluster_sim_run(cluster, SAMPLE_NS);
        uint32_t count = census_of(cluster, 0).candidates;
        peak = count > peak ? count : peak;
    }
    CHECK(peak > 0 && peak <= REPLICA_ELECTION_TURNS);
    cluster_sim_slow(cluster, 1, 0);
    settle(cluster, 5 * NS_PER_S);
}

/* One test, because creating the partitions takes most of its time. */
TEST(many_partitions, cost_little_when_nodes_fail)
{
    struct cluster_sim *cluster = start_cluster();
    CHECK(steps_during(cluster, 0, 10 * NS_PER_S) == 0);
    check_leaders_outlast_a_stall(cluster);
    check_elections_take_turns(cluster);

    /* Replicas are idle again although a node is down. */
    CHECK(steps_during(cluster, 0, 10 * NS_PER_S) == 0);

    /* Idle leaders notice the loss of their quorum, and only some replicas campaign at a time. */
    cluster_sim_crash(cluster, 1);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(census_of(cluster, 0).leaders, 0);
    CHECK(steps_during(cluster, 0, 10 * NS_PER_S) <= 5);

    cluster_sim_start(cluster, 1);
    settle(cluster, 15 * NS_PER_S);

    /* Idle leaders bring a returning node up to date. */
    int64_t epoch_sum = census_of(cluster, 0).epoch_sum;
    cluster_sim_start(cluster, 2);
    CHECK(steps_during(cluster, 0, 5 * NS_PER_S) <= 5);
    settle(cluster, NS_PER_S);
    CHECK_INT(census_of(cluster, 0).epoch_sum, epoch_sum);

    /* Leaders return to their preferred nodes soon after the 30 s for which a leader stays. */
    settle(cluster, 25 * NS_PER_S);
    for (int32_t number = 0; number < NODES; number++) {
        CHECK_INT(census_of(cluster, number).leaders, PARTITIONS / NODES);
        CHECK(cluster_sim_broker(cluster, number, 0)->shard->inline_logs.count == PARTITIONS);
    }
    cluster_sim_destroy(cluster);
}
