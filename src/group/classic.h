/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The group coordinator: tracks the members of consumer groups and runs their rebalances.
 *
 * This is Kafka's classic group protocol. One member, the group leader, computes the assignments,
 * so eager and cooperative rebalancing differ only in the clients. Assignments and member metadata
 * are opaque bytes, except that the coordinator reads which topics a consumer subscribes to, and
 * the assignments when it upgrades a group (mixed.h). The states are:
 *
 *     EMPTY                 no members; the first join starts a rebalance
 *     PREPARING_REBALANCE   waiting for all members to join, or for the rebalance timeout
 *     COMPLETING_REBALANCE  a new generation has started; waiting for the leader's assignments
 *     STABLE                until a member joins, leaves, times out or changes its metadata
 *
 * Requests from an older generation are rejected, so a member that was presumed dead cannot
 * overwrite the offsets of its replacement. Each new generation and each set of assignments is
 * committed to `__offsets` before any member is told of it. After a failover, the next coordinator
 * loads that record and continues without a rebalance.
 *
 * How to drive it:
 *
 *     1. Call coordinator_join, coordinator_sync and so on. False means that the group is being
 *        saved; call again after coordinator_saved.
 *     2. Read the result from wait->result. If it is GROUP_PENDING, check again after
 *        later calls.
 *     3. Append the record of each group returned by coordinator_next_unsaved. Once it is committed
 *        and applied, call coordinator_saved.
 *
 * A group's members are charged to its owner (io/budget.h). The offsets table does that for the
 * stored record, on every replica, and the coordinator only for what the group has reserved beyond
 * it. A request that needs a larger reservation makes its own account the owner, if the budget
 * admits the whole group there. So no request adds to the charges of another account.
 *
 * Invariants:
 *   GRP-3  A group's generation only increases, even across coordinator failovers.
 *   GRP-4  Only a request from the consumer group's current generation can commit offsets or assign
 *          partitions.
 *   GRP-5  The coordinator tells a consumer group's members about a generation or a partition
 *          assignment only after it is committed to the log.
 *
 * Threads: only the thread that owns the `__offsets` partition. The caller passes in the monotonic
 * time.   Memory: from io_alloc, at most GROUP_BYTES_MAX per group.
 * Reference: docs/reference/formats/offsets.md.
 */
#pragma once

#include "base/limits.h"
#include "group/stall.h"
#include "io/io.h"
#include "metadata/group_config.h"
#include "wire/messages.h"

struct coordinator;
struct group;
struct group_member;

/* These values also appear on the wire. */
enum group_state : uint8_t {
    GROUP_STATE_EMPTY,
    GROUP_STATE_PREPARING_REBALANCE,
    GROUP_STATE_COMPLETING_REBALANCE,
    GROUP_STATE_STABLE,
};

/* The protocol that a group uses. These values also appear on the wire and in `__offsets`. */
enum group_kind : uint32_t { GROUP_KIND_CLASSIC, GROUP_KIND_CONSUMER, GROUP_KIND_SHARE };

/* The result of a request. These values also appear in the native protocol. */
enum group_result {
    GROUP_OK,
    GROUP_PENDING,     /* The request is waiting for other members. */
    GROUP_REBALANCING, /* The member must rejoin. */
    GROUP_UNKNOWN_MEMBER,
    GROUP_STALE_GENERATION,
    GROUP_FENCED, /* Another member has taken over the instance id. */
    GROUP_NO_COMMON_PROTOCOL,
    GROUP_INVALID_TIMEOUT,
    GROUP_FULL,
    GROUP_NOT_EMPTY,
    GROUP_NOT_FOUND,
    GROUP_ID_RESERVED, /* The client must join again with its new member id. */
    GROUP_FENCED_EPOCH,
    GROUP_UNRELEASED_INSTANCE,
    GROUP_UNKNOWN_ASSIGNOR,
    GROUP_STALE_EPOCH,
    GROUP_INVALID_REGEX,
    GROUP_WRONG_KIND,
    GROUP_UNSUPPORTED,
    GROUP_NO_SPACE, /* The sender's account is out of memory. The client may retry. */
};

/* Identifies the sender of a request. */
struct group_caller {
    struct bytes group;
    struct bytes member; /* The member id. */
    /* The static membership id, which survives a restart; empty for a dynamic member. */
    struct bytes instance;
    int32_t generation;
    /* The protocol that the sender of a sync request expects. NULL pointers skip the check. */
    struct bytes type;
    struct bytes protocol;
    uint64_t now_ns;
    uint64_t account;
    bool owns_group;       /* The group is stored already, and belongs to `account`. */
    bool is_transactional; /* The sender is a producer that commits offsets in a transaction. */
};

/** Return whether @account may take @bytes for the members of a group. Members end by themselves,
 * so the account that @owns_group may use the margin of the budget. Its consumers can then restart
 * while it is full. */
