/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests compaction of a replicated log: the leader copies live records to the end of the log, and
 * all replicas delete the old prefix. Results are compared with a table of each key's newest value.
 *
 * Covers partition/replica/copy_forward.c and segment/live_records.c.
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
    BATCH_ROOM = 1200,
    WITHOUT_KEY = 5
};

/* The expected contents of the log. */
struct written {
    struct prng prng;
    int64_t newest[KEYS]; /* NO_VALUE if the key was never written or was deleted. */
    int64_t count;
    int64_t unkeyed; /* Number of records without a key. All must be retained. */
};

static struct member_node *node_of(int number)
{
    return &members.nodes[number];
}

/* Start three replicas of a compacted log and return the leader. */
static int begin(struct written *keys)
{
    *keys = (struct written){.prng = prng_of(3, 0)};
    memset(keys->newest, 0xff, sizeof keys->newest);
    members_begin(2, 0);
    for (int number = 0; number < MEMBERS; number++) {
        members_stop(number, false);
    }
    members.segment_bytes = SEGMENT_BYTES;
    members.is_compacted = true;
    for (int number = 0; number < MEMBERS; number++) {
        members_start(number);
    }
    return members_lead_wait();
}

/* Run one tick, forcing the retention check that normally runs once per second. */
static void turn(void)
{
    for (int number = 0; number < MEMBERS; number++) {
        if (node_of(number)->member) {
            node_of(number)->life.shard->retention_due_ns = 0;
        }
    }
    members_turn();
}

/* Append one batch of random writes and tombstones on @lead. */
static void write(struct written *keys, int lead)
{
    struct member *member = node_of(lead)->member;
    struct member_proposal proposal;
    struct bytes_mut room;
    struct builder builder;
    enum pyr_err err = member_reserve(member, BATCH_ROOM, &room, NULL);
    while (err == PYR_ERR_BUSY) {
        turn();
        err = member_reserve(member, BATCH_ROOM, &room, NULL);
    }
    assert_int_equal(err, PYR_OK);
    builder_init(&builder, room);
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
    const struct batch_stamp stamp = BATCH_STAMP_NONE;
    size_t bytes = builder_seal(&builder, &stamp).count;
    err = member_append(member, bytes, 0, &proposal, NULL);
    assert_int_equal(err, PYR_OK);
}

/* The state obtained by replaying a log. */
struct folded {
    int64_t newest[KEYS];
    int64_t unkeyed;
};

static void fold_batch(struct folded *folded, const struct batch_header *header, struct bytes batch)
{
    struct walk walk;
    struct record_view view;
    walk_init(&walk, header, batch_records(batch, header));
    while (walk_next(&walk, &view)) {
        if (record_is_null(view.key)) {
            folded->unkeyed++;
            continue;
        }
        int64_t value = view.value.data ? (int64_t)get_le64(view.value.data) : NO_VALUE;
        CHECK(value == NO_VALUE || value == view.timestamp);
        folded->newest[view.key.data[0]] = value;
    }
}

/* Replay the log of replica @number and compare it with @keys (CMP-2, CMP-3, SEG-14). */
static void fold_check(const struct written *keys, int number)
{
    struct folded folded = {.unkeyed = 0};
    size_t count = 0;
    memset(folded.newest, 0xff, sizeof folded.newest);
    uint8_t *data = members_read(number, &count);
    for (size_t at = 0; at < count;) {
        struct batch_header header;
        struct bytes batch = {data + at, count - at};
        assert_int_equal(batch_header_read(batch, &header, NULL), PYR_OK);
        at += header.bytes;
        if (!batch_is_control(&header)) {
            fold_batch(&folded, &header, batch);
        }
    }
    free(data);
    for (int key = 0; key < KEYS; key++) {
        CHECK_INT(folded.newest[key], keys->newest[key]);
    }
    CHECK(folded.unkeyed >= keys->unkeyed);
}

