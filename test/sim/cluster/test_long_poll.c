/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/test_waits - clients that let a node wait for news for as long as it will.
 *
 * Covers node/service/request.c, and how node/service/fetch.c and node/service/groups.c wait.
 */
#include "lib/case.h"
#include "sim/cluster/group_clients.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

/* Counts what became of questions. */
struct heard {
    uint32_t answered;
    uint32_t refused;
};

static void hear(void *ctx, const struct wire_message *answer)
{
    struct heard *heard = ctx;
    heard->answered++;
    heard->refused += answer->as.outcome.error == PYR_ERR_BUSY;
}

/* Return a question for what is behind the offset 1 of the log that keeps the group, where nothing
 * is: the leader's first batch is before it. */
static struct wire_message fetch(const struct readers *readers, uint8_t level, uint32_t wait_ms)
{
    return (struct wire_message){.kind = WIRE_FETCH,
                                 .shard = readers->shard,
                                 .as.fetch = {.log = readers->log,
                                              .offset = 1,
                                              .bytes_max = 1,
                                              .bytes_min = 1,
                                              .wait_ms = wait_ms,
                                              .level = level}};
}

/* Who waits at the end of a log hears of what is appended at once, and else that there is nothing
 * when it wanted to: also where it was made sure before that this is the end. */
TEST(waits, end_when_they_should)
{
    static struct readers readers;
    struct town *town = town_of(3, 3);
    struct wire_message answer;
    readers_begin(&readers, town, 3, "orders-app");
    CHECK_INT(readers_offset(&readers, 0), -1); /* Now it is known who leads. */
    for (uint8_t level = 0; level < 3; level++) {
        struct wire_message question = fetch(&readers, level, 1000);
        uint64_t begin_ns = town_now_ns(town);
        CHECK(town_ask(town, readers.coordinator, &question, 10 * S, &answer));
        CHECK_INT(answer.as.fetch_answer.error, PYR_OK);
        CHECK_INT(answer.payload.count, 0);
        uint64_t took_ns = town_now_ns(town) - begin_ns;
        CHECK(took_ns >= 1000 * MS && took_ns < 1100 * MS);

        question = fetch(&readers, level, 0);
        begin_ns = town_now_ns(town);
        CHECK(town_ask(town, readers.coordinator, &question, 10 * S, &answer));
        CHECK(town_now_ns(town) - begin_ns < 100 * MS);
    }
    town_destroy(town);
}

/* A node has places for so many requests. A client that asks for news without end, and for weeks
 * each time, must leave some of them to others, and all of them soon after it has gone. */
TEST(waits, leave_room_and_end)
{
    enum { QUESTIONS = REQUESTS_MAX + 1000 };
    static struct readers readers;
    static struct heard heard;
    struct town *town = town_create(&(struct town_options){.nodes = 1,
                                                           .seed = 1,
                                                           .link_ns = MS / 5,
                                                           .answered = hear,
                                                           .ctx = &heard});
    town_start(town, 0);
    town_run(town, 10 * S);
    readers_begin(&readers, town, 1, "orders-app");
    struct wire_message question = fetch(&readers, 0, UINT32_MAX);

    for (uint64_t number = 0; number < QUESTIONS; number++) {
        question.correlation = TOWN_POSTED + number;
        town_post(town, 0, &question);
        town_run(town, number % 500 == 0 ? MS : 0);
    }
    town_run(town, S);
    CHECK(heard.refused >= QUESTIONS / 2 && heard.refused == heard.answered);
    CHECK_INT(readers_offset(&readers, 0), -1); /* Others are served. */

    town_run(town, 70 * S);
    CHECK_INT(heard.answered, QUESTIONS);
    town_destroy(town);
}

/* Who joins a group waits for the others, and no longer than a node will have it. */
TEST(waits, for_a_group_end_too)
{
    static struct readers readers;
    static struct heard heard;
    struct town *town = town_create(&(struct town_options){.nodes = 1,
                                                           .seed = 2,
                                                           .link_ns = MS / 5,
                                                           .answered = hear,
                                                           .ctx = &heard});
    town_start(town, 0);
    town_run(town, 10 * S);
    readers_begin(&readers, town, 1, "orders-app");
    struct wire_group_protocol protocols[1] = {{bytes_of_text("bits"), bytes_of_text("all")}};
    struct wire_message question = {.kind = WIRE_GROUP_JOIN,
                                    .shard = readers.shard,
                                    .as.group_join = {.log = readers.log,
                                                      .group = bytes_of_text("orders-app"),
                                                      .is_new = true,
                                                      .session_ms = GROUP_SESSION_MS_MAX,
                                                      .rebalance_ms = GROUP_REBALANCE_MS_MAX,
                                                      .wait_ms = UINT32_MAX,
                                                      .type = bytes_of_text("consumer"),
                                                      .protocols = protocols,
                                                      .protocol_count = 1}};

    question.as.group_join.member = bytes_of_text("first");
    question.correlation = TOWN_POSTED;
    town_post(town, 0, &question);
    town_run(town, 5 * S);
    CHECK_INT(heard.answered, 1);
    question.as.group_join.member = bytes_of_text("second"); /* The first never joins again. */
    question.correlation = TOWN_POSTED + 1;
    town_post(town, 0, &question);

    town_run(town, 50 * S);
    CHECK_INT(heard.answered, 1);
    town_run(town, 20 * S);
    CHECK_INT(heard.answered, 2);
    town_destroy(town);
}
