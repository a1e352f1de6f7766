/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A Kafka client for transactions, shared by the fuzzer and by directed tests.
 *
 * A request is a plain value, so the caller can keep it and send it again much later. The client
 * makes one attempt, at the leader that a random node's metadata names, and never retries. It
 * filters fetched records as a read_committed consumer does.
 */
#pragma once

#include "node/shard/metadata_view.h"
#include "sim/cluster/kafka_client.h"

/* The partitions that transactions write to. The first two are not compacted. */
enum sim_txn_log { SIM_TXN_LEFT, SIM_TXN_RIGHT, SIM_TXN_COMPACTED, SIM_TXN_TABLE, SIM_TXN_LOGS };

enum {
    SIM_TXN_KEYS = 12,
    SIM_TXN_PRODUCED_MAX = 3,
    SIM_TXN_PADDING_MAX = 6000,
    SIM_TXN_NO_RESPONSE = 13, /* Kafka's NETWORK_EXCEPTION. */
};

struct sim_txn_record {
    uint32_t number; /* Identifies the record. It is stored in the timestamp and in the value. */
    uint32_t key;
    bool is_tombstone;
    int64_t offset;
};

struct sim_txn_request {
    int16_t api;
    const char *id; /* The transactional id, or NULL to produce without a transaction. */
    int64_t producer;
    int16_t epoch;
    bool is_v2;
    bool is_commit;
    int32_t timeout_ms;
    enum sim_txn_log log; /* The partition to add, write or read, or whose offset is meant. */
    int64_t offset;       /* To fetch from, or to commit. */
    bool is_earliest;     /* ListOffsets asks for the log start offset. */
    int32_t bytes_max;
    int32_t sequence;
    bool is_pipelined;      /* Each record gets its own Produce request. */
    uint32_t padding_bytes; /* Added to the first value; at most SIM_TXN_PADDING_MAX. */
    uint32_t record_count;
    struct sim_txn_record records[SIM_TXN_PRODUCED_MAX];
};

struct sim_txn_response {
    int16_t error;
    int64_t producer;
    int16_t epoch;
    int64_t offset; /* The offset to fetch next, or the one that was asked for. */
    int64_t stable;
    int64_t high_watermark;
    int64_t start;
    bool is_unchanged; /* A fetch session has left the partition out, so its offsets still hold. */
    /* The log that the topic's name stood for on the node; zero if that changed or is unknown. */
    struct log_id log;
    uint32_t record_count;
    struct sim_txn_record *records; /* Produced or fetched. The owner frees the array. */
};

/* A fetch session with one partition. */
struct sim_txn_session {
    int32_t id;
    int32_t epoch; /* Of the next fetch; 0 opens a session. */
    int64_t offset;
    int64_t stable;
    int64_t high_watermark;
    bool is_partition_omitted; /* The last fetch did not name the partition. */
};

/* Zero it, set the first group of fields, and do not move it. */
struct txn_client {
    struct cluster_sim *cluster;
    int32_t nodes;
    struct prng prng;
    /** Reports that `response` is complete. May be NULL, and may send the next request. */
    void (*on_done)(void *ctx);
    void *ctx;
    bool has_session; /* If so, the client must always fetch the same partition. */

    bool is_busy;
    uint64_t sent_ns;
    int32_t node;
    struct sim_txn_request request;
    struct sim_txn_response response;
    struct sim_txn_session session;
    struct kafka_client kafka;
};

/** Return the name of the topic whose only partition is @log. */
const char *txn_client_topic(enum sim_txn_log log);

/** Return the native request that creates the topic of @log, with @settings. */
struct wire_message txn_client_create_request(enum sim_txn_log log, struct sim_settings settings);

/** Return the partition whose leader serves @request, as a random node knows it, or NULL. It is
 * valid until the simulation runs. */
const struct view_partition *txn_client_route(struct txn_client *client,
                                              const struct sim_txn_request *request);

/** Return the id that @log has in the metadata of node @number, or zero. */
struct log_id txn_client_log_at(struct cluster_sim *cluster, int32_t number, enum sim_txn_log log);

/** Send @request. The client must not be busy. */
void txn_client_send(struct txn_client *client, const struct sim_txn_request *request);

/** End the pending request with SIM_TXN_NO_RESPONSE if it could not be sent or has timed out. */
void txn_client_poll(struct txn_client *client);

/** Send @request, and run the simulation until `response` is complete. Return its error code. */
int16_t txn_client_call(struct txn_client *client, const struct sim_txn_request *request);

/** Free the memory of @client. The cluster must not run afterward. */
void txn_client_deinit(struct txn_client *client);

/** Return whether Kafka's clients repeat a request after @error. */
bool txn_client_is_retriable(int16_t error);

/** Return whether @error is what some version of Produce gets for a reused sequence number. */
bool txn_client_is_reuse_error(int16_t error);

/** Replace the records of @response with those in @batches from @offset on, and set its `offset`.
 * If @row is not NULL, the transactions that it lists as aborted are left out. */
void txn_client_consume(struct sim_txn_response *response,
                        struct bytes batches,
                        int64_t offset,
                        const struct kafka_fetch_response_partition *row);

/** Replace the records of @response with the rows of a table scan. */
void txn_client_take_rows(struct sim_txn_response *response,
                          const struct wire_table_entries *entries);
