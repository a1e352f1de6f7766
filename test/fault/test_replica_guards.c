/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a replica does in states that last only for a moment, such as while it stops, rebuilds
 * its state or waits for space. Each check sets up one such state by hand.
 *
 * Covers the conditions in partition/replica/ that have no test file of their own.
 */
#include "base/time_units.h"
#include "fault/override.h"
#include "fault/replica_case.h"
#include "io/budget.h"
#include "io/testing.h"
#include "io/turn.h"
#include "lib/case.h"
#include "partition/cleanup/internal.h"
#include "partition/replica/internal.h"
#include "partition/replica/log_start.h"
#include "partition/replica/peer_read.h"
#include "partition/replica/tier.h"
#include "partition/replica/transactions.h"
#include "segment/internal.h"
#include "segment/mirror.h"

enum { RECORDS = 10, PRODUCER = 7, NO = CONDITION_NONE };

static struct test_replica *node; /* That of the leader. */
static struct replica *leader;
static struct replica *follower;

static void find_roles(void)
{
    trio_await_sync();
    node = &trio.nodes[trio_leader()];
    leader = node->replica;
    follower = trio.nodes[(node->number + 1) % REPLICAS].replica;
}

static void begin(uint64_t record_count)
{
    trio_append_many(trio_init_small(4096), 0, record_count);
    trio_await_flush();
    find_roles();
}

/* Make the WAL of @replica refuse entries, until the next CHECK_WITH ends. */
static bool fill_wal(struct replica *replica)
{
    return OVERRIDE(replica->partition->shard->pending_count, SHARD_PENDING_MAX);
}

/* -- Appends -- */

/* Build a batch of @producer_id in reserved space, and return it. */
static struct bytes build_batch(int64_t producer_id, int32_t sequence)
{
    const struct batch_identity identity = {.producer_id = producer_id, .base_sequence = sequence};
    struct bytes_mut space;
    struct builder builder;

    CHECK_INT(replica_reserve(leader, 200, &space, nullptr), PYR_OK);
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    return (struct bytes){space.data, builder_seal(&builder, &identity).count};
}

static enum pyr_err append_if(struct bytes batch, int64_t token, int64_t expected_end)
{
    const struct replica_request request = {.token = token, .expected_end = expected_end};

    return replica_append_if(leader, batch, &request, &(struct replica_response){0}, nullptr);
}

TEST(replica_guards, keep_a_batch_whose_refusal_cannot_be_logged)
{
    struct batch_header header;
    begin(1);
    const struct bytes batch = build_batch(PRODUCER, 0);
    int64_t end = node->log->offset_end;

    CHECK_INT(append_if(batch, NO - 1, NO), PYR_ERR_INVALID);
    CHECK_INT(append_if(batch, NO, NO - 1), PYR_ERR_INVALID);
    CHECK(override_restore(fill_wal(leader) && append_if(batch, NO, 0) == PYR_ERR_BUSY));
    CHECK_INT(batch_read_verified(batch, &header, nullptr), PYR_OK);
    CHECK_INT(header.producer_id, PRODUCER);
    CHECK(!replica_can_propose(leader));
    CHECK_WITH(leader->state.is_known, false,
               !replica_find_original(leader, &header, &(struct replica_response){0}));

    const struct control control = {.type = CONTROL_TOKEN};
    CHECK_WITH(leader->is_stopping, true,
               propose_control(leader, &control, &(struct replica_proposal){0}, nullptr) ==
                   PYR_ERR_NOT_LEADER);
    CHECK_INT(append_if(batch, NO, NO), PYR_ERR_NOT_LEADER); /* The reservation is gone. */
    CHECK_INT(node->log->offset_end, end);
    trio_deinit();
}

static enum pyr_err append_marker(struct marker marker)
{
    marker.producer_id = PRODUCER;
    return replica_append_marker(leader, &marker, 0, &(struct replica_response){0}, nullptr);
}

