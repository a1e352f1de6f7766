/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Kafka clients that send well-formed but extreme requests, shared by test_kafka_fuzz.c and the
 * libFuzzer targets in test/fuzz.
 *
 * The requests are generated from the codec's tables. Names and ids mostly come from a small set or
 * from earlier responses, so that the requests reach real topics, groups and transactions. The
 * clients abort if a response has UNKNOWN_SERVER_ERROR or never arrives, or if a node closes a
 * connection for a reason that is not documented.
 */
#pragma once

#include "sim/cluster/kafka_client.h"

enum { KAFKA_FUZZ_CLIENTS = 6, KAFKA_FUZZ_NAME_BYTES = 128 };

/* A client whose request may wait for longer than this has to disconnect in the end. */
enum { KAFKA_FUZZ_WAIT_MS_MAX = 7000 };

/* A connection, and what it has learned from its responses. */
struct kafka_fuzz_client {
    struct kafka_client kafka;
    struct kafka_fuzzer *fuzzer;
    bool may_wait;
    char group[KAFKA_FUZZ_NAME_BYTES];
    char member[KAFKA_FUZZ_NAME_BYTES];
    int32_t session_id;
    int32_t session_epoch;
    int32_t share_epoch;
    int32_t generation;
    int64_t producer_id; /* For transactions, whose id is the name of the group. */
    int16_t producer_epoch;
    int32_t coordinator; /* Its node id, or 0. */
    struct kafka_uuid topic_id;
    int16_t next_key; /* The API that a real client would use next, or -1. */
};

struct kafka_fuzzer {
    struct prng prng;
    struct cluster_sim *cluster;
    struct kafka_fuzz_client clients[KAFKA_FUZZ_CLIENTS];
    bool has_faults;      /* Allocations fail and nodes stop. */
    bool has_lying_peers; /* A request may get any error code, and a node may exit. */
    bool is_plausible;    /* The request that is being generated has almost no random values. */
    /** Receives each response after @client has learned from it. May be NULL. */
    void (*on_response)(struct kafka_fuzz_client *client,
                        const struct kafka_header *header,
                        union kafka_response *response);
    /* The responses of each API that had at least one error code, and none but KAFKA_NONE. */
    uint64_t successes[KAFKA_API_KEY_END];
};

/** Reset the clients of @fuzzer. They are not connected, and every two of them share a group. */
void kafka_fuzzer_init_clients(struct kafka_fuzzer *fuzzer);

/** Destroy the cluster of @fuzzer, and free the memory of the clients. */
void kafka_fuzzer_destroy_cluster(struct kafka_fuzzer *fuzzer);

/** Implement cluster_sim_options.on_log for the fuzzer @ctx: check why a connection was closed. */
void kafka_fuzzer_on_log(void *ctx, int32_t number, const char *event, const char *text);

/** Implement cluster_sim_options.on_exit for the fuzzer @ctx: check why a node has exited. */
void kafka_fuzzer_on_exit(void *ctx, int32_t number, const struct pyr_error *error);

/** Fill @request with random values. It points into the region of @client, which is connected. */
void kafka_fuzz_generate(struct kafka_fuzz_client *client,
                         const struct kafka_api *api,
                         int16_t version,
                         union kafka_request *request);

/** Wait for all responses to @client, and disconnect it. Its node must release the connection. */
void kafka_fuzz_drain(struct kafka_fuzz_client *client);

/** Return whether @name is in @names, in which every word has a space on both sides. */
bool kafka_fuzz_is_one_of(const char *name, const char *names);
