/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens a producer on the client's threads: gets the topic's metadata, and then a producer ID. Both
 * steps share the client's timeout.
 */
#include "client/producer/accumulator.h"

/* End the attempt with @err. If that is an error, its message is in opening.error already. */
static void opening_end(struct pyr_producer *producer, enum pyr_err err)
{
    struct opening *opening = &producer->opening;

    if (err == PYR_OK && !accumulator_grow(producer)) {
        err = err_set(&opening->error, PYR_ERR_NO_MEMORY, "out of memory for a producer");
    }
    if (err == PYR_OK) {
        /* Start at a random partition, so that different producers spread their keyless records
         * over the partitions. */
        producer->next_partition =
            (uint32_t)(io_random_seed(producer->client->io) % producer->partition_count);
    }
    opening->state = err == PYR_OK ? OPENING_DONE : OPENING_FAILED;
    notifier_raise(&producer->notifier);
    (void)pthread_cond_broadcast(&producer->ended);
}

static void opening_on_id(struct client_call *call)
{
    struct pyr_producer *producer = call->ctx;

    (void)pthread_mutex_lock(&producer->lock);
    ASSERT(producer->opening.state == OPENING_ID);
    opening_end(producer, client_producer_id_finish(producer->client->client, call,
                                                    &producer->number, &producer->opening.error));
    (void)pthread_mutex_unlock(&producer->lock);
}

static void opening_request_id(struct pyr_producer *producer)
{
    struct client *client = producer->client->client;
    struct opening *opening = &producer->opening;
    uint64_t deadline_ns = client_deadline_ns(client, producer->options.timeout_ms);

    opening->state = OPENING_ID;
    opening->call = (struct client_call){.deadline_ns = MIN(deadline_ns, opening->wait.deadline_ns),
                                         .done = opening_on_id,
                                         .ctx = producer};
    struct wire_message message = client_producer_id_prepare(&opening->call);
    enum pyr_err err =
        client_call_start(client, &opening->call, &message, nullptr, &opening->error);
    if (err != PYR_OK) {
        opening_end(producer, err);
    }
}

static void opening_check_topic(struct pyr_producer *producer)
{
    struct opening *opening = &producer->opening;

    enum pyr_err err = client_topic_poll(producer->client->client, producer->topic, &opening->wait,
                                         &opening->timer, &opening->error);
    if (err == PYR_OK && !opening->wait.is_over) {
        return;
    }
    if (err == PYR_OK && !producer->options.disables_idempotence) {
        opening_request_id(producer);
    } else {
        opening_end(producer, err);
    }
}

void opening_start(struct pyr_producer *producer)
{
    producer->opening.state = OPENING_TOPIC;
    producer->opening.wait =
        (struct client_topic_wait){.since_ns = io_now_mono_ns(producer->client->io),
                                   .deadline_ns = client_deadline_ns(producer->client->client, 0)};
    opening_check_topic(producer);
}

void opening_on_timer(struct client_timer *timer)
{
    struct pyr_producer *producer = timer->ctx;

    (void)pthread_mutex_lock(&producer->lock);
    if (producer->opening.state == OPENING_TOPIC) {
        opening_check_topic(producer);
    }
    (void)pthread_mutex_unlock(&producer->lock);
}

void opening_cancel(struct pyr_producer *producer)
{
    struct opening *opening = &producer->opening;

    if (opening->state == OPENING_ID) {
        client_call_cancel(producer->client->client, &opening->call);
    } else if (opening->state == OPENING_TOPIC) {
        opening_end(producer,
                    err_set(&opening->error, PYR_ERR_CANCELED, "the producer was canceled"));
    }
}

bool opening_is_active(const struct pyr_producer *producer)
{
    return producer->opening.state == OPENING_TOPIC || producer->opening.state == OPENING_ID;
}
