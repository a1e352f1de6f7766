/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the encoding of checkpoint entries: partition/datadir/checkpoint_format.c.
 */
#include "base/endian.h"
#include "lib/case.h"
#include "partition/datadir/checkpoint_format.h"
#include "record/batch.h"

enum { BODY_BYTES = 1024 };

static const struct segment_epoch epochs[] = {{1025, 0, 0}, {2049, 700, 0}};

static struct log_state state_sample(void)
{
    return (struct log_state){.id = {.value = {1, 2, 3}},
                              .name = "orders-7",
                              .promised_epoch = 2049,
                              .epoch_last = 2049,
                              .offset_start = 10,
                              .offset_end = 4711,
                              .record_start = {8},
                              .internal_count = 3,
                              .segment_base = 700,
                              .segment_position = 4096,
                              .digest = UINT64_C(0x1122334455667788),
                              .entry_number = 99,
                              .clock_ms = INT64_C(1700000000000),
                              .cleaned_to = 5,
                              .purged_to = 4,
                              .epochs = epochs,
                              .epoch_count = 2};
}

static const uint8_t peer_acks[3] = {7, 8, 9};

/* Encode a body with one entry and return its size. */
static size_t body_build(uint8_t *body, const struct log_state *state)
{
    checkpoint_header_encode(body, 1);
    return checkpoint_header_bytes() +
           checkpoint_entry_encode(body + checkpoint_header_bytes(), state);
}

/* STA-1: decoding returns what was encoded. */
TEST(checkpoint_entry, round_trips)
{
    uint8_t body[BODY_BYTES];
    const struct log_state put = state_sample();
    size_t bytes = body_build(body, &put);
    struct log_state got;
    uint32_t count = 0;
    size_t position = checkpoint_header_bytes();

    enum pyr_err header_err =
        checkpoint_header_decode((struct bytes){body, bytes}, &count, nullptr);
    enum pyr_err row_err =
        checkpoint_entry_decode((struct bytes){body, bytes}, &position, &got, nullptr);

    CHECK_INT(header_err, PYR_OK);
    CHECK_INT(row_err, PYR_OK);
    CHECK_INT(count, 1);
    CHECK_INT(position, bytes);
    CHECK(log_id_equal(&got.id, &put.id));
    CHECK_TEXT(got.name, "orders-7");
    CHECK_INT(got.promised_epoch, 2049);
    CHECK_INT(got.offset_start, 10);
    CHECK_INT(got.offset_end, 4711);
    CHECK_INT(got.record_start.value, 8);
    CHECK_INT(got.internal_count, 3);
    CHECK_INT(got.segment_base, 700);
    CHECK_INT(got.segment_position, 4096);
    CHECK(got.digest == put.digest);
    CHECK_INT(got.entry_number, 99);
    CHECK_INT(got.clock_ms, put.clock_ms);
    CHECK_INT(got.cleaned_to, 5);
    CHECK_INT(got.purged_to, 4);
    CHECK_INT(got.epoch_count, put.epoch_count);
}

TEST(checkpoint_entry, stores_what_lost_files_would_take_with_them)
{
    static const struct segment_epoch counted[] = {{1025, 0, 0}, {2049, 700, 2}};
    uint8_t body[BODY_BYTES];
    struct log_state put = state_sample();
    struct log_state got;
    size_t position = checkpoint_header_bytes();
    put.epochs = counted;
    put.has_boundaries = true;
    put.first = (struct digest_entry){.offset = 7, .digest = 8, .internal_count = 1, .epoch = 1025};
    put.uncompacted = (struct digest_entry){.offset = 700, .clock_ms = 9};
    put.damage_offset = 12;
    put.loss_ms = 13;
    put.tier_mark = (struct tier_mark){.phase = 1, .end = 5};
    size_t bytes = body_build(body, &put);

    CHECK_INT(checkpoint_entry_decode((struct bytes){body, bytes}, &position, &got, nullptr),
              PYR_OK);

    CHECK_TEXT(got.name, "orders-7");
    CHECK_INT(got.epoch_count, 2);
    CHECK_INT(checkpoint_entry_epoch(&got, 1).internal_count, 2);
    CHECK(got.first.offset == 7 && got.first.digest == 8 && got.first.epoch == 1025);
    CHECK(got.uncompacted.offset == 700 && got.uncompacted.clock_ms == 9);
    CHECK_INT(got.damage_offset, 12);
    CHECK_INT(got.loss_ms, 13);
    CHECK_INT(got.tier_mark.end, 5);
}

