/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A key-value table, embedded or served, as a virtual table. A plan is a lookup of one key, or a
 * scan of a range of the keys or of one secondary index.
 *
 * SQL compares values of any types, so that "x" > 30. An index scan therefore first returns the
 * rows whose field does not have the index's type, and leaves it to SQLite to filter them.
 *
 * A scan goes through the values of an IN itself. If SQLite did, it would compare each row with the
 * current value without the conversions that IN makes, and would lose '12' IN (SELECT integers).
 */
#include <math.h>

#include "base/limits.h"
#include "client/table/served.h"
#include "sql/times.h"
#include "trace/query_log.h"

enum { KEY, VALUE, VERSION };

enum { OTHERS_NAME_BYTES = 258 };

/* A range and the memory that it points to. */
struct bounds {
    struct pyr_kv_range range;
    char first[SQL_BOUND_BYTES_MAX + 1];
    char end[SQL_BOUND_BYTES_MAX + 1];
};

/* Copies of the values of an IN. */
struct value_list {
    sqlite3_value **values;
    size_t count;
    size_t count_max;
    size_t next;
};

struct table_scan {
    struct value_list list;
    struct pyr_kv_reader *reader;
    char label[256];
    char others_name[OTHERS_NAME_BYTES];
    struct bounds bounds;
    bool is_lookup;
    bool is_in_others;         /* Reading the rows of other types, which come before `bounds`. */
    struct pyr_kv_entry entry; /* For a lookup, its value is NULL once there is no further row. */
    uint64_t rows;             /* Rows read since pyr_kv_scan. */
    void *after;               /* The position at which the range's limit was reached. */
};

/* Return whether @value is a time that @plan compares as one, so that other texts can equal it. */
static bool is_compared_as_time(const struct sql_plan *plan, sqlite3_value *value)
{
    return plan->compares_times && sqlite3_value_type(value) == SQLITE_TEXT &&
           sql_is_time(sql_text_of(value));
}

/* Convert the value in @slot of @plan to an inclusive lower or an exclusive upper bound, in @out.
 * Returns an empty key, which is no bound, if the value is too large or has another type. */
static struct pyr_kv_key make_bound(const struct sql_plan *plan,
                                    int slot,
                                    bool is_upper,
                                    bool is_numeric,
                                    char *out)
{
    sqlite3_value *value = plan->values[slot];
    int type = sqlite3_value_type(value);
    bool is_text = !is_numeric && type == SQLITE_TEXT && sqlite3_value_text(value);
    bool may_match_times = slot == SQL_EQ ? is_compared_as_time(plan, value) : plan->compares_times;
    size_t bytes = 0;

    if (is_numeric && (type == SQLITE_INTEGER || type == SQLITE_FLOAT)) {
        /* The index compares exact decimals, while SQLite rounds them. Leave a margin. */
        double number = sqlite3_value_double(value);
        double margin = fabs(number) * 1e-14 + 1e-300;
        if (fabs(number) < 1e300) {
            bytes = strlen(sqlite3_snprintf(SQL_BOUND_BYTES_MAX, out, "%!.16e",
                                            is_upper ? number + margin : number - margin));
        }
    } else if (is_text && may_match_times && sql_time_widen(sql_text_of(value), is_upper, out)) {
        bytes = strlen(out);
    } else if (is_text && sqlite3_value_bytes(value) <= SQL_BOUND_BYTES_MAX) {
        bytes = (size_t)sqlite3_value_bytes(value);
        memcpy(out, sqlite3_value_text(value), bytes);
        /* Appending a byte turns > into >=, and <= into <. An upper bound gets 0x01 instead of
         * 0x00, because SQLite cuts a JSON string at \u0000, so that "a\u0000b" equals 'a'. */
        out[bytes] = (char)is_upper;
        bytes += is_upper ? slot != SQL_LT : slot == SQL_GT;
    }
    return (struct pyr_kv_key){out, bytes};
}

static void make_bounds(const struct sql_vtab *vtab,
                        const struct sql_plan *plan,
                        struct bounds *bounds)
{
    const struct pyr_kv_index *index = vtab->columns[plan->column].index;
    bool is_numeric = index && index->kind == PYR_KV_INDEX_NUMBER;
    struct pyr_kv_range *range = &bounds->range;

