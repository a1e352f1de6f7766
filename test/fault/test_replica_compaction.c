/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests compaction of a replicated log: the leader copies live records to the end of the log, and
 * all replicas delete the old prefix. Results are compared with a table of each key's newest value.
 *
 * Covers partition/replica/copy_forward.c, segment/live_records.c and
 * partition/replica/compaction_limit.c (CMP-4).
 */
#include "base/endian.h"
#include "base/prng.h"
#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "record/iterator.h"

enum {
    KEYS = 200,
    KEYS_WARM = 20,
    NO_VALUE = -1,
    SEGMENT_BYTES = 8192,
    VALUE_BYTES = 100,
    BATCH_CAPACITY = 1200,
    WITHOUT_KEY = 5
};

/* The expected contents of the log. */
struct written {
    struct prng prng;
    int64_t newest[KEYS]; /* NO_VALUE if the key was never written or was deleted. */
    int64_t count;
    int64_t unkeyed; /* Number of records without a key. All must be retained. */
};

static struct test_replica *node_of(int number)
{
    return &trio.nodes[number];
}

/* Start three replicas of a compacted log and return the leader. */
static int begin(struct written *keys)
{
    *keys = (struct written){.prng = prng_of(3, 0)};
    memset(keys->newest, 0xff, sizeof keys->newest);
    trio_init(2, 0);
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, false);
    }
    trio.segment_bytes = SEGMENT_BYTES;
    trio.is_compacted = true;
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    return trio_await_leader();
}

/* Run one tick, forcing the retention check that normally runs once per second. */
static void tick(void)
{
    for (int number = 0; number < REPLICAS; number++) {
        if (node_of(number)->replica) {
            node_of(number)->fixture.shard->retention_due_ns = 0;
        }
    }
    trio_tick();
}

/* Append one batch of random writes and tombstones on @leader. */
static void write(struct written *keys, int leader)
{
    struct replica *replica = node_of(leader)->replica;
    struct replica_proposal proposal;
    struct bytes_mut space;
    struct builder builder;
    enum pyr_err err = replica_reserve(replica, BATCH_CAPACITY, &space, NULL);
    while (err == PYR_ERR_BUSY) {
        tick();
        err = replica_reserve(replica, BATCH_CAPACITY, &space, NULL);
    }
    assert_int_equal(err, PYR_OK);
    builder_init(&builder, space);
    for (uint64_t count = 1 + prng_below(&keys->prng, 3); count > 0; count--) {
        uint8_t value[VALUE_BYTES] = {0};
        bool is_cold = prng_below(&keys->prng, 10) == 0; /* Most keys are seldom written. */
        uint8_t key = (uint8_t)prng_below(&keys->prng, is_cold ? KEYS : KEYS_WARM);
        bool is_deleted = prng_below(&keys->prng, 5) == 0;
        bool has_key = keys->unkeyed >= WITHOUT_KEY || prng_below(&keys->prng, 20) > 0;
        put_le64(value, (uint64_t)keys->count);
        struct record record = {.timestamp = keys->count};
        record.key = has_key ? (struct bytes){&key, 1} : (struct bytes){0};
        record.value =
            has_key && is_deleted ? (struct bytes){0} : (struct bytes){value, sizeof value};
        assert_int_equal(builder_add(&builder, &record, NULL), PYR_OK);
        if (has_key) {
            keys->newest[key] = is_deleted ? NO_VALUE : keys->count;
        }
        keys->unkeyed += !has_key;
        keys->count++;
    }
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    size_t bytes = builder_seal(&builder, &stamp).count;
    err = replica_append(replica, bytes, 0, &proposal, NULL);
    assert_int_equal(err, PYR_OK);
}

/* The state obtained by replaying a log. */
struct replayed {
    int64_t newest[KEYS];
    int64_t unkeyed;
};

static void replay_batch(struct replayed *applied,
                         const struct batch_header *header,
                         struct bytes batch)
{
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, header, batch_records(batch, header));
    while (record_iter_next(&walk, &view)) {
        if (record_is_null(view.key)) {
            applied->unkeyed++;
            continue;
        }
        int64_t value = view.value.data ? (int64_t)get_le64(view.value.data) : NO_VALUE;
        CHECK(value == NO_VALUE || value == view.timestamp);
        applied->newest[view.key.data[0]] = value;
    }
}

