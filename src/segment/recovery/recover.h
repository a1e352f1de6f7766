/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovers a log at startup.
 *
 * Recovery first cleans up interrupted operations, then verifies the files up to the recovery point
 * (the end of the synced data), and only then truncates what lies beyond. Closed segments
 * get only a quick check. In the last segment, recovery uses the sparse index (.digest file) to
 * skip ahead, and reads batches from the last valid index entry before the recovery point. If the
 * valid data ends before the recovery point, recovery returns PYR_ERR_CORRUPT, unless the
 * checkpoint has the log's boundaries: what is missing then becomes a gap (repair/reconstruct.h).
 *
 * Invariants:
 *   SEG-10  Recovery keeps every batch below the recovery point, which is the end of the synced
 *           segment data according to the checkpoint. It discards all later batches.
 */
#pragma once

#include "segment/log.h"

/**
 * Open and recover a log: finish or undo interrupted operations, verify the data up to
 * @recovery_point, and rebuild bad indexes. Data past that point is truncated.
 * Blocks. @ret_report may be NULL. Close the log with
 * segment_log_close.
 *
 * Returns PYR_ERR_FOREIGN or PYR_ERR_NOT_FOUND if this is not the log's directory, and
 * PYR_ERR_CORRUPT if data below the recovery point is missing or corrupt. No segment is modified in
 * these cases.
 */
enum pyr_err segment_log_open(const struct segment_log_options *options,
                              const struct recovery_point *recovery_point,
                              struct segment_report *ret_report,
                              struct segment_log **ret_log,
                              struct pyr_error *reterr);