/* LOS-3 */
TEST(replica_guards, refuse_a_producer_whose_marker_may_be_lost)
{
    struct offset_pair stable;
    struct bytes_mut space;
    struct builder builder;
    begin(1);
    CHECK_INT(replica_reserve(leader, 200, &space, nullptr), PYR_OK);
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    const struct batch_identity identity = {.producer_id = PRODUCER, .is_transactional = true};
    struct replica_proposal first;
    CHECK_INT(replica_append(leader, builder_seal(&builder, &identity).count, 0, &first, nullptr),
              PYR_OK);
    trio_await_sync();
    /* A loaded snapshot can be ahead of the commit offset. */
    CHECK_WITH(node->log->offset_committed, first.offset - 1,
               replica_stable_offset(leader, &stable) && stable.raw == first.offset - 1);

    leader->state.producers.gap_end = first.offset_end;
    CHECK_INT(append_marker((struct marker){.is_commit = true}), PYR_ERR_CORRUPT);
    CHECK_INT(append_marker((struct marker){.is_commit = false}), PYR_ERR_CORRUPT);
    CHECK_INT(replica_check_producer(leader, &(struct batch_sequence){.id = PRODUCER},
                                     &(struct replica_response){0}, nullptr),
              PYR_ERR_CORRUPT);
    CHECK_INT(node->log->offset_end, first.offset_end);
    trio_deinit();
}

TEST(replica_guards, confirm_nothing_after_a_failure)
{
    struct replica_receipt receipt;
    begin(1);
    const struct replica_proposal first = {leader->consensus.promised_epoch, 0, 1};
    const struct replica_response gap = {.needs_barrier = true,
                                         .epoch = first.epoch,
                                         .validated_ns = 1};
    CHECK_INT(replica_response_status(leader, &gap), COMMIT_STATUS_COMMITTED);
    CHECK_WITH(leader->consensus.committed, INT64_MAX, !replica_barrier_holds(leader, 1));
    CHECK(replica_has_copies(leader, 1, REPLICAS + 1));
    CHECK_WITH(node->log->options.policy, PARTITION_POLICY_BATCH,
               replica_has_copies(leader, 1, REPLICAS));
    CHECK_WITH(follower->consensus.epochs.count, 0,
               OVERRIDE(follower->consensus.epochs.offset_end, 0) &&
                   replica_commit_status(follower, &first) == COMMIT_STATUS_LOST);

    replica_fail(leader, &(struct pyr_error){.code = PYR_ERR_IO});
    replica_fail(leader, &(struct pyr_error){.code = PYR_ERR_FAILED});

    CHECK_INT(replica_health(leader, nullptr), PYR_ERR_IO);
    CHECK_INT(replica_response_status(leader, &gap), COMMIT_STATUS_LOST);
    CHECK_INT(replica_receipt(leader, &first, &receipt, nullptr), PYR_ERR_NOT_LEADER);
    CHECK(!replica_barrier_holds(leader, 1));
    CHECK_INT(replica_force_reconfigure(leader, &(struct consensus_force_request){0}, &(int64_t){0},
                                        nullptr),
              PYR_ERR_IO);
    leader->configured--;
    replica_sync_core(leader);
    CHECK(leader->configured != leader->membership.changes);
    trio_deinit();
}

/* -- Producers -- */

TEST(replica_guards, admit_a_producer_again_once_its_refusal_is_old)
{
    const struct batch_sequence second = {.id = PRODUCER, .sequence_first = 1};
    begin(1);
    leader->refused_account = leader->state.producers.header.account;

    CHECK_WITH(leader->refused_until_ns, UINT64_MAX, !replica_admit_batch(leader, &second));
    CHECK(replica_admit_batch(leader, &second));

    int64_t end = node->log->offset_end;
    CHECK_WITH(leader->state.is_known, false,
               replica_set_producer_account(leader, PRODUCER, 5, nullptr) == PYR_OK);
    CHECK_INT(node->log->offset_end, end);
    trio_deinit();
}

TEST(replica_guards, keep_a_producer_from_growing_beyond_its_account)
{
    struct batch_sequence next = {.id = PRODUCER};
    begin(1);
    struct io *io = node->fixture.io;
    CHECK_INT(replica_set_producer_account(leader, PRODUCER, 5, nullptr), PYR_OK);
    CHECK_INT(append_if(build_batch(PRODUCER + 1, 0), NO, NO), PYR_OK);
    CHECK_INT(append_if(build_batch(PRODUCER, 0), NO, NO), PYR_OK);
    CHECK(replica_admit_batch(leader, &next));

    budget_configure(io, (struct budget_options){.bytes_max = GIB, .is_exact = true});
    budget_charge(io, 5, MEMORY_PRODUCERS, GIB);
    CHECK(!replica_admit_batch(leader, &next));

    budget_charge(io, 5, MEMORY_PRODUCERS, -(int64_t)GIB);
    trio_deinit();
}

