/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/voter.c and of election timing, on one replica of three.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"
#include "voter_case.h"

static int32_t epoch_at(int32_t round, int32_t node)
{
    return epoch_of(round, (struct node_id){node});
}

/* Replica B of A, B, C. Its log has 10 records of epoch 1.1. */
static void voter_init(struct voter_case *voter)
{
    struct consensus_start start = voter_case_prepare(voter, 1, epoch_at(1, 1), 10);
    consensus_init(&voter->consensus, &start);
}

/* A vote or pre-vote request. `from` is 0 for A. */
struct request {
    enum consensus_message_kind kind;
    int32_t from;
    int32_t epoch;
    struct quorum_position log;
    int32_t handed_over;
    uint64_t now_ns;
};

static void request_vote(struct voter_case *voter, struct request request)
{
    struct consensus_envelope envelope = {.from = voter->config.voters[request.from]};
    struct consensus_message message = {
        .kind = request.kind,
        .epoch = request.epoch,
        .as.vote_request = {.log = request.log, .transfer_epoch = request.handed_over}};
    voter_case_deliver(&voter->consensus, request.now_ns, &envelope, &message);
}

static void durable(struct voter_case *voter, int32_t promise)
{
    consensus_step(&voter->consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                                                .now_ns = 3 * TIMEOUT_NS,
                                                                .offset_end = 10,
                                                                .epoch = promise});
}

static uint32_t effects_of(const struct voter_case *voter, enum consensus_effect_kind kind)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < voter->consensus.effect_count; index++) {
        count += voter->consensus.effects[index].kind == kind;
    }
    return count;
}

/* Return whether the last step's response grants the vote. */
static bool is_granted(const struct voter_case *voter)
{
    for (uint32_t index = 0; index < voter->consensus.effect_count; index++) {
        const struct replica_effect *effect = &voter->consensus.effects[index];
        if (effect->kind == CONSENSUS_EFFECT_SEND) {
            return effect->message.as.vote_response.is_granted;
        }
    }
    fail_msg("no response was sent");
    return false;
}

/* SLV-3: a learner that the sole voter has forgotten in a crash can have a longer log. */
TEST(voter, grants_nothing_while_it_is_the_only_member)
{
    static struct voter_case voter;
    const struct request request = {CONSENSUS_PREVOTE,    1,          epoch_at(2, 2),
                                    {epoch_at(1, 1), 11}, EPOCH_NONE, 3 * TIMEOUT_NS};

    for (int32_t count = 1; count <= 3; count += 2) {
        struct consensus_start start = voter_case_prepare(&voter, 0, epoch_at(1, 1), 10);
        struct quorum_config config = voter.config;
        config.rules = (struct quorum_rules){count, count, 1, false};
        start.config = &config;
        consensus_init(&voter.consensus, &start);

        request_vote(&voter, request);

        CHECK_INT(is_granted(&voter), count > 1);
    }
}

TEST(voter, grants_only_when_its_promised_epoch_is_durable)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct quorum_position caught_up = {epoch_at(1, 1), 10};

    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up, EPOCH_NONE,
                                          2 * TIMEOUT_NS});

    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_PERSIST_EPOCH), 1);
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_SEND), 0); /* RPL-2 */
    durable(&voter, epoch_at(1, 1));
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_SEND), 0);
    durable(&voter, epoch_at(2, 3));
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_SEND), 1);
    CHECK(is_granted(&voter));
}

TEST(voter, repeats_a_grant_that_may_have_been_lost)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct quorum_position caught_up = {epoch_at(1, 1), 10};
    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up, EPOCH_NONE,
                                          2 * TIMEOUT_NS});
    durable(&voter, epoch_at(2, 3));

    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up, EPOCH_NONE,
                                          2 * TIMEOUT_NS});

    CHECK(is_granted(&voter));
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_PERSIST_EPOCH), 0);
}

