/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stream backend built on nng's byte streams, for TCP.
 *
 * An nng operation with a callback passes through two of nng's threads. One without a callback
 * completes on the calling thread if the socket is ready. So this backend finds the descriptor that
 * nng hides, for the poller to watch, and starts an operation only when it can succeed. One that
 * would wait after all is canceled. nng still makes every system call that moves bytes, and owns
 * the descriptor, which it keeps open until the stream is freed.
 *
 * Pitfalls of the nng library, 1.5.2 (Debian 12) to 1.12, on the left; workarounds on the right:
 *
 *   concurrent writes interleave              one write and one read at a time
 *   reads and writes may be partial           the caller continues from there
 *   at most eight I/O vectors                 a write has at most STREAM_SPANS_MAX buffers
 *   Nagle's algorithm is on                   disabled on each listener and dialer
 *   a timeout can hit the next operation      no timeouts; close the stream instead
 *   operations on a closed stream hang        stream_close shuts down the descriptor instead
 *   descriptors are closed late               free_socket discards their input
 *   a dial can end before it has connected    dialer_dialed waits for the connection
 *   loopback addresses may not resolve        url_for_nng rewrites the URL
 *   freeing objects can block on nng threads  nng callbacks free only streams, which is safe
 *   initialization on first use is racy       call ensure_nng_initialized first
 *
 * See src/platform/posix/posix_tcpconn.c and src/core/aio.c in nng 1.5.2, 1.10 and 1.12.
 */
#include <arpa/inet.h>
#include <limits.h>
#include <netdb.h>
#include <nng/nng.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/assert.h"
#include "transport/stream.h"
#include "transport/transport.h"

/* -- Initialization -- */

/* nng 1.x has no public function that initializes it; its first allocation does. If that fails,
 * the next call into nng tries again and reports the error. */
static void initialize_nng(void)
{
    nng_aio *aio = nullptr;
    if (nng_aio_alloc(&aio, nullptr, nullptr) == 0) {
        nng_aio_free(aio);
    }
}

static void ensure_nng_initialized(void)
{
    static pthread_once_t nng_once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&nng_once, initialize_nng);
}

/* -- Finding a stream's descriptor -- */

/* While it searches, find_descriptor checks this often that the connection still exists. */
enum { RECHECK_DESCRIPTORS = 256 };

/* The kernel's default for fs.nr_open. Some container runtimes allow a thousand times as many. */
enum { DESCRIPTORS_MAX = 1 << 20 };

/* The two ends of a TCP connection, which no other open socket shares. */
struct connection_ends {
    nng_sockaddr local;
    nng_sockaddr remote;
};

static bool read_ends(nng_stream *nng, struct connection_ends *ret_ends)
{
    return nng_stream_get_addr(nng, NNG_OPT_LOCADDR, &ret_ends->local) == 0 &&
           nng_stream_get_addr(nng, NNG_OPT_REMADDR, &ret_ends->remote) == 0;
}

static bool is_same_address(const struct sockaddr_storage *found, const nng_sockaddr *wanted)
{
    const struct sockaddr_in *four = (const struct sockaddr_in *)found;
    const struct sockaddr_in6 *six = (const struct sockaddr_in6 *)found;

    if (wanted->s_family == NNG_AF_INET) {
        return found->ss_family == AF_INET && four->sin_port == wanted->s_in.sa_port &&
               four->sin_addr.s_addr == wanted->s_in.sa_addr;
    }
    return found->ss_family == AF_INET6 && six->sin6_port == wanted->s_in6.sa_port &&
           six->sin6_scope_id == wanted->s_in6.sa_scope &&
           memcmp(&six->sin6_addr, wanted->s_in6.sa_addr, sizeof six->sin6_addr) == 0;
}

static bool has_ends(int fd, const struct connection_ends *ends)
{
    struct sockaddr_storage found = {.ss_family = AF_UNSPEC};
    socklen_t bytes = sizeof found;

    if (getpeername(fd, (struct sockaddr *)&found, &bytes) != 0 ||
        !is_same_address(&found, &ends->remote)) {
        return false;
    }
    bytes = sizeof found;
    return getsockname(fd, (struct sockaddr *)&found, &bytes) == 0 &&
           is_same_address(&found, &ends->local);
}

/* Return the descriptor of @nng, or -1 if its connection has been reset. The kernel assigns the
 * lowest free number, so a new socket is usually just below the number that is free now. The search
 * goes down from there to 0, and then upward to the limit on open files. */
