/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a follower and a leader ignore messages whose fields are impossible. Each table starts
 * with a valid message, which shows that the others fail only for their one wrong field.
 */
#include "lib/case.h"
#include "quorum/commit.h"
#include "quorum/epoch.h"
#include "replication/repair_subject.h"
#include "voter_case.h"

/* The epochs of node A in the rounds 1 to 3. */
enum { FIRST = EPOCH_NODES + 1, SECOND = FIRST + EPOCH_NODES, THIRD = SECOND + EPOCH_NODES };

enum { END = 10 };

static struct voter_case voter;

static void deliver(int32_t from, const struct consensus_message *message)
{
    const struct consensus_envelope envelope = {.from = voter.config.voters[from]};

    voter_case_deliver(&voter.consensus, voter.now_ns, &envelope, message);
}

/* Return whether B, which has END records of FIRST, accepts @message from A, the leader of
 * SECOND. */
static bool is_followed(struct consensus_message message)
{
    const struct consensus_start start = voter_case_prepare(&voter, 1, FIRST, END);

    consensus_init(&voter.consensus, &start);
    message.epoch = SECOND;
    deliver(0, &message);
    return voter.consensus.effect_count > 0 || voter.consensus.promised_epoch != FIRST;
}

/* SLV-3 */
TEST(follower, ignores_batches_and_snapshots_for_an_earlier_replica_on_its_node)
{
    const struct replica_id self = {.node = {2}, .storage = {{2}}};
    const struct replica_id retired = {.node = {2}, .storage = {{9}}};
    struct consensus_message messages[] = {
        {.kind = CONSENSUS_APPEND,
         .as.batches = {.before = {FIRST, END}, .epoch = SECOND, .offset_end = END + 1}},
        {.kind = CONSENSUS_INSTALL_SNAPSHOT, .as.install_snapshot.position = {SECOND, 2 * END}},
    };

    for (size_t index = 0; index < COUNT_OF(messages); index++) {
        messages[index].recipient = consensus_tag_of(&self);
        CHECK(is_followed(messages[index]));

        messages[index].recipient = consensus_tag_of(&retired);
        CHECK(!is_followed(messages[index]));
    }
}

TEST(follower, ignores_an_impossible_append)
{
    static const struct consensus_batches rows[] = {
        {.before = {FIRST, END}, .epoch = SECOND, .offset_end = END + 1},
        {.before = {FIRST, END}, .epoch = THIRD, .offset_end = END + 1},
        {.before = {SECOND, END}, .epoch = FIRST, .offset_end = END + 1},
        {.before = {EPOCH_NONE, 0}, .epoch = EPOCH_NONE, .offset_end = 1},
        {.before = {FIRST, END}, .epoch = SECOND, .offset_end = END - 1},
        {.before = {FIRST, -1}, .epoch = SECOND, .offset_end = END + 1},
        {.before = {THIRD, END}, .epoch = SECOND, .offset_end = END},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        const struct consensus_message message = {.kind = CONSENSUS_APPEND,
                                                  .as.batches = rows[row]};
        CHECK_INT(is_followed(message), row == 0);
    }
}

TEST(follower, ignores_a_snapshot_at_an_impossible_position)
{
    static const struct quorum_position rows[] = {{SECOND, 20},
                                                  {SECOND, 0},
                                                  {SECOND, -1},
                                                  {EPOCH_NONE, 20},
                                                  {THIRD, 20}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        const struct consensus_message message = {.kind = CONSENSUS_INSTALL_SNAPSHOT,
                                                  .as.install_snapshot.position = rows[row]};
        CHECK_INT(is_followed(message), row == 0);
    }
}

TEST(repair, has_no_subject_with_an_impossible_range)
{
    static const struct consensus_repair rows[] = {
        {.subject = REPAIR_SUBJECT_HASH},
        {.subject = REPAIR_SUBJECT_HASH, .offset_end = -1},
        {.subject = REPAIR_SUBJECT_RANGE, .offset = INT64_MIN},
        {.subject = REPAIR_SUBJECT_RANGE, .offset = 2, .offset_end = 1},
        {.subject = REPAIR_SUBJECT_COPY, .offset = 1, .offset_end = 1},
        {.subject = REPAIR_SUBJECT_SNAPSHOT, .offset = 1, .offset_end = 2},
        {.subject = (enum repair_subject)UINT8_MAX, .offset = 1, .offset_end = 2},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        CHECK_INT(repair_subject(&rows[row]) == REPAIR_SUBJECT_INVALID, row > 0);
    }
}