/* Replay the log of replica @number and compare it with @keys (CMP-2, CMP-3, SEG-14). */
static void check_replica(const struct written *keys, int number)
{
    struct replayed applied = {.unkeyed = 0};
    size_t count = 0;
    memset(applied.newest, 0xff, sizeof applied.newest);
    uint8_t *data = trio_read(number, &count);
    for (size_t at = 0; at < count;) {
        struct batch_header header;
        struct bytes batch = {data + at, count - at};
        assert_int_equal(batch_header_read(batch, &header, NULL), PYR_OK);
        at += header.bytes;
        if (!batch_is_control(&header)) {
            replay_batch(&applied, &header, batch);
        }
    }
    free(data);
    for (int key = 0; key < KEYS; key++) {
        CHECK_INT(applied.newest[key], keys->newest[key]);
    }
    CHECK(applied.unkeyed >= keys->unkeyed);
}

static bool log_starts_match(void)
{
    int64_t start = NO_VALUE;
    for (int number = 0; number < REPLICAS; number++) {
        const struct test_replica *node = node_of(number);
        if (node->replica && start != NO_VALUE && node->log->offset_start != start) {
            return false;
        }
        start = node->replica ? node->log->offset_start : start;
    }
    return true;
}

static void check_replicas(const struct written *keys)
{
    trio_await_sync();
    for (int round = 0; !log_starts_match(); round++) {
        assert_true(round < GROUP_TICKS_MAX);
        trio_tick();
    }
    trio_check_equal();
    for (int number = 0; number < REPLICAS; number++) {
        if (node_of(number)->replica) {
            check_replica(keys, number);
        }
    }
}

/* Write on @leader until the log start offset of replica @number is at least @start. */
static void write_until(struct written *keys, int leader, int number, int64_t start)
{
    for (int round = 0; node_of(number)->log->offset_start < start; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        write(keys, leader);
        tick();
    }
}

/* Under concurrent writes, each key keeps its newest value, deleted keys stay deleted, and the log
 * size stays bounded (mutants copy_forward_unchecked, copy_forward_too_little). */
TEST(replica_compaction, keeps_only_live_records)
{
    struct written keys;
    int leader = begin(&keys);
    for (int64_t start = 1000; start <= 6000; start += 1000) {
        write_until(&keys, leader, leader, start);
        check_replicas(&keys);
    }
    for (int round = 0; round < 2000; round++) {
        tick();
    }

    for (int number = 0; number < REPLICAS; number++) {
        const struct partition *log = node_of(number)->log;
        CHECK(log->offset_end - log->offset_start < 3000);
        CHECK(segment_log_bytes(log->segments) < 400000);
    }
    check_replicas(&keys);
    trio_deinit();
}

/* A follower that was down for long is reset and reaches the same state, without the keys deleted
 * meanwhile. */
TEST(replica_compaction, reset_follower_drops_deleted_keys)
{
    struct written keys;
    int leader = begin(&keys);
    int away = (leader + 1) % REPLICAS;
    write_until(&keys, leader, leader, 500);
    trio_await_sync();
    trio_stop(away, true);
    int64_t end = node_of(leader)->log->offset_end;
    for (int round = 0; node_of(leader)->log->offset_start <= end; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        /* Expire the wait for the missing follower. */
        if (node_of(leader)->replica->start_waits_ns > 0) {
            node_of(leader)->replica->start_waits_ns =
                io_now_mono_ns(node_of(leader)->fixture.io) - START_WAIT_NS - 1;
        }
        write(&keys, leader);
        tick();
    }

    trio_start(away);
    trio_await_sync();

    CHECK_INT(replica_counts(node_of(away)->replica)->resets, 1);
    check_replicas(&keys);
    trio_deinit();
}

/* A new leader takes over in the middle of a compaction. Copying a record twice is harmless. */
TEST(replica_compaction, survives_leader_change)
{
    struct written keys;
    int leader = begin(&keys);
    for (int round = 0; round < 12; round++) {
        for (int batch = 0; batch < 150 || !node_of(leader)->replica->copy_forward; batch++) {
            assert_true(batch < GROUP_TICKS_MAX);
            write(&keys, leader);
            tick();
        }
        int next = (leader + 1) % REPLICAS;
        replica_transfer_leadership(node_of(leader)->replica, &trio.config.voters[next]);
        for (int wait = 0; wait < GROUP_TICKS_MAX && trio_leader() != next; wait++) {
            tick();
        }
        leader = trio_await_leader();
        check_replicas(&keys);
    }
    write_until(&keys, leader, leader, node_of(leader)->log->offset_end);
    check_replicas(&keys);
    trio_deinit();
}
