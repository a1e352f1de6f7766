/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of the memory budget, and the calls with which the allocator keeps its total.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "io/budget.h"

enum { BUDGET_BUCKETS = 1024 };

struct account;

struct budget {
    int64_t bytes_max;
    /* A core adds to `bytes` only when its allocations have changed by more than this. */
    int64_t step_bytes;
    _Atomic int64_t bytes;
    _Atomic int64_t external[MEMORY_EXTERNAL_COUNT];
    _Atomic int64_t uses[MEMORY_USE_COUNT];
    _Atomic int64_t classes[MEMORY_CLASS_COUNT];
    _Atomic uint64_t refusals;

    /* The largest request that a small holder was refused, and until when that counts. */
    _Atomic int64_t wanted_bytes;
    _Atomic uint64_t wanted_until_ns;

    _Atomic int64_t peers_bytes_max; /* See struct budget_peers. */
    _Atomic int64_t peers_state_bytes_max;

    _Atomic uint32_t shards;

    pthread_mutex_t lock; /* Guards the accounts. */
    struct account *accounts[BUDGET_BUCKETS];
};

/** Initialize the budget of @io, without a limit. */
void budget_init(struct io *io);

/** Check that nothing is charged to the budget of @io any more, and destroy it. */
void budget_deinit(struct io *io);

/** Return whether an allocation of @bytes stays within the limit (BGT-1). */
bool budget_fits(const struct budget *budget, uint64_t bytes);

/** Add @bytes to the total. @unpublished is the counter of the caller's core. */
void budget_count(struct budget *budget, _Atomic uint64_t *unpublished, int64_t bytes);
