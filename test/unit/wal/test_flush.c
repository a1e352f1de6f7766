/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests group commit, sync policies and reported positions. Covers wal/flush.c, wal/sync.c and
 * wal/buffered_append.c.
 */
#include <stdio.h>

#include "base/time_units.h"
#include "unit/wal/wal_case.h"
#include "wal/inspect.h"
#include "wal/internal.h"

/* Append @text with @need; return its end position. */
static uint64_t append_need(struct wal_case *c, const char *text, struct wal_need need)
{
    struct wal_entry entry = {.kind = WAL_ENTRY_APPEND, .number = c->number++};
    entry.parts[0] = bytes_of_text(text);
    entry.checked_bytes = (uint32_t)entry.parts[0].count;
    uint64_t position = 0;
    CHECK_INT(wal_append(c->wal, &entry, need, &position, &c->error), PYR_OK);
    return position;
}

static uint64_t flush_count(const struct wal_case *c)
{
    struct wal_counters counters;
    wal_counters(c->wal, &counters);
    return counters.flushes;
}

/* Entries appended before a kick, or while flushes are in flight, share one flush. */
TEST(flush, gathers_while_others_are_in_flight)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.depth = 1;
    wal_case_start(&c);
    struct wal_need now = {WAL_NEED_DURABLE_NOW, 0};

    (void)append_need(&c, "a", now);
    (void)append_need(&c, "b", now);
    wal_kick(c.wal);
    uint64_t first = flush_count(&c);
    (void)append_need(&c, "c", now);
    wal_kick(c.wal);
    uint64_t position = append_need(&c, "d", now);
    wal_kick(c.wal);
    uint64_t second = flush_count(&c);
    wal_case_wait(&c, position);

    CHECK_INT(first, 1);  /* "a" and "b" went together, */
    CHECK_INT(second, 1); /* "c" and "d" wait for them, */
    CHECK_INT(flush_count(&c), 2);
    wal_case_deinit(&c);
}

/* The second flush is submitted before the first completes. */
TEST(flush, keeps_as_many_in_flight_as_it_may)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.depth = 2;
    wal_case_start(&c);
    struct wal_need now = {WAL_NEED_DURABLE_NOW, 0};

    for (int index = 0; index < 3; index++) {
        (void)append_need(&c, "a", now);
        wal_kick(c.wal);
    }

    CHECK_INT(flush_count(&c), 2);
    wal_case_deinit(&c);
}

/* Policy `batch`: nothing is written before the deadline, and everything is durable after it. */
TEST(flush, waits_for_the_deadline_of_a_batch)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    backend_drain(c.loop);
    uint64_t deadline = io_now_mono_ns(c.io) + 5 * NS_PER_MS;
    struct wal_need by = {WAL_NEED_DURABLE_BY, deadline};

    uint64_t position = append_need(&c, "a", by);
    wal_kick(c.wal);
    uint64_t early = flush_count(&c);
    while (wal_durable_position(c.wal) < position) {
        io_loop_wait(c.loop, io_now_mono_ns(c.io) + 100 * NS_PER_MS);
        (void)io_loop_dispatch(c.loop);
    }

    CHECK_INT(early, 0);
    CHECK(io_now_mono_ns(c.io) >= deadline);
    wal_case_deinit(&c);
}

/* An urgent entry flushes the waiting ones with it. */
TEST(flush, is_submitted_at_once_for_an_urgent_entry)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t later = io_now_mono_ns(c.io) + 3600000 * NS_PER_MS;

    (void)append_need(&c, "a", (struct wal_need){WAL_NEED_DURABLE_BY, later});
    uint64_t position = append_need(&c, "b", (struct wal_need){WAL_NEED_DURABLE_NOW, 0});
    wal_case_wait(&c, position);

    CHECK_INT(flush_count(&c), 1);
    CHECK(wal_durable_position(c.wal) >= position);
    wal_case_deinit(&c);
}

