/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and closes a consumer, manages its assigned partitions, and reports its progress.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/reserved.h"
#include "client/consumer/internal.h"

void pyr_consumer_options_init(struct pyr_consumer_options *options)
{
    *options = (struct pyr_consumer_options){.fetch_bytes = CLIENT_FETCH_BYTES_DEFAULT,
                                             .records_max = CONSUMER_RECORDS_DEFAULT};
}

/* -- Opening and closing -- */

enum pyr_err pyr_consumer_open(struct pyr_client *client,
                               const struct pyr_consumer_options *options,
                               struct pyr_consumer **ret_consumer,
                               struct pyr_error *reterr)
{
    struct pyr_consumer_options defaults;
    pyr_consumer_options_init(&defaults);
    const struct pyr_consumer_options *given = options ? options : &defaults;
    TRY(api_check_fork(client, reterr));
    TRY(RESERVED_CHECK(given, reterr));
    if ((uint32_t)given->level > PYR_LEVEL_QUORUM || given->records_max == 0 ||
        given->records_max > CONSUMER_RECORDS_MAX) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "records_max must be 1 to %d, and level must be a PYR_LEVEL value",
                       CONSUMER_RECORDS_MAX);
    }
    struct pyr_consumer *consumer = calloc(1, sizeof *consumer);
    if (!consumer) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a consumer");
    }
    consumer->client = client;
    consumer->options = *given;
    (void)pthread_mutex_init(&consumer->lock, nullptr);
    client_cond_init(&consumer->wakeup);
    *ret_consumer = consumer;
    return PYR_OK;
}

static void source_close(struct pyr_consumer *consumer, struct source *source)
{
    client_reader_close(source->reader);
    client_topic_close(consumer->client->client, source->topic);
}

void pyr_consumer_close(struct pyr_consumer *consumer)
{
    if (!consumer || api_check_fork(consumer->client, nullptr) != PYR_OK) {
        return;
    }
    consumer_group_close(consumer);
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        source_close(consumer, &consumer->sources[index]);
    }
    notifier_close(&consumer->poll_notifier);
    notifier_close(&consumer->commit_notifier);
    (void)pthread_cond_destroy(&consumer->wakeup);
    (void)pthread_mutex_destroy(&consumer->lock);
    free(consumer->headers);
    free(consumer->records);
    free(consumer->sources);
    free(consumer);
}

/* -- Assignment -- */

/* Return whether @source matches topic @name and @partition, which may be PYR_PARTITION_ALL. */
static bool source_matches(const struct source *source, const char *name, int32_t partition)
{
    bool is_same_partition =
        partition == PYR_PARTITION_ALL || source->number == (uint32_t)partition;
    return is_same_partition && strcmp(client_topic_name(source->topic), name) == 0;
}

/* Return which kind of offset lookup resolves @place, a start position that is not an explicit
 * offset. */
static enum client_position place_kind(const struct position *place)
{
    ASSERT(place->is_time || place->offset < 0);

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
    if (!position->is_time && position->offset >= 0) {
        *ret_offset = position->offset;
        return PYR_OK;
    }
    return client_find_offset(client, partition,
                              client_position_for(place_kind(position), reads_uncommitted),
                              position->timestamp_ms, ret_offset, reterr);
}

enum pyr_err source_open_reader(struct pyr_consumer *consumer,
                                struct source *source,
                                struct pyr_error *reterr)
{
    struct client *client = consumer->client->client;
    const struct position *place = &source->position;
    bool is_known = !place->is_time && place->offset >= 0;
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
        client_reader_seek_position(source->reader, place_kind(place), place->timestamp_ms);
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

/* Seek the already assigned partition @source to the position @place. */
static enum pyr_err source_seek(struct pyr_consumer *consumer,
                                struct source *source,
                                const struct position *place,
                                struct pyr_error *reterr)
{
    int64_t offset = 0;

