/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests stats/snapshot.c: readers see consistent snapshots that never go back in time.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "io/budget.h"
#include "io/testing.h"
#include "lib/case.h"
#include "stats/snapshot.h"

#define MS UINT64_C(1000000)

static struct stats *stats_new(struct io **ret_io, size_t slot_count)
{
    struct stats *stats = nullptr;
    assert_int_equal(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, ret_io, nullptr),
                     PYR_OK);
    assert_int_equal(stats_create(*ret_io, slot_count, &stats, nullptr), PYR_OK);
    return stats;
}

static void stats_end(struct io *io, struct stats *stats)
{
    stats_destroy(stats);
    io_destroy(io);
}

/* Publish the counters, and @count partitions that all end at @end. */
static void publish(struct io *io,
                    struct stats_slot *slot,
                    uint64_t now_ns,
                    size_t count,
                    int64_t end)
{
    struct stats_rows *rows = stats_draft_rows(slot, UINT64_MAX);
    for (size_t number = 0; number < count; number++) {
        struct stats_partition *row = stats_add_partition(io, rows);
        if (row) {
            row->number = (uint32_t)number;
            row->replica.end = end;
        }
    }
    rows->summary.log_bytes = (uint64_t)end;
    stats_publish_rows(slot, now_ns);
    stats_publish(slot, now_ns);
}

TEST(stats, is_empty_before_the_first_publish)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 2);

    struct stats_snapshot view = stats_read(stats, 1);

    CHECK_INT(view.counters->time_ns, 0);
    CHECK_INT(view.rows->partition_count, 0);
    CHECK_INT(stats_slot_count(stats), 2);
    stats_end(io, stats);
}

/* BRD-1: a snapshot must not change while an HTTP response is built from it. */
TEST(stats, keeps_a_snapshot_stable_while_it_is_read)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct stats_slot *slot = stats_slot(stats, 0);
    publish(io, slot, 1 * MS, 3, 100);
    struct stats_snapshot view = stats_read(stats, 0);

    for (uint64_t turn = 2; turn < 9; turn++) {
        publish(io, slot, turn * MS, 20, (int64_t)turn * 100);
    }

    CHECK_INT(view.counters->time_ns, 1 * MS);
    CHECK_INT(view.rows->partition_count, 3);
    CHECK_INT(view.rows->partitions[2].replica.end, 100);
    view = stats_read(stats, 0);
    CHECK_INT(view.rows->partition_count, 20);
    CHECK_INT(view.rows->partitions[19].number, 19);
    CHECK_INT(view.rows->partitions[19].replica.end, 800);
    CHECK(stats_read(stats, 0).rows == view.rows);
    stats_end(io, stats);
}

/* Unchanged histograms are not copied, but all three buffers must still catch up. */
TEST(stats, publishes_all_counters)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct stats_slot *slot = stats_slot(stats, 0);
    struct stats_counters *numbers = stats_counters(slot);

    for (uint64_t turn = 1; turn <= 7; turn++) {
        if (turn % 3 == 0) {
            stats_count(numbers, STATS_REQUEST_PRODUCE,
                        &(struct stats_response){.records = 10, .bytes = 500, .latency_ns = turn});
            stats_count(numbers, STATS_REQUEST_FETCH, &(struct stats_response){.is_failed = true});
        }
        numbers->messages_received = turn;
        publish(io, slot, turn * MS, 0, 0);

        const struct stats_counters *view = stats_read(stats, 0).counters;
        const struct stats_requests *produce = &view->requests[STATS_REQUEST_PRODUCE];
        CHECK_INT(produce->done_count, turn / 3);
        CHECK_INT(produce->records, turn / 3 * 10);
        CHECK_INT(produce->bytes, turn / 3 * 500);
        CHECK_INT(produce->latency_ns.count, turn / 3);
        CHECK_INT(produce->latency_ns.max, turn / 3 * 3);
        CHECK_INT(view->requests[STATS_REQUEST_FETCH].failed_count, turn / 3);
        CHECK_INT(view->messages_received, turn);
    }
    stats_end(io, stats);
}

/* BRD-2: running out of memory hides rows and reports how many. */
TEST(stats, counts_the_partitions_for_which_there_was_no_memory)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct stats_slot *slot = stats_slot(stats, 0);

    io_testing_fail_allocation(io, 2);
    publish(io, slot, 1 * MS, 18, 5);

    struct stats_snapshot view = stats_read(stats, 0);
    CHECK_INT(view.rows->partition_count, 17);
    CHECK_INT(view.counters->summary.omitted, 1);
    stats_end(io, stats);
}

enum { GROUP_COUNT = 10007, WITH_MEMBERS = 17, OF_SMALL_OWNER = 18 };

