/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Heartbeats between the shards of two nodes, and peer liveness.
 *
 * Every heartbeat_ns, each shard sends one heartbeat to each shard of every peer. It covers all
 * logs that the sender leads and the receiver replicates (node/peer/heartbeat_list.h). Replicas are
 * notified only of changes. They ask for the time of the last heartbeat or response when they need
 * it (replica_options.heard_ns and confirmed_ns).
 *
 * The timeout adapts to each peer (node/peer/failure_detector.h), but replicas use a fixed election
 * timeout. To make a follower wait longer, the leader's last heartbeat is reported to it as later
 * than it was. This is safe, because trusting a leader for longer cannot violate its lease. If the
 * leader's port refuses connections, the true time is reported. The follower still waits out the
 * lease, since the refusal may come from a firewall while the leader is alive.
 *
 * Two optimizations keep idle nodes cheap. While all heartbeats are on time, replicas poll rarely;
 * they are woken before their timeout when a heartbeat is late or a leader steps down. And the
 * response to a heartbeat without changes is sent along with the next outgoing heartbeat. A
 * response confirms leadership as of the heartbeat's send time, so the delay only shortens the
 * lease.
 *
 * Threads: the shard's thread only. Memory: one list entry per log in each direction.
 */
#ifndef PEER_HEARTBEAT_H
#define PEER_HEARTBEAT_H

#include "node/internal.h"
#include "node/peer/failure_detector.h"
#include "node/peer/heartbeat_list.h"

/* Heartbeat state between this shard and one shard of a peer. */
struct heartbeat_pair {
    struct heartbeats_out out;
    struct heartbeats_in in;
    struct failure_detector detector;
    uint64_t heard_ns; /* When the peer shard's last heartbeat arrived. */
    /* Sequence number of the heartbeat whose response is deferred; 0 if none. */
    uint64_t deferred_sequence;
    /* Send time of the received heartbeat that this shard has not responded to yet. */
    uint64_t deferred_sent_ns;
};

/** Start tracking a new or restarted peer. Return false if out of memory. */
bool heartbeat_add_peer(struct broker_shard *broker, struct peer *peer);

/** Free the heartbeat state of @peer. */
void heartbeat_remove_peer(struct broker_shard *broker, struct peer *peer);

/** Update what heartbeats report to each peer about @hosted. Call when its consensus state may have
 * changed. */
void heartbeats_update(struct hosted_partition *hosted);

/** Stop reporting the partition @hosted, which has been closed, in heartbeats to peers. */
void heartbeat_remove_partition(struct hosted_partition *hosted);

/** Send heartbeats if they are due. */
void heartbeats_step(struct broker_shard *broker);

/** Handle a heartbeat and respond to it. */
void heartbeat_on_request(struct broker_shard *broker, const struct wire_message *message);

/** Handle a heartbeat response. */
void heartbeat_on_response(struct broker_shard *broker, const struct wire_message *message);

/** Return when a heartbeat last said that @leader leads the hosted partition @ctx in @epoch.
 * Implements replica_options.heard_ns. */
uint64_t heartbeats_heard_ns(void *ctx, const struct replica_id *leader, int32_t epoch);

/** Return when this node sent the latest heartbeat in whose response @voter accepted it as the
 * leader of the partition @ctx in @epoch, or 0 if there is none. Implements
 * replica_options.confirmed_ns. */
uint64_t heartbeats_confirmed_ns(void *ctx, const struct replica_id *voter, int32_t epoch);

/** Return whether heartbeat monitoring will wake the hosted partition @ctx when a node that it
 * depends on goes silent. Implements replica_options.is_watched. */
bool heartbeats_are_steady(void *ctx);

/** Return whether heartbeats from @peer are arriving within the timeout. */
bool peer_is_alive(const struct peer *peer);

#endif /* PEER_HEARTBEAT_H */
