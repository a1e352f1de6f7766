/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Simulated members of one consumer group, each with one request in flight.
 *
 * A member joins, computes the assignment if it is the group leader, receives its assignment (a
 * bitmask of partitions), and commits offsets. After every response, these properties are checked:
 *
 *   - A partition has at most one owner per generation.
 *   - A partition's committed offset never decreases.
 *
 * Single-threaded.
 */
#pragma once

#include "group/offsets.h"
#include "sim/cluster/cluster.h"

enum { READERS_MAX = 6, READER_PARTITIONS = 8, GENERATIONS_MAX = 4096 };

enum reader_state { READER_OUT, READER_JOINING, READER_SYNCING, READER_IN };

struct reader {
    enum reader_state state;
    char id[24];
    char instance[24]; /* Static member ID; empty: none. */
    uint32_t ids;      /* Number of member IDs it has had. */
    bool is_new;
    int32_t generation;
    int32_t generation_old; /* An earlier generation that it was in. */
    bool is_leader;
    bool is_assigned;
    uint32_t members; /* Group size, known to the group leader. */
    char member_ids[READERS_MAX * 2][24];
    uint8_t owned; /* Bitmask of assigned partitions. */
    uint32_t turn; /* Round-robin counter over the partitions. */
};

struct readers {
    struct cluster_sim *cluster;
    int32_t nodes;
    const char *group;
    struct log_id log; /* The log that stores the group. */
    uint32_t shard;
    int32_t coordinator; /* Presumed coordinator node. */
    struct reader all[READERS_MAX];
    struct topic_id topic; /* What the members read: `__offsets`, which always exists. */

    /* The checker's state. */
    int32_t generation_max;
    uint8_t owners[GENERATIONS_MAX][READER_PARTITIONS]; /* Member index + 1; 0: none. */
    int64_t committed[READER_PARTITIONS];               /* Lower bounds. */
    uint32_t assigned_count; /* Generations with a non-empty assignment. */
    uint32_t commit_count;
    uint32_t refused_count; /* Rejected commits from old generations. */
};

/** Create the offsets topic in @cluster, which has @nodes nodes, and set up @readers as
 * @group. */
void readers_begin(struct readers *readers,
                   struct cluster_sim *cluster,
                   int32_t nodes,
                   const char *group);

/** Send the next request of member @number and return its verdict, or WAIT if no response came. */
enum wire_verdict reader_step(struct readers *readers, uint32_t number);

/** Make member @number leave the group, if it is in it. */
void reader_leave(struct readers *readers, uint32_t number);

/** Make member @number resend a commit from an earlier generation. */
void reader_resend_old_commit(struct readers *readers, uint32_t number);

/** Return the group's committed offset for @partition, -1 if it has none, or -2 if no node
 * responds. */
int64_t readers_offset(struct readers *readers, uint32_t partition);

/** Send @request to the group's coordinator, and return false if no node responds. The caller must
 * set the log in @request. */
bool readers_ask(struct readers *readers,
                 struct wire_message *request,
                 struct wire_message *ret_response);

/** Reset the group's offset for partition 0 to @offset, with a request of @kind. With an @offset of
 * -1, the request names no partition. */
enum pyr_err readers_reset(struct readers *readers,
                           enum wire_kind kind,
                           int64_t offset,
                           bool evicts_members);

/** Append the @count offsets in @rows to the group's log on its coordinator, node @number, even if
 * their partitions do not exist. */
void readers_store(struct readers *readers,
                   int32_t number,
                   const struct wire_group_offset *rows,
                   size_t count);
