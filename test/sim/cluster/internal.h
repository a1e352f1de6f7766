/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/town_parts - the structs of a town, for its own files.
 *
 *      cluster.c        nodes: start, stop, fall; what happens next
 *      network.c  frames on their way, and clients
 *
 * Threads: one.
 */
#ifndef SIM_CLUSTER_INTERNAL_H
#define SIM_CLUSTER_INTERNAL_H

#include "node/shard_msg.h"
#include "sim/cluster/cluster.h"

enum { TOWN_CLIENT = -1, TOWN_CONNECTION = 1, TOWN_FRAMES_MAX = 65536 };

/* A frame on its way. */
struct town_frame {
    uint64_t time_ns;
    uint64_t order; /* Frames of one time come in the order in which they were sent. */
    int32_t from;   /* TOWN_CLIENT, or a node. */
    int32_t to;
    size_t count;
    uint8_t *data;
};

struct town_node;

/* One of a node's stations, with its mailbox. */
struct town_station {
    struct town_node *node;
    uint32_t index;
    struct io_loop *loop;
    struct station *station;
    struct station_note *notes; /* That were posted to it, the oldest first. */
    struct station_note *notes_last;
    uint32_t note_count;
};

struct town_node {
    struct town *town;
    int32_t number;
    uint32_t station_count;
    bool is_up;
    bool is_stopping;
    bool is_fallen; /* What it says on its way down nobody hears. */
    bool is_paused; /* It is not run, and what is sent to it waits. */
    struct sim_disk *disk;
    struct sim *sim;
    uint8_t versions_behind; /* Of the protocol between nodes. */
    int64_t wall_ms;         /* By so much its wall clock is wrong. */
    struct folder folder;
    struct identity identity;
    struct station_node node;
    struct town_station stations[TOWN_STATIONS_MAX];
    char address[32];
    uint64_t slow_ns; /* Frames take so much longer. */

    /* Which station does something next, and when; to be reckoned anew once one was touched. */
    bool is_stale;
    uint32_t next;
    uint64_t next_ns;
};

struct town {
    struct town_options options;
    struct prng prng;
    uint64_t now_ns;
    uint64_t hash;
    struct town_node nodes[TOWN_NODES_MAX];
    struct station_seat seats[TOWN_NODES_MAX];
    bool is_cut[TOWN_NODES_MAX][TOWN_NODES_MAX];

    size_t frame_count;
    struct town_frame *frames[TOWN_FRAMES_MAX]; /* A binary heap, by time. */
    uint64_t frame_order;
    uint64_t burst_ns;                                        /* Since then so many came: */
    uint32_t burst;                                           /* nodes must not talk without end. */
    uint64_t last_ns[TOWN_NODES_MAX + 1][TOWN_NODES_MAX + 1]; /* Of each link, the last arrival. */

    uint64_t questions;
    struct town_frame *answer; /* Of the last question of town_ask, */
    uint64_t correlation;      /* which this tells from older ones. */
    uint8_t *room;             /* Rows of the answer, */
    uint8_t *posted_room;      /* and of one to town_post. */
};

/** Let the next thing happen, if it does by @end_ns; else the clock is moved there. */
bool town_step(struct town *town, uint64_t end_ns);

/** Make room for answers. */
void links_init(struct town *town);

/** Free all that is on its way. */
void links_deinit(struct town *town);

/** Send @data on the link from @from to @to; takes it. Frames of one link keep their order. */
void links_send(struct town *town, int32_t from, int32_t to, uint8_t *data, size_t count);

/** Let node @from greet @to, as on a new connection, if both are up. */
void links_greet(struct town *town, int32_t from, int32_t to);

/** Lose what is on its way from @from to @to, as the end of a connection does. */
void links_drop(struct town *town, int32_t from, int32_t to);

/** Let what waited for node @number, which was paused, come now. */
void links_resume(struct town *town, int32_t number);

/** Return when the next frame comes; UINT64_MAX: none does. */
uint64_t links_next_ns(const struct town *town);

/** Hand the next frame to whom it is for. */
void links_arrive(struct town *town);

/** Free @frame (NULL does nothing). */
void links_free(struct town_frame *frame);

#endif /* SIM_CLUSTER_INTERNAL_H */
