/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests assign/assignors.c: each partition gets one owner, loads are balanced, and sticky
 * assignments move little.
 */
#include <stdio.h>

#include "assign/assignors.h"
#include "base/prng.h"
#include "lib/case.h"

enum { TOPICS = 3, MEMBERS = 5, PARTITIONS = 30, TEXT_BYTES = 256 };

/* An assignor's input and its storage. */
struct table {
    struct assign assign;
    struct assign_topic topics[TOPICS];
    struct assign_member members[MEMBERS];
    bool subscribes[MEMBERS][TOPICS];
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
        table->members[member].subscribes = table->subscribes[member];
        memset(table->subscribes[member], 1, topics);
    }
    memset(table->owners, 0xff, sizeof table->owners);
}

/* Format the assignment: one character per partition for its owner, with a space between topics. */
static const char *format_owners(const struct table *table, char *ret_text)
{
    size_t count = 0;
    for (uint32_t topic = 0; topic < table->assign.topic_count; topic++) {
        const struct assign_topic *one = &table->topics[topic];
        for (uint32_t index = one->first; index < one->first + one->count; index++) {
            uint32_t owner = table->owners[index];
            ret_text[count++] = (char)(owner == ASSIGN_UNOWNED ? '-' : "ABCDE"[owner]);
        }
        ret_text[count++] = topic + 1 < table->assign.topic_count ? ' ' : '\0';
    }
    return ret_text;
}

/* The expected values come from Kafka's documentation. A group may mix both kinds of client. */
TEST(assign, matches_kafka_assignors)
{
    static const uint32_t counts[] = {3, 3};
    static const uint32_t seven[] = {7};
    static struct table table;
    char text[TEXT_BYTES];

    table_of(&table, counts, 2, 2);
    assign_range(&table.assign);
    CHECK_TEXT(format_owners(&table, text), "AAB AAB");
    assign_round_robin(&table.assign);
    CHECK_TEXT(format_owners(&table, text), "ABA BAB");
    table_of(&table, seven, 1, 3);
    assign_range(&table.assign);
    CHECK_TEXT(format_owners(&table, text), "AAABBCC");
    table_of(&table, counts, 2, 3);
    table.subscribes[1][0] = false;
    table.subscribes[2][1] = false;
    assign_round_robin(&table.assign);
    CHECK_TEXT(format_owners(&table, text), "ACA BAB");
}

/* A new member gets its share, an unsubscribed member is replaced, and nothing else moves. */
TEST(assign, sticky_minimizes_movement)
{
    static const uint32_t counts[] = {6};
    static struct table table;
    char text[TEXT_BYTES];

    table_of(&table, counts, 1, 2);
    assign_sticky(&table.assign);
    CHECK_TEXT(format_owners(&table, text), "ABABAB");
    table.assign.member_count = 3;
    table.members[2].subscribes = table.subscribes[0];
    assign_sticky(&table.assign);
    CHECK_TEXT(format_owners(&table, text), "ABABCC");
    table.subscribes[1][0] = false;
    assign_sticky(&table.assign);
    CHECK_TEXT(format_owners(&table, text), "AAACCC");
}

/* Check ASG-1 and, if @is_even, that loads differ by at most one. */
static void check_assignment(const struct table *table, bool is_even)
{
    uint32_t loads[MEMBERS] = {0};
    uint32_t least = PARTITIONS;
    uint32_t most = 0;
    for (uint32_t topic = 0; topic < table->assign.topic_count; topic++) {
        const struct assign_topic *one = &table->topics[topic];
        uint32_t readers = 0;
        for (uint32_t member = 0; member < table->assign.member_count; member++) {
            readers += table->subscribes[member][topic];
        }
        for (uint32_t index = one->first; index < one->first + one->count; index++) {
            uint32_t owner = table->owners[index];
            CHECK((owner == ASSIGN_UNOWNED) == (readers == 0));
            CHECK(owner == ASSIGN_UNOWNED || table->subscribes[owner][topic]);
            loads[owner % MEMBERS] += owner != ASSIGN_UNOWNED;
        }
    }
    for (uint32_t member = 0; member < table->assign.member_count; member++) {
        least = loads[member] < least ? loads[member] : least;
        most = loads[member] > most ? loads[member] : most;
    }
    CHECK(!is_even || most <= least + 1);
}

/* Random subscriptions and previous owners. */
TEST(assign, gives_each_partition_one_owner)
{
    static void (*const assignors[])(struct assign *assign) = {assign_range, assign_round_robin,
                                                               assign_sticky};
    static struct table table;
    for (uint64_t seed = 0; seed < case_scale(2000); seed++) {
        struct prng prng = prng_of(case_seed(seed), 0);
        uint32_t counts[TOPICS];
        for (uint32_t topic = 0; topic < TOPICS; topic++) {
            counts[topic] = (uint32_t)prng_below(&prng, PARTITIONS / TOPICS + 1);
        }
        table_of(&table, counts, TOPICS, (uint32_t)prng_between(&prng, 1, MEMBERS));
        bool is_alike = prng_below(&prng, 2) == 0;
        for (uint32_t cell = 0; cell < MEMBERS * TOPICS && !is_alike; cell++) {
            table.subscribes[cell / TOPICS][cell % TOPICS] = prng_below(&prng, 3) > 0;
        }
        for (uint32_t index = 0; index < table.assign.partition_count; index++) {
            table.owners[index] = (uint32_t)prng_below(&prng, table.assign.member_count);
        }
        for (size_t way = 0; way < 3; way++) {
            assignors[way](&table.assign);
            check_assignment(&table, is_alike && way > 0);
        }
    }
}
