/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the batch header against golden bytes, single-bit corruption, and every validation rule.
 */
#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"
#include "lib/case.h"
#include "record/batch.h"
#include "record/golden.h"

/* -- Helpers -- */

/* Read and verify the batch at the front of @data. */
static enum pyr_err check(struct bytes data, struct batch_header *ret_header)
{
    struct pyr_error error = {.message = ""};
    enum pyr_err err = batch_header_read(data, ret_header, &error);
    if (err == PYR_OK) {
        err = batch_verify(data, ret_header, &error);
    }
    CHECK((err == PYR_OK) == (error.message[0] == '\0'));
    return err;
}

#define GOLDEN(name) ((struct bytes){.data = (name), .count = sizeof(name)})

/* A variant of golden_batch1 with a valid CRC, and its expected validation result. */
struct rule_case {
    const char *name;
    struct batch_header header;
    enum pyr_err expected;
};

static struct batch_header golden_header(void)
{
    struct batch_header header;
    CHECK_INT(check(GOLDEN(golden_batch1), &header), PYR_OK);
    return header;
}

static enum pyr_err check_sealed(const struct batch_header *header, struct batch_header *ret_header)
{
    uint8_t data[sizeof golden_batch1];
    memcpy(data, golden_batch1, sizeof data);
    /* Patch the fields by hand, because batch_seal asserts on an invalid header. */
    struct batch_header plain = *header;
    plain.attributes = 0;
    plain.last_offset_delta = 1;
    plain.record_count = 2;
    batch_seal((struct bytes_mut){.data = data, .count = sizeof data}, &plain);
    put_be16(data + BATCH_ATTRIBUTES_POSITION, header->attributes);
    put_be32(data + BATCH_LAST_OFFSET_DELTA_POSITION, (uint32_t)header->last_offset_delta);
    put_be32(data + BATCH_RECORD_COUNT_POSITION, (uint32_t)header->record_count);
    put_be32(data + BATCH_CRC_POSITION,
             checksum_crc32c(0, (struct bytes){.data = data + BATCH_ATTRIBUTES_POSITION,
                                               .count = sizeof data - BATCH_ATTRIBUTES_POSITION}));
    return check((struct bytes){.data = data, .count = sizeof data}, ret_header);
}

/* -- batch_header_read -- */

TEST(batch_header_read, decodes_each_field_of_a_known_batch)
{
    struct batch_header header;

    enum pyr_err err = check(GOLDEN(golden_batch_lz4), &header);

    CHECK_INT(err, PYR_OK);
    CHECK_INT(header.base_offset, 0);
    CHECK_INT(header.length, sizeof golden_batch_lz4 - 12);
    CHECK_INT(header.bytes, sizeof golden_batch_lz4);
    CHECK_INT(header.epoch, -1);
    CHECK_INT(header.crc, 0x7a9f0aa5);
    CHECK_INT(batch_codec(&header), BATCH_CODEC_LZ4);
    CHECK_INT(header.last_offset_delta, 2);
    CHECK_INT(header.base_timestamp, GOLDEN_TIMESTAMP);
    CHECK_INT(header.max_timestamp, GOLDEN_TIMESTAMP + 2);
    CHECK_INT(header.producer_id, 4242);
    CHECK_INT(header.producer_epoch, 0);
    CHECK_INT(header.base_sequence, 7);
    CHECK_INT(header.record_count, 3);
    CHECK_INT(batch_offset_end(&header), 3);
}

TEST(batch_header_read, recognizes_a_control_batch)
{
    struct batch_header header;

    CHECK_INT(check(GOLDEN(golden_abort), &header), PYR_OK);

    CHECK(batch_is_control(&header));
    CHECK(batch_is_transactional(&header));
    CHECK(!batch_has_append_time(&header));
    CHECK_INT(header.base_offset, 10);
    CHECK_INT(batch_check_produced(&header, nullptr), PYR_ERR_INVALID);
}

/* A reader at the end of a file must be able to distinguish an incomplete batch from a corrupt
 * one. */
