/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client lifecycle, blocking calls, and the housekeeper thread.
 *
 * The housekeeper does all deferred or slow work: it connects, retries, expires calls, and runs
 * timers such as the producers' linger. Otherwise it sleeps.
 */
#include "client/client.h"

#include <errno.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/time_units.h"
#include "client/internal.h"

/* -- Housekeeper -- */

void client_wake(struct client *client)
{
    client->has_news = true;
    (void)pthread_cond_signal(&client->news);
}

/* Run one due timer, releasing the lock meanwhile. Return false if none is due. */
static bool chores_run(struct client *client, uint64_t now_ns, uint64_t *ret_next_ns)
{
    for (struct client_chore **at = &client->chores; *at; at = &(*at)->next) {
        struct client_chore *chore = *at;
        ASSERT(chore->is_listed);
        if (chore->due_ns > now_ns) {
            *ret_next_ns = chore->due_ns < *ret_next_ns ? chore->due_ns : *ret_next_ns;
            continue;
        }
        *at = chore->next;
        chore->is_listed = false;
        chore->is_running = true;
        client_unlock(client);
        chore->run(chore);
        client_lock(client);
        chore->is_running = false;
        (void)pthread_cond_broadcast(&client->turns);
        return true;
    }
    return false;
}

static void keeper_sleep(struct client *client, uint64_t until_ns)
{
    struct timespec until = {.tv_sec = (time_t)(until_ns / NS_PER_S),
                             .tv_nsec = (long)(until_ns % NS_PER_S)};
    client->wake_ns = until_ns;
    ASSERT(!client->is_closing);

    if (until_ns == IO_TIME_NEVER) {
        (void)pthread_cond_wait(&client->news, &client->lock);
    } else {
        (void)pthread_cond_timedwait(&client->news, &client->lock, &until);
    }
}

static void *keeper_run(void *arg)
{
    struct client *client = arg;

    client_lock(client);
    while (!client->is_closing) {
        client->has_news = false;
        client->wake_ns = IO_TIME_NEVER; /* Any deadline set from now on triggers another pass. */
        uint64_t now_ns = io_now_mono_ns(client->io);
        uint64_t next_ns = calls_look(client, now_ns);
        bool has_worked = calls_tell(client) || topics_refresh(client, now_ns, &next_ns) ||
                          chores_run(client, now_ns, &next_ns) ||
                          links_connect(client, now_ns, &next_ns);
        if (!has_worked && !client->has_news && !client->is_closing) {
            /* While calls are active, use a short sleep so that each call need not signal this
             * thread. */
            uint64_t rest_ns = client->is_used ? now_ns + CLIENT_REST_NS : IO_TIME_NEVER;
            client->is_used = false;
            keeper_sleep(client, next_ns < rest_ns ? next_ns : rest_ns);
        }
    }
    ASSERT(client->is_closing);
    client_unlock(client);
    return NULL;
}

void client_chore_start(struct client *client, struct client_chore *chore, uint64_t due_ns)
{
    ASSERT(chore->run);

    client_lock(client);
    if (!chore->is_listed) {
        chore->is_listed = true;
        chore->due_ns = due_ns;
        chore->next = client->chores;
        client->chores = chore;
    } else if (due_ns < chore->due_ns) {
        chore->due_ns = due_ns;
    }
    if (chore->due_ns < client->wake_ns) {
        client_wake(client);
    }
    client_unlock(client);
}

void client_chore_stop(struct client *client, struct client_chore *chore)
{
    ASSERT(chore->run);

    client_lock(client);
    while (chore->is_running) {
        (void)pthread_cond_wait(&client->turns, &client->lock);
    }
    struct client_chore **at = &client->chores;
    while (chore->is_listed && *at != chore) {
        at = &(*at)->next;
    }
    if (chore->is_listed) {
        *at = chore->next;
        chore->is_listed = false;
    }
    client_unlock(client);
}

/* -- Opening and closing -- */

static void on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame)
{
    struct client *client = ctx;
    struct frame_header header;
    ASSERT(from->kind == TRANSPORT_SERVER);

    if (frame_peek((struct bytes){frame->data, frame->count}, frame->count, &header, NULL) !=
        PYR_OK) {
        transport_close(client->transport, from->connection, "received an invalid frame");
    } else if (header.kind == WIRE_CLIENT_HELLO_ANSWER) {
        links_greeted(client, from->connection, frame);
    } else {
        calls_answered(client, from->connection, frame);
        return;
    }
    transport_buffer_release(frame);
}

static void on_closed(void *ctx, const struct transport_from *from, const char *reason)
{
    calls_lost(ctx, from->connection, reason);
}

/* Add the comma-separated addresses in @text. */
static enum pyr_err addresses_add(struct client *client, const char *text, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    while (text && *text && err == PYR_OK) {
        size_t bytes = strcspn(text, ",");
        if (bytes > 0) {
            err = links_add(client, (struct bytes){(const uint8_t *)text, bytes}, reterr);
        }
        text += bytes + (text[bytes] == ',');
    }
    ASSERT(client->node_count <= CLIENT_NODES_MAX);
    return err == PYR_OK && client->node_count == 0
               ? err_set(reterr, PYR_ERR_INVALID, "no node address given")
               : err;
}

/* Initialize the locks and start the housekeeper with all signals blocked. */
static enum pyr_err keeper_start(struct client *client, struct pyr_error *reterr)
{
    pthread_condattr_t attributes;
    sigset_t all;
    sigset_t before;

    (void)pthread_mutex_init(&client->lock, NULL);
    (void)pthread_condattr_init(&attributes);
    (void)pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    (void)pthread_cond_init(&client->news, &attributes);
    (void)pthread_cond_init(&client->turns, &attributes);
    (void)pthread_condattr_destroy(&attributes);
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = pthread_create(&client->keeper, NULL, keeper_run, client);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error == 0 ? PYR_OK : err_set_errno(reterr, error, "start the client's thread");
}

