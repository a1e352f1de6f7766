/* SPDX-License-Identifier: Apache-2.0 */
/*
 * On-disk format compatibility: opens, verifies and appends to stores written by earlier builds.
 *
 * Each NAME.tar.gz holds two data directories, created with `test_compat --make DIR`. `closed` was
 * shut down cleanly. `killed` was not, so its last records are only in the WAL. Each has a
 * compressed log, a compacted log and a table. Record n of log k is computed from (k, n), so no
 * expected data is stored. For each release, add an archive and keep the old ones:
 *
 *     build/test/compat/test_compat --make /tmp/made
 *     tar -C /tmp/made -czf test/compat/NAME.tar.gz closed killed
 */
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "pyralog.h"

#include "lib/case.h"

enum {
    RECORDS = 400,
    MORE = 50,
    KEYS = 10,
    TABLE_LOG = 2,
    TABLE_SNAPSHOT_END = 2 * KEYS,
    TABLE_END = TABLE_SNAPSHOT_END + KEYS / 2, /* Half of the keys are newer than the snapshot. */
    VALUE_BYTES = 120,
    PATH_CAPACITY = 512,
};

/* -- Records -- */

struct made {
    char key[8];
    char value[VALUE_BYTES + 1];
};

static void make_record(int log, int64_t number, struct made *made, struct pyr_record *record)
{
    (void)snprintf(made->key, sizeof made->key, "k%d", (int)(number * 7 % KEYS));
    (void)snprintf(made->value, sizeof made->value, "%0100lld of log %d", (long long)number, log);
    *record = (struct pyr_record){.timestamp_ms = 1700000000000 + number,
                                  .key = made->key,
                                  .key_bytes = strlen(made->key),
                                  .value = made->value,
                                  .value_bytes = strlen(made->value)};
}

static struct pyr_log *log_open(struct pyr_store *store, int log)
{
    static const char *const topics[] = {"orders", "keys"};
    struct pyr_log_options options = {0};
    struct pyr_log *opened = nullptr;
    options.segment_bytes = 8 << 10;
    options.is_compacted = log == 1;
    options.compression = PYR_COMPRESSION_LZ4;
    assert_int_equal(pyr_store_open_log(store, topics[log], 0, &options, &opened, nullptr), PYR_OK);
    return opened;
}

static struct pyr_store *store_open(const char *dir)
{
    struct pyr_store_options options = {0};
    struct pyr_store *store = nullptr;
    struct pyr_error error = {0};
    options.wal_file_bytes = 64 << 10;
    options.wal_files_max = 4;
    options.max_buffer_time_ms = 20;
    if (pyr_store_open(dir, &options, &store, &error) != PYR_OK) {
        (void)printf("# %s\n", error.message);
    }
    assert_non_null(store);
    return store;
}

/* Append @count records starting at number @first, three per batch. */
static void records_append(struct pyr_log *log, int index, int64_t first, int64_t count)
{
    for (int64_t number = first; number < first + count; number += 3) {
        struct made made[3];
        struct pyr_record records[3];
        size_t batch = (size_t)(first + count - number < 3 ? first + count - number : 3);
        for (size_t at = 0; at < batch; at++) {
            make_record(index, number + (int64_t)at, &made[at], &records[at]);
        }
        struct pyr_receipt receipt;
        assert_int_equal(pyr_log_append_batch(log, records, batch, &receipt, nullptr), PYR_OK);
        assert_int_equal(receipt.offset, number);
    }
}

/* Verify every record of log @index, and that the newest record of each key is present. */
static void records_check(struct pyr_log *log, int index, int64_t end)
{
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    int64_t next = 0;
    int64_t newest[KEYS] = {0};
    assert_int_equal(pyr_reader_open(log, PYR_READ_FIRST, &reader, nullptr), PYR_OK);
    enum pyr_err err = pyr_reader_next(reader, 0, &record, nullptr);
    for (; err == PYR_OK; err = pyr_reader_next(reader, 0, &record, nullptr)) {
        struct made made;
        struct pyr_record expected;
        make_record(index, record.offset, &made, &expected);
        assert_true(index == 0 ? record.offset == next : record.offset >= next);
        assert_int_equal(record.timestamp_ms, expected.timestamp_ms);
        assert_int_equal(record.key_bytes, expected.key_bytes);
        assert_memory_equal(record.key, expected.key, expected.key_bytes);
        assert_int_equal(record.value_bytes, expected.value_bytes);
        assert_memory_equal(record.value, expected.value, expected.value_bytes);
        newest[record.offset * 7 % KEYS] = record.offset;
        next = record.offset + 1;
    }
    assert_int_equal(err, PYR_ERR_TIMEOUT);
    assert_int_equal(next, end);
    for (int64_t offset = end - KEYS; offset < end; offset++) {
        assert_int_equal(newest[offset * 7 % KEYS], offset);
    }
    pyr_reader_close(reader);
}

/* -- The table -- */

static struct pyr_kv *table_open(struct pyr_store *store)
{
    struct pyr_kv *table = nullptr;
    assert_int_equal(pyr_kv_open(store, "users", nullptr, &table, nullptr), PYR_OK);
    return table;
}

/* Put the records from number @first to @end. Each number becomes the version of its key. */
static void table_put(struct pyr_kv *table, int64_t first, int64_t end)
{
    for (int64_t number = first; number < end; number++) {
        struct made made;
        struct pyr_record record;
        make_record(TABLE_LOG, number, &made, &record);
        assert_int_equal(pyr_kv_put(table, record.key, record.key_bytes, record.value,
                                    record.value_bytes, nullptr),
                         PYR_OK);
    }
}

