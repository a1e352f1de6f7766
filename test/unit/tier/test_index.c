/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the index format and the keys of tiered storage.
 */
#include "base/checksum.h"
#include "base/endian.h"
#include "io/object_store.h"
#include "lib/case.h"
#include "record/validate.h"
#include "tier/index.h"

enum { SAMPLE_BYTES = 64 + (2 * 92) + 4 + 4 };

static const struct log_id log_id = {{0xab, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 0, 0, 0, 26}};
static const struct tier_stamp stamp = {1, 2, 255};
static const struct tier_entry blocks[] = {
    {TIER_BLOCK, {1, 2, 255}, 30, 0, 100, 11, 10, 20, 3, 900, 50, 100, -1, 4},
    {TIER_BLOCK, {1, 2, 255}, 30, 100, 70, 12, 20, 30, 5, 800, 60, 170, 4, 6}};

static struct bytes encode(const struct tier_entry *entries, uint8_t *memory)
{
    const struct tier_index index = {log_id, stamp, 3, 2, 10, 30, {0}, bytes_of_text("tail")};

    tier_index_encode(&index, entries, (struct bytes_mut){memory, SAMPLE_BYTES});
    return (struct bytes){memory, tier_index_bytes(2, 4)};
}

TEST(index, has_the_documented_layout)
{
    uint8_t memory[SAMPLE_BYTES];
    uint8_t again[SAMPLE_BYTES];
    struct tier_index index = {0};
    const struct bytes data = encode(blocks, memory);

    CHECK_INT(get_le32(memory + SAMPLE_BYTES - 4), 0x53b21428);
    CHECK_INT(tier_index_decode(data, &log_id, &index), PYR_OK);
    CHECK(index.phase == 3 && index.start == 10 && index.end == 30);
    CHECK(bytes_equal(index.tail, bytes_of_text("tail")));
    const struct tier_entry decoded[] = {tier_index_entry(&index, 0), tier_index_entry(&index, 1)};
    CHECK(bytes_equal(encode(decoded, again), data));
    CHECK_INT(tier_index_decode(data, &(struct log_id){{1}}, &index), PYR_ERR_CORRUPT);
}

TEST(index, detects_every_flipped_bit_even_with_a_new_checksum)
{
    uint8_t memory[SAMPLE_BYTES];
    struct tier_index index = {0};
    const struct bytes data = encode(blocks, memory);
    const struct tier_entry parent = tier_entry_parent(blocks, 2, stamp, 170, data);

    CHECK(parent.level == TIER_OBJECT && parent.timestamp_max == 900 && parent.epoch_before == -1);
    CHECK_INT(tier_index_decode(data, &log_id, &index), PYR_OK);
    CHECK(tier_index_is_child(&index, &parent));
    for (size_t bit = 0; bit < (data.count - 4) * 8; bit++) {
        (void)encode(blocks, memory);
        CHECK(tier_index_decode((struct bytes){memory, bit / 8}, &log_id, &index) != PYR_OK);
        memory[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        CHECK_INT(tier_index_decode(data, &log_id, &index), PYR_ERR_CORRUPT);
        put_le32(memory + data.count - 4,
                 checksum_crc32c(0, (struct bytes){memory, data.count - 4}));
        CHECK(tier_index_decode(data, &log_id, &index) != PYR_OK ||
              !tier_index_is_child(&index, &parent));
    }
}

TEST(index, refuses_gaps_and_cycles)
{
    uint8_t memory[SAMPLE_BYTES];
    struct tier_index index = {0};
    struct tier_entry entries[] = {blocks[0], blocks[1]};

    entries[1].level = TIER_OBJECT;
    const struct bytes data = encode(entries, memory);
    const struct tier_entry parent = tier_entry_parent(blocks, 2, stamp, 0, data);
    CHECK_INT(tier_index_decode(data, &log_id, &index), PYR_OK);
    CHECK(!tier_index_is_child(&index, &parent));
    entries[1].first++;
    CHECK_INT(tier_index_decode(encode(entries, memory), &log_id, &index), PYR_ERR_CORRUPT);
}

TEST(index, checks_the_framing_of_a_block)
{
    uint8_t memory[BATCH_HEADER_BYTES];
    const struct bytes data = {memory, sizeof memory};

    (void)batch_build_gap((struct bytes_mut){memory, sizeof memory}, 0, 10);
    put_be64(memory, 13);
    CHECK(tier_block_is_valid(data, &blocks[0]));
    CHECK(!tier_block_is_valid((struct bytes){memory, sizeof memory - 1}, &blocks[0]));
    put_be64(memory, 14);
    CHECK(!tier_block_is_valid(data, &blocks[0]));
    put_be64(memory, INT64_MAX);
    CHECK(!tier_block_is_valid(data, &blocks[0]));
}

TEST(index, parses_only_its_own_keys)
{
    char key[OBJECT_KEY_BYTES] = {0};

    tier_key_manifest(key, &log_id, stamp);
    CHECK(strcmp(key, "topics/ab0102030405060708090a0b/0000001a/m/00000001-00000002-000000ff") ==
          0);
    struct tier_key parsed = tier_key_parse(key);
    CHECK(parsed.kind == TIER_KEY_MANIFEST && parsed.stamp.serial == 255);
    tier_key_data(key, &log_id, INT64_C(0x123456789a), stamp);
    parsed = tier_key_parse(key);
    CHECK(parsed.kind == TIER_KEY_DATA && parsed.end == INT64_C(0x123456789a));
    CHECK(log_id_equal(&parsed.log, &log_id) && tier_stamp_compare(parsed.stamp, stamp) == 0);
    size_t count = strlen(key);
    key[count] = '0';
    CHECK_INT(tier_key_parse(key).kind, TIER_KEY_OTHER);
    while (count > 0) {
        key[--count] = '\0';
        CHECK_INT(tier_key_parse(key).kind, TIER_KEY_OTHER);
    }
}
