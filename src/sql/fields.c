/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/fields.h"

#include "base/strbuf.h"
#include "kv/field.h"
#include "schema/codec/keys.h"
#include "sql/text.h"

enum {
    /* Discovery leaves space for top-level fields, and for the fields that queries name. */
    NESTED_COLUMNS_MAX = 128,
    SAMPLED_COLUMNS_MAX = 256,
};

/* The field of a note which says that `SELECT *` must include the value. */
#define WHOLE_VALUE "."

/* -- Columns -- */

bool sql_is_shown(const struct sql_vtab *vtab, int index)
{
    int value_column = vtab->source->key_column + 1;

    if (vtab->columns[index].is_field) {
        return !vtab->hides_fields && !vtab->columns[index].is_hidden;
    }
    return index < value_column || (index == value_column && vtab->shows_value);
}

void sql_note_omitted_fields(const struct sql_vtab *vtab)
{
    struct sql_catalog *catalog = vtab->catalog;
    bool omits_fields = vtab->hides_fields && vtab->columns[vtab->column_count - 1].is_field;

    if (!omits_fields || catalog->mixed_table[0] || !sql_is_running_star(catalog->db)) {
        return;
    }
    sqlite3_snprintf(sizeof catalog->mixed_table, catalog->mixed_table, "%s", vtab->name);
    if (!catalog->options) {
        sqlite3_log(SQLITE_WARNING, "pyralog: " SQL_NOTE_MIXED, vtab->name);
    }
}

/* Return the column that shows the top-level @field in `SELECT *`, or -1. Rows tend to have their
 * fields in the same order, so the search starts at the column @first. */
static int find_shown(const struct sql_vtab *vtab, struct bytes field, int first)
{
    for (int step = 0; step < vtab->column_count; step++) {
        int index = (first + step) % vtab->column_count;
        const struct sql_column *column = &vtab->columns[index];
        if (column->is_field && !column->is_hidden &&
            bytes_equal(bytes_of_text(column->name), field)) {
            return index;
        }
    }
    return -1;
}

bool sql_add_field(struct sql_vtab *vtab, const char *field, bool is_provisional)
{
    struct sql_column *column = vtab->columns;
    for (; column < vtab->columns + vtab->column_count; column++) {
        if (sqlite3_stricmp(column->name, field) != 0) {
            continue;
        }
        if (!column->is_field) {
            sqlite3_snprintf(sizeof column->hidden_field, column->hidden_field, "%s", field);
        }
        if (column->is_provisional && !is_provisional) {
            memcpy(column->name, field, strlen(field) + 1);
            column->is_provisional = false;
        }
        return column->is_field && strcmp(column->name, field) == 0;
    }
    if (vtab->column_count == SQL_COLUMNS_MAX || !field[0]) {
        return false;
    }
    *column = (struct sql_column){.name = sqlite3_mprintf("%s", field),
                                  .is_field = true,
                                  .is_provisional = is_provisional};
    vtab->column_count += column->name != nullptr;
    return column->name != nullptr;
}

/* -- Discovery -- */

static void visit_sampled(void *ctx, const char *field, bool is_nested)
{
    struct sql_vtab *vtab = ctx;
    int count = vtab->column_count;

    if (count >= (is_nested ? NESTED_COLUMNS_MAX : SAMPLED_COLUMNS_MAX) ||
        !sql_add_field(vtab, field, false)) {
        vtab->shows_value |= !is_nested;
    } else if (vtab->column_count > count) {
        vtab->columns[count].is_hidden = is_nested;
    }
}

/* Take a note if @field may be the wanted column. SQLite reports both t.a and "t.a" as t.a, so a
 * suffix matches too. If that is the wrong field, the next search goes past it. */
static void visit_searched(void *ctx, const char *field, bool)
{
    struct sql_vtab *vtab = ctx;
    struct sql_catalog *catalog = vtab->catalog;
    size_t count = catalog->note_count;

    for (const char *name = catalog->wanted; *name; name += *name == '.') {
        if (sqlite3_stricmp(name, field) == 0) {
            (void)sql_catalog_note(catalog, vtab->name, field, true);
            vtab->has_wanted |= name == catalog->wanted || catalog->note_count > count;
        }
        name += strcspn(name, ".");
    }
}

