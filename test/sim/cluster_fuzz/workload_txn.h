/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fuzzer's transactional producers (workload_txn.c), their readers (check_txn.c) and their
 * own faults (fault_txn.c).
 */
#pragma once

#include "sim/cluster_fuzz/fuzz_internal.h"
#include "sim/cluster_fuzz/model_txn.h"

enum { FUZZ_TXN_IDS = 3, FUZZ_TXN_LATE_MAX = 16, FUZZ_TXN_EPOCH_LAST = INT16_MAX - 1 };

struct fuzz_txn_id {
    int64_t epoch; /* The highest that a producer has received, counted across producer ids. */
    uint32_t aged_count;
    int64_t aged[16]; /* The producer ids whose epochs were nearly used up, oldest first. */
};

/* The topic that can lose records. The model has the offsets of its newest log only. */
struct fuzz_txn_topic {
    uint8_t delete_count;
    bool is_missing; /* It is being deleted or created again. */
    uint32_t log_count;
    struct log_id logs[32]; /* The logs that it has had, oldest first. */
    int64_t start;          /* The highest start offset that was reported for the newest log. */
};

struct fuzz_txn_producer {
    struct fuzz_txns *txns;
    struct txn_client client;
    uint32_t id;
    uint64_t next_ns;
    bool has_request;
    struct sim_txn_request request; /* Also keeps the producer id and epoch between requests. */
    bool needs_epoch;               /* The next transaction must not use the same epoch. */
    /* For each partition, the batch of this epoch whose acknowledgment was lost, if its
     * record_count is not 0. The producer uses its sequence numbers again. */
    struct sim_txn_request unacknowledged[SIM_TXN_LOGS];
    bool needs_offset;
    bool has_finished; /* It has committed a transaction since the faults ended. */
    int32_t sequences[SIM_TXN_LOGS];
    struct log_id right_log; /* Has all of this epoch's batches for SIM_TXN_RIGHT; may be zero. */

    bool is_open; /* The fields below describe the open transaction. */
    uint32_t txn;
    uint32_t writes_left;
    uint32_t added; /* Bitmask of the partitions; the bit SIM_TXN_LOGS stands for the group. */
    bool commits_offset;
    bool must_abort;
};

/* A request that the network delivers late. */
struct fuzz_txn_late {
    uint64_t due_ns; /* 0: the entry is free. */
    struct sim_txn_request request;
};

/* A read_committed Kafka consumer of all partitions, which also fetches the group's offsets. */
struct fuzz_txn_consumer {
    struct txn_client clients[SIM_TXN_LOGS + 1]; /* The last one is for the group. */
    struct txn_client *client;                   /* The one that has sent the latest request. */
    int64_t refused_end; /* The offset before this was out of range in SIM_TXN_RIGHT; 0: none. */
    uint32_t stale_counts[SIM_TXN_LOGS]; /* Successive fetches that hid a new stable offset. */
    uint64_t next_ns;
    int64_t offsets[SIM_TXN_LOGS];
    bool is_final;     /* The pending request was sent after the producers had finished. */
    uint32_t finished; /* The partitions, and then the offsets, that it has found stable since. */
    int64_t table_stable; /* This and the next: from the last fetch of the table's topic. */
    int64_t table_high_watermark;
};

/* A native client that creates the topics, reads from any replica, and transfers leadership. */
struct fuzz_txn_reader {
    struct fuzz_call call;
    uint64_t next_ns;
    enum sim_txn_log log;
    int64_t stable;
    struct wire_message request;
    struct sim_txn_response read;
};

struct fuzz_txns {
    struct fuzz *fuzz;
    struct prng prng;
    uint32_t topic_count; /* Created so far. */
    struct fuzz_txn_id ids[FUZZ_TXN_IDS];
    struct fuzz_txn_topic right;
    struct fuzz_txn_producer producers[FUZZ_TXN_PRODUCERS_MAX];
    struct txn_client late_client;
    struct fuzz_txn_late late[FUZZ_TXN_LATE_MAX];
    struct txn_client plain_client; /* Writes to the same keys without transactions. */
    struct fuzz_txn_consumer consumer;
    struct fuzz_txn_reader reader;
    struct txn_model model;
};

/** Return transactional id @index. */
const char *txn_workload_id(uint32_t index);

/** Return the partition for which transactional id @index commits the group's offset. */
enum sim_txn_log txn_workload_input(uint32_t index);

/** Return whether the producers have finished, and all their late requests were delivered. */
bool txn_workload_is_idle(const struct fuzz_txns *txns);

/** Add the completed request of @client, which is called @name, to the history. */
void txn_workload_trace(const struct fuzz *fuzz, const char *name, const struct txn_client *client);

/** Send the requests of the readers that are due. */
void txn_readers_step(struct fuzz_txns *txns);

/** Check the response that the Kafka consumer of @ctx, a struct fuzz_txns, has received. */
void txn_readers_on_consumed(void *ctx);

/** Inject the faults that are due, and notice a topic that was created again. */
void txn_faults_step(struct fuzz_txns *txns);

/** Sometimes, return true and a request that deletes the topic of SIM_TXN_RIGHT. */
bool txn_faults_draw_deletion(struct fuzz_txns *txns, struct wire_message *ret_request);

/** Return whether the model's offsets for @log are those of the log @id. */
bool txn_faults_is_current(const struct fuzz_txns *txns,
                           enum sim_txn_log log,
                           const struct log_id *id);

/** Return how many producer ids @id had before @producer. */
uint32_t txn_faults_generation(const struct fuzz_txn_id *id, int64_t producer);

/** Return the replica of @log on node @number, or NULL if it has none or is not running. */
struct hosted_partition *txn_faults_replica(const struct fuzz *fuzz,
                                            int32_t number,
                                            const struct log_id *log);
