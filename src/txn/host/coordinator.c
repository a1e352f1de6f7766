/* SPDX-License-Identifier: Apache-2.0 */
#include "txn/host/coordinator.h"

#include <inttypes.h>

#include "base/endian.h"
#include "base/mutant.h"
#include "node/service/settings.h"
#include "record/partitioner.h"

const struct view_partition *txn_coordinator_of(const struct metadata_view *view, struct bytes id)
{
    return view_partition(view_topic_by_name(view, bytes_of_text(TXN_TOPIC)),
                          partitioner_partition(id, TXN_PARTITIONS));
}

void txn_enqueue(struct hosted_partition *hosted, struct op *op)
{
    coordinator_host_enqueue(hosted, (struct coordinator_host *)txn_host_of(hosted),
                             &txn_coordinator, op);
}

/* -- Producer ids, which shard 0 hands out -- */

static enum task_result ask_for_producer(struct task *task)
{
    const struct message_op request = {.op.kind = OP_PRODUCER_ID, .args.producer_id.producer = -1};

    return task_submit(task, &request.op, sizeof request);
}

static enum task_result keep_producer(struct task *task)
{
    const struct message_op *response = (const struct message_op *)task_response(task);

    if (response->op.status != STATUS_OK) {
        return task_fail(task, "cannot get a producer id for a transaction: %s",
                         response->op.message);
    }
    struct txn_host *txns = txn_host_of(task->hosted);

    txns->spare_producer = response->result.producer_id_response.producer;
    if (txns->first_producer == 0) {
        txns->first_producer = txns->spare_producer;
    }
    hosted_wake(task->hosted);
    return TASK_DONE;
}

static void stop_producer_request(struct task *task)
{
    txn_host_of(task->hosted)->spare_request = nullptr;
}

static const struct task_kind producer_id_task = {
    .activity = "getting a producer id",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct task),
    .steps = {ask_for_producer, keep_producer},
    .stop = stop_producer_request,
};

/* -- Changes -- */

static enum pyr_err append_txn_batch(void *ctx, struct bytes_mut batch, int64_t *ret_end)
{
    struct replica_response response;

    TRY(hosted_append(ctx, batch, CONDITION_NONE, &response, nullptr));
    *ret_end = response.proposal.offset_end;
    return PYR_OK;
}

bool txn_host_store(struct txn_host *txns, const struct txn *txn)
{
    struct hosted_partition *hosted = txns->host.hosted;
    struct txn next = *txn;
    ASSERT(coordinator_host_is_serving(&txns->host));
    ASSERT(txn->is_remainder); /* Any other id changes only through txn_decide. */

    next.updated_ms = txn_table_now_ms(&txns->table, hosted->broker->now_ns);
    return txn_table_write(&txns->table, &next, io_now_wall_ms(hosted->broker->io),
                           append_txn_batch, hosted) == PYR_OK;
}

/* Return whether going from the state @from to @to leaves a decided outcome as it is. */
static bool keeps_outcome(enum txn_state from, enum txn_state to)
{
    if (from == TXN_PREPARE_COMMIT) {
        return to == TXN_PREPARE_COMMIT || to == TXN_COMPLETE_COMMIT;
    }
    return from != TXN_PREPARE_ABORT || to == TXN_PREPARE_ABORT || to == TXN_COMPLETE_ABORT;
}

static struct txn_charge growth_of(const struct txn *txn, const struct txn *next)
{
    const struct txn_charge before = txn_charge_of(txn);
    const struct txn_charge after = txn_charge_of(next);

    return (struct txn_charge){after.id_bytes - MIN(before.id_bytes, after.id_bytes),
                               after.open_bytes - MIN(before.open_bytes, after.open_bytes)};
}

/* A full account gets no new ids, but those that it has can still run transactions. */
static bool admit_growth(struct io *io, uint64_t owner, struct txn_charge growth)
{
    if (growth.id_bytes == 0 &&
        (growth.open_bytes == 0 ||
         budget_admits_margin(io, owner, MEMORY_OPEN_TRANSACTIONS, growth.open_bytes))) {
        return true;
    }
    return budget_admits(io, owner, MEMORY_TRANSACTIONS, growth.id_bytes + growth.open_bytes);
}

