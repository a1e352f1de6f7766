/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A batch gets its sequence number and is queued for sending without releasing the producer's lock
 * in between, so batches are always sent in sequence order.
 */
#include "client/producer/partition_producer.h"

#include "client/internal.h"
#include "record/compress.h"

/* Values of the acks field in PRODUCE. */
enum { WIRE_ACKS_NONE = 0, WIRE_ACKS_LEADER = 1, WIRE_ACKS_ALL = 2 };

/* The value that a PRODUCE request carries in an unset fencing token or expected end offset. */
enum { WIRE_NONE = -1 };

struct client_producer {
    struct client *client;
    struct client_producer_options options;
    int64_t token;
    bool owns_id; /* The producer requested its own ID. An ID from the options cannot be renewed. */

    pthread_mutex_t lock; /* Taken before the client's lock. Guards the fields below. */
    struct client_stream stream;
    struct batch_identity stamp; /* ID, epoch and sequence for the next batch. */
};

/* -- Batches -- */

enum pyr_err client_batch_begin(struct client *client,
                                size_t bytes,
                                struct client_batch *ret_batch,
                                struct pyr_error *reterr)
{
    struct bytes_mut payload;
    ASSERT(bytes > BATCH_HEADER_BYTES);

    if (bytes > BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_TOO_LARGE,
                       "batch is too large: the maximum is %lld bytes, not %zu",
                       (long long)BATCH_BYTES_MAX, bytes);
    }
    struct transport_buffer *frame = client_frame_acquire(client, WIRE_PRODUCE, bytes, &payload);
    if (!frame) {
        return err_set(reterr, PYR_ERR_BUSY, "client memory limit reached by in-flight requests");
    }
    builder_init(&ret_batch->builder, payload);
    ret_batch->frame = frame;
    ret_batch->compressed = (struct bytes_mut){0};
    return PYR_OK;
}

void client_batch_grow(struct client *client, struct client_batch *batch, size_t bytes)
{
    struct bytes_mut payload;
    struct transport_buffer *frame = client_frame_acquire(client, WIRE_PRODUCE, bytes, &payload);

    if (frame) {
        builder_move(&batch->builder, payload);
        transport_buffer_release(batch->frame);
        batch->frame = frame;
    }
}

void client_batch_compress(struct client *client,
                           struct client_batch *batch,
                           struct adaptive *adaptive)
{
    struct bytes records = builder_records(&batch->builder);
    ASSERT(!batch->compressed.data);

    if (!adaptive_should_try(adaptive, records.count)) {
        return;
    }
    struct bytes_mut payload = {0};
    size_t space = adaptive_output_limit(records.count);
    struct transport_buffer *frame =
        client_frame_acquire(client, WIRE_PRODUCE, BATCH_HEADER_BYTES + space, &payload);
    if (!frame) {
        return;
    }
    struct bytes_mut out = {payload.data + BATCH_HEADER_BYTES, space};
    uint64_t begin_ns = io_now_mono_ns(client->io);
    struct bytes_mut workspace = {.count = adaptive_workspace_bytes(adaptive)};
    workspace.data = io_alloc_raw(client->io, workspace.count, COMPRESS_WORKSPACE_ALIGNMENT);
    size_t packed = 0;
    if (workspace.data) {
        packed = adaptive_compress(adaptive, records, workspace, out);
    }
    io_free(client->io, workspace.data);
    uint64_t duration_ns = io_now_mono_ns(client->io) - begin_ns;
    if (!adaptive_record_attempt(adaptive, records.count, packed, duration_ns)) {
        transport_buffer_release(frame);
        return;
    }
    transport_buffer_release(batch->frame);
    batch->frame = frame;
    batch->codec = adaptive->codec;
    batch->compressed = (struct bytes_mut){payload.data, BATCH_HEADER_BYTES + packed};
}

/* Write the header of @batch, taking fields such as the producer id and sequence number from
 * @stamp, and return the encoded batch. */
static struct bytes payload_seal(struct client_batch *batch, const struct batch_identity *stamp)
{
    ASSERT(batch->builder.record_count > 0);
    if (!batch->compressed.data) {
        const struct bytes_mut sealed = builder_seal(&batch->builder, stamp);
        return (struct bytes){sealed.data, sealed.count};
    }
    builder_seal_compressed(&batch->builder, stamp, batch->codec, batch->compressed);
    return (struct bytes){batch->compressed.data, batch->compressed.count};
}

void client_batch_drop(struct client_batch *batch)
{
    ASSERT(batch->frame);

    transport_buffer_release(batch->frame);
    batch->frame = nullptr;
}

/* -- Producers -- */

struct wire_message client_producer_id_prepare(struct client_call *call)
{
    call->target = CLIENT_ANY;
    call->is_idempotent = true;
    return (struct wire_message){.kind = WIRE_PRODUCER_ID,
                                 .as.producer_id = {.producer = -1, .epoch = -1}};
}

