/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the translation between raw offsets and record offsets: partition/log/offsets.c.
 */
#include "base/prng.h"
#include "fault/shard_case.h"
#include "io/budget.h"
#include "io/ops.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/log/internal.h"
#include "partition/log/reader.h"
#include "record/batch.h"
#include "record/control.h"

enum { OFFSETS_MAX = 8000, VALUE_BYTES = 60 };

static struct shard_fixture life;
static int64_t records_before[OFFSETS_MAX]; /* The expected record offset of each raw offset. */

static struct partition *replica_log_open(struct sim_disk *disk)
{
    const struct partition_options options = {.is_cached = true,
                                              .is_replicated = true,
                                              .id = {.value = {7, 8}},
                                              .segment_bytes = 32 << 10};
    struct partition *log = nullptr;
    shard_case_open_logs(&life, disk, 1, 0);
    assert_int_equal(shard_partition_open(life.shard, "replica-0", &options, &log, nullptr),
                     PYR_OK);
    assert_int_equal(partition_promise(log, 1025, nullptr), PYR_OK);
    return log;
}

/* Append a batch of @count records, or an internal entry if @count is 0. Each record's timestamp is
 * its expected record offset. */
static void append(struct partition *log, int64_t count)
{
    static const uint8_t value[VALUE_BYTES];
    uint8_t data[3 * BLOCK_BYTES];
    struct bytes_mut batch = {data, sizeof data};
    int64_t offset = log->offset_end;
    struct builder builder;
    builder_init(&builder, batch);
    records_before[offset + 1] = records_before[offset];
    for (int64_t index = 0; index < count; index++) {
        const struct record record = {.timestamp = records_before[offset + index],
                                      .value = {value, sizeof value}};
        assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
        records_before[offset + index + 1] = record.timestamp + 1;
    }
    batch = count > 0 ? builder_seal(&builder, &BATCH_IDENTITY_NONE)
                      : control_build(batch, &(struct control){.type = CONTROL_TOKEN}, 0);
    batch_set_offset_and_epoch(batch, offset, 1025);
    size_t taken = 0;
    enum pyr_err err = PYR_ERR_BUSY; /* The WAL is full until a checkpoint completes. */
    for (int turn = 0; err == PYR_ERR_BUSY && turn < 1000; turn++) {
        err = partition_append_follower(log, (struct bytes){data, batch.count}, 0, &taken, nullptr);
        shard_case_tick(&life);
    }
    assert_int_equal(err, PYR_OK);
}

/* Append and commit @batches batches, a third of them internal. */
static void fill(struct partition *log, int batches)
{
    struct prng prng = prng_of(case_seed(5), 0);
    for (int index = 0; index < batches; index++) {
        append(log, prng_below(&prng, 3) == 0 ? 0 : 1 + (int64_t)prng_below(&prng, 4));
        assert_int_equal(partition_commit_to(log, log->offset_end, nullptr), PYR_OK);
    }
}

/* Fetch at @record_offset, and check that the response starts with the batch that holds this record
 * and continues without a gap (OFS-1). */
static void check_fetch(struct partition *log, int64_t record_offset)
{
    struct log_reader reader = {.buffer_bytes_min = 4096};
    struct partition_view view;
    int64_t raw = partition_raw_floor(log, (struct record_offset){record_offset});
    assert_int_equal(partition_view_acquire(log, raw, &(struct cache_cursor){0}, &view, nullptr),
                     PYR_OK);
    struct segment_run run = {.data = view.data, .internal_count = raw - record_offset};
    if (view.kind == PARTITION_VIEW_SEGMENT) {
        const struct segment_read want = {.offset = record_offset,
                                          .is_record_offset = true,
                                          .offset_end = view.offset_end,
                                          .bytes_max = 4096};
        assert_int_equal(log_reader_read(&reader, &view.segment, want, nullptr), PYR_OK);
        run = reader.run;
    }
    int64_t next = record_offset;
    for (struct bytes rest = run.data; rest.count > 0;) {
        struct batch_header header;
        assert_int_equal(batch_header_read(rest, &header, nullptr), PYR_OK);
        assert_int_equal(batch_verify(rest, &header, nullptr), PYR_OK);
        run.internal_count += batch_internal_count(rest.data);
        if (!batch_is_control(&header)) {
            header.base_offset -= run.internal_count;
            assert_int_equal(header.base_offset, header.base_timestamp);
            assert_in_range(next, header.base_offset, batch_offset_last(&header));
            next = batch_offset_end(&header);
        }
        rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
    }
    assert_true(next > record_offset);
    log_reader_deinit(&reader);
    partition_view_release(log, &view);
}

