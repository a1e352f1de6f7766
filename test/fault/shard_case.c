/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shard test fixture; see shard_case.h.
 */
#include "fault/shard_case.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/endian.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/cleanup/cleanup.h"
#include "partition/cleanup/trash.h"
#include "partition/reshard.h"
#include "partition/shard/internal.h"
#include "record/builder.h"
#include "record/control.h"
#include "record/iterator.h"
#include "segment/read.h"

enum {
    BUSY_TURNS_MAX = 1000,
    VALUE_BYTES_MAX = 600,
    VALUE_BYTES_MAX_SMALL = 48,
    SMALL_FACTOR = 16,      /* Divides the segment size if is_small is set. */
    SMALL_FACTOR_KEYED = 4, /* The same for the compacted log, which needs fewer segments. */
    BATCH_CAPACITY = 64 << 10,
    READ_BYTES = 64 << 10,
    KEYS = 24,
    TICKS_MAX = 10000,
    SALT_SHIFT = 8,
    CACHE_BYTES = 256 << 10,
    BUFFER_NS = 5000000,
    WAL_FILES = 4,
};

#define HOUR_NS UINT64_C(3600000000000)

/* Segments differ in size so that they roll at different times. */
static const struct {
    const char *name;
    struct partition_options options;
} rows[SHARD_CASE_LOGS] = {
    {"orders-0", {PARTITION_POLICY_ALWAYS, .is_cached = true, .segment_bytes = 16 << 10}},
    {"orders-1", {PARTITION_POLICY_BATCH, 2000000, .is_cached = true, .segment_bytes = 24 << 10}},
    {"audit-0", {PARTITION_POLICY_ALWAYS, .is_cached = true, .segment_bytes = 32 << 10}},
    {"keys-0",
     {PARTITION_POLICY_ALWAYS, .is_cached = true, .is_compacted = true, .segment_bytes = 8 << 10}},
    {"plain-0", {PARTITION_POLICY_ALWAYS, .segment_bytes = 12 << 10}},
    {"plain-1", {PARTITION_POLICY_ALWAYS, .sync_on_write = true, .segment_bytes = 20 << 10}},
    {"lazy-0", {PARTITION_POLICY_OS, 1000000, .is_cached = true, .segment_bytes = 16 << 10}},
};

const char *shard_case_name(size_t index)
{
    return rows[index].name;
}

/* -- Record generation -- */

static bool is_keyed(size_t index)
{
    return rows[index].options.is_compacted;
}

static size_t value_bytes(const struct shard_fixture *fixture, size_t index, uint64_t number)
{
    size_t bytes_max = fixture->is_small ? VALUE_BYTES_MAX_SMALL : VALUE_BYTES_MAX;
    return 16 + (size_t)(number * 2654435761u + index * 977) % (bytes_max - 16);
}

static void value_fill(size_t index, uint64_t number, uint64_t salt, uint8_t *data, size_t count)
{
    put_le64(data, number);
    put_le64(data + 8, index | salt << SALT_SHIFT);
    uint8_t next = (uint8_t)(number * 31 + index * 7 + salt * 5 + 16);
    for (size_t at = 16; at < count; at++) {
        data[at] = next++;
    }
}

static uint8_t key_of(uint64_t number)
{
    return (uint8_t)('a' + (number * number + number / 3) % KEYS);
}

/* Every 13th record of a keyed log is a tombstone. */
static bool is_tombstone(size_t index, uint64_t number)
{
    return is_keyed(index) && number % 13 == 12;
}

/* Build record @number in the caller's buffers @key (one byte) and @value. */
static struct record record_make(const struct shard_fixture *fixture,
                                 size_t index,
                                 uint64_t number,
                                 uint64_t salt,
                                 uint8_t *key,
                                 uint8_t *value)
{
    struct record record = {.timestamp = 1 + (int64_t)number};
    if (is_keyed(index)) {
        *key = key_of(number);
        record.key = (struct bytes){key, 1};
    }
    if (!is_tombstone(index, number)) {
        size_t count = value_bytes(fixture, index, number);
        value_fill(index, number, salt, value, count);
        record.value = (struct bytes){value, count};
    }
    return record;
}

