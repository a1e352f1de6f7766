/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/image - what a node knows of its cluster: the fold over the metadata log.
 *
 * Part of the path:  committed batches of __meta -> [meta] -> node, controller, clients' questions
 *
 * Every node folds the same records in the same order, so all come to the same, each at its own
 * time. The facts lie in one map as they were written, under their keys; beside them an index is
 * kept from which each question is answered by looking at a range:
 *
 *     facts                                   index
 *     topic 9c41..      "orders", 3 of 3      name    "orders"          -> 9c41..
 *     partition 9c41..5 nodes 2, 7, 4         held    node 2, 9c41.., 5 (likewise 7 and 4)
 *                                             group   {2, 4, 7}         -> 18 partitions
 *
 * What changed is also noted in a ring, in order, so that a node opens and closes what it should
 * without looking at all partitions; who is too far behind looks at all.
 *
 * The log is compacted: a fact that counts may come again as it was, and what was replaced or taken
 * back may be missing. Whoever is behind the log's begin folds what is left, and has everything
 * that counts at its end; in between, facts may be there whose companions are yet to come.
 *
 * Failure modes: a record that cannot be read, or no memory for it -> the fold has failed: it takes
 * nothing more, its answers may be old, and it is begun anew.
 *
 * Invariants:
 *   META-1  The same records give the same fold, however they were cut into calls
 *   META-2  The index is what the facts come to
 *
 * Threads: one owner.   Memory: at most CLUSTER_META_BYTES_MAX.
 */
#ifndef METADATA_IMAGE_H
#define METADATA_IMAGE_H

#include "io/io.h"
#include "metadata/records.h"

struct cluster_meta;

/** Make an empty fold. @seed is for its maps. Gives: cluster_meta_destroy. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err cluster_meta_create(struct io *io,
                                            uint64_t seed,
                                            struct cluster_meta **ret_meta,
                                            struct pyr_error *reterr);

/** Free @meta (NULL does nothing). */
void cluster_meta_destroy(struct cluster_meta *meta);

/**
 * Fold in the committed @batches, whole ones as read from cluster_meta_end on.
 *
 * What lies below the end is passed over. Errors as kv_replay_end and cluster_meta_apply; the end
 * tells how far it went.
 */
MUST_CHECK enum pyr_err cluster_meta_fold(struct cluster_meta *meta,
                                          struct bytes batches,
                                          struct pyr_error *reterr);

/**
 * Fold in one record, of @offset, written at @time_ms by the log's clock; @value is null for a fact
 * that is taken back.
 *
 * PYR_ERR_VERSION, PYR_ERR_CORRUPT: as cluster_fact_read; PYR_ERR_NO_MEMORY; PYR_ERR_FAILED: one of
 * those came before.
 */
MUST_CHECK enum pyr_err cluster_meta_apply(struct cluster_meta *meta,
                                           struct bytes key,
                                           struct bytes value,
                                           int64_t offset,
                                           int64_t time_ms,
                                           struct pyr_error *reterr);

/** Begin anew at @offset, where the log begins by now: nothing is known, and all has changed. */
void cluster_meta_restart(struct cluster_meta *meta, int64_t offset);

/** Return what @meta takes its memory from. */
struct io *cluster_meta_io(const struct cluster_meta *meta);

/** Return the offset behind the last one folded: where to read on. */
int64_t cluster_meta_end(const struct cluster_meta *meta);

/** Return the newest time of a record folded. It never goes back. */
int64_t cluster_meta_time_ms(const struct cluster_meta *meta);

/* -- One thing: each returns whether it is there, and fills ret_x only then -- */

/** Find the cluster's own fact: not there before it is formed. */
bool cluster_meta_self(const struct cluster_meta *meta, struct cluster_self *ret_self);

/** Find node @id. */
bool cluster_meta_node(const struct cluster_meta *meta,
                       struct node_id id,
                       struct cluster_node *ret_node);

/** Find topic @id, in whatever state. */
bool cluster_meta_topic(const struct cluster_meta *meta,
                        const struct topic_id *id,
                        struct cluster_topic *ret_topic);

/** Find the topic that is alive under @name. */
bool cluster_meta_topic_named(const struct cluster_meta *meta,
                              const char *name,
                              struct cluster_topic *ret_topic);

/** Find the topic that was deleted last under @name and can be restored. */
bool cluster_meta_topic_deleted(const struct cluster_meta *meta,
                                const char *name,
                                struct cluster_topic *ret_topic);

/** Find partition @number of @topic; its topic may be deleted, but is not gone. */
bool cluster_meta_partition(const struct cluster_meta *meta,
                            const struct topic_id *topic,
                            int32_t number,
                            struct cluster_partition *ret_partition);

