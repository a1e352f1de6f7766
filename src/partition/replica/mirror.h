/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a second local copy (a mirror) of each segment of the internal topics, such as the cluster
 * metadata, for as long as their log has only one voter (segment/mirror.h). These logs are
 * small, and losing one of their records could bring back a removed permission or an aborted
 * transaction.
 *
 * Both copies are checked when the replica opens, in each pass of the scrub, and when a read has
 * found damage, before any other kind of repair is tried. In a log without a mirror, the same check
 * runs after each repair attempt, and only rebuilds the segment's damaged indexes.
 *
 * Threads: the shard's thread; jobs run on the thread pool.
 */
#pragma once

#include <stdint.h>

struct replica;

struct replica_mirror {
    struct mirror_check *check; /* The running check of the segment files, or NULL. */
    uint64_t next_ns;           /* No check of the segment files starts before this time. */
    /* A check of the segment files was requested for the corrupt offset that the replica is
     * repairing. */
    bool has_checked_damage;
};

/** Keep a second local copy of the segments if the log is an internal one with a single voter, and
 * stop doing so otherwise. Also start the next check of the segment files, if one is due. */
void mirror_step(struct replica *replica);

/** Return when mirror_step(), which checks the second local copy of the segments, must run next, or
 * UINT64_MAX. */
uint64_t mirror_due_ns(const struct replica *replica);

/** Return whether a check of the segment files runs or is about to. A retry does not count. */
bool mirror_is_checking(const struct replica *replica);

/** Return whether the repair of replica->damage must wait until the segment has been compared with
 * its second local copy, which may fix the damage. If so, the caller must ask again later. If that
 * comparison keeps failing, the repair waits forever, so that no records are given up while a copy
 * may exist. */
bool mirror_delays_repair(struct replica *replica);
