/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mirrors the segments of the logs that hold a node's own state, for as long as such a log has only
 * one voter (segment/mirror.h). These logs are small, and losing a record of theirs could bring
 * back a removed permission or an aborted transaction.
 *
 * Both copies are checked when the replica opens, in each pass of the scrub, and before any other
 * repair of damage that a read has found. In any other log, a check follows each attempt at a
 * repair, and rebuilds the segment's damaged indexes.
 *
 * Threads: the shard's thread; jobs run on the thread pool.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct replica;

struct replica_mirror {
    struct mirror_check *check; /* The running job, or NULL. */
    uint64_t next_ns;           /* No job starts before this time. */
    bool has_checked_damage;    /* A check was requested for the replica's `damage`. */
};

/** Return whether the log @name holds a node's own state. Thread-safe. */
bool mirror_covers_log(const char *name);

/** Turn mirroring on or off as the configuration requires, and start the next job that is due. */
void mirror_step(struct replica *replica);

/** Return when mirror_step() must run next, or UINT64_MAX. */
uint64_t mirror_due_ns(const struct replica *replica);

/** Return whether the repair of the replica's `damage` must wait for a check, which may make it
 * unnecessary. If so, the caller must ask again later. A check that keeps failing delays the repair
 * for good, so that no loss is accepted while a copy may exist. */
bool mirror_delays_repair(struct replica *replica);
