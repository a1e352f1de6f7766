/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completes prepared transactions: sends a marker to each of their partitions until it is
 * committed, and then appends the record that lets the next transaction begin.
 *
 * Each such transaction is a task, and each attempt sends the markers that are still missing. The
 * tasks take turns, so an offline partition does not delay the transactions that do not include it.
 *
 * A remainder (txn/transaction.h) sends its markers once their topics are restored. It ends when it
 * has sent them all, or when the topics can no longer be restored.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/mutant.h"
#include "node/service/settings.h"
#include "record/tier_mark.h"
#include "txn/host/coordinator.h"

enum marker_state {
    MARKER_MISSING,
    MARKER_IN_FLIGHT,
    MARKER_WRITTEN,
    MARKER_DROPPED, /* It was given up, because its topic is deleted. */
};

struct marker_target {
    struct log_id log;
    struct log_id next; /* See struct marker. Zero if the marker names no partition. */
    enum marker_state state;
};

struct completion {
    struct task task;
    struct txn_host *txns;
    struct list_node link; /* In struct txn_completions. */
    struct bytes id;       /* Stored after the elements of `targets`. */
    struct wire_txn_marker marker;
    uint64_t decided_ns;    /* When the prepared record was appended, to the millisecond. */
    uint64_t prepared_ns;   /* When that record was applied. */
    uint64_t dropped_ns;    /* When a marker was last given up. */
    uint64_t seen_ns;       /* When this completion began, or last found one of its partitions. */
    uint64_t check_ns;      /* When a remainder next looks whether its topics are restored. */
    struct log_id last_log; /* The partition whose marker was committed last. */
    bool is_remainder;      /* It is the remainder of an earlier commit, not a transaction. */
    bool has_dropped;       /* Some marker is MARKER_DROPPED. */
    bool has_remainder;     /* The record of its remainder has been appended. */
    uint32_t call_count;    /* The markers that are MARKER_IN_FLIGHT. */
    uint32_t done_count;    /* Those that are written or dropped. */
    uint32_t target_count;
    struct marker_target *targets;

    /* The current attempt. */
    uint32_t next_target;
    bool has_failed; /* A marker is missing for another reason than a deleted topic. */
};

static bool is_marked(const struct marker_target *target)
{
    return target->state == MARKER_WRITTEN || target->state == MARKER_DROPPED;
}

static bool is_log_tiered(struct broker_shard *broker, const struct log_id *log)
{
    const struct topic_id id = cluster_log_topic(log, &(int32_t){0});
    const struct view_topic *found = view_topic_by_id(service_metadata(broker), &id);

    return found && tier_mode_of((uint32_t)topic_config_number(&found->topic,
                                                               TOPIC_CONFIG_TIER_PHASE)) == TIER_ON;
}

/* Link the tiered partitions of @completion into a ring. */
static void link_tiered_targets(struct completion *completion)
{
    struct marker_target *last = nullptr;

    for (uint32_t index = 0; index < completion->target_count; index++) {
        struct marker_target *target = &completion->targets[index];
        if (!is_log_tiered(completion->task.broker, &target->log)) {
            continue;
        }
        target->next = last ? last->next : target->log;
        if (last) {
            last->next = target->log;
        }
        last = target;
    }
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
    struct broker_shard *broker = completion->task.broker;

    return completion->is_remainder &&
           (int64_t)((broker->now_ns - completion->seen_ns) / NS_PER_MS) <=
               service_setting(broker, CLUSTER_CONFIG_DELETE_GRACE_MS);
}

/* -- Sending markers -- */

/* Note that the marker of @target is still missing because of @reason. */
static void miss_marker(struct completion *completion,
                        const struct marker_target *target,
                        const char *reason)
{
    int32_t number = 0;
    const struct topic_id id = cluster_log_topic(&target->log, &number);
    const struct view_topic *topic =
        view_topic_by_id(service_metadata(completion->task.broker), &id);
    const struct bytes name = topic ? topic->name : bytes_of_text("(unknown)");

    completion->has_failed = true;
    (void)task_fail(&completion->task,
                    "cannot end the transaction of producer %" PRId64 " in partition %" PRId32
                    " of topic '%.*s': %s",
                    completion->marker.producer, number, (int)name.count, (const char *)name.data,
                    reason);
}

