/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the rules for transactions in partition/state/producers.c, and their encoding in
 * partition/state/producers_format.c.
 */
#include "lib/case.h"
#include "partition/partition_limits.h"
#include "partition/state/producers.h"

enum { ROWS = 3, UNDOS = 32, EXPIRY_MS = 1000 };

static struct producers table;

static void begin(void)
{
    static struct producer_row rows[ROWS];
    static int32_t heads[ROWS];
    static struct producer_undo undos[UNDOS];
    producers_init(&table, &(struct producers_options){rows, ROWS, heads, undos, UNDOS, EXPIRY_MS},
                   0);
    producers_apply_clock(&table, 1, 1);
}

/* Append one record if it is valid. It is transactional unless @number is -1. */
static enum producer_result offer(int64_t id, int16_t epoch, int32_t sequence, int64_t number)
{
    const struct batch_sequence batch = {.id = id,
                                         .epoch = epoch,
                                         .is_transactional = number >= 0,
                                         .sequence_first = sequence,
                                         .sequence_count = 1,
                                         .offset_first = table.offset_end,
                                         .offset_end = table.offset_end + 1,
                                         .record_offset = {table.offset_end - 1},
                                         .txn_number = number};
    enum producer_result result = producers_check(&table, &batch).result;
    if (result == PRODUCER_ACCEPTED) {
        producers_append(&table, &batch);
    }
    return result;
}

static enum producer_result mark(int64_t id, int16_t epoch, int64_t number)
{
    const struct marker marker = {.producer_id = id, .producer_epoch = epoch, .number = number};
    enum producer_result result = producers_check_marker(&table, &marker).result;
    if (result == PRODUCER_ACCEPTED) {
        producers_apply_marker(&table, &marker, table.offset_end + 1);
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
    CHECK_INT(offer(7, 1, 0, 2), PRODUCER_FULL);
    CHECK_INT(mark(7, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 1, 0), PRODUCER_DUPLICATE);
    CHECK_INT(offer(7, 0, 2, 0), PRODUCER_UNVERIFIED);
    CHECK_INT(offer(7, 0, 2, 1), PRODUCER_WRONG_TXN);
    CHECK_INT(offer(7, 0, 2, 2), PRODUCER_ACCEPTED);

    /* The marker arrives before any batch of its producer. */
    CHECK_INT(mark(8, 1, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(8, 0, 0, 1), PRODUCER_FENCED);
    CHECK_INT(offer(8, 1, 0, 1), PRODUCER_WRONG_TXN);
    CHECK_INT(offer(8, 1, 1, 2), PRODUCER_UNKNOWN);
    CHECK_INT(offer(8, 1, 0, 2), PRODUCER_ACCEPTED);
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
    for (int64_t id = 7; id <= 7 + ROWS; id++) { /* The last one evicts the first. */
        CHECK_INT(mark(id, 0, 2), PRODUCER_ACCEPTED);
        producers_commit(&table, table.offset_end);
    }
    CHECK_INT(producers_check(&table, &batch).result, PRODUCER_WRONG_TXN);
    producers_apply_marker(&table, &dropped, table.offset_end + 1);
    CHECK_INT(producers_check(&table, &batch).result, PRODUCER_ACCEPTED);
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
    CHECK_INT(table.txns.open_count, 1);
    CHECK_INT(mark(7, 1, 0), PRODUCER_ACCEPTED);
    CHECK_INT(table.txns.open_count, 0);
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
}

/* PRD-9 */
TEST(producer_txns, keep_their_producer_while_open)
{
    begin();
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(mark(8, 0, 1), PRODUCER_ACCEPTED);
    producers_apply_clock(&table, EXPIRY_MS + 2, table.offset_end + 1);
    for (int64_t id = 10; id < 20; id++) {
        CHECK_INT(offer(id, 0, 0, -1), PRODUCER_ACCEPTED);
        producers_commit(&table, table.offset_end);
    }
    CHECK_INT(offer(7, 0, 1, 0), PRODUCER_ACCEPTED);
    /* A forgotten producer continues anywhere, and an overtaken batch does not count as written. */
    CHECK_INT(offer(8, 0, 5, 2), PRODUCER_ACCEPTED);
    CHECK_INT(offer(8, 0, 4, 2), PRODUCER_GAP);
}

TEST(producer_txns, wait_while_too_many_are_open)
{
    enum { LATE = STATE_TRANSACTIONS_MAX };
    static struct producer_row rows[LATE + 2];
    static int32_t heads[LATE + 2];
    begin();
    producers_move_rows(&table, rows, heads, LATE + 2);
    for (int64_t id = 0; id < LATE; id++) {
        CHECK_INT(offer(id, 0, 0, 1), PRODUCER_ACCEPTED);
    }
    CHECK_INT(table.txns.open_count, 2048);
    CHECK_INT(offer(LATE, 0, 0, 1), PRODUCER_FULL);
    CHECK_INT(offer(LATE + 1, 0, 0, -1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(7, 0, 1, 0), PRODUCER_ACCEPTED);
    CHECK_INT(mark(7, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(LATE, 0, 0, 1), PRODUCER_ACCEPTED);
}

TEST(producer_txns, decode_only_what_they_would_encode)
{
    uint8_t data[512];
    uint8_t again[sizeof data];
    begin();
    CHECK_INT(offer(7, 0, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(mark(8, 0, 1), PRODUCER_ACCEPTED);
    CHECK_INT(offer(9, 0, 0, -1), PRODUCER_ACCEPTED);
    size_t count = producers_encoded_bytes(&table);
    producers_encode(&table, (struct bytes_mut){data, count});
    for (size_t bit = 0; bit < 8 * count; bit++) {
        data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        if (producers_decode(&table, (struct bytes){data, count}) == PYR_OK) {
            producers_encode(&table, (struct bytes_mut){again, count});
            CHECK(memcmp(data, again, count) == 0);
        }
        data[bit / 8] ^= (uint8_t)(1U << (bit % 8));
    }
    CHECK_INT(producers_decode(&table, (struct bytes){data, count}), PYR_OK);
    CHECK_INT(table.txns.oldest.raw, 1);
}
