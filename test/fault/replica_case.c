/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The three-replica test fixture; see replica_case.h.
 */
#include "fault/replica_case.h"

#include <stdio.h>

#include "io/turn.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/shard/internal.h"
#include "record/builder.h"
#include "segment/read.h"

enum {
    LOG_BYTES_MAX = 4 << 20,
    VALUE_BYTES = 3000,
};

#define TIMEOUT_NS UINT64_C(50000000)

struct trio trio;

/* -- The cluster -- */

static int node_of(const struct replica_id *member)
{
    return (int)member->node.value - 1;
}

static void node_send(void *ctx, const struct replica_id *to, const struct peer_msg *msg)
{
    struct test_replica *node = ctx;
    if (node->is_isolated || node_of(to) >= REPLICAS || trio.msg_count == GROUP_MSGS_MAX) {
        return; /* The message is dropped. */
    }
    struct inflight_msg *kept = &trio.msgs[trio.msg_count++];
    *kept = (struct inflight_msg){.from = node->number, .to = node_of(to), .msg = *msg};
    if (msg->batches.count > 0) {
        kept->batches = malloc(msg->batches.count);
        assert_non_null(kept->batches);
        memcpy(kept->batches, msg->batches.data, msg->batches.count);
        kept->msg.batches.data = kept->batches;
    }
}

static uint64_t heartbeat_ns(const struct test_heartbeat *heartbeat, int32_t epoch)
{
    return heartbeat->epoch == epoch ? heartbeat->time_ns : 0;
}

static uint64_t node_heard_ns(void *ctx, const struct replica_id *leader, int32_t epoch)
{
    const struct test_replica *node = ctx;
    return heartbeat_ns(&node->heard[node_of(leader)], epoch);
}

static uint64_t node_confirmed_ns(void *ctx, const struct replica_id *voter, int32_t epoch)
{
    const struct test_replica *node = ctx;
    return heartbeat_ns(&node->confirmed[node_of(voter)], epoch);
}

static void node_changed(void *ctx)
{
    struct test_replica *node = ctx;
    node->changes++;
}

void trio_start(int number)
{
    struct test_replica *node = &trio.nodes[number];
    shard_case_init(&node->fixture, node->disk, (uint64_t)number + 1 + 7 * node->starts);
    node->fixture.mask = 0;
    node->fixture.wal_file_bytes = trio.wal_file_bytes;
    node->fixture.inline_from = trio.inline_mask >> number & 1;
    node->fixture.cache_bytes_max = trio.cache_bytes;
    const struct partition_options options = {.policy = PARTITION_POLICY_ALWAYS,
                                              .is_cached = true,
                                              .is_replicated = true,
                                              .is_compacted = trio.is_compacted,
                                              .id = {.value = {7, 7}},
                                              .segment_bytes = trio.segment_bytes};
    assert_int_equal(shard_case_open(&node->fixture), PYR_OK);
    assert_int_equal(
        shard_partition_open(node->fixture.shard, "replica-0", &options, &node->log, nullptr),
        PYR_OK);
    const struct replica_options member = {
        .config = &trio.config,
        .self = node->self,
        .incarnation = ++node->starts,
        .boot_id = node->starts,
        .timeout_ns = TIMEOUT_NS,
        .seed = (uint64_t)number + 99 * node->starts,
        .snapshot_interval_bytes = trio.state_save_bytes,
        .send = node_send,
        .ctx = node,
        .last_heartbeat_ns = trio.polls_heartbeats ? node_heard_ns : nullptr,
        .confirmed_ns = trio.polls_heartbeats ? node_confirmed_ns : nullptr,
        .changed = node_changed};
    memset(node->heard, 0, sizeof node->heard);
    memset(node->confirmed, 0, sizeof node->confirmed);
    memset(node->notified_commit, 0, sizeof node->notified_commit);
    assert_int_equal(replica_open(node->log, &member, &node->replica, nullptr), PYR_OK);
    node->is_isolated = false;
}

