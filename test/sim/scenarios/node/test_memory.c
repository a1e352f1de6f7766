/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a cluster in which one node has far less memory than the others, or an allocation fails.
 * Covers node/peer/peer_memory.c.
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "io/budget.h"
#include "io/memory.h"
#include "io/testing.h"
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "node/internal.h"
#include "node/peer/handshake.h"
#include "node/peer/peer_memory.h"
#include "sim/cluster/client.h"
#include "sim/cluster/internal.h"

enum { NODES = 3, SMALL = 2 };

#define SMALL_BYTES (48 * MIB)

static struct cluster_sim *start_unequal_cluster(void)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = case_seed(1),
                                                .link_ns = NS_PER_MS,
                                                .memory_bytes = {GIB, GIB, SMALL_BYTES}};
    struct cluster_sim *cluster = cluster_sim_create(&options);

    cluster_sim_start_nodes(cluster, NODES);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    return cluster;
}

static enum pyr_err create_topic(struct cluster_sim *cluster, const char *name, uint32_t partitions)
{
    static uint8_t request;
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{++request}},
                                                       .name = ask_text(name),
                                                       .partition_count = partitions,
                                                       .timeout_ms = 5000}};

    return ask_topic_change(cluster, NODES, &message);
}

/* Checks BGT-3. The small node has 8 MiB for state, which is about 170 partitions. */
TEST(memory, limits_the_partitions_to_what_the_smallest_node_holds)
{
    struct cluster_sim *cluster = start_unequal_cluster();

    CHECK_INT(create_topic(cluster, "huge", 220), PYR_ERR_TOO_LARGE);
    CHECK_INT(create_topic(cluster, "first", 110), PYR_OK);
    CHECK_INT(create_topic(cluster, "second", 110), PYR_ERR_TOO_LARGE);

    /* The node will have to catch up, so its limit stays while it is down. */
    cluster_sim_run(cluster, 5 * NS_PER_S);
    cluster_sim_crash(cluster, SMALL);
    cluster_sim_run(cluster, 20 * NS_PER_S);
    CHECK_INT(create_topic(cluster, "second", 110), PYR_ERR_TOO_LARGE);
    cluster_sim_start(cluster, SMALL);

    CHECK_INT(ask_delete_or_restore(cluster, NODES, WIRE_TOPIC_DELETE, "first", 101), PYR_OK);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    CHECK_INT(create_topic(cluster, "second", 110), PYR_OK);
    CHECK_INT(ask_delete_or_restore(cluster, NODES, WIRE_TOPIC_RESTORE, "first", 102),
              PYR_ERR_TOO_LARGE);
    cluster_sim_destroy(cluster);
}

TEST(memory, limits_a_batch_to_a_sixteenth_of_the_smallest_budget)
{
    struct cluster_sim *cluster = start_unequal_cluster();
    struct pyr_error error;

    for (int32_t number = 0; number < NODES; number++) {
        const struct broker_shard *broker = cluster_sim_broker(cluster, number, 0);
        CHECK_INT(peer_memory_check_batch(broker, 3 * MIB, &error), PYR_OK);
        CHECK_INT(peer_memory_check_batch(broker, (3 * MIB) + 1, &error), PYR_ERR_TOO_LARGE);
        CHECK(strstr(error.message, "a node with 48 MiB"));
    }
    cluster_sim_destroy(cluster);
}

TEST(memory, a_follower_without_memory_for_a_batch_catches_up_later)
{
    static char value[200 * KIB];
    struct cluster_sim *cluster = start_unequal_cluster();
    struct log_id log;
    int32_t leader = 0;
    CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
    struct broker_shard *follower = cluster_sim_broker(cluster, (leader + 1) % NODES, 0);
    struct io *io = follower->io;

    /* Only small allocations succeed. */
    int64_t taken = (int64_t)(budget_limit(io) - budget_read(io).bytes);
    taken -= (int64_t)MAX(budget_limit(io) / 20, 5 * MIB) + (32 * KIB);
    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, taken);
    memset(value, 'x', sizeof value - 1);
    CHECK_INT(ask_produce(cluster, leader, &log, value).error, PYR_OK);
    cluster_sim_run(cluster, NS_PER_S);
    const struct partition *partition = hosted_find(follower, &log)->partition;
    CHECK_INT(partition_record_bounds(partition).end.value, 0);

    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, -taken);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK_INT(partition_record_bounds(partition).end.value, 1);
    cluster_sim_destroy(cluster);
}

