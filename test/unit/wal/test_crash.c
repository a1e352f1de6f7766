/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the WAL under crashes, torn writes, I/O errors and a full disk.
 *
 * Entries are numbered, and each payload is derived from its number. The checkpoint body holds the
 * first number that replay must return. After a crash, replay must return consecutive numbers with
 * the right payloads, from that number or earlier through at least the last acknowledged one.
 */
#include <errno.h>
#include <stdio.h>

#include "base/endian.h"
#include "base/limits.h"
#include "base/time_units.h"
#include "io/testing.h"
#include "lib/case.h"
#include "sim/io/io.h"
#include "wal/format.h"
#include "wal/wal.h"

enum {
    FILE_BYTES = 64 << 10,
    PAYLOAD_BYTES_MAX = 12000,
};

/* One session of a WAL on a simulated disk, from open to close. */
struct session {
    struct sim *sim;
    struct io *io;
    struct io_loop *loop;
    struct wal *wal;
    struct pyr_error error;
    uint64_t next;       /* Number of the next entry. */
    uint64_t first;      /* Replay: the first number that it gave. */
    uint64_t covered;    /* Replay: the checkpoint covers all numbers below. */
    uint64_t acked;      /* All numbers below are acknowledged. */
    uint64_t ends[1024]; /* End position of each number. */
    enum wal_need_kind need;
};

static size_t payload_bytes(uint64_t number)
{
    return (size_t)(number * 2654435761u % 97) * (number % 7 == 0 ? PAYLOAD_BYTES_MAX / 97 : 10) +
           8;
}

static void payload_fill(uint64_t number, uint8_t *data, size_t count)
{
    put_le64(data, number);
    for (size_t index = 8; index < count; index++) {
        data[index] = (uint8_t)(number * 31 + index);
    }
}

/* Files start at FILE_BYTES. The growth tests raise this full size, so that they have to grow. */
static uint64_t full_file_bytes = FILE_BYTES;

static struct wal_options options(void)
{
    return (struct wal_options){
        .dir = "/0",
        .storage_id = {5},
        .shard = 1,
        .may_create = true,
        .file_bytes = full_file_bytes,
        .file_bytes_initial = FILE_BYTES,
        .files_max = 4,
        .gather_count = 3,
        .flush_bytes_target = 16 << 10,
        .idle_ns = 10 * NS_PER_MS,
    };
}

static void session_close(struct session *session)
{
    if (session->loop) {
        while (io_loop_pending(session->loop) > 0) {
            io_loop_wait(session->loop, io_now_mono_ns(session->io) + NS_PER_MS);
            (void)io_loop_dispatch(session->loop);
        }
    }
    if (session->wal) {
        wal_stop(session->wal);
        while (!wal_is_stopped(session->wal)) {
            io_loop_wait(session->loop, io_now_mono_ns(session->io) + 50 * NS_PER_MS);
            (void)io_loop_dispatch(session->loop);
        }
        wal_destroy(session->wal);
    }
    io_loop_destroy(session->loop);
    sim_destroy(session->sim);
    session->sim = nullptr;
}

/* Check that a replayed entry has the next number and the right payload. */
static void check_replayed(struct session *session, const struct wal_replay_entry *got)
{
    if (got->entry.kind != WAL_ENTRY_APPEND) {
        return;
    }
    static uint8_t expected[PAYLOAD_BYTES_MAX + 8];
    uint64_t number = got->entry.number;
    payload_fill(number, expected, payload_bytes(number));
    assert_int_equal(got->entry.parts[0].count, payload_bytes(number));
    assert_memory_equal(got->entry.parts[0].data, expected, payload_bytes(number));
    if (session->first == UINT64_MAX) {
        session->first = number;
    } else {
        assert_int_equal(number, session->next);
    }
    session->next = number + 1;
}

