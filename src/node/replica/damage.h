/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the damage that a replica has found in its log, and what has become of it. Records of
 * which no copy exists are dropped only on request, or if storage.accept_loss is set.
 */
#pragma once

#include "base/time_units.h"
#include "node/replica/lifecycle.h"
#include "node/shard/hosted_partition.h"

#define WAL_LOST_WARNING_NS (NS_PER_S * 24 * 3600)

/** Log the repairs and losses of @hosted that are not in @logged, and update the node's health. */
void damage_report(struct hosted_partition *hosted, struct logged_events *logged);

/** Run OP_ACCEPT_LOSS. */
void accept_loss_start(struct hosted_partition *hosted, struct op *op);

/** Run OP_FILL_LOSS. */
void fill_loss_start(struct hosted_partition *hosted, struct op *op);
