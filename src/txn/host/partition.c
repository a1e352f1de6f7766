/* SPDX-License-Identifier: Apache-2.0 */
#include "txn/host/partition.h"

#include <inttypes.h>

#include "base/checksum.h"
#include "base/mutant.h"
#include "base/time_units.h"
#include "node/data/produce.h"
#include "node/internal.h"
#include "partition/replica/transactions.h"
#include "partition/state/state.h"
#include "txn/host/coordinator.h"
#include "wire/txn.h"

enum {
    WAIT_MS = 3000,     /* How long to wait for a coordinator, or for a marker to commit. */
    SUSPECT_MS = 60000, /* How long a transaction stays the oldest before the leader asks. */
};

#define LEASE_WAYS 8U

/* A write that waits for verification. Like struct marker_wait, it lives in `op->results`. */
struct write_wait {
    struct list_node link;
    struct op *op;
    struct txn_write *write;
    txn_resume_fn *resume;
};

/* The task that holds the waiting writes of one producer, and asks about the first. */
struct verification {
    struct task task;
    struct list_node link;
    int64_t producer_id;
    uint64_t asked_ns;
    struct list writes;
};

/* Until `end_ns`, the producer's open transaction cannot complete without a marker in this log. */
struct txn_lease {
    int64_t producer_id;
    uint64_t end_ns;
    uint64_t id_hash; /* Of the verified transactional id, which is what ACLs protect. */
};

struct marker_wait {
    struct list_node link;
    struct op *op;
    struct marker marker;
    uint64_t account;
    struct replica_response response;
};

/* The task that watches the oldest open transaction. A log does not store transactional ids, so the
 * leader has to ask each coordinator in turn whether it knows the producer. */
struct suspect {
    struct task task;
    int64_t first; /* The raw offset at which the transaction begins. */
    int64_t producer_id;
    uint64_t ask_ns;
    int32_t denial_count; /* How many coordinators do not know the transaction. */
};

static struct txn_partition *txns_of(const struct hosted_partition *hosted)
{
    struct txn_partition *txns = feature_state(hosted, &txn_feature);
    ASSERT(txns);
    return txns;
}

/* The table is empty while the replica's state is unknown. */
static const struct producers *producers_of(const struct hosted_partition *hosted)
{
    return &replica_partition_state(hosted->replica)->producers;
}

static bool is_leader(const struct hosted_partition *hosted)
{
    return !hosted->is_closing && replica_status(hosted->replica).role == CONSENSUS_LEADER;
}

static void complete(struct hosted_partition *hosted, struct op *op, enum status status)
{
    if (status != STATUS_OK && !hosted->is_closing) {
        op->leader = hosted_leader(hosted);
    }
    op_complete(hosted->broker, op, status);
}

/* A table applies a large batch in several steps before it appends the batch. */
static bool may_append_marker(const struct hosted_partition *hosted)
{
    const struct produce_op *next = produce_next(hosted);
    return (!next || !next->is_applying) && hosted_check_attached(hosted, nullptr) == PYR_OK;
}

/* -- Stale transactions, which ended while the topic was deleted -- */

/* Return the lease of @producer_id, or else the one that it would replace, or NULL if there are
 * none. A producer can be in any of the LEASE_WAYS places that follow its hash. */
static struct txn_lease *find_lease(const struct txn_partition *txns, int64_t producer_id)
{
    uint64_t hash = checksum_hash64(
        txns->hash_seed, (struct bytes){(const uint8_t *)&producer_id, sizeof producer_id});
    struct txn_lease *oldest = nullptr;

    for (uint32_t way = 0; way < LEASE_WAYS && txns->lease_count > 0; way++) {
        struct txn_lease *lease = &txns->leases[(hash + way) % txns->lease_count];
        if (lease->producer_id == producer_id) {
            return lease;
        }
        oldest = !oldest || lease->end_ns < oldest->end_ns ? lease : oldest;
    }
    return oldest;
}

/* Keep 2 to 8 leases for each open transaction and for one more. This may lose leases, which only
 * costs another verification. */