static void check_every_record(struct partition *log)
{
    struct record_bounds bounds = partition_record_bounds(log);
    assert_int_equal(bounds.committed.value, records_before[log->offset_committed]);
    assert_int_equal(bounds.end.value, records_before[log->offset_end]);
    for (int64_t offset = bounds.start.value; offset < bounds.committed.value; offset++) {
        check_fetch(log, offset);
    }
}

TEST(record_offsets, are_dense_in_the_cache_in_segments_and_after_a_restart)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *log = replica_log_open(disk);

    fill(log, 1500);

    CHECK(cache_first(&log->cached) > 0);
    for (int64_t raw = cache_first(&log->cached); raw <= log->offset_end; raw++) {
        CHECK_INT(partition_record_offset(log, raw).value, records_before[raw]);
    }
    check_every_record(log);
    shard_case_end(&life);
    log = replica_log_open(disk);
    CHECK(log->offset_committed > 1500);
    check_every_record(log);
    shard_case_destroy(&life);
}

TEST(log_reader, grows_into_the_headroom_only_for_the_node_itself)
{
    enum { LIMIT = 128 << 20, USABLE = LIMIT / 8 * 7 };
    struct partition *log = replica_log_open(sim_disk_create());
    struct partition_view view;
    append(log, 2 * BLOCK_BYTES / VALUE_BYTES);
    fill(log, 1500);
    CHECK_INT(partition_view_acquire(log, 0, &(struct cache_cursor){0}, &view, nullptr), PYR_OK);
    CHECK_INT(view.kind, PARTITION_VIEW_SEGMENT);

    struct io *io = view.segment.io;
    struct log_reader own = {.buffer_bytes_min = BLOCK_BYTES};
    struct log_reader client = {.buffer_bytes_min = BLOCK_BYTES, .is_for_client = true};
    const struct segment_read want = {.offset_end = view.offset_end, .bytes_max = 1};
    budget_configure(io, (struct budget_options){.bytes_max = LIMIT, .is_exact = true});
    int64_t taken = USABLE - (int64_t)budget_read(io).bytes;

    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, taken);
    CHECK_INT(log_reader_read(&own, &view.segment, want, nullptr), PYR_OK);
    CHECK_INT(log_reader_read(&client, &view.segment, want, nullptr), PYR_ERR_BUSY);

    budget_count_external(io, MEMORY_EXTERNAL_PROCESSES, -taken);
    CHECK_INT(log_reader_read(&client, &view.segment, want, nullptr), PYR_OK);
    CHECK(client.run.data.count > client.buffer_bytes_min);

    log_reader_deinit(&own);
    log_reader_deinit(&client);
    partition_view_release(log, &view);
    shard_case_destroy(&life);
}

static void note_done(struct log_read *read)
{
    read->ctx = read;
}

