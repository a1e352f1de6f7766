/* SPDX-License-Identifier: Apache-2.0 */
#include "client/producer/accumulator.h"

#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/io.h"
#include "record/compress.h"
#include "record/partitioner.h"
#include "record/public_record.h"

/* -- Waiting -- */

void producer_lock(struct pyr_producer *producer)
{
    int error = pthread_mutex_lock(&producer->lock);
    ASSERT(error == 0);
}

void producer_unlock(struct pyr_producer *producer)
{
    int error = pthread_mutex_unlock(&producer->lock);
    ASSERT(error == 0);
}

void producer_wait(struct pyr_producer *producer, uint64_t until_ns)
{
    const struct timespec until = {.tv_sec = (time_t)(until_ns / NS_PER_S),
                                   .tv_nsec = (long)(until_ns % NS_PER_S)};
    ASSERT(until_ns != IO_TIME_NEVER);

    (void)pthread_cond_timedwait(&producer->ended, &producer->lock, &until);
}

static uint64_t now_ns_of(const struct pyr_producer *producer)
{
    return io_now_mono_ns(producer->client->io);
}

/* -- Completion -- */

/* Run the delivery callbacks of @parcel. Call without the lock. */
static void parcel_tell(struct parcel *parcel)
{
    struct pyr_producer *producer = parcel->lane->producer;
    const struct client_receipt *whole = &parcel->append.receipt;
    struct teller self = {0};
    if (parcel->listener_count == 0) {
        return;
    }
    program_tell_begin(producer->client, &self);
    for (uint32_t index = 0; index < parcel->listener_count; index++) {
        const struct listener *listener = &parcel->listeners[index];
        bool is_known = whole->offset >= 0;
        const struct pyr_receipt receipt = {
            .offset = is_known ? whole->offset + listener->first : -1,
            .offset_end = is_known ? whole->offset + listener->end : -1,
            .epoch = whole->epoch,
            .copies_memory = whole->copies_memory,
            .copies_durable = whole->copies_durable,
            .partition = parcel->lane->number};
        ASSERT(listener->end > listener->first);
        listener->delivered(listener->ctx, &receipt, &parcel->append.error); /* PRO-1 */
    }
    program_tell_end(producer->client, &self);
}

/* Unlink and free the completed @parcel, under the lock. */
static void parcel_forget(struct parcel *parcel)
{
    struct pyr_producer *producer = parcel->lane->producer;
    ASSERT(producer->bytes >= parcel->bytes);

    *(parcel->previous ? &parcel->previous->next : &producer->first) = parcel->next;
    *(parcel->next ? &parcel->next->previous : &producer->last) = parcel->previous;
    producer->bytes -= parcel->bytes;
    bool has_failed = parcel->append.error.code != PYR_OK && parcel->is_unheard;
    if (has_failed && producer->trouble.code == PYR_OK) {
        producer->trouble = parcel->append.error;
    }
    free(parcel->listeners);
    free(parcel);
    (void)pthread_cond_broadcast(&producer->ended);
}

/* Add the partition to the error of @parcel and run its callbacks. Call without the lock. */
static void parcel_end(struct parcel *parcel)
{
    struct pyr_producer *producer = parcel->lane->producer;
    ASSERT(!parcel->batch.frame);

    if (parcel->append.error.code != PYR_OK) {
        err_wrap(&parcel->append.error, "%s-%" PRIu32, producer->name, parcel->lane->number);
    }
    parcel_tell(parcel);
}

/* -- Sending -- */

/* Compress and send @parcel. Called without the lock, by the queue's sending thread. */
static void parcel_send(struct parcel *parcel)
{
    struct lane *lane = parcel->lane;
    struct pyr_producer *producer = lane->producer;
    struct client *client = producer->client->client;
    struct client_append *append = &parcel->append;
    struct client_batch batch = parcel->batch;
    enum pyr_err err = PYR_OK;
    ASSERT(parcel->is_closed);

    parcel->batch.frame = NULL; /* The batch may be freed before the send returns. */
    if (lane->workspace.data) {
        client_batch_pack(client, &batch, &lane->adaptive, lane->workspace);
    }
    if (append->deadline_ns <= now_ns_of(producer)) {
        client_batch_drop(&batch);
        err = err_set(&append->error, PYR_ERR_BUSY, "timed out in the send queue");
    } else {
        err = client_produce_start(lane->inner, &batch, append, &append->error);
    }
    if (err != PYR_OK) {
        append->receipt = (struct client_receipt){.offset = -1, .offset_end = -1};
        producer_lock(producer);
        parcel->lane_next = producer->failed;
        producer->failed = parcel;
        client_chore_start(client, &producer->chore, 0);
        producer_unlock(producer);
    }
}

