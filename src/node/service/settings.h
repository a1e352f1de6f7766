/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the cluster settings (metadata/cluster_config.h) that are in effect on this node. A value
 * that is set for the cluster overrides the node's own configuration.
 *
 * Threads: the shard's thread.
 */
#pragma once

#include "metadata/group_config.h"
#include "node/service/service.h"

/** Return the value of @key: the cluster's if it is set, and otherwise this node's own. */
int64_t service_setting(struct broker_shard *broker, enum cluster_config_key key);

/** Return one shard's share of the node-wide limit that the setting @key defines, rounded up. */
uint64_t service_shard_share(struct broker_shard *broker, enum cluster_config_key key);

/** Like service_setting, but return the value as text, in the syntax of cluster_config_format. */
struct topic_config_value service_setting_text(struct broker_shard *broker,
                                               enum cluster_config_key key,
                                               bool for_kafka);

/** Return the address that this node gives its Kafka clients, or "" if it has none. */
const char *service_kafka_address(struct broker_shard *broker);

/** Return the settings in effect for the consumer group named @group. The name is untrusted input,
 * and the group need not exist. */
struct group_config service_group_config(struct broker_shard *broker, struct bytes group);

/** Return a nameless topic with the settings that a new topic would get. */
struct cluster_topic service_default_topic(struct broker_shard *broker);

/** Apply the current settings for compaction, scrubbing and tracing to @broker. */
void service_apply_settings(struct broker_shard *broker);

/** Return whether this node is the controller, the only node that is sure to have every
 * acknowledged metadata change. If it is not, also fail @op with STATUS_NOT_LEADER. */
bool settings_check_controller(struct broker_shard *broker, struct op *op);
