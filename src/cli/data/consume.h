/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/data/consume - what the files of `pyralog consume` say to each other.
 *
 *      consume.c          options, where to begin, partitions of one's own choice
 *      consume_group.c    partitions that are shared out in a group
 *      consume_print.c    records as lines
 *
 * Threads: one.
 */
#ifndef DATA_CONSUME_H
#define DATA_CONSUME_H

#include "cli/common/connect.h"
#include "client/consumer/fetcher.h"
#include "server/signals.h"

struct consume_options {
    struct reach_options reach;
    struct args_list partitions; /* Numbers, with commas between; none: all. */
    const char *from;            /* NULL: the start, or where the group has got to. */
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

/* One partition that is read. */
struct source {
    struct client_reader *reader; /* NULL: there is nothing to read. */
    struct client_partition *partition;
    uint32_t number;
    int64_t offset;     /* Where it begins. */
    int64_t offset_end; /* Where to stop; 0: never. */
    bool is_done;       /* It was read up to there. */
};

struct consumption {
    struct consume_options options;
    const char *topic_name;
    struct reach reach;
    struct client_topic *topic;
    struct source *sources;
    uint32_t source_count;
    int64_t left;           /* Records to print yet; -1: all. */
    struct signals signals; /* Open for a group. */
};

/** Find the @place in @partition that was typed for @option: start, end, an offset, how long ago, a
 * time. PYR_ERR_INVALID: it is none; else as client_find. */
MUST_CHECK enum pyr_err place_find(struct reach *reach,
                                   struct client_partition *partition,
                                   const char *option,
                                   const char *place,
                                   int64_t *ret_offset,
                                   struct pyr_error *reterr);

/** Begin to read partition @number, @partition, at @offset; -1: where the options say. Gives:
 * client_reader_close for @source->reader. Errors as client_find. */
MUST_CHECK enum pyr_err source_open(struct consumption *consumption,
                                    struct client_partition *partition,
                                    uint32_t number,
                                    int64_t offset,
                                    struct source *source,
                                    struct pyr_error *reterr);

/** Print what @source has, some at most; wait @timeout_ms for the first. PYR_ERR_TIMEOUT: there is
 * none now; PYR_ERR_NOT_FOUND: it is at its end. */
MUST_CHECK enum pyr_err source_print(struct consumption *consumption,
                                     struct source *source,
                                     uint32_t timeout_ms,
                                     struct pyr_error *reterr);

/** Have what was printed arrive, and rest a moment: no partition has anything. */
MUST_CHECK enum pyr_err sources_rest(struct pyr_error *reterr);

/** Read what the group of the options gives, until there were enough or somebody wants an end. */
MUST_CHECK enum pyr_err group_consume(struct consumption *consumption, struct pyr_error *reterr);

/** Print @record of partition @number. */
void record_print(const struct consumption *consumption,
                  uint32_t number,
                  const struct record_view *record);

/** Check that @format is one. PYR_ERR_INVALID names what is not known. */
MUST_CHECK enum pyr_err format_check(const char *format, struct pyr_error *reterr);

/** Tell that the records from @offset to below @offset_end of partition @number are gone. */
void gap_print(const struct consumption *consumption,
               uint32_t number,
               int64_t offset,
               int64_t offset_end);

#endif /* DATA_CONSUME_H */