    *range = (struct pyr_kv_range){.index = index ? index->name : nullptr,
                                   .is_backward = plan->is_backward,
                                   .is_keys_only = plan->is_keys_only};
    for (int slot = 0; slot < SQL_COMPARISONS; slot++) {
        if (plan->values[slot] && slot != SQL_LT && slot != SQL_LE) {
            range->first = make_bound(plan, slot, false, is_numeric, bounds->first);
        }
        if (plan->values[slot] && slot != SQL_GT && slot != SQL_GE) {
            range->end = make_bound(plan, slot, true, is_numeric, bounds->end);
        }
    }
}

/* Open a reader whose label in the slow log is @label. */
static enum pyr_err open_reader(struct sql_vtab *vtab,
                                const char *label,
                                struct pyr_kv_reader **ret_reader,
                                struct pyr_error *reterr)
{
    const struct pyr_kv_read_options options = {.level = vtab->catalog->level, .label = label};
    TRY(pyr_kv_reader_open(vtab->kv, ret_reader, reterr));

    pyr_kv_reader_set_options(*ret_reader, &options);
    return PYR_OK;
}

/* Ask the table how many rows the literals of @plan select, and guess the effect of the other
 * values, such as parameters and the columns of a joined table. */
static double estimate_rows(struct sql_vtab *vtab, const struct sql_plan *plan)
{
    struct pyr_kv_reader *reader = nullptr;
    struct bounds bounds;
    uint64_t count = 0;

    make_bounds(vtab, plan, &bounds);
    bool is_known = open_reader(vtab, nullptr, &reader, nullptr) == PYR_OK &&
                    pyr_kv_estimate(reader, &bounds.range, &count, nullptr) == PYR_OK;
    pyr_kv_reader_close(reader);
    double rows = is_known ? (double)count : 1e6;
    for (int slot = 0; slot < SQL_COMPARISONS; slot++) {
        rows /= !plan->terms[slot] || plan->values[slot] ? 1 : slot == SQL_EQ ? 100 : 4;
    }
    return rows;
}

/* Return the range of the rows whose field does not have the type of @index. */
static struct pyr_kv_range others_range(const char *index, char name[OTHERS_NAME_BYTES])
{
    return (struct pyr_kv_range){.index = sqlite3_snprintf(OTHERS_NAME_BYTES, name, ":%s", index)};
}

/* Return whether @plan is exact, which an index scan on an old node is not. Rows of other types
 * would be out of order, so leave the sorting to SQLite if there are any. */
static bool check_types(struct sql_vtab *vtab, struct sql_plan *plan)
{
    const struct pyr_kv_index *index = vtab->columns[plan->column].index;
    struct pyr_kv_reader *reader = nullptr;
    char name[OTHERS_NAME_BYTES];

    if (!index) {
        return true;
    }
    struct pyr_kv_range range = others_range(index->name, name);
    range.limit = 1;
    bool is_exact = open_reader(vtab, nullptr, &reader, nullptr) == PYR_OK &&
                    pyr_kv_scan(reader, &range, nullptr) == PYR_OK;
    if (is_exact && pyr_kv_next(reader, &(struct pyr_kv_entry){0})) {
        plan->is_sorted = plan->is_backward = false;
    }
    pyr_kv_reader_close(reader);
    return is_exact;
}

static bool may_equal_text(const struct sql_plan *plan)
{
    return plan->terms[SQL_EQ] &&
           (!plan->values[SQL_EQ] || sqlite3_value_type(plan->values[SQL_EQ]) == SQLITE_TEXT);
}

/* If the equality of @plan is an IN, ask SQLite for its whole list, and use no other constraint. */
static void plan_list(struct sql_plan *plan, sqlite3_index_info *info)
{
    const struct sqlite3_index_constraint *equality = plan->terms[SQL_EQ];

    plan->has_list = equality && sqlite3_vtab_in(info, (int)(equality - info->aConstraint), 1);
    if (plan->has_list) {
        memset(plan->terms, 0, sizeof plan->terms);
        memset(plan->values, 0, sizeof plan->values);
        plan->terms[SQL_EQ] = equality;
        plan->is_sorted = plan->is_backward = false;
    }
}

/* Return whether a scan by @column, which uses @index or else the key, has the order that the
 * statement wants. */