void trio_stop(int number, bool is_crash)
{
    struct test_replica *node = &trio.nodes[number];
    if (!node->replica) {
        return;
    }
    if (!is_crash) {
        replica_stop(node->replica);
    }
    while (!replica_is_idle(node->replica)) {
        shard_case_tick(&node->fixture);
    }
    replica_close(node->replica);
    node->replica = nullptr;
    if (is_crash) {
        shard_case_crash(&node->fixture);
        struct sim_disk *image = sim_disk_crash(node->disk, SIM_CRASH_RANDOM, node->starts);
        sim_disk_destroy(node->disk);
        node->disk = image;
    } else {
        shard_case_end(&node->fixture);
    }
}

void trio_replace_disk(int number)
{
    struct test_replica *node = &trio.nodes[number];
    assert_null(node->replica);
    sim_disk_destroy(node->disk);
    node->disk = sim_disk_create();
    node->self.storage.value[1]++;
}

static void begin(int32_t write_quorum, int32_t read_quorum, uint64_t cache, bool polls_heartbeats)
{
    trio.polls_heartbeats = polls_heartbeats;
    trio.cache_bytes = cache;
    trio.segment_bytes = 64 << 10;
    trio.state_save_bytes = 0;
    trio.msg_count = 0;
    trio.corrupt_next = 0;
    trio.tamper = nullptr;
    trio.runs_in_turns = false;
    trio.config = (struct quorum_config){
        .rules = {.voter_count = REPLICAS,
                  .write_quorum = write_quorum,
                  .read_quorum = read_quorum,
                  .unclean_election = write_quorum + read_quorum <= REPLICAS}};
    for (int number = 0; number < REPLICAS; number++) {
        trio.config.voters[number] =
            (struct replica_id){.node = {number + 1}, .storage = {{(uint8_t)(number + 1)}}};
        trio.nodes[number] = (struct test_replica){.number = number,
                                                   .self = trio.config.voters[number],
                                                   .disk = sim_disk_create()};
    }
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
}

void trio_init(int32_t write_quorum, uint64_t cache)
{
    begin(write_quorum, REPLICAS + 1 - write_quorum, cache, false);
}

int trio_init_small(uint64_t segment_bytes)
{
    trio_init(2, 0);
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, false);
    }
    trio.segment_bytes = segment_bytes;
    for (int number = 0; number < REPLICAS; number++) {
        trio_start(number);
    }
    return trio_await_leader();
}

void trio_init_unclean(void)
{
    begin(1, 1, 0, false);
}

void trio_init_polling(int32_t write_quorum)
{
    begin(write_quorum, REPLICAS + 1 - write_quorum, 0, true);
}

void trio_deinit(void)
{
    trio.wal_file_bytes = 0;
    for (int number = 0; number < REPLICAS; number++) {
        trio_stop(number, false);
        sim_disk_destroy(trio.nodes[number].disk);
    }
    for (uint32_t index = 0; index < trio.msg_count; index++) {
        free(trio.msgs[index].batches);
    }
}

/* Begin @turn on @node, if the test wants that. End it with io_turn_swap(NULL). */
static void begin_turn(const struct test_replica *node, struct io_turn *turn)
{
    if (trio.runs_in_turns) {
        io_turn_begin(turn, node->fixture.loop);
    }
}

/* Deliver the oldest message. If the receiver is busy, requeue it at the back. */
static void msg_deliver(void)
{
    struct inflight_msg msg = trio.msgs[0];
    trio.msg_count--;
    memmove(trio.msgs, trio.msgs + 1, trio.msg_count * sizeof trio.msgs[0]);
    struct test_replica *node = &trio.nodes[msg.to];
    bool is_lost = !node->replica || node->is_isolated;
    enum pyr_err err = PYR_OK;
    if (!is_lost && trio.corrupt_next > 0 && msg.msg.batches.count > 0) {
        msg.batches[msg.msg.batches.count - 1] ^= 1;
        trio.corrupt_next--;
    }
    if (!is_lost && trio.tamper) {
        trio.tamper(&msg.msg);
    }
    if (!is_lost) {
        struct io_turn turn;
        begin_turn(node, &turn);
        err = replica_receive(node->replica, &msg.msg, nullptr);
        (void)io_turn_swap(nullptr);
    }
    if (err == PYR_ERR_BUSY && trio.msg_count < GROUP_MSGS_MAX) {
        trio.msgs[trio.msg_count++] = msg;
        return;
    }
    free(msg.batches);
}

