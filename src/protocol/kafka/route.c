/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shard/metadata_view.h"
#include "protocol/kafka/call.h"

bool kafka_may(struct kafka_call *call, enum op_kind kind, struct bytes name)
{
    return session_may(call->session, call->broker, op_permission(kind, name));
}

int16_t kafka_authorize(struct kafka_call *call, enum op_kind kind, struct bytes name)
{
    const struct acl_action action = op_permission(kind, name);
    enum status status = session_check(call->session, action, nullptr);
    bool has_coordinator = action.resource == ACL_GROUP || action.resource == ACL_TRANSACTIONAL_ID;
    return (int16_t)(status == STATUS_BUSY && has_coordinator ? KAFKA_NOT_COORDINATOR
                                                              : kafka_error_of(status));
}

int16_t kafka_route(struct kafka_call *call, struct op *op, struct bytes topic, int32_t index)
{
    const struct view_topic *known = view_topic_by_name(service_metadata(call->broker), topic);

    return kafka_route_to(call, op, topic, view_partition(known, index));
}

int16_t kafka_route_to(struct kafka_call *call,
                       struct op *op,
                       struct bytes topic,
                       const struct view_partition *partition)
{
    const struct metadata_view *view = service_metadata(call->broker);
    /* As in Kafka, a missing permission is reported before a missing partition. If the partition
     * exists, the service checks the operation itself. */
    bool checks_op = !partition && op_permission(op->kind, topic).resource == ACL_TOPIC;
    int16_t refusal = kafka_authorize(call, checks_op ? op->kind : OP_METADATA, topic);
    if (refusal != KAFKA_NONE) {
        return refusal;
    }
    if (!partition) {
        /* A node whose metadata may be out of date must not tell a client that the topic does not
         * exist. */
        return view_is_ready(view) && view->is_current ? KAFKA_UNKNOWN_TOPIC_OR_PARTITION
                                                       : KAFKA_NOT_LEADER_OR_FOLLOWER;
    }
    op->log = partition->log;
    op->shard_key = partition->shard_key;
    return KAFKA_NONE;
}

struct bytes kafka_name_of_id(struct kafka_call *call, struct kafka_uuid id)
{
    struct topic_id wanted;
    memcpy(wanted.value, id.value, TOPIC_ID_BYTES);
    const struct view_topic *topic = view_topic_by_id(service_metadata(call->broker), &wanted);

    return topic ? kafka_copy(call, view_kafka_name(topic->name)) : (struct bytes){0};
}

struct kafka_partition_set kafka_partition_set_create(struct kafka_call *call, uint32_t count)
{
    uint32_t slot_count = (2 * count) + 1;

    return (struct kafka_partition_set){kafka_alloc(call, slot_count, sizeof(void *)), slot_count};
}

bool kafka_partition_set_add(struct kafka_partition_set set, const struct view_partition *partition)
{
    if (!partition) {
        return true;
    }
    uint32_t hash = (uint32_t)(((uintptr_t)partition * UINT64_C(0x9e3779b97f4a7c15)) >> 32);
    uint32_t at = hash % set.slot_count;
    while (set.slots[at] && set.slots[at] != partition) {
        at = (at + 1) % set.slot_count;
    }
    bool is_new = !set.slots[at];
    set.slots[at] = partition;
    return is_new;
}
