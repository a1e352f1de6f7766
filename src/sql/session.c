/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The public API: prepared statements, results, the result cache and EXPLAIN.
 *
 * The cache is a short list in order of last use. A result is found by its statement's text and
 * parameters, and is valid while the tables that it was read from have the same versions.
 *
 * The columns of a result cannot change once a part of it has gone to on_rows. So if `SELECT *` may
 * still meet new fields (fields.h) when the first part is full, the run continues as a dry run: it
 * keeps no rows, and only learns the fields for the next run.
 */
#include <ctype.h>
#include <stdlib.h>

#include "base/reserved.h"
#include "base/strbuf.h"
#include "client/admin/slow_queries.h"
#include "io/system.h"
#include "sql/advisor.h"
#include "sql/prepare.h"
#include "sql/schemas.h"
#include "sql/starts.h"
#include "sql/text.h"
#include "sql/time_checks.h"
#include "sql/times.h"

enum {
    RESULTS_MAX = 256, /* In the cache. */
    RESULT_BYTES_DEFAULT = 256 << 20,
    RESULT_BYTES_MAX = 512 << 20,
    PART_BYTES_MAX = 8 << 20, /* Of the rows for one call of on_rows. */
    PROGRESS_INSTRUCTIONS = 1000,
    PLAN_DEPTH_MAX = 32,
    SLOW_NS_DEFAULT = 100 * 1000 * 1000,
};

/* A result. The strings are used as growing buffers. */
struct result {
    struct result *next; /* In the cache. */
    sqlite3_str *key;
    sqlite3_str *values; /* An array of struct pyr_sql_value, starting with the column names. */
    sqlite3_str *data;   /* The texts and blobs, in the order of `values`. */
    size_t column_count;
    bool is_streamed; /* The earlier rows have gone to on_rows. */
    bool is_dry_run;
    bool follows_dry_run;
    uint64_t generation;
    struct sql_versions versions;
    char note[1024];
};

struct pyr_sql {
    struct sql_catalog catalog;
    struct api_handle handle;
    struct pyr_sql_options options;
    bool saw_volatile; /* SQLite has compiled a call, such as random(), that must not be cached. */
    bool has_row_value_view; /* A view may compare a row value with IN. */
    struct result *results;  /* The latest result, followed by the cached ones. */
    size_t statement_count;
    uint64_t slow_ns;
    struct pyr_sql_profile profile; /* Of the latest statement. */
    struct query_log slow_log;
};

struct pyr_sql_statement {
    struct pyr_sql *sql;
    sqlite3_stmt *query; /* NULL if the text was empty. */
    sqlite3_stmt *plan;  /* Only for EXPLAIN. */
    uint64_t planning_ns;
    bool is_volatile;
    bool has_row_value_in;
    bool has_run;
    struct sql_advisor advisor;
};

/* Return the time since @start_ns on a clock that leaves out logins. The client logs in to a node
 * at its first request, which says nothing about the statement. */
static uint64_t elapsed_ns(const struct pyr_sql *sql, uint64_t start_ns)
{
    uint64_t now_ns = kernel_now_mono_ns(nullptr) - client_logins_ns(sql->catalog.client);
    return MAX(now_ns, start_ns) - start_ns;
}

/* -- Results -- */

static struct bytes bytes_of_str(sqlite3_str *str)
{
    return (struct bytes){(const uint8_t *)sqlite3_str_value(str), (size_t)sqlite3_str_length(str)};
}

static uint64_t result_bytes(const struct result *result)
{
    return bytes_of_str(result->values).count + bytes_of_str(result->data).count;
}

static void result_free(struct result *result)
{
    sqlite3_free(sqlite3_str_finish(result->key));
    sqlite3_free(sqlite3_str_finish(result->values));
    sqlite3_free(sqlite3_str_finish(result->data));
    sqlite3_free(result);
}

static void result_add(struct result *result, struct pyr_sql_value value)
{
    sqlite3_str_append(result->values, (const char *)&value, sizeof value);
    if (value.type >= PYR_SQL_TEXT) {
        sqlite3_str_append(result->data, value.data ? value.data : "", (int)value.bytes);
        sqlite3_str_appendchar(result->data, 1, '\0');
    }
}

static void result_add_text(struct result *result, const char *text)
{
    result_add(result, (struct pyr_sql_value){.type = PYR_SQL_TEXT,
                                              .data = text,
                                              .bytes = text ? strlen(text) : 0});
}