/* Open, replay and start a WAL on @disk. */
static enum pyr_err session_open(struct session *session, struct sim_disk *disk, uint64_t seed)
{
    memset(session, 0, sizeof *session);
    session->sim = sim_create(&(struct sim_options){.disk = disk, .seed = seed});
    session->io = sim_io(session->sim);
    CHECK_INT(io_loop_create(session->io, &(struct io_loop_options){.ops_max = 16}, &session->loop),
              0);
    struct wal_options wal_options = options();
    enum pyr_err err = wal_open(session->loop, &wal_options, &session->wal, &session->error);
    if (err != PYR_OK) {
        return err;
    }
    struct bytes body = wal_checkpoint_body(session->wal);
    session->covered = body.count == 8 ? get_le64(body.data) : 0;
    session->first = UINT64_MAX;
    session->next = session->covered;
    const struct wal_replay_entry *got = nullptr;
    do {
        err = wal_replay_next(session->wal, &got, &session->error);
        if (err == PYR_OK && got && !got->follows_hole) {
            check_replayed(session, got);
        }
    } while (err == PYR_OK && got);
    if (err == PYR_OK) {
        err = wal_start(session->wal, &session->error);
    }
    if (err != PYR_OK) {
        wal_destroy(session->wal);
        session->wal = nullptr;
    }
    session->acked = session->next;
    return err;
}

static void session_poll(struct session *session)
{
    wal_kick(session->wal);
    io_loop_wait(session->loop, io_now_mono_ns(session->io) + NS_PER_MS);
    (void)io_loop_dispatch(session->loop);
    while (session->acked < session->next &&
           session->ends[session->acked % 1024] <= wal_durable_position(session->wal)) {
        session->acked++;
    }
}

/* Append the next entry and return the result of wal_append(). */
static enum pyr_err session_append(struct session *session)
{
    static uint8_t payload[PAYLOAD_BYTES_MAX + 8];
    size_t count = payload_bytes(session->next);
    payload_fill(session->next, payload, count);
    struct wal_entry entry = {
        .kind = WAL_ENTRY_APPEND,
        .log = {{4}},
        .offset = (int64_t)session->next,
        .number = session->next,
        .parts[0] = {payload, count},
        .checked_bytes = (uint32_t)count,
    };
    struct wal_need need = {session->need, io_now_mono_ns(session->io) + NS_PER_MS};
    enum pyr_err err = wal_append(session->wal, &entry, need, &session->ends[session->next % 1024],
                                  &session->error);
    session->next += err == PYR_OK ? 1 : 0;
    return err;
}

static void session_checkpoint(struct session *session)
{
    uint8_t body[8];
    put_le64(body, session->acked);
    if (session->acked == 0) {
        return;
    }
    enum pyr_err err =
        wal_checkpoint_begin(session->wal, (struct bytes){body, 8},
                             session->ends[(session->acked - 1) % 1024], &session->error);
    CHECK(err == PYR_OK || err == PYR_ERR_BUSY || err == PYR_ERR_FAILED);
}

/* Append up to @burst entries, stopping at @end or at the first error. */
static void append_burst(struct session *session, uint64_t burst, uint64_t end)
{
    for (uint64_t index = 0; index < burst && session->next < end; index++) {
        if (session_append(session) != PYR_OK) {
            return;
        }
    }
}

/* Append @count entries, mixed with checkpoints, state entries and idle periods. */
static void run_workload(struct session *session, struct sim_disk *disk, uint64_t count)
{
    uint64_t end = session->next + count;
    uint64_t rounds = 0;
    while (session->acked < end && wal_state(session->wal, nullptr) == WAL_STATE_OPEN &&
           rounds < 20000) {
        uint64_t burst = rounds++ % 4 + 1;
        append_burst(session, burst, end);
        if (rounds % 9 == 0) {
            struct wal_entry promise = {.kind = rounds % 2 ? WAL_ENTRY_PROMISE : WAL_ENTRY_TRUNCATE,
                                        .epoch = 1};
            uint64_t position = 0;
            IGNORE_ERROR(
                wal_append(session->wal, &promise, (struct wal_need){0}, &position, nullptr),
                "the WAL may be full or failed");
        }
        if (rounds % 7 == 0) {
            session_checkpoint(session);
        }
        session_poll(session);
        if (rounds % 31 == 0) {
            sim_advance(session->sim, 15 * NS_PER_MS); /* Long enough for the empty flush. */
            session_poll(session);
        }
        if (disk) {
            sim_record_mark(disk, session->acked);
        }
    }
}