/* One control batch removes only so many producers, and the next one follows at once. */
SLOW_TEST(replica_guards, expire_many_producers_in_steps)
{
    (void)trio_init_small(16 * MIB);
    find_roles();
    const struct producer_table *table = &leader->state.producers.table;
    for (int64_t id = 0; id < PRODUCER_EXPIRY_STEP + 1000; id++) {
        CHECK_INT(append_if(build_batch(id, 0), NO, NO), PYR_OK);
        if (id % 16 == 0) {
            trio_await_sync();
        }
        if (id == PRODUCER_EXPIRY_STEP) {
            sim_suspend(node->fixture.sim, 3600 * NS_PER_S);
        }
    }
    sim_suspend(node->fixture.sim, NS_PER_S * 48 * 3600);

    replica_expire_producers(leader);
    CHECK(table->producer_count > 0 && table->producer_count < 1000);
    replica_expire_producers(leader);
    CHECK_INT(table->producer_count, 0);
    trio_deinit();
}

/* -- Reads and heartbeats -- */

TEST(replica_guards, hold_a_quorum_read_that_cannot_be_served)
{
    struct replica_read read;
    begin(1);
    struct consensus *consensus = &follower->consensus;
    CHECK_INT(replica_read_start(follower, &read, nullptr), PYR_OK);
    const struct peer_msg stray = {
        .envelope.from = node->self,
        .message = {.kind = CONSENSUS_GET_LOG_END_RESPONSE,
                    .as.log_end = {consensus->request_nonce, .number = read.inner.number}}};
    replica_read_on_response(follower, &stray); /* It is about another log. */
    CHECK_INT(replica_read_step(follower, &read), QUORUM_READ_ASKING);
    while (replica_read_step(follower, &read) != QUORUM_READ_DONE) {
        trio_tick();
    }

    CHECK_WITH(follower->is_stopping, true,
               replica_read_step(follower, &read) == QUORUM_READ_ASKING);
    CHECK_WITH(consensus->set.halves[0].reads_allowed, false,
               replica_read_step(follower, &read) == QUORUM_READ_ASKING);
    replica_read_end(follower, &read);
    trio_deinit();
}

/* Return the commit offset of the follower after a heartbeat of @from that commits everything. */
static int64_t commit_after_heartbeat(const struct replica_id *from, int32_t epoch)
{
    (void)replica_on_heartbeat(follower, from, epoch, INT64_MAX);
    return follower->partition->offset_committed;
}

/* RPL-5: only the leader that sent the waiting append is known to have the same log. */
TEST(replica_guards, commit_during_a_wait_for_space_only_for_the_same_leader)
{
    trio_init_polling(3);
    find_roles();
    const struct replica_id *other = &trio.nodes[(node->number + 2) % REPLICAS].self;
    int32_t epoch = leader->consensus.promised_epoch;
    int64_t committed = node->log->offset_committed;
    trio_append_many(node->number, 0, 1);
    while (follower->partition->offset_end == committed) {
        trio_tick();
    }
    follower->deferred[follower->deferred_first].kind = CONSENSUS_EFFECT_APPEND;
    follower->deferred_count = 1;

    CHECK_INT(commit_after_heartbeat(other, epoch), committed);
    CHECK_INT(commit_after_heartbeat(&node->self, epoch - 1), committed);
    CHECK(replica_follows(follower, &node->self, epoch) &&
          !replica_follows(follower, other, epoch));
    CHECK_WITH(follower->is_stopping, true, !replica_follows(follower, &node->self, epoch));
    CHECK_WITH(follower->deferred[follower->deferred_first].kind, CONSENSUS_EFFECT_TRUNCATE,
               !replica_follows(follower, &node->self, epoch) &&
                   effects_deadline_ns(follower) == UINT64_MAX &&
                   commit_after_heartbeat(&node->self, epoch) == committed);
    CHECK_WITH(follower->consensus.leader, QUORUM_NO_MEMBER,
               effects_deadline_ns(follower) ==
                   follower->deferred_ns + follower->consensus.timeout_ns);
    replica_schedule(follower);
    replica_schedule_retry(follower);
    CHECK(!follower->is_blocked);

    follower->deferred_count = 0;
    CHECK(OVERRIDE(leader->is_stopping, true));
    replica_transfer_leadership(leader, other);
    CHECK(override_restore(leader->consensus.leadership.successor == QUORUM_NO_MEMBER));
    trio_deinit();
}

TEST(replica_guards, describe_an_election_whose_voters_or_log_are_gone)
{
    begin(1);
    struct consensus *consensus = &leader->consensus;
    const struct quorum_position ahead = {consensus->promised_epoch, INT64_MAX};

    CHECK_WITH(consensus->leadership.successor, REPLICAS,
               replica_elections(leader).successor.value == 0);
    CHECK_WITH(consensus->epochs.count, 0, replica_elections(leader).takeover_ns == 0);
    CHECK_WITH(consensus->rollback.previous_log_end, ahead,
               replica_elections(leader).may_lack_data);
    CHECK_WITH(follower->consensus.leader, QUORUM_NO_MEMBER, !replica_status(follower).leader);
    CHECK(!replica_has_lagging_learner(follower));
    trio_deinit();
}

