/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests SQL on an embedded table: plans, parameters, the result cache and errors.
 *
 * Covers sql/vtab.c, sql/fields.c, sql/columns.c, sql/join.c, sql/prepare.c, sql/text.c,
 * sql/table.c, sql/times.c, sql/time_comparisons.c, sql/time_checks.c and sql/bytecode.c.
 * test/cluster/test_sql.py compares random queries with plain SQLite, and covers sql/topic.c,
 * sql/extension.c and cli/data/sql.c.
 */
#include <stdio.h>
#include <string.h>

#include "pyralog.h"

#include "base/macros.h"
#include "base/strbuf.h"
#include "lib/case.h"

enum { USERS = 1000 };

struct fixture {
    struct pyr_store *store;
    struct pyr_kv *kv;
    struct pyr_sql *sql;
    struct pyr_sql_result result;
    struct pyr_error error;
    char text[1024];
};

static void put(struct fixture *fixture, const char *key, const char *value)
{
    CHECK_INT(pyr_kv_put(fixture->kv, key, strlen(key), value, strlen(value), nullptr), PYR_OK);
}

/* User n has the key "u<n>" and the age n. Every hundredth lives in Oslo, the others in Rome. */
static void fixture_open(struct fixture *fixture, const struct pyr_sql_options *sql_options)
{
    static const struct pyr_kv_index indexes[] = {
        {.name = "by_city", .kind = PYR_KV_INDEX_TEXT, .field = "city"},
        {.name = "by_age", .kind = PYR_KV_INDEX_NUMBER, .field = "age"}};
    struct pyr_kv_options options = {0};

    options.sync = PYR_SYNC_OS;
    options.is_ordered = true;
    options.indexes = indexes;
    options.index_count = 2;
    CHECK_INT(pyr_store_open(case_dir(), nullptr, &fixture->store, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_open(fixture->store, "users", &options, &fixture->kv, nullptr), PYR_OK);
    for (int number = 0; number < USERS; number++) {
        char key[16];
        (void)snprintf(key, sizeof key, "u%03d", number);
        (void)snprintf(fixture->text, sizeof fixture->text,
                       "{\"city\":\"%s\",\"age\":%d,\"home\":{\"zip\":%d}}",
                       number % 100 == 0 ? "Oslo" : "Rome", number, number % 7);
        put(fixture, key, fixture->text);
    }
    CHECK_INT(pyr_sql_open(nullptr, sql_options, &fixture->sql, nullptr), PYR_OK);
    CHECK_INT(pyr_sql_add_table(fixture->sql, "users", fixture->kv, nullptr), PYR_OK);
}

static void fixture_close(struct fixture *fixture)
{
    struct pyr_sql_statement *statement = nullptr;

    /* Nothing closes before its users. */
    CHECK_INT(pyr_kv_close(fixture->kv, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_sql_prepare(fixture->sql, "", &statement, nullptr), PYR_OK);
    CHECK_INT(pyr_sql_close(fixture->sql, nullptr), PYR_ERR_INVALID);
    pyr_sql_finalize(statement);

    CHECK_INT(pyr_sql_close(fixture->sql, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_close(fixture->kv, nullptr), PYR_OK);
    CHECK_INT(pyr_store_close(fixture->store, nullptr), PYR_OK);
}

/* Return the texts and integers of the result, each followed by '|', or else the error. */
static const char *run_with(struct fixture *fixture,
                            const char *query,
                            const struct pyr_sql_value *parameter)
{
    struct pyr_sql_statement *statement = nullptr;
    struct pyr_sql_result *result = &fixture->result;
    struct strbuf text = strbuf_of(fixture->text, sizeof fixture->text);

    enum pyr_err err = pyr_sql_prepare(fixture->sql, query, &statement, &fixture->error);
    if (err == PYR_OK) {
        err = pyr_sql_execute(statement, parameter, parameter != nullptr, result, &fixture->error);
    }
    pyr_sql_finalize(statement);
    if (err != PYR_OK) {
        strbuf_format(&text, "%s: %s", pyr_err_name(err), fixture->error.message);
    }
    for (size_t index = 0; err == PYR_OK && index < result->row_count * result->column_count;
         index++) {
        const struct pyr_sql_value *value = &result->values[index];
        if (value->type == PYR_SQL_INTEGER) {
            strbuf_format(&text, "%lld|", (long long)value->integer);
        } else if (value->type == PYR_SQL_TEXT) {
            strbuf_format(&text, "%s|", value->data);
        }
    }
    return fixture->text;
}

static const char *run(struct fixture *fixture, const char *query)
{
    return run_with(fixture, query, nullptr);
}

/* Check that the first step of @query's plan is @step, and that it reads @rows rows. */
static void check_plan(struct fixture *fixture, const char *query, const char *step, int64_t rows)
{
    char text[256];

    (void)snprintf(text, sizeof text, "EXPLAIN SELECT %s", query);
    CHECK(!strstr(run(fixture, text), "PYR_ERR"));
    CHECK_TEXT(fixture->result.values[0].data + strlen("SCAN users: "), step);
    CHECK_INT(fixture->result.values[3].integer, rows);
}

TEST(sql, chooses_the_cheapest_plan)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);

    check_plan(&fixture, "age FROM users WHERE key = 'u007' AND age > 1", "key lookup for key = ?",
               1);
    check_plan(&fixture, "count(*) FROM users", "full scan, keys only", USERS);
    CHECK_INT(fixture.result.values[1].integer, USERS);
    check_plan(&fixture, "age FROM users WHERE key GLOB 'u01*'",
               "key range for key >= ? and key < ?", 10);
    check_plan(&fixture, "* FROM users WHERE city = 'Oslo' AND age > 100",
               "index scan for city = ?", 10);
    check_plan(&fixture, "* FROM users WHERE city = 'Rome' AND age >= 995",
               "index scan for age >= ?", 5);
    check_plan(&fixture, "* FROM users WHERE city = 'Rome'", "full scan", USERS);
    check_plan(&fixture, "age FROM users ORDER BY key DESC LIMIT 3", "full scan, backward, limit",
               3);
    fixture_close(&fixture);
}

/* SQLite 3.40 offers these conditions to a virtual table as IN lists without a collation. */
TEST(sql, keeps_the_collation_of_an_alternative)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);
    check_plan(&fixture, "age FROM users WHERE key IN ('u001', 'u002', 'collate')",
               "key lookup for key = ?", 2);

    CHECK_TEXT(
        run(&fixture,
            "SELECT count(*) FROM users WHERE city = 'Bern' OR city = 'oslo' COLLATE NOCASE"),
        "10|");
    CHECK_TEXT(
        run(&fixture, "SELECT age FROM users WHERE key = 'u001' OR key = 'u002 ' collate RTRIM"),
        "1|2|");
    CHECK_TEXT(run(&fixture, "CREATE TEMP VIEW two AS SELECT age FROM users WHERE key = 'u001' OR "
                             "key = 'U002' COLLATE NOCASE"),
               "");
    CHECK_TEXT(run(&fixture, "SELECT * FROM two"), "1|2|");
    fixture_close(&fixture);
}