/* Policy `os`: entries are written at the deadline but not reported as durable. */
TEST(flush, writes_os_entries_without_calling_them_durable)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t before = wal_durable_position(c.wal);

    uint64_t position = append_need(
        &c, "a", (struct wal_need){WAL_NEED_WRITTEN_BY, io_now_mono_ns(c.io) + NS_PER_MS});
    while (wal_written_position(c.wal) < position) {
        wal_case_poll(&c, NS_PER_MS);
    }
    CHECK(wal_durable_position(c.wal) == before);

    /* A later durable entry forces a sync of the earlier ones. */
    uint64_t durable = append_need(&c, "b", (struct wal_need){WAL_NEED_DURABLE_NOW, 0});
    wal_case_wait(&c, durable);
    struct wal_counters counters;
    wal_counters(c.wal, &counters);
    CHECK_INT(counters.syncs, 1);
    CHECK(wal_durable_position(c.wal) >= durable);
    wal_case_deinit(&c);
}

/* Above 256 KiB, `os` entries are written before their deadline. */
TEST(flush, writes_large_os_flushes_before_the_deadline)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.file_bytes = 4 << 20;
    wal_case_start(&c);
    static char text[100 << 10];
    memset(text, 'x', sizeof text - 1);
    struct wal_need by = {WAL_NEED_WRITTEN_BY, io_now_mono_ns(c.io) + 3600000 * NS_PER_MS};
    for (int index = 0; index < 2; index++) {
        (void)append_need(&c, text, by);
        wal_kick(c.wal);
    }
    uint64_t before = flush_count(&c);

    (void)append_need(&c, text, by);
    wal_kick(c.wal);

    CHECK_INT(before, 0);
    CHECK_INT(flush_count(&c), 1);
    wal_case_deinit(&c);
}

TEST(wal_sync, makes_everything_durable_whatever_it_needed)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t later = io_now_mono_ns(c.io) + 3600000 * NS_PER_MS;
    uint64_t position = append_need(&c, "a", (struct wal_need){WAL_NEED_WRITTEN_BY, later});

    uint64_t target = wal_sync(c.wal);
    wal_case_wait(&c, target);

    CHECK(target >= position);
    CHECK(wal_durable_position(c.wal) >= position);
    wal_case_deinit(&c);
}

/* A device that hangs in a sync is as busy as one that hangs in a write. */
TEST(wal_sync, counts_as_busy_time)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    uint64_t position =
        append_need(&c, "a", (struct wal_need){WAL_NEED_WRITTEN_BY, io_now_mono_ns(c.io)});
    while (wal_written_position(c.wal) < position) {
        wal_case_poll(&c, NS_PER_MS);
    }

    (void)wal_sync(c.wal);
    wal_kick(c.wal);
    while (!c.wal->sync.is_running) {
        CHECK(wal_durable_position(c.wal) < position);
        wal_case_poll(&c, NS_PER_MS);
    }
    io_loop_wait(c.loop, io_now_mono_ns(c.io) + NS_PER_MS);

    CHECK(wal_busy_ns(c.wal) > 0);
    wal_case_deinit(&c);
}

TEST(wal_sync, has_nothing_to_do_when_all_is_durable)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    wal_case_durable(&c, "a");

    CHECK(wal_sync(c.wal) <= wal_durable_position(c.wal));

    wal_case_deinit(&c);
}

/* A buffered append is in the page cache on return, so it survives a process kill without a
 * dispatch. */
TEST(handover, survives_a_kill_right_after_the_append)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    backend_drain(c.loop);
    struct wal_need now = {WAL_NEED_WRITTEN_NOW, 0};
    uint64_t position = 0;
    for (int index = 0; index < 300; index++) {
        char text[32];
        (void)snprintf(text, sizeof text, "%d", index);
        position = append_need(&c, text, now);
        CHECK(wal_written_position(c.wal) == position);
    }
    CHECK(wal_durable_position(c.wal) < position);

    wal_case_kill(&c);
    wal_case_start(&c);

    CHECK_INT(c.replayed_count, 300);
    CHECK_TEXT(c.replayed[299].text, "299");
    wal_case_deinit(&c);
}

