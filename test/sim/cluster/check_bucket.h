/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the contents of a simulated object store with the tier marks of a cluster.
 */
#pragma once

#include "base/log_id.h"
#include "record/tier_mark.h"
#include "sim/cluster/cluster.h"
#include "sim/io/object_store.h"

enum { BUCKET_LOGS_MAX = 512 };

/* Zero it and set `store`. */
struct bucket_checker {
    struct sim_store *store;
    uint64_t change_count; /* Of the store, at the last check. */
    uint32_t log_count;

    struct bucket_log {
        struct log_id id;
        struct tier_mark mark; /* The newest that any replica has committed. */
        bool is_purged;
    } logs[BUCKET_LOGS_MAX];

    struct pyr_error error;
};

/** Return how an invariant is broken, or NULL. No key may get new contents, the committed and the
 * highest manifest of each log must be complete (TIR-3, TIR-4, TIR-5), and no replica may delete
 * what the committed mark does not cover (TIR-1). Call this every 10 ms, or with all nodes up. */
const char *bucket_check(struct bucket_checker *checker, struct cluster_sim *cluster);

/** After bucket_check(), return a key of @log that the committed manifest lacks, or NULL. */
const char *bucket_find_orphan(struct bucket_checker *checker, const struct log_id *log);
