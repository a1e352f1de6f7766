/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The records of the metadata log `__meta`, and their encoding.
 *
 * Each record describes one entity and replaces any earlier record with the same key. A null value
 * is a tombstone. A key starts with a byte for the kind and stores numbers big-endian, so the
 * partitions of a topic form a contiguous range.
 *
 *     kind  rest of the key (bytes)        value
 *     1     -                              cluster: id, name, feature level
 *     2     node id (2)                    node: id of its disk, addresses, rack, shard count
 *     3     topic id (16)                  topic: name, quorums, settings, overrides, state
 *     4     topic id (16), partition (4)   partition: replicas, preferred leader first
 *     5     request id (16)                the result of a request, for idempotent retries
 *     6     node id (2)                    the node's latest block of producer ids
 *     7     user, and which entry          a credential, a quota or an ACL (security/access.h)
 *     9     node id (2)                    the peer address of a node that was added at run time
 *     10    the setting's name             a cluster setting (metadata/cluster_config.h)
 *     11    the group's name               a group's settings (metadata/group_config.h)
 *     12    node id (2)                    the node's named Kafka listeners
 *
 * Values start with a version and are little-endian; see docs/reference/formats/metadata.md. A
 * newer version than the reader knows is rejected rather than half understood. Unknown kinds are
 * ignored.
 *
 * Each partition's log has an id: the topic id, with the last four bytes set to the partition
 * number plus one. So a node can find a log's topic even after the partition records are deleted:
 *
 *     topic  9c 41 .. 07 | 00 00 00 00        log of partition 5  9c 41 .. 07 | 00 00 00 06
 *
 * Invariants:
 *   FCT-1  Encoding a metadata record and decoding it yields the same record. Each record has only
 *          one valid encoding.
 *
 * Threads: pure functions.   Memory: plain values owned by the caller.
 */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/log_id.h"
#include "base/node_id.h"
#include "io/account.h"
#include "metadata/metadata_limits.h"
#include "partition/log/partition.h"
#include "quorum/config.h"
#include "record/batch.h"
#include "security/access.h"
#include "wire/topic_config.h"

#define CLUSTER_ID_BYTES 16
#define REQUEST_ID_BYTES 16

/* Random. All zeros means no cluster. */
struct cluster_id {
    uint8_t value[CLUSTER_ID_BYTES];
};

/* Chosen at random by the client and reused for retries. All zeros means the request will not be
 * retried. */
struct request_id {
    uint8_t value[REQUEST_ID_BYTES];
};

enum metadata_record_kind {
    METADATA_RECORD_UNKNOWN = 0, /* A kind that this version does not know. */
    METADATA_RECORD_CLUSTER = 1,
    METADATA_RECORD_NODE = 2,
    METADATA_RECORD_TOPIC = 3,
    METADATA_RECORD_PARTITION = 4,
    METADATA_RECORD_REQUEST = 5,
    METADATA_RECORD_PRODUCER_BLOCK = 6,
    METADATA_RECORD_ACCESS = 7,
    METADATA_RECORD_PEER = 9,
    METADATA_RECORD_SETTING = 10,
    METADATA_RECORD_GROUP_CONFIG = 11,
    METADATA_RECORD_LISTENERS = 12,
};

/* The formats that the nodes of a cluster may write; see node/shard/feature_level.h. */
enum feature_level {
    FEATURE_LEVEL_NONE = 0, /* The cluster's record is not known yet. */
    FEATURE_LEVEL_MIN = 5,
    FEATURE_LEVEL_COMPRESSED_WAL = 6,
    FEATURE_LEVEL_SALVAGE = 7,
    FEATURE_LEVEL_MAX = FEATURE_LEVEL_SALVAGE
};

/* The cluster's identity. */
struct cluster_identity {
    struct cluster_id id;
    char name[CLUSTER_NAME_BYTES_MAX + 1];
    enum feature_level feature_level; /* Stored as the record's version, which is one higher. */
};

/* A node, as of its last registration. */
struct cluster_node {
    struct node_id id;
    struct storage_id storage;
    int32_t shard_count;
    char peer_address[ADDRESS_BYTES_MAX + 1];   /* "host:port" for other nodes. */
    char client_address[ADDRESS_BYTES_MAX + 1]; /* "host:port" for native clients. */
    /* "host:port" for Kafka clients. Empty if the node has no Kafka listener. */
    char kafka_address[ADDRESS_BYTES_MAX + 1];
    /* The failure domain. If empty, the node is a rack of its own. */
    char rack[CLUSTER_NAME_BYTES_MAX + 1];
    bool is_decommissioning; /* The node is being decommissioned; see metadata/decommission.h. */
};

/* The named Kafka listeners of a node; see node/controller/listeners.c. */
struct cluster_listeners {
    struct node_id node;
    char text[LISTENERS_BYTES_MAX + 1]; /* "name://host:port" for each, separated by commas. */
};

