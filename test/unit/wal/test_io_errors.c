/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests single file operations that fail while a WAL starts, creates files, or resizes them.
 */
#include <errno.h>

#include "base/time_units.h"
#include "sim/io/io.h"
#include "unit/wal/wal_case.h"
#include "wal/internal.h"

#define SHORT_BYTES (128 * KIB)

static const char first_file[] = "00000000.wal";

static void fail_always(struct wal_case *c, enum sim_kind kind, const char *name, int error)
{
    const struct sim_fault fault = {.kind = kind,
                                    .name = name,
                                    .error = error,
                                    .times = UINT64_MAX};

    sim_fault_add(sim_of(c->io), &fault);
}

/* -- Starting -- */

enum start { START_NEW, START_TORN, START_WITH_HOLE };

/* Leave a WAL that needs the work of @start, and return how many entries it has kept. */
static int prepare_start(struct wal_case *c, enum start start)
{
    enum { ENTRY_BYTES = 4 * BLOCK_BYTES, FLUSH_BYTES = ENTRY_BYTES + BLOCK_BYTES };
    struct io_file *file = nullptr;

    wal_case_init(c);
    if (start == START_NEW) {
        c->options.checkpoint_dir = "/checkpoints";
        return 0;
    }
    wal_case_start(c);
    wal_case_wait(c, wal_case_append(c, "0", ENTRY_BYTES));
    wal_case_wait(c, wal_case_append(c, "1", ENTRY_BYTES));
    wal_case_kill(c);
    const int64_t flush = WAL_FILE_DATA_POSITION + (start == START_TORN ? FLUSH_BYTES : 0);
    wal_case_flip(c, first_file, flush + WAL_FLUSH_HEADER_BYTES, 0);
    wal_case_flip(c, first_file, 0, 0);
    CHECK_INT(io_open(c->io, backend_path(c->options.dir, "00000009.new"),
                      IO_OPEN_WRITE | IO_OPEN_CREATE, &file),
              0);
    io_close(c->io, file);
    return 1;
}

/* Start the WAL as a shard does, and count its entries. A renewal saves that count. */
static enum pyr_err recover(struct wal_case *c, uint8_t *ret_count)
{
    const struct wal_replay_entry *got = nullptr;

    TRY(wal_open(c->loop, &c->options, &c->wal, nullptr));
    const struct bytes body = wal_checkpoint_body(c->wal);
    *ret_count = body.count > 0 ? body.data[0] : 0;
    do {
        TRY(wal_replay_next(c->wal, &got, nullptr));
        if (got && got->entry.kind == WAL_ENTRY_APPEND) {
            (*ret_count)++;
        }
    } while (got);
    if (wal_is_damaged(c->wal)) {
        TRY(wal_renew(c->wal, (struct bytes){ret_count, 1}, nullptr));
    }
    return wal_start(c->wal, nullptr);
}

/* Return whether the first attempt to start has reached @fault. The second must lose nothing. */
static bool start_twice(enum start start, const struct sim_fault *fault)
{
    struct wal_case c;
    uint8_t count = 0;
    const int expected = prepare_start(&c, start);
    struct sim *sim = sim_of(c.io);
    sim_set_cold(sim, true);
    sim_fault_add(sim, fault);

    enum pyr_err err = recover(&c, &count);

    const bool has_failed = sim_fault_count(sim) > 0;
    CHECK(err == PYR_OK ? count == expected : has_failed);
    sim_faults_clear(sim);
    if (c.wal) {
        wal_case_stop(&c);
    }
    CHECK_INT(recover(&c, &count), PYR_OK);
    CHECK_INT(count, expected);
    wal_case_deinit(&c);
    return has_failed;
}

static void sweep_start(enum start start)
{
    static const struct sim_fault faults[] = {
        {.kind = SIM_STAT},   {.kind = SIM_MAKE_DIR},
        {.kind = SIM_REMOVE}, {.kind = SIM_RENAME},
        {.kind = SIM_WRITE},  {.kind = SIM_READ, .error = ENOMEM, .times = 2},
    };

    for (size_t index = 0; index < COUNT_OF(faults); index++) {
        struct sim_fault fault = faults[index];
        do {
            fault.nth++;
        } while (start_twice(start, &fault));
    }
}

