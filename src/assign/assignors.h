/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Partition assignors for consumer groups. In this example, members A and B subscribe to two
 * topics, and "A 0 1" means that A gets partitions 0 and 1:
 *
 *     topics        orders: 3 partitions    bills: 2 partitions
 *     range         A 0 1, B 2              A 0, B 1
 *     round robin   A 0, B 1, A 2           B 0, A 1
 *     sticky        keeps the previous owner, unless it has at least two partitions
 *                   more than another subscriber
 *
 * Range and round robin match Kafka's assignors, so the result is the same whichever kind of client
 * leads the group. The functions are pure and do not allocate.
 *
 * Invariants:
 *   ASG-1  each partition of a subscribed topic has exactly one owner, which subscribes to that
 *          topic
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

#define ASSIGN_UNOWNED UINT32_MAX

struct assign_topic {
    struct bytes name;
    /* Index of the topic's first partition in the `owners` array of struct assign. */
    uint32_t first;
    uint32_t count; /* Number of partitions. */
};

struct assign_member {
    const bool *subscribes; /* Per topic: whether the member subscribes. */
    uint32_t load;          /* Assigned partition count; set by the assignors. */
};

/* Input and output of an assignor. Topics are sorted by name, members by ID. */
struct assign {
    const struct assign_topic *topics;
    uint32_t topic_count;
    struct assign_member *members;
    uint32_t member_count;
    /* Member index or ASSIGN_UNOWNED, per partition. The sticky assignor also reads it as the
     * previous assignment. */
    uint32_t *owners;
    uint32_t partition_count;
    uint64_t steps; /* Output of the sticky assignor: a measure of the time that it took. */
};

/** Assign each subscriber a contiguous range of each topic. */
void assign_range(struct assign *assign);

/** Assign partitions to subscribers in round-robin order, across all topics. */
void assign_round_robin(struct assign *assign);

/** Balance the assignment while moving as few partitions as possible. In a huge group whose members
 * subscribe to different topics, the balancing may stop early to bound its time. */
void assign_sticky(struct assign *assign);