/* Append the next state of @txn if @decision changes it, and return the status of the request. */
static enum status store_decision(struct txn_host *txns,
                                  const struct txn *txn,
                                  const struct txn_decision *decision,
                                  int64_t wall_ms)
{
    static const enum status statuses[] = {[TXN_OK] = STATUS_OK,
                                           [TXN_NOT_FOUND] = STATUS_TXN_NOT_FOUND,
                                           [TXN_FENCED] = STATUS_TXN_FENCED,
                                           [TXN_WRONG_PRODUCER] = STATUS_TXN_WRONG_PRODUCER,
                                           [TXN_INVALID_STATE] = STATUS_TXN_INVALID_STATE,
                                           [TXN_INVALID_TIMEOUT] = STATUS_TXN_INVALID_TIMEOUT,
                                           [TXN_CONCURRENT] = STATUS_TXN_CONCURRENT,
                                           [TXN_NOT_ADDED] = STATUS_TXN_ABORTABLE,
                                           [TXN_TOO_LARGE] = STATUS_TXN_TOO_LARGE,
                                           [TXN_OLD_CONNECTION] = STATUS_TXN_OLD_CONNECTION,
                                           [TXN_NEEDS_PRODUCER] = STATUS_BUSY};

    if (decision->result == TXN_NEEDS_PRODUCER && !txns->spare_request) {
        txns->spare_request = task_start(&producer_id_task, txns->host.hosted);
    }
    if (!decision->is_changed) {
        return statuses[decision->result];
    }
    ASSERT(keeps_outcome(txn->state, decision->next.state)); /* TXC-1 */
    ASSERT(!decision->uses_spare || txns->spare_producer >= 0);
    uint64_t owner = decision->next.owner;
    const struct txn_charge growth = growth_of(txn, &decision->next);
    if (!admit_growth(txns->host.hosted->broker->io, owner, growth)) {
        return STATUS_TXN_FULL;
    }
    enum pyr_err err = txn_table_write(&txns->table, &decision->next, wall_ms, append_txn_batch,
                                       txns->host.hosted);
    if (err != PYR_OK) {
        return err == PYR_ERR_TOO_LARGE ? STATUS_TXN_TOO_LARGE : status_of(err);
    }
    coordinator_host_reserve(&txns->host, owner, MEMORY_TRANSACTIONS, growth.id_bytes);
    coordinator_host_reserve(&txns->host, owner, MEMORY_OPEN_TRANSACTIONS, growth.open_bytes);
    txns->spare_producer = decision->uses_spare ? -1 : txns->spare_producer;
    return statuses[decision->result];
}

/* Return whether @request adds a partition that must first get an earlier commit of @txn. */
static bool awaits_remainder(const struct txn_host *txns,
                             const struct txn *txn,
                             const struct txn_request *request)
{
    const struct wire_txn *args = &request->args;
    bool is_owed = false;

    if (request->action != TXN_ACTION_ADD || txn->producer < 0) {
        return false;
    }
    for (uint32_t index = 0; index < args->partition_count && !is_owed; index++) {
        is_owed = txn_table_owes_marker(&txns->table, txn->producer, &args->partitions[index].log);
    }
    return is_owed;
}

/* Return whether the producer of @txn may have gone on in records that the WAL has lost. Partitions
 * would then know its next epochs and transaction numbers already, and a new commit could include
 * the batches of a forgotten abort. */
static bool must_retire_producer(const struct txn_host *txns, const struct txn *txn)
{
    bool is_old = txns->first_producer == 0 || txn->producer < txns->first_producer;

    return replica_may_lack_changes(txns->host.hosted->replica) && txn->producer >= 0 && is_old;
}

/* Carry out @request. STATUS_BUSY means that nothing has happened yet. */
static enum status run_request(struct txn_host *txns,
                               struct txn_request *request,
                               struct wire_txn_response *response)
{
    struct broker_shard *broker = txns->host.hosted->broker;
    ASSERT(coordinator_host_is_serving(&txns->host));

