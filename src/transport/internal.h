/* SPDX-License-Identifier: Apache-2.0 */
/*
 * State and functions shared by the transport's files.
 *
 * Pollers receive frames and finish writes that would have blocked. Callers' threads do all other
 * writes. The housekeeper thread connects to peers and retries, finalizes closed connections, sends
 * heartbeats and applies timeouts.
 *
 * Lock order: the transport's `lock`, then a connection's lock, then the buffer pool's. A thread
 * that holds the transport's `lock` takes only one other: that of a connection being freed.
 *
 * Invariants:
 *   KEEP-1  only the housekeeper starts and ends attempts to connect to a peer
 */
#pragma once

#include "base/limits.h"
#include "base/prng.h"
#include "io/mutex.h"
#include "security/pacer.h"
#include "transport/address.h"
#include "transport/buffer_pool.h"
#include "transport/connection.h"

#define CONNECTION_INDEX_BITS 16

/* One attempt to connect. */
struct dial {
    struct transport *transport;
    const struct stream_ops *backend;
    struct stream_dialer dialer;
    bool is_done;      /* This and the following fields are guarded by the transport's lock. */
    bool is_resolving; /* It is waiting for name resolution. */
    int error;
    struct stream_socket socket;
};

enum link_state {
    LINK_WAITING, /* Not connected: waiting to retry, or for the control connection. */
    LINK_DIALING,
    LINK_OPEN,
};

/* The state that the connections of one lane share; see transport.h. */
struct lane {
    struct pool pool;
    struct transport *transport;
    /* Reads the lane's incoming connections. The control lane's poller serves all other sockets,
     * and is the only one if there is one shard. */
    struct poller *poller;
    uint32_t index;
    /* A connection is waiting for memory, so releasing a buffer must wake the housekeeper. */
    _Atomic bool is_starved;
    _Atomic(struct connection *) listed; /* Connections with frames deferred to transport_flush. */
    _Atomic uint64_t frames_received;
    _Atomic uint64_t bytes_received;
    _Atomic uint64_t frames_sent;
    _Atomic uint64_t bytes_sent;
};

/* The state of one outgoing connection to a peer: the control connection, or that of a route. Never
 * freed before the transport. */
struct link {
    alignas(POOL_CACHE_LINE_BYTES) struct transport_route route;
    struct link *control;           /* The peer's control link; NULL in that link itself. */
    _Atomic(struct link *) sibling; /* Lists all links to the peer, the control link first. */
    struct link *lane_next;         /* Lists the links to the peer from one lane. */
    /* The peer has sent something on the connection, so it has accepted it. Until then, a route
     * uses the control link. This stays set during the first attempt to reconnect: the peer's shard
     * may be stalled, and its frames must not fill the control connection. */
    _Atomic bool is_accepted;
    _Atomic bool is_used; /* The route was given a frame since the housekeeper last looked. */
    _Atomic uint64_t connection; /* ID of the open connection; 0: none. */
    _Atomic bool is_refused;     /* The last connection attempt was refused. */
    /* The peer has connected to this node, so it is up, and a failed attempt is retried at once. */
    _Atomic bool has_peer_connected;

    /* In a control link: the peer's latest address, which is zeroed if the peer was removed, and
     * the number of times that it has changed. The transport's lock guards both. */
    struct address target;
    uint32_t target_version;
    struct transport_buffer *handshake;

    /* Only the housekeeper uses the fields from here to `dial`. */
    struct address address; /* A copy of the control link's `target`, as of `address_version`. */
    uint32_t address_version;
    enum link_state state;
    uint32_t url_next; /* Index of the next URL to try. */
    uint32_t failures; /* Consecutive failures. */
    bool is_reported;  /* on_connect_failed has been called for the current outage. */
    bool is_timed_out; /* The attempt timed out. */
    /* Time of the next connection attempt, or the deadline of the one in progress. */
    uint64_t due_ns;
    uint64_t opened_ns;
    uint64_t used_ns; /* When `is_used` was last found set. */
    bool is_unused;   /* That was so long ago that a route needs no connection. */
    struct dial dial;

    struct {
        _Atomic uint64_t opens;
        _Atomic uint64_t failures;
        _Atomic uint64_t frames_sent;
        _Atomic uint64_t bytes_sent;
        _Atomic uint64_t frames_lost;
        _Atomic uint64_t refused;
    } counters;

    _Atomic(struct link *) lanes[]; /* In a control link: the first link of each lane. */
};

