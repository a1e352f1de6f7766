/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stream backend built on plain sockets and epoll.
 *
 * The epoll thread reads frames and delivers them directly to their shards. That takes one thread
 * switch, whereas the other backend, built on the nng messaging library, takes two. Senders write
 * from their own thread, and the epoll thread finishes writes that would block. Only connection
 * attempts use other threads (socket_dial.h).
 */
#include <errno.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/assert.h"
#include "transport/socket_address.h"
#include "transport/socket_dial.h"

/* -- Streams -- */

static int write_now(struct stream *stream,
                     const struct bytes *spans,
                     uint32_t span_count,
                     size_t *ret_count)
{
    struct iovec parts[STREAM_SPANS_MAX];
    struct msghdr message = {.msg_iov = parts, .msg_iovlen = span_count};
    ASSERT(span_count <= STREAM_SPANS_MAX);

    for (uint32_t i = 0; i < span_count; i++) {
        parts[i] = (struct iovec){bytes_unconst(spans[i].data), spans[i].count};
    }
    uint32_t previous_state = watch_try(&stream->watch, WATCH_OUT);
    ssize_t count = sendmsg(stream->stream_socket.fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (count < 0 && errno != EINTR) {
        *ret_count = 0;
        return errno == EAGAIN ? 0 : errno;
    }
    watch_tried(&stream->watch, WATCH_OUT, previous_state, true);
    *ret_count = count > 0 ? (size_t)count : 0;
    return 0;
}

/* Perform the pending read. */
static void stream_ready_in(struct stream *stream)
{
    struct iovec parts[STREAM_SPANS_MAX];
    size_t capacity = 0;

    for (uint32_t i = 0; i < stream->read_span_count; i++) {
        struct bytes_mut span = stream->read_spans[i];
        parts[i] = (struct iovec){span.data, span.count};
        capacity += span.count;
    }
    uint32_t previous_state = watch_try(&stream->watch, WATCH_IN);
    ssize_t count = readv(stream->stream_socket.fd, parts, (int)stream->read_span_count);
    if (count < 0 && (errno == EAGAIN || errno == EINTR)) {
        watch_tried(&stream->watch, WATCH_IN, previous_state, errno == EINTR);
        watch_want(&stream->watch, WATCH_IN);
        return;
    }
    int error = count < 0 ? errno : ECONNRESET; /* A count of 0 is end of file. */
    if (count > 0) {
        watch_tried(&stream->watch, WATCH_IN, previous_state, (size_t)count == capacity);
        error = 0;
    }
    stream->on_read(stream->ctx, error, count > 0 ? (size_t)count : 0);
}

/* Continue the pending write. */
static void stream_ready_out(struct stream *stream)
{
    size_t count = 0;
    int error = write_now(stream, stream->write_spans, stream->write_span_count, &count);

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

static enum pyr_err open_socket(struct stream *stream)
{
    stream->watch.ready = stream_ready;
    int error = watch_open(&stream->watch, stream->stream_socket.fd);
    return error == 0 ? PYR_OK : PYR_ERR_NO_MEMORY;
}

static void address_text(const struct stream_socket *socket, char *text, size_t text_bytes)
{
    struct socket_address address = {.bytes = sizeof address.storage};
    int result = getpeername(socket->fd, (struct sockaddr *)&address.storage, &address.bytes);
    ASSERT(result == 0 || errno != EBADF);

    socket_address_text(&address, text, text_bytes);
}

static void read_some(struct stream *stream, const struct bytes_mut *spans, uint32_t span_count)
{
    memcpy(stream->read_spans, spans, span_count * sizeof *spans);
    stream->read_span_count = span_count;
    watch_want(&stream->watch, WATCH_IN);
}

static void write_some(struct stream *stream, const struct bytes *spans, uint32_t span_count)
{
    memcpy(stream->write_spans, spans, span_count * sizeof *spans);
    stream->write_span_count = span_count;
    watch_want(&stream->watch, WATCH_OUT);
}

static void complete(struct stream *stream, enum watch_direction direction)
{
    *(direction == WATCH_IN ? &stream->read_span_count : &stream->write_span_count) = 0;
    watch_tried(&stream->watch, direction, 0, true); /* Do not wait for the socket. */
    watch_want(&stream->watch, direction);
}

/* Shut down the socket. This triggers epoll events that complete any pending read or write. */
static void close_socket(struct stream *stream)
{
    int result = shutdown(stream->stream_socket.fd, SHUT_RDWR);
    ASSERT(result == 0 || errno == ENOTCONN);
}

static void free_socket(const struct stream_socket *socket)
{
    int result = close(socket->fd);
    ASSERT(result == 0 || errno != EBADF);
}

static void end(struct stream *stream)
{
    watch_close(&stream->watch);
    free_socket(&stream->stream_socket);
}

static bool error_is_refusal(int error)
{
    return error == ECONNREFUSED || error == ENOENT; /* ENOENT: the socket file is missing. */
}

/* -- Listening -- */

static void listener_ready(struct watch *watch, enum watch_direction direction)
{
    struct stream_listener *listener = container_of(watch, struct stream_listener, watch);
    ASSERT(direction == WATCH_IN);

    uint32_t previous_state = watch_try(watch, WATCH_IN);
    int fd = accept4(watch->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    int error = fd >= 0 ? 0 : errno;
    if (error != EAGAIN) {
        watch_tried(watch, WATCH_IN, previous_state, true);
    }
    if (error == EAGAIN || error == EINTR || error == ECONNABORTED) {
        watch_want(watch, WATCH_IN);
        return;
    }
    struct stream_socket socket = {.ops = error == 0 ? &socket_stream_ops : NULL, .fd = fd};
    listener->on_accept(listener->ctx, error, socket);
}

static enum pyr_err listen_at(struct stream_listener *listener,
                              const char *url,
                              struct pyr_error *reterr)
{
    int fd = -1;
    int error = socket_listen_at(url, &fd);

    if (fd >= 0) {
        listener->watch.ready = listener_ready;
        listener->path = socket_path(url);
        error = watch_open(&listener->watch, fd);
    }
    if (error == 0) {
        return PYR_OK;
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    enum pyr_err err = error == EADDRINUSE ? PYR_ERR_EXISTS : PYR_ERR_IO;
    return err_set(reterr, err, "%s", socket_error_text(error));
}

static uint16_t listener_port(const struct stream_listener *listener)
{
    const struct socket_address address = socket_local_address(listener->watch.fd);
    return socket_port(&address);
}

static void accept_one(struct stream_listener *listener)
{
    watch_want(&listener->watch, WATCH_IN);
}

static void listener_close(struct stream_listener *listener)
{
    int fd = listener->watch.fd;

    watch_stop(&listener->watch);
    if (listener->path) {
        (void)unlink(listener->path); /* Ignore errors: the socket file may already be gone. */
    }
    (void)close(fd);
}

const struct stream_ops socket_stream_ops = {
    .open = open_socket,
    .address = address_text,
    .read = read_some,
    .write = write_some,
    .write_now = write_now,
    .complete = complete,
    .close = close_socket,
    .end = end,
    .free = free_socket,
    .error_text = socket_error_text,
    .error_is_refusal = error_is_refusal,
    .listen = listen_at,
    .listener_port = listener_port,
    .accept = accept_one,
    .listener_close = listener_close,
    .dial = socket_dial,
    .dialer_abort = socket_dial_abort,
    .dialer_close = socket_dial_close,
};