/* Version 0.4.0 takes the first batch of the configuration field, if it begins with one. */
TEST(checkpoint_entry, hides_its_extension_behind_the_configuration)
{
    uint8_t batch[BATCH_HEADER_BYTES];
    batch_build_lost(&(struct batch_lost){.offset_count = 1}, batch);

    for (size_t config_bytes = 0; config_bytes <= sizeof batch; config_bytes += sizeof batch) {
        uint8_t body[BODY_BYTES];
        struct log_state put = state_sample();
        struct log_state got;
        size_t position = checkpoint_header_bytes();
        put.config_batch = (struct bytes){batch, config_bytes};
        put.versions = bytes_of_text("the versions of two segments, forty-eight bytes.");
        const struct bytes encoded = {body, body_build(body, &put)};

        CHECK_INT(checkpoint_entry_decode(encoded, &position, &got, nullptr), PYR_OK);

        CHECK(bytes_equal(got.config_batch, put.config_batch));
        CHECK(bytes_equal(got.versions, put.versions));
        struct batch_iter old = {
            .rest = {got.config_batch.data, (size_t)(got.cached.data - got.config_batch.data)}};
        CHECK_INT(batch_iter_try_next(&old), config_bytes > 0);
    }
}

/* The spans take no space in a log without markers. */
TEST(checkpoint_entry, stores_marker_spans_only_if_needed)
{
    uint8_t body[BODY_BYTES];
    struct log_state put = state_sample();
    struct log_state got;
    size_t position = checkpoint_header_bytes();
    put.retaining_to = 5;
    size_t plain_bytes = body_build(body, &put);
    put.purged_marker_span = 3;
    put.retaining_marker_span = 2;
    size_t bytes = body_build(body, &put);

    CHECK_INT(checkpoint_entry_decode((struct bytes){body, bytes}, &position, &got, nullptr),
              PYR_OK);

    CHECK_INT(bytes, plain_bytes + 16);
    CHECK_INT(got.retaining_to, 5);
    CHECK_INT(got.purged_marker_span, 3);
    CHECK_INT(got.retaining_marker_span, 2);
}

/* A tail longer than its segment position would make recovery write before the start of the
 * file. */
TEST(checkpoint_entry, rejects_impossible_bounds)
{
    static const uint8_t tail[100] = {1};
    struct log_state bad[2] = {state_sample(), state_sample()};
    bad[0].segment_base = -1;
    bad[1].tail = (struct bytes){tail, sizeof tail};
    bad[1].segment_position = 99;
    for (size_t index = 0; index < 2; index++) {
        uint8_t body[BODY_BYTES];
        struct log_state got;
        size_t bytes = body_build(body, &bad[index]);
        size_t position = checkpoint_header_bytes();
        enum pyr_err err =
            checkpoint_entry_decode((struct bytes){body, bytes}, &position, &got, nullptr);
        CHECK_INT(err, PYR_ERR_CORRUPT);
    }
}