static int find_descriptor(nng_stream *nng)
{
    struct connection_ends ends;
    int free_fd = eventfd(0, EFD_CLOEXEC);
    if (free_fd >= 0) {
        (void)close(free_fd);
    }

    long limit = sysconf(_SC_OPEN_MAX);
    for (int step = 0; step < MIN(limit, DESCRIPTORS_MAX); step++) {
        if (step % RECHECK_DESCRIPTORS == 0 && !read_ends(nng, &ends)) {
            break;
        }
        int fd = step < free_fd ? free_fd - 1 - step : step;
        if (has_ends(fd, &ends)) {
            /* After a reset, a newer connection could have the same ends. */
            return read_ends(nng, &ends) ? fd : -1;
        }
    }
    return -1;
}

/* -- Streams -- */

static void deinit(struct stream *stream)
{
    nng_aio_free(stream->read);
    nng_aio_free(stream->write);
    stream->read = nullptr;
    stream->write = nullptr;
}

static enum pyr_err open_socket(struct stream *stream)
{
    /* The operations of an earlier connection are used again. */
    if (!stream->read && (nng_aio_alloc(&stream->read, nullptr, nullptr) != 0 ||
                          nng_aio_alloc(&stream->write, nullptr, nullptr) != 0)) {
        deinit(stream);
        return PYR_ERR_NO_MEMORY;
    }
    stream->stream_socket.fd = find_descriptor(stream->stream_socket.nng);
    return stream->stream_socket.fd >= 0 ? PYR_OK : PYR_ERR_CLOSED;
}

static void address_text(const struct stream_socket *socket, char *text, size_t text_bytes)
{
    char host[INET6_ADDRSTRLEN] = "";
    nng_sockaddr address = {.s_family = NNG_AF_UNSPEC};

    (void)snprintf(text, text_bytes, "local");
    if (nng_stream_get_addr(socket->nng, NNG_OPT_REMADDR, &address) != 0) {
        return;
    }
    if (address.s_family == NNG_AF_INET) {
        (void)inet_ntop(AF_INET, &address.s_in.sa_addr, host, sizeof host);
        (void)snprintf(text, text_bytes, "%s:%u", host, ntohs(address.s_in.sa_port));
    } else if (address.s_family == NNG_AF_INET6) {
        (void)inet_ntop(AF_INET6, address.s_in6.sa_addr, host, sizeof host);
        (void)snprintf(text, text_bytes, "[%s]:%u", host, ntohs(address.s_in6.sa_port));
    }
}

static void spans_set(nng_aio *aio, const struct bytes *spans, uint32_t span_count)
{
    nng_iov parts[STREAM_SPANS_MAX];

    ASSERT(span_count <= STREAM_SPANS_MAX);
    for (uint32_t i = 0; i < span_count; i++) {
        parts[i] = (nng_iov){.iov_buf = bytes_unconst(spans[i].data), .iov_len = spans[i].count};
    }
    int error = nng_aio_set_iov(aio, span_count, parts);
    ASSERT(error == 0);
}

/* Return the result of the read or write @aio that has just been started. */
static int finish_now(nng_aio *aio, size_t *ret_count)
{
    if (nng_aio_count(aio) == 0 && nng_aio_result(aio) == 0) {
        /* The socket was not ready, so cancel the operation instead of waiting. It may still
         * succeed just before it is canceled, so trust the byte count over the result code. */
        nng_aio_cancel(aio);
    }
    nng_aio_wait(aio);
    *ret_count = nng_aio_count(aio);
    int error = nng_aio_result(aio);
    return *ret_count > 0 || error == NNG_ECANCELED ? 0 : error;
}

static int read_now(struct stream *stream,
                    const struct bytes_mut *spans,
                    uint32_t span_count,
                    size_t *ret_count)
{
    struct bytes views[STREAM_SPANS_MAX];

    ASSERT(span_count <= STREAM_SPANS_MAX);
    for (uint32_t i = 0; i < span_count; i++) {
        views[i] = (struct bytes){spans[i].data, spans[i].count};
    }
    spans_set(stream->read, views, span_count);
    nng_stream_recv(stream->stream_socket.nng, stream->read);
    return finish_now(stream->read, ret_count);
}

static int write_now(struct stream *stream,
                     const struct bytes *spans,
                     uint32_t span_count,
                     size_t *ret_count)
{
    spans_set(stream->write, spans, span_count);
    nng_stream_send(stream->stream_socket.nng, stream->write);
    return finish_now(stream->write, ret_count);
}

