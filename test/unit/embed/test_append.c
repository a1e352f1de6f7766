/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests single, batch, conditional and asynchronous appends, and their receipts under each sync
 * policy. Covers embed/append.c, embed/wait.c and record/public_record.c.
 */
#include <glob.h>
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#include "embed/log.h"
#include "embed_case.h"
#include "partition/shard/internal.h"

/* -- Record contents -- */

TEST(append, needs_a_key_in_a_compacted_log)
{
    struct pyr_log_options options = {0};
    options.is_compacted = true;
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);
    const struct pyr_record records[] = {{.key = ""}, {.value = "v", .value_bytes = 1}};
    struct pyr_error error;

    CHECK_INT(pyr_log_append_batch(log, records, 2, nullptr, &error), PYR_ERR_INVALID);

    CHECK(strstr(error.message, "record 1 has no key"));
    CHECK_OK(pyr_log_append(log, &records[0], nullptr, &error), error);
    CHECK_CLOSE(log);
}

TEST(append, distinguishes_null_from_empty)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    const struct pyr_record records[] = {
        {.key = nullptr, .value = nullptr},
        {.key = "", .key_bytes = 0, .value = "", .value_bytes = 0},
        {.key = "k", .key_bytes = 1, .value = nullptr},
        {.key = nullptr, .value = "v", .value_bytes = 1},
    };
    struct pyr_error error;
    for (size_t index = 0; index < 4; index++) {
        CHECK_OK(pyr_log_append(log, &records[index], nullptr, &error), error);
    }
    struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);

    for (size_t index = 0; index < 4; index++) {
        struct pyr_record record;
        CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);
        CHECK_INT(record.key == nullptr, records[index].key == nullptr);
        CHECK_INT(record.value == nullptr, records[index].value == nullptr);
        CHECK_INT(record.key_bytes, records[index].key_bytes);
        CHECK_INT(record.value_bytes, records[index].value_bytes);
        CHECK_INT(record.header_count, 0);
    }

    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

TEST(append, preserves_headers_and_timestamps)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    const struct pyr_header headers[] = {
        {.key = "trace", .key_bytes = 5, .value = "\0\xff", .value_bytes = 2},
        {.key = "none", .key_bytes = 4, .value = nullptr},
        {.key = "", .key_bytes = 0, .value = "", .value_bytes = 0},
    };
    const struct pyr_record given = {.timestamp_ms = 1234567890123,
                                     .key = "\0k\0",
                                     .key_bytes = 3,
                                     .value = "v",
                                     .value_bytes = 1,
                                     .headers = headers,
                                     .header_count = 3};
    struct pyr_error error;

    CHECK_OK(pyr_log_append(log, &given, nullptr, &error), error);

    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    CHECK_OK(pyr_reader_open(log, 0, &reader, &error), error);
    CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);
    CHECK_INT(record.timestamp_ms, given.timestamp_ms);
    CHECK_INT(record.key_bytes, 3);
    CHECK_BYTES(record.key, given.key, 3);
    CHECK_INT(record.header_count, 3);
    for (size_t index = 0; index < 3; index++) {
        CHECK_INT(record.headers[index].key_bytes, headers[index].key_bytes);
        CHECK_BYTES(record.headers[index].key, headers[index].key, headers[index].key_bytes);
        CHECK_INT(record.headers[index].value == nullptr, headers[index].value == nullptr);
        CHECK_INT(record.headers[index].value_bytes, headers[index].value_bytes);
    }
    CHECK_BYTES(record.headers[0].value, "\0\xff", 2);
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