/* Read the sample, and then as many rows as it takes to find the wanted column. */
static enum pyr_err scan_fields(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct sql_vtab *vtab = cursor->vtab;
    struct sql_catalog *catalog = vtab->catalog;
    uint64_t total = catalog->wanted ? (uint64_t)vtab->source->estimate(vtab, &cursor->plan)
                                     : catalog->sample_rows;

    vtab->has_wanted = !catalog->wanted;
    cursor->limit = catalog->wanted ? 0 : total;
    for (uint64_t row = 1; row <= catalog->sample_rows || !vtab->has_wanted; row++) {
        TRY(sql_report_progress(catalog, row, total, reterr));
        TRY(sql_cursor_read(cursor, row == 1, reterr));
        if (cursor->is_end) {
            break;
        }
        if (cursor->value.data && row <= catalog->sample_rows) {
            vtab->hides_fields |= sql_cursor_validate(cursor) != SQLITE_OK;
            vtab->shows_value |= !cursor->is_json || cursor->value.data[0] != '{';
            kv_field_walk(cursor->value, visit_sampled, vtab);
        }
        if (cursor->value.data && !vtab->has_wanted) {
            kv_field_walk(cursor->value, visit_searched, vtab);
        }
    }
    return PYR_OK;
}

/* Add the fields of @type if it is a record or a message, and return whether it is. */
static bool add_members(struct sql_vtab *vtab, const struct layout_type *type)
{
    if (!type || (type->kind != KIND_RECORD && type->kind != KIND_MESSAGE)) {
        return false;
    }
    for (uint32_t index = 0; index < type->member_count; index++) {
        char *name = sqlite3_mprintf("%.*s", TEXT_ARGS(type->members[index].name));
        visit_sampled(vtab, name ? name : "", false);
        sqlite3_free(name);
    }
    return true;
}

/* A Protobuf schema does not say which of its messages the records are. Return the one that has the
 * most of the known fields, or NULL. */
static const struct layout_type *guess_message(const struct sql_vtab *vtab,
                                               const struct layout *layout)
{
    const struct layout_type *best = nullptr;
    int best_count = 0;

    for (const struct layout_type *type = layout->first; type; type = type->next) {
        int count = 0;
        for (uint32_t index = 0; type->kind == KIND_MESSAGE && index < type->member_count;
             index++) {
            count += find_shown(vtab, type->members[index].name, 0) >= 0;
        }
        if (count > best_count) {
            best = type;
            best_count = count;
        }
    }
    return best;
}

/* Add the top-level fields of @layout, and return whether its records can have no others. */
static bool add_layout(struct sql_vtab *vtab, const struct layout *layout)
{
    const struct layout_type *root = layout->root;

    if (layout->format == SCHEMA_JSON) {
        return false;
    }
    if (layout->format == SCHEMA_PROTOBUF && root->member_count == 1) {
        return add_members(vtab, root->members[0].type);
    }
    if (layout->format == SCHEMA_PROTOBUF) {
        (void)add_members(vtab, guess_message(vtab, layout));
        return false;
    }
    if (root->kind != KIND_UNION) {
        return add_members(vtab, root);
    }
    bool has_only_records = true;
    for (uint32_t index = 0; index < root->member_count; index++) {
        has_only_records &= add_members(vtab, root->members[index].type);
    }
    return has_only_records;
}

/* Add the fields of all versions of the topic's subject. The subject may be missing or denied. That
 * loses no data, because `SELECT *` checks its rows. */
static enum pyr_err add_schemas(struct sql_vtab *vtab, struct pyr_error *reterr)
{
    char data[SUBJECT_BYTES_MAX + 2]; /* A name that is cut off is too long for a subject. */
    struct strbuf subject = strbuf_of(data, sizeof data);
    const struct layout *layout = nullptr;
    int32_t id = 0;

    strbuf_format(&subject, "%s-value", vtab->name);
    for (int count = 0; count < SQL_SCHEMAS_MAX; count++) {
        TRY(sql_report_progress(vtab->catalog, 1, vtab->catalog->sample_rows, reterr));
        if (decoder_next_version(vtab->catalog->decoder, data, &id, &layout, nullptr) != PYR_OK) {
            break;
        }
        if (add_layout(vtab, layout)) {
            vtab->schema_ids[vtab->schema_count++] = id;
        }
    }
    return PYR_OK;
}

static void add_notes(struct sql_vtab *vtab)
{
    for (const struct sql_note *note = vtab->catalog->notes; note; note = note->next) {
        if (strcmp(note->table, vtab->name) != 0 || !note->field[0]) {
            continue;
        }
        if (strcmp(note->field, WHOLE_VALUE) != 0) {
            (void)sql_add_field(vtab, note->field, false);
        }
        vtab->shows_value |= find_shown(vtab, bytes_of_text(note->field), 0) < 0;
    }
}

