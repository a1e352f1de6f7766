/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tables and topics as SQLite virtual tables.
 *
 * Each table or topic is registered as a module of its own name, which SQLite lets a query use as
 * a table without CREATE VIRTUAL TABLE. vtab.c implements the callbacks, and fields.c finds the
 * columns. A struct sql_source (table.c, topic.c) plans and performs the reads.
 *
 * Constraints and limits only reduce what is read. A source may return more rows than match, since
 * SQLite checks every constraint again. A source therefore ignores any constraint that it cannot
 * translate exactly, such as a number that is compared with a key.
 *
 * Memory comes from SQLite's allocator.
 */
#pragma once

#include <sqlite3ext.h>

#include "pyralog.h"

#include "base/bytes.h"
#include "base/err.h"
#include "schema/client/decoder.h"

SQLITE_EXTENSION_INIT3

/* NOLINTNEXTLINE(performance-no-int-to-ptr): SQLite defines this constant as a cast. */
static const sqlite3_destructor_type sql_copy = SQLITE_TRANSIENT;

enum {
    SQL_COLUMNS_MAX = 512,
    SQL_BUILT_INS_MAX = 6,
    SQL_BUILT_IN_NAME_BYTES = 16,
    SQL_JOIN_COLUMNS_MAX = 4,
    SQL_SCHEMAS_MAX = 256,      /* Discovery reads this many versions of a topic's schema. */
    SQL_SCANS_MAX = 64,         /* EXPLAIN measures this many scans of a statement. */
    SQL_VERSIONS_MAX = 16,      /* A result that depends on more tables is not cached. */
    SQL_BOUND_BYTES_MAX = 1000, /* Less than the length at which an index truncates a text. */
};

/* The cost of a request to a node, in rows. */
constexpr int SQL_REQUEST_COST = 50;

/* The notes of a result. The extension has no result, and writes them to SQLite's error log. */
#define SQL_NOTE_HELD_BACK "an open transaction holds back later records; see pyralog txn list"
#define SQL_NOTE_DELETED \
    "the oldest records of '%.64s' were deleted, and some may have been in the range of time"
#define SQL_NOTE_ROUNDED \
    "the field %s has a number that SQL has rounded; the column value has all its digits"
#define SQL_NOTE_CUT                                                                               \
    "the field %s has a text with a NUL, at which SQLite's JSON functions may end it; the column " \
    "value has all of it"
#define SQL_NOTE_MIXED                                                                             \
    "some values of '%.64s' are not JSON, so SELECT * shows value instead of the fields; to read " \
    "the fields, name them and add WHERE json_valid(value)"
#define SQL_NOTE_HIDDEN_FIELD                                                                \
    "the column %s is the record's own, and hides the JSON field of that name; to read the " \
    "field, write value ->> '%s'"

/* The constraints that a plan can use: five comparisons on each of up to three adjacent columns,
 * then LIMIT and OFFSET. For example, `=` on the second column is SQL_COMPARISONS + SQL_EQ. */
enum sql_slot {
    SQL_GT,
    SQL_GE,
    SQL_LT,
    SQL_LE,
    SQL_EQ,
    SQL_COMPARISONS,
    SQL_LIMIT = 3 * SQL_COMPARISONS,
    SQL_OFFSET,
    SQL_SLOTS,
};

/* One way to read a virtual table. */
struct sql_plan {
    int column; /* The first constrained column. For a table, this selects the index. */
    bool is_backward;
    bool is_keys_only;
    bool has_list;       /* The value in the slot SQL_EQ is the whole list of an IN. */
    bool compares_times; /* A constraint has the collation of times.h. */
    /* The value in each slot, or NULL. During planning, only those of literals are known. */
    sqlite3_value *values[SQL_SLOTS];
    /* The remaining fields are set only during planning. */
    const struct sqlite3_index_constraint *terms[SQL_SLOTS];
    const char *method; /* For EXPLAIN, such as "key range". */
    bool is_sorted;     /* The rows come in the order that the query asks for. */
    double rows;
    double cost;
};

