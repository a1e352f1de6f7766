/* SPDX-License-Identifier: Apache-2.0 */
#include "fault/compaction_case.h"

#include "base/endian.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "record/iterator.h"

struct test_replica *node_of(int number)
{
    return &trio.nodes[number];
}

int begin(struct written *keys)
{
    *keys = (struct written){.prng = prng_of(case_seed(3), 0)};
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

void tick(void)
{
    for (int number = 0; number < REPLICAS; number++) {
        if (node_of(number)->replica) {
            node_of(number)->fixture.shard->check_due_ns = 0;
            node_of(number)->log->options.compaction =
                (struct pyr_compaction){.delete_retention_ms = 1,
                                        .min_cleanable_dirty_ratio = 0.01};
        }
    }
    trio_tick();
}

/* Append a value or a tombstone for @key on @leader. Return false if the shard is busy. */
static bool try_put(struct written *keys, int leader, uint8_t key, bool is_deleted)
{
    struct replica *replica = node_of(leader)->replica;
    struct replica_proposal proposal;
    struct bytes_mut space;
    struct builder builder;
    uint8_t value[VALUE_BYTES] = {0};
    TICK_UNTIL(replica_reserve(replica, BATCH_CAPACITY, &space, nullptr) == PYR_OK);
    int64_t offset = node_of(leader)->log->offset_end;
    put_le64(value, (uint64_t)offset);
    struct record record = {.timestamp = offset, .key = {&key, 1}};
    record.value = is_deleted ? (struct bytes){0} : (struct bytes){value, sizeof value};
    builder_init(&builder, space);
    assert_int_equal(builder_add(&builder, &record, nullptr), PYR_OK);
    size_t bytes = builder_seal(&builder, &BATCH_IDENTITY_NONE).count;
    enum pyr_err err = replica_append(replica, bytes, 0, &proposal, nullptr);
    if (err == PYR_ERR_BUSY) {
        replica_unreserve(replica);
        return false;
    }
    assert_int_equal(err, PYR_OK);
    keys->newest[key] = is_deleted ? NO_VALUE : offset;
    return true;
}

void put(struct written *keys, int leader, uint8_t key, bool is_deleted)
{
    TICK_UNTIL(try_put(keys, leader, key, is_deleted));
}

void put_cold_keys(struct written *keys, int leader, bool is_deleted)
{
    for (int key = KEYS_HOT; key < KEYS; key += is_deleted ? 2 : 1) {
        put(keys, leader, (uint8_t)key, is_deleted);
        tick();
    }
}

/* CMP-4: a crash may come at any time, so the snapshot must be saved before compaction begins. */
static void expect_snapshots_cover_compaction(void)
{
    for (int number = 0; number < REPLICAS; number++) {
        const struct test_replica *node = node_of(number);
        if (node->replica && node->log->compaction.job) {
            CHECK(node->replica->snapshot_offset > node->log->offset_start);
            CHECK(node->replica->snapshot_offset >= segment_log_cleaned_end(node->log->segments));
        }
    }
}

void write_until_past(struct written *keys, int leader, const int64_t *mark)
{
    int64_t end = node_of(leader)->log->offset_end;
    for (int round = 0; *mark < end || node_of(leader)->log->compaction.job; round++) {
        assert_true(round < GROUP_TICKS_MAX);
        for (int number = 0; number < REPLICAS; number++) {
            /* Do not wait for a stopped follower to time out. */
            uint64_t *heard_ns = &node_of(leader)->replica->streams[number].heard_ns;
            *heard_ns = node_of(number)->replica ? *heard_ns : 0;
        }
        if (*mark < end) {
            put(keys, leader, (uint8_t)prng_below(&keys->prng, KEYS_HOT), round % 5 == 0);
        }
        tick();
        expect_snapshots_cover_compaction();
    }
}

static void replay_batch(int64_t *newest, const struct batch_header *header, struct bytes batch)
{
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, header, batch_records(batch, header));
    while (!batch_is_control(header) && record_iter_next(&walk, &view)) {
        CHECK_INT(view.timestamp, view.offset);
        newest[view.key.data[0]] = view.value.data ? (int64_t)get_le64(view.value.data) : NO_VALUE;
    }
}

void check_replicas(const struct written *keys)
{
    trio_await_sync();
    for (int number = 0; number < REPLICAS; number++) {
        int64_t newest[KEYS];
        size_t count = 0;
        memset(newest, 0xff, sizeof newest);
        uint8_t *data = trio_read(number, &count);
        struct batch_header header;
        for (size_t at = 0; at < count; at += header.bytes) {
            struct bytes batch = {data + at, count - at};
            assert_int_equal(batch_header_read(batch, &header, nullptr), PYR_OK);
            replay_batch(newest, &header, batch);
        }
        free(data);
        CHECK(memcmp(newest, keys->newest, sizeof newest) == 0);
        CHECK_INT(node_of(number)->log->offset_start, 0);
    }
}
