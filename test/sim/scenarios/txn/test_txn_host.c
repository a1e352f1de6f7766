/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests txn/host/coordinator.c, txn/host/completion.c and coordinator/host.c
 * through operations, on one node.
 * Also covers txn/host/feature.c.
 */
#include <stdio.h>
#include <stdlib.h>

#include "io/testing.h"
#include "lib/case.h"
#include "record/partitioner.h"
#include "sim/cluster/client.h"
#include "txn/host/coordinator.h"

/* More ids than fit into a page, and than may have their markers in flight. */
enum { IDS = WIRE_TXN_ROWS_MAX + 10, TIMEOUT_MS = 20000 };

struct world {
    struct cluster_sim *cluster;
    struct session session;
    struct txn_host *txns; /* The coordinator of all ids. */
    struct wire_txn_partition partition;
    struct trace commit; /* The last commit in the slow log. */
    char ids[IDS][16];
    struct message_op ops[IDS];
};

static void on_done(struct op *op)
{
    op->done = nullptr;
}

static void submit(struct world *world, struct message_op *op, enum op_kind kind)
{
    op->op = (struct op){.kind = kind, .done = on_done, .log = world->txns->host.hosted->id};
    cluster_sim_wake(world->cluster, 0);
    service_submit(&world->session, &op->op);
}

static enum status wait_for(struct world *world, const struct message_op *op)
{
    for (int turn = 0; turn < 400000 && op->op.done; turn++) {
        cluster_sim_run(world->cluster, NS_PER_MS / 40); /* Less than a disk operation takes. */
    }
    CHECK(!op->op.done);
    return op->op.status;
}

/* Run @kind for the first @count ids at once, until it succeeds. Return the number of retries. */
static int run_all(struct world *world, enum op_kind kind, int count)
{
    int retries = 0;

    for (int index = 0; index < count; index++) {
        submit(world, &world->ops[index], kind);
    }
    for (struct message_op *op = world->ops; op < world->ops + count; op++) {
        while (wait_for(world, op) != STATUS_OK) {
            enum pyr_err err = status_error(op->op.status);
            CHECK(err == PYR_ERR_BUSY || err == PYR_ERR_NOT_LEADER || err == PYR_ERR_NO_MEMORY);
            CHECK(++retries < IDS);
            service_release(&op->op);
            submit(world, op, kind);
        }
        op->args.txn.producer = op->result.txn_response.producer;
        op->args.txn.epoch = op->result.txn_response.epoch;
        service_release(&op->op);
    }
    return retries;
}

/* Start a node on which @count ids have an ongoing transaction. */
static struct world *world_create(int count)
{
    const struct cluster_sim_options options = {.nodes = 1, .seed = 1, .shards = {1}};
    struct world *world = calloc(1, sizeof *world);
    struct log_id log;
    int32_t leader = 0;

