/* SPDX-License-Identifier: Apache-2.0 */
#include "node/data/produce.h"

#include <inttypes.h>
#include <string.h>

#include "io/expiry_clock.h"
#include "io/grow.h"
#include "node/data/duplicate.h"
#include "node/data/validator.h"
#include "node/internal.h"
#include "node/peer/peer_memory.h"
#include "node/service/tracing.h"
#include "partition/replica/tier.h"
#include "record/compress.h"

/* -- min.insync.replicas -- */

/* Return whether @produce must wait for more replicas than are needed to commit it. That happens if
 * min.insync.replicas is greater than the write quorum. The setting does not raise the write quorum
 * itself, because a partition without a write quorum has no leader, and so could not even be
 * read. */
static bool needs_extra_copies(const struct hosted_partition *hosted,
                               const struct produce_op *produce)
{
    bool waits =
        produce->op.kind == OP_PRODUCE ? produce->acks == ACKS_ALL : op_has_records(&produce->op);
    return waits && hosted->limits.in_sync_min > hosted_write_quorum(hosted);
}

/* Fail if @hosted leads with fewer in-sync replicas than min.insync.replicas. */
static enum pyr_err check_in_sync(const struct hosted_partition *hosted, struct pyr_error *reterr)
{
    const struct leader_report *report = &hosted->in_sync.report;
    int32_t count = hosted_live_voter_count(hosted);

    count = MIN(report->in_sync_count, count);
    if (!report->is_leading || count >= hosted->limits.in_sync_min ||
        count == replica_status(hosted->replica).voters->member_count) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "log '%s' has %s in sync, but min.insync.replicas is %" PRId32
                   "; start the other nodes, or lower the setting",
                   hosted->name, plural((uint64_t)count, "replica").text,
                   hosted->limits.in_sync_min);
}

/* Fail if @produce would be acknowledged with fewer copies than its topic requires. */
static enum pyr_err check_copies(const struct hosted_partition *hosted,
                                 const struct produce_op *produce,
                                 struct pyr_error *reterr)
{
    if (hosted_awaits_new_disks(hosted)) {
        if (hosted->salvage.target) {
            return err_set(reterr, PYR_ERR_BUSY,
                           "log '%s' has dropped damaged records and takes no writes until the "
                           "other nodes have copied it again; retry",
                           hosted->name);
        }
        return err_set(reterr, PYR_ERR_BUSY,
                       "log '%s' has no write quorum until it has been copied to a replaced disk; "
                       "retry",
                       hosted->name);
    }
    return needs_extra_copies(hosted, produce) ? check_in_sync(hosted, reterr) : PYR_OK;
}

/* -- Completing -- */

enum status produce_status(const struct replica_response *response)
{
    switch (response->result) {
    case REPLICA_APPENDED:
    case REPLICA_REPEATED:
    case REPLICA_OLD: /* A duplicate whose offset is no longer known. */
        return STATUS_OK;
    case REPLICA_REFUSED:
        return response->reason == CONDITION_TOKEN ? STATUS_TOKEN_FENCED : STATUS_UNEXPECTED_END;
    case REPLICA_REUSED:
        return STATUS_SEQUENCE_REUSED;
    case REPLICA_GAP:
        return STATUS_OUT_OF_ORDER_SEQUENCE;
    case REPLICA_FENCED:
        return STATUS_PRODUCER_FENCED;
    case REPLICA_UNKNOWN:
        return STATUS_UNKNOWN_PRODUCER;
    case REPLICA_FULL:
        return STATUS_TOO_MANY_PRODUCERS;
    /* The batch would open a transaction, but the coordinator has not confirmed that transaction,
     * or the marker of the previous one is still missing. Return a retriable error. When the
     * producer retries, the leader asks the coordinator again. */
    case REPLICA_UNVERIFIED:
        return STATUS_NOT_ENOUGH_REPLICAS;
    case REPLICA_WRONG_TXN:
        return STATUS_TXN_INVALID_STATE;
    }
    ASSERT(false);
    return STATUS_INVALID_REQUEST;
}

/* Fill in the result of @produce: the offsets of its batch, and how many replicas have it in memory
 * and on disk. */
