/* SPDX-License-Identifier: Apache-2.0 */
/*
 * group/internal - the structs of a coordinator, and what its files say to each other.
 *
 *      coordinator.c      the calls of members, and what is looked up
 *      members.c          what members say, and are given
 *      rebalance.c            from one generation to the next
 *      group_record.c     a group as the bytes of its record, and back
 */
#ifndef GROUP_INTERNAL_H
#define GROUP_INTERNAL_H

#include "base/assert.h"
#include "base/list.h"
#include "base/time_units.h"
#include "group/coordinator.h"
#include "kv/skiplist.h"

struct group_member {
    struct list_node node; /* In the order in which they came. */
    struct group *group;
    uint8_t *said; /* One allocation for these four, */
    struct bytes id;
    struct bytes instance;
    struct bytes client;
    struct bytes protocols;  /* each: bytes of the name (2), name, bytes of the metadata (4), it. */
    uint8_t *given;          /* and one for this. */
    struct bytes assignment; /* Of the newest generation. */
    uint32_t session_ms;
    uint32_t rebalance_ms;
    uint64_t deadline_ns; /* It is to be heard until then, but while it waits for an answer. */
    bool has_joined;      /* JOINING: for the next generation. */
    bool has_synced;      /* SHARING: it has asked. */
    struct group_wait *joining;
    struct group_wait *syncing;
};

struct group {
    struct coordinator *coordinator;
    struct list_node node;
    struct list_node unsaved; /* While its record waits for being taken. */
    bool is_saving;           /* Its record is to be committed: nothing changes until then. */
    enum group_state state;
    int32_t generation;
    struct list members;
    uint32_t member_count;
    struct group_member *chief; /* NULL: there are no members, or it has gone. */
    size_t bytes;               /* Of what all members say and are given. */
    uint64_t wait_ns;           /* JOINING: more members may come until then. */
    uint64_t round_ns;          /* JOINING, SHARING: who is late then is waited for no more. */
    uint64_t deadline_ns;       /* Nothing is due before. */
    uint8_t type[WIRE_NAME_BYTES_MAX];
    uint8_t protocol[WIRE_NAME_BYTES_MAX];
    size_t type_bytes;
    size_t protocol_bytes;
    size_t name_bytes;
    uint8_t name[];
};

struct coordinator {
    struct io *io;
    struct kv_map names; /* To the place of a struct group. */
    struct list groups;
    struct list unsaved;
    uint64_t bytes;   /* Of all groups, with their structs. */
    uint64_t due_ns;  /* Nothing is due before. */
    bool has_decided; /* A wait, since somebody asked for that. */
};

/* -- coordinator.c -- */

/** Make the group @name, without members, for which it is freed when it is looked at next, at
 * @now_ns; NULL: no memory. */
struct group *group_create(struct coordinator *coordinator, struct bytes name, uint64_t now_ns);

/** Free @group and its members. */
void group_destroy(struct group *group);

/* -- members.c -- */

/** Return how many bytes a member takes that says what @joining has. */
size_t joining_bytes(const struct group_joining *joining);

/** Return how many bytes @member takes by what it says. */
size_t said_bytes(const struct group_member *member);

/** Return whether @group, and all groups together, may have @added bytes more and @freed less. */
bool group_has_room(const struct group *group, size_t added, size_t freed);

/** Return whether @member says the same under the same protocols as @joining. */
bool protocols_are(const struct group_member *member, const struct group_joining *joining);

/** Add a member that says what @joining has; NULL: no memory. */
struct group_member *member_add(struct group *group, const struct group_joining *joining);

/** Let @member say what @joining has from now on; false: no memory, and nothing has changed. */
bool member_say(struct group_member *member, const struct group_joining *joining);

/** Give @member the @assignment, which is copied; false: no memory. */
bool member_give(struct group_member *member, struct bytes assignment);

/** Free @member, whose waits end with @verdict. */
void member_remove(struct group_member *member, enum wire_verdict verdict);

/** End @wait, which may be NULL, with @verdict, and zero the place that has it. */
void wait_end(struct group_wait **wait, enum wire_verdict verdict);

/** Note that @member was heard at @now_ns. */
void member_touch(struct group_member *member, uint64_t now_ns);

/* -- Protocols -- */

/* A protocol of a member. */
struct protocol {
    struct bytes name;
    struct bytes metadata;
};

/** Take the next protocol off @rest; false: that is empty, or damaged, which leaves something in
 * it. */
bool protocol_next(struct bytes *rest, struct protocol *ret_protocol);

/** Find what @member says under the protocol @name and return whether it knows that. */
bool protocol_find(const struct group_member *member, struct bytes name, struct bytes *ret_data);

/** Return whether one of the protocols of @joining is known to all of @group but for @except. */
bool protocol_is_common(const struct group *group,
                        const struct group_joining *joining,
                        const struct group_member *except);

/* -- rebalance.c -- */

/** Return how long the slowest member of @group may take to join, or to sync. */
uint64_t group_patience_ns(const struct group *group);

/** Begin to share out anew, by @now_ns: all members are to join. */
void round_begin(struct group *group, uint64_t now_ns);

/** Go on with the next generation if all have joined, or the time is over. */
void round_look(struct group *group, uint64_t now_ns);

/** Let go who is silent or late at @now_ns, and go on. */
void round_expire(struct group *group, uint64_t now_ns);

/** Note that @group is to be looked at by @due_ns. */
void group_due(struct group *group, uint64_t due_ns);

/** Have the record of @group written. */
void group_save(struct group *group);

#endif /* GROUP_INTERNAL_H */
