/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completes prepared transactions: sends a marker to each of their partitions until it is
 * committed, and then appends the record that lets the next transaction begin.
 *
 * A transaction sends its missing markers in rounds, and waits for TXN_RETRY_NS between rounds.
 * Transactions take turns, so an offline partition does not delay those that do not include it.
 *
 * A remainder (txn/transaction.h) sends its markers once their topics are restored. It ends when it
 * has sent them all, or when the topics can no longer be restored.
 */
#include "base/mutant.h"
#include "node/peer/leader_call.h"
#include "node/service/settings.h"
#include "txn/host/coordinator.h"

struct completion;

struct marker_target {
    struct completion *completion;
    struct log_id log;
    struct log_id next;      /* See struct marker. Zero if the marker names no partition. */
    struct message_op *call; /* The marker in flight, or NULL. */
    bool is_done;
    bool is_dropped; /* It is done only because its topic is deleted. */
};

struct completion {
    struct txn_host *txns;
    struct list_node all_link;
    struct list_node queue_link; /* In one of the queues, unless it only waits for responses. */
    struct bytes id;             /* Stored after `targets`. */
    struct wire_txn_marker marker;
    uint64_t decided_ns;  /* When the prepared record was appended, to the millisecond. */
    uint64_t prepared_ns; /* When that record was applied. */
    uint64_t dropped_ns;  /* When a marker was last given up. */
    uint64_t seen_ns;     /* When this completion began, or last found one of its partitions. */
    uint64_t retry_ns;
    struct log_id last_log; /* The partition whose marker was committed last. */
    bool has_dropped;       /* A marker was given up, because its topic is deleted. */
    bool has_remainder;     /* The record of its remainder has been appended. */
    uint32_t call_count;
    uint32_t done_count;
    uint32_t next_target; /* The progress of the current round. */
    uint32_t target_count;
    struct marker_target targets[];
};

static bool is_log_tiered(struct broker_shard *broker, const struct log_id *log)
{
    const struct topic_id id = cluster_log_topic(log, &(int32_t){0});
    const struct view_topic *found = view_topic_by_id(service_metadata(broker), &id);

    return found &&
           tier_phase_is_on((uint32_t)topic_config_number(&found->topic, TOPIC_CONFIG_TIER_PHASE));
}

/* Link the tiered partitions of @completion into a ring. */
static void link_tiered_targets(struct completion *completion)
{
    struct marker_target *last = NULL;

    for (uint32_t index = 0; index < completion->target_count; index++) {
        struct marker_target *target = &completion->targets[index];
        if (!is_log_tiered(completion->txns->host.hosted->broker, &target->log)) {
            continue;
        }
        target->next = last ? last->next : target->log;
        if (last) {
            last->next = target->log;
        }
        last = target;
    }
}

/* Begin to complete @txn, whose prepared record is committed (TXC-3). */
static bool completion_start(struct txn_host *txns, const struct txn *txn)
{
    struct broker_shard *broker = txns->host.hosted->broker;
    size_t bytes =
        sizeof(struct completion) + (txn->partition_count * sizeof(struct marker_target));
    struct completion *completion =
        io_alloc(broker->io, bytes + txn->id.count, _Alignof(struct completion));
    if (!completion) {
        return false;
    }
    int64_t age_ms = MAX(txn_table_now_ms(&txns->table, broker->now_ns) - txn->updated_ms, 0);
    completion->txns = txns;
    completion->id.data = memcpy((uint8_t *)completion + bytes, txn->id.data, txn->id.count);
    completion->id.count = txn->id.count;
    completion->marker = (struct wire_txn_marker){.timeout_ms = TXN_MARKER_TIMEOUT_MS,
                                                  .producer = txn->producer,
                                                  .epoch = txn->epoch,
                                                  .coordinator_epoch = txns->host.epoch,
                                                  .number = txn->number,
                                                  .dropped_number = txn->dropped_number,
                                                  .is_commit = txn->state == TXN_PREPARE_COMMIT};
    completion->prepared_ns = broker->now_ns;
    completion->seen_ns = broker->now_ns;
    completion->decided_ns = broker->now_ns - MIN((uint64_t)age_ms * NS_PER_MS, broker->now_ns);
    completion->target_count = txn->partition_count;
    for (uint32_t index = 0; index < txn->partition_count; index++) {
        completion->targets[index].completion = completion;
        completion->targets[index].log = txn->partitions[index].log;
    }
    if (completion->marker.is_commit) {
        link_tiered_targets(completion);
    }
    list_push_back(&txns->completions.all, &completion->all_link);
    list_push_back(&txns->completions.ready, &completion->queue_link);
    return true;
}

