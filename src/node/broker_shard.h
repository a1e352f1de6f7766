/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One shard of a broker: all node logic except threads, sockets and configuration files.
 *
 * A node's shard count is stored in its data directory. Each shard has its own event loop, its own
 * WAL and the replicas whose names hash to it. Shards communicate by mailbox messages. Shard 0 also
 * hosts the metadata log, shares a read-only copy of the metadata with the other shards, and tells
 * them which replicas to host. All outside effects go through struct broker_env, which the server
 * implements with threads and sockets, and the simulator with virtual ones. Client requests arrive
 * already decoded, as operations (service/service.h).
 *
 * A produce request is copied into the leader's write cache, validated, written to the WAL and
 * replicated. The response is sent once a quorum has the batch. If the cache is full, the request
 * waits in a bounded queue. If another node leads, the response names it. If the WAL fails,
 * broker_health reports that the process must exit.
 *
 * Invariants:
 *   NOD-1  every received frame is released exactly once
 *   NOD-2  produce responses for one log are sent in append order
 *   NOD-3  only committed records are acknowledged as committed
 *   NOD-4  a replica is opened only if the metadata lists both the id of its log and the replica's
 *          own identity (its storage id)
 *   NOD-5  a replica's identity never changes. The identity has two parts: the disk that holds the
 *          replica, and the sequence number of the reassignment that added it
 *          (metadata/reassignment.h).
 *   NOD-6  if a node's replica of the metadata log has stopped on a fatal error, the node reports
 *          no topics. It also stops serving every log for which it is the only voter
 *   NOD-7  after a cluster node starts, it does not serve a log of which it is the only voter until
 *          up-to-date metadata shows that the log is still assigned to it
 *
 * Threads: one owner thread. Memory: bounded by node_limits.h; frame buffers belong to the server
 * or simulator. See docs/internals/node.md.
 */
#pragma once

#include "metadata/cluster_config.h"
#include "metadata/topic_settings.h"
#include "node/feature/feature.h"
#include "node/shard/identity.h"
#include "partition/lifecycle.h"
#include "stats/snapshot.h"
#include "trace/trace.h"

struct access_control;
struct broker_shard;
struct disk_space;
struct heartbeat_outbox;
struct object_store;
struct shard_msg;
struct view_publisher;

/* A received frame (wire/frame.h). */
struct broker_frame {
    struct bytes bytes;
    void *handle; /* Opaque; identifies the buffer to the host. */
};

/* A buffer for an outgoing frame. */
struct send_buffer {
    /* The buffer's memory. When passed to a send callback, it covers only the filled part. */
    struct bytes_mut bytes;
    void *handle; /* Opaque; identifies the buffer to the host. */
    /* For peer_send: the data that belongs at the end of `bytes`. It is valid only during the call,
     * so the host copies it there unless it can send it at once. */
    struct bytes payload;
    /* For peer_send: the shard of the peer that receives a replication message. It is -1 for the
     * messages that must not wait behind record batches, such as heartbeats and votes. */
    int32_t peer_shard;
};

/* Send priority; lower values are sent first. */
enum broker_priority {
    BROKER_PRIORITY_LIVE, /* Heartbeats and votes. */
    BROKER_PRIORITY_ACK,  /* Acknowledgements. */
    BROKER_PRIORITY_DATA, /* Everything else. */
};

/* The severity of a logged event; see broker_log and its variants. */
enum event_level { EVENT_INFO, EVENT_WARNING, EVENT_FAILURE, EVENT_ERROR };

/* Callbacks to the host (server or simulator). They run on the shard's thread and must not call
 * back into a shard. */
struct broker_env {
    void *ctx; /* Passed to every callback. */

