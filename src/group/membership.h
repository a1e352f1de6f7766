/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members of the groups whose partitions the coordinator assigns: KIP-848 consumer groups and
 * share groups. Members send only heartbeats, and no request waits for another member.
 *
 * A change of the members or their topics raises the group epoch, and a later heartbeat computes
 * each member's target for that epoch. A consumer first gives back the partitions that are not in
 * its target. It then moves to the new epoch, and receives the rest of its target as the previous
 * holders give it back. A member of a share group takes its whole target at once.
 *
 * A consumer group can also have members that use the classic protocol; see mixed.h.
 *
 * Calls change the memory immediately. The caller then appends membership_build_batch() for each
 * dirty group in `active`, and holds the group's responses until that batch is committed.
 *
 * Invariants:
 *   MBR-1  No two members of a consumer group hold the same partition. A member holds a partition
 *          until it reports that it has given it back, or is removed.
 *   MBR-2  A heartbeat's response contains only committed state, so a failover changes no member's
 *          epoch or partitions.
 *   MBR-3  A member is never asked to give back a partition that is in its target.
 *   MBR-4  A commit with an earlier member epoch is accepted only for partitions that the member
 *          has held ever since that epoch.
 *
 * Threads: only the thread that owns the `__offsets` partition. The caller passes in the time.
 * Memory: charged like that of the classic groups (classic.h).
 */
#pragma once

#include "base/list.h"
#include "group/classic.h"
#include "group/member_record.h"
#include "group/offsets.h"
#include "io/region.h"

/* The member epochs that have a special meaning in a heartbeat. */
enum { MEMBER_EPOCH_JOIN = 0, MEMBER_EPOCH_LEAVE = -1, MEMBER_EPOCH_AWAY = -2 };

/* As in Kafka 4.4, a new group has this epoch before its first member joins. */
enum { GROUP_EPOCH_EMPTY = 1 };

/* These groups use the numbers of the classic states. */
#define GROUP_STATE_ASSIGNING   GROUP_STATE_PREPARING_REBALANCE
#define GROUP_STATE_RECONCILING GROUP_STATE_COMPLETING_REBALANCE

struct membership_member {
    struct list_node node;
    struct bytes id;
    struct bytes value;          /* The encoded record. */
    struct member_record record; /* Points into `value`. */
    int64_t resolved_end; /* `record.topics` is right at this metadata offset; -1 if unknown. */
    uint64_t session_ns;  /* The member is removed at this time, */
    uint64_t revoke_ns;   /* or at this time if it still has partitions to give back. */
    bool is_awaited;      /* `revoke_ns` also applies until this classic member has synced. */
    bool is_dirty;
    bool is_unconfirmed; /* The member has not reported its latest assignment as owned. */
    bool is_stored;      /* The log has a record of the member. */
    /* Until this time, an unconfirmed assignment is repeated although the member has lost a part of
     * it. 0 if that has not begun. */
    uint64_t repeat_end_ns;
};

/* One group. */
struct membership {
    struct memberships *all;
    struct list_node node;
    struct list_node active;
    struct bytes name;
    enum group_kind kind;
    uint64_t owner;
    int32_t epoch;
    int32_t target_epoch;
    struct list members;
    struct list removed; /* Members whose tombstones have not been appended. */
    uint32_t member_count;
    size_t bytes;          /* An upper bound on the batch that rewrites all members. */
    size_t reserved_bytes; /* Assignments cannot raise `bytes` above this. */
    size_t stored_bytes;   /* What `bytes` was for the records that are applied. */
    size_t charged_bytes;  /* The memory that is not charged with those records. */
    uint64_t due_ns;       /* No member expires earlier. */
    uint32_t session_ms;   /* The session timeout that a member of this protocol last got. */

    bool needs_target;
    bool is_target_partial;  /* Memory ran out while the target was being stored. */
    bool has_new_partitions; /* The present heartbeat has found some for a share group. */
    uint64_t target_ns;      /* The earliest time for the next target. */
    /* Members notice a new or deleted topic one by one. To move partitions only once, the target
     * waits until all have seen the metadata up to `awaited_end`, or until `awaited_ns`. */
    int64_t awaited_end;
    uint64_t awaited_ns;

