/* SPDX-License-Identifier: Apache-2.0 */
#include "server/connection/socket_server.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/checksum.h"
#include "base/time_units.h"
#include "io/process.h"
#include "server/connection/channel.h"
#include "server/connection/reclaim.h"
#include "transport/address.h"
#include "transport/socket_address.h"

/* Events and new connections per event loop iteration. */
enum { ACCEPTS_MAX = 64 };

/* One iteration reads at most this many bytes, so that clients cannot delay heartbeats. Each system
 * call and each request counts as some bytes too. */
enum { WORK_BYTES_MAX = 4 << 20, WORK_BYTES_PER_READ = 16 << 10, WORK_BYTES_PER_REQUEST = 1 << 10 };

/* While a shard is overloaded, a connection with more requests than this loses its long polls. */
enum { MODEST_REQUESTS_MAX = 2 };

/* How often a client connection that is waiting for memory tries again. It must poll, because other
 * shards do not wake this one when they free memory. */
#define RETRY_NS (5 * NS_PER_MS)

/* -- Accepting -- */

/* Return the processor (one per shard) that has the fewest sockets. Return NULL if so many sockets
 * are open that a new client cannot be accepted, not even to send it an error. */
static struct processor *least_loaded(const struct socket_server *server)
{
    struct processor *least = server->processors[0];
    uint64_t total = 0;
    for (uint32_t index = 0; index < server->options.shard_count; index++) {
        struct processor *processor = server->processors[index];
        total += processor->socket_count;
        least = processor->socket_count < least->socket_count ? processor : least;
    }
    uint64_t extra = (uint64_t)server->options.shard_count * 2 * CHANNEL_ENDING_MAX;
    return total < server->options.connections_max + extra ? least : nullptr;
}

/* Accept one connection and give it to @processor. Return 0 or an errno value. */
static int accept_one(struct client_listener *listener, struct processor *processor)
{
    const struct socket_server_options *options = &processor->server->options;
    struct io *io = options->io;
    const struct listen_options *own = &listener->options;
    struct socket_address remote = {.bytes = sizeof remote.storage};
    int fd = accept4(listener->stream.fd, (struct sockaddr *)&remote.storage, &remote.bytes,
                     SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
        return errno == ECONNABORTED ? 0 : errno;
    }
    char address[CHANNEL_ADDRESS_BYTES_MAX];
    socket_address_text(&remote, address, sizeof address);
    struct pacer_verdict verdict = {.is_refused = false};
    if (options->pacer && own->tls) {
        verdict = pacer_admit(options->pacer, address, io_now_mono_ns(io));
    }
    if (verdict.must_report) {
        LOG(options->logger, LOGGER_WARNING, "client_paced", LOGGER_STRING("address", address),
            LOGGER_STRING("protocol", listener->options.protocol->name),
            LOGGER_STRING("reason", PACER_CLIENT_REASON));
    }
    if (verdict.is_refused) {
        (void)close(fd);
        return 0;
    }
    struct channel *channel = io_alloc(io, sizeof *channel, alignof(struct channel));
    const struct tls_session_options tls_options = {.requires_cert = own->requires_cert,
                                                    .accepts_cert = own->accepts_cert,
                                                    .pacer = options->pacer,
                                                    .address = channel ? channel->address : nullptr,
                                                    .read_cpu_ns = process_thread_cpu_ns,
                                                    .fd = fd};
    struct tls_session *tls = channel && own->tls ? tls_open(own->tls, &tls_options) : nullptr;
    if (!channel || (own->tls && !tls)) {
        (void)close(fd);
        io_free(io, channel);
        return ENOMEM;
    }
    channel->stream = (struct channel_stream){.tls = tls, .fd = fd};
    channel->stream.phase = tls ? STREAM_HANDSHAKE_WAITING : STREAM_PLAIN;
    channel->processor = processor;
    channel->protocol = own->protocol;
    channel->rules = own->rules;
    memcpy(channel->address, address, sizeof address);
    const char *colon = strrchr(channel->address, ':');
    struct bytes host = {(const uint8_t *)channel->address,
                         colon ? (size_t)(colon - channel->address) : strlen(channel->address)};
    channel->host_bytes = (uint32_t)host.count;
    channel->host = checksum_crc32c(0, host) % SOCKET_SERVER_HOSTS;

    /* A new socket is already writable, so EPOLLOUT fires at once. That event tells the thread that
     * polls @processor's sockets to start serving this connection. */
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                                .data.ptr = channel};
    (void)atomic_fetch_add(&processor->socket_count, 1);
    int error = epoll_ctl(processor->epoll, EPOLL_CTL_ADD, fd, &event) == 0 ? 0 : errno;
    if (error != 0) {
        (void)atomic_fetch_sub(&processor->socket_count, 1);
        tls_close(tls);
        (void)close(fd);
        io_free(io, channel);
    }
    return error;
}

