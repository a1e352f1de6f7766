/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/force_reconfigure.c: one replica of three survives, and an operator declares
 * the others lost.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"

#define TIMEOUT_NS UINT64_C(1000)

enum { END = 10, PREVIOUS_END = 15 };

static const struct node_id others[] = {{2}, {3}, {4}, {5}};
static const struct consensus_force_request both = {.nodes = others, .node_count = 2};

/* Replica A of A, B, C. It has lost its last five records. */
struct survivor {
    struct quorum_config config;
    struct epoch_row rows[8];
    struct replica_effect effects[CONSENSUS_EFFECTS_MAX];
    struct consensus_progress progress[5];
    struct consensus consensus;
    uint64_t now_ns;
};

static void survivor_init(struct survivor *survivor)
{
    memset(survivor, 0, sizeof *survivor);
    survivor->now_ns = TIMEOUT_NS;
    survivor->config.rules =
        (struct quorum_rules){.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    for (int32_t index = 0; index < 3; index++) {
        survivor->config.voters[index] =
            (struct replica_id){.node = {index + 1}, .storage = {{(uint8_t)(index + 1)}}};
    }
    const int32_t epoch = epoch_of(2, (struct node_id){1});
    struct consensus_start start = {.self = {.from = survivor->config.voters[0], .boot_id = 1},
                                    .promised_epoch = epoch,
                                    .previous_log_end = {epoch, PREVIOUS_END},
                                    .epochs = {.rows = survivor->rows, .count_max = 8},
                                    .config = &survivor->config,
                                    .timeout_ns = TIMEOUT_NS,
                                    .seed = 1,
                                    .now_ns = survivor->now_ns,
                                    .effects = survivor->effects,
                                    .progress = survivor->progress,
                                    .progress_max = 5};
    epochs_append(&start.epochs, epoch, END);
    consensus_init(&survivor->consensus, &start);
}

static void advance_time(struct survivor *survivor)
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
    static struct survivor survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    advance_time(&survivor);
    /* It does not campaign, because it has lost records. */
    CHECK_INT(survivor.consensus.role, CONSENSUS_FOLLOWER);

    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, NULL),
        PYR_OK);
    CHECK_INT(missing, PREVIOUS_END - END);
    advance_time(&survivor);
    CHECK_INT(survivor.consensus.role, CONSENSUS_LEADER);

    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, NULL),
        PYR_ERR_CONDITION); /* There is a leader. */
}

/* An unnecessary exclusion would only reduce durability. */
TEST(force_reconfigure, is_rejected_if_a_quorum_remains)
{
    static struct survivor survivor;
    int64_t missing = 0;
    const struct node_id self = {1};
    survivor_init(&survivor);
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus,
                                          &(struct consensus_force_request){others, 1, 0},
                                          survivor.now_ns, &missing, NULL),
              PYR_ERR_CONDITION);
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus,
                                          &(struct consensus_force_request){&self, 1, 0},
                                          survivor.now_ns, &missing, NULL),
              PYR_ERR_INVALID);
    CHECK_INT(survivor.consensus.set.halves[0].voter_count, 3);
    CHECK_INT(survivor.consensus.rollback.previous_log_end.end, PREVIOUS_END);
}

/* A node that returns with a new disk counts like any other voter. */
TEST(force_reconfigure, excludes_disks_not_nodes)
{
    static struct survivor survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, NULL),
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
static void start_disk_replacement(struct survivor *survivor)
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
    static struct survivor survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    start_disk_replacement(&survivor);
    const struct consensus_force_request request = {.nodes = others,
                                                    .node_count = 2,
                                                    .alive = 1U << 3};
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &request, survivor.now_ns, &missing, NULL),
        PYR_OK);
    CHECK_INT(survivor.consensus.set.halves[0].voter_count, 1);
    /* The new configuration still has a quorum. */
    CHECK_INT(survivor.consensus.set.halves[1].voter_count, 3);

    /* Exclude the last new disk too. The earlier exclusions remain in effect. */
    CHECK_INT(consensus_force_reconfigure(&survivor.consensus,
                                          &(struct consensus_force_request){others, 1, 0},
                                          survivor.now_ns, &missing, NULL),
              PYR_OK);
    CHECK_INT(survivor.consensus.set.halves[1].voter_count, 1);
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, NULL),
        PYR_OK);
}

/* New disks join as learners while the survivor leads alone. */
TEST(force_reconfigure, lets_the_survivor_add_learners)
{
    static struct survivor survivor;
    int64_t missing = 0;
    survivor_init(&survivor);
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &both, survivor.now_ns, &missing, NULL),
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
static void prevote_from_non_member(struct survivor *survivor, int32_t node, int64_t end)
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
    consensus_step(&survivor->consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_MESSAGE,
                                                                   .now_ns = survivor->now_ns,
                                                                   .from = &non_member,
                                                                   .message = &prevote});
}

/* D and E became voters while A was offline. */
TEST(force_reconfigure, is_rejected_if_a_non_member_is_ahead)
{
    static struct survivor survivor;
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
                                              &missing, NULL),
                  PYR_ERR_CONDITION);
        CHECK_INT(survivor.consensus.set.halves[0].voter_count, 3);
    }
    CHECK_INT(
        consensus_force_reconfigure(&survivor.consensus, &request, survivor.now_ns, &missing, NULL),
        PYR_OK);
}
