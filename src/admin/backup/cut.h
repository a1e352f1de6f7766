/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the cut of a backup run (admin/txn_cut.h) during a restore. With --until, the
 * transactions that have a batch after the end of a partition join that cut.
 */
#pragma once

#include "admin/backup/internal.h"
#include "record/batch.h"

struct backup_cut {
    struct backup *backup;
    cJSON *until;   /* The transactions that --until splits. */
    cJSON *offsets; /* In the current partition, where each producer's excluded batches start. */
    /* The offsets of the current partition for which the backup has the markers. */
    int64_t known_first, known_end;
    bool has_unknown;      /* A restored transaction is outside that range. */
    bool has_reached_time; /* --until has ended a partition. */
};

/** Find the transactions that --until splits, and warn if the topics to restore were saved at
 * different times. The caller must call cut_release on the zeroed @cut, even on failure. */
MUST_CHECK enum pyr_err cut_begin(struct backup_cut *cut,
                                  struct backup *backup,
                                  struct pyr_error *reterr);

/** Make the manifest's entry @partition of @topic the current partition. */
MUST_CHECK enum pyr_err cut_select(struct backup_cut *cut,
                                   const cJSON *topic,
                                   const cJSON *partition,
                                   struct pyr_error *reterr);

/** Return whether the restore skips the batch with @header in the current partition. */
bool cut_excludes(struct backup_cut *cut, const struct batch_header *header);

/** After the restore, warn of what the backup had too little information to keep consistent. */
void cut_report(const struct backup_cut *cut);

/** Free the memory of @cut. */
void cut_release(struct backup_cut *cut);
