/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a waking thread writes the requests of other threads (CLI-6).
 */
#include <pthread.h>
#include <sched.h>
#include <signal.h>

#include "api_fixture.h"
#include "client/api.h"
#include "client/waiter.h"
#include "io/io.h"
#include "lib/case.h"

enum { ROUNDS = 10 };

static sem_t is_frozen;
static sem_t may_thaw;

/* Keep the thread from running, as a busy machine would. */
static void freeze(int)
{
    (void)sem_post(&is_frozen);
    (void)sem_wait(&may_thaw);
}

static void *sleep_on(void *waiter)
{
    (void)client_waiter_wait(waiter, IO_TIME_NEVER);
    return nullptr;
}

static void on_response(struct client_call *call)
{
    client_waiter_post(call->ctx);
}

/* Start a request while another thread is waking, and return whether it was held back. */
static bool is_request_held(struct client *client)
{
    struct client_waiter sleeper;
    struct client_waiter caller;
    struct wire_message message = {.kind = WIRE_METADATA};
    struct client_call call = {.target = CLIENT_ANY,
                               .deadline_ns = client_deadline_ns(client, 0),
                               .done = on_response,
                               .ctx = &caller};
    pthread_t thread;

    client_waiter_init(&sleeper, client);
    client_waiter_init(&caller, client);
    CHECK_INT(pthread_create(&thread, nullptr, sleep_on, &sleeper), 0);
    while (sleeper.state != WAITER_ASLEEP) {
        (void)sched_yield();
    }
    CHECK_INT(pthread_kill(thread, SIGUSR1), 0);
    CHECK_INT(sem_wait(&is_frozen), 0);
    client_waiter_post(&sleeper);

    uint64_t sent_bytes = client_stat(client).bytes_sent;
    CHECK_INT(client_call_start(client, &call, &message, nullptr, nullptr), PYR_OK);
    bool is_held = client_stat(client).bytes_sent == sent_bytes;

    CHECK_INT(sem_post(&may_thaw), 0);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK(client_stat(client).bytes_sent > sent_bytes || !is_held);
    CHECK(client_waiter_wait(&caller, IO_TIME_NEVER));
    CHECK_INT(call.error.code, PYR_OK);
    client_call_release(client, &call);
    return is_held;
}

TEST(client, a_waking_thread_writes_the_requests_that_others_have_started)
{
    struct fixture fixture;
    int held_count = 0;
    fixture_open(&fixture, 1);
    (void)sem_init(&is_frozen, 0, 0);
    (void)sem_init(&may_thaw, 0, 0);
    CHECK(signal(SIGUSR1, freeze) != SIG_ERR);

    /* The client's own thread may write at any time, so one round proves nothing. */
    for (int round = 0; round < ROUNDS; round++) {
        held_count += is_request_held(fixture.client->client);
    }

    CHECK(held_count > ROUNDS / 2);
    fixture_close(&fixture);
}
