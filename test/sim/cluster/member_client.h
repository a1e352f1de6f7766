/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A Kafka client for one consumer group, in either protocol, and one share group, shared by the
 * fuzzer and by directed tests. Like txn_client.h, it makes one attempt and never retries.
 *
 * The groups read the first three topics of txn_client.h and the dead-letter topic. Topics and
 * partitions are numbered in that order, so that a set of either is a bitmask. Only the dead-letter
 * topic has more than one partition.
 */
#pragma once

#include "share/partition.h"
#include "sim/cluster/txn_client.h"

#define SIM_CONSUMER_GROUP "readers"
#define SIM_SHARE_GROUP    "workers"
#define SIM_DLQ_TOPIC      "topic_dlq"

enum {
    SIM_DLQ = SIM_TXN_COMPACTED + 1, /* The dead-letter topic, and its first partition. */
    SIM_MEMBER_TOPICS = SIM_DLQ + 1,
    SIM_DLQ_PARTITIONS = 3, /* CreatePartitions adds one. */
    SIM_MEMBER_PARTITIONS = SIM_DLQ + SIM_DLQ_PARTITIONS + 1,
    SIM_QUEUES = (1 << SIM_DLQ) - 1, /* The set of topics that the share group reads. */
    SIM_DELIVERIES_MAX = 256,
    /* What IncrementalAlterConfigs sets. The session timeout is also the rebalance timeout. */
    SIM_SESSION_MS = 6000,
    SIM_LOCK_MS = 2000,
    SIM_DELIVERY_LIMIT = 3,
};

/* An acquired offset, or the offset that a dead letter names. */
struct sim_delivery {
    enum sim_txn_log log;
    struct sim_txn_record record; /* With SHARE_GAP, only the offset is set. */
    int16_t count;
    int8_t ack; /* SHARE_GAP or SHARE_ACCEPT, until the caller changes it. */
};

/* A member id that the coordinator has generated. */
struct sim_member_id {
    char text[64];
};

/* What the leader of a classic group has computed. */
struct sim_plan {
    bool is_leader;
    uint32_t partitions; /* Those that the leader knows. */
    struct sim_member_id owners[SIM_MEMBER_PARTITIONS];
};

struct sim_member_request {
    int16_t api;
    const char *group; /* NULL: SIM_CONSUMER_GROUP or SIM_SHARE_GROUP, as `api` implies. */
    uint32_t member;   /* Stands for the member id. */
    uint32_t instance; /* Stands for the instance id; 0: none. */
    int32_t epoch;     /* Of the member, or of the share session. */
    uint32_t topics;   /* To subscribe to, or to add to the share session. */
    uint32_t owned;
    bool is_unchanged; /* The heartbeat leaves out `topics` and `owned`. */
    bool has_regex;    /* The heartbeat gives `topics` as a regular expression. */
    bool wants_range;
    bool is_classic; /* The member has `id` instead of `member`. */
    struct sim_member_id id;
    struct sim_plan plan; /* For SyncGroup. */
    const char *type;     /* For JoinGroup: the protocol type; NULL: consumer. */
    bool has_user_data;   /* For SyncGroup: the assignments have some. */
    const char *reset;   /* For IncrementalAlterConfigs: share.auto.offset.reset; NULL: earliest. */
    uint32_t backoff_ms; /* For IncrementalAlterConfigs: the delay of the first redelivery. */
    uint32_t partition;  /* To commit, look up or reset. A share session opens on its leader. */
    int64_t offset;      /* To commit, reset to, or fetch dead letters from. */
    int32_t wait_ms;
    int32_t records_max;
    bool is_exact;
    const struct sim_delivery *acks; /* In rising order within each partition. */
    uint32_t ack_count;
};

struct sim_member_response {
    int16_t error;
    int32_t epoch;
    bool has_assignment;
    uint32_t assigned;
    struct sim_member_id id; /* This and the next two are from JoinGroup. */
    bool has_leader;         /* The group is classic. */
    struct sim_plan plan;
    int16_t fetch_errors[SIM_DLQ];
    int16_t ack_errors[SIM_DLQ]; /* SIM_TXN_NO_RESPONSE if the partition is left out. */
    int64_t starts[SIM_DLQ];
    int64_t lags[SIM_DLQ];
    int64_t offset; /* The committed one, or that of the next dead letter. */
    int64_t high_watermark;
    uint32_t delivery_count;
    struct sim_delivery deliveries[SIM_DELIVERIES_MAX];
};

/* Zero it, set the first group of fields, and do not move it. */
struct member_client {
    struct cluster_sim *cluster;
    int32_t nodes;
    struct prng prng;
    /** Reports that `response` is complete. May be NULL. */
    void (*on_done)(void *ctx);
    void *ctx;

    bool is_busy;
    uint64_t sent_ns;
    int32_t node;
    struct kafka_uuid ids[SIM_MEMBER_TOPICS];
    struct sim_member_request request;
    struct sim_member_response response;
    struct kafka_client kafka;
};

/** Return the partition whose leader serves @request, as a random node knows it, or NULL. It is
 * valid until the simulation runs. */
const struct view_partition *member_client_route(struct member_client *client,
                                                 const struct sim_member_request *request);

/** Return the set of partitions that exist according to a random node. */
uint32_t member_client_partitions(struct member_client *client);

/** Send @request. The client must not be busy. An open share session stays on its connection. */
void member_client_send(struct member_client *client, const struct sim_member_request *request);

/** End the pending request with SIM_TXN_NO_RESPONSE if it could not be sent or has timed out. */
void member_client_poll(struct member_client *client);
