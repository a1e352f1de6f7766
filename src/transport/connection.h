/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/connection - one connection from its first byte to its last callback.
 *
 * A connection has two activities, reading and writing, each carried on by one thread at a time:
 * whoever sets its flag goes on until there is nothing to do, or hands it to the carrier, whose
 * callback goes on. Who finds the flag set leaves its frame in the outbox and goes its way.
 *
 *            transport_close                   all is sent, or a second passed
 *   OPEN -----------------------> ENDING ---------------------------------------> CLOSED
 *     |                                                                             ^  |
 *     +--- an error, silence, a bad length, a slow reader, transport_stop ----------+  |
 *                                                                                      |
 *   FREE <--- on_closed was called, everything let go <--- neither reads nor writes <--+
 *
 * The structs are used again and freed only with the transport. So a connection can be looked up by
 * its id without a count of users: under its lock the id says whether it is still the same.
 *
 * Reading stops when the frames handed out and not released fill the window, and goes on when half
 * of it is free again: by the thread that released the frame.
 *
 * Invariants:
 *   CON-1  a connection is ended once, by one thread, and only when nobody reads from it or writes
 *   CON-2  there is at most one read and one write under way
 *
 * Threads: any. `lock` guards what is listed below it; while it is held only the pool's locks are
 * taken and no callback is called.
 */
#ifndef TRANSPORT_CONNECTION_H
#define TRANSPORT_CONNECTION_H

#include <pthread.h>
#include <stdatomic.h>

#include "transport/frame_reader.h"
#include "transport/send_queue.h"
#include "transport/stream.h"

#define CONNECTION_REASON_BYTES 128

struct link;

enum connection_state {
    CONNECTION_FREE,   /* Nobody's. */
    CONNECTION_OPEN,   /* Frames come and go. */
    CONNECTION_ENDING, /* What waits is still sent; nothing is taken any more. */
    CONNECTION_CLOSED, /* The stream is closed; the callbacks under way are awaited. */
};

struct connection {
    struct transport *transport;
    uint32_t index; /* Its place in the table. */

    /* Set when it opens. The node of a PEER_IN follows with its greeting. */
    enum transport_kind kind;
    struct node_id node;
    struct link *link; /* PEER_OUT: where its counters are. */
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
    struct stream stream;

    _Atomic uint64_t window_used; /* Bytes of buffers that arrived here and are held. */
    _Atomic uint64_t reads;       /* That brought something; likewise writes. */
    _Atomic uint64_t writes;

    /* Whether it is among those that transport_flush looks at, and who comes after it there. */
    _Atomic bool is_listed;
    struct connection *listed_next;

    pthread_mutex_t lock;
    _Atomic uint64_t id; /* 0 while it is free. Changed under the lock, like the state. */
    _Atomic enum connection_state state;
    bool is_reading;
    bool is_writing;
    bool is_starved;     /* Reading waits for memory; the keeper goes on with it. */
    bool is_finishing;   /* Somebody ends it. */
    uint64_t bytes_busy; /* In the batch. */
    struct outbox outbox;
    char reason[CONNECTION_REASON_BYTES];

    /* Of whom reads. */
    _Atomic bool is_known; /* Not a stranger: on_open was called, or is about to be. */
    struct inbox inbox;

    /* Of whom writes. */
    struct batch batch;

    /* The keeper's: when what was last seen to move. */
    uint64_t reads_seen;
    uint64_t writes_seen;
    uint64_t opened_ns;
    uint64_t read_ns;
    uint64_t written_ns;
    uint64_t moved_ns;  /* When writing last went on, or did not have to. */
    uint64_t ending_ns; /* When it was first seen to end. */
};

/* What a new connection is. */
struct connection_options {
    enum transport_kind kind;
    struct node_id node;
    struct link *link;
    struct line line;                  /* Taken. */
    struct transport_buffer *greeting; /* To be sent first; may be NULL. Held as long as needed. */
};

/** Set up the zeroed @connection as number @index of @transport. Undone by connection_deinit. */
void connection_init(struct connection *connection, struct transport *transport, uint32_t index);

/** Free what @connection has; it is free, and no callback runs. Blocks; not on the carrier's
 * threads. */
void connection_deinit(struct connection *connection);

/** Open the free @connection under @id: send the greeting, tell on_open unless a greeting is
 * expected, and read. Its stream has the line already. Calls callbacks. */
void connection_begin(struct connection *connection,
                      uint64_t id,
                      const struct connection_options *options);

/** Send @frame by @connection if it is still the one with @id; if it @may_wait, leave it for
 * connection_flush unless there is enough for a write of its own. See transport_answer. */
MUST_CHECK enum pyr_err connection_send(struct connection *connection,
                                        uint64_t id,
                                        enum transport_priority priority,
                                        struct transport_buffer *frame,
                                        bool may_wait);

/** Write what was left to wait on @connection, if anything was. */
void connection_flush(struct connection *connection);

/** Close @connection if it is the one with @id, for @reason: at once, or once what waits is sent.
 */
void connection_close(struct connection *connection,
                      uint64_t id,
                      const char *reason,
                      bool is_at_once);

/** Return the bytes that wait to be sent on @connection, 0 if it is not the one with @id. */
uint64_t connection_bytes_queued(struct connection *connection, uint64_t id);

/** Say that a buffer of @bytes that arrived on @connection was released. */
void connection_worked_off(struct connection *connection, uint32_t bytes);

/** Take note of what moved on @connection since the last look, and return why it is dead at
 * @now_ns; NULL if it is not. Under the lock. For connection_check. */
const char *connection_judge(struct connection *connection, uint64_t now_ns);

/** Look after @connection at @now_ns: end it if it is over, let it go on if it was starved, send
 * beats, find silence. Calls callbacks. For the keeper. */
void connection_check(struct connection *connection, uint64_t now_ns);

#endif /* TRANSPORT_CONNECTION_H */