TEST(append, uses_the_current_time_for_timestamp_0)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct timespec before;
    struct timespec after;
    CHECK_INT(clock_gettime(CLOCK_REALTIME, &before), 0);
    (void)embed_append(log, "now");
    CHECK_INT(clock_gettime(CLOCK_REALTIME, &after), 0);

    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    struct pyr_error error;
    CHECK_OK(pyr_reader_open(log, 0, &reader, &error), error);
    CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);

    CHECK(record.timestamp_ms >= before.tv_sec * 1000 + before.tv_nsec / 1000000);
    CHECK(record.timestamp_ms <= after.tv_sec * 1000 + after.tv_nsec / 1000000);
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* From an empty value to the maximum size, before and after a restart. */
TEST(append, accepts_records_of_every_length)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store_options store_options;
    embed_store_options(&store_options);
    store_options.wal_file_bytes = 32 << 20;
    struct pyr_log_options options = {0};
    options.store = &store_options;
    struct pyr_log *log = embed_open(dir, &options);
    const size_t lengths[] = {0, 1, 61, 4034, 4035, 4096, 65536, 1 << 20, (16 << 20) - 200};
    const size_t count = sizeof lengths / sizeof lengths[0];
    uint8_t *data = malloc(16 << 20);
    CHECK(data != nullptr);
    for (size_t index = 0; index < 16 << 20; index++) {
        data[index] = (uint8_t)(index * 31 + index / 251);
    }
    struct pyr_error error;
    for (size_t index = 0; index < count; index++) {
        struct pyr_record record = {.value = data, .value_bytes = lengths[index]};
        CHECK_OK(pyr_log_append(log, &record, nullptr, &error), error);
    }

    for (int start = 0; start < 2; start++) {
        struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
        for (size_t index = 0; index < count; index++) {
            struct pyr_record record;
            CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);
            CHECK_INT(record.value_bytes, lengths[index]);
            CHECK_INT(memcmp(record.value, data, lengths[index]), 0);
        }
        pyr_reader_close(reader);
        CHECK_CLOSE(log);
        log = embed_open(dir, &options);
    }

    CHECK_CLOSE(log);
    free(data);
}

/* -- Rejected appends -- */

/* A batch must fit in one WAL file, so small files lower the limit. Regression test: this used to
 * hang. */
TEST(append, rejects_a_batch_larger_than_a_wal_file)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    char *data = calloc(1, 2 << 20);
    CHECK(data != nullptr);
    const struct pyr_record large = {.value = data, .value_bytes = 1 << 20};
    const struct pyr_record fits = {.value = data, .value_bytes = 15 << 16};
    struct pyr_error error;

    CHECK_ERR(pyr_log_append(log, &large, nullptr, &error), PYR_ERR_TOO_LARGE, error);

    CHECK(strstr(error.message, "wal_file_bytes") != nullptr);
    CHECK_OK(pyr_log_append(log, &fits, nullptr, &error), error);
    free(data);
    CHECK_CLOSE(log);
}

/* Nothing is appended, and the receipt is not modified. */
TEST(append, rejects_invalid_records)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    const struct pyr_header header = {.key = nullptr, .key_bytes = 4};
    const struct pyr_header bad_value = {.key = "k", .key_bytes = 1, .value_bytes = 4};
    const struct pyr_record rows[] = {
        {.key = nullptr, .key_bytes = 1},        {.value = nullptr, .value_bytes = 1},
        {.headers = nullptr, .header_count = 1}, {.timestamp_ms = -1},
        {.headers = &header, .header_count = 1}, {.headers = &bad_value, .header_count = 1},
    };
    struct pyr_receipt receipt;
    memset(&receipt, 0x5a, sizeof receipt);
    const struct pyr_receipt untouched = receipt;
    struct pyr_error error;

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
        CHECK_ERR(pyr_log_append(log, &rows[index], &receipt, &error), PYR_ERR_INVALID, error);
    }
    CHECK_ERR(pyr_log_append(log, nullptr, &receipt, &error), PYR_ERR_INVALID, error);
    CHECK_ERR(pyr_log_append_batch(log, rows, 0, &receipt, &error), PYR_ERR_INVALID, error);
    CHECK_ERR(pyr_log_append_start(log, nullptr, 3, &receipt, &error), PYR_ERR_INVALID, error);

    CHECK_BYTES(&receipt, &untouched, sizeof receipt);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_end, 0);
    CHECK_CLOSE(log);
}