static void take_marker_response(struct completion *completion, const struct op *response)
{
    struct marker_target *target = response->ctx;
    ASSERT(target->state == MARKER_IN_FLIGHT);
    ASSERT(completion->call_count > 0);

    target->state = MARKER_MISSING;
    completion->call_count--;
    completion->txns->completions.call_count--;
    if (response->status == STATUS_NOT_FOUND && !awaits_restore(completion)) {
        target->state = MARKER_DROPPED;
        completion->has_dropped = true;
        completion->dropped_ns = io_now_mono_ns(completion->task.broker->io);
    } else if (response->status == STATUS_OK || MUTANT(txn_marker_given_up)) {
        target->state = MARKER_WRITTEN;
    } else if (response->status != STATUS_NOT_FOUND) {
        miss_marker(completion, target, response->message);
    }
    if (is_marked(target)) {
        completion->done_count++;
        completion->last_log = target->log;
    }
}

/* Send the marker of @target, or leave it for the next attempt. */
static void send_marker(struct completion *completion, struct marker_target *target)
{
    struct txn_completions *completions = &completion->txns->completions;
    struct broker_shard *broker = completion->task.broker;
    const struct view_partition *partition =
        view_partition_by_log(service_metadata(broker), &target->log);
    struct task_call call = {.kind = OP_TXN_MARKER,
                             .log = target->log,
                             .timeout_ms = TXN_MARKER_TIMEOUT_MS,
                             .ctx = target,
                             .args.txn_marker = completion->marker};
    ASSERT(target->state == MARKER_MISSING);
    ASSERT(completion->marker.coordinator_epoch == completion->task.epoch); /* CRD-1 */

    if (partition) {
        completion->seen_ns = broker->now_ns;
    } else if (awaits_restore(completion)) {
        return;
    }
    /* Keep half of the calls for online partitions. */
    if (completions->call_count >= TXN_MARKERS_MAX / 2 && partition &&
        view_leader(partition).node.value == 0) {
        miss_marker(completion, target, "the partition has no leader");
        return;
    }
    call.args.txn_marker.log = target->log;
    call.args.txn_marker.next = target->next;
    if (task_call(&completion->task, &call) == TASK_FAILED) {
        completion->has_failed = true;
        return;
    }
    target->state = MARKER_IN_FLIGHT;
    completion->call_count++;
    completions->call_count++;
}

/* Send the missing markers of this attempt, as far as the coordinator's calls allow. */
static void send_next_markers(struct completion *completion)
{
    while (completion->next_target < completion->target_count &&
           completion->txns->completions.call_count < TXN_MARKERS_MAX) {
        struct marker_target *target = &completion->targets[completion->next_target++];
        if (!is_marked(target)) {
            send_marker(completion, target);
        }
    }
}

static enum task_result begin_attempt(struct task *task)
{
    struct completion *completion = (struct completion *)task;
    ASSERT(completion->call_count == 0);

    completion->next_target = 0;
    completion->has_failed = false;
    return completion->check_ns > task->broker->now_ns ? task_sleep(task, completion->check_ns)
                                                       : TASK_NEXT;
}

static enum task_result send_markers(struct task *task)
{
    struct completion *completion = (struct completion *)task;
    struct txn_completions *completions = &completion->txns->completions;
    const struct op *response;

    while ((response = task_response(task))) {
        take_marker_response(completion, response);
    }
    if (completions->call_count < TXN_MARKERS_MAX && task_is_first(task, &completions->senders)) {
        send_next_markers(completion);
        task_leave_queue(task); /* Its turn is over, even if it has more to send. */
    }
    if (completions->call_count < TXN_MARKERS_MAX) {
        task_wake_first(&completions->senders);
    }
    if (completion->next_target < completion->target_count) {
        return task_wait_in(task, &completions->senders);
    }
    return completion->call_count > 0 ? TASK_WAIT : TASK_NEXT;
}

static enum task_result check_markers(struct task *task)
{
    struct completion *completion = (struct completion *)task;