enum pyr_err client_producer_id_finish(struct client *client,
                                       struct client_call *call,
                                       struct client_producer_id *ret_number,
                                       struct pyr_error *reterr)
{
    enum pyr_err err = client_result(&call->error, reterr);
    if (err == PYR_OK) {
        const struct wire_producer_id_response *response = &call->response.as.producer_id_response;
        *ret_number = (struct client_producer_id){response->producer, (int16_t)response->epoch};
        ASSERT(ret_number->producer >= 0);
    } else {
        err_wrap(reterr, "request a producer ID");
    }
    client_call_release(client, call);
    return err;
}

enum pyr_err client_producer_id_request(struct client *client,
                                        uint32_t timeout_ms,
                                        struct client_producer_id *ret_number,
                                        struct pyr_error *reterr)
{
    struct client_call call = {.deadline_ns = client_deadline_ns(client, timeout_ms)};
    struct wire_message message = client_producer_id_prepare(&call);
    struct pyr_error error;

    if (client_call_sync(client, &call, &message, nullptr, &error) != PYR_OK) {
        call.error = error;
    }
    return client_producer_id_finish(client, &call, ret_number, reterr);
}

/* Restart at sequence 0 with the producer ID @number. */
static void sequence_reset(struct client_producer *producer,
                           const struct client_producer_id *number)
{
    producer->stamp.producer_id = number->producer;
    producer->stamp.producer_epoch = number->epoch;
    producer->stamp.base_sequence = 0;
}

static enum pyr_err producer_id_renew(struct client_producer *producer, struct pyr_error *reterr)
{
    struct client_producer_id number;
    ASSERT(list_is_empty(&producer->stream.calls));
    TRY(client_producer_id_request(producer->client, producer->options.timeout_ms, &number,
                                   reterr));
    sequence_reset(producer, &number);
    return PYR_OK;
}

enum pyr_err client_producer_open(struct client *client,
                                  const struct client_producer_options *options,
                                  struct client_producer **ret_producer,
                                  struct pyr_error *reterr)
{
    struct client_producer *producer = CLIENT_NEW(client->io, struct client_producer, 1);
    if (!producer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a producer");
    }
    producer->client = client;
    producer->options = *options;
    producer->stamp = BATCH_IDENTITY_NONE;
    /* With acks=0 nothing is ever retried, so turn off idempotence (that is, set is_plain). */
    producer->options.is_plain = options->is_plain || options->acks == PYR_ACKS_NONE;
    (void)pthread_mutex_init(&producer->lock, nullptr);
    producer->token = options->token ? *options->token : WIRE_NONE;
    producer->owns_id = !options->number;
    enum pyr_err err = PYR_OK;
    if (options->number && !producer->options.is_plain) {
        sequence_reset(producer, options->number);
    } else if (!producer->options.is_plain) {
        err = producer_id_renew(producer, reterr);
    }
    if (err != PYR_OK) {
        client_producer_close(producer);
        return err;
    }
    *ret_producer = producer;
    return PYR_OK;
}

void client_producer_close(struct client_producer *producer)
{
    if (producer) {
        ASSERT(list_is_empty(&producer->stream.calls));
        (void)pthread_mutex_destroy(&producer->lock);
        io_free(producer->client->io, producer);
    }
}

/* -- Appends -- */

static void append_done(struct client_call *call)
{
    struct client_append *append = call->ctx;
    const struct client_producer *producer = append->producer;
    const struct wire_produce_response *response = &call->response.as.produce_response;

    append->error = call->error;
    append->receipt = (struct pyr_receipt){.partition = producer->options.partition->number,
                                           .offset = -1,
                                           .offset_end = -1};
    if (call->error.code == PYR_OK && call->response.kind == WIRE_PRODUCE_RESPONSE) {
        append->receipt.epoch = response->epoch;
        append->receipt.offset = response->offset;
        append->receipt.offset_end = response->offset_end;
        append->receipt.replicas_in_memory = response->replicas_in_memory;
        append->receipt.replicas_durable = response->replicas_durable;
    }
    client_call_release(producer->client, call);
    append->done(append);
}

/* Restart at sequence 0 in the next producer epoch. The epoch has only 16 bits, so a new producer
 * ID follows the last one. */
static enum pyr_err epoch_advance(struct client_producer *producer, struct pyr_error *reterr)
{
    if (producer->stamp.producer_epoch < INT16_MAX) {
        producer->stamp.producer_epoch++;
        producer->stamp.base_sequence = 0;
        return PYR_OK;
    }
    if (producer->owns_id) {
        return producer_id_renew(producer, reterr);
    }
    return err_set(reterr, PYR_ERR_FAILED,
                   "each failed batch increments the producer epoch, which is now at its "
                   "maximum; open a new producer");
}

