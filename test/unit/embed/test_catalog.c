/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a store remembers what each log is, and that opening changes nothing (EMB-8).
 */
#include <unistd.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "embed/kv.h"
#include "embed_case.h"
#include "partition/shard/internal.h"

/* Enough overwrites that closing a table compacts them. */
enum { RECORDS = 600, KEYS = 10, VALUE_BYTES = 8000 };

struct fixture {
    const char *dir;
    struct pyr_store *store;
    struct pyr_log *log;
    struct pyr_kv *kv;
    struct pyr_error error;
};

static struct fixture start(void)
{
    const char *dir = case_dir();
    return (struct fixture){.dir = dir, .store = embed_open_store(embed_path(dir, "data"))};
}

static void restart(struct fixture *test)
{
    CHECK_CLOSE(test->store);
    test->store = embed_open_store(embed_path(test->dir, "data"));
}

static enum pyr_err open_log(struct fixture *test, struct pyr_log_options options)
{
    options.sync = PYR_SYNC_OS;
    return pyr_store_open_log(test->store, "a", 0, &options, &test->log, &test->error);
}

static enum pyr_err open_table(struct fixture *test, struct pyr_kv_options options)
{
    options.sync = PYR_SYNC_OS;
    return pyr_kv_open(test->store, "a", &options, &test->kv, &test->error);
}

/* Open the log or table "a" with the designated initializers that follow. */
#define OPEN_LOG(test, expected, ...) \
    CHECK_ERR(open_log(test, (struct pyr_log_options){__VA_ARGS__}), expected, (test)->error)
#define OPEN_TABLE(test, expected, ...) \
    CHECK_ERR(open_table(test, (struct pyr_kv_options){__VA_ARGS__}), expected, (test)->error)

static void write_keyed_log(struct fixture *test)
{
    static const char value[VALUE_BYTES];

    OPEN_LOG(test, PYR_OK);
    for (int number = 0; number < RECORDS; number++) {
        int key = number % KEYS;
        const struct pyr_record record = {.key = &key,
                                          .key_bytes = sizeof key,
                                          .value = value,
                                          .value_bytes = sizeof value};
        CHECK_OK(pyr_log_append(test->log, &record, nullptr, &test->error), test->error);
    }
    CHECK_CLOSE(test->log);
}

static int count_records(struct fixture *test)
{
    struct pyr_record record;
    int count = 0;

    OPEN_LOG(test, PYR_OK, .for_repair = true);
    struct pyr_reader *reader = embed_reader(test->log, PYR_READ_FIRST);
    while (pyr_reader_next(reader, 0, &record, nullptr) == PYR_OK) {
        count++;
    }
    pyr_reader_close(reader);
    CHECK_CLOSE(test->log);
    return count;
}

/* Make the store look as if @version had created it, and had left no definition. */
static void forget_definition(struct fixture *test, const char *version)
{
    CHECK_INT(unlink(embed_path(test->dir, "data/a-0/definition")), 0);
    (void)snprintf(test->store->dir.created_by, sizeof test->store->dir.created_by, "%s", version);
}

static void write_file(struct fixture *test, const char *name, const void *data, size_t bytes)
{
    FILE *file = fopen(embed_path(test->dir, name), "we");
    CHECK(file && fwrite(data, 1, bytes, file) == bytes && fclose(file) == 0);
}