/* Open and ordinary flushes share one order. */
TEST(handover, keeps_order_across_sync_policies)
{
    struct wal_case c;
    wal_case_init(&c);
    c.options.file_bytes = 1 << 20;
    wal_case_start(&c);
    char expected[1024] = "";
    for (int index = 0; index < 40; index++) {
        struct wal_need need = {index % 3 == 2 ? WAL_NEED_DURABLE_NOW : WAL_NEED_WRITTEN_NOW, 0};
        char text[16];
        (void)snprintf(text, sizeof text, "%d", index);
        uint64_t position = append_need(&c, text, need);
        if (index % 3 == 2) {
            wal_case_wait(&c, position);
            CHECK(wal_durable_position(c.wal) >= position);
        }
        size_t used = strlen(expected);
        (void)snprintf(expected + used, sizeof expected - used, used ? " %s" : "%s", text);
    }
    wal_case_kill(&c);

    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), expected);
    wal_case_deinit(&c);
}

/* Regression test: a flush queued after an open flush was never submitted, which stalled the
 * WAL. */
TEST(handover, submits_flushes_queued_after_an_open_flush)
{
    const struct wal_need durable = {WAL_NEED_DURABLE_NOW, 0};
    const struct wal_need at_once = {WAL_NEED_WRITTEN_NOW, 0};
    struct wal_case c;
    wal_case_init(&c);
    c.options.depth = 1;
    c.options.gather_count = 8;
    wal_case_start(&c);
    (void)append_need(&c, "flying", durable);
    wal_kick(c.wal);
    (void)append_need(&c, "queued", durable);
    (void)append_need(&c, "handed", at_once);
    uint64_t position = append_need(&c, "behind", durable);
    (void)append_need(&c, "last", at_once);

    wal_case_wait(&c, position);

    CHECK(wal_durable_position(c.wal) >= position);
    wal_case_stop(&c);
    wal_case_start(&c);
    CHECK_TEXT(wal_case_texts(&c), "flying queued handed behind last");
    wal_case_deinit(&c);
}

/* Damage in the synced part of an open flush is corruption; after that part it is a torn tail. */
TEST(handover, distinguishes_synced_damage_from_a_torn_tail)
{
    for (int damaged = 0; damaged < 3; damaged++) {
        struct wal_case c;
        wal_case_init(&c);
        wal_case_start(&c);
        backend_drain(c.loop);
        struct wal_need now = {WAL_NEED_WRITTEN_NOW, 0};
        (void)append_need(&c, "a", now);
        (void)append_need(&c, "b", now);
        (void)append_need(&c, "c", now);
        if (damaged < 2) {
            wal_case_wait(&c, wal_sync(c.wal));
            wal_case_durable(&c, "d");
        }
        wal_case_kill(&c);
        int64_t entry = WAL_ENTRY_HEADER_BYTES + WAL_ENTRY_ALIGNMENT;
        int64_t position = WAL_FILE_DATA_POSITION + WAL_FLUSH_HEADER_BYTES + entry * damaged;
        wal_case_flip(&c, "00000000.wal", position + WAL_ENTRY_HEADER_BYTES, 1);

        enum pyr_err err = wal_case_replay(&c);

        CHECK_INT(err, damaged < 2 ? PYR_ERR_CORRUPT : PYR_OK);
        static const char *const texts[] = {"b c d (2) (3)", "a c d (2) (3)", "a b"};
        CHECK_TEXT(wal_case_texts(&c), texts[damaged]);
        wal_case_deinit(&c);
    }
}

