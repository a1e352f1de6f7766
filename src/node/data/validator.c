/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/validator.h"

#include "node/internal.h"
#include "node/service/client_memory.h"
#include "record/compress.h"

/* The work of compressing a byte, relative to that of decompressing one. */
enum { GZIP_COST = 16, OTHER_CODEC_COST = 2 };

/* Return the codec with which the node must compress the batch of @produce, or BATCH_CODEC_NONE if
 * it stores the batch as it is. */
static enum batch_codec codec_for(const struct hosted_partition *hosted,
                                  const struct produce_op *produce)
{
    const struct batch_header *header = &produce->validation.header;
    enum batch_codec codec = replica_status(hosted->replica).options->compression;
    bool is_plain = batch_codec(header) == BATCH_CODEC_NONE && header->record_count > 0;
    return is_plain && compress_copy_workspace_bytes(codec) > 0 ? codec : BATCH_CODEC_NONE;
}

void validator_add_compression(const struct hosted_partition *hosted, struct produce_op *produce)
{
    enum batch_codec codec = codec_for(hosted, produce);
    if (codec != BATCH_CODEC_NONE) {
        produce->validation.cost +=
            produce->batch.count * (codec == BATCH_CODEC_GZIP ? GZIP_COST : OTHER_CODEC_COST);
    }
}

void validator_release(struct hosted_partition *hosted)
{
    io_free(hosted->broker->io, hosted->compressed.data);
    hosted->compressed = (struct bytes_mut){0};
}

void validator_count_compression(struct broker_shard *broker,
                                 size_t input_bytes,
                                 size_t output_bytes,
                                 uint64_t duration_ns)
{
    if (broker->counters) {
        struct stats_compression *compression = &broker->counters->compression;
        compression->input_bytes += input_bytes;
        compression->output_bytes += output_bytes > 0 ? output_bytes : input_bytes;
        compression->duration_ns += duration_ns;
    }
}

uint8_t *validator_alloc(struct io *io, size_t bytes)
{
    bool fits =
        bytes <= client_usual_bytes(io) || budget_admits(io, ACCOUNT_NODE, MEMORY_REQUESTS, bytes);

    return fits ? io_alloc_raw(io, bytes, COMPRESS_WORKSPACE_ALIGNMENT) : nullptr;
}

enum pyr_err validator_run(struct io *io,
                           struct batch_validation *validation,
                           struct pyr_error *reterr)
{
    if (batch_codec(&validation->header) == BATCH_CODEC_NONE) {
        return batch_validate_records(validation, nullptr, reterr);
    }
    /* Limit the decompression buffer to what the smallest node can afford, because other replicas
     * must decompress the batch too. The estimated size may be only an upper bound, so the batch is
     * refused only if its records really exceed the limit. */
    size_t workspace_bytes = compress_decode_workspace_bytes(batch_codec(&validation->header));
    uint64_t bytes_max = align_up(workspace_bytes, COMPRESS_WORKSPACE_ALIGNMENT) +
                         memory_fraction_of(budget_cluster_limit(io), FRACTION_DECOMPRESSED);
    bool is_capped = validation->scratch_bytes > bytes_max;
    validation->scratch_bytes = (size_t)MIN(validation->scratch_bytes, bytes_max);

    uint8_t *scratch = validator_alloc(io, validation->scratch_bytes);
    if (!scratch) {
        return err_set(
            reterr, PYR_ERR_NO_MEMORY,
            "cannot allocate %zu bytes to decompress the batch; retry, or raise limits.memory",
            validation->scratch_bytes);
    }
    enum pyr_err err = batch_validate_records(validation, scratch, reterr);
    io_free(io, scratch);
    if (err == PYR_ERR_TOO_LARGE && is_capped) {
        err_wrap(reterr, "send smaller batches, or raise limits.memory");
    }
    return err;
}

enum status validator_status(enum pyr_err err)
{
    if (err == PYR_ERR_CORRUPT) {
        return STATUS_CORRUPT_BATCH;
    }
    if (err == PYR_ERR_INVALID) {
        return STATUS_INVALID_RECORD;
    }
    if (err == PYR_ERR_TOO_LARGE) {
        return STATUS_BATCH_TOO_LARGE;
    }
    if (err == PYR_ERR_OUT_OF_RANGE) {
        return STATUS_INVALID_TIMESTAMP;
    }
    if (err == PYR_ERR_UNSUPPORTED) {
        return STATUS_UNSUPPORTED_CODEC;
    }
    return status_of(err);
}

enum pyr_err validator_check(struct broker_shard *broker,
                             struct produce_op *produce,
                             struct pyr_error *reterr)
{
    struct validator *validator = &broker->validator;
    struct batch_validation *validation = &produce->validation;

