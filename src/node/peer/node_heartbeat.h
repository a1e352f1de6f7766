/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Node heartbeats: one message carries the heartbeats and responses of all shards to a peer.
 *
 * The shards of a node build their heartbeats at the same moments, and add them to a common outbox.
 * The shard that finds the outbox empty sets a short timer. When that time has passed, the first
 * shard that runs sends one NODE_HEARTBEAT to each peer. The receiver's host splits the message and
 * hands each part to its shard.
 *
 * No shard waits for a particular other one. A stalled shard is missing from the message, so only
 * its own partitions elect new leaders. If it was the shard that set the timer, the others send the
 * message when they next run, at most one heartbeat interval late.
 *
 * Leases are not affected. Each part is built and handled by the shard that owns the replicas, and
 * to that shard, the time in the outbox looks like a delay in the network.
 *
 * Threads: any shard; the outbox is lock-free. Memory: the parts of one heartbeat interval.
 */
#pragma once

#include "node/internal.h"

struct heartbeat_part;

/* Shared by the shards of a node. The owner must zero-initialize it. The fields are private. */
struct heartbeat_outbox {
    _Atomic uint64_t due_ns;                           /* When to send; 0 if nothing waits. */
    struct heartbeat_part *_Atomic parts[EPOCH_NODES]; /* By the peer's node id; newest first. */
};

/** Send the heartbeat, response or renewal @message with the next node heartbeat to @peer. A large
 * message is sent at once. */
void node_heartbeat_add(struct broker_shard *broker,
                        const struct peer *peer,
                        struct wire_message *message);

/** Send the node heartbeats if they are due. */
void node_heartbeat_step(struct broker_shard *broker);

/** Discard the contents of the outbox. Every shard calls this when it closes. */
void node_heartbeat_close(struct broker_shard *broker);

/** Call @deliver with each part of the untrusted NODE_HEARTBEAT @frame, and with the shard number
 * in the part's header. Fail at the first part that is not a heartbeat or response from the sender
 * of @frame. May be called on any thread. */
MUST_CHECK enum pyr_err node_heartbeat_split(struct bytes frame,
                                             void (*deliver)(void *ctx,
                                                             uint32_t shard,
                                                             struct bytes part),
                                             void *ctx,
                                             struct pyr_error *reterr);