bool lanes_grow(struct pyr_producer *producer)
{
    uint32_t count = client_topic_partitions(producer->client->client, producer->topic);
    ASSERT(count > 0);

    if (count > producer->lane_count) {
        struct lane **lanes = realloc(producer->lanes, count * sizeof(struct lane *));
        if (!lanes) {
            return producer->lane_count > 0;
        }
        memset(lanes + producer->lane_count, 0,
               (count - producer->lane_count) * sizeof(struct lane *));
        producer->lanes = lanes;
        producer->lane_count = count;
    }
    producer->partition_count = count;
    return true;
}

/* Dequeue the next batch that is ready to send, or return NULL. */
static struct parcel *lane_pop(struct lane *lane)
{
    struct pyr_producer *producer = lane->producer;
    struct parcel *parcel = lane->first;
    ASSERT(!lane->first == !lane->last);

    if (!parcel || lane->sent >= producer->options.batches_max ||
        (!parcel->is_closed && parcel->due_ns > now_ns_of(producer))) {
        return NULL;
    }
    parcel->is_closed = true;
    lane->first = parcel->lane_next;
    lane->last = lane->first ? lane->last : NULL;
    lane->sent++;
    bool is_sticky = producer->options.partitioner != PYR_PARTITIONER_TURN;
    if (is_sticky && producer->turn == lane->number) {
        producer->turn = (producer->turn + 1) % producer->partition_count;
    }
    (void)lanes_grow(producer); /* On failure, keep the old count. */
    return parcel;
}

/* Send the ready batches of @lane. The caller must hold the lock, which is released while
 * sending. */
static void lane_push(struct lane *lane)
{
    struct pyr_producer *producer = lane->producer;
    struct parcel *parcel = NULL;
    ASSERT(producer->lane_count > lane->number);
    if (lane->is_pushed) {
        return; /* The sending thread checks the queue again (PRO-2). */
    }
    while ((parcel = lane_pop(lane)) != NULL) {
        lane->is_pushed = true;
        producer->pushers++;
        producer_unlock(producer);
        parcel_send(parcel);
        producer_lock(producer);
        ASSERT(lane->is_pushed);
        lane->is_pushed = false;
        producer->pushers--;
        (void)pthread_cond_broadcast(&producer->ended);
    }
}

static void parcel_done(struct client_append *append)
{
    struct parcel *parcel = append->ctx;
    struct lane *lane = parcel->lane;
    struct pyr_producer *producer = lane->producer;
    ASSERT(parcel->is_closed);

    parcel_end(parcel);
    producer_lock(producer);
    ASSERT(lane->sent > 0);
    lane->sent--;
    lane_push(lane);
    parcel_forget(parcel); /* Last, because pyr_producer_close waits for it. */
    producer_unlock(producer);
}

void lanes_hurry(struct pyr_producer *producer)
{
    ASSERT(producer->lanes);

    for (uint32_t index = 0; index < producer->lane_count; index++) {
        struct lane *lane = producer->lanes[index];
        if (lane && lane->last) {
            lane->last->is_closed = true;
            lane_push(lane);
        }
    }
}

/* Complete the batches that failed before they were sent. */
static void failures_tell(struct pyr_producer *producer)
{
    producer_lock(producer);
    struct parcel *failed = producer->failed;
    producer->failed = NULL;
    producer_unlock(producer);
    while (failed) {
        struct parcel *next = failed->lane_next;
        ASSERT(failed->append.error.code != PYR_OK);
        parcel_done(&failed->append);
        failed = next;
    }
}

void lanes_run(struct client_chore *chore)
{
    struct pyr_producer *producer = chore->ctx;
    uint64_t next_ns = IO_TIME_NEVER;
    uint64_t now_ns = now_ns_of(producer);
    ASSERT(producer->lanes);

    failures_tell(producer);
    producer_lock(producer);
    for (uint32_t index = 0; index < producer->lane_count; index++) {
        struct lane *lane = producer->lanes[index];
        if (!lane || !lane->first) {
            continue;
        }
        lane_push(lane);
        /* Re-arm for a batch that is still lingering, because no completion may come to send it.
         * Batches that were already due were sent above, or will be at the next completion. */
        const struct parcel *last = lane->last;
        if (last && !last->is_closed && last->due_ns > now_ns && last->due_ns < next_ns) {
            next_ns = last->due_ns;
        }
    }
    if (next_ns != IO_TIME_NEVER) {
        client_chore_start(producer->client->client, chore, next_ns);
    }
    producer_unlock(producer);
}

