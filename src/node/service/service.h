/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service layer: what a node can do for a client, independent of any wire protocol.
 *
 * A front end (src/protocol) decodes a request into one or more operations and submits them on the
 * shard that owns the client's connection. The service runs each operation on the shard that owns
 * its partition, and calls `done` on the first shard again:
 *
 *     connection's shard                      partition's shard
 *     service_submit(op) ---- mailbox ---->   authorize, run, wait for a commit or for records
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
#ifndef SERVICE_SERVICE_H
#define SERVICE_SERVICE_H

#include "base/list.h"
#include "base/log_id.h"
#include "base/node_id.h"
#include "io/region.h"

struct broker_shard;

enum status {

#define STATUS(name, err, text) STATUS_##name,
#include "node/service/status.def"
#undef STATUS
    STATUS_COUNT
};

/* The comment names the struct that embeds the operation as its first member. */
enum op_kind {
    /* partition_ops.h */
    OP_PRODUCE,        /* struct produce_op */
    OP_RAISE_TOKEN,    /* struct produce_op */
    OP_DELETE_RECORDS, /* struct produce_op */
    OP_FETCH,          /* struct fetch_op */
    OP_FIND_OFFSET,    /* struct find_offset_op */
    OP_PRODUCER_ID,    /* struct producer_id_op */

    /* group_ops.h */

    /* admin_ops.h */

    OP_KIND_COUNT
};

/* One client connection, as the service sees it. */
struct session {
    struct broker_shard *broker; /* The shard that owns the connection. */
    uint64_t id;                 /* Unique on this node. */
    const char *address;   /* The client's address, for messages. Valid as long as the session. */
    const char *principal; /* The authenticated user; NULL without authentication. */
    struct list ops;       /* Private: the submitted operations that have not completed. */
};

/* The part that all operations share. Zero the whole embedding struct, then set the arguments. */
struct op {
    /* Arguments. */
    enum op_kind kind;
    void (*done)(struct op *op);
    void *ctx;         /* For the front end. */
    struct log_id log; /* The partition, if the operation addresses one. */
    uint32_t
        shard_key; /* Selects the shard; see dir_shard_key. Ignored if only shard 0 can serve. */
    uint32_t timeout_ms; /* How long the operation may wait. */
    /* The leader epoch that the client expects. It is checked only if `has_leader_epoch` is set. */
    int32_t leader_epoch;
    bool has_leader_epoch;

    /* Results. */
    enum status status;
    const char *message;   /* Explains a failure; never NULL after completion. */
    struct node_id leader; /* After a failure, the node to try instead, or 0. */
    struct region results; /* Holds the message and all results of variable size. */

    /* Private to the service. */
    struct session *session;
    struct list_node session_link;
    struct op *next;
    uint64_t since_ns;
    uint64_t deadline_ns;
};

/** Return the library's error code for @status. */
enum pyr_err status_error(enum status status);

/** Return the default message of @status. */
const char *status_text(enum status status);

/** Start @session for a connection from @address on the shard @broker. */
void session_init(struct session *session, struct broker_shard *broker, const char *address);

/** Cancel all operations of @session, whose connection has closed. The session must stay valid
 * until they have completed. */
void session_cancel(struct session *session);

/** Start @op. This is the only entry to the service, and the place where @session is authorized. */
void service_submit(struct session *session, struct op *op);

/** Make @op complete soon if it is only waiting. A fetch then completes as if its time were up, and
 * other waits complete with STATUS_CANCELED. A write that was accepted is not undone. Does nothing
 * if @op has completed. */
void service_cancel(struct op *op);

/** Free the results of @op, which has completed or was never submitted. */
void service_release(struct op *op);

/** Return whether so many operations from the connections of @broker are pending that the host
 * must stop reading requests. */
bool service_is_overloaded(const struct broker_shard *broker);

#endif /* SERVICE_SERVICE_H */