static void resize_leases(const struct hosted_partition *hosted)
{
    struct txn_partition *txns = txns_of(hosted);
    const struct txn_partition before = *txns;
    uint32_t needed = (uint32_t)producers_of(hosted)->header.txns.open_count + 1;

    if (txns->lease_count >= 2 * needed && txns->lease_count <= MAX(8 * needed, LEASE_WAYS)) {
        return;
    }
    uint32_t count = MAX(4 * needed, LEASE_WAYS);
    struct txn_lease *leases =
        io_alloc(hosted->broker->io, count * sizeof *leases, alignof(struct txn_lease));
    if (!leases) {
        return;
    }
    txns->leases = leases;
    txns->lease_count = count;
    for (uint32_t index = 0; index < before.lease_count; index++) {
        if (before.leases[index].end_ns > hosted->broker->now_ns) {
            *find_lease(txns, before.leases[index].producer_id) = before.leases[index];
        }
    }
    io_free(hosted->broker->io, before.leases);
}

/* Record the successful @verification. */
static void renew_lease(const struct verification *verification, struct bytes id)
{
    const struct hosted_partition *hosted = verification->task.hosted;

    resize_leases(hosted);
    struct txn_lease *lease = find_lease(txns_of(hosted), verification->producer_id);
    if (lease) {
        *lease =
            (struct txn_lease){verification->producer_id, verification->asked_ns + TXN_LEASE_NS,
                               checksum_hash64(txns_of(hosted)->hash_seed, id)};
    }
}

/* Return whether the producer of @row has an open transaction that may have ended while the topic
 * was deleted. The metadata cannot tell, because it may lack both the deletion and the restore.
 * Also return true if the transaction may belong to another transactional id than @id. */
static bool may_be_stale(const struct hosted_partition *hosted,
                         const struct producer_row *row,
                         struct bytes id)
{
    if (!row->txn.is_open || MUTANT(txn_stale_joined)) {
        return false;
    }
    const struct txn_lease *lease = find_lease(txns_of(hosted), row->id);
    /* Read the clock, because the process may have been paused since this step began. */
    bool has_lease = lease && lease->producer_id == row->id &&
                     lease->id_hash == checksum_hash64(txns_of(hosted)->hash_seed, id) &&
                     lease->end_ns > io_now_mono_ns(hosted->broker->io);
    /* Another leader may have truncated the marker of abort_dropped(). */
    int64_t epoch_start = replica_status(hosted->replica).epoch_start;
    return !has_lease || epoch_start < 0 || row->offset_end <= epoch_start;
}

/* Append an abort marker in place of the one that the coordinator of @write has dropped, unless the
 * log has that or a later one. Do so even if nothing is open, or else the transaction of @write
 * would look stale. */
static enum status abort_dropped(struct hosted_partition *hosted, const struct txn_write *write)
{
    const struct producer_row row = producers_find(producers_of(hosted), write->producer_id);
    bool is_known = row.id != PRODUCER_NO_ID;
    if (write->dropped_number <= row.txn.number) {
        return STATUS_OK;
    }
    /* The log's producer epoch stays, and with it the sequence numbers. */
    const struct marker marker = {.producer_id = write->producer_id,
                                  .producer_epoch =
                                      (int16_t)(is_known ? row.epoch : write->producer_epoch),
                                  .coordinator_epoch = is_known ? row.txn.coordinator_epoch : -1,
                                  .number = write->dropped_number};
    struct replica_response response;

    if (!is_leader(hosted) || !may_append_marker(hosted) ||
        replica_append_marker(hosted->replica, &marker, write->account, &response, nullptr) !=
            PYR_OK) {
        return STATUS_BUSY;
    }
    hosted_wake(hosted);
    return produce_status(&response);
}

/* Return the marker of @wait, as an abort if the transaction that it would end is stale. */
static struct marker marker_to_append(const struct hosted_partition *hosted,
                                      const struct marker_wait *wait)
{
    const struct wire_txn_marker *args = &((const struct message_op *)wait->op)->args.txn_marker;
    const struct producer_row row = producers_find(producers_of(hosted), args->producer);
    struct marker marker = wait->marker;

    if (row.txn.is_open && row.txn.number < args->dropped_number && !MUTANT(txn_stale_committed)) {
        marker.is_commit = false;
    }
    return marker;
}

/* -- Verification -- */

static int32_t next_sequence(const struct hosted_partition *hosted, const struct txn_write *write)
{
    const struct producers *producers = producers_of(hosted);
    bool is_same_epoch =
        producers_find(producers, write->producer_id).epoch == write->producer_epoch;
    int32_t last = is_same_epoch ? producers_last_sequence(producers, write->producer_id) : -1;
    return last == INT32_MAX ? 0 : last + 1;
}

