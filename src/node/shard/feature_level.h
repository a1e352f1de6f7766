/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's feature level decides which formats its nodes may write.
 *
 * The level is part of the cluster's record in the metadata log, and never decreases. A new cluster
 * starts at the highest level that its nodes support. After an upgrade, an operator raises it, and
 * until then every node can return to the old version.
 *
 * A node refuses to open a data directory whose level is below FEATURE_LEVEL_MIN. It also cannot
 * talk to a node that supports only such levels, because the two have no protocol version in
 * common. A new format needs a new level and a new protocol version (feature_level_of_version), and
 * must not be written until service_has_feature() returns true.
 *
 * Three checks keep an old version of the program away from the formats of a higher level. First,
 * each node copies the level to its identity file, and the old version refuses to start with that
 * file. Second, the other nodes refuse its connections and send it no records. Third, it cannot
 * apply the cluster's record in the metadata log.
 *
 * Invariants:
 *   FLV-1  the feature level rises only while every registered node is up and supports the new one
 *   FLV-2  a node sends no records to a peer that does not support the cluster's feature level
 *
 * Threads: any.
 */
#pragma once

#include "node/shard/node.h"

/** Return whether the cluster's feature level is at least @level. On a node that has just joined,
 * this may return false until the node has loaded the cluster metadata (view_is_ready). */
bool service_has_feature(const struct broker_shard *broker, enum feature_level level);

/** Return whether a peer whose highest protocol version is @version supports the cluster's feature
 * level, as @node knows it. */
bool feature_level_admits(const struct broker_node *node, uint32_t version);

/** Return the highest feature level that a node supports if its highest protocol version is
 * @version. */
enum feature_level feature_level_of_version(uint32_t version);
