/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Repeats an operation of the three replicas (replica_case.h) while the n-th allocation or file
 * operation of one of them fails, for every n.
 *
 * Each run starts all replicas from the same disks, so the runs are equal up to the failure.
 */
#pragma once

#include "fault/replica_case.h"

struct trio_sweep {
    int number; /* The replica that gets the failures. */
    /* The file operations to fail, or NULL to fail allocations. The sweep sets `nth`. */
    const struct sim_fault *fault;
    /** Drive the operation for one tick, and return whether it is complete. @is_first is true if
     * replica `number` has just started. */
    bool (*step)(void *ctx, bool is_first);
    /** Check the result of a run. */
    void (*check)(void *ctx);
    void *ctx;
};

struct trio_sweep_result {
    uint32_t fault_count;
    uint32_t stop_count; /* Runs in which the replica has failed, and had to be restarted. */
};

/** Run @sweep on the replicas, which must be down. They are down again afterward, with their disks
 * as they were. Checks that each run completes the operation, and leaks no memory. */
struct trio_sweep_result trio_sweep_run(const struct trio_sweep *sweep);

/** Stop all replicas cleanly. */
void trio_stop_all(void);
