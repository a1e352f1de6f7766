/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests client connections over real sockets, with an echo protocol and a clock that the test
 * advances. All processors run on the test's thread.
 *
 * Covers node/service/client_memory.c, and in server/connection: socket_server.c, channel.c,
 * channel_input.c, channel_output.c, channel_stream.c, reclaim.c and request_pool.c.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/prng.h"
#include "base/time_units.h"
#include "lib/case.h"
#include "server/connection/channel.h"
#include "server/process/free_port.h"

enum { HOST_ONE = 0x7f000001, HOST_TWO = 0x7f000002 };

enum { IDLE_MS = 5000, STREAM_BYTES = 24 << 20, STEPS_MAX = 200000 };

enum { MEMORY_BYTES = 64 << 20, FRAME_BYTES = MEMORY_BYTES / 8 };

/* Run the node until @condition holds. Time stands still, except for retries. */
#define RUN_UNTIL(condition)                     \
    for (int steps = 0; !(condition); steps++) { \
        CHECK(steps < STEPS_MAX);                \
        step();                                  \
    }                                            \
    (void)0

struct protocol_session {
    const struct protocol_host *host;
    void *connection;
    uint32_t call_count;
    bool is_closed;
};

/* A request, and the response that repeats it in three pieces. */
struct call {
    struct response response;
    struct protocol_session *session;
    struct broker_frame frame;
    struct list_node link;
    struct bytes pieces[3];
    int64_t charged_bytes;
};

static struct {
    struct socket_server_options options;
    struct socket_server *server;
    struct protocol protocol;
    struct port port;
    char log_path[PATH_BYTES_MAX];
    uint64_t now_ns;
    char refusal[PYR_ERROR_MESSAGE_MAX]; /* The last one reported. */
    bool is_overloaded;
    bool parks;            /* Keep the requests in `parked` instead of responding. */
    size_t response_bytes; /* If not 0, respond with this many bytes instead of the request. */
    struct list parked;
    uint32_t received;
    uint32_t sessions;
} node;

static uint8_t stream[STREAM_BYTES];

/* -- The protocol -- */

static void session_free_if_unused(struct protocol_session *session)
{
    if (session->is_closed && session->call_count == 0) {
        session->host->closed(session->connection);
        node.sessions--;
        free(session);
    }
}

/* Act as if @call had allocated @bytes. */
static void charge(struct call *call, int64_t bytes)
{
    call->charged_bytes += bytes;
    call->session->host->charge(call->session->connection, bytes);
    budget_count_external(node.options.io, MEMORY_EXTERNAL_OVERHEAD, bytes);
}

static void call_release(struct response *response)
{
    struct call *call = container_of(response, struct call, response);
    if (call->frame.handle) {
        call->session->host->frame_release(call->session->connection, &call->frame);
    }
    charge(call, -call->charged_bytes);
    call->session->call_count--;
    session_free_if_unused(call->session);
    free(call);
}

static void call_respond(struct call *call)
{
    const struct protocol_session *session = call->session;
    struct bytes all = call->frame.bytes;
    if (node.response_bytes > 0) {
        all = (struct bytes){stream, node.response_bytes};
        session->host->frame_release(session->connection, &call->frame);
        call->frame.handle = nullptr;
        charge(call, (int64_t)node.response_bytes);
    }
    call->pieces[0] = (struct bytes){all.data, 4};
    call->pieces[2] = (struct bytes){all.data + 4, all.count - 4};
    call->response = (struct response){.pieces = call->pieces,
                                       .piece_count = 3,
                                       .bytes = all.count,
                                       .release = call_release};
    session->host->send(session->connection, &call->response);
}

static void respond_to_parked(void)
{
    while (!list_is_empty(&node.parked)) {
        call_respond(container_of(list_pop_front(&node.parked), struct call, link));
    }
}

static enum pyr_err echo_frame_bytes(const uint8_t *prefix, size_t *ret_bytes, struct pyr_error *)
{
    *ret_bytes = 4 + (size_t)get_le32(prefix);
    return PYR_OK;
}

static size_t echo_encode_error(const struct broker_node *,
                                const struct pyr_error *error,
                                struct bytes_mut out)
{
    return (size_t)snprintf((char *)out.data, out.count, "%s", error->message);
}

