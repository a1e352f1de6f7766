/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the batch builder: golden bytes, full buffers, control batches and rewriting for
 * compaction.
 */
#include "base/endian.h"
#include "lib/case.h"
#include "record/builder.h"
#include "record/golden.h"
#include "record/iterator.h"

/* -- Fixture -- */

struct fixture {
    uint8_t memory[4096];
    struct builder builder;
};

static struct fixture *fixture_new(void)
{
    static struct fixture fixture;
    memset(&fixture, 0xcc, sizeof fixture);
    builder_init(&fixture.builder,
                 (struct bytes_mut){.data = fixture.memory, .count = sizeof fixture.memory});
    return &fixture;
}

static struct record_iter iterate_batch(struct bytes_mut batch, struct batch_header *ret_header)
{
    struct bytes data = {.data = batch.data, .count = batch.count};
    CHECK_INT(batch_header_read(data, ret_header, nullptr), PYR_OK);
    CHECK_INT(batch_verify(data, ret_header, nullptr), PYR_OK);
    struct record_iter iter;
    record_iter_init(&iter, ret_header, batch_records(data, ret_header));
    return iter;
}

static void add_batch1_records(struct builder *builder)
{
    struct record_header header = {.key = bytes_of_text("h"), .value = bytes_of_text("1")};
    struct record first = {.timestamp = GOLDEN_TIMESTAMP,
                           .key = bytes_of_text("k1"),
                           .value = bytes_of_text("hello"),
                           .headers = &header,
                           .header_count = 1};
    struct record second = {.timestamp = GOLDEN_TIMESTAMP + 5, .value = bytes_of_text("world!")};
    CHECK_INT(builder_add(builder, &first, nullptr), PYR_OK);
    CHECK_INT(builder_add(builder, &second, nullptr), PYR_OK);
}

static void seal_without_records(void *ctx)
{
    (void)builder_seal(ctx, &BATCH_IDENTITY_NONE);
}

/* -- builder_add, builder_seal -- */

TEST(builder_seal, gives_the_golden_bytes)
{
    struct fixture *fixture = fixture_new();
    struct batch_identity identity = BATCH_IDENTITY_NONE;
    identity.epoch = 0;

    add_batch1_records(&fixture->builder);
    struct bytes_mut batch = builder_seal(&fixture->builder, &identity);

    CHECK_INT(batch.count, sizeof golden_batch1);
    CHECK_BYTES(batch.data, golden_batch1, sizeof golden_batch1);
}

/* A transaction marker, as written by Kafka's coordinator. */
TEST(builder_add_control, gives_the_golden_marker)
{
    struct fixture *fixture = fixture_new();
    static const uint8_t value[] = {0, 0, 0, 0, 0, 3};
    struct batch_identity identity = {.producer_id = 4242,
                                      .base_sequence = -1,
                                      .base_offset = 10,
                                      .epoch = 5,
                                      .is_transactional = true};

    CHECK_INT(builder_add_control(&fixture->builder, 0, (struct bytes){value, sizeof value},
                                  GOLDEN_TIMESTAMP + 10, nullptr),
              PYR_OK);
    struct bytes_mut batch = builder_seal(&fixture->builder, &identity);

    CHECK_INT(batch.count, sizeof golden_abort);
    CHECK_BYTES(batch.data, golden_abort, sizeof golden_abort);
}

/* REC-5, for every buffer size. No byte past the last record may be written. */
TEST(builder_add, is_unchanged_by_a_record_that_does_not_fit)
{
    struct record record = {.timestamp = 5,
                            .key = bytes_of_text("key"),
                            .value = bytes_of_text("value")};
    for (size_t capacity = 0; capacity < 64; capacity++) {
        uint8_t memory[BATCH_HEADER_BYTES + 64 + 1];
        memset(memory, 0x5a, sizeof memory);
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){memory, BATCH_HEADER_BYTES + capacity});

        size_t count = 0;
        while (builder_add(&builder, &record, nullptr) == PYR_OK) {
            count++;
        }

        /* Length, attributes, two deltas, 1 + 3, 1 + 5, header count. */
        CHECK_INT(count, capacity / 15);
        CHECK_INT(builder_bytes(&builder), BATCH_HEADER_BYTES + count * 15);
        CHECK_INT(builder.record_count, count);
        for (size_t index = builder_bytes(&builder); index < sizeof memory; index++) {
            CHECK_INT(memory[index], 0x5a);
        }
    }
}

