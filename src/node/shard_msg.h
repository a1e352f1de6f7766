/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/shard_msg - what the stations of one node tell each other.
 *
 *      station 0 --- HOLD, LEAVE ---> the station that the log's name maps to
 *      any       --- LEADS ---------> station 0, for its catalogue
 *      any       --- STRAY ---------> station 0, which may answer LEAVE
 *      any       --- ARRIVED -------> station 0, which tells the controller
 *
 * Threads: written by one station, read by another after it came through a mailbox.
 * Memory: of io_alloc; the taker frees it.
 */
#ifndef NODE_SHARD_MSG_H
#define NODE_SHARD_MSG_H

#include "node/broker_shard.h"

enum note_kind {
    NOTE_HOLD,    /* Have a replica of this log. */
    NOTE_LEAVE,   /* Have none: its topic was deleted, or it went to other nodes. */
    NOTE_LEADS,   /* This is who leads it, as far as is known here. */
    NOTE_STRAY,   /* It lies here: is its topic gone, or another node's? */
    NOTE_ARRIVED, /* It has the members that it got in its last move. */
};

struct station_note {
    enum note_kind kind;
    struct station_note *next; /* While it waits. */
    uint64_t retry_ns;         /* HOLD, LEAVE: there was no room for it: not again before. */
    struct log_id log;
    uint32_t from;                 /* STRAY: the station that asks, */
    bool is_gone;                  /* LEAVE: and nobody will restore it. */
    bool has_moved;                /* LEAVE: to other nodes; stays up to options.stay are over. */
    uint32_t move;                 /* HOLD: the last one's number, if it is not settled; ARRIVED. */
    char name[LOG_NAME_BYTES_MAX]; /* HOLD, LEAVE, STRAY. */

    /* HOLD. */
    struct partition_options options;
    struct quorum_config config; /* The first one; the log may have a newer. */
    struct quorum_config wanted; /* Who should hold it, */
    bool has_wish;               /* if others did at first. */
    bool is_current;             /* Not of the past: it may be made if it is not there. */
    struct opening *making;      /* Its log, under way; else NULL. */

    /* LEADS. */
    int32_t epoch;
    struct node_id leader;
};

#endif /* NODE_SHARD_MSG_H */
