/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the first use of nng in a process, which is why this file is a program of its own. The
 * test finds a data race only in the ThreadSanitizer build.
 */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

#include "lib/case.h"
#include "transport/stream.h"

struct starter {
    struct stream_listener listener;
    enum pyr_err err;
    atomic_bool is_done;
};

static void *start_listening(void *arg)
{
    struct starter *starter = arg;
    struct pyr_error error;
    starter->err = nng_stream_ops.listen(&starter->listener, "tcp4://127.0.0.1:0", &error);
    /* A relaxed store, so that only the code under test can order the memory of the threads. */
    atomic_store_explicit(&starter->is_done, true, memory_order_relaxed);
    return nullptr;
}

TEST(nng, is_safe_to_use_after_another_thread_has_initialized_it)
{
    struct starter first = {0};
    struct starter second = {0};
    pthread_t thread;

    CHECK_INT(pthread_create(&thread, nullptr, start_listening, &first), 0);
    while (!atomic_load_explicit(&first.is_done, memory_order_relaxed)) {
        (void)sched_yield();
    }
    (void)start_listening(&second);
    CHECK_INT(pthread_join(thread, nullptr), 0);

    CHECK_INT(first.err, PYR_OK);
    CHECK_INT(second.err, PYR_OK);
    nng_stream_ops.listener_close(&first.listener);
    nng_stream_ops.listener_close(&second.listener);
}
