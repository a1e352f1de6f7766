/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One connection: reading, writing and closing.
 *
 * Reading and writing are each owned by at most one thread at a time. The thread that sets
 * is_reading or is_writing continues until there is no more work, or passes the operation to the
 * backend, whose callback continues it. A sender that finds is_writing set just queues its frame.
 *
 *            transport_close                 queue drained, or drain timeout
 *   OPEN -----------------------> ENDING ---------------------------------------> CLOSED
 *     |                                                                             ^  |
 *     +--- error, idle timeout, oversized frame, transport_stop --------------------+  |
 *                                                                                      |
 *   FREE <--- on_closed called, resources released <--- no read or write is active <---+
 *
 * Closing a socket with unread input resets the connection, which can discard the response to a
 * rejected handshake. Such a connection therefore lingers: it stays in ENDING and drops its input
 * until the other end closes, or until the drain timeout (TRANSPORT_DRAINS_PER_IDLE).
 *
 * The structs are reused and freed only with the transport, so lookup by ID needs no reference
 * count: the caller compares the ID under the connection's lock.
 *
 * Reading pauses when unreleased frames fill the receive window. The thread whose release frees
 * half of the window resumes it.
 *
 * Invariants:
 *   CON-1  a connection is finalized exactly once, and only when no read or write is active
 *   CON-2  at most one read and one write are in progress
 *
 * Thread-safe. `lock` guards the fields after it. While it is held, only the locks of the pool
 * and the budget are taken, and no callback runs.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "io/mutex.h"
#include "transport/frame_reader.h"
#include "transport/send_queue.h"
#include "transport/stream.h"

#define CONNECTION_REASON_BYTES 256

struct lane;
struct link;

enum connection_state {
    CONNECTION_FREE,   /* Unused slot. */
    CONNECTION_OPEN,   /* Sending and receiving. */
    CONNECTION_ENDING, /* Draining the send queue; accepts no new frames. */
    CONNECTION_CLOSED, /* The stream is closed; waiting for pending callbacks. */
};

struct connection {
    struct transport *transport;
    uint32_t index; /* Slot in the connection table. */

    /* The fields in this group are set when the connection opens, except that an inbound connection
     * from a peer learns `node` and `lane` later, from the handshake. */
    _Atomic(struct lane *) lane;
    enum transport_kind kind;
    struct node_id node;
    struct link *link; /* For TRANSPORT_PEER_OUT: the peer's address and reconnect state. */
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
    struct stream stream;

    _Atomic uint64_t window_used; /* Bytes of received buffers not yet released. */
    uint64_t window_account;      /* Pays for them, or ACCOUNT_NODE. Fixed while there are any. */
    _Atomic uint64_t bytes_read;
    _Atomic uint64_t bytes_written;

    /* The connection is in the list that transport_flush must write. */
    _Atomic bool is_listed;
    struct connection *listed_next;

    struct io_mutex lock;
    /* Connection ID; 0 while this slot is unused. Changed under the lock, like `state`. */
    _Atomic uint64_t id;
    _Atomic enum connection_state state;
    bool is_reading;
    bool is_writing;
    /* Reading is paused until memory is free. The transport's background thread retries. */
    bool is_starved;
    bool is_lingering;        /* An error frame was queued; further input is read and dropped. */
    bool has_sent;            /* A frame has been queued since it opened. */
    bool is_finishing;        /* A thread is releasing the closed connection's resources. */
    uint64_t bytes_in_flight; /* Bytes in `batch`. */
    struct send_queue send_queue;
    char reason[CONNECTION_REASON_BYTES];

    /* The next two fields belong to the thread that is reading the connection. */
    /* The handshake has succeeded or is not needed. on_open is called once this is set. */
    _Atomic bool is_established;
    struct frame_reader reader;

    /* The frames being written; owned by the writing thread. */
    struct batch batch;

    /* I/O activity as of the transport's last periodic check, used to detect timeouts. */
    uint64_t reads_seen;
    uint64_t writes_seen;
    uint64_t opened_ns;
    uint64_t read_ns;
    uint64_t written_ns;
    uint64_t write_progress_ns; /* Last time that writing made progress or was not needed. */
    /* Used to measure how long the connection has waited for memory. Reset to the current time
     * whenever a read has completed or the connection is not waiting. */
    uint64_t fed_ns;
    uint64_t memory_tick_ns; /* When socket_memory_tick is next due. */
    uint64_t ending_ns; /* Approximate time at which the connection entered CONNECTION_ENDING. */
};

/* Parameters of a new connection. */
struct connection_options {
    enum transport_kind kind;
    struct node_id node;
    struct link *link;
    struct stream_socket socket; /* Ownership passes to the connection. */
    struct bytes host;           /* The host that was dialed; empty for TRANSPORT_PEER_IN. */
    /* First frame to send, or NULL. The connection takes its own reference. */
    struct transport_buffer *handshake;
};

/** Initialize the zeroed @connection as slot @index of @transport. */
void connection_init(struct connection *connection, struct transport *transport, uint32_t index);

/** Free the resources of the unused @connection. Blocks; must not be called on a backend thread. */
void connection_deinit(struct connection *connection);

/** Open the unused @connection, whose stream is already attached, and give it @id. Send the
 * handshake in @options, if any, and start reading. on_open is called now, unless the remote side
 * must first send its own handshake. */
void connection_open(struct connection *connection,
                     uint64_t id,
                     const struct connection_options *options);

/** Send @frame. If @may_defer is true, the write waits for connection_flush or until enough data is
 * queued for a full-size write. Returns PYR_ERR_CLOSED if @connection has been reused and its ID is
 * no longer @id. Other errors are as for transport_send_on. */
enum pyr_err connection_send(struct connection *connection,
                             uint64_t id,
                             enum transport_priority priority,
                             struct transport_buffer *frame,
                             bool may_defer);

/** Like connection_send with deferral, for a @frame whose last bytes are still in @payload; see
 * transport_send_deferred. */
enum pyr_err connection_send_with_payload(struct connection *connection,
                                          uint64_t id,
                                          enum transport_priority priority,
                                          struct transport_buffer *frame,
                                          struct bytes payload);

/** Write any deferred frames of @connection. */
void connection_flush(struct connection *connection);

/** Close @connection for @reason: at once if @is_immediate, or else after draining its send queue.
 * Do nothing if the struct has been reused for another connection, so that its ID is no longer
 * @id. */
void connection_close(struct connection *connection,
                      uint64_t id,
                      const char *reason,
                      bool is_immediate);

/** Return the number of unsent bytes of @connection, or 0 if it has been reused and its ID is no
 * longer @id. */
uint64_t connection_bytes_queued(struct connection *connection, uint64_t id);

/** Return @bytes to the receive window, and resume reading if enough is free. */
void connection_on_buffer_released(struct connection *connection, uint32_t bytes);

/** Update the activity times of @connection, and return why it has timed out, or NULL. The caller
 * must hold its lock. */
const char *connection_check_timeouts(struct connection *connection, uint64_t now_ns);

/** Do the housekeeper thread's periodic work for @connection: continue its TLS handshake, finalize
 * it if closed, resume reading if it was waiting for memory, apply timeouts and send heartbeats.
 * May run callbacks. Return how long it has been waiting for memory. */
uint64_t connection_check(struct connection *connection, uint64_t now_ns);
