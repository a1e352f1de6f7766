/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Charges the memory of HTTP requests to their accounts, and takes it back from slow clients.
 */
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/time_units.h"
#include "io/budget.h"
#include "io/memory.h"
#include "node/service/client_memory.h"
#include "server/http/http_internal.h"

/* A client that holds memory, and has transferred less than PROGRESS_BYTES in SLOW_MS, may be
 * disconnected when others need that memory. */
enum { PROGRESS_BYTES = 64 * KIB };

enum { SLOW_MS = 2000, MEMORY_WAIT_MS = 5000, MEMORY_POLL_MS = 20, RECLAIM_INTERVAL_MS = 250 };

enum grant { GRANT_OK, GRANT_LATER, GRANT_REFUSED };

/* -- Memory -- */

/* Return whether @exchange keeps memory because its client is slow. A stream also holds the frames
 * that its consumer has fetched ahead. The caller must hold the lock. */
static bool is_slow_holder(const struct exchange *exchange, uint64_t now_ns)
{
    uint64_t since_ns = exchange->held_bytes > 0 ? exchange->progress_ns : exchange->events_ns;

    return !exchange->is_running && since_ns > 0 && now_ns > since_ns + (SLOW_MS * NS_PER_MS);
}

void http_count_progress(struct exchange *exchange, size_t bytes)
{
    exchange->progress_bytes += bytes;
    if (exchange->progress_bytes >= PROGRESS_BYTES) {
        exchange->progress_bytes = 0;
        exchange->progress_ns = io_now_mono_ns(exchange->http->options.io);
    }
}

const char *http_step(struct http *http)
{
    if (!http) {
        return nullptr;
    }
    struct io *io = http->options.io;
    uint64_t now_ns = io_now_mono_ns(io);
    if (now_ns < http->reclaim_ns) {
        return nullptr;
    }
    http->reclaim_ns = now_ns + (RECLAIM_INTERVAL_MS * NS_PER_MS);
    (void)pthread_mutex_lock(&http->lock);
    LIST_FOREACH (link, &http->exchanges) {
        const struct exchange *exchange = container_of(link, struct exchange, link);
        /* The margin spares small accounts, which are all over their share if nothing is free. */
        if (is_slow_holder(exchange, now_ns) &&
            budget_excess(io, exchange->request.account, MEMORY_REQUESTS) >
                client_usual_bytes(io)) {
            (void)shutdown(exchange->request.socket, SHUT_RDWR);
        }
    }
    (void)pthread_mutex_unlock(&http->lock);
    return atomic_exchange(&http->refusal, nullptr);
}

/* Try to free memory for @exchange, by disconnecting the slow client that holds the most in the
 * same account or in one that is over its share. Return whether waiting may help. The caller must
 * hold the lock. */
static bool memory_reclaim(const struct exchange *exchange)
{
    struct io *io = exchange->http->options.io;
    uint64_t now_ns = io_now_mono_ns(io);
    const struct exchange *victim = nullptr;
    size_t running_bytes = 0;
    size_t waiting_bytes = 0;
    bool is_largest = true;
    LIST_FOREACH (link, &exchange->http->exchanges) {
        const struct exchange *other = container_of(link, struct exchange, link);
        size_t bytes = other->held_bytes;
        if (other == exchange || bytes == 0 ||
            (other->request.account != exchange->request.account &&
             budget_excess(io, other->request.account, MEMORY_REQUESTS) == 0)) {
            continue;
        }
        is_largest = is_largest && bytes <= exchange->held_bytes;
        *(other->is_running ? &running_bytes : &waiting_bytes) += bytes;
        if (is_slow_holder(other, now_ns) && bytes > (victim ? victim->held_bytes : 0)) {
            victim = other;
        }
    }
    if (victim) {
        (void)shutdown(victim->request.socket, SHUT_RDWR);
    }
    /* One running handler must give up, or they would all wait for each other. */
    return waiting_bytes > 0 || running_bytes == 0 || !is_largest;
}

/* Charge @bytes to the account of @exchange, if it could then still take @spare_bytes. */
static enum grant memory_take(struct exchange *exchange, size_t bytes, size_t spare_bytes)
{
    const struct http_request *request = &exchange->request;
    struct http *http = exchange->http;
    struct io *io = http->options.io;
    enum grant grant = GRANT_OK;
    (void)pthread_mutex_lock(&http->lock);
    if (exchange->held_bytes == 0) {
        exchange->progress_ns = io_now_mono_ns(io);
    }
    /* Handlers also need memory for their calls to the cluster, without which none could finish. */
    spare_bytes += client_usual_bytes(io) / 2;
    if (budget_admits(io, request->account, MEMORY_REQUESTS, bytes + spare_bytes)) {
        exchange->held_bytes += bytes;
        budget_charge(io, request->account, MEMORY_REQUESTS, (int64_t)bytes);
        budget_name_account(io, request->account, bytes_of_text(request->owner.text));
    } else {
        grant = memory_reclaim(exchange) ? GRANT_LATER : GRANT_REFUSED;
    }
    (void)pthread_mutex_unlock(&http->lock);
    return grant;
}

