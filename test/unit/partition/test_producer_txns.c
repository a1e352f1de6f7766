/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the rules for transactions in partition/state/producers.c.
 */
#include "io/budget.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/state/producers.h"

enum { UNDOS = 32 };

static struct producers table;

static void begin(void)
{
    static struct producer_undo undos[UNDOS];
    producers_init(&table, case_io(), case_seed(1), 0);
    producers_move_undos(&table, undos, UNDOS);
    producers_apply_clock(&table, 1, 1);
}

static void end(void)
{
    producers_reset(&table, 0);
    io_destroy(table.table.io);
}

static void expire_all(void)
{
    producers_apply_expiry(&table, table.header.account, INT64_MAX, table.header.offset_end + 1);
}

/* Append one record if it is valid. It is transactional unless @number is -1. */
static enum producer_result offer(int64_t id, int16_t epoch, int32_t sequence, int64_t number)
{
    const struct batch_sequence batch = {.id = id,
                                         .epoch = epoch,
                                         .is_transactional = number >= 0,
                                         .sequence_first = sequence,
                                         .sequence_count = 1,
                                         .offset_first = table.header.offset_end,
                                         .offset_end = table.header.offset_end + 1,
                                         .record_offset = {table.header.offset_end - 1},
                                         .txn_number = number};
    enum producer_result result = producers_check(&table, &batch).result;
    if (result == PRODUCER_ACCEPTED) {
        CHECK(producers_append(&table, &batch));
    }
    return result;
}

static enum producer_result mark(int64_t id, int16_t epoch, int64_t number)
{
    const struct marker marker = {.producer_id = id, .producer_epoch = epoch, .number = number};
    enum producer_result result = producers_check_marker(&table, &marker).result;
    if (result == PRODUCER_ACCEPTED) {
        CHECK(producers_apply_marker(&table, &marker, table.header.offset_end + 1));
    }
    return result;
}

/* PRD-7 */
TEST(producer_txns, open_only_if_verified_and_not_ended)
{
    begin();
    CHECK_INT(offer(7, 0, 0, 0), PRODUCER_UNVERIFIED);
    CHECK_INT(offer(7, 0, 1, 1), PRODUCER_UNKNOWN);
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 1, 0), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 2, -1), PRODUCER_WRONG_TXN);
    CHECK_INT(offer(7, 1, 0, 2), PRODUCER_UNVERIFIED);
    CHECK_INT(mark(7, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 2, 0), PRODUCER_UNVERIFIED);
    CHECK_INT(offer(7, 0, 2, 1), PRODUCER_WRONG_TXN);
    CHECK_INT(offer(7, 0, 2, 2), PRODUCER_ACCEPTED);

    /* The marker arrives before any batch of its producer. */
    CHECK_INT(mark(8, 1, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(8, 0, 0, 1), PRODUCER_FENCED);
    CHECK_INT(offer(8, 1, 0, 1), PRODUCER_WRONG_TXN);
    CHECK_INT(offer(8, 1, 1, 2), PRODUCER_UNKNOWN);
    CHECK_INT(offer(8, 1, 0, 2), PRODUCER_ACCEPTED);
    end();
}

/* PRD-11 */
TEST(producer_txns, have_duplicates_only_while_open)
{
    begin();
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 0, 0), PRODUCER_DUPLICATE);
    CHECK_INT(mark(7, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 0, 0), PRODUCER_REUSED);
    for (int32_t sequence = 1; sequence <= PRODUCER_BATCHES_REMEMBERED; sequence++) {
        CHECK_INT(offer(7, 0, sequence, 2), PRODUCER_ACCEPTED);
        CHECK_INT(offer(7, 0, 1, 0), PRODUCER_DUPLICATE);
        CHECK_INT(offer(7, 0, 0, 0), PRODUCER_REUSED);
    }

    int64_t offset_end = table.header.offset_end;
    CHECK_INT(mark(7, 0, 2), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 1, 0), PRODUCER_REUSED);
    CHECK(producers_truncate(&table, offset_end));
    CHECK_INT(offer(7, 0, 1, 0), PRODUCER_DUPLICATE);
    end();
}

