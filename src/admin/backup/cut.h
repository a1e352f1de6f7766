/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a restore skip the transactions that the backup has only in part (admin/txn_cut.h). With
 * --until, each partition is restored only up to a given time. The restore then also skips each
 * transaction that has a batch after that time in any partition.
 */
#pragma once

#include "admin/backup/internal.h"
#include "record/batch.h"

struct backup_cut {
    struct backup *backup;
    cJSON *until; /* The transactions that have batches both before and after the --until time. */
    /* Maps each producer to the offset in the current partition from which the restore skips its
     * transactional batches. */
    cJSON *offsets;
    /* The range of offsets in the current partition for which the backup has the transaction commit
     * markers. */
    int64_t known_first, known_end;
    /* A restored transaction lies outside the offsets for which the backup has commit markers, so
     * it may be incomplete. */
    bool has_unknown;
    bool has_reached_time; /* --until has ended a partition. */
};

/** Prepare the zeroed @cut for a restore. Finds the transactions that the option --until would
 * restore only in part, and warns if the selected topics were backed up at different times. The
 * caller must call cut_release, even on failure. */
enum pyr_err cut_begin(struct backup_cut *cut, struct backup *backup, struct pyr_error *reterr);

/** Prepare cut_excludes() for the partition that is restored next. @topic and @partition are
 * entries of the manifest. */
enum pyr_err cut_select(struct backup_cut *cut,
                        const cJSON *topic,
                        const cJSON *partition,
                        struct pyr_error *reterr);

/** Return whether the restore must skip the batch with @header, because it belongs to a transaction
 * that cannot be restored completely. The batch is in the partition that was last passed to
 * cut_select(). */
bool cut_excludes(struct backup_cut *cut, const struct batch_header *header);

/** After the restore, warn if transactions or group offsets may be inconsistent because the backup
 * had too little information. */
void cut_report(const struct backup_cut *cut);

/** Free the memory of @cut. */
void cut_release(struct backup_cut *cut);
