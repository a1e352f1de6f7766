/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the records that clients fetch, during the run and at its end.
 *
 * The contents of a record follow from its stream and its sequence number. A scan reads one log
 * from offset 0 to the high watermark, and checks that:
 *
 *   - No internal entry is fetched, and the offsets of an uncompacted log have no gaps.
 *   - Every record is as it was sent, and has the offset that any acknowledgement or earlier fetch
 *     reported for it. So no reader receives a record twice, and compaction moves nothing.
 *   - An uncompacted log has every acknowledged record, in order.
 *   - A compacted log has the last acknowledged record of each key, unless that is a tombstone and
 *     no older record of the key is left. So a deleted key never comes back.
 */
#include "record/iterator.h"
#include "sim/cluster_fuzz/fuzz_internal.h"

enum { TOMBSTONE_ONE_IN = 4 };

/* -- The records of a stream -- */

static uint32_t key_of(const struct fuzz_stream *stream, uint32_t sequence)
{
    struct prng prng = prng_of(stream->number, sequence);
    uint64_t keys = 1 + prng_below(&prng, STREAM_KEYS); /* Makes the higher keys rare. */
    return (uint32_t)prng_below(&prng, keys);
}

static bool is_tombstone(const struct fuzz_stream *stream, uint32_t sequence)
{
    struct prng prng = prng_of(STREAMS_MAX + stream->number, sequence);
    return stream->is_compacted && prng_chance(&prng, 1, TOMBSTONE_ONE_IN);
}

/* Return record @sequence of @stream. It points into @ret_text. */
static struct record records_make(const struct fuzz *fuzz,
                                  const struct fuzz_stream *stream,
                                  uint32_t sequence,
                                  struct fuzz_record_text *ret_text)
{
    int key_bytes = snprintf(ret_text->key, sizeof ret_text->key, "%u:%u", stream->number,
                             key_of(stream, sequence));
    int value_bytes = snprintf(ret_text->value, sizeof ret_text->value, "%0*u",
                               (int)fuzz->options->value_bytes, sequence);
    const struct bytes value = {(const uint8_t *)ret_text->value, (size_t)value_bytes};
    return (struct record){.timestamp = 1 + (int64_t)sequence,
                           .key = {(const uint8_t *)ret_text->key, (size_t)key_bytes},
                           .value = is_tombstone(stream, sequence) ? (struct bytes){0} : value};
}

struct bytes records_batch(const struct fuzz *fuzz,
                           const struct fuzz_stream *stream,
                           uint32_t first,
                           uint32_t end,
                           struct bytes_mut memory)
{
    struct builder builder;
    builder_init(&builder, memory);
    for (uint32_t number = first; number < end; number++) {
        struct fuzz_record_text text;
        const struct record record = records_make(fuzz, stream, number, &text);
        enum pyr_err err = builder_add(&builder, &record, nullptr);
        ASSERT(err == PYR_OK);
    }
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    stamp.producer_id = stream->producer;
    stamp.producer_epoch = (int16_t)stream->epoch;
    stamp.base_sequence = (int32_t)first;
    struct bytes_mut batch = builder_seal(&builder, &stamp);
    return (struct bytes){batch.data, batch.count};
}

void records_set_producer(struct fuzz *fuzz,
                          struct fuzz_stream *stream,
                          int64_t producer,
                          int32_t epoch)
{
    for (uint32_t other = 0; other < fuzz->stream_count; other++) {
        if (other != stream->number && fuzz->streams[other].producer == producer) {
            fuzz_violate(fuzz, "streams %u and %u got the same producer ID", other, stream->number);
        }
    }
    stream->producer = producer;
    stream->epoch = epoch;
}

int64_t records_acknowledged_end(const struct fuzz *fuzz, const struct log_id *log)
{
    int64_t end = 0;
    for (uint32_t number = 0; number < fuzz->stream_count; number++) {
        const struct fuzz_stream *one = &fuzz->streams[number];
        end =
            log_id_equal(&one->log, log) && relaxed_ack_end(one) > end ? relaxed_ack_end(one) : end;
    }
    return end;
}

/* Return how many records of @stream are certain to survive. */
static uint32_t certain_count(const struct fuzz_stream *stream)
{
    return stream->is_exposed ? stream->safe : stream->acknowledged;
}

void records_check_offset(struct fuzz *fuzz,
                          struct fuzz_stream *stream,
                          uint32_t sequence,
                          int64_t offset)
{
    int64_t *end = &stream->ends[sequence];
    bool may_be_rewritten = stream->is_exposed && sequence >= stream->safe;
    if (*end > 0 && *end != offset + 1 && !may_be_rewritten) {
        fuzz_violate(fuzz, "'%s-%d': record %u of stream %u was at offset %lld and is now at %lld",
                     stream->name, stream->partition, sequence, stream->number,
                     (long long)(*end - 1), (long long)offset);
    }
    *end = offset + 1;
}

/* -- Scans -- */

struct fuzz_scan scan_of(const struct fuzz_stream *stream)
{
    return (struct fuzz_scan){.stream = stream, .cleaned_to = INT64_MAX};
}

/* Return the stream that wrote the batch with @header to the log of @scan, or NULL. */
static struct fuzz_stream *stream_of(struct fuzz *fuzz,
                                     const struct fuzz_scan *scan,
                                     const struct batch_header *header)
{
    for (uint32_t number = 0; number < fuzz->stream_count; number++) {
        struct fuzz_stream *stream = &fuzz->streams[number];
        if (stream->sent > 0 && stream->producer == header->producer_id &&
            log_id_equal(&stream->log, &scan->stream->log)) {
            return stream;
        }
    }
    return nullptr;
}

