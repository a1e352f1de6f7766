/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Uses a signalfd, and an eventfd for wakeups. This also works as PID 1 in a container, which only
 * receives signals that it handles or blocks.
 */
#include "server/process/signals.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "base/assert.h"

enum pyr_err signals_open(struct signals *ret_signals, struct pyr_error *reterr)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGTERM);
    (void)sigaddset(&set, SIGINT);
    (void)sigaddset(&set, SIGHUP);
    int error = pthread_sigmask(SIG_BLOCK, &set, nullptr);
    ASSERT(error == 0);
    (void)signal(SIGPIPE, SIG_IGN); /* Fails only for an invalid signal number. */

    struct signals signals = {.signals = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK),
                              .wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
    if (signals.signals < 0 || signals.wake < 0) {
        enum pyr_err err = err_set_errno(reterr, errno, "set up signal handling");
        signals_close(&signals);
        return err;
    }
    *ret_signals = signals;
    return PYR_OK;
}

void signals_close(struct signals *signals)
{
    if (signals->signals >= 0) {
        (void)close(signals->signals);
    }
    if (signals->wake >= 0) {
        (void)close(signals->wake);
    }
    *signals = (struct signals){.signals = -1, .wake = -1};
}

enum signals_event signals_wait(struct signals *signals, int timeout_ms)
{
    struct pollfd files[] = {{.fd = signals->signals, .events = POLLIN},
                             {.fd = signals->wake, .events = POLLIN}};
    if (poll(files, COUNT_OF(files), timeout_ms) <= 0) {
        return SIGNALS_NOTHING;
    }
    struct signalfd_siginfo info;
    if (read(signals->signals, &info, sizeof info) == (ssize_t)sizeof info) {
        return info.ssi_signo == SIGHUP ? SIGNALS_RELOAD : SIGNALS_STOP;
    }
    return eventfd_read(signals->wake, &(eventfd_t){0}) == 0 ? SIGNALS_WOKEN : SIGNALS_NOTHING;
}

void signals_wake(const struct signals *signals)
{
    int result = eventfd_write(signals->wake, 1);
    ASSERT(result == 0 || errno == EAGAIN); /* EAGAIN: a wakeup is already pending. */
}