static struct protocol_session *echo_open(struct broker_shard *broker,
                                          const struct protocol_host *host,
                                          void *connection,
                                          const char *address)
{
    struct protocol_session *session = calloc(1, sizeof *session);
    CHECK(session && !broker && address);
    *session = (struct protocol_session){.host = host, .connection = connection};
    node.sessions++;
    return session;
}

static void echo_receive(struct protocol_session *session, const struct broker_frame *frame)
{
    struct call *call = calloc(1, sizeof *call);
    CHECK(call);
    *call = (struct call){.session = session, .frame = *frame};
    session->call_count++;
    node.received++;
    if (node.parks) {
        list_push_back(&node.parked, &call->link);
    } else {
        call_respond(call);
    }
}

static void echo_close(struct protocol_session *session)
{
    session->is_closed = true;
    session_free_if_unused(session);
}

static void echo_give_way(struct protocol_session *)
{
    respond_to_parked();
}

/* -- The node -- */

static void on_refusal(struct broker_shard *, const char *activity, const char *error)
{
    (void)snprintf(node.refusal, sizeof node.refusal, "%s: %s", activity, error);
}

static bool is_overloaded(const struct broker_shard *broker)
{
    return !broker && node.is_overloaded;
}

static void ignore_frame(void *ctx,
                         const struct transport_from *from,
                         struct transport_buffer *frame)
{
    CHECK(!ctx && !from && !frame); /* The transport has no connections. */
}

static struct processor *processor_at(uint32_t index)
{
    return socket_server_processor(node.server, index);
}

static struct socket_server_counters counters(void)
{
    return socket_server_read_counters(node.server);
}

/* Run one iteration of every processor. */
static void step(void)
{
    for (uint32_t index = 0; index < node.options.shard_count; index++) {
        processor_at(index)->retry_ns = 0;
        processor_poll(processor_at(index));
        processor_receive(processor_at(index), node.now_ns);
        processor_flush(processor_at(index));
    }
}

static void pass_ms(uint32_t ms)
{
    for (uint32_t passed = 0; passed < ms; passed += CHANNEL_TICK_MS) {
        node.now_ns += CHANNEL_TICK_MS * NS_PER_MS;
        step();
    }
}

static void node_start(uint32_t shards, uint32_t connections_max)
{
    struct socket_server_options *options = &node.options;
    memset(&node, 0, sizeof node);
    list_init(&node.parked);
    node.protocol = (struct protocol){.name = "echo",
                                      .prefix_bytes = 4,
                                      .frame_bytes = echo_frame_bytes,
                                      .idle_ms = IDLE_MS,
                                      .encode_error = echo_encode_error,
                                      .open = echo_open,
                                      .receive = echo_receive,
                                      .close = echo_close};
    *options = (struct socket_server_options){.connections_max = connections_max,
                                              .shard_count = shards,
                                              .is_overloaded = is_overloaded,
                                              .on_refusal = on_refusal};
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &options->io, nullptr),
              PYR_OK);
    budget_configure(options->io, (struct budget_options){MEMORY_BYTES, .is_exact = true});
    (void)snprintf(node.log_path, sizeof node.log_path, "%s/log", case_dir());
    CHECK_INT(logger_open(options->io,
                          &(struct logger_options){.file = node.log_path, .level = LOGGER_INFO},
                          &options->logger, nullptr),
              PYR_OK);
    const struct transport_options peers = {.io = options->io,
                                            .callbacks = {.on_frame = ignore_frame}};
    CHECK_INT(transport_create(&peers, &options->transport, nullptr), PYR_OK);
    CHECK_INT(socket_server_create(options, &node.server, nullptr), PYR_OK);
    CHECK_INT(port_hold("127.0.0.1:0", &node.port, nullptr), PYR_OK);
    CHECK_INT(socket_server_listen(node.server,
                                   &(struct listen_options){.protocol = &node.protocol},
                                   node.port.address, nullptr),
              PYR_OK);
    port_release(&node.port);
    step();
}