TEST(io_errors, in_a_start_do_no_harm_to_the_next)
{
    sweep_start(START_NEW);
    sweep_start(START_TORN);
    sweep_start(START_WITH_HOLE);
}

/* The data may be intact, so it must not be given up as a hole. */
TEST(io_errors, in_many_blocks_are_taken_for_a_failed_device)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.file_bytes = 4 * MIB;
    CHECK_INT(wal_case_replay(&c), PYR_OK);
    sim_set_cold(sim_of(c.io), true);
    sim_fault_add(sim_of(c.io),
                  &(struct sim_fault){.kind = SIM_READ,
                                      .name = first_file,
                                      .position_first = WAL_FILE_DATA_POSITION + BLOCK_BYTES,
                                      .position_end = INT64_MAX,
                                      .times = UINT64_MAX});

    CHECK_INT(wal_case_replay(&c), PYR_ERR_IO);

    wal_case_deinit(&c);
}

/* -- Creating and resizing files -- */

static void init_short(struct wal_case *c)
{
    wal_case_init(c);
    c->options.file_bytes = 2 * MIB;
    c->options.file_bytes_initial = SHORT_BYTES;
}

static void start_short(struct wal_case *c)
{
    init_short(c);
    wal_case_start(c);
    wal_case_wait_for_spares(c);
}

TEST(io_errors, do_not_include_a_file_system_that_cannot_allocate_space)
{
    struct wal_case c;
    init_short(&c);
    fail_always(&c, SIM_ALLOCATE, nullptr, EOPNOTSUPP);
    wal_case_start(&c);

    wal_case_wait(&c, wal_case_append(&c, "large", 2 * SHORT_BYTES));

    wal_case_kill(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "large");
    wal_case_deinit(&c);
}

TEST(io_errors, for_lack_of_descriptors_only_delay_spares_and_growth)
{
    struct wal_case c;
    init_short(&c);
    fail_always(&c, SIM_OPEN, "00000001.new", EMFILE);
    wal_case_start(&c);
    fail_always(&c, SIM_OPEN, first_file, EMFILE);
    wal_limit_files(c.wal, SHORT_BYTES, c.options.file_bytes);
    wal_case_wait(&c, wal_case_append(&c, "small", SHORT_BYTES / 2));
    backend_drain(c.loop);
    CHECK(!c.wal->growth.retry_timer.is_started); /* No file may grow yet. */
    wal_limit_files(c.wal, c.options.file_bytes, c.options.file_bytes);
    wal_kick(c.wal);
    backend_drain(c.loop);
    CHECK(c.wal->retry_timer.is_started && c.wal->growth.retry_timer.is_started);

    sim_faults_clear(sim_of(c.io));

    wal_case_wait(&c, wal_case_append(&c, "large", 2 * SHORT_BYTES));
    wal_case_wait_for_spares(&c);
    CHECK_INT(wal_state(c.wal, nullptr), WAL_STATE_OPEN);
    CHECK_INT(c.wal->counters.disk_full, 0);
    wal_case_deinit(&c);
}

TEST(io_errors, in_growth_are_not_retried_during_a_stop)
{
    struct wal_case c;
    uint64_t position = 0;
    start_short(&c);
    fail_always(&c, SIM_ALLOCATE, nullptr, ENOSPC);
    CHECK_INT(wal_case_try_append(&c, "large", MIB, &position), PYR_ERR_BUSY);

    wal_case_wait_for_stop(&c);

    CHECK_INT(wal_state(c.wal, nullptr), WAL_STATE_CLOSED);
    CHECK_INT(c.wal->counters.disk_full, 1);
    wal_case_deinit(&c);
}

TEST(io_errors, in_creating_a_spare_are_not_retried_during_a_stop)
{
    struct wal_case c;
    wal_case_init(&c);
    fail_always(&c, SIM_ALLOCATE, "00000001.new", ENOSPC);
    wal_case_start(&c);

    wal_case_wait_for_stop(&c);

    CHECK_INT(c.wal->counters.disk_full, 1);
    CHECK(!c.wal->retry_timer.is_started);
    wal_case_deinit(&c);
}

