/* SPDX-License-Identifier: Apache-2.0 */
#include "client/waiter.h"

#include <errno.h>
#include <time.h>

#include "base/time_units.h"
#include "client/internal.h"

/* How many waking threads share a write. With more, the node would idle until all have run. */
enum { WAKING_GROUP_COUNT = 8 };

void client_waiter_init(struct client_waiter *waiter, struct client *client)
{
    *waiter = (struct client_waiter){.client = client};
    (void)sem_init(&waiter->posts, 0, 0);
}

/* Count one waking thread less, and write the held requests if that ends a group. */
static void waking_end(struct client *client)
{
    uint32_t before = client->waking_count--;
    ASSERT(before > 0);

    if ((before - 1) % WAKING_GROUP_COUNT == 0 && client->cork_count == 0) { /* CLI-6 */
        transport_flush(client->transport, TRANSPORT_LANE_CONTROL);
    }
}

void client_waiter_post(struct client_waiter *waiter)
{
    enum waiter_state asleep = WAITER_ASLEEP;

    if (waiter->state == WAITER_ASLEEP) {
        waiter->client->waking_count++; /* First, because the thread may time out at any moment. */
        if (!atomic_compare_exchange_strong(&waiter->state, &asleep, WAITER_WAKING)) {
            waking_end(waiter->client);
        }
    }
    int error = sem_post(&waiter->posts);
    ASSERT(error == 0);
}

bool client_waiter_wait(struct client_waiter *waiter, uint64_t deadline_ns)
{
    const struct timespec until = {.tv_sec = (time_t)(deadline_ns / NS_PER_S),
                                   .tv_nsec = (long)(deadline_ns % NS_PER_S)};
    int error = sem_trywait(&waiter->posts);
    if (error == 0 || deadline_ns == 0) {
        return error == 0;
    }

    waiter->state = WAITER_ASLEEP;
    do {
        error = deadline_ns == IO_TIME_NEVER
                    ? sem_wait(&waiter->posts)
                    : sem_clockwait(&waiter->posts, CLOCK_MONOTONIC, &until);
    } while (error != 0 && errno == EINTR);
    if (atomic_exchange(&waiter->state, WAITER_RUNNING) == WAITER_WAKING) {
        waking_end(waiter->client);
    }
    return error == 0;
}
