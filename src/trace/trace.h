/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trace of one request: where its time went.
 *
 * A request is in exactly one stage at a time, so the stages add up to its duration. The leader's
 * fsync and replication really overlap. Their common time is charged to the fsync, and only the
 * remainder to replication; each follower's full time is listed separately.
 *
 * Threads: plain values. See docs/guides/tracing.md and docs/internals/observability.md.
 */
#pragma once

#include <stdio.h>

#include "base/bytes.h"
#include "base/limits.h"

enum trace_stage {
    TRACE_DECODE,
    TRACE_QUEUE,
    TRACE_CHECKSUM,
    TRACE_APPEND,
    TRACE_WAL_WRITE,
    TRACE_FSYNC,
    TRACE_REPLICATION,
    TRACE_COMMIT,
    TRACE_WAIT, /* Waiting by design, as a long poll does. It is not part of the duration. */
    TRACE_READ,
    TRACE_EXECUTE,
    TRACE_PREPARE, /* Committing the outcome of a transaction in the log of its coordinator. */
    TRACE_MARKERS, /* Committing its markers in its partitions. */
    TRACE_RESPONSE,
    TRACE_STAGE_COUNT
};

/* Times the stages of a request. To start it, zero it and set `start_ns`. */
struct trace_timer {
    uint64_t start_ns;
    uint64_t elapsed_ns; /* The sum of `stage_ns`. */
    uint64_t stage_ns[TRACE_STAGE_COUNT];
    enum trace_stage stage; /* The current stage. */
};

/* The position of a request in a distributed trace, as in W3C Trace Context. */
struct trace_context {
    uint64_t trace_id[2]; /* All zeros if the request belongs to no trace. */
    uint64_t parent_id;   /* The client's span, or 0. */
    uint64_t span_id;     /* The request's span; 0 unless the trace is to be exported. */
    bool is_requested;    /* The client has set the `sampled` flag. */
};

/* How long one replica took to acknowledge a write. */
struct trace_replica {
    uint16_t node;
    bool has_acked;
    uint32_t ack_us;       /* From the leader's append until the acknowledgement arrived. */
    uint32_t wal_write_us; /* The parts of `ack_us` that the replica spent on its own disk. */
    uint32_t fsync_us;
};

struct trace {
    /* A string literal. NULL if the trace only adds a late follower to an earlier trace. */
    const char *operation;
    const char *error; /* A string literal, or NULL after success. */
    char partition[LOG_NAME_BYTES_MAX];
    char client[64];
    char label[LOG_NAME_BYTES_MAX]; /* The client's name for a table read, such as its SQL text. */
    uint64_t bytes;
    struct trace_timer timer;
    struct trace_context context;
    uint64_t appended_ns; /* When the leader appended the batch. */
    struct trace_replica followers[REPLICATION_FACTOR_MAX];
    uint32_t follower_count;
};

/** Charge the time until @now_ns, if there is any, to the current stage, and enter @stage. */
static inline void trace_enter(struct trace_timer *timer, enum trace_stage stage, uint64_t now_ns)
{
    uint64_t last_ns = timer->start_ns + timer->elapsed_ns;
    uint64_t spent_ns = now_ns > last_ns ? now_ns - last_ns : 0;

    timer->stage_ns[timer->stage] += spent_ns;
    timer->elapsed_ns += spent_ns;
    timer->stage = stage;
}

/** Return the time that @timer has measured, without the time spent waiting by design. */
static inline uint64_t trace_duration_ns(const struct trace_timer *timer)
{
    return timer->elapsed_ns - timer->stage_ns[TRACE_WAIT];
}

/** Return the name of @stage, such as "wal_write". */
const char *trace_stage_name(enum trace_stage stage);

/** Parse @text, the untrusted value of a `traceparent` header. Return false if it is invalid. */
bool trace_parse_parent(struct bytes text, struct trace_context *ret_context);

/* The node whose traces are exported. */
struct trace_source {
    const char *cluster;
    uint32_t node;
    uint64_t unix_offset_ns; /* The wall clock minus the monotonic clock. */
};

/** Write @count @traces to @out as the body of an OTLP/HTTP JSON export request. */
void trace_write_otlp(FILE *out,
                      const struct trace_source *source,
                      const struct trace *traces,
                      size_t count);
