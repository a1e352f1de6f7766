/* SPDX-License-Identifier: Apache-2.0 */
/*
 * town/test_haste - topics that are acknowledged from memory, as clients and operators meet them.
 *
 * Covers partition/replica/relaxed_ack.c.
 */
#include <string.h>

#include "lib/case.h"
#include "metadata/records.h"
#include "node/internal.h"
#include "partition/shard/shard.h"
#include "sim/cluster/client.h"

#define MS UINT64_C(1000000)
#define S  (1000 * MS)

enum { NODES = 3 };

struct hasty {
    struct town *town;
    struct log_id log;
    int32_t leader;
    int32_t second;
    int32_t third;
};

/* Begin a town with a topic of @policy, whose syncs may be put off for longer than an election. */
static struct hasty hasty_of(uint64_t seed, enum partition_policy policy)
{
    struct hasty hasty = {.town = town_of(NODES, seed)};
    struct wire_message question = {
        .kind = WIRE_TOPIC_CREATE,
        .as.topic_create = {.request = {{1}},
                            .name = ask_text(ASK_TOPIC),
                            .partition_count = 1,
                            .settings = {.sync = (uint8_t)policy, .sync_interval_ms = 4000},
                            .timeout_ms = 5000}};
    CHECK_INT(ask_topic(hasty.town, NODES, &question), PYR_OK);
    town_run(hasty.town, 10 * S);
    CHECK(ask_partition(hasty.town, 0, ASK_TOPIC, &hasty.log, &hasty.leader));
    hasty.second = (hasty.leader + 1) % NODES;
    hasty.third = (hasty.leader + 2) % NODES;
    return hasty;
}

/* Return the copy that node @number has. */
static const struct partition *partition_of(const struct hasty *hasty, int32_t number)
{
    uint32_t index = ASK_SHARD % town_stations(hasty->town, number);
    return shard_partition_find(town_station(hasty->town, number, index)->shard, ASK_TOPIC "-0");
}

/* Append @value at whoever leads within twenty seconds; return whether somebody does. */
static bool appends(struct hasty *hasty, const char *value)
{
    for (int32_t tries = 0; tries < 200; tries++) {
        int32_t number = tries % NODES;
        if (town_is_up(hasty->town, number) &&
            ask_produce(hasty->town, number, &hasty->log, value).error == PYR_OK) {
            return true;
        }
        town_run(hasty->town, 100 * MS);
    }
    return false;
}

/* Append "a" so that only the memories of the leader and the second have it. */
static void append_to_two(struct hasty *hasty)
{
    town_cut(hasty->town, hasty->leader, hasty->third, true);
    struct wire_produce_answer receipt = ask_produce(hasty->town, hasty->leader, &hasty->log, "a");
    CHECK_INT(receipt.error, PYR_OK);
    CHECK_INT(receipt.copies_memory, 2);
    CHECK_INT(receipt.copies_durable, 0);
}

static void check_reads(struct hasty *hasty, const char *wanted)
{
    char text[64];
    town_run(hasty->town, 5 * S);
    ask_read(hasty->town, hasty->third, &hasty->log, text);
    CHECK_TEXT(text, wanted);
    town_destroy(hasty->town);
}

TEST(haste, answers_before_any_sync_and_lets_a_reader_wait_for_it)
{
    struct hasty hasty = hasty_of(1, PARTITION_POLICY_BATCH);
    struct wire_produce_answer receipt = ask_produce(hasty.town, hasty.leader, &hasty.log, "a");
    CHECK_INT(receipt.error, PYR_OK);
    CHECK(receipt.copies_memory >= 2);
    CHECK_INT(receipt.copies_durable, 0);

    struct wire_message answer;
    struct wire_message fetch = {.kind = WIRE_FETCH,
                                 .shard = ASK_SHARD,
                                 .as.fetch = {.log = hasty.log, .bytes_max = 65536}};
    CHECK(town_ask(hasty.town, hasty.leader, &fetch, S, &answer));
    CHECK(answer.as.fetch_answer.offset_committed < receipt.offset_end);
    fetch.as.fetch.level = WIRE_LEVEL_LEADER;
    CHECK(town_ask(hasty.town, hasty.leader, &fetch, 100 * MS, &answer));
    CHECK_INT(answer.as.fetch_answer.offset_committed, receipt.offset_end);
    town_destroy(hasty.town);
}

