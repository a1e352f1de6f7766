/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests idempotent producers, fencing tokens, conditional appends and receipts on three replicas,
 * across truncation, failover and restart.
 *
 * Covers partition/replica/append.c and partition/replica/snapshot.c.
 */
#include <errno.h>
#include <inttypes.h>

#include "fault/replica_case.h"
#include "io/full_io.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/replica/transactions.h"
#include "partition/shard/internal.h"
#include "record/builder.h"

enum { VALUE_BYTES = 700, NO = CONDITION_NONE };

/* Parameters of an append request. */
struct ask {
    int64_t id; /* Producer id, or PRODUCER_NO_ID. */
    int32_t sequence;
    int32_t count;
    int64_t token;
    int64_t expected_end;
};

static struct ask make_request(int64_t id, int32_t sequence, int32_t count)
{
    return (struct ask){id, sequence, count, NO, NO};
}

/* Submit @ask to replica @number once. */
static enum pyr_err try_append(int number,
                               const struct ask *ask,
                               struct replica_response *ret_response)
{
    uint8_t data[VALUE_BYTES] = {0};
    struct replica *replica = trio.nodes[number].replica;
    struct bytes_mut space;
    size_t space_bytes = (size_t)ask->count * (VALUE_BYTES + 20) + 100;
    enum pyr_err err = replica_reserve(replica, space_bytes, &space, nullptr);
    if (err != PYR_OK) {
        return err;
    }
    struct builder builder;
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    const struct record record = {.timestamp = 5, .value = {data, sizeof data}};
    builder_init(&builder, space);
    for (int32_t index = 0; index < ask->count; index++) {
        assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    }
    if (ask->id != PRODUCER_NO_ID) {
        stamp.producer_id = ask->id;
        stamp.producer_epoch = 0;
        stamp.base_sequence = ask->sequence;
    }
    size_t bytes = builder_seal(&builder, &stamp).count;
    const struct replica_request request = {.token = ask->token,
                                            .expected_end = ask->expected_end,
                                            .is_strict = true};
    err = replica_append_if(replica, (struct bytes){space.data, bytes}, &request, ret_response,
                            nullptr);
    replica_unreserve(replica);
    return err;
}

/* Submit @ask, retrying on PYR_ERR_BUSY. */
static struct replica_response ask(int number, struct ask ask)
{
    struct replica_response response = {0};
    enum pyr_err err = try_append(number, &ask, &response);
    for (int round = 0; err == PYR_ERR_BUSY && round < GROUP_TICKS_MAX; round++) {
        trio_tick();
        err = try_append(number, &ask, &response);
    }
    CHECK_INT(err, PYR_OK);
    return response;
}

static struct replica_response raise_token(int number, int64_t token)
{
    struct replica_response response = {0};
    enum pyr_err err = PYR_ERR_BUSY;
    for (int round = 0; err == PYR_ERR_BUSY && round < GROUP_TICKS_MAX; round++) {
        err = replica_raise_token(trio.nodes[number].replica, token, &response, nullptr);
        trio_tick();
    }
    CHECK_INT(err, PYR_OK);
    return response;
}

static enum replica_commit_status status_of(int number, const struct replica_response *response)
{
    return replica_response_status(trio.nodes[number].replica, response);
}

static void await_status(int number,
                         const struct replica_response *response,
                         enum replica_commit_status wanted)
{
    for (int round = 0; round < 2000 && status_of(number, response) == COMMIT_STATUS_PENDING;
         round++) {
        trio_tick();
    }
    CHECK_INT(status_of(number, response), wanted);
}

/* FOL-1: once everything is committed, each replica's state machine must equal a plain replay of
 * its log. */
static void check_state_machines(void)
{
    trio_await_sync();
    trio_check_equal();
    for (int number = 0; number < REPLICAS; number++) {
        const struct test_replica *node = &trio.nodes[number];
        if (!node->replica) {
            continue;
        }
        size_t count = 0;
        uint8_t *data = trio_read(number, &count);
        struct partition_state plain;
        partition_state_init(&plain, node->fixture.io);
        partition_state_start(&plain, 0, INT64_MAX);
        for (size_t at = 0; at < count;) {
            struct batch_header header;
            struct bytes rest = {data + at, count - at};
            assert_int_equal(batch_header_read(rest, &header, nullptr), PYR_OK);
            partition_state_append(&plain, rest, &header);
            at += header.bytes;
        }
        const struct partition_state *state = replica_partition_state(node->replica);
        CHECK(state->is_known);
        CHECK(state->is_known && partition_state_equal(state, &plain));
        partition_state_clear(&plain);
        free(data);
    }
}

