/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/broker_shard - one shard of a node with all that it does, but for threads, sockets and files of
 * configuration.
 *
 * Part of the path:  transport -> server -> [station] -> member -> partition -> wal, segment
 *
 *      frames of peers   ---> letters, beats, formation --+
 *      frames of clients ---> produce, fetch, topics -----+--> members, shard, metadata
 *      notes of the node's other stations ----------------+
 *                                frames to peers and clients, notes <--- struct station_world
 *
 * A node has as many stations as its folder has shards. Each has a loop, a journal and the replicas
 * whose names map to it, and nothing in common with the others: what one wants of another is a note
 * in its mailbox. Station 0 has the replica of the metadata log besides, from which it tells the
 * others which replicas to hold. All that a station wants of the outside is in struct
 * station_world: a node gives it threads and sockets, the simulator virtual ones.
 *
 * Happy path of a produce:
 *      1. the frame names the log; its leader's station copies the batch into the write cache
 *      2. the member judges, journals and sends it to the followers
 *      3. the quorum has it: the answer leaves, in the order of the appends
 *
 * Failure modes:   the log has no room -> the request waits, in its place; a bound refuses
 *                  another leads       -> the answer names it
 *                  the journal failed  -> station_health says so: the process has to end
 *
 * Invariants:
 *   NOD-1  every frame that was taken is released once, whatever became of it
 *   NOD-2  answers to the appends of one log leave in the order of those appends
 *   NOD-3  nothing is acknowledged as committed that is not
 *   NOD-4  a replica is opened only for a log id and a storage identity that the metadata name
 *   NOD-5  a replica takes part as who it was made for: this disk, and this stay (metadata/reassignment.h)
 *   NOD-6  a node whose copy of the metadata has stopped tells of no topics, and serves no log of
 *          which it is the only voter
 *   NOD-7  in a cluster the only voter of a log serves it only once metadata that are current have
 *          said, since this start, that it belongs here
 *
 * Threads: one owner.   Memory: what grows has a bound in base/limits.h; frames are the world's.
 * Reference: docs/internals/node.md.
 */
#ifndef NODE_BROKER_SHARD_H
#define NODE_BROKER_SHARD_H

#include "node/identity.h"
#include "partition/lifecycle.h"
#include "stats/snapshot.h"

struct station;
struct station_note;

/* A frame that came (wire/frame.h), with what its memory belongs to. */
struct station_frame {
    struct bytes bytes;
    void *handle; /* For the world. */
};

/* Room for a frame that is to go. */
struct station_room {
    struct bytes_mut bytes; /* When it is sent: what is used of it. */
    void *handle;           /* For the world. */
};

/* How urgent a frame is; the lower, the earlier it goes. */
enum station_priority {
    STATION_PRIORITY_LIVE, /* Beats and votes, */
    STATION_PRIORITY_ACK,  /* acknowledgements, */
    STATION_PRIORITY_DATA, /* the rest. */
};

/* What a station wants of the outside. All is called from within station_* calls, by the thread of
 * its owner, and calls no station. */
struct station_world {
    void *ctx; /* The first argument of each. */

    /** Return room for a frame of @bytes; false: there is none now, and what was to be sent is not.
     * Gives: peer_send, client_send or room_drop. */
    bool (*room_take)(void *ctx, size_t bytes, struct station_room *ret_room);
    /** Give @room back unsent. */
    void (*room_drop)(void *ctx, const struct station_room *room);
    /** Send @room to @node. Takes it. It may be lost. */
    void (*peer_send)(void *ctx,
                      struct node_id node,
                      enum station_priority priority,
                      const struct station_room *room);
    /** Return whether the process of @node seems to have ended. May be NULL. */
    bool (*peer_is_gone)(void *ctx, struct node_id node);
    /** Send @room to the client of @connection, which may be gone. Takes it. */
    void (*client_send)(void *ctx, uint64_t connection, const struct station_room *room);
    /** Release a frame that station_peer or station_client took. */
    void (*frame_release)(void *ctx, void *handle);
    /** Post @note to station @index of this node, whose owner hands it to station_take_note. False
     * if its mailbox is full: the note stays the caller's. */
    bool (*note_post)(void *ctx, uint32_t index, struct station_note *note);
    /** Something happened that people should hear of. Borrows @text. May be NULL. */
    void (*tell)(void *ctx, const char *event, const char *text);
};

