/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A semaphore on which one thread waits for its calls, and which lets threads share system calls.
 *
 * One read from a socket often wakes many threads, and each of them soon starts its next request.
 * A thread is *waking* from the post until it runs. While any thread is waking, new requests stay
 * in the send queue, and the waking threads write them in groups. That needs no timer, and costs a
 * lone thread nothing.
 *
 * Invariants:
 *   CLI-6  a request is held back only while a thread that will write it is ready to run
 */
#pragma once

#include <semaphore.h>
#include <stdatomic.h>
#include <stdint.h>

struct client;

enum waiter_state : uint8_t { WAITER_RUNNING, WAITER_ASLEEP, WAITER_WAKING };

struct client_waiter {
    struct client *client;
    sem_t posts;
    _Atomic enum waiter_state state;
};

/** Prepare @waiter for calls of @client. It needs no cleanup. */
void client_waiter_init(struct client_waiter *waiter, struct client *client);

/** Let one client_waiter_wait return. From then on, its thread may free @waiter. Thread-safe. */
void client_waiter_post(struct client_waiter *waiter);

/** Take one post of @waiter. Return false if the monotonic time @deadline_ns passes first. It may
 * be 0 or IO_TIME_NEVER. The caller holds no lock of the client. */
bool client_waiter_wait(struct client_waiter *waiter, uint64_t deadline_ns);
