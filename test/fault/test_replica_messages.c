/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a replica handles peer messages that healthy peers rarely or never send.
 *
 * Covers partition/replica/receive.c, partition/replica/repair_source.c and
 * partition/replica/log_hash.c.
 */
#include <errno.h>

#include "fault/override.h"
#include "fault/replica_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"

/* Start three replicas with @count records, and return the leader. */
static int begin(uint64_t count)
{
    int leader = trio_init_small(4096);
    trio_append_many(leader, 0, count);
    trio_await_sync();
    return leader;
}

/* Return an empty message of @kind from replica @number. */
static struct peer_msg message_from(int number, enum consensus_message_kind kind)
{
    const struct consensus *consensus = &trio.nodes[number].replica->consensus;

    return (struct peer_msg){.envelope = consensus->self,
                             .message = {.kind = kind,
                                         .epoch = consensus->promised_epoch,
                                         .promised_epoch = consensus->promised_epoch}};
}

/* Send @request to replica @number, and return the response that it must give at once. */
static const struct peer_msg *exchange(int number, const struct peer_msg *request)
{
    uint32_t count = trio.msg_count;

    CHECK_INT(replica_receive(trio.nodes[number].replica, request, nullptr), PYR_OK);
    CHECK_INT(trio.msg_count, count + 1);
    return &trio.msgs[count].msg;
}

TEST(replica_messages, refuses_batches_in_a_vote_request)
{
    int leader = begin(0);
    struct replica *replica = trio.nodes[leader].replica;
    struct peer_msg msg = message_from((leader + 1) % REPLICAS, CONSENSUS_VOTE);
    msg.batches = bytes_of_text("batch");

    CHECK_INT(replica_receive(replica, &msg, nullptr), PYR_ERR_INVALID);

    CHECK_INT(replica_counts(replica)->msgs_bad, 1);
    trio_deinit();
}

/* Build a batch of @count records in @memory. */
static struct bytes_mut batch_of(struct bytes_mut memory, int count)
{
    struct builder builder;

    builder_init(&builder, memory);
    for (int index = 0; index < count; index++) {
        CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    }
    return builder_seal(&builder, &BATCH_IDENTITY_NONE);
}

/* Let replica @number receive @msg with one batch that is as @declared. */
static void receive_batch(int number, struct peer_msg msg, struct consensus_batches declared)
{
    uint8_t memory[200];
    const struct bytes_mut batch = batch_of((struct bytes_mut){memory, sizeof memory},
                                            (int)(declared.offset_end - declared.before.end));

    batch_set_offset_and_epoch(batch, declared.before.end, declared.epoch);
    msg.batches = (struct bytes){batch.data, batch.count};
    msg.message.as.batches = declared;
    CHECK_INT(replica_receive(trio.nodes[number].replica, &msg, nullptr), PYR_OK);
}

/* RPL-13. The followers have a batch that the leader forgot when it was reverted to a snapshot.
 * After a restart, they no longer know that it came from this leader. */
TEST(replica_messages, exposes_a_leader_whose_batch_spans_the_log_end)
{
    struct replica_proposal proposal;
    struct bytes_mut space;
    int leader = begin(1);
    struct replica *reverted = trio.nodes[leader].replica;
    const struct peer_msg msg = message_from(leader, CONSENSUS_APPEND);
    int32_t epoch = msg.message.epoch;
    int64_t end = trio.nodes[leader].log->offset_end;
    for (int step = 1; step < REPLICAS; step++) {
        int follower = (leader + step) % REPLICAS;
        receive_batch(follower, msg,
                      (struct consensus_batches){.before = {epoch, end},
                                                 .epoch = epoch,
                                                 .offset_end = end + 1});
        trio_stop(follower, false);
        trio_start(follower);
    }

    CHECK_INT(replica_reserve(reverted, 200, &space, nullptr), PYR_OK);
    CHECK_INT(replica_append(reverted, batch_of(space, 2).count, 0, &proposal, nullptr), PYR_OK);
    replica_unreserve(reverted);
    CHECK_INT(proposal.offset, end);
    for (int tick = 0; replica_health(reverted, nullptr) == PYR_OK; tick++) {
        CHECK(tick < GROUP_TICKS_MAX);
        trio_tick();
    }

    CHECK(strstr(reverted->failure.message, "gone on without this one's 2 records"));
    for (int step = 1; step < REPLICAS; step++) {
        const struct test_replica *node = &trio.nodes[(leader + step) % REPLICAS];
        CHECK_INT(replica_health(node->replica, nullptr), PYR_OK);
        CHECK_INT(node->log->offset_end, end + 1);
    }
    trio_deinit();
}

