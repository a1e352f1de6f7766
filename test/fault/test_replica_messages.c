/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a replica handles peer messages that healthy peers rarely or never send.
 *
 * Covers partition/replica/receive.c, partition/replica/repair_source.c and
 * partition/replica/log_hash.c.
 */
#include "fault/override.h"
#include "fault/replica_case.h"
#include "io/testing.h"
#include "lib/case.h"
#include "partition/replica/internal.h"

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

    CHECK_INT(replica_receive(trio.nodes[number].replica, request, NULL), PYR_OK);
    CHECK_INT(trio.msg_count, count + 1);
    return &trio.msgs[count].msg;
}

TEST(replica_messages, refuses_batches_in_a_vote_request)
{
    int leader = begin(0);
    struct replica *replica = trio.nodes[leader].replica;
    struct peer_msg msg = message_from((leader + 1) % REPLICAS, CONSENSUS_VOTE);
    msg.batches = bytes_of_text("batch");

    CHECK_INT(replica_receive(replica, &msg, NULL), PYR_ERR_INVALID);

    CHECK_INT(replica_counts(replica)->msgs_bad, 1);
    trio_deinit();
}

/* Build a batch of @count records in @memory. */
static struct bytes_mut batch_of(struct bytes_mut memory, int count)
{
    struct builder builder;

    builder_init(&builder, memory);
    for (int index = 0; index < count; index++) {
        CHECK_INT(builder_add(&builder, &(struct record){0}, NULL), PYR_OK);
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
    CHECK_INT(replica_receive(trio.nodes[number].replica, &msg, NULL), PYR_OK);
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

    CHECK_INT(replica_reserve(reverted, 200, &space, NULL), PYR_OK);
    CHECK_INT(replica_append(reverted, batch_of(space, 2).count, 0, &proposal, NULL), PYR_OK);
    replica_unreserve(reverted);
    CHECK_INT(proposal.offset, end);
    for (int tick = 0; replica_health(reverted, NULL) == PYR_OK; tick++) {
        CHECK(tick < GROUP_TICKS_MAX);
        trio_tick();
    }

    CHECK(strstr(reverted->failure.message, "gone on without this one's 2 records"));
    for (int step = 1; step < REPLICAS; step++) {
        const struct test_replica *node = &trio.nodes[(leader + step) % REPLICAS];
        CHECK_INT(replica_health(node->replica, NULL), PYR_OK);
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

/* The requester cannot vote, so the batch may not be committed here until it is repaired. */
TEST(replica_messages, sends_an_uncommitted_batch_only_to_a_peer_without_a_configuration)
{
    struct replica_proposal first;
    struct replica_proposal second;
    int leader = begin(1);
    CHECK_INT(trio_append(leader, 1, &first), PYR_OK);
    CHECK_INT(trio_append(leader, 2, &second), PYR_OK);
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);
    request.message.as.repair =
        (struct consensus_repair){.offset = first.offset, .offset_end = second.offset_end};
    uint32_t count = trio.msg_count;
    CHECK_INT(replica_receive(trio.nodes[leader].replica, &request, NULL), PYR_OK);
    CHECK_INT(trio.msg_count, count);

    request.message.config_end = QUORUM_END_UNKNOWN;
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

TEST(replica_messages, reports_a_hash_as_missing_without_memory_to_read_it)
{
    int leader = begin(40);
    struct peer_msg request = message_from((leader + 1) % REPLICAS, CONSENSUS_REPAIR);
    request.message.as.repair =
        (struct consensus_repair){.offset = REPAIR_OFFSET_OF_HASH, .offset_end = 1};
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
        for (int tick = 0; replica_health(node->replica, NULL) == PYR_OK; tick++) {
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
