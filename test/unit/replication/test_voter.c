/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/voter.c and of election timing, on one replica of three.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"

#define TIMEOUT_NS UINT64_C(1000)

/* Replica B of A, B, C. Its log has 10 records of epoch 1.1. */
struct voter {
    struct quorum_config config;
    struct epoch_row rows[8];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
    struct replica_progress progress[3];
    struct replica replica;
};

static int32_t epoch_at(int32_t round, int32_t node)
{
    return epoch_of(round, (struct node_id){node});
}

static void voter_begin(struct voter *voter)
{
    memset(voter, 0, sizeof *voter);
    voter->config.rules =
        (struct quorum_rules){.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    for (int32_t index = 0; index < 3; index++) {
        voter->config.voters[index] =
            (struct quorum_member){.node = {index + 1}, .storage = {{(uint8_t)(index + 1)}}};
    }
    struct replica_start start = {.self.from = voter->config.voters[1],
                                  .promise = epoch_at(1, 1),
                                  .epochs = {.rows = voter->rows, .count_max = 8},
                                  .config = &voter->config,
                                  .timeout_ns = TIMEOUT_NS,
                                  .seed = 1,
                                  .now_ns = TIMEOUT_NS,
                                  .effects = voter->effects,
                                  .progress = voter->progress,
                                  .progress_max = 3};
    epochs_append(&start.epochs, epoch_at(1, 1), 10);
    replica_init(&voter->replica, &start);
}

/* A vote or pre-vote request. `from` is 0 for A. */
struct asked {
    enum replica_message_kind kind;
    int32_t from;
    int32_t epoch;
    struct quorum_position log;
    int32_t handed_over;
    uint64_t now_ns;
};

static void ask(struct voter *voter, struct asked asked)
{
    struct replica_envelope envelope = {.from = voter->config.voters[asked.from]};
    struct replica_message message = {
        .kind = asked.kind,
        .epoch = asked.epoch,
        .as.candidacy = {.log = asked.log, .handed_over = asked.handed_over}};
    replica_step(&voter->replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                          .now_ns = asked.now_ns,
                                                          .from = &envelope,
                                                          .message = &message});
}

static void durable(struct voter *voter, int32_t promise)
{
    replica_step(&voter->replica, &(struct replica_event){.kind = REPLICA_EVENT_DURABLE,
                                                          .now_ns = 3 * TIMEOUT_NS,
                                                          .offset_end = 10,
                                                          .epoch = promise});
}

static uint32_t effects_of(const struct voter *voter, enum replica_effect_kind kind)
{
    uint32_t count = 0;
    for (uint32_t index = 0; index < voter->replica.effect_count; index++) {
        count += voter->replica.effects[index].kind == kind;
    }
    return count;
}

/* Return whether the last step's response grants the vote. */
static bool is_granted(const struct voter *voter)
{
    for (uint32_t index = 0; index < voter->replica.effect_count; index++) {
        const struct replica_effect *effect = &voter->replica.effects[index];
        if (effect->kind == REPLICA_EFFECT_SEND) {
            return effect->message.as.ballot.is_granted;
        }
    }
    fail_msg("no response was sent");
    return false;
}

TEST(voter, answers_only_when_its_promise_is_durable)
{
    static struct voter voter;
    voter_begin(&voter);
    struct quorum_position level = {epoch_at(1, 1), 10};

    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, 2 * TIMEOUT_NS});

    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_PROMISE), 1);
    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_SEND), 0); /* RPL-2 */
    durable(&voter, epoch_at(1, 1));
    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_SEND), 0);
    durable(&voter, epoch_at(2, 3));
    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_SEND), 1);
    CHECK(is_granted(&voter));
}

TEST(voter, repeats_a_grant_that_may_have_been_lost)
{
    static struct voter voter;
    voter_begin(&voter);
    struct quorum_position level = {epoch_at(1, 1), 10};
    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, 2 * TIMEOUT_NS});
    durable(&voter, epoch_at(2, 3));

    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, 2 * TIMEOUT_NS});

    CHECK(is_granted(&voter));
    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_PROMISE), 0);
}