static void fill_receipt(struct hosted_partition *hosted, struct produce_op *produce)
{
    const struct replica_response *response = &produce->response;
    const struct replica_proposal *proposal = &response->proposal;
    struct replica_receipt reached = {0};

    produce->epoch = proposal->epoch;
    produce->offset = response->record_offset;
    produce->offset_end.value =
        response->record_offset.value + (proposal->offset_end - proposal->offset);
    produce->is_old_duplicate = response->result == REPLICA_OLD;
    if (proposal->offset >= 0 &&
        replica_receipt(hosted->replica, proposal, &reached, nullptr) == PYR_OK) {
        /* The leader always has a copy, so report at least one. */
        produce->replicas_in_memory = reached.copies > 0 ? reached.copies : 1;
        produce->replicas_durable = reached.replicas_durable;
    } else if (produce->acks == ACKS_ALL) {
        /* After a leader change, or for a duplicate of an old batch, the number of replicas that
         * hold the batch is unknown. Report the write quorum instead. */
        bool is_committed =
            response->depends_on.offset_end <= replica_status(hosted->replica).committed;
        produce->replicas_in_memory = (uint32_t)hosted_write_quorum(hosted);
        produce->replicas_durable = is_committed ? produce->replicas_in_memory : 0;
    }
}

/* Complete @produce with the replica's response. */
static void produce_respond(struct hosted_partition *hosted, struct produce_op *produce)
{
    enum status status = produce_status(&produce->response);

    produce->bounds = hosted_bounds(hosted);
    if (status != STATUS_OK) {
        produce->takeover_ns = replica_elections(hosted->replica).takeover_ns;
    }
    if (status == STATUS_UNKNOWN_PRODUCER) {
        /* Give the producer the commit offset. It sends that back with its retry, to declare that
         * the batch is not in the log below it; see partition/state/producers.h. */
        produce->resume_position = replica_status(hosted->replica).committed;
    }
    if (status == STATUS_OK && op_has_records(&produce->op)) {
        fill_receipt(hosted, produce);
        hosted->writes.acknowledged_end =
            MAX(produce->response.proposal.offset_end, hosted->writes.acknowledged_end);
    }
    const struct op_handler *handler = op_handler_of(hosted->broker, &produce->op);
    if (handler->complete) {
        handler->complete(hosted, produce, status);
    } else {
        op_complete(hosted->broker, &produce->op, status);
    }
}

/* Complete @produce, whose append has committed or needs no commit. */
static void produce_complete(struct hosted_partition *hosted, struct produce_op *produce)
{
    if (produce->op.kind == OP_PRODUCE && produce->response.result == REPLICA_REPEATED) {
        duplicate_compare(hosted, produce, produce_respond);
    } else {
        produce_respond(hosted, produce);
    }
}

/* Arrange for the partition @hosted to be polled once the batch of @produce is on as many replicas
 * as min.insync.replicas requires. */
static void await_copies(struct hosted_partition *hosted, const struct produce_op *produce)
{
    const struct broker_shard *broker = hosted->broker;

    replica_await_copies(hosted->replica, produce->response.depends_on.offset_end,
                         hosted->limits.in_sync_min);
    /* Also poll the partition when the next heartbeats are sent. They may reveal that a follower
     * has gone silent, in which case the write must stop waiting for it. */
    hosted_wake_at(hosted, broker->heartbeats.due_ns);
}

/* Fail @produce, whose batch was lost or has not been committed by its deadline. */
static void fail_uncommitted(struct hosted_partition *hosted,
                             struct produce_op *produce,
                             enum replica_commit_status fate)
{
    struct op *op = &produce->op;

    op->leader = hosted_leader(hosted);
    /* If the batch was a duplicate, do not tell the producer that it was not written. The
     * original batch may still be in the log. */
    enum replica_append_result result = produce->response.result;
    if (fate == COMMIT_STATUS_LOST && result != REPLICA_REPEATED && result != REPLICA_OLD) {
        op_fail_as(hosted->broker, op, STATUS_NOT_LEADER,
                   "the leader changed and the batch was not written");
    } else {
        op_fail_as(hosted->broker, op, STATUS_TIMEOUT,
                   "timed out waiting for the commit; the write may still succeed");
    }
}

