/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster simulator: complete nodes in one process, in virtual time.
 *
 * Unlike test/sim/replica, which runs only the replicas of a few logs, this runs whole nodes from
 * bootstrap on. Each node has a data directory on a simulated disk and a broker for each shard.
 * Links carry encoded frames and behave like connections: frames arrive in order or not at all, and
 * each reconnect starts with a handshake.
 *
 * cluster_sim_run() repeatedly runs the earliest event: an iteration of a node's event loop, or the
 * arrival of a frame. Tests act as a client with cluster_sim_request(), or as many concurrent
 * clients with cluster_sim_post(). These share one native connection to each node, which lands on a
 * random shard. cluster_sim_connect() opens further connections, with any protocol.
 *
 * Single-threaded.
 */
#pragma once

#include "base/prng.h"
#include "node/broker_shard.h"
#include "protocol/protocol.h"
#include "sim/cluster/topic_request.h"
#include "sim/io/io.h"
#include "wire/messages.h"

enum { CLUSTER_SIM_NODES_MAX = CONFIG_NODES_MAX, CLUSTER_SIM_SHARDS_MAX = STORE_SHARDS_MAX };

struct cluster_sim;
struct cluster_sim_connection;
struct cluster_sim_frame;

/* Correlation IDs above this belong to cluster_sim_post(); the lower ones belong to
 * cluster_sim_request(). */
#define CLUSTER_SIM_POSTED (UINT64_C(1) << 63)

struct cluster_sim_options {
    int32_t nodes;
    uint64_t seed;
    uint64_t link_ns;    /* Minimum latency; the maximum is twice this. */
    uint64_t timeout_ns; /* Election timeout; 0: one virtual second. */
    /* As in struct broker_node. If it is not 0, a node that is down refuses connections. */
    uint64_t silence_grace_ns;
    uint64_t grace_ns;         /* How long a deleted topic can be restored; 0: one hour. */
    uint64_t replace_after_ns; /* The setting replication.replace_after_ms. */
    uint32_t shards[CLUSTER_SIM_NODES_MAX];       /* Shards per node; 0: one. */
    uint64_t memory_bytes[CLUSTER_SIM_NODES_MAX]; /* limits.memory per node; 0: unlimited. */
    uint32_t mailbox_max;                         /* Mailbox capacity per shard; 0: ample. */
    uint64_t cache_bytes;                         /* Per shard; 0: 4 MiB. */
    uint64_t wal_file_bytes;                      /* 0: a sixteenth of the cache. */
    uint64_t disk_bytes; /* The size that disks report; 0: unknown, with a reserve of 256 KiB. */
    int64_t disk_limit_bytes;        /* The setting limits.disk. */
    uint64_t metadata_segment_bytes; /* This and the next: see struct broker_node. */
    uint32_t requests_max;
    uint32_t inline_from;                /* See struct shard_options. */
    uint32_t epochs_max;                 /* See struct shard_options. */
    uint64_t scrub_interval_ns;          /* Time between two scrub passes; 0: no scrub. */
    struct access_control *access;       /* Shared by all nodes; may be NULL. */
    const struct feature_list *features; /* NULL for all features. */
    bool is_verbose;                     /* Print the nodes' log messages. */
    /* Like real nodes, two nodes are connected only while each has the other in its configuration
     * or has learned that it was added. */
    bool refuses_unknown_nodes;
    /* Like a real shard, a shard handles all peer frames that have arrived before it runs a step.
     * Otherwise it runs one after each frame. */
    bool reads_bursts;
    bool takes_snapshots;       /* Allow cluster_sim_snapshot(), which makes allocations slower. */
    bool has_slow_disks;        /* Half of the disks count as slow, so that their WALs compress. */
    bool can_grow;              /* See struct broker_node. */
    struct remote_options tier; /* Likewise; see sim/io/object_store.h. */
    /* If this is set, the nodes take their timeouts, sizes and defaults from it, as real ones do,
     * instead of from the fields above, and they keep metrics. It must outlive the cluster. */
    const struct config *config;

