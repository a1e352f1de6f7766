/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Binds transactions to the node: their operations, permissions and state.
 */
#include "txn/host/coordinator.h"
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
    {OP_TXN_LIST, .start_on = txn_enqueue},
    {OP_TXN_MARKER, .start_on = txn_marker_start},
    {OP_PRODUCER_LIST, .start_on = producer_list_start},
};

const struct feature txn_feature = {
    .handlers = txn_handlers,
    .handler_count = COUNT_OF(txn_handlers),
};