/* Respond to completed appends in order (NOD-2). */
static void respond_to_committed_appends(struct hosted_partition *hosted)
{
    struct op_queue *queue = &hosted->writes.awaiting_commit;
    while (queue->first) {
        struct op *op = queue->first;
        struct produce_op *produce = (struct produce_op *)op;
        enum replica_commit_status fate =
            replica_response_status(hosted->replica, &produce->response);
        uint64_t deadline_ns = hosted_deadline_ns(hosted, op);
        bool is_acked = fate == COMMIT_STATUS_COMMITTED || fate == COMMIT_STATUS_ACKNOWLEDGED;
        bool lacks_copies =
            is_acked && needs_extra_copies(hosted, produce) &&
            !replica_has_copies(hosted->replica, produce->response.depends_on.offset_end,
                                hosted->limits.in_sync_min);
        /* The batch is on fewer replicas than min.insync.replicas requires. Keep waiting for more
         * only while this node is the leader, because only the leader learns of the followers'
         * progress. */
        bool awaits_copies = lacks_copies &&
                             node_id_equal(hosted_leader(hosted), hosted->self.node) &&
                             check_in_sync(hosted, nullptr) == PYR_OK;
        if (awaits_copies) {
            await_copies(hosted, produce);
        }
        if ((fate == COMMIT_STATUS_PENDING || awaits_copies) &&
            deadline_ns > hosted->broker->now_ns) {
            hosted_wake_at(hosted, deadline_ns);
            return;
        }
        (void)queue_pop(queue);
        if (lacks_copies) {
            op->leader = hosted_leader(hosted);
            op_fail_as(hosted->broker, op, STATUS_TIMEOUT,
                       "the batch was written, but fewer replicas than min.insync.replicas have "
                       "confirmed it");
            continue;
        }
        if (op->kind == OP_DELETE_RECORDS && is_acked) {
            queue_push(&hosted->writes.awaiting_trim, op);
            continue;
        }
        if (is_acked) { /* NOD-3 */
            produce_complete(hosted, produce);
            continue;
        }
        fail_uncommitted(hosted, produce, fate);
    }
}

/* Respond to each committed request to delete records once the log start offset has advanced, so
 * that the client cannot read those records afterward. If the request's deadline comes first,
 * report success anyway, because a committed deletion is certain to take effect. */
static void respond_to_trims(struct hosted_partition *hosted)
{
    while (hosted->writes.awaiting_trim.first) {
        struct produce_op *produce = (struct produce_op *)hosted->writes.awaiting_trim.first;
        if (produce->delete_before.value > hosted_bounds(hosted).start.value &&
            produce->op.deadline_ns > hosted->broker->now_ns) {
            hosted_wake_at(hosted, produce->op.deadline_ns);
            return;
        }
        queue_remove(&produce->op);
        produce_complete(hosted, produce);
    }
}

void produce_cancel(struct hosted_partition *hosted, struct op *op)
{
    /* Do not cancel a write that has not been appended yet. Its producer may have sent it with
     * acks=0 and then closed the connection, and still expects it to be written. */
    if (op->queue == &hosted->writes.awaiting_commit ||
        op->queue == &hosted->writes.awaiting_trim) {
        queue_remove(op);
        op->message = nullptr;
        op_complete(hosted->broker, op, STATUS_CANCELED);
        /* Poll the partition, because the response to the next write may have been waiting only for
         * this one. */
        hosted_wake(hosted);
    }
}

void produce_abandon(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    const char *message = "the replica was closed; the write may still commit";

    queue_fail_all(broker, &hosted->writes.awaiting_space, STATUS_NOT_LEADER,
                   "the replica is closed", (struct node_id){0});
    queue_fail_all(broker, &hosted->writes.awaiting_commit, STATUS_TIMEOUT, message,
                   (struct node_id){0});
    queue_fail_all(broker, &hosted->writes.awaiting_trim, STATUS_TIMEOUT, message,
                   (struct node_id){0});
}

