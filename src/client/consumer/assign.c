/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements pyr_consumer_assign, in two steps that never block.
 *
 * A call first becomes a request, which waits for the topic's metadata. The request then becomes a
 * source for each partition, whose reader looks up the start offset. The call itself, later polls
 * and pyr_consumer_wait all advance these steps.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "client/consumer/internal.h"
#include "io/io.h"

/* -- From requests to sources -- */

static struct source *source_find(struct pyr_consumer *consumer, const char *name, uint32_t number)
{
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        if (source_matches(&consumer->sources[index], name, (int32_t)number)) {
            return &consumer->sources[index];
        }
    }
    return nullptr;
}

/* Assign partition @number as @request says. If it is already assigned, only seek. */
static enum pyr_err source_assign(struct pyr_consumer *consumer,
                                  const struct assign_request *request,
                                  uint32_t number,
                                  struct pyr_error *reterr)
{
    const char *name = client_topic_name(request->topic);
    struct source *source = source_find(consumer, name, number);

    if (!source) {
        TRY(source_add(consumer, name, number, &request->position, reterr));
        source = &consumer->sources[consumer->source_count - 1];
        source->is_paused = request->is_paused;
        TRY(source_open_reader(consumer, source, reterr));
    } else {
        source->position = request->position;
        source_restart(consumer, source);
        source->is_started = false;
        source->is_end_reported = false;
        if (!source->reader) {
            return PYR_OK; /* The next poll opens one at the new position. */
        }
        source_seek_reader(source);
    }
    source->is_awaited = position_needs_lookup(&source->position);
    return PYR_OK;
}

static enum pyr_err request_apply(struct pyr_consumer *consumer,
                                  const struct assign_request *request,
                                  struct pyr_error *reterr)
{
    uint32_t count = client_topic_partitions(consumer->client->client, request->topic);
    int32_t partition = request->partition;
    uint32_t first = partition == PYR_PARTITION_ALL ? 0 : (uint32_t)partition;
    uint32_t end = partition == PYR_PARTITION_ALL ? count : first + 1;

    if (partition < PYR_PARTITION_ALL || end > count) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "topic '%s' has partitions 0 to %" PRIu32 ", not %" PRId32,
                       client_topic_name(request->topic), count - 1, partition);
    }
    for (uint32_t number = first; number < end; number++) {
        TRY(source_assign(consumer, request, number, reterr));
    }
    return PYR_OK;
}

static void request_free(struct pyr_consumer *consumer, struct assign_request *request)
{
    list_remove(&request->node);
    client_topic_close(consumer->client->client, request->topic);
    free(request);
}

/* Return whether an older request for the topic of @request is pending, and must go first. */
static bool request_is_blocked(const struct pyr_consumer *consumer,
                               const struct assign_request *request)
{
    LIST_FOREACH (node, &consumer->requests) {
        const struct assign_request *other = container_of(node, struct assign_request, node);
        if (other->topic == request->topic) {
            return other != request;
        }
    }
    return false;
}

enum pyr_err assign_requests_advance(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    LIST_FOREACH (node, &consumer->requests) {
        struct assign_request *request = container_of(node, struct assign_request, node);
        if (request_is_blocked(consumer, request)) {
            continue;
        }
        enum pyr_err err = client_topic_poll(consumer->client->client, request->topic,
                                             &request->wait, &consumer->metadata_timer, reterr);
        if (err == PYR_OK && !request->wait.is_over) {
            continue;
        }
        if (err == PYR_OK) {
            err = request_apply(consumer, request, reterr);
        }
        request_free(consumer, request);
        consumer_notify(consumer);
        TRY(err);
    }
    return PYR_OK;
}

static bool request_matches(const struct assign_request *request,
                            const char *name,
                            int32_t partition)
{
    bool is_same_partition = partition == PYR_PARTITION_ALL || request->partition == partition;
    return is_same_partition && strcmp(client_topic_name(request->topic), name) == 0;
}

void assign_requests_drop(struct pyr_consumer *consumer, const char *name, int32_t partition)
{
    LIST_FOREACH (node, &consumer->requests) {
        struct assign_request *request = container_of(node, struct assign_request, node);
        if (!name || request_matches(request, name, partition)) {
            request_free(consumer, request);
        }
    }
}

