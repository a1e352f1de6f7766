/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzer clients that speak Kafka's protocol. Each is an idempotent producer of one stream, with up
 * to five batches in flight like Kafka's Java client, and now and then fetches its whole partition.
 * Most fetches use a session, which stays open while the client produces.
 * check_records.c checks their records together with those of the native clients.
 *
 * A Kafka request names its topic, so these clients use KAFKA_TOPIC, which is never deleted.
 */
#include "node/shard/metadata_view.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

enum { TIMEOUT_MS = 2000, SCAN_ONE_IN = 5, FETCH_BYTES = 16384 };

#define ATTEMPT_TIMEOUT_NS (3 * NS_PER_S)
#define RETRY_NS           (100 * NS_PER_MS)

static uint64_t below(struct kafka_writer *writer, uint64_t end)
{
    return prng_below(&writer->prng, end);
}

static uint64_t now_ns(const struct kafka_writer *writer)
{
    return cluster_sim_now_ns(writer->fuzz->cluster);
}

/* -- Requests -- */

/* Send @request in a random version from @version_first on. */
static void send_request(struct kafka_writer *writer,
                         int16_t key,
                         int16_t version_first,
                         const union kafka_request *request)
{
    int64_t version = prng_between(&writer->prng, version_first, kafka_api_of(key)->version_last);
    if (writer->client.pending_count == 0) {
        writer->timeout_ns = now_ns(writer) + ATTEMPT_TIMEOUT_NS;
    }
    kafka_client_send(&writer->client, key, (int16_t)version, request);
}

static void send_metadata(struct kafka_writer *writer)
{
    struct kafka_metadata_request_topic topic = {.name = bytes_of_text(KAFKA_TOPIC)};
    send_request(writer, KAFKA_API_Metadata, 7,
                 &(union kafka_request){.metadata = {.topics = &topic, .topics_count = 1}});
}

/* Send the first batch that is not in flight. It is a new one if there is no batch to retry. */
static void send_batch(struct kafka_writer *writer)
{
    struct fuzz_stream *stream = writer->stream;
    uint32_t index = writer->client.pending_count;
    if (index == writer->batch_count) {
        stream->sent += 1 + (uint32_t)below(writer, BATCH_RECORDS_MAX);
        writer->batch_ends[writer->batch_count++] = stream->sent;
    }
    static uint8_t memory[(BATCH_RECORDS_MAX + 1) * VALUE_BYTES_MAX];
    uint32_t first = index > 0 ? writer->batch_ends[index - 1] : stream->acknowledged;
    struct kafka_produce_request_partition partition = {
        stream->partition, records_batch(writer->fuzz, stream, first, writer->batch_ends[index],
                                         (struct bytes_mut){memory, sizeof memory})};
    struct kafka_produce_request_topic topic = {.name = bytes_of_text(KAFKA_TOPIC),
                                                .partition_data = &partition,
                                                .partition_data_count = 1};
    const union kafka_request request = {.produce = {.acks = -1,
                                                     .timeout_ms = TIMEOUT_MS,
                                                     .topic_data = &topic,
                                                     .topic_data_count = 1}};
    memcpy(topic.topic_id.value, cluster_log_topic(&writer->stream->log, &partition.index).value,
           TOPIC_ID_BYTES);
    send_request(writer, KAFKA_API_Produce, 3, &request);
}

static void send_fetch(struct kafka_writer *writer)
{
    struct kafka_fetch_request_partition partition = {.partition = writer->stream->partition,
                                                      .current_leader_epoch = writer->leader_epoch,
                                                      .fetch_offset = writer->scan.offset,
                                                      .last_fetched_epoch = -1,
                                                      .partition_max_bytes =
                                                          (int32_t)below(writer, FETCH_BYTES)};
    struct kafka_fetch_request_topic topic = {.topic = bytes_of_text(KAFKA_TOPIC),
                                              .partitions = &partition,
                                              .partitions_count = 1};
    memcpy(topic.topic_id.value,
           cluster_log_topic(&writer->stream->log, &partition.partition).value, TOPIC_ID_BYTES);
    if (writer->session_id == 0 || below(writer, 50) == 0) {
        writer->session_epoch = below(writer, 4) == 0 ? -1 : 0;
        writer->fetch_version =
            (int16_t)prng_between(&writer->prng, 4, kafka_api_of(KAFKA_API_Fetch)->version_last);
    }
    writer->is_partition_omitted =
        writer->session_epoch > 0 && partition.fetch_offset == writer->wanted.fetch_offset &&
        partition.current_leader_epoch == writer->wanted.current_leader_epoch;
    writer->wanted = partition;
    const union kafka_request request = {
        .fetch = {.replica_id = -1,
                  .max_wait_ms = (int32_t)below(writer, 300),
                  .min_bytes = below(writer, 2) ? 1 : (int32_t)below(writer, FETCH_BYTES),
                  .max_bytes = FETCH_BYTES,
                  .session_id = writer->session_id,
                  .session_epoch = writer->session_epoch,
                  .topics = &topic,
                  .topics_count = !writer->is_partition_omitted}};
    writer->offset_least = records_acknowledged_end(writer->fuzz, &writer->stream->log);
    /* An idle partition may not have heard of others' writes yet. A fetch that waits at the end of
     * the log can make it idle. */
    bool may_become_idle = writer->session_epoch > 0 && request.fetch.max_wait_ms > 0 &&
                           partition.fetch_offset == writer->high_watermark;
    if (writer->is_partition_omitted || may_become_idle) {
        writer->offset_least = MIN(writer->offset_least, writer->stream->offset_end);
    }
    writer->timeout_ns = now_ns(writer) + ATTEMPT_TIMEOUT_NS;
    kafka_client_send(&writer->client, KAFKA_API_Fetch, writer->fetch_version, &request);
}