/* Free @client. Its housekeeper must not be running. */
static void client_free(struct client *client)
{
    struct io *io = client->io;
    ASSERT(!client->topics);

    for (uint32_t index = 0; index < client->node_count; index++) {
        io_free(io, client->nodes[index]);
    }
    transport_destroy(client->transport);
    io_free(io, client);
}

enum pyr_err client_open(const struct client_options *options,
                         struct client **ret_client,
                         struct pyr_error *reterr)
{
    struct io *io = options->io;

    struct client *client = io_alloc(io, sizeof *client, _Alignof(struct client));
    if (!client) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a client");
    }
    client->io = io;
    client->lanes = lane_of(options->connections > 0 ? options->connections : 1, false);
    client->timeout_ms = options->timeout_ms > 0 ? options->timeout_ms : CLIENT_TIMEOUT_MS_DEFAULT;
    client->prng = prng_of(io_random_seed(io), 0);
    client->wake_ns = IO_TIME_NEVER;
    (void)snprintf(client->name, sizeof client->name, "%s",
                   options->name ? options->name : "client");
    uint64_t memory_bytes =
        options->memory_bytes_max > 0 ? options->memory_bytes_max : CLIENT_MEMORY_BYTES_DEFAULT;
    const struct transport_options transport = {
        .io = io,
        .carrier = options->carrier,
        .limits = {.buffer_bytes_max = memory_bytes,
                   .window_bytes = memory_bytes / CLIENT_WINDOW_PARTS,
                   .connections_max = 1},
        .callbacks = {.ctx = client, .on_frame = on_frame, .on_closed = on_closed}};
    enum pyr_err err = transport_create(&transport, &client->transport, reterr);
    if (err == PYR_OK) {
        err = addresses_add(client, options->addresses, reterr);
    }
    if (err == PYR_OK) {
        err = keeper_start(client, reterr);
    }
    if (err != PYR_OK) {
        client_free(client);
        return err;
    }
    *ret_client = client;
    return PYR_OK;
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
    int error = pthread_join(client->keeper, NULL);
    ASSERT(error == 0);

    transport_stop(client->transport); /* No responses arrive after this. */
    client_lock(client);
    calls_close(client);
    while (calls_tell(client)) {
    }
    client_unlock(client);
    (void)pthread_cond_destroy(&client->turns);
    (void)pthread_cond_destroy(&client->news);
    (void)pthread_mutex_destroy(&client->lock);
    client_free(client);
}

/* -- Blocking calls -- */

static void ask_done(struct client_call *call)
{
    int error = sem_post(call->ctx);
    ASSERT(error == 0);
}

enum pyr_err client_ask(struct client *client,
                        struct client_call *call,
                        struct wire_message *message,
                        struct transport_buffer *frame,
                        struct pyr_error *reterr)
{
    sem_t wake;
    int error = sem_init(&wake, 0, 0);
    ASSERT(error == 0);

    call->deadline_ns = call->deadline_ns ? call->deadline_ns : client_deadline_ns(client, 0);
    call->done = ask_done;
    call->ctx = &wake; /* cppcheck-suppress autoVariables ; it is done before this returns. */
    enum pyr_err err = client_call_start(client, call, message, frame, reterr);
    if (err == PYR_OK) {
        while (sem_wait(&wake) != 0) {
            ASSERT(errno == EINTR);
        }
        err = call->error.code;
        if (err != PYR_OK && reterr) {
            *reterr = call->error;
        }
    }
    (void)sem_destroy(&wake);
    return err;
}

void client_ask_all(struct client *client, struct client_question *questions, uint32_t count)
{
    sem_t ended;
    uint32_t started = 0;
    int error = sem_init(&ended, 0, 0);
    ASSERT(error == 0);

    for (uint32_t index = 0; index < count; index++) {
        struct client_call *call = &questions[index].call;
        struct pyr_error refusal;
        call->deadline_ns = call->deadline_ns ? call->deadline_ns : client_deadline_ns(client, 0);
        call->done = ask_done;
        call->ctx = &ended; /* cppcheck-suppress autoVariables ; as above. */
        if (client_call_start(client, call, &questions[index].message, NULL, &refusal) == PYR_OK) {
            started++;
        } else {
            call->error = refusal;
        }
    }
    while (started > 0) {
        if (sem_wait(&ended) == 0) {
            started--;
        } else {
            ASSERT(errno == EINTR);
        }
    }
    (void)sem_destroy(&ended);
}

struct transport_buffer *client_frame_take(struct client *client,
                                           enum wire_kind kind,
                                           size_t payload_bytes,
                                           struct bytes_mut *ret_payload)
{
    const struct wire_message message = {.kind = kind, .version = WIRE_VERSION_LEAST};
    size_t head = wire_head_bytes(&message);

    struct transport_buffer *frame =
        transport_buffer_acquire(client->transport, head + payload_bytes);
    if (frame) {
        *ret_payload = (struct bytes_mut){frame->data + head, payload_bytes};
    }
    return frame;
}

uint64_t client_deadline_ns(struct client *client, uint32_t timeout_ms)
{
    return io_now_mono_ns(client->io) +
           (uint64_t)(timeout_ms > 0 ? timeout_ms : client->timeout_ms) * NS_PER_MS;
}

uint32_t client_answer_ms(const struct client *client)
{
    return client->timeout_ms < CLIENT_ANSWER_MS_MAX ? client->timeout_ms : CLIENT_ANSWER_MS_MAX;
}

const char *client_name(const struct client *client)
{
    return client->name;
}

struct io *client_io(struct client *client)
{
    return client->io;
}
