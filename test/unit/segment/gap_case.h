/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fixture for tests of damage: a log on a simulated disk that has no other copy, so reads pass its
 * gaps.
 */
#pragma once

#include "log_case.h"
#include "segment/compaction/compact.h"
#include "segment/internal.h"
#include "sim/io/io.h"

enum { BATCHES = 60, BATCH_RECORDS = 3, RECORDS = BATCHES * BATCH_RECORDS, SEGMENT_BYTES = 10000 };

struct gap_case {
    struct sim_disk *disk;
    struct sim *sim;
    struct log_case log;
    struct recovery_point point; /* From the last gap_case_checkpoint(). */
    struct segment_epoch epochs[4];
};

/** Open an empty log in "/log", whose batches get the epoch 2. */
void gap_case_init_empty(struct gap_case *fixture);

/** Open a synced log of BATCHES batches in three segments, each with several index intervals. */
void gap_case_init(struct gap_case *fixture);

/** Close the log, check that no memory has leaked, and free @fixture. */
void gap_case_deinit(struct gap_case *fixture);

/** Close the log, and open it at its last sync, without knowing its boundaries. */
void gap_case_reopen(struct gap_case *fixture);

/** Describe the synced log in fixture->point, with its boundaries and epochs. */
void gap_case_checkpoint(struct gap_case *fixture);

/** Close the log if it is open, and open it at fixture->point. */
enum pyr_err gap_case_restart(struct gap_case *fixture);

/** Return the path of the .log at @offset_base, like log_case_path(). */
const char *gap_case_path(struct gap_case *fixture, int64_t offset_base);

/** Verify the data batches in @batches, and return the number of their records from @offset on. */
int64_t gap_case_check(struct bytes batches, int64_t offset);

/** Verify the whole log. Return the number of intact records, and add the gaps to @loss. */
int64_t gap_case_read(struct gap_case *fixture, struct segment_loss *loss);

/** Read the whole log, check that each offset is either intact or in a gap, and return the gaps. */
struct segment_loss gap_case_survey(struct gap_case *fixture);

/** Compact the closed segments with @options, and return how that ends. */
enum segment_compact_step gap_case_compact(struct gap_case *fixture,
                                           struct segment_compact_options options);

/** Rewrite the segment of @accepted without its gaps, and return how that ends. */
enum segment_compact_step gap_case_drop(struct gap_case *fixture, struct segment_loss accepted);

/** Build a batch of producer 7's transaction at @offset in @memory. */
struct bytes_mut gap_case_transactional_batch(struct gap_case *fixture,
                                              struct bytes_mut memory,
                                              int64_t offset);

/** End the transaction of producer 7, which starts at @first and is the only open one. */
void gap_case_append_marker(struct gap_case *fixture, int64_t first, bool is_commit);
