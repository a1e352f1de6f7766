/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the key-value table on each replica against a model built from the committed history.
 */
#ifndef SIM_REPLICA_CHECK_KV_H
#define SIM_REPLICA_CHECK_KV_H

#include "sim/replica/internal.h"

/** Set up the tables, if the logs have keys. */
void tables_init(struct world *world);
void tables_deinit(struct world *world);

/** Apply @batch, the newest committed batch of log @index, to the model. */
void tables_apply(struct world *world,
                  uint32_t index,
                  const struct batch_header *header,
                  struct bytes batch);

/** Advance the table of @replica to its high watermark, and check its contents. */
void tables_check(struct world *world, struct world_replica *replica);

/** Compare the whole table of @replica, which must be caught up, with the model. */
void tables_compare(struct world *world, const struct world_replica *replica);

#endif /* SIM_REPLICA_CHECK_KV_H */
