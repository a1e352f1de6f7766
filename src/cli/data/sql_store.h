/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tables of an embedded store, for `pyralog sql --store`. A table is loaded into memory only
 * if a statement names it, and again for each such statement.
 */
#pragma once

#include <pyralog/sql.h>

#include "base/err.h"

struct sql_store {
    const char *path;
    struct pyr_kv_names *list;
    struct pyr_kv **views; /* For each name of `list`; NULL until the table is needed. */
};

/** List the tables of the store at @path in the zeroed @store. The caller must call
 * sql_store_close, even after an error. */
enum pyr_err sql_store_open(struct sql_store *store, const char *path, struct pyr_error *reterr);

/** Give @sql the current contents of each table whose name occurs in @statement. */
enum pyr_err sql_store_load(struct sql_store *store,
                            struct pyr_sql *sql,
                            const char *statement,
                            struct pyr_error *reterr);

/** Close @store, after the SQL session that uses it. */
void sql_store_close(struct sql_store *store);
