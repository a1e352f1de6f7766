/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted scenarios for the consensus core, many of them based on bugs in other systems:
 * elections, diverging logs, delayed messages, partial partitions, leases and leadership transfer.
 * scripted.h explains the tables.
 */
#include "lib/case.h"
#include "model.h"
#include "scripted.h"

/* The normal case: pre-vote, vote and epoch-start batch, with nothing sent before it is durable
 * (RPL-2). A heartbeat then spreads the commit offset and establishes the lease. */
TEST(scenario, elects_and_commits)
{
    static const char table[] = "step        A          B          C\n"
                                "stand A     P0:|       .          .\n"
                                "A>B         .          .          .\n"
                                "B>A         C1A?:|     .          .\n"
                                "A>C         .          .          .\n"
                                "silent A>C  .          .          .\n"
                                "flush A     C1A:|      .          .\n"
                                "A>C         .          .          F1A?:|\n"
                                "A>B         .          F1A?:|     .\n"
                                "silent B>A  .          .          .\n"
                                "flush B     .          F1A:|      .\n"
                                "B>A         L1A:|/1Ao  .          .\n"
                                "A>B         .          .          .\n"
                                "B>A         .          .          .\n"
                                "A>B         .          F1A:|/1Ao  .\n"
                                "silent B>A  .          .          .\n"
                                "flush B     .          F1A:|1Ao   .\n"
                                "B>A         .          .          .\n"
                                "flush A     L1A:1Ao|   .          .\n"
                                "talk        .          .          F1A:1Ao|\n"
                                "beat A      .          .          .\n"
                                "talk        L+1A:1Ao|  F1A:1Ao|   .\n";
    scripted_play(3, 2, table);
}

/* Any W disks are enough; the leader's counts like any other. */
TEST(scenario, commits_before_the_leaders_own_disk)
{
    static const char table[] = "step        A           B           C\n"
                                "stand A     P0:|        .           .\n"
                                "talk        L1A:1Ao|    F1A:|1Ao    F1A:|1Ao\n"
                                "append A a  L1A:1Ao|/a  .           .\n"
                                "A>B         .           F1A:1Ao|/a  .\n"
                                "A>C         .           .           F1A:1Ao|/a\n"
                                "flush B     .           F1A:1Ao|a   .\n"
                                "B>A         .           .           .\n"
                                "flush C     .           .           F1A:1Ao|a\n"
                                "C>A         L1A:1Ao/a|  .           .\n"
                                "flush A     L1A:1Aoa|   .           .\n";
    scripted_play(3, 2, table);
}

/* KIP-101, scenario 1. B has acknowledged record a but does not know that it is committed. If B
 * truncated to its own commit offset after restarting, a would be lost when A fails. */
TEST(scenario, does_not_truncate_to_its_own_commit_offset)
{
    static const char table[] = "step              A             B             C\n"
                                "stand A           P0:|          .             .\n"
                                "talk              L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "cut A-C           .             .             .\n"
                                "append A a        L1A:1Ao|/a    .             .\n"
                                "talk              L1A:1Aoa|     F1A:1Ao|a     .\n"
                                "crash B, start B  .             F1A:|1Aoa     .\n"
                                "append A b        L1A:1Aoa|/b   .             .\n"
                                "drop A>B          .             .             .\n"
                                "append A c        L1A:1Aoa|/bc  .             .\n"
                                "A>B               .             .             .\n"
                                "crash A           down:1Aoa     .             .\n"
                                "wait 12           .             .             .\n"
                                "stand B           .             P1A:|1Aoa     .\n"
                                "talk BC           .             L2B:1Aoa2Bo|  F2B:|1Aoa2Bo\n";
    scripted_play(3, 2, table);
}

/* A restarted follower cannot advance its commit offset until its log has been matched (RPL-5). On
 * an idle partition it must ask for a probe. */
TEST(scenario, restarted_follower_learns_the_commit_offset)
{
    static const char table[] = "step              A             B             C\n"
                                "stand A           P0:|          .             .\n"
                                "talk              L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "append A a        L1A:1Ao|/a    .             .\n"
                                "talk              L1A:1Aoa|     F1A:1Ao|a     F1A:1Ao|a\n"
                                "crash B, start B  .             F1A:|1Aoa     .\n"
                                "beat A            .             .             .\n"
                                "talk              L+1A:1Aoa|    F1A:1Aoa|     F1A:1Aoa|\n";
    scripted_play(3, 2, table);
}

/* The follower must also ask if a delayed message has matched only part of its log. */
TEST(scenario, restarted_follower_asks_despite_a_partial_match)
{
    static const char table[] = "step              A             B             C\n"
                                "stand A           P0:|          .             .\n"
                                "talk              L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "append A a        L1A:1Ao|/a    .             .\n"
                                "repeat A>B        .             F1A:1Ao|/a    .\n"
                                "delay A>B         .             .             .\n"
                                "talk              L1A:1Aoa|     F1A:1Ao|a     F1A:1Ao|a\n"
                                "append A b        L1A:1Aoa|/b   .             .\n"
                                "talk              L1A:1Aoab|    F1A:1Aoa|b    F1A:1Aoa|b\n"
                                "crash B, start B  .             F1A:|1Aoab    .\n"
                                "late A>B          .             F1A:1Ao|ab    .\n"
                                "beat A            .             .             .\n"
                                "talk              L+1A:1Aoab|   F1A:1Aoab|    F1A:1Aoab|\n";
    scripted_play(3, 2, table);
}

/* Duplicate and delayed election messages neither depose the leader, nor raise a promised epoch,
 * nor count for another request. */
TEST(scenario, tolerates_duplicate_election_messages)
{
    static const char table[] = "step                 A          B         C\n"
                                "stand A              P0:|       .         .\n"
                                "repeat A>B           .          .         .\n"
                                "A>B                  .          .         .\n"
                                "repeat B>A           C1A?:|     .         .\n"
                                "B>A                  .          .         .\n"
                                "B>A                  .          .         .\n"
                                "flush A              C1A:|      .         .\n"
                                "delay A>C            .          .         .\n"
                                "repeat A>B, flush B  .          F1A:|     .\n"
                                "repeat B>A           L1A:|/1Ao  .         .\n"
                                "A>B                  .          .         .\n"
                                "B>A                  .          .         .\n"
                                "B>A                  .          .         .\n"
                                "delay A>C            .          .         .\n"
                                "talk                 L1A:1Ao|   F1A:|1Ao  F1A:|1Ao\n"
                                "late A>C             .          .         .\n"
                                "late A>C             .          .         .\n"
                                "talk                 .          .         .\n";
    scripted_play(3, 2, table);
}