/* -- Responses -- */

/* Ignore the responses that are still due, and ask for the leader before the next attempt. */
static void back_off(struct kafka_writer *writer)
{
    writer->needs_metadata = true;
    writer->next_ns = now_ns(writer) + below(writer, RETRY_NS);
}

/* Return whether @code is KAFKA_NONE. Kafka's clients must retry after any other code. */
static bool check_error(struct kafka_writer *writer, const char *api, int16_t code)
{
    struct fuzz *fuzz = writer->fuzz;
    bool may_fail = code == KAFKA_NONE || code == KAFKA_NOT_LEADER_OR_FOLLOWER ||
                    code == KAFKA_UNKNOWN_TOPIC_OR_PARTITION || code == KAFKA_REQUEST_TIMED_OUT ||
                    code == KAFKA_FENCED_LEADER_EPOCH || code == KAFKA_UNKNOWN_LEADER_EPOCH ||
                    code == KAFKA_NOT_ENOUGH_REPLICAS || code == KAFKA_KAFKA_STORAGE_ERROR ||
                    code == KAFKA_COORDINATOR_LOAD_IN_PROGRESS || code == KAFKA_UNKNOWN_TOPIC_ID ||
                    code == KAFKA_FETCH_SESSION_ID_NOT_FOUND;
    if (!may_fail) {
        fuzz_violate(fuzz, "stream %u: %s failed with Kafka's error %d after record %u",
                     writer->stream->number, api, code, writer->stream->acknowledged);
    }
    if (code != KAFKA_NONE) {
        fuzz_trace(fuzz, "stream %u: %s on node %d failed with Kafka's error %d",
                   writer->stream->number, api, writer->node + 1, code);
        fuzz_count(fuzz, FUZZ_COUNT_retries);
        back_off(writer);
    }
    return code == KAFKA_NONE;
}

static void on_metadata(struct kafka_writer *writer, const struct kafka_metadata_response *response)
{
    ASSERT(response->topics_count == 1);
    const struct kafka_metadata_response_topic *topic = &response->topics[0];
    uint32_t number = (uint32_t)writer->stream->partition;
    int32_t leader = number < topic->partitions_count ? topic->partitions[number].leader_id : -1;
    if (leader - 1 != writer->node) {
        kafka_client_disconnect(&writer->client);
    }
    if (leader < 0) {
        writer->node = NO_NODE;
        back_off(writer);
        return;
    }
    writer->needs_metadata = false;
    writer->node = leader - 1;
    writer->leader_epoch = topic->partitions[number].leader_epoch;
}

static void on_producer_id(struct kafka_writer *writer,
                           const struct kafka_init_producer_id_response *response)
{
    if (check_error(writer, "InitProducerId", response->error_code)) {
        records_set_producer(writer->fuzz, writer->stream, response->producer_id,
                             response->producer_epoch);
    }
}

static void on_produce(struct kafka_writer *writer, const struct kafka_produce_response *response)
{
    struct fuzz_stream *stream = writer->stream;
    ASSERT(response->responses_count == 1 && response->responses[0].partition_responses_count == 1);
    const struct kafka_produce_response_partition *row = response->responses[0].partition_responses;
    if (writer->needs_metadata || !check_error(writer, "Produce", row->error_code)) {
        return;
    }
    if (row->base_offset < stream->offset_end) {
        fuzz_violate(writer->fuzz, "stream %u: record %u was acknowledged out of order",
                     stream->number, stream->acknowledged);
    }
    stream->offset_end = row->base_offset;
    while (stream->acknowledged < writer->batch_ends[0]) {
        records_check_offset(writer->fuzz, stream, stream->acknowledged++, stream->offset_end++);
    }
    stream->is_placed = true;
    stream->safe = stream->acknowledged;
    stream->safe_end = stream->offset_end;
    writer->batch_count--;
    memmove(writer->batch_ends, writer->batch_ends + 1, writer->batch_count * sizeof(uint32_t));
    fuzz_count(writer->fuzz, FUZZ_COUNT_kafka_written);
}