TEST(voter, grants_nothing_within_a_timeout_of_its_start)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct quorum_position caught_up = {epoch_at(1, 1), 10};

    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up, EPOCH_NONE,
                                          2 * TIMEOUT_NS - 1});

    CHECK(!is_granted(&voter)); /* RPL-7 */
    CHECK_INT(voter.consensus.promised_epoch, epoch_at(1, 1));
    request_vote(&voter, (struct request){CONSENSUS_PREVOTE, 2, epoch_at(2, 3), caught_up,
                                          EPOCH_NONE, 2 * TIMEOUT_NS - 1});
    CHECK(!is_granted(&voter));
    request_vote(&voter, (struct request){CONSENSUS_PREVOTE, 2, epoch_at(2, 3), caught_up,
                                          EPOCH_NONE, 2 * TIMEOUT_NS});
    CHECK(is_granted(&voter));
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_PERSIST_EPOCH),
              0); /* A pre-vote promises nothing. */
}

TEST(voter, grants_at_once_for_its_leaders_transfer)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct quorum_position caught_up = {epoch_at(1, 1), 10};
    uint64_t bound_ns = TIMEOUT_NS + 1;

    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up,
                                          epoch_at(1, 2), bound_ns});
    CHECK(!is_granted(&voter)); /* The transfer names a different leader's epoch. */
    request_vote(&voter, (struct request){CONSENSUS_PREVOTE, 2, epoch_at(2, 3), caught_up,
                                          epoch_at(1, 1), bound_ns});
    CHECK(!is_granted(&voter)); /* A transfer has no pre-vote. */
    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up,
                                          epoch_at(1, 1), bound_ns});

    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_PERSIST_EPOCH), 1);
}

TEST(voter, compares_the_last_epoch_before_the_length)
{
    static const struct {
        struct quorum_position log;
        bool is_granted;
    } table[] = {
        {{257, 10}, true}, {{257, 9}, false}, {{257, 11}, true}, {{513, 3}, true}, {{0, 0}, false},
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        static struct voter_case voter;
        voter_init(&voter);
        request_vote(&voter, (struct request){CONSENSUS_PREVOTE, 2, epoch_at(3, 3), table[row].log,
                                              EPOCH_NONE, 2 * TIMEOUT_NS});
        CHECK_INT(is_granted(&voter), table[row].is_granted);
    }
}

TEST(voter, ignores_forged_epochs_and_replaced_disks)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct quorum_position caught_up = {epoch_at(1, 1), 10};

    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 1), caught_up, EPOCH_NONE,
                                          2 * TIMEOUT_NS});
    CHECK_INT(voter.consensus.effect_count, 0); /* C campaigns for an epoch that belongs to A. */
    voter.config.voters[2].storage.value[0] = 99;
    request_vote(&voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up, EPOCH_NONE,
                                          2 * TIMEOUT_NS});
    CHECK_INT(voter.consensus.effect_count, 0); /* C, but with another disk. */
}

/* An implausible promised epoch in a message must be ignored, or it could exhaust the epoch
 * range. */
TEST(voter, ignores_an_implausible_promised_epoch)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct consensus_envelope envelope = {.from = voter.config.voters[2]};
    struct consensus_message message = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                        .epoch = epoch_at(2, 2),
                                        .promised_epoch = INT32_MAX};

    voter_case_deliver(&voter.consensus, 2 * TIMEOUT_NS, &envelope, &message);

    CHECK(voter.consensus.epoch_seen < INT32_MAX);
}

