/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/group_member - a member of a group of consumers: which partitions it reads, and how far it has.
 *
 * Part of the path:  program -> [group] -> client -> the group's coordinator
 *
 *     const char *const topics[] = {"orders"};
 *     const struct client_group_options options = {.name = "billing", .topics = topics,
 *                                                  .topic_count = 1, .given = ..., .taken = ...};
 *     err = client_group_open(client, &options, &group, reterr);
 *     for (;;) {
 *         err = client_group_step(group, 1000, reterr);    calls `taken`, then `given`
 *         ...read from the partitions at hand, a little while; commit...
 *     }
 *     client_group_close(group);                           calls `taken`; others read on at once
 *
 * A partition has one reader in the group. When members come or go all give back what they have,
 * and one of them shares out anew. So a program calls client_group_step again and again, and reads
 * in between: what it has is its own until `taken` is called, from within that call and no other.
 * That it lives is said by the client's own thread; but a program that does not call for
 * rebalance_ms counts as stuck, and others get its partitions.
 *
 * Where to go on is kept by the cluster: what was committed by whoever read before. A record that
 * was worked off and not committed when the reader changes is read again.
 *
 * Invariants:
 *   CLG-1  `given` and `taken` are called in turn, with the same partitions
 *   CLG-2  commits of one member reach the log in the order in which they were started
 *
 * Threads: all calls of one group by one thread at a time, but for those that say otherwise.
 * Memory: what it has been given, and topics.   Reference: src/group/README.md.
 */
#ifndef CONSUMER_GROUP_MEMBER_H
#define CONSUMER_GROUP_MEMBER_H

#include "client/client.h"

struct client_group;

/* How partitions are shared out. Members that want different ways use one that all know. */
enum client_assignor {
    CLIENT_ASSIGNOR_STICKY,      /* Evenly, and who has one keeps it where that can be. */
    CLIENT_ASSIGNOR_RANGE,       /* Neighbours of each topic together. */
    CLIENT_ASSIGNOR_ROUND_ROBIN, /* One after the other, over all topics. */
};

/* A partition that the member reads. */
struct client_share {
    const char *topic;
    uint32_t number;
    struct client_partition *partition; /* For readers; lives until `taken` has returned. */
    int64_t offset; /* What the group reads next there; -1: it has committed nothing yet. */
};

/* Zeros stand for the defaults of base/limits.h. */
struct client_group_options {
    const char *name;          /* Of the group. All texts are copied. */
    const char *const *topics; /* That are there. */
    uint32_t topic_count;
    const char *instance; /* Under which the member keeps its partitions while it restarts within
                             session_ms; NULL: it leaves when it closes. */
    enum client_assignor assignor; /* That it likes best. */
    uint32_t session_ms;           /* After such a silence others get its partitions. */
    uint32_t rebalance_ms;         /* So long may the program take from one step to the next. */

    /** Take the @count @shares: read from their offsets on. Borrowed until `taken`. */
    void (*given)(void *ctx, const struct client_share *shares, uint32_t count);
    /** Give them back: stop to read, and commit. @is_lost: others may read there already, and a
     * commit would be refused. */
    void (*taken)(void *ctx, const struct client_share *shares, uint32_t count, bool is_lost);
    void *ctx;
};

/**
 * Open a member of a group, without partitions yet; the first group of a cluster makes the topic
 * that keeps them. Gives: client_group_close. Waits. PYR_ERR_NOT_FOUND: there is no such topic;
 * PYR_ERR_INVALID: a name or a time that is none; else as a call that ends.
 */
MUST_CHECK enum pyr_err client_group_open(struct client *client,
                                          const struct client_group_options *options,
                                          struct client_group **ret_group,
                                          struct pyr_error *reterr);

/** Give back what @group has (`taken` is called), leave, and free it (NULL does nothing). Waits for
 * commits under way, and for the coordinator a moment. */
void client_group_close(struct client_group *group);

/**
 * See that the member has its partitions. At once while nothing changes; else `taken` and `given`
 * are called from within.
 *
 * @timeout_ms  to wait at most for others, with PYR_ERR_TIMEOUT: go on calling.
 *
 * PYR_ERR_CONDITION: the group does not take this member: its instance runs elsewhere, or its group
 * shares out by protocols that are not known here. Else as a call that ends; the next step tries
 * on.
 */
MUST_CHECK enum pyr_err client_group_step(struct client_group *group,
                                          uint32_t timeout_ms,
                                          struct pyr_error *reterr);

/** Return what the member has, *@ret_count of them. Borrowed until the next step. */
const struct client_share *client_group_shares(const struct client_group *group,
                                               uint32_t *ret_count);

/* -- Commits -- */

/* How far a partition was read. */
struct client_progress {
    const struct client_share *share;
    int64_t offset;        /* What to read next: behind the last record that was worked off. */
    struct bytes metadata; /* To be kept beside it. */
};

/* A commit under way: the caller's memory until `done`. */
struct client_commit {
    void (*done)(struct client_commit *commit); /* As of a call: must not wait. */
    void *ctx;
    uint32_t timeout_ms;        /* 0: the client's. */
    struct pyr_error error;     /* PYR_OK, or why not: as client_group_commit. */
    struct client_group *group; /* For the group, like the rest. */
    uint64_t asked_ns;
    int32_t generation;
    struct client_call call;
};

/**
 * Keep the @count @rows and wait for it, for @timeout_ms at most (0: the client's), and before for
 * a commit that was started.
 *
 * PYR_ERR_CONDITION: others may read there by now, the next step tells; nothing was kept.
 * PYR_ERR_TIMEOUT: nobody knows.
 */
MUST_CHECK enum pyr_err client_group_commit(struct client_group *group,
                                            const struct client_progress *rows,
                                            uint32_t count,
                                            uint32_t timeout_ms,
                                            struct pyr_error *reterr);

/** Start to keep the @count @rows; errors as client_group_commit. One at a time: what is refused
 * with PYR_ERR_BUSY is covered by the next commit. */
MUST_CHECK enum pyr_err client_group_commit_start(struct client_group *group,
                                                  const struct client_progress *rows,
                                                  uint32_t count,
                                                  struct client_commit *commit,
                                                  struct pyr_error *reterr);

/* -- The coordinator -- */

/* The topic that keeps groups. */
#define GROUPS_TOPIC "__offsets"

/* Who keeps a group: the leader of `partition`, by calls with the target CLIENT_LEADER. */
struct client_group_home {
    struct client_topic *topic; /* To be closed. */
    struct client_partition *partition;
    struct log_id log; /* What requests about the group name. */
};

/** Find who keeps the group @name. Gives: client_topic_close for ret_home->topic.
 * PYR_ERR_NOT_FOUND: the cluster has no groups yet, unless @is_made: then it can have them from now
 * on. Waits for
 * @timeout_ms at most. */
MUST_CHECK enum pyr_err client_group_find(struct client *client,
                                          const char *name,
                                          bool is_made,
                                          uint32_t timeout_ms,
                                          struct client_group_home *ret_home,
                                          struct pyr_error *reterr);

#endif /* CONSUMER_GROUP_MEMBER_H */
