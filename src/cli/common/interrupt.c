/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/interrupt.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/assert.h"
#include "io/system.h"

/* A signal that arrives this soon after the first is a duplicate: timeout(1) and some service
 * managers signal both the process and its group. */
#define SAME_MS 100

static void *second_wait(void *ctx)
{
    struct force_exit *second = ctx;
    (void)signals_wait(second->signals, SAME_MS);
    while (!atomic_load(&second->is_over)) {
        if (signals_wait(second->signals, -1) == SIGNALS_STOP) {
            IGNORE_ERROR(write(STDERR_FILENO, second->message, strlen(second->message)),
                         "the process exits");
            _exit(1);
        }
    }
    return nullptr;
}

void force_exit_arm(struct force_exit *force_exit, struct signals *signals, const char *message)
{
    force_exit->signals = signals;
    force_exit->message = message;
    atomic_store(&force_exit->is_over, false);
    force_exit->has_thread =
        kernel_thread_start(&force_exit->thread, "pyr-second", second_wait, force_exit) == 0;
}

void force_exit_disarm(struct force_exit *force_exit)
{
    atomic_store(&force_exit->is_over, true);
    if (force_exit->has_thread) {
        signals_wake(force_exit->signals);
        int error = pthread_join(force_exit->thread, nullptr);
        ASSERT(error == 0);
    }
}

static void *first_wait(void *ctx)
{
    struct interrupt *interrupt = ctx;
    enum signals_event event = SIGNALS_NOTHING;
    uint64_t one = 1;
    while (event != SIGNALS_STOP && event != SIGNALS_RELOAD && !atomic_load(&interrupt->is_over)) {
        event = signals_wait(&interrupt->signals, -1);
    }
    if (!atomic_load(&interrupt->is_over)) {
        atomic_store(&interrupt->is_requested, true);
        ssize_t count = write(interrupt->file, &one, sizeof one);
        ASSERT(count == (ssize_t)sizeof one);
        force_exit_arm(&interrupt->force_exit, &interrupt->signals, interrupt->message);
    }
    return nullptr;
}

enum pyr_err interrupt_begin(struct interrupt *interrupt,
                             const char *message,
                             struct pyr_error *reterr)
{
    *interrupt = (struct interrupt){.message = message};
    TRY(signals_open(&interrupt->signals, reterr));
    interrupt->file = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (interrupt->file < 0) {
        enum pyr_err err = err_set_errno(reterr, errno, "set up signal handling");
        signals_close(&interrupt->signals);
        return err;
    }
    interrupt->has_thread =
        kernel_thread_start(&interrupt->thread, "pyr-interrupt", first_wait, interrupt) == 0;
    return PYR_OK;
}

void interrupt_end(struct interrupt *interrupt)
{
    atomic_store(&interrupt->is_over, true);
    if (interrupt->has_thread) {
        signals_wake(&interrupt->signals);
        int error = pthread_join(interrupt->thread, nullptr);
        ASSERT(error == 0);
    }
    if (interrupt_is_requested(interrupt)) {
        force_exit_disarm(&interrupt->force_exit);
    }
    (void)close(interrupt->file);
    signals_close(&interrupt->signals);
}

bool interrupt_is_requested(const struct interrupt *interrupt)
{
    return atomic_load(&interrupt->is_requested);
}

void interrupt_wait(const struct interrupt *interrupt, int file, int timeout_ms)
{
    struct pollfd files[] = {{.fd = interrupt->file, .events = POLLIN},
                             {.fd = file, .events = POLLIN}};
    (void)poll(files, COUNT_OF(files), timeout_ms);
}
