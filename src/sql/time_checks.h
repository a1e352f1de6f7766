/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Refuses the comparisons of times that SQLite would answer wrongly, such as that of a number with
 * a time in a text, or of seconds with milliseconds.
 *
 * Before a statement reads its first row, bytecode.c follows the values through the statement's
 * program, so aliases, subqueries, views and parameters make no difference. It reports the two
 * operands of each comparison. The traits of some operands, such as `timestamp` or a literal, are
 * known at once. Those of a field depend on the rows, so the field is watched: whenever a row shows
 * a new trait, time_checks.c applies its rules to the comparisons again.
 *
 * A value that is computed from a field, as by json_each or substr(), is watched with a query that
 * repeats the computation. A value from a local table is judged by that table's first rows. A value
 * that cannot be followed has no traits, and is never refused.
 *
 * The watches also notice when one of SQLite's JSON functions rounds a number or cuts a text.
 */
#pragma once

#include "sql/vtab.h"

/* What is known about a value. An operand has the traits of all the values that it can have. */
enum sql_trait {
    SQL_IS_NUMBER = 1 << 0,
    SQL_IS_THOUSAND = 1 << 1,     /* The factor between seconds and milliseconds. */
    SQL_IS_MILLIS = 1 << 2,       /* Milliseconds since 1970: `timestamp`. */
    SQL_IS_SECONDS = 1 << 3,      /* Seconds since 1970: unixepoch() or strftime('%s'). */
    SQL_IS_DAYS = 1 << 4,         /* julianday(). */
    SQL_MAY_BE_MILLIS = 1 << 5,   /* It has the magnitude of a recent time in milliseconds. */
    SQL_MAY_BE_SECONDS = 1 << 6,  /* The same in seconds. */
    SQL_IS_TIME = 1 << 7,         /* A text in ISO 8601. */
    SQL_IS_ZONED = 1 << 8,        /* A time that is not written as date() or datetime() would. */
    SQL_HAS_ODD_ZONE = 1 << 9,    /* A time that SQLite's date functions cannot read. */
    SQL_IS_TIME_PREFIX = 1 << 10, /* The start of a time, such as '2027-01'. */
    SQL_IS_BAD_TIME = 1 << 11,    /* A date in another format, such as '2027/01/02'. */
    SQL_IS_WORD = 1 << 12,        /* A literal text that is not empty, a time or a number. */
    SQL_IS_TEXT = 1 << 13,        /* A computed text that is not a number. */
    SQL_IS_DIGITS = 1 << 14,      /* A number in a text. */
    SQL_IS_FORMATTED = 1 << 15,   /* The result of strftime(). */
    SQL_IS_HEADER = 1 << 16,      /* The value of a header. */
    SQL_IS_JSON = 1 << 17,        /* The result of the operator ->. */
    SQL_IS_BASIC_DATE = 1 << 18,  /* A literal such as '20270102'. */
    SQL_IS_YEAR = 1 << 19,        /* A literal such as '2027'. */
    SQL_IS_EDITED = 1 << 20,      /* The result of a text function, such as substr(). */
    /* The remaining traits stand for a use of the other operand. */
    SQL_USE_AS_DATE = 1 << 21,    /* The argument of a date function. */
    SQL_USE_AS_SECONDS = 1 << 22, /* The same with the modifier 'unixepoch'. */
    SQL_USE_IN_ARITHMETIC = 1 << 23,
    SQL_USE_IN_SORTING = 1 << 24, /* Without a collation for times. */
};

/* How two operands are compared. */
enum sql_manner {
    SQL_BY_ORDER = 1 << 0,    /* An order of times is meant, not equality or an order of bytes. */
    SQL_BY_BYTES = 1 << 1,    /* Texts are compared without a collation for times. */
    SQL_UNCONVERTED = 1 << 2, /* SQLite does not first turn numeric texts into numbers. */
};

/* Where values come from. */
struct sql_origin {
    const struct sql_vtab *vtab; /* NULL for a local table or a literal. */
    int column;
    const char *path; /* The right operand of ->>, or "". */
    /* Selects the values as JSON in the column j, from the JSON ?1 at `path`. NULL if that is the
     * value itself. */
    char *query;
};

/* What SQLite converts from JSON to SQL values. */
enum sql_conversion {
    SQL_CONVERTS_NOTHING,
    SQL_CONVERTS_SCALAR,   /* The value, unless it is an array or an object. */
    SQL_CONVERTS_CONTENTS, /* Anything in the value. */
};

/* An origin in a table or topic, whose values a running statement compares or converts. */
struct sql_watch {
    struct sql_watch *next;
    const char *table;
    const char *column;
    const char *path;
    const char *query;       /* Or "". */
    sqlite3_stmt *statement; /* Of `query`; NULL if that is empty or nested too deeply. */
    enum sql_conversion conversion;
    unsigned traits; /* Of the rows so far. */
};

struct sql_operand {
    unsigned traits;
    struct sql_watch *watch; /* May be NULL. */
};

/** Return the traits of @text. Those of a literal include SQL_IS_WORD. */
unsigned sql_traits_of_text(struct bytes text, bool is_literal);

/** Return the traits of the number that is written as @digits. */
unsigned sql_traits_of_number(struct bytes digits);

/** Return the watch for @origin, which has a `vtab`, or NULL if memory runs out. The catalog owns
 * it. */
struct sql_watch *sql_watch_origin(const struct sql_origin *origin);

/** Return the traits of the values of @origin, which has no `vtab`. */
unsigned sql_sample_origin(const struct sql_catalog *catalog, const struct sql_origin *origin);

/** Return an error if the two @operands cannot be compared in @manner, and otherwise remember the
 * comparison for sql_check_watches. */
enum pyr_err sql_add_comparison(struct sql_catalog *catalog,
                                const struct sql_operand operands[2],
                                unsigned manner,
                                struct pyr_error *reterr);

/** Return an error if @json, the value of @column in a row of @vtab, makes a comparison wrong. */
enum pyr_err sql_check_watches(const struct sql_vtab *vtab,
                               int column,
                               struct bytes json,
                               struct pyr_error *reterr);

/** Forget the comparisons of @catalog. Also forget the watches, unless a cursor is open. */
void sql_clear_comparisons(struct sql_catalog *catalog);

/** Pass each comparison in the program of @statement to sql_add_comparison. */
enum pyr_err sql_inspect_bytecode(struct sql_catalog *catalog,
                                  sqlite3_stmt *statement,
                                  struct pyr_error *reterr);