/* Check that @session recovered at least the @acked acknowledged entries, without a gap. */
static void check_recovered(const struct session *session, uint64_t acked, const char *text)
{
    bool is_gapless = session->first == UINT64_MAX || session->first <= session->covered;
    if (!is_gapless || session->next < acked) {
        print_message("# %s: first %lld, covered %llu, next %llu, acknowledged %llu\n", text,
                      (long long)session->first, (unsigned long long)session->covered,
                      (unsigned long long)session->next, (unsigned long long)acked);
    }
    CHECK(is_gapless);
    CHECK(session->next >= acked);
}

/* Recover from a crash just before event @index of the recording, and check the result. */
static void image_check(struct sim_disk *disk, size_t index, uint64_t seed)
{
    static struct session session;
    uint64_t mark = 0;
    struct sim_disk *image =
        sim_record_image(disk, index, SIM_CRASH_RANDOM, case_seed(index * 1000 + seed), &mark);
    enum pyr_err err = session_open(&session, image, seed);
    if (err != PYR_OK) {
        print_message("# event %zu '%s', seed %llu: %s\n", index, sim_record_text(disk, index),
                      (unsigned long long)seed, session.error.message);
    }
    CHECK_INT(err, PYR_OK);
    check_recovered(&session, mark, sim_record_text(disk, index));
    session_close(&session);
    sim_disk_destroy(image);
}

/* Recover from a crash at each recorded event, with @seeds seeds each. */
static void images_check(struct sim_disk *disk, uint64_t seeds, size_t step)
{
    size_t count = sim_record_count(disk);
    for (size_t index = 0; index < count; index += step) {
        for (uint64_t seed = 0; seed < seeds; seed++) {
            image_check(disk, index, seed);
        }
    }
}

/* Crash at every event of a workload that rolls, recycles and checkpoints, with unsynced writes
 * randomly kept, lost or torn. No acknowledged entry may be lost, and `checkpoint` and `run` must
 * be either old or new (TWIN-1). */
static void crash_everywhere(enum wal_need_kind need, uint64_t entries, uint64_t seeds)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    sim_record_start(disk);
    CHECK_INT(session_open(&session, disk, 3), PYR_OK);
    session.need = need;
    run_workload(&session, disk, entries);
    CHECK(session.acked >= entries || need == WAL_NEED_WRITTEN_BY);
    struct wal_counters counters;
    wal_counters(session.wal, &counters);
    CHECK(counters.checkpoints > 3);
    CHECK(counters.files_recycled > 1);
    CHECK(counters.growth_steps > 4 || full_file_bytes == FILE_BYTES);
    sim_record_stop(disk);
    session_close(&session);

    print_message("# %zu events, %llu flushes, %llu recycled\n", sim_record_count(disk),
                  (unsigned long long)counters.flushes,
                  (unsigned long long)counters.files_recycled);
    images_check(disk, seeds, 1);
    sim_disk_destroy(disk);
}

TEST(crash, loses_nothing_that_was_acknowledged_as_durable)
{
    crash_everywhere(WAL_NEED_DURABLE_NOW, 300, 4);
}

TEST(crash, loses_nothing_that_was_acknowledged_under_batch)
{
    crash_everywhere(WAL_NEED_DURABLE_BY, 200, 2);
}

/* Mix non-durable appends with syncs and durable appends. A durable write does not cover earlier
 * non-durable ones, so the WAL must sync those before it acknowledges. */
static void crash_with_syncs(enum wal_need_kind need)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    sim_record_start(disk);
    CHECK_INT(session_open(&session, disk, 5), PYR_OK);
    for (int round = 0; round < 120; round++) {
        session.need = round % 5 == 4 ? WAL_NEED_DURABLE_NOW : need;
        IGNORE_ERROR(session_append(&session), "the session records what succeeded");
        if (round % 7 == 3) {
            (void)wal_sync(session.wal);
        }
        if (round % 13 == 12) {
            session_checkpoint(&session);
        }
        session_poll(&session);
        sim_record_mark(disk, session.acked);
    }
    uint64_t position = wal_sync(session.wal);
    while (wal_durable_position(session.wal) < position) {
        session_poll(&session);
    }
    struct wal_counters counters;
    wal_counters(session.wal, &counters);
    CHECK(counters.syncs > 5);
    sim_record_mark(disk, session.acked);
    sim_record_stop(disk);
    session_close(&session);

    images_check(disk, 3, 1);
    sim_disk_destroy(disk);
}