    *response = (struct wire_txn_response){0};
    if (!txn_table_is_current(&txns->table)) {
        return STATUS_BUSY;
    }
    struct txn txn = txn_table_latest(&txns->table, request->args.id);
    if (must_retire_producer(txns, &txn)) {
        txn_retire_producer(&txn);
    }
    if (awaits_remainder(txns, &txn, request)) { /* TXC-4 */
        return STATUS_TXN_CONCURRENT;
    }
    size_t count = (size_t)txn.partition_count + request->args.partition_count;
    if (request->action == TXN_ACTION_ADD && count > 0) {
        request->scratch = io_alloc_raw(broker->io, count * sizeof *request->scratch, 1);
        if (!request->scratch) {
            return STATUS_NO_MEMORY;
        }
    }
    request->now_ms = txn_table_now_ms(&txns->table, broker->now_ns);
    request->wall_ms = io_now_wall_ms(broker->io);
    request->expiry_clock_ms = partition_now_ms(txns->host.hosted->partition);
    request->timeout_ms_max = service_setting(broker, CLUSTER_CONFIG_TXN_TIMEOUT_MS);
    request->spare_producer = txns->spare_producer;

    struct txn_decision decision = txn_decide(&txn, request);
    if (request->args.is_dry_run) {
        decision.is_changed = false;
    }
    enum status status = store_decision(txns, &txn, &decision, request->wall_ms);
    io_free(broker->io, request->scratch);
    *response = (struct wire_txn_response){
        .producer = decision.producer,
        .epoch = decision.epoch,
        .number = decision.next.number,
        .dropped_number = decision.next.dropped_number,
        .state_end = txn_table_pending_end(&txns->table, request->args.id)};
    return status;
}

bool txn_host_run(struct txn_host *txns, enum txn_action action, struct bytes id)
{
    struct txn_request request = {.action = action, .args.id = id};
    struct wire_txn_response response;

    return run_request(txns, &request, &response) == STATUS_OK;
}

/* Run @action on the ids that are due in @order. The commit of their records causes the next
 * poll. */
static void run_due(struct txn_host *txns, enum txn_order order, enum txn_action action)
{
    struct broker_shard *broker = txns->host.hosted->broker;
    int64_t now_ms = order == TXN_ORDER_EXPIRY ? partition_now_ms(txns->host.hosted->partition)
                                               : txn_table_now_ms(&txns->table, broker->now_ns);
    struct txn_cursor cursor = {.order = order};

    for (int count = 0; count < TXN_DUE_MAX && txn_table_next(&txns->table, &cursor); count++) {
        if (cursor.position > now_ms) {
            uint64_t wait_ms = (uint64_t)MIN(cursor.position - now_ms, TXN_IDLE_MS);
            hosted_wake_at(txns->host.hosted, broker->now_ns + (wait_ms * NS_PER_MS));
            return;
        }
        if (!txn_table_is_current(&txns->table)) {
            return;
        }
        /* A record in flight may have ended the transaction, or used the id again. */
        const struct txn latest = txn_table_latest(&txns->table, cursor.txn.id);
        bool is_due = action == TXN_ACTION_TIME_OUT
                          ? latest.state == TXN_ONGOING && !MUTANT(txn_never_times_out)
                          : txn_table_pending_end(&txns->table, latest.id) == 0;
        if (is_due && !txn_host_run(txns, action, latest.id)) {
            hosted_wake_at(txns->host.hosted, broker->now_ns + TXN_RETRY_NS);
        } else if (is_due && action == TXN_ACTION_TIME_OUT && broker->counters) {
            broker->counters->txn_timeouts++;
        }
    }
}

/* Expire the idle @txn if its owner has no memory for another such id. Return whether it has. */
static bool expire_early(struct txn_host *txns, const struct txn *txn)
{
    struct io *io = txns->host.hosted->broker->io;

    return budget_available(io, txn->owner, MEMORY_TRANSACTIONS) < txn_charge_of(txn).id_bytes &&
           txn_table_pending_end(&txns->table, txn->id) == 0 &&
           txn_host_run(txns, TXN_ACTION_DELETE, txn->id);
}

/* Continue the search for such ids among those that have been idle for TXN_IDLE_MS_MIN. */
static void sweep_idle_ids(struct txn_host *txns)
{
    struct hosted_partition *hosted = txns->host.hosted;
    uint64_t now_ns = hosted->broker->now_ns;
    int64_t idle_since_ms = partition_now_ms(hosted->partition) - TXN_IDLE_MS_MIN;
    struct txn_cursor cursor = {.order = TXN_ORDER_EXPIRY, .position = txns->sweep_position};
    int expired_count = 0;

    if (txns->table.rows.count == 0) {
        return;
    }
    if (txns->sweep_ns <= now_ns) {
        bool has_more = true;
        for (int count = 0; has_more && count < TXN_SWEEP_MAX && expired_count < TXN_DUE_MAX;
             count++) {
            has_more = txn_table_next(&txns->table, &cursor) && cursor.txn.used_ms <= idle_since_ms;
            expired_count += has_more && expire_early(txns, &cursor.txn);
        }
        txns->sweep_position = has_more ? cursor.position + (expired_count == 0) : 0;
        txns->sweep_ns = now_ns + (expired_count > 0 ? TXN_RETRY_NS : TXN_SWEEP_NS);
    }
    hosted_wake_at(hosted, txns->sweep_ns);
}