/* Charge @bytes to the account of @exchange, and wait for them if that may help. */
static bool memory_await(struct exchange *exchange, size_t bytes)
{
    for (int waited_ms = 0; waited_ms < MEMORY_WAIT_MS; waited_ms += MEMORY_POLL_MS) {
        enum grant grant = memory_take(exchange, bytes, 0);
        if (grant != GRANT_LATER || !http_sleep(&exchange->request, MEMORY_POLL_MS)) {
            return grant == GRANT_OK;
        }
    }
    return false;
}

static void memory_release(struct exchange *exchange, size_t bytes)
{
    (void)pthread_mutex_lock(&exchange->http->lock);
    exchange->held_bytes -= bytes;
    budget_charge(exchange->http->options.io, exchange->request.account, MEMORY_REQUESTS,
                  -(int64_t)bytes);
    (void)pthread_mutex_unlock(&exchange->http->lock);
}

bool http_charge(void *ctx, int64_t bytes)
{
    if (bytes < 0) {
        memory_release(ctx, (size_t)-bytes);
        return true;
    }
    return memory_take(ctx, (size_t)bytes, 0) == GRANT_OK;
}

bool http_charge_patiently(void *ctx, int64_t bytes)
{
    if (bytes <= 0) {
        memory_release(ctx, (size_t)-bytes);
        return true;
    }
    return memory_await(ctx, (size_t)bytes);
}

/* -- Bodies -- */

size_t http_body_bytes_max(const struct http *http)
{
    return MIN(HTTP_PAGE_BYTES_MAX, client_request_bytes_max(http->options.io));
}

/* Note that @body has been charged @bytes in all. Bodies do not come from io_alloc(). */
static void body_set_charge(struct body *body, size_t bytes)
{
    budget_count_external(body->exchange->http->options.io, MEMORY_EXTERNAL_LIBRARIES,
                          (int64_t)bytes - (int64_t)body->charged_bytes);
    body->charged_bytes = bytes;
}

bool http_body_charge(struct body *body, size_t bytes)
{
    if (bytes <= MAX(HTTP_PAGE_BYTES_MIN, body->charged_bytes)) {
        return true;
    }
    if (!memory_await(body->exchange, bytes - body->charged_bytes)) {
        return false;
    }
    body_set_charge(body, bytes);
    return true;
}

void http_body_clear(struct body *body)
{
    if (body->count > BODY_BYTES_MAX) { /* malloc would keep this much for each thread. */
        io_discard_pages((struct bytes_mut){(uint8_t *)body->data, body->count});
    }
    free(body->data);
    memory_release(body->exchange, body->charged_bytes);
    body_set_charge(body, 0);
    *body = (struct body){.exchange = body->exchange};
}

ssize_t http_body_write(void *ctx, const char *data, size_t bytes)
{
    struct body *body = ctx;
    size_t count = body->count + bytes;
    body->is_truncated |= count > http_body_bytes_max(body->exchange->http);
    if (!body->is_truncated && count >= body->capacity) {
        char *larger = realloc(body->data, 2 * count + 1);
        body->is_truncated = !larger;
        if (larger) {
            body->data = larger;
            body->capacity = 2 * count + 1;
        }
    }
    if (body->is_truncated || !http_body_charge(body, count)) {
        if (!body->is_truncated) {
            body->exchange->http->refusal =
                "there is no memory for HTTP bodies; spread the requests over more "
                "nodes, or raise limits.memory";
        }
        http_body_clear(body);
        body->is_truncated = true;
        return 0;
    }
    memcpy(body->data + body->count, data, bytes);
    body->count = count;
    return (ssize_t)bytes;
}

/* A handler copies an upload several times on its way to the log, so each upload must leave a
 * multiple of the others free. Those of other accounts count for less, so that no account can keep
 * the others out. */
static bool try_admit_upload(struct http_queue *queue, struct http_ticket *ticket)
{
    struct exchange *exchange = container_of(ticket, struct exchange, upload_ticket);
    size_t bytes = UPLOAD_COPIES * exchange->announced_bytes;
    size_t spare_bytes = 0;
    LIST_FOREACH (link, &queue->admitted) {
        const struct exchange *other = container_of(link, struct exchange, upload_ticket.link);
        size_t other_bytes = UPLOAD_COPIES * other->announced_bytes;
        if (other->request.account == exchange->request.account) {
            spare_bytes += 4 * other_bytes;
        } else {
            spare_bytes += 3 * MIN(other_bytes, bytes);
        }
    }
    if (memory_take(exchange, bytes, spare_bytes) != GRANT_OK) {
        return false;
    }
    body_set_charge(&exchange->upload, bytes);
    return true;
}

void http_upload_admit(struct exchange *exchange, const char *length)
{
    struct http_ticket *ticket = &exchange->upload_ticket;
    size_t bytes = length ? strtoul(length, nullptr, 10) : 0;
    if (bytes <= HTTP_PAGE_BYTES_MIN || bytes > BODY_BYTES_MAX ||
        strcmp(exchange->request.method, "GET") == 0) {
        return;
    }
    exchange->announced_bytes = bytes;
    *ticket = (struct http_ticket){.request = &exchange->request, .try_admit = try_admit_upload};
    exchange->upload.is_truncated =
        !http_queue_enter(&exchange->http->uploads, ticket, HTTP_QUEUE_WAIT_MS);
}
