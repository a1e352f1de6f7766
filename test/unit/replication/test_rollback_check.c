/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/rollback_check.c: one replica of three restarts and asks its peers what it
 * had reported to them.
 */
#include "lib/case.h"
#include "quorum/epoch.h"
#include "replication/internal.h"

#define TIMEOUT_NS UINT64_C(1000)

enum { RUN = 7, END = 10, LONGER = 20 };

/* Replica B of A, B, C. Its log has 10 records of epoch 2.1. */
struct starting {
    struct quorum_config config;
    struct epoch_row rows[8];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
    struct replica_progress progress[3];
    struct replica replica;
    uint64_t now_ns;
};

static int32_t epoch_at(int32_t round)
{
    return epoch_of(round, (struct node_id){1});
}

/* Start B with the initial configuration @first, or with A, B, C if that is NULL. */
static void starting_begin_with(struct starting *starting,
                                const struct quorum_config *first,
                                uint64_t seed)
{
    memset(starting, 0, sizeof *starting);
    starting->config.rules =
        (struct quorum_rules){.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    for (int32_t index = 0; index < 3; index++) {
        starting->config.voters[index] =
            (struct quorum_member){.node = {index + 1}, .storage = {{(uint8_t)(index + 1)}}};
    }
    struct replica_start start = {.self = {.from = starting->config.voters[1], .run = RUN},
                                  .promise = epoch_at(2),
                                  .epochs = {.rows = starting->rows, .count_max = 8},
                                  .config = first ? first : &starting->config,
                                  .timeout_ns = TIMEOUT_NS,
                                  .seed = seed,
                                  .now_ns = TIMEOUT_NS,
                                  .asks_first = true,
                                  .effects = starting->effects,
                                  .progress = starting->progress,
                                  .progress_max = 3};
    epochs_append(&start.epochs, epoch_at(2), END);
    replica_init(&starting->replica, &start);
    starting->now_ns = TIMEOUT_NS;
}

static void starting_begin(struct starting *starting)
{
    starting_begin_with(starting, NULL, 1);
}

static void pass(struct starting *starting, uint64_t ns)
{
    starting->now_ns += ns;
    replica_step(&starting->replica,
                 &(struct replica_event){.kind = REPLICA_EVENT_TIME, .now_ns = starting->now_ns});
}

static void hear(struct starting *starting, int32_t from, const struct replica_message *message)
{
    struct replica_envelope envelope = {.from = starting->config.voters[from]};
    replica_step(&starting->replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                             .now_ns = starting->now_ns,
                                                             .from = &envelope,
                                                             .message = message});
}

/* Deliver a response from @from saying that B had reported the promised epoch @epoch and the
 * durable offset @end. */
static void answer(struct starting *starting, int32_t from, int32_t epoch, int64_t end)
{
    struct replica_message message = {.kind = REPLICA_TAIL_ANSWER,
                                      .as.tail = {.run = RUN, .seen = {epoch, end}}};
    hear(starting, from, &message);
}

/* RPL-11: until then, the replica ignores all other messages. */
TEST(recall, asks_all_and_goes_on_when_they_have_answered)
{
    static struct starting starting;
    starting_begin(&starting);
    CHECK_INT(replica_deadline_ns(&starting.replica), TIMEOUT_NS);

    pass(&starting, 0);
    CHECK_INT(starting.replica.effect_count, 2);
    CHECK_INT(starting.effects[0].message.kind, REPLICA_TAIL);
    CHECK_INT(starting.effects[1].message.kind, REPLICA_TAIL);

    const struct replica_message vote = {.kind = REPLICA_VOTE,
                                         .epoch = epoch_at(3),
                                         .as.candidacy.log = {epoch_at(2), LONGER}};
    hear(&starting, 0, &vote);
    CHECK_INT(starting.replica.effect_count, 0);
    CHECK_INT(starting.replica.promise, epoch_at(2));

    answer(&starting, 0, epoch_at(2), END);
    CHECK(starting.replica.is_asking);
    /* Longer, but from an older epoch and since truncated. */
    answer(&starting, 2, epoch_at(1), LONGER);
    CHECK(!starting.replica.is_asking);
    pass(&starting, TIMEOUT_NS); /* RPL-7 */
    hear(&starting, 0, &vote);
    CHECK_INT(starting.replica.promise, epoch_at(3));
}

