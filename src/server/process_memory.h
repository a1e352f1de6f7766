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

/* Starts zeroed, and belongs to one thread. */
struct process_memory {
    uint64_t due_ns;
};

/** Configure the C library's allocator and huge pages for a process with a budget of @bytes. Call
 * this before the node starts its threads. */
void process_memory_configure(uint64_t bytes);

/** Assume a large overhead until the first process_memory_step(). Nothing measures it while the
 * node recovers, and too small a budget must end in an error, not in a kill. */
void process_memory_begin(struct io *io);

/** Measure the overhead and update the budget of @io, if that is due. If the overhead is a burden,
 * first return free pages to the kernel. @io must have the only budget in the process. */
void process_memory_step(struct process_memory *memory, struct io *io);
