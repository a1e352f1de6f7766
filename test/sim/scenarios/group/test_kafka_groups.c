/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of Kafka's group and offset APIs on a simulated cluster, with the request versions, waits
 * and faults that real clients do not produce on demand.
 *
 * Covers protocol/kafka/groups.c, protocol/kafka/groups_members.c, protocol/kafka/groups_offsets.c
 * and protocol/kafka/groups_admin.c. With test/cluster/test_group_members.py, it also covers
 * protocol/kafka/groups_heartbeat.c and group/host/members.c.
 * cluster/test_group_tools.py covers protocol/kafka/consumer_offsets.c.
 */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/shard/metadata_view.h"
#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"
#include "sim/cluster/kafka_client.h"

enum { NODES = 3, MEMBERS = 3, SESSION_MS = 600000, REBALANCE_MS = 300000 };

#define GROUP "workers"

/* -- Fixture -- */

/* One connection, and the ids of the group member that uses it. */
struct member {
    struct kafka_client client;
    struct region kept; /* Holds all responses until the test ends. */
    union kafka_response response;
    struct bytes id;
    struct bytes instance;
    int32_t generation;
};

static struct {
    struct cluster_sim *cluster;
    int32_t coordinator;
    struct member members[MEMBERS];
} fixture;

/* A response lasts only for this call, so copy it by encoding and decoding it again. */
static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct member *member = ctx;
    struct kafka_frame frame;
    member->kept.io = member->client.region.io;
    member->kept.bytes_max = SIZE_MAX;
    CHECK_INT(kafka_encode_response(header, response, &member->kept, &frame, nullptr), PYR_OK);
    CHECK_INT(
        kafka_decode_response(frame.pieces[0], header, &member->kept, &member->response, nullptr),
        PYR_OK);
}

static void on_close(void *)
{
}

static struct member *connect_to(uint32_t index, int32_t number)
{
    struct member *member = &fixture.members[index];
    kafka_client_disconnect(&member->client);
    member->client.on_response = on_response;
    member->client.on_close = on_close;
    member->client.ctx = member;
    CHECK(kafka_client_connect(&member->client, fixture.cluster, number, 0));
    return member;
}

static const union kafka_response *await(struct member *member)
{
    for (int turn = 0; turn < 1000 && member->client.pending_count > 0; turn++) {
        cluster_sim_run(fixture.cluster, 10 * NS_PER_MS);
    }
    CHECK(member->client.connection && member->client.pending_count == 0);
    return &member->response;
}

#define SEND(member, Name, name, version, ...)                      \
    kafka_client_send(&(member)->client, KAFKA_API_##Name, version, \
                      &(union kafka_request){.name = {__VA_ARGS__}})
#define ASK(member, Name, name, version, ...) \
    (SEND(member, Name, name, version, __VA_ARGS__), &await(member)->name)

/* Ask node @number for the coordinator, and connect all members to it. */
static void find_coordinator(int32_t number)
{
    struct member *member = connect_to(0, number);
    const struct kafka_find_coordinator_response *found =
        ASK(member, FindCoordinator, find_coordinator, 2, .key = ask_text(GROUP));
    CHECK_INT(found->error_code, KAFKA_NONE);
    CHECK_INT(found->port, 9092);
    fixture.coordinator = found->node_id - 1;
    for (uint32_t index = 0; index < MEMBERS; index++) {
        (void)connect_to(index, fixture.coordinator);
    }
}

