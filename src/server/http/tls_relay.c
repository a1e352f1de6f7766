/* SPDX-License-Identifier: Apache-2.0 */
#include "server/http/tls_relay.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdatomic.h>
#include <unistd.h>

#include "base/time_units.h"
#include "io/process.h"
#include "io/system.h"
#include "node/service/client_memory.h"
#include "protocol/protocol_limits.h"
#include "security/pacer.h"
#include "security/tls_session.h"
#include "server/connection/channel_limits.h"

enum { RELAYED_MAX = 2 * HTTP_CONNECTIONS_MAX };

enum { ADDRESS_BYTES = 64, BUFFER_BYTES = 16 << 10, TICK_MS = 1000 };

/* A request that waits for its turn must hold little memory. So the socket pair takes only two
 * buffers, and the client's receive buffer stays small until the HTTP server is known to read. */
enum {
    PAIR_BYTES = 2 * BUFFER_BYTES,
    UNREAD_BYTES_MAX = PAIR_BYTES + (2 * BUFFER_BYTES) + HTTP_CONNECTION_BYTES_MAX,
};

#define LINGER_NS (10 * NS_PER_S)

/* Plaintext on its way in one direction. */
struct buffer {
    size_t start;
    size_t end;
    uint8_t data[BUFFER_BYTES];
};

struct relayed {
    struct tls_session *session;
    int client_fd;
    int server_fd;
    struct socket_memory *client_memory;
    struct socket_memory *server_memory;
    uint64_t opened_ns;
    uint64_t received_bytes; /* All plaintext that the client has sent. */
    /* The end of the socket pair that the HTTP server owns. It becomes -1 when the HTTP server has
     * closed it and a newer connection reuses its descriptor number. */
    int given_fd;
    bool is_identified;
    bool is_node;
    _Atomic bool is_refunded; /* The client has logged in. */
    char address[ADDRESS_BYTES];
    bool has_input_ended;
    uint64_t close_ns; /* IO_TIME_NEVER until the HTTP server has closed its end. */
    struct buffer request;
    struct buffer response;
};

struct tls_relay {
    struct tls_relay_options options;
    pthread_t thread;
    _Atomic bool is_stopping;
    uint64_t accept_ns; /* After a failure, accepting pauses until this time. */
    struct pacer pacer;
    /* The relay's thread holds this to change the list of connections or their identities. */
    pthread_mutex_t lock;
    size_t count;
    struct relayed *connections[RELAYED_MAX];
    /* The client's and the server's socket of each connection, and then the listener. */
    struct pollfd watched[2 * RELAYED_MAX + 1];
};

static void connection_free(struct tls_relay *relay, size_t index)
{
    struct relayed *connection = relay->connections[index];
    (void)pthread_mutex_lock(&relay->lock);
    relay->connections[index] = relay->connections[--relay->count];
    (void)pthread_mutex_unlock(&relay->lock);
    tls_end_output(connection->session);
    tls_close(connection->session);
    socket_set_remove(relay->options.sockets, connection->client_memory);
    socket_set_remove(relay->options.sockets, connection->server_memory);
    (void)close(connection->client_fd);
    (void)close(connection->server_fd);
    io_free(relay->options.io, connection);
}

static struct relayed *connection_find(const struct tls_relay *relay, int given_fd)
{
    for (size_t index = 0; index < relay->count; index++) {
        if (relay->connections[index]->given_fd == given_fd) {
            return relay->connections[index];
        }
    }
    return nullptr;
}

/* If the table is full, close the connection that the HTTP server has given up first. The server
 * keeps at most half of them. */
static void evict_if_full(struct tls_relay *relay)
{
    size_t first = 0;
    if (relay->count < RELAYED_MAX) {
        return;
    }
    for (size_t index = 1; index < relay->count; index++) {
        first = relay->connections[index]->close_ns < relay->connections[first]->close_ns ? index
                                                                                          : first;
    }
    connection_free(relay, first);
}

/* If the connections that have not logged in exceed their share, close the one that has held the
 * most for the longest time, and return true. */
