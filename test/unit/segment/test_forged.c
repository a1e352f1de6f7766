/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives one field of a .digest file a wrong value and a valid checksum, as a file from another
 * backup would have. Nothing may then crash or return a wrong record.
 */

#include "base/checksum.h"
#include "base/endian.h"
#include "gap_case.h"
#include "lib/case.h"
#include "record/batch.h"
#include "segment/repair/mirror_file.h"
#include "segment/repair/repair.h"
#include "segment/repair/scrub.h"
#include "segment/repair/verify.h"

/* The positions of the fields in an entry; see segment/format.h. */
enum {
    OFFSET = 0,
    HASH = 8,
    TIMESTAMP = 16,
    POSITION = 32,
    EPOCH = 36,
    TIMESTAMP_OFFSET = 40,
    KIND = 48,
    INTERNAL = 56,
    CRC = 64
};

/* Adds `change` to the 32 bits at `position` of an entry. */
struct forgery {
    size_t position;
    int32_t change;
};

static const struct forgery forgeries[] = {
    {OFFSET, 1},
    {OFFSET, -1},
    {OFFSET, -25},
    {OFFSET, -40},
    {HASH, 1},
    {TIMESTAMP, -500},
    {POSITION, 1},
    {POSITION, -1},
    {POSITION, 100000},
    {EPOCH, 1},
    {EPOCH, -1},
    {EPOCH, -5},
    {TIMESTAMP_OFFSET, INT32_MIN},
    {KIND, -DIGEST_ENTRY_INDEX},
    {KIND, DIGEST_ENTRY_START},
    {KIND, DIGEST_ENTRY_END},
    {INTERNAL, 1},
    {INTERNAL, 29},
    {INTERNAL, 31},
};

static struct gap_case fixture;

static void forge_entry(const struct segment_identity *identity,
                        uint32_t slot,
                        struct forgery forgery)
{
    const char *path = log_case_path(&fixture.log, identity->offset_base, SEGMENT_KIND_DIGEST);
    uint8_t *file = log_case_load(fixture.log.io, path, &(size_t){0});
    uint8_t *entry = file + digest_entry_position(slot);
    uint8_t seed[LOG_ID_BYTES + 12];

    memcpy(seed, identity->log.value, LOG_ID_BYTES);
    put_le64(seed + LOG_ID_BYTES, (uint64_t)identity->offset_base);
    put_le32(seed + LOG_ID_BYTES + 8, slot);
    put_le32(entry + forgery.position,
             get_le32(entry + forgery.position) + (uint32_t)forgery.change);
    uint32_t crc = checksum_crc32c(0, (struct bytes){seed, sizeof seed});
    put_le32(entry + CRC, checksum_crc32c(crc, (struct bytes){entry, CRC}));
    CHECK(sim_disk_poke(fixture.disk, path, digest_entry_position(slot),
                        (struct bytes){entry, DIGEST_ENTRY_BYTES}));
    free(file);
}

/* Read the batch at @offset, or else look for its gap. */
static void read_batch(int64_t offset)
{
    static uint8_t memory[BLOCK_BYTES];
    const struct segment_read want = {.offset = offset,
                                      .offset_end = INT64_MAX,
                                      .buffer = {memory, sizeof memory}};
    struct segment_view view;
    struct segment_run run;
    struct segment_gap gap;

    CHECK_INT(segment_log_view(fixture.log.log, offset, &view, nullptr), PYR_OK);
    enum pyr_err err = segment_view_read(&view, &want, &run, nullptr);
    if (err == PYR_OK) {
        (void)gap_case_check(run.data, offset);
    } else if (segment_gap_find(&view, offset, &gap, nullptr) == PYR_OK) {
        CHECK(gap.offset <= offset && offset < gap.offset_end);
    }
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    segment_log_view_release(fixture.log.log, &view);
}

static void read_segment(const struct segment_info *info)
{
    for (int64_t offset = info->start.offset; offset < info->end.offset; offset += 12) {
        read_batch(offset);
    }
}

