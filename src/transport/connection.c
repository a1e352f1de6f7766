/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/connection.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "io/budget.h"
#include "io/io.h"
#include "transport/internal.h"
#include "transport/tls_stream.h"

#define MEMORY_TICK_NS (250 * NS_PER_MS)

static struct transport_from connection_from(const struct connection *connection)
{
    return (struct transport_from){
        .connection = {atomic_load_explicit(&connection->id, memory_order_relaxed)},
        .kind = connection->kind,
        .node = connection->node,
        .address = connection->address,
        .lane = connection->lane->index,
        .tls = tls_stream_session(&connection->stream),
    };
}

/* -- Closing -- */

/* Close the stream, under the lock. An earlier reason takes precedence over @reason. */
static void connection_shut(struct connection *connection, const char *reason)
{
    if (connection->state != CONNECTION_OPEN && connection->state != CONNECTION_ENDING) {
        return;
    }
    if (connection->reason[0] == 0) {
        (void)snprintf(connection->reason, sizeof connection->reason, "%s", reason);
    }
    connection->state = CONNECTION_CLOSED;
    stream_close(&connection->stream);
}

/* Return whether @connection is closed and idle. Called under the lock. If so, the caller must
 * release its resources or wake the housekeeper to do that. */
static bool connection_can_finish(const struct connection *connection)
{
    return connection->state == CONNECTION_CLOSED && !connection->is_reading &&
           !connection->is_writing && !connection->is_finishing;
}

/* Report the close and release all resources. The caller has set is_finishing. */
static void connection_finish(struct connection *connection)
{
    struct transport *transport = connection->transport;
    const struct transport_callbacks *callbacks = &transport->callbacks;
    struct transport_from from = connection_from(connection);
    ASSERT(connection->state == CONNECTION_CLOSED);
    ASSERT(!connection->is_reading && !connection->is_writing); /* CON-1 */

    uint64_t lost = send_queue_drop(&connection->send_queue, &connection->batch);
    connection->bytes_in_flight = 0;
    frame_reader_deinit(&connection->reader);
    if (connection->link) {
        (void)atomic_fetch_add(&connection->link->counters.frames_lost, lost);
    }
    transport_uncount(transport, connection);
    if (connection->is_established && callbacks->on_closed) {
        callbacks->on_closed(callbacks->ctx, &from, connection->reason);
    } else if (!connection->is_established && callbacks->on_connect_failed) {
        callbacks->on_connect_failed(callbacks->ctx, &from, connection->reason);
    }
    /* The kernel would keep the output for minutes, and anyone can open such a connection. */
    if (!connection->is_established && socket_has_output(connection->stream.stream_socket.fd)) {
        socket_reset_on_close(connection->stream.stream_socket.fd);
    }
    stream_end(&connection->stream);
    if (connection->link) {
        atomic_store(&connection->link->connection, 0);
        transport_wake(transport);
    }

    io_mutex_lock(&connection->lock);
    atomic_store(&connection->id, 0);
    connection->state = CONNECTION_FREE;
    connection->is_finishing = false;
    io_mutex_unlock(&connection->lock);
    transport_free_slot(transport, connection);
}

/* Clear *@activity (is_reading or is_writing) and release the lock. If @connection is now closed
 * and idle, it must be finalized, which runs callbacks. Do that on this thread if @may_call is
 * true, and otherwise on the housekeeper. */
static void connection_end_activity(struct connection *connection, bool *activity, bool may_call)
{
    ASSERT(*activity); /* CON-2 */

    *activity = false;
    bool can_finish = connection_can_finish(connection);
    if (can_finish && may_call) {
        connection->is_finishing = true;
    }
    io_mutex_unlock(&connection->lock);

    if (can_finish && may_call) {
        connection_finish(connection);
    } else if (can_finish) {
        transport_wake(connection->transport);
    }
}

/* Close the stream for @reason, and clear *@activity (is_reading or is_writing). */
static void connection_fail(struct connection *connection,
                            const char *reason,
                            bool *activity,
                            bool may_call)
{
    io_mutex_lock(&connection->lock);
    connection_shut(connection, reason);
    connection_end_activity(connection, activity, may_call);
}

