/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/service/group_host - the groups of one partition of `__offsets`: coordinated where that is led.
 *
 *      every replica          __offsets committed --> feed --> offsets (group/offsets)
 *      its leader, besides    requests --> coordinator --> records, commits --> __offsets
 *
 * A new leader begins once the fold has all that was committed before, with the groups as their
 * records have them. It ends with its leadership: who waits is sent on, and what it knew beyond the
 * log is forgotten. A request that finds its group being written waits here, in its place.
 *
 * Invariants:
 *   GRP-6  What is told of offsets has all that was committed when it was asked for
 *
 * Threads: the station's owner.   Reference: src/group/README.md.
 */
#ifndef SERVICE_GROUP_HOST_H
#define SERVICE_GROUP_HOST_H

#include "group/offsets.h"
#include "node/applier.h"

/* A group whose record is being committed. */
struct group_save {
    struct group *group;
    struct member_answer answer;
};

struct groups {
    struct resident *resident;
    struct groups *next; /* Of the station's. */
    struct offsets *offsets;
    struct coordinator *coordinator;
    struct feed feed;
    bool has_failed;                 /* The log cannot be folded: nothing is answered. */
    int32_t epoch;                   /* Whose leader coordinates here; 0: nobody does. */
    uint64_t since_ns;               /* When it was first seen that it leads. */
    uint64_t chore_ns;               /* When to look for groups to forget. */
    uint64_t rest_ns;                /* Until when commits wait, so that one can be forgotten. */
    uint64_t due_ns;                 /* When a time is over that it waits for. */
    struct request_queue held;       /* To be taken, now or again. */
    struct request_queue waiting;    /* For the other members, */
    uint64_t waiting_ns;             /* the first of them until then. */
    struct request_queue committing; /* Their records are in the log, and not yet committed. */
    struct group_save saves[GROUP_SAVES_MAX];
    uint32_t save_count;
    struct group *unsaved; /* Its record found no room in the log. */
};

/** Give @resident its groups, if it is a partition of `__offsets`. PYR_ERR_NO_MEMORY. */
MUST_CHECK enum pyr_err groups_open(struct resident *resident, struct pyr_error *reterr);

/** Free @groups (NULL does nothing), of which nothing waits. */
void groups_close(struct groups *groups);

/** Refuse what waits at @groups (NULL does nothing) with @error: it is to be closed. */
void groups_drop(struct groups *groups, const struct pyr_error *error);

/** Do what is due. Return whether something is under way that wants another look soon. */
bool groups_look(struct groups *groups);

/** Let @request, a member's that is not decided, wait for the others until its time is over. */
void groups_wait(struct groups *groups, struct request *request);

/** Wake the residents of @station whose groups have waited for this time. */
void groups_wake(struct station *station);

/* -- groups.c -- */

/** Return the log that @message is about, or NULL if it is none of groups. */
const struct log_id *group_log(const struct wire_message *message);

/** Return the answer to a request of @kind, about groups: @verdict, or @error if that is not
 * PYR_OK. */
struct wire_message group_refusal(enum wire_kind kind,
                                  enum wire_verdict verdict,
                                  const struct pyr_error *error,
                                  struct node_id leader);

/** Begin @request, about groups, which came to @resident. */
void group_begin(struct resident *resident, struct request *request);

/** Take @request, which is first in its turn. False: it is to be taken again. */
bool group_take(struct groups *groups, struct request *request);

/** Answer @request, whose verdict there is by now. */
void group_answer(struct groups *groups, struct request *request);

#endif /* SERVICE_GROUP_HOST_H */
