/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/readers - members of one group of consumers in a town, each with one question at a time.
 *
 * A reader joins, shares out if it is the chief, hears what it was given, and commits how far it
 * has read. What it is given are the bits of a number, one for each partition.
 *
 * What has to hold is checked with each answer:
 *      a partition has one owner in each generation
 *      what was committed for a partition never goes back
 *
 * Threads: one.   Memory: the caller's.
 */
#ifndef SIM_CLUSTER_GROUP_CLIENTS_H
#define SIM_CLUSTER_GROUP_CLIENTS_H

#include "sim/cluster/cluster.h"

enum { READERS_MAX = 6, READER_PARTITIONS = 8, GENERATIONS_MAX = 4096 };

enum reader_state { READER_OUT, READER_JOINING, READER_SYNCING, READER_IN };

struct reader {
    enum reader_state state;
    char id[24];
    char instance[24]; /* Empty: none. */
    uint32_t ids;      /* How many it has had. */
    bool is_new;
    int32_t generation;
    int32_t generation_old; /* One that it was in before. */
    bool is_chief;
    bool is_shared;
    uint32_t members; /* The chief: how many there are, */
    char member_ids[READERS_MAX * 2][24];
    uint8_t owned; /* A bit for each partition. */
    uint32_t turn; /* Counts them, in turn. */
};

struct readers {
    struct town *town;
    int32_t nodes;
    const char *group;
    struct log_id log; /* That keeps the group. */
    uint32_t shard;
    int32_t coordinator; /* Whom to ask. */
    struct reader all[READERS_MAX];
    size_t beside_bytes; /* What commits of nobody have beside their offset. */
    uint32_t places;     /* Of so many partitions commits are posted; 0: of one. */

    /* What is known of it all. */
    int32_t generation_most;
    uint8_t owners[GENERATIONS_MAX][READER_PARTITIONS]; /* A reader's number and 1; 0: nobody. */
    int64_t committed[READER_PARTITIONS];               /* At least this. */
    uint32_t shared_count; /* Generations in which somebody was given something. */
    uint32_t commit_count;
    uint32_t refused_count; /* Commits of older generations. */
};

/** Make the topic of offsets in @town, of @nodes nodes, and let @readers be the group @group. */
void readers_begin(struct readers *readers, struct town *town, int32_t nodes, const char *group);

/** Ask, in whatever state reader @number is, its next question. Return the verdict; WAIT also where
 * no answer came. */
enum wire_verdict reader_step(struct readers *readers, uint32_t number);

/** Let reader @number leave, if it is in. */
void reader_leave(struct readers *readers, uint32_t number);

/** Let reader @number say once more what it committed in a generation before. */
void reader_echo(struct readers *readers, uint32_t number);

/** Return how far the group has read @partition; -1: nothing was committed; -2: nobody says. */
int64_t readers_offset(struct readers *readers, uint32_t partition);

/** Ask the group's coordinator; false: none has answered. Fills in who is asked, and for what log
 * @question has to say itself. */
bool readers_ask(struct readers *readers,
                 struct wire_message *question,
                 struct wire_message *ret_answer);

#endif /* SIM_CLUSTER_GROUP_CLIENTS_H */
