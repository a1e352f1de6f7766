/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of quorum reads (replication/quorum_read.c) and of the leader's read barrier.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/quorum_read.h"
#include "voter_case.h"

/* The nonce of a request is the boot id plus the seed, which is 1. */
enum { NUMBER = 7, RUN = 70, NONCE = RUN + 1 };

static struct voter_case reader;

static int32_t epoch_at(int32_t round, int32_t node)
{
    return epoch_of(round, (struct node_id){node});
}

/* Replica B of A, B, C. The log has ten records of epoch 1.1, then five of 2.3. */
static void reader_init(int64_t committed)
{
    struct consensus_start start = voter_case_prepare(&reader, 1, epoch_at(1, 1), 10);
    start.self.boot_id = RUN;
    start.promised_epoch = epoch_at(2, 3);
    start.committed = committed;
    epochs_append(&start.epochs, epoch_at(2, 3), 15);
    consensus_init(&reader.consensus, &start);
}

static struct consensus_message response_of(uint64_t run,
                                            uint64_t number,
                                            struct quorum_position log)
{
    return (struct consensus_message){.kind = CONSENSUS_GET_LOG_END_RESPONSE,
                                      .as.log_end = {.boot_id = run, .number = number, .log = log}};
}

/* Start a read, deliver one response, and return the read's state. */
static enum quorum_read_state state_after(struct replica_id from, struct consensus_message response)
{
    struct quorum_read read;
    quorum_read_start(&read, &reader.consensus, NUMBER);
    quorum_read_on_response(&read, &reader.consensus, &from, &response);
    return quorum_read_state(&read, &reader.consensus);
}

/* -- Quorum reads -- */

TEST(reads, query_all_other_voters)
{
    reader_init(12);
    struct quorum_read read;

    quorum_read_start(&read, &reader.consensus, NUMBER);

    CHECK(quorum_read_needs_response(&read, &reader.consensus, 0));
    CHECK(!quorum_read_needs_response(&read, &reader.consensus, 1));
    CHECK(quorum_read_needs_response(&read, &reader.consensus, 2));
    CHECK_INT(quorum_read_request(&read, &reader.consensus).kind, CONSENSUS_GET_LOG_END);
    CHECK_INT(quorum_read_request(&read, &reader.consensus).as.log_end.number, NUMBER);
    CHECK_INT(quorum_read_state(&read, &reader.consensus), QUORUM_READ_ASKING);
}

/* QRD-2: the local commit position must reach the highest response. The reader's own log end,
 * 2.3:15, is one of the responses. */
TEST(reads, wait_for_the_highest_response)
{
    const struct {
        int64_t committed;
        struct quorum_position response;
        enum quorum_read_state state;
    } table[] = {
        {12, {epoch_at(2, 3), 12}, QUORUM_READ_WAITING}, /* The reader's own log is ahead. */
        {15, {epoch_at(2, 3), 12}, QUORUM_READ_DONE},    /* Everything is committed. */
        {15, {epoch_at(2, 3), 16}, QUORUM_READ_WAITING}, /* One more record. */
        {15, {epoch_at(1, 1), 99}, QUORUM_READ_DONE},    /* A tail that epoch 2.3 has truncated. */
        {15, {epoch_at(3, 1), 11}, QUORUM_READ_WAITING}, /* Shorter, but newer. */
        {15, {EPOCH_NONE, 0}, QUORUM_READ_DONE},         /* An empty log. */
        {10, {EPOCH_NONE, 0}, QUORUM_READ_WAITING},
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        reader_init(table[row].committed);
        enum quorum_read_state reached =
            state_after(reader.config.voters[0], response_of(NONCE, NUMBER, table[row].response));
        CHECK_INT(reached, table[row].state);
    }
}

/* A response from before the read began says nothing about later commits. */
TEST(reads, ignore_responses_to_other_requests)
{
    struct quorum_position caught_up = {epoch_at(2, 3), 15};

    const struct {
        struct consensus_message response;
        enum quorum_read_state state;
    } table[] = {
        {response_of(NONCE, NUMBER, caught_up), QUORUM_READ_DONE},
        {response_of(NONCE, NUMBER - 1, caught_up),
         QUORUM_READ_ASKING}, /* QRD-1: for an earlier read. */
        {response_of(NONCE - 1, NUMBER, caught_up),
         QUORUM_READ_ASKING}, /* For an earlier run of the process. */
        {response_of(NONCE, NUMBER, (struct quorum_position){EPOCH_NONE, -1}), QUORUM_READ_ASKING},
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        reader_init(15);
        CHECK_INT(state_after(reader.config.voters[0], table[row].response), table[row].state);
    }
}

TEST(reads, count_voters_only_and_each_once)
{
    reader_init(15);
    struct consensus_message response =
        response_of(NONCE, NUMBER, (struct quorum_position){epoch_at(2, 3), 15});
    struct replica_id other_disk = reader.config.voters[0];
    other_disk.storage.value[0] = 99;
    struct replica_id non_member = {.node = {9}, .storage = {{9}}};

    CHECK_INT(state_after(other_disk, response), QUORUM_READ_ASKING);
    CHECK_INT(state_after(non_member, response), QUORUM_READ_ASKING);
    /* The reader itself does not count twice. */
    CHECK_INT(state_after(reader.config.voters[1], response), QUORUM_READ_ASKING);
    CHECK_INT(state_after(reader.config.voters[2], response), QUORUM_READ_DONE);
}

