/* SPDX-License-Identifier: Apache-2.0 */
#include "transport/tls_stream.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "io/io.h"

enum { INPUT_BYTES = 64 << 10 };

struct tls_stream {
    struct stream *stream;
    struct io *io;
    /* The callbacks of the stream's owner. */
    stream_done *on_read;
    stream_done *on_write;
    void (*on_handshake_due)(void *ctx);
    void *ctx;

    pthread_mutex_t lock; /* Guards the fields below. */
    struct tls_session *session;
    bool is_closed;
    bool is_accepting;     /* This end accepted the connection, and its handshake has not ended. */
    bool is_write_waiting; /* A write waits for the handshake. */
    struct iovec read_parts[STREAM_SPANS_MAX];
    struct iovec write_parts[STREAM_SPANS_MAX];
    int read_count;
    int write_count;
    int input_error;
    struct bytes unread; /* The part of `input` that OpenSSL has not taken yet. */
    uint8_t *input;      /* INPUT_BYTES, which follow this struct. */
};

static int receive_ciphertext(void *ctx, struct bytes_mut space, size_t *ret_bytes)
{
    struct tls_stream *tls = ctx;
    size_t bytes = MIN(space.count, tls->unread.count);
    memcpy(space.data, tls->unread.data, bytes);
    tls->unread = bytes_after(tls->unread, bytes);
    *ret_bytes = bytes;
    return bytes > 0 || tls->input_error == 0 ? 0 : ECONNRESET;
}

static int send_ciphertext(void *ctx, struct bytes data, size_t *ret_bytes)
{
    const struct tls_stream *tls = ctx;
    return stream_raw_write_now(tls->stream, &data, 1, ret_bytes);
}

/* Start the backend's part of a write, or of a write that was waiting. Called under the lock. */
static void write_start(struct tls_stream *tls)
{
    struct bytes unsent = tls_unsent(tls->session);
    tls->is_write_waiting = !tls_is_established(tls->session) && !tls->is_closed;
    if (tls->is_write_waiting) {
        return;
    }
    if (unsent.count > 0 && !tls->is_closed) {
        stream_raw_write(tls->stream, &unsent, 1);
    } else {
        stream_raw_complete(tls->stream, WATCH_OUT);
    }
}

/* Start the backend's part of a read. Called under the lock. */
static void read_start(struct tls_stream *tls)
{
    if (tls_is_drained(tls->session)) {
        stream_raw_read(tls->stream, &(struct bytes_mut){tls->input, INPUT_BYTES}, 1);
    } else {
        stream_raw_complete(tls->stream, WATCH_IN);
    }
}

static void on_backend_read(void *ctx, int error, size_t count)
{
    struct tls_stream *tls = ctx;
    (void)pthread_mutex_lock(&tls->lock);
    if (error != 0) {
        tls->input_error = error;
    } else if (count > 0) {
        tls->unread = (struct bytes){tls->input, count};
    }
    if (tls->is_accepting && error == 0 && count > 0) {
        /* Once the flag is set, another thread may free the filter. */
        void (*on_handshake_due)(void *ctx) = tls->on_handshake_due;
        void *owner = tls->ctx;
        (void)pthread_mutex_unlock(&tls->lock);
        tls->stream->is_handshake_due = true;
        on_handshake_due(owner);
        return;
    }
    error = tls_read(tls->session, tls->read_parts, tls->read_count, &count);
    if (error != 0 && error != TLS_FAILED) {
        error = tls->input_error != 0 ? tls->input_error : STREAM_CLOSED;
    }
    if (tls->is_write_waiting) {
        write_start(tls);
    }
    if (error == 0 && count == 0) {
        read_start(tls);
    }
    (void)pthread_mutex_unlock(&tls->lock);
    if (error != 0 || count > 0) {
        tls->on_read(tls->ctx, error, count);
    }
}

void tls_stream_continue(struct stream *stream)
{
    size_t count = 0;
    if (!atomic_exchange(&stream->is_handshake_due, false)) {
        return;
    }
    struct tls_stream *tls = stream->tls; /* The pending read keeps it alive. */
    (void)pthread_mutex_lock(&tls->lock);
    int error = tls->is_closed ? STREAM_CLOSED
                               : tls_read(tls->session, &(struct iovec){nullptr, 0}, 1, &count);
    tls->is_accepting = error == 0 && !tls_is_established(tls->session);
    if (tls->is_accepting) {
        read_start(tls);
    } else {
        tls->unread.count = tls->is_closed ? 0 : tls->unread.count;
        stream_raw_complete(stream, WATCH_IN);
    }
    (void)pthread_mutex_unlock(&tls->lock);
}