void connection_close(struct connection *connection,
                      uint64_t id,
                      const char *reason,
                      bool is_immediate)
{
    io_mutex_lock(&connection->lock);
    if (connection->id == id && connection->state == CONNECTION_OPEN && !is_immediate &&
        connection->is_writing) {
        (void)snprintf(connection->reason, sizeof connection->reason, "%s", reason);
        connection->state = CONNECTION_ENDING;
    } else if (connection->id == id) {
        connection_shut(connection, reason);
    }
    bool can_finish = connection_can_finish(connection);
    io_mutex_unlock(&connection->lock);
    if (can_finish) {
        transport_wake(connection->transport);
    }
}

/* -- Writing -- */

/* Add the frames that were just written to the statistics. */
static void connection_count_sent(struct connection *connection)
{
    uint32_t count = connection->batch.frame_count;
    ASSERT(connection->batch.frame_next == connection->batch.frame_count);

    (void)atomic_fetch_add_explicit(&connection->lane->frames_sent, count, memory_order_relaxed);
    if (connection->link) {
        (void)atomic_fetch_add_explicit(&connection->link->counters.frames_sent, count,
                                        memory_order_relaxed);
    }
}

/* Take the next frames to write from the send queue. If it is empty, clear is_writing and return
 * false. */
static bool connection_refill(struct connection *connection, bool may_call)
{
    ASSERT(connection->batch.span_next == connection->batch.span_count);

    connection_count_sent(connection);
    io_mutex_lock(&connection->lock);
    bool is_closed = connection->state == CONNECTION_CLOSED;
    connection->bytes_in_flight =
        is_closed ? 0 : send_queue_fill(&connection->send_queue, &connection->batch);
    if (connection->bytes_in_flight > 0) {
        io_mutex_unlock(&connection->lock);
        return true;
    }
    if (connection->state == CONNECTION_ENDING && !connection->is_lingering) {
        connection_shut(connection, "");
    }
    connection_end_activity(connection, &connection->is_writing, may_call);
    return false;
}

static void connection_wrote(struct connection *connection, size_t bytes)
{
    ASSERT(bytes > 0);
    (void)atomic_fetch_add_explicit(&connection->bytes_written, bytes, memory_order_relaxed);
    (void)atomic_fetch_add_explicit(&connection->lane->bytes_sent, bytes, memory_order_relaxed);
    if (connection->link) {
        (void)atomic_fetch_add_explicit(&connection->link->counters.bytes_sent, bytes,
                                        memory_order_relaxed);
    }
    (void)batch_written(&connection->batch, bytes);
}

/* Ensure that connection->batch has bytes to write, refilling it from the send queue. If nothing is
 * queued, clear is_writing and return false. */
static bool connection_prepare(struct connection *connection, bool may_call)
{
    struct batch *batch = &connection->batch;

    if (batch->span_next < batch->span_count) {
        return true;
    }
    while (!batch_build_spans(batch, &connection->lane->pool)) {
        if (!connection_refill(connection, may_call)) {
            return false;
        }
    }
    return true;
}

/* Write queued frames while the socket accepts data without blocking, then start an asynchronous
 * write for the rest. The caller must be the thread that set is_writing. */
static void connection_write(struct connection *connection, bool may_call)
{
    struct batch *batch = &connection->batch;
    ASSERT(connection->is_writing); /* CON-2 */

    for (uint32_t writes = 0; connection_prepare(connection, may_call); writes++) {
        const struct bytes *spans = &batch->spans[batch->span_next];
        uint32_t span_count = batch->span_count - batch->span_next;
        size_t count = 0;
        int error = 0;
        if (writes < TRANSPORT_WRITES_MAX) {
            error = stream_write_now(&connection->stream, spans, span_count, &count);
        }
        if (error != 0) {
            connection_fail(connection, stream_error_text(&connection->stream, error),
                            &connection->is_writing, may_call);
            return;
        }
        if (count == 0) {
            stream_write(&connection->stream, spans, span_count);
            return;
        }
        connection_wrote(connection, count);
    }
}

/* Backend callback: @count bytes were written. */
static void connection_on_write(void *ctx, int error, size_t count)
{
    struct connection *connection = ctx;
    ASSERT(connection->is_writing); /* CON-2 */

    if (error != 0) {
        connection_fail(connection, stream_error_text(&connection->stream, error),
                        &connection->is_writing, true);
        return;
    }
    connection_wrote(connection, count);
    connection_write(connection, true);
}

