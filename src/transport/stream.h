/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A byte stream over a socket of either backend. A poller (poller.h) watches the socket's
 * descriptor, and has the backend transfer bytes whenever that will not block.
 *
 *   nng_stream.c      the nng library connects, accepts, sends and receives
 *   socket_stream.c   plain system calls do
 *
 * Both produce the same bytes on the network, so the two ends may use different backends.
 *
 * The owner must allow only one read and one write at a time. Either may be partial.
 * stream_write_now writes on the calling thread without blocking; stream_write completes on the
 * poller's thread. Buffers passed to a read or write must stay untouched until its callback runs.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "transport/poller.h"
#include "transport/socket_memory.h"

#define STREAM_SPANS_MAX 8

/* The error of a stream that its TLS filter has found closed. */
#define STREAM_CLOSED (INT32_MIN + 1)

struct nng_aio;
struct nng_stream;
struct nng_stream_dialer;
struct nng_stream_listener;
struct socket_attempt;
struct stream_ops;
struct tls_stream;

/* A connected socket of either backend. */
struct stream_socket {
    const struct stream_ops *ops; /* The backend's functions; NULL if there is no socket. */
    struct nng_stream *nng;       /* For the nng backend. */
    int fd;                       /* With nng, this is -1 until a stream has the socket. */
};

/* Completion of a read or write. @error is 0 or a code for stream_error_text. */
typedef void stream_done(void *ctx, int error, size_t count);

/* The read and write state of one connection. It is reused for the next socket after a close. The
 * owner zeroes it, and sets on_read, on_write, ctx and watch.poller. */
struct stream {
    /* The current socket; its `ops` field is NULL while the stream is closed. */
    struct stream_socket stream_socket;
    struct socket_memory memory; /* The owner may open this, and stream_end closes it. */
    stream_done *on_read;
    stream_done *on_write;
    void *ctx;
    struct tls_stream *tls;        /* The TLS filter (tls_stream.h), or NULL. */
    _Atomic bool is_handshake_due; /* The filter waits for tls_stream_continue. */

    /* For the nng backend: its handles for operations, allocated on first use. */
    struct nng_aio *read;
    struct nng_aio *write;

    /* The pending read and write. */
    struct watch watch;
    struct bytes_mut read_spans[STREAM_SPANS_MAX];
    struct bytes write_spans[STREAM_SPANS_MAX];
    uint32_t read_span_count;
    uint32_t write_span_count;
};

struct stream_listener {
    void (*on_accept)(void *ctx, int error, struct stream_socket stream_socket);
    void *ctx;
    const struct io *io;

    struct nng_stream_listener *nng;
    struct nng_aio *accept;
    struct watch watch;
    const char *path; /* Socket file path; points into the URL. */
};

struct stream_dialer {
    void (*on_dialed)(void *ctx, int error, struct stream_socket stream_socket);
    /* Called before that, once the name is resolved. Only the socket backend calls it. */
    void (*on_resolved)(void *ctx);
    void *ctx;

    struct nng_stream_dialer *nng; /* NULL between attempts. */
    struct nng_aio *dial;
    struct nng_stream *connecting;  /* The result of the dial, until it is known to be connected. */
    bool has_hung_up;               /* That connection has failed. */
    struct socket_attempt *attempt; /* NULL between attempts. */
};

/* A backend's operations. */
struct stream_ops {
    /* Prepare @stream for its new socket, and set the socket's `fd`. Optional, as is `deinit`. */
    enum pyr_err (*open)(struct stream *stream);
    void (*deinit)(struct stream *stream);
    /* Format the remote address into @text. */
    void (*address)(const struct stream_socket *stream_socket, char *text, size_t text_bytes);
    /* Read or write without blocking, and return 0 or an error. *@ret_count is 0 if the socket is
     * not ready. The end of the input is an error. */
    int (*read_now)(struct stream *stream,
                    const struct bytes_mut *spans,
                    uint32_t span_count,
                    size_t *ret_count);
    int (*write_now)(struct stream *stream,
                     const struct bytes *spans,
                     uint32_t span_count,
                     size_t *ret_count);
    void (*free)(const struct stream_socket *stream_socket);
    const char *(*error_text)(int error);
    bool (*error_is_refusal)(int error);

    /* Listen on @url, which must outlive @listener, without accepting yet. Set on_accept, ctx, io
     * and watch.poller first. PYR_ERR_EXISTS: the address is in use. */
    enum pyr_err (*listen)(struct stream_listener *listener,
                           const char *url,
                           struct pyr_error *reterr);
    uint16_t (*listener_port)(const struct stream_listener *listener); /* 0 if it has none. */
    /* Start accepting one connection; on_accept reports the result. */
    void (*accept)(struct stream_listener *listener);
    /* Stop listening and wait for callbacks to finish. Must not be called on a backend thread. */
    void (*listener_close)(struct stream_listener *listener);

    /* Start connecting to @url. Set on_dialed and ctx first. After PYR_OK, on_dialed reports the
     * result, even if the attempt is aborted. Call dialer_close afterward. */
    enum pyr_err (*dial)(struct stream_dialer *dialer, const char *url);
    void (*dialer_abort)(struct stream_dialer *dialer);
    /* Wait for on_dialed and free the attempt. Must not be called on a backend thread. */
    void (*dialer_close)(struct stream_dialer *dialer);
};

extern const struct stream_ops nng_stream_ops;
extern const struct stream_ops socket_stream_ops;

/** Free the resources of @stream, which may be zeroed. Must not be called on an nng thread. */
void stream_deinit(struct stream *stream);

/** Attach @stream_socket to the closed @stream. On error the caller still owns @stream_socket. */
enum pyr_err stream_open(struct stream *stream, struct stream_socket stream_socket);

/** Start a read into @spans. on_read is always called. */
void stream_read(struct stream *stream, const struct bytes_mut *spans, uint32_t span_count);

/** Start a write of @spans, which may be partial. on_write is always called. */
void stream_write(struct stream *stream, const struct bytes *spans, uint32_t span_count);

/** Write without blocking and without a callback. *@ret_count is 0 if the socket is full. Return 0
 * or an error. The next write must start with the bytes that were not counted. */
int stream_write_now(struct stream *stream,
                     const struct bytes *spans,
                     uint32_t span_count,
                     size_t *ret_count);

/** Shut down the socket, so that pending operations fail. */
void stream_close(struct stream *stream);

/** Free the closed socket of @stream. No operation may be pending. Callable from any thread. */
void stream_end(struct stream *stream);

/** Return the message for @error, without a final period. */
const char *stream_error_text(const struct stream *stream, int error);

/** Close and free @stream_socket, which is not attached to a stream. Callable from any thread. */
void stream_socket_free(struct stream_socket stream_socket);

/* -- Below the TLS filter -- */

/** Like stream_read, but for the bytes on the network. */
void stream_raw_read(struct stream *stream, const struct bytes_mut *spans, uint32_t span_count);

/** Like stream_write, but for the bytes on the network. */
void stream_raw_write(struct stream *stream, const struct bytes *spans, uint32_t span_count);

/** Like stream_write_now, but for the bytes on the network. */
int stream_raw_write_now(struct stream *stream,
                         const struct bytes *spans,
                         uint32_t span_count,
                         size_t *ret_count);

/** Like stream_raw_read or stream_raw_write, but only run the callback, with a count of 0. */
void stream_raw_complete(struct stream *stream, enum watch_direction direction);
