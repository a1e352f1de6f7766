/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller's housekeeping: purging deleted topics, expiring stored request results, and
 * marking partitions as opened.
 */
#include "base/assert.h"
#include "metadata/topics.h"

/* Requests expired per batch. A batch adds only one, so any excess shrinks. */
enum { FORGOTTEN_MAX = 4 };

enum pyr_err cluster_requests_forget(const struct cluster_desk *desk,
                                     struct cluster_decision *decision,
                                     struct pyr_error *reterr)
{
    uint32_t count = cluster_meta_counts(desk->meta).requests;
    uint32_t count_max = desk->requests_max > 0 ? desk->requests_max : CLUSTER_REQUESTS_MAX;
    struct cluster_request request = {0};
    enum pyr_err err = PYR_OK;
    ASSERT(decision->time_ms >= 0);
    for (int turn = 0; err == PYR_OK && turn < FORGOTTEN_MAX && count >= count_max; turn++) {
        bool is_there = cluster_meta_request_next(desk->meta, &request);
        ASSERT(is_there);
        struct cluster_fact fact = {.kind = CLUSTER_KIND_REQUEST,
                                    .is_retracted = true,
                                    .as.request = request};
        err = cluster_decision_add(decision, &fact, reterr);
        count--;
    }
    return err;
}

/* Add records to @decision that mark its topic as purged and delete the topic's partitions. */
static enum pyr_err add_gone(const struct cluster_desk *desk,
                             struct cluster_decision *decision,
                             struct pyr_error *reterr)
{
    ASSERT(decision->topic.state == CLUSTER_TOPIC_DELETED);
    struct cluster_topic *topic = &decision->topic;
    topic->state = CLUSTER_TOPIC_GONE;
    topic->since_ms = decision->time_ms;
    struct cluster_fact fact = {.kind = CLUSTER_KIND_TOPIC, .as.topic = *topic};
    enum pyr_err err = cluster_decision_add(decision, &fact, reterr);

    struct cluster_partition partition = {.topic = topic->id, .number = -1};
    while (err == PYR_OK && cluster_meta_partition_next(desk->meta, &partition)) {
        fact = (struct cluster_fact){.kind = CLUSTER_KIND_PARTITION,
                                     .is_retracted = true,
                                     .as.partition = partition};
        err = cluster_decision_add(decision, &fact, reterr); /* TOP-3 */
    }
    return err;
}

enum pyr_err cluster_topics_sweep(const struct cluster_desk *desk,
                                  int64_t grace_ms,
                                  struct cluster_decision *ret_decision,
                                  struct pyr_error *reterr)
{
    ASSERT(grace_ms >= 0);

    struct cluster_decision decision;
    cluster_decision_begin(&decision, desk->meta, desk->now_ms, desk->memory);
    enum pyr_err err = PYR_OK;
    struct cluster_topic *topic = &decision.topic;
    if (cluster_meta_topic_waiting(desk->meta, CLUSTER_TOPIC_DELETED, topic) &&
        topic->since_ms <= desk->now_ms - grace_ms) {
        err = add_gone(desk, &decision, reterr);
    } else if (cluster_meta_topic_waiting(desk->meta, CLUSTER_TOPIC_GONE, topic) &&
               (topic->since_ms <= desk->now_ms - CLUSTER_GONE_MS ||
                cluster_meta_counts(desk->meta).topics_gone > CLUSTER_GONE_MAX)) {
        struct cluster_fact fact = {.kind = CLUSTER_KIND_TOPIC,
                                    .is_retracted = true,
                                    .as.topic = *topic};
        err = cluster_decision_add(&decision, &fact, reterr);
    }
    if (err == PYR_OK) {
        cluster_decision_end(&decision);
        *ret_decision = decision;
    }
    return err;
}