TEST(sql, refuses_a_dotted_table_name_without_quotes)
{
    static const char *const sources[] = {
        "shop.users",
        "\"shop\" /* */ . [users]",
        "users a, shop.users",
        "users window, shop.users",
        "users a JOIN shop.users ON 1",
        "(users a, (shop.users))",
        "users a JOIN users b ON (a.age, 1) = (b.age, 1), shop.users",
        "users WHERE 1 IN shop.users",
        "(SELECT 1 FROM shop.users)"};
    struct fixture fixture;
    char query[128];
    fixture_open(&fixture, nullptr);

    for (size_t index = 0; index < COUNT_OF(sources); index++) {
        (void)snprintf(query, sizeof query, "SELECT count(*) FROM %s", sources[index]);
        CHECK_TEXT(
            run(&fixture, query),
            "PYR_ERR_INVALID: a table or topic name with a dot needs quotes: write \"shop.users\"");
    }
    CHECK_INT(pyr_sql_add_table(fixture.sql, "shop.users", fixture.kv, nullptr), PYR_OK);
    CHECK_TEXT(
        run(&fixture,
            "SELECT a.age, b.age IS DISTINCT FROM a.age, a.age FROM \"shop.users\" a JOIN (SELECT "
            "0, c.age FROM users c) b ON a.age IN (b.age, b.age) ORDER BY a.age, b.age LIMIT 1"),
        "0|0|0|");
    fixture_close(&fixture);
}

TEST(sql, compares_with_a_list_as_sqlite_does)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);
    put(&fixture, "012", "{\"city\":\"12\",\"age\":\"12\"}");
    put(&fixture, "big", "{\"age\":9007199254740993}");
    CHECK_TEXT(run(&fixture, "CREATE TEMP TABLE ids(id INTEGER)"), "");
    CHECK_TEXT(run(&fixture, "INSERT INTO ids VALUES (12), (13), (NULL)"), "");

    /* An INTEGER column converts the texts that it is compared with. A plain list does not. */
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE city IN (SELECT id FROM ids)"), "012|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE key IN (SELECT id FROM ids)"), "012|");
    CHECK_TEXT(
        run(&fixture, "SELECT key FROM users WHERE age IN (SELECT id FROM ids) ORDER BY key"),
        "012|u012|u013|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE age IN (13, 12) ORDER BY age DESC"),
               "u013|u012|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE city IN (12, 13)"), "");

    CHECK_TEXT(
        run(&fixture, "SELECT key FROM users WHERE age IN (9007199254740992, 9007199254740993)"),
        "big|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE key IN (SELECT NULL)"), "");
    check_plan(&fixture, "* FROM users WHERE city IN ('Bern', 'Oslo', '12') LIMIT 20",
               "index scan for city = ?", 11);
    fixture_close(&fixture);
}

TEST(sql, compares_a_row_value_with_a_subquery_as_sqlite_does)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);
    put(&fixture, "012", "{\"city\":\"012\",\"age\":5}");
    CHECK_TEXT(run(&fixture, "CREATE TEMP TABLE ids(id INTEGER, years INTEGER)"), "");
    CHECK_TEXT(run(&fixture, "INSERT INTO ids VALUES (12, 5)"), "");

    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE (city, age) IN (SELECT * FROM ids)"),
               "012|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE (key, abs(age)) IN ids"), "012|");

    /* Other statements are not affected, unless they may read a view with such a comparison. */
    check_plan(&fixture, "* FROM users WHERE key = (SELECT 'u001')", "key lookup for key = ?", 1);
    CHECK_TEXT(run(&fixture, "CREATE TEMP VIEW v AS SELECT key FROM users WHERE (key, age) IN ids"),
               "");
    CHECK_TEXT(run(&fixture, "SELECT * FROM v"), "012|");
    fixture_close(&fixture);
}

TEST(sql, notes_a_field_that_a_built_in_column_hides)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);
    put(&fixture, "a", "{\"Value\":5}");

    (void)run(&fixture, "SELECT sum(value) FROM users");
    CHECK(strstr(fixture.result.note, "write value ->> '$.Value'"));
    CHECK_TEXT(run(&fixture, "SELECT sum(value ->> '$.Value') FROM users"), "5|");
    CHECK(!fixture.result.note);
    CHECK_TEXT(run(&fixture, "SELECT max(age) FROM users"), "999|");
    CHECK(!fixture.result.note);
    fixture_close(&fixture);
}

/* A column of the type DATE is numeric. It turns '99' into a number, which is below every text. */
TEST(sql, compares_with_a_text_in_a_numeric_column_as_sqlite_does)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);
    put(&fixture, "99", "{\"city\":\"99\"}");
    CHECK_TEXT(run(&fixture, "CREATE TEMP TABLE days(day DATE)"), "");
    CHECK_TEXT(run(&fixture, "INSERT INTO days VALUES ('2026-01-01')"), "");

    CHECK_TEXT(run(&fixture, "SELECT key FROM days CROSS JOIN users WHERE key < day"), "99|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM days CROSS JOIN users WHERE city <= day"), "99|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE key < (SELECT day FROM days)"), "99|");
    check_plan(&fixture, "age FROM users WHERE key < '2026-01-01'", "key range for key < ?", 0);
    fixture_close(&fixture);
}

TEST(sql, continues_past_a_limit_when_rows_are_rejected)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);

    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE age > 990 ORDER BY age LIMIT 2"),
               "u991|u992|");
    CHECK_TEXT(run(&fixture, "SELECT age FROM users WHERE home = '{\"zip\":6}' LIMIT 2 OFFSET 1"),
               "13|20|");
    fixture_close(&fixture);
}

