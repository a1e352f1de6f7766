/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client lifecycle, blocking calls, and the housekeeper thread.
 *
 * The housekeeper does all deferred work: it starts attempts to connect, retries, expires calls,
 * and runs timers such as the producers' linger. It never waits for the network.
 */
#include "client/client.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "base/time_units.h"
#include "client/internal.h"
#include "io/budget.h"
#include "io/system.h"

/* -- Housekeeper -- */

void client_wake(struct client *client)
{
    client->has_work = true;
    (void)pthread_cond_signal(&client->wakeup);
}

/* Run one expired timer, releasing the lock meanwhile. Return false if none has expired. */
static bool timers_run(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns)
{
    LIST_FOREACH (node, &client->timers) {
        struct client_timer *timer = container_of(node, struct client_timer, node);
        if (timer->due_ns > now_ns) {
            *ret_next_ns = MIN(timer->due_ns, *ret_next_ns);
            continue;
        }
        list_remove(node);
        timer->is_running = true;
        timer->awaits_metadata = false;
        client_unlock(client);
        timer->run(timer);
        client_lock(client);
        timer->is_running = false;
        (void)pthread_cond_broadcast(&client->progress);
        return true;
    }
    return false;
}

void client_cond_init(pthread_cond_t *condition)
{
    pthread_condattr_t attributes;

    (void)pthread_condattr_init(&attributes);
    (void)pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    (void)pthread_cond_init(condition, &attributes);
    (void)pthread_condattr_destroy(&attributes);
}

bool client_cond_wait(pthread_cond_t *condition, pthread_mutex_t *lock, uint64_t until_ns)
{
    const struct timespec until = {.tv_sec = (time_t)(until_ns / NS_PER_S),
                                   .tv_nsec = (long)(until_ns % NS_PER_S)};

    if (until_ns == IO_TIME_NEVER) {
        return pthread_cond_wait(condition, lock) == 0;
    }
    if (until_ns == 0) {
        return false;
    }
    return pthread_cond_timedwait(condition, lock, &until) == 0;
}

static void *housekeeper_run(void *arg)
{
    struct client *client = arg;

    client_lock(client);
    while (!client->is_closing) {
        client->has_work = false;
        /* Clear the wake time first, so that a deadline set during this iteration causes another
         * iteration. */
        client->wake_ns = IO_TIME_NEVER;
        uint64_t now_ns = io_now_mono_ns(client->io);
        uint64_t next_ns = calls_poll(client, now_ns);
        bool has_worked = calls_run_callback(client) || topics_refresh(client, now_ns, &next_ns) ||
                          timers_run(client, now_ns, &next_ns) ||
                          links_connect(client, now_ns, &next_ns) || logger_deliver(client);
        if (!has_worked && !client->has_work && !client->is_closing) {
            /* While the client is in use, wake periodically to check timeouts, so that each call
             * need not signal this thread. */
            uint64_t idle_until_ns = client->is_used ? now_ns + CLIENT_PING_NS : IO_TIME_NEVER;
            client->is_used = false;
            client->wake_ns = MIN(next_ns, idle_until_ns);
            (void)client_cond_wait(&client->wakeup, &client->lock, client->wake_ns);
        }
    }
    client_unlock(client);
    return nullptr;
}

void timer_schedule(struct client *client, struct client_timer *timer, uint64_t due_ns)
{
    if (!list_is_linked(&timer->node)) {
        timer->due_ns = due_ns;
        list_push_front(&client->timers, &timer->node);
    }
    timer->due_ns = MIN(timer->due_ns, due_ns);
    if (timer->due_ns < client->wake_ns) {
        client_wake(client);
    }
}

void client_timer_start(struct client *client, struct client_timer *timer, uint64_t due_ns)
{
    client_lock(client);
    timer_schedule(client, timer, due_ns);
    client_unlock(client);
}

bool client_timer_try_stop(struct client *client, struct client_timer *timer)
{
    client_lock(client);
    bool is_stopped = !timer->is_running;
    if (is_stopped && list_is_linked(&timer->node)) {
        list_remove(&timer->node);
    }
    client_unlock(client);
    return is_stopped;
}

void client_timer_stop(struct client *client, struct client_timer *timer)
{
    client_lock(client);
    while (timer->is_running) {
        (void)pthread_cond_wait(&client->progress, &client->lock);
    }
    if (list_is_linked(&timer->node)) {
        list_remove(&timer->node);
    }
    client_unlock(client);
}

/* -- Opening and closing -- */

static void on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    struct client *client = ctx;
    struct frame_header header;
    ASSERT(from->kind == TRANSPORT_SERVER);

    if (frame_peek((struct bytes){frame->data, frame->count}, frame->count, &header, nullptr) !=
        PYR_OK) {
        transport_close(client->transport, from->connection, "received an invalid frame");
    } else if (header.kind == WIRE_CLIENT_HELLO_RESPONSE || header.kind == WIRE_LOGIN_RESPONSE ||
               header.kind == WIRE_THROTTLED) {
        links_on_frame(client, from->connection, frame);
    } else {
        calls_on_response(client, from->connection, frame);
        return;
    }
    transport_buffer_release(frame);
}

