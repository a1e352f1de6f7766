/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Diagnoses a cluster. Compares two polls of every node's status, taken a second apart, and
 * produces findings, each with a problem, its cause and a suggested action.
 *
 * Partitions with the same problem share one finding. Causes are listed before consequences: first
 * nodes, disks and network links (diagnosis_nodes.c), then partitions (diagnosis.c).
 *
 * Threads: no shared state. Memory: owned by the caller.
 */
#ifndef ADMIN_DIAGNOSIS_H
#define ADMIN_DIAGNOSIS_H

#include "admin/snapshot.h"
#include "base/strbuf.h"

/* Maximum number of findings, and the size of each text buffer. */
enum { FINDINGS_MAX = 64, FINDING_BYTES = 640 };

struct finding {
    const char *kind;         /* Machine-readable name, such as "node_down". */
    char what[FINDING_BYTES]; /* The problem and its duration. */
    char why[FINDING_BYTES];  /* The cause and consequences; may be empty. */
    char next[FINDING_BYTES]; /* The suggested action. */
};

struct findings {
    struct finding rows[FINDINGS_MAX];
    uint32_t count;
    uint32_t omitted; /* Findings that did not fit in @rows. */
};

/* The input for diagnosing a cluster: two snapshots of its state, taken a second apart to show what
 * is changing, and the range of partitions to examine. */
struct diagnosis {
    struct view *before;
    struct view *now;
    uint32_t first;
    uint32_t count;
};

/** Read the cluster's status twice, a second apart, and set up @ret_diagnosis to examine all
 * partitions. Returns the errors of view_open. The caller must call diagnosis_close. */
MUST_CHECK enum pyr_err diagnosis_open(struct client *client,
                                       struct diagnosis *ret_diagnosis,
                                       struct pyr_error *reterr);

/** Free the views of @diagnosis. */
void diagnosis_close(struct client *client, struct diagnosis *diagnosis);

/** Find the problems of the selected partitions and of the nodes that host them. */
void diagnose(const struct diagnosis *diagnosis, struct findings *ret_findings);

/* Number and latency of appends on the selected partitions' leaders, between two cluster
 * snapshots. */
struct append_latency {
    uint64_t appends;
    uint64_t p50_ns;  /* Median append latency of the slowest node. */
    uint64_t p99_ns;  /* The p99 append latency of the slowest node. */
    uint64_t disk_ns; /* Fsync p50 of the slowest node. */
};

/** Return the appends that the leaders of the selected partitions handled. */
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
                                const struct view_partition *partition,
                                struct node_id gone);

/** Return the number of votes needed to elect a leader of @partition. */
uint32_t partition_election_quorum(const struct view_partition *partition);

/** Return whether @replica appears able to vote and accept records. */
bool replica_serves(const struct view *view, const struct view_replica *replica);

/** Return whether @replica has reached the log end offset that its leader had in the first of the
 * two cluster snapshots that @diagnosis compares. */
bool replica_is_in_sync(const struct diagnosis *diagnosis, const struct view_replica *replica);

/** Return whether any other node receives heartbeats from @node. */
bool node_is_seen_by_peers(const struct view *view, struct node_id node);

/* -- For diagnosis_nodes.c -- */

/** Add an empty finding of @kind. Never fails: when the list is full, the last entry is overwritten
 * and the overflow is counted. */
struct finding *finding_add(struct findings *findings, const char *kind);

/** Find the problems of the nodes that host the selected partitions. */
void diagnose_nodes(const struct diagnosis *diagnosis, struct findings *findings);

#endif /* ADMIN_DIAGNOSIS_H */