/* If a batch has failed, resume sending with a new producer epoch. The caller holds the lock. */
static enum pyr_err stream_renew(struct client_producer *producer, struct pyr_error *reterr)
{
    struct client *client = producer->client;

    if (producer->options.is_plain) {
        return PYR_OK;
    }
    client_lock(client);
    bool is_broken = producer->stream.is_broken;
    bool is_empty = list_is_empty(&producer->stream.calls);
    client_unlock(client);
    if (!is_broken) {
        return PYR_OK;
    }
    if (!is_empty) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "a batch failed; retry once the batches sent after it have completed");
    }
    /* If this fails, the stream must stay broken, so that no batch is sent in the old epoch. */
    TRY(epoch_advance(producer, reterr));
    client_lock(client);
    producer->stream = (struct client_stream){0};
    client_unlock(client);
    return PYR_OK;
}

/* Finish the header of @batch with the next sequence number, and start appending the batch. The
 * caller holds the producer's lock. */
static enum pyr_err append_start(struct client_producer *producer,
                                 struct client_batch *batch,
                                 struct client_append *append,
                                 struct pyr_error *reterr)
{
    static const uint8_t acks[] = {[PYR_ACKS_ALL] = WIRE_ACKS_ALL,
                                   [PYR_ACKS_LEADER] = WIRE_ACKS_LEADER,
                                   [PYR_ACKS_NONE] = WIRE_ACKS_NONE};
    const struct client_producer_options *options = &producer->options;
    uint32_t timeout_ms =
        options->timeout_ms > 0 ? options->timeout_ms : producer->client->timeout_ms;
    int32_t record_count = batch->builder.record_count;
    uint64_t now_ns = io_now_mono_ns(producer->client->io);
    if (append->deadline_ns == 0) {
        append->deadline_ns = now_ns + (timeout_ms * NS_PER_MS);
    }
    uint64_t left_ms =
        append->deadline_ns > now_ns ? (append->deadline_ns - now_ns) / NS_PER_MS : 0;
    struct wire_message message = {
        .kind = WIRE_PRODUCE,
        .payload = payload_seal(batch, &producer->stamp),
        .as.produce = {.log = client_partition_log(producer->client, options->partition),
                       .acks = acks[options->acks],
                       .timeout_ms = (uint32_t)MIN(left_ms, CLIENT_RESPONSE_MS_MAX),
                       .token = producer->token,
                       .is_strict = !options->is_plain,
                       .expected_end = append->expected_end ? *append->expected_end : WIRE_NONE}};

    append->producer = producer;
    append->call = (struct client_call){
        .target = CLIENT_LEADER,
        .partition = options->partition,
        .stream = options->is_plain ? nullptr : &producer->stream,
        .lane = lane_of(options->lane, false),
        .is_idempotent = !options->is_plain,
        .is_one_way = options->acks == PYR_ACKS_NONE,
        .deadline_ns = append->deadline_ns,
        .done = append_done,
        .ctx = append,
    };
    TRY(client_call_start(producer->client, &append->call, &message, batch->frame, reterr));
    if (!options->is_plain) {
        /* Sequence numbers wrap around, as in Kafka. */
        producer->stamp.base_sequence =
            (int32_t)(((uint32_t)producer->stamp.base_sequence + (uint32_t)record_count) &
                      INT32_MAX);
    }
    return PYR_OK;
}

enum pyr_err client_produce_start(struct client_producer *producer,
                                  struct client_batch *batch,
                                  struct client_append *append,
                                  struct pyr_error *reterr)
{
    ASSERT(batch->frame);

    (void)pthread_mutex_lock(&producer->lock);
    enum pyr_err err = stream_renew(producer, reterr);
    if (err == PYR_OK) {
        err = append_start(producer, batch, append, reterr);
    } else {
        transport_buffer_release(batch->frame);
    }
    (void)pthread_mutex_unlock(&producer->lock);
    batch->frame = nullptr;
    return err;
}

static void produce_done(struct client_append *append)
{
    client_waiter_post(append->ctx);
}

enum pyr_err client_produce(struct client_producer *producer,
                            struct client_batch *batch,
                            struct pyr_receipt *ret_receipt,
                            struct pyr_error *reterr)
{
    struct client_waiter wake;
    client_waiter_init(&wake, producer->client);
    struct client_append append = {.done = produce_done, .ctx = &wake};

    enum pyr_err err = client_produce_start(producer, batch, &append, reterr);
    if (err == PYR_OK) {
        (void)client_waiter_wait(&wake, IO_TIME_NEVER);
        err = client_result(&append.error, reterr);
        if (err == PYR_OK && ret_receipt) {
            *ret_receipt = append.receipt;
        }
    }
    return err;
}
