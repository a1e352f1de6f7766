/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/client.h"

#include "base/time_units.h"
#include "lib/case.h"
#include "record/builder.h"
#include "record/iterator.h"

struct bytes ask_text(const char *string)
{
    return (struct bytes){(const uint8_t *)string, strlen(string)};
}

/* Send a topic change to node @number, if it is up. */
static enum pyr_err topic_try(struct town *town, int32_t number, struct wire_message *question)
{
    struct wire_message answer;
    bool is_answered =
        town_is_up(town, number) && town_ask(town, number, question, 6 * NS_PER_S, &answer);
    return is_answered ? answer.as.topic_answer.error : PYR_ERR_BUSY;
}

enum pyr_err ask_topic(struct town *town, int32_t nodes, struct wire_message *question)
{
    enum pyr_err err = PYR_ERR_BUSY;
    for (int32_t tries = 0; tries < 100 * nodes; tries++) {
        err = topic_try(town, tries % nodes, question);
        if (err != PYR_ERR_NOT_LEADER && err != PYR_ERR_BUSY) {
            break;
        }
        town_run(town, 100 * NS_PER_MS);
    }
    return err;
}

enum pyr_err ask_create(struct town *town, int32_t nodes, const char *name, uint8_t request)
{
    struct wire_message question = {.kind = WIRE_TOPIC_CREATE,
                                    .as.topic_create = {.request = {{request}},
                                                        .name = ask_text(name),
                                                        .partition_count = 1,
                                                        .timeout_ms = 5000}};
    return ask_topic(town, nodes, &question);
}

enum pyr_err ask_choose(struct town *town,
                        int32_t nodes,
                        enum wire_kind kind,
                        const char *name,
                        uint8_t request)
{
    struct wire_message question = {
        .kind = kind,
        .as.topic_choice = {.request = {{request}}, .name = ask_text(name), .timeout_ms = 5000}};
    return ask_topic(town, nodes, &question);
}

bool ask_partition(struct town *town,
                   int32_t number,
                   const char *name,
                   struct log_id *ret_log,
                   int32_t *ret_leader)
{
    struct wire_topic_name names[1] = {{.name = ask_text(name)}};
    struct wire_message question = {.kind = WIRE_METADATA,
                                    .as.metadata = {.topics = names, .topic_count = 1}};
    struct wire_message answer;
    if (!town_ask(town, number, &question, NS_PER_S, &answer) ||
        answer.as.metadata_answer.topic_count != 1 ||
        answer.as.metadata_answer.topics[0].partition_count == 0) {
        return false;
    }
    *ret_log = answer.as.metadata_answer.topics[0].partitions[0].log;
    *ret_leader = answer.as.metadata_answer.topics[0].partitions[0].leader.value - 1;
    return true;
}

/* Return a produce request for one record, building its batch in @memory. */
static struct wire_message produce_of(const struct log_id *log,
                                      const char *value,
                                      const struct batch_stamp *stamp,
                                      struct bytes_mut memory)
{
    struct builder builder;
    builder_init(&builder, memory);
    const struct record record = {.timestamp = 1, .value = ask_text(value)};
    CHECK_INT(builder_add(&builder, &record, NULL), PYR_OK);
    struct bytes_mut batch = builder_seal(&builder, stamp);
    return (struct wire_message){.kind = WIRE_PRODUCE,
                                 .shard = ASK_SHARD,
                                 .payload = {batch.data, batch.count},
                                 .as.produce = {.log = *log,
                                                .acks = 2,
                                                .timeout_ms = 5000,
                                                .token = -1,
                                                .expected_end = -1}};
}

struct wire_produce_answer ask_produce_as(struct town *town,
                                          int32_t number,
                                          const struct log_id *log,
                                          const char *value,
                                          const struct batch_stamp *stamp,
                                          int64_t expected_end)
{
    uint8_t memory[256];
    struct wire_message question =
        produce_of(log, value, stamp, (struct bytes_mut){memory, sizeof memory});
    struct wire_message answer;
    question.as.produce.expected_end = expected_end;
    if (!town_ask(town, number, &question, 6 * NS_PER_S, &answer)) {
        return (struct wire_produce_answer){.error = PYR_ERR_TIMEOUT};
    }
    return answer.as.produce_answer;
}

struct wire_produce_answer ask_produce(struct town *town,
                                       int32_t number,
                                       const struct log_id *log,
                                       const char *value)
{
    return ask_produce_as(town, number, log, value, &BATCH_STAMP_NONE, -1);
}

void ask_post(struct town *town, int32_t number, const struct log_id *log, const char *value)
{
    uint8_t memory[256];
    struct wire_message question =
        produce_of(log, value, &BATCH_STAMP_NONE, (struct bytes_mut){memory, sizeof memory});
    question.correlation = TOWN_POSTED;
    town_post(town, number, &question);
}

int64_t ask_append(struct town *town, int32_t nodes, const struct log_id *log, const char *value)
{
    struct wire_produce_answer answer = {.error = PYR_ERR_BUSY, .offset = -1};
    for (int32_t tries = 0; answer.error != PYR_OK && tries < 100 * nodes; tries++) {
        if (town_is_up(town, tries % nodes)) {
            answer = ask_produce(town, tries % nodes, log, value);
        }
        town_run(town, answer.error == PYR_OK ? 0 : 50 * NS_PER_MS);
    }
    CHECK(answer.error != PYR_OK || answer.copies_durable >= 2);
    return answer.offset;
}

/* Append the record values of @batch to @text, and return the batch's end offset. */
static int64_t batch_read(struct bytes batch, size_t *ret_bytes, char *text)
{
    struct batch_header header;
    struct walk walk;
    struct record_view record;
    size_t used = strlen(text);
    CHECK_INT(batch_header_read(batch, &header, NULL), PYR_OK);
    walk_init(&walk, &header, batch_records(batch, &header));
    while (!batch_is_control(&header) && walk_next(&walk, &record)) {
        memcpy(text + used, record.value.data, record.value.count);
        used += record.value.count;
    }
    text[used] = '\0';
    *ret_bytes = header.bytes;
    return batch_offset_end(&header);
}

void ask_read(struct town *town, int32_t number, const struct log_id *log, char *ret_text)
{
    int64_t offset = 0;
    int64_t committed = 1;
    ret_text[0] = '\0';
    while (offset < committed) {
        struct wire_message question = {
            .kind = WIRE_FETCH,
            .shard = ASK_SHARD,
            .as.fetch = {.log = *log, .offset = offset, .bytes_max = 65536}};
        struct wire_message answer;
        CHECK(town_ask(town, number, &question, NS_PER_S, &answer));
        CHECK_INT(answer.as.fetch_answer.error, PYR_OK);
        committed = answer.as.fetch_answer.offset_committed;
        struct bytes rest = answer.payload;
        while (rest.count > 0) {
            size_t bytes = 0;
            offset = batch_read(rest, &bytes, ret_text);
            rest = (struct bytes){rest.data + bytes, rest.count - bytes};
        }
    }
}
