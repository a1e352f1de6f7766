/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the long turns of a shard's event loop, and blocking calls in them (io/turn.h), as
 * metrics and in the server log.
 *
 * Threads: the shard's thread.
 */
#pragma once

#include "io/turn.h"
#include "server/process/logger.h"
#include "stats/snapshot.h"

/* Set the first three fields, and zero the rest. */
struct turn_monitor {
    struct logger *logger;
    struct stats_counters *counters;
    uint32_t shard;
    uint64_t window_end_ns;
    uint64_t window_max_ns;
    uint64_t cpu_ns; /* The thread's CPU time at cpu_read_ns. */
    uint64_t cpu_read_ns;
    uint64_t next_stall_line_ns;
    uint64_t next_blocking_line_ns;
};

/** Call at the start of @turn. */
void turn_monitor_begin(struct turn_monitor *monitor, const struct io_turn *turn);

/** Call after the last phase of @turn. */
void turn_monitor_end(struct turn_monitor *monitor, const struct io_turn *turn);
