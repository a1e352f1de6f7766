/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Confines a worker process that handles hostile input, such as a user's SQL statement.
 *
 * A confined process can compute, and use the descriptors that it has or that it is sent. It cannot
 * open files, create sockets, start programs or threads, or inspect or signal other processes. Two
 * independent mechanisms of the kernel enforce this:
 *
 *   Landlock  denies all files and, in newer kernels, TCP, abstract sockets and signals
 *   seccomp   denies all system calls but a short list
 *
 * Landlock restricts only the threads that start later, and seccomp forbids starting any, so a
 * worker calls sandbox_enter, starts its threads, and then calls sandbox_seal. A mechanism that the
 * kernel lacks is left out. Any other failure is an error, after which the worker must exit.
 */
#pragma once

#include <stdint.h>

#include "base/err.h"

struct sandbox_support {
    bool has_landlock;
    bool has_seccomp;
};

struct sandbox {
    int statm; /* /proc/self/statm, which the process can no longer open, or -1. */
};

/** Return the mechanisms that a child of this process can use. */
struct sandbox_support sandbox_probe(void);

/** Close all descriptors from @fd_count on, lower the priority of this process, make it the first
 * victim of the OOM killer, and give up its privileges and files. It must have only one thread. */
enum pyr_err sandbox_enter(int fd_count, struct sandbox *ret_sandbox, struct pyr_error *reterr);

/** Let the process allocate at most @memory_bytes more, and filter the system calls of all its
 * threads. It must end with _exit, because the exit handlers of sanitizers need other calls. */
enum pyr_err sandbox_seal(const struct sandbox *sandbox,
                          uint64_t memory_bytes,
                          struct pyr_error *reterr);