/* Rewrite the ids whose producers must retire, so that this outlasts a restart. A prepared
 * transaction is rewritten anyway when it completes. */
static void save_retired_producers(struct txn_host *txns)
{
    struct hosted_partition *hosted = txns->host.hosted;
    struct txn_cursor cursor = {.order = TXN_ORDER_ALL, .position = txns->retire_position};

    for (int count = 0;
         replica_may_lack_changes(hosted->replica) && txn_table_next(&txns->table, &cursor) &&
         must_retire_producer(txns, &cursor.txn);
         count++) {
        if (count == TXN_DUE_MAX || !txn_table_is_current(&txns->table)) {
            hosted_wake_at(hosted, hosted->broker->now_ns + TXN_RETRY_NS);
            return;
        }
        const struct txn latest = txn_table_latest(&txns->table, cursor.txn.id);
        bool is_due = must_retire_producer(txns, &latest) && !txn_state_is_prepared(latest.state);
        if (is_due && !txn_host_run(txns, TXN_ACTION_SAVE_CLOCK, latest.id)) {
            hosted_wake_at(hosted, hosted->broker->now_ns + TXN_RETRY_NS);
            return;
        }
        txns->retire_position = cursor.position + 1;
    }
}

/* Let the log forget its loss once every producer's retirement is committed. Until then, a restart
 * must retire the producers again. */
static void check_retired_producers(struct txn_host *txns)
{
    struct replica *replica = txns->host.hosted->replica;
    struct txn_cursor cursor = {.order = TXN_ORDER_ALL, .position = txns->retired_position};
    if (!replica_may_lack_changes(replica) || !txn_table_is_current(&txns->table)) {
        return;
    }
    while (txn_table_next(&txns->table, &cursor) && must_retire_producer(txns, &cursor.txn)) {
        struct txn retired = cursor.txn;
        txn_retire_producer(&retired);
        if (retired.epoch != cursor.txn.epoch) {
            return;
        }
        txns->retired_position = cursor.position + 1;
    }
    replica_forget_loss(replica);
}

/* Rewrite the next transaction to time out if its record is older than TXN_CLOCK_SAVE_MS. */
static void save_clock(struct txn_host *txns)
{
    uint64_t now_ns = txns->host.hosted->broker->now_ns;
    struct txn_cursor cursor = {.order = TXN_ORDER_TIMEOUT};

    if (!txn_table_next(&txns->table, &cursor) ||
        txn_table_pending_end(&txns->table, cursor.txn.id) > 0) {
        return;
    }
    int64_t wait_ms =
        cursor.txn.updated_ms + TXN_CLOCK_SAVE_MS - txn_table_now_ms(&txns->table, now_ns);
    if (wait_ms <= 0) {
        (void)txn_host_run(txns, TXN_ACTION_SAVE_CLOCK, cursor.txn.id);
        wait_ms = TXN_CLOCK_SAVE_MS;
    }
    hosted_wake_at(txns->host.hosted, now_ns + ((uint64_t)wait_ms * NS_PER_MS));
}

/* -- Requests that can change a transaction -- */

static enum txn_action action_of(const struct message_op *op)
{
    switch ((uint32_t)op->op.kind) {
    case OP_TXN_INIT:
        return TXN_ACTION_INIT;
    case OP_TXN_ADD:
        return TXN_ACTION_ADD;
    case OP_TXN_END:
        return TXN_ACTION_END;
    case OP_TXN_ABORT:
        return TXN_ACTION_ABORT;
    case OP_TXN_DELETE:
        return TXN_ACTION_DELETE;
    default:
        return op->args.txn.is_v2 ? TXN_ACTION_ADD : TXN_ACTION_VERIFY;
    }
}

/* Abort the transaction @id if it is ongoing, and includes @log or that is NULL. Return false if it
 * must be tried again. */
