/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles records that may have been committed, but that a write quorum has lost
 * (replication/quorum_loss.c).
 *
 * The new leader appends a lost batch: a placeholder without records that takes up their offsets.
 * It is replicated like any other batch. Once it is in the segments, it counts as damage that no
 * replica can repair, which loss.c handles.
 */
#pragma once

#include "partition/replica/replica.h"

/** Call before a new leader appends the first batch of its epoch. If the voters have reported lost
 * records past the log end, append a placeholder batch that takes up their offsets. Errors are
 * those of partition_append(), and the call may be repeated. */
enum pyr_err lost_batch_append(struct replica *replica, struct pyr_error *reterr);

/** Once a placeholder batch for lost records is committed, flush it to the segments and report its
 * offsets as damaged. */
void lost_batch_step(struct replica *replica);

/** Return when lost_batch_step(), which reports placeholders for lost records as corruption, must
 * run next, or UINT64_MAX. */
uint64_t lost_batch_due_ns(const struct replica *replica);
