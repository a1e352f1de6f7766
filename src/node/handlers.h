/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers of the operations in wire/ops.def that belong to no feature.
 */
#pragma once

struct broker_shard;

/** Register the handlers of the node's built-in operations with @broker. */
void node_bind_handlers(struct broker_shard *broker);
