/* SPDX-License-Identifier: Apache-2.0 */
#include "client/producer/accumulator.h"

#include <inttypes.h>
#include <stdlib.h>

#include "record/compress.h"
#include "record/partitioner.h"
#include "record/public_record.h"

static uint64_t now_ns_of(const struct pyr_producer *producer)
{
    return io_now_mono_ns(producer->client->io);
}

/* Return whether @pending, which may be NULL, waits for more records. Only the timer ends that. */
static bool is_lingering(const struct producer_batch *pending)
{
    return pending && !pending->is_closed && pending->due_ns > 0;
}

/* -- Completion -- */

/* Prefix the error of @pending, if any, with the partition's name, and run the batch's callbacks.
 * Call without the lock. */
static void batch_report(struct producer_batch *pending)
{
    struct partition_queue *queue = pending->partition_queue;
    struct pyr_producer *producer = queue->producer;
    const struct pyr_receipt *whole = &pending->append.receipt;
    struct pyr_receipt receipt = *whole;
    const struct producer_delivery delivery = {.receipt = receipt,
                                               .error = pending->append.error,
                                               .record_count =
                                                   (uint64_t)pending->batch.builder.record_count,
                                               .record_first = pending->record_first,
                                               .record_last = pending->record_last};
    struct callback_thread self = {0};
    ASSERT(!pending->batch.frame);

    if (pending->append.error.code != PYR_OK) {
        err_wrap(&pending->append.error, "%s-%" PRIu32, producer->topic->name, queue->number);
    }
    api_callback_enter(producer->client, &self);
    if (producer->observer && !producer->observer(producer->observer_ctx, &delivery)) {
        atomic_store(&queue->is_stopped, true);
    }
    for (uint32_t index = 0; index < pending->listener_count; index++) {
        const struct listener *listener = &pending->listeners[index];
        receipt.offset = whole->offset >= 0 ? whole->offset + listener->first : -1;
        receipt.offset_end = whole->offset >= 0 ? whole->offset + listener->end : -1;
        ASSERT(listener->end > listener->first);
        listener->delivered(listener->ctx, &receipt, &pending->append.error); /* PRO-1 */
    }
    api_callback_exit(producer->client, &self);
}

static void batch_count(const struct producer_batch *pending)
{
    struct pyr_producer_stats *counters = &pending->partition_queue->producer->counters;
    const struct builder *builder = &pending->batch.builder;

    if (pending->append.error.code == PYR_OK) {
        counters->records_acknowledged += (uint64_t)builder->record_count;
        counters->batches_acknowledged++;
        counters->bytes_acknowledged += builder->used;
    } else {
        counters->records_failed += (uint64_t)builder->record_count;
    }
}

/* Tell the application to retry the append that was refused, if any. */
static void announce_space(struct pyr_producer *producer)
{
    if (producer->wants_space) {
        producer->wants_space = false;
        notifier_raise(&producer->notifier);
    }
}

/* Unlink and free the completed @pending, under the lock. */
static void batch_free(struct producer_batch *pending)
{
    struct pyr_producer *producer = pending->partition_queue->producer;
    const struct builder *builder = &pending->batch.builder;
    ASSERT(producer->bytes >= sizeof *pending + builder->used);

    if (pending->previous) {
        pending->previous->next = pending->next;
    } else {
        producer->first = pending->next;
    }
    if (pending->next) {
        pending->next->previous = pending->previous;
    } else {
        producer->last = pending->previous;
    }
    producer->bytes -= sizeof *pending + builder->used;
    producer->unused_bytes -= builder->capacity - builder->used;
    batch_count(pending);
    announce_space(producer);
    bool has_failed = pending->append.error.code != PYR_OK && pending->has_unreported;
    /* Keep the error of the batch that was created first. Completion order would not do: when one
     * batch fails, the later batches fail too, and they may complete before it. */
    bool is_earliest =
        producer->first_error.code == PYR_OK || pending->number < producer->first_error_number;
    if (has_failed && is_earliest) {
        producer->first_error_number = pending->number;
        producer->first_error = pending->append.error;
    }
    free(pending->listeners);
    free(pending);
    (void)pthread_cond_broadcast(&producer->ended);
}

/* Move all batches of the list @from to @to. A loop over @to then ends even if its callbacks start
 * appends that add more batches to @from. */
