/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/rollback_check.c: one replica of three restarts and asks its peers what it
 * had reported to them.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/internal.h"
#include "voter_case.h"

/* The nonce of a request is the boot id plus the seed, which is 1. */
enum { RUN = 7, NONCE = RUN + 1, END = 10, LONGER = 20 };

static int32_t epoch_at(int32_t round)
{
    return epoch_of(round, (struct node_id){1});
}

/* Replica B of A, B, C. Its log has 10 records of epoch 2.1.
 * Start B with the initial configuration @first, or with A, B, C if that is NULL. */
static void fixture_init_with(struct voter_case *fixture,
                              const struct quorum_config *first,
                              uint64_t seed)
{
    struct consensus_start start = voter_case_prepare(fixture, 1, epoch_at(2), END);
    start.self.boot_id = RUN;
    start.config = first ? first : &fixture->config;
    start.seed = seed;
    start.checks_rollback = true;
    consensus_init(&fixture->consensus, &start);
}

static void fixture_init(struct voter_case *fixture)
{
    fixture_init_with(fixture, nullptr, 1);
}

static void advance_time(struct voter_case *fixture, uint64_t ns)
{
    fixture->now_ns += ns;
    consensus_step(&fixture->consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME,
                                                                  .now_ns = fixture->now_ns});
}

static void deliver(struct voter_case *fixture,
                    int32_t from,
                    const struct consensus_message *message)
{
    struct consensus_envelope envelope = {.from = fixture->config.voters[from]};
    voter_case_deliver(&fixture->consensus, fixture->now_ns, &envelope, message);
}

/* Deliver a response from @from saying that B had reported the promised epoch @epoch and the
 * durable offset @end. */
static void respond(struct voter_case *fixture, int32_t from, int32_t epoch, int64_t end)
{
    struct consensus_message message = {.kind = CONSENSUS_GET_LOG_END_RESPONSE,
                                        .as.log_end = {.boot_id = NONCE, .reported = {epoch, end}}};
    deliver(fixture, from, &message);
}

/* RPL-11: until then, the replica ignores all other messages. */
TEST(rollback_check, ends_when_all_voters_have_responded)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    CHECK_INT(consensus_deadline_ns(&fixture.consensus), TIMEOUT_NS);

    advance_time(&fixture, 0);
    CHECK_INT(fixture.consensus.effect_count, 2);
    CHECK_INT(fixture.effects[0].message.kind, CONSENSUS_GET_LOG_END);
    CHECK_INT(fixture.effects[1].message.kind, CONSENSUS_GET_LOG_END);

    const struct consensus_message vote = {.kind = CONSENSUS_VOTE,
                                           .epoch = epoch_at(3),
                                           .as.vote_request.log = {epoch_at(2), LONGER}};
    deliver(&fixture, 0, &vote);
    CHECK_INT(fixture.consensus.effect_count, 0);
    CHECK_INT(fixture.consensus.promised_epoch, epoch_at(2));

    respond(&fixture, 0, epoch_at(2), END);
    respond(&fixture, 2, epoch_at(2), -1); /* An invalid response does not count. */
    CHECK(fixture.consensus.rollback.is_checking);
    /* Longer, but from an older epoch and since truncated. */
    respond(&fixture, 2, epoch_at(1), LONGER);
    CHECK(!fixture.consensus.rollback.is_checking);
    advance_time(&fixture, TIMEOUT_NS); /* RPL-7 */
    deliver(&fixture, 0, &vote);
    CHECK_INT(fixture.consensus.promised_epoch, epoch_at(3));
}

/* A partition leaves a node and returns as a new, empty member, while a response to the old member
 * is still in flight. That response must not stop the new member. */