/* A replica that has stopped may have lost what it acknowledged. */
TEST(reads, do_not_count_a_stopped_reader)
{
    reader_init(15);
    reader.consensus.role = CONSENSUS_STOPPED;
    struct consensus_message response =
        response_of(NONCE, NUMBER, (struct quorum_position){epoch_at(2, 3), 15});

    CHECK_INT(state_after(reader.config.voters[0], response), QUORUM_READ_ASKING);
}

/* Every role responds; this replica is a follower. */
TEST(reads, get_the_log_end_as_response)
{
    reader_init(12);
    struct consensus_envelope envelope = {.from = reader.config.voters[2]};
    struct consensus_message request = {.kind = CONSENSUS_GET_LOG_END,
                                        .as.log_end = {.boot_id = 33, .number = 5}};

    voter_case_deliver(&reader.consensus, TIMEOUT_NS, &envelope, &request);

    CHECK_INT(reader.consensus.effect_count, 1);
    const struct replica_effect *effect = &reader.effects[0];
    CHECK_INT(effect->kind, CONSENSUS_EFFECT_SEND);
    CHECK_INT(effect->member, 2);
    CHECK_INT(effect->message.kind, CONSENSUS_GET_LOG_END_RESPONSE);
    CHECK_INT(effect->message.promised_epoch, epoch_at(2, 3));
    CHECK_INT(effect->message.as.log_end.boot_id, 33);
    CHECK_INT(effect->message.as.log_end.number, 5);
    CHECK_INT(effect->message.as.log_end.log.epoch, epoch_at(2, 3));
    CHECK_INT(effect->message.as.log_end.log.end, 15);
}

/* R voters of a stale configuration need not intersect the write quorums of the newer one. */
TEST(reads, wait_for_a_newer_configuration)
{
    reader_init(15);
    struct consensus_message response =
        response_of(NONCE, NUMBER, (struct quorum_position){epoch_at(2, 3), 15});
    response.config_end = 15;

    CHECK_INT(state_after(reader.config.voters[0], response), QUORUM_READ_ASKING); /* QRD-3 */
    reader.consensus.config_end = 15;
    CHECK_INT(state_after(reader.config.voters[0], response), QUORUM_READ_DONE);
}

TEST(reads, restart_when_the_configuration_changes)
{
    reader_init(15);
    struct quorum_read read;
    quorum_read_start(&read, &reader.consensus, NUMBER);

    reader.consensus.config_version++;

    CHECK_INT(quorum_read_state(&read, &reader.consensus), QUORUM_READ_AGAIN);
    CHECK(!quorum_read_needs_response(&read, &reader.consensus, 0));
}

/* -- Read barrier -- */

/* The read began at time 100. B is leader, with its epoch-start batch at offset 14. */
TEST(barrier, needs_heartbeats_sent_after_the_read_began)
{
    const struct {
        enum consensus_role role;
        int64_t committed;
        uint64_t confirmed_ns[3];
        bool holds;
    } table[] = {
        {CONSENSUS_LEADER, 15, {101, 0, 0}, true},   /* Two of three, counting the leader. */
        {CONSENSUS_LEADER, 15, {0, 0, 101}, true},   /* Either follower will do. */
        {CONSENSUS_LEADER, 15, {0, 0, 0}, false},    /* Only the leader. */
        {CONSENSUS_LEADER, 15, {99, 0, 99}, false},  /* RPL-8: confirmed before the read began. */
        {CONSENSUS_LEADER, 15, {100, 0, 50}, false}, /* The same timestamp may have been earlier. */
        {CONSENSUS_LEADER, 14, {101, 0, 101}, false}, /* The epoch-start batch is not committed. */
        {CONSENSUS_FOLLOWER, 15, {101, 0, 101}, false}, /* No longer leader. */
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        reader_init(table[row].committed);
        reader.consensus.role = table[row].role;
        reader.consensus.leadership.epoch_start = 14;
        memcpy(reader.consensus.confirmed_ns, table[row].confirmed_ns,
               sizeof table[row].confirmed_ns);
        CHECK_INT(consensus_read_barrier_passed(&reader.consensus, 100), table[row].holds);
    }
}

/* Unlike a lease, a barrier depends only on the past. */
TEST(barrier, passes_during_a_leadership_transfer)
{
    reader_init(15);
    reader.consensus.role = CONSENSUS_LEADER;
    reader.consensus.leadership.epoch_start = 14;
    reader.consensus.leadership.has_sent_timeout_now = true;
    reader.consensus.confirmed_ns[0] = 101;

    CHECK(consensus_read_barrier_passed(&reader.consensus, 100));
    CHECK(!consensus_has_lease(&reader.consensus, 102));
}
