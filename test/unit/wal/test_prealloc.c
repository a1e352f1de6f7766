/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a spare WAL file is preallocated in step with the active file.
 */
#include "unit/wal/wal_case.h"
#include "wal/internal.h"

#define FILE_BYTES (16 * MIB)
#define TURN_NS    UINT64_C(1000000)

/* Dispatch until no preallocation job runs, and return how far the spare is filled. */
static int64_t spare_rest(struct journal_case *c)
{
    while (c->wal->is_preparing) {
        journal_case_turn(c, TURN_NS);
    }
    return c->wal->prepare.zeros_done;
}

/* Start a WAL with its reserved files complete and its spare partly filled. */
static void begin(struct journal_case *c)
{
    journal_case_init(c);
    c->options.file_bytes = FILE_BYTES;
    c->options.file_bytes_initial = FILE_BYTES;
    journal_case_start(c);
    journal_case_turn(c, 0);
    CHECK(spare_rest(c) < FILE_BYTES / 4);
    CHECK_INT(wal_files_count(&c->wal->files, WAL_FILE_READY), WAL_FILES_RESERVED); /* WAL-8 */
    CHECK(wal_prepare_is_halfway(&c->wal->prepare));
}

/* The spare stays ahead under load, and is completed gradually when idle. */
TEST(spares, keep_ahead_of_the_active_file)
{
    struct journal_case c;
    begin(&c);

    journal_case_wait(&c, journal_case_append(&c, "half", FILE_BYTES / 2));

    CHECK(spare_rest(&c) >= FILE_BYTES * 3 / 4);
    journal_case_settle(&c);
    CHECK_INT(c.wal->counters.waits_spare, 0);
    journal_case_deinit(&c);
}

/* An append that needs the spare must not wait for the pacing pauses. */
TEST(spares, are_filled_at_once_for_who_waits)
{
    struct journal_case c;
    uint64_t position = 0;
    begin(&c);
    journal_case_wait(&c, journal_case_append(&c, "some", FILE_BYTES / 4));

    CHECK_INT(journal_case_try(&c, "more", FILE_BYTES * 3 / 4, &position), PYR_ERR_BUSY);
    journal_case_turn(&c, 0);

    CHECK_INT(spare_rest(&c), FILE_BYTES);
    CHECK_INT(journal_case_try(&c, "more", FILE_BYTES * 3 / 4, &position), PYR_OK);
    journal_case_deinit(&c);
}

/* Shutdown does not wait for the spare, and removes the partial file. WALX-1. */
TEST(spares, are_given_up_at_a_stop)
{
    struct journal_case c;
    begin(&c);
    journal_case_durable(&c, "kept");

    journal_case_stop(&c);

    CHECK(io_remove(c.io, seam_path(c.options.folder, "00000003.new")) != 0);
    journal_case_start(&c);
    CHECK_TEXT(journal_case_texts(&c), "kept");
    journal_case_deinit(&c);
}
