/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of replication/recovering.c: one of A, B, C restarts after acknowledging unsynced writes
 * (RPL-12).
 */
#include "lib/case.h"
#include "quorum/commit.h"
#include "quorum/epoch.h"
#include "replication/consensus.h"

#define TIMEOUT_NS UINT64_C(1000)

enum { A, B, C, END = 10, EPOCH = 2 * EPOCH_NODES + A + 1, LATER = 3 * EPOCH_NODES + C + 1 };

/* The replica under test. A led the last epoch in its log. */
struct one {
    struct quorum_config config;
    struct epoch_row rows[8];
    struct replica_effect effects[REPLICA_EFFECTS_MAX];
    struct replica_progress progress[3];
    struct replica replica;
    uint64_t now_ns;
};

static struct one one;

static void step(struct replica_event event)
{
    event.now_ns = one.now_ns;
    replica_step(&one.replica, &event);
}

static void begin(int32_t self, bool is_suspect)
{
    memset(&one, 0, sizeof one);
    one.config.rules = (struct quorum_rules){.voter_count = 3, .write_quorum = 2, .read_quorum = 2};
    for (int32_t index = A; index <= C; index++) {
        one.config.voters[index] =
            (struct quorum_member){.node = {index + 1}, .storage = {{(uint8_t)(index + 1)}}};
    }
    struct replica_start start = {.self = {.from = one.config.voters[self], .run = 1},
                                  .promise = EPOCH,
                                  .is_suspect = is_suspect,
                                  .epochs = {.rows = one.rows, .count_max = 8},
                                  .config = &one.config,
                                  .timeout_ns = TIMEOUT_NS,
                                  .seed = 1,
                                  .now_ns = TIMEOUT_NS,
                                  .effects = one.effects,
                                  .progress = one.progress,
                                  .progress_max = 3};
    epochs_append(&start.epochs, EPOCH, END);
    replica_init(&one.replica, &start);
    one.now_ns = 4 * TIMEOUT_NS;
}

/* Deliver @message from @from. Returns the last message sent in reaction, or one of kind NONE. */
static struct replica_message hear(int32_t from, struct replica_message message)
{
    const struct replica_envelope envelope = {.from = one.config.voters[from], .run = 2};
    struct replica_message sent = {.kind = REPLICA_MESSAGE_NONE};
    step((struct replica_event){.kind = REPLICA_EVENT_MESSAGE,
                                .from = &envelope,
                                .message = &message});
    for (uint32_t index = 0; index < one.replica.effect_count; index++) {
        sent = one.effects[index].kind == REPLICA_EFFECT_SEND ? one.effects[index].message : sent;
    }
    return sent;
}

/* Deliver a response from @from with the log end @end and the upper bound @reach. */
static void answer(int32_t from, int64_t end, int64_t reach)
{
    (void)hear(from, (struct replica_message){.kind = REPLICA_TAIL_ANSWER,
                                              .as.tail = {.run = one.replica.mark,
                                                          .log = {EPOCH, end},
                                                          .reach = {EPOCH, reach}}});
}

static struct replica_tail ask(uint64_t number)
{
    return hear(C, (struct replica_message){.kind = REPLICA_TAIL, .as.tail.number = number})
        .as.tail;
}

/* Return whether the replica would vote for C if C's log ended at @end in @epoch. */
static bool elects(int32_t epoch, int64_t end)
{
    const struct replica_message prevote = {.kind = REPLICA_PREVOTE,
                                            .epoch = LATER + EPOCH_NODES,
                                            .as.candidacy.log = {epoch, end}};
    return hear(C, prevote).as.ballot.is_granted;
}

/* Deliver an APPEND from the leader of @epoch that covers @before to @end. */
static void append(int32_t epoch, struct quorum_position before, int64_t end)
{
    (void)hear(epoch_node(epoch).value - 1,
               (struct replica_message){
                   .kind = REPLICA_APPEND,
                   .epoch = epoch,
                   .promise = epoch,
                   .as.batches = {.before = before, .epoch = epoch, .offset_end = end}});
}

/* Allow relaxed acknowledgement of the whole log, and return the offset that is acknowledged. */
static int64_t held(void)
{
    step((struct replica_event){.kind = REPLICA_EVENT_HELD,
                                .offset_end = one.replica.epochs.offset_end});
    return one.replica.effect_count > 0 ? one.effects[0].message.as.answer.held : 0;
}

TEST(suspect, elects_nobody_who_may_have_less_than_it_had)
{
    begin(B, false);
    CHECK(elects(EPOCH, END));

    begin(B, true);
    CHECK(!elects(EPOCH, END + 1000));
    CHECK(elects(LATER, END)); /* That epoch's leader was elected without this replica. */
    step((struct replica_event){.kind = REPLICA_EVENT_TIME});
    CHECK_INT(one.replica.role, REPLICA_FOLLOWER);
    CHECK_INT(one.replica.effect_count, 1);
    CHECK_INT(one.effects[0].message.kind, REPLICA_TAIL);
    CHECK_INT(one.effects[0].member, A);
}

