/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens logs from their directories, singly or in parallel.
 *
 * Opening a log mostly waits for the disk: it lists the directory, reads the ends of the newest
 * files, and truncates anything past the recovery point. Logs are independent, so startup opens
 * several at once on the thread pool and adds them to the shard in request order.
 *
 * For each log, call openings_next(), fill in the slot, and call openings_start(). Finish with
 * openings_end().
 *
 * Only the first error is reported, and logs opened after it are closed again. They may already
 * have been truncated to their recovery points, which is harmless.
 *
 * Invariants:
 *   PAR-7  a load job touches only one directory and its own struct opening; logs are added to the
 *          shard on its thread, in request order
 *
 * Threads: the shard's thread; opening_run runs on the thread pool.
 */
#ifndef RECOVERY_LOAD_H
#define RECOVERY_LOAD_H

#include "partition/shard/internal.h"

/* One log being opened. */
struct opening {
    struct shard *shard;
    struct log_state state; /* The checkpoint entry to open it with; its tail is borrowed. */
    /* Optional. Runs on the thread pool before the log is opened, may complete `state`, and returns
     * whether to open it. */
    bool (*look)(struct opening *opening);
    void *ctx; /* For the caller. */

    /* Output: the opened log, not yet in the shard; NULL if skipped or failed. */
    struct partition *partition;
    struct segment_report found; /* Output. */
    enum pyr_err err;            /* Output. */
    struct pyr_error error;      /* Output, if err is not PYR_OK. */
    struct io_job job;
    bool is_running;
};

/* Opens several logs in parallel. */
struct openings {
    struct shard *shard;
    struct shard_report *report;
    /* Called on the shard's thread, in request order, for each successful job. It either adds the
     * partition with opening_take() or leaves it to be closed. */
    enum pyr_err (*take)(struct openings *openings,
                         struct opening *opening,
                         struct pyr_error *reterr);
    struct opening *slots; /* A ring of SHARD_OPENINGS_MAX. */
    uint32_t first;
    uint32_t count;
    enum pyr_err err; /* The first error. */
    struct pyr_error error;
};

/** Open the log that @state describes and add it to @shard. Blocks. @ret_partition may be NULL.
 * Returns PYR_ERR_EXISTS if the shard has a log with that id or name. */
MUST_CHECK enum pyr_err opening_add(struct shard *shard,
                                    const struct log_state *state,
                                    struct shard_report *report,
                                    struct partition **ret_partition,
                                    struct pyr_error *reterr);

/** Start @opening on the thread pool. Its shard, state and look fields must be set, and it must not
 * move while is_running is true. */
void opening_start(struct opening *opening);

/** Free the resources of @opening, which must not be running. */
void opening_deinit(struct opening *opening);

/** Add the log that @opening opened to the shard, and its statistics to @report. Errors are those
 * of opening_add(). */
MUST_CHECK enum pyr_err opening_take(struct opening *opening,
                                     struct shard_report *report,
                                     struct pyr_error *reterr);

/** Initialize @openings, whose shard, report and take fields must be set. Finish with
 * openings_end(). */
MUST_CHECK enum pyr_err openings_begin(struct openings *openings, struct pyr_error *reterr);

/** Return a free slot with only its shard set, waiting for one if necessary. Returns NULL once a
 * job has failed. */
struct opening *openings_next(struct openings *openings);

/** Start the slot that openings_next returned. */
void openings_start(struct openings *openings);

/** Wait for all jobs and return the first error. */
MUST_CHECK enum pyr_err openings_end(struct openings *openings, struct pyr_error *reterr);

/** Close and free @partition, which is no longer in the shard, without flushing it. Blocks. */
void logs_close(struct shard *shard, struct partition *partition);

#endif /* RECOVERY_LOAD_H */
