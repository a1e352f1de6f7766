/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The byte stream interface, implemented by two backends.
 *
 *   nng_stream.c      nng's threads do the I/O and run the callbacks
 *   socket_stream.c   plain sockets; an epoll thread does the I/O and runs the callbacks
 *
 * Both produce the same bytes on the network, so the two ends may use different backends.
 *
 * The owner must allow only one read and one write at a time. Either may be partial.
 * stream_write_now writes on the calling thread without blocking; stream_write completes on a
 * backend thread. Buffers passed to a read or write must stay untouched until its callback runs.
 */
#ifndef TRANSPORT_STREAM_H
#define TRANSPORT_STREAM_H

#include "base/bytes.h"
#include "base/err.h"
#include "transport/poller.h"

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
    int fd;                       /* For the socket backend. */
};

/* -- Streams -- */

/* Completion of a read or write. @error is 0 or a code for stream_error_text. */
typedef void stream_done(void *ctx, int error, size_t count);

/* The read and write state of one connection. It is reused for the next socket after a close. */
struct stream {
    /* The current socket; its `ops` field is NULL while the stream is closed. */
    struct stream_socket stream_socket;
    stream_done *on_read;
    stream_done *on_write;
    void *ctx;
    struct tls_stream *tls;        /* The TLS filter (tls_stream.h), or NULL. */
    _Atomic bool is_handshake_due; /* The filter waits for tls_stream_continue. */

    /* For the nng backend: asynchronous I/O handles, allocated on first use. */
    struct nng_aio *read;
    struct nng_aio *write;
    struct nng_aio *write_now;

    /* For sockets: the pending read and write. */
    struct watch watch;
    struct bytes_mut read_spans[STREAM_SPANS_MAX];
    struct bytes write_spans[STREAM_SPANS_MAX];
    uint32_t read_span_count;
    uint32_t write_span_count;
};

struct stream_listener {
    const struct stream_ops *ops;
    struct poller *poller; /* For sockets. */
    void (*on_accept)(void *ctx, int error, struct stream_socket stream_socket);
    void *ctx;

    struct nng_stream_listener *nng;
    struct nng_aio *accept;
    struct watch watch;
    const char *path; /* Socket file path; points into the URL. */
};

struct stream_dialer {
    const struct stream_ops *ops;
    void (*on_dialed)(void *ctx, int error, struct stream_socket stream_socket);
    void *ctx;

    struct nng_stream_dialer *nng; /* NULL between attempts. */
    struct nng_aio *dial;
    struct socket_attempt *attempt; /* NULL between attempts. */
};

/* A backend's operations. The wrapper functions below document each one. */
struct stream_ops {
    enum pyr_err (*open)(struct stream *stream);
    void (*deinit)(struct stream *stream);
    void (*address)(const struct stream_socket *stream_socket, char *text, size_t text_bytes);
    void (*read)(struct stream *stream, const struct bytes_mut *spans, uint32_t span_count);
    void (*write)(struct stream *stream, const struct bytes *spans, uint32_t span_count);
    int (*write_now)(struct stream *stream,
                     const struct bytes *spans,
                     uint32_t span_count,
                     size_t *ret_count);
    /* Like `read` or `write`, but only run the callback, with a count of 0. */
    void (*complete)(struct stream *stream, enum watch_direction direction);
    void (*close)(struct stream *stream);
    void (*cancel)(struct stream *stream);
    void (*end)(struct stream *stream);
    void (*free)(const struct stream_socket *stream_socket);
    const char *(*error_text)(int error);
    bool (*error_is_refusal)(int error);

    enum pyr_err (*listen)(struct stream_listener *listener,
                           const char *url,
                           struct pyr_error *reterr);
    uint16_t (*listener_port)(const struct stream_listener *listener);
    void (*accept)(struct stream_listener *listener);
    void (*listener_close)(struct stream_listener *listener);

    enum pyr_err (*dial)(struct stream_dialer *dialer, const char *url);
    void (*dialer_abort)(struct stream_dialer *dialer);
    void (*dialer_close)(struct stream_dialer *dialer);
};

extern const struct stream_ops nng_stream_ops;
extern const struct stream_ops socket_stream_ops;

/** Initialize @stream, which calls @on_read and @on_write with @ctx. @poller is used only if the
 * stream runs on a plain socket rather than on the nng library. */
void stream_init(struct stream *stream,
                 struct poller *poller,
                 stream_done *on_read,
                 stream_done *on_write,
                 void *ctx);

/** Free the resources of @stream, which may be zeroed. Waits for callbacks; must not be called on
 * an nng thread. */
void stream_deinit(struct stream *stream);

/** Attach @stream_socket to the closed @stream. On error the caller still owns @stream_socket. */
MUST_CHECK enum pyr_err stream_open(struct stream *stream, struct stream_socket stream_socket);

/** Format the remote address of @stream into @text. */
void stream_address(const struct stream *stream, char *text, size_t text_bytes);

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

/** Cancel operations that raced with stream_close and would hang. Repeat until their callbacks have
 * run. */
void stream_cancel(struct stream *stream);

/** Free the closed socket of @stream. No operation may be pending. Callable from any thread. */
void stream_end(struct stream *stream);

/** Return the message for @error, without a final period. */
const char *stream_error_text(const struct stream *stream, int error);

/** Close and free @stream_socket, which is not attached to a stream. Callable from any thread. */
void stream_socket_free(struct stream_socket stream_socket);

/* -- Listening -- */

/** Listen on @url, which must outlive @listener, without accepting yet. Set ops, poller, on_accept
 * and ctx first. PYR_ERR_EXISTS: the address is in use. */
MUST_CHECK enum pyr_err stream_listen(struct stream_listener *listener,
                                      const char *url,
                                      struct pyr_error *reterr);

/** Return the bound port of @listener, or 0 if it has none. */
uint16_t stream_listener_port(const struct stream_listener *listener);

/** Start accepting one connection; on_accept reports the result. */
void stream_accept(struct stream_listener *listener);

/** Stop listening and wait for callbacks to finish. Must not be called on a backend thread. */
void stream_listener_close(struct stream_listener *listener);

/* -- Connecting -- */

/** Start connecting to @url. Set ops, on_dialed and ctx first. After PYR_OK, on_dialed reports the
 * result. Call stream_dialer_close afterward, outside the callback. */
MUST_CHECK enum pyr_err stream_dial(struct stream_dialer *dialer, const char *url);

/** Abort the connection attempt, if any; the on_dialed callback reports the result. */
void stream_dialer_abort(struct stream_dialer *dialer);

/** Wait for the on_dialed callback of @dialer and free the resources of its connection attempt.
 * Must not be called on an I/O thread that runs stream callbacks. */
void stream_dialer_close(struct stream_dialer *dialer);

#endif /* TRANSPORT_STREAM_H */
