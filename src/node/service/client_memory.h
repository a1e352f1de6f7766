/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Puts the memory of client connections and their requests on the budget (io/budget.h).
 * docs/internals/memory.md explains how the parts work together.
 *
 * The host of a connection, which is the server or the simulator, keeps one struct
 * connection_memory for it. The host asks it before taking a frame, and the front end adds what it
 * needs to serve the frame. Code that builds a result asks the budget through the session.
 *
 * The account is charged the peak since the last call of connection_memory_settle(), so a steady
 * load takes no lock, and a burst is charged at once.
 *
 * Threads: a struct connection_memory belongs to its connection's shard. The shard that runs an
 * operation may pass the operation's session to the other functions.
 */
#pragma once

#include "node/service/service.h"

/* Maximum size of a frame that a connection without requests may take from the memory reserve. */
#define CLIENT_SMALL_FRAME_BYTES ((size_t)(16 * KIB))

struct connection_memory {
    struct io *io;
    uint64_t account;
    uint32_t idle_bytes;    /* Memory that the connection uses without any request. */
    uint64_t bytes;         /* Memory that its requests and responses use now. */
    uint64_t charged_bytes; /* The amount charged to the account for them; at least `bytes`. */
};

/* -- Sizes that follow from the limit -- */

/** Return the size of the largest frame that a client may send. */
uint32_t client_frame_bytes_max(const struct io *io);

/** Return the most memory that one request may take, apart from its frame and its records. */
size_t client_request_bytes_max(const struct io *io);

/** Return an amount of memory that is enough for any ordinary request. */
size_t client_usual_bytes(const struct io *io);

/* -- Requests -- */

/** Return whether so much memory is free that any account may take @bytes. This takes no lock. */
bool client_memory_is_ample(struct io *io, uint64_t bytes);

/** Return how many of @bytes the account of @session may take now. */
size_t session_memory_grant(struct io *io, const struct session *session, size_t bytes);

/** Return whether @session may start a request of the usual size. If not, the budget tries to make
 * space for it. */
bool session_memory_is_ready(struct io *io, const struct session *session);

/** Return the size to which a started request of @session may grow, up to @bytes_max, if it has
 * @bytes now. A request cannot wait at this point, so it may exceed the account's share a
 * little. */
size_t session_request_limit(struct io *io,
                             const struct session *session,
                             size_t bytes,
                             size_t bytes_max);

/* -- Connections -- */

/** Return whether connections that no user answers for, and that hold @bytes together, must give
 * some up. They count as one holder, because a client can have any number of addresses. */
bool client_memory_exceeds_joint_share(struct io *io, uint64_t bytes);

/** Charge @idle_bytes for a new connection to the account of @host. */
void connection_memory_open(struct connection_memory *memory,
                            struct io *io,
                            struct bytes host,
                            uint32_t idle_bytes);

/** Release the charge of a connection whose requests have all ended. */
void connection_memory_close(struct connection_memory *memory);

/** Move the charge to the account of @session, which changes when the client logs in. */
void connection_memory_follow(struct connection_memory *memory, const struct session *session);

/** Add @bytes, which may be negative, to what the connection holds. */
void connection_memory_add(struct connection_memory *memory, int64_t bytes);

/** Lower the charge to what the connection holds now. Call this a few times per second. */
void connection_memory_settle(struct connection_memory *memory);

/** Return whether the connection may take a frame of @bytes. It @is_idle if it has no request or
 * response. Unless the frame is small and the connection is idle, the frame must leave
 * @promised_bytes for an earlier frame of the same account. */
bool connection_memory_admits(struct connection_memory *memory,
                              size_t bytes,
                              bool is_idle,
                              size_t promised_bytes);

/** Return how many bytes the connection's account lacks to take @waiting_bytes and then a request
 * of the usual size. While that is not 0, the account must end its long polls and its fetch
 * sessions, and loses the connections whose clients have stalled. */
uint64_t connection_memory_shortage(const struct connection_memory *memory, size_t waiting_bytes);

/** Return whether the account would remain over its share even if all work on the node ended,
 * except for @quiet_bytes of requests that make no progress. It must then lose connections that are
 * idle or only wait. The caller has closed connections whose `idle_bytes` add up to
 * @leaving_bytes. */
bool connection_memory_is_hoarding(const struct connection_memory *memory,
                                   uint64_t quiet_bytes,
                                   uint64_t leaving_bytes);
