/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests txn/transaction.c and txn/table.c. Every state passes through its record.
 */
#include <stdio.h>
#include <stdlib.h>

#include "io/testing.h"
#include "lib/io_case.h"
#include "record/batch.h"
#include "txn/table.h"

enum { LOG_BYTES = 1 << 20, TIMEOUT_MS = 5000, FIRST = 100, LAST_EPOCH = INT16_MAX - 1 };

/* How far the follower's monotonic clock is ahead of the leader's. */
#define SKEW_NS (1000000 * NS_PER_S)

/* A partition with a leader and a follower. */
struct fixture {
    struct io *io;
    struct txn_table leader;
    struct txn_table follower;
    struct txn_request request; /* The defaults of all requests. */
    struct txn_decision last;
    uint64_t now_ns;
    int64_t log_end;
    size_t log_bytes;
    uint8_t log[LOG_BYTES]; /* The uncommitted batches. */
    struct wire_txn_partition wanted[WIRE_TXN_PARTITIONS_MAX];
    struct wire_txn_partition scratch[2 * WIRE_TXN_PARTITIONS_MAX];
};

static enum pyr_err append(void *ctx, struct bytes_mut batch, int64_t *ret_end)
{
    struct fixture *test = ctx;

    CHECK(test->log_bytes + batch.count <= LOG_BYTES);
    batch_set_offset_and_epoch(batch, test->log_end, 1);
    memcpy(test->log + test->log_bytes, batch.data, batch.count);
    test->log_bytes += batch.count;
    *ret_end = ++test->log_end;
    return PYR_OK;
}

static void commit_log(struct fixture *test)
{
    const struct bytes batches = {test->log, test->log_bytes};

    CHECK_INT(txn_table_apply(&test->leader, batches, test->now_ns, nullptr), PYR_OK);
    CHECK_INT(txn_table_apply(&test->follower, batches, test->now_ns + SKEW_NS, nullptr), PYR_OK);
    test->log_bytes = 0;
}

static struct txn latest(const struct fixture *test)
{
    return txn_table_latest(&test->leader, test->request.args.id);
}

static void store(struct fixture *test, const struct txn *txn)
{
    CHECK_INT(txn_table_write(&test->leader, txn, 1, append, test), PYR_OK);
}

static enum txn_result run(struct fixture *test,
                           enum txn_action action,
                           int64_t producer,
                           int epoch)
{
    const struct txn txn = latest(test);
    struct txn_request request = test->request;

    request.action = action;
    request.args.producer = producer;
    request.args.epoch = epoch;
    request.now_ms = txn_table_now_ms(&test->leader, test->now_ns);
    request.expiry_clock_ms = request.now_ms;
    test->last = txn_decide(&txn, &request);
    test->request.spare_producer += test->last.uses_spare;
    if (test->last.is_changed) {
        store(test, &test->last.next);
    }
    CHECK(test->last.epoch <= LAST_EPOCH); /* TXC-2 */
    return test->last.result;
}

static enum txn_result end(struct fixture *test, bool is_commit, int epoch)
{
    test->request.args.is_commit = is_commit;
    return run(test, TXN_ACTION_END, FIRST, epoch);
}

static void complete(struct fixture *test)
{
    CHECK_INT(run(test, TXN_ACTION_COMPLETE, -1, -1), TXN_OK);
}

/* Return a fixture in which the producer FIRST has an ongoing transaction at @epoch. */
static struct fixture *fixture_create(bool is_v2, int16_t epoch)
{
    struct fixture *test = calloc(1, sizeof *test);

    test->io = case_io();
    txn_table_init(&test->leader, test->io, 1);
    txn_table_init(&test->follower, test->io, 2);
    test->request = (struct txn_request){.timeout_ms_max = 3600000,
                                         .spare_producer = FIRST,
                                         .scratch = test->scratch};
    test->request.args = (struct wire_txn){.id = bytes_of_text("job"),
                                           .client = bytes_of_text("app@host"),
                                           .txn_timeout_ms = TIMEOUT_MS,
                                           .is_v2 = is_v2,
                                           .partitions = test->wanted,
                                           .partition_count = 1};
    CHECK_INT(run(test, TXN_ACTION_ADD, -1, 0), TXN_WRONG_PRODUCER);
    CHECK_INT(run(test, TXN_ACTION_INIT, -1, -1), TXN_OK);
    CHECK(test->last.producer == FIRST && test->last.epoch == 0);
    CHECK_INT(end(test, true, 0), TXN_INVALID_STATE);

    struct txn txn = latest(test);
    txn.epoch = epoch;
    store(test, &txn);
    CHECK_INT(run(test, TXN_ACTION_VERIFY, FIRST, epoch), TXN_NOT_ADDED);
    CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, epoch), TXN_OK);
    CHECK_INT(run(test, TXN_ACTION_VERIFY, FIRST, epoch), TXN_OK);
    return test;
}

static void fixture_destroy(struct fixture *test)
{
    txn_table_reset(&test->leader, 0);
    txn_table_reset(&test->follower, 0);
    io_destroy(test->io);
    free(test);
}

