/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/transport - moves frames between nodes, and between clients and nodes.
 *
 * Part of the path:  node, client: transport_send -> [transport] -> on_frame: node, client
 *
 * A frame is four bytes, little-endian, that count the bytes behind them, and those bytes
 * (wire/frame.h has the rest). This room cuts the byte stream into whole frames and knows nothing
 * of their meaning. There are four kinds of connections, each end seeing it as one of them:
 *
 *   transport_peer_add      PEER_OUT ------ frames ------> PEER_IN      listener of peers
 *   transport_connect       SERVER   <----- frames ------> CLIENT       listener of clients
 *
 * Between two nodes there is one connection for each direction, opened by the sender, kept open
 * and reopened by this room. It begins with a greeting, which the other node judges. What answers a
 * frame usually goes by the connection of the other direction, but any connection carries frames
 * both ways (transport_answer).
 *
 * A frame is one buffer with a count of its holders: encoded once, it can be on its way to several
 * followers, and what arrived can stay where it is until it is worked off. That is also the
 * back-pressure. What arrived on a connection counts against its window until the buffer is
 * released; a connection whose window is full is not read from, so that its sender finds out. So
 * hold a request's frame until the request is answered.
 *
 * Nothing is promised of a frame that was taken for sending: it may be lost with its connection.
 * Frames of one priority on one connection arrive in their order, and at most once.
 *
 * Beats: an end that had nothing to send for a while sends four zero bytes, an empty frame that is
 * not handed out. An end that hears nothing for `idle_ms`, though it reads, or gets nothing
 * written, closes the connection. So silence is found out even where the network swallows
 * everything.
 *
 * Addresses are "host:port", "192.0.2.7:9193", "[::1]:9193", and for one machine and for tests
 * "ipc:///folder/name" and "inproc://name". Of a name with several addresses each is tried in turn.
 *
 * Life:            transport_create, transport_listen, transport_peer_add; transport_stop, after
 *                  which no callback runs; release what is still held; transport_destroy.
 * Failure modes:   connection lost -> on_closed with the reason; to a peer it is opened anew
 *                  full queue -> PYR_ERR_BUSY, nothing was taken
 *                  no memory for what arrives -> the connection waits
 *
 * Invariants:
 *   TRP-1  on_open, on_frame and on_closed of one connection never overlap: on_open comes once and
 *          first, on_closed once and last
 *   TRP-2  no frame above the longest allowed is handed out, nor is memory taken for it
 *   TRP-3  after transport_stop no callback runs
 *
 * Threads: every call from any thread, unless it says otherwise. Callbacks run on the threads of a
 * carrier, which serve all connections, or on that of a borrower (transport_borrow): they parse and
 * post, and never wait. They may call what
 * does not block: sending, answering, closing, buffers.
 */
#ifndef TRANSPORT_TRANSPORT_H
#define TRANSPORT_TRANSPORT_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/node_id.h"

struct io;
struct transport;

/* The longest text of an address, with its closing zero. */
#define TRANSPORT_ADDRESS_BYTES_MAX 256

/* One connection, for as long as the process runs: never used again for another; 0 is none. */
struct connection_id {
    uint64_t value;
};

/* What a connection is, seen from this end. */
enum transport_kind {
    TRANSPORT_PEER_OUT, /* To a node that was added with transport_peer_add. */
    TRANSPORT_PEER_IN,  /* From a node, by our listener of peers. */
    TRANSPORT_CLIENT,   /* From a client, by our listener of clients. */
    TRANSPORT_SERVER,   /* To a node as its client, by transport_connect. */
};

/* What goes first when several frames wait. */
enum transport_priority {
    TRANSPORT_URGENT, /* Heartbeats and votes: late ones cost a leader its office. */
    TRANSPORT_ACK,    /* Acknowledgements: somebody waits for them, and they are small. */
    TRANSPORT_BULK,   /* Batches, requests and the answers to fetches. */
};

/* -- Buffers -- */

/* The bytes of one frame, shared by all who hold it: written before it is first sent, and never
 * after. The transport keeps its own fields behind these. */
struct transport_buffer {
    uint8_t *data;  /* The frame, the count of its bytes first. Aligned to 16 bytes. */
    uint32_t count; /* Bytes at `data`: as asked for; may be lowered before the frame is sent. */
    uint64_t tag;   /* For who received it: the transport does not look at it. */
};

/**
 * Take a buffer of @count bytes, of any content, for a frame. Gives: transport_buffer_release.
 *
 * NULL if the transport's buffers hold their most already: try again once some are released.
 */
struct transport_buffer *transport_buffer_acquire(struct transport *transport, size_t count);

/** Hold @buffer once more; return it. Each holder releases it. */
struct transport_buffer *transport_buffer_retain(struct transport_buffer *buffer);

/** Let go of @buffer (NULL does nothing). The last holder gives it back, and with it the room that
 * it took in its connection's window. */
void transport_buffer_release(struct transport_buffer *buffer);

/* -- News -- */

