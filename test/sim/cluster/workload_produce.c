/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzer clients that produce, fetch and transfer leadership.
 *
 * A stream is the records, with values "stream:number", that one producer sends to one partition.
 * Each batch is retried until it is acknowledged. At the end, the records must be in the log once
 * each and in order. A stream whose topic was deleted keeps its pending batch, because the topic
 * may be restored.
 */
#include <string.h>

#include "partition/datadir/datadir.h"
#include "record/builder.h"
#include "sim/cluster/fuzz_internal.h"

enum { TIMEOUT_MS = 2000, PLEASE_ALL = 2, LEVEL_LEADER = 1 };

#define PATIENCE_NS (3 * NS_PER_S)

/* A writer whose topic is missing for this long picks another one. */
#define FRUITLESS_NS (6 * NS_PER_S)

void writers_init(struct storm *storm)
{
    for (uint32_t index = 0; index < storm->options->writers; index++) {
        storm->writers[index].call.asker = ADMINS_MAX + index;
    }
}

/* -- Choosing the next task -- */

/* Choose a random topic name, and return whether its admin considers it alive. */
static bool topic_draw(struct storm *storm, struct storm_writer *writer)
{
    struct storm_admin *admin = &storm->admins[prng_below(&storm->prng, storm->options->admins)];
    const struct storm_name *name = &admin->names[prng_below(&storm->prng, admin->name_count)];
    memcpy(writer->name, name->name, NAME_BYTES);
    return name->is_alive;
}

/* Pick a random stream and return it if no writer is using it. Its topic may have been restored. */
static struct storm_stream *stream_resume(struct storm *storm)
{
    uint64_t number = prng_below(&storm->prng, STREAMS_MAX);
    if (number >= storm->stream_count || storm->streams[number].is_over) {
        return NULL;
    }
    for (uint32_t index = 0; index < storm->options->writers; index++) {
        if (storm->writers[index].stream == &storm->streams[number]) {
            return NULL;
        }
    }
    return &storm->streams[number];
}

/* Return the highest offset that acknowledgements guarantee for @log. */
static int64_t end_told(const struct storm *storm, const struct log_id *log)
{
    int64_t end = 0;
    for (uint32_t number = 0; number < storm->stream_count; number++) {
        const struct storm_stream *one = &storm->streams[number];
        end = log_id_equal(&one->log, log) && haste_end(one) > end ? haste_end(one) : end;
    }
    return end;
}

static void writer_begin(struct storm *storm, struct storm_writer *writer)
{
    uint64_t dice = prng_below(&storm->prng, 100);
    writer->stream = writer->stream ? writer->stream : stream_resume(storm);
    struct storm_stream *stream = writer->stream;
    if (!stream || stream->is_over || (dice < 6 && stream->sent == stream->acknowledged)) {
        bool has_room = storm->stream_count < STREAMS_MAX;
        if (!has_room || !topic_draw(storm, writer)) {
            return;
        }
        writer->task = WRITER_LOOKS;
        writer->stream = NULL;
        stream = NULL;
    } else if (stream->sent > stream->acknowledged || dice < 75) {
        writer->task = WRITER_WRITES;
    } else if (dice < 93) {
        writer->task = WRITER_READS;
        writer->offset_least = end_told(storm, &stream->log);
        writer->exposed = storm->result->counts[STORM_COUNT_exposed];
    } else {
        writer->task = WRITER_MOVES;
        writer->target = (int32_t)prng_below(&storm->prng, (uint64_t)storm->options->nodes);
    }
    call_open(storm, &writer->call, PATIENCE_NS);
    writer->call.node = stream && stream->leader.value > 0 ? stream->leader.value - 1 : NOBODY;
}

/* -- Requests -- */

/* Build the next batch of @stream in @memory. */
static struct bytes batch_make(struct storm *storm,
                               struct storm_stream *stream,
                               struct bytes_mut memory)
{
    struct builder builder;
    if (stream->sent == stream->acknowledged) {
        stream->sent += 1 + (uint32_t)prng_below(&storm->prng, BATCH_RECORDS_MAX);
    }
    builder_init(&builder, memory);
    for (uint32_t number = stream->acknowledged; number < stream->sent; number++) {
        char value[32];
        int count = snprintf(value, sizeof value, "%u:%u", stream->number, number);
        const struct record record = {.timestamp = 1,
                                      .value = {(const uint8_t *)value, (size_t)count}};
        enum pyr_err err = builder_add(&builder, &record, NULL);
        ASSERT(err == PYR_OK);
    }
    struct batch_stamp stamp = BATCH_STAMP_NONE;
    stamp.producer_id = stream->producer;
    stamp.producer_epoch = (int16_t)stream->epoch;
    stamp.base_sequence = (int32_t)stream->acknowledged;
    struct bytes_mut batch = builder_seal(&builder, &stamp);
    return (struct bytes){batch.data, batch.count};
}

