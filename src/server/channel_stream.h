/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The byte stream of a client connection. Every read and write goes through the function pointers
 * in struct channel_stream_ops, of which there is one set for plaintext and one for TLS.
 *
 * Sockets are nonblocking and edge-triggered. The event loop sets `is_readable` and `is_writable`,
 * and only the stream clears them, because only the stream knows whether it has buffered bytes.
 */
#ifndef SERVER_CHANNEL_STREAM_H
#define SERVER_CHANNEL_STREAM_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/uio.h>

#include "security/tls_session.h"

struct channel_stream {
    const struct channel_stream_ops *ops;
    struct tls_session *tls; /* NULL without TLS. It outlives the socket. */
    int fd;
    bool is_handshaking; /* The connection has not yet seen its TLS handshake succeed. */
    bool is_readable;
    bool is_writable;
    bool is_listener;
    bool has_hung_up; /* The client has closed its end. Unread bytes may remain. */
};

/* `read` and `write` return 0 or an errno value, and store the number of bytes in *@ret_bytes,
 * which is 0 if the call would block. The end of the input is reported as ECONNRESET, and a
 * failure of TLS as TLS_FAILED. */
struct channel_stream_ops {
    int (*read)(struct channel_stream *stream, struct iovec *parts, int count, size_t *ret_bytes);
    int (*write)(struct channel_stream *stream, struct iovec *parts, int count, size_t *ret_bytes);
    /** Tell the client that nothing more will be written. */
    void (*end_output)(struct channel_stream *stream);
    void (*close)(struct channel_stream *stream);
};

/* A socket without a filter. */
extern const struct channel_stream_ops channel_stream_plain;

/* A socket with the session in `tls`. Nothing is written before the handshake is complete. */
extern const struct channel_stream_ops channel_stream_tls;

#endif /* SERVER_CHANNEL_STREAM_H */
