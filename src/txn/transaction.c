/* SPDX-License-Identifier: Apache-2.0 */
#include "txn/transaction.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/mutant.h"

/* The highest epoch that a producer can have (TXC-2). */
enum { EPOCH_LAST = INT16_MAX - 1 };

/* -- Producers -- */

/* Set the id and epoch that the producer of @decision->next uses for its next request. */
static void set_current_producer(struct txn_decision *decision)
{
    const struct txn *txn = &decision->next;
    bool has_next = txn->next_producer >= 0;

    decision->producer = has_next ? txn->next_producer : txn->producer;
    decision->epoch = (int16_t)(has_next ? 0 : txn->epoch);
}

static enum txn_result check_producer(const struct txn_decision *decision,
                                      const struct wire_txn *args)
{
    const struct txn *txn = &decision->next;

    if (txn->producer < 0 ||
        (args->producer != decision->producer && args->producer != txn->producer)) {
        return TXN_WRONG_PRODUCER;
    }
    bool is_current = args->producer == decision->producer && args->epoch == decision->epoch;
    return is_current || MUTANT(txn_zombie_accepted) ? TXN_OK : TXN_FENCED;
}

static bool is_retry(const struct txn *txn, const struct wire_txn *args)
{
    return txn->last_epoch >= 0 && args->producer == txn->last_producer &&
           args->epoch == txn->last_epoch;
}

/* Raise the epoch. If @may_retry, the holder of the old epoch can still learn the new one. Return
 * false, and change nothing, if the epochs are used up and there is no spare producer id. */
static bool raise_epoch(struct txn_decision *decision,
                        const struct txn_request *request,
                        bool may_retry)
{
    struct txn *txn = &decision->next;

    if (txn->epoch >= EPOCH_LAST) {
        if (request->spare_producer < 0) {
            return false;
        }
        txn->next_producer = request->spare_producer;
        decision->uses_spare = true;
    }
    txn->last_producer = txn->producer;
    txn->last_epoch = (int16_t)(may_retry ? txn->epoch : -1);
    txn->epoch++;
    return true;
}

void txn_retire_producer(struct txn *txn)
{
    if (txn->epoch < EPOCH_LAST) {
        txn->epoch = EPOCH_LAST;
        txn->last_epoch = -1;
    }
}

static bool is_older(struct txn_connection left, struct txn_connection right)
{
    return left.coordinator_epoch != right.coordinator_epoch
               ? left.coordinator_epoch < right.coordinator_epoch
               : left.opened_ns < right.opened_ns;
}

static void note_connection(struct txn_decision *decision, const struct txn_request *request)
{
    if (is_older(decision->next.connection, request->connection)) {
        decision->next.connection = request->connection;
        decision->is_changed = true;
    }
}

/* -- Transitions -- */

static void enter_state(struct txn_decision *decision, enum txn_state state)
{
    struct txn *txn = &decision->next;

    txn->state = (uint8_t)state;
    decision->is_changed = true;
    if (!txn_state_is_open(state)) {
        set_current_producer(decision);
        txn->producer = decision->producer;
        txn->epoch = decision->epoch;
        txn->next_producer = -1;
        txn->partition_count = 0;
    }
}

static void begin_transaction(struct txn *txn, const struct txn_request *request)
{
    ASSERT(!txn_state_is_open(txn->state)); /* TXC-1 */

    txn->number++;
    txn->start_ms = request->now_ms;
    txn->start_wall_ms = request->wall_ms;
    txn->is_forced = false;
}

/* Abort the ongoing transaction with a new epoch, which fences its producer in each partition. */
static enum txn_result force_abort(struct txn_decision *decision,
                                   const struct txn_request *request,
                                   bool may_retry)
{
    struct txn *txn = &decision->next;

    if (txn->state != TXN_ONGOING) {
        bool is_aborted = txn->state == TXN_PREPARE_ABORT || txn->state == TXN_COMPLETE_ABORT;
        return is_aborted ? TXN_OK : TXN_INVALID_STATE;
    }
    if (!MUTANT(txn_abort_keeps_epoch) && !raise_epoch(decision, request, may_retry)) {
        return TXN_NEEDS_PRODUCER;
    }
    txn->is_forced = true;
    enter_state(decision, TXN_PREPARE_ABORT);
    return TXN_OK;
}

/* -- Requests -- */

