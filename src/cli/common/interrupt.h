/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/interrupt - Ctrl-C in the midst of work that is to end in order.
 *
 *      first signal     has_come; whoever waits for `file` wakes; what is under way is awaited
 *      second signal    the process ends at once
 *
 * Threads: the main one begins, before it starts others, and ends; one more listens between.
 */
#ifndef COMMON_INTERRUPT_H
#define COMMON_INTERRUPT_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "server/signals.h"

/* While nodes shut down cleanly, a second signal ends the process at once. This loses no data,
 * because the next start recovers from disk. */
struct second {
    struct signals *signals;
    const char *words; /* Said at the end: "pyralog: serve: stopped at once\n". */
    _Atomic bool is_over;
    pthread_t thread;
    bool is_heard; /* There is such a thread. */
};

/** Listen for a second signal by @signals, whose first has come. Keeps @second and @words until
 * second_end. */
void second_begin(struct second *second, struct signals *signals, const char *words);

/** Listen no more: all has stopped. */
void second_end(struct second *second);

/* How a process ends whom SIGINT has ended, as shells have it. */
#define INTERRUPT_STATUS 130

struct interrupt {
    struct signals signals;
    struct second second;
    const char *words; /* Said at the second signal. */
    int file;          /* Readable once it has come. */
    _Atomic bool has_come;
    _Atomic bool is_over;
    pthread_t thread;
    bool is_heard; /* There is such a thread. */
};

/** Listen for signals that end a process. Keeps @interrupt and @words until interrupt_end. */
MUST_CHECK enum pyr_err interrupt_begin(struct interrupt *interrupt,
                                        const char *words,
                                        struct pyr_error *reterr);

/** Listen no more. */
void interrupt_end(struct interrupt *interrupt);

/** Return whether the work is to end. */
bool interrupt_has_come(const struct interrupt *interrupt);

/** Wait until @file (-1: none) can be read, for @timeout_ms at most, below 0 without end. Return at
 * once if the work is to end. */
void interrupt_wait(const struct interrupt *interrupt, int file, int timeout_ms);

#endif /* COMMON_INTERRUPT_H */
