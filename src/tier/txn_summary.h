/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a manifest says about the transactions in its objects. It tells `pyralog cluster attach`
 * which objects can hold part of a transaction that is incomplete in the store, so that the command
 * downloads only those (admin/attach/scan.h).
 *
 * Each upload round continues the summary of the committed manifest. All functions are pure.
 */
#pragma once

#include "base/log_id.h"
#include "base/strbuf.h"
#include "record/batch.h"

enum { TIER_SUMMARY_FILTER_WORDS = 4 };

/* All offsets are record offsets. A zeroed summary describes a log without transactions. */
struct tier_txn_summary {
    int64_t end; /* No transactional batch or marker is saved at or above this offset. */
    /* Each transaction that starts below this offset has its marker saved. Unless this is below
     * `end`, all of them have. */
    int64_t stable;
    /* Each transaction that wrote here before this time has its marker saved. 0 if unknown. */
    int64_t stable_ms;
    /* The commit markers from this offset on all name a next participant. */
    int64_t unlinked_end;
    /* A Bloom filter of the logs that the markers name as their next participant. */
    uint64_t next_logs[TIER_SUMMARY_FILTER_WORDS];

    /* Not stored: a marker whose time becomes `stable_ms` once `stable` has passed it. */
    int64_t candidate_end;
    int64_t candidate_ms;
};

/** Add the transactional @batch with @header, which starts at the record @offset. */
void tier_summary_add(struct tier_txn_summary *summary,
                      struct bytes batch,
                      const struct batch_header *header,
                      int64_t offset);

/** Return whether a saved marker may name @log as its next participant. */
bool tier_summary_may_name(const struct tier_txn_summary *summary, const struct log_id *log);

/** Append @summary to @text, as a line of a manifest's tail. */
void tier_summary_format(const struct tier_txn_summary *summary, struct strbuf *text);

/** Read the summary in the untrusted @tail of a manifest. Return false if it has none. */
bool tier_summary_parse(struct bytes tail, struct tier_txn_summary *ret_summary);
