/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stream backend built on plain sockets. Only connection attempts use threads of their own
 * (socket_dial.h).
 */
#include <errno.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/assert.h"
#include "transport/socket_address.h"
#include "transport/socket_dial.h"

/* -- Streams. The sockets never block, so no call is interrupted by a signal. -- */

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
    ssize_t count = sendmsg(stream->stream_socket.fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    *ret_count = count > 0 ? (size_t)count : 0;
    return count >= 0 || errno == EAGAIN ? 0 : errno;
}

static int read_now(struct stream *stream,
                    const struct bytes_mut *spans,
                    uint32_t span_count,
                    size_t *ret_count)
{
    struct iovec parts[STREAM_SPANS_MAX];
    ASSERT(span_count <= STREAM_SPANS_MAX);

    for (uint32_t i = 0; i < span_count; i++) {
        parts[i] = (struct iovec){spans[i].data, spans[i].count};
    }
    ssize_t count = readv(stream->stream_socket.fd, parts, (int)span_count);
    *ret_count = count > 0 ? (size_t)count : 0;
    if (count == 0) {
        return ECONNRESET; /* End of file. */
    }
    return count > 0 || errno == EAGAIN ? 0 : errno;
}

static void address_text(const struct stream_socket *socket, char *text, size_t text_bytes)
{
    struct socket_address address = {.bytes = sizeof address.storage};
    int result = getpeername(socket->fd, (struct sockaddr *)&address.storage, &address.bytes);
    ASSERT(result == 0 || errno != EBADF);

    socket_address_text(&address, text, text_bytes);
}

static void free_socket(const struct stream_socket *socket)
{
    int result = close(socket->fd);
    ASSERT(result == 0 || errno != EBADF);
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
    int fd = accept4(watch->fd, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    int error = fd >= 0 ? 0 : errno;
    if (error != EAGAIN) {
        watch_tried(watch, WATCH_IN, previous_state, true);
    }
    if (error == EAGAIN || error == EINTR || error == ECONNABORTED) {
        watch_want(watch, WATCH_IN);
        return;
    }
    struct stream_socket socket = {.ops = error == 0 ? &socket_stream_ops : nullptr, .fd = fd};
    listener->on_accept(listener->ctx, error, socket);
}

static enum pyr_err listen_at(struct stream_listener *listener,
                              const char *url,
                              struct pyr_error *reterr)
{
    int fd = -1;
    int error = socket_listen_at(url, &fd);

    if (fd >= 0) {
        socket_memory_prepare_listener(listener->io, fd);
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
    .address = address_text,
    .read_now = read_now,
    .write_now = write_now,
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