/* A heartbeat resets the election timer, so it must come from the epoch's own leader. */
TEST(voter, accepts_heartbeats_only_from_the_leader)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct consensus_event live = {.kind = CONSENSUS_EVENT_HEARTBEAT,
                                   .now_ns = 2 * TIMEOUT_NS,
                                   .member = 2,
                                   .epoch = epoch_at(2, 1)}; /* Sent by C, for A's epoch. */

    consensus_step(&voter.consensus, &live);
    CHECK_INT(voter.consensus.promised_epoch, epoch_at(1, 1));
    live.member = 0;
    consensus_step(&voter.consensus, &live);
    CHECK_INT(voter.consensus.promised_epoch, epoch_at(2, 1));

    /* A deposed leader, the replica itself, and an implausible epoch. */
    const int32_t epochs[] = {epoch_at(1, 1), epoch_at(3, 2), epoch_at(EPOCH_ROUNDS_MAX, 3)};
    live.now_ns++;
    for (live.member = 0; live.member < 3; live.member++) {
        live.epoch = epochs[live.member];
        consensus_step(&voter.consensus, &live);
        CHECK_INT(voter.consensus.leader_contact_ns, live.now_ns - 1);
    }
}

/* Failed elections increase the random timeout. If it stayed high under a new leader, that leader's
 * failure would be detected late. */
TEST(voter, resets_its_backoff_under_a_new_leader)
{
    static struct voter_case voter;
    voter_init(&voter);
    struct quorum_position caught_up = {epoch_at(1, 1), 10};
    uint64_t now_ns = 0;
    for (int tries = 0; tries < 6; tries++) {
        now_ns = consensus_deadline_ns(&voter.consensus);
        consensus_step(&voter.consensus,
                       &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME, .now_ns = now_ns});
    }
    CHECK_INT(voter.consensus.campaign.failures, 5);
    request_vote(
        &voter, (struct request){CONSENSUS_VOTE, 2, epoch_at(2, 3), caught_up, EPOCH_NONE, now_ns});

    consensus_step(&voter.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_HEARTBEAT,
                                                               .now_ns = now_ns,
                                                               .member = 2,
                                                               .epoch = epoch_at(2, 3)});

    CHECK(consensus_deadline_ns(&voter.consensus) < now_ns + 3 * TIMEOUT_NS / 2);
}

/* A slow write of the promised epoch must not restart the election, or no election would ever
 * finish. */
TEST(voter, campaigns_once_despite_a_slow_disk)
{
    static struct voter_case voter;
    voter_init(&voter);
    uint64_t now_ns = consensus_deadline_ns(&voter.consensus);
    consensus_step(&voter.consensus,
                   &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME, .now_ns = now_ns});
    struct consensus_envelope envelope = {.from = voter.config.voters[0]};
    struct consensus_message granted = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                        .epoch = epoch_at(2, 2),
                                        .as.vote_response = {.is_granted = true}};
    voter_case_deliver(&voter.consensus, now_ns, &envelope, &granted);
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_PERSIST_EPOCH), 1);

    for (int tries = 0; tries < 3; tries++) {
        now_ns = consensus_deadline_ns(&voter.consensus);
        consensus_step(&voter.consensus,
                       &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME, .now_ns = now_ns});
        CHECK_INT(voter.consensus.effect_count, 0);
    }
    consensus_step(&voter.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                                               .now_ns = now_ns + TIMEOUT_NS,
                                                               .offset_end = 10,
                                                               .epoch = epoch_at(2, 2)});
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_SEND), 2);
    CHECK(consensus_deadline_ns(&voter.consensus) > now_ns + 2 * TIMEOUT_NS);
}

/* Tick @voter and reject any pre-vote that it starts. Returns 1 if it started one, and 0
 * otherwise. */
static uint32_t campaign_and_reject(struct voter_case *voter, uint64_t now_ns)
{
    const struct consensus_event time = {.kind = CONSENSUS_EVENT_TIME, .now_ns = now_ns};
    consensus_step(&voter->consensus, &time);
    uint32_t sent = effects_of(voter, CONSENSUS_EFFECT_SEND);
    for (int32_t from = 0; from < 3 && sent > 0; from += 2) {
        struct consensus_envelope envelope = {.from = voter->config.voters[from]};
        struct consensus_message message = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                            .epoch = voter->consensus.campaign.epoch};
        voter_case_deliver(&voter->consensus, now_ns, &envelope, &message);
    }
    return sent > 0;
}

