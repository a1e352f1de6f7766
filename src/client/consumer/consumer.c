/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and closes a consumer, manages its assigned partitions, and reports its progress.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/reserved.h"
#include "client/consumer/internal.h"

/* -- Opening and closing -- */

static void consumer_on_metadata(struct client_timer *timer)
{
    consumer_notify(timer->ctx);
}

enum pyr_err pyr_consumer_open(struct pyr_client *client,
                               const struct pyr_consumer_options *options,
                               struct pyr_consumer **ret_consumer,
                               struct pyr_error *reterr)
{
    struct pyr_consumer_options given = options ? *options : (struct pyr_consumer_options){0};
    TRY(api_check_fork(client, reterr));
    TRY(RESERVED_CHECK(&given, reterr));
    if ((uint32_t)given.level > PYR_LEVEL_QUORUM || given.records_max > CONSUMER_RECORDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "records_max must be at most %d, and level must be a PYR_LEVEL value",
                       CONSUMER_RECORDS_MAX);
    }
    if (given.records_max == 0) {
        given.records_max = CONSUMER_RECORDS_DEFAULT;
    }
    struct pyr_consumer *consumer = calloc(1, sizeof *consumer);
    if (!consumer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a consumer");
    }
    consumer->client = client;
    consumer->options = given;
    consumer->metadata_timer = (struct client_timer){.run = consumer_on_metadata, .ctx = consumer};
    consumer->handle =
        (struct api_handle){.kind = "consumer", .on_cancel = consumer_notify, .ctx = consumer};
    (void)pthread_mutex_init(&consumer->lock, nullptr);
    client_cond_init(&consumer->wakeup);
    api_handle_add(client, &consumer->handle);
    *ret_consumer = consumer;
    return PYR_OK;
}

static void source_close(struct pyr_consumer *consumer, struct source *source)
{
    client_reader_close(source->reader);
    client_topic_close(consumer->client->client, source->topic);
}

enum pyr_err pyr_consumer_close(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    if (!consumer) {
        return PYR_OK;
    }
    TRY(api_check_fork(consumer->client, reterr));
    TRY(consumer_check_no_callback(consumer, reterr));
    enum pyr_err err = consumer_group_close(consumer, reterr);
    assign_requests_drop(consumer, nullptr, PYR_PARTITION_ALL);
    client_timer_stop(consumer->client->client, &consumer->metadata_timer);
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        source_close(consumer, &consumer->sources[index]);
    }
    api_handle_remove(consumer->client, &consumer->handle);
    notifier_close(&consumer->poll_notifier);
    notifier_close(&consumer->wait_notifier);
    (void)pthread_cond_destroy(&consumer->wakeup);
    (void)pthread_mutex_destroy(&consumer->lock);
    free(consumer->headers);
    free(consumer->records);
    free(consumer->sources);
    free(consumer);
    return api_closed_result(err, reterr);
}

/* -- Assignment -- */

bool source_matches(const struct source *source, const char *name, int32_t partition)
{
    bool is_same_partition =
        partition == PYR_PARTITION_ALL || source->number == (uint32_t)partition;
    return is_same_partition && strcmp(client_topic_name(source->topic), name) == 0;
}

/* Return which kind of offset lookup resolves @place, a start position that is not an explicit
 * offset. */
static enum client_position place_kind(const struct position *place)
{
    ASSERT(position_needs_lookup(place));

    if (place->is_time) {
        return CLIENT_POSITION_TIME;
    }
    return place->offset == PYR_READ_FIRST ? CLIENT_POSITION_START : CLIENT_POSITION_END;
}

enum pyr_err position_resolve_offset(struct client *client,
                                     struct client_partition *partition,
                                     const struct position *position,
                                     bool reads_uncommitted,
                                     int64_t *ret_offset,
                                     struct pyr_error *reterr)
{
    if (!position_needs_lookup(position)) {
        *ret_offset = position->offset;
        return PYR_OK;
    }
    return client_find_offset(client, partition,
                              client_position_for(place_kind(position), reads_uncommitted),
                              position->timestamp_ms, ret_offset, reterr);
}

void source_seek_reader(struct source *source)
{
    const struct position *place = &source->position;

    if (position_needs_lookup(place)) {
        client_reader_seek_position(source->reader, place_kind(place), place->timestamp_ms);
    } else {
        client_reader_seek(source->reader, place->offset);
    }
}

enum pyr_err source_open_reader(struct pyr_consumer *consumer,
                                struct source *source,
                                struct pyr_error *reterr)
{
    struct client *client = consumer->client->client;
    const struct position *place = &source->position;
    bool is_known = !position_needs_lookup(place);
    const struct client_reader_options options = {.partition = source->partition,
                                                  .offset = is_known ? place->offset : 0,
                                                  .epoch = is_known ? place->epoch : 0,
                                                  .needs_tombstones = consumer->needs_tombstones,
                                                  .reads_uncommitted =
                                                      consumer->options.reads_uncommitted,
                                                  .level = consumer->options.level,
                                                  .lane = source->number,
                                                  .bytes_max = consumer->options.fetch_bytes,
                                                  .budget = &consumer->budget,
                                                  .on_response = consumer_notify,
                                                  .on_response_ctx = consumer};
    ASSERT(!source->reader);

