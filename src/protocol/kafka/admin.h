/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the handlers of the administrative APIs share: topics.c, configs.c, replicas.c and
 * access.c.
 *
 * A handler checks what is particular to Kafka's request, and submits one struct topic_op for each
 * topic or partition. The controller checks the rest.
 */
#pragma once

#include "node/service/admin_ops.h"
#include "node/shard/metadata_view.h"
#include "protocol/kafka/call.h"

/* The name under which Kafka's APIs know the metadata log. */
#define KAFKA_METADATA_TOPIC "__cluster_metadata"

/* The result for one topic or partition. Both fields point into the response. */
struct kafka_outcome {
    int16_t *code;
    struct bytes *message;
};

#define KAFKA_OUTCOME(row) ((struct kafka_outcome){&(row)->error_code, &(row)->error_message})

/* Where the value of a configuration comes from. */
enum kafka_config_source {
    KAFKA_SOURCE_TOPIC = 1,
    KAFKA_SOURCE_BROKER = 2, /* A cluster setting for one node. */
    KAFKA_SOURCE_CLUSTER = 3,
    KAFKA_SOURCE_NODE = 4,
    KAFKA_SOURCE_BUILT_IN = 5,
    KAFKA_SOURCE_GROUP = 8,
};

/** Set @outcome to the error @code and @message, and return false. @message is not copied, so it
 * must stay valid until the response is sent. */
bool kafka_reject(struct kafka_outcome outcome, int16_t code, const char *message);

/** Return whether the client may run an operation of @kind on the resource @name. If not,
 * record the refusal and set @outcome. */
bool kafka_check(struct kafka_call *call,
                 enum op_kind kind,
                 struct bytes name,
                 struct kafka_outcome outcome);

/** Set @outcome to the result of the completed @op. */
void kafka_report(struct kafka_outcome outcome, const struct topic_op *op);

/** Set @outcome to the error for a topic or partition that is missing from this node's copy of the
 * cluster metadata. */
void kafka_report_missing(struct kafka_call *call, struct kafka_outcome outcome);

/** Return a new operation of @kind on the topic @name, for a request with @timeout_ms. */
struct topic_op *kafka_topic_op(struct kafka_call *call,
                                enum op_kind kind,
                                struct bytes name,
                                int32_t timeout_ms);

/** Return whether @name could be the name of a topic that a client may change. If not, set
 * @outcome. */
bool kafka_check_name(struct kafka_call *call, struct bytes name, struct kafka_outcome outcome);

/** Return, for each of the @count @keys, how often it occurs. Only the first occurrence gets that
 * number, and the later ones get 0. */
const uint32_t *kafka_count_keys(struct kafka_call *call, const struct bytes *keys, uint32_t count);

/** Give @op space for the replicas of @count partitions. */
void kafka_assign_begin(struct kafka_call *call, struct topic_op *op, uint32_t count);

/** Assign partition @index of the topic in @op to the @count nodes in @ids. The caller must have
 * called kafka_assign_begin. If @count is out of range or differs between partitions,
 * store the error in @outcome and return false. */
bool kafka_assign(struct kafka_call *call,
                  struct topic_op *op,
                  uint32_t index,
                  const int32_t *ids,
                  uint32_t count,
                  struct kafka_outcome outcome);

/** Return whether responses list the configuration @key for @topic. If so, store where its value
 * comes from (enum kafka_config_source) in *@ret_source. */
bool kafka_config_source(const struct cluster_topic *topic,
                         enum topic_config key,
                         int8_t *ret_source);

/** List the supported and the enabled features in the ApiVersions response of @call. */
void kafka_list_features(struct kafka_call *call);
