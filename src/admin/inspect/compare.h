/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares two data directories, by reading the two replicas of each log side by side.
 *
 *     first    | 0..9 | 10..14 | 15..19 | 20..21 |             committed below 20
 *     second          | 10..14 | 15..19 | 20..29 | 30..31 |    committed below 20
 *                      \__ identical __/ \_ may differ _/
 *
 * Batches that both replicas know to be committed must be byte-identical. Each log also keeps a
 * running hash (digest) of all its batches so far, so equal hashes show that the batches already
 * deleted were identical too. Uncommitted batches may differ, unless they have the same epoch and
 * hence the same leader.
 *
 * Each replica compacts its own segments. In compacted segments, the records that survive in both
 * replicas are compared by offset. The replicas are then also compared by key (compare_keys.c).
 *
 * The reporter receives a struct compare_result for each log that both directories have.
 */
#pragma once

#include "admin/engine.h"
#include "admin/inspect/cursor.h"

enum { COMPARE_SIDES = 2, COMPARE_FINDINGS_MAX = 8 };

/* The start, end and commit offsets of one replica, as consumers see them: internal log entries are
 * not counted. */
struct compare_range {
    int64_t start;
    int64_t end;
    int64_t committed;
    bool is_empty;
};

struct compare_result {
    const char *log;
    struct compare_range ranges[COMPARE_SIDES];
    char findings[COMPARE_FINDINGS_MAX][2 * PATH_BYTES_MAX + 256];
    size_t finding_count;
    uint64_t same; /* Number of identical batches. */
    /* The replicas' uncommitted records differ, which is normal and no error. */
    bool has_diverged;
    /* The offset, as consumers see it, at which the replicas' uncommitted records start to
     * differ. */
    int64_t diverged_at;
};

struct compare_totals {
    uint64_t logs;
    uint64_t different;
    uint64_t alone; /* The number of logs that only one directory has. */
};

/** Compare the logs that both data @directories have, and report the result for each. The
 * directories must come from offline_open_batches. Differences and damage are reported, and are not
 * errors. @totals is set even on failure. */
enum pyr_err offline_compare(const struct offline directories[COMPARE_SIDES],
                             struct reporter reporter,
                             struct compare_totals *totals,
                             struct pyr_error *reterr);

/** Read the logs of the two @cursors again, and compare the newest record of each key. @ret_finding
 * describes one difference, or is empty. Fails if a batch cannot be decoded or memory runs out. */
enum pyr_err log_compare_keys(struct cursor *const *cursors,
                              char *ret_finding,
                              size_t finding_bytes,
                              struct pyr_error *reterr);
