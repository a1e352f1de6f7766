/* SPDX-License-Identifier: Apache-2.0 */
#include "arrow/source.h"

#include <inttypes.h>

#include "base/strbuf.h"
#include "base/time_units.h"
#include "client/consumer/fetcher.h"
#include "io/io.h"

/* A lookup of the last record before a time does limited work, and is repeated once for this many
 * records. After that, it is cheaper to read them. */
enum { RECORDS_PER_TIME_LOOKUP = 1000 };

enum { SHOWN_KEY_BYTES_MAX = 64 };

/* -- Ranges -- */

static enum pyr_err find_range_offset(const struct arrow_source *source,
                                      const struct pyr_arrow_range *range,
                                      enum client_position position,
                                      int64_t time_ms,
                                      int64_t *ret_offset,
                                      struct pyr_error *reterr)
{
    struct client *client = source->client->client;
    struct client_partition *partition =
        client_topic_partition(client, source->topic, (uint32_t)range->partition);

    return client_find_offset(client, partition, position, time_ms, ret_offset, reterr);
}

static enum pyr_err resolve_end(const struct arrow_source *source,
                                struct pyr_arrow_range *range,
                                struct pyr_error *reterr)
{
    int64_t wanted = range->end == PYR_READ_END ? INT64_MAX : range->end;
    int64_t written = 0;
    int64_t stable = 0;
    int64_t time_end = INT64_MAX;

    /* In this order, only an open transaction can keep the second offset below the first. */
    TRY(find_range_offset(source, range, client_position_for(CLIENT_POSITION_END, true), 0,
                          &written, reterr));
    TRY(find_range_offset(source, range, CLIENT_POSITION_END, 0, &stable, reterr));
    if (range->first > written) {
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "the start offset %" PRId64 " is past the partition's end, %" PRId64,
                       range->first, written);
    }
    range->end = MIN(wanted, stable);
    range->is_held_back = stable < MIN(wanted, written);
    if (source->options.end_ms == INT64_MAX || source->options.end_ms <= 0) {
        return PYR_OK;
    }
    for (int64_t left = range->end - MAX(range->first, 0); left > 0 && time_end == INT64_MAX;
         left -= RECORDS_PER_TIME_LOOKUP) {
        if (find_range_offset(source, range, CLIENT_POSITION_TIME_END, source->options.end_ms - 1,
                              &time_end, nullptr) != PYR_OK) {
            return PYR_OK; /* The cursor checks each timestamp anyway. */
        }
    }
    range->end = MIN(range->end, time_end);
    return PYR_OK;
}

static enum pyr_err resolve_first(const struct arrow_source *source,
                                  struct pyr_arrow_range *range,
                                  struct pyr_error *reterr)
{
    struct client *client = source->client->client;
    struct client_partition *partition =
        client_topic_partition(client, source->topic, (uint32_t)range->partition);
    int64_t start_ms = source->options.start_ms;
    struct client_time_start start = {.offset = 0};

    if (start_ms == INT64_MIN && range->first == PYR_READ_FIRST) {
        TRY(client_find_offset(client, partition, CLIENT_POSITION_START, 0, &start.offset, reterr));
    } else if (start_ms > 0) {
        TRY(client_find_time_start(client, partition, start_ms, false, &start, reterr));
    }
    /* The range includes deleted records that may have been after the time, so that the cursor
     * reports the gap. */
    range->first = MAX(range->first, start.follows_deletion ? 0 : start.offset);
    range->first = MIN(range->first, range->end);
    return PYR_OK;
}

static enum pyr_err add_range(struct arrow_source *source,
                              struct pyr_arrow_range range,
                              struct pyr_error *reterr)
{
    struct client *client = source->client->client;
    struct client_partition *partition =
        client_topic_partition(client, source->topic, (uint32_t)range.partition);

    source->logs[source->range_count] = client_partition_log(client, partition);
    TRY(resolve_end(source, &range, reterr));
    TRY(resolve_first(source, &range, reterr));
    source->ranges[source->range_count++] = range;
    return PYR_OK;
}

static enum pyr_err check_range(const struct arrow_source *source,
                                const struct pyr_arrow_range *range,
                                int32_t partition_count,
                                struct pyr_error *reterr)
{
    if (range->partition < PYR_PARTITION_ALL || range->partition >= partition_count) {
        return err_set(reterr, PYR_ERR_INVALID, "topic '%s' has no partition %" PRId32,
                       source->name, range->partition);
    }
    if ((range->first < 0 && range->first != PYR_READ_FIRST) ||
        (range->end < 0 && range->end != PYR_READ_END)) {
        return err_set(reterr, PYR_ERR_INVALID, "an offset must not be negative");
    }
    if ((range->end != PYR_READ_END && range->first > range->end) ||
        source->options.start_ms > source->options.end_ms) {
        return err_set(reterr, PYR_ERR_INVALID, "the start of the range is after its end");
    }
    return PYR_OK;
}