/* KIP-101, scenario 2. All nodes crash, only A has record a, and B then writes other batches at
 * that offset. Only the epochs reveal the divergence, and A truncates. */
TEST(scenario, resolves_divergence_after_a_power_failure)
{
    static const char table[] =
        "step                       A             B              C\n"
        "stand A                    P0:|          .              .\n"
        "talk                       L1A:1Ao|      F1A:|1Ao       F1A:|1Ao\n"
        "append A a                 L1A:1Ao|/a    .              .\n"
        "drop A>B, drop A>C         .             .              .\n"
        "flush A                    L1A:1Ao|a     .              .\n"
        "crash A, crash B, crash C  down:1Aoa     down:1Ao       down:1Ao\n"
        "start B, start C           .             F1A:|1Ao       F1A:|1Ao\n"
        "wait 12                    .             .              .\n"
        "stand B                    .             P1A:|1Ao       .\n"
        "talk BC                    .             L2B:1Ao2Bo|    F2B:|1Ao2Bo\n"
        "append B b                 .             L2B:1Ao2Bo|/b  .\n"
        "talk BC                    .             L2B:1Ao2Bob|   F2B:1Ao2Bo|b\n"
        "start A                    F1A:|1Aoa     .              .\n"
        "drop B>A                   .             .              .\n"
        "wait 6, look B             .             .              .\n"
        "talk                       F2B:1Ao2Bob|  .              .\n";
    scripted_play(3, 2, table);
}

/* KIP-279. A and B each have a tail that no other node has. B's response names epoch 2B, which the
 * leader C has no batches of, so C probes the end of its next older epoch. */
TEST(scenario, follows_three_leaders_in_quick_succession)
{
    static const char table[] =
        "step             A            B             C             D            E\n"
        "stand A          P0:|         .             .             .            .\n"
        "talk             L1A:1Ao|     F1A:|1Ao      F1A:|1Ao      F1A:|1Ao     F1A:|1Ao\n"
        "append A a       L1A:1Ao|/a   .             .             .            .\n"
        "flush A          L1A:1Ao|a    .             .             .            .\n"
        "crash A, drop A  down:1Aoa    .             .             .            .\n"
        "wait 12          .            .             .             .            .\n"
        "stand B          .            P1A:|1Ao      .             .            .\n"
        "B>>C, B>>D       .            .             .             .            .\n"
        "C>>B, D>>B       .            C2B?:|1Ao     .             .            .\n"
        "flush B          .            C2B:|1Ao      .             .            .\n"
        "B>>C, B>>D       .            .             F2B?:|1Ao     F2B?:|1Ao    .\n"
        "flush C, flush D .            .             F2B:|1Ao      F2B:|1Ao     .\n"
        "C>>B, D>>B       .            L2B:|1Ao/2Bo  .             .            .\n"
        "append B b       .            L2B:|1Ao/2Bob .             .            .\n"
        "flush B          .            L2B:|1Ao2Bob  .             .            .\n"
        "crash B, drop B  .            down:1Ao2Bob  .             .            .\n"
        "wait 12          .            .             .             .            .\n"
        "stand C          .            .             P2B:|1Ao      .            .\n"
        "talk CDE         .            .             L3C:1Ao3Co|   F3C:|1Ao3Co  F3C:|1Ao3Co\n"
        "append C c       .            .             L3C:1Ao3Co|/c .            .\n"
        "talk CDE         .            .             L3C:1Ao3Coc|  F3C:1Ao3Co|c F3C:1Ao3Co|c\n"
        "start A, start B F1A:|1Aoa    F2B:|1Ao2Bob  .             .            .\n"
        "wait 6, look C   .            .             .             .            .\n"
        "talk             F3C:1Ao3Coc| F3C:1Ao3Coc|  .             .            .\n";
    scripted_play(5, 3, table);
}

/* Raft's figure 8. In epoch 3A, record a of epoch 1A is on three of five disks, yet E can still win
 * and truncate it. So a must not be committed (RPL-6). */
TEST(scenario, does_not_commit_an_old_epoch_by_counting)
{
    static const char table[] =
        "step             A             B          C              D              E\n"
        "stand A          P0:|          .          .              .              .\n"
        "talk             L1A:1Ao|      F1A:|1Ao   F1A:|1Ao       F1A:|1Ao       F1A:|1Ao\n"
        "append A a       L1A:1Ao|/a    .          .              .              .\n"
        "A>B              .             F1A:1Ao|/a .              .              .\n"
        "flush B, flush A L1A:1Ao|a     F1A:1Ao|a  .              .              .\n"
        "crash A, drop A  down:1Aoa     .          .              .              .\n"
        "drop B>A         .             .          .              .              .\n"
        "wait 12          .             .          .              .              .\n"
        "stand E          .             .          .              .              P1A:|1Ao\n"
        "E>>C, E>>D       .             .          .              .              .\n"
        "C>>E, D>>E       .             .          .              .              C2E?:|1Ao\n"
        "flush E          .             .          .              .              C2E:|1Ao\n"
        "E>>C, E>>D       .             .          F2E?:|1Ao      F2E?:|1Ao      .\n"
        "flush C, flush D .             .          F2E:|1Ao       F2E:|1Ao       .\n"
        "C>>E, D>>E       .             .          .              .              L2E:|1Ao/2Eo\n"
        "flush E          .             .          .              .              L2E:|1Ao2Eo\n"
        "crash E, drop E  .             .          .              .              down:1Ao2Eo\n"
        "start A          F1A:|1Aoa     .          .              .              .\n"
        "wait 12          .             .          .              .              .\n"
        "stand A          P1A:|1Aoa     .          .              .              .\n"
        "talk ABC         .             .          .              .              .\n"
        "stand A          .             .          .              .              .\n"
        "A>>B, A>>C       .             .          .              .              .\n"
        "B>>A, C>>A       C3A?:|1Aoa    .          .              .              .\n"
        "flush A          C3A:|1Aoa     .          .              .              .\n"
        "A>>B, A>>C       .             F3A?:1Ao|a F3A?:|1Ao      .              .\n"
        "flush B, flush C .             F3A:1Ao|a  F3A:|1Ao       .              .\n"
        "B>>A, C>>A       L3A:|1Aoa/3Ao .          .              .              .\n"
        "A>B, B>A         .             .          .              .              .\n"
        "A>C, C>A         .             .          .              .              .\n"
        "A>C, C>A         .             .          .              .              .\n"
        "A>C              .             .          F3A:|1Ao/a     .              .\n"
        "flush C          .             .          F3A:|1Aoa      .              .\n"
        "flush A          L3A:|1Aoa3Ao  .          .              .              .\n"
        "C>A              .             .          .              .              .\n"
        "crash A, drop A  down:1Aoa3Ao  .          .              .              .\n"
        "start E          .             .          .              .              F2E:|1Ao2Eo\n"
        "wait 12          .             .          .              .              .\n"
        "stand E          .             .          .              .              P2E:|1Ao2Eo\n"
        "talk CDE         .             .          F3E:|1Ao2Eo3Eo F3E:|1Ao2Eo3Eo L3E:1Ao2Eo3Eo|\n";
    scripted_play(5, 3, table);
}