[[nodiscard]] bool group_admits_members(struct io *io,
                                        uint64_t account,
                                        bool owns_group,
                                        size_t bytes);

/* A request to join a group. */
struct group_join_request {
    struct group_caller caller;
    /* True if the member id was just generated, so the coordinator accepts it although it is
     * unknown. */
    bool is_new;
    /* Used with `is_new`: only reserve the member id, and add the member when the client sends a
     * second join request with that id (as in Kafka's KIP-394). If the first response is lost, no
     * unused member is left in the group. */
    bool only_reserves_id;
    struct bytes client; /* The client's name and host, for display. */
    struct bytes host;
    uint32_t session_ms;
    uint32_t rebalance_ms;
    struct bytes type;
    bool keeps_offsets; /* The group must not expire when it has no members (GRP-2). */
    const struct wire_group_protocol *protocols; /* In order of preference. */
    uint32_t protocol_count;
    struct group_bounds bounds;
    /* An empty group waits this long, so that members that start together rebalance only once. */
    uint32_t delay_ms;
};

/* The result of a request, which may arrive later. The caller must keep this struct valid until the
 * result is no longer GROUP_PENDING, or until it abandons the request with coordinator_cancel_wait
 * or coordinator_clear. */
struct group_wait {
    enum group_result result;
    struct group_member *member; /* Private to the coordinator. */
};

/** Create a coordinator with no groups. The caller must free it with coordinator_destroy(). Fails
 * with PYR_ERR_NO_MEMORY. */
enum pyr_err coordinator_create(struct io *io,
                                uint64_t seed,
                                struct coordinator **ret_coordinator,
                                struct pyr_error *reterr);

/** Free @coordinator, which may be NULL. */
void coordinator_destroy(struct coordinator *coordinator);

/** Refuse members and assignments that would make a group's record larger than @bytes_max, which is
 * the most that the log accepts. */
void coordinator_limit_records(struct coordinator *coordinator, size_t bytes_max);

/** Drop all groups because another node now coordinates them. Pending requests are not
 * completed. */
void coordinator_clear(struct coordinator *coordinator);

/** Unload the group @name, and forget its reserved member ids. Returns false if it cannot be
 * unloaded, because its stored record is not yet that of an empty group. */
bool coordinator_unload(struct coordinator *coordinator, struct bytes name);

/** Unload the group @name, whose members have moved to a KIP-848 group (mixed.h). Their pending
 * requests are told to rejoin. The group must not be saving. */
void coordinator_hand_over(struct coordinator *coordinator, struct bytes name);

/** Return GROUP_OK if the fields of @request are valid, or else the result for its sender. */
enum group_result group_check_join(const struct group_join_request *request);

/* -- Member requests. Only @wait is retained. They return false if the call must be repeated later.
 * -- */

/** Handle a join request. Returns false if the call must be repeated later. Once @wait->result is
 * GROUP_OK, read the new generation from the group that coordinator_find returns. */
bool coordinator_join(struct coordinator *coordinator,
                      const struct group_join_request *request,
                      struct group_wait *wait);

/** Handle a sync request. The group leader's request carries the @count @assignments. Once the
 * result is GROUP_OK, get the member's assignment with group_member_find. */
bool coordinator_sync(struct coordinator *coordinator,
                      const struct group_caller *caller,
                      const struct wire_group_assignment *assignments,
                      uint32_t count,
                      struct group_wait *wait);

/** Handle a heartbeat, which extends the member's session. */
bool coordinator_heartbeat(struct coordinator *coordinator,
                           const struct group_caller *caller,
                           struct group_wait *wait);

/** Handle LeaveGroup: remove the member that @caller names by member id or by instance id alone. If
 * the member id was given to a client that has not joined with it yet, just forget that id. */
bool coordinator_leave(struct coordinator *coordinator,
                       const struct group_caller *caller,
                       struct group_wait *wait);

/** Remove all members of the group @name, as if they had left. Does nothing while the group is
 * being saved. */
void coordinator_evict_all(struct coordinator *coordinator, struct bytes name, uint64_t now_ns);

/** Check whether @caller may commit offsets. It must be a member of the current generation or, if
 * the group has no members, claim no membership: it has a negative generation, or neither a
 * generation nor a member id. A transaction that claims no membership may commit in any group. */
bool coordinator_validate_commit(struct coordinator *coordinator,
                                 const struct group_caller *caller,
                                 struct group_wait *wait);

/** Return whether any pending request has completed since the last call. If so, the caller should
 * check all of them. */
bool coordinator_has_completions(struct coordinator *coordinator);

/** Cancel the pending request @wait; its client will be told to retry. The session timeout of the
 * group member that sent the request restarts at @now_ns. */
void coordinator_cancel_wait(struct coordinator *coordinator,
                             struct group_wait *wait,
                             uint64_t now_ns);

