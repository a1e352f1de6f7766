/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Searches the text of a statement for the constructs that SQLite would answer wrongly on a virtual
 * table. SQLite's callbacks do not reveal these constructs.
 */
#pragma once

#include "sql/vtab.h"

enum { SQL_DEPTH_MAX = 128 }; /* Levels of parentheses. */

/** Return whether the token from @token to @end is @word, in upper or lower case. */
bool sql_is_keyword(const char *token, const char *end, const char *word);

/** Return whether the statement @text has the keyword COLLATE. */
bool sql_names_collation(const char *text);

/** Return whether a running statement of @db has `*` or `t.*` as a result column. */
bool sql_is_running_star(sqlite3 *db);

/** Return whether the statement @text may have a row value on the left of IN: `(a, b) IN ...`. */
bool sql_has_row_value_in(const char *text);

/** Return an error if @text reads a table with an unquoted dot in its name. SQLite would take the
 * first part for a database, ignore it, and read the table that the second part names. If @db is
 * not NULL, the first part may name one of its databases. */
enum pyr_err sql_check_table_names(sqlite3 *db, const char *text, struct pyr_error *reterr);

/** Check the comparisons of the running statements (time_checks.h), before they read @vtab. The
 * extension sees a statement only once it runs, so there this also returns an error for the
 * constructs above, also in a view or a trigger. */
enum pyr_err sql_check_running_statements(struct sql_vtab *vtab, struct pyr_error *reterr);
