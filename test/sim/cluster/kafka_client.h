/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One Kafka connection to a simulated node. It encodes the requests, and asserts that the responses
 * decode and arrive in the order of their requests (KAF-1).
 */
#pragma once

#include "protocol/kafka/codec.h"
#include "sim/cluster/cluster.h"

enum { KAFKA_CLIENT_PENDING_MAX = 16 };

/* Zero it, set the callbacks, and do not move it. The callbacks must not run the simulation. */
struct kafka_client {
    /** Receives the response to the request that had @header. Both last only for the call. */
    void (*on_response)(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response);
    /** Reports that the node has closed the connection or has gone down. */
    void (*on_close)(void *ctx);
    void *ctx;

    struct cluster_sim_connection *connection; /* NULL while the client is not connected. */
    /* For building a request. It is cleared after each send and after each response. */
    struct region region;
    int32_t request_count;
    uint32_t pending_count;
    struct kafka_header pending[KAFKA_CLIENT_PENDING_MAX]; /* Oldest first. */
};

/** Connect @client to shard @shard of node @number. Return false if the node is down. */
bool kafka_client_connect(struct kafka_client *client,
                          struct cluster_sim *cluster,
                          int32_t number,
                          uint32_t shard);

/** Close the connection of @client, if it has one, and forget its pending requests. */
void kafka_client_disconnect(struct kafka_client *client);

/** Send @request. The client must be connected and have space for another pending request. */
void kafka_client_send(struct kafka_client *client,
                       int16_t key,
                       int16_t version,
                       const union kafka_request *request);

/** Free the memory of @client. The cluster must not run afterward. */
void kafka_client_deinit(struct kafka_client *client);
