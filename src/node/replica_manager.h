/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/replica_manager - which replicas live at a station: opened and closed as station 0 tells.
 *
 *      HOLD   a log of that name but another id is deleted; a deleted one with this id restored;
 *             then it is opened; or first made, on the pool, since that waits for the disk, and
 *             beats have to go out meanwhile
 *      LEAVE  closed, and deleted: its folder is kept until the topic is gone by the metadata, and
 *             not by a clock of this node: as long as a topic can be restored its replicas must be
 *             there, however long nobody could decide
 *
 * A node that was down while a topic was deleted, and until its grace was over, is told nothing of
 * it: the partitions have no facts any more. So each station asks station 0 now and then whether
 * the topics of its logs are gone: of deleted ones, and those that it does not hold or that nobody
 * leads, each time.
 *
 * What cannot be done yet, since the log is being read or its journal is busy, is tried again in
 * the next step, in the order of the notes for each log.
 *
 * Stopping: what is led here is handed over first, and closed when another leads, or when that
 * takes too long.
 */
#ifndef NODE_REPLICA_MANAGER_H
#define NODE_REPLICA_MANAGER_H

#include "node/internal.h"
#include "node/shard_msg.h"

/** Carry out notes that wait, some of them; close replicas while the station stops. */
void holding_step(struct station *station);

/** Begin to hand over all that is led here. */
void holding_stop(struct station *station);

/** Close what is still open, whatever waits, and drop the notes. Blocks. */
void holding_end(struct station *station);

#endif /* NODE_REPLICA_MANAGER_H */
