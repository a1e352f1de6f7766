/* SPDX-License-Identifier: Apache-2.0 */
/*
 * State of a pyr_consumer, shared by consumer.c, assign.c, poll.c, consumer_group.c and
 * consumer_commit.c.
 */
#pragma once

#include <pthread.h>

#include "client/api.h"
#include "client/consumer/fetcher.h"
#include "client/consumer/group_member.h"
#include "io/notifier.h"

/* A start position: an offset or a timestamp. */
struct position {
    int64_t offset; /* An offset, PYR_READ_FIRST or PYR_READ_END. */
    int32_t epoch;  /* Leader epoch of the record before `offset`; 0: unknown. */
    bool is_time;   /* Use timestamp_ms instead of offset. */
    int64_t timestamp_ms;
};

/* One assigned partition. */
struct source {
    struct client_topic *topic;
    uint32_t number;
    struct client_partition *partition;
    struct log_id log; /* The log that the offsets below refer to. */
    struct position position;
    /* True once the start offset has been looked up and, if required, committed. */
    bool is_started;
    bool is_awaited; /* pyr_consumer_assign has asked for that lookup, and has no result yet. */
    bool is_paused;
    /* The group's assignment of this partition; NULL if the application assigned it. */
    const struct client_assignment *assignment;
    int64_t offset_returned;    /* Offset after the last returned record; -1: none. */
    int64_t offset_processed;   /* Offset after the last processed record; -1: none. */
    int64_t offset_to_commit;   /* Offset for the next commit; -1: none. */
    int64_t offset_last_commit; /* Last offset that this member tried to commit; -1: none. */
    int64_t offset_committed;   /* Last offset that the group is known to have; -1: none. */
    int64_t offset_end;         /* Last known end of the readable records; -1: unknown. */
    /* The last poll result for this partition told the application that it had reached the end of
     * the partition (pyr_batch.is_partition_end). */
    bool is_end_reported;
    struct client_reader *reader;
};

/* A call of pyr_consumer_assign that waits for the metadata of its topic. */
struct assign_request {
    struct client_topic *topic;
    int32_t partition;
    struct position position;
    bool is_paused;
    struct client_topic_wait wait;
    struct list_node node;
};

/* A consumer's state in its group. */
struct membership {
    struct client_group *group;
    struct pyr_group_options options; /* A shallow copy; its string pointers must not be used. */
    uint32_t added; /* Number of assigned partitions that the consumer has started reading. */
    bool is_assignment_pending; /* The application has not been notified of the new assignment. */
    /* The application has been told of its assigned partitions, and not of their revocation. */
    bool has_assignment;
    bool is_revoking; /* The revoked partitions wait for their last commit. */
    bool is_leaving;
    bool is_in_callback; /* on_assigned or on_revoked of the application is running. */
    /* The partitions of the last assignment, in its order. They outlive its revocation, so that the
     * next assignment can take over their pauses. */
    struct pyr_progress *partitions;
    uint32_t partition_count;

    uint64_t commit_ns;      /* Time of the next auto-commit. */
    bool is_commit_wanted;   /* Each source's offset_to_commit is to be committed when possible. */
    bool is_committing;      /* A commit was started, and its result is not handled yet. */
    bool is_commit_blocking; /* The application waits in a blocking commit. */
    struct pyr_error commit_result; /* The result of the last commit that ended. */
    struct pyr_error commit_error;  /* A permanent error that the next poll reports. */

    /* For each subscribed topic: its newly assigned partitions start out paused. */
    bool is_topic_paused[];
};

struct pyr_consumer {
    struct pyr_client *client;
    struct api_handle handle;
    struct pyr_consumer_options options;
    struct list requests;               /* The pending struct assign_request, oldest first. */
    struct client_timer metadata_timer; /* Notifies the consumer when those may continue. */
    struct source *sources;
    uint32_t source_count;
    uint32_t source_capacity;
    uint32_t next_source; /* Index of the assigned partition that the next poll tries first. */
    uint64_t events_prefetched;    /* The value of `event_count` at the last prefetch. */
    struct membership *membership; /* The consumer's state in its group; NULL if it is in none. */
    /* The last poll result told the application that it had read all partitions to their ends
     * (pyr_batch.is_end). */
    bool is_end_reported;
    /* Fail if compaction has removed a tombstone that the consumer has not read. Applies to
     * partitions that are assigned after this is set; see struct client_reader_options. */
    bool needs_tombstones;
    /* Limits the memory for the decompressed batches of all partitions. If it is needed, set it
     * before the first poll. */
    struct reader_budget budget;

    /* Storage for the last poll's result. */
    struct pyr_record *records; /* The records, allocated by the first poll. */
    struct pyr_header *headers;
    size_t header_capacity;

    struct pyr_consumer_stats stat;

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t wakeup;
    uint64_t event_count; /* Counts responses and wakeups. */
    bool is_woken;
    struct notifier poll_notifier; /* See pyr_consumer_descriptor. */
    struct notifier wait_notifier; /* See pyr_consumer_wait_descriptor. */
};

/** Resolve @position to an offset in @partition. Errors are those of client_find_offset. */
enum pyr_err position_resolve_offset(struct client *client,
                                     struct client_partition *partition,
                                     const struct position *position,
                                     bool reads_uncommitted,
                                     int64_t *ret_offset,
                                     struct pyr_error *reterr);

