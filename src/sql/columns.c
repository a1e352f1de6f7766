/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts the columns of a cursor's current row to SQL values.
 */
#include "base/strbuf.h"
#include "kv/field.h"
#include "sql/fields.h"
#include "sql/time_checks.h"

static const char escaped_nul[] = "\\u0000";

static int bind_value(sqlite3_stmt *statement, struct bytes value)
{
    return sqlite3_bind_text64(statement, 1, (const char *)value.data, value.count, SQLITE_STATIC,
                               SQLITE_UTF8);
}

int sql_cursor_validate(struct sql_cursor *cursor)
{
    sqlite3_stmt *statement = cursor->vtab->catalog->json_valid;

    if (cursor->is_json || !cursor->value.data) {
        return SQLITE_OK;
    }
    (void)bind_value(statement, cursor->value);
    cursor->is_json = sqlite3_step(statement) == SQLITE_ROW && sqlite3_column_int(statement, 0);
    int status = sqlite3_reset(statement);
    return status == SQLITE_OK && !cursor->is_json ? SQLITE_ERROR : status;
}

/* Return the JSON text of @column in @value. Its data is NULL if the field is missing. */
static struct bytes find_field(struct bytes value, const struct sql_column *column)
{
    return kv_field_find(value, bytes_of_text(column->name));
}

/* Bind the field @json to the statement json_field. SQLite's parser would end a string at a NUL. */
static int bind_field(sqlite3_stmt *statement, struct bytes json)
{
    if (!json.data || json.data[0] != '"' ||
        !memmem(json.data, json.count, escaped_nul, strlen(escaped_nul))) {
        return bind_value(statement, json);
    }
    uint8_t *text = sqlite3_malloc64(json.count);
    if (!text) {
        return SQLITE_NOMEM;
    }
    (void)sqlite3_bind_int(statement, 2, false);
    return sqlite3_bind_text64(statement, 1, (const char *)text, kv_field_unescape(json, text),
                               sqlite3_free, SQLITE_UTF8);
}

sqlite3_value *sql_cursor_value(struct sql_cursor *cursor, int column)
{
    const struct sql_vtab *vtab = cursor->vtab;
    sqlite3_stmt *statement = vtab->catalog->json_field;

    (void)sqlite3_reset(statement);
    (void)sqlite3_bind_int(statement, 2, vtab->columns[column].is_field);
    if (vtab->columns[column].is_field) {
        if (bind_field(statement, find_field(cursor->value, &vtab->columns[column])) != SQLITE_OK) {
            return nullptr;
        }
    } else if (column == vtab->source->key_column) {
        (void)bind_value(statement, cursor->key);
    } else {
        (void)sqlite3_bind_int64(statement, 1, cursor->integers[column]);
    }
    return sqlite3_step(statement) == SQLITE_ROW ? sqlite3_column_value(statement, 0) : nullptr;
}

/* Convert the valid @json if it is a short unsigned number with at most two decimals. With more,
 * SQLite's own conversion could round differently. */
static bool convert_number(sqlite3_context *context, struct bytes json)
{
    int64_t digits = 0;
    int64_t scale = 0;

    for (size_t index = 0; index < json.count; index++) {
        uint8_t ch = json.data[index];
        if (index == 15 || scale == 100 || (ch != '.' && (ch < '0' || ch > '9'))) {
            return false;
        }
        if (ch == '.') {
            scale = 1;
        } else {
            digits = 10 * digits + (ch - '0');
            scale *= 10;
        }
    }
    if (scale > 0) {
        sqlite3_result_double(context, (double)digits / (double)scale);
    } else {
        sqlite3_result_int64(context, digits);
    }
    return true;
}

/* Fail the statement if it cannot compare @json, which is the current value of @column. */
static int check_column(struct sql_vtab *vtab, int column, struct bytes json)
{
    struct pyr_error error;

    if (sql_check_watches(vtab, column, json, &error) != PYR_OK) {
        return sql_report(vtab->catalog, &error, &vtab->base.zErrMsg);
    }
    return SQLITE_OK;
}

