/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the server calls to publish a shard's statistics.
 */
#pragma once

#include "stats/snapshot.h"

struct broker_shard;

/** Update this shard's counters, which must be those of @slot, and publish its rows if due. */
void broker_collect_stats(struct broker_shard *broker, struct stats_slot *slot);