static void scan_record(struct fuzz *fuzz,
                        struct fuzz_scan *scan,
                        const struct batch_header *header,
                        const struct record_view *record)
{
    struct fuzz_stream *stream = stream_of(fuzz, scan, header);
    uint32_t sequence = (uint32_t)(header->base_sequence + record->offset_delta);
    struct fuzz_record_text text;
    bool is_sent = stream && sequence < stream->sent;
    const struct record sent =
        is_sent ? records_make(fuzz, stream, sequence, &text) : (struct record){0};
    if (!is_sent || sent.timestamp != record->timestamp || !bytes_equal(sent.key, record->key) ||
        !sent.value.data != !record->value.data || !bytes_equal(sent.value, record->value)) {
        fuzz_violate(fuzz, "'%s-%d': the record at offset %lld was never sent", scan->stream->name,
                     scan->stream->partition, (long long)record->offset);
        return;
    }
    uint32_t *next = &scan->next[stream->number];
    bool may_skip = stream->is_compacted || (stream->is_exposed && *next >= stream->safe);
    if (sequence < *next || (sequence > *next && !may_skip)) {
        fuzz_violate(fuzz, "'%s-%d': stream %u has record %u where %u was expected", stream->name,
                     stream->partition, stream->number, sequence, *next);
    }
    records_check_offset(fuzz, stream, sequence, record->offset);
    *next = sequence + 1;
    scan->key_ends[stream->number][key_of(stream, sequence)] = sequence + 1;
    scan->record_count++;
}

static void scan_batch(struct fuzz *fuzz,
                       struct fuzz_scan *scan,
                       const struct batch_header *header,
                       struct bytes batch)
{
    struct record_iter walk;
    struct record_view record;
    record_iter_init(&walk, header, batch_records(batch, header));
    while (!batch_is_control(header) && record_iter_next(&walk, &record)) {
        if (record.offset >= scan->offset) { /* A fetch returns whole batches. */
            scan_record(fuzz, scan, header, &record);
        }
    }
}

void scan_batches(struct fuzz *fuzz, struct fuzz_scan *scan, struct bytes batches)
{
    const struct fuzz_stream *stream = scan->stream;
    while (batches.count > 0) {
        struct batch_header header;
        enum pyr_err err = batch_header_read(batches, &header, nullptr);
        ASSERT(err == PYR_OK);
        scan_batch(fuzz, scan, &header, batches);
        bool is_dense = stream->is_compacted || batch_offset_end(&header) == scan->record_count;
        if (batch_is_control(&header) || !is_dense || batch_offset_end(&header) <= scan->offset) {
            fuzz_violate(fuzz, "'%s-%d': after offset %lld, a fetch returned %s at %lld",
                         stream->name, stream->partition, (long long)scan->offset,
                         batch_is_control(&header) ? "an internal entry" : "a batch",
                         (long long)header.base_offset);
        }
        scan->offset = batch_offset_end(&header);
        batches = (struct bytes){batches.data + header.bytes, batches.count - header.bytes};
    }
}

/* Check each key of the compacted @stream, whose first @count records were in the scan's range. */
static void check_keys(struct fuzz *fuzz,
                       const struct fuzz_scan *scan,
                       const struct fuzz_stream *stream,
                       uint32_t count)
{
    uint32_t due[STREAM_KEYS] = {0};
    uint32_t deleted[STREAM_KEYS] = {0};
    for (uint32_t sequence = 0; sequence < stream->sent; sequence++) {
        uint32_t key = key_of(stream, sequence);
        due[key] = sequence < count ? sequence + 1 : due[key];
        deleted[key] = is_tombstone(stream, sequence) ? sequence + 1 : deleted[key];
    }
    for (uint32_t key = 0; key < STREAM_KEYS; key++) {
        uint32_t seen = scan->key_ends[stream->number][key];
        bool is_absent = seen == 0 || is_tombstone(stream, seen - 1);
        if (seen < due[key] && !(is_absent && deleted[key] >= due[key])) {
            fuzz_violate(fuzz, "'%s-%d': key %u:%u ends with record %d, but record %u %s it",
                         stream->name, stream->partition, stream->number, key, (int)seen - 1,
                         due[key] - 1, is_tombstone(stream, due[key] - 1) ? "deleted" : "set");
        }
    }
}

void scan_end(struct fuzz *fuzz, const struct fuzz_scan *scan, bool is_final)
{
    for (uint32_t number = 0; number < fuzz->stream_count; number++) {
        const struct fuzz_stream *stream = &fuzz->streams[number];
        uint32_t count = log_id_equal(&stream->log, &scan->stream->log) ? certain_count(stream) : 0;
        while (!is_final && count > 0 &&
               (stream->ends[count - 1] == 0 || stream->ends[count - 1] > scan->offset)) {
            count--;
        }
        uint32_t seen = scan->next[number];
        bool is_partial = is_final && !stream->is_exposed && seen > count && seen < stream->sent;
        if (stream->is_compacted && count > 0) {
            check_keys(fuzz, scan, stream, count);
        } else if (!stream->is_compacted && (seen < count || is_partial)) {
            fuzz_violate(fuzz, "'%s-%d' has %u records of stream %u, but %u were acknowledged",
                         stream->name, stream->partition, seen, number, count);
        }
    }
}
