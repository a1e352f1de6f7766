/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adaptive hash joins. SQLite starts the inner scan of a join once per outer row, and builds no
 * automatic index on a virtual table. A cursor therefore adds up what its scans have cost. Once
 * that exceeds the cost of reading all candidate rows, it copies them into a hash table, which
 * answers the remaining scans. Unlike a choice during planning, this needs no estimate of the
 * number of outer rows. A scan that is the same each time has no equality, and uses one bucket.
 *
 * If the rows do not fit in the memory limit, the cursor goes on reading from its source.
 */
#include "base/checksum.h"
#include "sql/fields.h"
#include "sql/times.h"

/* The cost of starting a remote scan, in rows. It may take a request to each partition. */
enum { START_COST = 8 * SQL_REQUEST_COST };

struct sql_join_row {
    struct sql_join_row *older; /* The row that was read before this one. */
    struct sql_join_row *next;  /* In the bucket, which keeps the order of the scan. */
    uint32_t hash;
    struct bytes key;
    struct bytes value;
    struct bytes headers;
    int64_t integers[3];
    bool is_json;
    uint8_t data[];
};

void sql_join_plan(const struct sql_vtab *vtab,
                   struct sql_plan *plan,
                   sqlite3_index_info *info,
                   struct sql_join_plan *join)
{
    int headers_column = vtab->source->headers_column;
    uint64_t headers_bit = headers_column < 0 ? 0 : UINT64_C(1) << headers_column;
    int arguments = 0;
    bool is_lookup = false;

    join->is_sorted = plan->is_sorted;
    join->has_list = plan->has_list;
    join->compares_times = plan->compares_times;
    join->skips_decoding = (info->colUsed & ~headers_bit) >> vtab->source->key_column == 0;
    join->uses_all_fields = sql_uses_all_fields(vtab, info->colUsed);
    join->reads_headers = (info->colUsed & headers_bit) != 0;
    for (int slot = 0; slot < SQL_SLOTS; slot++) {
        arguments += plan->terms[slot] != nullptr;
        join->literal_slots |= (uint32_t)(slot < SQL_LIMIT && plan->values[slot]) << slot;
        join->has_variable_bound |= slot < SQL_LIMIT && plan->terms[slot] && !plan->values[slot];
    }
    for (int index = 0; index < info->nConstraint && join->count < SQL_JOIN_COLUMNS_MAX; index++) {
        const struct sqlite3_index_constraint *constraint = &info->aConstraint[index];
        int *argument = &info->aConstraintUsage[index].argvIndex;
        sqlite3_value *literal = nullptr;
        /* Accepting an IN that the source cannot look up would turn one scan into several. */
        if (!constraint->usable || constraint->op != SQLITE_INDEX_CONSTRAINT_EQ ||
            constraint->iColumn == vtab->source->key_column + 1 ||
            constraint->iColumn == headers_column ||
            sqlite3_vtab_rhs_value(info, index, &literal) == SQLITE_OK ||
            !sql_can_use_constraint(vtab, info, index) ||
            ((!*argument || plan->has_list) && sqlite3_vtab_in(info, index, -1))) {
            continue;
        }
        is_lookup |= *argument != 0;
        *argument = *argument ? *argument : ++arguments;
        join->columns[join->count] = constraint->iColumn;
        join->arguments[join->count++] = *argument - 1;
    }
    if (join->count > 0 && !is_lookup) {
        /* SQLite has no notion of a one-time cost. A discount that shrinks with the size makes it
         * choose this plan over a plain scan, and hash the smaller of two tables. */
        info->estimatedCost -= plan->rows * __builtin_clzll((uint64_t)plan->rows | 1) / 64;
        info->estimatedRows = info->estimatedRows / 100 + 1;
    }
}

struct sql_join_plan sql_join_plan_of(const char *description)
{
    struct sql_join_plan plan;
    memcpy(&plan, description + strlen(description) + 1, sizeof plan);
    return plan;
}

