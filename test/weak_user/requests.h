/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a valid request of any kind from its field layout. The name of a field decides its value,
 * so a new API needs no code here unless it has a field of a new meaning that must not be zero.
 */
#pragma once

#include "weak_user/link.h"
#include "wire/ops.h"

#define SHARED_TOPIC "shared" /* Every user may use it. */

/* It has one partition. The weak user creates it if it may, because a table's owner pays for it. */
#define WEAK_TABLE "weak-table"

enum { SHARED_PARTITIONS = 3, KNOWN_PARTITIONS_MAX = 128 };

/* The most numbers that a request has, and the extreme values of each. */
enum { REQUEST_NUMBERS_MAX = 25, EXTREMES_PER_NUMBER = 4 };

/* A row of Kafka's apis.def, or of ops.def. Exactly one of the pointers is set. */
struct kind {
    const char *name;
    const struct kafka_api *api;
    const struct wire_op *op;
};

struct known_topic {
    const char *name;
    struct topic_id id;
    struct log_id logs[KNOWN_PARTITIONS_MAX];
    uint32_t partition_count;
};

enum { KNOWN_SHARED, KNOWN_TABLE, KNOWN_OFFSETS, KNOWN_TRANSACTIONS, KNOWN_COUNT };

/* The caller fills in all but the names. */
extern struct known_topic known_topics[KNOWN_COUNT];

/* What a few related requests, such as those of one transaction, are about. */
struct subject {
    char name[32]; /* Of the group, the transactional id, the key, and everything else. */
    const struct known_topic *topic;
    uint32_t partition;
    int32_t sequence;     /* Of a batch that has a producer. */
    uint32_t key_bytes;   /* Unless this is 0, a record's key is padded to this size. */
    uint32_t value_bytes; /* The size of a record's value, and of a member's metadata. */
    bool names_new_topic; /* Where a request has a topic's name, it is `name`. */
    /* Selects the second form of a request: transactional, from a group's member, or about a group
     * instead of a topic. */
    bool is_variant;
    bool never_waits; /* A read returns at once, even without data. */
    bool waits;       /* Ask for data that will never arrive. */
    /* Unless this is 0, it selects one of the request's numbers, and an extreme value for it. */
    uint32_t extreme_choice;

    /* From earlier responses. */
    int64_t producer;
    int32_t epoch;
    int32_t generation; /* 0 until the subject has joined its group. */
    char member[128];
};

/** Store the kind of request number @index in @ret_kind. Return false after the last one. */
bool kind_at(uint32_t index, struct kind *ret_kind);

/** Return the kind with @name, such as "Produce" for Kafka or "produce" for the native protocol. */
struct kind kind_named(const char *name);

/** Return whether a request of @kind has the field @name, at any depth. */
bool kind_has_field(struct kind kind, const char *name);

/** Send a request of @kind about @subject, without waiting. Only Kafka's kinds use @version. */
void request_send(struct link *link,
                  struct kind kind,
                  int16_t version,
                  const struct subject *subject);

/** Remember in @subject the producer or the member that the latest response of @link has named. */
void subject_learn(struct subject *subject, const struct link *link);

/** Return whether @word is in @words, in which every word has a space on both sides. */
bool is_among(const char *word, const char *words);