/* Which connection a callback is about. Valid during the callback. */
struct transport_from {
    struct connection_id connection;
    enum transport_kind kind;
    struct node_id node; /* PEER_OUT: as added. PEER_IN: as on_greeting said. Else 0. */
    const char *address; /* The other end's, for people. */
};

/* Who is told what. Any may be NULL but on_frame, and on_greeting where peers are listened for. */
struct transport_callbacks {
    void *ctx; /* The first argument of each. */

    /* The first frame of a PEER_IN connection: say who it is in *@ret_node and return PYR_OK, or
     * refuse it with the reason in @reterr, which on_closed does not repeat since on_open never
     * came. An answer sent from here still goes out before the connection is closed. Borrows
     * @frame. */
    enum pyr_err (*on_greeting)(void *ctx,
                                const struct transport_from *from,
                                const struct transport_buffer *frame,
                                struct node_id *ret_node,
                                struct pyr_error *reterr);

    /* A connection stands: to a peer, or greeted by one, from a client, to a server. */
    void (*on_open)(void *ctx, const struct transport_from *from);

    /* A whole frame arrived. Takes @frame: release it once what it asks for is done. */
    void (*on_frame)(void *ctx, const struct transport_from *from, struct transport_buffer *frame);

    /* The connection is gone; @reason is a sentence for the log. */
    void (*on_closed)(void *ctx, const struct transport_from *from, const char *reason);

    /* A connection did not come to stand: a peer that does not answer (told once until it does), or
     * one that was refused. For the log. */
    void (*on_trouble)(void *ctx, const struct transport_from *from, const char *reason);
};

/* -- The transport -- */

/* Zeros stand for the defaults of base/limits.h. */
struct transport_limits {
    uint64_t buffer_bytes_max; /* All buffers. Three quarters of it at most hold what arrived, so
                                  that answers always find some. */
    uint64_t window_bytes; /* Arrived on one connection and not released; one frame may go over. */
    uint64_t pending_bytes_max; /* Waiting to be sent on one connection. For a client that does not
                                   read its answers this is the end. */
    uint32_t connections_max;   /* That others opened, peers and clients each. */
    uint32_t frame_bytes_max;   /* One frame, its count included. */
    uint32_t idle_ms;           /* Silence after which a connection is closed. */
    uint32_t retry_ms_min;      /* The first wait before a peer is tried again, */
    uint32_t retry_ms_max;      /* and the longest. */
};

/* What carries the bytes. The other end need not have the same: on the network it is one. */
enum transport_carrier {
    TRANSPORT_CARRIER_AUTO,   /* Sockets for clients, nng between nodes: docs/decisions/0009. */
    TRANSPORT_CARRIER_NNG,    /* nng's byte streams. */
    TRANSPORT_CARRIER_SOCKET, /* Plain sockets, and a thread of ours that polls them. */
};

struct transport_options {
    struct io *io; /* For memory, the clock and the seed of the back-off's jitter. Kept. */
    enum transport_carrier carrier;
    struct transport_limits limits;
    struct transport_callbacks callbacks;
};

/** Create a transport with no connection and no listener. Gives: transport_destroy. */
MUST_CHECK enum pyr_err transport_create(const struct transport_options *options,
                                         struct transport **ret_transport,
                                         struct pyr_error *reterr);

/** Close all listeners and connections, with on_closed for each that stood, and return once no
 * callback runs or will run. Whoever sends after that gets PYR_ERR_CLOSED. Blocks; not from a
 * callback. A second call does nothing. */
void transport_stop(struct transport *transport);

/** Stop @transport and free it (NULL does nothing). All buffers were released, and nobody calls it
 * any more. Blocks; not from a callback. */
void transport_destroy(struct transport *transport);

/**
 * Listen at @address for peers (TRANSPORT_PEER_IN) or clients (TRANSPORT_CLIENT). Borrows @address.
 *
 * Port 0 takes a free one; transport_address says which. An address in use is PYR_ERR_EXISTS, and
 * the message names it. May wait for the resolver.
 */
MUST_CHECK enum pyr_err transport_listen(struct transport *transport,
                                         enum transport_kind kind,
                                         const char *address,
                                         struct pyr_error *reterr);

/** Return where @transport listens for @kind, in a form that transport_peer_add and
 * transport_connect take; "" if it does not. Lasts as long as @transport. */
const char *transport_address(const struct transport *transport, enum transport_kind kind);

/* -- Peers -- */

/**
 * Keep one connection open to the node @node at @address, from now on, each beginning with
 * @greeting. Borrows @address, holds @greeting until the peer is removed.
 *
 * PYR_ERR_INVALID for an address that is none, PYR_ERR_EXISTS if the node was added before. Whether
 * anybody answers there shows later. Does not block.
 */
MUST_CHECK enum pyr_err transport_peer_add(struct transport *transport,
                                           struct node_id node,
                                           const char *address,
                                           struct transport_buffer *greeting,
                                           struct pyr_error *reterr);

/** Forget @node and close the connection to it. What waited for it is dropped. Does nothing if it
 * is not there. */
void transport_peer_remove(struct transport *transport, struct node_id node);