static bool record_is_right(const struct shard_fixture *fixture,
                            size_t index,
                            const struct record_view *view)
{
    uint64_t number = (uint64_t)view->offset;
    uint64_t salt = view->offset < fixture->ends[index] ? fixture->salt_before : fixture->salt;
    uint8_t key;
    uint8_t value[VALUE_BYTES_MAX];
    struct record record = record_make(fixture, index, number, salt, &key, value);
    return view->timestamp == record.timestamp && bytes_equal(view->key, record.key) &&
           record_is_null(view->value) == record_is_null(record.value) &&
           bytes_equal(view->value, record.value);
}

/* -- Opening and closing -- */

enum pyr_err shard_case_begin(struct shard_fixture *fixture, struct sim_disk *disk, uint64_t seed)
{
    shard_case_init(fixture, disk, seed);
    return shard_case_open(fixture);
}

void shard_case_init(struct shard_fixture *fixture, struct sim_disk *disk, uint64_t seed)
{
    *fixture =
        (struct shard_fixture){.disk = disk, .salt = 1, .salt_before = 1, .mask = UINT32_MAX};
    fixture->sim = sim_create(&(struct sim_options){.disk = disk, .seed = seed});
    fixture->io = sim_io(fixture->sim);
}

bool shard_case_has(const struct shard_fixture *fixture, size_t index)
{
    return (fixture->mask >> index & 1) != 0;
}

/* Open log @index, waiting while the shard is busy. */
static enum pyr_err open_log(struct shard_fixture *fixture, size_t index)
{
    struct partition_options log_options = rows[index].options;
    log_options.use_mmap = fixture->use_mmap;
    if (fixture->is_small) {
        log_options.segment_bytes /= is_keyed(index) ? SMALL_FACTOR_KEYED : SMALL_FACTOR;
    }
    enum pyr_err err = PYR_ERR_BUSY;
    while (err == PYR_ERR_BUSY) {
        uint32_t owner = dir_shard_of(shard_case_name(index), fixture->dir.shards);
        err = shard_partition_open(fixture->shards[owner], shard_case_name(index), &log_options,
                                   &fixture->logs[index], &fixture->error);
        if (err == PYR_ERR_BUSY) {
            shard_case_tick(fixture);
        }
    }
    fixture->ends[index] = err == PYR_OK ? fixture->logs[index]->offset_end : 0;
    return err;
}

/* Change the number of shards if requested, and open them all. */
static enum pyr_err open_shards(struct shard_fixture *fixture)
{
    struct shard_options options = {
        .dir = &fixture->dir,
        .cache_bytes_max = fixture->cache_bytes_max > 0 ? fixture->cache_bytes_max : CACHE_BYTES,
        .buffer_time_ns = fixture->buffer_time_ns > 0 ? fixture->buffer_time_ns : BUFFER_NS,
        .wal_file_bytes = fixture->wal_file_bytes > 0 ? fixture->wal_file_bytes : 64 * KIB,
        .wal_files_max = fixture->wal_files_max > 0 ? fixture->wal_files_max : WAL_FILES,
        .bypass_bytes = fixture->bypass_bytes,
        .inline_from = fixture->inline_from,
        .accepts_clock_step = fixture->accepts_clock_step,
        .direct_batch_bytes = 600, /* Exercises both buffered and direct segment writes. */
        .direct_buffer_bytes = 2 * BLOCK_BYTES,
        .scrub_bytes_per_s = fixture->scrub_bytes_per_s,
        .scrub_interval_ns = fixture->scrub_interval_ns,
        .delete_grace_ns = fixture->delete_grace_ns > 0 ? fixture->delete_grace_ns : HOUR_NS,
    };
    fixture->report = (struct shard_report){.was_clean = true};
    enum pyr_err err = reshard_run(fixture->loop, &options, fixture->shards_wanted,
                                   &fixture->report, &fixture->error);
    for (uint32_t index = 0; err == PYR_OK && index < fixture->dir.shards; index++) {
        assert_true(index < SHARD_CASE_SHARDS_MAX);
        struct shard_report found;
        options.index = index;
        err = shard_open(fixture->loop, &options, &fixture->shards[index], &found, &fixture->error);
        if (err == PYR_OK) {
            shard_report_add(&fixture->report, &found);
        }
    }
    fixture->shard = fixture->shards[0];
    return err;
}

