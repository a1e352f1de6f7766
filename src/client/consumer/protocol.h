/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/protocol - what members of a group say to each other: topics that one reads, and
 * partitions that it has or gets.
 *
 * The bytes are those of Kafka's consumers ("consumer" is the type of the protocol), big-endian:
 *
 *     subscription   version 2 (2)  topics: count (4), each a text
 *                    user data (4: -1)  partitions that it has  generation (4)
 *     assignment     version 0 (2)  partitions  user data (4: -1)
 *
 *     partitions     count of topics (4), each: a text, count (4), numbers (4 each)
 *     text           bytes (2), they
 *
 * Threads: pure functions.   Memory: the caller's.
 */
#ifndef CONSUMER_PROTOCOL_H
#define CONSUMER_PROTOCOL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* A partition by its topic's name. */
struct subscription_part {
    struct bytes topic;
    uint32_t number;
};

/* What a member says when it joins. */
struct subscription {
    const struct bytes *topics;
    uint32_t topic_count;
    const struct subscription_part *parts; /* That it has, those of a topic together, */
    uint32_t part_count;
    int32_t generation; /* since this one. */
};

/** Write @subscription to @data, and return its bytes; NULL: only count them. */
size_t subscription_put(const struct subscription *subscription, uint8_t *data);

/** Write the assignment of the @count @parts, those of a topic together, likewise. */
size_t assignment_put(const struct subscription_part *parts, uint32_t count, uint8_t *data);

/* A walk over what somebody else wrote. Damage ends it. */
struct subscription_walk {
    struct bytes rest;
    uint32_t topics; /* That are left, */
    uint32_t parts;  /* and of the present one. */
    struct bytes topic;
    uint16_t version;
};

/** Begin to walk over the subscription @data: first its topics. */
void subscription_begin(struct subscription_walk *walk, struct bytes data);

/** Return whether there is another topic, and which. */
bool subscription_topic(struct subscription_walk *walk, struct bytes *ret_topic);

/** Go on to the partitions that the member has; all topics were passed. */
void subscription_parts(struct subscription_walk *walk);

/** Return since which generation; all partitions were passed. -1: it does not say. */
int32_t subscription_generation(struct subscription_walk *walk);

/** Begin to walk over the assignment @data. */
void assignment_begin(struct subscription_walk *walk, struct bytes data);

/** Return whether there is another partition, and which. */
bool subscription_part(struct subscription_walk *walk, struct subscription_part *ret_part);

#endif /* CONSUMER_PROTOCOL_H */
