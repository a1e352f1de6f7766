/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/vtab.h"

#include <stdlib.h>

#include "base/checksum.h"
#include "base/json.h"
#include "base/strbuf.h"
#include "client/api.h"
#include "embed/kv_children.h"
#include "io/system.h"
#include "sql/advisor.h"
#include "sql/fields.h"
#include "sql/starts.h"
#include "sql/text.h"
#include "sql/time_checks.h"
#include "sql/times.h"
#include "wire/topic_row.h"

enum {
    SAMPLE_ROWS = 100,
    NOTES_MAX = 4096,
    PROGRESS_ROWS = 128,
    JOIN_BYTES_DEFAULT = 256 << 20,
    LIMIT_MAX = 1 << 20,
    /* SQLite passes a plan to execution as one int. Its low bits say which slots are used, and
     * these are the positions of its other bits. */
    ID_BACKWARD = SQL_SLOTS,
    ID_KEYS_ONLY,
    ID_COLUMN, /* Four bits. Indexed columns come directly after the built-in ones. */
    ID_SERIAL = ID_COLUMN + 4,
};

/* The context of a registered module. */
struct registration {
    struct sql_catalog *catalog;
    struct pyr_kv *kv;
};

enum pyr_err sql_no_memory(struct pyr_error *reterr)
{
    err_fill(reterr, PYR_ERR_NO_MEMORY, "out of memory for an SQL statement");
    return PYR_ERR_NO_MEMORY;
}

enum pyr_err sql_report_progress(struct sql_catalog *catalog,
                                 uint64_t rows,
                                 uint64_t rows_estimated,
                                 struct pyr_error *reterr)
{
    const struct pyr_sql_options *options = catalog->options;
    bool continues = rows % PROGRESS_ROWS != 1 || !options || !options->on_progress ||
                     options->on_progress(options->ctx, rows, rows_estimated);
    return continues ? PYR_OK : err_set(reterr, PYR_ERR_CANCELED, "interrupted");
}

bool sql_is_canceled(void *ctx)
{
    const struct sql_catalog *catalog = ctx;
    const struct pyr_sql_options *options = catalog->options;
    struct sql_scan largest = {.rows = 0};

    if (!options || !options->on_progress) {
        return false;
    }
    for (size_t index = 0; index < catalog->scan_count; index++) {
        const struct sql_scan *scan = &catalog->scans[index];
        if (scan->starts == 1 && scan->rows_estimated >= largest.rows_estimated) {
            largest = *scan;
        }
    }
    return !options->on_progress(options->ctx, largest.rows, largest.rows_estimated);
}

int sql_report(struct sql_catalog *catalog, const struct pyr_error *error, char **message)
{
    catalog->err = error->code;
    sqlite3_free(*message);
    *message = sqlite3_mprintf("%s", error->message);
    return SQLITE_ERROR;
}

enum pyr_err sql_vtab_check(struct sql_vtab *vtab, struct pyr_error *reterr)
{
    struct pyr_client *client = vtab->catalog->client;
    struct client_topic *held = vtab->topic;
    struct client_call call;

    if (vtab->kv && !held) {
        return PYR_OK;
    }
    TRY(api_check_fork(client, reterr));
    enum pyr_err err =
        client_topic_open_fresh(client->client, vtab->name, &call, &vtab->topic, reterr);
    if (err == PYR_OK) {
        const struct wire_topic *topic = call.response.as.metadata_response.topics;
        const struct topic_setting indexes = topic_setting_of(topic, TOPIC_CONFIG_TABLE_INDEXES);
        struct log_id log = client_partition_log(
            client->client, client_topic_partition(client->client, vtab->topic, 0));
        uint32_t crc =
            checksum_crc32c(topic_is_table(topic), (struct bytes){log.value, LOG_ID_TOPIC_BYTES});
        crc = checksum_crc32c(crc, bytes_of_text(indexes.value.text));
        vtab->definition_crc = held ? vtab->definition_crc : crc;
        vtab->is_compacted = topic_is_compacted(topic);
        if (crc != vtab->definition_crc) {
            err = err_set(reterr, PYR_ERR_CLOSED,
                          "'%s' was recreated, or its indexes changed; run the query again",
                          vtab->name);
        }
        client_topic_close(client->client, held);
    }
    client_call_release(client->client, &call);
    return err;
}

