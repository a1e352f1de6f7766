/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/common/force_exit - the thread that listens.
 */
#include "cli/common/force_exit.h"

#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "io/system.h"

/* A signal that comes so soon after the first is no second: timeout(1) and some managers signal the
 * process and its group. */
#define SAME_MS 100

static void *second_wait(void *ctx)
{
    struct second *second = ctx;
    ASSERT(second->signals->signals >= 0);
    (void)signals_wait(second->signals, SAME_MS);
    while (!atomic_load(&second->is_over)) {
        if (signals_wait(second->signals, -1) == SIGNALS_STOP) {
            (void)!write(STDERR_FILENO, second->words, strlen(second->words));
            _exit(1);
        }
    }
    return NULL;
}

void second_begin(struct second *second, struct signals *signals, const char *words)
{
    ASSERT(signals->wake >= 0);
    second->signals = signals;
    second->words = words;
    atomic_store(&second->is_over, false);
    second->is_heard = kernel_thread_start(&second->thread, "pyr-second", second_wait, second) == 0;
}

void second_end(struct second *second)
{
    ASSERT(second->signals);
    atomic_store(&second->is_over, true);
    if (second->is_heard) {
        signals_wake(second->signals);
        int error = pthread_join(second->thread, NULL);
        ASSERT(error == 0);
    }
}