    TRY(client_reader_open(client, &options, &source->reader, reterr));
    if (!is_known) {
        source_seek_reader(source);
    }
    return PYR_OK;
}

enum pyr_err source_add(struct pyr_consumer *consumer,
                        const char *name,
                        uint32_t number,
                        const struct position *position,
                        struct pyr_error *reterr)
{
    struct source source = {.number = number,
                            .position = *position,
                            .offset_returned = -1,
                            .offset_processed = -1,
                            .offset_to_commit = -1,
                            .offset_last_commit = -1,
                            .offset_committed = -1,
                            .offset_end = -1};
    if (consumer->source_count == consumer->source_capacity) {
        uint32_t space = consumer->source_capacity > 0 ? 2 * consumer->source_capacity : 4;
        struct source *sources = realloc(consumer->sources, space * sizeof *sources);
        if (!sources) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for an assigned partition");
        }
        consumer->sources = sources;
        consumer->source_capacity = space;
    }
    TRY(client_topic_open_nowait(consumer->client->client, name, &source.topic, reterr));
    source.partition = client_topic_partition(consumer->client->client, source.topic, number);
    source.log = client_partition_log(consumer->client->client, source.partition);
    consumer->sources[consumer->source_count++] = source;
    return PYR_OK;
}

bool source_is_recreated(const struct pyr_consumer *consumer, const struct source *source)
{
    struct log_id log = client_partition_log(consumer->client->client, source->partition);

    return !log_id_equal(&log, &source->log);
}

void source_restart(struct pyr_consumer *consumer, struct source *source)
{
    if (source_is_recreated(consumer, source)) {
        source->log = client_partition_log(consumer->client->client, source->partition);
        source->offset_last_commit = -1;
        source->offset_committed = -1;
        source->offset_end = -1;
    }
    source->offset_returned = -1;
    source->offset_processed = -1;
    source->offset_to_commit = -1;
}

void sources_remove(struct pyr_consumer *consumer, const char *name, int32_t partition)
{
    uint32_t kept = 0;
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (name ? source_matches(source, name, partition) : source->assignment != nullptr) {
            source_close(consumer, source);
        } else {
            consumer->sources[kept++] = *source;
        }
    }
    consumer->source_count = kept;
    consumer->next_source = 0;
}

void pyr_consumer_unassign(struct pyr_consumer *consumer, const char *topic, int32_t partition)
{
    if (api_check_fork(consumer->client, nullptr) == PYR_OK) {
        assign_requests_drop(consumer, topic, partition);
        sources_remove(consumer, topic, partition);
        consumer_notify(consumer);
    }
}

static void sources_pause(struct pyr_consumer *consumer,
                          const char *topic,
                          int32_t partition,
                          bool is_paused)
{
    if (api_check_fork(consumer->client, nullptr) != PYR_OK) {
        return;
    }
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (!source_matches(source, topic, partition)) {
            continue;
        }
        if (is_paused && !source->is_paused && source->is_started) {
            /* Drop prefetched data to free memory for active partitions. */
            client_reader_seek(source->reader, client_reader_offset(source->reader));
        }
        source->is_paused = is_paused;
    }
    assign_requests_pause(consumer, topic, partition, is_paused);
    if (consumer->membership) {
        consumer_group_pause(consumer->membership, topic, partition, is_paused);
    }
    consumer_notify(consumer);
}

void pyr_consumer_pause(struct pyr_consumer *consumer, const char *topic, int32_t partition)
{
    sources_pause(consumer, topic, partition, true);
}

void pyr_consumer_resume(struct pyr_consumer *consumer, const char *topic, int32_t partition)
{
    sources_pause(consumer, topic, partition, false);
}

/* -- Progress -- */

/* Return the offset of the next record that a poll returns from @source, or -1 if unknown. */
static int64_t source_position(const struct source *source)
{
    if (source->reader && client_reader_is_resolved(source->reader)) {
        return client_reader_offset(source->reader);
    }
    return source->position.is_time ? -1 : MAX(source->position.offset, -1);
}

struct pyr_progress source_progress(const struct source *source)
{
    int64_t position = source_position(source);
    bool has_lag = position >= 0 && source->offset_end >= 0;

    return (struct pyr_progress){.topic = client_topic_name(source->topic),
                                 .partition = source->number,
                                 .is_paused = source->is_paused,
                                 .position = position,
                                 .committed = source->offset_committed,
                                 .end = source->offset_end,
                                 .lag = has_lag ? MAX(source->offset_end - position, 0) : -1};
}

size_t pyr_consumer_progress(const struct pyr_consumer *consumer,
                             struct pyr_progress *ret_partitions,
                             size_t capacity)
{
    for (size_t index = 0; index < MIN(capacity, consumer->source_count); index++) {
        ret_partitions[index] = source_progress(&consumer->sources[index]);
    }
    return consumer->source_count;
}

void pyr_consumer_stat(const struct pyr_consumer *consumer, struct pyr_consumer_stats *ret_stat)
{
    *ret_stat = consumer->stat;
}