/** Wake a poll that is waiting on the consumer @ctx, because a response has arrived.
 * Thread-safe. */
void consumer_notify(void *ctx);

/** Like consumer_notify, for a caller that holds the consumer's lock. */
void consumer_notify_locked(struct pyr_consumer *consumer);

/** Return the number of notifications so far. Read it before looking for work. */
uint64_t consumer_event_count(struct pyr_consumer *consumer);

/** Wait for a notification after the first @seen, or until @due_ns, and return true. If
 * @deadline_ns passes first, return false, and leave the rest of the wait to @notifier. */
bool consumer_wait(struct pyr_consumer *consumer,
                   struct notifier *notifier,
                   uint64_t seen,
                   uint64_t due_ns,
                   uint64_t deadline_ns);

/** Start consuming partition @number of topic @name from @position. The topic must be open, and the
 * consumer must not have that partition yet. Fails only with PYR_ERR_NO_MEMORY. */
enum pyr_err source_add(struct pyr_consumer *consumer,
                        const char *name,
                        uint32_t number,
                        const struct position *position,
                        struct pyr_error *reterr);

/** Return whether @source is @partition, or PYR_PARTITION_ALL, of the topic @name. */
bool source_matches(const struct source *source, const char *name, int32_t partition);

/** Return whether @position must be looked up, unlike an offset. */
static inline bool position_needs_lookup(const struct position *position)
{
    return position->is_time || position->offset < 0;
}

/** Move the open reader of @source to its `position`. Does not wait. */
void source_seek_reader(struct source *source);

/** Return how far the consumer has come in @source. */
struct pyr_progress source_progress(const struct source *source);

/** Return whether the topic of @source was deleted and created again since its position was set. */
bool source_is_recreated(const struct pyr_consumer *consumer, const struct source *source);

/** Forget the offsets of @source that were not committed yet, because its position has jumped. */
void source_restart(struct pyr_consumer *consumer, struct source *source);

/** Open the reader of @source. Its first read resolves the start position. */
enum pyr_err source_open_reader(struct pyr_consumer *consumer,
                                struct source *source,
                                struct pyr_error *reterr);

/** Stop reading @partition of the topic @name. If @name is NULL, stop reading all partitions that
 * the group has assigned. */
void sources_remove(struct pyr_consumer *consumer, const char *name, int32_t partition);

/* -- Assignments by the application -- */

/** Add the sources of the pending requests whose topics are known by now. Does not wait. A request
 * that fails is dropped. */
enum pyr_err assign_requests_advance(struct pyr_consumer *consumer, struct pyr_error *reterr);

/** Drop the pending requests for @partition of the topic @name, or all if @name is NULL. */
void assign_requests_drop(struct pyr_consumer *consumer, const char *name, int32_t partition);

/** Pause or resume the partitions of the pending requests for @partition of the topic @name. */
void assign_requests_pause(struct pyr_consumer *consumer,
                           const char *name,
                           int32_t partition,
                           bool is_paused);

/** Wait until the positions of all assignments are known. If @deadline_ns passes first, return
 * PYR_ERR_TIMEOUT, and leave the rest of the wait to @notifier. */
enum pyr_err assignments_wait(struct pyr_consumer *consumer,
                              struct notifier *notifier,
                              uint64_t deadline_ns,
                              struct pyr_error *reterr);

/* -- Groups -- */

/** Remember across rebalances that @partition of the topic @name was paused or resumed. */
void consumer_group_pause(struct membership *membership,
                          const char *name,
                          int32_t partition,
                          bool is_paused);

/**
 * Apply any change of the group assignment, and auto-commit if its interval has passed. Does not
 * wait.
 *
 * PYR_ERR_TIMEOUT: a rebalance is in progress. Also returns a permanent error of an earlier
 * background commit.
 */
enum pyr_err consumer_group_step(struct pyr_consumer *consumer, struct pyr_error *reterr);

/** Return PYR_ERR_INVALID if a rebalance callback of the application is running. */
enum pyr_err consumer_check_no_callback(const struct pyr_consumer *consumer,
                                        struct pyr_error *reterr);

/** Return when the next consumer_group_step is due, or IO_TIME_NEVER outside a group. */
uint64_t consumer_group_due_ns(struct pyr_consumer *consumer);

/** Make the next commit include all processed records. */
void consumer_mark_processed(struct pyr_consumer *consumer);

/** Return the result of the last commit that has ended. It is never PYR_ERR_TIMEOUT, which would
 * tell the application to keep waiting. */
enum pyr_err consumer_commit_result(const struct pyr_consumer *consumer, struct pyr_error *reterr);

/** Handle the result of the last commit, and start the next one if it is wanted. Return whether no
 * commit is in flight afterward. */
bool consumer_commits_advance(struct pyr_consumer *consumer);

/** Commit the consumer's starting offset in the partition @source, before it reads any records.
 * Does not wait: PYR_ERR_TIMEOUT means that the commit has not finished, and the caller must call
 * again later. If the commit fails permanently, the next consumer_group_step() returns the
 * error. */
enum pyr_err consumer_group_commit_start_offset(struct pyr_consumer *consumer,
                                                struct source *source);

/** Leave the group of @consumer, if it is in one, and return the result of its last commit. If it
 * has begun to leave, stop waiting for that. */
enum pyr_err consumer_group_close(struct pyr_consumer *consumer, struct pyr_error *reterr);