/* TXC-1 */
TEST(txn, prepared_outcome_is_final)
{
    for (int round = 0; round < 4; round++) {
        bool is_commit = round % 2 == 0;
        int next_epoch = round / 2; /* Only version 2 raises the epoch. */
        struct fixture *test = fixture_create(next_epoch == 1, 0);
        CHECK_INT(end(test, is_commit, 0), TXN_OK);
        CHECK_INT(end(test, is_commit, 0), TXN_OK);
        CHECK_INT(end(test, !is_commit, 0), TXN_INVALID_STATE);
        CHECK_INT(run(test, TXN_ACTION_ABORT, -1, -1), is_commit ? TXN_INVALID_STATE : TXN_OK);
        CHECK_INT(run(test, TXN_ACTION_INIT, -1, -1), TXN_CONCURRENT);
        CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, next_epoch), TXN_CONCURRENT);
        complete(test);
        CHECK_INT(end(test, !is_commit, 0), TXN_INVALID_STATE);
        CHECK_INT(end(test, is_commit, 0), TXN_OK);
        CHECK_INT(test->last.epoch, next_epoch);
        CHECK_INT(run(test, TXN_ACTION_VERIFY, FIRST, next_epoch), TXN_NOT_ADDED);
        CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, next_epoch), TXN_OK);
        CHECK_INT(latest(test).number, 2);
        fixture_destroy(test);
    }
}

TEST(txn, v2_fences_late_requests)
{
    struct fixture *test = fixture_create(true, 0);

    CHECK_INT(end(test, true, 0), TXN_OK);
    complete(test);
    CHECK_INT(end(test, false, 1), TXN_OK); /* Even an empty abort raises the epoch. */
    complete(test);
    CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, 1), TXN_FENCED);
    CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, 2), TXN_OK);
    CHECK_INT(end(test, false, 1), TXN_FENCED);
    CHECK_INT(run(test, TXN_ACTION_INIT, FIRST, 1), TXN_FENCED);
    CHECK_INT(latest(test).state, TXN_ONGOING);
    fixture_destroy(test);
}

TEST(txn, old_connection_cannot_end_a_transaction)
{
    struct fixture *test = fixture_create(false, 0);

    test->request.connection = (struct txn_connection){1, 20};
    CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, 0), TXN_OK);
    test->request.connection = (struct txn_connection){1, 10};
    CHECK_INT(end(test, true, 0), TXN_OLD_CONNECTION);
    test->request.connection = (struct txn_connection){2, 10}; /* Another node has another clock. */
    CHECK_INT(end(test, true, 0), TXN_OK);
    fixture_destroy(test);
}

TEST(txn, new_producer_fences_the_old_one)
{
    struct fixture *test = fixture_create(true, 0);

    CHECK_INT(run(test, TXN_ACTION_INIT, -1, -1), TXN_CONCURRENT);
    CHECK(latest(test).state == TXN_PREPARE_ABORT && latest(test).epoch == 1);
    complete(test);
    CHECK_INT(end(test, false, 0), TXN_FENCED);
    CHECK_INT(run(test, TXN_ACTION_INIT, FIRST, 0), TXN_FENCED);
    CHECK_INT(run(test, TXN_ACTION_INIT, -1, -1), TXN_OK);
    for (int attempt = 0; attempt < 2; attempt++) {
        CHECK_INT(run(test, TXN_ACTION_INIT, FIRST, 2), TXN_OK);
        CHECK_INT(test->last.epoch, 3);
    }
    fixture_destroy(test);
}

TEST(txn, producer_recovers_from_a_timeout)
{
    struct fixture *test = fixture_create(true, 0);

    CHECK_INT(run(test, TXN_ACTION_TIME_OUT, -1, -1), TXN_OK);
    complete(test);
    CHECK_INT(end(test, true, 0), TXN_FENCED);
    CHECK_INT(end(test, false, 0), TXN_OK);
    CHECK_INT(run(test, TXN_ACTION_INIT, FIRST, 0), TXN_OK);
    CHECK_INT(test->last.epoch, 1);
    fixture_destroy(test);
}

TEST(txn, last_epoch_leads_to_a_new_producer_id)
{
    static const enum txn_action actions[] = {TXN_ACTION_END, TXN_ACTION_TIME_OUT, TXN_ACTION_INIT};

    for (size_t index = 0; index < sizeof actions / sizeof *actions; index++) {
        struct fixture *test = fixture_create(true, LAST_EPOCH);
        test->request.args.is_commit = false;
        test->request.spare_producer = -1;
        CHECK_INT(run(test, actions[index], FIRST, LAST_EPOCH), TXN_NEEDS_PRODUCER);
        test->request.spare_producer = FIRST + 1;
        (void)run(test, actions[index], FIRST, LAST_EPOCH);
        CHECK(latest(test).producer == FIRST && latest(test).epoch == INT16_MAX);
        CHECK_INT(run(test, TXN_ACTION_ADD, FIRST + 1, 0), TXN_CONCURRENT);
        complete(test);
        CHECK_INT(end(test, false, LAST_EPOCH), TXN_OK);
        CHECK(test->last.producer == FIRST + 1 && test->last.epoch == 0);
        CHECK_INT(run(test, TXN_ACTION_INIT, FIRST, LAST_EPOCH), TXN_OK);
        CHECK_INT(run(test, TXN_ACTION_ADD, FIRST + 1, 0), TXN_OK);
        fixture_destroy(test);
    }
}

