/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/text.h"

#include <ctype.h>

#include "base/strbuf.h"
#include "sql/time_checks.h"
#include "trace/query_log.h"

enum { TABLE_NAME_BYTES = 256 };

bool sql_is_keyword(const char *token, const char *end, const char *word)
{
    return (size_t)(end - token) == strlen(word) &&
           sqlite3_strnicmp(token, word, (int)(end - token)) == 0;
}

bool sql_names_collation(const char *text)
{
    for (const char *token = text, *end = text; token[0]; token = end) {
        (void)query_skip_token(&end);
        if (sql_is_keyword(token, end, "COLLATE")) {
            return true;
        }
    }
    return false;
}

static bool has_star(const char *text)
{
    bool starts_column = false;

    for (const char *token = text, *end = text; token[0]; token = end) {
        if (query_skip_token(&end) == QUERY_BLANK) {
            continue;
        }
        if (starts_column && token[0] == '*') {
            return true;
        }
        starts_column = sql_is_keyword(token, end, "SELECT") || sql_is_keyword(token, end, "ALL") ||
                        sql_is_keyword(token, end, "DISTINCT") || token[0] == ',' ||
                        sql_is_keyword(token, end, ".");
    }
    return false;
}

bool sql_is_running_star(sqlite3 *db)
{
    for (sqlite3_stmt *statement = sqlite3_next_stmt(db, nullptr); statement;
         statement = sqlite3_next_stmt(db, statement)) {
        const char *text = sqlite3_stmt_busy(statement) ? sqlite3_sql(statement) : nullptr;
        if (text && has_star(text)) {
            return true;
        }
    }
    return false;
}

/* Return whether a parenthesis after this token starts the arguments of a function. */
static bool is_function_name(const char *token, const char *end)
{
    const bool is_word = isalpha((unsigned char)token[0]);
    return is_word && (!sqlite3_keyword_check(token, (int)(end - token)) ||
                       sql_is_keyword(token, end, "REPLACE"));
}

bool sql_has_row_value_in(const char *text)
{
    struct {
        bool is_call;
        bool has_comma;
    } levels[SQL_DEPTH_MAX + 1] = {}; /* For each level of parentheses. */

    bool follows_function = false;
    bool follows_row = false;
    int depth = 0;

    for (const char *token = text, *end = text; token[0]; token = end) {
        if (query_skip_token(&end) == QUERY_BLANK) {
            continue;
        }
        if ((follows_row && sql_is_keyword(token, end, "IN")) || depth == SQL_DEPTH_MAX) {
            return true;
        }
        /* A row value keeps its meaning in further parentheses. */
        follows_row =
            token[0] == ')' && !levels[depth].is_call && (levels[depth].has_comma || follows_row);
        if (token[0] == '(') {
            depth++;
            levels[depth].is_call = follows_function;
            levels[depth].has_comma = false;
        } else if (token[0] == ')') {
            depth -= depth > 0;
        } else if (token[0] == ',') {
            levels[depth].has_comma = true;
        }
        follows_function = is_function_name(token, end);
    }
    return false;
}

/* -- Table names -- */

/* Return the start of the first token at or after @at that is not blank. */
static const char *skip_blanks(const char *at)
{
    const char *token = at;
    while (at[0] && query_skip_token(&at) == QUERY_BLANK) {
        token = at;
    }
    return token;
}

/* Refuse the table name at @text if it has several parts, unless the first is a database of @db. */
static enum pyr_err check_table_name(sqlite3 *db, const char *text, struct pyr_error *reterr)
{
    char buffer[TABLE_NAME_BYTES];
    struct strbuf name = strbuf_of(buffer, sizeof buffer);
    bool is_in_database = false;
    int part_count = 0;

    for (bool has_part = true; has_part && text[0]; part_count++) {
        const char *part = text;
        (void)query_skip_token(&text);
        const int quotes = text - part >= 2 && strchr("\"`['", part[0]);
        strbuf_format(&name, "%s%.*s", part_count > 0 ? "." : "", (int)(text - part) - 2 * quotes,
                      part + quotes);
        text = skip_blanks(text);
        has_part = text[0] == '.';
        is_in_database |= db && has_part && part_count == 0 && sqlite3_txn_state(db, buffer) >= 0;
        text = skip_blanks(text + has_part);
    }
    if (part_count > 1 && !is_in_database) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a table or topic name with a dot needs quotes: write \"%s\"", buffer);
    }
    return PYR_OK;
}

/* WINDOW and WITH are missing, because they can also be names. */
static bool ends_from_clause(const char *token, const char *end)
{
    static const char *const words[] = {"WHERE",  "GROUP",  "HAVING",    "ORDER", "LIMIT",
                                        "SELECT", "VALUES", "RETURNING", "SET"};

    for (size_t index = 0; index < COUNT_OF(words); index++) {
        if (sql_is_keyword(token, end, words[index])) {
            return true;
        }
    }
    return false;
}