static bool evict_login(struct tls_relay *relay)
{
    uint64_t now_ns = io_now_mono_ns(relay->options.io);
    uint64_t total_bytes = 0;
    uint64_t cost_max = 0;
    size_t costliest = 0;

    for (size_t index = 0; index < relay->count; index++) {
        const struct relayed *connection = relay->connections[index];
        if (connection->is_refunded) {
            continue;
        }
        uint64_t bytes = sizeof *connection + socket_memory_bytes(connection->client_memory);
        uint64_t cost = bytes * ((now_ns - connection->opened_ns) / NS_PER_US);
        total_bytes += bytes;
        if (cost >= cost_max) {
            cost_max = cost;
            costliest = index;
        }
    }
    if (!client_memory_exceeds_joint_share(relay->options.io, total_bytes)) {
        return false;
    }
    LOG(relay->options.logger, LOGGER_WARNING, "client_dropped",
        LOGGER_STRING("address", relay->connections[costliest]->address),
        LOGGER_STRING("protocol", "http"), LOGGER_STRING("reason", CHANNEL_LOGINS_REASON));
    connection_free(relay, costliest);
    return true;
}

/* Start relaying the connection @fd. Return false if that fails for lack of resources. */
static bool connection_start(struct tls_relay *relay, int fd, const struct socket_address *remote)
{
    const struct tls_relay_options *options = &relay->options;
    int pair[2];
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    struct relayed *connection = io_alloc(options->io, sizeof *connection, alignof(struct relayed));
    const char *address = connection ? connection->address : nullptr;
    struct tls_session *session = tls_open(
        options->tls, &(struct tls_session_options){.requires_cert = options->requires_cert,
                                                    .accepts_cert = options->accepts_cert,
                                                    .lists_cas = true,
                                                    .pacer = &relay->pacer,
                                                    .address = address,
                                                    .read_cpu_ns = process_thread_cpu_ns,
                                                    .fd = fd});
    if (!connection || !session ||
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) != 0) {
        tls_close(session);
        io_free(options->io, connection);
        (void)close(fd);
        return false;
    }
    tls_set_sparing(session, true); /* The relay moves one record at a time. */
    connection->session = session;
    connection->client_memory = socket_set_add(options->sockets, fd, remote);
    connection->server_memory = socket_set_add(options->sockets, pair[0], remote);
    connection->opened_ns = io_now_mono_ns(options->io);
    connection->client_fd = fd;
    connection->server_fd = pair[0];
    connection->given_fd = pair[1];
    connection->close_ns = IO_TIME_NEVER;
    socket_address_text(remote, connection->address, sizeof connection->address);
    evict_if_full(relay);
    (void)pthread_mutex_lock(&relay->lock);
    struct relayed *lingering = connection_find(relay, pair[1]);
    if (lingering) {
        lingering->given_fd = -1;
    }
    relay->connections[relay->count++] = connection;
    (void)pthread_mutex_unlock(&relay->lock);
    if (!connection->client_memory || !connection->server_memory) {
        connection_free(relay, relay->count - 1);
        (void)close(pair[1]);
        return false;
    }
    connection->server_memory->send_bytes_max = PAIR_BYTES;
    options->on_accept(options->ctx, pair[1], remote);
    return true;
}

/* Return false if accepting should pause. */
static bool accept_relayed(struct tls_relay *relay, uint64_t now_ns)
{
    struct socket_address remote = {.bytes = sizeof remote.storage};
    char address[ADDRESS_BYTES];
    int fd = accept4(relay->options.listener, (struct sockaddr *)&remote.storage, &remote.bytes,
                     SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
        return errno == EAGAIN || errno == ECONNABORTED;
    }
    socket_address_text(&remote, address, sizeof address);
    struct pacer_verdict verdict = pacer_admit(&relay->pacer, address, now_ns);
    if (verdict.must_report) {
        LOG(relay->options.logger, LOGGER_WARNING, "client_paced",
            LOGGER_STRING("address", address), LOGGER_STRING("protocol", "http"),
            LOGGER_STRING("reason", PACER_CLIENT_REASON));
    }
    if (verdict.is_refused || process_lacks_files(relay->options.files_reserved)) {
        (void)close(fd);
        return true;
    }
    return connection_start(relay, fd, &remote);
}

static bool is_empty(const struct buffer *buffer)
{
    return buffer->start == buffer->end;
}

