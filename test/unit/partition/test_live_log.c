/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how partition/offline/live_log.c handles failures while another process has the store open.
 */
#include <errno.h>

#include "base/endian.h"
#include "fault/shard_case.h"
#include "io/ops.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/offline/live_log.h"
#include "partition/shard/internal.h"
#include "record/batch.h"
#include "segment/writer.h"
#include "sim/io/damage.h"
#include "sim/io/sweep.h"

#define LOG_PATH      "/data/orders-0"
#define WAL_PATH      "/data/wal/1.0/00000000.wal"
#define FIRST_SEGMENT LOG_PATH "/00000000000000000000.log"

static struct shard_fixture life;
static struct sim *reader;

/* Open a store whose log has 10 records in a segment, and 10 more in the WAL. */
static void begin(void)
{
    shard_case_open_logs(&life, sim_disk_create(), 5, 1);
    shard_case_fill(&life, 0, 1);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    shard_case_fill(&life, 0, 1);
    reader = sim_create(&(struct sim_options){.disk = life.disk, .seed = 6});
}

static void end(void)
{
    CHECK_INT(io_testing_allocations_live(sim_io(reader)), 0);
    sim_destroy(reader);
    shard_case_destroy(&life);
}

static enum pyr_err read_rest(struct live_log *live, struct pyr_error *reterr)
{
    struct bytes batches = {0};

    do {
        TRY(live_log_next(live, &batches, reterr));
    } while (batches.count > 0);
    return PYR_OK;
}

/* Read the log, and check that it is complete unless an error is returned. */
static enum pyr_err read_all(struct pyr_error *reterr)
{
    struct live_log live = {0};

    enum pyr_err err = live_log_open(&live, sim_io(reader), "/data", shard_case_name(0), reterr);
    if (err == PYR_OK) {
        err = read_rest(&live, reterr);
    }
    CHECK(err != PYR_OK || live.offset == life.logs[0]->offset_end);
    live_log_close(&live);
    return err;
}

/* The log must not seem to be shorter, missing or damaged. */
TEST(live_log, reports_a_shortage_as_such)
{
    begin();

    for (struct sim_sweep sweep = {0}; sim_sweep_next(&sweep);) {
        struct pyr_error error;
        sim_sweep_arm(&sweep, reader);
        enum pyr_err err = read_all(&error);
        sim_sweep_disarm(&sweep, reader);
        CHECK_TEXT(err == PYR_OK || err_is_shortage(err) ? "" : error.message, "");
    }

    end();
}

/* Like begin(), with several segments. Return the size of the first batch. */
static int64_t begin_long(void)
{
    begin();
    shard_case_fill(&life, 0, 12);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    const struct bytes_mut file = sim_damage_read(life.disk, FIRST_SEGMENT);
    const int64_t bytes = batch_header_of((struct bytes){file.data, file.count}).bytes;
    free(file.data);
    return bytes;
}

/* Only a compacted segment may end before the next one begins, and its index says which it is. */
TEST(live_log, reports_a_short_segment_as_damaged_only_if_it_can_read_the_index)
{
    struct live_log live = {0};
    int64_t batch_bytes = begin_long();
    CHECK(sim_disk_truncate(life.disk, FIRST_SEGMENT, batch_bytes));
    CHECK_INT(live_log_open(&live, sim_io(reader), "/data", shard_case_name(0), nullptr), PYR_OK);
    sim_fault_add(reader, &(struct sim_fault){.kind = SIM_OPEN, .error = EMFILE});

    CHECK_INT(read_rest(&live, nullptr), PYR_ERR_NO_FILES);
    CHECK_INT(read_rest(&live, nullptr), PYR_ERR_CORRUPT);

    CHECK_INT(live.offset, 10);
    live_log_close(&live);
    end();
}

/* The checksum of a batch does not cover its offset. */
TEST(live_log, stops_at_a_batch_whose_offset_does_not_fit_its_segment)
{
    static const int64_t offsets[] = {9, 1000};

    for (size_t row = 0; row < COUNT_OF(offsets); row++) {
        uint8_t field[8];
        struct pyr_error error;
        put_be64(field, (uint64_t)offsets[row]);
        int64_t position = begin_long();
        CHECK(sim_disk_poke(life.disk, FIRST_SEGMENT, position, (struct bytes){field, 8}));

        CHECK_INT(read_all(&error), PYR_ERR_CORRUPT);

        CHECK(strstr(error.message, "from offset 10 on"));
        end();
    }
}

TEST(live_log, allows_no_gap_in_the_last_segment)
{
    begin();
    CHECK(sim_disk_flip(life.disk, FIRST_SEGMENT, 7, 0));

    CHECK_INT(read_all(nullptr), PYR_ERR_CORRUPT);

    end();
}

TEST(live_log, reports_a_corrupt_checkpoint)
{
    begin();
    CHECK(sim_disk_flip(life.disk, "/data/wal/1.0/checkpoint", 100, 1));
    CHECK(sim_disk_flip(life.disk, "/data/wal/1.0/checkpoint.copy", 100, 1));

    CHECK_INT(read_all(nullptr), PYR_ERR_CORRUPT);

    end();
}

