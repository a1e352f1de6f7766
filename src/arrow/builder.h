/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds one record batch after another, for frozen columns.
 *
 * Each column has a vector of cells. The vector of a struct's field is filled up with nulls only
 * when it gets its next value, so a missing field costs nothing until then.
 */
#pragma once

#include "arrow/columns.h"

struct vector {
    size_t count;
    size_t child_count; /* During arrow_builder_clear_row: the cells that each child may keep. */
    struct outbuf validity; /* One byte for each cell, which is 0 for a null. */
    struct outbuf cells;    /* Values, or the 32-bit starts of texts or of lists in the child. */
    struct outbuf text;
};

/* A record, list or map that has not ended. */
struct builder_level {
    const struct column *column;
    const struct column *previous; /* The field that was filled last, or NULL. */
};

struct arrow_builder {
    struct sink sink;
    struct io *io;
    const struct columns *columns;
    struct vector *vectors; /* By the index of their columns. */
    size_t row_count;       /* Including the current row. */
    size_t bytes;           /* About the size of the batch; see ARROW_BATCH_BYTES. */
    size_t row_start_bytes;

    /* The current value. */
    const struct column *root;
    const struct layout_type *root_type; /* That of its first event. */
    struct builder_level levels[ARROW_DEPTH_MAX + 1];
    uint32_t depth;
    struct json_sink json; /* Writes a column of JSON text. */
    uint32_t text_depth;   /* The records, lists and maps that have not ended in that text. */
};

/** Prepare @builder. Even after a failure, the caller must call arrow_builder_free. */
enum pyr_err arrow_builder_init(struct arrow_builder *builder,
                                struct io *io,
                                const struct columns *columns,
                                struct pyr_error *reterr);

/** Free the memory of @builder, which may be zeroed. */
void arrow_builder_free(struct arrow_builder *builder);

/** Begin a row, in which all columns are null. */
void arrow_builder_add_row(struct arrow_builder *builder);

/** Return the sink that sets the column @root, which has no parent, in the current row. It fails
 * with PYR_ERR_INVALID if the value does not fit, or with PYR_ERR_TOO_LARGE. A lack of memory may
 * be reported only by arrow_builder_finish. */
struct sink *arrow_builder_sink(struct arrow_builder *builder, const struct column *root);

/** Make all columns of the current row null again, also after a failure of the sink. Fails if
 * memory has run out. */
enum pyr_err arrow_builder_clear_row(struct arrow_builder *builder, struct pyr_error *reterr);

/** Give each vector as many cells as its parent needs. Fails only without memory. */
enum pyr_err arrow_builder_finish(struct arrow_builder *builder, struct pyr_error *reterr);

/** Remove all rows, but keep the memory. */
void arrow_builder_clear(struct arrow_builder *builder);

/** Return where the next cell of @column would start, in its text or in its child. */
static inline uint32_t arrow_builder_next_start(const struct arrow_builder *builder,
                                                const struct column *column)
{
    return (uint32_t)(column->child ? builder->vectors[column->child->index].count
                                    : builder->vectors[column->index].text.count);
}

/** Return whether the cells of a column of @kind are starts. */
static inline bool arrow_builder_has_starts(enum column_kind kind)
{
    return column_has_text(kind) || kind == COLUMN_LIST || kind == COLUMN_MAP;
}