static void batches_move(struct list *from, struct list *to)
{
    while (!list_is_empty(from)) {
        list_push_back(to, list_pop_front(from));
    }
}

void accumulator_report(struct pyr_producer *producer)
{
    struct list batches = {0};
    struct list_node *node = nullptr;

    batches_move(&producer->completed, &batches);
    while ((node = list_pop_front(&batches)) != nullptr) {
        struct producer_batch *pending = container_of(node, struct producer_batch, node);
        (void)pthread_mutex_unlock(&producer->lock);
        batch_report(pending);
        (void)pthread_mutex_lock(&producer->lock);
        batch_free(pending);
    }
}

/* -- Sending -- */

/* Compress and send @pending. Called without the lock, by the queue's sending thread. Return
 * whether its request was started. */
static bool batch_send(struct producer_batch *pending)
{
    struct partition_queue *queue = pending->partition_queue;
    struct pyr_producer *producer = queue->producer;
    struct client *client = producer->client->client;
    struct client_append *append = &pending->append;
    struct client_batch batch = pending->batch;
    enum pyr_err err = PYR_OK;
    ASSERT(pending->is_closed);

    /* From here on, only the local copy `batch` owns the request buffer. Another thread may
     * complete and free @pending before the send returns. */
    pending->batch.frame = nullptr;
    if (producer->options.compression != PYR_COMPRESSION_NONE && !producer->is_canceled) {
        queue->adaptive.is_auto = producer->options.compression == PYR_COMPRESSION_AUTO;
        client_batch_compress(client, &batch, &queue->adaptive);
    }
    if (queue->is_stopped || producer->is_canceled) {
        client_batch_drop(&batch);
        err = err_set(&append->error, PYR_ERR_CANCELED,
                      "the producer has stopped appending to this partition");
    } else if (append->deadline_ns <= now_ns_of(producer)) {
        client_batch_drop(&batch);
        err = err_set(&append->error, PYR_ERR_TIMEOUT, "timed out in the send queue");
    } else {
        err = client_produce_start(queue->inner, &batch, append, &append->error);
    }
    if (err != PYR_OK) {
        append->receipt =
            (struct pyr_receipt){.offset = -1, .offset_end = -1, .partition = queue->number};
        (void)pthread_mutex_lock(&producer->lock);
        list_push_back(&producer->failed, &pending->node);
        client_timer_start(client, &producer->timer, 0);
        (void)pthread_mutex_unlock(&producer->lock);
    }
    return err == PYR_OK;
}

/* Cancel the requests of all sent batches, under the lock. A batch that is being sent is left to
 * its sending thread. */
static void requests_cancel(struct pyr_producer *producer)
{
    for (struct producer_batch *pending = producer->first; pending; pending = pending->next) {
        if (pending->is_dequeued && pending->number != pending->partition_queue->sending_number) {
            client_call_cancel(producer->client->client, &pending->append.call);
        }
    }
}

bool accumulator_grow(struct pyr_producer *producer)
{
    uint32_t count = client_topic_partitions(producer->client->client, producer->topic);

    if (count > producer->queue_count) {
        struct partition_queue **queues =
            realloc(producer->queues, count * sizeof(struct partition_queue *));
        if (!queues) {
            return producer->queue_count > 0;
        }
        memset(queues + producer->queue_count, 0,
               (count - producer->queue_count) * sizeof(struct partition_queue *));
        producer->queues = queues;
        producer->queue_count = count;
    }
    producer->partition_count = count;
    return true;
}

/* Dequeue the next batch that is ready to send, or return NULL. */
static struct producer_batch *queue_pop_ready(struct partition_queue *queue)
{
    struct pyr_producer *producer = queue->producer;
    struct producer_batch *pending = queue->first;
    ASSERT(!queue->first == !queue->last);

