/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ADMIN message: a call (leader_call.h) that carries a struct topic_op to the controller.
 * controller/forwarder.h makes such calls.
 */
#pragma once

#include "node/service/admin_ops.h"

/** Return the field `action` of the ADMIN message that forwards an operation of @kind. */
uint8_t admin_action_of(enum op_kind kind);

/** Make the zeroed @op the controller's copy of the forwarded @request, whose strings and arrays
 * must outlive it. Return false if the request is invalid. */
bool admin_call_init_copy(struct op *op, const struct wire_admin *request);

/** Add the results of the completed copy @op to @response, which then points into @memory. */
void admin_call_fill_response(const struct op *op,
                              struct metadata_encoded_record *memory,
                              struct wire_admin_response *response);