    bool forbids_downgrade; /* The caller sets this from the migration policy. */
    bool is_downgrading;    /* The group no longer changes, and is saved as a classic group. */
    bool is_dirty;
    int64_t saved_end;     /* The end of the group's last batch in the log. */
    int64_t logged_end;    /* The metadata offset of the caller's last warning. */
    struct bytes_mut scan; /* The caller's state for matching a regular expression. */
};

/* The loaded groups of one `__offsets` partition. Set the first three fields, and zero the rest. */
struct memberships {
    struct io *io;
    struct kv_map names;
    size_t batch_bytes_max;
    struct list groups;
    struct list active; /* The groups that are dirty, downgrading or without members. */
    uint64_t due_ns;
};

enum member_call {
    MEMBER_HEARTBEAT,
    MEMBER_CLASSIC_JOIN,
    MEMBER_CLASSIC_SYNC,
    MEMBER_CLASSIC_HEARTBEAT,
};

/* A well-formed heartbeat, or a request of a classic member in that form. */
struct member_request {
    enum member_call call;
    bool is_new; /* As in struct group_join_request. */
    struct bytes id;
    /* The epoch and the member's settings. Null, ASSIGNOR_ANY and a negative timeout mean "as
     * before". The caller adds `topics` and `metadata_end` if it has resolved the subscription. */
    struct member_record given;
    struct bytes owned; /* The partitions that the member has, in any order; or null. */
    uint64_t account;
    bool owns_group; /* As in struct group_caller. */
    uint32_t session_ms;
    uint32_t interval_ms;
    struct group_bounds bounds;
    uint64_t now_ns;
};

struct member_response {
    int32_t epoch;
    uint32_t interval_ms;
    struct bytes assigned; /* Null if the member knows it. Valid until the group changes. */
};

/* -- membership.c -- */

/** Unload all groups. */
void memberships_clear(struct memberships *all);

/** Remove the members that have timed out. Returns when to call again, or UINT64_MAX. */
uint64_t memberships_expire(struct memberships *all, uint64_t now_ns);

/** Return the group @name, or NULL if it is not loaded. */
struct membership *membership_find(const struct memberships *all, struct bytes name);

/** Load the group of @commit from @offsets as a group of @kind, or create it. The timers of its
 * members start at @now_ns. Returns NULL if memory runs out. */
struct membership *membership_load(struct memberships *all,
                                   const struct offsets *offsets,
                                   const struct group_commit *commit,
                                   enum group_kind kind,
                                   uint32_t session_ms,
                                   uint64_t now_ns);

/** Free @group. */
void membership_unload(struct membership *group);

/** Build the batch that stores the changes of the dirty @group. A group that is downgrading is
 * replaced by @classic_record, which is otherwise empty. @memory must hold that record and
 * @group->bytes. */
struct bytes_mut membership_build_batch(const struct membership *group,
                                        struct bytes classic_record,
                                        int64_t now_ms,
                                        struct bytes_mut memory);

/** Report that the batch has been appended, and ends at the offset @end. */
void membership_appended(struct membership *group, int64_t end);

/** Return the member of @group that has @instance or, if that is empty, @id. May return NULL. */
struct membership_member *membership_member(const struct membership *group,
                                            struct bytes id,
                                            struct bytes instance);

/** Return what a member with @id and @record adds to @group->bytes. */
size_t membership_member_bytes(const struct membership *group,
                               struct bytes id,
                               const struct member_record *record);

/** Add a member to @group. Returns NULL if memory runs out. */
struct membership_member *membership_add(struct membership *group,
                                         struct bytes id,
                                         const struct member_record *record);

/** Replace the record of @member with @record, which may point into the old one. Returns false if
 * memory runs out. */
bool membership_update(struct membership *group,
                       struct membership_member *member,
                       const struct member_record *record);

/** Remove @member, without raising the group epoch. */
void membership_remove(struct membership *group, struct membership_member *member);

/** Redistribute the partitions of the members that have been removed. */
void membership_after_removal(struct membership *group);

/** Start to downgrade @group (mixed.h) if that is possible now, and return whether it is. */
bool membership_try_downgrade(struct membership *group);

/** Note that the group's own record must be written. */
void membership_mark_dirty(struct membership *group);

/** Raise the group epoch, so that a new target is computed. */
void membership_raise_epoch(struct membership *group);

/** Restart the session of @member at @now_ns, and make memberships_expire() observe its deadlines.
 * A classic member has its own timeout instead of @session_ms. */