static void free_socket(const struct stream_socket *socket)
{
    int fd = socket->fd >= 0 ? socket->fd : find_descriptor(socket->nng);

    /* A flood of connections can outrun the thread on which nng closes descriptors. Meanwhile they
     * must hold no input. MSG_TRUNC discards it, but the C library's recv() wants a buffer. */
    if (fd >= 0) {
        (void)shutdown(fd, SHUT_RDWR);
        (void)syscall(SYS_recvfrom, fd, nullptr, INT_MAX, MSG_TRUNC | MSG_DONTWAIT, nullptr,
                      nullptr);
    }
    nng_stream_close(socket->nng);
    nng_stream_free(socket->nng);
}

static const char *error_text(int error)
{
    if (error == NNG_ECONNSHUT || error == NNG_ECONNRESET || error == NNG_ECLOSED) {
        return "closed by the other end";
    }
    if (error == NNG_ENOFILES) {
        return err_text(PYR_ERR_NO_FILES);
    }
    /* nng's own text, "Address invalid", misleads: a stopped container has no DNS name. */
    return error == NNG_EADDRINVAL ? "the host name does not resolve, or the address is invalid"
                                   : nng_strerror(error);
}

static bool error_is_refusal(int error)
{
    return error == NNG_ECONNREFUSED;
}

/* -- URLs -- */

#define SCHEME_BYTES (sizeof "tcp4://" - 1)
#define URL_BYTES    (TRANSPORT_ADDRESS_BYTES_MAX + 64)

/* Return whether this machine has an address of @family other than the loopback address. */
static bool family_is_configured(int family)
{
    const struct addrinfo hints = {.ai_family = family, .ai_flags = AI_ADDRCONFIG};
    struct addrinfo *found = nullptr;

    if (getaddrinfo(nullptr, "0", &hints, &found) != 0) {
        return false;
    }
    freeaddrinfo(found);
    return true;
}

/* Return @url, or an equivalent written to @buffer that nng can resolve. nng calls getaddrinfo with
 * AI_ADDRCONFIG, which disables IPv4 or IPv6 if the machine has only loopback addresses of that
 * family. If both are disabled, work around this by using tcp:// instead of tcp4:// or tcp6://. If
 * only IPv4 is disabled, rewrite an IPv4 address as an IPv4-mapped IPv6 address. */
static const char *url_for_nng(const char *url, char buffer[URL_BYTES])
{
    bool is_four = strncmp(url, "tcp4://", SCHEME_BYTES) == 0;
    bool is_six = strncmp(url, "tcp6://", SCHEME_BYTES) == 0;

    if ((!is_four && !is_six) || family_is_configured(AF_INET)) {
        return url;
    }
    const char *host = url + SCHEME_BYTES;
    const char *port = strrchr(host, ':');
    int host_bytes = (int)(port - host);
    if (is_four && strncmp(host, "localhost:", strlen("localhost:")) == 0) {
        host = "127.0.0.1";
        host_bytes = (int)strlen(host);
    }
    if (!family_is_configured(AF_INET6)) {
        (void)snprintf(buffer, URL_BYTES, "tcp://%.*s%s", host_bytes, host, port);
    } else if (is_four && strspn(host, "0123456789.") == (size_t)host_bytes) {
        (void)snprintf(buffer, URL_BYTES, "tcp6://[::ffff:%.*s]%s", host_bytes, host, port);
    } else {
        return url;
    }
    return buffer;
}

/* -- Listening -- */

/* Return the socket that @aio opened. On failure, its `ops` field is NULL. */
static struct stream_socket socket_of(nng_aio *aio)
{
    if (nng_aio_result(aio) != 0) {
        return (struct stream_socket){.ops = nullptr};
    }
    struct nng_stream *nng = nng_aio_get_output(aio, 0);
    ASSERT(nng);
    return (struct stream_socket){.ops = &nng_stream_ops, .nng = nng, .fd = -1};
}

static void listener_accepted(void *arg)
{
    struct stream_listener *listener = arg;
    int error = nng_aio_result(listener->accept);
    listener->on_accept(listener->ctx, error, socket_of(listener->accept));
}

static void listener_close(struct stream_listener *listener)
{
    if (listener->nng) {
        nng_stream_listener_close(listener->nng);
    }
    nng_aio_stop(listener->accept);
    nng_aio_free(listener->accept);
    nng_stream_listener_free(listener->nng);
    listener->accept = nullptr;
    listener->nng = nullptr;
}