/* -- Sending -- */

TEST(replica_guards, send_nothing_for_an_earlier_epoch)
{
    begin(RECORDS);
    int other = (node->number + 1) % REPLICAS;
    struct follower_stream *stream = &leader->streams[other];
    struct replica_effect send = {.members = 1U << other,
                                  .message = consensus_observer_message(&leader->consensus, 1)};
    uint64_t sent_count = leader->counts.batch_msgs_sent;
    send.message.epoch--;
    replicator_queue(leader, &send);
    CHECK_INT(replicator_due_ns(leader), UINT64_MAX);
    CHECK(!replicator_send(leader) && !stream->read);

    /* A follower that is far behind is served without the page cache. */
    send.message.epoch++;
    send.message.as.batches.epoch = EPOCH_NONE;
    replicator_queue(leader, &send);
    CHECK_WITH(node->log->offset_end, INT32_MAX, !replicator_send(leader));
    CHECK(stream->read && stream->read->log.reader.bypasses_page_cache);
    CHECK_WITH(stream->next.kind, CONSENSUS_APPEND,
               OVERRIDE(stream->throttled_until_ns, 1) && replicator_due_ns(leader) == UINT64_MAX);
    stream->read->message.epoch--;
    while (stream->read) {
        trio_tick();
    }
    CHECK_INT(leader->counts.batch_msgs_sent, sent_count);
    trio_deinit();
}

TEST(replica_guards, estimate_no_lag_from_an_empty_segment)
{
    begin(RECORDS);
    int other = (node->number + 1) % REPLICAS;
    struct replica_effect send = {.members = 1U << other,
                                  .message = consensus_observer_message(&leader->consensus, 1)};
    send.message.as.batches.epoch = EPOCH_NONE;
    replicator_queue(leader, &send);

    CHECK_WITH(node->log->segments->rows[0]->info.end.position, 0, !replicator_send(leader));

    CHECK(!leader->streams[other].read->log.reader.bypasses_page_cache);
    while (leader->streams[other].read) {
        trio_tick();
    }
    trio_deinit();
}

TEST(replica_guards, wake_for_the_first_throttled_follower)
{
    begin(1);
    struct follower_stream *streams = leader->streams;
    uint64_t later_ns = replica_now_ns(leader) + NS_PER_S;
    const struct replica_effect send = {.members = 3, .message.kind = CONSENSUS_APPEND};
    replicator_queue(leader, &send);
    streams[0].throttled_until_ns = later_ns;
    streams[1].throttled_until_ns = later_ns + 1;
    CHECK_INT(replicator_due_ns(leader), later_ns);

    /* PAC-2: the followers would never catch up at this rate, so they do not wait. */
    CHECK(!replicator_send(leader));
    CHECK_INT(leader->streams_busy, 0);

    /* Reports of sent batches survive a change of the peers, and are dropped by the close. */
    for (int peer = 0; peer < 2; peer++) {
        streams[peer].is_sent = true;
        streams[peer].epoch = peer;
    }
    replicator_renumber(leader);
    CHECK_INT(leader->streams_busy, 3);
    trio_deinit();
}

/* Repeating the read would never end. */
TEST(replica_guards, do_not_repeat_a_read_that_had_enough_space)
{
    begin(0);
    struct log_reader reader = {0};
    struct queued_read read = {.shard = node->fixture.shard, .reader = &reader};
    read.shard->read_queue.running_count++;

    CHECK(read_queue_finish(&read, PYR_ERR_TOO_LARGE));

    trio_deinit();
}

/* -- The log start -- */

static enum pyr_err delete_segments(int64_t offset, int64_t record_offset)
{
    return replica_delete_segments(leader, offset, (struct record_offset){record_offset},
                                   &(int64_t){0}, nullptr);
}