void sql_catalog_replan(struct sql_catalog *catalog)
{
    int was_set = 0;

    /* SQLite has no call that invalidates statements, but changing any option does. */
    (void)sqlite3_db_config(catalog->db, SQLITE_DBCONFIG_TRIGGER_EQP, -1, &was_set);
    (void)sqlite3_db_config(catalog->db, SQLITE_DBCONFIG_TRIGGER_EQP, !was_set, nullptr);
    (void)sqlite3_db_config(catalog->db, SQLITE_DBCONFIG_TRIGGER_EQP, was_set, nullptr);
}

void sql_clear_notes(struct sql_catalog *catalog)
{
    catalog->scan_count = 0;
    memset(catalog->hidden_fields, 0, sizeof catalog->hidden_fields);
    catalog->rounded_field[0] = '\0';
    catalog->cut_field[0] = '\0';
    catalog->trimmed_topic[0] = '\0';
    catalog->mixed_table[0] = '\0';
}

/* -- Cursors -- */

static enum pyr_err check_before_reading(struct sql_vtab *vtab, struct pyr_error *reterr)
{
    if (!vtab->catalog->options) { /* A session checks its statement before it runs it. */
        if (vtab->catalog->cursor_count == 0) {
            sql_clear_starts(vtab->catalog);
        }
        TRY(sql_check_running_statements(vtab, reterr));
    }
    enum pyr_err err = sql_vtab_check(vtab, reterr);
    if (err == PYR_ERR_CLOSED && sql_catalog_refresh(vtab->catalog, nullptr) == PYR_OK) {
        sql_catalog_replan(vtab->catalog);
    }
    return err;
}

static int cursor_open(sqlite3_vtab *base, sqlite3_vtab_cursor **ret_cursor)
{
    struct sql_vtab *vtab = container_of(base, struct sql_vtab, base);
    size_t bytes = sizeof(struct sql_cursor) + vtab->source->state_bytes;
    struct pyr_error error;

    /* Check once per statement. A subquery opens a cursor for each outer row, but it does so before
     * it closes the previous one. */
    if (vtab->cursor_count == 0 && check_before_reading(vtab, &error) != PYR_OK) {
        return sql_report(vtab->catalog, &error, &base->zErrMsg);
    }
    struct sql_cursor *cursor = sqlite3_malloc64(bytes);
    if (!cursor) {
        return SQLITE_NOMEM;
    }
    memset(cursor, 0, bytes);
    cursor->vtab = vtab;
    cursor->state = cursor + 1;
    vtab->cursor_count++;
    /* The first open cursor is the extension's only sign that a new statement has begun. */
    if (vtab->catalog->cursor_count++ == 0 && !vtab->catalog->options) {
        sql_clear_notes(vtab->catalog);
    }
    vtab->opened = cursor;
    *ret_cursor = &cursor->base;
    return SQLITE_OK;
}

static int cursor_close(sqlite3_vtab_cursor *base)
{
    struct sql_cursor *cursor = container_of(base, struct sql_cursor, base);
    struct sql_cursor *successor = cursor->vtab->opened;

    if (successor && successor != cursor) { /* A subquery moves on to its next outer row. */
        successor->joins = cursor->joins;
        cursor->joins = nullptr;
    }
    cursor->vtab->opened = nullptr;
    sql_join_free(cursor);
    cursor->vtab->source->end(cursor);
    cursor->vtab->cursor_count--;
    cursor->vtab->catalog->cursor_count--;
    outbuf_free(&cursor->decoded[FIELD_KEY]);
    outbuf_free(&cursor->decoded[FIELD_VALUE]);
    sqlite3_free(sqlite3_str_finish(cursor->header_text));
    sqlite3_free(cursor);
    return SQLITE_OK;
}

enum pyr_err sql_cursor_read(struct sql_cursor *cursor, bool is_first, struct pyr_error *reterr)
{
    struct sql_vtab *vtab = cursor->vtab;
    uint64_t start_ns = vtab->catalog->is_timed ? kernel_now_mono_ns(nullptr) : 0;

    cursor->is_end = cursor->is_json = false;
    if (is_first) {
        TRY(vtab->source->start(cursor, reterr));
    }
    if (!cursor->is_end) {
        TRY(vtab->source->next(cursor, reterr));
    }
    if (!cursor->is_end && !cursor->skips_decoding) {
        TRY(sql_cursor_decode(cursor, reterr));
    }
    if (!cursor->is_end && cursor->reads_headers) {
        TRY(sql_cursor_format_headers(cursor, reterr));
    }
    vtab->catalog->has_read_rows |= !cursor->is_end && !cursor->is_discovering;
    if (cursor->scan) {
        cursor->scan->starts += is_first;
        cursor->scan->rows += !cursor->is_end;
        cursor->scan->duration_ns += start_ns ? kernel_now_mono_ns(nullptr) - start_ns : 0;
        sql_advisor_sample(cursor);
    }
    return PYR_OK;
}