static void completion_free(struct completion *completion)
{
    for (uint32_t index = 0; index < completion->target_count; index++) {
        leader_call_cancel(completion->targets[index].call);
    }
    completion->txns->completions.call_count -= completion->call_count;
    if (list_is_linked(&completion->queue_link)) {
        list_remove(&completion->queue_link);
    }
    list_remove(&completion->all_link);
    io_free(completion->txns->host.hosted->broker->io, completion);
}

/* Count the finished @completion, and pass it to the slow log. */
static void completion_report(const struct completion *completion)
{
    const struct hosted_partition *hosted = completion->txns->host.hosted;
    struct broker_shard *broker = hosted->broker;
    const struct broker_tracing *options = &broker->tracing.options;
    bool is_commit = completion->marker.is_commit;

    if (broker->counters) {
        broker->counters->txn_commits += is_commit;
        broker->counters->txn_aborts += !is_commit;
    }
    if (options->slow_ns == 0 || broker->now_ns - completion->decided_ns < options->slow_ns) {
        return;
    }
    const struct txn txn = txn_table_committed(&completion->txns->table, completion->id);
    struct trace trace = {.operation = is_commit ? "txn_commit" : "txn_abort",
                          .timer = {.start_ns = completion->decided_ns, .stage = TRACE_PREPARE}};
    trace_enter(&trace.timer, TRACE_MARKERS, completion->prepared_ns);
    trace_enter(&trace.timer, TRACE_WAIT, broker->now_ns);
    bool is_marker_slow = trace.timer.stage_ns[TRACE_MARKERS] > trace.timer.stage_ns[TRACE_PREPARE];
    tracing_set_partition(broker, is_marker_slow ? &completion->last_log : &hosted->id, &trace);
    string_copy(completion->id, trace.label, sizeof trace.label);
    string_copy(txn.client, trace.client, sizeof trace.client);
    options->record(options->ctx, &trace);
}

/* Return whether @completion is a remainder whose deleted topics may still be restored. */
static bool awaits_restore(const struct completion *completion)
{
    struct broker_shard *broker = completion->txns->host.hosted->broker;

    return txn_is_remainder(completion->id) &&
           (int64_t)((broker->now_ns - completion->seen_ns) / NS_PER_MS) <=
               service_setting(broker, CLUSTER_CONFIG_DELETE_GRACE_MS);
}

static void on_marker_done(struct op *op)
{
    struct marker_target *target = op->ctx;
    struct completion *completion = target->completion;
    struct txn_completions *completions = &completion->txns->completions;

    target->call = NULL;
    completion->call_count--;
    completions->call_count--;
    bool is_deleted = op->status == STATUS_NOT_FOUND && !awaits_restore(completion);
    if (op->status == STATUS_OK || is_deleted || MUTANT(txn_marker_given_up)) {
        target->is_done = true;
        target->is_dropped = is_deleted;
        completion->done_count++;
        completion->has_dropped |= is_deleted;
        completion->last_log = target->log;
    }
    if (is_deleted) {
        completion->dropped_ns = io_now_mono_ns(op->origin->io);
    }
    if (completion->call_count == 0 && !list_is_linked(&completion->queue_link)) {
        list_push_front(&completions->ready, &completion->queue_link);
    }
    hosted_wake(completion->txns->host.hosted);
}