void assign_requests_pause(struct pyr_consumer *consumer,
                           const char *name,
                           int32_t partition,
                           bool is_paused)
{
    LIST_FOREACH (node, &consumer->requests) {
        struct assign_request *request = container_of(node, struct assign_request, node);
        if (request_matches(request, name, partition)) {
            request->is_paused = is_paused;
        }
    }
}

/* -- Waiting -- */

/* Continue all assignments. PYR_ERR_TIMEOUT: some wait for a response. */
static enum pyr_err assignments_advance(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(assign_requests_advance(consumer, reterr));
    bool is_pending = !list_is_empty(&consumer->requests);

    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (!source->is_awaited) {
            continue;
        }
        enum pyr_err err = client_reader_resolve(source->reader, 0, reterr);
        if (err == PYR_ERR_TIMEOUT) {
            is_pending = true;
            continue;
        }
        source->is_awaited = false;
        TRY_WRAP(err, reterr, "%s-%" PRIu32, client_topic_name(source->topic), source->number);
    }
    return is_pending ? PYR_ERR_TIMEOUT : PYR_OK;
}

enum pyr_err assignments_wait(struct pyr_consumer *consumer,
                              struct notifier *notifier,
                              uint64_t deadline_ns,
                              struct pyr_error *reterr)
{
    uint64_t seen = 0;

    do {
        seen = consumer_event_count(consumer);
        enum pyr_err err = assignments_advance(consumer, reterr);
        if (err != PYR_ERR_TIMEOUT) {
            return err;
        }
    } while (consumer_wait(consumer, notifier, seen, IO_TIME_NEVER, deadline_ns));
    return err_set(reterr, PYR_ERR_TIMEOUT, "timed out looking up the topic or the start offset");
}

static enum pyr_err assign_at(struct pyr_consumer *consumer,
                              const char *name,
                              int32_t partition,
                              const struct position *position,
                              int64_t timeout_ms,
                              struct pyr_error *reterr)
{
    struct client *client = consumer->client->client;
    struct client_topic *topic = nullptr;
    TRY(api_check_fork(consumer->client, reterr));
    TRY(client_topic_open_nowait(client, name, &topic, reterr));

    struct assign_request *request = malloc(sizeof *request);
    if (!request) {
        client_topic_close(client, topic);
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an assigned partition");
    }
    *request = (struct assign_request){.topic = topic,
                                       .partition = partition,
                                       .position = *position,
                                       .wait = {.since_ns = io_now_mono_ns(consumer->client->io),
                                                .deadline_ns = client_deadline_ns(client, 0)}};
    uint64_t deadline_ns =
        timeout_ms < 0 ? request->wait.deadline_ns : api_deadline_ns(consumer->client, timeout_ms);
    assign_requests_drop(consumer, name, partition); /* The new request replaces them. */
    list_push_back(&consumer->requests, &request->node);

    enum pyr_err err = assignments_wait(consumer, &consumer->wait_notifier, deadline_ns, reterr);
    if (err == PYR_ERR_TIMEOUT) {
        /* If the request has expired just now, its error says more. */
        TRY(assign_requests_advance(consumer, reterr));
    }
    return err;
}

enum pyr_err pyr_consumer_assign(struct pyr_consumer *consumer,
                                 const char *topic,
                                 int32_t partition,
                                 int64_t offset,
                                 int64_t timeout_ms,
                                 struct pyr_error *reterr)
{
    const struct position place = {.offset = offset};

    if (offset < PYR_READ_FIRST) {
        return err_set(reterr, PYR_ERR_INVALID, "offset %" PRId64 " is negative", offset);
    }
    return assign_at(consumer, topic, partition, &place, timeout_ms, reterr);
}

enum pyr_err pyr_consumer_assign_time(struct pyr_consumer *consumer,
                                      const char *topic,
                                      int32_t partition,
                                      int64_t timestamp_ms,
                                      int64_t timeout_ms,
                                      struct pyr_error *reterr)
{
    const struct position place = {.is_time = true, .timestamp_ms = timestamp_ms};

    return assign_at(consumer, topic, partition, &place, timeout_ms, reterr);
}
