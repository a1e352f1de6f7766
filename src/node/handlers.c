/* SPDX-License-Identifier: Apache-2.0 */
#include "node/handlers.h"

#include "node/controller/metadata_manager.h"
#include "node/data/disk_trim.h"
#include "node/data/fetch.h"
#include "node/data/produce.h"
#include "node/replica/damage.h"
#include "node/replica/leadership.h"
#include "node/service/settings.h"
#include "node/service/slow_queries.h"
#include "node/shard/feature_level.h"

static void metadata_start(struct broker_shard *broker, struct op *op)
{
    struct metadata_op *metadata = (struct metadata_op *)op;

    metadata->read(metadata, broker);
    op_complete(broker, op, op->status);
}

static const struct op_handler node_handlers[] = {
    {OP_PRODUCE, .start_on = produce_start, .cancel = produce_cancel},
    {OP_RAISE_TOKEN, .start_on = produce_start, .cancel = produce_cancel},
    {OP_DELETE_RECORDS, .start_on = produce_start, .cancel = produce_cancel},
    {OP_DISK_TRIM, .start_on = disk_trim_start},
    {OP_ACCEPT_LOSS, .start_on = accept_loss_start},
    {OP_FILL_LOSS, .start_on = fill_loss_start},
    {OP_FETCH, .start_on = fetch_start, .cancel = fetch_cancel},
    {OP_FIND_OFFSET, .start_on = list_offsets_start},
    {OP_PRODUCER_ID, .start = producer_id_start},
    {OP_ALLOCATE_IDS, .start = controller_enqueue, .evaluate = producer_ids_allocate},
    {OP_TOPIC_CREATE, .start = forwarder_start, .evaluate = controller_change_topic},
    {OP_TOPIC_ALTER, .start = forwarder_start, .evaluate = controller_change_topic},
    {OP_TOPIC_DELETE, .start = forwarder_start, .evaluate = controller_change_topic},
    {OP_TOPIC_RESTORE, .start = forwarder_start, .evaluate = controller_change_topic},
    {OP_REASSIGN, .start = forwarder_start, .evaluate = controller_reassign},
    {OP_FORCE_RECONFIGURE, .start_on = force_reconfigure_start},
    {OP_PARTITION_RECREATE, .start = controller_enqueue, .evaluate = controller_recreate_partition},
    {OP_PARTITION_SALVAGE, .start = controller_enqueue, .evaluate = controller_salvage_partition},
    {OP_LEADER_MOVE, .start_on = leader_move_start},
    {OP_LEADER_REQUEST, .start = leader_request_start},
    {OP_DECOMMISSION, .start = controller_enqueue, .evaluate = node_list_decommission},
    {OP_NODE_ADD, .start = controller_enqueue, .evaluate = node_list_add},
    {OP_METADATA_CHANGE, .start = forwarder_serve},
    {OP_CLUSTER_UPGRADE, .start = controller_enqueue, .evaluate = feature_level_raise},
    {OP_METADATA, .start = metadata_start},
    {OP_CONFIG_ALTER, .start = forwarder_start, .evaluate = controller_change_config},
    {OP_CONFIG_LIST, .start = controller_list_config},
    {OP_GROUP_CONFIG_ALTER, .start = forwarder_start, .evaluate = controller_change_config},
    {OP_QUERY_LOG, .start = slow_queries_start},
    {OP_ACCESS_ALTER, .start = forwarder_start, .evaluate = controller_change_access},
    {OP_ACCESS_LIST, .start = access_list_start},
    {OP_LOGIN, .start = login_start},
};

void node_bind_handlers(struct broker_shard *broker)
{
    service_bind_handlers(broker, node_handlers, COUNT_OF(node_handlers));
}