TEST(live_log, reports_a_wal_that_is_damaged_in_every_attempt)
{
    struct pyr_error error;
    begin();
    int64_t position = (int64_t)wal_durable_position(life.shard->wal) % (64 * KIB);
    shard_case_fill(&life, 0, 1);
    shard_case_fill(&life, 0, 1);
    CHECK(sim_disk_flip(life.disk, WAL_PATH, position + 150, 2));

    CHECK_INT(read_all(&error), PYR_ERR_CORRUPT);

    CHECK(strstr(error.message, "the WAL is damaged"));
    end();
}

TEST(live_log, reports_a_wal_that_lacks_an_entry)
{
    struct pyr_error error;
    begin();
    life.logs[0]->entry_number++;
    shard_case_fill(&life, 0, 1);

    CHECK_INT(read_all(&error), PYR_ERR_CORRUPT);

    CHECK(strstr(error.message, "entries are missing"));
    end();
}

TEST(live_log, does_not_exist_without_its_directory_or_before_its_store_is_ready)
{
    struct dir unready;
    begin();
    CHECK_INT(disk_rename(life.disk, LOG_PATH, "/aside"), 0);
    CHECK_INT(read_all(nullptr), PYR_ERR_NOT_FOUND);

    CHECK_INT(disk_rename(life.disk, "/aside", LOG_PATH), 0);
    unready = life.dir;
    unready.is_new = true;
    CHECK_INT(dir_write_marker(&unready, nullptr), PYR_OK);
    CHECK_INT(read_all(nullptr), PYR_ERR_NOT_FOUND);
    end();
}

TEST(live_log, gives_up_on_a_compaction_that_never_ends)
{
    struct pyr_error error;
    begin();
    CHECK_INT(
        disk_make(life.disk, LOG_PATH "/00000000000000000000.log.swap", false, &(uint32_t){0}), 0);

    CHECK_INT(read_all(&error), PYR_ERR_BUSY);

    CHECK(strstr(error.message, "open the store once"));
    end();
}

static const struct io_ops *real_ops;

/* Just before a segment is opened, give its directory to a new log. */
static int open_after_replacing(struct io *io,
                                const char *path,
                                uint32_t flags,
                                struct io_file **ret_file)
{
    const struct segment_metadata other = {.log = {{1}}, .topic = {{1}}};
    char text[SEGMENT_METADATA_BYTES_MAX];

    if (strstr(path, ".log")) {
        const struct bytes data = {(const uint8_t *)text, segment_metadata_put(text, &other)};
        CHECK_INT(
            segment_file_replace(life.io, LOG_PATH, SEGMENT_METADATA_FILE_NAME, data, nullptr),
            PYR_OK);
    }
    return real_ops->open(io, path, flags, ret_file);
}

TEST(live_log, does_not_read_a_new_log_that_has_taken_the_name)
{
    struct pyr_error error;
    begin();
    real_ops = sim_io(reader)->ops;
    struct io_ops ops = *real_ops;
    ops.open = open_after_replacing;
    sim_io(reader)->ops = &ops;

    CHECK_INT(read_all(&error), PYR_ERR_NOT_FOUND);

    CHECK(strstr(error.message, "just been deleted"));
    end();
}

static int listings_left;
static bool hides_last;

/* Leave the first or last segment out of one listing, as if it had been added or removed. */
static int list_without_segment(struct io *io, const char *path, struct io_entries *ret_entries)
{
    TRY_ERRNO(real_ops->list(io, path, ret_entries));
    if (strcmp(path, LOG_PATH) != 0 || --listings_left != 0) {
        return 0;
    }
    struct io_entry *hidden = nullptr;
    for (size_t index = 0; index < ret_entries->count; index++) {
        const char *name = ret_entries->rows[index].name;
        if (segment_name_base(name, SEGMENT_KIND_LOG, SEGMENT_SUFFIX_NONE) >= 0 &&
            (hides_last || !hidden)) {
            hidden = &ret_entries->rows[index];
        }
    }
    CHECK(hidden);
    hidden->name = "other";
    return 0;
}

TEST(live_log, starts_over_if_the_segments_change_while_they_are_opened)
{
    (void)begin_long();
    real_ops = sim_io(reader)->ops;
    struct io_ops ops = *real_ops;
    ops.list = list_without_segment;
    sim_io(reader)->ops = &ops;

    for (int row = 0; row < 4; row++) { /* The second listing opens them, and the third checks. */
        listings_left = 2 + row / 2;
        hides_last = row % 2;
        CHECK_INT(read_all(nullptr), PYR_OK);
        CHECK(listings_left < -1);
    }
    sim_fault_add(reader, &(struct sim_fault){SIM_OPEN, FIRST_SEGMENT, .error = ENOENT});
    sim_fault_add(reader, &(struct sim_fault){SIM_STAT, FIRST_SEGMENT, .nth = 2, .error = ENOENT});
    CHECK_INT(read_all(nullptr), PYR_OK);
    CHECK_INT(sim_fault_count(reader), 2);
    end();
}
