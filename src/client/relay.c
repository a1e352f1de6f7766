/* SPDX-License-Identifier: Apache-2.0 */
#include "client/relay.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/endian.h"
#include "client/internal.h"
#include "io/system.h"
#include "security/scram.h"
#include "security/tls_session.h"
#include "transport/address.h"
#include "transport/socket_address.h"

enum { TUNNEL_BUFFER_BYTES = 32 << 10, PREFIX_BYTES = sizeof(uint32_t) };

/* The maximum number of tunnels (relayed connections) that have not finished logging in. A login
 * succeeds only at a real node, so this limits how many other tunnels the untrusted, sandboxed
 * client can start. A refused client retries. */
enum { TUNNELS_OPENING_MAX = 8 };

struct tunnel_buffer {
    size_t count;
    uint8_t data[TUNNEL_BUFFER_BYTES];
};

/* One connection that the relay has opened to a node on behalf of the sandboxed client. */
struct tunnel {
    struct list_node link;
    struct client *client;
    pthread_t thread;
    _Atomic bool has_ended;
    char address[TRANSPORT_ADDRESS_BYTES_MAX];

    int inner; /* The socket to the confined client. */
    int outer; /* The socket to the node, or -1. */
    struct tls_session *tls;
    _Atomic bool is_logged_in;
    struct scram scram;
    struct tunnel_buffer requests;
    struct tunnel_buffer responses;
};

struct relay {
    struct io *io;
    struct client *client;
    int fd;
    struct list tunnels;
};

/* A one-byte message that passes a file descriptor over a Unix socket. */
struct fd_message {
    struct msghdr header;
    struct iovec part;
    uint8_t byte;
    alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(int))];
};

static void fd_message_init(struct fd_message *message)
{
    *message = (struct fd_message){.header = {.msg_iov = &message->part,
                                              .msg_iovlen = 1,
                                              .msg_control = message->control,
                                              .msg_controllen = sizeof message->control},
                                   .part = {&message->byte, 1}};
}

/* -- Moving bytes -- */

static void buffer_drop(struct tunnel_buffer *buffer, size_t bytes)
{
    ASSERT(bytes <= buffer->count);

    buffer->count -= bytes;
    memmove(buffer->data, buffer->data + bytes, buffer->count);
}

/* Return the first frame in @buffer, or an empty range if it has not fully arrived. */
static struct bytes buffer_frame(const struct tunnel_buffer *buffer)
{
    uint64_t bytes = PREFIX_BYTES + (uint64_t)get_le32(buffer->data);

    return (struct bytes){buffer->data, bytes <= buffer->count ? (size_t)bytes : 0};
}

/* Read from @fd into @buffer, through @tls unless that is NULL. Return the number of bytes read, or
 * -1 if the connection has closed or failed. */
static ssize_t buffer_fill(struct tunnel_buffer *buffer, int fd, struct tls_session *tls)
{
    const struct iovec space = {buffer->data + buffer->count, sizeof buffer->data - buffer->count};
    size_t bytes = 0;

    if (space.iov_len == 0) {
        return 0;
    }
    if (tls) {
        int error = 0;
        do {
            error = tls_read(tls, &space, 1, &bytes);
        } while (error == 0 && bytes == 0 && !tls_is_drained(tls));
        if (error != 0) {
            return -1;
        }
    } else {
        ssize_t result = recv(fd, space.iov_base, space.iov_len, MSG_DONTWAIT);
        if (result <= 0) {
            bool would_block = result < 0 && errno == EAGAIN;
            return would_block ? 0 : -1;
        }
        bytes = (size_t)result;
    }
    buffer->count += bytes;
    return (ssize_t)bytes;
}

/* Write from @buffer to @fd, through @tls unless that is NULL. Return the number of bytes written,
 * or -1 if the connection has closed or failed. */