    /** Acquire a send buffer of @bytes. Returns false if out of memory. Pass the buffer to
     * peer_send or buffer_release. */
    bool (*buffer_acquire)(void *ctx, size_t bytes, struct send_buffer *ret_buffer);
    /** Release an unsent buffer. */
    void (*buffer_release)(void *ctx, const struct send_buffer *buffer);
    /** Send @buffer to @node and take ownership of it. Delivery is not guaranteed. */
    void (*peer_send)(void *ctx,
                      struct node_id node,
                      enum broker_priority priority,
                      const struct send_buffer *buffer);
    /** Connect to @node at @address and accept its connections from now on, whatever the
     * configuration says. If @address is empty, stop doing both. Called only on shard 0. */
    enum pyr_err (*peer_set)(void *ctx,
                             struct node_id node,
                             const char *address,
                             struct pyr_error *reterr);
    /** Fail if @address is malformed, so that peer_set would not accept it. */
    enum pyr_err (*check_address)(const char *address, struct pyr_error *reterr);
    /** Return whether the process of @node appears to have exited. May be NULL. */
    bool (*peer_is_gone)(void *ctx, struct node_id node);
    /** Release a frame that was passed to broker_on_peer_frame. */
    void (*frame_release)(void *ctx, void *handle);
    /** Post @msg to shard @index, whose thread passes it to broker_on_shard_msg. Returns false if
     * the mailbox is full; the caller then still owns @msg. */
    bool (*post_shard_msg)(void *ctx, uint32_t index, struct shard_msg *msg);
    /** Log an event. @text is valid only during the call. May be NULL. */
    void (*log_event)(void *ctx, enum event_level level, const char *event, const char *text);
};

/* A node listed in the cluster configuration. */
struct seed_node {
    struct node_id node;
    /* The node's address for peer connections, as "host:port". */
    char address[ADDRESS_BYTES_MAX + 1];
};

/* The node's object store, and the settings below storage.remote. */
struct remote_options {
    struct object_store *store;    /* NULL if none is configured. */
    uint64_t shard_memory_bytes;   /* Half is for the read cache, and half for uploads. */
    uint64_t object_bytes;         /* Upload when this much is waiting. */
    uint64_t interval_ns;          /* Upload when a record has waited this long. */
    uint32_t fanout;               /* Entries per index page; 0 selects the default. */
    struct bytes endpoint, region; /* As configured, for `pyralog cluster add`. */
};

/* Settings shared by all shards of a node. Must outlive them. */
struct broker_node {
    struct feature_list features;
    void *feature_states[FEATURES_MAX]; /* See feature_set_node_state. */
    struct dir *dir; /* The data directory, which determines the number of shards. */
    struct replica_id self;
    struct identity *identity;    /* The node's persistent identity. Only shard 0 modifies it. */
    struct view_publisher *views; /* Lets all shards read the cluster metadata. */
    struct heartbeat_outbox *heartbeats; /* Collects the heartbeats of all shards. */
    struct disk_space *disk;             /* Tracks the free space for all shards. */
    struct access_control *access;       /* NULL turns off authentication and quotas. */
    uint64_t boot_id;                    /* Random; chosen at each process start. */
    uint64_t start_ns;                   /* When the process started, on the monotonic clock. */
    uint64_t timeout_ns;                 /* Minimum election timeout. */
    uint64_t silence_grace_ns;           /* The silence timeout minus the election timeout. */
    uint64_t heartbeat_ns;               /* Heartbeat interval. */
    uint64_t (*anonymous_bytes)(void);   /* Measures the process's memory; may be NULL. */

    /* Advertised to peers. */
    const char *cluster_name;
    const char *client_address;
    const char *kafka_address; /* "host:port"; empty if the node has no Kafka listener. */
    const char *listeners;     /* As in struct cluster_listeners; NULL if the node has none. */
    const char *http_address;  /* "host:port", reported in the node's status; may be NULL. */
    const char *peer_address;  /* Where the node listens for peers; reported like http_address. */
    const char *rack;
    const struct seed_node *seeds; /* The `cluster_nodes` setting, with this node, sorted by id. */
    uint32_t seed_count;
    bool can_grow;      /* The setting is not empty, so nodes may be added to the cluster. */
    bool prefers_seeds; /* The setting node.prefer_configured_addresses. */

    struct topic_defaults topic_defaults;
    struct cluster_config config; /* The node's own values; read them with service_setting(). */
    bool use_mmap;                /* Read the segments of all topics through memory mappings. */
    struct remote_options remote;

    /* Metadata log limits. Zeros select those of node_limits.h; tests use small values to trigger
     * trimming early. */
    uint64_t metadata_segment_bytes;
    uint32_t requests_max;
};

/* Selects the requests whose traces a shard reports. All zeros select none. */
struct broker_tracing {
    uint64_t slow_ns;       /* Report every request that takes this long; 0 for none. */
    uint32_t sample_one_in; /* Sample one in this many requests; 0 for none. */
    uint32_t traces_per_s;  /* The limit on sampled requests; 0 turns sampling off. */
    /** Receives each slow or sampled request, on the shard's thread. It must not block. */
    void (*record)(void *ctx, const struct trace *trace);
    void *ctx;
};

