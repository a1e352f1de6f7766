/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a shard reads the node's read-only copy of the cluster metadata (metadata/view.h).
 */
#pragma once

#include "metadata/view.h"

struct broker_shard;

/** Return this node's newest read-only copy of the cluster metadata, never NULL (VIW-1). Call this
 * on the thread of @broker. */
const struct metadata_view *service_metadata(struct broker_shard *broker);

/** Return whether this node is the controller and holds the leader lease, so that no other node can
 * have created a topic that this node's metadata lacks. Always false except on shard 0. */
bool service_controller_has_lease(struct broker_shard *broker);