/* Send the marker of @target, or leave it for the next round. */
static void send_marker(struct marker_target *target)
{
    struct completion *completion = target->completion;
    struct txn_completions *completions = &completion->txns->completions;
    struct broker_shard *broker = completion->txns->host.hosted->broker;
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(broker), &target->log);

    if (partition) {
        completion->seen_ns = broker->now_ns;
    } else if (awaits_restore(completion)) {
        return;
    }
    /* Keep half of the calls for online partitions. */
    if (completions->call_count >= TXN_MARKERS_MAX / 2 && partition &&
        view_leader(partition).node.value == 0) {
        return;
    }
    struct message_op *call = leader_call_create(broker, OP_TXN_MARKER, &target->log);
    if (call) {
        call->args.txn_marker = completion->marker;
        call->args.txn_marker.log = target->log;
        call->args.txn_marker.next = target->next;
        call->op.timeout_ms = TXN_MARKER_TIMEOUT_MS;
        call->op.done = on_marker_done;
        call->op.ctx = target;
        target->call = call;
        completion->call_count++;
        completions->call_count++;
        leader_call_start(call);
    }
}

/* Append the remainder of @completion under @id. Return false if that must be retried. */
static bool append_remainder(const struct completion *completion, struct bytes id)
{
    struct txn_host *txns = completion->txns;
    struct io *io = txns->host.hosted->broker->io;
    struct txn remainder = txn_table_committed(&txns->table, completion->id);
    struct wire_txn_partition *partitions =
        io_alloc_raw(io, completion->target_count * sizeof *partitions, 1);
    if (!partitions) {
        return false;
    }
    remainder.id = id;
    remainder.partitions = partitions;
    remainder.partition_count = 0;
    for (uint32_t index = 0; index < completion->target_count; index++) {
        if (completion->targets[index].is_dropped) {
            partitions[remainder.partition_count++].log = completion->targets[index].log;
        }
    }
    bool is_stored = txn_host_store(txns, &remainder);
    io_free(io, partitions);
    return is_stored;
}

/* Store the remainder of @completion, unless an earlier coordinator has. Return whether it is
 * committed, so that the producer's next transaction finds it (TXC-4). */
static bool store_remainder(struct completion *completion)
{
    const struct txn_table *table = &completion->txns->table;
    char text[TXN_REMAINDER_ID_BYTES];
    const struct bytes id =
        txn_remainder_id(completion->marker.producer, completion->marker.number, text);

    if (!completion->has_remainder && txn_table_is_current(table)) {
        completion->has_remainder =
            txn_table_latest(table, id).producer >= 0 || append_remainder(completion, id);
    }
    return completion->has_remainder && txn_table_pending_end(table, id) == 0;
}

/* Record the end of the transaction of @completion, once each of its markers is written or given
 * up. Return false if that must be retried. */
static bool completion_finish(struct completion *completion)
{
    struct txn_host *txns = completion->txns;

    if (txn_is_remainder(completion->id)) {
        return txn_host_store(txns, &(struct txn){.id = completion->id, .producer = -1});
    }
    if (completion->has_dropped && completion->marker.is_commit && !store_remainder(completion)) {
        return false;
    }
    /* Until its lease ends, a leader that got no marker would add the next transaction to this. */
    if (completion->has_dropped &&
        txns->host.hosted->broker->now_ns < completion->dropped_ns + TXN_LEASE_WAIT_NS) {
        return false;
    }
    enum txn_action action =
        completion->has_dropped ? TXN_ACTION_COMPLETE_DROPPED : TXN_ACTION_COMPLETE;
    if (!txn_host_run(txns, action, completion->id)) {
        return false;
    }
    completion_report(completion);
    return true;
}

