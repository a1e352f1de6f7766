/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests damaged, missing and stale `checkpoint` and `run` files. Covers wal/dual_copy_file.c and
 * wal/checkpoint.c.
 */
#include <stdio.h>

#include "unit/wal/wal_case.h"

/* Set up a WAL that was killed after one checkpoint. */
static void killed_with_checkpoint(struct wal_case *c)
{
    wal_case_init(c);
    wal_case_start(c);
    wal_case_durable(c, "one");
    wal_case_checkpoint(c, "body", wal_durable_position(c->wal));
    wal_case_durable(c, "two");
    wal_case_kill(c);
}

static const char *const copies[][2] = {{"checkpoint", "checkpoint.copy"}, {"run", "run.copy"}};

/* One bad sector must not prevent startup (TWIN-2), and the start repairs it. */
TEST(twin, reads_on_when_one_copy_is_bad)
{
    for (size_t name = 0; name < 2; name++) {
        struct wal_case c;
        killed_with_checkpoint(&c);
        for (size_t copy = 0; copy < 2; copy++) {
            wal_case_flip(&c, copies[name][copy], 50, 5);

            CHECK_INT(wal_case_replay(&c), PYR_OK);

            CHECK_TEXT(c.body, "body");
            CHECK_TEXT(wal_case_texts(&c), "two");
        }
        wal_case_deinit(&c);
    }
}

/* Up to version 0.3.0, there was one file with both copies. */
TEST(twin, reads_one_file_with_both_copies)
{
    static uint8_t block[BLOCK_BYTES];
    struct wal_case c;
    killed_with_checkpoint(&c);
    for (size_t name = 0; name < 2; name++) {
        wal_case_read(&c, copies[name][0], 0, (struct bytes_mut){block, sizeof block});
        wal_case_damage(&c, copies[name][0], BLOCK_BYTES, (struct bytes){block, sizeof block});
        CHECK_INT(io_remove(c.io, backend_path(c.options.dir, copies[name][1])), 0);
    }

    wal_case_start(&c);

    CHECK_TEXT(c.body, "body");
    CHECK_TEXT(wal_case_texts(&c), "two");
    wal_case_deinit(&c);
}

/* Two bad or missing copies are corruption, and must not be mistaken for a new WAL. */
TEST(twin, refuses_when_both_copies_are_lost)
{
    for (size_t variant = 0; variant < 4; variant++) {
        const char *const *names = copies[variant % 2];
        struct wal_case c;
        killed_with_checkpoint(&c);
        if (variant < 2) {
            wal_case_flip(&c, names[0], 50, 5);
            wal_case_flip(&c, names[1], 50, 5);
        } else {
            CHECK_INT(io_remove(c.io, backend_path(c.options.dir, names[0])), 0);
            CHECK_INT(io_remove(c.io, backend_path(c.options.dir, names[1])), 0);
        }

        CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

        CHECK(strstr(c.error.message, names[0]) != nullptr);
        wal_case_deinit(&c);
    }
}

TEST(twin, does_not_take_one_kind_of_file_for_the_other)
{
    static uint8_t block[BLOCK_BYTES];
    struct wal_case c;
    killed_with_checkpoint(&c);
    wal_case_read(&c, "run", 0, (struct bytes_mut){block, sizeof block});
    wal_case_damage(&c, "checkpoint", 0, (struct bytes){block, sizeof block});

    CHECK_INT(wal_case_replay(&c), PYR_OK);

    CHECK_TEXT(c.body, "body");
    wal_case_deinit(&c);
}

/* Without `run`, a file with no intact header may still hold records. */
TEST(wal_open, does_not_create_a_wal_over_a_damaged_file)
{
    struct wal_case c;
    wal_case_init(&c);
    CHECK_INT(wal_case_replay(&c), PYR_OK);
    for (size_t copy = 0; copy < 2; copy++) {
        CHECK_INT(io_remove(c.io, backend_path(c.options.dir, copies[1][copy])), 0);
        wal_case_flip(&c, "00000000.wal", (int64_t)copy * BLOCK_BYTES, 0);
    }

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    CHECK(strstr(c.error.message, "the WAL contains data"));
    wal_case_deinit(&c);
}

TEST(twin, tolerates_any_flipped_bit)
{
    struct wal_case c;
    killed_with_checkpoint(&c);
    for (int64_t number = 0; number < (int64_t)BLOCK_BYTES * 8; number++) {
        int64_t position = number / 8;
        bool is_in = position <= 150;
        if ((!is_in && number % 1021 != 0) || (backend_is_real() && number % 97 != 0)) {
            continue;
        }
        wal_case_flip(&c, "checkpoint", position, (unsigned)(number % 8));

        CHECK_INT(wal_case_replay(&c), PYR_OK);

        CHECK_TEXT(c.body, "body");
    }
    wal_case_deinit(&c);
}

/* The newer checkpoint's mark exposes a restored older checkpoint, whose files may have been
 * recycled. */
TEST(wal_checkpoint, refuses_a_checkpoint_older_than_its_mark)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "one");
    static uint8_t old[BLOCK_BYTES];
    wal_case_read(&c, "checkpoint", 0, (struct bytes_mut){old, sizeof old});
    wal_case_checkpoint(&c, "newer", wal_durable_position(c.wal));
    wal_case_kill(&c);
    wal_case_damage(&c, "checkpoint", 0, (struct bytes){old, sizeof old});

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    CHECK(strstr(c.error.message, "checkpoint") != nullptr);
    wal_case_deinit(&c);
}

/* Flushes of a later run expose a restored older `run` file. */
TEST(wal_start, refuses_a_run_below_that_of_the_wal)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "one");
    static uint8_t old[BLOCK_BYTES];
    wal_case_read(&c, "run", 0, (struct bytes_mut){old, sizeof old});
    wal_case_stop(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "two");
    wal_case_kill(&c);
    wal_case_damage(&c, "run", 0, (struct bytes){old, sizeof old});

    CHECK_INT(wal_case_open(&c), PYR_ERR_CORRUPT);

    CHECK(strstr(c.error.message, "run") != nullptr);
    wal_case_deinit(&c);
}

TEST(wal_open, removes_only_partly_created_files)
{
    struct wal_case c;
    killed_with_checkpoint(&c);
    struct io_file *file = nullptr;
    const char *names[] = {"00000077.new", "notes.txt"};
    for (size_t index = 0; index < 2; index++) {
        CHECK_INT(io_open(c.io, backend_path(c.options.dir, names[index]),
                          IO_OPEN_WRITE | IO_OPEN_CREATE, &file),
                  0);
        io_close(c.io, file);
    }

    wal_case_start(&c);

    struct io_stat stat;
    CHECK(io_stat(c.io, backend_path(c.options.dir, names[0]), &stat) != 0);
    CHECK(io_stat(c.io, backend_path(c.options.dir, names[1]), &stat) == 0);
    wal_case_deinit(&c);
}
