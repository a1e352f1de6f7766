/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The settings of a Kafka broker that have a true value on a node, but cannot be changed while it
 * runs. DescribeConfigs reports them as read-only. A setting that has no counterpart, such as the
 * size of a thread pool, is left out rather than given a made-up value.
 */
#pragma once

#include "metadata/topics.h"
#include "protocol/kafka/call.h"

enum { KAFKA_FACTS_MAX = 85 };

struct kafka_fact {
    const char *name;
    struct bytes value; /* May be null. */
    enum topic_config_type type;
};

struct kafka_facts {
    struct kafka_call *call;
    struct kafka_fact rows[KAFKA_FACTS_MAX];
    uint32_t count;
};

/** Return the facts about this node, whose new topics are like @defaults. They last as long as
 * @call. */
const struct kafka_facts *kafka_broker_facts(struct kafka_call *call,
                                             const struct cluster_topic *defaults);
