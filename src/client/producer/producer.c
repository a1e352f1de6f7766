/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The public producer API: validates arguments, passes records to the accumulator, and waits for
 * results.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

#include "base/reserved.h"
#include "client/producer/accumulator.h"
#include "record/public_record.h"

/* -- Opening and closing -- */

static struct pyr_producer_options options_with_defaults(const struct pyr_producer_options *given)
{
    struct pyr_producer_options options = given ? *given : (struct pyr_producer_options){0};

    if (options.linger_ms == 0) {
        options.linger_ms = PRODUCER_LINGER_MS_DEFAULT;
    } else if (options.linger_ms == PYR_OFF) {
        options.linger_ms = 0;
    }
    if (options.batch_bytes == 0) {
        options.batch_bytes = PRODUCER_BATCH_BYTES_DEFAULT;
    }
    if (options.batch_records == 0) {
        options.batch_records = PRODUCER_BATCH_RECORDS_DEFAULT;
    }
    if (options.batches_max == 0) {
        options.batches_max = PRODUCER_BATCHES_MAX_DEFAULT;
    }
    if (options.memory_bytes_max == 0) {
        options.memory_bytes_max = PRODUCER_MEMORY_BYTES_DEFAULT;
    }
    if (options.acks == PYR_ACKS_NONE) {
        options.disables_idempotence = true; /* Without acknowledgements there are no retries. */
    }
    return options;
}

static enum pyr_err options_check(const struct pyr_producer_options *options,
                                  struct pyr_error *reterr)
{
    TRY(RESERVED_CHECK(options, reterr));
    if ((uint32_t)options->acks > PYR_ACKS_NONE ||
        (uint32_t)options->compression > PYR_COMPRESSION_AUTO ||
        (uint32_t)options->partitioner > PYR_PARTITIONER_ROUND_ROBIN) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "invalid value for acks, compression or partitioner");
    }
    if (options->batch_bytes <= BATCH_HEADER_BYTES || options->batch_bytes > BATCH_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_INVALID, "batch_bytes: %u is not between %d and %lld",
                       options->batch_bytes, BATCH_HEADER_BYTES + 1, (long long)BATCH_BYTES_MAX);
    }
    if (options->linger_ms < 0 || options->token < 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "token must not be negative, and linger_ms only if it is PYR_OFF");
    }
    return PYR_OK;
}

/* Free @producer, which may be partly initialized. No batch may be pending. */
static void producer_free(struct pyr_producer *producer)
{
    ASSERT(!producer->first);

    api_handle_remove(producer->client, &producer->handle);
    client_timer_stop(producer->client->client, &producer->opening.timer);
    client_timer_stop(producer->client->client, &producer->timer);
    notifier_close(&producer->notifier);
    for (uint32_t index = 0; producer->queues && index < producer->queue_count; index++) {
        if (producer->queues[index]) {
            client_producer_close(producer->queues[index]->inner);
            free(producer->queues[index]);
        }
    }
    client_topic_close(producer->client->client, producer->topic);
    (void)pthread_cond_destroy(&producer->ended);
    (void)pthread_mutex_destroy(&producer->lock);
    free(producer->queues);
    free(producer);
}

static void producer_on_cancel(void *ctx)
{
    pyr_producer_cancel(ctx);
}

/* Start opening @producer for the topic @name. Wait for the result unless it is polled. */
static enum pyr_err producer_init(struct pyr_producer *producer,
                                  const char *name,
                                  struct pyr_error *reterr)
{
    bool is_polled = producer->options.is_polled;
    int fd = -1;
    TRY(client_topic_open_nowait(producer->client->client, name, &producer->topic, reterr));
    if (is_polled) {
        TRY(notifier_open(&producer->notifier, &fd, reterr));
    }
    producer->opening.state = OPENING_FAILED; /* There is no attempt to cancel yet. */
    producer->handle = (struct api_handle){.kind = "producer for topic",
                                           .name = producer->topic->name,
                                           .on_cancel = producer_on_cancel,
                                           .ctx = producer};
    api_handle_add(producer->client, &producer->handle);
    TRY(client_check_aborted(producer->client->client, reterr));