/* The log alone decides about a reused sequence number, a fenced producer, and a live transaction.
 * It cannot decide about a duplicate in a transaction that may be stale, because the original may
 * have been aborted. */
static bool needs_coordinator(struct hosted_partition *hosted,
                              const struct op *op,
                              const struct txn_write *write)
{
    struct batch_sequence batch = {.id = write->producer_id,
                                   .epoch = write->producer_epoch,
                                   .is_transactional = true,
                                   .sequence_first = next_sequence(hosted, write),
                                   .sequence_count = 1};
    if (op->kind == OP_PRODUCE) {
        struct batch_header header = ((const struct produce_op *)op)->validation.header;
        header.base_offset = 0;
        (void)partition_state_parse_producer(&header, &batch);
    }
    const struct producer_row row = producers_find(producers_of(hosted), batch.id);
    bool is_in_doubt = may_be_stale(hosted, &row, write->id);
    enum producer_result result = producers_check(producers_of(hosted), &batch).result;
    return result == PRODUCER_UNVERIFIED ||
           (is_in_doubt && result != PRODUCER_REUSED && result != PRODUCER_FENCED);
}

static struct write_wait *first_write(const struct verification *verification)
{
    struct write_wait *wait = LIST_FRONT(&verification->writes, struct write_wait, link);
    ASSERT(wait);
    return wait;
}

/* Resume or fail the first write of @verification, according to the coordinator's @status. */
static void release_write(struct verification *verification, enum status status)
{
    struct hosted_partition *hosted = verification->task.hosted;
    struct write_wait *wait = first_write(verification);
    ASSERT(wait->write->producer_id == verification->producer_id);

    list_remove(&wait->link);
    if (!is_leader(hosted)) {
        complete(hosted, wait->op, STATUS_NOT_LEADER);
    } else if (status == STATUS_OK) {
        wait->resume(hosted, wait->op);
    } else if (status == STATUS_TXN_FENCED) {
        op_fail_as(hosted->broker, wait->op, STATUS_PRODUCER_FENCED, status_text(status));
    } else if (status == STATUS_TXN_ABORTABLE || status == STATUS_TXN_WRONG_PRODUCER ||
               status == STATUS_TXN_TOO_LARGE ||
               (status == STATUS_TXN_CONCURRENT && wait->write->adds_partition)) {
        complete(hosted, wait->op, status);
    } else { /* Every Kafka client retries this status. */
        op_fail_as(hosted->broker, wait->op, STATUS_NOT_ENOUGH_REPLICAS,
                   status == STATUS_TXN_FULL || status == STATUS_TXN_CONCURRENT
                       ? status_text(status)
                       : "the transaction coordinator is unavailable; retry");
    }
}

/* Ask the coordinator about the first write of @verification. Return false if that fails. */
static bool start_verify_call(struct verification *verification)
{
    struct task *task = &verification->task;
    struct broker_shard *broker = task->broker;
    const struct write_wait *wait = first_write(verification);
    const struct view_partition *coordinator =
        txn_coordinator_of(service_metadata(broker), wait->write->id);
    uint64_t deadline_ns = wait->op->since_ns + WAIT_MS * NS_PER_MS;
    if (!coordinator || deadline_ns <= broker->now_ns) {
        return false;
    }
    const struct wire_txn_partition partition = {.log = task->hosted->id};
    const struct task_call call = {.kind = OP_TXN_VERIFY,
                                   .log = coordinator->log,
                                   .timeout_ms =
                                       (uint32_t)((deadline_ns - broker->now_ns) / NS_PER_MS),
                                   .args.txn = {.log = coordinator->log,
                                                .id = wait->write->id,
                                                .producer = wait->write->producer_id,
                                                .epoch = wait->write->producer_epoch,
                                                .is_v2 = wait->write->adds_partition,
                                                .partitions = &partition,
                                                .partition_count = 1}};
    verification->asked_ns = broker->now_ns;
    return task_call(task, &call) == TASK_NEXT;
}

/* Release writes until one has to wait for the coordinator. The task never fails, because a write
 * that cannot be verified goes back to its producer, which retries. */
static enum task_result ask_coordinator(struct task *task)
{
    struct verification *verification = (struct verification *)task;

    while (!list_is_empty(&verification->writes)) {
        const struct write_wait *wait = first_write(verification);
        bool must_ask = needs_coordinator(task->hosted, wait->op, wait->write);
        if (must_ask && start_verify_call(verification)) {
            return TASK_NEXT;
        }
        release_write(verification, must_ask ? STATUS_BUSY : STATUS_OK);
    }
    return TASK_DONE;
}