static void note_rounding(const struct sql_vtab *vtab, const char *field, struct bytes json)
{
    struct sql_catalog *catalog = vtab->catalog;

    if (catalog->rounded_field[0] || !kv_field_is_rounded(json)) {
        return;
    }
    sqlite3_snprintf(sizeof catalog->rounded_field, catalog->rounded_field, "%s", field);
    if (!catalog->options) {
        sqlite3_log(SQLITE_WARNING, "pyralog: %s: " SQL_NOTE_ROUNDED, vtab->name,
                    catalog->rounded_field);
    }
}

static void note_cut(const struct sql_vtab *vtab, const char *field)
{
    struct sql_catalog *catalog = vtab->catalog;

    if (catalog->cut_field[0]) {
        return;
    }
    sqlite3_snprintf(sizeof catalog->cut_field, catalog->cut_field, "%s", field);
    if (!catalog->options) {
        sqlite3_log(SQLITE_WARNING, "pyralog: %s: " SQL_NOTE_CUT, vtab->name, catalog->cut_field);
    }
}

void sql_note_conversion(const struct sql_vtab *vtab, const char *field, struct bytes json)
{
    bool is_in_string = false;

    for (size_t index = 0; index < json.count; index++) {
        const struct bytes rest = {json.data + index, json.count - index};
        if (rest.data[0] == '"') {
            is_in_string = !is_in_string;
        } else if (rest.count >= strlen(escaped_nul) &&
                   memcmp(rest.data, escaped_nul, strlen(escaped_nul)) == 0) {
            note_cut(vtab, field);
        } else if (rest.data[0] == '\\') {
            index++; /* The next character is escaped. */
        } else if (!is_in_string && (index == 0 || strchr("[:, \t\r\n", json.data[index - 1]))) {
            note_rounding(vtab, field, rest);
        }
    }
}

/* Convert a field of a valid value. Short numbers and plain strings need no parser. */
static int convert_field(struct sql_cursor *cursor, sqlite3_context *context, int column)
{
    struct bytes json = find_field(cursor->value, &cursor->vtab->columns[column]);

    if (check_column(cursor->vtab, column, json) != SQLITE_OK) {
        return SQLITE_ERROR;
    }
    if (!json.data || convert_number(context, json)) {
        return SQLITE_OK;
    }
    if (json.count >= 2 && json.data[json.count - 1] == '"' &&
        !memchr(json.data, '\\', json.count)) {
        sqlite3_result_text64(context, (const char *)json.data + 1, json.count - 2, sql_copy,
                              SQLITE_UTF8);
    } else {
        sqlite3_value *value = sql_cursor_value(cursor, column);
        if (!value) {
            return SQLITE_NOMEM;
        }
        sqlite3_result_value(context, value);
        note_rounding(cursor->vtab, cursor->vtab->columns[column].name, json);
    }
    return SQLITE_OK;
}

static int read_field(struct sql_cursor *cursor, sqlite3_context *context, int column)
{
    struct sql_vtab *vtab = cursor->vtab;
    int status = sql_cursor_validate(cursor);
    struct pyr_error error;

    if (status == SQLITE_ERROR) {
        sql_cursor_explain(cursor, column, &error);
        return sql_report(vtab->catalog, &error, &vtab->base.zErrMsg);
    }
    if (cursor->checks_fields && column == vtab->checked_column &&
        sql_check_fields(cursor, &error) != PYR_OK) {
        return sql_report(vtab->catalog, &error, &vtab->base.zErrMsg);
    }
    return status == SQLITE_OK ? convert_field(cursor, context, column) : status;
}

static bool is_sql_text(struct bytes bytes)
{
    return bytes.count == 0 || (strbuf_is_utf8(bytes) && !memchr(bytes.data, 0, bytes.count));
}