    if (produce->is_validated) {
        return PYR_OK;
    }
    if (validation->cost > VALIDATE_STEP_BYTES_MAX - validator->step_cost) {
        validator->has_waiting = true;
        return err_set(reterr, PYR_ERR_BUSY,
                       "timed out waiting for other compressed batches to be validated; the batch "
                       "was not written");
    }
    validator->step_cost += validation->cost;
    enum pyr_err err = validator_run(broker->io, validation, reterr);
    produce->is_validated = err == PYR_OK;
    /* After an LZ4 failure, decompress nothing more in this event loop iteration. The failure may
     * have cost far more than was estimated: liblz4 can decode a block of 4 MiB before it finds
     * that the frame declared a smaller size. */
    if (err != PYR_OK && batch_codec(&validation->header) == BATCH_CODEC_LZ4) {
        validator->step_cost = VALIDATE_STEP_BYTES_MAX;
    }
    return err;
}

static void job_run(struct io_job *job)
{
    struct validator *validator = job->ctx;
    struct io *io = validator->hosted->broker->io;
    const struct bytes batch = validator->produce->batch;
    struct bytes_mut *out = &validator->hosted->compressed;

    validator->err = validator_run(io, &validator->produce->validation, &validator->error);
    if (validator->err != PYR_OK || validator->codec == BATCH_CODEC_NONE) {
        return;
    }
    uint64_t start_ns = io_now_mono_ns(io);
    struct bytes_mut workspace = {.count = compress_copy_workspace_bytes(validator->codec)};
    workspace.data = io_alloc(io, workspace.count, COMPRESS_WORKSPACE_ALIGNMENT);
    out->data = io_alloc_raw(io, batch.count, 1);
    if (workspace.data && out->data) { /* Without this memory, the batch stays uncompressed. */
        out->count = compress_copy_batch(validator->codec, batch, workspace,
                                         (struct bytes_mut){out->data, batch.count});
    }
    io_free(io, workspace.data);
    validator->compress_ns = io_now_mono_ns(io) - start_ns;
}

static void job_done(struct io_job *job)
{
    struct validator *validator = job->ctx;
    struct hosted_partition *hosted = validator->hosted;
    struct produce_op *produce = validator->produce;

    validator->hosted = nullptr;
    hosted_unpin(hosted);
    hosted_wake(hosted);
    if (validator->err != PYR_OK) {
        op_fail_as(hosted->broker, &produce->op, validator_status(validator->err),
                   validator->error.message);
        return;
    }
    produce->is_validated = true;
    produce->is_compressed = validator->codec != BATCH_CODEC_NONE;
    if (produce->is_compressed) {
        validator_count_compression(hosted->broker, produce->batch.count, hosted->compressed.count,
                                    validator->compress_ns);
    }
    queue_push_front(&hosted->writes.awaiting_space, &produce->op);
}

/* Return the partition whose next produce request has waited longest for the validation of its
 * batch, or NULL if none is waiting. */
static struct hosted_partition *find_oldest_waiting(const struct broker_shard *broker)
{
    struct hosted_partition *oldest = nullptr;
    uint64_t oldest_ns = UINT64_MAX;

    LIST_FOREACH (link, &broker->hosted_table.blocked) {
        struct hosted_partition *hosted = container_of(link, struct hosted_partition, blocked_link);
        const struct produce_op *produce = (struct produce_op *)hosted->writes.awaiting_space.first;
        if (produce && !produce->is_validated && produce->validation.cost > 0 &&
            produce->op.since_ns < oldest_ns) {
            oldest = hosted;
            oldest_ns = produce->op.since_ns;
        }
    }
    return oldest;
}

void validator_step(struct broker_shard *broker)
{
    struct validator *validator = &broker->validator;
    bool can_start = validator->has_waiting && !validator->hosted;
    struct hosted_partition *hosted = can_start ? find_oldest_waiting(broker) : nullptr;

    if (validator->has_waiting) {
        hosted_unblock(broker);
    }
    validator->step_cost = 0;
    validator->has_waiting = false;
    if (hosted) {
        /* A background job will validate this produce request's batch. Keep the request out of its
         * queue until then, so that neither a timeout nor the closing of the partition can free the
         * batch while the job reads it. */
        validator->hosted = hosted;
        validator->produce = (struct produce_op *)queue_pop(&hosted->writes.awaiting_space);
        validator->codec = codec_for(hosted, validator->produce);
        validator_release(hosted);
        validator->job =
            (struct io_job){.run = job_run, .done = job_done, .ctx = validator, .is_urgent = true};
        hosted_pin(hosted);
        io_job_start(broker->loop, &validator->job);
    }
}
