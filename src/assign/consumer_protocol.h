/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and decodes subscriptions and assignments in Kafka's "consumer" protocol.
 *
 * All integers are big-endian; sizes in bytes are in parentheses:
 *
 *     subscription   version 2 (2), topic count (4), strings, user data (4: -1),
 *                    owned partitions, generation (4)
 *     assignment     version 0 (2), partitions, user data (4: -1)
 *
 *     partitions     topic count (4), then for each: string, count (4), numbers (4 each)
 *     string         length (2), bytes
 *
 * The functions are pure and do not allocate.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/* A topic name and partition number. */
struct subscription_part {
    struct bytes topic;
    uint32_t number;
};

/* The metadata that a member sends when it joins. */
struct subscription {
    const struct bytes *topics;
    uint32_t topic_count;
    const struct subscription_part *parts; /* Owned partitions, grouped by topic. */
    uint32_t part_count;
    int32_t generation; /* The generation in which the owned partitions were assigned. */
};

/** Encode @subscription into @data and return its size. If @data is NULL, only compute the size. */
size_t subscription_put(const struct subscription *subscription, uint8_t *data);

/** Encode the @count @parts, grouped by topic, into @data as an assignment, and return its size. If
 * @data is NULL, only compute the size. */
size_t assignment_put(const struct subscription_part *parts, uint32_t count, uint8_t *data);

/** Give the encoded assignment @data the version of @subscription, as a group leader does. */
void assignment_match_version(uint8_t *data, struct bytes subscription);

/* An iterator over untrusted encoded data. It stops at malformed input. */
struct subscription_walk {
    struct bytes rest;
    uint32_t topics; /* Topics remaining. */
    uint32_t parts;  /* Partitions remaining in the current topic. */
    struct bytes topic;
    uint16_t version;
    bool is_malformed;
};

/** Start iterating over the encoded subscription @data. Read its topics first, with
 * subscription_topic. */
void subscription_begin(struct subscription_walk *walk, struct bytes data);

/** Read the next topic. Return false at the end. */
bool subscription_topic(struct subscription_walk *walk, struct bytes *ret_topic);

/** Advance to the subscription's list of partitions that the member already owns. All topics must
 * have been read. */
void subscription_parts(struct subscription_walk *walk);

/** Return the group generation stored in the subscription, or -1 if absent. Call this only after
 * subscription_part() has returned false. */
int32_t subscription_generation(struct subscription_walk *walk);

/** Start iterating over the assignment @data. */
void assignment_begin(struct subscription_walk *walk, struct bytes data);

/** Read the next partition. Return false at the end. */
bool subscription_part(struct subscription_walk *walk, struct subscription_part *ret_part);

/** Return whether the assignment carries data of its assignor. Call this only after
 * subscription_part() has returned false. */
bool assignment_has_user_data(struct subscription_walk *walk);
