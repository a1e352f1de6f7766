/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how groups, offsets, transactional ids and share groups use the memory budget, and how they
 * expire. All names hash to partition 0 of their internal topic.
 *
 * Covers group/host/config_expiry.c and group/host/config_list.c,
 * and the charges in group/offsets.c, group/members.c,
 * group/membership.c, txn/table.c, share/host/leader.c and share/host/sessions.c.
 */
#include <stdio.h>

#include "group/host/coordinator.h"
#include "io/usage.h"
#include "lib/case.h"
#include "node/service/admin_ops.h"
#include "node/service/client_memory.h"
#include "share/host/leader.h"
#include "sim/cluster/client.h"
#include "txn/host/coordinator.h"

/* -- Fixture -- */

enum { NODES_MAX = 3, FREE_BYTES = 96 << 10, DAY_MS = 86400000, OTHER_SERIAL = 100000 };

#define HOG    "10.0.0.1"
#define VICTIM "10.0.0.2"

static struct {
    struct cluster_sim *cluster;
    int32_t nodes;
    int64_t ballast[NODES_MAX]; /* What the test has charged so that little memory is free. */
    struct log_id orders;
    char message[PYR_ERROR_MESSAGE_MAX]; /* That of the last operation. */
    struct wire_txn_response txn;        /* The last result from a transaction coordinator. */
    int32_t generation;                  /* The last one that a join has returned. */
} world;

static const uint8_t filler[OFFSETS_METADATA_BYTES_MAX];

static struct io *io_of(int32_t node)
{
    return cluster_sim_broker(world.cluster, node, 0)->io;
}

static void pass_ms(uint64_t ms)
{
    cluster_sim_run(world.cluster, ms * NS_PER_MS);
}

static void world_open(int32_t nodes)
{
    const struct cluster_sim_options options = {.nodes = nodes,
                                                .seed = 1,
                                                .memory_bytes = {256 * MIB, 256 * MIB, 256 * MIB}};
    int32_t leader = 0;

    memset(&world, 0, sizeof world);
    world.nodes = nodes;
    world.cluster = cluster_sim_create(&options);
    cluster_sim_start_nodes(world.cluster, nodes);
    pass_ms(3000);
    CHECK_INT(ask_create(world.cluster, nodes, ASK_TOPIC, 1), PYR_OK);
    CHECK_INT(ask_create(world.cluster, nodes, OFFSETS_TOPIC, 2), PYR_OK);
    CHECK_INT(ask_create(world.cluster, nodes, TXN_TOPIC, 3), PYR_OK);
    pass_ms(3000);
    CHECK(ask_partition(world.cluster, 0, ASK_TOPIC, &world.orders, &leader));
}

/* Leave only @free_bytes for state on each node. */
static void limit_state(int64_t free_bytes)
{
    for (int32_t node = 0; node < world.nodes; node++) {
        int64_t bytes = (int64_t)budget_read(io_of(node)).state_bytes_free - free_bytes;
        budget_charge(io_of(node), ACCOUNT_NODE, MEMORY_TABLES, bytes);
        world.ballast[node] += bytes;
    }
}

static void drop_ballast(int32_t node)
{
    budget_charge(io_of(node), ACCOUNT_NODE, MEMORY_TABLES, -world.ballast[node]);
    world.ballast[node] = 0;
}

static void world_close(void)
{
    for (int32_t node = 0; node < world.nodes; node++) {
        drop_ballast(node);
    }
    cluster_sim_destroy(world.cluster);
}

/* Return what @client is charged on @node. */
static uint64_t held_bytes(int32_t node, const char *client)
{
    struct budget_account accounts[4];
    uint32_t count = budget_read_accounts(io_of(node), accounts, COUNT_OF(accounts));

    for (uint32_t index = 0; index < count; index++) {
        if (accounts[index].id == account_of_host(ask_text(client))) {
            return accounts[index].bytes;
        }
    }
    return 0;
}

