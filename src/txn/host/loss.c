/* SPDX-License-Identifier: Apache-2.0 */
#include "txn/host/loss.h"

#include <inttypes.h>

#include "base/mutant.h"
#include "node/internal.h"
#include "node/replica/damage.h"
#include "partition/replica/transactions.h"
#include "partition/state/state.h"
#include "wire/txn.h"

/* How long to wait for a coordinator. */
static constexpr uint32_t COORDINATOR_WAIT_MS = 3000;

/* The task that asks each coordinator in turn. */
struct loss_notice {
    struct task task;
    struct txn_partition *txns;
    int32_t coordinator;          /* The partition of `__transaction_state` to ask next. */
    struct record_offset log_end; /* The end of the log when the task began. */
};

bool txn_loss_is_pending(const struct hosted_partition *hosted, const struct txn_partition *txns)
{
    const struct replica *replica = hosted->replica;
    const struct segment_loss *loss = replica_loss(replica);

    if (!loss || loss->record_count == 0 || loss->end.value <= txns->noticed_end.value) {
        return false;
    }
    if (hosted->is_internal || !replica_may_drop_loss(replica) || MUTANT(txn_survives_loss)) {
        return false;
    }
    /* A state that was built around the gap does not know the transactions that began in it. */
    const struct open_transactions open = replica_open_transactions(replica);
    const struct partition_state *state = replica_partition_state(replica);
    bool has_unknown = !state->is_known || state->producers.gap_end > 0;
    return has_unknown || (open.count > 0 && open.first.record.value < loss->end.value);
}

static enum task_result notify_coordinator(struct task *task)
{
    const struct loss_notice *notice = (struct loss_notice *)task;
    const struct view_topic *topic =
        view_topic_by_name(service_metadata(task->broker), bytes_of_text(TXN_TOPIC));
    const struct view_partition *coordinator = view_partition(topic, notice->coordinator);

    if (!coordinator) {
        return TASK_NEXT; /* The cluster has never had a transaction. */
    }
    const struct wire_txn_partition partition = {.log = task->hosted->id};
    const struct task_call call = {
        .kind = OP_TXN_LOSS,
        .log = coordinator->log,
        .timeout_ms = COORDINATOR_WAIT_MS,
        .args.txn = {.log = coordinator->log, .partitions = &partition, .partition_count = 1}};
    return task_call(task, &call);
}

static enum task_result count_notice(struct task *task)
{
    struct loss_notice *notice = (struct loss_notice *)task;
    const struct op *response = task_response(task);
    ASSERT(notice->coordinator < TXN_PARTITIONS);

    if (response && response->status != STATUS_OK) {
        return task_fail(task,
                         "partition %" PRId32 " of " TXN_TOPIC " cannot abort the transactions "
                         "that may have lost records: %s",
                         notice->coordinator, response->message);
    }
    if (response && ++notice->coordinator < TXN_PARTITIONS) {
        return TASK_REPEAT;
    }
    /* A transaction that begins from now on has no batch below this offset. */
    notice->txns->noticed_end = notice->log_end;
    damage_accept_by_setting(task->hosted);
    return TASK_DONE;
}

static void stop_notice(struct task *task)
{
    ((struct loss_notice *)task)->txns->notice = nullptr;
}

static const struct task_kind loss_notice_task = {
    .activity = "aborting the transactions that may have lost records",
    .scope = TASK_SCOPE_REPLICA,
    .bytes = sizeof(struct loss_notice),
    .steps = {notify_coordinator, count_notice},
    .stop = stop_notice,
};

bool txn_loss_poll(struct hosted_partition *hosted, struct txn_partition *txns)
{
    if (txns->notice || hosted->is_closing || !txn_loss_is_pending(hosted, txns)) {
        return false;
    }
    txns->notice = task_start(&loss_notice_task, hosted);
    if (!txns->notice) {
        return true;
    }
    txns->notice->txns = txns;
    txns->notice->log_end = record_offset_max(partition_record_bounds(hosted->partition).end,
                                              replica_loss(hosted->replica)->end);
    return false;
}
