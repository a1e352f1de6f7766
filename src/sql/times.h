/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares times as times. SQLite has no type for them: it compares two texts byte by byte, and
 * ranks every number below every text.
 *
 * The collation SQL_TIME_COLLATION orders a text in ISO 8601 by its instant, and any other text by
 * its bytes. Each field has it. A session also makes it SQLite's default, BINARY, and adds it to
 * the statement where SQLite bypasses that default (time_comparisons.c). The extension does
 * neither, because the connection and its indexes belong to the application.
 *
 * time_checks.h refuses the comparisons that remain wrong, such as that of a number with a time.
 */
#pragma once

#include "sql/vtab.h"

#define SQL_TIME_COLLATION  "pyralog_time"
#define SQL_BYTES_COLLATION "pyralog_bytes"

enum { SQL_TIME_KEY_BYTES = 32 };

/** Return whether @text is a date, or a date with a time, in ISO 8601. */
bool sql_is_time(struct bytes text);

/** Return the bytes by which the collation orders @text. They are @text itself, or in @buffer. */
struct bytes sql_time_key(struct bytes text, char buffer[SQL_TIME_KEY_BYTES]);

/** Define SQL_TIME_COLLATION and SQL_BYTES_COLLATION in @db. */
enum pyr_err sql_define_collations(sqlite3 *db, struct pyr_error *reterr);

/** Make BINARY compare times in the connection of @catalog, which must not have any table yet. */
enum pyr_err sql_replace_binary_collation(struct sql_catalog *catalog, struct pyr_error *reterr);

/** Widen the bound @text of a comparison with the collation, for a scan in the order of bytes.
 * Return false if it needs no change. Otherwise @buffer has the inclusive lower or the exclusive
 * upper bound, which is empty if there is none. */
bool sql_time_widen(struct bytes text, bool is_upper, char buffer[SQL_TIME_KEY_BYTES]);

/** Copy the statement @text, and add the collation where SQLite would bypass BINARY. This may
 * compile @text, and return its error. The caller must free the copy with sqlite3_free. */
enum pyr_err sql_add_time_collations(struct sql_catalog *catalog,
                                     const char *text,
                                     char **ret_text,
                                     struct pyr_error *reterr);

/** Reverse sql_add_time_collations, for a statement or a part of one. */
char *sql_remove_time_collations(const char *text);