TEST(crash, loses_nothing_that_a_sync_covered)
{
    crash_with_syncs(WAL_NEED_WRITTEN_BY);
}

/* The same for buffered appends in open flushes. */
TEST(crash, loses_nothing_of_an_open_flush_that_a_sync_covered)
{
    crash_with_syncs(WAL_NEED_WRITTEN_NOW);
}

/* Crash, run briefly, and crash again. Flushes discarded after the first crash are still on disk
 * and must not be replayed. */
static void crash_twice(void)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    sim_record_start(disk);
    CHECK_INT(session_open(&session, disk, 3), PYR_OK);
    run_workload(&session, disk, 60);
    sim_record_stop(disk);
    session_close(&session);

    size_t count = sim_record_count(disk);
    for (size_t index = 20; index < count; index += 5) {
        uint64_t mark = 0;
        struct sim_disk *image =
            sim_record_image(disk, index, SIM_CRASH_SECTORS, case_seed(index), &mark);
        sim_record_start(image);
        CHECK_INT(session_open(&session, image, 4), PYR_OK);
        sim_record_mark(image, session.acked);
        run_workload(&session, image, 8);
        sim_record_stop(image);
        session_close(&session);
        images_check(image, 1, 1);
        sim_disk_destroy(image);
    }
    sim_disk_destroy(disk);
}

TEST(crash, recovers_from_a_second_crash)
{
    crash_twice();
}

/* -- Faults -- */

/* Dispatch until everything is durable or the WAL has failed. */
static void session_sync(struct session *session)
{
    uint64_t position = wal_sync(session->wal);
    while (wal_durable_position(session->wal) < position &&
           wal_state(session->wal, nullptr) == WAL_STATE_OPEN) {
        session_poll(session);
    }
}

/* Check that the WAL has failed permanently and reports why. */
static void check_failed(struct session *session)
{
    struct pyr_error reason = {0};
    uint64_t position = wal_durable_position(session->wal);
    CHECK_INT(wal_state(session->wal, &reason), WAL_STATE_FAILED);
    CHECK_INT(reason.code, PYR_ERR_IO);
    CHECK(strstr(reason.message, "/0") != nullptr);
    CHECK_INT(session_append(session), PYR_ERR_FAILED);
    CHECK_INT(wal_checkpoint_begin(session->wal, bytes_of_text("body"), position, nullptr),
              PYR_ERR_FAILED);
    session_poll(session);
    CHECK(wal_durable_position(session->wal) == position);
}

/* Run with the @nth call of @kind failing, then restart and check. Return whether the fault was
 * hit. */
static bool fail_nth(enum sim_kind kind, uint64_t nth)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, nth), PYR_OK);
    uint64_t before = sim_fault_count(session.sim);
    sim_fault_add(session.sim, &(struct sim_fault){.kind = kind, .nth = nth});
    session.need = nth % 3 == 0 ? WAL_NEED_WRITTEN_BY : WAL_NEED_DURABLE_NOW;
    run_workload(&session, nullptr, 60);
    if (session.need == WAL_NEED_WRITTEN_BY && wal_state(session.wal, nullptr) == WAL_STATE_OPEN) {
        session_sync(&session);
    }
    bool was_hit = sim_fault_count(session.sim) > before;
    uint64_t acked = session.acked;
    if (was_hit) {
        check_failed(&session);
    }
    session_close(&session);
    struct sim_disk *image = sim_disk_crash(disk, SIM_CRASH_RANDOM, case_seed(nth));
    CHECK_INT(session_open(&session, image, nth), PYR_OK);
    check_recovered(&session, acked, "after a failure");
    session_close(&session);
    sim_disk_destroy(image);
    sim_disk_destroy(disk);
    return was_hit;
}

/* Fail the n-th write, sync or rename, for every n. The WAL must fail, and keep every acknowledged
 * entry after a restart (WAL-4). */
static void fail_everywhere(void)
{
    static const enum sim_kind kinds[] = {SIM_WRITE, SIM_SYNC, SIM_SYNC_DIR, SIM_RENAME};

    for (size_t kind = 0; kind < sizeof kinds / sizeof kinds[0]; kind++) {
        uint64_t failures = 0;
        while (failures < 199 && fail_nth(kinds[kind], failures + 1)) {
            failures++;
        }
        CHECK(failures > 2);
    }
}