struct broker_options {
    const struct broker_node *node;
    struct broker_env env;
    struct shard_options shard;      /* Storage options. Their delete_grace_ns is ignored. */
    struct stats_counters *counters; /* Request counters, owned by the caller. May be NULL. */
    struct broker_tracing tracing;
    uint64_t seed;
    /* Memory for fetch results that are not sent yet; 0 means FETCH_MEMORY_BYTES_DEFAULT. */
    uint64_t fetch_bytes_max;
};

/** Open the shard on @loop, with all replicas that the node is known to host. Blocks during
 * recovery and fails like shard_open. The caller must close it with broker_close. */
MUST_CHECK enum pyr_err broker_open(struct io_loop *loop,
                                    const struct broker_options *options,
                                    struct broker_shard **ret_broker,
                                    struct shard_report *ret_report,
                                    struct pyr_error *reterr);

/** Call this before broker_stop if Kafka clients are connected. As in Kafka's controlled shutdown,
 * the node then stays in the list of brokers for two seconds, and refers its clients to the new
 * leaders and coordinators. librdkafka 2.16 hangs if its current coordinator is dropped. */
void broker_stay_listed(struct broker_shard *broker);

/** Start a graceful shutdown: transfer leaderships and reject new requests. Poll broker_is_stopped
 * for completion. */
void broker_stop(struct broker_shard *broker);

/** Return whether the shutdown has finished, so that closing interrupts nothing. */
bool broker_is_stopped(const struct broker_shard *broker);

/** Return whether @broker must not block, so that its host has to run it in turns (io/turn.h). That
 * is until it halts. Shard 0 first forms the cluster and opens the metadata log, and may block for
 * that, because the node has no running replica yet. */
bool broker_is_serving(const struct broker_shard *broker);

/** Close all replicas now, which completes the operations that wait on them. Blocks. Afterward,
 * broker_step only passes operations and their results between the shards. */
void broker_halt(struct broker_shard *broker);

/** Return whether @broker has no operations in progress, no messages waiting for other shards and
 * no unreleased fetch results. Before closing any shard, the caller must call broker_halt on every
 * shard, close all client sessions, and keep running every shard until this function has returned
 * true once for each. */
bool broker_is_drained(const struct broker_shard *broker);

/** Close @broker (NULL does nothing), which must be drained. Blocks. */
void broker_close(struct broker_shard *broker);

/** Run pending work. Call after every io_loop_dispatch and when broker_deadline_ns is reached. */
void broker_step(struct broker_shard *broker);

/** Return the time by which broker_step must run even without events. */
uint64_t broker_deadline_ns(const struct broker_shard *broker);

/** Encode the peer handshake (WIRE_HELLO) into @out, with @lane in the shard field of its header.
 * Return its size, or 0 if it does not fit. */
size_t broker_handshake(const struct broker_node *node, uint32_t lane, struct bytes_mut out);

/** Report that the host has refused the handshake of @sender because that node is not in the node
 * list. This can make broker_health fail (FRM-4). Any thread may call this. */
void broker_on_unknown_peer(const struct broker_node *node, const struct frame_sender *sender);

/** Handle an untrusted @frame from a peer and take ownership of it. The caller must deliver a
 * handshake to every shard, and split a node heartbeat (node_heartbeat_split). Any other frame
 * goes to one shard: the frame's shard number modulo the shard count. */
void broker_on_peer_frame(struct broker_shard *broker, const struct broker_frame *frame);

/** Handle @msg from another shard of this node and take ownership of it. */
void broker_on_shard_msg(struct broker_shard *broker, struct shard_msg *msg);

/** Free an undelivered inter-shard message. */
void shard_msg_free(struct broker_shard *broker, struct shard_msg *msg);

/** Return the event loop that @broker runs on. */
struct io_loop *broker_loop(const struct broker_shard *broker);

/** Return the settings of the node that @broker belongs to. */
const struct broker_node *broker_node_of(const struct broker_shard *broker);

/** Return the number of @broker among the shards of its node. */
uint32_t broker_index(const struct broker_shard *broker);

/** Return the struct shard (the WAL and the logs that share it) that @broker owns. */
struct shard *broker_storage_shard(struct broker_shard *broker);

/** Update this shard's counters, which must be those of @slot, and publish its rows if due. */
void broker_collect_stats(struct broker_shard *broker, struct stats_slot *slot);

/** Return PYR_OK, or the failure (usually of an fsync) that requires the process to exit. */
enum pyr_err broker_health(const struct broker_shard *broker, struct pyr_error *reterr);
