/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the shards of a node share one heartbeat per peer without depending on each other.
 *
 * Covers node/peer/node_heartbeat.c.
 */
#include "base/time_units.h"
#include "config/keys.h"
#include "io/testing.h"
#include "lib/case.h"
#include "node/peer/node_heartbeat.h"
#include "sim/cluster/client.h"

enum { NODES = 3, SHARDS = 4, PARTITIONS = 24 };

/* The simulated nodes send ten heartbeats per second. */
enum { HEARTBEATS_PER_S = 10 };

/* Start a cluster whose last node speaks the protocol @version. */
static struct cluster_sim *start_cluster(uint8_t version)
{
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                         .seed = 1,
                                                         .link_ns = NS_PER_MS / 5,
                                                         .shards = {SHARDS, SHARDS, SHARDS}});
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.name = ask_text(ASK_TOPIC),
                                                      .partition_count = PARTITIONS,
                                                      .timeout_ms = 5000}};
    cluster_sim_set_version(cluster, NODES - 1, version);
    cluster_sim_start_nodes(cluster, NODES);
    CHECK_INT(ask_topic_change(cluster, NODES, &create), PYR_OK);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    return cluster;
}

/* Return the sum of the epochs of the replicas on shard @index of node @number. Every election
 * raises it. */
static int64_t sum_epochs(struct cluster_sim *cluster, int32_t number, uint32_t index)
{
    const struct broker_shard *broker = cluster_sim_broker(cluster, number, index);
    int64_t sum = 0;
    CHECK(broker->all);
    for (const struct hosted_partition *one = broker->all; one; one = one->all_next) {
        CHECK(hosted_leader(one).value > 0);
        sum += hosted_leader_epoch(one);
    }
    return sum;
}

/* Return the messages that the cluster sends in a second, in which it must hold no election. */
static uint64_t count_idle_messages(uint8_t version)
{
    struct cluster_sim *cluster = start_cluster(version);
    int64_t epochs = sum_epochs(cluster, 0, 1);
    uint64_t before = cluster_sim_costs(cluster).messages;
    cluster_sim_run(cluster, 4 * NS_PER_S);
    uint64_t count = (cluster_sim_costs(cluster).messages - before) / 4;
    CHECK_INT(sum_epochs(cluster, 0, 1), epochs);
    cluster_sim_destroy(cluster);
    return count;
}

TEST(node_heartbeat, is_one_message_per_peer_and_interval)
{
    /* The margin is for the timed heartbeats and the LEADERS messages. */
    CHECK(count_idle_messages(WIRE_VERSION_MIN) <= NODES * (NODES - 1) * HEARTBEATS_PER_S * 5 / 4);
}

/* Start three nodes with default settings, two shards each, and 100 partitions. */
static struct cluster_sim *start_idle_cluster(uint64_t seed, uint64_t link_ns)
{
    static struct config_loaded defaults;
    struct config_target target = config_init(&defaults);
    config_defaults(&target);
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = NODES,
                                                         .seed = seed,
                                                         .link_ns = link_ns,
                                                         .shards = {2, 2, 2},
                                                         .silence_grace_ns = 1,
                                                         .reads_bursts = true,
                                                         .config = &defaults.config});
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.name = ask_text(ASK_TOPIC),
                                                      .partition_count = 100,
                                                      .timeout_ms = 5000}};
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_start(cluster, number);
        cluster_sim_run(cluster, (seed * 7 + 10) * NS_PER_MS); /* Stagger their heartbeats. */
    }
    CHECK_INT(ask_topic_change(cluster, NODES, &create), PYR_OK);
    cluster_sim_run(cluster, 20 * NS_PER_S);
    return cluster;
}

/* Each message is a TCP packet, which another one acknowledges. The keepalives of the control
 * connections add 0.04 GB. */
TEST(node_heartbeat, takes_less_than_a_gigabyte_a_day_in_an_idle_cluster)
{
    enum { SECONDS = 40, PACKET_HEADER_BYTES = 52 };

    struct cluster_sim *cluster = start_idle_cluster(1, NS_PER_MS / 5);
    const struct cluster_sim_costs before = cluster_sim_costs(cluster);
    cluster_sim_run(cluster, SECONDS * NS_PER_S);
    const struct cluster_sim_costs after = cluster_sim_costs(cluster);

    uint64_t bytes = after.message_bytes - before.message_bytes +
                     (after.messages - before.messages) * 2 * PACKET_HEADER_BYTES;
    assert_in_range(bytes * (24 * 3600 / SECONDS), 0, 960000000);
    CHECK(cluster_sim_broker(cluster, 0, 0)->peers[0].round_trip_ns < NS_PER_MS);
    cluster_sim_destroy(cluster);
}

