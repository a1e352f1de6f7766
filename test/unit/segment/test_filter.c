/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the filter of compaction on single batches that are unusual or invalid. Covers
 * segment/compaction/compact_filter.c and offset_map.c.
 */
#include "gap_case.h"
#include "lib/case.h"
#include "record/builder.h"
#include "record/compress.h"
#include "segment/compaction/compact_filter.h"
#include "sim/io/sweep.h"

enum { VALUE_BYTES = 2000 };

static struct gap_case fixture;
static struct segment_rewrite rewrite;

/* Start a filter for which a later record has the key "old". */
static void setup(void)
{
    gap_case_init_empty(&fixture);
    rewrite = (struct segment_rewrite){.io = fixture.log.io, .aborts.range_end = INT64_MAX};
    CHECK_INT(offset_map_init(&rewrite.map, rewrite.io, 0, 1), PYR_OK);
    offset_map_put(&rewrite.map, OFFSET_MAP_RECORD, bytes_of_text("old"), 100);
}

static void teardown(void)
{
    segment_rewrite_deinit(&rewrite);
    gap_case_deinit(&fixture);
}

/* Build a compressed batch of a transaction, with the key "old" and then @key. */
static struct bytes_mut build_compressed(const char *key)
{
    static uint8_t plain[4 * VALUE_BYTES];
    static uint8_t packed[4 * VALUE_BYTES];
    static alignas(COMPRESS_WORKSPACE_ALIGNMENT) uint8_t workspace[1 << 17];
    static const uint8_t zeros[VALUE_BYTES];
    const struct batch_identity identity = {.producer_id = 7, .is_transactional = true};
    const char *const keys[] = {"old", key};
    struct builder builder;

    builder_init(&builder, (struct bytes_mut){plain, sizeof plain});
    for (size_t index = 0; index < COUNT_OF(keys); index++) {
        const struct record record = {.key = bytes_of_text(keys[index]),
                                      .value = {zeros, sizeof zeros}};
        CHECK_INT(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    size_t count = compress_records(
        BATCH_CODEC_LZ4, builder_records(&builder), (struct bytes_mut){workspace, sizeof workspace},
        (struct bytes_mut){packed + BATCH_HEADER_BYTES, sizeof packed - BATCH_HEADER_BYTES});
    const struct bytes_mut batch = {packed, BATCH_HEADER_BYTES + count};
    builder_seal_compressed(&builder, &identity, BATCH_CODEC_LZ4, batch);
    return batch;
}

/* Filter @batch, and return the header of the result. */
static struct batch_header filter(struct bytes_mut batch)
{
    struct bytes kept = {0};

    CHECK_INT(segment_rewrite_batch(&rewrite, (struct bytes){batch.data, batch.count}, &kept),
              PYR_OK);
    CHECK(kept.count > 0);
    return batch_header_of(kept);
}

/* The batch would otherwise count as undecodable, which stops the purge of tombstones. */
TEST(segment_rewrite, does_not_mistake_a_shortage_for_a_bad_batch)
{
    const struct bytes_mut batch = build_compressed("new");

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct bytes kept = {0};
        setup();
        sim_sweep_arm(&sweep, fixture.sim);
        enum pyr_err err =
            segment_rewrite_batch(&rewrite, (struct bytes){batch.data, batch.count}, &kept);
        sim_sweep_disarm(&sweep, fixture.sim);

        CHECK(err == PYR_OK ? batch_header_of(kept).record_count == 1 : err == PYR_ERR_NO_MEMORY);
        CHECK_INT(rewrite.batches_undecodable, 0);
        teardown();
    }
}

TEST(segment_rewrite, keeps_a_batch_that_it_cannot_decompress)
{
    for (int is_start_damaged = 0; is_start_damaged < 2; is_start_damaged++) {
        const struct bytes_mut batch = build_compressed("old");
        setup();
        memset(batch.data + (is_start_damaged ? BATCH_HEADER_BYTES : batch.count - 20), 0xff, 12);

        CHECK_INT(filter(batch).record_count, 2);

        CHECK_INT(rewrite.batches_undecodable, 1);
        teardown();
    }
}

TEST(segment_rewrite, leaves_the_empty_last_batch_of_a_producer_uncompressed)
{
    struct bytes_mut batch = build_compressed("old");
    setup();

    struct batch_header header = filter(batch);
    CHECK(header.record_count == 0 && batch_codec(&header) == BATCH_CODEC_NONE);

    header.attributes |= BATCH_CODEC_LZ4;
    batch.count = BATCH_HEADER_BYTES;
    batch_seal(batch, &header);
    CHECK_INT(filter(batch).producer_id, 7);

    header.attributes = BATCH_ATTRIBUTE_CONTROL;
    batch_seal(batch, &header);
    CHECK_INT(filter(batch).attributes, BATCH_ATTRIBUTE_CONTROL);
    CHECK_INT(rewrite.batches_undecodable, 0);
    teardown();
}

TEST(offset_map, keeps_the_highest_offset_and_compares_the_whole_hash)
{
    const struct bytes key = bytes_of_text("old");
    setup();

    offset_map_put(&rewrite.map, OFFSET_MAP_RECORD, key, 99);
    CHECK_INT(offset_map_get(&rewrite.map, OFFSET_MAP_RECORD, key), 100);

    for (uint64_t index = 0; index < rewrite.map.row_count; index++) {
        rewrite.map.rows[index].hash[1] ^= 1;
    }
    CHECK_INT(offset_map_get(&rewrite.map, OFFSET_MAP_RECORD, key), -1);
    teardown();
}