TEST(producer_txns, open_only_after_the_dropped_marker)
{
    const struct marker dropped = {.producer_id = 7, .coordinator_epoch = -1, .number = 2};
    const struct batch_sequence batch = {.id = 7,
                                         .is_transactional = true,
                                         .sequence_first = 5,
                                         .sequence_count = 1,
                                         .txn_number = 3,
                                         .txn_dropped_number = 2};
    begin();
    CHECK_INT(mark(7, 0, 2), PRODUCER_ACCEPTED);
    expire_all();
    CHECK_INT(producers_check(&table, &batch).result, PRODUCER_WRONG_TXN);
    CHECK(producers_apply_marker(&table, &dropped, table.header.offset_end + 1));
    CHECK_INT(producers_check(&table, &batch).result, PRODUCER_ACCEPTED);
    end();
}

/* PRD-8 */
TEST(producer_txns, ignore_a_late_marker)
{
    const struct marker stale = {.producer_id = 7, .producer_epoch = 1, .coordinator_epoch = -1};
    begin();
    CHECK_INT(offer(7, 1, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(mark(7, 1, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 1, 1, 2), PRODUCER_ACCEPTED);
    CHECK_INT(mark(7, 1, 1), PRODUCER_DUPLICATE);
    CHECK_INT(mark(7, 0, 0), PRODUCER_FENCED);
    CHECK_INT(producers_check_marker(&table, &stale).result, PRODUCER_OLD);
    CHECK_INT(table.header.txns.open_count, 1);
    CHECK_INT(mark(7, 1, 0), PRODUCER_ACCEPTED);
    CHECK_INT(table.header.txns.open_count, 0);

    /* A producer without transactions has no coordinator epoch to compare with. */
    const struct marker first = {.producer_id = 8, .coordinator_epoch = -1};
    CHECK_INT(offer(8, 0, 0, -1), PRODUCER_ACCEPTED);
    CHECK_INT(producers_check_marker(&table, &first).result, PRODUCER_ACCEPTED);
    end();
}

TEST(producer_txns, become_stable_when_the_marker_commits)
{
    struct marker marker = {.producer_id = 7};
    begin();
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(8, 0, 0, 1), PRODUCER_ACCEPTED);
    producers_commit(&table, 3);
    producers_fill_marker(&table, &marker, (struct offset_pair){4, {3}});
    CHECK_INT(marker.first.record.value, 0);
    CHECK_INT(marker.stable.record.value, 1);
    CHECK_INT(mark(7, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(producers_committed_txns(&table)->oldest.raw, 1);
    producers_commit(&table, 4);
    CHECK_INT(producers_committed_txns(&table)->oldest.raw, 2);
    marker.producer_id = 8;
    producers_fill_marker(&table, &marker, (struct offset_pair){5, {4}});
    CHECK_INT(marker.stable.record.value, 4);
    end();
}

/* Producers 7 and 8 lose their markers in damaged batches, and only 8 has written since. Producer 9
 * then ends its transaction with a marker that says what was stable. */
static void lose_markers(void)
{
    begin();
    producers_commit(&table, INT64_MAX);
    CHECK_INT(offer(8, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    producers_apply_clock(&table, 60000, table.header.offset_end + 2);
    table.gap_end = table.header.offset_end;
    CHECK_INT(offer(9, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(8, 0, 1, 2), PRODUCER_ACCEPTED);
    const struct marker marker = {.producer_id = 9, .number = 1, .stable.raw = table.gap_end + 1};
    CHECK(producers_apply_marker(&table, &marker, table.header.offset_end + 1));
}

TEST(producer_txns, end_without_their_marker_once_they_are_stable)
{
    lose_markers();

    CHECK(!producers_find(&table, 7).txn.is_open);
    CHECK_INT(table.header.txns.open_count, 1);
    CHECK_INT(producers_oldest_open(&table).id, 8);
    CHECK(producers_may_lack_markers(&table));
    end();
}

/* A closed transaction moves to its account's queue, whose head may be the first cell of a page. */
TEST(producer_txns, report_a_lack_of_memory_when_they_end)
{
    int failures = 0;

    for (int64_t count = 56; count < 66; count++) {
        begin();
        producers_commit(&table, INT64_MAX);
        for (int64_t id = 1; id <= count; id++) {
            CHECK_INT(offer(id, 0, 0, 1), PRODUCER_ACCEPTED);
        }
        table.gap_end = table.header.offset_end;
        producers_apply_account(&table, 5, table.header.offset_end + 1);
        CHECK_INT(offer(0, 0, 0, 1), PRODUCER_ACCEPTED);
        const struct marker marker = {.number = 1, .stable.raw = table.gap_end + 1};

        io_testing_fail_allocation(table.table.io, 1);
        bool is_applied = producers_apply_marker(&table, &marker, table.header.offset_end + 1);

        CHECK(!is_applied || table.header.txns.open_count == 0);
        failures += !is_applied;
        producers_reset(&table, 0);
        CHECK_INT(io_testing_allocations_live(table.table.io), 0);
        end();
    }
    CHECK(failures > 0);
}

/* The same holds for a transaction whose first batch is truncated. */
TEST(producer_txns, report_a_lack_of_memory_when_they_are_truncated)
{
    int failures = 0;

    for (int64_t count = 56; count < 66; count++) {
        begin();
        for (int64_t id = 1; id <= count; id++) {
            CHECK_INT(offer(id, 0, 0, 1), PRODUCER_ACCEPTED);
        }
        CHECK_INT(mark(1, 0, 1), PRODUCER_ACCEPTED);
        CHECK_INT(offer(1, 0, 1, 2), PRODUCER_ACCEPTED);

        io_testing_fail_allocation(table.table.io, 1);
        bool is_undone = producers_truncate(&table, table.header.offset_end - 1);

        CHECK(!is_undone || !producers_find(&table, 1).txn.is_open);
        failures += !is_undone;
        end();
    }
    CHECK(failures > 0);
}

TEST(producer_txns, may_lack_markers_if_the_committed_state_is_unknown)
{
    begin();
    table.gap_end = table.header.offset_end;
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK(!producers_may_lack_markers(&table));

    for (int32_t sequence = 1; sequence < UNDOS; sequence++) {
        CHECK_INT(offer(7, 0, sequence, 1), PRODUCER_ACCEPTED);
    }

    CHECK(producers_may_lack_markers(&table));
    end();
}

TEST(producer_txns, are_never_left_out_of_an_encoding)
{
    begin();
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    struct producers_plan plan = {.offset = 2, .bytes_max = PRODUCERS_HEADER_BYTES};
    CHECK(!producers_plan_encoding(&table, &plan));

    CHECK_INT(mark(7, 0, 1), PRODUCER_ACCEPTED);
    plan.offset++;
    CHECK(producers_plan_encoding(&table, &plan));
    end();
}

/* Expiry stops at the first producer of the queue that has written recently. */
TEST(producer_txns, without_their_marker_expire_by_their_last_write)
{
    lose_markers();

    producers_apply_expiry(&table, table.header.account, 30000, table.header.offset_end + 1);

    CHECK_INT(producers_find(&table, 7).id, PRODUCER_NO_ID);
    CHECK_INT(producers_find(&table, 9).id, 9);
    end();
}

/* PRD-9 */
TEST(producer_txns, keep_their_producer_while_open)
{
    begin();
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(mark(8, 0, 1), PRODUCER_ACCEPTED);
    expire_all();
    CHECK_INT(offer(7, 0, 1, 0), PRODUCER_ACCEPTED);
    /* A forgotten producer continues anywhere, and an overtaken batch does not count as written. */
    CHECK_INT(offer(8, 0, 5, 2), PRODUCER_ACCEPTED);
    CHECK_INT(offer(8, 0, 4, 2), PRODUCER_REUSED);
    end();
}

TEST(producer_txns, have_no_limit_and_are_charged_while_open)
{
    enum { COUNT = 40000 };

    begin();
    for (int64_t id = 0; id < COUNT; id++) {
        CHECK_INT(offer(id, 0, 0, 1), PRODUCER_ACCEPTED);
    }
    CHECK_INT(offer(0, 0, 1, 0), PRODUCER_ACCEPTED);
    CHECK(budget_read(table.table.io).uses[MEMORY_TRANSACTIONS] > 100 * (uint64_t)COUNT);
    for (int64_t id = 0; id < COUNT; id++) {
        CHECK_INT(table.header.txns.open_count, COUNT - id);
        CHECK_INT(table.header.txns.oldest.raw, 1 + id);
        CHECK_INT(mark(id, 0, 1), PRODUCER_ACCEPTED);
    }
    CHECK_INT(budget_read(table.table.io).uses[MEMORY_TRANSACTIONS], 0);
    end();
}