TEST(catalog, a_log_does_not_open_as_a_table)
{
    struct fixture test = start();
    struct pyr_kv_names *names = nullptr;
    write_keyed_log(&test);
    restart(&test);

    OPEN_TABLE(&test, PYR_ERR_INVALID);
    CHECK(strstr(test.error.message, "is a plain log"));
    OPEN_TABLE(&test, PYR_ERR_INVALID, .replace_options = true);
    CHECK_ERR(pyr_kv_drop(test.store, "a", &test.error), PYR_ERR_INVALID, test.error);
    const char *path = embed_path(test.dir, "data");
    CHECK_INT(pyr_kv_open_read_only(path, "a", nullptr, &test.kv, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_kv_list(path, &names, nullptr), PYR_OK);
    CHECK_INT(names->count, 0);
    pyr_kv_list_free(names);
    CHECK_INT(count_records(&test), RECORDS);
    CHECK_CLOSE(test.store);
}

TEST(catalog, a_table_opens_as_a_log_only_for_repair)
{
    const struct pyr_record record = embed_record("x");
    struct fixture test = start();
    OPEN_TABLE(&test, PYR_OK);
    CHECK_OK(pyr_kv_put(test.kv, "k", 1, "v", 1, &test.error), test.error);
    CHECK_CLOSE(test.kv);
    restart(&test);

    OPEN_LOG(&test, PYR_ERR_INVALID, .retention_bytes = 1);
    CHECK(strstr(test.error.message, "is a table"));
    OPEN_LOG(&test, PYR_ERR_INVALID, .replace_options = true);
    OPEN_LOG(&test, PYR_OK, .for_repair = true, .retention_bytes = 1);
    CHECK_INT(test.log->partition->options.retention_bytes, 0);
    CHECK_INT(pyr_log_append(test.log, &record, nullptr, nullptr), PYR_ERR_INVALID);
    CHECK_INT(pyr_log_delete_before(test.log, 1, nullptr), PYR_ERR_INVALID);
    CHECK_OK(pyr_log_repair(test.log, nullptr, nullptr, &test.error), test.error);
    CHECK_CLOSE(test.log);
    OPEN_TABLE(&test, PYR_OK);
    CHECK_CLOSE(test.kv);
    CHECK_CLOSE(test.store);
}

TEST(catalog, options_change_only_with_replace_options)
{
    static const struct pyr_log_options others[] = {
        {.is_compacted = true},
        {.segment_bytes = 1 << 20},
        {.segment_ms = 1},
        {.retention_ms = 1},
        {.retention_ms = PYR_FOREVER},
        {.retention_bytes = 1},
        {.compaction.min_compaction_lag_ms = 1},
        {.compaction.max_compaction_lag_ms = 1},
        {.compaction.delete_retention_ms = 1},
        {.compaction.min_cleanable_dirty_ratio = 0.1},
    };
    struct fixture test = start();
    OPEN_LOG(&test, PYR_OK, .retention_ms = 5000000);
    CHECK_CLOSE(test.log);
    restart(&test);

    for (size_t index = 0; index < COUNT_OF(others); index++) {
        CHECK_ERR(open_log(&test, others[index]), PYR_ERR_INVALID, test.error);
        CHECK(strstr(test.error.message, "replace_options"));
    }
    OPEN_LOG(&test, PYR_OK, .retention_bytes = PYR_FOREVER, .segment_bytes = 1 << 30);
    CHECK_INT(test.log->partition->options.retention_ms, 5000000);
    CHECK_CLOSE(test.log);

    OPEN_LOG(&test, PYR_OK, .replace_options = true, .is_compacted = true);
    CHECK_CLOSE(test.log);
    CHECK_OK(pyr_store_delete_log(test.store, "a", 0, &test.error), test.error);
    CHECK_OK(pyr_store_restore_log(test.store, "a", 0, nullptr, &test.error), test.error);
    OPEN_LOG(&test, PYR_OK);
    CHECK_INT(test.log->partition->options.retention_ms, 0);
    CHECK(test.log->partition->options.is_compacted);
    CHECK_CLOSE(test.log);
    CHECK_CLOSE(test.store);
}

TEST(catalog, only_a_cache_keeps_its_memory_limit)
{
    struct fixture test = start();
    OPEN_TABLE(&test, PYR_OK, .is_cache = true, .memory_bytes_max = 64 << 20);
    CHECK_CLOSE(test.kv);

    OPEN_TABLE(&test, PYR_ERR_INVALID, .memory_bytes_max = 8 << 20);
    OPEN_TABLE(&test, PYR_ERR_INVALID, .cache_hit_percent = 50);
    OPEN_TABLE(&test, PYR_OK);
    CHECK(test.kv->is_cache && test.kv->memory_max == 64 << 20);
    CHECK_CLOSE(test.kv);

    OPEN_TABLE(&test, PYR_OK, .replace_options = true, .memory_bytes_max = 8 << 20);
    CHECK_CLOSE(test.kv);
    OPEN_TABLE(&test, PYR_ERR_INVALID, .is_cache = true);
    OPEN_TABLE(&test, PYR_OK, .memory_bytes_max = 16 << 20);
    CHECK(!test.kv->is_cache);
    CHECK_CLOSE(test.kv);
    CHECK_CLOSE(test.store);
}

TEST(catalog, a_damaged_definition_must_be_given_again)
{
    struct fixture test = start();
    OPEN_LOG(&test, PYR_OK);
    (void)embed_append(test.log, "kept");
    CHECK_CLOSE(test.log);
    write_file(&test, "data/a-0/definition", "rubbish", 7);

    OPEN_LOG(&test, PYR_ERR_CORRUPT);
    CHECK_INT(count_records(&test), 1);
    OPEN_LOG(&test, PYR_OK, .replace_options = true);
    CHECK_CLOSE(test.log);
    OPEN_LOG(&test, PYR_OK);
    CHECK_CLOSE(test.log);
    CHECK_CLOSE(test.store);
}

TEST(catalog, must_exist_and_drop)
{
    struct fixture test = start();
    struct pyr_kv_stats stats;
    OPEN_LOG(&test, PYR_ERR_NOT_FOUND, .must_exist = true);
    OPEN_LOG(&test, PYR_ERR_NOT_FOUND, .for_repair = true);
    OPEN_TABLE(&test, PYR_ERR_NOT_FOUND, .must_exist = true);
    CHECK_ERR(pyr_kv_drop(test.store, "a", &test.error), PYR_ERR_NOT_FOUND, test.error);
    const char *missing = embed_path(test.dir, "missing");
    const struct pyr_log_options must_exist = {.must_exist = true};
    CHECK_INT(pyr_log_open(missing, &must_exist, &test.log, nullptr), PYR_ERR_NOT_FOUND);
    CHECK(access(missing, F_OK) != 0);

    OPEN_TABLE(&test, PYR_OK);
    CHECK_OK(pyr_kv_put(test.kv, "k", 1, "v", 1, &test.error), test.error);
    CHECK_OK(pyr_kv_snapshot(test.kv, &test.error), test.error);
    CHECK_ERR(pyr_kv_drop(test.store, "a", &test.error), PYR_ERR_LOCKED, test.error);
    CHECK_ERR(pyr_store_delete_log(test.store, "a", 0, &test.error), PYR_ERR_LOCKED, test.error);
    CHECK_CLOSE(test.kv);
    CHECK_OK(pyr_kv_drop(test.store, "a", &test.error), test.error);
    OPEN_TABLE(&test, PYR_ERR_NOT_FOUND, .must_exist = true);

    CHECK_OK(pyr_store_restore_log(test.store, "a", 0, nullptr, &test.error), test.error);
    OPEN_TABLE(&test, PYR_OK, .must_exist = true);
    CHECK_INT(pyr_kv_stat(test.kv, 0, &stats, nullptr), PYR_OK);
    CHECK_INT(stats.keys, 1);
    CHECK_CLOSE(test.kv);
    CHECK_OK(pyr_kv_drop(test.store, "a", &test.error), test.error);
    CHECK_INT(access(embed_path(test.dir, "data/a-0"), F_OK), -1);
    OPEN_LOG(&test, PYR_OK);
    CHECK_CLOSE(test.log);
    CHECK_CLOSE(test.store);
}

TEST(catalog, a_backup_has_the_same_kind_and_options)
{
    struct fixture test = start();
    const char *path = embed_path(test.dir, "backup");
    OPEN_LOG(&test, PYR_OK, .retention_ms = 5000000);
    (void)embed_append(test.log, "kept");
    CHECK_OK(pyr_log_backup(test.log, path, &test.error), test.error);
    CHECK_CLOSE(test.log);
    CHECK_CLOSE(test.store);

    test.store = embed_open_store(path);
    OPEN_TABLE(&test, PYR_ERR_INVALID, .replace_options = true);
    OPEN_LOG(&test, PYR_OK);
    CHECK_INT(test.log->partition->options.retention_ms, 5000000);
    CHECK_CLOSE(test.log);
    CHECK_CLOSE(test.store);
}

TEST(catalog, a_store_keeps_its_grace_period)
{
    struct pyr_store_options options;
    struct fixture test = start();
    CHECK_CLOSE(test.store);
    embed_store_options(&options);
    options.delete_grace_ms = 7 * INT64_C(86400000);
    CHECK_INT(pyr_store_open(embed_path(test.dir, "data"), &options, &test.store, nullptr), PYR_OK);

    restart(&test);

    CHECK_INT(test.store->shards[0]->options.delete_grace_ns / 1000000, options.delete_grace_ms);
    CHECK_INT(test.store->recovery.quarantined, 0);
    CHECK_CLOSE(test.store);
}

/* -- Stores of earlier versions -- */

TEST(catalog, a_log_of_0_5_0_takes_the_first_options_that_are_given)
{
    struct fixture test = start();
    OPEN_LOG(&test, PYR_OK);
    (void)embed_append(test.log, "kept");
    CHECK_CLOSE(test.log);
    forget_definition(&test, "0.5.0");

    OPEN_TABLE(&test, PYR_ERR_INVALID);
    OPEN_LOG(&test, PYR_OK);
    CHECK_CLOSE(test.log);
    OPEN_LOG(&test, PYR_OK, .retention_ms = 5000000);
    CHECK_CLOSE(test.log);
    OPEN_LOG(&test, PYR_ERR_INVALID, .retention_ms = 1);
    CHECK_CLOSE(test.store);
}

TEST(catalog, a_cache_of_0_5_0_evicts_nothing_until_it_is_opened_as_one)
{
    uint8_t file[12] = {'P', 'I', 'D', 'X', [8] = 1};
    struct fixture test = start();
    OPEN_TABLE(&test, PYR_OK);
    CHECK_CLOSE(test.kv);
    forget_definition(&test, "0.5.0");
    put_le32(file + 4, checksum_crc32c(0, (struct bytes){file + 8, 4}));
    write_file(&test, "data/a-0/table.indexes", file, sizeof file);

    OPEN_LOG(&test, PYR_ERR_INVALID);
    OPEN_TABLE(&test, PYR_OK);
    CHECK(!test.kv->is_cache);
    CHECK_CLOSE(test.kv);
    OPEN_TABLE(&test, PYR_OK, .is_cache = true);
    CHECK_CLOSE(test.kv);
    CHECK_CLOSE(test.store);
}

TEST(catalog, an_unmarked_log_of_0_4_0_becomes_a_table_at_its_first_write)
{
    struct fixture test = start();
    write_keyed_log(&test);
    forget_definition(&test, "0.4.0");

    OPEN_TABLE(&test, PYR_OK);
    CHECK_CLOSE(test.kv);
    CHECK_INT(count_records(&test), RECORDS);

    OPEN_TABLE(&test, PYR_OK);
    CHECK_OK(pyr_kv_put(test.kv, "k", 1, "v", 1, &test.error), test.error);
    CHECK_CLOSE(test.kv);
    OPEN_LOG(&test, PYR_ERR_INVALID);
    CHECK_INT(count_records(&test), KEYS + 1);
    CHECK_CLOSE(test.store);
}

TEST(catalog, a_log_that_is_open_for_repair_keeps_its_segment_size)
{
    struct fixture test = start();

    OPEN_LOG(&test, PYR_OK, .segment_bytes = 1 << 16, .retention_ms = 1);
    CHECK_CLOSE(test.log);

    OPEN_LOG(&test, PYR_OK, .for_repair = true);

    CHECK_INT(test.log->options.segment_bytes, 1 << 16);
    CHECK_INT(test.log->options.retention_ms, 0);
    CHECK_CLOSE(test.log);
    CHECK_CLOSE(test.store);
}
