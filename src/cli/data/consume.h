/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The options and the output formats of `pyralog consume`, and its syntax for positions in a
 * partition, which other commands accept too.
 */
#ifndef DATA_CONSUME_H
#define DATA_CONSUME_H

#include "cli/common/session.h"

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

/** Print @record, which belongs to @batch. */
void record_print(const struct cli_session *session,
                  const struct pyr_batch *batch,
                  const struct pyr_record *record);

/** Validate the --format string. Returns PYR_ERR_INVALID for an unknown directive. */
MUST_CHECK enum pyr_err format_check(const char *format, struct pyr_error *reterr);

/** Report the deleted offsets that @batch describes. */
void gap_print(const struct cli_session *session, const struct pyr_batch *batch);

#endif /* DATA_CONSUME_H */