TEST(sql, an_index_scan_includes_other_types)
{
    static const char sorted[] = "SELECT age FROM users WHERE age > 998 ORDER BY age";
    struct fixture fixture;
    struct pyr_sql_statement *statement;
    fixture_open(&fixture, nullptr);

    CHECK_INT(pyr_sql_prepare(fixture.sql, sorted, &statement, nullptr), PYR_OK);
    put(&fixture, "v", "{\"age\":\"old\",\"city\":7}");
    put(&fixture, "w", "{\"age\":true,\"city\": null}");
    CHECK_INT(pyr_sql_execute(statement, nullptr, 0, &fixture.result, nullptr), PYR_ERR_CLOSED);
    CHECK_INT(pyr_sql_execute(statement, nullptr, 0, &fixture.result, nullptr), PYR_OK);
    pyr_sql_finalize(statement);
    CHECK_TEXT(run(&fixture, sorted), "999|old|");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE age = 1 ORDER BY key"), "u001|w|");
    check_plan(&fixture, "* FROM users WHERE city < 'P'", "index scan for city < ?", 11);
    put(&fixture, "v", "{}");
    check_plan(&fixture, "* FROM users WHERE city < 'P'", "index scan for city < ?", 10);
    fixture_close(&fixture);
}

TEST(sql, ignores_the_case_of_fields_with_and_without_an_index)
{
    static const char query[] = "SELECT key FROM users WHERE age = 5 ORDER BY +key";
    struct fixture fixture;
    fixture_open(&fixture, nullptr);

    put(&fixture, "v", "{\"AGE\":5,\"Home\":{\"ZIP\":9}}");
    put(&fixture, "w", "{\"Age\":5,\"age\":6}");
    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE [home.zip] = 9"), "v|");
    CHECK_TEXT(run(&fixture, query), "u005|v|");
    check_plan(&fixture, query + strlen("SELECT "), "index scan for age = ?", 2);
    put(&fixture, "a", "{\"Age\":5}"); /* The first row chooses the spelling, not the index. */
    CHECK_INT(pyr_sql_add_table(fixture.sql, "users", fixture.kv, nullptr), PYR_OK);
    CHECK_TEXT(run(&fixture, query), "a|u005|v|w|");
    fixture_close(&fixture);
}

TEST(sql, repeats_a_scan_from_memory)
{
    struct fixture fixture;
    fixture_open(&fixture, nullptr);

    CHECK(strstr(run(&fixture, "EXPLAIN SELECT 1 FROM users a CROSS JOIN users b "
                               "ON upper(a.city) = b.city COLLATE NOCASE WHERE a.key < 'u005'"),
                 "full scan, then from memory|1000|2|2000|planning|execution|3970|"));
    CHECK(!strstr(run(&fixture, "EXPLAIN SELECT 1 FROM users a CROSS JOIN users b "
                                "ON b.key > a.key WHERE a.key < 'u005'"),
                  "then"));
    fixture_close(&fixture);
}

TEST(sql, reuses_a_prepared_statement)
{
    struct fixture fixture;
    struct pyr_sql_statement *statement;
    fixture_open(&fixture, nullptr);

    CHECK_TEXT(run(&fixture, "CREATE VIRTUAL TABLE homes USING users(home.zip)"), "");
    CHECK_INT(pyr_sql_prepare(fixture.sql, "SELECT [home.zip] FROM homes WHERE age = ?", &statement,
                              nullptr),
              PYR_OK);
    for (int64_t age = 20; age < 30; age++) {
        const struct pyr_sql_value parameter = {.type = PYR_SQL_INTEGER, .integer = age};
        CHECK_INT(pyr_sql_execute(statement, &parameter, 1, &fixture.result, nullptr), PYR_OK);
        CHECK_TEXT(fixture.result.columns[0].data, "home.zip");
        CHECK_INT(fixture.result.row_count, 1);
        CHECK_INT(fixture.result.values[0].integer, age % 7);
    }
    pyr_sql_finalize(statement);
    fixture_close(&fixture);
}

static void check_cached(struct fixture *fixture,
                         const char *query,
                         const char *expected,
                         bool is_cached)
{
    CHECK_TEXT(run(fixture, query), expected);
    CHECK_INT(fixture->result.is_cached, is_cached);
}

TEST(sql, caches_a_result_until_the_table_changes)
{
    static const char count[] = "SELECT count(*), max(key) FROM users";
    struct fixture fixture;
    fixture_open(&fixture,
                 &(struct pyr_sql_options){.result_bytes_max = 1 << 20, .cache_bytes_max = 4096});

    check_cached(&fixture, count, "1000|u999|", false);
    check_cached(&fixture, count, "1000|u999|", true);
    put(&fixture, "v", "{}");
    check_cached(&fixture, count, "1001|v|", false);
    check_cached(&fixture, count, "1001|v|", true);
    for (int round = 0; round < 4; round++) {
        const struct pyr_sql_value key = {.type = PYR_SQL_TEXT,
                                          .data = round % 2 ? "u001" : "u000",
                                          .bytes = 4};
        CHECK_TEXT(run_with(&fixture, "SELECT city FROM users WHERE key = ?", &key),
                   round % 2 ? "Rome|" : "Oslo|");
        CHECK_INT(fixture.result.is_cached, round >= 2);
        check_cached(&fixture, "SELECT random() * 0 FROM users LIMIT 1", "0|", false);
        check_cached(&fixture, "SELECT 0.5 FROM users", "", false); /* Too large for the cache. */
    }
    CHECK_TEXT(run(&fixture, "CREATE TEMP TABLE chosen AS SELECT 'u001' AS key"), "");
    check_cached(&fixture, "SELECT age FROM users JOIN chosen USING (key)", "1|", false);
    CHECK_TEXT(run(&fixture, "UPDATE chosen SET key = 'u002'"), "");
    check_cached(&fixture, "SELECT age FROM users JOIN chosen USING (key)", "2|", false);
    fixture_close(&fixture);
}

static bool cancel_halfway(void *ctx, uint64_t rows, uint64_t rows_estimated)
{
    return !*(bool *)ctx || rows <= rows_estimated / 2;
}

