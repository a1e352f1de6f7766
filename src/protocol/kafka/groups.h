/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the handlers of the group and offset APIs share. Kafka's clients use the same coordinators
 * and the same `__offsets` topic as native clients.
 */
#pragma once

#include "group/host/ops.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/call.h"

/** Return whether groups.protocols lets clients use groups of @kind. If not, set *@ret_error. */
bool kafka_check_protocol(struct kafka_call *call, enum group_kind kind, int16_t *ret_error);

/** Return the topic `__offsets` in @view, or NULL if it has not been created. */
const struct view_topic *kafka_offsets_topic(const struct metadata_view *view);

/** Return the partition of the internal @topic whose leader coordinates @key, a group's name or a
 * transactional id. Return NULL if the topic has not been created. */
const struct view_partition *kafka_coordinator_partition(const struct metadata_view *view,
                                                         const char *topic,
                                                         struct bytes key);

/** If this node finds the internal @topic missing, submit its creation and return that operation.
 * Otherwise return NULL. */
struct op *kafka_create_internal_topic(struct kafka_call *call, const char *topic);

/** Return a new operation of @kind for the coordinator of @group, and set @ret_error to KAFKA_NONE.
 * If the group name is invalid or this node cannot be the coordinator, set @ret_error and return
 * NULL. If a request names many groups, the caller must bound its memory use: as each operation
 * completes, copy any large result and release the operation at once. */
struct group_op *kafka_group_op(struct kafka_call *call,
                                enum op_kind kind,
                                struct bytes group,
                                int16_t *ret_error);

/** Return the error code for the completed group operation @op. */
int16_t kafka_group_error(const struct op *op);

/** A kafka_op_fn that stores the error code of the group operation @op in the int16_t at @ctx. */
void kafka_store_group_error(struct kafka_call *call, struct op *op, void *ctx);

/** Return Kafka's name for @state in a group of @kind. */
struct bytes kafka_group_state_name(enum group_kind kind, enum group_state state);

/** Return the message for the description of a @group that does not exist. */
struct bytes kafka_group_not_found(struct kafka_call *call, struct bytes group);
