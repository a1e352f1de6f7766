/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's feature level decides which formats its nodes may write.
 *
 * The level is part of the cluster's record in the metadata log, and never falls. A new cluster
 * starts at the highest level that its nodes support. After an upgrade, an operator raises it, and
 * until then every node can return to the old version.
 *
 * A node opens no data directory below FEATURE_LEVEL_MIN, and has no protocol version in common
 * with a node that is limited to such a level. A new format needs a new level and a new protocol
 * version (feature_level_of_version), and must not be written until service_has_feature() returns
 * true.
 *
 * Three checks keep an old program away from the formats of a higher level. Each node copies the
 * level to its identity file, with which the old program does not start. Nodes refuse the old
 * program's connections and send it no records. And it cannot apply the cluster's record.
 *
 * Invariants:
 *   FLV-1  the feature level rises only while every registered node is up and supports the new one
 *   FLV-2  a node sends no records to a peer that does not support the cluster's feature level
 *
 * Threads: any.
 */
#pragma once

#include "node/shard/node.h"

/** Return whether the cluster has reached @level. A node that has just joined cannot tell before
 * its metadata is ready (view_is_ready), and returns false. */
bool service_has_feature(const struct broker_shard *broker, enum feature_level level);

/** Return whether @node may work with a peer whose highest protocol version is @version. */
bool feature_level_admits(const struct broker_node *node, uint32_t version);

/** Return the highest level of a node whose highest protocol version is @version. */
enum feature_level feature_level_of_version(uint32_t version);
