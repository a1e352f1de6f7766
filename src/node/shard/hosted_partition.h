/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replicas hosted on a shard, indexed by log id.
 *
 * A hosted partition combines a log, its replica, and the requests parked on it: appends waiting
 * for cache space or commit, and fetches waiting for records. Any event marks the partition active,
 * and each step polls only the active partitions.
 */
#pragma once

#include "base/timer_heap.h"
#include "node/feature/feature.h"
#include "node/feature/task.h"
#include "node/peer/leaders.h"
#include "node/service/op.h"
#include "partition/log/reader.h"
#include "partition/replica/replica.h"
#include "record/validate.h"

/* The topic configurations that apply to a batch from a producer. */
struct produce_limits {
    uint32_t batch_bytes_max;
    int32_t in_sync_min; /* min.insync.replicas */
    bool sets_append_time;
    bool is_migrating;     /* Only restored batches are accepted (MIG-2). */
    bool has_migrated;     /* No restored batch is accepted. */
    bool is_compact_only;  /* The cleanup policy does not allow deleting the oldest records. */
    int64_t before_ms_max; /* How far a timestamp may lie in the past; INT64_MAX for no limit. */
    int64_t after_ms_max;
    struct table_partition table;
};

/* A replica hosted on this shard, with its parked requests. */
struct hosted_partition {
    struct broker_shard *broker;
    struct hosted_partition *next;     /* Next in the hash bucket. */
    struct hosted_partition *all_next; /* List of all partitions on this shard. */
    struct hosted_partition *all_prev;
    struct log_id id;
    const char *name;
    struct partition *partition; /* For reading records. See replica_status() for its state. */
    struct replica *replica;
    struct replica *opening;     /* The replica, until hosted_open() has succeeded. */
    struct bytes_mut compressed; /* See produce_op.is_compressed. */
    struct produce_limits limits;
    bool is_metadata; /* The log is that of the cluster metadata. */
    bool is_internal; /* The log belongs to an internal topic. */
    bool is_closing;  /* hosted_close has been called, and is waiting for pins. */

    /* True once this node, since it started, has seen up-to-date cluster metadata that assigns the
     * partition to it. */
    bool is_confirmed;

    /* Set while the partition is on the active list, which is polled in every step. */
    bool is_active;
    struct hosted_partition *active_next;
    struct hosted_partition **active_link; /* The pointer to this entry in the active list. */

    struct timer timer; /* See hosted_wake_at. */
    struct hosted_tasks tasks;
    void *features[FEATURES_MAX]; /* The private state of each feature, or NULL. */

    struct deferred_msg *deferred_first; /* Deferred replication messages, oldest first. */
    struct deferred_msg *deferred_last;
    uint32_t deferred_count;
    int64_t rejected_end; /* The end of the last append that was dropped for lack of disk space. */
    struct op_queue awaiting_space;  /* Produces waiting for cache space. */
    struct op_queue awaiting_commit; /* Produces appended and waiting for commit. */
    uint64_t traced_sync_ns;         /* The end of the last fsync that their traces include. */
    /* Committed deletions of records, waiting for the log start offset to advance. */
    struct op_queue awaiting_trim;
    int64_t
        acknowledged_end; /* The raw end of the last batch that a producer was told is written. */
    struct op_queue awaiting_end;        /* Offset lookups waiting for such batches to commit. */
    struct op_queue fetching;            /* Fetches waiting for records. */
    uint32_t pin_count;                  /* See hosted_pin. */
    append_fn *appender;                 /* See produce_set_appender. */
    struct time_minimums *time_minimums; /* NULL until the first OFFSET_TIME_END. */

    /* The epoch in which the replica led or followed (or EPOCH_NONE), and the version of its
     * configuration, when the heartbeats to all peers were last updated. */
    int32_t heartbeat_epoch;
    uint32_t heartbeat_config;

    struct in_sync in_sync;
    /* The leader's node id at the last poll; 0 if there was no leader, -1 before the first poll. */
    int32_t last_leader;
    bool has_failed;  /* The replica's failure has been logged. */
    uint64_t repairs; /* Repairs logged so far. */
    uint64_t failed_repairs;
    /* How many times this replica has replaced its segments with compacted copies from other
     * replicas, as of the last log message about it. */
    uint64_t installs;
    /* Whether the replica was in crash recovery when its status was last logged. */
    bool is_recovering;
    uint64_t leader_ns; /* When the leader last changed. */

