/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/live_records.h"

#include "base/assert.h"
#include "base/mutant.h"
#include "record/compress.h"

/* Grow @scratch to at least @count bytes, discarding its contents. */
static enum pyr_err ensure_scratch(struct segment_gather *gather,
                                   struct bytes_mut *scratch,
                                   size_t count)
{
    struct io *io = gather->rewrite.io;

    if (scratch->count >= count) {
        return PYR_OK;
    }
    uint8_t *data = io_alloc(io, count, COMPRESS_WORKSPACE_ALIGNMENT);
    if (!data) {
        return PYR_ERR_NO_MEMORY;
    }
    io_free(io, scratch->data);
    *scratch = (struct bytes_mut){.data = data, .count = count};
    return PYR_OK;
}

enum pyr_err segment_gather_init(struct segment_gather *gather,
                                 struct io *io,
                                 int64_t start,
                                 uint64_t map_bytes,
                                 uint64_t seed)
{
    ASSERT(start >= 0);

    *gather = (struct segment_gather){.scanned_end = start, .end = start};
    gather->rewrite.io = io;
    enum pyr_err err = offset_map_init(&gather->rewrite.map, io, map_bytes, seed);
    return err == PYR_OK ? ensure_scratch(gather, &gather->built, GATHER_BATCH_BYTES) : err;
}

void segment_gather_deinit(struct segment_gather *gather)
{
    struct io *io = gather->rewrite.io;
    ASSERT(io || !gather->built.data);
    ASSERT(io || !gather->compressed.data);

    if (io) {
        io_free(io, gather->built.data);
        io_free(io, gather->compressed.data);
        io_free(io, gather->headers.data);
        io_free(io, gather->workspace.data);
    }
    segment_rewrite_deinit(&gather->rewrite);
    *gather = (struct segment_gather){0};
}

static struct bytes next_batch(struct bytes *batches, struct batch_header *ret_header)
{
    enum pyr_err err = batch_header_read(*batches, ret_header, NULL);
    ASSERT(err == PYR_OK); /* The batch was already verified. */
    ASSERT(ret_header->bytes <= batches->count);

    struct bytes batch = {batches->data, ret_header->bytes};
    *batches = (struct bytes){batches->data + batch.count, batches->count - batch.count};
    return batch;
}

/* -- Scanning keys -- */

/* Update the offset map for one record. A new key is added only if @may_add_key. */
static void scan_record(struct segment_gather *gather,
                        const struct record_view *view,
                        bool may_add_key)
{
    struct offset_map *map = &gather->rewrite.map;

    if (record_is_null(view->key)) {
        gather->unkeyed += may_add_key;
        return;
    }
    int64_t before = offset_map_get(map, OFFSET_MAP_RECORD, view->key);
    bool is_replaced = before >= gather->from && before < gather->offset && view->offset > before;
    gather->is_stale = gather->is_stale || is_replaced; /* SEG-14 */
    if (may_add_key || before >= 0) {
        offset_map_put(map, OFFSET_MAP_RECORD, view->key, view->offset);
    }
}

static void scan_batch(struct segment_gather *gather,
                       const struct batch_header *header,
                       struct bytes records)
{
    struct record_iter walk;
    struct record_view view;
    ASSERT(!batch_is_control(header));

    record_iter_init(&walk, header, records);
    while (record_iter_next(&walk, &view)) {
        scan_record(gather, &view, !gather->is_closed);
    }
    ASSERT(record_iter_end(&walk, NULL) == PYR_OK);
}

enum pyr_err segment_gather_scan(struct segment_gather *gather, struct bytes batches)
{
    ASSERT(gather->end <= gather->scanned_end);

    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && batches.count > 0) {
        struct batch_header header;
        struct bytes records = {0};
        bool is_whole = false;
        struct bytes batch = next_batch(&batches, &header);
        if (batch_offset_end(&header) <= gather->scanned_end) {
            continue;
        }
        err = segment_rewrite_decode(&gather->rewrite, batch, &header, &records, &is_whole);
        if (err != PYR_OK) {
            break;
        }
        gather->has_unfiltered_batch =
            gather->has_unfiltered_batch || (is_whole && !batch_is_control(&header));
        uint64_t space = offset_map_space(&gather->rewrite.map);
        gather->is_closed = gather->is_closed || space < (uint64_t)header.record_count;
        if (!is_whole) {
            scan_batch(gather, &header, records);
        }
        gather->scanned_end = batch_offset_end(&header);
        if (!gather->is_closed) {
            gather->end = gather->scanned_end;
            gather->records += is_whole ? 0 : (uint64_t)header.record_count;
        }
    }
    return err;
}

uint64_t segment_gather_live_count(const struct segment_gather *gather)
{
    return gather->rewrite.map.used + gather->unkeyed;
}

bool segment_gather_is_worth_it(const struct segment_gather *gather)
{
    ASSERT(gather->unkeyed <= gather->records);

    return !gather->has_unfiltered_batch && gather->records > 0 &&
           2 * segment_gather_live_count(gather) <= gather->records;
}

/* -- Collecting live records -- */

void segment_gather_start_batch(struct segment_gather *gather, int64_t offset)
{
    ASSERT(offset >= 0);

    gather->is_closed = true;
    gather->from = offset;
    gather->offset = offset;
    gather->is_full = false;
    gather->is_stale = false;
    gather->is_compressed = false;
    builder_init(&gather->builder, gather->built);
}

