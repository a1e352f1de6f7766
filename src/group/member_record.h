/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The `__offsets` record of one member of a KIP-848 consumer group or of a share group. The
 * coordinator keeps members in this form too, so a change is one allocation, which either happens
 * or does not.
 *
 * Reference: docs/reference/formats/offsets.md.
 */
#pragma once

#include "base/bytes.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/log_id.h"

/* These values are stored. */
enum member_assignor { ASSIGNOR_ANY, ASSIGNOR_UNIFORM, ASSIGNOR_RANGE };

/* An element of a partition set. A set is a struct bytes that holds these in memcmp order. */
struct member_partition {
    struct topic_id topic;
    uint8_t number[4]; /* Big-endian. */
    uint8_t epoch[4];  /* The member epoch at which the partition was assigned, or 0. */
};

struct member_record {
    bool is_away; /* A static member has left, and its partitions wait for its return. */
    enum member_assignor assignor;
    int32_t epoch;
    int32_t previous_epoch; /* The epoch that the member still has if a response was lost. */
    int32_t rebalance_ms;
    int64_t metadata_end; /* The metadata log up to this offset yielded `topics`. */
    struct bytes instance;
    struct bytes rack;
    struct bytes client;
    struct bytes host;
    struct bytes regex;
    struct bytes names; /* The subscribed topic names; see member_name_next. */

    /* Only a member that uses the classic protocol has these (mixed.h). */
    uint32_t session_ms;
    struct bytes protocols; /* See protocol_next. */

    /* Partition sets. */
    struct bytes topics; /* The last partition of each topic that `names` or `regex` selects. */
    struct bytes target;
    struct bytes assigned; /* This and `revoking` are empty in a share group. */
    struct bytes revoking;
};

/** Return whether the member with @record uses the classic protocol. */
static inline bool member_is_classic(const struct member_record *record)
{
    return record->protocols.count > 0;
}

/** Encode @record into @data and return its size. If @data is NULL, only compute the size. */
size_t member_record_put(const struct member_record *record, uint8_t *data);

/** Decode @value into a record that points into it. Fails with PYR_ERR_CORRUPT or
 * PYR_ERR_VERSION. */
enum pyr_err member_record_get(struct bytes value,
                               struct member_record *ret_record,
                               struct pyr_error *reterr);

/** Encode the @count @names into @data and return the size. @data may be NULL. */
size_t member_names_put(const struct bytes *names, size_t count, uint8_t *data);

/** Sort the @count @names, because a client may repeat its subscription in another order. */
void member_names_sort(struct bytes *names, size_t count);

/** Consume the next name from @names. Returns false at the end. */
bool member_name_next(struct bytes *names, struct bytes *ret_name);

/** Return the number of partitions in @set. */
static inline uint32_t member_set_count(struct bytes set)
{
    return (uint32_t)(set.count / sizeof(struct member_partition));
}

/** Return element @index of @set. */
static inline const struct member_partition *member_set_at(struct bytes set, size_t index)
{
    return (const struct member_partition *)set.data + index;
}

/** Return the set that consists of the @count @partitions. */
static inline struct bytes member_set_of(const struct member_partition *partitions, size_t count)
{
    return (struct bytes){(const uint8_t *)partitions, count * sizeof *partitions};
}

/** Return the element for partition @number of @topic. */
struct member_partition member_partition_of(const struct topic_id *topic, uint32_t number);

/** Sort the @count @partitions, drop the duplicates, and return the set. */
struct bytes member_set_sort(struct member_partition *partitions, size_t count);

/** Return the element of @set with the topic and number of @partition, or NULL. */
const struct member_partition *member_set_find(struct bytes set,
                                               const struct member_partition *partition);

/** Return an element of @set that belongs to @topic, or NULL. */
const struct member_partition *member_set_find_topic(struct bytes set,
                                                     const struct topic_id *topic);
