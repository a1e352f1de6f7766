/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receives the traces that the shards report. Slow requests go to the slow log. Sampled traces go
 * to a bounded queue, from which a thread posts them to the OTLP collector. While the queue is
 * full, new traces are dropped, so a collector that is down never delays a shard.
 */
#pragma once

#include "config/keys.h"
#include "node/broker_shard.h"
#include "protocol/http/route.h"
#include "server/process/logger.h"

struct tracer;

/** Create a tracer. @config must outlive it. The caller must call tracer_close. */
enum pyr_err tracer_open(struct io *io,
                         const struct config_node *config,
                         struct logger *logger,
                         struct tracer **ret_tracer,
                         struct pyr_error *reterr);

/** Try once to export the queued traces, and free @tracer, which may be NULL. */
void tracer_close(struct tracer *tracer);

/** Return the settings with which each of @shard_count shards reports to @tracer. */
struct broker_tracing tracer_shard_options(struct tracer *tracer, uint32_t shard_count);

/* The routes, whose context is the tracer. */
extern const struct http_route tracer_routes[];

/** Change the threshold of the slow log. Any thread may call this. */
void tracer_set_slow_ms(struct tracer *tracer, int64_t slow_ms);
