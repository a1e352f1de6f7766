/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of the administrative Kafka requests that Debian's librdkafka cannot send. Covers
 * protocol/kafka/admin.c, protocol/kafka/topics.c, protocol/kafka/configs.c and
 * protocol/kafka/replicas.c, and the cluster settings in metadata/cluster_config.c,
 * node/service/settings.c and cli/cluster/settings.c, together with
 * test/cluster/test_kafka_admin.py. test/cluster/test_kafka_settings.py covers
 * protocol/kafka/broker_facts.c and metadata/move_throttle.c.
 */
#include <stdio.h>

#include "base/strbuf.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "node/service/service.h"
#include "node/shard/metadata_view.h"
#include "sim/cluster/client.h"
#include "sim/cluster/kafka_client.h"

enum { NODES = 4, TIMEOUT_MS = 20000, TOPIC_RESOURCE = 2, BROKER_RESOURCE = 4 };

/* The parts of a response that the tests compare, as text. */
struct answer {
    bool has_response;
    char text[128];
};

static void put_ids(struct strbuf *text, const char *title, const int32_t *ids, uint32_t count)
{
    strbuf_put(text, title);
    for (uint32_t index = 0; index < count; index++) {
        strbuf_format(text, "%d", ids[index]);
    }
}

static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct answer *answer = ctx;
    struct strbuf text = strbuf_of(answer->text, sizeof answer->text);
    int code = KAFKA_NONE;

    answer->has_response = true;
    if (header->key == KAFKA_API_CreateTopics) {
        code = response->create_topics.topics->error_code;
    } else if (header->key == KAFKA_API_DeleteTopics) {
        const struct kafka_delete_topics_result *last =
            &response->delete_topics.responses[response->delete_topics.responses_count - 1];
        code = last->error_code;
        strbuf_put_bytes(&text, last->name);
    } else if (header->key == KAFKA_API_IncrementalAlterConfigs) {
        code = response->incremental_alter_configs.responses->error_code;
    } else if (header->key == KAFKA_API_AlterPartitionReassignments) {
        code = response->alter_partition_reassignments.responses->partitions->error_code;
    } else if (header->key == KAFKA_API_ElectLeaders) {
        CHECK_INT(response->elect_leaders.replica_election_results->partition_result_count, 1);
        code = response->elect_leaders.replica_election_results->partition_result->error_code;
    } else if (header->key == KAFKA_API_DescribeLogDirs) {
        strbuf_format(&text, "%u topics", response->describe_log_dirs.results->topics_count);
    } else if (response->list_partition_reassignments.topics_count > 0) {
        const struct kafka_ongoing_partition_reassignment *row =
            response->list_partition_reassignments.topics->partitions;
        put_ids(&text, "", row->replicas, row->replicas_count);
        put_ids(&text, " +", row->adding_replicas, row->adding_replicas_count);
        put_ids(&text, " -", row->removing_replicas, row->removing_replicas_count);
    }
    if (code != KAFKA_NONE) {
        strbuf_format(&text, "error %d", code);
    }
}

static void on_close(void *)
{
    CHECK(false);
}

/* Send @request to node @number, and check that the response is @expected, and that the node never
 * has to stop reading other requests. */
static void expect(struct cluster_sim *cluster,
                   int32_t number,
                   int16_t key,
                   const union kafka_request *request,
                   const char *expected)
{
    struct answer answer = {0};
    struct kafka_client client = {.on_response = on_response, .on_close = on_close, .ctx = &answer};
    int version = key == KAFKA_API_CreateTopics || key == KAFKA_API_DeleteTopics      ? 6
                  : key == KAFKA_API_DescribeLogDirs || key == KAFKA_API_ElectLeaders ? 2
                                                                                      : 0;

    CHECK(kafka_client_connect(&client, cluster, number, 1));
    kafka_client_send(&client, key, (int16_t)version, request);
    for (int turn = 0; turn < TIMEOUT_MS && !answer.has_response; turn++) {
        cluster_sim_run(cluster, NS_PER_MS);
        CHECK(!service_is_overloaded(
            cluster_sim_broker(cluster, number, 1 % cluster_sim_shard_count(cluster, number))));
    }
    kafka_client_disconnect(&client);
    kafka_client_deinit(&client);
    CHECK(answer.has_response);
    CHECK_TEXT(answer.text, expected);
}

/* Start a cluster with a topic whose only partition is on nodes 1 and 2. */
static struct cluster_sim *start_cluster(void)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    struct kafka_create_topics_request_assignment nodes = {.broker_ids = (const int32_t[]){1, 2},
                                                           .broker_ids_count = 2};
    struct kafka_create_topics_request_topic topic = {.name = ask_text(ASK_TOPIC),
                                                      .num_partitions = -1,
                                                      .replication_factor = -1,
                                                      .assignments = &nodes,
                                                      .assignments_count = 1};

    expect(cluster, 3, KAFKA_API_CreateTopics,
           &(union kafka_request){.create_topics = {.topics = &topic, .topics_count = 1}}, "");
    cluster_sim_run(cluster, 3 * NS_PER_S);
    return cluster;
}