/* A full disk is more likely to have space for a small step. */
TEST(io_errors, on_a_full_disk_end_the_large_steps_of_growth)
{
    struct wal_case c;
    start_short(&c);
    fail_always(&c, SIM_ALLOCATE, nullptr, ENOSPC);
    c.wal->average_flush_bytes = MIB;
    wal_case_wait(&c, wal_case_append(&c, "small", SHORT_BYTES / 2));
    backend_drain(c.loop);
    CHECK_INT(c.wal->growth.step.header.bytes, c.options.file_bytes);

    sim_faults_clear(sim_of(c.io));
    while (c.wal->counters.growth_steps == 0) {
        wal_case_poll(&c, NS_PER_S);
    }

    CHECK_INT(c.wal->active->bytes, 2 * SHORT_BYTES);
    wal_case_deinit(&c);
}

/* A copy-on-write file system needs space to rewrite the header. */
TEST(io_errors, on_a_full_disk_postpone_shrinking)
{
    struct wal_case c;
    start_short(&c);
    sim_fault_add(sim_of(c.io), &(struct sim_fault){.kind = SIM_WRITE, .error = ENOSPC});
    wal_limit_files(c.wal, SHORT_BYTES / 2, SHORT_BYTES / 2);
    wal_kick(c.wal);
    CHECK(wal_is_shrinking(c.wal));

    backend_drain(c.loop);

    CHECK(!wal_is_shrinking(c.wal));
    CHECK_INT(c.wal->growth.file->bytes, SHORT_BYTES);
    while (c.wal->growth.is_shrink_due) {
        wal_case_poll(&c, NS_PER_S);
    }
    CHECK_INT(c.wal->counters.growth_steps, 3);
    wal_case_deinit(&c);
}

/* The entry takes an ordinary flush instead, for which the caller waits. */
TEST(io_errors, for_lack_of_descriptors_do_not_fail_a_buffered_append)
{
    const struct wal_entry entry = {.kind = WAL_ENTRY_APPEND,
                                    .parts[0] = bytes_of_text("x"),
                                    .checked_bytes = 1};
    const struct wal_need need = {.kind = WAL_NEED_WRITTEN_NOW};
    uint64_t position = 0;
    struct wal_case c;
    start_short(&c);

    for (uint64_t nth = 1; nth <= 3; nth++) { /* Fail for the active file, the next, and none. */
        sim_faults_clear(sim_of(c.io));
        sim_fault_add(sim_of(c.io),
                      &(struct sim_fault){.kind = SIM_OPEN, .nth = nth, .error = EMFILE});
        CHECK_INT(wal_append(c.wal, &entry, need, &position, nullptr), PYR_OK);
        CHECK_INT(wal_written_position(c.wal) >= position, nth == 3);
        wal_kick(c.wal);
        backend_drain(c.loop);
        CHECK(wal_written_position(c.wal) >= position);
    }

    sim_faults_clear(sim_of(c.io));
    wal_case_kill(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "x x x");
    wal_case_deinit(&c);
}

/* The only file is full, so the last checkpoint cannot append its mark. */
TEST(io_errors, that_leave_no_spare_do_not_block_a_stop)
{
    uint64_t position = 0;
    struct wal_case c;
    wal_case_init(&c);
    fail_always(&c, SIM_OPEN, "00000001.new", EMFILE);
    wal_case_start(&c);
    while (wal_case_try_append(&c, "x", 0, &position) == PYR_OK) {
        wal_case_wait(&c, position);
    }
    CHECK_INT(wal_checkpoint_begin(c.wal, bytes_of_text("body"), position, nullptr), PYR_OK);

    wal_stop(c.wal);
    backend_drain(c.loop);

    CHECK(wal_is_stopped(c.wal));
    wal_case_stop(&c);
    sim_faults_clear(sim_of(c.io));
    wal_case_start(&c);
    CHECK_TEXT(c.body, "body");
    wal_case_durable(&c, "next");
    wal_case_deinit(&c);
}
