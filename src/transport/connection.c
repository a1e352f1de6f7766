/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/connection.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "transport/internal.h"

static void connection_lock(struct connection *connection)
{
    int error = pthread_mutex_lock(&connection->lock);
    ASSERT(error == 0);
}

static void connection_unlock(struct connection *connection)
{
    int error = pthread_mutex_unlock(&connection->lock);
    ASSERT(error == 0);
}

static struct transport_from connection_from(const struct connection *connection)
{
    return (struct transport_from){
        .connection = {atomic_load_explicit(&connection->id, memory_order_relaxed)},
        .kind = connection->kind,
        .node = connection->node,
        .address = connection->address,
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

/* Return whether @connection is closed and idle, under the lock. If so, the caller must finalize it
 * or wake the housekeeper. */
static bool connection_is_over(const struct connection *connection)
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

    uint64_t lost = outbox_drop(&connection->outbox, &connection->batch);
    connection->bytes_busy = 0;
    inbox_deinit(&connection->inbox);
    if (connection->link) {
        (void)atomic_fetch_add(&connection->link->counters.frames_lost, lost);
    }
    transport_closed(transport, connection->kind);
    if (connection->is_known && callbacks->on_closed) {
        callbacks->on_closed(callbacks->ctx, &from, connection->reason);
    } else if (!connection->is_known && callbacks->on_trouble) {
        callbacks->on_trouble(callbacks->ctx, &from, connection->reason);
    }
    stream_end(&connection->stream);
    if (connection->link) {
        atomic_store(&connection->link->connection, 0);
        transport_wake(transport);
    }

    connection_lock(connection);
    atomic_store(&connection->id, 0);
    connection->state = CONNECTION_FREE;
    connection->is_finishing = false;
    connection_unlock(connection);
    transport_ended(transport, connection);
}

/* Clear *@activity (is_reading or is_writing) and release the lock. If @connection is now closed
 * and idle, finalize it if @may_call allows callbacks, or else wake the housekeeper. */
static void connection_leave(struct connection *connection, bool *activity, bool may_call)
{
    ASSERT(*activity); /* CON-2 */

    *activity = false;
    bool is_over = connection_is_over(connection);
    if (is_over && may_call) {
        connection->is_finishing = true;
    }
    connection_unlock(connection);

    if (is_over && may_call) {
        connection_finish(connection);
    } else if (is_over) {
        transport_wake(connection->transport);
    }
}

/* Close the stream for @reason, and clear *@activity. */
static void connection_fail(struct connection *connection,
                            const char *reason,
                            bool *activity,
                            bool may_call)
{
    ASSERT(*activity);

    connection_lock(connection);
    connection_shut(connection, reason);
    connection_leave(connection, activity, may_call);
}

void connection_close(struct connection *connection,
                      uint64_t id,
                      const char *reason,
                      bool is_at_once)
{
    connection_lock(connection);
    if (connection->id == id && connection->state == CONNECTION_OPEN && !is_at_once &&
        connection->is_writing) {
        (void)snprintf(connection->reason, sizeof connection->reason, "%s", reason);
        connection->state = CONNECTION_ENDING;
    } else if (connection->id == id) {
        connection_shut(connection, reason);
    }
    bool is_over = connection_is_over(connection);
    connection_unlock(connection);
    if (is_over) {
        transport_wake(connection->transport);
    }
}

/* -- Writing -- */

/* Add the fully written batch to the frame counters. */
static void connection_count_sent(struct connection *connection)
{
    uint32_t count = connection->batch.frame_count;
    ASSERT(connection->batch.frame_next == connection->batch.frame_count);

    (void)atomic_fetch_add_explicit(&connection->transport->counters.frames_sent, count,
                                    memory_order_relaxed);
    if (connection->link) {
        (void)atomic_fetch_add_explicit(&connection->link->counters.frames_sent, count,
                                        memory_order_relaxed);
    }
}

/* Refill the batch from the send queue. If the queue is empty, clear is_writing and return
 * false. */
static bool connection_refill(struct connection *connection, bool may_call)
{
    ASSERT(connection->batch.span_next == connection->batch.span_count);

    connection_count_sent(connection);
    connection_lock(connection);
    bool is_closed = connection->state == CONNECTION_CLOSED;
    connection->bytes_busy = is_closed ? 0 : outbox_fill(&connection->outbox, &connection->batch);
    if (connection->bytes_busy > 0) {
        connection_unlock(connection);
        return true;
    }
    if (connection->state == CONNECTION_ENDING) {
        connection_shut(connection, "");
    }
    connection_leave(connection, &connection->is_writing, may_call);
    return false;
}

/* Account for @bytes that the kernel accepted. */
static void connection_wrote(struct connection *connection, size_t bytes)
{
    (void)atomic_fetch_add_explicit(&connection->writes, 1, memory_order_relaxed);
    (void)atomic_fetch_add_explicit(&connection->transport->counters.bytes_sent, bytes,
                                    memory_order_relaxed);
    if (connection->link) {
        (void)atomic_fetch_add_explicit(&connection->link->counters.bytes_sent, bytes,
                                        memory_order_relaxed);
    }
    (void)batch_written(&connection->batch, bytes);
}

/* Ensure that the batch has spans to write. If nothing is queued, clear is_writing and return
 * false. */
static bool connection_prepare(struct connection *connection, bool may_call)
{
    struct batch *batch = &connection->batch;
    ASSERT(connection->is_writing); /* CON-2 */

    if (batch->span_next < batch->span_count) {
        return true;
    }
    while (!batch_pack(batch, &connection->transport->pool)) {
        if (!connection_refill(connection, may_call)) {
            return false;
        }
    }
    return true;
}

/* Write while the socket accepts data, then let the backend continue asynchronously. The caller
 * owns is_writing. */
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

/* Queue @frame, under the lock. A client that exceeds the queue limit is disconnected. */
static enum pyr_err connection_push(struct connection *connection,
                                    enum transport_priority priority,
                                    struct transport_buffer *frame)
{
    uint64_t bytes_max = connection->transport->limits.pending_bytes_max;
    enum pyr_err err = outbox_push(&connection->outbox, connection->transport->io, priority, frame,
                                   connection->bytes_busy, bytes_max);
    ASSERT(connection->state == CONNECTION_OPEN);

