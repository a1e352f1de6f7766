/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the encoders against docs/reference/formats/wal.md, and the decoders against random
 * damage.
 */
#include "base/bytes.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "base/prng.h"
#include "lib/case.h"
#include "wal/checkpoint.h"
#include "wal/format.h"

static const struct wal_identity identity = {
    .storage_id = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15},
    .shard = 0x01020304,
    .file_bytes = 64 << 10,
};

/* The bytes are pinned so that existing WALs stay readable. */
TEST(format, writes_the_file_header_as_documented)
{
    static uint8_t block[BLOCK_BYTES];
    struct wal_file_header header = {.identity = identity,
                                     .slot = 5,
                                     .generation = 0x0807,
                                     .bytes = identity.file_bytes};
    static const uint8_t expected[WAL_FILE_HEADER_BYTES - 8] = {
        0x50, 0x57, 0x4c, 0x4a, 1,  0,  0,  0,  0,    1,    2,    3,    4, 5, 6, 7,
        8,    9,    10,   11,   12, 13, 14, 15, 0x04, 0x03, 0x02, 0x01, 5, 0, 0, 0,
        0x07, 0x08, 0,    0,    0,  0,  0,  0,  0,    0,    1,    0,    0, 0, 0, 0};

    wal_file_header_encode(&header, block);
    struct wal_file_header got;

    CHECK_BYTES(block, expected, sizeof expected);
    CHECK_INT(wal_file_header_decode(block, &got), WAL_HEADER_GOOD);
    CHECK_INT(got.slot, 5);
    CHECK_INT(got.generation, 0x0807);
    CHECK_INT(got.identity.shard, identity.shard);
}

/* Positions are computed from these fields, so a valid checksum is not enough. */
TEST(format, rejects_an_impossible_file_header)
{
    enum { CHECKED_BYTES = WAL_FILE_HEADER_BYTES - 8 };

    static const struct {
        uint64_t generation;
        uint64_t file_bytes;
        uint16_t units; /* The length of a file that is still short. */
    } rows[] = {
        {1, MIB, 1}, /* Valid. */
        {0, MIB, 0},
        {UINT64_MAX / MIB, MIB, 0},
        {1, 0, 0},
        {1, WAL_FILE_BYTES_MIN - BLOCK_BYTES, 0},
        {1, WAL_FILE_BYTES_MAX + BLOCK_BYTES, 0},
        {1, MIB + 1, 0},
        {1, MIB, MIB / WAL_GROWTH_UNIT_BYTES},
    };

    static uint8_t block[BLOCK_BYTES];
    struct wal_file_header header = {.identity = identity, .generation = 1};
    wal_file_header_encode(&header, block);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        put_le16(block + 6, rows[row].units);
        put_le64(block + 32, rows[row].generation);
        put_le64(block + 40, rows[row].file_bytes);
        put_le64(block + CHECKED_BYTES,
                 checksum_hash64(WAL_FILE_MAGIC, (struct bytes){block, CHECKED_BYTES}));
        CHECK_INT(wal_file_header_decode(block, &header),
                  row == 0 ? WAL_HEADER_GOOD : WAL_HEADER_BAD);
    }
}

/* The pinned checksum detects any change to the seed or the layout. */
TEST(format, writes_the_flush_header_as_documented)
{
    uint8_t data[WAL_FLUSH_HEADER_BYTES];
    struct wal_flush_header header = {
        .flags = WAL_FLUSH_EMPTY | WAL_FLUSH_CLEAN,
        .position = 3 * (64 << 10) + 8192,
        .sequence = 0x11,
        .run = 0x22,
        .durable_upto = 0x1000,
        .previous_checksum = 0x3333,
        .bytes = 4096,
        .bytes_used = 72,
        .entry_count = 0,
        .previous_used = 0x44,
    };
    static const uint8_t expected[WAL_FLUSH_HEADER_BYTES] = {
        0x50, 0x57, 0x4c, 0x46, 1,  0, 3, 0, 0,    0x20, 3, 0, 0,    0, 0, 0,
        0x11, 0,    0,    0,    0,  0, 0, 0, 0x22, 0,    0, 0, 0,    0, 0, 0,
        0,    0x10, 0,    0,    0,  0, 0, 0, 0x33, 0x33, 0, 0, 0,    0, 0, 0,
        0,    0x10, 0,    0,    72, 0, 0, 0, 0,    0,    0, 0, 0x44, 0, 0, 0};

    wal_flush_header_encode(&identity, &header, data);
    struct wal_flush_header got;

    CHECK_BYTES(data, expected, sizeof expected - 8);
    CHECK(wal_flush_header_decode(&identity, header.position, data, &got));
    CHECK_INT(got.checksum, header.checksum);
    CHECK(header.checksum == UINT64_C(0x609db10eebb68e50));
}

