/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests opening logs in parallel at startup, and the shard's log lookup: partition/recovery/load.c,
 * partition/shard/shard.c and partition/recovery/orphans.c.
 */
#include <errno.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/limits.h"
#include "fault/shard_case.h"
#include "io/by_path.h"
#include "io/full_io.h"
#include "lib/case.h"
#include "partition/recovery/load.h"
#include "partition/recovery/recovery.h"
#include "partition/shard/internal.h"
#include "segment/writer.h"
#include "sim/io/damage.h"

enum {
    MANY = 3 * SHARD_LOADS_MAX + 5,
    TOGETHER = 2,
    SEEDS = 10,
    TURNS_MAX = 20000,
    CROWD = 2 * SHARD_LOG_BUCKETS,
};

#define PATIENCE_NS UINT64_C(20000000000)

/* -- Helpers -- */

static void life_open(struct shard_fixture *life, struct sim_disk *disk, uint64_t seed)
{
    shard_case_init(life, disk, seed);
    life->mask = 1;
}

static struct partition *log_open(struct shard_fixture *life, int number)
{
    const struct partition_options options = {.is_cached = true};
    struct partition *log = nullptr;
    char name[LOG_NAME_BYTES_MAX];
    (void)snprintf(name, sizeof name, "many-%d", number);
    CHECK_INT(shard_partition_open(life->shard, name, &options, &log, &life->error), PYR_OK);
    return log;
}

/* Create MANY logs and store their ids in @ids. */
static void logs_create(struct shard_fixture *life, struct log_id *ids)
{
    for (int number = 0; number < MANY; number++) {
        struct partition *log = log_open(life, number);
        ids[number] = log->id;
        shard_partition_release(log);
    }
    CHECK_INT(shard_case_append(life, 0, 5), PYR_OK);
    CHECK_INT(shard_case_settle(life), PYR_OK);
}

/* Check that the shard has exactly the logs in @ids, under the right names. */
static void logs_check(struct shard_fixture *life, const struct log_id *ids)
{
    CHECK_INT(shard_partitions(life->shard), MANY + 1);
    CHECK_INT(life->report.partitions, MANY + 1);
    CHECK_INT(life->report.quarantined, 0);
    for (int number = 0; number < MANY; number++) {
        struct partition *log = logs_find(life->shard, &ids[number]);
        char name[LOG_NAME_BYTES_MAX];
        (void)snprintf(name, sizeof name, "many-%d", number);
        CHECK(log);
        CHECK_TEXT(log->name, name);
        CHECK(logs_find_by_name(life->shard, name) == log);
    }
    CHECK(shard_case_check(life, 0, false));
}

/* Make the directory of @log look like that of another log, which recovery must not repair. */
static void replace_metadata(struct shard_fixture *life, const char *log)
{
    const struct segment_metadata other = {.log = {{1}}, .topic = {{1}}};
    char dir[PATH_BYTES_MAX];
    char text[SEGMENT_METADATA_BYTES_MAX];
    const struct bytes data = {(const uint8_t *)text, segment_metadata_put(text, &other)};

    dir_path(&life->dir, log, dir);
    CHECK_INT(segment_file_replace(life->io, dir, SEGMENT_METADATA_FILE_NAME, data, nullptr),
              PYR_OK);
}

/* -- Startup -- */

