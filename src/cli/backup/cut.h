/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cut of a backup run: the Kafka transactions that had ended when the run began.
 *
 * A run copies its partitions at different times, so it can get part of a transaction that commits
 * meanwhile. It cannot end each partition before such a late transaction, because earlier ones may
 * have batches behind it. So the data files keep the late batches, and the partition's field "late"
 * tells a restore to skip them. For the next run, they are no longer late.
 *
 * The coordinators tell the number of each producer's last ended transaction, and the markers in a
 * partition tell where the transactions with higher numbers start.
 *
 * A producer with a late transaction in a compacted partition is not cut anywhere. Compaction may
 * have removed the values that it replaced, and a restore would then lack their keys.
 *
 * Threads: the caller holds the backup's lock, which cut_find_late releases while it fetches.
 */
#pragma once

#include "admin/transactions.h"
#include "cli/backup/backup.h"
#include "record/batch.h"

struct backup_cut {
    struct backup *backup;
    const struct wire_metadata_response *cluster;
    /* For each topic of `cluster`, NULL or the offsets below which its partitions have no marker of
     * a late transaction. */
    int64_t **scan_starts;
    struct transaction_list ids; /* Sorted by producer id. */
    cJSON *uncut;                /* Has a field for each producer that is not cut. */
    bool has_unlisted;           /* A producer that is not in `ids` committed during the run. */
};

/** Take the cut of the topics in @live, which maps names to indexes in @cluster. The caller must
 * call cut_release on the zeroed @cut, even on failure. */
MUST_CHECK enum pyr_err cut_begin(struct backup_cut *cut,
                                  struct backup *backup,
                                  const struct wire_metadata_response *cluster,
                                  const cJSON *live,
                                  struct pyr_error *reterr);

/** Add the late transactions of @partition to its manifest @entry, whose records have just been
 * copied. @topic points into the cut's `cluster`. */
MUST_CHECK enum pyr_err cut_find_late(struct backup_cut *cut,
                                      const struct wire_topic *topic,
                                      struct client_partition *partition,
                                      cJSON *entry,
                                      struct pyr_error *reterr);

/** Remove the producers that cannot be cut from the manifest's entries for the topics in @live. */
MUST_CHECK enum pyr_err cut_end(struct backup_cut *cut,
                                const cJSON *live,
                                struct pyr_error *reterr);

/** Free the memory of @cut. */
void cut_release(struct backup_cut *cut);

/** Return whether a restore skips the batch with @header in the manifest's entry @partition. */
bool cut_excludes(const cJSON *partition, const struct batch_header *header);
