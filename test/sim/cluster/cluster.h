/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster simulator: complete nodes in one process, in virtual time.
 *
 * Unlike test/sim/replica, which runs only the replicas of a few logs, this runs whole nodes from
 * bootstrap on. Each node has a data directory on a simulated disk and a broker for each shard.
 * Links carry encoded frames and behave like connections: frames arrive in order or not at all, and
 * each reconnect starts with a handshake.
 *
 * town_run() repeatedly runs the earliest event: an iteration of a node's event loop, or the
 * arrival of a frame. Tests act as a client with town_ask(), or as many concurrent clients with
 * town_post().
 *
 * Single-threaded.
 */
#ifndef SIM_CLUSTER_CLUSTER_H
#define SIM_CLUSTER_CLUSTER_H

#include "base/prng.h"
#include "node/broker_shard.h"
#include "sim/io/io.h"
#include "wire/messages.h"

enum { TOWN_NODES_MAX = 7, TOWN_STATIONS_MAX = 4 };

struct town;
struct town_frame;

/* Correlation IDs above this belong to town_post(); the lower ones belong to town_ask(). */
#define TOWN_POSTED (UINT64_C(1) << 63)

struct town_options {
    int32_t nodes;
    uint64_t seed;
    uint64_t link_ns;                  /* Minimum latency; the maximum is twice this. */
    uint64_t timeout_ns;               /* Election timeout; 0: one virtual second. */
    uint64_t grace_ns;                 /* How long a deleted topic can be restored; 0: one hour. */
    uint64_t replace_after_ns;         /* As in struct station_node. */
    uint32_t stations[TOWN_NODES_MAX]; /* Shards per node; 0: one. */
    uint32_t notes_max;                /* Mailbox capacity per shard; 0: ample. */
    uint64_t cache_bytes;              /* Per shard; 0: 4 MiB. */
    uint64_t metadata_segment_bytes;   /* This and the next: see struct station_node. */
    uint32_t requests_max;
    bool is_loud; /* Print the nodes' log messages. */

    /** Receives the response to a town_post() request, valid only during the call. Must not run the
     * simulation. */
    void (*answered)(void *ctx, const struct wire_message *answer);
    /** Receives the nodes' log messages. May be NULL. */
    void (*told)(void *ctx, int32_t number, const char *event, const char *text);
    void *ctx;
};

/** Create a cluster whose nodes are empty and down. Free it with town_destroy(). */
struct town *town_create(const struct town_options *options);

void town_destroy(struct town *town);

/** Start node @number (0-based). */
void town_start(struct town *town, int32_t number);

/** Crash node @number. Its disk keeps only what would survive a power failure. */
void town_crash(struct town *town, int32_t number);

/** Give node @number, which is down, an empty disk. */
void town_disk_replace(struct town *town, int32_t number);

/** Shut node @number down cleanly. It stays up until it has transferred its leaderships. */
void town_stop(struct town *town, int32_t number);

/** Pause the running node @number, as SIGSTOP does, or resume it. Frames sent during the pause
 * arrive on resume. */
void town_pause(struct town *town, int32_t number, bool is_paused);

/** Return whether node @number is up. */
bool town_is_up(const struct town *town, int32_t number);

/** Return whether node @number, which is up, belongs to a formed cluster. */
bool town_has_formed(const struct town *town, int32_t number);

/** Cut or restore the links between nodes @left and @right. */
void town_cut(struct town *town, int32_t left, int32_t right, bool is_cut);

/** Add @ns of latency to frames from and to node @number. */
void town_slow(struct town *town, int32_t number, uint64_t ns);

/** Raise the disk latency of the running node @number to up to @ns, until it crashes. */
void town_slow_disk(struct town *town, int32_t number, uint64_t ns);

/** Leave only @blocks of 4 KiB free on the disk of node @number. UINT64_MAX, or a crash, removes
 * the limit. */
void town_fill_disk(struct town *town, int32_t number, uint64_t blocks);

/** Step the wall clock of node @number permanently by @ms, which may be negative. */
void town_step_clock(struct town *town, int32_t number, int64_t ms);

/** Limit node @number, which is down, to peer protocol versions up to @version. */
void town_set_version(struct town *town, int32_t number, uint8_t version);

/** Return the virtual time. */
uint64_t town_now_ns(const struct town *town);

/** Return a hash of all delivered frames and their arrival times. */
uint64_t town_hash(const struct town *town);

/** Run the simulation for @ns of virtual time. */
void town_run(struct town *town, uint64_t ns);

/** Start @nodes nodes of one to three shards and wait for them to form a cluster. Set
 * PYRALOG_TOWN_LOUD to print their logs. Free the result with town_destroy(). */
struct town *town_of(int32_t nodes, uint64_t seed);

/**
 * Send @question to node @number and run the simulation until it responds, for at most @wait_ns.
 *
 * Returns false on timeout. The response is valid until the next call.
 */
bool town_ask(struct town *town,
              int32_t number,
              struct wire_message *question,
              uint64_t wait_ns,
              struct wire_message *ret_answer);

/** Send @question to node @number without waiting. Its correlation ID must be above TOWN_POSTED.
 * The response, if any, goes to the `answered` callback. */
void town_post(struct town *town, int32_t number, struct wire_message *question);

/** Return the number of shards of node @number. */
uint32_t town_stations(const struct town *town, int32_t number);

/** Return the broker of shard @index on node @number, which is up. */
struct station *town_station(struct town *town, int32_t number, uint32_t index);

#endif /* SIM_CLUSTER_CLUSTER_H */
