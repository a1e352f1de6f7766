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

/* Tracks a sequence of responses that have told a Kafka client to connect to this node (referrals),
 * with no long pause between them. Zero it before use. */
struct referral_series {
    _Atomic uint64_t first_ns;
    _Atomic uint64_t last_ns;
};

/* State for detecting that Kafka clients cannot reach this node's advertised address. It tracks the
 * responses that have directed clients to this node, and the advertised addresses at which clients
 * have really arrived. Zero it before use. */
struct referrals {
    /* The responses, on all connections together, that have told Kafka clients to connect to this
     * node. */
    struct referral_series series;
    /* A ring buffer with the hashes of the advertised addresses that clients have reached. It has
     * space for the current address of each listener, and for some earlier addresses in case they
     * are changed at run time. */
    _Atomic uint64_t reached[2 * (LISTENERS_MAX + 1)];
    _Atomic uint32_t reached_count;
};

/** Record that a response has told a Kafka client to connect to this node at @address. @own tracks
 * such responses on that client's connection. If the node keeps sending such responses but no
 * client ever arrives at @address, the address is reported as a problem in the node's health
 * status. */
void referrals_add(struct broker_shard *broker, struct referral_series *own, struct bytes address);

/** Record that clients can reach the advertised @address. Call this when its listener receives a
 * request for a leader, a coordinator or the controller, because a client sends those only to
 * advertised addresses. */
void referrals_on_arrival(struct broker_shard *broker, struct bytes address);
