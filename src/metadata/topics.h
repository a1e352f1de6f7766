/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/topics - requests about topics, and the controller's decisions about them.
 *
 * Part of the path:  client -> node that leads __meta -> [topics] -> decision -> __meta
 *
 *               create              delete              grace time          a month
 *     (nothing) ------> ALIVE ------------> DELETED ------------> GONE ------------> (nothing)
 *                         ^                    |
 *                         +------ restore -----+
 *
 * ALIVE has its name to itself. DELETED is served no more, and its data is kept; its name is free,
 * so that a script can delete and create at once. GONE has no partitions any more: who still holds
 * one may remove it, and knows by the log's id which topic it was of. The times only say when the
 * controller decides on the next step; what counts is the record that says so.
 *
 * RETRIES. A client that hears nothing asks again, under the same request id, and perhaps another
 * controller. The record of the first success stands in the same batch as what was decided, so a
 * retry finds both or neither, and gets the same topic: it neither creates a second one nor deletes
 * the namesake that was created since.
 *
 * Invariants:
 *   TOP-1  No two topics are alive under one name
 *   TOP-2  A request that is tried again changes nothing, and gets the first result
 *   TOP-3  A topic's partitions are created and forgotten with it, in one batch; those that come
 *          later, with their number
 *
 * Threads: the controller's. Pure: the same fold, request, time and generator give the same batch.
 */
#ifndef METADATA_TOPICS_H
#define METADATA_TOPICS_H

#include "base/prng.h"
#include "metadata/result.h"

/* What a decision is made with. */
struct cluster_desk {
    const struct cluster_meta *meta; /* All that is committed in `__meta`, see metadata/result.h. */
    struct prng *prng;
    int64_t now_ms;          /* By the log's clock. */
    int32_t scatter_width;   /* See metadata/placement.h; 0: the default. */
    const bool *is_away;     /* By node id, EPOCH_NODES of them: gets no replicas. NULL: none is. */
    const bool *is_silent;   /* Likewise: does not answer just now. NULL: all do. */
    uint32_t requests_max;   /* Results that are kept for a retry; 0: CLUSTER_REQUESTS_MAX. */
    struct bytes_mut memory; /* For the batch: CLUSTER_DECISION_BYTES_MAX. */
};

/* A topic to create. Zeros are defaults: N is 3, or the number of nodes if there are fewer; W and R
 * are majorities; 1 partition; the usual interval. */
struct cluster_creation {
    struct request_id request;
    const char *name;
    bool is_own; /* The cluster's own, such as `__offsets`: the name begins with "__", and users can
                    neither alter nor delete it. */
    int32_t partition_count;
    struct quorum_rules rules;
    struct cluster_settings settings;
};

/* Which topic. */
struct cluster_choice {
    struct request_id request;
    struct topic_id topic; /* Zeros: the name says it. */
    const char *name;
};

/* What a topic is to be like. Zeros among partitions and quorums are as before. */
struct cluster_alteration {
    struct cluster_choice choice;
    uint64_t version; /* Of the topic when it was looked at; 0: any. */
    int32_t partition_count;
    struct quorum_rules rules;
    struct cluster_settings settings; /* All of them. */
};

/** Check whether @name can be a topic's: 1 to 249 letters, digits, '.', '_' and '-', not only dots,
 * not "__" in front, which is ours. PYR_ERR_INVALID says what is wrong. */
MUST_CHECK enum pyr_err cluster_topic_name_check(const char *name, struct pyr_error *reterr);

/**
 * Decide on creating a topic and on who holds its partitions.
 *
 * PYR_ERR_INVALID: name, numbers or quorums make no sense, or the cluster has too few nodes;
 * PYR_ERR_EXISTS: the name is taken; PYR_ERR_TOO_LARGE: the cluster has as many topics or
 * partitions as it can; PYR_ERR_UNSUPPORTED: a setting that this version does not carry out.
 */
MUST_CHECK enum pyr_err cluster_topic_create(const struct cluster_desk *desk,
                                             const struct cluster_creation *creation,
                                             struct cluster_decision *ret_decision,
                                             struct pyr_error *reterr);

/**
 * Decide on new settings of a topic.
 *
 * PYR_ERR_NOT_FOUND: none is alive under that name; PYR_ERR_INVALID; PYR_ERR_UNSUPPORTED: what
 * needs a change of the partitions' own configurations, or is not carried out yet.
 */
MUST_CHECK enum pyr_err cluster_topic_alter(const struct cluster_desk *desk,
                                            const struct cluster_alteration *alteration,
                                            struct cluster_decision *ret_decision,
                                            struct pyr_error *reterr);

/** Decide on deleting the topic of @choice. PYR_ERR_NOT_FOUND: it is not alive. */
MUST_CHECK enum pyr_err cluster_topic_delete(const struct cluster_desk *desk,
                                             const struct cluster_choice *choice,
                                             struct cluster_decision *ret_decision,
                                             struct pyr_error *reterr);

/** Decide on restoring a deleted topic; by name it is the one that was deleted last.
 * PYR_ERR_NOT_FOUND: there is none, or its grace is over; PYR_ERR_EXISTS: the name was taken since.
 */
MUST_CHECK enum pyr_err cluster_topic_restore(const struct cluster_desk *desk,
                                              const struct cluster_choice *choice,
                                              struct cluster_decision *ret_decision,
                                              struct pyr_error *reterr);

/**
 * Decide on the next topic whose time is over: deleted for @grace_ms, or gone for CLUSTER_GONE_MS.
 *
 * The controller asks now and then. One topic a decision; without a batch nothing is due.
 */
MUST_CHECK enum pyr_err cluster_topics_sweep(const struct cluster_desk *desk,
                                             int64_t grace_ms,
                                             struct cluster_decision *ret_decision,
                                             struct pyr_error *reterr);

/** Add to @decision, one about a topic, that the oldest requests are forgotten, if they are too
 * many. How old they are does not count: a clock may jump while somebody waits for an answer. */
MUST_CHECK enum pyr_err cluster_requests_forget(const struct cluster_desk *desk,
                                                struct cluster_decision *decision,
                                                struct pyr_error *reterr);

#endif /* METADATA_TOPICS_H */
