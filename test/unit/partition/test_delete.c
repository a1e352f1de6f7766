/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests deleting and restoring logs on a simulated disk, including a power failure after every I/O
 * event: partition/delete.c and partition/cleanup/trash.c.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/ops.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/cleanup/trash.h"
#include "partition/shard/internal.h"
#include "sim/io/damage.h"

enum {
    TURNS_MAX = 20000,
    LOG = 0, /* The log that is deleted, orders-0. */
    OTHER = 1,
    RECORDS = 200,
};

/* -- Helpers -- */

static void open_store(struct shard_fixture *life, struct sim_disk *disk)
{
    shard_case_open_logs(life, disk, 5, 1U << LOG | 1U << OTHER);
}

static void fill(struct shard_fixture *life, size_t log, int records)
{
    for (int count = 0; count < records; count += 10) {
        assert_int_equal(shard_case_append(life, log, 10), PYR_OK);
    }
    assert_int_equal(shard_case_settle(life), PYR_OK);
}

static enum pyr_err delete_log(struct shard_fixture *life)
{
    return shard_case_delete(life, shard_case_name(LOG));
}

static enum pyr_err restore_log(struct shard_fixture *life, const struct log_id *id)
{
    return shard_case_restore(life, shard_case_name(LOG), id);
}

static void release_log(struct shard_fixture *life)
{
    shard_partition_release(life->logs[LOG]);
    life->logs[LOG] = nullptr;
}

/* Open or create log LOG. */
static void open_log(struct shard_fixture *life)
{
    const struct partition_options options = {.is_cached = true, .segment_bytes = 16 << 10};
    CHECK_INT(shard_partition_open(life->shard, shard_case_name(LOG), &options, &life->logs[LOG],
                                   &life->error),
              PYR_OK);
    life->ends[LOG] = 0;
}