TEST(rollback_check, ignores_responses_to_an_earlier_assignment)
{
    static struct voter_case asker;
    static struct voter_case other;
    fixture_init(&asker);
    advance_time(&asker, 0);
    fixture_init(&other);
    const struct consensus_envelope envelope = {.from = other.config.voters[0], .boot_id = RUN};
    consensus_restore_peer_report(&other.consensus, &envelope.from,
                                  (struct quorum_position){epoch_at(3), 0});
    consensus_step(&other.consensus,
                   &(struct consensus_event){.kind = CONSENSUS_EVENT_MESSAGE,
                                             .now_ns = other.now_ns,
                                             .from = &envelope,
                                             .message = &asker.effects[0].message});
    const struct consensus_message late = other.effects[0].message;

    fixture_init_with(&other, nullptr, 2);
    deliver(&other, 0, &late);
    deliver(&asker, 0, &late);

    CHECK_INT(other.consensus.role, CONSENSUS_FOLLOWER);
    CHECK_INT(asker.consensus.role, CONSENSUS_STOPPED);
}

/* RPL-11: one peer's evidence is enough, whatever the others report. */
TEST(rollback_check, stops_a_rolled_back_replica)
{
    static const struct quorum_position seen[] = {{2, END + 1}, {3, 0}};
    for (size_t index = 0; index < sizeof seen / sizeof seen[0]; index++) {
        static struct voter_case fixture;
        fixture_init(&fixture);
        respond(&fixture, 0, EPOCH_NONE, 0);
        respond(&fixture, 2, epoch_at(seen[index].epoch), seen[index].end);
        CHECK_INT(fixture.consensus.effect_count, 1);
        CHECK_INT(fixture.effects[0].kind, CONSENSUS_EFFECT_ROLLBACK_DETECTED);
        CHECK_INT(fixture.effects[0].member, 2);
        CHECK_INT(fixture.effects[0].offset, seen[index].end);
        CHECK_INT(fixture.consensus.role, CONSENSUS_STOPPED);
    }
}

/* RPL-11: the disk was rolled back to before a truncation, so its log is longer than reported. This
 * is detected only if the peer knows the epoch of the last reported batch. */
TEST(rollback_check, detects_a_restored_truncated_tail)
{
    for (int32_t known = 0; known < 2; known++) {
        static struct voter_case fixture;
        fixture_init(&fixture);
        fixture.consensus.promised_epoch = epoch_at(3);
        fixture.consensus.promised_epoch_durable = epoch_at(3);
        fixture.consensus.rollback.state_at_start.epoch = epoch_at(3);
        struct consensus_message message = {
            .kind = CONSENSUS_GET_LOG_END_RESPONSE,
            .as.log_end = {.boot_id = NONCE,
                           .reported = {epoch_at(3), END - 1},
                           .reported_batch_epoch = known == 0 ? EPOCH_NONE : epoch_at(3)}};
        deliver(&fixture, 0, &message);
        CHECK_INT(fixture.consensus.role, known == 0 ? CONSENSUS_FOLLOWER : CONSENSUS_STOPPED);
    }
}

/* RPL-11: the same after a revert with memory. The leader ignores a mismatch at an offset that was
 * acknowledged, so the replica would never catch up. */
TEST(rollback_check, a_running_replica_detects_a_restored_truncated_tail)
{
    for (int32_t acked = END - 2; acked < END; acked++) {
        static struct voter_case fixture;
        struct consensus_start start = voter_case_prepare(&fixture, 1, epoch_at(2), END);
        start.promised_epoch = epoch_at(3);
        consensus_init(&fixture.consensus, &start);
        const struct consensus_message probe = {
            .kind = CONSENSUS_APPEND,
            .epoch = epoch_at(3),
            .reported = {epoch_at(3), acked},
            .recipient = consensus_tag_of(&start.self.from),
            .as.batches = {.before = {epoch_at(3), END - 1}, .offset_end = END - 1}};

        deliver(&fixture, 0, &probe);

        CHECK_INT(fixture.consensus.role,
                  acked == END - 1 ? CONSENSUS_STOPPED : CONSENSUS_FOLLOWER);
    }
}

