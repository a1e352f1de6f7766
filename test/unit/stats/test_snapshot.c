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

static struct board *board_new(struct io **ret_io, size_t slot_count)
{
    struct board *board = NULL;
    assert_int_equal(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, ret_io, NULL),
                     PYR_OK);
    assert_int_equal(board_create(*ret_io, slot_count, &board, NULL), PYR_OK);
    return board;
}

static void board_end(struct io *io, struct board *board)
{
    board_destroy(board);
    io_destroy(io);
}

/* Publish @count partitions that all end at @end. */
static void publish(struct board_slot *slot, uint64_t now_ns, size_t count, int64_t end)
{
    board_begin(slot, now_ns);
    for (size_t number = 0; number < count; number++) {
        struct board_partition *row = board_add_partition(slot);
        if (row) {
            row->number = (uint32_t)number;
            row->end = end;
        }
    }
    board_publish(slot);
}

TEST(board, shows_an_empty_view_before_the_first)
{
    struct io *io;
    struct board *board = board_new(&io, 2);

    const struct board_view *view = board_look(board, 1);

    CHECK_INT(view->time_ns, 0);
    CHECK_INT(view->partition_count, 0);
    CHECK_INT(board_slot_count(board), 2);
    board_end(io, board);
}

/* BRD-1: a snapshot must not change while an HTTP response is built from it. */
TEST(board, keeps_what_is_looked_at_while_the_shard_goes_on)
{
    struct io *io;
    struct board *board = board_new(&io, 1);
    struct board_slot *slot = board_slot(board, 0);
    publish(slot, 1 * MS, 3, 100);
    const struct board_view *view = board_look(board, 0);

    for (uint64_t turn = 2; turn < 9; turn++) {
        publish(slot, turn * MS, 20, (int64_t)turn * 100);
    }

    CHECK_INT(view->partition_count, 3);
    CHECK_INT(view->partitions[2].end, 100);
    view = board_look(board, 0);
    CHECK_INT(view->partition_count, 20);
    CHECK_INT(view->partitions[19].number, 19);
    CHECK_INT(view->partitions[19].end, 800);
    CHECK(board_look(board, 0) == view);
    board_end(io, board);
}

/* Unchanged histograms are not copied, but all three buffers must still catch up. */
TEST(board, shows_all_that_was_counted)
{
    struct io *io;
    struct board *board = board_new(&io, 1);
    struct board_slot *slot = board_slot(board, 0);
    struct board_numbers *numbers = board_numbers(slot);

    for (uint64_t turn = 1; turn <= 7; turn++) {
        if (turn % 3 == 0) {
            board_count(numbers, BOARD_REQUEST_PRODUCE,
                        &(struct board_answer){.records = 10, .bytes = 500, .latency_ns = turn});
            board_count(numbers, BOARD_REQUEST_FETCH, &(struct board_answer){.is_failed = true});
        }
        numbers->letters_received = turn;
        publish(slot, turn * MS, 0, 0);

        const struct board_view *view = board_look(board, 0);
        const struct board_requests *produce = &view->numbers.requests[BOARD_REQUEST_PRODUCE];
        CHECK_INT(produce->done_count, turn / 3);
        CHECK_INT(produce->records, turn / 3 * 10);
        CHECK_INT(produce->bytes, turn / 3 * 500);
        CHECK_INT(produce->latency_ns.count, turn / 3);
        CHECK_INT(produce->latency_ns.max, turn / 3 * 3);
        CHECK_INT(view->numbers.requests[BOARD_REQUEST_FETCH].failed_count, turn / 3);
        CHECK_INT(view->numbers.letters_received, turn);
    }
    board_end(io, board);
}

/* BRD-2: running out of memory hides rows and reports how many. */
TEST(board, counts_the_partitions_for_which_there_was_no_memory)
{
    struct io *io;
    struct board *board = board_new(&io, 1);
    struct board_slot *slot = board_slot(board, 0);

    io_testing_fail_allocation(io, 2);
    publish(slot, 1 * MS, 18, 5);

    const struct board_view *view = board_look(board, 0);
    CHECK_INT(view->partition_count + view->partitions_hidden, 18);
    CHECK_INT(view->partitions_hidden, 1);
    board_end(io, board);
}

