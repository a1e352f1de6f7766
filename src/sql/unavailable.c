/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The SQL API of a build without SQLite, which exports the same functions as any other build.
 */
#include "pyralog.h"

#include "base/err.h"
#include "sql/schemas.h"

static enum pyr_err no_sqlite(struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_UNSUPPORTED,
                   "this build of Pyralog has no SQL; install libsqlite3-dev and build it again");
}

enum pyr_err pyr_sql_open([[maybe_unused]] struct pyr_client *client,
                          [[maybe_unused]] const struct pyr_sql_options *options,
                          [[maybe_unused]] struct pyr_sql **ret_sql,
                          struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

enum pyr_err pyr_sql_add_table([[maybe_unused]] struct pyr_sql *sql,
                               [[maybe_unused]] const char *name,
                               [[maybe_unused]] struct pyr_kv *kv,
                               struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

enum pyr_err pyr_sql_prepare([[maybe_unused]] struct pyr_sql *sql,
                             [[maybe_unused]] const char *text,
                             [[maybe_unused]] struct pyr_sql_statement **ret_statement,
                             struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

enum pyr_err pyr_sql_execute([[maybe_unused]] struct pyr_sql_statement *statement,
                             [[maybe_unused]] const struct pyr_sql_value *parameters,
                             [[maybe_unused]] size_t count,
                             [[maybe_unused]] struct pyr_sql_result *ret_result,
                             struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

void pyr_sql_finalize([[maybe_unused]] struct pyr_sql_statement *statement)
{
}

enum pyr_err pyr_sql_close([[maybe_unused]] struct pyr_sql *sql,
                           [[maybe_unused]] struct pyr_error *reterr)
{
    return PYR_OK;
}

enum pyr_err pyr_sql_limit_memory([[maybe_unused]] struct pyr_sql *sql,
                                  [[maybe_unused]] int64_t bytes,
                                  struct pyr_error *reterr)
{
    return no_sqlite(reterr);
}

const struct pyr_sql_profile *pyr_sql_last_profile([[maybe_unused]] const struct pyr_sql *sql)
{
    return nullptr;
}

void pyr_sql_set_slow_threshold([[maybe_unused]] struct pyr_sql *sql, [[maybe_unused]] uint64_t ns)
{
}

void sql_use_schemas([[maybe_unused]] struct pyr_sql *sql,
                     [[maybe_unused]] struct schema_source source)
{
}

void pyr_sql_session_top([[maybe_unused]] const struct pyr_sql *sql, struct pyr_sql_top *ret_top)
{
    ret_top->count = 0;
}