/* Move the partition to the nodes in @digits, or cancel its reassignment if that is NULL. */
static void reassign(struct cluster_sim *cluster, const char *digits, const char *expected)
{
    int32_t ids[REPLICATION_FACTOR_MAX];
    struct kafka_reassignable_partition partition = {.replicas = digits ? ids : nullptr};
    struct kafka_reassignable_topic topic = {.name = ask_text(ASK_TOPIC),
                                             .partitions = &partition,
                                             .partitions_count = 1};

    for (; digits && *digits; digits++) {
        ids[partition.replicas_count++] = *digits - '0';
    }
    expect(cluster, 3, KAFKA_API_AlterPartitionReassignments,
           &(union kafka_request){
               .alter_partition_reassignments = {.topics = &topic, .topics_count = 1}},
           expected);
}

static void expect_moves(struct cluster_sim *cluster, const char *expected)
{
    expect(cluster, 3, KAFKA_API_ListPartitionReassignments, &(union kafka_request){0}, expected);
}

static const struct view_partition *partition_of(struct cluster_sim *cluster)
{
    const struct metadata_view *view = service_metadata(cluster_sim_broker(cluster, 3, 0));
    return view_topic_by_name(view, ask_text(ASK_TOPIC))->partitions;
}

TEST(kafka_admin, reassigns_and_cancels)
{
    struct cluster_sim *cluster = start_cluster();

    reassign(cluster, nullptr, "error 85");
    reassign(cluster, "19", "error 39");
    reassign(cluster, "13", "");
    cluster_sim_pause(cluster, 2, true);
    expect_moves(cluster, "132 +3 -2");
    cluster_sim_run(cluster, 5 * NS_PER_S);
    reassign(cluster, nullptr, "");
    cluster_sim_pause(cluster, 2, false);
    cluster_sim_run(cluster, 20 * NS_PER_S);
    expect_moves(cluster, "");
    CHECK_INT(partition_of(cluster)->replicas[1].value, 2);
    expect(cluster, 3, KAFKA_API_DescribeLogDirs, &(union kafka_request){0}, "0 topics");

    reassign(cluster, "412", "");
    cluster_sim_run(cluster, 20 * NS_PER_S);
    expect_moves(cluster, "");
    CHECK_INT(partition_of(cluster)->replica_count, 3);
    expect(cluster, 3, KAFKA_API_DescribeLogDirs, &(union kafka_request){0}, "1 topics");
    cluster_sim_destroy(cluster);
}

TEST(kafka_admin, elects_the_preferred_leader)
{
    struct cluster_sim *cluster = start_cluster();
    struct kafka_topic_partitions topic = {.name = ask_text(ASK_TOPIC),
                                           .partition_indexes = (const int32_t[]){0, 0},
                                           .partition_indexes_count = 2}; /* It is answered once. */
    const union kafka_request request = {.elect_leaders = {.topic_partitions = &topic,
                                                           .topic_partitions_count = 1,
                                                           .timeout_ms = TIMEOUT_MS}};

    /* The second request goes to the leader itself. */
    for (int round = 0; round < 2; round++) {
        int32_t leader = view_leader(partition_of(cluster)).node.value;
        reassign(cluster, leader == 1 ? "21" : "12", "");
        expect(cluster, round == 0 ? 3 : leader - 1, KAFKA_API_ElectLeaders, &request, "");
        cluster_sim_run(cluster, 2 * NS_PER_S);
        CHECK_INT(view_leader(partition_of(cluster)).node.value, 3 - leader);
        expect(cluster, 3, KAFKA_API_ElectLeaders, &request, "error 84");
    }
    cluster_sim_destroy(cluster);
}

static bool is_serving(struct cluster_sim *cluster, struct node_id node)
{
    return view_node_is_serving(service_metadata(cluster_sim_broker(cluster, 3, 0)), node);
}

TEST(kafka_admin, a_stopped_node_is_not_a_leader_to_keep)
{
    struct cluster_sim *cluster = start_cluster();
    struct kafka_topic_partitions topic = {.name = ask_text(ASK_TOPIC),
                                           .partition_indexes = (const int32_t[]){0},
                                           .partition_indexes_count = 1};
    union kafka_request request = {.elect_leaders = {.topic_partitions = &topic,
                                                     .topic_partitions_count = 1,
                                                     .timeout_ms = TIMEOUT_MS}};
    struct node_id leader = view_leader(partition_of(cluster)).node;

    CHECK_INT(leader.value, 1);
    cluster_sim_crash(cluster, 1); /* The follower, which cannot take over then. */
    cluster_sim_stop(cluster, 0);
    for (int turn = 0; is_serving(cluster, leader); turn++) {
        CHECK(turn < TIMEOUT_MS);
        cluster_sim_run(cluster, NS_PER_MS);
    }
    expect(cluster, 3, KAFKA_API_ElectLeaders, &request, "error 80");
    request.elect_leaders.election_type = 1; /* Unclean. */
    expect(cluster, 3, KAFKA_API_ElectLeaders, &request, "error 83");
    cluster_sim_destroy(cluster);
}

