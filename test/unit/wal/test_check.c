/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a WAL whose files are deleted while it is open.
 */
#include <stdio.h>

#include "wal/internal.h"
#include "wal_case.h"

static void delete_directory(struct wal_case *c)
{
    struct io_entries entries;
    char path[PATH_BYTES_MAX];

    CHECK_INT(io_list(c->io, c->options.dir, &entries), 0);
    for (size_t index = 0; index < entries.count; index++) {
        (void)snprintf(path, sizeof path, "%s/%s", c->options.dir, entries.rows[index].name);
        CHECK_INT(io_remove(c->io, path), 0);
    }
    io_entries_free(c->io, &entries);
    CHECK_INT(io_remove(c->io, c->options.dir), 0);
}

/* The entry fits neither in the lost file nor in its replacement until that has grown. */
TEST(check, growth_finds_a_deleted_directory_and_the_wal_continues)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.file_bytes = 1 << 20;
    c.options.file_bytes_initial = 128 << 10;
    wal_case_start(&c);
    wal_case_durable(&c, "before");
    wal_case_wait_for_spares(&c);

    delete_directory(&c);
    uint64_t position = wal_case_append(&c, "large", 200 << 10);
    wal_case_wait(&c, position);

    CHECK_INT(wal_take_lost_count(c.wal), 4);
    CHECK(wal_needs_lost_file(c.wal));
    wal_case_checkpoint(&c, "body", position);
    CHECK(!wal_needs_lost_file(c.wal));
    wal_case_durable(&c, "after");
    wal_case_stop(&c);
    if (wal_case_replay(&c) != PYR_OK) { /* The stop may come before the last replacement. */
        CHECK_INT(c.report.holes, 0);
    }
    CHECK_TEXT(wal_case_texts(&c), "after");
    wal_case_deinit(&c);
}

/* Start a WAL with one durable entry, and delete its directory. */
static void start_and_delete(struct wal_case *c)
{
    wal_case_init(c);
    c->options.file_bytes = 256 << 10;
    wal_case_start(c);
    wal_case_durable(c, "before");
    wal_case_wait_for_spares(c);
    delete_directory(c);
}

static uint32_t count_lost_files(struct wal_case *c)
{
    wal_check_files(c->wal);
    backend_drain(c->loop);
    return wal_take_lost_count(c->wal);
}

TEST(check, reports_a_file_once_and_adds_nothing_to_its_flush)
{
    const struct wal_entry entry = {.kind = WAL_ENTRY_APPEND};
    const struct wal_need later = {WAL_NEED_DURABLE_BY, IO_TIME_NEVER};
    uint64_t position = 0;
    struct wal_case c;
    start_and_delete(&c);
    CHECK_INT(wal_append(c.wal, &entry, later, &position, nullptr), PYR_OK);
    c.wal->gathering->deadline_ns = IO_TIME_NEVER;

    CHECK_INT(count_lost_files(&c), 4);
    CHECK_INT(count_lost_files(&c), 0);

    CHECK(wal_generation_of(&c.wal->identity, wal_case_append(&c, "after", 0)) > 1);
    wal_case_deinit(&c);
}

TEST(check, neither_shrinks_a_lost_file_nor_leaves_it_during_a_stop)
{
    struct wal_case c;
    start_and_delete(&c);
    CHECK_INT(count_lost_files(&c), 4);

    wal_limit_files(c.wal, WAL_GROWTH_UNIT_BYTES, WAL_GROWTH_UNIT_BYTES);
    wal_kick(c.wal);
    backend_drain(c.loop);
    CHECK(!c.wal->growth.is_shrink_due);
    wal_case_wait_for_stop(&c);

    CHECK_INT(wal_state(c.wal, nullptr), WAL_STATE_CLOSED);
    CHECK(c.wal->active->is_lost);
    CHECK_INT(c.wal->active->bytes, c.options.file_bytes);
    wal_case_deinit(&c);
}

/* A stopping WAL could not replace the files. */
TEST(check, has_no_effect_if_it_ends_during_a_stop)
{
    struct wal_case c;
    start_and_delete(&c);
    wal_check_files(c.wal);

    wal_case_wait_for_stop(&c);

    CHECK_INT(wal_take_lost_count(c.wal), 0);
    wal_case_deinit(&c);
}
