/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests compression and decompression against each codec's reference library, and with
 * decompression bombs and corrupt input. Covers record/compress.c, record/codec_lz4.c,
 * record/codec_gzip.c, record/codec_snappy.c and record/codec_zstd.c.
 */
#include <lz4frame.h>
#include <xxhash.h>

#include "base/endian.h"
#include "base/limits.h"
#include "base/prng.h"
#include "lib/case.h"
#include "record/batch.h"
#include "record/builder.h"
#include "record/compress.h"
#include "record/golden.h"
#include "record/iterator.h"
#include "record/pack.h"

/* -- Helpers -- */

enum { GUARD_BYTES = 64, GUARD = 0xa7 };

/* Allocate a buffer followed by guard bytes, to detect overruns even without a sanitizer. */
static struct bytes_mut guarded(size_t count)
{
    struct bytes_mut memory = {.data = malloc(count + GUARD_BYTES), .count = count};
    CHECK(memory.data);
    memset(memory.data + count, GUARD, GUARD_BYTES);
    return memory;
}

static void guarded_free(struct bytes_mut memory)
{
    for (size_t index = 0; index < GUARD_BYTES; index++) {
        CHECK_INT(memory.data[memory.count + index], GUARD);
    }
    free(memory.data);
}

static struct bytes view(struct bytes_mut memory)
{
    return (struct bytes){.data = memory.data, .count = memory.count};
}

/* Generate repetitive data in which @noise_share of every 8 bytes are random. */
static struct bytes_mut text_make(size_t count, uint64_t seed, unsigned noise_share)
{
    struct bytes_mut text = {.data = malloc(count + 1), .count = count};
    CHECK(text.data);
    struct prng prng = prng_of(case_seed(seed), 0);
    for (size_t index = 0; index < count; index++) {
        bool is_noise = index < 64 || prng_below(&prng, 8) < noise_share;
        text.data[index] = is_noise ? (uint8_t)prng_next(&prng) : text.data[index - 64];
    }
    return text;
}

/* Decompress into a buffer of @capacity bytes and, on success, compare the result with
 * @expected. */
static enum pyr_err decompress(enum batch_codec codec,
                               struct bytes compressed,
                               size_t capacity,
                               struct bytes expected)
{
    struct bytes_mut out = guarded(capacity);
    struct bytes_mut workspace = guarded(compress_decode_workspace_bytes(codec));
    size_t bytes = 0;
    struct pyr_error error = {.message = ""};
    enum pyr_err err = compress_decode(codec, compressed, workspace, out, &bytes, &error);
    if (err == PYR_OK) {
        CHECK(bytes <= capacity);
        CHECK(bytes_equal((struct bytes){out.data, bytes}, expected));
    } else {
        CHECK_INT(bytes, 0);
        CHECK(strlen(error.message) > 0);
    }
    guarded_free(out);
    guarded_free(workspace);
    return err;
}

static const size_t sizes[] = {0, 1, 100, 4096, 65535, 65536, 65537, 200000, 5000000};

/* -- compress_decode -- */

/* Compress @text, and decompress it into buffers of the reported bound, the exact size, and one
 * byte less. */
static void round_trip(enum pack_format format, struct bytes_mut text)
{
    struct bytes_mut compressed = pack(format, view(text));
    enum batch_codec codec = (enum batch_codec)pack_codec(format);
    size_t capacity = 0;
    CHECK_INT(compress_decoded_bytes_max(codec, view(compressed), &capacity, nullptr), PYR_OK);
    CHECK(capacity >= text.count);
    CHECK_INT(decompress(codec, view(compressed), capacity, view(text)), PYR_OK);
    if (text.count > 1) {
        CHECK_INT(decompress(codec, view(compressed), text.count, view(text)), PYR_OK);
        CHECK_INT(decompress(codec, view(compressed), text.count - 1, view(text)),
                  PYR_ERR_TOO_LARGE);
    }
    free(compressed.data);
}

