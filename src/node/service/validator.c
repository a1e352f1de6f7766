/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/validator.h"

#include "record/compress.h"

/* Any thread may call this. */
static enum pyr_err validate_compressed(struct io *io,
                                        const struct batch_validation *validation,
                                        struct pyr_error *reterr)
{
    uint8_t *scratch = io_alloc_raw(io, validation->scratch_bytes, COMPRESS_WORKSPACE_ALIGNMENT);
    if (!scratch) {
        return err_set(reterr, PYR_ERR_NO_MEMORY,
                       "cannot allocate %zu bytes to decompress the batch; retry",
                       validation->scratch_bytes);
    }
    enum pyr_err err = batch_validate_records(validation, scratch, reterr);
    io_free(io, scratch);
    return err;
}

enum pyr_err validator_check(struct broker_shard *broker,
                             struct request *request,
                             struct pyr_error *reterr)
{
    struct validator *validator = &broker->validator;
    const struct batch_validation *validation = &request->as.produce.validation;

    if (request->as.produce.is_validated) {
        return PYR_OK;
    }
    if (validation->cost > VALIDATE_STEP_BYTES_MAX - validator->step_cost) {
        validator->has_waiting = true;
        return err_set(reterr, PYR_ERR_BUSY,
                       "timed out waiting for other compressed batches to be validated; the batch "
                       "was not written");
    }
    validator->step_cost += validation->cost;
    enum pyr_err err = validation->cost > 0 ? validate_compressed(broker->io, validation, reterr)
                                            : batch_validate_records(validation, NULL, reterr);
    request->as.produce.is_validated = err == PYR_OK;
    return err;
}

static void job_run(struct io_job *job)
{
    struct validator *validator = job->ctx;

    validator->err =
        validate_compressed(validator->hosted->broker->io,
                            &validator->request->as.produce.validation, &validator->error);
}

static void job_done(struct io_job *job)
{
    struct validator *validator = job->ctx;
    struct hosted_partition *hosted = validator->hosted;
    struct request *request = validator->request;

    validator->hosted = NULL;
    hosted->pending_reads--;
    hosted_wake(hosted);
    if (validator->err != PYR_OK) {
        request_fail(hosted->broker, request, &validator->error, (struct node_id){0});
        return;
    }
    request->as.produce.is_validated = true;
    queue_prepend(&hosted->awaiting_space, (struct request_queue){request, request});
}

/* Return the partition whose first request has waited longest for validation, or NULL. Only the
 * broker->active list is searched, because a partition with queued requests is always on it. */
static struct hosted_partition *find_oldest_waiting(const struct broker_shard *broker)
{
    struct hosted_partition *oldest = NULL;
    uint64_t oldest_ns = UINT64_MAX;

    for (struct hosted_partition *hosted = broker->active; hosted; hosted = hosted->active_next) {
        const struct request *request = hosted->awaiting_space.first;
        if (request && request->kind == WIRE_PRODUCE && !request->as.produce.is_validated &&
            request->as.produce.validation.cost > 0 && request->since_ns < oldest_ns) {
            oldest = hosted;
            oldest_ns = request->since_ns;
        }
    }
    return oldest;
}

void validator_step(struct broker_shard *broker)
{
    struct validator *validator = &broker->validator;
    bool can_start = validator->has_waiting && !validator->hosted;
    struct hosted_partition *hosted = can_start ? find_oldest_waiting(broker) : NULL;

    validator->step_cost = 0;
    validator->has_waiting = false;
    if (hosted) {
        /* The job reads the request's frame. The request leaves its queue for that time, so that
         * neither a timeout nor the closing of the partition can release the frame. */
        validator->hosted = hosted;
        validator->request = queue_pop(&hosted->awaiting_space);
        validator->job = (struct io_job){.run = job_run, .done = job_done, .ctx = validator};
        hosted->pending_reads++;
        io_job_start(broker->loop, &validator->job);
    }
}