/* The simulator's page cache holds every other block, and the last range that a loop has read. */
TEST(log_read, loads_missing_ranges_on_the_loop)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *log = replica_log_open(disk);
    int loaded_count = 0;
    int blocked_count = 0;
    fill(log, 1500);

    for (int64_t round = 0; round < 200; round++) {
        int64_t offset = round * 67 % cache_first(&log->cached);
        struct log_read read = {.reader.buffer_bytes_min = BLOCK_BYTES,
                                .want = {.offset = offset, .offset_end = INT64_MAX, .bytes_max = 1},
                                .done = note_done};
        assert_int_equal(segment_log_view(log->segments, offset, &read.view, nullptr), PYR_OK);
        bool is_done = log_read_try_inline(&read);
        if (!is_done && round > 150) {
            sim_fault_add(life.sim, &(struct sim_fault){.kind = SIM_READ});
        }
        if (!is_done) {
            io_testing_fail_allocation(life.io,
                                       round > 130 && round <= 150); /* The load's buffer. */
            log_read_start(&read, life.loop);
            io_testing_fail_allocation(life.io, 0);
        }
        while (!is_done && !read.ctx) {
            io_loop_wait(life.loop, IO_TIME_NEVER);
            (void)io_loop_dispatch(life.loop);
        }
        sim_faults_clear(life.sim);
        assert_int_equal(read.err, PYR_OK);
        assert_in_range(read.reader.run.offset_next - offset, 1, 4);
        loaded_count += read.load_count > 0 && !read.may_block;
        blocked_count += read.may_block;
        log_reader_deinit(&read.reader);
        segment_log_view_release(log->segments, &read.view);
    }

    CHECK(loaded_count > 10);
    CHECK(blocked_count > 0); /* After a load has failed, a job thread reads again. */
    shard_case_destroy(&life);
}

/* Neither a direct read nor a page fault can report a miss instead of waiting for the disk. */
TEST(log_read, leaves_direct_and_mapped_reads_to_a_job)
{
    shard_case_open_logs(&life, sim_disk_create(), 5, 1);
    shard_case_fill(&life, 0, 1);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);

    for (int is_mapped = 0; is_mapped < 2; is_mapped++) {
        struct log_read read = {
            .reader = {.buffer_bytes_min = BLOCK_BYTES, .bypasses_page_cache = !is_mapped}};
        CHECK_INT(segment_log_view(life.logs[0]->segments, 0, &read.view, nullptr), PYR_OK);
        struct segment_view view = read.view;
        struct segment_handle mapped = {.log_map = (void *)&view};
        read.view.handle = is_mapped ? &mapped : view.handle;

        CHECK(!log_read_try_inline(&read));

        read.view = view;
        segment_log_view_release(life.logs[0]->segments, &read.view);
    }
    shard_case_destroy(&life);
}

static size_t copy_mapped(const struct segment_guard *, struct bytes_mut to, const uint8_t *from)
{
    memcpy(to.data, from, to.count);
    return to.count;
}

/* Return whether @read succeeds inline, after a blocking read has opened the files. */
static bool reads_inline(struct log_read *read)
{
    read->want.offset_end = INT64_MAX;
    CHECK_INT(log_reader_read(&read->reader, &read->view, read->want, nullptr), PYR_OK);

    const struct io_ops *real_ops = life.io->ops;
    struct io_ops ops = *real_ops;
    ops.read_resident = ops.read_at; /* Everything is in the page cache. */
    life.io->ops = &ops;
    bool is_done = log_read_try_inline(read);
    life.io->ops = real_ops;
    return is_done;
}

TEST(log_read, reads_a_guarded_mapping_inline)
{
    static const struct segment_guard guard = {copy_mapped};
    struct log_read read = {.reader.buffer_bytes_min = BLOCK_BYTES};
    shard_case_init(&life, sim_disk_create(), 5);
    life.mask = 1;
    life.use_mmap = true;
    CHECK_INT(shard_case_open(&life), PYR_OK);
    shard_case_fill(&life, 0, 1);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    CHECK_INT(segment_log_view(life.logs[0]->segments, 0, &read.view, nullptr), PYR_OK);
    read.view.guard = &guard;
    read.view.use_mmap = true;

    CHECK(reads_inline(&read));

    CHECK(read.view.handle->log_map);
    log_reader_deinit(&read.reader);
    segment_log_view_release(life.logs[0]->segments, &read.view);
    shard_case_destroy(&life);
}

