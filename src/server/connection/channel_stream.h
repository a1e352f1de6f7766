/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The byte stream of a client connection, with or without TLS.
 *
 * Sockets are nonblocking and edge-triggered. The event loop sets `is_readable` and `is_writable`,
 * and only the stream clears them, because only the stream knows whether it has buffered bytes.
 */
#pragma once

#include <stddef.h>
#include <sys/uio.h>

#include "security/tls_session.h"

/* A TLS stream passes through these phases in order, but repeats the handshake's first two. */
enum stream_phase : uint8_t {
    STREAM_PLAIN, /* There is no TLS, or it has failed and further input is discarded. */
    STREAM_HANDSHAKE_WAITING,
    STREAM_HANDSHAKE_RUNNING, /* A job on another thread is using the socket and `tls`. */
    STREAM_HANDSHAKE_ENDED,   /* The next read reports the result. */
    STREAM_ENCRYPTED,
    STREAM_TRUSTED, /* The connection no longer counts against its address; see pacer.h. */
};

struct channel_stream {
    struct tls_session *tls; /* NULL without TLS. It outlives the socket. */
    int fd;
    enum stream_phase phase;
    bool is_readable;
    bool is_writable;
    bool is_listener;
    bool has_hung_up; /* The client has closed its end. Unread bytes may remain. */
};

/** Return whether @stream has yet to report the result of its TLS handshake. */
static inline bool channel_stream_is_handshaking(const struct channel_stream *stream)
{
    return stream->phase >= STREAM_HANDSHAKE_WAITING && stream->phase <= STREAM_HANDSHAKE_ENDED;
}

/** Return 0 or an errno value, and store the number of bytes in *@ret_bytes, which is 0 if the call
 * would block. The end of the input is reported as ECONNRESET, and a TLS failure as TLS_FAILED. */
int channel_stream_read(struct channel_stream *stream,
                        struct iovec *parts,
                        int count,
                        size_t *ret_bytes);

/** Like channel_stream_read, but write. Nothing is written before a TLS handshake is complete. */
int channel_stream_write(struct channel_stream *stream,
                         struct iovec *parts,
                         int count,
                         size_t *ret_bytes);

/** Tell a TLS client that nothing more will be written. */
void channel_stream_end_tls(struct channel_stream *stream);