/* The last reported batch belongs to that leader's epoch or an earlier one. */
TEST(rollback_check, finds_the_epoch_of_the_last_reported_batch)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    struct consensus *consensus = &fixture.consensus;
    epochs_append(&consensus->epochs, epoch_at(4), LONGER);

    CHECK_INT(
        rollback_check_last_batch_epoch(consensus, (struct quorum_position){epoch_at(4), END}),
        epoch_at(2));
    CHECK_INT(
        rollback_check_last_batch_epoch(consensus, (struct quorum_position){epoch_at(4), END + 1}),
        epoch_at(4));
    CHECK_INT(rollback_check_last_batch_epoch(consensus,
                                              (struct quorum_position){epoch_at(4), LONGER + 1}),
              epoch_at(4));
    CHECK_INT(
        rollback_check_last_batch_epoch(consensus, (struct quorum_position){epoch_at(2), LONGER}),
        epoch_at(2));
    CHECK_INT(
        rollback_check_last_batch_epoch(consensus, (struct quorum_position){epoch_at(3), END}),
        EPOCH_NONE);
}

/* A quorum of responses ends the check after a delay. With no response it never ends. */
TEST(rollback_check, waits_longer_with_fewer_responses)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    advance_time(&fixture, 0);
    respond(&fixture, 0, EPOCH_NONE, 0);
    advance_time(&fixture, 3 * TIMEOUT_NS);
    CHECK(fixture.consensus.rollback.is_checking);
    advance_time(&fixture, TIMEOUT_NS);
    CHECK(!fixture.consensus.rollback.is_checking); /* Two of three voters report no loss. */

    fixture_init(&fixture);
    for (int times = 0; times < 20; times++) {
        advance_time(&fixture, TIMEOUT_NS);
    }
    CHECK(fixture.consensus.rollback.is_checking);
}

/* A replica remembers the durable state that a peer reported, and returns it on request. */
TEST(rollback_check, responds_with_the_reported_state)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    respond(&fixture, 0, EPOCH_NONE, 0);
    respond(&fixture, 2, EPOCH_NONE, 0);

    const struct consensus_message append = {
        .kind = CONSENSUS_APPEND,
        .epoch = epoch_at(4),
        .promised_epoch = epoch_at(4),
        .as.batches = {.before = {epoch_at(2), END}, .offset_end = END, .durable = END - 1}};
    deliver(&fixture, 0, &append);
    const struct consensus_message request = {.kind = CONSENSUS_GET_LOG_END,
                                              .promised_epoch = epoch_at(3)};
    deliver(&fixture, 0, &request);
    CHECK_INT(fixture.consensus.effect_count, 1);
    CHECK_INT(fixture.effects[0].message.kind, CONSENSUS_GET_LOG_END_RESPONSE);
    CHECK_INT(fixture.effects[0].message.as.log_end.reported.epoch, epoch_at(4));
    CHECK_INT(fixture.effects[0].message.as.log_end.reported.end, END - 1);
}

/* The voters in a rolled-back disk's configuration may not know about later writes. */
TEST(rollback_check, waits_for_the_leader_if_its_config_is_stale)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    advance_time(&fixture, 0);
    struct consensus_message newer = {.kind = CONSENSUS_GET_LOG_END_RESPONSE,
                                      .config_end = END + 1,
                                      .as.log_end = {.boot_id = NONCE}};
    deliver(&fixture, 0, &newer);
    deliver(&fixture, 2, &newer);
    CHECK(fixture.consensus.rollback.is_checking);

    const struct consensus_message append = {.kind = CONSENSUS_APPEND, .epoch = epoch_at(4)};
    deliver(&fixture, 0, &append);
    /* It has already responded, so it is not queried again. */
    CHECK_INT(fixture.consensus.effect_count, 0);
    respond(&fixture, 2, EPOCH_NONE, 0);
    CHECK(!fixture.consensus.rollback.is_checking);
}

/* Votes are reserved for the longest log, but only for a while, because that replica may be
 * lost. */