/* Return the limit for the send queue of @connection if @frame is added. Called under the lock. */
static uint64_t connection_queue_limit(const struct connection *connection,
                                       const struct transport_buffer *frame)
{
    const struct transport *transport = connection->transport;
    uint64_t whole = transport->limits.pending_bytes_max;
    uint64_t part = connection->lane->index > 0 ? whole / (transport->lane_count - 1) : whole;
    /* Read the common counter only if the queue is long. */
    bool is_long = connection->send_queue.bytes + connection->bytes_in_flight + frame->count > part;
    return is_long && transport->budget.bytes > transport->budget.bytes_max / 2 ? part : whole;
}

enum pyr_err connection_send(struct connection *connection,
                             uint64_t id,
                             enum transport_priority priority,
                             struct transport_buffer *frame,
                             bool may_defer)
{
    ASSERT(frame->count > FRAME_READER_PREFIX_BYTES || frame == connection->transport->heartbeat);
    ASSERT(get_le32(frame->data) == frame->count - FRAME_READER_PREFIX_BYTES);

    io_mutex_lock(&connection->lock);
    if (connection->id != id || connection->state != CONNECTION_OPEN) {
        io_mutex_unlock(&connection->lock);
        return PYR_ERR_CLOSED;
    }
    enum pyr_err err =
        send_queue_push(&connection->send_queue, connection->transport->io, priority, frame,
                        connection->bytes_in_flight, connection_queue_limit(connection, frame));
    connection->has_sent = true;
    bool is_deferred = may_defer && !send_queue_has_full_write(&connection->send_queue);
    bool must_write = err == PYR_OK && !connection->is_writing && !is_deferred;
    bool must_list = err == PYR_OK && !connection->is_writing && is_deferred;
    if (must_write) {
        /* Set is_writing only when it is false. While it is true, the writing thread reads it
         * without the lock, so even storing the same value would be a data race. */
        connection->is_writing = true;
    }
    io_mutex_unlock(&connection->lock);

    if (must_write) {
        connection_write(connection, false);
    } else if (must_list) {
        transport_defer_flush(connection);
    }
    return err;
}

/* If nothing is queued or being written, make @frame the batch to write and set is_writing. */
static bool connection_start_alone(struct connection *connection,
                                   uint64_t id,
                                   struct transport_buffer *frame)
{
    struct transport *transport = connection->transport;

    io_mutex_lock(&connection->lock);
    bool is_started = connection->id == id && connection->state == CONNECTION_OPEN &&
                      !connection->is_writing && connection->send_queue.count == 0 &&
                      send_queue_push(&connection->send_queue, transport->io, TRANSPORT_BULK, frame,
                                      0, transport->limits.pending_bytes_max) == PYR_OK;
    if (is_started) {
        connection->has_sent = true;
        connection->is_writing = true;
        connection->bytes_in_flight = send_queue_fill(&connection->send_queue, &connection->batch);
    }
    io_mutex_unlock(&connection->lock);
    return is_started && batch_build_spans(&connection->batch, &connection->lane->pool);
}

enum pyr_err connection_send_with_payload(struct connection *connection,
                                          uint64_t id,
                                          enum transport_priority priority,
                                          struct transport_buffer *frame,
                                          struct bytes payload)
{
    ASSERT(payload.count < frame->count);

    size_t head_bytes = frame->count - payload.count;
    /* Copying a small payload costs less than a write of its own. */
    if (payload.count < TRANSPORT_GATHER_BYTES || !connection_start_alone(connection, id, frame)) {
        if (payload.count > 0) {
            memcpy(frame->data + head_bytes, payload.data, payload.count);
        }
        return connection_send(connection, id, priority, frame, true);
    }
    const struct bytes spans[] = {{frame->data, head_bytes}, payload};
    size_t count = 0;
    if (stream_write_now(&connection->stream, spans, 2, &count) != 0) {
        count = 0; /* connection_write tries again, and handles the error. */
    }
    size_t start = MAX(count, head_bytes);
    memcpy(frame->data + start, payload.data + (start - head_bytes), frame->count - start);
    if (count > 0) {
        connection_wrote(connection, count);
    }
    connection_write(connection, false);
    return PYR_OK;
}

void connection_flush(struct connection *connection)
{
    io_mutex_lock(&connection->lock);
    bool must_write = connection->state == CONNECTION_OPEN && !connection->is_writing &&
                      connection->send_queue.count > 0;
    if (must_write) {
        connection->is_writing = true; /* Only if it is false; see connection_send. */
    }
    io_mutex_unlock(&connection->lock);

    if (must_write) {
        connection_write(connection, false);
    }
}

