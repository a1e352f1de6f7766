/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster fuzzer: random admin and produce workloads with fault injection, on 1 to 5 simulated
 * nodes of 1 to 3 shards each.
 *
 *      seed -> fuzz_options_draw -> options -> fuzz_run -> verdict, counters, hash
 *
 * Admin clients create, alter, delete and restore topics. Writers produce, fetch and transfer
 * leadership, and one client commits offsets. Further writers use Kafka's protocol, and in some
 * runs clients read, write and watch a served table, or use transactions. A run has three phases:
 *
 *   1. Faults are injected, most often on the controller: crashes, restarts, cut or slow links, and
 *      disk faults. Clients retry on other nodes, and some requests arrive twice.
 *   2. Faults end, and every pending request must get a response.
 *   3. Clients stop, and check_final.c verifies the metadata, replicas and records.
 *
 * Disk damage interrupts the first phase until the cluster has recovered from it (fault_disk.c).
 *
 * test/sim/replica tests the logs alone, with harsher network faults and no topics.
 * A run uses one thread.
 */
#pragma once

#include <stdint.h>
#include <stdio.h>

enum {
    FUZZ_NODES_MAX = 7,
    FUZZ_SHARDS_MAX = 4,
    FUZZ_TXN_PRODUCERS_MAX = 4,
    /* This many seeds from this one on use tiered storage, as do a quarter of the later ones. */
    FUZZ_TIERED_SEEDS = 100000,
    /* As many from this one on have small memory budgets, as do a fifth of the later ones. */
    FUZZ_MEMORY_SEEDS = 2 * FUZZ_TIERED_SEEDS,
    /* As many from this one on revert nodes to snapshots, as do a fifth of the later ones. */
    FUZZ_SNAPSHOT_SEEDS = 3 * FUZZ_TIERED_SEEDS,
    FUZZ_VIOLATION_BYTES = 512
};

/* The injectable faults: X(name, description). Those from bit_flip on are disk damage. */
#define FUZZ_FAULTS(X)                                                         \
    X(crash, "crash a node")                                                   \
    X(crash_controller, "crash the controller")                                \
    X(quick_restart, "crash a node and restart it immediately")                \
    X(crash_all, "crash all nodes at once")                                    \
    X(stop, "shut a node down cleanly and restart it")                         \
    X(isolate, "isolate a node from all others")                               \
    X(isolate_controller, "isolate the controller")                            \
    X(cut_link, "cut the link between two nodes")                              \
    X(slow_link, "delay a node's frames by up to half an election timeout")    \
    X(slow_disk, "raise a node's disk latency to up to two election timeouts") \
    X(slow_start, "crash a node and restart it with a very slow disk")         \
    X(lost_disk, "crash a node and restart it with an empty disk")             \
    X(full_disk, "fill a node's disk almost completely")                       \
    X(clock_jump, "step a node's wall clock by up to ten years")               \
    X(io_error, "fail some of a node's disk operations")                       \
    X(pause, "suspend a node's process, as SIGSTOP does")                      \
    X(bit_flip, "flip bits on a node's disk")                                  \
    X(lost_write, "make a disk acknowledge a write without storing it")        \
    X(misdirected_write, "make a write land on the wrong block of its file")   \
    X(roll_back, "restart a node with an older copy of its disk")              \
    X(swap_disks, "swap the disks of two nodes temporarily")                   \
    X(disjoint_corruption, "corrupt a different log on every node")            \
    X(revert, "revert a node to a snapshot with its memory")

enum fuzz_fault {

#define X(name, text) FUZZ_FAULT_##name,
    FUZZ_FAULTS(X)
#undef X
        FUZZ_FAULT_END,
};

