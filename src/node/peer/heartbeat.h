/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Heartbeats between the shards of two nodes, and peer liveness.
 *
 * Every beat_ns, each shard sends one heartbeat to each shard of every peer. It covers all logs
 * that the sender leads and the receiver replicates (node/peer/heartbeat_list.h). Replicas are
 * notified only of changes; otherwise they query member_options.heard_ns and confirmed_ns when
 * needed.
 *
 * The timeout adapts to each peer (node/peer/failure_detector.h). Replicas use a fixed minimum
 * timeout, so the extra tolerance is added to the time of the last heartbeat. This is safe, because
 * trusting a leader for longer cannot violate its lease. A leader whose port refuses connections
 * gets no extra tolerance. Its lease is still honored, since a middlebox may have refused the
 * connection.
 *
 * Two optimizations keep idle nodes cheap. While all heartbeats are on time, replicas poll rarely;
 * they are woken before their timeout when a heartbeat is late or a leader steps down. And the
 * response to a heartbeat without changes is sent along with the next outgoing heartbeat. A
 * response confirms leadership as of the heartbeat's send time, so the delay only shortens the
 * lease.
 *
 * Threads: the shard's thread only. Memory: one row per log in each direction.
 */
#ifndef PEER_HEARTBEAT_H
#define PEER_HEARTBEAT_H

#include "node/internal.h"
#include "node/peer/failure_detector.h"
#include "node/peer/heartbeat_list.h"

/* Heartbeat state between this shard and one shard of a peer. */
struct beat_pair {
    struct beats_out out;
    struct beats_in in;
    struct suspicion suspicion;
    uint64_t heard_ns; /* When that shard's last heartbeat arrived. */
    /* Sequence number of the heartbeat whose response is deferred; 0 if none. */
    uint64_t owed_turn;
    uint64_t owed_ns; /* Send time of that heartbeat. */
};

/** Start tracking a new or restarted peer. Return false if out of memory. */
bool beats_begin(struct station *station, struct neighbour *neighbour);

/** Free the heartbeat state of @neighbour. */
void beats_end(struct station *station, struct neighbour *neighbour);

/** Update the heartbeat lists after @resident changed. */
void beats_update(struct resident *resident);

/** Remove the closed @resident from the heartbeat lists. */
void beats_leave(struct resident *resident);

/** Send heartbeats if they are due. */
void beats_step(struct station *station);

/** Handle a heartbeat and respond to it. */
void beat_take(struct station *station, const struct wire_message *message);

/** Handle a heartbeat response. */
void beat_answer_take(struct station *station, const struct wire_message *message);

/** Implement member_options.heard_ns for the hosted partition @ctx. */
uint64_t beats_heard_ns(void *ctx, const struct quorum_member *leader, int32_t epoch);

/** Implement member_options.confirmed_ns for the hosted partition @ctx. */
uint64_t beats_confirmed_ns(void *ctx, const struct quorum_member *voter, int32_t epoch);

/** Implement member_options.is_watched for the hosted partition @ctx. */
bool beats_are_steady(void *ctx);

/** Return whether heartbeats from @neighbour are arriving within the timeout. */
bool beats_is_alive(const struct neighbour *neighbour);

#endif /* PEER_HEARTBEAT_H */