SLOW_TEST(compress_decode, decodes_the_output_of_each_reference_library)
{
    for (size_t nth = 0; nth < sizeof sizes / sizeof sizes[0]; nth++) {
        for (enum pack_format format = 0; format < PACK_FORMAT_COUNT; format++) {
            struct bytes_mut text = text_make(sizes[nth], nth, 2);

            round_trip(format, text);

            free(text.data);
        }
    }
}

TEST(compress_decode, reads_the_golden_batch)
{
    struct bytes data = {golden_batch_lz4, sizeof golden_batch_lz4};
    struct batch_header header;
    CHECK_INT(batch_header_read(data, &header, nullptr), PYR_OK);
    CHECK_INT(batch_verify(data, &header, nullptr), PYR_OK);
    uint8_t records[96];
    size_t bytes = 0;

    CHECK_INT(compress_decode(batch_codec(&header), batch_records(data, &header),
                              (struct bytes_mut){.data = nullptr},
                              (struct bytes_mut){records, sizeof records}, &bytes, nullptr),
              PYR_OK);

    CHECK_INT(bytes, 96);
    struct record_iter walk;
    record_iter_init(&walk, &header, (struct bytes){records, bytes});
    struct record_view record;
    char expected[] = "pyralog-pyralog-pyralog-0";
    while (record_iter_next(&walk, &record)) {
        CHECK(record_is_null(record.key));
        CHECK(bytes_equal(record.value, bytes_of_text(expected)));
        CHECK_INT(record.timestamp, GOLDEN_TIMESTAMP + record.offset);
        expected[sizeof expected - 2]++;
    }
    CHECK_INT(record_iter_end(&walk, nullptr), PYR_OK);
    CHECK_TEXT(expected, "pyralog-pyralog-pyralog-3");
}

TEST(compress_decode, rejects_trailing_and_missing_bytes)
{
    struct bytes_mut text = text_make(3000, 5, 2);
    for (enum pack_format format = 0; format < PACK_FORMAT_COUNT; format++) {
        struct bytes_mut compressed = pack(format, view(text));
        enum batch_codec codec = (enum batch_codec)pack_codec(format);
        struct bytes_mut longer = guarded(compressed.count + 1);
        memcpy(longer.data, compressed.data, compressed.count);
        longer.data[compressed.count] = 0;

        CHECK_INT(decompress(codec, view(longer), 200000, view(text)), PYR_ERR_CORRUPT);
        guarded_free(longer);
        longer = guarded(2 * compressed.count); /* Two valid frames. */
        memcpy(longer.data, compressed.data, compressed.count);
        memcpy(longer.data + compressed.count, compressed.data, compressed.count);
        CHECK_INT(decompress(codec, view(longer), 200000, view(text)), PYR_ERR_CORRUPT);
        for (size_t count = 0; count < compressed.count; count++) {
            /* Java's snappy format has no end mark, so truncation between blocks is detected only
             * by the batch's CRC and record count. */
            bool is_between = format == PACK_SNAPPY_JAVA && count == 16;
            uint8_t *cut = malloc(count + 1);
            CHECK(cut);
            memcpy(cut, compressed.data, count);
            enum pyr_err err =
                decompress(codec, (struct bytes){cut, count}, 200000,
                           is_between ? (struct bytes){.data = nullptr} : view(text));
            CHECK_INT(err, is_between ? PYR_OK : PYR_ERR_CORRUPT);
            free(cut);
        }
        guarded_free(longer);
        free(compressed.data);
    }
    free(text.data);
}

/* Decompress corrupt input, which may succeed or fail. */
static void decompress_corrupt(enum batch_codec codec,
                               struct bytes compressed,
                               struct bytes_mut workspace,
                               struct bytes_mut out)
{
    size_t bytes = 0;
    if (compress_decode(codec, compressed, workspace, out, &bytes, nullptr) == PYR_OK) {
        CHECK(bytes <= out.count);
    }
}