TEST(replica_guards, delete_nothing_out_of_range_or_without_space)
{
    begin(RECORDS);
    int64_t end = node->log->offset_end;
    int64_t record_offset = partition_record_offset(node->log, end).value;

    CHECK_INT(delete_segments(end + 1, record_offset), PYR_ERR_OUT_OF_RANGE);
    CHECK_INT(delete_segments(end, record_offset + 1), PYR_ERR_OUT_OF_RANGE);
    CHECK(
        override_restore(fill_wal(leader) && delete_segments(end, record_offset) == PYR_ERR_BUSY));
    CHECK_WITH(leader->state.is_known, false, replica_start_limit(leader, end) == 0);

    /* A slow voter holds back the deletion, unless the disk is nearly full. */
    int64_t *match = &leader->consensus.matches[(node->number + 1) % REPLICAS];
    CHECK_WITH(*match, 1, replica_start_limit(leader, end) == 1);
    CHECK_WITH(*match, 1,
               OVERRIDE(node->fixture.shard->is_space_low, true) &&
                   replica_start_limit(leader, end) == end);
    CHECK_INT(node->log->offset_end, end);
    trio_deinit();
}

static bool stays_at_start(int64_t leader_start)
{
    follower->leader_start = leader_start;
    replica_start_step(follower);
    return follower->start_retry_ns == UINT64_MAX && follower->partition->offset_start == 0;
}

TEST(replica_guards, follow_the_leaders_start_only_by_whole_committed_segments)
{
    begin(RECORDS);
    struct partition *log = follower->partition;

    CHECK(stays_at_start(1));
    CHECK(stays_at_start(log->offset_end + 1));
    CHECK(OVERRIDE(log->offset_start, 1));
    follower->leader_start = 1;
    replica_start_step(follower);
    CHECK(override_restore(follower->start_retry_ns == UINT64_MAX));

    /* Only the offset that clients see is behind. */
    CHECK_WITH(log->record_start.value, -1, stays_at_start(0) && log->record_start.value == 0);
    trio_deinit();
}

TEST(replica_guards, change_a_tiered_log_only_while_its_mark_is_settled)
{
    struct replica_proposal proposal;
    begin(RECORDS);
    struct tier_marks *marks = &leader->state.tier;
    int64_t end = node->log->offset_end;
    const struct record_offset one = {1};

    CHECK_WITH(leader->state.is_known, false, !replica_tier_is_settled(leader));
    CHECK_WITH(follower->partition->options.is_tiered, true,
               replica_trim(follower, one, &proposal, nullptr) == PYR_ERR_NOT_LEADER);
    CHECK(
        override_restore(fill_wal(leader) && replica_tier_start_phase(leader, 1) == PYR_ERR_BUSY));
    CHECK_WITH(marks->committed.start, 1, replica_tier_start_phase(leader, 1) == PYR_ERR_BUSY);
    CHECK_INT(replica_tier_delete_local(leader, true), PYR_OK);
    CHECK_INT(node->log->offset_end, end);

    marks->committed = (struct tier_mark){.phase = TIER_FIRST_PHASE, .end = RECORDS};
    CHECK_INT(replica_compaction_limit(leader, end), 0);
    CHECK_INT(replica_uploaded_end(leader).value, RECORDS);
    CHECK_WITH(marks->pending_end, end, replica_uploaded_end(leader).value == 0);
    marks->committed = (struct tier_mark){0};
    trio_deinit();
}

/* -- Snapshots and files -- */

static bool starts_save(void)
{
    leader->state.bytes_since_snapshot = INT64_MAX;
    replica_state_step(leader);
    (void)replica_snapshot_covers(leader, leader->state.conditions.committed);
    return leader->saving != nullptr;
}

TEST(replica_guards, write_no_snapshot_of_a_deleted_log_or_a_failed_shard)
{
    uint64_t wake_ns = UINT64_MAX;
    begin(0);
    CHECK_INT(replica_open_read_bytes(leader), 0);
    CHECK_INT(replica_purge_limit(leader, 1, 1000, &wake_ns), 0); /* The log has no record. */

    CHECK_WITH(node->fixture.shard->failure.code, PYR_ERR_IO, !starts_save());
    node->log->wants_snapshot_check = true;
    CHECK_WITH(node->log->is_deleting, true, !starts_save());
    leader->state.bytes_since_snapshot = 0;
    io_testing_fail_allocation(node->fixture.io, 1);
    replica_state_step(leader);
    CHECK(!leader->saving && !node->log->wants_snapshot_check);

    io_testing_fail_allocation(node->fixture.io, 2); /* That of the encoded snapshot. */
    CHECK(!replica_snapshot_covers(leader, 1) && !leader->saving);
    CHECK(starts_save());
    trio_deinit();
}

/* Delete the first records of the log, and then drop the follower's state. */
static void trim_and_drop_state(void)
{
    CHECK_INT(append_if(build_batch(PRODUCER, 0), NO, NO), PYR_OK);
    CHECK_INT(replica_delete_before(leader, 2, &(struct replica_proposal){0}, nullptr), PYR_OK);
    for (int round = 0; follower->partition->offset_start == 0; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }
    partition_state_clear(&follower->state);
}