TEST(rollback_check, reserves_votes_for_the_longest_log)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    advance_time(&fixture, 0);
    struct consensus_message further = {
        .kind = CONSENSUS_GET_LOG_END_RESPONSE,
        .as.log_end = {.boot_id = NONCE, .log = {epoch_at(2), LONGER}}};
    deliver(&fixture, 0, &further);
    respond(&fixture, 2, EPOCH_NONE, 0);
    CHECK(!fixture.consensus.rollback.is_checking);

    const struct consensus_message read = {.kind = CONSENSUS_GET_LOG_END, .as.log_end.number = 1};
    deliver(&fixture, 2, &read);
    CHECK_INT(fixture.effects[0].message.as.log_end.log.end, LONGER);

    struct consensus_message vote = {.kind = CONSENSUS_PREVOTE,
                                     .epoch = epoch_of(3, (struct node_id){3}),
                                     .as.vote_request.log = {epoch_at(2), LONGER - 1}};
    advance_time(&fixture, 2 * TIMEOUT_NS); /* It does not campaign either. */
    CHECK_INT(fixture.consensus.role, CONSENSUS_FOLLOWER);
    deliver(&fixture, 2, &vote);
    CHECK(!fixture.effects[0].message.as.vote_response.is_granted);
    vote.as.vote_request.log.end = LONGER;
    deliver(&fixture, 2, &vote);
    CHECK(fixture.effects[0].message.as.vote_response.is_granted);
    vote.as.vote_request.log.end = END;
    fixture.now_ns += 20 * TIMEOUT_NS;
    deliver(&fixture, 2, &vote);
    CHECK(fixture.effects[0].message.as.vote_response.is_granted);
}

static void time_out_on_a_crowded_shard(struct voter_case *fixture, uint64_t after_ns)
{
    fixture->now_ns += after_ns;
    consensus_step(&fixture->consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME,
                                                                  .now_ns = fixture->now_ns,
                                                                  .grace_ns = 4 * TIMEOUT_NS});
}

TEST(rollback_check, does_not_count_the_wait_for_a_turn)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    time_out_on_a_crowded_shard(&fixture, 0);
    struct consensus_message further = {
        .kind = CONSENSUS_GET_LOG_END_RESPONSE,
        .as.log_end = {.boot_id = NONCE, .log = {epoch_at(2), LONGER}}};
    deliver(&fixture, 0, &further);

    for (int round = 0; round < 4; round++) {
        CHECK(fixture.consensus.rollback.is_checking);
        time_out_on_a_crowded_shard(&fixture, 20 * TIMEOUT_NS);
    }
    CHECK(!fixture.consensus.rollback.is_checking);

    /* The peer with the longer log is waiting for its turn too. */
    const struct consensus_message vote = {.kind = CONSENSUS_PREVOTE,
                                           .epoch = epoch_of(3, (struct node_id){3}),
                                           .as.vote_request.log = {epoch_at(2), END}};
    fixture.now_ns += 40 * TIMEOUT_NS;
    deliver(&fixture, 2, &vote);
    CHECK(!fixture.effects[0].message.as.vote_response.is_granted);
}

/* Deliver the startup CONFIG event for @next. With @is_ending, it also lists the previous
 * voters. */
static void apply_config(struct voter_case *fixture,
                         const struct quorum_config *next,
                         bool is_ending)
{
    consensus_step(&fixture->consensus,
                   &(struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                             .now_ns = fixture->now_ns,
                                             .offset_end = END,
                                             .config = is_ending ? &fixture->config : next,
                                             .config_next = is_ending ? next : nullptr,
                                             .includes_removed_voters = is_ending});
}

/* The removed voter A may have led until now, so it is queried. But it may never respond. */
TEST(rollback_check, queries_removed_voters_without_requiring_them)
{
    static struct voter_case fixture;
    for (int32_t count = 1; count <= 2; count++) {
        struct quorum_config next = {
            .rules = {.voter_count = count, .write_quorum = count, .read_quorum = 1}};
        fixture_init(&fixture);
        next.voters[0] = fixture.config.voters[1];
        next.voters[1] = fixture.config.voters[2];
        fixture_init(&fixture);
        apply_config(&fixture, &next, true);
        advance_time(&fixture, 0);
        respond(&fixture, 2, EPOCH_NONE, 0);
        CHECK(fixture.consensus.rollback.is_checking);
        respond(&fixture, 0, epoch_at(2), END + 1);
        CHECK_INT(fixture.consensus.role, CONSENSUS_STOPPED);

        fixture_init(&fixture);
        apply_config(&fixture, &next, true);
        advance_time(&fixture, 0);
        if (count > 1) {
            respond(&fixture, 2, EPOCH_NONE, 0);
        }
        advance_time(&fixture, 3 * TIMEOUT_NS);
        CHECK(fixture.consensus.rollback.is_checking);
        advance_time(&fixture, TIMEOUT_NS);
        CHECK(!fixture.consensus.rollback.is_checking);
        apply_config(&fixture, &next, false);
        CHECK_INT(fixture.consensus.set.member_count, count);
    }
}