/* A node of the configuration. */
struct station_seat {
    struct node_id node;
    char address[ADDRESS_BYTES_MAX + 1]; /* Of its listener for peers, "host:port". */
};

/* What is the same for all stations of a node, for their life. Borrowed. */
struct station_node {
    struct folder *folder; /* Its number of shards is that of the stations. */
    struct quorum_member self;
    struct identity *identity; /* Of the folder; station 0's to change. */
    uint64_t run;              /* Drawn at this start. */
    uint64_t timeout_ns;       /* The minimum timeout of an election. */
    uint64_t beat_ns;          /* From one heartbeat to the next. */
    uint64_t delete_grace_ns;  /* How long a deleted topic can be restored. */
    uint64_t
        replace_after_ns; /* How long a node is away until others get what it held; 0: for ever. */

    /* What others are told. */
    const char *cluster_name;
    const char *client_address;
    const char *rack;
    const struct station_seat *seats; /* cluster_nodes, this one included, by rising number. */
    uint32_t seat_count;

    /* Of new topics, where who makes one does not say. Zeros leave it to metadata/topics.h. */
    struct quorum_rules topic_rules;
    struct cluster_settings topic_settings;

    /* Of the metadata log. Zeros leave it to base/limits.h; tests have less, so that it soon loses
     * its begin. */
    uint64_t metadata_segment_bytes;
    uint32_t requests_max;
};

struct station_options {
    const struct station_node *node;
    struct station_world world;
    struct shard_options shard; /* Its index is the station's; its delete_grace_ns is not used. */
    struct board_numbers *numbers; /* Into which answers are counted. Borrowed; NULL: nowhere. */
    uint64_t seed;
};

/**
 * Open the shard on @loop, with all replicas that the node is known to hold.
 *
 * Gives: station_close. Blocks for the recovery. Errors as shard_open.
 */
MUST_CHECK enum pyr_err station_open(struct io_loop *loop,
                                     const struct station_options *options,
                                     struct station **ret_station,
                                     struct shard_report *ret_report,
                                     struct pyr_error *reterr);

/** Begin to stop: hand leaderships over, take no new requests. Done when station_is_quiet. */
void station_stop(struct station *station);

/** Return whether a close would cut nothing off. */
bool station_is_quiet(const struct station *station);

/** Close @station (NULL does nothing). Blocks. */
void station_close(struct station *station);

/** Do what is due: after every io_loop_dispatch, and when station_deadline_ns has come. */
void station_step(struct station *station);

/** Return when @station wants a step even if nothing happens. */
uint64_t station_deadline_ns(const struct station *station);

/** Write the greeting for peers (WIRE_HELLO) to @out; return its bytes, 0 if it has no room. */
size_t station_greeting(const struct station_node *node, struct bytes_mut out);

/** Take @frame, which came from a peer: greetings to all stations, others to the one of the frame's
 * shard modulo their number. Anything may stand in it. Takes it. */
void station_take_peer(struct station *station, const struct station_frame *frame);

/** Take @frame, a request of the client of @connection, likewise. What concerns no log is station
 * 0's (shard 0). Anything may stand in it. Takes it. */
void station_take_client(struct station *station,
                         uint64_t connection,
                         const struct station_frame *frame);

/** Take @note of another station of this node. Takes it. */
void station_take_note(struct station *station, struct station_note *note);

/** Free @note, of a station like @station, which none will take. */
void station_note_free(struct station *station, struct station_note *note);

/** Return the shard of @station. Borrows. */
struct shard *station_shard(struct station *station);

/** Add to what was begun in @slot the station's replicas and neighbours. */
void station_show(const struct station *station, struct board_slot *slot);

/** Return PYR_OK, or why the process has to end: a sync has failed. */
enum pyr_err station_health(const struct station *station, struct pyr_error *reterr);

#endif /* NODE_BROKER_SHARD_H */
