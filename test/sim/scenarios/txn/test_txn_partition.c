/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests txn/host/partition.c and partition/replica/transactions.c through operations, on
 * three nodes and a topic that acknowledges plain writes before fsync.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/transactions.h"
#include "sim/cluster/client.h"
#include "txn/host/coordinator.h"
#include "txn/host/partition.h"
#include "wire/txn.h"

enum { NODES = 3, WRITES = 4, BATCH_SPACE = 128 };

static struct {
    struct cluster_sim *cluster;
    struct session sessions[NODES];
    struct log_id log;
    int32_t leader;
    struct log_id txn_log;
    int32_t coordinator; /* Never the same node as `leader`. */
    char id[16];
    int64_t producer;
    struct produce_op writes[WRITES];
    uint8_t batches[WRITES][BATCH_SPACE];
} world;

static void run_ms(uint64_t ms)
{
    cluster_sim_run(world.cluster, ms * NS_PER_MS);
}

static void on_done(struct op *op)
{
    op->done = nullptr;
    service_release(op);
}

static void submit(int32_t node, struct op *op, enum op_kind kind, struct log_id log)
{
    *op = (struct op){.kind = kind, .done = on_done, .log = log, .timeout_ms = 5000};
    cluster_sim_wake(world.cluster, node);
    service_submit(&world.sessions[node], op);
}

static enum status wait_for(const struct op *op)
{
    for (int turn = 0; turn < 10000 && op->done; turn++) {
        run_ms(1);
    }
    CHECK(!op->done);
    return op->status;
}

static struct hosted_partition *leading(void)
{
    return hosted_find(world.sessions[world.leader].broker, &world.log);
}

static int64_t stable_offset(void)
{
    struct offset_pair stable = {0};
    CHECK(replica_stable_offset(leading()->replica, &stable));
    return stable.record.value;
}

static void ask_coordinator(enum op_kind kind)
{
    static struct message_op op;
    op.args.txn = (struct wire_txn){.id = ask_text(world.id),
                                    .producer = world.producer,
                                    .epoch = kind == OP_TXN_INIT ? -1 : 0,
                                    .txn_timeout_ms = 600000,
                                    .is_commit = true};
    submit(world.coordinator, &op.op, kind, world.txn_log);
    CHECK_INT(wait_for(&op.op), STATUS_OK);
    world.producer = op.result.txn_response.producer;
}

static void begin(void)
{
    const struct cluster_sim_options options = {.nodes = NODES,
                                                .seed = 47,
                                                .link_ns = NS_PER_MS / 5,
                                                .shards = {1, 1, 1}};
    struct wire_message create = {.kind = WIRE_TOPIC_CREATE,
                                  .as.topic_create = {.request = {{1}},
                                                      .name = ask_text(ASK_TOPIC),
                                                      .partition_count = 1,
                                                      .timeout_ms = 5000}};
    sim_put_settings(
        &create, (struct sim_settings){.sync = PARTITION_POLICY_BATCH, .sync_interval_ms = 4000});
    world.cluster = cluster_sim_create(&options);
    cluster_sim_start_nodes(world.cluster, NODES);
    run_ms(5000);
    CHECK_INT(ask_topic_change(world.cluster, NODES, &create), PYR_OK);
    CHECK_INT(ask_create(world.cluster, NODES, TXN_TOPIC, 2), PYR_OK);
    run_ms(5000);
    CHECK(ask_partition(world.cluster, 0, ASK_TOPIC, &world.log, &world.leader));
    for (int32_t node = 0; node < NODES; node++) {
        session_init(&world.sessions[node], cluster_sim_broker(world.cluster, node, 0), "test");
    }
    world.coordinator = world.leader;
    for (int number = 0; number < 100 && world.coordinator == world.leader; number++) {
        (void)snprintf(world.id, sizeof world.id, "id%d", number);
        const struct view_partition *partition =
            txn_coordinator_of(service_metadata(world.sessions[0].broker), ask_text(world.id));
        world.txn_log = partition->log;
        world.coordinator = view_leader(partition).node.value - 1;
    }
    world.producer = -1;
    ask_coordinator(OP_TXN_INIT);
}

static struct bytes_mut build(int32_t sequence)
{
    const struct batch_identity identity = {.producer_id = world.producer,
                                            .base_sequence = sequence,
                                            .is_transactional = true};
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){world.batches[sequence], BATCH_SPACE});
    CHECK_INT(builder_add(&builder, &(struct record){.value = ask_text("v")}, nullptr), PYR_OK);
    return builder_seal(&builder, &identity);
}

static const struct op *start_write(int32_t sequence)
{
    struct bytes_mut batch = build(sequence);
    world.writes[sequence] =
        (struct produce_op){.batch = {batch.data, batch.count},
                            .acks = ACKS_LEADER,
                            .token = -1,
                            .expected_end = {-1},
                            .txn = {.id = ask_text(world.id), .adds_partition = true}};
    submit(world.leader, &world.writes[sequence].op, OP_PRODUCE, world.log);
    return &world.writes[sequence].op;
}

static enum status write_marker(int64_t number)
{
    static struct message_op op;
    op.args.txn_marker = (struct wire_txn_marker){.producer = world.producer, .number = number};
    submit(world.leader, &op.op, OP_TXN_MARKER, world.log);
    return wait_for(&op.op);
}

