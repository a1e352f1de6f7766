/* SPDX-License-Identifier: Apache-2.0 */
/*
 * group/coordinator - who is a member of which group, and that one of them shares out what it
 * reads.
 *
 * Part of the path:  member's request -> [coordinator] -> record of `__offsets` -> its answer
 *
 * The protocol is Kafka's classic one. What a member says of itself and what it is given are bytes
 * that nobody here looks into: one member, the chief, shares out, by a protocol that all know.
 *
 *      EMPTY --join--> JOINING --all have joined, or time is over--> SHARING --chief's sync-->
 * STABLE ^                ^ |                                           |                        |
 *        |                | +--nobody is left                           |                        |
 *        +----------------|-----                                        |                        |
 *                         +---- another member, one less, or one that says something new --------+
 *
 * A generation begins when all have joined. Whoever speaks of another is refused: so a member that
 * was taken for dead can commit nothing over the one that reads in its place. What a group is after
 * each step to the right goes into the log, whole, before any member hears of it. The next
 * coordinator reads it there, and members go on with it as if nothing had happened.
 *
 *      1. coordinator_join, ...: false: the group is being written, call again after
 *         coordinator_saved
 *      2. wait->verdict: the answer; WIRE_VERDICT_WAIT: not yet, look again after any later call
 *      3. coordinator_unsaved: groups whose record is to be appended; once it is committed, and in
 *         the fold, coordinator_saved
 *
 * Invariants:
 *   GRP-3  The generations of a group ascend, whoever coordinates it
 *   GRP-4  Who speaks of another generation than the group's newest commits nothing, and shares
 *          nothing out
 *   GRP-5  What a member hears of a generation is committed
 *
 * Threads: the partition's owner. No clock: times are arguments, monotonic ones.   Memory: of
 * io_alloc, within GROUP_BYTES_MAX a group and OFFSETS_BYTES_MAX in all.
 * Reference: docs/reference/formats/offsets.md.
 */
#ifndef GROUP_COORDINATOR_H
#define GROUP_COORDINATOR_H

#include "io/io.h"
#include "wire/messages.h"

struct coordinator;
struct group;
struct group_member;

/* Numbered as on the wire, in a group_row. */
enum group_state {
    GROUP_STATE_EMPTY,
    GROUP_STATE_JOINING,
    GROUP_STATE_SHARING,
    GROUP_STATE_STABLE,
};

/* Who asks. */
struct group_caller {
    struct bytes group;
    struct bytes member;   /* Its id. */
    struct bytes instance; /* Under which it stays a member while it restarts; none: it does not. */
    int32_t generation;
    uint64_t now_ns;
};

/* What a member says when it joins. */
struct group_joining {
    struct group_caller who;
    bool is_new; /* Its id was drawn just now. A listener for Kafka knows the ids it has given. */
    struct bytes client;
    uint32_t session_ms;
    uint32_t rebalance_ms;
    struct bytes type;
    const struct wire_group_protocol *protocols; /* The best first. */
    uint32_t protocol_count;
};

/* The answer to a call, now or later. The caller's memory, kept while the verdict is
 * WIRE_VERDICT_WAIT, until coordinator_forget or coordinator_clear. */
struct group_wait {
    enum wire_verdict verdict;
    struct group_member *member; /* For the coordinator. */
};

/** Make a coordinator without groups. Gives: coordinator_destroy. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err coordinator_create(struct io *io,
                                           uint64_t seed,
                                           struct coordinator **ret_coordinator,
                                           struct pyr_error *reterr);

/** Free @coordinator (NULL does nothing). */
void coordinator_destroy(struct coordinator *coordinator);

/** Forget all groups: another coordinates them. Whoever waits stays with WIRE_VERDICT_WAIT. */
void coordinator_clear(struct coordinator *coordinator);

/* -- Members. Borrow what they are given, but for @wait. False: call again, see above. -- */

/** Let a member join. DONE: see coordinator_find for its generation. */
bool coordinator_join(struct coordinator *coordinator,
                      const struct group_joining *joining,
                      struct group_wait *wait);

/** Tell a member what it was given; from the chief, take the @count @shares. DONE: see
 * group_member_find. */
bool coordinator_sync(struct coordinator *coordinator,
                      const struct group_caller *who,
                      const struct wire_group_share *shares,
                      uint32_t count,
                      struct group_wait *wait);

/** Note that a member lives. */
bool coordinator_heartbeat(struct coordinator *coordinator,
                           const struct group_caller *who,
                           struct group_wait *wait);

/** Let a member go: by its id, or only by its instance. */
bool coordinator_leave(struct coordinator *coordinator,
                       const struct group_caller *who,
                       struct group_wait *wait);

/** Judge whether @who may commit offsets: a member of the newest generation, or anybody, with an
 * empty member, while the group has none. */
bool coordinator_commit(struct coordinator *coordinator,
                        const struct group_caller *who,
                        struct group_wait *wait);

/** Return whether a wait was decided since the last call: then look at all of them. */
bool coordinator_has_decided(struct coordinator *coordinator);

/** Forget @wait, which is not decided: its caller is told to ask again, by @now_ns. */
void coordinator_forget(struct coordinator *coordinator, struct group_wait *wait, uint64_t now_ns);

/** Do what is due at @now_ns: members that were silent for too long, those that are waited for no
 * more. Return when to call again; UINT64_MAX: no need. */
uint64_t coordinator_step(struct coordinator *coordinator, uint64_t now_ns);

/* -- Records -- */

/** Return the next group whose record is to be written, once; NULL: there is none. It stays as it
 * is until coordinator_saved. */
struct group *coordinator_unsaved(struct coordinator *coordinator);

/** Return the name of @group. */
struct bytes group_name(const struct group *group);

/** Return how many bytes the record of @group has. */
size_t group_record_bytes(const struct group *group);

/** Write the record of @group to @data, of so many bytes. */
void group_record_put(const struct group *group, uint8_t *data);

/** Note that the record of @group is committed, and can be loaded: its members hear of it. A group
 * without members is freed. */
void coordinator_saved(struct coordinator *coordinator, struct group *group, uint64_t now_ns);

/** Go on with the group @name as @record has it, unless it is known. All its members count as heard
 * at @now_ns. PYR_ERR_CORRUPT, PYR_ERR_VERSION, PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err coordinator_load(struct coordinator *coordinator,
                                         struct bytes name,
                                         struct bytes record,
                                         uint64_t now_ns,
                                         struct pyr_error *reterr);

/* -- Looking. What is returned is borrowed until the next call above. -- */

/* A group as a whole. */
struct group_view {
    enum group_state state;
    int32_t generation;
    struct bytes type;
    struct bytes protocol; /* Of the generation. */
    struct bytes chief;    /* A member's id. */
    uint32_t member_count;
};

/** Return the group @name, or NULL if it has no members. */
const struct group *coordinator_find(const struct coordinator *coordinator, struct bytes name);

/** Return what @group is. */
struct group_view group_look(const struct group *group);

/** Fill @ret_members, which has room for all, with the members of @group. */
void group_members(const struct group *group, struct wire_group_member *ret_members);

/** Fill @ret_member with the member @id of @group and return whether there is one. */
bool group_member_find(const struct group *group,
                       struct bytes id,
                       struct wire_group_member *ret_member);

/** Return how many groups are known here. */
uint32_t coordinator_groups(const struct coordinator *coordinator);

#endif /* GROUP_COORDINATOR_H */