    if (!pending || is_lingering(pending)) {
        return nullptr;
    }
    bool may_pipeline = producer->in_flight < PRODUCER_PIPELINED_MAX;
    if (queue->in_flight >= (may_pipeline ? producer->options.batches_max : 1)) {
        return nullptr;
    }
    if (producer->in_flight >= PRODUCER_IN_FLIGHT_MAX) {
        if (!list_is_linked(&queue->node)) {
            list_push_back(&producer->throttled, &queue->node);
        }
        return nullptr;
    }
    pending->is_closed = true;
    pending->is_dequeued = true;
    queue->first = pending->queue_next;
    if (!queue->first) {
        queue->last = nullptr;
        queue->last_bytes = pending->batch.builder.used;
    }
    queue->in_flight++;
    producer->in_flight++;
    bool is_sticky = producer->options.partitioner != PYR_PARTITIONER_ROUND_ROBIN;
    if (is_sticky && producer->next_partition == queue->number) {
        producer->next_partition = (producer->next_partition + 1) % producer->partition_count;
    }
    /* Add queues for any new partitions of the topic. If memory is short, keep using the old
     * partition count. */
    (void)accumulator_grow(producer);
    return pending;
}

/* Send the ready batches of @queue. The caller must hold the lock, which is released
 * while sending. */
static void queue_send_ready(struct partition_queue *queue)
{
    struct pyr_producer *producer = queue->producer;
    struct producer_batch *pending = nullptr;
    if (queue->sending_number != 0) {
        return; /* The thread that is already sending will recheck the queue (PRO-2). */
    }
    while ((pending = queue_pop_ready(queue)) != nullptr) {
        queue->sending_number = pending->number;
        producer->senders++;
        (void)pthread_mutex_unlock(&producer->lock);
        bool is_started = batch_send(pending);
        (void)pthread_mutex_lock(&producer->lock);
        ASSERT(queue->sending_number != 0);
        queue->sending_number = 0;
        if (is_started && producer->is_canceled) {
            requests_cancel(producer);
        }
        producer->senders--;
        (void)pthread_cond_broadcast(&producer->ended);
    }
}

static void batch_on_done(struct client_append *append)
{
    struct producer_batch *pending = append->ctx;
    struct partition_queue *queue = pending->partition_queue;
    struct pyr_producer *producer = queue->producer;
    bool is_polled = producer->options.is_polled;
    ASSERT(pending->is_closed);

    bool is_rejected =
        append->error.code != PYR_OK && append->error.code != PYR_ERR_OUTCOME_UNKNOWN;
    if (is_rejected && producer->is_canceled) {
        err_fill(&append->error, PYR_ERR_CANCELED, "the producer was canceled");
    }
    if (!is_polled) {
        batch_report(pending);
    }
    (void)pthread_mutex_lock(&producer->lock);
    if (is_polled) {
        list_push_back(&producer->completed, &pending->node);
        notifier_raise(&producer->notifier);
        (void)pthread_cond_broadcast(&producer->ended);
    }
    ASSERT(queue->in_flight > 0);
    queue->in_flight--;
    producer->in_flight--;
    while (producer->in_flight < PRODUCER_IN_FLIGHT_MAX && !list_is_empty(&producer->throttled)) {
        queue_send_ready(
            container_of(list_pop_front(&producer->throttled), struct partition_queue, node));
    }
    queue_send_ready(queue);
    /* Free the batch last, because pyr_producer_close waits until no batch is left. */
    if (!is_polled) {
        batch_free(pending);
    }
    (void)pthread_mutex_unlock(&producer->lock);
}

/* End the linger of all open batches, and send those that can be sent. The others keep filling
 * unless @closes is true. Return the number of records in all of them. */
static uint64_t batches_release(struct pyr_producer *producer, bool closes)
{
    uint64_t record_count = 0;

    client_cork(producer->client->client);
    for (uint32_t index = 0; index < producer->queue_count; index++) {
        struct partition_queue *queue = producer->queues[index];
        if (queue && queue->last) {
            record_count += (uint64_t)queue->last->batch.builder.record_count;
            queue->last->due_ns = 0;
            queue->last->is_closed |= closes;
            queue_send_ready(queue);
        }
    }
    client_uncork(producer->client->client);
    return record_count;
}

void accumulator_flush(struct pyr_producer *producer)
{
    (void)batches_release(producer, true);
}

void accumulator_cancel(struct pyr_producer *producer)
{
    requests_cancel(producer);
    accumulator_flush(producer);
    notifier_raise(&producer->notifier);
    (void)pthread_cond_broadcast(&producer->ended);
}

void accumulator_make_space(struct pyr_producer *producer)
{
    /* Flush only if the oldest batch is still accepting records. A closed batch will free its
     * memory without a flush, and flushing meanwhile would send each new batch with a single
     * record. */
    if (producer->first && !producer->first->is_closed) {
        accumulator_flush(producer);
    }
}

