/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/fields.h"

#include "kv/field.h"

enum {
    /* Discovery leaves space for top-level fields, and for the fields that queries name. */
    NESTED_COLUMNS_MAX = 128,
    SAMPLED_COLUMNS_MAX = 256,
};

/* -- Discovery -- */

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
    vtab->column_count += column->name != NULL;
    return column->name != NULL;
}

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
static void visit_searched(void *ctx, const char *field, bool is_nested)
{
    struct sql_vtab *vtab = ctx;
    struct sql_catalog *catalog = vtab->catalog;
    size_t count = catalog->note_count;

    (void)is_nested;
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
    for (const struct sql_note *note = vtab->catalog->notes; note; note = note->next) {
        if (strcmp(note->table, vtab->name) == 0) {
            (void)sql_add_field(vtab, note->field, false);
        }
    }
    /* An embedded table that is not ordered cannot be scanned, but has lookups by key. */
    vtab->shows_value |= err != PYR_OK || !vtab->columns[vtab->column_count - 1].is_field;
    return err == PYR_ERR_UNSUPPORTED ? PYR_OK : err;
}
