/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/time_checks.h"

#include <ctype.h>

#include "kv/field.h"
#include "sql/times.h"

enum {
    RECENT_SECONDS_DIGITS = 10,
    RECENT_MILLIS_DIGITS = 13,
    SHAPE_BYTES = 48,
    ANY_MILLIS = SQL_IS_MILLIS | SQL_MAY_BE_MILLIS,
    ANY_SECONDS = SQL_IS_SECONDS | SQL_MAY_BE_SECONDS,
    ANY_CLOCK = SQL_IS_MILLIS | SQL_IS_SECONDS | SQL_IS_DAYS,
    ANY_DATE = SQL_IS_TIME | SQL_IS_TIME_PREFIX | SQL_IS_BAD_TIME,
};

struct sql_comparison {
    struct sql_comparison *next;
    struct sql_operand operands[2];
    unsigned manner;
};

/* A comparison is refused if one operand has one of the traits `first` and all of `required`, the
 * other has one of `second`, and they are compared in all the ways of `manner`. */
struct time_rule {
    unsigned first;
    unsigned required;
    unsigned second;
    unsigned manner;
    const char *message;
};

#define ADVICE_MILLIS                                                                   \
    "compare milliseconds since 1970, such as timestamp, with unixepoch('2027-01-02') " \
    "* 1000 or unixepoch('now', '-1 hour') * 1000"
#define ADVICE_FORMAT "write a time as '2027-01-02', '2027-01-02 03:04' or '2027-01-02T03:04:05Z'"
#define ADVICE_COLLATION                                                            \
    " the times of an expression by their instant; add COLLATE " SQL_TIME_COLLATION \
    " after the expression, or COLLATE " SQL_BYTES_COLLATION " to compare bytes"