/* The equalities of a plan whose values may differ from scan to scan. SQLite passes this struct to
 * execution behind the NUL byte of the plan's description. */
struct sql_join_plan {
    int count;
    int columns[SQL_JOIN_COLUMNS_MAX];
    int arguments[SQL_JOIN_COLUMNS_MAX]; /* The positions of their values in xFilter. */
    uint32_t literal_slots;              /* A bit for each slot whose value never changes. */
    bool has_variable_bound;
    bool is_sorted;
    bool has_list;        /* As in struct sql_plan. */
    bool compares_times;  /* As in struct sql_plan. */
    bool skips_decoding;  /* As in struct sql_cursor. */
    bool reads_headers;   /* As in struct sql_cursor. */
    bool uses_all_fields; /* See sql_uses_all_fields. */
};

/* The repeated scans of one plan (join.c). A cursor has one for each branch of an OR. */
struct sql_join {
    struct sql_join *next;
    const char *description; /* Its address identifies the plan. */
    struct sql_join_plan plan;
    uint64_t cost; /* Of the scans so far, in rows. */
    uint64_t rows_estimated;
    bool was_tried;
    bool has_one_type; /* An earlier scan found no row of another type in the index. */
    size_t bytes;
    size_t row_count;
    struct sql_join_row *newest;
    struct sql_join_row **buckets; /* NULL unless the hash table is complete. */
    bool is_probing; /* The current scan reads the rows with `hash` from the hash table. */
    uint32_t hash;
    struct sql_join_row *current;
};

/* A fact about a table or topic that must survive when its virtual table is reopened. */
struct sql_note {
    struct sql_note *next;
    char *table;
    char *field;       /* A field that a search or `SELECT *` found, or "" for the member below. */
    struct pyr_kv *kv; /* The table, if the application supplied it. */
};

/* The measurements of one scan in a query plan. */
struct sql_scan {
    char step[256]; /* The table and the method, without any value. */
    int plan_id;
    bool is_held_back; /* An open transaction hid the end of a partition. */
    const char *then;  /* For EXPLAIN, if later scans read from memory and are not counted. */
    uint64_t starts;
    uint64_t rows;
    uint64_t rows_estimated;
    uint64_t duration_ns;
};

/* The tables that a statement read, and their versions before it did. */
struct sql_versions {
    bool is_complete; /* False if the result must not be cached. */
    size_t count;
    struct sql_vtab *vtabs[SQL_VERSIONS_MAX];
    uint64_t sums[SQL_VERSIONS_MAX];
};