    /** Receives the response to a cluster_sim_post() request, valid only during the call. Must not
     * run the simulation. */
    void (*on_response)(void *ctx, const struct wire_message *response);
    /** Receives the nodes' log messages. May be NULL. */
    void (*on_log)(void *ctx, int32_t number, const char *event, const char *text);
    /** Reports that node @number has exited because of a disk error. If NULL, that aborts. */
    void (*on_exit)(void *ctx, int32_t number, const struct pyr_error *error);
    /** Receives each frame that a node sends to another, except for handshakes. Returns false to
     * drop the frame. May be NULL. Must not run the simulation. */
    bool (*on_peer_frame)(void *ctx, int32_t from, int32_t to, struct bytes frame);
    /** Called before a node opens its data directory, with its new environment. May be NULL. */
    void (*on_start)(void *ctx, struct sim *sim);
    /** Called between events, every 10 ms of virtual time. May be NULL. */
    void (*on_tick)(void *ctx);
    void *ctx;
};

/** Create a cluster whose nodes are empty and down. Free it with cluster_sim_destroy(). */
struct cluster_sim *cluster_sim_create(const struct cluster_sim_options *options);

void cluster_sim_destroy(struct cluster_sim *cluster);

/** Start node @number (0-based). */
void cluster_sim_start(struct cluster_sim *cluster, int32_t number);

/** Start node @number. If the node refuses its disk, it stays down and the reason is returned. */
enum pyr_err cluster_sim_try_start(struct cluster_sim *cluster,
                                   int32_t number,
                                   struct pyr_error *reterr);

/** List only the first @count nodes in the configuration of nodes that start from now on. */
void cluster_sim_configure(struct cluster_sim *cluster, int32_t count);

/** Set storage.wal.dir for the next starts of node @number. @path must outlive the cluster. */
void cluster_sim_set_wal_dir(struct cluster_sim *cluster, int32_t number, const char *path);

/** Crash node @number. Its disk keeps only what would survive a power failure. */
void cluster_sim_crash(struct cluster_sim *cluster, int32_t number);

/** Give node @number, which is down, an empty disk. */
void cluster_sim_disk_replace(struct cluster_sim *cluster, int32_t number);

/** Return the disk of node @number. It is valid until the node crashes or gets another disk. */
struct sim_disk *cluster_sim_disk(struct cluster_sim *cluster, int32_t number);

/** Give node @number, which is down, a copy of @backup, an earlier image of its disk. */
void cluster_sim_disk_restore(struct cluster_sim *cluster,
                              int32_t number,
                              const struct sim_disk *backup);

/** Take a snapshot of the running node @number with its memory, in place of any earlier one. This
 * needs the option `takes_snapshots`. It closes the node's client connections, and runs the
 * simulation until the node is idle. Returns false if it does not become idle within a second. */
bool cluster_sim_snapshot(struct cluster_sim *cluster, int32_t number);

/** Revert node @number, which is down, to its snapshot. It continues to run from there, on new
 * connections. The snapshot is used up. */
void cluster_sim_revert(struct cluster_sim *cluster, int32_t number);

/** Swap the disks of nodes @left and @right, which are down. */
void cluster_sim_disk_swap(struct cluster_sim *cluster, int32_t left, int32_t right);

/** Make @fault, or nothing if NULL, the fault rule of the running node @number until it stops. */
void cluster_sim_disk_fault(struct cluster_sim *cluster,
                            int32_t number,
                            const struct sim_fault *fault);

/** Shut node @number down cleanly. It stays up until it has transferred its leaderships. */
void cluster_sim_stop(struct cluster_sim *cluster, int32_t number);

/** Pause the running node @number, as SIGSTOP does, or resume it. Frames sent during the pause
 * arrive on resume. */
void cluster_sim_pause(struct cluster_sim *cluster, int32_t number, bool is_paused);

/** Stop running shard @index of node @number, and drop its frames, until the node restarts. */
void cluster_sim_stall_shard(struct cluster_sim *cluster, int32_t number, uint32_t index);

