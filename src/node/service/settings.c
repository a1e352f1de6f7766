/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/settings.h"

#include "base/time_units.h"
#include "node/internal.h"
#include "node/service/op.h"
#include "node/shard/metadata_view.h"
#include "partition/lifecycle.h"

struct cluster_topic service_default_topic(struct broker_shard *broker)
{
    const struct metadata_view *view = service_metadata(broker);
    const struct topic_defaults defaults =
        cluster_config_topic_defaults(&view->config, broker->node->topic_defaults);
    return topic_from_defaults(&defaults, view->node_count);
}

int64_t service_setting(struct broker_shard *broker, enum cluster_config_key key)
{
    int64_t own = broker->node->config.numbers[key];
    const _Atomic bool *is_deploying = broker->node->is_deploying;

    if (key == CLUSTER_CONFIG_AUTO_CREATE && is_deploying && *is_deploying) {
        return 0;
    }
    if (key >= CLUSTER_CONFIG_TOPIC) {
        const struct cluster_topic topic = service_default_topic(broker);
        own = topic_config_number(&topic, (enum topic_config)(key - CLUSTER_CONFIG_TOPIC));
    }
    return cluster_config_or(&service_metadata(broker)->config, key, own);
}

const char *service_kafka_address(struct broker_shard *broker)
{
    const char *own = broker->node->kafka_address;

    return view_kafka_address(service_metadata(broker), own ? own : "");
}

struct topic_config_value service_setting_text(struct broker_shard *broker,
                                               enum cluster_config_key key,
                                               bool for_kafka)
{
    return key == CLUSTER_CONFIG_KAFKA_ADDRESS
               ? topic_config_text(bytes_of_text(service_kafka_address(broker)))
               : cluster_config_format(key, service_setting(broker, key), for_kafka);
}

struct group_config service_group_config(struct broker_shard *broker, struct bytes group)
{
    const struct metadata_view *view = service_metadata(broker);
    return group_config_resolve(view_group_config(view, group).overrides, &view->config,
                                &broker->node->config);
}

uint64_t service_shard_share(struct broker_shard *broker, enum cluster_config_key key)
{
    uint32_t shards = broker->node->dir->shards;
    return ((uint64_t)service_setting(broker, key) + shards - 1) / shards;
}

void service_apply_settings(struct broker_shard *broker)
{
    struct broker_tracing *tracing = &broker->tracing.options;

    shard_set_rates(broker->shard, service_shard_share(broker, CLUSTER_CONFIG_COMPACTION_RATE),
                    service_shard_share(broker, CLUSTER_CONFIG_SCRUB_RATE));
    tracing->slow_ns =
        (uint64_t)service_setting(broker, CLUSTER_CONFIG_SLOW_REQUEST_MS) * NS_PER_MS;
    tracing->sample_one_in = (uint32_t)service_setting(broker, CLUSTER_CONFIG_SAMPLE_ONE_IN);
}

bool settings_check_controller(struct broker_shard *broker, struct op *op)
{
    if (service_controller_has_lease(broker)) {
        return true;
    }
    op->leader = service_metadata(broker)->controller;
    op_fail_as(broker, op, STATUS_NOT_LEADER, "this node is not the controller");
    return false;
}