/* A partition leaves a node and returns as a new, empty member, while a response to the old member
 * is still in flight. That response must not stop the new member. */
TEST(recall, takes_no_answer_that_an_earlier_stay_asked_for)
{
    static struct starting asker;
    static struct starting other;
    starting_begin(&asker);
    pass(&asker, 0);
    starting_begin(&other);
    const struct replica_envelope envelope = {.from = other.config.voters[0], .run = RUN};
    replica_remember(&other.replica, &envelope.from, (struct quorum_position){epoch_at(3), 0});
    replica_step(&other.replica, &(struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                                         .now_ns = other.now_ns,
                                                         .from = &envelope,
                                                         .message = &asker.effects[0].message});
    const struct replica_message late = other.effects[0].message;

    starting_begin_with(&other, NULL, 2);
    hear(&other, 0, &late);
    hear(&asker, 0, &late);

    CHECK_INT(other.replica.role, REPLICA_FOLLOWER);
    CHECK_INT(asker.replica.role, REPLICA_STOPPED);
}

/* RPL-11: one peer's evidence is enough, whatever the others report. */
TEST(recall, stops_a_replica_that_has_forgotten)
{
    static const struct quorum_position seen[] = {{2, END + 1}, {3, 0}};
    for (size_t index = 0; index < sizeof seen / sizeof seen[0]; index++) {
        static struct starting starting;
        starting_begin(&starting);
        answer(&starting, 0, EPOCH_NONE, 0);
        answer(&starting, 2, epoch_at(seen[index].epoch), seen[index].end);
        CHECK_INT(starting.replica.effect_count, 1);
        CHECK_INT(starting.effects[0].kind, REPLICA_EFFECT_FORGOTTEN);
        CHECK_INT(starting.effects[0].member, 2);
        CHECK_INT(starting.effects[0].offset, seen[index].end);
        CHECK_INT(starting.replica.role, REPLICA_STOPPED);
    }
}

/* RPL-11: the disk was rolled back to before a truncation, so its log is longer than reported. This
 * is detected only if the peer knows the epoch of the last reported batch. */
TEST(recall, finds_a_tail_that_was_cut_since)
{
    for (int32_t known = 0; known < 2; known++) {
        static struct starting starting;
        starting_begin(&starting);
        starting.replica.promise = epoch_at(3);
        starting.replica.promise_durable = epoch_at(3);
        starting.replica.remembered.epoch = epoch_at(3);
        struct replica_message message = {
            .kind = REPLICA_TAIL_ANSWER,
            .as.tail = {.run = RUN,
                        .seen = {epoch_at(3), END - 1},
                        .seen_batch = known == 0 ? EPOCH_NONE : epoch_at(3)}};
        hear(&starting, 0, &message);
        CHECK_INT(starting.replica.role, known == 0 ? REPLICA_FOLLOWER : REPLICA_STOPPED);
    }
}

/* The last reported batch belongs to that leader's epoch or an earlier one. */
TEST(recall, knows_the_last_batch_of_what_it_heard)
{
    static struct starting starting;
    starting_begin(&starting);
    struct replica *replica = &starting.replica;
    epochs_append(&replica->epochs, epoch_at(4), LONGER);

    CHECK_INT(recall_batch(replica, (struct quorum_position){epoch_at(4), END}), epoch_at(2));
    CHECK_INT(recall_batch(replica, (struct quorum_position){epoch_at(4), END + 1}), epoch_at(4));
    CHECK_INT(recall_batch(replica, (struct quorum_position){epoch_at(4), LONGER + 1}),
              epoch_at(4));
    CHECK_INT(recall_batch(replica, (struct quorum_position){epoch_at(2), LONGER}), epoch_at(2));
    CHECK_INT(recall_batch(replica, (struct quorum_position){epoch_at(3), END}), EPOCH_NONE);
}