/* -- Appends -- */

/* Compress @batch into @buffer. Return its new size, or 0 if it should be stored as it is. */
static size_t batch_compress(struct broker_shard *broker,
                             enum batch_codec codec,
                             struct bytes batch,
                             struct bytes_mut buffer)
{
    struct batch_header header;
    if (batch_header_read(batch, &header, nullptr) != PYR_OK ||
        batch_codec(&header) != BATCH_CODEC_NONE || header.record_count == 0) {
        return 0;
    }
    uint64_t start_ns = io_now_mono_ns(broker->io);
    size_t bytes = compress_copy_batch(codec, batch, broker->compress_workspace, buffer);
    validator_count_compression(broker, batch.count, bytes, io_now_mono_ns(broker->io) - start_ns);
    return bytes;
}

/* Copy the batch of @produce to @buffer, compressed if the topic asks for that, and return the
 * size of the copy. Without memory for the codec, the batch stays uncompressed. */
static size_t batch_copy(const struct hosted_partition *hosted,
                         const struct produce_op *produce,
                         struct bytes_mut buffer)
{
    struct bytes batch = produce->batch;
    if (produce->is_compressed && hosted->compressed.count > 0) {
        batch = (struct bytes){hosted->compressed.data, hosted->compressed.count};
    }
    struct broker_shard *broker = hosted->broker;
    struct bytes_mut *workspace = &broker->compress_workspace;
    enum batch_codec codec = replica_status(hosted->replica).options->compression;
    size_t needed = produce->is_compressed ? 0 : compress_copy_workspace_bytes(codec);
    if (needed > 0 && IO_ENSURE(broker->io, workspace, needed, COMPRESS_WORKSPACE_ALIGNMENT)) {
        size_t bytes = batch_compress(broker, codec, batch, buffer);
        if (bytes > 0) {
            return bytes;
        }
    }
    memcpy(buffer.data, batch.data, batch.count);
    return batch.count;
}

/* A conditional append succeeds only if the log ends at @record_offset, an offset as clients see
 * it. Convert that to a raw offset, which also counts the log's internal entries. If the log ends
 * elsewhere, return a value that never matches. -1 means no condition. */
static int64_t raw_expected_end(const struct hosted_partition *hosted,
                                struct record_offset record_offset)
{
    if (record_offset.value < 0) {
        return record_offset.value;
    }
    return record_offset.value == partition_record_bounds(hosted->partition).end.value
               ? replica_status(hosted->replica).end
               : INT64_MAX;
}

void produce_set_time(const struct hosted_partition *hosted,
                      struct produce_op *produce,
                      struct bytes_mut copy)
{
    struct io *io = hosted->broker->io;
    bool may_set_time = !produce->is_restored && produce->append_time_ms < 0;

    if (may_set_time && produce->validation.has_ttl && expiry_clock_skew_ms(io) != 0) {
        /* A record's TTL counts from its timestamp, and is checked against the expiry clock, which
         * ignores jumps of the wall clock. The two clocks differ now, so take the timestamp from
         * the expiry clock. */
        produce->append_time_ms = expiry_clock_now_ms(io);
    } else if (may_set_time && hosted->limits.sets_append_time) {
        produce->append_time_ms = io_now_wall_ms(io);
    }
    if (produce->append_time_ms >= 0) {
        batch_set_append_time(copy, produce->append_time_ms);
    } else {
        batch_set_max_timestamp(copy, produce->validation.header.max_timestamp);
    }
}

/* If the batch of @produce is a retry of one that is already in the log, set its response and
 * return true. A retry needs no space, so it must not wait for any. Otherwise its producer could
 * time out behind later batches, although the original has long been committed. */
static bool resolve_retry(struct hosted_partition *hosted, struct produce_op *produce)
{
    const struct batch_header *header = &produce->validation.header;

    if (produce->op.kind != OP_PRODUCE || produce->is_restored) {
        return false;
    }
    return replica_find_original(hosted->replica, header, &produce->response);
}