/* The policy changes on disks that take long for a checkpoint. HST-1 */
TEST(haste, begins_once_a_start_would_know_of_it)
{
    struct hasty hasty = hasty_of(5, PARTITION_POLICY_ALWAYS);
    struct wire_message alter = {
        .kind = WIRE_TOPIC_ALTER,
        .as.topic_alter = {.request = {{2}},
                           .settings = {.sync = PARTITION_POLICY_BATCH, .sync_interval_ms = 20},
                           .timeout_ms = 5000}};
    const struct topic_id topic = cluster_log_topic(&hasty.log, &(int32_t){0});
    memcpy(alter.as.topic_alter.topic.value, topic.value, sizeof topic.value);
    for (int32_t number = 0; number < NODES; number++) {
        town_slow_disk(hasty.town, number, 100 * MS);
    }
    CHECK_INT(ask_topic(hasty.town, NODES, &alter), PYR_OK);
    while (partition_of(&hasty, hasty.leader)->options.policy == PARTITION_POLICY_ALWAYS ||
           partition_of(&hasty, hasty.second)->options.policy == PARTITION_POLICY_ALWAYS) {
        town_run(hasty.town, MS);
    }
    CHECK(!partition_of(&hasty, hasty.leader)->haste.is_saved);
    CHECK(ask_produce(hasty.town, hasty.leader, &hasty.log, "a").copies_durable >= 2 ||
          partition_of(&hasty, hasty.leader)->haste.is_saved);

    town_run(hasty.town, 10 * S);
    CHECK_INT(ask_produce(hasty.town, hasty.leader, &hasty.log, "b").copies_durable, 0);
    check_reads(&hasty, "ab");
}

/* The second has lost it and the third never had it: these two must not elect each other. */
TEST(haste, waits_for_the_one_that_still_has_it)
{
    struct hasty hasty = hasty_of(2, PARTITION_POLICY_BATCH);
    append_to_two(&hasty);
    town_crash(hasty.town, hasty.second);
    town_pause(hasty.town, hasty.leader, true);
    town_start(hasty.town, hasty.second);
    town_run(hasty.town, 40 * S);
    CHECK_INT(ask_produce(hasty.town, hasty.second, &hasty.log, "x").error, PYR_ERR_NOT_LEADER);
    CHECK_INT(ask_produce(hasty.town, hasty.third, &hasty.log, "x").error, PYR_ERR_NOT_LEADER);

    town_cut(hasty.town, hasty.leader, hasty.third, false);
    town_pause(hasty.town, hasty.leader, false);
    CHECK(appends(&hasty, "b"));
    check_reads(&hasty, "ab");
}

TEST(haste, goes_on_without_what_all_have_lost_once_all_are_there)
{
    struct hasty hasty = hasty_of(3, PARTITION_POLICY_OS);
    append_to_two(&hasty);
    for (int32_t number = 0; number < NODES; number++) {
        town_crash(hasty.town, number);
    }
    town_cut(hasty.town, hasty.leader, hasty.third, false);
    town_start(hasty.town, hasty.leader);
    town_start(hasty.town, hasty.third);
    CHECK(!appends(&hasty, "x"));

    town_start(hasty.town, hasty.second);
    CHECK(appends(&hasty, "b"));
    check_reads(&hasty, "b");
}

