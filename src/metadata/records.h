/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/records - what the metadata log says, record by record: its keys and values.
 *
 * Part of the path:  decision -> [facts] -> __meta -> [facts] -> meta
 *
 * Each record of `__meta` is a fact about one thing, under the key of that thing; a newer one
 * replaces it, a null value takes it back. Keys begin with a byte for the kind, and hold numbers
 * big-endian, so that what belongs together stands together: the partitions of a topic are a range.
 *
 *   kind  key behind it                 value
 *   1     -                             the cluster: id, name
 *   2     node, 2 bytes                 a node: storage, addresses, rack, shards
 *   3     topic id, 16                  a topic: name, quorums, settings, state
 *   4     topic id, 16; number, 4       a partition: its replicas, the preferred leader first
 *   5     request id, 16                what became of a request, so that a retry gets the same
 *
 * Values begin with a version, and are little-endian; docs/reference/formats/metadata.md has each byte. A program
 * refuses a newer version than it knows, rather than act on half of what is said. A kind that it
 * does not know it leaves alone.
 *
 * A log's id is its topic's with the partition's number in the last four bytes, so that whoever
 * holds a log knows its topic though all its partitions were forgotten. Topic ids end in zeros.
 *
 *     topic      9c 41 .. 07 | 00 00 00 00        log of partition 5    9c 41 .. 07 | 00 00 00 06
 *
 * Invariants:
 *   FCT-1  What is written is read back alike, and no other bytes are read as it.
 *
 * Threads: pure functions.   Memory: plain values, the caller's.
 */
#ifndef METADATA_RECORDS_H
#define METADATA_RECORDS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/log_id.h"
#include "base/node_id.h"
#include "partition/log/partition.h"
#include "quorum/config.h"

#define TOPIC_ID_BYTES   16
#define CLUSTER_ID_BYTES 16
#define REQUEST_ID_BYTES 16

/* Random, but for the last four bytes, which are zero. All zeros stands for no topic. */
struct topic_id {
    uint8_t value[TOPIC_ID_BYTES];
};

/* Random; all zeros stands for no cluster. */
struct cluster_id {
    uint8_t value[CLUSTER_ID_BYTES];
};

/* Drawn by the client, once for all tries; all zeros: there will be no other try. */
struct request_id {
    uint8_t value[REQUEST_ID_BYTES];
};

enum cluster_kind {
    CLUSTER_KIND_NONE = 0, /* Not known to this program. */
    CLUSTER_KIND_CLUSTER = 1,
    CLUSTER_KIND_NODE = 2,
    CLUSTER_KIND_TOPIC = 3,
    CLUSTER_KIND_PARTITION = 4,
    CLUSTER_KIND_REQUEST = 5,
};

/* The cluster itself. */
struct cluster_self {
    struct cluster_id id;
    char name[CLUSTER_NAME_BYTES_MAX + 1];
};

/* A node as it was when it last joined. */
struct cluster_node {
    struct node_id id;
    struct storage_id storage;
    int32_t shard_count;
    char peer_address[ADDRESS_BYTES_MAX + 1];   /* "host:port" for other nodes, */
    char client_address[ADDRESS_BYTES_MAX + 1]; /* and for clients. */
    char rack[CLUSTER_NAME_BYTES_MAX + 1];      /* What fails together; "": each node alone. */
    bool is_leaving; /* An operator wants it to hold nothing, see metadata/decommission.h. */
};

enum cluster_topic_state {
    CLUSTER_TOPIC_ALIVE = 1,
    CLUSTER_TOPIC_DELETED = 2, /* Served no more, and can be restored. */
    CLUSTER_TOPIC_GONE = 3,    /* Its data may be removed, and it has no partitions any more. */
};

/* What a topic's logs are opened with, beside the quorums. 0 is "never" or "the node's default". */
struct cluster_settings {
    enum partition_policy policy;
    uint32_t interval_ms; /* Of batch and os. */
    bool hand_over_at_once;
    bool is_compacted;
    uint64_t segment_bytes;
    uint64_t segment_age_ms;
    uint64_t retention_ms;
    uint64_t retention_bytes;
};