static void on_backend_write(void *ctx, int error, size_t count)
{
    struct tls_stream *tls = ctx;
    (void)pthread_mutex_lock(&tls->lock);
    error = error == 0 && tls->is_closed ? STREAM_CLOSED : error;
    if (error == 0) {
        tls_mark_sent(tls->session, count);
        error = tls_write(tls->session, tls->write_parts, tls->write_count, &count);
    }
    if (error == 0 && count == 0) {
        write_start(tls);
    }
    (void)pthread_mutex_unlock(&tls->lock);
    if (error != 0 || count > 0) {
        tls->on_write(tls->ctx, error, count);
    }
}

bool tls_stream_open(struct stream *stream,
                     struct io *io,
                     struct tls_context *context,
                     struct tls_session_options options,
                     void (*on_handshake_due)(void *ctx))
{
    struct tls_stream *tls =
        io_alloc_raw(io, sizeof *tls + INPUT_BYTES, alignof(struct tls_stream));
    options.receive = receive_ciphertext;
    options.send = send_ciphertext;
    options.ctx = tls;
    struct tls_session *session = tls ? tls_open(context, &options) : nullptr;
    if (!session) {
        io_free(io, tls);
        return false;
    }
    *tls = (struct tls_stream){.stream = stream,
                               .io = io,
                               .on_read = stream->on_read,
                               .on_write = stream->on_write,
                               .on_handshake_due = on_handshake_due,
                               .ctx = stream->ctx,
                               .is_accepting = options.host.count == 0,
                               .lock = PTHREAD_MUTEX_INITIALIZER,
                               .session = session,
                               .unread = {(uint8_t *)(tls + 1), 0},
                               .input = (uint8_t *)(tls + 1)};
    stream->tls = tls;
    stream->on_read = on_backend_read;
    stream->on_write = on_backend_write;
    stream->ctx = tls;
    return true;
}

const struct tls_session *tls_stream_session(const struct stream *stream)
{
    return stream->tls ? stream->tls->session : nullptr;
}

void tls_stream_read(struct tls_stream *tls, const struct bytes_mut *spans, uint32_t span_count)
{
    (void)pthread_mutex_lock(&tls->lock);
    for (uint32_t i = 0; i < span_count; i++) {
        tls->read_parts[i] = (struct iovec){spans[i].data, spans[i].count};
    }
    tls->read_count = (int)span_count;
    read_start(tls);
    (void)pthread_mutex_unlock(&tls->lock);
}

static void set_write_parts(struct tls_stream *tls, const struct bytes *spans, uint32_t span_count)
{
    for (uint32_t i = 0; i < span_count; i++) {
        tls->write_parts[i] = (struct iovec){bytes_unconst(spans[i].data), spans[i].count};
    }
    tls->write_count = (int)span_count;
}

void tls_stream_write(struct tls_stream *tls, const struct bytes *spans, uint32_t span_count)
{
    (void)pthread_mutex_lock(&tls->lock);
    set_write_parts(tls, spans, span_count);
    write_start(tls);
    (void)pthread_mutex_unlock(&tls->lock);
}

int tls_stream_write_now(struct tls_stream *tls,
                         const struct bytes *spans,
                         uint32_t span_count,
                         size_t *ret_count)
{
    (void)pthread_mutex_lock(&tls->lock);
    set_write_parts(tls, spans, span_count);
    int error = tls_write(tls->session, tls->write_parts, tls->write_count, ret_count);
    (void)pthread_mutex_unlock(&tls->lock);
    return *ret_count > 0 ? 0 : error; /* The next write fails in the same way. */
}

void tls_stream_close(struct tls_stream *tls)
{
    (void)pthread_mutex_lock(&tls->lock);
    tls->is_closed = true;
    if (tls->is_write_waiting) {
        write_start(tls);
    }
    (void)pthread_mutex_unlock(&tls->lock);
}

void tls_stream_end(struct tls_stream *tls)
{
    struct stream *stream = tls->stream;
    stream->tls = nullptr;
    stream->on_read = tls->on_read;
    stream->on_write = tls->on_write;
    stream->ctx = tls->ctx;
    tls_close(tls->session);
    (void)pthread_mutex_destroy(&tls->lock);
    io_free(tls->io, tls);
}
