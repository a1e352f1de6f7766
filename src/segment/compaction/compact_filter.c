/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/compaction/compact_filter.h"

#include "base/assert.h"
#include "base/endian.h"
#include "base/limits.h"
#include "base/mutant.h"
#include "io/budget.h"
#include "io/grow.h"
#include "record/compress.h"

/* -- Scratch -- */

/* Make @scratch hold at least @count bytes, without holding the old and the new buffer at once. */
static enum pyr_err ensure_scratch(struct segment_rewrite *rewrite,
                                   struct bytes_mut *scratch,
                                   size_t count)
{
    if (count > scratch->count) {
        io_free(rewrite->io, scratch->data);
        *scratch = (struct bytes_mut){0};
    }
    return IO_ENSURE(rewrite->io, scratch, count, COMPRESS_WORKSPACE_ALIGNMENT) ? PYR_OK
                                                                                : PYR_ERR_NO_MEMORY;
}

void segment_rewrite_deinit(struct segment_rewrite *rewrite)
{
    offset_map_deinit(&rewrite->map);
    io_free(rewrite->io, rewrite->workspace.data);
    io_free(rewrite->io, rewrite->plain.data);
    io_free(rewrite->io, rewrite->built.data);
    io_free(rewrite->io, rewrite->compressed.data);
    *rewrite = (struct segment_rewrite){0};
}

/* -- Decoding -- */

/* Decompress @packed into at most @bytes_max of `rewrite->built`, where build() then filters the
 * records in place. */
static enum pyr_err decompress_into_built(struct segment_rewrite *rewrite,
                                          enum batch_codec codec,
                                          struct bytes packed,
                                          size_t bytes_max,
                                          struct bytes *ret_records)
{
    size_t count = 0;
    TRY(ensure_scratch(rewrite, &rewrite->built, BATCH_HEADER_BYTES + bytes_max));
    TRY(ensure_scratch(rewrite, &rewrite->workspace, compress_decode_workspace_bytes(codec)));
    const struct bytes_mut out = {rewrite->built.data + BATCH_HEADER_BYTES, bytes_max};

    rewrite->work_bytes += bytes_max;
    TRY(compress_decode(codec, packed, rewrite->workspace, out, &count, nullptr));
    *ret_records = (struct bytes){out.data, count};
    return PYR_OK;
}

/* Decompress the batch's records. Any error but PYR_ERR_NO_MEMORY means that they are
 * unreadable. */
static enum pyr_err decompress_records(struct segment_rewrite *rewrite,
                                       struct bytes data,
                                       const struct batch_header *header,
                                       struct bytes *ret_records)
{
    enum batch_codec codec = batch_codec(header);
    struct bytes packed = batch_records(data, header);
    size_t count = 0;
    if (codec == BATCH_CODEC_NONE || header->record_count == 0) {
        *ret_records = packed;
        return PYR_OK;
    }
    TRY(compress_decoded_bytes_max(codec, packed, &count, nullptr));
    /* The count may be an upper bound that exceeds the whole budget. Only a batch from a time with
     * a larger budget needs more than a leader accepts now. */
    size_t accepted = (size_t)budget_fraction(rewrite->io, FRACTION_DECOMPRESSED);
    if (count > accepted &&
        decompress_into_built(rewrite, codec, packed, accepted, ret_records) == PYR_OK) {
        return PYR_OK;
    }
    return decompress_into_built(rewrite, codec, packed, count, ret_records);
}

static bool records_are_valid(const struct batch_header *header, struct bytes records)
{
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, header, records);
    while (record_iter_next(&walk, &view)) {
    }
    return record_iter_end(&walk, nullptr) == PYR_OK;
}

/* Decode the verified batch @data. *@ret_must_keep is set if compaction must keep the batch
 * unchanged. Otherwise *@ret_records holds the decompressed records, valid until the next call. */
static enum pyr_err decode_batch(struct segment_rewrite *rewrite,
                                 struct bytes data,
                                 struct batch_header *ret_header,
                                 struct bytes *ret_records,
                                 bool *ret_must_keep)
{
    ASSERT(data.count >= BATCH_HEADER_BYTES);
    *ret_header = batch_header_of(data);
    *ret_must_keep = batch_is_control(ret_header);
    rewrite->work_bytes += data.count;
    if (*ret_must_keep) {
        return PYR_OK;
    }
    enum pyr_err err = decompress_records(rewrite, data, ret_header, ret_records);
    if (err == PYR_ERR_NO_MEMORY) {
        return err;
    }
    /* If the decompressed records exceed the batch size limit, keep the batch unchanged. The
     * records that survive filtering might not fit in one batch, even if compressed. */
    bool is_readable = err == PYR_OK &&
                       ret_records->count <= BATCH_BYTES_MAX - BATCH_HEADER_BYTES &&
                       records_are_valid(ret_header, *ret_records);
    *ret_must_keep = !is_readable;
    return PYR_OK;
}