TEST(fault, fails_permanently_when_any_write_or_sync_fails)
{
    fail_everywhere();
}

/* A failed fsync drops the dirty pages, and the next one succeeds. Trusting that success has lost
 * data in many systems. */
TEST(fault, never_trusts_a_sync_after_a_failed_one)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, 1), PYR_OK);
    session_poll(&session);
    while (io_loop_pending(session.loop) > 0) {
        session_poll(&session);
    }
    session.need = WAL_NEED_WRITTEN_BY;
    CHECK_INT(session_append(&session), PYR_OK);
    /* The entry is written without a sync. Otherwise one durable write would do both. */
    for (uint64_t written = wal_written_position(session.wal);
         wal_written_position(session.wal) == written;) {
        sim_advance(session.sim, NS_PER_MS);
        session_poll(&session);
    }
    sim_fault_add(session.sim, &(struct sim_fault){.kind = SIM_SYNC});
    uint64_t before = wal_durable_position(session.wal);

    uint64_t position = wal_sync(session.wal);
    for (int turn = 0; turn < 20; turn++) {
        if (wal_state(session.wal, nullptr) == WAL_STATE_OPEN && turn < 10) {
            sim_advance(session.sim, NS_PER_MS);
        }
        session_poll(&session);
    }

    CHECK_INT(sim_fault_count(session.sim), 1);
    CHECK_INT(wal_state(session.wal, nullptr), WAL_STATE_FAILED);
    CHECK(wal_durable_position(session.wal) == before && before < position);
    session_close(&session);
    sim_disk_destroy(disk);
}

/* After a failed buffered append the file's contents are unknown, so the WAL fails at once and
 * permanently. */
TEST(fault, fails_permanently_when_a_buffered_append_fails)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, 1), PYR_OK);
    while (io_loop_pending(session.loop) > 0) {
        session_poll(&session);
    }
    session.need = WAL_NEED_WRITTEN_NOW;
    CHECK_INT(session_append(&session), PYR_OK);
    uint64_t written = wal_written_position(session.wal);
    CHECK(written >= session.ends[0]);
    sim_fault_add(session.sim, &(struct sim_fault){.kind = SIM_WRITE});

    CHECK_INT(session_append(&session), PYR_ERR_FAILED);

    CHECK(strstr(session.error.message, "write to ") != nullptr);
    CHECK_INT(wal_state(session.wal, nullptr), WAL_STATE_FAILED);
    CHECK(wal_written_position(session.wal) == written);
    CHECK_INT(session_append(&session), PYR_ERR_FAILED); /* Although the disk works again. */
    session_close(&session);
    CHECK_INT(session_open(&session, disk, 2), PYR_OK);
    CHECK(session.next >= 1);
    session_close(&session);
    sim_disk_destroy(disk);
}

/* Here the non-durable write has completed, so only a sync can make it durable. */
TEST(fault, fails_when_the_sync_of_a_plain_write_fails)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, 1), PYR_OK);
    while (io_loop_pending(session.loop) > 0) {
        session_poll(&session);
    }
    session.need = WAL_NEED_WRITTEN_BY;
    CHECK_INT(session_append(&session), PYR_OK);
    sim_advance(session.sim, 2 * NS_PER_MS);
    while (wal_written_position(session.wal) < session.ends[0]) {
        session_poll(&session);
    }
    sim_fault_add(session.sim, &(struct sim_fault){.kind = SIM_SYNC});
    uint64_t before = wal_durable_position(session.wal);

    uint64_t position = wal_sync(session.wal);
    for (int turn = 0; turn < 20; turn++) {
        session_poll(&session);
    }

    CHECK(before < position);
    CHECK_INT(wal_state(session.wal, nullptr), WAL_STATE_FAILED);
    CHECK(wal_durable_position(session.wal) == before);
    session_close(&session);
    sim_disk_destroy(disk);
}

