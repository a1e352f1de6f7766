/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/force_reconfigure.c: one replica of three survives, and an operator declares
 * the others lost.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"

#define TIMEOUT_NS UINT64_C(1000)

enum { END = 10, HAD = 15 };

static const struct node_id others[] = {{2}, {3}, {4}, {5}};
static const struct replica_order both = {.nodes = others, .node_count = 2};

/* Replica A of A, B, C. It has lost its last five records. */
struct left {
    struct quorum_config config;
    struct epoch_row rows[8];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
    struct replica_progress progress[5];
    struct replica replica;
    uint64_t now_ns;
};

static void left_begin(struct left *left)
{
    memset(left, 0, sizeof *left);
    left->now_ns = TIMEOUT_NS;
    left->config.rules =
        (struct quorum_rules){.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    for (int32_t index = 0; index < 3; index++) {
        left->config.voters[index] =
            (struct quorum_member){.node = {index + 1}, .storage = {{(uint8_t)(index + 1)}}};
    }
    const int32_t epoch = epoch_of(2, (struct node_id){1});
    struct replica_start start = {.self = {.from = left->config.voters[0], .run = 1},
                                  .promise = epoch,
                                  .had = {epoch, HAD},
                                  .epochs = {.rows = left->rows, .count_max = 8},
                                  .config = &left->config,
                                  .timeout_ns = TIMEOUT_NS,
                                  .seed = 1,
                                  .now_ns = left->now_ns,
                                  .effects = left->effects,
                                  .progress = left->progress,
                                  .progress_max = 5};
    epochs_append(&start.epochs, epoch, END);
    replica_init(&left->replica, &start);
}

static void pass(struct left *left)
{
    left->now_ns += 4 * TIMEOUT_NS;
    replica_step(&left->replica,
                 &(struct replica_event){.kind = REPLICA_EVENT_TIME, .now_ns = left->now_ns});
    replica_step(&left->replica, &(struct replica_event){.kind = REPLICA_EVENT_DURABLE,
                                                         .now_ns = left->now_ns,
                                                         .offset_end = END,
                                                         .epoch = left->replica.promise});
}

TEST(bury, lets_the_last_one_lead_and_says_what_is_missing)
{
    static struct left left;
    int64_t missing = 0;
    left_begin(&left);
    pass(&left);
    /* It does not campaign, because it has lost records. */
    CHECK_INT(left.replica.role, REPLICA_FOLLOWER);

    CHECK_INT(replica_bury(&left.replica, &both, left.now_ns, &missing, NULL), PYR_OK);
    CHECK_INT(missing, HAD - END);
    pass(&left);
    CHECK_INT(left.replica.role, REPLICA_LEADER);

    CHECK_INT(replica_bury(&left.replica, &both, left.now_ns, &missing, NULL),
              PYR_ERR_CONDITION); /* There is a leader. */
}

/* An unnecessary exclusion would only reduce durability. */
TEST(bury, refuses_where_enough_are_left)
{
    static struct left left;
    int64_t missing = 0;
    const struct node_id self = {1};
    left_begin(&left);
    CHECK_INT(replica_bury(&left.replica, &(struct replica_order){others, 1, 0}, left.now_ns,
                           &missing, NULL),
              PYR_ERR_CONDITION);
    CHECK_INT(replica_bury(&left.replica, &(struct replica_order){&self, 1, 0}, left.now_ns,
                           &missing, NULL),
              PYR_ERR_INVALID);
    CHECK_INT(left.replica.set.halves[0].voter_count, 3);
    CHECK_INT(left.replica.had.end, HAD);
}

/* A node that returns with a new disk counts like any other voter. */
TEST(bury, is_about_disks_and_not_their_nodes)
{
    static struct left left;
    int64_t missing = 0;
    left_begin(&left);
    CHECK_INT(replica_bury(&left.replica, &both, left.now_ns, &missing, NULL), PYR_OK);
    CHECK_INT(left.replica.set.halves[0].voter_count, 1);

    struct quorum_config next = left.config;
    next.voters[1].storage.value[1] = 1;
    next.voters[2].storage.value[1] = 1;
    replica_step(&left.replica, &(struct replica_event){.kind = REPLICA_EVENT_CONFIG,
                                                        .now_ns = left.now_ns,
                                                        .offset_end = END,
                                                        .config = &next});
    CHECK_INT(left.replica.set.halves[0].voter_count, 3);
}

/* Start a membership change that moves B and C to new disks. */
static void disks_change(struct left *left)
{
    struct quorum_config next = left->config;
    next.voters[1].storage.value[1] = 1;
    next.voters[2].storage.value[1] = 1;
    replica_step(&left->replica, &(struct replica_event){.kind = REPLICA_EVENT_CONFIG,
                                                         .now_ns = left->now_ns,
                                                         .offset_end = END,
                                                         .config = &left->config,
                                                         .config_next = &next});
    CHECK_INT(left->replica.set.member_count, 5);
}

TEST(bury, means_all_disks_of_a_node_but_the_one_that_answers)
{
    static struct left left;
    int64_t missing = 0;
    left_begin(&left);
    disks_change(&left);
    const struct replica_order order = {.nodes = others, .node_count = 2, .alive = 1U << 3};
    CHECK_INT(replica_bury(&left.replica, &order, left.now_ns, &missing, NULL), PYR_OK);
    CHECK_INT(left.replica.set.halves[0].voter_count, 1);
    /* The new configuration still has a quorum. */
    CHECK_INT(left.replica.set.halves[1].voter_count, 3);

    /* Exclude the last new disk too. The earlier exclusions remain in effect. */
    CHECK_INT(replica_bury(&left.replica, &(struct replica_order){others, 1, 0}, left.now_ns,
                           &missing, NULL),
              PYR_OK);
    CHECK_INT(left.replica.set.halves[1].voter_count, 1);
    CHECK_INT(replica_bury(&left.replica, &both, left.now_ns, &missing, NULL), PYR_OK);
}

/* New disks join as learners while the survivor leads alone. */
TEST(bury, lets_the_last_one_take_learners)
{
    static struct left left;
    int64_t missing = 0;
    left_begin(&left);
    CHECK_INT(replica_bury(&left.replica, &both, left.now_ns, &missing, NULL), PYR_OK);
    pass(&left);
    pass(&left);
    int32_t epoch = left.replica.promise;
    replica_step(&left.replica, &(struct replica_event){.kind = REPLICA_EVENT_APPENDED,
                                                        .now_ns = left.now_ns,
                                                        .epoch = epoch,
                                                        .offset_end = END + 1});
    replica_step(&left.replica, &(struct replica_event){.kind = REPLICA_EVENT_DURABLE,
                                                        .now_ns = left.now_ns,
                                                        .epoch = epoch,
                                                        .offset_end = END + 1});
    CHECK(replica_may_change(&left.replica));

    struct quorum_config config = left.config;
    config.learners[config.learner_count++] =
        (struct quorum_member){.node = {2}, .storage = {{2, 1}}};
    replica_step(&left.replica, &(struct replica_event){.kind = REPLICA_EVENT_CONFIG,
                                                        .now_ns = left.now_ns,
                                                        .offset_end = END + 1,
                                                        .config = &config});
    CHECK_INT(left.replica.peer_count, 4);
    CHECK_INT(left.replica.set.halves[0].voter_count, 1);
}

/* Deliver a pre-vote from the non-member @node, whose log ends at @end. */
static void stranger_ask(struct left *left, int32_t node, int64_t end)
{
    const struct replica_envelope stranger = {
        .from = {.node = {node}, .storage = {{(uint8_t)node}}},
        .run = 1};
    const struct replica_message prevote = {.kind = REPLICA_PREVOTE,
                                            .epoch = epoch_of(3, stranger.from.node),
                                            .promise = left->replica.promise,
                                            .config_end = HAD,
                                            .as.candidacy.log = {left->replica.promise, end}};
    replica_step(&left->replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                         .now_ns = left->now_ns,
                                                         .from = &stranger,
                                                         .message = &prevote});
}

/* D and E became voters while A was offline. */
TEST(bury, leaves_the_lead_to_a_stranger_who_has_more)
{
    static struct left left;
    int64_t missing = 0;
    left_begin(&left);
    left.replica.is_asking = false;
    stranger_ask(&left, 4, HAD);
    stranger_ask(&left, 5, END + 1);
    stranger_ask(&left, 6, END);
    stranger_ask(&left, 7, -1); /* An invalid position must be tolerated. */

    struct replica_order order = both;
    for (; order.node_count < 4; order.node_count++) {
        CHECK_INT(replica_bury(&left.replica, &order, left.now_ns, &missing, NULL),
                  PYR_ERR_CONDITION);
        CHECK_INT(left.replica.set.halves[0].voter_count, 3);
    }
    CHECK_INT(replica_bury(&left.replica, &order, left.now_ns, &missing, NULL), PYR_OK);
}