static void on_fetched(struct kafka_writer *writer,
                       const struct kafka_fetch_response_partition *row)
{
    struct fuzz *fuzz = writer->fuzz;
    writer->high_watermark = row->high_watermark;
    if (!check_error(writer, "Fetch", row->error_code)) {
        return;
    }
    /* A fetch does not wait for the object store, or for memory, beyond its timeout. */
    uint64_t earliest_sent_ns = now_ns(writer) - MIN(ATTEMPT_TIMEOUT_NS, now_ns(writer));
    bool may_be_empty = fuzz->tier || memory_was_shrunk(fuzz, writer->node, earliest_sent_ns);
    if (row->records.pieces[0].count == 0 && writer->scan.offset < row->high_watermark &&
        !may_be_empty) {
        /* A Kafka consumer advances only past the batches that it receives. */
        fuzz_violate(fuzz,
                     "stream %u: a Kafka fetch of '%s-%d'%s at %lld of %lld returned no batch",
                     writer->stream->number, KAFKA_TOPIC, writer->stream->partition,
                     writer->stream->is_compacted ? " (compacted)" : "",
                     (long long)writer->scan.offset, (long long)row->high_watermark);
    }
    scan_batches(fuzz, &writer->scan, row->records.pieces[0]);
    if (row->high_watermark < writer->offset_least || row->high_watermark < writer->scan.offset ||
        row->log_start_offset > 0) {
        fuzz_violate(fuzz,
                     "stream %u: a Kafka fetch found offsets %lld to %lld, but 0 to %lld were "
                     "acknowledged and %lld were read",
                     writer->stream->number, (long long)row->log_start_offset,
                     (long long)row->high_watermark, (long long)writer->offset_least,
                     (long long)writer->scan.offset);
    }
    writer->is_scanning = writer->scan.offset < row->high_watermark;
    if (!writer->is_scanning) {
        /* Kafka's protocol cannot tell a slow reader that it has missed a tombstone. */
        if (!writer->stream->is_compacted) {
            scan_end(fuzz, &writer->scan, false);
        }
        fuzz_count(fuzz, FUZZ_COUNT_kafka_scans);
        /* A fetch at the end of the log makes the partition idle. */
        writer->is_scanning = row->records.pieces[0].count > 0 && below(writer, 4) > 0;
    }
    if (writer->is_partition_omitted && row->records.pieces[0].count > 0) {
        fuzz_count(fuzz, FUZZ_COUNT_kafka_wakeups);
    }
}

static void on_fetch(struct kafka_writer *writer, const struct kafka_fetch_response *response)
{
    bool is_incremental = writer->session_epoch++ > 0;
    writer->session_id = response->session_id;
    if (!check_error(writer, "Fetch", response->error_code)) {
        return;
    }
    if (is_incremental && response->responses_count == 0) {
        const struct bytes nothing = {0};
        on_fetched(writer, &(struct kafka_fetch_response_partition){.high_watermark =
                                                                        writer->high_watermark,
                                                                    .records = {&nothing, 1}});
        return;
    }
    ASSERT(response->responses_count == 1 && response->responses[0].partitions_count == 1);
    on_fetched(writer, response->responses[0].partitions);
}

static void on_response(void *ctx,
                        const struct kafka_header *header,
                        union kafka_response *response)
{
    struct kafka_writer *writer = ctx;
    writer->timeout_ns = now_ns(writer) + ATTEMPT_TIMEOUT_NS;
    if (header->key == KAFKA_API_Metadata) {
        on_metadata(writer, &response->metadata);
    } else if (header->key == KAFKA_API_InitProducerId) {
        on_producer_id(writer, &response->init_producer_id);
    } else if (header->key == KAFKA_API_Produce) {
        on_produce(writer, &response->produce);
    } else {
        on_fetch(writer, &response->fetch);
    }
}

static void on_close(void *ctx)
{
    struct kafka_writer *writer = ctx;
    writer->node = NO_NODE;
    back_off(writer);
}

/* -- Choosing the next request -- */

/* Start a stream if a random node knows the topic. The checkers need its log id, which Kafka's
 * protocol does not reveal. */