/* Continue the round of @completion, which is in no queue. This may free it. */
static void completion_step(struct completion *completion)
{
    struct txn_host *txns = completion->txns;
    struct txn_completions *completions = &txns->completions;

    for (; completion->next_target < completion->target_count; completion->next_target++) {
        if (completions->call_count >= TXN_MARKERS_MAX) {
            list_push_back(&completions->ready, &completion->queue_link);
            return;
        }
        if (!completion->targets[completion->next_target].is_done) {
            send_marker(&completion->targets[completion->next_target]);
        }
    }
    if (completion->call_count > 0) {
        return;
    }
    if (completion->done_count == completion->target_count && /* TXC-1 */
        completion_finish(completion)) {
        completion_free(completion);
        return;
    }
    bool is_remainder = txn_is_remainder(completion->id);
    completion->next_target = 0;
    completion->retry_ns =
        txns->host.hosted->broker->now_ns + (is_remainder ? TXN_RESTORE_CHECK_NS : TXN_RETRY_NS);
    list_push_back(is_remainder ? &completions->remainders : &completions->delayed,
                   &completion->queue_link);
}

/* Start completing the transactions that were prepared since the last call. */
static void start_prepared(struct txn_host *txns)
{
    struct txn_cursor cursor = {.order = TXN_ORDER_PREPARED,
                                .position = txns->completions.next_offset};

    for (int count = 0; txn_table_next(&txns->table, &cursor); count++) {
        if (count == TXN_MARKERS_MAX || !completion_start(txns, &cursor.txn)) {
            hosted_wake_at(txns->host.hosted, txns->host.hosted->broker->now_ns + TXN_RETRY_NS);
            return;
        }
        txns->completions.next_offset = cursor.position + 1;
    }
}

/* Make the completions in @queue ready whose delay is over. */
static void release_due(struct txn_host *txns, struct list *queue)
{
    struct completion *first;

    while ((first = LIST_FRONT(queue, struct completion, queue_link)) &&
           first->retry_ns <= txns->host.hosted->broker->now_ns) {
        list_remove(&first->queue_link);
        list_push_back(&txns->completions.ready, &first->queue_link);
    }
}

static void wake_for_first(struct txn_host *txns, struct list *queue)
{
    const struct completion *first = LIST_FRONT(queue, struct completion, queue_link);

    if (first) {
        hosted_wake_at(txns->host.hosted, first->retry_ns);
    }
}

void txn_completions_step(struct txn_host *txns)
{
    struct txn_completions *completions = &txns->completions;
    struct broker_shard *broker = txns->host.hosted->broker;
    struct completion *first;

    start_prepared(txns);
    release_due(txns, &completions->delayed);
    release_due(txns, &completions->remainders);
    while (completions->call_count < TXN_MARKERS_MAX &&
           (first = LIST_FRONT(&completions->ready, struct completion, queue_link))) {
        list_remove(&first->queue_link);
        completion_step(first);
        if (backlog_slice_is_over(broker)) {
            hosted_wake(txns->host.hosted);
            break;
        }
    }
    wake_for_first(txns, &completions->delayed);
    wake_for_first(txns, &completions->remainders);
}

void txn_completions_clear(struct txn_host *txns)
{
    LIST_FOREACH (link, &txns->completions.all) {
        completion_free(container_of(link, struct completion, all_link));
    }
    txns->completions.next_offset = 0;
}

static const struct completion *find_completion(const struct txn_host *txns, const struct txn *txn)
{
    LIST_FOREACH (link, &txns->completions.all) {
        const struct completion *completion = container_of(link, struct completion, all_link);
        if (bytes_equal(completion->id, txn->id)) {
            return completion;
        }
    }
    return NULL;
}

uint32_t txn_unmarked_partitions(const struct txn_host *txns,
                                 const struct txn *txn,
                                 struct wire_txn_partition *ret_partitions)
{
    const struct completion *completion =
        txn_state_is_prepared(txn->state) ? find_completion(txns, txn) : NULL;
    uint32_t count = 0;
    ASSERT(!completion || completion->target_count == txn->partition_count);

    for (uint32_t index = 0; index < txn->partition_count; index++) {
        if (!completion || !completion->targets[index].is_done) {
            ret_partitions[count++] = txn->partitions[index];
        }
    }
    return count;
}
