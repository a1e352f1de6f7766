/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The slow log: the latest slow requests, and their totals by operation and partition.
 *
 * Threads: any. The lock is held only to copy memory, so a slow reader cannot block a shard.
 */
#pragma once

#include "io/io.h"
#include "trace/trace.h"

struct slow_log;

/** Return a log for the requests of @node that take at least @threshold_ns (0: none), or NULL if
 * memory runs out. The caller must free it with slow_log_destroy. */
struct slow_log *slow_log_create(struct io *io, uint32_t node, uint64_t threshold_ns);

/** Change the threshold of @log. Any thread may call this. */
void slow_log_set_threshold(struct slow_log *log, uint64_t threshold_ns);

/** Free @log, which may be NULL. */
void slow_log_destroy(struct slow_log *log);

/** Record @trace if it is slow. */
void slow_log_add(struct slow_log *log, const struct trace *trace);

/** Write @log to @out as JSON. Fails with PYR_ERR_NO_MEMORY. */
enum pyr_err slow_log_write(struct slow_log *log, FILE *out, struct pyr_error *reterr);
