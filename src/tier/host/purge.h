/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller deletes all keys of a tiered topic that can no longer be restored, one topic at a
 * time. Keys of a topic that the metadata does not list are left alone, because it may yet be
 * attached. The metadata is the only record of progress, so a new controller starts over.
 */
#pragma once

#include "metadata/topics.h"
#include "node/broker_shard.h"

/** On the controller, start to purge a topic if one needs that. */
void tier_purge_poll(struct broker_shard *broker);

/** If all objects of a topic are deleted, build the metadata @change that records this. */
enum pyr_err tier_finish_purge(struct broker_shard *broker,
                               const struct controller_ctx *ctx,
                               struct controller_result *change,
                               struct pyr_error *reterr);
