/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/stream.h"

#include "base/assert.h"
#include "transport/tls_stream.h"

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
    enum pyr_err err = stream_socket.ops->open(stream);
    if (err != PYR_OK) {
        stream->stream_socket.ops = NULL;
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
        stream->stream_socket.ops->read(stream, spans, span_count);
    }
}

void stream_write(struct stream *stream, const struct bytes *spans, uint32_t span_count)
{
    ASSERT(span_count > 0);
    ASSERT(span_count <= STREAM_SPANS_MAX);

    if (stream->tls) {
        tls_stream_write(stream->tls, spans, span_count);
    } else {
        stream->stream_socket.ops->write(stream, spans, span_count);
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
                       : stream->stream_socket.ops->write_now(stream, spans, span_count, ret_count);
}

void stream_close(struct stream *stream)
{
    stream->stream_socket.ops->close(stream);
    if (stream->tls) {
        tls_stream_close(stream->tls);
    }
}

void stream_cancel(struct stream *stream)
{
    if (stream->stream_socket.ops->cancel) {
        stream->stream_socket.ops->cancel(stream);
    }
}

void stream_end(struct stream *stream)
{
    if (stream->tls) {
        tls_stream_end(stream->tls);
    }
    stream->stream_socket.ops->end(stream);
    stream->stream_socket.ops = NULL;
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
