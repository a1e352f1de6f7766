/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests readers: positioning, seeking, tailing, reading by record and by batch, and decompression.
 * Covers embed/reader.c and embed/compress.c.
 */
#include <glob.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "embed_case.h"

/* -- Positioning -- */

TEST(reader, starts_at_any_offset)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open_numbered(dir, 40);

    for (int start = 0; start < 2; start++) {
        for (int64_t offset = 0; offset < 40; offset++) {
            struct pyr_reader *reader = embed_reader(log, offset);
            CHECK_INT(pyr_reader_position(reader).offset, offset);
            CHECK_INT(embed_next_offset(reader), offset);
            CHECK_INT(pyr_reader_position(reader).offset, offset + 1);
            pyr_reader_close(reader);
        }
        CHECK_CLOSE(log);
        log = embed_open(dir, nullptr);
    }

    CHECK_CLOSE(log);
}

/* Both in the cache and, after a restart, in a segment. */
TEST(reader, starts_inside_a_batch)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open(dir, nullptr);
    struct pyr_record records[10];
    char texts[10][16];
    for (int index = 0; index < 10; index++) {
        (void)snprintf(texts[index], sizeof texts[index], "record %d", index);
        records[index] = embed_record(texts[index]);
    }
    struct pyr_error error;
    CHECK_OK(pyr_log_append_batch(log, records, 10, nullptr, &error), error);

    for (int start = 0; start < 2; start++) {
        for (int64_t offset = 0; offset < 10; offset++) {
            embed_expect_numbered(log, offset, 10);
        }
        CHECK_CLOSE(log);
        log = embed_open(dir, nullptr);
    }

    CHECK_CLOSE(log);
}

TEST(reader, starts_at_read_first_and_read_end)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 5);
    struct pyr_reader *first = embed_reader(log, PYR_READ_FIRST);
    struct pyr_reader *end = embed_reader(log, PYR_READ_END);
    struct pyr_record record;
    struct pyr_error error;

    CHECK_INT(embed_next_offset(first), 0);
    CHECK_ERR(pyr_reader_next(end, 0, &record, &error), PYR_ERR_TIMEOUT, error);
    embed_append_numbered(log, 5, 1);
    CHECK_INT(embed_next_offset(end), 5);

    pyr_reader_close(first);
    pyr_reader_close(end);
    CHECK_CLOSE(log);
}

TEST(reader, waits_at_the_end_of_an_empty_log)
{
    struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), nullptr);
    struct pyr_record record;
    struct pyr_error error;
    const int64_t offsets[] = {PYR_READ_FIRST, PYR_READ_END, 0};

    for (size_t index = 0; index < 3; index++) {
        struct pyr_reader *reader = embed_reader(log, offsets[index]);
        CHECK_ERR(pyr_reader_next(reader, 0, &record, &error), PYR_ERR_TIMEOUT, error);
        CHECK_INT(pyr_reader_position(reader).offset, 0);
        pyr_reader_close(reader);
    }

    CHECK_CLOSE(log);
}

TEST(reader, rejects_offsets_outside_the_log)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 5);
    const int64_t offsets[] = {6, 1000000, INT64_MAX, -3, INT64_MIN};
    struct pyr_reader *kept = embed_reader(log, 2);

    for (size_t index = 0; index < sizeof offsets / sizeof offsets[0]; index++) {
        struct pyr_reader *reader = nullptr;
        struct pyr_error error;
        CHECK_ERR(pyr_reader_open(log, offsets[index], &reader, &error), PYR_ERR_OUT_OF_RANGE,
                  error);
        CHECK(reader == nullptr);
        CHECK_ERR(pyr_reader_seek(kept, offsets[index], &error), PYR_ERR_OUT_OF_RANGE, error);
    }

    CHECK_INT(embed_next_offset(kept), 2); /* A failed seek does not move the reader. */
    pyr_reader_close(kept);
    CHECK_CLOSE(log);
}

TEST(reader, seeks_both_ways)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 60);
    struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
    const int64_t offsets[] = {59, 0, 30, 31, 29, 59, 1, 58, 0};
    struct pyr_error error;

    for (size_t index = 0; index < sizeof offsets / sizeof offsets[0]; index++) {
        CHECK_OK(pyr_reader_seek(reader, offsets[index], &error), error);
        CHECK_INT(embed_next_offset(reader), offsets[index]);
    }
    CHECK_OK(pyr_reader_seek(reader, PYR_READ_END, &error), error);
    CHECK_INT(pyr_reader_position(reader).offset, 60);
    CHECK_OK(pyr_reader_seek(reader, PYR_READ_FIRST, &error), error);
    CHECK_INT(embed_next_offset(reader), 0);

    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* The reader must fail and name the file, instead of retrying forever. */
