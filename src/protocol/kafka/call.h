/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A call is one Kafka request on its way to a response. This is the interface for the handlers.
 *
 * A handler reads call->request and fills in call->response, which starts with its defaults. It may
 * submit service operations, and may name a step that continues the call when they have completed.
 * The response is sent when no operation is pending and no step is left:
 *
 *     static void on_producer_id(struct kafka_call *call, struct op *op, void *ctx)
 *     {
 *         call->response.init_producer_id.error_code = kafka_error_of(op->status);
 *     }
 *
 *     void kafka_handle_init_producer_id(struct kafka_call *call)
 *     {
 *         struct message_op *id = KAFKA_NEW(call, struct message_op, 1);
 *         id->op.kind = OP_PRODUCER_ID;
 *         kafka_submit(call, &id->op, on_producer_id, NULL);
 *     }
 *
 * Memory: the request, the call's allocations and the results of its operations stay valid until
 * the call ends, so the response may point to them. Copy anything else with kafka_copy.
 *
 * Allocations never return NULL. As with PostgreSQL's palloc, an allocation that fails does not
 * return at all: the call is aborted, and its connection is closed. Handlers, steps and callbacks
 * must therefore hold no lock, and no memory except the call's, while they use these functions.
 *
 * After an abort, or once the connection has closed, the pending operations are canceled and no
 * further step or callback of the call runs.
 *
 * Invariants:
 *   KAF-1  a connection's responses are sent in the order of its requests
 *   KAF-2  a call starts only when all earlier calls of its connection have finished, except that
 *          consecutive Produce calls run together and submit their operations in order
 *
 * Threads: everything runs on the thread of the shard that owns the connection.
 */
#pragma once

#include "node/service/access_ops.h"
#include "protocol/kafka/messages.h"

struct cluster_node;
struct view_partition;

/* The isolation level in Fetch and ListOffsets that hides open and aborted transactions. */
enum { KAFKA_READ_COMMITTED = 1 };

struct kafka_call {
    int16_t version;
    struct bytes client_id;  /* Empty if the client sent null. */
    struct session *session; /* The connection's session, which has the client's address. */
    struct broker_shard *broker;
    union kafka_request request;

    /* The handler sets the following fields. */
    union kafka_response response;
    void *state;          /* Whatever the handler's steps and callbacks share. */
    bool has_no_response; /* For Produce with acks=0. */
    /* The call only waits for records. If a request of another API arrives behind it, or the node
     * is short of memory, the call's operations are canceled and its sleep is cut short. */
    bool is_interruptible;

    /* True once an interruptible call has been interrupted, which can happen before it starts. The
     * handler should then respond with what it has. */
    bool is_interrupted;
};

/* A handler, or a later step of a call. */
typedef void kafka_step_fn(struct kafka_call *call);

/* Called when @op has completed. @ctx is the pointer that was passed to kafka_submit. */
typedef void kafka_op_fn(struct kafka_call *call, struct op *op, void *ctx);

#define API(key, Name, name, first, last, flexible, handler) kafka_step_fn kafka_handle_##name;
#include "protocol/kafka/apis.def"

/* -- Memory -- */

/** Return @count zeroed elements of @bytes each. */
void *kafka_alloc(struct kafka_call *call, size_t count, size_t bytes)
    __attribute__((returns_nonnull));

/** Allocate @count Kafka message structs of @type, with every field set to its default. Prefer the
 * KAFKA_ROWS macro, which calls this. */
void *kafka_alloc_rows(struct kafka_call *call, enum kafka_struct type, size_t count)
    __attribute__((returns_nonnull));

/* Return @count zeroed values of @type. For Kafka message structs (messages.def), use KAFKA_ROWS
 * instead, which sets each field to its default. */
#define KAFKA_NEW(call, type, count) ((type *)kafka_alloc(call, count, sizeof(type)))

/* Give the array @name of *@parent @count rows with their defaults, and return the rows. The
 * handler may lower <name>_count afterward. With a count of 0, the array is empty and not null. */
