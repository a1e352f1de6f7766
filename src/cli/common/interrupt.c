/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/interrupt.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/assert.h"
#include "io/system.h"

/* -- The second signal -- */

/* Signals this soon after the first are duplicates: timeout(1) and some service managers signal
 * both the process and its group. */
#define SAME_MS 100

static void *second_wait(void *ctx)
{
    struct second *second = ctx;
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

/* -- The first signal -- */

static void *first_wait(void *ctx)
{
    struct interrupt *interrupt = ctx;
    enum signals_news news = SIGNALS_NOTHING;
    uint64_t one = 1;
    while (news != SIGNALS_STOP && news != SIGNALS_RELOAD && !atomic_load(&interrupt->is_over)) {
        news = signals_wait(&interrupt->signals, -1);
    }
    if (!atomic_load(&interrupt->is_over)) {
        atomic_store(&interrupt->has_come, true);
        ssize_t count = write(interrupt->file, &one, sizeof one);
        ASSERT(count == (ssize_t)sizeof one);
        second_begin(&interrupt->second, &interrupt->signals, interrupt->words);
    }
    return NULL;
}

enum pyr_err interrupt_begin(struct interrupt *interrupt,
                             const char *words,
                             struct pyr_error *reterr)
{
    *interrupt = (struct interrupt){.words = words};
    enum pyr_err err = signals_open(&interrupt->signals, reterr);
    if (err != PYR_OK) {
        return err;
    }
    interrupt->file = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (interrupt->file < 0) {
        err = err_set_errno(reterr, errno, "set up signal handling");
        signals_close(&interrupt->signals);
        return err;
    }
    interrupt->is_heard =
        kernel_thread_start(&interrupt->thread, "pyr-interrupt", first_wait, interrupt) == 0;
    return PYR_OK;
}

void interrupt_end(struct interrupt *interrupt)
{
    atomic_store(&interrupt->is_over, true);
    if (interrupt->is_heard) {
        signals_wake(&interrupt->signals);
        int error = pthread_join(interrupt->thread, NULL);
        ASSERT(error == 0);
    }
    if (interrupt_has_come(interrupt)) {
        second_end(&interrupt->second);
    }
    (void)close(interrupt->file);
    signals_close(&interrupt->signals);
}

bool interrupt_has_come(const struct interrupt *interrupt)
{
    return atomic_load(&interrupt->has_come);
}

void interrupt_wait(const struct interrupt *interrupt, int file, int timeout_ms)
{
    struct pollfd files[] = {{.fd = interrupt->file, .events = POLLIN},
                             {.fd = file, .events = POLLIN}};
    (void)poll(files, sizeof files / sizeof *files, timeout_ms);
}
