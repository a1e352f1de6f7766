/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/map_guard.h"

#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>

/* Tells the SIGBUS handler, which takes no context argument, where to jump if the signal interrupts
 * this thread's copy from a memory-mapped file. */
static thread_local struct {
    sigjmp_buf *volatile jump; /* Set while this thread copies from a mapping. */
    bool is_unblocked;         /* This thread has unblocked SIGBUS. */
} this_thread;

static void on_sigbus(int number)
{
    if (this_thread.jump) {
        siglongjmp(*this_thread.jump, 1);
    }
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

static size_t guarded_copy(const struct segment_guard *, struct bytes_mut to, const uint8_t *from)
{
    if (!this_thread.is_unblocked) { /* A node's threads start with all signals blocked. */
        sigset_t set;
        (void)sigemptyset(&set);
        (void)sigaddset(&set, SIGBUS);
        this_thread.is_unblocked = pthread_sigmask(SIG_UNBLOCK, &set, nullptr) == 0;
    }
    sigjmp_buf jump;
    volatile size_t done = 0;
    if (sigsetjmp(jump, 0) == 0) {
        this_thread.jump = &jump;
        while (done < to.count) { /* Page by page, so that `done` is exact after a fault. */
            size_t count = BLOCK_BYTES - (uintptr_t)(from + done) % BLOCK_BYTES;
            count = MIN(count, to.count - done);
            atomic_signal_fence(memory_order_seq_cst);
            memcpy(to.data + done, from + done, count);
            atomic_signal_fence(memory_order_seq_cst);
            done += count;
        }
    } else {
        /* ThreadSanitizer ignores SA_NODEFER, so SIGBUS stays blocked after its handler returns
         * here through siglongjmp(). */
        this_thread.is_unblocked = false;
    }
    this_thread.jump = nullptr;
    return done;
}

const struct segment_guard *map_guard_install(void)
{
    static const struct segment_guard guard = {.copy = guarded_copy};
    /* With SA_NODEFER the handler runs with an unchanged signal mask, so its siglongjmp() need not
     * restore the mask. */
    const struct sigaction action = {.sa_handler = on_sigbus, .sa_flags = SA_NODEFER};
    (void)sigaction(SIGBUS, &action, nullptr); /* Fails only for an invalid signal number. */
    return &guard;
}