/* A lack of memory says nothing about the snapshot, which alone knows the deleted batches. */
TEST(replica_guards, keep_their_snapshot_whichever_allocation_of_a_build_fails)
{
    begin(RECORDS);
    trim_and_drop_state();
    struct partition *log = follower->partition;

    /* The snapshot is ahead of the log. */
    CHECK_WITH(log->offset_committed, 2,
               OVERRIDE(follower->consensus.epochs.offset_end, 2) && replica_state_build(follower));
    CHECK(follower->snapshot_awaited.end > 2 && follower->membership.is_known);

    for (uint64_t nth = 1; !follower->state.is_known; nth++) {
        io_testing_fail_allocation(log->shard->io, nth);
        CHECK(replica_state_build(follower));
        CHECK(follower->state.is_known || follower->state_failure == PYR_ERR_NO_MEMORY);
    }
    io_testing_fail_allocation(log->shard->io, 0);
    CHECK_INT(follower->counts.states_lost, 0);
    CHECK_INT(follower->state.producers.table.producer_count, 1);
    trio_deinit();
}

/* Take one step of a build of the follower's state, and wait for the read that it starts. */
static bool build_in_background(void)
{
    struct test_replica *host = follower->options.ctx;
    struct io_turn turn;

    io_turn_begin(&turn, host->fixture.loop);
    bool is_done = replica_state_build(follower);
    (void)io_turn_swap(nullptr);
    while (follower->reads > 0) {
        shard_case_tick(&host->fixture);
    }
    return is_done;
}

/* Flush @record_count records without a snapshot, and drop the follower's state. */
static void begin_without_state(uint64_t record_count)
{
    trio_init(2, 0);
    trio_stop_snapshots();
    trio_append_many(trio_await_leader(), 0, record_count);
    trio_await_flush();
    find_roles();
    partition_state_clear(&follower->state);
}

/* No checksum covers a batch's offset. */
TEST(replica_guards, build_no_state_from_a_placeholder_for_earlier_offsets)
{
    begin_without_state(1);
    const struct partition *log = follower->partition;
    uint8_t *last = log->cached.last->data + log->cached.last->bytes_used;
    batch_seal((struct bytes_mut){last, BATCH_HEADER_BYTES},
               &(struct batch_header){.attributes = BATCH_ATTRIBUTE_CONTROL});

    CHECK_WITH(log->cached.last->bytes_used, log->cached.last->bytes_used + BATCH_HEADER_BYTES,
               replica_state_build(follower));

    CHECK_INT(follower->state.conditions.offset_end, log->offset_end);
    CHECK_INT(follower->state.conditions.internal_count, log->cached.internal_count);
    trio_deinit();
}

TEST(replica_guards, end_a_build_at_a_gap_whose_segment_has_been_deleted_since_the_read)
{
    begin_without_state(1);
    const struct test_replica *host = follower->options.ctx;
    struct segment_log *segments = host->log->segments;
    partition_drop_cache(host->log);
    segment_log_set_only_copy(segments, true);
    CHECK(sim_disk_flip(host->disk, "/data/replica-0/00000000000000000000.log", 30, 0));
    CHECK(!build_in_background() && !build_in_background());

    CHECK_WITH(segments->count, 0, build_in_background());

    CHECK(replica_state_is_blocked(follower) && !segment_damage_has_gaps(segments, 0));
    trio_deinit();
}

TEST(replica_guards, start_a_build_again_if_its_next_batches_are_deleted)
{
    begin_without_state(RECORDS);
    partition_drop_cache(follower->partition);
    CHECK(!build_in_background() && !build_in_background()); /* The snapshot, then a segment. */
    uint64_t builds = follower->counts.state_builds;

    CHECK_WITH(follower->partition->offset_start, 2, !build_in_background());

    CHECK_INT(follower->counts.state_builds, builds + 1);
    trio_deinit();
}

/* The log has committed a newer epoch, so it will never reach the snapshot's position. */
TEST(replica_guards, forgo_a_snapshot_of_an_older_epoch_until_a_new_one_suffices)
{
    begin(RECORDS);
    struct segment_log *segments = node->log->segments;
    struct segment_info *last = &segments->rows[segments->count - 1]->info;
    while (leader->saving) {
        trio_tick();
    }

    replica_snapshot_await(leader,
                           (struct quorum_position){leader->consensus.promised_epoch - 1, 99});
    replica_state_step(leader);
    CHECK(leader->state.is_known && leader->forgoes_snapshot);

    /* Compaction has passed the new snapshot by the time that it is saved. */
    CHECK(leader->saving);
    while (!replica_snapshot_is_idle(leader)) {
        shard_case_tick(&node->fixture);
    }
    CHECK(OVERRIDE(last->is_cleaned, true) && OVERRIDE(last->end.offset, 99));
    replica_state_step(leader);
    CHECK(override_restore(leader->forgoes_snapshot && !leader->saving));
    trio_deinit();
}