static enum task_result apply_verdict(struct task *task)
{
    struct verification *verification = (struct verification *)task;
    const struct message_op *response = (const struct message_op *)task_response(task);
    struct txn_write *write = first_write(verification)->write;
    enum status status = response->op.status;
    /* The call was about the first write, and only this task removes writes. */
    ASSERT(response->args.txn.producer == write->producer_id &&
           response->args.txn.epoch == write->producer_epoch);

    write->number = response->result.txn_response.number;
    write->dropped_number = response->result.txn_response.dropped_number;
    if (status == STATUS_OK) {
        status = abort_dropped(task->hosted, write);
    }
    if (status == STATUS_OK) {
        renew_lease(verification, write->id);
    }
    release_write(verification, status);
    return list_is_empty(&verification->writes) ? TASK_DONE : TASK_REPEAT;
}

static void stop_verification(struct task *task)
{
    struct verification *verification = (struct verification *)task;

    list_remove(&verification->link);
    LIST_FOREACH (link, &verification->writes) {
        list_remove(link);
        complete(task->hosted, container_of(link, struct write_wait, link)->op, STATUS_NOT_LEADER);
    }
}

static const struct task_kind verification_task = {
    .activity = "verifying transactional writes",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct verification),
    .steps = {ask_coordinator, apply_verdict},
    .stop = stop_verification,
};

static struct verification *find_verification(struct txn_partition *txns, int64_t producer_id)
{
    LIST_FOREACH (link, &txns->verifications) {
        struct verification *verification = container_of(link, struct verification, link);
        if (verification->producer_id == producer_id && task_is_in_scope(&verification->task)) {
            return verification;
        }
    }
    return nullptr;
}

static struct verification *start_verification(struct hosted_partition *hosted, int64_t producer_id)
{
    struct verification *verification = task_start(&verification_task, hosted);

    if (verification) {
        verification->producer_id = producer_id;
        list_push_back(&txns_of(hosted)->verifications, &verification->link);
    }
    return verification;
}

void txn_verify(struct hosted_partition *hosted,
                struct op *op,
                struct txn_write *write,
                txn_resume_fn *resume)
{
    bool is_valid = write->id.count > 0 && write->id.count <= WIRE_TXN_ID_BYTES_MAX &&
                    write->producer_id >= 0 && write->producer_epoch >= 0;
    if (!is_valid || !is_leader(hosted)) {
        complete(hosted, op, is_valid ? STATUS_NOT_LEADER : STATUS_TXN_WRONG_PRODUCER);
        return;
    }
    write->account = op->account;
    struct verification *verification = find_verification(txns_of(hosted), write->producer_id);
    if (!verification && !needs_coordinator(hosted, op, write)) {
        resume(hosted, op);
        return;
    }
    struct write_wait *wait = region_alloc(&op->results, 1, sizeof *wait);
    if (wait && !verification) {
        verification = start_verification(hosted, write->producer_id);
    }
    if (!wait || !verification) {
        complete(hosted, op, STATUS_NO_MEMORY);
        return;
    }
    trace_enter(&op->timer, TRACE_QUEUE, hosted->broker->now_ns);
    *wait = (struct write_wait){.op = op, .write = write, .resume = resume};
    list_push_back(&verification->writes, &wait->link);
}

enum status txn_append(struct hosted_partition *hosted,
                       const struct txn_write *write,
                       struct bytes_mut batch,
                       int64_t expected_end,
                       struct replica_response *ret_response,
                       struct pyr_error *reterr)
{
    /* The log would record a failed condition, which only a producer that resends needs. */
    int64_t data_end = replica_partition_state(hosted->replica)->conditions.last_data_offset;
    if (expected_end != CONDITION_NONE && expected_end < data_end) {
        return status_of(
            err_set(reterr, PYR_ERR_BUSY, "append conflicted with a concurrent write; retry"));
    }
    struct batch_header header = batch_header_of((struct bytes){batch.data, batch.count});
    header.attributes |= BATCH_ATTRIBUTE_TRANSACTIONAL;
    header.producer_id = write->producer_id;
    header.producer_epoch = write->producer_epoch;
    header.base_sequence = next_sequence(hosted, write);
    batch_seal(batch, &header);
    const struct replica_request request = {.token = CONDITION_NONE,
                                            .expected_end = CONDITION_NONE,
                                            .txn_number = write->number,
                                            .txn_dropped_number = write->dropped_number};
    enum pyr_err err =
        replica_set_producer_account(hosted->replica, write->producer_id, write->account, reterr);
    if (err == PYR_OK) {
        err = hosted_append_if(hosted, batch, &request, ret_response, reterr);
    }
    enum status status = err == PYR_OK ? produce_status(ret_response) : status_of(err);
    if (err == PYR_OK && status != STATUS_OK) {
        err_fill(reterr, status_error(status), "%s", status_text(status));
    }
    return status;
}