/* Add the name of @column as the user wrote it. */
static void result_add_name(struct result *result, sqlite3_stmt *query, int column)
{
    const char *name = sqlite3_column_name(query, column);
    char *written = name ? sql_remove_time_collations(name) : nullptr;

    result_add_text(result, written ? written : name);
    sqlite3_free(written);
}

static void result_add_column(struct result *result, sqlite3_stmt *query, int column)
{
    struct pyr_sql_value value = {.type = PYR_SQL_NULL};
    int type = sqlite3_column_type(query, column);

    if (type == SQLITE_INTEGER) {
        value.type = PYR_SQL_INTEGER;
        value.integer = sqlite3_column_int64(query, column);
    } else if (type == SQLITE_FLOAT) {
        value.type = PYR_SQL_REAL;
        value.real = sqlite3_column_double(query, column);
    } else if (type != SQLITE_NULL) {
        value.type = type == SQLITE_TEXT ? PYR_SQL_TEXT : PYR_SQL_BLOB;
        value.data = sqlite3_column_blob(query, column);
        value.bytes = (size_t)sqlite3_column_bytes(query, column);
    }
    result_add(result, value);
}

/* Remove the rows of @result, and give it the columns of @query. */
static void result_restart(struct result *result, sqlite3_stmt *query)
{
    sqlite3_str_reset(result->values);
    sqlite3_str_reset(result->data);
    result->column_count = (size_t)sqlite3_column_count(query);
    for (size_t column = 0; column < result->column_count; column++) {
        result_add_name(result, query, (int)column);
    }
}

static bool result_has_failed(const struct result *result)
{
    return sqlite3_str_errcode(result->values) || sqlite3_str_errcode(result->data);
}

/* Return the public form of @result. Its buffers no longer move, so values can point into them. */
static struct pyr_sql_result result_finish(struct result *result, bool is_cached)
{
    struct pyr_sql_value *values = (void *)sqlite3_str_value(result->values);
    size_t count = (size_t)sqlite3_str_length(result->values) / sizeof *values;
    const char *data = sqlite3_str_value(result->data);

    if (result->column_count == 0) {
        return (struct pyr_sql_result){.column_count = 0};
    }
    for (size_t index = 0; index < count && !is_cached; index++) {
        if (values[index].type >= PYR_SQL_TEXT) {
            values[index].data = data;
            data += values[index].bytes + 1;
        }
    }
    return (struct pyr_sql_result){.columns = values,
                                   .column_count = result->column_count,
                                   .values = values + result->column_count,
                                   .row_count = count / result->column_count - 1,
                                   .is_cached = is_cached,
                                   .note = result->note[0] ? result->note : nullptr};
}

/* -- The result cache -- */

static bool is_current(struct sql_versions *versions)
{
    for (size_t index = 0; index < versions->count && versions->is_complete; index++) {
        struct sql_vtab *vtab = versions->vtabs[index];
        uint64_t sum = 0;
        versions->is_complete = sql_vtab_check(vtab, nullptr) == PYR_OK &&
                                vtab->source->version(vtab, &sum) && sum == versions->sums[index];
    }
    return versions->is_complete;
}

/* Remove the result for @key from the cache and return it, or NULL if there is no current one. Also
 * free the results that are unusable or exceed the limits. */
static struct result *cache_take(struct pyr_sql *sql, sqlite3_str *key)
{
    struct result *found = nullptr;
    uint64_t total = 0;
    size_t kept = 0;

    for (struct result **link = &sql->results; *link;) {
        struct result *result = *link;
        struct bytes own = bytes_of_str(result->key);
        uint64_t bytes = result_bytes(result) + own.count;
        bool is_wanted = !found && bytes_equal(own, bytes_of_str(key));
        bool is_usable = result->versions.is_complete &&
                         result->generation == sql->catalog.generation &&
                         total + bytes <= sql->options.cache_bytes_max && kept < RESULTS_MAX;
        if (is_usable && !is_wanted) {
            total += bytes;
            kept++;
            link = &result->next;
            continue;
        }
        *link = result->next;
        if (is_usable && is_current(&result->versions)) {
            found = result;
        } else {
            result_free(result);
        }
    }
    return found;
}

/* SQLite's authorizer. It notices results that depend on more than the data, and rejects access to
 * files, pragmas that change SQLite, tables that would seem to be stored in the cluster, and
 * fts3_tokenizer, which takes a pointer. For a function, @second is its name. */
