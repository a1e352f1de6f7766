/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/peer/heartbeat - heartbeats between the stations of two nodes, and who counts as alive.
 *
 * One beat goes every beat_ns from each station to each station of every neighbour, and stands for
 * all logs that the one leads and the other has a replica of (node/peer/heartbeat_list.h has lists and
 * versions). Members are told only of what is new; else they ask when it matters to them, by
 * member_options.heard_ns and confirmed_ns.
 *
 *      member leads, commits --changed--> out: rows --beat--> in: rows <--heard_ns-- member
 *      member <--confirmed_ns-- out <--answer, exceptions-- in <--changed-- member promises
 *
 * How long silence is borne follows what a neighbour's beats were like (node/peer/failure_detector.h). A
 * member waits a fixed least time-out, so what is borne beyond that is added to the time at which
 * its leader was heard: a follower that believes in its leader for longer breaks no lease. Of a
 * leader whose port refuses connections nothing more is borne; but its lease is waited for even
 * then, since a machine between the two may refuse in its name.
 *
 * Thousands of members that look around a few times in each time-out would be all that an idle node
 * does. So while every station beats in time they look seldom, and are woken when one does not, or
 * when a leader leaves: before their own time-out is over.
 *
 * What is left then is being woken: by the own beat, by that of each neighbour, and by each answer.
 * So where nothing happens, a beat without news is answered together with the next one that goes
 * the other way. An answer confirms as of when its beat was sent, so a late one is safe: it only
 * leaves less of the lease.
 *
 * Threads: the station's owner.   Memory: a row for each log in each direction.
 */
#ifndef PEER_HEARTBEAT_H
#define PEER_HEARTBEAT_H

#include "node/internal.h"
#include "node/peer/failure_detector.h"
#include "node/peer/heartbeat_list.h"

/* What goes between this station and one of a neighbour. */
struct beat_pair {
    struct beats_out out;
    struct beats_in in;
    struct suspicion suspicion;
    uint64_t heard_ns;  /* The last beat of that station. */
    uint64_t owed_turn; /* Its beat that is answered with our next, 0: none, */
    uint64_t owed_ns;   /* and when that was sent. */
};

/** Begin anew with @neighbour, which has greeted from another start or for the first time. False:
 * there is no memory, and it is not heard. */
bool beats_begin(struct station *station, struct neighbour *neighbour);

/** Free what @neighbour has of beats. */
void beats_end(struct station *station, struct neighbour *neighbour);

/** Put what can be seen of @resident, which has changed, into the beats. */
void beats_update(struct resident *resident);

/** Leave the log of @resident, whose member is closed, out of the beats from now on. */
void beats_leave(struct resident *resident);

/** Send what is due. */
void beats_step(struct station *station);

/** Take @message, a BEAT, and answer it. */
void beat_take(struct station *station, const struct wire_message *message);

/** Take @message, a BEAT_ANSWER. */
void beat_answer_take(struct station *station, const struct wire_message *message);

/** As member_options.heard_ns wants it; @ctx is a resident. */
uint64_t beats_heard_ns(void *ctx, const struct quorum_member *leader, int32_t epoch);

/** As member_options.confirmed_ns wants it; @ctx is a resident. */
uint64_t beats_confirmed_ns(void *ctx, const struct quorum_member *voter, int32_t epoch);

/** As member_options.is_watched wants it; @ctx is a resident. */
bool beats_are_steady(void *ctx);

/** Return whether @neighbour has been heard lately. */
bool beats_is_alive(const struct neighbour *neighbour);

#endif /* PEER_HEARTBEAT_H */
