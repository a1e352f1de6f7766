/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles PRODUCE, RAISE_TOKEN and LOG_TRIM.
 *
 * A request waits first for validation and cache space, and then for its commit. Both queues are
 * FIFO, so a producer's pipelined batches keep their order. A request that times out in the first
 * queue was not appended. One that times out in the second gets PYR_ERR_TIMEOUT and may still
 * commit; an idempotent producer can safely resend it.
 */
#include <inttypes.h>
#include <string.h>

#include "node/service/validator.h"
#include "record/compress.h"

enum { ACKS_NONE = 0, ACKS_LEADER = 1, ACKS_ALL = 2 };

/* -- Responses -- */

/* Convert an append result to an error code. */
static enum pyr_err verdict_error(const struct replica_response *response, struct pyr_error *reterr)
{
    switch (response->result) {
    case REPLICA_APPENDED:
    case REPLICA_REPEATED:
    case REPLICA_OLD: /* A duplicate whose offset is no longer known. */
        return PYR_OK;
    case REPLICA_REFUSED:
        return response->reason == CONDITION_TOKEN
                   ? err_set(reterr, PYR_ERR_FENCED,
                             "the log has a higher fencing token: another writer took over")
                   : err_set(reterr, PYR_ERR_CONDITION,
                             "the log does not end at the expected offset");
    case REPLICA_GAP:
        return err_set(
            reterr, PYR_ERR_CONDITION,
            "out-of-order sequence number: an earlier batch of this producer is missing");
    case REPLICA_FENCED:
        return err_set(reterr, PYR_ERR_CONDITION, "fenced by a newer producer with the same id");
    case REPLICA_UNKNOWN:
        return err_set(reterr, PYR_ERR_CONDITION,
                       "the log has no state for this producer, so it cannot tell whether the "
                       "batch is a duplicate or out of order");
    case REPLICA_FULL:
        return err_set(reterr, PYR_ERR_BUSY, "too many concurrent producers on this log");
    }
    ASSERT(false);
    return PYR_ERR_INVALID;
}

/* Reject a batch with @error, and tell its producer where to continue. If a conditional append
 * failed, the response holds the log end offset. If the producer is unknown, it holds the position
 * to resume from (see producers.h). */
static void respond_rejected(struct hosted_partition *hosted,
                             struct request *request,
                             const struct pyr_error *error)
{
    const struct partition *partition = hosted->partition;
    bool is_unknown = request->as.produce.response.result == REPLICA_UNKNOWN;
    struct wire_message response = {
        .kind = WIRE_PRODUCE_RESPONSE,
        .as.produce_response = {.error = error->code,
                                .message = bytes_of_text(error->message),
                                .offset = -1,
                                .offset_end =
                                    is_unknown ? -1 : partition_record_bounds(partition).committed,
                                .resume_position = is_unknown ? partition->offset_committed : 0}};
    request_respond(hosted->broker, request, &response);
}

/* Respond to @request, whose append has completed or needs no acknowledgement. */
static void produce_respond(struct hosted_partition *hosted, struct request *request)
{
    struct broker_shard *broker = hosted->broker;
    const struct replica_response *response = &request->as.produce.response;
    struct pyr_error error = {0};
    enum pyr_err err = verdict_error(response, &error);
    if (request->as.produce.args.acks == ACKS_NONE) {
        request_drop(broker, request);
        return;
    }
    /* A conditional append whose condition failed has used up its producer sequence numbers; a
     * batch rejected as out of order has not. The producer tells the two apart by the end offset in
     * the response. */
    bool has_failed_condition = request->kind == WIRE_PRODUCE &&
                                response->result == REPLICA_REFUSED && err == PYR_ERR_CONDITION;
    if (has_failed_condition || response->result == REPLICA_UNKNOWN) {
        respond_rejected(hosted, request, &error);
        return;
    }
    if (err != PYR_OK) {
        request_fail(broker, request, &error, (struct node_id){0});
        return;
    }
    if (request->kind != WIRE_PRODUCE) {
        const enum wire_kind kind = (enum wire_kind)((int)request->kind + 1);
        request_respond(broker, request, &(struct wire_message){.kind = kind});
        return;
    }
    const struct replica_proposal *proposal = &response->proposal;
    struct wire_message message = {.kind = WIRE_PRODUCE_RESPONSE};
    struct wire_produce_response *receipt = &message.as.produce_response;
    *receipt = (struct wire_produce_response){
        .epoch = proposal->epoch,
        .offset = response->record_offset,
        .offset_end = response->record_offset + (proposal->offset_end - proposal->offset),
        .is_old_duplicate = response->result == REPLICA_OLD};
    struct replica_receipt reached = {0};
    if (proposal->offset >= 0 &&
        replica_receipt(hosted->replica, proposal, &reached, NULL) == PYR_OK) {
        /* The leader always has a copy, so report at least one. */
        receipt->replicas_in_memory = reached.copies > 0 ? reached.copies : 1;
        receipt->replicas_durable = reached.replicas_durable;
    } else if (request->as.produce.args.acks == ACKS_ALL) {
        /* After a leader change, or for a duplicate of an old batch, the number of replicas that
         * hold the batch is unknown. Report the write quorum instead. */
        bool is_committed = response->depends_on.offset_end <= hosted->partition->offset_committed;
        receipt->replicas_in_memory = (uint32_t)hosted_write_quorum(hosted);
        receipt->replicas_durable = is_committed ? receipt->replicas_in_memory : 0;
    }
    request_respond(broker, request, &message);
}

