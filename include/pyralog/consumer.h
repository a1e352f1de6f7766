/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog/consumer.h - reading topics of a cluster.
 */
#ifndef PYRALOG_CONSUMER_H
#define PYRALOG_CONSUMER_H

#include <pyralog/base.h>

#ifdef __cplusplus
extern "C" {
#endif

struct pyr_client;

/* -- Consumer --
 *
 * A consumer reads any number of partitions, of one topic or of several, a fetch ahead of the
 * program. Each poll returns records of one partition, in order and where they arrived, without a
 * copy; the partitions take turns.
 *
 *     struct pyr_consumer *consumer;
 *     enum pyr_err err = pyr_consumer_open(client, NULL, &consumer, &error);
 *     if (err == PYR_OK) {
 *         err = pyr_consumer_assign(consumer, "orders", PYR_PARTITION_ALL, PYR_READ_FIRST, &error);
 *         struct pyr_batch batch = {0};
 *         while (err == PYR_OK && !batch.is_end) {
 *             err = pyr_consumer_poll(consumer, -1, &batch, &error);
 *             for (size_t i = 0; err == PYR_OK && i < batch.record_count; i++) {
 *                 const struct pyr_record *record = &batch.records[i];
 *                 printf("%lld: %.*s\n", (long long)record->offset, (int)record->value_bytes,
 *                        (const char *)record->value);
 *             }
 *         }
 *         pyr_consumer_close(consumer);
 *     }
 *
 * Nothing is left out in silence. Where the log has no records any more for offsets that a reader
 * comes to, the poll returns no records but the gap, with its reason; the next one goes on behind
 * it.
 *
 * A consumer belongs to one thread at a time; pyr_consumer_wake alone is for any.
 */

/* How new what is read has to be. */
enum pyr_level {
    PYR_LEVEL_LEADER = 0, /* All that was acknowledged: the leader made sure that it leads still. */
    PYR_LEVEL_LOCAL = 1,  /* What the node asked knows to be committed, which may lag behind. */
    PYR_LEVEL_QUORUM = 2, /* All that was acknowledged: a quorum is asked each time. */
};

/* Why offsets have no records. */
enum pyr_gap {
    PYR_GAP_NONE = 0,
    PYR_GAP_DELETED = 1, /* The log begins behind them now: retention, somebody deleted them, or
                            compaction, which has carried what still counts to the end. */
    PYR_GAP_LOST =
        2, /* The log never had them, or lost them with a quorum. The consumer has gone back to
              gap_first: what it read from there on is gone, and others may stand there. */
};

/* How a consumer is opened. Fill it with pyr_consumer_options_init, then change what you need. */
struct pyr_consumer_options {
    enum pyr_level level;
    uint32_t fetch_bytes; /* Asked for at a time; each partition holds two such answers. */
    uint32_t records_max; /* Of one poll. */
};

/* What a poll returned, all of one partition. Valid until the next call with the consumer. */
struct pyr_batch {
    const char *topic;
    uint32_t partition;
    const struct pyr_record *records;
    size_t record_count;
    int64_t offset_next;      /* Where reading goes on: to be assigned after a restart. */
    int64_t offset_committed; /* The partition's end, as last heard of. */
    /* The consumer has reached the end of all its partitions, not counting paused ones. The batch
     * may still hold records. Later polls return new records as they arrive. */
    bool is_end;
    bool is_partition_end; /* This partition is at its end. Also reported without records. */
    enum pyr_gap gap;  /* Why there are no records: gap_first is the first offset without one, */
    int64_t gap_first; /* and offset_next is behind the last. */
};

struct pyr_consumer;

/* In place of a partition's number: all of them. */
#define PYR_PARTITION_ALL (-1)

/** Set every field of @options to its default. */
PYR_API void pyr_consumer_options_init(struct pyr_consumer_options *options);

/** Open a consumer that reads nothing yet. @options may be NULL. Any thread. Gives:
 * pyr_consumer_close. PYR_ERR_NO_MEMORY. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_open(struct pyr_client *client,
                                                      const struct pyr_consumer_options *options,
                                                      struct pyr_consumer **ret_consumer,
                                                      struct pyr_error *reterr);

/** Close @consumer (NULL does nothing); what it handed out is gone. */
PYR_API void pyr_consumer_close(struct pyr_consumer *consumer);

/**
 * Read @partition of @topic, or PYR_PARTITION_ALL, from @offset on, or from PYR_READ_FIRST or
 * PYR_READ_END. What is read already goes on from there. Waits for the cluster to say where that
 * is.
 *
 * PYR_ERR_NOT_FOUND: there is no such topic. PYR_ERR_INVALID: it has no such partition. PYR_ERR_IO:
 * no node can be reached. After an error some of several partitions may be assigned.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_assign(struct pyr_consumer *consumer,
                                                        const char *topic,
                                                        int32_t partition,
                                                        int64_t offset,
                                                        struct pyr_error *reterr);

/** As pyr_consumer_assign, from the first record that is not older than @timestamp_ms on. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_assign_time(struct pyr_consumer *consumer,
                                                             const char *topic,
                                                             int32_t partition,
                                                             int64_t timestamp_ms,
                                                             struct pyr_error *reterr);

/** Read @partition of @topic, or PYR_PARTITION_ALL, no more. What is not read stays so. */
PYR_API void pyr_consumer_unassign(struct pyr_consumer *consumer,
                                   const char *topic,
                                   int32_t partition);

/** Return nothing of @partition of @topic, or PYR_PARTITION_ALL, until pyr_consumer_resume. */
PYR_API void pyr_consumer_pause(struct pyr_consumer *consumer,
                                const char *topic,
                                int32_t partition);

/** Undo pyr_consumer_pause: it goes on where it was. */
PYR_API void pyr_consumer_resume(struct pyr_consumer *consumer,
                                 const char *topic,
                                 int32_t partition);

/**
 * Return the next records of some partition, waiting for @timeout_ms at most (negative: without
 * limit). In a group some seconds may come to that while partitions change hands and nobody
 * coordinates it.
 *
 * PYR_ERR_TIMEOUT: there are none yet. PYR_ERR_CLOSED: pyr_consumer_wake was called. Any other
 * error names its partition, and the next call tries again from the same offset: PYR_ERR_CORRUPT,
 * what arrived is damaged; PYR_ERR_IO, no node can be reached; PYR_ERR_NOT_FOUND, the topic was
 * deleted. Or it says why the group cannot keep how far it has read.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_poll(struct pyr_consumer *consumer,
                                                      int64_t timeout_ms,
                                                      struct pyr_batch *ret_batch,
                                                      struct pyr_error *reterr);

/** Let the poll that waits, or else the next one, return PYR_ERR_CLOSED at once, as when a program
 * is to end. Any thread. */
PYR_API void pyr_consumer_wake(struct pyr_consumer *consumer);

/* -- Group --
 *
 * Consumers of one group share the work: each partition of their topics is read by one of them.
 * When members come, go or fall it is shared out anew, from within their polls, and the cluster
 * keeps how far the group has read.
 *
 *     const char *topics[] = {"orders"};
 *     struct pyr_group_options options;
 *     pyr_group_options_init(&options);
 *     options.topics = topics;
 *     options.topic_count = 1;
 *     struct pyr_consumer *consumer;
 *     enum pyr_err err = pyr_consumer_open(client, NULL, &consumer, &error);
 *     if (err == PYR_OK) {
 *         err = pyr_consumer_join(consumer, "billing", &options, &error);
 *         struct pyr_batch batch = {0};
 *         while (err == PYR_OK && !batch.is_end) {
 *             err = pyr_consumer_poll(consumer, -1, &batch, &error);
 *         }
 *         printf("%s\n", pyr_err_name(pyr_consumer_commit(consumer, &error)));
 *         pyr_consumer_close(consumer);
 *     }
 *
 * Each record is worked off at least once. What a poll has returned counts as worked off when the
 * program polls again, or commits; that is kept every `commit_ms`, and when a partition changes
 * hands. What was not kept when a member falls is read again by the next, also where the group
 * began at the end: that place is kept before anything is read.
 */

/* How partitions are shared out. */
enum pyr_assignor {
    PYR_ASSIGNOR_STICKY = 0, /* Evenly, and who has one keeps it where that can be. */
    PYR_ASSIGNOR_RANGE = 1,  /* Neighbours of each topic together. */
    PYR_ASSIGNOR_TURN = 2,   /* One after the other, over all topics. */
};

/** Hear that the consumer reads @partition of @topic from now on, from @offset, or, if that is -1,
 * from where the options say, since the group has kept nothing of it. Called from within polls; it
 * may call pyr_consumer_assign to begin elsewhere. */
typedef void pyr_share_given(void *ctx, const char *topic, uint32_t partition, int64_t offset);

/** Hear that all partitions of the group are taken back: what is worked off can be committed now.
 * @is_lost: others may read there already, and a commit is refused. Called from within polls, and
 * when the consumer leaves. */
typedef void pyr_shares_taken(void *ctx, bool is_lost);

/* How a consumer joins a group. Fill it with pyr_group_options_init, then change what you need. */
struct pyr_group_options {
    const char *const *topics; /* What the group reads. Copied. */
    size_t topic_count;
    const char *instance; /* A name of this member, under which it keeps its partitions while it
                             restarts within session_ms; or NULL. Copied. */
    enum pyr_assignor assignor; /* What this member likes best. */
    uint32_t session_ms;  /* After such a silence others get its partitions; 0: the default. */
    uint32_t poll_ms_max; /* So long may the program take from one poll to the next; 0: likewise. */
    uint32_t commit_ms;   /* How often polls keep what is worked off; 0: only commits do. */
    int64_t begin;        /* Of what nothing is kept: PYR_READ_FIRST, PYR_READ_END, or an offset. */
    pyr_share_given *given;  /* Or NULL. */
    pyr_shares_taken *taken; /* Or NULL. */
    void *ctx;               /* The first argument of both. */
};

/** Set every field of @options to its default: from the beginning, and kept every five seconds. */
PYR_API void pyr_group_options_init(struct pyr_group_options *options);

/**
 * Join @group. Its partitions come with the polls that follow. Waits for the cluster.
 *
 * PYR_ERR_NOT_FOUND: there is no such topic. PYR_ERR_INVALID: it is in a group already, or an
 * option cannot be. PYR_ERR_IO: no node can be reached.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_join(struct pyr_consumer *consumer,
                                                      const char *group,
                                                      const struct pyr_group_options *options,
                                                      struct pyr_error *reterr);

/** Leave the group, if @consumer is in one: others read on at once. Closing does so too. What the
 * last poll returned is worked off only if it was committed. */
PYR_API void pyr_consumer_leave(struct pyr_consumer *consumer);

/**
 * Have the group keep that all is worked off that polls have returned. Waits.
 *
 * PYR_ERR_CONDITION: others may read there by now, and nothing was kept; the next poll tells.
 * PYR_ERR_TIMEOUT: it may be kept. PYR_ERR_INVALID: it is in no group.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_commit(struct pyr_consumer *consumer,
                                                        struct pyr_error *reterr);

/** As pyr_consumer_commit, without waiting: if it fails, the next commit covers it. */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_commit_start(struct pyr_consumer *consumer,
                                                              struct pyr_error *reterr);

/**
 * Commit @offset for @partition of @topic and wait for the result. @offset is the next record that
 * the group should read: the offset of the last processed record plus one. The consumer's own read
 * position does not change. Join with commit_ms = 0, because automatic commits would overwrite it.
 *
 * PYR_ERR_INVALID: the consumer is not in a group, commit_ms is not 0, or @offset is negative.
 * PYR_ERR_CONDITION: the partition is not, or no longer, assigned to this consumer.
 * PYR_ERR_TIMEOUT: the offset may or may not be committed.
 */
PYR_API PYR_MUST_CHECK enum pyr_err pyr_consumer_commit_offset(struct pyr_consumer *consumer,
                                                               const char *topic,
                                                               uint32_t partition,
                                                               int64_t offset,
                                                               struct pyr_error *reterr);

#ifdef __cplusplus
}
#endif

#endif /* PYRALOG_CONSUMER_H */