    (void)pthread_mutex_lock(&producer->lock);
    opening_start(producer);
    while (!is_polled && opening_is_active(producer)) {
        (void)client_cond_wait(&producer->ended, &producer->lock, IO_TIME_NEVER);
    }
    bool has_failed = !is_polled && producer->opening.state == OPENING_FAILED;
    (void)pthread_mutex_unlock(&producer->lock);
    return has_failed ? client_result(&producer->opening.error, reterr) : PYR_OK;
}

enum pyr_err pyr_producer_open(struct pyr_client *client,
                               const char *topic,
                               const struct pyr_producer_options *options,
                               struct pyr_producer **ret_producer,
                               struct pyr_error *reterr)
{
    const struct pyr_producer_options given = options_with_defaults(options);
    TRY(api_check_fork(client, reterr));
    TRY(options_check(&given, reterr));
    struct pyr_producer *producer = calloc(1, sizeof *producer);
    if (!producer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a producer");
    }
    producer->client = client;
    producer->options = given;
    producer->timer = (struct client_timer){.run = accumulator_on_timer, .ctx = producer};
    producer->opening.timer = (struct client_timer){.run = opening_on_timer, .ctx = producer};
    (void)pthread_mutex_init(&producer->lock, nullptr);
    client_cond_init(&producer->ended);
    enum pyr_err err = producer_init(producer, topic, reterr);
    if (err != PYR_OK) {
        producer_free(producer);
        return err;
    }
    *ret_producer = producer;
    return PYR_OK;
}

/* Return whether a batch with a number up to @last is pending. The caller holds the lock. */
static bool has_pending(const struct pyr_producer *producer, uint64_t last)
{
    return producer->first && producer->first->number <= last;
}

/* Send all batches, and wait until they are reported or @deadline_ns has passed. Return how many of
 * their records are left. The caller holds the lock. */
static uint64_t producer_drain(struct pyr_producer *producer, uint64_t deadline_ns)
{
    uint64_t last = producer->batches_created;
    uint64_t left = 0;

    accumulator_flush(producer);
    accumulator_report(producer);
    while (has_pending(producer, last) && io_now_mono_ns(producer->client->io) < deadline_ns) {
        if (list_is_empty(&producer->completed)) {
            (void)client_cond_wait(&producer->ended, &producer->lock, deadline_ns);
        }
        accumulator_report(producer);
    }
    for (const struct producer_batch *pending = producer->first; pending && pending->number <= last;
         pending = pending->next) {
        left += (uint64_t)pending->batch.builder.record_count;
    }
    return left;
}

/* Return and forget the first error of the records without a callback. The caller holds the
 * lock. */
static enum pyr_err take_first_error(struct pyr_producer *producer, struct pyr_error *reterr)
{
    enum pyr_err err = client_result(&producer->first_error, reterr);

    producer->first_error.code = PYR_OK;
    if (err_can_retry(err)) {
        /* A repeated flush would succeed, although the records are lost. */
        err_wrap(reterr, "some records were not appended");
        return err_recode(reterr, PYR_ERR_OUTCOME_UNKNOWN);
    }
    return err;
}

enum pyr_err pyr_producer_close(struct pyr_producer *producer, struct pyr_error *reterr)
{
    if (!producer) {
        return PYR_OK;
    }
    TRY(api_check_fork(producer->client, reterr));
    if (api_is_in_callback(producer->client)) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot close a producer from a delivery callback");
    }
    (void)pthread_mutex_lock(&producer->lock);
    opening_cancel(producer);
    while (producer->first || producer->senders > 0 || opening_is_active(producer)) {
        if (producer->first) {
            (void)producer_drain(producer, IO_TIME_NEVER); /* Callbacks may start more appends. */
        } else {
            (void)client_cond_wait(&producer->ended, &producer->lock, IO_TIME_NEVER);
        }
    }
    enum pyr_err err = take_first_error(producer, reterr);
    (void)pthread_mutex_unlock(&producer->lock);
    ASSERT(producer->bytes == 0 && producer->unused_bytes == 0);
    producer_free(producer);
    return api_closed_result(err, reterr);
}

void pyr_producer_cancel(struct pyr_producer *producer)
{
    if (api_check_fork(producer->client, nullptr) != PYR_OK) {
        return;
    }
    (void)pthread_mutex_lock(&producer->lock);
    producer->is_canceled = true;
    opening_cancel(producer);
    accumulator_cancel(producer);
    (void)pthread_mutex_unlock(&producer->lock);
}

