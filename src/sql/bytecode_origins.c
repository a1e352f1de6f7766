/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds the origins of values (time_checks.h).
 *
 * Each step of a computation wraps the query of its input in another one. The values are JSON in
 * the column j, which keeps all digits of a number. The limit without an end keeps SQLite from
 * merging the queries, which would compute each j several times.
 */
#include "sql/bytecode.h"

/* The SQL value of j, and that value if it is JSON. */
#define VALUE_OF_J "(j ->> '$')"
#define JSON_OF_J  "iif(json_valid" VALUE_OF_J ", " VALUE_OF_J ", NULL)"

enum { LOCAL_SAMPLE_ROWS = 100 };

struct sql_origin sql_origin_of(const struct program *program, const struct flow *flow, int index)
{
    return ((const struct sql_origin *)program->origins.data)[flow->origins[index]];
}

/* Add @origin to @flow. The program takes over its query. */
static void add_origin(struct program *program, struct flow *flow, struct sql_origin origin)
{
    struct sql_origin *added =
        sql_element_at(program, &program->origins, program->origin_count, sizeof origin);

    if (!added) {
        sqlite3_free(origin.query);
        return;
    }
    *added = origin;
    flow->origins[flow->origin_count++] = program->origin_count++;
}

/* Like add_origin, with @query instead, which is NULL if memory has run out. */
static void add_query(struct program *program,
                      struct flow *flow,
                      struct sql_origin origin,
                      char *query)
{
    if (!query) {
        program->err = sql_no_memory(program->error);
        return;
    }
    origin.query = query;
    add_origin(program, flow, origin);
}

/* Add `SELECT @value FROM (the query of @origin) @join` to @flow. */
static void add_step(struct program *program,
                     struct flow *flow,
                     struct sql_origin origin,
                     const char *value,
                     const char *join)
{
    /* A key or a whole value need not be JSON. */
    const char *input =
        origin.query ? origin.query : "SELECT iif(json_valid(?1), ?1, json_quote(?1)) AS j";

    add_query(
        program, flow, origin,
        value ? sqlite3_mprintf("SELECT %s AS j FROM (%s LIMIT -1 OFFSET 0)%s", value, input, join)
              : nullptr);
}

void sql_append_literal(sqlite3_str *text, const struct flow *flow)
{
    sqlite3_str_appendf(text, flow->traits & SQL_IS_NUMBER ? "%s" : "%Q", flow->literal);
}

struct flow sql_flow_of_column(struct program *program, const struct sql_vtab *vtab, int column)
{
    struct flow flow = {.traits = 0};

    add_origin(program, &flow, (struct sql_origin){vtab, column, .path = ""});
    return flow;
}

/* -- Local tables -- */

/* Return the text that @query selects, or NULL. This frees @query. The caller frees the text. */
static char *select_text(const struct program *program, char *query)
{
    sqlite3_stmt *statement = nullptr;
    char *text = nullptr;

    if (query &&
        sqlite3_prepare_v2(program->catalog->db, query, -1, &statement, nullptr) == SQLITE_OK &&
        sqlite3_step(statement) == SQLITE_ROW && sqlite3_column_text(statement, 0)) {
        text = sqlite3_mprintf("%s", sqlite3_column_text(statement, 0));
    }
    (void)sqlite3_finalize(statement);
    sqlite3_free(query);
    return text;
}

struct flow sql_flow_of_local(struct program *program,
                              const struct program_cursor *cursor,
                              int index)
{
    /* A table without a rowid is stored as an index, and a virtual generated column not at all. */
    static const char find_column[] =
        "SELECT printf('\"%%w\" AS c FROM \"%%w\".\"%%w\"', column, db, tbl_name) FROM ("
        "SELECT db, tbl_name, coalesce((SELECT i.name FROM pragma_index_xinfo(s.name, db) i WHERE "
        "seqno = n), "
        "(SELECT t.name FROM pragma_table_xinfo(s.name, db) t WHERE hidden != 2 LIMIT %d, 1)) AS "
        "column "
        "FROM (SELECT %Q AS db, %d AS n), \"%w\".sqlite_schema s WHERE rootpage = %d) WHERE column "
        "NOT NULL";
    struct flow flow = {.traits = 0};

    /* The extension leaves a statement alone if it reads only the application's tables. */
    if (!program->reads_cluster && !program->catalog->options) {
        return flow;
    }
    char *database =
        cursor->database == 1
            ? sqlite3_mprintf("temp")
            : select_text(program,
                          sqlite3_mprintf("SELECT name FROM pragma_database_list WHERE seq = %d",
                                          cursor->database));
    char *source = database
                       ? select_text(program, sqlite3_mprintf(find_column, index, database, index,
                                                              database, cursor->root_page))
                       : nullptr;
    if (source) {
        add_query(program, &flow, (struct sql_origin){.path = ""},
                  sqlite3_mprintf("SELECT json_quote(iif(typeof(c) = 'blob', NULL, c)) AS j FROM "
                                  "(SELECT %s LIMIT %d)",
                                  source, LOCAL_SAMPLE_ROWS));
    }
    sqlite3_free(source);
    sqlite3_free(database);
    return flow;
}