/* A flush header is valid at no other position and in no other generation (WALF-2). */
TEST(format, binds_a_flush_header_to_its_place)
{
    uint8_t data[WAL_FLUSH_HEADER_BYTES];
    struct wal_flush_header header = {.position = 3 * (64 << 10) + 8192,
                                      .bytes = 4096,
                                      .bytes_used = 72};
    wal_flush_header_encode(&identity, &header, data);
    struct wal_flush_header got;

    CHECK(!wal_flush_header_decode(&identity, header.position + 4096, data, &got));
    CHECK(!wal_flush_header_decode(&identity, header.position + (64 << 10), data, &got));
    struct wal_identity other = identity;
    other.shard++;
    CHECK(!wal_flush_header_decode(&other, header.position, data, &got));
    other = identity;
    other.storage_id[15]++;
    CHECK(!wal_flush_header_decode(&other, header.position, data, &got));
}

/* WALF-1. A valid checksum is not enough, because replay reads as much as these lengths say. */
TEST(format, rejects_a_flush_header_with_an_impossible_length)
{
    enum { CHECKED_BYTES = WAL_FLUSH_HEADER_BYTES - 8, LEFT = (64 << 10) - (3 * BLOCK_BYTES) };

    static const struct {
        uint32_t bytes;
        uint32_t bytes_used;
    } rows[] = {{LEFT, LEFT}, {LEFT + BLOCK_BYTES, 72}, {100, 72}, {4096, 71}, {4096, 4097}};
    struct wal_flush_header header = {.position = 3 * (64 << 10) + 8192};
    uint8_t data[WAL_FLUSH_HEADER_BYTES];
    wal_flush_header_encode(&identity, &header, data);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        put_le32(data + 48, rows[row].bytes);
        put_le32(data + 52, rows[row].bytes_used);
        put_le64(data + CHECKED_BYTES, checksum_hash64(wal_flush_seed(&identity, 3),
                                                       (struct bytes){data, CHECKED_BYTES}));
        CHECK_INT(wal_flush_header_decode(&identity, header.position, data, &header), row == 0);
    }
}

TEST(format, rejects_a_payload_that_does_not_suit_its_kind)
{
    static const struct {
        enum wal_entry_kind kind;
        uint32_t payload_bytes;
        uint32_t checked_bytes;
        bool is_valid;
    } rows[] = {
        {WAL_ENTRY_APPEND_INDIRECT, WAL_SEGMENT_REF_BYTES, WAL_SEGMENT_REF_BYTES, true},
        {WAL_ENTRY_APPEND_INDIRECT, WAL_SEGMENT_REF_BYTES, 8, false},
        {WAL_ENTRY_APPEND_INDIRECT, 8, 8, false},
        {WAL_ENTRY_CHECKPOINT, WAL_MARK_BYTES, WAL_MARK_BYTES, true},
        {WAL_ENTRY_CHECKPOINT, WAL_MARK_BYTES, 8, false},
        {WAL_ENTRY_CHECKPOINT, 8, 8, false},
    };

    static const uint8_t payload[WAL_SEGMENT_REF_BYTES];
    uint8_t data[WAL_ENTRY_HEADER_BYTES + sizeof payload];
    const struct bytes flush = {data, sizeof data};
    struct wal_entry_view view;
    struct wal_mark mark;

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        const struct wal_entry entry = {.kind = WAL_ENTRY_APPEND,
                                        .parts[0] = {payload, rows[row].payload_bytes},
                                        .checked_bytes = rows[row].checked_bytes};
        const struct bytes checked = {data + 8, WAL_ENTRY_HEADER_BYTES - 8 + entry.checked_bytes};
        wal_entry_encode(&entry, 0, 0, data, 0);
        data[12] = (uint8_t)rows[row].kind;
        put_le64(data, checksum_hash64(0, checked));
        CHECK_INT(wal_entry_decode(flush, 0, 0, &view), rows[row].is_valid);
    }
    CHECK(!wal_entry_decode(flush, sizeof data + WAL_ENTRY_ALIGNMENT, 0, &view));
    CHECK(!wal_mark_decode((struct bytes){payload, WAL_MARK_BYTES - 1}, &mark));
}

