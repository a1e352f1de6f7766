/* SPDX-License-Identifier: Apache-2.0 */
/*
 * pyralog sql --store, on a store that this process has open.
 *
 * Covers cli/data/sql_store.c.
 */
#include <stdlib.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"
#include "program.h"

TEST(sql_store, queries_a_store_that_is_in_use)
{
    struct pyr_store *store = nullptr;
    struct pyr_kv *users = nullptr;
    const char *value = "{\"born\":1815}";
    CHECK_INT(chdir(case_dir()), 0);
    CHECK_INT(pyr_store_open("data", nullptr, &store, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_open(store, "users", nullptr, &users, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_put(users, "ada", 3, value, strlen(value), nullptr), PYR_OK);

    struct program *program =
        PROGRAM("pyralog", "sql", "--store=data", "--format=csv",
                "SELECT key, born FROM Users; SELECT count(*) AS n FROM users; .tables");

    CHECK_TEXT(program->err, "");
    CHECK_TEXT(program->out, "key,born\nada,1815\nn\n1\ntable  users\n");
    CHECK_INT(program->status, 0);
    free(program);
    CHECK_INT(pyr_kv_close(users, nullptr), PYR_OK);
    CHECK_INT(pyr_store_close(store, nullptr), PYR_OK);
}