TEST(voter, grants_nothing_within_a_timeout_of_its_start)
{
    static struct voter voter;
    voter_begin(&voter);
    struct quorum_position level = {epoch_at(1, 1), 10};

    ask(&voter,
        (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, 2 * TIMEOUT_NS - 1});

    CHECK(!is_granted(&voter)); /* RPL-7 */
    CHECK_INT(voter.replica.promise, epoch_at(1, 1));
    ask(&voter,
        (struct asked){REPLICA_PREVOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, 2 * TIMEOUT_NS - 1});
    CHECK(!is_granted(&voter));
    ask(&voter,
        (struct asked){REPLICA_PREVOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, 2 * TIMEOUT_NS});
    CHECK(is_granted(&voter));
    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_PROMISE), 0); /* A pre-vote promises nothing. */
}

TEST(voter, is_free_when_the_leader_it_follows_hands_over)
{
    static struct voter voter;
    voter_begin(&voter);
    struct quorum_position level = {epoch_at(1, 1), 10};
    uint64_t bound_ns = TIMEOUT_NS + 1;

    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, epoch_at(1, 2), bound_ns});
    CHECK(!is_granted(&voter)); /* The transfer names a different leader's epoch. */
    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, epoch_at(1, 1), bound_ns});

    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_PROMISE), 1);
}

TEST(voter, compares_the_last_epoch_before_the_length)
{
    static const struct {
        struct quorum_position log;
        bool is_granted;
    } table[] = {
        {{1025, 10}, true}, {{1025, 9}, false}, {{1025, 11}, true},
        {{2049, 3}, true},  {{0, 0}, false},
    };

    for (size_t row = 0; row < sizeof table / sizeof table[0]; row++) {
        static struct voter voter;
        voter_begin(&voter);
        ask(&voter, (struct asked){REPLICA_PREVOTE, 2, epoch_at(3, 3), table[row].log, EPOCH_NONE,
                                   2 * TIMEOUT_NS});
        CHECK_INT(is_granted(&voter), table[row].is_granted);
    }
}

TEST(voter, takes_nothing_from_strangers_or_in_anothers_name)
{
    static struct voter voter;
    voter_begin(&voter);
    struct quorum_position level = {epoch_at(1, 1), 10};

    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 1), level, EPOCH_NONE, 2 * TIMEOUT_NS});
    CHECK_INT(voter.replica.effect_count, 0); /* C campaigns for an epoch that belongs to A. */
    voter.config.voters[2].storage.value[0] = 99;
    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, 2 * TIMEOUT_NS});
    CHECK_INT(voter.replica.effect_count, 0); /* C, but with another disk. */
}

/* An implausible promised epoch in a message must be ignored, or it could exhaust the epoch
 * range. */
TEST(voter, takes_no_message_with_a_wild_promise)
{
    static struct voter voter;
    voter_begin(&voter);
    struct replica_envelope envelope = {.from = voter.config.voters[2]};
    struct replica_message message = {.kind = REPLICA_PREVOTE_ANSWER,
                                      .epoch = epoch_at(2, 2),
                                      .promise = INT32_MAX};

    replica_step(&voter.replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                         .now_ns = 2 * TIMEOUT_NS,
                                                         .from = &envelope,
                                                         .message = &message});

    CHECK(voter.replica.epoch_seen < INT32_MAX);
}

/* A heartbeat resets the election timer, so it must come from the epoch's own leader. */
TEST(voter, believes_a_sign_of_life_of_the_leader_only)
{
    static struct voter voter;
    voter_begin(&voter);
    struct replica_event live = {.kind = REPLICA_EVENT_LIVE,
                                 .now_ns = 2 * TIMEOUT_NS,
                                 .member = 2,
                                 .epoch = epoch_at(2, 1)}; /* Sent by C, for A's epoch. */

    replica_step(&voter.replica, &live);
    CHECK_INT(voter.replica.promise, epoch_at(1, 1));
    live.member = 0;
    replica_step(&voter.replica, &live);
    CHECK_INT(voter.replica.promise, epoch_at(2, 1));
}

/* Failed elections increase the random timeout. If it stayed high under a new leader, that leader's
 * failure would be detected late. */
