/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What does it cost a leader to validate a produced batch of 64 KiB, in one thread?
 *
 * Validation includes the checksum, so the difference between "checksum only" and "validated" is
 * the cost of decoding the records. The batch stays in the CPU cache, as it usually does when a
 * node has just received it.
 */
#include "base/limits.h"
#include "base/prng.h"
#include "common/bench.h"
#include "record/builder.h"
#include "record/compress.h"
#include "record/validate.h"

enum { BATCH_BYTES = 64 * 1024, ROUND_BATCHES = 100, SMALL_BYTES = 100, KEY_BYTES = 16 };

static _Alignas(COMPRESS_WORKSPACE_ALIGNMENT) uint8_t scratch[4 * BATCH_BYTES];

/* Build a batch of records whose values are half random and half zeros. */
static struct bytes build_batch(size_t value_bytes, bool is_compressed)
{
    static uint8_t plain[BATCH_BYTES];
    static uint8_t packed[2 * BATCH_BYTES];
    uint8_t value[KIB] = {0};
    struct prng prng = prng_of(1, 0);
    struct record record = {.timestamp = 1,
                            .key = {value, KEY_BYTES},
                            .value = {value, value_bytes}};
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){plain, sizeof plain});
    do {
        prng_fill(&prng, (struct bytes_mut){value, value_bytes / 2});
    } while (builder_add(&builder, &record, NULL) == PYR_OK);
    struct bytes batch = {plain, builder_seal(&builder, &BATCH_IDENTITY_NONE).count};
    if (!is_compressed) {
        return batch;
    }
    struct batch_header header;
    struct pyr_error error;
    struct bytes_mut out = {packed + BATCH_HEADER_BYTES, sizeof packed - BATCH_HEADER_BYTES};
    size_t bytes = 0;
    bench_must(batch_header_read(batch, &header, &error), &error, "read the header");
    bytes = compress_records(BATCH_CODEC_LZ4, batch_records(batch, &header),
                             (struct bytes_mut){scratch, sizeof scratch}, out);
    ASSERT(bytes > 0);
    header.attributes |= BATCH_CODEC_LZ4;
    batch_seal((struct bytes_mut){packed, BATCH_HEADER_BYTES + bytes}, &header);
    return (struct bytes){packed, BATCH_HEADER_BYTES + bytes};
}

static void measure(const char *name,
                    const struct bench_options *options,
                    struct bytes batch,
                    bool with_records)
{
    uint64_t limit_ns = (uint64_t)(options->seconds * 1e9);
    uint64_t count = 0;
    uint64_t spent_ns = 0;
    uint64_t start_ns = bench_begin();
    while (spent_ns < limit_ns) {
        for (int step = 0; step < ROUND_BATCHES; step++) {
            struct batch_validation validation;
            struct pyr_error error;
            bench_must(batch_validate_header(batch, &validation, &error), &error, "header");
            bench_must(with_records ? batch_validate_records(&validation, scratch, &error) : PYR_OK,
                       &error, "records");
            count += (uint64_t)validation.header.record_count;
        }
        spent_ns = bench_now_ns() - start_ns;
    }
    (void)bench_end(start_ns);
    bench_print(&(struct bench_result){.name = name,
                                       .value = bench_rate(count, spent_ns),
                                       .unit = "records/s"});
}

static void small_checksum(const char *name, const struct bench_options *options)
{
    measure(name, options, build_batch(SMALL_BYTES, false), false);
}

static void small_validated(const char *name, const struct bench_options *options)
{
    measure(name, options, build_batch(SMALL_BYTES, false), true);
}

static void large_checksum(const char *name, const struct bench_options *options)
{
    measure(name, options, build_batch(KIB, false), false);
}

static void large_validated(const char *name, const struct bench_options *options)
{
    measure(name, options, build_batch(KIB, false), true);
}

static void compressed_validated(const char *name, const struct bench_options *options)
{
    measure(name, options, build_batch(SMALL_BYTES, true), true);
}

int main(int argument_count, char **arguments)
{
    static const struct bench_case cases[] = {
        {"100-byte records, checksum only", small_checksum},
        {"100-byte records, validated", small_validated},
        {"1 KiB records, checksum only", large_checksum},
        {"1 KiB records, validated", large_validated},
        {"100-byte records in LZ4, validated", compressed_validated},
    };
    return bench_main(argument_count, arguments, cases, sizeof cases / sizeof cases[0]);
}
