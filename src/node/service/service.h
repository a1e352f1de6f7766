/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service layer: what a node can do for a client, independent of any wire protocol.
 *
 * A front end (src/protocol) decodes a request into one or more operations and submits them on the
 * shard that owns the client's connection. The service authorizes each operation there, runs it on
 * the shard that owns its partition, and calls `done` on the first shard again:
 *
 *     connection's shard                      partition's shard
 *     service_submit(op) ---- mailbox ---->   run, wait for a commit or for records
 *     op->done(op)       <--- mailbox -----   complete
 *     ...send the response...
 *     service_release(op)
 *
 * The operations that one event loop iteration sends to a shard travel as one message.
 *
 * Invariants:
 *   SVC-1  every submitted operation completes exactly once, on the shard that submitted it, and
 *          never from inside service_submit or service_cancel
 *   SVC-2  the writes that one session submits to one partition are appended in that order
 *
 * Threads: call these functions on the session's shard. Between service_submit and `done`, the
 * operation and everything it points to belong to the service.
 */
#pragma once

#include "base/list.h"
#include "base/log_id.h"
#include "base/node_id.h"
#include "io/budget.h"
#include "io/region.h"
#include "node/node_limits.h"
#include "trace/trace.h"
#include "wire/ops.h"

struct broker_shard;
struct listener_rules;
struct op_queue;
struct quota_turn;
struct scram;

enum status {

#define STATUS(name, err, kafka, text) STATUS_##name,
#include "node/service/status.def"
#undef STATUS
    STATUS_COUNT
};

/* One client connection, as the service sees it. */
struct session {
    struct broker_shard *broker; /* The shard that owns the connection. */
    uint64_t id;                 /* Identifies the session among all sessions of this node. */
    const char *address; /* The client's address, or `caller`. Valid as long as the session. */
    char *user; /* The name of the user who has logged in, or NULL; see ACC-3 in access_ops.h. */
    uint64_t opened_ns;
    uint64_t resume_ns; /* The client is over a quota, and must not be read before this time. */
    /* The client is a node, which may log in on behalf of its HTTP clients. */
    bool is_node;
    /* The front end enforces `expires_ns`, and lets the client repeat its login (ACC-5). */
    bool can_reauthenticate;
    uint64_t expires_ns; /* When the login ends; 0 for never. */
    /* The rules of the named listener that the client uses, or NULL if it uses none. */
    const struct listener_rules *listener;

    /* Private to the service. */
    struct list ops; /* The submitted operations that have not completed. */
    uint64_t account;
    uint32_t long_poll_count;
    bool is_trusted;  /* The user is a superuser, or authentication is off. */
    bool is_internal; /* The operations come from other nodes, which have authorized them. */
    bool is_kafka;    /* ACLs apply to the topic names that Kafka clients see. */
    /* The login lasts only while the metadata has a credential whose key starts with key_start. */
    bool is_revocable;
    uint8_t key_start[16];
    bool has_found_credential; /* The login in progress uses a credential from the metadata. */
    char *caller;    /* The address of the HTTP client for which a node has logged in, or NULL. */
    char *client_id; /* See session_set_client_id. NULL for a native client. */
    struct quota_turn *turns; /* One for each byte quota, or NULL until one applies. */

    enum login_state { LOGIN_NONE, LOGIN_CHALLENGED, LOGIN_DONE, LOGIN_FAILED } login;
    struct scram *exchange; /* The login in progress, or NULL. */
};

/* The Kafka fetch sessions of one shard; see protocol/kafka/fetch_session.h. */
struct fetch_session_cache {
    uint32_t session_count;
    uint32_t partition_count;
    uint64_t opened_count;
    uint64_t evicted_count;
    uint64_t refused_count;
};

/* Private: the list link of an operation, cancellation or fetch result that is sent to another
 * shard; see routing.c. */
struct op_mail {
    struct op_mail *next;

    enum op_mail_kind { MAIL_OP, MAIL_RESULT, MAIL_CANCEL, MAIL_CANCELED, MAIL_RELEASE } kind;
};

/* The part that all operations share. Zero the whole embedding struct, then set the arguments. To
 * submit an operation again, release it and start over. */
struct op {
    /* Arguments. */
    enum op_kind kind;
    /* The account of the session. service_submit() sets it, and any shard may read it. */
    uint64_t account;
    void (*done)(struct op *op);
    void *ctx;         /* For the front end. */
    struct log_id log; /* The partition, if the operation addresses one. */
    /* Selects the shard that runs the operation; see dir_shard_key. Ignored for operations that
     * always run on shard 0. */
    uint32_t shard_key;
    uint32_t timeout_ms; /* How long the operation may wait. */
    /* The leader epoch that the client expects. It is checked only if `has_leader_epoch` is set. */
    int32_t leader_epoch;
    bool has_leader_epoch;
    bool has_no_timeout; /* A long poll ignores `timeout_ms`, and its handler limits the wait. */
    bool is_relayed;     /* Pass the operation on to the controller; see leader_call_relay. */
    /* The operation is a call to a leader, so it is a struct message_op whatever its kind. */
    bool is_outgoing;
    /* The front end may set timer.start_ns to the time at which it began to decode the request. */
    struct trace_timer timer;

