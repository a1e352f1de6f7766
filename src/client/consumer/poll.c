/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements pyr_consumer_poll.
 *
 * Each partition has a reader that prefetches on its own. A poll checks the readers round-robin and
 * returns records from one batch of the first reader that has data. If none has, it sleeps until
 * any response arrives.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/assert.h"
#include "client/consumer/internal.h"
#include "io/io.h"
#include "record/public_record.h"

/* A Kafka producer may exceed RECORD_HEADERS_MAX. A poll returns up to this many headers of one
 * record, and adds no further record once it has this many in total. */
enum { POLL_HEADERS_MAX = 32768 };

/* -- Wakeups -- */

void consumer_notify_locked(struct pyr_consumer *consumer)
{
    consumer->event_count++;
    (void)pthread_cond_signal(&consumer->wakeup);
    notifier_raise(&consumer->poll_notifier);
    notifier_raise(&consumer->wait_notifier);
}

void consumer_notify(void *ctx)
{
    struct pyr_consumer *consumer = ctx;

    (void)pthread_mutex_lock(&consumer->lock);
    consumer_notify_locked(consumer);
    (void)pthread_mutex_unlock(&consumer->lock);
}

uint64_t consumer_event_count(struct pyr_consumer *consumer)
{
    (void)pthread_mutex_lock(&consumer->lock);
    uint64_t count = consumer->event_count;
    (void)pthread_mutex_unlock(&consumer->lock);
    return count;
}

bool consumer_wait(struct pyr_consumer *consumer,
                   struct notifier *notifier,
                   uint64_t seen,
                   uint64_t due_ns,
                   uint64_t deadline_ns)
{
    bool has_time = io_now_mono_ns(consumer->client->io) < deadline_ns;
    bool is_due = false;

    (void)pthread_mutex_lock(&consumer->lock);
    while (consumer->event_count == seen && has_time && !is_due) {
        if (!client_cond_wait(&consumer->wakeup, &consumer->lock, MIN(due_ns, deadline_ns))) {
            is_due = due_ns < deadline_ns;
            has_time = is_due;
        }
    }
    if (!has_time && consumer->event_count == seen) {
        notifier_reset(notifier, due_ns);
    }
    (void)pthread_mutex_unlock(&consumer->lock);
    return has_time;
}

void pyr_consumer_wake(struct pyr_consumer *consumer)
{
    if (api_check_fork(consumer->client, nullptr) != PYR_OK) {
        return;
    }
    (void)pthread_mutex_lock(&consumer->lock);
    consumer->is_woken = true;
    consumer_notify_locked(consumer);
    (void)pthread_mutex_unlock(&consumer->lock);
}

/* Like consumer_event_count, and also read and clear the flag that pyr_consumer_wake sets. */
static uint64_t events_read(struct pyr_consumer *consumer, bool *ret_is_woken)
{
    (void)pthread_mutex_lock(&consumer->lock);
    uint64_t events = consumer->event_count;
    *ret_is_woken = consumer->is_woken;
    consumer->is_woken = false;
    (void)pthread_mutex_unlock(&consumer->lock);
    return events;
}

static enum pyr_err descriptor_open(struct pyr_consumer *consumer,
                                    struct notifier *notifier,
                                    int *ret_fd,
                                    struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));

    (void)pthread_mutex_lock(&consumer->lock);
    enum pyr_err err = notifier_open(notifier, ret_fd, reterr);
    (void)pthread_mutex_unlock(&consumer->lock);
    return err;
}

enum pyr_err pyr_consumer_descriptor(struct pyr_consumer *consumer,
                                     int *ret_fd,
                                     struct pyr_error *reterr)
{
    return descriptor_open(consumer, &consumer->poll_notifier, ret_fd, reterr);
}

enum pyr_err pyr_consumer_wait_descriptor(struct pyr_consumer *consumer,
                                          int *ret_fd,
                                          struct pyr_error *reterr)
{
    return descriptor_open(consumer, &consumer->wait_notifier, ret_fd, reterr);
}

/* -- Polling -- */

