/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of long-polling requests, including ones that ask for the longest possible wait.
 *
 * Covers node/service/service.c, and the waiting in node/data/fetch.c and group/host/requests.c.
 * node/service/backlog.c needs a real clock, and is tested by test/cluster/test_requests.py.
 */
#include "lib/case.h"
#include "sim/cluster/client.h"
#include "sim/cluster/group_clients.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

/* Response counters. */
struct counters {
    uint32_t answered;
    uint32_t refused;
};

static void on_response(void *ctx, const struct wire_message *response)
{
    struct counters *counters = ctx;
    counters->answered++;
    counters->refused += response->as.outcome.error == PYR_ERR_BUSY;
}

/* Return a fetch at offset 0 of a log that has no records, so that it waits. */
static struct wire_message fetch(const struct readers *readers, uint8_t level, uint32_t wait_ms)
{
    return (struct wire_message){.kind = WIRE_FETCH,
                                 .shard = readers->shard,
                                 .as.fetch = {.log = readers->log,
                                              .bytes_max = 1,
                                              .bytes_min = 1,
                                              .wait_ms = wait_ms,
                                              .level = level}};
}

/* At every consistency level, a fetch at the log end returns empty after its requested wait. */
TEST(waits, end_after_the_requested_time)
{
    static struct readers readers;
    struct cluster_sim *cluster = cluster_sim_bootstrap(3, 3);
    struct wire_message response;
    readers_begin(&readers, cluster, 3, "orders-app");
    CHECK_INT(readers_offset(&readers, 0), -1); /* Also finds the leader. */
    for (uint8_t level = 0; level < 3; level++) {
        struct wire_message request = fetch(&readers, level, 1000);
        uint64_t begin_ns = cluster_sim_now_ns(cluster);
        CHECK(cluster_sim_request(cluster, readers.coordinator, &request, 10 * S, &response));
        CHECK_INT(response.as.fetch_response.error, PYR_OK);
        CHECK_INT(response.payload.count, 0);
        uint64_t took_ns = cluster_sim_now_ns(cluster) - begin_ns;
        CHECK(took_ns >= 1000 * MS && took_ns < 1100 * MS);

        request = fetch(&readers, level, 0);
        begin_ns = cluster_sim_now_ns(cluster);
        CHECK(cluster_sim_request(cluster, readers.coordinator, &request, 10 * S, &response));
        CHECK(cluster_sim_now_ns(cluster) - begin_ns < 100 * MS);
    }
    cluster_sim_destroy(cluster);
}

/* A leader that is cut off from its peers still looks healthy to its clients. It must end the
 * requests that wait on it soon after it steps down, or the clients would not look for its
 * successor. */
TEST(waits, end_when_the_leader_is_cut_off)
{
    static struct readers readers;
    for (uint8_t level = WIRE_LEVEL_LEADER; level <= (uint8_t)WIRE_LEVEL_QUORUM; level++) {
        struct counters counters = {0};
        struct log_id log;
        int32_t leader = -1;
        struct cluster_sim *cluster =
            cluster_sim_create(&(struct cluster_sim_options){.nodes = 3,
                                                             .seed = level,
                                                             .link_ns = MS / 5,
                                                             .timeout_ns = 250 * MS,
                                                             .on_response = on_response,
                                                             .ctx = &counters});
        cluster_sim_start_nodes(cluster, 3);
        CHECK_INT(ask_create(cluster, 3, ASK_TOPIC, 1), PYR_OK);
        cluster_sim_run(cluster, 2 * S);
        CHECK(ask_partition(cluster, 0, ASK_TOPIC, &log, &leader));
        readers = (struct readers){.shard = ASK_SHARD, .log = log};
        struct wire_message request = fetch(&readers, level, 10000);
        request.correlation = CLUSTER_SIM_POSTED + 1;
        cluster_sim_post(cluster, leader, &request);
        cluster_sim_run(cluster, S);
        CHECK_INT(counters.answered, 0);

        cluster_sim_cut(cluster, leader, (leader + 1) % 3, true);
        cluster_sim_cut(cluster, leader, (leader + 2) % 3, true);
        uint64_t cut_ns = cluster_sim_now_ns(cluster);
        CHECK_INT(ask_produce(cluster, leader, &log, "a").error, PYR_ERR_TIMEOUT);
        cluster_sim_run(cluster, 20 * MS);
        CHECK(cluster_sim_now_ns(cluster) - cut_ns < 550 * MS);
        CHECK_INT(counters.answered, 1);
        cluster_sim_destroy(cluster);
    }
}

