/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests calls to the leader of a log (node/service/leader_call.h). The calls write abort markers.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "sim/cluster/client.h"

enum { NODES = 3 };

struct world {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
    int32_t follower;
    int32_t epoch; /* The producer epoch of the last marker. */
    int done_count;
    enum status status;
};

static void on_done(struct op *op)
{
    struct world *world = op->ctx;

    world->done_count++;
    world->status = op->status;
}

static struct world start_world(void)
{
    struct world world = {.cluster = cluster_sim_bootstrap(NODES, 1)};

    CHECK_INT(ask_create(world.cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    CHECK(ask_partition(world.cluster, 0, ASK_TOPIC, &world.log, &world.leader));
    world.follower = (world.leader + 1) % NODES;
    return world;
}

/* Start a call on shard @index of node @number. Return NULL if the shard has too many. */
static struct message_op *start_call(struct world *world, int32_t number, uint32_t index)
{
    struct broker_shard *broker = cluster_sim_broker(world->cluster, number, index);
    struct message_op *call = leader_call_create(broker, OP_TXN_MARKER, &world->log);

    if (call) {
        world->epoch++;
        call->args.txn_marker =
            (struct wire_txn_marker){.producer = 7, .epoch = world->epoch, .number = world->epoch};
        call->op.timeout_ms = 10000;
        call->op.done = on_done;
        call->op.ctx = world;
        leader_call_start(call);
        cluster_sim_wake(world->cluster, number);
    }
    return call;
}

/* Check that exactly one call ends in the next @ms, with @status. */
static void expect(struct world *world, uint64_t ms, enum status status)
{
    cluster_sim_run(world->cluster, ms * NS_PER_MS);
    CHECK_INT(world->done_count, 1);
    CHECK_INT(world->status, status);
    world->done_count = 0;
}

static void isolate(struct world *world, int32_t number, bool is_cut)
{
    for (int32_t other = 0; other < NODES; other++) {
        cluster_sim_cut(world->cluster, number, other, is_cut);
    }
}

TEST(leader_call, runs_from_every_shard_without_waiting_for_a_timer)
{
    struct world world = start_world();

    for (int32_t number = 0; number < NODES; number++) {
        for (uint32_t index = 0; index < cluster_sim_shard_count(world.cluster, number); index++) {
            (void)start_call(&world, number, index);
            expect(&world, 9, STATUS_OK);
        }
    }
    cluster_sim_destroy(world.cluster);
}

TEST(leader_call, is_resent_after_a_loss_and_to_a_new_leader)
{
    struct world world = start_world();

    isolate(&world, world.follower, true);
    (void)start_call(&world, world.follower, 0);
    cluster_sim_run(world.cluster, 5 * NS_PER_MS);
    isolate(&world, world.follower, false);
    expect(&world, 1000, STATUS_OK);

    cluster_sim_crash(world.cluster, world.leader);
    (void)start_call(&world, world.follower, 0);
    expect(&world, 8000, STATUS_OK);
    cluster_sim_destroy(world.cluster);
}

TEST(leader_call, ends_at_its_deadline_or_with_the_node_unless_canceled)
{
    struct world world = start_world();
    struct message_op *call = start_call(&world, world.follower, 0);

    cluster_sim_step_shard(world.cluster, world.follower, 0);
    leader_call_cancel(call);
    cluster_sim_run(world.cluster, NS_PER_S);
    isolate(&world, world.follower, true);
    (void)start_call(&world, world.follower, 0);
    expect(&world, 10100, STATUS_TIMEOUT);

    for (int count = 0; count < LEADER_CALLS_MAX; count++) {
        CHECK(start_call(&world, world.follower, 0));
    }
    CHECK(!start_call(&world, world.follower, 0));
    cluster_sim_crash(world.cluster, world.follower);
    CHECK_INT(world.done_count, LEADER_CALLS_MAX);
    CHECK_INT(world.status, STATUS_CANCELED);
    cluster_sim_destroy(world.cluster);
}

TEST(leader_call, trusts_only_the_controller_that_a_log_is_deleted)
{
    struct world world = start_world();
    struct wire_message create = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.name = ask_text("new"), .partition_count = 1, .timeout_ms = 5000}};

    /* Node 3 misses the creation of a topic, and then gets a call for it. */
    isolate(&world, 2, true);
    cluster_sim_run(world.cluster, 5 * NS_PER_S);
    CHECK_INT(ask_topic_change(world.cluster, 2, &create), PYR_OK);
    cluster_sim_run(world.cluster, 5 * NS_PER_S);
    CHECK(ask_partition(world.cluster, 0, "new", &world.log, &world.leader));
    struct message_op copy = {
        .op = {.kind = OP_TXN_MARKER, .log = world.log, .done = on_done, .ctx = &world}};
    service_submit(&cluster_sim_broker(world.cluster, 2, 0)->calls.session, &copy.op);
    expect(&world, 500, STATUS_NOT_LEADER);
    service_release(&copy.op);

    (void)start_call(&world, 2, 1);
    cluster_sim_run(world.cluster, NS_PER_S);
    isolate(&world, 2, false);
    expect(&world, 5000, STATUS_OK);

    CHECK_INT(ask_delete_or_restore(world.cluster, NODES, WIRE_TOPIC_DELETE, "new", 2), PYR_OK);
    cluster_sim_run(world.cluster, NS_PER_S);
    for (int32_t number = 0; number < NODES; number++) {
        (void)start_call(&world, number, (uint32_t)number);
        expect(&world, 1000, STATUS_NOT_FOUND);
    }
    cluster_sim_destroy(world.cluster);
}
