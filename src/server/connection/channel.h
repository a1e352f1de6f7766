/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One client connection, and the state that it shares with socket_server.c and reclaim.c.
 *
 * A read puts the rest of the current frame directly into that frame's buffer, and further bytes
 * into the processor's read buffer, from which frames are copied. Many small frames therefore cost
 * one read, only the start of a large frame is copied, and an idle connection holds no buffer.
 *
 * Reading pauses before the next frame if the connection has too many pending requests or unsent
 * bytes, if its user is over a quota, if the shard is overloaded, or if its account gets no memory.
 * Bytes that were already read are then kept aside. The timeouts for receiving from the client do
 * not run while reading is paused, and the idle timeout does not run while a request is pending.
 *
 * A channel has three states, which change independently. `state` says whether it is open or how it
 * ends, and one table in channel.c has its transitions. `input` is the position in the current
 * frame, and `stream.phase` the progress of TLS, which goes on while a client is being rejected.
 */
#pragma once

#include "base/list.h"
#include "io/epoll_batch.h"
#include "node/service/client_memory.h"
#include "server/connection/channel_limits.h"
#include "server/connection/channel_stream.h"
#include "server/connection/request_pool.h"
#include "server/connection/socket_server.h"
#include "server/connection/socket_set.h"

#define CHANNEL_PREFIX_BYTES_MAX  PROTOCOL_HEAD_BYTES
#define CHANNEL_ADDRESS_BYTES_MAX 56 /* An IPv6 address in brackets, and a port. */
#define SOCKET_SERVER_LISTENERS   (2 * (2 + LISTENERS_MAX)) /* For IPv4 and IPv6. */
#define SOCKET_SERVER_HOSTS       1024 /* Buckets for counting connections by IP address. */

enum channel_state : uint8_t {
    CHANNEL_NEW, /* Accepted by shard 0; the shard that will serve it has not seen it yet. */
    CHANNEL_OPEN,
    /* The server has stopped reading. The pending requests get a short time to complete. */
    CHANNEL_FINISHING,
    /* The same after the client has closed its end, which a producer that wants no acknowledgement
     * may do right after its last request. */
    CHANNEL_HALF_CLOSED,
    /* The server is dropping the client, and sends its last responses. Closing a socket with unread
     * input would reset the connection and could lose those responses. So the server reads and
     * discards input until the client closes its end or a short timeout expires. */
    CHANNEL_REJECTING,
    CHANNEL_REJECTED,  /* The dropped client has closed its end, but may still read. */
    CHANNEL_RESETTING, /* The next flush closes the socket, and discards its unsent output. */
    CHANNEL_CLOSED,    /* The socket is closed, and the session is ending. */
    CHANNEL_RELEASED,  /* The session has ended, and the channel can be freed. */
};

/* What the current frame needs next, in the order in which a frame passes through these states. */
enum channel_input : uint8_t {
    INPUT_PREFIX,    /* The bytes that give its length. */
    INPUT_HEAD,      /* If the user has quotas, the bytes that give the kind of request. */
    INPUT_ADMISSION, /* If the user has quotas, their permission. Reading is paused. */
    INPUT_BUFFER,    /* A buffer, or a larger one. Reading is paused. */
    INPUT_BODY,      /* The bytes that fill its buffer. */
    INPUT_SKIP,      /* If it is too large, `skip_bytes` to discard; see protocol.shorten. */
};

/* The progress of a client in sending a request, or in reading its responses. */
struct progress {
    uint32_t age_ms;  /* Since the current frame began. */
    uint32_t slow_ms; /* Time the client has taken so far for its next CHANNEL_PROGRESS_BYTES. */
    size_t bytes;     /* Bytes transferred since `slow_ms` was reset. */
};

/* A client connection. To measure its timeouts, a periodic check adds CHANNEL_TICK_MS to its
 * elapsed-time counters. Reads and writes thus never need the clock, and if the node stalls, the
 * lost time does not count against the client. */
struct channel {
    struct channel_stream stream; /* First, because epoll events point here. */
    struct processor *processor;
    const struct protocol *protocol;
    const struct listener_rules *rules; /* Those of a named listener, or NULL. */
    struct protocol_session *session;
    struct session *service;     /* The part of `session` that knows the user; may be NULL. */
    enum channel_state state;    /* Owner: channel.c. */
    struct list_node link;       /* In `channels`. */
    struct list_node read_link;  /* In `readable`, `handshaking`, `starved`, or no list. */
    struct list_node flush_link; /* In `unflushed`, or in no list. */

    struct connection_memory memory;
    struct socket_memory socket;
    uint64_t socket_bytes; /* Owner: reclaim.c. The charges of `socket` when last counted. */
    uint64_t login_bytes;  /* Owner: reclaim.c. All that it holds, or 0 after the login. */
    uint8_t magnitude;     /* Owner: reclaim.c. */

    /* Input. */
    enum channel_input input;
    uint8_t prefix[CHANNEL_PREFIX_BYTES_MAX];
    uint32_t prefix_count;
    uint32_t frame_bytes; /* Size of the latest frame whose length prefix has fully arrived. */
    uint32_t frame_filled;
    uint32_t excess_bytes; /* How much more of the frame follows; see protocol.shorten. */
    uint32_t skip_bytes;   /* Input to discard before `frame` continues. */
    struct request_buffer *frame;
    uint8_t *leftover; /* Bytes that had been read when reading paused, or NULL. */
    uint32_t leftover_count;
    uint32_t leftover_used;
    uint32_t pending_count; /* Frames that the protocol has not released. */
    uint64_t pending_bytes;
    uint32_t login_frames;  /* Frames that arrived before the client logged in. */
    struct io_timer resume; /* Runs while reading is paused by a quota. */

