/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the secondary index that would have saved a statement the most reads.
 *
 * During planning, each comparison with a field that has no index becomes a candidate. While the
 * chosen plan runs, one row in eight is sampled, to learn the field's type and how many rows match.
 */
#pragma once

#include "base/strbuf.h"
#include "sql/vtab.h"

enum { SQL_CANDIDATES_MAX = 32 };

struct sql_candidate {
    int plan_id;
    char *table;
    char *field;
    bool is_served;
    bool has_literal;
    sqlite3_stmt *test; /* Returns the field of a value, its type, and whether it matches. */

    struct sql_sample {
        uint64_t rows;
        uint64_t matches;
        uint64_t hashes; /* One bit for the hash of each value. */
        unsigned types;  /* 1 for text, 2 for numbers, and 4 for anything else but null. */
    } sample;
};

/* The candidates of one statement. Initially zero. */
struct sql_advisor {
    size_t count;
    struct sql_candidate candidates[SQL_CANDIDATES_MAX];
};

/** Add the candidates of the plan in @info to the catalog's advisor, if it has one. */
void sql_advisor_plan(struct sql_vtab *vtab, sqlite3_index_info *info);

/** Show the current row of @cursor, which has a scan, to the catalog's advisor, if it has one. */
void sql_advisor_sample(const struct sql_cursor *cursor);

/** Set the plan, the rows read and the advice of @profile from the latest run in @catalog. */
void sql_advisor_finish(const struct sql_catalog *catalog, struct pyr_sql_profile *profile);

/** Free the candidates of @advisor. */
void sql_advisor_clear(struct sql_advisor *advisor);
