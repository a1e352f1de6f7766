/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/force_reconfigure.c: one replica of three survives, and an operator declares
 * the others lost.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/internal.h"
#include "voter_case.h"

enum { END = 10, PREVIOUS_END = 15 };

static const struct node_id others[] = {{2}, {3}, {4}, {5}};
static const struct consensus_force_request both = {.nodes = others, .node_count = 2};

/* Replica A of A, B, C. It has lost its last five records. */
static void survivor_init(struct voter_case *survivor)
{
    struct consensus_start start =
        voter_case_prepare(survivor, 0, epoch_of(2, (struct node_id){1}), END);
    start.self.boot_id = 1;
    start.previous_log_end = (struct quorum_position){start.promised_epoch, PREVIOUS_END};
    start.progress_max = COUNT_OF(survivor->progress);
    consensus_init(&survivor->consensus, &start);
}

static void advance_time(struct voter_case *survivor)
{
    survivor->now_ns += 4 * TIMEOUT_NS;
    consensus_step(&survivor->consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_TIME,
                                                                   .now_ns = survivor->now_ns});
    consensus_step(&survivor->consensus,
                   &(struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                             .now_ns = survivor->now_ns,
                                             .offset_end = END,
                                             .epoch = survivor->consensus.promised_epoch});
}

TEST(force_reconfigure, elects_the_survivor_and_reports_missing_records)
{
    static struct voter_case survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    advance_time(&survivor);
    /* It does not campaign, because it has lost records. */
    CHECK_INT(survivor.consensus.role, CONSENSUS_FOLLOWER);

    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, nullptr),
        PYR_OK);
    CHECK_INT(missing, PREVIOUS_END - END);
    advance_time(&survivor);
    CHECK_INT(survivor.consensus.role, CONSENSUS_LEADER);
    /* Clients may have seen epochs that the lost voters used without the survivor. */
    CHECK(epoch_round(survivor.consensus.promised_epoch) > 1000);
    /* It skips those rounds only once. */
    CHECK_INT(force_reconfigure_fenced_epoch(&survivor.consensus), EPOCH_NONE);

    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, nullptr),
        PYR_ERR_CONDITION); /* There is a leader. */
}

TEST(force_reconfigure, elects_a_candidate_that_awaits_the_lost_voters)
{
    static struct voter_case survivor;
    int64_t missing = 0;
    struct consensus_start start =
        voter_case_prepare(&survivor, 0, epoch_of(2, (struct node_id){1}), END);
    start.self.boot_id = 1;
    start.progress_max = COUNT_OF(survivor.progress);
    consensus_init(&survivor.consensus, &start);
    advance_time(&survivor);
    const struct consensus_envelope from = {.from = survivor.config.voters[1], .boot_id = 2};
    const struct consensus_message grant = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                            .epoch = survivor.consensus.campaign.epoch,
                                            .as.vote_response.is_granted = true};
    consensus_step(&survivor.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_MESSAGE,
                                                                  .now_ns = survivor.now_ns,
                                                                  .from = &from,
                                                                  .message = &grant});
    advance_time(&survivor);
    CHECK(survivor.consensus.campaign.has_sent_request);

    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, nullptr),
        PYR_OK);
    advance_time(&survivor);

    CHECK_INT(survivor.consensus.role, CONSENSUS_LEADER);
}

static enum pyr_err force(struct voter_case *survivor, struct consensus_force_request request)
{
    int64_t missing = 0;

    return consensus_force_reconfigure(&survivor->consensus, &request, survivor->now_ns, &missing,
                                       nullptr);
}

/* Replica A of A, B, C, which has lost nothing. A write needs all three. */
static void strict_survivor_init(struct voter_case *survivor)
{
    const struct consensus_start start =
        voter_case_prepare(survivor, 0, epoch_of(2, (struct node_id){1}), END);

    survivor->config.rules.write_quorum = 3;
    consensus_init(&survivor->consensus, &start);
}

/* The lost voters may have granted the epoch that the campaign began with. */
TEST(force_reconfigure, abandons_a_campaign_from_before_the_exclusion)
{
    static struct voter_case survivor;
    strict_survivor_init(&survivor);
    advance_time(&survivor);
    const struct consensus_envelope from = {.from = survivor.config.voters[2]};
    const struct consensus_message grant = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                            .epoch = survivor.consensus.campaign.epoch,
                                            .as.vote_response.is_granted = true};

    consensus_exclude_replaced(&survivor.consensus, 1 << 1);
    voter_case_deliver(&survivor.consensus, survivor.now_ns, &from, &grant);

    CHECK_INT(epoch_round(survivor.consensus.promised_epoch), 2);
    advance_time(&survivor);
    CHECK(epoch_round(survivor.consensus.campaign.epoch) > 1000);
}

