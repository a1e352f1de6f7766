/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the slow-query log and the index advice: trace/query_log.c and sql/advisor.c.
 *
 * test/cluster/test_sql_http.py covers node/service/slow_queries.c, client/admin/slow_queries.c,
 * protocol/http/sql.c, cli/data/sql_worker.c, cli/data/kv_index.c and cli/cluster/slow.c.
 */
#include <stdio.h>
#include <string.h>

#include "lib/case.h"
#include "trace/query_log.h"

static struct pyr_sql_top top;

TEST(query_log, removes_literals)
{
    static const char *const cases[][2] = {
        {"a = \"not compiled\"", "a = ?"},
        {" SELECT  a1,\n'it''s' -- it's\n+ x'ff';", "SELECT a1, ? + ?"},
        {"a IN (1, .5, 0xAB, 1.5e3, ?2) /* ' */ OR b='--'", "a IN (?) OR b=?"},
        {"a in(1,2),'a',x'00',min(1,2)", "a in(?),?,?,min(?,?)"},
        {"[it's] = 'x' AND \"a'1\" = 'unterminated", "[it's] = ? AND \"a'1\" = ?"},
    };
    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        char text[64];
        query_remove_literals(cases[index][0], index > 0, text, sizeof text);
        CHECK_TEXT(text, cases[index][1]);
    }
}

TEST(query_log, keeps_the_slowest_and_other_users)
{
    static struct query_log log;
    struct pyr_sql_profile profile = {.user = "ann", .execution_ns = 1};

    query_log_add(&log, &profile);
    for (unsigned number = 0; number < 1000; number++) {
        profile.user[0] = (char)(number < 500 ? 'b' : 'c' + number % 3);
        profile.execution_ns = 2 + number * 7 % 1000;
        (void)snprintf(profile.statement, sizeof profile.statement, "q%u", number);
        query_log_add(&log, &profile);
        CHECK(number >= 500 || log.entries[0].user[0] == 'a');
    }
    CHECK_INT(log.count, QUERY_LOG_MAX);
    query_log_top(&log, &top);
    for (size_t rank = 0; rank < 10; rank++) {
        CHECK(top.queries[rank].execution_ns == 1001 - rank);
    }
}

TEST(query_log, drops_forged_advice)
{
    static const char *const cases[] = {
        QUERY_ADVICE_COMMAND "a.b:text my-table", "rm -r x", QUERY_ADVICE_COMMAND "a:text t;id",
        QUERY_ADVICE_COMMAND "$(id) t", QUERY_ADVICE_COMMAND "a:text -bhost"};
    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        query_from_wire(&(struct wire_query_profile){.advice = bytes_of_text(cases[index])},
                        top.queries);
        CHECK_TEXT(top.queries[0].advice, index == 0 ? cases[0] : "");
    }
}

static const char *advice_for(struct pyr_sql *sql, const char *condition)
{
    struct pyr_sql_statement *statement = nullptr;
    struct pyr_sql_result result;
    char text[128];

    (void)snprintf(text, sizeof text, "SELECT count(*) FROM t WHERE %s", condition);
    CHECK_INT(pyr_sql_prepare(sql, text, &statement, nullptr), PYR_OK);
    CHECK_INT(pyr_sql_execute(statement, &(struct pyr_sql_value){.type = PYR_SQL_INTEGER},
                              strchr(text, '?') != nullptr, &result, nullptr),
              PYR_OK);
    pyr_sql_finalize(statement);
    return pyr_sql_last_profile(sql)->advice;
}

TEST(query_log, keeps_no_double_quoted_string)
{
    static const char *const texts[] = {"SELECT 1 WHERE 'a' = \"secret\"",
                                        "CREATE VIEW v AS SELECT \"secret\"",
                                        "CREATE TEMP TABLE t(a DEFAULT \"secret\")"};
    struct pyr_sql *sql = nullptr;

    CHECK_INT(pyr_sql_open(nullptr, nullptr, &sql, nullptr), PYR_OK);
    pyr_sql_set_slow_threshold(sql, 0);
    for (size_t index = 0; index < COUNT_OF(texts); index++) {
        struct pyr_sql_statement *statement = nullptr;
        struct pyr_sql_result result;
        if (pyr_sql_prepare(sql, texts[index], &statement, nullptr) == PYR_OK) {
            CHECK_INT(pyr_sql_execute(statement, nullptr, 0, &result, nullptr), PYR_OK);
        }
        pyr_sql_finalize(statement);
    }
    pyr_sql_session_top(sql, &top);
    CHECK(top.count == 2);
    CHECK(!strstr(top.queries[0].statement, "secret") &&
          !strstr(top.queries[1].statement, "secret"));
    CHECK_INT(pyr_sql_close(sql, nullptr), PYR_OK);
}

TEST(advisor, advises_only_indexes_that_help)
{
    static const char *const helped[] = {"n = 5", "n = ?", "n IN (1, 2)",
                                         "odd = 1 AND n BETWEEN 200 AND 220"};
    static const char *const others[] = {"n > 5",
                                         "odd = 1",
                                         "odd = ?",
                                         "n + 1 = 5",
                                         "mixed = 5",
                                         "key = 'k1' AND n = 5",
                                         "n = 5 OR length(key) = 2"};
    struct pyr_store *store = nullptr;
    struct pyr_kv *kv = nullptr;
    struct pyr_sql *sql = nullptr;
    struct pyr_kv_options options = {0};

    options.sync = PYR_SYNC_OS;
    options.is_ordered = true;
    CHECK_INT(pyr_store_open(case_dir(), nullptr, &store, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_open(store, "t", &options, &kv, nullptr), PYR_OK);
    for (int number = 0; number < 400; number++) {
        char key[16];
        char value[64];
        (void)snprintf(key, sizeof key, "k%d", number);
        (void)snprintf(value, sizeof value, "{\"n\":%d,\"odd\":%d,\"mixed\":%s}", number,
                       number % 2, number % 3 ? "1" : "\"x\"");
        CHECK_INT(pyr_kv_put(kv, key, strlen(key), value, strlen(value), nullptr), PYR_OK);
    }
    CHECK_INT(pyr_sql_open(nullptr, nullptr, &sql, nullptr), PYR_OK);
    CHECK_INT(pyr_sql_add_table(sql, "t", kv, nullptr), PYR_OK);
    pyr_sql_set_slow_threshold(sql, UINT64_MAX);
    for (size_t index = 0; index < COUNT_OF(others); index++) {
        CHECK_TEXT(advice_for(sql, others[index]), "");
    }
    pyr_sql_set_slow_threshold(sql, 0);
    for (size_t index = 0; index < COUNT_OF(helped); index++) {
        CHECK_TEXT(advice_for(sql, helped[index]),
                   "add n as a number index to the pyr_kv_options of t");
    }
    pyr_sql_session_top(sql, &top);
    CHECK(top.count == 3); /* The first two are the same statement. */
    CHECK_TEXT(advice_for(sql, "key = 'k1' AND (SELECT count(*) FROM t a JOIN t b ON b.n = a.odd "
                               "WHERE a.key < 'k102')"),
               "add n as a number index to the pyr_kv_options of t");
    CHECK_INT(pyr_sql_close(sql, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_close(kv, nullptr), PYR_OK);
    CHECK_INT(pyr_store_close(store, nullptr), PYR_OK);
}