TEST(txn, follower_has_the_same_deadlines)
{
    struct fixture *test = fixture_create(false, 0);
    struct txn_cursor cursor = {.order = TXN_ORDER_TIMEOUT};

    CHECK(!txn_table_next(&test->leader, &cursor)); /* Nothing is committed. */
    test->now_ns += NS_PER_S;
    test->wanted[0].log.value[0] = 1;
    CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, 0), TXN_OK);
    commit_log(test);
    CHECK(txn_table_next(&test->follower, &cursor));
    CHECK_INT(cursor.position - txn_table_now_ms(&test->follower, test->now_ns + SKEW_NS),
              TIMEOUT_MS - 1000);
    CHECK(cursor.txn.partition_count == 2 &&
          bytes_equal(cursor.txn.client, test->request.args.client));

    CHECK_INT(end(test, true, 0), TXN_OK);
    commit_log(test);
    CHECK(txn_table_next(&test->follower, &(struct txn_cursor){.order = TXN_ORDER_PREPARED}));
    complete(test);
    commit_log(test);
    cursor = (struct txn_cursor){.order = TXN_ORDER_EXPIRY};
    CHECK(txn_table_next(&test->follower, &cursor) && cursor.position == 1000 + TXN_IDLE_MS);
    CHECK_INT(run(test, TXN_ACTION_DELETE, -1, -1), TXN_OK);
    CHECK_INT(run(test, TXN_ACTION_ABORT, -1, -1), TXN_NOT_FOUND);
    commit_log(test);
    CHECK_INT(test->leader.rows.count + test->leader.index.count + test->leader.pending.count, 0);
    CHECK_INT(test->leader.open_count, 0);
    fixture_destroy(test);
}

TEST(txn, limits_partitions_and_timeout)
{
    struct fixture *test = fixture_create(false, 0);

    for (uint32_t index = 0; index < WIRE_TXN_PARTITIONS_MAX; index++) {
        memcpy(test->wanted[index].log.value, &index, sizeof index);
    }
    test->request.args.partition_count = WIRE_TXN_PARTITIONS_MAX;
    CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, 0), TXN_OK);
    CHECK_INT(run(test, TXN_ACTION_VERIFY, FIRST, 0), TXN_OK);
    test->wanted[0].log.value[LOG_ID_BYTES - 1] = 1;
    CHECK_INT(run(test, TXN_ACTION_ADD, FIRST, 0), TXN_TOO_LARGE);
    test->request.args.txn_timeout_ms = (int32_t)test->request.timeout_ms_max + 1;
    CHECK_INT(run(test, TXN_ACTION_INIT, -1, -1), TXN_INVALID_TIMEOUT);
    CHECK_INT(end(test, true, 0), TXN_OK);
    fixture_destroy(test);
}

TEST(txn, keeps_a_remainder_apart_from_an_id_of_the_same_name)
{
    struct fixture *test = fixture_create(false, 0);
    const struct bytes id = test->request.args.id;
    struct txn_cursor cursor = {.order = TXN_ORDER_REMAINDERS};

    commit_log(test);
    CHECK(!txn_table_has_remainder(&test->leader, id));
    struct txn remainder = latest(test);
    remainder.is_remainder = true;
    remainder.state = TXN_PREPARE_COMMIT;
    store(test, &remainder);
    CHECK(txn_table_remainder_is_pending(&test->leader, id));
    CHECK_INT(txn_table_pending_end(&test->leader, id), 0);
    commit_log(test);
    CHECK(txn_table_next(&test->follower, &cursor) && cursor.txn.is_remainder);
    CHECK(!txn_table_next(&test->follower, &cursor));

    store(test, &(struct txn){.id = id, .is_remainder = true, .producer = -1});
    CHECK(!txn_table_has_remainder(&test->leader, id));
    commit_log(test);
    CHECK_INT(txn_table_committed(&test->follower, id).state, TXN_ONGOING);
    fixture_destroy(test);
}

/* TXC-3: if the leader has no memory to track a record, it decides nothing until that commits. */
TEST(txn, waits_for_an_untracked_record)
{
    struct fixture *test = fixture_create(false, 0);

    commit_log(test);
    io_testing_fail_allocation(test->io, 2);
    CHECK_INT(end(test, true, 0), TXN_OK);
    CHECK(!txn_table_is_current(&test->leader));
    CHECK_INT(txn_table_pending_end(&test->leader, test->request.args.id), test->log_end);
    commit_log(test);
    CHECK_INT(latest(test).state, TXN_PREPARE_COMMIT);
    fixture_destroy(test);
}