/* Opens more logs than there are job slots, both as orphans after a crash and from a checkpoint. */
TEST(startup, opens_many_logs)
{
    static struct log_id ids[MANY];
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    life_open(&life, disk, 1);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    logs_create(&life, ids);
    shard_case_crash(&life);

    life_open(&life, disk, 2);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    logs_check(&life, ids);
    shard_case_end(&life);

    life_open(&life, disk, 3);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    logs_check(&life, ids);
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* Create the log @name on the thread pool while stepping the shard. */
static enum pyr_err log_create_async(struct shard_fixture *life, const char *name)
{
    const struct partition_options options = {.is_cached = true};
    struct log_load *making = nullptr;
    enum pyr_err err = shard_create_log_start(life->shard, name, &options, &making, &life->error);
    if (err != PYR_OK) {
        return err;
    }
    CHECK(!shard_partition_find(life->shard, name));
    while (!shard_create_log_is_done(making)) {
        shard_case_tick(life);
    }
    return shard_create_log_finish(making, &life->error);
}

/* Background creation adds a normal log. A failure reports its cause and leaks nothing (PAR-7). */
TEST(shard_create_log, creates_a_log_in_the_background)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    life_open(&life, disk, 1);
    CHECK_INT(shard_case_open(&life), PYR_OK);

    CHECK_INT(log_create_async(&life, "many-0"), PYR_OK);
    CHECK(shard_partition_find(life.shard, "many-0"));
    shard_partition_release(log_open(&life, 0));
    CHECK_INT(log_create_async(&life, "../many-1"), PYR_ERR_INVALID);
    sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_MAKE_DIR, .name = "many-1"});
    CHECK_INT(log_create_async(&life, "many-1"), PYR_ERR_IO);
    CHECK(!shard_partition_find(life.shard, "many-1"));
    for (uint64_t blocks = 0; !shard_partition_find(life.shard, "many-1"); blocks++) {
        sim_disk_set_space(disk, blocks); /* Creation fails one step later each time. */
        enum pyr_err err = log_create_async(&life, "many-1");
        CHECK(err == PYR_OK || err == PYR_ERR_DISK_FULL);
        CHECK(blocks < 20);
    }
    sim_disk_set_space(disk, UINT64_MAX);
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* With two broken logs, the same one is reported whichever job finishes first, and no log stays
 * open (PAR-7). */
TEST(startup, reports_the_first_error)
{
    static struct log_id ids[MANY];
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    life_open(&life, disk, 1);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    logs_create(&life, ids);
    replace_metadata(&life, "many-7");
    replace_metadata(&life, "many-11");
    shard_case_end(&life);

    struct pyr_error first = {.code = PYR_OK};
    for (uint64_t seed = 2; seed < 2 + SEEDS; seed++) {
        life_open(&life, disk, seed);
        CHECK_INT(shard_case_open(&life), PYR_ERR_FOREIGN);
        first = first.code == PYR_OK ? life.error : first;
        CHECK_TEXT(life.error.message, first.message);
        CHECK(strstr(first.message, "log 'many-11'"));
        shard_case_end(&life);
        CHECK_INT(life.allocations_live, 0);
    }
    sim_disk_destroy(disk);
}

