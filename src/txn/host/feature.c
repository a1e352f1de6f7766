/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds transactions to the node: their operations, permissions and state.
 */
#include "node/data/produce.h"
#include "txn/host/coordinator.h"
#include "txn/host/loss.h"
#include "txn/host/partition.h"

/* -- Operations -- */

static struct bytes transactional_id_of(const struct op *op)
{
    return ((const struct message_op *)op)->args.txn.id;
}

/* Check @op, which adds partitions to a transaction. A group's offsets are checked when they are
 * committed, because @op names only the partition of the coordinator. */
static enum status authorize_partitions(const struct op *op,
                                        struct acl_action action,
                                        struct pyr_error *reterr)
{
    const struct wire_txn *args = &((const struct message_op *)op)->args.txn;
    enum status status = op_check_acl(op, action, reterr);

    for (uint32_t index = 0; index < args->partition_count && status == STATUS_OK; index++) {
        int32_t number = 0;
        const struct topic_id id = cluster_log_topic(&args->partitions[index].log, &number);
        const struct view_topic *topic = view_topic_by_id(service_metadata(op->origin), &id);
        if (topic && !cluster_topic_has_coordinators(topic->name)) {
            status = op_check_acl(op, op_permission(OP_PRODUCE, topic->name), reterr);
        }
    }
    return status;
}

#define ON_COORDINATOR .start_on = txn_enqueue, .resource_name = transactional_id_of

static const struct op_handler txn_handlers[] = {
    {OP_TXN_INIT, ON_COORDINATOR},
    {OP_TXN_ADD, ON_COORDINATOR, .authorize = authorize_partitions},
    {OP_TXN_END, ON_COORDINATOR},
    {OP_TXN_VERIFY, ON_COORDINATOR},
    {OP_TXN_DESCRIBE, ON_COORDINATOR},
    {OP_TXN_ABORT, ON_COORDINATOR},
    {OP_TXN_DELETE, ON_COORDINATOR},
    {OP_TXN_LIST, .start_on = txn_enqueue},
    {OP_TXN_LOSS, .start_on = txn_enqueue},
    {OP_TXN_MARKER, .start_on = txn_marker_start},
    {OP_PRODUCER_LIST, .start_on = producer_list_start},
};

/* -- Writes -- */

static bool admit_txn_write(struct hosted_partition *hosted, void *, struct produce_op *produce)
{
    const struct batch_header *header = &produce->validation.header;

    if (!batch_is_transactional(header)) {
        return false;
    }
    produce->txn.producer_id = header->producer_id;
    produce->txn.producer_epoch = header->producer_epoch;
    txn_verify(hosted, &produce->op, &produce->txn, produce_enqueue);
    return true;
}

static void append_waiting_markers(struct hosted_partition *hosted, void *state)
{
    txn_append_markers(hosted, state);
}

/* -- State -- */

struct txn_host *txn_host_of(const struct hosted_partition *hosted)
{
    return ((const struct txn_partition *)feature_state(hosted, &txn_feature))->coordinator;
}

/* Any replica can become the leader of an open transaction, so each has the state. */
static enum pyr_err open_txns(struct hosted_partition *hosted, struct pyr_error *reterr)
{
    struct broker_shard *broker = hosted->broker;
    struct txn_partition *txns = feature_create_state(hosted, &txn_feature, reterr);
    if (!txns) {
        return PYR_ERR_NO_MEMORY;
    }
    txns->hash_seed = prng_next(&broker->prng);
    if (!hosted_is_of_topic(hosted, TXN_TOPIC)) {
        return PYR_OK;
    }
    txns->coordinator = io_alloc(broker->io, sizeof *txns->coordinator, alignof(struct txn_host));
    if (!txns->coordinator) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating the coordinator of '%s'",
                       hosted->name);
    }
    return coordinator_host_open(&txns->coordinator->host, &txn_coordinator, hosted, reterr);
}

static bool poll_txns(struct hosted_partition *hosted, void *state)
{
    struct txn_partition *txns = state;
    bool needs_poll = txn_partition_poll(hosted, txns);

    needs_poll |= txn_loss_poll(hosted, txns);
    return (txns->coordinator && coordinator_host_poll(&txns->coordinator->host)) || needs_poll;
}

static bool allows_loss(const struct hosted_partition *hosted, const void *state)
{
    return !txn_loss_is_pending(hosted, state); /* TXC-5 */
}

static void stop_txns(struct hosted_partition *hosted, void *state)
{
    struct txn_partition *txns = state;

    txn_fail_markers(hosted, txns);
    if (txns->coordinator) {
        coordinator_host_stop(&txns->coordinator->host);
    }
}

static void close_txns(struct hosted_partition *hosted, void *state)
{
    struct txn_partition *txns = state;
    ASSERT(list_is_empty(&txns->verifications) && !txns->suspect && !txns->notice);
    ASSERT(list_is_empty(&txns->markers_to_append) && list_is_empty(&txns->markers_to_commit));

    if (txns->coordinator) {
        coordinator_host_close(&txns->coordinator->host);
    }
    io_free(hosted->broker->io, txns->coordinator);
    io_free(hosted->broker->io, txns->leases);
}

static void report_txns(const struct hosted_partition *,
                        const void *state,
                        struct stats_summary *summary)
{
    const struct txn_host *coordinator = ((const struct txn_partition *)state)->coordinator;

    if (coordinator && coordinator_host_is_serving(&coordinator->host)) {
        summary->txn_ids += coordinator->table.rows.count;
        summary->txn_open += coordinator->table.open_count;
    }
}

const struct feature txn_feature = {
    .handlers = txn_handlers,
    .handler_count = COUNT_OF(txn_handlers),
    .partition_bytes = sizeof(struct txn_partition),
    .open = open_txns,
    .poll = poll_txns,
    .stop = stop_txns,
    .close = close_txns,
    .allows_loss = allows_loss,
    .report = report_txns,
    .admit_write = admit_txn_write,
    .between_writes = append_waiting_markers,
};
