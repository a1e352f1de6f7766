/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster with the topics and clients that tests of KIP-848 groups and share groups
 * need.
 */
#pragma once

#include "sim/cluster/client.h"
#include "sim/cluster/member_client.h"

enum { NODES = 3, ATTEMPTS_MAX = 200, QUEUE = SIM_TXN_LEFT };

/* The fixture's connections: two share consumers, and one for everything else. */
enum test_client { FIRST, SECOND, ADMIN };

struct member_fixture {
    struct cluster_sim *cluster;
    struct txn_client producer;
    struct member_client clients[ADMIN + 1];
    int32_t epochs[ADMIN]; /* Of the share sessions. */
    char text[64];
};

extern struct member_fixture fixture;

/** Start the cluster, and create its topics. */
void fixture_start(void);

/** Destroy the cluster and its clients. */
void fixture_stop(void);

/** Let @ms of virtual time pass. */
void fixture_run_ms(uint64_t ms);

/** Send @request once on the connection @index, and return the response. */
const struct sim_member_response *fixture_send(enum test_client index,
                                               const struct sim_member_request *request);

/** Send @request until its result is final. */
const struct sim_member_response *fixture_ask(const struct sim_member_request *request);

#define ASK(Name, ...) \
    fixture_ask(&(struct sim_member_request){.api = KAFKA_API_##Name, __VA_ARGS__})

/** Make sure that fixture_restart_all() loses a write whose response did not wait for it. */
void fixture_slow_down_disks(void);

/** Cut the links of the node @number to the other nodes. */
void fixture_isolate(int32_t number);

/** Cut the power of all nodes, and start them again. */
void fixture_restart_all(void);
