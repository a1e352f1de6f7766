/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests adaptive compression: the savings threshold, the backoff and the counters.
 */
#include "base/prng.h"
#include "lib/case.h"
#include "record/adaptive_compress.h"
#include "record/compress.h"

TEST(adaptive, skips_small_batches)
{
    struct adaptive adaptive = {.backoff = 0};

    CHECK(!adaptive_should_try(&adaptive, 1023));
    CHECK(adaptive_should_try(&adaptive, 1024));
    CHECK_INT(adaptive.counters.batches, 2);
    CHECK_INT(adaptive.counters.tried, 0);
}

/* REC-7, at the exact boundary. */
TEST(adaptive, keeps_batches_that_save_an_eighth)
{
    struct adaptive adaptive = {.backoff = 0};

    CHECK(adaptive_should_try(&adaptive, 8000));
    CHECK(adaptive_record_attempt(&adaptive, 8000, 7000, 5));
    CHECK(adaptive_should_try(&adaptive, 8000));
    CHECK(!adaptive_record_attempt(&adaptive, 8000, 7001, 6));

    CHECK_INT(adaptive.counters.kept, 1);
    CHECK_INT(adaptive.counters.tried, 2);
    CHECK_INT(adaptive.counters.bytes_in, 16000);
    CHECK_INT(adaptive.counters.bytes_out, 15000);
    CHECK_INT(adaptive.counters.duration_ns, 11);
}

/* REC-7: the interval between attempts doubles up to 64, and one success resets it. */
TEST(adaptive, backs_off_until_a_batch_compresses)
{
    static const int gaps[] = {1, 2, 4, 8, 16, 32, 64, 64, 64};
    struct adaptive adaptive = {.backoff = 0};
    for (size_t index = 0; index < sizeof gaps / sizeof gaps[0]; index++) {
        int gap = 1;
        while (!adaptive_should_try(&adaptive, 5000)) {
            gap++;
        }
        CHECK_INT(gap, gaps[index]);
        CHECK(!adaptive_record_attempt(&adaptive, 5000, 0, 0));
    }
    while (!adaptive_should_try(&adaptive, 5000)) {
    }

    CHECK(adaptive_record_attempt(&adaptive, 5000, 100, 0));

    CHECK(adaptive_should_try(&adaptive, 5000));
    CHECK(!adaptive_record_attempt(&adaptive, 5000, 0, 0));
    CHECK(!adaptive_should_try(&adaptive, 5000));
    CHECK(adaptive_should_try(&adaptive, 5000)); /* Back at 1 in 2. */
}

/* With the real compressor: random data exceeds the output limit, and text is kept. */
TEST(adaptive, distinguishes_random_data_from_text)
{
    static uint8_t noise[20000];
    static uint8_t text[20000];
    static uint8_t out[20000];
    struct prng prng = prng_of(case_seed(4), 0);
    prng_fill(&prng, (struct bytes_mut){noise, sizeof noise});
    memset(text, 'a', sizeof text);
    struct bytes_mut workspace = {malloc(compress_encode_workspace_bytes()),
                                  compress_encode_workspace_bytes()};
    CHECK(workspace.data);
    struct bytes_mut space = {out, adaptive_output_limit(sizeof noise)};
    struct adaptive adaptive = {.backoff = 0};
    size_t bytes = 0;

    CHECK(adaptive_should_try(&adaptive, sizeof noise));
    bytes =
        compress_records(BATCH_CODEC_LZ4, (struct bytes){noise, sizeof noise}, workspace, space);
    CHECK(bytes == 0);
    CHECK(!adaptive_record_attempt(&adaptive, sizeof noise, bytes, 0));
    adaptive = (struct adaptive){.backoff = 0};
    CHECK(adaptive_should_try(&adaptive, sizeof text));
    bytes = compress_records(BATCH_CODEC_LZ4, (struct bytes){text, sizeof text}, workspace, space);
    CHECK(bytes > 0);
    CHECK(adaptive_record_attempt(&adaptive, sizeof text, bytes, 0));
    free(workspace.data);
}

/* Compress a few comparisons' worth of batches of random bytes below @alphabet, which repeat after
 * @period bytes. Check that they decompress, and return the codec of the last one. */
static enum batch_codec codec_after(struct adaptive *adaptive, unsigned alphabet, size_t period)
{
    static uint8_t input[8192], packed[sizeof input], output[sizeof input];
    static alignas(COMPRESS_WORKSPACE_ALIGNMENT) uint8_t memory[2 << 20];
    const struct bytes_mut workspace = {memory, adaptive_workspace_bytes(adaptive)};
    CHECK(workspace.count <= sizeof memory);
    uint32_t seed = 1;
    for (size_t at = 0; at < sizeof input; at++) {
        seed = seed * 1664525U + 1013904223U;
        input[at] = (uint8_t)(at < period ? (seed >> 24) % alphabet : input[at - period]);
    }
    enum batch_codec codec = BATCH_CODEC_NONE;
    for (int batch = 0; batch < 2 * ADAPTIVE_COMPARE_BATCHES; batch++) {
        codec = BATCH_CODEC_NONE;
        if (!adaptive_should_try(adaptive, sizeof input)) {
            continue;
        }
        size_t bytes =
            adaptive_compress(adaptive, (struct bytes){input, sizeof input}, workspace,
                              (struct bytes_mut){packed, adaptive_output_limit(sizeof input)});
        if (adaptive_record_attempt(adaptive, sizeof input, bytes, 0)) {
            codec = adaptive->codec;
            CHECK_INT(compress_decode(codec, (struct bytes){packed, bytes}, workspace,
                                      (struct bytes_mut){output, sizeof output}, &bytes, nullptr),
                      PYR_OK);
            CHECK_BYTES(output, input, sizeof input);
        }
    }
    return codec;
}

TEST(adaptive, auto_follows_the_data)
{
    struct adaptive adaptive = {.is_auto = true};
    bool has_zstd = compress_is_built_in(BATCH_CODEC_ZSTD);

    CHECK_INT(codec_after(&adaptive, 256, 2048), BATCH_CODEC_LZ4);
    CHECK_INT(codec_after(&adaptive, 16, 4096), has_zstd ? BATCH_CODEC_ZSTD : BATCH_CODEC_LZ4);
    CHECK_INT(codec_after(&adaptive, 1, 1), BATCH_CODEC_LZ4);
    CHECK_INT(codec_after(&adaptive, 256, SIZE_MAX), BATCH_CODEC_NONE);
    CHECK_INT(codec_after(&adaptive, 64, SIZE_MAX), has_zstd ? BATCH_CODEC_ZSTD : BATCH_CODEC_NONE);
    CHECK_INT(codec_after(&(struct adaptive){0}, 16, 4096), BATCH_CODEC_LZ4);
}
