/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the resident memory of a node's process close to the total of its budget (io/budget.h).
 *
 * The two differ by stacks, by the memory of libraries, and above all by memory that the node has
 * freed but the C library keeps. A control group counts all of that, so the budget does too, as
 * MEMORY_EXTERNAL_OVERHEAD.
 */
#pragma once

#include "io/io.h"
#include "server/logger.h"

/* Starts zeroed. */
struct process_memory {
    _Atomic uint64_t due_ns; /* The next measurement; IO_TIME_NEVER while a thread measures. */
    uint64_t update_ns;      /* When the budget is next updated, even if that is not urgent. */
};

/** Configure the C library's allocator and huge pages for the budget of @io, and count OpenSSL's
 * memory toward it. Call this before the node starts its threads or uses OpenSSL.
 *
 * The overhead is assumed to be large until the first process_memory_step(). Nothing measures it
 * while the node recovers, and too small a budget must end in an error, not in a kill. */
void process_memory_begin(struct io *io, struct logger *logger);

/** Stop counting OpenSSL's memory, if it is counted. Call this before the budget is destroyed. */
void process_memory_end(void);

/** Measure the overhead and update the budget of @io, if that is due. If the overhead is a burden,
 * first return free pages to the kernel. @io must have the only budget in the process. Every
 * shard calls this in each iteration of its event loop. */
void process_memory_step(struct process_memory *memory, struct io *io);