static int report_read(struct sql_vtab *vtab, struct pyr_error *error)
{
    err_wrap(error, "cannot read '%s'", vtab->name);
    return sql_report(vtab->catalog, error, &vtab->base.zErrMsg);
}

static int cursor_step(struct sql_cursor *cursor, bool is_first)
{
    struct pyr_error error;

    if (cursor->join->is_probing) {
        sql_join_next(cursor);
        return SQLITE_OK;
    }
    cursor->join->cost++;
    return sql_cursor_read(cursor, is_first, &error) == PYR_OK ? SQLITE_OK
                                                               : report_read(cursor->vtab, &error);
}

static struct sql_scan *find_scan(struct sql_catalog *catalog, int plan_id, const char *description)
{
    for (size_t index = 0; index < catalog->scan_count; index++) {
        if (catalog->scans[index].plan_id == plan_id) {
            return &catalog->scans[index];
        }
    }
    if (catalog->scan_count == SQL_SCANS_MAX || !description) {
        return nullptr;
    }
    catalog->scans[catalog->scan_count] =
        (struct sql_scan){.plan_id = plan_id,
                          .rows_estimated = strtoull(description + strlen("~"), nullptr, 10)};
    return &catalog->scans[catalog->scan_count++];
}

/* The version is taken before the first read, so that a concurrent write makes the result look
 * older than it is, and never newer. */
static void record_version(struct sql_versions *versions, struct sql_vtab *vtab)
{
    for (size_t index = 0; index < versions->count; index++) {
        if (versions->vtabs[index] == vtab) {
            return;
        }
    }
    versions->is_complete = versions->is_complete && versions->count < SQL_VERSIONS_MAX &&
                            vtab->source->version(vtab, &versions->sums[versions->count]);
    if (versions->is_complete) {
        versions->vtabs[versions->count++] = vtab;
    }
}

static int cursor_filter(sqlite3_vtab_cursor *base,
                         int plan_id,
                         const char *description,
                         int count,
                         sqlite3_value **values)
{
    struct sql_cursor *cursor = container_of(base, struct sql_cursor, base);
    struct sql_plan *plan = &cursor->plan;
    struct pyr_error error;
    bool has_null = false;

    cursor->vtab->opened = nullptr;
    *plan = (struct sql_plan){.column = plan_id >> ID_COLUMN & 15,
                              .is_backward = plan_id >> ID_BACKWARD & 1,
                              .is_keys_only = plan_id >> ID_KEYS_ONLY & 1};
    cursor->limit = 0;
    cursor->skips_decoding = description && sql_join_plan_of(description).skips_decoding;
    cursor->reads_headers = description && sql_join_plan_of(description).reads_headers;
    cursor->checks_fields = description && sql_join_plan_of(description).uses_all_fields &&
                            sql_is_running_star(cursor->vtab->catalog->db);
    sql_note_omitted_fields(cursor->vtab);
    for (int slot = 0, used = 0; slot < SQL_SLOTS && used < count; slot++) {
        if (plan_id >> slot & 1) {
            plan->values[slot] = values[used++];
        }
    }
    for (int index = 0; index < count; index++) {
        /* The list of an IN, which comes first, has the type NULL too. */
        bool is_list = index == 0 && sql_join_plan_of(description).has_list;
        has_null = has_null || (!is_list && sqlite3_value_type(values[index]) == SQLITE_NULL);
    }
    for (int slot = SQL_LIMIT; slot < SQL_SLOTS && plan->values[slot]; slot++) {
        uint64_t rows = (uint64_t)sqlite3_value_int64(plan->values[slot]);
        cursor->limit += MIN(rows, LIMIT_MAX);
    }
    cursor->scan = find_scan(cursor->vtab->catalog, plan_id, description);
    if (cursor->scan && description && cursor->scan->starts == 0) {
        sqlite3_snprintf(sizeof cursor->scan->step, cursor->scan->step, "%s:%s", cursor->vtab->name,
                         description + strcspn(description, ",") + 1);
    }
    record_version(&cursor->vtab->catalog->versions, cursor->vtab);
    if (!has_null && sql_join_start(cursor, description, values, &error) != PYR_OK) {
        return report_read(cursor->vtab, &error);
    }
    cursor->is_end = has_null; /* A comparison with NULL matches no row. */
    return has_null ? SQLITE_OK : cursor_step(cursor, true);
}

static int cursor_next(sqlite3_vtab_cursor *base)
{
    return cursor_step(container_of(base, struct sql_cursor, base), false);
}