/* Verify the table, whose log ends at @end, and put one more record. */
static void table_check_and_extend(struct pyr_store *store, int64_t end)
{
    struct pyr_kv *table = table_open(store);
    struct pyr_kv_reader *reader = nullptr;
    struct pyr_kv_stats stat;

    CHECK_INT(pyr_kv_stat(table, 0, &stat, nullptr), PYR_OK);
    assert_true(stat.snapshot_version >= TABLE_SNAPSHOT_END);
    assert_int_equal(pyr_kv_reader_open(table, &reader, nullptr), PYR_OK);
    for (int64_t number = end - KEYS; number < end; number++) {
        struct made made;
        struct pyr_record expected;
        struct pyr_kv_entry entry;
        make_record(TABLE_LOG, number, &made, &expected);
        assert_int_equal(pyr_kv_get(reader, expected.key, expected.key_bytes, &entry, nullptr),
                         PYR_OK);
        assert_int_equal(entry.version, number);
        assert_int_equal(entry.value_bytes, expected.value_bytes);
        assert_memory_equal(entry.value, expected.value, expected.value_bytes);
    }
    pyr_kv_reader_close(reader);
    table_put(table, end, end + 1);
    CHECK_INT(pyr_kv_close(table, nullptr), PYR_OK);
}

/* -- Creating an archive -- */

/* Write half of the records and close cleanly, which leaves a checkpoint. Then reopen, wait for
 * compaction, and write the rest. */
static void dir_make(const char *dir, bool is_killed)
{
    for (int half = 0; half < 2; half++) {
        struct pyr_store *store = store_open(dir);
        struct pyr_log *logs[2] = {log_open(store, 0), log_open(store, 1)};
        (void)sleep(half == 0 ? 0 : 3);
        for (int index = 0; index < 2; index++) {
            records_append(logs[index], index, half * RECORDS / 2, RECORDS / 2);
        }
        struct pyr_kv *table = table_open(store);
        if (half == 0) {
            table_put(table, 0, TABLE_SNAPSHOT_END);
            assert_int_equal(pyr_kv_snapshot(table, nullptr), PYR_OK);
        } else {
            table_put(table, TABLE_SNAPSHOT_END, TABLE_END);
        }
        if (is_killed && half == 1) {
            _exit(0);
        }
        CHECK_INT(pyr_kv_close(table, nullptr), PYR_OK);
        CHECK_INT(pyr_log_close(logs[0], nullptr), PYR_OK);
        CHECK_INT(pyr_log_close(logs[1], nullptr), PYR_OK);
        CHECK_INT(pyr_store_close(store, nullptr), PYR_OK);
    }
}

/* Runs before main(): with --make DIR, create the two data directories and exit. */
__attribute__((constructor)) static void make_if_asked(int argc, char **argv)
{
    if (argc != 3 || strcmp(argv[1], "--make") != 0) {
        return;
    }
    char path[PATH_CAPACITY];
    (void)mkdir(argv[2], 0755);
    for (int is_killed = 0; is_killed < 2; is_killed++) {
        (void)snprintf(path, sizeof path, "%s/%s", argv[2], is_killed ? "killed" : "closed");
        pid_t child = fork();
        if (child == 0) {
            dir_make(path, is_killed);
            _exit(0);
        }
        int status = 0;
        (void)waitpid(child, &status, 0);
        if (status != 0) {
            _exit(1);
        }
    }
    _exit(0);
}

/* -- Verifying an archive -- */

/* Open the store at @path after @run_count earlier runs. Verify it, append to it, and verify it
 * again. */
static void verify_and_extend(const char *path, int64_t run_count, bool has_table)
{
    struct pyr_store *store = store_open(path);
    for (int index = 0; index < 2; index++) {
        struct pyr_log *log = log_open(store, index);
        records_check(log, index, RECORDS + run_count * MORE);
        records_append(log, index, RECORDS + run_count * MORE, MORE);
        records_check(log, index, RECORDS + (run_count + 1) * MORE);
        CHECK_INT(pyr_log_close(log, nullptr), PYR_OK);
    }
    if (has_table) {
        table_check_and_extend(store, TABLE_END + run_count);
    }
    CHECK_INT(pyr_store_close(store, nullptr), PYR_OK);
}

/* Extract @archive, then verify and extend both of its data directories. */
static void archive_check(const char *archive, bool has_table)
{
    static const char *const names[] = {"closed", "killed"};
    const char *dir = case_dir();
    char command[2 * PATH_CAPACITY];
    (void)snprintf(command, sizeof command, "tar -C '%s' -xzf '%s/%s'", dir, COMPAT_DIR, archive);
    assert_int_equal(system(command), 0);
    for (int which = 0; which < 2; which++) {
        char path[PATH_CAPACITY];
        (void)snprintf(path, sizeof path, "%s/%s", dir, names[which]);
        for (int64_t run_count = 0; run_count < 3; run_count++) {
            verify_and_extend(path, run_count, has_table);
        }
    }
}

TEST(compat, reads_and_extends_format_2)
{
    archive_check("format-2.tar.gz", false);
}

TEST(compat, reads_and_extends_a_store_of_0_2_0)
{
    archive_check("store-0.2.0.tar.gz", true);
}

TEST(compat, reads_and_extends_a_store_of_0_3_0)
{
    archive_check("store-0.3.0.tar.gz", true);
}

TEST(compat, reads_and_extends_a_store_of_0_4_0)
{
    archive_check("store-0.4.0.tar.gz", true);
}

TEST(compat, reads_and_extends_a_store_of_0_5_0)
{
    archive_check("store-0.5.0.tar.gz", true);
}
