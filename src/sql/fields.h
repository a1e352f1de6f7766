/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which JSON fields are columns.
 *
 * SQLite needs the columns of a virtual table before it compiles a statement. They come from the
 * first rows, and from the catalog's notes.
 */
#pragma once

#include "sql/vtab.h"

/** Add a column for the dot-separated JSON @field. An index's spelling @is_provisional: it must not
 * decide which of two fields that differ only in case the column prefers. Returns whether the field
 * now has a column, which it cannot if its name is taken. */
bool sql_add_field(struct sql_vtab *vtab, const char *field, bool is_provisional);

/** Add the columns of the virtual table of the new @cursor, which reads its first rows. */
MUST_CHECK enum pyr_err sql_discover_fields(struct sql_cursor *cursor, struct pyr_error *reterr);
