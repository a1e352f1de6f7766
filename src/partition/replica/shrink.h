/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a leader the only member of its log, without a commit by the old members. The node decides
 * when that is safe; see node/replica/salvage.h.
 */
#pragma once

#include "partition/replica/replica.h"

/** Return whether @replica is the only member of its log, in a configuration that is committed. */
bool replica_is_sole(const struct replica *replica);

/** Have @replica, a leader, commit only what it has stored itself, for the rest of its epoch.
 * Return whether it can become the sole replica: it votes in each half of its configuration, and
 * has stored that and all that is committed. */
bool replica_prepare_to_shrink(struct replica *replica);

/** Return whether the node of each other voter has answered as one of the @count @successors, and
 * no longer as that voter. Ask those nodes again that have not. */
bool replica_poll_successors(struct replica *replica,
                             const struct replica_id *successors,
                             int32_t count);

/** Say whether a salvage has taken the other replicas of @replica. Its log then has one copy and
 * takes no writes, so it grows as soon as a quorum of the new voters has caught up. */
void replica_set_shrunk(struct replica *replica, bool is_shrunk);

/** Take the next step toward replica_is_sole(). All other voters must be gone for good. */
void replica_shrink(struct replica *replica);
