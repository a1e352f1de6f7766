/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests a WAL whose files are deleted while it is open.
 */
#include <stdio.h>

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