TEST(sql, searches_for_rare_fields)
{
    bool cancels = false;
    struct fixture fixture;
    fixture_open(&fixture, &(struct pyr_sql_options){.result_bytes_max = 2000,
                                                     .on_progress = cancel_halfway,
                                                     .ctx = &cancels});

    put(&fixture, "v", "{\"coupon\":\"XMAS\",\"caf\\u00e9\":1,\"a.b\":2,\"tag\":3}");
    put(&fixture, "w", "{\"e\":{},\"l\":[{\"listed\":1}],\"deep\":{\"age\":4 },\"last\":5}");
    CHECK_TEXT(run(&fixture, "CREATE VIEW wide AS SELECT *, 7 AS seven FROM users"), "");
    CHECK_TEXT(run(&fixture, "SELECT max(seven) FROM wide"), "7|");
    CHECK_TEXT(run(&fixture, "SELECT key, u.café, [a.b] FROM users u WHERE \"coupon\" = 'XMAS'"),
               "v|1|2|");
    CHECK_TEXT(run(&fixture, "SELECT max(seven), max([deep.age]), max(LAST) FROM wide"), "7|4|5|");
    CHECK_TEXT(run(&fixture, "SELECT a.key FROM users a JOIN users b USING (tag)"), "v|");
    CHECK(strstr(run(&fixture, "SELECT \"listed\" FROM users"), "INVALID: no such column"));
    cancels = true;
    CHECK_TEXT(run(&fixture, "SELECT absent FROM users"),
               "PYR_ERR_CANCELED: cannot open 'users': interrupted");
    CHECK_TEXT(run(&fixture, "SELECT coupon FROM users WHERE key = 'v'"), "XMAS|");
    fixture_close(&fixture);
}

TEST(sql, searches_a_subquery_only_for_unqualified_outer_names)
{
    static const char *const cases[][2] = {
        {"(SELECT age FROM users WHERE key = o.id)", "7|"},
        {"(WITH u AS (SELECT * FROM users) SELECT (SELECT age FROM u WHERE key = [o].id))", "7|"},
        {"(SELECT id FROM json_each('[1]') WHERE n = 2) NOTNULL", "1|"},
        {"(SELECT age FROM users WHERE key = id)",
         "PYR_ERR_CANCELED: cannot open 'users': interrupted"},
    };
    bool cancels = true; /* Any search fails. */
    struct fixture fixture;
    char query[256];
    fixture_open(&fixture, &(struct pyr_sql_options){.result_bytes_max = 2000,
                                                     .on_progress = cancel_halfway,
                                                     .ctx = &cancels});

    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        (void)snprintf(query, sizeof query, "SELECT %s FROM (SELECT 'u007' id, 2 n) o",
                       cases[index][0]);
        CHECK_TEXT(run(&fixture, query), cases[index][1]);
    }
    cancels = false;
    CHECK_TEXT(run(&fixture, query), "7|");
    CHECK(strstr(run(&fixture, "SELECT (SELECT 1 FROM users LIMIT typo)"), "no such column: typo"));
    memset(query, '(', sizeof query - 1);
    query[sizeof query - 1] = '\0';
    CHECK(strstr(run(&fixture, query), "levels of parentheses"));
    fixture_close(&fixture);
}

TEST(sql, hashes_a_join_only_within_the_memory_limit)
{
    static const char query[] =
        "EXPLAIN SELECT 1 FROM users a CROSS JOIN users b USING (home) WHERE a.key < 'u007'";
    struct fixture fixture;
    fixture_open(&fixture, &(struct pyr_sql_options){.result_bytes_max = 200000});

    for (int round = 0; round < 3; round++) { /* The second needs the memory of the first. */
        CHECK_INT(strstr(run(&fixture, query), "then hash join") != nullptr, round < 2);
        CHECK_INT(fixture.result.values[5 + 2].integer, round < 2 ? 2 : 8); /* Scans of b. */
        CHECK(strstr(fixture.text, "execution|1000|"));
        for (int number = 0; round == 1 && number < USERS; number++) {
            (void)snprintf(fixture.text, sizeof fixture.text, "v%d", number);
            put(&fixture, fixture.text, "{}");
        }
    }
    fixture_close(&fixture);
}

TEST(sql, reports_errors_and_stays_usable)
{
    static const char *const cases[][2] = {
        {"SELEC 1", "PYR_ERR_INVALID: near \"SELEC\": syntax error"},
        {"SELECT * FROM nobody", "PYR_ERR_INVALID: no such table: nobody"},
        {"SELECT tall FROM users", "no row has yet, write value ->> '$.tall'"},
        {"DELETE FROM users", "PYR_ERR_INVALID: table users may not be modified"},
        {"ATTACH ':memory:' AS x", "this session can only run queries"},
        {"VACUUM INTO ':memory:'", "this session can only run queries"},
        {"CREATE TABLE users(key)", "this session can only run queries"},
        {"PRAGMA encoding = 'UTF-16'", "this session can only run queries"},
        {"SELECT fts3_tokenizer('simple')", "function: fts3_tokenizer"},
        {"SELECT 1; SELECT 2", "PYR_ERR_INVALID: expected one statement"},
        {"SELECT ?", "PYR_ERR_INVALID: the statement has 1 parameter, but got 0 values"},
        {"SELECT key FROM users", "PYR_ERR_TOO_LARGE: the result exceeds the limit of 2000 bytes"},
        {"SELECT max(home) FROM users", "the value at key \"x\" is malformed JSON"},
        {"CREATE VIRTUAL TABLE t USING users(version)", "version cannot be a column"},
    };
    bool cancels = false;
    struct fixture fixture;
    fixture_open(&fixture, &(struct pyr_sql_options){.result_bytes_max = 2000,
                                                     .on_progress = cancel_halfway,
                                                     .ctx = &cancels});

    put(&fixture, "x", "{\"age\":");
    for (size_t index = 0; index < sizeof cases / sizeof *cases; index++) {
        if (!strstr(run(&fixture, cases[index][0]), cases[index][1])) {
            CHECK_TEXT(fixture.text, cases[index][1]);
        }
    }
    CHECK_TEXT(run(&fixture, "SELECT max(age) FROM users WHERE json_valid(value)"), "999|");
    CHECK_TEXT(run(&fixture, "-- nothing"), "");
    CHECK(strstr(run(&fixture, "SELECT name FROM pragma_table_xinfo('users')"), "|version|"));
    cancels = true;
    CHECK_TEXT(run(&fixture, "SELECT max(version), min(version) FROM users"),
               "PYR_ERR_CANCELED: interrupted");
    fixture_close(&fixture);
}

/* The table `users` has five events, whose order by time is that of their keys. With @is_indexed,
 * `at` has an index, and many older rows make it worth using. */
