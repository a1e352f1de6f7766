/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzer clients that produce, fetch and transfer leadership.
 *
 * A stream is the records that one producer sends to one partition; see check_records.c.
 * Each batch is retried until it is acknowledged. At the end, the records must be in the log once
 * each and in order. A stream whose topic was deleted keeps its pending batch, because the topic
 * may be restored.
 */
#include <string.h>

#include "partition/datadir/datadir.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

enum { TIMEOUT_MS = 2000, ACKS_ALL = 2, FETCH_BYTES = 16384, PAUSE_ONE_IN = 6 };

#define ATTEMPT_TIMEOUT_NS (3 * NS_PER_S)

/* A writer whose topic is missing for this long picks another one. */
#define GIVE_UP_NS (6 * NS_PER_S)

void writers_init(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->writers; index++) {
        fuzz->writers[index].call.client = ADMINS_MAX + index;
    }
}

/* -- Choosing the next task -- */

/* Choose a random topic name, and return whether its admin considers it alive. */
static bool topic_draw(struct fuzz *fuzz, struct fuzz_writer *writer)
{
    struct fuzz_admin *admin = &fuzz->admins[prng_below(&fuzz->prng, fuzz->options->admins)];
    const struct fuzz_name *name = &admin->names[prng_below(&fuzz->prng, admin->name_count)];
    memcpy(writer->name, name->name, NAME_BYTES);
    return name->is_alive;
}

/* Pick a random stream and return it if no writer is using it. Its topic may have been restored. */
static struct fuzz_stream *stream_resume(struct fuzz *fuzz)
{
    uint64_t number = prng_below(&fuzz->prng, STREAMS_MAX);
    if (number >= fuzz->stream_count || fuzz->streams[number].is_over ||
        fuzz->streams[number].is_kafka) {
        return nullptr;
    }
    for (uint32_t index = 0; index < fuzz->options->writers; index++) {
        if (fuzz->writers[index].stream == &fuzz->streams[number]) {
            return nullptr;
        }
    }
    return &fuzz->streams[number];
}

static void writer_begin(struct fuzz *fuzz, struct fuzz_writer *writer)
{
    uint64_t dice = prng_below(&fuzz->prng, 100);
    writer->stream = writer->stream ? writer->stream : stream_resume(fuzz);
    struct fuzz_stream *stream = writer->stream;
    if (!stream || stream->is_over || (dice < 6 && stream->sent == stream->acknowledged)) {
        bool has_space = fuzz->stream_count < STREAMS_MAX;
        if (!has_space || !topic_draw(fuzz, writer)) {
            return;
        }
        writer->task = WRITER_LOOKUP;
        writer->stream = nullptr;
        stream = nullptr;
    } else if (stream->sent > stream->acknowledged || dice < 82) {
        writer->task = WRITER_WRITES;
    } else if (dice < 95) {
        writer->task = WRITER_READS;
        writer->level = (uint8_t)prng_below(&fuzz->prng, WIRE_LEVEL_QUORUM + 1);
        writer->offset_least =
            writer->level == WIRE_LEVEL_LOCAL ? 0 : records_acknowledged_end(fuzz, &stream->log);
        writer->scan_end = 0;
        writer->scan = scan_of(stream);
        writer->exposed = fuzz->result->counts[FUZZ_COUNT_exposed];
    } else {
        writer->task = WRITER_MOVES;
        writer->target = (int32_t)prng_below(&fuzz->prng, (uint64_t)fuzz->options->nodes);
    }
    call_open(fuzz, &writer->call, ATTEMPT_TIMEOUT_NS);
    bool is_local = writer->task == WRITER_READS && writer->level == WIRE_LEVEL_LOCAL;
    writer->call.node = stream && !is_local ? stream->leader.value - 1 : NO_NODE;
}

/* -- Requests -- */