static int cursor_is_end(sqlite3_vtab_cursor *base)
{
    return container_of(base, struct sql_cursor, base)->is_end;
}

/* -- Columns -- */

static enum pyr_err discover_fields(struct sql_vtab *vtab, struct pyr_error *reterr)
{
    sqlite3_vtab_cursor *base = nullptr;
    vtab->cursor_count++; /* The definition has just been checked. */
    int status = cursor_open(&vtab->base, &base);
    vtab->cursor_count--;
    if (status != SQLITE_OK) {
        return sql_no_memory(reterr);
    }
    enum pyr_err err = sql_discover_fields(container_of(base, struct sql_cursor, base), reterr);
    (void)cursor_close(base);
    return err;
}

/* The type BLOB means that SQLite never converts the values. */
static const char *column_type(const struct sql_vtab *vtab, int index)
{
    const struct sql_source *source = vtab->source;

    if (vtab->columns[index].is_field || index == source->key_column + 1 ||
        index == source->headers_column) {
        return "BLOB";
    }
    return index == source->key_column ? "TEXT" : "INTEGER";
}

/* Keys keep the order in which the nodes scan them. */
static const char *column_collation(const struct sql_vtab *vtab, int index)
{
    if (!vtab->catalog->is_binary_replaced && !vtab->columns[index].is_field) {
        return "";
    }
    /* When SQLite removes the word HIDDEN from a column's type, it loses the declared collation
     * and compares bytes. A column that declares none gets the session's BINARY. */
    if (vtab->catalog->is_binary_replaced && !sql_is_shown(vtab, index)) {
        return "";
    }
    return index == vtab->source->key_column ? " COLLATE " SQL_BYTES_COLLATION
                                             : " COLLATE " SQL_TIME_COLLATION;
}

static enum pyr_err declare_columns(struct sql_vtab *vtab, struct pyr_error *reterr)
{
    sqlite3 *db = vtab->catalog->db;
    sqlite3_str *schema = sqlite3_str_new(nullptr);

    sqlite3_str_appendall(schema, "CREATE TABLE x(");
    for (int index = 0; index < vtab->column_count; index++) {
        const struct sql_column *column = &vtab->columns[index];
        sqlite3_str_appendf(schema, "\"%w\" %s%s%s, ", column->name, column_type(vtab, index),
                            sql_is_shown(vtab, index) ? "" : " HIDDEN",
                            column_collation(vtab, index));
    }
    sqlite3_str_appendf(schema, "PRIMARY KEY(%s)) WITHOUT ROWID", vtab->source->primary_key);
    char *text = sqlite3_str_finish(schema);
    int status = text ? sqlite3_declare_vtab(db, text) : SQLITE_NOMEM;
    sqlite3_free(text);
    return status == SQLITE_OK ? PYR_OK
                               : err_set(reterr, PYR_ERR_INVALID, "cannot declare SQL columns: %s",
                                         sqlite3_errstr(status));
}

/* -- Virtual tables -- */

static int vtab_disconnect(sqlite3_vtab *base)
{
    struct sql_vtab *vtab = container_of(base, struct sql_vtab, base);
    struct sql_vtab **link = &vtab->catalog->vtabs;

    while (*link != vtab) {
        link = &(*link)->next;
    }
    *link = vtab->next;
    vtab->catalog->generation++;
    if (vtab->topic) {
        IGNORE_ERROR(pyr_kv_close(vtab->kv, nullptr), "a served table buffers no writes");
        client_topic_close(vtab->catalog->client->client, vtab->topic);
    }
    for (int index = 0; index < vtab->column_count; index++) {
        if (vtab->columns[index].is_field) {
            sqlite3_free(vtab->columns[index].name);
        }
    }
    sqlite3_free(vtab->name);
    sqlite3_free(vtab);
    return SQLITE_OK;
}

/* Open the topic of @vtab, and its table unless @words, as in vtab_connect, name its changes. */
static enum pyr_err open_in_cluster(struct sql_vtab *vtab,
                                    const char *const *words,
                                    struct pyr_error *reterr)
{
    struct pyr_cluster *cluster = nullptr;
    bool is_table = false;
    TRY(sql_vtab_check(vtab, reterr));
    enum pyr_err err = pyr_cluster_read(vtab->catalog->client, nullptr, &cluster, reterr);
    for (size_t index = 0; err == PYR_OK && index < cluster->topic_count; index++) {
        const char *name = cluster->topics[index].name;
        if (strcmp(name, vtab->name) == 0) {
            is_table = cluster->topics[index].is_table && !strchr(words[0], ':');
        } else if (sqlite3_stricmp(name, vtab->name) == 0 && strcmp(words[0], words[2]) == 0) {
            err = err_set(reterr, PYR_ERR_INVALID,
                          "there is also a topic '%s', and SQL ignores case; choose one with "
                          "CREATE VIRTUAL TABLE alias USING [%s]",
                          name, name);
        }
    }
    pyr_cluster_free(cluster);
    if (err != PYR_OK || !is_table) {
        return err;
    }
    return pyr_kv_connect(vtab->catalog->client, vtab->name, nullptr, &vtab->kv, reterr);
}