static void open_events(struct fixture *fixture, bool is_indexed)
{
    static const struct pyr_kv_index index = {.name = "by_time",
                                              .kind = PYR_KV_INDEX_TEXT,
                                              .field = "at"};
    static const char *const times[] = {"2027-01-02T00:30:00+01:00", "2027-01-02T00:00:01Z",
                                        "2027-01-02T00:00:01.500Z", "2027-01-01T23:30:00-0100",
                                        "2027-01-02 12:00:00"};
    struct pyr_kv_options options = {0};

    options.sync = PYR_SYNC_OS;
    options.is_ordered = true;
    options.indexes = &index;
    options.index_count = is_indexed;
    CHECK_INT(pyr_store_open(case_dir(), nullptr, &fixture->store, nullptr), PYR_OK);
    CHECK_INT(pyr_kv_open(fixture->store, "events", &options, &fixture->kv, nullptr), PYR_OK);
    for (int number = 0; number < (is_indexed ? 200 : 5); number++) {
        char key[16];
        (void)snprintf(key, sizeof key, "%d", number);
        (void)snprintf(fixture->text, sizeof fixture->text, "{\"at\":\"%s\",\"ms\":%d}",
                       number < 5 ? times[number] : "2020-01-01T00:00:00Z", number);
        put(fixture, key, fixture->text);
    }
    CHECK_INT(pyr_sql_open(nullptr, nullptr, &fixture->sql, nullptr), PYR_OK);
    CHECK_INT(pyr_sql_add_table(fixture->sql, "users", fixture->kv, nullptr), PYR_OK);
}

TEST(sql, compares_times_as_times)
{
    static const char *const cases[][2] = {
        {"SELECT ms FROM users ORDER BY at DESC", "4|3|2|1|0|"},
        {"SELECT max(at) FROM users WHERE ms IN (1, 2)", "2027-01-02T00:00:01.500Z|"},
        {"SELECT ms FROM users WHERE at > datetime('2027-01-02 12:30', '-1 hour')", "4|"},
        {"SELECT ms FROM users WHERE at BETWEEN '2027-01-02' AND '2027-01-02 00:00:01'", "1|"},
        {"SELECT ms FROM users WHERE value ->> 'at' NOT BETWEEN '2027-01-02' AND date('now', '+900 "
         "years')",
         "0|"},
        {"SELECT ms FROM users WHERE ms < 3 AND '2027-01-02T00:00:01Z' = datetime(at)", "1|2|"},
        {"SELECT ms FROM (SELECT ms, max(at) last FROM users GROUP BY ms) WHERE last > '2027-01-02 "
         "11:00'",
         "4|"},
        {"SELECT ms FROM users WHERE at COLLATE pyralog_bytes < '2027-01-02'", "3|"},
        {"SELECT ms FROM users WHERE ms || '027-01-02' = '2027-01-02'", "2|"},
        {"SELECT count(*) FROM users a, users b, users c, users d, users e WHERE e.at = "
         "datetime(CAST(a.at AS TEXT))",
         "500|"},
        {"WITH t AS MATERIALIZED (SELECT at FROM users) SELECT count(*) FROM t a, t b WHERE b.at = "
         "datetime(CAST(a.at AS TEXT))",
         "4|"},
        {"SELECT ms FROM (SELECT ms, max(at) m FROM users GROUP BY ms) ORDER BY m", "0|1|2|3|4|"},
        {"SELECT count(*), value ->> 'at' FROM users WHERE ms IN (0, 3) GROUP BY 2 ORDER BY 2",
         "1|2027-01-02T00:30:00+01:00|1|2027-01-01T23:30:00-0100|"},
        {"SELECT rank() OVER (ORDER BY value ->> 'at') FROM users ORDER BY ms", "1|2|3|4|5|"},
        {"SELECT ms FROM users ORDER BY CASE WHEN ms > 0 THEN at END DESC LIMIT 2", "4|3|"},
        {"SELECT column1 COLLATE NOCASE c FROM (VALUES ('B'), ('a')) GROUP BY lower(c) ORDER BY 1",
         "a|B|"},
        {"SELECT ms FROM users GROUP BY ms ORDER BY max(at) DESC", "4|3|2|1|0|"},
        {"SELECT max(m) FROM (SELECT max(at) m FROM users WHERE ms < 4 GROUP BY ms)",
         "2027-01-01T23:30:00-0100|"},
        {"SELECT min(value ->> 'at') FROM users", "2027-01-02T00:30:00+01:00|"},
        {"SELECT ms, max(at) m FROM users GROUP BY ms HAVING m < (SELECT '2027-01-02')",
         "0|2027-01-02T00:30:00+01:00|"},
        {"SELECT ms FROM users WHERE coalesce(at, '') < '2027-01-' || '02'", "0|"},
        {"SELECT ms FROM users WHERE value ->> 'at' IN ('2027-01-02 00:30', 'a', 'b')", "3|"},
        {"SELECT ms FROM users WHERE value ->> 'at' IS '2027-01-02 00:30'", "3|"},
        {"SELECT ms FROM users WHERE at > '2027-01-02 00:20:00 UTC'", "3|4|"},
        {"SELECT count(*) FROM users WHERE at >= '2027-01'", "5|"},
        {"CREATE TEMP TABLE noon AS SELECT '2027-01-02 12:00' day", ""},
        {"CREATE TEMP TABLE copy(at COLLATE pyralog_time)", ""},
        {"INSERT INTO copy SELECT at FROM users", ""},
        {"SELECT count(*) FROM noon CROSS JOIN copy ON at = day", "1|"},
        {"CREATE TEMP TABLE days(day, other)", ""},
        {"UPDATE days SET day = '2027-01-02', other = date('now')", ""},
        {"SELECT sum(at>'2027-01-02') FROM users", "4|"},
    };
    struct fixture fixture;
    open_events(&fixture, false);

    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        CHECK_TEXT(run(&fixture, cases[index][0]), cases[index][1]);
    }
    CHECK_TEXT(fixture.result.columns[0].data, "sum(at>'2027-01-02')");
    fixture_close(&fixture);
}

TEST(sql, compares_times_in_fields_that_select_star_leaves_out)
{
    struct fixture fixture;
    open_events(&fixture, false);
    put(&fixture, "nested", "{\"sent\":{\"at\":\"2027-01-02T00:30:00+01:00\"}}");
    put(&fixture, "plain", "not JSON");

    CHECK_TEXT(run(&fixture, "SELECT ms FROM users WHERE json_valid(value) AND at > "
                             "datetime('2027-01-02 12:30', '-1 hour')"),
               "4|");
    CHECK_TEXT(run(&fixture, "SELECT ms FROM users WHERE json_valid(value) ORDER BY at DESC"),
               "4|3|2|1|0|");
    CHECK_TEXT(run(&fixture,
                   "SELECT key FROM users WHERE json_valid(value) AND \"sent.at\" < '2027-01-02'"),
               "nested|");
    fixture_close(&fixture);
}

