/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests protocol/kafka/cluster.c, and other requests that only Kafka 4's clients and tools send.
 * test/interop/differential.py compares the responses of a healthy cluster with Kafka's.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/time_units.h"
#include "lib/case.h"
#include "node/internal.h"
#include "record/builder.h"
#include "sim/cluster/client.h"
#include "sim/cluster/kafka_client.h"
#include "sim/cluster_fuzz/fuzz.h"

enum { NODES = 3 };

static struct {
    struct cluster_sim *cluster;
    struct access_control access;
    int32_t node;       /* The number of the node that gets the requests. */
    const char *fields; /* The fields of a response whose values go into `text`. */
    char text[256];
    bool has_response;
} world;

static void on_response(void *, const struct kafka_header *header, union kafka_response *response)
{
    struct strbuf text = strbuf_of(world.text, sizeof world.text);
    struct kafka_walk walk;
    char word[64];

    world.has_response = true;
    kafka_walk_start(&walk, kafka_api_of(header->key)->response, header->version, response);
    while (kafka_walk_next(&walk)) {
        (void)snprintf(word, sizeof word, " %s ", walk.field ? walk.field->name : "");
        if (!walk.field || !strstr(world.fields, word)) {
            continue;
        }
        strbuf_put(&text, text.count > 0 ? " " : "");
        if (walk.field->type == KAFKA_TYPE_STRING) {
            strbuf_put_bytes(&text, *(struct bytes *)walk.value);
        } else {
            strbuf_format(&text, "%" PRId64, kafka_number_get(walk.field, walk.value));
        }
    }
}

static void on_close(void *)
{
}

/* Send @request in its highest version, and return the values of the response's @fields. */
static const char *ask(int16_t key, const char *fields, const union kafka_request *request)
{
    struct kafka_client client = {.on_response = on_response, .on_close = on_close};

    world.fields = fields;
    world.has_response = false;
    CHECK(kafka_client_connect(&client, world.cluster, world.node, 1));
    /* ACLs need authentication, but a client that connected without it remains trusted. */
    world.access.is_enabled = key == KAFKA_API_CreateAcls;
    kafka_client_send(&client, key, kafka_api_of(key)->version_last, request);
    for (int turn = 0; turn < 3000 && !world.has_response; turn++) {
        cluster_sim_run(world.cluster, 10 * NS_PER_MS);
    }
    world.access.is_enabled = false;
    kafka_client_disconnect(&client);
    kafka_client_deinit(&client);
    CHECK(world.has_response);
    return world.text;
}