static ssize_t buffer_flush(struct tunnel_buffer *buffer, int fd, struct tls_session *tls)
{
    size_t bytes = 0;

    if (buffer->count == 0) {
        return 0;
    }
    if (tls) {
        if (tls_write(tls, &(struct iovec){buffer->data, buffer->count}, 1, &bytes) != 0) {
            return -1;
        }
    } else {
        ssize_t result = send(fd, buffer->data, buffer->count, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (result < 0) {
            return errno == EAGAIN ? 0 : -1;
        }
        bytes = (size_t)result;
    }
    buffer_drop(buffer, bytes);
    return (ssize_t)bytes;
}

static short events_of(const struct tunnel_buffer *input, const struct tunnel_buffer *output)
{
    return (short)((input->count < sizeof input->data ? POLLIN : 0) |
                   (output->count > 0 ? POLLOUT : 0));
}

/* Copy some bytes between the sandboxed client and the node, or wait until that is possible. Until
 * the login has succeeded, only the node's socket is read and written. Return false once either
 * side has closed. This needs no timeout, because the client closes its side if the login takes too
 * long. */
static bool tunnel_step(struct tunnel *tunnel)
{
    bool is_open = tunnel->is_logged_in;

    ssize_t from_client = is_open ? buffer_fill(&tunnel->requests, tunnel->inner, nullptr) : 0;
    ssize_t from_node = buffer_fill(&tunnel->responses, tunnel->outer, tunnel->tls);
    ssize_t to_node = buffer_flush(&tunnel->requests, tunnel->outer, tunnel->tls);
    ssize_t to_client = is_open ? buffer_flush(&tunnel->responses, tunnel->inner, nullptr) : 0;
    if (to_node < 0 || to_client < 0) {
        return false;
    }
    bool has_moved = from_client > 0 || from_node > 0 || to_node > 0 || to_client > 0;
    if (has_moved) {
        /* Keep going while bytes are moving. Even if one side has closed, the bytes that it sent
         * last must still reach the other side. */
        return true;
    }
    if (from_client < 0 || from_node < 0) {
        return false;
    }
    struct pollfd waits[] = {{.fd = tunnel->inner}, {.fd = tunnel->outer, .events = POLLIN}};
    if (is_open) {
        waits[0].events = events_of(&tunnel->requests, &tunnel->responses);
    }
    if (!tunnel->tls || tls_is_established(tunnel->tls)) {
        waits[1].events = events_of(&tunnel->responses, &tunnel->requests);
    }
    (void)poll(waits, COUNT_OF(waits), -1);
    return ((waits[0].revents | waits[1].revents) & (POLLHUP | POLLERR)) == 0;
}

/* -- Connecting -- */

static bool knows_address(struct client *client, const char *address)
{
    bool is_known = false;

    client_lock(client);
    for (uint32_t index = 0; index < client->node_count; index++) {
        if (strcmp(client->nodes[index]->address, address) == 0) {
            is_known = true;
        }
    }
    client_unlock(client);
    return is_known;
}

/* Check that @address belongs to a node of the cluster. The sandboxed client may have newer
 * metadata than the relay's @client, so ask the cluster if the address is unknown. */
static enum pyr_err check_address(struct client *client,
                                  const char *address,
                                  struct pyr_error *reterr)
{
    if (knows_address(client, address)) {
        return PYR_OK;
    }
    struct wire_topic_name no_topic = {.name = bytes_of_text("-")};
    struct wire_message request = {.kind = WIRE_METADATA,
                                   .as.metadata = {.topics = &no_topic, .topic_count = 1}};
    struct client_call call = {.target = CLIENT_ANY,
                               .is_idempotent = true,
                               .deadline_ns = client_deadline_ns(client, CLIENT_CONNECT_MS_MAX)};
    enum pyr_err err = client_call_sync(client, &call, &request, nullptr, reterr);
    const struct wire_metadata_response *response = &call.response.as.metadata_response;
    bool is_node = false;

    for (uint32_t index = 0; err == PYR_OK && index < response->node_count; index++) {
        if (bytes_equal(response->nodes[index].address, bytes_of_text(address))) {
            is_node = true;
        }
    }
    client_call_release(client, &call);
    TRY(err);
    if (!is_node) {
        return err_set(reterr, PYR_ERR_IO, "no node of the cluster has this address");
    }
    return PYR_OK;
}

/* Connect tunnel->outer to @address. Return 0 or an errno value. */
static int connect_outer(struct tunnel *tunnel, const struct socket_address *address)
{
    int fd = socket_create(address);
    if (fd < 0) {
        return errno;
    }
    int error =
        connect(fd, (const struct sockaddr *)&address->storage, address->bytes) == 0 ? 0 : errno;
    if (error == EINPROGRESS) {
        struct pollfd waits[] = {{.fd = tunnel->inner}, {.fd = fd, .events = POLLOUT}};
        error = ETIMEDOUT;
        if (poll(waits, COUNT_OF(waits), CLIENT_CONNECT_MS_MAX) > 0 && waits[1].revents != 0) {
            (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof error});
        }
    }
    if (error == 0) {
        tunnel->outer = fd;
    } else {
        (void)close(fd);
    }
    return error;
}