static void attach_index(struct sql_vtab *vtab, const struct pyr_kv_index *index)
{
    for (int at = 0; at < vtab->column_count && index->kind != PYR_KV_INDEX_BYTES; at++) {
        struct sql_column *column = &vtab->columns[at];
        if (column->is_field && !column->index && strcmp(column->name, index->field) == 0) {
            column->index = index;
        }
    }
}

/* Define the columns. @fields are the @count arguments of CREATE VIRTUAL TABLE. If there are none,
 * the fields are discovered. */
static enum pyr_err define_columns(struct sql_vtab *vtab,
                                   const char *const *fields,
                                   int count,
                                   struct pyr_error *reterr)
{
    struct pyr_kv_info info = {.index_count = 0};

    vtab->source = vtab->kv ? &sql_table_source : &sql_topic_source;
    for (const char *const *name = vtab->source->columns; *name; name++) {
        ASSERT(vtab->column_count < SQL_BUILT_INS_MAX);
        vtab->columns[vtab->column_count++].name = bytes_unconst(*name);
    }
    if (vtab->kv) {
        pyr_kv_describe(vtab->kv, &info);
    }
    for (size_t index = 0; index < info.index_count; index++) {
        if (info.indexes[index].kind != PYR_KV_INDEX_BYTES) {
            (void)sql_add_field(vtab, info.indexes[index].field, true);
        }
    }
    for (int index = 0; index < count; index++) {
        if (strpbrk(fields[index], "' ") || !sql_add_field(vtab, fields[index], false)) {
            return err_set(
                reterr, PYR_ERR_INVALID,
                "%s cannot be a column; list fields such as address.city, without quotes "
                "or types, and not the names of built-in columns",
                fields[index]);
        }
    }
    if (count == 0) {
        TRY(discover_fields(vtab, reterr));
    }
    for (size_t index = 0; index < info.index_count && !vtab->has_schemas; index++) {
        attach_index(vtab, &info.indexes[index]);
    }
    return declare_columns(vtab, reterr);
}

/* @words are the names of the module, the database and the table, followed by the arguments. */
static int vtab_connect(sqlite3 *,
                        void *ctx,
                        int count,
                        const char *const *words,
                        sqlite3_vtab **ret_vtab,
                        char **ret_message)
{
    const struct registration *registration = ctx;
    struct pyr_error error;
    struct sql_vtab *vtab = sqlite3_malloc64(sizeof *vtab);

    if (!vtab) {
        return SQLITE_NOMEM;
    }
    memset(vtab, 0, sizeof *vtab);
    vtab->catalog = registration->catalog;
    vtab->next = vtab->catalog->vtabs;
    vtab->catalog->vtabs = vtab;
    vtab->kv = registration->kv;
    vtab->name = sqlite3_mprintf("%.*s", (int)strcspn(words[0], ":"), words[0]);
    enum pyr_err err = PYR_OK;
    if (!vtab->name) {
        err = sql_no_memory(&error);
    } else if (!vtab->kv) {
        err = open_in_cluster(vtab, words, &error);
    }
    if (err != PYR_OK || define_columns(vtab, words + 3, count - 3, &error) != PYR_OK) {
        (void)vtab_disconnect(&vtab->base);
        err_wrap(&error, "cannot open '%s'", words[0]);
        return sql_report(registration->catalog, &error, ret_message);
    }
    *ret_vtab = &vtab->base;
    return SQLITE_OK;
}

/* -- Planning -- */

static const struct {
    unsigned char code;
    const char *text;
} operators[SQL_COMPARISONS] = {
    [SQL_GT] = {SQLITE_INDEX_CONSTRAINT_GT, ">"}, [SQL_GE] = {SQLITE_INDEX_CONSTRAINT_GE, ">="},
    [SQL_LT] = {SQLITE_INDEX_CONSTRAINT_LT, "<"}, [SQL_LE] = {SQLITE_INDEX_CONSTRAINT_LE, "<="},
    [SQL_EQ] = {SQLITE_INDEX_CONSTRAINT_EQ, "="},
};