static struct bytes producer_key(const struct batch_header *header, uint8_t *memory)
{
    put_le64(memory, (uint64_t)header->producer_id);
    return (struct bytes){.data = memory, .count = sizeof(uint64_t)};
}

static bool is_aborted(const struct segment_rewrite *rewrite, const struct batch_header *header)
{
    return batch_is_transactional(header) && !MUTANT(compaction_keeps_aborted) &&
           abort_search_contains(&rewrite->aborts, header->producer_id, header->base_offset);
}

/* -- Building the offset map -- */

enum pyr_err segment_rewrite_map_keys(struct segment_rewrite *rewrite,
                                      struct bytes data,
                                      int64_t *offset)
{
    ASSERT(offset_map_space(&rewrite->map) > 0);

    struct batch_header header;
    struct bytes records = {0};
    bool must_keep = false;
    uint8_t memory[sizeof(uint64_t)];
    TRY(decode_batch(rewrite, data, &header, &records, &must_keep));
    if (header.producer_id >= 0) {
        offset_map_put(&rewrite->map, OFFSET_MAP_PRODUCER, producer_key(&header, memory),
                       header.base_offset);
    }
    if (must_keep || is_aborted(rewrite, &header)) {
        *offset = header.base_offset + header.last_offset_delta + 1;
        return PYR_OK;
    }
    struct record_iter walk;
    struct record_view view;
    record_iter_init(&walk, &header, records);
    while (record_iter_next(&walk, &view)) {
        if (view.offset < *offset || record_is_null(view.key)) {
            continue;
        }
        if (offset_map_space(&rewrite->map) == 0) {
            *offset = MUTANT(compaction_skips_rest_of_batch)
                          ? header.base_offset + header.last_offset_delta + 1
                          : view.offset;
            return PYR_OK;
        }
        offset_map_put(&rewrite->map, OFFSET_MAP_RECORD, view.key, view.offset);
    }
    *offset = header.base_offset + header.last_offset_delta + 1;
    return PYR_OK;
}

/* -- Rewriting -- */

/* Return whether to keep the record, and count it if it is dropped. */
static bool keep_record(struct segment_rewrite *rewrite, const struct record_view *view)
{
    if (record_is_null(view->key)) {
        bool is_needed = view->offset >= rewrite->keyless_end;
        if (!is_needed) {
            rewrite->records_dropped++;
        }
        return is_needed;
    }
    int64_t newest = offset_map_get(&rewrite->map, OFFSET_MAP_RECORD, view->key);
    if (newest > view->offset || (MUTANT(compaction_drops_newest) && newest == view->offset)) {
        rewrite->records_dropped++;
        return false;
    }
    if (!record_is_null(view->value)) {
        return true; /* SEG-11 */
    }
    bool may_purge = rewrite->batches_undecodable == 0 || MUTANT(compaction_forgets_kept_batch);
    if (view->offset < rewrite->purge_horizon && may_purge) { /* SEG-13 */
        rewrite->tombstones_dropped++;
        return false;
    }
    rewrite->tombstones_end = view->offset + 1;
    return true;
}

/* Add the records that compaction keeps to @builder. Decompressed records are filtered in place. */
static enum pyr_err build(struct segment_rewrite *rewrite,
                          const struct batch_header *header,
                          struct bytes records,
                          struct builder *builder)
{
    struct record_iter walk;
    struct record_view view;
    TRY(ensure_scratch(rewrite, &rewrite->built, BATCH_HEADER_BYTES + records.count));
    builder_init_from(builder, rewrite->built, header);
    record_iter_init(&walk, header, records);
    while (record_iter_next(&walk, &view)) {
        if (keep_record(rewrite, &view)) {
            TRY(builder_add_encoded(builder, view.encoded, view.offset_delta, view.timestamp,
                                    nullptr));
        }
    }
    ASSERT(builder->record_count <= header->record_count);
    return PYR_OK;
}

/* Compress @records into `rewrite->compressed`, with space for the output of @input_bytes that do
 * not compress. *@ret_count is 0 if the output does not fit. */
static enum pyr_err compress_within(struct segment_rewrite *rewrite,
                                    enum batch_codec codec,
                                    struct bytes records,
                                    size_t input_bytes,
                                    size_t *ret_count)
{
    /* No codec expands data by more than a quarter plus a small header. */
    size_t space = MIN(BLOCK_BYTES + input_bytes + (input_bytes / 4), BATCH_BYTES_MAX);
    TRY(ensure_scratch(rewrite, &rewrite->compressed, space));
    TRY(ensure_scratch(rewrite, &rewrite->workspace, compress_copy_workspace_bytes(codec)));
    const struct bytes_mut out = {rewrite->compressed.data + BATCH_HEADER_BYTES,
                                  space - BATCH_HEADER_BYTES};

    *ret_count = compress_records(codec, records, rewrite->workspace, out);
    return PYR_OK;
}