TEST(batch_header_read, reports_every_truncation_as_incomplete)
{
    for (size_t count = 0; count < sizeof golden_batch1; count++) {
        /* Allocate the exact size, so that ASan detects overreads. */
        uint8_t *data = malloc(count + (count == 0));
        CHECK(data);
        memcpy(data, golden_batch1, count);
        struct batch_header header = {.bytes = 77};

        enum pyr_err err = batch_header_read((struct bytes){data, count}, &header, nullptr);

        CHECK_INT(err, PYR_ERR_OUT_OF_RANGE);
        CHECK_INT(header.bytes, 77);
        free(data);
    }
}

/* These lengths would make a caller read backward or allocate gigabytes. */
TEST(batch_header_read, refuses_lengths_out_of_bounds)
{
    static const struct {
        uint32_t length;
        enum pyr_err expected;
    } cases[] = {
        {0, PYR_ERR_CORRUPT},
        {48, PYR_ERR_CORRUPT},
        {0xffffffff, PYR_ERR_CORRUPT},
        {0x80000000, PYR_ERR_CORRUPT},
        {0x7fffffff, PYR_ERR_TOO_LARGE},
        {(uint32_t)BATCH_BYTES_MAX - 11, PYR_ERR_TOO_LARGE},
        {(uint32_t)BATCH_BYTES_MAX - 12, PYR_ERR_OUT_OF_RANGE},
        {49, PYR_OK},
    };

    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        uint8_t data[sizeof golden_batch1];
        memcpy(data, golden_batch1, sizeof data);
        put_be32(data + BATCH_LENGTH_POSITION, cases[index].length);
        struct batch_header header;

        enum pyr_err err = batch_header_read((struct bytes){data, sizeof data}, &header, nullptr);

        CHECK_INT(err, cases[index].expected);
    }
}

/* -- batch_verify -- */

/* REC-1: every flipped bit is detected, except in the base offset and the epoch, which other
 * checksums cover. */
TEST(batch_verify, finds_every_flipped_bit_under_the_crc)
{
    size_t found = 0;
    for (size_t bit = 0; bit < sizeof golden_batch1 * 8; bit++) {
        uint8_t data[sizeof golden_batch1];
        memcpy(data, golden_batch1, sizeof data);
        data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        size_t position = bit / 8;
        struct batch_header header;

        enum pyr_err err = check((struct bytes){data, sizeof data}, &header);

        bool is_base_offset = position < BATCH_LENGTH_POSITION;
        bool is_epoch = position >= BATCH_EPOCH_POSITION && position < BATCH_MAGIC_POSITION;
        if (is_epoch || is_base_offset) {
            /* A negative offset is rejected; the segment's digest catches the rest. */
            CHECK_INT(err, bit == 7 ? PYR_ERR_INVALID : PYR_OK);
        } else {
            CHECK(err != PYR_OK);
            found++;
        }
    }
    CHECK_INT(found, (sizeof golden_batch1 - 12) * 8);
}

TEST(batch_verify, rejects_inconsistent_headers)
{
    struct batch_header good = golden_header();
    struct rule_case cases[] = {
        {"unmodified", good, PYR_OK},
        {"codec 5", good, PYR_ERR_UNSUPPORTED},
        {"reserved bit 7", good, PYR_ERR_INVALID},
        {"reserved bit 15", good, PYR_ERR_INVALID},
        {"compressed control batch", good, PYR_ERR_INVALID},
        {"negative delta", good, PYR_ERR_INVALID},
        {"more records than offsets", good, PYR_ERR_INVALID},
        {"negative count", good, PYR_ERR_INVALID},
        {"more records than bytes", good, PYR_ERR_INVALID},
        {"holes", good, PYR_OK},
        {"empty", good, PYR_OK},
        {"offset overflows", good, PYR_ERR_INVALID},
        {"highest offset", good, PYR_OK},
    };
    cases[1].header.attributes = 5;
    cases[2].header.attributes = 0x80;
    cases[3].header.attributes = 0x8000;
    cases[4].header.attributes = BATCH_ATTRIBUTE_CONTROL | BATCH_CODEC_LZ4;
    cases[5].header.last_offset_delta = -1;
    cases[6].header.record_count = 3;
    cases[7].header.record_count = -1;
    cases[8].header.record_count = 5;
    cases[8].header.last_offset_delta = 4;
    cases[9].header.last_offset_delta = 1000;
    cases[10].header.record_count = 0;
    cases[11].header.base_offset = INT64_MAX - 1;
    cases[12].header.base_offset = INT64_MAX - 2;
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        struct batch_header header;

        enum pyr_err err = check_sealed(&cases[index].header, &header);

        if (err != cases[index].expected) {
            print_message("case '%s'\n", cases[index].name);
        }
        CHECK_INT(err, cases[index].expected);
    }
}