/* A shard parks a limited number of polls, and answers further ones at once. A client that floods
 * it with very long polls must not keep it from reading, and all its polls must time out soon. */
SLOW_TEST(waits, leave_slots_free_and_time_out)
{
    enum { REQUEST_COUNT = LONG_POLLS_MAX + 1000 };
    static struct readers readers;
    static struct counters counters;
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 1,
                                                         .link_ns = MS / 5,
                                                         .on_response = on_response,
                                                         .ctx = &counters});
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * S);
    readers_begin(&readers, cluster, 1, "orders-app");
    struct wire_message request = fetch(&readers, 0, UINT32_MAX);

    for (uint64_t number = 0; number < REQUEST_COUNT; number++) {
        request.correlation = CLUSTER_SIM_POSTED + number;
        cluster_sim_post(cluster, 0, &request);
        cluster_sim_run(cluster, number % 500 == 0 ? MS : 0);
    }
    cluster_sim_run(cluster, S);
    CHECK_INT(counters.answered, REQUEST_COUNT - LONG_POLLS_MAX);
    CHECK_INT(readers_offset(&readers, 0), -1); /* Other requests are still served. */

    cluster_sim_run(cluster, 70 * S);
    CHECK_INT(counters.answered, REQUEST_COUNT);
    CHECK_INT(counters.refused, 0);
    cluster_sim_destroy(cluster);
}

/* A join waits for the other members, but no longer than the node's limit. */
TEST(waits, for_a_join_are_capped)
{
    static struct readers readers;
    static struct counters counters;
    struct cluster_sim *cluster =
        cluster_sim_create(&(struct cluster_sim_options){.nodes = 1,
                                                         .seed = 2,
                                                         .link_ns = MS / 5,
                                                         .on_response = on_response,
                                                         .ctx = &counters});
    cluster_sim_start(cluster, 0);
    cluster_sim_run(cluster, 10 * S);
    readers_begin(&readers, cluster, 1, "orders-app");
    struct wire_group_protocol protocols[1] = {{bytes_of_text("bits"), bytes_of_text("all")}};
    struct wire_message request = {.kind = WIRE_GROUP_JOIN,
                                   .shard = readers.shard,
                                   .as.group_join = {.log = readers.log,
                                                     .group = bytes_of_text("orders-app"),
                                                     .is_new = true,
                                                     .session_ms = GROUP_SESSION_MS_MAX,
                                                     .rebalance_ms = GROUP_REBALANCE_MS_MAX,
                                                     .wait_ms = UINT32_MAX,
                                                     .type = bytes_of_text("consumer"),
                                                     .protocols = protocols,
                                                     .protocol_count = 1}};

    request.as.group_join.member = bytes_of_text("first");
    request.correlation = CLUSTER_SIM_POSTED;
    cluster_sim_post(cluster, 0, &request);
    cluster_sim_run(cluster, 5 * S);
    CHECK_INT(counters.answered, 1);
    request.as.group_join.member = bytes_of_text("second"); /* The first never rejoins. */
    request.correlation = CLUSTER_SIM_POSTED + 1;
    cluster_sim_post(cluster, 0, &request);

    cluster_sim_run(cluster, 50 * S);
    CHECK_INT(counters.answered, 1);
    cluster_sim_run(cluster, 20 * S);
    CHECK_INT(counters.answered, 2);
    cluster_sim_destroy(cluster);
}
