/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Diagnoses a cluster. Compares two polls of every node's status, and produces findings, each with
 * a problem, its cause and a suggested action.
 *
 * This is the only verdict on a cluster's health: it is healthy if all findings are warnings.
 * Elections, new topics and bursts of load look like problems for a moment, so the second poll is
 * repeated for a few seconds while all findings are of a kind that may be transient.
 *
 * Partitions with the same problem share one finding. Causes are listed before consequences: first
 * nodes, disks and network links (nodes.c), then partitions (partitions.c), then the errors that
 * clients get and no other finding explains (nodes.c), and consumers (consumers.c). A deep
 * diagnosis also fetches each node's metrics and settings over HTTP twice, and ends with tuning
 * advice that is based on them (readings.c). rules.def has the texts of all findings.
 *
 * Threads: no shared state. Memory: heap.
 */
#pragma once

#include "pyralog.h"

#include "admin/forwarders.h"
#include "admin/health/findings.h"
#include "admin/health/readings.h"
#include "admin/snapshot.h"

/* The state of a cluster at two moments, to show what is changing. Starts zeroed. */
struct diagnosis {
    /* The earlier snapshot of the cluster. Both snapshots are NULL if only the nodes' metrics are
     * examined. */
    struct view *before;
    struct view *now;
    uint32_t first; /* The index of the first partition to examine. */
    uint32_t count;
    /* The nodes' metrics and settings; NULL unless a deep diagnosis, which adds tuning advice, was
     * requested. */
    struct readings *readings;
    struct findings *findings;        /* The results, set by diagnose. */
    struct forwarder_list forwarders; /* The forwarders' states, set by diagnose_forwarders. */
    /* The group that has the name given to diagnose_with_consumers, or NULL. */
    struct pyr_group *group;
    bool is_for_group; /* No topic or partition has that name. */
};

/* The time between two polls of the nodes' status. It is long enough to measure rates. */
enum { DIAGNOSIS_PAUSE_MS = 1000 };

struct diagnosis_options {
    uint32_t pause_ms;
    bool is_deep; /* Also fetch the nodes' metrics and settings, to give tuning advice. */
    /** Wait for @ms, and return false to give up. If this is NULL, the thread sleeps. */
    bool (*wait)(void *ctx, uint32_t ms);
    void *ctx;
};

/**
 * Read the cluster's state twice, and set up @diagnosis to examine all partitions. If @client is
 * NULL, only fetch the metrics of the nodes that @diagnosis->readings lists.
 *
 * Returns the errors of view_open, PYR_ERR_DENIED if the user cannot see all topics, and
 * PYR_ERR_CLOSED if options.wait returns false. The caller must call diagnosis_close, even on
 * failure.
 */
enum pyr_err diagnosis_open(struct client *client,
                            struct diagnosis_options options,
                            struct diagnosis *diagnosis,
                            struct pyr_error *reterr);

/** Free the snapshots, readings and findings of @diagnosis. */
void diagnosis_close(struct client *client, struct diagnosis *diagnosis);

/** Find the problems of the topic or partition @name (NULL for all) and of the nodes that host it,
 * and store them in @diagnosis->findings. To rule out transient problems, this may replace
 * @diagnosis->now with a later snapshot. Returns the errors of view_open and view_scope. */
enum pyr_err diagnose(struct client *client,
                      struct diagnosis *diagnosis,
                      const char *name,
                      struct pyr_error *reterr);

/** Like diagnose(). If that finds no problem, also look for consumer groups that are stuck in the
 * selected partitions, are past their end, or are about to lose unread records to retention. This
 * sends requests for each group, for up to three seconds.
 *
 * If no topic or partition has the @name, examine the cluster and only the group of that name.
 * Returns PYR_ERR_NOT_FOUND if there is no such group either. */