uint64_t connection_bytes_queued(struct connection *connection, uint64_t id)
{
    io_mutex_lock(&connection->lock);
    uint64_t bytes =
        connection->id == id ? connection->send_queue.bytes + connection->bytes_in_flight : 0;
    io_mutex_unlock(&connection->lock);
    return bytes;
}

/* -- Reading -- */

/* Return whether the socket of @connection should be read. Called under the lock. */
static bool connection_may_read(const struct connection *connection)
{
    return connection->state == CONNECTION_OPEN ||
           (connection->state == CONNECTION_ENDING && connection->is_lingering);
}

/* Resume reading, unless a read is already active. */
static void connection_resume(struct connection *connection)
{
    struct bytes_mut spans[FRAME_READER_SPANS_MAX];

    io_mutex_lock(&connection->lock);
    bool must_read = connection_may_read(connection) && !connection->is_reading;
    if (must_read) {
        connection->is_reading = true;
    }
    io_mutex_unlock(&connection->lock);
    if (must_read) {
        uint32_t span_count = frame_reader_spans(&connection->reader, spans);
        stream_read(&connection->stream, spans, span_count);
    }
}

/* Close @connection because its handshake failed with @error. The caller has set is_reading. */
static void connection_reject(struct connection *connection, const struct pyr_error *error)
{
    io_mutex_lock(&connection->lock);
    if (connection->state == CONNECTION_OPEN) {
        (void)snprintf(connection->reason, sizeof connection->reason, "%.*s",
                       CONNECTION_REASON_BYTES - 1,
                       error->message[0] != 0 ? error->message : err_text(error->code));
        connection->state = CONNECTION_ENDING;
        connection->is_lingering = true;
    }
    if (!connection->has_sent) {
        connection_shut(connection, "");
    }
    io_mutex_unlock(&connection->lock);
}

/* Handle a peer's first frame, which identifies it, and accept or reject the peer. */
static void connection_on_handshake(struct connection *connection, struct transport_buffer *frame)
{
    const struct transport_callbacks *callbacks = &connection->transport->callbacks;
    struct transport_from from = connection_from(connection);
    struct pyr_error error = {.code = PYR_OK};
    struct node_id node = {0};
    enum pyr_err err = callbacks->on_handshake(callbacks->ctx, &from, frame, &node, &error);
    ASSERT(connection->kind == TRANSPORT_PEER_IN);

    if (err != PYR_OK) {
        (void)atomic_fetch_add(&connection->transport->counters.refused, 1);
        error.code = err;
        connection_reject(connection, &error);
        return;
    }
    if (connection->transport->tls) {
        tls_refund(from.tls);
    }
    connection->node = node;
    connection->is_established = true;
    from = connection_from(connection);
    if (from.lane == TRANSPORT_LANE_CONTROL) {
        link_on_peer_connected(connection->transport, node);
    } else if (connection_send(connection, from.connection.value, TRANSPORT_URGENT,
                               connection->transport->heartbeat, false) != PYR_OK) {
        /* The next heartbeat tells the peer that the connection is accepted. */
    }
    if (callbacks->on_open) {
        callbacks->on_open(callbacks->ctx, &from);
    }
}

static void charge_window(const struct connection *connection, int64_t bytes)
{
    if (connection->window_account != ACCOUNT_NODE) {
        budget_charge(connection->transport->io, connection->window_account, MEMORY_REQUESTS,
                      bytes);
    }
}

static void connection_deliver(struct connection *connection, struct transport_buffer *frame)
{
    ASSERT(connection->is_reading); /* TRP-1 */
    ASSERT(!pool_buffer_of(frame)->origin);

    pool_buffer_of(frame)->origin = connection;
    uint32_t bytes = pool_buffer_of(frame)->bytes;
    if (atomic_fetch_add(&connection->window_used, bytes) == 0) {
        connection->window_account = connection->transport->account;
    }
    charge_window(connection, bytes);
    (void)atomic_fetch_add_explicit(&connection->lane->frames_received, 1, memory_order_relaxed);
    if (!connection->is_established) {
        connection_on_handshake(connection, frame);
        transport_buffer_release(frame);
        return;
    }
    const struct transport_callbacks *callbacks = &connection->transport->callbacks;
    struct transport_from from = connection_from(connection);
    callbacks->on_frame(callbacks->ctx, &from, frame); /* TRP-1 */
}