struct listener {
    struct transport *transport;
    const struct stream_ops *backend;
    struct stream_listener stream;
    struct address address;
    _Atomic bool is_open;
    /* Accepting a connection failed; the housekeeper will retry. */
    _Atomic bool is_stuck;
    struct pacer pacer; /* Counts the TLS connections that have not turned out to be from peers. */
};

struct transport {
    struct pool_budget budget;
    struct io *io;
    struct transport_limits limits;
    struct transport_callbacks callbacks;
    struct tls_context *tls;  /* NULL: plaintext. */
    _Atomic uint64_t account; /* See transport_set_account. */
    uint32_t lane_count;
    struct transport_buffer *heartbeat;
    struct listener listener;
    _Atomic(struct link *) links[EPOCH_NODES];

    const struct stream_ops *tcp_backend;
    pthread_t housekeeper;
    _Atomic bool is_stalled; /* See struct transport_counters. */

    /* Used only by the housekeeper. */
    struct prng prng;

    struct io_mutex lock;
    pthread_cond_t wakeup; /* Wakes the housekeeper, transport_connect and transport_stop. */
    bool has_work;         /* The housekeeper has work to do. */
    _Atomic bool is_stopping;
    uint32_t connecting;                        /* Number of threads in transport_connect. */
    uint64_t serial;                            /* Serial number of the newest connection. */
    uint32_t open_count;                        /* Connections in use. */
    uint32_t open_counts[TRANSPORT_SERVER + 1]; /* Connections in use, by enum transport_kind. */
    uint32_t slot_count;                        /* Connection structs allocated. */
    uint32_t slots_max;
    uint32_t free_count;
    uint32_t *free_slots;                /* Indexes of the free slots. */
    _Atomic(struct connection *) *slots; /* The connection table; NULL until first used. */

    struct {
        _Atomic uint64_t accepted;
        _Atomic uint64_t refused;
    } counters;

    struct lane lanes[];
};

/** Return the backend for connections at @address. Unix sockets never go through nng, because
 * nng_stream.c could not find their descriptors. */
static inline const struct stream_ops *transport_backend(const struct transport *transport,
                                                         const struct address *address)
{
    return address->host_bytes > 0 ? transport->tcp_backend : &socket_stream_ops;
}

/** Wake the housekeeper. */
void transport_wake(struct transport *transport);

/** Return the connection at the table index encoded in @id, or NULL. Indexes are reused, so the
 * result may be a newer connection with a different ID. */
struct connection *transport_find(const struct transport *transport, uint64_t id);

/** Open a connection, taking ownership of the socket in @options, and return its ID. Return 0 at
 * the connection limit, if out of memory, or while stopping. May run callbacks. */
uint64_t transport_open(struct transport *transport, const struct connection_options *options);

/** Decrement the count of open connections of the same kind as @connection. Called before
 * on_closed, so that the closed connection no longer counts toward the connection limit during that
 * callback. */
void transport_uncount(struct transport *transport, const struct connection *connection);

/** Return whether a lane other than lane 0 may open another connection of @kind. The last quarter
 * of the limit is reserved for control connections. */
bool transport_has_spare_connection(struct transport *transport, enum transport_kind kind);

/** Add @connection to the list for the next transport_flush of its lane. */
void transport_defer_flush(struct connection *connection);

/** Put the fully closed @connection on the free list, so that its struct can be reused. */
void transport_free_slot(struct transport *transport, struct connection *connection);

/** Wait for a wakeup or until @until_ns. The caller must hold the transport's lock. */
void transport_wait(struct transport *transport, uint64_t until_ns);

/** Start or finish connection attempts to peers as needed, and return the time at which to call
 * again. Only the housekeeper may call this. */
uint64_t links_step(struct transport *transport, uint64_t now_ns);

/** Record that @node has connected to us. It is evidently up, so our own connection attempt to it
 * is retried immediately. Thread-safe. */
void link_on_peer_connected(struct transport *transport, struct node_id node);

/** Abandon all connection attempts. The housekeeper must have exited. */
void links_stop(struct transport *transport);

/** Free the outgoing connection state of every peer. The connections must already be closed. */
void links_free(struct transport *transport);

/** Run the housekeeper thread. */
void *transport_housekeeper_run(void *arg);

/** Call connection_check on every connection. */
void transport_check_connections(struct transport *transport, uint64_t now_ns);

/** Close the listener and wait for its callbacks to finish. */
void listener_stop(struct transport *transport);

/** Restart accepting if it has failed. Only the housekeeper may call this. */
void listener_resume(struct transport *transport);
