/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the SQL API of a build without SQLite. It calls every function, so that a missing one fails
 * to link.
 */
#include <string.h>

#include "pyralog.h"

#include "lib/case.h"

TEST(unavailable, says_what_to_install)
{
    struct pyr_sql *sql = nullptr;
    struct pyr_sql_options options = {0};
    struct pyr_error error;

    CHECK_INT(pyr_sql_open(nullptr, &options, &sql, &error), PYR_ERR_UNSUPPORTED);
    CHECK(strstr(error.message, "libsqlite3-dev"));
    CHECK_INT(pyr_sql_add_table(sql, "t", nullptr, nullptr), PYR_ERR_UNSUPPORTED);
    CHECK_INT(pyr_sql_prepare(sql, "SELECT 1", nullptr, nullptr), PYR_ERR_UNSUPPORTED);
    CHECK_INT(pyr_sql_execute(nullptr, nullptr, 0, nullptr, nullptr), PYR_ERR_UNSUPPORTED);
    CHECK_INT(pyr_sql_limit_memory(sql, 1, nullptr), PYR_ERR_UNSUPPORTED);
    CHECK(!pyr_sql_last_profile(sql));
    static struct pyr_sql_top top;
    pyr_sql_session_top(sql, &top);
    pyr_sql_set_slow_threshold(sql, 0);
    pyr_sql_finalize(nullptr);
    CHECK_INT(pyr_sql_close(sql, nullptr), PYR_OK);
}