static void on_closed(void *ctx, const struct transport_from *from, const char *reason)
{
    calls_on_closed(ctx, from, reason);
}

/* Add the comma-separated addresses in @text. */
static enum pyr_err addresses_add(struct client *client, const char *text, struct pyr_error *reterr)
{
    while (text && *text) {
        size_t bytes = strcspn(text, ",");
        if (bytes > 0) {
            TRY(links_add(client, (struct bytes){(const uint8_t *)text, bytes}, reterr));
        }
        text += bytes + strspn(text + bytes, ",");
    }
    if (client->node_count == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "no node address given");
    }
    return PYR_OK;
}

/* Free @client. Its background thread must not be running. */
static void client_free(struct client *client)
{
    struct io *io = client->io;
    ASSERT(!client->topics);

    for (uint32_t index = 0; index < client->node_count; index++) {
        for (uint32_t lane = 0; lane < client->lanes; lane++) {
            login_end(client, &client->nodes[index]->links[lane]);
        }
        io_free(io, client->nodes[index]);
    }
    secret_erase(client->secret, sizeof client->secret);
    transport_destroy(client->transport);
    io_free(io, client);
}

static enum pyr_err client_init(struct client *client,
                                const struct client_options *options,
                                struct pyr_error *reterr)
{
    struct io *io = options->io;
    client->io = io;
    client->tls = options->tls;
    client->logger = options->logger;
    client->logger_ctx = options->logger_ctx;
    client->lanes = lane_of(MAX(options->connections, 1), false);
    client->timeout_ms = options->timeout_ms > 0 ? options->timeout_ms : CLIENT_TIMEOUT_MS_DEFAULT;
    client->prng = prng_of(io_random_seed(io), 0);
    client->wake_ns = IO_TIME_NEVER;
    (void)snprintf(client->name, sizeof client->name, "%s",
                   options->name ? options->name : "client");
    uint64_t memory_bytes =
        options->memory_bytes_max > 0 ? options->memory_bytes_max : CLIENT_MEMORY_BYTES_DEFAULT;
    /* A client inside a node must fit the node's memory budget. */
    uint64_t window_bytes =
        MIN(memory_bytes / CLIENT_WINDOW_PARTS, budget_fraction(io, FRACTION_CLIENT_WINDOW));
    const struct transport_options transport = {
        .io = io,
        .backend = options->backend,
        .tls = options->tls,
        .limits = {.buffer_bytes_max = memory_bytes,
                   .window_bytes = window_bytes,
                   .connections_max = 1},
        .callbacks = {.ctx = client, .on_frame = on_frame, .on_closed = on_closed}};
    TRY(transport_create(&transport, &client->transport, reterr));
    TRY(addresses_add(client, options->addresses, reterr));
    TRY(login_configure(client, &options->login, reterr));
    (void)pthread_mutex_init(&client->lock, nullptr);
    client_cond_init(&client->wakeup);
    client_cond_init(&client->progress);
    int error = kernel_thread_start(&client->housekeeper, "pyr-client", housekeeper_run, client);
    return err_check_errno(reterr, error, "start the client's thread");
}

enum pyr_err client_open(const struct client_options *options,
                         struct client **ret_client,
                         struct pyr_error *reterr)
{
    struct client *client = io_alloc(options->io, sizeof *client, alignof(struct client));
    if (!client) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a client");
    }
    enum pyr_err err = client_init(client, options, reterr);
    if (err != PYR_OK) {
        client_free(client);
        return err;
    }
    *ret_client = client;
    return PYR_OK;
}

void client_set_account(struct client *client, uint64_t account)
{
    transport_set_account(client->transport, account);
}

struct tls_context *client_tls(const struct client *client)
{
    return client->tls;
}

struct pyr_client_stats client_stat(struct client *client)
{
    const struct transport_counters transport = transport_read_counters(client->transport);

    client_lock(client);
    struct pyr_client_stats stat = client->counters;
    stat.requests_pending = client->slots_used - client->free_count;
    client_unlock(client);
    stat.connections = stat.connections_opened - stat.connections_lost;
    stat.memory_bytes = transport.buffer_bytes;
    stat.bytes_sent = transport.bytes_sent;
    stat.bytes_received = transport.bytes_received;
    return stat;
}

void client_abort(struct client *client)
{
    client_lock(client);
    client->is_aborted = true;
    topics_notify(client);
    client_unlock(client);
}

enum pyr_err client_check_aborted(const struct client *client, struct pyr_error *reterr)
{
    if (client->is_aborted) {
        return err_set(reterr, PYR_ERR_CANCELED, "the client was canceled");
    }
    return PYR_OK;
}

enum pyr_err client_check_unused(struct client *client, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;

    client_lock(client);
    if (client->topics) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "cannot close the client: first close the handle that reads topic '%s'",
                      client->topics->name);
    }
    client_unlock(client);
    return err;
}

void client_fail_on_full_disk(struct client *client)
{
    client_lock(client);
    client->fails_on_full_disk = true;
    client_unlock(client);
}