/* A node that was added to the running cluster; see node/controller/node_list.h. */
struct cluster_peer {
    struct node_id id;
    uint32_t version;                    /* Counts the records for this node id. */
    char address[ADDRESS_BYTES_MAX + 1]; /* Empty once the node has been removed. */
};

enum cluster_topic_state {
    CLUSTER_TOPIC_ACTIVE = 1,
    CLUSTER_TOPIC_DELETED = 2, /* No longer served, but can be restored. */
    CLUSTER_TOPIC_PURGED = 3,  /* Its partition records are deleted, and its data may be removed. */
    CLUSTER_TOPIC_PURGING = 4, /* Never stored; see topic_state(). */
};

/* How many settings a topic's record holds as numbers, apart from the quorums. */
enum { TOPIC_NUMBER_COUNT = 12 };

/* The first byte of a stored setting: its key, and whether the value is a copy of the default. */
enum { TOPIC_OVERRIDE_KEY_MASK = 0x7f, TOPIC_OVERRIDE_INHERITED = 0x80 };

/* The topic settings that are stored as text; see metadata/topic_settings.h. Each is one byte with
 * its key, followed by its value as a NUL-terminated string. They are sorted by key. */
struct topic_overrides {
    uint16_t bytes;
    char data[TOPIC_OVERRIDES_BYTES_MAX];
};

/* An empty replica must find the epochs of a recreated topic plausible (QUO-2). */
enum { TOPIC_ROUND_FLOOR_MAX = EPOCH_ROUNDS_MAX / 16 };

/* The user or address that pays for a topic, or for the settings of a group. */
struct cluster_owner {
    uint64_t account; /* ACCOUNT_NODE if there is no owner. */
    struct account_name name;
};

struct cluster_topic {
    struct topic_id id;
    char name[TOPIC_NAME_BYTES_MAX + 1];
    struct cluster_owner owner; /* The creator; see topic_account(). */
    int32_t partition_count;
    /* Replication factor, write quorum, read quorum and unclean_election. */
    struct quorum_rules rules;
    /* The quorum settings that the topic's logs were created with. Set only once `rules` has
     * changed; until then, initial_rules.voter_count is 0. */
    struct quorum_rules initial_rules;
    uint64_t numbers[TOPIC_NUMBER_COUNT]; /* Read them with topic_config_number(). */
    struct topic_overrides overrides;
    enum cluster_topic_state state;
    /* When the topic entered this state, by the time recorded in the metadata log. */
    int64_t since_ms;
    /* New replicas campaign above this election round. Deletion raises it above the topic's leader
     * epochs, and the next topic of the same name inherits it. */
    int32_t round_floor;
    /* Increases with each change. Derived from the record's offset rather than stored. */
    uint64_t version;
};

/* The steps in which a replicated partition gives up damaged records; see metadata/salvage.h. */
enum salvage_phase : uint8_t { SALVAGE_NONE, SALVAGE_SHRINKING, SALVAGE_GROWING };

struct partition_salvage {
    enum salvage_phase phase;
    int32_t epoch; /* The leader epoch in which the salvage began. Its node has the keeper. */
};

/* The target replicas of a partition. The actual membership is in the partition's own log. */
struct cluster_partition {
    struct topic_id topic;
    int32_t number;
    struct log_id log; /* Derived from the topic id and the partition number. */
    /* The rate limit of the latest reassignment; see cluster_copy_rate(). */
    uint8_t rate_code;
    int32_t replica_count;
    struct replica_id replicas[REPLICATION_FACTOR_MAX]; /* The first is the preferred leader. */

    int32_t initial_count; /* 0 until `initial` is saved. */
    /* The log's initial replicas, saved when `replicas` first changes. A replica whose log contains
     * no configuration starts with these (partition/replica/replica.h). */
    struct replica_id initial[REPLICATION_FACTOR_MAX];

    /* Reassignment state; see metadata/reassignment.h. */
    /* The number of reassignments so far, which also identifies the latest one. */
    uint32_t reassignments;
    /* The log has committed the new configuration, so the removed replicas are no longer needed. */
    bool is_reassignment_done;
    int32_t removed_count;
    /* The replicas removed by the latest reassignment. */
    struct replica_id removed[REPLICATION_FACTOR_MAX];
    struct partition_salvage salvage; /* Zeros unless the latest reassignment is part of one. */
};

enum cluster_action {
    CLUSTER_ACTION_CREATE = 1,
    CLUSTER_ACTION_ALTER = 2,
    CLUSTER_ACTION_DELETE = 3,
    CLUSTER_ACTION_RESTORE = 4,
};

