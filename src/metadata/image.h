/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata image: a node's in-memory view of the cluster, built by applying the metadata log.
 *
 * Every node applies the committed records of `__meta` in the same order, and so reaches the same
 * state. The image keeps the latest record for each key, plus an index that answers queries with a
 * lookup or a range scan:
 *
 *     records                                 index (by name, by hosting node, by replica set)
 *     topic 9c41..      "orders", settings    name     "orders"          -> 9c41..
 *     partition 9c41..5 nodes 2, 7, 4         hosted   node 2, 9c41.., 5 (likewise 7 and 4)
 *                                             copyset  {2, 4, 7}         -> 18 partitions
 *
 * Changes are also recorded in a ring buffer, so that a node can start and stop replicas without
 * scanning all partitions. A reader that falls too far behind must do a full scan.
 *
 * The log is compacted, so superseded or deleted records may be missing. A current record may also
 * appear again unchanged. A node that has fallen behind the log start offset replays what remains.
 * Its image is complete only at the log end; until then, a record may refer to others that have not
 * been applied yet.
 *
 * If a record cannot be decoded or memory runs out, the image is marked as failed. It then accepts
 * no more records, may be stale, and must be reset.
 *
 * Invariants:
 *   META-1  The same records produce the same in-memory metadata image, however they are split
 *           across calls.
 *   META-2  The metadata image's lookup index is always exactly what rebuilding it from the records
 *           would produce.
 *   META-3  What the image charges to each account (io/budget.h) depends only on its current
 *           records. That includes the memory of this node's open replicas.
 *
 * Threads: one owner.   Memory: the controller admits only what fits the budget (io/budget.h).
 */
#pragma once

#include "io/io.h"
#include "metadata/metadata_limits.h"
#include "metadata/records.h"

struct metadata_image;

/** Create an empty image for the node @self. @seed seeds its maps. The caller must free it with
 * metadata_image_destroy(). Fails with PYR_ERR_NO_MEMORY. */
enum pyr_err metadata_image_create(struct io *io,
                                   struct node_id self,
                                   uint64_t seed,
                                   struct metadata_image **ret_meta,
                                   struct pyr_error *reterr);

/** Free @meta, which may be NULL. */
void metadata_image_destroy(struct metadata_image *meta);

/**
 * Apply committed @batches, which must be whole batches read from metadata_image_end onward.
 *
 * Records that were already applied are skipped. Fails if a batch or record cannot be decoded, if
 * memory runs out, or if an earlier call failed. metadata_image_end then returns the offset at
 * which applying stopped.
 */
enum pyr_err metadata_image_apply_batches(struct metadata_image *meta,
                                          struct bytes batches,
                                          struct pyr_error *reterr);

/**
 * Apply the record at @offset. @time_ms is the time at which it was written, as recorded in the
 * log. A null @value is a tombstone.
 *
 * PYR_ERR_VERSION, PYR_ERR_CORRUPT: see metadata_record_decode. PYR_ERR_NO_MEMORY: out of memory.
 * PYR_ERR_FAILED: an earlier call failed.
 */
enum pyr_err metadata_image_apply(struct metadata_image *meta,
                                  struct bytes key,
                                  struct bytes value,
                                  int64_t offset,
                                  int64_t time_ms,
                                  struct pyr_error *reterr);

/** Clear the metadata image so that it can be rebuilt from @offset, the metadata log's new start
 * offset. Callers that track updates with metadata_image_change() must then do a full scan. */
void metadata_image_reset(struct metadata_image *meta, int64_t offset);

/** Return the allocator of @meta. */
struct io *metadata_image_io(const struct metadata_image *meta);

/** Return the next offset to apply. */
int64_t metadata_image_end(const struct metadata_image *meta);

/** Return the highest timestamp of any applied record. It never decreases. */
int64_t metadata_image_time_ms(const struct metadata_image *meta);

/* -- Lookups: each returns whether the item exists, and fills in its output only if so -- */

/** Find the cluster's id and name. They do not exist until the cluster has first formed. */
bool metadata_image_cluster(const struct metadata_image *meta, struct cluster_identity *ret_self);

/** Find node @id. */
bool metadata_image_node(const struct metadata_image *meta,
                         struct node_id id,
                         struct cluster_node *ret_node);

/** Find the record of node @id, if that node was added at run time. @id must be valid. */
bool metadata_image_peer(const struct metadata_image *meta,
                         struct node_id id,
                         struct cluster_peer *ret_peer);

