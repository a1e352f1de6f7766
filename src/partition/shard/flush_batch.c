/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/shard/flush_batch - what one write takes from the cache to a segment.
 *
 *      cache:   | chunk: written |--- span ---| |--- span ---| |-- too much, or not committed --|
 *                                 whole batches, borrowed until the write is applied
 */
#include "base/assert.h"
#include "partition/shard/internal.h"
#include "record/batch.h"

/* Return how many of the first bytes of @span are whole batches of at most @bytes_max together, or
 * the first batch, if that is larger. */
static size_t batches_within(struct bytes span, size_t bytes_max)
{
    ASSERT(span.count > 0);

    size_t bytes = 0;
    while (bytes < span.count) {
        struct batch_header header;
        struct bytes rest = {span.data + bytes, span.count - bytes};
        enum pyr_err err = batch_header_read(rest, &header, NULL);
        ASSERT(err == PYR_OK);
        if (bytes > 0 && bytes + header.bytes > bytes_max) {
            break;
        }
        bytes += header.bytes;
    }
    return bytes;
}

/* Return the unwritten batches of @chunk that may be written. */
static struct bytes span_of(const struct partition *partition, const struct cache_chunk *chunk)
{
    ASSERT(chunk->bytes_written <= chunk->bytes_used);
    ASSERT(chunk->log == &partition->cached);

    int64_t end = flush_end(partition);
    size_t bytes_end = chunk->bytes_used;
    if (chunk->offset_end > end) {
        /* The first unwritten chunk is written up to the log's line, those behind it not at all. */
        int64_t first = chunk->bytes_written > 0 ? partition->offset_written : chunk->offset_first;
        struct cache_place place = {chunk->serial, chunk->bytes_written, first};
        if (first < end) {
            (void)cache_chunk_part(chunk, first, end, &place);
        }
        bytes_end = place.position;
    }
    ASSERT(bytes_end >= chunk->bytes_written); /* PAR-9 */
    return (struct bytes){chunk->data + chunk->bytes_written, bytes_end - chunk->bytes_written};
}

/* Return how much of @span lies before its first stamp, which may be in front if @takes_first.
 *
 * A segment says in its last point what the log's clock was there (segment/log.h). A write has one
 * clock, and may end with the segment: so a replicated log's, which has to be that of its batches,
 * changes with the first batch of a write. */
static size_t stamp_position(struct bytes span, bool takes_first)
{
    size_t position = 0;
    ASSERT(span.count == 0 || span.data);

    while (position < span.count) {
        struct bytes rest = {span.data + position, span.count - position};
        struct batch_header header;
        int64_t clock_ms = 0;
        enum pyr_err err = batch_header_read(rest, &header, NULL);
        ASSERT(err == PYR_OK); /* It was read before it came into the cache. */
        if ((position > 0 || !takes_first) &&
            clock_read((struct bytes){rest.data, header.bytes}, &header, &clock_ms)) {
            return position;
        }
        position += header.bytes;
    }
    return position;
}

void parts_take(struct partition *partition, struct work_parts *parts)
{
    ASSERT(partition->offset_written <= partition->offset_end);
    ASSERT(parts->count <= FLUSH_PARTS_MAX);

    size_t bytes = 0;
    /* On a full disk in small pieces: where there is room for one, it goes on. */
    size_t bytes_max = partition->shard->is_disk_full ? FLUSH_BYTES_TARGET : FLUSH_BYTES_MAX;
    parts->count = 0;
    parts->ends_at_stamp = false;
    struct cache_chunk *chunk = cache_unwritten(&partition->cached);
    while (chunk && parts->count < FLUSH_PARTS_MAX && bytes < bytes_max) {
        struct bytes span = span_of(partition, chunk);
        if (span.count > bytes_max - bytes) {
            span.count = batches_within(span, bytes_max - bytes);
        }
        if (parts->count > 0 && span.count > bytes_max - bytes) {
            break; /* A single batch, too large for the rest of this write. */
        }
        if (partition->is_replicated) {
            size_t position = stamp_position(span, parts->count == 0);
            parts->ends_at_stamp = position < span.count;
            span.count = position;
        }
        if (span.count > 0) {
            cache_chunk_acquire(chunk);
            parts->chunks[parts->count] = chunk;
            parts->spans[parts->count] = span;
            parts->count++;
            bytes += span.count;
        }
        bool is_whole = span.data + span.count == chunk->data + chunk->bytes_used;
        chunk = is_whole && !parts->ends_at_stamp ? chunk->next : NULL;
    }
    ASSERT(parts->count > 0);
}

int64_t parts_clock(const struct partition *partition, const struct work_parts *parts)
{
    ASSERT(parts->count > 0);
    ASSERT(partition->clock_written_ms <= partition->clock_ms);

    if (!partition->is_replicated) {
        return partition->clock_ms;
    }
    struct bytes first = parts->spans[0];
    struct batch_header header;
    enum pyr_err err = batch_header_read(first, &header, NULL);
    ASSERT(err == PYR_OK);
    first.count = header.bytes; /* No other is a stamp. */
    return clock_behind(first, partition->clock_written_ms);
}

void parts_release(struct work_parts *parts)
{
    ASSERT(parts->count <= FLUSH_PARTS_MAX);

    for (size_t index = 0; index < parts->count; index++) {
        cache_chunk_release(parts->chunks[index]);
    }
    parts->count = 0;
}