/* The whole append is rejected, and the log stays usable. */
TEST(append, rejects_batches_above_the_limit)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    char *data = calloc(1, 17 << 20);
    CHECK(data != nullptr);
    const struct pyr_record large = {.value = data, .value_bytes = 16 << 20};
    const struct pyr_record huge = {.value = data, .value_bytes = SIZE_MAX / 2};
    const struct pyr_record half = {.value = data, .value_bytes = 9 << 20};
    const struct pyr_record two[] = {half, half};
    const struct pyr_record wrapping[] = {huge, huge, huge};
    struct pyr_header *headers = calloc(100000, sizeof *headers);
    CHECK(headers != nullptr);
    for (size_t index = 0; index < 100000; index++) {
        headers[index] = (struct pyr_header){.key = "k", .key_bytes = 1};
    }
    const struct pyr_record many = {.headers = headers, .header_count = 100000};
    struct pyr_error error;

    CHECK_ERR(pyr_log_append(log, &large, nullptr, &error), PYR_ERR_TOO_LARGE, error);
    CHECK_ERR(pyr_log_append(log, &huge, nullptr, &error), PYR_ERR_TOO_LARGE, error);
    CHECK_ERR(pyr_log_append_batch(log, two, 2, nullptr, &error), PYR_ERR_TOO_LARGE, error);
    CHECK_ERR(pyr_log_append_batch(log, wrapping, 3, nullptr, &error), PYR_ERR_TOO_LARGE, error);
    CHECK_ERR(pyr_log_append(log, &many, nullptr, &error), PYR_ERR_TOO_LARGE, error);

    embed_append_numbered(log, 0, 3);
    embed_expect_numbered(log, 0, 3);
    free(headers);
    free(data);
    CHECK_CLOSE(log);
}

/* -- Batches -- */

TEST(append_batch, assigns_consecutive_offsets)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open(dir, nullptr);
    const struct pyr_record records[] = {embed_record("record 1"), embed_record("record 2"),
                                         embed_record("record 3")};
    struct pyr_receipt receipt;
    struct pyr_error error;
    embed_append_numbered(log, 0, 1);

    CHECK_OK(pyr_log_append_batch(log, records, 3, &receipt, &error), error);

    CHECK_INT(receipt.offset, 1);
    CHECK_INT(receipt.offset_end, 4);
    embed_append_numbered(log, 4, 1);
    embed_expect_numbered(log, 0, 5);
    CHECK_CLOSE(log);
    log = embed_open(dir, nullptr);
    embed_expect_numbered(log, 0, 5);
    CHECK_CLOSE(log);
}

TEST(append_batch, accepts_a_thousand_records)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);

    enum { COUNT = 1000 };
    static struct pyr_record records[COUNT];
    static char texts[COUNT][32];
    for (int index = 0; index < COUNT; index++) {
        (void)snprintf(texts[index], sizeof texts[index], "record %d", index);
        records[index] = embed_record(texts[index]);
    }
    struct pyr_receipt receipt;
    struct pyr_error error;

    CHECK_OK(pyr_log_append_batch(log, records, COUNT, &receipt, &error), error);

    CHECK_INT(receipt.offset_end, COUNT);
    embed_expect_numbered(log, 0, COUNT);
    CHECK_CLOSE(log);
}

/* -- Asynchronous appends -- */

TEST(append_start, is_durable_after_the_wait)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct pyr_receipt receipt = {0};
    struct pyr_error error;

    enum { COUNT = 500 };

    for (int index = 0; index < COUNT; index++) {
        char text[32];
        (void)snprintf(text, sizeof text, "record %d", index);
        struct pyr_record record = embed_record(text); /* The append copies the text. */
        CHECK_OK(pyr_log_append_start(log, &record, 1, &receipt, &error), error);
        CHECK_INT(receipt.offset, index);
        CHECK_INT(receipt.offset_end, index + 1);
    }

    CHECK_OK(pyr_log_wait(log, receipt.offset_end, -1, &error), error);

    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK(stat.offset_durable >= COUNT);
    CHECK_INT(stat.offset_committed, COUNT);
    embed_expect_numbered(log, 0, COUNT);
    CHECK_CLOSE(log);
}