TEST(replica_messages, never_appends_a_batch_that_spans_the_truncated_log_end)
{
    int leader = begin(1);
    int follower = (leader + 1) % REPLICAS;
    struct peer_msg msg = message_from(leader, CONSENSUS_APPEND);
    int32_t epoch = msg.message.epoch;
    int64_t end = trio.nodes[follower].log->offset_end;
    msg.message.epoch = epoch_of(epoch_round(epoch) + 1, epoch_node(epoch));
    receive_batch(follower, msg,
                  (struct consensus_batches){.before = {epoch, end},
                                             .epoch = msg.message.epoch,
                                             .offset_end = end + 1});

    msg.message.epoch = epoch_of(epoch_round(epoch) + 2, epoch_node(epoch));
    receive_batch(follower, msg,
                  (struct consensus_batches){.before = {epoch, end - 1},
                                             .epoch = epoch,
                                             .offset_end = end + 1});

    CHECK(strstr(trio.nodes[follower].replica->failure.message, "have no boundary"));
    CHECK_INT(trio.nodes[follower].log->offset_end, end);
    trio_deinit();
}

/* The batch may not be committed here until the requester has repaired it. */
TEST(replica_messages, sends_one_uncommitted_batch_for_a_range_if_it_is_intact)
{
    struct replica_proposal first;
    struct replica_proposal second;
    int leader = begin(1);
    CHECK_INT(trio_append(leader, 1, &first), PYR_OK);
    CHECK_INT(trio_append(leader, 2, &second), PYR_OK);
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);
    request.message.as.repair = (struct consensus_repair){.subject = REPAIR_SUBJECT_RANGE,
                                                          .offset = first.offset,
                                                          .offset_end = second.offset_end};

    const struct peer_msg *response = exchange(leader, &request);
    CHECK_INT(response->message.as.repair.offset_end, first.offset_end);
    CHECK_INT(batch_header_of(response->batches).base_offset, first.offset);
    CHECK_INT(batch_header_of(response->batches).bytes, response->batches.count);

    struct cache_chunk *chunk = trio.nodes[leader].log->cached.last;
    request.message.as.repair.offset = second.offset;
    chunk->data[chunk->bytes_used - 1] ^= 1;
    CHECK(exchange(leader, &request)->message.as.repair.is_missing);
    chunk->data[chunk->bytes_used - 1] ^= 1;
    trio_deinit();
}

/* The requester has forgotten the batch's epoch, so nobody can ever confirm the local batch. */
TEST(replica_messages, copies_no_uncommitted_batch_of_an_unknown_epoch)
{
    struct replica_proposal batch;
    int leader = begin(1);
    int follower = (leader + 1) % REPLICAS;
    CHECK_INT(trio_append(leader, 1, &batch), PYR_OK);
    while (trio.nodes[follower].log->offset_end < batch.offset_end) {
        trio_tick();
    }
    CHECK_INT(trio.nodes[follower].log->offset_committed, batch.offset);
    struct peer_msg request = message_from(leader, CONSENSUS_REPAIR);
    request.message.as.repair = (struct consensus_repair){.subject = REPAIR_SUBJECT_COPY,
                                                          .offset = batch.offset,
                                                          .offset_end = batch.offset_end};

    CHECK(exchange(follower, &request)->message.as.repair.is_missing);
    trio_deinit();
}

TEST(replica_messages, reports_a_hash_as_missing_without_memory_to_read_it)
{
    int leader = begin(40);
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);
    request.message.as.repair =
        (struct consensus_repair){.subject = REPAIR_SUBJECT_HASH, .offset_end = 1};
    CHECK(trio.nodes[leader].log->offset_written > 1);

    io_testing_fail_allocation(trio.nodes[leader].fixture.io, 1);

    CHECK(exchange(leader, &request)->message.as.repair.is_missing);
    trio_deinit();
}