/* Build the next batch of @stream in @memory. */
static struct bytes batch_make(struct fuzz *fuzz,
                               struct fuzz_stream *stream,
                               struct bytes_mut memory)
{
    if (stream->sent == stream->acknowledged) {
        stream->sent += 1 + (uint32_t)prng_below(&fuzz->prng, BATCH_RECORDS_MAX);
    }
    return records_batch(fuzz, stream, stream->acknowledged, stream->sent, memory);
}

/* Send the request for the current task of @writer. */
static void writer_send(struct fuzz *fuzz, struct fuzz_writer *writer)
{
    struct fuzz_stream *stream = writer->stream;
    struct wire_topic_name name = {{(const uint8_t *)writer->name, strlen(writer->name)}};
    struct wire_message request = {.shard = stream ? stream->key : 0};
    static uint8_t memory[(BATCH_RECORDS_MAX + 1) * VALUE_BYTES_MAX];
    switch (writer->task) {
    case WRITER_LOOKUP:
        request.kind = WIRE_METADATA;
        request.shard = 0;
        request.as.metadata = (struct wire_metadata){.topics = &name, .topic_count = 1};
        break;
    case WRITER_BEGINS:
        request.kind = WIRE_PRODUCER_ID;
        request.shard = 0;
        request.as.producer_id = (struct wire_producer_id){.producer = -1, .epoch = -1};
        break;
    case WRITER_WRITES:
        request.kind = WIRE_PRODUCE;
        request.payload = batch_make(fuzz, stream, (struct bytes_mut){memory, sizeof memory});
        request.as.produce = (struct wire_produce){.log = stream->log,
                                                   .acks = ACKS_ALL,
                                                   .timeout_ms = TIMEOUT_MS,
                                                   .is_strict = true,
                                                   .token = -1,
                                                   .expected_end = -1};
        break;
    case WRITER_READS:
        request.kind = WIRE_FETCH;
        request.as.fetch = (struct wire_fetch){.log = stream->log,
                                               .offset = writer->scan.offset,
                                               .cleaned_to = writer->scan.cleaned_to,
                                               .bytes_max = FETCH_BYTES,
                                               .level = writer->level};
        break;
    case WRITER_MOVES:
        request.kind = WIRE_LEADER_MOVE;
        request.as.leader_move =
            (struct wire_leader_move){.log = stream->log, .node = {writer->target + 1}};
        break;
    }
    call_send(fuzz, &writer->call, &request);
}

void writers_step(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->writers; index++) {
        struct fuzz_writer *writer = &fuzz->writers[index];
        uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
        bool is_idle = !writer->call.is_open && writer->next_ns <= now_ns;
        if (is_idle && !fuzz->is_draining) {
            writer_begin(fuzz, writer);
        }
        if (writer->call.is_open && writer->call.retry_ns <= now_ns) {
            writer_send(fuzz, writer);
        }
    }
}

bool writers_are_done(const struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->writers; index++) {
        if (fuzz->writers[index].call.is_open) {
            return false;
        }
    }
    return true;
}

/* -- Responses -- */

/* Start a stream to a random partition in @response. Return false if it has none. */
static bool stream_begin(struct fuzz *fuzz,
                         struct fuzz_writer *writer,
                         const struct wire_metadata_response *response)
{
    bool is_there = response->error == PYR_OK && response->topic_count == 1 &&
                    response->topics[0].partition_count > 0;
    if (!is_there || fuzz->stream_count == STREAMS_MAX) { /* Others may have taken the last. */
        return false;
    }
    const struct wire_topic *topic = &response->topics[0];
    const struct wire_partition *partition =
        &topic->partitions[prng_below(&fuzz->prng, topic->partition_count)];
    struct fuzz_stream *stream = &fuzz->streams[fuzz->stream_count];
    char name[NAME_BYTES + 12];
    *stream = (struct fuzz_stream){.number = fuzz->stream_count,
                                   .partition = (int32_t)partition->number,
                                   .log = partition->log,
                                   .leader = partition->leader,
                                   .is_compacted = topic_number_of(topic, TOPIC_CONFIG_CLEANUP) ==
                                                   TOPIC_CLEANUP_COMPACT};
    memcpy(stream->name, writer->name, NAME_BYTES);
    (void)snprintf(name, sizeof name, "%s-%u", writer->name, partition->number);
    stream->key = dir_shard_key(name);
    fuzz->stream_count++;
    writer->stream = stream;
    return true;
}

