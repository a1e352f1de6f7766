/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A YCSB workload on an embedded or a served table.
 *
 * The table is first filled, unless an earlier run left enough keys. Each thread then runs random
 * operations, in the workload's proportions. In the run's statistics, the threads are the writers
 * and each operation is one record. The workload also keeps the latency of each kind of operation.
 */
#pragma once

#include "load/kv_mix.h"
#include "load/stats.h"

struct kv_workload;
struct load_worker;

/* The results that only a table workload has. */
struct kv_result {
    struct histogram latencies[LOAD_OP_COUNT];
    uint64_t keys;
    bool is_cache;
    struct pyr_kv_stats stat; /* Set only for a cache. */
};

/** Open or create the table of @options, which must outlive the workload. The caller must call
 * kv_workload_close(). */
enum pyr_err kv_workload_open(struct load_options *options,
                              struct target_description *ret_words,
                              struct kv_workload **ret_workload,
                              struct pyr_error *reterr);

/** Fill the table, unless it already has --keys keys. Fail if a signal arrives on @signal_fd. */
enum pyr_err kv_workload_fill(struct kv_workload *workload,
                              int signal_fd,
                              struct pyr_error *reterr);

/** Run operations on @thread until the run ends. */
void kv_workload_run(struct kv_workload *workload, struct load_worker *thread);

/** Return the results, which belong to @workload. Call this once, after the threads have ended. */
const struct kv_result *kv_workload_finish(struct kv_workload *workload);

/** Close the table and free @workload (NULL does nothing). */
void kv_workload_close(struct kv_workload *workload);