static bool dir_is_there(struct shard_fixture *life, const struct log_id *id)
{
    char name[DELETED_NAME_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    struct io_stat stat;
    deleted_name_format(shard_case_name(LOG), id, name);
    dir_path(&life->dir, name, path);
    return io_stat(life->io, path, &stat) == 0;
}

/* -- Names -- */

TEST(deleted_name, round_trips)
{
    const struct log_id id = {{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 0xab, 0xcd, 0xef, 13, 14, 255}};
    char entry[DELETED_NAME_BYTES_MAX];
    char name[LOG_NAME_BYTES_MAX];
    struct log_id found;

    deleted_name_format("a.b-c-0", &id, entry);
    CHECK_TEXT(entry, "a.b-c-0.00010203040506070809abcdef0d0eff-deleted");
    CHECK(deleted_name_parse(entry, name, &found));
    CHECK_TEXT(name, "a.b-c-0");
    CHECK(log_id_equal(&id, &found));

    CHECK(!deleted_name_parse("orders-0", name, &found));
    CHECK(!deleted_name_parse("-deleted", name, &found));
    CHECK(!deleted_name_parse(".00010203040506070809abcdef0d0eff-deleted", name, &found));
    CHECK(!deleted_name_parse("a-0.00010203040506070809abcdef0d0efg-deleted", name, &found));
    CHECK(!deleted_name_parse("a-0-00010203040506070809abcdef0d0eff-deleted", name, &found));
    char longest[LOG_NAME_BYTES_MAX];
    memset(longest, 'x', sizeof longest);
    longest[214] = '\0';
    deleted_name_format(longest, &id, entry);
    CHECK_INT(strlen(entry), 255);
    CHECK(deleted_name_parse(entry, name, &found));
    CHECK_TEXT(name, longest);

    /* A longer name is shortened, and the short form maps to the same directory. */
    longest[214] = 'x';
    longest[253] = '-';
    longest[254] = '7';
    longest[255] = '\0';
    deleted_name_format(longest, &id, entry);
    CHECK(strlen(entry) <= 255);
    CHECK(deleted_name_parse(entry, name, &found));
    CHECK(log_id_equal(&id, &found));
    CHECK(strchr(name, '~'));
    char again[DELETED_NAME_BYTES_MAX];
    deleted_name_format(name, &found, again);
    CHECK_TEXT(again, entry);
}

/* -- Deleting -- */

/* Open handles fail at once, the name can be reused, and other logs are unaffected. */
TEST(partition_delete, takes_effect_immediately)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    fill(&life, LOG, RECORDS);
    fill(&life, OTHER, 50);
    struct partition_view view;
    struct bytes_mut space;
    struct log_id id = life.logs[LOG]->id;

    CHECK_INT(delete_log(&life), PYR_OK);

    struct partition *log = life.logs[LOG];
    CHECK_INT(partition_view_acquire(log, 5, &(struct cache_cursor){0}, &view, &life.error),
              PYR_ERR_CLOSED);
    CHECK_INT(partition_reserve(log, 100, &space, &life.error), PYR_ERR_CLOSED);
    CHECK_INT(partition_delete_before(log, 5, &life.error), PYR_ERR_CLOSED);
    CHECK(strstr(life.error.message, "was deleted"));
    CHECK_INT(shard_partition_delete(life.shard, "orders-0", nullptr), PYR_ERR_NOT_FOUND);
    CHECK_INT(shard_partitions(life.shard), 1);
    CHECK_INT(shard_partitions_deleted(life.shard), 1);
    CHECK(dir_is_there(&life, &id));
    struct partition *old = life.logs[LOG];
    open_log(&life);
    fill(&life, LOG, 30);
    fill(&life, OTHER, 20);
    CHECK(shard_case_check(&life, LOG, false));
    CHECK(shard_case_check(&life, OTHER, false));
    shard_partition_release(old);
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* Delete log LOG while the @nth directory operation of @kind fails. Returns whether the error
 * message contains @text. */
static bool delete_fails(struct shard_fixture *life,
                         enum sim_kind kind,
                         uint64_t nth,
                         const char *text,
                         enum pyr_err *ret_err)
{
    const struct sim_fault refusal = {.kind = kind, .name = "/data", .nth = nth};
    fill(life, LOG, RECORDS);
    fill(life, OTHER, 50);
    sim_fault_add(life->sim, &refusal);
    *ret_err = delete_log(life);
    sim_faults_clear(life->sim);
    CHECK(nth < 50);
    return *ret_err != PYR_OK && strstr(life->error.message, text) != nullptr;
}

/* The log keeps working, and a retry deletes it. */
TEST(partition_delete, leaves_the_log_as_it_was_if_the_rename_fails)
{
    bool is_own = false;
    for (uint64_t nth = 1; !is_own; nth++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        open_store(&life, disk);
        enum pyr_err err = PYR_OK;

        is_own = delete_fails(&life, SIM_RENAME, nth, "rename '/data/orders-0' to", &err);

        if (is_own) {
            CHECK_INT(err, PYR_ERR_IO);
            CHECK_INT(shard_health(life.shard, &life.error), PYR_OK);
            CHECK_INT(shard_partitions_deleted(life.shard), 0);
            fill(&life, LOG, 50);
            CHECK(shard_case_check(&life, LOG, false));
            CHECK_INT(delete_log(&life), PYR_OK);
            release_log(&life);
            CHECK_INT(shard_partitions_deleted(life.shard), 1);
        }
        shard_case_destroy(&life);
    }
}

/* DEL-1: recovery needs the renamed directory, to ignore the log's entries in the WAL. */
TEST(partition_delete, succeeds_if_the_directory_is_already_gone)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    fill(&life, LOG, RECORDS);
    const struct log_id id = life.logs[LOG]->id;
    shard_checkpoint_request(life.shard);
    (void)shard_case_idle(&life, 5);
    sim_damage_delete_parent(disk, "/data/orders-0/" SEGMENT_METADATA_FILE_NAME);

    CHECK_INT(delete_log(&life), PYR_OK);

    CHECK(dir_is_there(&life, &id));
    release_log(&life);
    shard_case_destroy(&life);
}

/* After a failed fsync either name may be on disk. The next startup finds the whole log under one
 * of them. */