/**
 * Send @frame to the peer @node. Holds @frame until it is sent or dropped; the caller's own hold
 * stays the caller's. Does not block; written by the calling thread itself where the line is free.
 *
 * PYR_ERR_BUSY if too much waits for that peer already: higher priorities find some room then that
 * bulk does not. PYR_ERR_CLOSED while there is no connection, PYR_ERR_NOT_FOUND if the peer was
 * not added. In each case nothing was taken, and the caller drops the frame or tries again later.
 */
MUST_CHECK enum pyr_err transport_send(struct transport *transport,
                                       struct node_id node,
                                       enum transport_priority priority,
                                       struct transport_buffer *frame);

/* -- Single connections: answers to clients, requests to servers -- */

/**
 * Connect to the listener of clients at @address and wait for it, at most @timeout_ms. Borrows
 * @address. The connection is not opened anew when it is lost: on_closed tells.
 *
 * PYR_ERR_TIMEOUT if nobody answered in time, PYR_ERR_IO if it was refused, PYR_ERR_INVALID for an
 * address that is none. Blocks; not from a callback.
 */
MUST_CHECK enum pyr_err transport_connect(struct transport *transport,
                                          const char *address,
                                          uint32_t timeout_ms,
                                          struct connection_id *ret_connection,
                                          struct pyr_error *reterr);

/**
 * Send @frame by @connection, whatever its kind. As transport_send, but that a client whose answers
 * exceed what may wait is closed as a slow reader, also with PYR_ERR_BUSY.
 *
 * PYR_ERR_CLOSED if the connection is gone.
 */
MUST_CHECK enum pyr_err transport_answer(struct transport *transport,
                                         struct connection_id connection,
                                         enum transport_priority priority,
                                         struct transport_buffer *frame);

/** Close @connection after what waits on it was sent, and at the latest a second later. on_closed
 * gets @reason, which is copied. Does nothing if it is gone. */
void transport_close(struct transport *transport,
                     struct connection_id connection,
                     const char *reason);

/* -- Many frames at once -- */

/** As transport_send, for one of several frames in a row: it may be left for transport_flush, so
 * that small ones are written together. Where enough waits for a write it is not left. */
MUST_CHECK enum pyr_err transport_send_soon(struct transport *transport,
                                            struct node_id node,
                                            enum transport_priority priority,
                                            struct transport_buffer *frame);

/** As transport_answer, and like transport_send_soon. */
MUST_CHECK enum pyr_err transport_answer_soon(struct transport *transport,
                                              struct connection_id connection,
                                              enum transport_priority priority,
                                              struct transport_buffer *frame);

/** Write what was left by the calls above, of any thread. Call it at the end of the row, before
 * waiting for anything. Does not block, and costs next to nothing if nothing was left. */
void transport_flush(struct transport *transport);

/** Return whether the connection to the peer @node is lost and its port refuses another: most
 * likely its process has ended. Any thread; does not block. */
bool transport_peer_is_gone(struct transport *transport, struct node_id node);

/* -- Who reads -- */

/**
 * Have the caller's thread read what arrives by plain sockets, and call the callbacks, instead of a
 * thread of the transport's: for who has nothing else to do than to wait for frames, so that there
 * is no other thread to be woken for each. From now on it calls transport_turn whenever the
 * descriptor that is returned can be read. -1: there are no such sockets, or the transport stops.
 */
int transport_borrow(struct transport *transport);

/** Read and hand out what has arrived. Return false once the transport stops, and no more calls are
 * needed. The borrower's thread only; not from a callback. */
bool transport_turn(struct transport *transport);

/* -- Counters -- */

/* What went between this node and one peer since the peer was added. */
struct transport_peer_counters {
    bool is_open;         /* Our connection to it stands. */
    uint64_t opens;       /* How often it came to stand: less one, the reconnects. */
    uint64_t failures;    /* Attempts to connect that failed. */
    uint64_t frames_sent; /* Handed to the kernel. */
    uint64_t bytes_sent;
    uint64_t frames_lost;  /* Taken, and dropped with their connection. */
    uint64_t refused;      /* Not taken: PYR_ERR_BUSY or PYR_ERR_CLOSED. */
    uint64_t bytes_queued; /* Waiting now. */
};

/* All connections together. */
struct transport_counters {
    uint64_t buffer_bytes;      /* Held by buffers now. */
    uint64_t buffer_bytes_most; /* The most they ever held. */
    uint64_t acquires_refused;  /* Buffers not given because of buffer_bytes_max. */
    uint64_t peers_open;        /* Connections that others opened, now. */
    uint64_t clients_open;
    uint64_t accepted; /* Connections taken by the listeners. */
    uint64_t refused;  /* Closed at once: too many, or a greeting that was refused. */
    uint64_t frames_received;
    uint64_t bytes_received;
    uint64_t frames_sent;
    uint64_t bytes_sent;
};

/** Fill *@ret_counters with those of the peer @node. Return false if it was not added. */
bool transport_peer_count(struct transport *transport,
                          struct node_id node,
                          struct transport_peer_counters *ret_counters);

/** Return the counters of all connections together. */
struct transport_counters transport_count(struct transport *transport);

#endif /* TRANSPORT_TRANSPORT_H */
