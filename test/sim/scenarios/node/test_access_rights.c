/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that nothing acts with more rights than its user: dead letters, regular expressions and
 * deletions of keys, on simulated nodes. Covers node/service/authorize.c.
 */
#include "base/time_units.h"
#include "group/host/coordinator.h"
#include "lib/case.h"
#include "node/internal.h"
#include "node/service/admin_ops.h"
#include "share/host/leader.h"
#include "sim/scenarios/node/access_fixture.h"

#define DEAD_LETTERS "failed"

/* Run @op for @user on node @number. The results that it points to are gone afterward. */
static enum status run_as(const char *user, int32_t number, struct op *op)
{
    struct session session;
    bool is_done = false;
    op->timeout_ms = 3000;
    op->done = on_done;
    op->ctx = &is_done;
    cluster_sim_wake(world.cluster, number);
    session_init(&session, cluster_sim_broker(world.cluster, number, 0), "10.0.0.1:1");
    session_set_certificate(&session, user);
    service_submit(&session, op);
    cluster_sim_wake(world.cluster, number);
    await(&is_done, &is_done);
    CHECK(is_done);
    service_release(op);
    session_deinit(&session);
    return op->status;
}

static const struct view_partition *find_partition(const char *topic, int32_t number)
{
    const struct metadata_view *view = service_metadata(cluster_sim_broker(world.cluster, 0, 0));
    return view_partition(view_topic_by_name(view, bytes_of_text(topic)), number);
}

static const struct view_partition *find_coordinator(void)
{
    return find_partition(OFFSETS_TOPIC,
                          offsets_partition(bytes_of_text(GROUP), OFFSETS_PARTITIONS));
}

static int32_t leader_of(const struct view_partition *partition)
{
    return view_leader(partition).node.value - 1;
}

static struct hosted_partition *leader_replica(const struct view_partition *partition)
{
    int32_t node = leader_of(partition);
    uint32_t shard = partition->shard_key % cluster_sim_shard_count(world.cluster, node);
    return hosted_find(cluster_sim_broker(world.cluster, node, shard), &partition->log);
}

static enum status run_on_leader(const char *user,
                                 const struct view_partition *partition,
                                 struct op *op)
{
    op->log = partition->log;
    op->shard_key = partition->shard_key;
    return run_as(user, leader_of(partition), op);
}

static int64_t record_count(const char *topic)
{
    return hosted_bounds(leader_replica(find_partition(topic, 0))).committed.value;
}

static void create_topic_with(const char *name, const char *setting, const char *value)
{
    const struct wire_config_change config = topic_config_pair(setting, value);
    CHECK_INT(administer((struct wire_message){.kind = WIRE_TOPIC_CREATE,
                                               .as.topic_create = {.name = bytes_of_text(name),
                                                                   .partition_count = 1,
                                                                   .configs = &config,
                                                                   .config_count = 1,
                                                                   .timeout_ms = 5000}}),
              PYR_OK);
}

/* Start a cluster in which the share group GROUP has one record of ASK_TOPIC to deliver. */
static void open_queue(uint8_t version)
{
    world_open_as(version);
    create_topic_with(DEAD_LETTERS, "errors.deadletterqueue.group.enable", "true");
    const struct wire_group_offset start = {.topic = world.topic};
    struct group_op reset = {.op.kind = OP_SHARE_RESET,
                             .group = bytes_of_text(GROUP),
                             .args.offsets = {.offsets = &start, .offset_count = 1}};
    CHECK_INT(run_on_leader(ACCESS_ADMIN, find_coordinator(), &reset.op), STATUS_OK);

    uint8_t memory[2 * BATCH_HEADER_BYTES];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    CHECK_INT(builder_add(&builder, &(struct record){.value = bytes_of_text("job")}, nullptr),
              PYR_OK);
    const struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    struct produce_op produce = {.op.kind = OP_PRODUCE,
                                 .batch = {batch.data, batch.count},
                                 .acks = ACKS_ALL,
                                 .token = -1,
                                 .expected_end = {-1}};
    CHECK_INT(run_on_leader(ACCESS_ADMIN, find_partition(ASK_TOPIC, 0), &produce.op), STATUS_OK);
}