TEST(voter, has_its_usual_patience_under_a_new_leader)
{
    static struct voter voter;
    voter_begin(&voter);
    struct quorum_position level = {epoch_at(1, 1), 10};
    uint64_t now_ns = 0;
    for (int tries = 0; tries < 6; tries++) {
        now_ns = replica_deadline_ns(&voter.replica);
        replica_step(&voter.replica,
                     &(struct replica_event){.kind = REPLICA_EVENT_TIME, .now_ns = now_ns});
    }
    CHECK_INT(voter.replica.failures, 5);
    ask(&voter, (struct asked){REPLICA_VOTE, 2, epoch_at(2, 3), level, EPOCH_NONE, now_ns});

    replica_step(&voter.replica, &(struct replica_event){.kind = REPLICA_EVENT_LIVE,
                                                         .now_ns = now_ns,
                                                         .member = 2,
                                                         .epoch = epoch_at(2, 3)});

    CHECK(replica_deadline_ns(&voter.replica) < now_ns + 3 * TIMEOUT_NS / 2);
}

/* A slow write of the promised epoch must not restart the election, or no election would ever
 * finish. */
TEST(voter, stands_once_however_slow_its_disk_is)
{
    static struct voter voter;
    voter_begin(&voter);
    uint64_t now_ns = replica_deadline_ns(&voter.replica);
    replica_step(&voter.replica,
                 &(struct replica_event){.kind = REPLICA_EVENT_TIME, .now_ns = now_ns});
    struct replica_envelope envelope = {.from = voter.config.voters[0]};
    struct replica_message granted = {.kind = REPLICA_PREVOTE_ANSWER,
                                      .epoch = epoch_at(2, 2),
                                      .as.ballot = {.is_granted = true}};
    replica_step(&voter.replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                         .now_ns = now_ns,
                                                         .from = &envelope,
                                                         .message = &granted});
    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_PROMISE), 1);

    for (int tries = 0; tries < 3; tries++) {
        now_ns = replica_deadline_ns(&voter.replica);
        replica_step(&voter.replica,
                     &(struct replica_event){.kind = REPLICA_EVENT_TIME, .now_ns = now_ns});
        CHECK_INT(voter.replica.effect_count, 0);
    }
    replica_step(&voter.replica, &(struct replica_event){.kind = REPLICA_EVENT_DURABLE,
                                                         .now_ns = now_ns + TIMEOUT_NS,
                                                         .offset_end = 10,
                                                         .epoch = epoch_at(2, 2)});
    CHECK_INT(effects_of(&voter, REPLICA_EFFECT_SEND), 2);
    CHECK(replica_deadline_ns(&voter.replica) > now_ns + 2 * TIMEOUT_NS);
}

/* Tick @voter and reject any pre-vote that it starts. Returns 1 if it started one, and 0
 * otherwise. */
static uint32_t stand_in_vain(struct voter *voter, uint64_t now_ns)
{
    const struct replica_event time = {.kind = REPLICA_EVENT_TIME, .now_ns = now_ns};
    replica_step(&voter->replica, &time);
    uint32_t sent = effects_of(voter, REPLICA_EFFECT_SEND);
    for (int32_t from = 0; from < 3 && sent > 0; from += 2) {
        struct replica_envelope envelope = {.from = voter->config.voters[from]};
        struct replica_message message = {.kind = REPLICA_PREVOTE_ANSWER,
                                          .epoch = voter->replica.epoch_wanted};
        replica_step(&voter->replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                              .now_ns = now_ns,
                                                              .from = &envelope,
                                                              .message = &message});
    }
    return sent > 0;
}

/* A node that loses only its link to the leader has its pre-votes rejected, for thousands of
 * partitions at once. The retries must not crowd out heartbeats. */
TEST(candidate, asks_seldom_who_refuses)
{
    static struct voter voter;
    voter_begin(&voter);
    uint32_t prevotes = 0;
    uint32_t asked_soon = 0;

    for (uint64_t now_ns = 2 * TIMEOUT_NS; now_ns < 12 * TIMEOUT_NS; now_ns += TIMEOUT_NS / 100) {
        prevotes += stand_in_vain(&voter, now_ns);
        asked_soon = now_ns < 5 * TIMEOUT_NS ? prevotes : asked_soon;
    }

    /* Early retries are fast, because the other voters may be about to time out. */
    CHECK(asked_soon >= 5);
    CHECK(prevotes <= 14);
}
