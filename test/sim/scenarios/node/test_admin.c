/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that any node accepts changes to topics (node/controller/forwarder.c), and that the topic
 * configurations for produced batches take effect.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/controller/metadata_manager.h"
#include "record/builder.h"
#include "sim/cluster/client.h"

enum { NODES = 3 };

/* A submitted operation. */
struct pending {
    struct session session;
    bool is_done;
    bool has_topic; /* What the view showed at the moment of completion. */
    bool has_leaders;
};

static const struct view_topic *topic_at(struct broker_shard *broker)
{
    return view_topic_by_name(service_metadata(broker), ask_text("__orders"));
}

static void on_done(struct op *op)
{
    struct pending *pending = op->ctx;
    const struct view_topic *topic = topic_at(pending->session.broker);

    pending->is_done = true;
    pending->has_topic = topic != nullptr;
    pending->has_leaders = topic != nullptr;
    for (int32_t number = 0; topic && number < topic->topic.partition_count; number++) {
        pending->has_leaders &= view_leader(&topic->partitions[number]).node.value != 0;
    }
}

static void submit(struct cluster_sim *cluster,
                   int32_t number,
                   struct op *op,
                   struct pending *pending)
{
    uint32_t last = cluster_sim_shard_count(cluster, number) - 1;

    *pending = (struct pending){.is_done = false};
    session_init(&pending->session, cluster_sim_broker(cluster, number, last), "test");
    op->done = on_done;
    op->ctx = pending;
    op->timeout_ms = 20000;
    service_submit(&pending->session, op);
}

static enum status finish(struct cluster_sim *cluster, struct op *op)
{
    const struct pending *pending = op->ctx;

    for (int turn = 0; turn < 3000 && !pending->is_done; turn++) {
        cluster_sim_run(cluster, 10 * NS_PER_MS);
    }
    CHECK(pending->is_done);
    service_release(op);
    return op->status;
}

static struct pending run(struct cluster_sim *cluster,
                          int32_t number,
                          struct op *op,
                          enum status expected)
{
    struct pending pending;

    submit(cluster, number, op, &pending);
    CHECK_INT(finish(cluster, op), expected);
    return pending;
}

static struct topic_op change_of(enum op_kind kind, int32_t partitions)
{
    return (struct topic_op){.op.kind = kind,
                             .args = {.name = ask_text("__orders"), .partition_count = partitions}};
}

static struct cluster_sim *start_cluster(uint64_t seed, int32_t *ret_controller)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, seed);

    cluster_sim_run(cluster, 5 * NS_PER_S);
    *ret_controller = service_metadata(cluster_sim_broker(cluster, 0, 0))->controller.value - 1;
    CHECK(*ret_controller >= 0);
    return cluster;
}

/* Checks FWD-1. */
TEST(forwarder, completes_when_the_change_is_visible)
{
    int32_t controller = 0;
    struct cluster_sim *cluster = start_cluster(1, &controller);

    for (int32_t number = 0; number < NODES; number++) {
        struct topic_op change = change_of(OP_TOPIC_CREATE, 2);
        change.args.is_dry_run = true;
        CHECK(!run(cluster, number, &change.op, STATUS_OK).has_topic);
        change = change_of(OP_TOPIC_CREATE, 2);
        CHECK(run(cluster, number, &change.op, STATUS_OK).has_leaders);
        change = change_of(OP_TOPIC_CREATE, 2);
        CHECK(run(cluster, (number + 1) % NODES, &change.op, STATUS_ALREADY_EXISTS).has_topic);
        change = change_of(OP_TOPIC_ALTER, 2);
        run(cluster, number, &change.op, STATUS_INVALID_REQUEST);
        CHECK_INT(change.rejected, REQUEST_PART_PARTITIONS);
        change = change_of(OP_TOPIC_ALTER, 5);
        CHECK(run(cluster, number, &change.op, STATUS_OK).has_leaders);
        change = change_of(OP_TOPIC_DELETE, 0);
        CHECK(!run(cluster, number, &change.op, STATUS_OK).has_topic);
    }
    cluster_sim_destroy(cluster);
}