/* Deliver a heartbeat from @from to @to. Return whether it was acknowledged. */
static bool deliver_heartbeat(const struct test_replica *from,
                              struct test_replica *to,
                              int32_t epoch)
{
    const struct replica_id *leader = &from->self;
    int64_t committed = from->log->offset_committed;
    to->heard[from->number] = (struct test_heartbeat){epoch, io_now_mono_ns(to->fixture.io)};
    bool is_same = committed == to->notified_commit[from->number];
    if (trio.polls_heartbeats && is_same && replica_follows(to->replica, leader, epoch)) {
        return true;
    }
    bool is_confirmed = replica_on_heartbeat(to->replica, leader, epoch, committed);
    to->notified_commit[from->number] = is_confirmed ? committed : -1;
    return is_confirmed;
}

static void send_heartbeats(int number)
{
    int32_t epoch = 0;
    struct test_replica *node = &trio.nodes[number];
    if (!node->replica || !replica_leads(node->replica, &epoch) || node->is_isolated) {
        return;
    }
    uint64_t sent_ns = io_now_mono_ns(node->fixture.io);
    for (int other = 0; other < REPLICAS; other++) {
        bool is_reachable = other != number && trio.nodes[other].replica &&
                            !trio.nodes[other].is_isolated && !trio.nodes[other].drops_heartbeats;
        if (!is_reachable || !deliver_heartbeat(node, &trio.nodes[other], epoch)) {
            continue;
        }
        if (trio.polls_heartbeats) {
            node->confirmed[other] = (struct test_heartbeat){epoch, sent_ns};
        } else {
            replica_on_heartbeat_confirmed(node->replica, &trio.nodes[other].self, epoch, sent_ns);
        }
    }
}

/* The node with the earliest clock runs next, which keeps the clocks in step. */
void trio_tick(void)
{
    int number = -1;
    for (int other = 0; other < REPLICAS; other++) {
        bool is_behind = trio.nodes[other].replica &&
                         (number < 0 || io_now_mono_ns(trio.nodes[other].fixture.io) <
                                            io_now_mono_ns(trio.nodes[number].fixture.io));
        number = is_behind ? other : number;
    }
    shard_case_tick(&trio.nodes[number].fixture);
    struct io_turn turn;
    begin_turn(&trio.nodes[number], &turn);
    shard_replicas_step(trio.nodes[number].fixture.shard);
    (void)io_turn_swap(nullptr);
    send_heartbeats(number);
    for (uint32_t count = trio.msg_count; count > 0 && trio.msg_count > 0; count--) {
        msg_deliver();
    }
}

int trio_leader(void)
{
    for (int number = 0; number < REPLICAS; number++) {
        struct test_replica *node = &trio.nodes[number];
        int32_t epoch = 0;
        if (node->replica && !node->is_isolated && replica_leads(node->replica, &epoch) &&
            consensus_accepts_proposals(replica_consensus(node->replica))) {
            return number;
        }
    }
    return -1;
}

int trio_await_leader(void)
{
    for (int round = 0; round < GROUP_TICKS_MAX && trio_leader() < 0; round++) {
        trio_tick();
    }
    CHECK(trio_leader() >= 0);
    return trio_leader();
}

enum pyr_err trio_append(int number, uint64_t value, struct replica_proposal *ret_proposal)
{
    uint8_t data[VALUE_BYTES];
    memset(data, (int)value & 0xff, sizeof data);
    const struct record record = {.timestamp = (int64_t)value, .value = {data, sizeof data}};
    return trio_append_record(number, &record, ret_proposal);
}

enum pyr_err trio_append_record(int number,
                                const struct record *record,
                                struct replica_proposal *ret_proposal)
{
    struct replica *replica = trio.nodes[number].replica;
    for (int round = 0; round < GROUP_TICKS_MAX; round++) {
        struct bytes_mut space;
        enum pyr_err err = replica_reserve(replica, record->value.count + 200, &space, nullptr);
        if (err == PYR_OK) {
            struct builder builder;
            builder_init(&builder, space);
            assert_int_equal(builder_add(&builder, record, nullptr), PYR_OK);
            const struct batch_identity stamp = BATCH_IDENTITY_NONE;
            size_t bytes = builder_seal(&builder, &stamp).count;
            err = replica_append(replica, bytes, 0, ret_proposal, nullptr);
            replica_unreserve(replica);
        }
        if (err != PYR_ERR_BUSY) {
            return err;
        }
        trio_tick();
    }
    return PYR_ERR_BUSY;
}