static const struct time_rule time_rules[] = {
    {SQL_IS_MILLIS, 0, ANY_DATE | SQL_IS_BASIC_DATE | SQL_IS_YEAR | SQL_IS_WORD | SQL_IS_TEXT, 0,
     "cannot compare a text with a number of milliseconds; " ADVICE_MILLIS
     ", or a time in a text with datetime(timestamp / 1000, 'unixepoch')"},
    {SQL_IS_TIME, 0, SQL_IS_NUMBER | ANY_SECONDS | ANY_MILLIS, 0,
     "cannot compare a time in a text with a number; compare the time with '2027-01-02' or "
     "datetime('now', '-1 hour'), or convert it to milliseconds with unixepoch(TIME) * 1000"},
    {ANY_DATE, 0, SQL_IS_NUMBER, 0,
     "cannot compare a number with a date in a text; " ADVICE_MILLIS},
    {ANY_CLOCK, SQL_IS_NUMBER, SQL_IS_WORD | SQL_IS_TEXT, 0,
     "cannot compare a time in a number with a text; convert the text with "
     "unixepoch('2027-01-02')"},
    {SQL_IS_MILLIS, 0, ANY_SECONDS, 0, "cannot compare milliseconds with seconds; " ADVICE_MILLIS},
    {SQL_IS_SECONDS, 0, ANY_MILLIS, 0, "cannot compare milliseconds with seconds; " ADVICE_MILLIS},
    {SQL_IS_DAYS, 0, ANY_SECONDS | ANY_MILLIS, 0,
     "cannot compare julianday() with seconds or milliseconds; write unixepoch() instead"},
    {SQL_IS_FORMATTED, 0, SQL_IS_NUMBER, SQL_UNCONVERTED,
     "cannot compare the result of strftime(), which is a text, with a number; write "
     "unixepoch(...) "
     "for seconds since 1970, or CAST(strftime(...) AS INTEGER)"},
    {ANY_CLOCK, SQL_IS_NUMBER, SQL_IS_EDITED, 0,
     "cannot compare a time in a number with the result of a text function; write "
     "unixepoch(...) * 1000 for a time in a text, or CAST(... AS INTEGER) for digits"},
    {SQL_IS_EDITED, 0, SQL_IS_NUMBER, SQL_UNCONVERTED,
     "cannot compare the result of a text function with a number; write CAST(... AS INTEGER), or "
     "put the number in single quotes"},
    {ANY_CLOCK, SQL_IS_NUMBER, SQL_IS_DIGITS, SQL_UNCONVERTED,
     "cannot compare a time in a number with digits in a text; write CAST(... AS INTEGER)"},
    {SQL_IS_HEADER, 0, SQL_IS_NUMBER, SQL_UNCONVERTED,
     "cannot compare a header, which is a text, with a number; write "
     "CAST(headers ->> 'NAME' AS INTEGER), or put the number in single quotes"},
    {SQL_IS_JSON, 0, SQL_IS_TIME | SQL_IS_NUMBER, SQL_UNCONVERTED,
     "cannot compare the result of ->, which is JSON, with a time or a number; write ->> instead"},
    {SQL_IS_TIME, 0, SQL_IS_BAD_TIME | SQL_IS_BASIC_DATE, 0,
     "cannot compare a time with a date in another format; " ADVICE_FORMAT},
    {SQL_IS_TIME, 0, SQL_IS_WORD, SQL_BY_ORDER,
     "cannot compare a time with a text that is not a time; " ADVICE_FORMAT},
    {SQL_IS_ZONED, 0, SQL_IS_TIME, SQL_BY_BYTES, "cannot compare" ADVICE_COLLATION},
    {SQL_IS_ZONED, 0, SQL_USE_IN_SORTING, 0, "cannot sort" ADVICE_COLLATION},
    {ANY_MILLIS, 0, SQL_USE_AS_DATE | SQL_USE_AS_SECONDS, 0,
     "a date function cannot read milliseconds; write, for example, "
     "date(timestamp / 1000, 'unixepoch')"},
    {ANY_SECONDS, 0, SQL_USE_AS_DATE, 0,
     "a date function needs 'unixepoch' to read seconds; write, for example, "
     "date(timestamp / 1000, 'unixepoch')"},
    {SQL_IS_BAD_TIME | SQL_IS_TIME_PREFIX | SQL_HAS_ODD_ZONE, 0, SQL_USE_AS_DATE, 0,
     "a date function cannot read this time; " ADVICE_FORMAT
     " with Z or +01:00 as its zone, or compare it without the function"},
    {SQL_IS_TIME, 0, SQL_USE_IN_ARITHMETIC, 0,
     "cannot calculate with a time in a text; convert it to seconds with unixepoch(TIME), or write "
     "datetime(TIME, '-1 hour')"},
};

/* -- Traits -- */

static size_t count_digits(struct bytes text)
{
    size_t count = 0;

    while (count < text.count && isdigit(text.data[count])) {
        count++;
    }
    return count;
}

/* A recent time is one from 2001 to 2096. */
static unsigned traits_of_magnitude(struct bytes digits)
{
    size_t count = count_digits(digits);

    if (count == 0 || digits.data[0] < '1' || digits.data[0] > '3') {
        return 0;
    }
    if (count == RECENT_SECONDS_DIGITS) {
        return SQL_MAY_BE_SECONDS;
    }
    return count == RECENT_MILLIS_DIGITS ? SQL_MAY_BE_MILLIS : 0;
}

unsigned sql_traits_of_number(struct bytes digits)
{
    bool is_thousand = bytes_equal(digits, bytes_of_text("1000"));

    return SQL_IS_NUMBER | traits_of_magnitude(digits) | (is_thousand ? SQL_IS_THOUSAND : 0);
}

/* Copy the start of @text to @shape, with each digit replaced by 9. */
static void write_shape(struct bytes text, char shape[SHAPE_BYTES])
{
    size_t count = MIN(text.count, (size_t)SHAPE_BYTES - 1);

    for (size_t index = 0; index < count; index++) {
        shape[index] = (char)(isdigit(text.data[index]) ? '9' : text.data[index]);
    }
    shape[count] = '\0';
}

