/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests advancing the log start offset, deleting and restoring logs, and lookups by timestamp. Also
 * covers embed/find_time.c.
 */
#include <glob.h>
#include <pthread.h>
#include <unistd.h>

#include "embed_case.h"

/* -- Deleting -- */

TEST(delete_before, moves_the_start_and_frees_segments)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open_numbered(dir, 0);
    embed_append_large(log, 100);
    struct pyr_error error;
    CHECK_OK(pyr_log_sync(log, &error), error);
    CHECK_CLOSE(log);
    log = embed_open_numbered(dir, 0);
    struct pyr_log_stats before;
    pyr_log_stat(log, &before);

    CHECK_OK(pyr_log_delete_before(log, 57, &error), error);

    for (int start = 0; start < 2; start++) {
        struct pyr_log_stats stat;
        pyr_log_stat(log, &stat);
        CHECK_INT(stat.offset_first, 57);
        CHECK_INT(stat.offset_end, 100);
        /* The segment files are deleted in the background. */
        for (int64_t waited_ms = 0; stat.segments == before.segments; waited_ms++) {
            CHECK(waited_ms < HANG_TIMEOUT_MS);
            (void)usleep(1000);
            pyr_log_stat(log, &stat);
        }
        CHECK(stat.bytes < before.bytes);
        struct pyr_reader *reader = nullptr;
        CHECK_ERR(pyr_reader_open(log, 56, &reader, &error), PYR_ERR_OUT_OF_RANGE, error);
        reader = embed_reader(log, PYR_READ_FIRST);
        for (int64_t offset = 57; offset < 100; offset++) {
            CHECK_INT(embed_next_offset(reader), offset);
        }
        pyr_reader_close(reader);
        CHECK_CLOSE(log);
        log = embed_open_numbered(dir, 0);
    }

    CHECK_CLOSE(log);
}

/* The reader must get an error rather than silently skip ahead. */
TEST(delete_before, fails_a_reader_of_deleted_records)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 0);
    embed_append_large(log, 50);
    struct pyr_reader *reader = embed_reader(log, 5);
    struct pyr_error error;

    CHECK_OK(pyr_log_delete_before(log, 40, &error), error);

    struct pyr_record record;
    CHECK_ERR(pyr_reader_next(reader, 0, &record, &error), PYR_ERR_OUT_OF_RANGE, error);
    CHECK_OK(pyr_reader_seek(reader, PYR_READ_FIRST, &error), error);
    CHECK_INT(embed_next_offset(reader), 40);
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* Offsets continue from where they were. */
TEST(delete_before, may_empty_the_log)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open_numbered(dir, 10);
    struct pyr_error error;

    CHECK_OK(pyr_log_delete_before(log, 10, &error), error);
    CHECK_ERR(pyr_log_delete_before(log, 11, &error), PYR_ERR_OUT_OF_RANGE, error);
    /* Already deleted, so this is a no-op. */
    CHECK_OK(pyr_log_delete_before(log, 3, &error), error);

    CHECK_CLOSE(log);
    log = embed_open_numbered(dir, 0);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_first, 10);
    CHECK_INT(stat.offset_end, 10);
    embed_append_numbered(log, 10, 2);
    embed_expect_numbered(log, 10, 12);
    CHECK_CLOSE(log);
}

/* -- Lookup by timestamp -- */

TEST(find_time, finds_the_first_record_at_or_after)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open_numbered(dir, 0);
    embed_append_large(log, 60);
    struct pyr_error error;
    const int64_t rows[][2] = {{0, 0},        {1000000, 0},  {1000001, 1},  {1001000, 1},
                               {1030500, 31}, {1059000, 59}, {1059001, 60}, {INT64_MAX, 60}};

    for (int start = 0; start < 2; start++) {
        for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
            struct pyr_position position;
            CHECK_OK(pyr_log_find_time(log, rows[index][0], &position, &error), error);
            CHECK_INT(position.offset, rows[index][1]);
            CHECK(position.segment <= position.offset);
        }
        CHECK_CLOSE(log);
        log = embed_open_numbered(dir, 0);
    }

    CHECK_CLOSE(log);
}

/* -- Whole logs -- */

static struct pyr_log *open_orders(struct pyr_store *store)
{
    struct pyr_log *log = nullptr;
    struct pyr_error error;
    CHECK_OK(pyr_store_open_log(store, "orders", 0, nullptr, &log, &error), error);
    return log;
}

/* A reader that waits at the end of a log, and its result. */
struct waiting {
    struct pyr_reader *reader;
    enum pyr_err err;
};

static void *wait_at_end(void *ctx)
{
    struct waiting *waiting = ctx;
    struct pyr_record record;
    waiting->err = pyr_reader_next(waiting->reader, HANG_TIMEOUT_MS, &record, nullptr);
    return nullptr;
}

/* Open handles and blocked readers get an error, and a restore brings back all records, also after
 * a restart. */