/* The state of one SQLite connection. */
struct sql_catalog {
    sqlite3 *db;
    struct pyr_client *client; /* May be NULL. */
    enum pyr_level level;
    struct schema_source schema_source; /* If it is zeroed, the registry of `client` is used. */
    struct decoder *decoder;            /* NULL until a row names a schema. */
    sqlite3 *json_db;                   /* A private connection that parses JSON. */
    sqlite3_stmt *json_field;
    sqlite3_stmt *json_valid;
    sqlite3_stmt *json_path;
    uint64_t sample_rows; /* The number of rows from which fields are discovered. */
    const char *wanted;   /* An unknown column to search all rows for, or NULL. */
    char *probe; /* The subquery in the probe that is being compiled (prepare.h), or NULL. */
    struct sql_note *notes;
    size_t note_count;
    uint64_t join_bytes; /* The memory of all hash joins. */
    uint64_t join_bytes_max;
    const struct pyr_sql_options *options; /* NULL in the extension. */
    /* SQLite 3.40 turns `a = x OR a = y COLLATE NOCASE` into `a IN (x, y)`, and loses the
     * collation. With this bug, IN is safe only as long as no statement names a collation. */
    bool has_collation_bug;
    bool lacks_collations;     /* Always false in the extension, which plans without the text. */
    bool is_binary_replaced;   /* BINARY compares times (times.h). Never in the extension. */
    bool is_listing;           /* A statement is being compiled only to list its program. */
    bool is_starting;          /* That statement is about to run, so its plans fix their starts. */
    struct sql_vtab *vtabs;    /* All that are connected. */
    struct sql_watch *watches; /* Of the running statements (time_checks.h). */
    struct sql_comparison *comparisons; /* Those that have a watch. */
    struct sql_starts *starts;          /* Of the running statements (starts.h). */
    bool has_read_rows;                 /* A scan has returned a row since the starts were fixed. */
    uint64_t generation; /* Incremented when a virtual table is closed or replaced. */
    int cursor_count;    /* Of all virtual tables. */
    /* The remaining fields describe the current statement. The extension uses only `scans` and
     * those for notes, to log each note once. */
    /* SQLite offers the parts of `(a, b) IN (SELECT ...)` as plain equalities. If a plan uses one,
     * SQLite compares it without the subquery's affinity, and misses numeric texts. */
    bool may_have_row_value_in;
    enum pyr_err err;   /* The code of the latest error in a virtual table. */
    uint8_t plan_count; /* Makes the IDs of otherwise equal plans differ. */
    bool is_timed;
    size_t scan_count;
    struct sql_scan scans[SQL_SCANS_MAX];
    struct sql_versions versions;
    /* By column: the field that is hidden by a built-in column which the statement has read, or
     * "". */
    char hidden_fields[SQL_BUILT_INS_MAX][SQL_BUILT_IN_NAME_BYTES];
    char rounded_field[64];   /* The first field whose number the statement has rounded, or "". */
    char cut_field[64];       /* The same for a text that a JSON function has cut at a NUL. */
    char trimmed_topic[64];   /* The first topic that needs SQL_NOTE_DELETED, or "". */
    char mixed_table[64];     /* The first table or topic that needs SQL_NOTE_MIXED, or "". */
    bool defers_new_fields;   /* The session can still drop its rows and start over (fields.h). */
    bool has_new_fields;      /* `SELECT *` has met a field that its columns lack. */
    bool has_schemaless_rows; /* `SELECT *` has met a row that has none of the known schemas. */
    struct sql_advisor *advisor; /* NULL between statements. */
};

struct sql_column {
    char *name;
    bool is_field;                    /* False for a built-in column. */
    bool is_hidden;                   /* `SELECT *` leaves the field out. */
    bool is_provisional;              /* Only an index has named the field so far. */
    const struct pyr_kv_index *index; /* The secondary index on the field, or NULL. */
    char hidden_field
        [SQL_BUILT_IN_NAME_BYTES]; /* A field with this built-in column's name, or "". */
};

struct sql_vtab {
    sqlite3_vtab base;
    struct sql_vtab *next; /* In the catalog. */
    struct sql_catalog *catalog;
    const struct sql_source *source;
    char *name;
    struct pyr_kv *kv;          /* NULL for a topic. */
    struct client_topic *topic; /* NULL if the application supplied `kv`. */
    uint32_t definition_crc;    /* Covers the topic's ID and its indexes. */
    bool is_compacted;
    bool has_schemas; /* A row was decoded. A secondary index does not see such rows. */
    int cursor_count;
    struct sql_cursor *opened; /* The newest cursor, until any cursor starts or closes. */
    bool has_wanted;           /* The search for sql_catalog.wanted has succeeded. */
    bool shows_value;  /* `SELECT *` includes the value, because the fields do not cover it. */
    bool hides_fields; /* `SELECT *` leaves out the fields, because some values are not JSON. */
    /* The column at which `SELECT *` checks a row for new fields. It is 0 if no check is needed,
     * because the value is shown or the user has listed the fields. */
    int checked_column;
    int new_field_count; /* The notes that those checks have added. */
    int schema_count;
    int32_t schema_ids[SQL_SCHEMAS_MAX]; /* The schemas whose fields are all columns. */
    int column_count;
    struct sql_column columns[SQL_COLUMNS_MAX];
};