static bool is_live(const struct segment_gather *gather, const struct record_view *view)
{
    ASSERT(view->offset < gather->end);

    if (record_is_null(view->key)) {
        return true;
    }
    return !record_is_null(view->value) &&
           !(MUTANT(copy_forward_too_little) && view->offset % 7 == 0) &&
           offset_map_get(&gather->rewrite.map, OFFSET_MAP_RECORD, view->key) == view->offset;
}

/* Add the record to the output. Returns PYR_ERR_TOO_LARGE if the batch is full. */
static enum pyr_err add(struct segment_gather *gather, const struct record_view *view)
{
    size_t count = (size_t)view->header_count;
    ASSERT(view->header_count >= 0);
    ASSERT(gather->builder.data);

    enum pyr_err err =
        ensure_scratch(gather, &gather->headers, (count + 1) * sizeof(struct record_header));
    if (err != PYR_OK) {
        return err;
    }
    struct record_header *headers = (struct record_header *)(void *)gather->headers.data;
    struct bytes left = view->headers;
    for (size_t index = 0; index < count; index++) {
        bool is_there = record_header_next(&left, &headers[index]);
        ASSERT(is_there);
    }
    struct bytes value = view->value;
    value.count -= MUTANT(copy_forward_truncates_values) ? value.count % sizeof(uint64_t) : 0;
    const struct record record = {.timestamp = view->timestamp,
                                  .key = view->key,
                                  .value = value,
                                  .headers = count > 0 ? headers : NULL,
                                  .header_count = count};
    err = builder_add(&gather->builder, &record, NULL);
    if (err != PYR_ERR_TOO_LARGE || gather->builder.record_count > 0) {
        return err;
    }
    /* This single record exceeds the normal batch size. */
    err = ensure_scratch(gather, &gather->built,
                         BATCH_HEADER_BYTES + builder_record_bytes_max(&record));
    if (err == PYR_OK) {
        builder_init(&gather->builder, gather->built);
        err = builder_add(&gather->builder, &record, NULL);
    }
    return err;
}

/* Collect a batch's live records. Returns PYR_ERR_TOO_LARGE if the output is full. */
static enum pyr_err collect_batch(struct segment_gather *gather,
                                  const struct batch_header *header,
                                  struct bytes records)
{
    enum pyr_err err = PYR_OK;
    struct record_iter walk;
    struct record_view view;
    ASSERT(!batch_is_control(header));
    ASSERT(!gather->is_full);

    record_iter_init(&walk, header, records);
    while (err == PYR_OK && record_iter_next(&walk, &view)) {
        if (view.offset >= gather->offset && is_live(gather, &view)) {
            err = add(gather, &view);
            gather->offset = err == PYR_OK ? view.offset + 1 : view.offset;
            gather->is_compressed =
                gather->is_compressed || batch_codec(header) != BATCH_CODEC_NONE;
        }
    }
    return err;
}

enum pyr_err segment_gather_collect(struct segment_gather *gather, struct bytes batches)
{
    ASSERT(!gather->is_full);
    ASSERT(!gather->has_unfiltered_batch);

    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && batches.count > 0 && gather->offset < gather->end) {
        struct batch_header header;
        struct bytes records = {0};
        bool is_whole = false;
        struct bytes batch = next_batch(&batches, &header);
        if (batch_offset_end(&header) <= gather->offset) {
            continue;
        }
        err = segment_rewrite_decode(&gather->rewrite, batch, &header, &records, &is_whole);
        if (err == PYR_OK && !is_whole) {
            err = collect_batch(gather, &header, records);
        }
        gather->offset = err == PYR_OK ? batch_offset_end(&header) : gather->offset;
    }
    gather->is_full = err == PYR_ERR_TOO_LARGE;
    return gather->is_full ? PYR_OK : err;
}

enum pyr_err segment_gather_seal(struct segment_gather *gather, struct bytes *ret_batch)
{
    struct builder *builder = &gather->builder;
    const struct batch_identity stamp = BATCH_IDENTITY_NONE;
    ASSERT(builder->data == gather->built.data);

    *ret_batch = (struct bytes){0};
    if (builder->record_count == 0) {
        return PYR_OK;
    }
    struct bytes records = builder_records(builder);
    size_t packed = 0;
    enum pyr_err err = PYR_OK;
    if (gather->is_compressed) {
        size_t space = BATCH_HEADER_BYTES + compress_encoded_bytes_max(records.count);
        err = ensure_scratch(gather, &gather->compressed, space);
        err = err == PYR_OK
                  ? ensure_scratch(gather, &gather->workspace, compress_encode_workspace_bytes())
                  : err;
    }
    if (err == PYR_OK && gather->is_compressed) {
        struct bytes_mut out = {gather->compressed.data + BATCH_HEADER_BYTES,
                                gather->compressed.count - BATCH_HEADER_BYTES};
        err = compress_encode(records, gather->workspace, out, &packed, NULL);
    }
    if (err != PYR_OK) {
        return err;
    }
    if (packed > 0 && packed < records.count) {
        struct bytes_mut batch = {gather->compressed.data, BATCH_HEADER_BYTES + packed};
        builder_seal_compressed(builder, &stamp, BATCH_CODEC_LZ4, batch);
        *ret_batch = (struct bytes){batch.data, batch.count};
        return PYR_OK;
    }
    struct bytes_mut batch = builder_seal(builder, &stamp);
    *ret_batch = (struct bytes){batch.data, batch.count};
    return PYR_OK;
}