/* Finish the rebuilt batch, compressing it with the original batch's codec. If the compressed batch
 * would exceed BATCH_BYTES_MAX, leave it uncompressed. That can happen because our compressor may
 * do worse than the producer's. */
static enum pyr_err seal_batch(struct segment_rewrite *rewrite,
                               const struct batch_header *header,
                               struct builder *builder,
                               struct bytes *ret_data)
{
    ASSERT(builder->record_count < header->record_count || header->record_count == 0);

    struct batch_identity stamp = {
        .producer_id = header->producer_id,
        .producer_epoch = header->producer_epoch,
        .base_sequence = header->base_sequence,
        .base_offset = header->base_offset,
        .epoch = header->epoch,
    };
    struct bytes records = builder_records(builder);
    enum batch_codec codec = batch_codec(header);
    size_t count = 0;
    if (codec != BATCH_CODEC_NONE && records.count > 0) {
        /* The size of the original batch nearly always suffices, and takes far less memory. */
        size_t likely_bytes = MIN(header->bytes, records.count);
        TRY(compress_within(rewrite, codec, records, likely_bytes, &count));
        if (count == 0 && likely_bytes < records.count) {
            TRY(compress_within(rewrite, codec, records, records.count, &count));
        }
    }
    struct bytes_mut batch = {rewrite->compressed.data, BATCH_HEADER_BYTES + count};
    if (count > 0) {
        builder_seal_compressed(builder, &stamp, codec, batch);
    } else {
        batch = builder_seal(builder, &stamp);
    }
    *ret_data = (struct bytes){.data = batch.data, .count = batch.count};
    return PYR_OK;
}

static bool is_last_of_producer(const struct segment_rewrite *rewrite,
                                const struct batch_header *header)
{
    uint8_t memory[sizeof(uint64_t)];
    if (header->producer_id < 0 ||
        header->base_offset < MAX(rewrite->purge_horizon, rewrite->marker_horizon)) {
        return false;
    }
    return offset_map_get(&rewrite->map, OFFSET_MAP_PRODUCER, producer_key(header, memory)) <=
           header->base_offset;
}

static enum pyr_err filter_records(struct segment_rewrite *rewrite,
                                   struct bytes data,
                                   struct bytes *ret_data)
{
    struct batch_header header;
    struct bytes records = {0};
    struct builder builder;
    bool must_keep = false;
    TRY(decode_batch(rewrite, data, &header, &records, &must_keep));
    if (must_keep) {
        if (!batch_is_control(&header)) {
            rewrite->batches_undecodable++;
        }
        *ret_data = data;
        return PYR_OK;
    }
    TRY(build(rewrite, &header, records, &builder));
    if (builder.record_count == header.record_count && header.record_count > 0) {
        *ret_data = data;
        return PYR_OK;
    }
    if (builder.record_count == 0 && !is_last_of_producer(rewrite, &header)) {
        *ret_data = (struct bytes){0};
        return PYR_OK;
    }
    if (builder.record_count == 0) {
        /* The empty batch expires like a marker, or each producer would leave one forever. */
        rewrite->markers_end = batch_offset_end(&header);
    }
    return seal_batch(rewrite, &header, &builder, ret_data);
}

enum pyr_err segment_rewrite_as_committed(struct segment_rewrite *rewrite,
                                          struct bytes data,
                                          struct bytes *ret_data)
{
    struct batch_header header = batch_header_of(data);

    TRY(ensure_scratch(rewrite, &rewrite->plain, data.count));
    memcpy(rewrite->plain.data, data.data, data.count);
    header.attributes &= (uint16_t)~BATCH_ATTRIBUTE_TRANSACTIONAL;
    batch_seal((struct bytes_mut){rewrite->plain.data, data.count}, &header);
    *ret_data = (struct bytes){rewrite->plain.data, data.count};
    return PYR_OK;
}

enum pyr_err segment_rewrite_batch(struct segment_rewrite *rewrite,
                                   struct bytes data,
                                   struct bytes *ret_data)
{
    struct batch_header header = batch_header_of(data);
    if (!batch_is_transactional(&header)) {
        return filter_records(rewrite, data, ret_data);
    }
    bool is_marker = batch_kind(&header) == BATCH_MARKER;
    rewrite->work_bytes += data.count;
    if (header.base_offset >= (is_marker ? rewrite->marker_horizon : rewrite->aborts.range_end)) {
        rewrite->markers_end = is_marker ? batch_offset_end(&header) : rewrite->markers_end;
        *ret_data = data;
        return PYR_OK;
    }
    rewrite->batches_settled++;
    if (is_marker || is_aborted(rewrite, &header)) {
        rewrite->records_dropped += (uint64_t)header.record_count;
        *ret_data = (struct bytes){0};
        return PYR_OK;
    }
    TRY(segment_rewrite_as_committed(rewrite, data, &data));
    return filter_records(rewrite, data, ret_data);
}
