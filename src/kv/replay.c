/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/replay.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/limits.h"
#include "io/budget.h"
#include "record/compress.h"

void kv_replay_begin(struct kv_replay *replay,
                     struct io *io,
                     struct bytes batches,
                     int64_t offset_first)
{
    ASSERT(offset_first >= 0);
    *replay = (struct kv_replay){.io = io, .batches = batches, .offset_end = offset_first};
}

static void free_decompressed(struct kv_replay *replay)
{
    io_free(replay->io, replay->decompressed);
    replay->decompressed = nullptr;
}

/* Decompress @compressed into a buffer of @bytes_max that @replay owns. */
static enum pyr_err decompress_up_to(struct kv_replay *replay,
                                     enum batch_codec codec,
                                     struct bytes compressed,
                                     size_t bytes_max,
                                     struct bytes *ret_records,
                                     struct pyr_error *reterr)
{
    ASSERT(!replay->decompressed);

    size_t bytes = 0;
    size_t workspace_bytes =
        align_up(compress_decode_workspace_bytes(codec), COMPRESS_WORKSPACE_ALIGNMENT);
    uint8_t *memory =
        io_alloc_raw(replay->io, workspace_bytes + bytes_max, COMPRESS_WORKSPACE_ALIGNMENT);
    if (!memory) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory while decompressing a batch");
    }
    struct bytes_mut out = {memory + workspace_bytes, bytes_max};
    replay->decompressed = memory;
    TRY(compress_decode(codec, compressed, (struct bytes_mut){memory, workspace_bytes}, out, &bytes,
                        reterr));
    *ret_records = (struct bytes){out.data, bytes};
    return PYR_OK;
}

static enum pyr_err decompress_records(struct kv_replay *replay,
                                       enum batch_codec codec,
                                       struct bytes compressed,
                                       struct bytes *ret_records)
{
    size_t bytes_max = 0;
    size_t accepted = (size_t)budget_fraction(replay->io, FRACTION_DECOMPRESSED);

    TRY(compress_decoded_bytes_max(codec, compressed, &bytes_max, &replay->error));
    /* That may be an upper bound that exceeds the whole budget, so try what a leader accepts. */
    if (bytes_max > accepted) {
        if (decompress_up_to(replay, codec, compressed, accepted, ret_records, nullptr) == PYR_OK) {
            return PYR_OK;
        }
        free_decompressed(replay);
    }
    return decompress_up_to(replay, codec, compressed, bytes_max, ret_records, &replay->error);
}

/* Consume the next batch, and start iterating over it if it has data records not yet seen. */
static enum pyr_err consume_batch(struct kv_replay *replay, const struct batch_header *header)
{
    int64_t batch_end = batch_offset_end(header);
    if (batch_end > replay->offset_end && !batch_is_control(header)) {
        struct bytes records = batch_records(replay->batches, header);
        enum batch_codec codec = batch_codec(header);
        if (codec != BATCH_CODEC_NONE) {
            TRY(decompress_records(replay, codec, records, &records));
        }
        record_iter_init(&replay->iter, header, records);
        replay->is_in_batch = true;
        replay->batch_end = batch_end;
    } else if (batch_end > replay->offset_end) {
        replay->offset_end = batch_end;
    }
    replay->batches = bytes_after(replay->batches, header->bytes);
    return PYR_OK;
}

bool kv_replay_is_slow(struct bytes batches)
{
    struct batch_header header;
    size_t bytes = 0;

    return batch_header_read(batches, &header, nullptr) == PYR_OK &&
           header.bytes <= batches.count && batch_codec(&header) != BATCH_CODEC_NONE &&
           compress_decoded_bytes_max(batch_codec(&header), batch_records(batches, &header), &bytes,
                                      nullptr) == PYR_OK &&
           bytes > (size_t)MIB;
}

bool kv_replay_open_batch(struct kv_replay *replay)
{
    while (replay->error.code == PYR_OK && replay->batches.count > 0 && !replay->is_in_batch) {
        struct batch_header header;
        enum pyr_err err = replay->is_verified
                               ? batch_header_read(replay->batches, &header, &replay->error)
                               : batch_read_verified(replay->batches, &header, &replay->error);
        if (err != PYR_OK || consume_batch(replay, &header) != PYR_OK) {
            return false;
        }
    }
    return replay->is_in_batch;
}

/* Return the next record of the current batch. After the last one, advance the end offset. */
static bool next_in_batch(struct kv_replay *replay, struct record_view *ret_record)
{
    struct record_view record;
    while (record_iter_next(&replay->iter, &record)) {
        if (record.offset >= replay->offset_end) {
            *ret_record = record;
            return true;
        }
    }
    replay->is_in_batch = false;
    free_decompressed(replay);
    if (record_iter_end(&replay->iter, &replay->error) == PYR_OK) {
        ASSERT(replay->batch_end > replay->offset_end);
        replay->offset_end = replay->batch_end;
    }
    return false;
}

bool kv_replay_next(struct kv_replay *replay, struct record_view *ret_record)
{
    while (replay->error.code == PYR_OK && (replay->is_in_batch || kv_replay_open_batch(replay))) {
        if (next_in_batch(replay, ret_record)) {
            return true;
        }
    }
    return false;
}

enum pyr_err kv_replay_end(struct kv_replay *replay,
                           int64_t *ret_offset_end,
                           struct pyr_error *reterr)
{
    free_decompressed(replay);
    *ret_offset_end = replay->offset_end;
    if (replay->error.code != PYR_OK) {
        return err_set(reterr, replay->error.code, "replay failed at offset %" PRId64 ": %s",
                       replay->offset_end, replay->error.message);
    }
    return PYR_OK;
}
