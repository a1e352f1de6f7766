/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/advisor.h"

#include "base/checksum.h"
#include "trace/query_log.h"

enum {
    SAMPLES_MIN = 25,
    GAIN_MIN = 4, /* An index must divide the rows read by this much. */
    FIELD_BYTES_MAX = 128,
};

void sql_advisor_clear(struct sql_advisor *advisor)
{
    while (advisor->count > 0) {
        struct sql_candidate *candidate = &advisor->candidates[--advisor->count];
        (void)sqlite3_finalize(candidate->test);
        sqlite3_free(candidate->table);
        sqlite3_free(candidate->field);
    }
}

static void add_candidate(struct sql_vtab *vtab, const struct sql_plan *plan, int plan_id)
{
    static const char test[] = /* The first five parameters are in the order of enum sql_slot. */
        "SELECT v, CASE ifnull(json_type(?6, ?7), 'null') WHEN 'null' THEN 0 WHEN 'text' THEN 1 "
        "WHEN 'integer' THEN 2 WHEN 'real' THEN 2 ELSE 4 END, "
        "v NOTNULL AND ifnull(v > ?1 AND v >= ?2 AND v < ?3 AND v <= ?4 AND v = ?5, 1) "
        "FROM (SELECT json_extract(?6, ?7) AS v)";
    struct sql_advisor *advisor = vtab->catalog->advisor;
    struct sql_candidate *candidate = &advisor->candidates[advisor->count++];
    const struct sql_column *column = &vtab->columns[plan->column];

    *candidate = (struct sql_candidate){.plan_id = plan_id,
                                        .table = sqlite3_mprintf("%s", vtab->name),
                                        .field = sqlite3_mprintf("%s", column->name),
                                        .is_served = vtab->topic != nullptr};
    if (!candidate->table || !candidate->field ||
        sqlite3_prepare_v2(vtab->catalog->json_db, test, -1, &candidate->test, nullptr) !=
            SQLITE_OK) {
        return;
    }
    (void)sqlite3_bind_text(candidate->test, 7, sqlite3_mprintf("$.%s", column->name), -1,
                            sqlite3_free);
    for (int slot = 0; slot < SQL_COMPARISONS; slot++) {
        if (plan->values[slot]) {
            (void)sqlite3_bind_value(candidate->test, slot + 1, plan->values[slot]);
            candidate->has_literal = true;
        }
    }
}

void sql_advisor_plan(struct sql_vtab *vtab, sqlite3_index_info *info)
{
    struct sql_advisor *advisor = vtab->catalog->advisor;

    if (advisor && vtab->catalog->plan_count == 1) { /* SQLite has started to plan again. */
        sql_advisor_clear(advisor);
    }
    /* The fields of a table follow its key, value and version. */
    for (int number = 3; advisor && vtab->kv && number < vtab->column_count; number++) {
        const struct sql_column *column = &vtab->columns[number];
        struct sql_plan plan = {.column = number};
        if (!column->index && !vtab->has_schemas && advisor->count < SQL_CANDIDATES_MAX &&
            sql_plan_add_column(vtab, &plan, info, number) &&
            query_name_bytes(column->name) == strlen(column->name) &&
            strlen(column->name) <= FIELD_BYTES_MAX) {
            add_candidate(vtab, &plan, info->idxNum);
        }
    }
}

void sql_advisor_sample(const struct sql_cursor *cursor)
{
    struct sql_advisor *advisor = cursor->vtab->catalog->advisor;

    /* Multiples of the golden ratio are evenly spread, and follow no period in the data. */
    if (!advisor || cursor->is_end || (cursor->scan->rows * 0x9e3779b97f4a7c15U) >> 61 != 0) {
        return;
    }
    for (size_t index = 0; index < advisor->count; index++) {
        struct sql_sample *sample = &advisor->candidates[index].sample;
        sqlite3_stmt *test = advisor->candidates[index].test;
        if (!test || advisor->candidates[index].plan_id != cursor->scan->plan_id) {
            continue;
        }
        (void)sqlite3_bind_text64(test, 6, (const char *)cursor->value.data, cursor->value.count,
                                  SQLITE_STATIC, SQLITE_UTF8);
        if (sqlite3_step(test) == SQLITE_ROW) {
            const char *value = (const char *)sqlite3_column_text(test, 0);
            sample->hashes |= UINT64_C(1)
                              << checksum_crc32c(0, bytes_of_text(value ? value : "")) % 61;
            sample->types |= (unsigned)sqlite3_column_int(test, 1);
            sample->matches += (unsigned)sqlite3_column_int(test, 2);
        }
        sample->rows++;
        (void)sqlite3_reset(test);
    }
}

/* Estimate how many sampled rows an index on @candidate would have skipped. */
static uint64_t rows_saved(const struct sql_catalog *catalog,
                           const struct sql_candidate *candidate,
                           uint64_t rows_returned)
{
    const struct sql_sample *sample = &candidate->sample;
    const struct sql_scan *scan = catalog->scans;
    uint64_t matches = sample->matches;

    /* An index scan reads all rows of other types. */
    if (sample->rows < SAMPLES_MIN || (sample->types != 1 && sample->types != 2)) {
        return 0;
    }
    while (scan->plan_id != candidate->plan_id) {
        scan++;
    }
    if (!candidate->has_literal) {
        /* The field is compared with a parameter, a list or another table. The outer table of a
         * join would be read in full anyway. */
        if ((scan->starts == 1 && catalog->scan_count > 1) ||
            rows_returned * GAIN_MIN > scan->rows) {
            return 0;
        }
        matches /= (uint64_t)__builtin_popcountll(sample->hashes);
    }
    bool is_lookup = scan->rows < GAIN_MIN * scan->starts;
    return is_lookup || matches * GAIN_MIN > sample->rows ? 0 : sample->rows - matches;
}

void sql_advisor_finish(const struct sql_catalog *catalog, struct pyr_sql_profile *profile)
{
    struct strbuf plan = strbuf_of(profile->plan, sizeof profile->plan);
    uint64_t most_saved = 0;

    for (size_t index = 0; index < catalog->scan_count; index++) {
        const struct sql_scan *scan = &catalog->scans[index];
        profile->rows_read += scan->rows;
        strbuf_format(&plan, "%s%s%s%s (%s in %s)", index > 0 ? "\n" : "", scan->step,
                      scan->then ? scan->then : "",
                      scan->is_held_back ? ", stopped at an open transaction" : "",
                      plural(scan->rows, "row").text, plural(scan->starts, "scan").text);
    }
    for (size_t index = 0; index < catalog->advisor->count; index++) {
        struct sql_candidate *candidate = &catalog->advisor->candidates[index];
        uint64_t saved = rows_saved(catalog, candidate, profile->rows_returned);
        if (saved > most_saved) {
            most_saved = saved;
            sqlite3_snprintf(sizeof profile->advice, profile->advice,
                             candidate->is_served
                                 ? QUERY_ADVICE_COMMAND "%s:%s %s"
                                 : "add %s as a %s index to the pyr_kv_options of %s",
                             candidate->field, candidate->sample.types == 1 ? "text" : "number",
                             candidate->table);
        }
        candidate->sample = (struct sql_sample){.rows = 0};
    }
}
