/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how producers share the memory budget (partition/replica/producer_memory.c). Two hosts, and
 * so two accounts, write to one partition. A charge without memory behind it fills the budget.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/transactions.h"
#include "sim/cluster/client.h"

#define ANN "10.0.0.1"
#define BOB "10.0.0.2"

enum { NODES = 3, MINUTE_MS = 60000, FIRST_OF_ANN = 100 };

static struct {
    struct cluster_sim *cluster;
    struct log_id log;
    int32_t leader;
    int64_t offset; /* Of the last batch that produce() has sent. */
} world;

static void begin(uint8_t version)
{
    world.cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = NODES,
                                      .seed = 1,
                                      .link_ns = NS_PER_MS / 10,
                                      .memory_bytes = {256 * MIB, 256 * MIB, 256 * MIB}});
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_set_version(world.cluster, number, version);
    }
    cluster_sim_start_nodes(world.cluster, NODES);
    CHECK_INT(ask_create(world.cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    CHECK(ask_partition(world.cluster, 0, ASK_TOPIC, &world.log, &world.leader));
}

static struct hosted_partition *hosted_on(int32_t number)
{
    cluster_sim_wake(world.cluster, number);
    return hosted_find(cluster_sim_broker(world.cluster, number, 0), &world.log);
}

static void on_done(struct op *op)
{
    *(bool *)op->ctx = true;
}

static enum status produce(const char *host, int64_t id, int32_t sequence)
{
    const struct batch_identity identity = {.producer_id = id, .base_sequence = sequence};
    uint8_t memory[2 * BATCH_HEADER_BYTES];
    char address[32];
    struct builder builder;
    struct session session;
    bool is_done = false;

    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    struct produce_op op = {.op = {.kind = OP_PRODUCE,
                                   .log = world.log,
                                   .timeout_ms = 5000,
                                   .done = on_done,
                                   .ctx = &is_done},
                            .batch = {memory, builder_seal(&builder, &identity).count},
                            .acks = ACKS_ALL,
                            .token = -1,
                            .expected_end = {-1}};
    (void)snprintf(address, sizeof address, "%s:1", host);
    session_init(&session, hosted_on(world.leader)->broker, address);
    service_submit(&session, &op.op);
    cluster_sim_wake(world.cluster, world.leader);
    while (!is_done) {
        cluster_sim_run(world.cluster, NS_PER_MS);
    }
    enum status status = op.op.status;
    world.offset = op.offset.value;
    service_release(&op.op);
    session_deinit(&session);
    return status;
}

static uint64_t account_of(const char *host)
{
    return account_of_host(bytes_of_text(host));
}

/* Return what node @number charges to @account for producers. */
static uint64_t charged_bytes(int32_t number, uint64_t account)
{
    struct budget_account accounts[8];
    uint32_t count = budget_read_accounts(hosted_on(number)->broker->io, accounts, 8);

    for (uint32_t index = 0; index < count; index++) {
        if (accounts[index].id == account) {
            return accounts[index].uses[MEMORY_PRODUCERS];
        }
    }
    return 0;
}

/* Return what the leader charges to @host, after checking that the followers agree. */
static uint64_t agreed_bytes(const char *host)
{
    uint64_t bytes = charged_bytes(world.leader, account_of(host));

    for (int32_t number = 0; number < NODES; number++) {
        CHECK_INT(charged_bytes(number, account_of(host)), bytes);
    }
    return bytes;
}

/* Let @count steps of 20 minutes pass on all nodes, and wait for the idle shards to
 * notice. */
static void skip_time(int count)
{
    for (int step = 0; step < count; step++) {
        for (int32_t number = 0; number < NODES; number++) {
            cluster_sim_suspend(world.cluster, number, 20 * NS_PER_MS * MINUTE_MS);
        }
    }
    cluster_sim_run(world.cluster, RETENTION_CHECK_MAX_NS + NS_PER_S);
}

/* Charge ANN until it has space for a few producers, and use that up. Return the charge. */
static int64_t fill_share_of_ann(int64_t *ret_refused_id)
{
    struct io *io = hosted_on(world.leader)->broker->io;
    int64_t bytes = (int64_t)budget_available(io, account_of(ANN), MEMORY_PRODUCERS) - 2048;
    enum status status = STATUS_OK;
    int64_t id = FIRST_OF_ANN;

    budget_charge(io, account_of(ANN), MEMORY_OFFSETS, bytes);
    while ((status = produce(ANN, id, 0)) == STATUS_OK) {
        CHECK(++id < FIRST_OF_ANN + 100);
    }
    CHECK_INT(status, STATUS_TOO_MANY_PRODUCERS);
    CHECK(id > FIRST_OF_ANN + 1);
    *ret_refused_id = id;
    return bytes;
}

static void release_charge(int64_t bytes)
{
    budget_charge(hosted_on(world.leader)->broker->io, account_of(ANN), MEMORY_OFFSETS, -bytes);
}

/* PRD-10 */
TEST(producer_memory, is_refused_and_expires_early_only_for_the_largest_account)
{
    int64_t refused_id = 0;
    begin(WIRE_VERSION);
    int64_t bytes = fill_share_of_ann(&refused_id);

    CHECK_INT(produce(BOB, 1, 0), STATUS_OK);
    for (int32_t sequence = 1; sequence < 20; sequence++) {
        CHECK_INT(produce(ANN, FIRST_OF_ANN + 1, sequence), STATUS_OK);
    }
    cluster_sim_run(world.cluster, 15 * NS_PER_S);
    CHECK_INT(produce(ANN, refused_id, 0), STATUS_TOO_MANY_PRODUCERS);
    CHECK_INT(produce(ANN, FIRST_OF_ANN, 0), STATUS_OK);
    CHECK_INT(world.offset, 0);
    CHECK(agreed_bytes(ANN) > agreed_bytes(BOB));

    skip_time(1);
    CHECK_INT(agreed_bytes(ANN), 0);
    CHECK(agreed_bytes(BOB) > 0);
    CHECK_INT(produce(ANN, refused_id, 0), STATUS_OK);
    release_charge(bytes);
    cluster_sim_destroy(world.cluster);
}

TEST(producer_memory, does_not_let_a_batch_overtake_a_refused_one)
{
    int64_t refused_id = 0;
    begin(WIRE_VERSION);
    release_charge(fill_share_of_ann(&refused_id));

    CHECK_INT(produce(ANN, refused_id, 1), STATUS_TOO_MANY_PRODUCERS);
    CHECK_INT(produce(ANN, refused_id, 0), STATUS_OK);
    CHECK_INT(produce(ANN, refused_id, 1), STATUS_OK);
    cluster_sim_destroy(world.cluster);
}

/* End a transaction of @host's producer @id, which has written nothing. */
static enum replica_append_result append_marker(const char *host, int64_t id)
{
    const struct marker marker = {.producer_id = id, .number = 1};
    struct hosted_partition *hosted = hosted_on(world.leader);
    struct replica_response response;

    CHECK_INT(replica_append_marker(hosted->replica, &marker, account_of(host), &response, nullptr),
              PYR_OK);
    hosted_wake(hosted);
    cluster_sim_run(world.cluster, 10 * NS_PER_MS);
    return response.result;
}

TEST(producer_memory, the_markers_of_a_full_account_delay_no_other)
{
    int64_t id = 0;
    begin(WIRE_VERSION);
    struct io *io = hosted_on(world.leader)->broker->io;
    int64_t bytes = fill_share_of_ann(&id);
    int64_t taken = (int64_t)budget_margin_bytes(io) - 2048;

    budget_charge(io, ACCOUNT_PRODUCERS, MEMORY_PRODUCERS, taken);
    int64_t first_id = id;
    while (append_marker(ANN, id) == REPLICA_APPENDED) {
        CHECK(++id < first_id + 100);
    }
    CHECK(id > first_id);
    CHECK_INT(append_marker(BOB, 1), REPLICA_APPENDED);
    CHECK(agreed_bytes(BOB) > 0);

    skip_time(1);
    CHECK_INT(append_marker(ANN, id), REPLICA_APPENDED);
    budget_charge(io, ACCOUNT_PRODUCERS, MEMORY_PRODUCERS, -taken);
    release_charge(bytes);
    cluster_sim_destroy(world.cluster);
}

TEST(producer_memory, is_freed_after_a_day_in_an_idle_partition)
{
    begin(WIRE_VERSION);
    CHECK_INT(produce(ANN, 1, 0), STATUS_OK);
    skip_time(71);
    CHECK(agreed_bytes(ANN) > 0);
    skip_time(2);
    CHECK_INT(agreed_bytes(ANN), 0);
    cluster_sim_destroy(world.cluster);
}

/* Restart a follower from a snapshot, after ANN has written. */
static void restart_follower(void)
{
    int32_t number = (world.leader + 1) % NODES;

    CHECK_INT(produce(ANN, 1, 0), STATUS_OK);
    cluster_sim_run(world.cluster, NS_PER_S);
    struct replica *replica = hosted_on(number)->replica;
    while (!replica_snapshot_covers(replica, replica->state.conditions.committed)) {
        cluster_sim_wake(world.cluster, number);
        cluster_sim_run(world.cluster, NS_PER_S);
    }
    cluster_sim_crash(world.cluster, number);
    cluster_sim_start(world.cluster, number);
    cluster_sim_run(world.cluster, 3 * NS_PER_S);
    CHECK_INT(replica_counts(hosted_on(number)->replica)->snapshots_loaded, 1);
}

TEST(producer_memory, keeps_its_account_over_a_restart)
{
    begin(WIRE_VERSION);
    restart_follower();
    CHECK_INT(produce(ANN, 2, 0), STATUS_OK);
    cluster_sim_run(world.cluster, NS_PER_S);
    CHECK(agreed_bytes(ANN) > 0);
    cluster_sim_destroy(world.cluster);
}

TEST(producer_memory, never_refuses_the_first_producers_of_a_partition)
{
    begin(WIRE_VERSION);
    cluster_sim_fill_state(world.cluster, world.leader, -8 * MIB);

    for (int32_t sequence = 0; sequence < 2 * PRODUCER_BATCHES_REMEMBERED; sequence++) {
        CHECK_INT(produce(ANN, FIRST_OF_ANN, sequence), STATUS_OK);
    }
    for (int64_t id = FIRST_OF_ANN + 1; id < FIRST_OF_ANN + 16; id++) {
        CHECK_INT(produce(ANN, id, 0), STATUS_OK);
    }
    CHECK(produce(ANN, FIRST_OF_ANN + 16, 0) != STATUS_OK);
    cluster_sim_destroy(world.cluster);
}