static int authorize(void *ctx,
                     int action,
                     const char *first,
                     const char *second,
                     const char *,
                     const char *)
{
    static const char *const patterns[] = {"random%", "%date%", "%time%", "julianday", "unixepoch"};
    struct pyr_sql *sql = ctx;
    const char *function = action == SQLITE_FUNCTION ? second : "";

    if (action == SQLITE_PRAGMA && sqlite3_stricmp(first, "writable_schema") == 0 &&
        sqlite3_stricmp(second, "RESET") == 0) {
        return SQLITE_OK; /* It only reloads the schema; see sql_prepare. */
    }
    sql->saw_volatile |= action == SQLITE_PRAGMA;
    for (size_t index = 0; index < COUNT_OF(patterns); index++) {
        sql->saw_volatile |= sqlite3_strlike(patterns[index], function, 0) == 0;
    }
    bool is_denied = action == SQLITE_ATTACH || action == SQLITE_CREATE_TABLE ||
                     (action == SQLITE_PRAGMA && sqlite3_strlike("table%", first, 0) != 0 &&
                      sqlite3_stricmp(first, "index_xinfo") != 0) ||
                     strcmp(function, "fts3_tokenizer") == 0;
    return is_denied ? SQLITE_DENY : SQLITE_OK;
}

/* -- Profiles -- */

/* Complete the session's profile for the statement @text, and log it if it was slow. */
static void finish_profile(struct pyr_sql *sql,
                           const char *text,
                           bool is_compiled,
                           enum pyr_err err)
{
    struct pyr_sql_profile *profile = &sql->profile;

    profile->runs = 1;
    profile->failures = err != PYR_OK;
    profile->max_ns = profile->planning_ns + profile->execution_ns;
    profile->last_ms = kernel_now_wall_ms(nullptr);
    char *written = sql_remove_time_collations(text);
    query_remove_literals(written ? written : text, is_compiled, profile->statement,
                          sizeof profile->statement);
    sqlite3_free(written);
    if (profile->max_ns >= sql->slow_ns) {
        query_log_add(&sql->slow_log, profile);
        if (sql->catalog.client) {
            client_report_query(sql->catalog.client, profile);
        }
    }
}

const struct pyr_sql_profile *pyr_sql_last_profile(const struct pyr_sql *sql)
{
    return &sql->profile;
}

void pyr_sql_set_slow_threshold(struct pyr_sql *sql, uint64_t ns)
{
    sql->slow_ns = ns;
}

void sql_use_schemas(struct pyr_sql *sql, struct schema_source source)
{
    sql->catalog.schema_source = source;
}

void pyr_sql_session_top(const struct pyr_sql *sql, struct pyr_sql_top *ret_top)
{
    query_log_top(&sql->slow_log, ret_top);
}

/* -- Running -- */

/* Bind copies of the parameters, which may be part of an old result, and append them to @key. */
static int bind_parameters(sqlite3_stmt *query,
                           const struct pyr_sql_value *parameters,
                           int count,
                           sqlite3_str *key)
{
    int status = SQLITE_OK;

    for (int number = 1; number <= count && status == SQLITE_OK; number++) {
        const struct pyr_sql_value *value = &parameters[number - 1];
        const char *data = value->data ? value->data : "";
        size_t bytes = value->bytes;
        if (value->type == PYR_SQL_TEXT) {
            status = sqlite3_bind_text64(query, number, data, bytes, sql_copy, SQLITE_UTF8);
        } else if (value->type == PYR_SQL_BLOB) {
            status = sqlite3_bind_blob64(query, number, data, bytes, sql_copy);
        } else if (value->type == PYR_SQL_REAL) {
            status = sqlite3_bind_double(query, number, value->real);
            data = (const char *)&value->real;
            bytes = sizeof value->real;
        } else if (value->type == PYR_SQL_INTEGER) {
            status = sqlite3_bind_int64(query, number, value->integer);
            data = (const char *)&value->integer;
            bytes = sizeof value->integer;
        } else {
            status = sqlite3_bind_null(query, number);
            bytes = 0;
        }
        sqlite3_str_appendf(key, "%c%d,%d,", 0, value->type, (int)bytes);
        sqlite3_str_append(key, data, status == SQLITE_OK ? (int)bytes : 0);
    }
    return status;
}

/* Pass the rows of @result to the application if they fill a part. Without on_rows, fail if they
 * exceed the limit. */
static enum pyr_err limit_result(struct pyr_sql *sql,
                                 sqlite3_stmt *query,
                                 struct result *result,
                                 uint64_t rows,
                                 struct pyr_error *reterr)
{
    const struct pyr_sql_options *options = &sql->options;
    struct sql_catalog *catalog = &sql->catalog;
    bool is_too_large = result_bytes(result) > options->result_bytes_max ||
                        sqlite3_str_errcode(result->data) == SQLITE_TOOBIG;