static void on_done(struct op *op)
{
    op->done = nullptr;
}

/* Run @op for @client on the leader of partition 0 of @topic. */
static enum status run(const char *client, const char *topic, struct op *op)
{
    struct session session;
    int32_t leader = 0;
    int32_t asked = cluster_sim_is_up(world.cluster, 0) ? 0 : 1;

    CHECK(ask_partition(world.cluster, asked, topic, &op->log, &leader));
    session_init(&session, cluster_sim_broker(world.cluster, leader, 0), client);
    op->done = on_done;
    op->timeout_ms = 1000;
    cluster_sim_wake(world.cluster, leader);
    service_submit(&session, op);
    cluster_sim_wake(world.cluster, leader);
    for (int turn = 0; turn < 3000 && op->done; turn++) {
        pass_ms(2);
    }
    CHECK(!op->done);
    (void)snprintf(world.message, sizeof world.message, "%s", op->message ? op->message : "");
    service_release(op);
    session_deinit(&session);
    return op->status;
}

/* Return the name with @serial. It is valid until the next call. */
static struct bytes name_of(int serial)
{
    static char name[32];

    for (int salt = 0;; salt++) {
        (void)snprintf(name, sizeof name, "name-%d-%d", serial, salt);
        if (offsets_partition(ask_text(name), OFFSETS_PARTITIONS) == 0) {
            return ask_text(name);
        }
    }
}

static const struct hosted_partition *coordinator_on(int32_t node, const char *topic)
{
    struct log_id log;
    int32_t leader = 0;

    CHECK(ask_partition(world.cluster, node, topic, &log, &leader));
    return hosted_find(cluster_sim_broker(world.cluster, node, 0), &log);
}

/* -- Requests -- */

static enum status write_offset(const char *client, enum op_kind kind, int serial, size_t bytes)
{
    struct wire_group_offset row = {.metadata = {filler, bytes}};
    struct group_op op = {.op.kind = kind,
                          .group = name_of(serial),
                          .generation = -1,
                          .args.offsets = {.offsets = &row, .offset_count = 1}};

    row.topic = cluster_log_topic(&world.orders, &row.partition);
    return run(client, OFFSETS_TOPIC, &op.op);
}

static enum status commit(const char *client, int serial)
{
    return write_offset(client, OP_OFFSETS_COMMIT, serial, 200);
}

static enum status reset_share_group(const char *client, int serial)
{
    return write_offset(client, OP_SHARE_RESET, serial, 0);
}

static enum status ask_group(const char *client, enum op_kind kind, int serial)
{
    const struct wire_group_assignment assignment = {ask_text("member"), {filler, 40}};
    struct group_op op = {.op.kind = kind,
                          .group = name_of(serial),
                          .member = ask_text("member"),
                          .generation = world.generation,
                          .args.group_sync = {.shares = &assignment, .share_count = 1}};

    return run(client, OFFSETS_TOPIC, &op.op);
}

static enum status join_as(const char *client, int serial, bool is_new, size_t bytes)
{
    const struct wire_group_protocol protocol = {ask_text("range"), {filler, bytes}};
    struct group_op op = {.op.kind = OP_GROUP_JOIN,
                          .group = name_of(serial),
                          .member = ask_text("member"),
                          .args.group_join = {.is_new = is_new,
                                              .session_ms = GROUP_SESSION_MS_MAX,
                                              .rebalance_ms = GROUP_SESSION_MS_MAX,
                                              .type = ask_text("test"),
                                              .protocols = &protocol,
                                              .protocol_count = 1}};
    enum status status = run(client, OFFSETS_TOPIC, &op.op);

    world.generation = status == STATUS_OK ? op.view.generation : world.generation;
    return status;
}

static enum status join(const char *client, int serial)
{
    return join_as(client, serial, true, 1000);
}

