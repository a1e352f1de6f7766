/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A consumer group member: joins, receives assignments and commits offsets.
 *
 *     const char *const topics[] = {"orders"};
 *     const struct client_group_options options = {.name = "billing", .topics = topics, ...};
 *     err = client_group_open(client, &options, &group, reterr);
 *     for (;;) {
 *         err = client_group_step(group, 1000, reterr);    may revoke, then assign
 *         ...read from the assigned partitions for a while; commit...
 *     }
 *     client_group_close(group);                           revokes and leaves
 *
 * Rebalancing is eager: when membership changes, every member gives up its partitions and the group
 * leader computes a new assignment. The application calls client_group_step regularly; partitions
 * are revoked only from within that call or on close. A background thread sends heartbeats. It
 * stops if client_group_step is not called for rebalance_ms, so a stuck application loses its
 * partitions.
 *
 * With a timeout of 0, a step does what it can without waiting. The application takes the next one
 * after the callback on_event, or at the time that client_group_due_ns returns.
 *
 * A new owner starts at the committed offset, so records that were processed but not committed are
 * read again.
 *
 * Invariants:
 *   CLG-1  the assign and revoke callbacks alternate, with the same partitions
 *   CLG-2  the offset commits of one consumer group member reach the log in the order in which the
 *          member started them
 *
 * One thread at a time may use a member. See src/group/README.md for the coordinator.
 */
#pragma once

#include "pyralog.h"

#include "base/own_topics.h"
#include "client/client.h"

struct client_group;

/* A partition assigned to this member. */
struct client_assignment {
    const char *topic;
    uint32_t number;
    /* The partition's handle; valid until the on_revoked callback returns. */
    struct client_partition *partition;
    int64_t offset; /* Committed offset; -1: none. */
    int32_t epoch;  /* Leader epoch that was committed with the offset; 0: unknown. */
};

/* The options of client_group_open(). A field that is zero selects the default from
 * client_limits.h. */
struct client_group_options {
    const char *name;          /* Group name. All strings are copied. */
    const char *const *topics; /* The topics to subscribe to, which must exist. */
    uint32_t topic_count;
    /* Static membership ID: a member that restarts within session_ms keeps its partitions. If NULL,
     * the member is dynamic and leaves the group on close. */
    const char *instance;
    /* The member subscribes to no topics, and only commits offsets. It leaves the group when it is
     * closed, even if it is a static member, because it has no partitions to keep. */
    bool only_commits;
    bool keeps_offsets;         /* The group does not expire when it has no members. */
    enum pyr_assignor assignor; /* Preferred strategy. */
    uint32_t session_ms;        /* Session timeout. */
    uint32_t rebalance_ms;      /* Maximum time between two calls of client_group_step. */

    /** Called with a new assignment, which stays valid until it is revoked. */
    void (*on_assigned)(void *ctx, const struct client_assignment *assignments, uint32_t count);
    /** Called on revocation: stop reading and commit. If @is_lost, other members may already own
     * the partitions and a commit would fail. Return false to keep the partitions until a commit
     * has finished; the next step then calls again. */
    bool (*on_revoked)(void *ctx,
                       const struct client_assignment *assignments,
                       uint32_t count,
                       bool is_lost);
    /** Called on any thread when a step has work to do. Must not block or call the member. May be
     * NULL. */
    void (*on_event)(void *ctx);
    void *ctx;
};

/** Open a group member, with no partitions yet. Does not wait. The caller must close the member
 * with client_group_close. PYR_ERR_INVALID: a name or timeout is invalid. */
enum pyr_err client_group_open(struct client *client,
                               const struct client_group_options *options,
                               struct client_group **ret_group,
                               struct pyr_error *reterr);

/** Take the first steps of client_group_step: look up the topics, and create the internal offsets
 * topic if needed. Blocks. PYR_ERR_NOT_FOUND: a subscribed topic does not exist. */
enum pyr_err client_group_resolve(struct client_group *group, struct pyr_error *reterr);