/* The log started with B as its sole voter, but now has other voters, which B must query. */
TEST(rollback_check, queries_voters_added_to_a_single_voter_log)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    struct quorum_config all = fixture.config;
    struct quorum_config alone = {.rules = {.voter_count = 1, .write_quorum = 1, .read_quorum = 1},
                                  .voters = {all.voters[1]}};
    fixture_init_with(&fixture, &alone, 1);
    apply_config(&fixture, &all, false);
    advance_time(&fixture, 0);
    CHECK(fixture.consensus.rollback.is_checking);

    fixture_init_with(&fixture, &alone, 1);
    advance_time(&fixture, 0); /* With no other voters, it campaigns at once. */
    CHECK_INT(fixture.consensus.role, CONSENSUS_CANDIDATE);
}

/* Start B as the sole voter of its log, in a cluster with other nodes. */
static void fixture_init_sole_voter(struct voter_case *fixture)
{
    fixture_init(fixture);
    static struct quorum_config alone = {
        .rules = {.voter_count = 1, .write_quorum = 1, .read_quorum = 1}};
    alone.voters[0] = fixture->config.voters[1];
    fixture_init_with(fixture, &alone, 1);
    fixture->consensus.has_other_nodes = true;
    advance_time(fixture, 0);
}

/* The disk may predate a membership change. The current leader then contacts the replica and
 * detects the rollback. */
TEST(rollback_check, sole_voter_waits_for_a_newer_leader)
{
    static struct voter_case fixture;
    fixture_init_sole_voter(&fixture);
    advance_time(&fixture, 3 * TIMEOUT_NS);
    CHECK(fixture.consensus.rollback.is_checking);

    const struct consensus_message batches = {.kind = CONSENSUS_APPEND,
                                              .epoch = epoch_at(3),
                                              .promised_epoch = epoch_at(3)};
    deliver(&fixture, 0, &batches);
    CHECK_INT(fixture.effects[0].message.kind, CONSENSUS_GET_LOG_END);
    respond(&fixture, 0, epoch_at(3), LONGER);
    CHECK_INT(fixture.consensus.role, CONSENSUS_STOPPED);
}

TEST(rollback_check, sole_voter_campaigns_if_not_contacted)
{
    static struct voter_case fixture;
    fixture_init_sole_voter(&fixture);
    advance_time(&fixture, 4 * TIMEOUT_NS);
    CHECK_INT(fixture.consensus.role, CONSENSUS_CANDIDATE);

    fixture_init_sole_voter(&fixture);
    fixture.consensus.rollback.state_at_start.epoch = EPOCH_NONE; /* A new log does not wait. */
    advance_time(&fixture, TIMEOUT_NS / 8);
    CHECK_INT(fixture.consensus.role, CONSENSUS_CANDIDATE);
}

/* All voters that B knows are gone, and their successors need B's vote. B queries the candidate,
 * and ends the check after the long timeout. */
TEST(rollback_check, queries_a_candidate_with_a_newer_config)
{
    static struct voter_case fixture;
    fixture_init(&fixture);
    fixture.config.voters[0] = (struct replica_id){.node = {4}, .storage = {{4}}};
    struct consensus_message prevote = {.kind = CONSENSUS_PREVOTE,
                                        .epoch = epoch_of(3, (struct node_id){4})};
    advance_time(&fixture, 0);

    deliver(&fixture, 0, &prevote);
    /* A candidate without a newer configuration is not queried. */
    CHECK_INT(fixture.consensus.effect_count, 0);
    prevote.config_end = END + 1;
    deliver(&fixture, 0, &prevote);
    CHECK_INT(fixture.consensus.effect_count, 1);
    CHECK_INT(fixture.effects[0].message.kind, CONSENSUS_GET_LOG_END);

    respond(&fixture, 0, EPOCH_NONE, 0);
    CHECK(!fixture.consensus.rollback.has_leader_response);
    advance_time(&fixture, 11 * TIMEOUT_NS);
    CHECK(fixture.consensus.rollback.is_checking);
    advance_time(&fixture, TIMEOUT_NS);
    CHECK(!fixture.consensus.rollback.is_checking);
}

