/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/prepare.h"

#include "sql/text.h"
#include "trace/query_log.h"

enum { NAME_BYTES = 1024 };

/* A statement, or a pair of parentheses in it. */
struct scope {
    const char *start; /* The WITH clause, or else `query`. */
    const char *query; /* The first SELECT, UPDATE or the like; NULL if there is none. */
    const char *end;
};

enum pyr_err sql_error(const struct sql_catalog *catalog, int status, struct pyr_error *reterr)
{
    enum pyr_err err = catalog->err != PYR_OK       ? catalog->err
                       : status == SQLITE_NOMEM     ? PYR_ERR_NO_MEMORY
                       : status == SQLITE_TOOBIG    ? PYR_ERR_TOO_LARGE
                       : status == SQLITE_INTERRUPT ? PYR_ERR_CANCELED
                                                    : PYR_ERR_INVALID;
    return err_set(reterr, err, "%s%s", sqlite3_errmsg(catalog->db),
                   status == SQLITE_AUTH ? ": this session can only run queries, and create views, "
                                           "virtual tables and TEMP tables for its own use"
                                         : "");
}

/* If @message is SQLite's error for an unknown column, copy the name to @out and return it. */
static const char *parse_unknown_column(const char *message, char *out, int bytes)
{
    static const char *const forms[][2] = {{"no such column: \"", "\" - should this be"},
                                           {"no such column: ", nullptr},
                                           {"cannot join using column ", " - column not present"}};

    for (size_t index = 0; index < COUNT_OF(forms); index++) {
        if (strncmp(message, forms[index][0], strlen(forms[index][0])) == 0) {
            const char *name = message + strlen(forms[index][0]);
            const char *end = forms[index][1] ? strstr(name, forms[index][1]) : nullptr;
            return sqlite3_snprintf(bytes, out, "%.*s", end ? (int)(end - name) : bytes, name);
        }
    }
    return nullptr;
}

/* If @text starts with a qualified column that SQLite would report as @name, return its length. */
static size_t match_qualified(const char *text, const char *name)
{
    const char *at = text;
    bool is_qualified = false;

    while (at[0] && name[0]) {
        const char *token = at;
        if (query_skip_token(&at) == QUERY_BLANK && token > text) {
            continue;
        }
        size_t quotes = at - token >= 2 && strchr("\"`[", token[0]);
        size_t bytes = (size_t)(at - token) - 2 * quotes;
        if (strncmp(token + quotes, name, bytes) != 0) {
            return 0;
        }
        is_qualified |= token[0] == '.';
        name += bytes;
    }
    return is_qualified && !name[0] ? (size_t)(at - text) : 0;
}

/* Overwrite each qualified column @name in @text with a parameter. Return whether there was one. */
static bool erase_qualified(char *text, const char *name)
{
    bool has_erased = false;

    for (const char *at = text; at[0]; (void)query_skip_token(&at)) {
        size_t bytes = match_qualified(at, name);
        if (bytes > 0) {
            memset(&text[at - text], ' ', bytes);
            text[at - text] = '?';
            has_erased = true;
        }
    }
    return has_erased;
}

/* Compile @text. A probe loses its unknown qualified columns, which name their table anyway. */
static int compile(struct sql_catalog *catalog,
                   const char *text,
                   sqlite3_stmt **ret_query,
                   const char **tail)
{
    char name[NAME_BYTES];
    int status;

    do {
        status = sqlite3_prepare_v2(catalog->db, text, -1, ret_query, tail);
    } while (status == SQLITE_ERROR && catalog->probe &&
             parse_unknown_column(sqlite3_errmsg(catalog->db), name, sizeof name) &&
             erase_qualified(catalog->probe, name));
    return status;
}

