/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a Kafka connection and of its calls, shared by session.c, call.c and handshake.c.
 * The other handlers need only call.h.
 *
 * A call is one Kafka request being handled. It waits in the connection's queue until it may start
 * (KAF-2), and finishes when its handler has no asynchronous work left. Calls leave the queue in
 * request order (KAF-1), and each is freed once the server has sent its response.
 *
 * A call's memory is charged to its connection until the call is freed. A call waits for memory
 * before it starts; one that outgrows its limit later is aborted (node/service/client_memory.h).
 */
#pragma once

#include <setjmp.h>

#include "node/service/partition_ops.h"
#include "node/shard/referrals.h"
#include "protocol/kafka/call.h"
#include "protocol/kafka/codec.h"
#include "protocol/kafka/hash_set.h"
#include "protocol/protocol.h"
#include "share/host/sessions.h"

/* The longest client id or software name that a log line shows. */
#define KAFKA_LOGGED_NAME_BYTES 64

/* How often a request retries while the node is short of memory for processing requests. */
#define KAFKA_MEMORY_POLL_MS 20

struct kafka_session {
    struct session service;
    struct io_loop *loop;
    const struct protocol_host *host;
    void *connection;

    struct list calls;          /* The queue, in request order. */
    struct call_state *waiting; /* The first call that has not started, or NULL. */
    uint32_t call_count;        /* Includes finished calls whose responses are not sent yet. */
    size_t unsent_bytes;        /* Total size of the responses that are queued for sending. */
    struct io_timer resume;     /* Tries again to start `waiting`. */
    bool is_refused;            /* Over the connection quota: disconnect at the first request. */
    bool is_ending;             /* A call wants to disconnect, so no other call may start. */
    bool is_mute;               /* True once no further response may be sent. */
    bool is_closed;             /* The host has called `close`. */
    bool is_advancing;          /* kafka_session_advance is running. */

    struct fetch_session *fetch_session; /* May be NULL. */
    uint32_t watch_count; /* The pending watches of this and of earlier fetch sessions. */
    struct fetch_budget watch_budget; /* What they may read. Empty unless a Fetch waits. */
    struct share_closers share_closers;

    struct referral_series referrals;
    bool has_arrived; /* The client has sent a request that is not a part of its bootstrap. */

    const char *mechanism; /* Chosen by SaslHandshake, or NULL. */
    bool has_bare_sasl;    /* After SaslHandshake v0, SASL messages come without a Kafka header. */
    bool is_reauthenticating; /* A further SaslHandshake has begun a new login (KIP-368). */

    /* The idempotent producers whose first batch has not succeeded yet; see produce.c. */
    struct hash_set first_batches;
    uint64_t refused_ns; /* When a batch last got a retriable error, or 0; see produce.c. */
    char software[KAFKA_LOGGED_NAME_BYTES]; /* From ApiVersions; empty until then. */
    char *reason; /* Why the connection must close; NULL if there was no memory for the text. */
};

struct call_state {
    struct kafka_call call;
    struct kafka_session *session;
    struct list_node link; /* In session->calls. */
    struct broker_frame frame;
    struct kafka_header header;
    struct region region;
    struct response response;
    size_t results_bytes; /* The memory in the results of the completed operations. */
    size_t charged_bytes; /* The part of `region` and the results that is charged. */

    uint64_t start_ns;   /* Until the call starts: since when it has waited for memory, or 0. */
    bool is_timed;       /* The time that its handler runs counts toward a quota. */
    bool has_waited;     /* The handler has waited for an operation or a timer. */
    struct call_op *ops; /* All operations that were submitted, newest first. */
    /* Operations that have not started, oldest first. They wait because a request may run only a
     * limited number of operations at once. */
    struct call_op *queued;
    struct call_op *queued_last;
    uint32_t pending_count; /* The operations that the service has. */
    kafka_step_fn *step;
    /* The callback to run when the wait in kafka_await_metadata or kafka_run_large ends. */
    kafka_step_fn *later_step;
    int64_t metadata_end; /* The offset in the metadata log that the call waits for. */
    struct io_timer sleep;
    /* Where a failed allocation jumps to. Set while the handler's code runs. */
    jmp_buf *on_no_memory;
    bool is_aborted;  /* The request was abandoned: run no more callbacks and send no response. */
    bool disconnects; /* The connection closes after this call. */
    bool is_bare;     /* The request and its response are only a SASL message and its size. */
    bool is_large;    /* The call must not start while memory is short. */
};

/** Return the private state of @call. */
static inline struct call_state *call_state_of(struct kafka_call *call)
{
    return container_of(call, struct call_state, call);
}

/* -- session.c -- */

/** Return the handler of the API with the untrusted @key, or NULL if it is not advertised. */
kafka_step_fn *kafka_handler_of(int32_t key);

/** Send the responses that are ready, and start the queued requests that no longer have to wait.
 * This may free any request of @session, and @session itself if its connection has closed. */
void kafka_session_advance(struct kafka_session *session);

/* -- metadata.c -- */

/** Record that the client of @call has reached this node (node/shard/referrals.h). */
void kafka_note_arrival(struct kafka_call *call);

/* -- handshake.c -- */

/** Return whether the client of @session is librdkafka or one of its bindings. */
bool kafka_is_librdkafka(const struct kafka_session *session);

/* -- call.c -- */

/** Charge the connection for what the call @state holds now, and limit the call's further
 * allocations to what its account may take. Call this before using its region directly. */
void call_charge(struct call_state *state);

/** Run the steps of @state that are due. */
void call_run_steps(struct call_state *state);

/** Run @callback, with @ctx and no operation, as part of the sleeping call @state. The caller must
 * then call kafka_session_advance. */
void call_notify(struct call_state *state, kafka_op_fn *callback, void *ctx);

/** Return whether the started call @state has nothing left to do or to wait for. */
bool call_is_finished(const struct call_state *state);

/** Make the Kafka request @state stop waiting: cancel its pending operations and its delay timer,
 * so that its handler continues soon. */
void call_interrupt(struct call_state *state);

/** Abort the Kafka request @state: cancel its pending operations and never resume its handler. */
void call_abort(struct call_state *state);

/** Release the operations and the memory of the finished call @state. */
void call_release(struct call_state *state);