/** Return whether node @number is up. */
bool cluster_sim_is_up(const struct cluster_sim *cluster, int32_t number);

/** Return whether node @number, which is up, belongs to a formed cluster. */
bool cluster_sim_has_formed(const struct cluster_sim *cluster, int32_t number);

/** Cut or restore the links between nodes @left and @right. */
void cluster_sim_cut(struct cluster_sim *cluster, int32_t left, int32_t right, bool is_cut);

/** Send a copy of @frame to node @to on the link from node @from, which knows nothing of it. */
void cluster_sim_inject(struct cluster_sim *cluster, int32_t from, int32_t to, struct bytes frame);

/** Add @ns of latency to frames from and to node @number. */
void cluster_sim_slow(struct cluster_sim *cluster, int32_t number, uint64_t ns);

/** Raise the disk latency of the running node @number to up to @ns, until it crashes. */
void cluster_sim_slow_disk(struct cluster_sim *cluster, int32_t number, uint64_t ns);

/** Leave only @blocks of 4 KiB free on the disk of node @number. UINT64_MAX, or a crash, removes
 * the limit. */
void cluster_sim_fill_disk(struct cluster_sim *cluster, int32_t number, uint64_t blocks);

/** Make the running node @number close its segment files, as it does when it has too many open. */
void cluster_sim_close_segments(struct cluster_sim *cluster, int32_t number);

/** Return whether @path is a WAL file of the running node @number, or the .log or .digest of a
 * segment that it has not sealed. The node may stop if such a file is deleted or truncated. */
bool cluster_sim_is_writing(struct cluster_sim *cluster, int32_t number, const char *path);

/** Leave only @free_bytes for state on the running node @number, as if the rest were in use. They
 * may be negative. That memory stays in use after a restart, until cluster_sim_free_state(). */
void cluster_sim_fill_state(struct cluster_sim *cluster, int32_t number, int64_t free_bytes);

/** Leave node @number, which is down, only @bytes to allocate, as a smaller budget would. This too
 * lasts until cluster_sim_free_state(). */
void cluster_sim_shrink_memory(struct cluster_sim *cluster, int32_t number, uint64_t bytes);

/** Give node @number its whole budget back. */
void cluster_sim_free_state(struct cluster_sim *cluster, int32_t number);

/** Step the wall clock of node @number permanently by @ms, which may be negative. */
void cluster_sim_step_clock(struct cluster_sim *cluster, int32_t number, int64_t ms);

/** Suspend the machine of the running node @number for @ns, in no simulated time. Its data ages,
 * but its timers do not advance. */
void cluster_sim_suspend(struct cluster_sim *cluster, int32_t number, uint64_t ns);

/** Limit node @number, which is down, to peer protocol versions up to @version. */
void cluster_sim_set_version(struct cluster_sim *cluster, int32_t number, uint8_t version);

/** Return the virtual time. */
uint64_t cluster_sim_now_ns(const struct cluster_sim *cluster);

/** Return a hash of all delivered frames and their arrival times. */
uint64_t cluster_sim_hash(const struct cluster_sim *cluster);

/** Return the number of events that have run. */
uint64_t cluster_sim_event_count(const struct cluster_sim *cluster);

/* Work that all nodes together have done. */
struct cluster_sim_costs {
    uint64_t messages; /* Frames sent from one node to another. */
    uint64_t message_bytes;
    uint64_t heartbeats; /* Heartbeats and their responses, alone or inside a NODE_HEARTBEAT. */
    uint64_t handoffs;   /* Messages posted from one shard of a node to another. */
    /* Instants at which a shard had work to do. Virtual time stands still while a shard runs, so
     * each one is a wake-up from sleep. */
    uint64_t wakeups;
    /* Disk operations of the running nodes, since they last started. */
    uint64_t read_bytes;
    uint64_t writes;
    uint64_t write_bytes;
    uint64_t syncs;
    uint64_t file_ops; /* Of every kind, including the writes and syncs. */
    uint64_t allocations;
};