/* Publish @count groups in a scattered order. A group's lag is the time of its last commit. */
static const struct stats_rows *publish_groups(struct io *io, struct stats *stats, int64_t count)
{
    struct stats_slot *slot = stats_slot(stats, 0);

    for (int64_t index = 0; index < count; index++) {
        int64_t time_ms = index * 7919 % count;
        const struct stats_group group = {
            .lag = (uint64_t)time_ms,
            .rank = {.has_members = time_ms == WITH_MEMBERS,
                     .owner_magnitude = time_ms == OF_SMALL_OWNER ? 10 : 20,
                     .written_ms = time_ms}};
        stats_add_group(io, stats_draft_rows(slot, UINT64_MAX), &group);
    }
    stats_publish_rows(slot, MS);
    return stats_read(stats, 0).rows;
}

/* BRD-2 */
TEST(stats, keeps_the_groups_of_the_highest_rank_and_frees_unused_rows)
{
    struct io *io = nullptr;
    struct stats *stats = nullptr;
    CHECK_INT(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, nullptr), PYR_OK);
    budget_configure(io, (struct budget_options){.bytes_max = 64 * MIB, .is_exact = true});
    CHECK_INT(stats_create(io, 1, &stats, nullptr), PYR_OK);
    uint64_t empty_bytes = budget_read(io).bytes;

    for (int turn = 0; turn < 4; turn++) {
        const struct stats_rows *rows = publish_groups(io, stats, GROUP_COUNT);
        CHECK(rows->group_count > 500);
        CHECK_INT(rows->group_count + rows->summary.omitted, GROUP_COUNT);
        uint64_t oldest_ms = GROUP_COUNT - (rows->group_count - 2);
        for (size_t index = 0; index < rows->group_count; index++) {
            uint64_t time_ms = rows->groups[index].lag;
            CHECK(time_ms >= oldest_ms || time_ms == WITH_MEMBERS || time_ms == OF_SMALL_OWNER);
        }
    }
    CHECK(budget_read(io).bytes - empty_bytes <= MIB);

    for (int turn = 0; turn < 4; turn++) {
        CHECK_INT(publish_groups(io, stats, 1)->summary.omitted, 0);
    }
    CHECK(budget_read(io).bytes - empty_bytes < 16 * KIB);
    stats_end(io, stats);
}

/* /ready and the rates of the history must stay current on a node with many partitions. */
TEST(stats, publishes_only_the_rows_less_often_with_many_partitions)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct stats_slot *slot = stats_slot(stats, 0);
    CHECK(stats_is_due(slot, 0));

    publish(io, slot, 1 * MS, STATS_PARTITIONS_PER_INTERVAL, 0);

    CHECK(!stats_is_due(slot, STATS_INTERVAL_MS * MS - 1));
    CHECK(stats_is_due(slot, STATS_INTERVAL_MS * MS));
    CHECK(!stats_draft_rows(slot, 2 * STATS_INTERVAL_MS * MS - 1));
    CHECK(stats_draft_rows(slot, 2 * STATS_INTERVAL_MS * MS));
    for (uint64_t turn = 2; turn < 6; turn++) {
        stats_publish(slot, turn * MS);
        CHECK_INT(stats_read(stats, 0).rows->partition_count, STATS_PARTITIONS_PER_INTERVAL);
    }
    stats_end(io, stats);
}

struct writer {
    struct io *io;
    struct stats_slot *slot;
    uint64_t view_count;
    _Atomic bool is_done;
};

/* Publish snapshots in which every value is the snapshot's number. */
static void *write_views(void *ctx)
{
    struct writer *writer = ctx;
    for (uint64_t turn = 1; turn <= writer->view_count; turn++) {
        stats_counters(writer->slot)->messages_received = turn;
        publish(writer->io, writer->slot, turn, turn % 40, (int64_t)turn);
    }
    atomic_store(&writer->is_done, true);
    return nullptr;
}

/* BRD-1: reads stay consistent and monotonic under a concurrent writer. */
TEST(stats, is_consistent_under_concurrent_writes)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct writer writer = {.io = io,
                            .slot = stats_slot(stats, 0),
                            .view_count = case_scale(200000)};
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, nullptr, write_views, &writer), 0);

    uint64_t newest = 0;
    uint64_t mistakes = 0;
    bool is_last = false;
    while (!is_last) {
        is_last = atomic_load(&writer.is_done);
        struct stats_snapshot view = stats_read(stats, 0);
        uint64_t turn = view.rows->summary.log_bytes;
        mistakes += view.counters->time_ns < newest ||
                    view.counters->messages_received != view.counters->time_ns ||
                    view.rows->partition_count != turn % 40;
        for (size_t row = 0; row < view.rows->partition_count; row++) {
            mistakes += view.rows->partitions[row].replica.end != (int64_t)turn;
        }
        newest = view.counters->time_ns;
    }

    CHECK_INT(pthread_join(thread, nullptr), 0);
    CHECK_INT(mistakes, 0);
    CHECK_INT(newest, writer.view_count);
    stats_end(io, stats);
}
