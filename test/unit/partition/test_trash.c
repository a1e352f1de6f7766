/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how partition/cleanup/trash.c handles damaged files and failing file operations.
 */
#include <errno.h>
#include <stdio.h>

#include "base/checksum.h"
#include "base/endian.h"
#include "fault/shard_case.h"
#include "io/by_path.h"
#include "lib/case.h"
#include "partition/cleanup/trash.h"
#include "partition/shard/internal.h"
#include "segment/state_file.h"
#include "segment/writer.h"
#include "sim/io/damage.h"

static struct shard_fixture life;
static struct log_id id;
static char trash_path[PATH_BYTES_MAX];

/* Return the path of @name in the deleted log's directory. It is valid until the next call. */
static const char *path_of(const char *name)
{
    static char path[PATH_BYTES_MAX];

    segment_path_join(path, trash_path, name);
    return path;
}

static void make_entry(const char *name, bool is_dir)
{
    CHECK_INT(disk_make(life.disk, path_of(name), is_dir, &(uint32_t){0}), 0);
}

/* Open a store, and delete a log that has @batches batches. */
static void begin(int batches)
{
    char name[DELETED_NAME_BYTES_MAX];

    shard_case_open_logs(&life, sim_disk_create(), 5, 1);
    shard_case_fill(&life, 0, batches);
    id = life.logs[0]->id;
    deleted_name_format(shard_case_name(0), &id, name);
    dir_path(&life.dir, name, trash_path);
    CHECK_INT(shard_case_delete(&life, shard_case_name(0)), PYR_OK);
    shard_partition_release(life.logs[0]);
    life.logs[0] = nullptr;
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
}

static void expire(void)
{
    shard_deleted_expire(life.shard, &id, 0);
    shard_step(life.shard);
    (void)shard_case_idle(&life, 5);
}

/* Check that the deleted log is gone, and that quarantine/ has @quarantined entries. */
static void end(uint64_t quarantined)
{
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    CHECK(io_path_is_short(life.io, trash_path, 0));
    CHECK_INT(io_dir_count(life.io, "/data/quarantine"), quarantined);
    shard_case_destroy(&life);
    CHECK_INT(life.allocations_live, 0);
}

/* Remove or quarantine a deleted log with @fault. Return whether the fault was reached. */
static bool remove_with_fault(const struct sim_fault *fault, bool keeps_records)
{
    begin(1);
    make_entry("quarantine", true);
    make_entry("quarantine/a", false);
    make_entry("quarantine/b", false);
    life.shard->deleted->keeps_records = keeps_records;
    sim_fault_add(life.sim, fault);

    expire();

    bool has_failed = sim_fault_count(life.sim) > 0;
    sim_faults_clear(life.sim);
    (void)shard_case_idle(&life, 4000);
    end(keeps_records);
    return has_failed;
}

TEST(trash, repeats_a_removal_after_any_failed_operation)
{
    static const struct {
        struct sim_fault fault;
        bool keeps_records;
    } rows[] = {
        {{SIM_REMOVE, "-deleted", .nth = 1}, false},
        {{SIM_LIST, "-deleted", .nth = 1}, false},
        {{SIM_STAT, "-deleted", .nth = 1}, false},
        {{SIM_SYNC_DIR, .nth = 1}, false},
        {{SIM_MAKE_DIR, .nth = 1}, true},
        {{SIM_RENAME, .nth = 1}, true},
        {{SIM_SYNC_DIR, .nth = 1}, true},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct sim_fault fault = rows[row].fault;
        while (remove_with_fault(&fault, rows[row].keeps_records)) {
            fault.nth++;
        }
        CHECK(fault.nth > 1);
    }
}

TEST(trash, forgets_a_log_whose_directory_was_removed_by_hand)
{
    begin(1);
    sim_damage_delete_tree(life.disk, trash_path);

    expire();

    end(0);
}

/* FLD-3 */
TEST(trash, keeps_a_log_that_holds_an_unknown_directory)
{
    begin(1);
    make_entry("mine", true);

    expire();

    CHECK_INT(io_remove(life.io, path_of("mine")), 0);
    (void)shard_case_idle(&life, 4000);
    end(0);
}

