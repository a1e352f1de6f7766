/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries frames between nodes, and from the client library to nodes.
 *
 * A frame is a 4-byte little-endian length followed by that many bytes (see wire/frame.h). The
 * transport does not interpret the contents. Each end sees a connection as one of three kinds:
 *
 *   transport_peer_add      PEER_OUT ------ frames ------> PEER_IN      transport_listen
 *   transport_connect       SERVER   <----- frames ------> a node's client port (server/connection)
 *
 * Two nodes have one control connection per direction. The sender opens it, starts with a handshake
 * that the receiver validates, and reconnects if it is lost. Responses usually travel on the
 * opposite connection, but every connection is bidirectional (transport_send_on).
 *
 * Each connection belongs to a lane, which is a set of connections with its own buffer pool and
 * counters. Threads that use different lanes share no lock. Lane 0 has the control connections and
 * those of clients. A node has one more lane per shard, and connects it to a lane of a peer on
 * demand (transport_route_add).
 *
 * Frames are reference-counted buffers, so one encoded frame can go to several followers and a
 * received frame needs no copy. This also provides backpressure: a connection stops reading while
 * its received frames that are not yet released reach a size limit (the receive window). So release
 * a request's frame only after you have responded.
 *
 * Delivery is at most once. The sender gives each frame a priority, and frames of equal priority on
 * one connection arrive in order. A frame accepted for sending can be lost with its connection. A
 * full send queue returns PYR_ERR_BUSY. If there is no memory for an incoming frame, the connection
 * waits.
 *
 * An idle end sends heartbeats: empty frames of four zero bytes, which are not delivered. A
 * connection is closed if reading or writing makes no progress for `idle_ms`, which detects
 * failures even if the network silently drops packets. A client's write may wait for as long as its
 * node still sends something.
 *
 * Addresses are "host:port", "192.0.2.7:9193" or "[::1]:9193", and for one machine
 * "ipc:///dir/name" or "inproc://name". If a name resolves to several addresses, they are tried in
 * order.
 *
 * To shut down, call transport_stop, release all buffers, and call transport_destroy.
 *
 * Invariants:
 *   TRP-1  one connection's on_open, on_frame and on_closed never overlap; on_open is called once
 *          and first, on_closed once and last
 *   TRP-2  a frame above the size limit is never delivered, and no memory is allocated for it
 *   TRP-3  no callback runs after transport_stop returns
 *   TRP-4  while memory is free, sending or receiving a frame takes only the locks of its own lane
 *
 * Functions are thread-safe unless noted. Callbacks run on shared threads, or on the thread
 * that called transport_enable_inline_poll, and must not block. They may send, close connections
 * and use buffers.
 */
#pragma once

#include "base/bytes.h"
#include "base/err.h"
#include "base/node_id.h"
#include "transport/transport_limits.h"

struct epoll_batch;
struct io;
struct tls_context;
struct tls_session;
struct transport;

/* Maximum size of an address string, including the terminator. */
#define TRANSPORT_ADDRESS_BYTES_MAX 256

/* The lane of the control connections. */
#define TRANSPORT_LANE_CONTROL 0

/* Selects a connection to a peer. If `lane` is TRANSPORT_LANE_CONTROL, `peer_lane` is ignored. */
struct transport_route {
    struct node_id node;
    uint32_t lane;
    uint32_t peer_lane; /* The lane on which the peer receives. */
};

/* Identifies a connection. IDs are never reused; 0 means none. */
struct connection_id {
    uint64_t value;
};

/* Who is at the other end of a connection, and which side opened it. */
enum transport_kind {
    TRANSPORT_PEER_OUT, /* To a peer added with transport_peer_add. */
    TRANSPORT_PEER_IN,  /* Accepted by the listener. */
    TRANSPORT_SERVER, /* A client's outbound connection to a node, opened with transport_connect. */
};

/* Send priority, highest first. */
enum transport_priority {
    TRANSPORT_URGENT, /* Heartbeats and votes; delays can cause an election. */
    TRANSPORT_ACK,    /* Acknowledgements, which are small and latency-sensitive. */
    TRANSPORT_BULK,   /* Lowest priority: record batches, requests and fetch responses. */
};

/* -- Buffers -- */

/* A reference-counted frame. It must not be modified once it has been sent. */
struct transport_buffer {
    uint8_t *data;  /* The frame, starting with its length prefix. 16-byte aligned. */
    uint32_t count; /* Size of `data`. May be reduced before sending. */
};