enum pyr_err sql_reopen_tables(struct sql_catalog *catalog, struct pyr_error *reterr)
{
    TRY(sql_catalog_refresh(catalog, reterr));
    /* Views remember the positions of their tables' columns. */
    int status =
        sqlite3_exec(catalog->db, "PRAGMA writable_schema = RESET", nullptr, nullptr, nullptr);
    return status == SQLITE_OK ? PYR_OK : sql_error(catalog, status, reterr);
}

/* An unknown table may be newer than the catalog, and an unknown column may be a rare field. Reopen
 * the statement's tables, which then search for the field, for as long as that finds something. */
enum pyr_err sql_prepare(struct sql_catalog *catalog,
                         const char *text,
                         sqlite3_stmt **ret_query,
                         const char **tail,
                         struct pyr_error *reterr)
{
    int status = compile(catalog, text, ret_query, tail);
    size_t searched_at = SIZE_MAX; /* The number of notes before the latest search. */
    char name[NAME_BYTES];

    for (bool is_first = true; status == SQLITE_ERROR && catalog->err == PYR_OK; is_first = false) {
        const char *message = sqlite3_errmsg(catalog->db);
        const char *wanted = parse_unknown_column(message, name, sizeof name);
        if (wanted && searched_at == catalog->note_count) {
            /* A name with a dot may or may not start with a table. */
            return err_set(reterr, PYR_ERR_INVALID,
                           "%s; for a field that no row has yet, write value ->> '$.%s'", message,
                           strchr(wanted, '.') ? "FIELD" : wanted);
        }
        if (!wanted && (!is_first || sqlite3_strglob("no such *", message) != 0)) {
            break;
        }
        searched_at = wanted ? catalog->note_count : searched_at;
        TRY(sql_reopen_tables(catalog, reterr));
        catalog->plan_count = 0;
        catalog->wanted = wanted;
        status = compile(catalog, text, ret_query, tail);
        catalog->wanted = nullptr;
    }
    return status == SQLITE_OK ? PYR_OK : sql_error(catalog, status, reterr);
}

/* -- Subqueries -- */

/* Parse @text up to its first unmatched closing parenthesis. */
static struct scope parse_scope(const char *text)
{
    static const char *const verbs[] = {"SELECT",  "VALUES", "INSERT",
                                        "REPLACE", "UPDATE", "DELETE"};
    struct scope scope = {.end = text};

    for (int depth = 0; scope.end[0] && (depth > 0 || scope.end[0] != ')');) {
        const char *token = scope.end;
        (void)query_skip_token(&scope.end);
        depth += (token[0] == '(') - (token[0] == ')');
        if (depth == 0 && sql_is_keyword(token, scope.end, "WITH")) {
            scope.start = token;
            scope.query = nullptr; /* The clause may follow INSERT. */
        }
        for (size_t index = 0; depth == 0 && !scope.query && index < COUNT_OF(verbs); index++) {
            scope.query = sql_is_keyword(token, scope.end, verbs[index]) ? token : nullptr;
        }
    }
    scope.start = scope.start ? scope.start : scope.query;
    return scope;
}

/* Write the probe for scopes[@depth] to @text, and return the position of the subquery in it:
 *
 *     SELECT (WITH ... SELECT EXISTS (subquery)) FROM (SELECT 0
 *
 * The caller appends the columns that stand in for those of the outer queries. */
static int begin_probe(sqlite3_str *text, const struct scope *scopes, int depth)
{
    int open_count = 1;

    for (const struct scope *outer = scopes; outer < scopes + depth; outer++) {
        if (outer->query && outer->start < outer->query) {
            sqlite3_str_appendall(text, "SELECT (");
            sqlite3_str_append(text, outer->start, (int)(outer->query - outer->start));
            open_count++;
        }
    }
    sqlite3_str_appendall(text, "SELECT EXISTS (");
    int position = sqlite3_str_length(text);
    sqlite3_str_append(text, scopes[depth].start, (int)(scopes[depth].end - scopes[depth].start));
    sqlite3_str_appendchar(text, open_count, ')');
    sqlite3_str_appendall(text, " FROM (SELECT 0");
    return position;
}