static void stream_begin(struct fuzz *fuzz, struct kafka_writer *writer)
{
    int32_t number = (int32_t)below(writer, (uint64_t)fuzz->options->nodes);
    if (!cluster_sim_is_up(fuzz->cluster, number) || fuzz->stream_count == STREAMS_MAX) {
        return;
    }
    const struct view_topic *topic = view_topic_by_name(
        service_metadata(cluster_sim_broker(fuzz->cluster, number, 0)), bytes_of_text(KAFKA_TOPIC));
    if (!topic) {
        return;
    }
    int32_t partition = (int32_t)below(writer, (uint64_t)topic->topic.partition_count);
    writer->stream = &fuzz->streams[fuzz->stream_count];
    *writer->stream = (struct fuzz_stream){
        .number = fuzz->stream_count++,
        .name = KAFKA_TOPIC,
        .partition = partition,
        .key = topic->partitions[partition].shard_key,
        .log = topic->partitions[partition].log,
        .producer = -1,
        .is_compacted =
            topic_config_number(&topic->topic, TOPIC_CONFIG_CLEANUP) == TOPIC_CLEANUP_COMPACT,
        .is_kafka = true};
    /* Half of the clients start with a stale leader, which refuses their first batches. */
    writer->node = number;
    writer->leader_epoch = -1;
    writer->needs_metadata = below(writer, 2) == 0;
}

static bool reconnect(struct fuzz *fuzz, struct kafka_writer *writer)
{
    if (writer->node == NO_NODE) {
        writer->node = (int32_t)below(writer, (uint64_t)fuzz->options->nodes);
    }
    uint32_t shard = (uint32_t)below(writer, FUZZ_SHARDS_MAX);
    if (!kafka_client_connect(&writer->client, fuzz->cluster, writer->node, shard)) {
        on_close(writer);
    }
    return writer->client.connection != nullptr;
}

static void send_batches(struct fuzz *fuzz, struct kafka_writer *writer)
{
    while (writer->client.pending_count < writer->batch_count) {
        send_batch(writer);
    }
    if (fuzz->is_draining) {
        return;
    }
    for (uint64_t count = 1 + below(writer, 3); count > 0; count--) {
        if (writer->batch_count < KAFKA_BATCHES_MAX &&
            writer->stream->sent + BATCH_RECORDS_MAX <= STREAM_RECORDS_MAX) {
            send_batch(writer);
        }
    }
    writer->next_ns = now_ns(writer) + below(writer, 2 * fuzz->options->write_think_ns);
}

static void send_next(struct fuzz *fuzz, struct kafka_writer *writer)
{
    const struct kafka_client *client = &writer->client;
    if (client->pending_count > 0 &&
        (writer->needs_metadata || client->pending[0].key != KAFKA_API_Produce)) {
        return;
    }
    if (writer->needs_metadata) {
        send_metadata(writer);
    } else if (writer->stream->producer < 0) {
        send_request(
            writer, KAFKA_API_InitProducerId, 0,
            &(union kafka_request){.init_producer_id = {.producer_id = -1, .producer_epoch = -1}});
    } else if (writer->is_scanning) {
        send_fetch(writer);
    } else if (writer->batch_count == 0 && below(writer, SCAN_ONE_IN) == 0) {
        writer->is_scanning = true;
        if (writer->session_id == 0 ||
            below(writer, 3) == 0) { /* Otherwise, continue the last scan. */
            writer->scan = scan_of(writer->stream);
        }
    } else {
        send_batches(fuzz, writer);
    }
}

static bool is_idle(const struct kafka_writer *writer)
{
    return writer->batch_count == 0 && !writer->is_scanning;
}

static void writer_step(struct fuzz *fuzz, struct kafka_writer *writer)
{
    if (writer->client.pending_count > 0 && writer->timeout_ns <= now_ns(writer)) {
        kafka_client_disconnect(&writer->client);
        on_close(writer);
    }
    if (writer->next_ns > now_ns(writer) || (fuzz->is_draining && is_idle(writer))) {
        return;
    }
    if (!writer->stream) {
        stream_begin(fuzz, writer);
    } else if (writer->client.connection || reconnect(fuzz, writer)) {
        send_next(fuzz, writer);
    }
}

void kafka_writers_init(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->kafka_writers; index++) {
        struct kafka_writer *writer = &fuzz->kafka_writers[index];
        writer->fuzz = fuzz;
        writer->prng = prng_of(fuzz->options->seed, 100 + index);
        writer->client =
            (struct kafka_client){.on_response = on_response, .on_close = on_close, .ctx = writer};
    }
}

void kafka_writers_deinit(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->kafka_writers; index++) {
        kafka_client_deinit(&fuzz->kafka_writers[index].client);
    }
}

void kafka_writers_step(struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->kafka_writers; index++) {
        writer_step(fuzz, &fuzz->kafka_writers[index]);
    }
}

bool kafka_writers_are_done(const struct fuzz *fuzz)
{
    for (uint32_t index = 0; index < fuzz->options->kafka_writers; index++) {
        if (!is_idle(&fuzz->kafka_writers[index])) {
            return false;
        }
    }
    return true;
}