/* Isolate the leader and return the new one. */
static int fail_over(int old)
{
    trio.nodes[old].is_isolated = true;
    int new = trio_await_leader();
    CHECK(new != old);
    return new;
}

/* -- Retries -- */

/* PRD-1: a retry sent to a new leader gets the offsets of the original append. */
TEST(replica_validate, keeps_the_offsets_of_a_retry_over_a_failover)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica_response first = ask(leader, make_request(7, 0, 3));
    struct replica_response second = ask(leader, make_request(7, 3, 2));
    CHECK_INT(first.result, REPLICA_APPENDED);
    CHECK_INT(second.result, REPLICA_APPENDED);
    CHECK_INT(second.proposal.offset, first.proposal.offset_end);
    trio_await_sync();

    int new = fail_over(leader);
    struct replica_response again = ask(new, make_request(7, 0, 3));
    struct replica_response next = ask(new, make_request(7, 5, 1));

    CHECK_INT(again.result, REPLICA_REPEATED);
    CHECK_INT(again.proposal.offset, first.proposal.offset);
    CHECK_INT(again.proposal.offset_end, first.proposal.offset_end);
    CHECK_INT(again.proposal.epoch, first.proposal.epoch);
    CHECK_INT(status_of(new, &again), COMMIT_STATUS_COMMITTED);
    CHECK_INT(next.result, REPLICA_APPENDED);
    trio.nodes[leader].is_isolated = false;
    check_state_machines();
    trio_deinit();
}

/* A retry of a truncated batch is appended again, and the old leader forgets the original. */
TEST(replica_validate, appends_retry_of_truncated_batch)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    (void)ask(leader, make_request(7, 0, 1));
    trio_await_sync();
    trio.nodes[leader].is_isolated = true;
    struct replica_response lost = ask(leader, make_request(7, 1, 2));
    struct replica_response repeated = ask(leader, make_request(7, 1, 2));
    CHECK_INT(lost.result, REPLICA_APPENDED);
    CHECK_INT(repeated.result, REPLICA_REPEATED);
    CHECK_INT(status_of(leader, &repeated), COMMIT_STATUS_PENDING); /* PRD-4 */

    int new = trio_await_leader();
    struct replica_response again = ask(new, make_request(7, 1, 2));
    CHECK_INT(again.result, REPLICA_APPENDED);
    trio.nodes[leader].is_isolated = false;
    check_state_machines();

    CHECK_INT(status_of(leader, &lost), COMMIT_STATUS_LOST);
    CHECK_INT(status_of(leader, &repeated), COMMIT_STATUS_LOST);
    CHECK_INT(status_of(new, &again), COMMIT_STATUS_COMMITTED);
    trio_deinit();
}

/* A duplicate must not be acknowledged before the original is committed. */
TEST(replica_validate, duplicate_waits_for_commit)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica_response first = ask(leader, make_request(7, 0, 1));
    struct replica_response again = ask(leader, make_request(7, 0, 1));

    CHECK_INT(again.result, REPLICA_REPEATED);
    CHECK_INT(status_of(leader, &first), COMMIT_STATUS_PENDING);
    CHECK_INT(status_of(leader, &again), COMMIT_STATUS_PENDING);
    await_status(leader, &again, COMMIT_STATUS_COMMITTED);
    CHECK_INT(status_of(leader, &first), COMMIT_STATUS_COMMITTED);
    trio_deinit();
}

/* A sequence gap is rejected, but only after a read barrier, because a newer leader might have the
 * missing batch. */