/* A duplicate of the append of a arrives after b was acknowledged. B must not truncate (RPL-4),
 * because the commit of b may depend on it. */
TEST(scenario, does_not_truncate_on_a_delayed_append)
{
    static const char table[] = "step        A            B            C\n"
                                "stand A     P0:|         .            .\n"
                                "talk        L1A:1Ao|     F1A:|1Ao     F1A:|1Ao\n"
                                "append A a  L1A:1Ao|/a   .            .\n"
                                "repeat A>B  .            F1A:1Ao|/a   .\n"
                                "delay A>B   .            .            .\n"
                                "append A b  L1A:1Ao|/ab  .            .\n"
                                "A>B         .            F1A:1Ao|/ab  .\n"
                                "flush B     .            F1A:1Ao|ab   .\n"
                                "B>A         .            .            .\n"
                                "flush A     L1A:1Aoab|   .            .\n"
                                "late A>B    .            .            .\n"
                                "B>A         .            .            .\n";
    scripted_play(3, 2, table);
}

/* The first acknowledgement is lost. The duplicate append changes nothing and is acknowledged
 * again. */
TEST(scenario, acknowledges_a_duplicate_append)
{
    static const char table[] = "step        A           B           C\n"
                                "stand A     P0:|        .           .\n"
                                "talk        L1A:1Ao|    F1A:|1Ao    F1A:|1Ao\n"
                                "cut A-C     .           .           .\n"
                                "append A a  L1A:1Ao|/a  .           .\n"
                                "repeat A>B  .           F1A:1Ao|/a  .\n"
                                "flush B     .           F1A:1Ao|a   .\n"
                                "drop B>A    .           .           .\n"
                                "flush A     L1A:1Ao|a   .           .\n"
                                "A>B         .           .           .\n"
                                "B>A         L1A:1Aoa|   .           .\n";
    scripted_play(3, 2, table);
}

/* A late acknowledgement of a and a duplicate one of b do not move the follower's progress back. */
TEST(scenario, ignores_a_stale_acknowledgement)
{
    static const char table[] = "step        A             B             C\n"
                                "stand A     P0:|          .             .\n"
                                "talk        L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "cut A-C     .             .             .\n"
                                "append A a  L1A:1Ao|/a    .             .\n"
                                "A>B         .             F1A:1Ao|/a    .\n"
                                "flush B     .             F1A:1Ao|a     .\n"
                                "delay B>A   .             .             .\n"
                                "append A b  L1A:1Ao|/ab   .             .\n"
                                "A>B         .             F1A:1Ao|a/b   .\n"
                                "flush B     .             F1A:1Ao|ab    .\n"
                                "repeat B>A  .             .             .\n"
                                "B>A         .             .             .\n"
                                "late B>A    .             .             .\n"
                                "flush A     L1A:1Aoab|    .             .\n"
                                "append A c  L1A:1Aoab|/c  .             .\n"
                                "A>B         .             F1A:1Aoab|/c  .\n"
                                "flush B     .             F1A:1Aoab|c   .\n"
                                "B>A         .             .             .\n";
    scripted_play(3, 2, table);
}

/* B reports that it lacks a, and then catches up. A late duplicate of that response is ignored. */
TEST(scenario, ignores_a_stale_divergence_response)
{
    static const char table[] = "step        A             B             C\n"
                                "stand A     P0:|          .             .\n"
                                "talk        L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "cut A-C     .             .             .\n"
                                "append A a  L1A:1Ao|/a    .             .\n"
                                "drop A>B    .             .             .\n"
                                "append A b  L1A:1Ao|/ab   .             .\n"
                                "A>B         .             .             .\n"
                                "repeat B>A  .             .             .\n"
                                "delay B>A   .             .             .\n"
                                "talk        L1A:1Aoab|    F1A:1Ao|ab    .\n"
                                "late B>A    .             .             .\n"
                                "append A c  L1A:1Aoab|/c  .             .\n"
                                "A>B         .             F1A:1Aoab|/c  .\n"
                                "flush B     .             F1A:1Aoab|c   .\n"
                                "B>A         .             .             .\n"
                                "flush A     L1A:1Aoabc|   .             .\n";
    scripted_play(3, 2, table);
}

/* C was elected while A was partitioned. The higher epoch in B's rejection makes A step down
 * (RPL-1). */
TEST(scenario, leader_steps_down_on_a_rejection)
{
    static const char table[] = "step              A           B            C\n"
                                "stand A           P0:|        .            .\n"
                                "talk              L1A:1Ao|    F1A:|1Ao     F1A:|1Ao\n"
                                "cut A-B, cut A-C  .           .            .\n"
                                "wait 12           .           .            .\n"
                                "stand C           .           .            P1A:|1Ao\n"
                                "talk BC           .           F2C:|1Ao2Co  L2C:1Ao2Co|\n"
                                "heal              .           .            .\n"
                                "append A a        L1A:1Ao|/a  .            .\n"
                                "A>B               .           .            .\n"
                                "B>A               F1A:1Ao|/a  .            .\n";
    scripted_play(3, 2, table);
}

/* A appends a and b locally while C leads epoch 2C. Neither reached a quorum, so both are
 * truncated. */