TEST(sql, notes_that_select_star_leaves_out_the_fields)
{
    struct fixture fixture;
    open_events(&fixture, false);
    put(&fixture, "plain", "not JSON");

    CHECK_TEXT(run(&fixture, "SELECT * FROM users WHERE key = 'plain'"), "plain|not JSON|");
    CHECK(fixture.result.note && strstr(fixture.result.note, "values of 'users' are not JSON"));
    CHECK_TEXT(run(&fixture, "SELECT count(*) FROM users WHERE json_valid(value)"), "5|");
    CHECK(!fixture.result.note);
    fixture_close(&fixture);
}

TEST(sql, an_index_finds_times_in_any_zone)
{
    static const char *const cases[][2] = {
        {"at >= '2027-01-02'", "1|2|3|4|"},
        {"at > '2027' AND at < '2027-01-02'", "0|"},
        {"at = '2027-01-02 00:30'", "3|"},
        {"at > '2027-01-02T00:1'", "3|4|"},
        {"at IN ('2027-01-02 00:30', '2027-01-01 23:30', 'never')", "0|3|"},
    };
    struct fixture fixture;
    char query[128];
    open_events(&fixture, true);

    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        (void)snprintf(query, sizeof query, "SELECT ms FROM users WHERE %s ORDER BY ms",
                       cases[index][0]);
        CHECK_TEXT(run(&fixture, query), cases[index][1]);
    }
    check_plan(&fixture, "ms FROM users WHERE at >= '2027-01-02'", "index scan for at >= ?", 5);
    fixture_close(&fixture);
}

TEST(sql, refuses_to_compare_a_time_with_a_number)
{
    static const char *const cases[][2] = {
        {"SELECT key FROM users WHERE ms > '2027-01-01'", "ms in 'users': cannot compare"},
        {"SELECT key FROM users u WHERE key = '9' OR datetime('now') <= u.[ms]", "with a number"},
        {"SELECT key FROM users WHERE version BETWEEN 0 AND CURRENT_TIMESTAMP", "with a number"},
        {"SELECT max(ms) last FROM users GROUP BY key HAVING last > date('now')", "with a number"},
        {"SELECT key FROM users WHERE at > unixepoch('now') * 1000", "with a number"},
        {"SELECT * FROM sorted", "add COLLATE"},
        {"SELECT key FROM recent", "with a number"},
        {"SELECT key FROM users WHERE at > ms", "with a number"},
        {"SELECT key FROM users WHERE value ->> '$.\"at\"' > 5", "with a number"},
        {"SELECT key FROM users WHERE json_extract(value, '$.at') > 5", "with a number"},
        {"SELECT key FROM users WHERE ms IN ('2027-01-01', 'a', 'b')", "with a number"},
        {"SELECT key FROM users WHERE at IN (SELECT ms FROM users)", "with a number"},
        {"SELECT key FROM users WHERE iif(ms > 1, at, NULL) > 5", "with a number"},
        {"SELECT key FROM users WHERE coalesce(at, NULL) > 5", "with a number"},
        {"SELECT 1 FROM (SELECT at t FROM users ORDER BY ms LIMIT 9) WHERE t > 5", "with a number"},
        {"SELECT 1 FROM (SELECT at t FROM users UNION SELECT NULL) WHERE t > 5", "with a number"},
        {"SELECT 1 FROM (SELECT at t FROM users UNION ALL SELECT NULL LIMIT 9) WHERE t > 5",
         "with a number"},
        {"SELECT 1 FROM (SELECT lag(at) OVER (ORDER BY ms) t FROM users) WHERE t > 5",
         "with a number"},
        {"SELECT 1 FROM (SELECT max(at) OVER () t FROM users) WHERE t > 5", "with a number"},
        {"WITH t AS MATERIALIZED (SELECT * FROM users) SELECT 1 FROM t a JOIN t b ON a.at = b.ms",
         "with a number"},
        {"SELECT key FROM users WHERE at > '2027/01/01'", "another format"},
        {"SELECT key FROM users WHERE at > '20270101'", "another format"},
        {"SELECT key FROM users WHERE at > 'yesterday'", "not a time"},
        {"SELECT key FROM users WHERE value -> 'at' > '2027-01-01'", "write ->>"},
        {"SELECT key FROM users WHERE ms < 3 AND strftime('%H', at) > 8", "CAST(strftime"},
        {"SELECT max(at) - min(at) FROM users", "cannot calculate"},
        {"SELECT CAST(at AS DATE) FROM users", "cannot calculate"},
        {"SELECT key FROM users WHERE at > date('yesterday')", "cannot read this time"},
        {"SELECT date(at) FROM users", "cannot read this time"},
        {"SELECT CASE value ->> 'at' WHEN '2027-01-02' THEN 1 END FROM users", "add COLLATE"},
    };
    const struct pyr_sql_value day = {.type = PYR_SQL_TEXT, .data = "2027-01-01", .bytes = 10};
    struct fixture fixture;
    open_events(&fixture, false);

    CHECK(strstr(run_with(&fixture, "SELECT key FROM users WHERE ms > ?", &day), "with a number"));
    CHECK_TEXT(run(&fixture, "CREATE VIEW sorted AS SELECT ms FROM users ORDER BY value ->> 'at'"),
               "");
    CHECK_TEXT(run(&fixture, "CREATE VIEW recent AS SELECT key FROM users WHERE ms > date('now')"),
               "");
    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        bool is_refused = strstr(run(&fixture, cases[index][0]), cases[index][1]) != nullptr;
        CHECK_TEXT(is_refused ? "refused" : cases[index][0], "refused");
    }
    fixture_close(&fixture);
}