/* A node that loses only its link to the leader has its pre-votes rejected, for thousands of
 * partitions at once. The retries must not crowd out heartbeats. */
TEST(candidate, limits_retries_of_rejected_prevotes)
{
    static struct voter_case voter;
    voter_init(&voter);
    uint32_t prevotes = 0;
    uint32_t early_count = 0;

    for (uint64_t now_ns = 2 * TIMEOUT_NS; now_ns < 12 * TIMEOUT_NS; now_ns += TIMEOUT_NS / 100) {
        prevotes += campaign_and_reject(&voter, now_ns);
        early_count = now_ns < 5 * TIMEOUT_NS ? prevotes : early_count;
    }

    /* Early retries are fast, because the other voters may be about to time out. */
    CHECK(early_count >= 5);
    CHECK(prevotes <= 14);
}

/* RPL-14: only a rollback lets a shorter log have a newer epoch than a committed batch. */
TEST(voter, refuses_a_log_that_ends_before_its_commit_offset)
{
    for (int64_t end = 9; end <= 10; end++) {
        struct voter_case voter;
        struct consensus_start start = voter_case_prepare(&voter, 1, epoch_at(1, 1), 10);
        start.committed = 10;
        consensus_init(&voter.consensus, &start);

        request_vote(&voter, (struct request){.kind = CONSENSUS_PREVOTE,
                                              .from = 2,
                                              .epoch = epoch_at(3, 3),
                                              .log = {epoch_at(2, 3), end},
                                              .now_ns = 3 * TIMEOUT_NS});

        CHECK_INT(is_granted(&voter), end == 10);
    }
}

/* RPL-14 */
TEST(voter, a_candidate_ignores_a_voter_whose_committed_batch_it_lacks)
{
    for (int32_t round = 1; round <= 2; round++) {
        struct voter_case voter;
        struct consensus *candidate = &voter.consensus;
        struct consensus_start start = voter_case_prepare(&voter, 1, epoch_at(2, 1), 10);
        consensus_init(candidate, &start);
        uint64_t now_ns = consensus_deadline_ns(candidate);
        consensus_step(candidate,
                       &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME, .now_ns = now_ns});
        const struct consensus_envelope from = {.from = voter.config.voters[2]};
        const struct consensus_message grant = {
            .kind = CONSENSUS_PREVOTE_RESPONSE,
            .epoch = candidate->campaign.epoch,
            .as.vote_response = {.is_granted = true, .committed = {epoch_at(round, 1), 5}}};

        voter_case_deliver(candidate, now_ns, &from, &grant);

        CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_PERSIST_EPOCH), round == 2);
    }
}

/* Advance to the next deadline of @voter, and return that time. */
static uint64_t time_out(struct voter_case *voter)
{
    uint64_t now_ns = consensus_deadline_ns(&voter->consensus);

    consensus_step(&voter->consensus,
                   &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME, .now_ns = now_ns});
    return now_ns;
}

/* It could not begin its epoch if it won. */
TEST(candidate, does_not_campaign_while_its_epoch_table_is_full)
{
    struct voter_case voter;
    struct consensus_start start = voter_case_prepare(&voter, 1, epoch_at(1, 1), 10);
    start.epochs.count_max = 1;
    consensus_init(&voter.consensus, &start);

    uint64_t now_ns = time_out(&voter);

    CHECK_INT(voter.consensus.role, CONSENSUS_FOLLOWER);
    CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_SEND), 0);
    CHECK(consensus_deadline_ns(&voter.consensus) > now_ns + TIMEOUT_NS);
    voter.consensus.epochs.count_max = 2;
    (void)time_out(&voter);
    CHECK_INT(voter.consensus.role, CONSENSUS_CANDIDATE);
}