/**
 * Allocate an uninitialized buffer of @count bytes. The caller must release it with
 * transport_buffer_release.
 *
 * Return NULL at the memory limit; retry after buffers have been released.
 */
struct transport_buffer *transport_buffer_acquire(struct transport *transport, size_t count);

/** Like transport_buffer_acquire, but from the pool of @lane. */
struct transport_buffer *transport_lane_acquire(struct transport *transport,
                                                uint32_t lane,
                                                size_t count);

/** Free the buffers that are kept for reuse. */
void transport_trim(struct transport *transport);

/** Take another reference to @buffer and return it. */
struct transport_buffer *transport_buffer_retain(struct transport_buffer *buffer);

/** Drop a reference to @buffer (NULL does nothing). The last release frees it and its share of the
 * receive window. */
void transport_buffer_release(struct transport_buffer *buffer);

/* -- Callbacks -- */

/* The connection that a callback concerns. Valid only during the callback. */
struct transport_from {
    struct connection_id connection;
    enum transport_kind kind;
    struct node_id node; /* The peer's ID for PEER_OUT and PEER_IN; otherwise 0. */
    const char *address; /* The remote address, for messages. */
    uint32_t lane;
    const struct tls_session *tls; /* NULL without TLS. */
};

/* on_frame is required. The others may be NULL; without on_handshake, no handshake is expected. */
struct transport_callbacks {
    void *ctx; /* Passed to every callback. */

    /* Validate the first frame of a PEER_IN connection. Set *@ret_node and return PYR_OK, or reject
     * the peer with a reason in @reterr; then neither on_open nor on_closed is called. A response
     * sent from here is delivered before the close. @frame is valid only during the call. */
    enum pyr_err (*on_handshake)(void *ctx,
                                 const struct transport_from *from,
                                 const struct transport_buffer *frame,
                                 struct node_id *ret_node,
                                 struct pyr_error *reterr);

    /* Called when a connection is established; for an incoming peer connection, after the
     * handshake. */
    void (*on_open)(void *ctx, const struct transport_from *from);

    /* A frame has arrived. The callee owns @frame and releases it when the request is done. */
    void (*on_frame)(void *ctx, const struct transport_from *from, struct transport_buffer *frame);

    /* The connection has closed; @reason is text for the log. */
    void (*on_closed)(void *ctx, const struct transport_from *from, const char *reason);

    /* A connection was not established: a peer is unreachable (reported once per outage) or was
     * rejected. For logging. */
    void (*on_connect_failed)(void *ctx, const struct transport_from *from, const char *reason);
};

/* -- The transport -- */

/* Zero selects the default from transport_limits.h. */
struct transport_limits {
    uint64_t buffer_bytes_max; /* Limit on the total size of all send and receive buffers. */
    /* Limit per connection on received bytes that are not yet released. A single frame may exceed
     * it. */
    uint64_t window_bytes;
    /* Send queue limit per connection. Once half of buffer_bytes_max is in use, it is divided by
     * the number of shards, so that the queues to one stuck peer cannot take all memory. */
    uint64_t pending_bytes_max;
    /* Limit on incoming connections. */
    uint32_t connections_max;
    uint32_t files_reserved;  /* Not for incoming connections; see process_lacks_files(). */
    uint32_t frame_bytes_max; /* Maximum frame size, including the length prefix. */
    uint32_t idle_ms;         /* Idle timeout. */
    uint32_t retry_ms_min;    /* Initial reconnect backoff. */
    uint32_t retry_ms_max;    /* Maximum reconnect backoff. */
};

/* The implementation of TCP connections. The two ends of a connection need not use the same
 * one. */
enum transport_backend {
    TRANSPORT_BACKEND_SOCKET, /* Plain sockets. */
    TRANSPORT_BACKEND_NNG,    /* nng's byte streams. */
};

struct transport_options {
    struct io *io; /* Allocator, clock and jitter seed. Must outlive the transport. */
    enum transport_backend backend;
    struct transport_limits limits;
    struct transport_callbacks callbacks;
    uint32_t shard_count; /* The number of lanes besides lane 0. */
    /* If set, all connections use TLS. The transport takes its own reference. It verifies the host
     * name and node ID of the nodes that it connects to; on_handshake must check the node ID of an
     * incoming connection with tls_check_node. */
    struct tls_context *tls;
};

/** Create a transport without connections or listeners. The caller must free it with
 * transport_destroy. */
enum pyr_err transport_create(const struct transport_options *options,
                              struct transport **ret_transport,
                              struct pyr_error *reterr);