TEST(partition_delete, fails_the_shard_if_the_directory_sync_fails)
{
    bool is_own = false;
    for (uint64_t nth = 1; !is_own; nth++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        open_store(&life, disk);
        enum pyr_err err = PYR_OK;

        is_own = delete_fails(&life, SIM_SYNC_DIR, nth, "'orders-0': cannot sync directory '/data'",
                              &err);

        CHECK(!is_own || shard_health(life.shard, &life.error) == PYR_ERR_FAILED);
        shard_case_end(&life);
        open_store(&life, disk);
        int64_t found = life.logs[LOG]->offset_end;
        CHECK(found == RECORDS || (found == 0 && shard_partitions_deleted(life.shard) == 1));
        CHECK_INT(life.logs[OTHER]->offset_end, 50);
        CHECK(shard_case_check(&life, LOG, false));
        CHECK(shard_case_check(&life, OTHER, false));
        shard_case_destroy(&life);
    }
}

TEST(partition_delete, keeps_the_name_until_it_is_done)
{
    struct shard_fixture life;
    struct partition *log = nullptr;
    const struct partition_options options = {.is_cached = true};
    open_store(&life, sim_disk_create());
    fill(&life, LOG, 30);
    release_log(&life);
    CHECK_INT(shard_partition_delete(life.shard, "orders-0", nullptr), PYR_ERR_BUSY);

    CHECK_INT(shard_partition_open(life.shard, "orders-0", &options, &log, nullptr), PYR_ERR_BUSY);

    CHECK_INT(delete_log(&life), PYR_OK);
    shard_case_destroy(&life);
}

/* Includes records that were only cached, with and without a crash before the restore. */
/* Retention remembers the log at which it waits for a job slot. */
TEST(partition_delete, moves_retention_on_to_the_next_log)
{
    struct shard_fixture life;
    open_store(&life, sim_disk_create());
    struct partition *first = life.shard->partitions;
    struct partition *next = first->next;

    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TURNS_MAX; turn++) {
        shard_case_tick(&life);
        life.shard->retention.removal_next = first;
        err = shard_partition_delete(life.shard, first->name, nullptr);
    }

    CHECK_INT(err, PYR_OK);
    CHECK(life.shard->retention.removal_next == next);
    shard_case_destroy(&life);
}

TEST(partition_restore, brings_every_record_back)
{
    for (int round = 0; round < 3; round++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        open_store(&life, disk);
        fill(&life, LOG, RECORDS);
        CHECK_INT(partition_delete_before(life.logs[LOG], 20, nullptr), PYR_OK);
        CHECK_INT(delete_log(&life), PYR_OK);
        release_log(&life);
        struct sim_disk *image = nullptr;
        if (round > 0) {
            image = sim_disk_crash(disk, round == 1 ? SIM_CRASH_NONE : SIM_CRASH_ALL, 3);
            shard_case_end(&life);
            shard_case_open_logs(&life, image, 6, 1U << OTHER);
            CHECK_INT(shard_partitions_deleted(life.shard), 1);
        }

        CHECK_INT(restore_log(&life, nullptr), PYR_OK);

        open_log(&life);
        CHECK_INT(life.logs[LOG]->offset_start, 20);
        CHECK_INT(life.logs[LOG]->offset_end, RECORDS);
        fill(&life, LOG, 30);
        CHECK(shard_case_check(&life, LOG, false));
        CHECK_INT(shard_partitions_deleted(life.shard), 0);
        shard_case_end(&life);
        shard_case_open_logs(&life, round > 0 ? image : disk, 7, 1U << LOG | 1U << OTHER);
        CHECK_INT(life.logs[LOG]->offset_end, RECORDS + 30);
        CHECK(shard_case_check(&life, LOG, false));
        CHECK_INT(life.report.quarantined, 0);
        shard_case_end(&life);
        sim_disk_destroy(image);
        sim_disk_destroy(disk);
    }
}

