/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The native protocol's front end. Each request becomes one service operation. Responses carry the
 * request's correlation id, and are sent as soon as their operations complete, in any order.
 *
 * A request keeps its received bytes in memory until it is answered, because the operation points
 * into them. If a client has too many unanswered requests, the server pauses reading from it.
 *
 * Threads: the thread of the shard that owns the connection.
 */
#pragma once

#include "group/host/ops.h"
#include "node/internal.h"
#include "protocol/protocol.h"
#include "table/host/ops.h"

enum {
    /* Most responses fit these sizes, and need no allocation. */
    NATIVE_HEAD_BYTES = 112,
    NATIVE_PIECES = 4,
};

/* OP_METADATA and its arguments. */
struct native_metadata {
    struct metadata_op op;
    struct bytes after; /* A list of all topics starts after this name. */
    struct wire_metadata args;
};

/* The state of one request, from its arrival until its response has been sent. */
struct native_request {
    union {
        struct op op;
        struct message_op message; /* `group`, `login` and `table_read` start like this. */
        struct produce_op produce;
        struct fetch_op fetch;
        struct find_offset_op find;
        struct table_read_op table_read;
        struct table_write_op table_write;
        struct group_op group;
        struct topic_op topic;
        struct native_metadata metadata;
        struct login_op login;
    } as;

    struct protocol_session *session;
    struct list_node link; /* In the session's queue of requests that wait to start. */
    struct broker_frame frame;
    uint64_t correlation;
    uint32_t charged_bytes;
    enum wire_kind kind;
    uint8_t version;
    bool is_large; /* True if the request counts against LARGE_RESPONSES_MAX. */

    struct response response;
    struct bytes_mut head; /* The response without its batches; empty until it is encoded. */
    struct bytes pieces[NATIVE_PIECES];
    uint8_t head_space[NATIVE_HEAD_BYTES];
};

/** Set the operation of @request from @message, whose arrays it copies. Fails with PYR_ERR_INVALID
 * or PYR_ERR_NO_MEMORY. */
enum pyr_err native_to_op(struct native_request *request,
                          struct wire_message *message,
                          struct pyr_error *reterr);

/** Return whether the client expects a response to @request, whose operation has completed. */
bool native_has_response(const struct native_request *request);

/** Encode the response to @request, whose operation has completed, into request->head. The head
 * stays empty if memory runs out. */
void native_encode_result(struct native_request *request);

/** Encode the body of @response into request->head. If that is not possible, set the status and the
 * message of the operation instead. */
void native_encode(struct native_request *request, struct wire_message *response);

/** Prepare @metadata so that @broker can serve a METADATA request with @args. */
void native_metadata_in(struct native_metadata *metadata,
                        struct broker_shard *broker,
                        const struct wire_metadata *args);