TEST(kafka_admin, alters_configurations_incrementally)
{
    static const struct {
        const char *resource;
        const char *name;
        const char *value;
        int8_t operation;
        const char *expected;
    } cases[] = {
        {ASK_TOPIC, "cleanup.policy", "compact", 2, ""},
        {ASK_TOPIC, "retention.ms", "1", 2, "error 40"},
        {ASK_TOPIC, "retention.ms", nullptr, 0, "error 42"},
        {ASK_TOPIC, "retention.ms", nullptr, 1, ""},
        {ASK_TOPIC, "retention.ms", "1", -1, "error 42"},
        {"missing", "retention.ms", "1", 0, "error 3"},
        {"4", "leader.replication.throttled.rate", "1000", 0, ""},
        {"4", "num.partitions", "2", 0, "error 42"},
        {"4", "log.retention.ms", "2", 0, "error 42"},
        {"", "num.partitions", "7", 0, ""},
        {"", "num.partitions", "0", 0, "error 42"},
        {"", "log.retention.ms", "5000", 0, ""},
        {"", "log.retention.ms", nullptr, 1, ""},
        {"", "no.such.setting", nullptr, 1, ""},
        {ASK_TOPIC, "no.such.setting", nullptr, 1, ""},
        {"", "log.cleanup.policy", "compact", 2, "error 42"},
        {"", "node.data_dir", "elsewhere", 0, "error 42"},
    };
    struct cluster_sim *cluster = start_cluster();

    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        struct kafka_incremental_alter_configs_config config = {
            .name = ask_text(cases[index].name),
            .config_operation = cases[index].operation,
            .value = cases[index].value ? ask_text(cases[index].value) : (struct bytes){0}};
        struct kafka_incremental_alter_configs_resource resource = {
            .resource_type = strlen(cases[index].resource) <= 1 ? BROKER_RESOURCE : TOPIC_RESOURCE,
            .resource_name = ask_text(cases[index].resource),
            .configs = &config,
            .configs_count = 1};
        expect(cluster, 3, KAFKA_API_IncrementalAlterConfigs,
               &(union kafka_request){
                   .incremental_alter_configs = {.resources = &resource, .resources_count = 1}},
               cases[index].expected);
    }
    const struct metadata_view *view = service_metadata(cluster_sim_broker(cluster, 3, 0));
    CHECK_INT(topic_config_number(&view_topic_by_name(view, ask_text(ASK_TOPIC))->topic,
                                  TOPIC_CONFIG_CLEANUP),
              TOPIC_CLEANUP_COMPACT_DELETE);
    CHECK_INT(cluster_config_or(&view->shared_config, CLUSTER_CONFIG_PARTITIONS, -1), 7);
    CHECK_INT(cluster_config_or(&view->config, CLUSTER_CONFIG_LEADER_THROTTLE, -1), 1000);
    CHECK(!view->config.is_set[cluster_config_key_of(TOPIC_CONFIG_RETENTION_MS)]);
    cluster_sim_destroy(cluster);
}

TEST(kafka_admin, deletes_a_topic_by_id)
{
    struct cluster_sim *cluster = start_cluster();
    struct kafka_delete_topics_request_topic topic = {.name = {0}};
    const union kafka_request request = {.delete_topics = {.topics = &topic, .topics_count = 1}};

    expect(cluster, 3, KAFKA_API_DeleteTopics, &request, "error 42");
    memcpy(topic.topic_id.value, partition_of(cluster)->log.value, LOG_ID_TOPIC_BYTES);
    expect(cluster, 3, KAFKA_API_DeleteTopics, &request, ASK_TOPIC);
    expect(cluster, 3, KAFKA_API_DeleteTopics, &request, "error 100");
    cluster_sim_destroy(cluster);
}

TEST(kafka_admin, works_through_a_large_request_without_overloading_the_shard)
{
    enum { TOPICS = REQUESTS_MAX + 1, FEWER_TOPICS = 2500 };

    static char texts[TOPICS][8];
    static struct kafka_delete_topics_request_topic topics[TOPICS];
    struct cluster_sim *cluster = start_cluster();
    union kafka_request request = {.delete_topics = {.topics = topics}};

    for (int index = 0; index < TOPICS; index++) {
        (void)snprintf(texts[index], sizeof texts[index], "t%d", index);
        topics[index].name = ask_text(index == FEWER_TOPICS - 1 ? ASK_TOPIC : texts[index]);
    }
    request.delete_topics.topics_count = FEWER_TOPICS;
    expect(cluster, 3, KAFKA_API_DeleteTopics, &request, ASK_TOPIC);

    /* Without a controller, the whole request takes one timeout, not one for each window. */
    for (int32_t number = 0; number < 3; number++) {
        cluster_sim_crash(cluster, number);
    }
    request.delete_topics.topics_count = TOPICS;
    topics[TOPICS - 1].name = ask_text("last, ");
    expect(cluster, 3, KAFKA_API_DeleteTopics, &request, "last, error 7");
    cluster_sim_destroy(cluster);
}
