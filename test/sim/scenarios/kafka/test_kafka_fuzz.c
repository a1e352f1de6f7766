/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes every Kafka API in every version with well-formed but extreme requests, which are
 * generated from the codec's tables: duplicates, nulls, negative numbers, long strings and large
 * arrays. Names and ids mostly come from a small set, so that the requests reach real topics and
 * groups. The clients pipeline, stop reading and disconnect, while allocations fail and nodes
 * crash.
 *
 * No node may fail an assertion or leak memory. Every request must get one response, in order,
 * unless the connection is closed for a documented reason.
 *
 * Covers protocol/kafka/route.c and the handlers: protocol/kafka/produce.c, protocol/kafka/fetch.c,
 * protocol/kafka/offsets.c, protocol/kafka/metadata.c, protocol/kafka/groups.c,
 * protocol/kafka/groups_members.c, protocol/kafka/groups_offsets.c, protocol/kafka/groups_admin.c,
 * protocol/kafka/admin.c, protocol/kafka/topics.c, protocol/kafka/configs.c and
 * protocol/kafka/replicas.c. Set PYRALOG_FUZZ_SEEDS to FIRST-LAST to run other seeds.
 */
#include <stdlib.h>

#include "base/time_units.h"
#include "io/testing.h"
#include "lib/case.h"
#include "protocol/kafka/session.h"
#include "sim/cluster/kafka_fuzzer.h"

enum { NODES = 3, SEEDS = 8, STEPS = 1500 };

static uint64_t below(struct kafka_fuzzer *fuzzer, uint64_t end)
{
    return prng_below(&fuzzer->prng, end);
}

static int16_t any_key(struct kafka_fuzzer *fuzzer, struct kafka_fuzz_client *client)
{
    static const int16_t frequent[] = {KAFKA_API_Produce, KAFKA_API_Produce, KAFKA_API_Fetch,
                                       KAFKA_API_JoinGroup};
    int16_t key = client->next_key;
    client->next_key = -1;
    if (below(fuzzer, 4) == 0) {
        key = frequent[below(fuzzer, sizeof frequent / sizeof frequent[0])];
    }
    while (!kafka_handler_of(key)) {
        key = (int16_t)below(fuzzer, KAFKA_API_KEY_END);
        bool is_disruptive = key == KAFKA_API_SaslHandshake || key == KAFKA_API_SaslAuthenticate ||
                             key == KAFKA_API_DeleteTopics;
        key = (int16_t)(is_disruptive && below(fuzzer, 4) > 0 ? -1 : key);
    }
    return key;
}

static void send_any(struct kafka_fuzzer *fuzzer, struct kafka_fuzz_client *client)
{
    fuzzer->is_plausible = below(fuzzer, client->next_key >= 0 ? 6 : 2) > 0;
    const struct kafka_api *api = kafka_api_of(any_key(fuzzer, client));
    int16_t version = (int16_t)prng_between(&fuzzer->prng, api->version_first, api->version_last);
    union kafka_request request;
    kafka_fuzz_generate(client, api, version, &request);
    kafka_client_send(&client->kafka, api->key, version, &request);
}

/* Create the topics that most requests name, unless they exist. */
static void send_create_topics(struct kafka_fuzz_client *client)
{
    struct kafka_create_topics_request_topic topics[] = {
        {.name = bytes_of_text("t0"), .num_partitions = 2, .replication_factor = NODES},
        {.name = bytes_of_text("t1"), .num_partitions = 2, .replication_factor = 1}};
    const union kafka_request request = {.create_topics = {.topics = topics,
                                                           .topics_count = 2,
                                                           .timeout_ms = KAFKA_FUZZ_WAIT_MS_MAX}};
    kafka_client_send(&client->kafka, KAFKA_API_CreateTopics, 7, &request);
}

static void reconnect(struct kafka_fuzzer *fuzzer, struct kafka_fuzz_client *client)
{
    int32_t number = client->coordinator > 0 && below(fuzzer, 3) > 0
                         ? client->coordinator - 1
                         : (int32_t)below(fuzzer, NODES);
    if (!cluster_sim_is_up(fuzzer->cluster, number)) {
        cluster_sim_start(fuzzer->cluster, number);
    }
    io_testing_fail_allocation(
        io_loop_io(broker_loop(cluster_sim_broker(fuzzer->cluster, number, 0))), 0);
    kafka_client_disconnect(&client->kafka);
    CHECK(
        kafka_client_connect(&client->kafka, fuzzer->cluster, number, (uint32_t)below(fuzzer, 6)));
    client->may_wait = false;
    if (below(fuzzer, 4) == 0) {
        send_create_topics(client);
    }
}

