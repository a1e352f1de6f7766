/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transport's lifecycle and connection table.
 *
 * A connection ID is an increasing serial number with the table index in its low bits. A connection
 * is found without a lock, and its ID is then verified under its own lock.
 */
#include "transport/transport.h"

#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/time_units.h"
#include "io/io.h"
#include "io/process.h"
#include "io/system.h"
#include "transport/internal.h"
#include "transport/tls_stream.h"

/* How often transport_stop rechecks connections that have not closed yet. */
#define STOP_POLL_NS (10 * NS_PER_MS)

/* -- Buffers -- */

struct transport_buffer *transport_buffer_acquire(struct transport *transport, size_t count)
{
    return transport_lane_acquire(transport, TRANSPORT_LANE_CONTROL, count);
}

struct transport_buffer *transport_lane_acquire(struct transport *transport,
                                                uint32_t lane,
                                                size_t count)
{
    ASSERT(lane < transport->lane_count);
    return pool_acquire(&transport->lanes[lane].pool, count, POOL_SENT);
}

void transport_trim(struct transport *transport)
{
    pool_budget_trim(&transport->budget);
}

struct transport_buffer *transport_buffer_retain(struct transport_buffer *buffer)
{
    uint32_t before =
        atomic_fetch_add_explicit(&pool_buffer_of(buffer)->ref_count, 1, memory_order_relaxed);
    ASSERT(before > 0); /* POOL-2 */
    return buffer;
}

void transport_set_account(struct transport *transport, uint64_t account)
{
    transport->account = account;
}

void transport_buffer_release(struct transport_buffer *buffer)
{
    if (!buffer) {
        return;
    }
    uint32_t bytes = 0;
    struct lane *lane = container_of(pool_buffer_of(buffer)->pool, struct lane, pool);
    struct connection *origin = pool_release(buffer, &bytes);
    if (origin) {
        connection_on_buffer_released(origin, bytes);
    }
    if (atomic_load_explicit(&lane->is_starved, memory_order_relaxed) &&
        atomic_exchange(&lane->is_starved, false)) {
        transport_wake(lane->transport);
    }
}

/* -- Wakeups -- */

void transport_wake(struct transport *transport)
{
    io_mutex_lock(&transport->lock);
    transport->has_work = true;
    (void)pthread_cond_broadcast(&transport->wakeup);
    io_mutex_unlock(&transport->lock);
}

void transport_wait(struct transport *transport, uint64_t until_ns)
{
    io_mutex_wait(&transport->lock, &transport->wakeup, until_ns);
}

/* -- The table of connections -- */

struct connection *transport_find(const struct transport *transport, uint64_t id)
{
    uint32_t index = (uint32_t)(id & ((1U << CONNECTION_INDEX_BITS) - 1));

    return index < transport->slots_max ? atomic_load(&transport->slots[index]) : nullptr;
}

/* Allocate a connection and append it to the transport's connection table (`slots`). The caller
 * holds the transport's lock. Return NULL if the table is full or memory runs out. */
static struct connection *slot_create(struct transport *transport)
{
    if (transport->slot_count == transport->slots_max) {
        return nullptr;
    }
    struct connection *connection =
        io_alloc(transport->io, sizeof *connection, POOL_CACHE_LINE_BYTES);
    if (!connection) {
        return nullptr;
    }
    connection_init(connection, transport, transport->slot_count);
    atomic_store(&transport->slots[transport->slot_count++], connection);
    return connection;
}

/* Take a free slot, or return NULL. The caller holds the transport's lock. Skip a slot whose last
 * connection has unreleased or unflushed frames, or is queued for a poller: its shard may be
 * stalled, and would stall the new connection too. */
static struct connection *slot_reuse(struct transport *transport)
{
    for (uint32_t i = transport->free_count; i-- > 0;) {
        struct connection *connection = transport->slots[transport->free_slots[i]];
        if (connection->window_used == 0 && !connection->is_listed &&
            !connection->stream.watch.is_kicked) {
            transport->free_slots[i] = transport->free_slots[--transport->free_count];
            return connection;
        }
    }
    return nullptr;
}

static uint32_t connections_max(const struct transport *transport, enum transport_kind kind)
{
    uint32_t incoming = transport->limits.connections_max;

    return kind == TRANSPORT_PEER_IN ? incoming : MAX(incoming, TRANSPORT_OUTBOUND_MIN);
}

