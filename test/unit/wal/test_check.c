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

/* Start a WAL with one durable entry, and delete its directory. */
static void start_and_delete(struct wal_case *c)
{
    wal_case_init(c);
    c->options.file_bytes = 1 << 20;
    c->options.file_bytes_initial = 128 << 10;
    wal_case_start(c);
    wal_case_durable(c, "before");
    wal_case_wait_for_spares(c);
    wal_check_files(c->wal);
    backend_drain(c->loop);
    CHECK(!wal_is_abandoned(c->wal));
    delete_directory(c);
}

static enum pyr_err try_append(struct wal_case *c, size_t bytes)
{
    static const uint8_t zeros[200 << 10];
    const struct wal_entry entry = {.kind = WAL_ENTRY_APPEND, .parts[0] = {zeros, bytes}};
    const struct wal_need now = {.kind = WAL_NEED_DURABLE_NOW};

    return wal_append(c->wal, &entry, now, &(uint64_t){0}, nullptr);
}

TEST(check, abandons_the_wal_and_a_final_checkpoint_makes_its_files_unnecessary)
{
    struct wal_case c;
    start_and_delete(&c);
    uint64_t position = wal_case_append(&c, "unnoticed", 0);
    wal_case_wait(&c, position);

    wal_check_files(c.wal);
    backend_drain(c.loop);

    CHECK(wal_is_abandoned(c.wal));
    CHECK_INT(try_append(&c, 1), PYR_ERR_BUSY);
    wal_set_final_position(c.wal, position);
    wal_case_checkpoint(&c, "body", position);
    wal_case_kill(&c);
    IGNORE_ERROR(wal_case_replay(&c), "the missing files count as damage");
    CHECK(c.report.holes > 0);
    CHECK_INT(c.report.unknown_end, 0);
    wal_case_deinit(&c);
}

/* The entry does not fit until the file has grown, which would hide a truncation. */
TEST(check, runs_when_growth_finds_a_deleted_file)
{
    struct wal_case c;
    start_and_delete(&c);

    CHECK_INT(try_append(&c, 200 << 10), PYR_ERR_BUSY);
    wal_kick(c.wal);
    backend_drain(c.loop);

    CHECK(wal_is_abandoned(c.wal));
    wal_case_deinit(&c);
}
