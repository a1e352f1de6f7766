/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the outgoing connections to each peer open, and reconnects when one is lost.
 *
 *                 due                      connected
 *   LINK_WAITING -----> LINK_DIALING ------------------> LINK_OPEN
 *        ^                  |  one URL failed: try the next at once      |
 *        +------------------+  all failed: back off                      |
 *        +------------------- connection lost: back off -----------------+
 *
 * The backoff doubles with each consecutive failure and is jittered between 50% and 100%, so that
 * nodes do not reconnect in lockstep. It resets only after a connection has stayed open for the
 * maximum backoff, so a rejected handshake does not reset it. If the peer connects to us, we retry
 * immediately, because our responses travel on our own connection.
 *
 * The connection of a route is open only while the peer's control connection is, so a peer that is
 * down is dialed once and not once per route. It is also closed while the route is unused, which
 * saves its keepalives.
 */
#include <string.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/io.h"
#include "transport/internal.h"

/* Polling interval when nothing is due. */
#define LINK_POLL_NS (1000 * NS_PER_MS)

#define RETRY_DOUBLINGS_MAX 16

static struct link *link_of(struct transport *transport, struct node_id node)
{
    ASSERT(node.value > 0);
    ASSERT(node.value < EPOCH_NODES);

    return atomic_load(&transport->links[node.value]);
}

/* Return the link after @link, or the first one if @link is NULL. Return NULL at the end. */
static struct link *link_next(struct transport *transport, const struct link *link)
{
    struct link *next = link ? link->sibling : nullptr;
    for (int32_t i = link ? link->route.node.value + 1 : 0; !next && i < EPOCH_NODES; i++) {
        next = transport->links[i];
    }
    return next;
}

/* -- One attempt -- */

/* Backend callback: the attempt has completed. */
static void dial_on_dialed(void *ctx, int error, struct stream_socket socket)
{
    struct dial *dial = ctx;
    struct transport *transport = dial->transport;
    ASSERT((error == 0) == (socket.ops != nullptr));
    ASSERT(!dial->is_done);

    io_mutex_lock(&transport->lock);
    dial->is_done = true;
    dial->error = error;
    dial->socket = socket;
    transport->has_work = true;
    (void)pthread_cond_broadcast(&transport->wakeup);
    io_mutex_unlock(&transport->lock);
}

static void dial_on_resolved(void *ctx)
{
    struct dial *dial = ctx;

    io_mutex_lock(&dial->transport->lock);
    dial->is_resolving = false;
    (void)pthread_cond_broadcast(&dial->transport->wakeup);
    io_mutex_unlock(&dial->transport->lock);
}

/* Start connecting to a URL of @address. The caller must call dial_end, even after an error. */
static enum pyr_err dial_start(struct dial *dial,
                               struct transport *transport,
                               const struct address *address,
                               uint32_t url_index)
{
    *dial = (struct dial){
        .transport = transport,
        .backend = transport_backend(transport, address),
        .dialer = {.on_dialed = dial_on_dialed, .on_resolved = dial_on_resolved, .ctx = dial},
    };
    dial->is_resolving = dial->backend == &socket_stream_ops;
    return dial->backend->dial(&dial->dialer, address->urls[url_index]);
}

/* Finish or abandon @dial and return its socket, whose `ops` is NULL on failure. Blocks, so it must
 * not be called on a backend thread. */
static struct stream_socket dial_end(struct dial *dial)
{
    dial->backend->dialer_close(&dial->dialer);
    struct stream_socket socket = dial->socket;
    ASSERT(!socket.ops || dial->is_done);
    dial->socket.ops = nullptr;
    return socket;
}

/* -- Housekeeper work -- */

static void link_back_off(struct transport *transport, struct link *link, uint64_t now_ns)
{
    uint32_t doublings = MIN(link->failures, RETRY_DOUBLINGS_MAX);
    uint64_t wait_ms = (uint64_t)transport->limits.retry_ms_min << doublings;

    uint64_t wait_ns = MIN(wait_ms, transport->limits.retry_ms_max) * NS_PER_MS;
    link->is_accepted = link->is_accepted && link->failures == 0;
    link->failures++;
    link->due_ns = now_ns + wait_ns / 2 + prng_below(&transport->prng, wait_ns / 2 + 1);
    link->state = LINK_WAITING;
}