TEST(append_start, becomes_durable_without_a_waiter)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct pyr_record record = embed_record("record 0");
    struct pyr_error error;
    CHECK_OK(pyr_log_append_start(log, &record, 1, nullptr, &error), error);

    struct pyr_log_stats stat = {0};
    for (int64_t waited_ms = 0; stat.offset_durable < 1 && waited_ms < HANG_TIMEOUT_MS;
         waited_ms++) {
        (void)usleep(1000);
        pyr_log_stat(log, &stat);
    }

    CHECK_INT(stat.offset_durable, 1);
    CHECK_CLOSE(log);
}

/* Start @count appends, wait for them, and return the number of WAL entries that they used. */
static uint64_t count_wal_entries(struct pyr_log *log, int count)
{
    struct wal_counters before;
    struct wal_counters after;
    struct pyr_receipt receipt = {0};
    struct pyr_record record = embed_record("shared");
    struct pyr_error error;
    store_lock(log->store);
    wal_counters(log->partition->shard->wal, &before);
    store_unlock(log->store);
    for (int index = 0; index < count; index++) {
        CHECK_OK(pyr_log_append_start(log, &record, 1, &receipt, &error), error);
    }
    CHECK_OK(pyr_log_wait(log, receipt.offset_end, -1, &error), error);
    store_lock(log->store);
    wal_counters(log->partition->shard->wal, &after);
    store_unlock(log->store);
    return after.entries - before.entries;
}

/* Without lingering, the first append would be flushed alone and every round would need two
 * flushes. A round in which this thread is descheduled may still need more than one. */
TEST(append_start, batches_pending_appends_into_one_flush)
{
    enum { ROUNDS = 200, COUNT = 16 };

    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    int shared = 0;
    for (int round = 0; round < ROUNDS; round++) {
        shared += count_wal_entries(log, COUNT) == 1;
    }
    CHECK(shared >= ROUNDS / 4);
    CHECK_CLOSE(log);
}

/* Such a wait would never end. */
TEST(append_start, wait_rejects_unassigned_offsets)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct pyr_error error;
    embed_append_numbered(log, 0, 2);

    CHECK_OK(pyr_log_wait(log, 0, 0, &error), error);
    CHECK_OK(pyr_log_wait(log, 2, 0, &error), error);
    CHECK_ERR(pyr_log_wait(log, 3, -1, &error), PYR_ERR_OUT_OF_RANGE, error);
    CHECK_OK(pyr_log_sync(log, &error), error);
    CHECK_CLOSE(log);
}

enum { FLOOD_RECORDS = 70, FLOOD_BYTES = 1 << 20 };

/* Append faster than the WAL can preallocate files. */
static void *flood(void *log)
{
    static const char data[FLOOD_BYTES];
    const struct pyr_record record = {.value = data, .value_bytes = sizeof data};
    for (int index = 0; index < FLOOD_RECORDS; index++) {
        CHECK_INT(pyr_log_append(log, &record, nullptr, nullptr), PYR_OK);
    }
    return nullptr;
}

/* The sync starts while a batch is still waiting for a WAL file. With the policy `os`, nothing else
 * would sync that batch, so this hangs unless the sync is reissued. */