/* Move one buffer from the client to the server. Return false if TLS has failed. */
static bool relay_request(struct tls_relay *relay, struct relayed *connection)
{
    struct buffer *buffer = &connection->request;
    if (is_empty(buffer) && !connection->has_input_ended) {
        buffer->start = 0;
        int error = tls_read(connection->session, &(struct iovec){buffer->data, BUFFER_BYTES}, 1,
                             &buffer->end);
        connection->received_bytes += buffer->end;
        if (connection->received_bytes > UNREAD_BYTES_MAX) {
            socket_memory_after_read(connection->client_memory, buffer->end);
        }
        if (error != 0) {
            connection->has_input_ended = true;
            (void)shutdown(connection->server_fd, SHUT_WR);
            return error != TLS_FAILED;
        }
    }
    if (!is_empty(buffer) && !connection->is_identified) {
        connection->is_identified = true;
        (void)pthread_mutex_lock(&relay->lock);
        connection->is_node = tls_is_node(connection->session);
        (void)pthread_mutex_unlock(&relay->lock);
    }
    if (!is_empty(buffer)) {
        socket_memory_before_write(connection->server_memory, buffer->end - buffer->start);
        ssize_t bytes = send(connection->server_fd, buffer->data + buffer->start,
                             buffer->end - buffer->start, MSG_NOSIGNAL);
        /* If the server has closed its end, discard the request and still relay the response. */
        buffer->start = bytes >= 0        ? buffer->start + (size_t)bytes
                        : errno == EAGAIN ? buffer->start
                                          : buffer->end;
    }
    return true;
}

/* Move one buffer from the server to the client. Return false if the connection has ended. */
static bool relay_response(struct relayed *connection)
{
    struct buffer *buffer = &connection->response;
    size_t written = 0;
    if (is_empty(buffer)) {
        ssize_t bytes = recv(connection->server_fd, buffer->data, BUFFER_BYTES, 0);
        if (bytes <= 0) {
            return bytes < 0 && errno == EAGAIN;
        }
        buffer->start = 0;
        buffer->end = (size_t)bytes;
    }
    const struct iovec rest = {buffer->data + buffer->start, buffer->end - buffer->start};
    socket_memory_before_write(connection->client_memory, rest.iov_len);
    int error = tls_write(connection->session, &rest, 1, &written);
    buffer->start += written;
    return error == 0 && tls_is_established(connection->session);
}

/* Return whether @connection can continue without an event on its sockets. */
static bool has_work(const struct relayed *connection)
{
    return (is_empty(&connection->request) && !connection->has_input_ended &&
            !tls_is_drained(connection->session)) ||
           (is_empty(&connection->response) && connection->close_ns != IO_TIME_NEVER);
}

static void wait_for_events(struct tls_relay *relay)
{
    int timeout_ms = relay->count > 0 || relay->accept_ns > 0 ? TICK_MS : -1;
    for (size_t index = 0; index < relay->count; index++) {
        const struct relayed *connection = relay->connections[index];
        bool has_request = !is_empty(&connection->request);
        bool has_response = !is_empty(&connection->response);
        relay->watched[2 * index] = (struct pollfd){
            .fd = connection->client_fd,
            .events = (short)((has_request || connection->has_input_ended ? 0 : POLLIN) |
                              (has_response ? POLLOUT : 0))};
        relay->watched[2 * index + 1] = (struct pollfd){
            .fd = connection->close_ns == IO_TIME_NEVER ? connection->server_fd : -1,
            .events =
                (short)(POLLRDHUP | (has_request ? POLLOUT : 0) | (has_response ? 0 : POLLIN))};
        timeout_ms = has_work(connection) ? 0 : timeout_ms;
    }
    relay->watched[2 * relay->count] =
        (struct pollfd){.fd = relay->options.listener, .events = relay->accept_ns > 0 ? 0 : POLLIN};
    (void)poll(relay->watched, 2 * relay->count + 1, timeout_ms);
}