/* Ensure space for @count headers. */
static enum pyr_err headers_reserve(struct pyr_consumer *consumer,
                                    size_t count,
                                    struct pyr_error *reterr)
{
    size_t capacity = 2 * count;
    if (consumer->header_capacity >= count) {
        return PYR_OK;
    }
    struct pyr_header *headers = realloc(consumer->headers, capacity * sizeof *headers);
    if (!headers) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for record headers");
    }
    consumer->headers = headers;
    consumer->header_capacity = capacity;
    return PYR_OK;
}

/* Store the record @view, and the records that follow it in its batch, in consumer->records. Return
 * how many were stored. */
static size_t records_collect(struct pyr_consumer *consumer,
                              struct source *source,
                              struct record_view *view)
{
    size_t count = 0;
    size_t used = 0;
    size_t bytes = 0;
    do {
        struct pyr_record *record = &consumer->records[count++];
        size_t wanted = MIN((size_t)view->header_count, POLL_HEADERS_MAX);
        if (wanted > RECORD_HEADERS_MAX &&
            headers_reserve(consumer, used + wanted, nullptr) != PYR_OK) {
            wanted = RECORD_HEADERS_MAX;
        }
        *record = public_record_from_view(view, consumer->headers + used, wanted);
        used += record->header_count;
        bytes += record->key_bytes + record->value_bytes;
    } while (count < consumer->options.records_max && used < POLL_HEADERS_MAX &&
             headers_reserve(consumer, used + RECORD_HEADERS_MAX, nullptr) == PYR_OK &&
             client_reader_more(source->reader, view));
    /* Point the records at their headers only now, because the array of headers may have been
     * reallocated while the records were collected. */
    const struct pyr_header *headers = consumer->headers;
    for (size_t index = 0; index < count; index++) {
        struct pyr_record *record = &consumer->records[index];
        record->headers = record->header_count > 0 ? headers : nullptr;
        headers += record->header_count;
    }
    ASSERT(headers == consumer->headers + used);

    consumer->stat.records += count;
    consumer->stat.bytes += bytes;
    return count;
}

/* Handle an out-of-range offset: describe the gap in @batch and reposition the reader. */
static enum pyr_err gap_handle(struct source *source, struct pyr_batch *batch)
{
    if (client_reader_rewind(source->reader)) {
        batch->gap = PYR_GAP_LOST;
        batch->gap_first = client_reader_offset(source->reader);
        return PYR_OK;
    }
    int64_t offset = client_reader_offset(source->reader);
    int64_t start = client_reader_start(source->reader);
    int64_t committed = client_reader_committed(source->reader);
    bool is_deleted = offset < start;
    int64_t next = is_deleted ? start : committed;

    if (!is_deleted && committed >= offset) {
        /* The offset was out of range when it was fetched, but the log has reached it since. There
         * is no gap to skip, so pass the error on; the caller can retry the same offset. */
        return PYR_ERR_OUT_OF_RANGE;
    }
    client_reader_seek(source->reader, next);
    batch->gap = is_deleted ? PYR_GAP_DELETED : PYR_GAP_LOST;
    batch->gap_first = is_deleted ? offset : next;
    return PYR_OK;
}

/* Start again at offset 0 of a topic that was deleted and created again, and say so in @batch. */
static void recreation_handle(struct pyr_consumer *consumer,
                              struct source *source,
                              struct pyr_batch *batch)
{
    source_restart(consumer, source);
    client_reader_seek(source->reader, 0);
    batch->gap = PYR_GAP_LOST;
    batch->gap_first = 0;
}

/* Return whether @source has reached the last known end of the records that it may read. */
static bool source_is_at_end(const struct source *source)
{
    int64_t committed = client_reader_committed(source->reader);

    return committed >= 0 && client_reader_offset(source->reader) >= committed;
}

/* Return whether the application has been told of the end of every partition that is not paused. */
static bool all_ends_reported(const struct pyr_consumer *consumer)
{
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        if (!consumer->sources[index].is_paused && !consumer->sources[index].is_end_reported) {
            return false;
        }
    }
    return list_is_empty(&consumer->requests);
}