TEST(sql, follows_a_time_through_functions_and_local_tables)
{
    static const char *const cases[][2] = {
        {"CREATE TEMP TABLE copy AS SELECT ms, at FROM users", ""},
        {"CREATE TEMP TABLE plain(day PRIMARY KEY, n) WITHOUT ROWID", ""},
        {"INSERT INTO plain VALUES ('2027-01-02', 1)", ""},
        {"SELECT 1 FROM users WHERE ms > substr(at, 1, 10)", "text function"},
        {"SELECT 1 FROM users WHERE substr(at, 1, 4) = 2027", "text function"},
        {"SELECT 1 FROM users WHERE CAST(unixepoch() AS INTEGER) > printf('%d-%d', ms, ms)",
         "text function"},
        {"SELECT 1 FROM users WHERE ms > at || ''", "with a number"},
        {"SELECT 1 FROM users WHERE upper(at) > 'yesterday'", "not a time"},
        {"SELECT 1 FROM users WHERE replace(substr(at, 1, 10), '-', '/') > '2027-01-02'",
         "another format"},
        {"SELECT trim(at) - 1 FROM users", "cannot calculate"},
        {"SELECT 1 FROM users WHERE value -> 'trip' ->> 'start' > 5", "with a number"},
        {"SELECT 1 FROM users, json_each(stops) s WHERE s.value > 5", "with a number"},
        {"SELECT 1 FROM users u, json_each(u.value, '$.legs') l WHERE l.value ->> 'ms' > "
         "'2027-01-02'",
         "with a number"},
        {"SELECT date(t.atom) FROM users u, json_tree(u.value, '$.legs') t",
         "cannot read milliseconds"},
        {"SELECT 1 FROM users WHERE ms IN (SELECT value FROM json_each('[\"2027-01-02\"]'))",
         "with a number"},
        {"SELECT 1 FROM users WHERE unixepoch() > key", "with a text"},
        {"SELECT 1 FROM users WHERE ms > (SELECT max(at) FROM copy)", "with a number"},
        {"SELECT 1 FROM copy WHERE ms > '2027-01-02'", "with a number"},
        {"SELECT 1 FROM plain WHERE day > 5", "with a number"},
        {"CREATE INDEX temp.by_time ON copy(at)", "add COLLATE"},
        {"SELECT 1 FROM users CROSS JOIN plain ON day = at", "add COLLATE"},
        /* These are right. */
        {"SELECT count(*) FROM users WHERE CAST(substr(at, 1, 4) AS INTEGER) = 2027", "5|"},
        {"SELECT count(*) FROM users WHERE substr(at, 12, 5) > '09:00'", "2|"},
        {"SELECT count(*) FROM users u, json_each(u.value) m WHERE m.key = 'ms' AND m.value > 2",
         "2|"},
        {"SELECT max(s.value) FROM users, json_each(stops) s", "2027-01-02T00:00:01.500Z|"},
        {"SELECT ms FROM copy WHERE at > '2027-01-02 00:20' ORDER BY at DESC", "4|3|"},
        {"SELECT count(*) FROM users WHERE key < 'a'", "6|"},
    };
    struct fixture fixture;
    open_events(&fixture, false);
    put(&fixture, "2027-01-02",
        "{\"trip\":{\"start\":\"2027-01-02\"},\"legs\":[{\"ms\":1799055000000}],"
        "\"stops\":[\"2027-01-02T00:00:01Z\",\"2027-01-02T00:00:01.500Z\"]}");

    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        const char *result = run(&fixture, cases[index][0]);
        bool is_refusal = strchr(cases[index][1], ' ') != nullptr;
        bool is_expected = is_refusal ? strstr(result, cases[index][1]) != nullptr
                                      : strcmp(result, cases[index][1]) == 0;
        if (!is_expected) {
            CHECK_TEXT(result, cases[index][0]);
        }
    }
    fixture_close(&fixture);
}

TEST(sql, notes_what_a_json_function_rounds_or_cuts)
{
    static const char *const cases[][2] = {
        {"SELECT value ->> 'big' FROM users", "big has a number"},
        {"SELECT json_extract(value, '$.list[1].big') FROM users", "has a number"},
        {"SELECT value -> 'list' -> 1 ->> 'big' FROM users", "has a number"},
        {"SELECT inner_json ->> 'big' FROM users", "inner_json has a number"},
        {"SELECT value ->> ('b' || substr(key, 1, 0) || 'ig') FROM users", "value has a number"},
        {"SELECT e.value FROM users u, json_each(u.value, '$.numbers') e", "numbers has a number"},
        {"SELECT value ->> 'nul' FROM users", "nul has a text with a NUL"},
        {"SELECT e.atom FROM users u, json_tree(u.value) e", "value has a text with a NUL"},
        {"SELECT value -> 'big', value ->> 'list', value ->> 'at', value ->> 'escaped', nul FROM "
         "users",
         nullptr},
        {"SELECT e.key FROM users u, json_each(u.value) e", nullptr},
    };
    struct fixture fixture;
    open_events(&fixture, false);
    put(&fixture, "odd",
        "{\"big\":1234567890123456.78,\"list\":[1,{\"big\":1e400}],\"numbers\":[1, "
        "9223372036854775808],"
        "\"inner_json\":\"{\\\"big\\\":1e400}\",\"nul\":\"a\\u0000b\",\"escaped\":\"\\\\u0000 "
        "1e400\"}");

    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        CHECK(!strstr(run(&fixture, cases[index][0]), "PYR_ERR"));
        const char *note = fixture.result.note;
        bool is_expected = cases[index][1] ? note && strstr(note, cases[index][1]) : !note;
        CHECK_TEXT(is_expected ? "" : cases[index][0], "");
    }
    fixture_close(&fixture);
}

/* These use the same registers or temporary tables for times and numbers, or look like the refused
 * comparisons. */
