/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which JSON fields are columns.
 *
 * SQLite needs the columns of a virtual table before it compiles a statement. They come from the
 * first rows, from all versions of the topic's schemas, and from the catalog's notes.
 *
 * A later row may have further fields, so `SELECT *` checks each row that it returns, and takes a
 * note of each new field: one that its columns lack. A session then runs the statement again with
 * the new columns. If rows have already left the session, or the extension runs the statement, it
 * fails instead. A field that cannot have a column, or whose column rounds it, makes `SELECT *`
 * include `value`.
 */
#pragma once

#include "sql/vtab.h"

/** Add a column for the dot-separated JSON @field. An index's spelling @is_provisional: it must not
 * decide which of two fields that differ only in case the column prefers. Returns whether the field
 * now has a column, which it cannot if its name is taken. */
bool sql_add_field(struct sql_vtab *vtab, const char *field, bool is_provisional);

/** Add the columns of the virtual table of the new @cursor, which reads its first rows. */
enum pyr_err sql_discover_fields(struct sql_cursor *cursor, struct pyr_error *reterr);

/** Return whether `SELECT *` includes the column @index. */
bool sql_is_shown(const struct sql_vtab *vtab, int index);

/** Add a note if a running `SELECT *` leaves out the fields of @vtab. */
void sql_note_omitted_fields(const struct sql_vtab *vtab);

/** Return whether @used, which is SQLite's colUsed, has all the columns of `SELECT *`, and those
 * may lack a field. */
bool sql_uses_all_fields(const struct sql_vtab *vtab, uint64_t used);

/** Take a note of each new field in the current row of @cursor. Fails with PYR_ERR_CLOSED if there
 * is one, unless the catalog `defers_new_fields`. */
enum pyr_err sql_check_fields(struct sql_cursor *cursor, struct pyr_error *reterr);