/* Stop the node, and check that its log has @lines lines, the first of which contains @text. */
static void node_stop(int lines, const char *text)
{
    char line[1024];
    int count = 0;
    for (uint32_t index = 0; index < node.options.shard_count; index++) {
        processor_stop(processor_at(index));
    }
    respond_to_parked();
    pass_ms(2 * CHANNEL_ENDING_MS);
    CHECK_INT(node.sessions, 0);
    socket_server_destroy(node.server);
    transport_destroy(node.options.transport);
    logger_close(node.options.logger);
    io_destroy(node.options.io);
    FILE *log = fopen(node.log_path, "re");
    CHECK(log);
    for (; fgets(line, sizeof line, log); count++) {
        CHECK_TEXT(count > 0 || (text && strstr(line, text)) ? text : line, text ? text : "");
    }
    CHECK_INT(fclose(log), 0);
    CHECK(lines < 0 ? count > 0 : count == lines);
}

static uint64_t request_bytes(void)
{
    return budget_read(node.options.io).uses[MEMORY_REQUESTS];
}

/* Let the node itself take all memory except for @bytes and the headroom. */
static void leave_free(int64_t bytes)
{
    int64_t total = (int64_t)budget_read(node.options.io).bytes;

    budget_count_external(node.options.io, MEMORY_EXTERNAL_OVERHEAD,
                          ((int64_t)MEMORY_BYTES / 8 * 7) - total - bytes);
}

/* -- Clients -- */

/* Connect from @host, and wait until the node has admitted or refused the connection. */
static int connect_from(uint32_t host)
{
    const int on = 1;
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(host)};
    struct pollfd listener = {.fd = node.server->listeners[0].stream.fd, .events = POLLIN};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK_INT(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on), 0);
    CHECK_INT(bind(fd, (struct sockaddr *)&name, sizeof name), 0);
    name.sin_addr.s_addr = htonl(HOST_ONE);
    name.sin_port = htons((uint16_t)strtoul(strrchr(node.port.address, ':') + 1, nullptr, 10));
    CHECK_INT(connect(fd, (struct sockaddr *)&name, sizeof name), 0);
    CHECK_INT(poll(&listener, 1, 60000), 1);
    step();
    step();
    return fd;
}

static size_t send_some(int fd, const uint8_t *data, size_t bytes)
{
    ssize_t count = send(fd, data, bytes, MSG_DONTWAIT | MSG_NOSIGNAL);
    CHECK(count >= 0 || errno == EAGAIN);
    return count > 0 ? (size_t)count : 0;
}

static void send_all(int fd, const uint8_t *data, size_t bytes)
{
    size_t sent = 0;
    RUN_UNTIL((sent += send_some(fd, data + sent, bytes - sent)) == bytes);
    step();
}

/* Announce a frame with @bytes after its prefix, and send @sent of them. */
static void send_frame(int fd, uint32_t bytes, size_t sent)
{
    put_le32(stream, bytes);
    send_all(fd, stream, 4 + sent);
}

/* Receive up to @bytes, until the node closes its end. Return the count. */
static size_t receive(int fd, void *to, size_t bytes)
{
    size_t done = 0;
    for (int steps = 0; done < bytes; steps++) {
        ssize_t count = recv(fd, (uint8_t *)to + done, bytes - done, MSG_DONTWAIT);
        CHECK(steps < STEPS_MAX && (count >= 0 || errno == EAGAIN));
        if (count == 0) {
            break;
        }
        done += count > 0 ? (size_t)count : 0;
        step();
    }
    return done;
}

static void check_echo(int fd, uint32_t bytes)
{
    static uint8_t back[1 << 20];
    send_frame(fd, bytes, bytes);
    CHECK_INT(receive(fd, back, 4 + bytes), 4 + bytes);
    CHECK_BYTES(back, stream, 4 + bytes);
}

/* Check that the node sends an error with @text and then closes its end. Close @fd. */
static void check_error(int fd, const char *text)
{
    char message[PYR_ERROR_MESSAGE_MAX] = "";
    (void)receive(fd, message, sizeof message - 1);
    CHECK_TEXT(strstr(message, text) ? text : message, text);
    CHECK_INT(close(fd), 0);
}

/* -- Frames -- */

/* Fill `stream` with random frames, and return their total size. */
static size_t make_frames(struct prng *prng, uint32_t count)
{
    size_t end = 0;
    for (uint32_t index = 0; index < count; index++) {
        size_t bytes = 1 + prng_below(prng, prng_chance(prng, 1, 20) ? 300000 : 700);
        put_le32(stream + end, (uint32_t)bytes);
        for (size_t at = 0; at < bytes; at++) {
            stream[end + 4 + at] = (uint8_t)(at * 7 + index);
        }
        end += 4 + bytes;
    }
    return end;
}

