/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state behind pyralog/arrow.h. A *field* is the key or the value of a record.
 *
 * Invariants:
 *   ARW-2  each record of the range becomes a row that holds all of its data, or causes an error
 */
#pragma once

#include "arrow/columns.h"
#include "arrow/source.h"
#include "schema/client/decoder.h"

/* The columns without a parent, in their order. */
enum arrow_root {
    ROOT_PARTITION,
    ROOT_OFFSET,
    ROOT_VERSION,
    ROOT_TIMESTAMP,
    ROOT_KEY,
    ROOT_HEADERS,
    ROOT_TYPE,
    ROOT_ERROR,
    ROOT_RAW_KEY,
    ROOT_RAW_VALUE,
    ROOT_VALUE,
    ROOT_COUNT
};

/* Reads records, and decodes their fields. */
struct arrow_scan {
    struct arrow_cursor cursor;
    struct decoder *decoder; /* NULL without a client. */
    struct region tree;      /* The last JSON value. */
    struct outbuf joined;    /* The last value whose start was in a header. */
};

/* What pyr_arrow_prepare has found out about the keys, or about the values. */
struct field_survey {
    bool was_seen;      /* A record has had such a field that is not null. */
    bool is_decoded;    /* The column holds decoded fields, and not their bytes. */
    bool has_asked;     /* The registry has been asked for the versions of the subject. */
    bool has_its_types; /* The columns hold all of those, and a record has used one. */
};

struct pyr_arrow {
    struct arrow_source source;
    struct api_handle handle;
    struct columns columns;
    struct column *roots[ROOT_COUNT]; /* NULL for a column that the result does not have. */
    struct field_survey fields[FIELD_KIND_COUNT];
    struct arrow_scan scan; /* For pyr_arrow_prepare. */
    bool has_checked_keys;  /* The registry has been asked whether the keys have a subject. */
    bool is_prepared;
    _Atomic unsigned reader_count;
};

/** Return the bytes of the field @kind of @record. */
static inline struct bytes arrow_field_of(const struct pyr_record *record, enum field_kind kind)
{
    return kind == FIELD_KEY ? (struct bytes){record->key, record->key_bytes}
                             : (struct bytes){record->value, record->value_bytes};
}

/** Return the column of the field @kind. */
static inline struct column *arrow_column_of(const struct pyr_arrow *arrow, enum field_kind kind)
{
    return arrow->roots[kind == FIELD_KEY ? ROOT_KEY : ROOT_VALUE];
}

/** Prepare the zeroed @scan. Even after a failure, the caller must call arrow_scan_close. */
enum pyr_err arrow_scan_open(struct arrow_scan *scan,
                             const struct arrow_source *source,
                             struct pyr_error *reterr);

/** Free the memory of @scan, which may be zeroed or closed. */
void arrow_scan_close(struct arrow_scan *scan);

/* A field that is ready to be sent to sinks. It is valid until the next call with its scan. */
struct arrow_field {
    const struct json_node *tree; /* If it is JSON. Otherwise it has the members below. */
    const struct layout *layout;
    int32_t id;
    struct bytes data;
};

/** Return whether the field @kind of @record names a schema, or is a value that starts like a JSON
 * object. */
bool arrow_field_is_encoded(const struct arrow_scan *scan,
                            const struct pyr_record *record,
                            enum field_kind kind);

/** Parse the field @kind of @record, which is not null, or find its schema. Fails with
 * PYR_ERR_INVALID if the record is to blame. @reterr must not be NULL. */
enum pyr_err arrow_field_open(struct arrow_scan *scan,
                              const struct pyr_record *record,
                              enum field_kind kind,
                              struct arrow_field *ret_field,
                              struct pyr_error *reterr);

/** Send @field to @sink. Fails like arrow_field_open. */
enum pyr_err arrow_field_read(const struct arrow_field *field,
                              struct sink *sink,
                              struct pyr_error *reterr);

/** Fail with PYR_ERR_INVALID unless pyr_arrow_prepare is done. */
enum pyr_err arrow_check_prepared(const struct pyr_arrow *arrow, struct pyr_error *reterr);

/** Add the columns that every result of the kind of @arrow has. Fails only without memory. */
enum pyr_err arrow_add_roots(struct pyr_arrow *arrow, struct pyr_error *reterr);