static bool abort_if_affected(struct txn_host *txns, struct bytes id, const struct log_id *log)
{
    const struct txn latest = txn_table_latest(&txns->table, id);

    if (latest.state != TXN_ONGOING || (log && !txn_has_partition(&latest, log))) {
        return true;
    }
    if (!txn_host_run(txns, TXN_ACTION_TIME_OUT, id)) {
        return false;
    }
    broker_log_warning(txns->host.hosted->broker, "transaction_aborted",
                       "aborted the transaction '%.*s', because one of its partitions may have "
                       "lost records; its producer gets an error",
                       (int)id.count, (const char *)id.data);
    return true;
}

/* Run OP_TXN_LOSS: abort each ongoing transaction that includes a partition of @op (TXC-5). */
static enum status abort_after_loss(struct txn_host *txns, struct message_op *op)
{
    const struct wire_txn *args = &op->args.txn;
    int64_t *state_end = &op->result.txn_response.state_end;

    if (args->partition_count != 1) {
        op->op.message = "the request must name exactly one partition";
        return STATUS_INVALID_REQUEST;
    }
    /* A deposed coordinator could miss transactions. */
    if (!replica_barrier_holds(txns->host.hosted->replica, op->op.since_ns)) {
        return STATUS_BUSY;
    }
    for (struct txn_cursor cursor = {.order = TXN_ORDER_OPEN};
         txn_table_next(&txns->table, &cursor);) {
        if (!txn_table_is_current(&txns->table) ||
            !abort_if_affected(txns, cursor.txn.id, &args->partitions->log)) {
            return STATUS_BUSY;
        }
        /* Until an outcome is committed, a failover could make the transaction ongoing again. */
        *state_end = MAX(*state_end, txn_table_pending_end(&txns->table, cursor.txn.id));
    }
    return STATUS_OK;
}

/* A damaged last write of a WAL passes for a torn one, and no log then knows that it has lost
 * records. So a single node aborts the transactions that were ongoing at such a crash (TXC-5).
 * Return false if that must be tried again. */
static bool abort_after_torn_wal(struct txn_host *txns)
{
    const struct dir *dir = txns->host.hosted->broker->node->dir;

    if (txns->has_handled_torn_wal || !dir->has_torn_wal || !dir->is_only_node ||
        MUTANT(txn_survives_torn_wal)) {
        return true;
    }
    for (struct txn_cursor cursor = {.order = TXN_ORDER_OPEN};
         txn_table_next(&txns->table, &cursor);) {
        if (!txn_table_is_current(&txns->table) ||
            !abort_if_affected(txns, cursor.txn.id, nullptr)) {
            return false;
        }
    }
    txns->has_handled_torn_wal = true;
    return true;
}

static enum status run_op(struct txn_host *txns, struct message_op *op)
{
    enum { CLIENT_ID_BYTES_MAX = 192 };

    const struct session *session = op->op.session;
    struct txn_request request = {.action = action_of(op), .args = op->args.txn};
    struct account_name owner_name;
    char data[WIRE_NAME_BYTES_MAX];
    struct strbuf client = strbuf_of(data, sizeof data);

    if (op->op.kind != OP_TXN_VERIFY) {
        request.connection = (struct txn_connection){txns->host.epoch, session->opened_ns};
    }
    if (op->op.kind == OP_TXN_INIT) {
        request.args.client.count = MIN(request.args.client.count, (size_t)CLIENT_ID_BYTES_MAX);
        strbuf_put_bytes(&client, request.args.client);
        strbuf_put(&client, "@");
        strbuf_put_bytes(&client, session_host(session));
        request.args.client = bytes_of_text(data);
        request.owner = session_account(session);
        owner_name = account_name_of(session_account_name(session));
        request.owner_name = bytes_of_text(owner_name.text);
    }
    return run_request(txns, &request, &op->result.txn_response);
}

static enum replica_commit_status txn_commit_status(const struct coordinator_host *host,
                                                    const struct op *op)
{
    int64_t end = ((const struct message_op *)op)->result.txn_response.state_end;

    bool is_applied = host->kind->end(host) >= end || MUTANT(txn_responds_early);
    return is_applied ? COMMIT_STATUS_COMMITTED : COMMIT_STATUS_PENDING;
}

