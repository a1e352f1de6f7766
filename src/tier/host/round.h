/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An upload round stores some objects and index pages, stores a manifest that lists them, confirms
 * that the cluster still owns the store, and proposes a tier mark that names the manifest.
 *
 * A round may fail or be canceled at any point. Its next attempt starts again from the committed
 * mark, with new stamps, and the garbage collector deletes what it has left behind.
 */
#pragma once

#include "node/feature/task.h"
#include "node/shard/hosted_partition.h"
#include "record/tier_mark.h"

struct tier_leader;

/* The uploads of a shard. */
struct tier_uploads {
    struct task_gate rounds;
    uint64_t bytes;           /* The objects that are being filled or sent. */
    struct task_queue memory; /* The rounds that wait for `bytes` to fall. */
};

extern const struct task_kind tier_round_task;

/** Return TASK_NEXT unless @stamp, found in the store, is from this cluster and newer than the
 * leader of @task. That leader was deposed or rolled back, so it steps down to campaign for a
 * higher epoch, and the task fails. */
enum task_result tier_check_stamp(struct task *task, struct tier_stamp stamp);

/** Return whether an object should be uploaded from the record offset @from. If so, it may extend
 * to the raw offset *@ret_limit. */
bool tier_object_is_due(const struct tier_leader *leader, int64_t from, int64_t *ret_limit);

/** Return the topic's settings as a manifest stores them. They are in broker->rows, which sending
 * any message overwrites. */
struct bytes tier_settings_text(const struct hosted_partition *hosted);