/* Recovery rebuilds lost files from these fields, and compaction purges by them. */
TEST(checkpoint_entry, rejects_impossible_boundaries_and_spans)
{
    static const struct log_state rows[] = {
        {.has_boundaries = true, .purged_to = 2, .purged_marker_span = 2}, /* Valid. */
        {.has_boundaries = true, .first.internal_count = -1},
        {.has_boundaries = true, .first = {.offset = 1, .internal_count = 2}},
        {.has_boundaries = true, .first.epoch = -2},
        {.has_boundaries = true, .uncompacted.epoch = -2},
        {.purged_to = 2, .purged_marker_span = 3},
        {.purged_marker_span = -1, .retaining_to = 2, .retaining_marker_span = 1},
        {.retaining_to = 2, .retaining_marker_span = 3},
        {.retaining_to = 2, .retaining_since_ms = -1},
        {.tombstones_end = -1, .markers_end = 1},
        {.tombstones_end = 1, .markers_end = -1},
        {.record_start = {-1}},
        {.internal_count = -1},
        {.tier_mark = {.phase = 1, .start = -1}},
        {.purged_to = 2, .purged_marker_span = 1, .retaining_marker_span = -1},
        {.is_inline = true, .is_replicated = true, .segment_position = 3, .tail = {peer_acks, 3}},
        {.is_inline = true},
        {.is_inline = true, .is_replicated = true, .offset_end = 1},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        uint8_t body[BODY_BYTES];
        struct log_state state = rows[row];
        size_t position = checkpoint_header_bytes();
        state.name[0] = 'x';
        const struct bytes encoded = {body, body_build(body, &state)};

        CHECK_INT(checkpoint_entry_decode(encoded, &position, &state, nullptr),
                  row == 0 ? PYR_OK : PYR_ERR_CORRUPT);
    }
}

/* A truncated body must fail at every length, without reading past its end. */
TEST(checkpoint_entry, refuses_every_truncation)
{
    uint8_t body[BODY_BYTES];
    const struct log_state put = state_sample();
    size_t bytes = body_build(body, &put);

    for (size_t cut = checkpoint_header_bytes(); cut < bytes; cut++) {
        uint8_t *copy = malloc(cut);
        assert_non_null(copy);
        memcpy(copy, body, cut);
        struct log_state got;
        size_t position = checkpoint_header_bytes();
        enum pyr_err err =
            checkpoint_entry_decode((struct bytes){copy, cut}, &position, &got, nullptr);
        free(copy);
        CHECK_INT(err, PYR_ERR_CORRUPT);
        CHECK_INT(position, checkpoint_header_bytes());
    }
}

/* The entry's own length is intact, but a count inside it may point anywhere. */
TEST(checkpoint_entry, stays_in_bounds_whichever_byte_is_wrong)
{
    uint8_t body[BODY_BYTES];
    const struct log_state put = state_sample();
    size_t bytes = body_build(body, &put);

    for (size_t at = checkpoint_header_bytes(); at < bytes; at++) {
        uint8_t *copy = malloc(bytes);
        assert_non_null(copy);
        memcpy(copy, body, bytes);
        copy[at] ^= 0xff;
        struct log_state got;
        size_t position = checkpoint_header_bytes();
        enum pyr_err err =
            checkpoint_entry_decode((struct bytes){copy, bytes}, &position, &got, nullptr);
        free(copy);
        CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
        CHECK(err != PYR_OK || (position == bytes && got.epoch_count == put.epoch_count));
    }
}

/* PAR-9: uncommitted batches are in no segment, so the entry must hold them. */
TEST(checkpoint_entry, includes_uncommitted_batches)
{
    uint8_t body[BODY_BYTES];
    struct log_state put = state_sample();
    put.is_replicated = true;
    put.peer_acks = (struct bytes){peer_acks, sizeof peer_acks};
    put.previous_log_end = (struct quorum_position){2050, 5000};
    put.cached_bytes = 5;
    size_t bytes = body_build(body, &put);
    static const uint8_t batch[5] = {1, 2, 3, 4, 5};
    memcpy(body + bytes - sizeof batch, batch, sizeof batch);
    struct log_state got;
    size_t position = checkpoint_header_bytes();

    enum pyr_err err =
        checkpoint_entry_decode((struct bytes){body, bytes}, &position, &got, nullptr);

    CHECK_INT(err, PYR_OK);
    CHECK(got.is_replicated);
    CHECK_INT(got.previous_log_end.epoch, 2050);
    CHECK_INT(got.previous_log_end.end, 5000);
    CHECK_INT(got.peer_acks.count, sizeof peer_acks);
    CHECK_BYTES(got.peer_acks.data, peer_acks, sizeof peer_acks);
    CHECK_INT(got.cached.count, 5);
    CHECK_INT(memcmp(got.cached.data, batch, sizeof batch), 0);
}