    ASSERT(completion->call_count == 0 && completion->next_target == completion->target_count);
    ASSERT(completion->done_count <= completion->target_count);

    if (completion->done_count == completion->target_count) {
        return TASK_NEXT;
    }
    if (completion->has_failed) {
        return TASK_FAILED;
    }
    ASSERT(completion->is_remainder);
    completion->check_ns = task->broker->now_ns + TXN_RESTORE_CHECK_NS;
    return TASK_REPEAT;
}

/* -- Recording the end -- */

static enum task_result fail_to_append(struct completion *completion)
{
    return task_fail(&completion->task,
                     "cannot record the end of the transaction of producer %" PRId64
                     ": the log accepts no writes, or the node is out of memory",
                     completion->marker.producer);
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
    ASSERT(remainder.state == TXN_PREPARE_COMMIT && remainder.number == completion->marker.number);
    remainder.id = id;
    remainder.is_remainder = true;
    remainder.partitions = partitions;
    remainder.partition_count = 0;
    for (uint32_t index = 0; index < completion->target_count; index++) {
        if (completion->targets[index].state == MARKER_DROPPED) {
            partitions[remainder.partition_count++].log = completion->targets[index].log;
        }
    }
    bool is_stored = txn_host_store(txns, &remainder);
    io_free(io, partitions);
    return is_stored;
}

/* If a commit has dropped markers, store them as a remainder, unless an earlier coordinator has.
 * Wait for its commit, so that the producer's next transaction finds it (TXC-4). */
static enum task_result store_remainder(struct task *task)
{
    struct completion *completion = (struct completion *)task;
    const struct txn_table *table = &completion->txns->table;
    char text[sizeof "9223372036854775807-9223372036854775807"];

    if (!completion->has_dropped || !completion->marker.is_commit || completion->is_remainder) {
        return TASK_NEXT;
    }
    (void)snprintf(text, sizeof text, "%" PRId64 "-%" PRId64, completion->marker.producer,
                   completion->marker.number);
    const struct bytes id = bytes_of_text(text);
    if (!completion->has_remainder && txn_table_is_current(table)) {
        if (!txn_table_has_remainder(table, id) && !append_remainder(completion, id)) {
            return fail_to_append(completion);
        }
        completion->has_remainder = true;
    }
    bool is_committed = completion->has_remainder && !txn_table_remainder_is_pending(table, id);
    return is_committed ? TASK_NEXT : task_await_partition(task);
}

/* Until its lease ends, a leader that got no marker would add the next transaction to this one. */
static enum task_result await_leases(struct task *task)
{
    const struct completion *completion = (struct completion *)task;
    uint64_t end_ns = completion->dropped_ns + TXN_LEASE_WAIT_NS;
    bool must_wait =
        completion->has_dropped && !completion->is_remainder && task->broker->now_ns < end_ns;

    return must_wait ? task_sleep(task, end_ns) : TASK_NEXT;
}

static enum task_result record_end(struct task *task)
{
    struct completion *completion = (struct completion *)task;
    struct txn_host *txns = completion->txns;
    ASSERT(completion->done_count == completion->target_count); /* TXC-1 */

    if (completion->is_remainder) {
        const struct txn deletion = {.id = completion->id, .is_remainder = true, .producer = -1};
        return txn_host_store(txns, &deletion) ? TASK_DONE : fail_to_append(completion);
    }
    enum txn_action action =
        completion->has_dropped ? TXN_ACTION_COMPLETE_DROPPED : TXN_ACTION_COMPLETE;
    if (!txn_host_run(txns, action, completion->id)) {
        return fail_to_append(completion);
    }
    completion_report(completion);
    return TASK_DONE;
}

/* -- Starting and stopping -- */

static void stop_completion(struct task *task)
{
    struct completion *completion = (struct completion *)task;
    struct txn_completions *completions = &completion->txns->completions;
    ASSERT(completions->call_count >= completion->call_count);

    completions->call_count -= completion->call_count;
    list_remove(&completion->link);
    io_free(task->broker->io, completion->targets);
    hosted_wake(task->hosted); /* Requests may be waiting for the end of the transaction. */
}

