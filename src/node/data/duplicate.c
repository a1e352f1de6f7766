/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/duplicate.h"

#include <string.h>

#include "base/checksum.h"
#include "node/internal.h"
#include "partition/log/reader.h"

/* The most comparisons that a shard runs at a time. Each may hold two batches in memory. */
constexpr uint32_t COMPARISONS_MAX = 2;

struct comparison {
    struct task task;
    struct produce_op *produce; /* nullptr once it is complete. */
    void (*acknowledge)(struct hosted_partition *, struct produce_op *);
    /* Copies of the original and then the duplicate, because a job may outlast the request. Empty
     * if their records need no comparison. */
    struct bytes_mut batches;
    bool is_different;
    struct pyr_error error;
};

static enum task_result await_turn(struct task *task)
{
    return task_acquire(task, &task->broker->validator.comparisons, COMPARISONS_MAX);
}

/* Copy the original, which is the first of @batches, and the duplicate, unless the headers show
 * that their records are the same or cannot be compared. */
static void take_original(struct comparison *comparison, struct bytes batches)
{
    struct io *io = comparison->task.broker->io;
    const struct produce_op *produce = comparison->produce;
    const struct batch_header *header = &produce->validation.header;
    struct batch_header original;

    bool is_in_log = batch_header_read(batches, &original, nullptr) == PYR_OK &&
                     original.base_offset == produce->response.proposal.offset &&
                     original.producer_id == header->producer_id &&
                     original.record_count == header->record_count;
    if (!is_in_log || original.crc == header->crc) {
        return;
    }
    size_t bytes = original.bytes + produce->batch.count;
    uint8_t *copy = validator_alloc(io, bytes);
    if (!copy) {
        err_fill(&comparison->error, PYR_ERR_NO_MEMORY, "out of memory; retry");
        return;
    }
    memcpy(copy, batches.data, original.bytes);
    memcpy(copy + original.bytes, produce->batch.data, produce->batch.count);
    comparison->batches = (struct bytes_mut){copy, bytes};
}

static void on_original_read(struct task *task, const struct log_read *read)
{
    struct comparison *comparison = (struct comparison *)task;

    if (read->err == PYR_OK) {
        take_original(comparison, read->reader.run.data);
    } else {
        comparison->error = read->error;
    }
}

static enum task_result read_original(struct task *task)
{
    struct comparison *comparison = (struct comparison *)task;
    const struct replica_proposal *original = &comparison->produce->response.proposal;
    struct partition *partition = task->hosted->partition;
    struct bytes cached = partition_cached_batches(partition, original->offset);
    struct log_read read = {
        .want = {.offset = original->offset, .offset_end = original->offset_end, .bytes_max = 1}};

    if (cached.count > 0) {
        take_original(comparison, cached);
        return TASK_NEXT;
    }
    enum pyr_err err =
        segment_log_view(partition->segments, original->offset, &read.view, &comparison->error);
    if (err == PYR_ERR_OUT_OF_RANGE) { /* The original was deleted. */
        comparison->error.code = PYR_OK;
    } else if (err == PYR_OK && task_read(task, &read, on_original_read) == TASK_FAILED) {
        err_fill(&comparison->error, PYR_ERR_BUSY, "%s", task->failure);
    }
    return TASK_NEXT;
}

static bool hash_record(void *ctx, const struct record_view *record)
{
    uint64_t *hash = ctx;
    const struct bytes fields[] = {record->key, record->value, record->headers};

    for (size_t index = 0; index < COUNT_OF(fields); index++) {
        *hash = checksum_digest64(*hash + record_is_null(fields[index]), fields[index]);
    }
    return true;
}

/* Hash what every attempt to send @batch has in common. */
static enum pyr_err hash_batch(struct io *io,
                               struct bytes batch,
                               uint64_t *ret_hash,
                               struct pyr_error *reterr)
{
    struct batch_validation validation;

    TRY(batch_validate_stored(batch, &validation, reterr));
    uint64_t hash = batch_is_transactional(&validation.header);
    validation.visit = hash_record;
    validation.ctx = &hash;
    TRY(validator_run(io, &validation, reterr));
    *ret_hash = hash;
    return PYR_OK;
}

static void compare_records(struct task *task)
{
    struct comparison *comparison = (struct comparison *)task;
    struct batch_iter iter = {.rest = {comparison->batches.data, comparison->batches.count}};
    uint64_t hashes[2] = {};

    for (size_t index = 0; index < COUNT_OF(hashes) && batch_iter_next(&iter); index++) {
        if (hash_batch(task->broker->io, iter.data, &hashes[index], &comparison->error) != PYR_OK) {
            return;
        }
    }
    comparison->is_different = hashes[0] != hashes[1];
}

static enum task_result start_comparing(struct task *task)
{
    const struct comparison *comparison = (struct comparison *)task;

    task->job.is_urgent = true;
    return comparison->batches.count > 0 ? task_job(task, compare_records) : TASK_NEXT;
}

static enum task_result respond_to_duplicate(struct task *task)
{
    struct comparison *comparison = (struct comparison *)task;
    struct produce_op *produce = comparison->produce;

    comparison->produce = nullptr;
    if (comparison->error.code != PYR_OK) {
        err_wrap(&comparison->error, "cannot check whether the batch is a duplicate");
        op_fail_as(task->broker, &produce->op, STATUS_TIMEOUT, comparison->error.message);
    } else if (comparison->is_different && !MUTANT(duplicate_not_compared)) { /* DUP-1 */
        op_complete(task->broker, &produce->op, STATUS_SEQUENCE_REUSED);
    } else {
        comparison->acknowledge(task->hosted, produce);
    }
    return TASK_DONE;
}

static void stop_comparison(struct task *task)
{
    const struct comparison *comparison = (struct comparison *)task;

    if (comparison->produce) {
        op_fail_as(task->broker, &comparison->produce->op, STATUS_TIMEOUT,
                   "the replica was closed; an earlier attempt may have written the batch");
    }
}

static void clear_comparison(struct task *task)
{
    struct comparison *comparison = (struct comparison *)task;

    io_free(task->broker->io, comparison->batches.data);
    comparison->batches = (struct bytes_mut){};
}

static const struct task_kind comparison_task = {
    .activity = "comparing a duplicate with its original",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct comparison),
    .steps = {await_turn, read_original, start_comparing, respond_to_duplicate},
    .stop = stop_comparison,
    .clear = clear_comparison,
};

void duplicate_compare(struct hosted_partition *hosted,
                       struct produce_op *produce,
                       void (*acknowledge)(struct hosted_partition *, struct produce_op *))
{
    struct comparison *comparison = task_start(&comparison_task, hosted);

    if (!comparison) {
        op_fail_as(hosted->broker, &produce->op, STATUS_TIMEOUT,
                   "out of memory; an earlier attempt may have written the batch; retry");
        return;
    }
    comparison->produce = produce;
    comparison->acknowledge = acknowledge;
}