/* A copied directory has another log's id and would receive its WAL entries (PAR-6). */
TEST(startup, quarantines_a_copied_log)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    life_open(&life, disk, 1);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    CHECK_INT(shard_case_append(&life, 0, 5), PYR_OK);
    const struct segment_metadata metadata = {.log = life.logs[0]->id, .topic = life.logs[0]->id};
    shard_case_end(&life);

    life_open(&life, disk, 2);
    char path[PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s", "copy-0");
    CHECK_INT(shard_case_open(&life), PYR_OK);
    dir_path(&life.dir, "copy-0", path);
    CHECK_INT(segment_log_create(life.io, path, &metadata, nullptr), PYR_OK);
    shard_case_end(&life);

    life_open(&life, disk, 3);
    struct io_stat stat;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    CHECK_INT(life.report.quarantined, 1);
    CHECK_INT(shard_partitions(life.shard), 1);
    CHECK(io_stat(life.io, path, &stat) != 0);
    dir_path(&life.dir, "quarantine/copy-0.0", path);
    CHECK_INT(io_stat(life.io, path, &stat), 0);
    CHECK(shard_case_check(&life, 0, false));
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* Copy the directory @from to @to, adding one byte to each segment file. */
static void copy_and_extend(struct shard_fixture *life, const char *from, const char *to)
{
    enum { SPACE_BYTES = 1 << 20 };

    uint8_t *space = malloc(SPACE_BYTES);
    struct io_entries entries;
    CHECK(space);
    CHECK_INT(io_create_dir(life->io, to), 0);
    CHECK_INT(io_list(life->io, from, &entries), 0);
    for (size_t index = 0; index < entries.count; index++) {
        const char *name = entries.rows[index].name;
        struct io_file *file = nullptr;
        char path[PATH_BYTES_MAX];
        size_t count = 0;
        segment_path_join(path, from, name);
        CHECK_INT(io_open(life->io, path, IO_OPEN_READ, &file), 0);
        CHECK_INT(
            io_read_whole(life->io, file, (struct bytes_mut){space, SPACE_BYTES - 1}, 0, &count),
            0);
        io_close(life->io, file);
        segment_path_join(path, to, name);
        CHECK_INT(io_open(life->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file), 0);
        bool is_log = strstr(name, ".log");
        space[count] = 'x';
        struct bytes bytes = {space, is_log ? count + 1 : count};
        CHECK_INT(io_write_whole(life->io, file, bytes, 0, false), 0);
        io_close(life->io, file);
    }
    io_entries_free(life->io, &entries);
    free(space);
}

static int64_t log_bytes(struct shard_fixture *life, const char *dir)
{
    struct io_entries entries;
    int64_t bytes = 0;
    CHECK_INT(io_list(life->io, dir, &entries), 0);
    for (size_t index = 0; index < entries.count; index++) {
        struct io_stat stat;
        char path[PATH_BYTES_MAX];
        segment_path_join(path, dir, entries.rows[index].name);
        CHECK_INT(io_stat(life->io, path, &stat), 0);
        const char *end = strstr(entries.rows[index].name, ".log");
        bytes += end && strcmp(end, ".log") == 0 ? stat.bytes : 0;
    }
    io_entries_free(life->io, &entries);
    return bytes;
}

/* A copy of a restored log is quarantined without being truncated to its deleted.state (FLD-3). */
TEST(startup, does_not_modify_a_copied_log)
{
    struct sim_disk *disk = sim_disk_create();
    struct shard_fixture life;
    char from[PATH_BYTES_MAX];
    char path[PATH_BYTES_MAX];
    life_open(&life, disk, 1);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    CHECK_INT(shard_case_append(&life, 0, 5), PYR_OK);
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TURNS_MAX; turn++) {
        err = shard_partition_delete(life.shard, "orders-0", nullptr);
        shard_case_tick(&life);
    }
    CHECK_INT(err, PYR_OK);
    shard_partition_release(life.logs[0]);
    life.logs[0] = nullptr;
    err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < TURNS_MAX; turn++) {
        err = shard_partition_restore(life.shard, "orders-0", nullptr, nullptr);
        shard_case_tick(&life);
    }
    CHECK_INT(err, PYR_OK);
    dir_path(&life.dir, "orders-0", from);
    dir_path(&life.dir, "copy-0", path);
    copy_and_extend(&life, from, path);
    int64_t bytes = log_bytes(&life, path);
    shard_case_end(&life);

    life_open(&life, disk, 2);
    CHECK_INT(shard_case_open(&life), PYR_OK);
    CHECK_INT(life.report.quarantined, 1);
    dir_path(&life.dir, "quarantine/copy-0.0", path);
    CHECK_INT(log_bytes(&life, path), bytes);
    CHECK_INT(life.logs[0]->offset_end, 5);
    shard_case_end(&life);
    CHECK_INT(life.allocations_live, 0);
    sim_disk_destroy(disk);
}

/* -- Single logs -- */

static struct shard_fixture store;

/* Return a load of @log from its checkpoint entry. It is valid until the next call. */
static struct log_load *load_of(const struct partition *log)
{
    static uint8_t entry[2 * BLOCK_BYTES];
    static struct log_load load;
    struct log_state state;

    CHECK_INT(shard_save(log->shard, nullptr), PYR_OK);
    checkpoint_entry_fill(log, &state);
    const struct bytes body = {entry, checkpoint_entry_write(log, &state, entry)};
    load = (struct log_load){.shard = log->shard};
    CHECK_INT(checkpoint_entry_decode(body, &(size_t){0}, &load.state, nullptr), PYR_OK);
    return &load;
}

/* Return a load of a node's metadata log that has lost its directory. It had two entries from
 * offset @first on. */
static struct log_load *lose_metadata_log(int64_t first)
{
    const struct partition_options options = {.is_cached = true,
                                              .is_replicated = true,
                                              .id = {{7}}};
    struct partition *log = nullptr;