void client_close(struct client *client)
{
    if (!client) {
        return;
    }
    client_lock(client);
    client->is_closing = true;
    client_wake(client);
    client_unlock(client);
    int error = pthread_join(client->housekeeper, nullptr);
    ASSERT(error == 0);

    transport_stop(client->transport); /* No responses arrive after this. */
    client_lock(client);
    links_join(client);
    calls_close(client);
    while (calls_run_callback(client) || logger_deliver(client)) {
    }
    client_unlock(client);
    (void)pthread_cond_destroy(&client->progress);
    (void)pthread_cond_destroy(&client->wakeup);
    (void)pthread_mutex_destroy(&client->lock);
    client_free(client);
}

/* -- Blocking calls -- */

static void sync_call_done(struct client_call *call)
{
    client_waiter_post(call->ctx);
}

/* Make @call post @done when it completes. */
static void sync_call_prepare(struct client *client,
                              struct client_call *call,
                              struct client_waiter *done)
{
    if (!call->deadline_ns) {
        call->deadline_ns = client_deadline_ns(client, 0);
    }
    call->done = sync_call_done;
    call->ctx = done;
}

enum pyr_err client_call_sync(struct client *client,
                              struct client_call *call,
                              struct wire_message *message,
                              struct transport_buffer *frame,
                              struct pyr_error *reterr)
{
    struct client_waiter done;
    client_waiter_init(&done, client);

    sync_call_prepare(client, call, &done);
    enum pyr_err err = client_call_start(client, call, message, frame, reterr);
    if (err == PYR_OK) {
        (void)client_waiter_wait(&done, IO_TIME_NEVER);
        err = client_result(&call->error, reterr);
    }
    return err;
}

void client_call_sync_all(struct client *client, struct client_request *requests, uint32_t count)
{
    struct client_waiter done;
    client_waiter_init(&done, client);

    for (uint32_t index = 0; index < count; index++) {
        struct client_call *call = &requests[index].call;
        sync_call_prepare(client, call, &done);
        if (client_call_start(client, call, &requests[index].message, nullptr, &call->error) !=
            PYR_OK) {
            sync_call_done(call);
        }
    }
    for (uint32_t index = 0; index < count; index++) {
        (void)client_waiter_wait(&done, IO_TIME_NEVER);
    }
}

struct transport_buffer *client_frame_acquire(struct client *client,
                                              enum wire_kind kind,
                                              size_t payload_bytes,
                                              struct bytes_mut *ret_payload)
{
    const struct wire_message message = {.kind = kind, .version = WIRE_VERSION_MIN};
    size_t head = wire_head_bytes(&message);

    struct transport_buffer *frame =
        transport_buffer_acquire(client->transport, head + payload_bytes);
    if (frame) {
        *ret_payload = (struct bytes_mut){frame->data + head, payload_bytes};
    }
    return frame;
}

void client_set_limit(struct client *client, uint64_t limit_ns)
{
    atomic_store(&client->limit_ns, limit_ns);
}

void client_extend_limit(struct client *client, uint64_t ns)
{
    if (client_limit_ns(client) > 0) {
        (void)atomic_fetch_add(&client->limit_ns, ns);
    }
}

uint64_t client_limit_ns(const struct client *client)
{
    return atomic_load(&client->limit_ns);
}

/* Return @timeout_ms, but at most one of @parts equal parts of the time until @limit_ns. */
static uint32_t shorten_wait(uint64_t limit_ns,
                             uint64_t now_ns,
                             uint32_t timeout_ms,
                             uint32_t parts)
{
    if (limit_ns == 0) {
        return timeout_ms;
    }
    uint64_t left_ms = (limit_ns - MIN(now_ns, limit_ns)) / NS_PER_MS;
    return (uint32_t)MIN(timeout_ms, (left_ms / parts) + 1);
}

uint32_t client_step_ms(uint64_t limit_ns, uint64_t now_ns, uint32_t timeout_ms)
{
    return shorten_wait(limit_ns, now_ns, timeout_ms, 2);
}

static uint32_t wait_ms_at(const struct client *client, uint64_t now_ns, uint32_t timeout_ms)
{
    if (timeout_ms > 0) {
        return client_step_ms(client_limit_ns(client), now_ns, timeout_ms);
    }
    return shorten_wait(client_limit_ns(client), now_ns, client->timeout_ms, 1);
}

uint32_t client_wait_ms(struct client *client, uint32_t timeout_ms)
{
    return wait_ms_at(client, io_now_mono_ns(client->io), timeout_ms);
}

uint64_t client_deadline_ns(struct client *client, uint32_t timeout_ms)
{
    uint64_t now_ns = io_now_mono_ns(client->io);
    return now_ns + ((uint64_t)wait_ms_at(client, now_ns, timeout_ms) * NS_PER_MS);
}

uint32_t client_request_timeout_ms(const struct client *client)
{
    return MIN(client->timeout_ms, CLIENT_RESPONSE_MS_MAX);
}

struct io *client_io(struct client *client)
{
    return client->io;
}
