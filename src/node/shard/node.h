/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between a shard and its host, which is the server or the simulator. The host
 * provides callbacks for everything that a shard does to the outside world, such as sending and
 * logging. It also provides the settings and state that the shards of a node share.
 */
#pragma once

#include "metadata/cluster_config.h"
#include "metadata/topic_settings.h"
#include "node/shard/identity.h"
#include "trace/trace.h"

struct access_control;
struct broker_shard;
struct disk_space;
struct feature;
struct heartbeat_outbox;
struct object_store;
struct referrals;
struct shard_msg;
struct view_publisher;

enum { FEATURES_MAX = 8 };

/* An ordered list of the modules that plug into a node, which are called features
 * (feature/feature.h). A zeroed list is empty. */
struct feature_list {
    const struct feature *const *rows;
    uint32_t count;
};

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
    /* For the peer_send callback: the payload of the frame, which has not been copied to the end of
     * `bytes` yet. It is valid only during the call, so the callback must either send it at once or
     * copy it there. */
    struct bytes payload;
    /* For peer_send: the shard of the peer that reads this shard's replication messages. It is -1
     * for the messages that must not wait behind record batches, such as heartbeats and votes. */
    int32_t peer_shard;
};

/* Send priority; lower values are sent first. */
enum broker_priority {
    BROKER_PRIORITY_LIVE, /* Heartbeats and votes. */
    BROKER_PRIORITY_ACK,  /* Acknowledgements, pre-votes, log end queries and LEADERS messages. */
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

/* The node's object store for tiered storage, and its storage.remote.* settings. */
struct remote_options {
    struct object_store *store; /* NULL if none is configured. */
    /* Memory of each shard for remote storage. Only tests set it; 0 derives it from the memory
     * budget. */
    uint64_t shard_memory_bytes;
    /* An upload to the object store starts when this much data is waiting for it. */
    uint64_t object_bytes;
    uint64_t interval_ns; /* Longest time that a record waits for its upload to start. */
    /* Number of entries in each page of the index of uploaded objects; 0 selects the default. */
    uint32_t fanout;
    /* The object store's endpoint and region as configured, so that `pyralog cluster add` can pass
     * them to a new node. */
    struct bytes endpoint, region;
};

/* The interface through which shard 0 asks another thread to recompile a schema of the schema
 * registry, and to replace the compiled form (the layout) that is stored with it. It handles one
 * schema at a time; see schema/host/lookup.c. */
struct schema_compiler {
    /* The id of the schema to compile, or 0 if the compiler is idle. Shard 0 may set it only when
     * it is 0, and then calls `wake`. The compiler resets it to 0 when it has finished or
     * failed. */
    _Atomic int32_t id;
    void (*wake)(void *ctx);
    void *ctx;
};

struct reported_shard;
struct stats_counters;

/* Settings shared by all shards of a node. Must outlive them. */
struct broker_node {
    struct feature_list features;
    struct dir *dir; /* The data directory, which determines the number of shards. */
    struct replica_id self;
    struct identity *identity;    /* The node's persistent identity. Only shard 0 modifies it. */
    struct view_publisher *views; /* Lets all shards read the cluster metadata. */
    struct heartbeat_outbox *heartbeats; /* Collects the heartbeats of all shards. */
    struct disk_space *disk;             /* Tracks the free space for all shards. */
    struct referrals *referrals;         /* Tracks whether Kafka clients reach the node. */
    /* The settings for access control; NULL turns off authentication and quotas. */
    struct access_control *access;
    uint64_t boot_id;    /* Random; chosen at each process start. */
    uint64_t start_ns;   /* When the process started, on the monotonic clock. */
    uint64_t timeout_ns; /* Minimum election timeout. */
    /* A peer that sends nothing is considered down after the election timeout plus this grace
     * period. */
    uint64_t silence_grace_ns;
    uint64_t heartbeat_ns; /* Heartbeat interval. */
    /* Adds what only the kernel knows to the status and the counters of the calling shard. May be
     * NULL. */
    void (*describe_host)(uint64_t wal_device,
                          struct reported_shard *status,
                          struct stats_counters *counters);
    uint64_t wal_device; /* The number of the device that holds the WALs. */

    /* Compiles schemas for the schema registry. The HTTP server provides it, so it is NULL until
     * that server starts. */
    struct schema_compiler *_Atomic schema_compiler;
    /* Points to a flag that is set at startup until the topics declared in the node's deployment
     * have been created. While it is set, automatic topic creation is off, so that Kafka clients
     * cannot create those topics with default settings. May be NULL. */
    const _Atomic bool *is_deploying;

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
    bool can_grow;      /* `cluster_nodes` is not empty, so nodes may be added to the cluster. */
    bool prefers_seeds; /* The setting node.prefer_configured_addresses. */

    struct topic_defaults topic_defaults;
    struct cluster_config config; /* The node's own values; read them with service_setting(). */
    /* The node's full configuration, used only to report its settings to clients. May be NULL. */
    const struct config_node *configuration;
    bool use_mmap; /* Read the segments of all topics through memory mappings. */
    struct remote_options remote;

    /* The segment size of the metadata log and of the coordinators' internal topics, and (in the
     * next field) the number of request results that the metadata keeps for retries. 0 selects the
     * default. Tests use small values, so that old segments are deleted sooner. */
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