static bool scan_is_sorted(const sqlite3_index_info *info,
                           int column,
                           const struct pyr_kv_index *index)
{
    if (info->nOrderBy == 0 || info->aOrderBy[0].iColumn != column) {
        return false;
    }
    /* A text index does not order long texts, since it truncates them. */
    return !index || (index->kind == PYR_KV_INDEX_NUMBER && info->nOrderBy == 1);
}

static struct sql_plan table_plan(struct sql_vtab *vtab, sqlite3_index_info *info)
{
    struct sql_plan best = {.cost = INFINITY};

    for (int column = KEY; column < vtab->column_count; column++) {
        const struct pyr_kv_index *index = vtab->columns[column].index;
        struct sql_plan plan = {.column = column, .method = "index scan"};
        bool is_bounded =
            (column == KEY || index) && sql_plan_add_column(vtab, &plan, info, column);
        if (column == KEY && may_equal_text(&plan)) {
            plan.method = "key lookup";
            plan.rows = 1;
            plan.cost = SQL_REQUEST_COST;
            best = plan;
            break;
        }
        if (column == KEY) {
            plan.method = is_bounded ? "key range" : "full scan";
        } else if (!is_bounded) {
            continue;
        }
        /* An index scan also looks up each key that it finds. */
        plan.rows = estimate_rows(vtab, &plan);
        plan.cost = 2 * SQL_REQUEST_COST + plan.rows * (index ? 2 : 1);
        plan.is_sorted = scan_is_sorted(info, column, index);
        plan.is_backward = plan.is_sorted && info->aOrderBy[0].desc;
        best = plan.cost < best.cost && check_types(vtab, &plan) ? plan : best;
    }
    plan_list(&best, info);
    best.is_keys_only =
        best.cost > SQL_REQUEST_COST && !(info->colUsed & ~(1ULL << KEY | 1ULL << VERSION));
    return best;
}

/* Return the text of the statement that is running on @db, or NULL. */
static const char *running_statement(sqlite3 *db)
{
    sqlite3_stmt *statement = sqlite3_next_stmt(db, nullptr);
    while (statement && !sqlite3_stmt_busy(statement)) {
        statement = sqlite3_next_stmt(db, statement);
    }
    return sqlite3_sql(statement);
}

static void list_clear(struct value_list *list)
{
    for (size_t index = 0; index < list->count; index++) {
        sqlite3_value_free(list->values[index]);
    }
    sqlite3_free(list->values);
    *list = (struct value_list){.count = 0};
}

/* Add a copy of @value to @list. Returns false if memory runs out. */
static bool list_add(struct value_list *list, sqlite3_value *value)
{
    if (list->count == list->count_max) {
        size_t count_max = 2 * list->count_max + 8;
        sqlite3_value **values =
            sqlite3_realloc64(list->values, count_max * sizeof(sqlite3_value *));
        if (!values) {
            return false;
        }
        list->values = values;
        list->count_max = count_max;
    }
    list->values[list->count] = sqlite3_value_dup(value);
    return list->values[list->count++] != nullptr;
}

/* Return whether the rows for @value can be read by themselves: make_bound turns it into a range,
 * and that range does not overlap those of @earlier. SQLite passes the values of a list in
 * ascending order. */
static bool has_own_range(sqlite3_value *value, bool is_numeric, const struct value_list *earlier)
{
    const int type = sqlite3_value_type(value);

    if (!is_numeric) {
        const char *text = type == SQLITE_TEXT ? (const char *)sqlite3_value_text(value) : nullptr;
        const size_t bytes = text ? (size_t)sqlite3_value_bytes(value) : 0;
        return text && bytes <= SQL_BOUND_BYTES_MAX && strlen(text) == bytes;
    }
    if (type != SQLITE_INTEGER && type != SQLITE_FLOAT) {
        return false;
    }
    const double number = sqlite3_value_double(value);
    const double previous =
        earlier->count > 0 ? sqlite3_value_double(earlier->values[earlier->count - 1]) : -1e300;
    return fabs(number) < 1e300 && number - previous > fabs(number) * 1e-12 + 1e-290;
}

/* Copy the list of the cursor's IN. Leave the copy empty if one scan of all rows is needed or
 * cheaper. */
