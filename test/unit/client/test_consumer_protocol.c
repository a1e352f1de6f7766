/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests assign/consumer_protocol.c and client/consumer/group_leader.c: the encoding matches
 * Kafka's, and malformed input is safe.
 */
#include <unistd.h>

#include "assign/consumer_protocol.h"
#include "base/prng.h"
#include "client/consumer/group_leader.h"
#include "io/io.h"
#include "lib/case.h"
#include "unit/client/fake_node.h"

enum { BYTES = 256 };

static const struct subscription_part parts[] = {{{(const uint8_t *)"a", 1}, 0},
                                                 {{(const uint8_t *)"a", 1}, 2},
                                                 {{(const uint8_t *)"b", 1}, 1}};

/* The expected bytes follow version 2 of Kafka's ConsumerProtocolSubscription schema. */
TEST(subscription, matches_kafka_encoding)
{
    static const uint8_t expected[] = {0, 2,                   /* Version. */
                                       0, 0, 0, 2,             /* Topics. */
                                       0, 1, 'a', 0, 1, 'b',   /* Their names. */
                                       0xff, 0xff, 0xff, 0xff, /* No user data. */
                                       0, 0, 0, 2,             /* Topics with owned partitions. */
                                       /* Topic a, 2 partitions. */
                                       0, 1, 'a', 0, 0, 0, 2, 0, 0, 0, 0, /* Partition 0. */
                                       0, 0, 0, 2,                        /* Partition 2. */
                                       /* Topic b, 1 partition. */
                                       0, 1, 'b', 0, 0, 0, 1, 0, 0, 0, 1, /* Partition 1. */
                                       0, 0, 0, 7};                       /* Generation. */
    const struct bytes topics[] = {bytes_of_text("a"), bytes_of_text("b")};
    const struct subscription subscription = {.topics = topics,
                                              .topic_count = 2,
                                              .parts = parts,
                                              .part_count = 3,
                                              .generation = 7};
    uint8_t data[BYTES];

    CHECK_INT(subscription_put(&subscription, nullptr), sizeof expected);
    CHECK_INT(subscription_put(&subscription, data), sizeof expected);
    CHECK_BYTES(data, expected, sizeof expected);
}

/* Decode all of @data and return its number of owned partitions. */
static uint32_t walk_all(struct bytes data, int32_t *ret_generation)
{
    struct subscription_walk walk;
    struct subscription_part part;
    struct bytes topic;
    uint32_t count = 0;
    subscription_begin(&walk, data);
    while (subscription_topic(&walk, &topic)) {
        CHECK(!topic.data || (topic.data >= data.data && topic.count <= data.count));
    }
    subscription_parts(&walk);
    while (subscription_part(&walk, &part)) {
        CHECK(part.topic.count <= data.count);
        count++;
    }
    *ret_generation = subscription_generation(&walk);
    return count;
}

TEST(subscription, decodes_truncated_and_corrupt_input_safely)
{
    const struct bytes topics[] = {bytes_of_text("a"), bytes_of_text("b")};
    const struct subscription subscription = {.topics = topics,
                                              .topic_count = 2,
                                              .parts = parts,
                                              .part_count = 3,
                                              .generation = 7};
    uint8_t data[BYTES];
    int32_t generation = 0;
    size_t bytes = subscription_put(&subscription, data);

    CHECK_INT(walk_all((struct bytes){data, bytes}, &generation), 3);
    CHECK_INT(generation, 7);
    for (size_t count = 0; count < bytes; count++) {
        uint8_t *cut = malloc(count + 1); /* Lets a sanitizer catch reads past the end. */
        CHECK(cut);
        memcpy(cut, data, count);
        CHECK(walk_all((struct bytes){cut, count}, &generation) <= 3);
        free(cut);
    }
    for (uint64_t seed = 0; seed < case_scale(20000); seed++) {
        struct prng prng = prng_of(case_seed(seed), 0);
        uint8_t damaged[BYTES];
        memcpy(damaged, data, bytes);
        damaged[prng_below(&prng, bytes)] = (uint8_t)prng_next(&prng);
        damaged[prng_below(&prng, bytes)] = (uint8_t)prng_next(&prng);
        CHECK(walk_all((struct bytes){damaged, bytes}, &generation) < BYTES);
    }
}

TEST(assignment, round_trips)
{
    uint8_t data[BYTES];
    struct subscription_walk walk;
    struct subscription_part part;
    size_t bytes = assignment_put(parts, 3, data);

    CHECK_INT(assignment_put(parts, 3, nullptr), bytes);
    assignment_begin(&walk, (struct bytes){data, bytes});
    for (size_t index = 0; index < 3; index++) {
        CHECK(subscription_part(&walk, &part));
        CHECK(bytes_equal(part.topic, parts[index].topic));
        CHECK_INT(part.number, parts[index].number);
    }
    CHECK(!subscription_part(&walk, &part));
}

