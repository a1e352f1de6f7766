/* SPDX-License-Identifier: Apache-2.0 */
/*
 * metadata/result - a batch for the metadata log, and what it rests on.
 *
 * Part of the path:  request -> controller: topics, nodes -> [decision] -> append to __meta -> fold
 *
 * The leader of `__meta` is the controller. It looks at its fold, decides, and gets the records of
 * one batch, which the log takes whole or not at all. It carries the batch to its partition, and
 * answers the request when the batch is committed and folded:
 *
 *     1. decide on the fold       cluster_topic_create(meta, ..., &decision)
 *     2. append it                member_judge, with expected_end of the decision
 *     3. committed, folded        answer decision.result
 *        refused (CONDITION_END)  fold what came between, decide again
 *        lost (no leader any more) answer "not the leader": the client asks the next one
 *
 * WHY A STALE CONTROLLER DOES NO HARM. What it decides counts only if it is committed, and a leader
 * that was overtaken commits nothing: its batches are fenced by their epoch. That leaves a leader
 * that is one, but decides on an old fold: it was just elected and has not folded all that was
 * committed, or a decision of its own is still on its way. Therefore every decision names the end
 * of the fold that it was made on, and its batch is appended only if nothing but control batches
 * stands behind that. So decisions are made one after the other, each on all that came before it;
 * there is no second book about what is pending.
 *
 * WHICH CAME LAST is told by their times: which topic of a name was deleted last, which requests
 * are the oldest. A clock may stand still, or wait until a jump is made up for; the times go on.
 *
 * Invariants:
 *   DCN-1  A decision that was appended was made on a fold of everything before it
 *   DCN-2  Its time is later than that of all before it
 *
 * Threads: the controller's.   Memory: the caller's, until the batch is appended.
 */
#ifndef METADATA_RESULT_H
#define METADATA_RESULT_H

#include "metadata/image.h"
#include "record/builder.h"

/* One decision. Its fields may be read. */
struct cluster_decision {
    struct builder builder;
    bool is_repeat;             /* It was decided before, for the same request. */
    struct bytes_mut batch;     /* To append; none: there is nothing to do, answer at once. */
    int64_t expected_end;       /* Append it only if the log's end is this. */
    int64_t time_ms;            /* When it was made; no two have the same. */
    struct cluster_topic topic; /* What a request gets: the topic as it is then. */
};

/**
 * Begin a decision on @meta at @now_ms, the log's clock (of the partition of `__meta`, which does
 * not believe in a wall clock that jumps).
 *
 * Keeps @memory, of CLUSTER_DECISION_BYTES_MAX at best.
 */
void cluster_decision_begin(struct cluster_decision *decision,
                            const struct cluster_meta *meta,
                            int64_t now_ms,
                            struct bytes_mut memory);

/** Add @fact to @decision. PYR_ERR_TOO_LARGE: it does not fit, and nothing of it may be appended.
 */
MUST_CHECK enum pyr_err cluster_decision_add(struct cluster_decision *decision,
                                             const struct cluster_fact *fact,
                                             struct pyr_error *reterr);

/** End @decision: its batch is there to be appended, unless nothing was added. */
void cluster_decision_end(struct cluster_decision *decision);

#endif /* METADATA_RESULT_H */