enum pyr_err produce_append(struct hosted_partition *hosted,
                            struct produce_op *produce,
                            struct pyr_error *reterr)
{
    struct bytes_mut buffer = {0};
    TRY(replica_set_producer_account(hosted->replica, produce->validation.header.producer_id,
                                     produce->op.account, reterr));
    enum pyr_err err = replica_reserve(hosted->replica, produce->batch.count, &buffer, reterr);
    if (err == PYR_ERR_BUSY && resolve_retry(hosted, produce)) {
        produce->append_time_ms = -1;
        return PYR_OK;
    }
    TRY(err);
    ASSERT(buffer.count >= produce->batch.count);
    size_t bytes = batch_copy(hosted, produce, buffer);
    produce_set_time(hosted, produce, (struct bytes_mut){buffer.data, bytes});
    const struct replica_request wanted = {.token = produce->token,
                                           .expected_end =
                                               raw_expected_end(hosted, produce->expected_end),
                                           .since_ns = produce->op.since_ns,
                                           .is_strict = produce->is_strict,
                                           .is_restored = produce->is_restored,
                                           .txn_number = produce->txn.number,
                                           .txn_dropped_number = produce->txn.dropped_number,
                                           .resume_position = produce->resume_position};
    err = replica_append_if(hosted->replica, (struct bytes){buffer.data, bytes}, &wanted,
                            &produce->response, reterr);
    if (err != PYR_OK) {
        replica_unreserve(hosted->replica);
    }
    if (err != PYR_OK || produce->response.result != REPLICA_APPENDED) {
        /* Only a newly appended batch has an append time. For a duplicate, the time of the original
         * append is unknown. */
        produce->append_time_ms = -1;
    }
    return err;
}

/* Return the status for a write that @hosted rejects because it is not the leader. This is normally
 * NOT_LEADER. But if no leader is known and the live voters are a majority, yet fewer than the
 * write quorum, then no node can lead. The status is then NOT_ENOUGH_REPLICAS, so that the producer
 * does not search for a leader. */
static enum status not_leader_status(const struct hosted_partition *hosted,
                                     struct pyr_error *reterr)
{
    int32_t alive = hosted_live_voter_count(hosted);
    int32_t quorum = hosted_write_quorum(hosted);

    if (hosted_leader(hosted).value != 0 || alive >= quorum ||
        2 * alive <= replica_status(hosted->replica).voters->member_count) {
        return STATUS_NOT_LEADER;
    }
    err_fill(reterr, PYR_ERR_BUSY,
             "log '%s': only %" PRId32 " replicas are up, but the write quorum is %" PRId32
             "; start the other nodes",
             hosted->name, alive, quorum);
    return STATUS_NOT_ENOUGH_REPLICAS;
}

static enum pyr_err delete_records(struct hosted_partition *hosted,
                                   struct produce_op *produce,
                                   struct pyr_error *reterr)
{
    struct replica_proposal proposal;
    struct record_offset offset = produce->delete_before.value == -1
                                      ? partition_record_bounds(hosted->partition).committed
                                      : produce->delete_before;
    if (produce->delete_before.value < -1) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE, "cannot trim a log to a negative offset");
    }
    if (produce->op.is_dry_run) {
        TRY(replica_check_trim(hosted->replica, offset, reterr));
        offset.value = 0; /* No record is below it. */
    }
    TRY(replica_trim(hosted->replica, offset, &proposal, reterr));
    /* If the log already starts at that offset, there is no commit to wait for. */
    produce->delete_before = offset;
    produce->response = (struct replica_response){.result = REPLICA_APPENDED,
                                                  .proposal = proposal,
                                                  .depends_on = proposal};
    return PYR_OK;
}

static enum status validate_op(struct hosted_partition *hosted,
                               struct produce_op *produce,
                               struct pyr_error *reterr)
{
    enum status status = features_check_write(hosted, produce, reterr);

    if (status != STATUS_OK || produce->op.kind != OP_PRODUCE) {
        return status;
    }
    enum pyr_err err = validator_check(hosted->broker, produce, reterr);
    if (err != PYR_OK) {
        return validator_status(err);
    }
    /* Let the features check the write again, now that they can see the result of the validation
     * rules that they added above. */
    return features_check_write(hosted, produce, reterr);
}