/* Evicting pages blocks. It is due when a read passes a multiple of 2 MiB. */
SLOW_TEST(log_read, leaves_an_eviction_to_a_job)
{
    const struct partition_options options = {.is_cached = true};
    struct log_read read = {.reader.buffer_bytes_min = BLOCK_BYTES};
    shard_case_open_logs(&life, sim_disk_create(), 5, 1);
    struct partition *log = life.logs[0];
    partition_update_options(log, &options);
    while (segment_log_end(log->segments).bytes < 2 * MIB) {
        shard_case_fill(&life, 0, 50);
    }
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    read.want.offset = log->offset_end - 1;
    CHECK_INT(segment_log_view(log->segments, read.want.offset, &read.view, nullptr), PYR_OK);
    read.view.is_active = false; /* The last read of a sealed segment evicts the rest. */
    CHECK(reads_inline(&read));

    read.want.drops_behind = true;

    CHECK(!reads_inline(&read) && read.err == PYR_OK);
    log_reader_deinit(&read.reader);
    segment_log_view_release(log->segments, &read.view);
    shard_case_destroy(&life);
}

/* HOL-2: from the cache, the reader would get an empty batch, and never learn of the loss. */
TEST(partition_view, has_no_cached_placeholder_while_a_later_one_is_uncommitted)
{
    struct partition_view view;
    shard_case_open_logs(&life, sim_disk_create(), 5, 0);
    struct partition *log = shard_case_open_replica(&life);
    CHECK_INT(partition_promise(log, 1025, nullptr), PYR_OK);
    for (int64_t offset = 0; offset < 10; offset += 5) {
        uint8_t data[BATCH_HEADER_BYTES];
        batch_build_lost(&(struct batch_lost){offset, .offset_count = 5, .epoch = 1025}, data);
        CHECK_INT(partition_append_follower(log, (struct bytes){data, sizeof data}, 0, &(size_t){0},
                                            nullptr),
                  PYR_OK);
    }
    CHECK_INT(partition_commit_to(log, 5, nullptr), PYR_OK);

    CHECK_INT(partition_view_acquire(log, 0, &(struct cache_cursor){0}, &view, nullptr),
              PYR_ERR_BUSY);
    shard_case_run(&life, 100);
    CHECK_INT(partition_view_acquire(log, 0, &(struct cache_cursor){0}, &view, nullptr), PYR_OK);

    CHECK_INT(view.kind, PARTITION_VIEW_SEGMENT);
    partition_view_release(log, &view);
    CHECK_INT(partition_view_acquire(log, 6, &(struct cache_cursor){0}, &view, nullptr),
              PYR_ERR_OUT_OF_RANGE);
    shard_case_destroy(&life);
}

/* A rejected append has left an empty chunk as the only one. */
TEST(record_offsets, pass_an_empty_chunk)
{
    struct partition *log = replica_log_open(sim_disk_create());
    fill(log, 10);
    CHECK_INT(shard_save(life.shard, nullptr), PYR_OK);
    partition_drop_cache(log);
    CHECK_INT(partition_reserve(log, 100, &(struct bytes_mut){0}, nullptr), PYR_OK);

    check_every_record(log);

    partition_unreserve(log);
    shard_case_destroy(&life);
}

TEST(record_offsets, are_reused_after_a_truncation)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *log = replica_log_open(disk);
    fill(log, 10);
    append(log, 0);
    append(log, 2);
    append(log, 0);

    CHECK_INT(partition_truncate(log, log->offset_committed, nullptr), PYR_OK);

    fill(log, 10);
    check_every_record(log);
    shard_case_destroy(&life);
}

TEST(record_offsets, continue_after_a_reset)
{
    struct sim_disk *disk = sim_disk_create();
    struct partition *log = replica_log_open(disk);
    const struct partition_reset_point head = {.offset = 100, .epoch = 1025, .internal_count = 30};
    records_before[100] = 70;

    CHECK_INT(partition_reset(log, &head, nullptr), PYR_OK);

    fill(log, 10);
    CHECK_INT(log->record_start.value, 70);
    check_every_record(log);
    shard_case_end(&life);
    log = replica_log_open(disk);
    CHECK_INT(log->record_start.value, 70);
    check_every_record(log);
    shard_case_destroy(&life);
}