TEST(delete_log, fails_open_handles_and_can_be_restored)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_log *log = open_orders(store);
    struct pyr_error error;
    embed_append_numbered(log, 0, 3000);
    struct pyr_reader *reader = embed_reader(log, PYR_READ_END);
    struct waiting waiting = {.reader = reader};
    pthread_t thread;
    CHECK_INT(pthread_create(&thread, nullptr, wait_at_end, &waiting), 0);
    (void)usleep(20000);

    CHECK_OK(pyr_store_delete_log(store, "orders", 0, &error), error);

    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK_INT(waiting.err, PYR_ERR_CLOSED);
    struct pyr_record record = embed_record("late");
    struct pyr_position position;
    CHECK_ERR(pyr_log_append(log, &record, nullptr, &error), PYR_ERR_CLOSED, error);
    CHECK(strstr(error.message, "was deleted"));
    CHECK_ERR(pyr_log_append_batch(log, &record, 1, nullptr, &error), PYR_ERR_CLOSED, error);
    CHECK_ERR(pyr_log_find_time(log, 1, &position, &error), PYR_ERR_CLOSED, error);
    CHECK_ERR(pyr_log_delete_before(log, 10, &error), PYR_ERR_CLOSED, error);
    CHECK_ERR(pyr_reader_next(reader, 0, &record, &error), PYR_ERR_CLOSED, error);
    CHECK_ERR(pyr_reader_seek(reader, 0, &error), PYR_ERR_CLOSED, error);
    CHECK_ERR(pyr_store_delete_log(store, "orders", 0, &error), PYR_ERR_NOT_FOUND, error);
    CHECK_OK(pyr_log_sync(log, &error), error); /* Succeeds, because no record was lost. */
    struct pyr_store_stats stat;
    pyr_store_stat(store, &stat);
    CHECK_INT(stat.logs, 0);
    CHECK_INT(stat.logs_deleted, 1);
    pyr_reader_close(reader);
    CHECK_CLOSE(log);

    for (int start = 0; start < 2; start++) {
        CHECK_OK(pyr_store_restore_log(store, "orders", 0, nullptr, &error), error);
        log = open_orders(store);
        embed_expect_numbered(log, 0, 3000);
        CHECK_OK(pyr_store_delete_log(store, "orders", 0, &error), error);
        CHECK_CLOSE(log);
        CHECK_CLOSE(store);
        store = embed_open_store(dir);
        pyr_store_stat(store, &stat);
        CHECK_INT(stat.logs_deleted, 1);
    }
    CHECK_CLOSE(store);
}

/* A restore must not replace the new log. */
TEST(delete_log, frees_the_name_for_a_new_log)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store *store = embed_open_store(dir);
    struct pyr_log *log = open_orders(store);
    struct pyr_error error;
    embed_append_numbered(log, 0, 100);
    CHECK_OK(pyr_store_delete_log(store, "orders", 0, &error), error);
    struct pyr_log *fresh = open_orders(store);
    embed_append_numbered(fresh, 0, 10);
    CHECK_CLOSE(log); /* Close the old handle while the new one is open. */

    CHECK_ERR(pyr_store_restore_log(store, "orders", 0, nullptr, &error), PYR_ERR_EXISTS, error);

    CHECK(strstr(error.message, "already exists"));
    CHECK_ERR(pyr_store_restore_log(store, "orders", 0, "12", &error), PYR_ERR_INVALID, error);
    CHECK_ERR(pyr_store_restore_log(store, "none", 0, nullptr, &error), PYR_ERR_NOT_FOUND, error);
    embed_expect_numbered(fresh, 0, 10);
    CHECK_CLOSE(fresh);
    CHECK_CLOSE(store);
    store = embed_open_store(dir);
    fresh = open_orders(store);
    embed_expect_numbered(fresh, 0, 10);
    CHECK_CLOSE(fresh);
    CHECK_CLOSE(store);
}

/* The directory is removed even if the store is idle. */
TEST(delete_log, removes_the_dir_after_the_grace_period)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store_options options;
    struct pyr_store *store = nullptr;
    struct pyr_error error;
    embed_store_options(&options);
    options.delete_grace_ms = 1;
    CHECK_OK(pyr_store_open(dir, &options, &store, &error), error);
    struct pyr_log *log = open_orders(store);
    embed_append_numbered(log, 0, 1000);

    CHECK_OK(pyr_store_delete_log(store, "orders", 0, &error), error);

    struct pyr_store_stats stat = {.logs_deleted = 1};
    for (int64_t waited_ms = 0; stat.logs_deleted > 0; waited_ms++) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(1000);
        pyr_store_stat(store, &stat);
    }
    glob_t found;
    CHECK_INT(glob(embed_path(dir, "orders-0*"), 0, nullptr, &found), GLOB_NOMATCH);
    CHECK_ERR(pyr_store_restore_log(store, "orders", 0, nullptr, &error), PYR_ERR_NOT_FOUND, error);
    CHECK_CLOSE(log);
    CHECK_CLOSE(store);
    store = embed_open_store(dir);
    pyr_store_stat(store, &stat);
    CHECK_INT(stat.logs, 0);
    CHECK_CLOSE(store);
}