/* A completed request, stored so that a retry gets the same result. */
struct cluster_request {
    struct request_id id;
    enum cluster_action action;
    struct topic_id topic; /* The topic that the request created or changed. */
    int64_t time_ms; /* When the request completed, by the time recorded in the metadata log. */
};

/* The producer ids from `first` up to, but excluding, `end`, which only `node` may hand out. */
struct cluster_producer_block {
    struct node_id node;
    uint64_t nonce; /* Copied from the node's request. */
    int64_t first;
    int64_t end;
};

enum { CLUSTER_SETTING_BYTES_MAX = 63 };

/* The value of a cluster setting, as it was given. */
struct cluster_setting {
    char name[CLUSTER_SETTING_BYTES_MAX + 1]; /* A topic default has the topic setting's name. */
    char value[CLUSTER_SETTING_BYTES_MAX + 1];
    bool has_kafka_syntax;
};

/* The settings that a group overrides, laid out like the data of struct topic_overrides. */
struct cluster_group_config {
    struct bytes group;
    struct bytes overrides;
    /* The client that last set a dead-letter setting, as "user@host:port" or "superuser". It is
     * empty if that client is unknown. */
    struct bytes author;
    struct cluster_owner owner;
    int64_t written_ms; /* When the controller wrote the record, on the expiry clock. */
};

/* A decoded record. */
struct metadata_record {
    enum metadata_record_kind kind;
    bool is_tombstone; /* The record is a deletion, so only its key fields are set. */

    union {
        struct cluster_identity self;
        struct cluster_node node;
        struct cluster_peer peer;
        struct cluster_listeners listeners;
        struct cluster_topic topic;
        struct cluster_partition partition;
        struct cluster_request request;
        struct cluster_producer_block block;
        struct cluster_setting setting;
        struct wire_access access;                /* Its strings point into the encoded record. */
        struct cluster_group_config group_config; /* It points into the encoded record. */
    } as;
};

/* Buffer sizes that fit any key and any value. */
#define CLUSTER_KEY_BYTES_MAX   600
#define CLUSTER_VALUE_BYTES_MAX 1024

/* Maximum size of a group's overrides and their author together. The rest of the value is for the
 * version, the owner and two lengths. */
#define CLUSTER_GROUP_CONFIG_BYTES_MAX (CLUSTER_VALUE_BYTES_MAX - 13 - sizeof(struct cluster_owner))

/* An encoded record. */
struct metadata_encoded_record {
    size_t key_bytes;
    size_t value_bytes; /* 0 for a tombstone. */
    uint8_t key[CLUSTER_KEY_BYTES_MAX];
    uint8_t value[CLUSTER_VALUE_BYTES_MAX];
};

/** Return the position of the setting @key in a topic's `numbers`, or -1 if it has none. */
int topic_number_index(enum topic_config key);

/** Return whether @a and @b are the same topic id. */
bool topic_id_equal(const struct topic_id *a, const struct topic_id *b);

struct topic_id_text {
    char text[(2 * TOPIC_ID_BYTES) + 1];
};

/** Return the TOPIC_ID_BYTES at @id in hexadecimal. */
struct topic_id_text topic_id_format(const uint8_t *id);

/** Return whether a reassignment of @partition is in progress. */
static inline bool cluster_partition_is_reassigning(const struct cluster_partition *partition)
{
    return partition->reassignments > 0 && !partition->is_reassignment_done;
}

/** Return the bytes per second that @rate_code stands for, or 0 for no limit. The code is a small
 * floating-point number, so that it fits in a byte. */
static inline uint64_t cluster_copy_rate(uint8_t rate_code)
{
    return rate_code <= 1 ? 0 : (8 + (uint64_t)rate_code % 8) << (10 + rate_code / 8);
}

/** Return the id of the log of partition @number of @topic. */
struct log_id cluster_log_id(const struct topic_id *topic, int32_t number);

/** Return the topic id of @log and set @ret_number to its partition number, or to -1 if the log is
 * not a partition. */
struct topic_id cluster_log_topic(const struct log_id *log, int32_t *ret_number);

/** Return the id of the metadata log of @cluster. */
struct log_id cluster_metadata_log_id(const struct cluster_id *cluster);

/** Encode @record into @ret_encoded. Its fields must be within their limits. */
void metadata_record_encode(const struct metadata_record *record,
                            struct metadata_encoded_record *ret_encoded);

/**
 * Decode the record with @key and @value. A null @value is a tombstone.
 *
 * An unknown kind is decoded as METADATA_RECORD_UNKNOWN. PYR_ERR_VERSION: the value was written by
 * a newer version. PYR_ERR_CORRUPT: the key or value is malformed.
 */
enum pyr_err metadata_record_decode(struct bytes key,
                                    struct bytes value,
                                    struct metadata_record *ret_record,
                                    struct pyr_error *reterr);