TEST(scenario, truncates_the_tail_of_a_deposed_leader)
{
    static const char table[] = "step              A             B             C\n"
                                "stand A           P0:|          .             .\n"
                                "talk              L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "cut A-B, cut A-C  .             .             .\n"
                                "append A a        L1A:1Ao|/a    .             .\n"
                                "append A b        L1A:1Ao|/ab   .             .\n"
                                "flush A           L1A:1Ao|ab    .             .\n"
                                "wait 12           .             .             .\n"
                                "stand C           .             .             P1A:|1Ao\n"
                                "talk BC           .             F2C:|1Ao2Co   L2C:1Ao2Co|\n"
                                "append C c        .             .             L2C:1Ao2Co|/c\n"
                                "talk BC           .             F2C:1Ao2Co|c  L2C:1Ao2Coc|\n"
                                "heal              .             .             .\n"
                                "wait 6, look C    .             .             .\n"
                                "talk              F2C:1Ao2Coc|  .             .\n";
    scripted_play(3, 2, table);
}

/* The quorum-loss scenario from Omni-Paxos: only C can reach everyone, and the leader A reaches
 * only C. A steps down, and only C's pre-vote can succeed. */
TEST(scenario, elects_the_only_node_that_reaches_a_quorum)
{
    static const char table[] =
        "step       A            B            C              D            E\n"
        "stand A    P0:|         .            .              .            .\n"
        "talk       L1A:1Ao|     F1A:|1Ao     F1A:|1Ao       F1A:|1Ao     F1A:|1Ao\n"
        "cut A-B    .            .            .              .            .\n"
        "cut A-D    .            .            .              .            .\n"
        "cut A-E    .            .            .              .            .\n"
        "cut B-D    .            .            .              .            .\n"
        "cut B-E    .            .            .              .            .\n"
        "cut D-E    .            .            .              .            .\n"
        "run 60     F2C:1Ao2Co|  F2C:1Ao2Co|  L+2C:1Ao2Co|   F2C:1Ao2Co|  F2C:1Ao2Co|\n"
        "append C a .            .            L+2C:1Ao2Co|/a .            .\n"
        "run 1      F2C:1Ao2Coa| F2C:1Ao2Coa| L+2C:1Ao2Coa|  F2C:1Ao2Coa| F2C:1Ao2Coa|\n";
    scripted_play(5, 3, table);
}

/* The constrained-election scenario from Omni-Paxos: only E can reach a quorum, but it lacks the
 * committed record a. There is no leader until a link recovers, which is a known limitation. No
 * epochs are used up in the meantime. */
TEST(scenario, never_elects_a_node_without_committed_data)
{
    static const char table[] =
        "step       A             B            C            D            E\n"
        "stand A    P0:|          .            .            .            .\n"
        "talk       L1A:1Ao|      F1A:|1Ao     F1A:|1Ao     F1A:|1Ao     F1A:|1Ao\n"
        "cut A-D    .             .            .            .            .\n"
        "cut A-E    .             .            .            .            .\n"
        "append A a L1A:1Ao|/a    .            .            .            .\n"
        "talk ABC   L1A:1Aoa|     F1A:1Ao|a    F1A:1Ao|a    .            .\n"
        "cut A-B    .             .            .            .            .\n"
        "cut A-C    .             .            .            .            .\n"
        "cut B-C    .             .            .            .            .\n"
        "cut B-D    .             .            .            .            .\n"
        "cut C-D    .             .            .            .            .\n"
        "run 60     P1A:1Aoa|     P1A:1Ao|a    P1A:1Ao|a    P1A:|1Ao     P1A:|1Ao\n"
        "heal       .             .            .            .            .\n"
        "run 6      F2B:1Aoa2Bo|  L+2B:1Aoa2Bo|F2B:1Aoa2Bo| F2B:1Aoa2Bo| F2B:1Aoa2Bo|\n";
    scripted_play(5, 3, table);
}

/* The chained scenario from Omni-Paxos: A leads, and C reaches only B. B still hears from A and
 * rejects C, so leadership is stable. When A loses B too, B and C elect a leader. */
TEST(scenario, keeps_its_leader_in_a_chained_partition)
{
    static const char table[] = "step        A            B              C\n"
                                "stand A     P0:|         .              .\n"
                                "talk        L1A:1Ao|     F1A:|1Ao       F1A:|1Ao\n"
                                "cut A-C     .            .              .\n"
                                "run 30      L+1A:1Ao|    F1A:1Ao|       P1A:|1Ao\n"
                                "append A a  L+1A:1Ao|/a  .              .\n"
                                "run 1       L+1A:1Aoa|   F1A:1Aoa|      .\n"
                                "cut A-B     .            .              .\n"
                                "run 20      P1A:1Aoa|    L+2B:1Aoa2Bo|  F2B:1Aoa2Bo|\n";
    scripted_play(3, 2, table);
}

/* With W = 1, an election needs all N voters (W + E > N), so there is none while A is down. */
TEST(scenario, commits_alone_with_w_of_one)
{
    static const char table[] = "step                A              B             C\n"
                                "stand A             P0:|           .             .\n"
                                "talk                L+1A:1Ao|      F1A:1Ao|      F1A:1Ao|\n"
                                "append A a          L+1A:1Ao|/a    .             .\n"
                                "flush A             L+1A:1Aoa|     .             .\n"
                                "drop A>B, drop A>C  .              .             .\n"
                                "crash A             down:1Aoa      .             .\n"
                                "wait 12             .              .             .\n"
                                "stand B             .              P1A:1Ao|      .\n"
                                "talk BC             .              .             .\n"
                                "start A             F1A:|1Aoa      .             .\n"
                                "wait 12             .              .             .\n"
                                "stand B             .              .             .\n"
                                "talk                .              .             .\n"
                                "stand A             P1A:|1Aoa      .             .\n"
                                "talk                L+2A:1Aoa2Ao|  F2A:1Aoa2Ao|  F2A:1Aoa2Ao|\n";
    scripted_play(3, 1, table);
}

/* With W = N, one vote would elect. The pre-vote still needs W responses, because a leader that
 * reaches fewer could never commit. */
TEST(scenario, commits_with_all_and_elects_with_few)
{
    static const char table[] = "step              A              B              C\n"
                                "stand A           P0:|           .              .\n"
                                "talk              L1A:1Ao|       F1A:|1Ao       F1A:|1Ao\n"
                                "append A a        L1A:1Ao|/a     .              .\n"
                                "talk AB           L1A:1Ao|a      F1A:1Ao|a      .\n"
                                "talk              L1A:1Aoa|      .              F1A:1Ao|a\n"
                                "crash C           .              .              down:1Aoa\n"
                                "append A b        L1A:1Aoa|/b    .              .\n"
                                "talk AB           L1A:1Aoa|b     F1A:1Aoa|b     .\n"
                                "crash A           down:1Aoab     .              .\n"
                                "wait 12           .              .              .\n"
                                "stand B           .              P1A:1Aoa|b     .\n"
                                "talk B            .              .              .\n"
                                "start A, start C  F1A:|1Aoab     .              F1A:|1Aoa\n"
                                "wait 12           .              .              .\n"
                                "stand B           .              .              .\n"
                                "talk              F2B:1Aoa|b2Bo  L2B:1Aoab2Bo|  F2B:1Aoa|b2Bo\n";
    scripted_play(3, 3, table);
}