/* Make B follow A in FIRST, with a matching log. Return an APPEND that continues that log. */
static struct consensus_message follow(void)
{
    const struct consensus_start start = voter_case_prepare(&voter, 1, FIRST, END);
    struct consensus_message append = {
        .kind = CONSENSUS_APPEND,
        .epoch = FIRST,
        .promised_epoch = FIRST,
        .as.batches = {.before = {FIRST, END}, .epoch = FIRST, .offset_end = END}};

    consensus_init(&voter.consensus, &start);
    deliver(0, &append);
    append.as.batches.offset_end++;
    return append;
}

TEST(follower, compares_the_preceding_epoch_on_the_fast_path)
{
    struct consensus_message append = follow();
    append.as.batches.before.epoch = EPOCH_NONE;

    deliver(0, &append);

    CHECK_INT(voter.consensus.epochs.offset_end, END);
    CHECK_INT(voter.effects[0].message.as.response.outcome, CONSENSUS_OUTCOME_DIVERGED);
}

TEST(follower, ignores_a_new_epoch_while_its_epoch_table_is_full)
{
    for (uint32_t count_max = 1; count_max <= 2; count_max++) {
        struct consensus_message append = follow();
        append.epoch = append.as.batches.epoch = SECOND;
        voter.consensus.epochs.count_max = count_max;

        deliver(0, &append);

        CHECK_INT(voter.consensus.epochs.offset_end, count_max == 1 ? END : END + 1);
    }
}

/* A message to a lost disk reaches its replacement. */
TEST(follower, ignores_a_divergence_of_another_disk)
{
    for (uint32_t difference = 0; difference <= 1; difference++) {
        struct consensus_message probe = follow();
        probe.as.batches.offset_end = END;
        probe.as.batches.divergence.is_found = true;
        probe.recipient = consensus_tag_of(&voter.config.voters[1]) ^ difference;

        deliver(0, &probe);

        CHECK_INT(voter.consensus.role, difference == 0 ? CONSENSUS_STOPPED : CONSENSUS_FOLLOWER);
    }
}

static void step(struct consensus_event event)
{
    event.now_ns = voter.now_ns;
    consensus_step(&voter.consensus, &event);
}

/* Make A, which has END records of FIRST, the leader of SECOND. */
static void elect(void)
{
    const struct consensus_start start = voter_case_prepare(&voter, 0, FIRST, END);
    struct consensus_message grant = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                      .epoch = SECOND,
                                      .as.vote_response.is_granted = true};

    consensus_init(&voter.consensus, &start);
    voter.now_ns = consensus_deadline_ns(&voter.consensus);
    step((struct consensus_event){.kind = CONSENSUS_EVENT_TIME});
    deliver(1, &grant);
    step((struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                  .offset_end = END,
                                  .epoch = SECOND});
    grant.kind = CONSENSUS_VOTE_RESPONSE;
    deliver(1, &grant);
    CHECK_INT(voter.consensus.role, CONSENSUS_LEADER);
}

/* Deliver @response from B to a new leader, and return whether that changes what it knows of B. */
static bool is_heeded(struct consensus_append_response response)
{
    elect();
    const int64_t next = voter.consensus.progress[1].next;

    deliver(1, &(struct consensus_message){.kind = CONSENSUS_APPEND_RESPONSE,
                                           .epoch = SECOND,
                                           .as.response = response});
    return voter.consensus.matches[1] != QUORUM_END_UNKNOWN ||
           voter.consensus.progress[1].next != next;
}

/* The leader would otherwise commit records that the follower does not have. */
TEST(leader, ignores_an_acknowledgement_past_its_log_end)
{
    static const struct consensus_append_response rows[] = {
        {CONSENSUS_OUTCOME_MATCHED, END, .durable = END},
        {CONSENSUS_OUTCOME_MATCHED, END, .durable = END + 2},
        {CONSENSUS_OUTCOME_MATCHED, END, .durable = END, .buffered = END + 2},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        CHECK_INT(is_heeded(rows[row]), row == 0);
    }
}

TEST(leader, ignores_a_divergence_outside_its_log)
{
    static const struct consensus_append_response rows[] = {
        {CONSENSUS_OUTCOME_DIVERGED, END, .epoch_end = {FIRST, 5}},
        {CONSENSUS_OUTCOME_DIVERGED, 0, .epoch_end = {FIRST, 5}},
        {CONSENSUS_OUTCOME_DIVERGED, END + 2, .epoch_end = {FIRST, 5}},
        {CONSENSUS_OUTCOME_DIVERGED, END, .epoch_end = {FIRST, -1}},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        CHECK_INT(is_heeded(rows[row]), row == 0);
    }
}