bool transport_has_spare_connection(struct transport *transport, enum transport_kind kind)
{
    io_mutex_lock(&transport->lock);
    bool has_spare = transport->open_counts[kind] < connections_max(transport, kind) / 4 * 3;
    io_mutex_unlock(&transport->lock);
    return has_spare;
}

/* Find a slot for a connection of @kind, and store the connection's ID. Return NULL at the
 * limit. */
static struct connection *slot_acquire(struct transport *transport,
                                       enum transport_kind kind,
                                       uint64_t *ret_id)
{
    struct connection *connection = nullptr;

    io_mutex_lock(&transport->lock);
    if (!transport->is_stopping &&
        transport->open_counts[kind] < connections_max(transport, kind)) {
        connection = slot_reuse(transport);
        connection = connection ? connection : slot_create(transport);
    }
    if (connection) {
        *ret_id = ++transport->serial << CONNECTION_INDEX_BITS | connection->index;
        connection->kind = kind;
        connection->stream.watch.poller = transport->lanes[TRANSPORT_LANE_CONTROL].poller;
        transport->open_count++;
        transport->open_counts[kind]++;
    }
    io_mutex_unlock(&transport->lock);
    return connection;
}

static void on_handshake_due(void *ctx)
{
    const struct connection *connection = ctx;
    transport_wake(connection->transport);
}

uint64_t transport_open(struct transport *transport, const struct connection_options *options)
{
    uint64_t id = 0;
    struct connection *connection = slot_acquire(transport, options->kind, &id);

    if (connection && stream_open(&connection->stream, options->socket) != PYR_OK) {
        transport_uncount(transport, connection);
        transport_free_slot(transport, connection);
        connection = nullptr;
    }
    if (!connection) {
        (void)atomic_fetch_add(&transport->counters.refused, 1);
        stream_socket_free(options->socket);
        return 0;
    }
    const struct tls_session_options tls = {
        .host = options->host,
        .node = options->node.value,
        .requires_cert = true,
        .pacer = options->kind == TRANSPORT_PEER_IN ? &transport->listener.pacer : nullptr,
        .address = connection->address,
        .read_cpu_ns = process_thread_cpu_ns};
    if (transport->tls && !tls_stream_open(&connection->stream, transport->io, transport->tls, tls,
                                           on_handshake_due)) {
        stream_end(&connection->stream);
        transport_uncount(transport, connection);
        transport_free_slot(transport, connection);
        return 0;
    }
    connection_open(connection, id, options);
    return id;
}

bool transport_assign_lane(struct transport *transport,
                           struct connection_id connection,
                           uint32_t lane)
{
    struct connection *found = transport_find(transport, connection.value);
    ASSERT(!found->is_established && lane < transport->lane_count);

    if (!transport_has_spare_connection(transport, TRANSPORT_PEER_IN)) {
        return false;
    }
    found->lane = &transport->lanes[lane];
    found->reader.pool = &transport->lanes[lane].pool;
    io_mutex_lock(&found->lock); /* connection_check also moves the watch. */
    watch_move(&found->stream.watch, transport->lanes[lane].poller);
    io_mutex_unlock(&found->lock);
    return true;
}

void transport_uncount(struct transport *transport, const struct connection *connection)
{
    io_mutex_lock(&transport->lock);
    ASSERT(transport->open_counts[connection->kind] > 0);
    transport->open_counts[connection->kind]--;
    io_mutex_unlock(&transport->lock);
}

void transport_free_slot(struct transport *transport, struct connection *connection)
{
    io_mutex_lock(&transport->lock);
    ASSERT(transport->open_count > 0);
    transport->open_count--;
    transport->free_slots[transport->free_count++] = connection->index;
    if (transport->is_stopping) {
        (void)pthread_cond_broadcast(&transport->wakeup);
    }
    io_mutex_unlock(&transport->lock);
}

/* -- Coalescing writes -- */

void transport_defer_flush(struct connection *connection)
{
    struct lane *lane = connection->lane;
    if (atomic_exchange(&connection->is_listed, true)) {
        /* The connection is already queued for transport_flush, which will also send the new
         * frames. */
        return;
    }
    struct connection *next = atomic_load(&lane->listed);
    do {
        connection->listed_next = next;
    } while (!atomic_compare_exchange_weak(&lane->listed, &next, connection));
}

