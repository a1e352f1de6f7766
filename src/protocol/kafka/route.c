/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/metadata_view.h"
#include "protocol/kafka/call.h"

int16_t kafka_route(struct kafka_call *call, struct op *op, struct bytes topic, int32_t index)
{
    const struct metadata_view *view = service_metadata(call->broker);
    const struct view_partition *partition = view_partition(view_topic_by_name(view, topic), index);
    if (!partition) {
        /* A node that may lack a topic must not tell a client that the topic does not exist. */
        return view_is_ready(view) && view->is_current ? KAFKA_UNKNOWN_TOPIC_OR_PARTITION
                                                       : KAFKA_NOT_LEADER_OR_FOLLOWER;
    }
    op->log = partition->log;
    op->shard_key = partition->shard_key;
    return KAFKA_NONE;
}