TEST(fault, resumes_short_writes_before_it_acknowledges)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    sim_record_start(disk);
    CHECK_INT(session_open(&session, disk, 2), PYR_OK);
    for (uint64_t rule = 0; rule < 14; rule++) {
        sim_fault_add(session.sim, &(struct sim_fault){.kind = SIM_WRITE,
                                                       .name = ".wal",
                                                       .effect = SIM_SHORT,
                                                       .nth = 2 + 5 * rule});
    }
    run_workload(&session, disk, 200);
    CHECK(sim_fault_count(session.sim) >= 4);
    CHECK(session.acked >= 200);
    sim_record_stop(disk);
    session_close(&session);

    images_check(disk, 1, 1);
    sim_disk_destroy(disk);
}

/* On a full disk appends get PYR_ERR_DISK_FULL, and succeed again once there is space. */
TEST(fault, refuses_appends_on_a_full_disk_and_resumes)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, 2), PYR_OK);
    while (io_loop_pending(session.loop) > 0) {
        session_poll(&session);
    }
    sim_disk_set_space(disk, 3);
    session.need = WAL_NEED_DURABLE_NOW;
    enum pyr_err err = PYR_OK;
    for (int count = 0; err != PYR_ERR_DISK_FULL && count < 2000; count++) {
        err = session_append(&session);
        session_poll(&session);
    }
    uint64_t acked = session.acked;
    CHECK_INT(err, PYR_ERR_DISK_FULL);
    CHECK_INT(wal_state(session.wal, nullptr), WAL_STATE_OPEN);

    sim_disk_set_space(disk, UINT64_MAX);
    for (int count = 0; err != PYR_OK && count < 2000; count++) {
        session_poll(&session);
        err = session_append(&session);
    }
    CHECK_INT(err, PYR_OK);
    struct wal_counters counters;
    wal_counters(session.wal, &counters);
    CHECK(counters.disk_full > 0);
    session_close(&session);
    CHECK_INT(session_open(&session, disk, 3), PYR_OK);
    check_recovered(&session, acked, "after a full disk");
    session_close(&session);
    sim_disk_destroy(disk);
}

/* Run a checkpoint with @body to completion and return its result. */
static enum pyr_err run_checkpoint(struct session *session, struct bytes body)
{
    uint64_t position = session->ends[(session->acked - 1) % 1024];
    CHECK_INT(wal_checkpoint_begin(session->wal, body, position, &session->error), PYR_OK);
    while (wal_checkpoint_is_running(session->wal)) {
        session_poll(session);
    }
    return wal_checkpoint_result(session->wal, &session->error);
}

/* TWIN-3: startup and a checkpoint of the same size work on a full disk. A larger checkpoint fails
 * and leaves the old one intact. */
TEST(fault, makes_checkpoints_on_a_full_disk)
{
    static struct session session;
    static const uint8_t body[3 * BLOCK_BYTES];
    const struct bytes small = {body, 8};
    const struct bytes large = {body, sizeof body};
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, 2), PYR_OK);
    while (io_loop_pending(session.loop) > 0) {
        session_poll(&session);
    }
    CHECK_INT(session_append(&session), PYR_OK);
    while (session.acked < 1) {
        session_poll(&session);
    }
    sim_disk_set_space(disk, 0);

    CHECK_INT(run_checkpoint(&session, small), PYR_OK);
    CHECK_INT(run_checkpoint(&session, small), PYR_OK);
    CHECK_INT(run_checkpoint(&session, large), PYR_ERR_DISK_FULL);
    CHECK_INT(wal_state(session.wal, nullptr), WAL_STATE_OPEN);
    CHECK_INT(run_checkpoint(&session, small), PYR_OK);

    sim_disk_set_space(disk, UINT64_MAX);
    CHECK_INT(run_checkpoint(&session, large), PYR_OK);
    session_close(&session);
    sim_disk_set_space(disk, 0);
    for (uint64_t start = 3; start < 6; start++) {
        CHECK_INT(session_open(&session, disk, start), PYR_OK);
        session_close(&session);
    }
    sim_disk_destroy(disk);
}