TEST(append_sync, covers_batches_not_yet_in_the_wal)
{
    struct pyr_store_options store;
    embed_store_options(&store);
    store.wal_file_bytes = 64 << 20; /* Smaller files would be preallocated too quickly. */
    store.cache_bytes_max = 256 << 20;
    store.wal_files_max = 256; /* Avoid checkpoints, which would also sync. */
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_OS);
    options.store = &store;
    struct pyr_error error;
    struct pyr_log *log;
    CHECK_OK(pyr_log_open(embed_path(case_dir(), "data"), &options, &log, &error), error);
    pthread_t thread;
    CHECK_INT(pthread_create(&thread, nullptr, flood, log), 0);

    struct pyr_log_stats stat = {0};
    while (stat.offset_durable < FLOOD_RECORDS) {
        int64_t before = stat.offset_end;
        CHECK_OK(pyr_log_sync(log, &error), error);
        pyr_log_stat(log, &stat);
        CHECK(stat.offset_durable >= before);
    }

    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK_CLOSE(log);
}

TEST(append_start, blocks_while_the_cache_is_full)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_BATCH);
    struct pyr_log *log = embed_open(dir, &options);
    char *data = malloc(100000);
    CHECK(data != nullptr);
    memset(data, 'x', 100000);
    struct pyr_error error;

    enum { COUNT = 400 }; /* 40 MB through an 8 MB cache. */

    for (int index = 0; index < COUNT; index++) {
        struct pyr_record record = {.value = data, .value_bytes = 100000};
        CHECK_OK(pyr_log_append_start(log, &record, 1, nullptr, &error), error);
    }
    CHECK_OK(pyr_log_sync(log, &error), error);

    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_end, COUNT);
    CHECK_INT(stat.offset_durable, COUNT);
    CHECK_CLOSE(log);
    log = embed_open(dir, nullptr);
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_end, COUNT);
    CHECK_CLOSE(log);
    free(data);
}

/* -- Receipts -- */

TEST(receipt, reports_durable_with_sync_always)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);

    struct pyr_receipt receipt = embed_append(log, "x");

    CHECK_INT(receipt.offset, 0);
    CHECK_INT(receipt.offset_end, 1);
    CHECK_INT(receipt.replicas_in_memory, 1);
    CHECK_INT(receipt.replicas_durable, 1);
    CHECK(receipt.epoch >= 0);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_INT(stat.offset_durable, 1);
    CHECK_CLOSE(log);
}

/* The record becomes durable once the sync interval has passed. */
TEST(receipt, reports_in_memory_with_sync_batch)
{
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_BATCH);
    options.sync_interval_ms = 200;
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);

    struct pyr_receipt receipt = embed_append(log, "record 0");

    CHECK_INT(receipt.replicas_in_memory, 1);
    CHECK_INT(receipt.replicas_durable, 0);
    embed_expect_numbered(log, 0, 1); /* Readable before it is durable. */
    struct pyr_log_stats stat = {0};
    int64_t waited_ms = 0;
    for (; stat.offset_durable < 1 && waited_ms < HANG_TIMEOUT_MS; waited_ms++) {
        (void)usleep(1000);
        pyr_log_stat(log, &stat);
    }
    CHECK_INT(stat.offset_durable, 1);
    CHECK_CLOSE(log);
}

TEST(receipt, reports_in_memory_with_sync_os)
{
    for (int at_once = 0; at_once < 2; at_once++) {
        struct pyr_log_options options;
        embed_log_options(&options, PYR_SYNC_OS);
        options.write_through = at_once == 1;
        struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);

        struct pyr_receipt receipt = embed_append(log, "record 0");
        CHECK_INT(receipt.replicas_in_memory, 1);
        CHECK_INT(receipt.replicas_durable, 0);
        embed_expect_numbered(log, 0, 1);
        struct pyr_error error;
        CHECK_OK(pyr_log_sync(log, &error), error);

        struct pyr_log_stats stat;
        pyr_log_stat(log, &stat);
        CHECK_INT(stat.offset_durable, 1);
        CHECK_CLOSE(log);
    }
}

