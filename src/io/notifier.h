/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file descriptor that tells an application's event loop when to call the library again.
 *
 * It is a timerfd, so it can become readable at once or at a later time. The application only polls
 * it, and never reads it. A zeroed notifier is closed, and raising or resetting it does nothing, so
 * an application without an event loop pays for no system call.
 *
 * Threads: any, under a lock of the owner.
 */
#pragma once

#include <stdint.h>

#include "base/err.h"

struct notifier {
    bool is_open;
    bool is_raised;
    int fd;
    uint64_t due_ns; /* When it becomes readable by itself, unless it is raised. */
};

/** Store the descriptor of @notifier in *@ret_fd. The first call creates it, readable. Errors:
 * PYR_ERR_NO_FILES, PYR_ERR_NO_MEMORY. */
enum pyr_err notifier_open(struct notifier *notifier, int *ret_fd, struct pyr_error *reterr);

/** Make @notifier readable. */
void notifier_raise(struct notifier *notifier);

/** Make @notifier unreadable until it is raised, or until the monotonic time @due_ns, which may be
 * IO_TIME_NEVER. */
void notifier_reset(struct notifier *notifier, uint64_t due_ns);

/** Close the descriptor of @notifier, if it has one. */
void notifier_close(struct notifier *notifier);
