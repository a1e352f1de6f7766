/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when, and on which thread, the records of a produced batch are validated.
 *
 * An uncompressed batch is validated at once, in less time than it took to receive it. A compressed
 * batch can be a thousand times more work than its size suggests, so a shard decompresses at most
 * VALIDATE_STEP_BYTES_MAX in each step of its event loop. The oldest batch that exceeds this budget
 * is validated on the job pool. A shard runs one such job at a time, which bounds the memory.
 *
 * If the topic's settings ask the node to compress batches, that work counts against the same
 * budget. When it exceeds the budget, the job compresses the batch too.
 *
 * Only the first request in a partition's queue is validated, so appends keep their order.
 */
#pragma once

#include "node/feature/task.h"
#include "node/service/op.h"
#include "node/service/partition_ops.h"
#include "node/shard/hosted_partition.h"

/* The state of record validation on a shard. */
struct validator {
    /* How much decompression and compression the shard's own thread has done in this event loop
     * iteration, measured in bytes. */
    size_t step_cost;
    /* A batch is waiting for validation, because it would have exceeded the limit on decompression
     * in this event loop iteration. */
    bool has_waiting;
    struct hosted_partition *hosted; /* The partition of the running job; NULL if none runs. */
    struct produce_op *produce;
    /* The codec with which the background job compresses the batch, if any. */
    enum batch_codec codec;
    uint64_t compress_ns;
    struct io_job job;
    enum pyr_err err;
    struct pyr_error error;

    /* Limits how many batches are compared with their originals at a time (duplicate.h). */
    struct task_gate comparisons;
};

/** Validate the records of @produce, unless that is already done. It must be the first request in
 * its partition's queue. On PYR_ERR_BUSY, call again in the next event loop iteration. */
enum pyr_err validator_check(struct broker_shard *broker,
                             struct produce_op *produce,
                             struct pyr_error *reterr);

/** Validate the records of a batch now, decompressing them if necessary. Any thread may call
 * this. */
enum pyr_err validator_run(struct io *io,
                           struct batch_validation *validation,
                           struct pyr_error *reterr);

/** Allocate a buffer that the caller soon frees with io_free. A large one must fit into the node's
 * memory budget. Returns nullptr otherwise. Any thread may call this. */
uint8_t *validator_alloc(struct io *io, size_t bytes);

/** If the topic asks the node to compress the batch of @produce, add that work to the estimated
 * cost of validating the batch. */
void validator_add_compression(const struct hosted_partition *hosted, struct produce_op *produce);

/** Free the batch that a job has compressed for @hosted, if any. */
void validator_release(struct hosted_partition *hosted);

/** Add to the statistics that a batch of @input_bytes was compressed to @output_bytes.
 * @output_bytes is 0 if the batch did not shrink. */
void validator_count_compression(struct broker_shard *broker,
                                 size_t input_bytes,
                                 size_t output_bytes,
                                 uint64_t duration_ns);

/** Return the status for the error @err of a batch's validation. */
enum status validator_status(enum pyr_err err);

/** Call once per event loop iteration. A shard may decompress only a limited number of bytes per
 * iteration to validate produced batches, and this resets that count. If a batch is waiting because
 * of the limit, this also starts a background job to validate it. */
void validator_step(struct broker_shard *broker);