TEST(replica_validate, rejects_sequence_gap_after_barrier)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    (void)ask(leader, make_request(7, 0, 1));
    trio_await_sync();
    int64_t end = trio.nodes[leader].log->offset_end;

    struct replica_response gap = ask(leader, make_request(7, 2, 1));
    CHECK_INT(gap.result, REPLICA_GAP);
    CHECK_INT(status_of(leader, &gap), COMMIT_STATUS_PENDING);
    CHECK_INT(trio.nodes[leader].log->offset_end, end);
    await_status(leader, &gap, COMMIT_STATUS_COMMITTED);

    int new = fail_over(leader);
    (void)ask(new, make_request(7, 1, 1));
    gap = (struct replica_response){0};
    const struct ask late = make_request(7, 2, 1);
    /* The old leader does not know that it was deposed. */
    enum pyr_err err = try_append(leader, &late, &gap);
    if (err == PYR_OK) {
        CHECK_INT(gap.result, REPLICA_GAP);
        CHECK(status_of(leader, &gap) != COMMIT_STATUS_COMMITTED);
        trio.nodes[leader].is_isolated = false;
        trio_await_sync();
        CHECK_INT(status_of(leader, &gap), COMMIT_STATUS_LOST);
    }
    trio.nodes[leader].is_isolated = false;
    check_state_machines();
    trio_deinit();
}

/* -- Conditions -- */

/* CND-1, CND-2: a failed condition consumes its sequence numbers. A retry gets the same rejection,
 * even after a failover. */
TEST(replica_validate, refuses_again_after_a_failover)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica_response first = ask(leader, make_request(7, 0, 2));
    struct ask late = make_request(7, 2, 3);
    late.expected_end = first.proposal.offset;
    struct replica_response refused = ask(leader, late);
    CHECK_INT(refused.result, REPLICA_REFUSED);
    CHECK_INT(refused.reason, CONDITION_END);
    CHECK_INT(refused.proposal.offset_end - refused.proposal.offset, 1);
    CHECK_INT(status_of(leader, &refused), COMMIT_STATUS_PENDING);
    trio_await_sync();
    CHECK_INT(status_of(leader, &refused), COMMIT_STATUS_COMMITTED);

    int new = fail_over(leader);
    late.expected_end = NO; /* The retry would now pass. */
    struct replica_response again = ask(new, late);
    struct ask good = make_request(7, 5, 1);
    good.expected_end = first.proposal.offset_end; /* Only control batches follow it. */
    struct replica_response next = ask(new, good);

    CHECK_INT(again.result, REPLICA_REFUSED);
    CHECK_INT(again.reason, CONDITION_END);
    CHECK_INT(again.proposal.offset, refused.proposal.offset);
    CHECK_INT(again.proposal.epoch, refused.proposal.epoch);
    CHECK_INT(next.result, REPLICA_APPENDED);
    trio.nodes[leader].is_isolated = false;
    check_state_machines();
    trio_deinit();
}

/* Without a producer id, a rejection writes nothing. It is reported once the state that caused it
 * is committed. */
TEST(replica_validate, rejection_without_producer_writes_nothing)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica_response first = ask(leader, make_request(PRODUCER_NO_ID, 0, 1));
    struct ask late = make_request(PRODUCER_NO_ID, 0, 1);
    late.expected_end = first.proposal.offset;
    int64_t end = trio.nodes[leader].log->offset_end;

    struct replica_response refused = ask(leader, late);
    late.expected_end = first.proposal.offset_end;
    struct replica_response good = ask(leader, late);

    CHECK_INT(refused.result, REPLICA_REFUSED);
    CHECK_INT(refused.proposal.offset, -1);
    CHECK_INT(refused.depends_on.offset_end, end);
    CHECK_INT(good.result, REPLICA_APPENDED);
    CHECK_INT(good.proposal.offset, end);
    CHECK_INT(status_of(leader, &refused), COMMIT_STATUS_PENDING);
    await_status(leader, &refused, COMMIT_STATUS_COMMITTED);
    check_state_machines();
    trio_deinit();
}

