/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/idle_timeout - when a connection counts as dead, though nobody closed it.
 *
 * Reads and writes only count; the keeper compares the counts with those it saw before, so that the
 * way of a frame has no look at a clock. A connection that we do not read from is not silent, and
 * one on which nothing waits is not stuck.
 */
#include "base/assert.h"
#include "transport/internal.h"

#define NS_PER_MS UINT64_C(1000000)

const char *connection_judge(struct connection *connection, uint64_t now_ns)
{
    ASSERT(connection->state != CONNECTION_FREE);
    ASSERT(connection->state != CONNECTION_CLOSED);
    uint64_t idle_ns = connection->transport->limits.idle_ms * NS_PER_MS;
    uint64_t reads = atomic_load_explicit(&connection->reads, memory_order_relaxed);
    uint64_t writes = atomic_load_explicit(&connection->writes, memory_order_relaxed);
    ASSERT(now_ns >= connection->read_ns);
    ASSERT(now_ns >= connection->moved_ns);

    if (connection->opened_ns == 0) {
        connection->opened_ns = now_ns;
        connection->read_ns = now_ns;
        connection->written_ns = now_ns;
        connection->moved_ns = now_ns;
    }
    if (connection->state == CONNECTION_OPEN) {
        connection->ending_ns = now_ns;
    }
    if (reads != connection->reads_seen || !connection->is_reading || connection->is_starved) {
        connection->reads_seen = reads;
        connection->read_ns = now_ns;
    }
    if (writes != connection->writes_seen) {
        connection->writes_seen = writes;
        connection->written_ns = now_ns;
        connection->moved_ns = now_ns;
    } else if (!connection->is_writing) {
        connection->moved_ns = now_ns;
    }

    if (now_ns - connection->read_ns > idle_ns) {
        return "nothing came from the other end for too long";
    }
    if (now_ns - connection->moved_ns > idle_ns) {
        return "the other end takes nothing";
    }
    if (!connection->is_known && now_ns - connection->opened_ns > idle_ns) {
        return "did not say who it is";
    }
    if (now_ns - connection->ending_ns > TRANSPORT_ENDING_MS * NS_PER_MS) {
        return "";
    }
    return NULL;
}