TEST(reader, fails_on_a_deleted_segment_file)
{
    const char *dir = embed_path(case_dir(), "data");
    CHECK_CLOSE(embed_open_numbered(dir, 40));
    struct pyr_log *log = embed_open(dir, nullptr);
    glob_t found;
    CHECK_INT(glob(embed_path(dir, "*-0/*.log"), 0, nullptr, &found), 0);
    CHECK(found.gl_pathc > 0);
    CHECK_INT(unlink(found.gl_pathv[0]), 0);
    globfree(&found);
    struct pyr_reader *reader = embed_reader(log, 0);

    struct pyr_record record;
    struct pyr_error error;
    CHECK_INT(pyr_reader_next(reader, HANG_TIMEOUT_MS, &record, &error), PYR_ERR_NOT_FOUND);
    CHECK(strstr(error.message, ".log"));

    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* Overwrite the log's only segment with garbage. */
static void corrupt_segment_file(const char *dir)
{
    glob_t found;
    CHECK_INT(glob(embed_path(dir, "*-0/*.log"), 0, nullptr, &found), 0);
    CHECK_INT(found.gl_pathc, 1);
    FILE *file = fopen(found.gl_pathv[0], "r+");
    CHECK(file != nullptr);
    CHECK_INT(fseek(file, 0, SEEK_END), 0);
    long left = ftell(file);
    CHECK_INT(fseek(file, 0, SEEK_SET), 0);
    while (left-- > 0) {
        CHECK_INT(fputc('x', file), 'x');
    }
    CHECK_INT(fclose(file), 0);
    globfree(&found);
}

/* A seek within the current run must not read from disk. The segment is corrupted to prove it. */
TEST(reader, seeks_within_the_current_run_without_io)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open(dir, nullptr);
    embed_append_large(log, 20);
    CHECK_CLOSE(log);
    case_forget_wal(dir);
    log = embed_open(dir, nullptr);
    struct pyr_reader *reader = embed_reader(log, 7);
    struct pyr_record record;
    struct pyr_error error;
    CHECK_INT(embed_next_offset(reader), 7);
    corrupt_segment_file(dir);

    CHECK_OK(pyr_reader_seek(reader, 7, &error), error);
    CHECK_INT(embed_next_offset(reader), 7);
    CHECK_OK(pyr_reader_seek(reader, 9, &error), error);
    CHECK_ERR(pyr_reader_next(reader, 0, &record, &error), PYR_ERR_CORRUPT, error);
    /* The reader stays before the corrupt data. */
    CHECK_INT(pyr_reader_position(reader).offset, 9);

    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

TEST(reader, reads_ahead_only_when_sequential)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open(dir, nullptr);
    embed_append_large(log, 400);
    CHECK_CLOSE(log);
    log = embed_open(dir, nullptr);
    struct pyr_reader *reader = embed_reader(log, 3);
    struct pyr_error error;

    for (int round = 0; round < 2; round++) {
        const void *data = nullptr;
        size_t count = 0;
        CHECK_OK(pyr_reader_next_bytes(reader, 0, &data, &count, &error), error);
        CHECK(count > 10000 && count < 20000);
        for (int turn = 0; turn < 6; turn++) {
            CHECK_OK(pyr_reader_next_bytes(reader, 0, &data, &count, &error), error);
        }
        CHECK(count > 900000);
        CHECK_OK(pyr_reader_seek(reader, 3, &error), error);
    }

    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* -- Returned data -- */

TEST(reader, keeps_a_record_valid_until_the_next_call)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 10);
    struct pyr_reader *reader = embed_reader(log, 3);
    struct pyr_record record;
    struct pyr_error error;
    CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);

    embed_append_large(log, 300);
    CHECK_OK(pyr_log_sync(log, &error), error);

    CHECK_INT(record.value_bytes, strlen("record 3")); /* EMB-5 */
    CHECK_BYTES(record.value, "record 3", strlen("record 3"));
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

TEST(reader, reads_across_segments)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log *log = embed_open_numbered(dir, 0);
    embed_append_large(log, 100);
    CHECK_CLOSE(log);
    for (int use_mmap = 0; use_mmap < 2; use_mmap++) {
        struct pyr_log_options options = {0};
        options.use_mmap = use_mmap == 1;
        options.segment_bytes = 64 << 10;
        log = embed_open(dir, &options);

        struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
        for (int64_t offset = 0; offset < 100; offset++) {
            CHECK_INT(embed_next_offset(reader), offset);
        }

        struct pyr_log_stats stat;
        pyr_log_stat(log, &stat);
        CHECK(stat.segments > 10);
        CHECK(stat.bytes > 1000000);
        CHECK(pyr_reader_position(reader).segment <= 100);
        pyr_reader_close(reader);
        CHECK_CLOSE(log);
    }
}