struct sql_cursor {
    sqlite3_vtab_cursor base;
    struct sql_vtab *vtab;
    struct sql_plan plan;
    uint64_t limit; /* The number of rows that the query is expected to need; 0 if unknown. */
    struct sql_scan *scan; /* May be NULL. */
    struct sql_join *joins;
    struct sql_join *join; /* The element of `joins` for the current plan. */
    bool is_discovering;   /* The rows are read only to learn their fields. */
    bool skips_remote;     /* Leave out the records that are only in the object store. */
    bool has_skipped;
    bool skips_decoding; /* The plan needs neither keys nor values. */
    bool reads_headers;
    bool checks_fields; /* The cursor serves a `SELECT *`. */
    /* The current row. `integers` is indexed by column. */
    bool is_end;
    bool is_json;      /* The value has been validated. */
    int32_t schema_id; /* Of the value, or 0. */
    struct bytes key;
    struct bytes value;
    struct bytes headers; /* A JSON object, in `header_text`. Set only if `reads_headers`. */
    sqlite3_str *header_text;
    int64_t integers[3];
    const struct pyr_record *record; /* For its headers; NULL in a table. */
    struct outbuf decoded[FIELD_KIND_COUNT];
    /* The state of the source, of sql_source.state_bytes. Zeroed when the cursor is opened. */
    void *state;
};

/* The operations of one kind of virtual table. */
struct sql_source {
    /* The built-in columns, NULL-terminated. All but key, value and headers are integers. */
    const char *const *columns;
    int key_column;     /* The value is the next column. */
    int headers_column; /* -1 if there is none. */
    const char *primary_key;
    size_t state_bytes;
    /* Choose the cheapest plan for the constraints in @info. */
    struct sql_plan (*plan)(struct sql_vtab *vtab, sqlite3_index_info *info);
    /* Estimate the number of rows that @plan reads. */
    double (*estimate)(struct sql_vtab *vtab, const struct sql_plan *plan);
    /* Start the cursor's plan, whose values are valid only during this call. */
    enum pyr_err (*start)(struct sql_cursor *cursor, struct pyr_error *reterr);
    /* Move to the first or next row, or set is_end. */
    enum pyr_err (*next)(struct sql_cursor *cursor, struct pyr_error *reterr);
    void (*end)(struct sql_cursor *cursor);
    /* Get the sum of the partitions' versions, which grows whenever the rows change. Returns false
     * if it is unknown. */
    bool (*version)(struct sql_vtab *vtab, uint64_t *ret_sum);
};

extern const struct sql_source sql_table_source;
extern const struct sql_source sql_topic_source;

/** Fix the starts (starts.h) of the partitions of the topic @vtab that a scan with the constraints
 * in @info may read. Returns false if memory runs out. */
bool sql_topic_fix_starts(struct sql_vtab *vtab, sqlite3_index_info *info);

/** Return the bytes of @value, which is a text. They are empty if memory runs out. */
static inline struct bytes sql_text_of(sqlite3_value *value)
{
    const uint8_t *text = sqlite3_value_text(value);

    return (struct bytes){text, text ? (size_t)sqlite3_value_bytes(value) : 0};
}

/** Prepare the zeroed @catalog for use with @db. The caller must call sql_catalog_deinit after
 * closing @db, even after an error. */
enum pyr_err sql_catalog_init(struct sql_catalog *catalog, sqlite3 *db, struct pyr_error *reterr);

/** Free the resources of @catalog, except its client. */
void sql_catalog_deinit(struct sql_catalog *catalog);

/** Register or replace the virtual table @name, which reads @kv, or else the table or topic whose
 * name is @name up to the first colon. */
enum pyr_err sql_catalog_add(struct sql_catalog *catalog,
                             const char *name,
                             struct pyr_kv *kv,
                             struct pyr_error *reterr);

/** Register all tables and topics again. Their columns are discovered at their next use. */
enum pyr_err sql_catalog_refresh(struct sql_catalog *catalog, struct pyr_error *reterr);

/** Check that @vtab's topic was not recreated and has the same indexes, and learn of new
 * partitions. Returns PYR_ERR_CLOSED if @vtab is out of date. */
enum pyr_err sql_vtab_check(struct sql_vtab *vtab, struct pyr_error *reterr);

/** Return whether a plan may use the constraint @index of @info: it is certain to compare texts
 * byte by byte or as times, and SQLite's own comparison stays right if it is used. */