/* Append the name or the value of a header as a JSON string. Binary data becomes x'00ff'. */
static void append_header_part(sqlite3_str *json, struct bytes part)
{
    bool is_text = is_sql_text(part);

    sqlite3_str_appendall(json, is_text ? "\"" : "\"x'");
    for (size_t index = 0; index < part.count; index++) {
        uint8_t byte = part.data[index];
        if (!is_text) {
            sqlite3_str_appendf(json, "%02x", byte);
        } else if (byte < ' ') {
            sqlite3_str_appendf(json, "\\u%04x", byte);
        } else {
            sqlite3_str_appendall(json, byte == '"' || byte == '\\' ? "\\" : "");
            sqlite3_str_appendchar(json, 1, (char)byte);
        }
    }
    sqlite3_str_appendall(json, is_text ? "\"" : "'\"");
}

enum pyr_err sql_cursor_format_headers(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    if (!cursor->header_text) {
        cursor->header_text = sqlite3_str_new(nullptr);
    }
    sqlite3_str *json = cursor->header_text;

    sqlite3_str_reset(json);
    sqlite3_str_appendall(json, "{");
    for (size_t index = 0; index < cursor->record->header_count; index++) {
        const struct pyr_header *header = &cursor->record->headers[index];
        sqlite3_str_appendall(json, index > 0 ? "," : "");
        append_header_part(json, (struct bytes){(const uint8_t *)header->key, header->key_bytes});
        sqlite3_str_appendall(json, header->value ? ":" : ":null");
        if (header->value) {
            append_header_part(json, (struct bytes){header->value, header->value_bytes});
        }
    }
    sqlite3_str_appendall(json, "}");
    if (sqlite3_str_errcode(json) != SQLITE_OK) {
        return sql_no_memory(reterr);
    }
    cursor->headers = bytes_of_text(sqlite3_str_value(json));
    return PYR_OK;
}

/* Log that a built-in column hides @field, unless a running statement names that field's path. */
static void log_hidden_field(const struct sql_vtab *vtab, const char *field)
{
    sqlite3 *db = vtab->catalog->db;
    char path[SQL_BUILT_IN_NAME_BYTES + 8];

    sqlite3_snprintf(sizeof path, path, "$.%s", field);
    for (sqlite3_stmt *statement = sqlite3_next_stmt(db, nullptr); statement;
         statement = sqlite3_next_stmt(db, statement)) {
        const char *text = sqlite3_stmt_busy(statement) ? sqlite3_sql(statement) : nullptr;
        if (text && strstr(text, path)) {
            return;
        }
    }
    sqlite3_log(SQLITE_WARNING, "pyralog: %s: " SQL_NOTE_HIDDEN_FIELD, vtab->name, field, path);
}

int sql_cursor_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    struct sql_cursor *cursor = container_of(base, struct sql_cursor, base);
    int key_column = cursor->vtab->source->key_column;
    struct bytes bytes = column == key_column ? cursor->key : cursor->value;

    if (cursor->vtab->columns[column].is_field) {
        return read_field(cursor, context, column);
    }
    const char *hidden_field = cursor->vtab->columns[column].hidden_field;
    if (hidden_field[0]) {
        struct sql_catalog *catalog = cursor->vtab->catalog;
        if (!catalog->options && !catalog->hidden_fields[column][0]) {
            log_hidden_field(cursor->vtab, hidden_field);
        }
        memcpy(catalog->hidden_fields[column], hidden_field, SQL_BUILT_IN_NAME_BYTES);
    }
    bool is_headers = column == cursor->vtab->source->headers_column;
    if ((is_headers || column == key_column || column == key_column + 1) &&
        check_column(cursor->vtab, column, is_headers ? cursor->headers : bytes) != SQLITE_OK) {
        return SQLITE_ERROR;
    }
    if (is_headers) {
        sqlite3_result_text64(context, (const char *)cursor->headers.data, cursor->headers.count,
                              sql_copy, SQLITE_UTF8);
    } else if (column != key_column && column != key_column + 1) {
        sqlite3_result_int64(context, cursor->integers[column]);
    } else if (!bytes.data) {
        sqlite3_result_null(context);
    } else if (column == key_column || is_sql_text(bytes)) {
        sqlite3_result_text64(context, (const char *)bytes.data, bytes.count, sql_copy,
                              SQLITE_UTF8);
    } else {
        sqlite3_result_blob64(context, bytes.data, bytes.count, sql_copy);
    }
    return SQLITE_OK;
}
