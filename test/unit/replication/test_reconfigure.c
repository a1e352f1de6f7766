/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Membership change scenarios for replication/peers.c and replication/leader.c. Nodes that start
 * outside the configuration are in the last columns. scripted.h explains the tables.
 */
#include "lib/case.h"
#include "model.h"
#include "replication/internal.h"
#include "scripted.h"

/* D replaces C. The joint configuration (&) needs two of A, B, C and two of A, B, D. Once it is
 * committed, the leader appends the final one (=), which does not need C. */
TEST(members, replaces_a_voter)
{
    static const char table[] =
        "step              A                 B                 C                 D\n"
        "stand A           P0:|              .                 .                 .\n"
        "talk              L1A:1Ao|          F1A:|1Ao          F1A:|1Ao          .\n"
        "members ABD       L1A:1Ao|/&        .                 .                 .\n"
        "A>B, A>C          .                 F1A:1Ao|/&        F1A:1Ao|/&        .\n"
        "flush A, flush B  L1A:1Ao|&         F1A:1Ao|&         .                 .\n"
        "B>A               L1A:1Ao&|/=       .                 .                 .\n"
        "talk AD           L1A:1Ao&=|        .                 .                 F1A:1Ao&|=\n"
        "talk ABD          .                 F1A:1Ao&|=        .                 .\n"
        "crash C           .                 .                 down:1Ao          .\n"
        "append A a        L1A:1Ao&=|/a      .                 .                 .\n"
        "talk ABD          L1A:1Ao&=a|       F1A:1Ao&=|a       .                 F1A:1Ao&=|a\n"
        "beat A            .                 .                 .                 .\n"
        "talk ABD          L+1A:1Ao&=a|      F1A:1Ao&=a|       .                 F1A:1Ao&=a|\n";
    scripted_play(3, 2, table);
}

/* A, B and C are a quorum of the old voters but not of the new ones, so record a commits only when
 * D has it too. */
TEST(members, needs_both_configurations_to_commit)
{
    static const char table[] =
        "step         A                 B                 C                 D                 E\n"
        "stand A      P0:|              .                 .                 .                 .\n"
        "talk         L1A:1Ao|          F1A:|1Ao          F1A:|1Ao          .                 .\n"
        "members ADE  L1A:1Ao|/&        .                 .                 .                 .\n"
        "append A a   L1A:1Ao|/&a       .                 .                 .                 .\n"
        "talk ABC     L1A:1Ao|&a        F1A:1Ao|&a        F1A:1Ao|&a        .                 .\n"
        "talk AD      L1A:1Ao&a=|       .                 .                 F1A:1Ao&a|=       .\n"
        "talk AD      .                 .                 .                 .                 .\n";
    scripted_play(3, 2, table);
}

/* A removes itself. It leads until B and C have committed that, and then transfers leadership, so
 * there is no election timeout. */
TEST(members, leader_stays_until_its_removal_commits)
{
    static const char table[] =
        "step            A                 B                 C\n"
        "stand A         P0:|              .                 .\n"
        "talk            L1A:1Ao|          F1A:|1Ao          F1A:|1Ao\n"
        "members BC      L1A:1Ao|/&        .                 .\n"
        "talk AB         L1A:1Ao|&         F1A:1Ao|&         .\n"
        "talk BC         .                 .                 .\n"
        "append A a      L1A:1Ao|&/a       .                 .\n"
        "talk            L1A:1Ao&a=|       F1A:1Ao&|a=       F1A:1Ao&|a=\n"
        "wait 3, look A  F1A:1Ao&a=|       .                 .\n"
        "A>B, flush B    .                 L2B:1Ao&|a=/2Bo   .\n"
        "talk BC         .                 L2B:1Ao&a=2Bo|    F2B:1Ao&|a=2Bo\n"
        "append B b      .                 L2B:1Ao&a=2Bo|/b  .\n"
        "talk BC         .                 L2B:1Ao&a=2Bob|   F2B:1Ao&a=2Bo|b\n";
    scripted_play(3, 2, table);
}

/* The change to A, D, E reaches only A and D. B is elected by the old voters and truncates it, and
 * A reverts to the old configuration. */