/* CHN-1, CHN-2: whatever the sizes of the reads and writes, and however often reading pauses. */
TEST(socket_server, echoes_frames_from_any_split)
{
    static uint8_t back[STREAM_BYTES];
    struct prng prng = prng_of(case_seed(11), 0);
    node_start(1, 10);
    /* The client reads only after it has sent everything. */
    node.server->pending_bytes_max = node.server->unsent_bytes_max = 2 * (uint64_t)STREAM_BYTES;
    int fd = connect_from(HOST_ONE);
    for (uint64_t round = 0; round < case_scale(24); round++) {
        /* In some rounds, nothing can be read ahead. */
        uint64_t leftover = round % 3 == 2 ? CHANNEL_LEFTOVER_BYTES_MAX : 0;
        size_t end = make_frames(&prng, round == 0 ? 1000 : 100);
        uint64_t most = prng_chance(&prng, 1, 2) ? 400000 : 900;
        processor_at(0)->leftover_bytes += leftover;
        for (size_t sent = 0; sent < end;) {
            size_t count = 1 + prng_below(&prng, most);
            sent += send_some(fd, stream + sent, count < end - sent ? count : end - sent);
            node.is_overloaded = prng_chance(&prng, 1, 4);
            step();
        }
        node.is_overloaded = false;
        CHECK_INT(receive(fd, back, end), end);
        CHECK_BYTES(back, stream, end);
        processor_at(0)->leftover_bytes -= leftover;
        pass_ms(CHANNEL_TICK_MS);
        CHECK_INT(request_bytes(), 0);
    }
    CHECK_INT(counters().bytes_received, counters().bytes_sent);
    CHECK_INT(close(fd), 0);
    node_stop(0, nullptr);
}

TEST(socket_server, exchanges_keepalives)
{
    static const uint8_t zeros[4];
    uint8_t back[4] = {1};
    node_start(1, 10);
    node.protocol.keepalive = (struct bytes){zeros, sizeof zeros};
    int fd = connect_from(HOST_ONE);
    for (int round = 0; round < 8; round++) {
        send_all(fd, zeros, sizeof zeros);
        pass_ms(IDLE_MS / 4);
        CHECK_INT(receive(fd, back, sizeof back), sizeof back);
        CHECK_BYTES(back, zeros, sizeof zeros);
    }
    CHECK_INT(node.received, 0);
    CHECK_INT(close(fd), 0);
    node_stop(0, nullptr);
}

TEST(socket_server, listens_on_a_unix_socket)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    char address[sizeof name.sun_path + 8];
    node_start(1, 10);
    (void)snprintf(name.sun_path, sizeof name.sun_path, "%s/s", case_dir());
    (void)snprintf(address, sizeof address, "ipc://%s", name.sun_path);
    CHECK_INT(socket_server_listen(node.server,
                                   &(struct listen_options){.protocol = &node.protocol},
                                   node.port.address, nullptr),
              PYR_ERR_EXISTS);
    CHECK_INT(socket_server_listen(node.server,
                                   &(struct listen_options){.protocol = &node.protocol}, address,
                                   nullptr),
              PYR_OK);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK_INT(connect(fd, (struct sockaddr *)&name, sizeof name), 0);
    check_echo(fd, 70000);
    CHECK_INT(close(fd), 0);
    node_stop(0, nullptr);
    CHECK(access(name.sun_path, F_OK) != 0);
}

/* -- Pausing -- */

/* CHN-2 */
TEST(socket_server, overload_leaves_each_connection_one_request)
{
    node_start(1, 10);
    int fd = connect_from(HOST_ONE);
    node.is_overloaded = true;
    node.parks = true;
    send_frame(fd, 100, 100);
    send_frame(fd, 100, 100);
    pass_ms(2 * CHANNEL_FRAME_MS);
    CHECK_INT(node.received, 1);
    CHECK(strstr(node.refusal, "queue is full"));
    CHECK(processor_deadline_ns(processor_at(0)) > node.now_ns); /* The shard does not spin. */
    node.is_overloaded = false;
    pass_ms(CHANNEL_TICK_MS);
    CHECK_INT(node.received, 2);
    CHECK_INT(close(fd), 0);
    node_stop(0, nullptr);
}