/* A is paused for longer than its lease. It must check the clock before serving a read. */
TEST(scenario, lease_expires_during_a_pause)
{
    static const char table[] = "step     A            B            C\n"
                                "stand A  P0:|         .            .\n"
                                "talk     L1A:1Ao|     F1A:|1Ao     F1A:|1Ao\n"
                                "beat A   .            .            .\n"
                                "talk     L+1A:1Ao|    F1A:1Ao|     F1A:1Ao|\n"
                                "wait 12  L1A:1Ao|     .            .\n"
                                "stand C  .            .            P1A:1Ao|\n"
                                "talk BC  .            F2C:1Ao|2Co  L2C:1Ao2Co|\n"
                                "look A   F1A:1Ao|     .            .\n"
                                "talk     F2C:1Ao2Co|  .            .\n";
    scripted_play(3, 2, table);
}

/* B confirms A's lease and then restarts. It must grant no vote for one timeout (RPL-7), or C could
 * be elected during that lease. */
TEST(scenario, grants_no_vote_right_after_a_restart)
{
    static const char table[] = "step              A          B         C\n"
                                "stand A           P0:|       .         .\n"
                                "talk              L1A:1Ao|   F1A:|1Ao  F1A:|1Ao\n"
                                "wait 25           .          .         .\n"
                                "beat A            .          .         .\n"
                                "drop A>C          .          .         .\n"
                                "A>>B              .          F1A:1Ao|  .\n"
                                "B>>A              L+1A:1Ao|  .         .\n"
                                "crash B, start B  .          F1A:|1Ao  .\n"
                                "stand C           .          .         P1A:|1Ao\n"
                                "C>>B              .          .         .\n"
                                "B>>C              .          .         .\n"
                                "talk BC           .          .         .\n";
    scripted_play(3, 2, table);
}

/* A stops accepting proposals, waits for B to catch up, and sends TIMEOUT_NOW. No timeout is
 * involved, and A gives up its lease. */
TEST(scenario, transfers_leadership_without_a_timeout)
{
    static const char table[] = "step        A              B               C\n"
                                "stand A     P0:|           .               .\n"
                                "talk        L1A:1Ao|       F1A:|1Ao        F1A:|1Ao\n"
                                "beat A      .              .               .\n"
                                "talk        L+1A:1Ao|      F1A:1Ao|        F1A:1Ao|\n"
                                "append A a  L+1A:1Ao|/a    .               .\n"
                                "hand A>B    .              .               .\n"
                                "refuse A    .              .               .\n"
                                "A>B         .              F1A:1Ao|/a      .\n"
                                "flush B     .              F1A:1Ao|a       .\n"
                                "B>A         L1A:1Ao|/a     .               .\n"
                                "A>B         .              C2B?:1Ao|a      .\n"
                                "flush B     .              C2B:1Ao|a       .\n"
                                "talk        F2B:1Aoa|2Bo   L2B:1Aoa2Bo|    F2B:1Ao|a2Bo\n"
                                "append B b  .              L2B:1Aoa2Bo|/b  .\n"
                                "talk        F2B:1Aoa2Bo|b  L2B:1Aoa2Bob|   F2B:1Aoa2Bo|b\n";
    scripted_play(3, 2, table);
}

/* B never catches up. After a timeout, A accepts proposals again without having sent
 * TIMEOUT_NOW. */
TEST(scenario, resumes_after_an_aborted_transfer)
{
    static const char table[] = "step            A             B         C\n"
                                "stand A         P0:|          .         .\n"
                                "talk            L1A:1Ao|      F1A:|1Ao  F1A:|1Ao\n"
                                "cut A-B         .             .         .\n"
                                "append A a      L1A:1Ao|/a    .         .\n"
                                "hand A>B        .             .         .\n"
                                "refuse A        .             .         .\n"
                                "wait 9          .             .         .\n"
                                "beat A          .             .         .\n"
                                "A>>C            .             .         F1A:1Ao|/a\n"
                                "flush C         .             .         F1A:1Ao|a\n"
                                "C>>A            L+1A:1Ao|/a   .         .\n"
                                "wait 2, look A  .             .         .\n"
                                "append A b      L+1A:1Ao|/ab  .         .\n"
                                "flush A         L+1A:1Aoa|b   .         .\n"
                                "A>C             .             .         F1A:1Ao|a/b\n"
                                "flush C         .             .         F1A:1Ao|ab\n"
                                "C>A             L+1A:1Aoab|   .         .\n";
    scripted_play(3, 2, table);
}

/* The TIMEOUT_NOW is lost, and A resends it on its next tick. */
TEST(scenario, resends_a_lost_timeout_now)
{
    static const char table[] = "step            A             B             C\n"
                                "stand A         P0:|          .             .\n"
                                "talk            L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "hand A>B        .             .             .\n"
                                "drop A>B        .             .             .\n"
                                "refuse A        .             .             .\n"
                                "wait 3, look A  .             .             .\n"
                                "refuse A        .             .             .\n"
                                "A>B             .             C2B?:|1Ao     .\n"
                                "talk            F2B:1Ao|2Bo   L2B:1Ao2Bo|   F2B:|1Ao2Bo\n";
    scripted_play(3, 2, table);
}

/* The delayed TIMEOUT_NOW could arrive at any time, so A cannot hold a lease in this epoch. When
 * the transfer times out, A starts a new epoch. */
