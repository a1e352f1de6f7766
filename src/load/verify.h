/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads all records back and checks them against the acknowledgements.
 *
 * Invariants:
 *   LDV-1  Verification passes only if every partition was read from start to end, and every record
 *          was written by pyralog-load, is intact and in sequence, and is at its acknowledged
 *          offset.
 */
#pragma once

#include "load/ack_log.h"
#include "load/target.h"

struct verify_report {
    uint64_t records;
    uint64_t bytes;
    uint64_t streams;
    uint64_t acked; /* Records that were acknowledged. */
    /* Records found in the log but not acknowledged before the writer was killed. */
    uint64_t beyond;
    uint64_t others;    /* Records written by other invocations of pyralog-load. */
    uint64_t missing;   /* Acknowledged but not found. */
    uint64_t gaps;      /* Gaps in the sequence numbers of one writer and partition. */
    uint64_t repeated;  /* Duplicated or out of order. */
    uint64_t misplaced; /* Records found at a different offset than was acknowledged. */
    uint64_t damaged;
    uint64_t foreign; /* Not written by pyralog-load. */
    uint64_t expired; /* Acknowledged, but deleted by retention before they were read. */
    uint64_t duration_ns;
    int signal;              /* The signal that interrupted verification, or 0. */
    char first_problem[256]; /* Empty if there is none. */
};

struct verify_scan {
    const struct load_options *options;
    struct load_target *target;
    struct acks *acks;
    int signal_fd;
    struct verify_report *report;
    bool is_running;    /* The writers are still appending, so nothing counts as missing yet. */
    int64_t *positions; /* Per partition, the offset to resume at; NULL: always read all. */
};

/** Read and check @partition up to its high watermark. Errors are those of verify_logs(). */
enum pyr_err verify_log(const struct verify_scan *scan,
                        uint32_t partition,
                        struct pyr_error *reterr);

/** Read and check all partitions of @target, and fill in @ret_report. Return PYR_ERR_CORRUPT if a
 * partition cannot be read. A signal on @signal_fd, which may be -1, stops the verification. */
enum pyr_err verify_logs(const struct load_options *options,
                         struct load_target *target,
                         struct acks *acks,
                         int signal_fd,
                         struct verify_report *ret_report,
                         struct pyr_error *reterr);

/** Open the cluster or embedded store that @options names, and check its records against the
 * acknowledgements in @acks. For an embedded store, @ret_recovery receives the recovery report. */
enum pyr_err verify_target(const struct load_options *options,
                           struct acks *acks,
                           int signal_fd,
                           struct pyr_recovery *ret_recovery,
                           struct verify_report *ret_report,
                           struct pyr_error *reterr);

/** Return whether the verification completed and found no problem. */
bool verify_has_passed(const struct verify_report *report);