enum pyr_err sql_discover_fields(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct sql_vtab *vtab = cursor->vtab;

    cursor->is_discovering = true;
    /* Queries of recent records must work while the object store is down. */
    cursor->skips_remote = vtab->catalog->level != PYR_LEVEL_LOCAL;
    enum pyr_err err = scan_fields(cursor, reterr);
    if (err == PYR_OK && cursor->has_skipped &&
        (!vtab->has_wanted || (cursor->is_end && !cursor->value.data))) {
        cursor->skips_remote = false;
        err = scan_fields(cursor, reterr);
    }
    if (err == PYR_OK && vtab->has_schemas) {
        err = add_schemas(vtab, reterr);
    }
    add_notes(vtab);
    /* An embedded table that is not ordered cannot be scanned, but has lookups by key. */
    vtab->shows_value |= err != PYR_OK || !vtab->columns[vtab->column_count - 1].is_field;
    for (int index = 0; index < vtab->column_count && !vtab->shows_value; index++) {
        if (vtab->columns[index].is_field && sql_is_shown(vtab, index)) {
            vtab->checked_column = index;
        }
    }
    return err == PYR_ERR_UNSUPPORTED ? PYR_OK : err;
}

/* -- Checking the rows of SELECT * -- */

bool sql_uses_all_fields(const struct sql_vtab *vtab, uint64_t used)
{
    enum { LAST_BIT = 63 }; /* It stands for all later columns too. */

    for (int index = 0; index <= vtab->checked_column; index++) {
        if (sql_is_shown(vtab, index) && !(used >> MIN(index, LAST_BIT) & 1)) {
            return false;
        }
    }
    return vtab->checked_column > 0;
}

struct row_check {
    struct sql_vtab *vtab;
    int column; /* Of the previous field. */
    bool has_new_field;
    bool is_noted;  /* The catalog had space for all notes. */
    char field[64]; /* The last new field. */
};

static void note_field(struct row_check *check, const char *field)
{
    struct sql_vtab *vtab = check->vtab;
    size_t count = vtab->catalog->note_count;
    bool has_space = vtab->column_count + vtab->new_field_count < SAMPLED_COLUMNS_MAX;

    if (!field[0] || (!has_space && !sql_catalog_note(vtab->catalog, vtab->name, field, false))) {
        field = WHOLE_VALUE;
    }
    check->has_new_field = true;
    check->is_noted &= sql_catalog_note(vtab->catalog, vtab->name, field, true) != nullptr;
    vtab->new_field_count += vtab->catalog->note_count > count;
}

static void visit_checked(void *ctx, const char *field, bool is_nested)
{
    struct row_check *check = ctx;

    if (is_nested) {
        return;
    }
    check->column = find_shown(check->vtab, bytes_of_text(field), check->column + 1);
    if (check->column < 0) {
        sqlite3_snprintf(sizeof check->field, check->field, "%s", field);
        note_field(check, field);
    }
}

static bool has_known_schema(const struct sql_cursor *cursor)
{
    for (int index = 0; index < cursor->vtab->schema_count; index++) {
        if (cursor->vtab->schema_ids[index] == cursor->schema_id) {
            return true;
        }
    }
    return false;
}

enum pyr_err sql_check_fields(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct sql_catalog *catalog = cursor->vtab->catalog;
    struct row_check check = {.vtab = cursor->vtab, .is_noted = true};
    char data[128];

    if (cursor->value.count == 0) {
        return PYR_OK;
    }
    catalog->has_schemaless_rows |= !has_known_schema(cursor);
    if (cursor->value.data[0] == '{') {
        kv_field_walk(cursor->value, visit_checked, &check);
    } else {
        note_field(&check, WHOLE_VALUE);
    }
    catalog->has_new_fields |= check.has_new_field;
    if (!check.has_new_field || (check.is_noted && catalog->defers_new_fields)) {
        return PYR_OK;
    }
    struct strbuf row = strbuf_of(data, sizeof data);
    sql_cursor_name_row(cursor, &row);
    return err_set(reterr, PYR_ERR_CLOSED,
                   "SELECT * has no column for %s%s of the row at %s in '%s'; select value or name "
                   "the columns%s",
                   check.field[0] ? "the field " : "the value", check.field, data,
                   cursor->vtab->name,
                   catalog->options ? "" : ", or call pyralog_connect again and repeat the query");
}