static const struct task_kind completion_task = {
    .activity = "ending transactions",
    .scope = TASK_SCOPE_EPOCH,
    .bytes = sizeof(struct completion),
    .steps = {begin_attempt, send_markers, check_markers, store_remainder, await_leases,
              record_end},
    .stop = stop_completion,
};

/* Begin to complete @txn, whose prepared record is committed (TXC-3). */
static bool completion_start(struct txn_host *txns, const struct txn *txn)
{
    struct broker_shard *broker = txns->host.hosted->broker;
    size_t bytes = txn->partition_count * sizeof(struct marker_target);
    struct marker_target *targets =
        io_alloc(broker->io, bytes + txn->id.count, alignof(struct marker_target));
    struct completion *completion =
        targets ? task_start(&completion_task, txns->host.hosted) : nullptr;
    ASSERT(txn_state_is_prepared(txn->state));

    if (!completion) {
        io_free(broker->io, targets);
        return false;
    }
    int64_t age_ms = MAX(txn_table_now_ms(&txns->table, broker->now_ns) - txn->updated_ms, 0);
    completion->txns = txns;
    completion->targets = targets;
    completion->is_remainder = txn->is_remainder;
    completion->id.data = memcpy((uint8_t *)targets + bytes, txn->id.data, txn->id.count);
    completion->id.count = txn->id.count;
    completion->marker = (struct wire_txn_marker){.timeout_ms = TXN_MARKER_TIMEOUT_MS,
                                                  .producer = txn->producer,
                                                  .epoch = txn->epoch,
                                                  .coordinator_epoch = txns->host.epoch,
                                                  .number = txn->number,
                                                  .dropped_number = txn->dropped_number,
                                                  .account = txn->owner,
                                                  .is_commit = txn->state == TXN_PREPARE_COMMIT};
    completion->prepared_ns = broker->now_ns;
    completion->seen_ns = broker->now_ns;
    completion->decided_ns = broker->now_ns - MIN((uint64_t)age_ms * NS_PER_MS, broker->now_ns);
    completion->target_count = txn->partition_count;
    for (uint32_t index = 0; index < txn->partition_count; index++) {
        completion->targets[index].log = txn->partitions[index].log;
    }
    if (completion->marker.is_commit) {
        link_tiered_targets(completion);
    }
    list_push_back(&txns->completions.all, &completion->link);
    return true;
}

void txn_completions_start(struct txn_host *txns)
{
    struct hosted_partition *hosted = txns->host.hosted;
    struct txn_cursor cursor = {.order = TXN_ORDER_PREPARED,
                                .position = txns->completions.next_offset};

    for (int count = 0; txn_table_next(&txns->table, &cursor); count++) {
        if (count == TXN_MARKERS_MAX || !completion_start(txns, &cursor.txn)) {
            hosted_wake_at(hosted, hosted->broker->now_ns);
            return;
        }
        txns->completions.next_offset = cursor.position + 1;
    }
}

void txn_completions_clear(struct txn_host *txns)
{
    LIST_FOREACH (link, &txns->completions.all) {
        task_cancel(&container_of(link, struct completion, link)->task);
    }
    ASSERT(txns->completions.call_count == 0);
    txns->completions.next_offset = 0;
}

static const struct completion *find_completion(const struct txn_host *txns, const struct txn *txn)
{
    LIST_FOREACH (link, &txns->completions.all) {
        const struct completion *completion = container_of(link, struct completion, link);
        if (completion->is_remainder == txn->is_remainder && bytes_equal(completion->id, txn->id)) {
            return completion;
        }
    }
    return nullptr;
}

uint32_t txn_unmarked_partitions(const struct txn_host *txns,
                                 const struct txn *txn,
                                 struct wire_txn_partition *ret_partitions)
{
    const struct completion *completion =
        txn_state_is_prepared(txn->state) ? find_completion(txns, txn) : nullptr;
    uint32_t count = 0;
    ASSERT(!completion || completion->target_count == txn->partition_count);

    for (uint32_t index = 0; index < txn->partition_count; index++) {
        if (!completion || !is_marked(&completion->targets[index])) {
            ret_partitions[count++] = txn->partitions[index];
        }
    }
    return count;
}