/* Send the request for the current task of @writer. */
static void writer_ask(struct storm *storm, struct storm_writer *writer)
{
    struct storm_stream *stream = writer->stream;
    struct wire_topic_name name = {{(const uint8_t *)writer->name, strlen(writer->name)}};
    struct wire_message question = {.shard = stream ? stream->key : 0};
    uint8_t memory[1024];
    switch (writer->task) {
    case WRITER_LOOKS:
        question.kind = WIRE_METADATA;
        question.shard = 0;
        question.as.metadata = (struct wire_metadata){.topics = &name, .topic_count = 1};
        break;
    case WRITER_BEGINS:
        question.kind = WIRE_PRODUCER_ID;
        question.shard = 0;
        question.as.producer_id = (struct wire_producer_id){.producer = -1, .epoch = -1};
        break;
    case WRITER_WRITES:
        question.kind = WIRE_PRODUCE;
        question.payload = batch_make(storm, stream, (struct bytes_mut){memory, sizeof memory});
        question.as.produce = (struct wire_produce){.log = stream->log,
                                                    .acks = PLEASE_ALL,
                                                    .timeout_ms = TIMEOUT_MS,
                                                    .token = -1,
                                                    .expected_end = -1};
        break;
    case WRITER_READS:
        question.kind = WIRE_FETCH;
        question.as.fetch =
            (struct wire_fetch){.log = stream->log,
                                .bytes_max = 256,
                                .level = (uint8_t)(LEVEL_LEADER + (writer->offset_least & 1))};
        break;
    case WRITER_MOVES:
        question.kind = WIRE_LEADER_MOVE;
        question.as.leader_move =
            (struct wire_leader_move){.log = stream->log, .node = {writer->target + 1}};
        break;
    }
    call_ask(storm, &writer->call, &question);
}

void writers_step(struct storm *storm)
{
    for (uint32_t index = 0; index < storm->options->writers; index++) {
        struct storm_writer *writer = &storm->writers[index];
        uint64_t now_ns = town_now_ns(storm->town);
        bool is_idle = !writer->call.is_open && writer->next_ns <= now_ns;
        if (is_idle && !storm->is_calm) {
            writer_begin(storm, writer);
        }
        if (writer->call.is_open && writer->call.again_ns <= now_ns) {
            writer_ask(storm, writer);
        }
    }
}

bool writers_are_done(const struct storm *storm)
{
    for (uint32_t index = 0; index < storm->options->writers; index++) {
        if (storm->writers[index].call.is_open) {
            return false;
        }
    }
    return true;
}

/* -- Responses -- */

/* Start a stream to a random partition in @answer. Return false if it has none. */
static bool stream_begin(struct storm *storm,
                         struct storm_writer *writer,
                         const struct wire_metadata_answer *answer)
{
    bool is_there = answer->error == PYR_OK && answer->topic_count == 1 &&
                    answer->topics[0].partition_count > 0;
    if (!is_there) {
        return false;
    }
    const struct wire_topic *topic = &answer->topics[0];
    const struct wire_partition *partition =
        &topic->partitions[prng_below(&storm->prng, topic->partition_count)];
    struct storm_stream *stream = &storm->streams[storm->stream_count];
    char name[NAME_BYTES + 12];
    *stream = (struct storm_stream){.number = storm->stream_count,
                                    .partition = (int32_t)partition->number,
                                    .log = partition->log,
                                    .leader = partition->leader};
    memcpy(stream->name, writer->name, NAME_BYTES);
    (void)snprintf(name, sizeof name, "%s-%u", writer->name, partition->number);
    stream->key = folder_shard_key(name);
    storm->stream_count++;
    writer->stream = stream;
    return true;
}

/* Store the producer ID from @answer in @stream, and check that it is unique. */
static void producer_take(struct storm *storm,
                          struct storm_stream *stream,
                          const struct wire_producer_id_answer *answer)
{
    stream->producer = answer->producer;
    stream->epoch = answer->epoch;
    for (uint32_t other = 0; other < stream->number; other++) {
        if (storm->streams[other].producer == stream->producer) {
            storm_violate(storm, "streams %u and %u got the same producer ID", other,
                          stream->number);
        }
    }
}