/* Resolve the start offset of @source. If a group starts at the log end or at a timestamp, commit
 * that offset first; otherwise, after a crash, the next owner could resolve a later offset and skip
 * records. PYR_ERR_TIMEOUT: still in progress. */
static enum pyr_err source_resolve_start(struct pyr_consumer *consumer,
                                         struct source *source,
                                         struct pyr_error *reterr)
{
    bool is_relative = source->position.is_time || source->position.offset == PYR_READ_END;

    if (source->is_started) {
        return PYR_OK;
    }
    if (!source->reader) {
        TRY(source_open_reader(consumer, source, reterr));
    }
    TRY(client_reader_resolve(source->reader, 0, reterr));
    source->is_awaited = false;
    if (source->assignment && is_relative && !source_is_recreated(consumer, source)) {
        TRY(consumer_group_commit_start_offset(consumer, source));
    }
    source->is_started = true;
    return PYR_OK;
}

/* Poll the assigned partition @source without blocking. Returns PYR_ERR_TIMEOUT if it has nothing
 * to report. */
static enum pyr_err source_poll(struct pyr_consumer *consumer,
                                struct source *source,
                                struct pyr_batch *ret_batch,
                                struct pyr_error *reterr)
{
    struct record_view view;
    struct pyr_batch batch = {.topic = client_topic_name(source->topic),
                              .partition = source->number};

    /* A paused partition fixes its start too. If that is the end of the log, it would otherwise
     * skip the records that arrive during the pause. */
    TRY(source_resolve_start(consumer, source, reterr));
    if (source->is_paused) {
        return PYR_ERR_TIMEOUT;
    }
    int64_t offset = client_reader_offset(source->reader);
    enum pyr_err err = client_reader_next(source->reader, 0, &view, reterr);
    if (client_reader_committed(source->reader) >= 0) {
        source->offset_end = client_reader_committed(source->reader);
    }
    /* The reader's offset can advance without returning any records, when it skips an aborted
     * transaction. In that case, report the end of the partition to the application again, so that
     * the consumer group commits the new offset. */
    if (client_reader_offset(source->reader) != offset) {
        source->is_end_reported = false;
    }
    bool reads_another_log = !log_id_equal(client_reader_log(source->reader), &source->log);
    if (reads_another_log && source_is_recreated(consumer, source)) {
        recreation_handle(consumer, source, &batch);
        err = PYR_OK;
    } else if (err == PYR_OK) {
        batch.records = consumer->records;
        batch.record_count = records_collect(consumer, source, &view);
    } else if (err == PYR_ERR_OUT_OF_RANGE) {
        err = gap_handle(source, &batch);
    } else if (err == PYR_ERR_TIMEOUT && !source->is_end_reported && source_is_at_end(source)) {
        err = PYR_OK;
    }
    TRY(err);
    if (batch.gap != PYR_GAP_NONE) {
        consumer->stat.gaps++;
    }
    batch.is_partition_end = source_is_at_end(source);
    source->is_end_reported = batch.is_partition_end;
    batch.is_end = all_ends_reported(consumer);
    consumer->is_end_reported = batch.is_end;
    batch.offset_next = client_reader_offset(source->reader);
    source->offset_returned = batch.offset_next;
    batch.offset_committed = client_reader_committed(source->reader);
    *ret_batch = batch;
    return PYR_OK;
}

/* Start the next fetches of all partitions whose responses have arrived, with one write per
 * node. */
static void sources_prefetch(struct pyr_consumer *consumer)
{
    client_cork(consumer->client->client);
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        if (!source->reader || source->is_paused) {
            continue;
        }
        int64_t offset = client_reader_offset(source->reader);
        client_reader_prefetch(source->reader);
        if (client_reader_offset(source->reader) != offset) {
            source->is_end_reported = false; /* As in source_poll. */
        }
    }
    client_uncork(consumer->client->client);
}