    /* Results. */
    enum status status;
    /* The request itself is the reason why it waits or must be retried, so the node is healthy. */
    bool is_delay_expected;
    const char *message;   /* Explains a failure; never NULL after completion. */
    struct node_id leader; /* After a failure, the node to try instead, or 0. */
    int32_t current_epoch; /* The leader epoch of `leader`, or 0 if it is unknown. */
    struct region results; /* Memory for `message` and all variable-size results. */

    /* Private to the session's shard. */
    struct session *session;
    struct broker_shard *origin;
    struct list_node session_link;
    struct op_mail mail;
    struct op_mail cancellation;
    uint32_t shard;     /* The shard that runs the operation. */
    uint8_t away_count; /* How many of `mail` and `cancellation` have yet to come back. */
    bool is_long_poll;
    bool was_cancel_called;

    /* Private to the shard that runs the operation. */
    bool is_canceled;
    struct list_node running_link;
    struct op_queue *queue; /* The queue in which the operation waits, or NULL. */
    struct op *next;
    struct op *previous;
    uint64_t since_ns;
    uint64_t deadline_ns;
    struct trace_context trace;
};

/* An operation whose arguments and result are the bodies of its native request and response. Every
 * operation has this type unless one of the *_ops.h headers gives it another. A handler reads the
 * partition and the timeout from `op`, and reports failures there. */
struct message_op {
    struct op op;
    union wire_any args;
    union wire_any result; /* Its strings and arrays must be in `op.results`. */
};

/** Replace the arrays of @message and, if @with_texts, its strings by copies in @op->results. If
 * memory runs out, @op->results.has_failed is set. */
void op_copy_message(struct op *op, struct wire_message *message, bool with_texts);

/** Return the library's error code for @status. */
enum pyr_err status_error(enum status status);

/** Return the default message of @status. */
const char *status_text(enum status status);

/** Start @session for a connection from @address on the shard @broker. */
void session_init(struct session *session, struct broker_shard *broker, const char *address);

/** Return the account (io/budget.h) to which the memory of @session is charged: that of its user
 * or, without a login, that of its host. */
uint64_t session_account(const struct session *session);

/** Return the name of the user or host whose account pays for the memory of @session. The result
 * points into @session. */
struct bytes session_account_name(const struct session *session);

/** Free the memory of @session, which has no pending operation. */
void session_deinit(struct session *session);

/** Cancel all operations of @session, whose connection has closed. The session must stay valid
 * until they have completed. */
void session_cancel(struct session *session);

/** End the long polls of @session early: make its fetches and queries complete soon if they are
 * only waiting. */
void session_end_reads(struct session *session);

/** Return whether @session has submitted a write that has not completed yet. */
bool session_is_writing(const struct session *session);

/** Start the client operation @op; all protocols submit their requests here. If the shard and the
 * session already have too many long polls (LONG_POLLS_MAX), a further one completes without
 * waiting. */
void service_submit(struct session *session, struct op *op);

/** Deliver the records that a watch (a background fetch of a Kafka fetch session) has read. @op is
 * a copy of the completed watch. It becomes an ordinary fetch and completes again, with the usual
 * checks of permissions and quotas. */
void service_adopt(struct op *op);

/** Make @op complete soon if it is only waiting. A fetch then completes as if its time were up. A
 * group join, a group sync, or a write that waits for its commit completes with STATUS_CANCELED. A
 * write is never dropped or undone. Does nothing if @op has completed. */
void service_cancel(struct op *op);

/** Free the results of @op, which has completed or was never submitted. */
void service_release(struct op *op);

/** Return the memory in the results of the completed @op that the front end must charge to its
 * connection. Large results of reads are charged by the shard that has made them. */
size_t service_result_bytes(struct op *op);

/** Return whether the connections of @broker have so many pending operations that each may have
 * only one request at a time. Long polls do not count, so that they cannot hold up producers. */
bool service_is_overloaded(const struct broker_shard *broker);

/** Return the counters of the Kafka fetch sessions on @broker. The Kafka front end updates them,
 * and the service only reports them. */
struct fetch_session_cache *service_fetch_sessions(struct broker_shard *broker);

/* The size of the memory that service_op_create returns. */
#define OP_BLOCK_BYTES 1520

/** Return a zeroed block of OP_BLOCK_BYTES that starts with a struct op, or NULL if out of memory.
 * The block comes from a pool in @broker; callers may also allocate operations themselves. The
 * operation's arguments may be allocated from its `results` memory region. */
struct op *service_op_create(struct broker_shard *broker);

/** Release @op and return it to its pool. */
void service_op_destroy(struct op *op);