/* Also checks that the log id selects among deleted logs of the same name. */
TEST(partition_restore, refuses_a_name_in_use)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    open_store(&life, disk);
    struct log_id first = life.logs[LOG]->id;
    fill(&life, LOG, 30);
    CHECK_INT(restore_log(&life, nullptr), PYR_ERR_NOT_FOUND);
    CHECK_INT(delete_log(&life), PYR_OK);
    release_log(&life);
    open_log(&life);
    fill(&life, LOG, 20);

    CHECK_INT(restore_log(&life, nullptr), PYR_ERR_EXISTS);

    CHECK(strstr(life.error.message, "already exists"));
    CHECK_INT(delete_log(&life), PYR_OK);
    release_log(&life);
    CHECK_INT(restore_log(&life, nullptr), PYR_ERR_CONDITION);
    CHECK_INT(restore_log(&life, &first), PYR_OK);
    open_log(&life);
    CHECK_INT(life.logs[LOG]->offset_end, 30);
    shard_case_destroy(&life);
}

TEST(partition_restore, does_not_replace_a_stray_directory)
{
    struct shard_fixture life;
    open_store(&life, sim_disk_create());
    CHECK_INT(delete_log(&life), PYR_OK);
    release_log(&life);
    CHECK_INT(disk_make(life.disk, "/data/orders-0", true, &(uint32_t){0}), 0);

    CHECK_INT(restore_log(&life, nullptr), PYR_ERR_EXISTS);

    CHECK_INT(disk_remove(life.disk, "/data/orders-0"), 0);
    CHECK_INT(restore_log(&life, nullptr), PYR_OK);
    shard_case_destroy(&life);
}

/* A restore that cannot open the log puts its directory back, so that it can be repeated. */
TEST(partition_restore, is_undone_by_any_failed_allocation)
{
    for (uint64_t nth = 1, count = 1; nth <= count; nth++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        open_store(&life, disk);
        fill(&life, LOG, 30);
        CHECK_INT(delete_log(&life), PYR_OK);
        release_log(&life);
        shard_case_run(&life, 50);

        uint64_t before = io_testing_allocations(life.io);
        io_testing_fail_allocation(life.io, nth);
        enum pyr_err err = restore_log(&life, nullptr);
        count = io_testing_allocations(life.io) - before + (err == PYR_OK ? 0 : 1);
        io_testing_fail_allocation(life.io, 0);

        if (err != PYR_OK) {
            CHECK_INT(err, PYR_ERR_NO_MEMORY);
            CHECK_INT(restore_log(&life, nullptr), PYR_OK);
        }
        open_log(&life);
        CHECK_INT(life.logs[LOG]->offset_end, 30);
        CHECK(shard_case_check(&life, LOG, false));
        shard_case_destroy(&life);
    }
}

static void long_init(struct shard_fixture *life, struct sim_disk *disk, uint32_t shards)
{
    shard_case_init(life, disk, 5);
    life->shards_wanted = shards;
    life->mask = 1U << OTHER;
    life->delete_grace_ns = UINT64_C(60000000000);
}

/* Open the store on @disk with @shards, and return the shard of the log @name. */
static struct shard *long_begin(struct shard_fixture *life,
                                struct sim_disk *disk,
                                uint32_t shards,
                                const char *name)
{
    long_init(life, disk, shards);
    CHECK_INT(shard_case_open(life), PYR_OK);
    CHECK_INT(life->report.quarantined, 0);
    return life->shards[dir_shard_of(name, shards)];
}

/* Append to the log @name, which must have @end records, and delete it. */
static void long_delete(struct shard_fixture *life, struct shard *shard, const char *name, int end)
{
    const struct partition_options options = {.is_cached = true, .segment_bytes = 16 << 10};
    struct partition *log = nullptr;
    CHECK_INT(shard_partition_open(shard, name, &options, &log, &life->error), PYR_OK);
    CHECK_INT(log->offset_end, end);
    life->logs[LOG] = log;
    fill(life, LOG, 10);
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TURNS_MAX; turn++) {
        err = shard_partition_delete(shard, name, &life->error);
        shard_case_tick(life);
    }
    CHECK_INT(err, PYR_OK);
    release_log(life);
}