static struct node_id differing;
static bool drops_hashes;

/* Change the hash in the acknowledgements of `differing`, and spoil its responses to queries. */
static void spoil_hashes(struct peer_msg *msg)
{
    struct consensus_message *message = &msg->message;

    if (!node_id_equal(msg->envelope.from.node, differing)) {
        return;
    }
    if (message->kind == CONSENSUS_APPEND_RESPONSE) {
        message->as.response.hash.value++;
    } else if (repair_is_about(message, REPAIR_SUBJECT_HASH) && drops_hashes) {
        message->kind = CONSENSUS_MESSAGE_NONE;
    } else if (repair_is_about(message, REPAIR_SUBJECT_HASH)) {
        message->as.repair.is_missing = true;
    }
}

/* RPL-13: the search for the first difference ends even if the follower is of no help. */
TEST(replica_messages, stops_a_differing_follower_whose_older_hashes_are_unknown)
{
    for (int round = 0; round < 2; round++) {
        int leader = begin(10);
        struct test_replica *node = &trio.nodes[(leader + 1) % REPLICAS];
        differing = node->self.node;
        drops_hashes = round == 1;
        trio.tamper = spoil_hashes;

        trio_append_many(leader, 0, 1);
        for (int tick = 0; replica_health(node->replica, nullptr) == PYR_OK; tick++) {
            CHECK(tick < GROUP_TICKS_MAX);
            trio_tick();
        }

        CHECK(strstr(node->replica->failure.message, "from offset 0 on"));
        CHECK_INT(trio_leader(), leader);
        trio_deinit();
    }
}

/* RPL-4. The replica must store the new epoch before it stops, and has no space for that yet. */
TEST(replica_messages, reports_a_conflict_that_it_finds_while_the_wal_is_full)
{
    int leader = begin(1);
    struct test_replica *node = &trio.nodes[(leader + 1) % REPLICAS];
    struct peer_msg msg = message_from(leader, CONSENSUS_APPEND);
    int32_t epoch = msg.message.epoch;
    int64_t end = node->log->offset_end;
    msg.message.epoch = epoch_of(epoch_round(epoch) + 1, epoch_node(epoch));
    node->fixture.shard->pending_count += SHARD_PENDING_MAX;
    receive_batch(node->number, msg,
                  (struct consensus_batches){.before = {epoch, end - 1},
                                             .epoch = msg.message.epoch,
                                             .offset_end = end});
    replica_step(node->replica);
    CHECK(replica_has_deferred(node->replica));

    node->fixture.shard->pending_count -= SHARD_PENDING_MAX;
    shard_replicas_step(node->fixture.shard);

    CHECK(strstr(node->replica->failure.message, "gone on without this one's 1 record"));
    CHECK_INT(node->log->offset_end, end);
    trio_deinit();
}

/* Let replica @number start a read for @request, and return it once it has finished. */
static struct peer_read *await_read(int number, const struct peer_msg *request)
{
    struct replica *replica = trio.nodes[number].replica;

    CHECK_INT(replica_receive(replica, request, nullptr), PYR_OK);
    while (!replica->repair_sources->is_done) {
        shard_case_tick(&trio.nodes[number].fixture);
    }
    return replica->repair_sources;
}

TEST(replica_messages, takes_a_hash_only_from_an_original_segment)
{
    struct consensus_hash hash;
    int leader = begin(10);
    trio_await_flush();
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);
    request.message.as.repair =
        (struct consensus_repair){.subject = REPAIR_SUBJECT_HASH, .offset_end = 1};
    struct peer_read *read = await_read(leader, &request);
    struct segment_view *view = &read->log.view;
    CHECK(log_hash_before_read(read, &hash));

    CHECK_WITH(view->info.is_cleaned, true, !log_hash_before_read(read, &hash));
    CHECK_WITH(view->info.start.kind, DIGEST_ENTRY_LOST, !log_hash_before_read(read, &hash));
    CHECK_WITH(view->passes_gaps, true, !log_hash_before_read(read, &hash));
    CHECK_WITH(read->log.reader.run.data.count, 0, !log_hash_before_read(read, &hash));

    read->log.err = PYR_ERR_IO;
    repair_source_step(trio.nodes[leader].replica);
    CHECK(trio.msgs[trio.msg_count - 1].msg.message.as.repair.is_missing);
    trio_deinit();
}

