/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata image: a node's in-memory view of the cluster, built by applying the metadata log.
 *
 * Every node applies the committed records of `__meta` in the same order, and so reaches the same
 * state. The image keeps the latest record for each key, plus an index that answers queries with a
 * lookup or a range scan:
 *
 *     records                                 index
 *     topic 9c41..      "orders", 3 of 3      name     "orders"          -> 9c41..
 *     partition 9c41..5 nodes 2, 7, 4         hosted   node 2, 9c41.., 5 (likewise 7 and 4)
 *                                             copyset  {2, 4, 7}         -> 18 partitions
 *
 * Changes are also recorded in a ring buffer, so that a node can start and stop replicas without
 * scanning all partitions. A reader that falls too far behind must do a full scan.
 *
 * The log is compacted. A live record may appear again unchanged, and superseded or deleted records
 * may be missing. A node that is behind the log start replays the remaining log and has a complete
 * image at its end. Until then, a record may refer to others that have not been applied yet.
 *
 * If a record cannot be decoded or memory runs out, the image is marked as failed. It then accepts
 * no more records, may be stale, and must be reset.
 *
 * Invariants:
 *   META-1  The same records produce the same image, however they are split across calls.
 *   META-2  The index is always exactly what rebuilding it from the records would produce.
 *
 * Threads: one owner.   Memory: at most CLUSTER_META_BYTES_MAX.
 */
#ifndef METADATA_IMAGE_H
#define METADATA_IMAGE_H

#include "io/io.h"
#include "metadata/records.h"

struct cluster_meta;

/** Create an empty image. @seed seeds its maps. The caller must free it with
 * cluster_meta_destroy(). Fails with PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err cluster_meta_create(struct io *io,
                                            uint64_t seed,
                                            struct cluster_meta **ret_meta,
                                            struct pyr_error *reterr);

/** Free @meta, which may be NULL. */
void cluster_meta_destroy(struct cluster_meta *meta);

/**
 * Apply committed @batches, which must be whole batches read from cluster_meta_end onward.
 *
 * Records that were already applied are skipped. Fails like kv_replay_end and cluster_meta_apply;
 * cluster_meta_end then shows how far it got.
 */
MUST_CHECK enum pyr_err cluster_meta_fold(struct cluster_meta *meta,
                                          struct bytes batches,
                                          struct pyr_error *reterr);

/**
 * Apply the record at @offset, written at @time_ms on the log's clock. A null @value is a
 * tombstone.
 *
 * PYR_ERR_VERSION, PYR_ERR_CORRUPT: see cluster_fact_read. PYR_ERR_NO_MEMORY: out of memory.
 * PYR_ERR_FAILED: an earlier call failed.
 */
MUST_CHECK enum pyr_err cluster_meta_apply(struct cluster_meta *meta,
                                           struct bytes key,
                                           struct bytes value,
                                           int64_t offset,
                                           int64_t time_ms,
                                           struct pyr_error *reterr);

/** Clear the image and continue at @offset, the new log start. Readers of the change ring are
 * forced to do a full scan. */
void cluster_meta_restart(struct cluster_meta *meta, int64_t offset);

/** Return the allocator of @meta. */
struct io *cluster_meta_io(const struct cluster_meta *meta);

/** Return the next offset to apply. */
int64_t cluster_meta_end(const struct cluster_meta *meta);

/** Return the highest timestamp of any applied record. It never decreases. */
int64_t cluster_meta_time_ms(const struct cluster_meta *meta);

/* -- Lookups: each returns whether the item exists, and fills in its output only if so -- */

/** Find the cluster record, which does not exist before bootstrap. */
bool cluster_meta_self(const struct cluster_meta *meta, struct cluster_self *ret_self);

/** Find node @id. */
bool cluster_meta_node(const struct cluster_meta *meta,
                       struct node_id id,
                       struct cluster_node *ret_node);

/** Find topic @id, in any state. */
bool cluster_meta_topic(const struct cluster_meta *meta,
                        const struct topic_id *id,
                        struct cluster_topic *ret_topic);

/** Find the active topic called @name. */
bool cluster_meta_topic_named(const struct cluster_meta *meta,
                              const char *name,
                              struct cluster_topic *ret_topic);

/** Find the most recently deleted topic called @name that can still be restored. */
bool cluster_meta_topic_deleted(const struct cluster_meta *meta,
                                const char *name,
                                struct cluster_topic *ret_topic);

/** Find partition @number of @topic. Deleted topics keep their partitions until they are purged. */
bool cluster_meta_partition(const struct cluster_meta *meta,
                            const struct topic_id *topic,
                            int32_t number,
                            struct cluster_partition *ret_partition);