/* Report a connection failure, once per outage. */
static void link_report_failure(struct transport *transport, struct link *link, const char *reason)
{
    const struct transport_callbacks *callbacks = &transport->callbacks;
    struct transport_from from = {
        .kind = TRANSPORT_PEER_OUT,
        .node = link->route.node,
        .address = link->address.text,
        .lane = link->route.lane,
    };

    if (!link->is_reported && callbacks->on_connect_failed) {
        callbacks->on_connect_failed(callbacks->ctx, &from, reason);
    }
    link->is_reported = true;
}

/* Handle a failed attempt: try the next URL, or back off. */
static void link_failed(struct transport *transport,
                        struct link *link,
                        const char *reason,
                        uint64_t now_ns)
{
    ASSERT(link->url_next < link->address.url_count);

    link->url_next++;
    if (link->url_next < link->address.url_count) {
        link->state = LINK_WAITING;
        link->due_ns = now_ns;
        return;
    }
    link->url_next = 0;
    (void)atomic_fetch_add(&link->counters.failures, 1);
    link_report_failure(transport, link, reason);
    link_back_off(transport, link, now_ns);
}

static void link_dial(struct transport *transport, struct link *link, uint64_t now_ns)
{
    ASSERT(link->state == LINK_WAITING); /* KEEP-1 */

    link->state = LINK_DIALING;
    link->is_timed_out = false;
    link->due_ns = now_ns + TRANSPORT_DIAL_MS_MAX * NS_PER_MS;
    enum pyr_err err = dial_start(&link->dial, transport, &link->address, link->url_next);
    if (err != PYR_OK) {
        (void)dial_end(&link->dial);
        link_failed(transport, link, err_text(err), now_ns);
    }
}

/* Handle a finished connection attempt, and open the connection if it succeeded. */
static void link_dialed(struct transport *transport, struct link *link, uint64_t now_ns)
{
    const struct stream_ops *ops = link->dial.backend;
    struct stream_socket socket = dial_end(&link->dial);
    if (!socket.ops) {
        atomic_store(&link->is_refused,
                     !link->is_timed_out && ops->error_is_refusal(link->dial.error));
        const char *reason =
            link->is_timed_out ? "connection timed out" : ops->error_text(link->dial.error);
        link_failed(transport, link, reason, now_ns);
        return;
    }
    if (link->control && !transport_has_spare_connection(transport, TRANSPORT_PEER_OUT)) {
        stream_socket_free(socket);
        link_failed(transport, link, "too many connections", now_ns);
        return;
    }
    io_mutex_lock(&transport->lock);
    struct transport_buffer *handshake = transport_buffer_retain(link->handshake);
    io_mutex_unlock(&transport->lock);
    struct connection_options options = {
        .kind = TRANSPORT_PEER_OUT,
        .node = link->route.node,
        .link = link,
        .socket = socket,
        .host = address_host(&link->address),
        .handshake = handshake,
    };
    atomic_store(&link->is_refused, false);
    atomic_store(&link->has_peer_connected, false);
    link->state = LINK_OPEN;
    link->opened_ns = now_ns;
    link->is_reported = false;
    (void)atomic_fetch_add(&link->counters.opens, 1);
    if (transport_open(transport, &options) == 0) {
        link_failed(transport, link, "too many connections, or connection reset by peer", now_ns);
    }
    transport_buffer_release(handshake);
}

/* Return whether the connection of @link should be open. */
static bool link_is_wanted(const struct link *link)
{
    return link->address.url_count > 0 &&
           (!link->control || (link->control->state == LINK_OPEN && !link->is_unused));
}

/* Take over the peer's latest address, unless @link is using the old one. Return whether it is. The
 * caller holds the transport's lock. */
static bool link_update_address(struct link *link)
{
    const struct link *control = link->control ? link->control : link;
    if (link->state == LINK_WAITING && link->address_version != control->target_version) {
        link->address = control->target;
        link->address_version = control->target_version;
        link->url_next = 0;
        link->is_reported = false;
    }
    return link->address_version != control->target_version;
}

static void link_update_use(const struct transport *transport, struct link *link, uint64_t now_ns)
{
    uint64_t unused_ns = transport->limits.idle_ms * NS_PER_MS * TRANSPORT_UNUSED_IDLES;

    if (atomic_exchange(&link->is_used, false) || link->used_ns == 0) {
        link->used_ns = now_ns;
    }
    link->is_unused = link->control && now_ns - link->used_ns > unused_ns;
}