enum pyr_err diagnose_with_consumers(struct pyr_client *client,
                                     struct diagnosis *diagnosis,
                                     const char *name,
                                     struct pyr_error *reterr);

/** After diagnose(), also read the state of the forwarders, which copy records to another cluster,
 * and report those that do not deliver. */
void diagnose_forwarders(struct pyr_client *client, struct diagnosis *diagnosis);

/** Write whether the cluster is healthy, and the findings of @diagnosis, as fields of a JSON
 * object. */
void diagnosis_put_findings(struct json *json, const struct diagnosis *diagnosis);

/** Write the whole result of @diagnosis as fields of a JSON object. */
void diagnosis_put_json(struct json *json, const struct diagnosis *diagnosis);

/* Number and latency of appends on the selected partitions' leaders, between two cluster
 * snapshots. */
struct append_latency {
    uint64_t appends;
    uint64_t p50_ns;  /* Median append latency of the slowest node. */
    uint64_t p99_ns;  /* The p99 append latency of the slowest node. */
    uint64_t disk_ns; /* Median fsync latency of the slowest node. */
};

/** Return the number and the latency of the appends that the leaders of the selected partitions
 * handled between the two snapshots of @diagnosis. */
struct append_latency diagnosis_latency(const struct diagnosis *diagnosis);

/* -- Helpers shared with `pyralog cluster check` -- */

/* The effect on a partition of stopping one node. */
enum stop_impact {
    IMPACT_NONE,       /* The partition stays available. */
    IMPACT_NO_LEADER,  /* The partition could not elect a leader. */
    IMPACT_NO_APPENDS, /* The partition would reject appends. */
    IMPACT_CATCH_UP,   /* The partition would reject appends until another replica catches up. */
    /* A membership change is in progress; the old configuration may lose its quorum. */
    IMPACT_RECONFIGURING,
    IMPACT_END,
};

/** Return the effect on @partition of stopping the node @gone. */
enum stop_impact stop_impact_of(const struct diagnosis *diagnosis,
                                const struct snapshot_partition *partition,
                                struct node_id gone);

/** Return how many voters of @partition must be up to elect a leader: enough to win, and enough to
 * commit. */
uint32_t partition_election_quorum(const struct snapshot_partition *partition);

/** Return whether the replicas of @partition may lack an acknowledged record without those that are
 * unavailable. */
bool partition_may_lose_records(const struct view *view,
                                const struct snapshot_partition *partition);

/** Return whether @replica is known to be empty, and to wait for a copy from a leader. */
bool replica_is_blank(const struct view_replica *replica);

/** Return whether no replica of @partition has survived: each one is blank. */
bool partition_is_lost(const struct snapshot_partition *partition);

/** Return whether @replica appears able to vote and accept records. */
bool replica_serves(const struct view *view, const struct view_replica *replica);

/** Return whether @replica has damaged records that are intact on its leader. */
bool replica_awaits_repair(const struct view_replica *replica);

/** Return whether the disk of @replica accepts writes, and the replica needs no repair and has
 * reached the log end offset of its leader in either of the two cluster snapshots that @diagnosis
 * compares. */
bool replica_is_in_sync(const struct diagnosis *diagnosis, const struct view_replica *replica);

/** Return whether @partition has a leader, and all of its replicas vote and are in sync. */
bool partition_is_in_sync(const struct diagnosis *diagnosis,
                          const struct snapshot_partition *partition);

/** Return whether any other node receives heartbeats from @node. */
bool node_is_seen_by_peers(const struct view *view, struct node_id node);

/* -- For the files of this directory -- */

/* A symptom that may be transient counts as a problem only if it lasts for CONFIRM_MS. It is
 * checked again every CONFIRM_PAUSE_MS. */
enum { CONFIRM_MS = 4000, CONFIRM_PAUSE_MS = 500 };

/* A report predicts when a disk will be full only if that is at most this far in the future. */
enum { FORECAST_MS_MAX = 7 * 24 * 3600 * 1000 };