TEST(format, records_no_commit_offset_that_lags_too_far)
{
    struct wal_entry entry = {.offset = UINT32_MAX};

    for (int64_t committed = 0; committed <= 2; committed++) {
        entry.commit_lag = wal_commit_lag(entry.offset, committed);
        CHECK_INT(wal_entry_commit(&entry), committed == 2 ? 2 : -1);
    }
}

/* An entry round-trips, and is valid only at its own position (WALF-3). */
TEST(format, binds_an_entry_to_its_place)
{
    static uint8_t flush[4096];
    struct wal_flush_location place = {3 * (64 << 10) + 8192, 4, 5};
    uint64_t seed = wal_entry_seed(&identity, &place);
    struct wal_entry entry = {
        .kind = WAL_ENTRY_APPEND,
        .log = {{1, 2, 3}},
        .offset = -5,
        .epoch = -6,
        .number = 7,
        .parts = {bytes_of_text("head"), bytes_of_text("body")},
        .checked_bytes = 4,
    };
    wal_entry_encode(&entry, 0, seed, flush, 72);
    struct wal_entry_view view;
    struct bytes bytes = {flush, sizeof flush};

    CHECK(wal_entry_decode(bytes, 72, seed, &view));
    CHECK_INT(view.entry.offset, -5);
    CHECK_INT(view.entry.epoch, -6);
    CHECK_INT(view.entry.number, 7);
    CHECK_INT(view.bytes, WAL_ENTRY_HEADER_BYTES + 8);
    CHECK_BYTES(view.entry.parts[0].data, "headbody", 8);
    memmove(flush + 80, flush + 72, 80);
    CHECK(!wal_entry_decode(bytes, 80, seed, &view));
    place.sequence++;
    CHECK(!wal_entry_decode(bytes, 72, wal_entry_seed(&identity, &place), &view));
    flush[80 + 64 + 5] ^= 1; /* "body" is not covered here; it has its own checksum. */
    wal_entry_encode(&entry, 0, seed, flush, 72);
    flush[72 + 64 + 5] ^= 1;
    CHECK(wal_entry_decode(bytes, 72, seed, &view));
    flush[72 + 64 + 1] ^= 1;
    CHECK(!wal_entry_decode(bytes, 72, seed, &view));
}

/* Decoding never reads outside its input (WALF-1). */
TEST(format, decodes_any_input_within_bounds)
{
    struct prng prng = prng_of(case_seed(7), 0);
    struct wal_flush_location place = {3 * (64 << 10) + 8192, 4, 5};
    uint64_t seed = wal_entry_seed(&identity, &place);
    struct wal_entry entry = {.kind = WAL_ENTRY_APPEND, .parts[0] = bytes_of_text("payload")};
    for (int round = 0; round < 20000; round++) {
        size_t count = (size_t)(prng_next(&prng) % 200);
        uint8_t *data = malloc(count + 1);
        assert_non_null(data);
        uint8_t whole[200] = {0};
        wal_entry_encode(&entry, 0, seed, whole, 0);
        memcpy(data, whole, count);
        for (int flip = 0; flip < 3 && count > 0; flip++) {
            data[prng_next(&prng) % count] = (uint8_t)prng_next(&prng);
        }
        struct wal_entry_view view;
        if (wal_entry_decode((struct bytes){data, count}, 0, seed, &view)) {
            CHECK(view.bytes <= count);
            CHECK(view.entry.parts[0].count <= view.bytes - WAL_ENTRY_HEADER_BYTES);
        }
        free(data);
    }
}

TEST(checkpoint, rejects_an_invalid_resume_position)
{
    uint8_t data[WAL_CHECKPOINT_HEADER_BYTES];
    struct wal_checkpoint good = {.number = 1,
                                  .file_bytes = 64 << 10,
                                  .resume.position = (64 << 10) + 8192};
    struct wal_checkpoint got;
    wal_checkpoint_encode(&good, data);
    CHECK(wal_checkpoint_decode((struct bytes){data, sizeof data}, &got));
    CHECK_INT(got.resume.position, good.resume.position);
    CHECK(!wal_checkpoint_decode((struct bytes){data, sizeof data - 1}, &got));

    good.resume.position = 8192; /* Generation 0. */
    wal_checkpoint_encode(&good, data);
    CHECK(!wal_checkpoint_decode((struct bytes){data, sizeof data}, &got));
    good.resume.position = (64 << 10) + 4096; /* Inside the file headers. */
    wal_checkpoint_encode(&good, data);
    CHECK(!wal_checkpoint_decode((struct bytes){data, sizeof data}, &got));
    put_le64(data + 8, 5000); /* Files of 5,000 bytes. */
    CHECK(!wal_checkpoint_decode((struct bytes){data, sizeof data}, &got));
}