/* -- batch_check_produced -- */

/* A producer may not send some batches that compaction can create. */
TEST(batch_check_produced, applies_stricter_rules_to_producers)
{
    struct batch_header good = golden_header();
    struct rule_case cases[] = {
        {"unmodified", good, PYR_OK},        {"hole", good, PYR_ERR_INVALID},
        {"empty", good, PYR_ERR_INVALID},    {"control", good, PYR_ERR_INVALID},
        {"horizon", good, PYR_ERR_INVALID},  {"no sequence", good, PYR_ERR_INVALID},
        {"no epoch", good, PYR_ERR_INVALID}, {"all producer fields", good, PYR_OK},
    };
    cases[1].header.last_offset_delta = 2;
    cases[2].header.record_count = 0;
    cases[3].header.attributes = BATCH_ATTRIBUTE_CONTROL;
    cases[4].header.attributes = BATCH_ATTRIBUTE_DELETE_HORIZON;
    cases[5].header.producer_id = 7;
    cases[5].header.producer_epoch = 0;
    cases[6].header.producer_id = 7;
    cases[6].header.base_sequence = 0;
    cases[7].header.producer_id = 7;
    cases[7].header.producer_epoch = 0;
    cases[7].header.base_sequence = 0;
    for (size_t index = 0; index < sizeof cases / sizeof cases[0]; index++) {
        CHECK_INT(batch_check_produced(&cases[index].header, nullptr), cases[index].expected);
    }
}

/* -- Patching -- */

/* REC-2. */
TEST(batch_set_offset_and_epoch, keeps_the_crc)
{
    uint8_t data[sizeof golden_batch1];
    memcpy(data, golden_batch1, sizeof data);
    struct batch_header header;

    batch_set_offset_and_epoch((struct bytes_mut){data, sizeof data}, 1000, 7);

    CHECK_INT(check((struct bytes){data, sizeof data}, &header), PYR_OK);
    CHECK_INT(header.base_offset, 1000);
    CHECK_INT(header.epoch, 7);
    CHECK_INT(batch_offset_last(&header), 1001);
    CHECK_INT(header.crc, 0xc28597e6);
    CHECK_BYTES(data + BATCH_MAGIC_POSITION, golden_batch1 + BATCH_MAGIC_POSITION,
                sizeof data - BATCH_MAGIC_POSITION);
}

TEST(batch_set_append_time, recomputes_the_crc)
{
    uint8_t data[sizeof golden_batch1];
    memcpy(data, golden_batch1, sizeof data);
    struct batch_header header;

    batch_set_append_time((struct bytes_mut){data, sizeof data}, GOLDEN_TIMESTAMP + 9);

    CHECK_INT(check((struct bytes){data, sizeof data}, &header), PYR_OK);
    CHECK(batch_has_append_time(&header));
    CHECK_INT(header.max_timestamp, GOLDEN_TIMESTAMP + 9);
}

TEST(batch_seal, gives_the_golden_bytes)
{
    struct batch_header header = golden_header();
    uint8_t data[sizeof golden_batch1];
    memcpy(data, golden_batch1, sizeof data);
    memset(data, 0xee, BATCH_HEADER_BYTES);

    batch_seal((struct bytes_mut){data, sizeof data}, &header);

    CHECK_BYTES(data, golden_batch1, sizeof data);
}
