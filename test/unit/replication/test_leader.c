/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a leader handles late and unusual events, with its state set by hand. Covers
 * replication/leader.c, progress.c, slow_disk.c and divergence.c.
 */
#include "lib/case.h"
#include "replication/internal.h"
#include "voter_case.h"

enum { A, B, C, END = 10 };

/* The epochs of node A in the rounds 1 to 3. */
enum { FIRST = EPOCH_NODES + 1, SECOND = FIRST + EPOCH_NODES, THIRD = SECOND + EPOCH_NODES };

static struct voter_case voter;
static struct consensus *const leader = &voter.consensus;

static void step(struct consensus_event event)
{
    event.now_ns = voter.now_ns;
    consensus_step(leader, &event);
}

static void respond(int32_t from, struct consensus_append_response response)
{
    const struct consensus_envelope envelope = {.from = voter.config.voters[from]};
    const struct consensus_message message = {.kind = CONSENSUS_APPEND_RESPONSE,
                                              .epoch = SECOND,
                                              .as.response = response};

    voter_case_deliver(leader, voter.now_ns, &envelope, &message);
}

static void acknowledge(int32_t from, int64_t durable)
{
    respond(from,
            (struct consensus_append_response){CONSENSUS_OUTCOME_MATCHED, END, .durable = durable});
}

/* Make A, which has END records of FIRST, the leader of SECOND. It has appended nothing yet. */
static void elect(void)
{
    struct consensus_start start = voter_case_prepare(&voter, A, FIRST, END);

    start.promised_epoch = SECOND;
    consensus_init(leader, &start);
    leader->role = CONSENSUS_CANDIDATE;
    leader_start(leader, voter.now_ns);
}

/* Like elect(), and then let A commit the first batch of its epoch with B. C has not responded. */
static void establish(void)
{
    elect();
    step((struct consensus_event){.kind = CONSENSUS_EVENT_APPENDED,
                                  .offset_end = END + 1,
                                  .durable = END + 1});
    acknowledge(B, END + 1);
    CHECK(consensus_is_established(leader));
}

/* Run the periodic checks after @ns, with a confirmation that lets A keep leading. */
static void tick(uint64_t ns, uint64_t flush_age_ns)
{
    voter.now_ns += ns;
    leader->confirmed_ns[C] = voter.now_ns;
    step((struct consensus_event){.kind = CONSENSUS_EVENT_TIME, .flush_age_ns = flush_age_ns});
}

TEST(leader, does_not_postpone_its_checks_for_an_early_timer)
{
    establish();
    const uint64_t deadline_ns = consensus_deadline_ns(leader);

    tick(1, 0);

    CHECK_INT(consensus_deadline_ns(leader), deadline_ns);
}

TEST(leader, is_deposed_only_by_a_member_with_a_plausible_epoch)
{
    static const struct consensus_event rows[] = {
        {.member = B, .epoch = THIRD},
        {.member = CONSENSUS_NON_MEMBER_LEADER, .epoch = THIRD},
        {.member = B, .epoch = INT32_MAX},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct consensus_event event = rows[row];
        event.kind = CONSENSUS_EVENT_CONFIRMED;
        establish();
        step(event);
        CHECK_INT(leader->role, row == 0 ? CONSENSUS_FOLLOWER : CONSENSUS_LEADER);
    }
}

/* The driver reports these two events after a read, by which time the epoch may be over. */
TEST(leader, ignores_what_was_sent_or_found_in_an_epoch_that_it_no_longer_leads)
{
    static const struct {
        enum consensus_role role;
        int32_t epoch;
    } rows[] = {{CONSENSUS_LEADER, SECOND},
                {CONSENSUS_LEADER, FIRST},
                {CONSENSUS_FOLLOWER, SECOND}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct consensus_event event = {.kind = CONSENSUS_EVENT_SENT,
                                        .member = C,
                                        .members = 1 << C,
                                        .epoch = rows[row].epoch,
                                        .offset_end = END + 1};
        establish();
        acknowledge(C, END);
        leader->role = rows[row].role;

        step(event);
        CHECK_INT(voter.progress[C].next, row == 0 ? END + 1 : END);
        event.kind = CONSENSUS_EVENT_DIVERGED;
        step(event);
        CHECK_INT(voter.progress[C].divergence.is_found, row == 0);
    }
}

TEST(leader, keeps_new_acknowledgements_if_a_divergence_is_reported_again)
{
    const struct consensus_event event = {.kind = CONSENSUS_EVENT_DIVERGED,
                                          .member = C,
                                          .epoch = SECOND};
    establish();
    step(event);
    CHECK_INT(leader->matches[B], QUORUM_END_UNKNOWN);
    acknowledge(B, END + 1);

    step(event);

    CHECK_INT(leader->matches[B], END + 1);
}

/* The log has been compacted past the offsets in question. */
TEST(leader, takes_a_follower_for_ahead_only_if_it_has_matched_nothing)
{
    for (int64_t matched = QUORUM_END_UNKNOWN; matched <= 0; matched++) {
        establish();
        leader->compacted_end = (struct quorum_position){FIRST, END};
        leader->matches[C] = matched;

        respond(C, (struct consensus_append_response){CONSENSUS_OUTCOME_DIVERGED, END,
                                                      .committed = END});

        CHECK_INT(voter.progress[C].divergence.is_found, matched == QUORUM_END_UNKNOWN);
    }
}

