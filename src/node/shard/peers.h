/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The other nodes that a shard knows, and the messages that it exchanges with them.
 */
#pragma once

#include "io/budget.h"
#include "node/shard/node.h"
#include "wire/messages.h"

/* A peer node, as described by its handshake. */
struct peer {
    struct replica_id member;
    uint64_t incarnation;
    uint64_t incarnation_max; /* The highest that this shard has seen with the same disk. */
    /* Some process of the peer has answered a heartbeat without knowing a later incarnation of this
     * node. */
    bool has_agreed;
    uint64_t boot_id;
    uint32_t shard_count;
    uint8_t version;        /* Highest protocol version that both nodes support. */
    uint64_t heard_ns;      /* When the peer was last known to be up. */
    uint64_t round_trip_ns; /* Round-trip time of the last timed heartbeat; 0 if there was none. */
    /* The latest version of this node's list of the cluster's nodes that the peer has acknowledged;
     * see controller/node_list.h. */
    uint64_t node_list_version;
    /* The time that the peer last reported (peer/cluster_clock.h), minus this node's monotonic
     * clock; 0 if there is no report. */
    int64_t clock_offset_ms;
    bool is_clock_confirmed;     /* That time is the peer's expiry clock, and not an estimate. */
    bool has_wall_clock_reached; /* The peer's system clock is not behind that time. */
    /* The memory figures that the peer has reported; zeros if unknown. Only shard 0 has them; see
     * peer/peer_memory.h. */
    struct budget_peers memory;
    char client_address[ADDRESS_BYTES_MAX + 1];
    char kafka_address[ADDRESS_BYTES_MAX + 1];
    char rack[CLUSTER_NAME_BYTES_MAX + 1];
    /* Heartbeat state for each of the peer's shards that can share a log with this shard; NULL if
     * not tracked. */
    struct heartbeat_pair *pairs;
    uint32_t pair_count;
    uint64_t first_number; /* New pairs number their heartbeats from here on, or 0 at first. */
    /* The greatest common divisor of the two nodes' shard counts. Of the peer's shards, only every
     * `shard_stride`-th one can have partitions in common with this shard. */
    uint32_t shard_stride;
    bool is_silent; /* The peer's heartbeat timeout has expired. */
    bool has_sent_listeners;
    char listeners[LISTENERS_BYTES_MAX + 1];
};

/** Return the peer @node, or NULL if it has not sent a handshake. */
struct peer *broker_find_peer(struct broker_shard *broker, struct node_id node);

/** Return whether @peer is alive. It is alive if heartbeats arrive in time from each of its shards
 * that shares a log with this shard. If none of them does, it is alive if its node is known to be
 * up (leaders_node_is_up). */
bool peer_is_alive(const struct peer *peer);

/** Return whether the connection to @node has closed and its port refuses a new one. */
bool peer_refuses_connections(const struct broker_shard *broker, struct node_id node);

/** Return whether @kind is a replication message, such as a vote or an append, which the shard
 * passes to the replica of a partition. */
bool broker_is_replication(enum wire_kind kind);

/** Fill in this node as the sender of @message, and set the protocol version to the one agreed with
 * @peer. If @peer is NULL, use the oldest supported version. */
void broker_set_sender(const struct broker_shard *broker,
                       const struct peer *peer,
                       struct wire_message *message);

/** Send @message to @to; delivery is not guaranteed. The caller sets kind, shard, payload and
 * body. */
void broker_send(struct broker_shard *broker,
                 struct node_id to,
                 enum broker_priority priority,
                 struct wire_message *message);

/** Decode @frame; return false if it is invalid. Decoded arrays are valid until the next call. */
bool broker_decode(struct broker_shard *broker,
                   const struct broker_frame *frame,
                   struct wire_message *ret_message);