    if (is_too_large && !options->on_rows) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "the result exceeds the limit of %llu bytes after %llu rows; "
                       "select fewer rows or columns, raise the limit, or set on_rows",
                       (unsigned long long)options->result_bytes_max, (unsigned long long)rows);
    }
    if (result_has_failed(result)) {
        return sql_no_memory(reterr);
    }
    if (!options->on_rows || (!is_too_large && result_bytes(result) < PART_BYTES_MAX)) {
        return PYR_OK;
    }
    bool may_lack_columns =
        catalog->has_new_fields || (catalog->has_schemaless_rows && !result->follows_dry_run);
    if (may_lack_columns && catalog->defers_new_fields) {
        result->is_dry_run = true;
        return PYR_OK;
    }
    const struct pyr_sql_result part = result_finish(result, false);
    catalog->defers_new_fields = false;
    result->is_streamed = true;
    if (!options->on_rows(options->ctx, &part)) {
        return err_set(reterr, PYR_ERR_CANCELED, "interrupted");
    }
    result_restart(result, query);
    return PYR_OK;
}

/* Step through @query, counting its rows in @rows, and adding them to @result unless it is NULL. */
static enum pyr_err read_rows(struct pyr_sql *sql,
                              sqlite3_stmt *query,
                              struct result *result,
                              uint64_t *rows,
                              struct pyr_error *reterr)
{
    sql->catalog.plan_count = 0; /* SQLite may plan the statement again. */
    int status = sqlite3_step(query);
    int count = sqlite3_column_count(query);

    if (result) {
        result_restart(result, query);
    }
    for (; status == SQLITE_ROW; status = sqlite3_step(query), ++*rows) {
        if (!result || result->is_dry_run) {
            continue;
        }
        for (int column = 0; column < count; column++) {
            result_add_column(result, query, column);
        }
        TRY(limit_result(sql, query, result, *rows, reterr));
    }
    return status == SQLITE_DONE ? PYR_OK : sql_error(&sql->catalog, status, reterr);
}

/* Add a row of EXPLAIN. @numbers are the estimated rows, scans, rows and nanoseconds, or -1. */
static void explain_row(struct result *result, const char *step, const int64_t numbers[4])
{
    result_add_text(result, step);
    for (int index = 0; index < 4; index++) {
        int64_t number = numbers[index];
        enum pyr_sql_type type = index < 3 ? PYR_SQL_INTEGER : PYR_SQL_REAL;
        int64_t microseconds = number / 1000;
        result_add(result, (struct pyr_sql_value){.type = number < 0 ? PYR_SQL_NULL : type,
                                                  .integer = number,
                                                  .real = (double)microseconds / 1000});
    }
}

/* Add a step of SQLite's plan. A scan of a virtual table has the form
 * "SCAN users VIRTUAL TABLE INDEX <plan ID>:~<estimate> rows, <method>". */
static void explain_step(struct pyr_sql *sql, struct result *result, int depth, const char *step)
{
    static const char mark[] = " VIRTUAL TABLE INDEX ";
    const char *found = strstr(step, mark);
    char *rest = nullptr;
    long plan_id = found ? strtol(found + strlen(mark), &rest, 0) : 0;
    const char *method = found && strncmp(rest, ":~", 2) == 0 ? strchr(rest, ',') : nullptr;
    int64_t numbers[4] = {method ? strtoll(rest + 2, nullptr, 10) : -1, -1, -1, -1};
    const char *join = "";

    for (size_t index = 0; method && index < sql->catalog.scan_count; index++) {
        const struct sql_scan *scan = &sql->catalog.scans[index];
        if (scan->plan_id == plan_id) {
            join = scan->then ? scan->then : "";
            numbers[1] = (int64_t)scan->starts;
            numbers[2] = (int64_t)scan->rows;
            numbers[3] = (int64_t)scan->duration_ns;
        }
    }
    char *text = method ? sqlite3_mprintf("%*s%.*s:%s%s", 2 * depth, "", (int)(found - step), step,
                                          method + 1, join)
                        : sqlite3_mprintf("%*s%s", 2 * depth, "", step);
    explain_row(result, text ? text : step, numbers);
    sqlite3_free(text);
}