/* A client that changes a setting on one node expects it on the others in its next request. */
TEST(forwarder, other_nodes_apply_a_change_before_the_next_heartbeat)
{
    int32_t controller = 0;
    struct cluster_sim *cluster = start_cluster(1, &controller);
    struct broker_shard *first = cluster_sim_broker(cluster, controller, 0);
    struct topic_op change = change_of(OP_TOPIC_CREATE, 1);

    run(cluster, controller, &change.op, STATUS_OK);
    for (int32_t partitions = 2; partitions < 10; partitions++) {
        struct pending pending;
        int64_t before = service_metadata(first)->applied_end;

        change = change_of(OP_TOPIC_ALTER, partitions);
        submit(cluster, controller, &change.op, &pending);
        while (service_metadata(first)->applied_end == before) {
            cluster_sim_run(cluster, NS_PER_MS);
        }
        cluster_sim_run(cluster, first->node->heartbeat_ns / 4);
        for (int32_t number = 0; number < NODES; number++) {
            CHECK(service_metadata(cluster_sim_broker(cluster, number, 0))->applied_end > before);
        }
        CHECK_INT(finish(cluster, &change.op), STATUS_OK);
    }
    cluster_sim_destroy(cluster);
}

/* A creation that is sent again must not find its own topic and report that it already exists. */
TEST(forwarder, survives_a_crash_of_the_controller_at_any_moment)
{
    for (uint64_t delay_ns = 0; delay_ns < 50 * NS_PER_MS; delay_ns = 2 * delay_ns + 50000) {
        int32_t controller = 0;
        struct cluster_sim *cluster = start_cluster(2, &controller);
        struct topic_op change = change_of(OP_TOPIC_CREATE, 1);
        struct pending pending;

        submit(cluster, (controller + 1) % NODES, &change.op, &pending);
        const struct metadata_manager *manager =
            cluster_sim_broker(cluster, controller, 0)->manager;
        while (!manager->pending_request) {
            cluster_sim_run(cluster, 20000);
            CHECK(!pending.is_done);
        }
        cluster_sim_run(cluster, delay_ns);
        cluster_sim_crash(cluster, controller);

        CHECK_INT(finish(cluster, &change.op), STATUS_OK);
        CHECK(pending.has_leaders);
        cluster_sim_destroy(cluster);
    }
}

TEST(forwarder, times_out_without_a_controller)
{
    int32_t controller = 0;
    struct cluster_sim *cluster = start_cluster(3, &controller);
    struct topic_op change = change_of(OP_TOPIC_CREATE, 1);

    cluster_sim_crash(cluster, controller);
    cluster_sim_crash(cluster, (controller + 1) % NODES);
    run(cluster, (controller + 2) % NODES, &change.op, STATUS_TIMEOUT);
    cluster_sim_destroy(cluster);
}

/* A controller that is cut off never learns whether its last change has committed. Its clients must
 * still get a response, so that they can turn to the new controller. */
TEST(controller, responds_after_it_is_cut_off_during_a_change)
{
    int32_t controller = 0;
    struct cluster_sim *cluster = start_cluster(4, &controller);
    struct topic_op appended = change_of(OP_TOPIC_CREATE, 1);
    struct topic_op queued = change_of(OP_TOPIC_CREATE, 1);
    struct topic_op late = change_of(OP_TOPIC_CREATE, 1);
    struct pending appended_state;
    struct pending queued_state;
    appended.is_direct = queued.is_direct = late.is_direct = true;

    cluster_sim_cut(cluster, controller, (controller + 1) % NODES, true);
    cluster_sim_cut(cluster, controller, (controller + 2) % NODES, true);
    submit(cluster, controller, &appended.op, &appended_state);
    submit(cluster, controller, &queued.op, &queued_state);

    CHECK_INT(finish(cluster, &queued.op), STATUS_NOT_LEADER);
    CHECK(!appended_state.is_done);
    CHECK_INT(finish(cluster, &appended.op), STATUS_TIMEOUT);
    run(cluster, controller, &late.op, STATUS_NOT_LEADER);

    /* The other nodes have elected a controller, whose log replaces the change. */
    cluster_sim_cut(cluster, controller, (controller + 1) % NODES, false);
    cluster_sim_cut(cluster, controller, (controller + 2) % NODES, false);
    late = change_of(OP_TOPIC_CREATE, 1);
    CHECK(run(cluster, controller, &late.op, STATUS_OK).has_topic);
    cluster_sim_destroy(cluster);
}

/* -- Produced batches -- */

static void configure(struct cluster_sim *cluster, const char *name, const char *value)
{
    const struct wire_config_change item = {ask_text(name), ask_text(value),
                                            TOPIC_CONFIG_ACTION_SET};
    struct topic_op change = change_of(OP_TOPIC_ALTER, 0);

    change.args.configs = &item;
    change.args.config_count = 1;
    run(cluster, 0, &change.op, STATUS_OK);
    cluster_sim_run(cluster, 2 * NS_PER_S);
}

