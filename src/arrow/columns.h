/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The columns of a result, which form trees: a struct has its fields as children, a list its item,
 * and a map a struct of its key and its value.
 *
 * A column starts without a type, and is widened to hold each type and value that it is shown. If
 * no Arrow type holds them all, the column holds their JSON text. columns_freeze ends that, and the
 * columns never change again.
 *
 * A parent comes before its children in the list of all columns, so a loop can replace recursion.
 */
#pragma once

#include "arrow/arrow_limits.h"
#include "schema/codec/sink.h"

enum column_kind {
    COLUMN_UNKNOWN, /* Only before columns_freeze. */
    COLUMN_BOOLEAN,
    COLUMN_INT32,
    COLUMN_INT64,
    COLUMN_FLOAT,
    COLUMN_DOUBLE,
    COLUMN_UINT64,
    COLUMN_DECIMAL,
    COLUMN_DATE,
    COLUMN_TIME,
    COLUMN_TIMESTAMP,
    COLUMN_LOCAL_TIMESTAMP,
    COLUMN_DURATION,
    COLUMN_STRING,
    COLUMN_BINARY,
    COLUMN_JSON,
    COLUMN_STRUCT,
    COLUMN_LIST,
    COLUMN_MAP,
    COLUMN_KIND_COUNT
};

struct column_kind_info {
    const char *name;   /* For messages. */
    const char *format; /* Arrow's, with ? in place of the unit of time. */
    uint8_t cell_bytes; /* The size of one value, or of its start if it has text or items. */
};

extern const struct column_kind_info column_kinds[COLUMN_KIND_COUNT];

struct column_type {
    enum column_kind kind;
    uint32_t scale;  /* The digits after the point, in a decimal or in seconds. */
    uint32_t digits; /* The digits before the point, in a decimal. */
};

struct column {
    struct column_type type;
    struct bytes name; /* Has no NUL. */
    struct column *parent;
    struct column *child; /* The first one. */
    struct column *sibling;
    struct column *next; /* In the list of all columns. */
    uint32_t index;      /* In that list. */
    uint32_t depth;
    uint32_t child_count;
    bool has_large_integer; /* It has been shown an integer that a double cannot hold. */

    /* Set by columns_freeze. A slot is a position among the exported columns, in which siblings are
     * adjacent. */
    uint32_t descendant_count;
    uint32_t slot;
    uint32_t child_slot; /* That of its first child. */
};

/* Set the `io` and `bytes_max` of `region`, and zero the rest. Clearing the region frees it. */
struct columns {
    struct region region;
    struct column *first;
    struct column *last;
    uint32_t count;
    /* Set by columns_freeze. */
    const struct column *flattened; /* A struct whose fields are exported in its place, or NULL. */
    uint32_t top_count;             /* The number of exported columns without an exported parent. */
};

/** Return whether the cells of @kind are positions in a text. */
static inline bool column_has_text(enum column_kind kind)
{
    return kind >= COLUMN_STRING && kind <= COLUMN_JSON;
}

/** Return whether a column of @kind has children. */
static inline bool column_is_nested(enum column_kind kind)
{
    return kind >= COLUMN_STRUCT;
}

/** Add a column without a parent, or return NULL if memory runs out. */
struct column *columns_add(struct columns *columns, const char *name, struct column_type type);

/** Return the child of @parent that is called @name, or NULL. The search begins after @previous,
 * which is a child or NULL. */
struct column *column_find_child(const struct column *parent,
                                 const struct column *previous,
                                 struct bytes name);

/** Return the child @name of the nested column @parent, after adding it if necessary. If that would
 * exceed a limit, make @parent hold JSON text, and return NULL. */
struct column *columns_get_child(struct columns *columns, struct column *parent, struct bytes name);

/** Widen @column so that it also holds @type. A list or a map gets its children. */
void columns_widen(struct columns *columns, struct column *column, struct column_type type);

/** Widen @column so that it also holds all values of @type. Fails only without memory. */
enum pyr_err columns_add_type(struct columns *columns,
                              struct column *column,
                              const struct layout_type *type,
                              struct pyr_error *reterr);

/** End all changes. If @value is a struct, its fields are exported in its place, and other columns
 * with their names get more underscores. Fails if memory has run out at any time. */
enum pyr_err columns_freeze(struct columns *columns,
                            const struct column *value,
                            struct pyr_error *reterr);

/** Return the type of column for an event of @kind, whose layout is @type or NULL. */
struct column_type column_type_of(enum event_kind kind, const struct layout_type *type);

/** Return whether the Avro union @type, which may be NULL, has several branches besides null. It
 * then becomes a struct, with a field for each of them. */
bool column_union_is_struct(const struct layout_type *type);