    source->position = *place;
    source_restart(consumer, source);
    source->is_started = false;
    if (!source->reader) {
        return PYR_OK; /* No reader is open yet; the next poll opens one at the new position. */
    }
    TRY(position_resolve_offset(consumer->client->client, source->partition, place,
                                consumer->options.reads_uncommitted, &offset, reterr));
    client_reader_seek(source->reader, offset);
    source->is_end_reported = false;
    return PYR_OK;
}

/* Assign partition @number of topic @name to @consumer, to be read from position @place. If it is
 * already assigned, only seek to @place. */
static enum pyr_err source_assign(struct pyr_consumer *consumer,
                                  const char *name,
                                  uint32_t number,
                                  const struct position *place,
                                  struct pyr_error *reterr)
{
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        if (source_matches(&consumer->sources[index], name, (int32_t)number)) {
            return source_seek(consumer, &consumer->sources[index], place, reterr);
        }
    }
    TRY(source_add(consumer, name, number, place, reterr));
    ASSERT(consumer->source_count > 0);
    struct source *source = &consumer->sources[consumer->source_count - 1];
    source->position.is_time = false;
    enum pyr_err err = position_resolve_offset(consumer->client->client, source->partition, place,
                                               consumer->options.reads_uncommitted,
                                               &source->position.offset, reterr);
    if (err == PYR_OK) {
        err = source_open_reader(consumer, source, reterr);
    }
    if (err != PYR_OK) {
        source_close(consumer, source);
        consumer->source_count--;
    }
    return err;
}

static enum pyr_err sources_assign(struct pyr_consumer *consumer,
                                   const char *topic,
                                   int32_t partition,
                                   const struct position *place,
                                   struct pyr_error *reterr)
{
    struct client_topic *open = nullptr;
    TRY(api_topic_open(consumer->client, topic, &open, reterr));
    uint32_t count = client_topic_partitions(consumer->client->client, open);
    uint32_t first = partition == PYR_PARTITION_ALL ? 0 : (uint32_t)partition;
    uint32_t end = partition == PYR_PARTITION_ALL ? count : first + 1;
    enum pyr_err err = PYR_OK;
    if (partition < PYR_PARTITION_ALL || end > count) {
        err = err_set(reterr, PYR_ERR_INVALID,
                      "topic '%s' has partitions 0 to %" PRIu32 ", not %" PRId32, topic, count - 1,
                      partition);
    }
    for (uint32_t number = first; number < end && err == PYR_OK; number++) {
        err = source_assign(consumer, topic, number, place, reterr);
        if (err != PYR_OK) {
            err_wrap(reterr, "%s-%" PRIu32, topic, number);
        }
    }
    client_topic_close(consumer->client->client, open);
    consumer_notify(consumer);
    return err;
}

enum pyr_err pyr_consumer_assign(struct pyr_consumer *consumer,
                                 const char *topic,
                                 int32_t partition,
                                 int64_t offset,
                                 struct pyr_error *reterr)
{
    const struct position place = {.offset = offset};

    if (offset < PYR_READ_FIRST) {
        return err_set(reterr, PYR_ERR_INVALID, "offset %" PRId64 " is negative", offset);
    }
    return sources_assign(consumer, topic, partition, &place, reterr);
}

enum pyr_err pyr_consumer_assign_time(struct pyr_consumer *consumer,
                                      const char *topic,
                                      int32_t partition,
                                      int64_t timestamp_ms,
                                      struct pyr_error *reterr)
{
    const struct position place = {.is_time = true, .timestamp_ms = timestamp_ms};

    return sources_assign(consumer, topic, partition, &place, reterr);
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
    if (source->is_started) {
        return client_reader_offset(source->reader);
    }
    return source->position.is_time ? -1 : MAX(source->position.offset, -1);
}

size_t pyr_consumer_progress(const struct pyr_consumer *consumer,
                             struct pyr_progress *ret_partitions,
                             size_t capacity)
{
    for (size_t index = 0; index < MIN(capacity, consumer->source_count); index++) {
        const struct source *source = &consumer->sources[index];
        int64_t position = source_position(source);
        bool has_lag = position >= 0 && source->offset_end >= 0;

        ret_partitions[index] =
            (struct pyr_progress){.topic = client_topic_name(source->topic),
                                  .partition = source->number,
                                  .is_paused = source->is_paused,
                                  .position = position,
                                  .committed = source->offset_committed,
                                  .end = source->offset_end,
                                  .lag = has_lag ? MAX(source->offset_end - position, 0) : -1};
    }
    return consumer->source_count;
}

void pyr_consumer_stat(const struct pyr_consumer *consumer, struct pyr_consumer_stats *ret_stat)
{
    *ret_stat = consumer->stat;
}
