/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/stream.h"

#include <errno.h>
#include <sys/socket.h>

#include "base/assert.h"
#include "transport/tls_stream.h"

/* -- The bytes on the network -- */

void stream_raw_read(struct stream *stream, const struct bytes_mut *spans, uint32_t span_count)
{
    memcpy(stream->read_spans, spans, span_count * sizeof *spans);
    stream->read_span_count = span_count;
    watch_want(&stream->watch, WATCH_IN);
}

void stream_raw_write(struct stream *stream, const struct bytes *spans, uint32_t span_count)
{
    memcpy(stream->write_spans, spans, span_count * sizeof *spans);
    stream->write_span_count = span_count;
    watch_want(&stream->watch, WATCH_OUT);
}

int stream_raw_write_now(struct stream *stream,
                         const struct bytes *spans,
                         uint32_t span_count,
                         size_t *ret_count)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < span_count; i++) {
        bytes += spans[i].count;
    }
    socket_memory_before_write(&stream->memory, bytes);
    uint32_t previous_state = watch_try(&stream->watch, WATCH_OUT);
    int error = stream->stream_socket.ops->write_now(stream, spans, span_count, ret_count);

    watch_tried(&stream->watch, WATCH_OUT, previous_state, *ret_count > 0);
    socket_memory_after_write(&stream->memory);
    return error;
}

void stream_raw_complete(struct stream *stream, enum watch_direction direction)
{
    *(direction == WATCH_IN ? &stream->read_span_count : &stream->write_span_count) = 0;
    watch_tried(&stream->watch, direction, 0, true); /* Do not wait for the socket. */
    watch_want(&stream->watch, direction);
}

/* Perform the pending read. */
static void stream_ready_in(struct stream *stream)
{
    size_t capacity = 0;
    size_t count = 0;

    for (uint32_t i = 0; i < stream->read_span_count; i++) {
        capacity += stream->read_spans[i].count;
    }
    uint32_t previous_state = watch_try(&stream->watch, WATCH_IN);
    int error = stream->stream_socket.ops->read_now(stream, stream->read_spans,
                                                    stream->read_span_count, &count);
    if (error == 0) {
        watch_tried(&stream->watch, WATCH_IN, previous_state, count == capacity);
        socket_memory_after_read(&stream->memory, count);
    }
    if (error == 0 && count == 0) {
        watch_want(&stream->watch, WATCH_IN);
        return;
    }
    stream->on_read(stream->ctx, error, count);
}

/* Continue the pending write. */
static void stream_ready_out(struct stream *stream)
{
    size_t count = 0;
    int error = stream_raw_write_now(stream, stream->write_spans, stream->write_span_count, &count);

    if (error == 0 && count == 0) {
        watch_want(&stream->watch, WATCH_OUT);
        return;
    }
    stream->on_write(stream->ctx, error, count);
}

static void stream_ready(struct watch *watch, enum watch_direction direction)
{
    struct stream *stream = container_of(watch, struct stream, watch);
    if ((direction == WATCH_IN ? stream->read_span_count : stream->write_span_count) == 0) {
        (direction == WATCH_IN ? stream->on_read : stream->on_write)(stream->ctx, 0, 0);
    } else if (direction == WATCH_IN) {
        stream_ready_in(stream);
    } else {
        stream_ready_out(stream);
    }
}

/* -- The stream, with or without TLS -- */

void stream_deinit(struct stream *stream)
{
    ASSERT(!stream->stream_socket.ops);

    if (stream->read) {
        nng_stream_ops.deinit(stream);
    }
}

enum pyr_err stream_open(struct stream *stream, struct stream_socket stream_socket)
{
    ASSERT(!stream->stream_socket.ops);

    stream->stream_socket = stream_socket;
    stream->watch.ready = stream_ready;
    enum pyr_err err = stream_socket.ops->open ? stream_socket.ops->open(stream) : PYR_OK;
    if (err == PYR_OK && watch_open(&stream->watch, stream->stream_socket.fd) != 0) {
        err = PYR_ERR_NO_MEMORY;
    }
    if (err != PYR_OK) {
        stream->stream_socket.ops = nullptr;
    }
    return err;
}

void stream_read(struct stream *stream, const struct bytes_mut *spans, uint32_t span_count)
{
    ASSERT(span_count > 0);
    ASSERT(span_count <= STREAM_SPANS_MAX);

    if (stream->tls) {
        tls_stream_read(stream->tls, spans, span_count);
    } else {
        stream_raw_read(stream, spans, span_count);
    }
}

void stream_write(struct stream *stream, const struct bytes *spans, uint32_t span_count)
{
    ASSERT(span_count > 0);
    ASSERT(span_count <= STREAM_SPANS_MAX);

    if (stream->tls) {
        tls_stream_write(stream->tls, spans, span_count);
    } else {
        stream_raw_write(stream, spans, span_count);
    }
}

int stream_write_now(struct stream *stream,
                     const struct bytes *spans,
                     uint32_t span_count,
                     size_t *ret_count)
{
    ASSERT(span_count > 0);
    ASSERT(span_count <= STREAM_SPANS_MAX);

    return stream->tls ? tls_stream_write_now(stream->tls, spans, span_count, ret_count)
                       : stream_raw_write_now(stream, spans, span_count, ret_count);
}

void stream_close(struct stream *stream)
{
    /* This triggers epoll events, which complete any pending read or write. */
    int result = shutdown(stream->stream_socket.fd, SHUT_RDWR);
    ASSERT(result == 0 || errno == ENOTCONN);

    if (stream->tls) {
        tls_stream_close(stream->tls);
    }
}

void stream_end(struct stream *stream)
{
    if (stream->tls) {
        tls_stream_end(stream->tls);
    }
    watch_close(&stream->watch);
    socket_memory_close(&stream->memory);
    stream_socket_free(stream->stream_socket);
    stream->stream_socket.ops = nullptr;
}

const char *stream_error_text(const struct stream *stream, int error)
{
    return error == TLS_FAILED      ? tls_error(tls_stream_session(stream))
           : error == STREAM_CLOSED ? "closed by the other end"
                                    : stream->stream_socket.ops->error_text(error);
}

void stream_socket_free(struct stream_socket stream_socket)
{
    stream_socket.ops->free(&stream_socket);
}