    world->cluster = cluster_sim_create(&options);
    cluster_sim_start_nodes(world->cluster, 1);
    cluster_sim_run(world->cluster, 3 * NS_PER_S);
    CHECK_INT(ask_create(world->cluster, 1, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(world->cluster, 1, TXN_TOPIC, 2), PYR_OK);
    cluster_sim_run(world->cluster, 3 * NS_PER_S);
    CHECK(ask_partition(world->cluster, 0, ASK_TOPIC, &world->partition.log, &leader));
    session_init(&world->session, cluster_sim_broker(world->cluster, 0, 0), "test");
    for (int index = 0, number = 0; index < count; number++) {
        (void)snprintf(world->ids[index], sizeof world->ids[index], "id%d", number);
        const struct bytes id = ask_text(world->ids[index]);
        world->ops[index].args.txn = (struct wire_txn){.id = id,
                                                       .producer = -1,
                                                       .epoch = -1,
                                                       .txn_timeout_ms = TIMEOUT_MS,
                                                       .is_commit = true,
                                                       .is_v2 = true,
                                                       .partitions = &world->partition,
                                                       .partition_count = 1};
        index += partitioner_partition(id, TXN_PARTITIONS) == 0;
    }
    log = txn_coordinator_of(service_metadata(world->session.broker), ask_text(world->ids[0]))->log;
    world->txns = txn_host_of(hosted_find(world->session.broker, &log));
    (void)run_all(world, OP_TXN_INIT, count);
    (void)run_all(world, OP_TXN_ADD, count);
    return world;
}

static void world_destroy(struct world *world)
{
    cluster_sim_destroy(world->cluster);
    free(world);
}

static uint32_t count_listed(struct world *world, bool only_open)
{
    char after[WIRE_TXN_ID_BYTES_MAX + 1];
    struct message_op op = {.args.txn_list.only_open = only_open};
    uint32_t count = 0;

    do {
        submit(world, &op, OP_TXN_LIST);
        CHECK_INT(wait_for(world, &op), STATUS_OK);
        count += op.result.txn_rows.row_count;
        string_copy(op.result.txn_rows.resume, after, sizeof after);
        op.args.txn_list.after =
            (struct bytes){(const uint8_t *)after, op.result.txn_rows.resume.count};
        service_release(&op.op);
    } while (op.args.txn_list.after.count > 0);
    return count;
}

TEST(txn_host, lists_ends_and_expires_many_ids)
{
    struct world *world = world_create(IDS);

    CHECK_INT(count_listed(world, true), IDS);
    (void)run_all(world, OP_TXN_END, IDS / 2);
    cluster_sim_run(world->cluster, NS_PER_S);
    CHECK_INT(count_listed(world, true), IDS / 2);
    cluster_sim_run(world->cluster, TIMEOUT_MS * NS_PER_MS);
    CHECK_INT(count_listed(world, true), 0);

    cluster_sim_suspend(world->cluster, 0, (TXN_IDLE_MS - 60000) * NS_PER_MS);
    CHECK_INT(count_listed(world, false), IDS);
    cluster_sim_run(world->cluster, 61 * NS_PER_S);
    CHECK_INT(count_listed(world, false), 0);
    world_destroy(world);
}

static void on_trace(void *ctx, const struct trace *trace)
{
    struct world *world = ctx;

    if (trace->operation && strcmp(trace->operation, "txn_commit") == 0) {
        world->commit = *trace;
    }
}

TEST(txn_host, holds_the_next_request_and_reports_the_stages)
{
    struct world *world = world_create(1);

    world->session.broker->tracing.options =
        (struct broker_tracing){.slow_ns = 1, .record = on_trace, .ctx = world};
    CHECK_INT(run_all(world, OP_TXN_END, 1), 0);
    CHECK(!world->commit.operation);
    CHECK_INT(run_all(world, OP_TXN_ADD, 1), 0);
    CHECK_TEXT(world->commit.label, world->ids[0]);
    CHECK(world->commit.timer.stage_ns[TRACE_MARKERS] > 0);
    world_destroy(world);
}

TEST(txn_host, completes_without_a_deleted_topic)
{
    struct world *world = world_create(1);

    CHECK_INT(ask_delete_or_restore(world->cluster, 1, WIRE_TOPIC_DELETE, ASK_TOPIC, 3), PYR_OK);
    CHECK_INT(run_all(world, OP_TXN_END, 1), 0);
    cluster_sim_run(world->cluster, TXN_LEASE_NS);
    CHECK_INT(count_listed(world, true), 1);
    cluster_sim_run(world->cluster, NS_PER_S);
    CHECK_INT(count_listed(world, true), 0);
    world_destroy(world);
}

TEST(txn_host, commits_despite_a_failed_allocation)
{
    struct world *world = world_create(1);

    for (uint64_t nth = 1; nth <= 40; nth++) {
        io_testing_fail_allocation(world->session.broker->io, nth);
        (void)run_all(world, OP_TXN_END, 1);
        (void)run_all(world, OP_TXN_ADD, 1);
        CHECK_INT(world->ops[0].args.txn.epoch, nth);
        CHECK_INT(world->ops[0].result.txn_response.number, nth + 1);
    }
    io_testing_fail_allocation(world->session.broker->io, 0);
    world_destroy(world);
}

TEST(txn_host, keeps_a_deadline_across_a_restart)
{
    struct world *world = world_create(1);
    const struct log_id log = world->txns->host.hosted->id;

    cluster_sim_run(world->cluster, (TIMEOUT_MS - 5000) * NS_PER_MS);
    cluster_sim_crash(world->cluster, 0);
    cluster_sim_start(world->cluster, 0);
    cluster_sim_run(world->cluster, 4 * NS_PER_S);
    session_init(&world->session, cluster_sim_broker(world->cluster, 0, 0), "test");
    world->txns = txn_host_of(hosted_find(world->session.broker, &log));
    CHECK_INT(count_listed(world, true), 1);
    cluster_sim_run(world->cluster, 5 * NS_PER_S);
    CHECK_INT(count_listed(world, true), 0);
    world_destroy(world);
}
