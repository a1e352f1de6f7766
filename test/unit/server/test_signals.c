/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests server/process/signals.c. Each case runs in a child process, because signal state is
 * process-wide.
 */
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/case.h"
#include "server/process/signals.h"

enum { GENEROUS_MS = 60000 };

/* Run @body in a child and return its exit status. */
static int in_child(int (*body)(struct signals *signals))
{
    pid_t child = fork();
    if (child == 0) {
        struct signals signals;
        int status = signals_open(&signals, nullptr) == PYR_OK ? body(&signals) : 100;
        signals_close(&signals);
        _exit(status);
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFEXITED(status) ? WEXITSTATUS(status) : 200;
}

static int stop_and_reload(struct signals *signals)
{
    (void)kill(getpid(), SIGHUP);
    if (signals_wait(signals, GENEROUS_MS) != SIGNALS_RELOAD) {
        return 1;
    }
    (void)kill(getpid(), SIGTERM);
    if (signals_wait(signals, GENEROUS_MS) != SIGNALS_STOP) {
        return 2;
    }
    (void)kill(getpid(), SIGINT);
    return signals_wait(signals, GENEROUS_MS) == SIGNALS_STOP ? 0 : 3;
}

TEST(signals, are_reported_without_killing_the_process)
{
    CHECK_INT(in_child(stop_and_reload), 0);
}

static int write_to_closed_pipe(struct signals *signals)
{
    int ends[2];
    if (pipe(ends) != 0) {
        return 1;
    }
    (void)close(ends[0]);
    return write(ends[1], "x", 1) < 0 && signals_wait(signals, 0) == SIGNALS_NOTHING ? 0 : 2;
}

/* A client that disconnects during a response must not kill the node. */
TEST(signals, ignore_sigpipe)
{
    CHECK_INT(in_child(write_to_closed_pipe), 0);
}

static int wake(struct signals *signals)
{
    signals_wake(signals);
    signals_wake(signals);
    return signals_wait(signals, GENEROUS_MS) == SIGNALS_WOKEN &&
                   signals_wait(signals, 0) == SIGNALS_NOTHING
               ? 0
               : 1;
}

/* Several wakeups are delivered as one. */
TEST(signals, wait_can_be_woken)
{
    CHECK_INT(in_child(wake), 0);
}