TEST(replica_guards, check_no_files_of_a_deleted_log_or_without_a_configuration)
{
    begin(RECORDS);
    segment_mirror_set(node->log->segments, true);
    segment_mirror_request_check(node->log->segments, 0, 1);

    CHECK_WITH(leader->is_config_unknown, true, !mirror_delays_repair(leader));
    CHECK(OVERRIDE(node->log->is_deleting, true));
    mirror_step(leader);

    CHECK(override_restore(leader->mirror.check == nullptr));
    trio_deinit();
}

TEST(replica_guards, keep_their_tables_if_new_ones_do_not_fit)
{
    static const uint8_t oversized[4096];
    begin(1);
    const struct epoch_table *epochs = &leader->consensus.epochs;

    io_testing_fail_allocation(node->fixture.io, 1);
    CHECK(!replica_epochs_reserve(leader, 100));
    CHECK(replica_epochs_reserve(leader, 100) && epochs->count_max > 100);
    CHECK_INT(epochs_position(epochs).epoch, leader->consensus.promised_epoch);

    peer_acks_store(node->log, (struct bytes){oversized, sizeof oversized});
    CHECK_INT(node->log->peer_acks_bytes, 0);
    trio_deinit();
}

/* The first replica of a shard also allocates the array of effects that all of them share. */
TEST(replica_guards, open_only_with_a_valid_configuration_and_enough_memory)
{
    trio_init(2, 0);
    node = &trio.nodes[0];
    struct replica_options options = node->replica->options;
    struct shard *shard = node->fixture.shard;
    replica_close(node->replica);
    io_free(shard->io, shard->effects);
    shard->effects = nullptr;

    CHECK_WITH(trio.config.rules.write_quorum, 0,
               replica_open(node->log, &options, &node->replica, nullptr) == PYR_ERR_INVALID);
    io_testing_fail_allocation(shard->io, 5);
    CHECK_INT(replica_open(node->log, &options, &node->replica, nullptr), PYR_ERR_NO_MEMORY);
    CHECK(!shard->effects);

    CHECK_INT(replica_open(node->log, &options, &node->replica, nullptr), PYR_OK);
    trio_deinit();
}

/* -- Copies of segments -- */

TEST(replica_guards, copy_segments_only_if_there_is_one_to_replace)
{
    begin(RECORDS);
    struct partition *log = follower->partition;
    CHECK_WITH(log->has_install_file, true, !install_start_repair(follower, QUORUM_NO_MEMBER));
    io_testing_fail_allocation(log->shard->io, 1);
    CHECK(OVERRIDE(log->has_install_file, true));
    install_step(follower);
    CHECK(override_restore(follower->install == nullptr));

    CHECK(install_start_repair(follower, QUORUM_NO_MEMBER));
    CHECK(OVERRIDE(follower->damage, INT64_MAX));
    log->compaction.job = (void *)follower;
    install_step(follower);
    CHECK_INT(follower->counts.installs_abandoned, 0);
    log->compaction.job = nullptr;
    install_step(follower);

    CHECK(override_restore(follower->counts.installs_abandoned == 1));
    trio_deinit();
}

/* CMP-4: the state may yet be built, and its snapshot must be saved first. */
TEST(replica_guards, switch_to_a_copy_without_a_state_only_if_damage_prevents_one)
{
    begin(RECORDS);
    partition_state_clear(&follower->state);
    follower->state_retry_ns = UINT64_MAX;
    trio_run(100);
    follower->snapshot_offset = 0;
    follower->damage = 0;
    CHECK(install_start_repair(follower, QUORUM_NO_MEMBER));

    trio_run(1000);
    CHECK(install_is_copying(follower) && !install_is_committing(follower));
    follower->state_failure = PYR_ERR_CORRUPT;

    trio_run(1000);
    CHECK_INT(follower->counts.installs, 1);
    trio_deinit();
}

/* -- Timeouts -- */

