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
    /* The start is unknown, and the local log does not continue the remote records yet. The replica
     * serves neither reads nor writes. */
    LOG_START_ATTACHING,
};

enum remote_search {
    REMOTE_SEARCH_FOUND,
    REMOTE_SEARCH_LOCAL, /* Only the local log can have such a record. */
    REMOTE_SEARCH_TAKEN, /* The feature has taken over the lookup. */
};

/* Batches that were read from the object store. They all belong to one leader epoch. */
struct remote_batches {
    struct bytes_mut data;  /* The caller frees it with io_free. */
    int64_t internal_count; /* Raw offset minus record offset at their start. */
    struct record_offset end;
    int32_t epoch;
};

/* The callbacks with which a feature serves the records in the object store. A feature that takes
 * over a lookup either fails it, or passes it to list_offsets_resume later. */
struct remote_log {
    enum log_start_state (*start_state)(const struct hosted_partition *hosted);
    /** Try to serve @fetch, whose offset is in the object store, and finish it with fetch_complete.
     * @is_late means that its deadline has passed. */
    enum fetch_progress (*fetch)(struct hosted_partition *hosted,
                                 struct fetch_op *fetch,
                                 bool is_late);
    /** Free fetch->remote_state, which `fetch` has set, because the fetch is completing. */
    void (*end_fetch)(struct fetch_op *fetch);
    /** Take over the lookup @find, which must wait until the replica knows its log start offset. */
    void (*await_start)(struct hosted_partition *hosted, struct find_offset_op *find);
    /** Like hosted_epoch_end, for an epoch (find->epoch) that ends in the object store. Return
     * false if the feature has taken over @find, and will resume it later. */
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

/** If the log of @hosted is tiered, return its committed tier mark, the log entry that says which
 * offsets are in the object store. Otherwise return NULL. */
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

/** Fail with PYR_ERR_BUSY if @hosted is a leader that is still attaching existing records in the
 * object store to its log. It accepts no writes until then. */
MUST_CHECK enum pyr_err hosted_check_attached(const struct hosted_partition *hosted,
                                              struct pyr_error *reterr);
