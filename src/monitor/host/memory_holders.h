/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells operators who holds the node's memory (io/budget.h).
 *
 * Producers are stored with only the number of their account. If an account has nothing else, a
 * follower or a restarted node does not know its name. Shard 0 finds it by hashing the names of the
 * users in the cluster metadata. Any other such account is shown as a number.
 */
#pragma once

#include "stats/snapshot.h"

struct broker_shard;

struct memory_holders {
    uint64_t refusals; /* The budget's count at the last check. */
};

/** On shard 0, name the largest accounts, and raise a warning if the budget has refused anything
 * since the last call. @state is a struct memory_holders. */
void memory_holders_check(struct broker_shard *broker, void *state);

/** Set the fields of @shard that describe the budget and its largest account. */
void memory_holders_describe(struct broker_shard *broker, struct reported_shard *shard);
