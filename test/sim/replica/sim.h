/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replica simulator: a cluster of replicas in one process, in virtual time, driven by one seed.
 *
 *      seed -> world_options_draw -> options -> world_run -> verdict, counters, hash
 *
 * Nodes run the real replication and storage code. The network, disks, clocks and clients are
 * simulated. A run has these phases:
 *
 *   1. Faults are injected: nodes crash at any I/O completion and restart; messages are dropped,
 *      delayed, duplicated and reordered; links are cut; disks are slow; clocks drift and jump.
 *   2. Faults end for the "core", a random subset of nodes that can elect and commit. The core must
 *      converge, hold every acknowledged batch, and commit more.
 *   3. Faults end for all nodes, which must do the same.
 *   4. Clients stop, and queues and caches must shrink back to their idle size.
 *   5. In some runs, more disks are lost than the quorums tolerate. No replica may then lead.
 *
 * The checker runs after every step of every node; check_logs.c lists the properties it checks.
 *
 * A run depends only on its options, which the caller may change after drawing them. The same
 * options produce the same events and the same hash. Each simulation runs on one thread, and
 * several may run in parallel.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum {
    WORLD_NODES_MAX = 7,
    WORLD_LOGS_MAX = 3,
    WORLD_IN_FLIGHT_MAX = 63,
    WORLD_PRODUCERS_MAX = 6,
    WORLD_KEYS_MAX = 200,
    WORLD_VIOLATION_BYTES = 512,
};

/* Nanoseconds, for the bounds of options.def. */
#define WORLD_MS   UINT64_C(1000000)
#define WORLD_S    UINT64_C(1000000000)
#define WORLD_HOUR UINT64_C(3600000000000)

/* The injectable faults: X(name, help text). */
#define WORLD_FAULTS(X)                                                                  \
    X(crash, "crash a node")                                                             \
    X(crash_leader, "crash the leader of a log")                                         \
    X(crash_later, "crash a node after a few more events")                               \
    X(crash_promise, "crash a node when it next promises an epoch")                      \
    X(crash_new_leader, "crash a node soon after it next becomes leader")                \
    X(quick_restart, "crash a node and restart it immediately")                          \
    X(crash_all, "crash all nodes at once")                                              \
    X(isolate, "isolate a node from all others")                                         \
    X(isolate_leader, "isolate a leader from all other nodes")                           \
    X(cut_in, "drop all messages to a node")                                             \
    X(cut_out, "drop all messages from a node")                                          \
    X(cut_link, "cut one link in one direction")                                         \
    X(cut_leader, "drop messages from a leader to one follower")                         \
    X(stale_election, "starve one follower, then isolate the leader and restart others") \
    X(follower_stall, "let a leader reach only one follower, whose disk stalls")         \
    X(split, "partition the network into two groups")                                    \
    X(packet_loss, "drop a third of the messages on all links")                          \
    X(slow_link, "delay a node's messages by much of the election timeout")              \
    X(pause, "pause a node while its clock keeps running")                               \
    X(slow_disk, "raise a node's disk latency to up to two election timeouts")           \
    X(sync_error, "fail a WAL write or fsync, so that the node restarts")                \
    X(clock_jump, "step a node's wall clock by hours")                                   \
    X(disk_full, "fill a node's disk temporarily")                                       \
    X(transfer_leader, "ask a leader to transfer leadership")                            \
    X(reconfigure, "change a log's replica set or write quorum")                         \
    X(lost_disk, "replace a node's disk; it rejoins as a new replica")                   \
    X(roll_back, "restart a node with an older copy of its disk")                        \
    X(bit_flip, "flip a bit on a node's disk while the node is down")                    \
    X(empty_disk, "restart a node with an empty disk")                                   \
    X(lost_write, "make a disk acknowledge a write without storing it")                  \
    X(misdirected_write, "make a write land on the wrong block of its file")             \
    X(swap_disks, "swap the disks of two nodes temporarily")                             \
    X(clock_jump_years, "step a node's wall clock by ten years")                         \
    X(disjoint_corruption, "corrupt every replica of a log at different offsets")

enum world_fault {

#define X(name, text) WORLD_FAULT_##name,
    WORLD_FAULTS(X)
#undef X
        WORLD_FAULT_END,
};