/** Return the named Kafka listeners of node @id. Their text is empty if it has none. */
struct cluster_listeners metadata_image_listeners(const struct metadata_image *meta,
                                                  struct node_id id);

/** Find the latest block of producer ids that node @id was given. */
bool metadata_image_producer_block(const struct metadata_image *meta,
                                   struct node_id id,
                                   struct cluster_producer_block *ret_block);

/** Return the lowest producer id above all the blocks of ids that nodes have been given. */
int64_t metadata_image_producer_ids_end(const struct metadata_image *meta);

/** Find topic @id, in any state. */
bool metadata_image_topic(const struct metadata_image *meta,
                          const struct topic_id *id,
                          struct cluster_topic *ret_topic);

/** Find the active topic called @name. */
bool metadata_image_topic_by_name(const struct metadata_image *meta,
                                  const char *name,
                                  struct cluster_topic *ret_topic);

/** Find the most recently deleted topic called @name, which may have been purged. */
bool metadata_image_deleted_topic(const struct metadata_image *meta,
                                  const char *name,
                                  struct cluster_topic *ret_topic);

/** Find partition @number of @topic. Deleted topics keep their partitions until they are purged. */
bool metadata_image_partition(const struct metadata_image *meta,
                              const struct topic_id *topic,
                              int32_t number,
                              struct cluster_partition *ret_partition);

/** Find the partition whose log is @log. */
bool metadata_image_partition_by_log(const struct metadata_image *meta,
                                     const struct log_id *log,
                                     struct cluster_partition *ret_partition);

/** Find the stored result of request @id. */
bool metadata_image_request(const struct metadata_image *meta,
                            const struct request_id *id,
                            struct cluster_request *ret_request);

/* A hidden setting: the highest generation with which the cluster has owned an object store. It is
 * negated while the cluster is not bound to that store (TIR-8). */
#define STORE_BOUND_SETTING "storage.remote.bound"

/** Return the value of STORE_BOUND_SETTING, or 0. */
int64_t metadata_image_store_binding(const struct metadata_image *meta);

/** Return whether an active or restorable topic is tiered. This may read all topics. */
bool metadata_image_has_tiered_topic(const struct metadata_image *meta);

/** Find the topic that has been in @state (deleted or purged) the longest. */
bool metadata_image_oldest_topic(const struct metadata_image *meta,
                                 enum cluster_topic_state state,
                                 struct cluster_topic *ret_topic);

/*
 * -- Iteration: each call finds the next item, even if the previous one has been removed --
 *
 *     struct cluster_node node = {0};
 *     while (metadata_image_next_node(meta, &node)) {
 */

/** Advance @node to the next node by id. Start with a zeroed struct. */
bool metadata_image_next_node(const struct metadata_image *meta, struct cluster_node *node);

/** Advance @request to the next completed admin request that the metadata keeps to recognize
 * retries, oldest first. Start with a zeroed struct. */
bool metadata_image_next_request(const struct metadata_image *meta,
                                 struct cluster_request *request);

/** Return whether @meta has a credential, quota or ACL that @entry would replace. */
bool metadata_image_has_access(const struct metadata_image *meta, const struct wire_access *entry);

/** Fill in the value of @setting, whose name is set. Return false if it has none. */
bool metadata_image_setting(const struct metadata_image *meta, struct cluster_setting *setting);

/** Return whether the latest reassignment of @partition has added @replica. */
bool metadata_image_is_new_replica(const struct metadata_image *meta,
                                   const struct cluster_partition *partition,
                                   const struct replica_id *replica);

/** Advance @entry to the next credential, quota or ACL, sorted by user. Start with a zeroed struct.
 * The entry points into @meta, and is valid until the next record is applied. */
bool metadata_image_next_access(const struct metadata_image *meta, struct wire_access *entry);

/** Return the settings of the valid @group, whose overrides may be empty. They point into @meta. */
struct cluster_group_config metadata_image_group_config(const struct metadata_image *meta,
                                                        struct bytes group);

/** Like metadata_image_next_access, for the groups that have settings, sorted by name. */
bool metadata_image_next_group_config(const struct metadata_image *meta,
                                      struct cluster_group_config *config);

/** Advance @topic to the next active topic in name order. Start with a zeroed struct, or set `name`
 * to start after that name. */
bool metadata_image_next_topic(const struct metadata_image *meta, struct cluster_topic *topic);

/** Advance @partition to the next partition of its topic. Before the first call, set `topic`, and
 * set `number` to -1. */