TEST(sql, accepts_times_next_to_numbers)
{
    static const char *const cases[][2] = {
        {"SELECT ms FROM users WHERE date(ms, 'unixepoch') < '2027-01-01' LIMIT 1", "0|"},
        {"SELECT ms FROM users WHERE at > '2027-01-02' AND ms > 3 AND length(at) > 5", "4|"},
        {"SELECT sum(CASE WHEN at > '2027-01-02' THEN ms ELSE 0 END) > 9 FROM users", "1|"},
        {"SELECT ms FROM users GROUP BY at, ms HAVING count(*) > 0 AND max(ms) > 3", "4|"},
        {"SELECT count(*) FROM (SELECT DISTINCT at, ms FROM users) WHERE ms > 1", "3|"},
        {"SELECT ms FROM (SELECT ms, rank() OVER (ORDER BY at) r FROM users) WHERE r = 5", "4|"},
        {"SELECT ms FROM users WHERE (at, ms) > ('2027-01-02 00:30', 2)", "3|4|"},
        {"SELECT ms FROM users WHERE (SELECT key, ms) = ('3', 3)", "3|"},
        {"SELECT count(*) FROM users WHERE at != 'never' AND at IS NOT NULL AND at > ''", "5|"},
        {"SELECT sum(ms) OVER (ORDER BY at ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM users",
         "0|1|3|5|7|"},
        {"SELECT count(*) OVER (ORDER BY ms RANGE BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM users "
         "WHERE at LIKE '2027-01%'",
         "2|3|3|3|2|"},
        {"SELECT count(*) FROM users WHERE CAST(at AS TEXT) < 'a'", "5|"},
        {"SELECT count(*) FROM users WHERE at COLLATE pyralog_bytes < 'a'", "5|"},
        {"SELECT count(*) FROM users WHERE upper('a') = 'a' || '' COLLATE NOCASE", "5|"},
        {"SELECT count(*) FROM users WHERE strftime('%s') + 0 > 1700000000", "5|"},
        {"SELECT unixepoch(max(at)) - unixepoch(min(at)) FROM users WHERE ms != 3", "45000|"},
        {"SELECT ms FROM users WHERE ms < 3 AND strftime('%Y-%m', at) = '2027-01'", "0|1|2|"},
    };
    struct fixture fixture;
    open_events(&fixture, false);

    for (size_t index = 0; index < COUNT_OF(cases); index++) {
        CHECK_TEXT(run(&fixture, cases[index][0]), cases[index][1]);
    }
    fixture_close(&fixture);
}

TEST(sql, compares_keys_by_their_bytes)
{
    struct fixture fixture;
    open_events(&fixture, true);
    put(&fixture, "2027-01-02", "{}");
    put(&fixture, "2027-01-02T00:00Z", "{}");

    CHECK_TEXT(run(&fixture, "SELECT key FROM users WHERE key = '2027-01-02'"), "2027-01-02|");
    check_plan(&fixture, "ms FROM users WHERE key GLOB '2027-01-02T*'",
               "key range for key >= ? and key < ?", 1);
    check_plan(&fixture, "key, ms FROM users ORDER BY 1 LIMIT 3", "full scan, limit", 3);
    CHECK_TEXT(run(&fixture, "CREATE TEMP TABLE days AS SELECT '2027-01-02 00:00' day"), "");
    CHECK_TEXT(run(&fixture, "SELECT count(*) FROM days CROSS JOIN users ON day = key"), "2|");
    fixture_close(&fixture);
}

/* Return the last column of the result of @query: its name, then its text in the last row. */
static const char *last_column(struct fixture *fixture, const char *query)
{
    const struct pyr_sql_result *result = &fixture->result;

    CHECK(!strstr(run(fixture, query), "PYR_ERR"));
    const struct pyr_sql_value *last =
        &result->values[result->row_count * result->column_count - 1];
    (void)snprintf(fixture->text, sizeof fixture->text, "%s=%s",
                   result->columns[result->column_count - 1].data,
                   last->type == PYR_SQL_TEXT ? last->data : "");
    return fixture->text;
}

TEST(sql, gives_select_star_the_fields_of_late_rows)
{
    static const char *const queries[] = {
        "SELECT * FROM users",
        "SELECT DISTINCT * FROM (SELECT * FROM users WHERE key > 'u998') ORDER BY key",
        "SELECT 1, b.* FROM users a JOIN users b USING (key) WHERE a.key >= 'v'",
        "SELECT * FROM everyone WHERE key = 'v'",
        "SELECT * FROM alias",
    };
    struct fixture fixture;
    char value[64];
    char expected[64];

    fixture_open(&fixture, &(struct pyr_sql_options){.result_bytes_max = 1 << 20,
                                                     .cache_bytes_max = 1 << 20});
    CHECK_TEXT(run(&fixture, "CREATE VIEW everyone AS SELECT * FROM users"), "");
    CHECK_TEXT(run(&fixture, "CREATE VIRTUAL TABLE alias USING users"), "");
    for (size_t index = 0; index < COUNT_OF(queries); index++) {
        (void)run(&fixture, queries[index]);
        (void)snprintf(value, sizeof value, "{\"late%zu\":\"x\"}", index);
        (void)snprintf(expected, sizeof expected, "late%zu=x", index);
        put(&fixture, "v", value);
        CHECK_TEXT(last_column(&fixture, queries[index]), expected);
    }
    put(&fixture, "v", "{\"copied\":\"x\"}");
    CHECK_TEXT(run(&fixture, "CREATE TEMP TABLE copy AS SELECT * FROM users"), "");
    CHECK_TEXT(run(&fixture, "SELECT count(*), max(copied) FROM copy"), "1001|x|");
    put(&fixture, "v", "{\"unlisted\":\"x\"}");
    CHECK_TEXT(run(&fixture, "CREATE VIRTUAL TABLE listed USING users(city, age)"), "");
    CHECK_TEXT(last_column(&fixture, "SELECT * FROM listed"), "age=");
    fixture_close(&fixture);
}

TEST(sql, gives_select_star_the_value_if_a_late_field_cannot_have_a_column)
{
    char many[8192];
    char long_name[1200];
    const char *const values[] = {"[1]",      "{\"key\":1}", "{\"CITY\":1}", "{\"home.zip\":1}",
                                  "{\"\":1}", many,          long_name};
    struct strbuf text = strbuf_of(many, sizeof many);
    struct fixture fixture;

    for (int number = 0; number < 600; number++) {
        strbuf_format(&text, "%c\"f%d\":1", number == 0 ? '{' : ',', number);
    }
    strbuf_put(&text, "}");
    (void)snprintf(long_name, sizeof long_name, "{\"%01100d\":1}", 0);
    fixture_open(&fixture, nullptr);
    for (size_t index = 0; index < COUNT_OF(values); index++) {
        CHECK_INT(pyr_sql_close(fixture.sql, nullptr), PYR_OK);
        CHECK_INT(pyr_sql_open(nullptr, nullptr, &fixture.sql, nullptr), PYR_OK);
        CHECK_INT(pyr_sql_add_table(fixture.sql, "users", fixture.kv, nullptr), PYR_OK);
        put(&fixture, "v", values[index]);
        CHECK(!strstr(run(&fixture, "SELECT * FROM users WHERE key = 'v'"), "PYR_ERR"));
        CHECK_TEXT(fixture.result.columns[1].data, "value");
        CHECK_TEXT(fixture.result.values[1].data, values[index]);
    }
    fixture_close(&fixture);
}
