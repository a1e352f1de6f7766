/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access to the older records of a tiered log, which are in the object store and no longer on the
 * local disk.
 *
 * An internal log entry, the tier mark (record/tier_mark.h), says which offsets are in the object
 * store. The node cannot read those itself. It passes fetches and lookups for them to the one
 * feature that provides a struct remote_log. Without that feature, every log starts where its local
 * replica does.
 */
#pragma once

#include "node/data/fetch.h"

enum log_start_state {
    LOG_START_KNOWN,
    LOG_START_UNKNOWN, /* The replica cannot tell yet which records are remote. */
    /* The partition is being attached to records that already exist in the object store, and its
     * local log does not yet start where they end. The log start offset is unknown, and the replica
     * serves neither reads nor writes. */
    LOG_START_ATTACHING,
};

enum remote_search {
    REMOTE_SEARCH_FOUND,
    REMOTE_SEARCH_LOCAL, /* Only the local log can have such a record. */
    /* The tiered storage feature has taken over the lookup, and will resume or fail it later. */
    REMOTE_SEARCH_TAKEN,
};

/* Batches that were read from the object store. They all belong to one leader epoch. */
struct remote_batches {
    struct bytes_mut data; /* The caller frees it with io_free. */
    /* The number of internal log entries before these batches. Subtract it from the offsets stored
     * in the batches to get the offsets that clients see. */
    int64_t internal_count;
    struct record_offset end;
    int32_t epoch;
};

/* The callbacks through which the tiered storage feature serves the records in the object store.
 * Some of them take over an offset lookup that has to wait. The feature must later fail that
 * lookup, or pass it to list_offsets_resume. */
struct remote_log {
    enum log_start_state (*start_state)(const struct hosted_partition *hosted);
    /** Try to serve @fetch, whose offset is in the object store, and finish it with fetch_complete.
     * @is_late means that its deadline has passed. */
    enum fetch_progress (*fetch)(struct hosted_partition *hosted,
                                 struct fetch_op *fetch,
                                 bool is_late);
    /** Called when @fetch completes, to free fetch->remote_state, which the `fetch` callback has
     * set. */
    void (*end_fetch)(struct fetch_op *fetch);
    /** Take over the offset lookup @find, and resume it once the replica knows its log start
     * offset. */
    void (*await_start)(struct hosted_partition *hosted, struct find_offset_op *find);
    /** Find the end offset of the leader epoch find->epoch, which ends among the records in the
     * object store. The result is as for hosted_epoch_end. Return false if it is not available yet;
     * the callback has then taken over @find, and resumes it later. */
    bool (*find_epoch_end)(struct hosted_partition *hosted,
                           struct find_offset_op *find,
                           struct epoch_end *ret_end);
    /** Load from the object store the first batches, at or after the offset @from, that may contain
     * a record whose timestamp is at least find->guess_ms. */
    enum remote_search (*find_time)(struct hosted_partition *hosted,
                                    struct find_offset_op *find,
                                    struct record_offset from,
                                    struct remote_batches *ret_batches);
};

/** If the log of the replica @hosted uses tiered storage, return the latest committed log entry
 * that says which offsets are in the object store. Otherwise return NULL. */
const struct tier_mark *hosted_remote_mark(const struct hosted_partition *hosted);

/** Return whether @hosted knows its log start offset, which for a tiered log may be in the object
 * store. */
enum log_start_state hosted_start_state(const struct hosted_partition *hosted);

/** Return the log's start and end offsets as clients see them, including the records in the object
 * store. The start is 0 while it is unknown. */
struct record_bounds hosted_bounds(const struct hosted_partition *hosted);

/** Return whether @offset must be read from the object store: it is not before the log start
 * offset, but is not on the local disk. */
bool hosted_is_remote(const struct hosted_partition *hosted, struct record_offset offset);

/** Return whether @hosted may have records in the object store, and the leader epoch @epoch ended
 * before the first record on the local disk. */
bool hosted_is_epoch_remote(const struct hosted_partition *hosted, int32_t epoch);

/** Fail with PYR_ERR_BUSY if the leader @hosted is still taking over records that already exist in
 * the object store as the beginning of its log. It accepts no writes until that has finished. */
enum pyr_err hosted_check_attached(const struct hosted_partition *hosted, struct pyr_error *reterr);
