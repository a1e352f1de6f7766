/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structs and functions shared by cluster.c (nodes and scheduling), network.c (frames) and
 * connection.c (clients). Single-threaded.
 */
#pragma once

#include "io/turn.h"
#include "metadata/view_publisher.h"
#include "node/data/disk_space.h"
#include "node/feature/task.h"
#include "node/peer/node_heartbeat.h"
#include "node/service/client_memory.h"
#include "node/shard/referrals.h"
#include "node/shard/shard_msg.h"
#include "sim/cluster/cluster.h"
#include "sim/io/image.h"

enum { CLUSTER_SIM_CLIENT = -1, CLUSTER_SIM_FRAMES_MAX = 1 << 19 };

/* A frame in transit. */
struct cluster_sim_frame {
    uint64_t time_ns;
    uint64_t order; /* Send order; breaks ties in time_ns. */
    int32_t from;   /* CLUSTER_SIM_CLIENT, or a node. */
    int32_t to;
    size_t count;
    uint8_t *data;
    struct cluster_sim_connection *connection; /* NULL between nodes. */
    struct cluster_sim_frame *next;            /* In the connection's unread frames. */
};

struct cluster_sim_node;

/* One shard of a node, with its mailbox. */
struct cluster_sim_broker {
    struct io_turn turn;
    struct cluster_sim_node *node;
    uint32_t index;
    struct io_loop *loop;
    struct broker_shard *broker;
    struct stats_counters *counters; /* NULL unless the cluster has a `config`. */
    struct shard_msg *notes;         /* Queued messages, oldest first. */
    struct shard_msg *notes_last;
    uint32_t note_count;
    bool is_stalled;
    bool needs_step;   /* See `reads_bursts`. */
    bool has_input;    /* A connection has unread frames, or is to be closed. */
    uint64_t awake_ns; /* When the shard last had work. */
};

struct cluster_sim_connection {
    struct cluster_sim_client client;
    struct cluster_sim_connection *next;
    struct cluster_sim_broker *broker;
    struct protocol_session *session; /* NULL once the node has closed its end. */
    struct cluster_sim_frame *unread; /* Requests that wait for memory or for the shard. */
    struct cluster_sim_frame *unread_last;
    struct response *unsent;
    struct response *unsent_last;
    uint32_t frame_count; /* Frames that the front end has not released. */
    struct connection_memory memory;
    struct io_timer tick; /* Runs only if the node's memory is limited. */
    uint32_t stalled_ticks;
    bool is_stalled;
    bool is_rejected; /* The node's end is about to close. */
    bool is_closed;   /* The client's end has closed. */
    bool has_ended;
};

struct cluster_sim_node {
    struct cluster_sim *cluster;
    int32_t number;
    uint32_t broker_count;
    bool is_up;
    bool is_stopping;
    bool is_crashed; /* Crashed: frames sent during teardown are dropped. */
    bool is_paused;  /* Not scheduled; incoming frames are held. */
    struct sim_disk *disk;
    struct sim *sim;
    uint32_t held_frame_count;      /* Frames from peers that the brokers have not released. */
    struct sim_memory *memory;      /* NULL without the option `takes_snapshots`. */
    struct cluster_sim_node *saved; /* This struct in the node's snapshot, or NULL. */
    uint8_t versions_behind;        /* Peer protocol versions behind the newest. */
    int64_t wall_ms;                /* Wall clock offset. */
    int64_t ballast_bytes;          /* See cluster_sim_fill_state(). */
    const char *wal_path;           /* The setting storage.wal.dir, or NULL for the default. */
    struct dir dir;
    struct shard_report reshard_report;
    struct identity identity;
    struct view_publisher views;
    struct heartbeat_outbox heartbeats;
    struct disk_space space;
    struct referrals referrals;
    struct broker_node node;
    struct cluster_sim_broker brokers[CLUSTER_SIM_SHARDS_MAX];
    struct cluster_sim_connection *connection; /* For cluster_sim_request() and its like. */
    char address[32];
    char kafka_address[32];
    uint64_t slow_ns;                  /* Extra network latency. */
    bool knows[CLUSTER_SIM_NODES_MAX]; /* See `refuses_unknown_nodes`. */

    /* The shard with the earliest event, and its time. Recomputed when is_stale is set. */
    bool is_stale;
    uint32_t next;
    uint64_t next_ns;
};

/* A place at which a task waits; see end_tasks.c. */
struct task_wait {
    const struct task_kind *kind;
    uint32_t step;
    enum task_state state;
    bool has_requests;
};

