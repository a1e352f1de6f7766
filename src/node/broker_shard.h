/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One shard of a broker: all node logic except threads, sockets and configuration files.
 *
 * A node runs as many shards as its data directory has. Each shard has its own event loop, its own
 * WAL and the replicas whose names hash to it. Shards communicate only by mailbox messages. Shard 0
 * also hosts the metadata log and tells the other shards which replicas to host. All outside
 * effects go through struct station_world, which the server implements with threads and sockets,
 * and the simulator with virtual ones.
 *
 * A produce request is copied into the leader's write cache, validated, written to the WAL and
 * replicated. The response is sent once a quorum has the batch. If the cache is full, the request
 * waits in a bounded queue. If another node leads, the response names it. If the WAL fails,
 * station_health reports that the process must exit.
 *
 * Invariants:
 *   NOD-1  every received frame is released exactly once
 *   NOD-2  produce responses for one log are sent in append order
 *   NOD-3  only committed records are acknowledged as committed
 *   NOD-4  a replica is opened only for a log id and storage id that appear in the metadata
 *   NOD-5  a replica keeps the identity it was created with: its disk and its assignment epoch
 *          (metadata/reassignment.h)
 *   NOD-6  a node whose metadata replica has halted reports no topics and serves no log of which it
 *          is the only voter
 *   NOD-7  in a cluster, the only voter of a log serves it only after current metadata has
 *          confirmed the assignment since startup
 *
 * Threads: one owner thread. Memory: bounded by base/limits.h; the host owns the frames. See
 * docs/internals/node.md.
 */
#ifndef NODE_BROKER_SHARD_H
#define NODE_BROKER_SHARD_H

#include "node/identity.h"
#include "partition/lifecycle.h"
#include "stats/snapshot.h"

struct station;
struct station_note;

/* A received frame (wire/frame.h). */
struct station_frame {
    struct bytes bytes;
    void *handle; /* Opaque; identifies the buffer to the host. */
};

/* A buffer for an outgoing frame. */
struct station_room {
    struct bytes_mut bytes; /* When sending, the part that was filled. */
    void *handle;           /* Opaque; identifies the buffer to the host. */
};

/* Send priority; lower values are sent first. */
enum station_priority {
    STATION_PRIORITY_LIVE, /* Heartbeats and votes. */
    STATION_PRIORITY_ACK,  /* Acknowledgements. */
    STATION_PRIORITY_DATA, /* Everything else. */
};

/* Callbacks to the host (server or simulator). They run on the shard's thread and must not call
 * back into a shard. */
struct station_world {
    void *ctx; /* Passed to every callback. */

    /** Acquire a send buffer of @bytes. If this returns false, the message is dropped. Pass the
     * buffer to peer_send, client_send or room_drop. */
    bool (*room_take)(void *ctx, size_t bytes, struct station_room *ret_room);
    /** Release an unsent buffer. */
    void (*room_drop)(void *ctx, const struct station_room *room);
    /** Send @room to @node and take ownership of it. Delivery is not guaranteed. */
    void (*peer_send)(void *ctx,
                      struct node_id node,
                      enum station_priority priority,
                      const struct station_room *room);
    /** Return whether the process of @node appears to have exited. May be NULL. */
    bool (*peer_is_gone)(void *ctx, struct node_id node);
    /** Send @room on @connection, which may have closed, and take ownership of it. */
    void (*client_send)(void *ctx, uint64_t connection, const struct station_room *room);
    /** Release a frame that was passed to station_take_peer or station_take_client. */
    void (*frame_release)(void *ctx, void *handle);
    /** Post @note to shard @index, whose thread passes it to station_take_note. Returns false if
     * the mailbox is full; the caller then still owns @note. */
    bool (*note_post)(void *ctx, uint32_t index, struct station_note *note);
    /** Log an event. @text is valid only during the call. May be NULL. */
    void (*tell)(void *ctx, const char *event, const char *text);
};

