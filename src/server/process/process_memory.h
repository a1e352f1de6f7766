/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the resident memory of a node's process close to the total of its budget (io/budget.h).
 *
 * The two differ by stacks, by the memory of libraries, and above all by memory that the node has
 * freed but the C library keeps. A control group counts all of that, so the budget does too, as
 * MEMORY_EXTERNAL_OVERHEAD.
 *
 * Nodes that share a process divide its overhead equally. OpenSSL does not say for which node it
 * allocates, so its memory is a part of that overhead. Each node still knows its sessions' sizes.
 */
#pragma once

#include "io/io.h"
#include "server/process/logger.h"

/* What the nodes of one process have in common. */
struct shared_process {
    uint32_t node_count;
    _Atomic uint64_t known_bytes; /* The memory that their budgets know to be allocated. */
};

/* Starts zeroed, except for `shared`. */
struct process_memory {
    struct shared_process *shared; /* NULL if the node has the process to itself. */
    uint64_t known_bytes;          /* This node's part of shared->known_bytes. */
    _Atomic uint64_t due_ns; /* The next measurement; IO_TIME_NEVER while a thread measures. */
    uint64_t update_ns;      /* When the budget is next updated, even if that is not urgent. */
};

/** Prepare this process for several nodes that have @bytes together. Call this before it starts
 * threads or uses OpenSSL. */
void process_memory_share(uint64_t bytes);

/** Unless the process is shared, configure the C library's allocator and huge pages for the budget
 * of @io, and count OpenSSL's memory toward it. Call this before the node starts its threads or
 * uses OpenSSL.
 *
 * The overhead is assumed to be large until the first process_memory_step(). Nothing measures it
 * while the node recovers, and too small a budget must end in an error, not in a kill. */
void process_memory_begin(const struct process_memory *memory,
                          struct io *io,
                          struct logger *logger);

/** Stop counting OpenSSL's memory, if it is counted. Call this before the budget is destroyed. */
void process_memory_end(void);

/** Measure the overhead and update the budget of @io, if that is due. If the overhead is a burden,
 * first return free pages to the kernel. Every shard calls this in each iteration of its event
 * loop. */
void process_memory_step(struct process_memory *memory, struct io *io);
