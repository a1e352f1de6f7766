/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of `pyralog consume`, shared by consume.c (options and direct partition
 * reads), consume_group.c (consumer groups) and consume_print.c (output formats).
 *
 * Threads: single-threaded.
 */
#ifndef DATA_CONSUME_H
#define DATA_CONSUME_H

#include "cli/common/session.h"
#include "client/consumer/fetcher.h"
#include "client/consumer/group_member.h"
#include "server/signals.h"

struct consume_options {
    struct args_list partitions; /* Comma-separated partition numbers; empty for all. */
    /* Where to start reading. If NULL, start at the log start or, in a group, at the committed
     * offset. */
    const char *from;
    struct args_delimiter key_delimiter;
    struct args_delimiter delimiter;
    const char *format;
    const char *group;
    int64_t last;
    int64_t count;
    int64_t level;
    bool is_following;
    bool is_from_beginning;
};

/* A partition being consumed. */
struct source {
    struct client_reader *reader; /* NULL if there is nothing to read. */
    struct client_partition *partition;
    uint32_t number;
    int64_t offset;     /* First offset to read. */
    int64_t offset_end; /* Offset to stop at; 0 for none. */
    bool is_done;       /* Reached @offset_end. */
};

struct consume_state {
    struct consume_options options;
    const char *topic_name;
    struct cli_session *session;
    struct client_topic *topic;
    struct source *sources;
    uint32_t source_count;
    int64_t left;           /* Records left to print; -1 for no limit. */
    struct signals signals; /* Open only with --group. */
};

/** Resolve @position, the value of @option, to an offset in @partition. @position may be "start",
 * "end", an offset, an age or a timestamp. Returns PYR_ERR_INVALID for anything else, or an error
 * of client_find_offset. */
MUST_CHECK enum pyr_err consume_resolve_offset(struct cli_session *session,
                                               struct client_partition *partition,
                                               const char *option,
                                               const char *position,
                                               int64_t *ret_offset,
                                               struct pyr_error *reterr);

/** Parse @text as an RFC 3339 timestamp or a UTC date. Return false if it is neither. */
bool consume_parse_time(const char *text, int64_t *ret_time_ms);

/** Start reading @partition at the committed offset in @share, the group's assignment. If @share is
 * NULL or has no committed offset, start where the command-line options say. Fails like
 * client_find_offset. The caller must close @source->reader. */
MUST_CHECK enum pyr_err source_open(struct consume_state *consume_state,
                                    struct client_partition *partition,
                                    uint32_t number,
                                    const struct client_assignment *share,
                                    struct source *source,
                                    struct pyr_error *reterr);

/** Print a bounded number of records from @source, waiting up to @timeout_ms for the first. Returns
 * PYR_ERR_TIMEOUT if none arrived, or PYR_ERR_NOT_FOUND at the end. */
MUST_CHECK enum pyr_err source_print(struct consume_state *consume_state,
                                     struct source *source,
                                     uint32_t timeout_ms,
                                     struct pyr_error *reterr);

/** Flush stdout and sleep briefly. Called when no partition has records. */
MUST_CHECK enum pyr_err consume_flush_and_wait(struct pyr_error *reterr);

/** Consume as a group member until done or interrupted. */
MUST_CHECK enum pyr_err group_consume(struct consume_state *consume_state,
                                      struct pyr_error *reterr);

/** Print @record of partition @number. */
void record_print(const struct consume_state *consume_state,
                  uint32_t number,
                  const struct record_view *record);

/** Validate the --format string. Returns PYR_ERR_INVALID for an unknown directive. */
MUST_CHECK enum pyr_err format_check(const char *format, struct pyr_error *reterr);

/** Report that the offsets [@offset, @offset_end) of partition @number were deleted. */
void gap_print(const struct consume_state *consume_state,
               uint32_t number,
               int64_t offset,
               int64_t offset_end);

#endif /* DATA_CONSUME_H */
