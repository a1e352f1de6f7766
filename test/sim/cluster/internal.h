/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structs and functions shared by cluster.c (nodes and scheduling) and network.c (frames and
 * clients). Single-threaded.
 */
#ifndef SIM_CLUSTER_INTERNAL_H
#define SIM_CLUSTER_INTERNAL_H

#include "node/shard_msg.h"
#include "sim/cluster/cluster.h"

enum { TOWN_CLIENT = -1, TOWN_CONNECTION = 1, TOWN_FRAMES_MAX = 65536 };

/* A frame in transit. */
struct town_frame {
    uint64_t time_ns;
    uint64_t order; /* Send order; breaks ties in time_ns. */
    int32_t from;   /* TOWN_CLIENT, or a node. */
    int32_t to;
    size_t count;
    uint8_t *data;
};

struct town_node;

/* One shard of a node, with its mailbox. */
struct town_station {
    struct town_node *node;
    uint32_t index;
    struct io_loop *loop;
    struct station *station;
    struct station_note *notes; /* Queued messages, oldest first. */
    struct station_note *notes_last;
    uint32_t note_count;
};

struct town_node {
    struct town *town;
    int32_t number;
    uint32_t station_count;
    bool is_up;
    bool is_stopping;
    bool is_fallen; /* Crashed: frames sent during teardown are dropped. */
    bool is_paused; /* Not scheduled; incoming frames are held. */
    struct sim_disk *disk;
    struct sim *sim;
    uint8_t versions_behind; /* Peer protocol versions behind the newest. */
    int64_t wall_ms;         /* Wall clock offset. */
    struct folder folder;
    struct identity identity;
    struct station_node node;
    struct town_station stations[TOWN_STATIONS_MAX];
    char address[32];
    uint64_t slow_ns; /* Extra network latency. */

    /* The shard with the earliest event, and its time. Recomputed when is_stale is set. */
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
    uint64_t burst_ns; /* Start of the current burst of frames. */
    uint32_t burst;    /* Frames in the burst, to detect message loops. */
    uint64_t last_ns[TOWN_NODES_MAX + 1][TOWN_NODES_MAX + 1]; /* Last arrival time per link. */

    uint64_t questions;
    struct town_frame *answer; /* Response to the last town_ask(). */
    uint64_t correlation;      /* Its correlation ID. */
    uint8_t *room;             /* Decode buffer for town_ask(). */
    uint8_t *posted_room;      /* Decode buffer for town_post(). */
};

/** Run the next event if it is due by @end_ns; otherwise advance the clock to @end_ns. */
bool town_step(struct town *town, uint64_t end_ns);

/** Allocate the response buffers. */
void links_init(struct town *town);

/** Free all frames in transit. */
void links_deinit(struct town *town);

/** Send @data from @from to @to, taking ownership of it. Each link delivers in order. */
void links_send(struct town *town, int32_t from, int32_t to, uint8_t *data, size_t count);

/** Send a handshake from @from to @to, as on a new connection, if both are up. */
void links_greet(struct town *town, int32_t from, int32_t to);

/** Drop the frames in transit from @from to @to, as a closed connection would. */
void links_drop(struct town *town, int32_t from, int32_t to);

/** Deliver the frames that were held while node @number was paused. */
void links_resume(struct town *town, int32_t number);

/** Return the arrival time of the next frame, or UINT64_MAX if there is none. */
uint64_t links_next_ns(const struct town *town);

/** Deliver the next frame. */
void links_arrive(struct town *town);

/** Free @frame, which may be NULL. */
void links_free(struct town_frame *frame);

#endif /* SIM_CLUSTER_INTERNAL_H */
