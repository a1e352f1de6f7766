/* SPDX-License-Identifier: Apache-2.0 */
#include "io/notifier.h"

#include <errno.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/io.h"

/* Setting the timer also discards its past expirations. */
static void notifier_set_timer(const struct notifier *notifier, uint64_t due_ns)
{
    struct itimerspec timer = {0};

    if (due_ns != IO_TIME_NEVER) {
        due_ns = MAX(due_ns, 1); /* Zero would disarm the timer. */
        timer.it_value = (struct timespec){(time_t)(due_ns / NS_PER_S), (long)(due_ns % NS_PER_S)};
    }
    /* This fails only if the application has closed the descriptor, and then nobody polls it. */
    (void)timerfd_settime(notifier->fd, TFD_TIMER_ABSTIME, &timer, nullptr);
}

enum pyr_err notifier_open(struct notifier *notifier, int *ret_fd, struct pyr_error *reterr)
{
    if (!notifier->is_open) {
        notifier->fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
        if (notifier->fd < 0) {
            return err_set_errno(reterr, errno, "create a descriptor for an event loop");
        }
        notifier->is_open = true;
        notifier_raise(notifier);
    }
    *ret_fd = notifier->fd;
    return PYR_OK;
}

void notifier_raise(struct notifier *notifier)
{
    if (notifier->is_open && !notifier->is_raised) {
        notifier->is_raised = true;
        notifier_set_timer(notifier, 0);
    }
}

void notifier_reset(struct notifier *notifier, uint64_t due_ns)
{
    if (notifier->is_open && (notifier->is_raised || due_ns != notifier->due_ns)) {
        notifier->is_raised = false;
        notifier->due_ns = due_ns;
        notifier_set_timer(notifier, due_ns);
    }
}

void notifier_close(struct notifier *notifier)
{
    if (notifier->is_open) {
        (void)close(notifier->fd);
    }
    *notifier = (struct notifier){0};
}