enum pyr_err sql_check_table_names(sqlite3 *db, const char *text, struct pyr_error *reterr)
{
    bool is_in_from[SQL_DEPTH_MAX + 1] = {false}; /* For each level of parentheses. */
    bool expects_table = false;
    bool follows_in = false;       /* `x IN name` reads a table, but `x IN (a.b)` does not. */
    bool follows_distinct = false; /* `x IS DISTINCT FROM y` starts no clause. */
    int depth = 0;

    for (const char *token = skip_blanks(text), *end = token; token[0];
         token = end = skip_blanks(end)) {
        (void)query_skip_token(&end);
        if (token[0] == '(' && depth == SQL_DEPTH_MAX) {
            break; /* sql_discover_in_subqueries refuses the statement. */
        }
        if (token[0] == '(') {
            is_in_from[++depth] = expects_table;
        } else if (token[0] == ')') {
            depth -= depth > 0;
        } else if (expects_table || follows_in) {
            TRY(check_table_name(db, token, reterr));
        }
        is_in_from[depth] &= !ends_from_clause(token, end);
        const bool starts_from = sql_is_keyword(token, end, "FROM") && !follows_distinct;
        is_in_from[depth] |= starts_from;
        expects_table = is_in_from[depth] && (starts_from || strchr("(,", token[0]) ||
                                              sql_is_keyword(token, end, "JOIN"));
        follows_in = sql_is_keyword(token, end, "IN");
        follows_distinct = sql_is_keyword(token, end, "DISTINCT");
    }
    return PYR_OK;
}

/* -- Running statements -- */

/* Prepare a query that returns the statement ?1, and the definitions of all that it may use,
 * provided that one of these texts contains the table name ?2. */
static int prepare_texts_query(const struct sql_catalog *catalog, sqlite3_stmt **ret_query)
{
    static const char schemas[] =
        "SELECT group_concat(printf('SELECT tbl_name, sql FROM \"%w\".sqlite_schema', name), "
        "' UNION ALL ') FROM pragma_database_list";
    static const char texts[] =
        "WITH RECURSIVE defined(name, sql) AS (%s), used(sql) AS (SELECT ?1 UNION "
        "SELECT defined.sql FROM defined, used WHERE instr(lower(used.sql), lower(name))) "
        "SELECT sql FROM used WHERE sql NOT NULL AND "
        "EXISTS (SELECT 1 FROM used WHERE instr(lower(sql), lower(?2)))";
    sqlite3 *db = catalog->db;
    sqlite3_stmt *list = nullptr;

    int status = sqlite3_prepare_v2(db, schemas, -1, &list, nullptr);
    status = status == SQLITE_OK ? sqlite3_step(list) : status;
    if (status == SQLITE_ROW) {
        char *text = sqlite3_mprintf(texts, sqlite3_column_text(list, 0));
        status = text ? sqlite3_prepare_v2(db, text, -1, ret_query, nullptr) : SQLITE_NOMEM;
        sqlite3_free(text);
    }
    (void)sqlite3_finalize(list);
    return status;
}

static enum pyr_err check_text(struct sql_vtab *vtab, const char *text, struct pyr_error *reterr)
{
    if (!text) {
        return sql_no_memory(reterr);
    }
    if (sql_has_row_value_in(text)) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED,
                       "SQLite can miss rows of a Pyralog table in (a, b) IN (...); "
                       "write a join or EXISTS instead, or use pyralog sql");
    }
    return sql_check_table_names(vtab->catalog->db, text, reterr);
}

static enum pyr_err check_with_views(struct sql_vtab *vtab,
                                     const char *text,
                                     struct pyr_error *reterr)
{
    sqlite3_stmt *texts = nullptr;
    enum pyr_err err = PYR_OK;

    int status = prepare_texts_query(vtab->catalog, &texts);
    if (status == SQLITE_OK) {
        (void)sqlite3_bind_text(texts, 1, text, -1, SQLITE_STATIC);
        (void)sqlite3_bind_text(texts, 2, vtab->name, -1, SQLITE_STATIC);
        while (err == PYR_OK && (status = sqlite3_step(texts)) == SQLITE_ROW) {
            err = check_text(vtab, (const char *)sqlite3_column_text(texts, 0), reterr);
        }
    }
    if (err == PYR_OK && status != SQLITE_DONE) {
        err = err_set(reterr, PYR_ERR_INVALID, "cannot read the views that the statement uses: %s",
                      sqlite3_errstr(status));
    }
    (void)sqlite3_finalize(texts);
    return err;
}

enum pyr_err sql_check_running_statements(struct sql_vtab *vtab, struct pyr_error *reterr)
{
    struct sql_catalog *catalog = vtab->catalog;

    sql_clear_comparisons(catalog);
    for (sqlite3_stmt *statement = sqlite3_next_stmt(catalog->db, nullptr); statement;
         statement = sqlite3_next_stmt(catalog->db, statement)) {
        if (!sqlite3_stmt_busy(statement)) {
            continue;
        }
        TRY(check_with_views(vtab, sqlite3_sql(statement), reterr));
        TRY(sql_inspect_bytecode(catalog, statement, reterr));
    }
    return PYR_OK;
}