/* Retention by time writes the log's clock to the WAL, between the appends. */
TEST(write_through, works_with_retention_by_time)
{
    struct pyr_log_options options;
    embed_log_options(&options, PYR_SYNC_OS);
    options.write_through = true;
    options.segment_ms = 50;
    options.retention_ms = 100;
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);

    struct pyr_log_stats stat = {0};
    for (int64_t waited_ms = 0; stat.offset_first == 0; waited_ms += 10) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)embed_append(log, "record");
        (void)usleep(10000);
        pyr_log_stat(log, &stat);
    }
    CHECK_CLOSE(log);
}

/* -- Surviving kill -9 under the policies batch and os -- */

struct killed {
    const char *dir;
    struct pyr_log_options options;
    bool waits_for_wal; /* Whether the kill waits until the WAL file has the records. */
};

enum { KILLED_RECORDS = 40 };

/* This reads the first WAL file, because a call into the library might start the write. */
static bool wal_has_all_records(const char *dir)
{
    static char data[1 << 20];
    char text[PATH_BYTES_MAX];
    glob_t found;

    (void)snprintf(text, sizeof text, "%s/wal/*/*.wal", dir);
    CHECK_INT(glob(text, 0, nullptr, &found), 0);
    FILE *file = fopen(found.gl_pathv[0], "re");
    globfree(&found);
    CHECK(file);
    size_t bytes = fread(data, 1, sizeof data, file);
    (void)fclose(file);

    /* Flushes complete out of order, and replay ends at the first that is missing. */
    static const char zeros[BLOCK_BYTES];
    const char *unwritten = memmem(data, bytes, zeros, sizeof zeros);
    if (unwritten) {
        bytes = (size_t)(unwritten - data) + 1;
    }
    for (int number = 0; number < KILLED_RECORDS; number++) {
        (void)snprintf(text, sizeof text, "record %d", number);
        /* The zero byte after the value is the record's header count. */
        if (!memmem(data, bytes, text, strlen(text) + 1)) {
            return false;
        }
    }
    return true;
}

static void append_and_die(void *ctx)
{
    const struct killed *killed = ctx;
    struct pyr_log *log = embed_open(killed->dir, &killed->options);
    embed_append_numbered(log, 0, KILLED_RECORDS);
    for (int64_t waited_ms = 0; killed->waits_for_wal && waited_ms < HANG_TIMEOUT_MS; waited_ms++) {
        if (wal_has_all_records(killed->dir)) {
            break;
        }
        (void)usleep(1000);
    }
    (void)raise(SIGKILL);
}

static int64_t count_records_after_kill(struct killed *killed)
{
    pid_t child = 0;
    FILE *stream = embed_child(append_and_die, killed, &child);
    (void)embed_reap(child);
    (void)fclose(stream);
    struct pyr_log *log = embed_open(killed->dir, nullptr);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    embed_expect_numbered(log, 0, stat.offset_end);
    CHECK_CLOSE(log);
    return stat.offset_end;
}

TEST(policy_os, survives_kill_9_when_written_immediately)
{
    for (uint64_t round = 0; round < case_scale(10); round++) {
        struct killed killed = {.dir = embed_path(case_dir(), "data")};
        embed_log_options(&killed.options, PYR_SYNC_OS);
        killed.options.write_through = true;

        CHECK_INT(count_records_after_kill(&killed), KILLED_RECORDS);
    }
}

/* Records reach the kernel without a further call. */
TEST(policy_os, survives_kill_9_a_moment_later)
{
    struct killed killed = {.dir = embed_path(case_dir(), "data"), .waits_for_wal = true};
    embed_log_options(&killed.options, PYR_SYNC_OS);

    CHECK_INT(count_records_after_kill(&killed), KILLED_RECORDS);
}

TEST(policy_batch, survives_kill_9_after_the_interval)
{
    struct killed killed = {.dir = embed_path(case_dir(), "data"), .waits_for_wal = true};
    embed_log_options(&killed.options, PYR_SYNC_BATCH);
    killed.options.sync_interval_ms = 20;

    CHECK_INT(count_records_after_kill(&killed), KILLED_RECORDS);
}

/* -- Without the cache -- */