static bool is_hash_taken(struct replica *replica, const struct peer_msg *response)
{
    log_hash_on_response(replica, response);
    return replica->hash_search.responses[1].has_arrived;
}

TEST(replica_messages, searches_only_with_the_hashes_that_it_has_asked_for)
{
    int leader = begin(1);
    struct replica *replica = trio.nodes[leader].replica;
    struct hash_search *search = &replica->hash_search;
    struct peer_msg response = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR_RESPONSE);
    *search =
        (struct hash_search){.is_running = true, .follower = response.envelope.from, .high = 1};

    CHECK_WITH(search->is_running, false, !is_hash_taken(replica, &response));
    CHECK_WITH(search->offset, 1, !is_hash_taken(replica, &response));
    CHECK_WITH(response.envelope.from.node.value, 9, !is_hash_taken(replica, &response));
    CHECK(is_hash_taken(replica, &response));

    /* The leader has no hash, and the follower has been removed meanwhile. */
    search->responses[0] = (struct hash_response){.has_arrived = true, .is_missing = true};
    search->follower.node.value = 9;
    CHECK(!log_hash_search_step(replica));
    CHECK(!search->is_running && search->low == 1);
    trio_deinit();
}

/* Return how many messages replica @number sends at once in return for @request. */
static uint32_t response_count(int number, const struct peer_msg *request)
{
    uint32_t count = trio.msg_count;

    repair_on_request(trio.nodes[number].replica, request);
    return trio.msg_count - count;
}

TEST(replica_messages, sends_no_part_of_an_uncommitted_batch)
{
    struct replica_proposal proposal;
    struct bytes_mut space;
    int leader = begin(1);
    struct replica *replica = trio.nodes[leader].replica;
    CHECK_INT(replica_reserve(replica, 200, &space, nullptr), PYR_OK);
    CHECK_INT(replica_append(replica, batch_of(space, 2).count, 0, &proposal, nullptr), PYR_OK);
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);

    for (int64_t offset = proposal.offset; offset < proposal.offset_end; offset++) {
        request.message.as.repair =
            (struct consensus_repair){REPAIR_SUBJECT_RANGE, offset, .offset_end = offset + 1};
        CHECK(exchange(leader, &request)->message.as.repair.is_missing);
    }
    trio_deinit();
}

/* A leader that has forgotten the epoch of a batch can never confirm that batch to this replica. */
TEST(replica_messages, awaits_no_commit_for_a_snapshot_unless_the_epoch_is_known)
{
    struct replica_proposal proposal;
    struct bytes_mut space;
    int leader = begin(1);
    struct replica *replica = trio.nodes[leader].replica;
    CHECK_INT(replica_reserve(replica, 200, &space, nullptr), PYR_OK);
    CHECK_INT(replica_append(replica, batch_of(space, 2).count, 0, &proposal, nullptr), PYR_OK);
    replica_step(replica);
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);
    struct consensus_repair *wanted = &request.message.as.repair;
    *wanted = (struct consensus_repair){REPAIR_SUBJECT_SNAPSHOT, proposal.offset,
                                        .offset_end = proposal.offset};

    CHECK_WITH(wanted->boundary.epoch, replica->partition->epoch,
               response_count(leader, &request) == 0);
    CHECK_INT(response_count(leader, &request), 1);
    trio_deinit();
}