/* Handle a produce response. Return false to retry. */
static bool receipt_take(struct storm *storm,
                         struct storm_stream *stream,
                         const struct wire_produce_answer *answer)
{
    if (answer->error == PYR_ERR_NOT_FOUND || call_is_vague(answer->error)) {
        stream->leader = answer->leader;
        return false;
    }
    if (answer->error == PYR_ERR_CONDITION && stream->is_exposed) {
        stream->is_over = true;
        storm_count(storm, STORM_COUNT_holes);
        return true;
    }
    if (answer->error != PYR_OK) {
        storm_violate(storm, "stream %u to '%s-%d': records %u to %u were refused: %s, %.*s",
                      stream->number, stream->name, stream->partition, stream->acknowledged,
                      stream->sent, err_name(answer->error), (int)answer->message.count,
                      (const char *)answer->message.data);
        return true;
    }
    uint32_t count = stream->sent - stream->acknowledged;
    bool is_ordered = answer->offset >= stream->offset_end &&
                      answer->offset_end == answer->offset + (int64_t)count;
    if (answer->offset >= 0 && !is_ordered) {
        storm_violate(storm, "stream %u: record %u was acknowledged out of order", stream->number,
                      stream->acknowledged);
    }
    stream->offset_end = answer->offset >= 0 ? answer->offset_end : stream->offset_end;
    stream->is_placed = answer->offset >= 0;
    stream->acknowledged = stream->sent;
    haste_receipt(storm, stream, answer);
    storm_count(storm, STORM_COUNT_written);
    return true;
}

/* Handle a fetch response. Return false to retry. */
static bool reading_take(struct storm *storm,
                         const struct storm_writer *writer,
                         const struct wire_fetch_answer *answer)
{
    if (answer->error == PYR_ERR_NOT_FOUND || call_is_vague(answer->error)) {
        return false;
    }
    storm_count(storm, STORM_COUNT_read);
    bool is_short = answer->offset_committed < writer->offset_least &&
                    writer->exposed == storm->result->counts[STORM_COUNT_exposed];
    if (answer->error != PYR_OK || is_short) {
        storm_violate(storm, "a read of '%s-%d' ended at %lld (%s), but %lld was acknowledged",
                      writer->stream->name, writer->stream->partition,
                      (long long)answer->offset_committed, err_name(answer->error),
                      (long long)writer->offset_least);
    }
    return true;
}

/* Handle the response for the current task of @writer. Return false to retry. */
static bool task_take(struct storm *storm,
                      struct storm_writer *writer,
                      const struct wire_message *message)
{
    switch (writer->task) {
    case WRITER_LOOKS:
        if (stream_begin(storm, writer, &message->as.metadata_answer)) {
            writer->call.is_open = false;
            writer->task = WRITER_BEGINS;
            call_open(storm, &writer->call, PATIENCE_NS);
            return false;
        }
        return true;
    case WRITER_BEGINS:
        if (message->as.producer_id_answer.error != PYR_OK) {
            return false;
        }
        producer_take(storm, writer->stream, &message->as.producer_id_answer);
        return true;
    case WRITER_WRITES:
        return receipt_take(storm, writer->stream, &message->as.produce_answer);
    case WRITER_READS:
        return reading_take(storm, writer, &message->as.fetch_answer);
    case WRITER_MOVES:
        storm_count(storm, STORM_COUNT_leader_transfers);
        return true;
    }
    return true;
}

void writer_take(struct storm *storm, uint32_t index, const struct wire_message *message)
{
    struct storm_writer *writer = &storm->writers[index];
    uint64_t now_ns = town_now_ns(storm->town);
    if (!call_takes(&writer->call, message)) {
        return;
    }
    if (task_take(storm, writer, message)) {
        writer->call.is_open = false;
        writer->next_ns = now_ns + prng_below(&storm->prng, storm->options->think_ns);
        return;
    }
    struct node_id leader = writer->stream ? writer->stream->leader : (struct node_id){0};
    call_again(storm, &writer->call, leader);
    if (now_ns - writer->call.since_ns > FRUITLESS_NS && writer->task != WRITER_BEGINS) {
        writer->call.is_open = false; /* Keep its batch in case the topic is restored. */
        writer->stream = NULL;
    }
}
