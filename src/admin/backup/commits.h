/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps transactions whole in a backup. Saves the commit markers of a backup run, and finds the
 * run's cut: the transactions that the backup has only in part, and that a restore must therefore
 * leave out (admin/txn_cut.h).
 *
 * Each copy of a partition ends at a last stable offset, so a transaction with a batch in any copy
 * had written all its batches when the copying ended. The run then reads each partition beyond the
 * end of its copy. A committed transaction that has a batch there is incomplete in the backup. Its
 * other batches stay in the data files, so that the next run need not copy them again, and a
 * restore skips them (cut.h).
 *
 * The group offsets are read first, and each partition is then copied up to a high watermark that
 * was read after them. So no incomplete transaction has committed any of the saved group offsets.
 * If a copy cannot reach its high watermark, `offsets_may_be_ahead` is set.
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
    /* The high watermark up to which each partition must be backed up, indexed by the topic's
     * position in `cluster` and then by partition number. A topic's element may be NULL. */
    int64_t **goals;
    cJSON **copied; /* The manifest entries of the topics copied so far. The caller adds them. */
    size_t copied_count;
    /* The cluster's transactional ids and their states, read after the records were copied. The
     * list may be incomplete. */
    struct transaction_list ids;
    uint64_t deadline_ns; /* When to stop waiting for open transactions. */
    cJSON *cut;
    /* The saved group offsets may be ahead of the saved records: a stream job could skip input
     * whose output is not in the backup. */
    bool offsets_may_be_ahead;
    /* Why the backup must copy more records before it is consistent, or PYR_OK. */
    struct pyr_error obstacle;
};

/** Read the high watermarks that the backup must reach in the selected partitions. The caller sets
 * the first three fields of @search and zeroes the others. It must call commits_release, even on
 * failure. */
enum pyr_err commits_begin(struct commit_search *search, struct pyr_error *reterr);

/** Return the offset up to which partition @number of @topic must be backed up, or -1 if
 * unknown. */
int64_t commits_goal(const struct commit_search *search,
                     const struct wire_topic *topic,
                     uint32_t number);

/** Add the field "commits", which tracks transaction markers, to a partition's @entry in the
 * manifest if it lacks one. Call this before copying more of the partition's records. */
void commits_prepare(cJSON *entry);

/** Record in a partition's manifest @entry that the newly copied batches may belong to
 * transactions, so that commits_copy() must look for their markers. */
void commits_expect(cJSON *entry);

/** Save the commit markers that lie among the newly copied records of @partition. @entry is the
 * partition's entry in the manifest. */
enum pyr_err commits_copy(struct commit_search *search,
                          const struct wire_topic *topic,
                          struct client_partition *partition,
                          cJSON *entry,
                          struct pyr_error *reterr);

/** Find the transactions that the backup has only in part, and record them in the manifest entry of
 * each topic that this run has copied. */
enum pyr_err commits_end(struct commit_search *search, struct pyr_error *reterr);

/** Free the memory of @search, which may be zeroed. */
void commits_release(struct commit_search *search);