/* An unreadable file may hold records, so the WAL must not be created over it. */
TEST(fault, does_not_create_a_wal_over_an_unreadable_file)
{
    static const char *const paths[] = {"/0/run", "/0/run.copy", "/0/checkpoint",
                                        "/0/checkpoint.copy"};
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, 2), PYR_OK);
    session_close(&session);
    for (size_t index = 0; index < COUNT_OF(paths); index++) {
        CHECK_INT(disk_remove(disk, paths[index]), 0);
    }
    CHECK(sim_disk_break_sector(disk, "/0/00000000.wal", WAL_FILE_DATA_POSITION));

    CHECK_INT(session_open(&session, disk, 3), PYR_ERR_IO);

    CHECK(strstr(session.error.message, "cannot read a WAL file"));
    session_close(&session);
    sim_disk_destroy(disk);
}

/* Replacing `run` frees its old copies and then reserves that space again, so another writer can
 * take the space in between. */
TEST(fault, starts_on_a_full_disk_without_the_reserved_space)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, 1), PYR_OK);
    session_close(&session);
    CHECK_INT(disk_remove(disk, "/0/run.new"), 0);
    CHECK_INT(disk_remove(disk, "/0/run.copy.new"), 0);
    sim_disk_set_space(disk, 0);

    for (uint64_t start = 0; start < 3; start++) {
        CHECK_INT(session_open(&session, disk, 2 + start), PYR_OK);
        CHECK_INT(session.next, start);
        CHECK_INT(session_append(&session), PYR_OK);
        while (session.acked <= start) {
            session_poll(&session);
        }
        session_close(&session);
    }
    sim_disk_destroy(disk);
}

/* Start a checkpoint, which may run out of memory. */
static void checkpoint_low_memory(struct session *session)
{
    uint8_t body[8];
    put_le64(body, session->acked);
    enum pyr_err err =
        wal_checkpoint_begin(session->wal, (struct bytes){body, 8},
                             session->ends[(session->acked - 1) % 1024], &session->error);
    CHECK(err == PYR_OK || err == PYR_ERR_BUSY || err == PYR_ERR_NO_MEMORY);
}

/* Append 40 entries, with a checkpoint after every fifth. */
static void run_low_memory(struct session *session)
{
    for (int count = 0; count < 40; count++) {
        IGNORE_ERROR(session_append(session), "the session records what succeeded");
        session_poll(session);
        if (count % 5 == 4) {
            checkpoint_low_memory(session);
        }
    }
}

/* Fail the n-th allocation, for every n. At worst a checkpoint is postponed. */
TEST(fault, survives_the_failure_of_any_allocation)
{
    static struct session session;
    for (uint64_t nth = 1; nth < 40; nth++) {
        struct sim_disk *disk = sim_disk_create();
        CHECK_INT(session_open(&session, disk, 2), PYR_OK);
        io_testing_fail_allocation(session.io, nth);
        run_low_memory(&session);
        io_testing_fail_allocation(session.io, 0);
        CHECK_INT(wal_state(session.wal, nullptr), WAL_STATE_OPEN);
        uint64_t acked = session.acked;
        session_close(&session);
        CHECK_INT(session_open(&session, disk, 3), PYR_OK);
        check_recovered(&session, acked, "after a failed allocation");
        session_close(&session);
        sim_disk_destroy(disk);
    }
}

/* Run with @effect on the @nth write, then restart. Return whether corruption was reported. */
static bool lose_nth(enum sim_effect effect, uint64_t nth)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    CHECK_INT(session_open(&session, disk, nth), PYR_OK);
    sim_fault_add(session.sim, &(struct sim_fault){.kind = SIM_WRITE,
                                                   .name = "00000000.wal",
                                                   .effect = effect,
                                                   .nth = nth});
    for (int count = 0; count < 20; count++) {
        IGNORE_ERROR(session_append(&session), "the session records what succeeded");
        session_poll(&session);
    }
    uint64_t acked = session.acked;
    session_close(&session);
    enum pyr_err err = session_open(&session, disk, nth);
    CHECK(err == PYR_OK || err == PYR_ERR_CORRUPT);
    if (err == PYR_OK) {
        check_recovered(&session, acked, "after a write that was lost");
    }
    session_close(&session);
    sim_disk_destroy(disk);
    return err == PYR_ERR_CORRUPT;
}

/* Replay detects a lost, misdirected or corrupted write, unless it is at the very tail. It never
 * returns a wrong record. */