/* Detach and return the list of connections with frames to flush, oldest first. */
static struct connection *listed_take(struct lane *lane)
{
    struct connection *first = nullptr;
    struct connection *connection = atomic_exchange(&lane->listed, nullptr);

    while (connection) {
        struct connection *next = connection->listed_next;
        connection->listed_next = first;
        first = connection;
        connection = next;
    }
    return first;
}

static void lane_flush(struct lane *lane)
{
    if (!atomic_load_explicit(&lane->listed, memory_order_relaxed)) {
        return;
    }
    struct connection *connection = listed_take(lane);
    while (connection) {
        struct connection *next = connection->listed_next;
        ASSERT(connection->is_listed);
        atomic_store(&connection->is_listed, false);
        connection_flush(connection);
        connection = next;
    }
}

void transport_flush(struct transport *transport, uint32_t lane)
{
    lane_flush(&transport->lanes[TRANSPORT_LANE_CONTROL]);
    lane_flush(&transport->lanes[lane]);
}

/* -- Creating -- */

static struct transport_limits limits_with_defaults(struct transport_limits limits)
{
    if (limits.buffer_bytes_max == 0) {
        limits.buffer_bytes_max = TRANSPORT_BUFFER_BYTES_DEFAULT;
    }
    if (limits.window_bytes == 0) {
        limits.window_bytes = TRANSPORT_WINDOW_BYTES_DEFAULT;
    }
    if (limits.pending_bytes_max == 0) {
        limits.pending_bytes_max = TRANSPORT_PENDING_BYTES_DEFAULT;
    }
    if (limits.connections_max == 0) {
        limits.connections_max = TRANSPORT_CONNECTIONS_DEFAULT;
    }
    if (limits.frame_bytes_max == 0) {
        limits.frame_bytes_max = FRAME_BYTES_MAX;
    }
    if (limits.idle_ms == 0) {
        limits.idle_ms = TRANSPORT_IDLE_MS_DEFAULT;
    }
    if (limits.retry_ms_min == 0) {
        limits.retry_ms_min = TRANSPORT_RETRY_MS_MIN_DEFAULT;
    }
    if (limits.retry_ms_max == 0) {
        limits.retry_ms_max = TRANSPORT_RETRY_MS_MAX_DEFAULT;
    }
    return limits;
}

static enum pyr_err limits_check(const struct transport_limits *limits, struct pyr_error *reterr)
{
    if (limits->connections_max > TRANSPORT_CONNECTIONS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "too many connections: %u (maximum %d)",
                       limits->connections_max, TRANSPORT_CONNECTIONS_MAX);
    }
    if (limits->frame_bytes_max < TRANSPORT_HANDSHAKE_BYTES_MAX || limits->frame_bytes_max > GIB) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid frame size limit %u: must be %u bytes to 1 GiB",
                       limits->frame_bytes_max, TRANSPORT_HANDSHAKE_BYTES_MAX);
    }
    uint64_t received_bytes_max = limits->buffer_bytes_max / 4 * TRANSPORT_RECEIVED_QUARTERS;
    if (received_bytes_max / 2 < limits->frame_bytes_max) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a buffer limit of %llu bytes is too small for frames of %u bytes",
                       (unsigned long long)limits->buffer_bytes_max, limits->frame_bytes_max);
    }
    return PYR_OK;
}

static void for_each_poller(struct transport *transport, void (*action)(struct poller *poller))
{
    for (uint32_t i = 0; i < transport->lane_count && transport->lanes[i].poller; i++) {
        action(transport->lanes[i].poller);
    }
}

/* Initialize the locks, and start the pollers and the housekeeper. */
static enum pyr_err transport_start(struct transport *transport, struct pyr_error *reterr)
{
    pthread_condattr_t attributes;
    uint32_t poller_count = transport->lane_count > 2 ? transport->lane_count : 1;

    for (uint32_t i = 0; i < poller_count; i++) {
        TRY(poller_start(transport->io, &transport->lanes[i].poller, reterr));
    }

    io_mutex_init(&transport->lock, transport->io, USAGE_SITE_TRANSPORT);
    (void)pthread_condattr_init(&attributes);
    (void)pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    (void)pthread_cond_init(&transport->wakeup, &attributes);
    (void)pthread_condattr_destroy(&attributes);