/* Change a setting of GROUP on a node that must forward the request to the controller. */
static void configure_group(const char *user, const char *name, const char *value)
{
    const struct metadata_view *view = service_metadata(cluster_sim_broker(world.cluster, 0, 0));
    const struct wire_config_change change = topic_config_pair(name, value);
    struct topic_op alter = {
        .op.kind = OP_GROUP_CONFIG_ALTER,
        .args = {.group = bytes_of_text(GROUP), .configs = &change, .config_count = 1}};
    CHECK_INT(run_as(user, view->controller.value % NODES, &alter.op), STATUS_OK);
    cluster_sim_run(world.cluster, NS_PER_S);
}

static enum status acquire_as(const char *user)
{
    _Atomic int32_t records_left = 1;
    struct share_fetch_op read = {.fetch = {.op.kind = OP_SHARE_FETCH, .bytes_max = 4096},
                                  .group = bytes_of_text(GROUP),
                                  .owner = 1,
                                  .records_left = &records_left};
    enum status status = run_on_leader(user, find_partition(ASK_TOPIC, 0), &read.fetch.op);
    CHECK_INT(read.acquired_count, status == STATUS_OK);
    return status;
}

static enum status reject_as(const char *user)
{
    static const int8_t type = SHARE_REJECT;
    struct share_ack_op ack = {.op.kind = OP_SHARE_ACK,
                               .group = bytes_of_text(GROUP),
                               .owner = 1,
                               .acks = &(struct share_ack){0, 0, &type, 1},
                               .ack_count = 1};
    enum status status = run_on_leader(user, find_partition(ASK_TOPIC, 0), &ack.op);
    cluster_sim_run(world.cluster, 2 * NS_PER_S);
    return status;
}

/* SHR-7 */
SLOW_TEST(access_rights, a_dead_letter_needs_the_rights_of_the_user_who_asked_for_it)
{
    struct wire_access write = allow(ACL_WRITE, ACL_TOPIC, DEAD_LETTERS);
    open_queue(WIRE_VERSION);
    alter(allow(ACL_ALTER_CONFIGS, ACL_GROUP, GROUP), 0);
    alter(allow(ACL_DESCRIBE, ACL_TOPIC, ASK_TOPIC), 0);
    alter(write, 0);
    configure_group(ACCESS_ADMIN, GROUP_CONFIG_DEAD_LETTER_TOPIC, DEAD_LETTERS);
    configure_group("ann", "errors.deadletterqueue.copy.record.enable", "true");
    configure_group(ACCESS_ADMIN, "share.delivery.count.limit", "3");

    CHECK_INT(acquire_as(ACCESS_ADMIN), STATUS_OK);
    CHECK_INT(reject_as(ACCESS_ADMIN), STATUS_OK);
    CHECK_INT(record_count(DEAD_LETTERS), 0);

    write.is_deletion = true;
    alter(write, 0);
    alter(allow(ACL_READ, ACL_TOPIC, ASK_TOPIC), 0);
    CHECK_INT(record_count(DEAD_LETTERS), 0);

    write.is_deletion = false;
    alter(write, 0);
    CHECK_INT(record_count(DEAD_LETTERS), 1);
    cluster_sim_destroy(world.cluster);
}

TEST(access_rights, a_share_consumer_needs_to_write_to_the_dead_letter_topic)
{
    open_queue(WIRE_VERSION);
    alter(allow(ACL_READ, ACL_GROUP, GROUP), 0);
    alter(allow(ACL_READ, ACL_TOPIC, ASK_TOPIC), 0);
    CHECK_INT(acquire_as("ann"), STATUS_OK);
    configure_group(ACCESS_ADMIN, GROUP_CONFIG_DEAD_LETTER_TOPIC, DEAD_LETTERS);

    CHECK_INT(reject_as("ann"), STATUS_TOPIC_DENIED);
    CHECK_INT(acquire_as("ann"), STATUS_TOPIC_DENIED);

    alter(allow(ACL_WRITE, ACL_TOPIC, DEAD_LETTERS), 0);
    CHECK_INT(reject_as("ann"), STATUS_OK);
    CHECK_INT(record_count(DEAD_LETTERS), 1);
    cluster_sim_destroy(world.cluster);
}