/* Start a cluster. The very first FindCoordinator must succeed, whichever node receives it. */
static struct member *start(int32_t number)
{
    memset(&fixture, 0, sizeof fixture);
    fixture.cluster = cluster_sim_bootstrap(NODES, 1);
    CHECK_INT(ask_create(fixture.cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(fixture.cluster, NS_PER_S);
    find_coordinator(number);
    cluster_sim_run(fixture.cluster, NS_PER_S);
    return fixture.members;
}

static void stop(void)
{
    for (uint32_t index = 0; index < MEMBERS; index++) {
        kafka_client_disconnect(&fixture.members[index].client);
    }
    cluster_sim_run(fixture.cluster, 100 * NS_PER_MS);
    cluster_sim_destroy(fixture.cluster);
    for (uint32_t index = 0; index < MEMBERS; index++) {
        region_clear(&fixture.members[index].kept);
        kafka_client_deinit(&fixture.members[index].client);
    }
}

/* -- Requests. The members are Kafka Connect workers, whose metadata is opaque. -- */

static void send_join(struct member *member, int16_t version)
{
    struct kafka_join_group_request_protocol protocol = {ask_text("sessioned"), ask_text("url")};
    SEND(member, JoinGroup, join_group, version, .group_id = ask_text(GROUP),
         .session_timeout_ms = SESSION_MS, .rebalance_timeout_ms = REBALANCE_MS,
         .member_id = member->id, .group_instance_id = member->instance,
         .protocol_type = ask_text("connect"), .protocols = &protocol, .protocols_count = 1);
}

static const struct kafka_join_group_response *await_join(struct member *member, int16_t error)
{
    const struct kafka_join_group_response *response = &await(member)->join_group;
    CHECK_INT(response->error_code, error);
    member->id = response->member_id;
    member->generation = response->generation_id;
    return response;
}

/* Send a sync request that assigns "task" to @member. */
static const struct kafka_sync_group_response *sync_group(struct member *member,
                                                          const char *protocol)
{
    struct kafka_sync_group_request_assignment row = {member->id, ask_text("task")};
    return ASK(member, SyncGroup, sync_group, 5, .group_id = ask_text(GROUP),
               .generation_id = member->generation, .member_id = member->id,
               .group_instance_id = member->instance, .protocol_type = ask_text("connect"),
               .protocol_name = ask_text(protocol), .assignments = &row, .assignments_count = 1);
}

static void join_alone(struct member *member)
{
    send_join(member, member->instance.data ? 5 : 3);
    CHECK_INT(await_join(member, KAFKA_NONE)->members_count, 1);
    CHECK(bytes_equal(sync_group(member, "sessioned")->assignment, ask_text("task")));
}

static int16_t heartbeat(struct member *member)
{
    return ASK(member, Heartbeat, heartbeat, 4, .group_id = ask_text(GROUP),
               .generation_id = member->generation, .member_id = member->id,
               .group_instance_id = member->instance)
        ->error_code;
}

static int16_t commit(struct member *member, struct kafka_offset_commit_request_partition row)
{
    struct kafka_offset_commit_request_topic topic = {.name = ask_text(ASK_TOPIC),
                                                      .partitions = &row,
                                                      .partitions_count = 1};
    return ASK(member, OffsetCommit, offset_commit, 8, .group_id = ask_text(GROUP),
               .generation_id_or_member_epoch = member->id.count > 0 ? member->generation : -1,
               .member_id = member->id, .topics = &topic, .topics_count = 1)
        ->topics[0]
        .partitions[0]
        .error_code;
}

static int16_t commit_offset(struct member *member, int64_t offset)
{
    return commit(member,
                  (struct kafka_offset_commit_request_partition){.committed_offset = offset,
                                                                 .committed_leader_epoch = -1});
}

static const struct kafka_offset_fetch_response *fetch(struct member *member, int16_t version)
{
    static const int32_t first = 0;
    struct kafka_offset_fetch_request_topic topic = {ask_text(ASK_TOPIC), {{0}}, &first, 1};
    return ASK(member, OffsetFetch, offset_fetch, version, .group_id = ask_text(GROUP),
               .topics = &topic, .topics_count = 1);
}

/* Return the number of topics in which the group has offsets. */
static uint32_t fetch_all(struct member *member)
{
    struct kafka_offset_fetch_request_group group = {.group_id = ask_text(GROUP)};
    const struct kafka_offset_fetch_response *response =
        ASK(member, OffsetFetch, offset_fetch, 9, .groups = &group, .groups_count = 1);
    CHECK_INT(response->groups[0].error_code, KAFKA_NONE);
    return response->groups[0].topics_count;
}

/* -- Cases -- */

SLOW_TEST(kafka_groups, hold_a_join_for_the_whole_rebalance_timeout)
{
    struct member *members = start(0);
    join_alone(&members[0]);

    send_join(&members[1], 4);
    CHECK_INT(await_join(&members[1], KAFKA_MEMBER_ID_REQUIRED)->member_id.count, 40);
    CHECK_INT(heartbeat(&members[0]), KAFKA_NONE);
    send_join(&members[1], 4);
    cluster_sim_run(fixture.cluster, (REBALANCE_MS - 2000) * NS_PER_MS);
    CHECK_INT(members[1].client.pending_count, 1);
    CHECK_INT(heartbeat(&members[0]), KAFKA_REBALANCE_IN_PROGRESS);

    CHECK_INT(await_join(&members[1], KAFKA_NONE)->members_count, 1);
    CHECK_INT(heartbeat(&members[0]), KAFKA_UNKNOWN_MEMBER_ID);
    CHECK_INT(sync_group(&members[1], "eager")->error_code, KAFKA_INCONSISTENT_GROUP_PROTOCOL);
    stop();
}

TEST(kafka_groups, keep_a_restarted_static_leader_from_assigning)
{
    struct member *members = start(1);
    for (uint32_t index = 0; index < MEMBERS; index++) {
        members[index].instance = ask_text("worker-1");
    }
    join_alone(&members[0]);

    send_join(&members[1], 9);
    const struct kafka_join_group_response *joined = await_join(&members[1], KAFKA_NONE);
    CHECK(joined->skip_assignment && bytes_equal(joined->leader, joined->member_id));
    send_join(&members[2], 8);
    joined = await_join(&members[2], KAFKA_NONE);
    CHECK(joined->members_count == 0 && !bytes_equal(joined->leader, joined->member_id));
    CHECK_INT(members[2].generation, members[0].generation);
    CHECK_INT(heartbeat(&members[1]), KAFKA_FENCED_INSTANCE_ID);

    /* An administrator removes members by their instance ids. */
    struct kafka_leave_group_request_member rows[] = {{.group_instance_id = ask_text("worker-9")},
                                                      {.group_instance_id = ask_text("worker-1")}};
    const struct kafka_leave_group_response *left =
        ASK(&members[0], LeaveGroup, leave_group, 5, .group_id = ask_text(GROUP), .members = rows,
            .members_count = 2);
    CHECK_INT(left->members[0].error_code, KAFKA_UNKNOWN_MEMBER_ID);
    CHECK_INT(left->members[1].error_code, KAFKA_NONE);
    CHECK_INT(heartbeat(&members[2]), KAFKA_UNKNOWN_MEMBER_ID);
    stop();
}

TEST(kafka_groups, report_a_lost_coordinator_with_the_code_that_clients_retry)
{
    struct member *members = start(2);
    int32_t isolated = fixture.coordinator;
    int32_t other = (isolated + 1) % NODES;
    join_alone(&members[0]);
    CHECK_INT(commit_offset(&members[0], 5), KAFKA_NONE);
    send_join(&members[1], 3);
    (void)connect_to(2, other);
    CHECK_INT(fetch(&members[2], 1)->topics[0].partitions[0].error_code, KAFKA_NOT_COORDINATOR);
    CHECK_INT(fetch(&members[2], 7)->error_code, KAFKA_NOT_COORDINATOR);

    cluster_sim_cut(fixture.cluster, isolated, other, true);
    cluster_sim_cut(fixture.cluster, isolated, (other + 1) % NODES, true);
    CHECK_INT(commit_offset(&members[0], 6), KAFKA_NOT_COORDINATOR);
    CHECK_INT(await_join(&members[1], KAFKA_NOT_COORDINATOR)->member_id.count, 0);
    CHECK_INT(heartbeat(&members[0]), KAFKA_NOT_COORDINATOR);

    cluster_sim_run(fixture.cluster, 5 * NS_PER_S);
    find_coordinator(other);
    CHECK(fixture.coordinator != isolated);
    CHECK_INT(heartbeat(&members[0]), KAFKA_NONE);
    CHECK_INT(fetch(&members[2], 7)->topics[0].partitions[0].committed_offset, 5);
    stop();
}

TEST(kafka_groups, store_the_epoch_and_metadata_of_an_offset)
{
    static const uint8_t text[OFFSETS_METADATA_BYTES_MAX + 1];
    struct member *member = start(0);
    struct kafka_offset_commit_request_partition row = {0, 7, 2049, {text, sizeof text}};

    CHECK_INT(commit(member, row), KAFKA_OFFSET_METADATA_TOO_LARGE);
    row.committed_metadata.count--;
    CHECK_INT(commit(member, row), KAFKA_NONE);
    const struct kafka_offset_fetch_response_partition *found =
        fetch(member, 7)->topics[0].partitions;
    CHECK_INT(found->committed_leader_epoch, 2049);
    CHECK(bytes_equal(found->metadata, row.committed_metadata));
    CHECK_INT(commit_offset(member, 8), KAFKA_NONE);
    CHECK_INT(fetch(member, 7)->topics[0].partitions[0].committed_leader_epoch, -1);
    row.partition_index = 1;
    CHECK_INT(commit(member, row), KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
    stop();
}

TEST(kafka_groups, hide_the_offsets_of_a_topic_while_it_is_deleted)
{
    struct member *member = start(0);
    CHECK_INT(commit_offset(member, 7), KAFKA_NONE);

    for (uint8_t is_restored = 0; is_restored < 2; is_restored++) {
        enum wire_kind kind = is_restored ? WIRE_TOPIC_RESTORE : WIRE_TOPIC_DELETE;
        CHECK_INT(ask_delete_or_restore(fixture.cluster, NODES, kind, ASK_TOPIC, 2 + is_restored),
                  PYR_OK);
        cluster_sim_run(fixture.cluster, NS_PER_S);
        CHECK_INT(fetch_all(member), is_restored);
        CHECK_INT(fetch(member, 7)->topics[0].partitions[0].committed_offset, is_restored ? 7 : -1);
    }
    stop();
}

static const struct metadata_view *view_of(int32_t number)
{
    return service_metadata(cluster_sim_broker(fixture.cluster, number, 0));
}

TEST(kafka_groups, do_not_deny_an_offset_in_a_topic_that_the_coordinator_does_not_know_yet)
{
    static struct readers readers;
    struct member *member = start(0);
    int32_t controller = view_of(0)->controller.value - 1;
    int32_t behind = (controller + 1) % NODES;
    struct wire_message response;
    readers_begin(&readers, fixture.cluster, NODES, GROUP);
    struct wire_message request = {.kind = WIRE_LEADER_MOVE,
                                   .shard = readers.shard,
                                   .as.leader_move = {readers.log, {behind + 1}}};
    CHECK(cluster_sim_request(fixture.cluster, fixture.coordinator, &request, NS_PER_S, &response));
    cluster_sim_run(fixture.cluster, NS_PER_S);
    find_coordinator(behind);
    CHECK_INT(fixture.coordinator, behind);

    cluster_sim_cut(fixture.cluster, controller, behind, true);
    CHECK_INT(ask_create(fixture.cluster, NODES, "new", 2), PYR_OK);
    /* An earlier coordinator could have accepted this commit. */
    const struct wire_group_offset row = {
        .topic = view_topic_by_name(view_of(controller), ask_text("new"))->topic.id,
        .offset = 7};
    readers_store(&readers, behind, &row, 1);
    CHECK(view_of(behind)->is_current && !view_topic_by_name(view_of(behind), ask_text("new")));

    struct kafka_offset_fetch_request_topic topic = {ask_text("new"),
                                                     {{0}},
                                                     (const int32_t[]){0},
                                                     1};
    SEND(member, OffsetFetch, offset_fetch, 7, .group_id = ask_text(GROUP), .topics = &topic,
         .topics_count = 1);
    cluster_sim_run(fixture.cluster, 50 * NS_PER_MS);
    cluster_sim_cut(fixture.cluster, controller, behind, false);
    const struct kafka_offset_fetch_response *found = &await(member)->offset_fetch;
    CHECK_INT(found->error_code, KAFKA_NONE);
    CHECK_INT(found->topics[0].partitions[0].committed_offset, 7);
    stop();
}

/* A group that outlives many topics must not be stopped by their offsets. */
TEST(kafka_groups, drop_the_offsets_of_deleted_topics_at_the_limit)
{
    enum { PARTITIONS = 1024 };

    static struct readers readers;
    static struct wire_group_offset rows[PARTITIONS];
    struct member *member = start(0);
    readers_begin(&readers, fixture.cluster, NODES, GROUP);
    for (uint32_t topic = 1; topic <= OFFSETS_GROUP_ROWS_MAX / PARTITIONS; topic++) {
        for (uint32_t index = 0; index < PARTITIONS; index++) {
            rows[index] = (struct wire_group_offset){.topic = {{(uint8_t)topic}},
                                                     .partition = (int32_t)index};
        }
        readers_store(&readers, fixture.coordinator, rows, PARTITIONS);
    }

    CHECK_INT(commit_offset(member, 7), KAFKA_NONE);
    CHECK_INT(fetch_all(member), 1);
    stop();
}

/* A follower's sync waits for the leader, and would hold the memory of its assignments
 * meanwhile. */
TEST(kafka_groups, refuse_too_many_assignments_from_any_member)
{
    static struct kafka_sync_group_request_assignment rows[GROUP_MEMBERS_MAX + 1];
    struct member *member = start(0);
    join_alone(member);

    CHECK_INT(ASK(member, SyncGroup, sync_group, 4, .group_id = ask_text(GROUP),
                  .generation_id = member->generation, .member_id = member->id, .assignments = rows,
                  .assignments_count = GROUP_MEMBERS_MAX + 1)
                  ->error_code,
              KAFKA_GROUP_MAX_SIZE_REACHED);
    stop();
}

/* The simulator's WAL files are small. A record that the log refuses would be retried forever, and
 * no other group of that coordinator could rebalance. */
TEST(kafka_groups, refuse_a_member_that_would_not_fit_in_the_log)
{
    static const uint8_t text[GROUP_BYTES_MAX / 8];
    struct member *member = start(0);
    struct kafka_join_group_request_protocol protocol = {ask_text("large"), {text, sizeof text}};

    SEND(member, JoinGroup, join_group, 0, .group_id = ask_text(GROUP),
         .session_timeout_ms = SESSION_MS, .protocol_type = ask_text("connect"),
         .protocols = &protocol, .protocols_count = 1);
    (void)await_join(member, KAFKA_GROUP_MAX_SIZE_REACHED);
    join_alone(member);
    stop();
}

TEST(kafka_groups, are_listed_and_described)
{
    enum { NAMES = 40 };

    struct member *member = start(0);
    struct bytes names[NAMES];
    const struct bytes states[] = {ask_text("empty"), ask_text("STABLE")};
    join_alone(member);
    for (uint32_t index = 0; index < NAMES; index++) {
        names[index] = index > 0 ? ask_text(GROUP) : (struct bytes){(const uint8_t *)"", 1};
    }

    for (int16_t version = 5; version <= 6; version++) {
        const struct kafka_describe_groups_response_group *groups =
            ASK(member, DescribeGroups, describe_groups, version, .groups = names,
                .groups_count = NAMES)
                ->groups;
        CHECK_INT(groups[0].error_code, version < 6 ? KAFKA_NONE : KAFKA_GROUP_ID_NOT_FOUND);
        CHECK(bytes_equal(groups[0].group_state, ask_text("Dead")));
        CHECK(bytes_equal(groups[NAMES - 1].protocol_data, ask_text("sessioned")));
        CHECK(bytes_equal(groups[NAMES - 1].members[0].client_id, ask_text("sim")));
    }
    for (uint32_t count = 0; count <= 2; count++) {
        CHECK_INT(ASK(member, ListGroups, list_groups, 5, .states_filter = states,
                      .states_filter_count = count)
                      ->groups_count,
                  count != 1);
    }
    CHECK_INT(ASK(member, OffsetDelete, offset_delete, 0, .group_id = names[1])->error_code,
              KAFKA_NON_EMPTY_GROUP);
    CHECK_INT(ASK(member, FindCoordinator, find_coordinator, 4, .key_type = 2,
                  .coordinator_keys = names, .coordinator_keys_count = 2)
                  ->coordinators[1]
                  .error_code,
              KAFKA_INVALID_REQUEST);
    stop();
}

/* Join with the protocol of KIP-848, or send a heartbeat if @member has joined. */
static void send_consumer_heartbeat(struct member *member)
{
    SEND(member, ConsumerGroupHeartbeat, consumer_group_heartbeat, 1, .group_id = ask_text(GROUP),
         .member_id = ask_text("new"), .member_epoch = member->generation,
         .subscribed_topic_regex = ask_text(".*"),
         .topic_partitions = &(struct kafka_member_topic){.partitions_count = 0});
}

TEST(kafka_groups, keep_a_consumer_that_joins_while_its_group_is_deleted)
{
    struct member *members = start(0);
    const struct bytes name = ask_text(GROUP);
    CHECK_INT(commit_offset(members, 5), KAFKA_NONE);

    SEND(&members[1], DeleteGroups, delete_groups, 2, .groups_names = &name,
         .groups_names_count = 1);
    send_consumer_heartbeat(members);
    members->generation = await(members)->consumer_group_heartbeat.member_epoch;
    CHECK(members->generation > 0);
    send_consumer_heartbeat(members); /* This one matches the regular expression. */
    const struct kafka_consumer_group_heartbeat_response *joined =
        &await(members)->consumer_group_heartbeat;
    CHECK_INT(joined->error_code, KAFKA_NONE);
    CHECK_INT(joined->assignment->topic_partitions_count, 2); /* With `__consumer_offsets`. */
    CHECK_INT(ASK(members, ListGroups, list_groups, 5, .states_filter_count = 0)->groups_count, 1);
    stop();
}

TEST(kafka_groups, expire_a_silent_consumer_after_all_nodes_have_restarted)
{
    struct member *member = start(0);
    send_consumer_heartbeat(member);
    member->generation = await(member)->consumer_group_heartbeat.member_epoch;
    CHECK_INT(member->generation, 1);

    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(fixture.cluster, number);
    }
    cluster_sim_start_nodes(fixture.cluster, NODES);
    cluster_sim_run(fixture.cluster, 120 * NS_PER_S);
    find_coordinator(0);
    send_consumer_heartbeat(member);
    CHECK_INT(await(member)->consumer_group_heartbeat.error_code, KAFKA_UNKNOWN_MEMBER_ID);
    stop();
}