/* Handle a produce response. Return false to retry. */
static bool on_produce_response(struct fuzz *fuzz,
                                struct fuzz_stream *stream,
                                const struct wire_produce_response *response)
{
    if (call_is_retriable(fuzz, response->error)) {
        stream->leader = response->leader;
        return false;
    }
    if (response->error == PYR_ERR_CONDITION && stream->is_exposed) {
        stream->is_over = true;
        fuzz_count(fuzz, FUZZ_COUNT_holes);
        return true;
    }
    /* A tiered log follows a jump of the clock, so a full node takes its producers for idle. */
    if (response->resume_position != 0 && fuzz->tier && memory_was_full(fuzz) &&
        fuzz->result->faults[FUZZ_FAULT_clock_jump] > 0) {
        stream->is_over = true;
        return true;
    }
    if (response->error != PYR_OK) {
        fuzz_violate(fuzz, "stream %u to '%s-%d': records %u to %u were refused: %s, %.*s",
                     stream->number, stream->name, stream->partition, stream->acknowledged,
                     stream->sent, err_name(response->error), (int)response->message.count,
                     (const char *)response->message.data);
        return true;
    }
    uint32_t count = stream->sent - stream->acknowledged;
    bool is_ordered = response->offset >= stream->offset_end &&
                      response->offset_end == response->offset + (int64_t)count;
    if (response->offset >= 0 && !is_ordered) {
        fuzz_violate(fuzz, "stream %u: record %u was acknowledged out of order", stream->number,
                     stream->acknowledged);
    }
    stream->offset_end = response->offset >= 0 ? response->offset_end : stream->offset_end;
    stream->is_placed = response->offset >= 0;
    stream->acknowledged = stream->sent;
    relaxed_ack_receipt(fuzz, stream, response);
    for (uint32_t index = 0; stream->is_placed && index < count; index++) {
        records_check_offset(fuzz, stream, stream->sent - count + index, response->offset + index);
    }
    stream->is_over = stream->sent + BATCH_RECORDS_MAX > STREAM_RECORDS_MAX;
    fuzz_count(fuzz, FUZZ_COUNT_written);
    return true;
}

/* Continue the scan of @writer with the fetch response @message. Return false to fetch again. */
static bool on_fetch_response(struct fuzz *fuzz,
                              struct fuzz_writer *writer,
                              const struct wire_message *message)
{
    const struct wire_fetch_response *response = &message->as.fetch_response;
    if (call_is_retriable(fuzz, response->error)) {
        /* Finding the leader by chance takes too long for small remote blocks, or at the end. */
        if (fuzz->tier || fuzz->is_draining) {
            writer->stream->leader = response->leader;
        }
        return false;
    }
    /* This replica may be behind the one that the scan read before, or may have purged a tombstone
     * that the scan needs. */
    bool may_fail = writer->level == WIRE_LEVEL_LOCAL || writer->stream->is_compacted;
    if (response->error == PYR_ERR_OUT_OF_RANGE && may_fail && writer->scan.offset > 0) {
        fuzz_count(fuzz, FUZZ_COUNT_scans_refused);
        return true;
    }
    fuzz_count(fuzz, FUZZ_COUNT_read);
    bool is_short = response->offset_committed < writer->offset_least &&
                    writer->exposed == fuzz->result->counts[FUZZ_COUNT_exposed];
    if (response->error != PYR_OK || is_short || response->offset_start != 0) {
        fuzz_violate(
            fuzz,
            "a read of '%s-%d' found offsets %lld to %lld (%s), but 0 to %lld were acknowledged",
            writer->stream->name, writer->stream->partition, (long long)response->offset_start,
            (long long)response->offset_committed, err_name(response->error),
            (long long)writer->offset_least);
        return true;
    }
    scan_batches(fuzz, &writer->scan, message->payload);
    bool skips = response->offset_next != writer->scan.offset && !writer->stream->is_compacted;
    if (skips || response->offset_next < writer->scan.offset ||
        (message->payload.count > 0 && response->offset_next > response->offset_committed)) {
        fuzz_violate(fuzz, "a read of '%s-%d' ends at %lld, but continues at %lld of %lld",
                     writer->stream->name, writer->stream->partition,
                     (long long)writer->scan.offset, (long long)response->offset_next,
                     (long long)response->offset_committed);
    }
    if (response->offset_next > writer->scan.offset || message->payload.count > 0) {
        writer->scan.cleaned_to = response->cleaned_to;
    }
    writer->scan.offset = response->offset_next;
    if (response->offset_committed > writer->scan_end) {
        writer->scan_end = response->offset_committed;
    }
    if (writer->scan.offset >= writer->scan_end) {
        scan_end(fuzz, &writer->scan, false);
        fuzz_count(fuzz, FUZZ_COUNT_scans);
        return true;
    }
    writer->call.is_open = false; /* Ignore further responses for the old offset. */
    call_open(fuzz, &writer->call, ATTEMPT_TIMEOUT_NS);
    return message->payload.count == 0;
}