static enum status beat(const char *client, int serial, const char *member, int32_t epoch)
{
    struct member_heartbeat_op op = {
        .base = {.op.kind = OP_MEMBER_HEARTBEAT,
                 .group = name_of(serial),
                 .member = ask_text(member)},
        .kind = GROUP_KIND_CONSUMER,
        .request.given = {.epoch = epoch, .rack = {filler, 200}, .names = ask_text("")}};

    return run(client, OFFSETS_TOPIC, &op.base.op);
}

static enum status join_consumer_group(const char *client, int serial)
{
    return beat(client, serial, "member", MEMBER_EPOCH_JOIN);
}

static enum status ask_txn(const char *client, enum op_kind kind, int serial)
{
    const struct wire_txn_partition partition = {world.orders};
    struct message_op op = {.op.kind = kind,
                            .args.txn = {.id = name_of(serial),
                                         .producer = kind == OP_TXN_INIT ? -1 : world.txn.producer,
                                         .epoch = kind == OP_TXN_INIT ? -1 : world.txn.epoch,
                                         .txn_timeout_ms = TXN_IDLE_MS_MIN,
                                         .is_commit = true,
                                         .partitions = &partition,
                                         .partition_count = 1}};
    enum status status = run(client, TXN_TOPIC, &op.op);

    world.txn = status == STATUS_OK ? op.result.txn_response : world.txn;
    return status;
}

static enum status init_txn(const char *client, int serial)
{
    return ask_txn(client, OP_TXN_INIT, serial);
}

static enum status configure(const char *client, int serial)
{
    const struct wire_config_change change = {.name = ask_text("share.delivery.count.limit"),
                                              .value = ask_text("3"),
                                              .action = TOPIC_CONFIG_ACTION_SET};
    struct topic_op op = {
        .op.kind = OP_GROUP_CONFIG_ALTER,
        .args = {.group = name_of(serial), .configs = &change, .config_count = 1}};

    return run(client, OFFSETS_TOPIC, &op.op);
}

static enum status open_share_session(const char *client, int serial, uint32_t slot_count)
{
    static struct share_slot slots[SHARE_SESSION_PARTITIONS_MAX];
    struct share_session_op op = {.op.kind = OP_SHARE_SESSION,
                                  .group = ask_text("queue"),
                                  .key = (uint64_t)serial,
                                  .account = account_of_host(ask_text(client)),
                                  .added = {slots, slot_count}};

    for (uint32_t index = 0; index < slot_count; index++) {
        slots[index].number = (int32_t)index;
    }
    return run(client, ASK_TOPIC, &op.op);
}

/* Make the partition's leader load the share group, as its first fetch does. */
static enum status load_share_partition(const char *client, int serial)
{
    struct message_op op = {.op.kind = OP_SHARE_END, .args.share_end.group = name_of(serial)};

    return run(client, ASK_TOPIC, &op.op);
}

/* -- Charges -- */

typedef enum status create_fn(const char *client, int serial);

/* Let HOG call @create until it gets @refusal. Return how often it has succeeded. */
static int fill(create_fn *create, enum status refusal)
{
    enum status status;
    int count = 0;

    limit_state(FREE_BYTES);
    while ((status = create(HOG, count)) == STATUS_OK) {
        CHECK(++count < 1000);
    }
    CHECK_INT(status, refusal);
    CHECK(strstr(world.message, "limits.memory"));
    pass_ms(100);
    return count;
}

/* Return what the coordinators' tables and groups have allocated on @node. */
static uint64_t allocated_bytes(int32_t node)
{
    uint64_t bytes = 0;

    for (size_t subsystem = 0; subsystem < MEMORY_PART_COUNT; subsystem++) {
        const char *name = memory_part_name(subsystem);
        if (strcmp(name, "table") == 0 || strcmp(name, "group") == 0) {
            bytes += usage_measure_memory(io_of(node), subsystem);
        }
    }
    return bytes;
}