/* Append the validated batch of @produce, unless one of the node's features takes over the
 * append. */
static enum status append_valid_batch(struct hosted_partition *hosted,
                                      struct produce_op *produce,
                                      struct pyr_error *reterr)
{
    enum status status = STATUS_OK;

    if (features_append_batch(hosted, produce, &status, reterr)) {
        return status;
    }
    return status_of(produce_append(hosted, produce, reterr));
}

/* Validate and append @produce. On STATUS_BUSY, retry later. */
static enum status append_op(struct hosted_partition *hosted,
                             struct produce_op *produce,
                             struct pyr_error *reterr)
{
    if (hosted_check_attached(hosted, reterr) != PYR_OK) {
        return STATUS_BUSY;
    }
    if (produce->op.kind == OP_RAISE_TOKEN) {
        return status_of(
            replica_raise_token(hosted->replica, produce->token, &produce->response, reterr));
    }
    if (produce->op.kind == OP_DELETE_RECORDS) {
        return status_of(delete_records(hosted, produce, reterr));
    }
    if (disk_space_check_produce(hosted, produce, reterr) != PYR_OK) {
        return STATUS_DISK_FULL;
    }
    trace_enter(&produce->op.timer, TRACE_CHECKSUM, hosted->broker->now_ns);
    enum status status = validate_op(hosted, produce, reterr);
    tracing_enter(hosted->broker, &produce->op, TRACE_APPEND);
    if (status == STATUS_OK && produce->op.kind != OP_PRODUCE) {
        status = op_handler_of(hosted->broker, &produce->op)->append(hosted, produce, reterr);
    } else if (status == STATUS_OK) {
        status = append_valid_batch(hosted, produce, reterr);
    }
    if (status == STATUS_OK) {
        tracing_on_append(hosted, produce);
    } else {
        trace_enter(&produce->op.timer, TRACE_QUEUE, hosted->broker->now_ns);
    }
    return status;
}

/* The result of the append of @produce is known. Respond once it has committed, or at once if the
 * producer does not wait for that. */
static void respond_when_due(struct hosted_partition *hosted, struct produce_op *produce)
{
    if (produce->acks == ACKS_ALL || produce->op.kind != OP_PRODUCE) {
        queue_push(&hosted->writes.awaiting_commit, &produce->op);
    } else {
        produce_complete(hosted, produce);
    }
}

/* Append queued operations until the cache is full or a batch has to wait for validation. */
static void append_queued(struct hosted_partition *hosted)
{
    struct broker_shard *broker = hosted->broker;
    struct op_queue *queue = &hosted->writes.awaiting_space;
    while (queue->first && broker->validator.hosted != hosted) {
        struct produce_op *produce = (struct produce_op *)queue->first;
        struct pyr_error error;
        enum status status = append_op(hosted, produce, &error);
        if (produce->op.queue != queue) {
            /* The feature that handles this kind of write has moved it to a queue of its own. */
            ASSERT(status == STATUS_BUSY);
            continue;
        }
        if (status == STATUS_BUSY && produce->op.deadline_ns > broker->now_ns) {
            hosted_wake_at(hosted, produce->op.deadline_ns);
            return;
        }
        (void)queue_pop(queue);
        validator_release(hosted);
        features_between_writes(hosted);
        if (status == STATUS_NOT_LEADER) {
            status = not_leader_status(hosted, &error);
        }
        if (status != STATUS_OK) {
            produce->op.leader = hosted_leader(hosted);
            op_fail_as(broker, &produce->op, status, error.message);
        } else {
            respond_when_due(hosted, produce);
        }
    }
}

/* The record at @index in a batch has failed validation with @fault. Add it to the list of invalid
 * records in the produce request @ctx, and return whether that list has space for more. The list's
 * capacity depends on the size of the batch, so that a small request cannot take much memory. This
 * may run on a worker thread. */