/* -- Computed values -- */

struct flow sql_flow_at_path(struct program *program, struct flow json, struct flow path)
{
    struct flow flow = {.traits = 0};
    sqlite3_str *text = sqlite3_str_new(nullptr);

    sqlite3_str_appendall(text, JSON_OF_J " -> ");
    sql_append_literal(text, &path);
    char *value = sqlite3_str_finish(text);
    for (int index = 0; index < json.origin_count; index++) {
        struct sql_origin origin = sql_origin_of(program, &json, index);
        bool is_whole_column = origin.vtab && !origin.query && !origin.path[0] &&
                               !origin.vtab->columns[origin.column].is_field;
        if (is_whole_column && !(path.traits & SQL_IS_NUMBER)) { /* This is faster than a query. */
            origin.path = path.literal;
            add_origin(program, &flow, origin);
        } else {
            add_step(program, &flow, origin, value, "");
        }
    }
    sqlite3_free(value);
    return flow;
}

struct flow sql_flow_through(struct program *program,
                             struct flow flow,
                             const char *before,
                             const char *after)
{
    struct flow results = {.traits = 0};
    char *value = sqlite3_mprintf("json_quote(%s" VALUE_OF_J "%s)", before, after);

    for (int index = 0; index < flow.origin_count; index++) {
        add_step(program, &results, sql_origin_of(program, &flow, index), value, "");
    }
    sqlite3_free(value);
    return results;
}

struct flow sql_flow_of_members(struct program *program,
                                const struct program_cursor *cursor,
                                int column)
{
    static const char *const values[] = {"json_quote(e.key)", "json_quote(e.value)", nullptr,
                                         "json_quote(e.atom)"};
    struct flow json = cursor->json;
    struct flow flow = {.traits = column > 0 ? json.traits & SQL_IS_HEADER : 0};
    char join[128];

    if (column >= (int)COUNT_OF(values) || !values[column]) {
        return (struct flow){.traits = 0};
    }
    if (column > 0) {
        sql_watch_conversion(program, json, SQL_CONVERTS_CONTENTS);
    }
    if (json.origin_count == 0 && json.literal) {
        add_query(program, &json, (struct sql_origin){.path = ""},
                  sqlite3_mprintf("SELECT json_quote(%Q) AS j", json.literal));
    }
    sqlite3_snprintf(sizeof join, join, ", %s(" JSON_OF_J ") e", cursor->json_function);
    for (int index = 0; index < json.origin_count; index++) {
        add_step(program, &flow, sql_origin_of(program, &json, index), values[column], join);
    }
    return flow;
}

/* Return whether the table-valued @function appears as @name in the bytecode of @db. */
static bool is_listed_as(sqlite3 *db, const char *function, const char *name)
{
    sqlite3_stmt *listing = nullptr;
    char text[64];
    bool is_listed = false;

    sqlite3_snprintf(sizeof text, text, "EXPLAIN SELECT 1 FROM %s(1)", function);
    (void)sqlite3_prepare_v2(db, text, -1, &listing, nullptr);
    while (listing && !is_listed && sqlite3_step(listing) == SQLITE_ROW) {
        const char *p4 = (const char *)sqlite3_column_text(listing, 5);
        is_listed = p4 && strcmp(p4, name) == 0;
    }
    (void)sqlite3_finalize(listing);
    return is_listed;
}

const char *sql_find_json_function(const struct program *program, const char *name)
{
    static const char *const functions[] = {"json_each", "json_tree"};

    for (size_t index = 0; index < COUNT_OF(functions); index++) {
        if (is_listed_as(program->catalog->db, functions[index], name)) {
            return functions[index];
        }
    }
    return nullptr;
}

void sql_watch_conversion(struct program *program, struct flow json, enum sql_conversion conversion)
{
    if (conversion == SQL_CONVERTS_CONTENTS) { /* The JSON may be in a string. */
        json = sql_flow_at_path(program, json, (struct flow){.literal = "$"});
    }
    for (int index = 0; index < json.origin_count; index++) {
        const struct sql_origin origin = sql_origin_of(program, &json, index);
        if (!origin.vtab) {
            continue;
        }
        struct sql_watch *watch = sql_watch_origin(&origin);
        if (!watch) {
            program->err = sql_no_memory(program->error);
            return;
        }
        watch->conversion = MAX(watch->conversion, conversion);
    }
}
