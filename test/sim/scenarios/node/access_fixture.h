/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster with authentication, and a native client that logs in to it. The tests of
 * access control share it.
 */
#pragma once

#include "node/service/access_ops.h"
#include "sim/cluster/client.h"

enum { NODES = 3, ANSWER_BYTES = 1 << 16 };

#define PASSWORD "secret"
#define GROUP    "readers"

struct world {
    struct cluster_sim *cluster;
    struct access_control access;
    struct log_id log;
    struct topic_id topic;
    struct prng prng;
    uint8_t request_count;
    int logins;
    int refusals;
};

extern struct world world;

struct native {
    struct cluster_sim_connection *connection;
    struct wire_message response;
    uint32_t pause_ms;
    bool has_response;
    bool is_closed;
    uint8_t frame[ANSWER_BYTES];
    alignas(max_align_t) uint8_t rows[ANSWER_BYTES];
};

/** Run the simulation until one of the flags is set, for at most 40 seconds. */
void await(const bool *has_response, const bool *is_closed);

/** Send @request and return its error code, with which every response but a PONG starts. */
enum pyr_err call(struct native *client, struct wire_message request);

/** Send one round of a SASL exchange, and return its error code. */
enum pyr_err send_login(struct native *client, const char *mechanism, struct bytes message);

/** Connect the one native client to node @number, and log in as @user unless that is NULL. */
struct native *connect_as(int32_t number, const char *user);

/** Send @request as the superuser to each node, until the controller has answered. */
enum pyr_err administer(struct wire_message request);

/** Store or delete @entry as the superuser, with the request id @request. */
void alter(struct wire_access entry, uint8_t request);

/** Create or delete the token of @user, which is the user's name. */
void set_token(const char *user, bool is_deletion);

/** Return the ACL that allows ann @operation on the resource @name. */
struct wire_access allow(enum acl_operation operation, enum acl_resource type, const char *name);

/** Start a cluster with the topic ASK_TOPIC, and the user ann, who has no permissions. */
void world_open(void);

/** Like world_open(), with nodes that speak the protocol up to @version. */
void world_open_as(uint8_t version);

/** Set the flag that the context of @op points to. */
void on_done(struct op *op);