/* Byte 16 of each batch is Kafka's magic, 2. */
TEST(reader, returns_whole_batches_in_kafkas_format)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 7);
    struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
    struct pyr_error error;
    int64_t records = 0;

    while (records < 7) {
        const void *data = nullptr;
        size_t count = 0;
        CHECK_OK(pyr_reader_next_bytes(reader, 0, &data, &count, &error), error);
        const uint8_t *bytes = data;
        while (count > 0) {
            CHECK(count >= 61);
            CHECK_INT(bytes[16], 2);
            size_t batch = 12 + ((size_t)bytes[8] << 24 | (size_t)bytes[9] << 16 |
                                 (size_t)bytes[10] << 8 | bytes[11]);
            CHECK(batch <= count);
            CHECK_INT(bytes[7], records); /* The base offset's last byte. */
            records += bytes[60];         /* The record count's last byte. */
            bytes += batch;
            count -= batch;
        }
    }

    CHECK_INT(records, 7);
    const void *data = nullptr;
    size_t count = 0;
    CHECK_ERR(pyr_reader_next_bytes(reader, 0, &data, &count, &error), PYR_ERR_TIMEOUT, error);
    embed_append_numbered(log, 7, 1);
    CHECK_INT(embed_next_offset(reader), 7); /* Both read calls share one position. */
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* The batches must start with the one that contains the next record. */
TEST(reader, switches_from_records_to_batches)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 8);
    struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
    CHECK_INT(embed_next_offset(reader), 0);
    CHECK_INT(embed_next_offset(reader), 1);
    const void *data = nullptr;
    size_t count = 0;
    struct pyr_error error;

    CHECK_OK(pyr_reader_next_bytes(reader, 0, &data, &count, &error), error);

    CHECK_INT(((const uint8_t *)data)[7], 2);
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

TEST(reader, decompresses_batches)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_log_options options = {0};
    options.compression = PYR_COMPRESSION_LZ4;
    struct pyr_log *log = embed_open(dir, &options);

    enum { COUNT = 200 };
    static struct pyr_record records[COUNT];
    static char texts[COUNT][400];
    for (int index = 0; index < COUNT; index++) {
        memset(texts[index], 'a' + index % 3, sizeof texts[index] - 1);
        records[index] = embed_record(texts[index]);
    }
    struct pyr_error error;
    CHECK_OK(pyr_log_append_batch(log, records, COUNT, nullptr, &error), error);

    for (int start = 0; start < 2; start++) {
        struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
        for (int index = 0; index < COUNT; index++) {
            embed_expect(reader, index, texts[index]);
        }
        CHECK_OK(pyr_reader_seek(reader, 150, &error), error);
        embed_expect(reader, 150, texts[150]);
        struct pyr_log_stats stat;
        pyr_log_stat(log, &stat);
        CHECK(stat.segment_bytes < UINT64_C(100) * COUNT);
        pyr_reader_close(reader);
        CHECK_CLOSE(log);
        log = embed_open(dir, &options);
    }

    CHECK_CLOSE(log);
}

/* -- Tailing -- */

TEST(tail, times_out)
{
    struct pyr_log *log = embed_open_numbered(embed_path(case_dir(), "data"), 1);
    struct pyr_reader *reader = embed_reader(log, PYR_READ_END);
    struct timespec before;
    struct timespec after;
    struct pyr_record record;
    struct pyr_error error;

    CHECK_INT(clock_gettime(CLOCK_MONOTONIC, &before), 0);
    CHECK_ERR(pyr_reader_next(reader, 50, &record, &error), PYR_ERR_TIMEOUT, error);
    CHECK_INT(clock_gettime(CLOCK_MONOTONIC, &after), 0);

    int64_t waited_ms =
        (after.tv_sec - before.tv_sec) * 1000 + (after.tv_nsec - before.tv_nsec) / 1000000;
    CHECK(waited_ms >= 49);
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

enum { FOLLOWERS = 4, FOLLOWED = 300 };

struct follower {
    pthread_t thread;
    struct pyr_log *log;
    int64_t seen;
    bool is_wrong;
};

static void *follow(void *ctx)
{
    struct follower *follower = ctx;
    struct pyr_reader *reader = nullptr;
    if (pyr_reader_open(follower->log, 0, &reader, nullptr) != PYR_OK) {
        return nullptr;
    }
    while (follower->seen < FOLLOWED) {
        struct pyr_record record;
        if (pyr_reader_next(reader, HANG_TIMEOUT_MS, &record, nullptr) != PYR_OK) {
            break;
        }
        char text[32];
        int count = snprintf(text, sizeof text, "record %" PRId64, follower->seen);
        follower->is_wrong |= record.offset != follower->seen ||
                              record.value_bytes != (size_t)count ||
                              memcmp(record.value, text, (size_t)count) != 0;
        follower->seen++;
    }
    pyr_reader_close(reader);
    return nullptr;
}

TEST(tail, wakes_all_waiting_readers)
{
    for (int policy = PYR_SYNC_ALWAYS; policy <= PYR_SYNC_OS; policy++) {
        struct pyr_log_options options;
        embed_log_options(&options, (enum pyr_sync)policy);
        struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);
        struct follower followers[FOLLOWERS];
        for (size_t index = 0; index < FOLLOWERS; index++) {
            followers[index] = (struct follower){.log = log};
            CHECK_INT(pthread_create(&followers[index].thread, nullptr, follow, &followers[index]),
                      0);
        }

        embed_append_numbered(log, 0, FOLLOWED);

        for (size_t index = 0; index < FOLLOWERS; index++) {
            CHECK_INT(pthread_join(followers[index].thread, nullptr), 0);
            CHECK_INT(followers[index].seen, FOLLOWED);
            CHECK(!followers[index].is_wrong);
        }
        CHECK_CLOSE(log);
    }
}