/* REC-6, checked by the guard bytes and the sanitizers. */
TEST(compress_decode, stays_in_bounds_for_every_flipped_bit)
{
    struct bytes_mut text = text_make(700, 9, 1);
    struct bytes_mut out = guarded(1000);
    for (enum pack_format format = 0; format < PACK_FORMAT_COUNT; format++) {
        struct bytes_mut compressed = pack(format, view(text));
        enum batch_codec codec = (enum batch_codec)pack_codec(format);
        struct bytes_mut workspace = guarded(compress_decode_workspace_bytes(codec));
        for (size_t bit = 0; bit < compressed.count * 8; bit++) {
            compressed.data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
            decompress_corrupt(codec, view(compressed), workspace, out);
            compressed.data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        }
        guarded_free(workspace);
        free(compressed.data);
    }
    guarded_free(out);
    free(text.data);
}

/* 200 MB of zeros compress to very little. A declared size is rejected up front, and an undeclared
 * one at the output limit. */
SLOW_TEST(compress_decode, refuses_bombs)
{
    struct bytes_mut zeros = {.data = calloc(1, 3 * (size_t)BATCH_DECOMPRESSED_BYTES_MAX),
                              .count = 3 * (size_t)BATCH_DECOMPRESSED_BYTES_MAX};
    CHECK(zeros.data);
    for (enum pack_format format = 0; format < PACK_FORMAT_COUNT; format++) {
        struct bytes_mut compressed = pack(format, view(zeros));
        enum batch_codec codec = (enum batch_codec)pack_codec(format);
        size_t capacity = 0;

        enum pyr_err err = compress_decoded_bytes_max(codec, view(compressed), &capacity, nullptr);

        bool is_declared =
            format != PACK_ZSTD_STREAM && format != PACK_LZ4_JAVA && format != PACK_LZ4_DEFAULTS;
        CHECK_INT(err, is_declared ? PYR_ERR_TOO_LARGE : PYR_OK);
        CHECK(is_declared || capacity == (size_t)BATCH_DECOMPRESSED_BYTES_MAX);
        CHECK_INT(decompress(codec, view(compressed), 1 << 20, view(zeros)), PYR_ERR_TOO_LARGE);
        free(compressed.data);
    }
    free(zeros.data);
}

/* Corrupts the content checksum (the last four bytes), and then the block checksum. */
TEST(compress_decode, verifies_lz4_checksums)
{
    struct bytes_mut text = text_make(3000, 5, 2);
    struct bytes_mut compressed = pack(PACK_LZ4_CHECKED, view(text));
    CHECK_INT(decompress(BATCH_CODEC_LZ4, view(compressed), 3000, view(text)), PYR_OK);

    compressed.data[compressed.count - 1] ^= 1;
    CHECK_INT(decompress(BATCH_CODEC_LZ4, view(compressed), 3000, view(text)), PYR_ERR_CORRUPT);
    compressed.data[compressed.count - 1] ^= 1;
    compressed.data[compressed.count - 9] ^= 1;
    CHECK_INT(decompress(BATCH_CODEC_LZ4, view(compressed), 3000, view(text)), PYR_ERR_CORRUPT);

    free(compressed.data);
    free(text.data);
}

/* A wrong declared size is reported as corruption, unless it exceeds the buffer. */
TEST(compress_decode, rejects_a_wrong_declared_length)
{
    struct bytes_mut text = text_make(3000, 5, 2);
    struct bytes_mut compressed = pack(PACK_LZ4_CHECKED, view(text));
    static const uint64_t declared[] = {0, 1, 2999, 3001, 100000, UINT64_MAX};
    for (size_t index = 0; index < sizeof declared / sizeof declared[0]; index++) {
        put_le64(compressed.data + 6, declared[index]);
        compressed.data[14] = (uint8_t)(XXH32(compressed.data + 4, 10, 0) >> 8);

        enum pyr_err err = decompress(BATCH_CODEC_LZ4, view(compressed), 200000, view(text));

        CHECK_INT(err, declared[index] > 200000 ? PYR_ERR_TOO_LARGE : PYR_ERR_CORRUPT);
    }
    free(compressed.data);
    free(text.data);
}