static bool can_accept(const struct client_listener *listener)
{
    return listener->stream.is_readable && !listener->has_failed;
}

static void accept_some(struct processor *acceptor, struct client_listener *listener)
{
    struct socket_server *server = acceptor->server;
    for (int count = 0; count < ACCEPTS_MAX && can_accept(listener); count++) {
        struct processor *processor = least_loaded(server);
        bool has_space = processor && !process_lacks_files(server->options.files_reserved);
        int error = has_space ? accept_one(listener, processor) : EMFILE;
        listener->stream.is_readable = error != EAGAIN;
        listener->has_failed = error != 0 && error != EAGAIN;
        if (listener->has_failed) {
            server->options.on_refusal(
                acceptor->broker, "connection",
                error == EMFILE ? "too many open files or sockets; close some connections, or "
                                  "raise ulimit -n and limits.connections"
                                : socket_error_text(error));
            LOG(server->options.logger, LOGGER_WARNING, "accept_failed",
                LOGGER_STRING("protocol", listener->options.protocol->name),
                LOGGER_STRING("reason", socket_error_text(error)));
        }
    }
}

/* Return the number of listeners that @processor accepts on. */
static uint32_t listener_count_of(const struct processor *processor)
{
    return processor == processor->server->processors[0] ? processor->server->listener_count : 0;
}

/* If an IP address other than @host has more than half of the connections, return its newest
 * channel on @processor. Otherwise return NULL. */
static struct channel *find_victim(struct processor *processor, uint32_t host)
{
    struct socket_server *server = processor->server;
    uint32_t half = server->options.connections_max > 1 ? server->options.connections_max / 2 : 1;
    uint32_t majority = 0;
    while (majority < SOCKET_SERVER_HOSTS && server->host_counts[majority] <= half) {
        majority++;
    }
    if (majority == SOCKET_SERVER_HOSTS || majority == host) {
        return nullptr;
    }
    const struct list_node *end = &processor->channels.sentinel;
    for (struct list_node *node = end->previous; node != end; node = node->previous) {
        struct channel *channel = container_of(node, struct channel, link);
        if (channel->state == CHANNEL_OPEN && channel->host == majority) {
            return channel;
        }
    }
    return nullptr;
}

/* Take over the new @channel, and apply the connection limit. */
static void admit(struct processor *processor, struct channel *channel)
{
    uint32_t count_max = processor->server->options.connections_max;
    uint32_t host_max = processor->server->options.host_connections_max;
    struct pyr_error error;
    bool is_refused = atomic_fetch_add(&processor->server->open_count, 1) >= count_max;
    (void)atomic_fetch_add(&processor->server->kafka_count, channel->protocol == &protocol_kafka);
    if (processor->is_stopping) {
        err_fill(&error, PYR_ERR_CLOSED, "the node is stopping");
        is_refused = true;
    } else if (!budget_admits_reserve(processor->server->options.io, SOCKET_MEMORY_BYTES_MIN)) {
        err_fill(&error, PYR_ERR_BUSY,
                 "the node has no memory for another connection; retry, or raise limits.memory");
        processor->server->options.on_refusal(processor->broker, "connection", error.message);
        is_refused = true;
    } else if (host_max > 0 && processor->server->host_counts[channel->host] >= host_max) {
        err_fill(&error, PYR_ERR_BUSY,
                 "too many connections from this address: the limit is %" PRIu32
                 "; close some, or raise limits.connections_per_address",
                 host_max);
        is_refused = true;
    } else if (is_refused) {
        struct channel *victim = find_victim(processor, channel->host);
        err_fill(&error, PYR_ERR_BUSY,
                 "too many client connections: the limit is %" PRIu32 "; close some, or raise "
                 "limits.connections",
                 count_max);
        if (victim) {
            channel_reject(victim, &error);
            is_refused = false;
        } else {
            processor->server->options.on_refusal(processor->broker, "connection", error.message);
        }
    }
    channel_open(channel, is_refused ? &error : nullptr);
    reclaim_count(channel);
    reclaim_after_growth(processor);
}

/* -- The event loop -- */

