/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the SQL API of a build without SQLite.
 */
#include <string.h>

#include "pyralog.h"

#include "lib/case.h"

TEST(unavailable, says_what_to_install)
{
    struct pyr_sql *sql = NULL;
    struct pyr_error error;

    CHECK_INT(pyr_sql_open(NULL, NULL, &sql, &error), PYR_ERR_UNSUPPORTED);
    CHECK(strstr(error.message, "libsqlite3-dev"));
    pyr_sql_close(sql);
}