static bool has_collation(sqlite3_index_info *info, int index, const char *name)
{
    return sqlite3_stricmp(sqlite3_vtab_collation(info, index), name) == 0;
}

bool sql_can_use_constraint(const struct sql_vtab *vtab, sqlite3_index_info *info, int index)
{
    enum { IN_FLAGS_MAX = 32 }; /* SQLite does not tell whether later constraints are an IN. */

    const struct sql_catalog *catalog = vtab->catalog;
    const bool may_be_in = index >= IN_FLAGS_MAX || sqlite3_vtab_in(info, index, -1);
    const bool may_hold_text =
        vtab->kv != nullptr; /* Topics are read only by their integer columns. */

    if (may_be_in && may_hold_text &&
        (index >= IN_FLAGS_MAX || (catalog->has_collation_bug && !catalog->lacks_collations))) {
        return false;
    }
    sqlite3_value *literal = nullptr;
    if (catalog->may_have_row_value_in &&
        info->aConstraint[index].op == SQLITE_INDEX_CONSTRAINT_EQ &&
        sqlite3_vtab_rhs_value(info, index, &literal) != SQLITE_OK) {
        return false;
    }
    return has_collation(info, index, "BINARY") || has_collation(info, index, SQL_TIME_COLLATION) ||
           has_collation(info, index, SQL_BYTES_COLLATION);
}

/* Return whether the constraint @index compares times. SQLite derives a range of bytes from a GLOB,
 * and names BINARY as its collation. */
static bool is_time_constraint(const struct sql_vtab *vtab, sqlite3_index_info *info, int index)
{
    bool has_glob = false;

    for (int other = 0; other < info->nConstraint; other++) {
        has_glob |= info->aConstraint[other].op == SQLITE_INDEX_CONSTRAINT_GLOB &&
                    info->aConstraint[other].iColumn == info->aConstraint[index].iColumn;
    }
    return has_collation(info, index, SQL_TIME_COLLATION) ||
           (vtab->catalog->is_binary_replaced && has_collation(info, index, "BINARY") && !has_glob);
}

/* Put a usable constraint with the operator @code on @column (-1 for any) into @slot. */
static bool fill_slot(const struct sql_vtab *vtab,
                      struct sql_plan *plan,
                      sqlite3_index_info *info,
                      int slot,
                      int column,
                      unsigned char code)
{
    for (int index = 0; index < info->nConstraint; index++) {
        const struct sqlite3_index_constraint *constraint = &info->aConstraint[index];
        if (constraint->usable && constraint->op == code &&
            (column < 0 ||
             (constraint->iColumn == column && sql_can_use_constraint(vtab, info, index)))) {
            plan->terms[slot] = constraint;
            plan->compares_times |= column >= 0 && is_time_constraint(vtab, info, index);
            (void)sqlite3_vtab_rhs_value(info, index, &plan->values[slot]);
            return true;
        }
    }
    return false;
}

bool sql_plan_add_column(const struct sql_vtab *vtab,
                         struct sql_plan *plan,
                         sqlite3_index_info *info,
                         int column)
{
    int first = (column - plan->column) * SQL_COMPARISONS;
    bool has_any = false;

    for (int slot = 0; slot < SQL_COMPARISONS; slot++) {
        has_any |= fill_slot(vtab, plan, info, first + slot, column, operators[slot].code);
    }
    return has_any;
}

