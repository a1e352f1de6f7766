/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/segment.h"

#include "base/assert.h"
#include "segment/file_cache.h"

/* For each state, a bitmask of the states that it may change to. */
static const uint8_t state_edges[SEGMENT_STATE_COUNT] = {
    [SEGMENT_STATE_OPEN] = 1 << SEGMENT_STATE_FULL | 1 << SEGMENT_STATE_DELETED,
    [SEGMENT_STATE_FULL] = 1 << SEGMENT_STATE_SEALED | 1 << SEGMENT_STATE_DELETED,
    [SEGMENT_STATE_SEALED] = 1 << SEGMENT_STATE_DELETED,
    [SEGMENT_STATE_CLEANED] = 1 << SEGMENT_STATE_DELETED,
    [SEGMENT_STATE_DELETED] = 0,
};

void segment_state_set(struct segment *segment, enum segment_state state)
{
    ASSERT(state_edges[segment->state] & 1U << state); /* SEG-2 */
    segment->state = state;
}

struct segment *segment_create(struct io *io,
                               const struct segment_info *info,
                               enum segment_state state)
{
    ASSERT(info->entry_count > info->history_count);
    ASSERT(state != SEGMENT_STATE_DELETED);
    ASSERT(info->end.offset >= info->identity.offset_base);
    ASSERT(info->is_cleaned == (state == SEGMENT_STATE_CLEANED));

    struct segment *segment = io_alloc(io, sizeof *segment, alignof(struct segment));
    if (!segment) {
        return nullptr;
    }
    *segment = (struct segment){.info = *info, .state = state};
    return segment;
}

void segment_destroy(struct io *io, struct segment *segment)
{
    if (segment) {
        ASSERT(!segment->handle);
        ASSERT(segment->views == 0);
        segment_handle_release(segment->pinned);
        io_free(io, segment->tails);
        io_free(io, segment);
    }
}

int64_t segment_file_bytes(const struct segment_info *info, enum segment_kind kind)
{
    const int64_t bytes[SEGMENT_KIND_COUNT] = {
        [SEGMENT_KIND_LOG] = info->end.position,
        [SEGMENT_KIND_INDEX] = (int64_t)info->index_count * SEGMENT_INDEX_ENTRY_BYTES,
        [SEGMENT_KIND_TIMEINDEX] = (int64_t)info->time_count * SEGMENT_TIME_ENTRY_BYTES,
        [SEGMENT_KIND_DIGEST] = digest_entry_position(info->entry_count),
    };
    return bytes[kind];
}

struct segment_info segment_info_after(const struct log_id *log,
                                       const struct digest_entry *end,
                                       int64_t clock_ms)
{
    ASSERT(end->offset >= 0);
    ASSERT(end->epoch >= -1);

    struct segment_info info = {
        .identity = {.log = *log, .offset_base = end->offset},
        .start =
            {
                .offset = end->offset,
                .digest = end->digest,
                .internal_count = end->internal_count,
                .timestamp_max = INT64_MIN,
                .clock_ms = clock_ms,
                .epoch = end->epoch,
                .batch_epoch = end->epoch,
                .kind = DIGEST_ENTRY_START,
            },
        .history_digest = end->digest,
        .entry_count = 1,
        .time_last = -1,
    };
    info.end = info.start;
    return info;
}
