/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares times as times. SQLite has no type for them: it compares two texts byte by byte, and
 * ranks every number below every text.
 *
 * Each field has the collation SQL_TIME_COLLATION, which orders a text in ISO 8601 by its instant,
 * and any other text by its bytes. An expression such as max(at) has no collation, so a session
 * adds it to each comparison with a time. No collation can compare a number with a text, so reading
 * a column fails if the statement compares it with a time of the other type.
 *
 * times.c has the collation, and time_comparisons.c finds the comparisons in a statement.
 */
#pragma once

#include "sql/vtab.h"

#define SQL_TIME_COLLATION "pyralog_time"

enum { SQL_TIME_KEY_BYTES = 32 };

/** Return whether @text is a date, or a date with a time, in ISO 8601. */
bool sql_is_time(struct bytes text);

/** Return the bytes by which the collation orders @text. They are @text itself, or in @buffer. */
struct bytes sql_time_key(struct bytes text, char buffer[SQL_TIME_KEY_BYTES]);

/** The collation, with the signature that SQLite requires. */
int sql_time_collate(void *ctx,
                     int left_bytes,
                     const void *left,
                     int right_bytes,
                     const void *right);

/** Widen the bound @text of a comparison with the collation, for a scan in the order of bytes.
 * Return false if it needs no change. Otherwise @buffer has the inclusive lower or the exclusive
 * upper bound, which is empty if there is none. */
bool sql_time_widen(struct bytes text, bool is_upper, char buffer[SQL_TIME_KEY_BYTES]);

/** Return a copy of the statement @text in which each comparison with a time has the collation, or
 * NULL if memory runs out. The caller must free it with sqlite3_free. */
char *sql_add_time_collations(const char *text);

/** Reverse sql_add_time_collations, for a statement or a part of one. */
char *sql_remove_time_collations(const char *text);

/** Add to `compared_with` of each column of @vtab that the statement @text compares with a time. */
MUST_CHECK enum pyr_err sql_find_time_comparisons(struct sql_vtab *vtab,
                                                  const char *text,
                                                  struct pyr_error *reterr);