void accumulator_want_space(struct pyr_producer *producer)
{
    producer->counters.appends_refused++;
    producer->wants_space = producer->options.is_polled;
    /* It is the client's memory that is exhausted, and its other users do not announce space. */
    if (producer->wants_space && !producer->is_full) {
        client_timer_start(producer->client->client, &producer->timer,
                           now_ns_of(producer) + PRODUCER_SPACE_NS);
    }
}

/* Complete the batches that have failed before they were sent. The caller holds the lock, which is
 * released meanwhile. */
static void failures_complete(struct pyr_producer *producer)
{
    struct list batches = {0};
    struct list_node *node = nullptr;

    batches_move(&producer->failed, &batches);
    while ((node = list_pop_front(&batches)) != nullptr) {
        struct producer_batch *failed = container_of(node, struct producer_batch, node);
        ASSERT(failed->append.error.code != PYR_OK);
        (void)pthread_mutex_unlock(&producer->lock);
        batch_on_done(&failed->append);
        (void)pthread_mutex_lock(&producer->lock);
    }
}

/* Once one batch has lingered long enough, send those of all partitions together. Return when to
 * call again. */
static uint64_t linger_poll(struct pyr_producer *producer)
{
    uint64_t linger_ns = (uint64_t)producer->options.linger_ms * NS_PER_MS;
    uint64_t now_ns = now_ns_of(producer);
    uint64_t due_ns = IO_TIME_NEVER;

    for (uint32_t index = 0; index < producer->queue_count; index++) {
        const struct partition_queue *queue = producer->queues[index];
        if (queue && is_lingering(queue->last)) {
            due_ns = MIN(due_ns, queue->last->due_ns);
        }
    }
    if (due_ns > now_ns + (linger_ns / PRODUCER_LINGER_PARTS)) {
        return due_ns;
    }
    /* While records keep coming, leave the timer running. Otherwise the next batch would have to
     * wake the housekeeper only to start it. */
    bool is_steady = batches_release(producer, false) > 1;
    return is_steady ? now_ns + linger_ns : IO_TIME_NEVER;
}

void accumulator_on_timer(struct client_timer *timer)
{
    struct pyr_producer *producer = timer->ctx;

    (void)pthread_mutex_lock(&producer->lock);
    failures_complete(producer);
    if (!producer->is_full) {
        announce_space(producer);
    }
    uint64_t next_ns = linger_poll(producer);
    if (next_ns != IO_TIME_NEVER) {
        client_timer_start(producer->client->client, timer, next_ns);
    }
    (void)pthread_mutex_unlock(&producer->lock);
}

/* -- Accumulating -- */

/* Choose the partition for the records in @args. The caller holds the producer's lock. */
static uint32_t choose_partition(struct pyr_producer *producer, const struct append_args *args)
{
    const struct pyr_record *record = args->records;
    enum pyr_partitioner partitioner = producer->options.partitioner;
    uint32_t count = producer->partition_count;
    uint32_t number =
        producer->next_partition % count; /* A recreated topic may have fewer partitions. */
    ASSERT(count <= producer->queue_count);

    if (args->partition != PYR_PARTITION_ANY) {
        return (uint32_t)args->partition;
    }
    if (partitioner == PYR_PARTITIONER_KEY && record->key) {
        const struct bytes key = {record->key, record->key_bytes};
        return (uint32_t)partitioner_table_partition(client_topic_partitioner(producer->topic), key,
                                                     (int32_t)count);
    }
    if (partitioner == PYR_PARTITIONER_ROUND_ROBIN) {
        producer->next_partition = (number + 1) % count;
    }
    return number;
}

/* Create the queue for partition @number, under the lock. */
static enum pyr_err queue_create(struct pyr_producer *producer,
                                 uint32_t number,
                                 struct pyr_error *reterr)
{
    struct client *client = producer->client->client;