/* Subscribe to every topic, and return whether the coordinator has matched ASK_TOPIC. */
static bool matches_topic_for(const char *user)
{
    struct member_heartbeat_op join = {
        .base = {.op.kind = OP_MEMBER_HEARTBEAT,
                 .group = bytes_of_text(GROUP),
                 .member = bytes_of_text(user)},
        .kind = GROUP_KIND_CONSUMER,
        .request.given = {.rebalance_ms = 5000, .regex = bytes_of_text(".*")}};
    struct member_heartbeat_op again = join; /* A new expression is matched one heartbeat later. */
    CHECK_INT(run_on_leader(user, find_coordinator(), &join.base.op), STATUS_OK);
    CHECK_INT(run_on_leader(user, find_coordinator(), &again.base.op), STATUS_OK);
    const struct membership *group = membership_find(
        &groups_of(leader_replica(find_coordinator()))->memberships, join.base.group);
    return memmem(group->scan.data, group->scan.count, &world.topic, TOPIC_ID_BYTES) != nullptr;
}

/* The time that a match takes would reveal the name. */
TEST(access_rights, a_regular_expression_is_not_matched_against_hidden_topics)
{
    world_open();
    alter(allow(ACL_READ, ACL_GROUP, GROUP), 0);

    CHECK(!matches_topic_for("ann"));
    CHECK(matches_topic_for(ACCESS_ADMIN));
    cluster_sim_destroy(world.cluster);
}

/* Delete a key that does not exist, and return the number of records in the receipt. */
static int64_t delete_missing_key(int64_t producer)
{
    const struct wire_table_change change = {.kind = WIRE_CHANGE_DELETE, .key = bytes_of_text("k")};
    const struct view_partition partition = *find_partition("stock", 0);
    struct native *ann = connect_as(leader_of(&partition), "ann");
    CHECK_INT(call(ann, (struct wire_message){.kind = WIRE_TABLE_WRITE,
                                              .shard = partition.shard_key,
                                              .as.table_write = {.log = partition.log,
                                                                 .timeout_ms = 2000,
                                                                 .producer = producer,
                                                                 .changes = &change,
                                                                 .change_count = 1}}),
              PYR_OK);
    const struct wire_table_write_response *receipt = &ann->response.as.table_write_response;
    return receipt->offset_end - receipt->offset;
}

TEST(access_rights, a_deletion_shows_only_a_reader_whether_the_key_existed)
{
    const struct wire_config_change served = topic_config_pair("pyralog.table", "true");
    const struct wire_topic_create table = {.name = bytes_of_text("stock"),
                                            .partition_count = 1,
                                            .configs = &served,
                                            .config_count = 1,
                                            .timeout_ms = 5000};
    world_open();
    CHECK_INT(
        administer((struct wire_message){.kind = WIRE_TOPIC_CREATE, .as.topic_create = table}),
        PYR_OK);

    alter(allow(ACL_WRITE, ACL_TOPIC, "stock"), 0);
    CHECK_INT(delete_missing_key(1), 1);
    alter(allow(ACL_READ, ACL_TOPIC, "stock"), 0);
    CHECK_INT(delete_missing_key(2), 0);
    cluster_sim_destroy(world.cluster);
}

/* The Kafka front end checks these too, but only to choose its error codes. */
TEST(access_rights, an_operation_is_checked_for_every_resource_that_it_names)
{
    const struct wire_access id = allow(ACL_WRITE, ACL_TRANSACTIONAL_ID, "billing");
    open_queue(WIRE_VERSION);
    alter(allow(ACL_READ, ACL_TOPIC, ASK_TOPIC), 0);
    alter(id, 0);
    struct message_op add = {.op.kind = OP_TXN_ADD,
                             .args.txn = {.id = id.name,
                                          .partitions = &(struct wire_txn_partition){world.log},
                                          .partition_count = 1}};

    CHECK_INT(run_as("ann", 0, &add.op), STATUS_TOPIC_DENIED);
    CHECK_INT(acquire_as("ann"), STATUS_GROUP_DENIED);
    CHECK_INT(reject_as("ann"), STATUS_GROUP_DENIED);
    cluster_sim_destroy(world.cluster);
}
