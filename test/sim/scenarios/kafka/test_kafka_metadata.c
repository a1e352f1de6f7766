/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of Kafka's Metadata request on a simulated cluster. Covers protocol/kafka/metadata.c and
 * node/shard/referrals.c. */
#include "base/time_units.h"
#include "lib/case.h"
#include "node/broker_shard.h"
#include "node/shard/health.h"
#include "node/shard/metadata_view.h"
#include "sim/cluster/client.h"
#include "sim/cluster/kafka_client.h"

enum { NODES = 3, TOPICS_MAX = 8, VERSION = 12 };

/* What a node has answered. */
struct answer {
    bool has_response;
    bool is_closed;
    uint32_t broker_count;
    uint32_t topic_count;

    struct {
        int16_t error;
        struct kafka_uuid id;
        uint32_t partition_count;
        int32_t leader;
        uint32_t in_sync_count;
    } topics[TOPICS_MAX];
};

static void on_response(void *ctx, const struct kafka_header *, union kafka_response *response)
{
    struct answer *answer = ctx;
    answer->has_response = true;
    answer->broker_count = response->metadata.brokers_count;
    answer->topic_count = response->metadata.topics_count;
    for (uint32_t index = 0; index < answer->topic_count && index < TOPICS_MAX; index++) {
        const struct kafka_metadata_response_topic *topic = &response->metadata.topics[index];
        answer->topics[index].error = topic->error_code;
        answer->topics[index].id = topic->topic_id;
        answer->topics[index].partition_count = topic->partitions_count;
        if (topic->partitions_count > 0) {
            answer->topics[index].leader = topic->partitions[0].leader_id;
            answer->topics[index].in_sync_count = topic->partitions[0].isr_nodes_count;
        }
    }
}

static void on_close(void *ctx)
{
    ((struct answer *)ctx)->is_closed = true;
}

/* Send @request to the last shard of node @number. */
static struct answer ask(struct cluster_sim *cluster,
                         int32_t number,
                         int16_t version,
                         struct kafka_metadata_request request)
{
    struct answer answer = {0};
    struct kafka_client client = {.on_response = on_response, .on_close = on_close, .ctx = &answer};
    CHECK(kafka_client_connect(&client, cluster, number,
                               cluster_sim_shard_count(cluster, number) - 1));
    kafka_client_send(&client, KAFKA_API_Metadata, version,
                      &(union kafka_request){.metadata = request});
    for (int turn = 0; turn < 1000 && !answer.has_response && !answer.is_closed; turn++) {
        cluster_sim_run(cluster, 10 * NS_PER_MS);
    }
    cluster_sim_run(cluster, 10 * NS_PER_MS);
    kafka_client_disconnect(&client);
    kafka_client_deinit(&client);
    return answer;
}

static struct answer ask_for(struct cluster_sim *cluster,
                             int32_t number,
                             const char *name,
                             bool may_create)
{
    struct kafka_metadata_request_topic topic = {.name = ask_text(name)};
    return ask(cluster, number, VERSION,
               (struct kafka_metadata_request){.topics = &topic,
                                               .topics_count = 1,
                                               .allow_auto_topic_creation = may_create});
}

static struct cluster_sim *start_cluster(void)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);
    CHECK_INT(ask_create(cluster, NODES, ASK_TOPIC, 1), PYR_OK);
    cluster_sim_run(cluster, 3 * NS_PER_S);
    return cluster;
}

