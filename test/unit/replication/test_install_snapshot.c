/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests how a follower (replication/follower.c) handles INSTALL_SNAPSHOT.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"

#define TIMEOUT_NS UINT64_C(1000)

enum { OWN_END = 10, COMMITTED = 5, FLOOR = 4711 };

/* Replica B of A, B, C. Its log has 10 records of epoch 1.1, of which 5 are committed. */
struct lagging {
    struct quorum_config config;
    struct epoch_row rows[8];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
    struct replica_progress progress[3];
    struct replica replica;
};

static int32_t epoch_at(int32_t round)
{
    return epoch_of(round, (struct node_id){1});
}

static void lagging_begin(struct lagging *lagging)
{
    memset(lagging, 0, sizeof *lagging);
    lagging->config.rules =
        (struct quorum_rules){.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    for (int32_t index = 0; index < 3; index++) {
        lagging->config.voters[index] =
            (struct quorum_member){.node = {index + 1}, .storage = {{(uint8_t)(index + 1)}}};
    }
    struct replica_start start = {.self.from = lagging->config.voters[1],
                                  .promise = epoch_at(1),
                                  .epochs = {.rows = lagging->rows, .count_max = 8},
                                  .committed = COMMITTED,
                                  .config = &lagging->config,
                                  .timeout_ns = TIMEOUT_NS,
                                  .seed = 1,
                                  .now_ns = TIMEOUT_NS,
                                  .effects = lagging->effects,
                                  .progress = lagging->progress,
                                  .progress_max = 3};
    epochs_append(&start.epochs, epoch_at(1), OWN_END);
    replica_init(&lagging->replica, &start);
}

/* Deliver an INSTALL_SNAPSHOT from A, the leader of epoch 3.1, for a log that starts at @end after
 * a batch of epoch 2.1. */
static void tell_head(struct lagging *lagging, int64_t end)
{
    struct replica_envelope envelope = {.from = lagging->config.voters[0]};
    struct replica_message message = {.kind = REPLICA_HEAD,
                                      .epoch = epoch_at(3),
                                      .as.head = {.place = {epoch_at(2), end}, .committed = 9000}};
    replica_step(&lagging->replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                            .now_ns = 2 * TIMEOUT_NS,
                                                            .from = &envelope,
                                                            .message = &message});
}

static void tell_durable(struct lagging *lagging, int64_t end)
{
    replica_step(&lagging->replica, &(struct replica_event){.kind = REPLICA_EVENT_DURABLE,
                                                            .now_ns = 3 * TIMEOUT_NS,
                                                            .offset_end = end,
                                                            .epoch = epoch_at(3)});
}

/* Return the last step's first effect of @kind, or NULL. */
static const struct replica_effect *effect_of(const struct lagging *lagging,
                                              enum replica_effect_kind kind)
{
    for (uint32_t index = 0; index < lagging->replica.effect_count; index++) {
        if (lagging->effects[index].kind == kind) {
            return &lagging->effects[index];
        }
    }
    return NULL;
}

/* RPL-10, RPL-2: the log is reset once, and the reset is acknowledged only when it is durable. */
TEST(head, is_begun_at_and_acknowledged_when_durable)
{
    static struct lagging lagging;
    lagging_begin(&lagging);

    tell_head(&lagging, FLOOR);
    CHECK(effect_of(&lagging, REPLICA_EFFECT_RESTART) != NULL);
    CHECK(effect_of(&lagging, REPLICA_EFFECT_SEND) == NULL);
    struct quorum_position position = epochs_position(&lagging.replica.epochs);
    CHECK_INT(position.end, FLOOR);
    CHECK_INT(position.epoch, epoch_at(2));
    CHECK_INT(lagging.replica.committed, FLOOR);

    tell_durable(&lagging, 0); /* Only the promised epoch is durable. */
    CHECK(effect_of(&lagging, REPLICA_EFFECT_SEND) == NULL);
    tell_durable(&lagging, FLOOR);
    const struct replica_effect *answer = effect_of(&lagging, REPLICA_EFFECT_SEND);
    if (!answer) {
        fail_msg("the follower did not acknowledge the reset");
        return;
    }
    CHECK_INT(answer->message.as.answer.outcome, REPLICA_OUTCOME_ALIKE);
    CHECK_INT(answer->message.as.answer.place, FLOOR);
    CHECK_INT(answer->message.as.answer.durable, FLOOR);

    tell_head(&lagging, FLOOR); /* A late duplicate. */
    CHECK(effect_of(&lagging, REPLICA_EFFECT_RESTART) == NULL);
    CHECK_INT(epochs_position(&lagging.replica.epochs).end, FLOOR);
}

/* RPL-4: a conflict with committed data stops the replica. */
TEST(head, never_empties_what_is_committed_otherwise)
{
    static struct lagging lagging;
    lagging_begin(&lagging);

    tell_head(&lagging, COMMITTED);

    CHECK(effect_of(&lagging, REPLICA_EFFECT_STOP) != NULL);
    CHECK(effect_of(&lagging, REPLICA_EFFECT_RESTART) == NULL);
    CHECK_INT(lagging.replica.role, REPLICA_STOPPED);
}