TEST(builder_add, reports_needed_and_available_bytes)
{
    uint8_t memory[BATCH_HEADER_BYTES + 10];
    struct builder builder;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    struct record record = {.value = bytes_of_text("0123456789")};
    struct pyr_error error;

    CHECK_INT(builder_add(&builder, &record, &error), PYR_ERR_TOO_LARGE);

    CHECK_TEXT(error.message, "record of 17 bytes does not fit in the 10 bytes left in the batch");
}

TEST(builder_record_bytes_max, is_an_upper_bound)
{
    static uint8_t value[40000];
    static const size_t counts[] = {0, 1, 63, 64, 8191, 8192, sizeof value};
    for (size_t index = 0; index < sizeof counts / sizeof counts[0]; index++) {
        static uint8_t memory[BATCH_HEADER_BYTES + 2 * 41000];
        struct builder builder;
        builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
        struct record record = {.timestamp = 0, .value = {value, counts[index]}};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
        size_t before = builder_bytes(&builder);
        record.timestamp = INT64_MIN; /* The longest delta. */

        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);

        CHECK(builder_bytes(&builder) - before <= builder_record_bytes_max(&record));
    }
}

/* Only compaction may produce an empty batch. */
TEST(builder_seal, aborts_without_records)
{
    struct fixture *fixture = fixture_new();

    EXPECT_ABORT(seal_without_records, &fixture->builder);
}

TEST(builder_seal, writes_the_producer_fields)
{
    struct fixture *fixture = fixture_new();
    struct batch_identity identity = {.producer_id = INT64_MAX,
                                      .producer_epoch = INT16_MAX,
                                      .base_sequence = INT32_MAX,
                                      .base_offset = INT64_MAX - 2,
                                      .epoch = INT32_MAX,
                                      .is_transactional = true};
    struct batch_header header;

    add_batch1_records(&fixture->builder);
    (void)iterate_batch(builder_seal(&fixture->builder, &identity), &header);

    CHECK_INT(header.producer_id, INT64_MAX);
    CHECK_INT(header.producer_epoch, INT16_MAX);
    CHECK_INT(header.base_sequence, INT32_MAX);
    CHECK_INT(header.base_offset, INT64_MAX - 2);
    CHECK_INT(header.epoch, INT32_MAX);
    CHECK(batch_is_transactional(&header));
    CHECK_INT(batch_check_produced(&header, nullptr), PYR_OK);
}

/* -- builder_init_from, builder_add_encoded -- */

/* Rewrite golden_batch1 with only the records in @kept_bits, as compaction does. */
static struct bytes_mut compact(struct builder *builder,
                                struct bytes_mut memory,
                                unsigned kept_bits)
{
    struct batch_header header;
    struct bytes_mut original = {.data = bytes_unconst(golden_batch1),
                                 .count = sizeof golden_batch1};
    struct record_iter iter = iterate_batch(original, &header);
    builder_init_from(builder, memory, &header);
    struct record_view view;
    while (record_iter_next(&iter, &view)) {
        if (kept_bits >> view.offset_delta & 1U) {
            CHECK_INT(builder_add_encoded(builder, view.encoded, view.offset_delta, view.timestamp,
                                          nullptr),
                      PYR_OK);
        }
    }
    CHECK_INT(record_iter_end(&iter, nullptr), PYR_OK);
    return builder_seal(builder, &BATCH_IDENTITY_NONE);
}

/* The batch must keep its offset range and base timestamp, so that producer sequence numbers can
 * still be derived from it. */
TEST(builder_add_encoded, preserves_offsets_and_timestamps)
{
    for (unsigned kept_bits = 0; kept_bits < 4; kept_bits++) {
        struct fixture *fixture = fixture_new();

        struct bytes_mut batch =
            compact(&fixture->builder, (struct bytes_mut){fixture->memory, sizeof fixture->memory},
                    kept_bits);

        struct batch_header left;
        struct record_iter iter = iterate_batch(batch, &left);
        CHECK_INT(left.last_offset_delta, 1);
        CHECK_INT(left.base_timestamp, GOLDEN_TIMESTAMP);
        CHECK_INT(left.record_count, __builtin_popcount(kept_bits));
        struct record_view view;
        while (record_iter_next(&iter, &view)) {
            CHECK(kept_bits >> view.offset_delta & 1U);
            CHECK_INT(view.timestamp, GOLDEN_TIMESTAMP + INT64_C(5) * view.offset_delta);
        }
        CHECK_INT(record_iter_end(&iter, nullptr), PYR_OK);
    }
}
