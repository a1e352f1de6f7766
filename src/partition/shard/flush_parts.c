/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Selects the cached batches of one write to a segment.
 */
#include "partition/shard/flush_parts.h"

#include "base/assert.h"
#include "base/mutant.h"
#include "partition/shard/internal.h"
#include "partition/state/clock_record.h"
#include "record/batch.h"
#include "segment/bypass.h"

/* A segment write takes whole batches from the cache, and holds references to their cache chunks
 * until it completes. */

int64_t flush_write_end(const struct partition *partition)
{
    /* Recovery quarantines the segments of a log that is in neither the WAL nor the checkpoint
     * (recovery/orphans.c). So a new log waits until its first WAL entry is durable. */
    if (partition->position_first > wal_durable_position(partition->shard->wal)) {
        return partition->offset_written;
    }
    int64_t end = flush_end(partition);
    if (partition->bypass_pending != 0 && !MUTANT(bypass_flushed_early)) {
        end = MIN(partition->offset_durable, end);
        end = MIN(partition->offset_durable_before, end);
    }
    /* If the newest batches were written directly to the segment (bypassing the WAL), leave them
     * for the next flush. Their last disk block is only partly filled, and the next direct write
     * can then complete that block. */
    if (partition->offset_durable_before > partition->offset_written &&
        segment_bypass_ends_after(partition->segments, partition->cached.bytes_unwritten)) {
        end = MIN(partition->offset_durable_before, end);
    }
    return MAX(end, partition->offset_written);
}

/* Return the batches of @chunk that are ready to be written to a segment. */
static struct bytes span_of(const struct partition *partition, const struct cache_chunk *chunk)
{
    ASSERT(chunk->log == &partition->cached);

    int64_t end = flush_write_end(partition);
    size_t bytes_end = chunk->bytes_used;
    if (chunk->offset_end > end) {
        /* Only the first unflushed chunk can be partly flushed. */
        int64_t first = chunk->bytes_written > 0 ? partition->offset_written : chunk->offset_first;
        struct cache_cursor cursor = {chunk->serial, chunk->bytes_written, first};
        if (first < end) {
            (void)cache_chunk_slice(chunk, first, end, &cursor);
        }
        bytes_end = cursor.position;
    }
    ASSERT(bytes_end >= chunk->bytes_written); /* PAR-9 */
    return (struct bytes){chunk->data + chunk->bytes_written, bytes_end - chunk->bytes_written};
}

uint64_t flush_segment_bytes_max(const struct partition *partition)
{
    const struct shard *shard = partition->shard;
    if (shard->disk_total_bytes == 0) {
        return UINT64_MAX;
    }
    uint64_t logs = (uint64_t)(shard->partition_count + 1) * shard->dir->shards;
    uint64_t bytes = shard->disk_total_bytes / logs / 8;
    if ((uint64_t)segment_log_end(partition->segments).bytes >= bytes) {
        /* Let a large log have larger segments, so that it needs fewer files. */
        bytes += segment_log_bytes(partition->segments) / 16;
    }
    return MAX(bytes, ROLL_BYTES_MIN);
}

/* Return the batches of @span that fit in @bytes_max, but at least one. PAR-14: include the rest of
 * an atomic append. */
static struct bytes limit_span(const struct partition *partition,
                               struct bytes span,
                               size_t bytes_max)
{
    struct bytes limited = span;
    (void)batches_limit(&limited, bytes_max);
    if (!partition->is_replicated && batches_whole_appends(limited) < limited.count) {
        limited.count += batches_first_append(bytes_after(span, limited.count)).count;
    }
    return limited;
}

void flush_parts_acquire(struct partition *partition, size_t bytes_max, struct work_parts *parts)
{
    size_t bytes = 0;
    parts->count = 0;
    struct cache_chunk *chunk = cache_unwritten(&partition->cached);
    while (chunk && parts->count < FLUSH_PARTS_MAX && bytes < bytes_max) {
        struct bytes span = span_of(partition, chunk);
        if (span.count > bytes_max - bytes) {
            span = limit_span(partition, span, bytes_max - bytes);
        }
        if (parts->count > 0 && span.count > bytes_max - bytes) {
            break; /* The next batch does not fit in this write. */
        }
        if (span.count > 0) {
            cache_chunk_acquire(chunk);
            parts->chunks[parts->count] = chunk;
            parts->spans[parts->count] = span;
            parts->count++;
            bytes += span.count;
        }
        bool is_whole = span.data + span.count == chunk->data + chunk->bytes_used;
        chunk = is_whole ? chunk->next : nullptr;
    }
    ASSERT(parts->count > 0);
}

int64_t flush_parts_clock(const struct partition *partition, const struct work_parts *parts)
{
    if (!partition->is_replicated) {
        return partition->clock.newest_ms;
    }
    struct bytes first = parts->spans[0];
    struct batch_header header = batch_header_of(first);
    first.count = header.bytes;
    return clock_after_batches(first, partition->flush.clock_written_ms);
}

void flush_parts_release(struct work_parts *parts)
{
    ASSERT(parts->count <= FLUSH_PARTS_MAX);

    for (size_t index = 0; index < parts->count; index++) {
        cache_chunk_release(parts->chunks[index]);
    }
    parts->count = 0;
}