TEST(kafka_metadata, selects_topics_by_name_and_id_and_lists_each_once)
{
    struct cluster_sim *cluster = start_cluster();
    const struct answer all = ask(cluster, 2, VERSION, (struct kafka_metadata_request){0});
    struct kafka_metadata_request_topic topics[] = {
        {.name = ask_text(ASK_TOPIC)}, {.topic_id = all.topics[0].id},
        {.topic_id = {{1}}},           {.name = ask_text("a/b")},
        {.name = ask_text("missing")}, {.name = ask_text("missing")}};
    const struct kafka_metadata_request empty = {.topics = topics};
    const struct kafka_metadata_request named = {.topics = topics, .topics_count = 6};

    const struct answer answer = ask(cluster, 2, VERSION, named);

    CHECK_INT(all.broker_count, NODES);
    CHECK_INT(all.topic_count, 1);
    CHECK_INT(all.topics[0].in_sync_count, NODES);
    CHECK_INT(answer.topic_count, 4);
    CHECK_INT(answer.topics[0].error, KAFKA_UNKNOWN_TOPIC_ID);
    CHECK_INT(answer.topics[1].error, KAFKA_INVALID_TOPIC_EXCEPTION);
    CHECK_INT(answer.topics[2].error, KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
    CHECK_INT(answer.topics[3].leader, all.topics[0].leader);
    CHECK_INT(ask(cluster, 2, 11, named).topics[0].error, KAFKA_INVALID_REQUEST);
    CHECK_INT(ask(cluster, 2, 0, empty).topic_count, 1);
    CHECK_INT(ask(cluster, 2, 1, empty).topic_count, 0);
    cluster_sim_destroy(cluster);
}

/* The followers of the metadata log learn of the commit only from the next heartbeat. */
TEST(kafka_metadata, shows_a_topic_that_another_node_has_just_created)
{
    struct cluster_sim *cluster = start_cluster();

    for (int32_t number = 0; number < NODES; number++) {
        const char name[] = {(char)('a' + number), 0};
        CHECK_INT(ask_create(cluster, NODES, name, (uint8_t)(2 + number)), PYR_OK);
        CHECK_INT(ask_for(cluster, number, name, false).topics[0].partition_count, 1);
    }
    cluster_sim_destroy(cluster);
}

/* Only the node that takes the request for a topic waits until it has learned of the leaders. */
TEST(kafka_metadata, never_lists_a_new_topic_without_its_leader)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);

    for (int32_t number = 0; number < 2 * NODES; number++) {
        const char name[] = {(char)('a' + number), 0};
        const int32_t asked = number % NODES;
        /* This returns as soon as the controller has committed the topic. */
        CHECK_INT(ask_create(cluster, NODES, name, (uint8_t)(1 + number)), PYR_OK);
        if (number < NODES) {
            CHECK(ask_for(cluster, asked, name, false).topics[0].leader > 0);
        } else {
            const struct kafka_metadata_request all = {0};
            CHECK(ask(cluster, asked, VERSION, all).topics[number].leader > 0);
        }
    }
    cluster_sim_destroy(cluster);
}