static void respond_to_txn_op(struct coordinator_host *host, struct op *op)
{
    struct broker_shard *broker = host->hosted->broker;
    ASSERT(txn_commit_status(host, op) == COMMIT_STATUS_COMMITTED); /* TXC-3 */

    if (broker->counters && (op->status == STATUS_TXN_FULL || op->status == STATUS_TXN_TOO_LARGE)) {
        broker->counters->txn_refused++;
    }
    if (op->status == STATUS_TXN_FULL) {
        coordinator_explain_refusal(op, "transactions");
    }
    op_complete(broker, op, op->status);
}

static bool serve_change(struct txn_host *txns, struct message_op *op)
{
    uint64_t now_ns = txns->host.hosted->broker->now_ns;
    enum status status = STATUS_BUSY;

    if (abort_after_torn_wal(txns)) {
        status = op->op.kind == OP_TXN_LOSS ? abort_after_loss(txns, op) : run_op(txns, op);
    }

    /* Markers take less time than a client's backoff. But waiting does not help a version 1 batch,
     * which is late if it finds its transaction prepared. */
    bool awaits_markers = status == STATUS_TXN_CONCURRENT && action_of(op) != TXN_ACTION_VERIFY &&
                          now_ns < op->op.since_ns + TXN_HOLD_NS;
    if ((awaits_markers || status == STATUS_BUSY) && txns->held_count < TXN_HELD_MAX) {
        trace_enter(&op->op.timer, awaits_markers ? TRACE_MARKERS : TRACE_QUEUE, now_ns);
        txns->held_count++;
        return false;
    }
    trace_enter(&op->op.timer, op->op.kind == OP_TXN_END ? TRACE_PREPARE : TRACE_EXECUTE, now_ns);
    op->op.status = status;
    if (txn_commit_status(&txns->host, &op->op) == COMMIT_STATUS_COMMITTED) {
        respond_to_txn_op(&txns->host, &op->op);
    } else {
        queue_push(&txns->host.committing, &op->op);
    }
    return true;
}

/* -- Listing and describing -- */

static struct wire_txn_row make_row(const struct txn_host *txns,
                                    const struct txn *txn,
                                    struct owner_names *owners)
{
    struct op *op = owners->op;
    const struct listed_owner owner = owner_names_find(owners, txn->owner);
    int64_t now_ms = txn_table_now_ms(&txns->table, txns->host.hosted->broker->now_ns);

    return (struct wire_txn_row){.id = region_copy(&op->results, txn->id),
                                 .client = region_copy(&op->results, txn->client),
                                 .producer = txn->producer,
                                 .epoch = txn->epoch,
                                 .state = txn->state,
                                 .timeout_ms = txn->timeout_ms,
                                 .number = txn->number,
                                 .start_ms = txn->state == TXN_EMPTY ? -1 : txn->start_wall_ms,
                                 .age_ms = txn->state == TXN_EMPTY ? 0 : now_ms - txn->start_ms,
                                 .partition_total = txn->partition_count,
                                 .account = owner.account,
                                 .owner = owner.label};
}

/* Return a row with the partitions that lack their marker, and that the client may see. */
static struct wire_txn_row make_full_row(const struct txn_host *txns,
                                         const struct txn *txn,
                                         struct op *op)
{
    struct broker_shard *broker = txns->host.hosted->broker;
    struct owner_names owners = owner_names_of(op, broker);
    struct wire_txn_row row = make_row(txns, txn, &owners);
    struct wire_txn_partition *all = region_alloc(&op->results, txn->partition_count, sizeof *all);
    uint32_t count = all ? txn_unmarked_partitions(txns, txn, all) : 0;

    for (uint32_t index = 0; index < count; index++) {
        int32_t number = 0;
        const struct topic_id id = cluster_log_topic(&all[index].log, &number);
        const struct view_topic *topic = view_topic_by_id(service_metadata(broker), &id);
        if (!topic || session_sees_topic(op->session, broker, topic->name)) {
            all[row.partition_count++] = all[index];
        }
    }
    row.partitions = all;
    return row;
}

static enum status describe_id(const struct txn_host *txns, struct message_op *op)
{
    const struct txn txn = txn_table_committed(&txns->table, op->args.txn.id);
    if (txn.producer < 0) {
        return STATUS_TXN_NOT_FOUND;
    }
    struct wire_txn_row *row = region_alloc(&op->op.results, 1, sizeof *row);
    if (row) {
        *row = make_full_row(txns, &txn, &op->op);
        op->result.txn_rows = (struct wire_txn_rows){.rows = row, .row_count = 1};
    }
    return STATUS_OK;
}