/* Counters other than faults: X(name). */
#define FUZZ_COUNTS(X)                                                                          \
    X(created)                                                                                  \
    X(altered)                                                                                  \
    X(deleted)                                                                                  \
    X(upgrades) /* Nodes upgraded from an older protocol version. */                            \
    X(restored)                                                                                 \
    X(declined)  /* Topic changes that were rejected. */                                        \
    X(forgotten) /* Topic names abandoned because their state is unknown. */                    \
    X(retries)                                                                                  \
    X(sent_twice)      /* Requests sent to two nodes at once. */                                \
    X(late_duplicates) /* Requests resent long after their response. */                         \
    X(written)         /* Batches acknowledged. */                                              \
    X(relaxed_acks)    /* Of those, acknowledged before fsync. */                               \
    X(exposed)         /* Streams that may have lost unsynced batches. */                       \
    X(holes)           /* Streams that were notified of such a loss. */                         \
    X(exits)           /* Nodes that exited after a disk error. */                              \
    X(failed_starts)   /* Starts that a node refused because of its disk. */                    \
    X(repairs)         /* Corrupt ranges that were repaired from a peer. */                     \
    X(disks_replaced)  /* Damaged disks that the operator replaced. */                          \
    X(quorum_losses)                                                                            \
    X(forced_reconfigs)                                                                         \
    X(read)          /* Leader or quorum fetches. */                                            \
    X(scans)         /* Logs that a client read to the end during the run. */                   \
    X(scans_refused) /* Scans that a node ended with PYR_ERR_OUT_OF_RANGE. */                   \
    X(kafka_written) /* Batches acknowledged to Kafka clients. */                               \
    X(kafka_wakeups) /* Fetches that returned records of a partition that they did not name. */ \
    X(kafka_scans)                                                                              \
    X(offset_commits)                                                                           \
    X(table_reads)                                                                              \
    X(table_writes)                                                                             \
    X(table_commits)                                                                            \
    X(table_conflicts) /* Conditions and read sets that did not hold. */                        \
    X(table_abandoned) /* Writes whose outcome is unknown. */                                   \
    X(table_changes)   /* Delivered to the watcher. */                                          \
    X(table_watch_restarts)                                                                     \
    X(txn_commits_v1)                                                                           \
    X(txn_commits_v2)                                                                           \
    X(txn_aborts)                                                                               \
    X(txn_fenced) /* Requests rejected after a timeout, or because of a newer producer. */      \
    X(txn_offsets)                                                                              \
    X(txn_late_requests)                                                                        \
    X(txn_records_read)                                                                         \
    X(txn_epoch_overflows) /* Running producers that got a new producer id. */                  \
    X(txn_topic_deletions)                                                                      \
    X(txn_offset_resets)    /* Fetches from an offset that retention had deleted. */            \
    X(txn_session_wakeups)  /* Like kafka_wakeups, for the read_committed consumer. */          \
    X(txn_sequences_reused) /* Batches rejected because an aborted one had their number. */     \
    X(txn_table_scans)                                                                          \
    X(txn_sequences_lost)   /* Batches rejected because their topic was created again. */       \
    X(txn_cut_by_retention) /* Log starts between two records of a transaction. */              \
    X(member_revocations)                                                                       \
    X(member_commits)                                                                           \
    X(member_stale_commits)                                                                     \
    X(member_upgrades)                                                                          \
    X(member_downgrades)                                                                        \
    X(member_offset_checks)                                                                     \
    X(member_expulsions)                                                                        \
    X(share_finished)                                                                           \
    X(share_renewals)                                                                           \
    X(share_redeliveries)                                                                       \
    X(share_locks_lost)                                                                         \
    X(share_resets)                                                                             \
    X(share_deletions)                                                                          \
    X(share_dead_letters)                                                                       \
    X(tier_puts)                                                                                \
    X(tier_deletes)                                                                             \
    X(tier_failures)                                                                            \
    X(tier_kib_read)                                                                            \
    X(tier_lookups)                                                                             \
    X(tier_trims)                                                                               \
    X(memory_episodes) /* Times that a node's memory for state was filled. */                   \
    X(memory_shrinks)  /* Restarts with too small a budget. */                                  \
    X(memory_refusals)                                                                          \
    X(damage_flips) /* From here to disk_rescues: only in test/sim/cluster_repair. */           \
    X(damage_zeros)                                                                             \
    X(damage_bad_sectors)                                                                       \
    X(damage_stale_files)                                                                       \
    X(damage_truncations)                                                                       \
    X(damage_deleted_files)                                                                     \
    X(damage_deleted_segments)                                                                  \
    X(damage_deleted_directories)                                                               \
    X(crashes_in_recovery)                                                                      \
    X(crashes_in_repair)                                                                        \
    X(wal_repairs)                                                                              \
    X(segment_installs)                                                                         \
    X(reads_at_gaps)                                                                            \
    X(losses_accepted) /* By the operator's command. */                                         \
    X(losses_dropped)  /* Segments that were rewritten without their lost records. */           \
    X(txn_losses)                                                                               \
    X(records_lost)                                                                             \
    X(disk_rescues)                                                                             \
    X(leader_transfers)                                                                         \
    X(reassignments)                                                                            \
    X(decommissions) /* Requested or canceled. */                                               \
    X(controller_changes)                                                                       \
    X(metadata_records)                                                                         \
    X(compacted)         /* Metadata logs whose start offset had advanced by the end. */        \
    X(records_compacted) /* Records that compaction had removed by the end, on one replica. */  \
    X(records)           /* Records found by the final check, on one replica. */

enum fuzz_count {

#define X(name) FUZZ_COUNT_##name,
    FUZZ_COUNTS(X)
#undef X
        FUZZ_COUNT_END,
};