static unsigned traits_of_time(const char *shape)
{
    if (strcmp(shape, "9999-99-99") == 0 || strcmp(shape, "9999-99-99 99:99:99") == 0) {
        return SQL_IS_TIME;
    }
    const char *zone = shape + strlen("9999-99-99T");
    zone += strspn(zone, "9:. ");
    bool is_readable = strlen(zone) <= strlen("Z") || strlen(zone) == strlen("+99:99");
    return SQL_IS_TIME | SQL_IS_ZONED | (is_readable ? 0 : SQL_HAS_ODD_ZONE);
}

static unsigned traits_of_digits(const char *shape)
{
    if (strcmp(shape, "9999") == 0) {
        return SQL_IS_YEAR;
    }
    return strcmp(shape, "99999999") == 0 ? SQL_IS_BASIC_DATE : 0;
}

unsigned sql_traits_of_text(struct bytes text, bool is_literal)
{
    const unsigned word = is_literal && text.count > 0 ? SQL_IS_WORD : 0;
    size_t digits = count_digits(text);
    char shape[SHAPE_BYTES];

    if (digits == 0) {
        return word;
    }
    write_shape(text, shape);
    if (sql_is_time(text)) {
        return traits_of_time(shape);
    }
    if (!shape[strspn(shape, "9.")] && strchr(shape, '.') == strrchr(shape, '.')) {
        return SQL_IS_DIGITS | traits_of_magnitude(text) |
               (is_literal ? traits_of_digits(shape) : 0);
    }
    if (strncmp(shape, "9999-99-99T99:99", strlen(shape)) == 0 &&
        text.count != strlen("9999-99-99")) {
        return is_literal ? SQL_IS_TIME_PREFIX : 0;
    }
    if (sqlite3_strglob("9999[-/.]9*[-/.]9*", shape) == 0 && strspn(shape + 5, "9") <= 2) {
        return SQL_IS_BAD_TIME;
    }
    bool ends_with_year = digits <= 2 && sqlite3_strglob("9*[-/.]9*[-/.]9999*", shape) == 0;
    return ends_with_year ? SQL_IS_BAD_TIME : word;
}

static unsigned traits_of_json(struct bytes json)
{
    if (!json.data || json.count == 0) {
        return 0;
    }
    if (json.count >= 2 && json.data[0] == '"') {
        return sql_traits_of_text((struct bytes){json.data + 1, json.count - 2}, false);
    }
    bool is_number = json.data[0] == '-' || isdigit(json.data[0]);
    return is_number ? sql_traits_of_number(json) : 0;
}

/* -- Origins -- */

/* Return `@json -> @path`, which is valid until catalog->json_path is reset. SQLite's parser is
 * slower, so it gets only the paths that are more than names with dots. */
static struct bytes json_at_path(const struct sql_catalog *catalog,
                                 struct bytes json,
                                 const char *path)
{
    sqlite3_stmt *statement = catalog->json_path;

    if (!path[0]) {
        return json;
    }
    if (!strpbrk(path, "[\"") && strcmp(path, "$") != 0) {
        return kv_field_find(json, bytes_of_text(strncmp(path, "$.", 2) == 0 ? path + 2 : path));
    }
    (void)sqlite3_bind_text64(statement, 1, (const char *)json.data, json.count, SQLITE_STATIC,
                              SQLITE_UTF8);
    (void)sqlite3_bind_text(statement, 2, path, -1, SQLITE_STATIC);
    if (sqlite3_step(statement) != SQLITE_ROW) {
        return (struct bytes){0};
    }
    return sql_text_of(sqlite3_column_value(statement, 0));
}

static const char *name_of_watch(const struct sql_watch *watch)
{
    return watch->path[0] && strcmp(watch->path, "$") != 0 ? watch->path : watch->column;
}

static void note_conversion(const struct sql_watch *watch,
                            const struct sql_vtab *vtab,
                            struct bytes json)
{
    bool is_scalar = json.count > 0 && json.data[0] != '{' && json.data[0] != '[';

    if (watch->conversion == SQL_CONVERTS_CONTENTS ||
        (watch->conversion == SQL_CONVERTS_SCALAR && is_scalar)) {
        sql_note_conversion(vtab, name_of_watch(watch), json);
    }
}