/* Handle the response for the current task of @writer. Return false to retry. */
static bool on_task_response(struct fuzz *fuzz,
                             struct fuzz_writer *writer,
                             const struct wire_message *message)
{
    switch (writer->task) {
    case WRITER_LOOKUP:
        if (stream_begin(fuzz, writer, &message->as.metadata_response)) {
            writer->call.is_open = false;
            writer->task = WRITER_BEGINS;
            call_open(fuzz, &writer->call, ATTEMPT_TIMEOUT_NS);
            return false;
        }
        return true;
    case WRITER_BEGINS:
        if (message->as.producer_id_response.error != PYR_OK) {
            return false;
        }
        records_set_producer(fuzz, writer->stream, message->as.producer_id_response.producer,
                             message->as.producer_id_response.epoch);
        return true;
    case WRITER_WRITES:
        return on_produce_response(fuzz, writer->stream, &message->as.produce_response);
    case WRITER_READS:
        return on_fetch_response(fuzz, writer, message);
    case WRITER_MOVES:
        fuzz_count(fuzz, FUZZ_COUNT_leader_transfers);
        return true;
    }
    return true;
}

void writer_on_response(struct fuzz *fuzz, uint32_t index, const struct wire_message *message)
{
    struct fuzz_writer *writer = &fuzz->writers[index];
    uint64_t now_ns = cluster_sim_now_ns(fuzz->cluster);
    if (!call_matches(&writer->call, message)) {
        return;
    }
    if (on_task_response(fuzz, writer, message)) {
        writer->call.is_open = false;
        writer->next_ns = now_ns + prng_below(&fuzz->prng, fuzz->options->write_think_ns);
        return;
    }
    struct node_id leader = writer->stream ? writer->stream->leader : (struct node_id){0};
    call_retry(fuzz, &writer->call, leader);
    if (writer->task == WRITER_READS && writer->call.sent == 0 && writer->stream &&
        writer->stream->is_compacted && !fuzz->is_draining &&
        prng_chance(&fuzz->prng, 1, PAUSE_ONE_IN)) {
        /* Pause in the middle of a scan, while tombstones are purged. */
        writer->call.retry_ns +=
            prng_below(&fuzz->prng, 2 * fuzz->options->tombstone_ms * NS_PER_MS);
    }
    if (now_ns - writer->call.since_ns > GIVE_UP_NS && writer->task != WRITER_BEGINS) {
        writer->call.is_open = false; /* Keep its batch in case the topic is restored. */
        writer->stream = nullptr;
    }
}
