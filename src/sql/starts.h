/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The start offsets that the partitions had when the running statement began.
 *
 * Every scan of a topic begins at these offsets, however late it runs. A record that is deleted
 * before the scan reaches it thus shows as a gap, which fails the statement.
 *
 * When a statement begins, it is compiled once more to list its program (time_checks.h). That shows
 * each of its scans to the planner, which fixes the starts of the partitions that it may read.
 *
 * SQLite does not tell the extension which statement a cursor belongs to. Statements that overlap
 * share their starts, as they share one read transaction in SQLite.
 */
#pragma once

#include "sql/vtab.h"

/** Look up the starts of the partitions @first to @last of @vtab, unless the statement has them.
 * A partition that does not respond starts at 0, so that no deletion goes unnoticed. Fails only if
 * memory runs out. */
enum pyr_err sql_fix_starts(struct sql_vtab *vtab,
                            int64_t first,
                            int64_t last,
                            struct pyr_error *reterr);

/** Return where the start of partition @number of @vtab is stored, or NULL if it is not fixed. */
int64_t *sql_start_of(const struct sql_vtab *vtab, int64_t number);

/** Forget the starts of the previous statement. */
void sql_clear_starts(struct sql_catalog *catalog);
