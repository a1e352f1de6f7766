/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/housekeeper - the thread that does what has to wait, and finds out what does not move.
 *
 * It comes round when something is due, when somebody has news, and some times in the time after
 * which silence counts as death. Its clock for silence runs no faster than it comes round: a
 * process that stood still, or a machine too busy to let it look, must not take its peers for dead.
 */
#include "base/assert.h"
#include "io/io.h"
#include "transport/internal.h"

#define NS_PER_MS UINT64_C(1000000)

/* Rounds within the time after which silence counts. */
#define ROUNDS_PER_IDLE 16

/* How soon to look again at what cannot go on just now. */
#define RETRY_NS (20 * NS_PER_MS)

void keeper_check(struct transport *transport, uint64_t now_ns)
{
    (void)pthread_mutex_lock(&transport->lock);
    uint32_t slot_count = transport->slot_count;
    (void)pthread_mutex_unlock(&transport->lock);
    ASSERT(slot_count <= transport->slots_max);

    for (uint32_t i = 0; i < slot_count; i++) {
        connection_check(transport->slots[i].connection, now_ns);
    }
}

void *keeper_run(void *arg)
{
    struct transport *transport = arg;
    uint64_t round_ns = transport->limits.idle_ms * NS_PER_MS / ROUNDS_PER_IDLE;
    uint64_t before_ns = io_now_mono_ns(transport->io);
    uint64_t silence_ns = before_ns; /* The clock for silence. */
    ASSERT(round_ns > 0);

    while (!transport->is_stopping) {
        uint64_t now_ns = io_now_mono_ns(transport->io);
        uint64_t passed_ns = now_ns - before_ns;
        silence_ns += passed_ns < 2 * round_ns ? passed_ns : 2 * round_ns;
        before_ns = now_ns;
        keeper_check(transport, silence_ns);
        uint64_t due_ns = links_step(transport, now_ns);
        listeners_resume(transport);
        if (due_ns > now_ns + round_ns) {
            due_ns = now_ns + round_ns;
        }

        (void)pthread_mutex_lock(&transport->lock);
        while (!transport->has_news && !transport->is_stopping &&
               io_now_mono_ns(transport->io) < due_ns) {
            transport_wait(transport, due_ns);
        }
        transport->has_news = false;
        (void)pthread_mutex_unlock(&transport->lock);
    }
    return NULL;
}
