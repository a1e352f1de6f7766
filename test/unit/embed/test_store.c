/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a store's locking, waiting and waking, its statistics, and its background maintenance.
 *
 * Covers embed/store.c and embed/delete.c.
 */
#include <glob.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <unistd.h>

#include "embed_case.h"

enum { LOGS = 16, WRITERS = 4, ROUNDS = 60 };

/* Logs with different sync policies share one WAL, and none may starve another. */
TEST(store, serves_many_logs_and_threads)
{
    struct pyr_store *store = embed_open_store(embed_path(case_dir(), "data"));
    struct pyr_log *logs[LOGS];
    struct pyr_error error;
    for (int index = 0; index < LOGS; index++) {
        struct pyr_log_options options;
        embed_log_options(&options, (enum pyr_sync)(index % 3));
        CHECK_OK(pyr_store_open_log(store, "t", (uint32_t)index, &options, &logs[index], &error),
                 error);
        CHECK(pyr_log_store(logs[index]) == store);
    }
    embed_append_concurrently(logs, LOGS, WRITERS, ROUNDS);

    for (int index = 0; index < LOGS; index++) {
        CHECK_OK(pyr_log_sync(logs[index], &error), error);
        struct pyr_log_stats stat;
        pyr_log_stat(logs[index], &stat);
        CHECK_INT(stat.offset_end, WRITERS * ROUNDS);
        CHECK_INT(stat.offset_durable, WRITERS * ROUNDS);
        CHECK_INT(stat.offset_committed, WRITERS * ROUNDS);
        CHECK(!stat.has_failed);
        CHECK_CLOSE(logs[index]);
    }
    CHECK_CLOSE(store);
}

/* Polls with timeouts of 0 and 1 ms. Syncing an empty log is a no-op. */
TEST(store, honors_short_wait_timeouts)
{
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_ALWAYS);
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);
    struct pyr_error error;
    CHECK_OK(pyr_log_sync(log, &error), error);
    struct pyr_receipt receipt = {0};
    for (int index = 0; index < 200; index++) {
        struct pyr_record record = embed_record("x");
        CHECK_OK(pyr_log_append_start(log, &record, 1, &receipt, &error), error);
    }

    enum pyr_err err = PYR_ERR_TIMEOUT;
    int turns = 0;
    while (err == PYR_ERR_TIMEOUT && turns++ < 1000000) {
        err = pyr_log_wait(log, receipt.offset_end, turns % 2, &error);
    }

    CHECK_OK(err, error);
    CHECK_CLOSE(log);
}

struct impatient {
    pthread_t thread;
    struct pyr_log *log;
    atomic_bool *should_stop;
    enum pyr_err err;
};

/* Wait for @offset_end to become durable, with repeated timeouts of @slice_ms. */
static enum pyr_err wait_in_slices(struct pyr_log *log, int64_t offset_end, int64_t slice_ms)
{
    enum pyr_err err = PYR_ERR_TIMEOUT;
    while (err == PYR_ERR_TIMEOUT) {
        err = pyr_log_wait(log, offset_end, slice_ms, nullptr);
    }
    return err;
}

/* Start appends, and wait for each with timeouts of 0 or 1 ms. */
static void *append_impatiently(void *ctx)
{
    struct impatient *impatient = ctx;
    for (int index = 0; index < 100 && impatient->err == PYR_OK; index++) {
        struct pyr_receipt receipt = {0};
        const struct pyr_record record = {.value = "x", .value_bytes = 1};
        enum pyr_err err = pyr_log_append_start(impatient->log, &record, 1, &receipt, nullptr);
        if (err == PYR_OK || err == PYR_ERR_TIMEOUT) {
            err = wait_in_slices(impatient->log, receipt.offset_end, index % 2);
        }
        impatient->err = err;
    }
    return nullptr;
}

static void *read_impatiently(void *ctx)
{
    struct impatient *impatient = ctx;
    struct pyr_reader *reader = nullptr;
    impatient->err = pyr_reader_open(impatient->log, PYR_READ_FIRST, &reader, nullptr);
    while (impatient->err == PYR_OK && !atomic_load(impatient->should_stop)) {
        struct pyr_record record;
        enum pyr_err err = pyr_reader_next(reader, 1, &record, nullptr);
        impatient->err = err == PYR_ERR_TIMEOUT ? PYR_OK : err;
    }
    pyr_reader_close(reader);
    return nullptr;
}

