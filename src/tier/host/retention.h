/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies retention.ms and retention.bytes to the uploaded records, by raising the start of the
 * tier mark past whole objects. The next manifest drops those objects, and collect.h then deletes
 * them.
 */
#pragma once

#include "tier/host/tier.h"

/* Trims once, or sets leader->expiry_ns. */
extern const struct task_kind tier_retention_task;

/** Return whether the committed @mark has uploaded records, and @leader knows their size. */
bool tier_has_uploaded_records(const struct tier_leader *leader, const struct tier_mark *mark);