/* Write two records to node @number, the second with @timestamp_ms. Return the append time. */
static int64_t produce(struct cluster_sim *cluster,
                       int32_t number,
                       int64_t timestamp_ms,
                       enum status expected)
{
    struct broker_shard *broker = cluster_sim_broker(cluster, number, 0);
    const struct view_partition *partition = view_partition(topic_at(broker), 0);
    uint8_t memory[256];
    struct builder builder;

    ASSERT(partition);
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(
        builder_add(&builder, &(struct record){.timestamp = io_now_wall_ms(broker->io)}, nullptr),
        PYR_OK);
    CHECK_INT(builder_add(&builder, &(struct record){.timestamp = timestamp_ms}, nullptr), PYR_OK);
    struct produce_op write = {
        .op = {.kind = OP_PRODUCE, .log = partition->log, .shard_key = partition->shard_key},
        .batch = {memory, builder_seal(&builder, &BATCH_IDENTITY_NONE).count},
        .acks = ACKS_ALL,
        .token = CONDITION_NONE,
        .expected_end = {-1}};
    run(cluster, number, &write.op, expected);
    return write.append_time_ms;
}

TEST(topic_config, limits_produced_batches)
{
    int32_t controller = 0;
    struct cluster_sim *cluster = start_cluster(4, &controller);
    struct topic_op change = change_of(OP_TOPIC_CREATE, 1);
    run(cluster, 0, &change.op, STATUS_OK);
    int32_t leader =
        view_leader(topic_at(cluster_sim_broker(cluster, 0, 0))->partitions).node.value - 1;
    int64_t now_ms = io_now_wall_ms(cluster_sim_broker(cluster, leader, 0)->io);
    CHECK_INT(produce(cluster, leader, 1, STATUS_OK), -1);

    configure(cluster, "message.timestamp.before.max.ms", "60000");
    configure(cluster, "message.timestamp.after.max.ms", "60000");
    produce(cluster, leader, now_ms - 100000, STATUS_INVALID_TIMESTAMP);
    produce(cluster, leader, now_ms + 100000, STATUS_INVALID_TIMESTAMP);
    produce(cluster, leader, now_ms, STATUS_OK);

    configure(cluster, "message.timestamp.type", "LogAppendTime");
    int64_t append_ms = produce(cluster, leader, now_ms + 100000, STATUS_OK);
    CHECK(append_ms > now_ms && append_ms < now_ms + 60000);

    configure(cluster, "max.message.bytes", "70");
    produce(cluster, leader, now_ms, STATUS_BATCH_TOO_LARGE);
    configure(cluster, "max.message.bytes", "100");

    configure(cluster, "min.insync.replicas", "3");
    cluster_sim_crash(cluster, (leader + 1) % NODES);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    produce(cluster, leader, now_ms, STATUS_NOT_ENOUGH_REPLICAS);
    cluster_sim_destroy(cluster);
}

TEST(topic_config, min_insync_replicas_stops_writes_but_not_reads)
{
    int32_t leader = 0;
    struct cluster_sim *cluster = start_cluster(5, &leader);
    struct topic_op change = change_of(OP_TOPIC_CREATE, 1);
    struct log_id log;
    char values[16];
    run(cluster, 0, &change.op, STATUS_OK);
    configure(cluster, "min.insync.replicas", "3");
    CHECK(ask_partition(cluster, 0, "__orders", &log, &leader));
    int32_t follower = (leader + 1) % NODES;
    cluster_sim_slow_disk(cluster, follower, 50 * NS_PER_MS);
    CHECK_INT(ask_produce(cluster, leader, &log, "a").replicas_durable, 3);

    /* "b" commits before the leader notices the crash. It must not be acknowledged. */
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.producer_id = ask_producer_id(cluster, leader);
    stamp.producer_epoch = 0;
    stamp.base_sequence = 0;
    cluster_sim_pause(cluster, follower, true);
    CHECK_INT(ask_produce_as(cluster, leader, &log, "b", &stamp, -1).error, PYR_ERR_TIMEOUT);
    cluster_sim_crash(cluster, follower);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    CHECK_INT(ask_produce_as(cluster, leader, &log, "b", &stamp, -1).error, PYR_ERR_BUSY);
    cluster_sim_start(cluster, follower);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    CHECK_INT(ask_produce_as(cluster, leader, &log, "b", &stamp, -1).replicas_durable, 3);

    cluster_sim_crash(cluster, leader);
    cluster_sim_run(cluster, 10 * NS_PER_S);
    CHECK(ask_partition(cluster, follower, "__orders", &log, &leader) && leader >= 0);
    produce(cluster, leader, 1, STATUS_NOT_ENOUGH_REPLICAS);
    ask_read(cluster, leader, &log, values);
    CHECK_TEXT(values, "ab");
    cluster_sim_destroy(cluster);
}