    struct replica_id self;      /* Replica id: node, disk and assignment epoch. */
    struct quorum_config wanted; /* Target replica set. */
    bool has_target;             /* A reassignment to the replica set `wanted` is pending. */
    uint32_t move;               /* Number of the unfinished reassignment; 0 if none. */
    /* When the reassignment's completion was last reported to the controller. */
    uint64_t move_reported_ns;
    /* During a reassignment, when to retry transferring leadership to a member of the new replica
     * set. */
    uint64_t leave_ns;
    uint64_t full_disk_ns;    /* When to transfer the leadership because of a full disk, or 0. */
    struct node_id preferred; /* Preferred leader. */
    enum consensus_role role; /* Last observed role. */
    int32_t led_epoch;        /* Epoch in which this node last led. */
    uint64_t led_ns;          /* When this node was first seen to be the leader in `led_epoch`. */
    /* Hash of the log's name, which selects its shard on each node; see dir_shard_key. */
    uint32_t key;
};

/* Number of buckets in the table of hosted partitions. */
#define HOSTED_BUCKETS 16384

/** Return the hosted partition with log id @id, or NULL. */
struct hosted_partition *hosted_find(const struct broker_shard *broker, const struct log_id *id);

/** Add @hosted, which has just opened, to the partitions of its shard. */
void hosted_add(struct hosted_partition *hosted);

/** Remove @hosted, which has no pins, from the partitions of its shard. It is not polled again. */
void hosted_remove(struct hosted_partition *hosted);

/** Call @poll for each partition that has been woken, and wake it again if that returns true. */
void hosted_poll_active(struct broker_shard *broker, bool (*poll)(struct hosted_partition *hosted));

/** Keep @hosted from being freed while a read or a job uses it. It may still start to close. */
void hosted_pin(struct hosted_partition *hosted);

/** Release a pin. If @hosted is closing, a later event loop iteration frees it. */
void hosted_unpin(struct hosted_partition *hosted);

/** Return the write quorum of the latest configuration. */
int32_t hosted_write_quorum(const struct hosted_partition *hosted);

/** Schedule the local replica @hosted to be polled in this event loop iteration or the next. */
void hosted_wake(struct hosted_partition *hosted);

typedef void (*hosted_read_fn)(struct hosted_partition *hosted, struct log_read *read);

/** Start the segment read described by @wanted, which is copied. Takes over the segment reference
 * `wanted->view`, even on failure. @done may be called before this returns. If the segment was
 * removed or rewritten in the meantime, the read fails with PYR_ERR_BUSY: look the offset up
 * again. */
MUST_CHECK enum pyr_err hosted_read(struct hosted_partition *hosted,
                                    const struct log_read *wanted,
                                    hosted_read_fn done,
                                    struct pyr_error *reterr);

/** Poll @hosted soon after @due_ns at the latest; UINT64_MAX means never. Only the earliest time is
 * kept, so each poll must ask again for the times that it still needs. */
void hosted_wake_at(struct hosted_partition *hosted, uint64_t due_ns);

/** Reserve space, copy @batch there, and call replica_append_if(). */
MUST_CHECK enum pyr_err hosted_append_if(struct hosted_partition *hosted,
                                         struct bytes_mut batch,
                                         const struct replica_request *request,
                                         struct replica_response *ret_response,
                                         struct pyr_error *reterr);

/** Append @batch if the log ends at @expected_end (-1 for any offset). PYR_ERR_BUSY means
 * backpressure or a conflicting append: rebuild the batch and retry. */
MUST_CHECK enum pyr_err hosted_append(struct hosted_partition *hosted,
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

/** Return when @op must stop waiting on the local replica @hosted. If the replica knows no leader,
 * @op gives up before its own deadline, because this node may be cut off while the other nodes have
 * elected a leader. */
uint64_t hosted_deadline_ns(const struct hosted_partition *hosted, const struct op *op);

/** Return whether @hosted is its log's only voter and is still waiting for the cluster metadata to
 * confirm that this node hosts it (NOD-7). */
bool hosted_is_unconfirmed(const struct hosted_partition *hosted);