/* Compile the probe that starts with @text, whose subquery is at @position. */
static enum pyr_err compile_probe(struct sql_catalog *catalog,
                                  sqlite3_str *text,
                                  int position,
                                  bool searches,
                                  struct pyr_error *reterr)
{
    char *probe =
        sqlite3_str_errcode(text) ? nullptr : sqlite3_mprintf("%s)", sqlite3_str_value(text));
    sqlite3_stmt *query = nullptr;
    enum pyr_err err;

    if (!probe) {
        return sql_no_memory(reterr);
    }
    catalog->probe = probe + position;
    catalog->plan_count = 0;
    if (searches) {
        err = sql_prepare(catalog, probe, &query, nullptr, reterr);
    } else {
        int status = compile(catalog, probe, &query, nullptr);
        err = status == SQLITE_OK ? PYR_OK : sql_error(catalog, status, reterr);
    }
    catalog->probe = nullptr;
    (void)sqlite3_finalize(query);
    sqlite3_free(probe);
    return err;
}

/* Probe scopes[@depth], adding an outer column for each name that stays unknown. If *@searches,
 * search for those names first. Afterward, *@searches says whether a search could find anything. */
static enum pyr_err probe_subquery(struct sql_catalog *catalog,
                                   const struct scope *scopes,
                                   int depth,
                                   bool *searches,
                                   struct pyr_error *reterr)
{
    sqlite3_str *text = sqlite3_str_new(nullptr);
    int position = begin_probe(text, scopes, depth);
    char previous[NAME_BYTES] = "";
    char name[NAME_BYTES];
    struct pyr_error error;

    enum pyr_err err = compile_probe(catalog, text, position, *searches, &error);
    while (err == PYR_ERR_INVALID &&
           parse_unknown_column(sqlite3_errmsg(catalog->db), name, sizeof name) &&
           strcmp(name, previous) != 0) {
        memcpy(previous, name, strlen(name) + 1);
        sqlite3_str_appendf(text, ", 0 AS \"%w\"", name);
        err = compile_probe(catalog, text, position, *searches, &error);
    }
    sqlite3_free(sqlite3_str_finish(text));
    *searches = err != PYR_OK || (previous[0] && catalog->plan_count > 0);
    if (err != PYR_OK && (err != PYR_ERR_INVALID || catalog->err != PYR_OK)) {
        return err_set(reterr, err, "%s", error.message);
    }
    return PYR_OK;
}

static enum pyr_err discover_in_scope(struct sql_catalog *catalog,
                                      const struct scope *scopes,
                                      int depth,
                                      struct pyr_error *reterr)
{
    bool searches = false;

    if (scopes[depth].query) {
        TRY(probe_subquery(catalog, scopes, depth, &searches, reterr));
    }
    return searches ? probe_subquery(catalog, scopes, depth, &searches, reterr) : PYR_OK;
}

enum pyr_err sql_discover_in_subqueries(struct sql_catalog *catalog,
                                        const char *text,
                                        struct pyr_error *reterr)
{
    struct scope scopes[SQL_DEPTH_MAX + 1] = {parse_scope(text)};
    int depth = 0;

    catalog->err = PYR_OK;
    for (const char *at = text; at < scopes[0].end; (void)query_skip_token(&at)) {
        if (at[0] == '(' && depth == SQL_DEPTH_MAX) {
            return err_set(reterr, PYR_ERR_INVALID,
                           "the statement has more than %d levels of parentheses; simplify it",
                           SQL_DEPTH_MAX);
        }
        if (at[0] == '(') {
            scopes[++depth] = parse_scope(at + 1);
        } else if (at[0] == ')' && depth > 0) {
            TRY(discover_in_scope(catalog, scopes, depth, reterr));
            depth--;
        }
    }
    return PYR_OK;
}