uint32_t pyr_producer_partitions(const struct pyr_producer *producer)
{
    return producer->partition_count;
}

void pyr_producer_stat(struct pyr_producer *producer, struct pyr_producer_stats *ret_stat)
{
    struct pyr_producer_stats stat = {0};

    if (api_check_fork(producer->client, nullptr) == PYR_OK) {
        (void)pthread_mutex_lock(&producer->lock);
        stat = producer->counters;
        stat.memory_bytes = producer->bytes;
        (void)pthread_mutex_unlock(&producer->lock);
    }
    stat.records_pending = stat.records_started - stat.records_acknowledged - stat.records_failed;
    *ret_stat = stat;
}

void producer_observe(struct pyr_producer *producer, producer_observer_fn *observer, void *ctx)
{
    producer->observer = observer;
    producer->observer_ctx = ctx;
}

/* -- Appending -- */

/* Return whether partition @number exists, updating the partition count if needed. */
static bool has_partition(struct pyr_producer *producer, int32_t number)
{
    if (number >= 0 && (uint32_t)number >= producer->partition_count) {
        (void)pthread_mutex_lock(&producer->lock);
        (void)accumulator_grow(producer);
        (void)pthread_mutex_unlock(&producer->lock);
    }
    return number >= 0 && (uint32_t)number < producer->partition_count;
}

/* Return an error if @producer, which is then polled, is not open yet. */
static enum pyr_err check_open(const struct pyr_producer *producer, struct pyr_error *reterr)
{
    if (producer->partition_count > 0) {
        return PYR_OK;
    }
    if (producer->is_canceled) {
        return err_set(reterr, PYR_ERR_CANCELED, "the producer was canceled");
    }
    return err_set(reterr, PYR_ERR_BUSY,
                   "the producer for topic '%s' is still opening; retry after pyr_producer_poll",
                   producer->topic->name);
}

/* Do the work that all records of one call share: check the caller, and read the clocks. */
static enum pyr_err append_begin(struct pyr_producer *producer,
                                 struct append_args *given,
                                 struct pyr_error *reterr)
{
    TRY(api_check_fork(producer->client, reterr));
    if (given->is_blocking && producer->options.is_polled) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "a polled producer cannot make a blocking append; use pyr_producer_start");
    }
    TRY(check_open(producer, reterr));
    if (given->is_blocking && api_is_in_callback(producer->client)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot make a blocking append from a delivery callback");
    }
    given->now_ms = io_now_wall_ms(producer->client->io);
    given->deadline_ns = client_deadline_ns(producer->client->client, producer->options.timeout_ms);
    return PYR_OK;
}

/* Validate @given, and run the custom partitioner if there is one. */
static enum pyr_err append_prepare(struct pyr_producer *producer,
                                   struct append_args *given,
                                   struct pyr_error *reterr)
{
    const struct pyr_producer_options *options = &producer->options;
    const struct public_record_limit limit = {.bytes_max = BATCH_BYTES_MAX,
                                              .reason = "the 16 MiB batch limit"};
    TRY(public_record_check(given->records, given->count, &limit, &given->bytes, reterr));
    if (given->partition == PYR_PARTITION_ANY && options->partition_of) {
        given->partition = (int32_t)options->partition_of(options->partition_ctx, given->records,
                                                          producer->partition_count);
    }
    if (given->partition != PYR_PARTITION_ANY && !has_partition(producer, given->partition)) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "topic '%s' has partitions 0 to %" PRIu32 ", not %" PRId32,
                       producer->topic->name, producer->partition_count - 1, given->partition);
    }
    return PYR_OK;
}

/* Retry @given, which found no space, until its deadline. The caller holds the lock. */
static enum pyr_err append_retry(struct pyr_producer *producer,
                                 const struct append_args *given,
                                 struct pyr_error *reterr)
{
    bool may_wait = !producer->options.is_polled && !api_is_in_callback(producer->client);
    uint64_t now_ns = io_now_mono_ns(producer->client->io);
    enum pyr_err err = PYR_ERR_BUSY;