    const struct pyr_producer_options *options = &producer->options;
    const struct client_producer_options inner = {
        .partition = client_topic_partition(client, producer->topic, number),
        .acks = options->acks,
        .is_plain = options->disables_idempotence,
        .number = options->disables_idempotence ? nullptr : &producer->number,
        .token = options->token > 0 ? &options->token : nullptr,
        .lane = number,
        .timeout_ms = options->timeout_ms};
    struct partition_queue *queue = calloc(1, sizeof *queue);
    if (!queue) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a partition's send queue");
    }
    enum pyr_err err = client_producer_open(client, &inner, &queue->inner, reterr);
    if (err != PYR_OK) {
        free(queue);
        return err;
    }
    queue->producer = producer;
    queue->number = number;
    producer->queues[number] = queue;
    return PYR_OK;
}

/* Ensure space for one more callback. */
static enum pyr_err listeners_grow(struct producer_batch *pending, struct pyr_error *reterr)
{
    uint32_t capacity = pending->listener_capacity > 0 ? 2 * pending->listener_capacity : 4;
    ASSERT(pending->listener_count <= pending->listener_capacity);

    if (pending->listener_count < pending->listener_capacity) {
        return PYR_OK;
    }
    struct listener *listeners = realloc(pending->listeners, capacity * sizeof *listeners);
    if (!listeners) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a delivery callback");
    }
    pending->listeners = listeners;
    pending->listener_capacity = capacity;
    return PYR_OK;
}

/* Return PYR_ERR_BUSY if @bytes more would exceed the memory limit. A record that is larger than
 * the limit is accepted while nothing else is pending. */
static enum pyr_err check_space(struct pyr_producer *producer,
                                size_t bytes,
                                struct pyr_error *reterr)
{
    uint64_t bytes_max = producer->options.memory_bytes_max;

    producer->is_full = producer->bytes + bytes > bytes_max && producer->first;
    if (producer->is_full) {
        return err_set(reterr, PYR_ERR_BUSY,
                       "%" PRIu64 " bytes are buffered; the producer's limit is %" PRIu64,
                       producer->bytes, bytes_max);
    }
    return PYR_OK;
}

/* Return the size of the buffer for a batch that has @bytes and may get more. Powers of two fill
 * the transport's buffers. */
static size_t capacity_for(const struct pyr_producer *producer, size_t bytes)
{
    size_t capacity = PRODUCER_BUFFER_BYTES_MIN;

    while (capacity < bytes) {
        capacity *= 2;
    }
    return MIN(capacity, producer->options.batch_bytes);
}

/* Return the size of the buffer for a new batch of @queue that starts with the records in @args. */
static size_t first_capacity(const struct partition_queue *queue, const struct append_args *args)
{
    const struct pyr_producer *producer = queue->producer;
    size_t bytes = args->bytes;

    if (args->needs_own_batch) {
        return bytes;
    }
    if (producer->unused_bytes < producer->options.memory_bytes_max / PRODUCER_UNUSED_PARTS) {
        bytes = MAX(bytes, queue->last_bytes);
    }
    return MAX(args->bytes, capacity_for(producer, bytes));
}

/* Enlarge the buffer of the open batch @pending, if @bytes more need that. */
static void batch_reserve(struct pyr_producer *producer,
                          struct producer_batch *pending,
                          size_t bytes)
{
    const struct builder *builder = &pending->batch.builder;
    size_t capacity = builder->capacity;

    if (builder->used + bytes > capacity && capacity < producer->options.batch_bytes) {
        client_batch_grow(producer->client->client, &pending->batch,
                          capacity_for(producer, builder->used + bytes));
        producer->unused_bytes += builder->capacity - capacity;
    }
}

/* Add a new batch with space for the records in @args to the end of @queue. The caller holds the
 * producer's lock. Returns PYR_ERR_BUSY if a memory limit is reached. */
static enum pyr_err batch_create(struct partition_queue *queue,
                                 const struct append_args *args,
                                 struct pyr_error *reterr)
{
    struct pyr_producer *producer = queue->producer;
    const struct pyr_producer_options *options = &producer->options;
    size_t capacity = first_capacity(queue, args);
    ASSERT(!queue->last || queue->last->is_closed);

