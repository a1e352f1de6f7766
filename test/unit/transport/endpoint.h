/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A transport under test that records all of its callbacks.
 *
 * Tests wait for an event count instead of sleeping. Test frames carry a sequence number and a byte
 * pattern, which reveal reordering and corruption.
 */
#pragma once

#include <pthread.h>

#include "io/io.h"
#include "transport/transport.h"

/* Maximum frames that an endpoint can hold. */
#define ENDPOINT_HELD_MAX 4096

/* The counted events. */
enum endpoint_event {
    ENDPOINT_OPENED,
    ENDPOINT_FRAMES,
    ENDPOINT_CLOSED,
    ENDPOINT_FAILURES,
    ENDPOINT_HANDSHAKES,
    ENDPOINT_EVENT_COUNT,
};

struct endpoint {
    struct io *io;
    struct transport *transport;

    /* Set before the first connection. */
    bool is_echo;    /* Send each frame back to its sender. */
    bool is_holding; /* Keep the frames until endpoint_release_held. */
    bool refuses;    /* Reject every handshake. */

    pthread_mutex_t lock;
    pthread_cond_t changed;
    uint64_t counts[ENDPOINT_EVENT_COUNT];
    struct connection_id last_opened;
    struct node_id last_node;
    enum transport_kind last_kind;
    char reason[256];        /* From the last close or failure. */
    uint64_t bytes;          /* Total bytes received. */
    uint64_t out_of_order;   /* Frames received out of order within their priority. */
    uint64_t corrupt_frames; /* Frames with the wrong contents. */
    uint64_t last_number[3]; /* By priority. */
    struct transport_buffer *held[ENDPOINT_HELD_MAX];
    uint32_t held_count;

    char reason_copy[256]; /* Returned by endpoint_reason; used by the test's thread only. */
};

/** Return the backend selected by PYRALOG_TEST_CARRIER: nng or socket. */
enum transport_backend endpoint_backend(void);

/** Create an endpoint with @limits. Free it with endpoint_destroy. */
struct endpoint *endpoint_create(const struct transport_limits *limits);

/** Create an endpoint with a lane for each of @shard_count shards. The number in a handshake has
 * the sender's node id in its low half, and the receiving lane in its high half. */
struct endpoint *endpoint_create_sharded(const struct transport_limits *limits,
                                         uint32_t shard_count);

/** Stop and free @endpoint, releasing any held frames. */
void endpoint_destroy(struct endpoint *endpoint);

/** Listen for peers on a free port of 127.0.0.1; return the address. */
const char *endpoint_listen(struct endpoint *endpoint);

/** Make @endpoint accept connections that send no handshake, and return its transport. */
struct transport *endpoint_without_handshake(struct endpoint *endpoint);

/** Listen like endpoint_listen, for connections that send no handshake. */
const char *endpoint_listen_open(struct endpoint *endpoint);

/** Connect to @address as a client. */
struct connection_id endpoint_connect(struct endpoint *endpoint, const char *address);

/** Wait until @event has occurred @count times. */
void endpoint_wait(struct endpoint *endpoint, enum endpoint_event event, uint64_t count);

/** Return how many times @event has occurred. */
uint64_t endpoint_count(struct endpoint *endpoint, enum endpoint_event event);

/** Return a copy of the reason for the last close or error. It is valid until the next call. */
const char *endpoint_reason(struct endpoint *endpoint);

/** Make @frame a test frame that carries @number and @priority. */
void endpoint_fill_frame(struct transport_buffer *frame,
                         enum transport_priority priority,
                         uint64_t number);

/** Return a test frame of @count bytes that carries @number and @priority. */
struct transport_buffer *endpoint_frame(struct endpoint *endpoint,
                                        size_t count,
                                        enum transport_priority priority,
                                        uint64_t number);

/** Release @frame; an on_frame callback that ignores frames. */
void endpoint_on_frame(void *ctx,
                       const struct transport_from *from,
                       struct transport_buffer *frame);

/** Release the frames that @endpoint currently holds, and return their count. */
uint32_t endpoint_release_held(struct endpoint *endpoint);
