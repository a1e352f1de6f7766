/* SPDX-License-Identifier: Apache-2.0 */
#include "node/applier.h"

#include "node/internal.h"

/* Log @error and back off, so that a failing disk is not retried in a tight loop. */
static void feed_fail(struct feed *feed, const struct pyr_error *error)
{
    struct station *station = feed->resident->station;
    ASSERT(error->code != PYR_OK);

    station_tell(station, feed->trouble, "%s", error->message);
    feed->retry_ns = station->now_ns + FEED_RETRY_NS;
    resident_rest(feed->resident, feed->retry_ns);
}

static void feed_read(struct resident *resident, const struct log_read *read)
{
    struct feed *feed = read->ctx;
    ASSERT(feed->is_reading);

    feed->is_reading = false;
    if (read->err == PYR_OK) {
        feed->take(feed->ctx, read->reader.run.data);
    } else if (read->err != PYR_ERR_BUSY) {
        feed_fail(feed, &read->error);
    }
    resident_wake(resident);
}

static void segment_read(struct feed *feed, const struct partition_view *view, int64_t offset)
{
    struct pyr_error error;
    const struct log_read read = {
        .ctx = feed,
        .view = view->segment,
        .want = {.offset = offset, .offset_end = view->offset_end, .bytes_max = feed->bytes_max}};
    ASSERT(view->kind == PARTITION_VIEW_SEGMENT);

    feed->is_reading = true; /* Set first: the read may complete inline. */
    if (resident_read(feed->resident, &read, feed_read, &error) != PYR_OK) {
        feed->is_reading = false;
        feed_fail(feed, &error);
    }
}

void feed_step(struct feed *feed)
{
    struct partition *partition = feed->resident->partition;
    struct pyr_error error;
    bool has_more = !feed->is_reading && feed->retry_ns <= feed->resident->station->now_ns;
    while (has_more) {
        int64_t offset = feed->end(feed->ctx);
        struct cache_place place = {0};
        struct partition_view view;
        if (offset < partition->offset_start && feed->restart) {
            feed->restart(feed->ctx, partition->offset_start);
            offset = partition->offset_start;
        }
        ASSERT(feed->end(feed->ctx) == offset);
        if (partition_view_take(partition, offset, &place, &view, &error) != PYR_OK) {
            feed_fail(feed, &error);
            return;
        }
        has_more = view.kind == PARTITION_VIEW_CACHE;
        if (view.kind == PARTITION_VIEW_SEGMENT) {
            segment_read(feed, &view, offset);
        } else if (view.kind == PARTITION_VIEW_CACHE) {
            feed->take(feed->ctx, view.data);
            partition_view_release(partition, &view);
            has_more = feed->end(feed->ctx) > offset;
        }
    }
}