/* Pages resume at a producer id, which does not reveal an id that the client may not see. */
static enum status list_ids(const struct txn_host *txns, struct message_op *op)
{
    const struct wire_txn_list *args = &op->args.txn_list;
    struct wire_txn_rows *page = &op->result.txn_rows;
    struct txn_cursor cursor = {.order = args->only_open ? TXN_ORDER_OPEN : TXN_ORDER_ALL};
    uint64_t limit =
        args->has_producer ? 1 : MIN(txns->table.rows.count, (uint64_t)WIRE_TXN_ROWS_MAX);
    struct wire_txn_row *rows = region_alloc(&op->op.results, limit, sizeof *rows);
    const struct txn *txn = &cursor.txn;
    struct owner_names owners = owner_names_of(&op->op, txns->host.hosted->broker);
    uint8_t resume[sizeof txn->producer];

    if (args->has_producer) {
        cursor.position = args->producer;
    } else if (args->after.count == sizeof resume) {
        cursor.position = (int64_t)get_be64(args->after.data);
    }
    *page = (struct wire_txn_rows){.rows = rows};
    for (uint32_t count = 0; rows && count < limit && txn_table_next(&txns->table, &cursor);
         count++) {
        const struct acl_action action = op_permission(OP_TXN_LIST, txn->id);
        bool is_visible = session_may(op->op.session, txns->host.hosted->broker, action);
        if (is_visible && !args->has_producer) {
            rows[page->row_count++] = make_row(txns, txn, &owners);
        } else if (is_visible && txn->producer == args->producer) {
            rows[page->row_count++] = make_full_row(txns, txn, &op->op);
        }
    }
    if (!args->has_producer && txn_table_next(&txns->table, &cursor)) {
        put_be64(resume, (uint64_t)txn->producer);
        page->resume = region_copy(&op->op.results, (struct bytes){resume, sizeof resume});
    }
    return STATUS_OK;
}

/* Add the remainders of the producer to the list in @op, so that a partition's leader does not take
 * their transactions for hanging ones. */
static enum status list_remainders(const struct txn_host *txns, struct message_op *op)
{
    int64_t producer = op->args.txn_list.producer;
    const struct txn_cursor first = {.order = TXN_ORDER_REMAINDERS, .position = producer};
    struct wire_txn_rows *page = &op->result.txn_rows;
    uint32_t count = page->row_count;

    for (struct txn_cursor cursor = first;
         txn_table_next(&txns->table, &cursor) && cursor.position == producer;) {
        count++;
    }
    if (count == page->row_count) {
        return STATUS_OK;
    }
    if (count > WIRE_TXN_ROWS_MAX) {
        return STATUS_TOO_LARGE;
    }
    struct wire_txn_row *rows = region_alloc(&op->op.results, count, sizeof *rows);
    if (!rows) {
        return STATUS_NO_MEMORY;
    }
    for (uint32_t index = 0; index < page->row_count; index++) {
        rows[index] = page->rows[index];
    }
    for (struct txn_cursor cursor = first;
         page->row_count < count && txn_table_next(&txns->table, &cursor);) {
        rows[page->row_count++] = make_full_row(txns, &cursor.txn, &op->op);
    }
    page->rows = rows;
    return STATUS_OK;
}

/* -- The coordinator's life cycle -- */

static enum pyr_err check_id(const struct message_op *op, struct pyr_error *reterr)
{
    struct bytes id = op->args.txn.id;
    int32_t number = 0;

    if (id.count == 0 || id.count > WIRE_TXN_ID_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a transactional id must have 1 to %d bytes, not %zu", WIRE_TXN_ID_BYTES_MAX,
                       id.count);
    }
    int32_t wanted = partitioner_partition(id, TXN_PARTITIONS);
    (void)cluster_log_topic(&op->op.log, &number);
    if (number != wanted) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the transactional id belongs to partition %" PRId32 " of " TXN_TOPIC
                       ", not %" PRId32,
                       wanted, number);
    }
    return PYR_OK;
}