/* The header checksum is valid in each case. */
TEST(compress_decode, rejects_unsupported_frame_flags)
{
    static const struct {
        uint8_t flags;
        uint8_t descriptor;
        enum pyr_err expected;
    } cases[] = {
        {0x60, 0x40, PYR_OK},          {0x60, 0x30, PYR_ERR_CORRUPT}, {0x60, 0xc0, PYR_ERR_CORRUPT},
        {0x60, 0x41, PYR_ERR_CORRUPT}, {0x61, 0x40, PYR_ERR_CORRUPT}, {0x62, 0x40, PYR_ERR_CORRUPT},
        {0x20, 0x40, PYR_ERR_CORRUPT}, {0xa0, 0x40, PYR_ERR_CORRUPT}, {0x40, 0x70, PYR_OK},
    };
    struct bytes_mut text = text_make(3000, 5, 2);
    struct bytes_mut compressed = pack(PACK_LZ4_JAVA, view(text));
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        compressed.data[4] = cases[index].flags;
        compressed.data[5] = cases[index].descriptor;
        compressed.data[6] = (uint8_t)(XXH32(compressed.data + 4, 2, 0) >> 8);

        CHECK_INT(decompress(BATCH_CODEC_LZ4, view(compressed), 5000000, view(text)),
                  cases[index].expected);
    }
    free(compressed.data);
    free(text.data);
}

TEST(compress_decode, refuses_codecs_that_do_not_exist)
{
    for (int codec = 5; codec <= 7; codec++) {
        CHECK(!compress_is_built_in((enum batch_codec)codec));
        CHECK_INT(decompress((enum batch_codec)codec, bytes_of_text("x"), 10, bytes_of_text("x")),
                  PYR_ERR_UNSUPPORTED);
    }
    CHECK(compress_is_built_in(BATCH_CODEC_LZ4));
}

/* -- compress_records -- */

/* Both liblz4 and our decoder must accept the frames. They must use independent 64 KiB blocks (FLG
 * bit 5), which Kafka's Java client requires. */
TEST(compress_records, produces_frames_that_liblz4_decodes)
{
    for (size_t nth = 0; nth < sizeof sizes / sizeof sizes[0]; nth++) {
        for (unsigned noise_share = 0; noise_share <= 8; noise_share += 4) {
            struct bytes_mut text = text_make(sizes[nth], nth, noise_share);
            struct bytes_mut workspace = guarded(compress_encode_workspace_bytes());
            struct bytes_mut out = guarded(LZ4F_compressFrameBound(text.count, nullptr));
            size_t bytes = 0;

            bytes = compress_records(BATCH_CODEC_LZ4, view(text), workspace, out);
            CHECK(bytes > 0);

            CHECK_INT(out.data[4], text.count > 0 ? 0x68 : 0x60);
            CHECK_INT(out.data[5], 0x40);
            CHECK_INT(decompress(BATCH_CODEC_LZ4, (struct bytes){out.data, bytes}, text.count + 1,
                                 view(text)),
                      PYR_OK);
            struct bytes_mut back = guarded(text.count);
            LZ4F_dctx *decoder = nullptr;
            CHECK(!LZ4F_isError(LZ4F_createDecompressionContext(&decoder, LZ4F_VERSION)));
            size_t back_bytes = back.count;
            size_t taken = bytes;
            CHECK_INT(LZ4F_decompress(decoder, back.data, &back_bytes, out.data, &taken, nullptr),
                      0);
            CHECK_INT(taken, bytes);
            CHECK(bytes_equal((struct bytes){back.data, back_bytes}, view(text)));
            CHECK_INT(LZ4F_freeDecompressionContext(decoder), 0);
            guarded_free(back);
            guarded_free(out);
            guarded_free(workspace);
            free(text.data);
        }
    }
}

