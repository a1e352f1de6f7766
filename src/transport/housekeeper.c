/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transport's housekeeper thread: reconnects, TLS handshakes, heartbeats and idle timeouts.
 *
 * It runs when work is due, when it is woken, and several times per idle timeout. Its timeout clock
 * advances by a bounded amount per pass, so a process that was paused or starved of CPU does not
 * conclude that its peers are dead.
 */
#include "base/assert.h"
#include "base/time_units.h"
#include "io/io.h"
#include "io/system.h"
#include "transport/internal.h"

/* -- Idle timeout -- */

/* Reads and writes only increment counters, which this function samples, so the data path never
 * reads the clock. The read timeout does not run while reading is paused, nor the write timeout
 * while nothing is queued. */

const char *connection_check_timeouts(struct connection *connection, uint64_t now_ns)
{
    ASSERT(connection->state != CONNECTION_FREE);
    ASSERT(connection->state != CONNECTION_CLOSED);
    uint64_t idle_ns = connection->transport->limits.idle_ms * (uint64_t)NS_PER_MS;
    uint64_t reads = atomic_load_explicit(&connection->bytes_read, memory_order_relaxed);
    uint64_t writes = atomic_load_explicit(&connection->bytes_written, memory_order_relaxed);
    ASSERT(now_ns >= connection->read_ns);
    ASSERT(now_ns >= connection->write_progress_ns);

    if (connection->opened_ns == 0) {
        connection->opened_ns = now_ns;
        connection->read_ns = now_ns;
        connection->written_ns = now_ns;
        connection->write_progress_ns = now_ns;
        connection->ending_ns = now_ns;
        connection->fed_ns = now_ns;
    }
    if (connection->state == CONNECTION_OPEN) {
        connection->ending_ns = now_ns;
    }
    /* A node that still sends keepalives to a client has paused its reading on purpose. */
    if (reads != connection->reads_seen && connection->kind == TRANSPORT_SERVER) {
        connection->write_progress_ns = now_ns;
    }
    if (reads != connection->reads_seen || !connection->is_starved) {
        connection->fed_ns = now_ns;
    }
    if (reads != connection->reads_seen || !connection->is_reading || connection->is_starved) {
        connection->reads_seen = reads;
        connection->read_ns = now_ns;
    }
    if (writes != connection->writes_seen) {
        connection->writes_seen = writes;
        connection->written_ns = now_ns;
        connection->write_progress_ns = now_ns;
    } else if (!connection->is_writing) {
        connection->write_progress_ns = now_ns;
    }

    if (now_ns - connection->read_ns > idle_ns) {
        return "idle timeout: nothing was received";
    }
    if (now_ns - connection->write_progress_ns > idle_ns) {
        return "write timeout: the other end is not reading";
    }
    if (!connection->is_established && now_ns - connection->opened_ns > idle_ns) {
        return "handshake timeout";
    }
    if (now_ns - connection->ending_ns > idle_ns / TRANSPORT_DRAINS_PER_IDLE) {
        return "";
    }
    return nullptr;
}

/* -- The thread -- */

/* How many times the housekeeper checks the connections per idle timeout. */
#define ROUNDS_PER_IDLE 16

/* Retry interval for work that could not proceed, such as a read waiting for memory. */
#define RETRY_NS (20 * NS_PER_MS)

void transport_check_connections(struct transport *transport, uint64_t now_ns)
{
    io_mutex_lock(&transport->lock);
    uint32_t slot_count = transport->slot_count;
    io_mutex_unlock(&transport->lock);

    /* Start at a random connection, so that all connections get a fair chance at freed memory. */
    uint32_t first = slot_count > 0 ? (uint32_t)prng_below(&transport->prng, slot_count) : 0;
    bool is_stalled = false;
    for (uint32_t i = 0; i < slot_count; i++) {
        uint64_t starved_ns = connection_check(transport->slots[(first + i) % slot_count], now_ns);
        is_stalled |= starved_ns > transport->limits.idle_ms * (uint64_t)NS_PER_MS / 2;
    }
    atomic_store(&transport->is_stalled, is_stalled);
}

void *transport_housekeeper_run(void *arg)
{
    struct transport *transport = arg;
    uint64_t round_ns = transport->limits.idle_ms * (uint64_t)NS_PER_MS / ROUNDS_PER_IDLE;
    uint64_t before_ns = io_now_mono_ns(transport->io);
    /* The clock for connection timeouts. It skips long stalls of this thread. */
    uint64_t timeout_clock_ns = before_ns;
    ASSERT(round_ns > 0);
    kernel_set_time_slice(false); /* Let the shards preempt a TLS handshake. */

    while (!transport->is_stopping) {
        uint64_t now_ns = io_now_mono_ns(transport->io);
        uint64_t passed_ns = now_ns - before_ns;
        timeout_clock_ns += MIN(passed_ns, 2 * round_ns);
        before_ns = now_ns;
        transport_check_connections(transport, timeout_clock_ns);
        uint64_t due_ns = links_step(transport, now_ns);
        listener_resume(transport);
        uint64_t wait_ns = round_ns;
        for (uint32_t i = 0; i < transport->lane_count; i++) {
            pool_resize(&transport->lanes[i].pool);
            /* Memory that another lane frees does not wake this thread. */
            wait_ns = transport->lanes[i].is_starved && wait_ns > RETRY_NS ? RETRY_NS : wait_ns;
        }
        due_ns = MIN(due_ns, now_ns + wait_ns);

        io_mutex_lock(&transport->lock);
        while (!transport->has_work && !transport->is_stopping &&
               io_now_mono_ns(transport->io) < due_ns) {
            transport_wait(transport, due_ns);
        }
        transport->has_work = false;
        io_mutex_unlock(&transport->lock);
    }
    return nullptr;
}