TEST(socket_server, parked_requests_pause_reading_and_are_not_idle)
{
    enum { COUNT = CHANNEL_PENDING_MAX + 50 };

    node_start(1, 10);
    node.server->pending_bytes_max = CHANNEL_PENDING_BYTES_MAX;
    node.parks = true;
    node.response_bytes = 5;
    int fds[2] = {connect_from(HOST_ONE), connect_from(HOST_ONE)};
    for (size_t index = 0; index < COUNT; index++) {
        put_le32(stream + 5 * index, 1);
    }
    send_all(fds[0], stream, 5 * (size_t)COUNT);
    send_all(fds[1], stream, 5);
    RUN_UNTIL(node.received == CHANNEL_PENDING_MAX + 1);
    pass_ms(2 * CHANNEL_FRAME_MS);
    CHECK(node.received == CHANNEL_PENDING_MAX + 1 && counters().connections == 2 &&
          !counters().is_stalled);
    respond_to_parked();
    RUN_UNTIL(node.received == COUNT + 1);

    /* The node notices a close both while it reads and while it does not. */
    send_all(fds[0], stream, 5 * (size_t)COUNT);
    send_all(fds[1], stream, 5);
    CHECK_INT(shutdown(fds[0], SHUT_WR) + shutdown(fds[1], SHUT_WR), 0);
    pass_ms(CHANNEL_HUNG_UP_MS + 2 * CHANNEL_TICK_MS);
    CHECK_INT(processor_at(0)->socket_count, 0);
    CHECK_INT(close(fds[0]) + close(fds[1]), 0);
    node_stop(0, nullptr);
}

TEST(socket_server, responds_after_the_client_has_closed_its_end)
{
    uint8_t back[200];
    node_start(1, 10);
    node.parks = true;
    int fd = connect_from(HOST_ONE);
    send_frame(fd, 100, 100);
    CHECK_INT(shutdown(fd, SHUT_WR), 0);
    RUN_UNTIL(counters().connections == 0);
    respond_to_parked();
    CHECK_INT(receive(fd, back, sizeof back), 104);
    CHECK_INT(close(fd), 0);
    node_stop(0, nullptr);
}

/* Let the protocol drop the client of the oldest parked request, and release the requests. */
static void disconnect_parked(void)
{
    const struct call *call = LIST_FRONT(&node.parked, struct call, link);
    call->session->host->disconnect(call->session->connection, "bad request");
    respond_to_parked();
    step();
}

TEST(socket_server, drops_a_client_at_once_if_it_has_closed_its_end)
{
    node_start(1, 10);
    node.parks = true;
    int fd = connect_from(HOST_ONE);
    send_frame(fd, 100, 100);
    CHECK_INT(shutdown(fd, SHUT_WR), 0);
    RUN_UNTIL(counters().connections == 0);
    disconnect_parked();
    CHECK_INT(node.sessions, 0);
    CHECK_INT(close(fd), 0);
    node_stop(1, "bad request");
}

TEST(socket_server, waits_for_the_end_of_a_client_that_is_dropped_while_the_node_stops)
{
    node_start(1, 10);
    node.parks = true;
    int fd = connect_from(HOST_ONE);
    send_frame(fd, 100, 100);
    processor_stop(processor_at(0));
    disconnect_parked();
    CHECK_INT(node.sessions, 1);
    CHECK_INT(close(fd), 0);
    RUN_UNTIL(node.sessions == 0);
    node_stop(1, "bad request");
}

/* -- Slow and invalid clients -- */

TEST(socket_server, silent_client_is_dropped)
{
    node_start(1, 10);
    int fd = connect_from(HOST_ONE);
    pass_ms(IDLE_MS);
    CHECK_INT(counters().connections, 1);
    pass_ms(CHANNEL_TICK_MS);
    check_error(fd, "idle timeout");
    node_stop(1, "idle timeout");
}

TEST(socket_server, frame_has_a_deadline)
{
    node_start(1, 10);
    int fd = connect_from(HOST_ONE);
    send_frame(fd, 1 << 20, 0);
    for (int ms = 0; ms <= CHANNEL_FRAME_MS; ms += 1000) {
        CHECK_INT(counters().connections, 1);
        send_all(fd, stream, 1);
        pass_ms(1000);
    }
    check_error(fd, "did not send its request within 30000 ms");
    node_stop(1, "did not send its request");
}