/* Restarting replicas wait for the longest reported log to become leader. A removed replica never
 * will, so it must report only its commit offset. Otherwise they would wait in vain and then elect
 * a replica that has lost data. */
TEST(rollback_check, removed_replica_reports_only_its_commit_offset)
{
    const struct consensus_message request = {.kind = CONSENSUS_GET_LOG_END,
                                              .as.log_end.number = ROLLBACK_CHECK_REQUEST};
    for (int is_asking = 0; is_asking < 2; is_asking++) {
        static struct voter_case fixture;
        fixture_init(&fixture);
        advance_time(&fixture, 0);
        const struct quorum_config others = {
            .rules = {.voter_count = 2, .write_quorum = 2, .read_quorum = 1},
            .voters = {fixture.config.voters[0], fixture.config.voters[2]}};
        if (!is_asking) {
            respond(&fixture, 0, EPOCH_NONE, 0);
            respond(&fixture, 2, EPOCH_NONE, 0);
        }
        apply_config(&fixture, &others, is_asking);
        CHECK_INT(fixture.consensus.rollback.is_checking, is_asking);

        epochs_append(&fixture.consensus.epochs, epoch_at(2), LONGER);
        fixture.consensus.committed = END - 1;
        deliver(&fixture, 2, &request); /* It may be the only replica with the new configuration. */
        CHECK_INT(fixture.effects[0].message.as.log_end.log.end, LONGER);
        fixture.consensus.has_node_id_mismatch = true;
        deliver(&fixture, 2, &request);
        CHECK_INT(fixture.effects[0].message.as.log_end.log.end, END - 1);
        fixture.consensus.has_node_id_mismatch = false;
        fixture.consensus.is_removed = true;
        deliver(&fixture, 2, &request);
        CHECK_INT(fixture.effects[0].message.as.log_end.log.end, END - 1);
        fixture.consensus.is_removed = false;
        fixture.consensus.committed = END;
        deliver(&fixture, 2, &request);
        CHECK_INT(fixture.effects[0].message.as.log_end.log.end, END);
        CHECK_INT(fixture.effects[0].message.as.log_end.log.epoch, epoch_at(2));
    }
}

TEST(rollback_check, restores_no_report_of_a_non_member)
{
    static struct voter_case fixture;
    const struct replica_id non_member = {.node = {4}, .storage = {{4}}};
    fixture_init(&fixture);

    consensus_restore_peer_report(&fixture.consensus, &non_member,
                                  (struct quorum_position){epoch_at(3), END});

    for (int32_t peer = 0; peer < fixture.consensus.peer_count; peer++) {
        CHECK_INT(consensus_peer_reported(&fixture.consensus, peer).epoch, EPOCH_NONE);
    }
}

/* -- An unknown loss -- */

/* C never responds. The check may end without it only if it may have been removed, and A shows that
 * it leads without B. */
TEST(rollback_check, with_an_unknown_loss_waits_for_all_voters_unless_some_may_be_removed)
{
    enum change { NONE, IN_LOG_OF_A, IN_OWN_LOG };
    static struct voter_case fixture;

    for (enum change change = NONE; change <= IN_OWN_LOG; change++) {
        const struct consensus_message append = {.kind = CONSENSUS_APPEND,
                                                 .epoch = epoch_at(2),
                                                 .config_end = change == IN_LOG_OF_A ? LONGER : 0};
        fixture_init(&fixture);
        fixture.consensus.rollback.has_unknown_loss = true;
        struct quorum_config next = fixture.config;
        next.rules.voter_count--;
        if (change == IN_OWN_LOG) {
            apply_config(&fixture, &next, true);
        }
        advance_time(&fixture, 0);
        respond(&fixture, 0, epoch_at(2), END);

        advance_time(&fixture, 11 * TIMEOUT_NS);
        deliver(&fixture, 0, &append);
        advance_time(&fixture, TIMEOUT_NS);
        CHECK(fixture.consensus.rollback.is_checking);
        deliver(&fixture, 0, &append);
        CHECK_INT(fixture.consensus.rollback.is_checking, change == NONE);
    }
}