/* The entry's size must agree with the sizes and flags of its fields, and a log needs a name. */
TEST(checkpoint_entry, refuses_every_wrong_size_and_an_empty_name)
{
    uint8_t entry[BODY_BYTES] = {0};
    const struct bytes body = {entry, sizeof entry};
    struct log_state state = state_sample();
    const size_t bytes = checkpoint_entry_encode(entry, &state);

    for (uint32_t count = 0; count < bytes + 4; count++) {
        put_le32(entry, count);
        CHECK_INT(checkpoint_entry_decode(body, &(size_t){0}, &state, nullptr),
                  count == bytes ? PYR_OK : PYR_ERR_CORRUPT);
    }
    (void)checkpoint_entry_encode(entry, &(struct log_state){0});
    CHECK_INT(checkpoint_entry_decode(body, &(size_t){0}, &state, nullptr), PYR_ERR_CORRUPT);
}

/* The name is copied into an array. */
TEST(checkpoint_entry, refuses_a_name_that_is_too_long)
{
    enum { NAME_SIZE_POSITION = 92 };

    uint8_t entry[BODY_BYTES] = {0};
    struct log_state state = {.name = "x"};
    const size_t bytes = checkpoint_entry_encode(entry, &state) - 1;

    for (uint16_t count = LOG_NAME_BYTES_MAX - 1; count <= LOG_NAME_BYTES_MAX; count++) {
        put_le32(entry, (uint32_t)bytes + count);
        put_le16(entry + NAME_SIZE_POSITION, count);
        CHECK_INT(checkpoint_entry_decode((struct bytes){entry, sizeof entry}, &(size_t){0}, &state,
                                          nullptr),
                  count < LOG_NAME_BYTES_MAX ? PYR_OK : PYR_ERR_CORRUPT);
    }
}

/* A truncated copy would make recovery overwrite a correct partition.metadata. */
TEST(checkpoint_entry, omits_an_assignment_epoch_that_does_not_fit)
{
    for (uint32_t epoch = (1 << 24) - 1; epoch <= 1 << 24; epoch++) {
        uint8_t entry[BODY_BYTES];
        struct log_state state = {.name = "x",
                                  .has_assignment_epoch = true,
                                  .assignment_epoch = epoch};
        const struct bytes body = {entry, checkpoint_entry_encode(entry, &state)};

        CHECK_INT(checkpoint_entry_decode(body, &(size_t){0}, &state, nullptr), PYR_OK);

        CHECK_INT(state.has_assignment_epoch, epoch < 1 << 24);
    }
}

TEST(checkpoint_header, refuses_a_newer_version_by_number)
{
    uint8_t body[BODY_BYTES];
    const struct log_state put = state_sample();
    size_t bytes = body_build(body, &put);
    put_le16(body + 4, 99);
    uint32_t count = 0;
    struct pyr_error error;

    enum pyr_err err = checkpoint_header_decode((struct bytes){body, bytes}, &count, &error);

    CHECK_INT(err, PYR_ERR_VERSION);
    CHECK(strstr(error.message, "version 99") != nullptr);
}

TEST(checkpoint_header, refuses_a_wrong_magic_number)
{
    uint8_t body[BODY_BYTES];
    const struct log_state put = state_sample();
    size_t bytes = body_build(body, &put);
    uint32_t count = 0;
    body[0] ^= 1;

    CHECK_INT(checkpoint_header_decode((struct bytes){body, bytes}, &count, nullptr),
              PYR_ERR_CORRUPT);
    body[0] ^= 1;
    CHECK_INT(checkpoint_header_decode((struct bytes){body, 4}, &count, nullptr), PYR_ERR_CORRUPT);
}
