/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the offsets that a write quorum has lost (replication/quorum_loss.c) into ordinary damage.
 *
 * The new leader appends a lost batch for them, which is replicated like any other batch. Once it
 * is in the segments, it is damage that all replicas share, and loss.c takes over.
 */
#pragma once

#include "partition/replica/replica.h"

/** Before a new leader starts its epoch, skip the gap that its voters have named, if any. Errors
 * are those of partition_append(), and the call may be repeated. */
MUST_CHECK enum pyr_err lost_batch_append(struct replica *replica, struct pyr_error *reterr);

/** Move a committed lost batch to the segments, and report it as damage. */
void lost_batch_step(struct replica *replica);

/** Return when lost_batch_step() must run next, or UINT64_MAX. */
uint64_t lost_batch_due_ns(const struct replica *replica);
