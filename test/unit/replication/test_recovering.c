/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/recovering.c: one of A, B, C restarts after acknowledging unsynced writes
 * (RPL-12).
 */
#include "lib/case.h"
#include "quorum/commit.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"
#include "voter_case.h"

enum { A, B, C, END = 10, EPOCH = 2 * EPOCH_NODES + A + 1, LATER = 3 * EPOCH_NODES + C + 1 };

static struct voter_case fixture;

static void step(struct consensus_event event)
{
    event.now_ns = fixture.now_ns;
    consensus_step(&fixture.consensus, &event);
}

/* The replica under test. A led the last epoch in its log. */
static void init(int32_t self, bool is_recovering)
{
    struct consensus_start start = voter_case_prepare(&fixture, self, EPOCH, END);
    start.self.boot_id = 1;
    start.is_recovering = is_recovering;
    consensus_init(&fixture.consensus, &start);
    fixture.now_ns = 4 * TIMEOUT_NS;
}

/* Deliver @message from @from. Returns the last message sent in reaction, or one of kind NONE. */
static struct consensus_message deliver(int32_t from, struct consensus_message message)
{
    const struct consensus_envelope envelope = {.from = fixture.config.voters[from], .boot_id = 2};
    struct consensus_message sent = {.kind = CONSENSUS_MESSAGE_NONE};
    step((struct consensus_event){.kind = CONSENSUS_EVENT_MESSAGE,
                                  .from = &envelope,
                                  .message = &message});
    for (uint32_t index = 0; index < fixture.consensus.effect_count; index++) {
        sent = fixture.effects[index].kind == CONSENSUS_EFFECT_SEND ? fixture.effects[index].message
                                                                    : sent;
    }
    return sent;
}

/* Deliver a response from @from with the log end @end and the upper bound @bound. */
static void respond(int32_t from, int64_t end, int64_t bound)
{
    (void)deliver(
        from, (struct consensus_message){.kind = CONSENSUS_GET_LOG_END_RESPONSE,
                                         .as.log_end = {.boot_id = fixture.consensus.request_nonce,
                                                        .log = {EPOCH, end},
                                                        .upper_bound = {EPOCH, bound}}});
}

static struct consensus_log_end query_log_end(uint64_t number)
{
    return deliver(C, (struct consensus_message){.kind = CONSENSUS_GET_LOG_END,
                                                 .as.log_end.number = number})
        .as.log_end;
}

/* Return whether the replica would vote for C if C's log ended at @end in @epoch. */
static bool would_vote_for(int32_t epoch, int64_t end)
{
    const struct consensus_message prevote = {.kind = CONSENSUS_PREVOTE,
                                              .epoch = LATER + EPOCH_NODES,
                                              .as.vote_request.log = {epoch, end}};
    return deliver(C, prevote).as.vote_response.is_granted;
}

/* Deliver an APPEND from the leader of @epoch that covers @before to @end. */
static void append(int32_t epoch, struct quorum_position before, int64_t end)
{
    (void)deliver(epoch_node(epoch).value - 1,
                  (struct consensus_message){
                      .kind = CONSENSUS_APPEND,
                      .epoch = epoch,
                      .promised_epoch = epoch,
                      .as.batches = {.before = before, .epoch = epoch, .offset_end = end}});
}

/* Allow relaxed acknowledgement of the whole log, and return the offset that is acknowledged. */
static int64_t acked_buffered(void)
{
    step((struct consensus_event){.kind = CONSENSUS_EVENT_BUFFERED,
                                  .offset_end = fixture.consensus.epochs.offset_end});
    return fixture.consensus.effect_count > 0 ? fixture.effects[0].message.as.response.buffered : 0;
}

TEST(recovering, votes_for_no_log_that_may_be_shorter)
{
    init(B, false);
    CHECK(would_vote_for(EPOCH, END));

    init(B, true);
    CHECK(!would_vote_for(EPOCH, END + 1000));
    CHECK(would_vote_for(LATER, END)); /* That epoch's leader was elected without this replica. */
    step((struct consensus_event){.kind = CONSENSUS_EVENT_TIME});
    CHECK_INT(fixture.consensus.role, CONSENSUS_FOLLOWER);
    CHECK_INT(fixture.consensus.effect_count, 1);
    CHECK_INT(fixture.effects[0].message.kind, CONSENSUS_GET_LOG_END);
    CHECK_INT(fixture.effects[0].member, A);
}

TEST(recovering, trusts_only_the_former_leaders_bound)
{
    init(B, true);
    respond(C, END, END);
    CHECK(!would_vote_for(EPOCH, END + 5));

    respond(A, END, END + 5);
    CHECK(!would_vote_for(EPOCH, END + 4));
    CHECK(would_vote_for(EPOCH, END + 5));
    CHECK_INT(query_log_end(1).log.end, QUORUM_END_UNKNOWN);

    append(EPOCH, (struct quorum_position){EPOCH, END}, END + 5);
    CHECK(!consensus_is_recovering(&fixture.consensus));
    CHECK_INT(query_log_end(1).log.end, END + 5);
}

TEST(recovering, ignores_a_negative_position)
{
    init(B, true);

    respond(A, -1, END);
    respond(A, END, -1);

    CHECK_INT(consensus_unresponsive_voters(&fixture.consensus), 1 << A);
    CHECK(!would_vote_for(EPOCH, END));
}