TEST(trash, quarantines_a_log_on_request_unless_it_is_known_to_be_empty)
{
    for (int is_readable = 0; is_readable < 2; is_readable++) {
        begin(0);
        make_entry("large", false); /* Its removal takes several steps. */
        CHECK(sim_disk_poke(life.disk, path_of("large"), HURRIED_STEP_BYTES, bytes_of_text("x")));
        if (!is_readable) {
            CHECK_INT(state_file_remove(life.io, trash_path, DELETED_STATE_FILE_NAME, nullptr),
                      PYR_OK);
        }
        CHECK(!shard_deleted_quarantine(life.shard, &(struct log_id){{9}}, 0));
        life.shard->deleted->is_removing = true;
        CHECK(!shard_deleted_quarantine(life.shard, &id, 0));
        life.shard->deleted->is_removing = false;
        CHECK(shard_deleted_quarantine(life.shard, &id, 0));

        expire();

        end(!is_readable);
    }
}

/* The state file of an unreplicated log does not have all that partition.metadata needs. */
TEST(trash, quarantines_an_unreplicated_log_whose_metadata_is_damaged)
{
    begin(1);
    shard_case_end(&life);
    CHECK(sim_disk_truncate(life.disk, path_of(SEGMENT_METADATA_FILE_NAME), 3));

    shard_case_open_logs(&life, life.disk, 5, 0);

    end(1);
}

TEST(deleted_state, needs_exactly_one_entry)
{
    static const struct {
        uint32_t count;
        size_t bytes;                                          /* Before the checksum. */
    } rows[] = {{1, 161}, {1, 160}, {2, 161}, {1, 8}, {1, 0}}; /* The first row is valid. */

    begin(0);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        uint8_t data[256];
        struct log_state state = {.id = id, .name = "x"};
        struct bytes_mut body = {0};
        const size_t bytes = rows[row].bytes;
        checkpoint_header_encode(data, rows[row].count);
        (void)checkpoint_entry_encode(data + checkpoint_header_bytes(), &state);
        put_le32(data + bytes, checksum_crc32c(0, (struct bytes){data, bytes}));
        CHECK_INT(state_file_write(life.io, trash_path, DELETED_STATE_FILE_NAME,
                                   (struct bytes){data, bytes + 4}, nullptr),
                  PYR_OK);

        CHECK_INT(deleted_state_read(life.io, trash_path, &id, &body, &state, nullptr),
                  row == 0 ? PYR_OK : PYR_ERR_CORRUPT);

        io_free(life.io, body.data);
    }
    shard_case_destroy(&life);
}

/* A name with '~' looks shortened, so the full one is taken from the state file if it fits. */
TEST(trash, does_not_complete_a_name_from_the_state_of_another_name)
{
    char name[DELETED_NAME_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    begin(0);
    deleted_name_format("other~0", &id, name);
    dir_path(&life.dir, name, path);
    shard_case_end(&life);
    CHECK_INT(disk_rename(life.disk, trash_path, path), 0);
    shard_case_init(&life, life.disk, 5);
    sim_fault_add(life.sim,
                  &(struct sim_fault){SIM_OPEN, DELETED_STATE_FILE_NAME, .error = EMFILE});
    CHECK_INT(shard_case_open(&life), PYR_ERR_NO_FILES);
    shard_case_end(&life);

    shard_case_open_logs(&life, life.disk, 5, 0);

    CHECK_TEXT(life.shard->deleted->name, "other~0");
    shard_case_destroy(&life);
}

TEST(partition_restore, can_be_repeated_after_a_failed_rename)
{
    begin(1);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_RENAME, .name = "orders-0"});

    CHECK_INT(shard_case_restore(&life, shard_case_name(0), nullptr), PYR_ERR_IO);
    CHECK_INT(shard_case_restore(&life, shard_case_name(0), nullptr), PYR_OK);

    end(0);
}
