/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that Kafka clients cannot reach the address that this node advertises.
 *
 * The node cannot try that address itself, because in a container it is often valid only from
 * outside. But a Kafka client first asks its bootstrap server where a leader or a coordinator is.
 * A response that names only this node is a referral. A client that cannot connect keeps asking, at
 * least every two seconds, while tools that list metadata ask once or rarely.
 *
 * Referrals count only until the first request that shows that some client has arrived:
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

/* Referrals without a long pause between them. Starts zeroed. */
struct referral_series {
    _Atomic uint64_t first_ns;
    _Atomic uint64_t last_ns;
};

/* The referrals that a node has made. Starts zeroed. */
struct referrals {
    struct referral_series series; /* The referrals on all connections together. */
    /* A ring with the hashes of the advertised addresses at which clients have arrived. It has
     * space for each listener's, and for some that were replaced while the node ran. */
    _Atomic uint64_t reached[2 * (LISTENERS_MAX + 1)];
    _Atomic uint32_t reached_count;
};

/** Record that a client was referred to @address. @own is the series of its connection. */
void referrals_add(struct broker_shard *broker, struct referral_series *own, struct bytes address);

/** Record that a client of the listener that advertises @address has sent a request which is meant
 * for a leader, a coordinator or the controller. */
void referrals_on_arrival(struct broker_shard *broker, struct bytes address);
