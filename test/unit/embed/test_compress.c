/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that an embedded log stores a batch compressed only if that saves space.
 */
#include "embed_case.h"

enum {
    ROUNDS = 50,
    BATCH_RECORDS = 100,
};

/* Fill @value with random bytes from @seed, or with one repeated byte if @seed is 0. Returns the
 * next seed. */
static uint32_t value_fill(char *value, size_t count, uint32_t seed)
{
    for (size_t byte = 0; byte < count; byte++) {
        seed = seed * 1664525u + (seed != 0 ? 1013904223u : 0u);
        value[byte] = (char)(seed != 0 ? seed >> 24 : 'a');
    }
    return seed;
}

/* Append batches of values made by value_fill, and return the size of the log. */
static uint64_t bytes_of_appends(const char *dir, enum pyr_compression compression, uint32_t seed)
{
    struct pyr_log_options options;
    struct pyr_error error;
    embed_log_options(&options, PYR_SYNC_OS);
    options.compression = compression;
    struct pyr_log *log = embed_open(dir, &options);
    static char values[BATCH_RECORDS][200];
    struct pyr_record records[BATCH_RECORDS];
    for (int round = 0; round < ROUNDS; round++) {
        for (int at = 0; at < BATCH_RECORDS; at++) {
            seed = value_fill(values[at], sizeof values[at], seed);
            records[at] =
                (struct pyr_record){.value = values[at], .value_bytes = sizeof values[at]};
        }
        CHECK_OK(pyr_log_append_batch(log, records, BATCH_RECORDS, nullptr, &error), error);
    }
    struct pyr_reader *reader = nullptr;
    struct pyr_record record;
    CHECK_OK(pyr_log_sync(log, &error), error);
    CHECK_OK(pyr_reader_open(log, PYR_READ_FIRST, &reader, &error), error);
    for (int64_t offset = 0; offset < (int64_t)ROUNDS * BATCH_RECORDS; offset++) {
        CHECK_OK(pyr_reader_next(reader, HANG_TIMEOUT_MS, &record, &error), error);
        CHECK_INT(record.offset, offset);
        CHECK_INT(record.value_bytes, sizeof values[0]);
    }
    CHECK_BYTES(record.value, values[BATCH_RECORDS - 1], sizeof values[0]);
    pyr_reader_close(reader);
    struct pyr_log_stats stat;
    pyr_log_stat(log, &stat);
    CHECK_CLOSE(log);
    bool is_tried = compression != PYR_COMPRESSION_NONE;
    CHECK_INT(stat.compress_input_bytes > 0, is_tried);
    CHECK_INT(stat.compress_ns > 0, is_tried);
    CHECK(seed == 0 ? stat.compress_output_bytes * 10 <= stat.compress_input_bytes
                    : stat.compress_output_bytes == stat.compress_input_bytes);
    return stat.segment_bytes;
}

TEST(compression, compresses_repetitive_values)
{
    uint64_t plain = bytes_of_appends(case_dir(), PYR_COMPRESSION_NONE, 0);

    uint64_t compressed = bytes_of_appends(case_dir(), PYR_COMPRESSION_LZ4, 0);

    CHECK(compressed * 10 < plain);
}

TEST(compression, stores_random_values_uncompressed)
{
    uint64_t plain = bytes_of_appends(case_dir(), PYR_COMPRESSION_NONE, 7);

    uint64_t compressed = bytes_of_appends(case_dir(), PYR_COMPRESSION_LZ4, 7);

    CHECK_INT(compressed, plain);
}
