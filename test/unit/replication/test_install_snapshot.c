/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a follower (replication/follower.c) handles INSTALL_SNAPSHOT.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"
#include "voter_case.h"

enum { OWN_END = 10, COMMITTED = 5, LOG_START = 4711 };

static int32_t epoch_at(int32_t round)
{
    return epoch_of(round, (struct node_id){1});
}

/* Replica B of A, B, C. Its log has 10 records of epoch 1.1, of which 5 are committed. */
static void lagging_init(struct voter_case *lagging)
{
    struct consensus_start start = voter_case_prepare(lagging, 1, epoch_at(1), OWN_END);
    start.committed = COMMITTED;
    consensus_init(&lagging->consensus, &start);
}

/* Deliver an INSTALL_SNAPSHOT from A, the leader of epoch 3.1, for a log that starts at @end after
 * a batch of epoch 2.1. */
static void deliver_snapshot(struct voter_case *lagging, int64_t end)
{
    struct consensus_envelope envelope = {.from = lagging->config.voters[0]};
    struct consensus_message message = {
        .kind = CONSENSUS_INSTALL_SNAPSHOT,
        .epoch = epoch_at(3),
        .as.install_snapshot = {.position = {epoch_at(2), end}, .committed = 9000}};
    voter_case_deliver(&lagging->consensus, 2 * TIMEOUT_NS, &envelope, &message);
}

static void report_durable(struct voter_case *lagging, int64_t end)
{
    consensus_step(&lagging->consensus, &(struct consensus_event){.kind = CONSENSUS_EVENT_DURABLE,
                                                                  .now_ns = 3 * TIMEOUT_NS,
                                                                  .offset_end = end,
                                                                  .epoch = epoch_at(3)});
}

/* Return the last step's first effect of @kind, or NULL. */
static const struct replica_effect *effect_of(const struct voter_case *lagging,
                                              enum consensus_effect_kind kind)
{
    for (uint32_t index = 0; index < lagging->consensus.effect_count; index++) {
        if (lagging->effects[index].kind == kind) {
            return &lagging->effects[index];
        }
    }
    return nullptr;
}

/* RPL-10, RPL-2: the log is reset once, and the reset is acknowledged only when it is durable. */
TEST(install_snapshot, resets_the_log_and_acknowledges_when_durable)
{
    static struct voter_case lagging;
    lagging_init(&lagging);

    deliver_snapshot(&lagging, LOG_START);
    CHECK(effect_of(&lagging, CONSENSUS_EFFECT_RESET_LOG) != nullptr);
    CHECK(effect_of(&lagging, CONSENSUS_EFFECT_SEND) == nullptr);
    struct quorum_position position = epochs_position(&lagging.consensus.epochs);
    CHECK_INT(position.end, LOG_START);
    CHECK_INT(position.epoch, epoch_at(2));
    CHECK_INT(lagging.consensus.committed, LOG_START);

    report_durable(&lagging, 0); /* Only the promised epoch is durable. */
    CHECK(effect_of(&lagging, CONSENSUS_EFFECT_SEND) == nullptr);
    report_durable(&lagging, LOG_START);
    const struct replica_effect *response = effect_of(&lagging, CONSENSUS_EFFECT_SEND);
    if (!response) {
        fail_msg("the follower did not acknowledge the reset");
        return;
    }
    CHECK_INT(response->message.as.response.outcome, CONSENSUS_OUTCOME_MATCHED);
    CHECK_INT(response->message.as.response.position, LOG_START);
    CHECK_INT(response->message.as.response.durable, LOG_START);

    deliver_snapshot(&lagging, LOG_START); /* A late duplicate. */
    CHECK(effect_of(&lagging, CONSENSUS_EFFECT_RESET_LOG) == nullptr);
    CHECK_INT(epochs_position(&lagging.consensus.epochs).end, LOG_START);
}

/* RPL-4: a conflict with committed data stops the replica. */
TEST(install_snapshot, never_discards_conflicting_committed_data)
{
    static struct voter_case lagging;
    lagging_init(&lagging);

    deliver_snapshot(&lagging, COMMITTED);

    CHECK(effect_of(&lagging, CONSENSUS_EFFECT_STOP) != nullptr);
    CHECK(effect_of(&lagging, CONSENSUS_EFFECT_RESET_LOG) == nullptr);
    CHECK_INT(lagging.consensus.role, CONSENSUS_STOPPED);
}

/* RPL-1: the rejection tells the old leader that it is deposed. */
TEST(install_snapshot, is_rejected_if_it_comes_from_a_deposed_leader)
{
    static struct voter_case lagging;
    struct consensus_start start = voter_case_prepare(&lagging, 1, epoch_at(1), OWN_END);
    start.promised_epoch = epoch_at(4);
    consensus_init(&lagging.consensus, &start);

    deliver_snapshot(&lagging, LOG_START);

    CHECK_INT(lagging.consensus.effect_count, 1);
    CHECK_INT(lagging.effects[0].kind, CONSENSUS_EFFECT_SEND);
    const struct consensus_message *response = &lagging.effects[0].message;
    CHECK_INT(response->kind, CONSENSUS_APPEND_RESPONSE);
    CHECK_INT(response->epoch, epoch_at(3));
    CHECK_INT(response->promised_epoch, epoch_at(4));
    CHECK(response->as.response.outcome != CONSENSUS_OUTCOME_MATCHED);
    CHECK_INT(lagging.consensus.epochs.offset_end, OWN_END);
    CHECK_INT(lagging.consensus.leader, QUORUM_NO_MEMBER);
}