    while (may_wait && err == PYR_ERR_BUSY && now_ns < given->deadline_ns) {
        accumulator_make_space(producer);
        (void)client_cond_wait(&producer->ended, &producer->lock,
                               MIN(now_ns + PRODUCER_SPACE_NS, given->deadline_ns));
        err = accumulator_append(producer, given, reterr);
        now_ns = io_now_mono_ns(producer->client->io);
    }
    if (err == PYR_ERR_BUSY) {
        accumulator_want_space(producer);
        accumulator_make_space(producer);
    }
    return err;
}

/* Validate and enqueue @given. Wait for space, except in a polled producer or a delivery
 * callback. */
static enum pyr_err append_enqueue(struct pyr_producer *producer,
                                   struct append_args *given,
                                   struct pyr_error *reterr)
{
    TRY(append_prepare(producer, given, reterr));
    (void)pthread_mutex_lock(&producer->lock);
    enum pyr_err err = accumulator_append(producer, given, reterr);
    if (err == PYR_ERR_BUSY) {
        err = append_retry(producer, given, reterr);
    }
    (void)pthread_mutex_unlock(&producer->lock);
    ASSERT(err != PYR_ERR_TOO_LARGE);
    return err;
}

/* Receives the result of a blocking append, and wakes the thread that waits for it. */
struct waiter {
    struct client_waiter wake;
    struct pyr_receipt receipt;
    struct pyr_error error;
};

static void waiter_wake(void *ctx, const struct pyr_receipt *receipt, const struct pyr_error *error)
{
    struct waiter *waiter = ctx;
    waiter->receipt = *receipt;
    waiter->error = *error;
    client_waiter_post(&waiter->wake);
}

static enum pyr_err append_and_wait(struct pyr_producer *producer,
                                    struct append_args *given,
                                    struct pyr_receipt *ret_receipt,
                                    struct pyr_error *reterr)
{
    struct waiter waiter = {.error.code = PYR_OK};
    given->is_blocking = true;
    TRY(append_begin(producer, given, reterr));
    client_waiter_init(&waiter.wake, producer->client->client);

    given->listener = (struct listener){.delivered = waiter_wake, .ctx = &waiter};
    enum pyr_err err = append_enqueue(producer, given, reterr);
    if (err == PYR_OK) {
        (void)client_waiter_wait(&waiter.wake, IO_TIME_NEVER);
        err = client_result(&waiter.error, reterr);
        if (err == PYR_OK && ret_receipt) {
            *ret_receipt = waiter.receipt;
        }
    }
    return err;
}

enum pyr_err pyr_producer_append(struct pyr_producer *producer,
                                 int32_t partition,
                                 const struct pyr_record *record,
                                 struct pyr_receipt *ret_receipt,
                                 struct pyr_error *reterr)
{
    struct append_args given = {.records = record, .count = 1, .partition = partition};

    return append_and_wait(producer, &given, ret_receipt, reterr);
}

enum pyr_err pyr_producer_append_batch(struct pyr_producer *producer,
                                       int32_t partition,
                                       const struct pyr_append *append,
                                       struct pyr_receipt *ret_receipt,
                                       struct pyr_error *reterr)
{
    struct append_args given = {.records = append->records,
                                .count = append->record_count,
                                .partition = partition,
                                .needs_own_batch = true};

    TRY(RESERVED_CHECK(append, reterr));
    if (append->expected_end < 0) {
        return err_set(reterr, PYR_ERR_INVALID, "expected_end %" PRId64 " is negative",
                       append->expected_end);
    }
    if (append->has_expected_end) {
        given.expected_end = &append->expected_end;
    } else if (append->expected_end != 0) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "expected_end is %" PRId64 ", so has_expected_end must be set too",
                       append->expected_end);
    }
    return append_and_wait(producer, &given, ret_receipt, reterr);
}

enum pyr_err pyr_producer_start(struct pyr_producer *producer,
                                int32_t partition,
                                const struct pyr_record *record,
                                pyr_delivered *delivered,
                                void *ctx,
                                struct pyr_error *reterr)
{
    struct append_args given = {.records = record,
                                .count = 1,
                                .partition = partition,
                                .listener = {.delivered = delivered, .ctx = ctx}};

    TRY(append_begin(producer, &given, reterr));
    return append_enqueue(producer, &given, reterr);
}

enum pyr_err producer_start_many(struct pyr_producer *producer,
                                 int32_t partition,
                                 const struct pyr_record *records,
                                 size_t count,
                                 struct pyr_error *reterr)
{
    struct append_args given = {.count = 1};