TEST(coordinator_memory, one_client_gets_most_of_each_kind_of_state_but_not_all)
{
    static const struct {
        create_fn *create;
        enum status refusal;
        bool is_measured; /* allocated_bytes() has all of it. */
    } kinds[] = {{commit, STATUS_GROUP_NO_SPACE, true},
                 {join, STATUS_GROUP_NO_SPACE, true},
                 {join_consumer_group, STATUS_GROUP_NO_SPACE, true},
                 {reset_share_group, STATUS_GROUP_NO_SPACE, true},
                 {init_txn, STATUS_TXN_FULL, true},
                 {configure, STATUS_TOO_LARGE, false},
                 {load_share_partition, STATUS_NO_MEMORY, false}};

    for (size_t index = 0; index < COUNT_OF(kinds); index++) {
        world_open(1);
        CHECK_INT(kinds[index].create(VICTIM, OTHER_SERIAL), STATUS_OK);
        uint64_t before = allocated_bytes(0);
        (void)fill(kinds[index].create, kinds[index].refusal);
        uint64_t held = held_bytes(0, HOG);
        uint64_t allocated = allocated_bytes(0) - before;
        CHECK(held > FREE_BYTES * 3 / 4 && held < FREE_BYTES * 15 / 16);
        CHECK(!kinds[index].is_measured || (allocated < held && allocated > held / 4));
        CHECK_INT(kinds[index].create(VICTIM, OTHER_SERIAL + 1), STATUS_OK);
        world_close();
    }
}

TEST(coordinator_memory, writes_in_flight_count)
{
    static struct message_op ops[300];
    static char ids[COUNT_OF(ops)][32];
    struct session session;
    world_open(1);
    limit_state(FREE_BYTES);
    session_init(&session, cluster_sim_broker(world.cluster, 0, 0), HOG);

    cluster_sim_slow_disk(world.cluster, 0, 300 * NS_PER_MS);
    cluster_sim_wake(world.cluster, 0);
    for (size_t index = 0; index < COUNT_OF(ops); index++) {
        string_copy(name_of((int)index), ids[index], sizeof ids[index]);
        ops[index] = (struct message_op){
            .op = {.kind = OP_TXN_INIT, .done = on_done, .log = coordinator_on(0, TXN_TOPIC)->id},
            .args.txn = {.id = ask_text(ids[index]), .producer = -1, .txn_timeout_ms = 1000}};
        service_submit(&session, &ops[index].op);
    }
    pass_ms(8000);
    CHECK(held_bytes(0, HOG) > FREE_BYTES / 2 && held_bytes(0, HOG) < FREE_BYTES);
    for (size_t index = 0; index < COUNT_OF(ops); index++) {
        service_release(&ops[index].op);
    }
    session_deinit(&session);
    world_close();
}

TEST(coordinator_memory, share_sessions_are_work_of_their_client)
{
    int count = 0;
    world_open(1);
    int64_t taken =
        (int64_t)budget_available(io_of(0), ACCOUNT_NODE, MEMORY_SESSIONS) * 8 / 7 - MIB;

    budget_count_external(io_of(0), MEMORY_EXTERNAL_LIBRARIES, taken);
    while (open_share_session(HOG, count, 2000) == STATUS_OK) {
        CHECK(++count < 1000);
    }
    CHECK(strstr(world.message, "limits.memory"));
    CHECK(count > 0 && held_bytes(0, HOG) > (size_t)count * 2000 * sizeof(struct share_slot));
    CHECK_INT(open_share_session(VICTIM, OTHER_SERIAL, 10), STATUS_OK);
    budget_count_external(io_of(0), MEMORY_EXTERNAL_LIBRARIES, -taken);
    world_close();
}