static enum pyr_err read_list(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    enum { SHORT_LIST_MAX = 16 };

    struct sql_vtab *vtab = cursor->vtab;
    struct value_list *list = &((struct table_scan *)cursor->state)->list;
    const struct pyr_kv_index *index = vtab->columns[cursor->plan.column].index;
    sqlite3_value *source = cursor->plan.values[SQL_EQ];
    sqlite3_value *value = nullptr;

    cursor->plan.values[SQL_EQ] = nullptr;
    int status = sqlite3_vtab_in_first(source, &value);
    for (; status == SQLITE_OK; status = sqlite3_vtab_in_next(source, &value)) {
        if (sqlite3_value_type(value) == SQLITE_NULL) {
            continue;
        }
        if (is_compared_as_time(&cursor->plan, value) ||
            !has_own_range(value, index && index->kind == PYR_KV_INDEX_NUMBER, list)) {
            list_clear(list);
            return PYR_OK;
        }
        if (!list_add(list, value)) {
            return sql_no_memory(reterr);
        }
    }
    if (status != SQLITE_DONE) {
        return sql_no_memory(reterr);
    }
    cursor->is_end = list->count == 0;
    if (vtab->topic && list->count > SHORT_LIST_MAX &&
        (double)list->count * SQL_REQUEST_COST > estimate_rows(vtab, &cursor->plan)) {
        list_clear(list);
    }
    return PYR_OK;
}

/* An upper bound may come from a numeric column that holds a text, such as a date. SQLite then
 * turns texts like '99' into numbers, which are below every text. Extend @range to include all such
 * texts: they start with a digit or a lower byte. Literals and parameters convert nothing. */
static void include_numeric_texts(const struct sql_cursor *cursor, struct pyr_kv_range *range)
{
    const struct sql_plan *plan = &cursor->plan;
    int slot = plan->values[SQL_LE] ? SQL_LE : SQL_LT;
    sqlite3_value *bound = plan->values[SQL_EQ] ? nullptr : plan->values[slot];

    bool may_convert = bound && sqlite3_value_type(bound) == SQLITE_TEXT &&
                       !sqlite3_value_frombind(bound) &&
                       (cursor->join->plan.literal_slots >> slot & 1) == 0;
    if (may_convert && range->end.bytes > 0 && *(const uint8_t *)range->end.data <= '9') {
        range->end = (struct pyr_kv_key){":", 1}; /* The character after '9'. */
    }
}

/* Start the lookup or the scan for the cursor's plan, with the next value of its list if it has
 * one. */
static enum pyr_err start_read(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct table_scan *scan = cursor->state;

    if (scan->list.next < scan->list.count) {
        cursor->plan.values[SQL_EQ] = scan->list.values[scan->list.next++];
    }
    sqlite3_value *key = cursor->plan.column == KEY ? cursor->plan.values[SQL_EQ] : nullptr;
    scan->is_lookup =
        key && sqlite3_value_type(key) == SQLITE_TEXT && !is_compared_as_time(&cursor->plan, key);
    if (scan->is_lookup) {
        const void *text = sqlite3_value_text(key);
        const struct pyr_kv_key wanted = {text, (size_t)sqlite3_value_bytes(key)};
        cursor->is_end = wanted.bytes > KV_KEY_BYTES_MAX; /* No such key can exist. */
        return pyr_kv_get_many(scan->reader, &wanted, !cursor->is_end, &scan->entry, reterr);
    }
    make_bounds(cursor->vtab, &cursor->plan, &scan->bounds);
    include_numeric_texts(cursor, &scan->bounds.range);
    scan->bounds.range.limit = cursor->limit;
    scan->rows = 0;
    const struct pyr_kv_range range =
        scan->is_in_others ? others_range(scan->bounds.range.index, scan->others_name)
                           : scan->bounds.range;
    return pyr_kv_scan(scan->reader, &range, reterr);
}

static enum pyr_err table_start(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct table_scan *scan = cursor->state;

    if (!scan->reader) {
        /* Another statement's text could be freed while this cursor is open, so copy it. */
        const char *text = running_statement(cursor->vtab->catalog->db);
        query_remove_literals(text ? text : "", true, scan->label, sizeof scan->label);
        TRY(open_reader(cursor->vtab, scan->label, &scan->reader, reterr));
    }
    list_clear(&scan->list);
    if (cursor->plan.has_list) {
        TRY(read_list(cursor, reterr));
    }
    scan->is_in_others = cursor->plan.column != KEY && !cursor->join->has_one_type;
    return cursor->is_end ? PYR_OK : start_read(cursor, reterr);
}