/* A quorum of responses ends the check after a delay. With no response it never ends. */
TEST(recall, waits_longer_the_fewer_answer)
{
    static struct starting starting;
    starting_begin(&starting);
    pass(&starting, 0);
    answer(&starting, 0, EPOCH_NONE, 0);
    pass(&starting, 3 * TIMEOUT_NS);
    CHECK(starting.replica.is_asking);
    pass(&starting, TIMEOUT_NS);
    CHECK(!starting.replica.is_asking); /* Two of three voters report no loss. */

    starting_begin(&starting);
    for (int times = 0; times < 20; times++) {
        pass(&starting, TIMEOUT_NS);
    }
    CHECK(starting.replica.is_asking);
}

/* A replica remembers the durable state that a peer reported, and returns it on request. */
TEST(recall, is_answered_with_what_was_told)
{
    static struct starting starting;
    starting_begin(&starting);
    answer(&starting, 0, EPOCH_NONE, 0);
    answer(&starting, 2, EPOCH_NONE, 0);

    const struct replica_message append = {
        .kind = REPLICA_APPEND,
        .epoch = epoch_at(4),
        .promise = epoch_at(4),
        .as.batches = {.before = {epoch_at(2), END}, .offset_end = END, .durable = END - 1}};
    hear(&starting, 0, &append);
    const struct replica_message question = {.kind = REPLICA_TAIL, .promise = epoch_at(3)};
    hear(&starting, 0, &question);
    CHECK_INT(starting.replica.effect_count, 1);
    CHECK_INT(starting.effects[0].message.kind, REPLICA_TAIL_ANSWER);
    CHECK_INT(starting.effects[0].message.as.tail.seen.epoch, epoch_at(4));
    CHECK_INT(starting.effects[0].message.as.tail.seen.end, END - 1);
}

/* The voters in a rolled-back disk's configuration may not know about later writes. */
TEST(recall, waits_for_who_leads_now_if_there_are_newer_members)
{
    static struct starting starting;
    starting_begin(&starting);
    pass(&starting, 0);
    struct replica_message newer = {.kind = REPLICA_TAIL_ANSWER,
                                    .config_end = END + 1,
                                    .as.tail = {.run = RUN}};
    hear(&starting, 0, &newer);
    hear(&starting, 2, &newer);
    CHECK(starting.replica.is_asking);

    const struct replica_message append = {.kind = REPLICA_APPEND, .epoch = epoch_at(4)};
    hear(&starting, 0, &append);
    /* It has already responded, so it is not queried again. */
    CHECK_INT(starting.replica.effect_count, 0);
    answer(&starting, 2, EPOCH_NONE, 0);
    CHECK(!starting.replica.is_asking);
}

/* Votes are reserved for the longest log, but only for a while, because that replica may be
 * lost. */
TEST(recall, elects_nobody_for_a_while_who_has_less_than_the_furthest)
{
    static struct starting starting;
    starting_begin(&starting);
    pass(&starting, 0);
    struct replica_message further = {.kind = REPLICA_TAIL_ANSWER,
                                      .as.tail = {.run = RUN, .log = {epoch_at(2), LONGER}}};
    hear(&starting, 0, &further);
    answer(&starting, 2, EPOCH_NONE, 0);
    CHECK(!starting.replica.is_asking);

    const struct replica_message read = {.kind = REPLICA_TAIL, .as.tail.number = 1};
    hear(&starting, 2, &read);
    CHECK_INT(starting.effects[0].message.as.tail.log.end, LONGER);

    struct replica_message vote = {.kind = REPLICA_PREVOTE,
                                   .epoch = epoch_of(3, (struct node_id){3}),
                                   .as.candidacy.log = {epoch_at(2), LONGER - 1}};
    pass(&starting, 2 * TIMEOUT_NS); /* It does not campaign either. */
    CHECK_INT(starting.replica.role, REPLICA_FOLLOWER);
    hear(&starting, 2, &vote);
    CHECK(!starting.effects[0].message.as.ballot.is_granted);
    vote.as.candidacy.log.end = LONGER;
    hear(&starting, 2, &vote);
    CHECK(starting.effects[0].message.as.ballot.is_granted);
    vote.as.candidacy.log.end = END;
    starting.now_ns += 20 * TIMEOUT_NS;
    hear(&starting, 2, &vote);
    CHECK(starting.effects[0].message.as.ballot.is_granted);
}