    int error = kernel_thread_start(&transport->housekeeper, "pyr-transport",
                                    transport_housekeeper_run, transport);
    if (error != 0) {
        (void)pthread_cond_destroy(&transport->wakeup);
        io_mutex_deinit(&transport->lock);
        return err_set_errno(reterr, error, "start the transport's thread");
    }
    return PYR_OK;
}

static void transport_free(struct transport *transport)
{
    struct io *io = transport->io;
    ASSERT(transport->open_count == 0);

    for_each_poller(transport, poller_destroy);
    tls_context_release(transport->tls);
    transport_buffer_release(transport->heartbeat);
    for (uint32_t i = 0; i < transport->lane_count; i++) {
        pool_deinit(&transport->lanes[i].pool);
    }
    ASSERT(transport->budget.bytes == 0);
    io_free(io, transport->free_slots);
    io_free(io, transport->slots);
    io_free(io, transport);
}

enum pyr_err transport_create(const struct transport_options *options,
                              struct transport **ret_transport,
                              struct pyr_error *reterr)
{
    struct transport_limits limits = limits_with_defaults(options->limits);
    TRY(limits_check(&limits, reterr));
    struct io *io = options->io;
    uint32_t lane_count = options->shard_count + 1;
    struct transport *transport = io_alloc(io, sizeof *transport + lane_count * sizeof(struct lane),
                                           alignof(struct transport));
    if (!transport) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a transport");
    }
    transport->io = io;
    transport->limits = limits;
    transport->callbacks = options->callbacks;
    transport->tls = tls_context_retain(options->tls);
    transport->prng = prng_of(io_random_seed(io), 0);
    transport->slots_max = connections_max(transport, TRANSPORT_PEER_IN) +
                           connections_max(transport, TRANSPORT_PEER_OUT) +
                           connections_max(transport, TRANSPORT_SERVER);
    transport->budget.bytes_max = limits.buffer_bytes_max;
    transport->lane_count = lane_count;
    for (uint32_t i = 0; i < lane_count; i++) {
        transport->lanes[i].transport = transport;
        transport->lanes[i].index = i;
        pool_init(&transport->lanes[i].pool, io, &transport->budget, lane_count);
    }
    transport->slots =
        io_alloc(io, transport->slots_max * sizeof *transport->slots, alignof(void *));
    transport->free_slots =
        io_alloc(io, transport->slots_max * sizeof *transport->free_slots, alignof(uint32_t));
    transport->heartbeat = transport_buffer_acquire(transport, FRAME_READER_PREFIX_BYTES);
    if (!transport->slots || !transport->free_slots || !transport->heartbeat) {
        transport_free(transport);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a transport");
    }
    put_le32(transport->heartbeat->data, 0);
    bool is_nng = options->backend == TRANSPORT_BACKEND_NNG;
    transport->tcp_backend = is_nng ? &nng_stream_ops : &socket_stream_ops;
    enum pyr_err err = transport_start(transport, reterr);
    if (err != PYR_OK) {
        for_each_poller(transport, poller_stop);
        transport_free(transport);
        return err;
    }
    *ret_transport = transport;
    return PYR_OK;
}

/* -- Stopping -- */

/* Close all connections and wait until they are finalized. */
static void connections_stop(struct transport *transport)
{
    ASSERT(transport->is_stopping);

    io_mutex_lock(&transport->lock);
    while (transport->open_count > 0 || transport->connecting > 0) {
        uint32_t slot_count = transport->slot_count;
        io_mutex_unlock(&transport->lock);
        for (uint32_t i = 0; i < slot_count; i++) {
            struct connection *connection = transport->slots[i];
            connection_close(connection, connection->id, "shutting down", true);
        }
        uint64_t now_ns = io_now_mono_ns(transport->io);
        transport_check_connections(transport, now_ns);
        io_mutex_lock(&transport->lock);
        if (transport->open_count > 0 || transport->connecting > 0) {
            transport_wait(transport, now_ns + STOP_POLL_NS);
        }
    }
    io_mutex_unlock(&transport->lock);
}