/* Counters other than faults: X(name). */
#define WORLD_COUNTS(X)                                                                       \
    X(acknowledged)      /* Batches, counted once each. */                                    \
    X(duplicates)        /* Retries recognized as duplicates. */                              \
    X(declined)          /* Batches whose condition failed. */                                \
    X(gaps)              /* Batches with a sequence gap. */                                   \
    X(stale)             /* Batches from an old producer epoch, or too old to deduplicate. */ \
    X(tokens)            /* Fencing tokens raised. */                                         \
    X(deletes)           /* Delete-records requests accepted. */                              \
    X(early_acks)        /* Acknowledged before being safe from elections. */                 \
    X(early_acks_lost)   /* Of those, legitimately lost. */                                   \
    X(recovering)        /* Replica starts that may have lost unsynced writes. */             \
    X(recovering_forced) /* Of those, forced to stop waiting. */                              \
    X(lost)              /* Proposals overwritten by another batch. */                        \
    X(unknown)           /* Proposals whose leader crashed first. */                          \
    X(refused)           /* Proposals that a node rejected. */                                \
    X(busy)              /* Proposals rejected for lack of space. */                          \
    X(starts)            /* Node restarts. */                                                 \
    X(crashes)           /* Node crashes, for any reason. */                                  \
    X(failed_starts)     /* Expected, after corruption or on a full disk. */                  \
    X(crashes_in_recovery)                                                                    \
    X(promises)                                                                               \
    X(epoch_starts)                                                                           \
    X(leader_changes)     /* Epoch starts by a different node. */                             \
    X(concurrent_leaders) /* Epoch starts while an old leader was active. */                  \
    X(truncations)                                                                            \
    X(log_starts)           /* Advances of a log start offset. */                             \
    X(expiries)             /* Of those, due to time-based retention. */                      \
    X(installs)             /* Segments copied from peers, to catch up or repair. */          \
    X(purges)               /* Times that a replica advanced its purge horizon. */            \
    X(readers_restarted)    /* Tables rebuilt because they would have missed a tombstone. */  \
    X(log_resets)           /* Followers reset to the leader's log start. */                  \
    X(configs_repaired)     /* Unreadable configurations restored by a peer. */               \
    X(configurations)       /* Configurations committed. */                                   \
    X(rollbacks)            /* Disks rolled back. */                                          \
    X(power_cuts)           /* Of those, while all nodes crashed. */                          \
    X(rollbacks_lossy)      /* Rollbacks that lost state known to peers. */                   \
    X(bad_writes)           /* Lost or misdirected writes. */                                 \
    X(disjoint_corruptions) /* Logs with no intact replica. */                                \
    X(quorum_losses)        /* Runs that ended by losing too many disks. */                   \
    X(messages)             /* Messages sent. */                                              \
    X(messages_lost)                                                                          \
    X(messages_blocked)                                                                       \
    X(messages_duplicated)                                                                    \
    X(messages_reordered)                                                                     \
    X(messages_undelivered) /* The receiver was down. */                                      \
    X(messages_refused)                                                                       \
    X(messages_corrupted)                                                                     \
    X(heartbeats)                                                                             \
    X(reads) /* Reads of committed ranges on any replica. */                                  \
    X(lease_reads)                                                                            \
    X(barrier_reads)                                                                          \
    X(quorum_reads)                                                                           \
    X(checkpoints)                                                                            \
    X(tables)        /* Key-value tables built on replicas. */                                \
    X(tables_loaded) /* Of those, loaded from a snapshot. */                                  \
    X(inline_starts) /* Restarts of a log with batches but no directory. */                   \
    X(crash_images)  /* Searched for acknowledged batches. */                                 \
    X(log_scans)     /* Full comparisons of a log with the history. */                        \
    X(events)        /* All simulation events. */

enum world_count {

#define X(name) WORLD_COUNT_##name,
    WORLD_COUNTS(X)
#undef X
        WORLD_COUNT_END,
};

struct world_options {
    uint64_t seed;

    /* The numeric options, generated from options.def. */
#define WORLD_NUMBER(group, type, name, kind, least, most, text) type name;
#include "sim/replica/options.def"
#undef WORLD_NUMBER

    uint32_t weights[WORLD_FAULT_END]; /* Relative frequency of each fault; 0: never. */

    FILE *history;     /* If not NULL, receives a line per state change. Not owned. */
    bool has_messages; /* Also print a line per message. */
};

enum world_verdict {
    WORLD_GOOD,
    WORLD_VIOLATED, /* A safety check failed. */
    WORLD_STUCK,    /* No safety check failed, but the cluster did not converge in time. */
};

struct world_result {
    enum world_verdict verdict;
    char violation[WORLD_VIOLATION_BYTES]; /* Empty if the run passed. */
    uint64_t hash;                         /* Hash of all events. */
    uint64_t virtual_ns;
    uint64_t fault_phase_ns; /* Duration of the fault phase. */
    uint64_t heal_ns;        /* Time that the core took to converge. */
    uint64_t faults[WORLD_FAULT_END];
    uint64_t counts[WORLD_COUNT_END];
};

/** Fill @ret_options with the options that @seed determines. */
void world_options_draw(uint64_t seed, struct world_options *ret_options);

/** Return the name of @fault. */
const char *world_fault_name(enum world_fault fault);

/** Return the name of @count. */
const char *world_count_name(enum world_count count);

/** Run the simulation until it ends or finds a violation. */
void world_run(const struct world_options *options, struct world_result *ret_result);

/** Return whether the run was demanding enough to be counted: at least 1,000 acknowledged batches,
 * 20 faults of 5 kinds, 2 crashes, 2 leader changes and 1 truncation. */
bool world_result_is_counted(const struct world_result *result);
