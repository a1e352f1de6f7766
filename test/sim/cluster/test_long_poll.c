/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of long-polling requests, including ones that ask for the longest possible wait.
 *
 * Covers node/service/request.c, and the waiting in node/service/fetch.c and node/service/groups.c.
 */
#include "lib/case.h"
#include "sim/cluster/group_clients.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

/* Response counters. */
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

/* Return a fetch at offset 1 of the group's log. That is the log end, since it holds only the
 * leader's first batch. */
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

/* At every consistency level, a fetch at the log end returns empty after its requested wait. */
TEST(waits, end_after_the_requested_time)
{
    static struct readers readers;
    struct town *town = town_of(3, 3);
    struct wire_message answer;
    readers_begin(&readers, town, 3, "orders-app");
    CHECK_INT(readers_offset(&readers, 0), -1); /* Also finds the leader. */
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

/* A node has a limited number of request slots. A client that floods it with very long polls must
 * leave slots for others, and all its polls must time out soon. */
TEST(waits, leave_slots_free_and_time_out)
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
    CHECK_INT(readers_offset(&readers, 0), -1); /* Other requests are still served. */

    town_run(town, 70 * S);
    CHECK_INT(heard.answered, QUESTIONS);
    town_destroy(town);
}

/* A join waits for the other members, but no longer than the node's limit. */
TEST(waits, for_a_join_are_capped)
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
    question.as.group_join.member = bytes_of_text("second"); /* The first never rejoins. */
    question.correlation = TOWN_POSTED + 1;
    town_post(town, 0, &question);

    town_run(town, 50 * S);
    CHECK_INT(heard.answered, 1);
    town_run(town, 20 * S);
    CHECK_INT(heard.answered, 2);
    town_destroy(town);
}