/* GRP-7 */
TEST(coordinator_memory, a_full_node_serves_and_deletes_what_exists)
{
    world_open(1);
    CHECK_INT(commit(HOG, 1), STATUS_OK);
    CHECK_INT(join(HOG, 2), STATUS_OK);
    CHECK_INT(ask_group(HOG, OP_GROUP_SYNC, 2), STATUS_OK);
    CHECK_INT(join_consumer_group(HOG, 3), STATUS_OK);
    CHECK_INT(init_txn(HOG, 4), STATUS_OK);
    limit_state(-FREE_BYTES);

    CHECK_INT(commit(HOG, 5), STATUS_GROUP_NO_SPACE);
    CHECK(strstr(world.message, "'" HOG "'"));
    CHECK_INT(commit(HOG, 1), STATUS_OK);
    CHECK_INT(ask_group(HOG, OP_GROUP_HEARTBEAT, 2), STATUS_OK);
    CHECK_INT(join_as(HOG, 2, false, 1100), STATUS_OK);
    CHECK_INT(ask_group(HOG, OP_GROUP_SYNC, 2), STATUS_OK);
    CHECK_INT(join_consumer_group(HOG, 3), STATUS_OK);
    CHECK_INT(init_txn(HOG, 4), STATUS_OK);
    CHECK_INT(ask_txn(HOG, OP_TXN_ADD, 4), STATUS_OK);
    CHECK_INT(ask_txn(HOG, OP_TXN_DELETE, 4), STATUS_TXN_INVALID_STATE);
    CHECK_INT(ask_txn(HOG, OP_TXN_END, 4), STATUS_OK);

    CHECK_INT(ask_txn(HOG, OP_TXN_DELETE, 4), STATUS_OK);
    CHECK_INT(ask_txn(HOG, OP_TXN_DELETE, 4), STATUS_TXN_NOT_FOUND);
    CHECK_INT(ask_group(HOG, OP_GROUP_LEAVE, 2), STATUS_OK);
    CHECK_INT(beat(HOG, 3, "member", MEMBER_EPOCH_LEAVE), STATUS_OK);
    for (int serial = 1; serial <= 3; serial++) {
        CHECK_INT(ask_group(HOG, OP_GROUP_DELETE, serial), STATUS_OK);
    }
    pass_ms(100);
    /* Only the partition's state of the producer may remain. */
    const struct budget_totals totals = budget_read(io_of(0));
    CHECK_INT(totals.uses[MEMORY_GROUPS] + totals.uses[MEMORY_OFFSETS], 0);
    CHECK_INT(totals.uses[MEMORY_TRANSACTIONS], 0);
    world_close();
}

TEST(coordinator_memory, the_consumers_of_a_full_account_can_restart)
{
    world_open(1);
    CHECK_INT(commit(HOG, 1), STATUS_OK);
    CHECK_INT(commit(HOG, 2), STATUS_OK);
    limit_state(-FREE_BYTES);

    CHECK_INT(join(HOG, 1), STATUS_OK);
    CHECK_INT(ask_group(HOG, OP_GROUP_SYNC, 1), STATUS_OK);
    CHECK_INT(join_consumer_group(HOG, 2), STATUS_OK);

    CHECK_INT(join(HOG, 3), STATUS_GROUP_NO_SPACE);
    CHECK_INT(beat(HOG, 4, "member", MEMBER_EPOCH_JOIN), STATUS_GROUP_NO_SPACE);
    world_close();
}

/* Commit an offset of the group @serial in the transaction of the id @txn_serial. */
static enum status commit_in_txn(const char *client, int serial, int txn_serial)
{
    char id[32];
    struct wire_group_offset row = {.metadata = {filler, 200}};

    string_copy(name_of(txn_serial), id, sizeof id);
    struct group_op op = {.op.kind = OP_OFFSETS_COMMIT,
                          .group = name_of(serial),
                          .generation = -1,
                          .txn = {.id = ask_text(id),
                                  .producer_id = world.txn.producer,
                                  .producer_epoch = (int16_t)world.txn.epoch,
                                  .adds_partition = true},
                          .args.offsets = {.offsets = &row, .offset_count = 1}};
    row.topic = cluster_log_topic(&world.orders, &row.partition);
    return run(client, OFFSETS_TOPIC, &op.op);
}

