/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/internal - what the files of this room share: the transport itself, and its keeper.
 *
 * The keeper is one thread of our own. It does what must wait or be waited for, which a carrier's
 * threads must not: it connects to peers and tries again, ends what others closed, sends beats and
 * finds silence. It sleeps until the next of these is due, or until somebody has news for it.
 *
 *   carriers' threads: frames in, writes that had to wait  keeper: peers, beats, silence, ends
 *   callers' threads: writes
 *
 * Locks: a connection's, then the pool's. The transport's `lock` is taken with none of them held,
 * and none is taken under it but a connection's when it is given back.
 *
 * Invariants:
 *   KEEP-1  the keeper alone begins and ends attempts to reach a peer
 */
#ifndef TRANSPORT_INTERNAL_H
#define TRANSPORT_INTERNAL_H

#include "base/limits.h"
#include "base/prng.h"
#include "transport/address.h"
#include "transport/buffer_pool.h"
#include "transport/connection.h"

#define CONNECTION_INDEX_BITS 16

/* One attempt to connect. */
struct dial {
    struct transport *transport;
    struct stream_dialer dialer;
    bool is_done; /* Under the transport's lock, like the rest. */
    int error;
    struct line line;
};

enum link_state {
    LINK_WAITING, /* For the time to try again; or nobody wants it. */
    LINK_DIALING,
    LINK_OPEN,
};

/* The way to one peer. Stays in the table for the next of this node once it was made. */
struct link {
    struct node_id node;
    _Atomic uint64_t connection; /* The id of the one that stands, 0 if none does. */
    _Atomic bool is_gone;        /* Nobody listened there at the last attempt. */
    _Atomic bool has_greeted;    /* The peer reached us since this connection stood last. */

    /* What is wanted. Written under the transport's lock. */
    _Atomic bool is_wanted;
    uint32_t generation; /* Counts the changes. */
    struct address address_wanted;
    struct transport_buffer *greeting;

    /* The keeper's: what it works with, and how far it is. */
    uint32_t generation_used;
    struct address address;
    struct transport_buffer *greeting_used;
    enum link_state state;
    uint32_t url_next; /* The next of the address's to try. */
    uint32_t failures; /* In a row. */
    bool is_told;      /* on_trouble was told of them. */
    bool is_late;      /* The attempt took too long. */
    uint64_t due_ns;   /* When to try again, or to give an attempt up. */
    uint64_t opened_ns;
    struct dial dial;

    struct {
        _Atomic uint64_t opens;
        _Atomic uint64_t failures;
        _Atomic uint64_t frames_sent;
        _Atomic uint64_t bytes_sent;
        _Atomic uint64_t frames_lost;
        _Atomic uint64_t refused;
    } counters;
};

/* A listener of peers or of clients. */
struct listener {
    struct transport *transport;
    enum transport_kind kind;
    struct stream_listener stream;
    struct address address;
    _Atomic bool is_open;
    _Atomic bool is_stuck; /* An accept failed: the keeper begins the next. */
};

/* A place in the table of connections. */
struct slot {
    _Atomic(struct connection *) connection; /* NULL until it was first needed. */
};

struct transport {
    struct io *io;
    struct transport_limits limits;
    struct transport_callbacks callbacks;
    struct pool pool;
    struct transport_buffer *beat;
    struct listener listeners[2]; /* Of peers, of clients. */
    _Atomic(struct link *) links[EPOCH_NODES];

    const struct stream_ops *carriers[2]; /* Of connections between nodes, and of clients. */
    struct poller *poller;                /* NULL if nng carries all. */
    pthread_t keeper;
    struct prng prng; /* The keeper's. */

    pthread_mutex_t lock;
    pthread_cond_t news; /* For the keeper, for who connects, for who stops. */
    bool has_news;       /* For the keeper. */
    _Atomic bool is_stopping;
    _Atomic bool
        is_starved;      /* Who lets go of a buffer wakes the keeper: a connection waits for it. */
    uint32_t connecting; /* Threads in transport_connect. */
    uint64_t serial;     /* Of the last connection. */
    uint32_t open_count; /* Connections that are not free, */
    uint32_t open_counts[4]; /* and by kind. */
    uint32_t slot_count;     /* Connections that were made. */
    uint32_t slots_max;
    uint32_t free_count;
    uint32_t *free_slots; /* The places of the free ones. */
    struct slot *slots;

    _Atomic(struct connection *) listed; /* Those on which frames wait for transport_flush. */

    struct {
        _Atomic uint64_t accepted;
        _Atomic uint64_t refused;
        _Atomic uint64_t frames_received;
        _Atomic uint64_t bytes_received;
        _Atomic uint64_t frames_sent;
        _Atomic uint64_t bytes_sent;
    } counters;
};

/** Return the carrier of connections of @kind. */
const struct stream_ops *transport_carrier(const struct transport *transport,
                                           enum transport_kind kind);

/** Wake the keeper: there is something to look at. */
void transport_wake(struct transport *transport);

/** Return the connection that has or had the id @id; NULL if there was none. */
struct connection *transport_find(const struct transport *transport, uint64_t id);

/** Open a connection for @options, whose stream is taken, and return its id; 0 if there are too
 * many of its kind already, no memory, or the transport stops. Calls callbacks. */
uint64_t transport_open(struct transport *transport, const struct connection_options *options);

/** Count one connection of @kind less: there is room for another when its end is told. */
void transport_closed(struct transport *transport, enum transport_kind kind);

/** Let the next transport_flush look at @connection. */
void transport_list(struct transport *transport, struct connection *connection);

/** Take back @connection, which has ended. */
void transport_ended(struct transport *transport, struct connection *connection);

/** Wait on @transport's news, whose lock is held, until @until_ns at the latest. */
void transport_wait(struct transport *transport, uint64_t until_ns);

/** Begin @dial to @url, for a connection of @kind. Ended by dial_end, also if it fails. */
MUST_CHECK enum pyr_err dial_begin(struct dial *dial,
                                   struct transport *transport,
                                   enum transport_kind kind,
                                   const char *url);

/** Free what @dial needed, once it is done or to give it up, and return its line, without ops if
 * there is none. Blocks; not on a carrier's threads. */
struct line dial_end(struct dial *dial);

/** Carry on with the peers at @now_ns. Return when to come again at the latest. For the keeper. */
uint64_t links_step(struct transport *transport, uint64_t now_ns);

/** Note that peer @node, if it is one, is there: it has opened a connection to us. Any thread. */
void link_greeted(struct transport *transport, struct node_id node);

/** End all attempts, for good. The keeper is gone. */
void links_stop(struct transport *transport);

/** Free the links, whose connections are gone. */
void links_free(struct transport *transport);

/** The keeper's thread. */
void *keeper_run(void *arg);

/** Look after all connections at @now_ns. */
void keeper_check(struct transport *transport, uint64_t now_ns);

/** Close both listeners. No callback of theirs runs afterwards. Blocks. */
void listeners_close(struct transport *transport);

/** Go on accepting where that had failed. For the keeper. */
void listeners_resume(struct transport *transport);

#endif /* TRANSPORT_INTERNAL_H */
