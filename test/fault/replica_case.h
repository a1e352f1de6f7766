/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test fixture: three replicas of one log, each with a real shard on its own simulated disk.
 *
 * The fixture is a global singleton. It keeps the replicas' clocks in step and delivers their
 * messages and heartbeats, except to replicas that are isolated or down.
 */
#ifndef FAULT_REPLICA_CASE_H
#define FAULT_REPLICA_CASE_H

#include "fault/shard_case.h"
#include "partition/replica/replica.h"
#include "record/builder.h"

enum {
    MEMBERS = 3,
    MEMBERS_ROUNDS_MAX = 20000, /* Maximum number of ticks that any wait may take. */
    MEMBERS_LETTERS_MAX = 256,
};

/* A message in flight. */
struct member_on_way {
    int from;
    int to;
    struct member_letter letter;
    uint8_t *batches; /* Owned copy of the payload. */
};

/* A heartbeat that was received, or sent and acknowledged. */
struct member_beat {
    int32_t epoch;
    uint64_t time_ns;
};

struct member_node {
    int number;
    struct quorum_member self; /* The storage id changes when the disk is replaced. */
    struct sim_disk *disk;
    struct shard_life life;
    struct member *member; /* NULL while the node is down. */
    struct partition *log;
    uint64_t starts;
    bool is_cut;  /* Drops all traffic to and from this node. */
    bool is_deaf; /* Drops incoming heartbeats only. */

    /* Last heartbeat received from, and acknowledged by, each peer. Used by replicas that poll for
     * heartbeats. */
    struct member_beat heard[MEMBERS];
    struct member_beat confirmed[MEMBERS];
    int64_t told[MEMBERS]; /* High watermark in the last heartbeat passed to the replica. */
    uint32_t changes;      /* Number of state change callbacks. */
};

struct members {
    struct member_node nodes[MEMBERS];
    struct member_on_way letters[MEMBERS_LETTERS_MAX];
    uint32_t letter_count;
    struct quorum_config config;
    uint64_t cache_bytes;
    uint64_t fold_save_bytes; /* See struct member_options. Applies at the next start. */
    uint64_t segment_bytes;   /* Applies at the next start. */
    bool is_compacted;        /* Applies at the next start. */
    bool asks;                /* Replicas poll for heartbeats instead of being notified of each. */
    uint32_t corrupt_next;    /* Number of upcoming messages with batches in which to flip a bit. */
};

/* The global fixture. */
extern struct members members;

/** Start three replicas with @write_quorum and a write cache of @cache bytes (0 for the
 * default). */
void members_begin(int32_t write_quorum, uint64_t cache);

/** Start three replicas with write quorum 2 and segments of @segment_bytes. Return the leader. */
int members_begin_small(uint64_t segment_bytes);

/** Start three replicas with write and read quorums of 1 and unclean elections. */
void members_begin_unclean(void);

/** Start three replicas that poll for heartbeats. */
void members_begin_asking(int32_t write_quorum);

/** Stop all replicas and free the fixture. */
void members_end(void);

/** Start replica @number on its current disk. */
void members_start(int number);

/** Stop replica @number. With @is_crash, a random part of its unsynced writes is lost. */
void members_stop(int number, bool is_crash);

/** Give replica @number an empty disk. The replica must be down. */
void members_disk_replace(int number);

/** Run one event loop iteration on one node, then deliver heartbeats and messages. */
void members_turn(void);

/** Return the index of the leader that accepts appends, or -1. */
int members_lead(void);

/** Run until a leader is elected, and return its index. */
int members_lead_wait(void);

/** Append a one-record batch on replica @number, retrying on PYR_ERR_BUSY. */
MUST_CHECK enum pyr_err members_append(int number,
                                       uint64_t value,
                                       struct member_proposal *ret_proposal);

/** Append @record, which must have no key, in the same way as members_append. */
enum pyr_err members_append_record(int number,
                                   const struct record *record,
                                   struct member_proposal *ret_proposal);

/** Run until every live replica has the whole log and has committed it. */
void members_level_wait(void);

/** Return all committed batches of replica @number. The caller must free() the result. */
uint8_t *members_read(int number, size_t *ret_count);

/** Check that the committed logs of all live replicas are byte-identical. */
void members_check(void);

#endif /* FAULT_REPLICA_CASE_H */