    shard_case_open_logs(&store, sim_disk_create(), 1, 0);
    CHECK_INT(shard_partition_open(store.shard, "__meta-0", &options, &log, nullptr), PYR_OK);
    if (first > 0) {
        CHECK_INT(partition_promise(log, 1025, nullptr), PYR_OK);
        CHECK_INT(
            partition_reset(log, &(struct partition_reset_point){first, .epoch = 1025}, nullptr),
            PYR_OK);
    }
    shard_case_follow_clock(log, 1025, 1);
    shard_case_follow_clock(log, 1025, 2);
    CHECK_INT(partition_commit_to(log, first + 2, nullptr), PYR_OK);
    struct log_load *load = load_of(log);
    load->state.is_only_copy = true;
    store.dir.is_node = true;
    sim_damage_delete_tree(store.disk, "/data/__meta-0");
    return load;
}

static void load_end(struct log_load *load)
{
    log_load_deinit(load);
    shard_case_crash(&store);
    CHECK_INT(store.allocations_live, 0);
    sim_disk_destroy(store.disk);
}

/* A node could serve nothing with a part of its metadata, unless other nodes have the rest. */
TEST(log_load, recreates_the_only_metadata_log_only_if_the_wal_has_all_of_it)
{
    enum { INTACT, START_MISSING, LONGER_THAN_WAL, COMPACTED, HAS_PEERS, ROWS };

    for (int row = 0; row < ROWS; row++) {
        struct log_load *load = lose_metadata_log(row == START_MISSING ? 9 : 0);
        load->state.offset_end += row == LONGER_THAN_WAL;
        load->state.cleaned_to = row >= COMPACTED;
        load->state.is_only_copy = row != HAS_PEERS;

        log_load_run(load);

        CHECK_INT(load->err == PYR_OK, row == INTACT || row == HAS_PEERS);
        CHECK_INT(io_path_is_short(store.io, "/data/__meta-0", 0), load->err != PYR_OK);
        load_end(load);
    }
}

/* The operator would be told that the metadata is lost. */
TEST(log_load, reports_a_shortage_while_it_recreates_a_directory)
{
    const struct sim_fault faults[] = {{SIM_OPEN, ".wal", .error = EMFILE},
                                       {SIM_READ, ".wal", .error = ENOMEM},
                                       {SIM_MAKE_DIR, .error = ENOMEM}};

    for (size_t row = 0; row < COUNT_OF(faults); row++) {
        struct log_load *load = lose_metadata_log(0);
        sim_fault_add(store.sim, &faults[row]);

        log_load_run(load);

        CHECK_INT(load->err, err_from_errno(faults[row].error));
        log_load_run(load);
        CHECK_INT(load->err, PYR_OK);
        CHECK(load->partition->has_lost_dir);
        load_end(load);
    }
}

/* The checkpoint entry of an empty log refers to offsets past its end. */
TEST(log_load, ignores_what_lies_past_the_end_of_the_log)
{
    uint8_t batch[BLOCK_BYTES];
    struct partition *log = nullptr;
    shard_case_open_logs(&store, sim_disk_create(), 1, 0);
    const size_t bytes = shard_case_build(&store, 0, 0, 1, (struct bytes_mut){batch, sizeof batch});
    const struct log_state state = {.name = "small-0",
                                    .epoch_last = -1,
                                    .is_replicated = true,
                                    .is_inline = true,
                                    .inline_committed = 5,
                                    .has_boundaries = true,
                                    .damage_offset = 3,
                                    .config_batch = {batch, bytes}};

    CHECK_INT(log_load_now(store.shard, &state, &(struct shard_report){0}, &log, nullptr), PYR_OK);

    CHECK(log->offset_committed == 0 && log->damage_offset == -1 && !log->flushed_configs);
    shard_case_destroy(&store);
}

/* A failed creation removes its metadata file, but must not remove that of another log. */
/* A reset leaves neither records nor a segment. Here only the records have been deleted. */
TEST(log_load, does_not_take_an_emptied_replica_for_one_that_was_reset)
{
    shard_case_open_logs(&store, sim_disk_create(), 1, 0);
    struct partition *log = shard_case_open_replica(&store);
    shard_case_follow_clock(log, 1025, 1);
    CHECK_INT(partition_commit_to(log, 1, nullptr), PYR_OK);
    CHECK_INT(shard_save(store.shard, nullptr), PYR_OK);
    log->offset_start = 1;
    shard_checkpoint_request(store.shard);
    shard_case_end(&store);

    shard_case_open_logs(&store, store.disk, 2, 0);

    log = shard_case_open_replica(&store);
    CHECK(log->offset_start == 1 && log->offset_end == 1 && log->epoch_last == 1025);
    shard_case_destroy(&store);
}

