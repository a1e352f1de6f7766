/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fuzzer's transactional producers (workload_txn.c) and their readers (check_txn.c).
 */
#pragma once

#include "sim/cluster/fuzz_internal.h"
#include "sim/cluster/model_txn.h"

/* Transactional id n commits the group's offset for the partition with the number n. */
enum { FUZZ_TXN_IDS = 3, FUZZ_TXN_LATE_MAX = 16 };

struct fuzz_txn_producer {
    struct fuzz_txns *txns;
    struct txn_client client;
    uint32_t id;
    uint64_t next_ns;
    bool has_request;
    struct sim_txn_request request; /* Also keeps the producer id and epoch between requests. */
    bool needs_epoch;               /* The next transaction must not use the same epoch. */
    bool needs_offset;
    bool has_finished; /* It has committed a transaction since the faults ended. */
    int32_t sequences[SIM_TXN_LOGS];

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
    struct txn_client client;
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
    uint32_t topic_count;         /* Created so far. */
    int16_t epochs[FUZZ_TXN_IDS]; /* The highest that a producer has received. */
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

/** Return whether the producers have finished, and all their late requests were delivered. */
bool txn_workload_is_idle(const struct fuzz_txns *txns);

/** Add the completed request of @client, which is called @name, to the history. */
void txn_workload_trace(const struct fuzz *fuzz, const char *name, const struct txn_client *client);

/** Send the requests of the readers that are due. */
void txn_readers_step(struct fuzz_txns *txns);

/** Check the response that the Kafka consumer of @ctx, a struct fuzz_txns, has received. */
void txn_readers_on_consumed(void *ctx);