/* Return the traits of the values that @query selects. If they are of several kinds, as the members
 * of an object are, the statement must be picking some of them, and nothing is known. @watch and
 * @vtab may be NULL. */
static unsigned traits_of_query(sqlite3_stmt *query,
                                const struct sql_watch *watch,
                                const struct sql_vtab *vtab)
{
    unsigned kinds = SQL_IS_NUMBER | SQL_IS_TIME | SQL_IS_BAD_TIME | SQL_IS_DIGITS;
    unsigned all = 0;

    while (sqlite3_step(query) == SQLITE_ROW) {
        const struct bytes json = sql_text_of(sqlite3_column_value(query, 0));
        unsigned traits = traits_of_json(json);
        if (traits != 0) {
            kinds &= traits;
            all |= traits;
        }
        if (watch) {
            note_conversion(watch, vtab, json);
        }
    }
    (void)sqlite3_reset(query);
    return kinds != 0 ? all : 0;
}

static bool has_digit(struct bytes text)
{
    for (size_t index = 0; index < text.count; index++) {
        if (isdigit(text.data[index])) {
            return true;
        }
    }
    return false;
}

/* Return the traits that @watch finds in @value, which is @column of the current row of @vtab. */
static unsigned examine_row(const struct sql_watch *watch,
                            const struct sql_vtab *vtab,
                            int column,
                            struct bytes value)
{
    const struct bytes json = json_at_path(vtab->catalog, value, watch->path);
    unsigned traits = 0;

    if (watch->query[0]) {
        /* Only a value with a digit can be a time, be rounded, or have \u0000. */
        if (watch->statement && has_digit(json)) {
            (void)sqlite3_bind_text64(watch->statement, 1, (const char *)json.data, json.count,
                                      SQLITE_STATIC, SQLITE_UTF8);
            traits = traits_of_query(watch->statement, watch, vtab);
        }
    } else if (watch->path[0] || vtab->columns[column].is_field) {
        traits = traits_of_json(json);
        note_conversion(watch, vtab, json);
    } else if (sql_traits_of_text(json, false) & ANY_DATE) {
        traits = SQL_IS_TEXT; /* A key or a whole value may be compared with any other text. */
    }
    (void)sqlite3_reset(vtab->catalog->json_path);
    return traits;
}

unsigned sql_sample_origin(const struct sql_catalog *catalog, const struct sql_origin *origin)
{
    sqlite3_stmt *query = nullptr;
    unsigned traits = 0;

    if (sqlite3_prepare_v2(catalog->db, origin->query, -1, &query, nullptr) == SQLITE_OK) {
        traits = traits_of_query(query, nullptr, nullptr);
    }
    (void)sqlite3_finalize(query);
    /* In the extension, the application has chosen the collations of its tables. */
    return catalog->is_binary_replaced ? traits : traits & ~(unsigned)SQL_IS_ZONED;
}

/* -- Comparisons -- */

static bool breaks_rule(const struct time_rule *rule, unsigned first, unsigned second)
{
    return (first & rule->first) && (first & rule->required) == rule->required &&
           (second & rule->second);
}

static enum pyr_err check_comparison(const struct sql_comparison *comparison,
                                     struct pyr_error *reterr)
{
    const struct sql_watch *watch = nullptr;
    unsigned traits[2];

    for (int side = 0; side < 2; side++) {
        const struct sql_operand *operand = &comparison->operands[side];
        traits[side] = operand->traits | (operand->watch ? operand->watch->traits : 0);
        if (!watch) {
            watch = operand->watch;
        }
    }
    for (size_t index = 0; index < COUNT_OF(time_rules); index++) {
        const struct time_rule *rule = &time_rules[index];
        bool is_broken =
            (comparison->manner & rule->manner) == rule->manner &&
            (breaks_rule(rule, traits[0], traits[1]) || breaks_rule(rule, traits[1], traits[0]));
        if (is_broken && watch) {
            return err_set(reterr, PYR_ERR_INVALID, "%.40s in '%.40s': %s", name_of_watch(watch),
                           watch->table, rule->message);
        }
        if (is_broken) {
            return err_set(reterr, PYR_ERR_INVALID, "%s", rule->message);
        }
    }
    return PYR_OK;
}