/** Find the partition whose log is @log. */
bool cluster_meta_log(const struct cluster_meta *meta,
                      const struct log_id *log,
                      struct cluster_partition *ret_partition);

/** Find the stored result of request @id. */
bool cluster_meta_request(const struct cluster_meta *meta,
                          const struct request_id *id,
                          struct cluster_request *ret_request);

/** Find the topic that has been in @state (deleted or purged) the longest. */
bool cluster_meta_topic_waiting(const struct cluster_meta *meta,
                                enum cluster_topic_state state,
                                struct cluster_topic *ret_topic);

/*
 * -- Iteration: each call finds the next item, even if the previous one has been removed --
 *
 *     struct cluster_node node = {0};
 *     while (cluster_meta_node_next(meta, &node)) {
 */

/** Advance @node to the next node by id. Start with a zeroed struct. */
bool cluster_meta_node_next(const struct cluster_meta *meta, struct cluster_node *node);

/** Advance @request to the next stored request, oldest first. Start with a zeroed struct. */
bool cluster_meta_request_next(const struct cluster_meta *meta, struct cluster_request *request);

/** Advance @topic to the next active topic by name. Start with a zeroed struct, or after any
 * name. */
bool cluster_meta_topic_next(const struct cluster_meta *meta, struct cluster_topic *topic);

/** Advance @partition to the next partition of its topic. Start with the topic set and the number
 * -1. */
bool cluster_meta_partition_next(const struct cluster_meta *meta,
                                 struct cluster_partition *partition);

/** Advance @partition to the next partition that node @id hosts under any storage id, including
 * those of deleted topics. Start with a zeroed struct. */
bool cluster_meta_held_next(const struct cluster_meta *meta,
                            struct node_id id,
                            struct cluster_partition *partition);

/*
 * -- Changes --
 *
 * Changes are numbered from 0. A reader that has processed all changes below `seen` continues like
 * this:
 *
 *     if (seen < cluster_meta_changes_first(meta)) {
 *         ...do a full scan, and continue from cluster_meta_changes_end(meta)...
 *     }
 *     for (; seen < cluster_meta_changes_end(meta); seen++) {
 *         struct cluster_change change = cluster_meta_change(meta, seen);
 *         ...look up the item's current state...
 *     }
 */

/* Identifies an item that was added, updated or removed. */
struct cluster_change {
    enum cluster_kind kind; /* CLUSTER, NODE, TOPIC or PARTITION. */
    struct node_id node;    /* For NODE. */
    struct topic_id topic;  /* For TOPIC and PARTITION. */
    int32_t partition;      /* For PARTITION. */
};

/** Return the number of the oldest change still in the ring. */
uint64_t cluster_meta_changes_first(const struct cluster_meta *meta);

/** Return the number that the next change will get. */
uint64_t cluster_meta_changes_end(const struct cluster_meta *meta);

/** Return change @number, which must still be in the ring. */
struct cluster_change cluster_meta_change(const struct cluster_meta *meta, uint64_t number);

/* -- Counts -- */

struct cluster_counts {
    uint32_t nodes;
    uint32_t topics; /* In any state. */
    uint32_t topics_alive;
    uint32_t topics_gone;
    uint32_t partitions; /* Excluding purged topics. */
    uint32_t partitions_moving;
    uint32_t requests;
};

/** Return the number of items of each kind. */
struct cluster_counts cluster_meta_counts(const struct cluster_meta *meta);

/* The partitions assigned to a node, including those of deleted topics. */
struct cluster_load {
    uint32_t replicas;
    uint32_t preferred; /* Partitions for which it is the preferred leader. */
    uint32_t held; /* `replicas`, plus replicas that are being moved away but are still needed. */
};

/** Return the partition counts of node @id. */
struct cluster_load cluster_meta_load(const struct cluster_meta *meta, struct node_id id);

/* A copyset: the nodes that hold all replicas of some partitions. If they all fail, those
 * partitions are lost. */
struct cluster_group {
    int32_t node_count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* In ascending order. */
    uint32_t partitions;
};

/** Advance @group to the next copyset. Start with a zeroed struct. */
bool cluster_meta_group_next(const struct cluster_meta *meta, struct cluster_group *group);

/**
 * Check the consistency of @meta, for tests: META-2, unique topic names, and no orphaned or missing
 * partitions. Visits every record.
 *
 * PYR_ERR_CORRUPT: the message describes the inconsistency.
 */
MUST_CHECK enum pyr_err cluster_meta_check(const struct cluster_meta *meta,
                                           struct pyr_error *reterr);

#endif /* METADATA_IMAGE_H */
