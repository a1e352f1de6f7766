/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The last step of recovery (recover.c): finds where each leader epoch of a log starts.
 *
 * The index of a compacted, copied or reconstructed segment lacks the epochs that the log had
 * forgotten when that index was written. Each entry and each end of a segment names the previous
 * epoch, or else its own, so recovery sees where epochs are missing, and keeps only the later ones.
 */
#pragma once

#include "segment/log.h"

/** Build the table of leader epochs from the segments' .digest index files, which record where each
 * epoch starts. Rewrite leader-epoch-checkpoint if it differs from that table. */
enum pyr_err segment_recover_epochs(struct segment_log *log,
                                    const struct recovery_point *recovery_point,
                                    struct segment_report *report,
                                    struct pyr_error *reterr);
