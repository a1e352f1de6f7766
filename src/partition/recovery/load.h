/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens logs from their directories, singly or in parallel.
 *
 * Opening a log mostly waits for the disk: it lists the directory, reads the ends of the newest
 * files, and truncates anything past the recovery point. Logs are independent, so startup opens
 * several at once on the thread pool and adds them to the shard in request order.
 *
 * For each log, call log_loader_next(), fill in the struct that it returns, and call
 * log_loader_submit(). Finish with log_loader_finish().
 *
 * Only the first error is reported, and logs opened after it are closed again. They may already
 * have been truncated to their recovery points, which is harmless.
 *
 * Invariants:
 *   PAR-7  a background job that loads a log touches only that log's directory and its own struct
 *          log_load. The shard's thread then adds the loaded logs in the order in which they were
 *          requested
 *
 * Threads: the shard's thread; log_load_run runs on the thread pool.
 */
#pragma once

#include "partition/shard/internal.h"

/* One log being opened. */
struct log_load {
    struct shard *shard;
    /* The log's state as saved in the checkpoint. This struct does not own the buffer that
     * `state.tail` points to. */
    struct log_state state;
    /* Optional callback, run on the thread pool before the log is opened. It may set any fields of
     * `state` that the caller left unset, and returns whether to open the log. */
    bool (*prepare)(struct log_load *load);
    /* Optional callback, run on the thread pool if the log @name could not be opened. */
    void (*undo)(struct shard *shard, const char *name);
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
struct log_loader {
    struct shard *shard;
    struct shard_report *report;
    /* Called on the shard's thread for each log that opened successfully, in the order requested.
     * To keep the log, call log_load_add_to_shard(); otherwise the loader closes it. */
    enum pyr_err (*on_loaded)(struct log_load *load,
                              struct shard_report *report,
                              struct pyr_error *reterr);
    struct log_load *slots; /* A ring of SHARD_LOADS_MAX. */
    uint32_t first;
    uint32_t count;
    enum pyr_err err; /* The first error. */
    struct pyr_error error;
};

/** Open the log that @state describes and add it to @shard. Blocks. @ret_partition may be NULL.
 * Returns PYR_ERR_EXISTS if the shard has a log with that id or name. */
enum pyr_err log_load_now(struct shard *shard,
                          const struct log_state *state,
                          struct shard_report *report,
                          struct partition **ret_partition,
                          struct pyr_error *reterr);

/** Open the files of the log that @load describes, and store the result in @load. Blocks. Safe on
 * any thread (PAR-7). */
void log_load_run(struct log_load *load);

/** Start @load on the thread pool. Its `shard`, `state` and optional `prepare` fields must be set,
 * and it must not move while is_running is true. */
void log_load_start(struct log_load *load);

/** Free the resources of @load, which must not be running. */
void log_load_deinit(struct log_load *load);

/** Add the log that @load has opened to the shard, and add its recovery statistics to @report.
 * Errors are those of log_load_now(). */
enum pyr_err log_load_add_to_shard(struct log_load *load,
                                   struct shard_report *report,
                                   struct pyr_error *reterr);

/** Initialize @loader, whose `shard`, `report` and `on_loaded` fields must be set. Finish with
 * log_loader_finish(). */
enum pyr_err log_loader_init(struct log_loader *loader, struct pyr_error *reterr);

/** Return an unused struct in which the caller describes the next log to open. Only its `shard`
 * field is set. Waits if all of @loader's structs are in use. Returns NULL once any log has failed
 * to open. */
struct log_load *log_loader_next(struct log_loader *loader);

/** Start opening the log described in the struct that log_loader_next returned. */
void log_loader_submit(struct log_loader *loader);

/** Wait for all jobs and return the first error. */
enum pyr_err log_loader_finish(struct log_loader *loader, struct pyr_error *reterr);

/** Close and free @partition, which is no longer in the shard, without flushing it. Blocks. */
void log_unload(struct shard *shard, struct partition *partition);