void processor_poll(struct processor *processor)
{
    struct epoll_event events[EPOLL_BATCH_EVENTS_MAX];
    uint32_t count = epoll_batch_take(&processor->batch, processor->epoll, events);
    for (uint32_t index = 0; index < count; index++) {
        struct channel_stream *stream = events[index].data.ptr;
        uint32_t flags = events[index].events;
        stream->has_hung_up |= (flags & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
        stream->is_readable |= (flags & EPOLLIN) != 0 || stream->has_hung_up;
        stream->is_writable |= (flags & (EPOLLOUT | EPOLLHUP | EPOLLERR)) != 0;
        if (stream->is_listener) {
            continue;
        }
        struct channel *channel = container_of(stream, struct channel, stream);
        if (channel->state == CHANNEL_NEW) {
            admit(processor, channel);
        }
        channel_wake(channel);
    }
}

/* Read each readable client connection once. Stop early after WORK_BYTES_MAX of work. */
static void read_channels(struct processor *processor)
{
    uint64_t work = 0;
    while (work < WORK_BYTES_MAX && !list_is_empty(&processor->readable)) {
        struct list_node *node = list_pop_front(&processor->readable);
        uint64_t before = processor->request_count;
        work += channel_read(container_of(node, struct channel, read_link));
        work += WORK_BYTES_PER_READ + (processor->request_count - before) * WORK_BYTES_PER_REQUEST;
        reclaim_after_growth(processor);
    }
}

/* Let each channel that waits for memory try again. Those that fail keep their order. */
static void retry_starved(struct processor *processor)
{
    struct list waiting = {0};
    for (struct list_node *node; (node = list_pop_front(&processor->starved));) {
        list_push_back(&waiting, node);
    }
    while (!list_is_empty(&waiting)) {
        (void)channel_read(container_of(list_pop_front(&waiting), struct channel, read_link));
    }
}

/* Return whether @channel waits for more memory than the node could free for it. */
static bool is_hopeless(const struct channel *channel)
{
    struct io *io = channel->memory.io;
    const struct budget_totals totals = budget_read(io);
    uint64_t attainable = budget_available(io, ACCOUNT_NODE, MEMORY_REQUESTS) +
                          totals.uses[MEMORY_REQUESTS] + totals.uses[MEMORY_WORKERS];

    return channel->frame_bytes > CLIENT_SMALL_FRAME_BYTES && attainable < channel->frame_bytes;
}

/* Report it if a channel has waited long for memory or for the shard. The node counts as stalled
 * only if its reserve is used up, because any user can exhaust its own share. */
static void check_starved(struct processor *processor)
{
    const struct socket_server_options *options = &processor->server->options;
    struct channel *oldest = LIST_FRONT(&processor->starved, struct channel, read_link);
    bool is_late = oldest && oldest->paused_ms > CHANNEL_STALL_MS;
    struct pyr_error error;

    processor->is_stalled =
        is_late && !budget_admits_reserve(options->io, CLIENT_SMALL_FRAME_BYTES);
    if (!is_late) {
        return;
    }
    options->on_refusal(
        processor->broker, "client",
        options->is_overloaded(processor->broker)
            ? "requests stay unread because a shard's queue is full; reduce the load"
            : "requests are waiting for memory; reduce the load, or raise limits.memory");
    if (oldest->paused_ms > CHANNEL_FRAME_MS && is_hopeless(oldest)) {
        err_fill(&error, PYR_ERR_NO_MEMORY,
                 "a request of %" PRIu32 " bytes does not fit into the node's free memory; "
                 "send less at a time, or raise limits.memory",
                 oldest->frame_bytes);
        channel_reject(oldest, &error);
    }
}

static void tick(struct processor *processor)
{
    struct socket_server *server = processor->server;
    bool is_overloaded = server->options.is_overloaded(processor->broker);
    LIST_FOREACH (node, &processor->channels) {
        struct channel *channel = container_of(node, struct channel, link);
        channel_tick(channel);
        if (is_overloaded && channel->state == CHANNEL_OPEN && channel->protocol->give_way &&
            channel->pending_count > MODEST_REQUESTS_MAX) {
            channel->protocol->give_way(channel->session);
        }
    }
    if (processor == server->processors[0]) {
        socket_set_tick(&server->sockets);
    }
    request_pool_resize(&processor->pool);
    reclaim_memory(processor);
    check_starved(processor);
    if (processor->request_count == processor->request_count_seen) {
        request_pool_trim(&processor->pool);
    }
    processor->request_count_seen = processor->request_count;
    for (uint32_t index = 0; index < listener_count_of(processor); index++) {
        server->listeners[index].has_failed = false;
    }
}

void processor_receive(struct processor *processor, uint64_t now_ns)
{
    if (now_ns >= processor->retry_ns) {
        processor->retry_ns = now_ns + RETRY_NS;
        retry_starved(processor);
    }
    read_channels(processor);
    if (now_ns >= processor->tick_ns) {
        processor->tick_ns = now_ns + CHANNEL_TICK_MS * NS_PER_MS;
        tick(processor);
    }
    for (uint32_t index = 0; index < listener_count_of(processor); index++) {
        accept_some(processor, &processor->server->listeners[index]);
    }
}

void processor_flush(struct processor *processor)
{
    /* channel_flush may put a client connection back on this list. Stop at the current last
     * element, so that such a connection waits for the next event loop iteration. */
    const struct list_node *last = list_last(&processor->unflushed);
    for (bool is_done = !last; !is_done;) {
        struct list_node *node = list_pop_front(&processor->unflushed);
        is_done = node == last;
        channel_flush(container_of(node, struct channel, flush_link));
        reclaim_after_growth(processor);
    }
    if (!processor->handshake && !list_is_empty(&processor->handshaking)) {
        channel_start_handshake(
            container_of(list_pop_front(&processor->handshaking), struct channel, read_link));
    }
}

uint64_t processor_deadline_ns(struct processor *processor)
{
    bool has_work = !list_is_empty(&processor->unflushed) || !list_is_empty(&processor->readable);
    bool needs_tick = !list_is_empty(&processor->channels) || processor->pool.cached_bytes > 0;
    for (uint32_t index = 0; index < listener_count_of(processor); index++) {
        has_work |= can_accept(&processor->server->listeners[index]);
        needs_tick |= processor->server->listeners[index].has_failed;
    }
    if (has_work || !list_is_empty(&processor->starved)) {
        return has_work ? 0 : processor->retry_ns;
    }
    return needs_tick ? processor->tick_ns : IO_TIME_NEVER;
}

void processor_start(struct processor *processor, struct broker_shard *broker)
{
    processor->broker = broker;
}

static void close_listeners(struct socket_server *server)
{
    for (; server->listener_count > 0; server->listener_count--) {
        struct client_listener *listener = &server->listeners[server->listener_count - 1];
        (void)epoll_ctl(server->processors[0]->epoll, EPOLL_CTL_DEL, listener->stream.fd, nullptr);
        (void)close(listener->stream.fd);
        if (listener->path[0] != '\0') {
            (void)unlink(listener->path); /* The file may already be gone. */
        }
    }
}

bool processor_sees_kafka_clients(const struct processor *processor)
{
    return processor->server->kafka_count > 0;
}

void processor_stop_accepting(struct processor *processor)
{
    if (listener_count_of(processor) > 0) {
        close_listeners(processor->server);
    }
}

void processor_stop(struct processor *processor)
{
    processor->is_stopping = true;
    processor_stop_accepting(processor);
    LIST_FOREACH (node, &processor->channels) {
        struct channel *channel = container_of(node, struct channel, link);
        if (channel->state == CHANNEL_OPEN) {
            channel_finish(channel, CHANNEL_ENDING_MS / 2, "the node is stopping");
        }
    }
}

struct epoll_batch *processor_batch(struct processor *processor)
{
    return &processor->batch;
}

int processor_fd(const struct processor *processor)
{
    return processor->epoll;
}

void processor_release_buffers(struct processor *processor)
{
    request_pool_trim(&processor->pool);
    transport_trim(processor->server->options.transport);
}

uint64_t processor_request_count(const struct processor *processor)
{
    return processor->request_count;
}

bool processor_is_empty(const struct processor *processor)
{
    return processor->socket_count == 0 && list_is_empty(&processor->channels);
}

/* -- The server -- */

static int processor_create(struct socket_server *server, uint32_t index)
{
    struct processor *processor =
        io_alloc(server->options.io, sizeof *processor, alignof(struct processor));
    if (!processor) {
        return ENOMEM;
    }
    server->processors[index] = processor;
    processor->server = server;
    processor->pool.io = server->options.io;
    list_init(&processor->channels);
    processor->epoll = epoll_create1(EPOLL_CLOEXEC);
    return processor->epoll >= 0 ? 0 : errno;
}

enum pyr_err socket_server_create(const struct socket_server_options *options,
                                  struct socket_server **ret_server,
                                  struct pyr_error *reterr)
{
    struct socket_server *server =
        io_alloc(options->io, sizeof *server, alignof(struct socket_server));
    int error = 0;
    if (!server) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for client connections");
    }
    server->options = *options;
    socket_set_init(&server->sockets, options->io, options->files_reserved);
    uint64_t window_bytes = budget_fraction(options->io, FRACTION_CLIENT_WINDOW);
    server->frame_bytes_max = client_frame_bytes_max(options->io);
    server->pending_bytes_max = MIN(CHANNEL_PENDING_BYTES_MAX, window_bytes);
    server->unsent_bytes_max = MIN(CHANNEL_UNSENT_BYTES_MAX, window_bytes);
    for (uint32_t index = 0; index < options->shard_count && error == 0; index++) {
        error = processor_create(server, index);
    }
    if (error != 0) {
        socket_server_destroy(server);
        return err_set_errno(reterr, error, "prepare the shards for client connections");
    }
    *ret_server = server;
    return PYR_OK;
}