TEST(board, is_due_less_often_where_there_is_much_to_copy)
{
    struct io *io;
    struct board *board = board_new(&io, 1);
    struct board_slot *slot = board_slot(board, 0);
    CHECK(board_is_due(slot, 0));

    publish(slot, 1 * MS, 1, 0);

    CHECK(!board_is_due(slot, (0 + BOARD_INTERVAL_MS) * MS));
    CHECK(board_is_due(slot, (1 + BOARD_INTERVAL_MS) * MS));
    publish(slot, 1 * MS, BOARD_PARTITIONS_AN_INTERVAL, 0);
    CHECK(!board_is_due(slot, (1 + BOARD_INTERVAL_MS) * MS));
    CHECK(board_is_due(slot, (1 + 2 * BOARD_INTERVAL_MS) * MS));
    board_end(io, board);
}

static void add_without_begin(void *ctx)
{
    (void)board_add_partition(ctx);
}

TEST(board, refuses_a_row_before_the_first_view_is_begun)
{
    struct io *io;
    struct board *board = board_new(&io, 1);

    EXPECT_ABORT(add_without_begin, board_slot(board, 0));
    board_end(io, board);
}

struct writer {
    struct board_slot *slot;
    uint64_t view_count;
    _Atomic bool is_done;
};

/* Publish snapshots in which every value is the snapshot's number. */
static void *write_views(void *ctx)
{
    struct writer *writer = ctx;
    for (uint64_t turn = 1; turn <= writer->view_count; turn++) {
        board_numbers(writer->slot)->letters_received = turn;
        publish(writer->slot, turn, turn % 40, (int64_t)turn);
    }
    atomic_store(&writer->is_done, true);
    return NULL;
}

/* BRD-1: reads stay consistent and monotonic under a concurrent writer. */
TEST(board, is_read_whole_while_it_is_written)
{
    struct io *io;
    struct board *board = board_new(&io, 1);
    struct writer writer = {.slot = board_slot(board, 0), .view_count = case_scale(200000)};
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, write_views, &writer), 0);

    uint64_t newest = 0;
    uint64_t mistakes = 0;
    bool is_last = false;
    while (!is_last) {
        is_last = atomic_load(&writer.is_done);
        const struct board_view *view = board_look(board, 0);
        mistakes += view->time_ns < newest || view->numbers.letters_received != view->time_ns ||
                    view->partition_count != view->time_ns % 40;
        for (size_t row = 0; row < view->partition_count; row++) {
            mistakes += view->partitions[row].end != (int64_t)view->time_ns;
        }
        newest = view->time_ns;
    }

    CHECK_INT(pthread_join(thread, NULL), 0);
    CHECK_INT(mistakes, 0);
    CHECK_INT(newest, writer.view_count);
    board_end(io, board);
}

TEST(board, says_what_the_node_waits_for)
{
    struct io *io;
    struct board *board = board_new(&io, 1);
    struct board_slot *slot = board_slot(board, 0);

    board_begin(slot, 1);
    board_wait_for(slot, "two nodes are missing");
    board_publish(slot);
    CHECK_TEXT(board_look(board, 0)->waiting, "two nodes are missing");
    for (uint64_t turn = 2; turn < 6; turn++) {
        publish(slot, turn, 0, 0);
        CHECK_TEXT(board_look(board, 0)->waiting, "");
    }
    board_end(io, board);
}

/* These names appear in the status JSON. */
TEST(board, names_roles_and_requests)
{
    CHECK_TEXT(board_role_name(BOARD_ROLE_LEADER), "leader");
    CHECK_TEXT(board_role_name(BOARD_ROLE_FAILED), "failed");
    CHECK_TEXT(board_request_name(BOARD_REQUEST_PRODUCE), "produce");
    CHECK_TEXT(board_request_name(BOARD_REQUEST_KV), "kv");
}