TEST(force_reconfigure, excludes_a_replaced_disk_only_without_a_leader)
{
    static const struct {
        enum consensus_role role;
        int32_t leader;
        bool is_declared; /* An operator has excluded B. */
        uint32_t uncounted;
    } rows[] = {
        {CONSENSUS_FOLLOWER, QUORUM_NO_MEMBER, false, 1 << 2},
        {CONSENSUS_FOLLOWER, QUORUM_NO_MEMBER, true, 1 << 1 | 1 << 2},
        {CONSENSUS_FOLLOWER, 1, false, 0},
        {CONSENSUS_LEADER, QUORUM_NO_MEMBER, false, 0},
    };
    static struct voter_case survivor;

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        strict_survivor_init(&survivor);
        if (rows[row].is_declared) {
            CHECK_INT(force(&survivor, (struct consensus_force_request){others, 1, 0, true}),
                      PYR_OK);
        }
        survivor.consensus.role = rows[row].role;
        survivor.consensus.leader = rows[row].leader;

        consensus_exclude_replaced(&survivor.consensus, 1 << 2);

        CHECK_INT(consensus_uncounted_voters(&survivor.consensus), rows[row].uncounted);
    }
}

TEST(force_reconfigure, without_accepted_loss_is_rejected_while_the_survivor_lacks_records)
{
    static const struct consensus_rollback rows[] = {
        {.has_unknown_loss = true},
        {.has_unknown_loss = true, .is_checking = true},
        {.previous_log_end = {INT32_MAX, END}},
    };
    static struct voter_case survivor;

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        strict_survivor_init(&survivor);
        survivor.consensus.rollback = rows[row];
        CHECK_INT(force(&survivor, (struct consensus_force_request){others, 1, 0, true}),
                  row == 0 ? PYR_OK : PYR_ERR_CONDITION);
    }
    survivor.consensus.rollback = rows[0];
    recovering_start(&survivor.consensus);
    CHECK_INT(force(&survivor, (struct consensus_force_request){others, 1, 0, true}),
              PYR_ERR_CONDITION);
}

TEST(force_reconfigure, is_rejected_until_the_leader_has_been_silent_for_two_timeouts)
{
    static struct voter_case survivor;
    survivor_init(&survivor);
    survivor.consensus.leader = 1;

    survivor.now_ns += (2 * TIMEOUT_NS) - 1;
    CHECK_INT(force(&survivor, both), PYR_ERR_CONDITION);
    survivor.now_ns++;
    CHECK_INT(force(&survivor, both), PYR_OK);
}

TEST(force_reconfigure, is_rejected_by_a_stopped_replica_or_if_it_names_no_voter)
{
    static struct voter_case survivor;
    survivor_init(&survivor);

    CHECK_INT(force(&survivor, (struct consensus_force_request){others + 2, 1, 0, false}),
              PYR_ERR_CONDITION);
    consensus_stop(&survivor.consensus, 0);
    CHECK_INT(force(&survivor, both), PYR_ERR_CONDITION);
    CHECK_INT(consensus_uncounted_voters(&survivor.consensus), 0);
}

/* An unnecessary exclusion would only reduce durability. */
TEST(force_reconfigure, is_rejected_if_a_quorum_remains)
{
    static struct voter_case survivor;
    int64_t missing = 0;
    const struct node_id self = {1};
    survivor_init(&survivor);
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus,
                                          &(struct consensus_force_request){others, 1, 0, false},
                                          survivor.now_ns, &missing, nullptr),
              PYR_ERR_CONDITION);
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus,
                                          &(struct consensus_force_request){&self, 1, 0, false},
                                          survivor.now_ns, &missing, nullptr),
              PYR_ERR_INVALID);
    CHECK_INT(survivor.consensus.set.halves[0].voter_count, 3);
    CHECK_INT(survivor.consensus.rollback.previous_log_end.end, PREVIOUS_END);
}

TEST(force_reconfigure, without_accepted_loss_is_rejected_whether_or_not_a_quorum_remains)
{
    static struct voter_case survivor;
    struct pyr_error error = {0};
    int64_t missing = 0;
    struct consensus_start start =
        voter_case_prepare(&survivor, 0, epoch_of(2, (struct node_id){1}), END);
    consensus_init(&survivor.consensus, &start);

    for (int32_t count = 1; count <= 2; count++) {
        const struct consensus_force_request request = {others, count, 0, true};

        CHECK_INT(consensus_force_reconfigure(&survivor.consensus, &request, survivor.now_ns,
                                              &missing, &error),
                  PYR_ERR_CONDITION);

        CHECK_INT(strstr(error.message, "--accept-loss") != nullptr, count == 2);
        CHECK_INT(survivor.consensus.set.halves[0].voter_count, 3);
    }
}

