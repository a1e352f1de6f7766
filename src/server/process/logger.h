/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A non-blocking logger that any thread can use. Each line is an event with fields, in text or
 * JSON:
 *
 *   2026-12-18T19:20:34.123Z info    node 1: peer_connected peer=2 address=127.0.0.1:9203
 *   {"time":"2026-12-18T19:20:34.123Z","level":"info","node":1,"event":"peer_connected",...}
 *
 * Callers format a line into one of LOGGER_LINES_MAX preallocated buffers, and a logger thread
 * writes it. If a slow sink uses up the buffers, lines are dropped and counted. Each event is
 * limited to LOGGER_LINES_PER_SECOND, and to half of the buffers that other events do not use, so
 * that it cannot crowd them out. A summary line reports how many of its lines were suppressed.
 *
 * Invariants:
 *   LOG-1  logger_write never blocks on the sink or on another thread.
 *   LOG-2  Each line of the server's log is either written or reported as lost or suppressed. A
 *          written line is complete, appears once, and is in order with the other lines of its
 *          thread.
 *
 * Threads: open and close from one thread; the rest from any.
 */
#pragma once

#include "base/err.h"
#include "io/io.h"

struct logger;

/* Severity, in the order of the log.level choices. */
enum logger_level {
    LOGGER_DEBUG,
    LOGGER_INFO,
    LOGGER_WARNING, /* The node continues, but an operator should investigate. */
    LOGGER_ERROR,   /* Requests fail or data is lost until an operator acts. */
};

/* In the order of the log.format choices. */
enum logger_format {
    LOGGER_TEXT,
    LOGGER_JSON,
};

enum logger_kind {
    LOGGER_KIND_END,
    LOGGER_KIND_STRING,
    LOGGER_KIND_NUMBER,
    LOGGER_KIND_FLAG,
};

/* A named value in a log line; build it with the macros below. */
struct logger_field {
    const char *name; /* Only [a-z_]. */
    enum logger_kind kind;
    const char *string;
    int64_t number;
};

#define LOGGER_STRING(label, value) \
    ((struct logger_field){.name = (label), .kind = LOGGER_KIND_STRING, .string = (value)})
#define LOGGER_NUMBER(label, value) \
    ((struct logger_field){.name = (label), .kind = LOGGER_KIND_NUMBER, .number = (int64_t)(value)})
#define LOGGER_FLAG(label, value) \
    ((struct logger_field){.name = (label), .kind = LOGGER_KIND_FLAG, .number = (value) ? 1 : 0})

struct logger_options {
    const char *file; /* Appended to, or created with mode 0640. "" or NULL selects stderr. */
    enum logger_level level; /* Minimum level to write. */
    enum logger_format format;
    int64_t node; /* Node id shown in each line; 0 omits it. */
    /* A file descriptor to use instead of stderr, if above 0 and `file` is empty. The logger does
     * not close it. */
    int sink;
    uint32_t lines_per_second; /* The limit per event; 0 means LOGGER_LINES_PER_SECOND. */
};

/** Open the log and start its thread. The caller must call logger_close. */
enum pyr_err logger_open(struct io *io,
                         const struct logger_options *options,
                         struct logger **ret_logger,
                         struct pyr_error *reterr);

/** Flush and close @logger, which may be NULL. Waits at most a second for a stalled sink. No other
 * thread may still be logging. */
void logger_close(struct logger *logger);

/** Log @event, a one-word string literal, with @fields, which end at LOGGER_KIND_END. Does nothing
 * if @logger is NULL. Prefer the LOG macro. */
void logger_write(struct logger *logger,
                  enum logger_level level,
                  const char *event,
                  const struct logger_field *fields);

/** Like logger_write, but keep the line however slow the sink is. The line takes memory until it is
 * written, so the caller must stop the source of such lines if logger_backlog grows. */
void logger_write_unlimited(struct logger *logger,
                            enum logger_level level,
                            const char *event,
                            const struct logger_field *fields);

/** Return how many lines from logger_write_unlimited are waiting. @logger may be NULL. */
uint32_t logger_backlog(const struct logger *logger);

/** Write a line with the fields that follow: LOG(logger, LOGGER_INFO, "ready",
 * LOGGER_NUMBER("node", 1)). */
#define LOG(logger, level, event, ...)       \
    logger_write((logger), (level), (event), \
                 (const struct logger_field[]){__VA_ARGS__, {.kind = LOGGER_KIND_END}})

/** Ask the logger thread to reopen the file after log rotation. Async-signal-safe. */
void logger_reopen(struct logger *logger);

/** Use @level instead of the configured level, or stop doing so if it is -1. Thread-safe. */
void logger_override_level(struct logger *logger, int level);

/** Set the minimum level. Thread-safe. */
void logger_set_level(struct logger *logger, enum logger_level level);