/* QUO-2 */
TEST(candidate, ignores_an_implausible_epoch_floor)
{
    struct voter_case voter;
    struct consensus_start start = voter_case_prepare(&voter, 1, epoch_at(1, 1), 10);
    start.promised_epoch = EPOCH_NONE;
    epochs_truncate(&start.epochs, 0);
    consensus_init(&voter.consensus, &start);
    consensus_set_epoch_floor(&voter.consensus, epoch_at(EPOCH_ROUNDS_MAX - 1, 1));

    (void)time_out(&voter);

    CHECK_INT(voter.consensus.campaign.epoch, epoch_at(1, 2));
}

/* Deliver @message from A, at the time of the last timeout. */
static void deliver_from_a(struct voter_case *voter, struct consensus_message message)
{
    const struct consensus_envelope from = {.from = voter->config.voters[0]};

    voter_case_deliver(&voter->consensus, voter->now_ns, &from, &message);
}

TEST(candidate, does_not_campaign_as_a_learner_or_after_the_last_epoch)
{
    static const struct {
        int32_t round;
        bool is_learner;
    } rows[] = {{1, false}, {1, true}, {EPOCH_ROUNDS_MAX, false}};

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        struct voter_case voter;
        const int32_t epoch = epoch_at(rows[row].round, 1);
        const struct consensus_start start = voter_case_prepare(&voter, 2, epoch, 10);
        if (rows[row].is_learner) {
            voter.config.rules.voter_count--;
            voter.config.learners[voter.config.learner_count++] = start.self.from;
        }
        consensus_init(&voter.consensus, &start);
        deliver_from_a(&voter,
                       (struct consensus_message){.kind = CONSENSUS_APPEND, .epoch = epoch});

        deliver_from_a(&voter,
                       (struct consensus_message){.kind = CONSENSUS_TIMEOUT_NOW, .epoch = epoch});
        if (!rows[row].is_learner) {
            (void)time_out(&voter);
        }

        CHECK_INT(voter.consensus.role, row == 0 ? CONSENSUS_CANDIDATE : CONSENSUS_FOLLOWER);
    }
}

/* Deliver @vote from A as a response of @kind to the current campaign. */
static void respond(struct voter_case *voter,
                    enum consensus_message_kind kind,
                    struct consensus_vote_response vote)
{
    deliver_from_a(voter, (struct consensus_message){.kind = kind,
                                                     .epoch = voter->consensus.campaign.epoch,
                                                     .as.vote_response = vote});
}

/* RPL-14: the voter's commit offset can advance between the pre-vote and the vote. */
TEST(candidate, does_not_count_a_vote_whose_committed_batch_it_lacks)
{
    for (int64_t end = 10; end <= 11; end++) {
        struct voter_case voter;
        struct consensus_vote_response grant = {.is_granted = true};
        voter_init(&voter);
        voter.now_ns = time_out(&voter);
        durable(&voter, epoch_at(1, 1));
        CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_SEND), 0);
        respond(&voter, CONSENSUS_PREVOTE_RESPONSE, grant);
        for (int count = 0; count < 2; count++) { /* Only the first fsync sends the requests. */
            durable(&voter, epoch_at(2, 2));
            CHECK_INT(effects_of(&voter, CONSENSUS_EFFECT_SEND), count == 0 ? 2 : 0);
        }

        grant.committed = (struct quorum_position){epoch_at(1, 1), end};
        respond(&voter, CONSENSUS_VOTE_RESPONSE, grant);

        CHECK_INT(voter.consensus.role, end == 10 ? CONSENSUS_LEADER : CONSENSUS_CANDIDATE);
    }
}

/* A newer configuration may have added the candidate again. */
TEST(candidate, is_not_removed_by_an_older_configuration)
{
    for (int64_t config_end = 0; config_end <= 1; config_end++) {
        struct voter_case voter;
        voter_init(&voter);
        voter.consensus.config_end = config_end;
        voter.now_ns = time_out(&voter);

        respond(&voter, CONSENSUS_PREVOTE_RESPONSE,
                (struct consensus_vote_response){.is_removed = true});

        CHECK_INT(voter.consensus.is_removed, config_end == 0);
    }
}