static enum pyr_err explain(struct pyr_sql_statement *statement,
                            struct result *result,
                            struct pyr_error *reterr)
{
    static const char *const columns[] = {"step", "estimated_rows", "scans", "rows", "ms"};
    struct pyr_sql *sql = statement->sql;
    int parents[PLAN_DEPTH_MAX] = {0};
    int depth = 0;
    uint64_t rows = 0;
    uint64_t start_ns = elapsed_ns(sql, 0);
    TRY(read_rows(sql, statement->query, nullptr, &rows, reterr));
    uint64_t duration_ns = elapsed_ns(sql, start_ns);
    sql->profile.rows_returned = rows;
    while (result->column_count < COUNT_OF(columns)) {
        result_add_text(result, columns[result->column_count++]);
    }
    sql->catalog.plan_count = 0;
    int status = sqlite3_step(statement->plan);
    for (; status == SQLITE_ROW; status = sqlite3_step(statement->plan)) {
        const char *step = (const char *)sqlite3_column_text(statement->plan, 3);
        while (depth > 0 && parents[depth] != sqlite3_column_int(statement->plan, 1)) {
            depth--;
        }
        explain_step(sql, result, depth, step ? step : "");
        depth = MIN(depth + 1, PLAN_DEPTH_MAX - 1);
        parents[depth] = sqlite3_column_int(statement->plan, 0);
    }
    explain_row(result, "planning", (int64_t[]){-1, -1, -1, (int64_t)statement->planning_ns});
    explain_row(result, "execution", (int64_t[]){-1, -1, (int64_t)rows, (int64_t)duration_ns});
    return status == SQLITE_DONE ? PYR_OK : sql_error(&sql->catalog, status, reterr);
}

/* Return @notes, ready for another one. */
static struct strbuf *next_note(struct strbuf *notes)
{
    strbuf_put(notes, notes->count > 0 ? "; also, " : "");
    return notes;
}

/* Write the note of the @result that the statement @text has just produced. */
static void write_notes(const struct sql_catalog *catalog, const char *text, struct result *result)
{
    struct strbuf notes = strbuf_of(result->note, sizeof result->note);

    for (size_t index = 0; index < catalog->scan_count; index++) {
        if (catalog->scans[index].is_held_back) {
            strbuf_put(next_note(&notes), SQL_NOTE_HELD_BACK);
            break;
        }
    }
    if (catalog->trimmed_topic[0]) {
        strbuf_format(next_note(&notes), SQL_NOTE_DELETED, catalog->trimmed_topic);
    }
    for (int column = 0; column < SQL_BUILT_INS_MAX; column++) {
        const char *field = catalog->hidden_fields[column];
        char path[SQL_BUILT_IN_NAME_BYTES + 8];
        if (field[0] && !strstr(text, sqlite3_snprintf(sizeof path, path, "$.%s", field))) {
            strbuf_format(next_note(&notes), SQL_NOTE_HIDDEN_FIELD, field, path);
            break;
        }
    }
    if (catalog->mixed_table[0]) {
        strbuf_format(next_note(&notes), SQL_NOTE_MIXED, catalog->mixed_table);
    }
    if (catalog->rounded_field[0]) {
        strbuf_format(next_note(&notes), SQL_NOTE_ROUNDED, catalog->rounded_field);
    }
    if (catalog->cut_field[0]) {
        strbuf_format(next_note(&notes), SQL_NOTE_CUT, catalog->cut_field);
    }
}

/* Run @statement, whose parameters are bound, and fill @result. */
static enum pyr_err run_statement(struct pyr_sql_statement *statement,
                                  struct result *result,
                                  struct pyr_error *reterr)
{
    struct pyr_sql *sql = statement->sql;
    struct sql_catalog *catalog = &sql->catalog;
    uint64_t start_ns = elapsed_ns(sql, 0);