enum pyr_err sql_add_comparison(struct sql_catalog *catalog,
                                const struct sql_operand operands[2],
                                unsigned manner,
                                struct pyr_error *reterr)
{
    const struct sql_comparison comparison = {catalog->comparisons,
                                              {operands[0], operands[1]},
                                              manner};
    TRY(check_comparison(&comparison, reterr));

    if (!operands[0].watch && !operands[1].watch) {
        return PYR_OK;
    }
    struct sql_comparison *copy = sqlite3_malloc64(sizeof *copy);
    if (!copy) {
        return sql_no_memory(reterr);
    }
    *copy = comparison;
    catalog->comparisons = copy;
    return PYR_OK;
}

/* Names are compared, because a statement keeps its virtual table when the catalog replaces it. */
static bool is_watching(const struct sql_watch *watch, const struct sql_vtab *vtab, int column)
{
    return strcmp(watch->column, vtab->columns[column].name) == 0 &&
           strcmp(watch->table, vtab->name) == 0;
}

/* Copy @text to *@at, and move that past the copy. */
static const char *append_text(char **at, const char *text)
{
    size_t bytes = strlen(text) + 1;
    const char *copy = memcpy(*at, text, bytes);

    *at += bytes;
    return copy;
}

struct sql_watch *sql_watch_origin(const struct sql_origin *origin)
{
    const struct sql_vtab *vtab = origin->vtab;
    struct sql_catalog *catalog = vtab->catalog;
    const char *name = vtab->columns[origin->column].name;
    const char *query = origin->query ? origin->query : "";
    struct sql_watch *watch = catalog->watches;

    for (; watch; watch = watch->next) {
        if (is_watching(watch, vtab, origin->column) && strcmp(watch->path, origin->path) == 0 &&
            strcmp(watch->query, query) == 0) {
            return watch;
        }
    }
    watch = sqlite3_malloc64(sizeof *watch + strlen(vtab->name) + 1 + strlen(name) + 1 +
                             strlen(origin->path) + 1 + strlen(query) + 1);
    if (!watch) {
        return nullptr;
    }
    char *texts = (char *)(watch + 1);
    *watch = (struct sql_watch){.next = catalog->watches};
    watch->table = append_text(&texts, vtab->name);
    watch->column = append_text(&texts, name);
    watch->path = append_text(&texts, origin->path);
    watch->query = append_text(&texts, query);
    if (sqlite3_prepare_v2(catalog->json_db, query, -1, &watch->statement, nullptr) ==
        SQLITE_NOMEM) {
        sqlite3_free(watch);
        return nullptr;
    }
    catalog->watches = watch;
    return watch;
}

enum pyr_err sql_check_watches(const struct sql_vtab *vtab,
                               int column,
                               struct bytes json,
                               struct pyr_error *reterr)
{
    const struct sql_catalog *catalog = vtab->catalog;
    unsigned new_traits = 0;

    for (struct sql_watch *watch = catalog->watches; watch && json.data; watch = watch->next) {
        if (is_watching(watch, vtab, column)) {
            unsigned traits = examine_row(watch, vtab, column, json);
            new_traits |= traits & ~watch->traits;
            watch->traits |= traits;
        }
    }
    for (const struct sql_comparison *comparison = catalog->comparisons;
         comparison && new_traits != 0; comparison = comparison->next) {
        TRY(check_comparison(comparison, reterr));
    }
    return PYR_OK;
}

void sql_clear_comparisons(struct sql_catalog *catalog)
{
    for (struct sql_comparison *next; catalog->comparisons; catalog->comparisons = next) {
        next = catalog->comparisons->next;
        sqlite3_free(catalog->comparisons);
    }
    for (struct sql_watch *next; catalog->watches && catalog->cursor_count == 0;
         catalog->watches = next) {
        next = catalog->watches->next;
        (void)sqlite3_finalize(catalog->watches->statement);
        sqlite3_free(catalog->watches);
    }
}
