/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests backups of open logs and tables.
 */
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "embed_case.h"

enum { CONCURRENT_RECORDS = 3000, VALUE_BYTES = 1000, ROUNDS = 200 };

static struct pyr_log *open_small(const char *dir)
{
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_OS);
    options.segment_bytes = 64 << 10;
    return embed_open(dir, &options);
}

static void expect_copy(const char *dir, int64_t first, int64_t end)
{
    struct pyr_log_stats stat;
    struct pyr_log *copy = embed_open(dir, nullptr);
    pyr_log_stat(copy, &stat);
    CHECK_INT(stat.offset_first, first);
    embed_expect_numbered(copy, first, end);
    CHECK_CLOSE(copy);
}

static void *append_many(void *log)
{
    embed_append_numbered(log, 100, CONCURRENT_RECORDS);
    return nullptr;
}

TEST(backup, follows_a_log_that_grows_and_loses_its_start)
{
    const char *backup = embed_path(case_dir(), "backup");
    struct pyr_log *log = open_small(embed_path(case_dir(), "data"));
    struct pyr_error error;
    pthread_t thread;
    embed_append_numbered(log, 0, 100);
    CHECK_OK(pyr_log_delete_before(log, 40, &error), error);
    CHECK_OK(pyr_log_backup(log, backup, &error), error);
    expect_copy(backup, 40, 100);

    CHECK_INT(pthread_create(&thread, nullptr, append_many, log), 0);
    CHECK_OK(pyr_log_backup(log, backup, &error), error);
    CHECK_INT(pthread_join(thread, nullptr), 0);
    embed_append_numbered(log, 100 + CONCURRENT_RECORDS, 50);
    CHECK_OK(pyr_log_delete_before(log, 110 + CONCURRENT_RECORDS, &error), error);
    CHECK_OK(pyr_log_backup(log, backup, &error), error);
    expect_copy(backup, 110 + CONCURRENT_RECORDS, 150 + CONCURRENT_RECORDS);
    CHECK_CLOSE(log);

    log = open_small(embed_path(case_dir(), "other"));
    embed_append_numbered(log, 0, 200 + CONCURRENT_RECORDS);
    CHECK_ERR(pyr_log_backup(log, backup, &error), PYR_ERR_FOREIGN, error);
    CHECK_CLOSE(log);
}

/* Return the offset of the second record of @log. */
static int64_t second_offset(struct pyr_log *log)
{
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    struct pyr_error error;
    CHECK_OK(pyr_reader_open(log, PYR_READ_FIRST, &reader, &error), error);
    CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);
    CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);
    pyr_reader_close(reader);
    return record.offset;
}

static void expect_key(struct pyr_kv_reader *reader, const char *key, int64_t version)
{
    struct pyr_kv_entry entry;
    struct pyr_error error;
    CHECK_OK(pyr_kv_get(reader, key, strlen(key), &entry, &error), error);
    CHECK_INT(entry.version, version);
}

TEST(backup, keeps_the_versions_of_a_compacted_table)
{
    static const char value[VALUE_BYTES] = {0};
    const char *backup = embed_path(case_dir(), "backup");
    const char *data = embed_path(case_dir(), "data");
    struct pyr_store *store = embed_open_store(data);
    struct pyr_kv_options options = {0};
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv *kv = nullptr;
    struct pyr_error error;
    options.sync = PYR_SYNC_OS;
    options.segment_bytes = 64 << 10;
    CHECK_OK(pyr_kv_open(store, "users", &options, &kv, &error), error);
    CHECK_OK(pyr_kv_put(kv, "cold", 4, "1", 1, &error), error);
    for (int round = 0; round < ROUNDS; round++) {
        CHECK_OK(pyr_kv_put(kv, "hot", 3, value, sizeof value, &error), error);
        CHECK_OK(pyr_log_sync(pyr_kv_log(kv), &error), error);
    }
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
    store = embed_open_store(data);
    CHECK_OK(pyr_kv_open(store, "users", &options, &kv, &error), error);
    for (int64_t waited_ms = 0; second_offset(pyr_kv_log(kv)) == 1; waited_ms += 10) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(10000);
    }
    CHECK_OK(pyr_log_backup(pyr_kv_log(kv), backup, &error), error);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);

    store = embed_open_store(backup);
    CHECK_OK(pyr_kv_open(store, "users", nullptr, &kv, &error), error);
    CHECK_OK(pyr_kv_put(kv, "new", 3, "1", 1, &error), error);
    CHECK_OK(pyr_kv_reader_open(kv, &reader, &error), error);
    expect_key(reader, "cold", 0);
    expect_key(reader, "hot", ROUNDS);
    expect_key(reader, "new", ROUNDS + 1);
    pyr_kv_reader_close(reader);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}