    sql->profile =
        (struct pyr_sql_profile){.planning_ns = statement->has_run ? 0 : statement->planning_ns};
    statement->has_run = true;
    catalog->advisor = &statement->advisor;
    catalog->may_have_row_value_in = statement->has_row_value_in || sql->has_row_value_view;
    /* Local views and tables have no versions, so a change to them empties the cache. */
    if (!sqlite3_stmt_readonly(statement->query) || sqlite3_column_count(statement->query) == 0) {
        catalog->generation++;
        sql->has_row_value_view |= statement->has_row_value_in;
    }
    sql_clear_notes(catalog);
    catalog->defers_new_fields = sqlite3_stmt_readonly(statement->query);
    catalog->has_new_fields = catalog->has_schemaless_rows = false;
    catalog->is_timed = statement->plan != nullptr;
    catalog->versions = (struct sql_versions){
        .is_complete = sql->options.cache_bytes_max > 0 && catalog->level != PYR_LEVEL_LOCAL &&
                       !statement->plan && !statement->is_volatile};
    result->generation = catalog->generation;
    sql_clear_starts(catalog);
    sql_clear_comparisons(catalog);
    enum pyr_err err = sql_inspect_bytecode(catalog, statement->query, reterr);
    sql->saw_volatile = false;
    if (err == PYR_OK && statement->plan) {
        err = explain(statement, result, reterr);
    } else if (err == PYR_OK) {
        err = read_rows(sql, statement->query, result, &sql->profile.rows_returned, reterr);
    }
    if (err == PYR_OK && result_has_failed(result)) {
        err = sql_no_memory(reterr);
    }
    sql->profile.execution_ns = elapsed_ns(sql, start_ns);
    write_notes(catalog, sqlite3_sql(statement->query), result);
    sql_advisor_finish(catalog, &sql->profile);
    catalog->advisor = nullptr;
    /* In a definition, such as that of a view, a word in double quotes can still be a value. */
    finish_profile(sql, sqlite3_sql(statement->query), sqlite3_stmt_readonly(statement->query),
                   err);
    statement->is_volatile |= sql->saw_volatile;
    result->versions = catalog->versions;
    result->versions.is_complete &= err == PYR_OK && !statement->is_volatile &&
                                    !result->is_streamed && catalog->versions.count > 0 &&
                                    sqlite3_stmt_readonly(statement->query);
    return err;
}

/* Run @statement until the columns of its `SELECT *` cover its rows. */
static enum pyr_err run_until_complete(struct pyr_sql_statement *statement,
                                       struct result *result,
                                       struct pyr_error *reterr)
{
    struct sql_catalog *catalog = &statement->sql->catalog;

    for (bool is_first = true;; is_first = false) {
        size_t note_count = catalog->note_count;
        enum pyr_err err = run_statement(statement, result, reterr);
        if (!catalog->has_new_fields && (err != PYR_OK || !result->is_dry_run)) {
            return err;
        }
        result->versions.is_complete = false;
        (void)sqlite3_reset(statement->query);
        (void)sqlite3_reset(statement->plan);
        if (catalog->has_new_fields) {
            TRY(sql_reopen_tables(catalog, reterr));
            sql_catalog_replan(catalog);
        }
        /* A statement that writes stops at its first new field, and SQLite rolls it back. */
        bool has_failed_otherwise = err != PYR_OK && catalog->defers_new_fields;
        if (result->is_streamed || has_failed_otherwise) {
            return err;
        }
        if (catalog->has_new_fields && !is_first && catalog->note_count == note_count) {
            return err_set(reterr, PYR_ERR_TOO_LARGE,
                           "SELECT * cannot add more columns; select value or name the columns");
        }
        catalog->err = PYR_OK;
        sqlite3_str_reset(result->values);
        sqlite3_str_reset(result->data);
        result->column_count = 0;
        result->note[0] = '\0';
        result->follows_dry_run |= result->is_dry_run;
        result->is_dry_run = false;
    }
}

enum pyr_err pyr_sql_execute(struct pyr_sql_statement *statement,
                             const struct pyr_sql_value *parameters,
                             size_t count,
                             struct pyr_sql_result *ret_result,
                             struct pyr_error *reterr)
{
    struct pyr_sql *sql = statement->sql;
    int expected = sqlite3_bind_parameter_count(statement->query);

    if (count != (size_t)expected) {
        return err_set(reterr, PYR_ERR_INVALID, "the statement has %s, but got %s",
                       plural((uint64_t)expected, "parameter").text, plural(count, "value").text);
    }
    if (!statement->query) {
        *ret_result = (struct pyr_sql_result){.column_count = 0};
        return PYR_OK;
    }
    struct result *result = sqlite3_malloc64(sizeof *result);
    if (!result) {
        return sql_no_memory(reterr);
    }
    *result = (struct result){.key = sqlite3_str_new(nullptr),
                              .values = sqlite3_str_new(nullptr),
                              .data = sqlite3_str_new(nullptr)};
    sql->catalog.err = PYR_OK;
    sqlite3_str_appendall(result->key,
                          sqlite3_sql(statement->plan ? statement->plan : statement->query));
    int status = bind_parameters(statement->query, parameters, expected, result->key);
    if (status == SQLITE_OK && statement->plan) {
        status = bind_parameters(statement->plan, parameters, expected, result->key);
    }
    enum pyr_err err = PYR_OK;
    struct result *cached = nullptr;
    if (status != SQLITE_OK) {
        err = sql_error(&sql->catalog, status, reterr);
    } else if (sqlite3_str_errcode(result->key)) {
        err = sql_no_memory(reterr);
    } else {
        cached = cache_take(sql, result->key);
    }
    if (cached) {
        result_free(result);
        result = cached;
    } else if (err == PYR_OK) {
        err = run_until_complete(statement, result, reterr);
    }
    (void)sqlite3_reset(statement->query);
    (void)sqlite3_reset(statement->plan);
    result->next = sql->results; /* The next call frees it unless it can be cached. */
    sql->results = result;
    TRY(err);
    *ret_result = result_finish(result, cached != nullptr);
    return PYR_OK;
}

