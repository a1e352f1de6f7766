/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends whole batches to one partition, and returns a receipt for each: its offsets, and how many
 * replicas have it.
 *
 *     struct client_batch batch;
 *     err = client_batch_begin(client, bytes, &batch, reterr);     allocates the request frame
 *     err = builder_add(&batch.builder, &record, reterr);          encodes directly into it
 *     err = client_produce(producer, &batch, &receipt, reterr);    or client_produce_start
 *
 * Batches carry a producer ID and a sequence number. A batch whose response was lost is retried,
 * and the log stores it once, even after a leader change. Batches keep their call order however
 * many are in flight. If one fails permanently, the later ones fail too. The producer then
 * increments its epoch, which fences any of its requests still in transit.
 *
 * Invariants:
 *   PDC-1  a producer's acknowledged batches appear in the log once each, in the order in which
 *          they were started
 *
 * All functions are thread-safe. Batch memory counts against the client's limit.
 */
#pragma once

#include "pyralog.h"

#include "client/client.h"
#include "record/adaptive_compress.h"
#include "record/builder.h"

struct client_producer;

/* A producer ID and its epoch. The cluster issues each ID only once, but a client may use one ID
 * for several producers if they write to different partitions. */
struct client_producer_id {
    int64_t producer;
    int16_t epoch;
};

struct client_producer_options {
    struct client_partition *partition;
    enum pyr_acks acks;
    /* Disable idempotence: no producer ID or sequence, and no retry after a lost response. */
    bool is_plain;
    /* The producer ID to use (copied), or NULL to request one from the cluster. If it is set,
     * starting an append never blocks. */
    const struct client_producer_id *number;
    /* The fencing token to send with each append, or NULL. The log rejects an append if another
     * writer has raised the token above it (RAISE_TOKEN). The value is copied. */
    const int64_t *token;
    /* Selects one of the client's several connections to each node; see client_call.lane. */
    uint32_t lane;
    uint32_t timeout_ms; /* The timeout of each append; 0: the client's timeout. */
};

/* A batch being built. */
struct client_batch {
    struct builder builder; /* Builds the batch; add records with builder_add. */
    struct transport_buffer *frame;
    struct bytes_mut compressed; /* The compressed batch, after client_batch_compress. */
    enum batch_codec codec;      /* The codec of `compressed`. */
};

/* An asynchronous append. The caller's memory must stay valid until `done`. */
struct client_append {
    /* Completion callback. It runs on an I/O thread, and must not block. */
    void (*done)(struct client_append *append);
    void *ctx;
    uint64_t deadline_ns; /* When the append times out; 0: now plus the producer's timeout. */
    const int64_t *expected_end; /* Append only if the log ends here; NULL: unconditional. */
    struct pyr_error error;      /* The result; see client/client.h. */
    struct pyr_receipt receipt;
    struct client_producer *producer; /* This and the following field are private. */
    struct client_call call;
};

/** Request a new producer ID, waiting up to @timeout_ms (0: the client's timeout). */
enum pyr_err client_producer_id_request(struct client *client,
                                        uint32_t timeout_ms,
                                        struct client_producer_id *ret_number,
                                        struct pyr_error *reterr);

/** Make @call a request for a new producer ID, and return its message. */
struct wire_message client_producer_id_prepare(struct client_call *call);

/** Take the producer ID from such a completed @call, and release the call. */
enum pyr_err client_producer_id_finish(struct client *client,
                                       struct client_call *call,
                                       struct client_producer_id *ret_number,
                                       struct pyr_error *reterr);

/** Open a producer. @options is copied, but its partition must outlive the producer. Blocks if it
 * needs to request a producer ID. The caller must close it with client_producer_close. */
enum pyr_err client_producer_open(struct client *client,
                                  const struct client_producer_options *options,
                                  struct client_producer **ret_producer,
                                  struct pyr_error *reterr);

/** Free @producer (NULL does nothing). No append may be in flight. */
void client_producer_close(struct client_producer *producer);

/** Start a batch of at most @bytes, including its header. Pass it to client_produce,
 * client_produce_start or client_batch_drop. PYR_ERR_BUSY: the client's memory limit is reached. */
enum pyr_err client_batch_begin(struct client *client,
                                size_t bytes,
                                struct client_batch *ret_batch,
                                struct pyr_error *reterr);

/** Move @batch into a larger buffer of @bytes. Leave it as it is at the client's memory limit. */
void client_batch_grow(struct client *client, struct client_batch *batch, size_t bytes);

/** Compress @batch into a new buffer. Do nothing if memory is short, or if @adaptive, the
 * compression statistics of earlier batches, suggests that it is not worthwhile. No records may be
 * added afterward. */
void client_batch_compress(struct client *client,
                           struct client_batch *batch,
                           struct adaptive *adaptive);

/** Free @batch without sending it. */
void client_batch_drop(struct client_batch *batch);

/**
 * Start appending the nonempty @batch. Takes ownership of @batch, even on error.
 *
 * PYR_ERR_BUSY: too much is in flight, or batches after a failed one are still pending; retry.
 * Each permanent failure increments the producer epoch. After 32,767 failures no epoch is left, and
 * the call blocks to get a new producer ID. If the producer's options specified the ID, the call
 * returns PYR_ERR_FAILED instead.
 */
enum pyr_err client_produce_start(struct client_producer *producer,
                                  struct client_batch *batch,
                                  struct client_append *append,
                                  struct pyr_error *reterr);

/** Append @batch like client_produce_start, and wait for the result. @ret_receipt may be NULL. */
enum pyr_err client_produce(struct client_producer *producer,
                            struct client_batch *batch,
                            struct pyr_receipt *ret_receipt,
                            struct pyr_error *reterr);