/* A node listed in cluster_nodes. */
struct station_seat {
    struct node_id node;
    char address[ADDRESS_BYTES_MAX + 1]; /* Peer listener, as "host:port". */
};

/* Settings shared by all shards of a node. Must outlive them. */
struct station_node {
    struct folder *folder; /* Determines the number of shards. */
    struct quorum_member self;
    struct identity *identity; /* Only shard 0 modifies it. */
    uint64_t run;              /* Random; chosen at each process start. */
    uint64_t timeout_ns;       /* Minimum election timeout. */
    uint64_t beat_ns;          /* Heartbeat interval. */
    uint64_t delete_grace_ns;  /* How long a deleted topic can be restored. */
    uint64_t
        /* Downtime after which a node's replicas are reassigned; 0 means never. */
        replace_after_ns;

    /* Advertised to peers. */
    const char *cluster_name;
    const char *client_address;
    const char *rack;
    const struct station_seat *seats; /* cluster_nodes, including this node, sorted by id. */
    uint32_t seat_count;

    /* Defaults for new topics. Zeros select the defaults of metadata/topics.h. */
    struct quorum_rules topic_rules;
    struct cluster_settings topic_settings;

    /* Metadata log limits. Zeros select those of base/limits.h; tests use small values to trigger
     * trimming early. */
    uint64_t metadata_segment_bytes;
    uint32_t requests_max;
};

struct station_options {
    const struct station_node *node;
    struct station_world world;
    struct shard_options shard;    /* Its delete_grace_ns is ignored. */
    struct board_numbers *numbers; /* Request counters, owned by the caller. May be NULL. */
    uint64_t seed;
};

/** Open the shard on @loop, with all replicas that the node is known to host. Blocks during
 * recovery and fails like shard_open. The caller must close it with station_close. */
MUST_CHECK enum pyr_err station_open(struct io_loop *loop,
                                     const struct station_options *options,
                                     struct station **ret_station,
                                     struct shard_report *ret_report,
                                     struct pyr_error *reterr);

/** Start a graceful shutdown: transfer leaderships and reject new requests. Poll station_is_quiet
 * for completion. */
void station_stop(struct station *station);

/** Return whether the shutdown has finished, so that closing interrupts nothing. */
bool station_is_quiet(const struct station *station);

/** Close @station (NULL does nothing). Blocks. */
void station_close(struct station *station);

/** Run pending work. Call after every io_loop_dispatch and when station_deadline_ns is reached. */
void station_step(struct station *station);

/** Return the time by which station_step must run even without events. */
uint64_t station_deadline_ns(const struct station *station);

/** Encode the peer handshake (WIRE_HELLO) into @out. Return its size, or 0 if it does not fit. */
size_t station_greeting(const struct station_node *node, struct bytes_mut out);

/** Handle an untrusted @frame from a peer and take ownership of it. The host delivers handshakes to
 * all shards, and other frames to the frame's shard number modulo the shard count. */
void station_take_peer(struct station *station, const struct station_frame *frame);

/** Handle an untrusted client request and take ownership of @frame. Requests that are not about a
 * log go to shard 0. */
void station_take_client(struct station *station,
                         uint64_t connection,
                         const struct station_frame *frame);

/** Handle @note from another shard of this node and take ownership of it. */
void station_take_note(struct station *station, struct station_note *note);

/** Free an undelivered inter-shard message. */
void station_note_free(struct station *station, struct station_note *note);

/** Return the storage shard, which @station owns. */
struct shard *station_shard(struct station *station);

/** Add this shard's replicas and peers to the statistics snapshot being built in @slot. */
void station_show(const struct station *station, struct board_slot *slot);

/** Return PYR_OK, or the fsync failure that requires the process to exit. */
enum pyr_err station_health(const struct station *station, struct pyr_error *reterr);

#endif /* NODE_BROKER_SHARD_H */