static enum txn_result init_producer(struct txn_decision *decision,
                                     const struct txn_request *request)
{
    const struct wire_txn *args = &request->args;
    struct txn *txn = &decision->next;
    bool is_running = args->producer >= 0;

    if (args->txn_timeout_ms <= 0 || args->txn_timeout_ms > request->timeout_ms_max) {
        return TXN_INVALID_TIMEOUT;
    }
    if (txn->producer < 0) {
        if (request->spare_producer < 0) {
            return TXN_NEEDS_PRODUCER;
        }
        bool has_epoch = is_running && args->epoch >= 0 && args->epoch <= EPOCH_LAST;
        *txn = (struct txn){.id = args->id,
                            .last_producer = args->producer,
                            .last_epoch = (int16_t)(has_epoch ? args->epoch : -1),
                            .next_producer = request->spare_producer};
        decision->uses_spare = true;
    } else if (is_running && !is_retry(txn, args) && check_producer(decision, args) != TXN_OK) {
        return TXN_FENCED;
    } else if (txn_state_is_prepared(txn->state)) {
        return TXN_CONCURRENT;
    } else if (txn->state == TXN_ONGOING) {
        enum txn_result result = force_abort(decision, request, is_running);
        return result == TXN_OK ? TXN_CONCURRENT : result;
    } else if (is_retry(txn, args)) {
        return TXN_OK; /* The state stays, so that a retried commit still finds its outcome. */
    } else if (!raise_epoch(decision, request, is_running)) {
        return TXN_NEEDS_PRODUCER;
    }
    txn->owner = request->owner;
    txn->owner_name = request->owner_name;
    txn->client = args->client;
    txn->timeout_ms = args->txn_timeout_ms;
    txn->connection = request->connection;
    enter_state(decision, TXN_EMPTY);
    return TXN_OK;
}

static int compare_logs(const void *left, const void *right)
{
    return memcmp(left, right, LOG_ID_BYTES);
}

bool txn_has_partition(const struct txn *txn, const struct log_id *log)
{
    return txn->partition_count > 0 && bsearch(log, txn->partitions, txn->partition_count,
                                               sizeof *txn->partitions, compare_logs) != nullptr;
}

static enum txn_result verify_partitions(const struct txn_decision *decision,
                                         const struct wire_txn *args)
{
    enum txn_result result = check_producer(decision, args);

    if (result == TXN_OK && txn_state_is_prepared(decision->next.state)) {
        return TXN_CONCURRENT; /* TXC-1 */
    }
    for (uint32_t index = 0; result == TXN_OK && index < args->partition_count; index++) {
        if (!txn_has_partition(&decision->next, &args->partitions[index].log)) {
            return TXN_NOT_ADDED;
        }
    }
    return result;
}

/* Build the union of the partitions of @txn and @request in its scratch space. Return its size. */
static uint32_t merge_partitions(const struct txn *txn, const struct txn_request *request)
{
    struct wire_txn_partition *all = request->scratch;
    uint32_t total = txn->partition_count + request->args.partition_count;
    uint32_t count = 0;

    for (uint32_t index = 0; index < total; index++) {
        all[index] = index < txn->partition_count
                         ? txn->partitions[index]
                         : request->args.partitions[index - txn->partition_count];
    }
    qsort(all, total, sizeof *all, compare_logs);
    for (uint32_t index = 0; index < total; index++) {
        if (count == 0 || !log_id_equal(&all[count - 1].log, &all[index].log)) {
            all[count++] = all[index];
        }
    }
    return count;
}

static enum txn_result add_partitions(struct txn_decision *decision,
                                      const struct txn_request *request)
{
    struct txn *txn = &decision->next;

    if (request->args.partition_count > WIRE_TXN_PARTITIONS_MAX) {
        return TXN_TOO_LARGE;
    }
    enum txn_result result = verify_partitions(decision, &request->args);
    if (result == TXN_NOT_ADDED) {
        uint32_t count = merge_partitions(txn, request);
        if (count > WIRE_TXN_PARTITIONS_MAX) {
            return TXN_TOO_LARGE;
        }
        if (txn->state != TXN_ONGOING) {
            begin_transaction(txn, request);
        }
        txn->last_epoch = -1;
        txn->partitions = request->scratch;
        txn->partition_count = count;
        enter_state(decision, TXN_ONGOING);
    } else if (result != TXN_OK) {
        return result;
    }
    note_connection(decision, request);
    return TXN_OK;
}

/* Answer a repeated request to end a transaction. A prepared outcome is as final as a complete one
 * (TXC-1), so the request need not wait for the markers. */
static enum txn_result compare_outcome(const struct txn *txn, bool is_commit)
{
    bool is_committed = txn->state == TXN_PREPARE_COMMIT || txn->state == TXN_COMPLETE_COMMIT;

