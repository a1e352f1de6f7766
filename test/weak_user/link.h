/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client's connection in either protocol, with its latest response.
 */
#pragma once

#include "protocol/kafka/codec.h"
#include "weak_user/site.h"
#include "wire/messages.h"

/* Every user has this password. test/harness/harness.py gives it to the admin of real nodes. */
#define PASSWORD "a password for tests"

enum outcome {
    OUTCOME_NONE, /* No response has arrived. */
    OUTCOME_SUCCESS,
    OUTCOME_DENIED, /* The user lacks a permission. */
    OUTCOME_FAILURE,
};

/* Zero it, set the first three fields, and do not move it. */
struct link {
    const char *user;
    int32_t node; /* Counts from 0. */
    bool is_kafka;

    void *handle; /* Belongs to the site. NULL while the link is not connected. */
    /* Holds the request that is being built, and the response until the next request is sent. */
    struct region region;
    struct kafka_header header;
    bool is_waiting;
    enum outcome outcome;
    char error[200]; /* Describes any other outcome than a success. */
    union kafka_response kafka;
    struct wire_message native;
};

/** Connect @link and log in, unless it is connected. Return false if that fails or takes longer
 * than site.patience_ns. */
bool link_open(struct link *link);

/** Disconnect @link and free its memory. It can be opened again. */
void link_close(struct link *link);

/** Send the Kafka @request without waiting. It may point into the region of @link. */
void link_send_kafka(struct link *link,
                     int16_t key,
                     int16_t version,
                     const union kafka_request *request);

/** Send the native @request in the same way. */
void link_send_native(struct link *link, struct wire_message request);

/** Wait for the response until @deadline_ns, and return whether it is a success. If none arrives,
 * close @link. */
bool link_wait(struct link *link, uint64_t deadline_ns);

/** Return @count zeroed elements of @bytes for the next request of @link. */
void *link_alloc(struct link *link, size_t count, size_t bytes);

/** Handle a @frame that the link @ctx has received. */
void link_on_frame(void *ctx, struct bytes frame);

/** Note that the node has closed the link @ctx. */
void link_on_close(void *ctx);
