/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/transport, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Total memory for a transport's send and receive buffers. Frames received from other nodes may use
 * three quarters, which leaves space for sending. */
#define TRANSPORT_BUFFER_BYTES_DEFAULT ((uint64_t)(256 * MIB))
#define TRANSPORT_RECEIVED_QUARTERS    3

/* Read less ahead after a frame this large, to avoid copying a large frame that may follow it. */
#define TRANSPORT_LARGE_BYTES ((uint32_t)(16 * KIB))

/* Free buffers kept for reuse; small, so that an idle node releases its memory. */
#define TRANSPORT_KEPT_BYTES_MAX ((uint64_t)(8 * MIB))

/* Maximum handshake size; small because any client can send one. */
#define TRANSPORT_HANDSHAKE_BYTES_MAX ((uint32_t)(64 * KIB))

/* Per-connection limits on unprocessed received bytes and on queued outgoing bytes; each fits two
 * maximum-size batches. The send limit is 1/8 higher for each priority level above the lowest. */
#define TRANSPORT_WINDOW_BYTES_DEFAULT  ((uint64_t)(2 * BATCH_BYTES_MAX))
#define TRANSPORT_PENDING_BYTES_DEFAULT ((uint64_t)(2 * BATCH_BYTES_MAX))
#define TRANSPORT_PENDING_SHARE         8

/* Queued outgoing frames per connection and priority. At the limit the queue takes 512 KiB. */
#define TRANSPORT_PENDING_FRAMES_MAX 65536

/* Limits on inbound connections. Those to peers, and those to servers, each have the same limit,
 * but at least TRANSPORT_OUTBOUND_MIN. A connection id holds a 16-bit table index. */
#define TRANSPORT_CONNECTIONS_DEFAULT 1024
#define TRANSPORT_CONNECTIONS_MAX     16384
#define TRANSPORT_OUTBOUND_MIN        2048

/* Idle timeout of a connection, and the number of heartbeats that an idle sender sends within that
 * timeout. */
#define TRANSPORT_IDLE_MS_DEFAULT 5000
#define TRANSPORT_HEARTBEATS      4

/* How long a client waits for name resolution. The resolver's own timeouts are usually shorter. */
#define TRANSPORT_RESOLVE_MS_MAX 30000

/* The connection of a route is closed if no frame has used it for this many idle timeouts. */
#define TRANSPORT_UNUSED_IDLES 6

/* A closing connection may drain its send queue for this fraction of the idle timeout, which is one
 * second by default. */
#define TRANSPORT_DRAINS_PER_IDLE 5

/* Read buffer sizes: a small one for an idle connection, and a large one for a busy connection. */
#define TRANSPORT_READ_BYTES_QUIET ((size_t)(4 * KIB))
#define TRANSPORT_READ_BYTES       ((size_t)(64 * KIB))

/* TRANSPORT_WRITE_BYTES limits one socket write. Frames up to TRANSPORT_SMALL_BYTES are copied into
 * one buffer of TRANSPORT_GATHER_BYTES, which is cheaper than an iovec for each. */
#define TRANSPORT_WRITE_BYTES  ((size_t)(256 * KIB))
#define TRANSPORT_GATHER_BYTES ((size_t)(32 * KIB))
#define TRANSPORT_SMALL_BYTES  ((size_t)(2 * KIB))

/* Socket events returned by one poll. */
#define POLLER_EVENTS_MAX 64

/* Maximum socket writes that a sending thread performs, for its own frames and those of other
 * threads, before it leaves the rest to an I/O thread. */
#define TRANSPORT_WRITES_MAX 16