/* Add @value to @hash. A text such as '12' is hashed as a number, since SQLite may convert it for a
 * comparison, and a time by its instant. Returns false if memory runs out. */
static bool hash_value(sqlite3_value *value, uint32_t *hash)
{
    int type = value ? sqlite3_value_type(value) : SQLITE_NULL;
    const uint8_t *text = type == SQLITE_TEXT ? sqlite3_value_text(value) : nullptr;

    if (text && text[0] <= '9') {
        sqlite3_value *copy = sqlite3_value_dup(value);
        if (!copy) {
            return false;
        }
        type = sqlite3_value_numeric_type(copy);
        sqlite3_value_free(copy);
    }
    if (type == SQLITE_INTEGER || type == SQLITE_FLOAT) {
        double number = sqlite3_value_double(value) + 0.0; /* Turns -0.0 into 0.0. */
        *hash = checksum_crc32c(*hash, (struct bytes){(const uint8_t *)&number, sizeof number});
    } else if (text) {
        char buffer[SQL_TIME_KEY_BYTES];
        *hash = checksum_crc32c(*hash, sql_time_key(bytes_of_text((const char *)text), buffer));
    }
    return value && (text || type != SQLITE_TEXT);
}

static struct bytes copy_bytes(uint8_t *to, struct bytes from)
{
    return (struct bytes){from.data ? memcpy(to, from.data, from.count) : nullptr, from.count};
}

/* Copy the current row of @cursor. Returns false if it does not fit. */
static bool add_row(struct sql_cursor *cursor, struct sql_join *join)
{
    struct sql_catalog *catalog = cursor->vtab->catalog;
    size_t bytes = sizeof(struct sql_join_row) + cursor->key.count + cursor->value.count +
                   cursor->headers.count;
    size_t charged = bytes + 4 * sizeof(void *); /* The bucket and the allocator's overhead. */
    bool fits = catalog->join_bytes + charged <= catalog->join_bytes_max;
    uint32_t hash = 0;

    for (int index = 0; index < join->plan.count && fits; index++) {
        fits = hash_value(sql_cursor_value(cursor, join->plan.columns[index]), &hash);
    }
    struct sql_join_row *row = fits ? sqlite3_malloc64(bytes) : nullptr;
    if (!row) {
        return false;
    }
    *row = (struct sql_join_row){.older = join->newest, .hash = hash};
    row->key = copy_bytes(row->data, cursor->key);
    row->value = copy_bytes(row->data + cursor->key.count, cursor->value);
    row->headers = copy_bytes(row->data + cursor->key.count + cursor->value.count, cursor->headers);
    memcpy(row->integers, cursor->integers, sizeof row->integers);
    join->newest = row;
    join->row_count++;
    join->bytes += charged;
    catalog->join_bytes += charged;
    return true;
}

static void free_rows(struct sql_catalog *catalog, struct sql_join *join)
{
    for (struct sql_join_row *older; join->newest; join->newest = older) {
        older = join->newest->older;
        sqlite3_free(join->newest);
    }
    catalog->join_bytes -= join->bytes;
    join->bytes = 0;
}

/* Run the cursor's plan, and build the hash table from its rows if they fit. */
static enum pyr_err build(struct sql_cursor *cursor,
                          struct sql_join *join,
                          struct pyr_error *reterr)
{
    struct sql_catalog *catalog = cursor->vtab->catalog;

    TRY(sql_cursor_read(cursor, true, reterr));
    while (!cursor->is_end && add_row(cursor, join)) {
        TRY(sql_report_progress(catalog, join->row_count, join->rows_estimated, reterr));
        TRY(sql_cursor_read(cursor, false, reterr));
    }
    size_t bytes = (join->row_count | 1) * sizeof(void *);
    join->buckets = cursor->is_end ? sqlite3_malloc64(bytes) : nullptr;
    if (!join->buckets) {
        free_rows(catalog, join);
        return PYR_OK;
    }
    memset(join->buckets, 0, bytes);
    for (struct sql_join_row *row = join->newest; row; row = row->older) {
        struct sql_join_row **bucket = &join->buckets[row->hash % (join->row_count | 1)];
        row->next = *bucket;
        *bucket = row;
    }
    if (cursor->scan) {
        cursor->scan->then = join->plan.count > 0 ? ", then hash join" : ", then from memory";
    }
    return PYR_OK;
}