static enum pyr_err tunnel_connect(struct tunnel *tunnel,
                                   const struct address *address,
                                   struct pyr_error *reterr)
{
    int error = 0;

    for (uint32_t url = 0; url < address->url_count && tunnel->outer < 0; url++) {
        struct socket_addresses found = {0};
        int lookup_error = socket_addresses_resolve(address->urls[url], &found);
        if (error == 0) {
            error = lookup_error;
        }
        for (uint32_t index = 0; index < found.count && tunnel->outer < 0; index++) {
            error = connect_outer(tunnel, &found.addresses[index]);
        }
    }
    if (tunnel->outer < 0) {
        return err_set(reterr, PYR_ERR_IO, "%s", socket_error_text(error));
    }
    if (tunnel->client->tls) {
        const struct tls_session_options options = {.host = address_host(address),
                                                    .requires_cert = true,
                                                    .fd = tunnel->outer};
        tunnel->tls = tls_open(tunnel->client->tls, &options);
        if (!tunnel->tls) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a TLS session");
        }
    }
    return PYR_OK;
}

/* -- Logging in -- */

/* Wait for the handshake of the sandboxed client. Drop any other data that it has sent from
 * tunnel->requests, so that only the handshake is forwarded before the login. */
static enum pyr_err take_handshake(struct tunnel *tunnel, struct pyr_error *reterr)
{
    struct tunnel_buffer *requests = &tunnel->requests;
    struct wire_message message;

    while (buffer_frame(requests).count <= PREFIX_BYTES) {
        if (buffer_frame(requests).count > 0) { /* A heartbeat. */
            buffer_drop(requests, PREFIX_BYTES);
            continue;
        }
        (void)poll(&(struct pollfd){.fd = tunnel->inner, .events = POLLIN}, 1, -1);
        if (buffer_fill(requests, tunnel->inner, nullptr) <= 0) {
            return err_set(reterr, PYR_ERR_IO, "the client has sent no handshake");
        }
    }
    const struct bytes frame = buffer_frame(requests);
    requests->count = frame.count;
    TRY(wire_decode(frame, &(struct wire_arena){0}, &message, reterr));
    if (message.kind != WIRE_CLIENT_HELLO) {
        return err_set(reterr, PYR_ERR_IO, "the first message is not a handshake");
    }
    return PYR_OK;
}

static enum pyr_err queue_login(struct tunnel *tunnel, const char *text, struct pyr_error *reterr)
{
    const struct wire_message message = login_message(tunnel->client, text);
    struct tunnel_buffer *requests = &tunnel->requests;
    const struct bytes_mut space = {requests->data + requests->count,
                                    sizeof requests->data - requests->count};
    size_t bytes = 0;

    TRY(wire_encode(&message, space, &bytes, reterr));
    requests->count += bytes;
    return PYR_OK;
}

/* Send the small @frame to the sandboxed client. The frame is dropped if that client has let its
 * socket fill up. */
static void send_inward(const struct tunnel *tunnel, struct bytes frame)
{
    (void)send(tunnel->inner, frame.data, frame.count, MSG_DONTWAIT | MSG_NOSIGNAL);
}

/* Handle @frame, which the node has sent before the end of the login. */
static enum pyr_err on_early_frame(struct tunnel *tunnel,
                                   struct bytes frame,
                                   struct pyr_error *reterr)
{
    const struct client *client = tunnel->client;
    struct wire_message message;
    bool is_complete = false;