    TRY(check_space(producer, sizeof(struct producer_batch) + args->bytes, reterr));
    struct producer_batch *pending = calloc(1, sizeof *pending);
    if (!pending) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a record batch");
    }
    enum pyr_err err = listeners_grow(pending, reterr);
    if (err == PYR_OK) {
        err = client_batch_begin(producer->client->client, capacity, &pending->batch, reterr);
    }
    if (err != PYR_OK) {
        free(pending->listeners);
        free(pending);
        return err;
    }
    pending->partition_queue = queue;
    pending->number = ++producer->batches_created;
    pending->record_first = producer->counters.records_started + 1;
    pending->append.done = batch_on_done;
    pending->append.ctx = pending;
    pending->append.deadline_ns = args->deadline_ns;
    pending->append.expected_end = args->expected_end;
    /* Linger for at most half of the remaining time, to leave time for delivery. */
    uint64_t now_ns = now_ns_of(producer);
    uint64_t half_ns = args->deadline_ns > now_ns ? (args->deadline_ns - now_ns) / 2 : 0;
    if (options->linger_ms > 0) {
        pending->due_ns = now_ns + MIN((uint64_t)options->linger_ms * NS_PER_MS, half_ns);
    }
    pending->previous = producer->last;
    *(producer->last ? &producer->last->next : &producer->first) = pending;
    producer->last = pending;
    producer->bytes += sizeof *pending + BATCH_HEADER_BYTES;
    producer->unused_bytes += capacity - BATCH_HEADER_BYTES;
    *(queue->last ? &queue->last->queue_next : &queue->first) = pending;
    queue->last = pending;
    return PYR_OK;
}

/* Add the records of @args to @pending, under the lock. PYR_ERR_TOO_LARGE: they do
 * not fit. */
static enum pyr_err batch_add_records(struct producer_batch *pending,
                                      const struct append_args *args,
                                      struct pyr_error *reterr)
{
    struct pyr_producer *producer = pending->partition_queue->producer;
    uint32_t first = (uint32_t)pending->batch.builder.record_count;
    size_t used = pending->batch.builder.used;
    ASSERT(!pending->is_closed);

    if (args->listener.delivered) {
        TRY(listeners_grow(pending, reterr));
    }
    for (size_t index = 0; index < args->count; index++) {
        TRY(public_record_add(&pending->batch.builder, &args->records[index], args->now_ms,
                              reterr));
    }
    producer->bytes += pending->batch.builder.used - used;
    producer->unused_bytes -= pending->batch.builder.used - used;
    producer->counters.records_started += args->count;
    pending->record_last = producer->counters.records_started;
    if (args->listener.delivered) {
        struct listener *listener = &pending->listeners[pending->listener_count++];
        *listener = args->listener;
        listener->first = first;
        listener->end = first + (uint32_t)args->count;
    } else {
        pending->has_unreported = true;
    }
    if (args->is_blocking) {
        pending->due_ns = 0;
    }
    pending->is_closed =
        args->needs_own_batch || first + args->count >= producer->options.batch_records;
    return PYR_OK;
}

/* Add the records of @args to the open batch of @queue, or to a new one. */
static enum pyr_err queue_add_records(struct partition_queue *queue,
                                      const struct append_args *args,
                                      struct pyr_error *reterr)
{
    struct pyr_producer *producer = queue->producer;
    struct producer_batch *pending = queue->last;

    if (pending && !pending->is_closed && !args->needs_own_batch) {
        TRY(check_space(producer, args->bytes, reterr));
        batch_reserve(producer, pending, args->bytes);
        enum pyr_err err = batch_add_records(pending, args, reterr);
        if (err != PYR_ERR_TOO_LARGE) {
            return err;
        }
    }
    if (pending) {
        pending->is_closed = true;
        queue->last_bytes = pending->batch.builder.used;
    }
    TRY(batch_create(queue, args, reterr));
    pending = queue->last;
    ASSERT(pending);
    TRY(batch_add_records(pending, args, reterr));
    if (is_lingering(pending)) {
        client_timer_start(producer->client->client, &producer->timer, pending->due_ns);
    }
    return PYR_OK;
}

enum pyr_err accumulator_append(struct pyr_producer *producer,
                                const struct append_args *append_args,
                                struct pyr_error *reterr)
{
    if (producer->is_canceled) {
        return err_set(reterr, PYR_ERR_CANCELED, "the producer was canceled");
    }
    uint32_t number = choose_partition(producer, append_args);
    ASSERT(number < producer->queue_count);

    if (!producer->queues[number]) {
        TRY(queue_create(producer, number, reterr));
    }
    struct partition_queue *queue = producer->queues[number];
    enum pyr_err err = queue_add_records(queue, append_args, reterr);
    queue_send_ready(queue);
    return err;
}
