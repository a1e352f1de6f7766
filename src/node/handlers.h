/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handlers of the operations in wire/ops.def that belong to no feature.
 */
#pragma once

struct broker_shard;

/** Make @broker run those operations. */
void node_bind_handlers(struct broker_shard *broker);
