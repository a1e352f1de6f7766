/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/fake - two nodes that are none: they answer a client as a cluster would, and fail on
 * demand.
 *
 * Both have one topic, "orders" with one partition, whose log they share: a list of batches, taken
 * only in the order of their sequences, as a real log takes them. Which of them leads is said by
 * the test, and so is what becomes of the next appends.
 *
 * Threads: the transport's answer; the test changes the plan under the lock.
 */
#ifndef CLIENT_FAKE_NODE_H
#define CLIENT_FAKE_NODE_H

#include <pthread.h>

#include "client/client.h"
#include "io/io.h"

enum {
    FAKE_NODES = 2,
    FAKE_FATES_MAX = 256,
    FAKE_LOG_BYTES = 1 << 20,
    FAKE_BATCHES_MAX = 4096,
    FAKE_PARTITIONS_MAX = 4
};

/* What becomes of an append. */
enum fake_fate {
    FAKE_DONE,        /* Appended and acknowledged. */
    FAKE_BUSY,        /* Refused for now. */
    FAKE_REFUSED,     /* Refused for good. */
    FAKE_TOO_LATE,    /* Refused for its expected end, in its place among the sequences. */
    FAKE_LOST_AFTER,  /* Appended, and the connection is closed without an answer. */
    FAKE_LOST_BEFORE, /* Closed before it was read. */
    FAKE_UNSURE,      /* Appended, and answered with PYR_ERR_TIMEOUT. */
    FAKE_FROZEN,      /* Nothing happens, and from then on node 2 leads. */
};

struct fake {
    struct fake_town *town;
    int32_t node;
    struct transport *transport; /* NULL: it is down. */
    char address[TRANSPORT_ADDRESS_BYTES_MAX];
};

struct fake_town {
    struct io *io;
    struct fake nodes[FAKE_NODES];

    pthread_mutex_t lock;     /* Guards the rest. */
    uint32_t partition_count; /* Of the topic; the log is the first one's. */
    uint8_t topic_id;         /* Another one: it was made anew. */
    int32_t leader;           /* 0: none. */
    bool hides_leader;        /* Who does not lead names nobody. */
    uint32_t unaware; /* So many questions for topics meet who knows none yet, nor who decides. */
    enum fake_fate fates[FAKE_FATES_MAX]; /* Of the next appends; then all are done. */
    uint32_t fate_count;
    uint32_t fate_next;
    uint32_t asked;                /* Appends that came, */
    uint32_t shard;                /* and for which shard the last one was. */
    uint32_t wait_ms;              /* How long the last fetch would have waited. */
    struct wire_fetch fetch_first; /* Of those for the log that was asked for last. */

    uint8_t log[FAKE_LOG_BYTES];
    size_t places[FAKE_BATCHES_MAX]; /* Where each batch begins. */
    size_t log_bytes;
    uint32_t batch_count;
    int64_t offset_start; /* Records before it are gone. */
    int64_t offset_end;
    int64_t parted; /* Who has read on from behind this is told that the log is another; 0: no. */
    int32_t sequence_next;
    int32_t producer_epoch;
    int64_t producers;
};

/** Start both nodes; node 1 leads. Gives: fake_stop. */
void fake_start(struct fake_town *town);

void fake_stop(struct fake_town *town);

/** Let node @node, from 1, end. */
void fake_kill(struct fake_town *town, int32_t node);

/** Let the next appends meet @fates. */
void fake_plan(struct fake_town *town, const enum fake_fate *fates, uint32_t count);

/** Let @node lead, 0: nobody. */
void fake_lead(struct fake_town *town, int32_t node, bool hides_leader);

#endif /* CLIENT_FAKE_NODE_H */