/* An old fencing token is rejected even after a failover. */
TEST(replica_validate, fences_by_tokens)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica_response raised = raise_token(leader, 5);
    CHECK_INT(raised.result, REPLICA_APPENDED);
    await_status(leader, &raised, COMMIT_STATUS_COMMITTED);
    trio_await_sync();

    int new = fail_over(leader);
    struct ask old = make_request(PRODUCER_NO_ID, 0, 1);
    struct ask produced = make_request(9, 0, 1);
    old.token = 4;
    produced.token = 4;
    struct replica_response fenced = ask(new, old);
    struct replica_response produced_fenced = ask(new, produced);
    old.token = 5;
    struct replica_response good = ask(new, old);

    CHECK_INT(fenced.result, REPLICA_REFUSED);
    CHECK_INT(fenced.reason, CONDITION_TOKEN);
    CHECK_INT(produced_fenced.result, REPLICA_REFUSED);
    CHECK_INT(produced_fenced.reason, CONDITION_TOKEN);
    CHECK_INT(good.result, REPLICA_APPENDED);
    CHECK_INT(raise_token(new, 4).result, REPLICA_REFUSED);
    CHECK_INT(raise_token(new, 5).result, REPLICA_REPEATED);
    CHECK_INT(raise_token(new, 6).result, REPLICA_APPENDED);
    CHECK_INT(ask(new, old).result, REPLICA_REFUSED);
    trio.nodes[leader].is_isolated = false;
    check_state_machines();
    trio_deinit();
}

/* A new leader validates no append until its epoch start batch is committed. Malformed requests are
 * rejected. */
TEST(replica_validate, waits_for_epoch_start_commit)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica *replica = trio.nodes[leader].replica;
    struct replica_response response;
    const struct ask wanted = make_request(7, 0, 1);
    CHECK(trio.nodes[leader].log->offset_committed <=
          replica_consensus(replica)->leadership.epoch_start);
    CHECK_INT(try_append(leader, &wanted, &response), PYR_ERR_BUSY);
    CHECK_INT(replica_raise_token(replica, 1, &response, nullptr), PYR_ERR_BUSY);
    trio_await_sync();

    CHECK_INT(try_append((leader + 1) % REPLICAS, &wanted, &response), PYR_ERR_NOT_LEADER);
    struct ask bad = wanted;
    bad.token = -2;
    CHECK_INT(try_append(leader, &bad, &response), PYR_ERR_INVALID);
    bad = make_request(7, -1, 1);
    CHECK_INT(try_append(leader, &bad, &response), PYR_ERR_INVALID);
    CHECK_INT(replica_raise_token(replica, -1, &response, nullptr), PYR_ERR_INVALID);
    struct bytes_mut space;
    assert_int_equal(replica_reserve(replica, 100, &space, nullptr), PYR_OK);
    memset(space.data, 0, 100);
    const struct replica_request any = {.token = NO, .expected_end = NO};
    CHECK(replica_append_if(replica, (struct bytes){space.data, 100}, &any, &response, nullptr) !=
          PYR_OK);
    CHECK_INT(replica_raise_token(replica, 1, &response, nullptr), PYR_ERR_BUSY);
    replica_unreserve(replica);
    check_state_machines();
    trio_deinit();
}

/* -- Receipts -- */

/* A receipt counts the replicas that the leader currently knows to have the batch. */
TEST(replica_validate, gives_receipts)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct replica_response response = ask(leader, make_request(7, 0, 1));
    struct replica *replica = trio.nodes[leader].replica;
    struct replica_receipt receipt;
    CHECK_INT(replica_receipt(replica, &response.proposal, &receipt, nullptr), PYR_OK);
    CHECK_INT(receipt.copies, 0); /* Not yet synced, even on the leader. */
    await_status(leader, &response, COMMIT_STATUS_COMMITTED);
    CHECK_INT(replica_receipt(replica, &response.proposal, &receipt, nullptr), PYR_OK);
    CHECK(receipt.copies >= 2);
    CHECK_INT(receipt.replicas_durable, receipt.copies);
    trio_await_sync();
    trio_run(50);

    CHECK_INT(replica_receipt(replica, &response.proposal, &receipt, nullptr), PYR_OK);
    CHECK_INT(receipt.copies, REPLICAS);
    CHECK_INT(receipt.epoch, response.proposal.epoch);
    CHECK_INT(receipt.offset, response.proposal.offset);
    trio.nodes[leader].log->options.policy = PARTITION_POLICY_BATCH;
    CHECK_INT(replica_receipt(replica, &response.proposal, &receipt, nullptr), PYR_OK);
    CHECK_INT(receipt.copies, REPLICAS);
    CHECK_INT(receipt.replicas_durable, REPLICAS);
    struct replica_proposal other = response.proposal;
    other.epoch++;
    CHECK_INT(replica_receipt(replica, &other, &receipt, nullptr), PYR_ERR_NOT_FOUND);
    CHECK_INT(replica_receipt(trio.nodes[(leader + 1) % REPLICAS].replica, &response.proposal,
                              &receipt, nullptr),
              PYR_ERR_NOT_LEADER);
    trio_deinit();
}