    if (frame.count == PREFIX_BYTES) { /* A heartbeat. */
        return PYR_OK;
    }
    TRY(wire_decode(frame, &(struct wire_arena){0}, &message, reterr));
    if (message.kind != WIRE_LOGIN_RESPONSE) {
        send_inward(tunnel, frame);
        tunnel->is_logged_in = client->login_type == 0;
        return PYR_OK;
    }
    TRY(login_check_response(client, &tunnel->scram, &message.as.login_response, &is_complete,
                             reterr));
    tunnel->is_logged_in = is_complete;
    return tunnel->is_logged_in ? PYR_OK : queue_login(tunnel, tunnel->scram.reply, reterr);
}

static enum pyr_err tunnel_log_in(struct tunnel *tunnel, struct pyr_error *reterr)
{
    const struct client *client = tunnel->client;

    if (client->login_type != 0) {
        const char *text = login_first_text(client, &tunnel->scram);
        if (!text) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory logging in");
        }
        TRY(queue_login(tunnel, text, reterr));
    }
    while (!tunnel->is_logged_in) {
        const struct bytes frame = buffer_frame(&tunnel->responses);
        if (frame.count > 0) {
            TRY(on_early_frame(tunnel, frame, reterr));
            buffer_drop(&tunnel->responses, frame.count);
        } else if (!tunnel_step(tunnel)) {
            const char *reason = tunnel->tls ? tls_error(tunnel->tls) : "";
            return err_set(reterr, PYR_ERR_IO, "%s",
                           reason[0] ? reason : "the connection was closed");
        }
    }
    return PYR_OK;
}

static enum pyr_err tunnel_open(struct tunnel *tunnel, struct pyr_error *reterr)
{
    struct address address;

    TRY(take_handshake(tunnel, reterr));
    TRY(check_address(tunnel->client, tunnel->address, reterr));
    TRY(address_parse(tunnel->address, &address, reterr));
    TRY(tunnel_connect(tunnel, &address, reterr));
    return tunnel_log_in(tunnel, reterr);
}

/* Tell the sandboxed client whether connecting and logging in have succeeded. @error is sent in the
 * form of a LOGIN response. */
static void send_outcome(const struct tunnel *tunnel, const struct pyr_error *error)
{
    const struct wire_message message = {
        .kind = WIRE_LOGIN_RESPONSE,
        .version = WIRE_VERSION_MIN,
        .as.login_response = {.error = error->code, .message = bytes_of_text(error->message)}};
    uint8_t frame[2 * sizeof *error] = {0};
    size_t bytes = 0;

    if (wire_encode(&message, (struct bytes_mut){frame, sizeof frame}, &bytes, nullptr) == PYR_OK) {
        send_inward(tunnel, (struct bytes){frame, bytes});
    }
}

static void *tunnel_run(void *ctx)
{
    struct tunnel *tunnel = ctx;
    struct pyr_error error = {.code = PYR_OK};

    if (tunnel_open(tunnel, &error) != PYR_OK) {
        err_wrap(&error, "connect to '%s'", tunnel->address);
    }
    send_outcome(tunnel, &error);
    while (error.code == PYR_OK && tunnel_step(tunnel)) {
    }
    tls_close(tunnel->tls);
    if (tunnel->outer >= 0) {
        (void)close(tunnel->outer);
    }
    tunnel->has_ended = true;
    (void)shutdown(tunnel->inner, SHUT_RDWR);
    return nullptr;
}

/* -- The relay -- */

enum pyr_err relay_open(struct io *io,
                        struct client *client,
                        struct relay **ret_relay,
                        int *ret_fd,
                        struct pyr_error *reterr)
{
    struct relay *relay = io_alloc(io, sizeof *relay, alignof(struct relay));
    int ends[2];

    if (!relay) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a worker's connections");
    }
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        int error = errno;
        io_free(io, relay);
        return err_set_errno(reterr, error, "cannot create a socket for a worker");
    }
    *relay = (struct relay){.io = io, .client = client, .fd = ends[0]};
    *ret_relay = relay;
    *ret_fd = ends[1];
    return PYR_OK;
}

int relay_fd(const struct relay *relay)
{
    return relay->fd;
}

static void tunnel_free(struct relay *relay, struct tunnel *tunnel)
{
    (void)shutdown(tunnel->inner, SHUT_RDWR); /* This ends every wait of the thread. */
    (void)pthread_join(tunnel->thread, nullptr);
    (void)close(tunnel->inner);
    list_remove(&tunnel->link);
    secret_erase(tunnel, sizeof *tunnel);
    io_free(relay->io, tunnel);
}