/* -- Markers -- */

static enum status check_marker(struct hosted_partition *hosted, struct op *op)
{
    const struct wire_txn_marker *args = &((struct message_op *)op)->args.txn_marker;

    if (args->producer < 0 || args->epoch < 0 || args->epoch > INT16_MAX) {
        op->message = "a marker needs a producer id of at least 0 and an epoch from 0 to 32767";
        return STATUS_INVALID_REQUEST;
    }
    if (!op->session->is_internal && (args->is_commit || args->number != 0)) {
        op->message = "a client may only abort a transaction, and must not give its number";
        return STATUS_INVALID_REQUEST;
    }
    return is_leader(hosted) ? STATUS_OK : STATUS_NOT_LEADER;
}

void txn_marker_start(struct hosted_partition *hosted, struct op *op)
{
    const struct wire_txn_marker *args = &((struct message_op *)op)->args.txn_marker;
    enum status status = check_marker(hosted, op);
    /* The only internal logs that can have a transaction to end are those of consumer groups. */
    if (status != STATUS_OK ||
        (hosted->is_internal && !hosted_is_of_topic(hosted, OFFSETS_TOPIC))) {
        complete(hosted, op, status);
        return;
    }
    struct marker_wait *wait = region_alloc(&op->results, 1, sizeof *wait);
    if (!wait) {
        complete(hosted, op, STATUS_NO_MEMORY);
        return;
    }
    const struct log_id none = {0};
    *wait = (struct marker_wait){.op = op,
                                 .account = op->session->is_internal ? args->account : op->account,
                                 .marker = {.producer_id = args->producer,
                                            .producer_epoch = (int16_t)args->epoch,
                                            .is_commit = args->is_commit,
                                            .coordinator_epoch = args->coordinator_epoch,
                                            .number = args->number,
                                            .has_next = !log_id_equal(&args->next, &none),
                                            .next = args->next}};
    op->deadline_ns = op->since_ns + WAIT_MS * NS_PER_MS;
    list_push_back(&txns_of(hosted)->markers_to_append, &wait->link);
    txn_append_markers(hosted, txns_of(hosted));
    hosted_wake(hosted);
}

void txn_append_markers(struct hosted_partition *hosted, struct txn_partition *txns)
{
    if (list_is_empty(&txns->markers_to_append) || !may_append_marker(hosted)) {
        return;
    }
    LIST_FOREACH (link, &txns->markers_to_append) {
        struct marker_wait *wait = container_of(link, struct marker_wait, link);
        const struct marker marker = marker_to_append(hosted, wait);
        struct pyr_error error;
        enum pyr_err err =
            replica_append_marker(hosted->replica, &marker, wait->account, &wait->response, &error);
        if (err == PYR_ERR_BUSY && wait->op->deadline_ns > hosted->broker->now_ns) {
            return;
        }
        list_remove(link);
        if (err == PYR_OK) {
            list_push_back(&txns->markers_to_commit, link);
        } else {
            op_fail(hosted->broker, wait->op, &error, hosted_leader(hosted));
        }
    }
}

/* Return whether a marker waits for heartbeats, which unlike a commit do not wake @hosted. */
static bool respond_to_markers(struct hosted_partition *hosted, struct txn_partition *txns)
{
    LIST_FOREACH (link, &txns->markers_to_commit) {
        struct marker_wait *wait = container_of(link, struct marker_wait, link);
        enum replica_commit_status fate = replica_response_status(hosted->replica, &wait->response);
        uint64_t deadline_ns = hosted_deadline_ns(hosted, wait->op);
        if (fate == COMMIT_STATUS_PENDING && deadline_ns > hosted->broker->now_ns) {
            hosted_wake_at(hosted, deadline_ns);
            return wait->response.needs_barrier;
        }
        enum status status = wait->response.result == REPLICA_OLD ? STATUS_TXN_COORDINATOR_FENCED
                                                                  : produce_status(&wait->response);
        list_remove(link);
        complete(hosted, wait->op, fate == COMMIT_STATUS_COMMITTED ? status : STATUS_TIMEOUT);
    }
    return false;
}

