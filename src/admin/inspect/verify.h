/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks all data in a data directory without modifying it.
 *
 * The WAL is read as recovery would read it. segment/verify checks each log's batches, the running
 * hash over those batches, the index files and the file names. Each problem is reported with a file
 * and a position.
 *
 * The reporter receives struct verify_result.
 */
#pragma once

#include "admin/engine.h"
#include "partition/offline/offline.h"

struct verify_result {
    enum {
        VERIFY_RESULT_FINDING,
        /* The summary of one log. It is reported after the problems in that log's segments. */
        VERIFY_RESULT_LOG,
    } kind;

    const char *log; /* The log's name; NULL for a finding in a WAL. */

    union {
        const char *finding;
        const struct segment_verify_result *segments;
    } as;
};

struct verify_totals {
    uint64_t findings;
    uint64_t logs;
    uint64_t segments;
    uint64_t batches;
    uint64_t records;
    uint64_t bytes;
    uint64_t unexplained; /* Files that belong to no segment. */
    uint64_t wal_batches;
};

/** Verify the WALs and logs of the data directory @offline, and report each problem to @reporter.
 * Damage is not an error, but a file that cannot be read is, and so is an unfinished compaction.
 * @totals is set even on failure. */
enum pyr_err offline_verify(const struct offline *offline,
                            struct reporter reporter,
                            struct verify_totals *totals,
                            struct pyr_error *reterr);