static enum pyr_err build_if_cheaper(struct sql_cursor *cursor,
                                     struct sql_join *join,
                                     struct pyr_error *reterr)
{
    const struct sql_plan original = cursor->plan;
    struct sql_plan all = original;

    for (int slot = 0; slot < SQL_SLOTS; slot++) {
        all.values[slot] = join->plan.literal_slots >> slot & 1 ? all.values[slot] : nullptr;
    }
    all.has_list = false;
    all.column = join->plan.literal_slots || join->plan.is_sorted ? all.column : 0;
    if (join->rows_estimated == 0) {
        join->rows_estimated = (uint64_t)cursor->vtab->source->estimate(cursor->vtab, &all) + 1;
    }
    if (join->cost < join->rows_estimated) {
        return PYR_OK;
    }
    join->was_tried = true;
    cursor->plan = all;
    cursor->limit = 0;
    enum pyr_err err = build(cursor, join, reterr);
    cursor->plan = original;
    return err == PYR_ERR_UNSUPPORTED ? PYR_OK : err; /* An unordered table cannot be scanned. */
}

enum pyr_err sql_join_start(struct sql_cursor *cursor,
                            const char *description,
                            sqlite3_value **values,
                            struct pyr_error *reterr)
{
    struct sql_join *join = cursor->joins;

    while (join && join->description != description) {
        join = join->next;
    }
    if (!join) {
        join = sqlite3_malloc64(sizeof *join);
        if (!join) {
            return sql_no_memory(reterr);
        }
        *join = (struct sql_join){.next = cursor->joins, .description = description};
        join->plan = sql_join_plan_of(description);
        cursor->joins = join;
    }
    cursor->join = join;
    cursor->plan.has_list = join->plan.has_list;
    cursor->plan.compares_times = join->plan.compares_times;
    if ((join->plan.count > 0 || !join->plan.has_variable_bound) && !join->was_tried &&
        join->cost > 2ULL * START_COST) {
        TRY(build_if_cheaper(cursor, join, reterr));
    }
    join->cost += cursor->vtab->topic ? START_COST : 1;
    join->is_probing = join->buckets != nullptr;
    join->hash = 0;
    join->current = nullptr;
    for (int index = 0; index < join->plan.count && join->is_probing; index++) {
        sqlite3_value *value = values[join->plan.arguments[index]];
        /* To compare a real with a key, SQLite may round it to a text. */
        join->is_probing = (join->plan.columns[index] != cursor->vtab->source->key_column ||
                            sqlite3_value_type(value) != SQLITE_FLOAT) &&
                           hash_value(value, &join->hash);
    }
    return PYR_OK;
}

void sql_join_next(struct sql_cursor *cursor)
{
    struct sql_join *join = cursor->join;
    struct sql_join_row *row =
        join->current ? join->current->next : join->buckets[join->hash % (join->row_count | 1)];

    if (join->current) {
        join->current->is_json = cursor->is_json;
    }
    while (row && row->hash != join->hash) {
        row = row->next;
    }
    join->current = row;
    cursor->is_end = !row;
    if (row) {
        cursor->key = row->key;
        cursor->value = row->value;
        cursor->headers = row->headers;
        cursor->is_json = row->is_json;
        memcpy(cursor->integers, row->integers, sizeof row->integers);
    }
}

void sql_join_free(struct sql_cursor *cursor)
{
    for (struct sql_join *next; cursor->joins; cursor->joins = next) {
        next = cursor->joins->next;
        free_rows(cursor->vtab->catalog, cursor->joins);
        sqlite3_free(cursor->joins->buckets);
        sqlite3_free(cursor->joins);
    }
}