static void fail_markers(struct hosted_partition *hosted, struct list *markers, enum status status)
{
    LIST_FOREACH (link, markers) {
        list_remove(link);
        complete(hosted, container_of(link, struct marker_wait, link)->op, status);
    }
}

void txn_fail_markers(struct hosted_partition *hosted, struct txn_partition *txns)
{
    fail_markers(hosted, &txns->markers_to_append, STATUS_NOT_LEADER);
    fail_markers(hosted, &txns->markers_to_commit, STATUS_TIMEOUT);
}

/* -- Hanging transactions -- */

static bool lists_log(const struct wire_txn_rows *page, const struct log_id *log)
{
    bool is_listed = false;
    for (uint32_t row = 0; row < page->row_count; row++) {
        for (uint32_t index = 0; index < page->rows[row].partition_count; index++) {
            is_listed |= log_id_equal(&page->rows[row].partitions[index].log, log);
        }
    }
    return is_listed && !MUTANT(txn_live_aborted);
}

static bool is_oldest(const struct suspect *suspect)
{
    const struct producer_txns *txns = &producers_of(suspect->task.hosted)->header.txns;

    return txns->open_count > 0 && txns->oldest.raw == suspect->first;
}

/* The suspect is not known to hang, so look at it again later. */
static enum task_result acquit(struct suspect *suspect)
{
    suspect->ask_ns = suspect->task.broker->now_ns + SUSPECT_MS * NS_PER_MS;
    return TASK_REPEAT;
}

static enum task_result ask_next_coordinator(struct task *task)
{
    struct suspect *suspect = (struct suspect *)task;

    if (suspect->ask_ns > task->broker->now_ns) {
        return task_sleep(task, suspect->ask_ns);
    }
    if (suspect->denial_count == TXN_PARTITIONS) { /* Only the abort has failed. */
        return TASK_NEXT;
    }
    const struct view_partition *coordinator =
        view_partition(view_topic_by_name(service_metadata(task->broker), bytes_of_text(TXN_TOPIC)),
                       txns_of(task->hosted)->next_coordinator);
    if (!coordinator) {
        return acquit(suspect);
    }
    const struct task_call call = {.kind = OP_TXN_LIST,
                                   .log = coordinator->log,
                                   .timeout_ms = WAIT_MS,
                                   .args.txn_list = {.log = coordinator->log,
                                                     .only_open = true,
                                                     .has_producer = true,
                                                     .producer = suspect->producer_id}};
    return task_call(task, &call);
}

static enum task_result count_denial(struct task *task)
{
    struct suspect *suspect = (struct suspect *)task;
    struct txn_partition *txns = txns_of(task->hosted);
    const struct message_op *response = (const struct message_op *)task_response(task);

    if (!response) {
        return TASK_NEXT;
    }
    if (response->op.status != STATUS_OK) {
        return task_fail(task,
                         "cannot ask partition %" PRId32 " of " TXN_TOPIC
                         " about the open transaction of producer %" PRId64 ": %s",
                         txns->next_coordinator, suspect->producer_id, response->op.message);
    }
    if (lists_log(&response->result.txn_rows, &task->hosted->id)) {
        return acquit(suspect);
    }
    txns->next_coordinator = (txns->next_coordinator + 1) % TXN_PARTITIONS;
    suspect->denial_count++;
    return suspect->denial_count < TXN_PARTITIONS ? TASK_REPEAT : TASK_NEXT;
}

static enum task_result abort_hanging(struct task *task)
{
    const struct suspect *suspect = (struct suspect *)task;
    struct hosted_partition *hosted = task->hosted;
    const struct producers *producers = producers_of(hosted);
    struct replica_response response;
    struct pyr_error error;
    ASSERT(suspect->denial_count == TXN_PARTITIONS);