static void link_step(struct transport *transport, struct link *link, uint64_t now_ns)
{
    io_mutex_lock(&transport->lock);
    bool is_done = link->dial.is_done;
    bool has_moved = link_update_address(link);
    io_mutex_unlock(&transport->lock);
    link_update_use(transport, link, now_ns);
    const char *reason = has_moved ? "the node was removed or has a new address"
                                   : "the route is unused, or the control connection was lost";
    uint64_t id = atomic_load(&link->connection);

    switch (link->state) {
    case LINK_WAITING:
        if (!link_is_wanted(link)) {
            link->is_accepted = false;
            link->failures = 0;
            link->due_ns = 0;
        } else if (atomic_exchange(&link->has_peer_connected, false) || now_ns >= link->due_ns) {
            link_dial(transport, link, now_ns);
        }
        break;
    case LINK_DIALING:
        if (is_done) {
            link_dialed(transport, link, now_ns);
        } else if (now_ns >= link->due_ns) {
            link->is_timed_out = true;
            link->dial.backend->dialer_abort(&link->dial.dialer);
            link->due_ns = now_ns + TRANSPORT_DIAL_MS_MAX * NS_PER_MS;
        }
        break;
    case LINK_OPEN:
        if (id == 0) {
            bool was_steady =
                now_ns - link->opened_ns >= transport->limits.retry_ms_max * NS_PER_MS;
            link->failures = was_steady ? 0 : link->failures;
            link->url_next = 0;
            link_back_off(transport, link, now_ns);
        } else if (has_moved || !link_is_wanted(link)) {
            link->is_accepted = false;
            connection_close(transport_find(transport, id), id, reason, true);
        }
        break;
    }
}

uint64_t links_step(struct transport *transport, uint64_t now_ns)
{
    uint64_t due_ns = now_ns + LINK_POLL_NS;

    for (struct link *link = link_next(transport, nullptr); link;
         link = link_next(transport, link)) {
        link_step(transport, link, now_ns);
        bool is_due =
            link->state == LINK_DIALING || (link->state == LINK_WAITING && link_is_wanted(link));
        if (is_due && link->due_ns < due_ns) {
            due_ns = link->due_ns;
        }
    }
    return due_ns;
}

void link_on_peer_connected(struct transport *transport, struct node_id node)
{
    struct link *link = link_of(transport, node);

    if (link) {
        atomic_store(&link->has_peer_connected, true);
        transport_wake(transport);
    }
}

void links_stop(struct transport *transport)
{
    ASSERT(transport->is_stopping);

    for (struct link *link = link_next(transport, nullptr); link;
         link = link_next(transport, link)) {
        if (link->state != LINK_DIALING) {
            continue;
        }
        struct stream_socket socket = dial_end(&link->dial);
        if (socket.ops) {
            stream_socket_free(socket);
        }
    }
}

void links_free(struct transport *transport)
{
    struct link *link = link_next(transport, nullptr);
    while (link) {
        struct link *next = link_next(transport, link);
        ASSERT(link->connection == 0);
        transport_buffer_release(link->handshake);
        io_free(transport->io, link);
        link = next;
    }
}

/* -- Peer API -- */

/* Create the link of @route, and start connecting. A control link has an @address, and any other
 * has a @control link. Return false if out of memory. */
static bool link_add(struct transport *transport,
                     struct transport_route route,
                     struct link *control,
                     const struct address *address,
                     struct transport_buffer *handshake)
{
    size_t lanes_bytes = control ? 0 : transport->lane_count * sizeof *control->lanes;
    struct link *link = io_alloc(transport->io, sizeof *link + lanes_bytes, alignof(struct link));
    if (!link) {
        return false;
    }
    link->route = route;
    link->control = control;
    link->handshake = transport_buffer_retain(handshake);
    io_mutex_lock(&transport->lock);
    if (control) {
        link->lane_next = control->lanes[route.lane];
        control->lanes[route.lane] = link;
        link->sibling = control->sibling;
        control->sibling = link;
    } else {
        link->target = *address;
        link->target_version = 1;
        transport->links[route.node.value] = link;
    }
    io_mutex_unlock(&transport->lock);
    transport_wake(transport);
    return true;
}

enum pyr_err transport_peer_add(struct transport *transport,
                                struct node_id node,
                                const char *address,
                                struct transport_buffer *handshake,
                                struct pyr_error *reterr)
{
    const struct link *link = link_of(transport, node);
    struct address parsed;
    TRY(address_parse(address, &parsed, reterr));

    if (link) {
        return err_set(reterr, PYR_ERR_EXISTS, "peer %d was already added, at '%s'", node.value,
                       link->target.text);
    }
    if (!link_add(transport, (struct transport_route){.node = node}, nullptr, &parsed, handshake)) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for peer %d", node.value);
    }
    return PYR_OK;
}