enum pyr_err socket_server_listen(struct socket_server *server,
                                  const struct listen_options *options,
                                  const char *address,
                                  struct pyr_error *reterr)
{
    struct address parsed;
    int error = 0;
    int fd = -1;
    ASSERT(server->listener_count < SOCKET_SERVER_LISTENERS);
    TRY(address_parse(address, &parsed, reterr));
    for (uint32_t index = 0; index < parsed.url_count && fd < 0 && error != EADDRINUSE; index++) {
        error = socket_listen_at(parsed.urls[index], &fd);
    }
    if (fd < 0) {
        return err_set(reterr, error == EADDRINUSE ? PYR_ERR_EXISTS : PYR_ERR_IO,
                       "listen at '%s': %s", address, socket_error_text(error));
    }
    socket_memory_prepare_listener(server->options.io, fd);
    const char *path = socket_path(parsed.urls[0]);
    struct client_listener *listener = &server->listeners[server->listener_count];
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.ptr = &listener->stream};
    listener->stream = (struct channel_stream){.fd = fd, .is_listener = true};
    listener->options = *options;
    (void)snprintf(listener->path, sizeof listener->path, "%.*s", (int)sizeof listener->path - 1,
                   path ? path : "");
    server->listener_count++;
    if (epoll_ctl(server->processors[0]->epoll, EPOLL_CTL_ADD, fd, &event) == 0) {
        return PYR_OK;
    }
    return err_set_errno(reterr, errno, "listen at '%s'", address);
}