/* -- Statements -- */

/* Return the text after the keyword @word, or NULL if @text does not start with that word. */
static const char *skip_keyword(const char *text, const char *word)
{
    size_t bytes = strlen(word);
    text += strspn(text, " \t\r\n");
    return sqlite3_strnicmp(text, word, (int)bytes) == 0 && isspace((unsigned char)text[bytes])
               ? text + bytes
               : nullptr;
}

static enum pyr_err compile_statement(struct pyr_sql *sql,
                                      const char *text,
                                      sqlite3_stmt **ret_query,
                                      struct pyr_error *reterr)
{
    struct sql_catalog *catalog = &sql->catalog;
    sqlite3_stmt *second = nullptr;
    const char *tail = nullptr;
    char *collated = nullptr;

    catalog->err = PYR_OK;
    TRY(sql_add_time_collations(catalog, text, &collated, reterr));
    catalog->plan_count = 0;
    enum pyr_err err = sql_prepare(catalog, collated, ret_query, &tail, reterr);
    if (err == PYR_OK &&
        (sqlite3_prepare_v2(catalog->db, tail, -1, &second, nullptr) != SQLITE_OK || second)) {
        (void)sqlite3_finalize(second);
        err =
            err_set(reterr, PYR_ERR_INVALID, "expected one statement, but found more: %.60s", tail);
    }
    sqlite3_free(collated);
    return err;
}

enum pyr_err pyr_sql_prepare(struct pyr_sql *sql,
                             const char *text,
                             struct pyr_sql_statement **ret_statement,
                             struct pyr_error *reterr)
{
    const char *explained = skip_keyword(text, "EXPLAIN");
    const char *analyzed = explained ? skip_keyword(explained, "ANALYZE") : nullptr;
    bool is_explain = explained && !skip_keyword(explained, "QUERY");
    const char *query = !is_explain ? text : analyzed ? analyzed : explained;
    TRY(sql_check_table_names(nullptr, query, reterr));

    struct pyr_sql_statement *statement = sqlite3_malloc64(sizeof *statement);
    uint64_t start_ns = elapsed_ns(sql, 0);

    if (!statement) {
        return sql_no_memory(reterr);
    }
    *statement =
        (struct pyr_sql_statement){.sql = sql, .has_row_value_in = sql_has_row_value_in(text)};
    sql->statement_count++;
    sql->catalog.may_have_row_value_in = statement->has_row_value_in || sql->has_row_value_view;
    sql->catalog.advisor = &statement->advisor;
    sql->saw_volatile = false;
    /* This lasts for the session, because a view or a TEMP table keeps its collation. */
    sql->catalog.lacks_collations &= !sql_names_collation(text);
    enum pyr_err err = sql_discover_in_subqueries(&sql->catalog, query, reterr);
    if (err == PYR_OK) {
        err = compile_statement(sql, query, &statement->query, reterr);
    }
    statement->is_volatile = sql->saw_volatile;
    statement->planning_ns = elapsed_ns(sql, start_ns);
    sql->catalog.advisor = nullptr;
    if (err != PYR_OK && err != PYR_ERR_INVALID) { /* Any word of malformed SQL could be a value. */
        sql->profile = (struct pyr_sql_profile){.planning_ns = statement->planning_ns};
        finish_profile(sql, query, false, err);
    }
    if (err == PYR_OK && is_explain) {
        char *plan = sqlite3_mprintf("EXPLAIN QUERY PLAN %s", query);
        if (plan) {
            err = compile_statement(sql, plan, &statement->plan, reterr);
        } else {
            err = sql_no_memory(reterr);
        }
        sqlite3_free(plan);
    }
    if (err != PYR_OK) {
        pyr_sql_finalize(statement);
        return err;
    }
    *ret_statement = statement;
    return PYR_OK;
}