/* With the cache off, an append is acknowledged once it is written to its segment. */
TEST(cache_off, appends_and_reads)
{
    for (int on_write = 0; on_write < 2; on_write++) {
        const char *dir = embed_path(case_dir(), "data");
        struct pyr_store_options store_options;
        embed_store_options(&store_options);
        store_options.without_cache = true;
        struct pyr_log_options options = {0};
        options.sync_on_write = on_write == 1;
        options.store = &store_options;
        struct pyr_log *log = embed_open(dir, &options);

        embed_append_numbered(log, 0, 20);

        embed_expect_numbered(log, 0, 20);
        struct pyr_log_stats stat;
        pyr_log_stat(log, &stat);
        CHECK(stat.segment_bytes > 0);
        CHECK_CLOSE(log);
        log = embed_open(dir, nullptr);
        embed_expect_numbered(log, 0, 20);
        CHECK_CLOSE(log);
    }
}

/* -- Many threads -- */

enum { THREADS = 8, PER_THREAD = 200 };

struct appender {
    pthread_t thread;
    struct pyr_log *log;
    uint32_t number;
    enum pyr_err err;
    int64_t offsets[PER_THREAD];
};

/* Start an append of @record, and wait for it if @must_wait. */
static enum pyr_err append_started(struct pyr_log *log,
                                   const struct pyr_record *record,
                                   bool must_wait,
                                   struct pyr_receipt *ret_receipt)
{
    enum pyr_err err = pyr_log_append_start(log, record, 1, ret_receipt, nullptr);
    if (err == PYR_OK && must_wait) {
        err = pyr_log_wait(log, ret_receipt->offset_end, -1, nullptr);
    }
    return err;
}

/* Every seventh append is asynchronous, and every third is a batch of two. */
static void *append_many(void *ctx)
{
    struct appender *appender = ctx;
    for (uint32_t index = 0; index < PER_THREAD && appender->err == PYR_OK; index++) {
        const uint32_t words[2] = {appender->number, index};
        const struct pyr_record record = {.value = words, .value_bytes = sizeof words};
        const struct pyr_record two[2] = {record, record};
        struct pyr_receipt receipt = {0};
        if (index % 7 == 0) {
            appender->err = append_started(appender->log, &record, index % 2 == 0, &receipt);
        } else if (index % 3 == 0) {
            appender->err = pyr_log_append_batch(appender->log, two, 2, &receipt, nullptr);
        } else {
            appender->err = pyr_log_append(appender->log, &record, &receipt, nullptr);
        }
        appender->offsets[index] = receipt.offset;
    }
    return nullptr;
}

/* Check that each record is at the offset in its receipt, and that each thread's records are in
 * order. */
static void check_order(struct pyr_log *log, const struct appender *appenders)
{
    uint32_t next[THREADS] = {0};
    bool is_second[THREADS] = {false};
    struct pyr_error error;
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    CHECK_OK(pyr_reader_open(log, PYR_READ_FIRST, &reader, &error), error);
    int64_t expected = 0;
    while (pyr_reader_next(reader, 0, &record, &error) == PYR_OK) {
        CHECK_INT(record.offset, expected++);
        uint32_t words[2];
        CHECK_INT(record.value_bytes, sizeof words);
        memcpy(words, record.value, sizeof words);
        CHECK(words[0] < THREADS);
        uint32_t number = words[0];
        CHECK_INT(words[1], next[number]);
        CHECK_INT(record.offset, appenders[number].offsets[words[1]] + is_second[number]);
        bool is_pair = words[1] % 7 != 0 && words[1] % 3 == 0;
        if (is_pair && !is_second[number]) {
            is_second[number] = true;
            continue;
        }
        is_second[number] = false;
        next[number]++;
    }
    CHECK_INT(error.code, PYR_ERR_TIMEOUT);
    for (size_t index = 0; index < THREADS; index++) {
        CHECK_INT(next[index], PER_THREAD);
    }
    pyr_reader_close(reader);
}

