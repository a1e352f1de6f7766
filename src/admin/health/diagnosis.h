/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Diagnoses a cluster. Compares two polls of every node's status, and produces findings, each with
 * a problem, its cause and a suggested action.
 *
 * This is the only verdict on a cluster's health: it is healthy if all findings are warnings.
 * Elections, new topics and bursts of load look like problems for a moment, so the second poll is
 * repeated for a few seconds while all findings are of a kind that may pass.
 *
 * Partitions with the same problem share one finding. Causes are listed before consequences: first
 * nodes, disks and network links (nodes.c), then partitions (partitions.c).
 *
 * Threads: no shared state. Memory: owned by the caller.
 */
#pragma once

#include "admin/snapshot.h"
#include "base/strbuf.h"

/* Maximum number of findings, and the size of each text buffer. */
enum { FINDINGS_MAX = 64, FINDING_BYTES = 640 };

/* A result of `pyralog why` or `pyralog doctor`. */
struct finding {
    const char *kind;         /* Machine-readable name, such as "node_down". */
    bool is_warning;          /* Clients are served, so the finding does not change the verdict. */
    char what[FINDING_BYTES]; /* The problem and its duration. */
    char why[FINDING_BYTES];  /* The cause and consequences; may be empty. */
    char next[FINDING_BYTES]; /* The suggested action. */
    /* Only admin/health/readings.h sets the remaining members. */
    char effect[FINDING_BYTES]; /* What to expect from the action. */
    const char *source;         /* Where the evidence is from: "metrics", "config" or "host". */
    const struct doctor_node *node;
};

struct findings {
    struct finding rows[FINDINGS_MAX];
    struct finding discarded;
    uint32_t count;
    uint32_t omitted;       /* Findings that did not fit in @rows. */
    uint32_t problem_count; /* Findings that are not warnings, including omitted ones. */
    bool is_certain;        /* There is a problem that waiting a few seconds would not solve. */
};

/* The input for diagnosing a cluster: two snapshots of its state, taken some time apart to show
 * what is changing, and the range of partitions to examine. */
struct diagnosis {
    struct view *before;
    struct view *now;
    uint32_t first;
    uint32_t count;
    struct findings *findings; /* Set by diagnose. */
};

/* The pause between two polls that is long enough to measure rates. */
enum { DIAGNOSIS_PAUSE_MS = 1000 };

/** Read the cluster's status twice, @pause_ms apart, and set up @ret_diagnosis to examine all
 * partitions. Returns the errors of view_open. The caller must call diagnosis_close. */
MUST_CHECK enum pyr_err diagnosis_open(struct client *client,
                                       uint32_t pause_ms,
                                       struct diagnosis *ret_diagnosis,
                                       struct pyr_error *reterr);

/** Free the views and findings of @diagnosis. */
void diagnosis_close(struct client *client, struct diagnosis *diagnosis);

/** Find the problems of the topic or partition @name (NULL for all) and of the nodes that host it.
 * May replace @diagnosis->now with a later poll. Returns the errors of view_open and view_scope. */
MUST_CHECK enum pyr_err diagnose(struct client *client,
                                 struct diagnosis *diagnosis,
                                 const char *name,
                                 struct pyr_error *reterr);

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
                                const struct snapshot_partition *partition,
                                struct node_id gone);

/** Return how many voters of @partition must be up to elect a leader: enough to win, and enough to
 * commit. */
uint32_t partition_election_quorum(const struct snapshot_partition *partition);

/** Return whether @replica appears able to vote and accept records. */
bool replica_serves(const struct view *view, const struct view_replica *replica);

/** Return whether @replica has reached the log end offset that its leader had in the first of the
 * two cluster snapshots that @diagnosis compares, and its disk accepts writes. */
bool replica_is_in_sync(const struct diagnosis *diagnosis, const struct view_replica *replica);

/** Return whether any other node receives heartbeats from @node. */
bool node_is_seen_by_peers(const struct view *view, struct node_id node);

/* -- For the files of this directory -- */

/* How long a finding that may pass must last to be a problem, and how often it is checked. */
enum { CONFIRM_MS = 4000, CONFIRM_PAUSE_MS = 500 };

/** Replace @findings with those of the nodes and the selected partitions. */
void diagnosis_collect(const struct diagnosis *diagnosis, struct findings *findings);

/** Return @partition as it was in the earlier snapshot, or NULL if it was created since. */
const struct snapshot_partition *partition_before(const struct diagnosis *diagnosis,
                                                  const struct snapshot_partition *partition);

/** Add an empty finding of @kind. Never fails: when the list is full, the finding is only
 * counted. */
struct finding *finding_add(struct findings *findings, const char *kind);

/** Append printf-formatted text to @text, which is one of the texts of a finding. */
void finding_say(char *text, const char *format, ...) __attribute__((format(printf, 2, 3)));

/** Find the problems of the nodes that host the selected partitions. */
void diagnose_nodes(const struct diagnosis *diagnosis, struct findings *findings);

/** Add the oldest transactions that hold back the selected partitions to @diagnosis->findings. */
void diagnose_transactions(struct client *client, const struct diagnosis *diagnosis);