/* Forge the entry @slot of the segment at @index, with intact batches and with damaged headers. */
static void try_forgery(size_t index, uint32_t slot, struct forgery forgery)
{
    static const uint8_t zeros[500];
    static struct segment_verify_result result;
    gap_case_init(&fixture);
    gap_case_checkpoint(&fixture);
    struct io *io = fixture.log.io;
    const struct segment_info info = fixture.log.log->rows[index]->info;
    const struct mirror_file digest = {io, "/log", &info, SEGMENT_KIND_DIGEST};
    const int64_t base = info.identity.offset_base;

    forge_entry(&info.identity, MIN(slot, info.entry_count - 1), forgery);

    CHECK_INT(segment_verify_dir(io, "/log", &fixture.point, &result, nullptr), PYR_OK);
    enum pyr_err err = mirror_file_verify(&digest, SEGMENT_SUFFIX_NONE, nullptr);
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    err = segment_tail_verify(io, "/log", &info.identity, &info.end, nullptr);
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    for (int turn = 0; turn < 2; turn++) {
        read_segment(&info);
        CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, base), 0, 0));
        CHECK(sim_disk_poke(fixture.disk, gap_case_path(&fixture, base), 5000,
                            (struct bytes){zeros, sizeof zeros}));
        fixture.log.log->rows[index]->damage.has_gaps = true;
    }
    err = gap_case_restart(&fixture);
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    if (err == PYR_OK) {
        CHECK_INT(log_case_end(&fixture.log), RECORDS);
        read_segment(&info);
    }
    gap_case_deinit(&fixture);
}

static void try_forgeries(size_t index)
{
    enum { SLOTS = 4 };

    for (size_t turn = 0; turn < SLOTS * COUNT_OF(forgeries); turn++) {
        try_forgery(index, (uint32_t)(turn % SLOTS), forgeries[turn / SLOTS]);
    }
}

TEST(segment_forged, entry_of_a_sealed_segment_is_harmless)
{
    try_forgeries(1);
}

TEST(segment_forged, entry_of_the_active_segment_is_harmless)
{
    try_forgeries(2);
}

TEST(segment_forged, entry_past_the_end_is_no_range_to_repair)
{
    struct segment_view view;
    struct segment_repair repair;
    gap_case_init(&fixture);
    const struct segment_info *info = &fixture.log.log->rows[1]->info;
    forge_entry(&info->identity, 1, (struct forgery){POSITION, 100000});
    CHECK_INT(segment_log_view(fixture.log.log, info->start.offset, &view, nullptr), PYR_OK);

    enum pyr_err err =
        segment_repair_find(&view, info->start.offset, SEGMENT_REPAIR_END_FINAL, &repair, nullptr);

    CHECK_INT(err, PYR_ERR_CORRUPT);
    segment_log_view_release(fixture.log.log, &view);
    gap_case_deinit(&fixture);
}

/* The scrub rewinds to an entry whose offset is past the segment's end. The index is so long that
 * the search for the scrub's own offset does not see that entry. */
TEST(segment_forged, entry_does_not_move_a_rewinding_scrub_forward)
{
    struct segment_scrub scrub;
    gap_case_init_empty(&fixture);
    struct segment_log *log = fixture.log.log;
    log->bytes_max = MIB;
    for (int round = 0; round < 25; round++) {
        CHECK_INT(log_case_append(&fixture.log, BATCHES), PYR_OK);
    }
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    const struct segment_info *info = &log->rows[0]->info;
    forge_entry(&info->identity, 2, (struct forgery){OFFSET, 100000}); /* Slot 1 is the epoch's. */
    CHECK_INT(segment_scrub_init(&scrub, fixture.log.io, BLOCK_BYTES), PYR_OK);
    segment_scrub_start(&scrub, log, info->end.offset - 1);
    scrub.rewind_bytes = info->index_position - (SEGMENT_INDEX_INTERVAL_BYTES * 3 / 2);
    CHECK(segment_scrub_plan(&scrub, log, SEGMENT_BYTES));

    segment_scrub_run(&scrub);

    enum pyr_err err = segment_scrub_apply(&scrub, log, nullptr);
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    segment_scrub_deinit(&scrub, fixture.log.io);
    gap_case_deinit(&fixture);
}

/* The second epoch starts after the gap, but its record offset seems to lie before the gap. */
TEST(segment_forged, start_of_an_epoch_before_an_earlier_gap_fails_the_drop)
{
    enum { SECOND = 66, NEW_EPOCH = 126 };

    gap_case_init_empty(&fixture);
    CHECK_INT(log_case_append(&fixture.log, NEW_EPOCH / BATCH_RECORDS), PYR_OK);
    fixture.log.epoch++;
    CHECK_INT(log_case_append(&fixture.log, 10), PYR_OK);
    CHECK_INT(log_case_sync(&fixture.log), PYR_OK);
    CHECK(sim_disk_flip(fixture.disk, gap_case_path(&fixture, SECOND), 3500, 0));
    const struct segment_loss loss = gap_case_survey(&fixture);
    const struct segment_info *info = &fixture.log.log->rows[1]->info;
    forge_entry(&info->identity, info->entry_count - 2, (struct forgery){INTERNAL, 50});

    enum segment_compact_step step = gap_case_drop(&fixture, loss);

    CHECK(step == SEGMENT_COMPACT_FAILED && fixture.log.error.code == PYR_ERR_CORRUPT);
    gap_case_deinit(&fixture);
}