TEST(rollback_check, with_an_unknown_loss_ends_for_a_sole_voter)
{
    static struct voter_case fixture;
    fixture_init_sole_voter(&fixture);
    fixture.consensus.rollback.has_unknown_loss = true;

    advance_time(&fixture, 4 * TIMEOUT_NS);

    CHECK_INT(fixture.consensus.role, CONSENSUS_CANDIDATE);
}

TEST(rollback_check, with_an_unknown_loss_ends_once_the_other_voters_are_declared_lost)
{
    static const struct node_id others[] = {{1}, {3}};
    const struct consensus_force_request request = {.nodes = others, .node_count = 2};
    static struct voter_case fixture;
    int64_t missing = 0;
    fixture_init(&fixture);
    fixture.consensus.rollback.has_unknown_loss = true;
    advance_time(&fixture, 0);
    advance_time(&fixture, 20 * TIMEOUT_NS);
    CHECK(fixture.consensus.rollback.is_checking);

    CHECK_INT(consensus_force_reconfigure(&fixture.consensus, &request, fixture.now_ns, &missing,
                                          nullptr),
              PYR_OK);
    advance_time(&fixture, TIMEOUT_NS);
    advance_time(&fixture, TIMEOUT_NS);

    CHECK_INT(fixture.consensus.role, CONSENSUS_CANDIDATE);
}

/* -- A running replica -- */

/* Start B without a check. All of its log counts as committed since it started. */
static void running_init(struct voter_case *fixture)
{
    struct consensus_start start = voter_case_prepare(fixture, 1, epoch_at(2), END);

    start.committed = END;
    consensus_init(&fixture->consensus, &start);
}

/* Return whether B stops at a probe from the leader of @epoch, to which it had reported more than
 * it has. */
static bool stops_at_probe(struct voter_case *fixture, int32_t epoch)
{
    const struct node_id node = epoch_node(epoch);
    const struct consensus_envelope from = {
        .from = {.node = node, .storage = {{(uint8_t)node.value}}}};
    const struct consensus_message probe = {
        .kind = CONSENSUS_APPEND,
        .epoch = epoch,
        .reported = {epoch_at(2), LONGER},
        .recipient = consensus_tag_of(&fixture->config.voters[1]),
        .as.batches = {.before = {epoch_at(2), END}, .offset_end = END}};

    voter_case_deliver(&fixture->consensus, fixture->now_ns, &from, &probe);
    return fixture->consensus.role == CONSENSUS_STOPPED;
}

TEST(rollback_check, a_replica_that_has_gone_on_stops_only_for_a_current_leader)
{
    static struct voter_case fixture;
    running_init(&fixture);

    CHECK(!stops_at_probe(&fixture, epoch_at(1)));
    CHECK(!stops_at_probe(&fixture, epoch_of(1, (struct node_id){4})));
    CHECK(stops_at_probe(&fixture, epoch_at(2)));
}

TEST(rollback_check, a_replica_does_not_stop_while_it_makes_up_a_known_loss)
{
    static struct voter_case fixture;

    for (int64_t end = END; end <= END + 1; end++) {
        running_init(&fixture);
        fixture.consensus.rollback.previous_log_end = (struct quorum_position){epoch_at(2), end};
        CHECK_INT(stops_at_probe(&fixture, epoch_at(2)), end == END);
    }
}

TEST(rollback_check, a_loss_is_made_up_only_when_the_promise_and_the_records_are_durable)
{
    static struct voter_case fixture;
    struct consensus *consensus = &fixture.consensus;
    running_init(&fixture);
    CHECK(consensus_has_made_up_loss(consensus));

    consensus->rollback.highest_reported = (struct quorum_position){epoch_at(2), END + 1};
    CHECK(!consensus_has_made_up_loss(consensus));
    consensus->rollback.highest_reported.end = END;
    consensus_promise_epoch(consensus, epoch_at(3), fixture.now_ns);
    CHECK(!consensus_has_made_up_loss(consensus));
    consensus_record_durable(consensus, END, epoch_at(3));
    CHECK(consensus_has_made_up_loss(consensus));
}