enum pyr_err transport_peer_set(struct transport *transport,
                                struct node_id node,
                                const char *address,
                                struct transport_buffer *handshake,
                                struct pyr_error *reterr)
{
    struct link *link = link_of(transport, node);
    struct address parsed = {.url_count = 0};

    if (!link) {
        return address[0] ? transport_peer_add(transport, node, address, handshake, reterr)
                          : PYR_OK;
    }
    if (address[0]) {
        TRY(address_parse(address, &parsed, reterr));
    }
    if (strcmp(parsed.text, link->target.text) != 0) {
        io_mutex_lock(&transport->lock);
        link->target = parsed;
        link->target_version++;
        io_mutex_unlock(&transport->lock);
        transport_wake(transport);
    }
    return PYR_OK;
}

void transport_peer_set_handshake(struct transport *transport,
                                  struct node_id node,
                                  struct transport_buffer *handshake)
{
    struct link *link = link_of(transport, node);

    io_mutex_lock(&transport->lock);
    struct transport_buffer *old = link->handshake;
    link->handshake = handshake;
    io_mutex_unlock(&transport->lock);
    transport_buffer_release(old);
}

bool transport_route_add(struct transport *transport,
                         struct transport_route route,
                         struct transport_buffer *handshake)
{
    ASSERT(route.lane != TRANSPORT_LANE_CONTROL && route.lane < transport->lane_count);

    struct link *control = link_of(transport, route.node);
    return control && link_add(transport, route, control, nullptr, handshake);
}

/* Return the link that carries the frames of @route now, or NULL if @route was not added. */
static struct link *link_of_route(struct transport *transport, struct transport_route route)
{
    struct link *control = link_of(transport, route.node);
    if (!control || route.lane == TRANSPORT_LANE_CONTROL) {
        return control;
    }
    struct link *link = control->lanes[route.lane];
    while (link && link->route.peer_lane != route.peer_lane) {
        link = link->lane_next;
    }
    if (link && !link->is_used) {
        link->is_used = true;
    }
    return link && !link->is_accepted ? control : link;
}

static enum pyr_err link_send(struct transport *transport,
                              struct transport_route route,
                              enum transport_priority priority,
                              struct transport_buffer *frame,
                              const struct bytes *deferred_payload)
{
    struct link *link = link_of_route(transport, route);
    if (!link) {
        return PYR_ERR_NOT_FOUND;
    }
    uint64_t id = atomic_load(&link->connection);
    enum pyr_err err = PYR_ERR_CLOSED;
    if (id != 0) {
        struct connection *connection = transport_find(transport, id);
        if (deferred_payload) {
            err = connection_send_with_payload(connection, id, priority, frame, *deferred_payload);
        } else {
            err = connection_send(connection, id, priority, frame, false);
        }
    }
    if (err != PYR_OK) {
        (void)atomic_fetch_add_explicit(&link->counters.refused, 1, memory_order_relaxed);
    }
    return err;
}

enum pyr_err transport_send(struct transport *transport,
                            struct node_id node,
                            enum transport_priority priority,
                            struct transport_buffer *frame)
{
    return link_send(transport, (struct transport_route){.node = node}, priority, frame, nullptr);
}

enum pyr_err transport_send_deferred(struct transport *transport,
                                     struct transport_route route,
                                     enum transport_priority priority,
                                     struct transport_buffer *frame,
                                     struct bytes payload)
{
    return link_send(transport, route, priority, frame, &payload);
}

bool transport_peer_is_gone(struct transport *transport, struct node_id node)
{
    const struct link *link = link_of(transport, node);

    return link && atomic_load(&link->is_refused);
}

bool transport_read_peer_counters(struct transport *transport,
                                  struct node_id node,
                                  struct transport_peer_counters *ret_counters)
{
    struct link *link = link_of(transport, node);

    if (!link) {
        return false;
    }
    *ret_counters = (struct transport_peer_counters){.is_open = link->connection != 0,
                                                     .opens = link->counters.opens,
                                                     .failures = link->counters.failures};
    io_mutex_lock(&transport->lock);
    memcpy(ret_counters->address, link->target.text, sizeof ret_counters->address);
    io_mutex_unlock(&transport->lock);
    for (; link; link = link->sibling) {
        uint64_t id = atomic_load(&link->connection);
        ret_counters->frames_sent += link->counters.frames_sent;
        ret_counters->bytes_sent += link->counters.bytes_sent;
        ret_counters->frames_lost += link->counters.frames_lost;
        ret_counters->refused += link->counters.refused;
        ret_counters->bytes_queued +=
            id != 0 ? connection_bytes_queued(transport_find(transport, id), id) : 0;
    }
    return true;
}

