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

enum [[nodiscard]] status {

#define STATUS(name, err, kafka, text) STATUS_##name,
#include "node/service/status.def"
#undef STATUS
    STATUS_COUNT
};

/* One client connection, as the service sees it. */
struct session {
    struct broker_shard *broker; /* The shard that owns the connection. */
    uint64_t id;                 /* Identifies the session among all sessions of this node. */
    /* The client's network address. If another node has logged in on behalf of an HTTP client, this
     * is the HTTP client's address. Valid as long as the session. */
    const char *address;
    char *user; /* The name of the user who has logged in, or NULL; see ACC-3 in access_ops.h. */
    uint64_t opened_ns;
    uint64_t resume_ns; /* The client is over a quota, and must not be read before this time. */
    /* The client is a node, which may log in on behalf of its HTTP clients. */
    bool is_node;
    /* The protocol front end supports reauthentication: it enforces the expiry of the login
     * (`expires_ns`), and lets the client log in again on the same connection (ACC-5). */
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
    /* The login is revoked if its credential is deleted from the cluster metadata or replaced.
     * `key_start`, the first bytes of the credential's key, identifies that credential. */
    bool is_revocable;
    uint8_t key_start[16];
    /* The user who is logging in exists: the cluster metadata has a credential for that name. */
    bool has_found_credential;
    /* If this connection comes from a node's HTTP server, which has logged in on behalf of an HTTP
     * client: that client's address. Otherwise NULL. */
    char *caller;
    /* The Kafka client id, used to look up quotas; see session_set_client_id(). NULL for a client
     * of the native protocol. */
    char *client_id;
    /* The bytes that the session has reserved under each of its byte-rate quotas. NULL until such a
     * quota applies to the session. */
    struct quota_turn *turns;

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

/* The fields that all operations share; each kind of operation embeds this struct. The caller
 * zeroes the whole outer struct, and then sets the arguments. To submit an operation again, call
 * service_release() and initialize it again. */
struct op {
    /* Arguments. */
    enum op_kind kind;
    /* Identifies the user or host to which the operation's memory is charged. service_submit() sets
     * it, and any shard may read it. */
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
    /* For a long poll, such as a group join: ignore `timeout_ms`, and let the operation's handler
     * decide how long to wait. */
    bool has_no_timeout;
    bool is_dry_run; /* A native client wants only the checks of a change. */
    bool is_relayed; /* Pass the operation on to the controller; see leader_call_relay. */
    /* The operation is a request that this shard sends to a partition's leader (leader_call.h). It
     * is therefore a struct message_op, even if its `kind` normally uses another struct. */
    bool is_outgoing;
    /* The front end may set timer.start_ns to the time at which it began to decode the request. */
    struct trace_timer timer;

    /* Results. */
    enum status status;
    /* If the operation has to wait or be retried, that is due to what it asks for, and does not
     * count against the node's health. */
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
    uint32_t shard; /* The shard that runs the operation. */
    /* How many of the operation's two messages between shards, `mail` (the operation itself) and
     * `cancellation`, have not yet returned to the submitting shard. */
    uint8_t away_count;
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

/* An operation whose arguments and result are simply the request and response bodies of Pyralog's
 * native protocol. Every operation has this type, unless one of the *_ops.h headers defines another
 * for it. The handler reads the partition and the timeout from the `op` field, and reports failures
 * there. */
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

/** Deliver to the client the records that a background fetch has read for a Kafka fetch session.
 * @op is a copy of that completed background fetch. It is turned into an ordinary fetch and
 * completes a second time, now with the usual checks of permissions and quotas. */
void service_adopt(struct op *op);

/** Make @op complete soon if it is only waiting. A fetch then completes as if its time were up. A
 * group join, a group sync, or a write that waits for its commit completes with STATUS_CANCELED. A
 * write is never dropped or undone. Does nothing if @op has completed. */
void service_cancel(struct op *op);

/** Free the results of @op, which has completed or was never submitted. */
void service_release(struct op *op);

/** Return how many bytes of the results of the completed @op are not charged to the memory budget
 * yet. The protocol front end must charge those to the client's connection. Large results of reads
 * are not included, because the shard that built them has already charged them. */
size_t service_result_bytes(struct op *op);

/** Return whether @broker has so many pending operations that each connection must be limited to
 * one request at a time. Long polls are not counted, so that waiting consumers cannot slow down
 * producers. */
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