void socket_server_add_ipv6_loopback(struct socket_server *server, const struct protocol *protocol)
{
    const uint32_t count = server->listener_count;

    for (uint32_t index = 0; index < count; index++) {
        const struct client_listener *listener = &server->listeners[index];
        const struct socket_address bound = socket_local_address(listener->stream.fd);
        if (listener->options.protocol != protocol || !socket_is_ipv4_localhost(&bound)) {
            continue;
        }
        char address[sizeof "[::1]:65535"];
        struct pyr_error error;
        (void)snprintf(address, sizeof address, "[::1]:%u", socket_port(&bound));
        if (socket_server_listen(server, &listener->options, address, &error) != PYR_OK) {
            LOG(server->options.logger, LOGGER_DEBUG, "ipv6_loopback_skipped",
                LOGGER_STRING("reason", error.message));
        }
    }
}

void socket_server_destroy(struct socket_server *server)
{
    if (!server) {
        return;
    }
    close_listeners(server);
    for (uint32_t index = 0; index < server->options.shard_count && server->processors[index];
         index++) {
        struct processor *processor = server->processors[index];
        ASSERT(processor_is_empty(processor));
        request_pool_trim(&processor->pool);
        if (processor->epoll >= 0) {
            (void)close(processor->epoll);
        }
        io_free(server->options.io, processor);
    }
    socket_set_deinit(&server->sockets);
    io_free(server->options.io, server);
}

struct socket_set *socket_server_sockets(struct socket_server *server)
{
    return &server->sockets;
}

struct processor *socket_server_processor(struct socket_server *server, uint32_t index)
{
    return server->processors[index];
}

struct socket_server_counters socket_server_read_counters(const struct socket_server *server)
{
    struct socket_server_counters counters = {.connections = server->open_count};
    for (uint32_t index = 0; index < server->options.shard_count; index++) {
        const struct processor *processor = server->processors[index];
        counters.bytes_received += processor->bytes_received;
        counters.bytes_sent += processor->bytes_sent;
        counters.is_stalled |= processor->is_stalled;
    }
    return counters;
}

void socket_server_set_limits(struct socket_server *server,
                              uint32_t connections_max,
                              uint32_t host_connections_max)
{
    server->options.connections_max = connections_max;
    server->options.host_connections_max = host_connections_max;
}