/** Revoke the assignment and leave the group, without waiting. Return false if that is not
 * finished; call again after the next event. It takes a few seconds at most. */
bool client_group_leave(struct client_group *group);

/** Free @group (NULL does nothing). It first leaves the group, unless client_group_leave was
 * called; then any requests that are still in flight are canceled. */
void client_group_close(struct client_group *group);

/**
 * Drive any pending rebalance, running the revoke and assign callbacks. Returns immediately if the
 * group is stable.
 *
 * PYR_ERR_TIMEOUT: the rebalance did not finish within @timeout_ms; call again. PYR_ERR_CONDITION:
 * the group rejects this member, because its instance ID was taken over or there is no common
 * assignor. After other errors, calling this function again retries.
 */
enum pyr_err client_group_step(struct client_group *group,
                               uint32_t timeout_ms,
                               struct pyr_error *reterr);

/** Return the name of the group of the member @group. */
const char *client_group_name(const struct client_group *group);

/** Return the index of @name in the subscribed topics, or their count if it is none of them. */
uint32_t client_group_topic_index(const struct client_group *group, struct bytes name);

/** Return when the next client_group_step is due if no event comes first. */
uint64_t client_group_due_ns(struct client_group *group);

/** Return the assigned partitions, and store their number in *@ret_count. The array is valid until
 * the next client_group_step. */
const struct client_assignment *client_group_assignments(const struct client_group *group,
                                                         uint32_t *ret_count);

/* -- Commits -- */

/* An offset to commit. */
struct client_commit_offset {
    const struct client_assignment *assignment;
    int64_t offset; /* Offset of the last processed record plus one. */
    int32_t epoch;  /* Leader epoch of the last processed record; 0: unknown. */
};

/** Start to commit the @count offsets in @rows, with a timeout of @timeout_ms (0: the client's
 * timeout). No other commit may be in flight (CLG-2). */
enum pyr_err client_group_commit_start(struct client_group *group,
                                       const struct client_commit_offset *rows,
                                       uint32_t count,
                                       uint32_t timeout_ms,
                                       struct pyr_error *reterr);

/** Return whether a commit is in flight. Its end is an event. */
bool client_group_is_committing(struct client_group *group);

/**
 * Wait for the last commit that was started, and return its result.
 *
 * PYR_ERR_CONDITION: the partitions may have been reassigned, and nothing was committed; the next
 * client_group_step handles the rebalance.
 */
enum pyr_err client_group_commit_wait(struct client_group *group, struct pyr_error *reterr);

/** Commit @rows and wait for the result. They may name partitions that are not assigned to this
 * member, and may carry a metadata string for each offset. */
enum pyr_err client_group_commit_rows(struct client_group *group,
                                      const struct wire_group_offset *rows,
                                      uint32_t count,
                                      struct pyr_error *reterr);

/** Fetch the committed offsets of the @count partitions in @rows. The response in @ret_call lists
 * them in the same order. The caller must release it, even after an error. */
enum pyr_err client_group_fetch_rows(struct client_group *group,
                                     const struct wire_group_offset *rows,
                                     uint32_t count,
                                     struct client_call *ret_call,
                                     struct pyr_error *reterr);

/* -- The coordinator -- */

/* Identifies a consumer group's coordinator, which is the leader of the group's `partition` of the
 * offsets topic. To call the coordinator, address that partition with CLIENT_LEADER. */
struct client_coordinator {
    struct client_topic *topic; /* The offsets topic. The caller must close it. */
    struct client_partition *partition;
    struct log_id log; /* Log ID to put in group requests. */
};

/** Find the coordinator of group @name, waiting up to @timeout_ms. The caller must close
 * ret_coordinator->topic. If OFFSETS_TOPIC does not exist, create it if @should_create, or else
 * return PYR_ERR_NOT_FOUND. */
enum pyr_err client_find_coordinator(struct client *client,
                                     const char *name,
                                     bool should_create,
                                     uint32_t timeout_ms,
                                     struct client_coordinator *ret_coordinator,
                                     struct pyr_error *reterr);