TEST(shard_create_log, leaves_an_existing_log_alone)
{
    const struct partition_options options = {.is_cached = true, .is_replicated = true};
    struct segment_metadata other = {.log = {{1}}, .topic = {{1}}};
    struct log_load *creation = nullptr;
    shard_case_open_logs(&store, sim_disk_create(), 1, 0);
    store.shard->options.inline_from = 1;
    CHECK_INT(segment_log_create(store.io, "/data/taken-0", &other, nullptr), PYR_OK);
    CHECK_INT(io_create_dir(store.io, "/data/empty-0"), 0);

    for (int is_taken = 0; is_taken < 2; is_taken++) {
        CHECK_INT(shard_create_log_start(store.shard, is_taken ? "taken-0" : "empty-0", &options,
                                         &creation, nullptr),
                  PYR_OK);
        shard_case_run(&store, 20);
        CHECK_INT(shard_create_log_finish(creation, nullptr), is_taken ? PYR_ERR_EXISTS : PYR_OK);
    }

    CHECK(!logs_find_by_name(store.shard, "empty-0")->is_inline);
    CHECK_INT(segment_log_identify(store.io, "/data/taken-0", &other, nullptr), PYR_OK);
    shard_case_destroy(&store);
}

/* Return a disk with a log and its copy, a restored log, a directory of Kafka, and more unfinished
 * directories than are inspected at once. */
static struct sim_disk *disk_with_orphans(void)
{
    shard_case_open_logs(&store, sim_disk_create(), 1, 3);
    shard_case_fill(&store, 0, 1);
    shard_case_fill(&store, 1, 1);
    CHECK_INT(shard_case_delete(&store, "orders-1"), PYR_OK);
    CHECK_INT(shard_save(store.shard, nullptr), PYR_OK);
    copy_and_extend(&store, "/data/orders-0", "/data/copy-0");
    CHECK_INT(shard_partition_restore(store.shard, "orders-1", nullptr, nullptr), PYR_OK);
    for (int number = 0; number <= SHARD_LOADS_MAX + 1; number++) {
        char path[PATH_BYTES_MAX];
        (void)snprintf(path, sizeof path, "/data/new-%d", number);
        CHECK_INT(io_create_dir(store.io, path), 0);
    }
    CHECK_INT(disk_make(store.disk, "/data/new-0/" SEGMENT_METADATA_FILE_NAME SEGMENT_NEW_SUFFIX,
                        false, &(uint32_t){0}),
              0);
    CHECK_INT(io_create_dir(store.io, "/data/kafka-0"), 0);
    const struct bytes kafka = bytes_of_text("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n");
    CHECK_INT(
        segment_file_replace(store.io, "/data/kafka-0", SEGMENT_METADATA_FILE_NAME, kafka, nullptr),
        PYR_OK);
    shard_case_crash(&store);
    return store.disk;
}

TEST(startup, fails_if_it_cannot_handle_an_orphan_and_succeeds_the_next_time)
{
    static const struct sim_fault faults[] = {
        {SIM_LIST, "new-0", .nth = 1},
        {SIM_REMOVE, "new-0", .nth = 1},
        {SIM_REMOVE, "new-0", .nth = 2},
        {SIM_RENAME, "copy-0", .nth = 1},
        {SIM_OPEN, "orders-1/deleted.state", .nth = 3, .times = 2},
        {SIM_LIST, "orders-1", .nth = 2},
    };
    struct sim_disk *base = disk_with_orphans();

    for (size_t row = 0; row < COUNT_OF(faults); row++) {
        life_open(&store, sim_disk_copy(base), 2);
        sim_fault_add(store.sim, &faults[row]);
        CHECK_INT(shard_case_open(&store), PYR_ERR_IO);
        shard_case_crash(&store);
        CHECK_INT(store.allocations_live, 0);

        shard_case_open_logs(&store, store.disk, 3, 3);

        CHECK(store.ends[0] == 10 && store.ends[1] == 10);
        CHECK_INT(io_dir_count(store.io, "/data/quarantine"), 2);
        shard_case_destroy(&store);
    }
    sim_disk_destroy(base);
}