/** Process the session and rebalance timeouts that have expired by @now_ns. Returns when to call
 * again, or UINT64_MAX if nothing is pending. */
uint64_t coordinator_step(struct coordinator *coordinator, uint64_t now_ns);

/** Handle the expired timeouts of the group @name, if it exists, without waiting for
 * coordinator_step, which can be up to GROUP_POLL_NS late. */
void coordinator_expire(struct coordinator *coordinator, struct bytes name, uint64_t now_ns);

/* -- A member's protocols, as they are stored -- */

/** Encode the protocols of @request into @data and return the size. @data may be NULL. */
size_t protocols_put(const struct group_join_request *request, uint8_t *data);

/** Consume the next protocol from @rest. Returns false at the end, or if the data is malformed, in
 * which case @rest is not empty. */
bool protocol_next(struct bytes *rest, struct wire_group_protocol *ret_protocol);

/** Find the metadata for the protocol @name in @protocols. Returns false if there is none. */
bool protocol_find(struct bytes protocols, struct bytes name, struct bytes *ret_data);

/** Return the first of @protocols, which the member prefers. */
struct wire_group_protocol protocol_first(struct bytes protocols);

/* -- Records -- */

/** Dequeue the next group whose membership must be written to `__offsets`, or return NULL. The
 * group does not change until coordinator_saved. */
struct group *coordinator_next_unsaved(struct coordinator *coordinator);

/** Return the name of @group. */
struct bytes group_name(const struct group *group);

/** Return the encoded size of the `__offsets` record that stores the state of @group. */
size_t group_record_bytes(const struct group *group);

/** Encode the record of @group into @data, which must hold group_record_bytes() bytes. */
void group_record_put(const struct group *group, uint8_t *data);

/** Report that the `__offsets` record with the state of @group is committed and applied. This
 * completes its members' pending requests. The group is freed if it has no members and is not
 * waiting for a client to rejoin with a newly assigned member id. */
void coordinator_saved(struct coordinator *coordinator, struct group *group, uint64_t now_ns);

/** Load the group @name from @record, unless it is already loaded. All sessions restart at @now_ns.
 * Fails with PYR_ERR_CORRUPT, PYR_ERR_VERSION or PYR_ERR_NO_MEMORY. */
enum pyr_err coordinator_load(struct coordinator *coordinator,
                              struct bytes name,
                              struct bytes record,
                              uint64_t owner,
                              uint64_t now_ns,
                              struct pyr_error *reterr);

/* -- Queries. Returned data is valid until the next call to a function above. -- */

/* A summary of a group. */
struct group_view {
    enum group_kind kind;
    enum group_state state;
    int32_t generation;
    struct bytes type;
    struct bytes protocol; /* The protocol chosen for this generation. */
    struct bytes leader;   /* The member id of the group leader. */
    uint32_t member_count;
    uint64_t owner;
    bool is_saving;     /* The group's record is being written. */
    bool keeps_offsets; /* The group does not expire. */
};

/* A summary of a member. */
struct group_member_view {
    struct bytes member;
    struct bytes instance;
    struct bytes client;
    struct bytes host;
    struct bytes metadata; /* For the protocol that the group has chosen. */
    struct bytes assignment;

    /* The rest of the member's stored state. Descriptions leave it out. */
    struct bytes protocols;
    uint32_t session_ms;
    uint32_t rebalance_ms;
};

/** Return the group @name, or NULL if it is not loaded. A group with members always is. */
const struct group *coordinator_find(const struct coordinator *coordinator, struct bytes name);

/** Return a summary of @group. */
struct group_view group_get_description(const struct group *group);

/** Fill @ret_members, which must have one element per member, with the members of @group. */
void group_members(const struct group *group, struct group_member_view *ret_members);

/** Fill @ret_member with the member @id of @group. Returns false if there is no such member. */
bool group_member_find(const struct group *group,
                       struct bytes id,
                       struct group_member_view *ret_member);

/** Return whether the members of @group are consumers, whose subscriptions can be read. */
bool group_has_consumers(const struct group *group);

/* A topic that group_find_subscribed looks for. */
struct group_topic {
    struct bytes name;
    /* Output: whether the group subscribes to this topic. The caller initializes it to false. */
    bool *is_subscribed;
};

/** For each of the @count @topics, set *is_subscribed to true if a consumer in @group subscribes to
 * that topic, or if a subscription is malformed. Sorts @topics, so that each subscription is read
 * only once. */
void group_find_subscribed(const struct group *group, struct group_topic *topics, uint32_t count);

/** Return a consumer in @group that subscribes to @topic, or whose subscription is malformed. */
struct subscriber group_find_subscriber(const struct group *group, struct bytes topic);

/** Return the number of loaded groups. */
uint32_t coordinator_group_count(const struct coordinator *coordinator);