/* Free the tunnels (relayed connections) that have ended. Return whether another tunnel to @address
 * may be opened. The sandboxed client gets only as many as a well-behaved client could need. */
static bool make_space_for_tunnel(struct relay *relay, const char *address)
{
    uint32_t opening_count = 0;
    uint32_t same_count = 0;

    LIST_FOREACH (link, &relay->tunnels) {
        struct tunnel *tunnel = container_of(link, struct tunnel, link);
        if (tunnel->has_ended) {
            tunnel_free(relay, tunnel);
            continue;
        }
        if (!tunnel->is_logged_in) {
            opening_count++;
        }
        if (strcmp(tunnel->address, address) == 0) {
            same_count++;
        }
    }
    /* Allow twice as many tunnels as the client needs connections to one node. If the client has
     * just closed a connection, its tunnel may not have ended yet. */
    return same_count < 2 * relay->client->lanes && opening_count < TUNNELS_OPENING_MAX;
}

/* Start a tunnel to @address. Return the socket for the confined client, or -1. */
static int tunnel_start(struct relay *relay, const char *address)
{
    struct tunnel *tunnel = io_alloc(relay->io, sizeof *tunnel, alignof(struct tunnel));
    int ends[2];

    if (!tunnel || socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends) != 0) {
        goto fail_tunnel;
    }
    tunnel->client = relay->client;
    tunnel->inner = ends[0];
    tunnel->outer = -1;
    (void)snprintf(tunnel->address, sizeof tunnel->address, "%s", address);
    if (kernel_thread_start(&tunnel->thread, "pyr-tunnel", tunnel_run, tunnel) != 0) {
        goto fail_sockets;
    }
    list_push_back(&relay->tunnels, &tunnel->link);
    return ends[1];

fail_sockets:
    (void)close(ends[0]);
    (void)close(ends[1]);
fail_tunnel:
    io_free(relay->io, tunnel);
    return -1;
}

void relay_serve(struct relay *relay)
{
    char address[TRANSPORT_ADDRESS_BYTES_MAX] = "";
    struct fd_message answer;

    ssize_t bytes = recv(relay->fd, address, sizeof address - 1, MSG_DONTWAIT);
    if (bytes <= 0) {
        bool has_closed = bytes == 0 || errno != EAGAIN;
        if (relay->fd >= 0 && has_closed) {
            (void)close(relay->fd);
            relay->fd = -1;
        }
        return;
    }
    int fd = make_space_for_tunnel(relay, address) ? tunnel_start(relay, address) : -1;
    fd_message_init(&answer);
    struct cmsghdr *control = CMSG_FIRSTHDR(&answer.header);
    ASSERT(control);
    *control = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof fd),
                                .cmsg_level = SOL_SOCKET,
                                .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(control), &fd, sizeof fd);
    if (fd < 0 || sendmsg(relay->fd, &answer.header, MSG_DONTWAIT | MSG_NOSIGNAL) < 0) {
        (void)send(relay->fd, "", 1, MSG_DONTWAIT | MSG_NOSIGNAL);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
}

void relay_close(struct relay *relay)
{
    LIST_FOREACH (link, &relay->tunnels) {
        tunnel_free(relay, container_of(link, struct tunnel, link));
    }
    if (relay->fd >= 0) {
        (void)close(relay->fd);
    }
    io_free(relay->io, relay);
}

/* -- The confined client -- */

enum pyr_err relay_connect(struct client *client,
                           const char *address,
                           struct connection_id *ret_connection,
                           struct pyr_error *reterr)
{
    struct fd_message answer;
    int fd = -1;

    fd_message_init(&answer);
    bool is_answered = send(client->relay, address, strlen(address), MSG_NOSIGNAL) > 0 &&
                       recvmsg(client->relay, &answer.header, 0) > 0;
    struct cmsghdr *control = is_answered ? CMSG_FIRSTHDR(&answer.header) : nullptr;
    if (!control) {
        return err_set(reterr, PYR_ERR_IO,
                       "connect to '%s': the node has no socket or memory for this worker",
                       address);
    }
    memcpy(&fd, CMSG_DATA(control), sizeof fd);
    return transport_adopt(client->transport, fd, ret_connection, reterr);
}