TEST(txn_partition, delays_only_the_unverified_producer_and_responds_after_fsync)
{
    begin();
    cluster_sim_pause(world.cluster, world.coordinator, true);
    for (int32_t sequence = 0; sequence < WRITES; sequence++) {
        (void)start_write(sequence);
    }
    CHECK_INT(ask_produce(world.cluster, world.leader, &world.log, "plain").error, PYR_OK);
    cluster_sim_pause(world.cluster, world.coordinator, false);
    uint64_t start_ns = cluster_sim_now_ns(world.cluster);
    for (int32_t sequence = 0; sequence < WRITES; sequence++) {
        CHECK_INT(wait_for(&world.writes[sequence].op), STATUS_OK);
        CHECK_INT(world.writes[sequence].offset.value, 1 + sequence);
        CHECK(world.writes[sequence].replicas_durable >= 2);
    }
    CHECK(cluster_sim_now_ns(world.cluster) - start_ns < 200 * NS_PER_MS);
    CHECK_INT(stable_offset(), 1);
    CHECK_INT(wait_for(start_write(1)), STATUS_OK); /* A duplicate. */
    CHECK_INT(world.writes[1].offset.value, 2);
    ask_coordinator(OP_TXN_END);
    run_ms(200);
    CHECK_INT(stable_offset(), WRITES + 2);
    CHECK_INT(wait_for(start_write(1)), STATUS_SEQUENCE_REUSED);
    cluster_sim_destroy(world.cluster);
}

/* PRD-11. The other nodes may have elected a leader, and aborted the transaction. */
TEST(txn_partition, acknowledges_no_duplicate_without_a_quorum)
{
    begin();
    CHECK_INT(wait_for(start_write(0)), STATUS_OK);
    for (int32_t other = 1; other < NODES; other++) {
        cluster_sim_cut(world.cluster, world.leader, (world.leader + other) % NODES, true);
    }

    CHECK_INT(wait_for(start_write(0)), STATUS_TIMEOUT);
    cluster_sim_destroy(world.cluster);
}

TEST(txn_partition, keeps_other_transactional_ids_out_of_an_open_transaction)
{
    begin();
    CHECK_INT(wait_for(start_write(0)), STATUS_OK);
    world.id[0]++;
    CHECK_INT(wait_for(start_write(1)), STATUS_TXN_WRONG_PRODUCER);
    world.id[0]--;
    CHECK_INT(wait_for(start_write(1)), STATUS_OK);
    cluster_sim_destroy(world.cluster);
}

TEST(txn_partition, commits_on_full_disks)
{
    begin();
    CHECK_INT(wait_for(start_write(0)), STATUS_OK);
    for (int32_t node = 0; node < NODES; node++) {
        uint64_t reserve = (uint64_t)world.sessions[node].broker->node->disk->reserve_bytes;
        cluster_sim_fill_disk(world.cluster, node, reserve * 3 / 4 / BLOCK_BYTES);
    }
    run_ms(2000);
    CHECK_INT(status_error(wait_for(start_write(1))), PYR_ERR_DISK_FULL);
    CHECK_INT(stable_offset(), 0);
    ask_coordinator(OP_TXN_END);
    run_ms(200);
    CHECK_INT(stable_offset(), 2);
    cluster_sim_destroy(world.cluster);
}

TEST(txn_partition, refuses_a_write_that_its_marker_overtook)
{
    begin();
    CHECK_INT(write_marker(1), STATUS_INVALID_REQUEST);
    world.sessions[world.leader].is_internal = true;
    cluster_sim_pause(world.cluster, world.coordinator, true);
    const struct op *write = start_write(0);
    CHECK_INT(write_marker(1), STATUS_OK);
    cluster_sim_pause(world.cluster, world.coordinator, false);
    CHECK_INT(wait_for(write), STATUS_TXN_INVALID_STATE);
    CHECK_INT(write_marker(1), STATUS_OK);
    CHECK_INT(stable_offset(), 1);

    cluster_sim_pause(world.cluster, world.coordinator, true);
    write = start_write(0);
    cluster_sim_crash(world.cluster, world.leader);
    CHECK_INT(wait_for(write), STATUS_NOT_LEADER);
    cluster_sim_destroy(world.cluster);
}

TEST(txn_partition, aborts_only_a_transaction_that_no_coordinator_knows)
{
    struct replica_response response;
    begin();
    const struct txn_write orphan = {.producer_id = world.producer + 1, .number = 1};
    cluster_sim_wake(world.cluster, world.leader);
    CHECK_INT(txn_append(leading(), &orphan, build(0), -1, &response, nullptr), STATUS_OK);
    CHECK_INT(wait_for(start_write(0)), STATUS_OK);
    CHECK_INT(stable_offset(), 0);
    run_ms(70000);
    CHECK_INT(stable_offset(), 1);
    run_ms(117000);
    const struct open_transactions open = replica_open_transactions(leading()->replica);
    CHECK_INT(open.count, 1);
    CHECK_INT(open.producer_id, world.producer);
    CHECK(open.age_ms > 186000 && open.age_ms < 189000);
    CHECK_INT(write_marker(0), STATUS_OK);
    CHECK_INT(stable_offset(), 4);
    cluster_sim_destroy(world.cluster);
}