#define ASK(api, fields, ...) \
    ask(KAFKA_API_##api, " " fields " ", &(union kafka_request){__VA_ARGS__})

static struct broker_shard *broker(void)
{
    return cluster_sim_broker(world.cluster, world.node, 0);
}

static const struct view_topic *topic_of(const char *name)
{
    const struct view_topic *topic = view_topic_by_name(service_metadata(broker()), ask_text(name));
    ASSERT(topic);
    return topic;
}

static void run_seconds(uint64_t count)
{
    cluster_sim_run(world.cluster, count * NS_PER_S);
}

/* Start a cluster. A node that is not the controller gets requests. */
static void start(int32_t nodes)
{
    memset(&world, 0, sizeof world);
    world.cluster = cluster_sim_create(&(struct cluster_sim_options){.nodes = nodes,
                                                                     .seed = 1,
                                                                     .link_ns = NS_PER_MS / 5,
                                                                     .shards = {2, 2, 2},
                                                                     .access = &world.access});
    cluster_sim_start_nodes(world.cluster, nodes);
    run_seconds(10);
    world.node = nodes > 1 && service_metadata(broker())->controller.value == 1;
}

static void create(const char *name, int32_t partitions, int16_t replicas)
{
    struct kafka_config_entry config = {ask_text("cleanup.policy"), ask_text("compact")};
    struct kafka_create_topics_request_topic topic = {ask_text(name), partitions, replicas,
                                                      .configs = &config, .configs_count = 1};

    CHECK_TEXT(
        ASK(CreateTopics, "error_code", .create_topics = {.topics = &topic, .topics_count = 1}),
        "0");
}

/* Move partition @number of topic "a" to the first @count nodes, or cancel its move for 0. */
static const char *resize(int32_t number, uint32_t count, bool is_allowed)
{
    static const int32_t ids[] = {1, 2, 3};
    struct kafka_reassignable_partition partition = {number, count > 0 ? ids : nullptr, count};
    struct kafka_reassignable_topic topic = {ask_text("a"), {&partition}, 1};

    return ASK(AlterPartitionReassignments, "error_code",
               .alter_partition_reassignments = {0, is_allowed, {&topic}, 1});
}

/* Set a quota of @rate requests. NULL leaves out that part of the entity; "*" is the default. */
static const char *set_quota(const char *user, const char *client, double rate)
{
    struct kafka_quota_entity parts[] = {{ask_text("user"), ask_text(user ? user : "")},
                                         {ask_text("client-id"), ask_text(client ? client : "")}};
    struct kafka_quota_change change = {.key = ask_text("request_rate")};
    struct kafka_quota_alteration entry = {{&parts[!user]}, user && client ? 2 : 1, {&change}, 1};

    memcpy(&change.value, &rate, sizeof rate);
    return ASK(AlterClientQuotas, "error_code", .alter_quotas = {{&entry}, 1, false});
}

TEST(kafka_cluster, relays_to_the_controller_and_reports_fenced_nodes)
{
    struct kafka_describe_quorum_request_topic log = {
        ask_text("__cluster_metadata"),
        {&(struct kafka_describe_quorum_request_partition){0}},
        1};
    char text[64];
    start(NODES);
    int32_t old = service_metadata(broker())->controller.value;
    (void)snprintf(text, sizeof text, "0 0 %d %" PRId64 " 1 2 3", old,
                   service_metadata(broker())->applied_end);
    CHECK_TEXT(ASK(DescribeQuorum, "error_code leader_id high_watermark replica_id",
                   .describe_quorum = {{&log}, 1}),
               text);

    cluster_sim_crash(world.cluster, old - 1);
    CHECK_TEXT(ASK(DescribeQuorum, "error_code", .describe_quorum = {{&log}, 1}), "0 0");
    run_seconds(10);
    (void)snprintf(text, sizeof text, "%d %d %d", old == 1, old == 2, old == 3);
    CHECK_TEXT(ASK(DescribeCluster, "is_fenced", .describe_cluster = {false, 1, true}), text);
    CHECK_TEXT(ASK(DescribeCluster, "is_fenced", .describe_cluster = {false, 1, false}), "0 0");

    CHECK_TEXT(ASK(UnregisterBroker, "error_code", .unregister_broker = {9}), "102");
    CHECK_TEXT(ASK(UnregisterBroker, "error_code", .unregister_broker = {old}), "0");
    run_seconds(130);
    CHECK_TEXT(ASK(DescribeCluster, "is_fenced", .describe_cluster = {false, 1, true}), "0 0");
    cluster_sim_crash(world.cluster, NODES - world.node - (old - 1));
    run_seconds(5);
    CHECK_TEXT(ASK(DescribeQuorum, "error_code", .describe_quorum = {{&log}, 1}), "7 0");
    cluster_sim_destroy(world.cluster);
}

/* Kafka's admin client does not retry this request. */
TEST(kafka_cluster, sets_a_quota_right_after_a_restart)
{
    start(1);
    cluster_sim_crash(world.cluster, 0);
    cluster_sim_start_nodes(world.cluster, 1);
    CHECK_TEXT(set_quota("ann", nullptr, 5), "0");
    cluster_sim_destroy(world.cluster);
}

TEST(kafka_cluster, creates_an_acl_right_after_a_restart)
{
    struct kafka_acl_creation acl = {
        ACL_TOPIC,     ask_text("a"), ACL_LITERAL, ask_text("User:ann"),
        ask_text("*"), ACL_READ,      ACL_ALLOW};
    start(1);
    cluster_sim_crash(world.cluster, 0);
    cluster_sim_start_nodes(world.cluster, 1);
    CHECK_TEXT(ASK(CreateAcls, "error_code", .create_acls = {{&acl}, 1}), "0");
    cluster_sim_destroy(world.cluster);
}

static const char *update_feature(int16_t version, bool is_dry_run)
{
    struct kafka_feature_update update = {ask_text("share.version"), version, false, 1};

    return ASK(UpdateFeatures, "error_code", .update_features = {0, {&update}, 1, is_dry_run});
}

TEST(kafka_cluster, keeps_every_feature_turned_on)
{
    start(1);
    CHECK_TEXT(update_feature(2, true), "0");
    CHECK_TEXT(update_feature(2, false), "0");
    CHECK_TEXT(update_feature(0, false), "95");
    cluster_sim_destroy(world.cluster);
}

TEST(kafka_cluster, changes_the_replica_count_of_one_partition)
{
    struct kafka_create_partitions_request_topic more = {ask_text("a"), .count = 3};
    start(NODES);
    create("a", 2, 1);
    CHECK_TEXT(resize(0, 3, false), "0 38");
    CHECK_TEXT(resize(0, 3, true), "0 0");
    CHECK_TEXT(resize(0, 0, false), "0 0");
    CHECK_INT(topic_of("a")->partitions->replica_count, 1);
    CHECK_TEXT(resize(0, 3, true), "0 0");
    CHECK_TEXT(ASK(CreatePartitions, "error_code", .create_partitions = {{&more}, 1, 0, false}),
               "0");
    run_seconds(10);
    CHECK_INT(view_leader(topic_of("a")->partitions).in_sync, 7);
    CHECK(!topic_of("a")->partitions->is_reassigning);
    CHECK_TEXT(ASK(UnregisterBroker, "error_code", .unregister_broker = {3}), "44"); /* DRN-1 */

    /* With the topic's write quorum of 1, an election would need all three replicas. */
    int32_t leader = view_leader(topic_of("a")->partitions).node.value;
    world.node = leader % NODES;
    cluster_sim_crash(world.cluster, leader - 1);
    run_seconds(10);
    int32_t next = view_leader(topic_of("a")->partitions).node.value;
    CHECK(next != 0 && next != leader);
    cluster_sim_start(world.cluster, leader - 1);
    run_seconds(10);

    for (int32_t number = 1; number < 3; number++) {
        CHECK_INT(topic_of("a")->topic.rules.voter_count, 1);
        CHECK_TEXT(resize(number, 3, true), "0 0");
    }
    CHECK_INT(topic_of("a")->topic.rules.voter_count, 3);
    cluster_sim_destroy(world.cluster);
}

SLOW_TEST(kafka_cluster, partitions_are_resized_under_faults)
{
    enum { RUNS = 3 };

    static struct fuzz_options options;
    static struct fuzz_result result;
    uint64_t moves = 0;

    for (uint64_t seed = 1, count = 0; count < RUNS; seed++) {
        fuzz_options_draw(case_seed(seed), &options);
        if (options.move_ns > 0) {
            options.resizes_partitions = true;
            print_message("# seed %" PRIu64 "\n", seed);
            fuzz_run(&options, &result);
            CHECK_TEXT(result.violation, "");
            moves += result.counts[FUZZ_COUNT_reassignments];
            count++;
        }
    }
    CHECK_REACHED(moves > RUNS);
}

/* Send @count requests on a new connection, and return by how many seconds it is paused. */
static uint32_t pause_after(const char *user, const char *client, uint64_t count)
{
    struct session session;
    world.access.is_enabled = true;
    session_init(&session, broker(), "a:1");
    session_set_certificate(&session, user);
    if (client) {
        session_set_client_id(&session, ask_text(client));
    }
    session_charge(&session, QUOTA_REQUESTS, count);
    uint32_t seconds = session_throttle_ms(&session) / 1000;
    session_deinit(&session);
    world.access.is_enabled = false;
    return seconds;
}

TEST(kafka_cluster, quotas_of_client_ids_follow_kafkas_precedence)
{
    static const char *const entities[][2] = {{nullptr, "*"}, {nullptr, "app"}, {"*", nullptr},
                                              {"*", "*"},     {"*", "app"},     {"ann", nullptr},
                                              {"ann", "*"},   {"ann", "app"}};
    struct kafka_quota_component app = {ask_text("client-id"), 0, ask_text("app")};
    start(1);
    world.access.super_users = "root";

    for (uint64_t index = 0, rate = 100; index < COUNT_OF(entities); index++, rate *= 2) {
        CHECK_TEXT(set_quota(entities[index][0], entities[index][1], (double)rate), "0");
        CHECK_INT(pause_after("ann", "app", 5 * rate), 4);
        CHECK_INT(pause_after("bob", "app", 0) == 4, !entities[index][0]);
        CHECK_INT(pause_after("ann", "other", 0) == 4, !entities[index][1]);
        CHECK_INT(pause_after("ann", nullptr, 0) == 4, !entities[index][1]);
        CHECK_INT(pause_after("root", "app", 0) == 4, index == 1);
        run_seconds(5);
    }
    CHECK_TEXT(ASK(DescribeClientQuotas, "entity_name", .describe_quotas = {{&app}, 1, true}),
               "app");
    CHECK_TEXT(ASK(DescribeClientQuotas, "entity_name", .describe_quotas = {{&app}, 1, false}),
               "app  app ann app");
    CHECK_TEXT(set_quota("*", "*", 1), "0");
    CHECK_TEXT(ASK(ListGroups, "throttle_time_ms", 0), "0");
    CHECK(strcmp(ASK(ListGroups, "throttle_time_ms", 0), "0") != 0);
    cluster_sim_destroy(world.cluster);
}

static const char *page(const char *topic, int32_t number, int32_t limit)
{
    struct kafka_partition_cursor cursor = {ask_text(topic), number};

    return ASK(DescribeTopicPartitions, "name topic_name partition_index",
               .describe_topic_partitions = {{nullptr}, 0, limit, {&cursor}, 1});
}

TEST(kafka_cluster, lists_partitions_in_pages)
{
    start(1);
    create("b", 2, 1);
    create("a", 3, 1);
    CHECK_TEXT(page("", 0, 2), "a 0 1 a 2");
    CHECK_TEXT(page("a", 2, 1), "a 2 b 0");
    CHECK_TEXT(page("a", 2, 3), "a 2 b 0 1");
    CHECK_TEXT(page("aa", 9, 0), "b 0 b 1");
    CHECK_TEXT(ASK(ListConfigResources, "resource_name resource_type", 0), "a 2 b 2 1 4");
    cluster_sim_destroy(world.cluster);
}

TEST(kafka_cluster, names_the_invalid_records_of_a_batch)
{
    uint8_t data[256];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){data, sizeof data});
    for (int index = 0; index < 4; index++) {
        const struct record record = {.key = index % 2 ? (struct bytes){0} : ask_text("key")};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    struct kafka_produce_request_partition partition = {
        0,
        {data, builder_seal(&builder, &BATCH_IDENTITY_NONE).count}};
    struct kafka_produce_request_topic topic = {.partition_data = &partition,
                                                .partition_data_count = 1};

    start(1);
    create("a", 1, 1);
    CHECK_TEXT(ASK(Produce, "error_code", .produce = {{0}, 1, 0, {&topic}, 1}), "100");
    memcpy(&topic.topic_id, &topic_of("a")->topic.id, sizeof topic.topic_id);
    CHECK_TEXT(ASK(Produce, "error_code batch_index", .produce = {{0}, 1, 0, {&topic}, 1}),
               "87 1 3");
    cluster_sim_destroy(world.cluster);
}