/* -- Restarts -- */

/* Append @batches batches for each of two producers, starting at @sequence. Return the last one's
 * position. */
static struct replica_proposal fill(int leader, int32_t sequence, int batches)
{
    struct replica_response response = {0};
    for (int batch = 0; batch < batches; batch++) {
        (void)ask(leader, make_request(7, sequence + batch, 1));
        response = ask(leader, make_request(8, sequence + batch, 1));
        if (batch % 8 == 0) {
            trio_await_sync();
        }
    }
    trio_await_sync();
    return response.proposal;
}

static void restart(int number, bool is_crash)
{
    trio_stop(number, is_crash);
    trio_start(number);
}

static uint64_t snapshots(int number)
{
    return replica_counts(trio.nodes[number].replica)->snapshots_loaded;
}

/* Recovery rebuilds the same state from the snapshot, the segments and the WAL. */
TEST(replica_validate, recovers_state_after_crash)
{
    trio_init(2, 128 << 10);
    trio.state_save_bytes = 40 << 10;
    for (int number = 0; number < REPLICAS; number++) {
        restart(number, true);
    }
    struct replica_proposal last = fill(trio_await_leader(), 0, 150);
    for (int number = 0; number < REPLICAS; number++) {
        CHECK(replica_counts(trio.nodes[number].replica)->snapshots_saved > 0);
        CHECK_INT(replica_counts(trio.nodes[number].replica)->state_builds, 1);
        restart(number, true);
        CHECK_INT(snapshots(number), 1);
    }
    check_state_machines();

    struct replica_response again = ask(trio_await_leader(), make_request(8, 149, 1));
    CHECK_INT(again.result, REPLICA_REPEATED);
    CHECK_INT(again.proposal.offset, last.offset);
    CHECK_INT(ask(trio_leader(), make_request(7, 150, 1)).result, REPLICA_APPENDED);
    CHECK_INT(ask(trio_leader(), make_request(8, 100, 1)).result, REPLICA_OLD);
    check_state_machines();
    trio_deinit();
}

static void path_of(int number, const char *name, char *path)
{
    char dir[PATH_BYTES_MAX];
    dir_path(&trio.nodes[number].fixture.dir, "replica-0", dir);
    segment_path_join(path, dir, name);
}

/* Corrupt one byte of replica @number's file @name. */
static void corrupt_snapshot(int number, const char *name)
{
    struct io *io = trio.nodes[number].fixture.io;
    struct io_file *file = nullptr;
    char path[PATH_BYTES_MAX];
    uint8_t byte = 0;
    size_t count = 0;
    path_of(number, name, path);
    assert_int_equal(io_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file), 0);
    assert_int_equal(io_read_whole(io, file, (struct bytes_mut){&byte, 1}, 30, &count), 0);
    byte ^= 1;
    assert_int_equal(io_write_whole(io, file, (struct bytes){&byte, 1}, 30, true), 0);
    io_close(io, file);
}

/* A clean shutdown writes a snapshot. A corrupt or missing snapshot only makes recovery slower. */
TEST(replica_validate, recovers_without_snapshot)
{
    trio_init(2, 128 << 10);
    trio_stop_snapshots();
    (void)fill(trio_await_leader(), 0, 120);
    trio.state_save_bytes = 1 << 10;
    for (int number = 0; number < REPLICAS; number++) {
        restart(number, true); /* No snapshot exists yet, so the whole log is replayed. */
        CHECK_INT(snapshots(number), 0);
    }
    check_state_machines();
    (void)fill(trio_await_leader(), 120, 20);
    for (int number = 0; number < REPLICAS; number++) {
        restart(number, false);
        CHECK_INT(snapshots(number), 1);
    }
    check_state_machines();

    corrupt_snapshot(0, SNAPSHOT_FILE_NAME);
    corrupt_snapshot(0, SNAPSHOT_FILE_NAME ".copy");
    restart(0, true);
    CHECK_INT(snapshots(0), 0);
    char path[PATH_BYTES_MAX];
    path_of(1, SNAPSHOT_FILE_NAME ".copy", path);
    assert_int_equal(io_remove(trio.nodes[1].fixture.io, path), 0);
    path_of(1, SNAPSHOT_FILE_NAME, path);
    assert_int_equal(io_remove(trio.nodes[1].fixture.io, path), 0);
    *strrchr(path, '/') = '\0';
    /* Otherwise the crash could undo the removal. */
    assert_int_equal(io_sync_dir(trio.nodes[1].fixture.io, path), 0);
    restart(1, true);
    CHECK_INT(snapshots(1), 0);
    check_state_machines();
    CHECK_INT(ask(trio_await_leader(), make_request(8, 139, 1)).result, REPLICA_REPEATED);
    trio_deinit();
}