enum pyr_err shard_case_open(struct shard_fixture *fixture)
{
    int error =
        io_loop_create(fixture->io, &(struct io_loop_options){.ops_max = 64}, &fixture->loop);
    if (error != 0) {
        return err_set_errno(&fixture->error, error, "create loop");
    }
    const struct dir_options dir_options = {.path = "/data",
                                            .shards = fixture->shards_wanted,
                                            .wal_path = fixture->wal_path};
    enum pyr_err err = dir_open(fixture->loop, &dir_options, &fixture->dir, &fixture->error);
    if (err == PYR_OK) {
        err = open_shards(fixture);
    }
    if (err == PYR_OK) {
        err = dir_set_ready(&fixture->dir, &fixture->error);
    }
    if (err == PYR_OK) {
        reshard_remove_old_wals(&fixture->dir);
    }
    for (size_t index = 0; err == PYR_OK && index < SHARD_CASE_LOGS; index++) {
        if (shard_case_has(fixture, index)) {
            err = open_log(fixture, index);
        }
    }
    return err;
}

void shard_case_tick(struct shard_fixture *fixture)
{
    for (uint32_t index = 0; index < fixture->dir.shards; index++) {
        shard_kick(fixture->shards[index]);
    }
    io_loop_wait(fixture->loop, io_now_mono_ns(fixture->io) + 1000000);
    (void)io_loop_dispatch(fixture->loop);
    for (uint32_t index = 0; index < fixture->dir.shards; index++) {
        shard_step(fixture->shards[index]);
    }
}

void shard_case_end(struct shard_fixture *fixture)
{
    for (size_t index = 0; index < SHARD_CASE_SHARDS_MAX; index++) {
        shard_close(fixture->shards[index]);
    }
    if (fixture->dir.lock) {
        dir_close(&fixture->dir);
    }
    io_loop_destroy(fixture->loop);
    fixture->allocations_live = io_testing_allocations_live(fixture->io);
    sim_destroy(fixture->sim);
    fixture->sim = nullptr;
}

void shard_case_crash(struct shard_fixture *fixture)
{
    const struct pyr_error crash = {.code = PYR_ERR_IO, .message = "crash"};
    for (size_t index = 0; index < SHARD_CASE_SHARDS_MAX; index++) {
        if (fixture->shards[index]) {
            shard_fail(fixture->shards[index], &crash);
        }
    }
    shard_case_end(fixture);
}

/* -- Workload -- */

size_t shard_case_build(const struct shard_fixture *fixture,
                        size_t index,
                        int64_t offset,
                        size_t count,
                        struct bytes_mut space)
{
    uint8_t key;
    uint8_t value[VALUE_BYTES_MAX];
    struct builder builder;
    builder_init(&builder, space);
    for (size_t at = 0; at < count; at++) {
        uint64_t number = (uint64_t)offset + at;
        struct record record = record_make(fixture, index, number, fixture->salt, &key, value);
        assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    return builder_seal(&builder, &stamp).count;
}

/* Build a batch of the next @count records of log @index in @space, and append it. */
static enum pyr_err append_batch(struct shard_fixture *fixture,
                                 size_t index,
                                 size_t count,
                                 struct bytes_mut space)
{
    struct partition *log = fixture->logs[index];
    size_t bytes = shard_case_build(fixture, index, log->offset_end, count, space);
    int64_t offset = 0;
    enum pyr_err err = partition_append(log, bytes, 0, &offset, &fixture->error);
    if (err != PYR_OK) {
        partition_unreserve(log);
    }
    return err;
}

enum pyr_err shard_case_append(struct shard_fixture *fixture, size_t index, size_t count)
{
    struct partition *log = fixture->logs[index];
    enum pyr_err err = PYR_ERR_BUSY;
    for (int tries = 0; err == PYR_ERR_BUSY && tries < TICKS_MAX; tries++) {
        struct bytes_mut space;
        err = partition_reserve(log, BATCH_CAPACITY, &space, &fixture->error);
        if (err == PYR_OK) {
            err = append_batch(fixture, index, count, space);
        }
        if (err == PYR_ERR_BUSY) {
            shard_case_tick(fixture);
        }
    }
    shard_kick(log->shard);
    return err;
}

enum pyr_err shard_case_settle(struct shard_fixture *fixture)
{
    for (uint32_t index = 0; index < fixture->dir.shards; index++) {
        shard_sync_start(fixture->shards[index]);
    }
    enum pyr_err err = PYR_OK;
    bool is_settled = false;
    for (int turn = 0; err == PYR_OK && !is_settled; turn++) {
        if (turn == TICKS_MAX) {
            return err_set(&fixture->error, PYR_ERR_BUSY,
                           "timed out waiting for appends to become durable");
        }
        shard_case_tick(fixture);
        for (uint32_t index = 0; err == PYR_OK && index < fixture->dir.shards; index++) {
            err = shard_health(fixture->shards[index], &fixture->error);
        }
        is_settled = true;
        for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
            const struct partition *log = fixture->logs[index];
            is_settled &= !log || log->offset_durable == log->offset_end;
        }
    }
    return err;
}

