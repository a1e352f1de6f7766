/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes SQL statements on a small embedded table, `users`.
 *
 * Each line of the input is a statement of one session. A line that starts with WHERE is a
 * condition instead, which must select the same rows whether or not the planner can see it.
 */
#include <ftw.h>
#include <stdio.h>

#include "pyralog.h"

#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"

#define SUMMARY "SELECT count(*) * 100000 + coalesce(sum(version * version), 0) FROM users WHERE "

enum {
    USERS = 40,
    STATEMENTS_MAX = 8,
    PARAMETERS_MAX = 5,
    PROGRESS_CALLS_MAX = 200,
    RESULT_BYTES_MAX = 64 << 10,
    SQLITE_BYTES_MAX = 4 << 20,
};

/* No statement can change the table, so all inputs share it. */
static struct {
    char dir[1024];
    struct pyr_store *store;
    struct pyr_kv *kv;
} table;

/* NOLINTNEXTLINE(readability-non-const-parameter): nftw's signature. */
static int remove_entry(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

static void table_remove(void)
{
    IGNORE_ERROR(pyr_kv_close(table.kv, nullptr), "the program is done with it");
    IGNORE_ERROR(pyr_store_close(table.store, nullptr), "the program is done with it");
    (void)nftw(table.dir, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

static void table_fill(void)
{
    static const char *const unusual[] = {
        "{\"city\":7,\"age\":\"old\",\"rare\":true}",
        "{\"city\":\"Z\\u00fcrich\",\"age\":-1.25e2,\"tags\":[1,\"a\"]}",
        "{\"city\":null,\"age\":20.5,\"home\":{\"street\":{\"name\":\"\"}}}",
        "{\"city\":\"\",\"age\":9007199254740993}"};

    for (size_t number = 0; number < USERS; number++) {
        char key[8];
        char plain[80];
        (void)snprintf(key, sizeof key, "u%02zu", number);
        (void)snprintf(plain, sizeof plain, "{\"city\":\"%s\",\"age\":%zu,\"home\":{\"zip\":%zu}}",
                       number % 10 == 0 ? "Oslo" : "Rome", number, number % 7);
        const char *value = number % 10 == 9 ? unusual[number / 10] : plain;
        ASSERT(pyr_kv_put(table.kv, key, strlen(key), value, strlen(value), nullptr) == PYR_OK);
    }
}

static void table_create(void)
{
    static const struct pyr_kv_index indexes[] = {
        {.name = "by_city", .kind = PYR_KV_INDEX_TEXT, .field = "city"},
        {.name = "by_age", .kind = PYR_KV_INDEX_NUMBER, .field = "age"}};
    const char *parent = getenv("TMPDIR");
    struct pyr_store_options store = {0};
    struct pyr_kv_options options = {0};

    store.wal_file_bytes = 1 << 20;
    store.wal_files_max = 4;
    store.cache_bytes_max = 8 << 20;
    store.backend = PYR_BACKEND_POSIX;
    options.sync = PYR_SYNC_OS;
    options.is_ordered = true;
    options.indexes = indexes;
    options.index_count = COUNT_OF(indexes);
    (void)snprintf(table.dir, sizeof table.dir, "%s/fuzz_sql.XXXXXX", parent ? parent : "/tmp");
    ASSERT(mkdtemp(table.dir) && atexit(table_remove) == 0);
    ASSERT(pyr_store_open(table.dir, &store, &table.store, nullptr) == PYR_OK);
    ASSERT(pyr_kv_open(table.store, "users", &options, &table.kv, nullptr) == PYR_OK);
    table_fill();
}

/* Cancel by the amount of work instead of by time, so that an input always does the same. */
static bool on_progress(void *ctx, uint64_t, uint64_t)
{
    uint32_t *calls = ctx;

    return ++*calls < PROGRESS_CALLS_MAX;
}

static void check_result(const struct pyr_sql_result *result)
{
    for (size_t index = 0; index < result->column_count; index++) {
        ASSERT(result->columns[index].type == PYR_SQL_TEXT);
    }
    for (size_t index = 0; index < result->row_count * result->column_count; index++) {
        const struct pyr_sql_value *value = &result->values[index];
        ASSERT(value->type < PYR_SQL_TEXT || value->data[value->bytes] == '\0');
    }
}

/* Run @text with one parameter for each question mark, and return whether that succeeded. */
static bool run(struct pyr_sql *sql, const char *text, struct pyr_sql_result *ret_result)
{
    static const struct pyr_sql_value parameters[PARAMETERS_MAX] = {
        {.type = PYR_SQL_INTEGER, .integer = 20},
        {.type = PYR_SQL_TEXT, .data = "Oslo", .bytes = 4},
        {.type = PYR_SQL_REAL, .real = 20.5},
        {.type = PYR_SQL_BLOB, .data = "u07", .bytes = 3},
        {.type = PYR_SQL_NULL}};
    struct pyr_sql_statement *statement = nullptr;
    struct pyr_error error = {.code = PYR_OK};
    size_t count = 0;

    for (const char *at = strchr(text, '?'); at; at = strchr(at + 1, '?')) {
        count++;
    }
    enum pyr_err err = pyr_sql_prepare(sql, text, &statement, &error);
    if (err == PYR_OK) {
        err =
            pyr_sql_execute(statement, parameters, MIN(count, PARAMETERS_MAX), ret_result, &error);
    }
    fuzz_check_error(err, &error);
    if (err == PYR_OK) {
        check_result(ret_result);
    }
    pyr_sql_finalize(statement);
    return err == PYR_OK;
}

static void try_condition(struct pyr_sql *sql, const char *condition)
{
    struct pyr_sql_result result;
    char *planned = nullptr;
    char *scanned = nullptr;

    ASSERT(asprintf(&planned, SUMMARY "%s", condition) > 0);
    ASSERT(asprintf(&scanned, SUMMARY "CASE WHEN %s THEN 1 END", condition) > 0);
    /* A comment or a second clause in the condition makes this statement malformed. */
    if (run(sql, scanned, &result) && result.row_count == 1) {
        int64_t expected = result.values[0].integer;
        ASSERT(!run(sql, planned, &result) || result.values[0].integer == expected);
    }
    free(planned);
    free(scanned);
}

static bool is_deterministic(const char *text)
{
    static const char *const words[] = {"random", "date", "time", "julianday", "unixepoch"};

    for (size_t index = 0; index < COUNT_OF(words); index++) {
        if (strcasestr(text, words[index])) {
            return false;
        }
    }
    return true;
}

static void try_line(struct pyr_sql *sql, struct bytes line)
{
    char *text = fuzz_copy(line);

    if (is_deterministic(text) && strncmp(text, "WHERE ", strlen("WHERE ")) == 0) {
        try_condition(sql, text + strlen("WHERE "));
    } else if (is_deterministic(text)) {
        (void)run(sql, text, &(struct pyr_sql_result){0});
    }
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    uint32_t progress_calls = 0;
    const struct pyr_sql_options options = {.result_bytes_max = RESULT_BYTES_MAX,
                                            .cache_bytes_max = RESULT_BYTES_MAX,
                                            .on_progress = on_progress,
                                            .ctx = &progress_calls};
    struct bytes rest = {data, count};
    struct pyr_sql *sql = nullptr;

    enum pyr_err err = pyr_sql_open(nullptr, &options, &sql, nullptr);
    if (err == PYR_ERR_UNSUPPORTED) { /* This build has no SQLite. */
        return 0;
    }
    ASSERT(err == PYR_OK);
    if (!table.kv) {
        table_create();
    }
    ASSERT(pyr_sql_add_table(sql, "users", table.kv, nullptr) == PYR_OK);
    ASSERT(pyr_sql_limit_memory(sql, SQLITE_BYTES_MAX, nullptr) == PYR_OK);
    pyr_sql_set_slow_threshold(sql, 0);
    for (int number = 0; number < STATEMENTS_MAX && rest.count > 0; number++) {
        try_line(sql, fuzz_take_until(&rest, '\n'));
    }
    IGNORE_ERROR(pyr_sql_close(sql, nullptr), "the program is done with it");
    return 0;
}