static bool begin_alike(void)
{
    int64_t start = NO_VALUE;
    for (int number = 0; number < MEMBERS; number++) {
        const struct member_node *node = node_of(number);
        if (node->member && start != NO_VALUE && node->log->offset_start != start) {
            return false;
        }
        start = node->member ? node->log->offset_start : start;
    }
    return true;
}

static void folds_check(const struct written *keys)
{
    members_level_wait();
    for (int round = 0; !begin_alike(); round++) {
        assert_true(round < MEMBERS_ROUNDS_MAX);
        members_turn();
    }
    members_check();
    for (int number = 0; number < MEMBERS; number++) {
        if (node_of(number)->member) {
            fold_check(keys, number);
        }
    }
}

/* Write on @lead until the log start offset of replica @number is at least @start. */
static void write_until(struct written *keys, int lead, int number, int64_t start)
{
    for (int round = 0; node_of(number)->log->offset_start < start; round++) {
        assert_true(round < MEMBERS_ROUNDS_MAX);
        write(keys, lead);
        turn();
    }
}

/* Under concurrent writes, each key keeps its newest value, deleted keys stay deleted, and the log
 * size stays bounded (mutants carry_unchecked, carry_too_little). */
TEST(replica_compaction, keeps_what_counts_and_no_more)
{
    struct written keys;
    int lead = begin(&keys);
    for (int64_t start = 1000; start <= 6000; start += 1000) {
        write_until(&keys, lead, lead, start);
        folds_check(&keys);
    }
    for (int round = 0; round < 2000; round++) {
        turn();
    }

    for (int number = 0; number < MEMBERS; number++) {
        const struct partition *log = node_of(number)->log;
        CHECK(log->offset_end - log->offset_start < 3000);
        CHECK(segment_log_bytes(log->segments) < 400000);
    }
    folds_check(&keys);
    members_end();
}

/* A follower that was down for long is reset and reaches the same state, without the keys deleted
 * meanwhile. */
TEST(replica_compaction, leaves_nothing_old_with_one_that_was_away)
{
    struct written keys;
    int lead = begin(&keys);
    int away = (lead + 1) % MEMBERS;
    write_until(&keys, lead, lead, 500);
    members_level_wait();
    members_stop(away, true);
    int64_t end = node_of(lead)->log->offset_end;
    for (int round = 0; node_of(lead)->log->offset_start <= end; round++) {
        assert_true(round < MEMBERS_ROUNDS_MAX);
        /* Expire the wait for the missing follower. */
        if (node_of(lead)->member->start_waits_ns > 0) {
            node_of(lead)->member->start_waits_ns =
                io_now_mono_ns(node_of(lead)->life.io) - START_WAIT_NS - 1;
        }
        write(&keys, lead);
        turn();
    }

    members_start(away);
    members_level_wait();

    CHECK_INT(member_counts(node_of(away)->member)->restarts, 1);
    folds_check(&keys);
    members_end();
}

/* A new leader takes over in the middle of a compaction. Copying a record twice is harmless. */
TEST(replica_compaction, may_be_left_in_the_middle)
{
    struct written keys;
    int lead = begin(&keys);
    for (int round = 0; round < 12; round++) {
        for (int batch = 0; batch < 150 || !node_of(lead)->member->carry; batch++) {
            assert_true(batch < MEMBERS_ROUNDS_MAX);
            write(&keys, lead);
            turn();
        }
        int next = (lead + 1) % MEMBERS;
        member_hand_over(node_of(lead)->member, &members.config.voters[next]);
        for (int wait = 0; wait < MEMBERS_ROUNDS_MAX && members_lead() != next; wait++) {
            turn();
        }
        lead = members_lead_wait();
        folds_check(&keys);
    }
    write_until(&keys, lead, lead, node_of(lead)->log->offset_end);
    folds_check(&keys);
    members_end();
}