    return txn->state != TXN_EMPTY && is_commit == is_committed ? TXN_OK : TXN_INVALID_STATE;
}

static enum txn_result end_v1(struct txn_decision *decision, const struct txn_request *request)
{
    struct txn *txn = &decision->next;
    enum txn_result result = check_producer(decision, &request->args);

    if (result != TXN_OK) {
        return result;
    }
    if (txn->state != TXN_ONGOING) {
        return MUTANT(txn_retry_rejected) ? TXN_INVALID_STATE
                                          : compare_outcome(txn, request->args.is_commit);
    }
    /* The request names no transaction. If the producer has given up on its connection, it was
     * probably meant for an earlier one. */
    if (is_older(request->connection, txn->connection) && !MUTANT(txn_old_connection)) {
        return TXN_OLD_CONNECTION;
    }
    note_connection(decision, request);
    enter_state(decision, request->args.is_commit ? TXN_PREPARE_COMMIT : TXN_PREPARE_ABORT);
    return TXN_OK;
}

static enum txn_result end_v2(struct txn_decision *decision, const struct txn_request *request)
{
    struct txn *txn = &decision->next;
    bool is_commit = request->args.is_commit;
    enum txn_result result = check_producer(decision, &request->args);

    if (is_retry(txn, &request->args) && txn->state != TXN_EMPTY) {
        /* Stream processors recover from being fenced, but not from an invalid state. */
        return is_commit && txn->is_forced ? TXN_FENCED : compare_outcome(txn, is_commit);
    }
    if (result != TXN_OK) {
        return result;
    }
    if (txn_state_is_prepared(txn->state)) {
        return TXN_CONCURRENT;
    }
    if (txn->state != TXN_ONGOING && is_commit) {
        return TXN_INVALID_STATE;
    }
    if (!MUTANT(txn_end_keeps_epoch) && !raise_epoch(decision, request, true)) {
        return TXN_NEEDS_PRODUCER;
    }
    if (txn->state !=
        TXN_ONGOING) { /* The new epoch fences a first batch that is still in flight. */
        begin_transaction(txn, request);
    }
    enter_state(decision, is_commit ? TXN_PREPARE_COMMIT : TXN_PREPARE_ABORT);
    return TXN_OK;
}

static enum txn_result delete_id(struct txn_decision *decision)
{
    struct txn *txn = &decision->next;

    if (txn->producer < 0) {
        return TXN_NOT_FOUND;
    }
    if (txn_state_is_open(txn->state)) { /* TXC-1 */
        return txn->state == TXN_ONGOING ? TXN_INVALID_STATE : TXN_CONCURRENT;
    }
    txn->producer = -1;
    decision->is_changed = true;
    return TXN_OK;
}

static enum txn_result run_action(struct txn_decision *decision, const struct txn_request *request)
{
    struct txn *txn = &decision->next;

    switch (request->action) {
    case TXN_ACTION_INIT:
        return init_producer(decision, request);
    case TXN_ACTION_ADD:
        return add_partitions(decision, request);
    case TXN_ACTION_VERIFY:
        return verify_partitions(decision, &request->args);
    case TXN_ACTION_END:
        return request->args.is_v2 ? end_v2(decision, request) : end_v1(decision, request);
    case TXN_ACTION_ABORT:
        return txn->producer < 0 ? TXN_NOT_FOUND : force_abort(decision, request, false);
    case TXN_ACTION_TIME_OUT:
        return force_abort(decision, request, true);
    case TXN_ACTION_COMPLETE:
    case TXN_ACTION_COMPLETE_DROPPED:
        ASSERT(txn_state_is_prepared(txn->state)); /* TXC-1 */
        if (request->action == TXN_ACTION_COMPLETE_DROPPED && !MUTANT(txn_drop_forgotten)) {
            txn->dropped_number = txn->number;
        }
        enter_state(decision,
                    txn->state == TXN_PREPARE_COMMIT ? TXN_COMPLETE_COMMIT : TXN_COMPLETE_ABORT);
        break;
    case TXN_ACTION_SAVE_CLOCK:
        decision->is_changed = true;
        break;
    case TXN_ACTION_DELETE:
        return delete_id(decision);
    }
    return TXN_OK;
}

struct txn_decision txn_decide(const struct txn *txn, const struct txn_request *request)
{
    struct txn_decision decision = {.next = *txn};

    set_current_producer(&decision);
    decision.result = run_action(&decision, request);
    set_current_producer(&decision);
    decision.next.updated_ms = request->now_ms;
    decision.next.used_ms = request->expiry_clock_ms;
    return decision;
}
