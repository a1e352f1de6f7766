/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The group coordinator's structs, and the functions shared between its source files.
 */
#pragma once

#include "base/assert.h"
#include "base/list.h"
#include "base/time_units.h"
#include "group/classic.h"
#include "group/group_limits.h"
#include "kv/skiplist.h"

struct group_member {
    struct list_node node; /* In join order. */
    struct group *group;
    uint8_t *join_data; /* One allocation for the fields from `id` to `protocols`. */
    struct bytes id;
    struct bytes instance;
    struct bytes client;
    struct bytes host;
    /* For each protocol: name length (2 bytes), name, metadata length (4 bytes), metadata. */
    struct bytes protocols;
    uint8_t *assignment_data; /* The allocation that holds `assignment`. */
    struct bytes assignment;  /* For the current generation. */
    uint32_t session_ms;
    uint32_t rebalance_ms;
    uint64_t deadline_ns; /* When the session expires. Ignored while a request is pending. */
    bool has_joined;      /* The member has joined the current rebalance. */
    bool has_synced;      /* The member has sent its sync request for this generation. */
    struct group_wait *joining;
    struct group_wait *syncing;
};

/* A member id that was given to a client, which has not joined with it yet. Kafka calls this a
 * pending member. Reserved ids are not written to `__offsets`; after a failover, the client is told
 * that its id is unknown, and asks for a new one. */
struct reserved_id {
    struct list_node node; /* Oldest first. */
    uint64_t issued_ns;
    uint64_t deadline_ns;
    size_t id_bytes;
    uint8_t id[];
};

struct group {
    struct coordinator *coordinator;
    struct list_node node;
    /* Link in the queue of groups whose state must be written to `__offsets`. */
    struct list_node unsaved;
    /* The group's state is being written to `__offsets` and must not change until that commits. */
    bool is_saving;
    enum group_state state;
    int32_t generation;
    uint64_t owner;
    size_t reserved_bytes; /* The memory that the group may use without asking the budget. */
    size_t stored_bytes;   /* The part of it that is charged with the group's stored record. */
    size_t charged_bytes;  /* The rest, which the coordinator has charged. */
    struct list members;
    uint32_t member_count;
    struct list reserved_ids;
    uint32_t reserved_count;
    struct group_member *leader; /* NULL if the group is empty or its leader has left. */
    size_t bytes;                /* Total size of the members' metadata and assignments. */
    uint64_t join_delay_ns; /* The join phase waits for more members until at least this time. */
    uint64_t rebalance_deadline_ns; /* When the current rebalance phase times out. */
    uint64_t deadline_ns;           /* No timeout expires before this time. */
    uint8_t type[GROUP_ID_BYTES_MAX];
    uint8_t protocol[GROUP_ID_BYTES_MAX];
    size_t type_bytes;
    size_t protocol_bytes;
    bool keeps_offsets; /* As the last member to join a rebalance has asked. */
    size_t name_bytes;
    uint8_t name[];
};

struct coordinator {
    struct io *io;
    struct kv_map names; /* Maps a group name to its struct group. */
    struct list groups;
    struct list unsaved;
    size_t record_bytes_max;
    uint64_t due_ns; /* No timeout expires before this time. */
    /* A pending request has completed since coordinator_has_completions was last called. */
    bool has_completions;
};

/* -- classic.c -- */

/** Create the empty group @name, or return NULL if out of memory. If it is still empty at the next
 * coordinator_step, it is freed. */
struct group *group_create(struct coordinator *coordinator,
                           struct bytes name,
                           uint64_t owner,
                           uint64_t now_ns);

/** Free @group and its members. */
void group_destroy(struct group *group);

/** Return the state of @member. */
struct group_member_view group_member_describe(const struct group_member *member);

/* -- members.c -- */

/** Return the bytes needed to store the ids and protocols of @request. */
size_t group_join_request_bytes(const struct group_join_request *request);

/** Return the bytes used by the ids and protocols of @member. */
size_t group_member_join_bytes(const struct group_member *member);

/** Make space in @group for @added bytes of members' data instead of @freed, and for a new member
 * if @is_new. Returns GROUP_OK, GROUP_FULL, or GROUP_NO_SPACE if the budget refuses @caller. */
enum group_result group_reserve(struct group *group,
                                const struct group_caller *caller,
                                size_t added,
                                size_t freed,
                                bool is_new);

/** Note that the offsets table charges for the present members of @group. */
void group_note_stored(struct group *group);

/** Make @owner the owner of @group, and charge it for a reservation of @bytes. */
void group_charge(struct group *group, uint64_t owner, size_t bytes);

/** Return whether @member has exactly the protocols and metadata of @request. */
bool group_member_has_same_protocols(const struct group_member *member,
                                     const struct group_join_request *request);

/** Add a member from the request @request. Returns NULL if out of memory. */
struct group_member *group_member_add(struct group *group,
                                      const struct group_join_request *request);

/** Update the ids, protocols and timeouts of @member from @request. If out of memory, changes
 * nothing and returns false. */
bool group_member_update(struct group_member *member, const struct group_join_request *request);

/** Store a copy of @assignment in @member. Returns false if out of memory. */
bool group_member_set_assignment(struct group_member *member, struct bytes assignment);

/** Free @member, and complete its pending requests with @result. */
void group_member_remove(struct group_member *member, enum group_result result);

/** Complete the request *@wait, if there is one, with @result, and clear the pointer. */
void group_wait_complete(struct group_wait **wait, enum group_result result);

/** Restart the session timeout of @member at @now_ns. */
void group_member_touch(struct group_member *member, uint64_t now_ns);

/** Reserve the member id of @request until its session timeout. Returns false if out of
 * memory. */
bool group_reserve_id(struct group *group, const struct group_join_request *request);

/** Find @id among the member ids that @group has issued to clients that have not joined yet. Return
 * NULL if it is not there, or if @group is NULL. */
struct reserved_id *group_find_reserved_id(const struct group *group, struct bytes id);

/** Free @reserved, which belongs to @group. */
void group_release_id(struct group *group, struct reserved_id *reserved);

/* -- Protocols -- */

/** Return whether all members of @group other than @except support the protocol @name. */
bool protocol_is_supported(const struct group *group,
                           struct bytes name,
                           const struct group_member *except);

/** Return a hash of the set of topics that @member subscribes to; 0 unless it is a consumer. */
uint64_t group_member_topics_hash(const struct group_member *member);

/* -- group_record.c -- */

/** Return the maximum size in bytes of the stored record of a group with @member_count members,
 * excluding the members' own data. */
size_t group_record_overhead_bytes(uint32_t member_count);

/* -- rebalance.c -- */

/** Return the protocol that wins the members' vote among those that all of them support. */
struct bytes group_elect_protocol(const struct group *group);

/** Return the longest rebalance timeout of any member of @group. */
uint64_t group_rebalance_timeout_ns(const struct group *group);

/** Start a rebalance, which all members must join. */
void group_rebalance_start(struct group *group, uint64_t now_ns);

/** Start the next generation if all members have joined or the rebalance has timed out. */
void group_rebalance_try_complete(struct group *group, uint64_t now_ns);

/** Remove the members that have timed out by @now_ns, including pending members (clients that were
 * given an id but have not joined). Then start or continue the rebalance. */
void group_expire_members(struct group *group, uint64_t now_ns);

/** Schedule a timeout check for @group no later than @due_ns. */
void group_schedule(struct group *group, uint64_t due_ns);

/** Queue the membership of @group to be written to the offsets log. */
void group_save(struct group *group);