enum { WIDE_PARTITIONS = 8 };

static void create_wide_topic(void)
{
    struct wire_message message = {.kind = WIRE_TOPIC_CREATE,
                                   .as.topic_create = {.request = {{4}},
                                                       .name = ask_text("wide"),
                                                       .partition_count = WIDE_PARTITIONS,
                                                       .timeout_ms = 5000}};

    CHECK_INT(ask_topic_change(world.cluster, world.nodes, &message), PYR_OK);
    pass_ms(3000);
}

/* Add all partitions of the wide topic to the transaction of the id @serial. */
static enum status add_many_partitions(const char *client, int serial)
{
    struct wire_txn_partition partitions[WIDE_PARTITIONS];
    const struct view_topic *topic = view_topic_by_name(
        service_metadata(cluster_sim_broker(world.cluster, 0, 0)), ask_text("wide"));

    for (int32_t number = 0; number < WIDE_PARTITIONS; number++) {
        partitions[number].log = view_partition(topic, number)->log;
    }
    struct message_op op = {.op.kind = OP_TXN_ADD,
                            .args.txn = {.id = name_of(serial),
                                         .producer = world.txn.producer,
                                         .epoch = world.txn.epoch,
                                         .partitions = partitions,
                                         .partition_count = WIDE_PARTITIONS}};
    return run(client, TXN_TOPIC, &op.op);
}

/* GRP-7 */
TEST(coordinator_memory, a_full_account_keeps_running_its_transactions)
{
    world_open(1);
    create_wide_topic();
    CHECK_INT(commit(HOG, 1), STATUS_OK);
    CHECK_INT(init_txn(HOG, 2), STATUS_OK);
    CHECK_INT(commit_in_txn(HOG, 1, 2), STATUS_OK);
    CHECK_INT(ask_txn(HOG, OP_TXN_END, 2), STATUS_OK);
    limit_state(-FREE_BYTES);

    for (int round = 0; round < 3; round++) {
        CHECK_INT(add_many_partitions(HOG, 2), STATUS_OK);
        CHECK_INT(commit_in_txn(HOG, 1, 2), STATUS_OK);
        CHECK_INT(commit_in_txn(HOG, 3, 2), STATUS_GROUP_NO_SPACE);
        CHECK(budget_read(io_of(0)).uses[MEMORY_OPEN_TRANSACTIONS] > 0);
        CHECK_INT(ask_txn(HOG, OP_TXN_END, 2), STATUS_OK);
    }
    pass_ms(100);
    CHECK_INT(budget_read(io_of(0)).uses[MEMORY_OPEN_TRANSACTIONS], 0);
    world_close();
}

/* GRP-7 */
TEST(coordinator_memory, a_client_pays_for_what_it_adds_to_the_group_of_another)
{
    world_open(1);
    CHECK_INT(commit(VICTIM, 1), STATUS_OK);
    CHECK_INT(join(VICTIM, 2), STATUS_OK);
    CHECK_INT(join_consumer_group(VICTIM, 3), STATUS_OK);
    uint64_t before = held_bytes(0, VICTIM);

    CHECK_INT(write_offset(HOG, OP_OFFSETS_COMMIT, 1, sizeof filler), STATUS_OK);
    CHECK_INT(join_as(HOG, 2, false, sizeof filler), STATUS_OK);
    CHECK_INT(beat(HOG, 3, "second", MEMBER_EPOCH_JOIN), STATUS_OK);
    pass_ms(100);
    CHECK(held_bytes(0, VICTIM) < before / 4 && held_bytes(0, HOG) > 3 * sizeof filler);

    /* A client that is out of memory does not get into a group whose owner has some. */
    CHECK_INT(join_consumer_group(VICTIM, 4), STATUS_OK);
    limit_state(3000);
    CHECK_INT(beat(HOG, 4, "second", MEMBER_EPOCH_JOIN), STATUS_GROUP_NO_SPACE);
    CHECK_INT(beat(VICTIM, 4, "second", MEMBER_EPOCH_JOIN), STATUS_OK);
    world_close();
}