int64_t shard_case_acked(const struct shard_fixture *fixture, size_t index)
{
    const struct partition *log = fixture->logs[index];
    if (!log) {
        return 0;
    }
    bool is_always = rows[index].options.policy == PARTITION_POLICY_ALWAYS;
    return is_always ? log->offset_committed : log->offset_durable;
}

/* -- Verification -- */

/* Progress of verifying one log. */
struct scan {
    int64_t next;        /* Next expected offset; a lower bound if the log is compacted. */
    int64_t newest[256]; /* Offset of the newest record seen for each key, or -1. */
    struct cache_cursor place;
};

static bool report_mismatch(struct shard_fixture *fixture,
                            size_t index,
                            int64_t offset,
                            const char *what)
{
    err_fill(&fixture->error, PYR_ERR_CORRUPT, "log %zu: offset %" PRId64 ": %s", index, offset,
             what);
    return false;
}

static bool record_check(struct shard_fixture *fixture,
                         size_t index,
                         const struct record_view *view,
                         struct scan *scan)
{
    bool is_next = view->offset == scan->next || (is_keyed(index) && view->offset > scan->next);
    if (!is_next) {
        return report_mismatch(fixture, index, view->offset, "unexpected offset");
    }
    if (!record_is_right(fixture, index, view)) {
        return report_mismatch(fixture, index, view->offset, "wrong record");
    }
    if (is_keyed(index)) {
        scan->newest[view->key.data[0]] = view->offset;
    }
    scan->next = view->offset + 1;
    return true;
}

/* Verify the records of one batch, starting at offset @from. */
static bool batch_check(struct shard_fixture *fixture,
                        size_t index,
                        struct bytes batch,
                        int64_t from,
                        struct scan *scan,
                        size_t *ret_bytes)
{
    struct batch_header header;
    if (batch_header_read(batch, &header, &fixture->error) != PYR_OK ||
        batch_verify(batch, &header, &fixture->error) != PYR_OK) {
        return false;
    }
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, &header, batch_records(batch, &header));
    while (record_iter_next(&walk, &view)) {
        if (view.offset >= from && !record_check(fixture, index, &view, scan)) {
            return false;
        }
    }
    if (record_iter_end(&walk, &fixture->error) != PYR_OK) {
        return false;
    }
    *ret_bytes = header.bytes;
    return true;
}

static bool run_check(struct shard_fixture *fixture,
                      size_t index,
                      struct bytes run,
                      struct scan *scan)
{
    int64_t from = scan->next;
    size_t position = 0;
    while (position < run.count) {
        struct bytes rest = {run.data + position, run.count - position};
        size_t bytes = 0;
        if (!batch_check(fixture, index, rest, from, scan, &bytes)) {
            return false;
        }
        position += bytes;
    }
    return true;
}