/* Deliver the startup CONFIG event for @next. With @is_ending, it also lists the previous
 * voters. */
static void learn(struct starting *starting, const struct quorum_config *next, bool is_ending)
{
    replica_step(&starting->replica,
                 &(struct replica_event){.kind = REPLICA_EVENT_CONFIG,
                                         .now_ns = starting->now_ns,
                                         .offset_end = END,
                                         .config = is_ending ? &starting->config : next,
                                         .config_next = is_ending ? next : NULL,
                                         .is_ending = is_ending});
}

/* The removed voter A may have led until now, so it is queried. But it may never respond. */
TEST(recall, asks_who_leaves_and_does_not_need_them)
{
    static struct starting starting;
    for (int32_t count = 1; count <= 2; count++) {
        struct quorum_config next = {
            .rules = {.voter_count = count, .write_quorum = count, .read_quorum = 1}};
        starting_begin(&starting);
        next.voters[0] = starting.config.voters[1];
        next.voters[1] = starting.config.voters[2];
        starting_begin(&starting);
        learn(&starting, &next, true);
        pass(&starting, 0);
        answer(&starting, 2, EPOCH_NONE, 0);
        CHECK(starting.replica.is_asking);
        answer(&starting, 0, epoch_at(2), END + 1);
        CHECK_INT(starting.replica.role, REPLICA_STOPPED);

        starting_begin(&starting);
        learn(&starting, &next, true);
        pass(&starting, 0);
        if (count > 1) {
            answer(&starting, 2, EPOCH_NONE, 0);
        }
        pass(&starting, 3 * TIMEOUT_NS);
        CHECK(starting.replica.is_asking);
        pass(&starting, TIMEOUT_NS);
        CHECK(!starting.replica.is_asking);
        learn(&starting, &next, false);
        CHECK_INT(starting.replica.set.member_count, count);
    }
}

/* The log started with B as its sole voter, but now has other voters, which B must query. */
TEST(recall, asks_those_who_came_after_a_log_of_one)
{
    static struct starting starting;
    starting_begin(&starting);
    struct quorum_config all = starting.config;
    struct quorum_config alone = {.rules = {.voter_count = 1, .write_quorum = 1, .read_quorum = 1},
                                  .voters = {all.voters[1]}};
    starting_begin_with(&starting, &alone, 1);
    learn(&starting, &all, false);
    pass(&starting, 0);
    CHECK(starting.replica.is_asking);

    starting_begin_with(&starting, &alone, 1);
    pass(&starting, 0); /* With no other voters, it campaigns at once. */
    CHECK_INT(starting.replica.role, REPLICA_CANDIDATE);
}

/* Start B as the sole voter of its log, in a cluster with other nodes. */
static void starting_begin_sole(struct starting *starting)
{
    starting_begin(starting);
    static struct quorum_config alone = {
        .rules = {.voter_count = 1, .write_quorum = 1, .read_quorum = 1}};
    alone.voters[0] = starting->config.voters[1];
    starting_begin_with(starting, &alone, 1);
    starting->replica.has_company = true;
    pass(starting, 0);
}

/* The disk may predate a membership change. The current leader then contacts the replica and
 * detects the rollback. */