TEST(members, reverts_a_truncated_configuration)
{
    static const char table[] = "step              A                 B                 C           "
                                "      D                 E\n"
                                "stand A           P0:|              .                 .           "
                                "      .                 .\n"
                                "talk              L1A:1Ao|          F1A:|1Ao          F1A:|1Ao    "
                                "      .                 .\n"
                                "cut A-B, cut A-C  .                 .                 .           "
                                "      .                 .\n"
                                "members ADE       L1A:1Ao|/&        .                 .           "
                                "      .                 .\n"
                                "flush A           L1A:1Ao|&         .                 .           "
                                "      .                 .\n"
                                "talk AD           .                 .                 .           "
                                "      F1A:1Ao|&         .\n"
                                "append A a        L1A:1Ao|&/a       .                 .           "
                                "      .                 .\n"
                                "flush A           L1A:1Ao|&a        .                 .           "
                                "      .                 .\n"
                                "wait 12           .                 .                 .           "
                                "      .                 .\n"
                                "stand B           .                 P1A:|1Ao          .           "
                                "      .                 .\n"
                                "talk BC           .                 L2B:1Ao2Bo|       F2B:|1Ao2Bo "
                                "      .                 .\n"
                                "append B b        .                 L2B:1Ao2Bo|/b     .           "
                                "      .                 .\n"
                                "talk BC           .                 L2B:1Ao2Bob|      "
                                "F2B:1Ao2Bo|b      .                 .\n"
                                "cut A-D, cut A-E  .                 .                 .           "
                                "      .                 .\n"
                                "crash D, crash E  .                 .                 .           "
                                "      down:1Ao&         down:\n"
                                "heal              .                 .                 .           "
                                "      .                 .\n"
                                "wait 6, look B    .                 .                 .           "
                                "      .                 .\n"
                                "talk ABC          F2B:1Ao2Bob|      .                 .           "
                                "      .                 .\n"
                                "crash B, wait 12  .                 down:1Ao2Bob      .           "
                                "      .                 .\n"
                                "stand A           P2B:1Ao2Bob|      .                 .           "
                                "      .                 .\n"
                                "talk AC           L3A:1Ao2Bob3Ao|   .                 "
                                "F3A:1Ao2Bob|3Ao   .                 .\n";
    scripted_play(3, 2, table);
}

/* Only A has the final configuration, which makes B the sole voter. B cannot win without it, so A
 * must campaign although it is removed, and lead until B has that batch. */
TEST(members, removed_voter_campaigns_if_needed)
{
    static const char table[] = "step                A                 B\n"
                                "stand A             C1A?:|            .\n"
                                "talk                L+1A:1Ao|         .\n"
                                "members B           L1A:1Ao|/&        .\n"
                                "flush A             L1A:1Ao|&         .\n"
                                "A>B, flush B, B>A   .                 F1A:|\n"
                                "A>B, B>A            .                 .\n"
                                "A>B, flush B, B>A   L1A:1Ao&|/=       F1A:1Ao|&\n"
                                "flush A             L1A:1Ao&|=        .\n"
                                "crash A             down:1Ao&=        .\n"
                                "drop A>B, drop B>A  .                 .\n"
                                "wait 20             .                 .\n"
                                "stand B             .                 P1A:1Ao|&\n"
                                "start A             F1A:|1Ao&=        .\n"
                                "wait 20             .                 .\n"
                                "stand B             .                 .\n"
                                "talk                .                 .\n"
                                "stand A             P1A:|1Ao&=        .\n"
                                "talk                L2A:1Ao&=2Ao|     F2A:1Ao|&=2Ao\n"
                                "wait 3, look A      F2A:1Ao&=2Ao|     .\n"
                                "talk                .                 L+3B:1Ao&=2Ao3Bo|\n";
    scripted_play(1, 1, table);
}

/* C is offline while the voters change to C, D, E. It must accept batches from D, which is in no
 * configuration that it knows. */
