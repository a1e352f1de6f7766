/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests stats/snapshot.c: readers see consistent snapshots that never go back in time.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "io/testing.h"
#include "lib/case.h"
#include "stats/snapshot.h"

#define MS UINT64_C(1000000)

static struct stats *stats_new(struct io **ret_io, size_t slot_count)
{
    struct stats *stats = NULL;
    assert_int_equal(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, ret_io, NULL),
                     PYR_OK);
    assert_int_equal(stats_create(*ret_io, slot_count, &stats, NULL), PYR_OK);
    return stats;
}

static void stats_end(struct io *io, struct stats *stats)
{
    stats_destroy(stats);
    io_destroy(io);
}

/* Publish @count partitions that all end at @end. */
static void publish(struct stats_slot *slot, uint64_t now_ns, size_t count, int64_t end)
{
    stats_begin(slot, now_ns);
    for (size_t number = 0; number < count; number++) {
        struct stats_partition *row = stats_add_partition(slot);
        if (row) {
            row->number = (uint32_t)number;
            row->end = end;
        }
    }
    stats_publish(slot);
}

TEST(stats, is_empty_before_the_first_publish)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 2);

    const struct stats_snapshot *view = stats_read(stats, 1);

    CHECK_INT(view->time_ns, 0);
    CHECK_INT(view->partition_count, 0);
    CHECK_INT(stats_slot_count(stats), 2);
    stats_end(io, stats);
}

/* BRD-1: a snapshot must not change while an HTTP response is built from it. */
TEST(stats, keeps_a_snapshot_stable_while_it_is_read)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct stats_slot *slot = stats_slot(stats, 0);
    publish(slot, 1 * MS, 3, 100);
    const struct stats_snapshot *view = stats_read(stats, 0);

    for (uint64_t turn = 2; turn < 9; turn++) {
        publish(slot, turn * MS, 20, (int64_t)turn * 100);
    }

    CHECK_INT(view->partition_count, 3);
    CHECK_INT(view->partitions[2].end, 100);
    view = stats_read(stats, 0);
    CHECK_INT(view->partition_count, 20);
    CHECK_INT(view->partitions[19].number, 19);
    CHECK_INT(view->partitions[19].end, 800);
    CHECK(stats_read(stats, 0) == view);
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
        publish(slot, turn * MS, 0, 0);

        const struct stats_snapshot *view = stats_read(stats, 0);
        const struct stats_requests *produce = &view->counters.requests[STATS_REQUEST_PRODUCE];
        CHECK_INT(produce->done_count, turn / 3);
        CHECK_INT(produce->records, turn / 3 * 10);
        CHECK_INT(produce->bytes, turn / 3 * 500);
        CHECK_INT(produce->latency_ns.count, turn / 3);
        CHECK_INT(produce->latency_ns.max, turn / 3 * 3);
        CHECK_INT(view->counters.requests[STATS_REQUEST_FETCH].failed_count, turn / 3);
        CHECK_INT(view->counters.messages_received, turn);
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
    publish(slot, 1 * MS, 18, 5);

    const struct stats_snapshot *view = stats_read(stats, 0);
    CHECK_INT(view->partition_count + view->partitions_hidden, 18);
    CHECK_INT(view->partitions_hidden, 1);
    stats_end(io, stats);
}

TEST(stats, publishes_less_often_with_many_partitions)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct stats_slot *slot = stats_slot(stats, 0);
    CHECK(stats_is_due(slot, 0));

    publish(slot, 1 * MS, 1, 0);

    CHECK(!stats_is_due(slot, (0 + STATS_INTERVAL_MS) * MS));
    CHECK(stats_is_due(slot, (1 + STATS_INTERVAL_MS) * MS));
    publish(slot, 1 * MS, STATS_PARTITIONS_PER_INTERVAL, 0);
    CHECK(!stats_is_due(slot, (1 + STATS_INTERVAL_MS) * MS));
    CHECK(stats_is_due(slot, (1 + 2 * STATS_INTERVAL_MS) * MS));
    stats_end(io, stats);
}

static void add_without_begin(void *ctx)
{
    (void)stats_add_partition(ctx);
}

TEST(stats, aborts_on_a_row_outside_a_snapshot)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);

    EXPECT_ABORT(add_without_begin, stats_slot(stats, 0));
    stats_end(io, stats);
}

struct writer {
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
        publish(writer->slot, turn, turn % 40, (int64_t)turn);
    }
    atomic_store(&writer->is_done, true);
    return NULL;
}

/* BRD-1: reads stay consistent and monotonic under a concurrent writer. */
TEST(stats, is_consistent_under_concurrent_writes)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct writer writer = {.slot = stats_slot(stats, 0), .view_count = case_scale(200000)};
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, write_views, &writer), 0);

    uint64_t newest = 0;
    uint64_t mistakes = 0;
    bool is_last = false;
    while (!is_last) {
        is_last = atomic_load(&writer.is_done);
        const struct stats_snapshot *view = stats_read(stats, 0);
        mistakes += view->time_ns < newest || view->counters.messages_received != view->time_ns ||
                    view->partition_count != view->time_ns % 40;
        for (size_t row = 0; row < view->partition_count; row++) {
            mistakes += view->partitions[row].end != (int64_t)view->time_ns;
        }
        newest = view->time_ns;
    }

    CHECK_INT(pthread_join(thread, NULL), 0);
    CHECK_INT(mistakes, 0);
    CHECK_INT(newest, writer.view_count);
    stats_end(io, stats);
}

TEST(stats, sets_and_clears_the_unready_reason)
{
    struct io *io;
    struct stats *stats = stats_new(&io, 1);
    struct stats_slot *slot = stats_slot(stats, 0);

    stats_begin(slot, 1);
    stats_set_unready(slot, "two nodes are missing");
    stats_publish(slot);
    CHECK_TEXT(stats_read(stats, 0)->unready_reason, "two nodes are missing");
    for (uint64_t turn = 2; turn < 6; turn++) {
        publish(slot, turn, 0, 0);
        CHECK_TEXT(stats_read(stats, 0)->unready_reason, "");
    }
    stats_end(io, stats);
}

/* These names appear in the status JSON. */
TEST(stats, names_roles_and_requests)
{
    CHECK_TEXT(stats_role_name(STATS_ROLE_LEADER), "leader");
    CHECK_TEXT(stats_role_name(STATS_ROLE_FAILED), "failed");
    CHECK_TEXT(stats_request_name(STATS_REQUEST_PRODUCE), "produce");
    CHECK_TEXT(stats_request_name(STATS_REQUEST_KV), "kv");
}