/* Read and verify the next range of log @index, starting at sight->next. */
static enum pyr_err view_check(struct shard_fixture *fixture,
                               size_t index,
                               struct segment_cursor *cursor,
                               struct scan *scan)
{
    static uint8_t buffer[READ_BYTES];
    struct partition *log = fixture->logs[index];
    struct partition_view view;
    enum pyr_err err =
        partition_view_acquire(log, scan->next, &scan->place, &view, &fixture->error);
    if (err != PYR_OK) {
        return err;
    }
    struct segment_run run = {.offset_next = view.offset_next, .data = view.data};
    if (view.kind == PARTITION_VIEW_SEGMENT) {
        const struct segment_read want = {.offset = scan->next,
                                          .offset_end = view.offset_end,
                                          .bytes_max = sizeof buffer,
                                          .buffer = {buffer, sizeof buffer},
                                          .cursor = cursor};
        err = segment_view_read(&view.segment, &want, &run, &fixture->error);
    }
    int64_t before = scan->next;
    if (err == PYR_OK && !run_check(fixture, index, run.data, scan)) {
        err = PYR_ERR_FAILED;
    }
    if (run.handle) {
        segment_handle_release(run.handle);
    }
    partition_view_release(log, &view);
    if (err == PYR_OK && is_keyed(index) && run.offset_next > scan->next) {
        scan->next = run.offset_next;
    }
    if (err == PYR_OK && scan->next == before) {
        (void)report_mismatch(fixture, index, before, "read returned no records");
        err = PYR_ERR_FAILED;
    }
    return err;
}

/* Check that the newest record of each key was read, unless it is a tombstone that may have been
 * purged. */
static bool keys_check(struct shard_fixture *fixture, size_t index, const struct scan *scan)
{
    const struct partition *log = fixture->logs[index];
    bool is_seen[256] = {false};
    for (int64_t offset = log->offset_committed - 1; offset >= log->offset_start; offset--) {
        uint8_t key = key_of((uint64_t)offset);
        bool is_purged = is_tombstone(index, (uint64_t)offset) &&
                         offset < log->checkpoint.durable.purge && scan->newest[key] == -1;
        if (!is_seen[key] && scan->newest[key] != offset && !is_purged) {
            return report_mismatch(fixture, index, offset, "newest record of its key is missing");
        }
        is_seen[key] = true;
    }
    return true;
}

bool shard_case_check_from(struct shard_fixture *fixture,
                           size_t index,
                           int64_t offset,
                           bool allows_corrupt)
{
    struct segment_cursor cursor = {0};
    struct scan scan = {.next = offset};
    memset(scan.newest, 0xff, sizeof scan.newest);
    while (scan.next < fixture->logs[index]->offset_committed) {
        enum pyr_err err = view_check(fixture, index, &cursor, &scan);
        if (err == PYR_ERR_CORRUPT && allows_corrupt) {
            return true;
        }
        if (err != PYR_OK) {
            return false;
        }
    }
    bool is_whole = offset == fixture->logs[index]->offset_start;
    return !is_keyed(index) || !is_whole || keys_check(fixture, index, &scan);
}

bool shard_case_check(struct shard_fixture *fixture, size_t index, bool allows_corrupt)
{
    int64_t start = fixture->logs[index]->offset_start;
    return shard_case_check_from(fixture, index, start, allows_corrupt);
}

void shard_case_destroy(struct shard_fixture *fixture)
{
    shard_case_end(fixture);
    sim_disk_destroy(fixture->disk);
}

void shard_case_run(struct shard_fixture *fixture, int turns)
{
    for (int turn = 0; turn < turns; turn++) {
        shard_case_tick(fixture);
    }
}

void shard_case_fill(struct shard_fixture *fixture, size_t index, int batches)
{
    for (int batch = 0; batch < batches; batch++) {
        CHECK_INT(shard_case_append(fixture, index, 10), PYR_OK);
        shard_case_tick(fixture);
    }
    CHECK_INT(shard_case_settle(fixture), PYR_OK);
}

