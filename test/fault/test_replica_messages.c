/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a replica handles peer messages that healthy peers rarely or never send.
 *
 * Covers partition/replica/receive.c, partition/replica/repair_source.c and
 * partition/replica/log_hash.c.
 */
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

/* A leader that was reverted to a snapshot has written other batches in the same epoch. A follower
 * that has restarted since does not know that its last batch is from that leader. */
TEST(replica_messages, never_appends_a_batch_that_spans_the_log_end)
{
    uint8_t memory[200];
    struct builder builder;
    int leader = begin(1);
    struct test_replica *node = &trio.nodes[(leader + 1) % REPLICAS];
    struct peer_msg msg = message_from(leader, CONSENSUS_APPEND);
    int32_t epoch = msg.message.epoch;
    int64_t end = node->log->offset_end;
    builder_init(&builder, (struct bytes_mut){memory, sizeof memory});
    for (int count = 0; count < 2; count++) {
        CHECK_INT(builder_add(&builder, &(struct record){0}, NULL), PYR_OK);
    }
    struct bytes_mut batch = builder_seal(&builder, &BATCH_IDENTITY_NONE);
    batch_set_offset_and_epoch(batch, end - 1, epoch);
    msg.batches = (struct bytes){batch.data, batch.count};
    msg.message.as.batches = (struct consensus_batches){.before = {epoch, end - 1},
                                                        .epoch = epoch,
                                                        .offset_end = end + 1};

    CHECK_INT(replica_receive(node->replica, &msg, NULL), PYR_OK);
    CHECK_INT(replica_health(node->replica, NULL), PYR_OK);
    node->replica->consensus.follower.matched = 0;
    CHECK_INT(replica_receive(node->replica, &msg, NULL), PYR_OK);

    CHECK_INT(replica_health(node->replica, NULL), PYR_ERR_FAILED);
    CHECK_INT(node->log->offset_end, end);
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