/* The client writes more than the sockets hold before it reads. A reset would fail the write. */
TEST(socket_server, error_survives_unread_input)
{
    node_start(1, 10);
    int fd = connect_from(HOST_ONE);
    send_frame(fd, 12 << 20, 12 << 20);
    CHECK_INT(request_bytes(), 0);
    check_error(fd, "too long");
    node_stop(1, "raise limits.memory");
}

TEST(socket_server, announced_frames_take_little_memory)
{
    int fds[200];
    node_start(1, 1000);
    for (size_t index = 0; index < 200; index++) {
        fds[index] = connect_from(HOST_ONE);
        send_frame(fds[index], 1 << 20, 16);
    }
    CHECK(request_bytes() < 1 << 20);
    int fd = connect_from(HOST_ONE);
    check_echo(fd, 900000);
    CHECK_INT(close(fd), 0);
    for (size_t index = 0; index < 200; index++) {
        CHECK_INT(close(fds[index]), 0);
    }
    node_stop(0, nullptr);
}

/* Clients that together send more than fits must not all end up waiting for a larger buffer. */
TEST(socket_server, partial_frames_do_not_deadlock)
{
    enum { CLIENTS = 40, BYTES = 3 << 20 };

    int fds[CLIENTS];
    size_t sent[CLIENTS] = {0};
    node_start(2, 100);
    node.response_bytes = 8;
    for (size_t index = 0; index < CLIENTS; index++) {
        fds[index] = connect_from(HOST_ONE);
    }
    put_le32(stream, BYTES - 4);
    for (size_t turn = 0; node.received < CLIENTS; turn++) {
        size_t index = turn % CLIENTS;
        size_t left = BYTES - sent[index];
        CHECK(turn < STEPS_MAX);
        sent[index] += send_some(fds[index], stream + sent[index], left < 99999 ? left : 99999);
        step();
    }
    for (size_t index = 0; index < CLIENTS; index++) {
        CHECK_INT(close(fds[index]), 0);
    }
    node_stop(0, nullptr);
}

/* -- Memory -- */

static bool is_starved(void)
{
    return !list_is_empty(&processor_at(0)->starved);
}

/* Without logins, the other clients may share the address of the one that stalls. */
TEST(reclaim, drops_the_largest_slow_sender_first)
{
    enum { BYTES = FRAME_BYTES - 4 };

    node_start(1, 10);
    node.response_bytes = 8;
    int lesser = connect_from(HOST_ONE);
    int slow = connect_from(HOST_ONE);
    int other = connect_from(HOST_ONE);
    int small = connect_from(HOST_ONE);
    leave_free(14 * MIB);
    send_frame(lesser, BYTES / 8, 4000);
    send_frame(slow, BYTES, 4000);
    pass_ms(2 * CHANNEL_PROGRESS_MS);
    CHECK_INT(counters().connections, 4);

    send_frame(other, BYTES, 4000);
    RUN_UNTIL(is_starved());
    send_frame(small, 100, 100);
    RUN_UNTIL(node.received == 1);
    pass_ms(CHANNEL_TICK_MS);
    check_error(slow, "too slow to send its request");
    send_all(other, stream, BYTES - 4000);
    RUN_UNTIL(node.received == 2);
    CHECK_INT(close(other) + close(small) + close(lesser), 0);
    node_stop(1, "too slow to send its request");
}