TEST(handover, is_durable_after_a_clean_stop)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    (void)append_need(&c, "a", (struct wal_need){WAL_NEED_WRITTEN_NOW, 0});

    wal_case_stop(&c);
    wal_case_start(&c);

    CHECK_TEXT(wal_case_texts(&c), "a");
    CHECK(c.report.was_clean);
    wal_case_deinit(&c);
}

TEST(flush, carries_a_reference_to_segment_bytes)
{
    struct wal_case c;
    wal_case_init(&c);
    wal_case_start(&c);
    struct wal_entry entry = {
        .kind = WAL_ENTRY_APPEND_INDIRECT,
        .offset = 77,
        .parts[0] = bytes_of_text("tail"),
        .segment = {.segment_base = 70, .position = 4096, .count = 123456, .offset_end = 99},
    };
    uint64_t position = 0;
    CHECK_INT(wal_append(c.wal, &entry, (struct wal_need){0}, &position, &c.error), PYR_OK);
    wal_case_wait(&c, position);
    wal_case_kill(&c);

    struct wal *wal = nullptr;
    const struct wal_replay_entry *got = nullptr;
    CHECK_INT(wal_open(c.loop, &c.options, &wal, &c.error), PYR_OK);
    CHECK_INT(wal_replay_next(wal, &got, &c.error), PYR_OK);

    CHECK(got);
    CHECK_INT(got->entry.segment.segment_base, 70);
    CHECK_INT(got->entry.segment.position, 4096);
    CHECK_INT(got->entry.segment.count, 123456);
    CHECK_INT(got->entry.segment.offset_end, 99);
    CHECK_INT(got->entry.parts[0].count, 4);
    CHECK_BYTES(got->entry.parts[0].data, "tail", 4);
    wal_destroy(wal);
    wal_case_deinit(&c);
}

TEST(flush, doubles_only_an_append_that_fits_twice)
{
    static const uint8_t payload[CASE_FILE_BYTES / 2];

    static const struct {
        enum wal_entry_kind kind;
        size_t bytes;
    } rows[] = {{WAL_ENTRY_APPEND, 8},
                {WAL_ENTRY_APPEND, sizeof payload},
                {WAL_ENTRY_APPEND_INDIRECT, 8}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        const struct wal_entry entry = {.kind = rows[row].kind,
                                        .is_doubled = true,
                                        .parts[0] = {payload, rows[row].bytes}};
        uint64_t position = 0;
        struct wal_case c;
        wal_case_init(&c);
        wal_case_start(&c);

        CHECK_INT(wal_append(c.wal, &entry, (struct wal_need){0}, &position, nullptr), PYR_OK);

        CHECK_INT(c.wal->gathering->entry_count > 1, row == 0);
        wal_case_deinit(&c);
    }
}

/* Most of the flush goes to the WAL's device, so its time says nothing about the other one. */
TEST(flush, with_few_blocks_for_a_segment_measures_the_device_of_the_wal)
{
    static const uint8_t data[WAL_MEASURED_BYTES_MIN];
    struct disk_scheduler disks[2] = {0};
    struct wal_entry entry = {.kind = WAL_ENTRY_APPEND_INDIRECT,
                              .parts[0] = {data, sizeof data},
                              .blocks.parts[1] = {data, BLOCK_BYTES}};
    uint64_t position = 0;
    struct wal_case c;
    wal_case_init(&c);
    c.options.file_bytes = MIB;
    c.options.scheduler = &disks[0];
    c.options.segment_scheduler = &disks[1];
    wal_case_start(&c);
    CHECK_INT(io_open(c.io, backend_path(c.options.dir, "segment"), IO_OPEN_WRITE | IO_OPEN_CREATE,
                      &entry.blocks.file),
              0);

    CHECK_INT(wal_append(c.wal, &entry, (struct wal_need){0}, &position, nullptr), PYR_OK);
    wal_case_wait(&c, position);

    CHECK(disks[0].bytes_per_s > 0);
    CHECK_INT(disks[1].bytes_per_s, 0);
    wal_case_deinit(&c);
}
