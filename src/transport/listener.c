/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Accepts connections from peers.
 *
 * One accept is pending at a time, and the next starts before the new connection is set up. After a
 * failure, such as running out of file descriptors, the transport's background thread retries the
 * accept later; an immediate retry would spin.
 *
 * Each address may start only a few TLS handshakes that do not lead to an accepted peer, so that it
 * cannot fill the connection table. Further connections are refused, since peers retry anyway.
 * The unfinished handshakes of all addresses share a part of the memory budget. If that is full, a
 * new connection displaces the oldest, so that a peer only has to be faster than a flood.
 */
#include "base/assert.h"
#include "io/io.h"
#include "io/process.h"
#include "transport/internal.h"

enum { HANDSHAKES_PER_SECOND = 2, BURST_S = 30 };

/* The most that an unfinished handshake holds: its socket, the TLS filter and a ClientHello. */
#define HANDSHAKE_MEMORY_BYTES ((uint64_t)(512 * KIB))

/* Return whether there is memory for another handshake. A closed connection is freed a little
 * later, so the oldest one is displaced before the limit is reached. */
static bool make_space_for_handshake(struct transport *transport)
{
    uint64_t count_max =
        budget_fraction(transport->io, FRACTION_PEER_HANDSHAKES) / HANDSHAKE_MEMORY_BYTES;
    uint64_t count = 0;
    uint64_t open_count = 0;
    uint64_t oldest_id = UINT64_MAX;

    for (uint32_t index = 0; index < transport->slots_max && transport->slots[index]; index++) {
        const struct connection *connection = transport->slots[index];
        uint64_t id = connection->id;
        if (id == 0 || connection->is_established) {
            continue;
        }
        count++;
        if (connection->state != CONNECTION_CLOSED) {
            open_count++;
            oldest_id = MIN(oldest_id, id);
        }
    }
    if (open_count >= count_max / 4 * 3) {
        connection_close(transport_find(transport, oldest_id), oldest_id,
                         "too many unfinished handshakes for the memory budget; check what "
                         "connects to the peer port, or raise limits.memory",
                         true);
    }
    return count < count_max;
}

/* Return whether the address of the new @socket is within its limit. */
static bool listener_admit(struct listener *listener, const struct stream_socket *socket)
{
    const struct transport_callbacks *callbacks = &listener->transport->callbacks;
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
    socket->ops->address(socket, address, sizeof address);
    struct pacer_verdict verdict =
        pacer_admit(&listener->pacer, address, io_now_mono_ns(listener->transport->io));
    if (verdict.must_report && callbacks->on_connect_failed) {
        const struct transport_from from = {.kind = TRANSPORT_PEER_IN, .address = address};
        callbacks->on_connect_failed(callbacks->ctx, &from,
                                     "too many failed or unfinished handshakes from this address");
    }
    return !verdict.is_refused;
}

/* Backend callback: an accept has completed. */
static void listener_on_accept(void *ctx, int error, struct stream_socket socket)
{
    struct listener *listener = ctx;
    struct transport *transport = listener->transport;
    ASSERT((error == 0) == (socket.ops != nullptr));

    if (error != 0) {
        atomic_store(&listener->is_stuck, true);
        return;
    }
    listener->backend->accept(&listener->stream);
    (void)atomic_fetch_add(&transport->counters.accepted, 1);
    if (process_lacks_files(transport->limits.files_reserved) ||
        (transport->tls && !listener_admit(listener, &socket)) ||
        !make_space_for_handshake(transport)) {
        (void)atomic_fetch_add(&transport->counters.refused, 1);
        stream_socket_free(socket);
        return;
    }
    struct connection_options options = {.kind = TRANSPORT_PEER_IN, .socket = socket};
    (void)transport_open(transport, &options);
}

/* The configured address may expand to several URLs. Listen on the first one that works. */
static enum pyr_err listener_start(struct listener *listener, struct pyr_error *reterr)
{
    const struct stream_ops *backend = transport_backend(listener->transport, &listener->address);
    enum pyr_err err = PYR_ERR_IO;

    listener->backend = backend;
    listener->stream.watch.poller = listener->transport->lanes[TRANSPORT_LANE_CONTROL].poller;
    listener->stream.on_accept = listener_on_accept;
    listener->stream.ctx = listener;
    listener->stream.io = listener->transport->io;

    for (uint32_t i = 0; i < listener->address.url_count && err == PYR_ERR_IO; i++) {
        err = backend->listen(&listener->stream, listener->address.urls[i], reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "listen at '%s'", listener->address.text);
        return err;
    }
    uint16_t port = backend->listener_port(&listener->stream);
    if (port != 0) {
        address_set_port(&listener->address, port);
    }
    return PYR_OK;
}

enum pyr_err transport_listen(struct transport *transport,
                              const char *address,
                              struct pyr_error *reterr)
{
    struct listener *listener = &transport->listener;
    ASSERT(!listener->is_open);

    listener->transport = transport;
    pacer_init(&listener->pacer, HANDSHAKES_PER_SECOND, BURST_S * NS_PER_S);
    TRY(address_parse(address, &listener->address, reterr));
    TRY(listener_start(listener, reterr));
    atomic_store(&listener->is_open, true);
    listener->backend->accept(&listener->stream);
    return PYR_OK;
}

const char *transport_address(const struct transport *transport)
{
    return transport->listener.is_open ? transport->listener.address.text : "";
}

void listener_stop(struct transport *transport)
{
    ASSERT(transport->is_stopping);

    if (transport->listener.is_open) {
        transport->listener.backend->listener_close(&transport->listener.stream);
    }
}

void listener_resume(struct transport *transport)
{
    struct listener *listener = &transport->listener;

    if (listener->is_open && atomic_exchange(&listener->is_stuck, false)) {
        listener->backend->accept(&listener->stream);
    }
}