/* HST-2 */
TEST(haste, loses_nothing_and_waits_for_nobody_after_an_orderly_stop)
{
    struct hasty hasty = hasty_of(4, PARTITION_POLICY_BATCH);
    append_to_two(&hasty);
    town_crash(hasty.town, hasty.leader);
    town_stop(hasty.town, hasty.second);
    town_stop(hasty.town, hasty.third);
    town_run(hasty.town, 20 * S);
    CHECK(!town_is_up(hasty.town, hasty.second));
    CHECK(!town_is_up(hasty.town, hasty.third));

    town_start(hasty.town, hasty.second);
    town_start(hasty.town, hasty.third);
    CHECK(appends(&hasty, "b"));
    check_reads(&hasty, "ab");
}

/* Append a record of producer 1 with @sequence, if the log ends at @expected_end. */
static struct wire_produce_answer append_if(struct hasty *hasty,
                                            int32_t sequence,
                                            int64_t expected_end)
{
    struct batch_stamp stamp = BATCH_STAMP_NONE;
    stamp.producer_id = 1;
    stamp.producer_epoch = 0;
    stamp.base_sequence = sequence;
    return ask_produce_as(hasty->town, hasty->leader, &hasty->log, "a", &stamp, expected_end);
}

/* Both are PYR_ERR_CONDITION. After the one a producer goes on, after the other it begins anew. */
TEST(haste, tells_a_refusal_by_an_end_and_a_hole_by_none)
{
    struct hasty hasty = hasty_of(6, PARTITION_POLICY_BATCH);
    struct wire_produce_answer first = append_if(&hasty, 0, -1);
    CHECK_INT(first.error, PYR_OK);
    town_run(hasty.town, S);

    struct wire_produce_answer refusal = append_if(&hasty, 1, first.offset);
    CHECK_INT(refusal.error, PYR_ERR_CONDITION);
    CHECK(refusal.offset_end >= first.offset_end);
    struct wire_produce_answer hole = append_if(&hasty, 3, first.offset_end);
    CHECK_INT(hole.error, PYR_ERR_CONDITION);
    CHECK_INT(hole.offset_end, -1);
    CHECK_INT(append_if(&hasty, 2, first.offset_end).error, PYR_OK);
    check_reads(&hasty, "aa");
}

/* Who was told that records are gone must not read them, though the order is in memory at first. */
TEST(haste, answers_a_trim_once_the_log_begins_there)
{
    struct hasty hasty = hasty_of(7, PARTITION_POLICY_BATCH);
    int64_t end = ask_produce(hasty.town, hasty.leader, &hasty.log, "a").offset_end;
    town_run(hasty.town, S);
    struct wire_message answer;
    struct wire_message trim = {
        .kind = WIRE_LOG_TRIM,
        .shard = ASK_SHARD,
        .as.log_trim = {.log = hasty.log, .offset = end, .timeout_ms = 5000}};
    CHECK(town_ask(hasty.town, hasty.leader, &trim, 6 * S, &answer));
    CHECK_INT(answer.as.log_answer.error, PYR_OK);
    CHECK_INT(partition_of(&hasty, hasty.leader)->offset_start, end);
    town_destroy(hasty.town);
}

/* What only the leader holds was acknowledged to nobody: no read waits for it. */
TEST(haste, lets_no_reader_wait_for_what_nobody_was_told)
{
    struct hasty hasty = hasty_of(8, PARTITION_POLICY_BATCH);
    town_cut(hasty.town, hasty.leader, hasty.second, true);
    town_cut(hasty.town, hasty.leader, hasty.third, true);
    ask_post(hasty.town, hasty.leader, &hasty.log, "a");
    town_run(hasty.town, MS);
    const struct partition *partition = partition_of(&hasty, hasty.leader);
    CHECK(partition->offset_end > partition->offset_committed);

    struct wire_message answer;
    struct wire_message fetch = {
        .kind = WIRE_FETCH,
        .shard = ASK_SHARD,
        .as.fetch = {.log = hasty.log, .bytes_max = 65536, .level = WIRE_LEVEL_LEADER}};
    CHECK(town_ask(hasty.town, hasty.leader, &fetch, 10 * MS, &answer));
    CHECK_INT(answer.as.fetch_answer.error, PYR_OK);
    town_destroy(hasty.town);
}