bool sql_can_use_constraint(const struct sql_vtab *vtab, sqlite3_index_info *info, int index);

/** Put the usable comparisons on @column into the slots of @plan. Returns whether there are any. */
bool sql_plan_add_column(const struct sql_vtab *vtab,
                         struct sql_plan *plan,
                         sqlite3_index_info *info,
                         int column);

/** Return the note on @field of @table. If there is none, add it if @creates and it fits, and
 * otherwise return NULL. */
struct sql_note *sql_catalog_note(struct sql_catalog *catalog,
                                  const char *table,
                                  const char *field,
                                  bool creates);

/** Forget the scans and the notes of the previous statement. */
void sql_clear_notes(struct sql_catalog *catalog);

/** Report a row that was read outside SQLite's loop. Returns PYR_ERR_CANCELED to cancel. */
enum pyr_err sql_report_progress(struct sql_catalog *catalog,
                                 uint64_t rows,
                                 uint64_t rows_estimated,
                                 struct pyr_error *reterr);

/** Report the progress of the largest scan of the catalog @ctx, and return whether the application
 * wants the statement to stop. */
bool sql_is_canceled(void *ctx);

/** Read the first or the next row of @cursor's plan from its source. */
enum pyr_err sql_cursor_read(struct sql_cursor *cursor, bool is_first, struct pyr_error *reterr);

/** Replace the key and the value of the current row with JSON, if they name a schema. Fails only if
 * the registry does not respond or denies access, or memory runs out. */
enum pyr_err sql_cursor_decode(struct sql_cursor *cursor, struct pyr_error *reterr);

/** Set the `headers` of @cursor from its current record. */
enum pyr_err sql_cursor_format_headers(struct sql_cursor *cursor, struct pyr_error *reterr);

/** Write the key of the current row, or its partition and offset, to @out. */
void sql_cursor_name_row(const struct sql_cursor *cursor, struct strbuf *out);

/** Set @reterr to why @column, a field, cannot be read from the current row, which is not JSON. */
void sql_cursor_explain(struct sql_cursor *cursor, int column, struct pyr_error *reterr);

/** Return @column, which is not `value` or `headers`, of the current row, or NULL if it is
 * malformed or memory runs out. The result is valid until the next call or row. */
sqlite3_value *sql_cursor_value(struct sql_cursor *cursor, int column);

/** Add a note if SQLite's JSON functions would round a number or cut a text in @json, which is the
 * current value of @field in @vtab. */
void sql_note_conversion(const struct sql_vtab *vtab, const char *field, struct bytes json);

/** Return SQLITE_ERROR if the value of the current row is neither NULL nor JSON. */
int sql_cursor_validate(struct sql_cursor *cursor);

/** SQLite's callback xColumn: return @column of the current row through @context. */
int sql_cursor_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column);

/** Fill the zeroed @join, and request its values in @info after those of @plan. */
void sql_join_plan(const struct sql_vtab *vtab,
                   struct sql_plan *plan,
                   sqlite3_index_info *info,
                   struct sql_join_plan *join);

/** Return the plan that follows the @description which xFilter receives. */
struct sql_join_plan sql_join_plan_of(const char *description);

/** Set cursor->join for the arguments of xFilter, and decide whether to probe a hash table. */
enum pyr_err sql_join_start(struct sql_cursor *cursor,
                            const char *description,
                            sqlite3_value **values,
                            struct pyr_error *reterr);

/** Move to the first or next row of a probe, or set is_end. */
void sql_join_next(struct sql_cursor *cursor);

/** Free the joins of @cursor. */
void sql_join_free(struct sql_cursor *cursor);

/** Make SQLite recompile each statement before it next runs. */
void sql_catalog_replan(struct sql_catalog *catalog);

/** Pass @error to SQLite through @message, and return the status for the callback. */
int sql_report(struct sql_catalog *catalog, const struct pyr_error *error, char **message);

/** Return PYR_ERR_NO_MEMORY, with a message in @reterr. */
enum pyr_err sql_no_memory(struct pyr_error *reterr);
