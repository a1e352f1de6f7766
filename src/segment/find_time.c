/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the first batch at or after a timestamp. It looks up a starting position in the segment's
 * sparse index (the .digest file), then reads and verifies batches from there.
 */
#include <inttypes.h>

#include "base/assert.h"
#include "record/batch.h"
#include "segment/chain.h"
#include "segment/digest_index.h"
#include "segment/read.h"

static bool find_in_batches(struct bytes data, int64_t timestamp_ms, int64_t *ret_offset)
{
    for (struct batch_iter iter = {.rest = data}; batch_iter_next(&iter);) {
        if (iter.header.max_timestamp >= timestamp_ms) {
            *ret_offset = iter.header.base_offset;
            return true;
        }
    }
    return false;
}

static enum pyr_err scan_for_timestamp(struct segment_view *view,
                                       struct segment_cursor *cursor,
                                       struct bytes_mut *buffer,
                                       int64_t timestamp_ms,
                                       int64_t *ret_offset,
                                       struct pyr_error *reterr)
{
    int64_t offset = cursor->entry.offset;
    while (offset < view->info.end.offset) {
        struct segment_run run = {0};
        struct segment_read want = {
            .offset = offset,
            .offset_end = INT64_MAX,
            .bytes_max = (size_t)2 * SEGMENT_INDEX_INTERVAL_BYTES,
            .cursor = cursor,
        };
        enum pyr_err err = segment_view_read_into(view, want, buffer, &run, reterr);
        if (err == PYR_ERR_CORRUPT || err == PYR_ERR_IO) {
            *ret_offset = offset;
        }
        TRY(err);
        bool is_found = find_in_batches(run.data, timestamp_ms, ret_offset);
        segment_handle_release(run.handle);
        if (is_found) {
            return PYR_OK;
        }
        offset = run.offset_next;
    }
    return err_set(reterr, PYR_ERR_OUT_OF_RANGE, "no record has a timestamp at or after %" PRId64,
                   timestamp_ms);
}

enum pyr_err segment_view_find_time(struct segment_view *view,
                                    int64_t timestamp_ms,
                                    int64_t *ret_offset,
                                    struct pyr_error *reterr)
{
    ASSERT(view->serial != 0);

    struct segment_cursor cursor = {.serial = view->serial};
    struct bytes_mut buffer = {0};
    struct digest_range range;
    TRY(segment_view_open(view, reterr));
    struct digest_index points = {.io = view->io,
                                  .digest = view->handle->digest,
                                  .info = &view->info,
                                  .is_irreparable = view->has_gaps};
    TRY(digest_index_floor(&points, SEGMENT_KEY_TIMESTAMP, timestamp_ms, &range, reterr));
    cursor.entry = range.before;
    cursor.slot = range.slot;
    ASSERT(cursor.entry.offset >= view->info.identity.offset_base);
    enum pyr_err err = scan_for_timestamp(view, &cursor, &buffer, timestamp_ms, ret_offset, reterr);
    io_free(view->io, buffer.data);
    return err;
}