/* Open the topic, and count its partitions. A cached count could leave out new ones. */
static enum pyr_err open_source_topic(struct arrow_source *source,
                                      int32_t *ret_partition_count,
                                      struct pyr_error *reterr)
{
    struct client *client = source->client->client;
    struct client_call call;
    enum pyr_err err = client_topic_open_fresh(client, source->name, &call, &source->topic, reterr);

    client_call_release(client, &call);
    TRY(err);
    *ret_partition_count = (int32_t)client_topic_partitions(client, source->topic);
    return PYR_OK;
}

enum pyr_err arrow_source_resolve(struct arrow_source *source, struct pyr_error *reterr)
{
    static const struct pyr_arrow_range all = {.partition = PYR_PARTITION_ALL,
                                               .first = PYR_READ_FIRST,
                                               .end = PYR_READ_END};
    const struct pyr_arrow_range *wanted = source->options.ranges ? source->options.ranges : &all;
    size_t wanted_count = source->options.ranges ? source->options.range_count : 1;
    size_t capacity = 1;
    int32_t partition_count = 0;

    TRY(open_source_topic(source, &partition_count, reterr));
    for (size_t index = 0; index < wanted_count; index++) {
        TRY(check_range(source, &wanted[index], partition_count, reterr));
        capacity += wanted[index].partition == PYR_PARTITION_ALL ? (size_t)partition_count : 1;
    }
    source->ranges = io_alloc(source->io, capacity * sizeof all, alignof(struct pyr_arrow_range));
    source->logs = io_alloc(source->io, capacity * sizeof *source->logs, alignof(struct log_id));
    if (!source->ranges || !source->logs) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for %zu ranges", capacity);
    }
    for (size_t index = 0; index < wanted_count; index++) {
        struct pyr_arrow_range range = wanted[index];
        int32_t end = range.partition == PYR_PARTITION_ALL ? partition_count : range.partition + 1;
        for (range.partition = MAX(range.partition, 0); range.partition < end; range.partition++) {
            TRY_WRAP(add_range(source, range, reterr), reterr, "%s-%" PRId32, source->name,
                     range.partition);
        }
    }
    return PYR_OK;
}

void arrow_source_free(struct arrow_source *source)
{
    if (source->topic) {
        client_topic_close(source->client->client, source->topic);
    }
    io_free(source->io, source->ranges);
    io_free(source->io, source->logs);
}

/* -- Cursors -- */

static enum pyr_err next_table_entry(struct arrow_cursor *cursor,
                                     const struct pyr_record **ret_record,
                                     struct pyr_error *reterr)
{
    struct pyr_kv_entry entry;

    if (!cursor->kv_reader) {
        TRY(pyr_kv_reader_open(cursor->source->kv, &cursor->kv_reader, reterr));
        TRY(pyr_kv_scan(cursor->kv_reader, cursor->source->options.keys, reterr));
    }
    if (!pyr_kv_next(cursor->kv_reader, &entry)) {
        *ret_record = nullptr;
        return pyr_kv_scan_error(cursor->kv_reader, reterr);
    }
    cursor->entry = (struct pyr_record){.offset = entry.version,
                                        .key = entry.key,
                                        .key_bytes = entry.key_bytes,
                                        .value = entry.value,
                                        .value_bytes = entry.value_bytes};
    *ret_record = &cursor->entry;
    return PYR_OK;
}

static enum pyr_err begin_range(struct arrow_cursor *cursor, struct pyr_error *reterr)
{
    const struct arrow_source *source = cursor->source;
    const struct pyr_arrow_range *range = &source->ranges[cursor->range_count++];

    cursor->has_more = range->first < range->end;
    if (!cursor->has_more) {
        return PYR_OK;
    }
    if (!cursor->consumer) {
        TRY(pyr_consumer_open(source->client, nullptr, &cursor->consumer, reterr));
    }
    pyr_consumer_unassign(cursor->consumer, source->name, PYR_PARTITION_ALL);
    return pyr_consumer_assign(cursor->consumer, source->name, range->partition, range->first, -1,
                               reterr);
}