static void inject_fault(struct kafka_fuzzer *fuzzer)
{
    int32_t number = (int32_t)below(fuzzer, NODES);
    if (!cluster_sim_is_up(fuzzer->cluster, number)) {
        return;
    }
    if (below(fuzzer, 100) == 0) {
        cluster_sim_crash(fuzzer->cluster, number);
    } else {
        struct io *io = io_loop_io(broker_loop(cluster_sim_broker(fuzzer->cluster, number, 0)));
        io_testing_fail_allocation(io, 1 + below(fuzzer, 12));
    }
}

static void step(struct kafka_fuzzer *fuzzer)
{
    struct kafka_fuzz_client *client = &fuzzer->clients[below(fuzzer, KAFKA_FUZZ_CLIENTS)];
    if (!client->kafka.connection || below(fuzzer, 25) == 0 ||
        client->kafka.pending_count == KAFKA_CLIENT_PENDING_MAX) {
        reconnect(fuzzer, client);
    }
    cluster_sim_stall(client->kafka.connection, below(fuzzer, 20) == 0);
    do {
        send_any(fuzzer, client);
    } while (below(fuzzer, 3) == 0 && client->kafka.pending_count < KAFKA_CLIENT_PENDING_MAX);
    if (fuzzer->has_faults && below(fuzzer, 3) == 0) {
        inject_fault(fuzzer);
    }
    cluster_sim_run(fuzzer->cluster,
                    below(fuzzer, below(fuzzer, 4) ? 2 * NS_PER_MS : 300 * NS_PER_MS));
}

static void run_seed(struct kafka_fuzzer *fuzzer, uint64_t seed)
{
    fuzzer->prng = prng_of(seed, 0);
    fuzzer->has_faults = seed % 2 == 0;
    fuzzer->cluster = cluster_sim_create(
        &(struct cluster_sim_options){.nodes = NODES,
                                      .seed = seed,
                                      .link_ns = NS_PER_MS / 5,
                                      .shards = {2, 3, 1},
                                      .mailbox_max = (uint32_t)(seed % 3),
                                      .is_verbose = getenv("PYRALOG_SIM_VERBOSE") != nullptr,
                                      .on_log = kafka_fuzzer_on_log,
                                      .on_exit = kafka_fuzzer_on_exit,
                                      .ctx = fuzzer});
    cluster_sim_start_nodes(fuzzer->cluster, NODES);
    kafka_fuzzer_init_clients(fuzzer);
    for (int count = 1; count <= STEPS; count++) {
        step(fuzzer);
        for (int index = 0; count % (STEPS / 3) == 0 && index < KAFKA_FUZZ_CLIENTS; index++) {
            kafka_fuzz_drain(&fuzzer->clients[index]);
        }
    }
    kafka_fuzzer_destroy_cluster(fuzzer);
}

TEST(kafka_fuzz, responds_to_every_request_in_order)
{
    static struct kafka_fuzzer fuzzer;
    char *range = getenv("PYRALOG_FUZZ_SEEDS");
    uint64_t first = range ? strtoull(range, &range, 10) : 1;
    uint64_t last = range ? (*range ? strtoull(range + 1, nullptr, 10) : first) : case_scale(SEEDS);

    for (uint64_t seed = first; seed <= last; seed++) {
        print_message("# seed %llu\n", (unsigned long long)seed);
        run_seed(&fuzzer, seed);
    }

    /* The requests must get past the handlers' validation. TxnOffsetCommit needs two coordinators,
     * and succeeds only in some runs. */
    bool have_all_succeeded = true;
    for (int16_t key = 0; key < KAFKA_API_KEY_END && last - first + 1 >= SEEDS; key++) {
        const char *name = kafka_handler_of(key) ? kafka_api_of(key)->name : nullptr;
        if (name &&
            !kafka_fuzz_is_one_of(name, " AlterReplicaLogDirs UnregisterBroker SaslHandshake "
                                        "SaslAuthenticate DescribeAcls CreateAcls DeleteAcls "
                                        "AlterUserScramCredentials AlterClientQuotas "
                                        "TxnOffsetCommit ")) {
            print_message("# %s succeeded %llu times\n", name,
                          (unsigned long long)fuzzer.successes[key]);
            have_all_succeeded = have_all_succeeded && fuzzer.successes[key] > 0;
        }
    }
    CHECK(have_all_succeeded);
}