TEST(scenario, starts_a_new_epoch_after_a_failed_transfer)
{
    static const char table[] = "step            A             B             C\n"
                                "stand A         P0:|          .             .\n"
                                "talk            L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "beat A          .             .             .\n"
                                "talk            L+1A:1Ao|     F1A:1Ao|      F1A:1Ao|\n"
                                "hand A>B        L1A:1Ao|      .             .\n"
                                "delay A>B       .             .             .\n"
                                "wait 9          .             .             .\n"
                                "beat A          .             .             .\n"
                                "talk            .             .             .\n"
                                "wait 2, look A  C2A?:1Ao|     .             .\n"
                                "talk            L2A:1Ao2Ao|   F2A:1Ao|2Ao   F2A:1Ao|2Ao\n"
                                "append A a      L2A:1Ao2Ao|/a .             .\n"
                                "talk            L2A:1Ao2Aoa|  F2A:1Ao2Ao|a  F2A:1Ao2Ao|a\n"
                                "beat A          .             .             .\n"
                                "talk            L+2A:1Ao2Aoa| F2A:1Ao2Aoa|  F2A:1Ao2Aoa|\n"
                                "late A>B        .             .             .\n"
                                "talk            .             .             .\n";
    scripted_play(3, 2, table);
}

/* B needs nearly the whole timeout to catch up. A then waits for another one, so that it does not
 * campaign against B while B stores its new epoch. */
TEST(scenario, gives_a_slow_successor_time_to_campaign)
{
    static const char table[] = "step            A              B              C\n"
                                "stand A         P0:|           .              .\n"
                                "talk            L1A:1Ao|       F1A:|1Ao       F1A:|1Ao\n"
                                "append A a      L1A:1Ao|/a     .              .\n"
                                "hand A>B        .              .              .\n"
                                "A>B             .              F1A:1Ao|/a     .\n"
                                "wait 9          .              .              .\n"
                                "beat A          .              .              .\n"
                                "A>>C            .              .              F1A:1Ao|/a\n"
                                "C>>A            L+1A:1Ao|/a    .              .\n"
                                "flush B         .              F1A:1Ao|a      .\n"
                                "B>A             L1A:1Ao|/a     .              .\n"
                                "A>>B            .              C2B?:1Ao|a     .\n"
                                "wait 5, look A  .              .              .\n"
                                "flush B         .              C2B:1Ao|a      .\n"
                                "talk            F2B:1Aoa2Bo|   L2B:1Aoa2Bo|   F2B:1Ao|a2Bo\n";
    scripted_play(3, 2, table);
}

/* A TIMEOUT_NOW of epoch 1A reaches B after A has started 2A. B campaigns, but voters that have
 * promised 2A do not treat it as a transfer. */
TEST(scenario, rejects_a_transfer_from_an_older_epoch)
{
    static const char table[] = "step            A             B             C\n"
                                "stand A         P0:|          .             .\n"
                                "talk            L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "hand A>B        .             .             .\n"
                                "delay A>B       .             .             .\n"
                                "wait 9          .             .             .\n"
                                "beat A          .             .             .\n"
                                "talk AC         .             .             F1A:1Ao|\n"
                                "drop A>B        .             .             .\n"
                                "wait 2, look A  C2A?:1Ao|     .             .\n"
                                "talk AC         L2A:1Ao2Ao|   .             F2A:1Ao|2Ao\n"
                                "beat A          .             .             .\n"
                                "talk AC         L+2A:1Ao2Ao|  .             F2A:1Ao2Ao|\n"
                                "late A>B        .             C2B?:|1Ao     .\n"
                                "flush B         .             C2B:|1Ao      .\n"
                                "B>C, C>B        .             .             .\n"
                                "drop A>B        .             .             .\n"
                                "B>A             .             .             .\n"
                                "A>B             .             .             .\n";
    scripted_play(3, 2, table);
}

/* B and C commit without A's slow disk. When committed data is still not durable on A a timeout
 * later, A transfers leadership to C, the faster follower. */
TEST(scenario, transfers_leadership_from_a_slow_disk)
{
    static const char table[] =
        "step                    A             B             C\n"
        "stand A                 P0:|          .             .\n"
        "talk                    L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
        "append A a              L1A:1Ao|/a    .             .\n"
        "A>B, A>C                .             F1A:1Ao|/a    F1A:1Ao|/a\n"
        "wait 1, flush C, C>A    .             .             F1A:1Ao|a\n"
        "wait 1, flush B, B>A    L1A:1Ao/a|    F1A:1Ao|a     .\n"
        "beat A                  .             .             .\n"
        "A>>B, A>>C, B>>A, C>>A  L+1A:1Ao/a|   F1A:1Aoa|     F1A:1Aoa|\n"
        "wait 2, look A          .             .             .\n"
        "wait 9, beat A          L1A:1Ao/a|    .             .\n"
        "A>>B, A>>C, B>>A, C>>A  L+1A:1Ao/a|   .             .\n"
        "wait 2, look A          L1A:1Ao/a|    .             .\n"
        "silent A>B              .             .             .\n"
        "A>C, flush C            .             .             C2C:1Aoa|\n"
        "talk BC                 .             F2C:1Aoa|2Co  L2C:1Aoa2Co|\n";
    scripted_play(3, 2, table);
}

/* The driver reports a single flush that has taken longer than a timeout. A waits until that is
 * also ten times as long as its followers took. */
TEST(scenario, transfers_leadership_from_a_hung_disk)
{
    static const char table[] = "step                    A             B             C\n"
                                "stand A                 P0:|          .             .\n"
                                "talk                    L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "beat A, talk            L+1A:1Ao|     F1A:1Ao|      F1A:1Ao|\n"
                                "append A a              L+1A:1Ao|/a   .             .\n"
                                "A>B, A>C                .             F1A:1Ao|/a    F1A:1Ao|/a\n"
                                "wait 3, look A 11       .             .             .\n"
                                "flush B, flush C        .             F1A:1Ao|a     F1A:1Ao|a\n"
                                "B>A, C>A                L+1A:1Ao/a|   .             .\n"
                                "wait 3, beat A          .             .             .\n"
                                "A>>B, A>>C, B>>A, C>>A  .             F1A:1Aoa|     F1A:1Aoa|\n"
                                "look A 30               .             .             .\n"
                                "silent A>B, silent A>C  .             .             .\n"
                                "wait 3, look A 31       L1A:1Ao/a|    .             .\n"
                                "refuse A                .             .             .\n"
                                "A>B                     .             C2B?:1Aoa|    .\n";
    scripted_play(3, 2, table);
}

/* With W = N, every commit waits for A's disk whichever node leads, so a transfer would not
 * help. */