void connection_on_buffer_released(struct connection *connection, uint32_t bytes)
{
    uint64_t low = connection->transport->limits.window_bytes / 2;
    charge_window(connection, -(int64_t)bytes);
    uint64_t before = atomic_fetch_sub(&connection->window_used, bytes);
    ASSERT(before >= bytes);

    if (before > low && before - bytes <= low) {
        connection_resume(connection);
    }
}

/* Start the next socket read, or pause if too many received bytes are still unreleased. The caller
 * has set is_reading. */
static void connection_read(struct connection *connection)
{
    ASSERT(connection->is_reading); /* CON-2 */

    struct bytes_mut spans[FRAME_READER_SPANS_MAX];
    uint64_t window = connection->transport->limits.window_bytes;

    io_mutex_lock(&connection->lock);
    bool is_open = connection->state == CONNECTION_OPEN;
    bool is_lingering = !is_open && connection_may_read(connection);
    if (!is_lingering && (!is_open || atomic_load(&connection->window_used) >= window)) {
        connection_end_activity(connection, &connection->is_reading, true);
        if (is_open && atomic_load(&connection->window_used) <= window / 2) {
            /* Space in the receive window was freed in the meantime. */
            connection_resume(connection);
        }
        return;
    }
    io_mutex_unlock(&connection->lock);
    if (is_lingering) {
        frame_reader_deinit(&connection->reader);
    }
    uint32_t span_count = frame_reader_spans(&connection->reader, spans);
    stream_read(&connection->stream, spans, span_count);
}

/* Deliver all complete frames, then read more. The caller must be the thread that set
 * is_reading. */
static void connection_receive(struct connection *connection)
{
    const struct transport_limits *limits = &connection->transport->limits;
    struct transport_buffer *frame = nullptr;
    uint64_t bytes = 0;
    uint32_t bytes_max = 0;
    enum frame_reader_result outcome = FRAME_READER_EMPTY;
    ASSERT(connection->is_reading); /* CON-2 */

    while (connection->state == CONNECTION_OPEN) {
        bytes_max =
            connection->is_established ? limits->frame_bytes_max : TRANSPORT_HANDSHAKE_BYTES_MAX;
        outcome = frame_reader_next(&connection->reader, bytes_max, &frame, &bytes);
        if (outcome != FRAME_READER_FRAME) {
            break;
        }
        connection_deliver(connection, frame);
    }

    if (outcome == FRAME_READER_NO_MEMORY) {
        io_mutex_lock(&connection->lock);
        connection->is_starved = true;
        io_mutex_unlock(&connection->lock);
        if (!atomic_exchange(&connection->lane->is_starved, true)) {
            transport_wake(connection->transport);
        }
        return;
    }
    if (outcome == FRAME_READER_TOO_LONG) {
        struct pyr_error error;
        err_fill(&error, PYR_ERR_TOO_LARGE,
                 "announced a frame of %llu bytes, which is too long (maximum %u)%s",
                 (unsigned long long)bytes, bytes_max,
                 ((bytes - FRAME_READER_PREFIX_BYTES) & 0xffffff) == TLS_HELLO_PREFIX
                     ? "; the other end seems to use TLS, but this end does not"
                     : "");
        connection_close(connection, connection->id, error.message, true);
    }
    connection_read(connection);
}

/* Backend callback: @count bytes were read. */
static void connection_on_read(void *ctx, int error, size_t count)
{
    struct connection *connection = ctx;
    ASSERT(connection->is_reading); /* CON-2 */

    if (error != 0) {
        connection_fail(connection, stream_error_text(&connection->stream, error),
                        &connection->is_reading, true);
        return;
    }
    (void)atomic_fetch_add_explicit(&connection->bytes_read, count, memory_order_relaxed);
    (void)atomic_fetch_add_explicit(&connection->lane->bytes_received, count, memory_order_relaxed);
    if (connection->link) {
        connection->link->is_accepted = true;
    }
    frame_reader_advance(&connection->reader, count);
    connection_receive(connection);
}

/* -- Opening and housekeeping -- */

void connection_init(struct connection *connection, struct transport *transport, uint32_t index)
{
    connection->transport = transport;
    connection->index = index;
    io_mutex_init(&connection->lock, transport->io, USAGE_SITE_CONNECTION);
    connection->stream = (struct stream){.on_read = connection_on_read,
                                         .on_write = connection_on_write,
                                         .ctx = connection};
}