TEST(kafka_cluster, commits_offsets_by_topic_id_for_the_empty_group)
{
    struct kafka_offset_commit_request_partition offset = {.committed_offset = 7};
    struct kafka_offset_commit_request_topic topic = {.partitions = &offset, .partitions_count = 1};
    const union kafka_request commit = {.offset_commit = {.generation_id_or_member_epoch = -1,
                                                          .topics = &topic,
                                                          .topics_count = 1}};
    struct kafka_offset_fetch_request_topic wanted = {.partition_indexes = &offset.partition_index,
                                                      .partition_indexes_count = 1};
    struct kafka_offset_fetch_request_group group = {.member_epoch = -1,
                                                     .topics = &wanted,
                                                     .topics_count = 1};
    const union kafka_request fetch = {.offset_fetch = {.groups = &group, .groups_count = 1}};

    start(1);
    create("a", 1, 1);
    (void)ASK(FindCoordinator, "error_code", 0);
    run_seconds(3);
    CHECK_TEXT(ask(KAFKA_API_OffsetCommit, " error_code ", &commit), "100");
    CHECK_TEXT(ask(KAFKA_API_OffsetFetch, " error_code ", &fetch), "100 0");
    memcpy(&topic.topic_id, &topic_of("a")->topic.id, sizeof topic.topic_id);
    wanted.topic_id = topic.topic_id;
    CHECK_TEXT(ask(KAFKA_API_OffsetCommit, " error_code ", &commit), "0");
    CHECK_TEXT(ask(KAFKA_API_OffsetFetch, " committed_offset ", &fetch), "7");
    CHECK_TEXT(ASK(ListGroups, "group_id group_state", 0), "Empty");
    cluster_sim_destroy(world.cluster);
}

TEST(kafka_cluster, filters_transactions_by_a_pattern)
{
    static const char *const ids[] = {"pay", "pay-1", "repay-1"};
    static const char *const patterns[][2] = {{"pay-\\d", "0 pay-1"}, {"a", "0"}, {"(", "128"}};

    start(1);
    (void)ASK(FindCoordinator, "error_code", .find_coordinator.key_type = 1);
    run_seconds(3);
    for (size_t index = 0; index < COUNT_OF(ids); index++) {
        CHECK_TEXT(ASK(InitProducerId, "error_code",
                       .init_producer_id = {ask_text(ids[index]), 1000, -1, -1}),
                   "0");
    }
    for (size_t index = 0; index < COUNT_OF(patterns); index++) {
        CHECK_TEXT(
            ASK(ListTransactions, "error_code transactional_id",
                .list_transactions = {.duration_filter = -1,
                                      .transactional_id_pattern = ask_text(patterns[index][0])}),
            patterns[index][1]);
    }
    cluster_sim_destroy(world.cluster);
}