TEST(replica_guards, pass_on_a_turn_that_is_no_longer_needed)
{
    begin(0);
    struct shard *shard = follower->partition->shard;
    turn_release(follower);

    /* The turn was granted while the replica was still the leader. */
    shard->leader_turns.taken_count = 1;
    follower->turn = (struct replica_turn){.state = TURN_GRANTED, .queue = &shard->leader_turns};
    CHECK(turn_take(follower, replica_now_ns(follower)));
    CHECK(shard->leader_turns.taken_count == 0 && shard->election_turns.taken_count == 1);

    follower->turn.state = TURN_GRANTED;
    turn_update(follower, false);
    CHECK(shard->election_turns.taken_count == 0 && !replica_has_turn(follower));
    trio_deinit();
}

static bool is_watched(void *)
{
    return true;
}

/* Return whether the follower extends its timer by many election timeouts. */
static bool falls_asleep(void)
{
    io_timer_stop(follower->partition->shard->loop, &follower->timer);
    replica_step(follower);
    return follower->timer.deadline_ns >
           replica_now_ns(follower) + 10 * follower->consensus.timeout_ns;
}

TEST(replica_guards, sleep_only_with_a_leader_and_no_vote_to_send)
{
    begin(0);
    trio_run(100);
    follower->options.is_watched = is_watched;

    CHECK(falls_asleep());
    CHECK_WITH(follower->consensus.vote.is_pending, true, !falls_asleep());
    CHECK_WITH(follower->consensus.leader, QUORUM_NO_MEMBER, !falls_asleep());
    trio_deinit();
}

/* MEM-1, MEM-6 */
TEST(replica_guards, report_nothing_to_a_waiting_or_stopped_state_machine)
{
    begin(0);
    CHECK_INT(append_if(build_batch(PRODUCER, 0), NO, NO), PYR_OK);

    CHECK(OVERRIDE(leader->deferred_count, 1));
    replica_sync_core(leader);

    CHECK(override_restore(leader->consensus.epochs.offset_end < node->log->offset_end));
    CHECK_WITH(follower->consensus.role, CONSENSUS_STOPPED,
               OVERRIDE(follower->membership.changes, follower->configured + 1) &&
                   !config_has_changed(follower));
    trio_deinit();
}

/* Only an election that accepts the loss may forget how long the log was. */
TEST(replica_guards, remember_a_lost_tail_if_a_forced_election_changes_nothing)
{
    begin(0);
    struct consensus *consensus = &follower->consensus;
    const struct quorum_position lost_end = {consensus->promised_epoch, 99};
    const struct consensus_force_request order = {.nodes = &node->self.node, .node_count = 1};
    consensus->leader = QUORUM_NO_MEMBER;
    consensus->forced.excluded[consensus->forced.excluded_count++] = node->self;
    consensus->rollback.previous_log_end = follower->partition->previous_log_end = lost_end;

    CHECK_INT(replica_force_reconfigure(follower, &order, &(int64_t){0}, nullptr), PYR_OK);

    CHECK_INT(follower->partition->previous_log_end.end, lost_end.end);
    trio_deinit();
}

/* Stands for an owner that stops the leader from a callback. */
static void stop_during_step(void *, const struct replica_id *, const struct peer_msg *)
{
    CHECK(leader->is_processing);
    leader->is_stopping = true;
    io_timer_stop(node->fixture.loop, &leader->timer);
}

TEST(replica_guards, set_no_timer_if_they_are_stopped_during_a_step)
{
    begin(0);
    leader->options.send = stop_during_step;

    CHECK_INT(append_if(build_batch(PRODUCER, 0), NO, NO), PYR_OK);
    for (int round = 0; !leader->is_stopping; round++) {
        CHECK(round < GROUP_TICKS_MAX);
        trio_tick();
    }

    CHECK(!leader->timer.is_started);
    trio_deinit();
}

/* A table that is replicated drops the records without a key once its readers have passed them. */
TEST(replica_guards, compact_again_only_to_drop_enough_keyless_records)
{
    begin(RECORDS);
    struct partition *log = node->log;
    CHECK_INT(shard_save(log->shard, nullptr), PYR_OK);
    log->options.is_compacted = true;
    log->options.compaction.delete_retention_ms = PYR_FOREVER;
    log->cleaned.end = leader->snapshot_offset = log->checkpoint.durable.segment;

    for (int has_keyless = 0; has_keyless < 2; has_keyless++) {
        partition_drop_keyless(log, has_keyless * log->offset_committed);
        log->compaction.due_ns = 1;
        log->shard->cleaner.has_waiting = true;
        log->shard->cleaner.checkpoints = log->shard->checkpoint.count;
        log->shard->cleaner.position = log->shard->position_end;

        shard_compaction_step(log->shard, false);

        CHECK_INT(log->compaction.job != nullptr, has_keyless);
    }
    trio_deinit();
}