TEST(members, follows_an_unknown_leader)
{
    static const char table[] = "step              A                 B                 C           "
                                "      D                 E\n"
                                "stand A           P0:|              .                 .           "
                                "      .                 .\n"
                                "talk              L1A:1Ao|          F1A:|1Ao          F1A:|1Ao    "
                                "      .                 .\n"
                                "cut A-C, cut B-C  .                 .                 .           "
                                "      .                 .\n"
                                "members CDE       L1A:1Ao|/&        .                 .           "
                                "      .                 .\n"
                                "talk              L1A:1Ao&=|        F1A:1Ao&|=        .           "
                                "      F1A:1Ao&|=        F1A:1Ao&|=\n"
                                "talk              .                 .                 .           "
                                "      .                 .\n"
                                "wait 3, look A    F1A:1Ao&=|        .                 .           "
                                "      .                 .\n"
                                "talk              .                 .                 "
                                "F2D:1Ao&=2Do|     L2D:1Ao&=2Do|     F2D:1Ao&|=2Do\n";
    scripted_play(3, 2, table);
}

/* B is now the sole voter, but has confirmed the lease of A, which has not stepped down yet. After
 * a restart, B must wait for the election timeout. */
TEST(members, honors_the_lease_of_a_departing_leader)
{
    static const char table[] = "step              A                 B\n"
                                "stand A           P0:|              .\n"
                                "talk              L1A:1Ao|          F1A:|1Ao\n"
                                "members B         L1A:1Ao|/&        .\n"
                                "talk              L1A:1Ao&=|        F1A:1Ao&|=\n"
                                "beat A            .                 .\n"
                                "talk              L+1A:1Ao&=|       F1A:1Ao&=|\n"
                                "crash B, start B  .                 F1A:|1Ao&=\n"
                                "look B            .                 .\n"
                                "stand B           L1A:1Ao&=|        C2B?:|1Ao&=\n";
    scripted_play(2, 2, table);
}

/* C was removed while offline. The response to its pre-vote says so, and it stops campaigning until
 * it is added again. */
TEST(members, learn_of_their_removal)
{
    static const char table[] =
        "step                A                 B                 C                 D\n"
        "stand A             P0:|              .                 .                 .\n"
        "talk                L1A:1Ao|          F1A:|1Ao          F1A:|1Ao          .\n"
        "cut A-C, cut B-C    .                 .                 .                 .\n"
        "members ABD         L1A:1Ao|/&        .                 .                 .\n"
        "talk                L1A:1Ao&=|        F1A:1Ao&|=        .                 F1A:1Ao&=|\n"
        "talk                .                 .                 .                 .\n"
        "heal                .                 .                 .                 .\n"
        "drop A>C, drop B>C  .                 .                 .                 .\n"
        "wait 12, stand C    .                 .                 P1A:|1Ao          .\n"
        "C>>A, A>>C          .                 .                 R1A:|1Ao          .\n"
        "wait 30, look C     .                 .                 .                 .\n"
        "beat A, talk ABD    L+1A:1Ao&=|       F1A:1Ao&=|        .                 .\n"
        "members ABCD        L+1A:1Ao&=|/&     .                 .                 .\n"
        "talk                L+1A:1Ao&=&=|     F1A:1Ao&=&|=      F1A:1Ao&=&=|      F1A:1Ao&=&|=\n"
        "talk                .                 .                 .                 .\n";
    scripted_play(3, 2, table);
}

/* A replica that an uncommitted configuration leaves out may campaign, because it is being removed.
 * It must not if it is left out only because its disk was moved to another node. */
TEST(members, disk_on_another_node_does_not_campaign)
{
    static struct model model;
    const struct quorum_rules rules = {.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    model_init(&model, 1, &rules);
    model_add_spare_nodes(&model, 1);
    struct consensus *consensus = &model.nodes[rules.voter_count].consensus;
    struct consensus_event event = {.kind = CONSENSUS_EVENT_CONFIG,
                                    .now_ns = model.now_ns,
                                    .config = &model.configs[0].config,
                                    .offset_end = 1};

    model_dispatch(&model, rules.voter_count, event, nullptr);
    CHECK(peers_can_campaign(consensus));

    event.has_node_id_mismatch = true;
    model_dispatch(&model, rules.voter_count, event, nullptr);
    CHECK(!peers_can_campaign(consensus));
}
