/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests what a leader sends an observer, also in return for responses that make no sense.
 *
 * Covers partition/replica/observers.c and partition/replica/peer_read.c.
 */
#include "fault/override.h"
#include "fault/replica_case.h"
#include "lib/case.h"
#include "partition/replica/internal.h"
#include "partition/replica/peer_read.h"

enum { NOTHING = -1 };

/* The last message to the observer. */
static struct consensus_message sent;

static void keep_message(void *, const struct replica_id *to, const struct peer_msg *msg)
{
    if (to->node.value > REPLICAS) {
        sent = msg->message;
    }
}

/* Return a leader that serves observers, and fill *@ret_msg with a response from one. The log ends
 * with a batch of two records. From here on, only the leader runs. */
static struct replica *begin(struct peer_msg *ret_msg)
{
    struct bytes_mut space;
    struct builder builder;
    int leader = trio_init_small(4096);
    struct replica *replica = trio.nodes[leader].replica;
    trio_append_many(leader, 0, 10);
    CHECK_INT(replica_reserve(replica, 200, &space, nullptr), PYR_OK);
    builder_init(&builder, space);
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    CHECK_INT(builder_add(&builder, &(struct record){0}, nullptr), PYR_OK);
    size_t bytes = builder_seal(&builder, &BATCH_IDENTITY_NONE).count;
    CHECK_INT(replica_append(replica, bytes, 0, &(struct replica_proposal){0}, nullptr), PYR_OK);
    trio_await_flush();

    replica->options.has_observers = true;
    replica->options.send = keep_message;
    *ret_msg = (struct peer_msg){
        .envelope = {.log = replica->partition->id, .from.node = {9}},
        .message = {.kind = CONSENSUS_APPEND_RESPONSE, .epoch = replica->consensus.promised_epoch}};
    return replica;
}

static void await_read(struct replica *replica)
{
    while (!replica->repair_sources->is_done) {
        shard_case_tick(&((struct test_replica *)replica->options.ctx)->fixture);
    }
}

/* Deliver @msg, and return the offset from which @replica sends its log in return, or NOTHING. */
static int64_t offset_sent(struct replica *replica, const struct peer_msg *msg)
{
    sent = (struct consensus_message){0};
    CHECK_INT(replica_receive(replica, msg, nullptr), PYR_OK);
    if (replica->repair_sources) {
        await_read(replica);
        repair_source_step(replica);
    }
    return sent.kind == CONSENSUS_APPEND ? sent.as.batches.before.end : NOTHING;
}

TEST(replica_observers, get_batches_only_for_a_plausible_response)
{
    struct peer_msg msg;
    struct replica *replica = begin(&msg);
    const int32_t epoch = msg.message.epoch;
    const int64_t end = replica->consensus.committed;

    const struct {
        struct consensus_append_response response;
        int64_t offset;
    } rows[] = {
        {{CONSENSUS_OUTCOME_STALE_EPOCH, .position = 5}, NOTHING},
        {{CONSENSUS_OUTCOME_UNKNOWN, .durable = -1}, end},
        {{CONSENSUS_OUTCOME_MATCHED, .durable = 3}, 3},
        {{CONSENSUS_OUTCOME_MATCHED, .durable = -1}, NOTHING},
        {{CONSENSUS_OUTCOME_MATCHED, .durable = INT64_MAX}, NOTHING},
        {{CONSENSUS_OUTCOME_DIVERGED, end, .epoch_end = {epoch, 4}}, 4},
        {{CONSENSUS_OUTCOME_DIVERGED, end, .epoch_end = {INT32_MAX, INT64_MAX}}, 0},
        {{CONSENSUS_OUTCOME_DIVERGED, end, .epoch_end = {INT32_MIN, 4}}, 0},
        {{CONSENSUS_OUTCOME_DIVERGED, end, .epoch_end = {epoch, -1}}, NOTHING},
        {{CONSENSUS_OUTCOME_DIVERGED, end + 1, .epoch_end = {epoch, 4}}, NOTHING},
        {{CONSENSUS_OUTCOME_DIVERGED, 0, .epoch_end = {epoch, 0}}, NOTHING},
    };

    for (size_t index = 0; index < COUNT_OF(rows); index++) {
        msg.message.as.response = rows[index].response;
        CHECK_INT(offset_sent(replica, &msg), rows[index].offset);
    }
    msg.message.as.response =
        (struct consensus_append_response){CONSENSUS_OUTCOME_MATCHED, .durable = end - 2};
    CHECK_INT(offset_sent(replica, &msg), end - 2);
    CHECK_WITH(msg.message.epoch, epoch - 1, offset_sent(replica, &msg) == NOTHING);
    CHECK_WITH(msg.envelope.log.value[0], 0, offset_sent(replica, &msg) == NOTHING);
    /* No part of a batch is sent. */
    CHECK_WITH(replica->consensus.committed, end - 1, offset_sent(replica, &msg) == NOTHING);
    trio_deinit();
}