static void ignore_timer(struct client_timer *)
{
}

/* Call group_assignments_compute until the metadata has arrived, or for a second. */
static enum pyr_err compute(struct client *client,
                            const struct wire_group_join_response *response,
                            struct group_assignments *assignments)
{
    struct group_lookup lookup = {.wait.since_ns = io_now_mono_ns(client_io(client)),
                                  .wait.deadline_ns = client_deadline_ns(client, 1000),
                                  .timer.run = ignore_timer};
    enum pyr_err err = PYR_ERR_TIMEOUT;

    while (err == PYR_ERR_TIMEOUT) {
        (void)usleep(1000);
        err = group_assignments_compute(client, response, &lookup, assignments, nullptr);
    }
    client_timer_stop(client, &lookup.timer);
    return err;
}

/* A missing topic has no partitions. If the metadata is unavailable, assignment must fail, or
 * partitions would be left without an owner. */
TEST(group_leader, fails_without_topic_metadata)
{
    struct fake_cluster *cluster = calloc(1, sizeof *cluster);
    struct client *client = nullptr;
    struct group_assignments assignments = {0};
    uint8_t data[BYTES];
    CHECK(cluster != nullptr);
    fake_start(cluster);
    const struct client_options options = {.io = cluster->io,
                                           .addresses = cluster->nodes[0].address};
    CHECK_INT(client_open(&options, &client, nullptr), PYR_OK);
    const struct bytes topics[] = {bytes_of_text("orders"), bytes_of_text("fruit")};
    const struct subscription subscription = {.topics = topics, .topic_count = 2, .generation = -1};
    const struct wire_group_member member = {
        .member = bytes_of_text("ann"),
        .metadata = {data, subscription_put(&subscription, data)}};
    const struct wire_group_join_response response = {.protocol = bytes_of_text("range"),
                                                      .members = &member,
                                                      .member_count = 1};

    CHECK_INT(compute(client, &response, &assignments), PYR_OK);
    struct subscription_walk walk;
    struct subscription_part part;
    assignment_begin(&walk, assignments.rows[0].assignment);
    CHECK(subscription_part(&walk, &part));
    CHECK(bytes_equal(part.topic, topics[0]));
    CHECK(!subscription_part(&walk, &part));
    group_assignments_free(client, &assignments);

    fake_kill(cluster, 1);
    fake_kill(cluster, 2);
    CHECK(compute(client, &response, &assignments) != PYR_OK);
    CHECK(assignments.rows == nullptr);
    group_assignments_free(client, &assignments);
    client_close(client);
    fake_stop(cluster);
    free(cluster);
}

/* Return the number of partitions in @assignment. */
static uint32_t assigned_count(struct bytes assignment)
{
    struct subscription_walk walk;
    struct subscription_part part;
    uint32_t count = 0;
    assignment_begin(&walk, assignment);
    while (subscription_part(&walk, &part)) {
        count++;
    }
    return count;
}

/* A cooperative member is still reading what it claims, so the partition that it must give up has
 * no owner until it has rejoined without it. */
TEST(group_leader, withholds_a_partition_from_a_cooperative_member)
{
    struct fake_cluster *cluster = calloc(1, sizeof *cluster);
    struct client *client = nullptr;
    uint8_t data[2][BYTES];
    CHECK(cluster != nullptr);
    fake_start(cluster);
    cluster->partition_count = 2;
    const struct client_options options = {.io = cluster->io,
                                           .addresses = cluster->nodes[0].address};
    CHECK_INT(client_open(&options, &client, nullptr), PYR_OK);
    const struct bytes topic = bytes_of_text("orders");
    const struct subscription_part owned[] = {{topic, 1}, {topic, 0}};
    const struct subscription newcomer = {.topics = &topic, .topic_count = 1, .generation = -1};

    for (uint32_t claimed = 2; claimed > 0; claimed--) {
        const struct subscription owner = {&topic, 1, owned, claimed, 1};
        const struct wire_group_member members[] = {
            {.member = bytes_of_text("a"),
             .metadata = {data[0], subscription_put(&owner, data[0])}},
            {.member = bytes_of_text("b"),
             .metadata = {data[1], subscription_put(&newcomer, data[1])}}};
        const struct wire_group_join_response response = {.protocol =
                                                              bytes_of_text(ASSIGNOR_COOPERATIVE),
                                                          .members = members,
                                                          .member_count = 2};
        struct group_assignments assignments = {0};
        CHECK_INT(compute(client, &response, &assignments), PYR_OK);
        CHECK_INT(assigned_count(assignments.rows[0].assignment), 1);
        CHECK_INT(assigned_count(assignments.rows[1].assignment), 2 - claimed);
        group_assignments_free(client, &assignments);
    }
    client_close(client);
    fake_stop(cluster);
    free(cluster);
}