/* The commit offset advances between two steps, so the timer is still set. */
TEST(candidate, does_not_campaign_once_its_removal_is_committed)
{
    struct voter_case voter;
    struct consensus_start start = voter_case_prepare(&voter, 2, epoch_at(1, 1), 10);
    voter.config.rules.voter_count--;
    start.config_end = 10;
    consensus_init(&voter.consensus, &start);
    consensus_note_committed(&voter.consensus, 10);

    CHECK(time_out(&voter) < UINT64_MAX);

    CHECK_INT(voter.consensus.effect_count, 0);
    CHECK_INT(consensus_deadline_ns(&voter.consensus), UINT64_MAX);
}

/* The responses so far are indexed by the old configuration. */
TEST(candidate, gives_up_when_its_configuration_changes)
{
    struct voter_case voter;
    voter_init(&voter);
    uint64_t now_ns = time_out(&voter);
    const struct consensus_envelope from = {.from = voter.config.voters[0]};
    const struct consensus_message grant = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                            .epoch = voter.consensus.campaign.epoch,
                                            .as.vote_response = {.is_granted = true}};
    CHECK_INT(voter.consensus.role, CONSENSUS_CANDIDATE);

    consensus_step(&voter.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                                               .now_ns = now_ns,
                                                               .offset_end = 10,
                                                               .config = &voter.config});
    voter_case_deliver(&voter.consensus, now_ns, &from, &grant);

    CHECK_INT(voter.consensus.role, CONSENSUS_FOLLOWER);
    CHECK_INT(voter.consensus.promised_epoch, epoch_at(1, 1));
}

/* A replica remembers only one peer outside its configuration. The next such peer, here the same
 * node with another disk, must not inherit the vote. */
TEST(voter, repeats_a_vote_for_a_non_member_only_to_the_same_replica)
{
    for (uint8_t disk = 4; disk <= 5; disk++) {
        struct voter_case voter;
        voter_init(&voter);
        const int32_t epoch = epoch_at(2, 4);
        const struct quorum_position log = {epoch_at(1, 1), 10};
        const struct consensus_envelope candidate = {.from = {.node = {4}, .storage = {{4}}}};
        const struct consensus_envelope leader = {.from = {.node = {4}, .storage = {{disk}}}};
        const struct consensus_message vote = {.kind = CONSENSUS_VOTE,
                                               .epoch = epoch,
                                               .as.vote_request.log = log};
        const struct consensus_message append = {
            .kind = CONSENSUS_APPEND,
            .epoch = epoch,
            .as.batches = {.before = log, .epoch = log.epoch, .offset_end = log.end}};
        voter_case_deliver(&voter.consensus, 2 * TIMEOUT_NS, &candidate, &vote);
        durable(&voter, epoch);
        CHECK(is_granted(&voter));

        voter_case_deliver(&voter.consensus, 3 * TIMEOUT_NS, &leader, &append);
        voter_case_deliver(&voter.consensus, 3 * TIMEOUT_NS, &leader, &vote);

        CHECK_INT(is_granted(&voter), disk == 4);
    }
}

/* The leader of the epoch in which the records went missing still has them. A later one may not. */
TEST(voter, forgets_a_gap_only_when_the_leader_of_that_time_returns)
{
    for (int32_t round = 1; round <= 2; round++) {
        struct voter_case voter;
        voter_init(&voter);
        voter.consensus.loss.gap_end.offset = 20;
        voter.consensus.loss.gap_epoch = epoch_at(1, 1);

        consensus_step(&voter.consensus,
                       &(struct consensus_event){.kind = CONSENSUS_EVENT_HEARTBEAT,
                                                 .now_ns = 2 * TIMEOUT_NS,
                                                 .epoch = epoch_at(round, 1)});

        CHECK_INT(voter.consensus.loss.gap_end.offset, round == 1 ? 0 : 20);
    }
}