TEST(replica_messages, limits_what_it_does_for_repair_requests)
{
    int leader = begin(10);
    trio_await_flush();
    struct replica *replica = trio.nodes[leader].replica;
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);
    request.message.as.repair.subject = REPAIR_SUBJECT_SNAPSHOT;
    CHECK_INT(response_count(leader, &request), 1);
    CHECK_WITH(replica->is_stopping, true, response_count(leader, &request) == 0);
    CHECK_WITH(replica->is_stopping, true,
               replica_receive(replica, &request, nullptr) == PYR_ERR_BUSY);
    io_testing_fail_allocation(trio.nodes[leader].fixture.io, 1);
    CHECK_INT(response_count(leader, &request), 0);

    /* A copy gets no snapshot in place of deleted batches, and no response without batches. */
    request.message.as.repair =
        (struct consensus_repair){.subject = REPAIR_SUBJECT_COPY, .offset_end = 1};
    CHECK_WITH(replica->consensus.log_start.end, 1, response_count(leader, &request) == 0);
    await_read(leader, &request)->log.reader.run.data.count = 0;
    uint32_t count = trio.msg_count;
    repair_source_step(replica);
    CHECK_INT(trio.msg_count, count);

    uint32_t reads = replica->reads;
    for (int sender = 0; sender < 2 * CONSENSUS_PEERS_MAX; sender++) {
        request.envelope.from.storage.value[1]++;
        repair_on_request(replica, &request);
    }
    CHECK_INT(replica->reads - reads, CONSENSUS_PEERS_MAX);
    trio_deinit();
}

/* Make the replicas of an unclean log diverge, and return the one with the @count lost records. */
static struct test_replica *diverge(int count)
{
    struct replica_response response;
    trio_init_unclean();
    trio.runs_in_turns = true;
    struct test_replica *old = &trio.nodes[trio_await_leader()];
    trio_await_sync();

    old->is_isolated = true;
    CHECK_INT(replica_raise_token(old->replica, 1, &response, nullptr), PYR_OK);
    trio_append_many(old->number, 0, (uint64_t)count);
    trio_append_many(trio_await_leader(), 0, 1);
    old->is_isolated = false;
    return old;
}

/* The longer tail takes several files. The first write of one fails for lack of space. */
TEST(replica_messages, truncates_only_after_the_quarantine_files_are_written)
{
    for (int count = 0; count <= 8; count += 8) {
        struct test_replica *node = diverge(count);
        sim_fault_add(
            node->fixture.sim,
            &(struct sim_fault){.kind = SIM_WRITE, .name = "quarantine", .error = ENOSPC});

        trio_await_sync();

        CHECK_INT(node->replica->counts.records_quarantined, count);
        CHECK_INT(sim_fault_count(node->fixture.sim), count > 0);
        CHECK(count > 0 ? node->log->quarantined > 1 : node->log->quarantined == 0);
        trio_check_equal();
        trio_deinit();
    }
}

/* A replica that restarts before its truncation writes the same file again. */
TEST(replica_messages, counts_a_quarantine_file_once)
{
    struct test_replica *node = diverge(1);
    uint64_t records = 0;

    for (int round = 0; round < 2; round++) {
        CHECK_INT(quarantine_tail(node->replica, node->log->offset_committed, &records, nullptr),
                  PYR_OK);
        node->replica->quarantined_end = 0;
    }

    CHECK_INT(node->log->quarantined, 1);
    trio_deinit();
}

/* No fsync will complete and schedule the follower. */
TEST(replica_messages, schedules_a_follower_whose_new_batch_is_already_durable)
{
    int leader = begin(1);
    struct test_replica *node = &trio.nodes[(leader + 1) % REPLICAS];
    const struct peer_msg msg = message_from(leader, CONSENSUS_APPEND);
    int32_t epoch = msg.message.epoch;

    for (int is_durable = 0; is_durable < 2; is_durable++) {
        int64_t end = node->log->offset_end;
        while (list_is_linked(&node->replica->schedule_link) || node->log->offset_durable < end) {
            shard_case_tick(&node->fixture);
            shard_replicas_step(node->fixture.shard);
        }
        node->log->offset_durable += is_durable;

        receive_batch(node->number, msg,
                      (struct consensus_batches){.before = {epoch, end},
                                                 .epoch = epoch,
                                                 .offset_end = end + 1});

        CHECK_INT(list_is_linked(&node->replica->schedule_link), is_durable);
        node->log->offset_durable = end;
    }
    trio_deinit();
}