struct cluster_sim {
    struct cluster_sim_options options;
    struct prng prng;
    uint64_t now_ns;
    uint64_t tick_ns; /* When `on_tick` is due. */
    uint64_t hash;
    uint64_t event_count;
    struct cluster_sim_costs costs; /* Without the disk operations, which each node counts. */
    uint32_t seed_count;            /* Nodes in the configuration. */
    struct cluster_sim_node nodes[CLUSTER_SIM_NODES_MAX];
    struct seed_node seats[CLUSTER_SIM_NODES_MAX];
    bool is_cut[CLUSTER_SIM_NODES_MAX][CLUSTER_SIM_NODES_MAX];

    bool has_forged_frames; /* A test has called cluster_sim_inject(). */
    size_t frame_count;
    struct cluster_sim_frame *frames[CLUSTER_SIM_FRAMES_MAX]; /* A binary heap, by time. */
    uint64_t frame_order;
    uint64_t burst_ns; /* Start of the current burst of frames. */
    uint32_t burst;    /* Frames in the burst, to detect message loops. */
    uint64_t last_ns[CLUSTER_SIM_NODES_MAX + 1]
                    [CLUSTER_SIM_NODES_MAX + 1]; /* Last arrival time per link. */

    struct cluster_sim_connection *connections;
    uint64_t request_count;
    struct cluster_sim_frame *response; /* Response to the last cluster_sim_request(). */
    uint64_t correlation;               /* Its correlation ID. */
    uint8_t *decode_buffer;             /* Decode buffer for cluster_sim_request(). */
    uint8_t *posted_buffer;             /* Decode buffer for cluster_sim_post(). */

    const char *task_directory; /* PYRALOG_END_TASKS, or NULL. */
    struct task_wait task_waits[256];
    uint32_t task_wait_count;
};

/** Run the next event if it is due by @end_ns; otherwise advance the clock to @end_ns. */
bool cluster_sim_step(struct cluster_sim *cluster, uint64_t end_ns);

/** Run a step of @broker, and let it read what that makes possible. The step counts as a wake-up
 * only if @has_work. */
void cluster_sim_step_broker(struct cluster_sim_broker *broker, bool has_work);

/** Forbid blocking calls until the end of cluster_sim_step_broker(), if @broker is serving. */
void cluster_sim_begin_turn(struct cluster_sim_broker *broker);

/** For each task that waits at a new place, end its scopes in copies of the process. */
void end_tasks_in_copies(struct cluster_sim *cluster);

/** Log a message of the shard @ctx. */
void cluster_sim_log(void *ctx, enum event_level level, const char *event, const char *text);

/** Handle @frame, which has arrived at either end of its connection, and take ownership of it. */
void connection_deliver(struct cluster_sim_frame *frame);

/** Pass the unread frames of @broker to their sessions, unless the shard is overloaded. */
void connections_read(struct cluster_sim_broker *broker);

/** Send handshakes between node @number, which has just come up, and the nodes that it can
 * reach. */
void links_greet_all(struct cluster_sim *cluster, int32_t number);

/** Close all connections to @node. */
void connections_close(struct cluster_sim_node *node);

/** Free all connections, which must have ended. */
void connections_free(struct cluster_sim *cluster);

/** Allocate the response buffers. */
void links_init(struct cluster_sim *cluster);

/** Free all frames in transit. */
void links_deinit(struct cluster_sim *cluster);

/** Send @data from @from to @to, taking ownership of it. Each link delivers in order. */
void links_send(struct cluster_sim *cluster, int32_t from, int32_t to, uint8_t *data, size_t count);

/** Like links_send(), for a frame of the client @connection. */
void links_send_on(struct cluster_sim *cluster,
                   struct cluster_sim_connection *connection,
                   int32_t from,
                   int32_t to,
                   struct bytes_mut data);

/** Send a handshake from @from to @to, as on a new connection, if both are up. */
void links_handshake(struct cluster_sim *cluster, int32_t from, int32_t to);

/** Drop the frames in transit from @from to @to, as a closed connection would. */
void links_drop(struct cluster_sim *cluster, int32_t from, int32_t to);

/** Deliver the frames that were held while node @number was paused. */
void links_resume(struct cluster_sim *cluster, int32_t number);

/** Return the arrival time of the next frame, or UINT64_MAX if there is none. */
uint64_t links_next_ns(const struct cluster_sim *cluster);

/** Deliver the next frame. */
void links_deliver(struct cluster_sim *cluster);

/** Free @frame, which may be NULL. */
void links_frame_free(struct cluster_sim_frame *frame);
