/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transactional producers and a consumer of committed records, for the node of loss_fixture.h.
 */
#pragma once

#include "sim/cluster/txn_client.h"
#include "sim/scenarios/node/loss_fixture.h"

enum { WRITERS = 3, TXN_STEPS = 450, TXN_RECORDS_MAX = 2 * TXN_STEPS };

struct writer {
    struct sim_txn_request request;
    uint32_t first; /* The number of the first record of its open transaction, or 0. */
    bool has_failed;
};

struct written {
    int64_t offset;
    uint32_t first; /* As in struct writer. */
    bool is_committed;
};

/* Producers whose transactions overlap in one log. */
struct workload {
    struct fixture fixture;
    struct txn_client client;
    struct prng prng;
    struct writer writers[WRITERS];
    struct written records[TXN_RECORDS_MAX]; /* By number, from 1 on. */
    uint32_t count;
    uint32_t damaged_count; /* `count` when the loss was accepted. */
};

/** Start the producer of the writer @index, or start it again. */
void init_writer(struct workload *load, uint32_t index);

/** Write one record in the transaction of @writer. */
void write_record(struct workload *load, struct writer *writer);

/** Commit or abort the transaction of @writer. */
void end_transaction(struct workload *load, struct writer *writer, bool is_commit);

/** Take @steps, in which @abort_percent of the transactions abort. The last writer is slow, so that
 * its transactions span segments. */
void run_writers(struct workload *load, int steps, uint64_t abort_percent);

/** Read committed records from @offset on, and set their offsets in the workload. Return the offset
 * at which a fetch has failed, or -1. */
int64_t read_committed(struct workload *load, int64_t offset, int32_t bytes_max);

/** Read the whole log, and return how many committed records it lacks. Those that were written
 * after the loss was accepted must all be there. */
uint32_t count_missing(struct workload *load);

/** Start a node with a topic that has @settings, and the writers. */
void workload_start_topic(struct workload *load, uint64_t seed, struct sim_settings settings);

/** Like workload_start_topic(), with the default settings. */
void workload_start(struct workload *load, uint64_t seed);

/** Let the producers go on, accept all losses, and check what a consumer gets throughout. */
void workload_finish(struct workload *load, uint64_t abort_percent);