/* A node that returns with a new disk counts like any other voter. */
TEST(force_reconfigure, excludes_disks_not_nodes)
{
    static struct voter_case survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, nullptr),
        PYR_OK);
    CHECK_INT(survivor.consensus.set.halves[0].voter_count, 1);

    struct quorum_config next = survivor.config;
    next.voters[1].storage.value[1] = 1;
    next.voters[2].storage.value[1] = 1;
    consensus_step(&survivor.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                                                  .now_ns = survivor.now_ns,
                                                                  .offset_end = END,
                                                                  .config = &next});
    CHECK_INT(survivor.consensus.set.halves[0].voter_count, 3);
}

/* Start a membership change that moves B and C to new disks. */
static void start_disk_replacement(struct voter_case *survivor)
{
    struct quorum_config next = survivor->config;
    next.voters[1].storage.value[1] = 1;
    next.voters[2].storage.value[1] = 1;
    consensus_step(&survivor->consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                                                   .now_ns = survivor->now_ns,
                                                                   .offset_end = END,
                                                                   .config = &survivor->config,
                                                                   .config_next = &next});
    CHECK_INT(survivor->consensus.set.member_count, 5);
}

TEST(force_reconfigure, excludes_only_unresponsive_disks_of_a_node)
{
    static struct voter_case survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    start_disk_replacement(&survivor);
    const struct consensus_force_request request = {.nodes = others,
                                                    .node_count = 2,
                                                    .alive = 1U << 3};
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus, &request, survivor.now_ns, &missing,
                                          nullptr),
              PYR_OK);
    CHECK_INT(survivor.consensus.set.halves[0].voter_count, 1);
    /* The new configuration still has a quorum. */
    CHECK_INT(survivor.consensus.set.halves[1].voter_count, 3);

    /* Exclude the last new disk too. The earlier exclusions remain in effect. */
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus,
                                          &(struct consensus_force_request){others, 1, 0, false},
                                          survivor.now_ns, &missing, nullptr),
              PYR_OK);
    CHECK_INT(survivor.consensus.set.halves[1].voter_count, 1);
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, nullptr),
        PYR_OK);
}

/* New disks join as learners while the survivor leads alone. */
TEST(force_reconfigure, lets_the_survivor_add_learners)
{
    static struct voter_case survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, nullptr),
        PYR_OK);
    advance_time(&survivor);
    advance_time(&survivor);
    int32_t epoch = survivor.consensus.promised_epoch;
    consensus_step(&survivor.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_APPENDED,
                                                                  .now_ns = survivor.now_ns,
                                                                  .epoch = epoch,
                                                                  .offset_end = END + 1});
    consensus_step(&survivor.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                                                  .now_ns = survivor.now_ns,
                                                                  .epoch = epoch,
                                                                  .offset_end = END + 1});
    CHECK(consensus_can_reconfigure(&survivor.consensus));

    struct quorum_config config = survivor.config;
    config.learners[config.learner_count++] = (struct replica_id){.node = {2}, .storage = {{2, 1}}};
    consensus_step(&survivor.consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_CONFIG,
                                                                  .now_ns = survivor.now_ns,
                                                                  .offset_end = END + 1,
                                                                  .config = &config});
    CHECK_INT(survivor.consensus.peer_count, 4);
    CHECK_INT(survivor.consensus.set.halves[0].voter_count, 1);
}

/* Deliver a pre-vote from the non-member @node, whose log ends at @end. */
static void prevote_from_non_member(struct voter_case *survivor, int32_t node, int64_t end)
{
    const struct consensus_envelope non_member = {
        .from = {.node = {node}, .storage = {{(uint8_t)node}}},
        .boot_id = 1};
    const struct consensus_message prevote = {
        .kind = CONSENSUS_PREVOTE,
        .epoch = epoch_of(3, non_member.from.node),
        .promised_epoch = survivor->consensus.promised_epoch,
        .config_end = PREVIOUS_END,
        .as.vote_request.log = {survivor->consensus.promised_epoch, end}};
    voter_case_deliver(&survivor->consensus, survivor->now_ns, &non_member, &prevote);
}