    if (!is_oldest(suspect)) {
        return TASK_DONE;
    }
    if (!may_append_marker(hosted)) {
        return task_fail(task, "cannot abort a hanging transaction yet: the log accepts no writes");
    }
    const struct producer_row row = producers_oldest_open(producers);
    ASSERT(row.txn.is_open && row.id == suspect->producer_id);
    const struct marker marker = {.producer_id = row.id,
                                  .producer_epoch = row.epoch,
                                  .coordinator_epoch = row.txn.coordinator_epoch};
    struct record_offset first = row.txn.first.record;
    if (replica_append_marker(hosted->replica, &marker, row.account, &response, &error) != PYR_OK) {
        return task_fail(task, "cannot abort the hanging transaction of producer %" PRId64 ": %s",
                         marker.producer_id, error.message);
    }
    broker_log(hosted->broker, "transaction_hanging",
               "log '%s': aborted the transaction of producer %" PRId64 " at offset %" PRId64
               ", because no transaction coordinator knows it",
               hosted->name, marker.producer_id, first.value);
    return TASK_DONE;
}

static void stop_suspect(struct task *task)
{
    txns_of(task->hosted)->suspect = nullptr;
}

static const struct task_kind suspect_task = {
    .activity = "checking for hanging transactions",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct suspect),
    .steps = {ask_next_coordinator, count_denial, abort_hanging},
    .stop = stop_suspect,
};

/* Make the oldest open transaction the suspect. Return false if out of memory. */
static bool watch_oldest(struct hosted_partition *hosted, struct txn_partition *txns)
{
    const struct producers *producers = producers_of(hosted);

    if (txns->suspect && !is_oldest(txns->suspect)) {
        task_cancel(&txns->suspect->task);
    }
    if (txns->suspect || producers->header.txns.open_count == 0 || !is_leader(hosted) ||
        hosted_is_unconfirmed(hosted)) {
        return true;
    }
    struct suspect *suspect = task_start(&suspect_task, hosted);
    if (!suspect) {
        return false;
    }
    suspect->first = producers->header.txns.oldest.raw;
    suspect->producer_id = producers_oldest_open(producers).id;
    suspect->ask_ns = hosted->broker->now_ns + SUSPECT_MS * NS_PER_MS;
    txns->suspect = suspect;
    return true;
}

/* -- The partition -- */

static struct wire_producer_row describe_producer(const struct producers *producers,
                                                  const struct producer_row *row)
{
    return (struct wire_producer_row){
        .producer = row->id,
        .epoch = row->epoch,
        .last_sequence = producers_last_sequence(producers, row->id),
        .last_timestamp_ms = producer_stamp_ms(row),
        .coordinator_epoch = row->txn.is_used ? row->txn.coordinator_epoch : -1,
        .open_offset = row->txn.is_open ? row->txn.first.record.value : -1};
}

/* A response may not have space for all producers, so open transactions come first. */
void producer_list_start(struct hosted_partition *hosted, struct op *op)
{
    struct wire_producer_list_response *result =
        &((struct message_op *)op)->result.producer_list_response;
    const struct producers *producers = producers_of(hosted);

    /* A follower responds too, so that an operator can compare the replicas, as in Kafka. */
    if (hosted->is_closing || !replica_partition_state(hosted->replica)->is_known) {
        complete(hosted, op, is_leader(hosted) ? STATUS_BUSY : STATUS_NOT_LEADER);
        return;
    }
    const struct producer_table *table = &producers->table;
    uint32_t count = MIN(table->producer_count, (uint32_t)WIRE_PRODUCERS_MAX);
    struct wire_producer_row *rows = region_alloc(&op->results, (size_t)count + 1, sizeof *rows);
    for (uint32_t index = producer_table_oldest_open(table);
         rows && index != 0 && result->row_count < count;
         index = producer_table_newer(table, index)) {
        const struct producer_row row = producer_table_row(table, index);
        rows[result->row_count++] = describe_producer(producers, &row);
    }
    for (uint32_t index = 1; rows && result->row_count < count; index++) {
        const struct producer_row row = producer_table_row(table, index);
        if (row.id != PRODUCER_NO_ID && !row.txn.is_open) {
            rows[result->row_count++] = describe_producer(producers, &row);
        }
    }
    result->rows = rows;
    complete(hosted, op, STATUS_OK);
}

bool txn_partition_poll(struct hosted_partition *hosted, struct txn_partition *txns)
{
    bool is_watching = watch_oldest(hosted, txns);

    if (txns->lease_count > LEASE_WAYS) {
        resize_leases(hosted);
    }
    bool needs_poll = respond_to_markers(hosted, txns);
    return needs_poll || !is_watching || !list_is_empty(&txns->markers_to_append);
}
