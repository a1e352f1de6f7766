/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limits and tuning constants of src/server, with the reasons for their values.
 */
#pragma once

#include "base/limits.h"

/* Server log: maximum line length, queued lines, event types that are rate-limited separately, and
 * lines per second for each type. */
#define LOGGER_LINE_BYTES_MAX   2048
#define LOGGER_LINES_MAX        512U
#define LOGGER_EVENTS_MAX       128U
#define LOGGER_LINES_PER_SECOND 20U

/* Capacity of a shard's queues for peer and client frames, and for messages from other shards. A
 * few milliseconds of load, so that backpressure reaches senders early. */
#define WORKER_MSGS_MAX       16384
#define WORKER_SHARD_MSGS_MAX 4096

/* How long a node retries if a peer says that its node id is in use.
 * Exceeds TRANSPORT_IDLE_MS_DEFAULT, so the peer can notice that the id's old holder is dead. */
#define SERVER_DUPLICATE_ID_MS 8000

/* Threads per shard for background jobs, such as writing and creating segments. */
#define SERVER_JOB_THREADS 4