/* -- Probing -- */

TEST(leader, probes_at_the_next_offset_if_a_follower_has_acknowledged_nothing)
{
    elect();
    acknowledge(C, QUORUM_END_UNKNOWN);

    respond(C, (struct consensus_append_response){.outcome = CONSENSUS_OUTCOME_UNKNOWN});

    CHECK_INT(leader->effect_count, 1);
    CHECK_INT(voter.effects[0].message.as.batches.before.end, END);
}

TEST(leader, probes_an_idle_follower_that_the_log_start_has_passed)
{
    establish();
    acknowledge(C, END);
    step(
        (struct consensus_event){.kind = CONSENSUS_EVENT_SENT, .members = 1 << C, .epoch = SECOND});
    consensus_set_log_start(leader, (struct quorum_position){SECOND, END + 1});

    tick(TIMEOUT_NS, 0);

    CHECK_INT(leader->effect_count, 1);
    CHECK_INT(voter.effects[0].member, C);
    CHECK_INT(voter.effects[0].message.as.batches.before.end, END + 1);
}

/* The driver reads a forgotten epoch from the log, so such a probe is the same kind of effect. */
TEST(leader, does_not_send_one_follower_the_probe_of_another_instead_of_batches)
{
    establish();
    voter.rows[0].offset_start = END - 1;
    voter.progress[B] = (struct consensus_progress){.next = 1, .is_probing = true};
    voter.progress[C] = (struct consensus_progress){.next = 1};

    step((struct consensus_event){.kind = CONSENSUS_EVENT_APPENDED, .offset_end = END + 2});

    CHECK_INT(leader->effect_count, 2);
    CHECK_INT(voter.effects[0].message.as.batches.offset_end, 1);
    CHECK_INT(voter.effects[1].message.as.batches.offset_end, END + 2);
}

/* -- Relaxed acknowledgement -- */

/* RPL-12 */
TEST(leader, acknowledges_before_fsync_only_as_an_established_voter_with_a_stable_configuration)
{
    static const struct {
        enum consensus_role role;
        int32_t number;
        int64_t config_end;
        int64_t committed;
        int64_t durable;
    } rows[] = {
        {CONSENSUS_LEADER, A, END + 2, END + 2, END + 2},
        {CONSENSUS_FOLLOWER, A, 0, END + 2, END + 2},
        {CONSENSUS_LEADER, QUORUM_NO_MEMBER, 0, END + 2, END + 2},
        {CONSENSUS_LEADER, A, END + 2, END + 1, END + 2},
        {CONSENSUS_LEADER, A, END + 2, END + 2, END + 1},
        {CONSENSUS_LEADER, A, 0, END + 3, END + 2},
        {CONSENSUS_LEADER, A, 0, END, END + 2},
        {CONSENSUS_LEADER, A, 0, END + 2, END},
    };

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        establish();
        epochs_append(&leader->epochs, SECOND, END + 3);
        leader->buffered = voter.progress[B].buffered = END + 3;
        leader->role = rows[row].role;
        leader->number = rows[row].number;
        leader->config_end = rows[row].config_end;
        leader->committed = rows[row].committed;
        leader->durable = rows[row].durable;

        CHECK_INT(consensus_quorum_buffered_offset(leader),
                  row == 0 ? END + 3 : QUORUM_END_UNKNOWN);
    }
}

/* -- Leadership transfer -- */

static void transfer_to(int32_t member)
{
    step((struct consensus_event){.kind = CONSENSUS_EVENT_TRANSFER_LEADERSHIP, .member = member});
}

TEST(leader, starts_no_transfer_before_its_first_batch_or_to_an_unknown_replica)
{
    elect();
    transfer_to(B);
    CHECK_INT(leader->leadership.successor, QUORUM_NO_MEMBER);

    establish();
    transfer_to(QUORUM_NO_MEMBER);
    CHECK(consensus_accepts_proposals(leader));
}

TEST(leader, does_not_extend_a_transfer_whose_successor_catches_up_again)
{
    establish();
    transfer_to(B);
    CHECK(leader->leadership.has_sent_timeout_now);
    const uint64_t transfer_ns = voter.now_ns++;

    progress_reset_peer(leader, B, voter.now_ns);
    acknowledge(B, END + 1);

    CHECK_INT(leader->leadership.transfer_ns, transfer_ns);
}

/* B is the only follower that has all committed records. */
TEST(leader, with_a_slow_disk_transfers_only_to_a_live_follower_and_after_its_first_batch)
{
    static const struct {
        uint64_t silence_ns;
        int64_t epoch_start;
    } rows[] = {{TIMEOUT_NS - 1, END}, {TIMEOUT_NS, END}, {0, -1}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        establish();
        leader->durable = END;
        leader->leadership.epoch_start = rows[row].epoch_start;
        leader->confirmed_ns[B] = voter.now_ns + TIMEOUT_NS - rows[row].silence_ns;
        voter.progress[B].has_ack_latency = true;

        tick(TIMEOUT_NS, 2 * TIMEOUT_NS);

        CHECK_INT(leader->leadership.successor, row == 0 ? B : QUORUM_NO_MEMBER);
    }
}
