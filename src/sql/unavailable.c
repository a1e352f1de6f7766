/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The SQL API of a build without SQLite, which exports the same functions as any other build.
 */
#include "pyralog.h"

#include "base/err.h"
#include "sql/schemas.h"

#define UNUSED __attribute__((unused))

static enum pyr_err no_sqlite(struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_UNSUPPORTED,
                   "this build of Pyralog has no SQL; install libsqlite3-dev and build it again");
}

void pyr_sql_options_init(struct pyr_sql_options *options)
{
    *options = (struct pyr_sql_options){.level = PYR_LEVEL_LEADER};
}

enum pyr_err pyr_sql_open(UNUSED struct pyr_client *client,
                          UNUSED const struct pyr_sql_options *options,
                          UNUSED struct pyr_sql **ret_sql,
                          struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

enum pyr_err pyr_sql_add_table(UNUSED struct pyr_sql *sql,
                               UNUSED const char *name,
                               UNUSED struct pyr_kv *kv,
                               struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

enum pyr_err pyr_sql_prepare(UNUSED struct pyr_sql *sql,
                             UNUSED const char *text,
                             UNUSED struct pyr_sql_statement **ret_statement,
                             struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

enum pyr_err pyr_sql_execute(UNUSED struct pyr_sql_statement *statement,
                             UNUSED const struct pyr_sql_value *parameters,
                             UNUSED size_t count,
                             UNUSED struct pyr_sql_result *ret_result,
                             struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

void pyr_sql_finalize(UNUSED struct pyr_sql_statement *statement)
{
}

void pyr_sql_close(UNUSED struct pyr_sql *sql)
{
}

enum pyr_err pyr_sql_limit_memory(UNUSED struct pyr_sql *sql,
                                  UNUSED int64_t bytes,
                                  struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

const struct pyr_sql_profile *pyr_sql_last_profile(UNUSED const struct pyr_sql *sql)
{
    return NULL;
}

void pyr_sql_set_slow_threshold(UNUSED struct pyr_sql *sql, UNUSED uint64_t ns)
{
}

void sql_use_schemas(UNUSED struct pyr_sql *sql, UNUSED struct schema_source source)
{
}

void pyr_sql_session_top(UNUSED const struct pyr_sql *sql, struct pyr_sql_top *ret_top)
{
    ret_top->count = 0;
}
