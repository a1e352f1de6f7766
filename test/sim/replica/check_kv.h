/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cluster/world_table - what the judge says to the tables of replicas.
 */
#ifndef SIM_REPLICA_CHECK_KV_H
#define SIM_REPLICA_CHECK_KV_H

#include "sim/replica/internal.h"

/** Begin, if the logs have keys. */
void tables_init(struct world *world);
void tables_deinit(struct world *world);

/** Fold in @batch with @header, the newest of the history of log @index. */
void tables_note(struct world *world,
                 uint32_t index,
                 const struct batch_header *header,
                 struct bytes batch);

/** Let the table of @replica follow what is committed there, and look at what it says. */
void tables_look(struct world *world, struct world_replica *replica);

/** Hold all of the table of @replica, which has all that is committed, against the history. */
void tables_compare(struct world *world, const struct world_replica *replica);

#endif /* SIM_REPLICA_CHECK_KV_H */
