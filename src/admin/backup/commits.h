/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves the commit markers of a backup run, and finds the run's cut (admin/txn_cut.h).
 *
 * Each copy of a partition ends at a last stable offset, so a transaction with a batch in any copy
 * had written all its batches when the copying ended. The run then reads on from the end of each
 * copy. A committed transaction that has a batch there is incomplete. The data files keep its other
 * batches, which a restore skips (cut.h), so the next run copies nothing again.
 *
 * The group offsets are read first, and the copies reach the high watermarks of a later moment. So
 * an incomplete transaction has committed none of those offsets, unless `offsets_may_be_ahead`.
 *
 * A restore cannot leave out a transaction if compaction has removed the values that it replaced.
 * The run then has to copy more, until that transaction is complete.
 *
 * Threads: the caller holds the backup's lock, which is released during each fetch.
 */
#pragma once

#include "admin/backup/internal.h"
#include "admin/transactions.h"

struct commit_search {
    struct backup *backup;
    const struct wire_metadata_response *cluster;
    const cJSON *live; /* Maps the names of topics to their indexes in `cluster`. */
    /* The high watermarks that the copies must reach, by index in `cluster` and then by partition.
     * A topic's element may be NULL. */
    int64_t **goals;
    cJSON **copied; /* The manifest entries of the topics copied so far. The caller adds them. */
    size_t copied_count;
    /* The transactional ids when the copying ended. The list may be incomplete. */
    struct transaction_list ids;
    uint64_t deadline_ns; /* When to stop waiting for open transactions. */
    cJSON *cut;
    bool offsets_may_be_ahead; /* The restored output of a job may end before its group offsets. */
    struct pyr_error obstacle; /* Why the run must copy more before it can complete, or PYR_OK. */
};

/** Read the goals of @search, in which only the first three fields are set. The caller must call
 * commits_release, even on failure. */
MUST_CHECK enum pyr_err commits_begin(struct commit_search *search, struct pyr_error *reterr);

/** Return the offset that the copy of partition @number of @topic must reach, or -1 if unknown. */
int64_t commits_goal(const struct commit_search *search,
                     const struct wire_topic *topic,
                     uint32_t number);

/** Prepare the manifest's @entry of a partition, before more of its records are copied. */
void commits_prepare(cJSON *entry);

/** Note that the copy in @entry gets batches that may belong to transactions. */
void commits_expect(cJSON *entry);

/** Save the markers among the records of @partition that have just been copied to @entry. */
MUST_CHECK enum pyr_err commits_copy(struct commit_search *search,
                                     const struct wire_topic *topic,
                                     struct client_partition *partition,
                                     cJSON *entry,
                                     struct pyr_error *reterr);

/** Find the cut, and store it in each topic that this run has copied. */
MUST_CHECK enum pyr_err commits_end(struct commit_search *search, struct pyr_error *reterr);

/** Free the memory of @search, which may be zeroed. */
void commits_release(struct commit_search *search);