/** Find the partition whose log is @log. */
bool cluster_meta_log(const struct cluster_meta *meta,
                      const struct log_id *log,
                      struct cluster_partition *ret_partition);

/** Find what became of request @id. */
bool cluster_meta_request(const struct cluster_meta *meta,
                          const struct request_id *id,
                          struct cluster_request *ret_request);

/** Find the topic that is longest in @state, DELETED or GONE. */
bool cluster_meta_topic_waiting(const struct cluster_meta *meta,
                                enum cluster_topic_state state,
                                struct cluster_topic *ret_topic);

/* -- All of a kind: each call finds the next one, also if what was found last is gone --
 *
 *     struct cluster_node node = {0};
 *     while (cluster_meta_node_next(meta, &node)) {
 */

/** Step @node to the next one by id; begin with a zeroed one. */
bool cluster_meta_node_next(const struct cluster_meta *meta, struct cluster_node *node);

/** Step @request to the next one by age, the oldest first; begin with a zeroed one. */
bool cluster_meta_request_next(const struct cluster_meta *meta, struct cluster_request *request);

/** Step @topic to the next one alive by name; begin with a zeroed one, or with any name. */
bool cluster_meta_topic_next(const struct cluster_meta *meta, struct cluster_topic *topic);

/** Step @partition to the next one of its topic by number; begin with one that has the topic, and
 * -1 as number. */
bool cluster_meta_partition_next(const struct cluster_meta *meta,
                                 struct cluster_partition *partition);

/** Step @partition to the next one that node @id holds, under whatever storage; begin with a zeroed
 * one. Those of deleted topics are among them. */
bool cluster_meta_held_next(const struct cluster_meta *meta,
                            struct node_id id,
                            struct cluster_partition *partition);

/* -- What changed --
 *
 * Changes are numbered from 0. A node that has acted on all below `seen` goes on like this:
 *
 *     if (seen < cluster_meta_changes_first(meta)) {
 *         ...look at all that it should hold, and go on from cluster_meta_changes_end(meta)...
 *     }
 *     for (; seen < cluster_meta_changes_end(meta); seen++) {
 *         struct cluster_change change = cluster_meta_change(meta, seen);
 *         ...ask for the thing as it is now...
 *     }
 */

/* Something was set or taken back. */
struct cluster_change {
    enum cluster_kind kind; /* CLUSTER, NODE, TOPIC or PARTITION. */
    struct node_id node;    /* Of NODE. */
    struct topic_id topic;  /* Of TOPIC and PARTITION, */
    int32_t partition;      /* and of the latter. */
};

/** Return the number of the oldest change that is remembered. */
uint64_t cluster_meta_changes_first(const struct cluster_meta *meta);

/** Return how many changes there were: the number of the next. */
uint64_t cluster_meta_changes_end(const struct cluster_meta *meta);

/** Return change @number, from the first to below the end. */
struct cluster_change cluster_meta_change(const struct cluster_meta *meta, uint64_t number);

/* -- Counts -- */

struct cluster_counts {
    uint32_t nodes;
    uint32_t topics; /* In whatever state. */
    uint32_t topics_alive;
    uint32_t topics_gone;
    uint32_t partitions; /* Of topics that are not gone. */
    uint32_t partitions_moving;
    uint32_t requests;
};

/** Return how much there is of each kind. */
struct cluster_counts cluster_meta_counts(const struct cluster_meta *meta);

/* What a node has been given, deleted topics included. */
struct cluster_load {
    uint32_t replicas;
    uint32_t preferred; /* Partitions that it should lead. */
    uint32_t held;      /* Replicas, and partitions that left it and may need it yet. */
};

/** Return what node @id has been given. */
struct cluster_load cluster_meta_load(const struct cluster_meta *meta, struct node_id id);

/* Nodes that hold partitions together: if all of them die at once, those are lost. */
struct cluster_group {
    int32_t node_count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* Ascending. */
    uint32_t partitions;
};

/** Step @group to the next one; begin with a zeroed one. */
bool cluster_meta_group_next(const struct cluster_meta *meta, struct cluster_group *group);

/**
 * Check all of @meta against itself, for tests: META-2, no name alive twice, no partition without
 * its topic, none missing.
 *
 * PYR_ERR_CORRUPT says what is wrong. Takes time for every fact.
 */
MUST_CHECK enum pyr_err cluster_meta_check(const struct cluster_meta *meta,
                                           struct pyr_error *reterr);

#endif /* METADATA_IMAGE_H */