static bool is_duplicate(const struct replica_response *response)
{
    return response->result == REPLICA_REPEATED || response->result == REPLICA_OLD;
}

/* Respond to completed appends in order (NOD-2). */
static void respond_to_committed(struct hosted_partition *hosted)
{
    struct request_queue *queue = &hosted->awaiting_commit;
    while (queue->first) {
        struct request *request = queue->first;
        enum replica_commit_status fate =
            replica_response_status(hosted->replica, &request->as.produce.response);
        bool is_over = hosted_deadline_ns(hosted, request) <= hosted->broker->now_ns;
        if (fate == COMMIT_STATUS_PENDING && !is_over) {
            return;
        }
        (void)queue_pop(queue);
        bool is_acked = fate == COMMIT_STATUS_COMMITTED || fate == COMMIT_STATUS_ACKNOWLEDGED;
        if (request->kind == WIRE_LOG_TRIM && is_acked) {
            queue_push(&hosted->awaiting_trim, request);
            continue;
        }
        if (is_acked) { /* NOD-3 */
            produce_respond(hosted, request);
            continue;
        }
        const struct pyr_error lost = {.code = PYR_ERR_NOT_LEADER,
                                       .message =
                                           "the leader changed and the batch was not written"};
        const struct pyr_error late = {
            .code = PYR_ERR_TIMEOUT,
            .message = "timed out waiting for the commit; the write may still succeed"};
        /* Do not report a retried batch as lost: its first copy may still be in the log. */
        bool is_lost = fate == COMMIT_STATUS_LOST && !is_duplicate(&request->as.produce.response);
        request_fail(hosted->broker, request, is_lost ? &lost : &late, hosted_leader(hosted));
    }
}

/* Respond to LOG_TRIM requests once the log start offset has advanced, so that the client cannot
 * read older records afterward. A request that times out here still succeeds, since its trim is
 * committed. */
static void respond_to_trims(struct hosted_partition *hosted)
{
    struct request_queue *queue = &hosted->awaiting_trim;

    while (queue->first &&
           (queue->first->as.produce.args.expected_end <= hosted->partition->record_start ||
            queue->first->deadline_ns <= hosted->broker->now_ns)) {
        produce_respond(hosted, queue_pop(queue));
    }
}

void produce_abandon(struct hosted_partition *hosted)
{
    const struct pyr_error error = {.code = PYR_ERR_TIMEOUT,
                                    .message =
                                        "the replica was closed; the write may still commit"};
    queue_fail_all(hosted->broker, &hosted->awaiting_commit, &error, (struct node_id){0});
    queue_fail_all(hosted->broker, &hosted->awaiting_trim, &error, (struct node_id){0});
}

/* -- Appends -- */

/* Copy @batch to @buffer, compressed if the topic asks for that, and return the size of the copy.
 * Without memory for the codec, the batch stays uncompressed. */
static size_t batch_copy(const struct hosted_partition *hosted,
                         struct bytes batch,
                         struct bytes_mut buffer)
{
    struct broker_shard *broker = hosted->broker;
    struct bytes_mut *workspace = &broker->compress_workspace;
    enum batch_codec codec = hosted->partition->options.compression;
    size_t needed = compress_copy_workspace_bytes(codec);
    if (needed > workspace->count) {
        io_free(broker->io, workspace->data);
        workspace->data = io_alloc(broker->io, needed, COMPRESS_WORKSPACE_ALIGNMENT);
        workspace->count = workspace->data ? needed : 0;
    }
    size_t bytes =
        needed > 0 && workspace->data ? compress_copy_batch(codec, batch, *workspace, buffer) : 0;
    if (bytes > 0) {
        return bytes;
    }
    memcpy(buffer.data, batch.data, batch.count);
    return batch.count;
}

/* Convert a conditional append's expected log end, @record_offset, to a raw offset (see
 * partition/log/offsets.h). Return the raw log end if the log ends at @record_offset, and otherwise
 * an offset that never matches. -1 means no condition and is returned unchanged. */
static int64_t raw_expected_end(const struct partition *partition, int64_t record_offset)
{
    if (record_offset < 0) {
        return record_offset;
    }
    return record_offset == partition_record_bounds(partition).end ? partition->offset_end
                                                                   : INT64_MAX;
}

