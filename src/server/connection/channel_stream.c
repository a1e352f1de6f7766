/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/channel_stream.h"

#include <errno.h>
#include <sys/socket.h>

static size_t total_bytes(const struct iovec *parts, int count)
{
    size_t bytes = 0;
    for (int index = 0; index < count; index++) {
        bytes += parts[index].iov_len;
    }
    return bytes;
}

int channel_stream_read(struct channel_stream *stream,
                        struct iovec *parts,
                        int count,
                        size_t *ret_bytes)
{
    if (stream->phase != STREAM_PLAIN) {
        int error = tls_read(stream->tls, parts, count, ret_bytes);
        stream->is_readable = !tls_is_drained(stream->tls);
        return error;
    }
    struct msghdr message = {.msg_iov = parts, .msg_iovlen = (size_t)count};
    ssize_t bytes = recvmsg(stream->fd, &message, MSG_DONTWAIT);
    if (bytes == 0 || (bytes < 0 && errno != EAGAIN)) {
        return bytes == 0 ? ECONNRESET : errno;
    }
    /* A short read means that the socket is empty. If the client has hung up, read once more to see
     * the end of the input. */
    stream->is_readable =
        bytes > 0 && (stream->has_hung_up || (size_t)bytes == total_bytes(parts, count));
    *ret_bytes = bytes > 0 ? (size_t)bytes : 0;
    return 0;
}

int channel_stream_write(struct channel_stream *stream,
                         struct iovec *parts,
                         int count,
                         size_t *ret_bytes)
{
    if (stream->phase != STREAM_PLAIN) {
        int error = tls_write(stream->tls, parts, count, ret_bytes);
        stream->is_writable = error != 0 || *ret_bytes > 0;
        return error;
    }
    struct msghdr message = {.msg_iov = parts, .msg_iovlen = (size_t)count};
    ssize_t bytes = sendmsg(stream->fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (bytes < 0 && errno != EAGAIN) {
        return errno;
    }
    stream->is_writable = bytes >= 0;
    *ret_bytes = bytes > 0 ? (size_t)bytes : 0;
    return 0;
}

void channel_stream_end_tls(struct channel_stream *stream)
{
    if (stream->phase != STREAM_PLAIN) {
        tls_end_output(stream->tls);
    }
}