    TRY(append_begin(producer, &given, reterr));
    for (size_t index = 0; index < count; index++) {
        given.records = &records[index];
        given.partition = partition;
        TRY(append_enqueue(producer, &given, reterr));
    }
    return PYR_OK;
}

enum pyr_err pyr_producer_flush(struct pyr_producer *producer,
                                int64_t timeout_ms,
                                struct pyr_error *reterr)
{
    TRY(api_check_fork(producer->client, reterr));
    if (api_is_in_callback(producer->client)) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot flush from a delivery callback");
    }
    uint64_t deadline_ns = api_deadline_ns(producer->client, timeout_ms);
    enum pyr_err err = PYR_OK;

    (void)pthread_mutex_lock(&producer->lock);
    uint64_t left = producer_drain(producer, deadline_ns);
    if (left > 0) {
        err = err_set(reterr, PYR_ERR_TIMEOUT,
                      "%" PRIu64 " records for topic '%s' are still pending after %" PRId64 " ms",
                      left, producer->topic->name, timeout_ms);
    } else {
        err = take_first_error(producer, reterr);
    }
    (void)pthread_mutex_unlock(&producer->lock);
    return err;
}

/* -- In an event loop -- */

enum pyr_err pyr_producer_descriptor(struct pyr_producer *producer,
                                     int *ret_fd,
                                     struct pyr_error *reterr)
{
    TRY(api_check_fork(producer->client, reterr));
    if (!producer->options.is_polled) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the producer cannot be polled; open it with the option is_polled");
    }
    *ret_fd = producer->notifier.fd;
    return PYR_OK;
}

/* Return whether @producer was canceled, and has reported all of its records. */
static bool is_finished(struct pyr_producer *producer)
{
    if (!producer->is_canceled) {
        return false;
    }
    (void)pthread_mutex_lock(&producer->lock);
    bool has_batches = producer->first != nullptr;
    (void)pthread_mutex_unlock(&producer->lock);
    return !has_batches;
}

enum pyr_err pyr_producer_poll(struct pyr_producer *producer,
                               int64_t timeout_ms,
                               struct pyr_error *reterr)
{
    struct pollfd descriptor = {.events = POLLIN};
    enum pyr_err err = PYR_OK;

    TRY(pyr_producer_descriptor(producer, &descriptor.fd, reterr));
    if (api_is_in_callback(producer->client)) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot poll a producer from a delivery callback");
    }
    if (timeout_ms != 0 && !is_finished(producer)) {
        (void)poll(&descriptor, 1, timeout_ms < 0 ? -1 : (int)MIN(timeout_ms, INT32_MAX));
    }
    (void)pthread_mutex_lock(&producer->lock);
    notifier_reset(&producer->notifier, IO_TIME_NEVER);
    if (producer->opening.state == OPENING_FAILED && !producer->is_canceled) {
        err = client_result(&producer->opening.error, reterr);
        opening_start(producer);
    }
    accumulator_report(producer);
    (void)pthread_mutex_unlock(&producer->lock);
    if (is_finished(producer)) {
        return err_set(reterr, PYR_ERR_CANCELED, "the producer was canceled");
    }
    return err;
}

/* -- Fencing -- */

enum pyr_err pyr_producer_fence(struct pyr_producer *producer,
                                uint32_t partition,
                                struct pyr_error *reterr)
{
    TRY(api_check_fork(producer->client, reterr));
    if (producer->options.token == 0) {
        return err_set(reterr, PYR_ERR_INVALID, "cannot fence: this producer has no token");
    }
    TRY(check_open(producer, reterr));
    if (!has_partition(producer, (int32_t)partition)) {
        return err_set(reterr, PYR_ERR_INVALID, "the topic has no such partition");
    }
    struct client *client = producer->client->client;
    const struct client_route route = {
        .partition = client_topic_partition(client, producer->topic, partition)};
    struct wire_message message = {.kind = WIRE_RAISE_TOKEN,
                                   .as.raise_token.token = producer->options.token};
    TRY_WRAP(client_run(client, &route, &message, nullptr, reterr), reterr, "%s-%" PRIu32,
             producer->topic->name, partition);
    return PYR_OK;
}