/* PAR-6: after a loss of WAL entries, other orphans are opened, but a copy must not be. */
TEST(orphans_add_rest, skips_the_copy_of_a_live_or_deleted_log)
{
    shard_case_open_logs(&store, sim_disk_create(), 1, 3);
    struct shard_orphan rows[] = {{store.logs[0]->id, .name = "a-0"},
                                  {store.logs[1]->id, .name = "b-0"}};
    CHECK_INT(shard_case_delete(&store, "orders-1"), PYR_OK);
    const struct shard_orphans real = store.shard->orphans;
    store.shard->orphans = (struct shard_orphans){rows, COUNT_OF(rows)};

    CHECK_INT(orphans_add_rest(store.shard, &(struct shard_report){0}, nullptr), PYR_OK);

    CHECK(!rows[0].is_known && !rows[1].is_known);
    store.shard->orphans = real;
    shard_case_destroy(&store);
}

/* -- Parallelism -- */

/* Wait until another job is running at the same time. */
static bool wait_for_other_job(struct log_load *load)
{
    atomic_int *here = load->ctx;
    struct io *io = load->shard->io;
    uint64_t deadline_ns = io_now_mono_ns(io) + PATIENCE_NS;
    atomic_fetch_add(here, 1);
    while (atomic_load(here) < TOGETHER && io_now_mono_ns(io) < deadline_ns) {
        (void)sched_yield();
    }
    load->err = atomic_load(here) >= TOGETHER
                    ? PYR_OK
                    : err_set(&load->error, PYR_ERR_TIMEOUT, "no other job ran concurrently");
    return false;
}

static enum pyr_err count_loaded(struct log_load *load,
                                 struct shard_report *report,
                                 struct pyr_error *)
{
    CHECK(!load->partition);
    report->segments++;
    return PYR_OK;
}

/* Otherwise a cold startup would take the sum of all disk waits. */
TEST(loader, runs_jobs_in_parallel)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .job_threads = TOGETHER};
    const struct io_loop_options loop_options = {.ops_max = 8};
    struct io *io = nullptr;
    struct io_loop *loop = nullptr;
    atomic_int here = 0;
    CHECK_INT(io_create(&options, &io, nullptr), PYR_OK);
    CHECK_INT(io_loop_create(io, &loop_options, &loop), 0);
    struct shard *shard = io_alloc(io, sizeof *shard, alignof(struct shard));
    CHECK(shard);
    shard->io = io;
    shard->loop = loop;

    struct pyr_error error = {.code = PYR_OK};
    struct shard_report report = {0};
    struct log_loader loader = {.shard = shard, .report = &report, .on_loaded = count_loaded};
    CHECK_INT(log_loader_init(&loader, nullptr), PYR_OK);
    for (int number = 0; number < TOGETHER; number++) {
        struct log_load *load = log_loader_next(&loader);
        CHECK(load);
        load->prepare = wait_for_other_job;
        load->ctx = &here;
        log_loader_submit(&loader);
    }

    CHECK_INT(log_loader_finish(&loader, &error), PYR_OK);
    CHECK_INT(report.segments, TOGETHER);
    io_free(io, shard);
    io_loop_destroy(loop);
    io_destroy(io);
}

/* -- Tables -- */

/* Removing a log must not break its hash chain. */
TEST(logs, are_found_until_removed)
{
    struct shard *shard = calloc(1, sizeof *shard);
    struct partition *logs = calloc(CROWD, sizeof *logs);
    CHECK(shard && logs);
    for (uint32_t number = 0; number < CROWD; number++) {
        memcpy(logs[number].id.value, &number, sizeof number);
        (void)snprintf(logs[number].name, sizeof logs[number].name, "log-%u", (unsigned)number);
        logs_add(shard, &logs[number]);
    }
    for (uint32_t number = 1; number < CROWD; number += 2) {
        logs_remove(shard, &logs[number]);
    }
    CHECK_INT(shard_partitions(shard), CROWD / 2);
    for (uint32_t number = 0; number < CROWD; number++) {
        struct partition *wanted = number % 2 == 0 ? &logs[number] : nullptr;
        CHECK(logs_find(shard, &logs[number].id) == wanted);
        CHECK(logs_find_by_name(shard, logs[number].name) == wanted);
    }
    free(logs);
    free(shard);
}