static enum pyr_err check_same_log(const struct arrow_cursor *cursor, struct pyr_error *reterr)
{
    const struct arrow_source *source = cursor->source;
    struct client *client = source->client->client;
    const struct log_id log = client_partition_log(
        client, client_topic_partition(client, source->topic, cursor->batch.partition));

    if (!log_id_equal(&log, &source->logs[cursor->range_count - 1])) {
        return err_set(reterr, PYR_ERR_NOT_FOUND,
                       "topic '%s' was deleted and created again; open the range again",
                       source->name);
    }
    return PYR_OK;
}

static enum pyr_err poll_range(struct arrow_cursor *cursor, struct pyr_error *reterr)
{
    const struct arrow_source *source = cursor->source;
    const struct pyr_arrow_range *range = &source->ranges[cursor->range_count - 1];
    struct pyr_batch *batch = &cursor->batch;
    uint64_t wait_ns =
        client_deadline_ns(source->client->client, 0) - io_now_mono_ns(source->client->io);

    cursor->next = 0;
    TRY_WRAP(pyr_consumer_poll(cursor->consumer, (int64_t)(wait_ns / NS_PER_MS), batch, reterr),
             reterr, "reading %s-%" PRId32, source->name, range->partition);
    TRY(check_same_log(cursor, reterr));
    cursor->has_more = batch->offset_next < range->end;
    if (batch->gap == PYR_GAP_LOST) {
        batch->gap = PYR_GAP_NONE; /* The range cannot be continued. */
        return err_set(reterr, PYR_ERR_FAILED,
                       "%s-%" PRId32 " has lost its records from offset %" PRId64
                       " on; open the range again",
                       source->name, range->partition, batch->gap_first);
    }
    if (batch->gap == PYR_GAP_DELETED) {
        batch->offset_next = MIN(batch->offset_next, range->end);
        return err_set(reterr, PYR_ERR_OUT_OF_RANGE,
                       "%s-%" PRId32 ": the offsets %" PRId64 " to %" PRId64 " were deleted%s",
                       source->name, range->partition, batch->gap_first, batch->offset_next - 1,
                       source->options.start_ms != INT64_MIN
                           ? ", and their timestamps may have been in the range"
                           : " before they were read");
    }
    return PYR_OK;
}

/* Return the next record of the polled batch that is in the range, or NULL. */
static const struct pyr_record *take_record(struct arrow_cursor *cursor)
{
    const struct arrow_source *source = cursor->source;

    while (cursor->next < cursor->batch.record_count) {
        const struct pyr_record *record = &cursor->batch.records[cursor->next++];
        bool is_before_end =
            record->timestamp_ms < source->options.end_ms || source->options.end_ms == INT64_MAX;
        if (record->offset < source->ranges[cursor->range_count - 1].end && is_before_end &&
            record->timestamp_ms >= source->options.start_ms) {
            return record;
        }
    }
    return nullptr;
}

enum pyr_err arrow_cursor_next(struct arrow_cursor *cursor,
                               const struct pyr_record **ret_record,
                               struct pyr_error *reterr)
{
    const struct arrow_source *source = cursor->source;

    if (source->kv) {
        return next_table_entry(cursor, ret_record, reterr);
    }
    cursor->batch.gap = PYR_GAP_NONE;
    const struct pyr_record *record = take_record(cursor);
    while (!record && (cursor->has_more || cursor->range_count < source->range_count)) {
        TRY(cursor->has_more ? poll_range(cursor, reterr) : begin_range(cursor, reterr));
        record = take_record(cursor);
    }
    *ret_record = record;
    return PYR_OK;
}

void arrow_cursor_blame(const struct arrow_cursor *cursor,
                        const struct pyr_record *record,
                        struct pyr_error *error)
{
    char data[4 * SHOWN_KEY_BYTES_MAX];
    struct strbuf key = strbuf_of(data, sizeof data);

    if (cursor->source->kv) {
        strbuf_put_printable(
            &key, (struct bytes){record->key, MIN(record->key_bytes, SHOWN_KEY_BYTES_MAX)});
        err_wrap(error, "table '%s', key '%s'", cursor->source->name, data);
    } else {
        err_wrap(error, "%s-%" PRIu32 ", offset %" PRId64, cursor->source->name,
                 cursor->batch.partition, record->offset);
    }
}

void arrow_cursor_close(struct arrow_cursor *cursor)
{
    pyr_kv_reader_close(cursor->kv_reader);
    IGNORE_ERROR(pyr_consumer_close(cursor->consumer, nullptr), "it has nothing to commit");
    *cursor = (struct arrow_cursor){.source = cursor->source};
}