/* A log whose directory name must be shortened can be deleted, restored across restarts and
 * reshards, and finally removed. */
TEST(partition_delete, supports_the_longest_names)
{
    char name[256];
    memset(name, 'x', sizeof name);
    /* Pick a name that does not map to shard 0, the fallback for invalid names. */
    int number = 4711;
    do {
        (void)snprintf(name + 250, sizeof name - 250, "-%d", number++);
    } while (dir_shard_of(name, 2) == 0 || dir_shard_of(name, 3) == 0);
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    struct shard *shard = long_begin(&life, disk, 2, name);
    long_delete(&life, shard, name, 0);
    for (int round = 1; round < 4; round++) {
        shard_case_end(&life);
        CHECK_INT(life.allocations_live, 0);
        shard = long_begin(&life, disk, round == 2 ? 3 : 2, name);
        CHECK_INT(shard_partitions_deleted(shard), 1);
        CHECK_INT(shard_partition_restore(shard, name, nullptr, &life.error), PYR_OK);
        long_delete(&life, shard, name, 10 * round);
    }

    sim_advance(life.sim, UINT64_C(61000000000));
    shard_case_run(&life, 300);

    CHECK_INT(shard_partitions_deleted(shard), 0);
    shard_case_destroy(&life);
}

/* With only the shortened name the log could not be restored, so a read error fails the startup.
 * The next startup succeeds. */
TEST(partition_delete, fails_startup_if_a_long_name_is_unreadable)
{
    char name[256];
    memset(name, 'x', sizeof name);
    memcpy(name + 250, "-4711", sizeof "-4711");
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    struct shard *shard = long_begin(&life, disk, 1, name);
    long_delete(&life, shard, name, 0);
    shard_case_end(&life);
    const struct sim_fault refusal = {.kind = SIM_READ,
                                      .name = DELETED_STATE_FILE_NAME,
                                      .times = 2};
    long_init(&life, disk, 1);
    sim_fault_add(life.sim, &refusal);

    CHECK_INT(shard_case_open(&life), PYR_ERR_IO);

    CHECK_INT(sim_fault_count(life.sim), 2); /* One for each copy. */
    CHECK(strstr(life.error.message, DELETED_STATE_FILE_NAME));
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    shard = long_begin(&life, disk, 1, name);
    CHECK_INT(shard_partition_restore(shard, name, nullptr, &life.error), PYR_OK);
    shard_case_destroy(&life);
}

TEST(deleted, is_removed_after_the_grace_period)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    shard_case_init(&life, disk, 5);
    life.mask = 1U << LOG | 1U << OTHER;
    life.delete_grace_ns = UINT64_C(60000000000);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    fill(&life, LOG, RECORDS);
    struct log_id id = life.logs[LOG]->id;
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "/data/%s/quarantine", shard_case_name(LOG));
    CHECK_INT(disk_make(disk, path, true, &(uint32_t){0}), 0);
    (void)snprintf(path, sizeof path, "/data/%s/quarantine/odd", shard_case_name(LOG));
    CHECK_INT(disk_make(disk, path, false, &(uint32_t){0}), 0);
    CHECK_INT(delete_log(&life), PYR_OK);
    release_log(&life);

    sim_advance(life.sim, UINT64_C(59000000000));
    shard_case_run(&life, 300);
    CHECK(dir_is_there(&life, &id));
    sim_advance(life.sim, UINT64_C(1000000000));
    shard_case_run(&life, 300);

    CHECK(!dir_is_there(&life, &id));
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    CHECK_INT(restore_log(&life, nullptr), PYR_ERR_NOT_FOUND);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_NONE, 1);
    struct shard_fixture after;
    shard_case_open_logs(&after, image, 6, 1U << OTHER);
    CHECK_INT(shard_partitions(after.shard), 1);
    shard_case_end(&after);
    sim_disk_destroy(image);
    shard_case_end(&life);
    sim_disk_destroy(disk);
}