TEST(node_heartbeat, keeps_the_leases_of_an_idle_cluster_at_any_distance)
{
    const uint64_t links_ns[] = {NS_PER_MS / 5, 10 * NS_PER_MS};

    for (size_t index = 0; index < COUNT_OF(links_ns); index++) {
        struct cluster_sim *cluster = start_idle_cluster(2, links_ns[index]);
        const struct hosted_partition *leader = cluster_sim_broker(cluster, 0, 1)->all;
        while (!replica_leads(leader->replica, nullptr)) {
            leader = leader->all_next;
        }
        for (int ms = 0; ms < 2000; ms++) {
            cluster_sim_run(cluster, NS_PER_MS);
            cluster_sim_wake(cluster, 0);
            CHECK(replica_lease_holds(leader->replica));
        }
        cluster_sim_destroy(cluster);
    }
}

/* The shard stalls while it is the one that should send the outbox. */
TEST(node_heartbeat, leaves_out_a_stalled_shard_and_keeps_the_others_alive)
{
    struct cluster_sim *cluster = start_cluster(WIRE_VERSION);
    int64_t epochs[SHARDS];
    for (uint32_t index = 0; index < SHARDS; index++) {
        epochs[index] = sum_epochs(cluster, 1, index);
    }
    for (int ms = 0; cluster_sim_broker(cluster, 0, 0)->outbox_ns == UINT64_MAX; ms++) {
        CHECK(ms < 1000);
        cluster_sim_run(cluster, NS_PER_MS);
    }

    cluster_sim_stall_shard(cluster, 0, 0);
    cluster_sim_run(cluster, 10 * NS_PER_S);

    CHECK(sum_epochs(cluster, 1, 0) > epochs[0]);
    for (uint32_t index = 1; index < SHARDS; index++) {
        CHECK_INT(sum_epochs(cluster, 1, index), epochs[index]);
    }
    cluster_sim_destroy(cluster);
}

static void count_part(void *ctx, uint32_t shard, struct bytes part)
{
    CHECK_INT(shard, 7);
    CHECK(part.count > 0);
    ++*(int *)ctx;
}

/* Split a node heartbeat from node 1 whose part has @kind, comes from node @sender and lacks its
 * last @missing_bytes. */
static enum pyr_err split(enum wire_kind kind, int32_t sender, size_t missing_bytes)
{
    uint8_t inner[256];
    uint8_t outer[512];
    size_t bytes = 0;
    int count = 0;
    struct wire_message message = {.kind = kind,
                                   .version = WIRE_VERSION,
                                   .shard = 7,
                                   .sender.node = {sender}};
    CHECK_INT(wire_encode(&message, (struct bytes_mut){inner, sizeof inner}, &bytes, nullptr),
              PYR_OK);
    const struct wire_heartbeat_part part = {{inner, bytes - missing_bytes}};
    message = (struct wire_message){.kind = WIRE_NODE_HEARTBEAT,
                                    .version = WIRE_VERSION,
                                    .sender.node = {1},
                                    .as.node_heartbeat = {.parts = &part, .part_count = 1}};
    CHECK_INT(wire_encode(&message, (struct bytes_mut){outer, sizeof outer}, &bytes, nullptr),
              PYR_OK);

    enum pyr_err err =
        node_heartbeat_split((struct bytes){outer, bytes}, count_part, &count, nullptr);
    CHECK_INT(count, err == PYR_OK);
    return err;
}

/* With TLS, only the sender of the outer frame is compared with the peer's certificate. */
TEST(node_heartbeat, carries_only_heartbeats_of_its_sender)
{
    CHECK_INT(split(WIRE_HEARTBEAT, 1, 0), PYR_OK);
    CHECK_INT(split(WIRE_HEARTBEAT_RESPONSE, 1, 0), PYR_OK);
    CHECK_INT(split(WIRE_HEARTBEAT, 2, 0), PYR_ERR_CORRUPT);
    CHECK_INT(split(WIRE_HELLO, 1, 0), PYR_ERR_CORRUPT);
    CHECK_INT(split(WIRE_NODE_HEARTBEAT, 1, 0), PYR_ERR_CORRUPT);
    CHECK_INT(split(WIRE_HEARTBEAT, 1, 1), PYR_ERR_CORRUPT);
}

/* Covers node/peer/handshake.c. */
TEST(handshake, is_retried_after_a_shortage_of_memory)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(cluster, number);
    }
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 2 * NS_PER_S);
    struct broker_shard *broker = cluster_sim_broker(cluster, 0, 0);

    io_testing_fail_allocation(broker->io, 1);
    cluster_sim_start(cluster, 1);
    cluster_sim_run(cluster, 20 * NS_PER_S);

    const struct peer *peer = broker_find_peer(broker, (struct node_id){2});
    CHECK(peer && peer_is_alive(peer));
    CHECK_INT(ask_create(cluster, 2, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_destroy(cluster);
}
