/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the corruption that a replica has found in its log, and whether it was repaired. Records
 * of which no replica has an intact copy are dropped only on request, or if storage.accept_loss is
 * set.
 */
#pragma once

#include "base/time_units.h"
#include "node/replica/lifecycle.h"
#include "node/shard/hosted_partition.h"

#define WAL_LOST_WARNING_NS (NS_PER_S * 24 * 3600)

/** Log the repairs and data losses of @hosted that have happened since @logged was last updated,
 * and update the node's health status. */
void damage_report(struct hosted_partition *hosted, struct logged_events *logged);

/** If storage.accept_loss is set, give up the damaged records of @hosted that have no copy. */
void damage_accept_by_setting(struct hosted_partition *hosted);

/** Run OP_ACCEPT_LOSS, with which an operator agrees to drop the damaged records of which no
 * replica has an intact copy. */
void accept_loss_start(struct hosted_partition *hosted, struct op *op);

/** Run OP_FILL_LOSS, which replaces damaged records with the copies that a client has read from a
 * backup. */
void fill_loss_start(struct hosted_partition *hosted, struct op *op);
