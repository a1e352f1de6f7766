/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/log/offsets.h"

#include "record/batch.h"

/* The offset to search the write cache for. */
struct target {
    int64_t offset;
    bool is_record_offset;
};

/* Return whether a position in the log is at or before @target. @offset gives the position, and
 * counts internal entries (which consumers never see) as well as records. @internal_count is the
 * number of internal entries before the position. */
static bool is_reached(struct target target, int64_t offset, int64_t internal_count)
{
    return offset - (target.is_record_offset ? internal_count : 0) <= target.offset;
}

/* Count the internal entries before @target, scanning @chunk from its nearest index entry. */
static int64_t chunk_internal_count(const struct cache_chunk *chunk, struct target target)
{
    struct cache_mark from = {0};
    for (uint32_t index = 0; index < chunk->mark_count; index++) {
        const struct cache_mark *mark = &chunk->marks[index];
        if (is_reached(target, chunk->offset_first + mark->records,
                       chunk->internal_first + mark->internal_count)) {
            from = *mark;
        }
    }
    int64_t count = chunk->internal_first + from.internal_count;
    struct batch_iter iter = {
        .rest = {chunk->data + from.position, chunk->bytes_used - from.position}};
    while (batch_iter_next(&iter)) {
        int64_t count_after = count + batch_internal_count(iter.data.data);
        if (!is_reached(target, batch_offset_end(&iter.header), count_after)) {
            break;
        }
        count = count_after;
    }
    return count;
}

/* Return the number of internal entries (log entries that consumers never see) before the offset
 * @target, or -1 if that offset is no longer in the write cache. */
static int64_t cached_internal_count(const struct partition *partition, struct target target)
{
    const struct cache_chunk *first = partition->cached.first;
    int64_t count_after = partition->cached.internal_count;
    if (is_reached(target, partition->offset_end, count_after)) {
        return count_after;
    }
    if (!first || first->bytes_used == 0 ||
        !is_reached(target, first->offset_first, first->internal_first)) {
        return -1;
    }
    const struct cache_chunk *chunk = partition->cached.last;
    while (chunk->bytes_used == 0 ||
           !is_reached(target, chunk->offset_first, chunk->internal_first)) {
        if (chunk->bytes_used != 0) {
            count_after = chunk->internal_first;
        }
        chunk = chunk->prev;
    }
    return is_reached(target, chunk->internal_end, count_after)
               ? count_after
               : chunk_internal_count(chunk, target);
}

struct record_offset partition_record_offset(const struct partition *partition, int64_t offset)
{
    int64_t count = cached_internal_count(partition, (struct target){.offset = offset});
    return count >= 0 ? record_offset_of(offset, count)
                      : segment_log_record_offset(partition->segments, offset);
}

int64_t partition_raw_floor(const struct partition *partition, struct record_offset record_offset)
{
    int64_t count = cached_internal_count(partition, (struct target){record_offset.value, true});
    int64_t offset = count >= 0 ? record_offset.value + count
                                : segment_log_raw_floor(partition->segments, record_offset);
    return MAX(offset, partition->offset_start);
}

struct record_bounds partition_record_bounds(const struct partition *partition)
{
    const struct record_offset end =
        record_offset_of(partition->offset_end, partition->cached.internal_count);
    bool is_committed = partition->offset_committed == partition->offset_end;

    return (struct record_bounds){
        .start = partition->record_start,
        .committed =
            is_committed ? end : partition_record_offset(partition, partition->offset_committed),
        .end = end};
}
