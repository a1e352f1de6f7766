/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Node heartbeats: one message carries the heartbeats and responses of all shards to a peer.
 *
 * The shards of a node build their heartbeats at the same moments, and add them to a common outbox.
 * The shard that finds the outbox empty sets a short timer. When that time has passed, the first
 * shard that runs sends one NODE_HEARTBEAT to each peer. The receiver's host splits the message and
 * hands each part to its shard.
 *
 * The message never waits for a particular shard. A stalled shard is missing from the message, so
 * only its own partitions elect new leaders. If it was the shard that set the timer, the others
 * send the message when they next run, at most one heartbeat interval late.
 *
 * Leases are not affected. Each part is built and handled by the shard that owns the replicas, and
 * to that shard, the time in the outbox looks like a delay in the network.
 *
 * Threads: any shard; the outbox is lock-free. Memory: the parts of one heartbeat interval.
 */
#pragma once

#include "node/internal.h"

struct heartbeat_part;

/* Collects the heartbeats of all shards of a node until they are sent, in one message per peer. The
 * owner must zero-initialize it. The fields are private. */
struct heartbeat_outbox {
    _Atomic uint64_t due_ns; /* When to send the queued heartbeats; 0 if none is queued. */
    /* One list of queued heartbeats for each peer, indexed by node id. Each list has its newest
     * heartbeat first. */
    struct heartbeat_part *_Atomic parts[EPOCH_NODES];
};

/** Queue @message, a heartbeat or a response to one, for @peer. The queued messages of all shards
 * of this node are later sent together as one message. A large @message is sent at once instead. */
void node_heartbeat_add(struct broker_shard *broker,
                        const struct peer *peer,
                        struct wire_message *message);

/** If the outbox's timer has expired, send the heartbeats that the shards have queued, in one
 * message per peer. */
void node_heartbeat_step(struct broker_shard *broker);

/** Discard the heartbeats that are queued in the node's outbox. Every shard calls this when it
 * closes. */
void node_heartbeat_close(struct broker_shard *broker);

/** Split the untrusted NODE_HEARTBEAT @frame into the messages of the sender's shards. Call
 * @deliver with each of them and with the index of the local shard to which it is addressed. Fail
 * at the first one that is not a heartbeat or response from the sender of @frame. May be called on
 * any thread. */
enum pyr_err node_heartbeat_split(struct bytes frame,
                                  void (*deliver)(void *ctx, uint32_t shard, struct bytes part),
                                  void *ctx,
                                  struct pyr_error *reterr);