TEST(coordinator_memory, followers_and_restarted_nodes_count_what_a_leader_needs)
{
    struct log_id log;
    int32_t leader = 0;
    world_open(3);
    for (int serial = 0; serial < 20; serial += 4) {
        CHECK_INT(commit(HOG, serial), STATUS_OK);
        CHECK_INT(join(HOG, serial + 1), STATUS_OK);
        CHECK_INT(join_consumer_group(HOG, serial + 2), STATUS_OK);
        CHECK_INT(init_txn(HOG, serial), STATUS_OK);
        CHECK_INT(configure(HOG, serial), STATUS_OK);
    }
    pass_ms(500);
    CHECK(ask_partition(world.cluster, 0, OFFSETS_TOPIC, &log, &leader));
    uint64_t held = held_bytes((leader + 1) % 3, HOG);
    /* Ten groups have a member, and five of those have 1,000 bytes of metadata. */
    CHECK(budget_read(io_of((leader + 1) % 3)).uses[MEMORY_GROUPS] >
          (10 * (GROUP_LOADED_BYTES + MEMBER_LOADED_BYTES)) + (size_t)(5 * 2 * 1000));
    CHECK(held <= held_bytes(leader, HOG) && held > held_bytes(leader, HOG) * 3 / 4);

    cluster_sim_crash(world.cluster, leader);
    pass_ms(4000);
    CHECK_INT(ask_group(HOG, OP_GROUP_HEARTBEAT, 17), STATUS_OK);
    cluster_sim_start(world.cluster, leader);
    pass_ms(3000);
    for (int32_t node = 0; node < 3; node++) {
        CHECK(held_bytes(node, HOG) >= held && held_bytes(node, HOG) < held * 4 / 3);
    }
    world_close();
}

/* Each client has one kind of state, so each kind of record must carry the name. */
TEST(coordinator_memory, restarted_nodes_know_the_name_of_every_owner)
{
    static const char *const clients[] = {"offsets", "classic", "consumer", "txn", "settings"};
    struct connection_memory connections[3][COUNT_OF(clients)];

    world_open(3);
    for (int32_t node = 0; node < 3; node++) {
        for (size_t index = 0; index < COUNT_OF(clients); index++) {
            connection_memory_open(&connections[node][index], io_of(node), ask_text(clients[index]),
                                   1);
        }
    }
    CHECK_INT(commit(clients[0], 0), STATUS_OK);
    CHECK_INT(join(clients[1], 1), STATUS_OK);
    CHECK_INT(join_consumer_group(clients[2], 2), STATUS_OK);
    CHECK_INT(init_txn(clients[3], 3), STATUS_OK);
    CHECK_INT(configure(clients[4], 4), STATUS_OK);
    pass_ms(500);
    for (int32_t node = 0; node < 3; node++) {
        for (size_t index = 0; index < COUNT_OF(clients); index++) {
            connection_memory_close(&connections[node][index]);
        }
        cluster_sim_crash(world.cluster, node);
        cluster_sim_start(world.cluster, node);
    }
    pass_ms(8000);
    for (int32_t node = 0; node < 3; node++) {
        for (size_t index = 0; index < COUNT_OF(clients); index++) {
            uint64_t account = account_of_host(ask_text(clients[index]));
            CHECK_TEXT(budget_account_name(io_of(node), account).text, clients[index]);
        }
    }
    world_close();
}