TEST(kafka_metadata, creates_a_topic_on_any_node_and_waits_for_its_leader)
{
    struct cluster_sim *cluster = cluster_sim_bootstrap(NODES, 1);

    for (int32_t number = 0; number < NODES; number++) {
        const char name[] = {(char)('a' + number), 0};
        struct broker_node *node =
            bytes_unconst(broker_node_of(cluster_sim_broker(cluster, number, 0)));
        node->config.numbers[CLUSTER_CONFIG_AUTO_CREATE] = false;
        CHECK_INT(ask_for(cluster, number, name, true).topics[0].error,
                  KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
        node->config.numbers[CLUSTER_CONFIG_AUTO_CREATE] = true;
        node->config.numbers[CLUSTER_CONFIG_PARTITIONS] = 4;

        const struct answer answer = ask_for(cluster, number, name, true);

        CHECK_INT(answer.topics[0].partition_count, 4);
        CHECK(answer.topics[0].leader > 0);
    }
    CHECK_INT(ask_for(cluster, 0, "__share_group_state", true).topics[0].error,
              KAFKA_UNKNOWN_TOPIC_OR_PARTITION);
    cluster_sim_destroy(cluster);
}

TEST(kafka_metadata, reports_a_deletion_before_it_lists_the_topic_that_it_has_created_again)
{
    struct cluster_sim *cluster = start_cluster();
    struct broker_node *node = bytes_unconst(broker_node_of(cluster_sim_broker(cluster, 0, 0)));
    node->config.numbers[CLUSTER_CONFIG_AUTO_CREATE] = true;
    node->config.numbers[CLUSTER_CONFIG_PARTITIONS] = 4;
    CHECK_INT(ask_delete_or_restore(cluster, NODES, WIRE_TOPIC_DELETE, ASK_TOPIC, 2), PYR_OK);

    CHECK_INT(ask_for(cluster, 0, ASK_TOPIC, true).topics[0].error,
              KAFKA_UNKNOWN_TOPIC_OR_PARTITION);

    CHECK_INT(ask_for(cluster, 0, ASK_TOPIC, false).topics[0].partition_count, 4);
    cluster_sim_destroy(cluster);
}

TEST(kafka_metadata, of_an_isolated_node_denies_no_topic_and_sends_the_client_away)
{
    struct cluster_sim *cluster = start_cluster();
    cluster_sim_cut(cluster, 0, 2, true);
    cluster_sim_cut(cluster, 1, 2, true);
    cluster_sim_run(cluster, 8 * NS_PER_S);
    CHECK_INT(ask_create(cluster, NODES - 1, "late", 2), PYR_OK);

    const struct answer late = ask_for(cluster, 2, "late", false);
    const struct answer all = ask(cluster, 2, VERSION, (struct kafka_metadata_request){0});

    CHECK_INT(late.topics[0].error, KAFKA_LEADER_NOT_AVAILABLE);
    CHECK_INT(late.broker_count, NODES);
    CHECK(late.is_closed);
    CHECK(all.is_closed && !all.has_response);
    CHECK_INT(ask_for(cluster, 2, ASK_TOPIC, false).topics[0].leader, -1);
    CHECK_INT(ask_for(cluster, 0, "late", false).broker_count, NODES - 1);
    cluster_sim_destroy(cluster);
}

/* Return a node that is not the controller, so that the others keep current metadata. */
static int32_t node_after_controller(struct cluster_sim *cluster)
{
    return service_metadata(cluster_sim_broker(cluster, 0, 0))->controller.value % NODES;
}

TEST(kafka_metadata, lists_a_silent_node_for_nine_seconds)
{
    struct cluster_sim *cluster = start_cluster();
    int32_t gone = node_after_controller(cluster);
    int32_t asked = (gone + 1) % NODES;

    cluster_sim_crash(cluster, gone);

    cluster_sim_run(cluster, 8 * NS_PER_S);
    const struct answer answer = ask_for(cluster, asked, ASK_TOPIC, false);
    CHECK_INT(answer.broker_count, NODES);
    CHECK(answer.topics[0].leader > 0 && answer.topics[0].leader != gone + 1);
    cluster_sim_run(cluster, 2 * NS_PER_S);
    CHECK_INT(ask_for(cluster, asked, ASK_TOPIC, false).broker_count, NODES - 1);
    cluster_sim_destroy(cluster);
}

/* Check that the node @number names @leader, and keeps the connection open. */
static void check_refers_to(struct cluster_sim *cluster, int32_t number, int32_t leader)
{
    const struct answer answer = ask_for(cluster, number, ASK_TOPIC, false);

    CHECK(answer.has_response && !answer.is_closed);
    CHECK_INT(answer.topics[0].leader, leader);
}

TEST(kafka_metadata, lists_a_stopping_node_until_its_clients_have_moved)
{
    struct cluster_sim *cluster = start_cluster();
    int32_t gone = node_after_controller(cluster);
    int32_t asked = (gone + 1) % NODES;

    broker_stay_listed(cluster_sim_broker(cluster, gone, 0));
    cluster_sim_stop(cluster, gone);

    cluster_sim_run(cluster, 1500 * NS_PER_MS);
    const struct answer answer = ask_for(cluster, asked, ASK_TOPIC, false);
    CHECK_INT(answer.broker_count, NODES);
    CHECK(answer.topics[0].leader > 0 && answer.topics[0].leader != gone + 1);
    CHECK(!broker_is_stopped(cluster_sim_broker(cluster, gone, 0)));
    check_refers_to(cluster, gone, answer.topics[0].leader);
    CHECK(!broker_is_unlisted(cluster_sim_broker(cluster, gone, 0)));
    cluster_sim_run(cluster, 550 * NS_PER_MS);
    /* A client that connected just before the listeners closed still gets current metadata. */
    CHECK(broker_is_unlisted(cluster_sim_broker(cluster, gone, 0)));
    check_refers_to(cluster, gone, answer.topics[0].leader);
    CHECK_INT(ask_for(cluster, asked, ASK_TOPIC, false).broker_count, NODES - 1);
    cluster_sim_destroy(cluster);
}

TEST(kafka_metadata, drops_a_stopping_node_at_once_and_lists_it_after_its_restart)
{
    struct cluster_sim *cluster = start_cluster();
    int32_t gone = node_after_controller(cluster);
    int32_t asked = (gone + 1) % NODES;

    cluster_sim_stop(cluster, gone);

    cluster_sim_run(cluster, 10 * NS_PER_MS);
    CHECK_INT(ask_for(cluster, asked, ASK_TOPIC, false).broker_count, NODES - 1);
    cluster_sim_run(cluster, 4 * NS_PER_S);
    CHECK_INT(ask_for(cluster, asked, ASK_TOPIC, false).broker_count, NODES - 1);
    cluster_sim_start(cluster, gone);
    cluster_sim_run(cluster, NS_PER_S);
    CHECK_INT(ask_for(cluster, asked, ASK_TOPIC, false).broker_count, NODES);
    cluster_sim_destroy(cluster);
}

/* -- The advertised address -- */

enum verdict { VERDICT_HEALTHY, VERDICT_WARNING, VERDICT_PROBLEM };

/* How a client behaves for twenty seconds. */
struct polling {
    int16_t api;
    const char *topic; /* NULL for all. */
    uint64_t pause_s;
    bool reconnects;
};

static void ignore_response(void *, const struct kafka_header *, union kafka_response *)
{
}

static enum verdict poll_single_node(struct cluster_sim *cluster, struct polling polling)
{
    struct answer answer = {0};
    struct kafka_client client = {.on_response = ignore_response,
                                  .on_close = on_close,
                                  .ctx = &answer};
    struct kafka_metadata_request_topic topic = {0};
    union kafka_request request;

    memset(&request, 0, sizeof request);
    if (polling.api == KAFKA_API_FindCoordinator) {
        request.find_coordinator.key = ask_text("readers");
    } else if (polling.topic) {
        topic.name = ask_text(polling.topic);
        request.metadata = (struct kafka_metadata_request){.topics = &topic, .topics_count = 1};
    }
    for (uint64_t time_s = 0; time_s < 20; time_s += polling.pause_s) {
        CHECK(client.connection || kafka_client_connect(&client, cluster, 0, 0));
        kafka_client_send(&client, polling.api, 1, &request);
        cluster_sim_run(cluster, polling.pause_s * NS_PER_S);
        if (polling.reconnects) {
            kafka_client_disconnect(&client);
        }
    }
    kafka_client_disconnect(&client);
    kafka_client_deinit(&client);

    struct broker_shard *broker = cluster_sim_broker(cluster, 0, 0);
    if (health_problem_count(broker, true) > 0) {
        return VERDICT_PROBLEM;
    }
    return health_last_error(broker, "address_unused") ? VERDICT_WARNING : VERDICT_HEALTHY;
}

TEST(kafka_metadata, reports_clients_that_keep_asking_and_never_arrive)
{
    static const struct {
        struct polling polling;
        enum verdict verdict;
    } steps[] = {
        {{KAFKA_API_Metadata, ASK_TOPIC, 1, false}, VERDICT_PROBLEM},
        {{KAFKA_API_Metadata, nullptr, 1, false}, VERDICT_HEALTHY},
        {{KAFKA_API_Metadata, "missing", 1, false}, VERDICT_HEALTHY},
        {{KAFKA_API_Metadata, ASK_TOPIC, 5, false}, VERDICT_HEALTHY},
        {{KAFKA_API_Metadata, ASK_TOPIC, 5, true}, VERDICT_HEALTHY},
        {{KAFKA_API_Metadata, ASK_TOPIC, 2, true}, VERDICT_WARNING},
        {{KAFKA_API_FindCoordinator, nullptr, 1, false}, VERDICT_PROBLEM},
        {{KAFKA_API_ListGroups, nullptr, 5, false}, VERDICT_HEALTHY}, /* A client arrives. */
        {{KAFKA_API_Metadata, ASK_TOPIC, 1, false}, VERDICT_HEALTHY},
    };
    struct cluster_sim *cluster = cluster_sim_bootstrap(1, 1);
    CHECK_INT(ask_create(cluster, 1, ASK_TOPIC, 1), PYR_OK);

    for (size_t index = 0; index < COUNT_OF(steps); index++) {
        CHECK_INT(poll_single_node(cluster, steps[index].polling), steps[index].verdict);
    }
    cluster_sim_destroy(cluster);
}