struct fuzz_options {
    uint64_t seed;
    int32_t nodes;
    uint32_t shards[FUZZ_NODES_MAX];
    uint32_t mailbox_max; /* This and the next four: see struct cluster_sim_options. */
    uint64_t memory_bytes[FUZZ_NODES_MAX];
    uint64_t link_ns;
    uint64_t timeout_ns;
    uint64_t grace_ns;
    uint32_t admins;
    uint32_t writers;
    uint32_t kafka_writers;
    uint64_t think_ns;       /* Maximum delay from a response to the next request. */
    uint64_t write_think_ns; /* The same for produce, fetch and offset requests. */
    uint32_t value_bytes;
    uint64_t segment_bytes;  /* Of topics; 0: large. */
    uint64_t tombstone_ms;   /* Tombstone retention; 0: no topic is compacted. */
    uint64_t fault_phase_ns; /* Duration of the fault phase. */
    uint64_t fault_ns;       /* Maximum interval between faults. */
    uint64_t life_ns;        /* Maximum duration of a fault. */
    uint64_t move_ns;        /* Interval between partition reassignments; 0: none. */
    bool resizes_partitions; /* Reassignments change the replica counts of single partitions. */
    uint64_t metadata_segment_bytes; /* This and the next: see struct broker_node. */
    uint32_t requests_max;
    uint64_t scrub_interval_ns;       /* 0: no scrub. */
    uint8_t versions[FUZZ_NODES_MAX]; /* Protocol version until upgraded; 0: newest. */
    bool is_early;                    /* Faults start before the cluster has formed. */
    bool is_relaxed;        /* Topics use relaxed acknowledgement, at least temporarily. */
    bool has_quorum_loss;   /* After converging, lose too many disks and run again. */
    bool has_group;         /* A client commits consumer group offsets. */
    bool shrinks_memory;    /* Nodes restart with too small a budget; needs `memory_bytes`. */
    bool is_long;           /* Run until every partition has its preferred leader. */
    uint32_t table_clients; /* 0: there is no table. */
    uint32_t table_partitions;
    uint32_t table_groups;  /* See history/history.h. */
    uint32_t table_fillers; /* Large values that are written first. */
    uint64_t table_think_ns;
    uint64_t table_segment_bytes; /* 0: large, so that only a full disk causes compaction. */
    uint64_t table_tombstone_ms;
    uint64_t table_memory_bytes; /* 0: ample. */
    bool table_reads_back;       /* Clients often read a write at once, from any replica. */
    uint32_t txn_producers;      /* 0: there are no transactions. */
    uint32_t txn_think_ms;
    uint64_t txn_segment_bytes;
    uint64_t txn_tombstone_ms;    /* Also the retention of markers. */
    uint64_t txn_retention_bytes; /* Of one of the topics; 0: no limit. */
    bool txn_deletes_topic;       /* That topic is sometimes deleted and created again. */
    bool txn_uses_up_epochs;
    bool txn_has_fetch_sessions;
    bool has_members; /* A KIP-848 group and a share group read the transactions, if any. */
    bool is_tiered;   /* See workload_tier.c. */
    uint32_t weights[FUZZ_FAULT_END];

    FILE *history; /* If not NULL, receives a line per event. Not owned. */
};

struct fuzz_result {
    bool is_violated;
    char violation[FUZZ_VIOLATION_BYTES]; /* Empty if the run passed. */
    uint64_t hash;                        /* Hash of all frames. */
    uint64_t events;
    uint64_t virtual_ns;
    uint64_t heal_ns; /* Time to converge after the faults ended. */
    uint64_t faults[FUZZ_FAULT_END];
    uint64_t counts[FUZZ_COUNT_END];
};

/** Fill @ret_options with the options that @seed determines. */
void fuzz_options_draw(uint64_t seed, struct fuzz_options *ret_options);

/** Add a table and its clients, as determined by the seed, to @options. */
void fuzz_options_add_table(struct fuzz_options *options);

/** Add transactional producers and their readers, as determined by the seed, to @options. */
void fuzz_options_add_transactions(struct fuzz_options *options);

/** Give the nodes of @options small budgets, as determined by the seed, that are full at times. */
void fuzz_options_limit_memory(struct fuzz_options *options);

/** Let the run revert nodes to snapshots, with and without their memory. This may add nodes. */
void fuzz_options_add_snapshots(struct fuzz_options *options);

/** Return the name of @fault. */
const char *fuzz_fault_name(enum fuzz_fault fault);

/** Return the name of @count. */
const char *fuzz_count_name(enum fuzz_count count);

/** Run the fuzzer until it ends or finds a violation. */
void fuzz_run(const struct fuzz_options *options, struct fuzz_result *ret_result);

/** Return whether the run was demanding enough to be counted: at least 3 faults, and 20
 * acknowledged batches or topic changes. */
bool fuzz_result_is_counted(const struct fuzz_result *result);