/* Poll the assigned partitions round-robin and return the first result. */
static enum pyr_err sources_poll(struct pyr_consumer *consumer,
                                 struct pyr_batch *ret_batch,
                                 struct pyr_error *reterr)
{
    uint32_t first = consumer->next_source;
    ASSERT(first < consumer->source_count || first == 0);

    /* The application learns that it has read all partitions to the end from pyr_batch.is_end,
     * which is set when the last of them reaches its end. If that last partition is paused or
     * unassigned instead, no poll would set the flag. In that case, make another partition report
     * its end again. */
    bool is_end_pending = !consumer->is_end_reported && all_ends_reported(consumer);
    for (uint32_t step = 0; step < consumer->source_count; step++) {
        uint32_t index = (first + step) % consumer->source_count;
        struct source *source = &consumer->sources[index];
        if (is_end_pending && !source->is_paused) {
            source->is_end_reported = false;
        }
        enum pyr_err err = source_poll(consumer, source, ret_batch, reterr);
        if (err == PYR_ERR_TIMEOUT) {
            continue;
        }
        consumer->next_source = (index + 1) % consumer->source_count;
        if (err != PYR_OK) {
            err_wrap(reterr, "%s-%" PRIu32, client_topic_name(source->topic), source->number);
        }
        return err;
    }
    return PYR_ERR_TIMEOUT;
}

/* Allocate the result buffers, and mark the previous poll's records as processed. */
static enum pyr_err poll_prepare(struct pyr_consumer *consumer, struct pyr_error *reterr)
{
    TRY(api_check_fork(consumer->client, reterr));
    TRY(consumer_check_no_callback(consumer, reterr));
    if (consumer->membership && consumer->membership->is_leaving) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "cannot poll while the consumer leaves its group; call "
                       "pyr_consumer_leave until it has left");
    }
    TRY(headers_reserve(consumer, RECORD_HEADERS_MAX, reterr));
    if (!consumer->records) {
        consumer->records = calloc(consumer->options.records_max, sizeof *consumer->records);
    }
    for (uint32_t index = 0; index < consumer->source_count; index++) {
        struct source *source = &consumer->sources[index];
        ASSERT(source->offset_returned >= -1); /* -1: no record was returned yet. */
        source->offset_processed = source->offset_returned;
    }
    if (!consumer->records) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a poll's records");
    }
    return PYR_OK;
}

enum pyr_err pyr_consumer_poll(struct pyr_consumer *consumer,
                               int64_t timeout_ms,
                               struct pyr_batch *ret_batch,
                               struct pyr_error *reterr)
{
    TRY(poll_prepare(consumer, reterr));

    uint64_t deadline_ns = api_deadline_ns(consumer->client, timeout_ms);
    bool has_time = true;
    while (has_time) {
        bool is_woken = false;
        uint64_t events = events_read(consumer, &is_woken);
        if (is_woken) {
            return err_set(reterr, PYR_ERR_CANCELED, "pyr_consumer_wake was called");
        }
        TRY(client_check_aborted(consumer->client->client, reterr));
        TRY(assign_requests_advance(consumer, reterr));
        enum pyr_err err = PYR_OK;
        if (consumer->membership) {
            err = consumer_group_step(consumer, reterr);
        }
        if (err == PYR_OK && events != consumer->events_prefetched) {
            consumer->events_prefetched = events;
            sources_prefetch(consumer);
        }
        if (err == PYR_OK) {
            err = sources_poll(consumer, ret_batch, reterr);
        }
        if (err != PYR_ERR_TIMEOUT) {
            return err;
        }
        has_time = consumer_wait(consumer, &consumer->poll_notifier, events,
                                 consumer_group_due_ns(consumer), deadline_ns);
    }
    err_fill(reterr, PYR_ERR_TIMEOUT, "timed out waiting for records");
    for (uint32_t index = 0; timeout_ms > 0 && index < consumer->source_count; index++) {
        if (consumer->sources[index].reader) {
            client_reader_explain_timeout(consumer->sources[index].reader, reterr);
        }
    }
    return PYR_ERR_TIMEOUT;
}