/* A snapshot that counted as missing would mark a log whose start was deleted as corrupt. */
TEST(replica_validate, waits_for_a_descriptor_to_read_the_snapshot)
{
    trio_init(2, 128 << 10);
    (void)fill(trio_await_leader(), 0, 20);
    trio.state_save_bytes = 1 << 10;
    for (int number = 0; number < 2 * REPLICAS; number++) {
        restart(number % REPLICAS, false);
    }
    int leader = trio_await_leader();
    uint64_t loaded = snapshots(leader);
    CHECK_INT(loaded, 1);
    sim_fault_add(
        trio.nodes[leader].fixture.sim,
        &(struct sim_fault){.kind = SIM_OPEN, .name = SNAPSHOT_FILE_NAME, .error = EMFILE});
    partition_state_clear(&trio.nodes[leader].replica->state);

    struct replica_response response;
    const struct ask again = make_request(8, 19, 1);
    for (int round = 0; round < GROUP_TICKS_MAX && try_append(leader, &again, &response) != PYR_OK;
         round++) {
        trio_tick();
    }
    CHECK_INT(ask(leader, again).result, REPLICA_REPEATED);
    CHECK_INT(snapshots(leader), loaded + 1);
    trio_deinit();
}

/* FOL-2, FOL-3: a snapshot contains no uncommitted state, and is not applied to a log that has
 * diverged from it. */
TEST(replica_validate, snapshot_excludes_uncommitted_state)
{
    trio_init(2, 0);
    trio.state_save_bytes = 2 << 10;
    for (int number = 0; number < REPLICAS; number++) {
        restart(number, true);
    }
    int leader = trio_await_leader();
    (void)fill(leader, 0, 4);
    trio.nodes[leader].is_isolated = true;
    uint64_t saves = replica_counts(trio.nodes[leader].replica)->snapshots_saved;
    for (int32_t sequence = 4; sequence < 14; sequence++) {
        CHECK_INT(ask(leader, make_request(7, sequence, 1)).result, REPLICA_APPENDED);
    }
    trio_run(30);
    CHECK(replica_counts(trio.nodes[leader].replica)->snapshots_saved > saves);
    int new = trio_await_leader();
    struct replica_response other = ask(new, make_request(9, 0, 5));
    CHECK_INT(other.result, REPLICA_APPENDED);
    await_status(new, &other, COMMIT_STATUS_COMMITTED);

    restart(leader, true);
    check_state_machines();
    struct replica_response again = ask(trio_await_leader(), make_request(7, 4, 1));
    CHECK_INT(again.result, REPLICA_APPENDED);
    check_state_machines();
    trio_deinit();
}

/* The state machine is discarded when memory runs out or a truncation goes too deep. Until it is
 * rebuilt from the log, validated appends wait and plain appends continue. */
TEST(replica_validate, rebuilds_discarded_state)
{
    trio_init(2, 128 << 10);
    int leader = trio_await_leader();
    struct replica_proposal last = fill(leader, 0, 60);
    struct replica *replica = trio.nodes[leader].replica;
    struct replica_response response;
    const struct ask again = make_request(8, 59, 1);
    partition_state_clear(&replica->state);
    replica->state_retry_ns = UINT64_MAX;

    CHECK_INT(try_append(leader, &again, &response), PYR_ERR_BUSY);
    struct replica_proposal proposal;
    CHECK_INT(trio_append(leader, 1, &proposal), PYR_OK);
    trio_tick();
    replica->state_retry_ns = 0;
    response = ask(leader, again);

    CHECK_INT(response.result, REPLICA_REPEATED);
    CHECK_INT(response.proposal.offset, last.offset);
    CHECK_INT(replica_counts(replica)->state_builds, 2);
    check_state_machines();
    trio_deinit();
}

