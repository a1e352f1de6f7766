/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The nodes' part of `pyralog cluster attach` (admin/attach/attach.h).
 *
 * The leader of a new, attached partition fills its log with empty batches up to the end of the
 * saved records, trims them away, and commits a mark that names the saved manifest. The log is the
 * only record of progress, so any later leader can continue.
 *
 * A tiered partition that was recreated after the loss of all its replicas gets its uploaded
 * records back in the same way, from its newest manifest.
 */
#pragma once

#include "node/feature/task.h"
#include "node/shard/hosted_partition.h"

extern const struct task_kind tier_attach_task;

/** Return whether @hosted must not serve clients yet, because it lacks its saved offsets. */
bool tier_is_attaching(const struct hosted_partition *hosted);

/** Write the topic's name and settings to @out, as the tail of a manifest. 2 KiB is enough. Return
 * the size, or 0 if this node's metadata lacks the topic. */
size_t tier_describe_topic(const struct hosted_partition *hosted, struct bytes_mut out);