/* Choose how to scan @vtab, and describe that in @info. */
static int plan_scan(struct sql_vtab *vtab, sqlite3_index_info *info)
{
    struct sql_plan plan = vtab->source->plan(vtab, info);

    if ((plan.is_sorted || info->nOrderBy == 0) && !plan.has_list &&
        fill_slot(vtab, &plan, info, SQL_LIMIT, -1, SQLITE_INDEX_CONSTRAINT_LIMIT)) {
        (void)fill_slot(vtab, &plan, info, SQL_OFFSET, -1, SQLITE_INDEX_CONSTRAINT_OFFSET);
    }
    info->estimatedRows = (int64_t)plan.rows + (plan.rows > 0 && plan.rows < 1);
    info->estimatedCost = plan.cost;
    info->orderByConsumed = plan.is_sorted;
    info->idxNum = vtab->catalog->plan_count++ << ID_SERIAL | plan.column << ID_COLUMN |
                   plan.is_keys_only << ID_KEYS_ONLY | plan.is_backward << ID_BACKWARD;

    /* EXPLAIN QUERY PLAN prints this text. find_scan and explain_step parse its beginning. */
    sqlite3_str *text = sqlite3_str_new(nullptr);
    int count = 0;
    sqlite3_str_appendf(text, "~%lld rows, %s", info->estimatedRows, plan.method);
    for (int slot = 0; slot < SQL_SLOTS; slot++) {
        if (plan.terms[slot]) {
            info->aConstraintUsage[plan.terms[slot] - info->aConstraint].argvIndex = ++count;
            info->idxNum |= 1 << slot;
        }
        if (slot < SQL_LIMIT && plan.terms[slot]) {
            sqlite3_str_appendf(text, "%s %s %s ?", count == 1 ? " for" : " and",
                                vtab->columns[plan.terms[slot]->iColumn].name,
                                operators[slot % SQL_COMPARISONS].text);
        }
    }
    sqlite3_str_appendf(text, "%s%s%s", plan.is_backward ? ", backward" : "",
                        plan.is_keys_only ? ", keys only" : "",
                        plan.terms[SQL_LIMIT] ? ", limit" : "");
    struct sql_join_plan join = {.count = 0};
    sql_join_plan(vtab, &plan, info, &join);
    sqlite3_str_appendchar(text, 1, '\0');
    sqlite3_str_append(text, (const char *)&join, sizeof join);
    info->idxStr = sqlite3_str_finish(text);
    info->needToFreeIdxStr = true;
    sql_advisor_plan(vtab, info);
    return info->idxStr ? SQLITE_OK : SQLITE_NOMEM;
}

static int vtab_best_index(sqlite3_vtab *base, sqlite3_index_info *info)
{
    struct sql_vtab *vtab = container_of(base, struct sql_vtab, base);
    if (vtab->catalog->is_starting && !vtab->kv) {
        return sql_topic_fix_starts(vtab, info) ? SQLITE_OK : SQLITE_NOMEM;
    }
    if (vtab->catalog->is_listing) {
        return SQLITE_OK;
    }
    if (vtab->catalog->probe) { /* Only record that the subquery reads a table or topic. */
        vtab->catalog->plan_count = 1;
        return SQLITE_OK;
    }
    return plan_scan(vtab, info);
}

/* -- The catalog -- */

struct sql_note *sql_catalog_note(struct sql_catalog *catalog,
                                  const char *table,
                                  const char *field,
                                  bool creates)
{
    struct sql_note **link = &catalog->notes;
    size_t table_bytes = strlen(table) + 1;
    size_t field_bytes = strlen(field) + 1;

    while (*link && (strcmp((*link)->table, table) != 0 || strcmp((*link)->field, field) != 0)) {
        link = &(*link)->next;
    }
    if (*link || !creates || catalog->note_count == NOTES_MAX) {
        return *link;
    }
    *link = sqlite3_malloc64(sizeof **link + table_bytes + field_bytes);
    if (*link) {
        char *texts = (char *)(*link + 1);
        **link = (struct sql_note){.table = memcpy(texts, table, table_bytes),
                                   .field = memcpy(texts + table_bytes, field, field_bytes)};
        catalog->note_count++;
    }
    return *link;
}

enum pyr_err sql_catalog_add(struct sql_catalog *catalog,
                             const char *name,
                             struct pyr_kv *kv,
                             struct pyr_error *reterr)
{
    static const sqlite3_module module = {
        .xCreate = vtab_connect,
        .xConnect = vtab_connect,
        .xBestIndex = vtab_best_index,
        .xDisconnect = vtab_disconnect,
        .xDestroy = vtab_disconnect,
        .xOpen = cursor_open,
        .xClose = cursor_close,
        .xFilter = cursor_filter,
        .xNext = cursor_next,
        .xEof = cursor_is_end,
        .xColumn = sql_cursor_column,
    };
    struct registration *registration = name ? sqlite3_malloc64(sizeof *registration) : nullptr;
    if (!registration) {
        return sql_no_memory(reterr);
    }
    struct sql_note *note = kv ? sql_catalog_note(catalog, name, "", true) : nullptr;
    if (note) {
        kv_add_child(kv, KV_CHILD_QUERY);
        kv_remove_child(note->kv, KV_CHILD_QUERY);
        note->kv = kv;
    }
    *registration = (struct registration){catalog, kv};
    catalog->generation++;
    int status = sqlite3_create_module_v2(catalog->db, name, &module, registration, sqlite3_free);
    return status == SQLITE_OK ? PYR_OK : sql_no_memory(reterr);
}

enum pyr_err sql_catalog_refresh(struct sql_catalog *catalog, struct pyr_error *reterr)
{
    struct pyr_cluster *cluster = nullptr;

