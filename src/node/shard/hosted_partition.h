/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replicas hosted on a shard, indexed by log id.
 *
 * A hosted partition combines a log, its replica, and the requests parked on it: appends waiting
 * for cache space or commit, and fetches waiting for records. Any event marks the partition active,
 * and each event loop iteration polls only the active partitions.
 *
 * A partition is blocked if it waits for something that the whole shard shares: space in the cache
 * or the WAL, memory for fetch results, the job that validates batches, or a response to a
 * heartbeat. The blocked partitions form a queue, and are polled again only after one of these has
 * become available.
 */
#pragma once

#include "base/list.h"
#include "partition/log/reader.h"
#include "partition/replica/replica.h"
#include "record/validate.h"

struct broker_shard;
struct hosted_partition;
struct op;
struct timer;

/* The topic configurations that apply to a batch from a producer. */
struct produce_limits {
    uint32_t batch_bytes_max;
    /* Maximum size of each record in a compressed batch, after decompression. */
    uint32_t decompressed_bytes_max;
    int32_t in_sync_min; /* The setting min.insync.replicas. */
    bool sets_append_time;
    /* The topic is being copied from another cluster, so it accepts only the batches of that
     * migration (MIG-2). */
    bool is_migrating;
    /* The topic's migration from another cluster has finished, so it accepts no more copied or
     * restored batches. */
    bool has_migrated;
    /* cleanup.policy is `compact` without `delete`, so requests to delete records are rejected. */
    bool is_compact_only;
    int64_t before_ms_max; /* How far a timestamp may lie in the past; INT64_MAX for no limit. */
    int64_t after_ms_max;
    struct table_partition table;
};

/* Number of buckets in the table of hosted partitions. */
#define HOSTED_BUCKETS 16384

struct hosted_table {
    struct hosted_partition *buckets[HOSTED_BUCKETS]; /* Keyed by log id. */
    struct hosted_partition *active;                  /* The partitions that must be polled. */
    struct list blocked; /* The blocked partitions, with the one that has waited longest first. */
    uint64_t unblock_count; /* Number of calls of hosted_unblock() so far. */
};

/* The segment reads of a shard that could not complete at once, and so need the job pool; see
 * hosted_read. */
struct segment_reads {
    /* Number of segment reads that are running on the thread pool or waiting for it. This includes
     * the jobs in which fetches look up aborted transactions. */
    uint32_t count;
    uint32_t job_count;        /* Reads that run on the job pool. */
    struct hosted_read *first; /* The queue of the reads that wait for the job pool. */
    struct hosted_read *last;
};

/** Return the hosted partition with log id @id, or NULL. */
struct hosted_partition *hosted_find(const struct broker_shard *broker, const struct log_id *id);

/** Add @hosted, which has just opened, to the partitions of its shard. */
void hosted_add(struct hosted_partition *hosted);

/** Remove @hosted from the partitions of its shard, so that it is not polled again. It must not be
 * pinned (hosted_pin). */
void hosted_remove(struct hosted_partition *hosted);

/** Call @poll for each partition that has been woken, and for blocked partitions that may be able
 * to proceed. A partition is blocked if @poll returns true. */
void hosted_poll_active(struct broker_shard *broker, bool (*poll)(struct hosted_partition *hosted));

/** Report that a shared resource, such as memory, may have become available. The partitions of
 * @broker that are waiting for such a resource are then polled again. No call is needed for
 * progress in the storage engine, which shard_progress() already counts. This is also called once
 * per heartbeat interval, to notice memory that other shards have freed. */
void hosted_unblock(struct broker_shard *broker);

/** Return whether hosted_poll_active would poll any partition. */
bool hosted_has_work(const struct broker_shard *broker);

/** Pin @hosted: keep it from being freed while a read or a job uses it. It may still start to
 * close. The caller must call hosted_unpin later. */
void hosted_pin(struct hosted_partition *hosted);

/** Undo one hosted_pin. If @hosted is closing and has no pins left, a later event loop iteration
 * frees it. */
void hosted_unpin(struct hosted_partition *hosted);

/** Return the write quorum in the latest membership configuration of @hosted. */
int32_t hosted_write_quorum(const struct hosted_partition *hosted);

/** Return whether @hosted refuses writes until replaced disks have restored its write quorum. The
 * node's own logs never do, because the replacement needs them. */
bool hosted_awaits_new_disks(const struct hosted_partition *hosted);

/** Schedule the local replica @hosted to be polled in this event loop iteration or the next. */
void hosted_wake(struct hosted_partition *hosted);

typedef void (*hosted_read_fn)(struct hosted_partition *hosted, struct log_read *read);

/** Start the segment read described by @wanted, which is copied. Takes over the segment reference
 * `wanted->view`, even on failure. @done may be called before this returns. If the segment was
 * removed or rewritten in the meantime, the read fails with PYR_ERR_BUSY: look the offset up
 * again. */
enum pyr_err hosted_read(struct hosted_partition *hosted,
                         const struct log_read *wanted,
                         hosted_read_fn done,
                         struct pyr_error *reterr);

/** Make @timer fire soon after @due_ns, unless it is already set to fire earlier. */
void broker_wake_at(struct broker_shard *broker, struct timer *timer, uint64_t due_ns);

/** Poll @hosted soon after @due_ns at the latest; UINT64_MAX means never. Only the earliest time is
 * kept, so each poll must ask again for the times that it still needs. */
void hosted_wake_at(struct hosted_partition *hosted, uint64_t due_ns);

/** Copy @batch into the write cache of @hosted, and append it if the conditions in @request hold;
 * see replica_append_if(). */
enum pyr_err hosted_append_if(struct hosted_partition *hosted,
                              struct bytes_mut batch,
                              const struct replica_request *request,
                              struct replica_response *ret_response,
                              struct pyr_error *reterr);

/** Append @batch if the log ends at @expected_end (-1 for any offset). PYR_ERR_BUSY means
 * backpressure or a conflicting append: rebuild the batch and retry. */
enum pyr_err hosted_append(struct hosted_partition *hosted,
                           struct bytes_mut batch,
                           int64_t expected_end,
                           struct replica_response *ret_response,
                           struct pyr_error *reterr);

/** Return whether @hosted is a partition of the topic with the name @topic. */
bool hosted_is_of_topic(const struct hosted_partition *hosted, const char *topic);

/** Return whether @hosted is the replica of the metadata log. */
bool hosted_is_metadata(const struct hosted_partition *hosted);

/** Return the current leader, or node 0 if it is unknown. */
struct node_id hosted_leader(const struct hosted_partition *hosted);

/** Return the epoch of the current leader or, if there is none, the last epoch in the log. */
int32_t hosted_leader_epoch(const struct hosted_partition *hosted);

/** Return the time at which @op must stop waiting on the local replica @hosted. This is normally
 * the deadline of @op. It is earlier if the replica knows no leader, because this node may be cut
 * off while the other nodes have elected one. */
uint64_t hosted_deadline_ns(const struct hosted_partition *hosted, const struct op *op);

/** Return whether @hosted is its log's only voter and is still waiting for the cluster metadata to
 * confirm that this node hosts it (NOD-7). */
bool hosted_is_unconfirmed(const struct hosted_partition *hosted);