static bool is_in_sync(void)
{
    int64_t committed = -1;
    for (int number = 0; number < REPLICAS; number++) {
        const struct test_replica *node = &trio.nodes[number];
        if (!node->replica) {
            continue;
        }
        bool is_equal = committed < 0 || node->log->offset_committed == committed;
        committed = node->log->offset_committed;
        if (!is_equal || node->log->offset_committed != node->log->offset_end) {
            return false;
        }
    }
    return true;
}

int trio_elect_next(int leader)
{
    int next = (leader + 1) % REPLICAS;

    while (!trio.nodes[next].replica) {
        next = (next + 1) % REPLICAS;
    }
    replica_transfer_leadership(trio.nodes[leader].replica, &trio.nodes[next].self);
    leader = trio_await_leader();
    trio_await_sync();
    return leader;
}

void trio_await_sync(void)
{
    for (int round = 0; round < GROUP_TICKS_MAX && (trio_leader() < 0 || !is_in_sync()); round++) {
        trio_tick();
    }
    CHECK(is_in_sync());
}

void trio_await_flush(void)
{
    trio_await_sync();
    for (int number = 0; number < REPLICAS; number++) {
        const struct test_replica *node = &trio.nodes[number];
        for (int round = 0; node->replica && (node->log->offset_written < node->log->offset_end ||
                                              node->log->works[WORK_APPEND]);
             round++) {
            CHECK(round < GROUP_TICKS_MAX);
            (void)flush_hasten_sync(node->log, node->log->offset_end);
            trio_tick();
        }
    }
}

uint8_t *trio_read(int number, size_t *ret_count)
{
    static uint8_t buffer[64 << 10];
    struct partition *log = trio.nodes[number].log;
    uint8_t *data = malloc(LOG_BYTES_MAX);
    assert_non_null(data);
    struct cache_cursor place = {0};
    int64_t offset = log->offset_start;
    *ret_count = 0;
    while (offset < log->offset_committed) {
        struct partition_view view;
        struct segment_run run = {0};
        assert_int_equal(partition_view_acquire(log, offset, &place, &view, nullptr), PYR_OK);
        if (view.kind == PARTITION_VIEW_CACHE) {
            run.data = view.data;
            run.offset_next = view.offset_next;
        } else {
            const struct segment_read want = {.offset = offset,
                                              .offset_end = view.offset_end,
                                              .bytes_max = sizeof buffer,
                                              .buffer = {buffer, sizeof buffer}};
            assert_int_equal(segment_view_read(&view.segment, &want, &run, nullptr), PYR_OK);
        }
        assert_true(run.offset_next > offset && *ret_count + run.data.count <= LOG_BYTES_MAX);
        if (run.data.count > 0) {
            memcpy(data + *ret_count, run.data.data, run.data.count);
        }
        *ret_count += run.data.count;
        offset = run.offset_next;
        partition_view_release(log, &view);
    }
    return data;
}

void trio_check_equal(void)
{
    uint8_t *first = nullptr;
    size_t first_count = 0;
    for (int number = 0; number < REPLICAS; number++) {
        if (!trio.nodes[number].replica) {
            continue;
        }
        size_t count = 0;
        uint8_t *data = trio_read(number, &count);
        if (first) {
            CHECK_INT(count, first_count);
            CHECK(count == first_count && memcmp(data, first, count) == 0);
            free(data);
        } else {
            first = data;
            first_count = count;
        }
    }
    free(first);
}

void trio_append_many(int leader, uint64_t first, uint64_t count)
{
    struct replica_proposal proposal;
    for (uint64_t value = first; value < first + count; value++) {
        assert_int_equal(trio_append(leader, value, &proposal), PYR_OK);
        trio_tick();
    }
}

void trio_run(int ticks)
{
    for (int tick = 0; tick < ticks; tick++) {
        trio_tick();
    }
}

void trio_stop_snapshots(void)
{
    trio.state_save_bytes = UINT32_MAX;
    for (int number = 0; number < REPLICAS; number++) {
        trio.nodes[number].replica->options.snapshot_interval_bytes = UINT32_MAX;
    }
}