/* Read the next row of another type. After the last, start the scan of the bounds. */
static enum pyr_err next_other(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct table_scan *scan = cursor->state;

    scan->is_in_others = pyr_kv_next(scan->reader, &scan->entry);
    if (!scan->is_in_others) {
        TRY(pyr_kv_scan_error(scan->reader, reterr));
        cursor->join->has_one_type = scan->rows == 0;
        scan->rows = 0;
        return pyr_kv_scan(scan->reader, &scan->bounds.range, reterr);
    }
    if (cursor->join->plan.is_sorted) {
        sql_catalog_replan(cursor->vtab->catalog);
        return err_set(
            reterr, PYR_ERR_CLOSED,
            "the field '%s' now has mixed types, which needs a new plan; run the query again",
            cursor->vtab->columns[cursor->plan.column].name);
    }
    return PYR_OK;
}

/* SQLite wants more rows than the limit, because it rejected some. Raise the limit. */
static enum pyr_err resume_scan(struct table_scan *scan, struct pyr_error *reterr)
{
    struct pyr_kv_key position = pyr_kv_scan_position(scan->reader);
    void *after = sqlite3_realloc64(scan->after, position.bytes + 1);

    if (!after) {
        return sql_no_memory(reterr);
    }
    scan->after = memcpy(after, position.data, position.bytes);
    scan->bounds.range.after = (struct pyr_kv_key){after, position.bytes};
    scan->bounds.range.limit *= 8;
    scan->rows = 0;
    return pyr_kv_scan(scan->reader, &scan->bounds.range, reterr);
}

static enum pyr_err read_row(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    struct table_scan *scan = cursor->state;
    struct pyr_kv_entry *entry = &scan->entry;

    if (scan->is_in_others) {
        TRY(next_other(cursor, reterr));
    } else if (!scan->is_lookup && scan->rows > 0 && scan->rows == scan->bounds.range.limit) {
        TRY(resume_scan(scan, reterr));
    }
    if (scan->is_lookup) {
        cursor->is_end = !entry->value;
    } else if (!scan->is_in_others && !pyr_kv_next(scan->reader, entry)) {
        cursor->is_end = true;
        return pyr_kv_scan_error(scan->reader, reterr);
    }
    cursor->key = (struct bytes){entry->key ? entry->key : "", entry->key_bytes};
    cursor->value = (struct bytes){entry->value, entry->value_bytes};
    cursor->integers[VERSION] = entry->version;
    entry->value = nullptr;
    scan->rows++;
    return PYR_OK;
}

static enum pyr_err table_next(struct sql_cursor *cursor, struct pyr_error *reterr)
{
    const struct table_scan *scan = cursor->state;

    TRY(read_row(cursor, reterr));
    while (cursor->is_end && scan->list.next < scan->list.count) {
        TRY(sql_report_progress(cursor->vtab->catalog, scan->list.next, scan->list.count, reterr));
        cursor->is_end = false;
        TRY(start_read(cursor, reterr));
        TRY(read_row(cursor, reterr));
    }
    return PYR_OK;
}

static void table_end(struct sql_cursor *cursor)
{
    struct table_scan *scan = cursor->state;
    pyr_kv_reader_close(scan->reader);
    sqlite3_free(scan->after);
    list_clear(&scan->list);
}

static bool table_version(struct sql_vtab *vtab, uint64_t *ret_sum)
{
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_info info;

    pyr_kv_describe(vtab->kv, &info);
    int64_t *versions = sqlite3_malloc64(info.partitions * sizeof *versions);
    bool is_known = versions && open_reader(vtab, nullptr, &reader, nullptr) == PYR_OK &&
                    pyr_kv_versions(reader, versions, nullptr) == PYR_OK;
    *ret_sum = 0;
    for (uint32_t partition = 0; is_known && partition < info.partitions; partition++) {
        *ret_sum += (uint64_t)served_snapshot_decode(versions[partition]).end;
    }
    pyr_kv_reader_close(reader);
    sqlite3_free(versions);
    return is_known;
}

const struct sql_source sql_table_source = {
    .columns = (const char *const[]){"key", "value", "version", nullptr},
    .key_column = KEY,
    .headers_column = -1,
    .primary_key = "key",
    .state_bytes = sizeof(struct table_scan),
    .plan = table_plan,
    .estimate = estimate_rows,
    .start = table_start,
    .next = table_next,
    .end = table_end,
    .version = table_version,
};