void membership_touch(struct membership *group,
                      struct membership_member *member,
                      uint32_t session_ms,
                      uint64_t now_ns);

/** Give @member its rebalance timeout from @now_ns on. Call membership_touch() afterwards. */
void member_start_rebalance(struct membership_member *member, uint64_t now_ns);

/** Raise @group->reserved_bytes to at least @bytes. If that takes more memory, @account becomes
 * the owner. Returns false if group_admits_members() does. */
bool membership_reserve(struct membership *group, uint64_t account, bool owns_group, size_t bytes);

/** Lower @group->reserved_bytes to at most @bytes. */
void membership_trim(struct membership *group, size_t bytes);

/** Note that the offsets table charges for the present members of @group. */
void membership_note_stored(struct membership *group);

/** Enlarge @group->scan to at least @bytes, adding zeros. Returns false if there is no space. */
bool membership_grow_scan(struct membership *group, size_t bytes);

/** Return a summary of @group, whose strings are constants. */
struct group_view membership_view(const struct membership *group);

/** Return the partitions that a member with @record may read in a group of @kind. */
static inline struct bytes member_assignment(enum group_kind kind,
                                             const struct member_record *record)
{
    return kind == GROUP_KIND_SHARE ? record->target : record->assigned;
}

/** Return the number of partitions that member_list_held() returns at most. */
static inline uint32_t member_held_count(enum group_kind kind, const struct member_record *record)
{
    return member_set_count(member_assignment(kind, record)) + member_set_count(record->revoking);
}

/** Like member_assignment(), but include the partitions that the member has yet to give back. The
 * set is stored in @space. */
struct bytes member_list_held(enum group_kind kind,
                              const struct member_record *record,
                              struct member_partition *space);

/** Return the result for a request that has the wrong epoch for the member with @record. */
static inline enum group_result member_stale_result(const struct member_record *record)
{
    return member_is_classic(record) ? GROUP_STALE_GENERATION : GROUP_STALE_EPOCH;
}

/* -- reconcile.c -- */

/** Check that @request may be served. Set @ret_member to the member that it continues or replaces,
 * or to NULL for a new one. */
enum group_result membership_identify(const struct membership *group,
                                      const struct member_request *request,
                                      struct membership_member **ret_member);

/** Return the record of @member, which may be NULL, with the settings of @request. */
struct member_record membership_merge(const struct membership_member *member,
                                      const struct member_request *request);

/** Store the settings in @request. This creates or replaces *@member if the request is a join. */
enum group_result membership_subscribe(struct membership *group,
                                       struct membership_member **member,
                                       const struct member_request *request);

/** Return whether the target of @member has a partition that no member holds. */
bool membership_can_acquire(const struct membership *group, const struct membership_member *member);

/** Return the heartbeat interval for a member that waits for a change of its assignment. */
uint32_t membership_hurried_ms(const struct membership *group,
                               const struct member_request *request);

/** Serve @request for the @member that membership_identify() has returned. GROUP_PENDING means
 * that memory ran out, and that the client should retry. */
enum group_result membership_heartbeat(struct membership *group,
                                       struct membership_member *member,
                                       const struct member_request *request,
                                       struct member_response *ret_response);

/** Check that @caller may commit the @count offsets in @rows (MBR-4). */
enum group_result membership_check_commit(const struct membership *group,
                                          const struct group_caller *caller,
                                          const struct wire_group_offset *rows,
                                          uint32_t count);

/* -- target.c -- */

/** Return whether most members that name an assignor name `range`. */
bool target_uses_range(const struct membership *group);

/** Return the topics of all members, as a set in @region. Check @region->has_failed. */
struct bytes target_topics(const struct membership *group, struct region *region);

/** Compute the space that @group needs for any assignment if @member, which may be NULL, subscribes
 * to @topics. Returns GROUP_FULL if the topics are too many, or GROUP_PENDING without memory. */
enum group_result target_measure(const struct membership *group,
                                 const struct membership_member *member,
                                 struct bytes topics,
                                 size_t *ret_bytes);

/** Compute the members' targets for the group epoch, if that is needed and due at @now_ns. The
 * next ones are then not due for at least @pause_ms. */
void target_update(struct membership *group, uint64_t now_ns, int64_t pause_ms);
