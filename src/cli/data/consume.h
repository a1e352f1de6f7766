/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The options and the output formats of `pyralog consume`, and its syntax for positions in a
 * partition, which other commands accept too.
 */
#pragma once

#include "cli/data/schemas.h"

struct consume_options {
    struct args_list partitions; /* Comma-separated partition numbers; empty for all. */
    /* Where to start reading. If NULL, start at the log start or, in a group, at the committed
     * offset. */
    const char *from;
    const char *until; /* The position to stop before. If NULL, stop at the end. */
    struct args_delimiter key_delimiter;
    struct args_delimiter delimiter;
    const char *format;
    const char *group;
    int64_t last;
    int64_t count;
    int64_t level;
    bool is_following;
    bool reads_uncommitted;
    bool is_from_beginning;
    struct schema_options schemas;
};

/* An offset in each of `count` consecutive partitions of session->topic. */
struct positions {
    uint32_t first;
    uint32_t count;
    int64_t *offsets;
    bool starts_reader; /* Set by the caller: warn if records after a time may have been deleted. */
};

/** Resolve @position, the value of @option, in each partition of @name, which is a topic or one
 * partition. A position is "start", "end", an offset, an age or a timestamp.
 * The caller initializes @positions, and must free its offsets even after an error. */
enum pyr_err positions_resolve(struct cli_session *session,
                               const char *name,
                               const char *option,
                               const char *position,
                               struct positions *positions,
                               struct pyr_error *reterr);

/** Print the offset at @index with its partition's name: after @text, or as the JSON field @key. */
void positions_print(const struct cli_session *session,
                     const struct positions *positions,
                     uint32_t index,
                     const char *key,
                     const char *text);

/** Parse @text as an RFC 3339 timestamp or a UTC date. Return false if it is neither. */
bool consume_parse_time(const char *text, int64_t *ret_time_ms);

/** Print @record, which belongs to @batch. */
void record_print(const struct cli_session *session,
                  struct cli_schemas *schemas,
                  const struct pyr_batch *batch,
                  const struct pyr_record *record);

/** Validate the --format string. Returns PYR_ERR_INVALID for an unknown directive. */
enum pyr_err format_check(const char *format, struct pyr_error *reterr);

/** Report the deleted offsets of @batch that are below @end, and set the exit status. */
void gap_print(struct cli_session *session, const struct pyr_batch *batch, int64_t end);
