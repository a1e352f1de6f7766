/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/times.h"

#include <ctype.h>

#include "kv/entry.h"
#include "schema/codec/logical.h"

enum { YEAR_DIGITS = 4, YEAR_MAX = 9999, DAY_SECONDS = 86400 };

bool sql_is_time(struct bytes text)
{
    struct instant instant;

    return logical_parse_iso_time(text, &instant);
}

/* The key of a time is its text in UTC. That of a date is the date, so dates keep their order
 * among the texts that are not times. */
struct bytes sql_time_key(struct bytes text, char buffer[SQL_TIME_KEY_BYTES])
{
    struct instant instant;

    if (!logical_parse_iso_time(text, &instant)) {
        return text;
    }
    struct strbuf key = strbuf_of(buffer, SQL_TIME_KEY_BYTES);
    int second = (int)(((instant.seconds % DAY_SECONDS) + DAY_SECONDS) % DAY_SECONDS);
    logical_format_date(&key, instant.seconds);
    if (second > 0 || instant.nanoseconds > 0) {
        strbuf_format(&key, "T%02d:%02d:%02d.%09u", second / 3600, second / 60 % 60, second % 60,
                      instant.nanoseconds);
    }
    return bytes_of_text(buffer);
}

static int collate_times(void *,
                         int left_bytes,
                         const void *left,
                         int right_bytes,
                         const void *right)
{
    struct bytes texts[] = {{left, (size_t)left_bytes}, {right, (size_t)right_bytes}};
    struct instant instants[2];
    char buffers[2][SQL_TIME_KEY_BYTES];
    bool is_left_time = logical_parse_iso_time(texts[0], &instants[0]);
    bool is_right_time = logical_parse_iso_time(texts[1], &instants[1]);

    if (is_left_time && is_right_time) { /* This is the order of their keys. */
        if (instants[0].seconds != instants[1].seconds) {
            return instants[0].seconds < instants[1].seconds ? -1 : 1;
        }
        return (int)instants[0].nanoseconds - (int)instants[1].nanoseconds;
    }
    if (is_left_time || is_right_time) {
        texts[0] = sql_time_key(texts[0], buffers[0]);
        texts[1] = sql_time_key(texts[1], buffers[1]);
    }
    return kv_compare(texts[0], texts[1]);
}

static int collate_bytes(void *,
                         int left_bytes,
                         const void *left,
                         int right_bytes,
                         const void *right)
{
    return kv_compare((struct bytes){left, (size_t)left_bytes},
                      (struct bytes){right, (size_t)right_bytes});
}

enum pyr_err sql_define_collations(sqlite3 *db, struct pyr_error *reterr)
{
    if (sqlite3_create_collation(db, SQL_TIME_COLLATION, SQLITE_UTF8, nullptr, collate_times) !=
            SQLITE_OK ||
        sqlite3_create_collation(db, SQL_BYTES_COLLATION, SQLITE_UTF8, nullptr, collate_bytes) !=
            SQLITE_OK) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot define Pyralog's collations: %s",
                       sqlite3_errmsg(db));
    }
    return PYR_OK;
}

enum pyr_err sql_replace_binary_collation(struct sql_catalog *catalog, struct pyr_error *reterr)
{
    if (sqlite3_create_collation(catalog->db, "BINARY", SQLITE_UTF8, nullptr, collate_times) !=
        SQLITE_OK) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot replace the collation BINARY: %s",
                       sqlite3_errmsg(catalog->db));
    }
    catalog->is_binary_replaced = true;
    return PYR_OK;
}

/* A time's own date differs by at most a day from its date in UTC. A bound that only starts like a
 * time, such as '2027-01', is widened to all the years that start with its digits. */
bool sql_time_widen(struct bytes text, bool is_upper, char buffer[SQL_TIME_KEY_BYTES])
{
    struct strbuf bound = strbuf_of(buffer, SQL_TIME_KEY_BYTES);
    struct instant instant;
    bool is_in_digits = true;
    int year = 0;

    if (logical_parse_iso_time(text, &instant)) {
        logical_format_date(&bound, instant.seconds + (is_upper ? 2 * DAY_SECONDS : -DAY_SECONDS));
        return true;
    }
    if (text.count == 0 || !isdigit(text.data[0])) {
        return false;
    }
    for (size_t index = 0; index < YEAR_DIGITS; index++) {
        int padding = is_upper ? 9 : 0;
        is_in_digits = is_in_digits && index < text.count && isdigit(text.data[index]);
        year = (10 * year) + (is_in_digits ? text.data[index] - '0' : padding);
    }
    if (is_upper && year < YEAR_MAX) {
        strbuf_format(&bound, "%04d-01-02", year + 1);
    } else if (!is_upper && year > 0) {
        strbuf_format(&bound, "%04d-12-31", year - 1);
    }
    return true;
}
