/* SPDX-License-Identifier: Apache-2.0 */
/*
 * node/reassignment - who should hold a log, told to whoever leads it, until it is so.
 *
 *      __meta: partition 5 of orders: nodes 1, 2, 3 on its new disk
 *          --> every node that holds it: HOLD, with that as a wish
 *          --> the one that leads it: member_change, again and again
 *
 * All replicas get the wish, so it does not matter which of them leads next. A wish is forgotten
 * when the log has it, and replaced by a newer one. If it came with a move to other nodes, it stays
 * until the metadata say that the move is settled: meanwhile who leads tells the controller that
 * the log has arrived (metadata/reassignment.h). Who is to leave hands the lead over first. It is only told
 * once the node knows all that is decided (controller/metadata_manager.c): a node that starts folds old decisions first,
 * and must not lead a log back to members that it had last year. For safety none of this matters,
 * see partition/replica/replica.h.
 *
 * Few logs change at once, so that a node that comes with an empty disk is not sent everything at
 * the same time, while others wait for what is appended. Those that wait for a node that does not
 * answer are not counted, and the metadata log always goes on: from it a new disk's node learns
 * what it is to hold.
 *
 * The metadata log is held by the nodes of the configuration, down to the disk that each has now:
 * its leader works that out by itself.
 *
 * Threads: the station's owner.
 */
#ifndef NODE_REASSIGNMENT_H
#define NODE_REASSIGNMENT_H

#include "node/controller/metadata_manager.h"

/** Have the log of @resident get the members @wanted, if it has others. @move: the number of the
 * move that brings them, if it is not settled; else 0. */
void membership_want(struct resident *resident, const struct quorum_config *wanted, uint32_t move);

/** Note that @resident is closed. */
void membership_leave(struct resident *resident);

/** Go on with logs that are led here and have a wish. */
void membership_step(struct station *station);

/** Look at what the metadata log should have, where it is led from here. */
void membership_office(struct office *office);

#endif /* NODE_REASSIGNMENT_H */
