/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles FIND_OFFSET: looks up the log start offset, the high watermark, or an offset by
 * timestamp.
 *
 * A timestamp lookup returns the first batch with a record at or after that time; the client skips
 * older records in the batch. Segments are searched through their index on the thread pool, and
 * cached batches are scanned.
 */
#include <inttypes.h>

#include "node/internal.h"
#include "record/batch.h"

enum { FIND_START = 0, FIND_END = 1, FIND_TIME = 2 };

static void respond_with_offset(struct hosted_partition *hosted,
                                struct request *request,
                                int64_t offset)
{
    struct wire_message response = {
        .kind = WIRE_FIND_OFFSET_RESPONSE,
        .as.find_offset_response = {.offset = offset, .timestamp_ms = -1}};
    request_respond(hosted->broker, request, &response);
}

/* Search the cache from @offset. Respond with the high watermark if no batch matches. */
static void find_cached(struct hosted_partition *hosted, struct request *request, int64_t offset)
{
    struct partition *partition = hosted->partition;
    struct cache_cursor place = {0};
    struct partition_view view = {0};
    int64_t timestamp_ms = request->as.find.timestamp_ms;
    int64_t found = -1;
    offset = offset > partition->offset_start ? offset : partition->offset_start;
    while (found < 0 && offset < partition->offset_committed &&
           partition_view_acquire(partition, offset, &place, &view, NULL) == PYR_OK &&
           view.kind == PARTITION_VIEW_CACHE) {
        struct bytes rest = view.data;
        struct batch_header header;
        while (found < 0 && rest.count > 0 && batch_header_read(rest, &header, NULL) == PYR_OK) {
            bool is_new = !batch_is_control(&header) && header.max_timestamp >= timestamp_ms;
            found = is_new ? header.base_offset : -1;
            rest = (struct bytes){rest.data + header.bytes, rest.count - header.bytes};
        }
        offset = view.offset_next;
        partition_view_release(partition, &view);
    }
    partition_view_release(partition, &view); /* The loop may have ended holding a segment view. */
    respond_with_offset(hosted, request, found >= 0 ? found : offset);
}

static void on_segment_search(struct hosted_partition *hosted, const struct log_read *read)
{
    ASSERT(read->is_search);

    struct request *request = read->ctx;
    if (read->err == PYR_OK) {
        respond_with_offset(hosted, request, read->offset_found);
        return;
    }
    bool has_none = read->err == PYR_ERR_OUT_OF_RANGE || read->err == PYR_ERR_BUSY;
    if (has_none) {
        find_cached(hosted, request, read->want.offset_end);
        return;
    }
    request_fail(hosted->broker, request, &read->error, hosted_leader(hosted));
}

static void find_time(struct hosted_partition *hosted, struct request *request)
{
    struct partition *partition = hosted->partition;
    struct pyr_error error;
    struct log_read read = {.ctx = request,
                            .want.offset_end = partition->offset_written,
                            .timestamp_ms = request->as.find.timestamp_ms,
                            .is_search = true};
    enum pyr_err err =
        segment_log_view_time(partition->segments, read.timestamp_ms, &read.view, &error);
    if (err == PYR_ERR_NOT_FOUND) {
        find_cached(hosted, request, partition->offset_written);
        return;
    }
    if (err == PYR_OK) {
        err = hosted_read(hosted, &read, on_segment_search, &error);
    }
    if (err != PYR_OK) {
        request_fail(hosted->broker, request, &error, hosted_leader(hosted));
    }
}

void list_offsets_start(struct hosted_partition *hosted, struct request *request)
{
    ASSERT(request->kind == WIRE_FIND_OFFSET);

    struct pyr_error error;
    switch (request->as.find.at) {
    case FIND_START:
        respond_with_offset(hosted, request, hosted->partition->offset_start);
        return;
    case FIND_END:
        respond_with_offset(hosted, request, hosted->partition->offset_committed);
        return;
    case FIND_TIME:
        find_time(hosted, request);
        return;
    default:
        (void)err_set(&error, PYR_ERR_INVALID,
                      "invalid offset selector %u: expected 0 (start), 1 (end) or 2 (time)",
                      request->as.find.at);
        request_fail(hosted->broker, request, &error, (struct node_id){0});
    }
}