/* One unread response on each of a few connections, with requests behind it, stopped a node. */
TEST(reclaim, bounds_unread_responses_and_serves_other_accounts)
{
    enum { CLIENTS = 16, REQUESTS = 100 };

    int fds[CLIENTS];
    node_start(1, 100);
    node.response_bytes = 1 << 20;
    for (size_t index = 0; index < REQUESTS; index++) {
        put_le32(stream + 5 * index, 1);
    }
    for (size_t index = 0; index < CLIENTS; index++) {
        fds[index] = connect_from(HOST_ONE);
        leave_free((24 * MIB) - (int64_t)request_bytes());
        send_all(fds[index], stream, 5 * (size_t)REQUESTS);
        node.response_bytes = is_starved() ? 100 : node.response_bytes;
    }
    CHECK(is_starved() && request_bytes() < 23 * MIB);
    node.response_bytes = 0;
    int other = connect_from(HOST_TWO);
    check_echo(other, 500000);

    leave_free(0); /* The kernel may have emptied its send buffers, which would end the shortage. */
    pass_ms(2 * CHANNEL_PROGRESS_MS);
    CHECK(counters().connections <= CLIENTS && counters().connections > CLIENTS / 2);
    check_echo(other, 500000);
    for (size_t index = 0; index < CLIENTS; index++) {
        CHECK_INT(close(fds[index]), 0);
    }
    CHECK_INT(close(other), 0);
    node_stop(-1, "too slow to read its response");
}

TEST(reclaim, limits_and_counts_what_the_kernel_holds)
{
    node_start(1, 10);
    node.response_bytes = 8 << 20;
    int fd = connect_from(HOST_ONE);
    send_frame(fd, 1, 1);
    pass_ms(2 * CHANNEL_TICK_MS);

    uint64_t bytes = budget_read(node.options.io).uses[MEMORY_SEND_BUFFERS];
    CHECK(bytes > 0 && bytes < 256 * KIB);
    CHECK_INT(close(fd), 0);
    RUN_UNTIL(node.sessions == 0);
    CHECK_INT(budget_read(node.options.io).external[MEMORY_EXTERNAL_SOCKETS], 0);
    node_stop(0, nullptr);
}

TEST(reclaim, keeps_a_slow_reader_until_its_account_is_short)
{
    node_start(2, 10);
    node.protocol.idle_ms = 600000;
    node.response_bytes = 16 << 20;
    int fd = connect_from(HOST_ONE);
    send_frame(fd, 1, 1);
    pass_ms(2 * CHANNEL_FRAME_MS);
    CHECK_INT(counters().connections, 1);
    leave_free(3 * MIB);
    pass_ms(CHANNEL_TICK_MS);
    CHECK_INT(node.sessions, 0);
    CHECK_INT(close(fd), 0);
    node_stop(1, "too slow to read its response");
}

TEST(reclaim, ends_long_polls_when_memory_is_short_or_the_shard_is_overloaded)
{
    for (int is_overload = 0; is_overload < 2; is_overload++) {
        node_start(2, 10);
        node.protocol.give_way = echo_give_way;
        node.parks = true;
        int fd = connect_from(HOST_ONE);
        for (int count = 0; count < 3; count++) {
            send_frame(fd, 1, 1);
        }
        RUN_UNTIL(node.received == 3);
        pass_ms(CHANNEL_PROGRESS_MS);
        CHECK(!list_is_empty(&node.parked));

        node.is_overloaded = is_overload;
        leave_free(is_overload ? 32 * MIB : 0);
        pass_ms(CHANNEL_TICK_MS);

        CHECK(list_is_empty(&node.parked) && counters().connections == 1);
        CHECK_INT(close(fd), 0);
        node_stop(0, nullptr);
    }
}

/* Small requests from the reserve must not let one account use it up. */
TEST(reclaim, drops_waiting_connections_of_an_account_that_hoards)
{
    enum { CLIENTS = 100 };

    int fds[CLIENTS];
    node_start(1, 1000);
    node.parks = true;
    int other = connect_from(HOST_TWO);
    leave_free(0);
    for (size_t index = 0; index < CLIENTS; index++) {
        fds[index] = connect_from(HOST_ONE);
        send_frame(fds[index], 16000, 16000);
    }
    int admin = connect_from(HOST_ONE);
    CHECK_INT(node.received, CLIENTS);

    pass_ms(CHANNEL_TICK_MS);

    CHECK(counters().connections < CLIENTS / 2 && counters().connections > CLIENTS / 8);
    respond_to_parked();
    node.parks = false;
    check_echo(other, 100);
    check_echo(admin, 100);
    for (size_t index = 0; index < CLIENTS; index++) {
        CHECK_INT(close(fds[index]), 0);
    }
    CHECK_INT(close(other) + close(admin), 0);
    node_stop(-1, "idle and waiting connections");
}