static bool process_txn_op(struct coordinator_host *host, struct op *op)
{
    struct txn_host *txns = (struct txn_host *)host;
    struct message_op *message = (struct message_op *)op;
    struct broker_shard *broker = host->hosted->broker;
    struct pyr_error error;

    if (op->kind == OP_TXN_LIST) {
        /* A partition aborts a transaction that no coordinator lists, so a lease is too weak. */
        if (op->session->is_internal &&
            !replica_barrier_holds(host->hosted->replica, op->since_ns)) {
            return false;
        }
        enum status status = list_ids(txns, message);
        if (status == STATUS_OK && op->session->is_internal &&
            message->args.txn_list.has_producer) {
            status = list_remainders(txns, message);
        }
        op_complete(broker, op, status);
    } else if (op->kind != OP_TXN_LOSS && check_id(message, &error) != PYR_OK) {
        op_fail(broker, op, &error, (struct node_id){0});
    } else if (op->kind == OP_TXN_DESCRIBE) {
        op_complete(broker, op, describe_id(txns, message));
    } else {
        return serve_change(txns, message);
    }
    return true;
}

static void begin_txn_step(struct coordinator_host *host)
{
    struct txn_host *txns = (struct txn_host *)host;

    ASSERT(txns->held_count <= TXN_HELD_MAX);
    ASSERT(txns->completions.call_count <= TXN_MARKERS_MAX);

    txns->held_count = 0;
    txn_completions_start(txns);
    run_due(txns, TXN_ORDER_TIMEOUT, TXN_ACTION_TIME_OUT);
    run_due(txns, TXN_ORDER_EXPIRY, TXN_ACTION_DELETE);
    sweep_idle_ids(txns);
    save_retired_producers(txns);
    check_retired_producers(txns);
    save_clock(txns);
}

static bool load_transactions(struct coordinator_host *host)
{
    struct txn_table *table = &((struct txn_host *)host)->table;

    /* This coordinator finds the prepared transactions in the log, and sends all markers
     * (CRD-1). */
    ASSERT(list_is_empty(&((struct txn_host *)host)->completions.all));
    ASSERT(!host->committing.first);

    if (MUTANT(txn_prepared_forgotten)) {
        ((struct txn_host *)host)->completions.next_offset = table->offset_end;
    }
    /* An earlier coordinator on this node may have left records in flight. */
    txn_table_drop_pending(table, replica_status(host->hosted->replica).end);
    return txn_table_is_current(table);
}

static void resign_transactions(struct coordinator_host *host,
                                enum status status,
                                const char *message)
{
    struct txn_host *txns = (struct txn_host *)host;

    txn_completions_clear(txns);
    txn_table_drop_pending(&txns->table, 0);
    /* Their records may be replaced. Every request is safe to retry. */
    queue_fail_all(host->hosted->broker, &host->committing, status, message,
                   hosted_leader(host->hosted));
}

static int64_t txn_applied_end(const struct coordinator_host *host)
{
    return ((const struct txn_host *)host)->table.offset_end;
}

static enum pyr_err apply(struct coordinator_host *host,
                          struct bytes batches,
                          struct pyr_error *reterr)
{
    return txn_table_apply(&((struct txn_host *)host)->table, batches, host->hosted->broker->now_ns,
                           reterr);
}

static void reset(struct coordinator_host *host, int64_t offset)
{
    txn_table_reset(&((struct txn_host *)host)->table, offset);
}

static enum pyr_err open_host(struct coordinator_host *host, struct pyr_error *)
{
    struct txn_host *txns = (struct txn_host *)host;
    struct broker_shard *broker = host->hosted->broker;

    txn_table_init(&txns->table, broker->io, prng_next(&broker->prng));
    txns->spare_producer = -1;
    return PYR_OK;
}

static void close_host(struct coordinator_host *host)
{
    struct txn_host *txns = (struct txn_host *)host;

    ASSERT(!txns->spare_request && list_is_empty(&txns->completions.all));

    txn_table_reset(&txns->table, 0);
}

const struct coordinator_kind txn_coordinator = {
    .subject = "transactions",
    .error_event = "transactions_unreadable",
    .not_leader = "this node is not the transaction's coordinator",
    .not_ready = "the transaction's coordinator is not ready",
    .open = open_host,
    .close = close_host,
    .end = txn_applied_end,
    .apply = apply,
    .reset = reset,
    .load = load_transactions,
    .resign = resign_transactions,
    .begin_step = begin_txn_step,
    .process = process_txn_op,
    .commit_status = txn_commit_status,
    .respond = respond_to_txn_op,
};