/* A timeout that races with the completion must not lose a wakeup or hang (EMB-3). */
TEST(store, survives_waiters_that_time_out)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    atomic_bool should_stop = false;
    struct impatient threads[8];
    for (size_t index = 0; index < 8; index++) {
        threads[index] = (struct impatient){.log = log, .should_stop = &should_stop};
        CHECK_INT(pthread_create(&threads[index].thread, nullptr,
                                 index < 5 ? append_impatiently : read_impatiently,
                                 &threads[index]),
                  0);
    }

    for (size_t index = 0; index < 8; index++) {
        if (index == 5) {
            atomic_store(&should_stop, true);
        }
        CHECK_INT(pthread_join(threads[index].thread, nullptr), 0);
        CHECK_INT(threads[index].err, PYR_OK);
    }

    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_durable, 500);
    CHECK_CLOSE(log);
}

TEST(store, reports_log_statistics)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_first, 0);
    CHECK_INT(stat.offset_end, 0);
    CHECK_INT(stat.segment, 0);
    CHECK_INT(stat.segment_bytes, 0);

    embed_append_numbered(log, 0, 10);

    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_first, 0);
    CHECK_INT(stat.offset_end, 10);
    CHECK_INT(stat.offset_committed, 10);
    CHECK_INT(stat.offset_durable, 10);
    CHECK_INT(stat.segment, 0);
    CHECK(stat.segment_bytes >= UINT64_C(10) * 61); /* One header per batch, cached or not. */
    CHECK(!stat.has_failed);
    CHECK_CLOSE(log);
}

TEST(store, is_independent_of_other_stores)
{
    struct pyr_log *one = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct pyr_log *two = embed_open(embed_path(case_dir(), "data"), nullptr);

    embed_append_numbered(one, 0, 5);
    embed_append_numbered(two, 0, 3);
    CHECK_CLOSE(one);
    embed_append_numbered(two, 3, 3);

    embed_expect_numbered(two, 0, 6);
    CHECK_CLOSE(two);
}

/* -- Background maintenance -- */

/* Return the total size of the files in @dir that match @pattern. */
static int64_t bytes_of_files(const char *dir, const char *pattern)
{
    glob_t found;
    int error = glob(embed_path(dir, pattern), 0, nullptr, &found);
    CHECK(error == 0 || error == GLOB_NOMATCH);
    int64_t bytes = 0;
    for (size_t index = 0; error == 0 && index < found.gl_pathc; index++) {
        struct stat found_stat;
        /* The file may have been deleted since the glob. */
        bytes += stat(found.gl_pathv[index], &found_stat) == 0 ? (int64_t)found_stat.st_size : 0;
    }
    globfree(&found);
    return bytes;
}

/* Append @count records of one key to @log, without waiting for each. */
static void append_many(struct pyr_log *log, int count)
{
    struct pyr_error error;
    struct pyr_record record = embed_record("the only key has a value of forty bytes.");
    record.key = "k";
    record.key_bytes = 1;
    for (int number = 0; number < count; number++) {
        CHECK_OK(pyr_log_append_start(log, &record, 1, nullptr, &error), error);
    }
    CHECK_OK(pyr_log_sync(log, &error), error);
}

/* Open a table, write its only key @count times, and sync it. */
static struct pyr_kv *put_many(struct pyr_store *store, int count)
{
    struct pyr_kv_options options = {0};
    struct pyr_kv *kv = nullptr;
    struct pyr_error error;
    options.sync = PYR_SYNC_OS;
    options.segment_bytes = 32 << 10;
    CHECK_OK(pyr_kv_open(store, "keys", &options, &kv, &error), error);
    for (int number = 0; number < count; number++) {
        CHECK_OK(pyr_kv_put(kv, "k", 1, "the only key has a value of forty bytes.", 40, &error),
                 error);
    }
    CHECK_OK(pyr_log_sync(pyr_kv_log(kv), &error), error);
    return kv;
}

