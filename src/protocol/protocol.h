/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between a front end, which speaks one wire protocol, and its host, which moves the
 * bytes. The host is the server or the cluster simulator. A front end performs no I/O.
 *
 *     host                                       front end
 *     accepts a connection     --- open ----->
 *     reads a whole frame      --- receive -->   decodes it, and submits service operations
 *     writes the response      <-- send ------   when the operations have completed
 *     the connection is gone   --- close ---->   cancels the operations, then frees its state
 *
 * The host stops reading a connection while it has too many requests or unsent bytes, or while its
 * account may take no more memory. It never drops a response.
 *
 * Invariants:
 *   FRO-1  the front end releases each frame exactly once, and the host each response
 *   FRO-2  the host sends the responses of a connection in the order in which it was given them
 *
 * Threads: everything runs on the thread of the shard that owns the connection.
 */
#pragma once

#include "node/broker_shard.h"

/* The state that a protocol implementation (Kafka or native) keeps for one connection. */
struct protocol_session;
struct session;

/* The first bytes of a frame, which tell its size and its kind. No frame is shorter. */
#define PROTOCOL_HEAD_BYTES 8

/* An encoded response. Its pieces may point into the write cache, so that records are not
 * copied. */
struct response {
    const struct bytes *pieces;
    uint32_t piece_count;
    size_t bytes; /* The total size of the pieces. */
    /** Called by the host (the server or the simulator) once the response is sent or its connection
     * has closed. This can happen before the host's `send` function returns. */
    void (*release)(struct response *response);
    struct response *next; /* A queue link that the host may use. */
};

/* The functions through which a protocol implementation calls its host (the server or the
 * simulator). @connection is the pointer that the host passed to the protocol's `open` callback.
 * These functions never call the protocol's `receive` or `close` callback synchronously. */
struct protocol_host {
    /** Queue @response. After the connection has closed, this only releases it. */
    void (*send)(void *connection, struct response *response);
    /** Release a frame that was passed to `receive`. Until then, it counts against the limits on
     * the connection's pending requests. */
    void (*frame_release)(void *connection, const struct broker_frame *frame);
    /** Stop reading, send the queued responses, close the connection, and log @reason. */
    void (*disconnect)(void *connection, const char *reason);
    /** Called once after `close`, possibly from inside it, when all frames and responses have been
     * released. The session no longer exists, and the host may free @connection. */
    void (*closed)(void *connection);
    /** Add @bytes, which may be negative, to the memory that the connection holds apart from its
     * frames. This never fails; node/service/client_memory.h tells how much it may take. */
    void (*charge)(void *connection, int64_t bytes);
};

/* The functions and settings that implement one client wire protocol. All other code is the same
 * for every listener, whichever protocol it speaks. */
struct protocol {
    const char *name;

    /* Framing. Every frame starts with a prefix of this size, which tells the size of the frame. */
    uint32_t prefix_bytes;
    /** Store the size of the frame that starts with @prefix, including the prefix. An error means
     * that the client does not speak this protocol, or that the frame is too large. */
    enum pyr_err (*frame_bytes)(const uint8_t *prefix, size_t *ret_bytes, struct pyr_error *reterr);
    /** Make space in *@head, the start of a frame that is too large, by removing data that the
     * protocol can refuse unread. The host must discard the next *@ret_skip_bytes of the frame, and
     * append the rest; it calls again if that does not fit. An error ends the connection. May be
     * NULL. */
    enum pyr_err (*shorten)(struct bytes_mut *head,
                            size_t *ret_skip_bytes,
                            struct pyr_error *reterr);
    /* The bytes that both ends send on an idle connection; empty if the protocol has no keepalive.
     * The server's connection code sends and discards them, so `receive` never sees them. */
    struct bytes keepalive;
    uint32_t idle_ms; /* Close a connection that has been silent this long. */
    /** Encode into @out a message that tells the client why the server is closing the connection,
     * and return its size. This pointer is NULL if the protocol has no such message. */
    size_t (*encode_error)(const struct broker_node *node,
                           const struct pyr_error *error,
                           struct bytes_mut out);

    /** Start a session, or return NULL if memory runs out. @address must outlive the session. */
    struct protocol_session *(*open)(struct broker_shard *broker,
                                     const struct protocol_host *host,
                                     void *connection,
                                     const char *address);
    /** Return the service's part of @session, which knows its user and its quotas. May be NULL if
     * the protocol has no users. */
    struct session *(*service_session)(struct protocol_session *session);
    /** Return whether the quotas let the host read the frame of @bytes that starts with @head. If
     * not, the host must ask again when the session resumes. Needed with `service_session`. */
    bool (*admit)(struct protocol_session *session,
                  const uint8_t head[PROTOCOL_HEAD_BYTES],
                  uint32_t bytes);
    /** Handle an untrusted @frame, which includes its length prefix, and take ownership of it. */
    void (*receive)(struct protocol_session *session, const struct broker_frame *frame);
    /** Give up the memory that the client can do without: answer the requests that wait for
     * records, and forget what only saves work. The host calls this periodically while the account
     * is short of memory. May be NULL. */
    void (*give_way)(struct protocol_session *session);
    /** End @session, because its connection has closed. */
    void (*close)(struct protocol_session *session);
};

extern const struct protocol protocol_native;
extern const struct protocol protocol_kafka;
