/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests derived defaults and cross-key validation.
 */
#include <stdio.h>

#include "config/config_case.h"
#include "config/override.h"
#include "config/validate.h"
#include "lib/case.h"

static struct config_case one;

static void parse_and_validate(const char *text)
{
    config_case_init(&one);
    config_case_read(&one, text);
    CHECK_INT(one.problems.count, 0);
    config_validate(&one.target, &one.problems);
}

/* CFG-6. */
TEST(config_validate, defaults_quorums_to_a_majority)
{
    for (int64_t replicas = 1; replicas <= REPLICATION_FACTOR_MAX; replicas++) {
        config_case_init(&one);
        one.loaded.config.topic.replication_factor = replicas;
        config_validate(&one.target, &one.problems);

        config_case_check(&one, nullptr);
        CHECK_INT(one.loaded.config.topic.write_quorum, replicas / 2 + 1);
        CHECK_INT(one.loaded.config.topic.read_quorum, replicas / 2 + 1);
    }
}

TEST(config_validate, defaults_to_one_replica_per_node_up_to_three)
{
    static const struct {
        const char *nodes;
        int64_t replicas;
    } rows[] = {{"", 1}, {"4", 1}, {"1,2", 2}, {"1,2,3", 3}, {"1,2,3,4,5", 3}};

    for (size_t index = 0; index < sizeof rows / sizeof *rows; index++) {
        char assignment[64];
        (void)snprintf(assignment, sizeof assignment, "node.cluster_nodes=%s", rows[index].nodes);
        config_case_init(&one);
        config_override(&one.target, assignment, &one.problems);
        config_validate(&one.target, &one.problems);

        config_case_check(&one, nullptr);
        CHECK_INT(one.loaded.config.topic.replication_factor, rows[index].replicas);
    }
}

TEST(config_validate, requires_a_minimum_of_at_most_the_maximum)
{
    parse_and_validate(
        "{\"groups\": {\"classic_session_ms_min\": 9000, \"classic_session_ms_max\": 9000}}");
    CHECK_INT(one.problems.count, 0);
    parse_and_validate(
        "{\"groups\": {\"classic_session_ms_min\": 9001, \"classic_session_ms_max\": 9000}}");
    CHECK_INT(one.problems.count, 1);
}

/* CFG-6, for every combination of N, W and R. */
TEST(config_validate, requires_quorums_of_at_most_all_replicas)
{
    for (int number = 0; number < 7 * 7 * 7 * 2; number++) {
        int64_t replicas = number % 7 + 1;
        int64_t write = number / 7 % 7 + 1;
        int64_t read = number / 49 % 7 + 1;
        config_case_init(&one);
        one.loaded.config.topic.replication_factor = replicas;
        one.loaded.config.topic.write_quorum = write;
        one.loaded.config.topic.read_quorum = read;
        one.loaded.config.topic.unclean_election = number >= 343;
        config_validate(&one.target, &one.problems);

        bool is_possible = write <= replicas && read <= replicas;
        CHECK((one.problems.count == 0) == is_possible);
    }
}

TEST(config_validate, names_the_key_and_where_it_came_from)
{
    parse_and_validate(
        "{\"replication\": {\"quorum\": {\"replication_factor\": 3,\n\"write_quorum\": 4}}}");
    config_case_check(&one, "c.json:2:17: replication.quorum.write_quorum: found 4; allowed: at "
                            "most replication_factor, which is 3");
    parse_and_validate(
        "{\"replication\": {\"quorum\": {\"replication_factor\": 3,\n\"read_quorum\": 5}}}");
    config_case_check(&one, "c.json:2:16: replication.quorum.read_quorum: found 5; allowed: at "
                            "most replication_factor, which is 3");
    config_case_init(&one);
    config_override(&one.target, "replication.quorum.write_quorum=2", &one.problems);
    config_validate(&one.target, &one.problems);
    config_case_check(&one, "--set: replication.quorum.write_quorum: found 2; allowed: at most "
                            "replication_factor, which is 1");
}

TEST(config_validate, derives_the_sync_policy_from_sync_on_write)
{
#define STORAGE(value, cache)                                                                     \
    "\"storage\": {\"segment_config\": {\"sync_on_write\": " value "}, \"cache_config\": {" cache \
    "}}"
#define TOPICS(keys) "\"topics\": {\"defaults\": {" keys "}}"

    static const struct {
        const char *file;
        const char *assignment;
        enum pyr_sync sync;
        int64_t interval_ms; /* 0 if it does not matter. */
    } rows[] = {
        {"{}", "storage.cache_config.max_buffer_time_ms=10", PYR_SYNC_ALWAYS, 0},
        {"{" STORAGE("true", "") "}", nullptr, PYR_SYNC_ALWAYS, 0},
        {"{" STORAGE("false", "\"enabled\": false") "}", nullptr, PYR_SYNC_ALWAYS, 0},
        {"{" STORAGE("false", "") "}", nullptr, PYR_SYNC_BATCH, 1000},
        {"{" STORAGE("false", "\"max_buffer_time_ms\": 50") "}", nullptr, PYR_SYNC_BATCH, 50},
        {"{" STORAGE("false", "\"max_buffer_time_ms\": 0") "}", nullptr, PYR_SYNC_BATCH, 1},
        {"{" STORAGE("false", "") "}", "topics.defaults.sync_interval_ms=7", PYR_SYNC_BATCH, 7},
        {"{" STORAGE("false", "") "}", "topics.defaults.sync=always", PYR_SYNC_ALWAYS, 0},
        {"{" TOPICS("\"sync\": \"batch\"") "}", "storage.segment_config.sync_on_write=true",
         PYR_SYNC_ALWAYS, 0},
    };

    for (size_t index = 0; index < sizeof rows / sizeof *rows; index++) {
        config_case_init(&one);
        config_case_read(&one, rows[index].file);
        if (rows[index].assignment) {
            config_override(&one.target, rows[index].assignment, &one.problems);
        }
        config_validate(&one.target, &one.problems);

        const struct config_topic *topic = &one.loaded.config.topic;
        config_case_check(&one, nullptr);
        CHECK_INT(topic->sync, rows[index].sync);
        CHECK(rows[index].interval_ms == 0 || topic->sync_interval_ms == rows[index].interval_ms);
    }
    parse_and_validate("{" STORAGE("true", "") ", " TOPICS("\"sync\": \"batch\"") "}");
    config_case_check(
        &one, "c.json:1:50: storage.segment_config.sync_on_write: found true; allowed: a value "
              "that agrees with topics.defaults.sync: true for \"always\", false otherwise; "
              "or remove one of the two keys");
}