/* Compress into buffers of increasing size. There must be no overrun, and the same output once it
 * fits. */
static void compress_with_every_capacity(unsigned noise_share)
{
    struct bytes_mut text = text_make(70000, 3, noise_share);
    struct bytes_mut workspace = guarded(compress_encode_workspace_bytes());
    struct bytes_mut whole = guarded(LZ4F_compressFrameBound(text.count, nullptr));
    size_t needed = 0;
    needed = compress_records(BATCH_CODEC_LZ4, view(text), workspace, whole);
    CHECK(needed > 0);
    for (size_t capacity = 0; capacity <= needed + 100;
         capacity += capacity < 100 || capacity > needed - 200 ? 1 : 97) {
        struct bytes_mut out = guarded(capacity);
        size_t bytes = compress_records(BATCH_CODEC_LZ4, view(text), workspace, out);
        if (bytes > 0) {
            CHECK(bytes <= capacity);
            CHECK(bytes_equal((struct bytes){out.data, bytes}, (struct bytes){whole.data, needed}));
        } else {
            CHECK(capacity < needed);
        }
        guarded_free(out);
    }
    guarded_free(whole);
    guarded_free(workspace);
    free(text.data);
}

/* Adaptive compression relies on this to stop early. Random data takes the stored-block path. */
TEST(compress_records, stops_at_the_output_capacity)
{
    compress_with_every_capacity(4);
    compress_with_every_capacity(8);
}

/* -- compress_copy_batch -- */

/* Compress a batch of one record with @value, check the result, and return its size or 0. */
static size_t compress_one_record(enum batch_codec codec, struct bytes value)
{
    const struct batch_identity identity = {.producer_id = 7, .base_sequence = 9};
    struct bytes_mut memory = guarded(value.count + 1024);
    struct builder builder;
    builder_init(&builder, memory);
    CHECK_INT(builder_add(&builder, &(struct record){.value = value}, nullptr), PYR_OK);
    struct bytes batch = view(builder_seal(&builder, &identity));
    struct bytes_mut workspace = guarded(compress_copy_workspace_bytes(codec));
    struct bytes_mut out = guarded(batch.count);

    size_t bytes = compress_copy_batch(codec, batch, workspace, out);

    if (bytes > 0) {
        struct bytes copy = {out.data, bytes};
        struct batch_header header;
        CHECK(bytes < batch.count);
        CHECK_INT(batch_header_read(copy, &header, nullptr), PYR_OK);
        CHECK_INT(batch_verify(copy, &header, nullptr), PYR_OK);
        CHECK_INT(batch_codec(&header), codec);
        CHECK_INT(header.producer_id, 7);
        CHECK_INT(header.base_sequence, 9);
        CHECK_INT(
            decompress(codec, batch_records(copy, &header), batch.count, builder_records(&builder)),
            PYR_OK);
        CHECK_INT(compress_copy_batch(codec, copy, workspace, memory), 0);
    }
    guarded_free(out);
    guarded_free(workspace);
    guarded_free(memory);
    return bytes;
}

TEST(compress_copy_batch, keeps_the_records_and_never_grows_a_batch)
{
    static const size_t counts[] = {1, 20, 100, 5000, 32768, 700000};
    for (enum batch_codec codec = BATCH_CODEC_GZIP; codec <= BATCH_CODEC_ZSTD; codec++) {
        for (size_t row = 0; compress_is_built_in(codec) && row < sizeof counts / sizeof *counts;
             row++) {
            struct bytes_mut text = text_make(counts[row], row, 1);
            struct bytes_mut noise = text_make(counts[row], row, 8);
            CHECK(compress_one_record(codec, view(text)) > 0 || counts[row] < 5000);
            CHECK_INT(compress_one_record(codec, view(noise)), 0);
            free(text.data);
            free(noise.data);
        }
    }
}
