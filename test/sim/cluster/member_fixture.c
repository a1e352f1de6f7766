/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/member_fixture.h"

#include "base/time_units.h"
#include "lib/case.h"

struct member_fixture fixture;

void fixture_run_ms(uint64_t ms)
{
    cluster_sim_run(fixture.cluster, ms * NS_PER_MS);
}

const struct sim_member_response *fixture_send(enum test_client index,
                                               const struct sim_member_request *request)
{
    struct member_client *client = &fixture.clients[index];
    member_client_send(client, request);
    while (client->is_busy) {
        cluster_sim_run(fixture.cluster, NS_PER_MS / 10);
        member_client_poll(client);
    }
    return &client->response;
}

const struct sim_member_response *fixture_ask(const struct sim_member_request *request)
{
    const struct sim_member_response *response = fixture_send(ADMIN, request);
    for (int attempt = 0; attempt < ATTEMPTS_MAX && txn_client_is_retriable(response->error);
         attempt++) {
        fixture_run_ms(100);
        response = fixture_send(ADMIN, request);
    }
    return response;
}

void fixture_start(void)
{
    memset(&fixture, 0, sizeof fixture);
    fixture.cluster = cluster_sim_bootstrap(NODES, 1);
    fixture.producer =
        (struct txn_client){.cluster = fixture.cluster, .nodes = NODES, .prng = prng_of(1, 9)};
    for (uint32_t index = 0; index <= ADMIN; index++) {
        fixture.clients[index] = (struct member_client){.cluster = fixture.cluster,
                                                        .nodes = NODES,
                                                        .prng = prng_of(1, index)};
    }
    struct wire_message request = txn_client_create_request(SIM_TXN_LEFT, (struct sim_settings){0});
    CHECK_INT(ask_topic_change(fixture.cluster, NODES, &request), PYR_OK);
    CHECK_INT(ASK(CreateTopics, )->error, KAFKA_NONE);
    CHECK_INT(ASK(IncrementalAlterConfigs, )->error, KAFKA_NONE);
    fixture_run_ms(1000);
}

void fixture_stop(void)
{
    cluster_sim_destroy(fixture.cluster);
    txn_client_deinit(&fixture.producer);
    for (uint32_t index = 0; index <= ADMIN; index++) {
        kafka_client_deinit(&fixture.clients[index].kafka);
    }
}

void fixture_slow_down_disks(void)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_slow_disk(fixture.cluster, number, 200 * NS_PER_MS);
    }
}

void fixture_isolate(int32_t number)
{
    cluster_sim_cut(fixture.cluster, number, (number + 1) % NODES, true);
    cluster_sim_cut(fixture.cluster, number, (number + 2) % NODES, true);
}

void fixture_restart_all(void)
{
    for (int32_t number = 0; number < NODES; number++) {
        cluster_sim_crash(fixture.cluster, number);
    }
    cluster_sim_start_nodes(fixture.cluster, NODES);
    memset(fixture.epochs, 0, sizeof fixture.epochs);
    fixture_run_ms(4000);
}