    if (err == PYR_ERR_BUSY && connection->kind == TRANSPORT_CLIENT) {
        char reason[CONNECTION_REASON_BYTES];
        uint64_t bytes = connection->outbox.bytes + connection->bytes_busy;
        (void)snprintf(reason, sizeof reason,
                       "client reads too slowly: %llu bytes of responses are queued",
                       (unsigned long long)bytes);
        connection_shut(connection, reason);
    }
    return err;
}

enum pyr_err connection_send(struct connection *connection,
                             uint64_t id,
                             enum transport_priority priority,
                             struct transport_buffer *frame,
                             bool may_wait)
{
    ASSERT(frame->count > INBOX_LENGTH_BYTES || frame == connection->transport->beat);
    ASSERT(get_le32(frame->data) == frame->count - INBOX_LENGTH_BYTES);

    connection_lock(connection);
    if (connection->id != id || connection->state != CONNECTION_OPEN) {
        connection_unlock(connection);
        return PYR_ERR_CLOSED;
    }
    enum pyr_err err = connection_push(connection, priority, frame);
    ASSERT(err != PYR_OK || connection->outbox.count > 0);
    bool is_left = may_wait && !outbox_is_batch(&connection->outbox);
    bool must_write = err == PYR_OK && !connection->is_writing && !is_left;
    bool must_list = err == PYR_OK && !connection->is_writing && is_left;
    if (must_write) {
        connection->is_writing = true; /* Write only here: its owner reads it without the lock. */
    }
    connection_unlock(connection);

    if (must_write) {
        connection_write(connection, false);
    } else if (must_list) {
        transport_list(connection->transport, connection);
    }
    return err;
}

void connection_flush(struct connection *connection)
{
    connection_lock(connection);
    bool must_write = connection->state == CONNECTION_OPEN && !connection->is_writing &&
                      connection->outbox.count > 0;
    if (must_write) {
        connection->is_writing = true; /* Write only here: its owner reads it without the lock. */
    }
    connection_unlock(connection);

    if (must_write) {
        connection_write(connection, false);
    }
}

uint64_t connection_bytes_queued(struct connection *connection, uint64_t id)
{
    connection_lock(connection);
    uint64_t bytes = connection->id == id ? connection->outbox.bytes + connection->bytes_busy : 0;
    connection_unlock(connection);
    return bytes;
}

/* -- Reading -- */

/* Handle a peer's first frame, which identifies it, and accept or reject the peer. */
static void connection_greeted(struct connection *connection, struct transport_buffer *frame)
{
    const struct transport_callbacks *callbacks = &connection->transport->callbacks;
    struct transport_from from = connection_from(connection);
    struct pyr_error error = {.code = PYR_OK};
    struct node_id node = {0};
    enum pyr_err err = callbacks->on_greeting(callbacks->ctx, &from, frame, &node, &error);
    ASSERT(connection->kind == TRANSPORT_PEER_IN);

    if (err != PYR_OK) {
        (void)atomic_fetch_add(&connection->transport->counters.refused, 1);
        connection_close(connection, from.connection.value,
                         error.message[0] != 0 ? error.message : err_text(err), false);
        return;
    }
    connection->node = node;
    connection->is_known = true;
    link_greeted(connection->transport, node);
    if (callbacks->on_open) {
        from.node = node;
        callbacks->on_open(callbacks->ctx, &from);
    }
}

/* Deliver @frame to the handshake handler or to on_frame. */
static void connection_hand_out(struct connection *connection, struct transport_buffer *frame)
{
    const struct transport_callbacks *callbacks = &connection->transport->callbacks;
    ASSERT(connection->is_reading); /* TRP-1 */
    ASSERT(!pool_buffer_of(frame)->origin);

    pool_buffer_of(frame)->origin = connection;
    (void)atomic_fetch_add_explicit(&connection->window_used, pool_buffer_of(frame)->bytes,
                                    memory_order_relaxed);
    (void)atomic_fetch_add_explicit(&connection->transport->counters.frames_received, 1,
                                    memory_order_relaxed);
    if (!connection->is_known) {
        connection_greeted(connection, frame);
        transport_buffer_release(frame);
        return;
    }
    struct transport_from from = connection_from(connection);
    callbacks->on_frame(callbacks->ctx, &from, frame); /* TRP-1 */
}

/* Resume reading, unless a read is already active. */
static void connection_resume(struct connection *connection)
{
    struct bytes_mut spans[INBOX_SPANS_MAX];

    connection_lock(connection);
    bool must_read = connection->state == CONNECTION_OPEN && !connection->is_reading;
    if (must_read) {
        connection->is_reading = true;
    }
    connection_unlock(connection);
    if (must_read) {
        uint32_t span_count = inbox_spans(&connection->inbox, spans);
        stream_read(&connection->stream, spans, span_count);
    }
}

void connection_worked_off(struct connection *connection, uint32_t bytes)
{
    uint64_t low = connection->transport->limits.window_bytes / 2;
    uint64_t before = atomic_fetch_sub(&connection->window_used, bytes);
    ASSERT(before >= bytes);

    if (before > low && before - bytes <= low) {
        connection_resume(connection);
    }
}

/* Start the next read, or pause if the window is full. The caller owns is_reading. */
static void connection_read(struct connection *connection)
{
    ASSERT(connection->is_reading); /* CON-2 */

    struct bytes_mut spans[INBOX_SPANS_MAX];
    uint64_t window = connection->transport->limits.window_bytes;

    connection_lock(connection);
    bool is_open = connection->state == CONNECTION_OPEN;
    if (!is_open || atomic_load(&connection->window_used) >= window) {
        connection_leave(connection, &connection->is_reading, true);
        if (is_open && atomic_load(&connection->window_used) <= window / 2) {
            connection_resume(connection); /* The window was freed in the meantime. */
        }
        return;
    }
    connection_unlock(connection);
    uint32_t span_count = inbox_spans(&connection->inbox, spans);
    stream_read(&connection->stream, spans, span_count);
}

/* Deliver all complete frames, then read more. The caller owns is_reading. */
static void connection_receive(struct connection *connection)
{
    const struct transport_limits *limits = &connection->transport->limits;
    struct transport_buffer *frame = NULL;
    uint64_t bytes = 0;
    enum inbox_outcome outcome = INBOX_EMPTY;
    ASSERT(connection->is_reading); /* CON-2 */

    while (connection->state == CONNECTION_OPEN) {
        uint32_t bytes_max =
            connection->is_known ? limits->frame_bytes_max : TRANSPORT_GREETING_BYTES_MAX;
        outcome = inbox_next(&connection->inbox, bytes_max, &frame, &bytes);
        if (outcome != INBOX_FRAME) {
            break;
        }
        connection_hand_out(connection, frame);
    }

    if (outcome == INBOX_NO_MEMORY) {
        connection_lock(connection);
        connection->is_starved = true;
        connection_unlock(connection);
        atomic_store(&connection->transport->is_starved, true);
    } else if (outcome == INBOX_BAD) {
        char reason[CONNECTION_REASON_BYTES];
        (void)snprintf(reason, sizeof reason, "announced a frame of %llu bytes, which is too long",
                       (unsigned long long)bytes);
        connection_fail(connection, reason, &connection->is_reading, true);
    } else {
        connection_read(connection);
    }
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
    (void)atomic_fetch_add_explicit(&connection->reads, 1, memory_order_relaxed);
    (void)atomic_fetch_add_explicit(&connection->transport->counters.bytes_received, count,
                                    memory_order_relaxed);
    inbox_arrived(&connection->inbox, count);
    connection_receive(connection);
}

/* -- Opening and housekeeping -- */

void connection_init(struct connection *connection, struct transport *transport, uint32_t index)
{
    ASSERT(index < transport->slots_max);

    connection->transport = transport;
    connection->index = index;
    (void)pthread_mutex_init(&connection->lock, NULL);
    stream_init(&connection->stream, transport->poller, connection_on_read, connection_on_write,
                connection);
}

void connection_deinit(struct connection *connection)
{
    ASSERT(connection->state == CONNECTION_FREE);

    stream_deinit(&connection->stream);
    outbox_deinit(&connection->outbox, connection->transport->io);
    (void)pthread_mutex_destroy(&connection->lock);
}

void connection_begin(struct connection *connection,
                      uint64_t id,
                      const struct connection_options *options)
{
    struct transport *transport = connection->transport;
    const struct transport_callbacks *callbacks = &transport->callbacks;
    ASSERT(connection->state == CONNECTION_FREE);
    ASSERT(!connection->is_reading && !connection->is_writing);

    connection->kind = options->kind;
    connection->node = options->node;
    connection->link = options->link;
    connection->is_known = options->kind != TRANSPORT_PEER_IN;
    connection->reason[0] = 0;
    connection->bytes_busy = 0;
    stream_address(&connection->stream, connection->address, sizeof connection->address);
    inbox_init(&connection->inbox, &transport->pool);
    connection->opened_ns = 0;

    connection_lock(connection);
    atomic_store(&connection->id, id);
    connection->is_reading = true; /* Prevents finalization during setup. */
    connection->state = CONNECTION_OPEN;
    connection_unlock(connection);

    if (options->greeting) {
        /* No other thread knows the ID yet, so this frame goes first. */
        enum pyr_err err =
            connection_send(connection, id, TRANSPORT_URGENT, options->greeting, false);
        if (err != PYR_OK) {
            connection_close(connection, id, "out of memory for the handshake", true);
        }
    }
    if (options->link) {
        atomic_store(&options->link->connection, id);
    }
    if (connection->is_known && callbacks->on_open) {
        struct transport_from from = connection_from(connection);
        callbacks->on_open(callbacks->ctx, &from);
    }
    connection_receive(connection);
}

void connection_check(struct connection *connection, uint64_t now_ns)
{
    struct transport *transport = connection->transport;
    uint64_t beat_ns = transport->limits.idle_ms * NS_PER_MS / TRANSPORT_BEATS;

    connection_lock(connection);
    uint64_t id = connection->id;
    if (connection->state == CONNECTION_FREE || connection->is_finishing) {
        connection_unlock(connection);
        return;
    }
    if (connection->is_starved) {
        connection->is_starved = false;
        connection_unlock(connection);
        connection_receive(connection);
        return;
    }
    const char *reason =
        connection->state != CONNECTION_CLOSED ? connection_judge(connection, now_ns) : NULL;
    if (reason) {
        connection_shut(connection, reason);
    } else if (connection->state == CONNECTION_CLOSED && !connection_is_over(connection)) {
        stream_cancel(&connection->stream);
    }
    bool is_over = connection_is_over(connection);
    connection->is_finishing = is_over;
    bool must_beat = connection->state == CONNECTION_OPEN && !connection->is_writing &&
                     now_ns - connection->written_ns >= beat_ns;
    connection_unlock(connection);

    if (is_over) {
        connection_finish(connection);
    } else if (must_beat) {
        /* If the connection is closed or its queue is full, no heartbeat is needed. */
        enum pyr_err err =
            connection_send(connection, id, TRANSPORT_URGENT, transport->beat, false);
        ASSERT(err == PYR_OK || err == PYR_ERR_CLOSED || err == PYR_ERR_BUSY);
    }
}
