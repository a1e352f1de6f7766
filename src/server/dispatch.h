/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Routes the frames of other nodes between the transport and the shard threads.
 *
 * Only a frame's header is read here, to find its shard; a node heartbeat is split into the frames
 * for each shard. Peer handshakes are validated here too: a
 * node from another cluster, an unknown node, or one with this node's id is rejected with a reason.
 * With TLS, the sender of the handshake and of every later frame must be the node that the
 * certificate names.
 *
 * A second process with the id of a connected peer is rejected too, even if it runs on a copy of
 * that peer's data directory. It keeps retrying, because it may be the successor of a dead process
 * whose connections have not timed out yet. If it is still rejected after that timeout, it exits,
 * unless it has joined the cluster and is the process that the other nodes connect to.
 *
 * Shard n uses lane n + 1 of the transport. It opens one connection to a peer when it first has a
 * replication message for it. If the peer has another number of shards, the shard that reads this
 * connection passes some of the frames on to others. The shard field in the header of a handshake
 * holds the lane that the connection leads to. Heartbeats, votes and the controller's messages use
 * the control connection, which leads to lane 0.
 *
 * If a shard's mailbox is full, the frame is dropped like a lost packet. So are the heartbeats for
 * a stalled shard, which would otherwise fill the receive window of the control connection.
 *
 * Threads: transport callbacks run on transport threads, and the broker_env callbacks on shard
 * threads.
 */
#pragma once

#include "config/keys.h"
#include "server/process/logger.h"
#include "server/shard_thread.h"

enum peer_state {
    PEER_UNKNOWN,
    PEER_CONFIGURED,
    PEER_ADDED, /* This state and the next override the configuration. */
    PEER_REMOVED,
};

/* Whether a node is accepted, and the state for detecting duplicates of its id. */
struct network_peer {
    _Atomic enum peer_state state; /* May be read without the lock. */
    uint32_t connection_count;     /* Established connections from that node. */
    /* The data directory and the boot id of the process that opened those connections. */
    struct storage_id storage;
    uint64_t boot_id;
    /* First and last time in the latest series of handshakes that this peer rejected because
     * another process uses the local node's id. */
    uint64_t rejected_first_ns;
    uint64_t rejected_last_ns;
};

/* The context of one shard's broker_env. */
struct network_shard {
    struct network *network;
    uint32_t lane;
};

struct network {
    struct io *io;
    struct logger *logger;
    const struct config_node *config;
    const struct broker_node *node;
    struct tls_context *tls; /* NULL: plaintext. */
    struct transport *transport;
    struct worker *workers; /* One per shard. */
    uint32_t worker_count;
    uint32_t files_reserved;   /* See process_lacks_files(). */
    void (*failed)(void *ctx); /* Called after a fatal error has been logged. */
    void *failed_ctx;

    pthread_mutex_t lock;                   /* Guards `peers` and the adding of peers. */
    struct network_peer peers[EPOCH_NODES]; /* By node id. */
    struct network_shard shards[DIR_SHARDS_MAX];
    _Atomic bool was_reached; /* Another node has connected to this process. */
};

/** Create the transport without listening yet. The fields of @network before `lock` must be set.
 * The caller must destroy network->transport. */
enum pyr_err network_open(struct network *network, struct pyr_error *reterr);

/** Start listening and connect to the peers. All shard threads must be running. An error names the
 * configuration key of the bad address. */
enum pyr_err network_start(struct network *network, struct pyr_error *reterr);

/** Return the callbacks through which shard @index sends frames, posts messages and logs
 * events. They are valid as long as @network. */
struct broker_env network_broker_env(struct network *network, uint32_t index);