/* D and E became voters while A was offline. */
TEST(force_reconfigure, is_rejected_if_a_non_member_is_ahead)
{
    static struct voter_case survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    survivor.consensus.rollback.is_checking = false;
    prevote_from_non_member(&survivor, 4, PREVIOUS_END);
    prevote_from_non_member(&survivor, 5, END + 1);
    prevote_from_non_member(&survivor, 6, END);
    prevote_from_non_member(&survivor, 7, -1); /* An invalid position must be tolerated. */

    struct consensus_force_request request = both;
    for (; request.node_count < 4; request.node_count++) {
        CHECK_INT(consensus_force_reconfigure(&survivor.consensus, &request, survivor.now_ns,
                                              &missing, nullptr),
                  PYR_ERR_CONDITION);
        CHECK_INT(survivor.consensus.set.halves[0].voter_count, 3);
    }
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus, &request, survivor.now_ns, &missing,
                                          nullptr),
              PYR_OK);
}

TEST(force_reconfigure, remembers_a_limited_number_of_non_members)
{
    static struct voter_case survivor;
    survivor_init(&survivor);

    for (int32_t node = 4; node <= 4 + QUORUM_VOTERS_MAX; node++) {
        prevote_from_non_member(&survivor, node, PREVIOUS_END);
    }

    CHECK_INT(survivor.consensus.forced.rival_count, QUORUM_VOTERS_MAX);
    CHECK_INT(force(&survivor, both), PYR_ERR_CONDITION);
}

/* Return whether A, which needs no vote but its own, gets past its pre-vote when B and C refuse it
 * and report that they have committed up to @committed. */
static bool passes_prevote(struct quorum_position committed)
{
    static struct voter_case voter;
    struct consensus_start start =
        voter_case_prepare(&voter, 0, epoch_of(2, (struct node_id){1}), END);
    voter.config.rules.write_quorum = 3;
    start.self.boot_id = 1;
    consensus_init(&voter.consensus, &start);
    advance_time(&voter);

    for (int32_t index = 1; index < 3; index++) {
        const struct consensus_envelope from = {.from = voter.config.voters[index], .boot_id = 2};
        const struct consensus_message refusal = {.kind = CONSENSUS_PREVOTE_RESPONSE,
                                                  .epoch = voter.consensus.campaign.epoch,
                                                  .as.vote_response.committed = committed};
        voter_case_deliver(&voter.consensus, voter.now_ns, &from, &refusal);
    }
    return voter.consensus.promised_epoch > start.promised_epoch;
}

/* A's disk was taken for lost, and returns after B and C have committed without it. */
TEST(force_reconfigure, an_excluded_voter_cannot_elect_itself)
{
    CHECK(passes_prevote((struct quorum_position){epoch_of(2, (struct node_id){1}), END}));
    CHECK(!passes_prevote((struct quorum_position){epoch_of(3, (struct node_id){2}), END + 1}));
}

/* Return the role of A after @node, as the leader of a later epoch, has sent a batch that conflicts
 * with what A has committed. That leader has committed up to @committed. */
static enum consensus_role role_after_conflict(int32_t node, int64_t committed)
{
    static struct voter_case voter;
    int32_t own_epoch = epoch_of(2, (struct node_id){1});
    int32_t epoch = epoch_of(3, (struct node_id){node});
    struct consensus_start start = voter_case_prepare(&voter, 0, own_epoch, END);
    start.self.boot_id = 1;
    start.committed = END;
    consensus_init(&voter.consensus, &start);
    struct consensus_envelope from = {.from = {.node = {node}, .storage = {{(uint8_t)node}}},
                                      .boot_id = 2};
    if (node <= voter.config.rules.voter_count) {
        from.from = voter.config.voters[node - 1];
    }
    const struct consensus_message append = {.kind = CONSENSUS_APPEND,
                                             .epoch = epoch,
                                             .promised_epoch = epoch,
                                             .as.batches = {.before = {own_epoch, END - 1},
                                                            .epoch = epoch,
                                                            .offset_end = END,
                                                            .committed = committed}};

    voter_case_deliver(&voter.consensus, voter.now_ns, &from, &append);
    return voter.consensus.role;
}

/* A survivor can follow a leader with an exclusion before it has one itself. */
TEST(force_reconfigure, a_survivor_without_an_exclusion_deposes_an_unknown_leader)
{
    CHECK_INT(role_after_conflict(4, END - 1), CONSENSUS_CANDIDATE);
    CHECK_INT(role_after_conflict(4, END), CONSENSUS_STOPPED);
    CHECK_INT(role_after_conflict(2, END - 1), CONSENSUS_STOPPED);
}