static void *append_later(void *ctx)
{
    (void)usleep(20000);
    struct pyr_record record = {.value = "late", .value_bytes = 4};
    IGNORE_ERROR(pyr_log_append_start(ctx, &record, 1, nullptr, nullptr),
                 "the reader waits for the record");
    return nullptr;
}

/* No thread waits for the append itself, so the housekeeper must flush it. */
TEST(tail, wakes_for_an_asynchronous_append)
{
    for (int policy = PYR_SYNC_ALWAYS; policy <= PYR_SYNC_OS; policy++) {
        struct pyr_log_options options;
        embed_log_options(&options, (enum pyr_sync)policy);
        struct pyr_log *log = embed_open(embed_path(case_dir(), "data"), &options);
        struct pyr_reader *reader = embed_reader(log, PYR_READ_END);
        pthread_t thread;
        CHECK_INT(pthread_create(&thread, nullptr, append_later, log), 0);

        embed_expect(reader, 0, "late");

        CHECK_INT(pthread_join(thread, nullptr), 0);
        pyr_reader_close(reader);
        CHECK_CLOSE(log);
    }
}

/* -- Read your writes -- */

static struct pyr_log *lazy_open(enum pyr_sync sync)
{
    struct pyr_log_options options;
    embed_log_options(&options, sync);
    options.sync_interval_ms = 3600 * 1000; /* The sync timer never fires. */
    return embed_open(embed_path(case_dir(), "data"), &options);
}

/* EMB-6, for records that are still in the open batch. */
TEST(reader, sees_all_acknowledged_records)
{
    const enum pyr_sync policies[] = {PYR_SYNC_BATCH, PYR_SYNC_OS};

    for (size_t index = 0; index < 2; index++) {
        struct pyr_log *log = lazy_open(policies[index]);
        struct pyr_error error;
        struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
        for (int64_t number = 0; number < 100; number++) {
            struct pyr_record record;
            embed_append_numbered(log, number, 1);
            CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);
            CHECK_INT(record.offset, number);
        }
        pyr_reader_close(reader);
        CHECK_CLOSE(log);
    }
}

/* EMB-6, while the appends outrun the disk and fill the WAL. */
TEST(reader, sees_acknowledged_records_while_the_wal_is_full)
{
    struct pyr_log *log = lazy_open(PYR_SYNC_OS);
    struct pyr_error error;
    struct pyr_reader *reader = embed_reader(log, PYR_READ_FIRST);
    for (int64_t end = 5; end <= 2000; end += 5) {
        embed_append_large(log, 5);
        CHECK_OK(pyr_reader_seek(reader, PYR_READ_END, &error), error);
        CHECK_INT(pyr_reader_position(reader).offset, end);
    }
    pyr_reader_close(reader);
    CHECK_CLOSE(log);
}

/* EMB-6: PYR_READ_END, seeks and deletes all take the open batch into account. */
TEST(reader, positions_relative_to_acknowledged_records)
{
    struct pyr_log *log = lazy_open(PYR_SYNC_BATCH);
    struct pyr_error error;
    struct pyr_record record;
    struct pyr_reader *reader = nullptr;
    embed_append_numbered(log, 0, 3);
    CHECK_OK(pyr_reader_open(log, PYR_READ_END, &reader, &error), error);
    CHECK_INT(pyr_reader_position(reader).offset, 3);
    embed_append_numbered(log, 3, 3);
    CHECK_OK(pyr_reader_seek(reader, 5, &error), error);
    CHECK_OK(pyr_reader_next(reader, 0, &record, &error), error);
    CHECK_INT(record.offset, 5);
    pyr_reader_close(reader);

    embed_append_numbered(log, 6, 3);
    CHECK_OK(pyr_log_delete_before(log, 8, &error), error);
    embed_expect_numbered(log, 8, 9);
    CHECK_CLOSE(log);
}
