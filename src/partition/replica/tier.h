/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tiered storage for one replicated log. A tier mark (record/tier_mark.h) is a control batch that
 * records how much of the log is in the object store. The node uploads the data (tier/host/tier.h)
 * and then appends a new mark. Retention deletes local data only if the committed mark covers it.
 */
#pragma once

#include "partition/replica/replica.h"
#include "record/tier_mark.h"

/** Return the log's committed tier mark, which says how much of the log is in the object store. It
 * is zeroed if the log has none. Returns NULL while the replica's state is not loaded. */
const struct tier_mark *replica_tier_mark(const struct replica *replica);

/** Return whether @replica may append a new tier mark (a record of upload progress): it is a leader
 * that is ready to append, and all earlier marks are committed. */
bool replica_tier_is_settled(const struct replica *replica);

/** Append the tier mark @mark, which records upload progress. The caller must have derived it from
 * replica_tier_mark() without letting the replica run in between. Returns PYR_ERR_BUSY unless
 * replica_tier_is_settled(), or an error of replica_delete_records(). */
enum pyr_err replica_tier_propose(struct replica *replica,
                                  const struct tier_mark *mark,
                                  struct replica_proposal *ret_proposal,
                                  struct pyr_error *reterr);

/** Call before proposing to delete the local records below @start. In a tiered log, those records
 * will then exist only in the object store. The log keeps an upper bound on the timestamps of such
 * records (tier_mark.evicted_ms), and this appends a control batch that raises the bound if
 * necessary. Errors are those of replica_tier_propose(). */
enum pyr_err replica_tier_note_eviction(struct replica *replica,
                                        struct record_offset start,
                                        struct pyr_error *reterr);

/** Return whether the log up to @offset may be published in the object store. @offset must be
 * committed, and counts internal entries too. The local log must never end before the published
 * data, even if this node loses its WAL. So a log without other replicas must first be synced to
 * its segments up to @offset; if it is not, this starts the sync. Returns true on a full disk,
 * because only uploads can free space. */
bool replica_tier_may_publish(struct replica *replica, int64_t offset);

/** Return the committed local log start offset: the first offset that replicas keep on their own
 * disks, rather than only in the object store. This replica may not have deleted the earlier
 * records yet. */
struct record_offset replica_local_start(const struct replica *replica);

/** Return whether the log of @replica has a deletion of records that is not yet committed. */
bool replica_has_pending_trim(const struct replica *replica);

/** Record that tiered storage was turned on or off, by appending a control batch
 * (record/tier_mark.h) that lists no uploaded data. @phase counts how often the setting has
 * changed. Errors are those of replica_tier_propose(). */
enum pyr_err replica_tier_start_phase(struct replica *replica, uint32_t phase);

/** Delete the records before @offset, both locally and in the object store. Otherwise this works
 * like replica_delete_records(). */
enum pyr_err replica_trim(struct replica *replica,
                          struct record_offset offset,
                          struct replica_proposal *ret_proposal,
                          struct pyr_error *reterr);

/** Return the offset up to which retention may delete local data. In a tiered log this is the end
 * of the uploaded data (TIR-1), and otherwise the commit offset. Unlike the offsets that clients
 * see, the result counts internal entries too. */
int64_t replica_deletion_limit(const struct replica *replica);

/** Make all replicas of a tiered log delete their local data below the log start offset that is
 * committed for the log as a whole, including the object store. If @is_space_low, they also delete
 * the local segments that are already uploaded, regardless of the retention limits. Call this only
 * while replica_tier_is_settled(). */
enum pyr_err replica_tier_delete_local(struct replica *replica, bool is_space_low);

/** Estimate the size and age of the local data from @offset to the log end. @offset is an offset as
 * clients see it, which does not count internal entries. */
struct log_suffix replica_suffix(const struct replica *replica, int64_t offset);

/** Return the offset below which all readable records of @replica are in the object store, or 0 if
 * the log is not tiered. */
struct record_offset replica_uploaded_end(const struct replica *replica);

/** Propose that all replicas delete their local copies of the records below @start, which must not
 * exceed replica_uploaded_end(). This does nothing while the leader is not ready, so the caller
 * repeats it until the local log start has moved. */
void replica_tier_evict(struct replica *replica, struct record_offset start);