/* Check that the compacted table can be opened as of @version. If @is_from_disk is set (the log is
 * read from disk, not from the write cache), an earlier version must fail. */
static void check_as_of(struct pyr_kv *kv, int64_t version, bool is_from_disk)
{
    struct pyr_kv *view = nullptr;
    struct pyr_error error;
    CHECK_OK(pyr_kv_open_as_of(kv, 0, version, nullptr, &view, &error), error);
    struct pyr_kv_stats stat;
    CHECK_INT(pyr_kv_stat(view, 0, &stat, nullptr), PYR_OK);
    CHECK_INT(stat.keys, 1);
    CHECK_CLOSE(view);
    if (is_from_disk) {
        CHECK_ERR(pyr_kv_open_as_of(kv, 0, 100, nullptr, &view, &error), PYR_ERR_OUT_OF_RANGE,
                  error);
    }
}

/* Retention, rolling by age and compaction all run without any API call. This takes a second or
 * two, because logs are checked once a second. */
TEST(store, applies_a_size_limit_with_the_default_segment_size)
{
    static const uint8_t value[64 << 10];
    const struct pyr_record record = {.value = value, .value_bytes = sizeof value};
    struct pyr_log_options options = {0};
    struct pyr_error error;
    options.sync = PYR_SYNC_OS;
    options.retention_bytes = 1 << 20;
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);

    for (int count = 0; count < 64; count++) {
        CHECK_OK(pyr_log_append_start(log, &record, 1, nullptr, &error), error);
    }
    CHECK_OK(pyr_log_sync(log, &error), error);
    struct pyr_log_stats stat = {0};
    for (int64_t waited_ms = 0; stat.offset_first == 0; waited_ms += 10) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(10000);
        pyr_log_stat(log, &stat);
    }
    CHECK_CLOSE(log);
}

TEST(store, runs_retention_and_compaction_while_idle)
{
    char dir[256];
    (void)snprintf(dir, sizeof dir, "%s/data", case_dir());
    struct pyr_store_options store_options;
    struct pyr_store *store = nullptr;
    struct pyr_log_options options;
    struct pyr_error error;
    embed_store_options(&store_options);
    store_options.max_buffer_time_ms = 20;
    CHECK_OK(pyr_store_open(dir, &store_options, &store, &error), error);
    struct pyr_log *old = nullptr;
    embed_log_options(&options, PYR_SYNC_OS);
    options.segment_bytes = 32 << 10;
    options.segment_ms = 200;
    options.retention_ms = 500;
    CHECK_OK(pyr_store_open_log(store, "old", 0, &options, &old, &error), error);
    append_many(old, 4000);
    struct pyr_kv *kv = put_many(store, 4000);

    struct pyr_log_stats stat;
    /* The table's size limit allows for one active segment. */
    bool is_done = false;
    for (int64_t waited_ms = 0; !is_done; waited_ms += 10) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(10000);
        /* Leave out the empty active segment at offset 4000, which may be preallocated. */
        int64_t old_bytes = bytes_of_files(dir, "old-0/*0[0-3]???.log");
        int64_t keys_bytes = bytes_of_files(dir, "keys-0/*.log");
        /* Small files prove nothing until the records have reached them. Where the table's segments
         * start depends on timing, but the last one starts in the second half of the log. */
        bool is_written = bytes_of_files(dir, "old-0/*04000.digest") > 0 &&
                          bytes_of_files(dir, "keys-0/*0[234]???.log") > 0;
        is_done = is_written && old_bytes == 0 && keys_bytes < 70000;
    }

    pyr_log_stat(old, &stat);
    CHECK_INT(stat.offset_first, 4000);
    pyr_log_stat(pyr_kv_log(kv), &stat);
    CHECK_INT(stat.offset_end, 4000);
    check_as_of(kv, 4000, false);
    CHECK_CLOSE(old);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
    CHECK_OK(pyr_store_open(dir, &store_options, &store, &error), error);
    kv = put_many(store, 0);
    check_as_of(kv, 4000, true);
    CHECK_CLOSE(kv);
    CHECK_CLOSE(store);
}