/** Close the listener and all connections, calling on_closed for each established one, and wait
 * until no callback is running. Later sends return PYR_ERR_CLOSED. Idempotent. Must not be called
 * from a callback. */
void transport_stop(struct transport *transport);

/** Stop and free @transport (NULL does nothing). All buffers must have been released, and no other
 * thread may be using it. Blocks; must not be called from a callback. */
void transport_destroy(struct transport *transport);

/** Charge @account (io/budget.h) for the frames that @transport receives, until their release. */
void transport_set_account(struct transport *transport, uint64_t account);

/**
 * Listen on @address for peers. @address is copied.
 *
 * Port 0 picks a free port; see transport_address. PYR_ERR_EXISTS: the address is in use. May block
 * on name resolution.
 */
enum pyr_err transport_listen(struct transport *transport,
                              const char *address,
                              struct pyr_error *reterr);

/** Return the address that @transport listens on, or "" if none. It can be passed to
 * transport_peer_add or transport_connect, and is valid as long as @transport. */
const char *transport_address(const struct transport *transport);

/* -- Peers -- */

/**
 * Keep a connection open to @node at @address, sending @handshake first on each new connection.
 * @address is copied; a reference to @handshake is held until the transport is destroyed.
 *
 * PYR_ERR_INVALID: the address is malformed. PYR_ERR_EXISTS: the node was already added. Does not
 * block; connection failures go to on_connect_failed. Only one thread at a time may add peers.
 */
enum pyr_err transport_peer_add(struct transport *transport,
                                struct node_id node,
                                const char *address,
                                struct transport_buffer *handshake,
                                struct pyr_error *reterr);

/** Like transport_peer_add, but if @node was added before, reconnect to it at @address. If @address
 * is empty, close the connections to @node and open no new ones. */
enum pyr_err transport_peer_set(struct transport *transport,
                                struct node_id node,
                                const char *address,
                                struct transport_buffer *handshake,
                                struct pyr_error *reterr);

/** Send @handshake on later connections to the added @node. Takes over the caller's reference. Any
 * thread may call this. */
void transport_peer_set_handshake(struct transport *transport,
                                  struct node_id node,
                                  struct transport_buffer *handshake);

/**
 * Keep a connection open for the new @route, while the route is in use and the control connection
 * to its peer is open. Until the peer has accepted it, the route's frames use the control
 * connection. @handshake must tell the peer which lane to pass to transport_assign_lane.
 *
 * Return false if the peer was not added or memory runs out. Does not block. Only one thread may
 * add the routes of a lane.
 */
[[nodiscard]] bool transport_route_add(struct transport *transport,
                                       struct transport_route route,
                                       struct transport_buffer *handshake);

/** Move the incoming @connection to @lane. Call only from its on_handshake. Return false if the
 * remaining connections are reserved for lane 0; the callback must then reject the handshake
 * without sending a response. */
[[nodiscard]] bool transport_assign_lane(struct transport *transport,
                                         struct connection_id connection,
                                         uint32_t lane);

/**
 * Send @frame to the peer @node. The transport takes its own reference, and the caller keeps
 * theirs. Does not block; the calling thread writes directly if no write is in progress.
 *
 * PYR_ERR_BUSY: the peer's send queue is full for this priority. PYR_ERR_CLOSED: there is no
 * connection. PYR_ERR_NOT_FOUND: the peer was not added. On error nothing was queued.
 */
enum pyr_err transport_send(struct transport *transport,
                            struct node_id node,
                            enum transport_priority priority,
                            struct transport_buffer *frame);

/* -- Individual connections -- */

/** Like transport_connect, but take over @fd, a nonblocking socket that is connected already. The
 * transport must have no TLS. */
enum pyr_err transport_adopt(struct transport *transport,
                             int fd,
                             struct connection_id *ret_connection,
                             struct pyr_error *reterr);

/**
 * Connect to the client listener at @address, waiting up to @timeout_ms after its name is resolved.
 * transport_stop ends both waits. If the connection is lost, on_closed is called and it is not
 * reopened.
 *
 * PYR_ERR_TIMEOUT: the attempt timed out. PYR_ERR_NOT_FOUND: nothing listens at the address.
 * PYR_ERR_IO: the server is unreachable. PYR_ERR_INVALID: the address is malformed. Must not be
 * called from a callback.
 */
enum pyr_err transport_connect(struct transport *transport,
                               const char *address,
                               uint32_t timeout_ms,
                               struct connection_id *ret_connection,
                               struct pyr_error *reterr);