TEST(scenario, keeps_leading_if_every_commit_needs_its_disk)
{
    static const char table[] = "step                    A             B             C\n"
                                "stand A                 P0:|          .             .\n"
                                "talk                    L1A:1Ao|      F1A:|1Ao      F1A:|1Ao\n"
                                "append A a              L1A:1Ao|/a    .             .\n"
                                "A>B, A>C                .             F1A:1Ao|/a    F1A:1Ao|/a\n"
                                "flush B, flush C        .             F1A:1Ao|a     F1A:1Ao|a\n"
                                "B>A, C>A                .             .             .\n"
                                "wait 9, beat A          .             .             .\n"
                                "A>>B, A>>C, B>>A, C>>A  L+1A:1Ao|/a   .             .\n"
                                "look A 20               .             .             .\n"
                                "wait 9, beat A          L1A:1Ao|/a    .             .\n"
                                "A>>B, A>>C, B>>A, C>>A  L+1A:1Ao|/a   .             .\n"
                                "look A 20               .             .             .\n"
                                "silent A>B, silent A>C  .             .             .\n"
                                "flush A                 L+1A:1Aoa|    .             .\n";
    scripted_play(3, 3, table);
}

/* C's node campaigns with a different storage id, which lacks what the voter C had promised and
 * acknowledged. */
TEST(scenario, ignores_a_candidate_from_another_disk)
{
    static const char table[] = "step          A      B  C\n"
                                "stand C       .      .  P0:|\n"
                                "alien C>B     .      .  .\n"
                                "C>A, A>C      .      .  C1C?:|\n"
                                "flush C       .      .  C1C:|\n"
                                "alien C>B     .      .  .\n"
                                "C>A, flush A  F1C:|  .  .\n"
                                "A>C           .      .  L1C:|/1Co\n";
    scripted_play(3, 2, table);
}

/* With W = 3 of 4, two votes elect, so A and C both win the same round. Their epochs differ
 * (QUO-1), and A cannot find a write quorum. */
TEST(scenario, two_winners_of_a_round_get_different_epochs)
{
    static const char table[] =
        "step               A          B              C              D\n"
        "stand A            P0:|       .              .              .\n"
        "A>B, A>D           .          .              .              .\n"
        "stand C            .          .              P0:|           .\n"
        "C>B, C>D           .          .              .              .\n"
        "B>A, D>A           C1A?:|     .              .              .\n"
        "B>C, D>C           .          .              C1C?:|         .\n"
        "flush A, flush C   C1A:|      .              C1C:|          .\n"
        "drop A>D, drop C>B .          .              .              .\n"
        "A>B, flush B       .          F1A:|          .              .\n"
        "C>D, flush D       .          .              .              F1C:|\n"
        "B>A                L1A:|/1Ao  .              .              .\n"
        "D>C                .          .              L1C:|/1Co      .\n"
        "talk               F1C:1Co|   F1C:|1Co       L1C:1Co|       F1C:|1Co\n";
    scripted_play(4, 3, table);
}

/* The promised epoch follows the log tail in the WAL, so the tail is durable before any vote is
 * requested (RPL-2). */
TEST(scenario, asks_for_votes_when_its_own_tail_is_durable)
{
    static const char table[] = "step              A           B           C\n"
                                "stand A           P0:|        .           .\n"
                                "talk              L1A:1Ao|    F1A:|1Ao    F1A:|1Ao\n"
                                "append A a        L1A:1Ao|/a  .           .\n"
                                "A>C               .           .           F1A:1Ao|/a\n"
                                "crash A, drop A   down:1Ao    .           .\n"
                                "wait 12           .           .           .\n"
                                "stand C           .           .           P1A:1Ao|/a\n"
                                "C>B, B>C          .           .           C2C?:1Ao|/a\n"
                                "flush C 1         .           .           C2C?:1Ao|a\n"
                                "silent C>B        .           .           .\n"
                                "flush C           .           .           C2C:1Ao|a\n"
                                "C>B               .           F2C?:|1Ao   .\n";
    scripted_play(3, 2, table);
}

/* B's acknowledgement of a arrives when A leads a later epoch, in which that offset holds a
 * different batch. */
TEST(scenario, counts_no_acknowledgement_of_another_epoch)
{
    static const char table[] = "step              A             B          C\n"
                                "stand A           P0:|          .          .\n"
                                "talk              L1A:1Ao|      F1A:|1Ao   F1A:|1Ao\n"
                                "append A a        L1A:1Ao|/a    .          .\n"
                                "A>B, flush B      .             F1A:1Ao|a  .\n"
                                "delay B>A         .             .          .\n"
                                "crash B           .             down:1Aoa  .\n"
                                "crash A, drop A   down:1Ao      .          .\n"
                                "start A           F1A:|1Ao      .          .\n"
                                "wait 12           .             .          .\n"
                                "stand A           P1A:|1Ao      .          .\n"
                                "A>C, C>A, flush A C2A:|1Ao      .          .\n"
                                "A>C, flush C      .             .          F2A:|1Ao\n"
                                "C>A, flush A      L2A:|1Ao2Ao   .          .\n"
                                "late B>A          .             .          .\n"
                                "talk AC           L2A:1Ao2Ao|   .          F2A:|1Ao2Ao\n";
    scripted_play(3, 2, table);
}

/* With W = 3, a duplicate acknowledgement must not count as a third disk. */
TEST(scenario, counts_a_repeated_acknowledgement_once)
{
    static const char table[] = "step         A           B          C\n"
                                "stand A      P0:|        .          .\n"
                                "talk         L1A:1Ao|    F1A:|1Ao   F1A:|1Ao\n"
                                "append A a   L1A:1Ao|/a  .          .\n"
                                "flush A      L1A:1Ao|a   .          .\n"
                                "A>B, flush B .           F1A:1Ao|a  .\n"
                                "repeat B>A   .           .          .\n"
                                "B>A          .           .          .\n"
                                "A>C, flush C .           .          F1A:1Ao|a\n"
                                "C>A          L1A:1Aoa|   .          .\n";
    scripted_play(3, 3, table);
}

/* The append of b overtakes that of a. B rejects it, A probes and resends both, and the late a
 * changes nothing. */
TEST(scenario, recovers_from_reordered_appends)
{
    static const char table[] = "step        A            B           C\n"
                                "stand A     P0:|         .           .\n"
                                "talk        L1A:1Ao|     F1A:|1Ao    F1A:|1Ao\n"
                                "cut A-C     .            .           .\n"
                                "append A a  L1A:1Ao|/a   .           .\n"
                                "delay A>B   .            .           .\n"
                                "append A b  L1A:1Ao|/ab  .           .\n"
                                "A>B         .            .           .\n"
                                "talk        L1A:1Aoab|   F1A:1Ao|ab  .\n"
                                "late A>B    .            .           .\n";
    scripted_play(3, 2, table);
}

