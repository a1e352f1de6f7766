/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/town - whole nodes in one process: their stations under one virtual time, and the frames
 * between them.
 *
 *      town_run:   what is first? --> a node's loop: dispatch, station_step
 *                                 --> a frame arrives: station_take_peer, station_take_client
 *
 * Where test/sim/cluster has the replicas of some logs, a town has nodes as they are, from their
 * formation on: each with a folder on a simulated disk, a station for each of its shards, and links
 * that carry encoded frames. A link is a connection: frames come in their order or not at all, and
 * who is connected anew is greeted anew. What a client would say is said by town_ask, or by
 * town_post for many clients at once.
 *
 * Threads: one.   Memory: of the heap; town_destroy frees it.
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

/* Links of a client, and its questions by town_post: the lower half of numbers is town_ask's. */
#define TOWN_POSTED (UINT64_C(1) << 63)

struct town_options {
    int32_t nodes;
    uint64_t seed;
    uint64_t link_ns;          /* How long a frame is on its way, at least; at most twice that. */
    uint64_t timeout_ns;       /* Of elections; 0: a virtual second. */
    uint64_t grace_ns;         /* In which a deleted topic can be restored; 0: an hour. */
    uint64_t replace_after_ns; /* As in struct station_node. */
    uint32_t stations[TOWN_NODES_MAX]; /* Of each node; 0: one. */
    uint32_t notes_max;                /* Room of a station's mailbox; 0: plenty. */
    uint64_t cache_bytes;              /* Of a station; 0: 4 MiB. */
    uint64_t metadata_segment_bytes;   /* As in struct station_node, likewise the next one. */
    uint32_t requests_max;
    bool is_loud; /* Print what nodes tell. */

    /** Take @answer to a question of town_post; borrowed. Calls nothing that runs the town. */
    void (*answered)(void *ctx, const struct wire_message *answer);
    /** Hear what a node tells people. May be NULL. */
    void (*told)(void *ctx, int32_t number, const char *event, const char *text);
    void *ctx;
};

/** Build a town whose nodes are blank and down. Gives: town_destroy. */
struct town *town_create(const struct town_options *options);

void town_destroy(struct town *town);

/** Let node @number, from 0, start. */
void town_start(struct town *town, int32_t number);

/** Let node @number fall, with what its disk had of it. */
void town_crash(struct town *town, int32_t number);

/** Give node @number, which is down, an empty disk. */
void town_disk_replace(struct town *town, int32_t number);

/** Let node @number stop as it does when it is told to: it is up until it has handed over. */
void town_stop(struct town *town, int32_t number);

/** Stop node @number, which is up, as SIGSTOP does, or let it go on: what was sent to it meanwhile
 * comes then. */
void town_pause(struct town *town, int32_t number, bool is_paused);

/** Return whether node @number is up. */
bool town_is_up(const struct town *town, int32_t number);

/** Return whether node @number, which is up, belongs to a formed cluster. */
bool town_has_formed(const struct town *town, int32_t number);

/** Cut the links between nodes @left and @right, or mend them. */
void town_cut(struct town *town, int32_t left, int32_t right, bool is_cut);

/** Let frames from and to node @number take @ns longer from now on. */
void town_slow(struct town *town, int32_t number, uint64_t ns);

/** Let each operation of the disk of node @number, which is up, take up to @ns, until it falls. */
void town_slow_disk(struct town *town, int32_t number, uint64_t ns);

/** Let the disk of node @number be full but for @blocks of 4 KiB; UINT64_MAX: it has
 * plenty of room, as after a crash. */
void town_fill_disk(struct town *town, int32_t number, uint64_t blocks);

/** Step the wall clock of node @number by @ms, forwards or backwards, for good. */
void town_step_clock(struct town *town, int32_t number, int64_t ms);

/** Let node @number, which is down, speak no version of the protocol above @version with other
 * nodes. */
void town_set_version(struct town *town, int32_t number, uint8_t version);

/** Return the virtual time. */
uint64_t town_now_ns(const struct town *town);

/** Return a hash over all frames that came, and when. */
uint64_t town_hash(const struct town *town);

/** Go on for @ns. */
void town_run(struct town *town, uint64_t ns);

/** Start @nodes with one to three stations, and let them form a cluster. PYRALOG_TOWN_LOUD: with
 * all that they say. Gives: town_destroy. */
struct town *town_of(int32_t nodes, uint64_t seed);

/**
 * Ask node @number what @question says, and go on until it answers, for @wait_ns at most.
 *
 * The answer lives until the next call. False: there was none.
 */
bool town_ask(struct town *town,
              int32_t number,
              struct wire_message *question,
              uint64_t wait_ns,
              struct wire_message *ret_answer);

/** Send @question, whose correlation is set and above TOWN_POSTED, to node @number; what it answers
 * is given to `answered`, if it ever does. */
void town_post(struct town *town, int32_t number, struct wire_message *question);

/** Return how many stations node @number has. */
uint32_t town_stations(const struct town *town, int32_t number);

/** Return station @index of node @number, which is up. */
struct station *town_station(struct town *town, int32_t number, uint32_t index);

#endif /* SIM_CLUSTER_CLUSTER_H */
