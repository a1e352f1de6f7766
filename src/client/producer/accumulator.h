/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/producer/accumulator - gathers records into batches, and has several of them under way.
 *
 * Part of the path:  program -> producer -> [lanes] -> produce -> the partitions' leaders
 *
 *      record --> its lane --> the parcel that gathers --> closed --> packed, sent --> told, gone
 *                                   |                        |
 *                 full, hurried, or its time is over     no more than batches_max at a time
 *
 * A lane is a partition, a parcel a batch with those who want to hear of it. While as many parcels
 * are under way as may be, the next one gathers whatever comes: so batches grow by themselves as
 * the load does, and a lone record goes at once. One thread at a time sends what a lane has,
 * without the lock, so that its parcels leave in their order and others go on gathering; it is
 * whoever made a parcel due, or heard of the end of one.
 *
 * Invariants:
 *   PRO-1  each record that was taken is told of once, and by its deadline; never from within the
 *          call that gave it
 *   PRO-2  parcels of a lane are started in the order in which they began
 *
 * Threads: any; one lock, taken before those of produce and client. Nobody is told of anything
 * under it.   Memory: options.memory_bytes_max, and a row for each who wants to hear.
 */
#ifndef PRODUCER_ACCUMULATOR_H
#define PRODUCER_ACCUMULATOR_H

#include <pthread.h>
#include <stdatomic.h>

#include "client/api.h"
#include "client/producer/partition_producer.h"

/* Who wants to hear of the records @first to @end of a parcel. */
struct listener {
    pyr_delivered *delivered;
    void *ctx;
    uint32_t first;
    uint32_t end;
};

struct lane;

/* One batch, from its first record until its end was told. */
struct parcel {
    struct client_append append;
    struct client_batch batch;
    struct lane *lane;
    uint64_t number; /* Counts the producer's parcels. */
    uint64_t due_ns; /* When it no longer waits for more records. */
    uint64_t bytes;  /* Of its room. */
    int64_t expected_end;
    bool is_closed;  /* Nothing is added. */
    bool is_unheard; /* It has records whose end nobody hears of: a flush tells. */
    struct listener *listeners;
    uint32_t listener_count;
    uint32_t listener_room;
    struct parcel *lane_next;
    struct parcel *next; /* In the order of their numbers. */
    struct parcel *previous;
};

/* One partition. */
struct lane {
    struct pyr_producer *producer;
    struct client_producer *inner;
    uint32_t number;
    uint32_t sent;        /* Parcels under way. */
    bool is_pushed;       /* A thread sends what there is. */
    struct parcel *first; /* Not sent yet; the last may be gathering. */
    struct parcel *last;
    struct adaptive adaptive; /* Whether packing pays. */
    struct bytes_mut workspace;
};

struct pyr_producer {
    struct pyr_client *client;
    struct client_topic *topic;
    char *name; /* Of the topic. */
    struct pyr_producer_options options;
    struct client_number number;
    atomic_uint partition_count; /* As far as is known. */

    pthread_mutex_t lock; /* Guards the rest. */
    pthread_cond_t ended; /* A parcel has, or a thread is done with a lane. */
    struct lane **lanes;  /* Made when first used. */
    uint32_t lane_count;  /* Room for them: as many as there ever were partitions. */
    uint32_t turn;        /* Where the next record without a key goes. */
    uint32_t pushers;     /* Lanes that are pushed. */
    uint64_t parcels;     /* That ever were. */
    uint64_t bytes;       /* Of all parcels. */
    struct parcel *first; /* The oldest that has not ended. */
    struct parcel *last;
    struct parcel *failed;     /* Could not be sent: the client's thread tells so. */
    struct pyr_error trouble;  /* The first that nobody heard of since the last flush. */
    struct client_chore chore; /* Tells of what failed, and sends what has waited long enough. */
};

/* What one call appends, and who wants to hear of it. */
struct given {
    const struct pyr_record *records;
    size_t count;
    size_t bytes; /* That a batch of them has at most. */
    int32_t partition;
    int64_t expected_end;
    bool is_whole;  /* In a batch of its own. */
    bool is_waited; /* Somebody waits: it does not linger. */
    struct listener listener;
    uint64_t deadline_ns;
};

/** Take the lock of @producer. */
void producer_lock(struct pyr_producer *producer);

/** Give the lock of @producer back. */
void producer_unlock(struct pyr_producer *producer);

/** Wait until a parcel has ended, or @until_ns. With the lock. */
void producer_wait(struct pyr_producer *producer, uint64_t until_ns);

/**
 * Take what was @given, and send what is due of its lane. With the lock, which is released
 * meanwhile. Borrows the records.
 *
 * PYR_ERR_BUSY: there is no room, and nothing was taken. PYR_ERR_NO_MEMORY.
 */
MUST_CHECK enum pyr_err lanes_take(struct pyr_producer *producer,
                                   const struct given *given,
                                   struct pyr_error *reterr);

/** Find out how many partitions there are by now, and have room for their lanes; true: there is one
 * at least. With the lock, or before anybody else has @producer. */
bool lanes_grow(struct pyr_producer *producer);

/** Let nothing that gathers wait any longer. With the lock, which is released meanwhile. */
void lanes_hurry(struct pyr_producer *producer);

/** What the chore of @chore's producer runs. */
void lanes_run(struct client_chore *chore);

#endif /* PRODUCER_ACCUMULATOR_H */
