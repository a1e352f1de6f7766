/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Graceful handling of Ctrl-C. The first signal sets a flag and wakes waiters so that in-flight
 * work can finish. A second signal exits immediately.
 *
 * Threads: the main thread calls interrupt_begin before starting other threads. A helper thread
 * waits for signals.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "server/process/signals.h"

/* While nodes shut down cleanly, a second signal ends the process at once. This loses no data,
 * because the next start recovers from disk. */
struct force_exit {
    struct signals *signals;
    const char *message; /* Message printed before exiting. */
    _Atomic bool is_over;
    pthread_t thread;
    bool has_thread; /* The helper thread was started. */
};

/** Until force_exit_disarm, make another signal on @signals (such as a second Ctrl-C) print
 * @message and end the process at once. @force_exit and @message must stay valid until then. */
void force_exit_arm(struct force_exit *force_exit, struct signals *signals, const char *message);

/** Stop waiting for a second signal. */
void force_exit_disarm(struct force_exit *force_exit);

/* The shell's conventional exit status after SIGINT. */
#define INTERRUPT_STATUS 130

struct interrupt {
    struct signals signals;
    struct force_exit force_exit;
    const char *message; /* Message printed on the second signal. */
    int file;            /* An eventfd that becomes readable on the first signal. */
    _Atomic bool is_requested;
    _Atomic bool is_over;
    pthread_t thread;
    bool has_thread; /* The helper thread was started. */
};

/** Start handling termination signals. @interrupt and @message must stay valid until
 * interrupt_end. */
enum pyr_err interrupt_begin(struct interrupt *interrupt,
                             const char *message,
                             struct pyr_error *reterr);

/** Stop handling signals. */
void interrupt_end(struct interrupt *interrupt);

/** Return whether a termination signal has arrived. */
bool interrupt_is_requested(const struct interrupt *interrupt);

/** Wait until @file (-1 for none) is readable, a signal arrives, or @timeout_ms passes (negative
 * for no limit). */
void interrupt_wait(const struct interrupt *interrupt, int file, int timeout_ms);
