/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Garbage collection in the object store. Only this and purge.h delete objects.
 *
 * A partition's leader lists the partition's keys, and deletes those that are older than the
 * committed manifest and are not referenced by it (TIR-4). This one rule covers retention, trims,
 * replaced manifests and failed uploads. A shard collects for one partition at a time.
 *
 * Invariants:
 *   TIR-4  A key of an existing topic is deleted only if a committed manifest with a higher stamp
 *          does not reference it. No later manifest can (TIR-3), so a late DELETE is harmless.
 *   TIR-5  The manifest with the highest stamp is complete, even if its mark never committed.
 */
#pragma once

#include "tier/host/tier.h"

/* One pass over a partition's keys. */
extern const struct task_kind tier_collect_task;

/** Return whether @leader has yet to collect for the manifest of the committed @mark. */
bool tier_has_garbage(const struct tier_leader *leader, const struct tier_mark *mark);
