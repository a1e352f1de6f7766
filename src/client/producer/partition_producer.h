/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/producer/partition_producer - appends to one partition, a batch at a time, each with a receipt.
 *
 * Part of the path:  program, writer -> [produce] -> client -> the partition's leader
 *
 *     struct client_batch batch;
 *     err = client_batch_begin(client, bytes, &batch, reterr);     room in the frame itself
 *     err = builder_add(&batch.builder, &record, reterr);          encoded once, where it is sent
 * from err = client_produce(producer, &batch, &receipt, reterr);    or client_produce_start
 *
 * A producer has a number of the cluster, and its batches have sequences. So a batch whose answer
 * was lost is sent again, and the log takes it once, wherever it is led by then; and the order of
 * the batches is that of the calls, however many are under way. If one fails for good, those behind
 * it fail too: after that the producer goes on under a new epoch, which also keeps out what may
 * still be on its way.
 *
 * Invariants:
 *   PDC-1  batches of one producer that are acknowledged stand in the log in the order of their
 *          starts, each once
 *
 * Threads: a producer's calls from any thread.   Memory: a batch's belongs to the client.
 */
#ifndef PRODUCER_PARTITION_PRODUCER_H
#define PRODUCER_PARTITION_PRODUCER_H

#include "client/client.h"
#include "record/adaptive_compress.h"
#include "record/builder.h"

struct client_producer;

/* What an append is acknowledged for. */
enum client_acks {
    CLIENT_ACKS_ALL,    /* It is committed: W copies, as durable as the topic wants them. */
    CLIENT_ACKS_LEADER, /* The leader has it in memory. */
    CLIENT_ACKS_NONE,   /* It was sent. */
};

/* A number of the cluster that no other producer has. It serves one producer for each partition. */
struct client_number {
    int64_t producer;
    int16_t epoch;
};

struct client_producer_options {
    struct client_partition *partition;
    enum client_acks acks;
    bool is_plain; /* Without number and sequences: what gets no answer is not sent again. */
    const struct client_number *number; /* Borrowed; NULL: ask for one. With it no start waits. */
    const int64_t *token;               /* Of the writer: see RAISE_TOKEN. Borrowed; NULL: none. */
    uint32_t lane;                      /* As of a call. */
    uint32_t timeout_ms;                /* Of one append; 0: the client's. */
};

/* What was reached. */
struct client_receipt {
    uint32_t partition;
    int32_t epoch;  /* Of the leader. */
    int64_t offset; /* Of the first record; -1: not known, as without acknowledgement. */
    int64_t offset_end;
    uint32_t copies_memory;  /* Replicas that have it in memory at least, */
    uint32_t copies_durable; /* and on stable storage. */
};

/* A batch in the making. */
struct client_batch {
    struct builder builder; /* For builder_add. */
    struct transport_buffer *frame;
    struct bytes_mut packed; /* By client_batch_pack: where it lies then. */
};

/* An append under way: the caller's memory until `done`. */
struct client_append {
    void (*done)(struct client_append *append); /* As of a call: must not wait. */
    void *ctx;
    uint64_t deadline_ns;        /* 0: the producer's time-out from now. */
    const int64_t *expected_end; /* Only if the log ends here; NULL: wherever. Borrowed. */
    struct pyr_error error;      /* PYR_OK, or why not: see client/client.h. */
    struct client_receipt receipt;
    struct client_producer *producer; /* For the producer, like the rest. */
    struct client_call call;
};

/** Ask the cluster for a number, for @timeout_ms at most (0: the client's). Errors as a call that
 * ends. */
MUST_CHECK enum pyr_err client_number_ask(struct client *client,
                                          uint32_t timeout_ms,
                                          struct client_number *ret_number,
                                          struct pyr_error *reterr);

/** Open a producer. Borrows @options, keeps their partition. Gives: client_producer_close. Waits
 * for a number unless it is plain; errors as a call that ends. */
MUST_CHECK enum pyr_err client_producer_open(struct client *client,
                                             const struct client_producer_options *options,
                                             struct client_producer **ret_producer,
                                             struct pyr_error *reterr);

/** Free @producer (NULL does nothing), none of whose appends is under way. */
void client_producer_close(struct client_producer *producer);

/** Begin a batch of at most @bytes, its header included. Gives: client_produce,
 * client_produce_start, or client_batch_drop. PYR_ERR_BUSY: too much is under way. */
MUST_CHECK enum pyr_err client_batch_begin(struct client *client,
                                           size_t bytes,
                                           struct client_batch *ret_batch,
                                           struct pyr_error *reterr);

/**
 * Pack the records of @batch with LZ4 into a frame of its own, if @adaptive finds that worth it,
 * and there is room. Borrows @workspace of compress_pack_workspace_bytes(). Nothing is added
 * afterwards.
 */
void client_batch_pack(struct client *client,
                       struct client_batch *batch,
                       struct adaptive *adaptive,
                       struct bytes_mut workspace);

/** Give @batch back unsent. */
void client_batch_drop(struct client_batch *batch);

/**
 * Start to append @batch, which has a record. Takes @batch, also if it fails.
 *
 * PYR_ERR_BUSY: too much is under way, or the batches behind one that failed are; try again. Waits
 * only for a new number, where the producer was not given one, after 32,767 failures;
 * PYR_ERR_FAILED if it was.
 */
MUST_CHECK enum pyr_err client_produce_start(struct client_producer *producer,
                                             struct client_batch *batch,
                                             struct client_append *append,
                                             struct pyr_error *reterr);

/** Append @batch and wait for it. As client_produce_start, and then as a call that ends.
 * @ret_receipt may be NULL. */
MUST_CHECK enum pyr_err client_produce(struct client_producer *producer,
                                       struct client_batch *batch,
                                       struct client_receipt *ret_receipt,
                                       struct pyr_error *reterr);

#endif /* PRODUCER_PARTITION_PRODUCER_H */
