/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests client/consumer/assignors.c: each partition gets one owner, loads are balanced, and sticky
 * assignments move little.
 */
#include <stdio.h>

#include "base/prng.h"
#include "client/consumer/assignors.h"
#include "lib/case.h"

enum { TOPICS = 3, MEMBERS = 5, PARTITIONS = 30, TEXT_BYTES = 256 };

/* An assignor's input and its storage. */
struct table {
    struct assign assign;
    struct assign_topic topics[TOPICS];
    struct assign_member members[MEMBERS];
    bool reads[MEMBERS][TOPICS];
    uint32_t owners[PARTITIONS];
};

/* Fill @table with topics of @counts partitions, to which all @members subscribe. */
static void table_of(struct table *table, const uint32_t *counts, uint32_t topics, uint32_t members)
{
    *table = (struct table){.assign = {.topics = table->topics,
                                       .topic_count = topics,
                                       .members = table->members,
                                       .member_count = members,
                                       .owners = table->owners}};
    for (uint32_t topic = 0; topic < topics; topic++) {
        table->topics[topic] =
            (struct assign_topic){.first = table->assign.partition_count, .count = counts[topic]};
        table->assign.partition_count += counts[topic];
    }
    CHECK(table->assign.partition_count <= PARTITIONS);
    for (uint32_t member = 0; member < members; member++) {
        table->members[member].reads = table->reads[member];
        memset(table->reads[member], 1, topics);
    }
    memset(table->owners, 0xff, sizeof table->owners);
}

/* Format the assignment: one character per partition for its owner, with a space between topics. */
static const char *told(const struct table *table, char *ret_text)
{
    size_t count = 0;
    for (uint32_t topic = 0; topic < table->assign.topic_count; topic++) {
        const struct assign_topic *one = &table->topics[topic];
        for (uint32_t index = one->first; index < one->first + one->count; index++) {
            uint32_t owner = table->owners[index];
            ret_text[count++] = (char)(owner == ASSIGN_NOBODY ? '-' : "ABCDE"[owner]);
        }
        ret_text[count++] = topic + 1 < table->assign.topic_count ? ' ' : '\0';
    }
    return ret_text;
}

/* The expected values come from Kafka's documentation. A group may mix both kinds of client. */
TEST(assign, shares_out_as_kafkas_clients_do)
{
    static const uint32_t counts[] = {3, 3};
    static const uint32_t seven[] = {7};
    static struct table table;
    char text[TEXT_BYTES];

    table_of(&table, counts, 2, 2);
    assign_range(&table.assign);
    CHECK_TEXT(told(&table, text), "AAB AAB");
    assign_round_robin(&table.assign);
    CHECK_TEXT(told(&table, text), "ABA BAB");
    table_of(&table, seven, 1, 3);
    assign_range(&table.assign);
    CHECK_TEXT(told(&table, text), "AAABBCC");
    table_of(&table, counts, 2, 3);
    table.reads[1][0] = false;
    table.reads[2][1] = false;
    assign_round_robin(&table.assign);
    CHECK_TEXT(told(&table, text), "ACA BAB");
}

/* A new member gets its share, an unsubscribed member is replaced, and nothing else moves. */
TEST(assign, moves_no_more_than_it_must)
{
    static const uint32_t counts[] = {6};
    static struct table table;
    char text[TEXT_BYTES];

    table_of(&table, counts, 1, 2);
    assign_sticky(&table.assign);
    CHECK_TEXT(told(&table, text), "ABABAB");
    table.assign.member_count = 3;
    table.members[2].reads = table.reads[0];
    assign_sticky(&table.assign);
    CHECK_TEXT(told(&table, text), "CCABAB");
    table.reads[1][0] = false;
    assign_sticky(&table.assign);
    CHECK_TEXT(told(&table, text), "CCAAAC");
}

/* Check ASG-1 and, if @is_even, that loads differ by at most one. */
static void check_shares(const struct table *table, bool is_even)
{
    uint32_t loads[MEMBERS] = {0};
    uint32_t least = PARTITIONS;
    uint32_t most = 0;
    for (uint32_t topic = 0; topic < table->assign.topic_count; topic++) {
        const struct assign_topic *one = &table->topics[topic];
        uint32_t readers = 0;
        for (uint32_t member = 0; member < table->assign.member_count; member++) {
            readers += table->reads[member][topic];
        }
        for (uint32_t index = one->first; index < one->first + one->count; index++) {
            uint32_t owner = table->owners[index];
            CHECK((owner == ASSIGN_NOBODY) == (readers == 0));
            CHECK(owner == ASSIGN_NOBODY || table->reads[owner][topic]);
            loads[owner % MEMBERS] += owner != ASSIGN_NOBODY;
        }
    }
    for (uint32_t member = 0; member < table->assign.member_count; member++) {
        least = loads[member] < least ? loads[member] : least;
        most = loads[member] > most ? loads[member] : most;
    }
    CHECK(!is_even || most <= least + 1);
}

/* Random subscriptions and previous owners. */
TEST(assign, gives_each_partition_to_one)
{
    static void (*const ways[])(struct assign * assign) = {assign_range, assign_round_robin,
                                                           assign_sticky};
    static struct table table;
    for (uint64_t seed = 0; seed < case_scale(2000); seed++) {
        struct prng prng = prng_of(seed, 0);
        uint32_t counts[TOPICS];
        for (uint32_t topic = 0; topic < TOPICS; topic++) {
            counts[topic] = (uint32_t)prng_below(&prng, PARTITIONS / TOPICS + 1);
        }
        table_of(&table, counts, TOPICS, (uint32_t)prng_between(&prng, 1, MEMBERS));
        bool is_alike = prng_below(&prng, 2) == 0;
        for (uint32_t cell = 0; cell < MEMBERS * TOPICS && !is_alike; cell++) {
            table.reads[cell / TOPICS][cell % TOPICS] = prng_below(&prng, 3) > 0;
        }
        for (uint32_t index = 0; index < table.assign.partition_count; index++) {
            table.owners[index] = (uint32_t)prng_below(&prng, table.assign.member_count);
        }
        for (size_t way = 0; way < 3; way++) {
            ways[way](&table.assign);
            check_shares(&table, is_alike && way > 0);
        }
    }
}