/* Until its epoch-start batch is committed, a leader does not know the commit offset and must serve
 * no lease reads. */
TEST(scenario, has_no_lease_before_its_epoch_start_commits)
{
    static const char table[] = "step               A            B        C\n"
                                "stand A            P0:|         .        .\n"
                                "A>B, B>A, flush A  C1A:|        .        .\n"
                                "drop A>C           .            .        .\n"
                                "A>B, flush B, B>A  L1A:|/1Ao    F1A:|    .\n"
                                "drop A>B, drop A>C .            .        .\n"
                                "beat A             .            .        .\n"
                                "A>B, B>A           .            .        .\n"
                                "wait 6, look A     .            .        .\n"
                                "talk               L+1A:1Ao|    F1A:|1Ao F1A:1Ao|\n";
    scripted_play(3, 2, table);
}

/* Even with N = 1, a record is committed only once it is on disk. */
TEST(scenario, sole_voter_commits_only_after_a_flush)
{
    static const char table[] = "step        A\n"
                                "look A      C1A?:|\n"
                                "flush A     L1A:|/1Ao\n"
                                "flush A     L+1A:1Ao|\n"
                                "append A a  L+1A:1Ao|/a\n"
                                "crash A     down:1Ao\n"
                                "start A     F1A:|1Ao\n"
                                "look A      C2A?:|1Ao\n"
                                "flush A     L2A:|1Ao/2Ao\n"
                                "flush A     L+2A:1Ao2Ao|\n";
    scripted_play(1, 1, table);
}

/* The new leader's log diverges below A's commit offset, which is possible only if some disk has
 * lost acknowledged data. A keeps its log and stops (RPL-4). A table cannot produce this state. */
TEST(scenario, stops_rather_than_truncate_committed_data)
{
    static struct model model;
    model_init(&model, 1, &(struct quorum_rules){3, 2, 2, false});
    struct model_node *node = &model.nodes[0];
    model_crash(&model, 0, 0);
    node->image.promised_epoch = epoch_of(1, (struct node_id){1});
    for (int64_t offset = 0; offset < 10; offset++) {
        node->image.records[offset] = (struct model_record){node->image.promised_epoch, 1};
        node->image.offset_end = offset + 1;
    }
    model_start(&model, 0);
    node->consensus.committed = 7;
    struct consensus_batches batches = {.before = {node->image.promised_epoch, 6},
                                        .epoch = epoch_of(2, (struct node_id){3}),
                                        .offset_end = 9};
    model.messages[0] = (struct model_message){
        .kind = MODEL_MESSAGE,
        .from = 2,
        .envelope = model.nodes[2].consensus.self,
        .message = {.kind = CONSENSUS_APPEND, .epoch = batches.epoch, .as.batches = batches}};
    model.message_count = 1;

    model_deliver(&model, 0, true);

    CHECK_INT(node->consensus.role, CONSENSUS_STOPPED);
    CHECK_INT(model.counts.stops, 1);
    CHECK_INT(model.counts.truncations, 0);
    CHECK_INT(node->log.offset_end, 10);
    model_deliver(&model, 0, false);
    CHECK_INT(node->consensus.effect_count, 0);
}

/* The learner D replicates and acknowledges, but record a is not committed until a second voter has
 * it. */
TEST(scenario, replicates_to_a_learner_without_counting_it)
{
    static const char table[] =
        "step                A             B             C             D\n"
        "stand A             P0:|          .             .             .\n"
        "talk                L1A:1Ao|      F1A:|1Ao      F1A:|1Ao      F1A:|1Ao\n"
        "append A a          L1A:1Ao|/a    .             .             .\n"
        "talk AD             L1A:1Ao|a     .             .             F1A:1Ao|a\n"
        "hand A>D            .             .             .             .\n"
        "append A b          L1A:1Ao|a/b   .             .             .\n"
        "talk                L1A:1Aoab|    F1A:1Ao|ab    F1A:1Ao|ab    F1A:1Ao|ab\n"
        "beat A              .             .             .             .\n"
        "drop A>B, drop A>C  .             .             .             .\n"
        "talk AD             .             .             .             F1A:1Aoab|\n"
        "crash A             down:1Aoab    .             .             .\n"
        "wait 30             .             .             .             .\n"
        "look D              .             .             .             .\n"
        "stand B             .             P1A:1Ao|ab    .             .\n"
        "talk BD             .             .             .             .\n"
        "talk BCD            .             L2B:1Aoab2Bo| F2B:1Ao|ab2Bo F2B:1Aoab|2Bo\n";
    scripted_play_with(3, 1, 2, table);
}

/* A truncates record a for the leader B. B then fails, and E, which still has a, is elected and
 * commits it. So a record is lost only when another is committed at its offset, not when it is
 * truncated locally. */
TEST(scenario, may_commit_what_a_deposed_leader_truncated)
{
    static const char table[] =
        "step                        A            B            C             D             E\n"
        "stand A                     P0:|         .            .             .             .\n"
        "talk                        L1A:1Ao|     F1A:|1Ao     F1A:|1Ao      F1A:|1Ao      "
        "F1A:|1Ao\n"
        "append A a                  L1A:1Ao|/a   .            .             .             .\n"
        "A>E, flush E                .            .            .             .             "
        "F1A:1Ao|a\n"
        "drop A, drop E              .            .            .             .             .\n"
        "wait 12                     .            .            .             .             .\n"
        "stand B                     .            P1A:|1Ao     .             .             .\n"
        "B>C, C>B, B>D, D>B, flush B .            C2B:|1Ao     .             .             .\n"
        "drop B>A, drop B>E          .            .            .             .             .\n"
        "B>C, B>D, flush C, flush D  .            .            F2B:|1Ao      F2B:|1Ao      .\n"
        "C>B, D>B                    .            L2B:|1Ao/2Bo .             .             .\n"
        "talk AB                     F2B:1Ao|2Bo  L2B:|1Ao2Bo  .             .             .\n"
        "crash B                     .            down:1Ao2Bo  .             .             .\n"
        "drop A, drop B              .            .            .             .             .\n"
        "wait 12                     .            .            .             .             .\n"
        "stand E                     .            .            .             .             "
        "P1A:1Ao|a\n"
        "talk CDE                    .            .            F2E:1Ao|a2Eo  F2E:1Ao|a2Eo  "
        "L2E:1Aoa2Eo|\n"
        "wait 6, look E, talk        F2E:1Aoa2Eo| .            .             .             .\n";
    scripted_play(5, 3, table);
}