TEST(memory, tracks_a_restarted_peer_whose_handshake_found_no_memory)
{
    struct cluster_sim *cluster = start_unequal_cluster();
    struct broker_shard *broker = cluster_sim_broker(cluster, 0, 0);
    uint8_t frame[4 * KIB];
    struct wire_message hello;

    cluster_sim_crash(cluster, 1);
    cluster_sim_run(cluster, 5 * NS_PER_S);
    cluster_sim_start(cluster, 1);
    const struct broker_node *restarted = cluster_sim_broker(cluster, 1, 0)->node;
    size_t bytes = broker_handshake(restarted, 0, (struct bytes_mut){frame, sizeof frame});
    CHECK_INT(wire_decode((struct bytes){frame, bytes}, &(struct wire_arena){0}, &hello, nullptr),
              PYR_OK);
    io_testing_fail_allocation(broker->io, 1);
    cluster->nodes[0].held_frame_count++;
    handshake_receive(broker, &hello, &(struct broker_frame){.bytes = {frame, bytes}});
    CHECK(!peer_is_alive(broker_find_peer(broker, restarted->self.node)));

    cluster_sim_run(cluster, 5 * NS_PER_S);
    CHECK(peer_is_alive(broker_find_peer(broker, restarted->self.node)));
    cluster_sim_destroy(cluster);
}

static void check_exit_reason(void *, int32_t, const struct pyr_error *error)
{
    CHECK_INT(error->code, PYR_ERR_NO_MEMORY);
}

/* Create or delete a topic, depending on @is_deletion, while the @nth allocation of a node that is
 * not the controller fails. Check that the node starts or stops its replica. Return false if the
 * node has made fewer allocations. */
static bool change_topic_with_failure(bool is_deletion, uint64_t nth)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = case_seed(1),
                                                .link_ns = NS_PER_MS,
                                                .on_exit = check_exit_reason};
    struct cluster_sim *cluster = cluster_sim_create(&options);
    struct log_id log;
    int32_t leader = 0;
    cluster_sim_start_nodes(cluster, NODES);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    int32_t controller = manager_controller(cluster_sim_broker(cluster, 0, 0)->manager).value - 1;
    int32_t number = (controller + 1) % NODES;
    if (is_deletion) {
        CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
        cluster_sim_run(cluster, 5 * NS_PER_S);
        CHECK(ask_partition(cluster, controller, ASK_TOPIC, &log, &leader));
    }

    struct io *io = cluster_sim_broker(cluster, number, 0)->io;
    io_testing_fail_allocation(io, nth);
    if (is_deletion) {
        CHECK_INT(ask_delete_or_restore(cluster, NODES, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);
    } else {
        CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    }
    cluster_sim_run(cluster, NS_PER_S);
    bool has_failed = true;
    if (cluster_sim_is_up(cluster, number)) {
        has_failed = io_failed_allocations(io) > 0;
        io_testing_fail_allocation(io, 0);
    } else {
        cluster_sim_start(cluster, number); /* A node exits if it cannot apply the metadata. */
    }
    cluster_sim_run(cluster, 10 * NS_PER_S);

    CHECK(is_deletion || ask_partition(cluster, controller, ASK_TOPIC, &log, &leader));
    bool is_hosted = hosted_find(cluster_sim_broker(cluster, number, 0), &log) != nullptr;
    CHECK_INT(is_hosted, !is_deletion);
    cluster_sim_destroy(cluster);
    return has_failed;
}

/* Checks OFC-2. */
TEST(memory, starts_and_stops_a_replica_whichever_allocation_fails)
{
    for (int is_deletion = 0; is_deletion <= 1; is_deletion++) {
        uint64_t nth = 1;
        while (change_topic_with_failure(is_deletion, nth)) {
            nth++;
        }
        CHECK(nth > 1);
    }
}