/* -- Accumulating -- */

/* Choose the partition for @given, under the lock. */
static uint32_t given_partition(struct pyr_producer *producer, const struct given *given)
{
    const struct pyr_record *record = given->records;
    enum pyr_partitioner partitioner = producer->options.partitioner;
    uint32_t count = producer->partition_count;
    uint32_t number = producer->turn % count; /* A recreated topic may have fewer partitions. */
    ASSERT(count <= producer->lane_count);

    if (given->partition != PYR_PARTITION_ANY) {
        return (uint32_t)given->partition;
    }
    if (partitioner == PYR_PARTITIONER_KEY && record->key) {
        const struct bytes key = {record->key, record->key_bytes};
        return (uint32_t)partitioner_partition(key, (int32_t)count);
    }
    if (partitioner == PYR_PARTITIONER_TURN) {
        producer->turn = (number + 1) % count;
    }
    return number;
}

/* Create the queue for partition @number, under the lock. */
static enum pyr_err lane_make(struct pyr_producer *producer,
                              uint32_t number,
                              struct pyr_error *reterr)
{
    struct client *client = producer->client->client;
    ASSERT(!producer->lanes[number]);

    static const enum client_acks acks[] = {[PYR_ACKS_ALL] = CLIENT_ACKS_ALL,
                                            [PYR_ACKS_LEADER] = CLIENT_ACKS_LEADER,
                                            [PYR_ACKS_NONE] = CLIENT_ACKS_NONE};
    const struct pyr_producer_options *options = &producer->options;
    const struct client_producer_options inner = {
        .partition = client_topic_partition(client, producer->topic, number),
        .acks = acks[options->acks],
        .is_plain = !options->is_idempotent,
        .number = options->is_idempotent ? &producer->number : NULL,
        .token = options->token >= 0 ? &options->token : NULL,
        .lane = number,
        .timeout_ms = options->timeout_ms};
    size_t workspace =
        options->compression == PYR_COMPRESSION_LZ4 ? compress_pack_workspace_bytes() : 0;
    struct lane *lane = calloc(1, sizeof *lane + COMPRESS_WORKSPACE_ALIGNMENT + workspace);
    if (!lane) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a partition");
    }
    enum pyr_err err = client_producer_open(client, &inner, &lane->inner, reterr);
    if (err != PYR_OK) {
        free(lane);
        return err;
    }
    if (workspace > 0) {
        uintptr_t end = (uintptr_t)(lane + 1);
        size_t gap = (COMPRESS_WORKSPACE_ALIGNMENT - end % COMPRESS_WORKSPACE_ALIGNMENT) %
                     COMPRESS_WORKSPACE_ALIGNMENT;
        lane->workspace = (struct bytes_mut){(uint8_t *)(lane + 1) + gap, workspace};
    }
    lane->producer = producer;
    lane->number = number;
    producer->lanes[number] = lane;
    return PYR_OK;
}

/* Ensure space for one more callback. */
static enum pyr_err listeners_grow(struct parcel *parcel, struct pyr_error *reterr)
{
    uint32_t room = parcel->listener_room > 0 ? 2 * parcel->listener_room : 4;
    ASSERT(parcel->listener_count <= parcel->listener_room);

    if (parcel->listener_count < parcel->listener_room) {
        return PYR_OK;
    }
    struct listener *listeners = realloc(parcel->listeners, room * sizeof *listeners);
    if (!listeners) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a delivery callback");
    }
    parcel->listeners = listeners;
    parcel->listener_room = room;
    return PYR_OK;
}

/* Return the end of the linger time, capped at half the time to @deadline_ns to leave time for
 * delivery. */
static uint64_t linger_until_ns(const struct pyr_producer *producer, uint64_t deadline_ns)
{
    uint64_t now_ns = now_ns_of(producer);
    uint64_t half_ns = deadline_ns > now_ns ? (deadline_ns - now_ns) / 2 : 0;
    uint64_t linger_ns = producer->options.linger_ms * NS_PER_MS;
    ASSERT(now_ns > 0);

    return now_ns + (linger_ns < half_ns ? linger_ns : half_ns);
}

/* Add a new batch that fits @given to the end of @lane, under the lock. PYR_ERR_BUSY: the memory
 * limit is reached. */