    for (const struct sql_note *note = catalog->notes; note; note = note->next) {
        if (note->kv) {
            TRY(sql_catalog_add(catalog, note->table, note->kv, reterr));
        }
    }
    if (!catalog->client) {
        return PYR_OK;
    }
    enum pyr_err err = pyr_cluster_read(catalog->client, nullptr, &cluster, reterr);

    for (size_t index = 0; err == PYR_OK && index < cluster->topic_count; index++) {
        const struct pyr_topic *topic = &cluster->topics[index];
        err = sql_catalog_add(catalog, topic->name, nullptr, reterr);
        if (err == PYR_OK && topic->is_table) {
            char *name = sqlite3_mprintf("%s:changes", topic->name);
            err = sql_catalog_add(catalog, name, nullptr, reterr);
            sqlite3_free(name);
        }
    }
    pyr_cluster_free(cluster);
    return err;
}

/* Return whether this SQLite ignores COLLATE in an OR of comparisons. Run a query to find out,
 * because distributions may fix the bug without changing the version number. */
static bool has_collation_bug(sqlite3 *db)
{
    static const char setup[] =
        "CREATE TABLE t(a); CREATE INDEX i ON t(a); INSERT INTO t VALUES ('A')";
    static const char query[] = "SELECT a FROM t WHERE a = 'b' OR a = 'a' COLLATE NOCASE";
    sqlite3_stmt *statement = nullptr;

    bool finds_row = sqlite3_exec(db, setup, nullptr, nullptr, nullptr) == SQLITE_OK &&
                     sqlite3_prepare_v2(db, query, -1, &statement, nullptr) == SQLITE_OK &&
                     sqlite3_step(statement) == SQLITE_ROW;
    (void)sqlite3_finalize(statement);
    return !finds_row;
}

/* Before 3.42, the Bloom filter of a join hashes a text by its length, and so misses a time that
 * is written differently. Only the interface for tests can turn it off. */
static void avoid_bloom_filter_bug(sqlite3 *db)
{
    enum { FIXED_VERSION = 3042000, BLOOM_FILTER_BIT = 0x80000 };

    if (sqlite3_libversion_number() < FIXED_VERSION) {
        (void)sqlite3_test_control(SQLITE_TESTCTRL_OPTIMIZATIONS, db, BLOOM_FILTER_BIT);
    }
}

enum pyr_err sql_catalog_init(struct sql_catalog *catalog, sqlite3 *db, struct pyr_error *reterr)
{
    static const char field[] = "SELECT iif(?2, json_extract(?1, '$'), ?1)";
    static const char valid[] = "SELECT json_valid(?1)";
    static const char path[] = "SELECT ?1 -> ?2";

    catalog->db = db;
    catalog->sample_rows = SAMPLE_ROWS;
    catalog->join_bytes_max = JOIN_BYTES_DEFAULT;
    /* By default, SQLite takes an unknown name in double quotes for a string. */
    (void)sqlite3_db_config(db, SQLITE_DBCONFIG_DQS_DML, 0, nullptr);
    if (sqlite3_open_v2(":memory:", &catalog->json_db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX,
                        nullptr) != SQLITE_OK ||
        sqlite3_prepare_v2(catalog->json_db, field, -1, &catalog->json_field, nullptr) !=
            SQLITE_OK ||
        sqlite3_prepare_v2(catalog->json_db, valid, -1, &catalog->json_valid, nullptr) !=
            SQLITE_OK ||
        sqlite3_prepare_v2(catalog->json_db, path, -1, &catalog->json_path, nullptr) != SQLITE_OK) {
        return err_set(reterr, PYR_ERR_UNSUPPORTED, "cannot use the JSON functions of SQLite: %s",
                       sqlite3_errmsg(catalog->json_db));
    }
    TRY(sql_define_collations(db, reterr));
    avoid_bloom_filter_bug(db);
    catalog->has_collation_bug = has_collation_bug(catalog->json_db);
    return PYR_OK;
}

void sql_catalog_deinit(struct sql_catalog *catalog)
{
    for (struct sql_note *next; catalog->notes; catalog->notes = next) {
        next = catalog->notes->next;
        kv_remove_child(catalog->notes->kv, KV_CHILD_QUERY);
        sqlite3_free(catalog->notes);
    }
    sql_clear_comparisons(catalog);
    sql_clear_starts(catalog);
    decoder_destroy(catalog->decoder);
    (void)sqlite3_finalize(catalog->json_field);
    (void)sqlite3_finalize(catalog->json_valid);
    (void)sqlite3_finalize(catalog->json_path);
    (void)sqlite3_close(catalog->json_db);
}