TEST(suspect, goes_by_the_word_of_who_led_and_of_nobody_else)
{
    begin(B, true);
    answer(C, END, END);
    CHECK(!elects(EPOCH, END + 5));

    answer(A, END, END + 5);
    CHECK(!elects(EPOCH, END + 4));
    CHECK(elects(EPOCH, END + 5));
    CHECK_INT(ask(1).log.end, QUORUM_END_UNKNOWN);

    append(EPOCH, (struct quorum_position){EPOCH, END}, END + 5);
    CHECK(!replica_is_suspect(&one.replica));
    CHECK_INT(ask(1).log.end, END + 5);
}

/* The voter with the longest log may crash too, which lowers the bound. */
TEST(suspect, asks_all_if_it_led_and_again_until_it_has_that_much)
{
    begin(A, true);
    answer(C, END, END);
    CHECK_INT(replica_awaited(&one.replica), 1 << B);
    CHECK_INT(replica_unheard(&one.replica), 1 << B);
    CHECK(ask(RECALL_NUMBER).reach.end > END + 1000);

    answer(B, END + 5, INT64_MAX);
    CHECK_INT(ask(RECALL_NUMBER).reach.end, END + 5);
    CHECK_INT(replica_awaited(&one.replica), 1 << B | 1 << C);
    CHECK_INT(replica_unheard(&one.replica), 0);

    answer(B, END - 1, INT64_MAX);
    answer(C, END, END);
    CHECK(!replica_is_suspect(&one.replica));
    CHECK(elects(EPOCH, END));
}

/* An older version reports no bound, and never acknowledged unsynced writes. */
TEST(suspect, is_cleared_by_a_leader_that_knows_of_no_such_thing)
{
    begin(B, true);
    (void)hear(
        A, (struct replica_message){.kind = REPLICA_TAIL_ANSWER,
                                    .as.tail = {.run = one.replica.mark, .log = {EPOCH, END + 5}}});
    CHECK(elects(EPOCH, END));
}

/* The remaining voters may have more, and must still respond. */
TEST(suspect, waits_only_for_those_whom_an_operator_has_not_given_up)
{
    const struct node_id led = {A + 1};
    const struct node_id other = {C + 1};
    int64_t missing = -1;
    begin(B, true);
    CHECK_INT(replica_bury(&one.replica, &(struct replica_order){&other, 1, 0}, one.now_ns,
                           &missing, NULL),
              PYR_ERR_CONDITION);
    CHECK_INT(
        replica_bury(&one.replica, &(struct replica_order){&led, 1, 0}, one.now_ns, &missing, NULL),
        PYR_OK);
    /* Two voters are a quorum, so none is excluded. */
    CHECK_INT(one.replica.set.halves[0].voter_count, 3);
    CHECK_INT(replica_awaited(&one.replica), 1 << C);

    answer(C, END + 5, END + 5);
    CHECK(!elects(EPOCH, END + 4));
    CHECK(elects(EPOCH, END + 5));
}

TEST(suspect, asks_on_when_it_was_handed_over_to_in_vain)
{
    begin(B, true);
    append(EPOCH, (struct quorum_position){EPOCH, END}, END + 1);
    (void)hear(A, (struct replica_message){.kind = REPLICA_HAND_OVER, .epoch = EPOCH});
    CHECK_INT(one.replica.role, REPLICA_CANDIDATE);

    one.now_ns += 4 * TIMEOUT_NS;
    step((struct replica_event){.kind = REPLICA_EVENT_TIME});

    CHECK_INT(one.replica.role, REPLICA_FOLLOWER);
    CHECK_INT(one.effects[one.replica.effect_count - 1].message.kind, REPLICA_TAIL);
}

TEST(suspect, tells_from_memory_only_in_an_epoch_that_a_start_would_find)
{
    begin(B, false);
    append(LATER, (struct quorum_position){EPOCH, END}, END + 1);
    append(LATER, (struct quorum_position){LATER, END + 1}, END + 3);
    step((struct replica_event){.kind = REPLICA_EVENT_DURABLE, .epoch = LATER, .offset_end = END});
    CHECK_INT(held(), 0);

    step((struct replica_event){.kind = REPLICA_EVENT_DURABLE,
                                .epoch = LATER,
                                .offset_end = END + 1});
    CHECK_INT(one.effects[0].message.as.answer.durable, END + 1);
    CHECK_INT(one.effects[0].message.as.answer.held, END + 3);
    append(LATER, (struct quorum_position){LATER, END + 3}, END + 4);
    CHECK_INT(held(), END + 4);
}
