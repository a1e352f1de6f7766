/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pins a thread to a core, and its memory to that core's NUMA node.
 *
 * A new thread inherits the affinity of its creator, so a pinned thread's background work would
 * compete with it for one core. kernel_thread_start() and the io_uring backend therefore give their
 * threads the cores that the creator had before it was pinned. These threads do inherit the memory
 * policy, because they fill buffers for the pinned thread.
 */
#pragma once

#include <sched.h>

#include "base/err.h"

struct affinity_place {
    unsigned core;
    unsigned numa_node;
    bool has_memory_policy; /* False if the thread already had a policy, or the host refused. */
};

/** Pin the calling thread to one of its allowed cores. @index counts down from the highest one,
 * because the lowest tends to handle interrupts, and wraps around. Call this once per thread. */
enum pyr_err affinity_pin(uint32_t index,
                          struct affinity_place *ret_place,
                          struct pyr_error *reterr);

/** Return the cores that the calling thread had before affinity_pin(), or NULL if not pinned. */
const cpu_set_t *affinity_before_pin(void);
