/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a spare WAL file is preallocated in step with the active file.
 */
#include "unit/wal/wal_case.h"
#include "wal/internal.h"

#define FILE_BYTES (16 * MIB)
#define TURN_NS    UINT64_C(1000000)

/* Dispatch until no preallocation job runs, and return how far the spare is filled. */
static int64_t wait_for_prealloc(struct wal_case *c)
{
    while (c->wal->is_preparing) {
        wal_case_poll(c, TURN_NS);
    }
    return c->wal->prepare.zeros_done;
}

/* Start a WAL with its reserved files complete and its spare partly filled. */
static void begin(struct wal_case *c)
{
    static struct disk_scheduler busy_disk = {.idle_ns = IO_TIME_NEVER};
    disk_scheduler_reset(&busy_disk);
    wal_case_init(c);
    c->options.scheduler = &busy_disk;
    c->options.file_bytes = FILE_BYTES;
    c->options.file_bytes_initial = FILE_BYTES;
    wal_case_start(c);
    wal_case_poll(c, 0);
    CHECK(wait_for_prealloc(c) < FILE_BYTES / 4);
    CHECK_INT(wal_files_count(&c->wal->files, WAL_FILE_READY), WAL_FILES_RESERVED); /* WAL-8 */
    CHECK(wal_prepare_is_partial(&c->wal->prepare));
}

/* The spare stays ahead under load, and is completed gradually when idle. */
TEST(spares, keep_ahead_of_the_active_file)
{
    struct wal_case c;
    begin(&c);

    wal_case_wait(&c, wal_case_append(&c, "half", FILE_BYTES / 2));

    CHECK(wait_for_prealloc(&c) >= FILE_BYTES * 3 / 4);
    wal_case_wait_for_spares(&c);
    CHECK_INT(c.wal->counters.waits_spare, 0);
    wal_case_deinit(&c);
}

/* An append that needs the spare must not wait for the pacing pauses. */
TEST(spares, are_filled_at_once_for_a_waiting_append)
{
    struct wal_case c;
    uint64_t position = 0;
    begin(&c);
    wal_case_wait(&c, wal_case_append(&c, "some", FILE_BYTES / 4));

    CHECK_INT(wal_case_try_append(&c, "more", FILE_BYTES * 3 / 4, &position), PYR_ERR_BUSY);
    wal_case_poll(&c, 0);

    CHECK_INT(wait_for_prealloc(&c), FILE_BYTES);
    CHECK_INT(wal_case_try_append(&c, "more", FILE_BYTES * 3 / 4, &position), PYR_OK);
    wal_case_deinit(&c);
}

/* Shutdown does not wait for the spare, and removes the partial file. WALX-1. */
TEST(spares, are_abandoned_at_shutdown)
{
    struct wal_case c;
    begin(&c);
    wal_case_durable(&c, "kept");

    wal_case_stop(&c);

    CHECK(io_remove(c.io, backend_path(c.options.dir, "00000003.new")) != 0);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "kept");
    wal_case_deinit(&c);
}