/**
 * Like transport_send, but send @frame on @connection, which may be incoming or outgoing.
 *
 * PYR_ERR_CLOSED: the connection is gone.
 */
enum pyr_err transport_send_on(struct transport *transport,
                               struct connection_id connection,
                               enum transport_priority priority,
                               struct transport_buffer *frame);

/** Like transport_send_on, but the write may be deferred until transport_flush. */
enum pyr_err transport_queue_on(struct transport *transport,
                                struct connection_id connection,
                                enum transport_priority priority,
                                struct transport_buffer *frame);

/** Close @connection once its queued frames are sent, or after a fifth of the idle timeout. @reason
 * is copied and passed to on_closed. Does nothing if it is already closed. */
void transport_close(struct transport *transport,
                     struct connection_id connection,
                     const char *reason);

/* -- Coalescing writes -- */

/**
 * Send like transport_send, but allow the write to be deferred until transport_flush, so that small
 * frames share a system call. Once enough is queued to fill a write, it is sent without waiting.
 *
 * The last bytes of @frame may be left unfilled and passed in @payload, which is read only during
 * the call. An idle connection writes a large @payload directly, and copies into @frame only the
 * part that the socket does not accept. Such a @frame must not be sent again.
 *
 * PYR_ERR_NOT_FOUND: the peer or @route was not added.
 */
enum pyr_err transport_send_deferred(struct transport *transport,
                                     struct transport_route route,
                                     enum transport_priority priority,
                                     struct transport_buffer *frame,
                                     struct bytes payload);

/** Write the frames that transport_send_deferred has queued on @lane and on lane 0. Call this
 * before waiting for anything. It does not block, and is cheap if no such frames are queued. */
void transport_flush(struct transport *transport, uint32_t lane);

/** Return whether the peer @node is disconnected and refuses new connections, which usually means
 * that its process has exited. Does not block. */
bool transport_peer_is_gone(struct transport *transport, struct node_id node);

/* -- Inline polling -- */

/** Move the socket reads of @lane and their callbacks to the calling thread, which saves a thread
 * switch per frame. If there is only one shard, this moves all sockets. Return a file descriptor;
 * the caller must call transport_poll whenever it is readable. Return -1 if the transport is
 * stopping. */
int transport_enable_inline_poll(struct transport *transport, uint32_t lane);

/** Read and deliver available frames. Return false once the transport is stopping and no more calls
 * are needed. Only for the thread that called transport_enable_inline_poll, outside callbacks. */
bool transport_poll(struct transport *transport, uint32_t lane);

/** Return the batch in which that thread may collect the events of @lane (io/epoll_batch.h), or
 * NULL if it may not yet. It must stop collecting, and call transport_poll, before
 * transport_stop. */
struct epoll_batch *transport_batch(struct transport *transport, uint32_t lane);

/* -- Counters -- */

/* Traffic to one peer since it was added. The first three fields describe the control connection,
 * and the others all connections. */
struct transport_peer_counters {
    bool is_open;         /* The outgoing connection is established. */
    uint64_t opens;       /* Connections established, including the first. */
    uint64_t failures;    /* Failed connection attempts. */
    uint64_t frames_sent; /* Written to the kernel. */
    uint64_t bytes_sent;
    uint64_t frames_lost;  /* Queued but dropped when the connection closed. */
    uint64_t refused;      /* Sends rejected with PYR_ERR_BUSY or PYR_ERR_CLOSED. */
    uint64_t bytes_queued; /* Currently unsent. */
    char address[TRANSPORT_ADDRESS_BYTES_MAX]; /* Empty if the peer was removed. */
};

/* Totals over all connections. */
struct transport_counters {
    uint64_t buffer_bytes;      /* Current buffer memory. */
    uint64_t buffer_bytes_peak; /* Peak buffer memory. */
    uint64_t acquires_refused;  /* Allocations rejected because of buffer_bytes_max. */
    uint64_t peers_open;        /* Current incoming peer connections. */
    uint64_t accepted;          /* Connections accepted by the listener. */
    uint64_t refused; /* Connections rejected for the connection limit or a bad handshake. */
    uint64_t frames_received;
    uint64_t bytes_received;
    uint64_t frames_sent;
    uint64_t bytes_sent;
    bool is_stalled; /* A connection has been waiting for memory for half of the idle timeout. */
};

/** Read the counters of the peer @node. Return false if it was not added. */
bool transport_read_peer_counters(struct transport *transport,
                                  struct node_id node,
                                  struct transport_peer_counters *ret_counters);

/** Return the totals over all connections. */
struct transport_counters transport_read_counters(struct transport *transport);
