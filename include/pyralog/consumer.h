/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consuming records from a cluster, alone or in a consumer group.
 */
#ifndef PYRALOG_CONSUMER_H
#define PYRALOG_CONSUMER_H

#include <pyralog/base.h>

#ifdef __cplusplus
extern "C" {
#endif

struct pyr_client;

/*
 * -- Consumer --
 *
 * A consumer reads any number of partitions from one or more topics, and prefetches records for
 * each. Each poll returns records of one partition, in offset order and without copying them.
 * Partitions are served round-robin.
 *
 *     struct pyr_consumer *consumer;
 *     enum pyr_err err = pyr_consumer_open(client, NULL, &consumer, &error);
 *     if (err == PYR_OK) {
 *         err = pyr_consumer_assign(consumer, "orders", 0, PYR_READ_FIRST, -1, &error);
 *         struct pyr_batch batch = {0};
 *         while (err == PYR_OK && !batch.is_end) {
 *             err = pyr_consumer_poll(consumer, -1, &batch, &error);
 *             for (size_t i = 0; err == PYR_OK && i < batch.record_count; i++) {
 *                 const struct pyr_record *record = &batch.records[i];
 *                 printf("%lld: %.*s\n", (long long)record->offset, (int)record->value_bytes,
 *                        (const char *)record->value);
 *             }
 *         }
 *         printf("%s\n", pyr_err_name(pyr_consumer_close(consumer, &error)));
 *     }
 *
 * Records are never skipped silently. When the consumer reaches offsets whose records no longer
 * exist, the poll returns an empty batch that describes the gap. The next poll continues after it.
 *
 * A program with an event loop waits for pyr_consumer_descriptor, and polls with a timeout of 0. No
 * call with a timeout of 0 waits for the network, and no call exceeds its timeout. client.h lists
 * the errors that all calls share.
 *
 * Only one thread at a time may use a consumer. Only pyr_consumer_wake is thread-safe.
 */

/* Read consistency level. */
enum pyr_level {
    /* Sees all acknowledged records; the leader checks that it still leads. */
    PYR_LEVEL_LEADER = 0,
    PYR_LEVEL_LOCAL = 1,  /* Sees what the queried node knows to be committed; may be stale. */
    PYR_LEVEL_QUORUM = 2, /* Sees all acknowledged records; each read consults a quorum. */
};

/* Why a range of offsets has no records. */
enum pyr_gap {
    PYR_GAP_NONE = 0,
    /* The missing offsets are below the log start offset, which has advanced through retention,
     * explicit deletion, or compaction (which copies live records to the end of the log). */
    PYR_GAP_DELETED = 1,
    /* The log never had these records, lost them when a quorum of replicas failed, or belongs to a
     * topic that was deleted and created again. The consumer has rewound to gap_first. Any records
     * that it read at or after that offset are gone, and their offsets may be reused. */
    PYR_GAP_LOST = 2,
};

/* Consumer options. In each field, 0 selects the default. */
struct pyr_consumer_options {
    enum pyr_level level;
    /* Bytes per fetch. Each partition buffers up to two responses. Default: 1 MiB. */
    uint32_t fetch_bytes;
    uint32_t records_max; /* Maximum records per poll. Default: 500. */
    /* Also return the records of open and aborted Kafka transactions. Without this, a partition
     * ends at its last stable offset, where its oldest open transaction begins. */
    bool reads_uncommitted;
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

/* The result of a poll, from one partition. Valid until the next call on the consumer. */
struct pyr_batch {
    const char *topic;
    uint32_t partition;
    const struct pyr_record *records;
    size_t record_count;
    /* Next offset to read. Pass it to pyr_consumer_assign to resume after a restart. */
    int64_t offset_next;
    int64_t offset_committed; /* Last known end of the records that this consumer may read. */
    /* The consumer has reached the end of all its partitions, not counting paused ones. The batch
     * may still hold records. Later polls return new records as they arrive. */
    bool is_end;
    /* The consumer has read this partition to its end. The batch may be empty. */
    bool is_partition_end;
    /* If set, this batch has no records and reports why a range of offsets is missing. */
    enum pyr_gap gap;
    int64_t gap_first; /* First missing offset. The gap ends before offset_next. */
    /* Space for future fields. */
    uint64_t reserved[4];
};

/* How far a consumer has come in one partition. An offset or a lag of -1 is not known. */
struct pyr_progress {
    const char *topic; /* Valid until the next call on the consumer. */
    uint32_t partition;
    bool is_paused;
    int64_t position;  /* Offset of the next record that a poll will return. */
    int64_t committed; /* The group's committed offset. */
    /* End of the readable records, as of the last response that a poll has seen. A paused partition
     * receives none. */
    int64_t end;
    int64_t lag; /* Offsets from `position` to `end`. */
    /* Space for future fields. */
    uint64_t reserved[4];
};

/* A consumer's counters since it was opened. */
struct pyr_consumer_stats {
    uint64_t records;          /* Records that polls have returned. */
    uint64_t bytes;            /* Size of their keys and values. */
    uint64_t gaps;             /* Gaps that polls have reported. */
    uint64_t assignments;      /* Assignments received from a group: one for each rebalance. */
    uint64_t assignments_lost; /* Assignments that were revoked without a last commit. */
    uint64_t commits;          /* Commits that succeeded. */
    uint64_t commits_failed;   /* Commits that failed, or whose outcome is unknown. */
    /* Space for future fields. */
    uint64_t reserved[16];
};

struct pyr_consumer;

/* Pass as a partition number to select all partitions. */
#define PYR_PARTITION_ALL (-1)

/** Open a consumer with no partitions assigned. @options may be NULL. Thread-safe. The caller must
 * close it with pyr_consumer_close. PYR_ERR_NO_MEMORY: out of memory. */
PYR_API enum pyr_err pyr_consumer_open(struct pyr_client *client,
                                       const struct pyr_consumer_options *options,
                                       struct pyr_consumer **ret_consumer,
                                       struct pyr_error *reterr);

/**
 * Close @consumer (NULL does nothing). Batches that it returned become invalid. It first leaves its
 * group, which blocks, unless pyr_consumer_leave was called.
 *
 * Returns an error if the last commit has failed, or has not finished. The consumer is freed even
 * then, and the partitions' next owner reads some records again.
 */
PYR_API enum pyr_err pyr_consumer_close(struct pyr_consumer *consumer, struct pyr_error *reterr);

/**
 * Assign @partition of @topic, or PYR_PARTITION_ALL, starting at @offset, PYR_READ_FIRST or
 * PYR_READ_END. A partition that is already assigned seeks to that position.
 *
 * Waits up to @timeout_ms (negative: the client's timeout) until the topic and the position have
 * been looked up. Neither a seek to an offset nor a seek in the callback on_assigned needs that.
 *
 * PYR_ERR_TIMEOUT: the lookup goes on in the background. Later polls finish it and report its
 * errors, and so does pyr_consumer_wait. PYR_ERR_NOT_FOUND: the topic does not exist.
 * PYR_ERR_INVALID: the partition does not exist. After other errors, the partitions may be
 * assigned.
 */
PYR_API enum pyr_err pyr_consumer_assign(struct pyr_consumer *consumer,
                                         const char *topic,
                                         int32_t partition,
                                         int64_t offset,
                                         int64_t timeout_ms,
                                         struct pyr_error *reterr);

/** Assign like pyr_consumer_assign, starting at the first record at or after @timestamp_ms. */
PYR_API enum pyr_err pyr_consumer_assign_time(struct pyr_consumer *consumer,
                                              const char *topic,
                                              int32_t partition,
                                              int64_t timestamp_ms,
                                              int64_t timeout_ms,
                                              struct pyr_error *reterr);

/** Stop reading @partition of @topic, or PYR_PARTITION_ALL. Unassigned partitions are ignored. */
PYR_API void pyr_consumer_unassign(struct pyr_consumer *consumer,
                                   const char *topic,
                                   int32_t partition);

/**
 * Pause @partition of @topic, or PYR_PARTITION_ALL: polls skip it until pyr_consumer_resume.
 *
 * In a group, a partition stays paused if a rebalance assigns it to this consumer again.
 * PYR_PARTITION_ALL also pauses the partitions of @topic that the group assigns later, until any
 * partition of @topic is resumed.
 */
PYR_API void pyr_consumer_pause(struct pyr_consumer *consumer,
                                const char *topic,
                                int32_t partition);

/** Resume paused partitions at their previous position. */
PYR_API void pyr_consumer_resume(struct pyr_consumer *consumer,
                                 const char *topic,
                                 int32_t partition);

/**
 * Return the next records of one partition, waiting up to @timeout_ms (negative: forever).
 *
 * PYR_ERR_TIMEOUT: no records arrived. PYR_ERR_CANCELED: pyr_consumer_wake or pyr_client_cancel was
 * called. Other errors name their partition, and the next call retries from the same offset.
 * PYR_ERR_CORRUPT: the fetched data is corrupt. PYR_ERR_NOT_FOUND: the topic was deleted. A poll
 * also reports failures to join the group, and to commit its offsets.
 */
PYR_API enum pyr_err pyr_consumer_poll(struct pyr_consumer *consumer,
                                       int64_t timeout_ms,
                                       struct pyr_batch *ret_batch,
                                       struct pyr_error *reterr);

/** Interrupt the current poll, or else the next one, with PYR_ERR_CANCELED. Other calls are not
 * affected, so that the program can still commit before it exits. Thread-safe. */
PYR_API void pyr_consumer_wake(struct pyr_consumer *consumer);

/**
 * Store a file descriptor for an event loop in *@ret_fd. Whenever it is readable, call
 * pyr_consumer_poll with a timeout of 0. It stays readable until a poll returns PYR_ERR_TIMEOUT.
 * A group also needs these polls to rebalance; to receive no records for a while, pause the
 * partitions and keep polling.
 *
 * The descriptor belongs to the consumer: do not read or close it, and remove it from the event
 * loop before closing the consumer. Errors: PYR_ERR_NO_FILES, PYR_ERR_NO_MEMORY.
 */
PYR_API enum pyr_err pyr_consumer_descriptor(struct pyr_consumer *consumer,
                                             int *ret_fd,
                                             struct pyr_error *reterr);

/**
 * Wait up to @timeout_ms (negative: no limit) for the assignments and commits that have returned
 * PYR_ERR_TIMEOUT, and return their result. It starts nothing, so the program may poll between two
 * calls. PYR_ERR_TIMEOUT: one of them is still in progress.
 */
PYR_API enum pyr_err pyr_consumer_wait(struct pyr_consumer *consumer,
                                       int64_t timeout_ms,
                                       struct pyr_error *reterr);

/** Like pyr_consumer_descriptor, but for pyr_consumer_wait. Watch it only while that function
 * returns PYR_ERR_TIMEOUT. */
PYR_API enum pyr_err pyr_consumer_wait_descriptor(struct pyr_consumer *consumer,
                                                  int *ret_fd,
                                                  struct pyr_error *reterr);

/** Describe up to @capacity assigned partitions in @ret_partitions, and return how many the
 * consumer has. Does not wait. */
PYR_API size_t pyr_consumer_progress(const struct pyr_consumer *consumer,
                                     struct pyr_progress *ret_partitions,
                                     size_t capacity);

/** Store the counters of @consumer in @ret_stat. */
PYR_API void pyr_consumer_stat(const struct pyr_consumer *consumer,
                               struct pyr_consumer_stats *ret_stat);

/*
 * -- Group --
 *
 * A consumer group assigns each partition of its topics to one member. When members join, leave or
 * fail, the group rebalances from within the members' polls. The cluster stores the group's
 * committed offsets.
 *
 *     const char *topics[] = {"orders"};
 *     const struct pyr_group_options options = {.topics = topics, .topic_count = 1};
 *     struct pyr_consumer *consumer;
 *     enum pyr_err err = pyr_consumer_open(client, NULL, &consumer, &error);
 *     if (err == PYR_OK) {
 *         err = pyr_consumer_join(consumer, "billing", &options, &error);
 *         struct pyr_batch batch = {0};
 *         while (err == PYR_OK && !batch.is_end) {
 *             err = pyr_consumer_poll(consumer, -1, &batch, &error);
 *         }
 *         printf("%s\n", pyr_err_name(pyr_consumer_commit(consumer, -1, &error)));
 *         printf("%s\n", pyr_err_name(pyr_consumer_close(consumer, &error)));
 *     }
 *
 * Delivery is at least once. Polled records count as processed when the program polls again or
 * commits. Their offsets are committed every `commit_ms` and before a rebalance. If a member fails,
 * the next owner rereads the uncommitted records. This also holds for a group that starts at the
 * end of the log, because the start position is committed before anything is read.
 */

/* Partition assignment strategy. */
enum pyr_assignor {
    PYR_ASSIGNOR_STICKY = 0,      /* Balanced, moving as few partitions as possible. */
    PYR_ASSIGNOR_RANGE = 1,       /* A contiguous range of each topic per member. */
    PYR_ASSIGNOR_ROUND_ROBIN = 2, /* Round-robin across all topics. */
};

/** Called with the @count @partitions that a rebalance has assigned to the consumer. There are none
 * if the other members have them all. If `committed` is -1, the start position in the options
 * applies. Runs inside a poll, and may call pyr_consumer_assign to start elsewhere. @partitions is
 * valid only during the call. */
typedef void pyr_assigned_fn(void *ctx, const struct pyr_progress *partitions, size_t count);

/** Called when the @count @partitions of the last assignment are revoked; this is the last chance
 * to commit. If @is_lost, other members may already own them and a commit will fail. Runs inside a
 * poll, or when the consumer leaves. @partitions is valid only during the call. In both
 * callbacks, polling, leaving and closing fail with PYR_ERR_INVALID. */
typedef void pyr_revoked_fn(void *ctx,
                            const struct pyr_progress *partitions,
                            size_t count,
                            bool is_lost);

/* Group options. Only the topics are required. In the other fields, 0 or NULL selects the
 * default. */
struct pyr_group_options {
    const char *const *topics; /* Topics to subscribe to. Copied. */
    size_t topic_count;
    /* Static membership ID, or NULL. A member that restarts with the same ID within session_ms
     * keeps its partitions. Copied. */
    const char *instance;
    enum pyr_assignor assignor; /* This member's preferred strategy. */
    uint32_t session_ms;        /* Session timeout. Default: 10 s. */
    uint32_t poll_ms_max;       /* Maximum time between polls. Default: 60 s. */
    int32_t
        commit_ms; /* Auto-commit interval, or PYR_OFF for explicit commits only. Default: 5 s. */
    /* Start a partition without a committed offset at its end, instead of at its first record. */
    bool starts_at_end;
    pyr_assigned_fn *on_assigned; /* May be NULL. */
    pyr_revoked_fn *on_revoked;   /* May be NULL. */
    void *ctx;                    /* Passed to both callbacks. */
    /* Space for future fields. Must be zero. */
    uint64_t reserved[16];
};

/**
 * Start to join @group. Does not block: later polls receive the partitions. They also report a
 * missing topic or an unreachable cluster, and the consumer then keeps trying.
 *
 * PYR_ERR_INVALID: the consumer is already in a group, or an option is invalid.
 */
PYR_API enum pyr_err pyr_consumer_join(struct pyr_consumer *consumer,
                                       const char *group,
                                       const struct pyr_group_options *options,
                                       struct pyr_error *reterr);

/**
 * Leave the group, if any, so that other members take over immediately. Waits up to @timeout_ms
 * (negative: no limit). Commits that were started are finished first. Records from the last poll
 * are delivered again unless they were committed.
 *
 * PYR_ERR_TIMEOUT: the consumer has not left yet. Instead of polling, call again when
 * pyr_consumer_descriptor is readable; or close the consumer, which then does not wait. After any
 * other error, the consumer has left, but its last commit failed.
 */
PYR_API enum pyr_err pyr_consumer_leave(struct pyr_consumer *consumer,
                                        int64_t timeout_ms,
                                        struct pyr_error *reterr);

/**
 * Commit the offsets of all records returned so far, and wait up to @timeout_ms (negative: no
 * limit) for the result. After a seek, nothing is committed for that partition until a poll has
 * returned from it.
 *
 * PYR_ERR_TIMEOUT: the commit goes on in the background, and pyr_consumer_wait returns its result.
 * If it fails, the next commit covers the same offsets, and a poll reports a permanent error.
 * PYR_ERR_CONDITION: the partitions may have been reassigned, and nothing was committed; the next
 * poll handles the rebalance. PYR_ERR_INVALID: the consumer is not in a group.
 */
PYR_API enum pyr_err pyr_consumer_commit(struct pyr_consumer *consumer,
                                         int64_t timeout_ms,
                                         struct pyr_error *reterr);

/**
 * Like pyr_consumer_commit, but commit @offset for @partition of @topic. @offset is the next record
 * that the group should read: the offset of the last processed record plus one. The consumer's own
 * read position does not change. The consumer must have joined its group with the option
 * commit_ms = PYR_OFF, because automatic commits would overwrite @offset.
 *
 * PYR_ERR_INVALID: commit_ms is not PYR_OFF, or @offset is negative. PYR_ERR_CONDITION: the
 * partition is not, or no longer, assigned to this consumer.
 */
PYR_API enum pyr_err pyr_consumer_commit_offset(struct pyr_consumer *consumer,
                                                const char *topic,
                                                uint32_t partition,
                                                int64_t offset,
                                                int64_t timeout_ms,
                                                struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_CONSUMER_H */
