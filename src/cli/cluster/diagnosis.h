/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/cluster/diagnosis - what is wrong in a cluster, in sentences that somebody can act on at 3 a.m.
 *
 *      two views, a moment apart --> [diagnosis] --> findings: what, why, what to do next
 *
 * A cause is told once, with what follows from it, not once for each partition that suffers: of a
 * node that is down one learns that, which partitions have no leader for it, and how many go on.
 * Causes come before consequences: first nodes with their disks and the ways between them
 * (diagnosis_nodes.c), then partitions (diagnosis.c).
 *
 * Threads: pure functions of the views.   Memory: the caller's.
 */
#ifndef CLUSTER_DIAGNOSIS_H
#define CLUSTER_DIAGNOSIS_H

#include "base/strbuf.h"
#include "cli/cluster/snapshot.h"

/* The most findings, and the most bytes of each of their texts. */
enum { FINDINGS_MAX = 64, FINDING_BYTES = 640 };

struct finding {
    const char *kind;         /* For programs: "node_silent". */
    char what[FINDING_BYTES]; /* What is wrong, and since when. */
    char why[FINDING_BYTES];  /* What is known of the reason, and what follows; may be "". */
    char next[FINDING_BYTES]; /* What to do. */
};

struct findings {
    struct finding rows[FINDINGS_MAX];
    uint32_t count;
    uint32_t left_out; /* There was no room for them. */
};

/* What is looked at: partitions from number @first on, of the same cluster twice. */
struct diagnosis {
    struct view *before;
    struct view *now;
    uint32_t first;
    uint32_t count;
};

/** Look at the whole cluster of @reach twice, a second apart; all partitions are looked at. Errors
 * as view_open. Gives: diagnosis_close. */
MUST_CHECK enum pyr_err diagnosis_open(struct reach *reach,
                                       struct diagnosis *ret_diagnosis,
                                       struct pyr_error *reterr);

/** Free the views of @diagnosis. */
void diagnosis_close(struct reach *reach, struct diagnosis *diagnosis);

/** Find what is wrong with the partitions of @diagnosis, and with the nodes that have them. */
void diagnose(const struct diagnosis *diagnosis, struct findings *ret_findings);

/* -- Parts of it, also for `pyralog cluster check` -- */

/* What becomes of a partition if a node is taken away now. */
enum parting {
    PARTING_SAFE,     /* It goes on. */
    PARTING_LEADER,   /* It could elect no leader. */
    PARTING_APPENDS,  /* It would take no appends. */
    PARTING_CATCH_UP, /* It would take none until another copy has what it lacks. */
    PARTING_CHANGE,   /* Its former members have a say yet, and may be too few. */
    PARTING_END,
};

/** Return what becomes of @partition without the node @gone. */
enum parting parting_of(const struct diagnosis *diagnosis,
                        const struct view_partition *partition,
                        struct node_id gone);

/** Return how many voters an election of @partition takes. */
uint32_t partition_election(const struct view_partition *partition);

/** Return whether @replica can vote and take records, as far as is known. */
bool replica_serves(const struct view *view, const struct view_replica *replica);

/** Return whether @replica has all that its leader had at the look before. */
bool replica_is_level(const struct diagnosis *diagnosis, const struct view_replica *replica);

/** Return whether other nodes hear @node. */
bool node_is_heard(const struct view *view, struct node_id node);

/* -- For diagnosis_nodes.c -- */

/** Add a finding of @kind, whose texts are empty yet. There is always one: what has no room is
 * written to the last one's place, and counted. */
struct finding *finding_add(struct findings *findings, const char *kind);

/** Find what is wrong with the nodes that have partitions of @diagnosis. */
void diagnose_nodes(const struct diagnosis *diagnosis, struct findings *findings);

#endif /* CLUSTER_DIAGNOSIS_H */