void transport_stop(struct transport *transport)
{
    io_mutex_lock(&transport->lock);
    bool was_stopping = transport->is_stopping;
    transport->is_stopping = true;
    (void)pthread_cond_broadcast(&transport->wakeup);
    io_mutex_unlock(&transport->lock);
    if (was_stopping) {
        return;
    }

    /* An application thread may have taken over polling the sockets. Make the poller's own
         * thread poll again, so that shutdown does not depend on the application. */
    for_each_poller(transport, poller_return);
    int error = pthread_join(transport->housekeeper, nullptr);
    ASSERT(error == 0);
    listener_stop(transport);
    links_stop(transport);
    connections_stop(transport);
    ASSERT(transport->open_count == 0); /* TRP-3 */
    for_each_poller(transport, poller_stop);
}

void transport_destroy(struct transport *transport)
{
    if (!transport) {
        return;
    }
    transport_stop(transport);
    ASSERT(transport->free_count == transport->slot_count); /* CON-1 */
    links_free(transport);
    for (uint32_t i = 0; i < transport->slot_count; i++) {
        connection_deinit(transport->slots[i]);
        io_free(transport->io, transport->slots[i]);
    }
    (void)pthread_cond_destroy(&transport->wakeup);
    io_mutex_deinit(&transport->lock);
    transport_free(transport);
}

/* -- Inline polling -- */

static struct poller *poller_of(const struct transport *transport, uint32_t lane)
{
    return transport->lanes[transport->lanes[lane].poller ? lane : TRANSPORT_LANE_CONTROL].poller;
}

int transport_enable_inline_poll(struct transport *transport, uint32_t lane)
{
    struct poller *poller = poller_of(transport, lane);
    /* The calling thread takes over polling the sockets from the transport's own thread. Hold the
     * lock, so that a concurrent transport_stop runs either before the takeover and prevents it, or
     * after the takeover and undoes it. */
    io_mutex_lock(&transport->lock);
    int fd = transport->is_stopping ? -1 : poller_borrow(poller);
    io_mutex_unlock(&transport->lock);
    return fd;
}

struct epoll_batch *transport_batch(struct transport *transport, uint32_t lane)
{
    return poller_batch(poller_of(transport, lane));
}

bool transport_poll(struct transport *transport, uint32_t lane)
{
    return poller_poll_once(poller_of(transport, lane));
}

/* -- Single connections -- */

static enum pyr_err send_by_id(struct transport *transport,
                               struct connection_id connection,
                               enum transport_priority priority,
                               struct transport_buffer *frame,
                               bool may_defer)
{
    struct connection *found = transport_find(transport, connection.value);
    return found && connection.value != 0
               ? connection_send(found, connection.value, priority, frame, may_defer)
               : PYR_ERR_CLOSED;
}

enum pyr_err transport_send_on(struct transport *transport,
                               struct connection_id connection,
                               enum transport_priority priority,
                               struct transport_buffer *frame)
{
    return send_by_id(transport, connection, priority, frame, false);
}

enum pyr_err transport_queue_on(struct transport *transport,
                                struct connection_id connection,
                                enum transport_priority priority,
                                struct transport_buffer *frame)
{
    return send_by_id(transport, connection, priority, frame, true);
}

void transport_close(struct transport *transport,
                     struct connection_id connection,
                     const char *reason)
{
    struct connection *found = transport_find(transport, connection.value);
    if (found && connection.value != 0) {
        connection_flush(found);
        connection_close(found, connection.value, reason, false);
    }
}

struct transport_counters transport_read_counters(struct transport *transport)
{
    io_mutex_lock(&transport->lock);
    uint32_t peers_open = transport->open_counts[TRANSPORT_PEER_IN];
    io_mutex_unlock(&transport->lock);
    struct transport_counters counters = {
        .buffer_bytes = transport->budget.bytes,
        .buffer_bytes_peak = transport->budget.bytes_peak,
        .acquires_refused = transport->budget.refused,
        .peers_open = peers_open,
        .accepted = transport->counters.accepted,
        .refused = transport->counters.refused,
        .is_stalled = transport->is_stalled,
    };
    for (uint32_t i = 0; i < transport->lane_count; i++) {
        counters.frames_received += transport->lanes[i].frames_received;
        counters.bytes_received += transport->lanes[i].bytes_received;
        counters.frames_sent += transport->lanes[i].frames_sent;
        counters.bytes_sent += transport->lanes[i].bytes_sent;
    }
    return counters;
}