/* -- Client connections -- */

/* Wait until @dial is done, and return whether it is. @timeout_ms starts once the name is resolved,
 * or a client with a slow resolver would abandon every attempt. */
static bool dial_await(struct dial *dial, uint32_t timeout_ms)
{
    struct transport *transport = dial->transport;
    uint64_t until_ns = io_now_mono_ns(transport->io) + TRANSPORT_RESOLVE_MS_MAX * NS_PER_MS;
    bool is_connecting = false;

    io_mutex_lock(&transport->lock);
    while (!dial->is_done && !transport->is_stopping && io_now_mono_ns(transport->io) < until_ns) {
        if (!is_connecting && !dial->is_resolving) {
            is_connecting = true;
            until_ns = io_now_mono_ns(transport->io) + timeout_ms * NS_PER_MS;
        }
        transport_wait(transport, until_ns);
    }
    bool is_done = dial->is_done;
    io_mutex_unlock(&transport->lock);
    return is_done;
}

/* Try one URL of a server for @timeout_ms. After PYR_ERR_IO or PYR_ERR_NOT_FOUND the caller may try
 * the next. @reterr must not be NULL, because it also holds the error of the previous URL. */
static enum pyr_err connect_once(struct transport *transport,
                                 const struct address *server,
                                 uint32_t url_index,
                                 uint32_t timeout_ms,
                                 struct connection_id *ret_connection,
                                 struct pyr_error *reterr)
{
    struct dial dial;
    enum pyr_err err = dial_start(&dial, transport, server, url_index);

    if (err != PYR_OK) {
        (void)dial_end(&dial);
        return err_set(reterr, err, "%s", err_text(err));
    }

    bool is_timed_out = !dial_await(&dial, timeout_ms);
    struct stream_socket socket = dial_end(&dial);
    if (!socket.ops && is_timed_out) {
        return err_set(reterr, PYR_ERR_TIMEOUT, "connection timed out");
    }
    if (!socket.ops && url_index > 0 && dial.error < 0) {
        return reterr->code; /* The name has no IPv6 address: keep the error from IPv4. */
    }
    if (!socket.ops) {
        bool is_refused = dial.backend->error_is_refusal(dial.error);
        return err_set(reterr, is_refused ? PYR_ERR_NOT_FOUND : PYR_ERR_IO, "%s",
                       dial.backend->error_text(dial.error));
    }
    struct connection_options options = {.kind = TRANSPORT_SERVER,
                                         .socket = socket,
                                         .host = address_host(server)};
    uint64_t id = transport_open(transport, &options);
    if (id == 0) {
        return err_set(reterr, PYR_ERR_BUSY, "too many connections");
    }
    *ret_connection = (struct connection_id){id};
    return PYR_OK;
}

enum pyr_err transport_connect(struct transport *transport,
                               const char *address,
                               uint32_t timeout_ms,
                               struct connection_id *ret_connection,
                               struct pyr_error *reterr)
{
    struct address server;
    TRY(address_parse(address, &server, reterr));

    io_mutex_lock(&transport->lock);
    transport->connecting++;
    io_mutex_unlock(&transport->lock);
    struct pyr_error error = {.code = PYR_ERR_IO};
    enum pyr_err err = PYR_ERR_IO;
    for (uint32_t i = 0; i < server.url_count && (err == PYR_ERR_IO || err == PYR_ERR_NOT_FOUND);
         i++) {
        err = connect_once(transport, &server, i, timeout_ms, ret_connection, &error);
    }
    if (err != PYR_OK) {
        err_fill(reterr, err, "connect to '%s': %s", address, error.message);
    }
    io_mutex_lock(&transport->lock);
    transport->connecting--;
    (void)pthread_cond_broadcast(&transport->wakeup);
    io_mutex_unlock(&transport->lock);
    return err;
}

enum pyr_err transport_adopt(struct transport *transport,
                             int fd,
                             struct connection_id *ret_connection,
                             struct pyr_error *reterr)
{
    struct connection_options options = {.kind = TRANSPORT_SERVER,
                                         .socket = {.ops = &socket_stream_ops, .fd = fd}};
    ASSERT(!transport->tls);

    uint64_t id = transport_open(transport, &options);
    if (id == 0) {
        return err_set(reterr, PYR_ERR_BUSY, "too many connections");
    }
    *ret_connection = (struct connection_id){id};
    return PYR_OK;
}