/* Add a finding about @node to @diagnosis. @rule is an enum rule_id (see rules.def), and the
 * remaining arguments are the strings for {0}, {1} and so on in its texts. */
#define REPORT(diagnosis, rule, node, ...)                                 \
    (void)finding_add((diagnosis)->findings, &diagnosis_rules[rule], node, \
                      FINDING_VALUES(__VA_ARGS__))

/* Partitions that have the same problem. */
struct partition_group {
    const struct snapshot_partition *first;
    char names[4 * LOG_NAME_BYTES_MAX]; /* The partitions' names, such as "orders-0, orders-1". */
    uint32_t count;
    uint64_t since_ms; /* Longest time that any of these partitions has been leaderless. */
    uint32_t failed_elections;
    bool has_different_nodes; /* Some partition has other voters than `first`. */
};

/** Add @partition to @group. */
void partition_group_add(struct partition_group *group, const struct snapshot_partition *partition);

/** Return the partition names of @group: "orders-0, orders-1 and 7 more". */
struct phrase partition_group_name(const struct partition_group *group);

/** Return the leader of @partition in the earlier snapshot, or NULL. */
const struct view_replica *partition_leader_before(const struct diagnosis *diagnosis,
                                                   const struct snapshot_partition *partition);

/** Return @partition as it was in the earlier snapshot, or NULL if it was created since. */
const struct snapshot_partition *partition_before(const struct diagnosis *diagnosis,
                                                  const struct snapshot_partition *partition);

/** Report the selected partitions whose uploads to the object store are delayed. @fills_disk is the
 * result of backlog_fills_disk(). */
void diagnose_uploads(const struct diagnosis *diagnosis, bool fills_disk);

/** Return whether data that waits for its upload to the object store takes much of the space on a
 * disk that is nearly or completely full. */
bool backlog_fills_disk(const struct view *view);

/** Report the metadata log, selected or not, if lost disks keep it from electing a leader. No other
 * partition gets its replicas back until it has one. */
void diagnose_lost_metadata(const struct diagnosis *diagnosis);

/** Return whether the metadata log has no leader. */
bool metadata_lacks_leader(const struct view *view);

/** Find the problems of the nodes that host the selected partitions. */
void diagnose_nodes(const struct diagnosis *diagnosis);

/** Find the problems of the selected partitions. */
void diagnose_partitions(const struct diagnosis *diagnosis);

/** Warn of the topics that have a single replica, or are weaker than the cluster's default. */
void diagnose_durability(const struct diagnosis *diagnosis);

/** Return whether @node reports a problem with @cause. */
bool node_reports_cause(const struct view_node *node, enum problem_cause cause);

/** Return whether a forced election has continued without @node, which is down. */
bool node_is_declared_lost(const struct view *view, struct node_id node);

/** Return the status of the most up-to-date voter of @partition if a change of the replication
 * factor or the write quorum is pending there, and otherwise NULL. */
const struct reported_replica *partition_old_quorums(const struct snapshot_partition *partition);

/** Return whether @partition lacks a leader, or the replicas that appends need. */
bool partition_lacks_quorum(const struct view *view, const struct snapshot_partition *partition);

/** Return whether most voters of @partition have stopped because the elected leader lacks records
 * that they know to be committed. */
bool partition_majority_has_diverged(const struct snapshot_partition *partition);

/** Report the errors that the nodes return to clients, unless an earlier finding explains them.
 * This also covers causes for which rules.def has no specific rule. */
void diagnose_requests(const struct diagnosis *diagnosis);

/** Add to the tuning advice of @diagnosis the remedies that fit the cluster and its load. */
void diagnose_remedies(const struct diagnosis *diagnosis);

/** Report the oldest long-running transactions, which block read-committed consumers of the
 * selected partitions. */
void diagnose_transactions(struct client *client, const struct diagnosis *diagnosis);
