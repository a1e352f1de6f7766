/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests message formatting in wire/text.c.
 */
#include "lib/case.h"
#include "wire/messages.h"
#include "wire/text.h"

static char line[4096];

static const char *print(const struct wire_message *message, size_t bytes_space)
{
    struct strbuf text = strbuf_of(line, bytes_space);
    wire_format(message, &text);
    return line;
}

/* Numbers keep their sign, errors are printed by name, and strings are escaped. */
TEST(wire_format, names_fields_and_values)
{
    const struct wire_message message = {.kind = WIRE_PRODUCE_RESPONSE,
                                         .version = 1,
                                         .correlation = 7,
                                         .as.produce_response = {.error = PYR_ERR_NOT_LEADER,
                                                                 .message = bytes_of_text("a\nb"),
                                                                 .epoch = -1,
                                                                 .offset = -1,
                                                                 .offset_end = INT64_MAX,
                                                                 .replicas_in_memory = UINT32_MAX,
                                                                 .leader = {3}}};

    CHECK_TEXT(
        print(&message, sizeof line),
        "PRODUCE_RESPONSE v1 #7 shard=0 error=PYR_ERR_NOT_LEADER message=\"a\\nb\" epoch=-1 "
        "offset=-1 offset_end=9223372036854775807 replicas_in_memory=4294967295 replicas_durable=0 "
        "leader=3 is_old_duplicate=0 resume_position=0");
}

TEST(wire_format, prints_paths_of_nested_fields)
{
    const struct wire_replica_node replicas[] = {{{2}}, {{3}}};
    const struct wire_partition partitions[] = {
        {.number = 0, .log = {{0xab}}},
        {.number = 1, .log = {{0xcd}}, .replicas = replicas, .replica_count = 2}};
    const struct wire_topic topic = {.partitions = partitions, .partition_count = 2};
    const struct wire_message message = {
        .kind = WIRE_METADATA_RESPONSE,
        .version = 1,
        .as.metadata_response = {.topics = &topic, .topic_count = 1}};

    const char *text = print(&message, sizeof line);

    CHECK(strstr(text, " topics=1 topics[0].error=PYR_OK "));
    CHECK(strstr(text, " topics[0].write_quorum=0 "));
    CHECK(strstr(text, " topics[0].partitions[1].log=cd000000000000000000000000000000 "));
    CHECK(strstr(text, " topics[0].partitions[1].replicas[1].node=3"));
}

/* Formatting stops when the buffer is full, since a heartbeat can have thousands of rows. */
TEST(wire_format, truncates_when_the_buffer_is_full)
{
    const struct wire_message message = {.kind = WIRE_PING, .version = 1};

    CHECK_TEXT(print(&message, sizeof "PING v1"), "PING v1");
}
