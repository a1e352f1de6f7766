/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of a log that lies before the start of the local replica.
 *
 * The replica's tier mark (record/tier_mark.h) says which offsets are remote, but the node cannot
 * read them. It passes such fetches and lookups to the one feature that has a struct remote_log.
 * Without that feature, every log starts where its local replica does.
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

/* Remote batches of one leader epoch. */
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
    /** Try to serve @fetch, whose offset is remote. Finish it with fetch_complete. */
    enum fetch_progress (*fetch)(struct hosted_partition *hosted,
                                 struct fetch_op *fetch,
                                 bool is_late);
    /** Free fetch->remote_state, which `fetch` has set, because the fetch is completing. */
    void (*end_fetch)(struct fetch_op *fetch);
    /** Take over @find, which needs the start of the log while that is not known. */
    void (*await_start)(struct hosted_partition *hosted, struct find_offset_op *find);
    /** Like hosted_epoch_end, for the remote find->epoch. Return false to take over @find. */
    bool (*find_epoch_end)(struct hosted_partition *hosted,
                           struct find_offset_op *find,
                           struct epoch_end *ret_end);
    /** Get the first batches from the remote offset @from on that may have a record at or after
     * find->guess_ms. */
    enum remote_search (*find_time)(struct hosted_partition *hosted,
                                    struct find_offset_op *find,
                                    struct record_offset from,
                                    struct remote_batches *ret_batches);
};

/** Return the committed mark of @hosted if that says that the log is tiered, or else NULL. */
const struct tier_mark *hosted_remote_mark(const struct hosted_partition *hosted);

/** Return whether @hosted knows where its log starts. */
enum log_start_state hosted_start_state(const struct hosted_partition *hosted);

/** Return the bounds that clients see, which include the remote records. The start is 0 while it is
 * unknown. */
struct record_bounds hosted_bounds(const struct hosted_partition *hosted);

/** Return whether @offset is not before the log's start, but cannot be read from this disk. */
bool hosted_is_remote(const struct hosted_partition *hosted, struct record_offset offset);

/** Return whether @hosted may have remote records, and @epoch ended before its local log starts. */
bool hosted_is_epoch_remote(const struct hosted_partition *hosted, int32_t epoch);

/** Fail with PYR_ERR_BUSY if @hosted is a leader that is attaching, and so accepts no writes. */
MUST_CHECK enum pyr_err hosted_check_attached(const struct hosted_partition *hosted,
                                              struct pyr_error *reterr);
