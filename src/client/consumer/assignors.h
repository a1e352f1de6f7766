/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/assignors - who of a group reads which partition: three ways to share out.
 *
 *     topics    orders: 3 partitions    bills: 2 partitions
 *     range         A 0 1, B 2              A 0, B 1
 *     round robin   A 0, B 1, A 2           B 0, A 1
 *     sticky        as it was, as far as nobody has two more than another who could have one
 *
 * Range and round robin are those of Kafka's clients, so that members of both kinds, of which one
 * shares out, come to the same.
 *
 * Invariants:
 *   ASG-1  Each partition of a topic that somebody reads has one owner, who reads that topic
 *
 * Threads: pure functions.   Memory: the caller's.
 */
#ifndef CONSUMER_ASSIGNORS_H
#define CONSUMER_ASSIGNORS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

#define ASSIGN_NOBODY UINT32_MAX

struct assign_topic {
    struct bytes name;
    uint32_t first; /* Where its partitions begin in `owners`. */
    uint32_t count; /* Of them. */
};

struct assign_member {
    struct bytes id;
    const bool *reads; /* For each topic, whether it does. */
    uint32_t load;     /* Partitions that it has; for the functions. */
};

/* What is to be shared out. Topics and members are in the order of their names and ids. */
struct assign {
    const struct assign_topic *topics;
    uint32_t topic_count;
    struct assign_member *members;
    uint32_t member_count;
    uint32_t
        *owners; /* For each partition, a member or ASSIGN_NOBODY. Sticky: as it was, before. */
    uint32_t partition_count;
};

/** Share @assign out, topic by topic: to each member a run of neighbours. */
void assign_range(struct assign *assign);

/** Share @assign out one by one. */
void assign_round_robin(struct assign *assign);

/** Share @assign out evenly, moving as little as that takes. */
void assign_sticky(struct assign *assign);

#endif /* CONSUMER_ASSIGNORS_H */
