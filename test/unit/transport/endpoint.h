/* SPDX-License-Identifier: Apache-2.0 */
/*
 * transport/side - one transport under test, which notes all that it is told.
 *
 * Its callbacks count and keep the last of each kind of news under a lock; a test waits for a count
 * instead of for a time. Frames are made with a number in front, so that order and loss show.
 */
#ifndef TRANSPORT_ENDPOINT_H
#define TRANSPORT_ENDPOINT_H

#include <pthread.h>

#include "io/io.h"
#include "transport/transport.h"

/* Frames that a side can hold on to. */
#define SIDE_HELD_MAX 4096

/* What a side counts. */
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

    /* Set before anybody connects. */
    bool is_echo;    /* Send each frame back where it came from. */
    bool is_holding; /* Keep the frames until side_let_go. */
    bool refuses;    /* Whoever greets. */

    pthread_mutex_t lock;
    pthread_cond_t changed;
    uint64_t counts[SIDE_NEWS];
    struct connection_id last_opened;
    struct node_id last_node;
    enum transport_kind last_kind;
    char reason[256];        /* Of the last close or trouble. */
    uint64_t bytes;          /* Of all frames. */
    uint64_t order_breaks;   /* Frames whose number is not above the one before of its priority. */
    uint64_t damages;        /* Frames whose bytes are not what was sent. */
    uint64_t last_number[3]; /* By priority. */
    struct transport_buffer *held[SIDE_HELD_MAX];
    uint32_t held_count;

    char reason_copy[256]; /* Returned by side_reason; used by the test's thread only. */
};

/** Return the carrier that all tests of this run use: PYRALOG_TEST_CARRIER is auto, nng or socket.
 */
enum transport_carrier side_carrier(void);

/** Create a side with @limits. Ended by side_destroy. */
struct side *side_create(const struct transport_limits *limits);

/** Stop @side, and free it with all that it holds. */
void side_destroy(struct side *side);

/** Listen on a free port of 127.0.0.1 for @kind; return the address. */
const char *side_listen(struct side *side, enum transport_kind kind);

/** Connect to @address as a client. */
struct connection_id side_connect(struct side *side, const char *address);

/** Wait until @side was told of @news so often. */
void side_wait(struct side *side, enum side_news news, uint64_t count);

/** Return how often @side was told of @news. */
uint64_t side_count(struct side *side, enum side_news news);

/** Return a copy of the reason for the last close or error. It is valid until the next call. */
const char *side_reason(struct side *side);

/** Return a frame of @count bytes with @number in it, for @priority. */
struct transport_buffer *side_frame(struct side *side,
                                    size_t count,
                                    enum transport_priority priority,
                                    uint64_t number);

/** Release @frame. For a transport of which nothing is expected. */
void side_on_frame(void *ctx, const struct transport_from *from, struct transport_buffer *frame);

/** Let go of as many frames as @side holds now; return how many. */
uint32_t side_let_go(struct side *side);

#endif /* TRANSPORT_ENDPOINT_H */