TEST(recall, listens_where_it_was_the_only_voter)
{
    static struct starting starting;
    starting_begin_sole(&starting);
    pass(&starting, 3 * TIMEOUT_NS);
    CHECK(starting.replica.is_asking);

    const struct replica_message batches = {.kind = REPLICA_APPEND,
                                            .epoch = epoch_at(3),
                                            .promise = epoch_at(3)};
    hear(&starting, 0, &batches);
    CHECK_INT(starting.effects[0].message.kind, REPLICA_TAIL);
    answer(&starting, 0, epoch_at(3), LONGER);
    CHECK_INT(starting.replica.role, REPLICA_STOPPED);
}

TEST(recall, leads_alone_when_nobody_has_spoken)
{
    static struct starting starting;
    starting_begin_sole(&starting);
    pass(&starting, 4 * TIMEOUT_NS);
    CHECK_INT(starting.replica.role, REPLICA_CANDIDATE);

    starting_begin_sole(&starting);
    starting.replica.remembered.epoch = EPOCH_NONE; /* A new log does not wait. */
    pass(&starting, TIMEOUT_NS / 8);
    CHECK_INT(starting.replica.role, REPLICA_CANDIDATE);
}

/* All voters that B knows are gone, and their successors need B's vote. B queries the candidate,
 * and ends the check after the long timeout. */
TEST(recall, asks_who_wants_to_lead_by_newer_members)
{
    static struct starting starting;
    starting_begin(&starting);
    starting.config.voters[0] = (struct quorum_member){.node = {4}, .storage = {{4}}};
    struct replica_message wish = {.kind = REPLICA_PREVOTE,
                                   .epoch = epoch_of(3, (struct node_id){4})};
    pass(&starting, 0);

    hear(&starting, 0, &wish);
    /* A candidate without a newer configuration is not queried. */
    CHECK_INT(starting.replica.effect_count, 0);
    wish.config_end = END + 1;
    hear(&starting, 0, &wish);
    CHECK_INT(starting.replica.effect_count, 1);
    CHECK_INT(starting.effects[0].message.kind, REPLICA_TAIL);

    answer(&starting, 0, EPOCH_NONE, 0);
    CHECK(!starting.replica.has_heard_leader);
    pass(&starting, 11 * TIMEOUT_NS);
    CHECK(starting.replica.is_asking);
    pass(&starting, TIMEOUT_NS);
    CHECK(!starting.replica.is_asking);
}

/* Restarting replicas wait for the longest reported log to become leader. A removed replica never
 * will, so it must report only its commit offset. Otherwise they would wait in vain and then elect
 * a replica that has lost data. */
TEST(recall, is_not_to_wait_for_who_has_left)
{
    const struct replica_message question = {.kind = REPLICA_TAIL, .as.tail.number = RECALL_NUMBER};
    for (int is_asking = 0; is_asking < 2; is_asking++) {
        static struct starting starting;
        starting_begin(&starting);
        pass(&starting, 0);
        const struct quorum_config others = {
            .rules = {.voter_count = 2, .write_quorum = 2, .read_quorum = 1},
            .voters = {starting.config.voters[0], starting.config.voters[2]}};
        if (!is_asking) {
            answer(&starting, 0, EPOCH_NONE, 0);
            answer(&starting, 2, EPOCH_NONE, 0);
        }
        learn(&starting, &others, is_asking);
        CHECK_INT(starting.replica.is_asking, is_asking);

        epochs_append(&starting.replica.epochs, epoch_at(2), LONGER);
        starting.replica.committed = END - 1;
        hear(&starting, 2, &question); /* It may be the only replica with the new configuration. */
        CHECK_INT(starting.effects[0].message.as.tail.log.end, LONGER);
        starting.replica.committed = END;
        hear(&starting, 2, &question);
        CHECK_INT(starting.effects[0].message.as.tail.log.end, END);
        CHECK_INT(starting.effects[0].message.as.tail.log.epoch, epoch_at(2));
    }
}
