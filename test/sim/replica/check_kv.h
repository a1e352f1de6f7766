/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the key-value table on each replica against a model built from the committed history.
 */
#pragma once

#include "sim/replica/internal.h"

/** Set up the tables, if the logs have keys. */
void tables_init(struct world *world);
void tables_deinit(struct world *world);

/** Apply @batch, the newest committed batch of log @index, to the model. */
void tables_apply(struct world *world,
                  uint32_t index,
                  const struct batch_header *header,
                  struct bytes batch);

/* The state of a scan through compacted segments: the keys of which it has seen a value. */
struct key_scan {
    bool has_value[WORLD_KEYS_MAX];
};

/** Check that compaction was allowed to remove the records from @offset up to @offset_end. */
void keys_check_missing(struct world *world,
                        const struct world_replica *replica,
                        struct key_scan *scan,
                        int64_t offset,
                        int64_t offset_end);

/** Check the records of the compacted @batch, and those missing from @offset up to its end. */
void keys_check_batch(struct world *world,
                      const struct world_replica *replica,
                      struct key_scan *scan,
                      int64_t offset,
                      const struct batch_header *header,
                      struct bytes batch);

/** Advance the table of @replica to its high watermark, and check its contents. */
void tables_check(struct world *world, struct world_replica *replica);

/** Compare the whole table of @replica, which must be caught up, with the model. */
void tables_compare(struct world *world, const struct world_replica *replica);
