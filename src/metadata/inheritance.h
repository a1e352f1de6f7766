/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes changed defaults on to the topics that have not set their own values, as in Kafka.
 *
 * A default comes from a cluster setting, or else from the configuration of the controller's node.
 * The controller walks over all topics, a few at a time, and rewrites the records that are
 * outdated. It repeats this until a whole pass finds nothing to do in unchanged metadata. So the
 * same mechanism covers a new setting, a restart with another configuration, a restored topic, and
 * a failover in the middle of a pass.
 *
 * A topic keeps its value if the default conflicts with its other settings; for example, a table
 * stays compacted. Replica counts, quorums and internal topics never follow the defaults.
 *
 * Threads: the controller's thread.
 */
#pragma once

#include "metadata/topics.h"

/* The progress of the controller's walk. Zero it before the first use. */
struct inheritance {
    char after[TOPIC_NAME_BYTES_MAX + 1]; /* The last topic checked; empty between passes. */
    /* The end of the metadata log when the last pass began, or -1 if that pass found work. */
    int64_t checked_end;
};

/** Check the next topics, and store in @ret_result the batch that updates them. Return the number
 * of topics in it; ret_result->topic is the last. The batch may fail to commit. */
uint32_t inheritance_continue(struct inheritance *walk,
                              const struct controller_ctx *ctx,
                              struct controller_result *ret_result);

/** Return whether the walk will leave the topic @id with another value for @key than the default,
 * although the topic has not set one. */
bool inheritance_keeps_value(const struct controller_ctx *ctx,
                             const struct topic_id *id,
                             enum topic_config key);