struct cluster_topic {
    struct topic_id id;
    char name[TOPIC_NAME_BYTES_MAX + 1];
    int32_t partition_count;
    struct quorum_rules rules;       /* N, W, R, and whether elections may be unclean. */
    struct quorum_rules first_rules; /* Those that its logs were made with; N 0: these. */
    struct cluster_settings settings;
    enum cluster_topic_state state;
    int64_t since_ms; /* By the log's clock: that it is in this state. */
    uint64_t
        version; /* Grows with each change. Not in the value: the fold knows it by the offset. */
};

/* Who should hold a partition. Who does is said by the partition's own log. */
struct cluster_partition {
    struct topic_id topic;
    int32_t number;
    struct log_id log; /* Follows from both. */
    bool is_opened;    /* It has committed: no replica may begin blank as a voter any more. */
    int32_t replica_count;
    struct quorum_member replicas[REPLICATION_FACTOR_MAX]; /* The first should lead. */

    /* Who its log was made with, for ever, once others should hold it: a replica without a
     * configuration in its log begins with that one (partition/replica/replica.h). */
    int32_t first_count; /* 0: those who should hold it now. */
    struct quorum_member first[REPLICATION_FACTOR_MAX];

    /* It was given to other nodes, see metadata/reassignment.h. */
    uint32_t moves;  /* How often: the last one's number. */
    bool is_settled; /* The log itself says so by now: who left is not needed any more. */
    int32_t left_count;
    struct quorum_member left[REPLICATION_FACTOR_MAX]; /* Who left in the last one. */
};

enum cluster_action {
    CLUSTER_ACTION_CREATE = 1,
    CLUSTER_ACTION_ALTER = 2,
    CLUSTER_ACTION_DELETE = 3,
    CLUSTER_ACTION_RESTORE = 4,
};

/* A request that was carried out. */
struct cluster_request {
    struct request_id id;
    enum cluster_action action;
    struct topic_id topic; /* That it was about, or made. */
    int64_t time_ms;       /* By the log's clock. */
};

/* A decoded record. */
struct cluster_fact {
    enum cluster_kind kind;
    bool is_retracted; /* Only what the key says is filled in. */

    union {
        struct cluster_self self;
        struct cluster_node node;
        struct cluster_topic topic;
        struct cluster_partition partition;
        struct cluster_request request;
    } as;
};

/* Room for any key, and for any value. */
#define CLUSTER_KEY_BYTES_MAX   21
#define CLUSTER_VALUE_BYTES_MAX 1024

/* The record of a fact. */
struct cluster_record {
    size_t key_bytes;
    size_t value_bytes; /* 0: it is retracted, and the value null. */
    uint8_t key[CLUSTER_KEY_BYTES_MAX];
    uint8_t value[CLUSTER_VALUE_BYTES_MAX];
};

/** Return whether @left and @right are the same topic. */
bool topic_id_equal(const struct topic_id *left, const struct topic_id *right);

/** Return whether @partition is on its way to other nodes. */
static inline bool cluster_partition_is_moving(const struct cluster_partition *partition)
{
    return partition->moves > 0 && !partition->is_settled;
}

/** Return the id of the log of partition @number of @topic. */
struct log_id cluster_log_id(const struct topic_id *topic, int32_t number);

/** Return the topic of @log, and its partition's number in @ret_number; -1: it is no partition's.
 */
struct topic_id cluster_log_topic(const struct log_id *log, int32_t *ret_number);

/** Return the id of the metadata log of @cluster. */
struct log_id cluster_own_log(const struct cluster_id *cluster);

/** Encode @fact, whose fields are within their limits, into @ret_record. */
void cluster_fact_write(const struct cluster_fact *fact, struct cluster_record *ret_record);

/**
 * Decode the record of @key and @value, which is null if the fact is taken back.
 *
 * Succeeds with CLUSTER_KIND_NONE for a kind that is not known. PYR_ERR_VERSION: the value is of a
 * newer program; PYR_ERR_CORRUPT: it is none of ours.
 */
MUST_CHECK enum pyr_err cluster_fact_read(struct bytes key,
                                          struct bytes value,
                                          struct cluster_fact *ret_fact,
                                          struct pyr_error *reterr);

#endif /* METADATA_RECORDS_H */
