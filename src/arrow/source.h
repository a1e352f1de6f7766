/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where the records come from: fixed ranges of a topic, or a scan of a table. A cursor reads one
 * partition after another, so its memory does not depend on their number.
 */
#pragma once

#include "client/api.h"
#include "pyralog/arrow.h"

/* Set the fields up to `options`, and zero the rest. */
struct arrow_source {
    struct io *io;
    struct pyr_client *client; /* May be NULL for a table. */
    struct pyr_kv *kv;         /* NULL for a topic. */
    char name[TOPIC_NAME_BYTES_MAX + 1];
    struct pyr_arrow_options options; /* Its `ranges` are valid only until they are resolved. */

    struct client_topic *topic;
    struct pyr_arrow_range *ranges;
    struct log_id *logs; /* For each range. They tell a topic from a later one of the same name. */
    size_t range_count;
};

/* Set `source`, and zero the rest. */
struct arrow_cursor {
    const struct arrow_source *source;
    struct pyr_kv_reader *kv_reader;
    struct pyr_record entry; /* The current entry of a table, with its version as the offset. */
    struct pyr_consumer *consumer;
    size_t range_count; /* The number of ranges that have begun. */
    bool has_more;      /* The last of them has records beyond `batch`. */
    struct pyr_batch batch;
    size_t next; /* In `batch`. */
};

/** Look up the offsets of the ranges and times in the options of a topic's @source. */
enum pyr_err arrow_source_resolve(struct arrow_source *source, struct pyr_error *reterr);

/** Free what arrow_source_resolve has taken, even if it failed. */
void arrow_source_free(struct arrow_source *source);

/** Return the next record, which is valid until the next call, or NULL at the end. If records were
 * deleted, fail once with PYR_ERR_OUT_OF_RANGE, and describe the gap in `batch`. */
enum pyr_err arrow_cursor_next(struct arrow_cursor *cursor,
                               const struct pyr_record **ret_record,
                               struct pyr_error *reterr);

/** Put the position of @record, which @cursor returned last, before the message of @error. */
void arrow_cursor_blame(const struct arrow_cursor *cursor,
                        const struct pyr_record *record,
                        struct pyr_error *error);

/** Free the memory of @cursor. */
void arrow_cursor_close(struct arrow_cursor *cursor);