void connection_deinit(struct connection *connection)
{
    ASSERT(connection->state == CONNECTION_FREE);

    stream_deinit(&connection->stream);
    send_queue_deinit(&connection->send_queue, connection->transport->io);
    io_mutex_deinit(&connection->lock);
}

void connection_open(struct connection *connection,
                     uint64_t id,
                     const struct connection_options *options)
{
    struct transport *transport = connection->transport;
    const struct transport_callbacks *callbacks = &transport->callbacks;
    ASSERT(connection->state == CONNECTION_FREE);
    ASSERT(!connection->is_reading && !connection->is_writing);

    connection->node = options->node;
    connection->link = options->link;
    connection->lane = &transport->lanes[options->link ? options->link->route.lane : 0];
    connection->is_established = options->kind != TRANSPORT_PEER_IN || !callbacks->on_handshake;
    connection->is_lingering = false;
    connection->has_sent = false;
    connection->reason[0] = 0;
    connection->bytes_in_flight = 0;
    options->socket.ops->address(&options->socket, connection->address, sizeof connection->address);
    frame_reader_init(&connection->reader, &connection->lane->pool);
    connection->opened_ns = 0;
    socket_memory_open(&connection->stream.memory, transport->io,
                       connection->stream.stream_socket.fd, ACCOUNT_NODE);
    connection->stream.memory.is_for_peer = options->kind != TRANSPORT_SERVER;

    io_mutex_lock(&connection->lock);
    atomic_store(&connection->id, id);
    connection->is_reading = true; /* Prevents finalization during setup. */
    connection->state = CONNECTION_OPEN;
    io_mutex_unlock(&connection->lock);

    /* No other thread knows the connection ID yet, so the handshake is the first frame sent. */
    if (options->handshake &&
        connection_send(connection, id, TRANSPORT_URGENT, options->handshake, false) != PYR_OK) {
        connection_close(connection, id, "out of memory for the handshake", true);
    }
    if (options->link) {
        atomic_store(&options->link->connection, id);
    }
    if (connection->is_established && callbacks->on_open) {
        struct transport_from from = connection_from(connection);
        callbacks->on_open(callbacks->ctx, &from);
    }
    connection_receive(connection);
}

uint64_t connection_check(struct connection *connection, uint64_t now_ns)
{
    struct transport *transport = connection->transport;
    uint64_t heartbeat_ns = transport->limits.idle_ms * (uint64_t)NS_PER_MS / TRANSPORT_HEARTBEATS;

    tls_stream_continue(&connection->stream);
    io_mutex_lock(&connection->lock);
    if (connection->is_starved) {
        connection->is_starved = false;
        io_mutex_unlock(&connection->lock);
        connection_receive(connection);
        io_mutex_lock(&connection->lock);
    }
    uint64_t id = connection->id;
    if (connection->state == CONNECTION_FREE || connection->is_finishing) {
        io_mutex_unlock(&connection->lock);
        return 0;
    }
    if (now_ns >= connection->memory_tick_ns) {
        connection->memory_tick_ns = now_ns + MEMORY_TICK_NS;
        socket_memory_tick(&connection->stream.memory);
    }
    const char *reason = connection->state != CONNECTION_CLOSED
                             ? connection_check_timeouts(connection, now_ns)
                             : nullptr;
    if (reason) {
        connection_shut(connection, reason);
    } else if (connection->state == CONNECTION_CLOSED && !connection_can_finish(connection)) {
        /* The shard that polls the socket may be stalled, and would never end the pending read. */
        watch_move(&connection->stream.watch, transport->lanes[TRANSPORT_LANE_CONTROL].poller);
    }
    bool can_finish = connection_can_finish(connection);
    connection->is_finishing = can_finish;
    bool is_open = connection->state == CONNECTION_OPEN;
    bool must_heartbeat =
        is_open && !connection->is_writing && now_ns - connection->written_ns >= heartbeat_ns;
    uint64_t starved_ns = is_open ? now_ns - connection->fed_ns : 0;
    io_mutex_unlock(&connection->lock);

    if (can_finish) {
        connection_finish(connection);
    } else if (must_heartbeat) {
        /* If the connection is closed or its queue is full, no heartbeat is needed. */
        enum pyr_err err =
            connection_send(connection, id, TRANSPORT_URGENT, transport->heartbeat, false);
        ASSERT(err == PYR_OK || err == PYR_ERR_CLOSED || err == PYR_ERR_BUSY);
    }
    return starved_ns;
}
