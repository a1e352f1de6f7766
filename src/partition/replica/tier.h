/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tier mark of one replicated log (record/tier_mark.h). The node uploads the data
 * (tier/host/tier.h), and retention deletes only what the committed mark covers.
 */
#pragma once

#include "partition/replica/replica.h"
#include "record/tier_mark.h"

/** Return the committed mark, which is zeroed if the log has none. Return NULL while the replica's
 * state is unknown. */
const struct tier_mark *replica_tier_mark(const struct replica *replica);

/** Return whether @replica is a leader that can propose, and all marks in its log are committed. */
bool replica_tier_is_settled(const struct replica *replica);

/** Append @mark, which the caller has built from replica_tier_mark() in the same step. Returns
 * PYR_ERR_BUSY unless replica_tier_is_settled(), or an error of replica_delete_records(). */
MUST_CHECK enum pyr_err replica_tier_propose(struct replica *replica,
                                             const struct tier_mark *mark,
                                             struct replica_proposal *ret_proposal,
                                             struct pyr_error *reterr);

/** Before @start is proposed as the local start, propose a mark whose `evicted_ms` covers the
 * records below it, if one is needed. Fails like replica_tier_propose(). */
MUST_CHECK enum pyr_err replica_tier_note_eviction(struct replica *replica,
                                                   struct record_offset start,
                                                   struct pyr_error *reterr);

/** Return whether the log would still reach the raw, committed @offset after the loss of this
 * node's WAL. If not, work toward that. A full disk gives true, because uploads free it. */
bool replica_tier_may_publish(struct replica *replica, int64_t offset);

/** Return the committed start of the local log, even if it has not taken effect here yet. */
struct record_offset replica_local_start(const struct replica *replica);

/** Return whether the log of @replica has a deletion of records that is not yet committed. */
bool replica_has_pending_trim(const struct replica *replica);

/** Propose a mark that starts @phase with nothing uploaded. Fails like replica_tier_propose(). */
MUST_CHECK enum pyr_err replica_tier_start_phase(struct replica *replica, uint32_t phase);

/** Delete the records before @offset, including uploaded ones, like replica_delete_records(). */
MUST_CHECK enum pyr_err replica_trim(struct replica *replica,
                                     struct record_offset offset,
                                     struct replica_proposal *ret_proposal,
                                     struct pyr_error *reterr);

/** Return the raw offset up to which retention may delete local data (TIR-1). */
int64_t replica_deletion_limit(const struct replica *replica);

/** On a settled leader, make all replicas delete their data below the mark's start. If
 * @is_space_low, they also delete their uploaded segments, whatever the retention limits are. */
MUST_CHECK enum pyr_err replica_tier_delete_local(struct replica *replica, bool is_space_low);

/** Estimate the size and age of the local data from the record @offset on. */
struct log_suffix replica_suffix(const struct replica *replica, int64_t offset);

/** Return the offset below which no record of @replica depends on its disk; 0 without tiering. */
struct record_offset replica_uploaded_end(const struct replica *replica);

/** Propose @start, which is at most replica_uploaded_end(), as the local start. This does nothing
 * while the leader is not ready, so the caller repeats it until the start has moved. */
void replica_tier_evict(struct replica *replica, struct record_offset start);