#define KAFKA_ROWS(call, parent, name, count)    \
    ((parent)->name##_count = (uint32_t)(count), \
     (parent)->name =                            \
         kafka_alloc_rows(call, KAFKA_STRUCT_OF(parent, name), (parent)->name##_count))

/* Like KAFKA_ROWS, but leave <name>_count at 0, for a handler that adds up to @count rows. */
#define KAFKA_RESERVE(call, parent, name, count) \
    ((parent)->name##_count = 0,                 \
     (parent)->name = kafka_alloc_rows(call, KAFKA_STRUCT_OF(parent, name), count))

/** Return a copy of @text. Null stays null. */
struct bytes kafka_copy(struct kafka_call *call, struct bytes text);

/** Return printf-formatted text, cut to at most 1,023 bytes. A NUL follows it. */
struct bytes kafka_format(struct kafka_call *call, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* -- Operations and steps -- */

/** Submit the operation @op for the Kafka request @call. @op must be allocated from @call and be
 * submitted only once; it is released when @call ends. This function sets @op->done and @op->ctx.
 * The callback @on_done, which may be NULL, may call any function in this header, even this one.
 *
 * Except in Produce and Fetch, only a limited number of one request's operations run at a time. The
 * others wait in order. The wait counts toward their timeouts, and an operation whose time is up
 * completes with STATUS_TIMEOUT without being started. */
void kafka_submit(struct kafka_call *call, struct op *op, kafka_op_fn *on_done, void *ctx);

/** Like kafka_submit, for service_adopt. */
void kafka_adopt(struct kafka_call *call, struct op *op, kafka_op_fn *on_done, void *ctx);

/** Address @op to partition @index of the topic called @topic, and return KAFKA_NONE. If this node
 * knows no such partition, or the client may not learn that, return the error code. The caller must
 * have set the kind of @op. */
int16_t kafka_route(struct kafka_call *call, struct op *op, struct bytes topic, int32_t index);

/** Like kafka_route, for a caller that has looked up the @partition. It may be NULL. */
int16_t kafka_route_to(struct kafka_call *call,
                       struct op *op,
                       struct bytes topic,
                       const struct view_partition *partition);

/** Return a copy of the name of the topic with @id, or null if this node knows none. */
struct bytes kafka_name_of_id(struct kafka_call *call, struct kafka_uuid id);

/* A hash set of the partitions that a request has named so far. */
struct kafka_partition_set {
    const struct view_partition **slots;
    uint32_t slot_count;
};

/** Return an empty set for up to @count partitions. Use the set only until the calling handler or
 * callback returns: it stores pointers into the cluster metadata, which may then change. */
struct kafka_partition_set kafka_partition_set_create(struct kafka_call *call, uint32_t count);

/** Add @partition to @set, and return false if it was there already. NULL is always new. */
bool kafka_partition_set_add(struct kafka_partition_set set,
                             const struct view_partition *partition);

/** End the sleep of @call, and make its pending operations complete soon. Writes are not undone. */
void kafka_cancel_ops(struct kafka_call *call);

/** Run @step when the current step has returned and no operation is pending. */
void kafka_then(struct kafka_call *call, kafka_step_fn *step);

/** Run @step once @delay_ms has passed and @call has no pending operation. To poll a condition,
 * @step can call kafka_sleep with itself as the callback, until the condition holds or
 * kafka_remaining_ms returns 0. */
void kafka_sleep(struct kafka_call *call, uint32_t delay_ms, kafka_step_fn *step);

/** Run @step once this node is in contact with the controller and has applied the metadata changes
 * that it has received so far, or after KAFKA_METADATA_WAIT_MS. A client that has just changed a
 * topic through another node then almost always sees the change. @step may run at once. */
void kafka_await_metadata(struct kafka_call *call, kafka_step_fn *step);

/** Run the callback @step, which builds a possibly very large response, once memory is available
 * and the reads queued ahead of it on this shard have run. That may be at once. If the wait times
 * out or the shard is stopping, close the connection instead. */
void kafka_run_large(struct kafka_call *call, kafka_step_fn *step);

/** Return how much is left of @timeout_ms, counted from the start of @call. A negative timeout
 * counts as 0. */
uint32_t kafka_remaining_ms(const struct kafka_call *call, int32_t timeout_ms);

/** Arrange to close the connection once any response to the request @call has been sent. A copy of
 * @reason is logged with the client's identity. If this is called again for the same connection,
 * the first reason is kept. */
void kafka_disconnect(struct kafka_call *call, const char *reason);

/** Return whether @node, which may be NULL, has the listener that the client of @call uses. */
bool kafka_node_is_listed(struct kafka_call *call, const struct cluster_node *node);

/** Record that the response of @call sends its client to the node @id, and to no other. */
void kafka_note_referral(struct kafka_call *call, struct node_id id);

/** Split the address of the client's listener on @node into a copy of its host, and its port. */
void kafka_node_address(struct kafka_call *call,
                        const struct cluster_node *node,
                        struct bytes *ret_host,
                        int32_t *ret_port);

/** Return the leader with which the client should retry @op after the error @code, or NULL if the
 * error has another cause or no leader is known (KIP-951). Add the leader's address to the
 * response's array *@endpoints of *@endpoint_count rows. */
struct kafka_current_leader *kafka_leader_hint(struct kafka_call *call,
                                               const struct op *op,
                                               int16_t code,
                                               struct kafka_metadata_response_broker **endpoints,
                                               uint32_t *endpoint_count);

/* -- Authorization, for what a handler answers without an operation -- */

/** Return whether the client may run an operation of @kind on the resource @name. Nothing is
 * recorded, so this suits listings. */
bool kafka_may(struct kafka_call *call, enum op_kind kind, struct bytes name);

/** Return KAFKA_NONE if the client may run an operation of @kind on the resource @name. Otherwise
 * record the refusal, and return the error code. */
int16_t kafka_authorize(struct kafka_call *call, enum op_kind kind, struct bytes name);

/* -- Errors -- */

/** Return the Kafka error code (enum kafka_error) for @status. If a Kafka API or API version needs
 * a different code for that status, its request handler substitutes it. */
int16_t kafka_error_of(enum status status);

/** Return the text for the error_message field of a Kafka response: the error message of @op, or a
 * null string if @op succeeded. */
struct bytes kafka_message_of(const struct op *op);