/* Each record must be at the offset in its receipt, also after a restart. */
TEST(threads, append_concurrently_with_each_sync_policy)
{
    for (int policy = PYR_SYNC_ALWAYS; policy <= PYR_SYNC_OS; policy++) {
        const char *dir = embed_path(case_dir(), "data");
        struct pyr_log_options options;
        embed_log_options(&options, (enum pyr_sync)policy);
        struct pyr_log *log = embed_open(dir, &options);
        static struct appender appenders[THREADS];
        for (uint32_t index = 0; index < THREADS; index++) {
            appenders[index] = (struct appender){.log = log, .number = index};
            CHECK_INT(
                pthread_create(&appenders[index].thread, nullptr, append_many, &appenders[index]),
                0);
        }
        for (size_t index = 0; index < THREADS; index++) {
            CHECK_INT(pthread_join(appenders[index].thread, nullptr), 0);
            CHECK_INT(appenders[index].err, PYR_OK);
        }
        struct pyr_error error;
        CHECK_OK(pyr_log_sync(log, &error), error);

        check_order(log, appenders);
        CHECK_CLOSE(log);
        log = embed_open(dir, &options);
        check_order(log, appenders);
        CHECK_CLOSE(log);
    }
}

/* -- Conditional appends -- */

/* Records in the open batch and from before a restart count, but clock records do not. */
TEST(append_if, requires_the_end_of_the_last_data_record)
{
    const char *dir = embed_path(case_dir(), "data");
    const struct pyr_record record = embed_record("x");
    struct pyr_log_options options;
    struct pyr_receipt first;
    struct pyr_receipt second;
    struct pyr_error error;
    embed_log_options(&options, PYR_SYNC_BATCH);
    options.retention_ms = 3600000;
    struct pyr_log *log = embed_open(dir, &options);

    CHECK_ERR(pyr_log_append_if(log, -1, &record, 1, nullptr, &error), PYR_ERR_INVALID, error);
    CHECK_ERR(pyr_log_append_if(log, 9, &record, 1, nullptr, &error), PYR_ERR_CONDITION, error);
    CHECK_OK(pyr_log_append_if(log, 0, &record, 1, &first, &error), error);
    CHECK_INT(first.offset, 0);
    CHECK_ERR(pyr_log_append_if(log, first.offset, &record, 1, nullptr, &error), PYR_ERR_CONDITION,
              error);
    CHECK_OK(pyr_log_append_if(log, first.offset_end, &record, 1, &second, &error), error);
    CHECK_CLOSE(log);
    log = embed_open(dir, &options);

    CHECK_ERR(pyr_log_append_if(log, first.offset_end, &record, 1, nullptr, &error),
              PYR_ERR_CONDITION, error);
    CHECK_OK(pyr_log_append_if(log, second.offset_end, &record, 1, nullptr, &error), error);
    CHECK_CLOSE(log);
}

enum { RACERS = 4, RACES = 200 };

/* Compete to append the record at each offset. */
static void *race(void *log)
{
    for (int64_t end = 0; end < RACES; end++) {
        char text[32];
        (void)snprintf(text, sizeof text, "record %" PRId64, end);
        const struct pyr_record record = embed_record(text);
        enum pyr_err err = pyr_log_append_if(log, end, &record, 1, nullptr, nullptr);
        if (err != PYR_OK && err != PYR_ERR_CONDITION) {
            break;
        }
    }
    return nullptr;
}

TEST(append_if, lets_exactly_one_concurrent_append_succeed)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    pthread_t threads[RACERS];

    for (int index = 0; index < RACERS; index++) {
        CHECK_INT(pthread_create(&threads[index], nullptr, race, log), 0);
    }
    for (int index = 0; index < RACERS; index++) {
        CHECK_INT(pthread_join(threads[index], nullptr), 0);
    }

    embed_expect_numbered(log, 0, RACES);
    CHECK_CLOSE(log);
}