int shard_case_idle(struct shard_fixture *fixture, uint64_t seconds)
{
    uint64_t end_ns = io_now_mono_ns(fixture->io) + seconds * NS_PER_S;
    for (int steps = 0;; steps++) {
        io_loop_wait(fixture->loop, end_ns);
        if (io_now_mono_ns(fixture->io) >= end_ns) {
            return steps;
        }
        (void)io_loop_dispatch(fixture->loop);
        shard_step(fixture->shard);
        CHECK(fixture->shard->cleaner.running <= COMPACTIONS_MAX);
    }
}

enum pyr_err shard_case_delete(struct shard_fixture *fixture, const char *name)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < BUSY_TURNS_MAX; turn++) {
        err = shard_partition_delete(fixture->shard, name, &fixture->error);
        shard_case_tick(fixture);
    }
    return err;
}

enum pyr_err shard_case_restore(struct shard_fixture *fixture,
                                const char *name,
                                const struct log_id *id)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int turn = 0; err == PYR_ERR_BUSY && turn < BUSY_TURNS_MAX; turn++) {
        err = shard_partition_restore(fixture->shard, name, id, &fixture->error);
        shard_case_tick(fixture);
    }
    return err;
}

void shard_case_save_acked(const struct shard_fixture *fixture, int64_t *acked)
{
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        acked[index] = shard_case_acked(fixture, index);
    }
}

enum sim_crash shard_case_crash_of(uint64_t seed)
{
    static const enum sim_crash first[] = {SIM_CRASH_NONE, SIM_CRASH_ALL, SIM_CRASH_DATA,
                                           SIM_CRASH_NAMES};

    return seed < sizeof first / sizeof *first ? first[seed] : SIM_CRASH_RANDOM;
}

bool shard_case_check_acked(struct shard_fixture *fixture, const int64_t *acked)
{
    if (fixture->report.quarantined > 0) {
        err_fill(&fixture->error, PYR_ERR_CORRUPT, "a crash has left files in quarantine");
        return false;
    }
    for (size_t index = 0; index < SHARD_CASE_LOGS; index++) {
        if (fixture->logs[index]->offset_committed < acked[index]) {
            err_fill(&fixture->error, PYR_ERR_CORRUPT,
                     "log %zu: %" PRId64 " was acknowledged, and the log ends at %" PRId64
                     "; %" PRIu64 " batches replayed; cut: %s",
                     index, acked[index], fixture->logs[index]->offset_committed,
                     fixture->report.batches, fixture->report.truncate_reason);
            return false;
        }
        if (!shard_case_check(fixture, index, false)) {
            return false;
        }
    }
    return true;
}

struct partition *shard_case_open_replica(struct shard_fixture *fixture)
{
    const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                              .is_cached = true,
                                              .is_replicated = true,
                                              .id = {.value = {7, 7}},
                                              .segment_bytes = 16 << 10};
    struct partition *replica = nullptr;
    assert_int_equal(
        shard_partition_open(fixture->shard, "replica-0", &options, &replica, &fixture->error),
        PYR_OK);
    return replica;
}

void shard_case_follow_clock(struct partition *replica, int32_t epoch, int64_t clock_ms)
{
    uint8_t data[CONTROL_BATCH_BYTES_MAX];
    const struct control control = {.type = CONTROL_CLOCK, .as.clock_ms = clock_ms};
    struct bytes_mut batch = control_build((struct bytes_mut){data, sizeof data}, &control, 0);
    size_t taken = 0;
    batch_set_offset_and_epoch(batch, replica->offset_end, epoch);
    assert_int_equal(partition_promise(replica, epoch, nullptr), PYR_OK);
    assert_int_equal(partition_append_follower(replica, (struct bytes){batch.data, batch.count}, 0,
                                               &taken, nullptr),
                     PYR_OK);
    assert_int_equal(taken, batch.count);
}

void shard_case_open_logs(struct shard_fixture *fixture,
                          struct sim_disk *disk,
                          uint64_t seed,
                          uint32_t mask)
{
    shard_case_init(fixture, disk, seed);
    fixture->mask = mask;
    CHECK_INT(shard_case_open(fixture), PYR_OK);
}