TEST(fault, reports_a_write_that_the_device_lost)
{
    static const enum sim_effect effects[] = {SIM_LOST, SIM_MISDIRECTED, SIM_FLIP};

    size_t found = 0;
    for (size_t effect = 0; effect < 3; effect++) {
        for (uint64_t nth = 1; nth < 30; nth++) {
            found += lose_nth(effects[effect], nth) ? 1 : 0;
        }
    }
    CHECK(found > 20);
}

/* -- Files that grow (wal/grow.c) -- */

/* Not a multiple of the growth step, so the last step is a partial one. */
#define GROWN_FILE_BYTES (3 * FILE_BYTES + 2 * BLOCK_BYTES)

SLOW_TEST(growth, loses_nothing_in_a_crash_at_any_point)
{
    full_file_bytes = GROWN_FILE_BYTES;
    crash_everywhere(WAL_NEED_DURABLE_NOW, 400, 3);
    crash_with_syncs(WAL_NEED_WRITTEN_BY);
    crash_with_syncs(WAL_NEED_WRITTEN_NOW);
    full_file_bytes = FILE_BYTES;
}

TEST(growth, loses_nothing_in_a_second_crash)
{
    full_file_bytes = GROWN_FILE_BYTES;
    crash_twice();
    full_file_bytes = FILE_BYTES;
}

TEST(growth, fails_the_wal_when_any_write_or_sync_fails)
{
    full_file_bytes = GROWN_FILE_BYTES;
    fail_everywhere();
    full_file_bytes = FILE_BYTES;
}

/* On a full disk the WAL cycles through its short files, and refuses appends only when no
 * checkpoint frees one. Growth resumes when there is space again. */
TEST(growth, pauses_on_a_full_disk)
{
    static struct session session;
    struct wal_counters before;
    struct wal_counters after;
    struct sim_disk *disk = sim_disk_create();
    full_file_bytes = (uint64_t)16 * FILE_BYTES;
    CHECK_INT(session_open(&session, disk, 2), PYR_OK);
    while (io_loop_pending(session.loop) > 0) {
        session_poll(&session);
    }
    wal_counters(session.wal, &before);
    sim_disk_set_space(disk, 0);

    run_workload(&session, nullptr, 300);
    CHECK(session.acked >= 300);
    enum pyr_err err = PYR_OK;
    for (int count = 0; err != PYR_ERR_DISK_FULL && count < 2000; count++) {
        err = session_append(&session);
        session_poll(&session);
    }
    CHECK_INT(err, PYR_ERR_DISK_FULL);
    wal_counters(session.wal, &after);
    CHECK_INT(after.growth_steps, before.growth_steps);

    sim_disk_set_space(disk, UINT64_MAX);
    sim_advance(session.sim, 100 * NS_PER_MS); /* The retry interval. */
    uint64_t end = session.next + 100;
    run_workload(&session, nullptr, 100);
    CHECK_INT(session.acked, end);
    wal_counters(session.wal, &after);
    CHECK(after.growth_steps > before.growth_steps);
    session_close(&session);
    CHECK_INT(session_open(&session, disk, 3), PYR_OK);
    check_recovered(&session, end, "after a full disk");
    session_close(&session);
    sim_disk_destroy(disk);
    full_file_bytes = FILE_BYTES;
}

/* Checkpoints that free nothing have used up the WAL, so the last one cannot append its entry. */
TEST(growth, is_not_awaited_by_a_stop_on_a_full_disk)
{
    static struct session session;
    struct sim_disk *disk = sim_disk_create();
    full_file_bytes = (uint64_t)16 * FILE_BYTES;
    CHECK_INT(session_open(&session, disk, 2), PYR_OK);
    run_workload(&session, nullptr, 1);
    sim_disk_set_space(disk, 0);
    for (int count = 0; !wal_checkpoint_is_running(session.wal); count++) {
        CHECK(count < 200);
        session_checkpoint(&session);
        for (int turn = 0; turn < 100 && wal_checkpoint_is_running(session.wal); turn++) {
            session_poll(&session);
        }
    }

    session_close(&session);

    sim_disk_set_space(disk, UINT64_MAX);
    CHECK_INT(session_open(&session, disk, 3), PYR_OK);
    check_recovered(&session, 1, "after a stop on a full disk");
    session_close(&session);
    sim_disk_destroy(disk);
    full_file_bytes = FILE_BYTES;
}