TEST(coordinator_memory, a_listing_of_settings_resumes_and_names_the_owners)
{
    struct message_op op = {.op = {.kind = OP_GROUP_CONFIG_LIST, .done = on_done}};
    const struct wire_group_config_response *page = &op.result.group_config_response;
    struct session session;
    world_open(1);
    CHECK_INT(configure(HOG, 1), STATUS_OK);
    CHECK_INT(configure(HOG, 2), STATUS_OK);
    CHECK_INT(configure(VICTIM, 3), STATUS_OK);

    session_init(&session, cluster_sim_broker(world.cluster, 0, 0), HOG);
    op.args.group_config_list.after = name_of(1);
    cluster_sim_wake(world.cluster, 0);
    service_submit(&session, &op.op);
    pass_ms(100);
    CHECK(!op.op.done && page->row_count == 2 && !page->has_more);
    CHECK(bytes_equal(page->rows[0].group, name_of(2)));
    CHECK(bytes_equal(page->rows[0].owner, ask_text(HOG)));
    CHECK(bytes_equal(page->rows[1].owner, ask_text(VICTIM)));
    service_release(&op.op);
    session_deinit(&session);
    world_close();
}

/* -- Expiry -- */

static void pass_days(int days)
{
    for (int day = 0; day < days; day++) {
        cluster_sim_suspend(world.cluster, 0, DAY_MS * NS_PER_MS);
        CHECK_INT(commit(VICTIM, OTHER_SERIAL), STATUS_OK);
    }
    pass_ms(2 * GROUP_EXPIRY_CHECK_NS / NS_PER_MS + 1000);
}

static bool has_config(int serial)
{
    const struct metadata_view *view = service_metadata(cluster_sim_broker(world.cluster, 0, 0));

    return view_group_config(view, name_of(serial)).overrides.count > 0;
}

TEST(coordinator_memory, idle_share_groups_and_unused_settings_expire)
{
    enum { IDLE = 1, NEVER_CREATED, DELETED };

    world_open(1);
    CHECK_INT(reset_share_group(HOG, IDLE), STATUS_OK);
    CHECK_INT(configure(HOG, IDLE), STATUS_OK);
    CHECK_INT(configure(HOG, NEVER_CREATED), STATUS_OK);
    CHECK_INT(configure(VICTIM, DELETED), STATUS_OK);
    CHECK_INT(configure(VICTIM, OTHER_SERIAL), STATUS_OK);
    pass_days(0);

    pass_days(6);
    CHECK(has_config(IDLE) && has_config(NEVER_CREATED));
    CHECK_INT(ask_group(HOG, OP_GROUP_DESCRIBE, IDLE), STATUS_OK);
    CHECK_INT(commit(VICTIM, DELETED), STATUS_OK);
    CHECK_INT(ask_group(VICTIM, OP_GROUP_DELETE, DELETED), STATUS_OK);

    pass_days(2);
    CHECK_INT(held_bytes(0, HOG), 0);
    CHECK(has_config(DELETED) && has_config(OTHER_SERIAL));
    world_close();
}

TEST(coordinator_memory, only_a_full_account_loses_transactional_ids_early)
{
    world_open(1);
    CHECK_INT(init_txn(VICTIM, OTHER_SERIAL), STATUS_OK);
    CHECK_INT(commit(HOG, 0), STATUS_OK);
    uint64_t count = (uint64_t)fill(init_txn, STATUS_TXN_FULL) + 1;
    struct txn_table *table = &txn_host_of(coordinator_on(0, TXN_TOPIC))->table;

    pass_ms(TXN_SWEEP_NS / NS_PER_MS + 1000);
    CHECK_INT(table->rows.count, count);
    cluster_sim_suspend(world.cluster, 0, TXN_IDLE_MS_MIN * NS_PER_MS);
    pass_ms(TXN_SWEEP_NS / NS_PER_MS + 1000);
    CHECK(table->rows.count < count && table->rows.count > 1);
    CHECK(txn_table_committed(table, name_of(OTHER_SERIAL)).producer >= 0);
    CHECK_INT(ask_group(HOG, OP_GROUP_DESCRIBE, 0), STATUS_OK);
    CHECK_INT(init_txn(HOG, OTHER_SERIAL + 1), STATUS_OK);
    world_close();
}