static bool add_invalid_record(void *ctx, uint32_t index, enum record_fault fault)
{
    enum { RECORDS_MAX = 1024, INDEX_MASK = (1 << 29) - 1 };

    struct produce_op *produce = ctx;
    size_t count_max = MIN(produce->batch.count / 2, (size_t)RECORDS_MAX);
    struct invalid_records *list = produce->invalid;

    if (!list) {
        list = produce->invalid = region_alloc(
            &produce->op.results, 1, sizeof *list + (count_max * sizeof list->records[0]));
    }
    if (list) {
        list->records[list->count].index = index & INDEX_MASK;
        list->records[list->count++].fault = fault & 7;
    }
    return list && list->count < count_max;
}

/* Enforce the rules for a topic that `pyralog migrate` copies from another cluster (MIG-2). Until
 * clients are switched over to this cluster, only the migration may append to the topic or delete
 * its records. After that, the migration may do neither. */
static enum status check_migration(const struct hosted_partition *hosted,
                                   const struct produce_op *produce,
                                   struct pyr_error *reterr)
{
    bool is_copied = produce->is_restored || produce->is_migration;
    if (is_copied && hosted->limits.has_migrated) {
        err_fill(reterr, PYR_ERR_INVALID,
                 "'%s' has been cut over, and no longer follows its source", hosted->name);
        return STATUS_TOPIC_MIGRATING;
    }
    if (!is_copied && hosted->limits.is_migrating) {
        err_fill(
            reterr, PYR_ERR_INVALID,
            "'%s' is a copy that `pyralog migrate` is writing; %s the source until the cutover",
            hosted->name, produce->op.kind == OP_PRODUCE ? "produce to" : "trim");
        return STATUS_TOPIC_MIGRATING;
    }
    return STATUS_OK;
}

/* Check the header of the batch of @produce. */
static enum status check_batch(const struct hosted_partition *hosted,
                               struct produce_op *produce,
                               struct pyr_error *reterr)
{
    const struct produce_limits *limits = &hosted->limits;
    struct batch_validation *validation = &produce->validation;

    trace_enter(&produce->op.timer, TRACE_CHECKSUM, hosted->broker->now_ns);
    enum pyr_err err;
    if (produce->is_restored) {
        err = batch_validate_restored(produce->batch, produce->expected_end.value, validation,
                                      reterr);
    } else {
        err = batch_validate_header(produce->batch, validation, reterr);
    }
    size_t bytes_max =
        limits->batch_bytes_max + (produce->is_dead_letter ? DEAD_LETTER_HEADER_BYTES : 0);
    if (err == PYR_OK && !produce->is_restored && produce->batch.count > bytes_max) {
        err = err_set(reterr, PYR_ERR_TOO_LARGE,
                      "the batch has %zu bytes, but the topic's max.message.bytes is %" PRIu32
                      "; send smaller batches or raise the limit",
                      produce->batch.count, limits->batch_bytes_max);
    }
    if (err == PYR_OK && !produce->is_dead_letter) {
        err = peer_memory_check_batch(hosted->broker, produce->batch.count, reterr);
    }
    if (!limits->sets_append_time && !produce->is_restored &&
        (limits->before_ms_max < INT64_MAX || limits->after_ms_max < INT64_MAX)) {
        int64_t now_ms = io_now_wall_ms(hosted->broker->io);
        validation->has_time_limits = true;
        validation->earliest_ms = now_ms - limits->before_ms_max;
        validation->latest_ms = add_saturating(now_ms, limits->after_ms_max);
    }
    validation->visit =
        hosted->broker->tracing.options.traces_per_s ? tracing_find_parent : nullptr;
    validation->reject = add_invalid_record;
    validation->ctx = &produce->op;
    /* A compacted topic requires keys, but not while it is being migrated from another cluster. The
     * source may have records without a key from before compaction was turned on there. */
    validation->is_compacted =
        replica_status(hosted->replica).options->is_compacted && !limits->is_migrating;
    validation->table = limits->table;
    validation->decompressed_bytes_max = produce->is_restored ? 0 : limits->decompressed_bytes_max;
    validator_add_compression(hosted, produce);
    if (err == PYR_OK && batch_is_transactional(&validation->header) &&
        produce->txn.id.count == 0) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "a transactional batch needs a Kafka request with a transactional id");
    }
    return validator_status(err);
}