void pyr_sql_finalize(struct pyr_sql_statement *statement)
{
    if (statement) {
        (void)sqlite3_finalize(statement->query);
        (void)sqlite3_finalize(statement->plan);
        sql_advisor_clear(&statement->advisor);
        statement->sql->statement_count--;
        sqlite3_free(statement);
    }
}

/* -- Sessions -- */

static int report_progress(void *ctx)
{
    struct pyr_sql *sql = ctx;

    return sql_is_canceled(&sql->catalog);
}

static enum pyr_err open_catalog(struct sql_catalog *catalog, struct pyr_error *reterr)
{
    if (sqlite3_open(":memory:", &catalog->db) != SQLITE_OK) {
        return sql_no_memory(reterr);
    }
    TRY(sql_catalog_init(catalog, catalog->db, reterr));
    TRY(sql_replace_binary_collation(catalog, reterr));
    if (catalog->client) {
        TRY(sql_catalog_refresh(catalog, reterr));
    }
    return PYR_OK;
}

enum pyr_err pyr_sql_open(struct pyr_client *client,
                          const struct pyr_sql_options *options,
                          struct pyr_sql **ret_sql,
                          struct pyr_error *reterr)
{
    if (options) {
        TRY(RESERVED_CHECK(options, reterr));
    }
    if (options &&
        (options->result_bytes_max > RESULT_BYTES_MAX || options->level > PYR_LEVEL_QUORUM)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid options: result_bytes_max (%llu) must be at most 512 MiB, and "
                       "level (%d) must be a PYR_LEVEL_* value",
                       (unsigned long long)options->result_bytes_max, (int)options->level);
    }
    struct pyr_sql *sql = sqlite3_malloc64(sizeof *sql);
    if (!sql) {
        return sql_no_memory(reterr);
    }
    memset(sql, 0, sizeof *sql);
    sql->slow_ns = SLOW_NS_DEFAULT;
    if (options) {
        sql->options = *options;
    }
    if (sql->options.result_bytes_max == 0) {
        sql->options.result_bytes_max = RESULT_BYTES_DEFAULT;
    }
    sql->catalog.client = client;
    if (client) {
        sql->handle.kind = "SQL session";
        api_handle_add(client, &sql->handle);
    }
    sql->catalog.level = sql->options.level;
    enum pyr_err err = open_catalog(&sql->catalog, reterr);
    if (err != PYR_OK) {
        IGNORE_ERROR(pyr_sql_close(sql, nullptr), "no statement is left");
        return err;
    }
    sql->catalog.options = &sql->options;
    sql->catalog.lacks_collations = true;
    sql->catalog.join_bytes_max = sql->options.result_bytes_max;
    (void)sqlite3_set_authorizer(sql->catalog.db, authorize, sql);
    sqlite3_progress_handler(sql->catalog.db, PROGRESS_INSTRUCTIONS,
                             sql->options.on_progress ? report_progress : nullptr, sql);
    *ret_sql = sql;
    return PYR_OK;
}

enum pyr_err pyr_sql_close(struct pyr_sql *sql, struct pyr_error *reterr)
{
    if (sql && sql->statement_count > 0) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "cannot close the SQL session while it has statements (%zu); finalize them first",
            sql->statement_count);
    }
    if (sql) {
        (void)sqlite3_close(sql->catalog.db);
        for (struct result *next; sql->results; sql->results = next) {
            next = sql->results->next;
            result_free(sql->results);
        }
        if (sql->catalog.client) {
            api_handle_remove(sql->catalog.client, &sql->handle);
        }
        sql_catalog_deinit(&sql->catalog);
        sqlite3_free(sql);
    }
    return PYR_OK;
}

enum pyr_err pyr_sql_add_table(struct pyr_sql *sql,
                               const char *name,
                               struct pyr_kv *kv,
                               struct pyr_error *reterr)
{
    return sql_catalog_add(&sql->catalog, name, kv, reterr);
}

enum pyr_err pyr_sql_limit_memory(struct pyr_sql *sql, int64_t bytes, struct pyr_error *reterr)
{
    (void)sqlite3_hard_heap_limit64(bytes);
    (void)sqlite3_set_authorizer(sql->catalog.db, nullptr, nullptr);
    int status =
        sqlite3_exec(sql->catalog.db, "PRAGMA temp_store = MEMORY", nullptr, nullptr, nullptr);
    (void)sqlite3_set_authorizer(sql->catalog.db, authorize, sql);
    return status == SQLITE_OK ? PYR_OK : sql_error(&sql->catalog, status, reterr);
}
