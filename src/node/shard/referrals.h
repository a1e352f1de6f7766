/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that Kafka clients cannot reach the address that this node advertises.
 *
 * The node cannot test that address itself, because in a container it is often valid only from
 * outside. Instead it watches the clients. A Kafka client first asks its bootstrap server where a
 * leader or a coordinator is. A response that names only this node is called a referral. A client
 * that cannot connect to the address in the referral keeps asking, at least every two seconds,
 * while tools that list metadata ask once or rarely.
 *
 * The node watches the referrals to an address only until some client has reached that address:
 *
 *   - If they keep coming on one connection, a client is retrying. That is a problem.
 *   - If each comes on a new connection, that is either a client that bootstraps again, as
 *     librdkafka does from version 2.10 on, or a tool that runs in a loop. That is a warning.
 *
 * Threads: all shards share a struct referrals.
 */
#pragma once

#include <stdatomic.h>

#include "base/bytes.h"
#include "base/limits.h"

struct broker_shard;

/* A run of referrals (responses that direct a Kafka client to this node) with no long pause between
 * them. It must start zeroed. */
struct referral_series {
    _Atomic uint64_t first_ns;
    _Atomic uint64_t last_ns;
};

/* The responses with which a node has directed Kafka clients to itself, and the advertised
 * addresses that clients have reached. It must start zeroed. */
struct referrals {
    struct referral_series series; /* The referrals on all connections together. */
    /* A ring with the hashes of the advertised addresses at which clients have arrived. It has
     * space for each listener's, and for some that were replaced while the node ran. */
    _Atomic uint64_t reached[2 * (LISTENERS_MAX + 1)];
    _Atomic uint32_t reached_count;
};

/** Record that a response has told a Kafka client to connect to this node at @address. @own tracks
 * such responses on that client's connection. If they keep coming and no client reaches @address,
 * report that in the node's health status. */
void referrals_add(struct broker_shard *broker, struct referral_series *own, struct bytes address);

/** Record that clients can reach the advertised @address. Call this when its listener receives a
 * request for a leader, a coordinator or the controller, because a client sends those only to
 * advertised addresses. */
void referrals_on_arrival(struct broker_shard *broker, struct bytes address);