/* Append the batch of @request. On PYR_ERR_BUSY, retry later. */
static enum pyr_err produce_append(struct hosted_partition *hosted,
                                   struct request *request,
                                   struct pyr_error *reterr)
{
    struct bytes batch = request->as.produce.batch;
    const struct wire_produce *args = &request->as.produce.args;
    struct bytes_mut buffer = {0};
    enum pyr_err err = validator_check(hosted->broker, request, reterr);
    if (err == PYR_OK) {
        err = replica_reserve(hosted->replica, batch.count, &buffer, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    ASSERT(buffer.count >= batch.count);
    size_t bytes = batch_copy(hosted, batch, buffer);
    const struct replica_request wanted = {
        .token = args->token,
        .expected_end = raw_expected_end(hosted->partition, args->expected_end),
        .since_ns = request->since_ns,
        .is_strict = args->is_strict,
        .resume_position = args->resume_position};
    err = replica_append_if(hosted->replica, bytes, &wanted, &request->as.produce.response, reterr);
    if (err != PYR_OK) {
        replica_unreserve(hosted->replica);
    }
    return err;
}

static enum pyr_err token_raise(struct hosted_partition *hosted,
                                struct request *request,
                                struct pyr_error *reterr)
{
    return replica_raise_token(hosted->replica, request->as.produce.args.token,
                               &request->as.produce.response, reterr);
}

static enum pyr_err log_trim(struct hosted_partition *hosted,
                             struct request *request,
                             struct pyr_error *reterr)
{
    struct replica_proposal proposal;
    enum pyr_err err = replica_delete_records(
        hosted->replica, request->as.produce.args.expected_end, &proposal, reterr);
    /* If the log already starts at the trim offset, there is no commit to wait for. */
    if (err == PYR_OK) {
        request->as.produce.response = (struct replica_response){.result = REPLICA_APPENDED,
                                                                 .proposal = proposal,
                                                                 .depends_on = proposal};
    }
    return err;
}

static enum pyr_err append_request(struct hosted_partition *hosted,
                                   struct request *request,
                                   struct pyr_error *reterr)
{
    switch ((uint32_t)request->kind) {
    case WIRE_PRODUCE:
        return produce_append(hosted, request, reterr);
    case WIRE_RAISE_TOKEN:
        return token_raise(hosted, request, reterr);
    default:
        return log_trim(hosted, request, reterr);
    }
}

/* Append queued requests until the cache is full or a batch has to wait for validation. */
static void append_queued(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct request_queue *queue = &hosted->awaiting_space;
    while (queue->first && broker->validator.hosted != hosted) {
        struct request *request = queue->first;
        struct pyr_error error;
        enum pyr_err err = append_request(hosted, request, &error);
        if (err == PYR_ERR_BUSY && request->deadline_ns > broker->now_ns) {
            return;
        }
        (void)queue_pop(queue);
        if (err != PYR_OK) {
            request_fail(broker, request, &error, hosted_leader(hosted));
        } else if (request->as.produce.args.acks == ACKS_ALL) {
            queue_push(&hosted->awaiting_commit, request);
        } else {
            produce_respond(hosted, request);
        }
    }
}

/* Queue @request, and append it immediately if no other is waiting. */
static void produce_enqueue(struct hosted_partition *hosted, struct request *request)
{
    request->deadline_ns = request_until_ns(request, request->as.produce.args.timeout_ms);
    queue_push(&hosted->awaiting_space, request);
    if (hosted->awaiting_space.first == request) {
        append_queued(hosted);
    }
    hosted_wake(hosted);
}

void control_request_start(struct hosted_partition *hosted, struct request *request)
{
    ASSERT(request->kind == WIRE_RAISE_TOKEN || request->kind == WIRE_LOG_TRIM);

    request->as.produce.args.acks = ACKS_ALL;
    produce_enqueue(hosted, request);
}

void produce_start(struct hosted_partition *hosted, struct request *request)
{
    ASSERT(request->kind == WIRE_PRODUCE);
    ASSERT(!hosted_is_unconfirmed(hosted)); /* NOD-7 */

    struct broker_shard *broker = hosted->broker;
    const struct wire_produce *args = &request->as.produce.args;
    struct pyr_error error;
    enum pyr_err err = PYR_OK;
    if (args->acks > ACKS_ALL) {
        err = err_set(&error, PYR_ERR_INVALID, "invalid acks %u: expected 0, 1 or 2 (all)",
                      args->acks);
    }
    if (err == PYR_OK) {
        err = batch_validate_header(request->as.produce.batch, &request->as.produce.validation,
                                    &error);
    }
    if (err != PYR_OK) {
        request_fail(broker, request, &error, (struct node_id){0});
        return;
    }
    request->as.produce.validation.is_compacted = hosted->partition->options.is_compacted;
    produce_enqueue(hosted, request);
}

bool produce_poll(struct hosted_partition *hosted)
{
    append_queued(hosted);
    respond_to_committed(hosted);
    respond_to_trims(hosted);
    return hosted->awaiting_space.first || hosted->awaiting_commit.first ||
           hosted->awaiting_trim.first;
}