    /* Output. */
    struct response *first;
    struct response *last;
    size_t first_sent;     /* Bytes of `first` that are written. */
    uint64_t unsent_bytes; /* The memory of the queued responses. */
    struct response keepalive;

    /* Timeouts. */
    uint32_t silent_ms;    /* Since the last read. */
    uint32_t unwritten_ms; /* Since the last write. */
    uint32_t paused_ms;
    uint32_t login_ms;  /* How long the node has waited for the client to log in. */
    uint32_t ending_ms; /* Time left until a channel that is no longer open is closed. */
    struct progress request;
    struct progress response;

    uint32_t host;       /* The bucket of the client's IP address. */
    uint32_t host_bytes; /* The length of `address` without its port. */
    char address[CHANNEL_ADDRESS_BYTES_MAX];
};

struct processor {
    struct socket_server *server;
    struct broker_shard *broker;
    int epoll;
    struct epoll_batch batch;
    bool is_stopping;
    struct list channels;      /* All, oldest first. */
    struct list readable;      /* Channels that wait for their turn to read. */
    struct list handshaking;   /* Channels that wait for `handshake_job`. */
    struct list starved;       /* Channels that wait for memory or the shard, oldest first. */
    struct list unflushed;     /* Channels to write, close or free. */
    uint32_t ending_count;     /* Channels that are no longer open, but not closed yet. */
    uint64_t tick_ns;          /* Time of the next check for timeouts. */
    uint64_t retry_ns;         /* When connections that are waiting for memory next retry. */
    struct channel *handshake; /* The channel whose socket `handshake_job` is using, or NULL. */
    struct io_job handshake_job;
    int handshake_error;
    struct request_pool pool;
    uint64_t request_count;
    uint64_t request_count_seen; /* `request_count` at the last tick. */
    uint64_t leftover_bytes;
    uint64_t grown_bytes; /* Owner: reclaim.c. What sockets have gained since the last pass. */
    uint64_t login_bytes; /* Owner: reclaim.c. What the channels that have not logged in hold. */

    /* Other threads read these. */
    _Atomic uint32_t socket_count; /* Shard 0 increments this for each socket that it adds. */
    _Atomic uint64_t bytes_received;
    _Atomic uint64_t bytes_sent;
    _Atomic bool is_stalled;

    uint8_t read_buffer[CHANNEL_READ_BYTES];
    uint8_t write_buffer[CHANNEL_GATHER_BYTES];
};

struct client_listener {
    struct channel_stream stream; /* Only its descriptor and flags are used. */
    struct listen_options options;
    char path[TRANSPORT_ADDRESS_BYTES_MAX]; /* The path of a Unix socket; otherwise empty. */
    /* True if accepting failed; it is retried at the next tick. */
    bool has_failed;
};

struct socket_server {
    struct socket_server_options options;
    uint32_t frame_bytes_max; /* This and the next two follow from the memory budget. */
    uint64_t pending_bytes_max;
    uint64_t unsent_bytes_max;
    struct socket_set sockets;
    struct client_listener listeners[SOCKET_SERVER_LISTENERS];
    _Atomic uint32_t listener_count;
    _Atomic uint32_t open_count;  /* Channels in CHANNEL_OPEN. */
    _Atomic uint32_t kafka_count; /* Open channels that use the Kafka protocol. */
    _Atomic uint32_t host_counts[SOCKET_SERVER_HOSTS];
    struct processor *processors[STORE_SHARDS_MAX];
};

/** Return the size of the frame that has waited longest for memory on the processor of @channel, if
 * it belongs to the same account. Otherwise return 0. */
size_t channel_waiting_bytes(const struct channel *channel);

/** Count the new @channel as open, and start its session unless @refusal is set. */
void channel_open(struct channel *channel, const struct pyr_error *refusal);

/** Schedule a read of the client connection @channel if it is readable, and a write if it is
 * writable and has responses queued. */
void channel_wake(struct channel *channel);

/** Read @channel once, and pass the complete frames to its protocol. Return the work done, in
 * bytes. */
size_t channel_read(struct channel *channel);

/** Continue the TLS handshake of @channel in a job, because a step can take many milliseconds. Its
 * processor must have no other such job. */
void channel_start_handshake(struct channel *channel);

/** Write the queued responses of the client connection @channel. If it is shutting down, close it
 * once it has finished or timed out. If it is closed and no longer in use, free it. */
void channel_flush(struct channel *channel);

/** Stop reading the open @channel, and close it within @within_ms. */
void channel_finish(struct channel *channel, uint32_t within_ms, const char *reason);

/** Log @error, send it to the client if the protocol can, and close @channel soon. */
void channel_reject(struct channel *channel, const struct pyr_error *error);

/** Like channel_reject, but free the memory of @channel at once. */
void channel_drop(struct channel *channel, const struct pyr_error *error);

/** Advance the timeouts of @channel by CHANNEL_TICK_MS, and send a keepalive if one is due. */
void channel_tick(struct channel *channel);
