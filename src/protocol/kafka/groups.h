/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the handlers of the group and offset APIs share. Kafka's clients use the same coordinators
 * and the same `__offsets` topic as native clients.
 */
#ifndef KAFKA_GROUPS_H
#define KAFKA_GROUPS_H

#include "node/service/group_ops.h"
#include "node/service/metadata_view.h"
#include "protocol/kafka/call.h"

/* Starts the work for element @index of the array in a request. */
typedef void kafka_element_fn(struct kafka_call *call, uint32_t index);

/** Return the topic `__offsets` in @view, or NULL if it has not been created. */
const struct view_topic *kafka_offsets_topic(const struct metadata_view *view);

/** Return a new operation of @kind that is addressed to the coordinator of @group, and store
 * KAFKA_NONE in @ret_error. If the name is invalid or this node cannot be the coordinator, store
 * the error code and return NULL. */
struct group_op *kafka_group_op(struct kafka_call *call,
                                enum op_kind kind,
                                struct bytes group,
                                int16_t *ret_error);

/** Return the error code for the completed group operation @op. */
int16_t kafka_group_error(const struct op *op);

/** Call @start for each of @count elements, with only a few operations pending at a time. To bound
 * the memory of the request, callbacks must copy large results and release them at once. This uses
 * call->state. */
void kafka_group_for_each(struct kafka_call *call, uint32_t count, kafka_element_fn *start);

#endif /* KAFKA_GROUPS_H */