/* FLD-3: Pyralog never creates a directory in a log's quarantine directory. */
TEST(deleted, is_not_removed_while_it_holds_an_unknown_directory)
{
    struct shard_fixture life;
    char name[DELETED_NAME_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    open_store(&life, sim_disk_create());
    const struct log_id id = life.logs[LOG]->id;
    CHECK_INT(io_create_dir(life.io, "/data/orders-0/quarantine"), 0);
    CHECK_INT(io_create_dir(life.io, "/data/orders-0/quarantine/mine"), 0);
    CHECK_INT(delete_log(&life), PYR_OK);
    release_log(&life);

    (void)shard_case_idle(&life, 4000);

    deleted_name_format(shard_case_name(LOG), &id, name);
    (void)snprintf(path, sizeof path, "/data/%s/quarantine/mine", name);
    CHECK_INT(io_remove(life.io, path), 0);
    (void)shard_case_idle(&life, 4000);
    CHECK(!dir_is_there(&life, &id));
    shard_case_destroy(&life);
}

static const struct io_ops *real_ops;

/* List @path as a file system would that has no limit on the length of a name. */
static int list_with_long_name(struct io *io, const char *path, struct io_entries *ret_entries)
{
    static char name[PATH_BYTES_MAX];

    TRY_ERRNO(real_ops->list(io, path, ret_entries));
    if (strstr(path, "-deleted") && ret_entries->count > 0) {
        ret_entries->rows[0].name = memset(name, 'x', sizeof name - 1);
    }
    return 0;
}

/* A truncated path could name another file. */
TEST(deleted, is_not_removed_while_it_holds_a_file_whose_path_is_too_long)
{
    for (int is_in_quarantine = 0; is_in_quarantine < 2; is_in_quarantine++) {
        struct shard_fixture life;
        open_store(&life, sim_disk_create());
        const struct log_id id = life.logs[LOG]->id;
        if (is_in_quarantine) {
            CHECK_INT(io_create_dir(life.io, "/data/orders-0/quarantine"), 0);
            CHECK_INT(disk_make(life.disk, "/data/orders-0/quarantine/a", false, &(uint32_t){0}),
                      0);
        }
        CHECK_INT(delete_log(&life), PYR_OK);
        release_log(&life);
        real_ops = life.io->ops;
        struct io_ops ops = *real_ops;
        ops.list = list_with_long_name;

        life.io->ops = &ops;
        (void)shard_case_idle(&life, 4000);
        life.io->ops = real_ops;

        CHECK(dir_is_there(&life, &id));
        (void)shard_case_idle(&life, 4000);
        CHECK(!dir_is_there(&life, &id));
        shard_case_destroy(&life);
    }
}

TEST(deleted_state, of_another_log_is_refused)
{
    struct shard_fixture life;
    struct bytes_mut body = {0};
    struct log_state state;
    char name[DELETED_NAME_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    open_store(&life, sim_disk_create());
    deleted_name_format(shard_case_name(LOG), &life.logs[LOG]->id, name);
    dir_path(&life.dir, name, path);
    CHECK_INT(delete_log(&life), PYR_OK);
    release_log(&life);

    CHECK_INT(deleted_state_read(life.io, path, &life.logs[OTHER]->id, &body, &state, nullptr),
              PYR_ERR_FOREIGN);

    shard_case_destroy(&life);
    CHECK_INT(life.allocations_live, 0);
}

/* FLD-3: a directory that only has the name of a deleted log may hold anything, so it is not
 * removed. It has the metadata of another log, or files but no metadata. */
TEST(deleted, is_quarantined_unless_its_metadata_matches)
{
    for (int round = 0; round < 2; round++) {
        struct sim_disk *disk = sim_disk_create();
        struct shard_fixture life;
        char name[DELETED_NAME_BYTES_MAX];
        char path[PATH_BYTES_MAX];
        const struct segment_metadata other = {.log = {{1}}, .topic = {{1}}};
        const struct log_id id = {{2}};
        open_store(&life, disk);
        deleted_name_format(shard_case_name(LOG), &id, name);
        dir_path(&life.dir, name, path);
        if (round == 0) {
            CHECK_INT(segment_log_create(life.io, path, &other, nullptr), PYR_OK);
        } else {
            char file[PATH_BYTES_MAX];
            CHECK(snprintf(file, sizeof file, "%s/notes", path) > 0);
            CHECK_INT(disk_make(disk, path, true, &(uint32_t){0}), 0);
            CHECK_INT(disk_make(disk, file, false, &(uint32_t){0}), 0);
        }
        shard_case_end(&life);

        open_store(&life, disk);

        CHECK_INT(life.report.quarantined, 1);
        CHECK_INT(shard_partitions_deleted(life.shard), 0);
        CHECK(!dir_is_there(&life, &id));
        shard_case_destroy(&life);
    }
}

/* -- Crashes -- */

/* The last outcome reported to the workload before a crash point. */
enum outcome {
    OUTCOME_NONE,
    OUTCOME_LIVE,     /* The log has all its records. */
    OUTCOME_DELETING, /* A delete or restore is in progress. */
    OUTCOME_DELETED,
    OUTCOME_NEW, /* The name belongs to a new log with NEW_RECORDS. */
    OUTCOME_END,
};

enum { NEW_RECORDS = 20 };

static void outcome(struct shard_fixture *life, enum outcome what)
{
    sim_record_mark(life->disk, what);
}

/* Delete, restore, delete again, reuse the name, let the grace period expire, and shut down. */
static void workload(struct sim_disk *disk)
{
    struct shard_fixture life;
    sim_record_start(disk);
    sim_record_mark(disk, OUTCOME_NONE);
    shard_case_init(&life, disk, 5);
    life.mask = 1U << LOG | 1U << OTHER;
    life.delete_grace_ns = UINT64_C(60000000000);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    fill(&life, LOG, RECORDS);
    outcome(&life, OUTCOME_LIVE);
    fill(&life, OTHER, 20);
    for (int round = 0; round < 2; round++) {
        outcome(&life, OUTCOME_DELETING);
        CHECK_INT(delete_log(&life), PYR_OK);
        outcome(&life, OUTCOME_DELETED);
        release_log(&life);
        fill(&life, OTHER, 20);
        if (round == 1) {
            break;
        }
        outcome(&life, OUTCOME_DELETING);
        CHECK_INT(restore_log(&life, nullptr), PYR_OK);
        outcome(&life, OUTCOME_LIVE);
        fill(&life, OTHER, 20);
        open_log(&life);
        life.ends[LOG] = RECORDS;
        shard_case_run(&life, 40);
    }
    open_log(&life);
    fill(&life, LOG, NEW_RECORDS);
    outcome(&life, OUTCOME_NEW);
    sim_advance(life.sim, UINT64_C(60000000000));
    shard_case_run(&life, 300);
    CHECK_INT(shard_partitions_deleted(life.shard), 0);
    shard_case_end(&life);
    sim_record_stop(disk);
}

/* Return whether a log that ends at @end has all the records that the outcome @what requires. */
static bool is_whole(enum outcome what, int64_t end)
{
    if (what == OUTCOME_LIVE || what == OUTCOME_DELETING) {
        return end == RECORDS;
    }
    return what != OUTCOME_NEW || end == NEW_RECORDS;
}

/* Check that the store on @image is consistent with the reported outcome @what. */
static bool check_image(struct sim_disk *image,
                        enum outcome what,
                        uint64_t seed,
                        struct pyr_error *error)
{
    struct shard_fixture life;
    shard_case_init(&life, image, seed);
    life.mask = 1U << OTHER;
    bool is_good = shard_case_open(&life) == PYR_OK;
    struct partition *log = is_good ? logs_find_by_name(life.shard, shard_case_name(LOG)) : nullptr;
    if (is_good && (what == OUTCOME_LIVE || what == OUTCOME_NEW)) {
        is_good = log != nullptr;
    }
    if (is_good && what == OUTCOME_DELETED && log) {
        is_good = log->offset_end < RECORDS; /* It may be the new log, being created. */
    }
    if (is_good && log) {
        open_log(&life);
        life.ends[LOG] = life.logs[LOG]->offset_end;
        is_good = is_whole(what, life.ends[LOG]) && shard_case_check(&life, LOG, false);
    } else if (is_good && what == OUTCOME_DELETING) {
        is_good = restore_log(&life, nullptr) == PYR_OK;
        if (is_good) {
            open_log(&life);
            life.ends[LOG] = RECORDS;
            is_good = life.logs[LOG]->offset_end == RECORDS && shard_case_check(&life, LOG, false);
        }
    }
    /* A partly created directory may lack its metadata and be quarantined. */
    bool is_making = what == OUTCOME_NONE || what == OUTCOME_DELETED;
    is_good = is_good && (is_making || life.report.quarantined == 0);
    is_good = is_good && shard_case_check(&life, OTHER, false);
    *error = life.error;
    shard_case_crash(&life);
    return is_good;
}

/* Crash after event @index, and check that the store opens with OTHER intact. */
static void crash_and_check_other(const struct sim_disk *disk, size_t index)
{
    uint64_t mark = 0;
    struct shard_fixture life;
    struct sim_disk *image =
        sim_record_image(disk, index, SIM_CRASH_RANDOM, case_seed(7 * index), &mark);
    shard_case_init(&life, image, 6);
    life.mask = 1U << OTHER;
    bool is_good = shard_case_open(&life) == PYR_OK && life.report.quarantined == 0 &&
                   shard_case_check(&life, OTHER, false);
    struct pyr_error error = life.error;
    shard_case_crash(&life);
    if (!is_good) {
        fail_msg("event %zu '%s': %s", index, sim_record_text(disk, index), error.message);
    }
    sim_disk_destroy(image);
}

/* DEL-2: even with no grace period, the directory outlives all references in the WAL and the
 * checkpoint. */
TEST(deleted, is_never_removed_while_referenced)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    shard_case_init(&life, disk, 5);
    life.mask = 1U << LOG | 1U << OTHER;
    life.delete_grace_ns = 1;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    fill(&life, LOG, 20);
    fill(&life, OTHER, 20);
    sim_record_start(disk);
    CHECK_INT(delete_log(&life), PYR_OK);
    release_log(&life);
    for (int turn = 0; turn < 300 || shard_partitions_deleted(life.shard) > 0; turn++) {
        CHECK(turn < TURNS_MAX);
        CHECK_INT(shard_case_append(&life, OTHER, 1), PYR_OK);
        shard_case_tick(&life);
    }
    shard_case_end(&life);
    sim_record_stop(disk);

    for (size_t index = 0; index < sim_record_count(disk); index += (size_t)case_step()) {
        crash_and_check_other(disk, index);
    }
    sim_disk_destroy(disk);
}

/* Crash after event @index and check the result. */
static void crash_and_check(const struct sim_disk *disk, size_t index, uint64_t seed)
{
    uint64_t mark = 0;
    enum sim_crash how = seed == 0 ? SIM_CRASH_NONE : SIM_CRASH_RANDOM;
    struct sim_disk *image = sim_record_image(disk, index, how, case_seed(seed), &mark);
    struct pyr_error error = {0};
    CHECK(mark < OUTCOME_END);
    if (!check_image(image, (enum outcome)mark, 9 + seed, &error)) {
        fail_msg("event %zu '%s', seed %" PRIu64 ", outcome %d: %s", index,
                 sim_record_text(disk, index), seed, (int)mark, error.message);
    }
    sim_disk_destroy(image);
}

/* DEL-1, DEL-2: after any power failure the log is entirely present or absent, consistent with the
 * last reported outcome. */
TEST(partition_delete, survives_a_crash_at_every_event)
{
    struct sim_disk *disk = sim_disk_create();
    workload(disk);
    size_t count = sim_record_count(disk);
    for (size_t index = 0; index < count; index += (size_t)case_step()) {
        crash_and_check(disk, index, 0);
        crash_and_check(disk, index, 1);
        crash_and_check(disk, index, 2);
    }
    sim_disk_destroy(disk);
}