/* If an allocation fails while the state is rebuilt, nothing leaks and the next attempt
 * succeeds. */
TEST(replica_validate, rebuild_survives_allocation_failure)
{
    trio_init(2, 64 << 10);
    int leader = trio_await_leader();
    (void)fill(leader, 0, 60);
    struct replica *replica = trio.nodes[leader].replica;
    struct io *io = trio.nodes[leader].fixture.io;
    uint64_t failures = 0;
    bool is_over = false;
    for (uint64_t nth = 1; !is_over; nth++) {
        partition_state_clear(&replica->state);
        uint64_t live = io_testing_allocations_live(io);
        io_testing_fail_allocation(io, nth);
        uint64_t before = io_testing_allocations(io);
        replica_state_build(replica);
        is_over = io_testing_allocations(io) < before + nth;
        io_testing_fail_allocation(io, 0);
        if (!replica->state.is_known) {
            CHECK_INT(replica->state_failure, PYR_ERR_NO_MEMORY);
            CHECK_INT(io_testing_allocations_live(io), live);
            failures++;
            replica->state_retry_ns = 0;
            trio_tick();
        }
        CHECK(!is_over || replica->state.is_known);
    }
    CHECK(failures >= 3);
    check_state_machines();
    trio_deinit();
}

TEST(replica_validate, refuses_a_batch_of_another_size_than_its_header_says)
{
    const struct replica_request request = {.token = NO, .expected_end = NO};
    struct replica_response response;
    struct bytes_mut space;
    struct builder builder;
    trio_init(2, 0);
    struct replica *replica = trio.nodes[trio_await_leader()].replica;
    trio_await_sync();
    CHECK_INT(replica_reserve(replica, 200, &space, nullptr), PYR_OK);
    int64_t end = replica->partition->offset_end;
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    const struct bytes longer = {space.data,
                                 builder_seal(&builder, &BATCH_IDENTITY_NONE).count + 1};

    CHECK_INT(replica_append_if(replica, longer, &request, &response, nullptr), PYR_ERR_INVALID);

    replica_unreserve(replica);
    CHECK_INT(replica->partition->offset_end, end);
    trio_deinit();
}

/* The state needs memory to undo each uncommitted batch. */
TEST(replica_validate, appends_nothing_without_memory_for_the_state)
{
    struct replica_response response;
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct test_replica *node = &trio.nodes[leader];
    trio_await_sync();
    int refusals = 0;

    for (int32_t sequence = 0; sequence < 40; sequence++) {
        const struct ask next = make_request(8, sequence, 1);
        io_testing_fail_allocation(node->fixture.io, 1);
        enum pyr_err err = try_append(leader, &next, &response);
        io_testing_fail_allocation(node->fixture.io, 0);
        if (err != PYR_OK) {
            refusals += err == PYR_ERR_NO_MEMORY;
            response = ask(leader, next);
        }
        CHECK_INT(response.result, REPLICA_APPENDED);
    }

    CHECK(refusals > 0);
    check_state_machines();
    trio_deinit();
}

static void skip_hours(uint64_t hours)
{
    for (int number = 0; number < REPLICAS; number++) {
        sim_suspend(trio.nodes[number].fixture.sim, hours * 3600 * 1000000000);
    }
}

/* The first attempt to append the expiry finds the queue of unsynced appends full. */
TEST(replica_validate, expires_only_the_idle_producer)
{
    trio_init(2, 0);
    int leader = trio_await_leader();
    struct test_replica *node = &trio.nodes[leader];
    const struct producer_table *table = &node->replica->state.producers.table;
    (void)ask(leader, make_request(7, 0, 1));
    skip_hours(20);
    (void)ask(leader, make_request(8, 0, 1));
    trio_await_sync();
    skip_hours(5);

    node->fixture.shard->pending_count += SHARD_PENDING_MAX;
    replica_expire_producers(node->replica);
    node->fixture.shard->pending_count -= SHARD_PENDING_MAX;
    CHECK_INT(table->producer_count, 2);
    replica_expire_producers(node->replica);

    CHECK_INT(table->producer_count, 1);
    CHECK_INT(ask(leader, make_request(8, 0, 1)).result, REPLICA_REPEATED);
    check_state_machines();
    trio_deinit();
}