TEST(replica_observers, get_a_snapshot_if_they_diverge_at_the_log_start)
{
    struct peer_msg msg;
    struct replica *replica = begin(&msg);
    struct partition *log = replica->partition;
    const struct quorum_position start = {msg.message.epoch,
                                          segment_log_segment_of(log->segments, 5)};
    msg.message.as.response =
        (struct consensus_append_response){CONSENSUS_OUTCOME_DIVERGED, .position = start.end};

    CHECK_WITH(replica->consensus.log_start, start,
               OVERRIDE(log->offset_start, start.end) && offset_sent(replica, &msg) == NOTHING);

    CHECK_INT(sent.kind, CONSENSUS_INSTALL_SNAPSHOT);
    CHECK_INT(sent.as.install_snapshot.position.end, start.end);
    /* The follower could not continue from the middle of a segment. */
    const struct quorum_position inside = {start.epoch, start.end + 1};
    CHECK_WITH(replica->consensus.log_start, inside, offset_sent(replica, &msg) == NOTHING);
    CHECK_INT(sent.kind, CONSENSUS_MESSAGE_NONE);
    CHECK_WITH(replica->consensus.log_start, start,
               OVERRIDE(log->offset_start, start.end) && OVERRIDE(replica->state.is_known, false) &&
                   offset_sent(replica, &msg) == NOTHING);
    CHECK_INT(sent.kind, CONSENSUS_MESSAGE_NONE);
    trio_deinit();
}

TEST(replica_observers, are_served_only_by_a_working_leader)
{
    struct peer_msg msg;
    struct replica *replica = begin(&msg);
    struct replica_id *id = &msg.envelope.from;

    CHECK_WITH(replica->is_stopping, true, !observer_is_served(replica, id));
    CHECK_WITH(id->node.value, 0, !observer_is_served(replica, id));
    CHECK_WITH(replica->consensus.non_members[0], *id, observer_is_served(replica, id));

    /* The observer may have promised the newer epoch as a voter. */
    replica_on_heartbeat_rejected(replica, id,
                                  epoch_of(epoch_round(msg.message.epoch) + 1, id->node));
    CHECK(!replica_leads(replica, nullptr));
    trio_deinit();
}

static bool is_read_sent(struct replica *replica)
{
    sent = (struct consensus_message){0};
    observer_on_read(replica, replica->repair_sources);
    return sent.kind == CONSENSUS_APPEND;
}

TEST(replica_observers, get_no_read_that_is_out_of_date)
{
    struct peer_msg msg;
    struct replica *replica = begin(&msg);
    /* The leader has forgotten its first epochs, so only the segments tell them. */
    CHECK(OVERRIDE(replica->consensus.epochs.rows[0].offset_start, 5));
    observer_send(replica, &msg.envelope.from, 2);
    CHECK(override_restore(replica->repair_sources != nullptr));
    await_read(replica);
    struct peer_read *read = replica->repair_sources;

    CHECK_WITH(replica->consensus.role, CONSENSUS_FOLLOWER, !is_read_sent(replica));
    CHECK_WITH(read->message.epoch, 1, !is_read_sent(replica));
    CHECK_WITH(read->log.reader.run.data.count, 0, !is_read_sent(replica));
    CHECK_WITH(read->log.view.info.is_cleaned, true, !is_read_sent(replica));

    /* An offset inside the first batch gets only a probe. */
    CHECK_WITH(read->message.as.batches.before.end, 3, is_read_sent(replica));
    CHECK_INT(sent.as.batches.offset_end, 3);
    CHECK_INT(sent.as.batches.before.epoch, msg.message.epoch);
    trio_deinit();
}
