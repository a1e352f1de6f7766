/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the background scrub on real files, through the public API. Also covers embed/stat.c.
 */
#include <fcntl.h>
#include <glob.h>
#include <unistd.h>

#include "embed_case.h"

/* Open a store in @dir that scrubs continuously. */
static struct pyr_store *open_scrubbing_store(const char *dir)
{
    struct pyr_store_options options;
    struct pyr_store *store = nullptr;
    struct pyr_error error;
    embed_store_options(&options);
    options.scrub_bytes_per_s = INT64_C(1) << 30;
    options.scrub_interval_ms = PYR_OFF;
    CHECK_OK(pyr_store_open(dir, &options, &store, &error), error);
    return store;
}

/* Wait for @count more scrub passes, and return the store's statistics. */
static struct pyr_store_stats wait_for_passes(struct pyr_store *store, uint64_t count)
{
    struct pyr_store_stats stat;
    pyr_store_stat(store, &stat);
    uint64_t goal = stat.scrub_passes + count;
    for (int64_t waited_ms = 0; stat.scrub_passes < goal; waited_ms++) {
        CHECK(waited_ms < HANG_TIMEOUT_MS);
        (void)usleep(1000);
        pyr_store_stat(store, &stat);
    }
    return stat;
}

/* Flip a bit in the log's second segment file. */
static void corrupt_segment_file(const char *dir)
{
    glob_t found;
    CHECK_INT(glob(embed_path(dir, "events-0/*.log"), 0, nullptr, &found), 0);
    CHECK(found.gl_pathc > 2);
    int file = open(found.gl_pathv[1], O_RDWR | O_CLOEXEC);
    CHECK(file >= 0);
    uint8_t byte = 0;
    CHECK_INT(pread(file, &byte, 1, 3000), 1);
    byte ^= 0x40;
    CHECK_INT(pwrite(file, &byte, 1, 3000), 1);
    CHECK_INT(fsync(file), 0);
    (void)close(file);
    globfree(&found);
}

/* The scrub finds and locates the corruption before any reader does, and appends keep working. */
TEST(scrub, reports_corrupt_segments)
{
    const char *dir = embed_path(case_dir(), "data");
    struct pyr_store *store = open_scrubbing_store(dir);
    struct pyr_log_options options;
    struct pyr_log *log = nullptr;
    struct pyr_error error;
    embed_log_options(&options, PYR_SYNC_OS);
    options.segment_bytes = 32 << 10;
    CHECK_OK(pyr_store_open_log(store, "events", 0, &options, &log, &error), error);
    embed_append_numbered(log, 0, 8000);
    CHECK_CLOSE(log);
    CHECK_CLOSE(store); /* Closing flushes everything to synced segments. */
    case_forget_wal(dir);
    store = open_scrubbing_store(dir);
    CHECK_OK(pyr_store_open_log(store, "events", 0, &options, &log, &error), error);
    struct pyr_store_stats clean = wait_for_passes(store, 2);
    CHECK_INT(clean.logs, 1);
    CHECK_INT(clean.scrub_corruptions + clean.scrub_errors, 0);
    CHECK_TEXT(clean.scrub_first_error, "");
    struct pyr_log_stats log_stat;
    pyr_log_stat(log, &log_stat);
    CHECK(log_stat.scrub_bytes >= log_stat.bytes);
    CHECK_INT(log_stat.corrupt_segment, -1);

    corrupt_segment_file(dir);
    struct pyr_store_stats stat = wait_for_passes(store, 2);

    CHECK(stat.scrub_corruptions >= 1);
    CHECK_INT(stat.scrub_errors, 0);
    CHECK(strstr(stat.scrub_first_error, "log 'events-0'") &&
          strstr(stat.scrub_first_error, ".log'"));
    pyr_log_stat(log, &log_stat);
    CHECK(log_stat.scrub_corruptions >= 1);
    CHECK(log_stat.corrupt_segment > 0);
    CHECK(log_stat.corrupt_offset >= log_stat.corrupt_segment);
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    CHECK_OK(pyr_reader_open(log, log_stat.corrupt_offset, &reader, &error), error);
    CHECK_ERR(pyr_reader_next(reader, HANG_TIMEOUT_MS, &record, &error), PYR_ERR_CORRUPT, error);
    pyr_reader_close(reader);
    embed_append_numbered(log, 8000, 10);
    CHECK_CLOSE(log);
    CHECK_CLOSE(store);
}

TEST(scrub, rejects_an_invalid_rate_or_interval)
{
    struct pyr_store_options options;
    struct pyr_store *store = nullptr;
    struct pyr_error error;
    embed_store_options(&options);
    options.scrub_bytes_per_s = 1;
    const char *dir = embed_path(case_dir(), "data");

    CHECK_ERR(pyr_store_open(dir, &options, &store, &error), PYR_ERR_INVALID, error);

    CHECK(strstr(error.message, "scrub_bytes_per_s"));
    options.scrub_bytes_per_s = PYR_OFF;
    options.scrub_interval_ms = INT64_MAX;
    CHECK_ERR(pyr_store_open(dir, &options, &store, &error), PYR_ERR_INVALID, error);
    CHECK(strstr(error.message, "scrub_interval_ms"));
}