/* Serve connection @index after a poll. Return false if it must be closed. */
static bool serve(struct tls_relay *relay, size_t index, uint64_t now_ns)
{
    struct relayed *connection = relay->connections[index];
    int client_events = relay->watched[2 * index].revents;
    int server_events = relay->watched[2 * index + 1].revents;
    if ((server_events & (POLLRDHUP | POLLHUP | POLLERR)) != 0) {
        connection->close_ns = now_ns + LINGER_NS;
    }
    if (client_events == 0 && server_events == 0 && !has_work(connection)) {
        return now_ns < connection->close_ns;
    }
    if (!relay_request(relay, connection)) {
        LOG(relay->options.logger, LOGGER_WARNING, "client_dropped",
            LOGGER_STRING("address", connection->address), LOGGER_STRING("protocol", "http"),
            LOGGER_STRING("reason", tls_error(connection->session)));
        return false;
    }
    return relay_response(connection) && (client_events & (POLLHUP | POLLERR)) == 0 &&
           now_ns < connection->close_ns;
}

/* Serve the connections after a poll. Stop early if one of them was evicted, which invalidates the
 * poll's results. */
static void serve_all(struct tls_relay *relay, uint64_t now_ns)
{
    /* Go backward, because closing a connection moves the last one into its place. */
    for (size_t index = relay->count; index-- > 0;) {
        struct relayed *connection = relay->connections[index];
        size_t before = tls_session_bytes(connection->session);
        if (!serve(relay, index, now_ns)) {
            connection_free(relay, index);
            continue;
        }
        size_t bytes = tls_session_bytes(connection->session);
        socket_memory_set_tls_bytes(connection->client_memory, bytes);
        if (bytes > before && !connection->is_refunded && evict_login(relay)) {
            return;
        }
    }
}

static void *relay_run(void *ctx)
{
    struct tls_relay *relay = ctx;
    kernel_set_time_slice(false); /* Let the shards preempt a handshake. */
    while (!relay->is_stopping) {
        if (evict_login(relay)) {
            continue;
        }
        wait_for_events(relay);
        uint64_t now_ns = io_now_mono_ns(relay->options.io);
        bool can_accept = relay->watched[2 * relay->count].revents != 0;
        serve_all(relay, now_ns);
        relay->accept_ns = now_ns < relay->accept_ns ? relay->accept_ns : 0;
        if (can_accept && !accept_relayed(relay, now_ns)) {
            relay->accept_ns = now_ns + TICK_MS * NS_PER_MS;
        }
    }
    return nullptr;
}

int tls_relay_open(const struct tls_relay_options *options, struct tls_relay **ret_relay)
{
    struct tls_relay *relay = io_alloc(options->io, sizeof *relay, alignof(struct tls_relay));
    if (!relay) {
        return ENOMEM;
    }
    relay->options = *options;
    (void)pthread_mutex_init(&relay->lock, nullptr);
    pacer_init(&relay->pacer, options->handshake_rate, PACER_CLIENT_BURST_NS);
    int error = kernel_thread_start(&relay->thread, "pyr-https", relay_run, relay);
    if (error != 0) {
        io_free(options->io, relay);
        return error;
    }
    *ret_relay = relay;
    return 0;
}

bool tls_relay_is_node(struct tls_relay *relay, int fd)
{
    (void)pthread_mutex_lock(&relay->lock);
    const struct relayed *connection = connection_find(relay, fd);
    bool is_node = connection && connection->is_node;
    (void)pthread_mutex_unlock(&relay->lock);
    return is_node;
}

void tls_relay_refund(struct tls_relay *relay, int fd)
{
    (void)pthread_mutex_lock(&relay->lock);
    struct relayed *connection = connection_find(relay, fd);
    if (connection && !connection->is_refunded) {
        connection->is_refunded = true;
        tls_refund(connection->session);
    }
    (void)pthread_mutex_unlock(&relay->lock);
}

void tls_relay_close(struct tls_relay *relay)
{
    if (!relay) {
        return;
    }
    relay->is_stopping = true;
    (void)shutdown(relay->options.listener, SHUT_RDWR); /* Ends the thread's poll. */
    (void)pthread_join(relay->thread, nullptr);
    while (relay->count > 0) {
        connection_free(relay, 0);
    }
    (void)close(relay->options.listener);
    (void)pthread_mutex_destroy(&relay->lock);
    io_free(relay->options.io, relay);
}
