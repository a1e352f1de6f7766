/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests record/validate.c with batches that have a valid checksum and are wrong in one way each,
 * both uncompressed and in every compression format (REC-10).
 *
 * Its caller, node/data/validator.c, is tested on a real node by test/cluster/test_requests.py.
 */
#include "base/limits.h"
#include "lib/case.h"
#include "record/pack.h"
#include "record/validate.h"

enum { UNCOMPRESSED = PACK_FORMAT_COUNT };

/* Two records with the value "v", at times 100 and 105. Only the first has a key. */
#define FIRST         "\x10\0\0\0\2k\2v\0"
#define SECOND        "\x0e\0\x0a\2\1\2v\0"
#define RECORDS(text) {(const uint8_t *)(text), sizeof(text) - 1}

struct sample {
    struct bytes records;
    int32_t count;
    int64_t max_timestamp;
    const char *message; /* Part of the expected error message. */
    uint16_t attributes;
    bool require_keys;
    int stream_bytes_added; /* Truncates or extends the compressed stream. */
};

static enum pyr_err validate(const struct sample *sample, int format, struct pyr_error *reterr)
{
    uint8_t memory[256] = {0};
    struct batch_header header = {.attributes = sample->attributes,
                                  .last_offset_delta = sample->count - 1,
                                  .base_timestamp = 100,
                                  .max_timestamp = sample->max_timestamp,
                                  .producer_id = BATCH_PRODUCER_NONE,
                                  .record_count = sample->count};
    size_t bytes = sample->records.count;
    memcpy(memory + BATCH_HEADER_BYTES, sample->records.data, bytes);
    if (format != UNCOMPRESSED) {
        struct bytes_mut packed = pack((enum pack_format)format, sample->records);
        memcpy(memory + BATCH_HEADER_BYTES, packed.data, packed.count);
        bytes = (size_t)((int64_t)packed.count + sample->stream_bytes_added);
        header.attributes |= (uint16_t)pack_codec((enum pack_format)format);
        free(packed.data);
    }
    batch_seal((struct bytes_mut){memory, BATCH_HEADER_BYTES + bytes}, &header);

    struct batch_validation validation;
    enum pyr_err err = batch_validate_header((struct bytes){memory, BATCH_HEADER_BYTES + bytes},
                                             &validation, reterr);
    if (err == PYR_OK) {
        CHECK((validation.cost > 0) == (format != UNCOMPRESSED));
        uint8_t *scratch = malloc(validation.scratch_bytes + 1);
        validation.is_compacted = sample->require_keys;
        err = batch_validate_records(&validation, scratch, reterr);
        CHECK(err != PYR_OK || validation.header.max_timestamp == (sample->count == 2 ? 105 : 100));
        free(scratch);
    }
    return err;
}

TEST(batch_validate, accepts_a_correct_batch_in_every_format)
{
    const struct sample both = {RECORDS(FIRST SECOND), .count = 2, .max_timestamp = 105};
    const struct sample keyed = {RECORDS(FIRST), .count = 1, .max_timestamp = 100,
                                 .require_keys = true};
    for (int format = 0; format <= UNCOMPRESSED; format++) {
        CHECK_INT(validate(&both, format, nullptr), PYR_OK);
        CHECK_INT(validate(&keyed, format, nullptr), PYR_OK);
    }
}

TEST(batch_validate, corrects_the_max_timestamp_in_every_format)
{
    static const int64_t declared[] = {-1, 104, 106};
    for (size_t index = 0; index < sizeof declared / sizeof declared[0]; index++) {
        const struct sample sample = {RECORDS(FIRST SECOND), 2, .max_timestamp = declared[index]};
        for (int format = 0; format <= UNCOMPRESSED; format++) {
            CHECK_INT(validate(&sample, format, nullptr), PYR_OK);
        }
    }
}

TEST(batch_validate, names_the_bad_record_in_every_format)
{
    static const struct sample samples[] = {
        {RECORDS("garbage garbage"), 2, 105, .message = "record 0 "},
        {RECORDS(FIRST "\x0e\0\x0a\2\1\x08v\0"), 2, 105, .message = "record 1 "},
        {RECORDS(FIRST FIRST), 2, 100, .message = "record 1 "},
        {RECORDS(SECOND FIRST), 2, 105, .message = "record 0 has offset delta 1"},
        {RECORDS(FIRST SECOND), 1, 100, .message = "trailing bytes"},
        {RECORDS("\x1a\0\0\0\2k\x0cvalues\0"), 2, 100, .message = "only 1"},
        {RECORDS(FIRST SECOND), 2, 105, .message = "record 1 has no key", .require_keys = true},
        {RECORDS(FIRST), 1, 100, .message = "control", .attributes = BATCH_ATTRIBUTE_CONTROL},
        {RECORDS(FIRST), 1, 100, .message = "LogAppend", .attributes = BATCH_ATTRIBUTE_APPEND_TIME},
    };
    for (size_t index = 0; index < sizeof samples / sizeof samples[0]; index++) {
        for (int format = 0; format <= UNCOMPRESSED; format++) {
            struct pyr_error error;
            CHECK_INT(validate(&samples[index], format, &error), PYR_ERR_INVALID);
            CHECK(strstr(error.message, samples[index].message));
        }
    }
}

TEST(batch_validate, rejects_a_truncated_or_extended_stream)
{
    for (int format = 0; format < UNCOMPRESSED; format++) {
        for (int added = -1; added <= 1; added += 2) {
            const struct sample sample = {RECORDS(FIRST), 1, 100, .stream_bytes_added = added};
            enum pyr_err err = validate(&sample, format, nullptr);
            CHECK(err == PYR_ERR_INVALID || err == PYR_ERR_TOO_LARGE);
        }
    }
}

TEST(batch_validate, limits_the_decompressed_size_on_a_compacted_topic)
{
    for (size_t excess = 0; excess <= 1; excess++) {
        struct bytes_mut zeros = {calloc(1, BATCH_BYTES_MAX),
                                  BATCH_BYTES_MAX - BATCH_HEADER_BYTES + excess};
        struct bytes_mut packed = pack(PACK_LZ4_JAVA, (struct bytes){zeros.data, zeros.count});
        struct batch_validation validation = {
            .header = {.attributes = (uint16_t)pack_codec(PACK_LZ4_JAVA), .record_count = 1},
            .records = {packed.data, packed.count},
            .scratch_bytes = 2 * BATCH_BYTES_MAX,
            .is_compacted = true};
        uint8_t *scratch = malloc(validation.scratch_bytes);
        /* Within the limit, validation goes on to find that zeros are not records. */
        CHECK_INT(batch_validate_records(&validation, scratch, nullptr),
                  excess ? PYR_ERR_TOO_LARGE : PYR_ERR_INVALID);
        free(scratch);
        free(packed.data);
        free(zeros.data);
    }
}

TEST(batch_validate, rejects_transactions_without_a_producer_and_unknown_codecs)
{
    struct sample sample = {RECORDS(FIRST), 1, 100, .attributes = BATCH_ATTRIBUTE_TRANSACTIONAL};
    CHECK_INT(validate(&sample, UNCOMPRESSED, nullptr), PYR_ERR_INVALID);
    sample.attributes = BATCH_CODEC_ZSTD + 1;
    CHECK_INT(validate(&sample, UNCOMPRESSED, nullptr), PYR_ERR_UNSUPPORTED);
}