bool metadata_image_next_partition(const struct metadata_image *meta,
                                   struct cluster_partition *partition);

/** Advance @partition to the next partition that has a replica on node @id, even a replica assigned
 * to a disk that the node has since replaced. Partitions of deleted topics are included. Start with
 * a zeroed struct. */
bool metadata_image_next_hosted(const struct metadata_image *meta,
                                struct node_id id,
                                struct cluster_partition *partition);

/*
 * -- Changes --
 *
 * Changes to the cluster metadata are numbered from 0, and only the most recent ones are kept. A
 * reader that has processed all changes numbered below `seen` catches up like this:
 *
 *     if (seen < metadata_image_changes_first(meta)) {
 *         ...do a full scan, and continue from metadata_image_changes_end(meta)...
 *     }
 *     for (; seen < metadata_image_changes_end(meta); seen++) {
 *         struct cluster_change change = metadata_image_change(meta, seen);
 *         ...look up the item's current state...
 *     }
 */

/* Identifies the node, topic, partition or cluster record that was added, updated or removed. */
struct cluster_change {
    enum metadata_record_kind kind; /* Never REQUEST or PRODUCER_BLOCK. */
    struct node_id node;            /* For NODE. */
    struct topic_id topic;          /* For TOPIC and PARTITION. */
    int32_t partition;              /* For PARTITION. */
};

/** Advance @group, which starts empty, to the next group whose settings were set or deleted since
 * the last metadata_image_forget_changed_groups(). Return false after the last one. */
bool metadata_image_next_changed_group(const struct metadata_image *meta, struct bytes *group);

/** Forget which groups have changed, because the view has their settings now. */
void metadata_image_forget_changed_groups(struct metadata_image *meta);

/** Return the sequence number of the oldest entry in the ring buffer of recent metadata changes. */
uint64_t metadata_image_changes_first(const struct metadata_image *meta);

/** Return the sequence number that the next metadata change will get. */
uint64_t metadata_image_changes_end(const struct metadata_image *meta);

/** Return metadata change @number, which must still be in the list of recent changes. */
struct cluster_change metadata_image_change(const struct metadata_image *meta, uint64_t number);

/* -- Counts -- */

struct cluster_counts {
    uint32_t nodes;
    enum feature_level feature_level;
    uint32_t peer_versions; /* The sum of the versions of all struct cluster_peer records. */
    uint32_t topics;        /* Topics in any state, including deleted and purged ones. */
    uint32_t topics_active;
    uint32_t topics_purged;
    uint32_t partitions; /* Partitions of all topics except purged ones. */
    uint32_t partitions_moving;
    uint32_t requests;
    uint32_t access_entries;
    uint32_t group_configs;
};

/** Return the number of items of each kind. */
struct cluster_counts metadata_image_counts(const struct metadata_image *meta);

/* What one account owns, including deleted topics that can still be restored. */
struct owner_counts {
    uint32_t topics;
    uint32_t partitions;
};

/** Return what @account (io/budget.h) owns. */
struct owner_counts metadata_image_owner_counts(const struct metadata_image *meta,
                                                uint64_t account);

/* The partitions assigned to a node, including those of deleted topics. */
struct cluster_load {
    uint32_t replicas;
    uint32_t preferred; /* Partitions for which the node is the preferred leader. */
    /* Number of replicas assigned to the node, plus those that it must keep until a reassignment
     * away from it completes. */
    uint32_t hosted;
};

/** Return the partition counts of node @id. */
struct cluster_load metadata_image_node_load(const struct metadata_image *meta, struct node_id id);

/* A copyset: the nodes that hold all replicas of some partitions. If they all fail, those
 * partitions are lost. */
struct cluster_copyset {
    int32_t node_count;
    struct node_id nodes[REPLICATION_FACTOR_MAX]; /* In ascending order. */
    uint32_t partitions;
};

/** Iterate over the copysets, the distinct sets of nodes that host a partition's replicas. Start
 * with a zeroed @copyset; each call stores the next one in it. Returns false at the end. */
bool metadata_image_next_copyset(const struct metadata_image *meta,
                                 struct cluster_copyset *copyset);

/**
 * Check the consistency of @meta, for tests: META-2, unique topic names, and no orphaned or missing
 * partitions. Visits every record.
 *
 * PYR_ERR_CORRUPT: the message describes the inconsistency.
 */
enum pyr_err metadata_image_check(const struct metadata_image *meta, struct pyr_error *reterr);