const struct produce_op *produce_next(const struct hosted_partition *hosted)
{
    return (const struct produce_op *)hosted->writes.awaiting_space.first;
}

void produce_enqueue(struct hosted_partition *hosted, struct op *op)
{
    struct produce_op *produce = (struct produce_op *)op;
    struct op_queue *queue = &hosted->writes.awaiting_space;

    if (!queue->first) {
        queue_push(queue, op);
        append_queued(hosted);
    } else if (resolve_retry(hosted, produce)) {
        respond_when_due(hosted, produce);
    } else {
        queue_push(queue, op);
        tracing_enter(hosted->broker, op, TRACE_QUEUE);
    }
    if (op->kind == OP_PRODUCE && op->queue == &hosted->writes.awaiting_commit &&
        produce->response.result == REPLICA_APPENDED && op->deadline_ns > hosted->broker->now_ns) {
        /* The commit will wake the partition, so only the timeout needs a timer. */
        hosted_wake_at(hosted, op->deadline_ns);
    } else {
        hosted_wake(hosted);
    }
}

void produce_start(struct hosted_partition *hosted, struct op *op)
{
    ASSERT(!hosted_is_unconfirmed(hosted)); /* NOD-7 */

    struct produce_op *produce = (struct produce_op *)op;
    struct pyr_error error;
    enum status status = STATUS_OK;
    if (op->kind == OP_PRODUCE || op->kind == OP_DELETE_RECORDS) {
        status = check_migration(hosted, produce, &error);
    }
    if (status == STATUS_OK && op->kind == OP_PRODUCE) {
        status = check_batch(hosted, produce, &error);
    }
    if (status != STATUS_OK) {
        op_fail_as(hosted->broker, op, status, error.message);
        return;
    }
    if (op->kind == OP_DELETE_RECORDS && hosted->limits.table.count > 0) {
        op_fail_as(hosted->broker, op, STATUS_COMPACT_ONLY,
                   "records cannot be deleted from the start of a table; delete its keys instead");
        return;
    }
    bool is_transactional = batch_is_transactional(&produce->validation.header);
    if (is_transactional) {
        /* Force acks=all, so that the producer cannot commit a transaction whose batch may still be
         * lost. */
        produce->acks = ACKS_ALL;
    }
    if (check_copies(hosted, produce, &error) != PYR_OK) {
        op_fail_as(hosted->broker, op, STATUS_NOT_ENOUGH_REPLICAS, error.message);
        return;
    }
    if (op->kind == OP_DELETE_RECORDS && hosted->limits.is_compact_only) {
        op_complete(hosted->broker, op, STATUS_COMPACT_ONLY);
        return;
    }
    produce->append_time_ms = -1;
    op->deadline_ns = op_timeout_ns(op);
    if (features_admit_write(hosted, produce)) {
        return;
    }
    if (is_transactional) {
        /* The transactions feature would have taken over this transactional batch, so this node
         * lacks that feature. Nothing would ever commit or abort the transaction. */
        op_fail_as(hosted->broker, op, STATUS_UNSUPPORTED,
                   "this node was built without transactions");
    } else {
        produce_enqueue(hosted, op);
    }
}

bool produce_poll(struct hosted_partition *hosted)
{
    const struct replica_status status = replica_status(hosted->replica);
    if (hosted->writes.traced_sync_ns != status.last_sync->end_ns) {
        hosted->writes.traced_sync_ns = status.last_sync->end_ns;
        tracing_on_ack(hosted, hosted->self.node, status.durable, *status.last_sync);
    }
    features_between_writes(hosted);
    append_queued(hosted);
    respond_to_committed_appends(hosted);
    respond_to_trims(hosted);
    /* Return true if a write waits for buffer space or for a heartbeat response. Those events are
     * not tied to one partition, so the shard must poll this one again after them. A write that
     * only waits for its commit needs no polling, because the commit wakes the partition. */
    const struct produce_op *oldest = (struct produce_op *)hosted->writes.awaiting_commit.first;
    return hosted->writes.awaiting_space.first || (oldest && oldest->response.needs_barrier);
}