/** Return the work done so far. */
struct cluster_sim_costs cluster_sim_costs(const struct cluster_sim *cluster);

/** Run the simulation for @ns of virtual time. */
void cluster_sim_run(struct cluster_sim *cluster, uint64_t ns);

/** Return whether no frame, disk operation or job is under way. */
bool cluster_sim_is_idle(const struct cluster_sim *cluster);

/** Let @ns pass on all clocks of the idle @cluster without running it. Each timer that becomes due
 * meanwhile fires once, at the end. */
void cluster_sim_skip(struct cluster_sim *cluster, uint64_t ns);

/** Start @nodes nodes of one to three shards and wait for them to form a cluster. Set
 * PYRALOG_SIM_VERBOSE to print their logs. Free the result with cluster_sim_destroy(). */
struct cluster_sim *cluster_sim_bootstrap(int32_t nodes, uint64_t seed);

/**
 * Send @request to node @number and run the simulation until it responds, for at most @wait_ns.
 *
 * Returns false on timeout. The response is valid until the next call.
 */
bool cluster_sim_request(struct cluster_sim *cluster,
                         int32_t number,
                         struct wire_message *request,
                         uint64_t wait_ns,
                         struct wire_message *ret_response);

/** Send @request to node @number without waiting. Its correlation ID must be above
 * CLUSTER_SIM_POSTED. The response, if any, goes to the `on_response` callback. */
void cluster_sim_post(struct cluster_sim *cluster, int32_t number, struct wire_message *request);

/* The client's end of a connection. The callbacks must not run the simulation. */
struct cluster_sim_client {
    const struct protocol *protocol;
    uint32_t shard; /* The shard that accepts the connection, modulo the node's shard count. */
    /** Receives each response, which is valid only during the call. */
    void (*on_frame)(void *ctx, struct bytes frame);
    /** Reports that the node has closed the connection, or has gone down. May be NULL. */
    void (*on_close)(void *ctx);
    void *ctx;
};

/** Connect @client to node @number. Returns NULL if the node is down. The connection stays valid
 * until the cluster is destroyed. */
struct cluster_sim_connection *cluster_sim_connect(struct cluster_sim *cluster,
                                                   int32_t number,
                                                   const struct cluster_sim_client *client);

/** Send a copy of @frame, which is one whole request with its prefix. */
void cluster_sim_send(struct cluster_sim_connection *connection, struct bytes frame);

/** Encode and send the native @request. */
void cluster_sim_send_native(struct cluster_sim_connection *connection,
                             const struct wire_message *request);

/** Make the client stop or resume reading. Meanwhile, the node keeps the responses. */
void cluster_sim_stall(struct cluster_sim_connection *connection, bool is_stalled);

/** Close @connection after the requests that were sent. No callback runs afterward. */
void cluster_sim_disconnect(struct cluster_sim_connection *connection);

/** Return whether the node has released everything that belonged to @connection. */
bool cluster_sim_has_ended(const struct cluster_sim_connection *connection);

/** Return how the metadata view of a running node is wrong, or NULL. Expects a settled cluster, in
 * which every replica on a running node is in sync (LTB-1). */
const char *cluster_sim_views_differ(struct cluster_sim *cluster);

/** Call this before and after using a broker of node @number directly. It updates the node's clock,
 * and makes the simulator look for the node's next event again. */
void cluster_sim_wake(struct cluster_sim *cluster, int32_t number);

/** Run one event loop iteration of shard @index on node @number, out of turn. */
void cluster_sim_step_shard(struct cluster_sim *cluster, int32_t number, uint32_t index);

/** Return the number of shards of node @number. */
uint32_t cluster_sim_shard_count(const struct cluster_sim *cluster, int32_t number);

/** Return the broker of shard @index on node @number, which is up. */
struct broker_shard *cluster_sim_broker(struct cluster_sim *cluster,
                                        int32_t number,
                                        uint32_t index);

/** Start the first @count nodes. */
void cluster_sim_start_nodes(struct cluster_sim *cluster, int32_t count);
