/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A transport under test that records all of its callbacks.
 *
 * Tests wait for an event count instead of sleeping. Test frames carry a sequence number and a byte
 * pattern, which reveal reordering and corruption.
 */
#ifndef TRANSPORT_ENDPOINT_H
#define TRANSPORT_ENDPOINT_H

#include <pthread.h>

#include "io/io.h"
#include "transport/transport.h"

/* Maximum frames that an endpoint can hold. */
#define SIDE_HELD_MAX 4096

/* The counted events. */
enum side_news {
    SIDE_OPENED,
    SIDE_FRAMES,
    SIDE_CLOSED,
    SIDE_TROUBLES,
    SIDE_GREETINGS,
    SIDE_NEWS,
};

struct side {
    struct io *io;
    struct transport *transport;

    /* Set before the first connection. */
    bool is_echo;    /* Send each frame back to its sender. */
    bool is_holding; /* Keep the frames until side_let_go. */
    bool refuses;    /* Reject every handshake. */

    pthread_mutex_t lock;
    pthread_cond_t changed;
    uint64_t counts[SIDE_NEWS];
    struct connection_id last_opened;
    struct node_id last_node;
    enum transport_kind last_kind;
    char reason[256];        /* From the last close or failure. */
    uint64_t bytes;          /* Total bytes received. */
    uint64_t order_breaks;   /* Frames received out of order within their priority. */
    uint64_t damages;        /* Frames with the wrong contents. */
    uint64_t last_number[3]; /* By priority. */
    struct transport_buffer *held[SIDE_HELD_MAX];
    uint32_t held_count;

    char reason_copy[256]; /* Returned by side_reason; used by the test's thread only. */
};

/** Return the backend selected by PYRALOG_TEST_CARRIER: auto, nng or socket. */
enum transport_carrier side_carrier(void);

/** Create an endpoint with @limits. Free it with side_destroy. */
struct side *side_create(const struct transport_limits *limits);

/** Stop and free @side, releasing any held frames. */
void side_destroy(struct side *side);

/** Listen on a free port of 127.0.0.1 for @kind; return the address. */
const char *side_listen(struct side *side, enum transport_kind kind);

/** Connect to @address as a client. */
struct connection_id side_connect(struct side *side, const char *address);

/** Wait until @news has occurred @count times. */
void side_wait(struct side *side, enum side_news news, uint64_t count);

/** Return how many times @news has occurred. */
uint64_t side_count(struct side *side, enum side_news news);

/** Return a copy of the reason for the last close or error. It is valid until the next call. */
const char *side_reason(struct side *side);

/** Return a test frame of @count bytes that carries @number and @priority. */
struct transport_buffer *side_frame(struct side *side,
                                    size_t count,
                                    enum transport_priority priority,
                                    uint64_t number);

/** Release @frame; an on_frame callback that ignores frames. */
void side_on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame);

/** Release the frames that @side currently holds, and return their count. */
uint32_t side_let_go(struct side *side);

#endif /* TRANSPORT_ENDPOINT_H */