TEST(recovering, ends_with_unclean_elections_or_without_the_former_leader)
{
    for (int is_unclean = 0; is_unclean <= 1; is_unclean++) {
        init(B, true);
        struct quorum_config config = fixture.config;
        if (is_unclean) {
            config.rules = (struct quorum_rules){.voter_count = 3,
                                                 .write_quorum = 1,
                                                 .read_quorum = 1,
                                                 .unclean_election = true};
        } else {
            config.voters[A].node.value = 4;
        }

        step((struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                      .offset_end = END,
                                      .config = &config});

        CHECK(!consensus_is_recovering(&fixture.consensus));
    }
}

/* The voter with the longest log may crash too, which lowers the bound. */
TEST(recovering, former_leader_queries_all_until_caught_up)
{
    init(A, true);
    respond(C, END, END);
    CHECK_INT(consensus_awaited_voters(&fixture.consensus), 1 << B);
    CHECK_INT(consensus_unresponsive_voters(&fixture.consensus), 1 << B);
    CHECK(query_log_end(ROLLBACK_CHECK_REQUEST).upper_bound.end > END + 1000);

    respond(B, END + 5, INT64_MAX);
    CHECK_INT(query_log_end(ROLLBACK_CHECK_REQUEST).upper_bound.end, END + 5);
    CHECK_INT(consensus_awaited_voters(&fixture.consensus), 1 << B | 1 << C);
    CHECK_INT(consensus_unresponsive_voters(&fixture.consensus), 0);

    respond(B, END - 1, INT64_MAX);
    respond(C, END, END);
    CHECK(!consensus_is_recovering(&fixture.consensus));
    CHECK(would_vote_for(EPOCH, END));
}

/* An older version reports no bound, and never acknowledged unsynced writes. */
TEST(recovering, ends_on_a_response_from_an_older_version)
{
    init(B, true);
    (void)deliver(
        A, (struct consensus_message){.kind = CONSENSUS_GET_LOG_END_RESPONSE,
                                      .as.log_end = {.boot_id = fixture.consensus.request_nonce,
                                                     .log = {EPOCH, END + 5}}});
    CHECK(would_vote_for(EPOCH, END));
}

/* The remaining voters may have more, and must still respond. */
TEST(recovering, skips_voters_declared_lost)
{
    const struct node_id led = {A + 1};
    const struct node_id other = {C + 1};
    int64_t missing = -1;
    init(B, true);
    CHECK_INT(consensus_force_reconfigure(&fixture.consensus,
                                          &(struct consensus_force_request){&other, 1, 0, false},
                                          fixture.now_ns, &missing, nullptr),
              PYR_ERR_CONDITION);
    CHECK_INT(consensus_force_reconfigure(&fixture.consensus,
                                          &(struct consensus_force_request){&led, 1, 0, false},
                                          fixture.now_ns, &missing, nullptr),
              PYR_OK);
    /* Two voters are a quorum, so none is excluded. */
    CHECK_INT(fixture.consensus.set.halves[0].voter_count, 3);
    CHECK_INT(consensus_awaited_voters(&fixture.consensus), 1 << C);

    respond(C, END + 5, END + 5);
    CHECK(!would_vote_for(EPOCH, END + 4));
    CHECK(would_vote_for(EPOCH, END + 5));
}

/* The crash may have lost the membership change that made C a voter. */
TEST(recovering, lets_a_non_voter_skip_voters_declared_lost)
{
    const struct node_id led = {A + 1};
    int64_t missing = -1;

    for (int is_recovering = 0; is_recovering <= 1; is_recovering++) {
        init(C, is_recovering);
        fixture.config.rules.voter_count--;
        step((struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG, .config = &fixture.config});

        CHECK_INT(consensus_force_reconfigure(&fixture.consensus,
                                              &(struct consensus_force_request){&led, 1, 0, false},
                                              fixture.now_ns, &missing, nullptr),
                  is_recovering ? PYR_OK : PYR_ERR_CONDITION);

        CHECK_INT(consensus_awaited_voters(&fixture.consensus), is_recovering ? 1 << B : 0);
        CHECK_INT(fixture.consensus.set.halves[0].voter_count, 2);
    }
}

TEST(recovering, continues_after_a_failed_transfer)
{
    init(B, true);
    append(EPOCH, (struct quorum_position){EPOCH, END}, END + 1);
    (void)deliver(A, (struct consensus_message){.kind = CONSENSUS_TIMEOUT_NOW, .epoch = EPOCH});
    CHECK_INT(fixture.consensus.role, CONSENSUS_CANDIDATE);

    fixture.now_ns += 4 * TIMEOUT_NS;
    step((struct consensus_event){.kind = CONSENSUS_EVENT_TIME});

    CHECK_INT(fixture.consensus.role, CONSENSUS_FOLLOWER);
    CHECK_INT(fixture.effects[fixture.consensus.effect_count - 1].message.kind,
              CONSENSUS_GET_LOG_END);
}

TEST(recovering, relaxed_ack_needs_a_durable_batch_of_the_epoch)
{
    init(B, false);
    append(LATER, (struct quorum_position){EPOCH, END}, END + 1);
    append(LATER, (struct quorum_position){LATER, END + 1}, END + 3);
    step((struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                  .epoch = LATER,
                                  .offset_end = END});
    CHECK_INT(acked_buffered(), 0);

    step((struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                  .epoch = LATER,
                                  .offset_end = END + 1});
    CHECK_INT(fixture.effects[0].message.as.response.durable, END + 1);
    CHECK_INT(fixture.effects[0].message.as.response.buffered, END + 3);
    append(LATER, (struct quorum_position){LATER, END + 3}, END + 4);
    CHECK_INT(acked_buffered(), END + 4);
}