static enum pyr_err parcel_begin(struct lane *lane,
                                 const struct given *given,
                                 struct pyr_error *reterr)
{
    struct pyr_producer *producer = lane->producer;
    const struct pyr_producer_options *options = &producer->options;
    size_t room = given->is_whole || given->bytes > options->batch_bytes ? given->bytes
                                                                         : options->batch_bytes;
    ASSERT(!lane->last || lane->last->is_closed);

    if (producer->first && producer->bytes + room > options->memory_bytes_max) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "%" PRIu64 " bytes are buffered; the producer's limit is %" PRIu64,
                       producer->bytes, options->memory_bytes_max);
    }
    struct parcel *parcel = calloc(1, sizeof *parcel);
    if (!parcel) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a batch");
    }
    enum pyr_err err = listeners_grow(parcel, reterr);
    if (err == PYR_OK) {
        err = client_batch_begin(producer->client->client, room, &parcel->batch, reterr);
    }
    if (err != PYR_OK) {
        free(parcel->listeners);
        free(parcel);
        return err;
    }
    parcel->lane = lane;
    parcel->number = ++producer->parcels;
    parcel->bytes = room;
    parcel->append.done = parcel_done;
    parcel->append.ctx = parcel;
    parcel->append.deadline_ns = given->deadline_ns;
    parcel->expected_end = given->expected_end;
    parcel->append.expected_end = given->expected_end >= 0 ? &parcel->expected_end : NULL;
    parcel->due_ns = linger_until_ns(producer, given->deadline_ns);
    parcel->previous = producer->last;
    *(producer->last ? &producer->last->next : &producer->first) = parcel;
    producer->last = parcel;
    producer->bytes += room;
    *(lane->last ? &lane->last->lane_next : &lane->first) = parcel;
    lane->last = parcel;
    return PYR_OK;
}

/* Add the records of @given to @parcel, under the lock. PYR_ERR_TOO_LARGE: they do not fit. */
static enum pyr_err parcel_add(struct parcel *parcel,
                               const struct given *given,
                               struct pyr_error *reterr)
{
    const struct pyr_producer *producer = parcel->lane->producer;
    uint32_t first = (uint32_t)parcel->batch.builder.record_count;
    int64_t now_ms = io_now_wall_ms(producer->client->io);
    enum pyr_err err = given->listener.delivered ? listeners_grow(parcel, reterr) : PYR_OK;
    ASSERT(!parcel->is_closed);

    for (size_t index = 0; index < given->count && err == PYR_OK; index++) {
        err = given_add(&parcel->batch.builder, &given->records[index], now_ms, reterr);
    }
    if (err != PYR_OK) {
        return err;
    }
    parcel->is_unheard = parcel->is_unheard || !given->listener.delivered;
    if (given->listener.delivered) {
        struct listener *listener = &parcel->listeners[parcel->listener_count++];
        *listener = given->listener;
        listener->first = first;
        listener->end = first + (uint32_t)given->count;
    }
    parcel->due_ns = given->is_waited ? 0 : parcel->due_ns;
    parcel->is_closed = given->is_whole || first + given->count >= producer->options.batch_records;
    return PYR_OK;
}

/* Add the records of @given to the open batch of @lane, or to a new one. */
static enum pyr_err lane_add(struct lane *lane, const struct given *given, struct pyr_error *reterr)
{
    struct parcel *parcel = lane->last;
    enum pyr_err err = PYR_ERR_TOO_LARGE;

    if (parcel && !parcel->is_closed && !given->is_whole) {
        err = parcel_add(parcel, given, reterr);
        if (err != PYR_ERR_TOO_LARGE) {
            return err;
        }
    }
    if (parcel) {
        parcel->is_closed = true;
    }
    err = parcel_begin(lane, given, reterr);
    if (err != PYR_OK) {
        return err;
    }
    parcel = lane->last;
    ASSERT(parcel);
    err = parcel_add(parcel, given, reterr);
    if (err == PYR_OK && !parcel->is_closed && parcel->due_ns > 0) {
        struct pyr_producer *producer = lane->producer;
        client_chore_start(producer->client->client, &producer->chore, parcel->due_ns);
    }
    return err;
}

enum pyr_err lanes_take(struct pyr_producer *producer,
                        const struct given *given,
                        struct pyr_error *reterr)
{
    uint32_t number = given_partition(producer, given);
    enum pyr_err err = producer->lanes[number] ? PYR_OK : lane_make(producer, number, reterr);
    ASSERT(number < producer->lane_count);

    if (err == PYR_OK) {
        err = lane_add(producer->lanes[number], given, reterr);
        lane_push(producer->lanes[number]);
    }
    return err;
}
