/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Charges the memory of client connections and their requests to the node's memory budget
 * (io/budget.h). Each client is charged to an account: that of its user or, without a login, that
 * of its host. See docs/internals/memory.md for the design.
 *
 * The server or the simulator keeps one struct connection_memory for each connection, and calls
 * connection_memory_admits() before it receives a frame. The protocol front end then adds the
 * memory that it needs to serve the frame. Code that builds a result calls the session_*()
 * functions below.
 *
 * The account is charged the connection's peak usage since the last call of
 * connection_memory_settle(). Changing the charge takes a lock, but under a steady load the peak
 * rarely changes. A burst raises the peak, and is charged at once.
 *
 * Threads: a struct connection_memory belongs to its connection's shard. The shard that runs an
 * operation may pass the operation's session to the other functions.
 */
#pragma once

#include "node/service/service.h"

/* The largest frame that counts as small. A connection with no request in progress may receive such
 * a frame even when the node's memory budget is exhausted except for its emergency reserve. */
#define CLIENT_SMALL_FRAME_BYTES ((size_t)(16 * KIB))

struct connection_memory {
    struct io *io;
    uint64_t account;
    uint32_t idle_bytes;    /* Memory that the connection uses without any request. */
    uint64_t bytes;         /* Memory that its requests and responses use now. */
    uint64_t charged_bytes; /* The amount charged to the account for them; at least `bytes`. */
};

/* -- Sizes that are derived from the node's memory limit -- */

/** Return the size of the largest frame that a client may send. */
uint32_t client_frame_bytes_max(const struct io *io);

/** Return the most memory that serving one request may take, not counting the received frame and
 * any record data. */
size_t client_request_bytes_max(const struct io *io);

/** Return an amount of memory that is enough for any ordinary request. */
size_t client_usual_bytes(const struct io *io);

/* -- Requests -- */

/** Return whether the node has so much free memory that any client may allocate @bytes, whatever it
 * already holds. This takes no lock. */
bool client_memory_is_ample(struct io *io, uint64_t bytes);

/** Return how many of the requested @bytes the memory budget allows the client of @session to
 * allocate now. */
size_t session_memory_grant(struct io *io, const struct session *session, size_t bytes);

/** Return whether the client of @session has enough memory left to start an ordinary request
 * (client_usual_bytes). If not, the memory budget tries to free some. */
bool session_memory_is_ready(struct io *io, const struct session *session);

/** Return how much memory a running request of @session may use in total, up to @bytes_max. @bytes
 * is what the request uses now. The result may slightly exceed the client's fair share of the
 * node's memory, because a request cannot wait for memory once it is running. */
size_t session_request_limit(struct io *io,
                             const struct session *session,
                             size_t bytes,
                             size_t bytes_max);

/* -- Connections -- */

/** Return whether the connections that have not logged in use too much memory, and must release
 * some. @bytes is what they hold together. They all share one limit, because a client could evade a
 * limit per address by using many addresses. */
bool client_memory_exceeds_joint_share(struct io *io, uint64_t bytes);

/** Start tracking the memory of a new connection from @host. Charge @idle_bytes, the memory that it
 * uses without any request, to the account of that host. */
void connection_memory_open(struct connection_memory *memory,
                            struct io *io,
                            struct bytes host,
                            uint32_t idle_bytes);

/** Stop charging the memory of a closed connection to its account. All its requests must have
 * ended. */
void connection_memory_close(struct connection_memory *memory);

/** From now on, charge the connection's memory to the user of @session or, if it has not logged in,
 * to its host. Call this after a login. */
void connection_memory_follow(struct connection_memory *memory, const struct session *session);

/** Add @bytes, which may be negative, to the memory that the connection's requests and responses
 * use. */
void connection_memory_add(struct connection_memory *memory, int64_t bytes);

/** Lower the amount charged to the connection's account from its recent peak to what the connection
 * uses now. Call this a few times per second. */
void connection_memory_settle(struct connection_memory *memory);

/** Return whether there is enough memory for the connection to receive a frame of @bytes. @is_idle
 * means that the connection has no request or response in progress. @promised_bytes is memory that
 * must stay free for an earlier frame that is waiting and comes from the same user or host. A small
 * frame on an idle connection ignores @promised_bytes. */
bool connection_memory_admits(struct connection_memory *memory,
                              size_t bytes,
                              bool is_idle,
                              size_t promised_bytes);

/** Return how much more memory the connection's user or host would need in order to allocate
 * @waiting_bytes plus one ordinary request, or 0 if it has enough. While the result is not 0, the
 * caller must free memory of that user or host: end its long polls and fetch sessions, and close
 * its stalled connections. */
uint64_t connection_memory_shortage(const struct connection_memory *memory, size_t waiting_bytes);

/** Return whether the connection's user or host holds so much memory that waiting will not help: it
 * would exceed its share even after all running requests on the node have completed. If so, the
 * caller must close some of its connections that are idle or only waiting. @quiet_bytes is the
 * memory of stalled requests, which are not expected to complete. @leaving_bytes is the sum of
 * `idle_bytes` of the connections that the caller is already closing. */
bool connection_memory_is_hoarding(const struct connection_memory *memory,
                                   uint64_t quiet_bytes,
                                   uint64_t leaving_bytes);
