/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compiles statements, and searches their tables for the fields that are not columns yet.
 *
 * SQLite's error for an unknown column starts a search. A subquery gets no such error if an outer
 * query has a column of that name. Each subquery is therefore first compiled on its own, as a probe
 * that is never planned or run. A probe whose unqualified names are all known sends no request.
 */
#pragma once

#include "sql/vtab.h"

/** Convert the @status of the latest failed SQLite call on @catalog's connection. */
enum pyr_err sql_error(const struct sql_catalog *catalog, int status, struct pyr_error *reterr);

/** Make all tables discover their columns again when a statement next uses them. */
enum pyr_err sql_reopen_tables(struct sql_catalog *catalog, struct pyr_error *reterr);

/** Search the tables of each subquery in @text for the unqualified names that they seem to lack.
 * Mistakes in @text are left for sql_prepare to report. */
enum pyr_err sql_discover_in_subqueries(struct sql_catalog *catalog,
                                        const char *text,
                                        struct pyr_error *reterr);

/** Like sqlite3_prepare_v2, but discover the tables and columns that SQLite reports as unknown. */
enum pyr_err sql_prepare(struct sql_catalog *catalog,
                         const char *text,
                         sqlite3_stmt **ret_query,
                         const char **tail,
                         struct pyr_error *reterr);