static enum pyr_err listen_at(struct stream_listener *listener,
                              const char *url,
                              struct pyr_error *reterr)
{
    char buffer[URL_BYTES];
    ensure_nng_initialized();
    int error = nng_aio_alloc(&listener->accept, listener_accepted, listener);
    if (error == 0) {
        error = nng_stream_listener_alloc(&listener->nng, url_for_nng(url, buffer));
    }
    if (error == 0) {
        (void)nng_stream_listener_set_bool(listener->nng, NNG_OPT_TCP_NODELAY, true);
        error = nng_stream_listener_listen(listener->nng);
    }
    if (error != 0) {
        listener_close(listener);
        enum pyr_err err = error == NNG_EADDRINUSE ? PYR_ERR_EXISTS : PYR_ERR_IO;
        return err_set(reterr, err, "%s", error_text(error));
    }
    return PYR_OK;
}

static uint16_t listener_port(const struct stream_listener *listener)
{
    int port = 0;

    if (nng_stream_listener_get_int(listener->nng, NNG_OPT_TCP_BOUND_PORT, &port) != 0) {
        return 0;
    }
    ASSERT(port > 0 && port <= UINT16_MAX);
    return (uint16_t)port;
}

static void accept_one(struct stream_listener *listener)
{
    nng_stream_listener_accept(listener->nng, listener->accept);
}

/* -- Connecting -- */

/* Send no bytes on the new connection. That completes once it is established, or has failed. */
static void send_nothing(struct stream_dialer *dialer)
{
    spans_set(dialer->dial, &(struct bytes){0}, 1);
    nng_stream_send(dialer->connecting, dialer->dial);
}

/* Called after the dial, and after each send_nothing. */
static void dialer_dialed(void *arg)
{
    struct stream_dialer *dialer = arg;
    struct connection_ends ends;
    int error = nng_aio_result(dialer->dial);

    if (error == 0 && !dialer->connecting) {
        dialer->connecting = socket_of(dialer->dial).nng;
        if (!read_ends(dialer->connecting, &ends)) {
            send_nothing(dialer);
            return;
        }
    } else if (error == NNG_ECONNSHUT && dialer->connecting && !dialer->has_hung_up) {
        dialer->has_hung_up = true;
        send_nothing(dialer); /* This returns the socket's own error, such as a refusal. */
        return;
    }
    struct stream_socket socket = {.ops = nullptr};
    if (error == 0) {
        socket =
            (struct stream_socket){.ops = &nng_stream_ops, .nng = dialer->connecting, .fd = -1};
        dialer->connecting = nullptr;
    }
    dialer->on_dialed(dialer->ctx, error, socket);
}

static void dialer_abort(struct stream_dialer *dialer)
{
    if (dialer->nng) {
        nng_stream_dialer_close(dialer->nng);
        nng_aio_cancel(dialer->dial);
    }
}

static void dialer_close(struct stream_dialer *dialer)
{
    dialer_abort(dialer);
    nng_aio_stop(dialer->dial);
    nng_aio_free(dialer->dial);
    if (dialer->connecting) {
        free_socket(&(struct stream_socket){.nng = dialer->connecting});
    }
    nng_stream_dialer_free(dialer->nng);
    dialer->dial = nullptr;
    dialer->nng = nullptr;
    dialer->connecting = nullptr;
    dialer->has_hung_up = false;
}

static enum pyr_err dial(struct stream_dialer *dialer, const char *url)
{
    char buffer[URL_BYTES];
    ensure_nng_initialized();
    int error = nng_aio_alloc(&dialer->dial, dialer_dialed, dialer);
    if (error == 0) {
        error = nng_stream_dialer_alloc(&dialer->nng, url_for_nng(url, buffer));
    }
    if (error != 0) {
        dialer_close(dialer);
        return error == NNG_ENOMEM ? PYR_ERR_NO_MEMORY : PYR_ERR_INVALID;
    }
    (void)nng_stream_dialer_set_bool(dialer->nng, NNG_OPT_TCP_NODELAY, true);
    nng_stream_dialer_dial(dialer->nng, dialer->dial);
    return PYR_OK;
}

const struct stream_ops nng_stream_ops = {
    .open = open_socket,
    .deinit = deinit,
    .address = address_text,
    .read_now = read_now,
    .write_now = write_now,
    .free = free_socket,
    .error_text = error_text,
    .error_is_refusal = error_is_refusal,
    .listen = listen_at,
    .listener_port = listener_port,
    .accept = accept_one,
    .listener_close = listener_close,
    .dial = dial,
    .dialer_abort = dialer_abort,
    .dialer_close = dialer_close,
};
