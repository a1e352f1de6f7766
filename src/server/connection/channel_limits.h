/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits on client connections, in addition to those in server_limits.h.
 * docs/reference/limits.md describes their effect.
 */
#pragma once

#include "client/client_limits.h"

/* The memory that is charged for an idle client connection with its session, apart from its socket
 * and TLS. */
#define CHANNEL_IDLE_BYTES ((uint32_t)(1 * KIB))

/* Flow control adds this to the size of each response, for the protocol's state. */
#define CHANNEL_CALL_BYTES ((size_t)(1 * KIB))

/* A frame gets its whole buffer only after this much of it has arrived, so that announcing a long
 * frame ties up little. */
#define CHANNEL_HEAD_BYTES ((uint32_t)(1 * KIB))

/* A client connection is not read while it has this many requests without a response, or this many
 * bytes of such requests or of unsent responses. On a small node, neither size exceeds
 * FRACTION_CLIENT_WINDOW. */
#define CHANNEL_PENDING_MAX       (2 * CLIENT_CALLS_MAX)
#define CHANNEL_PENDING_BYTES_MAX ((uint64_t)(2 * BATCH_BYTES_MAX))
#define CHANNEL_UNSENT_BYTES_MAX  ((uint64_t)(8 * MIB))

/* Per shard, in order: the size of the buffer for reading ahead from sockets; the limit on
 * unprocessed bytes held by connections whose reading is paused; and the limit on request buffers
 * kept for reuse. */
#define CHANNEL_READ_BYTES         ((size_t)(64 * KIB))
#define CHANNEL_LEFTOVER_BYTES_MAX ((uint64_t)(1 * MIB))
#define CHANNEL_CACHED_BYTES_MAX   ((uint64_t)(5 * MIB))

/* One socket write to a client gathers response buffers until it has CHANNEL_WRITE_BYTES. Small
 * buffers, up to CHANNEL_COPY_BYTES each, are first copied together into a single buffer whose size
 * is CHANNEL_GATHER_BYTES. */
#define CHANNEL_WRITE_BYTES  ((size_t)(256 * KIB))
#define CHANNEL_GATHER_BYTES ((size_t)(32 * KIB))
#define CHANNEL_COPY_BYTES   ((size_t)512)

/* Client timeouts are checked every CHANNEL_TICK_MS. A client has CHANNEL_FRAME_MS to send a
 * request. While its account is short of memory, it must also transfer CHANNEL_PROGRESS_BYTES in
 * every CHANNEL_PROGRESS_MS. */
#define CHANNEL_TICK_MS        250
#define CHANNEL_FRAME_MS       30000
#define CHANNEL_PROGRESS_MS    1000
#define CHANNEL_PROGRESS_BYTES ((size_t)(64 * KIB))

/* A client has this long to complete the TLS handshake. */
#define CHANNEL_HANDSHAKE_MS 5000

/* Until it has logged in, a client may send only this many requests of this size, and it has this
 * long to send them. */
#define CHANNEL_LOGIN_FRAMES      16
#define CHANNEL_LOGIN_FRAME_BYTES 4096
#define CHANNEL_LOGIN_MS          5000

/* Why a client is dropped when the connections without a login exceed their share of the memory. */
#define CHANNEL_LOGINS_REASON                                                                  \
    "the node is short of memory, and too many connections have not logged in yet; retry, or " \
    "raise limits.memory"

/* A node pauses reading from a client while it lacks memory or a shard is busy. If a pause lasts
 * longer than CHANNEL_STALL_MS, the node reports it. If it lasts longer than
 * CHANNEL_HUNG_UP_MS and the client has disconnected, the node drops the unread requests. */
#define CHANNEL_STALL_MS   2500
#define CHANNEL_HUNG_UP_MS 5000

/* How long a client connection that is ending stays open for its last responses, and how many such
 * connections a shard keeps. */
#define CHANNEL_ENDING_MS  1000
#define CHANNEL_ENDING_MAX 256

/* File descriptors that client connections may not use, so that the node can still open files: a
 * fixed number per node, plus a number per shard. */
#define SERVER_FILES_RESERVED 512
#define SHARD_FILES_RESERVED  256