TEST(socket_server, large_frames_leave_memory_for_the_copies_of_their_records)
{
    int fds[32];
    node_start(1, 100);
    leave_free(32 * MIB);
    for (size_t index = 0; index < COUNT_OF(fds); index++) {
        fds[index] = connect_from(HOST_ONE);
        send_frame(fds[index], MIB, 4000);
    }
    CHECK(is_starved() && request_bytes() > 16 * MIB && request_bytes() < 22 * MIB);
    for (size_t index = 0; index < COUNT_OF(fds); index++) {
        CHECK_INT(close(fds[index]), 0);
    }
    node_stop(0, nullptr);
}

TEST(socket_server, reports_a_long_wait_for_memory_and_ends_a_hopeless_one)
{
    node_start(1, 10);
    int large = connect_from(HOST_ONE);
    leave_free(2 * MIB);
    send_frame(large, 4 * MIB, 4000);
    pass_ms(CHANNEL_STALL_MS / 2);
    CHECK(node.refusal[0] == '\0');
    pass_ms(CHANNEL_STALL_MS);
    CHECK(strstr(node.refusal, "waiting for memory") && !counters().is_stalled);

    leave_free(-MEMORY_BYTES / 16);
    pass_ms(CHANNEL_TICK_MS);
    CHECK(counters().is_stalled);
    leave_free(2 * MIB);
    pass_ms(CHANNEL_FRAME_MS);
    check_error(large, "does not fit into the node's free memory");
    node_stop(1, "raise limits.memory");
}

/* -- Connections -- */

TEST(socket_server, spreads_connections_over_the_shards)
{
    int fds[12];
    node_start(4, 100);
    for (size_t index = 0; index < 12; index++) {
        fds[index] = connect_from(HOST_ONE);
        check_echo(fds[index], 10);
    }
    for (uint32_t index = 0; index < 4; index++) {
        CHECK_INT(processor_request_count(processor_at(index)), 3);
    }
    for (size_t index = 0; index < 12; index++) {
        CHECK_INT(close(fds[index]), 0);
    }
    RUN_UNTIL(counters().connections == 0);
    node_stop(0, nullptr);
}

TEST(socket_server, one_address_cannot_keep_all_connections)
{
    int fds[6];
    node_start(1, 4);
    for (size_t index = 0; index < 6; index++) {
        if (index == 4) {
            check_error(connect_from(HOST_ONE), "the limit is 4");
        }
        fds[index] = connect_from(index < 4 ? HOST_ONE : HOST_TWO);
    }
    check_error(connect_from(HOST_TWO), "the limit is 4"); /* Each address has half. */
    CHECK(strstr(node.refusal, "connection: too many client connections"));
    check_error(fds[3], "the limit is 4");
    check_error(fds[2], "the limit is 4");
    CHECK_INT(counters().connections, 4);
    check_echo(fds[5], 10);
    CHECK_INT(close(fds[0]) + close(fds[1]) + close(fds[4]) + close(fds[5]), 0);
    node_stop(4, "the limit is 4");
}

TEST(socket_server, reports_a_lack_of_descriptors)
{
    struct rlimit limit;
    node_start(1, 10);
    CHECK_INT(getrlimit(RLIMIT_NOFILE, &limit), 0);
    node.server->listeners[0].stream.is_readable = true;
    CHECK_INT(setrlimit(RLIMIT_NOFILE, &(struct rlimit){3, limit.rlim_max}), 0);
    processor_poll(processor_at(0));
    processor_receive(processor_at(0), node.now_ns);
    CHECK_INT(setrlimit(RLIMIT_NOFILE, &limit), 0);
    CHECK(strstr(node.refusal, "too many open files"));
    node_stop(1, "accept_failed");
}

TEST(socket_server, limits_the_open_connections_of_each_address)
{
    node_start(2, 10);
    node.server->options.host_connections_max = 1;
    int first = connect_from(HOST_ONE);
    check_error(connect_from(HOST_ONE), "from this address");
    int other = connect_from(HOST_TWO);
    check_echo(other, 10);

    CHECK_INT(close(first), 0);
    RUN_UNTIL(counters().connections == 1);

    first = connect_from(HOST_ONE); /* Neither the closed nor the refused connection counts. */
    check_echo(first, 10);
    CHECK_INT(close(first) + close(other), 0);
    CHECK(node.refusal[0] == '\0');
    node_stop(1, "from this address");
}
